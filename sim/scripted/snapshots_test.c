/* server/background/snapshots/install.c and datadir/recover.c: the snapshots of upstream 3.8, which have no v2 store. */
#include "stage.h"

#include "server/background/background.h"
#include "server/background/snapshots/snapshots.h"
#include "storage/snap.h"

#define SNAP_DIR "/data/member/snap"

/* Runs the same cluster further than a new stage does. CAT becomes a learner, and DAN is removed. */
static struct raft_snapshot *make_later_state(struct buf *database)
{
    stage_open_follower(3, NULL);
    stage_change(RAFTPB_ADD_LEARNER_NODE, DAN);
    stage_change(RAFTPB_REMOVE_NODE, DAN);
    stage_change(RAFTPB_ADD_LEARNER_NODE, CAT);
    stage_publish(CAT);
    stage_append(RAFT_ENTRY_NORMAL,
                 server__encode_version(stage.server, (char[]){"3.7.0"}, ENTRY_V3_METADATA));
    const struct machine *machine = stage.server->machine;
    struct raft_snapshot *snapshot =
        raft_snapshot_new(machine->applied, machine->applied_term, &machine->conf_state, NULL);
    stage_stop();
    assert_int_equal(disk_read_file(stage.disk, SNAP_DIR "/db", (size_t)1 << 30, database, NULL),
                     ERR_OK);
    stage_close();
    return snapshot;
}

static void assert_later_state(const struct raft_snapshot *snapshot)
{
    const struct member_set *members = server_members(stage.server);
    assert_true(stage.server->machine->applied >= snapshot->index);
    assert_int_equal(member_set_count(members), 4);
    assert_true(member_set_find(members, fake.of[CAT].id)->is_learner);
    assert_string_equal(member_set_find(members, fake.of[CAT].id)->name, "m3");
    assert_true(member_set_is_removed(members, fake.of[DAN].id));
    assert_string_equal(member_set_cluster_version(members), "3.7.0");
}

TEST(snapshots, one_without_a_v2_store_is_installed_and_a_member_starts_from_it_whoever_saved_it)
{
    enum { SAVED_HERE, SAVED_BY_3_7, SAVED_BY_3_8 };
    struct buf database = {0};
    struct arena arena;
    arena_init(&arena);
    struct raft_snapshot *snapshot = make_later_state(&database);
    const struct snap empty = {
        .index = snapshot->index, .term = snapshot->term, .conf_state = snapshot->conf_state};
    const char *file =
        arena_printf(&arena, SNAP_DIR "/%s", snap_name(&arena, empty.term, empty.index));
    for (int saver = SAVED_HERE; saver <= SAVED_BY_3_8; saver++) {
        stage_open_follower(3, "--snapshot-count=1"); /* An older file stays behind. */
        fake.of[ANN].family = PEER_UPSTREAM;
        const char *received = server__received_database(stage.config, snapshot->index, &arena);
        assert_int_equal(disk_write_file(stage.disk, received, buf_slice(&database), NULL), ERR_OK);
        fake.options.hooks.snapshot(stage.server, &(struct raft_message){.type = RAFT_MSG_SNAP,
                                                                         .from = fake.of[ANN].id,
                                                                         .to = fake.of[SELF].id,
                                                                         .term = stage.term,
                                                                         .snapshot = snapshot});
        stage_ticks(5);
        assert_string_equal(stage.last_words.text, "");
        assert_later_state(snapshot);
        stage_stop();
        if (saver != SAVED_HERE) {
            assert_int_equal(disk_unlink(stage.disk, file, NULL), ERR_OK);
        }
        if (saver == SAVED_BY_3_7) {
            assert_int_equal(snap_save(stage.disk, SNAP_DIR, &empty, NULL), ERR_OK);
        }
        stage_start(NULL);
        assert_later_state(snapshot);
        assert_int_equal(stage_logged("recovered from the database"), saver != SAVED_HERE);
        stage_close();
    }
    raft_snapshot_unref(&snapshot);
    arena_fini(&arena);
    buf_fini(&database);
}
