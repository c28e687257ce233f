/* Commit's work on one bucket's tree: rebalance, then spill.
 *
 * Rebalance visits the nodes in memory, children first. A node from which something was taken and
 * that is now under a quarter of a page, or below the least number of keys, is merged with its left
 * sibling (the leftmost: with its right one). Nothing is split here: a merge that grew too large is
 * cut by the spill. Unlike in bbolt, a leaf under a quarter is also merged if its neighbor has lost rows. So the leaves
 * are a quarter full on average, on which the tenants' shares rely (api/limits/shares.c).
 * No branch is written with a single child: bbolt panics when it rebalances that child.
 *
 * Spill turns each node in memory into one or more new pages, children first, because a page can
 * only name children that have a page number. What a child became replaces its entry in the
 * parent, so the branch keys come out as the first keys of the pages below. A node is cut as
 * bbolt does: only when it is over a page and has more than four elements; each part is filled up
 * to the fill percentage, with at least two elements. A part with an element over a page becomes
 * a page with overflow. Unlike bbolt's, a leaf is also cut at LEAF_PAGES_MAX. */
#include "storage/bolt/bolt_priv.h"

/* A page's positions are 32 bits wide, so a page of several huge values must be cut early. */
#define PAGE_BYTES_MAX ((uint64_t)1 << 31)
/* Rows of bolt_append() are spilled and written in groups of this size. The last page of each is not full, which wastes
 * less than 0.2 % of the space. */
#define APPEND_GROUP_BYTES ((uint64_t)2 << 20)

/* ---- rebalance ----------------------------------------------------------------------------- */

static bool is_underfull(const struct bolt_tx *tx, const struct bolt_node *node)
{
    uint32_t keys_min = node->is_leaf ? 1 : KEYS_PER_PAGE_MIN;
    if (node->count <= keys_min) {
        return true;
    }
    /* Many elements cannot be small enough; do not add them up. */
    if ((uint64_t)node->count * ELEM_LEN > tx->db->page_size / 4) {
        return false;
    }
    return bolt__node_size(node) <= tx->db->page_size / 4;
}

/* Merges child `right` of `node` into its left neighbour. */
static FALLIBLE merge(struct bolt_bucket *bucket, struct bolt_node *node, uint32_t right)
{
    struct bolt_tx *tx = bucket->tx;
    struct bolt_node *source = NULL;
    struct bolt_node *target = NULL;
    ASSERT(right > 0);
    TRY(bolt__node_child(tx, node, right, &source));
    TRY(bolt__node_child(tx, node, right - 1, &target));
    if (source->is_leaf != target->is_leaf) {
        return bolt__tx_error(tx, ERR_CORRUPT,
                              "%s: the database is corrupt: a B+tree branch page has both leaves "
                              "and branches as children",
                              tx->db->path);
    }
    if (source->count > 0 && target->count > 0 &&
        slice_cmp(bolt__inode_key(&target->inodes[target->count - 1]),
                  bolt__inode_key(&source->inodes[0])) >= 0) {
        return bolt__tx_error(
            tx, ERR_CORRUPT,
            "%s: the database is corrupt: neighbouring pages have keys out of order", tx->db->path);
    }
    bolt__node_append(tx, target, source->inodes, source->count);
    target->is_unbalanced = true;
    bolt__node_remove(node, right);
    node->is_unbalanced = true;
    tx->db->stats.merges++;
    return ERR_OK;
}

/* A branch with one child is merged even if it has not changed, because an earlier release may have written it. */
static bool needs_merge(const struct bolt_tx *tx, const struct bolt_node *node)
{
    return (node->is_unbalanced && is_underfull(tx, node)) ||
           (!node->is_leaf && node->count < KEYS_PER_PAGE_MIN);
}

/* An only child cannot be merged yet. It gets siblings when `node` itself is merged, so a merged branch is visited again. */
static FALLIBLE rebalance_children(struct bolt_bucket *bucket, struct bolt_node *node)
{
    for (uint32_t i = 0; i < node->count;) {
        struct bolt_node *child = node->inodes[i].child;
        if (child != NULL && child->count == 0) {
            bolt__node_remove(node, i);
            node->is_unbalanced = true;
            continue;
        }
        if (child == NULL || node->count == 1 || !needs_merge(bucket->tx, child)) {
            i++;
            continue;
        }
        uint32_t right = i == 0 ? 1 : i;
        TRY(merge(bucket, node, right));
        i = right - 1; /* the merged node, which may still be small */
        if (!child->is_leaf) {
            TRY(rebalance_children(bucket, node->inodes[i].child));
        }
    }
    return ERR_OK;
}

static bool has_lost_rows(const struct bolt_node *node, uint32_t index)
{
    const struct bolt_node *child = index < node->count ? node->inodes[index].child : NULL;
    return child != NULL && child->is_leaf && child->is_unbalanced;
}

/* Returns true for a leaf that is at most a quarter full. Loading a page reports an invalid element. */
static bool is_sparse_leaf(const struct bolt_tx *tx, const struct bolt_page *page)
{
    uint64_t size = PAGE_HEADER_LEN;
    struct bolt_elem elem;
    for (uint32_t i = 0; page->is_leaf && i < page->count && size <= tx->db->page_size / 4; i++) {
        if (!bolt__page_elem(page, i, &elem)) {
            return false;
        }
        size += ELEM_LEN + elem.key.len + elem.value.len;
    }
    return page->is_leaf && size <= tx->db->page_size / 4;
}

/* A split can leave two tiny rows on a page, next to a full leaf. Once that leaf has lost its rows, nothing would ever merge
 * the page, and such pages could fill the file. So this marks the sparse neighbors of leaves that have lost rows. The first
 * and last child count as neighbors, because theirs may be in another branch. */
static FALLIBLE mark_sparse_neighbors(struct bolt_tx *tx, struct bolt_node *node)
{
    bool has_loss = false;
    for (uint32_t i = 0; i < node->count && !has_loss; i++) {
        has_loss = has_lost_rows(node, i);
    }
    for (uint32_t i = 0; i < node->count && has_loss; i++) {
        struct bolt_page page;
        struct bolt_node *leaf = NULL;
        bool is_neighbor = i == 0 || i + 1 == node->count || has_lost_rows(node, i - 1) ||
                           has_lost_rows(node, i + 1);
        if (node->inodes[i].child != NULL || !is_neighbor) {
            continue;
        }
        TRY(bolt__page_get(tx, node->inodes[i].pgno, EXTENT_ELEMENTS, &page));
        if (is_sparse_leaf(tx, &page)) {
            TRY(bolt__node_child(tx, node, i, &leaf));
            leaf->is_unbalanced = true;
        }
    }
    return ERR_OK;
}

static FALLIBLE rebalance_node(struct bolt_bucket *bucket, struct bolt_node *node, unsigned depth)
{
    if (node->is_leaf) {
        return ERR_OK;
    }
    if (depth == BOLT_DEPTH_MAX) {
        return bolt__tx_error(bucket->tx, ERR_CORRUPT,
                              "%s: invalid database structure: a B+tree is deeper than %d pages",
                              bucket->tx->db->path, BOLT_DEPTH_MAX);
    }
    for (uint32_t i = 0; i < node->count; i++) {
        if (node->inodes[i].child != NULL) {
            TRY(rebalance_node(bucket, node->inodes[i].child, depth + 1));
        }
    }
    TRY(mark_sparse_neighbors(bucket->tx, node));
    return rebalance_children(bucket, node);
}

FALLIBLE bolt__rebalance(struct bolt_bucket *bucket)
{
    bucket->tail = NULL;
    TRY(rebalance_node(bucket, bucket->node, 1));
    /* A root with one child is a level for nothing. */
    unsigned depth = 0;
    while (!bucket->node->is_leaf && bucket->node->count == 1) {
        if (++depth > BOLT_DEPTH_MAX) {
            return bolt__tx_error(
                bucket->tx, ERR_CORRUPT,
                "%s: invalid database structure: a B+tree is deeper than %d pages",
                bucket->tx->db->path, BOLT_DEPTH_MAX);
        }
        struct bolt_node *child = NULL;
        TRY(bolt__node_child(bucket->tx, bucket->node, 0, &child));
        bucket->node = child;
    }
    if (bucket->node->count == 0) {
        bucket->node = bolt__node_new(bucket->tx, true, 0);
    }
    return ERR_OK;
}

/* ---- spill --------------------------------------------------------------------------------- */

static uint64_t inode_size(const struct bolt_inode *inode, bool is_leaf)
{
    return ELEM_LEN + (uint64_t)inode->key_len + (is_leaf ? inode->value_len : 0);
}

void bolt__page_render(uint8_t *page, uint64_t pgno, uint32_t overflow, bool is_leaf,
                       const struct bolt_inode *inodes, uint32_t count, size_t gap)
{
    bolt__page_header(page, pgno, is_leaf ? PAGE_LEAF : PAGE_BRANCH, count, overflow);
    uint8_t *elem = page + PAGE_HEADER_LEN;
    uint8_t *data = elem + (size_t)count * ELEM_LEN + gap;
    for (uint32_t i = 0; i < count; i++, elem += ELEM_LEN) {
        const struct bolt_inode *inode = &inodes[i];
        ASSERT((uint64_t)(data - elem) <= UINT32_MAX);
        uint32_t pos = (uint32_t)(data - elem);
        memcpy(data, inode->key, inode->key_len);
        data += inode->key_len;
        if (!is_leaf) {
            ASSERT(inode->child == NULL);
            put_le32(elem, pos);
            put_le32(elem + 4, inode->key_len);
            put_le64(elem + 8, inode->pgno);
            continue;
        }
        put_le32(elem, (uint32_t)inode->flags);
        put_le32(elem + 4, pos);
        put_le32(elem + 8, inode->key_len);
        put_le32(elem + 12, inode->value_len);
        if (inode->value_len > 0) {
            memcpy(data, inode->value, inode->value_len);
            data += inode->value_len;
        }
    }
}

/* Neighbours in the source are verified together, so that an unchanged block costs one CRC. */
FALLIBLE bolt__rendered_verify(struct bolt_tx *tx, const uint8_t *data, bool is_leaf,
                               const struct bolt_inode *inodes, uint32_t count)
{
    struct slice run = SLICE_EMPTY;
    for (uint32_t i = 0; i < count; i++) {
        const struct slice parts[] = {
            bolt__inode_key(&inodes[i]),
            is_leaf ? slice_of(inodes[i].value, inodes[i].value_len) : SLICE_EMPTY,
        };
        for (size_t k = 0; k < ARRAY_LEN(parts); k++) {
            if (parts[k].len > 0 && (uintptr_t)parts[k].data != (uintptr_t)run.data + run.len) {
                TRY(bolt__verify_copy(tx, run, data));
                data += run.len;
                run = slice_of(parts[k].data, 0);
            }
            run.len += parts[k].len;
        }
    }
    return bolt__verify_copy(tx, run, data);
}

/* How many of `inodes` go to the next page, and the bytes they take there, the seal's included. */
static uint32_t part_length(const struct bolt_bucket *bucket, bool is_leaf,
                            const struct bolt_inode *inodes, uint32_t count, uint64_t left_size,
                            uint64_t *size_out)
{
    const struct bolt *db = bucket->tx->db;
    uint64_t page_size = db->page_size;
    uint64_t most = is_leaf ? LEAF_PAGES_MAX * page_size : PAGE_BYTES_MAX;
    bool is_whole = count <= 2 * KEYS_PER_PAGE_MIN || left_size <= page_size;
    if (is_whole && left_size <= most) {
        *size_out = left_size;
        return count;
    }
    uint64_t limit = is_whole ? most : page_size * bucket->fill / 100;
    uint64_t size = PAGE_HEADER_LEN + bolt__checksum_len(db);
    uint32_t i = 0;
    for (; i < count; i++) {
        uint64_t next = inode_size(&inodes[i], is_leaf);
        bool must_take = i < KEYS_PER_PAGE_MIN && !(i > 0 && size + next > most);
        bool must_leave = !is_whole && count - i <= KEYS_PER_PAGE_MIN;
        if (!must_take && (must_leave || size + next > limit)) {
            break;
        }
        size += next;
    }
    ASSERT(i > 0);
    *size_out = size;
    return i;
}

/* Writes the node's inodes to new pages and appends an entry for each to `parent`. */
static FALLIBLE spill_parts(struct bolt_bucket *bucket, const struct bolt_node *node,
                            struct bolt_node *parent)
{
    struct bolt_tx *tx = bucket->tx;
    uint32_t page_size = tx->db->page_size;
    size_t seal_len = bolt__checksum_len(tx->db);
    uint64_t left_size = bolt__node_size(node) + seal_len;
    uint32_t done = 0;
    do {
        const struct bolt_inode *part = node->inodes + done;
        uint64_t size = 0;
        uint32_t count =
            part_length(bucket, node->is_leaf, part, node->count - done, left_size, &size);
        uint64_t pages = (size + page_size - 1) / page_size;
        uint64_t pgno = 0;
        uint8_t *data = bolt__page_allocate(tx, pages, &pgno);
        bolt__page_render(data, pgno, (uint32_t)(pages - 1), node->is_leaf, part, count, seal_len);
        TRY(bolt__rendered_verify(tx, data + PAGE_HEADER_LEN + (size_t)count * ELEM_LEN + seal_len,
                                  node->is_leaf, part, count));
        /* What is behind the last byte would carry old memory to the disk. */
        memset(data + size, 0, pages * page_size - size);
        if (seal_len > 0) {
            bolt__checksum_put(data, pages * page_size, tx->meta.txid);
        }
        bolt__sums_record(tx->db, pgno, pages, data);
        *bolt__node_insert(tx, parent, parent->count) = (struct bolt_inode){
            .key = count > 0 ? part[0].key : NULL,
            .key_len = count > 0 ? part[0].key_len : 0,
            .pgno = pgno,
        };
        left_size -= size - PAGE_HEADER_LEN - seal_len;
        if (done == 0 && count < node->count) {
            tx->db->stats.splits++;
        }
        done += count;
    } while (done < node->count);
    return ERR_OK;
}

/* Checks the keys of a branch: in a damaged file a child's keys may lie outside of what its branch
 * said. Found here, before a branch with keys out of order reaches the disk. */
static FALLIBLE entries_check(struct bolt_bucket *bucket, const struct bolt_node *entries)
{
    for (uint32_t i = 1; i < entries->count; i++) {
        if (slice_cmp(bolt__inode_key(&entries->inodes[i - 1]),
                      bolt__inode_key(&entries->inodes[i])) >= 0) {
            return bolt__tx_error(
                bucket->tx, ERR_CORRUPT,
                "%s: the database is corrupt: its B+tree pages have keys out of order",
                bucket->tx->db->path);
        }
    }
    return ERR_OK;
}

/* Adds a group of the source's rows to `inodes`, with their keys in `keys`. `last` is the key before them. */
static FALLIBLE pull_group(struct bolt_bucket *bucket, struct buf *inodes, struct arena *keys,
                           struct buf *last)
{
    struct slice key;
    struct slice value;
    for (uint64_t size = 0; size < APPEND_GROUP_BYTES; size += ELEM_LEN + key.len + value.len) {
        if (!bucket->source(bucket->source_ctx, &key, &value)) {
            bucket->source = NULL;
            break;
        }
        if (slice_cmp(buf_slice(last), key) >= 0 || key.len > BOLT_KEY_MAX ||
            value.len > BOLT_VALUE_MAX) {
            return bolt__tx_error(
                bucket->tx, ERR_CORRUPT,
                "%s: the database is corrupt: an appended row is out of order or too large",
                bucket->tx->db->path);
        }
        struct bolt_inode inode = {.key = arena_dup(keys, key.data, key.len),
                                   .key_len = (uint32_t)key.len,
                                   .value = value.data,
                                   .value_len = (uint32_t)value.len};
        buf_append(inodes, &inode, sizeof(inode));
        buf_reset(last);
        buf_append_slice(last, key);
    }
    return ERR_OK;
}

static FALLIBLE spill_group(struct bolt_bucket *bucket, const struct buf *inodes,
                            struct bolt_node *parent)
{
    struct bolt_tx *tx = bucket->tx;
    uint32_t count = (uint32_t)(inodes->len / sizeof(struct bolt_inode));
    struct bolt_node leaf = {
        .is_leaf = true, .count = count, .cap = count, .inodes = (void *)inodes->data};
    uint32_t first = parent->count;
    TRY(spill_parts(bucket, &leaf, parent));
    for (uint32_t i = first; i < parent->count; i++) { /* The group's keys are about to be freed. */
        struct bolt_inode *entry = &parent->inodes[i];
        entry->key = arena_dup(&tx->arena, entry->key, entry->key_len);
    }
    return bolt__dirty_flush(tx);
}

/* Spills the bucket's last leaf, and the rows of its source after it. */
static FALLIBLE spill_appended(struct bolt_bucket *bucket, const struct bolt_node *leaf,
                               struct bolt_node *parent)
{
    struct buf inodes = {0};
    struct buf last = {0};
    struct arena keys;
    enum err err = ERR_OK;
    ASSERT(leaf->count > 0);
    arena_init(&keys);
    buf_append(&inodes, leaf->inodes, leaf->count * sizeof(leaf->inodes[0]));
    buf_append_slice(&last, bolt__inode_key(&leaf->inodes[leaf->count - 1]));
    while (err == ERR_OK && bucket->source != NULL) {
        err = pull_group(bucket, &inodes, &keys, &last);
        if (err == ERR_OK && inodes.len > 0) {
            err = spill_group(bucket, &inodes, parent);
        }
        buf_reset(&inodes);
        arena_reset(&keys);
    }
    buf_fini(&inodes);
    buf_fini(&last);
    arena_fini(&keys);
    return err;
}

/* Spills `node` and what is below it; `parent` gets an entry for each page it became. `is_last`: no key of the bucket
 * follows it. */
static FALLIBLE spill_node(struct bolt_bucket *bucket, const struct bolt_node *node, bool is_last,
                           struct bolt_node *parent)
{
    if (node->is_leaf) {
        return is_last && bucket->source != NULL ? spill_appended(bucket, node, parent)
                                                 : spill_parts(bucket, node, parent);
    }
    struct bolt_node *spilled = bolt__node_new(bucket->tx, false, node->count + 8);
    for (uint32_t i = 0; i < node->count; i++) {
        const struct bolt_inode *inode = &node->inodes[i];
        if (inode->child != NULL) {
            TRY(spill_node(bucket, inode->child, is_last && i + 1 == node->count, spilled));
        } else {
            bolt__node_append(bucket->tx, spilled, inode, 1);
        }
    }
    TRY(entries_check(bucket, spilled));
    return spill_parts(bucket, spilled, parent);
}

FALLIBLE bolt__spill_tree(struct bolt_bucket *bucket, uint64_t *root_out)
{
    struct bolt_node *entries = bolt__node_new(bucket->tx, false, 8);
    TRY(spill_node(bucket, bucket->node, true, entries));
    if (bucket->source != NULL) {
        return bolt__tx_error(bucket->tx, ERR_CORRUPT,
                              "%s: the database is corrupt: it has keys after the appended rows",
                              bucket->tx->db->path);
    }
    while (entries->count > 1) {
        TRY(entries_check(bucket, entries));
        struct bolt_node *above = bolt__node_new(bucket->tx, false, 8);
        TRY(spill_parts(bucket, entries, above));
        ASSERT(above->count < entries->count);
        entries = above;
    }
    ASSERT(entries->count == 1);
    *root_out = entries->inodes[0].pgno;
    return ERR_OK;
}
