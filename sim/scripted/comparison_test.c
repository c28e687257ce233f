/* server/member_status/comparison.c: what a follower concludes from its leader's digests and hashes. */
#include "stage.h"

enum { OTHER = 1001, THIRD = 1003 };

static struct notice *const notice = &fake.of[ANN].extensions.notice;

/* Returns the response to one more heartbeat. */
static struct report report(void)
{
    stage_heartbeat();
    return stage_sent(stage.leader, RAFT_MSG_HEARTBEAT_RESP)->extensions.report;
}

static bool reports(enum report_flag flag)
{
    return (report().flags & flag) != 0;
}

static bool holds_reads(void)
{
    return stage_submit(call_get("k"))->done == 0;
}

/* Begins a check at the last applied entry. Returns the member's hash, or 0 if it takes no part. */
static uint64_t check(uint64_t verdict)
{
    notice->check_id++;
    notice->check_index = stage.server->machine->applied;
    notice->hash = 0;
    notice->verdict = verdict;
    stage_heartbeat();
    return report().hash;
}

TEST(comparison, another_digest_holds_linearizable_reads_until_the_majority_confirms_the_data)
{
    stage_open_follower(3, NULL);
    assert_int_equal(report().flags, REPORT_PRESENT | REPORT_SAME_DIGEST);
    assert_false(holds_reads());
    assert_false(member_status_get(stage.server).suspects_difference);
    for (int round = 0; round < 2; round++) {
        stage.digest_offset = 1;
        assert_int_equal(report().flags, REPORT_PRESENT | REPORT_WANTS_CHECK);
        assert_true(member_status_get(stage.server).suspects_difference);
        assert_true(holds_reads());
        assert_string_equal(world_get(&stage.world, "k", true), "");
        uint64_t own = check(0);
        assert_true(holds_reads());
        notice->verdict = own;
        assert_int_equal(report().flags, REPORT_PRESENT);
        assert_false(holds_reads());

        /* The leader has the same keys, so its digest replaces the own one, once. */
        notice->hash = own;
        notice->digest = 77;
        stage.digest_offset = 0;
        stage_heartbeat();
        notice->digest = 78;
        assert_int_equal(report().flags, REPORT_PRESENT | REPORT_SAME_DIGEST);
        assert_int_equal(backend_digest(stage.server->machine->backend).sum, 77);
        assert_ends(stage_submit(call_put("other", "v")), STATUS_OK);
    }
    stage_close();
}

TEST(comparison, only_a_verdict_or_a_dispute_over_known_digests_fences)
{
    enum { OWN = 1, KNOWN = NOTICE_DIGEST_KNOWN, DISPUTED = NOTICE_DISPUTED };
    static const struct {
        uint64_t flags, leader, verdict;
        enum data_verdict result;
        bool wants_database;
    } cases[] = {
        {KNOWN, OTHER, 0, DATA_SOUND, false},
        {KNOWN | DISPUTED, 0, 0, DATA_SOUND, false},
        {DISPUTED, OTHER, 0, DATA_SOUND, false},
        {DISPUTED, OWN, 0, DATA_SOUND, false},
        {KNOWN | DISPUTED, OTHER, 0, DATA_DISSENTING, false},
        {KNOWN, OTHER, OWN, DATA_SOUND, false},
        {0, OWN, OTHER, DATA_OUTVOTED, false},
        {KNOWN, THIRD, OTHER, DATA_OUTVOTED, false},
        {KNOWN, OTHER, OTHER, DATA_OUTVOTED, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        stage_open_follower(3, "--on-inconsistency=resync");
        uint64_t digest = backend_digest(stage.server->machine->backend).sum;
        bool is_disputed = (cases[i].flags & DISPUTED) != 0;
        bool is_sound = cases[i].result == DATA_SOUND;
        stage.digest_offset = 1;
        notice->flags = NOTICE_PRESENT | cases[i].flags;
        notice->digest = 77;
        assert_true(reports(REPORT_WANTS_CHECK));
        uint64_t own = check(0);
        notice->hash = cases[i].leader == OWN ? own : cases[i].leader;
        notice->verdict = cases[i].verdict == OWN ? own : cases[i].verdict;
        assert_int_equal(reports(REPORT_FENCED), !is_sound);
        assert_int_equal(reports(REPORT_WANTS_DATABASE), cases[i].wants_database);
        assert_false(comparison_take_offer(stage.server));
        assert_int_equal(backend_digest(stage.server->machine->backend).sum, digest);
        assert_int_equal(stage_metric("etcdc_server_data_disputed"), is_disputed);
        assert_int_equal(stage_logged("and no majority of members agrees"), is_disputed);
        assert_int_equal(member_status_get(stage.server).inconsistency == NULL,
                         is_sound && !is_disputed);
        assert_true(member_status_get(stage.server).suspects_difference);

        stage_restart(NULL);
        assert_int_equal(stage_state().data, cases[i].result);
        assert_int_equal(member_status_get(stage.server).inconsistency == NULL, is_sound);
        assert_int_equal(stage_metric("etcdc_server_data_inconsistent"),
                         cases[i].result == DATA_OUTVOTED);
        stage_close();
    }
}

TEST(comparison, a_fenced_member_asks_each_new_leader_and_recovers_by_its_hash)
{
    stage_open_follower(3, NULL);
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_LEADER, NULL));
    stage_elect(ANN);
    assert_true(reports(REPORT_WANTS_CHECK));
    notice->hash = check(0);
    assert_false(reports(REPORT_FENCED));
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    assert_int_equal(stage_metric("etcdc_server_data_inconsistent"), 1);
    assert_true(reports(REPORT_FENCED));
    (void)check(notice->hash);
    assert_false(reports(REPORT_FENCED));
    stage_close();
}

TEST(comparison, a_member_hashes_only_if_its_vote_or_its_own_verdict_is_missing)
{
    stage_open_follower(3, NULL);
    uint64_t own = check(0);
    assert_int_not_equal(own, 0);
    assert_int_equal(check(OTHER), 0);
    assert_int_equal(report().flags, REPORT_PRESENT | REPORT_SAME_DIGEST);
    comparison_request_check(stage.server);
    assert_int_equal(check(own), own);
    assert_false(reports(REPORT_WANTS_CHECK));
    stage.digest_offset = 1; /* The running check covers this difference. */
    assert_false(reports(REPORT_WANTS_CHECK));
    assert_int_equal(check(own), own);
    notice->flags = NOTICE_PRESENT;
    assert_int_equal(check(own), own);

    /* A member that does not apply entries would never reach the check's entry. */
    comparison_set_resync_step(stage.server, RESYNC_READING);
    assert_int_equal(check(0), 0);
    assert_false(reports(REPORT_WANTS_CHECK));
    comparison_set_resync_step(stage.server, RESYNC_IDLE);
    assert_true(reports(REPORT_WANTS_CHECK));
    notice->check_id++;
    notice->check_index = 0;
    assert_false(reports(REPORT_HASHING));
    stage_close();
}

TEST(comparison, a_member_is_not_judged_before_it_has_hashed_the_entry_of_the_check)
{
    stage_open_follower(3, NULL);
    assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
    raft_index before_compaction = stage.server->machine->applied;
    assert_ends(stage_submit(call_compact(2, false)), STATUS_OK);
    *notice = (struct notice){.flags = notice->flags, .check_id = 1, .check_index = 100};
    stage_heartbeat();
    notice->verdict = OTHER;
    assert_int_equal(report().flags, REPORT_PRESENT | REPORT_SAME_DIGEST | REPORT_HASHING);
    comparison_request_check(stage.server);
    notice->check_id++;
    notice->check_index = before_compaction;
    stage_heartbeat();
    assert_int_equal(report().flags, REPORT_PRESENT | REPORT_SAME_DIGEST | REPORT_WANTS_CHECK);
    stage_close();
}

TEST(comparison, a_lagging_member_compares_its_first_sample_before_the_next_read)
{
    stage_open_follower(3, NULL);
    stage.applied_ahead = 1;
    stage.digest_offset = 1;
    stage_heartbeat();
    stage.applied_ahead = 2;
    stage_heartbeat();
    assert_false(holds_reads());
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_true(holds_reads());
    stage_close();
}

TEST(comparison, reads_wait_for_a_recent_digest_whenever_the_leader_may_be_another_process)
{
    enum { RECONNECT, INCARNATION, TERM, CAUSES };
    stage_open_follower(3, NULL);
    for (int cause = 0; cause < CAUSES; cause++) {
        stage_ticks(10);
        stage.applied_ahead = -1;
        stage_heartbeat();
        assert_false(holds_reads());
        if (cause == RECONNECT) {
            stage_reconnect(ANN);
            assert_true(holds_reads());
        }
        notice->incarnation += cause == INCARNATION;
        stage.term += cause == TERM;
        stage_heartbeat();
        assert_true(holds_reads());
        stage.applied_ahead = 0;
        stage_heartbeat();
        assert_false(holds_reads());
    }
    stage.applied_ahead = -1;
    stage_ticks(1);
    stage_reconnect(ANN);
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    stage.applied_ahead = -2;
    stage_ticks(9);
    assert_true(holds_reads());
    stage_ticks(1);
    assert_false(holds_reads());
    stage_close();
}

TEST(comparison, reads_do_not_wait_for_a_leader_that_has_no_usable_digest)
{
    static const uint64_t flags[] = {0, NOTICE_PRESENT,
                                     NOTICE_PRESENT | NOTICE_DIGEST_KNOWN | NOTICE_FENCED};
    static const uint64_t responses[] = {0, REPORT_PRESENT | REPORT_WANTS_CHECK, REPORT_PRESENT};
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        stage_open_follower(3, NULL);
        stage.digest_offset = 1;
        notice->flags = flags[i];
        stage_reconnect(ANN);
        assert_int_equal(report().flags, responses[i]);
        assert_false(holds_reads());
        stage_ticks(1);
        fake.of[ANN].family = PEER_UPSTREAM;
        stage_reconnect(ANN);
        assert_false(holds_reads());
        stage_close();
    }
}

TEST(comparison, a_deposed_leaders_notice_is_ignored_and_a_member_that_only_reports_serves)
{
    stage_open_follower(3, "--on-inconsistency=report");
    fake.of[BOB].extensions.notice.flags |= NOTICE_DISPUTED;
    stage_send(BOB, (struct raft_message){.type = RAFT_MSG_HEARTBEAT, .term = stage.term - 1});
    assert_null(member_status_get(stage.server).inconsistency);
    comparison_set_differing_upstream(stage.server, fake.of[BOB].id);
    assert_int_equal(stage_metric("etcdc_server_data_disputed"), 1);
    stage.digest_offset = 1;
    (void)check(OTHER);
    assert_int_equal(stage_state().data, DATA_OUTVOTED);
    assert_false(holds_reads());
    stage_close();
}

TEST(comparison, a_copied_database_says_so_across_restarts_until_a_majority_confirms_it)
{
    stage_open_follower(3, NULL);
    uint64_t own = check(0);
    stage.digest_offset = 1;
    notice->verdict = OTHER;
    assert_true(reports(REPORT_FENCED));
    member_status_mark_leader_copy(stage.server);
    member_status_on_install(stage.server);
    assert_false(member_status_get(stage.server).suspects_difference);
    stage.digest_offset = 0;
    const uint64_t copy = REPORT_PRESENT | REPORT_SAME_DIGEST | REPORT_WANTS_CHECK | REPORT_IS_COPY;
    assert_int_equal(report().flags, copy);
    for (int round = 0; round < 2; round++) {
        notice->check_id = 0;
        stage_restart(NULL);
        stage_elect(ANN);
        assert_int_equal(report().flags, copy);
        (void)check(own);
        stage_restart(NULL);
        stage_elect(ANN);
        assert_false(reports(REPORT_IS_COPY));
        member_status_mark_leader_copy(stage.server);
    }
    stage_close();
}

TEST(comparison, a_verdict_for_the_old_data_does_not_confirm_the_copy_that_is_being_installed)
{
    stage_open_follower(3, NULL);
    uint64_t own = check(0);
    member_status_mark_leader_copy(stage.server);
    notice->hash = OTHER;
    notice->verdict = own;
    stage_heartbeat();
    member_status_on_install(stage.server);
    assert_true(reports(REPORT_IS_COPY));
    (void)check(own);
    assert_false(reports(REPORT_IS_COPY));
    stage_close();
}

TEST(comparison, the_leaders_digest_is_adopted_also_while_an_entry_is_half_applied)
{
    uint64_t sums[2];
    for (int is_half = 0; is_half < 2; is_half++) {
        stage_open_follower(3, NULL);
        for (char key[] = "a"; key[0] < 'z'; key[0]++) {
            assert_ends(stage_submit(call_put(key, "v")), STATUS_OK);
        }
        stage.digest_offset = 1;
        assert_true(reports(REPORT_WANTS_CHECK));
        uint64_t own = check(0);
        stage_half_apply(call_delete_range("a", "z", false));
        if (!is_half) {
            stage_finish_apply();
        }
        notice->verdict = notice->hash = own;
        notice->digest = 77;
        stage_heartbeat();
        stage_finish_apply();
        stage_restart(NULL);
        sums[is_half] = backend_digest(stage.server->machine->backend).sum;
        stage_close();
    }
    assert_int_equal(sums[0], sums[1]);
}
