#include "backup/status.h"

#include "env/posix/posix.h"
#include "unit.h"

static const char *dir;
static struct arena arena;

static void put(struct slice text)
{
    char path[4096];
    snprintf(path, sizeof(path), "%s/" BACKUP_STATUS_NAME, dir);
    assert_int_equal(disk_write_file(posix_disk(), path, text, NULL), ERR_OK);
}

static enum err get(struct backup_status *out)
{
    struct errbuf why;
    return backup_status_read(posix_disk(), dir, &arena, out, &why);
}

static void assert_same_point(struct changefile_point a, struct changefile_point b)
{
    assert_int_equal(a.revision, b.revision);
    assert_int_equal(a.ms, b.ms);
}

TEST(backup_status, a_merged_file_is_uploaded_only_if_all_its_parts_are)
{
    struct uploads uploads = {0};
    struct backup_file merged = {.timeline = 1, .after = 10, .last = 40};
    uploads_add(&uploads, &(struct backup_file){.timeline = 1, .after = 10, .last = 20});
    uploads_add(&uploads,
                &(struct backup_file){.timeline = 1, .after = 30, .last = 40, .ms = 4000});
    uploads_add(&uploads, &(struct backup_file){.timeline = 2, .after = 20, .last = 30});
    assert_false(uploads_has(&uploads, &merged));
    assert_int_equal(uploads_reach(&uploads, 1).revision, 0);
    uploads_add(&uploads,
                &(struct backup_file){.timeline = 1, .is_snapshot = true, .after = 15, .last = 15});
    assert_int_equal(uploads_reach(&uploads, 1).revision, 20);
    uploads_add(&uploads, &(struct backup_file){.timeline = 1, .after = 20, .last = 30});
    assert_true(uploads_has(&uploads, &merged));
    assert_same_point(uploads_reach(&uploads, 1),
                      (struct changefile_point){.revision = 40, .ms = 4000});
    uploads_prune(&uploads, &(struct backup_folder){.all = &merged, .all_count = 1});
    assert_int_equal(uploads.count, 1);
    uploads_fini(&uploads);
}

TEST(backup_status, it_is_read_as_it_was_written)
{
    struct backup_status status = {
        .timeline = backup_timeline_new(INT64_C(1766486460000), 7, 0),
        .hook_checksum = 5,
        .has_hook = true,
        .uploaded = {.revision = 11, .ms = INT64_C(1766486461000)},
        .cluster_id = UINT64_MAX - 1,
        .covered = {.revision = 12, .ms = INT64_C(1766486461123)},
        .snapshot = {.revision = 10, .ms = INT64_C(1766486460000)},
        .sent = {.revision = 9},
        .unsent = 3,
        .troubles = {"no \"space\" left", "b"},
        .trouble_count = 2,
    };
    struct backup_status got;
    struct buf text = {0};
    dir = test_dir();
    arena_init(&arena);
    assert_int_equal(get(&got), ERR_NOT_FOUND);
    struct backup_file file = {.timeline = status.timeline, .after = 10, .last = 12};
    uploads_add(&status.uploads, &file);
    backup_status_write(&status, &text);
    put(buf_slice(&text));
    assert_int_equal(get(&got), ERR_OK);
    assert_true(got.cluster_id == status.cluster_id);
    assert_true(got.timeline == status.timeline);
    assert_same_point(got.covered, status.covered);
    assert_same_point(got.snapshot, status.snapshot);
    assert_same_point(got.sent, status.sent);
    assert_same_point(got.uploaded, status.uploaded);
    assert_true(uploads_has(&got.uploads, &file));
    backup_status_fini(&got);
    backup_status_fini(&status);
    assert_int_equal(got.unsent, 3);
    assert_int_equal(got.trouble_count, 2);
    assert_string_equal(got.troubles[0], "no \"space\" left");
    buf_fini(&text);
    arena_fini(&arena);
}

TEST(backup_status, what_is_none_is_refused)
{
    static const char *const texts[] = {
        "",
        "{}",
        "[]",
        "{\"cluster_id\":\"x\"}",
        "{\"cluster_id\":\"1\",\"covered\":{\"revision\":-1,\"time\":\"1970-01-01T00:00:00Z\"}}",
        "{\"cluster_id\":\"1\",\"covered\":{\"revision\":1,\"time\":\"yesterday\"}}",
    };
    struct backup_status got;
    dir = test_dir();
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        put(slice_str(texts[i]));
        assert_int_equal(get(&got), ERR_CORRUPT);
    }
    arena_fini(&arena);
}
