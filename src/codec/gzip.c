#include "codec/gzip.h"

#include "codec/gzip_priv.h"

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

FALLIBLE gzip_decode_raw(struct slice in, size_t limit, struct buf *out)
{
    if (in.len > UINT32_MAX) {
        return ERR_TOO_LARGE;
    }
    z_stream z = {.zalloc = z_alloc, .zfree = z_free};
    int rv = inflateInit2(&z, -MAX_WBITS);
    ASSERT(rv == Z_OK);
    enum err err = member_decode(&z, &in, limit, out);
    inflateEnd(&z);
    return err == ERR_OK && in.len > 0 ? ERR_CORRUPT : err;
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
