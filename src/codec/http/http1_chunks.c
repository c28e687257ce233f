/* A state machine for the bytes around the data of a chunked body: SIZE [;EXTENSION] CRLF DATA CRLF. */
#include "codec/http/http1_chunks.h"

#define DIGITS_MAX 16

static bool size_byte(struct http1_chunks *chunks, uint8_t c)
{
    int value = hex_value(c);
    if (value >= 0) {
        chunks->data_remaining = chunks->data_remaining << 4 | (uint64_t)value;
        return ++chunks->digits <= DIGITS_MAX;
    }
    chunks->state = c == ';' ? HTTP1_CHUNK_EXTENSION : HTTP1_CHUNK_LINE_FEED;
    return chunks->digits > 0 && (c == ';' || c == '\r');
}

static bool extension_byte(struct http1_chunks *chunks, uint8_t c)
{
    if (c == '\r') {
        chunks->state = HTTP1_CHUNK_LINE_FEED;
        return true;
    }
    return c == '\t' || (c >= 0x20 && c != 0x7f);
}

bool http1_chunks_byte(struct http1_chunks *chunks, uint8_t c)
{
    switch (chunks->state) {
    case HTTP1_CHUNK_SIZE:
        return size_byte(chunks, c);
    case HTTP1_CHUNK_EXTENSION:
        return extension_byte(chunks, c);
    case HTTP1_CHUNK_LINE_FEED:
        chunks->state = chunks->data_remaining > 0 ? HTTP1_CHUNK_DATA : HTTP1_CHUNK_TRAILERS;
        return c == '\n';
    case HTTP1_CHUNK_END_RETURN:
        chunks->state = HTTP1_CHUNK_END_FEED;
        return c == '\r';
    case HTTP1_CHUNK_END_FEED:
        *chunks = (struct http1_chunks){0};
        return c == '\n';
    case HTTP1_CHUNK_DATA:
    case HTTP1_CHUNK_TRAILERS:
        break;
    }
    return false;
}

void http1_chunks_data(struct http1_chunks *chunks, size_t len)
{
    ASSERT(chunks->state == HTTP1_CHUNK_DATA);
    ASSERT(len <= chunks->data_remaining);
    chunks->data_remaining -= len;
    if (chunks->data_remaining == 0) {
        chunks->state = HTTP1_CHUNK_END_RETURN;
    }
}
