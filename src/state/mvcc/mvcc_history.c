/* Rows in the order of revisions, of all keys, of one or of a range, for watchers that catch up. */
#include "state/mvcc/mvcc_priv.h"

/* Rows of one key or of one range that are prefetched together. */
#define KEY_PREFETCH_REVISIONS 64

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

static void prefetch_revision(struct history *history, struct revision rev)
{
    struct key_version version;
    /* Of several puts in one transaction, which a request cannot make, this finds the last. */
    if (keyindex_get(history->store->index, history->key, rev.main, &version)) {
        read_list_prefetch(history->cold, history->store->backend, version.mod, version.row_len);
    }
}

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

struct changes {
    const struct key_change *next;
    const struct key_change *end;
    mvcc_history_fn *each;
    void *ctx;
    bool is_stopped; /* by `each` */
};

/* Continues the scan as long as the wanted rows are adjacent, as those of one DeleteRange are. */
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

static void changes_prefetch(struct mvcc *store, const struct changes *changes,
                             struct read_list *cold)
{
    const struct key_change *next = changes->next;
    size_t left = (size_t)(changes->end - next);
    size_t warm_bytes = 0; /* looking at a row that is in memory verifies it */
    for (size_t i = 0; i < left && i < KEY_PREFETCH_REVISIONS && warm_bytes < CHUNK_LEN; i++) {
        size_t before = cold->count;
        if (next[i].row_len > 0) {
            read_list_prefetch(cold, store->backend, next[i].rev, next[i].row_len);
        }
        warm_bytes += cold->count == before ? next[i].row_len : 0;
    }
}

/* Reads the next row, and perhaps more. The backend finds a tombstone only by a scan. */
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
    struct changes left = {.next = changes, .end = changes + count, .each = each, .ctx = ctx};
    while (left.next < left.end && !left.is_stopped) {
        const struct key_change *change = left.next;
        changes_read(store, &left, cold);
        if (cold != NULL && !read_list_is_empty(cold)) {
            return;
        }
        if (left.next == change) {
            /* Compaction removes a row of its own revision only if that revision replaced it. */
            if (change->rev.main != store->floor) {
                mvcc__damaged(store, change->rev, "is missing");
            }
            left.next++;
        }
    }
}

struct key_count mvcc_count(const struct mvcc *store, const struct key_range *range, uint64_t limit)
{
    return keyindex_count_first(store->index, range, limit == 0 ? UINT64_MAX : limit);
}
