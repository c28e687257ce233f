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
        fake.of[who].extensions.history = who == DAN ? NULL : &unrelated;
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
    fake.options.hooks.removed(stage.server, fake.of[EVE].id, false);
    assert_int_equal(stage_state().phase, PHASE_ACTIVE);
    fake.options.hooks.removed(stage.server, fake.of[CAT].id, false);
    assert_int_equal(stage_state().phase, PHASE_REMOVED);
    assert_false(succession_is_removal_confirmed(stage.server));
    fake.options.hooks.removed(stage.server, fake.of[ANN].id, false);
    assert_true(succession_is_removal_confirmed(stage.server));
    stage_close();
}

TEST(succession, a_member_that_another_cluster_has_removed_exits_if_it_has_a_leader)
{
    for (int is_foreign = 0; is_foreign < 2; is_foreign++) {
        open_recruit();
        stage_publish(ANN);
        fake.options.hooks.removed(stage.server, fake.of[is_foreign ? ANN : BOB].id, is_foreign);
        assert_int_equal(stage_state().phase, PHASE_REMOVED);
        assert_int_equal(stage_logged("keep both data directories"), 1);
        stage_close();
    }
}

TEST(succession, a_restored_member_waits_while_another_cluster_reports_its_removal)
{
    open_restored();
    assert_int_not_equal(forks_succession_id(stage.server), 0);
    fake.options.hooks.removed(stage.server, fake.of[BOB].id, true);
    assert_false(admits(ANN, RAFT_MSG_VOTE, 2));
    stage_ticks(11);
    assert_true(admits(ANN, RAFT_MSG_VOTE, 2));
    stage_close();
}

TEST(succession, a_leader_or_candidate_needs_a_term_id_or_a_later_entry_in_common)
{
    open_recruit();
    stage_elect(ANN);
    raft_index last = stage_raft().last_index; /* the first of term 3 */
    const struct {
        struct term_record record;
        bool is_admitted;
    } cases[] = {{{2, 20, 0, 0}, true},   {{3, 0, last, 90}, true}, {{3, 0, last + 1, 90}, false},
                 {{2, 0, 4, 4}, false},   {{1, 0, 1, 3}, false},    {{3, 0, 0, 0}, false},
                 {{7, 71, 80, 90}, false}};
    struct term_history history = {.count = 1};
    fake.of[BOB].extensions.history = &history;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        history.records[0] = cases[i].record;
        assert_int_equal(admits(BOB, RAFT_MSG_HEARTBEAT, 9), cases[i].is_admitted);
        assert_int_equal(
            stage_admits(BOB,
                         (struct raft_message){.type = RAFT_MSG_VOTE, .term = 9, .log_term = 2}),
            cases[i].is_admitted);
        assert_true(admits(BOB, RAFT_MSG_VOTE, 9)); /* The last host of a restore is no error. */
    }
    history.records[0] = (struct term_record){3, 31, 0, 0};
    fake.of[ANN].extensions.history = &(struct term_history){{{2, 20, 0, 0}, {3, 31, 0, 0}}, 2};
    stage_heartbeat();
    assert_true(admits(BOB, RAFT_MSG_HEARTBEAT, 9));
    history.records[0] =
        (struct term_record){3, 0, last, 90}; /* A predecessor can have that too. */
    assert_false(admits(BOB, RAFT_MSG_HEARTBEAT, 9));
    stage_close();
}

TEST(succession, a_majority_that_has_just_run_upstream_needs_no_evidence)
{
    static const struct term_history migrated = {{{7, 71, 80, 90}}, 1};
    open_recruit();
    fake.of[BOB].extensions.history = &migrated;
    fake.of[ANN].family = fake.of[BOB].family = PEER_UPSTREAM;
    stage_ticks(2);
    fake.of[ANN].family = fake.of[BOB].family = PEER_ETCDC;
    stage_ticks(2);
    assert_true(admits(BOB, RAFT_MSG_HEARTBEAT, 9));
    stage_ticks(20);
    assert_false(admits(BOB, RAFT_MSG_HEARTBEAT, 9));
    stage_close();
}

TEST(succession, no_succession_begins_while_most_voters_run_upstream)
{
    for (int is_majority = 0; is_majority < 2; is_majority++) {
        open_restored();
        fake.of[ANN].family = PEER_UPSTREAM;
        fake.of[BOB].family = is_majority ? PEER_UPSTREAM : PEER_ETCDC;
        stage_elect(SELF);
        assert_int_equal(forks_succession_id(stage.server) == 0, is_majority);
        stage_close();
    }
}

TEST(succession, forcing_a_new_cluster_begins_a_succession_that_a_lone_member_keeps)
{
    open_recruit();
    stage_restart("--force-new-cluster");
    stage_elect(SELF);
    uint64_t id = forks_succession_id(stage.server);
    assert_true(id != 0 && id % 2 == 0);
    assert_true(id != 20 && !forks_lacks_term(stage.server, 20));
    stage_restart(NULL);
    stage_elect(SELF);
    assert_int_equal(forks_succession_id(stage.server), id);
    stage_close();
}
