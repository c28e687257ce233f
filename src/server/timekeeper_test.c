/* What a member knows about times, on a simulated clock and disk. */
#include "server/server_fixture.h"

#include "etcdc.pb-c.h"

#define NOTES_MAX 16

struct notes {
    size_t count;
    int64_t times[NOTES_MAX];
    int64_t revisions[NOTES_MAX];
    int64_t earliest;
    bool more;
};

static int64_t wall_ms(const struct world *w)
{
    return env_now_wall(w->env) / (int64_t)NS_PER_MS;
}

static struct notes query_points(struct world *w, int64_t time, int64_t revision, int64_t limit)
{
    struct notes notes = {0};
    Etcdcpb__PointsRequest request = ETCDCPB__POINTS_REQUEST__INIT;
    request.time = time;
    request.revision = revision;
    request.limit = limit;
    struct call *call = call_submit(w, call_new(REQUEST_TIMES, &request.base));
    assert_int_equal(call_wait(w, call), STATUS_OK);
    const Etcdcpb__PointsResponse *reply = call_reply(call, &etcdcpb__points_response__descriptor);
    assert_int_equal(reply->n_times, reply->n_revisions);
    assert_true(reply->n_times <= NOTES_MAX);
    notes.count = reply->n_times;
    for (size_t i = 0; i < notes.count; i++) {
        notes.times[i] = reply->times[i];
        notes.revisions[i] = reply->revisions[i];
    }
    notes.earliest = reply->earliest;
    notes.more = reply->more;
    call_free(call);
    return notes;
}

static void put(struct world *w)
{
    call_end(w, call_submit(w, call_put("a", "b")), STATUS_OK);
}

static void pass(struct world *w, uint64_t seconds)
{
    mono_ns end = loop_now(w->loop) + seconds * NS_PER_SEC;
    while (loop_now(w->loop) < end) {
        loop_turn(w->loop, true);
    }
}

/* The revision as of a time: what the last point at or before it says. */
static int64_t revision_at(struct world *w, int64_t ms)
{
    struct notes notes = query_points(w, ms, 0, 2);
    assert_true(notes.count > 0 && notes.times[0] <= ms);
    return notes.count > 1 && notes.times[1] <= ms ? notes.revisions[1] : notes.revisions[0];
}

/* A new simulated environment begins at the same time again: sets its clock to that of the last. */
static void open_later(struct world *w, const struct config *config, struct disk *disk, int64_t ms)
{
    struct errbuf why = {""};
    assert_true(world_try(w, config, disk, 0, &why));
    sim_env_jump_wall(w->env, (ms - wall_ms(w)) * (int64_t)NS_PER_MS);
    world_wait_ready(w);
}

static void restart(struct world *w)
{
    const struct config *config = w->config;
    struct disk *disk = w->disk;
    world_stop(w);
    int64_t ms = wall_ms(w);
    world_free(w);
    open_later(w, config, disk, ms);
}

static void open_new(struct world *w)
{
    world_open(w, world_config("1000"), sim_disk_new());
}

static void close_all(struct world *w)
{
    struct config *config = (struct config *)(uintptr_t)w->config;
    world_close(w);
    sim_disk_free(&w->disk);
    config_free(&config);
}

TEST(timekeeper, knows_the_revision_of_each_time)
{
    struct world w;
    open_new(&w);
    int64_t begin = wall_ms(&w);
    pass(&w, 10);
    put(&w); /* revision 2 */
    int64_t first = wall_ms(&w);
    pass(&w, 60);
    put(&w);
    put(&w); /* 4 */
    int64_t second = wall_ms(&w);
    pass(&w, 60);
    assert_int_equal(revision_at(&w, begin), 1);
    assert_int_equal(revision_at(&w, first - 1000), 1);
    assert_int_equal(revision_at(&w, first), 2);
    assert_int_equal(revision_at(&w, second - 1000), 2);
    assert_int_equal(revision_at(&w, second + 1100), 4);
    assert_int_equal(revision_at(&w, wall_ms(&w)), 4);
    assert_true(query_points(&w, 0, 0, 0).earliest <= begin);
    close_all(&w);
}

TEST(timekeeper, points_come_in_pages_by_revision)
{
    struct world w;
    open_new(&w);
    for (int i = 0; i < 3; i++) {
        pass(&w, 10);
        put(&w);
    }
    struct notes all = query_points(&w, 0, 0, 0);
    struct notes page = query_points(&w, 0, 4, 1);
    assert_false(all.more);
    assert_true(page.more);
    assert_int_equal(page.count, 1);
    assert_int_equal(page.revisions[0], 3);
    assert_int_equal(all.revisions[all.count - 1], 4);
    close_all(&w);
}

TEST(timekeeper, a_restart_keeps_what_was_known)
{
    struct world w;
    open_new(&w);
    pass(&w, 10);
    put(&w);
    int64_t written = wall_ms(&w);
    pass(&w, 10);
    put(&w);
    put(&w); /* noted by the stop */
    struct notes before = query_points(&w, 0, 0, 0);
    restart(&w);
    pass(&w, 1);
    struct notes after = query_points(&w, 0, 0, 0);
    assert_int_equal(after.times[0], before.times[0]);
    assert_int_equal(revision_at(&w, written), 2);
    assert_int_equal(after.revisions[after.count - 1], 4);
    close_all(&w);
}

TEST(timekeeper, compaction_takes_times_too)
{
    struct world w;
    open_new(&w);
    for (int i = 0; i < 5; i++) {
        pass(&w, 10);
        put(&w);
    }
    int64_t last = wall_ms(&w);
    call_end(&w, call_submit(&w, call_compact(6, true)), STATUS_OK);
    pass(&w, 2);
    put(&w);
    pass(&w, 2);
    struct notes notes = query_points(&w, 0, 0, 0);
    assert_int_equal(notes.revisions[0], 5);
    assert_true(notes.earliest >= last - 1000);
    assert_true(notes.earliest <= last);
    close_all(&w);
}

TEST(timekeeper, a_damaged_file_is_forgotten_from_there_on)
{
    struct world w;
    struct file *file;
    open_new(&w);
    pass(&w, 10);
    put(&w);
    int64_t written = wall_ms(&w);
    pass(&w, 10);
    const struct config *config = w.config;
    struct disk *disk = w.disk;
    int64_t end = wall_ms(&w);
    world_close(&w);
    assert_int_equal(disk_open(disk, "/data/member/times", FILE_READ | FILE_WRITE, &file, NULL),
                     ERR_OK);
    assert_int_equal(file_pwrite(file, "x", 1, 25, NULL), ERR_OK); /* in the first point */
    file_close(&file);
    open_later(&w, config, disk, end);
    pass(&w, 1);
    struct notes notes = query_points(&w, 0, 0, 0);
    assert_true(notes.times[0] > written);
    assert_int_equal(notes.revisions[0], 2);
    put(&w);
    restart(&w);
    assert_int_equal(query_points(&w, 0, 0, 0).times[0], notes.times[0]);
    close_all(&w);
}

TEST(timekeeper, a_clock_set_back_takes_the_later_times_away)
{
    struct world w;
    open_new(&w);
    pass(&w, 10);
    put(&w); /* revision 2 */
    int64_t first = wall_ms(&w);
    pass(&w, 600); /* The points of a shorter run would all be removed. */
    put(&w);       /* 3 */
    pass(&w, 100);
    sim_env_jump_wall(w.env, -150 * (int64_t)NS_PER_SEC);
    put(&w); /* 4 */
    int64_t second = wall_ms(&w);
    pass(&w, 10);
    struct notes notes = query_points(&w, 0, 0, 0);
    for (size_t i = 1; i < notes.count; i++) {
        assert_true(notes.times[i] >= notes.times[i - 1]);
        assert_true(notes.revisions[i] >= notes.revisions[i - 1]);
    }
    assert_int_equal(revision_at(&w, first), 2);
    assert_int_equal(revision_at(&w, second), 4);
    close_all(&w);
}

TEST(timekeeper, quiet_time_is_known_up_to_a_minute_before_a_kill)
{
    struct world w;
    open_new(&w);
    put(&w);
    pass(&w, 600);
    int64_t end = wall_ms(&w);
    struct notes notes = query_points(&w, 0, 0, 0);
    assert_true(notes.count <= 5);
    assert_true(notes.times[notes.count - 2] >
                end - 61000); /* the last is the time of the response */
    close_all(&w);
}

/* It is logged once, and times are known all the same. */
TEST(timekeeper, a_disk_that_refuses_the_file_does_no_harm)
{
    struct world w;
    open_new(&w);
    sim_disk_fail(w.disk, ~0U, "times", 1, UINT64_MAX, ERR_NOSPACE);
    for (int i = 0; i < 5; i++) {
        put(&w);
        pass(&w, 2);
    }
    int64_t time = wall_ms(&w);
    put(&w);
    assert_int_equal(revision_at(&w, time - 1000), 6);
    sim_disk_heal(w.disk);
    pass(&w, 125);
    put(&w);
    restart(&w);
    assert_int_equal(revision_at(&w, time - 1000), 6);
    close_all(&w);
}
