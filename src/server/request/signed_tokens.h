/* JWTs for --auth-token=jwt. The member at which a client logs in signs the token, and every member with the same
 * key accepts it, even after a restart.
 *
 * A token holds the auth revision at the time of the login. Any change of users or roles makes it outdated, and
 * clients then log in again automatically.
 *
 * The key files are reloaded every REFRESH_NS, so a key can be rotated without a restart: tokens of the old key are
 * then refused, and their clients log in again. While the new files are unusable, the last usable key stays in use,
 * and the reason is logged.
 *
 * Threads: loop thread only.
 * Source:  etcd's server/auth/jwt.go and options.go. */
#ifndef SERVER_SIGNED_TOKENS_H
#define SERVER_SIGNED_TOKENS_H

#include "base/log.h"
#include "base/mem.h"
#include "env/loop.h"

struct signed_tokens;

/* `setting` is the value of --auth-token. If it selects simple tokens (tokens.h), *out is NULL, which the life-cycle
 * functions below accept. Fails with ERR_INVALID, or with the error of a key file that cannot be read. */
FALLIBLE signed_tokens_new(struct env *env, struct loop *loop, const struct log *log,
                           const char *setting, struct signed_tokens **out, struct errbuf *why);
/* Call it before the first refresh, or once stopped and idle. */
void signed_tokens_free(struct signed_tokens **tokens);

/* Reloads the key files in the background, now and periodically from then on. */
void signed_tokens_refresh(struct signed_tokens *tokens);
void signed_tokens_stop(struct signed_tokens *tokens);
bool signed_tokens_is_idle(const struct signed_tokens *tokens);

/* Appends a signed JWT for `user` to `out`. Fails with ERR_INVALID if this member has only the public key. */
FALLIBLE signed_tokens_issue(const struct signed_tokens *tokens, struct slice user,
                             uint64_t revision, int64_t now_ns, struct buf *out);
/* Verifies a JWT, and returns its user, allocated in `arena`, and its auth revision. Fails with ERR_INVALID and the
 * reason. */
FALLIBLE signed_tokens_check(const struct signed_tokens *tokens, struct slice token, int64_t now_ns,
                             struct arena *arena, struct slice *user_out, uint64_t *revision_out,
                             struct errbuf *why);

#endif
