/* gzip compression, with ISA-L for GZIP_FASTEST if the build has it, and otherwise with zlib. It is separate from
 * gzip.c so that the client library, which only decompresses, needs no ISA-L. */
#include "codec/gzip.h"

#include "codec/gzip_priv.h"

#if defined(HAVE_ISAL)
#include <isa-l/igzip_lib.h>
#endif

struct gzip_writer {
    struct isal_writer *isal; /* NULL: zlib compresses, with the stream `z`. */
    z_stream z;
};

#if defined(HAVE_ISAL)

struct isal_writer {
    struct isal_zstream z;
    alignas(max_align_t) uint8_t tables[ISAL_DEF_LVL2_SMALL];
};

static struct isal_writer *isal_writer_new(void)
{
    struct isal_writer *writer = mem_alloc(sizeof(*writer));
    isal_deflate_init(&writer->z);
    writer->z.level = 2;
    writer->z.level_buf = writer->tables;
    writer->z.level_buf_size = sizeof(writer->tables);
    writer->z.gzip_flag = IGZIP_GZIP;
    return writer;
}

static void isal_writer_run(struct isal_writer *writer, struct slice in, bool is_last,
                            struct buf *out)
{
    struct isal_zstream *z = &writer->z;
    z->next_in = (uint8_t *)(uintptr_t)z_input(in);
    z->avail_in = (uint32_t)in.len;
    z->end_of_stream = is_last;
    do {
        z->next_out = buf_reserve(out, STEP);
        z->avail_out = STEP;
        int rv = isal_deflate(z);
        ASSERT(rv == COMP_OK);
        out->len += STEP - z->avail_out;
    } while (z->avail_in > 0 || (is_last && z->internal_state.state != ZSTATE_END));
}

#endif

struct gzip_writer *gzip_writer_new(enum gzip_effort effort)
{
    struct gzip_writer *writer = NEW(struct gzip_writer);
#if defined(HAVE_ISAL)
    if (effort == GZIP_FASTEST) {
        writer->isal = isal_writer_new();
        return writer;
    }
#endif
    int level = effort == GZIP_SMALL ? Z_DEFAULT_COMPRESSION : Z_BEST_SPEED;
    writer->z = (z_stream){.zalloc = z_alloc, .zfree = z_free};
    int rv = deflateInit2(&writer->z, level, Z_DEFLATED, GZIP_BITS, 8, Z_DEFAULT_STRATEGY);
    ASSERT(rv == Z_OK);
    return writer;
}

/* Compresses all of `in`. With `is_last`, also flushes the remaining output and the trailer. */
static void writer_run(struct gzip_writer *writer, struct slice in, bool is_last, struct buf *out)
{
    ASSERT(in.len <= UINT32_MAX);
#if defined(HAVE_ISAL)
    if (writer->isal != NULL) {
        isal_writer_run(writer->isal, in, is_last, out);
        return;
    }
#endif
    z_stream *z = &writer->z;
    z->next_in = (Bytef *)(uintptr_t)z_input(in);
    z->avail_in = (uInt)in.len;
    int rv;
    do {
        z->next_out = buf_reserve(out, STEP);
        z->avail_out = STEP;
        rv = deflate(z, is_last ? Z_FINISH : Z_NO_FLUSH);
        ASSERT(rv == Z_OK || rv == Z_STREAM_END || rv == Z_BUF_ERROR);
        out->len += STEP - z->avail_out;
    } while (z->avail_out == 0 || (is_last && rv != Z_STREAM_END));
    ASSERT(z->avail_in == 0);
}

void gzip_writer_add(struct gzip_writer *writer, struct slice piece, struct buf *out)
{
    if (piece.len > 0) {
        writer_run(writer, piece, false, out);
    }
}

void gzip_writer_finish(struct gzip_writer *writer, struct buf *out)
{
    writer_run(writer, SLICE_EMPTY, true, out);
}

void gzip_writer_free(struct gzip_writer **writer)
{
    if (*writer == NULL) {
        return;
    }
    if ((*writer)->isal == NULL) {
        deflateEnd(&(*writer)->z);
    }
    mem_free((*writer)->isal);
    mem_free(*writer);
    *writer = NULL;
}

void gzip_encode_with(enum gzip_effort effort, struct slice in, struct buf *out)
{
    struct gzip_writer *writer = gzip_writer_new(effort);
    writer_run(writer, in, true, out);
    gzip_writer_free(&writer);
}

void gzip_encode(struct slice in, struct buf *out)
{
    gzip_encode_with(GZIP_SMALL, in, out);
}
