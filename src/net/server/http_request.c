/* The handler's interface to an HTTP request: its accessors and the response. The protocol-specific work is done by
 * a struct http_wire, of which there is one for HTTP/1 and one for HTTP/2.
 *
 * A response is either whole (http_reply()) or streamed (from http_reply_begin() to http_reply_end() or
 * http_reply_abort()). Ending it frees the request. After the client has disconnected, writes are dropped, but the
 * handler must still end the response. */
#include "net/server/http_request_priv.h"

#include "base/mem.h"
#include "base/text/json_writer.h"
#include "base/text/log_recent.h"

#include <stdlib.h>
#include <strings.h>

#define REPLY_FIELDS_MAX 64

struct http_request *http__request_new(struct http_conn *conn, const struct http_wire *wire)
{
    struct http_request *request = NEW(struct http_request);
    request->server = conn->server;
    request->conn = conn;
    request->wire = wire;
    request->is_secure = conn->is_secure;
    request->started = loop_now(conn->server->loop);
    arena_init(&request->arena);
    request->origin = http_origin_ref(conn->origin);
    conn->server->requests_live++;
    return request;
}

void http__request_free(struct http_request *request)
{
    struct http_server *server = request->server;
    bool had_secret = request->has_secret;
    ASSERT(server->requests_live > 0);
    server->requests_live--;
    arena_fini(&request->arena);
    http_origin_unref(&request->origin);
    mem_free(request);
    if (had_secret) {
        mem_secret_end();
    }
    http__stop_check(server);
}

/* Returns true for an Authorization header with Basic credentials. */
bool http__is_password(struct slice name, struct slice value)
{
    struct http_field field = {.name = name, .value = value};
    return http_field_is(&field, "authorization") && value.len > strlen("basic ") &&
           strncasecmp((const char *)value.data, "basic ", strlen("basic ")) == 0;
}

bool http__request_has_secret(struct http_request *request)
{
    const struct http_options *options = &request->server->options;
    for (size_t i = 0; i < request->field_count; i++) {
        if (http__is_password(request->fields[i].name, request->fields[i].value)) {
            return true;
        }
    }
    return options->has_secret != NULL && options->has_secret(request, options->ctx);
}

/* Marks that the client has disconnected, and notifies the handler once. */
void http__request_gone(struct http_request *request)
{
    request->is_gone = true;
    if (request->on_event != NULL && !request->is_gone_reported) {
        request->is_gone_reported = true;
        request->on_event(request, true, request->event_ctx);
    }
}

bool http__can_write(const struct http_request *request)
{
    return request->conn != NULL && !request->conn->stream.is_dead;
}

void http__busy_text(struct buf *out, const char *why)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_PROTO);
    json_put_i64(&json, "code", GRPC_RESOURCE_EXHAUSTED);
    json_put_str(&json, "message", why);
    json_end(&json);
}

/* ---- observers -------------------------------------------------------------------------- */

struct slice http_method(const struct http_request *request)
{
    return request->method;
}

/* Strips "http://host" from a request target. RFC 9112 section 3.2.2: a server must accept this absolute form,
 * although clients send it only to proxies. */
static struct slice without_authority(struct slice target)
{
    static const char scheme[] = "http://";
    size_t len = sizeof(scheme) - 1;
    if (target.len < len || strncasecmp((const char *)target.data, scheme, len) != 0) {
        return target;
    }
    while (len < target.len && target.data[len] != '/' && target.data[len] != '?') {
        len++;
    }
    return slice_skip(target, len);
}

struct slice http_path(const struct http_request *request)
{
    struct slice path;
    struct slice rest = without_authority(request->target);
    slice_split(rest, '?', &path);
    return path.len == 0 && rest.len < request->target.len ? SLICE("/") : path;
}

struct slice http_query(const struct http_request *request)
{
    struct slice path;
    return slice_split(without_authority(request->target), '?', &path);
}

struct slice http_body(const struct http_request *request)
{
    return request->body;
}

bool http_body_is_open(const struct http_request *request)
{
    return request->is_open;
}

void http_on_body(struct http_request *request, http_body_fn *on_body, void *ctx)
{
    request->on_body = on_body;
    request->body_ctx = ctx;
}

/* Returns true for HTTP/1.0. */
bool http_is_old(const struct http_request *request)
{
    return request->is_old;
}

bool http_is_secure(const struct http_request *request)
{
    return request->is_secure;
}

void http_input_pause(struct http_request *request, bool paused)
{
    request->is_input_paused = paused;
    if (!paused && request->conn != NULL) {
        request->wire->resume(request);
    }
}

const char *http_peer(const struct http_request *request)
{
    return request->origin->address;
}

struct http_origin *http_request_origin(const struct http_request *request)
{
    return request->origin;
}

struct sock *http_request_sock(const struct http_request *request)
{
    return request->conn == NULL ? NULL : request->conn->stream.sock;
}

mono_ns http_started(const struct http_request *request)
{
    return request->started;
}

struct slice http_common_name(struct http_request *request)
{
    return request->origin->common_name;
}

bool http_header(const struct http_request *request, const char *name, struct slice *out)
{
    size_t len = strlen(name);
    for (size_t i = 0; i < request->field_count; i++) {
        const struct http1_field *field = &request->fields[i];
        if (field->name.len == len && strncasecmp((const char *)field->name.data, name, len) == 0) {
            *out = field->value;
            return true;
        }
    }
    return false;
}

bool http_field_at(const struct http_request *request, size_t index, struct slice *name_out,
                   struct slice *value_out)
{
    if (index >= request->field_count) {
        return false;
    }
    *name_out = request->fields[index].name;
    *value_out = request->fields[index].value;
    return true;
}

struct arena *http_arena(struct http_request *request)
{
    return &request->arena;
}

bool http_canceled(const struct http_request *request)
{
    return request->is_gone;
}

struct http_server *http_request_server(const struct http_request *request)
{
    return request->server;
}

void http_on_gone(struct http_request *request, http_event_fn *on_event, void *ctx)
{
    request->on_event = on_event;
    request->event_ctx = ctx;
}

/* ---- replies ---------------------------------------------------------------------------- */

/* Compatibility: Go writes the handler's header fields sorted by name, and then its own. */
static int by_name(const void *a, const void *b)
{
    return slice_cmp(((const struct http1_field *)a)->name, ((const struct http1_field *)b)->name);
}

static void head_write(struct http_request *request, const struct http_field *fields,
                       struct http_response_head *response)
{
    struct http1_field sorted[REPLY_FIELDS_MAX];
    ASSERT(response->field_count <= REPLY_FIELDS_MAX);
    for (size_t i = 0; i < response->field_count; i++) {
        sorted[i] = (struct http1_field){.name = fields[i].name, .value = fields[i].value};
    }
    qsort(sorted, response->field_count, sizeof(sorted[0]), by_name);
    response->fields = sorted;
    request->wire->head(request, response);
}

static bool has_body(unsigned status)
{
    return status >= 200 && status != 204 && status != 304;
}

#define NOTED_PATH_MAX 16

/* Records an error response among the log's recent failures. The body and the rest of the path may contain a key,
 * so only the first segment of the path is kept. */
static void http_note_failure(struct http_request *request, unsigned status, struct slice body)
{
    struct slice target = request->target;
    size_t len = target.len > 0; /* Skips the leading slash. */
    while (len < target.len && len < NOTED_PATH_MAX && strchr("/?:%", target.data[len]) == NULL) {
        len++;
    }
    log_note_failure(request->server->options.log,
                     arena_printf(&request->arena, "HTTP %.*s (%u)", (int)len,
                                  (const char *)target.data, status),
                     slice_starts(body, SLICE("404 page not found")) ? "page not found"
                                                                     : http1_status_text(status),
                     request->origin->address);
}

void http_reply(struct http_request *request, unsigned status, const struct http_field *fields,
                size_t field_count, struct slice body)
{
    ASSERT(!request->has_begun);
    ASSERT(status >= 200 && status <= 999);
    if (status >= 400) {
        /* The body of a response to HEAD may be only a length. */
        http_note_failure(request, status, request->is_head ? SLICE_EMPTY : body);
    }
    struct http_response_head response = {.status = status,
                                          .field_count = field_count,
                                          .has_body = has_body(status),
                                          .has_known_length = true,
                                          .body_len = body.len};
    if (http__can_write(request)) {
        head_write(request, fields, &response);
        if (response.has_body && !request->is_head && body.len > 0) {
            request->wire->body(request, body);
        }
    }
    request->wire->end(request, true);
}

void http_reply_error(struct http_request *request, unsigned status, const char *text)
{
    struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")},
        {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
    };
    char *body = arena_printf(&request->arena, "%s\n", text);
    http_reply(request, status, fields, ARRAY_LEN(fields), slice_str(body));
}

void http_reply_begin(struct http_request *request, unsigned status,
                      const struct http_field *fields, size_t field_count, http_event_fn *on_event,
                      void *ctx)
{
    ASSERT(!request->has_begun);
    struct http_response_head response = {
        .status = status, .field_count = field_count, .has_body = has_body(status)};
    request->has_begun = true;
    request->on_event = on_event;
    request->event_ctx = ctx;
    if (http__can_write(request)) {
        head_write(request, fields, &response);
        /* If the status allows no body, drop later writes as for HEAD. */
        request->is_head = request->is_head || !response.has_body;
    }
}

void http_reply_mark_finite(struct http_request *request)
{
    request->is_finite = true;
}

void http_reply_write(struct http_request *request, struct slice data)
{
    ASSERT(request->has_begun);
    if (http__can_write(request) && data.len > 0 && !request->is_head) {
        request->wire->body(request, data);
    }
}

bool http_reply_writable(struct http_request *request)
{
    return !http__can_write(request) || request->wire->is_writable(request);
}

/* Returns true if a response that is not writable may still queue more (net/server/send_reserve.h). */
bool http_reply_take_reserve(struct http_request *request, uint64_t responses)
{
    return http__can_write(request) &&
           send_reserve_take(request->wire->reserve(request), request->server->options.reserves,
                             responses);
}

/* Returns true if output is queued and has made no progress for `ns`. */
bool http_reply_is_stuck(const struct http_request *request, uint64_t ns)
{
    return http__can_write(request) && request->wire->is_stuck(request, ns);
}

void http_reply_end(struct http_request *request)
{
    ASSERT(request->has_begun);
    request->wire->end(request, true);
}

void http_reply_abort(struct http_request *request)
{
    ASSERT(request->has_begun);
    request->wire->end(request, false);
}
