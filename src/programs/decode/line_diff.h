/* Finds the lines that differ between two texts.
 *
 * The result is always a correct edit script. It is also a shortest one, unless a part of the texts
 * needs more than about 2,000 edits of lines that occur in both, or the cost bound is reached.
 *
 * Memory:  linear in the number of lines.
 * Threads: no shared state. */
#ifndef DECODE_LINE_DIFF_H
#define DECODE_LINE_DIFF_H

#include "base/bytes.h"

/* The maximum number of lines per text. It bounds the memory of a diff to about 100 MiB. */
#define LINE_DIFF_LINES_MAX ((size_t)1 << 20)

enum line_op { LINE_EQUAL, LINE_REMOVED, LINE_ADDED };

struct line_run {
    enum line_op op;
    size_t count;      /* never 0 */
    struct slice text; /* The lines; slice_split() at '\n', `count` times, yields them. */
};

/* The runs cover both texts in order. Adjacent runs have different operations, and LINE_REMOVED never
 * follows LINE_ADDED. Lines are compared without their newline, which the last line may lack. */
struct line_diff {
    struct line_run *runs;
    size_t run_count;
    bool is_truncated; /* Lines after LINE_DIFF_LINES_MAX were ignored. */
};

/* The diff borrows both texts until line_diff_fini(). */
void line_diff_init(struct line_diff *diff, struct slice old, struct slice new);
void line_diff_fini(struct line_diff *diff);

#endif
