#include "backup/retention.h"

#include "backup/ends.h"
#include "unit.h"

#define HOUR INT64_C(3600000)
#define DAY (24 * HOUR)
#define NOW (20000 * DAY + 12 * HOUR)

static const struct retention usual = {
    .all_ms = 24 * HOUR, .hourly_ms = 7 * DAY, .daily_ms = 90 * DAY, .interval_ms = HOUR / 2};

static void choose(const struct retention *retention, const struct backup_file *files, size_t count,
                   int64_t now_ms, bool *to_delete)
{
    retention_choose(retention, files, count, count, (struct retention_clock){.now_ms = now_ms},
                     to_delete);
}

/* A snapshot each half an hour, of a revision a minute, and a change file behind each. */
static size_t make_files(struct backup_file *files, int64_t age_ms)
{
    size_t count = 0;
    for (int64_t ms = NOW - age_ms; ms <= NOW; ms += HOUR / 2) {
        int64_t revision = ms / 60000;
        files[count++] = (struct backup_file){
            .is_snapshot = true, .after = revision, .last = revision, .ms = ms};
        files[count++] =
            (struct backup_file){.after = revision, .last = revision + 30, .ms = ms + HOUR / 2};
    }
    return count;
}

/* What is left after the service has looked at the folder every half an hour for so long. */
static size_t live_through(struct backup_file *files, int64_t age_ms)
{
    static struct backup_file all[20000];
    static bool to_delete[20000];
    size_t total = make_files(all, age_ms);
    size_t count = 0;
    for (size_t i = 0; i < total; i += 2) {
        size_t kept = 0;
        files[count++] = all[i];
        files[count++] = all[i + 1];
        choose(&usual, files, count, all[i].ms, to_delete);
        for (size_t j = 0; j < count; j++) {
            if (!to_delete[j]) {
                files[kept++] = files[j];
            }
        }
        count = kept;
    }
    return count;
}

TEST(retention, a_day_is_whole_then_there_is_a_snapshot_an_hour_and_then_one_a_day)
{
    static struct backup_file files[20000];
    size_t count = live_through(files, 200 * DAY);
    size_t young = 0;
    size_t hourly = 0;
    size_t daily = 0;
    for (size_t i = 0; i < count; i++) {
        int64_t age = NOW - files[i].ms;
        if (age <= DAY) {
            young++;
        } else if (files[i].is_snapshot && age <= 7 * DAY) {
            hourly++;
            assert_int_equal(files[i].ms % HOUR, 0);
        } else {
            assert_true(files[i].is_snapshot);
            assert_int_equal(files[i].ms % DAY, 0);
            daily++;
        }
    }
    assert_int_equal(young, 49 + 49);
    assert_int_equal(hourly, 6 * 24);
    assert_int_equal(daily, 83);
}

TEST(retention, the_newest_snapshot_and_all_behind_it_stay_however_old_they_are)
{
    struct backup_file files[] = {
        {.is_snapshot = true, .after = 10, .last = 10, .ms = NOW - 300 * DAY},
        {.after = 10, .last = 20, .ms = NOW - 299 * DAY},
        {.is_snapshot = true, .after = 15, .last = 15, .ms = NOW - 299 * DAY},
        {.after = 20, .last = 30, .ms = NOW - 298 * DAY},
    };
    bool to_delete[4];
    retention_choose(&usual, files, 4, 4,
                     (struct retention_clock){.now_ms = NOW, .uptime_ms = 299 * DAY}, to_delete);
    assert_true(to_delete[0]);
    assert_false(to_delete[1]); /* its end is behind the snapshot */
    assert_false(to_delete[2]);
    assert_false(to_delete[3]);
}

TEST(retention, nothing_is_dropped_while_no_snapshot_is_old_enough_or_all_is_wanted)
{
    static struct backup_file files[20000];
    static bool to_delete[20000];
    struct retention forever = {.all_ms = 0};
    size_t count = make_files(files, 20 * HOUR);
    choose(&usual, files, count, NOW, to_delete);
    for (size_t i = 0; i < count; i++) {
        assert_false(to_delete[i]);
    }
    count = make_files(files, 100 * DAY);
    choose(&forever, files, count, NOW, to_delete);
    for (size_t i = 0; i < count; i++) {
        assert_false(to_delete[i]);
    }
}

static size_t count_deletions(const bool *to_delete, size_t count)
{
    size_t dropped = 0;
    for (size_t i = 0; i < count; i++) {
        dropped += to_delete[i];
    }
    return dropped;
}

TEST(retention, a_wrong_clock_expires_nothing_early)
{
    static struct backup_file files[20000];
    static bool to_delete[20000];
    static const int64_t steps[] = {365 * DAY, -365 * DAY, DAY, -DAY, 3 * HOUR, -3 * HOUR};
    size_t count = live_through(files, 200 * DAY);
    for (size_t i = 0; i < ARRAY_LEN(steps); i++) {
        /* The service starts with the wrong clock, takes two snapshots, and then the clock is corrected. */
        choose(&usual, files, count, NOW + steps[i], to_delete);
        assert_int_equal(count_deletions(to_delete, count), 0);
        for (size_t j = 0; j < 3; j++) {
            int64_t revision = NOW / 60000 + 30 + (int64_t)j;
            files[count + j] = (struct backup_file){.is_snapshot = true,
                                                    .after = revision,
                                                    .last = revision,
                                                    .ms = NOW + (j < 2 ? steps[i] : 0)};
            choose(&usual, files, count + j + 1, files[count + j].ms, to_delete);
            assert_int_equal(count_deletions(to_delete, count + j + 1), 0);
        }
    }
}

TEST(retention, files_expire_on_schedule_after_a_permanent_clock_step)
{
    static struct backup_file files[200];
    static bool to_delete[200];
    for (int sign = -1; sign <= 1; sign += 2) {
        size_t count = make_files(files, 30 * HOUR);
        for (size_t i = 0; i < 40; i++) {
            files[i].ms += sign * 365 * DAY;
        }
        choose(&usual, files, count, NOW, to_delete);
        assert_true(to_delete[21]);  /* these changes are 24.5 hours old */
        assert_false(to_delete[23]); /* the interval with the step counts as zero */
    }
}

TEST(retention, time_in_which_snapshots_failed_still_counts_after_one_has_succeeded)
{
    const struct backup_file files[] = {
        {.is_snapshot = true, .after = 10, .last = 10, .ms = NOW - 100 * DAY},
        {.is_snapshot = true, .after = 20, .last = 20, .ms = NOW - 50 * DAY},
        {.is_snapshot = true, .after = 30, .last = 30, .ms = NOW},
    };
    bool to_delete[3];
    for (int64_t days = 89; days <= 91; days += 2) {
        retention_choose(&usual, files, 3, 3,
                         (struct retention_clock){.now_ms = NOW, .uptime_ms = days * DAY},
                         to_delete);
        assert_int_equal(to_delete[0], days > 90);
        assert_int_equal(count_deletions(to_delete + 1, 2), 0);
    }
}

TEST(retention, in_a_thinned_backup_long_intervals_count_but_the_last_outage_does_not)
{
    const struct backup_file files[] = {{.is_snapshot = true, .ms = NOW - 44 * HOUR},
                                        {.is_snapshot = true, .ms = NOW - 32 * HOUR},
                                        {.is_snapshot = true, .ms = NOW - 2 * HOUR}};
    int64_t ages[3];
    retention_find_ages(
        &usual, files, 3,
        (struct retention_clock){.now_ms = NOW, .uptime_ms = 2 * HOUR, .is_thinned = true}, ages);
    assert_int_equal(ages[0], 14 * HOUR);
}

TEST(retention, nothing_expires_that_waits_for_its_upload)
{
    static struct backup_file files[400];
    static bool to_delete[400];
    size_t count = make_files(files, 3 * DAY);
    retention_choose(&usual, files, count, 11, (struct retention_clock){.now_ms = NOW}, to_delete);
    assert_true(to_delete[9]);
    assert_int_equal(count_deletions(to_delete + 10, count - 10), 0);
}

TEST(retention, an_older_timeline_keeps_its_changes_until_they_expire)
{
    struct backup_file files[] = {
        {.timeline = 1, .is_snapshot = true, .after = 10, .last = 10, .ms = NOW - 2 * HOUR},
        {.timeline = 1, .after = 10, .last = 90, .ms = NOW - HOUR},
        {.timeline = 1, .is_snapshot = true, .after = 90, .last = 90, .ms = NOW - HOUR},
        {.timeline = 2, .is_snapshot = true, .after = 15, .last = 15, .ms = NOW - HOUR},
    };
    struct retention retention = usual;
    bool to_delete[4];
    retention.all_ms = 2 * HOUR;
    choose(&retention, files, 4, NOW, to_delete);
    assert_int_equal(count_deletions(to_delete, 4), 0);
    retention.all_ms = HOUR;
    choose(&retention, files, 4, NOW, to_delete);
    assert_true(to_delete[1]);
    assert_int_equal(count_deletions(to_delete, 4), 1);
}

TEST(retention, revisions_that_stay_restorable_keep_their_snapshots)
{
    struct backup_file files[] = {
        {.is_snapshot = true, .after = 10, .last = 10}, /* the first one of the hour */
        {.is_snapshot = true, .after = 10, .last = 10},
        {.is_snapshot = true, .after = 10, .last = 10},
        {.after = 10, .last = 20},
        {.is_snapshot = true, .after = 12, .last = 12},
        {.is_snapshot = true, .after = 15, .last = 15},
    };
    struct retention retention = {.all_ms = 1, .hourly_ms = DAY, .interval_ms = HOUR};
    bool to_delete[ARRAY_LEN(files)];
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        files[i].ms = NOW - HOUR + (int64_t)i * 1000;
    }
    choose(&retention, files, ARRAY_LEN(files), NOW, to_delete);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        assert_int_equal(to_delete[i], i == 1);
    }
    retention.hourly_ms = 0;
    choose(&retention, files, ARRAY_LEN(files), NOW, to_delete);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        assert_int_equal(to_delete[i], i != 3 && i != 5);
    }
}

TEST(retention, the_last_state_of_the_newest_ended_timelines_never_expires)
{
    enum { TIMELINES = RETENTION_ENDED_TIMELINES + 3, EACH = 5 };
    static const struct backup_file history[EACH] = {
        {.is_snapshot = true, .after = 10, .last = 10},
        {.after = 10, .last = 15},
        {.after = 15, .last = 25},
        {.is_snapshot = true, .after = 20, .last = 20},
        {.after = 25, .last = 30},
    };
    const struct retention shortest = {.all_ms = 1, .interval_ms = HOUR};
    struct backup_file files[TIMELINES * EACH];
    bool to_delete[ARRAY_LEN(files)];
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        files[i] = history[i % EACH];
        files[i].timeline = 1 + i / EACH;
        files[i].ms = NOW - (int64_t)(ARRAY_LEN(files) - i) * HOUR / 4;
    }
    choose(&shortest, files, ARRAY_LEN(files), NOW, to_delete);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        assert_int_equal(to_delete[i], files[i].timeline <= 2 || i % EACH < 2);
    }
}

static struct backup_end end_of(uint64_t timeline, int64_t last, int64_t snapshot)
{
    return (struct backup_end){
        .timeline = timeline, .last = last, .snapshot = {.revision = snapshot}};
}

TEST(retention, the_end_of_a_timeline_only_rises_and_needs_a_snapshot)
{
    struct backup_ends ends = {0};
    backup_ends_add(&ends, end_of(1, 9, 0));
    assert_int_equal(ends.count, 0);
    backup_ends_add(&ends, end_of(1, 5, 3));
    backup_ends_add(&ends, end_of(1, 7, 0));
    backup_ends_add(&ends, end_of(1, 4, 4));
    assert_int_equal(ends.count, 1);
    assert_int_equal(ends.items[0].last, 7);
    assert_int_equal(ends.items[0].snapshot.revision, 4);
}

TEST(retention, ends_are_listed_for_the_timelines_whose_last_state_is_kept)
{
    enum { COUNT = 13 };
    struct backup_file files[COUNT];
    bool to_delete[COUNT];
    struct backup_ends ends = {0};
    for (size_t i = 0; i < COUNT; i++) {
        files[i] = (struct backup_file){.timeline = i, .is_snapshot = i != 7, .last = 1};
        to_delete[i] = true;
    }
    /* The last timeline is the current one, and the others arrive out of order. */
    for (size_t i = 0; i < COUNT - 1; i++) {
        backup_ends_add(&ends, backup_end_of_file(&files[i * 5 % (COUNT - 1)]));
    }
    retention_keep_last_states(files, COUNT, to_delete);
    size_t listed = 0;
    for (size_t i = COUNT - 1; i-- > 0;) {
        if (!to_delete[i]) {
            assert_true(listed < ends.count);
            assert_int_equal(ends.items[listed++].timeline, i);
        }
    }
    assert_int_equal(listed, ends.count);
}
