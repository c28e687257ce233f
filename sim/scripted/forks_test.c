/* server/member_status/forks.c: how members exchange, keep and compare their histories of terms.
 *
 * In a new cluster of three, entries 1 to 3 have term 1, and the first leader's term 2 begins at 4. */
#include "stage.h"

#include "server/member_status/forks.h"

#define HISTORY(...)                                                                               \
    (&(const struct term_history){                                                                 \
        {__VA_ARGS__}, sizeof((struct term_record[]){__VA_ARGS__}) / sizeof(struct term_record)})

static bool admits(enum who from, enum raft_message_type type, raft_term term,
                   const struct term_history *history)
{
    const struct term_history *usual = fake.of[from].extensions.history;
    fake.of[from].extensions.history = history;
    bool is_admitted = stage_admits(from, (struct raft_message){.type = type, .term = term});
    fake.of[from].extensions.history = usual;
    return is_admitted;
}

static const struct term_history *history_in(enum raft_message_type type)
{
    const struct raft_message message = {.type = type, .to = fake.of[BOB].id, .term = stage.term};
    return member_status_extensions(stage.server, &message).history;
}

static struct term_record own_record(raft_term term)
{
    const struct term_history *own = history_in(RAFT_MSG_VOTE);
    for (size_t i = 0; i < own->count; i++) {
        if (own->records[i].term == term) {
            return own->records[i];
        }
    }
    return (struct term_record){0};
}

static bool confirms(void)
{
    stage_heartbeat();
    return stage_sent(stage.leader, RAFT_MSG_HEARTBEAT_RESP)->extensions.confirms_history;
}

static void open_with_history(const char *flag)
{
    stage_open_follower(3, flag);
    fake.of[BOB].extensions.notice.last_index = 100;
    assert_true(admits(ANN, RAFT_MSG_HEARTBEAT, 2, HISTORY({2, 21, 4, 4})));
}

TEST(forks, a_follower_adopts_only_the_terms_that_its_log_has_reached_and_keeps_them)
{
    stage_open_follower(3, NULL);
    raft_index next = stage_raft().last_index + 1;
    fake.of[ANN].extensions.history = HISTORY({2, 21, 4, next - 1}, {3, 31, next, next + 50});
    stage.term = 3;
    stage_heartbeat();
    assert_false(confirms());
    assert_int_equal(own_record(2).id, 21);
    assert_int_equal(own_record(3).id, 0);
    assert_true(admits(BOB, RAFT_MSG_HEARTBEAT, 2, HISTORY({1, 11, 0, 0})));
    assert_true(admits(BOB, RAFT_MSG_VOTE, 3, HISTORY({1, 11, 0, 0})));
    assert_int_equal(own_record(1).id, 0);

    stage.withholds_commits = true;
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_true(confirms());
    assert_int_equal(own_record(3).first, 0);
    stage.withholds_commits = false;
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_int_equal(own_record(3).last, next + 1);
    stage_heartbeat();
    assert_int_equal(own_record(3).last, next + 1);
    stage_restart(NULL);
    assert_int_equal(own_record(3).id, 31);
    assert_int_equal(own_record(2).last, next - 1);
    assert_int_equal(own_record(3).first, next);
    stage_close();
}

TEST(forks, a_leader_omits_its_history_only_while_the_same_process_confirms_it)
{
    stage_open_leader(3, NULL);
    struct raft_message response = {.type = RAFT_MSG_HEARTBEAT_RESP, .term = stage.term};
    uint64_t id = own_record(2).id;
    assert_int_not_equal(id, 0);
    fake.of[ANN].extensions.confirms_history = true;
    stage_ticks(1);
    assert_non_null(history_in(RAFT_MSG_HEARTBEAT));
    fake.of[BOB].extensions.confirms_history = fake.of[BOB].is_silent = true;
    stage_send(BOB, response);
    stage_ticks(2);
    assert_null(history_in(RAFT_MSG_HEARTBEAT));
    assert_non_null(history_in(RAFT_MSG_SNAP));
    assert_non_null(history_in(RAFT_MSG_PRE_VOTE));
    stage_ticks(1);
    assert_non_null(history_in(RAFT_MSG_HEARTBEAT));
    stage_send(BOB, response);
    stage_reconnect(BOB);
    assert_non_null(history_in(RAFT_MSG_HEARTBEAT));
    fake.of[BOB].connected_at = 0;
    fake.of[BOB].family = PEER_UNIDENTIFIED;
    assert_non_null(history_in(RAFT_MSG_HEARTBEAT));
    fake.of[BOB].family = PEER_UPSTREAM;
    assert_null(history_in(RAFT_MSG_HEARTBEAT));
    for (response.from = 1; response.from < 3 * RAFT_MEMBERS_MAX; response.from++) {
        assert_true(member_status_admits(stage.server, &response, &fake.of[BOB].extensions));
    }
    stage_restart(NULL);
    fake.of[BOB].family = PEER_ETCDC;
    assert_int_equal(own_record(2).id, id);
    stage_close();
}

TEST(forks, a_candidate_of_another_history_gets_no_vote_and_its_entries_wait_for_a_heartbeat)
{
    open_with_history(NULL);
    for (raft_term term = 3; term <= 4; term++) {
        enum raft_message_type type = term == 3 ? RAFT_MSG_VOTE : RAFT_MSG_PRE_VOTE;
        assert_true(admits(BOB, RAFT_MSG_APP, term, NULL));
        assert_false(admits(BOB, type, term, HISTORY({2, 23, 0, 0})));
        assert_true(admits(BOB, type, term, HISTORY({2, 21, 0, 0})));
        assert_false(admits(BOB, RAFT_MSG_APP, term, NULL));
        assert_true(admits(ANN, RAFT_MSG_APP, term, NULL));
        assert_true(admits(BOB, RAFT_MSG_HEARTBEAT, term, HISTORY({2, 21, 0, 0})));
        assert_true(admits(BOB, RAFT_MSG_APP, term, NULL));
    }
    stage_append(RAFT_ENTRY_NORMAL, NULL); /* No tick has recorded this commit. */
    assert_false(admits(BOB, RAFT_MSG_VOTE, 5, HISTORY({3, 0, stage_raft().last_index, 50})));
    assert_int_equal(stage_count(BOB, RAFT_MSG_READ_INDEX), 0);
    assert_int_equal(stage_metric("etcdc_server_history_conflicts_total"), 3);
    stage_close();
}

TEST(forks, a_leader_of_another_history_must_prove_its_majority_unless_the_member_only_reports)
{
    for (int which = 0; which < 4; which++) {
        bool only_reports = which % 2 == 1;
        const struct term_history *other = HISTORY({2, 23, 0, 0});
        open_with_history(only_reports ? "--on-inconsistency=report" : NULL);
        assert_int_equal(admits(BOB, RAFT_MSG_VOTE, 3, other), only_reports);
        assert_int_equal(admits(BOB, RAFT_MSG_APP, 3, NULL), only_reports);
        assert_false(member_status_get(stage.server).followed_conflicting_leader);
        assert_int_equal(admits(BOB, which < 2 ? RAFT_MSG_HEARTBEAT : RAFT_MSG_SNAP, 3, other),
                         only_reports);
        assert_int_equal(stage_count(BOB, RAFT_MSG_READ_INDEX), !only_reports);
        assert_int_equal(member_status_get(stage.server).followed_conflicting_leader, only_reports);

        member_status_on_install(stage.server); /* That leader's database ends the own history. */
        assert_false(member_status_get(stage.server).followed_conflicting_leader);
        assert_int_equal(own_record(2).first, 4);
        stage_ticks(1);
        stage_restart(NULL);
        assert_int_equal(own_record(2).id, only_reports ? 0 : 21);
        stage_close();
    }
}

TEST(forks, a_lone_voter_yields_to_another_history_of_a_member_that_it_has_never_heard_of)
{
    stage_open_leader(1, NULL);
    assert_false(disk_exists(stage.disk, "/data/member/terms"));
    assert_false(admits(EVE, RAFT_MSG_HEARTBEAT, 9, HISTORY({stage.term, 23, 0, 0})));
    assert_int_equal(stage_state().phase, PHASE_ROLLED_BACK);
    stage_close();
}

TEST(forks, a_forced_lone_voter_keeps_serving_beside_a_member_that_it_has_never_heard_of)
{
    stage_open_leader(1, NULL);
    stage_restart("--force-new-cluster");
    stage_ticks(20);
    raft_term term = stage_raft().hard_state.term;
    assert_false(admits(EVE, RAFT_MSG_HEARTBEAT, term, NULL));
    assert_false(admits(EVE, RAFT_MSG_HEARTBEAT, 9, HISTORY({term, 23, 0, 0})));
    assert_int_equal(stage_state().phase, PHASE_ACTIVE);
    stage_close();
}

TEST(forks, uncommitted_entries_conflict_only_with_a_committed_term_of_the_same_number)
{
    open_with_history(NULL);
    stage.withholds_commits = true;
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    stage_elect(ANN);
    raft_index first = stage_raft().last_index; /* of term 3 */
    assert_true(admits(BOB, RAFT_MSG_VOTE, 5, HISTORY({3, 0, first, first})));
    assert_true(admits(BOB, RAFT_MSG_VOTE, 5, HISTORY({2, 0, 4, first + 5})));
    assert_true(admits(BOB, RAFT_MSG_VOTE, 5, HISTORY({2, 0, 4, 4}, {4, 0, first - 1, first})));
    assert_false(admits(BOB, RAFT_MSG_VOTE, 5, HISTORY({3, 0, first - 1, first})));
    assert_false(admits(BOB, RAFT_MSG_VOTE, 5, HISTORY({2, 0, 4, first}, {3, 0, first + 1, 50})));
    stage_close();
}

TEST(forks, the_log_overrules_a_stored_history_of_another_log)
{
    for (raft_index extra = 0; extra < 2; extra++) {
        struct buf terms = {0};
        open_with_history(NULL);
        stage_elect(ANN);
        assert_true(admits(ANN, RAFT_MSG_HEARTBEAT, 3, HISTORY({3, 31, 0, 0})));
        assert_int_equal(disk_read_file(stage.disk, "/data/member/terms", 9999, &terms, NULL),
                         ERR_OK);
        stage_close();

        stage_open_follower(3, NULL);
        if (extra > 0) {
            stage_append(RAFT_ENTRY_NORMAL, NULL);
            stage_elect(ANN);
        }
        stage_stop();
        assert_int_equal(disk_write_file(stage.disk, "/data/member/terms", buf_slice(&terms), NULL),
                         ERR_OK);
        stage_start(NULL);
        assert_int_equal(own_record(2).id, 0);
        assert_int_equal(own_record(3).id, 0);
        stage_close();
        buf_fini(&terms);
    }
}

TEST(forks, a_stopping_member_tries_once_more_to_store_its_history)
{
    stage_open_follower(3, NULL);
    sim_disk_fail(stage.disk, SIM_OP_WRITE, "member/terms", 1, UINT64_MAX, ERR_IO);
    assert_true(admits(ANN, RAFT_MSG_HEARTBEAT, 2, HISTORY({2, 21, 4, 4})));
    sim_disk_heal(stage.disk);
    stage_restart(NULL);
    assert_int_equal(own_record(2).id, 21);
    stage_close();
}
