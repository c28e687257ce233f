#include "client/snapshot_digest.h"

void snapshot_digest_init(struct snapshot_digest *digest)
{
    *digest = (struct snapshot_digest){.sha = sha256_new()};
}

void snapshot_digest_fini(struct snapshot_digest *digest)
{
    sha256_free(&digest->sha);
    buf_fini(&digest->tail);
}

void snapshot_digest_add(struct snapshot_digest *digest, struct slice bytes)
{
    struct buf *tail = &digest->tail;
    digest->size += bytes.len;
    buf_append_slice(tail, bytes);
    if (tail->len > SHA256_LEN) {
        size_t hashable_len = tail->len - SHA256_LEN;
        sha256_update(digest->sha, tail->data, hashable_len);
        buf_consume(tail, hashable_len);
    }
}

bool snapshot_digest_is_present(const struct snapshot_digest *digest)
{
    return digest->size % 512 == SHA256_LEN;
}

bool snapshot_digest_matches(const struct snapshot_digest *digest)
{
    uint8_t got[SHA256_LEN];
    sha256_final(digest->sha, got);
    return snapshot_digest_is_present(digest) &&
           slice_eq(slice_of(got, sizeof(got)), buf_slice(&digest->tail));
}
