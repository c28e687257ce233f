/* Sorts with the same result as Go's sort.Sort, which is not stable: since Go 1.19 it is a pattern-defeating
 * quicksort (Orson Peters, 2021). Use it only where the order of equal items is part of the replicated state.
 *
 * Threads: any. */
#ifndef STATE_AUTH_GOSORT_H
#define STATE_AUTH_GOSORT_H

#include <stddef.h>

/* Go has changed the generator that shuffles a range after an unbalanced partition. */
enum gosort_release { GOSORT_CURRENT, GOSORT_1_19 };

typedef bool gosort_less_fn(const void *a, const void *b);

void gosort(void **items, size_t count, gosort_less_fn *is_less, enum gosort_release release);

#endif
