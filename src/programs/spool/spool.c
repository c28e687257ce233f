/* An entry is stored as le32 key length, le32 value length, le64 number, key, value. */
#include "programs/spool/spool.h"

#include "base/mem.h"

#include <inttypes.h>

#define HEADER_LEN 16
#define READ_LEN 65536

void spool_init(struct spool *spool, const struct spool_options *options)
{
    *spool = (struct spool){.options = options};
}

void spool_fini(struct spool *spool)
{
    file_close(&spool->file);
    buf_fini(&spool->tail);
}

static FALLIBLE create_file(struct spool *spool, struct errbuf *why)
{
    struct env *env = spool->options->env;
    if (spool->options->dir == NULL) {
        return errf(why, ERR_TOO_LARGE,
                    "the data is too large to hold in memory, and no directory for temporary files "
                    "is available");
    }
    char *path = mem_printf("%s/etcdctl-%016" PRIx64, spool->options->dir, env_random_u64(env));
    enum err err = disk_open(env->disk, path, FILE_READ | FILE_WRITE | FILE_CREATE | FILE_EXCLUSIVE,
                             &spool->file, why);
    if (err == ERR_OK) {
        err = disk_unlink(env->disk, path, why);
    }
    mem_free(path);
    return err;
}

FALLIBLE spool_append(struct spool *spool, const struct spool_entry *entry, struct errbuf *why)
{
    struct buf *tail = &spool->tail;
    ASSERT(entry->key.len <= UINT32_MAX);
    ASSERT(entry->value.len <= UINT32_MAX);
    size_t len = HEADER_LEN + entry->key.len + entry->value.len;
    if (tail->len > 0 && tail->len + len > spool->options->memory_max) {
        if (spool->file == NULL) {
            TRY(create_file(spool, why));
        }
        TRY(file_pwrite(spool->file, tail->data, tail->len, spool->file_len, why));
        spool->file_len += tail->len;
        buf_reset(tail);
    }
    uint8_t *header = buf_extend(tail, HEADER_LEN);
    put_le32(header, (uint32_t)entry->key.len);
    put_le32(header + 4, (uint32_t)entry->value.len);
    put_le64(header + 8, (uint64_t)entry->number);
    buf_append_slice(tail, entry->key);
    buf_append_slice(tail, entry->value);
    spool->count++;
    return ERR_OK;
}

uint64_t spool_end(const struct spool *spool)
{
    return spool->file_len + spool->tail.len;
}

void spool_reader_init(struct spool_reader *reader, const struct spool *spool, uint64_t start,
                       uint64_t end)
{
    *reader = (struct spool_reader){.spool = spool, .offset = start, .end = end};
}

void spool_reader_fini(struct spool_reader *reader)
{
    buf_fini(&reader->window);
}

/* Makes the next `len` bytes available in the window, and reads up to READ_LEN more. They come from the file, and
 * beyond its end from the spool's tail in memory. */
static FALLIBLE fill_window(struct spool_reader *reader, uint64_t len, struct errbuf *why)
{
    const struct spool *spool = reader->spool;
    struct buf *window = &reader->window;
    if (window->len - reader->window_pos >= len) {
        return ERR_OK;
    }
    buf_consume(window, reader->window_pos);
    reader->window_pos = 0;
    uint64_t remaining = reader->end - reader->offset;
    uint64_t missing = len - window->len;
    if (missing > remaining) {
        return errf(why, ERR_CORRUPT, "data that was spilled to a temporary file is corrupt");
    }
    size_t count = (size_t)MIN(missing + READ_LEN, remaining);
    uint64_t in_file = reader->offset < spool->file_len ? spool->file_len - reader->offset : 0;
    size_t from_file = (size_t)MIN(count, in_file);
    if (from_file > 0) {
        size_t got = 0;
        TRY(file_pread(spool->file, buf_extend(window, from_file), from_file, reader->offset, &got,
                       why));
        if (got < from_file) {
            return errf(why, ERR_CORRUPT, "data that was spilled to a temporary file is truncated");
        }
    }
    if (count > from_file) {
        buf_append(window, spool->tail.data + (reader->offset + from_file - spool->file_len),
                   count - from_file);
    }
    reader->offset += count;
    return ERR_OK;
}

FALLIBLE spool_read(struct spool_reader *reader, struct spool_entry *out, struct errbuf *why)
{
    if (reader->window_pos == reader->window.len && reader->offset == reader->end) {
        return ERR_EOF;
    }
    TRY(fill_window(reader, HEADER_LEN, why));
    size_t key_len = get_le32(reader->window.data + reader->window_pos);
    size_t value_len = get_le32(reader->window.data + reader->window_pos + 4);
    TRY(fill_window(reader, (uint64_t)HEADER_LEN + key_len + value_len, why));
    const uint8_t *header = reader->window.data + reader->window_pos;
    *out = (struct spool_entry){.key = slice_of(header + HEADER_LEN, key_len),
                                .value = slice_of(header + HEADER_LEN + key_len, value_len),
                                .number = (int64_t)get_le64(header + 8)};
    reader->window_pos += HEADER_LEN + key_len + value_len;
    return ERR_OK;
}
