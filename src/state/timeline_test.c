#include "state/timeline.h"

#include "unit.h"

#define DAY_MS ((int64_t)24 * 3600 * 1000)

static void add(struct timeline *timeline, int64_t ms, int64_t revision)
{
    timeline_add(timeline, (struct timeline_point){.ms = ms, .revision = revision});
}

TEST(timeline, finds_points_by_time_and_by_revision)
{
    struct timeline timeline = {0};
    assert_int_equal(timeline_at(&timeline, 5), 0);
    add(&timeline, 1000, 5);
    add(&timeline, 2000, 9);
    add(&timeline, 3000, 9);
    assert_int_equal(timeline_at(&timeline, 10), 0);
    assert_int_equal(timeline_at(&timeline, 1999), 0);
    assert_int_equal(timeline_at(&timeline, 2000), 1);
    assert_int_equal(timeline_at(&timeline, 9999), 2);
    assert_int_equal(timeline_below(&timeline, 5), 0);
    assert_int_equal(timeline_below(&timeline, 9), 0);
    assert_int_equal(timeline_below(&timeline, 10), 2);
    timeline_fini(&timeline);
}

TEST(timeline, takes_two_points_for_a_time_without_writes)
{
    struct timeline timeline = {0};
    for (int64_t ms = 1; ms < 100; ms++) {
        add(&timeline, ms, 7);
    }
    assert_int_equal(timeline.count, 2);
    assert_int_equal(timeline.points[0].ms, 1);
    assert_int_equal(timeline.points[1].ms, 99);
    timeline_fini(&timeline);
}

TEST(timeline, forgets_what_a_clock_set_back_and_another_store_make_wrong)
{
    struct timeline timeline = {0};
    add(&timeline, 1000, 5);
    add(&timeline, 9000, 6);
    add(&timeline, 9500, 7);
    add(&timeline, 2000, 8);
    assert_int_equal(timeline.count, 2);
    assert_int_equal(timeline.points[0].revision, 5);
    add(&timeline, 3000, 2);
    assert_int_equal(timeline.count, 1);
    assert_int_equal(timeline.points[0].revision, 2);
    timeline_fini(&timeline);
}

TEST(timeline, compaction_leaves_one_point_before_it)
{
    struct timeline timeline = {0};
    for (int64_t i = 1; i <= 10; i++) {
        add(&timeline, i * 1000, i * 10);
    }
    timeline_compact(&timeline, 55);
    assert_int_equal(timeline.points[0].revision, 50);
    assert_int_equal(timeline.count, 6);
    timeline_compact(&timeline, -1);
    timeline_compact(&timeline, 55);
    assert_int_equal(timeline.count, 6);
    timeline_compact(&timeline, 1000);
    assert_int_equal(timeline.count, 1);
    timeline_fini(&timeline);
}

/* Forty days with a write in each second. */
TEST(timeline, stays_small_and_close_for_its_age)
{
    struct timeline timeline = {0};
    int64_t end = 40 * DAY_MS;
    for (int64_t ms = 1000; ms <= end; ms += 1000) {
        timeline_add(&timeline, (struct timeline_point){
                                    .ms = ms, .revision = ms / 1000, .confirmed_ms = ms - 500});
    }
    assert_true(timeline.cap <= 131072);
    assert_int_equal(timeline.points[0].ms, 1000);
    assert_int_equal(timeline.points[timeline.count - 1].ms, end);
    for (size_t i = 1; i < timeline.count; i++) {
        const struct timeline_point *point = &timeline.points[i];
        assert_true(point->ms > point[-1].ms);
        assert_true(timeline_is_known(point[-1], point[0], end));
    }
    timeline_fini(&timeline);
}

TEST(timeline, a_file_is_read_up_to_the_first_torn_record)
{
    struct timeline read = {0};
    struct buf file = {0};
    timeline_write_head(42, &file);
    for (int64_t i = 1; i <= 3; i++) {
        timeline_write((struct timeline_point){.ms = i * 5000, .revision = i}, &file);
    }
    for (size_t len = 0; len <= file.len; len++) {
        size_t good = timeline_read(&read, 42, slice_of(file.data, len));
        assert_int_equal(good, len / TIMELINE_RECORD_LEN * TIMELINE_RECORD_LEN);
        assert_int_equal(read.count, good == 0 ? 0 : good / TIMELINE_RECORD_LEN - 1);
        timeline_fini(&read);
    }
    assert_int_equal(timeline_read(&read, 43, buf_slice(&file)), 0);
    file.data[2 * TIMELINE_RECORD_LEN + 3] ^= 1;
    assert_int_equal(timeline_read(&read, 42, buf_slice(&file)), 2 * TIMELINE_RECORD_LEN);
    timeline_fini(&read);
    buf_fini(&file);
}

TEST(timeline, a_confirmation_belongs_to_the_next_point_only)
{
    struct timeline read = {0};
    struct buf file = {0};
    timeline_write_head(42, &file);
    timeline_write((struct timeline_point){.ms = 5000, .revision = 1, .confirmed_ms = 4200}, &file);
    timeline_write((struct timeline_point){.ms = 6000, .revision = 2}, &file);
    assert_int_equal(timeline_read(&read, 42, buf_slice(&file)), file.len);
    assert_int_equal(read.count, 2);
    assert_int_equal(read.points[0].confirmed_ms, 4200);
    assert_int_equal(read.points[1].confirmed_ms, 0);
    timeline_fini(&read);
    /* The point is torn, so its confirmation is cut off too. */
    assert_int_equal(timeline_read(&read, 42, slice_of(file.data, 3 * TIMELINE_RECORD_LEN - 1)),
                     TIMELINE_RECORD_LEN);
    assert_int_equal(read.count, 0);
    buf_fini(&file);
}

/* An older release adds each record as a point. */
TEST(timeline, older_releases_read_the_same_points)
{
    struct timeline old = {0};
    struct buf file = {0};
    for (int64_t i = 1; i <= 3; i++) {
        timeline_write((struct timeline_point){.ms = i * 5000, .revision = i, .confirmed_ms = 1},
                       &file);
    }
    for (size_t at = 0; at < file.len; at += TIMELINE_RECORD_LEN) {
        add(&old, (int64_t)get_le64(file.data + at), (int64_t)get_le64(file.data + at + 8));
    }
    assert_int_equal(old.count, 3);
    for (size_t i = 0; i < old.count; i++) {
        assert_int_equal(old.points[i].ms, old.points[i].revision * 5000);
    }
    timeline_fini(&old);
    buf_fini(&file);
}

/* Release 0.3 has only appended the points of a clock that was an hour behind for three seconds. */
TEST(timeline, an_excursion_in_an_older_file_becomes_a_gap)
{
    static const struct timeline_point points[] = {
        {1000, 1, 0},    {9000000, 2, 0}, {9004000, 3, 0}, {5405000, 3, 0},
        {5408000, 3, 0}, {9009000, 3, 0}, {9010000, 4, 0}};
    struct timeline timeline = {0};
    for (size_t i = 0; i < ARRAY_LEN(points); i++) {
        timeline_add(&timeline, points[i]);
    }
    timeline.discarded_from_ms = 1000;
    timeline.discarded_until_ms = 5405000;
    assert_true(timeline_resume(&timeline, 9020000));
    assert_int_equal(timeline.discarded_until_ms, 9009000); /* the first time that is trusted */
    assert_int_equal(timeline.count, 3);
    assert_int_equal(timeline.points[1].ms, 9009000);
    assert_false(timeline_resume(&timeline, 90200000));
    timeline_fini(&timeline);
}

/* Adds the points of a process that runs for five seconds without a write. */
static void run_process(struct timeline *timeline, int64_t ms, int64_t revision)
{
    timeline_resume(timeline, ms);
    timeline_add(timeline, (struct timeline_point){ms, revision, ms});
    timeline_add(timeline, (struct timeline_point){ms + 5000, revision, ms + 5000});
}

TEST(timeline, two_boots_with_wrong_clocks_verify_no_later_revision_for_an_earlier_time)
{
    static const int64_t errors_s[] = {-7200, -3600, -1800, -200, 0, 200, 3600};
    const int64_t begin = 100000000;
    for (size_t i = 0; i < ARRAY_LEN(errors_s) * ARRAY_LEN(errors_s); i++) {
        struct timeline timeline = {0};
        run_process(&timeline, begin, 1);
        run_process(&timeline, begin + 6000 + 1000 * errors_s[i % ARRAY_LEN(errors_s)], 2);
        run_process(&timeline, begin + 12000 + 1000 * errors_s[i / ARRAY_LEN(errors_s)], 3);
        run_process(&timeline, begin + 18000, 3);
        struct timeline_point found = timeline.points[timeline_at(&timeline, begin + 2000)];
        assert_true(found.revision == 1 || found.ms > begin + 2000 || found.confirmed_ms == 0);
        timeline_fini(&timeline);
    }
}

TEST(timeline, a_step_also_concerns_earlier_processes_unless_the_clock_has_skipped_it)
{
    static const struct {
        int64_t start_ms;
        int64_t step_ms;
        bool is_verified;
    } cases[] = {{1006000, 9000, false}, {1006000, -9000, false}, {1015000, -9000, true}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct timeline timeline = {0};
        int64_t now = cases[i].start_ms + 5000;
        run_process(&timeline, 1000000, 1);
        run_process(&timeline, cases[i].start_ms, 2);
        timeline_step(&timeline, cases[i].start_ms, now, now + cases[i].step_ms);
        assert_int_equal(timeline.points[0].confirmed_ms != 0, cases[i].is_verified);
        timeline_fini(&timeline);
    }
}

TEST(timeline, a_clock_that_never_skipped_was_ahead_from_the_first_point)
{
    struct timeline_point points[] = {{10000, 1, 10000}, {13000, 2, 13000}, {16000, 3, 16000}};
    struct timeline timeline = {
        .points = points, .count = ARRAY_LEN(points), .cap = ARRAY_LEN(points)};
    assert_true(timeline_resume(&timeline, 12000));
    assert_int_equal(timeline.count, 0);
}

TEST(timeline, the_interval_that_counts_as_known_grows_by_a_second_per_hour)
{
    const struct timeline_point before = {1500, 1, 1000};
    for (int64_t hours = 0; hours <= 2; hours++) {
        struct timeline_point after = {.ms =
                                           before.confirmed_ms + TIMELINE_WINDOW_MS + hours * 1000};
        int64_t now = after.ms + hours * DAY_MS / 24;
        assert_true(timeline_is_known(before, after, now));
        after.ms++;
        assert_false(timeline_is_known(before, after, now + 1));
    }
}
