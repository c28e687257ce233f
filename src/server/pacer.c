/* Times are counted in samples, numbered from 1. The leader's commit index, and the last index that each follower
 * has received, are kept in rings indexed by that number. "Condition N" refers to the list in pacer.h. */
#include "server/pacer.h"

#define LAG_MIN (PACER_SAMPLES_PER_TIMEOUT / 2) /* half an election timeout */
#define LAG_MAX (PACER_SAMPLES - 1)             /* three election timeouts (condition 4) */
#define RATE_SAMPLES PACER_SAMPLES_PER_TIMEOUT  /* over which rates are compared (condition 3) */
/* How long a follower counts as having writers (condition 2). Clients that wait for a response send nothing
 * meanwhile, which may last for the request timeout. */
#define FORWARDED_SAMPLES (7 * PACER_SAMPLES_PER_TIMEOUT)

void pacer_forwarded(struct pacer *pacer, raft_id from)
{
    size_t i = 0;
    while (i < pacer->follower_count && pacer->followers[i].id != from) {
        i++;
    }
    if (i == ARRAY_LEN(pacer->followers)) {
        return;
    }
    if (i == pacer->follower_count) {
        pacer->followers[pacer->follower_count++] =
            (struct pacer_follower){.id = from, .first_sample = pacer->samples + 1};
    }
    pacer->followers[i].forwarded_at = pacer->samples;
}

/* Returns the ring's value of `age` samples ago, or that of sample number `first` if the ring is younger. */
static raft_index value_ago(const struct pacer *pacer, const raft_index *ring, uint64_t first,
                            uint64_t age)
{
    return ring[(pacer->samples - first < age ? first : pacer->samples - age) % PACER_SAMPLES];
}

/* Returns true if the follower is more than LAG_MIN behind the commit index, and meets conditions 3 and 4. */
static bool is_starving(const struct pacer *pacer, const struct pacer_follower *follower)
{
    if (pacer->samples - follower->first_sample < RATE_SAMPLES) {
        return false;
    }
    raft_index received = value_ago(pacer, follower->received, follower->first_sample, 0);
    raft_index received_before =
        value_ago(pacer, follower->received, follower->first_sample, RATE_SAMPLES);
    raft_index newly_committed =
        value_ago(pacer, pacer->commit, 1, 0) - value_ago(pacer, pacer->commit, 1, RATE_SAMPLES);
    return received < value_ago(pacer, pacer->commit, 1, LAG_MIN) &&
           received >= value_ago(pacer, pacer->commit, 1, LAG_MAX) && received > received_before &&
           3 * (received - received_before) >= newly_committed;
}

static const struct raft_peer_status *find(const struct raft_peer_status *voters, size_t count,
                                           raft_id id)
{
    for (size_t i = 0; i < count; i++) {
        if (voters[i].id == id) {
            return &voters[i];
        }
    }
    return NULL;
}

bool pacer_sample(struct pacer *pacer, raft_index commit, const struct raft_peer_status *voters,
                  size_t count, bool is_saturated)
{
    bool is_any_starving = false;
    pacer->samples++;
    pacer->commit[pacer->samples % PACER_SAMPLES] = commit;
    pacer->saturated_samples = is_saturated ? pacer->saturated_samples + 1 : 0;
    for (size_t i = pacer->follower_count; i-- > 0;) {
        struct pacer_follower *follower = &pacer->followers[i];
        const struct raft_peer_status *voter = find(voters, count, follower->id);
        if (voter == NULL || pacer->samples - follower->forwarded_at > FORWARDED_SAMPLES) {
            *follower = pacer->followers[--pacer->follower_count];
            continue;
        }
        follower->received[pacer->samples % PACER_SAMPLES] = voter->received;
        is_any_starving = is_any_starving || is_starving(pacer, follower);
    }
    /* Conditions 5 and 1. */
    bool is_committing = commit > value_ago(pacer, pacer->commit, 1, LAG_MIN);
    return is_any_starving && is_committing &&
           pacer->saturated_samples >= PACER_SAMPLES_PER_TIMEOUT;
}

void pacer_tick(struct pacer *pacer, const struct raft *raft, uint64_t tick_ns,
                uint64_t election_ns, bool is_saturated)
{
    struct raft_peer_status voters[RAFT_MEMBERS_MAX];
    struct raft_status status;
    size_t count = 0;
    raft_status(raft, &status);
    if (status.state != RAFT_LEADER) {
        pacer->waits = false;
        pacer->samples = pacer->saturated_samples = pacer->follower_count = 0;
        return;
    }
    pacer->elapsed_ns += tick_ns;
    if (pacer->elapsed_ns < election_ns / PACER_SAMPLES_PER_TIMEOUT) {
        return;
    }
    pacer->elapsed_ns = 0;
    for (size_t i = 0; i < raft_peer_count(raft) && count < ARRAY_LEN(voters); i++) {
        raft_peer(raft, i, &voters[count]);
        count += !voters[count].is_learner;
    }
    pacer->waits = pacer_sample(pacer, status.hard_state.commit, voters, count, is_saturated);
}
