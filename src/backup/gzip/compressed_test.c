#include "backup/gzip/compressed.h"

#include "backup/gzip/reader.h"
#include "base/mem.h"
#include "codec/gzip.h"
#include "env/posix/posix.h"
#include "sim/env/sim.h"

#include "unit.h"

#define BLOCK ((size_t)65536)

static const atomic_bool never;
static uint8_t content[4 * BLOCK];
static uint8_t got[sizeof(content) + 1];

static struct disk *disk_with(size_t len, struct buf *compressed_out)
{
    struct disk *disk = sim_disk_new();
    for (size_t i = 0; i < len; i++) {
        content[i] = (uint8_t)(i / 1000);
    }
    assert_int_equal(disk_write_file(disk, "/db", slice_of(content, len), NULL), ERR_OK);
    assert_int_equal(backup_compress(disk, "/db", "/db.gz", &never, NULL), ERR_OK);
    assert_int_equal(disk_read_file(disk, "/db.gz", sizeof(content), compressed_out, NULL), ERR_OK);
    return disk;
}

static enum err read_in_place(struct disk *disk, const char *path, uint64_t offset, size_t *len_out)
{
    struct backup_gunzip_disk gunzip;
    struct file *file = NULL;
    backup_gunzip_disk_init(&gunzip, disk);
    TRY(disk_open(&gunzip.disk, path, FILE_READ, &file, NULL));
    enum err err = file_pread(file, got, sizeof(got), offset, len_out, NULL);
    file_close(&file);
    return err;
}

static void expect_content(struct disk *disk, size_t len)
{
    for (size_t offset = 0; offset <= len; offset += BLOCK / 2 - 1) {
        size_t count = 0;
        assert_int_equal(read_in_place(disk, "/db.gz", offset, &count), ERR_OK);
        assert_int_equal(count, len - offset);
        assert_memory_equal(got, content + offset, count);
    }
    assert_false(backup_read_head(disk, "/db.gz", got, len + 1));
    assert_true(backup_read_head(disk, "/db.gz", got, len));
    assert_memory_equal(got, content, len);
    assert_int_equal(backup_compressed_check(disk, "/db.gz", NULL), ERR_OK);
}

TEST(backup_compressed, both_readers_return_the_content_with_and_without_an_index)
{
    static const size_t lens[] = {0, 1, BLOCK - 1, BLOCK, BLOCK + 32, 4 * BLOCK};
    for (size_t i = 0; i < ARRAY_LEN(lens); i++) {
        struct buf bytes = {0};
        struct disk *disk = disk_with(lens[i], &bytes);
        expect_content(disk, lens[i]);
        buf_reset(&bytes);
        gzip_encode(slice_of(content, lens[i]), &bytes);
        assert_int_equal(disk_write_file(disk, "/db.gz", buf_slice(&bytes), NULL), ERR_OK);
        expect_content(disk, lens[i]);
        buf_fini(&bytes);
        sim_disk_free(&disk);
    }
}

TEST(backup_compressed, every_truncation_is_noticed_and_no_flipped_bit_changes_the_content)
{
    struct buf bytes = {0};
    struct disk *disk = disk_with(BLOCK + 32, &bytes);
    for (size_t i = 0; i < bytes.len; i++) {
        size_t count = 0;
        assert_int_equal(disk_write_file(disk, "/db.gz", slice_of(bytes.data, i), NULL), ERR_OK);
        assert_int_equal(backup_compressed_check(disk, "/db.gz", NULL), ERR_CORRUPT);
        bytes.data[i] ^= 4;
        assert_int_equal(disk_write_file(disk, "/db.gz", buf_slice(&bytes), NULL), ERR_OK);
        bytes.data[i] ^= 4;
        if (backup_is_compressed(disk, "/db.gz") &&
            read_in_place(disk, "/db.gz", 0, &count) != ERR_CORRUPT) {
            assert_int_equal(count, BLOCK + 32);
            assert_memory_equal(got, content, count);
        }
    }
    buf_fini(&bytes);
    sim_disk_free(&disk);
}

TEST(backup_compressed, the_index_of_a_large_file_spans_several_headers)
{
    const uint64_t offset = 4094 * BLOCK; /* The second header has only the last number. */
    static const atomic_bool always = true;
    const char *dir = test_dir();
    char *source = mem_printf("%s/db", dir);
    char *target = mem_printf("%s/db.gz", dir);
    struct file *file = NULL;
    size_t count = 0;
    assert_int_equal(disk_open(posix_disk(), source, FILE_WRITE | FILE_CREATE, &file, NULL),
                     ERR_OK);
    assert_int_equal(file_pwrite(file, "end", 3, offset, NULL), ERR_OK);
    file_close(&file);
    assert_int_equal(backup_compress(posix_disk(), source, target, &always, NULL), ERR_CLOSED);
    assert_int_equal(backup_compress(posix_disk(), source, target, &never, NULL), ERR_OK);
    assert_int_equal(read_in_place(posix_disk(), target, offset - 1, &count), ERR_OK);
    assert_int_equal(count, 4);
    assert_memory_equal(got, "\0end", 4);
    mem_free(source);
    mem_free(target);
}
