#include "storage/bolt/bolt_fetch.h"

#include "storage/bolt/bolt_priv.h"

/* What is fetched of a leaf with overflow pages: a long value is read only if its row stays. */
#define OVERFLOW_MAX 16

/* The place that the way down to one key has reached. */
struct way {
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

/* Finds the page below, and touches nothing of it. */
static FALLIBLE look_down(struct bolt_bucket *bucket, struct slice key, struct way *way)
{
    bool is_exact = false;
    if (way->level.is_leaf) {
        return ERR_CORRUPT;
    }
    TRY(bolt__level_search(bucket, &way->level, key, &is_exact));
    uint32_t index = way->level.index;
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
        fetch_pages(tx, pgno + 1, count < OVERFLOW_MAX ? count : OVERFLOW_MAX);
    }
}

/* Level by level: all pages of one are on their way before the first of them is touched. */
static FALLIBLE fetch_ways(struct bolt_bucket *bucket, const struct slice *keys, size_t count,
                           unsigned height, struct way *ways)
{
    const struct bolt_tx *tx = bucket->tx;
    for (size_t i = 0; i < count; i++) {
        TRY(bolt__level_root(bucket, &ways[i].level));
    }
    for (unsigned depth = 2; depth <= height; depth++) {
        bool is_last = depth == height;
        for (size_t i = 0; i < count; i++) {
            TRY(look_down(bucket, keys[i], &ways[i]));
            if (i == 0 || ways[i].child != ways[i - 1].child) {
                fetch_pages(tx, ways[i].child, 1);
            }
            if (is_last && (i == 0 || ways[i].neighbour != ways[i - 1].neighbour)) {
                fetch_pages(tx, ways[i].neighbour, 1);
            }
        }
        for (size_t i = 0; i < count && !is_last; i++) {
            TRY(bolt__level_child(bucket, &ways[i].level, &ways[i].level));
        }
    }
    for (size_t i = 0; i < count; i++) {
        fetch_overflow(tx, ways[i].child);
        fetch_overflow(tx, ways[i].neighbour);
    }
    return ERR_OK;
}

void bolt_fetch(struct bolt_bucket *bucket, const struct slice *keys, size_t count)
{
    unsigned height = 0;
    ASSERT(!bucket->tx->is_writable);
    if (bucket->tx->view->map == NULL || find_height(bucket, &height) != ERR_OK || height == 1) {
        return;
    }
    struct way *ways = mem_array(count, sizeof(ways[0]));
    (void)!fetch_ways(bucket, keys, count, height, ways); /* who reads the pages meets the damage */
    mem_free(ways);
}
