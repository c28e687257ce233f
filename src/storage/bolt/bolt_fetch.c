#include "storage/bolt/bolt_fetch.h"

#include "storage/bolt/bolt_priv.h"

/* What is fetched of a leaf with overflow pages: a long value is read only if its row stays. */
#define OVERFLOW_MAX 16

/* The place that the way down to some consecutive keys has reached. */
struct way {
    size_t first; /* of the keys */
    size_t end;
    struct bolt_level level;
    uint64_t child;     /* the page below */
    uint64_t neighbour; /* what that may be merged with: the one before, or behind the first */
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

static FALLIBLE child_page(struct bolt_bucket *bucket, struct bolt_level level, uint32_t index,
                           uint64_t *out)
{
    struct bolt_elem elem = {0};
    level.index = index;
    TRY(bolt__level_elem(bucket, &level, &elem));
    *out = elem.pgno;
    return elem.pgno >= 2 && elem.pgno < bucket->tx->view->meta.hwm ? ERR_OK : ERR_CORRUPT;
}

/* Narrows the way to the keys that share a page below with its first. Finds that page, and touches nothing of it. */
static FALLIBLE look_down(struct bolt_bucket *bucket, const struct slice *keys, struct way *way)
{
    bool is_exact = false;
    if (way->level.is_leaf) {
        return ERR_CORRUPT;
    }
    TRY(bolt__level_search(bucket, &way->level, keys[way->first], &is_exact));
    uint32_t index = way->level.index;
    if (index + 1 < way->level.count) {
        struct bolt_level next = way->level;
        struct bolt_elem bound = {0};
        next.index++;
        TRY(bolt__level_elem(bucket, &next, &bound));
        for (size_t low = way->first + 1; low < way->end;) {
            size_t middle = low + (way->end - low) / 2;
            if (slice_cmp(keys[middle], bound.key) < 0) {
                low = middle + 1;
            } else {
                way->end = middle;
            }
        }
    }
    uint32_t other = index > 0 ? index - 1 : way->level.count > 1;
    TRY(child_page(bucket, way->level, index, &way->child));
    return child_page(bucket, way->level, other, &way->neighbour);
}

/* The first page of a leaf says how many follow. It is on its way already. */
static void fetch_overflow(const struct bolt_tx *tx, uint64_t pgno)
{
    const uint8_t *page = tx->view->map->base + (pgno << tx->db->page_shift);
    uint64_t count = get_le32(page + 12);
    if (count > 0 && count < tx->view->meta.hwm - pgno) {
        fetch_pages(tx, pgno + 1, MIN(count, OVERFLOW_MAX));
    }
}

struct ways {
    struct way *all; /* those of one level follow those of the level above */
    size_t count;
    size_t cap;
};

/* Adds a way for each page below `above` that has some of its keys, and fetches those pages. */
static FALLIBLE branch_out(struct bolt_bucket *bucket, const struct slice *keys, struct way above,
                           bool is_last, struct ways *ways)
{
    while (above.first < above.end) {
        struct way way = above;
        TRY(look_down(bucket, keys, &way));
        bool follows = ways->count > 0 && ways->all[ways->count - 1].child == way.neighbour;
        fetch_pages(bucket->tx, way.child, 1);
        if (is_last && !follows) {
            fetch_pages(bucket->tx, way.neighbour, 1);
        }
        *ARRAY_PUSH(ways->all, ways->count, ways->cap) = way;
        above.first = way.end;
    }
    return ERR_OK;
}

/* Level by level: all pages of one are on their way before the first of them is touched. */
static FALLIBLE fetch_ways(struct bolt_bucket *bucket, const struct slice *keys, size_t count,
                           unsigned height, struct ways *ways)
{
    struct way root = {.end = count};
    size_t at = 0;
    TRY(bolt__level_root(bucket, &root.level));
    TRY(branch_out(bucket, keys, root, height == 2, ways));
    for (unsigned depth = 3; depth <= height; depth++) {
        for (size_t end = ways->count; at < end; at++) {
            struct way above = ways->all[at];
            TRY(bolt__level_child(bucket, &ways->all[at].level, &above.level));
            TRY(branch_out(bucket, keys, above, depth == height, ways));
        }
    }
    for (; at < ways->count; at++) {
        fetch_overflow(bucket->tx, ways->all[at].child);
        fetch_overflow(bucket->tx, ways->all[at].neighbour);
    }
    return ERR_OK;
}

void bolt_fetch(struct bolt_bucket *bucket, const struct slice *keys, size_t count)
{
    unsigned height = 0;
    struct ways ways = {0};
    if (bucket->tx->view->map == NULL || find_height(bucket, &height) != ERR_OK || height == 1) {
        return;
    }
    (void)!fetch_ways(bucket, keys, count, height,
                      &ways); /* who reads the pages meets the damage */
    mem_free(ways.all);
}
