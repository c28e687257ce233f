/* The tokens of clients that have shown a password, and whose they are.
 *
 * Each member has its own list, filled by the entries that gave them out, so that a token is good at
 * every member. It ends when it has not been shown to this one for --auth-token-ttl, with a restart,
 * and when its user, that one's password or the authentication goes.
 *
 * An entry has the letters of a token, as etcd's, only while the cluster has a member of Go's etcd;
 * otherwise their digest, so that nobody can be that user who reads a log or a backup.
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
/* What an entry has in place of the letters. */
#define TOKEN_DIGEST_LEN 45
void tokens_digest(struct slice letters, char out[TOKEN_DIGEST_LEN + 1]);
/* The user it was given to, and it lives on; empty: there is no such token. Valid until the next
 * call. */
struct slice tokens_user(struct tokens *tokens, struct slice token, mono_ns now);
void tokens_drop_user(struct tokens *tokens, struct slice user);
void tokens_drop_all(struct tokens *tokens);

#endif
