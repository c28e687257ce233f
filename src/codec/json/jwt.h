/* Signed tokens: JSON Web Tokens (RFC 7519) in their compact form (RFC 7515). It wraps OpenSSL's
 * signature functions.
 *
 * A key belongs to one method (RFC 7518, RFC 8037). A token whose header names another one is refused
 * before its signature is looked at, so that a public key never serves as the secret of an HMAC.
 *
 * A key remembers the digests of tokens whose signature it has verified, so a client's next request
 * skips only that computation. The claims are checked every time, and a new key remembers nothing.
 *
 * Threads: one at a time may call jwt_verify() on a key, while any others call jwt_sign(). */
#ifndef CODEC_JWT_H
#define CODEC_JWT_H

#include "codec/json/json.h"

struct jwt_key;

/* `method`: HS256, HS384, HS512, the same for RS, PS and ES, or EdDSA. With HS... the secret is the
 * whole of `private_key`; otherwise the keys are PEM, and one of them may be empty: a public key alone
 * checks tokens and signs none. Fails with ERR_INVALID and upstream's message. */
FALLIBLE jwt_key_new(const char *method, struct slice private_key, struct slice public_key,
                     struct jwt_key **out, struct errbuf *why);
void jwt_key_free(struct jwt_key **key); /* safe on NULL */

/* Appends the token for `claims`, a JSON object. ERR_INVALID: there is only a public key. */
FALLIBLE jwt_sign(const struct jwt_key *key, struct slice claims, struct buf *out);

/* Returns the claims of a token that this key has signed. Fails with ERR_INVALID for any other token, or if `exp` is in
 * the past or `nbf` in the future (seconds since 1970). The caller bounds token.len. */
FALLIBLE jwt_verify(struct jwt_key *key, struct slice token, int64_t now_s, struct arena *arena,
                    const struct json **claims_out, struct errbuf *why);

#endif
