/* Replication, flow control and the transfer of leadership. */
#include "raft/raft_fixture.h"

/* Member 3 has an empty log, and is being sent the snapshot at index 10. */
static struct subject *leader_sending_snapshot(void)
{
    struct subject *s = subject_new_leader("123", "2", NULL);
    subject_step(s, MESSAGE(APP_RESP, 3, 4, .index = 13, .reject = true));
    assert_non_null(subject_find(s, RAFT_MSG_SNAP, 3));
    assert_int_equal(subject_peer(s, 3).pending_snapshot, 10);
    return s;
}

TEST(raft_leader, after_a_snapshot_the_probe_waits_for_a_sign_of_life_and_follows_what_was_sent)
{
    static const struct {
        bool is_sent;
        raft_index index, next;
    } cases[] = {{false, 0, 1}, {true, 0, 11}, {true, 12, 13}, {true, 14, 15}, {true, 15, 11}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = leader_sending_snapshot();
        if (cases[i].index == 0) {
            raft_report_snapshot(s->raft, 3, cases[i].is_sent);
        } else {
            raft_report_snapshot_at(s->raft, 3, cases[i].index);
        }
        assert_int_equal(subject_peer(s, 3).state, RAFT_PEER_PROBE);
        assert_int_equal(subject_peer(s, 3).next, cases[i].next);
        assert_true(subject_peer(s, 3).is_paused);
        subject_step(s, MESSAGE(HEARTBEAT_RESP, 3, 4));
        assert_non_null(subject_find(s, cases[i].is_sent ? RAFT_MSG_APP : RAFT_MSG_SNAP, 3));
        subject_free(&s);
    }
}

TEST(raft_leader, an_acknowledgement_ends_a_snapshot_only_if_the_log_can_serve_the_rest)
{
    static const struct {
        raft_index released, acknowledged;
        enum raft_peer_state state;
    } cases[] = {
        {0, 9, RAFT_PEER_SNAPSHOT},
        {0, 10, RAFT_PEER_REPLICATE},
        {12, 11, RAFT_PEER_SNAPSHOT},
        {12, 12, RAFT_PEER_REPLICATE},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = leader_sending_snapshot();
        (void)raft_release(s->raft, cases[i].released);
        subject_step(s, MESSAGE(APP_RESP, 3, 4, .index = cases[i].acknowledged));
        assert_int_equal(subject_peer(s, 3).state, cases[i].state);
        assert_null(subject_find(s, RAFT_MSG_SNAP, 3));
        subject_free(&s);
    }
}

TEST(raft_leader, a_repeated_probe_is_empty_until_a_rejection_moves_it)
{
    struct raft_config config = raft_config_default(1, 1);
    config.repeats_probes_empty = true;
    struct subject *s = subject_new_leader("123", "", &config);
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 2).entry_count, 1);
    subject_step(s, MESSAGE(HEARTBEAT_RESP, 2, 4));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 2).entry_count, 0);
    assert_true(subject_peer(s, 2).is_paused);
    subject_step(
        s, MESSAGE(APP_RESP, 2, 4, .index = 13, .reject = true, .reject_hint = 13, .log_term = 2));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 2).entry_count, 3);
    subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = 12));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 2).entry_count, 2);
    subject_free(&s);
}

TEST(raft_leader, only_a_current_acknowledgement_ends_a_probe)
{
    struct subject *s = subject_new_leader("123", "23", NULL);
    raft_report_unreachable(s->raft, 2);
    subject_step(s, MESSAGE(HEARTBEAT_RESP, 2, 4));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 2).index, 14);
    subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = 13));
    assert_int_equal(subject_peer(s, 2).state, RAFT_PEER_PROBE);
    subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = 99, .reject = true));
    assert_int_equal(subject_peer(s, 2).state, RAFT_PEER_PROBE);
    subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = 14));
    assert_int_equal(subject_peer(s, 2).state, RAFT_PEER_REPLICATE);
    subject_free(&s);
}

TEST(raft_leader, an_empty_log_ends_a_probe_with_index_zero)
{
    struct raft_conf_state conf = conf_state_of("123");
    struct raft_config config = raft_config_default(1, 1);
    config.conf_state = &conf;
    struct subject *s = NEW(struct subject);
    assert_int_equal(raft_new(&config, NULL, &s->raft), ERR_OK);
    subject_elect(s);
    subject_step(s, MESSAGE(APP_RESP, 2, 1, .index = 0));
    assert_int_equal(subject_peer(s, 2).state, RAFT_PEER_REPLICATE);
    subject_free(&s);
}

TEST(raft_leader, payload_in_flight_is_bounded_and_a_rejection_restarts_the_probe)
{
    struct raft_config config = raft_config_default(1, 1);
    config.message_bytes_max = config.inflight_bytes_max = 100;
    struct subject *s = subject_new_leader("123", "23", &config);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(subject_propose(s, 50), ERR_OK);
    }
    assert_int_equal(subject_peer(s, 2).next, 17);
    subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = 16));
    assert_int_equal(subject_peer(s, 2).next, 19);
    subject_step(s, MESSAGE(APP_RESP, 3, 4, .index = 15, .reject = true, .reject_hint = 14));
    assert_int_equal(subject_peer(s, 3).state, RAFT_PEER_PROBE);
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 3).index, 14);
    subject_free(&s);
}

TEST(raft_leader, the_limit_on_unapplied_bytes_holds_for_own_and_forwarded_proposals)
{
    struct raft_config config = raft_config_default(1, 1);
    config.uncommitted_bytes_max = 10;
    struct subject *s = subject_new_leader("123", "23", &config);
    struct raft_entry entry = {.payload = raft_payload_copy(SLICE("12345"))};
    struct raft_message forwarded = MESSAGE(PROP, 2, 0, .entries = &entry, .entry_count = 1);
    subject_step(s, forwarded);
    assert_int_equal(subject_propose(s, 11), ERR_AGAIN);
    assert_int_equal(subject_propose(s, 5), ERR_OK);
    assert_int_equal(raft_step(s->raft, &forwarded), ERR_AGAIN);
    assert_int_equal(subject_status(s).last_index, 16);
    subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = 16));
    /* The first entry and an empty one always fit. */
    assert_int_equal(subject_propose(s, 11), ERR_OK);
    assert_int_equal(subject_propose(s, 0), ERR_OK);
    assert_int_equal(raft_unapplied_bytes(s->raft), 11);
    subject_step(s, MESSAGE(HEARTBEAT, 2, 5));
    assert_int_equal(raft_unapplied_bytes(s->raft), 0);
    raft_payload_unref(&entry.payload);
    subject_free(&s);
}

TEST(raft_leader, heartbeats_keep_their_interval)
{
    struct raft_config config = raft_config_default(1, 1);
    config.heartbeat_ticks = 3;
    struct subject *s = subject_new_leader("123", "23", &config);
    for (unsigned tick = 1; tick <= 12; tick++) {
        subject_tick(s, 1);
        assert_int_equal(s->sent_count, tick % 3 == 0 ? 2 : 0);
    }
    subject_free(&s);
}

TEST(raft_leader, a_leader_steps_down_after_a_whole_timeout_without_a_quorum)
{
    struct subject *s = subject_new_leader("123", "2", NULL);
    subject_tick(s, 10);
    subject_step(s, MESSAGE(HEARTBEAT_RESP, 3, 4));
    subject_tick(s, 19);
    assert_int_equal(raft_get_state(s->raft), RAFT_LEADER);
    subject_tick(s, 1);
    assert_int_equal(raft_get_state(s->raft), RAFT_FOLLOWER);
    assert_int_equal(s->sent_count, 0);
    subject_free(&s);
}

TEST(raft_leader, a_transfer_waits_for_the_whole_log_and_blocks_proposals_for_one_timeout)
{
    struct subject *s = subject_new_leader("123", "2", NULL);
    subject_tick(s, 5);
    raft_transfer_leader(s->raft, 3);
    subject_step(s, MESSAGE(APP_RESP, 3, 4, .index = 13));
    assert_null(subject_find(s, RAFT_MSG_TIMEOUT_NOW, 3));
    subject_step(s, MESSAGE(APP_RESP, 3, 4, .index = 14));
    assert_non_null(subject_find(s, RAFT_MSG_TIMEOUT_NOW, 3));
    subject_tick(s, 9);
    assert_false(raft_takes_proposals(s->raft));
    assert_int_equal(subject_propose_change(s, "v4"), ERR_AGAIN);
    subject_tick(s, 1);
    assert_true(raft_takes_proposals(s->raft));
    subject_free(&s);
}

TEST(raft_leader, a_transfer_is_aborted_by_one_to_the_leader_or_by_the_removal_of_its_target)
{
    struct subject *s = subject_new_leader("123", "2", NULL);
    raft_transfer_leader(s->raft, 3);
    raft_transfer_leader(s->raft, 1);
    assert_int_equal(subject_status(s).lead_transferee, RAFT_NONE);
    raft_transfer_leader(s->raft, 3);
    subject_apply_change(s, "v4");
    assert_int_equal(subject_status(s).lead_transferee, 3);
    subject_apply_change(s, "r3");
    assert_int_equal(subject_status(s).lead_transferee, RAFT_NONE);
    subject_free(&s);
}

TEST(raft_leader, a_removed_leader_hands_over_to_the_most_advanced_voter)
{
    struct subject *s = subject_new_leader("1234/5", "5", NULL);
    subject_step(s, MESSAGE(APP_RESP, 3, 4, .index = 13));
    subject_step(s, MESSAGE(APP_RESP, 4, 4, .index = 12));
    subject_apply_change(s, "r1");
    assert_false(raft_takes_proposals(s->raft));
    subject_tick(s, 10);
    assert_non_null(subject_find(s, RAFT_MSG_TIMEOUT_NOW, 3));
    subject_free(&s);
}

TEST(raft_leader, a_slow_election_does_not_shorten_the_time_until_the_first_quorum_check)
{
    struct subject *s = subject_new("123", NULL);
    subject_step(s, MESSAGE(TIMEOUT_NOW, 2, 3));
    subject_tick(s, 9);
    subject_step(s, MESSAGE(VOTE_RESP, 2, 4));
    subject_tick(s, 9);
    assert_int_equal(raft_get_state(s->raft), RAFT_LEADER);
    subject_free(&s);
}

TEST(raft_leader, entries_that_were_sent_to_an_unreachable_member_are_sent_again)
{
    struct subject *s = subject_new_leader("123", "23", NULL);
    assert_int_equal(subject_propose(s, 1), ERR_OK);
    subject_drain(s);
    raft_report_unreachable(s->raft, 2);
    subject_step(s, MESSAGE(HEARTBEAT_RESP, 2, 4));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 2).index, 14);
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 2).entry_count, 1);
    subject_free(&s);
}

TEST(raft_leader, a_released_payload_is_freed)
{
    struct subject *s = subject_new_leader("1", "", NULL);
    struct raft_payload *payload = raft_payload_copy(SLICE("abc"));
    assert_int_equal(raft_propose(s->raft, &payload, 1), ERR_OK);
    subject_drain(s);
    assert_int_equal(raft_release(s->raft, 15), 3);
    assert_int_equal(payload->refs, 1);
    raft_payload_unref(&payload);
    subject_free(&s);
}

TEST(raft_leader, the_largest_configuration_elects_commits_and_hands_over)
{
    struct raft_conf_state conf = {0};
    for (raft_id id = 1; id <= RAFT_MEMBERS_MAX; id++) {
        assert_true(raft_id_set_add(&conf.voters, id));
    }
    struct raft_config config = raft_config_default(1, 1);
    config.conf_state = &conf;
    struct subject *s = NEW(struct subject);
    assert_int_equal(raft_new(&config, NULL, &s->raft), ERR_OK);
    subject_elect(s);
    for (raft_id id = 2; id <= RAFT_MEMBERS_MAX; id++) {
        subject_step(s, MESSAGE(APP_RESP, id, 1, .index = 1));
        assert_int_equal(subject_status(s).applied, id > RAFT_MEMBERS_MAX / 2);
    }
    subject_apply_change(s, "l1");
    for (int i = 0; i < 10; i++) {
        subject_tick(s, 1);
    }
    assert_non_null(subject_find(s, RAFT_MSG_TIMEOUT_NOW, 2));
    subject_free(&s);
}

TEST(raft_leader, a_leader_whose_disk_is_slow_counts_itself_as_active)
{
    struct subject *s = subject_new("123", NULL);
    subject_step(s, MESSAGE(TIMEOUT_NOW, 2, 3));
    assert_int_equal(raft_step(s->raft, &MESSAGE(VOTE_RESP, 2, 4)), ERR_OK);
    assert_int_equal(raft_step(s->raft, &MESSAGE(HEARTBEAT_RESP, 2, 4)), ERR_OK);
    subject_tick(s, 10);
    assert_int_equal(raft_get_state(s->raft), RAFT_LEADER);
    subject_free(&s);
}
