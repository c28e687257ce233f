/* Calls that may block without limit and cannot be interrupted: DNS look-ups, and reads from a file
 * system that may hang.
 *
 * Each running call has a thread of its own, so it delays no other work, and nobody waits for it, so it
 * delays no exit. Calls with the same function and equal requests share one thread and one response.
 * A canceled call keeps running, and a later equal call joins it.
 *
 * Ownership: the request is copied. The function may outlive the environment, so it must use nothing
 *            but its arguments and static storage.
 * Threads:   loop thread only, with an environment from posix_env_new(). */
#ifndef ENV_POSIX_BLOCKING_H
#define ENV_POSIX_BLOCKING_H

#include "env/env.h"

struct blocking_call;

/* Runs on the call's thread. The request is followed by a zero byte. */
typedef enum err blocking_fn(struct slice request, struct buf *response, struct errbuf *why);
/* Runs once on the loop, never inside posix_blocking_start(); the handle is already invalid. The
 * result is the function's, or ERR_IO if no thread was available. */
typedef void blocking_done_fn(enum err err, struct slice response, const char *why, void *ctx);

/* Returns false for a simulated environment, in which nothing blocks. */
bool posix_blocking_is_available(const struct env *env);
/* `name` is the thread's name, in static storage. */
struct blocking_call *posix_blocking_start(struct env *env, const char *name, blocking_fn *fn,
                                           struct slice request, blocking_done_fn *done, void *ctx);
/* done() will not be called. NULLs; safe on NULL. */
void posix_blocking_cancel(struct blocking_call **call);

#endif
