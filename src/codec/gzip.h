/* gzip (RFC 1952) of byte strings. The door to zlib, and to ISA-L's compressor.
 *
 * Threads: no shared state. */
#ifndef CODEC_GZIP_H
#define CODEC_GZIP_H

#include "base/bytes.h"

#define GZIP_MAGIC "\x1f\x8b"

/* Appends the content of one or more gzip members to `out`.
 *
 * ERR_CORRUPT    bad header, data or checksum
 * ERR_EOF        it ends early
 * ERR_TOO_LARGE  the content has more than `limit` bytes; `out` never grew beyond that */
FALLIBLE gzip_decode(struct slice in, size_t limit, struct buf *out);
/* The same for one DEFLATE stream (RFC 1951) without gzip's header and trailer. */
FALLIBLE gzip_decode_raw(struct slice in, size_t limit, struct buf *out);

enum gzip_effort {
    GZIP_SMALL, /* some 70 MB/s of JSON */
    GZIP_FAST,  /* twice as fast, and a fifth larger */
    /* Several times as fast again with ISA-L, and otherwise GZIP_FAST. It is for responses: the bytes depend on the
     * processor, so the simulator could not reproduce a file. */
    GZIP_FASTEST,
};

/* Appends `in` as one member; gzip_encode() with GZIP_SMALL. */
void gzip_encode_with(enum gzip_effort effort, struct slice in, struct buf *out);
void gzip_encode(struct slice in, struct buf *out);

/* Appends an empty member whose header holds `data` as an extra field, under an ID of two letters. Decompressors skip
 * it. The member is GZIP_FIELD_OVERHEAD bytes longer than `data`. */
#define GZIP_FIELD_OVERHEAD 28
void gzip_encode_field(const char *id, struct slice data, struct buf *out);
/* Finds the data of such a member at the start of `in`.
 *
 * ERR_NOT_FOUND  it begins with a different header
 * ERR_CORRUPT    the member is truncated, or fails its checksum */
FALLIBLE gzip_decode_field(const char *id, struct slice in, struct slice *data_out);

/* Compresses a string that comes in pieces: appends to `out` what is made of each. A writer takes
 * some 260 KB while it lives. */
struct gzip_writer;
struct gzip_writer *gzip_writer_new(enum gzip_effort effort);
void gzip_writer_add(struct gzip_writer *writer, struct slice piece, struct buf *out);
/* Appends the end. */
void gzip_writer_finish(struct gzip_writer *writer, struct buf *out);
void gzip_writer_free(struct gzip_writer **writer); /* finished or not; safe on NULL */

/* Reads one member after the other, as its bytes come. A reader takes some 50 KB while it lives. */
struct gzip_reader;
struct gzip_reader *gzip_reader_new(void);
/* Appends some of the content, GZIP_READER_STEP bytes at most, and moves *in over what was read for it.
 * Call it until it appends nothing and *in is empty. *is_end_out: the member is whole and its checksum
 * right; the next byte of *in, if any, begins another one.
 *
 * ERR_CORRUPT   bad header, data or checksum: the reader is only good to be freed */
#define GZIP_READER_STEP ((size_t)65536)
FALLIBLE gzip_reader_add(struct gzip_reader *reader, struct slice *in, struct buf *out,
                         bool *is_end_out);
void gzip_reader_free(struct gzip_reader **reader); /* safe on NULL */

#endif
