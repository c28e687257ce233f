#include "codec/gzip.h"

#include "base/mem.h"

#include <zlib.h>

#define STEP 65536

/* The system's format codes: window bits, and 16 for "gzip header and trailer". */
#define GZIP_BITS (15 + 16)

static voidpf z_alloc(voidpf ctx, uInt count, uInt size)
{
    UNUSED(ctx);
    return mem_array(count, size);
}
static void z_free(voidpf ctx, voidpf ptr)
{
    UNUSED(ctx);
    mem_free(ptr);
}

static const Bytef *z_input(struct slice in)
{
    static const Bytef empty;
    return in.data == NULL ? &empty : in.data;
}

/* Inflates one member; *in gets what is behind it. */
static FALLIBLE member_decode(z_stream *z, struct slice *in, size_t limit, struct buf *out)
{
    size_t start = out->len;
    union {
        const Bytef *in;
        Bytef *out;
    } next = {z_input(*in)};
    z->next_in = next.out;
    z->avail_in = (uInt)in->len;
    for (;;) {
        size_t room = limit - (out->len - start);
        size_t step = room < STEP ? room : STEP;
        /* One byte more than allowed shows that there is more. */
        uint8_t extra;
        bool is_last = step == 0;
        z->next_out = is_last ? &extra : buf_reserve(out, step);
        z->avail_out = is_last ? 1 : (uInt)step;
        int rv = inflate(z, Z_NO_FLUSH);
        size_t got = (is_last ? 1 : step) - z->avail_out;
        if (is_last && got > 0) {
            return ERR_TOO_LARGE;
        }
        out->len += got;
        if (rv == Z_STREAM_END) {
            *in = slice_of(in->data + (in->len - z->avail_in), z->avail_in);
            return ERR_OK;
        }
        if (rv == Z_BUF_ERROR || (rv == Z_OK && z->avail_in == 0 && z->avail_out > 0)) {
            return ERR_EOF;
        }
        if (rv != Z_OK) {
            return ERR_CORRUPT;
        }
    }
}

FALLIBLE gzip_decode(struct slice in, size_t limit, struct buf *out)
{
    if (in.len > UINT32_MAX) {
        return ERR_TOO_LARGE;
    }
    size_t start = out->len;
    enum err err;
    do {
        z_stream z = {.zalloc = z_alloc, .zfree = z_free};
        int rv = inflateInit2(&z, GZIP_BITS);
        ASSERT(rv == Z_OK);
        err = member_decode(&z, &in, limit - (out->len - start), out);
        inflateEnd(&z);
    } while (err == ERR_OK && in.len > 0);
    return err;
}

void gzip_encode(struct slice in, struct buf *out)
{
    ASSERT(in.len <= UINT32_MAX);
    z_stream z = {.zalloc = z_alloc, .zfree = z_free};
    int rv = deflateInit2(&z, Z_DEFAULT_COMPRESSION, Z_DEFLATED, GZIP_BITS, 8, Z_DEFAULT_STRATEGY);
    ASSERT(rv == Z_OK);
    union {
        const Bytef *in;
        Bytef *out;
    } next = {z_input(in)};
    size_t bound = deflateBound(&z, in.len);
    ASSERT(bound <= UINT32_MAX);
    z.next_in = next.out;
    z.avail_in = (uInt)in.len;
    z.next_out = buf_reserve(out, bound);
    z.avail_out = (uInt)bound;
    rv = deflate(&z, Z_FINISH);
    ASSERT(rv == Z_STREAM_END);
    out->len += bound - z.avail_out;
    deflateEnd(&z);
}

/* Deflate; the flags FHCRC and FEXTRA; no time; an unknown operating system. */
#define FIELD_HEADER GZIP_MAGIC "\x08\x06\0\0\0\0\0\xff"
enum { EXTRA_LEN_AT = 10, FIELD_ID_AT = 12, FIELD_LEN_AT = 14, FIELD_DATA_AT = 16 };

void gzip_encode_field(const char *id, struct slice data, struct buf *out)
{
    ASSERT(strlen(id) == 2 && data.len > 0 && data.len <= UINT16_MAX - 4);
    size_t len = data.len + GZIP_FIELD_OVERHEAD;
    size_t crc_at = FIELD_DATA_AT + data.len;
    uint8_t *member = memset(buf_reserve(out, len), 0, len);
    memcpy(member, FIELD_HEADER, EXTRA_LEN_AT);
    put_le16(member + EXTRA_LEN_AT, (uint16_t)(crc_at - FIELD_ID_AT));
    memcpy(member + FIELD_ID_AT, id, 2);
    put_le16(member + FIELD_LEN_AT, (uint16_t)data.len);
    memcpy(member + FIELD_DATA_AT, data.data, data.len);
    put_le16(member + crc_at, (uint16_t)crc32(0, member, (uInt)crc_at));
    member[crc_at + 2] = 3; /* An empty final block. The CRC and the length of no content are 0. */
    out->len += len;
}

FALLIBLE gzip_decode_field(const char *id, struct slice in, struct slice *data_out)
{
    struct buf content = {0};
    if (in.len < FIELD_DATA_AT) {
        return ERR_CORRUPT; /* No member is this short. */
    }
    if (!slice_starts(in, SLICE(FIELD_HEADER)) || memcmp(in.data + FIELD_ID_AT, id, 2) != 0) {
        return ERR_NOT_FOUND;
    }
    size_t len = get_le16(in.data + FIELD_LEN_AT);
    if (in.len < len + GZIP_FIELD_OVERHEAD ||
        gzip_decode(slice_of(in.data, len + GZIP_FIELD_OVERHEAD), 0, &content) != ERR_OK) {
        return ERR_CORRUPT;
    }
    *data_out = slice_of(in.data + FIELD_DATA_AT, len);
    return ERR_OK;
}

struct gzip_writer {
    z_stream z;
};

struct gzip_writer *gzip_writer_new(enum gzip_effort effort)
{
    int level = effort == GZIP_FAST ? Z_BEST_SPEED : Z_DEFAULT_COMPRESSION;
    struct gzip_writer *writer = NEW(struct gzip_writer);
    writer->z = (z_stream){.zalloc = z_alloc, .zfree = z_free};
    int rv = deflateInit2(&writer->z, level, Z_DEFLATED, GZIP_BITS, 8, Z_DEFAULT_STRATEGY);
    ASSERT(rv == Z_OK);
    return writer;
}

/* Runs until everything given is taken and nothing more comes out. */
static void writer_run(struct gzip_writer *writer, int flush, struct buf *out)
{
    z_stream *z = &writer->z;
    int rv;
    do {
        z->next_out = buf_reserve(out, STEP);
        z->avail_out = STEP;
        rv = deflate(z, flush);
        ASSERT(rv == Z_OK || rv == Z_STREAM_END || rv == Z_BUF_ERROR);
        out->len += STEP - z->avail_out;
    } while (z->avail_out == 0 || (flush == Z_FINISH && rv != Z_STREAM_END));
    ASSERT(z->avail_in == 0);
}

void gzip_writer_add(struct gzip_writer *writer, struct slice piece, struct buf *out)
{
    ASSERT(piece.len <= UINT32_MAX);
    union {
        const Bytef *in;
        Bytef *out;
    } next = {z_input(piece)};
    writer->z.next_in = next.out;
    writer->z.avail_in = (uInt)piece.len;
    if (piece.len > 0) {
        writer_run(writer, Z_NO_FLUSH, out);
    }
}

void gzip_writer_finish(struct gzip_writer *writer, struct buf *out)
{
    writer_run(writer, Z_FINISH, out);
}

void gzip_writer_free(struct gzip_writer **writer)
{
    if (*writer != NULL) {
        deflateEnd(&(*writer)->z);
        mem_free(*writer);
        *writer = NULL;
    }
}

struct gzip_reader {
    z_stream z;
};

struct gzip_reader *gzip_reader_new(void)
{
    struct gzip_reader *reader = NEW(struct gzip_reader);
    reader->z = (z_stream){.zalloc = z_alloc, .zfree = z_free};
    int rv = inflateInit2(&reader->z, GZIP_BITS);
    ASSERT(rv == Z_OK);
    return reader;
}

FALLIBLE gzip_reader_add(struct gzip_reader *reader, struct slice *in, struct buf *out,
                         bool *is_end_out)
{
    z_stream *z = &reader->z;
    size_t len = in->len < UINT32_MAX ? in->len : UINT32_MAX;
    union {
        const Bytef *in;
        Bytef *out;
    } next = {z_input(*in)};
    z->next_in = next.out;
    z->avail_in = (uInt)len;
    z->next_out = buf_reserve(out, GZIP_READER_STEP);
    z->avail_out = GZIP_READER_STEP;
    int rv = inflate(z, Z_NO_FLUSH);
    out->len += GZIP_READER_STEP - z->avail_out;
    *in = slice_of(in->data + (len - z->avail_in), in->len - (len - z->avail_in));
    *is_end_out = rv == Z_STREAM_END;
    if (rv == Z_STREAM_END) {
        inflateReset(z);
        return ERR_OK;
    }
    return rv == Z_OK || rv == Z_BUF_ERROR ? ERR_OK : ERR_CORRUPT;
}

void gzip_reader_free(struct gzip_reader **reader)
{
    if (*reader != NULL) {
        inflateEnd(&(*reader)->z);
        mem_free(*reader);
        *reader = NULL;
    }
}
