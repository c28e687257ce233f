/* Remembers which user a token belongs to, from the logins that pass through this proxy.
 *
 * The cluster checks a watch's permission for the one user whose token opened it. So only clients of the same
 * user may share a watch, and since each login has its own token, the proxy must know their users. This is
 * never a reason to permit anything: the cluster checks every client's token before its watch begins.
 *
 * Threads: loop thread only. */
#ifndef PROXY_LOGINS_H
#define PROXY_LOGINS_H

#include "base/bytes.h"

/* Beyond these limits the oldest logins are forgotten. Their clients still work, but share a watch only
 * with clients that have the same token. */
#define LOGINS_MAX 65536
#define LOGINS_BYTES_MAX ((size_t)16 << 20)

struct logins;
struct logins *logins_new(uint64_t hash_seed);
void logins_free(struct logins **logins); /* Sets the pointer to NULL, and accepts NULL. */

/* Records a successful login, given its AuthenticateRequest and AuthenticateResponse. Only a digest of the
 * token is kept. */
void logins_record(struct logins *logins, struct slice request, struct slice response);
/* Appends the principal of a token: bytes that are equal for two tokens only if they are the same token, or
 * are known to come from the same name and password. The name alone would not do: a user who is deleted and
 * created again is someone else. */
void logins_principal(const struct logins *logins, struct slice token, struct buf *out);

#endif
