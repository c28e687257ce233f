/* server/member_status/progress.c and electorate.c: when a member holds writes, and when it sends clients away. */
#include "stage.h"

#define CONTACT "/members/contact"

/* Returns the number of ticks until the service level changes, which must be to `level`. */
static unsigned ticks_until(enum service_level level)
{
    unsigned ticks = 0;
    for (enum service_level before = stage_state().service;
         stage_state().service == before && ticks < 200; ticks++) {
        stage_ticks(1);
    }
    assert_int_equal(stage_state().service, level);
    return ticks;
}

static void stays(enum service_level level, unsigned ticks)
{
    for (; ticks > 0; ticks--) {
        stage_ticks(1);
        assert_int_equal(stage_state().service, level);
    }
}

static void silence_leader(unsigned ticks)
{
    fake.of[ANN].is_silent = true;
    stage_ticks(ticks);
    fake.of[ANN].is_silent = false;
    stage_heartbeat();
}

TEST(progress, a_follower_holds_writes_after_three_silent_ticks_and_refuses_after_five_more)
{
    stage_open_follower(3, NULL);
    for (int outage = 0; outage < 2; outage++) { /* The first teaches it no patience. */
        fake.of[ANN].is_silent = true;
        assert_int_equal(ticks_until(SERVICE_DELAYED), 3);
        assert_false(server_has_contact(stage.server));
        assert_int_equal(ticks_until(SERVICE_CUT_OFF), 5);
        assert_false(server_may_reach_leader(stage.server));
        silence_leader(2);
        assert_int_equal(stage_state().service, SERVICE_NORMAL);
        assert_true(server_may_reach_leader(stage.server));
    }
    stage_close();
}

TEST(progress, jitter_extends_the_patience_until_the_link_is_steady_again)
{
    stage_open_follower(3, NULL);
    silence_leader(4);
    fake.of[ANN].is_silent = true;
    stays(SERVICE_NORMAL, 5);
    silence_leader(0);
    stays(SERVICE_NORMAL, 10);
    fake.of[ANN].is_silent = true;
    assert_int_equal(ticks_until(SERVICE_DELAYED), 3);
    stage_close();
}

TEST(progress, only_heartbeats_and_appends_of_the_current_term_are_contact)
{
    stage_open_follower(3, NULL);
    fake.of[ANN].is_silent = true;
    for (int i = 0; i < 10; i++) {
        stage_append(RAFT_ENTRY_NORMAL, NULL);
        stays(SERVICE_NORMAL, 1);
    }
    stage_ticks(2);
    stage_send(BOB, (struct raft_message){.type = RAFT_MSG_HEARTBEAT, .term = stage.term - 1});
    stage_send(BOB, (struct raft_message){.type = RAFT_MSG_PRE_VOTE, .term = stage.term + 1});
    assert_int_equal(stage_state().service, SERVICE_DELAYED);
    stage_close();
}

TEST(progress, a_follower_that_its_leader_does_not_hear_is_cut_off_until_another_leads)
{
    stage_open_follower(3, NULL);
    fake.of[ANN].extensions.notice.flags |= NOTICE_UNHEARD;
    stage_heartbeat();
    assert_int_equal(stage_state().service, SERVICE_DELAYED);
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_int_equal(ticks_until(SERVICE_CUT_OFF), 5);
    stage.leader = BOB;
    stage.term++;
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_int_equal(stage_state().service, SERVICE_NORMAL);
    stage_close();
}

static bool is_notified_unheard(enum who who)
{
    return (stage_sent(who, RAFT_MSG_HEARTBEAT)->extensions.notice.flags & NOTICE_UNHEARD) != 0;
}

TEST(progress, a_leader_needs_a_quorum_of_voters_and_tells_those_that_it_does_not_hear)
{
    stage_open_leader(3, NULL);
    stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
    fake.of[ANN].is_silent = fake.of[CAT].is_silent = true;
    stays(SERVICE_NORMAL, 2);
    assert_false(is_notified_unheard(ANN));
    stays(SERVICE_NORMAL, 1);
    assert_true(is_notified_unheard(ANN));
    assert_false(is_notified_unheard(BOB));
    fake.of[ANN].family = PEER_UPSTREAM;
    stays(SERVICE_NORMAL, 10);
    assert_int_equal(stage_sent(ANN, RAFT_MSG_HEARTBEAT)->extensions.notice.flags, 0);
    fake.of[BOB].is_silent = true;
    fake.of[CAT].is_silent = false;
    assert_int_equal(ticks_until(SERVICE_DELAYED), 3);
    assert_true(is_notified_unheard(CAT));
    assert_int_equal(ticks_until(SERVICE_CUT_OFF), 5);
    stage_close();
}

TEST(progress, a_new_leader_forgets_its_predecessors_indexes_and_gives_followers_time)
{
    stage_open_follower(3, NULL);
    stage.applied_ahead = 100;
    stage_heartbeat();
    assert_true(stage_admits(
        ANN, (struct raft_message){.type = RAFT_MSG_APP, .term = stage.term, .commit = 100}));
    stage_ticks(1);
    fake.of[ANN].is_silent = true;
    stage_elect(SELF);
    stays(SERVICE_NORMAL, 1);
    assert_false(is_notified_unheard(ANN));
    stays(SERVICE_NORMAL, 10);
    stage_close();
}

TEST(progress, a_disk_is_stalled_only_if_the_cluster_commits_without_it)
{
    stage_open_follower(3, "--apply-ahead=false");
    stage_stall_disk(true);
    stage.withholds_commits = true;
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    stays(SERVICE_NORMAL, 20);
    stage.withholds_commits = false;
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_int_equal(ticks_until(SERVICE_DELAYED), 3);
    assert_int_equal(ticks_until(SERVICE_STALLED), 5);
    assert_non_null(strstr(server_unavailable_reason(stage.server), "disk"));
    stage_stall_disk(false);
    assert_int_equal(stage_state().service, SERVICE_NORMAL);
    stage_close();
}

TEST(progress, a_member_is_behind_if_it_lacks_committed_entries_or_has_not_applied_them)
{
    for (int lacks_entries = 0; lacks_entries < 2; lacks_entries++) {
        stage_open_follower(3, NULL);
        stage.applied_ahead = !lacks_entries;
        stage_heartbeat();
        assert_true(stage_admits(ANN, (struct raft_message){.type = RAFT_MSG_APP,
                                                            .term = stage.term,
                                                            .commit = lacks_entries ? 100 : 1}));
        assert_int_equal(ticks_until(SERVICE_DELAYED), 3);
        assert_int_equal(ticks_until(SERVICE_BEHIND), 5);
        stage_append(RAFT_ENTRY_NORMAL, NULL);
        assert_int_equal(stage_state().service, SERVICE_NORMAL);
        stage_close();
    }
}

TEST(progress, a_steady_lag_is_accepted_unless_it_exceeds_the_usual_deadlines)
{
    stage_open_follower(3, NULL);
    stage.applied_ahead = 2;
    stage_ticks(20);
    for (int round = 0; round < 3; round++) {
        stage_append(RAFT_ENTRY_NORMAL, NULL);
        stage_heartbeat();
        stage_append(RAFT_ENTRY_NORMAL, NULL);
        stays(SERVICE_NORMAL, 20);
    }
    stage_ticks(60);
    stage.applied_ahead = 10;
    stage_heartbeat();
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    stays(SERVICE_BEHIND, 3);
    stage_close();
}

TEST(progress, after_a_partition_a_member_catches_up_before_it_serves)
{
    stage_open_follower(3, NULL);
    stage.applied_ahead = 1;
    silence_leader(10);
    stays(SERVICE_CUT_OFF, 2);
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_int_equal(stage_state().service, SERVICE_NORMAL);
    stage_close();
}

TEST(progress, writes_wait_for_an_election_timeout_behind_the_members_own_removal)
{
    stage_open_follower(3, NULL);
    stage.withholds_commits = true;
    stage_change(RAFTPB_REMOVE_NODE, BOB);
    stage_change(RAFTPB_UPDATE_NODE, SELF);
    stays(SERVICE_NORMAL, 1);
    stage_change(RAFTPB_REMOVE_NODE, SELF);
    assert_int_equal(ticks_until(SERVICE_NORMAL), 10);
    stays(SERVICE_NORMAL, 3);
    stage_close();
}

TEST(progress, without_failover_or_other_voters_a_member_keeps_its_clients)
{
    stage_open_follower(3, "--client-failover=false");
    fake.of[ANN].is_silent = true;
    stays(SERVICE_NORMAL, 12);
    assert_null(fake_call(BOB, CONTACT));
    stage_restart("--client-failover=false");
    assert_false(member_status_get(stage.server).is_catching_up);
    stage_close();
    stage_open_leader(1, NULL);
    stage_stall_disk(true); /* It cannot elect itself again. */
    stage_send(EVE, (struct raft_message){.type = RAFT_MSG_HEARTBEAT, .term = stage.term + 1});
    assert_false(stage.server->is_leader);
    stays(SERVICE_NORMAL, 12);
    stage_close();
}

TEST(progress, a_restarted_member_catches_up_for_a_bounded_time_and_only_with_a_leader)
{
    stage_open_follower(3, NULL);
    stage.drops_proposals = true;
    stage_restart(NULL);
    stage_ticks(6);
    assert_true(member_status_get(stage.server).is_catching_up);
    stage_ticks(1);
    assert_false(member_status_get(stage.server).is_catching_up);

    stage.leader = ANN;
    stage.applied_ahead = 1;
    stage_ticks(592);
    assert_true(member_status_get(stage.server).is_catching_up);
    stage_ticks(1);
    assert_false(member_status_get(stage.server).is_catching_up);

    stage_restart(NULL);
    stage.leader = ANN;
    stage.applied_ahead = 0;
    stays(SERVICE_NORMAL, 2);
    assert_false(member_status_get(stage.server).is_catching_up);

    stage_restart(NULL);
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    assert_false(member_status_get(stage.server).is_catching_up);
    stage_close();
}

TEST(progress, an_upstream_leader_shows_its_progress_only_with_entries)
{
    stage_open_follower(3, NULL);
    fake.of[ANN].family = PEER_UPSTREAM;
    stage.drops_proposals = true;
    stage_restart(NULL);
    stage.leader = ANN;
    stays(SERVICE_DELAYED, 10);
    stage_stall_disk(true);
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_true(member_status_get(stage.server).is_catching_up);
    stage_stall_disk(false);
    assert_false(member_status_get(stage.server).is_catching_up);
    stays(SERVICE_NORMAL, 10);
    stage_close();
}

TEST(electorate, clients_stay_only_while_a_quorum_of_this_cluster_reports_no_leader)
{
    stage_open_follower(5, NULL);
    fake.of[ANN].is_silent = true;
    fake.of[ANN].connected_at = 0;
    fake.of[DAN].family = PEER_UPSTREAM;
    stage_ticks(8);
    assert_null(fake_call(ANN, CONTACT));
    assert_null(fake_call(DAN, CONTACT));
    assert_int_equal(fake_call_count(BOB, CONTACT), 1);
    const struct peer_response useless[] = {{200, SLICE("true"), fake.options.cluster_id, NULL},
                                            {500, SLICE("false"), fake.options.cluster_id, NULL},
                                            {200, SLICE("false"), 7, NULL}};
    for (size_t i = 0; i < ARRAY_LEN(useless); i++) {
        stage_respond(BOB, CONTACT, 200, SLICE("false"));
        fake_respond(fake_call(CAT, CONTACT), &useless[i]);
        stays(SERVICE_CUT_OFF, 1);
    }
    stage_respond(BOB, CONTACT, 200, SLICE("false"));
    stage_respond(CAT, CONTACT, 200, SLICE("false"));
    assert_int_equal(ticks_until(SERVICE_CUT_OFF), 5);
    stage_close();
}
