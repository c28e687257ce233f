/* Budgets limit the work of one turn of the event loop.
 *
 * Large work is split into steps, each of which subtracts its cost from a budget. The cost is counted in units, not in
 * time, so that the same inputs give the same steps. A unit is about 0.1 us, the cost of visiting one key in the index.
 * A budget is a plain uint64_t, and the step ends when it reaches 0.
 *
 * With cold caches a unit may take many times as long, so long work also checks the clock between steps
 * (server__has_time() in server/server_priv.h). */
#ifndef BASE_BUDGET_H
#define BASE_BUDGET_H

#include "base/err.h"

#include <stdint.h>

/* Subtracts `units`, stopping at 0: a step that has begun may exceed the budget. */
static inline void budget_spend(uint64_t *budget, uint64_t units)
{
    *budget -= MIN(units, *budget);
}

#endif
