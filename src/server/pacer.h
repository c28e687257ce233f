/* Decides when a saturated leader waits for a follower that it does not need for a quorum.
 *
 * If the leader's own uplink is the bottleneck, the followers compete for it, and TCP does not share it
 * evenly. The faster one sets the pace of commits, and the other falls behind without end. Its clients
 * time out, because a member acknowledges a write only after applying it.
 *
 * So the leader admits no proposals while such a follower is more than half an election timeout behind.
 * That costs no throughput: the follower has to get every byte anyway. A follower that is slow for
 * reasons of its own must not slow the cluster, so the leader waits only if all of these hold:
 *
 *   1. Proposals have been waiting at the leader for a whole election timeout.
 *   2. The follower has clients that write: it has forwarded proposals recently.
 *   3. It receives entries at a third of the commit rate or more.
 *   4. It is less than three election timeouts behind.
 *   5. An entry was committed in the last half election timeout, which bounds the pause. A follower
 *      that has had the uplink to itself for that long is not held back by competition.
 *
 * It has no clock, and takes PACER_SAMPLES_PER_TIMEOUT samples per election timeout. */
#ifndef SERVER_PACER_H
#define SERVER_PACER_H

#include "raft/raft.h"

#define PACER_SAMPLES_PER_TIMEOUT 10
#define PACER_SAMPLES (3 * PACER_SAMPLES_PER_TIMEOUT + 1)

struct pacer_follower {
    raft_id id;
    uint64_t forwarded_at; /* in samples */
    uint64_t first_sample;
    raft_index received[PACER_SAMPLES];
};

/* Zero is a pacer without samples. */
struct pacer {
    bool waits;          /* the leader is to admit no proposals */
    uint64_t elapsed_ns; /* since the last sample */
    uint64_t samples;
    uint64_t saturated_samples; /* in a row, up to the last */
    raft_index commit[PACER_SAMPLES];
    struct pacer_follower followers[RAFT_MEMBERS_MAX]; /* those that have forwarded recently */
    size_t follower_count;
};

/* Records that this follower has forwarded a proposal. */
void pacer_forwarded(struct pacer *pacer, raft_id from);
/* Call it at each of raft's ticks. It takes a sample if one is due, and updates `waits`. */
void pacer_tick(struct pacer *pacer, const struct raft *raft, uint64_t tick_ns,
                uint64_t election_ns, bool is_saturated);
/* Takes a sample, and returns true if the leader is to wait until the next one. `voters` may include the
 * leader. `is_saturated`: proposals are waiting. */
bool pacer_sample(struct pacer *pacer, raft_index commit, const struct raft_peer_status *voters,
                  size_t count, bool is_saturated);

#endif
