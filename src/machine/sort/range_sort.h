/* Sorts the rows of a Range by a number or by value, in steps, and keeps the first `limit`.
 *
 *   init -> add … add -> [is_full: run … run -> add … add]… -> run … run -> refs -> fini
 *
 * It keeps 32 bytes for each row, for at most twice the limit or 64 rows more. A sort by value also copies one
 * value, and further ones of at most that much memory again. Ties keep the order in which they were added, also when the order is descending.
 *
 * Threads: no shared state. */
#ifndef MACHINE_SORT_RANGE_SORT_H
#define MACHINE_SORT_RANGE_SORT_H

#include "base/bytes.h"

struct range_ref {
    uint64_t order; /* from range_sort_number() or range_sort_value() */
    int64_t mod_main;
    uint32_t mod_sub;
    uint32_t row_len;     /* as stored */
    uint32_t body_len;    /* in the reply, without tag and length */
    uint32_t at : 31;     /* Grows with each row, and decides between equals. */
    uint32_t is_tied : 1; /* Its order relative to the previous ref is not known yet. */
};
static_assert(sizeof(struct range_ref) == 32, "what a sorted Range keeps of a row");

/* Reads the value of a row again. The result is valid until the next call. */
typedef struct slice range_value_fn(void *ctx, const struct range_ref *ref, uint64_t *budget);

enum range_sort_stage {
    RANGE_SORT_ADD,
    RANGE_SORT_HEAPIFY,
    RANGE_SORT_POP,
    RANGE_SORT_FIND_TIE,
    RANGE_SORT_COPY_TIE,
    RANGE_SORT_RECODE_TIE,
    RANGE_SORT_RECODE_KEPT,
};

/* Embed. Callers may read `refs` and `count`. */
struct range_sort {
    struct range_ref *refs;
    size_t count;
    size_t cap;
    uint64_t limit;
    bool is_descending;
    bool has_cutoff;
    uint64_t cutoff; /* A new row needs a lower order than this to be among the first `limit`. */
    enum range_sort_stage stage;
    size_t begin; /* refs[begin, end) are being sorted, and those before them are final. */
    size_t end;
    size_t next;    /* the position of the current stage */
    bool has_pivot; /* The rows are sorted by value. */
    struct buf pivot;
    uint64_t tied_len; /* The rows of refs(begin, end) have this many bytes. */
    struct buf copies; /* While it is not empty, the orders of refs[begin, end) point into it. */
    uint64_t random;   /* Chooses the pivots. */
};

/* `limit` is at least 1. */
void range_sort_init(struct range_sort *sort, uint64_t limit, bool is_descending, uint64_t seed);
void range_sort_fini(struct range_sort *sort);

/* Return the `order` of the next row. A sort uses only one of the two. */
uint64_t range_sort_number(const struct range_sort *sort, int64_t number);
uint64_t range_sort_value(struct range_sort *sort, struct slice value, uint64_t *budget);
/* Returns false if the next row is known not to be among the first `limit`. */
bool range_sort_wants(const struct range_sort *sort, uint64_t order);
void range_sort_add(struct range_sort *sort, const struct range_ref *ref);
/* Returns true if range_sort_run() must finish before the next row is ordered or added. */
bool range_sort_is_full(const struct range_sort *sort);

/* Sorts the rows and cuts them to the limit. Returns false if *budget ran out first. With `is_last`,
 * no more rows may be added. */
bool range_sort_run(struct range_sort *sort, bool is_last, range_value_fn *value_of, void *ctx,
                    uint64_t *budget);

#endif
