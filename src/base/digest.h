/* Digests, checksums and the keyed hash. The door to OpenSSL's EVP digests, ISA-L and xxhash.
 *
 * Threads: pure functions; a `struct sha256` belongs to one thread. */
#ifndef BASE_DIGEST_H
#define BASE_DIGEST_H

#include "base/bytes.h"

/* CRC-32C (Castagnoli) as Go's crc32.Update(crc, table, p): chains, start with 0. */
uint32_t crc32c(uint32_t crc, const void *data, size_t len);
/* Returns the CRC of two strings in a row from their CRCs, in constant time. `factor` is crc32c_factor() of the
 * second one's length. */
uint32_t crc32c_join(uint32_t first, uint32_t second, uint32_t factor);
uint32_t crc32c_factor(size_t len);

/* FNV-1a, 64 bits, over `len` bytes: the checksum of a bolt meta page. */
uint64_t fnv1a64(const void *data, size_t len);

/* A fast keyed hash for in-memory maps; never on disk or wire. */
uint64_t hash64(uint64_t seed, struct slice data);

/* Keeps exit() from freeing OpenSSL's state while other threads use it, as in a TLS handshake. A program calls it
 * before any use of OpenSSL; a library leaves the choice to its program. */
void crypto_skip_exit_cleanup(void);

/* Compares in a time that does not depend on where the contents differ. The lengths are not secret. */
bool secret_equal(struct slice a, struct slice b);

#define SHA1_LEN 20
#define SHA256_LEN 32
void sha1(struct slice data, uint8_t out[SHA1_LEN]);
void sha256(struct slice data, uint8_t out[SHA256_LEN]);

/* SHA-256 of a stream. */
struct sha256;
struct sha256 *sha256_new(void);
void sha256_update(struct sha256 *sha, const void *data, size_t len);
void sha256_final(struct sha256 *sha, uint8_t out[SHA256_LEN]); /* usable again afterwards */
void sha256_free(struct sha256 **sha);

/* Standard base64 (RFC 4648 section 4, with padding). */
void base64_encode(struct slice data, struct buf *out);
/* ERR_INVALID on any character or padding that RFC 4648 does not allow; `out` keeps its content. */
FALLIBLE base64_decode(struct slice text, struct buf *out);

#endif
