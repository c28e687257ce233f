/* What a turn of the event loop may still do.
 *
 * Large work is cut into steps, and each step takes what it costs from a budget. It is counted in
 * units of work, not in time, so that the same inputs give the same steps: a unit is some 0.1 us,
 * the cost of passing one key in the index. A budget is a plain uint64_t; at 0 the step ends.
 *
 * With cold caches a unit may take many times as long. So work of many steps looks at the clock, too,
 * between one step and the next (server__has_time() in server/server_priv.h). */
#ifndef BASE_BUDGET_H
#define BASE_BUDGET_H

#include "base/err.h"

#include <stdint.h>

/* What is spent beyond the budget is forgiven: a step that has begun ends. */
static inline void budget_spend(uint64_t *budget, uint64_t units)
{
    *budget -= MIN(units, *budget);
}

#endif
