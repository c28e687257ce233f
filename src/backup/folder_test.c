#include "backup/folder.h"

#include "backup/lookup.h"
#include "env/posix/posix.h"
#include "unit.h"

#define SEC INT64_C(1000)
#define DAY (INT64_C(1798000000) * SEC) /* in 2026 */

static const char *dir;
static struct backup_folder folder;

static void put(const struct backup_file *file, struct slice bytes)
{
    struct buf path = {0};
    buf_printf(&path, "%s/", dir);
    backup_file_name(file, &path);
    buf_append_byte(&path, 0);
    assert_int_equal(disk_write_file(posix_disk(), (const char *)path.data, bytes, NULL), ERR_OK);
    buf_fini(&path);
}

/* A revision a second. */
static void put_snapshot(int64_t revision)
{
    put(&(struct backup_file){.is_snapshot = true, .last = revision, .ms = DAY + revision * SEC},
        SLICE("db"));
}

static void put_changes(int64_t first, int64_t last)
{
    struct changefile_point point = {.revision = first - 1, .ms = DAY + (first - 1) * SEC};
    struct changefile_writer *writer =
        changefile_writer_new(&(struct changefile_origin){.cluster_id = 1}, point);
    struct buf bytes = {0};
    for (int64_t i = first; i <= last; i++) {
        changefile_writer_change(writer, (struct revision){.main = i}, false, SLICE("row"));
        point = (struct changefile_point){.revision = i, .ms = DAY + i * SEC};
        changefile_writer_point(writer, point);
    }
    changefile_writer_finish(writer, point, &bytes);
    changefile_writer_free(&writer);
    put(&(struct backup_file){.after = first - 1, .last = last, .ms = point.ms}, buf_slice(&bytes));
    buf_fini(&bytes);
}

static void open_folder(void)
{
    assert_int_equal(backup_folder_open(posix_disk(), dir, &folder, NULL), ERR_OK);
}

TEST(backup_folder, names_tell_revisions_and_time)
{
    struct backup_file file = {.after = 1234, .last = 1300, .ms = 1766486461000};
    struct backup_file parsed;
    struct buf name = {0};
    backup_file_name(&file, &name);
    assert_true(
        slice_eq_str(buf_slice(&name), "000000001235-000000001300_2025-12-23T104101Z.changes.gz"));
    buf_append_byte(&name, 0);
    assert_true(backup_file_parse((const char *)name.data, &parsed));
    assert_int_equal(parsed.after, 1234);
    assert_int_equal(parsed.last, 1300);
    assert_int_equal(parsed.ms, 1766486461000);
    assert_false(parsed.is_snapshot);
    assert_true(backup_file_parse("000000001234_2025-12-23T104101Z.db", &parsed));
    assert_true(parsed.is_snapshot);
    assert_int_equal(parsed.after, 1234);
    assert_int_equal(parsed.last, 1234);
    static const char *const others[] = {
        "backup.db",
        "000000001234_2025-12-23T104101Z.db.part",
        "000000001234_2025-13-23T104101Z.db",
        "1235-1200_2025-12-23T104101Z.changes.gz",
        "0-5_2025-12-23T104101Z.changes.gz",
        "-5_2025-12-23T104101Z.db",
        "5_2025-12-23T104101Z_.db",
        "5_2025-12-23T104101Z_0.db",
        "5_2025-12-23T104101Z_20251223104101-12345.db",
        "5_2025-12-23T104101Z_20251323104101-123456.db",
        "status.json",
        "_.db",
        "",
    };
    for (size_t i = 0; i < ARRAY_LEN(others); i++) {
        assert_false(backup_file_parse(others[i], &parsed));
    }
    buf_fini(&name);
}

TEST(backup_folder, a_chain_leads_from_the_newest_snapshot_to_a_revision)
{
    struct backup_chain chain;
    struct errbuf why;
    dir = test_dir();
    put_snapshot(10);
    put_changes(11, 12);
    put_changes(13, 14);
    put_changes(11, 14); /* the two merged */
    put_changes(15, 22); /* goes over the snapshot */
    put_snapshot(20);
    put_changes(23, 30);
    open_folder();
    assert_int_equal(backup_chain_to(&folder, 18, &chain, &why), ERR_OK);
    assert_int_equal(chain.snapshot->last, 10);
    assert_int_equal(chain.count, 2);
    assert_int_equal(chain.changes[0]->last, 14);
    assert_int_equal(chain.last, 22);
    assert_int_equal(backup_chain_to(&folder, 20, &chain, &why), ERR_OK);
    assert_int_equal(chain.snapshot->last, 20);
    assert_int_equal(chain.count, 0);
    assert_int_equal(backup_chain_to(&folder, INT64_MAX, &chain, &why), ERR_OK);
    assert_int_equal(chain.snapshot->last, 20);
    assert_int_equal(chain.last, 30);
    assert_int_equal(backup_chain_to(&folder, 9, &chain, &why), ERR_NOT_FOUND);
    assert_non_null(strstr(why.text, "begins with revision 10"));
    assert_int_equal(backup_chain_to(&folder, 31, &chain, &why), ERR_NOT_FOUND);
    assert_non_null(strstr(why.text, "ends with revision 30"));
    backup_folder_fini(&folder);
}

TEST(backup_folder, a_gap_is_named)
{
    struct backup_chain chain;
    struct errbuf why;
    dir = test_dir();
    put_snapshot(10);
    put_changes(11, 12);
    put_changes(15, 16);
    put_snapshot(16);
    put_changes(17, 18);
    open_folder();
    assert_int_equal(backup_chain_to(&folder, 15, &chain, &why), ERR_NOT_FOUND);
    assert_non_null(strstr(why.text, "revisions 13 to 14 are missing"));
    assert_int_equal(backup_chain_to(&folder, 17, &chain, &why), ERR_OK);
    backup_folder_fini(&folder);
}

TEST(backup_folder, a_time_is_found_to_the_second)
{
    struct backup_moment moment;
    struct errbuf why;
    dir = test_dir();
    put_snapshot(10);
    put_changes(11, 12);
    put_changes(13, 20);
    open_folder();
    for (int64_t i = 10; i < 20; i++) {
        assert_int_equal(backup_moment_at(&folder, DAY + i * SEC + 500, true, &moment, &why),
                         ERR_OK);
        assert_int_equal(moment.point.revision, i);
        assert_int_equal(moment.next_ms, DAY + (i + 1) * SEC);
    }
    assert_int_equal(backup_moment_at(&folder, DAY + 100 * SEC, true, &moment, &why), ERR_OK);
    assert_int_equal(moment.point.revision, 20);
    assert_int_equal(moment.next_ms, 0);
    assert_int_equal(backup_moment_at(&folder, DAY + 9 * SEC, true, &moment, &why), ERR_NOT_FOUND);
    backup_folder_fini(&folder);
}

TEST(backup_folder, spans_are_what_can_be_restored_without_a_gap)
{
    struct backup_span span;
    dir = test_dir();
    put_snapshot(5);
    put_snapshot(10);
    put_changes(11, 15);
    put_snapshot(13);
    put_changes(16, 20);
    put_changes(25, 30); /* behind a gap */
    put_snapshot(27);
    open_folder();
    assert_true(backup_span_after(&folder, -1, &span));
    assert_int_equal(span.first->last, 5);
    assert_int_equal(span.last, 5);
    assert_int_equal(span.changes, 0);
    assert_true(backup_span_after(&folder, span.last, &span));
    assert_int_equal(span.first->last, 10);
    assert_int_equal(span.last, 20);
    assert_int_equal(span.last_ms, DAY + 20 * SEC);
    assert_int_equal(span.snapshots, 2);
    assert_int_equal(span.changes, 2);
    assert_true(backup_span_after(&folder, span.last, &span));
    assert_int_equal(span.first->last, 27);
    assert_int_equal(span.last, 30);
    assert_false(backup_span_after(&folder, span.last, &span));
    backup_folder_fini(&folder);
}

TEST(backup_folder, a_time_in_a_gap_lies_before_the_next_snapshot)
{
    struct backup_moment moment;
    struct errbuf why;
    dir = test_dir();
    put_snapshot(10);
    put_changes(11, 12);
    put_snapshot(20);
    open_folder();
    assert_int_equal(backup_moment_at(&folder, DAY + 15 * SEC, true, &moment, &why), ERR_OK);
    assert_int_equal(moment.point.revision, 12);
    assert_int_equal(moment.next_revision, 20);
    assert_int_equal(moment.next_ms, DAY + 20 * SEC);
    backup_folder_fini(&folder);
}

TEST(backup_folder, timelines_sort_by_age_and_never_share_a_chain)
{
    uint64_t first = backup_timeline_new(DAY, 0xffffff, 0);
    uint64_t second = backup_timeline_new(DAY - 1000 * SEC, 0, first); /* the clock went back */
    char text[BACKUP_TIMELINE_LEN + 1];
    struct backup_chain chain;
    uint64_t parsed = 0;
    assert_true(second > first);
    assert_string_equal(backup_timeline_text(first, text), "20261223042640-ffffff");
    assert_true(backup_timeline_parse(slice_str(text), &parsed) && parsed == first);
    dir = test_dir();
    put_snapshot(10);
    put_changes(11, 20);
    put(&(struct backup_file){.timeline = first, .after = 20, .last = 30, .ms = DAY}, SLICE("x"));
    put(&(struct backup_file){.timeline = second, .is_snapshot = true, .last = 12, .ms = DAY},
        SLICE("db"));
    open_folder();
    assert_true(folder.timeline == second);
    assert_int_equal(backup_chain_to(&folder, INT64_MAX, &chain, NULL), ERR_OK);
    assert_int_equal(chain.last, 12);
    assert_true(backup_folder_select_first(&folder));
    assert_int_equal(backup_chain_to(&folder, INT64_MAX, &chain, NULL), ERR_OK);
    assert_int_equal(chain.last, 20);
    assert_true(backup_folder_select_next(&folder));
    assert_int_equal(backup_chain_to(&folder, INT64_MAX, &chain, NULL), ERR_NOT_FOUND);
    backup_folder_fini(&folder);
}

TEST(backup_folder, a_file_that_is_lost_after_the_newest_snapshot_is_a_gap)
{
    struct backup_span span;
    int64_t first = 0;
    int64_t last = 0;
    dir = test_dir();
    put_snapshot(10);
    put_changes(13, 20);
    open_folder();
    assert_true(backup_span_after(&folder, -1, &span));
    assert_true(backup_gap_after(&folder, &span, &first, &last));
    assert_int_equal(first, 11);
    assert_int_equal(last, 20);
    backup_folder_fini(&folder);
}
