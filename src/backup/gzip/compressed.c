/* A compressed snapshot is a series of gzip members:
 *
 *   index pieces   empty members whose header field INDEX_ID holds up to PIECE_LEN bytes of the index
 *   blocks         one member for each BLOCK_LEN bytes of the database
 *
 * The index consists of big-endian 64-bit numbers. Block n lies between numbers n + 1 and n + 2:
 *
 *   uncompressed size, offset of block 0, offset of block 1, ..., file size */
#include "backup/gzip/compressed.h"

#include "backup/gzip/reader.h"
#include "base/mem.h"
#include "codec/gzip.h"

/* Larger blocks compress better, but a read of one page decompresses its whole block. */
#define BLOCK_LEN ((size_t)64 << 10)
#define CACHED_BLOCKS 256
/* The index is stored in pieces, because a gzip header has room for less than 64 KiB. */
#define NUMBER_LEN ((size_t)8)
#define PIECE_LEN ((size_t)32 << 10)
#define INDEX_ID "EI"
#define RECOMPRESSED_LEN_MAX ((size_t)1 << 30)

/* Returns the length of the index for `size` uncompressed bytes. */
static uint64_t index_len(uint64_t size)
{
    return (size / BLOCK_LEN + (size % BLOCK_LEN != 0) + 2) * NUMBER_LEN;
}

static void append_number(struct buf *index, uint64_t number)
{
    put_be64(buf_reserve(index, NUMBER_LEN), number);
    index->len += NUMBER_LEN;
}

/* Appends the next block as a gzip member, unless *len_out is 0. */
static FALLIBLE compress_block(struct backup_reader *reader, struct buf *out, size_t *len_out,
                               struct errbuf *why)
{
    uint8_t *block = mem_alloc(BLOCK_LEN);
    enum err err = backup_reader_read(reader, block, BLOCK_LEN, len_out, why);
    if (err == ERR_OK && *len_out > 0) {
        gzip_encode(slice_of(block, *len_out), out);
    }
    mem_free(block);
    return err;
}

/* ---- writing --------------------------------------------------------------------------------- */

struct compression {
    struct backup_reader source;
    struct file *target;
    struct buf index;
    struct buf scratch;
};

/* Writes the blocks after the space for the index, and then the index at the start of the file. */
static FALLIBLE write_all(struct compression *c, const atomic_bool *is_canceled, struct errbuf *why)
{
    uint64_t size = 0;
    size_t len = 0;
    TRY(file_size(c->source.file, &size, why));
    uint64_t offset =
        index_len(size) + (index_len(size) + PIECE_LEN - 1) / PIECE_LEN * GZIP_FIELD_OVERHEAD;
    append_number(&c->index, size);
    append_number(&c->index, offset);
    for (uint64_t remaining = size; remaining > 0; remaining -= len) {
        if (atomic_load(is_canceled)) {
            return errf(why, ERR_CLOSED, "%s: the compression was canceled", c->target->path);
        }
        TRY(compress_block(&c->source, &c->scratch, &len, why));
        if (len != MIN(remaining, BLOCK_LEN)) {
            return errf(why, ERR_IO, "%s has changed during its compression", c->source.file->path);
        }
        TRY(file_pwrite(c->target, c->scratch.data, c->scratch.len, offset, why));
        offset += c->scratch.len;
        append_number(&c->index, offset);
        buf_reset(&c->scratch);
    }
    for (struct slice rest = buf_slice(&c->index); rest.len > 0; rest = slice_skip(rest, len)) {
        len = MIN(rest.len, PIECE_LEN);
        gzip_encode_field(INDEX_ID, slice_of(rest.data, len), &c->scratch);
    }
    ASSERT(c->scratch.len == get_be64(c->index.data + NUMBER_LEN));
    return file_pwrite(c->target, c->scratch.data, c->scratch.len, 0, why);
}

FALLIBLE backup_compress(struct disk *disk, const char *source, const char *target,
                         const atomic_bool *is_canceled, struct errbuf *why)
{
    struct compression c = {0};
    enum err err = backup_reader_open(disk, source, &c.source, why);
    err = err == ERR_OK
              ? disk_open(disk, target, FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &c.target, why)
              : err;
    err = err == ERR_OK ? write_all(&c, is_canceled, why) : err;
    backup_reader_close(&c.source);
    file_close(&c.target);
    buf_fini(&c.index);
    buf_fini(&c.scratch);
    return err;
}

/* ---- the index ------------------------------------------------------------------------------- */

struct gunzip_file {
    struct file file;
    struct backup_reader source;
    struct buf index;
    struct buf recompressed; /* the blocks of a source that has no index */
    struct buf scratch;
    struct cached_block {
        uint64_t number;
        struct buf content; /* empty: the slot is unused */
    } cache[CACHED_BLOCKS]; /* indexed by block number modulo CACHED_BLOCKS */
};

static FALLIBLE corrupt(const struct gunzip_file *f, struct errbuf *why)
{
    return errf(why, ERR_CORRUPT, "%s: the compressed snapshot is corrupt or truncated",
                f->source.file->path);
}

/* Reads the index, and checks its last number against the file size. Leaves it empty if the file has none. The
 * buffer grows piece by piece, so a corrupt size cannot cause a large allocation. */
static FALLIBLE read_index(struct gunzip_file *f, struct errbuf *why)
{
    const size_t member_max = PIECE_LEN + GZIP_FIELD_OVERHEAD;
    uint8_t *member = buf_reserve(&f->scratch, member_max);
    uint64_t offset = 0;
    uint64_t size = 0;
    do {
        struct slice piece;
        size_t len = 0;
        TRY(file_pread(f->source.file, member, member_max, offset, &len, why));
        enum err err = gzip_decode_field(INDEX_ID, slice_of(member, len), &piece);
        if (err != ERR_OK || piece.len < NUMBER_LEN) {
            return offset == 0 && err == ERR_NOT_FOUND ? ERR_OK : corrupt(f, why);
        }
        buf_append_slice(&f->index, piece);
        offset += piece.len + GZIP_FIELD_OVERHEAD;
    } while (f->index.len < index_len(get_be64(f->index.data)));
    TRY(file_size(f->source.file, &size, why));
    return get_be64(f->index.data + f->index.len - NUMBER_LEN) == size ? ERR_OK : corrupt(f, why);
}

/* Makes a gzip file without an index seekable: recompresses it into blocks in memory, and builds their index. */
static FALLIBLE recompress_in_memory(struct gunzip_file *f, struct errbuf *why)
{
    uint64_t size = 0;
    append_number(&f->index, 0);
    append_number(&f->index, 0);
    for (size_t len = BLOCK_LEN; len == BLOCK_LEN; size += len) {
        if (f->recompressed.len > RECOMPRESSED_LEN_MAX) {
            return errf(why, ERR_TOO_LARGE,
                        "%s was compressed by another program, and is too large to be read in "
                        "place; decompress it first",
                        f->source.file->path);
        }
        TRY(compress_block(&f->source, &f->recompressed, &len, why));
        append_number(&f->index, f->recompressed.len);
    }
    put_be64(f->index.data, size);
    return ERR_OK;
}

static void close_file(struct file *file)
{
    struct gunzip_file *f = CONTAINER_OF(file, struct gunzip_file, file);
    for (size_t i = 0; i < CACHED_BLOCKS; i++) {
        buf_fini(&f->cache[i].content);
    }
    backup_reader_close(&f->source);
    buf_fini(&f->index);
    buf_fini(&f->recompressed);
    buf_fini(&f->scratch);
    mem_free(f);
}

FALLIBLE backup_compressed_check(struct disk *disk, const char *path, struct errbuf *why)
{
    struct gunzip_file *f = NEW(struct gunzip_file);
    enum err err = backup_reader_open(disk, path, &f->source, why);
    if (err == ERR_OK) {
        err = f->source.gzip == NULL ? corrupt(f, why) : read_index(f, why);
    }
    close_file(&f->file);
    return err;
}

/* ---- reading in place ------------------------------------------------------------------------ */

static enum err open_file(struct disk *disk, const char *path, unsigned flags, struct file **out,
                          struct errbuf *why)
{
    ASSERT(flags == FILE_READ);
    struct gunzip_file *f = NEW(struct gunzip_file);
    enum err err = backup_reader_open(CONTAINER_OF(disk, struct backup_gunzip_disk, disk)->inner,
                                      path, &f->source, why);
    err = err == ERR_OK ? read_index(f, why) : err;
    err = err == ERR_OK && f->index.len == 0 ? recompress_in_memory(f, why) : err;
    if (err != ERR_OK) {
        close_file(&f->file);
        return err;
    }
    f->file = (struct file){.disk = disk, .path = f->source.file->path};
    *out = &f->file;
    return ERR_OK;
}

/* Decompresses block `number` into a slot of the cache. */
static FALLIBLE load_block(struct gunzip_file *f, uint64_t number, struct cached_block *out,
                           struct errbuf *why)
{
    uint64_t remaining = get_be64(f->index.data) - number * BLOCK_LEN;
    uint64_t begin = get_be64(f->index.data + (number + 1) * NUMBER_LEN);
    uint64_t end = get_be64(f->index.data + (number + 2) * NUMBER_LEN);
    if (end <= begin || end - begin > 2 * BLOCK_LEN || end > INT64_MAX) {
        return corrupt(f, why);
    }
    size_t len = (size_t)(end - begin);
    uint8_t *member =
        f->recompressed.len > 0 ? f->recompressed.data + begin : buf_reserve(&f->scratch, len);
    TRY(f->recompressed.len > 0 ? ERR_OK
                                : file_pread(f->source.file, member, len, begin, &len, why));
    buf_reset(&out->content);
    if (gzip_decode(slice_of(member, len), BLOCK_LEN, &out->content) != ERR_OK ||
        out->content.len != MIN(remaining, BLOCK_LEN)) {
        buf_reset(&out->content);
        return corrupt(f, why);
    }
    out->number = number;
    return ERR_OK;
}

static enum err read_file(struct file *file, void *data, size_t len, uint64_t offset, size_t *n_out,
                          struct errbuf *why)
{
    struct gunzip_file *f = CONTAINER_OF(file, struct gunzip_file, file);
    *n_out = 0;
    while (*n_out < len && offset < get_be64(f->index.data)) {
        uint64_t number = offset / BLOCK_LEN;
        struct cached_block *block = &f->cache[number % CACHED_BLOCKS];
        if (block->content.len == 0 || block->number != number) {
            TRY(load_block(f, number, block, why));
        }
        struct slice rest = slice_skip(buf_slice(&block->content), offset % BLOCK_LEN);
        size_t count = MIN(len - *n_out, rest.len);
        memcpy((uint8_t *)data + *n_out, rest.data, count);
        *n_out += count;
        offset += count;
    }
    return ERR_OK;
}

static enum err size_of_file(struct file *file, uint64_t *out, struct errbuf *why)
{
    *out = get_be64(CONTAINER_OF(file, struct gunzip_file, file)->index.data);
    return ERR_OK;
}

void backup_gunzip_disk_init(struct backup_gunzip_disk *disk, struct disk *inner)
{
    static const struct disk_ops ops = {
        .open = open_file, .pread = read_file, .size = size_of_file, .close = close_file};
    *disk = (struct backup_gunzip_disk){.disk = {.ops = &ops}, .inner = inner};
}
