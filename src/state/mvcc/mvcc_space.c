/* Walks the key index, and sums the row lengths of each key's revisions. */
#include "state/mvcc/mvcc_space.h"

#include "base/budget.h"
#include "state/mvcc/keyindex_priv.h"
#include "state/mvcc/mvcc_priv.h"

/* What one unit of the budget covers. */
#define REVISIONS_PER_UNIT 16
#define KEY_BYTES_PER_UNIT 64

/* Sums the key's revisions from main revision `from` on into *out. Stops at the first new main revision after
 * `revisions_max` rows and returns it, or returns 0 after the last row. */
static int64_t sum_revisions(const struct keyindex_record *record, int64_t from,
                             uint64_t revisions_max, struct key_space *out)
{
    uint32_t count = keyindex__record_revs(record);
    int64_t previous = 0;
    *out = (struct key_space){0};
    for (uint32_t i = from > 0 ? keyindex__first_rev_from(record, count, from) : 0; i < count;
         i++) {
        struct keyindex_old rev = keyindex__record_rev(record, i);
        if (out->revisions >= revisions_max && rev.main != previous) {
            return rev.main;
        }
        /* A tombstone's KeyValue has only the key. */
        uint64_t bytes = rev.row_len > 0 ? REVISION_LEN + (uint64_t)rev.row_len
                                         : TOMBSTONE_LEN + keyindex_wire_len(record->key_len);
        out->bytes += bytes;
        out->current_bytes = i + 1 == count && rev.row_len > 0 ? bytes : 0;
        out->revisions++;
        previous = rev.main;
    }
    return 0;
}

bool mvcc_space_step(const struct mvcc *store, struct mvcc_space_walk *walk, uint64_t *budget,
                     mvcc_space_fn *each, void *ctx)
{
    struct keyindex_place place;
    keyindex__place_seek(store->index, walk->range.from, &place);
    if (!place.is_found) {
        walk->revision = 0; /* Compaction has removed the key. */
    }
    while (keyindex__place_settle(&place)) {
        const struct keyindex_record *record = keyindex__place_record(&place);
        struct key_space space;
        if (!key_range_has(&walk->range, record_key(record))) {
            break;
        }
        walk->range.from = record_key(record);
        if (*budget == 0) {
            return false;
        }
        int64_t next = sum_revisions(record, walk->revision, *budget * REVISIONS_PER_UNIT, &space);
        budget_spend(budget, 1 + space.revisions / REVISIONS_PER_UNIT +
                                 record->key_len / KEY_BYTES_PER_UNIT);
        if (!each(ctx, record_key(record), &space)) {
            return false;
        }
        walk->revision = next;
        /* The key has more revisions, with which the next call continues. */
        if (next != 0) {
            return false;
        }
        place.slot[place.depth - 1]++;
    }
    return true;
}
