/* How many terminal columns text takes. */
#ifndef CTL_OUTPUT_WIDTH_H
#define CTL_OUTPUT_WIDTH_H

#include "base/bytes.h"

/* 0 for combining marks and control characters, 2 for wide East Asian characters and emoji. */
unsigned width_of_rune(uint32_t rune);
/* Columns that UTF-8 text takes on a terminal. A byte that is none counts as one replacement character,
 * a colour sequence as nothing. */
size_t width_of(struct slice text);

#endif
