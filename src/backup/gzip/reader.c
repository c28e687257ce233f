#include "backup/gzip/reader.h"

#include "codec/gzip.h"

#define FIRST_READ_LEN ((size_t)4096)
#define READ_LEN ((size_t)128 << 10)

static FALLIBLE read_input(struct backup_reader *reader, size_t len, struct errbuf *why)
{
    size_t count = 0;
    buf_reset(&reader->input);
    TRY(file_pread(reader->file, buf_reserve(&reader->input, len), len, reader->offset, &count,
                   why));
    reader->input.len = count;
    reader->offset += count;
    reader->unread = buf_slice(&reader->input);
    return ERR_OK;
}

FALLIBLE backup_reader_open(struct disk *disk, const char *path, struct backup_reader *out,
                            struct errbuf *why)
{
    *out = (struct backup_reader){0};
    TRY(disk_open(disk, path, FILE_READ, &out->file, why));
    TRY(read_input(out, FIRST_READ_LEN, why));
    if (slice_starts(out->unread, SLICE(GZIP_MAGIC))) {
        out->gzip = gzip_reader_new();
    } else {
        out->ready = out->unread;
    }
    return ERR_OK;
}

/* Refills `ready` with decompressed content, or leaves it empty at the end of the file. No final flush is needed: a
 * gzip member's trailer follows its content, so all content is out once the input is consumed. */
static FALLIBLE decompress(struct backup_reader *reader, struct errbuf *why)
{
    buf_reset(&reader->output);
    while (reader->output.len == 0) {
        TRY(reader->unread.len == 0 ? read_input(reader, READ_LEN, why) : ERR_OK);
        if (reader->unread.len == 0) {
            return reader->is_at_member_end
                       ? ERR_OK
                       : errf(why, ERR_CORRUPT, "%s: the compressed snapshot is truncated",
                              reader->file->path);
        }
        if (gzip_reader_add(reader->gzip, &reader->unread, &reader->output,
                            &reader->is_at_member_end) != ERR_OK) {
            return errf(why, ERR_CORRUPT, "%s: the snapshot is corrupt: invalid gzip data",
                        reader->file->path);
        }
    }
    reader->ready = buf_slice(&reader->output);
    return ERR_OK;
}

FALLIBLE backup_reader_read(struct backup_reader *reader, void *data, size_t len, size_t *n_out,
                            struct errbuf *why)
{
    size_t count = 0;
    for (*n_out = 0; *n_out < len; *n_out += count) {
        uint8_t *target = (uint8_t *)data + *n_out;
        size_t wanted = len - *n_out;
        /* An uncompressed file is read directly, once the bytes from backup_reader_open() are used up. */
        if (reader->ready.len == 0 && reader->gzip == NULL) {
            TRY(file_pread(reader->file, target, wanted, reader->offset, &count, why));
            reader->offset += count;
            *n_out += count;
            break;
        }
        TRY(reader->ready.len == 0 ? decompress(reader, why) : ERR_OK);
        if (reader->ready.len == 0) {
            break;
        }
        count = MIN(wanted, reader->ready.len);
        memcpy(target, reader->ready.data, count);
        reader->ready = slice_skip(reader->ready, count);
    }
    return ERR_OK;
}

void backup_reader_close(struct backup_reader *reader)
{
    file_close(&reader->file);
    gzip_reader_free(&reader->gzip);
    buf_fini(&reader->input);
    buf_fini(&reader->output);
}

bool backup_read_head(struct disk *disk, const char *path, void *data, size_t len)
{
    struct backup_reader reader;
    size_t count = 0;
    bool is_read = backup_reader_open(disk, path, &reader, NULL) == ERR_OK &&
                   backup_reader_read(&reader, data, len, &count, NULL) == ERR_OK;
    backup_reader_close(&reader);
    return is_read && count == len;
}

bool backup_is_compressed(struct disk *disk, const char *path)
{
    struct backup_reader reader = {0};
    struct file_info info;
    bool is_compressed = disk_stat(disk, path, &info, NULL) == ERR_OK && info.size > 0 &&
                         backup_reader_open(disk, path, &reader, NULL) == ERR_OK &&
                         reader.gzip != NULL;
    backup_reader_close(&reader);
    return is_compressed;
}
