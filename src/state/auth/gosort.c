/* Pattern-defeating quicksort, with the same steps as Go's. Every threshold and every swap decides where equal items
 * end up, so none can be tuned. For each range, sort_range():
 *
 *   1. uses insertion sort if it is short, or heapsort after too many unbalanced partitions;
 *   2. swaps a few items if the last partition was unbalanced;
 *   3. picks a pivot, and tries to finish directly if the range looks sorted;
 *   4. partitions around the pivot, and sorts both parts. */
#include "state/auth/gosort.h"

#include <stdint.h>

enum {
    SHORT_MAX = 12,      /* ranges up to this length get an insertion sort */
    LONG_MIN = 50,       /* from this length on, the pivot is a median of nine */
    REPAIRS_MAX = 5,     /* misplaced pairs in a range that counts as nearly sorted */
    INVERSIONS_MAX = 12, /* all 4 * 3 comparisons of a median of nine were out of order */
};

struct sorter {
    void **items;
    gosort_less_fn *is_less;
    enum gosort_release release;
    unsigned inversions; /* met while the pivot was chosen */
};

static bool precedes(const struct sorter *s, size_t a, size_t b)
{
    return s->is_less(s->items[a], s->items[b]);
}

static void exchange(const struct sorter *s, size_t a, size_t b)
{
    void *item = s->items[a];
    s->items[a] = s->items[b];
    s->items[b] = item;
}

static unsigned bit_length(size_t number)
{
    return 64 - (unsigned)__builtin_clzll(number | 1);
}

/* Moves the item at `at` left to its sorted position, but not before `from`. */
static void move_left(const struct sorter *s, size_t from, size_t at)
{
    for (; at > from && precedes(s, at, at - 1); at--) {
        exchange(s, at, at - 1);
    }
}

static void heap_sink(const struct sorter *s, size_t base, size_t len, size_t at)
{
    for (size_t child = 2 * at + 1; child < len; at = child, child = 2 * at + 1) {
        child += child + 1 < len && precedes(s, base + child, base + child + 1);
        if (!precedes(s, base + at, base + child)) {
            return;
        }
        exchange(s, base + at, base + child);
    }
}

static void sort_as_heap(const struct sorter *s, size_t base, size_t len)
{
    for (size_t parents = len / 2; parents > 0; parents--) {
        heap_sink(s, base, len, parents - 1);
    }
    while (--len > 0) {
        exchange(s, base, base + len);
        heap_sink(s, base, len, 0);
    }
}

/* Go's breakPatterns: swaps the three middle items with pseudo-random ones, chosen by an xorshift generator. */
static void shuffle_middle(const struct sorter *s, size_t base, size_t len)
{
    uint64_t state = len;
    for (size_t i = 0; i < 3; i++) {
        state ^= state << 13;
        state ^= state >> (s->release == GOSORT_1_19 ? 17 : 7);
        state ^= state << (s->release == GOSORT_1_19 ? 5 : 17);
        size_t other = (size_t)(state % (UINT64_C(1) << bit_length(len))) % len;
        exchange(s, base + len / 4 * 2 - 1 + i, base + other);
    }
}

/* Returns the position of the median of three items, and counts the pairs that were out of order. */
static size_t median_of(struct sorter *s, size_t first, size_t second, size_t third)
{
    size_t at[] = {first, second, third};
    for (unsigned step = 0; step < 3; step++) {
        size_t *pair = &at[step % 2];
        if (precedes(s, pair[1], pair[0])) {
            size_t lower = pair[1];
            pair[1] = pair[0];
            pair[0] = lower;
            s->inversions++;
        }
    }
    return at[1];
}

/* Returns the position of the pivot: the median of three or nine samples. If all nine descend, it first reverses the
 * range. Afterwards s->inversions is 0 if the samples ascend. */
static size_t pick_pivot(struct sorter *s, size_t from, size_t to)
{
    size_t len = to - from;
    size_t samples[3];
    s->inversions = 0;
    for (size_t i = 0; i < 3; i++) {
        size_t at = from + len / 4 * (i + 1);
        samples[i] = len < LONG_MIN ? at : median_of(s, at - 1, at, at + 1);
    }
    size_t pivot = median_of(s, samples[0], samples[1], samples[2]);
    if (s->inversions < INVERSIONS_MAX) {
        return pivot;
    }
    for (size_t i = 0; i < len / 2; i++) {
        exchange(s, from + i, to - 1 - i);
    }
    s->inversions = 0;
    return from + to - 1 - pivot;
}

/* Go's partialInsertionSort: moves a few misplaced items of a long range. Returns true if the range is then known
 * to be sorted. */
static bool finish_nearly_sorted(const struct sorter *s, size_t from, size_t to)
{
    unsigned repairs = 0;
    for (size_t at = from + 1; at < to;) {
        if (!precedes(s, at, at - 1)) {
            at++;
            continue;
        }
        if (to - from < LONG_MIN) {
            return false;
        }
        move_left(s, from, at);
        for (size_t next = at + 1; next < to && precedes(s, next, next - 1); next++) {
            exchange(s, next, next - 1);
        }
        if (++repairs == REPAIRS_MAX) {
            return false;
        }
    }
    return true;
}

static bool belongs_left(const struct sorter *s, size_t at, size_t pivot, bool takes_equals)
{
    return takes_equals ? !precedes(s, pivot, at) : precedes(s, at, pivot);
}

/* Partitions the items after `pivot`, and returns where the right part begins. */
static size_t partition(const struct sorter *s, size_t pivot, size_t to, bool takes_equals,
                        bool *has_moved_out)
{
    size_t at = pivot + 1;
    *has_moved_out = false;
    while (at < to) {
        if (belongs_left(s, at, pivot, takes_equals)) {
            at++;
        } else if (belongs_left(s, --to, pivot, takes_equals)) {
            exchange(s, at++, to);
            *has_moved_out = true;
        }
    }
    return at;
}

/* Sorts [from, to). It recurses into the shorter part, and loops on the longer one. */
static void sort_range(struct sorter *s, size_t from, size_t to, unsigned shuffles_left)
{
    bool was_unbalanced = false;
    bool has_moved = false;
    while (to - from > SHORT_MAX) {
        size_t len = to - from;
        if (shuffles_left == 0) {
            sort_as_heap(s, from, len);
            return;
        }
        if (was_unbalanced) {
            shuffle_middle(s, from, len);
            shuffles_left--;
        }
        size_t pivot = pick_pivot(s, from, to);
        if (!was_unbalanced && !has_moved && s->inversions == 0 &&
            finish_nearly_sorted(s, from, to)) {
            return;
        }
        exchange(s, from, pivot);
        /* If the pivot equals the item before the range, it is the range's least item: skip all that equal it. */
        if (from > 0 && !precedes(s, from - 1, from)) {
            bool ignored;
            from = partition(s, from, to, true, &ignored);
            continue;
        }
        pivot = partition(s, from, to, false, &has_moved) - 1;
        exchange(s, from, pivot);
        was_unbalanced = pivot - from < len / 8 || to - pivot < len / 8;
        if (pivot - from < to - pivot) {
            sort_range(s, from, pivot, shuffles_left);
            from = pivot + 1;
        } else {
            sort_range(s, pivot + 1, to, shuffles_left);
            to = pivot;
        }
    }
    for (size_t at = from + 1; at < to; at++) {
        move_left(s, from, at);
    }
}

void gosort(void **items, size_t count, gosort_less_fn *is_less, enum gosort_release release)
{
    struct sorter sorter = {.items = items, .is_less = is_less, .release = release};
    sort_range(&sorter, 0, count, bit_length(count));
}
