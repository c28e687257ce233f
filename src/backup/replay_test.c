#include "backup/replay.h"

#include "backup/extract.h"
#include "backup/finish.h"
#include "backup/snapshot.h"
#include "backup/split.h"
#include "base/digest.h"
#include "codec/proto/pbwire.h"
#include "env/posix/posix.h"
#include "storage/bolt/bolt.h"
#include "unit.h"

#define SEC INT64_C(1000)
#define DAY (INT64_C(1798000000) * SEC) /* in 2026 */
#define LEASE 77

static const char *dir;
static struct backup_folder folder;
static struct arena arena;

static FALLIBLE copy_snapshot(const char *source, const char *target, struct errbuf *why)
{
    struct buf bytes = {0};
    TRY(backup_snapshot_check(posix_disk(), source, NULL, why));
    assert_int_equal(disk_read_file(posix_disk(), source, SIZE_MAX, &bytes, why), ERR_OK);
    bytes.len -= SHA256_LEN;
    enum err err = disk_write_file(posix_disk(), target, buf_slice(&bytes), why);
    buf_fini(&bytes);
    return err;
}

static const char *path_of(const char *name)
{
    return arena_printf(&arena, "%s/%s", dir, name);
}

static void begin(void)
{
    dir = test_dir();
    arena_init(&arena);
}

static void end(void)
{
    backup_folder_fini(&folder);
    arena_fini(&arena);
}

/* Every revision puts "even" or "odd", with a lease where it is a multiple of 10. */
static struct slice row_of(int64_t revision)
{
    struct buf row = {0};
    kv_row_encode(&(struct kv_row){.key = revision % 2 == 0 ? SLICE("even") : SLICE("odd"),
                                   .create_revision = revision,
                                   .mod_revision = revision,
                                   .version = 1,
                                   .value = SLICE("v"),
                                   .lease = revision % 10 == 0 ? LEASE : 0},
                  &row);
    struct slice copy = slice_of(arena_dup(&arena, row.data, row.len), row.len);
    buf_fini(&row);
    return copy;
}

static void put_file(const struct backup_file *file, struct slice bytes)
{
    struct buf path = {0};
    buf_printf(&path, "%s/", dir);
    backup_file_name(file, &path);
    assert_int_equal(disk_write_file(posix_disk(), buf_cstr(&path), bytes, NULL), ERR_OK);
    buf_fini(&path);
}

/* A database with the rows of revisions 1 to `last`, and its digest. */
static void put_snapshot(int64_t last)
{
    const struct bolt_options options = {.no_sync = true};
    const char *path = path_of("new");
    struct bolt *db = NULL;
    struct bolt_tx *tx = NULL;
    struct bolt_bucket *keys = NULL;
    struct buf bytes = {0};
    uint8_t name[TOMBSTONE_LEN];
    uint8_t digest[SHA256_LEN];
    assert_int_equal(bolt_open(posix_disk(), path, &options, &db, NULL), ERR_OK);
    assert_int_equal(bolt_write_begin(db, &tx, NULL), ERR_OK);
    assert_int_equal(bolt_bucket_create(bolt_root(tx), SLICE("meta"), &keys), ERR_OK);
    assert_int_equal(bolt_bucket_create(bolt_root(tx), SLICE("key"), &keys), ERR_OK);
    for (int64_t i = 1; i <= last; i++) {
        struct slice key = revision_encode((struct revision){.main = i}, false, name);
        assert_int_equal(bolt_put(keys, key, row_of(i)), ERR_OK);
    }
    assert_int_equal(bolt_commit(&tx, NULL), ERR_OK);
    tx = bolt_read_begin(db);
    uint64_t size = bolt_tx_size(tx);
    bolt_read_end(&tx);
    bolt_close(&db);
    assert_int_equal(disk_read_file(posix_disk(), path, SIZE_MAX, &bytes, NULL), ERR_OK);
    bytes.len = (size_t)size;
    sha256(buf_slice(&bytes), digest);
    buf_append(&bytes, digest, sizeof(digest));
    put_file(&(struct backup_file){.is_snapshot = true, .last = last, .ms = DAY + last * SEC},
             buf_slice(&bytes));
    buf_fini(&bytes);
    assert_int_equal(disk_unlink(posix_disk(), path, NULL), ERR_OK);
}

/* Returns the history checksum at the end. */
static uint64_t put_linked(int64_t first, int64_t last, uint64_t checksum)
{
    struct changefile_point point = {.revision = first - 1, .ms = DAY + (first - 1) * SEC};
    const struct changefile_origin origin = {.cluster_id = 1, .checksum = checksum};
    struct changefile_writer *writer = changefile_writer_new(&origin, point);
    struct buf bytes = {0};
    for (int64_t i = first; i <= last; i++) {
        changefile_writer_change(writer, (struct revision){.main = i}, false, row_of(i));
        point = (struct changefile_point){.revision = i, .ms = DAY + i * SEC};
        changefile_writer_point(writer, point);
    }
    changefile_writer_lease(writer, LEASE, 60);
    changefile_writer_finish(writer, point, &bytes);
    checksum = changefile_writer_checksum(writer);
    changefile_writer_free(&writer);
    put_file(&(struct backup_file){.after = first - 1, .last = last, .ms = point.ms},
             buf_slice(&bytes));
    buf_fini(&bytes);
    return checksum;
}

static void put_changes(int64_t first, int64_t last)
{
    put_linked(first, last, 0);
}

/* Rows of a bucket, and the first and the last revision of bucket "key". */
static size_t count_rows(const char *path, const char *name, int64_t *first_out, int64_t *last_out)
{
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    size_t count = 0;
    assert_int_equal(bolt_open(posix_disk(), path, &options, &db, NULL), ERR_OK);
    struct bolt_tx *tx = bolt_read_begin(db);
    if (bolt_bucket(bolt_root(tx), slice_str(name), &bucket) == ERR_OK) {
        bolt_cursor_init(&cursor, bucket);
        enum err err = bolt_cursor_first(&cursor, &item);
        *first_out = err == ERR_OK ? (int64_t)get_be64(item.key.data) : 0;
        for (; err == ERR_OK; err = bolt_cursor_next(&cursor, &item)) {
            *last_out = (int64_t)get_be64(item.key.data);
            count++;
        }
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    return count;
}

static enum err replay_to(int64_t revision, const struct backup_range *range, struct errbuf *why)
{
    struct backup_chain chain;
    struct backup_replay replay = {.folder = &folder, .chain = &chain, .range = range};
    struct backup_findings findings = {0};
    backup_folder_fini(&folder);
    assert_int_equal(backup_folder_open(posix_disk(), dir, &folder, NULL), ERR_OK);
    TRY(backup_chain_to(&folder, revision, &chain, why));
    replay.revision = revision;
    replay.database = path_of("db");
    (void)!disk_unlink(posix_disk(), replay.database, NULL);
    if (range != NULL) {
        return backup_extract(&replay, false, why);
    }
    const char *snapshot = backup_folder_path(&folder, chain.snapshot);
    TRY(copy_snapshot(snapshot, replay.database, why));
    enum err err = backup_replay_run(&replay, &findings, why);
    size_t guesses = findings.default_ttl_leases.len;
    buf_fini(&findings.default_ttl_leases);
    TRY(err);
    assert_int_equal(guesses, 0);
    assert_int_equal(findings.written_ms, DAY + revision * SEC);
    return ERR_OK;
}

TEST(backup_replay, a_database_is_brought_to_any_revision)
{
    struct errbuf why = {{0}};
    int64_t first = 0;
    int64_t last = 0;
    begin();
    put_snapshot(10);
    put_changes(9, 12); /* overlaps */
    put_changes(12, 60000);
    for (int64_t revision = 10; revision <= 60000; revision = 2 * revision + 1) {
        assert_int_equal(replay_to(revision, NULL, &why), ERR_OK);
        assert_int_equal(count_rows(path_of("db"), "key", &first, &last), revision);
        assert_int_equal(last, revision);
    }
    assert_int_equal(count_rows(path_of("db"), "lease", &first, &last), 1);
    assert_int_equal(replay_to(60001, NULL, &why), ERR_NOT_FOUND);
    end();
}

TEST(backup_replay, files_that_do_not_fit_are_named)
{
    struct errbuf why = {{0}};
    begin();
    put_snapshot(10);
    put_changes(11, 12);
    put_changes(14, 20);
    const char *path = path_of("000000000013-000000000020_2026-12-23T051320Z.changes.gz");
    backup_folder_fini(&folder);
    assert_int_equal(backup_folder_open(posix_disk(), dir, &folder, NULL), ERR_OK);
    const char *wrong = backup_folder_path(&folder, &folder.files[2]);
    assert_int_equal(disk_rename(posix_disk(), wrong, path, NULL), ERR_OK);
    assert_int_equal(replay_to(12, NULL, &why), ERR_OK);
    assert_int_equal(replay_to(15, NULL, &why), ERR_CORRUPT);
    assert_non_null(strstr(why.text, path));
    assert_non_null(strstr(why.text, "revisions 13 to 13 are missing"));
    end();
}

/* A backup directory that is rolled back together with its cluster sends such files to the off-site copy. */
TEST(backup_replay, files_of_two_histories_in_one_timeline_are_not_spliced)
{
    struct errbuf why = {{0}};
    begin();
    put_snapshot(10);
    uint64_t checksum = put_linked(11, 12, changefile_checksum_start(10));
    put_linked(12, 14, changefile_checksum_start(11)); /* another recording of the same history */
    put_linked(15, 16, put_linked(13, 14, checksum));
    assert_int_equal(replay_to(16, NULL, &why), ERR_OK);
    put_linked(17, 18, checksum);
    assert_int_equal(replay_to(18, NULL, &why), ERR_CORRUPT);
    assert_non_null(strstr(why.text, "continues a different history"));
    assert_int_equal(folder.unreadable->last, 18);
    end();
}

TEST(backup_replay, compaction_keeps_the_hash_and_drops_old_rows)
{
    struct errbuf why = {{0}};
    struct backup_chain chain;
    struct backup_hash streamed;
    struct backup_hash restored;
    int64_t first = 0;
    int64_t last = 0;
    begin();
    put_snapshot(10);
    put_changes(11, 3000);
    assert_int_equal(replay_to(3000, NULL, &why), ERR_OK);
    const struct backup_rows database = {.disk = posix_disk(), .database = path_of("db")};
    assert_int_equal(backup_compact(&database, 2990, &why), ERR_OK);
    assert_int_equal(count_rows(path_of("db"), "key", &first, &last), 12);
    assert_int_equal(first, 2989);
    assert_int_equal(count_rows(path_of("db"), "lease", &first, &last), 1);
    assert_int_equal(backup_chain_to(&folder, 3000, &chain, &why), ERR_OK);
    const struct backup_rows files = {.disk = posix_disk(),
                                      .database = backup_folder_path(&folder, chain.snapshot),
                                      .folder = &folder,
                                      .chain = &chain};
    assert_int_equal(backup_rows_hash(&files, 3000, 2990, &streamed, &why), ERR_OK);
    assert_int_equal(backup_rows_hash(&database, 3000, 2990, &restored, &why), ERR_OK);
    assert_int_equal(streamed.own, restored.own);
    assert_int_equal(backup_rows_hash(&files, 2999, 2990, &streamed, &why), ERR_OK);
    assert_int_not_equal(streamed.own, restored.own);
    end();
}

/* Merges the small files as soon as the first one has been read. */
static void merge_files(void *ctx, uint64_t, uint64_t)
{
    bool *has_merged = ctx;
    for (size_t i = 0; i < folder.count && !*has_merged; i++) {
        const char *path = backup_folder_path(&folder, &folder.files[i]);
        assert_int_equal(
            folder.files[i].is_snapshot ? ERR_OK : disk_unlink(posix_disk(), path, NULL), ERR_OK);
    }
    if (!*has_merged) {
        put_changes(11, 100);
    }
    *has_merged = true;
}

TEST(backup_replay, files_may_be_joined_meanwhile)
{
    struct backup_chain chain;
    struct errbuf why = {{0}};
    bool has_merged = false;
    struct backup_findings findings = {0};
    int64_t first = 0;
    int64_t last = 0;
    begin();
    put_snapshot(10);
    for (int64_t i = 11; i <= 100; i += 10) {
        put_changes(i, i + 9);
    }
    assert_int_equal(backup_folder_open(posix_disk(), dir, &folder, NULL), ERR_OK);
    assert_int_equal(backup_chain_to(&folder, 95, &chain, &why), ERR_OK);
    struct backup_replay replay = {.folder = &folder,
                                   .chain = &chain,
                                   .revision = 95,
                                   .database = path_of("db"),
                                   .progress = merge_files,
                                   .ctx = &has_merged};
    const char *snapshot = backup_folder_path(&folder, chain.snapshot);
    assert_int_equal(copy_snapshot(snapshot, replay.database, &why), ERR_OK);
    assert_int_equal(backup_replay_run(&replay, &findings, &why), ERR_OK);
    buf_fini(&findings.default_ttl_leases);
    assert_int_equal(count_rows(path_of("db"), "key", &first, &last), 95);
    end();
}

TEST(backup_replay, a_range_is_taken_out_of_it)
{
    const struct backup_range odd = {.key = SLICE("odd")};
    const struct backup_range later = {.key = SLICE("f"), .end = SLICE("\0")};
    const struct backup_range other = {.key = SLICE("a"), .end = SLICE("b")};
    struct errbuf why = {{0}};
    int64_t first = 0;
    int64_t last = 0;
    begin();
    put_snapshot(10);
    put_changes(11, 100);
    assert_int_equal(replay_to(99, &odd, &why), ERR_OK);
    assert_int_equal(count_rows(path_of("db"), "key", &first, &last),
                     51); /* revision 10: the snapshot's newest */
    assert_int_equal(replay_to(100, &later, &why), ERR_OK);
    assert_int_equal(count_rows(path_of("db"), "key", &first, &last), 52);
    assert_int_equal(replay_to(50, &other, &why), ERR_OK);
    assert_int_equal(count_rows(path_of("db"), "key", &first, &last), 2);
    assert_int_equal(last, 50);
    assert_int_equal(count_rows(path_of("db"), "lease", &first, &last), 0);
    end();
}

static enum err read_slice(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *)
{
    struct slice *rest = ctx;
    len = len < 1000 ? len : 1000;
    *n_out = len < rest->len ? len : rest->len;
    memcpy(data, rest->data, *n_out);
    *rest = slice_skip(*rest, *n_out);
    return ERR_OK;
}

static enum err split(struct slice bytes, const char *target)
{
    struct changefile_source source = {.read = read_slice, .ctx = &bytes, .name = "input"};
    assert_int_equal(disk_mkdir(posix_disk(), target, 0700, NULL), ERR_OK);
    return backup_split(&source, posix_disk(), target, DAY, NULL);
}

TEST(backup_split, gives_back_the_files_of_a_folder)
{
    struct buf all = {0};
    struct backup_folder again;
    begin();
    put_snapshot(10);
    put_changes(11, 12);
    put_changes(13, 500);
    put_snapshot(500);
    put_changes(501, 502);
    struct backup_file labeled = {.is_snapshot = true, .last = 7, .ms = DAY + 7 * SEC};
    struct buf name = {0};
    backup_file_name(&labeled, &name);
    const char *unlabeled = path_of(buf_cstr(&name));
    put_snapshot(7);
    labeled.timeline = backup_timeline_new(DAY, 5, 0);
    assert_int_equal(backup_snapshot_label(posix_disk(), unlabeled, &labeled,
                                           (struct backup_label_notes){0}, NULL),
                     ERR_OK);
    assert_int_equal(backup_snapshot_check(posix_disk(), unlabeled, NULL, NULL), ERR_OK);
    buf_reset(&name);
    backup_file_name(&labeled, &name);
    assert_int_equal(disk_rename(posix_disk(), unlabeled, path_of(buf_cstr(&name)), NULL), ERR_OK);
    buf_fini(&name);
    assert_int_equal(backup_folder_open(posix_disk(), dir, &folder, NULL), ERR_OK);
    for (size_t i = folder.all_count; i-- > 0;) {
        const char *path = backup_folder_path(&folder, &folder.all[i]);
        assert_int_equal(disk_read_file(posix_disk(), path, SIZE_MAX, &all, NULL), ERR_OK);
    }
    assert_int_equal(split(buf_slice(&all), path_of("again")), ERR_OK);
    assert_int_equal(backup_folder_open(posix_disk(), path_of("again"), &again, NULL), ERR_OK);
    assert_int_equal(again.all_count, folder.all_count);
    for (size_t i = 0; i < again.all_count; i++) {
        assert_string_equal(again.all[i].name, folder.all[i].name);
        assert_int_equal(again.all[i].size, folder.all[i].size);
    }
    backup_folder_fini(&again);
    assert_int_equal(split(slice_of(all.data, all.len - 1), path_of("cut")), ERR_CORRUPT);
    buf_append_str(&all, "{}");
    assert_int_equal(split(buf_slice(&all), path_of("more")), ERR_CORRUPT);
    buf_fini(&all);
    end();
}
