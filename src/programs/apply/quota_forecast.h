/* Predicts whether a plan fits the prefix quotas. A member checks one transaction at a time, so without a forecast a
 * plan that does not fit would fail halfway.
 *
 * Threads: one at a time. It may block on the disk, as the plan does. */
#ifndef APPLY_QUOTA_FORECAST_H
#define APPLY_QUOTA_FORECAST_H

#include "programs/apply/plan.h"

#include "etcdc.pb-c.h"

/* `active` is a member's list of rules with their usage, and `stored` has the keys of the quotas (state/rule.h). All
 * keys of the plan begin with `prefix`.
 *
 * ERR_TOO_LARGE   the result does not fit; the message names the quota and its remedy
 * else            the plan cannot be read */
FALLIBLE quota_forecast(const struct plan *plan, struct slice prefix,
                        const Etcdcpb__RulesResponse *active,
                        const Etcdserverpb__RangeResponse *stored, struct errbuf *why);

#endif
