/* server/member_status/member_status.c: what a member stores about its state, and how it acts on it. */
#include "stage.h"

#include "datadir/rollback.h"
#include "datadir/state_file.h"
#include "server/member_status/member_status_priv.h"

#define MARK "/data/member/rolled-back"

TEST(member_status, an_unreadable_or_unknown_verdict_fences_until_an_operator_chooses_the_data)
{
    const struct slice contents[] = {SLICE("\1"), SLICE("\7\1"), SLICE_EMPTY};
    for (size_t i = 0; i < ARRAY_LEN(contents); i++) {
        stage_open_follower(3, NULL);
        state_file_store_now(stage.server->member_status->file, contents[i]);
        if (contents[i].len == 0) {
            assert_true(sim_disk_flip(stage.disk, "/data/member/standing", 0, 0));
        }
        stage_restart(NULL);
        assert_int_equal(stage_state().data, DATA_UNVERIFIED);
        assert_true(stage.server->member_status->is_leader_copy);
        assert_non_null(strstr(member_status_get(stage.server).inconsistency, "member/standing"));
        assert_ends(stage_submit(call_get("k")), STATUS_FENCED);
        stage_stop();
        if (i == 0) {
            stage_restore();
            assert_int_equal(
                disk_rename(stage.disk, "/old/member/standing", "/data/member/standing", NULL),
                ERR_OK);
        }
        stage_start(i == 0 ? NULL : "--force-new-cluster");
        assert_int_equal(stage_state().data, DATA_SOUND);
        stage_close();
    }
}

TEST(member_status, a_fenced_member_campaigns_only_after_three_election_timeouts_without_a_leader)
{
    stage_open_follower(3, NULL);
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    assert_false(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    stage_send(ANN, (struct raft_message){.type = RAFT_MSG_TIMEOUT_NOW, .term = stage.term});
    fake.of[ANN].is_silent = true;
    stage_ticks(29);
    assert_int_equal(stage_count(BOB, RAFT_MSG_PRE_VOTE) + stage_count(BOB, RAFT_MSG_VOTE), 0);
    stage_ticks(25);
    assert_true(stage_count(BOB, RAFT_MSG_PRE_VOTE) > 0);
    stage_close();
}

TEST(member_status, a_removed_member_stays_removed_after_a_restart)
{
    stage_open_follower(3, "--snapshot-count=1");
    stage_change(RAFTPB_REMOVE_NODE, SELF);
    stage_restart(NULL);
    assert_int_equal(stage_state().phase, PHASE_REMOVED);
    stage_close();
}

static uint64_t mark_size(void)
{
    struct buf mark = {0};
    assert_int_equal(disk_read_file(stage.disk, MARK, 9999, &mark, NULL), ERR_OK);
    uint64_t size = mark.len;
    buf_fini(&mark);
    return size;
}

TEST(member_status, an_exit_binds_its_mark_to_the_wal_unless_a_write_hangs_for_two_seconds)
{
    for (int hangs = 0; hangs < 2; hangs++) {
        stage_open_follower(3, NULL);
        stage_stall_disk(true);
        stage_append(RAFT_ENTRY_NORMAL, NULL);
        assert_true(member_status_report(stage.server, EVIDENCE_LOST_ENTRIES, "the evidence"));
        uint64_t unbound = mark_size();
        stage_ticks(19);
        stage_stall_disk(hangs);
        stage_ticks(2);
        assert_non_null(strstr(stage.last_words.text, "the evidence"));
        assert_int_equal(mark_size() > unbound, !hangs);
        stage_close();
    }
}

TEST(member_status, a_marked_member_takes_part_only_after_a_read_index_below_its_lost_entry)
{
    const struct rollback_mark mark = {SIDE_FILE_ROLLED_BACK, "the evidence", 50};
    for (raft_index index = 49; index <= 50; index++) {
        stage_open_follower(3, NULL);
        assert_int_equal(rollback_mark(stage.config, stage.disk, &mark, true, NULL), ERR_OK);
        stage_restart(NULL);
        stage.drops_reads = true;
        stage_ticks(60);
        assert_int_equal(stage_count(BOB, RAFT_MSG_PRE_VOTE), 0);
        assert_int_equal(stage_logged("delete member/rolled-back"), 1);
        const struct raft_message vote = {.type = RAFT_MSG_VOTE, .term = 9};
        assert_false(stage_admits(BOB, vote));
        assert_false(
            stage_admits(BOB, (struct raft_message){.type = RAFT_MSG_HEARTBEAT, .term = 9}));
        stage_send(BOB,
                   (struct raft_message){.type = RAFT_MSG_READ_INDEX_RESP, .term = 9, .index = 1});
        assert_int_equal(stage_state().phase, PHASE_MARKED);
        stage_grant_read(BOB, 9, index);
        assert_int_equal(stage_state().phase, index < 50 ? PHASE_ACTIVE : PHASE_ROLLED_BACK);
        assert_int_equal(stage_admits(BOB, vote), index < 50);
        assert_int_equal(disk_exists(stage.disk, MARK), index >= 50);
        stage_close();
    }
}

TEST(member_status, a_removed_leader_exits_only_after_a_voter_has_reported_the_removal)
{
    stage_open_leader(3, NULL);
    stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
    stage_change(RAFTPB_REMOVE_NODE, SELF);
    fake.options.hooks.removed(stage.server, fake.of[CAT].id);
    stage_ticks(15);
    assert_int_equal(stage_logged("permanently removed"), 0);
    fake.options.hooks.removed(stage.server, fake.of[ANN].id);
    stage_ticks(1);
    assert_int_equal(stage_logged("permanently removed"), 1);
    stage_close();
}
