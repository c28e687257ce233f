#include "datadir/state_file.h"

#include "env/sim/sim.h"
#include "unit.h"

struct fixture {
    struct disk *disk;
    struct env *env;
    struct loop *loop;
    struct metrics *metrics;
    struct state_file *file;
    struct buf contents;
};

static void start(struct fixture *f, uint64_t member_id)
{
    f->env = sim_env_new(1, f->disk);
    f->loop = loop_new(f->env);
    f->metrics = metrics_new();
    const struct state_file_options options = {.env = f->env,
                                               .loop = f->loop,
                                               .metrics = f->metrics,
                                               .dir = "/member",
                                               .which = SIDE_FILE_TERMS,
                                               .cluster_id = 1,
                                               .member_id = member_id};
    f->file = state_file_open(&options, &f->contents);
}

static void settle(struct fixture *f)
{
    do {
        loop_turn(f->loop, false);
    } while (!state_file_is_idle(f->file));
}

static void stop(struct fixture *f)
{
    settle(f);
    state_file_close(&f->file);
    buf_fini(&f->contents);
    metrics_free(&f->metrics);
    loop_free(&f->loop);
    sim_env_free(&f->env);
}

static void setup(struct fixture *f, const char *text)
{
    *f = (struct fixture){.disk = sim_disk_new()};
    assert_int_equal(disk_mkdir_all(f->disk, "/member", 0700, NULL), ERR_OK);
    assert_int_equal(disk_sync_dir(f->disk, "/", NULL), ERR_OK);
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
    for (uint64_t byte = 0; byte < 23; byte++) {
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
