/* Compaction: the readable past goes at once, its rows in slices.
 *
 * A walk over the index forgets the revisions that nobody can read any more and notes them as
 * orphans; then their rows are removed, in the order of revisions, so that those of a page go
 * together. Very many take up to four rounds. So the cost follows what is removed: the walk reads no
 * rows and passes over what has not changed since the last compaction.
 *
 * Of one key the older revision is forgotten first and removed first, over all rounds. That
 * matters: a tombstone goes after the rows that it covers, so a crash can never leave a row that
 * has lost its tombstone. A restart in the middle just begins again: what is left tells what still
 * has to go.
 *
 * Pace. On its own the removal is gentle: compact_batch_limit rows between two sleeps, and AHEAD_MAX
 * rows per commit. Writes can be faster than that, so each change made during a removal adds to a
 * debt, and while there is debt neither limit applies. If the debt keeps growing, the owner pauses
 * the writes (mvcc_compact_debt()).
 *
 * Where we differ from etcd: it looks at every row of the database and keeps those of a set made
 * from its index. What is left at the end is the same. */
#include "state/mvcc/mvcc_priv.h"

#include "base/failpoint.h"

/* Keys looked at in one step: some 0.05 ms. */
#define SLICE_KEYS 256
/* Rows removed in one step. Several steps make a batch, and then comes the sleep. */
#define SLICE_ROWS 32
/* Rows removed ahead of the commit that takes them out of the file, unless there is debt: it reads the
 * page of each, and small commits disturb the WAL's syncs least. */
#define AHEAD_MAX 1000
/* A commit copies the rows that share a page with a removed one, and that page is free only some commits later. The
 * file grows by those copies. So a row next to one that stays counts once more for each of these bytes. */
#define AHEAD_ROW_BYTES 512
/* How often a removal that is ahead looks for the end of the commit. The sleep is for full batches. */
#define COMMIT_POLL_MS 2
/* Rows of debt for each change. With compaction at regular intervals, a removal then ends within about
 * half an interval. */
#define DEBT_PER_CHANGE 3
/* One huge transaction is not to stop the writes after it for long: some 10 ms of steps. */
#define DEBT_MAX 32768
#define WALK_STEP_ROWS 16 /* what a step of the walk pays off */
/* Each round may rewrite every page of the file, so their number must not grow with it. The orphans of one then take
 * 4 bytes for each revision of the index, less than the walk frees. */
#define ROUNDS_MAX 4
/* A round may always have this many orphans: 16 MB. Fewer where tests are to see several rounds. */
#ifdef SLOW_CHECKS
#define ROUND_ORPHANS 50
#else
#define ROUND_ORPHANS ((size_t)1 << 20)
#endif
/* The children of a node of the heap share a cache line or two. A binary heap has twice the levels, and misses at each. */
#define HEAP_ARITY 4
#define ORPHANS_CAP_MIN 64

/* ---- orphans --------------------------------------------------------------------------------- */

static struct revision orphan_revision(const struct orphan *row)
{
    return (struct revision){.main = row->main, .sub = row->sub};
}

static bool is_before(const struct orphan *a, const struct orphan *b)
{
    return (a->main < b->main) | ((a->main == b->main) & (a->sub < b->sub)); /* without a branch */
}

static void orphans_resize(struct orphans *orphans, size_t cap)
{
    orphans->rows = mem_resize(orphans->rows, orphans->cap * sizeof(orphans->rows[0]),
                               cap * sizeof(orphans->rows[0]));
    orphans->cap = cap;
}

void mvcc__orphan_add(void *ctx, struct revision rev, uint32_t row_len)
{
    struct orphans *orphans = &((struct mvcc *)ctx)->orphans;
    struct orphan row = {.main = rev.main, .sub = rev.sub, .row_len = row_len};
    if (orphans->count == orphans->cap) {
        orphans_resize(orphans, orphans->cap == 0 ? ORPHANS_CAP_MIN : 2 * orphans->cap);
    }
    size_t at = orphans->count++;
    for (; at > 0 && is_before(&row, &orphans->rows[(at - 1) / HEAP_ARITY]);
         at = (at - 1) / HEAP_ARITY) {
        orphans->rows[at] = orphans->rows[(at - 1) / HEAP_ARITY];
    }
    orphans->rows[at] = row;
}

static struct orphan orphans_pop(struct orphans *orphans)
{
    ASSERT(orphans->count > 0);
    struct orphan first = orphans->rows[0];
    struct orphan last = orphans->rows[--orphans->count];
    size_t at = 0;
    for (size_t eldest = 1; eldest < orphans->count; eldest = HEAP_ARITY * at + 1) {
        size_t child = eldest;
        for (size_t i = eldest; i < eldest + HEAP_ARITY && i < orphans->count; i++) {
            if (HEAP_ARITY * i + 1 < orphans->count) {
                __builtin_prefetch(&orphans->rows[HEAP_ARITY * i + 1]);
            }
            child = is_before(&orphans->rows[i], &orphans->rows[child]) ? i : child;
        }
        if (!is_before(&orphans->rows[child], &last)) {
            break;
        }
        orphans->rows[at] = orphans->rows[child];
        at = child;
    }
    orphans->rows[at] = last;
    if (orphans->count == 0) {
        orphans_resize(orphans, 0);
    }
    return first;
}

bool mvcc__is_orphan(const struct mvcc *store, struct revision rev)
{
    for (size_t i = 0; i < store->orphans.count; i++) {
        if (revision_cmp(orphan_revision(&store->orphans.rows[i]), rev) == 0) {
            return true;
        }
    }
    return false;
}

/* ---- unindexed tombstones -------------------------------------------------------------------- */

#define UNINDEXED_BLOCK 256

/* The lowest and highest key of UNINDEXED_BLOCK consecutive sub revisions. A delete writes its tombstones in key order,
 * so a watcher of a few keys reads only a few blocks. */
struct unindexed_block {
    struct buf lowest;
    struct buf highest;
    uint32_t count;
};

static struct unindexed_block *unindexed_blocks(const struct unindexed *unindexed,
                                                size_t *count_out)
{
    *count_out = unindexed->blocks.len / sizeof(struct unindexed_block);
    return (void *)unindexed->blocks.data;
}

static void keep_bound(struct buf *bound, struct slice key)
{
    buf_reset(bound);
    buf_append_slice(bound, key);
}

static void add_to_block(struct unindexed *unindexed, uint32_t sub, struct slice key)
{
    size_t len = (sub / UNINDEXED_BLOCK + 1) * sizeof(struct unindexed_block);
    size_t count;
    if (len > unindexed->blocks.len) {
        size_t more = len - unindexed->blocks.len;
        memset(buf_extend(&unindexed->blocks, more), 0, more);
    }
    struct unindexed_block *block = &unindexed_blocks(unindexed, &count)[sub / UNINDEXED_BLOCK];
    if (block->count == 0 || slice_cmp(key, buf_slice(&block->lowest)) < 0) {
        keep_bound(&block->lowest, key);
    }
    if (block->count == 0 || slice_cmp(key, buf_slice(&block->highest)) > 0) {
        keep_bound(&block->highest, key);
    }
    block->count++;
}

/* Frees the blocks from this sub revision on. */
static void free_blocks(struct unindexed *unindexed, size_t sub)
{
    size_t count;
    struct unindexed_block *blocks = unindexed_blocks(unindexed, &count);
    for (; count > sub / UNINDEXED_BLOCK; count--) {
        buf_fini(&blocks[count - 1].lowest);
        buf_fini(&blocks[count - 1].highest);
    }
    unindexed->blocks.len = count * sizeof(*blocks);
    if (count == 0) {
        buf_fini(&unindexed->blocks);
    }
}

static bool may_overlap(const struct unindexed_block *block, const struct key_range *range)
{
    struct slice lowest = buf_slice(&block->lowest);
    return slice_cmp(range->from, lowest) < 0
               ? key_range_has(range, lowest)
               : slice_cmp(range->from, buf_slice(&block->highest)) <= 0;
}

struct revision mvcc_skip_unindexed(const struct mvcc *store, const struct key_range *range,
                                    struct revision from)
{
    size_t count;
    const struct unindexed_block *blocks = unindexed_blocks(&store->unindexed, &count);
    if (from.main != store->unindexed.main || from.sub % UNINDEXED_BLOCK != 0) {
        return from;
    }
    for (size_t i = from.sub / UNINDEXED_BLOCK;
         i < count && blocks[i].count == UNINDEXED_BLOCK && !may_overlap(&blocks[i], range); i++) {
        work_count(1);
        from.sub += UNINDEXED_BLOCK;
    }
    return from;
}

void mvcc__unindexed_add(void *ctx, struct revision rev, struct slice key)
{
    struct unindexed *unindexed = &((struct mvcc *)ctx)->unindexed;
    ASSERT(unindexed->count == 0 || unindexed->main == rev.main);
    if (rev.sub / 8 >= unindexed->subs.len) {
        size_t more = rev.sub / 8 + 1 - unindexed->subs.len;
        memset(buf_extend(&unindexed->subs, more), 0, more);
    }
    unindexed->main = rev.main;
    unindexed->subs.data[rev.sub / 8] |= (uint8_t)(1u << rev.sub % 8);
    unindexed->count++;
    add_to_block(unindexed, rev.sub, key);
}

/* Makes orphans of a slice of those that an earlier compaction has left. They cover no rows, so their order is free. */
static void orphan_unindexed(struct mvcc *store)
{
    struct unindexed *unindexed = &store->unindexed;
    for (unsigned i = 0; i < SLICE_KEYS && unindexed->count > 0; i += 8) {
        uint32_t at = (uint32_t)--unindexed->subs.len;
        for (unsigned bits = unindexed->subs.data[at]; bits != 0; bits &= bits - 1) {
            struct revision rev = {unindexed->main, 8 * at + (uint32_t)__builtin_ctz(bits)};
            mvcc__orphan_add(store, rev, 0);
            unindexed->count--;
        }
    }
    if (unindexed->count == 0) {
        buf_fini(&unindexed->subs);
    }
    free_blocks(unindexed, 8 * unindexed->subs.len);
}

void mvcc__compact_fini(struct mvcc *store)
{
    buf_fini(&store->unindexed.subs);
    free_blocks(&store->unindexed, 0);
    orphans_resize(&store->orphans, 0);
    keyindex_compaction_fini(&store->walk);
}

/* ---- scheduling ------------------------------------------------------------------------------ */

static void write_marker(struct mvcc *store, struct slice key, int64_t revision)
{
    uint8_t bytes[TOMBSTONE_LEN];
    struct revision rev = {.main = revision};
    backend_put(store->backend, BUCKET_META, key, revision_encode(rev, false, bytes));
}

static void removal_begin(struct mvcc *store, int64_t target)
{
    ASSERT(store->target == -1);
    ASSERT(target > store->finished);
    struct keyindex_stats stats;
    keyindex_stats(store->index, &stats);
    size_t share = (size_t)((stats.revisions + store->unindexed.count) / ROUNDS_MAX) + 1;
    store->orphans.round_max = share > ROUND_ORPHANS ? share : ROUND_ORPHANS;
    store->target = target;
    store->is_removing = false;
    store->walk = (struct keyindex_compaction){
        .compact = target,
        .clean = store->walk.is_done ? store->walk.compact : 0,
        .next = store->walk.next,
        .unindexed = mvcc__unindexed_add,
    };
    buf_reset(&store->walk.next);
}

void mvcc__compact_resume(struct mvcc *store, int64_t scheduled)
{
    removal_begin(store, scheduled);
}

FALLIBLE mvcc_compact(struct mvcc *store, int64_t revision)
{
    ASSERT(!store->is_writing);
    if (revision <= store->compact) {
        return ERR_COMPACTED;
    }
    if (revision > store->revision) {
        return ERR_FUTURE;
    }
    if (!store->is_compaction_hash_due) {
        store->is_compaction_hash_due = store->finished == store->compact;
        store->compact_before = store->compact;
    }
    store->compact = revision;
    FAILPOINT(compactBeforeCommitScheduledCompact);
    write_marker(store, SCHEDULED_COMPACT, revision);
    FAILPOINT(compactAfterCommitScheduledCompact);
    if (store->target == -1) {
        removal_begin(store, revision);
    }
    return ERR_OK;
}

bool mvcc_is_compacted(const struct mvcc *store, int64_t revision)
{
    return store->finished >= revision;
}

void mvcc__compact_note_changes(struct mvcc *store, size_t count)
{
    if (store->target != -1) {
        int64_t debt = store->debt + DEBT_PER_CHANGE * (int64_t)count;
        store->debt = debt < DEBT_MAX ? debt : DEBT_MAX;
    }
}

uint64_t mvcc_compact_debt(const struct mvcc *store)
{
    bool can_pay =
        store->debt > 0 && !store->waits_for_reads && !backend_is_congested(store->backend);
    return can_pay ? (uint64_t)store->debt : 0;
}

/* ---- removing -------------------------------------------------------------------------------- */

/* Is there a row left that the removal under way takes? */
static bool has_orphan(const struct mvcc *store)
{
    return store->orphans.count > 0 && store->orphans.rows[0].main <= store->target;
}

static bool is_ahead(struct mvcc *store)
{
    struct backend_stats stats;
    backend_stats(store->backend, &stats);
    if (stats.commits != store->commits) {
        store->commits = stats.commits;
        store->ahead = 0;
    }
    if (backend_is_congested(store->backend)) {
        return true;
    }
    /* On a full disk a commit may need these very rows to go. */
    if (store->ahead < AHEAD_MAX || store->debt > 0 ||
        backend_space(store->backend) == BACKEND_SPACE_OUT) {
        return false;
    }
    backend_retry(store->backend);
    return true;
}

static bool may_be_adjacent(const struct orphan *a, const struct orphan *b)
{
    return b->sub == 0 ? b->main == a->main + 1 : b->main == a->main && b->sub == a->sub + 1;
}

static void remove_rows(struct mvcc *store, uint32_t limit)
{
    struct orphan rows[SLICE_ROWS];
    size_t count = 0;
    ASSERT(limit <= SLICE_ROWS);
    for (; count < limit && has_orphan(store); count++) {
        rows[count] = orphans_pop(&store->orphans);
    }
    if (count == 0) {
        return;
    }
    FAILPOINT(compactBeforeCommitBatch);
    for (size_t i = 0; i < count; i++) {
        backend_delete_row(store->backend, orphan_revision(&rows[i]), rows[i].row_len == 0);
        bool follows_gap = i > 0 && !may_be_adjacent(&rows[i - 1], &rows[i]);
        store->ahead += 1 + (follows_gap ? rows[i].row_len / AHEAD_ROW_BYTES : 0);
    }
    FAILPOINT(compactAfterCommitBatch);
    store->batch_rows += (uint32_t)count;
    store->debt -= (int64_t)count;
    store->stats.compacted_rows += count;
}

static void removal_end(struct mvcc *store)
{
    int64_t revision = store->target;
    FAILPOINT(compactBeforeSetFinishedCompact);
    write_marker(store, FINISHED_COMPACT, revision);
    FAILPOINT(compactAfterSetFinishedCompact);
    store->finished = revision;
    store->target = -1;
    store->debt = 0;
    if (store->compact > revision) {
        removal_begin(store, store->compact);
    }
    if (store->options.hooks.compacted != NULL) {
        store->options.hooks.compacted(store->options.hooks.ctx, revision);
    }
}

bool mvcc__read_is_compacted(const struct mvcc_read *read)
{
    /* Inside a revision it reads what a later change of the same may have replaced. */
    int64_t whole = read->sub == UINT32_MAX ? read->at : read->at - 1;
    return whole < read->store->target;
}

bool mvcc_read_is_waited_for(const struct mvcc_read *read)
{
    bool holds = read->need == MVCC_NEED_ALL ||
                 (read->need != MVCC_NEED_NOTHING && read->store->retention.was_full);
    return holds && mvcc__read_is_compacted(read);
}

/* True while a read that is not detached may still want what the removal would take. Those are paced
 * by the member, not by a client, and end soon. */
static bool is_held_back(const struct mvcc *store)
{
    LIST_FOR_EACH (&store->reads, link) {
        const struct mvcc_read *read = CONTAINER_OF(link, struct mvcc_read, link);
        if (read->need == MVCC_NEED_ALL && mvcc__read_is_compacted(read)) {
            return true;
        }
    }
    return false;
}

int mvcc_compact_step(struct mvcc *store)
{
    ASSERT(!store->is_writing);
    ASSERT(!backend_is_applying(store->backend));
    store->is_compaction_hash_due = false;
    if (store->target == -1) {
        return -1;
    }
    store->floor = store->target;
    store->waits_for_reads = is_held_back(store);
    if (store->waits_for_reads) {
        return (int)store->options.compact_sleep_ms;
    }
    if (is_ahead(store)) {
        return COMMIT_POLL_MS;
    }
    FAILPOINT(compactAfterAcquiredBatchTxLock);
    if (!store->is_removing && store->unindexed.count > 0 &&
        store->unindexed.main < store->target) {
        orphan_unindexed(store);
        store->debt -= WALK_STEP_ROWS;
        store->is_removing = store->orphans.count >= store->orphans.round_max;
    } else if (!store->is_removing) {
        bool is_stuck = !mvcc__walk_retaining(store, SLICE_KEYS);
        store->debt -= is_stuck ? 0 : WALK_STEP_ROWS;
        if (is_stuck && !has_orphan(store)) {
            store->waits_for_reads = true;
            return (int)store->options.compact_sleep_ms;
        }
        store->is_removing =
            is_stuck || store->walk.is_done || store->orphans.count >= store->orphans.round_max;
    } else {
        uint32_t left = store->options.compact_batch_limit - store->batch_rows;
        remove_rows(store, left < SLICE_ROWS ? left : SLICE_ROWS);
    }
    bool is_batch_full = store->batch_rows == store->options.compact_batch_limit;
    if (is_batch_full) {
        store->batch_rows = 0;
    }
    if (store->is_removing && !has_orphan(store)) {
        store->is_removing = false;
        if (store->walk.is_done) {
            removal_end(store);
        }
    }
    if (store->target == -1) {
        return -1;
    }
    return is_batch_full && store->debt <= 0 ? (int)store->options.compact_sleep_ms : 0;
}
