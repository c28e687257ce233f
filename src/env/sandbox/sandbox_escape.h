/* For tests: tries on every thread what the sandbox must deny. Only a build with failpoints links it. */
#ifndef ENV_SANDBOX_ESCAPE_H
#define ENV_SANDBOX_ESCAPE_H

#include "base/bytes.h"

/* Makes the named attempt on `path`, on one thread after the other, and appends a line for each: the thread's name, a
 * space, and the errno value, which is 0 for success. The attempt "exec" replaces the process if it succeeds.
 *
 * ERR_NOT_FOUND   there is no such attempt
 * ERR_IO          the threads cannot be listed, or one does not respond */
FALLIBLE sandbox_try_escape(struct slice attempt, const char *path, struct buf *out,
                            struct errbuf *why);

#endif
