/* Reads rows in the order of revisions, for watchers that catch up: those of all keys, of one key, or of a list of
 * changes that the key index has found for a range.
 *
 * The mvcc_try_...() functions do not wait for the disk. At a row that is not in memory they stop, and add it and
 * some following rows to the list `cold`. The caller has the reader threads fetch that list, and calls again. Where
 * `cold` may be NULL, that means to wait. */
#include "state/mvcc/mvcc_priv.h"

/* Rows of one key or of one range that are prefetched together. */
#define KEY_PREFETCH_REVISIONS 64

/* The state of one call for all keys or for one key. */
struct history {
    struct mvcc *store;
    mvcc_history_fn *each;
    void *ctx;
    struct revision next; /* for all keys: the revision after the last row returned */

    struct slice key;       /* for one key */
    struct read_list *cold; /* NULL: wait for the disk */
    unsigned prefetched;    /* revisions looked at since the first row that was not in memory */
};

/* ---- all keys -------------------------------------------------------------------------------- */

/* Scan callback: passes one row to `each`. */
static bool history_row(void *ctx, struct slice key, struct slice value)
{
    struct history *history = ctx;
    struct revision rev = {0};
    bool is_tombstone;
    if (revision_decode(key, &rev, &is_tombstone) != ERR_OK) {
        mvcc__damaged(history->store, rev, "has a key that is not a valid revision");
    }
    if (rev.main > history->store->revision) {
        return false; /* belongs to an open transaction */
    }
    history->next = (struct revision){.main = rev.main, .sub = rev.sub + 1};
    return history->each(history->ctx, rev, is_tombstone, value);
}

void mvcc_history_from(struct mvcc *store, struct revision from, mvcc_history_fn *each, void *ctx)
{
    struct history history = {.store = store, .each = each, .ctx = ctx};
    backend_scan_rows(store->backend, from, history_row, &history);
}

void mvcc_try_history(struct mvcc *store, struct revision from, mvcc_history_fn *each, void *ctx,
                      struct read_list *cold)
{
    struct history history = {.store = store, .each = each, .ctx = ctx, .next = from};
    if (!backend_try_scan_rows(store->backend, from, history_row, &history)) {
        read_list_scan(cold, store->backend, history.next);
    }
}

bool mvcc_may_have_changed(const struct mvcc *store, const struct key_range *range, int64_t since)
{
    /* Compaction removes deleted keys from the index. */
    return since < mvcc_compact_revision(store) ||
           keyindex_may_have_changed(store->index, range, since);
}

/* ---- one key --------------------------------------------------------------------------------- */

/* Adds the key's row at `rev` to `cold`, unless it is in memory or a tombstone. */
static void prefetch_revision(struct history *history, struct revision rev)
{
    struct key_version version;
    /* Of several puts in one transaction, which a request cannot make, this finds the last. */
    if (keyindex_get(history->store->index, history->key, rev.main, &version)) {
        read_list_prefetch(history->cold, history->store->backend, version.mod, version.row_len);
    }
}

/* Called for each revision of the key. Passes its row to `each`, until the first row that is not in memory. From
 * then on (`prefetched` > 0) it only collects rows in `cold`. */
static bool key_history_rev(void *ctx, struct revision rev, bool is_tombstone)
{
    struct history *history = ctx;
    struct slice row = SLICE_EMPTY;
    if (rev.main > history->store->revision) {
        return false; /* belongs to an open transaction */
    }
    if (history->prefetched > 0) {
        prefetch_revision(history, rev);
        return ++history->prefetched < KEY_PREFETCH_REVISIONS;
    }
    if (!is_tombstone && history->cold != NULL &&
        backend_try_row(history->store->backend, rev, &row) == ERR_AGAIN) {
        prefetch_revision(history, rev);
        if (!read_list_is_empty(history->cold)) {
            history->prefetched = 1;
            return true;
        }
    }
    if (!is_tombstone && row.len == 0) {
        row = mvcc__row_at(history->store, rev);
    }
    return history->each(history->ctx, rev, is_tombstone, row);
}

void mvcc_try_key_history(struct mvcc *store, struct slice key, int64_t from, mvcc_history_fn *each,
                          void *ctx, struct read_list *cold)
{
    struct history history = {.store = store, .each = each, .ctx = ctx, .key = key, .cold = cold};
    keyindex_revisions(store->index, key, from, key_history_rev, &history);
}

/* Adds the key's row as of revision `at` to `cold`, unless it is in memory. Returns its length, or 0 if there is
 * none. */
size_t mvcc_prefetch_as_of(struct mvcc *store, struct slice key, int64_t at, struct read_list *cold)
{
    struct key_version version;
    if (at < store->floor || !keyindex_get(store->index, key, at, &version)) {
        return 0;
    }
    read_list_prefetch(cold, store->backend, version.mod, version.row_len);
    return version.row_len;
}

/* ---- a range --------------------------------------------------------------------------------- */

bool mvcc_search_step(const struct mvcc *store, const struct key_range *range,
                      struct keyindex_search *search, uint64_t *budget, keyindex_change_fn *each,
                      void *ctx)
{
    ASSERT(search->last <= store->revision);
    return keyindex_search_step(store->index, range, search, budget, each, ctx);
}

/* The changes [next, end) whose rows are still to be read. */
struct changes {
    const struct key_change *next;
    const struct key_change *end;
    mvcc_history_fn *each;
    void *ctx;
    bool is_stopped; /* by `each` */
};

/* Passes the row to `each` if it is the next wanted one. A scan thus continues as long as the wanted rows are
 * adjacent, as those of one DeleteRange are. */
static bool changes_row(void *ctx, struct revision rev, bool is_delete, struct slice row)
{
    struct changes *changes = ctx;
    if (rev.main != changes->next->rev.main || rev.sub != changes->next->rev.sub) {
        return false;
    }
    changes->next++;
    changes->is_stopped = !changes->each(changes->ctx, rev, is_delete, row);
    return !changes->is_stopped && changes->next < changes->end;
}

/* Adds the next rows that are not in memory to `cold`. */
static void changes_prefetch(struct mvcc *store, const struct changes *changes,
                             struct read_list *cold)
{
    const struct key_change *next = changes->next;
    size_t remaining = (size_t)(changes->end - next);
    size_t warm_bytes = 0; /* bounded, because probing a row in memory verifies its checksum */
    for (size_t i = 0; i < remaining && i < KEY_PREFETCH_REVISIONS && warm_bytes < CHUNK_LEN; i++) {
        size_t before = cold->count;
        if (next[i].row_len > 0) {
            read_list_prefetch(cold, store->backend, next[i].rev, next[i].row_len);
        }
        warm_bytes += cold->count == before ? next[i].row_len : 0;
    }
}

/* Reads the next row, or adds rows to `cold` if it is not in memory. A tombstone (row_len 0) can only be found by a
 * scan, which may deliver further rows. */
static void changes_read(struct mvcc *store, struct changes *changes, struct read_list *cold)
{
    struct revision rev = changes->next->rev;
    struct slice row = SLICE_EMPTY;
    if (changes->next->row_len == 0 && cold == NULL) {
        mvcc_history_from(store, rev, changes_row, changes);
        return;
    }
    if (changes->next->row_len == 0) {
        mvcc_try_history(store, rev, changes_row, changes, cold);
        return;
    }
    enum err err = cold == NULL ? ERR_AGAIN : backend_try_row(store->backend, rev, &row);
    if (err == ERR_AGAIN && cold != NULL) {
        changes_prefetch(store, changes, cold);
        if (!read_list_is_empty(cold)) {
            return;
        }
    }
    if (err == ERR_OK || backend_get_row(store->backend, rev, &row)) {
        changes_row(changes, rev, false, row);
    }
}

void mvcc_try_changes(struct mvcc *store, const struct key_change *changes, size_t count,
                      mvcc_history_fn *each, void *ctx, struct read_list *cold)
{
    struct changes remaining = {.next = changes, .end = changes + count, .each = each, .ctx = ctx};
    while (remaining.next < remaining.end && !remaining.is_stopped) {
        const struct key_change *change = remaining.next;
        changes_read(store, &remaining, cold);
        if (cold != NULL && !read_list_is_empty(cold)) {
            return;
        }
        if (remaining.next == change) {
            /* The row was not found. That is legal only at the compaction revision, whose rows are removed if the
             * same revision has replaced them. Anywhere else the database is corrupt. */
            if (change->rev.main != store->floor) {
                mvcc__damaged(store, change->rev, "is missing");
            }
            remaining.next++;
        }
    }
}

struct key_count mvcc_count(const struct mvcc *store, const struct key_range *range, uint64_t limit)
{
    return keyindex_count_first(store->index, range, limit == 0 ? UINT64_MAX : limit);
}
