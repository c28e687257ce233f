/* Verifies a snapshot that arrives in chunks. The server appends the SHA-256 digest of the preceding bytes.
 *
 * Ownership: the caller embeds the struct; snapshot_digest_fini() frees what it holds.
 *
 * Threads: one at a time. */
#ifndef CLIENT_SNAPSHOT_DIGEST_H
#define CLIENT_SNAPSHOT_DIGEST_H

#include "base/digest.h"

struct snapshot_digest {
    uint64_t size; /* of all that was added */
    /* Private. */
    struct sha256 *sha; /* of all but the last SHA256_LEN bytes */
    struct buf tail;    /* the last SHA256_LEN bytes */
};

void snapshot_digest_init(struct snapshot_digest *digest);
void snapshot_digest_fini(struct snapshot_digest *digest);
void snapshot_digest_add(struct snapshot_digest *digest, struct slice bytes);
/* Call both after the last byte. A database is a multiple of 512 bytes, so the size shows whether a digest
 * follows it. */
bool snapshot_digest_is_present(const struct snapshot_digest *digest);
bool snapshot_digest_matches(const struct snapshot_digest *digest);

#endif
