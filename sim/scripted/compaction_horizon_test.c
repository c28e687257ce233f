/* server/runtime/compaction_horizon.c */
#include "stage.h"

#include <stdio.h>

/* Adds two revisions. */
static void write_and_compact(int revision)
{
    char json[32];
    snprintf(json, sizeof(json), "{'revision':%d}", revision);
    (void)stage_submit(call_put("k", "v"));
    (void)stage_submit(call_put("k", "v"));
    (void)stage_submit(CALL(COMPACT, compaction, json));
}

static int64_t horizon_after(unsigned seconds)
{
    stage_ticks(10 * seconds);
    return server_compaction_horizon(stage.server);
}

TEST(compaction_horizon, a_compaction_counts_before_it_is_applied)
{
    stage_open_follower(3, NULL);
    stage_stall_disk(true);
    assert_int_equal(horizon_after(0), 0);
    write_and_compact(3);
    assert_int_equal(mvcc_revision(stage.server->machine->mvcc), 1);
    assert_int_equal(horizon_after(0), 3);
    stage_stall_disk(false);
    stage_close();
}

TEST(compaction_horizon, a_regular_compaction_counts_while_it_is_due)
{
    for (int revision = 3; revision <= 4; revision++) {
        stage_open_follower(3, NULL);
        write_and_compact(2);
        assert_int_equal(horizon_after(10), 2);
        write_and_compact(revision);
        assert_int_equal(horizon_after(6), revision);
        assert_int_equal(horizon_after(2), revision == 3 ? 5 : INT64_MAX);
        assert_int_equal(horizon_after(11), INT64_MAX);
        assert_int_equal(horizon_after(4), revision);
        stage_close();
    }
}
