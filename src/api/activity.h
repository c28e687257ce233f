/* The numbers behind etcdcpb.Activity/Report: how long answers took, and which clients are busiest.
 *
 * Threads: any; nothing is shared. */
#ifndef API_ACTIVITY_H
#define API_ACTIVITY_H

#include "net/usage_table.h"
#include "server/server.h"

#define ANSWER_BUCKETS (SERVER_ANSWER_BOUNDS + 1)

/* Answers of an interval by how long they took. */
struct answers {
    uint64_t before[ANSWER_BUCKETS]; /* since the start, when the interval began */
    uint64_t recent[ANSWER_BUCKETS];
};
/* Ends an interval; `all` are those since the start. */
void answers_next(struct answers *answers, const uint64_t all[ANSWER_BUCKETS]);
uint64_t answers_count(const struct answers *answers);
/* The least bound that `percent` of the recent ones do not exceed, in ns. 0: there are none. As Prometheus's
 * function histogram_quantile it gives the last bound for what is beyond it. */
uint64_t answers_quantile_ns(const struct answers *answers, unsigned percent);
uint64_t answers_bound_ns(size_t bucket);

#define BUSIEST_MAX 100

struct busiest {
    size_t limit; /* set by the caller, up to BUSIEST_MAX */
    size_t count;
    const struct usage_account
        *rows[BUSIEST_MAX]; /* by the weight of `recent`, the largest first */
};
/* Clients without traffic are left out. */
void busiest_offer(struct busiest *busiest, const struct usage_account *account);

#endif
