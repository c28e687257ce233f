/* A model of a leader's uplink that two followers share, or of two links of their own. */
#include "server/pacer.h"

#include "unit.h"

#define SAMPLES 600
#define UPLINK 1000 /* entries per sample, for both followers together */
#define WINDOW 3000 /* entries that the leader may have appended and not committed */

struct model {
    unsigned slow_share; /* of UPLINK, while both followers have something to receive */
    bool is_shared;      /* otherwise the slow one never gets more than its share */
    bool slow_forwards;
    bool is_saturated;
    unsigned dies_at; /* the sample from which the slow one receives nothing; 0: never */
};

struct outcome {
    raft_index commit;
    raft_index lag_max;
    unsigned waits;
    unsigned stall_max; /* the longest run of samples without a commit */
};

static raft_index receive(raft_index *received, raft_index last, raft_index most)
{
    raft_index count = last - *received < most ? last - *received : most;
    *received += count;
    return count;
}

static struct outcome run(const struct model *model)
{
    struct pacer pacer = {0};
    struct raft_peer_status voters[] = {{.id = 2}, {.id = 3}};
    struct outcome outcome = {0};
    raft_index last = 0;
    bool waits = false;
    unsigned stall = 0;
    for (unsigned sample = 1; sample <= SAMPLES; sample++) {
        bool is_dead = model->dies_at > 0 && sample >= model->dies_at;
        last = waits ? last : outcome.commit + WINDOW;
        raft_index fast = receive(&voters[0].received, last, UPLINK - model->slow_share);
        (void)receive(&voters[1].received, last,
                      is_dead ? 0 : (model->is_shared ? UPLINK - fast : model->slow_share));
        stall = fast == 0 ? stall + 1 : 0;
        outcome.stall_max = stall > outcome.stall_max ? stall : outcome.stall_max;
        outcome.commit = voters[0].received;
        pacer_forwarded(&pacer, 2);
        if (model->slow_forwards && !is_dead) {
            pacer_forwarded(&pacer, 3);
        }
        waits = pacer_sample(&pacer, outcome.commit, voters, 2, model->is_saturated);
        outcome.waits += waits;
        if (voters[1].received + outcome.lag_max < outcome.commit) {
            outcome.lag_max = outcome.commit - voters[1].received;
        }
    }
    return outcome;
}

TEST(pacer, a_follower_that_loses_the_competition_for_the_uplink_stays_close)
{
    for (unsigned share = 280; share < 500; share += 20) {
        struct outcome outcome = run(&(struct model){
            .slow_share = share, .is_shared = true, .slow_forwards = true, .is_saturated = true});
        assert_in_range(outcome.lag_max, 0, 20 * UPLINK / 2);
        assert_in_range(outcome.commit, SAMPLES * UPLINK / 2 * 95 / 100, SAMPLES * UPLINK);
    }
}

TEST(pacer, a_much_slower_follower_slows_only_itself)
{
    struct model model = {.slow_share = 90, .slow_forwards = true, .is_saturated = true};
    assert_int_equal(run(&model).waits, 0);
}

TEST(pacer, a_somewhat_slower_follower_stalls_commits_for_at_most_half_an_election_timeout)
{
    for (unsigned share = 200; share < 500; share += 20) {
        struct model model = {.slow_share = share, .slow_forwards = true, .is_saturated = true};
        assert_in_range(run(&model).stall_max, 0, PACER_SAMPLES_PER_TIMEOUT / 2);
    }
}

TEST(pacer, nobody_waits_for_a_follower_without_writers_or_while_the_leader_keeps_up)
{
    struct model model = {.slow_share = 400, .is_shared = true, .is_saturated = true};
    assert_int_equal(run(&model).waits, 0);
    model.slow_forwards = true;
    model.is_saturated = false;
    assert_int_equal(run(&model).waits, 0);
}

TEST(pacer, a_follower_that_dies_costs_at_most_an_election_timeout)
{
    struct model model = {
        .slow_share = 500, .is_shared = true, .slow_forwards = true, .is_saturated = true};
    assert_int_equal(run(&model).waits, 0);
    model.dies_at = 100;
    assert_in_range(run(&model).waits, 0, PACER_SAMPLES_PER_TIMEOUT);
}
