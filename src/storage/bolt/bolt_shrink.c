/* Shrinks the file in place, a few pages per commit, in three steps:
 *
 * 1. Move: the last pages in use are copied into the lowest free ones. A page has no pointer to its parent, so the
 *    parent is found by looking up the page's first key in each bucket.
 * 2. Lower: once the commit has allocated all its pages, the high-water mark (hwm, the end of the database) is
 *    lowered below the free pages at the end.
 * 3. Truncate: after the next commit, both meta pages have the lower mark. The file is then truncated, unless a reader
 *    holds a state that reaches further.
 *
 * A move is an ordinary copy-on-write change: the old pages stay until no state uses them. So a crash leaves either the
 * old or the new state, and if one meta page is corrupt, the other one's pages are still inside the file.
 *
 * Pages move only toward the front, so the process terminates.
 *
 * As in bbolt, a node is a page that the transaction has loaded into memory. Loading frees the page, and the commit
 * writes the node to a new one. A freed page is pending, and cannot be reused, until no reader needs it. */
#include "storage/bolt/bolt_priv.h"

#include <inttypes.h>

/* The search stops after this many pages at the end that cannot be moved because no free run is long enough. Moving the
 * pages before them may free such a run. */
#define SKIPS_MAX 16
#define ANCESTOR_PAGES 4 /* typical ancestors of a page, which also need new pages */
/* The maximum of bytes per truncation, which blocks the page faults of readers. */
#define TRUNCATE_BYTES_MAX ((uint64_t)64 << 20)

struct mover {
    struct bolt_tx *tx;
    struct bolt_bucket *bucket; /* of the last page found; tried first for the next */
    uint64_t destinations_end;  /* the end of the pages that moves have allocated */
    uint64_t pending_at_start;  /* pending pages before the first move */
    uint8_t *bytes;             /* a copy of the current page */
    size_t cap;
    struct slice key; /* its first key; empty if it has none */
};

/* ---- finding a page in the tree -------------------------------------------------------------- */

static FALLIBLE read_bytes(struct mover *mover, uint64_t pgno, size_t len)
{
    struct bolt_tx *tx = mover->tx;
    struct errbuf why = {0};
    if (mover->cap < len) {
        mover->bytes = mem_realloc(mover->bytes, len);
        mover->cap = len;
    }
    enum err err =
        file_pread_all(tx->db->file, mover->bytes, len, pgno << tx->db->page_shift, &why);
    return err == ERR_OK ? ERR_OK : bolt__tx_error(tx, err, "%s", why.text);
}

/* Reads the page at `pgno` and its first key, if its header looks like that of a page that ends at `last`. The bytes
 * may still be part of a long value that resembles a header; only a lookup in the tree proves that they are a page. */
static FALLIBLE read_candidate_page(struct mover *mover, uint64_t pgno, uint64_t last,
                                    struct bolt_page *out, bool *is_page_out)
{
    const struct bolt *db = mover->tx->db;
    const char *problem = NULL;
    *is_page_out = false;
    TRY(read_bytes(mover, pgno, PAGE_HEADER_LEN));
    uint64_t id = get_le64(mover->bytes);
    uint64_t count = (uint64_t)get_le32(mover->bytes + 12) + 1; /* overflow pages, and the first */
    if (id != pgno || pgno + count != last + 1 || count << db->page_shift > BOLT_MOVE_BYTES) {
        return ERR_OK;
    }
    size_t len = (size_t)count << db->page_shift;
    TRY(read_bytes(mover, pgno, len));
    mover->key = SLICE_EMPTY;
    *is_page_out = bolt__page_parse(mover->bytes, len, out, &problem) &&
                   (out->count == 0 || bolt__page_key(out, 0, &mover->key));
    return ERR_OK;
}

/* Looks up `key` in `bucket`, and reports whether the path includes page `pgno`. A child that is loaded as a node
 * does not count, because it no longer occupies its page. */
static FALLIBLE find_page_by_key(struct bolt_bucket *bucket, struct slice key, uint64_t pgno,
                                 bool *is_found_out)
{
    struct bolt_level level;
    bool exact = false;
    *is_found_out = bucket->node == NULL && bucket->root == pgno;
    if (*is_found_out) {
        return ERR_OK;
    }
    TRY(bolt__level_root(bucket, &level));
    for (unsigned depth = 1; !level.is_leaf && depth < BOLT_DEPTH_MAX; depth++) {
        struct bolt_elem elem = {0};
        TRY(bolt__level_search(bucket, &level, key, &exact));
        TRY(bolt__level_elem(bucket, &level, &elem));
        bool is_in_memory = level.node != NULL && level.node->inodes[level.index].child != NULL;
        *is_found_out = !is_in_memory && elem.pgno == pgno;
        if (*is_found_out) {
            return ERR_OK;
        }
        TRY(bolt__level_child(bucket, &level, &level));
    }
    return ERR_OK;
}

/* Finds the bucket whose tree contains the page, or sets *out to NULL. It tries the bucket of the previous page,
 * then the root bucket, then each top-level bucket. */
static FALLIBLE bucket_find(struct mover *mover, uint64_t pgno, struct bolt_bucket **out)
{
    struct bolt_bucket *root = mover->tx->root;
    struct slice key = mover->key;
    struct bolt_cursor cursor;
    struct bolt_item item;
    bool is_found = false;
    *out = NULL;
    if (mover->bucket != NULL) {
        TRY(find_page_by_key(mover->bucket, key, pgno, &is_found));
    }
    if (!is_found) {
        mover->bucket = root;
        TRY(find_page_by_key(root, key, pgno, &is_found));
    }
    bolt_cursor_init(&cursor, root);
    /* ERR_NOT_FOUND is the cursor's end, and here skips the loop. */
    enum err err = is_found ? ERR_NOT_FOUND : bolt_cursor_first(&cursor, &item);
    for (; err == ERR_OK && !is_found; err = bolt_cursor_next(&cursor, &item)) {
        if (item.is_bucket) {
            TRY(bolt_bucket(root, item.key, &mover->bucket));
            TRY(find_page_by_key(mover->bucket, key, pgno, &is_found));
        }
    }
    *out = is_found ? mover->bucket : NULL;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Finds the page in use that ends at `last`, and reads it into mover->bytes. `last` may be an overflow page, so the
 * search goes backward to the header. *out is the page's bucket, or NULL if it is not found. */
static FALLIBLE page_find(struct mover *mover, uint64_t last, struct bolt_page *page,
                          uint64_t *pgno_out, struct bolt_bucket **out)
{
    const struct bolt *db = mover->tx->db;
    uint64_t pages_max = BOLT_MOVE_BYTES >> db->page_shift;
    *out = NULL;
    for (uint64_t pgno = last; pgno >= 2 && last - pgno < pages_max; pgno--) {
        bool is_page = false;
        if (bolt__free_has(&db->free, pgno)) {
            return ERR_OK;
        }
        TRY(read_candidate_page(mover, pgno, last, page, &is_page));
        if (is_page) {
            TRY(bucket_find(mover, pgno, out));
        }
        if (*out != NULL) {
            *pgno_out = pgno;
            return ERR_OK;
        }
    }
    return ERR_OK;
}

/* ---- moving a page --------------------------------------------------------------------------- */

/* Loads the ancestors of page `pgno`, and returns its parent and its index there. */
static FALLIBLE parent_load(struct bolt_bucket *bucket, struct slice key, uint64_t pgno,
                            struct bolt_node **out, uint32_t *index_out)
{
    TRY(bolt__bucket_load(bucket));
    struct bolt_node *node = bucket->node;
    while (!node->is_leaf) {
        bool exact = false;
        uint32_t index = bolt__node_search(node, key, &exact);
        index = bolt__branch_index(index, exact);
        if (node->inodes[index].child == NULL && node->inodes[index].pgno == pgno) {
            *out = node;
            *index_out = index;
            return ERR_OK;
        }
        TRY(bolt__node_child(bucket->tx, node, index, &node));
    }
    return bolt__tx_page_error(bucket->tx, pgno, "is in a tree with keys out of order");
}

/* Copies a page to page number `to` in the transaction. The source is verified first, because the copy gets a new
 * checksum, which would hide corruption. */
static FALLIBLE page_copy(struct mover *mover, const struct bolt_page *page, uint64_t from,
                          uint64_t to)
{
    struct bolt_tx *tx = mover->tx;
    const char *problem = NULL;
    TRY(bolt__verify_page(tx, from, page, EXTENT_PAGE));
    enum bolt_checksum checksum = bolt__checksum_check(page, tx->view->meta.txid, &problem);
    if (checksum == CHECKSUM_BROKEN) {
        return bolt__tx_page_error(tx, from, problem);
    }
    uint8_t *bytes = bolt__page_buffer(tx, to, page->len >> tx->db->page_shift);
    tx->moved_count = tx->dirty_count; /* All dirty pages so far are moved ones. */
    memcpy(bytes, page->data, page->len);
    put_le64(bytes, to); /* the page number in the header */
    if (checksum == CHECKSUM_GOOD) {
        bolt__checksum_put(bytes, page->len, tx->meta.txid);
    }
    return ERR_OK;
}

static uint64_t pages_freed(const struct mover *mover)
{
    return mover->tx->db->free.pending_count - mover->pending_at_start;
}

/* Returns true if enough pages before `pgno` are free for `count` moved pages and for all loaded nodes, which must
 * not land after the moved pages at the commit. pending_count includes one page per loaded node. It also includes
 * pages that wait for a reader; while those are many, moving more would reclaim nothing. */
static bool has_free_pages_before(const struct mover *mover, uint64_t count, uint64_t pgno)
{
    uint64_t free_pages = bolt__free_count_below(&mover->tx->db->free, pgno);
    return free_pages > mover->tx->db->free.pending_count + count + ANCESTOR_PAGES;
}

/* Moves a branch or a root by loading it as a node, which the commit then places. Its children are likely to be moved
 * next. */
static FALLIBLE branch_move(struct mover *mover, struct bolt_bucket *bucket, uint64_t pgno)
{
    struct bolt_node *parent = NULL;
    struct bolt_node *node = NULL;
    uint32_t index = 0;
    if (bucket->node == NULL && bucket->root == pgno) {
        return bolt__bucket_load(bucket);
    }
    TRY(parent_load(bucket, mover->key, pgno, &parent, &index));
    return bolt__node_child(mover->tx, parent, index, &node);
}

static FALLIBLE leaf_move(struct mover *mover, struct bolt_bucket *bucket,
                          const struct bolt_page *page, uint64_t from, uint64_t to)
{
    struct bolt_node *parent = NULL;
    uint32_t index = 0;
    TRY(page_copy(mover, page, from, to));
    TRY(parent_load(bucket, mover->key, from, &parent, &index));
    parent->inodes[index].pgno = to;
    return bolt__page_free(mover->tx, from, page->len);
}

/* Moves one page toward the front if there is space. A branch or root with overflow pages stays where it is. */
static FALLIBLE page_move(struct mover *mover, struct bolt_bucket *bucket,
                          const struct bolt_page *page, uint64_t pgno, bool *has_moved_out)
{
    struct bolt_tx *tx = mover->tx;
    uint64_t count = page->len >> tx->db->page_shift;
    bool is_root = bucket->node == NULL && bucket->root == pgno;
    uint64_t to;
    *has_moved_out = false;
    if (!has_free_pages_before(mover, count, pgno)) {
        return ERR_OK;
    }
    if (is_root || !page->is_leaf) {
        *has_moved_out = count == 1;
        return count == 1 ? branch_move(mover, bucket, pgno) : ERR_OK;
    }
    if (!bolt__free_take_below(&tx->db->free, count, pgno, &to)) {
        return ERR_OK;
    }
    *has_moved_out = true;
    mover->destinations_end = MAX(to + count, mover->destinations_end);
    return leaf_move(mover, bucket, page, pgno, to);
}

/* Moves pages, from the last one backward, until `budget` pages are freed or the search reaches the meta pages or
 * the destinations of its own moves. */
static FALLIBLE move_pages(struct mover *mover, uint64_t budget, uint64_t *moved_out)
{
    const struct bolt_free *free = &mover->tx->db->free;
    uint64_t end = mover->tx->meta.hwm;
    unsigned skips = 0;
    while (pages_freed(mover) < budget && skips < SKIPS_MAX) {
        uint64_t last = bolt__free_used_below(free, end);
        struct bolt_bucket *bucket = NULL;
        struct bolt_page page = {0};
        uint64_t pgno = last;
        bool has_moved = false;
        if (last < 2 || last < mover->destinations_end) {
            return ERR_OK;
        }
        TRY(page_find(mover, last, &page, &pgno, &bucket));
        if (bucket != NULL) {
            TRY(page_move(mover, bucket, &page, pgno, &has_moved));
        }
        *moved_out += has_moved ? page.len >> mover->tx->db->page_shift : 0;
        skips += !has_moved;
        end = pgno;
    }
    return ERR_OK;
}

FALLIBLE bolt_move_pages(struct bolt_tx *tx, uint64_t budget, uint64_t *moved_out)
{
    struct mover mover = {.tx = tx, .pending_at_start = tx->db->free.pending_count};
    ASSERT(tx->is_writable);
    ASSERT(tx->dirty_count == 0);
    *moved_out = 0;
    tx->is_shrinking = true;
    enum err err = move_pages(&mover, budget, moved_out);
    mem_free(mover.bytes);
    return err;
}

/* Step 2: removes the free pages at the end from the database and from its freelist. */
void bolt__hwm_lower(struct bolt_tx *tx)
{
    if (tx->is_shrinking) {
        uint64_t hwm = bolt__free_tail(&tx->db->free, tx->meta.hwm);
        bolt__free_cut(&tx->db->free, hwm, tx->meta.hwm);
        tx->meta.hwm = hwm;
    }
}

/* ---- the end of the file --------------------------------------------------------------------- */

/* Returns the first page that neither a meta page nor a reader can refer to. A view is a committed state that is
 * current or has a reader. */
static uint64_t referenced_end(struct bolt *db)
{
    uint64_t end = MAX(db->meta_hwm[0], db->meta_hwm[1]);
    bolt__views_reclaim(db);
    LIST_FOR_EACH (&db->views, link) {
        const struct bolt_view *view = CONTAINER_OF(link, struct bolt_view, link);
        end = MAX(view->meta.hwm, end);
    }
    return end;
}

/* Returns the bytes that can be truncated if no page from `end` on is needed. The file keeps its reserve for a full
 * disk and one growth step. The result is 0 if it would be less than a growth step. */
static uint64_t truncatable_bytes(const struct bolt *db, uint64_t end)
{
    if (end >= db->file_size >> db->page_shift) {
        return 0;
    }
    uint64_t growth = db->options.growth_bytes;
    uint64_t size = ((end + 1) << db->page_shift) + db->options.reserve_bytes + growth;
    return db->file_size < size + growth ? 0 : db->file_size - size;
}

uint64_t bolt__surplus(const struct bolt *db)
{
    return truncatable_bytes(db, atomic_load(&db->current)->meta.hwm);
}

FALLIBLE bolt_truncate(struct bolt *db, bool *is_shorter_out, struct errbuf *why)
{
    ASSERT(db->writer == NULL);
    *is_shorter_out = false;
    uint64_t truncatable = truncatable_bytes(db, referenced_end(db));
    if (db->is_broken || truncatable == 0) {
        return ERR_OK;
    }
    uint64_t size = db->file_size - MIN(truncatable, TRUNCATE_BYTES_MAX);
    enum err err = file_truncate(db->file, size, why);
    if (err == ERR_NOSPACE) {
        return ERR_OK; /* some file systems need space to truncate */
    }
    db->is_broken = err != ERR_OK;
    TRY(err);
    db->file_size = size;
    *is_shorter_out = true;
    return ERR_OK;
}
