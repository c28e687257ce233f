/* Each row has a 64-bit sort key, its `order`. The sort is a heapsort: unlike a quicksort, it can pause after every
 * step. One run has these stages:
 *
 *   HEAPIFY, POP   sort refs[begin, end), at first all of them
 *   FIND_TIE       by value only: find the next group of rows whose orders cannot separate them
 *   COPY_TIE       copy the values of a small group, then HEAPIFY it, comparing the copies
 *   RECODE_TIE     give a large group new orders for a pivot of its own, then HEAPIFY it
 *   RECODE_KEPT    by value, after the cut to the limit: make the last row the pivot for the rows still to come
 *
 * A value does not fit in an order, and reading two rows for each comparison takes ten times as long as the whole
 * Range otherwise. So the order of a value describes where it differs from one other value, the pivot (offset-value
 * coding). From the highest bits down:
 *
 *   rank    n for a value up to the pivot, and 2 * pivot length + 1 - n for one above it, where n is the length of
 *           their common prefix
 *   bytes   up to 6 bytes after the common prefix, padded with zeros
 *   count   how many those are, or PARTIAL if more follow
 *
 * With the pivot "item-5", "item" < "item-3" < "item-5" < "item-7" < "j" have the ranks 4, 5, 6, 8 and 13. Different
 * orders compare as their values do, however long the common prefix is. Rows with the same PARTIAL order are tied. A
 * random pivot for each tie bounds the expected number of reads of a row by log n. Small ties are copied instead,
 * because each pivot may separate only a few of their rows. */
#include "machine/sort/range_sort.h"

#include "base/budget.h"
#include "base/mem.h"

#define REFS_MIN 64
/* What a step of the heap costs: some twenty levels in memory that is not cached. */
#define SIFT_UNITS 4
#define REFS_PER_UNIT 16   /* scanned in the search for ties */
#define BYTES_PER_UNIT 256 /* compared or copied */
/* Bytes of tied values that may be copied. */
#define COPIES_MAX ((uint64_t)16 << 20)
/* The width of an order's `count`, and its value if more bytes follow. */
#define COUNT_BITS 3
#define PARTIAL 7u

/* ---- orders ---------------------------------------------------------------------------------- */

/* Inverts the order for a descending sort, so that the heap always sorts ascending. It is its own inverse. */
static uint64_t apply_direction(const struct range_sort *sort, uint64_t order)
{
    return sort->is_descending ? ~order : order;
}

static size_t common_len(struct slice a, struct slice b)
{
    size_t len = (size_t)MIN(a.len, b.len);
    size_t at = 0;
    while (len - at >= BYTES_PER_UNIT && memcmp(a.data + at, b.data + at, BYTES_PER_UNIT) == 0) {
        at += BYTES_PER_UNIT;
    }
    while (len - at >= sizeof(uint64_t) && get_le64(a.data + at) == get_le64(b.data + at)) {
        at += sizeof(uint64_t);
    }
    while (at < len && a.data[at] == b.data[at]) {
        at++;
    }
    return at;
}

static void pivot_set(struct range_sort *sort, struct slice value, uint64_t *budget)
{
    ASSERT(value.len <= UINT32_MAX);
    buf_reset(&sort->pivot);
    buf_append_slice(&sort->pivot, value);
    sort->has_pivot = true;
    budget_spend(budget, value.len / BYTES_PER_UNIT);
}

uint64_t range_sort_number(const struct range_sort *sort, int64_t number)
{
    /* Flipping the sign bit makes unsigned comparison agree with signed. */
    return apply_direction(sort, (uint64_t)number ^ (UINT64_C(1) << 63));
}

uint64_t range_sort_value(struct range_sort *sort, struct slice value, uint64_t *budget)
{
    if (!sort->has_pivot) {
        pivot_set(sort, value, budget);
    }
    struct slice pivot = buf_slice(&sort->pivot);
    size_t common = common_len(value, pivot);
    struct slice rest = slice_skip(value, common);
    work_count_bytes(common);
    budget_spend(budget, common / BYTES_PER_UNIT);

    uint64_t rank_max = 2 * (uint64_t)pivot.len + 1;
    bool is_above = rest.len > 0 && (common == pivot.len || rest.data[0] > pivot.data[common]);
    /* The rank takes as many high bits as its maximum needs. `room` bytes and the count fit in the remaining bits. */
    unsigned low_bits = (unsigned)__builtin_clzll(rank_max);
    size_t room = (size_t)MIN((low_bits - COUNT_BITS) / 8, PARTIAL - 1);
    uint64_t bytes = 0;
    for (size_t i = 0; i < room; i++) {
        bytes = bytes << 8 | (i < rest.len ? rest.data[i] : 0);
    }
    uint64_t rank = is_above ? rank_max - common : common;
    uint64_t count = rest.len > room ? PARTIAL : rest.len;
    return apply_direction(sort, rank << low_bits | bytes << COUNT_BITS | count);
}

/* ---- adding ---------------------------------------------------------------------------------- */

void range_sort_init(struct range_sort *sort, uint64_t limit, bool is_descending, uint64_t seed)
{
    ASSERT(limit > 0);
    *sort = (struct range_sort){
        .limit = MIN(limit, INT32_MAX), .is_descending = is_descending, .random = seed};
}

void range_sort_fini(struct range_sort *sort)
{
    mem_free(sort->refs);
    buf_fini(&sort->pivot);
    buf_fini(&sort->copies);
}

/* Returns the number of refs at which a run must cut them to the limit. Each run frees at least as many as it keeps,
 * so all runs together take O(n log limit). */
static uint64_t count_max(const struct range_sort *sort)
{
    return sort->limit + MAX(sort->limit, REFS_MIN);
}

bool range_sort_wants(const struct range_sort *sort, uint64_t order)
{
    return !sort->has_cutoff || order < sort->cutoff;
}

void range_sort_add(struct range_sort *sort, const struct range_ref *ref)
{
    ASSERT(!range_sort_is_full(sort));
    if (sort->count == sort->cap) {
        sort->cap = (size_t)MIN(sort->cap == 0 ? REFS_MIN : 2 * sort->cap, count_max(sort));
        sort->refs = mem_realloc(sort->refs, sort->cap * sizeof(sort->refs[0]));
    }
    sort->refs[sort->count++] = *ref;
}

bool range_sort_is_full(const struct range_sort *sort)
{
    return sort->stage != RANGE_SORT_ADD || sort->count == count_max(sort);
}

/* ---- the heap -------------------------------------------------------------------------------- */

/* Returns the copied value. After copy_step(), an order is the offset in `copies` (high 32 bits) and the length. */
static struct slice copy_of(const struct range_sort *sort, const struct range_ref *ref)
{
    return slice_of(sort->copies.data + (ref->order >> 32), (uint32_t)ref->order);
}

static bool is_before(const struct range_sort *sort, const struct range_ref *a,
                      const struct range_ref *b)
{
    if (sort->copies.len > 0) {
        int order = slice_cmp(copy_of(sort, a), copy_of(sort, b));
        return order == 0 ? a->at < b->at : (order < 0) != sort->is_descending;
    }
    /* The operators do not short-circuit, because the processor cannot predict the result. */
    unsigned is_lower = a->order < b->order;
    unsigned is_equal = a->order == b->order;
    unsigned is_earlier = a->at < b->at;
    return (is_lower | (is_equal & is_earlier)) != 0;
}

/* Puts `ref` into the hole at `top` of a heap whose root is the last in order. Most refs belong near the
 * leaves, so the hole first moves all the way down, which halves the comparisons. */
static void sift(struct range_sort *sort, size_t len, size_t top, struct range_ref ref,
                 uint64_t *budget)
{
    struct range_ref *heap = sort->refs + sort->begin;
    size_t copy_len_mean = sort->copies.len / (sort->end - sort->begin);
    budget_spend(budget, SIFT_UNITS * (1 + copy_len_mean / BYTES_PER_UNIT));
    size_t hole = top;
    for (size_t child; (child = 2 * hole + 1) < len; hole = child) {
        child += child + 1 < len && is_before(sort, &heap[child], &heap[child + 1]);
        heap[hole] = heap[child];
        work_count(1);
    }
    while (hole > top && is_before(sort, &heap[(hole - 1) / 2], &ref)) {
        heap[hole] = heap[(hole - 1) / 2];
        hole = (hole - 1) / 2;
    }
    heap[hole] = ref;
}

static void heapify_begin(struct range_sort *sort)
{
    sort->stage = RANGE_SORT_HEAPIFY;
    sort->next = (sort->end - sort->begin) / 2;
}

static void heapify_step(struct range_sort *sort, uint64_t *budget)
{
    struct range_ref *heap = sort->refs + sort->begin;
    if (sort->next == 0) {
        sort->stage = RANGE_SORT_POP;
        sort->next = sort->end - sort->begin;
        return;
    }
    sort->next--;
    sift(sort, sort->end - sort->begin, sort->next, heap[sort->next], budget);
}

/* Moves the heap's greatest ref to its final position, and marks whether its successor is tied with it. */
static void pop_step(struct range_sort *sort, uint64_t *budget)
{
    struct range_ref *heap = sort->refs + sort->begin;
    struct range_ref last = heap[0];
    size_t len = --sort->next;
    sift(sort, len, 0, heap[len], budget);
    last.is_tied = false;
    heap[len] = last;
    if (sort->has_pivot && sort->copies.len == 0 && sort->begin + len + 1 < sort->end) {
        heap[len + 1].is_tied = heap[len + 1].order == last.order &&
                                (apply_direction(sort, last.order) & PARTIAL) == PARTIAL;
    }
    if (len == 0) {
        /* The group is sorted. Search it for ties from its start; a sort by number has none, and skips to the end. */
        sort->stage = RANGE_SORT_FIND_TIE;
        sort->begin = sort->has_pivot ? sort->begin : sort->count;
        sort->end = sort->begin + 1;
        sort->tied_len = 0;
        buf_reset(&sort->copies);
    }
}

/* ---- ties ------------------------------------------------------------------------------------ */

struct value_source {
    range_value_fn *value_of;
    void *ctx;
};

/* Makes the value of refs[pivot] the pivot, and enters a stage that recomputes the orders of refs[begin, end). */
static void recode_begin(struct range_sort *sort, enum range_sort_stage stage, size_t pivot,
                         const struct value_source *source, uint64_t *budget)
{
    pivot_set(sort, source->value_of(source->ctx, &sort->refs[pivot], budget), budget);
    sort->stage = stage;
    sort->next = sort->begin;
}

/* Returns true when refs[begin, end) have their orders for the current pivot. */
static bool recode_step(struct range_sort *sort, const struct value_source *source,
                        uint64_t *budget)
{
    struct range_ref *ref = &sort->refs[sort->next++];
    ref->order = range_sort_value(sort, source->value_of(source->ctx, ref, budget), budget);
    return sort->next == sort->end;
}

/* Returns true when the values of refs[begin, end) are copied. Tied values are never empty. */
static bool copy_step(struct range_sort *sort, const struct value_source *source, uint64_t *budget)
{
    struct range_ref *ref = &sort->refs[sort->next++];
    struct slice value = source->value_of(source->ctx, ref, budget);
    ref->order = (uint64_t)sort->copies.len << 32 | value.len;
    buf_append_slice(&sort->copies, value);
    budget_spend(budget, value.len / BYTES_PER_UNIT);
    return sort->next == sort->end;
}

/* Scans for the next group of tied refs, [begin, end), and then enters COPY_TIE or RECODE_TIE for it. Ties after the
 * limit do not matter. */
static void find_tie_step(struct range_sort *sort, const struct value_source *source,
                          uint64_t *budget)
{
    budget_spend(budget, 1);
    work_count(REFS_PER_UNIT);
    for (unsigned i = 0; i < REFS_PER_UNIT && sort->begin < MIN(sort->count, sort->limit); i++) {
        size_t len = sort->end - sort->begin;
        uint64_t bytes = sort->refs[sort->begin].row_len + sort->tied_len;
        if (sort->end < sort->count && sort->refs[sort->end].is_tied) {
            sort->tied_len += sort->refs[sort->end++].row_len;
        } else if (len == 1) {
            sort->begin = sort->end++;
        } else if (bytes <= MIN(sort->count * sizeof(sort->refs[0]), COPIES_MAX)) {
            buf_reserve(&sort->copies, (size_t)bytes);
            sort->stage = RANGE_SORT_COPY_TIE;
            sort->next = sort->begin;
            return;
        } else {
            /* Choose a random pivot, with Knuth's linear congruential generator. */
            sort->random = sort->random * 6364136223846793005u + 1442695040888963407u;
            recode_begin(sort, RANGE_SORT_RECODE_TIE, sort->begin + (sort->random >> 33) % len,
                         source, budget);
            return;
        }
    }
}

/* Drops the rows after the limit. The last value that remains becomes the pivot, because only then
 * does an order show exactly whether a new row precedes it. */
static void cut_to_limit(struct range_sort *sort, bool is_last, const struct value_source *source,
                         uint64_t *budget)
{
    sort->count = (size_t)MIN(sort->count, sort->limit);
    sort->stage = RANGE_SORT_ADD;
    if (is_last) {
        buf_fini(&sort->pivot);
        buf_fini(&sort->copies);
    } else if (sort->has_pivot) {
        sort->begin = 0;
        sort->end = sort->count;
        recode_begin(sort, RANGE_SORT_RECODE_KEPT, sort->count - 1, source, budget);
    }
}

bool range_sort_run(struct range_sort *sort, bool is_last, range_value_fn *value_of, void *ctx,
                    uint64_t *budget)
{
    const struct value_source source = {.value_of = value_of, .ctx = ctx};
    if (sort->count == 0) {
        return true;
    }
    if (sort->stage == RANGE_SORT_ADD) {
        sort->begin = 0;
        sort->end = sort->count;
        heapify_begin(sort);
    }
    while (sort->stage != RANGE_SORT_ADD) {
        if (*budget == 0) {
            return false;
        }
        switch (sort->stage) {
        case RANGE_SORT_HEAPIFY:
            heapify_step(sort, budget);
            break;
        case RANGE_SORT_POP:
            pop_step(sort, budget);
            break;
        case RANGE_SORT_FIND_TIE:
            if (sort->begin < MIN(sort->count, sort->limit)) {
                find_tie_step(sort, &source, budget);
            } else {
                cut_to_limit(sort, is_last, &source, budget);
            }
            break;
        case RANGE_SORT_COPY_TIE:
            if (copy_step(sort, &source, budget)) {
                heapify_begin(sort);
            }
            break;
        case RANGE_SORT_RECODE_TIE:
            if (recode_step(sort, &source, budget)) {
                heapify_begin(sort);
            }
            break;
        case RANGE_SORT_RECODE_KEPT:
            sort->stage = recode_step(sort, &source, budget) ? RANGE_SORT_ADD : sort->stage;
            break;
        case RANGE_SORT_ADD:
            UNREACHABLE();
        }
    }
    sort->has_cutoff = sort->count == sort->limit;
    sort->cutoff = sort->refs[sort->count - 1].order;
    return true;
}
