/* Tokens of --auth-token=jwt: signed by the member at which a client logs in, and good at every member
 * with the same key, also after a restart.
 *
 * A token holds the revision of the users and roles at that time. Each change of them makes it old:
 * clients then log in again by themselves.
 *
 * The files of the key are read anew every REFRESH_NS, so that a key can be replaced without a restart:
 * tokens of the old one are then refused, and their clients log in again. While the new files are
 * unusable, the last usable key serves, and the log says why.
 *
 * Threads: loop thread only.
 * Source:  etcd's server/auth/jwt.go and options.go. */
#ifndef SERVER_SIGNED_TOKENS_H
#define SERVER_SIGNED_TOKENS_H

#include "base/log.h"
#include "base/mem.h"
#include "env/loop.h"

struct signed_tokens;

/* `setting` is the value of --auth-token. *out is NULL when it asks for simple tokens (tokens.h); the
 * functions below take that. ERR_INVALID, or the error of a key file that cannot be read. */
FALLIBLE signed_tokens_new(struct env *env, struct loop *loop, const struct log *log,
                           const char *setting, struct signed_tokens **out, struct errbuf *why);
void signed_tokens_free(struct signed_tokens **tokens); /* never started, or stopped and idle */

/* Reads the files on a thread of the pool, now and from then on. */
void signed_tokens_refresh(struct signed_tokens *tokens);
void signed_tokens_stop(struct signed_tokens *tokens);
bool signed_tokens_is_idle(const struct signed_tokens *tokens);

/* ERR_INVALID: this member has only the public key. */
FALLIBLE signed_tokens_give(const struct signed_tokens *tokens, struct slice user,
                            uint64_t revision, int64_t now_ns, struct buf *out);
/* The user, allocated in `arena`. ERR_INVALID with the reason. */
FALLIBLE signed_tokens_check(const struct signed_tokens *tokens, struct slice token, int64_t now_ns,
                             struct arena *arena, struct slice *user_out, uint64_t *revision_out,
                             struct errbuf *why);

#endif
