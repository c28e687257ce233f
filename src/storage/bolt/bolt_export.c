/* Exports the state of a read transaction as a database file, for snapshots and offline copies.
 *
 * A block is page_size bytes of the file. A page is one block, or several if it has overflow. A piece is the range
 * of blocks that one bolt_tx_read_at() call reads, so it may begin or end inside a page.
 *
 * 1. The first call marks the pages that the state reaches (export_begin()). It reads little more than the branch
 *    pages, about a hundredth of the file: all leaves of a tree are equally deep, so only the first one has to be
 *    read.
 * 2. Each piece is read into the caller's memory, and the marked pages are verified there (verify_and_erase()).
 *    Other pages cannot be verified, because the writer may be reusing them.
 * 3. All other space in the piece is zeroed, because it holds deleted values and those of other states.
 *
 * Step 1 misses the pages of nested buckets, which etcd does not create. A reference to a missed page fails the
 * export, so that step 3 loses no page silently. */
#include "storage/bolt/bolt_priv.h"

#include "base/planted.h"

#include <inttypes.h>

#define WRITE_CHUNK_BYTES ((size_t)1 << 20)

struct bolt_export {
    uint64_t *starts;        /* a bit for the first block of every page that the state reaches */
    uint64_t measured_start; /* the page that was last measured with measure_page(); 0: none */
    uint64_t measured_end;
    size_t measured_used; /* its used_len() */
};

/* ---- which pages are in use ------------------------------------------------------------------ */

/* What is known about the B+tree that is being marked. */
struct tree_walk {
    bool has_buckets;    /* the root bucket's tree: all its leaves are read, to find the buckets */
    unsigned leaf_depth; /* 0: no leaf has been read yet */
};

static void mark_start(struct bolt_export *export, uint64_t pgno)
{
    export->starts[pgno / 64] |= (uint64_t)1 << (pgno % 64);
}

static FALLIBLE mark_subtree(struct bolt_tx *tx, struct tree_walk *walk, uint64_t pgno,
                             unsigned depth);

/* Marks the pages of the bucket whose header is `value`. An inline bucket (root 0) has none. */
static FALLIBLE mark_bucket(struct bolt_tx *tx, struct slice value)
{
    struct tree_walk walk = {0};
    struct bolt_page inline_page;
    uint64_t root = 0;
    uint64_t sequence = 0;
    TRY(bolt__bucket_parse(tx, value, &root, &sequence, &inline_page));
    return root == 0 ? ERR_OK : mark_subtree(tx, &walk, root, 1);
}

static FALLIBLE mark_children(struct bolt_tx *tx, struct tree_walk *walk,
                              const struct bolt_page *page, unsigned depth)
{
    if (page->is_leaf && !walk->has_buckets) {
        walk->leaf_depth = depth;
        return ERR_OK;
    }
    for (uint32_t i = 0; i < page->count; i++) {
        struct bolt_elem elem;
        if (!bolt__page_elem(page, i, &elem)) {
            return bolt__tx_page_error(tx, get_le64(page->data),
                                       "has an element outside of the page");
        }
        if (!page->is_leaf) {
            TRY(mark_subtree(tx, walk, elem.pgno, depth + 1));
        } else if ((elem.flags & ELEM_IS_BUCKET) != 0) {
            TRY(mark_bucket(tx, elem.value));
        }
    }
    return ERR_OK;
}

/* Marks page `pgno` and all pages below it. A page at the known depth of the leaves is marked without being read. */
static FALLIBLE mark_subtree(struct bolt_tx *tx, struct tree_walk *walk, uint64_t pgno,
                             unsigned depth)
{
    TRY(bolt__check_bounds(tx, pgno));
    if (depth > BOLT_DEPTH_MAX) {
        return bolt__tx_page_error(tx, pgno, "exceeds the maximum tree depth");
    }
    if (bolt__seen_has(tx->export->starts, pgno)) {
        return bolt__tx_page_error(tx, pgno, "is reached twice");
    }
    mark_start(tx->export, pgno);
    if (depth == walk->leaf_depth) {
        return ERR_OK;
    }
    struct bolt_page page;
    uint8_t *buffer = NULL;
    size_t cap = 0;
    enum err err = bolt__page_copy(tx, pgno, &buffer, &cap, &page);
    if (err == ERR_OK) {
        err = mark_children(tx, walk, &page, depth);
    }
    mem_free(buffer);
    return err;
}

static enum err accept_free_page(void *, uint64_t)
{
    return ERR_OK;
}

static FALLIBLE export_begin(struct bolt_tx *tx)
{
    struct tree_walk top = {.has_buckets = true};
    tx->export = ARENA_NEW(&tx->arena, struct bolt_export);
    tx->export->starts = arena_zalloc(&tx->arena, (tx->meta.hwm / 64 + 1) * sizeof(uint64_t));
    if (tx->meta.freelist != BOLT_NO_FREELIST) {
        /* Read the freelist only to verify it. */
        TRY(bolt__freelist_read(tx, accept_free_page, NULL));
        mark_start(tx->export, tx->meta.freelist);
    }
    return mark_subtree(tx, &top, tx->meta.root, 1);
}

/* Returns the last page in use that starts at or before `pgno`, or 0. */
static uint64_t start_before(const uint64_t *starts, uint64_t pgno)
{
    while (pgno > 0 && !bolt__seen_has(starts, pgno)) {
        /* Step back one block, or over a whole word of the bitmap if it has no bit set. */
        pgno -= pgno >= 64 && starts[pgno / 64] == 0 ? pgno % 64 + 1 : 1;
    }
    return pgno;
}

/* ---- pieces ---------------------------------------------------------------------------------- */

/* Blocks [first, end) of the file. */
struct piece {
    uint64_t first;
    uint64_t end;
    uint8_t *data;
};

/* Fails if the element refers to a page that mark_subtree() has missed. */
static FALLIBLE check_reference(struct bolt_tx *tx, const struct bolt_page *page,
                                const struct bolt_elem *elem)
{
    uint64_t target = elem->pgno;
    if (page->is_leaf) {
        bool is_bucket =
            (elem->flags & ELEM_IS_BUCKET) != 0 && elem->value.len >= BUCKET_HEADER_LEN;
        target = is_bucket ? get_le64(elem->value.data) : 0;
    }
    if (target == 0) {
        return ERR_OK;
    }
    TRY(bolt__check_bounds(tx, target));
    if (bolt__seen_has(tx->export->starts, target)) {
        return ERR_OK;
    }
    if (!page->is_leaf) {
        return bolt__tx_page_error(tx, get_le64(page->data),
                                   "is a branch at the depth of the leaves");
    }
    return bolt__tx_error(tx, ERR_INVALID,
                          "%s: cannot copy the database: page %" PRIu64
                          " has a nested bucket, which etcd does not create",
                          tx->db->path, get_le64(page->data));
}

/* Checks the references of a verified page, and sets *out to the number of its bytes that the copy keeps. A page
 * with a checksum is kept whole, because the checksum covers its unused end, which our writer has zeroed. Any other
 * page is kept up to its last value, because other writers may leave old data after it. */
static FALLIBLE used_len(struct bolt_tx *tx, const struct bolt_page *page, size_t *out)
{
    size_t elements_end = PAGE_HEADER_LEN + (size_t)page->count * ELEM_LEN;
    size_t used = elements_end;
    bool has_checksum = true; /* An empty page without one is all zeros. */
    for (uint32_t i = 0; i < page->count; i++) {
        struct bolt_elem elem;
        if (!bolt__page_elem(page, i, &elem)) {
            return bolt__tx_page_error(tx, get_le64(page->data),
                                       "has an element outside of the page");
        }
        TRY(check_reference(tx, page, &elem));
        size_t begin = (size_t)(elem.key.data - page->data);
        size_t end = begin + elem.key.len + elem.value.len;
        used = MAX(end, used);
        if (i == 0) {
            has_checksum = begin != elements_end; /* A checksum lies before the first key. */
        }
    }
    *out = has_checksum ? page->len : used;
    return ERR_OK;
}

/* Reads and verifies a page that is not wholly in the piece, and stores its extent in export->measured_*. Verifying
 * also records the checksum of each block (bolt_verify.c), against which verify_part() compares the piece. */
static FALLIBLE measure_page(struct bolt_tx *tx, uint64_t start)
{
    struct bolt_page page;
    uint8_t *buffer = NULL;
    size_t cap = 0;
    if (tx->export->measured_start == start) {
        return ERR_OK;
    }
    enum err err = bolt__page_copy(tx, start, &buffer, &cap, &page);
    bool is_mapped = err == ERR_OK && page.data != buffer;
    if (err == ERR_OK) {
        err = used_len(tx, &page, &tx->export->measured_used);
    }
    if (err == ERR_OK) {
        tx->export->measured_start = start;
        tx->export->measured_end = start + (page.len >> tx->db->page_shift);
    }
    if (is_mapped) {
        bolt__page_forget(tx, &page); /* releases its mapped memory */
    }
    mem_free(buffer);
    return err;
}

/* Verifies what the piece holds of the page at `start`, which may be nothing. Returns the page's used_len(). */
static FALLIBLE verify_part(struct bolt_tx *tx, const struct piece *piece, uint64_t start,
                            size_t *used_out)
{
    if (start == tx->meta.freelist) { /* export_begin() has verified it. */
        *used_out = tx->meta.freelist_len;
        return ERR_OK;
    }
    uint32_t shift = tx->db->page_shift;
    uint64_t from = MAX(start, piece->first);
    const uint8_t *data = piece->data + ((from - piece->first) << shift);
    /* A page that lies wholly in the piece is verified directly. */
    if (start == from) {
        struct bolt_page page;
        const char *problem = NULL;
        size_t len = 0;
        TRY(bolt__page_length(tx, start, data, &len));
        if (start + (len >> shift) <= piece->end) {
            if (!bolt__page_parse(data, len, &page, &problem)) {
                return bolt__tx_page_error(tx, start, problem);
            }
            TRY(bolt__verify_page(tx, start, &page, EXTENT_PAGE));
            return used_len(tx, &page, used_out);
        }
    }
    /* Otherwise compare the blocks that are in the piece, if any, with their checksums. */
    TRY(measure_page(tx, start));
    *used_out = tx->export->measured_used;
    uint64_t end = MIN(tx->export->measured_end, piece->end);
    return end > from ? bolt__verify_blocks(tx, from, end - from, data) : ERR_OK;
}

/* Zeroes bytes [from, to) of the file, if there are any. They lie in the piece. */
static void erase(const struct piece *piece, uint32_t shift, uint64_t from, uint64_t to)
{
    if (from < to) {
        memset(piece->data + (from - (piece->first << shift)), 0, to - from);
    }
}

/* Verifies the pages in use, and erases what lies between them. */
static FALLIBLE verify_and_erase(struct bolt_tx *tx, const struct piece *piece)
{
    if (tx->export == NULL) {
        TRY(export_begin(tx));
    }
    const uint64_t *starts = tx->export->starts;
    uint32_t shift = tx->db->page_shift;
    uint64_t final_end = piece->first << shift; /* The bytes before this offset are final. */
    for (uint64_t pgno = piece->first; pgno < piece->end; pgno++) {
        /* The first block may belong to a page that starts before the piece. */
        uint64_t start = pgno == piece->first ? start_before(starts, pgno) : pgno;
        if (bolt__seen_has(starts, start)) {
            size_t used = 0;
            TRY(verify_part(tx, piece, start, &used));
            erase(piece, shift, final_end, start << shift);
            uint64_t used_end = (start << shift) + used;
            final_end = MAX(used_end, final_end);
        }
    }
    erase(piece, shift, final_end, piece->end << shift);
    return ERR_OK;
}

/* Reads whole blocks as one piece, and verifies it. It uses pread(), because the map would make the whole file
 * resident. */
static FALLIBLE read_blocks(struct bolt_tx *tx, uint64_t offset, uint8_t *to, size_t len)
{
    uint32_t shift = tx->db->page_shift;
    const struct piece piece = {
        .first = offset >> shift, .end = (offset + len) >> shift, .data = to};
    struct errbuf why = {0};
    enum err err = file_pread_all(tx->db->file, to, len, offset, &why);
    if (err != ERR_OK) {
        return bolt__tx_error(tx, err, "%s", why.text);
    }
    return PLANTED(snapshot_unverified) ? ERR_OK : verify_and_erase(tx, &piece);
}

/* Reads any byte range, through a temporary buffer if it does not consist of whole blocks. */
static FALLIBLE read_unaligned(struct bolt_tx *tx, uint64_t offset, uint8_t *to, size_t len)
{
    size_t size = tx->db->page_size;
    size_t before = (size_t)(offset % size);
    size_t whole_len = (before + len + size - 1) / size * size;
    if (whole_len == len) {
        return read_blocks(tx, offset, to, len);
    }
    uint8_t *whole = mem_alloc(whole_len);
    enum err err = read_blocks(tx, offset - before, whole, whole_len);
    if (err == ERR_OK) {
        memcpy(to, whole + before, len);
    }
    mem_free(whole);
    return err;
}

/* Writes a part of the copy's two meta pages. Both describe this state, the second with an older txid. */
static void copy_metas(const struct bolt_tx *tx, uint64_t offset, uint8_t *out, size_t len)
{
    uint32_t page_size = tx->db->page_size;
    uint8_t *pages = mem_zalloc((size_t)page_size * 2);
    struct bolt_meta meta = tx->meta;
    bolt__meta_encode(&meta, 0, pages);
    meta.txid--;
    bolt__meta_encode(&meta, 1, pages + page_size);
    memcpy(out, pages + offset, len);
    mem_free(pages);
}

FALLIBLE bolt_tx_read_at(struct bolt_tx *tx, uint64_t offset, void *out, size_t len,
                         struct errbuf *why)
{
    ASSERT(!tx->is_writable);
    ASSERT(offset <= bolt_tx_size(tx));
    ASSERT(len <= bolt_tx_size(tx) - offset);
    TRY(bolt_tx_failure(tx, why));
    uint8_t *to = out;
    uint64_t metas_len = (uint64_t)tx->db->page_size * 2;
    if (offset < metas_len) {
        size_t part = len < metas_len - offset ? len : (size_t)(metas_len - offset);
        copy_metas(tx, offset, to, part);
        offset += part;
        to += part;
        len -= part;
    }
    enum err err = len == 0 ? ERR_OK : read_unaligned(tx, offset, to, len);
    return err == ERR_OK ? ERR_OK : errf(why, err, "%s", bolt_tx_why(tx));
}

/* ---- files ----------------------------------------------------------------------------------- */

static FALLIBLE copy_to(struct bolt_tx *tx, struct file *file, struct errbuf *why)
{
    uint8_t *data = mem_alloc(WRITE_CHUNK_BYTES);
    enum err err = ERR_OK;
    for (uint64_t offset = 0; offset < bolt_tx_size(tx) && err == ERR_OK;
         offset += WRITE_CHUNK_BYTES) {
        uint64_t remaining = bolt_tx_size(tx) - offset;
        size_t len = remaining < WRITE_CHUNK_BYTES ? (size_t)remaining : WRITE_CHUNK_BYTES;
        err = bolt_tx_read_at(tx, offset, data, len, why);
        if (err == ERR_OK) {
            err = file_pwrite(file, data, len, offset, why);
        }
    }
    mem_free(data);
    return err == ERR_OK ? file_sync(file, why) : err;
}

FALLIBLE bolt_tx_write_file(struct bolt_tx *tx, const char *path, struct errbuf *why)
{
    struct file *file = NULL;
    TRY(disk_open(tx->db->disk, path, FILE_WRITE | FILE_CREATE | FILE_EXCLUSIVE, &file, why));
    enum err err = copy_to(tx, file, why);
    file_close(&file);
    if (err != ERR_OK) {
        struct errbuf ignored;
        (void)!disk_unlink(tx->db->disk, path, &ignored);
    }
    return err;
}
