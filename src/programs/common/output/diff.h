/* Prints the differences between two values of a key for a terminal (programs/decode/compare.h).
 *
 * Threads: pure functions. */
#ifndef CTL_OUTPUT_DIFF_H
#define CTL_OUTPUT_DIFF_H

#include "base/bytes.h"

#define DIFF_CONTEXT_DEFAULT 2

struct diff_options {
    size_t context; /* the number of unchanged lines before and after each change */
    bool show_secrets;
};

/* Appends hunks whose lines begin with "  ", "- " or "+ ". A hunk has a header such as
 * "@@ -7,5 +7,5 @@ spec.template" unless it shows both values completely. A last line that begins
 * with "\ " reports a difference that lines cannot show. Identical values append nothing. */
void diff_values(struct slice key, struct slice old, struct slice new, struct diff_options options,
                 struct buf *out);

#endif
