/* Walks the B+tree breadth-first with all keys together. At each level the keys are split into runs that share a
 * child page, and all those pages are requested from the disk before the first of them is read. */
#include "storage/bolt/bolt_fetch.h"

#include "storage/bolt/bolt_priv.h"

/* The maximum of overflow pages to prefetch per leaf. A long value is read only if its row is not deleted. */
#define OVERFLOW_MAX 16

/* A run of consecutive keys, keys[first, end), and its step from one branch page down to a child. */
struct descent {
    size_t first; /* index into the keys */
    size_t end;
    struct bolt_level level; /* the branch page, and the child's index in it */
    uint64_t child;          /* the child page that holds the keys */
    /* The sibling it may merge with: the previous one, or the next for the first child. */
    uint64_t neighbour;
};

static void fetch_pages(const struct bolt_tx *tx, uint64_t pgno, uint64_t count)
{
    const struct bolt *db = tx->db;
    file_map_fetch(db->file, tx->view->map->base + (pgno << db->page_shift),
                   count << db->page_shift);
}

/* Levels from the root to the leaves, which are all equally deep. */
static FALLIBLE find_height(struct bolt_bucket *bucket, unsigned *out)
{
    struct bolt_level level;
    unsigned height = 1;
    TRY(bolt__level_root(bucket, &level));
    for (; !level.is_leaf; height++) {
        if (height == BOLT_DEPTH_MAX) {
            return ERR_CORRUPT;
        }
        level.index = 0;
        TRY(bolt__level_child(bucket, &level, &level));
    }
    *out = height;
    return ERR_OK;
}

/* Returns the page number of the branch's child at `index`. Pages 0 and 1 are the meta pages, and hwm is the end of
 * the database. */
static FALLIBLE child_page(struct bolt_bucket *bucket, struct bolt_level level, uint32_t index,
                           uint64_t *out)
{
    struct bolt_elem elem = {0};
    level.index = index;
    TRY(bolt__level_elem(bucket, &level, &elem));
    *out = elem.pgno;
    return elem.pgno >= 2 && elem.pgno < bucket->tx->view->meta.hwm ? ERR_OK : ERR_CORRUPT;
}

/* Finds the child page of the descent's first key, without reading it, and narrows the descent to the keys in that
 * page. */
static FALLIBLE find_child(struct bolt_bucket *bucket, const struct slice *keys,
                           struct descent *descent)
{
    bool is_exact = false;
    if (descent->level.is_leaf) {
        return ERR_CORRUPT;
    }
    TRY(bolt__level_search(bucket, &descent->level, keys[descent->first], &is_exact));
    uint32_t index = descent->level.index;
    if (index + 1 < descent->level.count) {
        struct bolt_level next = descent->level;
        struct bolt_elem next_child = {0};
        next.index++;
        TRY(bolt__level_elem(bucket, &next, &next_child));
        /* Binary search: end the run at the first key that belongs to a later child. */
        for (size_t low = descent->first + 1; low < descent->end;) {
            size_t middle = low + (descent->end - low) / 2;
            if (slice_cmp(keys[middle], next_child.key) < 0) {
                low = middle + 1;
            } else {
                descent->end = middle;
            }
        }
    }
    /* The first child's neighbour is child 1, or itself if it is the only one. */
    uint32_t neighbour_index = index > 0 ? index - 1 : descent->level.count > 1;
    TRY(child_page(bucket, descent->level, index, &descent->child));
    return child_page(bucket, descent->level, neighbour_index, &descent->neighbour);
}

/* Prefetches a leaf's overflow pages. Their number is in its first page, which has been requested already. */
static void fetch_overflow(const struct bolt_tx *tx, uint64_t pgno)
{
    const uint8_t *page = tx->view->map->base + (pgno << tx->db->page_shift);
    uint64_t count = get_le32(page + 12); /* the header's overflow count */
    if (count > 0 && count < tx->view->meta.hwm - pgno) {
        fetch_pages(tx, pgno + 1, MIN(count, OVERFLOW_MAX));
    }
}

struct descents {
    struct descent *all; /* in breadth-first order */
    size_t count;
    size_t cap;
};

/* Adds a descent for each child of `parent` that holds some of its keys, and prefetches those pages. */
static FALLIBLE add_children(struct bolt_bucket *bucket, const struct slice *keys,
                             struct descent parent, bool children_are_leaves,
                             struct descents *descents)
{
    while (parent.first < parent.end) {
        struct descent descent = parent;
        TRY(find_child(bucket, keys, &descent));
        bool is_neighbour_requested =
            descents->count > 0 && descents->all[descents->count - 1].child == descent.neighbour;
        fetch_pages(bucket->tx, descent.child, 1);
        if (children_are_leaves && !is_neighbour_requested) {
            fetch_pages(bucket->tx, descent.neighbour, 1);
        }
        *ARRAY_PUSH(descents->all, descents->count, descents->cap) = descent;
        parent.first = descent.end;
    }
    return ERR_OK;
}

/* Descends level by level, so that all pages of a level are requested before the first of them is read. */
static FALLIBLE fetch_descents(struct bolt_bucket *bucket, const struct slice *keys, size_t count,
                               unsigned height, struct descents *descents)
{
    struct descent root = {.end = count};
    size_t next_parent = 0;
    TRY(bolt__level_root(bucket, &root.level));
    TRY(add_children(bucket, keys, root, height == 2, descents));
    for (unsigned depth = 3; depth <= height; depth++) {
        for (size_t end = descents->count; next_parent < end; next_parent++) {
            struct descent parent = descents->all[next_parent];
            TRY(bolt__level_child(bucket, &descents->all[next_parent].level, &parent.level));
            TRY(add_children(bucket, keys, parent, depth == height, descents));
        }
    }
    /* The remaining descents end at leaves. */
    for (; next_parent < descents->count; next_parent++) {
        fetch_overflow(bucket->tx, descents->all[next_parent].child);
        fetch_overflow(bucket->tx, descents->all[next_parent].neighbour);
    }
    return ERR_OK;
}

void bolt_fetch(struct bolt_bucket *bucket, const struct slice *keys, size_t count)
{
    unsigned height = 0;
    struct descents descents = {0};
    if (bucket->tx->view->map == NULL || find_height(bucket, &height) != ERR_OK || height == 1) {
        return;
    }
    /* Ignore errors: the later read reports any corruption. */
    (void)!fetch_descents(bucket, keys, count, height, &descents);
    mem_free(descents.all);
}
