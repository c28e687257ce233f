/* Checks that the key index and the rows agree. */
#include "state/mvcc/mvcc_priv.h"

struct row_check {
    struct mvcc *store;
    struct revision rev;
    bool is_tombstone;
    bool is_known;
    uint64_t rows;
};

static bool is_this_revision(void *ctx, struct revision rev, bool is_tombstone)
{
    struct row_check *check = ctx;
    if (revision_cmp(rev, check->rev) != 0) {
        return rev.main <= check->rev.main;
    }
    ASSERT(is_tombstone == check->is_tombstone);
    check->is_known = true;
    return false;
}

static bool check_row(void *ctx, struct slice key, struct slice value)
{
    struct row_check *check = ctx;
    struct mvcc_row row;
    enum err err = revision_decode(key, &check->rev, &check->is_tombstone);
    ASSERT(err == ERR_OK);
    if (mvcc__is_bump(value, check->is_tombstone)) {
        return true;
    }
    mvcc__parse(check->store, check->rev, value, &row);
    ASSERT(check->is_tombstone || row.mod == check->rev.main);
    check->is_known =
        mvcc__is_orphan(check->store, check->rev) || mvcc__is_unindexed(check->store, check->rev);
    keyindex_revisions(check->store->index, row.key, check->rev.main, is_this_revision, check);
    ASSERT(check->is_known);
    check->rows++;
    return true;
}

void mvcc_check(struct mvcc *store)
{
    struct row_check check = {.store = store};
    struct keyindex_stats stats;
    keyindex_check(store->index);
    keyindex_stats(store->index, &stats);
    backend_scan_rows(store->backend, (struct revision){0}, check_row, &check);
    ASSERT(check.rows == stats.revisions + store->orphans.count + store->unindexed.count);
    ASSERT(store->compact <= store->revision);
    ASSERT(store->finished <= store->floor);
    ASSERT(store->floor <= store->compact);
    ASSERT(store->target == -1 || (store->target > store->finished));
    ASSERT(store->target <= store->compact);
}
