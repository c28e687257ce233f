#include "offline/restore_id.h"

#include "base/digest.h"
#include "storage/backend/backend.h"

#include <inttypes.h>

#define SIGNED_FIELDS 4
#define FIELDS 7
/* The margin for writes after the end of a backup, as upstream's guide recommends it. */
#define UNSEEN_WRITES INT64_C(1000000000)

void restore_id_print(const struct restore_id *id, struct buf *out)
{
    buf_printf(out, "%" PRIx64 ".%" PRIx64 ".%" PRIx64 ".%" PRIx64 ".%" PRIx64 ".%016" PRIx64,
               (uint64_t)id->snapshot_revision, (uint64_t)id->snapshot_s,
               (uint64_t)id->compact_revision, (uint64_t)id->bump_base, id->generation, id->state);
    buf_printf(out, ".%" PRIx64, id->cluster_id);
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
                               .generation = fields[4],
                               .state = fields[5],
                               .cluster_id = fields[6]};
    return true;
}

/* A missing bucket counts as empty. */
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
        /* The other rows of `meta` describe the member that sent the snapshot. */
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

int64_t restore_id_choose_revision(int64_t highest, wall_ns now)
{
    int64_t now_us = now < 0 ? 0 : now / (int64_t)NS_PER_US;
    if (now_us > highest) {
        return now_us;
    }
    /* A clock is or was wrong, or an operator has bumped further. The result still rises with time, at a pace that
     * leaves room for thousands of such restores. */
    return highest >= RESTORE_REVISION_LIMIT ? highest : highest + UNSEEN_WRITES + now_us / 1000;
}
