#include "backup/lookup.h"

#include "backup/merge.h"
#include "env/posix/posix.h"
#include "unit.h"

#define SEC INT64_C(1000)
#define START (INT64_C(1798000000) * SEC)
#define YEAR (INT64_C(365) * 86400 * SEC)

/* A service that records one revision per file, with a clock that can be wrong. */
struct service {
    const char *dir;
    uint64_t timeline;
    int64_t revision;
    int64_t now; /* the true time */
    int64_t offset;
    bool is_after_step;
    bool is_old_release; /* it wrote no time at the end of a file */
};

static void put(const struct service *s, const struct backup_file *file, struct slice bytes)
{
    struct buf path = {0};
    buf_printf(&path, "%s/", s->dir);
    backup_file_name(file, &path);
    assert_int_equal(disk_write_file(posix_disk(), buf_cstr(&path), bytes, NULL), ERR_OK);
    buf_fini(&path);
}

static void take_snapshot(const struct service *s)
{
    put(s,
        &(struct backup_file){.timeline = s->timeline,
                              .is_snapshot = true,
                              .last = s->revision,
                              .ms = s->now + s->offset},
        SLICE("db"));
}

/* The revision stays current for `quiet_ms`, and the next one is written a second later. */
static void write_after(struct service *s, int64_t quiet_ms)
{
    const struct changefile_origin origin = {
        .timeline = s->timeline, .checksum = s->is_old_release ? 0 : changefile_checksum_start(1)};
    struct changefile_point point = {.revision = s->revision,
                                     .ms = s->now + quiet_ms + s->offset,
                                     .is_after_step = s->is_after_step};
    struct changefile_writer *writer = changefile_writer_new(&origin, point);
    struct buf bytes = {0};
    s->is_after_step = false;
    s->now += quiet_ms + SEC;
    s->revision++;
    changefile_writer_change(writer, (struct revision){.main = s->revision}, false, SLICE("row"));
    point = (struct changefile_point){.revision = s->revision,
                                      .ms = s->is_old_release ? 0 : s->now + s->offset};
    changefile_writer_finish(writer, point, &bytes);
    changefile_writer_free(&writer);
    put(s,
        &(struct backup_file){.timeline = s->timeline,
                              .after = s->revision - 1,
                              .last = s->revision,
                              .ms = s->now + s->offset},
        buf_slice(&bytes));
    buf_fini(&bytes);
}

static void step_clock(struct service *s, int64_t offset)
{
    s->offset = offset;
    s->is_after_step = true;
}

static struct service start(const char *dir)
{
    struct service s = {.dir = dir, .revision = 1, .now = START};
    take_snapshot(&s);
    return s;
}

static void merge_all(const struct service *s)
{
    struct backup_folder folder;
    struct merge merge;
    bool has_merged = true;
    take_snapshot(s);
    while (has_merged) {
        assert_int_equal(backup_folder_open(posix_disk(), s->dir, &folder, NULL), ERR_OK);
        has_merged = merge_choose(&folder, 0, NULL, MERGE_BYTES_MAX, &merge);
        assert_int_equal(has_merged ? merge_run(&folder, &merge, NULL) : ERR_OK, ERR_OK);
        backup_folder_fini(&folder);
    }
}

static enum err find(const struct service *s, int64_t ms, struct backup_moment *out)
{
    struct backup_folder folder;
    assert_int_equal(backup_folder_open(posix_disk(), s->dir, &folder, NULL), ERR_OK);
    enum err err = backup_moment_at(&folder, ms, true, out, NULL);
    backup_folder_fini(&folder);
    return err;
}

static void assert_certain(const struct service *s, int64_t ms, int64_t revision)
{
    struct backup_moment moment;
    assert_int_equal(find(s, ms, &moment), ERR_OK);
    assert_int_equal(moment.point.revision, revision);
    assert_false(moment.is_uncertain);
}

TEST(backup_lookup, merging_changes_no_result_even_for_files_of_older_releases)
{
    struct service s = start(test_dir());
    for (int i = 0; i < 10; i++) {
        s.is_old_release = i < 5;
        write_after(&s, 19 * SEC);
    }
    for (int pass = 0; pass < 2; pass++) {
        for (int64_t i = 0; i < 10; i++) {
            assert_certain(&s, START + (20 * i + 10) * SEC, 1 + i);
        }
        merge_all(&s);
    }
}

TEST(backup_lookup, a_clock_that_is_wrong_for_a_while_spoils_no_other_time)
{
    static const int64_t offsets[] = {YEAR, -YEAR, 3600 * SEC, -3600 * SEC};
    const char *base = test_dir();
    for (size_t k = 0; k < ARRAY_LEN(offsets); k++) {
        char *dir = mem_printf("%s/%zu", base, k);
        assert_int_equal(disk_mkdir(posix_disk(), dir, 0700, NULL), ERR_OK);
        struct service s = start(dir);
        struct backup_moment moment;
        for (int i = 0; i < 12; i++) {
            if (i == 4 || i == 7) {
                step_clock(&s, i == 4 ? offsets[k] : 0);
            }
            write_after(&s, 19 * SEC);
        }
        for (int pass = 0; pass < 2; pass++) {
            for (int64_t i = 0; i < 12; i++) {
                int64_t ms = START + (20 * i + 10) * SEC;
                if (i < 4 || i > 7) {
                    assert_certain(&s, ms, 1 + i);
                    continue;
                }
                /* The result is the last state that is known to precede the time, with a warning. */
                assert_int_equal(find(&s, ms, &moment), ERR_OK);
                assert_int_equal(moment.point.revision, 5);
                assert_true(moment.is_uncertain || i == 4);
            }
            merge_all(&s);
        }
        mem_free(dir);
    }
}

TEST(backup_lookup, a_time_that_the_clock_showed_twice_is_rejected)
{
    struct service s = start(test_dir());
    struct backup_moment moment;
    for (int i = 0; i < 10; i++) {
        if (i == 5) {
            step_clock(&s, -60 * SEC);
        }
        write_after(&s, 19 * SEC);
    }
    for (int pass = 0; pass < 2; pass++) {
        assert_certain(&s, START + 30 * SEC, 2);
        assert_int_equal(find(&s, START + 70 * SEC, &moment), ERR_INVALID);
        assert_certain(&s, START + 130 * SEC, 10);
        merge_all(&s);
    }
}

TEST(backup_lookup, a_time_selects_the_timeline_that_was_current)
{
    struct service s = start(test_dir());
    struct backup_moment moment;
    for (int i = 0; i < 5; i++) {
        write_after(&s, 19 * SEC);
    }
    s = (struct service){.dir = s.dir,
                         .timeline = backup_timeline_new(START, 1, 0),
                         .revision = 2,
                         .now = START + 200 * SEC};
    take_snapshot(&s);
    write_after(&s, 19 * SEC);
    assert_int_equal(find(&s, START + 70 * SEC, &moment), ERR_OK);
    assert_true(moment.timeline == 0 && moment.point.revision == 4 && !moment.is_uncertain);
    assert_int_equal(find(&s, START + 150 * SEC, &moment), ERR_OK);
    assert_true(moment.timeline == 0 && moment.point.revision == 6 && moment.is_uncertain);
    assert_int_equal(find(&s, START + 210 * SEC, &moment), ERR_OK);
    assert_true(moment.timeline == s.timeline && moment.point.revision == 2);
}
