/* Parses the framing of a chunked body: RFC 9112 section 7.1.
 *
 * It is as strict as Go's net/http about what ends a line and a chunk, to prevent request smuggling: a server that
 * is more lenient than the proxy before it takes part of a body for the next request. (llhttp 8 accepts any two
 * bytes as the end of a chunk.) Unlike Go, it also rejects spaces after a size.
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
    HTTP1_CHUNK_LINE_FEED, /* the LF that ends the size line */
    HTTP1_CHUNK_DATA,
    HTTP1_CHUNK_END_RETURN, /* the CR after the data */
    HTTP1_CHUNK_END_FEED,
    HTTP1_CHUNK_TRAILERS, /* the last chunk has been read */
};

/* Zero-initialise. */
struct http1_chunks {
    enum http1_chunk state;
    unsigned digits;
    uint64_t data_remaining; /* data bytes left in this chunk */
};

/* Consumes one framing byte. Returns false if it is invalid at this position. */
bool http1_chunks_byte(struct http1_chunks *chunks, uint8_t c);
/* Consumes `len` bytes of chunk data, at most `data_remaining`. */
void http1_chunks_data(struct http1_chunks *chunks, size_t len);

#endif
