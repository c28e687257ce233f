/* The framing of a chunked body: RFC 9112 section 7.1.
 *
 * As strict as Go's net/http about what ends a line and a chunk: a server that is less strict than
 * the proxy before it takes a part of a body for the next request. (llhttp 8 takes any two bytes
 * for the end of a chunk.) Stricter than Go in one thing: no blanks behind a size.
 *
 * Only for codec/http1*.
 *
 * Threads: one at a time. */
#ifndef CODEC_HTTP1_CHUNKS_H
#define CODEC_HTTP1_CHUNKS_H

#include "base/bytes.h"

enum http1_chunk {
    HTTP1_CHUNK_SIZE,
    HTTP1_CHUNK_EXTENSION,
    HTTP1_CHUNK_LINE_FEED, /* of the size's line */
    HTTP1_CHUNK_DATA,
    HTTP1_CHUNK_END_RETURN, /* behind the data */
    HTTP1_CHUNK_END_FEED,
    HTTP1_CHUNK_TRAILERS, /* the last chunk has come */
};

/* Zero-initialise. */
struct http1_chunks {
    enum http1_chunk place;
    unsigned digits;
    uint64_t left; /* bytes of data, still to come */
};

/* Takes one byte that is no data. False: it may not stand there. */
bool http1_chunks_byte(struct http1_chunks *chunks, uint8_t c);
/* Takes `len` bytes of data, at most `left`. */
void http1_chunks_data(struct http1_chunks *chunks, size_t len);

#endif
