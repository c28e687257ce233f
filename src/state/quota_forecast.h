/* Predicts whether a series of writes fits a prefix quota. A member checks one transaction at a time, so without a
 * forecast a series that does not fit would fail halfway.
 *
 * Threads: any; a forecast has one owner. */
#ifndef STATE_QUOTA_FORECAST_H
#define STATE_QUOTA_FORECAST_H

#include "state/rule.h"

struct quota_usage {
    int64_t bytes;
    int64_t keys;
};

struct quota_forecast {
    struct rule rule;
    struct quota_usage used;   /* before the writes */
    struct quota_usage growth; /* by all of them; may be negative */
    /* Whether any single write adds bytes or keys, regardless of the sum. A prefix that is over its quota accepts only
     * writes that add nothing. */
    bool adds_bytes;
    bool adds_keys;
};

/* Counts one write or deletion, if the quota covers its key. `is_larger` means that a member will treat it as adding
 * bytes. */
void quota_forecast_add(struct quota_forecast *forecast, struct slice key,
                        struct quota_usage growth, bool is_larger);
/* `is_atomic`: the writes are one transaction, which a member admits if its sum adds nothing.
 *
 * ERR_TOO_LARGE   the result does not fit; the reason names the quota and its remedy */
FALLIBLE quota_forecast_check(const struct quota_forecast *forecast, bool is_atomic,
                              struct errbuf *why);

#endif
