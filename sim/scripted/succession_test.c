/* server/standing/succession.c: whom a restored or forced member listens to, and whom it sends entries. */
#include "stage.h"

#include "server/standing/forks.h"

#include <inttypes.h>

#define LIST "/members$"

static const struct term_history succession = {{{.term = 2, .id = 20}}, 1};

static void open_restored(void)
{
    stage_open_follower(3, NULL);
    stage_stop();
    stage_restore();
    stage_start(NULL);
    assert_int_equal(stage_state().phase, PHASE_RESTORED);
    assert_true(standing_began_restored(stage.server));
}

static bool admits(enum who from, enum raft_message_type type, raft_term term)
{
    fake.of[from].extensions.notice.last_index = 100;
    return stage_admits(from, (struct raft_message){.type = type, .term = term, .log_term = 1});
}

/* `members` has a letter for each of enum who: 'p' if it has published, 'm' if not, '-' for no member. */
static void list(enum who from, unsigned status, uint64_t cluster_id, const char *members)
{
    struct buf body = {0};
    for (size_t who = 0; members[who] != 0; who++) {
        if (members[who] != '-') {
            buf_printf(&body, "%s{\"id\":%" PRIu64 ",\"clientURLs\":[%s]}",
                       body.len == 0 ? "[" : ",", fake.of[who].id,
                       members[who] == 'p' ? "\"u\"" : "");
        }
    }
    buf_append_str(&body, "]");
    fake_answer(fake_call(from, LIST),
                &(struct peer_answer){status, buf_slice(&body), cluster_id, NULL});
    buf_fini(&body);
}

TEST(succession, a_restored_member_admits_only_the_first_election_without_an_inquiry)
{
    static const enum raft_message_type votes[] = {RAFT_MSG_PRE_VOTE, RAFT_MSG_VOTE};
    open_restored();
    for (size_t i = 0; i < ARRAY_LEN(votes); i++) {
        enum raft_message_type response = votes[i] + 1;
        assert_true(admits(ANN, votes[i], 2));
        assert_true(admits(ANN, response, 2));
        assert_false(admits(EVE, votes[i], 2));
        assert_false(
            stage_admits(ANN, (struct raft_message){.type = votes[i], .term = 3, .log_term = 2}));
        assert_false(
            stage_admits(ANN, (struct raft_message){.type = response, .term = 2, .reject = true}));
    }
    assert_false(admits(ANN, RAFT_MSG_HEARTBEAT, 1));
    fake.of[EVE].extensions.history = &succession; /* It may be that of an earlier recovery. */
    assert_false(admits(EVE, RAFT_MSG_HEARTBEAT, 2));
    stage.withholds_acks = true;
    stage_elect(SELF);
    assert_true(admits(BOB, RAFT_MSG_APP_RESP, 2));
    assert_false(admits(BOB, RAFT_MSG_APP_RESP, 3));
    stage_close();
}

TEST(succession, a_leader_is_admitted_by_its_own_member_list_if_that_has_not_seen_this_member_run)
{
    open_restored();
    uint64_t own = fake.options.cluster_id;
    const struct {
        unsigned status;
        uint64_t cluster_id;
        const char *members;
    } answers[] = {{200, own, "ppp"}, {500, own, "mpp"}, {200, 7, "mpp"},
                   {200, own, "m-p"}, {200, own, ""},    {200, own, "mpp"}};
    for (size_t i = 0; i < ARRAY_LEN(answers); i++) {
        assert_false(admits(ANN, RAFT_MSG_HEARTBEAT, 2));
        assert_false(admits(ANN, RAFT_MSG_HEARTBEAT, 2));
        list(ANN, answers[i].status, answers[i].cluster_id, answers[i].members);
        assert_int_equal(admits(ANN, RAFT_MSG_HEARTBEAT, 2), i + 1 == ARRAY_LEN(answers));
        assert_null(fake_call(ANN, LIST));
        stage_ticks(10);
    }
    assert_int_equal(stage_logged("has already been bootstrapped"), 1);
    assert_false(admits(BOB, RAFT_MSG_HEARTBEAT, 2));
    assert_false(admits(ANN, RAFT_MSG_APP, 2)); /* Its history comes with a heartbeat. */
    stage_elect(ANN);
    assert_null(fake_call(ANN, LIST));
    assert_int_equal(stage_state().phase, PHASE_ACTIVE);
    stage_close();
}

TEST(succession, the_succession_is_on_disk_before_the_first_entry_of_the_elected_leader)
{
    open_restored();
    stage_send(ANN,
               (struct raft_message){.type = RAFT_MSG_VOTE, .term = 2, .log_term = 1, .index = 3});
    stage_ticks(1);
    assert_false(admits(ANN, RAFT_MSG_APP, 2));
    assert_false(admits(ANN, RAFT_MSG_HEARTBEAT, 3));
    assert_false(admits(BOB, RAFT_MSG_HEARTBEAT, 2));
    fake.of[ANN].extensions.history = fake.of[BOB].extensions.history = &succession;
    stage_stall_disk(true);
    stage_send(ANN, (struct raft_message){.type = RAFT_MSG_HEARTBEAT, .term = 2});
    assert_true(admits(ANN, RAFT_MSG_APP, 2));
    assert_true(admits(BOB, RAFT_MSG_HEARTBEAT, 3));
    assert_null(fake_call(BOB, LIST));
    struct disk *after_power_cut = sim_disk_clone(stage.disk);
    sim_disk_crash(after_power_cut, SIM_CRASH_LOSE, 0);
    stage_stop();
    sim_disk_free(&stage.disk);
    stage.disk = after_power_cut;
    stage_start(NULL);
    assert_int_equal(forks_succession_id(stage.server), 20);
    stage_close();
}

/* Such a member has joined after the recovery. */
static void open_recruit(void)
{
    stage_open_follower(3, NULL);
    assert_false(succession_is_unproven(stage.server, fake.of[BOB].id));
    fake.of[ANN].extensions.history = &succession;
    stage_heartbeat();
    assert_true(succession_is_unproven(stage.server, fake.of[BOB].id));
}

TEST(succession, a_stranger_must_show_the_succession_or_list_a_peer)
{
    static const struct term_history unrelated = {{{.term = 1, .id = 11}}, 1};
    open_recruit();
    stage_restart(NULL);
    assert_true(admits(BOB, RAFT_MSG_HEARTBEAT, 3));
    stage_send(BOB,
               (struct raft_message){.type = RAFT_MSG_VOTE, .term = 3, .log_term = 2, .index = 99});
    assert_true(admits(BOB, RAFT_MSG_APP, 3));
    for (enum who who = CAT; who <= EVE; who++) {
        fake.of[who].extensions.history = &unrelated;
        assert_false(admits(who, RAFT_MSG_HEARTBEAT, 4));
    }
    list(CAT, 200, fake.options.cluster_id, "p--ppp");
    list(DAN, 200, fake.options.cluster_id, "p-p-p");
    fake.of[EVE].extensions.history = &succession;
    for (enum who who = CAT; who <= EVE; who++) {
        assert_int_equal(admits(who, RAFT_MSG_HEARTBEAT, 4), who != CAT);
    }
    /* Neither many strangers nor one during the stop may leave a request open. */
    struct raft_message stray = {.type = RAFT_MSG_HEARTBEAT};
    for (stray.from = 0; stray.from <= 2 * RAFT_MEMBERS_MAX; stray.from++) {
        if (stray.from == 2 * RAFT_MEMBERS_MAX) {
            server_stop(stage.server, world_on_stopped, &stage.world);
        }
        assert_false(standing_admits(stage.server, &stray, &(struct peer_extensions){0}));
    }
    stage_close();
}

TEST(succession, a_predecessor_cannot_outvote_its_successor_but_a_later_fork_can)
{
    static const struct term_history predecessor = {{{.term = 2, .id = 21}}, 1};
    static const struct term_history fork = {{{.term = 2, .id = 20}, {3, 31, 4, 9}}, 2};
    open_recruit();
    fake.of[BOB].extensions.history = &predecessor;
    assert_false(admits(BOB, RAFT_MSG_HEARTBEAT, 3));
    assert_int_equal(stage_count(BOB, RAFT_MSG_READ_INDEX), 0);
    assert_int_equal(stage_logged("ignoring a peer that is not part"), 1);
    fake.of[BOB].extensions.history = &fork;
    assert_false(admits(BOB, RAFT_MSG_HEARTBEAT, 3));
    assert_int_equal(stage_count(BOB, RAFT_MSG_READ_INDEX), 1);
    stage_close();
}

TEST(succession, a_peer_gets_entries_only_after_its_vote_or_heartbeat_response_in_that_term)
{
    open_recruit();
    fake.of[BOB].is_silent = true;
    stage_elect(SELF);
    assert_int_equal(forks_succession_id(stage.server), 20);
    assert_true(stage_count(ANN, RAFT_MSG_APP) > 0);
    const struct raft_message append = {
        .type = RAFT_MSG_APP, .to = fake.of[BOB].id, .term = stage.term};
    assert_true(admits(BOB, RAFT_MSG_HEARTBEAT_RESP, stage.term - 1));
    assert_true(admits(BOB, RAFT_MSG_APP_RESP, stage.term));
    stage_send(
        BOB, (struct raft_message){.type = RAFT_MSG_VOTE_RESP, .term = stage.term, .reject = true});
    assert_true(succession_withholds(stage.server, &append));
    assert_true(admits(BOB, RAFT_MSG_HEARTBEAT_RESP, stage.term));
    assert_false(succession_withholds(stage.server, &append));
    stage_close();
}

TEST(succession, a_removal_counts_if_its_reporter_has_run_here_and_is_confirmed_only_by_a_voter)
{
    open_recruit();
    stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
    stage_publish(CAT);
    stage_publish(ANN);
    fake.options.hooks.removed(stage.server, fake.of[BOB].id);
    fake.options.hooks.removed(stage.server, fake.of[EVE].id);
    assert_int_equal(stage_state().phase, PHASE_ACTIVE);
    fake.options.hooks.removed(stage.server, fake.of[CAT].id);
    assert_int_equal(stage_state().phase, PHASE_REMOVED);
    assert_false(succession_is_removal_confirmed(stage.server));
    fake.options.hooks.removed(stage.server, fake.of[ANN].id);
    assert_true(succession_is_removal_confirmed(stage.server));
    stage_close();
}

TEST(succession, forcing_a_new_cluster_begins_a_history_that_a_lone_member_keeps)
{
    open_recruit();
    stage_restart("--force-new-cluster");
    stage_elect(SELF);
    uint64_t id = forks_succession_id(stage.server);
    assert_true(id != 0 && id % 2 == 0);
    assert_true(forks_lacks_term(stage.server, 20));
    stage_restart(NULL);
    stage_elect(SELF);
    assert_int_equal(forks_succession_id(stage.server), id);
    stage_close();
}
