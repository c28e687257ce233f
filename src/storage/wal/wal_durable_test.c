/* What is on the disk, and stays there after a power failure, once a call has returned. */
#include "storage/wal/wal_sim_fixture.h"

static void save(struct wal_world *w, struct wal_write write)
{
    struct wal_pending pending = {.world = w, .write = write};
    pending.write.done = wal_pending_done;
    wal_append(w->wal, &pending.write);
    wal_sim_drain(w);
    assert_int_not_equal(pending.order, 0);
}

static raft_index durable_commit(struct wal_world *w, struct wal_position start)
{
    struct wal_contents contents = wal_sim_read_durable(w, start);
    raft_index commit = contents.hard_state.commit;
    wal_contents_fini(&contents);
    return commit;
}

TEST(wal_durable, new_directories_are_durable_with_all_their_parents)
{
    static const char *const cases[] = {"/a/b/c", "a/b/c", "a"};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct disk *disk = sim_disk_new();
        assert_int_equal(wal_create_dir(disk, cases[i], NULL), ERR_OK);
        sim_disk_crash(disk, SIM_CRASH_LOSE, 1);
        assert_true(disk_exists(disk, cases[i]));
        sim_disk_free(&disk);
    }
}

TEST(wal_durable, a_purge_is_durable)
{
    struct wal_world w = wal_sim_new("f1.1 s5.2");
    size_t removed;
    wal_sim_open(&w, (struct wal_position){5, 2});
    assert_int_equal(wal_purge(w.env->disk, w.dir, 1, &removed, NULL), ERR_OK);
    sim_disk_crash(w.env->disk, SIM_CRASH_LOSE, 1);
    assert_false(disk_exists(w.env->disk, WAL_SIM_FIRST));
    wal_sim_fini(&w);
}

TEST(wal_durable, a_snapshot_record_a_batch_with_entries_and_a_close_are_synced)
{
    struct wal_world w = wal_sim_new("");
    struct wal_pending batch[3];
    wal_sim_open(&w, WAL_ORIGIN);
    wal_world_submit(&w, &batch[0], 1, 1, 1, 10);
    wal_world_submit(&w, &batch[1], 2, 3, 1, 10);
    wal_world_submit(&w, &batch[2], 5, 0, 1, 0);
    for (size_t i = 0; i < ARRAY_LEN(batch); i++) {
        wal_world_wait(&w, &batch[i]);
    }
    assert_int_equal(durable_commit(&w, WAL_ORIGIN), 4);
    wal_world_save_snapshot(&w, 9, 1);
    assert_int_equal(durable_commit(&w, (struct wal_position){9, 1}), 4);
    wal_defer_state(w.wal, &(struct raft_hard_state){.term = 1, .commit = 9});
    wal_close(&w.wal);
    assert_int_equal(durable_commit(&w, WAL_ORIGIN), 9);
    wal_sim_fini(&w);
}

TEST(wal_durable, a_deferred_state_never_replaces_a_newer_one)
{
    struct wal_world w = wal_sim_new("");
    wal_sim_open(&w, WAL_ORIGIN);
    wal_defer_state(w.wal, &(struct raft_hard_state){.term = 1});
    wal_world_append(&w, 1, 2, 2, 10);
    wal_world_save_snapshot(&w, 1, 2);
    wal_close(&w.wal);
    assert_int_equal(durable_commit(&w, WAL_ORIGIN), 2);
    wal_sim_fini(&w);
}

TEST(wal_durable, a_new_segment_repeats_the_metadata_and_any_hard_state_that_is_not_empty)
{
    static const struct raft_hard_state cases[] = {{.term = 1}, {.vote = 1}, {.commit = 1}, {0}};
    struct raft_entry entry = {.index = 1, .term = 1, .payload = raft_payload_new(WAL_SMALL)};
    memset(entry.payload->bytes, 1, WAL_SMALL);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (int restarts = 0; restarts <= 1; restarts++) {
            struct wal_world w = wal_sim_new("");
            wal_sim_open(&w, WAL_ORIGIN);
            save(&w, (struct wal_write){.has_hard_state = true, .hard_state = cases[i]});
            if (restarts) {
                wal_close(&w.wal);
                wal_sim_open(&w, WAL_ORIGIN);
            }
            save(&w,
                 (struct wal_write){.entries = &entry, .entry_count = 1, .has_hard_state = true});
            wal_world_save_snapshot(&w, 2, 1);
            struct wal_contents contents = wal_sim_read_durable(&w, (struct wal_position){2, 1});
            assert_int_equal(contents.has_hard_state, i + 1 < ARRAY_LEN(cases));
            assert_memory_equal(&contents.hard_state, &cases[i], sizeof(cases[i]));
            assert_true(slice_eq_str(buf_slice(&contents.metadata), "meta"));
            wal_contents_fini(&contents);
            wal_sim_fini(&w);
        }
    }
    raft_payload_unref(&entry.payload);
}

TEST(wal_durable, the_record_of_an_overtaken_snapshot_is_omitted)
{
    struct wal_world w = wal_sim_new("");
    struct raft_conf_state conf;
    wal_sim_open(&w, WAL_ORIGIN);
    wal_world_save_snapshot(&w, 9, 1);
    wal_world_save_snapshot(&w, 5, 1);
    assert_int_equal(wal_snapshot_conf_state(w.env->disk, w.dir, 9, &conf, NULL), ERR_OK);
    assert_int_equal(wal_snapshot_conf_state(w.env->disk, w.dir, 5, &conf, NULL), ERR_NOT_FOUND);
    wal_sim_fini(&w);
}

TEST(wal_durable, the_copy_of_a_torn_segment_is_exact_and_durable)
{
    struct wal_world w = wal_sim_new("e1.1");
    struct buf torn = wal_world_read_file(&w, WAL_SIM_FIRST);
    size_t rest = ((size_t)2 << 20) + 8; /* It is copied in three pieces. */
    uint8_t *tail = memset(buf_extend(&torn, rest), 0, rest);
    put_le64(tail, 64);
    tail[rest / 2] = 1;
    wal_world_write_file(&w, WAL_SIM_FIRST, buf_slice(&torn));
    wal_sim_open(&w, WAL_ORIGIN);
    sim_disk_crash(w.env->disk, SIM_CRASH_LOSE, 1);
    struct buf copy = wal_world_read_file(&w, WAL_SIM_FIRST ".broken");
    assert_true(slice_eq(buf_slice(&copy), buf_slice(&torn)));
    buf_fini(&copy);
    buf_fini(&torn);
    wal_sim_fini(&w);
}

TEST(wal_durable, opening_erases_stray_sectors_anywhere_after_the_last_record)
{
    enum { SEGMENT_BYTES = 1 << 20, PAGE_BYTES = 4096 };
    static const struct {
        uint64_t size, stray;
    } cases[] = {{SEGMENT_BYTES, PAGE_BYTES},
                 {SEGMENT_BYTES / 2, PAGE_BYTES},
                 {SEGMENT_BYTES, SEGMENT_BYTES - PAGE_BYTES}};
    static const uint8_t zeros[PAGE_BYTES];
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct wal_world w = wal_sim_new("e1.1");
        struct wal_contents contents;
        struct file *file = NULL;
        uint8_t page[PAGE_BYTES];
        memset(page, 'x', sizeof(page));
        assert_int_equal(disk_open(w.env->disk, WAL_SIM_FIRST, FILE_READ | FILE_WRITE, &file, NULL),
                         ERR_OK);
        assert_int_equal(file_pwrite(file, page, sizeof(page), cases[i].stray, NULL), ERR_OK);
        assert_int_equal(file_pwrite(file, zeros, sizeof(zeros), SEGMENT_BYTES / 3, NULL), ERR_OK);
        assert_int_equal(file_truncate(file, cases[i].size, NULL), ERR_OK);
        wal_world_open(&w, SEGMENT_BYTES, WAL_ORIGIN, &contents);
        assert_int_equal(file_pread_all(file, page, sizeof(page), cases[i].stray, NULL), ERR_OK);
        assert_memory_equal(page, zeros, sizeof(page));
        assert_int_equal(sim_disk_digest(w.env->disk), sim_disk_digest_durable(w.env->disk));
        file_close(&file);
        wal_contents_fini(&contents);
        wal_sim_fini(&w);
    }
}

static void add_sync(uint64_t sync_ns, uint64_t bytes, void *ctx)
{
    struct wal_stats *reported = ctx;
    reported->syncs++;
    reported->bytes += bytes;
}

TEST(wal_durable, each_sync_is_reported_and_unsafe_no_fsync_makes_none)
{
    for (int is_unsafe = 0; is_unsafe <= 1; is_unsafe++) {
        struct wal_world w = wal_sim_new("");
        struct wal_stats reported = {0};
        struct wal_stats stats;
        struct wal_contents contents;
        struct wal_config config = {.env = w.env,
                                    .dir = w.dir,
                                    .segment_bytes = WAL_SMALL,
                                    .unsafe_no_fsync = is_unsafe,
                                    .synced = add_sync,
                                    .ctx = &reported};
        assert_int_equal(wal_open(&config, WAL_ORIGIN, &w.wal, &contents, NULL), ERR_OK);
        uint64_t before = wal__tail_offset(w.wal);
        wal_world_append(&w, 1, 1, 1, 10);
        wal_world_append(&w, 2, 1, 1, 10);
        wal_stats(w.wal, &stats);
        assert_int_equal(stats.appends, 2);
        assert_int_equal(stats.bytes, wal__tail_offset(w.wal) - before);
        assert_int_equal(reported.syncs, is_unsafe ? 0 : 2);
        assert_int_equal(reported.bytes, is_unsafe ? 0 : stats.bytes);
        wal_contents_fini(&contents);
        wal_sim_fini(&w);
    }
}

TEST(wal_durable, a_cut_trims_the_old_segment_and_syncs_the_head_of_the_new_one)
{
    struct wal_world w = wal_sim_new("");
    struct raft_entry entry = {.index = 1, .term = 1, .payload = raft_payload_new(WAL_SMALL)};
    memset(entry.payload->bytes, 1, WAL_SMALL);
    wal_sim_open(&w, WAL_ORIGIN);
    save(&w, (struct wal_write){.entries = &entry, .entry_count = 1, .must_sync = false});
    sim_disk_crash(w.env->disk, SIM_CRASH_LOSE, 1);
    assert_in_range(wal_sim_size(&w, WAL_SIM_FIRST), WAL_SMALL, WAL_SMALL + WAL_SECTOR_BYTES);
    struct buf next = wal_world_read_file(&w, "/wal/0000000000000001-0000000000000002.wal");
    assert_int_not_equal(get_le64(next.data), 0);
    buf_fini(&next);
    raft_payload_unref(&entry.payload);
    wal_sim_fini(&w);
}
