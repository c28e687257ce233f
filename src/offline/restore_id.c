#include "offline/restore_id.h"

#include "base/digest.h"
#include "storage/backend/backend.h"

#include <inttypes.h>

/* A printed ID has FIELDS numbers. The first SIGNED_FIELDS are int64_t. */
#define SIGNED_FIELDS 5
#define FIELDS 8
#define REVISIONS_PER_MS 10
/* Release 0.6 derived revisions from the clock in microseconds. A store at LONG_REVISION or above was restored by
 * it, and keeps that unit. */
#define LONG_REVISION INT64_C(100000000000000)
#define LONG_REVISIONS_PER_MS 1000

void restore_id_print(const struct restore_id *id, struct buf *out)
{
    buf_printf(out, "%" PRIx64 ".%" PRIx64 ".%" PRIx64 ".%" PRIx64 ".%" PRIx64,
               (uint64_t)id->snapshot_revision, (uint64_t)id->snapshot_s,
               (uint64_t)id->compact_revision, (uint64_t)id->bump_base, (uint64_t)id->chosen_ms);
    buf_printf(out, ".%" PRIx64 ".%016" PRIx64 ".%" PRIx64, id->generation, id->state,
               id->cluster_id);
}

bool restore_id_parse(struct slice text, struct restore_id *out)
{
    uint64_t fields[FIELDS];
    for (size_t i = 0; i < FIELDS; i++) {
        struct slice field = text;
        if (i + 1 < FIELDS) {
            text = slice_split(text, '.', &field);
        }
        if (slice_hex_to_u64(field, &fields[i]) != ERR_OK ||
            (i < SIGNED_FIELDS && fields[i] > INT64_MAX)) {
            return false;
        }
    }
    *out = (struct restore_id){.snapshot_revision = (int64_t)fields[0],
                               .snapshot_s = (int64_t)fields[1],
                               .compact_revision = (int64_t)fields[2],
                               .bump_base = (int64_t)fields[3],
                               .chosen_ms = (int64_t)fields[4],
                               .generation = fields[5],
                               .state = fields[6],
                               .cluster_id = fields[7]};
    return true;
}

/* Adds a bucket's name and rows to *hash. A missing bucket counts as empty. */
static FALLIBLE hash_bucket(struct bolt_tx *tx, enum backend_bucket which, uint64_t *hash)
{
    struct slice name = slice_str(backend_bucket_name(which));
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    *hash = hash64(*hash, name);
    enum err err = bolt_bucket(bolt_root(tx), name, &bucket);
    if (err == ERR_OK) {
        bolt_cursor_init(&cursor, bucket);
        err = bolt_cursor_first(&cursor, &item);
    }
    for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &item)) {
        /* Only the compact revision of `meta` counts. Its other rows describe the member that sent the snapshot. */
        if (which != BUCKET_META || slice_eq_str(item.key, "scheduledCompactRev")) {
            *hash = hash64(hash64(*hash, item.key), item.value);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

FALLIBLE restore_id_hash_state(struct bolt_tx *tx, uint64_t *out)
{
    static const enum backend_bucket buckets[] = {
        BUCKET_KEY, BUCKET_META, BUCKET_LEASE, BUCKET_AUTH, BUCKET_AUTH_USERS, BUCKET_AUTH_ROLES};
    uint64_t hash = 0;
    for (size_t i = 0; i < ARRAY_LEN(buckets); i++) {
        TRY(hash_bucket(tx, buckets[i], &hash));
    }
    *out = hash;
    return ERR_OK;
}

int64_t restore_id_choose_revision(int64_t highest, int64_t previous_ms, int64_t now_ms)
{
    if (highest >= RESTORE_REVISION_LIMIT) {
        return highest;
    }
    int64_t from_clock =
        now_ms * (highest < LONG_REVISION ? REVISIONS_PER_MS : LONG_REVISIONS_PER_MS);
    int64_t elapsed_ms = previous_ms > 0 && previous_ms < now_ms ? now_ms - previous_ms : 0;
    int64_t above_highest = highest + RESTORE_UNSEEN_WRITES + elapsed_ms * (REVISIONS_PER_MS / 2);
    return MAX(from_clock, above_highest);
}
