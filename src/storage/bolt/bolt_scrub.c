/* A walk in key order with the path on a stack. Between two steps it keeps only keys: for each open
 * bucket, where to resume. A page that is not rewritten keeps its keys, so the walk reaches it in
 * whatever later state it continues. */
#include "storage/bolt/bolt_scrub.h"

#include "storage/bolt/bolt_priv.h"

/* A bucket being walked: its tree from the root to the page at hand. */
struct frame {
    struct frame *outer;
    struct bolt_bucket *bucket;
    unsigned depth; /* 0: all of it has been seen */
    struct bolt_level level[BOLT_DEPTH_MAX];
    struct buf name;
    struct buf next; /* between steps: the key of the first element that has not been visited */
    struct buf
        last; /* its last key when it was entered: rows appended since cannot prolong the pass */
};

struct bolt_scrub {
    struct bolt_tx *tx; /* during a step */
    struct frame *inner;
    bool is_begun;
    struct bolt_scrub_stats stats;
};

/* ---- pages ----------------------------------------------------------------------------------- */

static FALLIBLE elements_look(struct bolt_scrub *scrub, const struct bolt_page *page, uint64_t pgno)
{
    struct slice last = SLICE_EMPTY;
    for (uint32_t i = 0; i < page->count; i++) {
        struct bolt_elem elem;
        if (!bolt__page_elem(page, i, &elem)) {
            return bolt__tx_page_error(scrub->tx, pgno, "has an element outside of the page");
        }
        if (i > 0 && slice_cmp(last, elem.key) >= 0) {
            return bolt__tx_page_error(scrub->tx, pgno, "has keys out of order");
        }
        last = elem.key;
    }
    return ERR_OK;
}

/* `level` has just been read, which looked at its checksum. */
static FALLIBLE page_look(struct bolt_scrub *scrub, const struct bolt_level *level)
{
    const char *problem = NULL;
    struct bolt_page page = {
        .data = level->page, .len = level->len, .count = level->count, .is_leaf = level->is_leaf};
    uint64_t pages = level->len >> scrub->tx->db->page_shift;
    bool is_sealed = bolt__checksum_check(&page, scrub->tx->meta.txid, &problem) == CHECKSUM_GOOD;
    scrub->stats.pages += pages;
    scrub->stats.unsealed += is_sealed ? 0 : pages;
    return elements_look(scrub, &page, get_le64(level->page));
}

/* ---- the walk -------------------------------------------------------------------------------- */

static FALLIBLE enter_bucket(struct bolt_scrub *scrub, struct bolt_bucket *bucket)
{
    struct bolt_cursor cursor;
    struct bolt_item item;
    struct frame *frame = NEW(struct frame);
    frame->outer = scrub->inner;
    frame->bucket = bucket;
    scrub->inner = frame;
    buf_append_slice(&frame->name, bucket->name);
    bolt_cursor_init(&cursor, bucket);
    enum err err = bolt_cursor_last(&cursor, &item);
    if (err != ERR_NOT_FOUND) {
        TRY(err);
        buf_append_slice(&frame->last, item.key);
    }
    TRY(bolt__level_root(bucket, &frame->level[0]));
    frame->level[0].index = 0;
    frame->depth = 1;
    if (bucket->root != 0) {
        return page_look(scrub, &frame->level[0]);
    }
    struct bolt_page page = bucket->inline_page; /* inside a page that has been looked at */
    return elements_look(scrub, &page, 0);
}

/* Reads the child at which the top level stands, and makes it the top level. */
static FALLIBLE descend(struct bolt_scrub *scrub, struct frame *frame)
{
    struct bolt_level *above = &frame->level[frame->depth - 1];
    if (frame->depth == BOLT_DEPTH_MAX) {
        return bolt__tx_error(scrub->tx, ERR_CORRUPT,
                              "%s: invalid database structure: a B+tree is deeper than %d pages",
                              scrub->tx->db->path, BOLT_DEPTH_MAX);
    }
    TRY(bolt__level_child(frame->bucket, above, above + 1));
    above->index++;
    above[1].index = 0;
    frame->depth++;
    return ERR_OK;
}

static FALLIBLE enter_page(struct bolt_scrub *scrub, struct frame *frame)
{
    TRY(descend(scrub, frame));
    return page_look(scrub, &frame->level[frame->depth - 1]);
}

/* Rows need no visit of their own; buckets do. */
static FALLIBLE pass_row(struct bolt_scrub *scrub, struct frame *frame)
{
    struct bolt_level *leaf = &frame->level[frame->depth - 1];
    struct bolt_bucket *bucket = NULL;
    struct bolt_elem elem;
    TRY(bolt__level_elem(frame->bucket, leaf, &elem));
    leaf->index++;
    if ((elem.flags & ELEM_IS_BUCKET) == 0) {
        return ERR_OK;
    }
    TRY(bolt_bucket(frame->bucket, elem.key, &bucket));
    return enter_bucket(scrub, bucket);
}

static void leave_bucket(struct bolt_scrub *scrub)
{
    struct frame *frame = scrub->inner;
    scrub->inner = frame->outer;
    buf_fini(&frame->name);
    buf_fini(&frame->next);
    buf_fini(&frame->last);
    mem_free(frame);
}

/* *has_left_leaf_out: a leaf is finished. Only there can the walk pause: the key of the next
 * element then leads to no page that has been counted. */
static FALLIBLE advance(struct bolt_scrub *scrub, bool *has_left_leaf_out)
{
    struct frame *frame = scrub->inner;
    *has_left_leaf_out = false;
    if (frame->depth == 0) {
        leave_bucket(scrub);
        return ERR_OK;
    }
    const struct bolt_level *top = &frame->level[frame->depth - 1];
    if (top->index >= top->count) {
        *has_left_leaf_out = top->is_leaf;
        frame->depth--;
        return ERR_OK;
    }
    return top->is_leaf ? pass_row(scrub, frame) : enter_page(scrub, frame);
}

/* ---- from one state to the next -------------------------------------------------------------- */

static FALLIBLE frame_pause(struct bolt_scrub *scrub, struct frame *frame)
{
    for (; frame->depth > 0; frame->depth--) {
        const struct bolt_level *top = &frame->level[frame->depth - 1];
        struct bolt_elem elem;
        if (top->index >= top->count) {
            continue;
        }
        TRY(bolt__level_elem(frame->bucket, top, &elem));
        if (slice_cmp(elem.key, buf_slice(&frame->next)) < 0) { /* the pass would never end */
            return bolt__tx_page_error(scrub->tx, get_le64(top->page), "has keys out of order");
        }
        buf_reset(&frame->next);
        buf_append_slice(&frame->next, elem.key);
        if (slice_cmp(elem.key, buf_slice(&frame->last)) > 0) {
            frame->depth = 0;
        }
        break;
    }
    return ERR_OK;
}

/* Rebuilds the path to frame->next. The pages on it were visited, or have been written since. */
static FALLIBLE frame_seek(struct bolt_scrub *scrub, struct frame *frame)
{
    struct slice key = buf_slice(&frame->next);
    TRY(bolt__level_root(frame->bucket, &frame->level[0]));
    frame->depth = 1;
    for (;;) {
        struct bolt_level *top = &frame->level[frame->depth - 1];
        struct bolt_elem elem;
        bool is_exact = false;
        TRY(bolt__level_search(frame->bucket, top, key, &is_exact));
        if (top->is_leaf) {
            return ERR_OK;
        }
        TRY(bolt__level_elem(frame->bucket, top, &elem));
        if (slice_cmp(elem.key, key) >= 0) {
            return ERR_OK;
        }
        TRY(descend(scrub, frame));
    }
}

/* Outer buckets first. One that has been dropped meanwhile is finished. */
static FALLIBLE frame_resume(struct bolt_scrub *scrub, struct frame *frame)
{
    frame->bucket = NULL;
    if (frame->outer == NULL) {
        frame->bucket = bolt_root(scrub->tx);
    } else {
        TRY(frame_resume(scrub, frame->outer));
        struct bolt_bucket *outer = frame->outer->bucket;
        enum err err = outer == NULL ? ERR_NOT_FOUND
                                     : bolt_bucket(outer, buf_slice(&frame->name), &frame->bucket);
        if (err == ERR_NOT_FOUND || err == ERR_INVALID) {
            frame->depth = 0;
            return ERR_OK;
        }
        TRY(err);
    }
    return frame->depth == 0 ? ERR_OK : frame_seek(scrub, frame);
}

/* ---- steps ----------------------------------------------------------------------------------- */

struct bolt_scrub *bolt_scrub_new(void)
{
    return NEW(struct bolt_scrub);
}

void bolt_scrub_free(struct bolt_scrub **scrub)
{
    struct bolt_scrub *done = *scrub;
    *scrub = NULL;
    if (done == NULL) {
        return;
    }
    while (done->inner != NULL) {
        leave_bucket(done);
    }
    mem_free(done);
}

static FALLIBLE walk(struct bolt_scrub *scrub, uint64_t pages)
{
    uint64_t end = scrub->stats.pages + pages;
    bool may_pause = false;
    if (!scrub->is_begun) {
        scrub->is_begun = true;
        TRY(enter_bucket(scrub, bolt_root(scrub->tx)));
    } else if (scrub->inner != NULL) {
        TRY(frame_resume(scrub, scrub->inner));
    }
    while (scrub->inner != NULL && !(may_pause && scrub->stats.pages >= end)) {
        TRY(advance(scrub, &may_pause));
    }
    for (struct frame *frame = scrub->inner; frame != NULL; frame = frame->outer) {
        TRY(frame_pause(scrub, frame));
    }
    return ERR_OK;
}

FALLIBLE bolt_scrub_step(struct bolt_scrub *scrub, struct bolt_tx *tx, uint64_t pages,
                         bool *is_done_out, struct errbuf *why)
{
    ASSERT(!tx->is_writable);
    ASSERT(tx->epoch == 0);
    scrub->tx = tx;
    enum err err = walk(scrub, pages);
    scrub->tx = NULL;
    if (err != ERR_OK) {
        return errf(why, err == ERR_IO ? ERR_IO : ERR_CORRUPT, "%s", bolt_tx_why(tx));
    }
    *is_done_out = scrub->inner == NULL;
    return ERR_OK;
}

/* ---- saved positions: docs/internals/formats/README.md ----------------------------------------- */

static void key_save(const struct buf *key, struct buf *out)
{
    put_le32(buf_extend(out, 4), (uint32_t)key->len);
    buf_append_slice(out, buf_slice(key));
}

static void frame_save(const struct frame *frame, struct buf *out)
{
    if (frame != NULL) {
        frame_save(frame->outer, out);
        buf_append_byte(out, frame->depth > 0);
        key_save(&frame->name, out);
        key_save(&frame->next, out);
        key_save(&frame->last, out);
    }
}

void bolt_scrub_save(const struct bolt_scrub *scrub, struct buf *out)
{
    ASSERT(scrub->tx == NULL);
    put_le64(buf_extend(out, 8), scrub->stats.pages);
    put_le64(buf_extend(out, 8), scrub->stats.unsealed);
    frame_save(scrub->inner, out);
}

static void key_load(struct reader *in, struct buf *key)
{
    uint32_t len = reader_le32(in);
    buf_append_slice(key, reader_bytes(in, len));
}

struct bolt_scrub *bolt_scrub_load(struct slice saved)
{
    struct reader in = reader_init(saved);
    struct bolt_scrub *scrub = bolt_scrub_new();
    scrub->stats.pages = reader_le64(&in);
    scrub->stats.unsealed = reader_le64(&in);
    for (unsigned i = 0; i <= BOLT_NEST_MAX && reader_left(&in) > 0; i++) {
        struct frame *frame = NEW(struct frame);
        frame->outer = scrub->inner;
        scrub->inner = frame;
        frame->depth = reader_u8(&in) != 0; /* frame_resume() rebuilds the path */
        key_load(&in, &frame->name);
        key_load(&in, &frame->next);
        key_load(&in, &frame->last);
    }
    scrub->is_begun = scrub->inner != NULL;
    if (reader_finish(&in) != ERR_OK) {
        bolt_scrub_free(&scrub);
    }
    return scrub;
}

void bolt_scrub_stats(const struct bolt_scrub *scrub, struct bolt_scrub_stats *out)
{
    *out = scrub->stats;
}
