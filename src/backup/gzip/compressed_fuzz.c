/* Any bytes as a compressed snapshot, as its index, and as its content.
 *
 * Properties: a file that is read in place gives an error with a message, or as many bytes as its size says; content
 * that was compressed reads back unchanged. */
#include "backup/gzip/compressed.h"

#include "codec/gzip.h"
#include "sim/env/sim.h"

#define CONTENT_MAX ((size_t)1 << 20)
#define INDEX_LEN 24 /* of a file with one block */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool read_in_place(struct disk *disk, const char *path, struct buf *out)
{
    struct backup_gunzip_disk gunzip;
    struct file *file = NULL;
    struct errbuf why = {""};
    uint64_t size = 0;
    backup_gunzip_disk_init(&gunzip, disk);
    buf_reset(out);
    bool is_read =
        disk_open(&gunzip.disk, path, FILE_READ, &file, &why) == ERR_OK &&
        file_size(file, &size, &why) == ERR_OK &&
        file_pread(file, buf_reserve(out, CONTENT_MAX), CONTENT_MAX, 0, &out->len, &why) == ERR_OK;
    ASSERT(is_read ? out->len == (size < CONTENT_MAX ? size : CONTENT_MAX) : why.text[0] != 0);
    file_close(&file);
    return is_read;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const atomic_bool never;
    struct slice input = slice_of(data, size < CONTENT_MAX ? size : CONTENT_MAX);
    struct disk *disk = sim_disk_new();
    struct buf bytes = {0};
    if (size >= INDEX_LEN) {
        gzip_encode_field("EI", slice_of(data, INDEX_LEN), &bytes);
        gzip_encode(slice_skip(input, INDEX_LEN), &bytes);
        ASSERT(disk_write_file(disk, "/indexed", buf_slice(&bytes), NULL) == ERR_OK);
        read_in_place(disk, "/indexed", &bytes);
    }
    ASSERT(disk_write_file(disk, "/input", input, NULL) == ERR_OK);
    read_in_place(disk, "/input", &bytes);
    if (!slice_starts(input, SLICE(GZIP_MAGIC))) {
        ASSERT(backup_compress(disk, "/input", "/output", &never, NULL) == ERR_OK);
        ASSERT(read_in_place(disk, "/output", &bytes) && slice_eq(buf_slice(&bytes), input));
    }
    buf_fini(&bytes);
    sim_disk_free(&disk);
    return 0;
}
