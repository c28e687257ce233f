/* server/member_status/comparison_leader.c: when a leader checks the members' data, and how it counts hashes. */
#include "stage.h"

enum { OTHER = 1001, THIRD = 1003 };

static struct notice notice(void)
{
    return stage_sent(ANN, RAFT_MSG_HEARTBEAT)->extensions.notice;
}

static bool is_disputed(void)
{
    stage_ticks(1);
    return (notice().flags & NOTICE_DISPUTED) != 0;
}

/* The peer also repeats the report with each later response. */
static void report(enum who who, uint64_t flags, uint64_t hash)
{
    fake.of[who].extensions.report =
        (struct report){REPORT_PRESENT | flags, notice().check_id, hash};
    stage_send(who, (struct raft_message){.type = RAFT_MSG_HEARTBEAT_RESP, .term = stage.term});
}

static bool begins_check_within(unsigned ticks)
{
    uint64_t before = notice().check_id;
    for (; ticks > 0 && notice().check_id == before; ticks--) {
        stage_ticks(1);
    }
    return notice().check_id != before;
}

/* Returns the leader's hash. */
static uint64_t check(void)
{
    comparison_request_check(stage.server);
    assert_true(begins_check_within(4));
    stage_ticks(1);
    assert_int_equal(notice().verdict, 0);
    assert_int_equal(notice().check_index, stage_raft().last_index);
    return notice().hash;
}

/* Each letter is one of the leader, two voters and a learner. 'o' has the leader's hash, 'x' and 'y'
 * have others, and '-' has none. A capital letter is a copy of a leader's database. */
TEST(comparison_leader, the_verdict_needs_a_majority_of_voters_and_copies_count_only_if_all_agree)
{
    static const char *const cases[] = {"oo-x=o", "o-ox=o", "oxo-=o", "o--o=-", "oxxo=x", "oxyx=-",
                                        "ox-x=-", "oO-o=-", "oOO-=o", "ooX-=o", "oXx-=-", "Oo--=-",
                                        "Oxx-=x", "OOO-=o", "Oox-=-", "Ooo-=o"};
    stage_open_leader(3, "--on-inconsistency=report");
    stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *row = cases[i];
        uint64_t hashes[128] = {['o'] = check(), ['x'] = OTHER, ['y'] = THIRD};
        (void)member_status_report(stage.server, EVIDENCE_LIKE_MAJORITY, NULL);
        if (row[SELF] == 'O') {
            member_status_mark_leader_copy(stage.server);
        }
        for (enum who who = ANN; who <= CAT; who++) {
            report(who, strchr("OX", row[who]) != NULL ? REPORT_IS_COPY : 0,
                   hashes[row[who] | 0x20]);
        }
        report(EVE, 0, OTHER);
        assert_int_equal(is_disputed(), row[5] == '-' && strpbrk(row, "xX") != NULL);
        assert_int_equal(notice().verdict, hashes[(unsigned char)row[5]]);
        assert_int_equal(stage_state().data, row[5] == 'x' ? DATA_OUTVOTED : DATA_SOUND);
    }
    assert_int_equal(stage_metric("etcdc_server_data_checks_total"), ARRAY_LEN(cases));
    stage_close();
}

TEST(comparison_leader, a_leader_is_judged_only_with_its_own_hash_and_then_says_that_it_is_fenced)
{
    stage_open_leader(3, NULL);
    stage_stall_disk(true);
    assert_int_equal(check(), 0);
    report(ANN, REPORT_WANTS_CHECK, OTHER);
    report(BOB, 0, 0);
    assert_false(is_disputed());
    report(BOB, REPORT_WANTS_DATABASE, OTHER);
    assert_false(begins_check_within(3));
    assert_int_equal(stage_state().data, DATA_SOUND);
    stage_stall_disk(false);
    assert_false(begins_check_within(5)); /* A slow check is followed by a longer pause. */
    assert_int_equal(notice().flags, NOTICE_PRESENT | NOTICE_DIGEST_KNOWN | NOTICE_FENCED);
    assert_int_equal(stage_count(BOB, RAFT_MSG_SNAP), 0);
    stage_close();
}

TEST(comparison_leader, a_dispute_waits_for_the_voters_that_may_still_settle_it)
{
    stage_open_leader(3, NULL);
    assert_false(begins_check_within(10));
    (void)check();
    report(ANN, 0, OTHER);
    assert_false(is_disputed()); /* BOB has not heard of the check. */
    report(BOB, REPORT_WANTS_CHECK, 0);
    assert_true(begins_check_within(3));
    assert_false(is_disputed());
    report(ANN, 0, OTHER);
    report(BOB, REPORT_HASHING, 0);
    stage_ticks(290);
    assert_false(is_disputed());
    stage_ticks(10);
    assert_true(is_disputed());

    report(ANN, 0, 0); /* It has restarted. */
    assert_true(is_disputed());
    report(ANN, REPORT_SAME_DIGEST, 0);
    assert_false(is_disputed());

    (void)check();
    report(ANN, 0, OTHER);
    fake.of[BOB].is_silent = true;
    stage_ticks(17);
    assert_false(is_disputed());
    stage_ticks(2);
    assert_true(is_disputed());
    fake.of[BOB].is_silent = false;
    report(BOB, 0, 0);
    stage_change(RAFTPB_REMOVE_NODE, ANN);
    stage_ticks(1);
    assert_null(member_status_get(stage.server).inconsistency);
    stage_close();
}

TEST(comparison_leader, requests_for_checks_neither_hide_a_dispute_nor_interrupt_a_check)
{
    stage_open_leader(3, NULL);
    stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
    (void)check();
    report(ANN, REPORT_WANTS_CHECK, OTHER);
    report(BOB, REPORT_HASHING, 0);
    report(CAT, REPORT_WANTS_CHECK, 0);
    assert_false(begins_check_within(10));
    report(BOB, 0, THIRD);
    assert_true(is_disputed());
    stage_close();
}

TEST(comparison_leader, a_new_leader_checks_again_if_it_knows_of_a_dispute_or_has_a_copy)
{
    enum { NOTHING, DISPUTE, COPY, CAUSES };
    for (int cause = 0; cause < CAUSES; cause++) {
        stage_open_leader(3, NULL);
        report(ANN, 0, check());
        stage_ticks(1);
        fake.of[BOB].extensions.notice.flags |= cause == DISPUTE ? NOTICE_DISPUTED : 0;
        stage_elect(BOB);
        if (cause == COPY) {
            member_status_mark_leader_copy(stage.server);
        }
        stage_elect(SELF);
        stage_ticks(2);
        assert_int_equal(notice().check_id != 0, cause != NOTHING);
        fake.of[BOB].extensions.report =
            (struct report){REPORT_PRESENT, notice().check_id, notice().hash};
        stage_send(BOB,
                   (struct raft_message){.type = RAFT_MSG_HEARTBEAT_RESP, .term = stage.term - 1});
        stage_ticks(1);
        assert_int_equal(notice().verdict, 0);
        stage_close();
    }
}

TEST(comparison_leader, only_a_confirmed_leader_sends_its_database_and_only_on_request)
{
    stage_open_leader(3, NULL);
    uint64_t own = check();
    report(BOB, REPORT_WANTS_DATABASE | REPORT_FENCED, OTHER);
    report(BOB, REPORT_FENCED, OTHER);
    report(ANN, 0, own);
    stage_ticks(3);
    assert_true(comparison_is_member_fenced(stage.server, fake.of[BOB].id));
    assert_false(comparison_is_member_fenced(stage.server, fake.of[ANN].id));
    assert_int_equal(stage_count(BOB, RAFT_MSG_SNAP), 0);
    report(BOB, REPORT_WANTS_DATABASE, OTHER);
    stage_ticks(3);
    assert_int_equal(stage_count(BOB, RAFT_MSG_SNAP), 1);
    assert_int_equal(stage_count(ANN, RAFT_MSG_SNAP), 0);
    stage_close();
}

TEST(comparison_leader, a_restored_leader_takes_its_digest_from_the_first_confirmed_hash)
{
    stage_open_leader(3, NULL);
    uint64_t digest = notice().sample_digest;
    report(ANN, 0, check());
    stage_ticks(2);
    assert_int_equal(notice().sample_digest, digest);
    assert_int_equal(notice().sample_index, stage_raft().last_index);
    stage_stop();
    stage_restore();
    stage_start("--on-inconsistency=report");
    stage_elect(SELF);
    stage_ticks(1);
    report(ANN, 0, 0);
    for (int is_confirmed = 0; is_confirmed < 2; is_confirmed++) {
        uint64_t own = check();
        report(ANN, 0, is_confirmed ? own : OTHER);
        report(BOB, 0, OTHER);
        stage_ticks(1);
        assert_int_equal((notice().flags & NOTICE_DIGEST_KNOWN) != 0, is_confirmed);
        assert_int_equal(notice().sample_digest == own, is_confirmed);
        assert_int_equal(notice().digest, notice().sample_digest);
    }
    stage_close();
}

TEST(comparison_leader, the_last_voter_is_its_own_majority)
{
    stage_open_leader(2, "--on-inconsistency=report");
    (void)check();
    report(ANN, 0, OTHER);
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    assert_true(is_disputed());
    assert_int_equal(stage_state().data, DATA_OUTVOTED);
    stage_change(RAFTPB_REMOVE_NODE, ANN);
    stage_ticks(1);
    assert_null(member_status_get(stage.server).inconsistency);
    stage_close();
}
