#include "codec/http/http1_reader.h"

#include "base/mem.h"
#include "codec/http/http1_fields.h"

#include <llhttp.h>

struct http1_reader {
    llhttp_t llhttp;
    struct http1_reader_options options;
    struct http1_fields fields;
    const struct http1_field *list;
    size_t list_count;
    uint64_t head_len; /* bytes taken before the head was whole */
    unsigned status;   /* 0: no head yet */
    enum err refusal;  /* why a callback below stopped llhttp */
    bool is_interim;   /* the head that has just ended is of a 1xx */
    bool is_complete;
    bool keeps;
    bool is_crowded; /* a field too many has begun */
};

static struct http1_reader *owner_of(llhttp_t *llhttp)
{
    return CONTAINER_OF(llhttp, struct http1_reader, llhttp);
}

static int stop(struct http1_reader *answer, enum err why)
{
    answer->refusal = why;
    return HPE_USER;
}

static int on_begin(llhttp_t *llhttp)
{
    http1_fields_reset(&owner_of(llhttp)->fields);
    return 0;
}

static int on_field(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1_reader *answer = owner_of(llhttp);
    if (answer->status != 0) {
        return 0; /* a trailer */
    }
    if (!http1_fields_name(&answer->fields, answer->options.field_max, at, len)) {
        answer->is_crowded = true;
    }
    return 0;
}

/* Not before: llhttp may hold a name back until it is whole, so that in the middle of one the
 * result would depend on how the bytes are cut. */
static int on_field_complete(llhttp_t *llhttp)
{
    struct http1_reader *answer = owner_of(llhttp);
    return answer->is_crowded ? stop(answer, ERR_TOO_LARGE) : 0;
}

static int on_value(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1_reader *answer = owner_of(llhttp);
    if (answer->status == 0) {
        http1_fields_value(&answer->fields, at, len);
    }
    return 0;
}

static int on_value_complete(llhttp_t *llhttp)
{
    return on_value(llhttp, "", 0);
}

/* For llhttp, 1 means that there is no body. 101 would make the connection something else, which no
 * request here asks for. */
static int on_headers_complete(llhttp_t *llhttp)
{
    struct http1_reader *answer = owner_of(llhttp);
    unsigned status = llhttp->status_code;
    if (llhttp->http_major != 1 || status < 100 || status == 101) {
        return stop(answer, ERR_INVALID);
    }
    answer->list = http1_fields_build(&answer->fields);
    answer->list_count = answer->fields.count;
    for (size_t i = 0; i < answer->list_count; i++) {
        if (!http1_name_is_token(answer->list[i].name)) {
            return stop(answer, ERR_INVALID);
        }
    }
    answer->is_interim = status < 200;
    if (answer->is_interim) {
        return 0;
    }
    answer->status = status;
    if (!answer->options.on_head(answer->options.ctx)) {
        return stop(answer, ERR_CANCELED);
    }
    return answer->options.is_head ? 1 : 0;
}

static int on_body(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1_reader *answer = owner_of(llhttp);
    if (len > 0 && !answer->options.on_body(answer->options.ctx, slice_of(at, len))) {
        return stop(answer, ERR_CANCELED);
    }
    return 0;
}

static int on_message_complete(llhttp_t *llhttp)
{
    struct http1_reader *answer = owner_of(llhttp);
    if (answer->is_interim) {
        return 0;
    }
    answer->is_complete = true;
    answer->keeps = llhttp_should_keep_alive(llhttp) != 0;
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
    struct http1_reader *answer = NEW(struct http1_reader);
    answer->options = *options;
    llhttp_init(&answer->llhttp, HTTP_RESPONSE, &settings);
    return answer;
}

void http1_reader_free(struct http1_reader **answer)
{
    if (*answer != NULL) {
        http1_fields_fini(&(*answer)->fields);
        mem_free(*answer);
        *answer = NULL;
    }
}

static enum err refuse(struct http1_reader *answer, enum err err, struct errbuf *why)
{
    answer->refusal = err;
    if (err == ERR_CANCELED) {
        return err;
    }
    if (err == ERR_TOO_LARGE) {
        return errf(why, err, "the HTTP response header is longer than %zu bytes or %zu fields",
                    answer->options.head_max, answer->options.field_max);
    }
    return errf(why, err, "malformed HTTP response");
}

FALLIBLE http1_reader_feed(struct http1_reader *answer, struct slice in, struct errbuf *why)
{
    ASSERT(!answer->is_complete);
    if (answer->refusal != ERR_OK) {
        return refuse(answer, answer->refusal, why);
    }
    if (in.len == 0) {
        return ERR_AGAIN;
    }
    bool had_head = answer->status != 0;
    llhttp_errno_t error = llhttp_execute(&answer->llhttp, (const char *)in.data, in.len);
    if (answer->refusal != ERR_OK) {
        return refuse(answer, answer->refusal, why);
    }
    if (error != HPE_OK && error != HPE_PAUSED) {
        return refuse(answer, ERR_INVALID, why);
    }
    if (answer->is_complete) {
        const char *end = llhttp_get_error_pos(&answer->llhttp);
        bool is_all = end == (const char *)in.data + in.len;
        return is_all ? ERR_OK : refuse(answer, ERR_INVALID, why);
    }
    if (!had_head && answer->status == 0) {
        answer->head_len += in.len;
        if (answer->head_len > answer->options.head_max) {
            return refuse(answer, ERR_TOO_LARGE, why);
        }
    }
    return ERR_AGAIN;
}

FALLIBLE http1_reader_end(struct http1_reader *answer, struct errbuf *why)
{
    if (answer->status == 0) {
        return errf(why, ERR_EOF, answer->head_len == 0 ? "EOF" : "unexpected EOF");
    }
    if (answer->refusal != ERR_OK || llhttp_finish(&answer->llhttp) != HPE_OK) {
        /* The last may be HPE_PAUSED: on_message_complete() has been called. */
        return answer->is_complete ? ERR_OK : errf(why, ERR_EOF, "unexpected EOF");
    }
    return ERR_OK;
}

bool http1_reader_keeps(const struct http1_reader *answer)
{
    return answer->is_complete && answer->keeps;
}

unsigned http1_reader_status(const struct http1_reader *answer)
{
    return answer->status;
}

bool http1_reader_field(const struct http1_reader *answer, const char *name, struct slice *out)
{
    for (size_t i = 0; i < answer->list_count; i++) {
        if (http1_name_is(answer->list[i].name, name)) {
            *out = answer->list[i].value;
            return true;
        }
    }
    return false;
}

bool http1_reader_field_at(const struct http1_reader *answer, size_t index, struct http1_field *out)
{
    if (index >= answer->list_count) {
        return false;
    }
    *out = answer->list[index];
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
