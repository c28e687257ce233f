/* server/background/integrity/safety_copy.c: the fate of the copy that a restored member writes before a compaction. */
#include "stage.h"

#define SNAP_DIR "/data/member/snap"

static void count_kept(const char *name, void *count)
{
    *(unsigned *)count += slice_starts(slice_str(name), SLICE("db.replaced-"));
}

/* Lets a majority confirm the member's present data. */
static void confirm_data(void)
{
    struct notice *notice = &fake.of[ANN].extensions.notice;
    notice->check_id++;
    notice->check_index = stage.server->machine->applied;
    stage_ticks(2);
    notice->verdict = stage_sent(ANN, RAFT_MSG_HEARTBEAT_RESP)->extensions.report.hash;
    assert_int_not_equal(notice->verdict, 0);
    stage_ticks(2);
}

TEST(safety_copy, a_verdict_after_a_restart_deletes_it_unless_a_snapshot_has_replaced_the_data)
{
    for (unsigned is_replaced = 0; is_replaced < 2; is_replaced++) {
        unsigned kept = 0;
        stage_open_follower(3, NULL);
        assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
        stage_stop();
        stage_restore();
        stage_start(NULL);
        stage_elect(ANN);
        /* A Compaction at revision 2. */
        stage_append(RAFT_ENTRY_NORMAL, raft_payload_copy(SLICE("\x3a\x02\x08\x02")));
        stage_ticks(2);
        assert_true(disk_exists(stage.disk, SNAP_DIR "/db.unconfirmed"));
        if (is_replaced) { /* The mark is all that remains of an installation that the next start completes. */
            member_status_mark_leader_copy(stage.server);
        }
        stage_restart(NULL);
        stage_elect(ANN);
        confirm_data();
        assert_false(disk_exists(stage.disk, SNAP_DIR "/db.unconfirmed"));
        assert_int_equal(disk_list(stage.disk, SNAP_DIR, count_kept, &kept, NULL), ERR_OK);
        assert_int_equal(kept, is_replaced);
        stage_close();
    }
}
