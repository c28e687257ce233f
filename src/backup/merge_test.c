#include "backup/merge.h"

#include "env/posix/posix.h"
#include "unit.h"

FILE_TIER(TIER_FULL);

#define SEC INT64_C(1000)

static const char *dir;
static struct backup_folder folder;
static int64_t merged_revision;

static void put(const struct backup_file *file, struct slice bytes)
{
    struct buf path = {0};
    buf_printf(&path, "%s/", dir);
    backup_file_name(file, &path);
    assert_int_equal(disk_write_file(posix_disk(), buf_cstr(&path), bytes, NULL), ERR_OK);
    buf_fini(&path);
}

static void put_snapshot(int64_t revision)
{
    put(&(struct backup_file){.is_snapshot = true, .last = revision, .ms = revision * SEC},
        SLICE("db"));
}

/* Writes a change file with random rows of `len` bytes each, so that compression does not shorten it. */
static void put_changes(int64_t first, int64_t last, size_t len)
{
    struct changefile_writer *writer =
        changefile_writer_new(&(struct changefile_origin){.cluster_id = 1},
                              (struct changefile_point){.revision = first - 1});
    struct buf bytes = {0};
    struct buf row = {0};
    uint32_t seed = (uint32_t)first;
    for (int64_t i = first; i <= last; i++) {
        buf_reset(&row);
        for (size_t j = 0; j < len; j++) {
            seed = seed * 1664525 + 1013904223;
            buf_append_byte(&row, (uint8_t)(seed >> 24));
        }
        changefile_writer_change(writer, (struct revision){.main = i}, false, buf_slice(&row));
    }
    struct changefile_point end = {.revision = last, .ms = last * SEC};
    changefile_writer_finish(writer, end, &bytes);
    changefile_writer_free(&writer);
    put(&(struct backup_file){.after = first - 1, .last = last, .ms = end.ms}, buf_slice(&bytes));
    buf_fini(&bytes);
    buf_fini(&row);
}

static void begin(void)
{
    dir = test_dir();
    merged_revision = 0;
}

static void open_folder(void)
{
    assert_int_equal(backup_folder_open(posix_disk(), dir, &folder, NULL), ERR_OK);
}

/* As often as there is something to merge. */
static void merge_all(void)
{
    struct merge merge;
    struct errbuf why = {{0}};
    open_folder();
    while (merge_choose(&folder, merged_revision, NULL, MERGE_BYTES_MAX, &merge)) {
        merged_revision = merge.files[merge.count - 1]->last;
        assert_int_equal(merge_run(&folder, &merge, &why), ERR_OK);
        backup_folder_fini(&folder);
        open_folder();
    }
}

/* Every revision is there once, from the first change to the last. */
static void check_changes(int64_t first, int64_t last)
{
    int64_t next = first;
    for (size_t i = 0; i < folder.count; i++) {
        struct changefile_reader *reader = NULL;
        struct changefile_record record;
        enum err err;
        if (folder.files[i].is_snapshot) {
            continue;
        }
        assert_int_equal(folder.files[i].after, next - 1);
        assert_int_equal(changefile_reader_open(folder.disk,
                                                backup_folder_path(&folder, &folder.files[i]),
                                                &reader, NULL),
                         ERR_OK);
        while ((err = changefile_reader_next(reader, &record, NULL)) == ERR_OK) {
            if (record.kind == CHANGEFILE_CHANGE) {
                assert_int_equal(record.revision.main, next++);
            }
        }
        assert_int_equal(err, ERR_EOF);
        assert_int_equal(folder.files[i].last, next - 1);
        changefile_reader_free(&reader);
    }
    assert_int_equal(next, last + 1);
}

TEST(merge, sixty_files_become_one)
{
    begin();
    put_snapshot(1);
    for (int64_t i = 2; i < 2 + 2 * MERGE_RECENT_FILES; i++) {
        put_changes(i, i, 100);
        merge_all();
        assert_int_equal(folder.count,
                         1 + (i - 1) / MERGE_RECENT_FILES + (i - 1) % MERGE_RECENT_FILES);
        backup_folder_fini(&folder);
    }
    open_folder();
    check_changes(2, 1 + 2 * MERGE_RECENT_FILES);
    backup_folder_fini(&folder);
}

TEST(merge, what_is_between_two_snapshots_becomes_one_file)
{
    begin();
    put_snapshot(1);
    put_changes(2, 3, 10);
    put_changes(4, 10, 10);
    put_snapshot(11);
    put_changes(11, 11, 10);
    put_changes(12, 20, 10); /* goes beyond the next snapshot */
    put_snapshot(15);
    put_changes(21, 30, 10);
    merge_all();
    static const int64_t lasts[] = {11, 20, 30};
    size_t found = 0;
    for (size_t i = 0; i < folder.count; i++) {
        if (!folder.files[i].is_snapshot) {
            assert_int_equal(folder.files[i].last, lasts[found++]);
        }
    }
    assert_int_equal(found, 3);
    check_changes(2, 30);
    backup_folder_fini(&folder);
}

TEST(merge, neither_a_gap_nor_a_pinned_file_is_joined_over)
{
    struct merge merge;
    begin();
    put_snapshot(1);
    put_changes(2, 3, 10);
    put_changes(5, 6, 10);
    put_changes(7, 8, 10);
    put_changes(9, 10, 10);
    put_snapshot(20);
    open_folder();
    assert_true(merge_choose(&folder, 0, NULL, MERGE_BYTES_MAX, &merge));
    assert_int_equal(merge.count, 3);
    assert_int_equal(merge.files[0]->after, 4);
    const char *pinned = merge.files[0]->name;
    assert_true(merge_choose(&folder, 0, pinned, MERGE_BYTES_MAX, &merge));
    assert_int_equal(merge.count, 2);
    assert_int_equal(merge.files[0]->after, 6);
    pinned = merge.files[0]->name;
    assert_false(merge_choose(&folder, 0, pinned, MERGE_BYTES_MAX, &merge));
    backup_folder_fini(&folder);
}

TEST(merge, joined_files_do_not_become_too_large)
{
    begin();
    put_snapshot(1);
    put_changes(2, 2, MERGE_BYTES_MAX / 2);
    put_changes(3, 3, MERGE_BYTES_MAX / 2);
    put_changes(4, 4, MERGE_BYTES_MAX / 4);
    put_snapshot(5);
    merge_all();
    assert_int_equal(folder.count, 4);
    check_changes(2, 4);
    backup_folder_fini(&folder);
}

TEST(merge, files_that_are_left_beside_the_joined_one_are_found)
{
    begin();
    put_snapshot(1);
    put_changes(2, 3, 10);
    put_changes(2, 9, 10);
    put_changes(4, 9, 10);
    put_changes(9, 10, 10);
    open_folder();
    static const bool twice[] = {false, true, false, true, false};
    for (size_t i = 0; i < folder.count; i++) {
        assert_int_equal(merge_is_redundant(&folder, &folder.files[i]), twice[i]);
    }
    backup_folder_fini(&folder);
}
