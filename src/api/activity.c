#include "api/activity.h"

/* ---- answers --------------------------------------------------------------------------------- */

void answers_next(struct answers *answers, const uint64_t all[ANSWER_BUCKETS])
{
    for (size_t i = 0; i < ANSWER_BUCKETS; i++) {
        ASSERT(all[i] >= answers->before[i]);
        answers->recent[i] = all[i] - answers->before[i];
        answers->before[i] = all[i];
    }
}

uint64_t answers_count(const struct answers *answers)
{
    uint64_t count = 0;
    for (size_t i = 0; i < ANSWER_BUCKETS; i++) {
        count += answers->recent[i];
    }
    return count;
}

uint64_t answers_quantile_ns(const struct answers *answers, unsigned percent)
{
    uint64_t count = answers_count(answers);
    uint64_t wanted = (count * percent + 99) / 100;
    uint64_t below = answers->recent[0];
    size_t at = 0;
    if (count == 0) {
        return 0;
    }
    while (below < wanted && at + 1 < SERVER_ANSWER_BOUNDS) {
        below += answers->recent[++at];
    }
    return answers_bound_ns(at);
}

uint64_t answers_bound_ns(size_t bucket)
{
    ASSERT(bucket < SERVER_ANSWER_BOUNDS);
    return (uint64_t)(server_answer_bounds[bucket] * (double)NS_PER_SEC + 0.5);
}

/* ---- clients --------------------------------------------------------------------------------- */

void busiest_offer(struct busiest *busiest, const struct usage_account *account)
{
    size_t at = busiest->count;
    uint64_t weight = usage_counts_weight(&account->recent);
    ASSERT(busiest->limit <= BUSIEST_MAX);
    if (weight == 0) {
        return;
    }
    while (at > 0 && weight > usage_counts_weight(&busiest->rows[at - 1]->recent)) {
        at--;
    }
    if (at >= busiest->limit) {
        return;
    }
    if (busiest->count < busiest->limit) {
        busiest->count++;
    }
    memmove(&busiest->rows[at + 1], &busiest->rows[at],
            (busiest->count - 1 - at) * sizeof(busiest->rows[0]));
    busiest->rows[at] = account;
}
