/* server/member_status/divergence.c and guard.c: a member exits only on proof that its log is not the cluster's. */
#include "stage.h"

static bool admits(enum who from, enum raft_message_type type, raft_term term)
{
    fake.of[from].extensions.notice.flags = 0;
    return stage_admits(from, (struct raft_message){.type = type, .term = term});
}

/* The peer leads in the next term, and has another entry where the member has committed one. */
static raft_term contradict(enum who who)
{
    raft_term term = ++stage.term;
    struct raft_entry entry = {.index = stage_raft().hard_state.commit, .term = term};
    stage.leader = who;
    stage_heartbeat();
    fake.of[who].is_silent = true;
    (void)stage_count(who, RAFT_MSG_READ_INDEX);
    stage_send(who, (struct raft_message){.type = RAFT_MSG_APP,
                                          .term = term,
                                          .index = entry.index - 1,
                                          .log_term = term - 1,
                                          .entries = &entry,
                                          .entry_count = 1});
    assert_int_equal(stage_count(who, RAFT_MSG_READ_INDEX), 1);
    return term;
}

TEST(divergence, a_contradicted_leader_is_neither_followed_nor_elected_for_five_election_timeouts)
{
    static const enum raft_message_type leading[] = {RAFT_MSG_APP, RAFT_MSG_HEARTBEAT,
                                                     RAFT_MSG_SNAP, RAFT_MSG_TIMEOUT_NOW,
                                                     RAFT_MSG_READ_INDEX_RESP};
    stage_open_follower(3, NULL);
    raft_term term = contradict(BOB);
    for (size_t i = 0; i < ARRAY_LEN(leading); i++) {
        assert_false(admits(BOB, leading[i], term));
        assert_true(admits(BOB, leading[i], term + 1));
        assert_true(admits(ANN, leading[i], term));
    }
    assert_true(admits(BOB, RAFT_MSG_APP_RESP, term));
    stage_ticks(49);
    assert_in_range(stage_count(BOB, RAFT_MSG_READ_INDEX), 9, 12);
    assert_false(admits(BOB, RAFT_MSG_VOTE, term + 1));
    assert_false(admits(BOB, RAFT_MSG_PRE_VOTE, term + 1));
    stage_ticks(2);
    assert_true(admits(BOB, RAFT_MSG_VOTE, term + 1));
    assert_int_equal(stage_state().phase, PHASE_ACTIVE);
    assert_int_equal(stage_metric("etcdc_server_invalid_raft_messages_total"), 1);
    assert_int_equal(stage_logged("dropped invalid Raft messages"), 1);
    stage_close();
}

TEST(divergence, only_the_requested_read_index_of_that_term_proves_the_leaders_majority)
{
    for (int is_upstream = 0; is_upstream < 2; is_upstream++) {
        stage_open_follower(3, NULL);
        fake.of[BOB].family = is_upstream ? PEER_UPSTREAM : PEER_ETCDC;
        raft_term term = contradict(BOB);
        struct raft_message other = stage_sent(BOB, RAFT_MSG_READ_INDEX)->message;
        other.term = term;
        (void)stage_admits(BOB, other);
        for (size_t len = 0; len <= 8; len += 8) {
            struct raft_entry entry = {.payload = raft_payload_copy(slice_of("12345678", len))};
            other.type = RAFT_MSG_READ_INDEX_RESP;
            other.entries = &entry;
            stage_send(BOB, other);
            raft_payload_unref(&entry.payload);
        }
        stage_grant_read(BOB, term + 1, 100);
        assert_int_equal(stage_state().phase, PHASE_ACTIVE);

        (void)stage_count(BOB, RAFT_MSG_APP_RESP);
        stage_grant_read(BOB, term, 100);
        assert_true(disk_exists(stage.disk, "/data/member/diverged"));
        /* Upstream would count the report as an acknowledgement. */
        assert_int_equal(stage_count(BOB, RAFT_MSG_APP_RESP), !is_upstream);
        assert_false(admits(ANN, RAFT_MSG_VOTE, term + 1));
        stage_ticks(4);
        stage_ticks(2);
        assert_non_null(strstr(stage.last_words.text, "different entries"));
        stage_close();
    }
}

TEST(divergence, a_leader_with_a_short_log_is_followed_until_its_read_index_proves_a_loss)
{
    stage_open_follower(3, NULL);
    raft_index commit = stage_raft().hard_state.commit;
    stage.drops_reads = true;
    stage_reconnect(ANN);
    stage_heartbeat();
    assert_int_equal(stage_count(ANN, RAFT_MSG_READ_INDEX), 0);
    stage.log_ahead = -1;
    stage_ticks(3);
    assert_int_equal(stage_count(ANN, RAFT_MSG_READ_INDEX), 1);
    assert_true(admits(ANN, RAFT_MSG_VOTE, stage.term + 1));
    assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
    stage_grant_read(ANN, stage.term, commit);
    assert_int_equal(stage_state().phase, PHASE_ACTIVE);
    stage_grant_read(ANN, stage.term, commit - 1);
    stage_ticks(6);
    assert_non_null(strstr(stage.last_words.text, "has committed entries up to"));
    stage_close();
}

TEST(divergence, an_old_read_index_of_upstream_serves_no_read_and_stops_no_member)
{
    stage_open_follower(3, NULL);
    raft_index commit = stage_raft().hard_state.commit;
    fake.of[ANN].family = PEER_UPSTREAM;
    stage.drops_reads = true;
    const struct call *read = stage_submit(call_get("k"));
    stage_grant_read(ANN, stage.term, commit - 1);
    assert_waits(read);
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    stage_ticks(6);
    stage_grant_read(ANN, stage.term, commit);
    assert_ends(read, STATUS_OK);
    stage_close();
}

static void commit_beyond_the_log(enum who leader, raft_term term)
{
    fake.of[leader].extensions.notice.flags = 0;
    stage_send(leader,
               (struct raft_message){.type = RAFT_MSG_HEARTBEAT, .term = term, .commit = 99});
}

TEST(guard, lost_entries_stop_a_member_unless_it_has_since_committed_with_another_leader)
{
    enum { SAME_LEADER, SAME_HISTORY, AFTER_RESTART, OTHER_LEADER, OTHER_TERM, CASES };
    static const struct term_history empty;
    for (int which = 0; which < CASES; which++) {
        stage_open_follower(3, NULL);
        if (which == AFTER_RESTART) {
            stage_restart(NULL);
        }
        enum who leader = which == SAME_LEADER || which == OTHER_TERM ? ANN : BOB;
        fake.of[leader].is_silent = true;
        fake.of[leader].extensions.history = which == SAME_HISTORY ? &empty : NULL;
        commit_beyond_the_log(leader, stage.term + (which == OTHER_TERM));
        assert_int_equal(stage_logged("a leader contradicts"), which >= OTHER_LEADER);
        stage_ticks(1);
        assert_int_equal(strstr(stage.last_words.text, "acknowledged entry 99") != NULL,
                         which < OTHER_LEADER);
        stage_close();
    }
}

TEST(guard, other_invalid_messages_are_counted_and_logged_at_a_limited_rate)
{
    stage_open_follower(3, NULL);
    for (int i = 0; i < 3; i++) {
        stage_send(ANN, (struct raft_message){.type = RAFT_MSG_HEARTBEAT});
    }
    assert_int_equal(stage_metric("etcdc_server_invalid_raft_messages_total"), 3);
    stage_ticks(220);
    assert_int_equal(stage_logged("dropped invalid Raft messages"), 2);
    assert_int_equal(stage_state().phase, PHASE_ACTIVE);
    stage_elect(SELF);
    assert_int_equal(stage_logged("that this leader lacks"), 0);
    for (int i = 0; i < 2; i++) {
        stage_send(
            ANN, (struct raft_message){.type = RAFT_MSG_APP_RESP, .term = stage.term, .index = 99});
    }
    assert_int_equal(stage_logged("that this leader lacks"), 1);
    stage_close();
}

TEST(guard, a_second_leader_of_the_term_stops_only_a_lone_voter_that_has_never_heard_of_it)
{
    stage_open_leader(2, NULL);
    assert_false(admits(EVE, RAFT_MSG_HEARTBEAT, stage.term));
    stage_change(RAFTPB_REMOVE_NODE, ANN);
    stage_change(RAFTPB_ADD_LEARNER_NODE, BOB);
    assert_false(admits(ANN, RAFT_MSG_APP, stage.term));
    assert_false(admits(BOB, RAFT_MSG_HEARTBEAT, stage.term));
    assert_true(admits(SELF, RAFT_MSG_HEARTBEAT, stage.term));
    assert_true(admits(EVE, RAFT_MSG_HEARTBEAT, stage.term - 1));
    assert_true(admits(EVE, RAFT_MSG_VOTE, stage.term));
    const struct raft_message misdirected = {
        .type = RAFT_MSG_APP, .from = 7, .to = 8, .term = stage.term};
    assert_true(member_status_admits(stage.server, &misdirected, &(struct peer_extensions){0}));
    stage_ticks(1);
    assert_false(admits(EVE, RAFT_MSG_APP, stage.term));
    stage_ticks(1);
    assert_non_null(strstr(stage.last_words.text, "old copy"));
    stage_close();
}
