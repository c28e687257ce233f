/* The leader's queue serves what one follower has forwarded in its order, or not at all, also while it sheds.
 * A cluster seldom reaches that state, because a follower holds back its own backlog, so this drives the queue alone.
 *
 * SEED and SEEDS choose the runs. SIM_BUG plants a bug. */
#include "server/proposal_queue.h"
#include "sim/env/sim.h"

#include "unit.h"

#include <stdlib.h>

#define FOLLOWERS 2
#define STEPS 600
#define STEP_NS (50 * NS_PER_MS)
#define TERM 1

/* The length of a payload is its number among those of its follower. */
static void forward(struct proposal_queue *queue, raft_id member, size_t number, mono_ns now)
{
    static const uint8_t zeros[4 * STEPS];
    assert_true(number <= sizeof(zeros));
    struct proposal proposal = {.payload = raft_payload_copy(slice_of(zeros, number)),
                                .term = TERM,
                                .origin = member,
                                .member = member,
                                .expires_at = now + 3 * NS_PER_SEC,
                                .queued_at = now};
    proposal_queue_push(queue, &proposal);
    raft_payload_unref(&proposal.payload);
}

/* Twice as much arrives as is served. */
static bool keeps_order(uint64_t seed)
{
    struct proposal_queue queue;
    struct sim_rng rng;
    size_t sent[FOLLOWERS + 1] = {0};
    size_t served[FOLLOWERS + 1] = {0};
    bool is_in_order = true;
    sim_rng_init(&rng, seed);
    proposal_queue_init(&queue, NULL, NULL);
    for (mono_ns now = STEP_NS; now <= STEPS * STEP_NS; now += STEP_NS) {
        const struct proposal_batch batch = {.now = now, .leading_term = TERM};
        for (uint64_t count = sim_rng_below(&rng, 5); count > 0; count--) {
            raft_id member = 1 + sim_rng_below(&rng, FOLLOWERS);
            forward(&queue, member, ++sent[member], now);
        }
        proposal_queue_prune(&queue, now, TERM);
        proposal_queue_shed(&queue, now, 1);
        (void)proposal_queue_sweep(&queue);
        const struct proposal *next = proposal_queue_next(&queue, &batch);
        if (next != NULL) {
            is_in_order &= next->payload->len > served[next->member];
            served[next->member] = next->payload->len;
            proposal_queue_served(&queue, next, now);
        }
    }
    assert_true(queue.forwarded_dropped > 0 || !is_in_order);
    proposal_queue_fini(&queue);
    return is_in_order;
}

TEST(queue_order, shedding_keeps_the_order_of_a_follower)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", 50);
    for (uint64_t seed = first; seed < first + count; seed++) {
        if (!keeps_order(seed)) {
            fail_msg("seed %llu: a proposal was served after a later one",
                     (unsigned long long)seed);
        }
    }
}

TEST(queue_order, a_drained_backlog_leaves_few_spare_nodes)
{
    enum { BACKLOG = 2000, SPARES_MAX = 1024 };
    const struct proposal_batch batch = {.now = STEP_NS, .leading_term = TERM};
    struct proposal_queue queue;
    proposal_queue_init(&queue, NULL, NULL);
    for (unsigned round = 0; round < 2; round++) { /* The second round reuses the nodes. */
        for (size_t number = 1; number <= BACKLOG; number++) {
            forward(&queue, 1, number, batch.now);
        }
        for (size_t number = 1; number <= BACKLOG; number++) {
            const struct proposal *next = proposal_queue_next(&queue, &batch);
            assert_non_null(next);
            assert_int_equal(next->payload->len, number);
            proposal_queue_served(&queue, next, batch.now);
        }
        assert_int_equal(queue.count, 0);
        assert_in_range(queue.spare_count, 0, SPARES_MAX);
    }
    proposal_queue_fini(&queue);
}
