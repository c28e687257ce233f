/* Keeps copies of the rows that compaction has removed and slow readers still need.
 *
 * A large response is produced as its client reads it, which may last minutes. Its read is "detached": compaction
 * does not wait for it. Instead:
 *
 *   1. Compaction walks the key index. Before it drops a put that a detached read has yet to send, the row is copied
 *      into memory (struct retained_row), once for all reads.
 *   2. Each such read gets a claim: a reference to the copy, in the heap read->retained, which is ordered by key.
 *   3. The index now lacks the key at the read's revision, so the read merges the index's keys with its claims.
 *
 * read->given is the revision of the key that the read returned last. Its row may be half sent, so it is retained
 * too, in read->given_row instead of the heap.
 *
 * Index and file are exactly as without readers: hashes, snapshots and restarts see no difference. Memory is taken
 * only for keys that changed after the read began, where upstream etcd holds every response as a whole. At
 * retained_bytes_max the walk waits for the readers. */
#include "state/mvcc/mvcc_priv.h"

#include "base/digest.h"
#include "base/knob.h"

#define RETAINED_BYTES_MAX ((uint64_t)256 << 20)
#define MALLOC_OVERHEAD 16
/* Work of one step of the walk, some 0.1 ms: a read examined or 64 bytes copied count as 1. */
#define STEP_WORK 4096
#define COPY_WORK 64 /* to find the row */
/* Claims that closing a read frees itself; mvcc_tidy() frees the rest. */
#define RELEASE_CLAIMS 1024

struct retained_row {
    struct linmap_node node;
    struct revision rev;
    struct slice key; /* points into `bytes` */
    uint32_t refs;
    uint32_t len;
    uint8_t bytes[];
};

struct claim {
    struct heap_node node;
    struct retained_row *row;
};
#define CLAIM_BYTES (sizeof(struct claim) + MALLOC_OVERHEAD + 2 * sizeof(void *))

/* Claims that a read no longer needs, and that are freed in steps. */
struct released_claims {
    struct list link;
    struct heap claims;
};

/* ---- rows and claims ------------------------------------------------------------------------- */

static uint64_t row_bytes(uint32_t len)
{
    return sizeof(struct retained_row) + len + MALLOC_OVERHEAD + 2 * sizeof(void *);
}

static uint64_t revision_hash(const struct mvcc *store, struct revision rev)
{
    uint8_t bytes[TOMBSTONE_LEN];
    return hash64(store->options.hash_seed, revision_encode(rev, false, bytes));
}

static const struct retained_row *row_of_node(const struct linmap_node *node)
{
    static_assert(offsetof(struct retained_row, node) == 0, "the node comes first");
    return (const void *)node;
}

static uint64_t retained_hash(const void *store, const struct linmap_node *node)
{
    return revision_hash(store, row_of_node(node)->rev);
}

static bool has_revision(const struct linmap_node *node, const void *rev)
{
    return revision_cmp(row_of_node(node)->rev, *(const struct revision *)rev) == 0;
}

/* Copies the put's row from the database into retention.rows, with no references yet. */
static struct retained_row *row_copy(struct mvcc *store, const struct key_version *put)
{
    struct slice raw;
    struct mvcc_row parsed;
    if (!backend_get_row_near(store->backend, put->mod, &raw) || raw.len != put->row_len) {
        backend_damaged(store->backend,
                        "the database record of revision %lld.%u is missing or has changed",
                        (long long)put->mod.main, put->mod.sub);
    }
    struct retained_row *row = mem_alloc(sizeof(*row) + raw.len);
    *row = (struct retained_row){.rev = put->mod, .len = put->row_len};
    memcpy(row->bytes, raw.data, raw.len);
    mvcc__parse(store, put->mod, slice_of(row->bytes, row->len), &parsed);
    if (!slice_eq(parsed.key, put->key)) {
        backend_damaged(store->backend,
                        "the database record of revision %lld.%u has a different key than the key "
                        "index expects",
                        (long long)put->mod.main, put->mod.sub);
    }
    row->key = parsed.key;
    linmap_insert(&store->retention.rows, &row->node);
    store->retention.bytes += row_bytes(row->len);
    return row;
}

static void row_unref(struct mvcc *store, struct retained_row **row)
{
    if (*row != NULL && --(*row)->refs == 0) {
        linmap_remove(&store->retention.rows, &(*row)->node);
        store->retention.bytes -= row_bytes((*row)->len);
        mem_free(*row);
    }
    *row = NULL;
}

static struct slice claimed_key(const struct heap_node *node)
{
    static_assert(offsetof(struct claim, node) == 0, "the node comes first");
    return ((const struct claim *)(const void *)node)->row->key;
}

static bool claims_ascend(const struct heap_node *a, const struct heap_node *b)
{
    return slice_cmp(claimed_key(a), claimed_key(b)) < 0;
}

static bool claims_descend(const struct heap_node *a, const struct heap_node *b)
{
    return claims_ascend(b, a);
}

/* Frees the claim. Its reference to the row becomes the caller's. */
static struct retained_row *claim_take(struct mvcc *store, struct heap *claims,
                                       struct heap_node *node)
{
    struct claim *claim = CONTAINER_OF(node, struct claim, node);
    struct retained_row *row = claim->row;
    heap_remove(claims, node);
    store->retention.bytes -= CLAIM_BYTES;
    mem_free(claim);
    return row;
}

/* Frees up to `budget` claims. Returns true if none is left. */
static bool claims_free(struct mvcc *store, struct heap *claims, size_t budget)
{
    for (; claims->count > 0 && budget > 0; budget--) {
        struct retained_row *row = claim_take(store, claims, claims->nodes[claims->count - 1]);
        row_unref(store, &row);
    }
    if (claims->count > 0) {
        return false;
    }
    heap_fini(claims);
    return true;
}

/* ---- compaction's side ----------------------------------------------------------------------- */

static bool was_returned_last(const struct mvcc_read *read, struct revision rev)
{
    return revision_cmp(read->given, rev) == 0;
}

/* Returns true if the put, which revision `replaced` has superseded, is the version that the read sees, and the read
 * may still send it. */
static bool needs_put(const struct mvcc_read *read, const struct key_version *put,
                      struct revision replaced)
{
    if (revision_cmp(put->mod, read->iter.at) > 0 || revision_cmp(replaced, read->iter.at) <= 0) {
        return false;
    }
    if (read->need == MVCC_NEED_ROWS) {
        return key_range_has(&read->iter.range, put->key);
    }
    return was_returned_last(read, put->mod) || keyindex_iter_has_ahead(&read->iter, put->key);
}

static void claim_row(struct mvcc_read *read, struct retained_row *row)
{
    row->refs++;
    if (was_returned_last(read, row->rev)) {
        ASSERT(read->given_row == NULL);
        read->given_row = row;
        return;
    }
    struct claim *claim = NEW(struct claim);
    claim->row = row;
    heap_push(&read->retained, &claim->node);
    read->store->retention.bytes += CLAIM_BYTES;
}

/* The walk's may_forget hook: copies the put's row for the reads that need it. Returns false to pause the walk
 * before this put, because the step's work or the memory is used up. */
static bool retain_put(void *ctx, const struct key_version *put, struct revision replaced)
{
    struct mvcc *store = ctx;
    struct retention *retention = &store->retention;
    size_t claims = 0;
    if (retention->work >= STEP_WORK) {
        return false;
    }
    retention->work += retention->read_count;
    for (size_t i = 0; i < retention->read_count; i++) {
        claims += needs_put(retention->reads[i], put, replaced);
    }
    if (claims == 0) {
        return true;
    }
    if (retention->bytes + row_bytes(put->row_len) + claims * CLAIM_BYTES >
        store->options.retained_bytes_max) {
        retention->is_full = true;
        return false;
    }
    struct retained_row *row = row_copy(store, put);
    retention->work += COPY_WORK + put->row_len / 64;
    for (size_t i = 0; i < retention->read_count; i++) {
        if (needs_put(retention->reads[i], put, replaced)) {
            claim_row(retention->reads[i], row);
        }
    }
    return true;
}

/* Runs one step of compaction's walk, after collecting the detached reads that it affects. Returns false if the walk
 * must wait until reads release memory. */
bool mvcc__walk_retaining(struct mvcc *store, uint32_t budget)
{
    struct retention *retention = &store->retention;
    retention->read_count = 0;
    retention->work = 0;
    retention->is_full = false;
    LIST_FOR_EACH (&store->reads, link) {
        struct mvcc_read *read = CONTAINER_OF(link, struct mvcc_read, link);
        if (read->need == MVCC_NEED_NOTHING || !mvcc__read_is_compacted(read)) {
            continue;
        }
        ASSERT(read->need != MVCC_NEED_ALL); /* compaction waits for such reads */
        if (retention->reads == NULL) {
            retention->reads = mem_array(store->read_count, sizeof(struct mvcc_read *));
        }
        retention->reads[retention->read_count++] = read;
    }
    store->walk.may_forget = retention->read_count > 0 ? retain_put : NULL;
    keyindex_compact(store->index, &store->walk, budget, mvcc__orphan_add, store);
    mem_free(retention->reads);
    retention->reads = NULL;
    retention->was_full = (retention->was_full || retention->is_full) && !store->walk.is_done;
    return !retention->is_full;
}

/* ---- the reads' side ------------------------------------------------------------------------- */

void mvcc_read_detach(struct mvcc_read *read, enum mvcc_read_need need)
{
    ASSERT(need != MVCC_NEED_ALL);
    ASSERT(read->need == MVCC_NEED_ALL || need == MVCC_NEED_NOTHING);
    mvcc__retained_release(read);
    heap_init(&read->retained, read->iter.is_reverse ? claims_descend : claims_ascend);
    read->need = need;
}

bool mvcc__retained_row(const struct mvcc *store, struct revision rev, struct slice *out)
{
    if (store->retention.rows.count == 0) {
        return false;
    }
    const struct linmap_node *node =
        linmap_find(&store->retention.rows, revision_hash(store, rev), has_revision, &rev);
    if (node != NULL) {
        *out = slice_of(row_of_node(node)->bytes, row_of_node(node)->len);
    }
    return node != NULL;
}

/* Returns the read's next key: from the index up to the first claim's key, and then that claim. Returns false at the
 * end, or if the budget is used up. */
bool mvcc__retained_key(struct mvcc_read *read, struct key_version *out, uint64_t *budget)
{
    struct heap_node *first = heap_min(&read->retained);
    bool is_retained = false;
    row_unref(read->store, &read->given_row);
    read->given = (struct revision){0};
    bool is_in_index = first == NULL ? keyindex_iter_next(&read->iter, out, budget)
                                     : keyindex_iter_next_until(&read->iter, claimed_key(first),
                                                                out, budget, &is_retained);
    if (is_retained) {
        struct retained_row *row = claim_take(read->store, &read->retained, first);
        *out = (struct key_version){.key = row->key, .mod = row->rev, .row_len = row->len};
        read->given_row = row;
    } else if (!is_in_index) {
        return false;
    }
    read->given = out->mod;
    return true;
}

/* Drops all references of the read. Claims beyond RELEASE_CLAIMS are left to mvcc__retention_tidy(). */
void mvcc__retained_release(struct mvcc_read *read)
{
    row_unref(read->store, &read->given_row);
    if (read->retained.cap > 0 && !claims_free(read->store, &read->retained, RELEASE_CLAIMS)) {
        struct released_claims *rest = NEW(struct released_claims);
        rest->claims = read->retained;
        list_add_tail(&read->store->retention.released, &rest->link);
    }
    read->retained = (struct heap){0};
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void mvcc__retention_init(struct mvcc *store)
{
    if (store->options.retained_bytes_max == 0) {
        store->options.retained_bytes_max = KNOB(retained_bytes, RETAINED_BYTES_MAX);
    }
    linmap_init(&store->retention.rows, retained_hash, store);
    list_init(&store->retention.released);
}

bool mvcc__retention_tidy(struct mvcc *store, size_t budget)
{
    struct list *released = &store->retention.released;
    if (list_empty(released)) {
        return false;
    }
    struct released_claims *rest = CONTAINER_OF(released->next, struct released_claims, link);
    if (claims_free(store, &rest->claims, budget)) {
        list_del(&rest->link);
        mem_free(rest);
    }
    return !list_empty(released);
}

void mvcc__retention_fini(struct mvcc *store)
{
    while (mvcc__retention_tidy(store, SIZE_MAX)) {
    }
    ASSERT(store->retention.bytes == 0);
    linmap_fini(&store->retention.rows);
}
