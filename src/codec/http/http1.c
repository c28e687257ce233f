/* llhttp reads the head; this file gathers what it finds, cuts the body, meets the limits and says
 * no as Go does.
 *
 * A request's text (target, names, values) gathers in one buffer, its fields as offsets until the
 * head is whole; then llhttp has done its part. Releases of llhttp differ in what they let pass.
 * http1_lines checks the lines first, so that a request means the same with each release.
 *
 * Known differences from Go, all answered with 400. Methods that llhttp does not know: Go routes
 * them. What programs read differently, which is a way to smuggle: fields that go on in the next
 * line (RFC 9112 section 5.2 lets a server choose; Go joins the lines), a length that is told
 * twice, blanks behind a chunk's size. */
#include "codec/http/http1.h"

#include "base/mem.h"
#include "base/text/gotime.h"
#include "codec/http/http1_chunks.h"
#include "codec/http/http1_fields.h"
#include "codec/http/http1_lines.h"

#include <llhttp.h>
#include <stdio.h>

struct http1 {
    llhttp_t llhttp;
    struct http1_lines lines; /* of the head, then of the trailers */
    struct http1_chunks chunks;
    uint64_t body_left; /* bytes of a body that is not in chunks */
    struct http1_limits limits;
    struct http1_fields fields;
    struct buf body;
    struct buf refusal;
    size_t target_len; /* at the start of fields.text */
    struct http1_request request;
    uint64_t overhead; /* bytes taken that are not body */
    uint64_t dropped;  /* of the body: taken while it came */
    bool is_crowded;   /* a field too many has begun */
    bool is_chunked;
    bool has_bytes;
    bool has_head;
    bool is_complete;
    bool expects_continue;
    unsigned status; /* of the refusal, 0: none */
    const char *detail;
};

/* ---- refusals -------------------------------------------------------------------------- */

static int refuse(struct http1 *parser, unsigned status, const char *detail)
{
    if (parser->status == 0) {
        parser->status = status;
        parser->detail = detail;
    }
    return HPE_USER;
}

/* Go's net/http, conn.serve: the status line names the detail too. */
static void refusal_write(struct http1 *parser)
{
    const char *name = http1_status_text(parser->status);
    const char *colon = parser->detail == NULL ? "" : ": ";
    const char *detail = parser->detail == NULL ? "" : parser->detail;
    const char *headers =
        "\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n";
    buf_reset(&parser->refusal);
    if (parser->status == 413 && parser->limits.body_refusal != NULL) {
        buf_append_str(&parser->refusal, parser->limits.body_refusal);
        return;
    }
    if (parser->status == 501) {
        buf_printf(&parser->refusal, "HTTP/1.1 501 %s%s%s", name, headers, detail);
        return;
    }
    if (parser->status == 417) {
        buf_printf(&parser->refusal,
                   "HTTP/1.1 417 %s\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", name);
        return;
    }
    buf_printf(&parser->refusal, "HTTP/1.1 %u %s%s%s%s%u %s%s%s", parser->status, name, colon,
               detail, headers, parser->status, name, colon, detail);
}

struct slice http1_refusal(const struct http1 *parser)
{
    return buf_slice(&parser->refusal);
}

/* ---- what llhttp finds ------------------------------------------------------------------- */

static struct http1 *owner_of(llhttp_t *llhttp)
{
    return CONTAINER_OF(llhttp, struct http1, llhttp);
}

static int on_url(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1 *parser = owner_of(llhttp);
    /* Behind SOURCE are methods that not every release of llhttp knows. */
    if (llhttp->method > HTTP_SOURCE) {
        return refuse(parser, 400, NULL);
    }
    buf_append(&parser->fields.text, at, len);
    parser->target_len = parser->fields.text.len;
    return 0;
}

static int on_field(llhttp_t *llhttp, const char *at, size_t len)
{
    struct http1 *parser = owner_of(llhttp);
    if (!http1_fields_name(&parser->fields, parser->limits.field_max, at, len)) {
        parser->is_crowded = true;
    }
    return 0;
}

/* One field too many is refused when its name is whole: llhttp may hold a name back until then, so
 * that in the middle of it the answer would depend on how the bytes are cut. */
static int on_field_complete(llhttp_t *llhttp)
{
    struct http1 *parser = owner_of(llhttp);
    return parser->is_crowded ? refuse(parser, 431, NULL) : 0;
}

static int on_value(llhttp_t *llhttp, const char *at, size_t len)
{
    http1_fields_value(&owner_of(llhttp)->fields, at, len);
    return 0;
}

static int on_value_complete(llhttp_t *llhttp)
{
    return on_value(llhttp, "", 0);
}

/* Go's valid host bytes, loosely: no blanks, no controls, nothing that ends a host. */
static bool host_is_valid(struct slice host)
{
    for (size_t i = 0; i < host.len; i++) {
        uint8_t c = host.data[i];
        if (c <= 0x20 || c >= 0x7f || c == '/' || c == '?' || c == '#' || c == '"' || c == '<' ||
            c == '>' || c == '\\' || c == '^' || c == '`' || c == '{' || c == '|' || c == '}') {
            return false;
        }
    }
    return true;
}

static int fields_check(struct http1 *parser)
{
    struct http1_request *request = &parser->request;
    size_t hosts = 0;
    for (size_t i = 0; i < request->field_count; i++) {
        const struct http1_field *field = &request->fields[i];
        if (http1_name_is(field->name, "host")) {
            hosts++;
            request->host = field->value;
        } else if (http1_name_is(field->name, "transfer-encoding")) {
            if (!http1_name_is(field->value, "chunked")) {
                return refuse(parser, 501, "Unsupported transfer encoding");
            }
        } else if (http1_name_is(field->name, "expect")) {
            if (!http1_name_is(field->value, "100-continue")) {
                return refuse(parser, 417, NULL);
            }
            parser->expects_continue = request->minor > 0;
        }
    }
    if (hosts > 1) {
        return refuse(parser, 400, NULL);
    }
    if (hosts == 0 && request->minor > 0) {
        return refuse(parser, 400, "missing required Host header");
    }
    if (!host_is_valid(request->host)) {
        return refuse(parser, 400, "malformed Host header");
    }
    return 0;
}

static bool is_too_long(const struct http1 *parser, uint64_t len)
{
    const struct http1_limits *limits = &parser->limits;
    return len > limits->body_max - parser->body.len &&
           (limits->takes_pieces == NULL || !limits->takes_pieces(limits->ctx, len));
}

static int on_headers_complete(llhttp_t *llhttp)
{
    struct http1 *parser = owner_of(llhttp);
    struct http1_request *request = &parser->request;
    parser->has_head = true;
    request->fields = http1_fields_build(&parser->fields);
    request->field_count = parser->fields.count;
    if (llhttp->http_major != 1) {
        return refuse(parser, 505, "unsupported protocol version");
    }
    if (llhttp->method == HTTP_CONNECT) {
        return refuse(parser, 400, NULL);
    }
    request->method = slice_str(llhttp_method_name((llhttp_method_t)llhttp->method));
    request->target = slice_of(parser->fields.text.data, parser->target_len);
    request->minor = llhttp->http_minor;
    parser->is_chunked = (llhttp->flags & F_CHUNKED) != 0;
    /* RFC 9112 section 6.1: HTTP/1.0 has no chunks, and who sends them is not trusted about where the
     * next request begins. */
    bool is_doubtful = parser->is_chunked && request->minor == 0;
    request->keep_alive = !is_doubtful && llhttp_should_keep_alive(llhttp) != 0;
    request->is_head = llhttp->method == HTTP_HEAD;
    int rv = fields_check(parser);
    if (rv != 0) {
        return rv;
    }
    if ((llhttp->flags & F_CONTENT_LENGTH) != 0 && is_too_long(parser, llhttp->content_length)) {
        return refuse(parser, 413, NULL);
    }
    parser->body_left = llhttp->content_length;
    parser->is_complete = !parser->is_chunked && parser->body_left == 0;
    parser->expects_continue = parser->expects_continue && !parser->is_complete;
    return HPE_PAUSED;
}

static const llhttp_settings_t settings = {
    .on_url = on_url,
    .on_header_field = on_field,
    .on_header_field_complete = on_field_complete,
    .on_header_value = on_value,
    .on_header_value_complete = on_value_complete,
    .on_headers_complete = on_headers_complete,
};

/* ---- the parser -------------------------------------------------------------------------- */

void http1_next(struct http1 *parser)
{
    ASSERT(parser->status == 0);
    llhttp_init(&parser->llhttp, HTTP_REQUEST, &settings);
    parser->lines = (struct http1_lines){0};
    parser->chunks = (struct http1_chunks){0};
    http1_fields_reset(&parser->fields);
    http1_buf_recycle(&parser->body);
    parser->target_len = 0;
    parser->request = (struct http1_request){0};
    parser->overhead = 0;
    parser->dropped = 0;
    parser->is_crowded = false;
    parser->has_bytes = false;
    parser->has_head = false;
    parser->is_complete = false;
    parser->is_chunked = false;
    parser->expects_continue = false;
}

struct http1 *http1_new(const struct http1_limits *limits)
{
    struct http1 *parser = NEW(struct http1);
    parser->limits = *limits;
    http1_next(parser);
    return parser;
}

void http1_free(struct http1 **parser_ptr)
{
    struct http1 *parser = *parser_ptr;
    if (parser == NULL) {
        return;
    }
    http1_fields_fini(&parser->fields);
    buf_fini(&parser->body);
    buf_fini(&parser->refusal);
    mem_free(parser);
    *parser_ptr = NULL;
}

/* Empty lines before a request line are allowed (RFC 9112 section 2.2), but count. */
static bool is_over(const struct http1 *parser)
{
    uint64_t max = parser->limits.head_max;
    /* A chunk of one byte costs five around it; a sane client sends far larger ones. */
    max += (parser->dropped + parser->body.len) * 16;
    return parser->overhead > max;
}

/* What llhttp finds wrong is refused here, unless a callback has refused it with a reason of its own. */
static void head_feed(struct http1 *parser, const char *text, size_t len)
{
    llhttp_errno_t error = llhttp_execute(&parser->llhttp, text, len);
    if (error == HPE_INVALID_VERSION) {
        refuse(parser, 505, "unsupported protocol version");
    } else if (error != HPE_OK && error != HPE_PAUSED) {
        refuse(parser, 400, NULL);
    }
}

static void lines_feed(struct http1 *parser, struct slice *in)
{
    char text[HTTP1_LINES_OUT];
    size_t len = http1_lines_take(&parser->lines, in, text);
    if (!parser->lines.is_trailers) {
        head_feed(parser, text, len);
    }
    if (parser->lines.is_refused) {
        refuse(parser, 400, parser->lines.detail);
    } else if (parser->lines.place == HTTP1_AFTER) {
        /* For llhttp the preface of HTTP/2 goes on behind its empty line. */
        if (!parser->has_head) {
            refuse(parser, 400, NULL);
        }
        parser->is_complete |= parser->lines.is_trailers;
    }
    if (mem_has_secrets()) {
        mem_clear(text, len);
    }
}

/* Returns how many bytes it has taken: as many as there are, up to `left`. */
static size_t body_take(struct http1 *parser, struct slice *in, uint64_t left)
{
    size_t len = in->len < left ? in->len : (size_t)left;
    if (len > parser->limits.body_max - parser->body.len) {
        refuse(parser, 413, NULL);
        return 0;
    }
    buf_append(&parser->body, in->data, len);
    parser->expects_continue = false;
    *in = slice_skip(*in, len);
    return len;
}

static void chunks_feed(struct http1 *parser, struct slice *in)
{
    struct http1_chunks *chunks = &parser->chunks;
    if (chunks->state == HTTP1_CHUNK_DATA) {
        http1_chunks_data(chunks, body_take(parser, in, chunks->data_remaining));
        return;
    }
    bool is_good = http1_chunks_byte(chunks, in->data[0]);
    *in = slice_skip(*in, 1);
    if (!is_good) {
        refuse(parser, 400, NULL);
    } else if (chunks->state == HTTP1_CHUNK_DATA && is_too_long(parser, chunks->data_remaining)) {
        /* Refused before its bytes come. */
        refuse(parser, 413, NULL);
    } else if (chunks->state == HTTP1_CHUNK_TRAILERS) {
        parser->lines = (struct http1_lines){.place = HTTP1_NAME, .is_trailers = true};
    }
}

FALLIBLE http1_feed(struct http1 *parser, struct slice *in)
{
    if (parser->status != 0) {
        return ERR_INVALID;
    }
    ASSERT(!parser->is_complete);
    if (in->len == 0) {
        return ERR_AGAIN;
    }
    parser->has_bytes = true;
    size_t len = in->len;
    size_t body_before = parser->body.len;
    while (in->len > 0 && !parser->is_complete && parser->status == 0) {
        if (parser->lines.place != HTTP1_AFTER) {
            lines_feed(parser, in);
        } else if (parser->is_chunked) {
            chunks_feed(parser, in);
        } else {
            parser->body_left -= body_take(parser, in, parser->body_left);
            parser->is_complete = parser->body_left == 0;
        }
    }
    parser->overhead += len - in->len - (parser->body.len - body_before);
    if (is_over(parser)) {
        refuse(parser, 431, NULL);
    }
    if (parser->status != 0) {
        refusal_write(parser);
        return ERR_INVALID;
    }
    parser->request.body = parser->is_complete ? buf_slice(&parser->body) : SLICE_EMPTY;
    return parser->is_complete ? ERR_OK : ERR_AGAIN;
}

const struct http1_request *http1_request(const struct http1 *parser)
{
    ASSERT(parser->has_head);
    return &parser->request;
}

struct slice http1_body(const struct http1 *parser)
{
    return buf_slice(&parser->body);
}

void http1_body_drop(struct http1 *parser)
{
    parser->dropped += parser->body.len;
    http1_buf_recycle(&parser->body);
    parser->request.body = SLICE_EMPTY;
}

bool http1_wants_continue(struct http1 *parser)
{
    bool wants = parser->has_head && !parser->is_complete && parser->expects_continue;
    if (wants) {
        parser->expects_continue = false;
    }
    return wants;
}

bool http1_is_idle(const struct http1 *parser)
{
    return !parser->has_bytes;
}

size_t http1_head_len(const struct http1 *parser)
{
    return parser->fields.text.len;
}

bool http1_has_head(const struct http1 *parser)
{
    return parser->has_head;
}

/* ---- responses --------------------------------------------------------------------------- */

static char *two_digits(char *at, int64_t number)
{
    *at++ = (char)('0' + number / 10 % 10);
    *at++ = (char)('0' + number % 10);
    return at;
}

/* Once an answer: without snprintf(), which takes longer than the rest of the head. */
void http1_date(int64_t seconds, char out[HTTP1_DATE_TEXT])
{
    static const char days[] = "ThuFriSatSunMonTueWed";
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    int64_t day_number = seconds / 86400 - (seconds % 86400 < 0);
    int64_t of_day = seconds - day_number * 86400;
    int64_t year;
    int64_t month;
    int64_t day;
    go_date_of(day_number, &year, &month, &day);
    memcpy(out, days + 3 * (((day_number % 7) + 7) % 7), 3);
    memcpy(out + 3, ", ", 2);
    char *at = two_digits(out + 5, day);
    *at++ = ' ';
    memcpy(at, months + 3 * (month - 1), 3);
    at[3] = ' ';
    at = two_digits(two_digits(at + 4, year / 100), year);
    *at++ = ' ';
    at = two_digits(at, of_day / 3600);
    *at++ = ':';
    at = two_digits(at, of_day / 60 % 60);
    *at++ = ':';
    memcpy(two_digits(at, of_day % 60), " GMT", 5);
}

void http1_response_head(struct buf *out, const struct http1_response *response)
{
    const char *text = http1_status_text(response->status);
    char date[HTTP1_DATE_TEXT];
    http1_date(response->date_sec, date);
    buf_append_str(out, response->is_old ? "HTTP/1.0 " : "HTTP/1.1 ");
    buf_append_u64(out, response->status); /* three digits */
    if (text[0] == 0) {
        buf_printf(out, " status code %u\r\n", response->status);
    } else {
        buf_append_byte(out, ' ');
        buf_append_str(out, text);
        buf_append_str(out, "\r\n");
    }
    for (size_t i = 0; i < response->field_count; i++) {
        http1_field_write(out, &response->fields[i]);
    }
    buf_append_str(out, "Date: ");
    buf_append_str(out, date);
    buf_append_str(out, "\r\n");
    if (response->framing == HTTP1_LENGTH) {
        buf_append_str(out, "Content-Length: ");
        buf_append_u64(out, response->body_len);
        buf_append_str(out, "\r\n");
    }
    if (response->connection != NULL) {
        buf_append_str(out, "Connection: ");
        buf_append_str(out, response->connection);
        buf_append_str(out, "\r\n");
    }
    if (response->framing == HTTP1_CHUNKED) {
        buf_append_str(out, "Transfer-Encoding: chunked\r\n");
    }
    buf_append_str(out, "\r\n");
}

void http1_chunk_head(struct buf *out, size_t len)
{
    ASSERT(len > 0);
    buf_printf(out, "%zx\r\n", len);
}
