/* How much disk space a log holds in advance. */
#include "storage/wal/wal_log.h"
#include "storage/wal/wal_sim_fixture.h"

#define SECOND "/wal/0000000000000001-0000000000000001.wal"

struct sized_ops {
    struct disk_ops ops; /* first, so that a file leads here */
    uint64_t capacity;
};

static uint64_t sized_system_bytes(struct file *file)
{
    return ((const struct sized_ops *)file->disk->ops)->capacity;
}

TEST(wal_allocation, only_a_file_system_that_is_known_to_be_small_gets_short_segments)
{
    static const struct {
        uint64_t capacity, requested, expected;
    } cases[] = {
        {0, WAL_SEGMENT_BYTES, WAL_SEGMENT_BYTES},
        {3 * WAL_SEGMENT_BYTES, WAL_SEGMENT_BYTES, WAL_SEGMENT_BYTES},
        {2 * WAL_SEGMENT_BYTES, WAL_SEGMENT_BYTES, WAL_SEGMENT_BYTES / 8},
        {2 * WAL_SEGMENT_BYTES, WAL_SMALL, WAL_SMALL},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (int is_moved = 0; is_moved <= 1; is_moved++) { /* from a large file system */
            struct wal_world w = wal_sim_new(NULL);
            struct sized_ops sized = {*w.env->disk->ops, is_moved ? 0 : cases[i].capacity};
            struct wal_contents contents;
            bool is_small = cases[i].expected < cases[i].requested;
            sized.ops.system_bytes = sized_system_bytes;
            w.env->disk->ops = &sized.ops;
            wal_world_create(&w, cases[i].requested);
            sized.capacity = cases[i].capacity;
            wal_world_open(&w, cases[i].requested, WAL_ORIGIN, &contents);
            assert_int_equal(wal_is_on_small_system(w.wal), is_small);
            assert_int_equal(wal_sim_size(&w, WAL_SIM_FIRST),
                             cases[i].expected +
                                 (is_small && is_moved ? wal__tail_offset(w.wal) : 0));
            wal_contents_fini(&contents);
            wal_sim_fini(&w);
        }
    }
}

struct releasing_ops {
    struct disk_ops ops; /* first, so that a file leads here */
    uint64_t *released;
};

static void note_release(struct file *file, uint64_t len)
{
    *((const struct releasing_ops *)file->disk->ops)->released = len;
}

TEST(wal_allocation, only_a_large_batch_releases_the_page_cache_and_only_up_to_the_tail)
{
    uint64_t released = 0;
    struct wal_world w = wal_sim_new(NULL);
    struct releasing_ops releasing = {*w.env->disk->ops, &released};
    struct wal_contents contents;
    releasing.ops.release_cache = note_release;
    w.env->disk->ops = &releasing.ops;
    wal_world_open_new(&w, 16 * WAL_SMALL);
    released = 0; /* Opening releases the cache too. */
    for (raft_index index = 1; index <= 20; index++) {
        wal_world_append(&w, index, 1, 1, 6000);
    }
    assert_int_equal(released, 0);
    wal_world_append(&w, 21, 20, 1, 6000);
    assert_int_equal(released, wal__tail_offset(w.wal));
    wal_world_reopen(&w, 16 * WAL_SMALL, WAL_ORIGIN, &contents);
    wal_check_entries(&contents, 1, 40);
    wal_contents_fini(&contents);
    wal_sim_fini(&w);
}

static void give_back(struct wal_world *w, uint64_t bytes)
{
    wal_give_back(w->wal, bytes);
    wal_sim_drain(w);
}

TEST(wal_allocation, space_is_given_back_from_the_tail_first_and_only_while_idle)
{
    struct wal_world w = wal_sim_new("f1.1");
    struct wal_pending pending;
    wal_sim_open(&w, WAL_ORIGIN);
    wal_world_submit(&w, &pending, 1, 1, 1, 10);
    sim_env_delay_jobs(w.env, NS_PER_SEC);
    wal_give_back(w.wal, 1000);
    wal_world_wait(&w, &pending);
    give_back(&w, 1000); /* The next segment is being prepared. */
    assert_int_equal(wal_sim_size(&w, SECOND), WAL_SMALL);

    give_back(&w, 1000);
    wal_world_append(&w, 2, 1, 1, 10);
    assert_int_equal(wal_sim_size(&w, SECOND), WAL_SMALL - 1000);
    assert_int_equal(wal_sim_size(&w, "/wal/0.tmp"), WAL_SMALL);

    uint64_t least = wal__tail_offset(w.wal) + WAL_SMALL / 4;
    give_back(&w, WAL_SMALL - 2000);
    assert_int_equal(wal_sim_size(&w, SECOND), least);
    assert_false(disk_exists(w.env->disk, "/wal/0.tmp"));
    wal_world_append(&w, 3, 1, 1, 10);
    give_back(&w, 1000);
    assert_int_equal(wal_sim_size(&w, SECOND), least);

    wal_close(&w.wal);
    wal_sim_open(&w, WAL_ORIGIN);
    assert_int_equal(wal_sim_size(&w, SECOND), WAL_SMALL);
    wal_sim_fini(&w);
}

TEST(wal_allocation, the_next_segment_is_given_back_if_the_tail_cannot_be_truncated)
{
    struct wal_world w = wal_sim_new("f1.1");
    wal_sim_open(&w, WAL_ORIGIN);
    wal_world_append(&w, 1, 1, 1, 10);
    wal_sim_drain(&w);
    uint64_t used = sim_disk_used(w.env->disk);
    sim_disk_fail(w.env->disk, SIM_OP_TRUNCATE, SECOND, 1, 1, ERR_IO);
    give_back(&w, 1000);
    assert_int_equal(sim_disk_used(w.env->disk), used - WAL_SMALL);
    wal_sim_fini(&w);
}

TEST(wal_allocation, small_records_that_reach_beyond_the_segment_get_room)
{
    for (int are_snapshots = 0; are_snapshots <= 1; are_snapshots++) {
        struct wal_world w = wal_sim_new(NULL);
        wal_world_open_new(&w, 1001);
        for (raft_index index = 1; index <= 60; index++) {
            if (are_snapshots) {
                wal_world_save_snapshot(&w, index, 1);
            } else {
                wal_world_append(&w, 1, 0, index, 0);
            }
        }
        assert_true(wal_segment_count(w.wal) > 1);
        wal_sim_fini(&w);
    }
}

TEST(wal_allocation, closing_on_a_full_disk_drops_a_deferred_state_that_has_no_room)
{
    struct wal_world w = wal_sim_new("");
    wal_sim_open(&w, WAL_ORIGIN);
    sim_disk_set_capacity(w.env->disk, WAL_SMALL);
    wal_world_append(&w, 1, 1, 1, WAL_SMALL - 1000);
    while (wal__tail_offset(w.wal) + WAL_RECORD_BYTES_SMALL <= WAL_SMALL) {
        wal_world_append(&w, 1, 0, 1, 0);
    }
    wal_defer_state(w.wal, &(struct raft_hard_state){.term = 1, .vote = 1, .commit = 1});
    wal_close(&w.wal);
    struct wal_contents contents = wal_sim_read_durable(&w, WAL_ORIGIN);
    wal_check_entries(&contents, 1, 1);
    assert_int_equal(contents.hard_state.commit, 0);
    wal_contents_fini(&contents);
    wal_sim_fini(&w);
}

TEST(wal_allocation, opening_removes_the_segments_that_an_earlier_process_prepared)
{
    static const char *const cases[] = {"/wal/0.tmp", "/wal/1.tmp", "/wal/cut.tmp"};
    struct wal_world w = wal_sim_new("");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        wal_world_write_file(&w, cases[i], SLICE("x"));
    }
    wal_sim_open(&w, WAL_ORIGIN);
    assert_int_equal(sim_disk_used(w.env->disk), WAL_SMALL);
    wal_sim_fini(&w);
}

TEST(wal_allocation, the_second_segment_is_prepared_when_the_first_is_half_full)
{
    struct wal_world w = wal_sim_new("");
    wal_sim_open(&w, WAL_ORIGIN);
    for (raft_index index = 1; index <= 2; index++) {
        wal_world_append(&w, index, 1, 1, WAL_SMALL / 3);
        wal_sim_drain(&w);
        assert_int_equal(sim_disk_used(w.env->disk), index * WAL_SMALL);
    }
    wal_sim_fini(&w);
}

/* Another process could take the space in between. */
TEST(wal_allocation, opening_a_clean_log_does_not_release_its_space)
{
    struct wal_world w = wal_sim_new(NULL);
    wal_world_create(&w, 2 * WAL_SMALL);
    sim_disk_fail(w.env->disk, SIM_OP_TRUNCATE, NULL, 1, UINT64_MAX, ERR_IO);
    wal_sim_open(&w, WAL_ORIGIN);
    assert_int_equal(wal_sim_size(&w, WAL_SIM_FIRST), 2 * WAL_SMALL);
    wal_sim_fini(&w);
}

TEST(wal_allocation, a_log_opens_only_with_room_for_a_vote)
{
    struct wal_world w = wal_sim_new("e1.1");
    struct wal_contents contents;
    uint64_t needed = sim_disk_used(w.env->disk) + WAL_RECORD_BYTES_SMALL;
    sim_disk_set_capacity(w.env->disk, needed - 1);
    assert_int_equal(wal_world_try_open(&w, WAL_SMALL, WAL_ORIGIN, &contents, NULL), ERR_NOSPACE);
    sim_disk_set_capacity(w.env->disk, needed);
    wal_sim_open(&w, WAL_ORIGIN);
    assert_int_equal(wal_sim_size(&w, WAL_SIM_FIRST), needed);
    wal_sim_fini(&w);
}

/* A file system may not reuse their space before that. */
TEST(wal_allocation, the_removal_of_prepared_segments_is_synced_before_space_is_allocated)
{
    struct wal_world w = wal_sim_new("");
    struct wal_contents contents;
    wal_world_write_file(&w, "/wal/0.tmp", SLICE("x"));
    assert_int_equal(disk_sync_dir(w.env->disk, "/wal", NULL), ERR_OK);
    assert_int_equal(disk_sync_dir(w.env->disk, "/", NULL), ERR_OK);
    sim_disk_fail(w.env->disk, SIM_OP_ALLOCATE, NULL, 1, 1, ERR_IO);
    assert_int_equal(wal_world_try_open(&w, WAL_SMALL, WAL_ORIGIN, &contents, NULL), ERR_IO);
    sim_disk_crash(w.env->disk, SIM_CRASH_LOSE, 1);
    assert_false(disk_exists(w.env->disk, "/wal/0.tmp"));
    wal_sim_fini(&w);
}

TEST(wal_allocation,
     only_small_syncs_write_zeros_ahead_and_never_over_records_or_beyond_the_segment)
{
    enum { SEGMENT = 300000, ENTRIES = 120 };
    for (size_t len = 3000; len <= 9000; len += 6000) {
        struct wal_world w = wal_sim_new(NULL);
        unsigned covered = 0;
        wal_world_open_new(&w, SEGMENT);
        for (raft_index index = 1; index <= ENTRIES; index++) {
            wal_world_append(&w, index, 1, 1, len);
            covered += w.wal->tail.zeroed >= w.wal->tail.offset;
            assert_true(w.wal->tail.zeroed <= SEGMENT);
        }
        assert_true(len == 3000 ? covered > ENTRIES / 2 : covered == 0);
        struct wal_contents contents = wal_sim_read_durable(&w, WAL_ORIGIN);
        wal_check_entries(&contents, 1, ENTRIES);
        wal_contents_fini(&contents);
        wal_sim_fini(&w);
    }
}
