/* Parses one HTTP/1.1 response with llhttp's callbacks, and writes request headers. */
#include "codec/http/http1_reader.h"

#include "base/mem.h"
#include "codec/http/http1_fields.h"

#include <llhttp.h>

struct http1_reader {
    llhttp_t llhttp;
    struct http1_reader_options options;
    struct http1_fields fields;
    const struct http1_field *list; /* the fields of the last complete header */
    size_t list_count;
    uint64_t head_len; /* bytes consumed while the header was incomplete */
    unsigned status;   /* 0: the final header is not complete yet */
    enum err error;    /* the error with which parsing has stopped; ERR_OK: none */
    bool is_interim;   /* the last complete header was that of a 1xx response */
    bool is_complete;
    bool keeps_alive;
    bool has_too_many_fields; /* the header has more than field_max fields */
};

static struct http1_reader *owner_of(llhttp_t *llhttp)
{
    return CONTAINER_OF(llhttp, struct http1_reader, llhttp);
}

/* For llhttp callbacks: records the error, and returns the code that stops llhttp. */
static int stop_parser(struct http1_reader *reader, enum err why)
{
    reader->error = why;
    return HPE_USER;
}

static int on_begin(llhttp_t *llhttp)
{
    http1_fields_reset(&owner_of(llhttp)->fields);
    return 0;
}

static int on_field(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1_reader *reader = owner_of(llhttp);
    if (reader->status != 0) {
        return 0; /* a trailer */
    }
    if (!http1_fields_name(&reader->fields, reader->options.field_max, at, len)) {
        reader->has_too_many_fields = true;
    }
    return 0;
}

/* The field limit is enforced only when a name is complete. llhttp may buffer a partial name, so an earlier check
 * would depend on how the input is split. */
static int on_field_complete(llhttp_t *llhttp)
{
    struct http1_reader *reader = owner_of(llhttp);
    return reader->has_too_many_fields ? stop_parser(reader, ERR_TOO_LARGE) : 0;
}

static int on_value(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1_reader *reader = owner_of(llhttp);
    if (reader->status == 0) {
        http1_fields_value(&reader->fields, at, len);
    }
    return 0;
}

static int on_value_complete(llhttp_t *llhttp)
{
    return on_value(llhttp, "", 0);
}

/* Returning 1 makes llhttp expect no body. Status 101 is rejected, because no request here upgrades the protocol. */
static int on_headers_complete(llhttp_t *llhttp)
{
    struct http1_reader *reader = owner_of(llhttp);
    unsigned status = llhttp->status_code;
    if (llhttp->http_major != 1 || status < 100 || status == 101) {
        return stop_parser(reader, ERR_INVALID);
    }
    reader->list = http1_fields_build(&reader->fields);
    reader->list_count = reader->fields.count;
    for (size_t i = 0; i < reader->list_count; i++) {
        if (!http1_name_is_token(reader->list[i].name)) {
            return stop_parser(reader, ERR_INVALID);
        }
    }
    reader->is_interim = status < 200;
    if (reader->is_interim) {
        return 0;
    }
    reader->status = status;
    if (!reader->options.on_head(reader->options.ctx)) {
        return stop_parser(reader, ERR_CANCELED);
    }
    return reader->options.is_head ? 1 : 0;
}

static int on_body(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1_reader *reader = owner_of(llhttp);
    if (len > 0 && !reader->options.on_body(reader->options.ctx, slice_of(at, len))) {
        return stop_parser(reader, ERR_CANCELED);
    }
    return 0;
}

static int on_message_complete(llhttp_t *llhttp)
{
    struct http1_reader *reader = owner_of(llhttp);
    if (reader->is_interim) {
        return 0;
    }
    reader->is_complete = true;
    reader->keeps_alive = llhttp_should_keep_alive(llhttp) != 0;
    /* Pause llhttp, so that http1_reader_feed() can detect bytes after the response. */
    return HPE_PAUSED;
}

static const llhttp_settings_t settings = {
    .on_message_begin = on_begin,
    .on_header_field = on_field,
    .on_header_field_complete = on_field_complete,
    .on_header_value = on_value,
    .on_header_value_complete = on_value_complete,
    .on_headers_complete = on_headers_complete,
    .on_body = on_body,
    .on_message_complete = on_message_complete,
};

struct http1_reader *http1_reader_new(const struct http1_reader_options *options)
{
    struct http1_reader *reader = NEW(struct http1_reader);
    reader->options = *options;
    llhttp_init(&reader->llhttp, HTTP_RESPONSE, &settings);
    return reader;
}

void http1_reader_free(struct http1_reader **reader)
{
    if (*reader != NULL) {
        http1_fields_fini(&(*reader)->fields);
        mem_free(*reader);
        *reader = NULL;
    }
}

/* Records the error, so that later calls fail too, and returns it with its message. */
static enum err fail(struct http1_reader *reader, enum err err, struct errbuf *why)
{
    reader->error = err;
    if (err == ERR_CANCELED) {
        return err;
    }
    if (err == ERR_TOO_LARGE) {
        return errf(why, err, "the HTTP response header is longer than %zu bytes or %zu fields",
                    reader->options.head_max, reader->options.field_max);
    }
    return errf(why, err, "malformed HTTP response");
}

FALLIBLE http1_reader_feed(struct http1_reader *reader, struct slice in, struct errbuf *why)
{
    ASSERT(!reader->is_complete);
    if (reader->error != ERR_OK) {
        return fail(reader, reader->error, why);
    }
    if (in.len == 0) {
        return ERR_AGAIN;
    }
    bool had_head = reader->status != 0;
    llhttp_errno_t error = llhttp_execute(&reader->llhttp, (const char *)in.data, in.len);
    if (reader->error != ERR_OK) {
        return fail(reader, reader->error, why);
    }
    if (error != HPE_OK && error != HPE_PAUSED) {
        return fail(reader, ERR_INVALID, why);
    }
    if (reader->is_complete) {
        const char *end = llhttp_get_error_pos(&reader->llhttp);
        bool has_consumed_all = end == (const char *)in.data + in.len;
        return has_consumed_all ? ERR_OK : fail(reader, ERR_INVALID, why);
    }
    if (!had_head && reader->status == 0) {
        reader->head_len += in.len;
        if (reader->head_len > reader->options.head_max) {
            return fail(reader, ERR_TOO_LARGE, why);
        }
    }
    return ERR_AGAIN;
}

FALLIBLE http1_reader_end(struct http1_reader *reader, struct errbuf *why)
{
    if (reader->status == 0) {
        return errf(why, ERR_EOF, reader->head_len == 0 ? "EOF" : "unexpected EOF");
    }
    if (reader->error != ERR_OK || llhttp_finish(&reader->llhttp) != HPE_OK) {
        /* llhttp_finish() returns HPE_PAUSED if it has called on_message_complete(). */
        return reader->is_complete ? ERR_OK : errf(why, ERR_EOF, "unexpected EOF");
    }
    return ERR_OK;
}

bool http1_reader_keeps_alive(const struct http1_reader *reader)
{
    return reader->is_complete && reader->keeps_alive;
}

unsigned http1_reader_status(const struct http1_reader *reader)
{
    return reader->status;
}

bool http1_reader_field(const struct http1_reader *reader, const char *name, struct slice *out)
{
    for (size_t i = 0; i < reader->list_count; i++) {
        if (http1_name_is(reader->list[i].name, name)) {
            *out = reader->list[i].value;
            return true;
        }
    }
    return false;
}

bool http1_reader_field_at(const struct http1_reader *reader, size_t index, struct http1_field *out)
{
    if (index >= reader->list_count) {
        return false;
    }
    *out = reader->list[index];
    return true;
}

/* ---- requests -------------------------------------------------------------------------------- */

void http1_request_head(struct buf *out, const char *method, const char *path, const char *host,
                        const struct http1_field *fields, size_t field_count, uint64_t body_len)
{
    buf_printf(out, "%s %s HTTP/1.1\r\nHost: %s\r\n", method, path, host);
    for (size_t i = 0; i < field_count; i++) {
        http1_field_write(out, &fields[i]);
    }
    if (body_len != UINT64_MAX) {
        buf_printf(out, "Content-Length: %llu\r\n", (unsigned long long)body_len);
    }
    buf_append_str(out, "\r\n");
}
