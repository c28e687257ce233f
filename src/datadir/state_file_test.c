#include "datadir/state_file.h"

#include "sim/env/sim.h"
#include "storage/wal/wal_release.h"
#include "unit.h"

#define SEGMENT_BYTES 1024

struct fixture {
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct metrics *metrics;
    struct wal *wal;
    struct wal_position start;
    struct state_file *file;
    struct buf contents;
};

static void start(struct fixture *f, uint64_t member_id)
{
    f->env = sim_env_new(1, f->disk);
    f->loop = loop_new(f->env);
    f->metrics = metrics_new();
    const struct wal_config config = {.env = f->env, .dir = "/wal", .segment_bytes = SEGMENT_BYTES};
    struct wal_contents read;
    assert_int_equal(wal_open(&config, f->start, &f->wal, &read, NULL), ERR_OK);
    wal_contents_fini(&read);
    const struct state_file_options options = {.env = f->env,
                                               .loop = f->loop,
                                               .metrics = f->metrics,
                                               .dir = "/member",
                                               .which = SIDE_FILE_TERMS,
                                               .cluster_id = 1,
                                               .member_id = member_id,
                                               .wal = f->wal,
                                               .wal_dir = "/wal"};
    f->file = state_file_open(&options, &f->contents);
}

static void settle(struct fixture *f)
{
    do {
        loop_turn(f->loop, false);
    } while (!state_file_is_idle(f->file) || !wal_is_idle(f->wal));
}

static void stop(struct fixture *f)
{
    settle(f);
    state_file_close(&f->file);
    wal_close(&f->wal);
    loop_turn(f->loop, false);
    buf_fini(&f->contents);
    metrics_free(&f->metrics);
    loop_free(&f->loop);
    sim_env_free(&f->env);
}

static void create_wal(struct fixture *f)
{
    disk_remove_tree(f->disk, "/wal");
    assert_int_equal(wal_create(f->disk, "/wal", SLICE("m"), SEGMENT_BYTES, NULL), ERR_OK);
}

static void on_written(struct wal_write *)
{
}

static void append(struct fixture *f, struct wal_write write, unsigned count)
{
    write.done = on_written;
    for (unsigned i = 0; i < count; i++) {
        wal_append(f->wal, &write);
        settle(f);
    }
}

static struct wal_write vote(raft_id id, bool must_sync)
{
    return (struct wal_write){
        .has_hard_state = true, .hard_state = {.term = 1, .vote = id}, .must_sync = must_sync};
}

static void setup(struct fixture *f, const char *text)
{
    *f = (struct fixture){.disk = sim_disk_new()};
    assert_int_equal(disk_mkdir_all(f->disk, "/member", 0700, NULL), ERR_OK);
    assert_int_equal(disk_sync_dir(f->disk, "/", NULL), ERR_OK);
    create_wal(f);
    start(f, 2);
    assert_int_equal(f->contents.len, 0);
    state_file_store(f->file, slice_str(text));
    settle(f);
}

static void restart(struct fixture *f, uint64_t member_id)
{
    stop(f);
    sim_disk_crash(f->disk, SIM_CRASH_LOSE, 0);
    start(f, member_id);
}

static void teardown(struct fixture *f)
{
    stop(f);
    sim_disk_free(&f->disk);
}

static bool has_errors(struct fixture *f)
{
    struct buf text = {0};
    metrics_write(f->metrics, &text);
    bool is_zero = strstr(buf_cstr(&text), "errors_total{file=\"terms\"} 0") != NULL;
    buf_fini(&text);
    return !is_zero;
}

TEST(state_file, the_last_contents_survive_a_power_failure)
{
    struct fixture f;
    setup(&f, "one");
    state_file_store(f.file, SLICE("two"));
    state_file_store(f.file, SLICE("three"));
    state_file_store(f.file, SLICE("four"));
    restart(&f, 2);
    assert_string_equal(buf_cstr(&f.contents), "four");
    assert_false(has_errors(&f));
    teardown(&f);
}

TEST(state_file, a_corrupt_file_and_that_of_another_member_count_as_missing)
{
    struct fixture f;
    setup(&f, "one");
    for (uint64_t byte = 0; byte < 55; byte++) {
        assert_true(sim_disk_flip(f.disk, "/member/terms", byte, 0));
        restart(&f, 2);
        assert_int_equal(f.contents.len, 0);
        assert_true(has_errors(&f));
        assert_true(sim_disk_flip(f.disk, "/member/terms", byte, 0));
    }
    restart(&f, 3);
    assert_int_equal(f.contents.len, 0);
    assert_true(has_errors(&f));
    restart(&f, 2);
    assert_string_equal(buf_cstr(&f.contents), "one");
    teardown(&f);
}

TEST(state_file, a_failed_write_is_counted_and_retried)
{
    struct fixture f;
    setup(&f, "one");
    sim_disk_fail(f.disk, SIM_OP_CREATE, "terms", 1, 1, ERR_NOSPACE);
    state_file_store(f.file, SLICE("two"));
    settle(&f);
    assert_true(has_errors(&f));
    sim_env_advance(f.env, 11 * NS_PER_SEC);
    restart(&f, 2);
    assert_string_equal(buf_cstr(&f.contents), "two");
    teardown(&f);
}

TEST(state_file, a_file_counts_only_beside_a_wal_that_continues_its_own)
{
    static const struct {
        raft_id first_vote;
        unsigned later_votes;
        bool counts;
    } wals[] = {{1, 60, true}, {1, 200, true}, {1, 59, false},
                {1, 0, false}, {2, 60, false}, {2, 200, false}};
    for (size_t i = 0; i < ARRAY_LEN(wals); i++) {
        struct fixture f;
        setup(&f, "one");
        append(&f, vote(1, true), 1 + 60);
        append(&f, vote(3, false), 1); /* A crash may lose this. */
        state_file_store_now(f.file, SLICE("two"));
        stop(&f);
        assert_int_equal(disk_rename(f.disk, "/member/terms", "/terms", NULL), ERR_OK);
        create_wal(&f);
        start(&f, 2);
        append(&f, vote(wals[i].first_vote, true), 1);
        append(&f, vote(1, true), wals[i].later_votes);
        stop(&f);
        assert_int_equal(disk_rename(f.disk, "/terms", "/member/terms", NULL), ERR_OK);
        start(&f, 2);
        assert_string_equal(buf_cstr(&f.contents), wals[i].counts ? "two" : "");
        assert_int_equal(disk_exists(f.disk, "/member/terms"), wals[i].counts);
        assert_false(state_file_was_unreadable(f.file) || state_file_outlived_binding(f.file));
        teardown(&f);
    }
}

TEST(state_file, a_purge_keeps_the_contents_but_ends_the_binding)
{
    const struct wal_snapshot snapshot = {.index = 9, .term = 1};
    struct fixture f;
    size_t removed = 0;
    setup(&f, "one");
    append(&f, vote(1, true), 60);
    append(&f, (struct wal_write){.snapshot = &snapshot}, 1);
    f.start = (struct wal_position){snapshot.index, snapshot.term};
    wal_release_to(f.wal, snapshot.index);
    while (wal_is_releasing(f.wal)) {
        loop_turn(f.loop, true);
    }
    assert_int_equal(wal_purge(f.disk, "/wal", 1, &removed, NULL), ERR_OK);
    stop(&f);
    start(&f, 2);
    assert_string_equal(buf_cstr(&f.contents), "one");
    assert_true(state_file_outlived_binding(f.file));
    teardown(&f);
}

TEST(state_file, a_blocking_store_overtakes_one_in_flight)
{
    for (int has_job_run = 0; has_job_run <= 1; has_job_run++) {
        struct fixture f;
        setup(&f, "one");
        state_file_store(f.file, SLICE("two"));
        state_file_store_now(f.file, SLICE("three"));
        if (has_job_run) {
            loop_turn(f.loop, false);
        }
        struct fixture crashed = {.disk = sim_disk_clone(f.disk)};
        sim_disk_crash(crashed.disk, SIM_CRASH_LOSE, 0);
        start(&crashed, 2);
        assert_string_equal(buf_cstr(&crashed.contents), "three");
        teardown(&crashed);
        teardown(&f);
    }
}
