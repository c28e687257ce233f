/* Rows in the order of revisions, of all keys or of one, for watchers that catch up. */
#include "state/mvcc/mvcc_priv.h"

/* Revisions of one key that are prefetched together. */
#define KEY_PREFETCH_REVISIONS 64

struct history {
    struct mvcc *store;
    mvcc_history_fn *each;
    void *ctx;
    struct revision next; /* of all keys: the revision after the last row given */

    struct slice key;       /* of one key */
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
        return false; /* of a transaction that has not ended */
    }
    history->next = (struct revision){.main = rev.main, .sub = rev.sub + 1};
    return history->each(history->ctx, rev, is_tombstone, value);
}

void mvcc_history_from(struct mvcc *store, struct revision from, mvcc_history_fn *each, void *ctx)
{
    struct history history = {.store = store, .each = each, .ctx = ctx};
    backend_scan_rows(store->backend, from, history_row, &history);
}

void mvcc_history(struct mvcc *store, int64_t from, mvcc_history_fn *each, void *ctx)
{
    mvcc_history_from(store, (struct revision){.main = from < 0 ? 0 : from}, each, ctx);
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
        return false; /* of a transaction that has not ended */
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

void mvcc_key_history(struct mvcc *store, struct slice key, int64_t from, mvcc_history_fn *each,
                      void *ctx)
{
    mvcc_try_key_history(store, key, from, each, ctx, NULL);
}
