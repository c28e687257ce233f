/* What differs between two values, line by line, as `diff` marks it.
 *
 * Threads: pure functions. */
#ifndef CTL_OUTPUT_DIFF_H
#define CTL_OUTPUT_DIFF_H

#include "base/bytes.h"

/* Lines that both have behind "  ", those of `old` alone behind "- ", those of `new` alone behind
 * "+ "; of equal lines only those next to a difference. Values that are JSON, both of them, are
 * compared with one member on a line. What is no text is shown as its length. Appends. */
void diff_values(struct slice old, struct slice new, struct buf *out);

#endif
