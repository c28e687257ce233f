/* Simple authentication tokens (--auth-token=simple), and the user of each.
 *
 * Each member has its own table, which it fills from the Authenticate entries, so a token is valid at every member.
 * A member drops a token when it has not been used there for --auth-token-ttl, at a restart, when its user is
 * deleted or changes password, and when authentication is disabled.
 *
 * An entry contains the random part of the token, as in upstream etcd, only while the cluster has an upstream
 * member. Otherwise it contains a digest, so that reading a WAL or a backup does not allow impersonating the user.
 *
 * Threads: loop thread only. */
#ifndef SERVER_TOKENS_H
#define SERVER_TOKENS_H

#include "base/bytes.h"
#include "env/env.h"

struct tokens;

struct tokens *tokens_new(uint64_t ttl_ns, uint64_t hash_seed);
void tokens_free(struct tokens **tokens); /* safe on NULL */

void tokens_add(struct tokens *tokens, struct slice token, struct slice user, mono_ns now);
/* Computes the digest that an entry contains instead of the token's random part. */
#define TOKEN_DIGEST_LEN 45
void tokens_digest(struct slice random_part, char out[TOKEN_DIGEST_LEN + 1]);
/* Returns the token's user and extends its lifetime, or an empty slice if the token is unknown or expired. The
 * result is valid until the next call. */
struct slice tokens_user(struct tokens *tokens, struct slice token, mono_ns now);
void tokens_drop_user(struct tokens *tokens, struct slice user);
void tokens_drop_all(struct tokens *tokens);

#endif
