/* Forwards each request (struct forward) to the available members in turn. A response with a small Content-Length is
 * buffered, so a failure before its end can still be retried. Any other response is streamed.
 *
 * What happens when the call to a member fails:
 *   streaming, no body yet          end the response normally; a long poll's client polls again
 *   streaming, some body sent       abort the response
 *   a write that was sent           502, because it may have been applied
 *   a reused connection was closed  retry at the same member
 *   otherwise                       exclude the member, and try the next; 502 after the last */
#include "proxy/v2_proxy.h"

#include "base/metrics.h"
#include "base/text/json_writer.h"
#include "net/client/http_client.h"
#include "net/server/http_cors.h"

#include <inttypes.h>
#include <stdio.h>

/* Compatibility: Go's limit for the body of a form. */
#define BODY_MAX ((size_t)10 << 20)
/* A response up to this size is forwarded whole, with its Content-Length. A longer one is streamed. */
#define BUFFERED_MAX ((uint64_t)256 * 1024)
#define RESPONSE_FIELDS_MAX 48
#define LOOP_DETECTED 508
/* The maximum number of idle connections to members. It is high because a closed connection blocks its local port
 * for a minute. */
#define IDLE_CONNECTIONS_MAX 1024

struct v2_proxy {
    struct v2_proxy_options options;
    struct v2_members *members;
    struct http_client *http;
    struct http_server *server;
    struct metrics *metrics;
    struct arena arena;    /* of counters */
    struct series *series; /* linked list of all series */
    char via[32];          /* this proxy's Via header, which detects request loops */
};

/* ---- metrics --------------------------------------------------------------------------------- */

/* One metric with one set of labels. The labels depend on the requests, so a series is created on its first use. */
struct series {
    struct series *next;
    const char *labels;
    const char *name;
    struct metric *metric;
    struct histogram *histogram;
};

static struct series *find_or_add_series(struct v2_proxy *proxy, const char *name,
                                         const char *labels, const char *help, bool is_histogram)
{
    static const double bounds[] = {0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032,
                                    0.064,  0.128, 0.256, 0.512, 1.024, 2.048};
    struct series *series = proxy->series;
    while (series != NULL &&
           (strcmp(series->name, name) != 0 || strcmp(series->labels, labels) != 0)) {
        series = series->next;
    }
    if (series == NULL) {
        series = ARENA_NEW(&proxy->arena, struct series);
        *series = (struct series){
            .next = proxy->series,
            .name = name,
            .labels = arena_strndup(&proxy->arena, labels, strlen(labels)),
        };
        if (is_histogram) {
            series->histogram = metrics_histogram(proxy->metrics, name, help, series->labels,
                                                  bounds, ARRAY_LEN(bounds));
        } else {
            series->metric = metrics_counter(proxy->metrics, name, help, series->labels);
        }
        proxy->series = series;
    }
    return series;
}

/* ---- one request ----------------------------------------------------------------------------- */

/* A client's request while it is forwarded. It lives in the request's arena. */
struct forward {
    struct v2_proxy *proxy;
    struct http_request *request;
    mono_ns began_at;
    const char *method;
    const char *target; /* path and query, unchanged */
    const char *host;
    const struct http_field *fields;
    size_t field_count;
    const char *const *urls; /* the client URLs that were available when the request arrived */
    size_t url_count;
    size_t next_url; /* index in `urls` of the next member to try */
    struct http_call *call;
    bool is_repeatable; /* may be sent to a second member */
    /* The response header has been forwarded, and the body follows as it arrives. */
    bool is_streaming;
    bool has_streamed_body; /* part of the response body has been forwarded */
    unsigned status;
    struct buf body; /* of a response that is forwarded whole */
};

/* Maps unknown methods to "other", so that clients cannot create an unbounded number of series. */
static const char *method_label(const char *method)
{
    static const char *const known[] = {"GET", "PUT", "POST", "DELETE", "HEAD", "OPTIONS", "PATCH"};
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        if (strcmp(method, known[i]) == 0) {
            return method;
        }
    }
    return "other";
}

/* Returns the label method="...", and optionally a second one. `extra_label` is "" or has the form ,name=" and
 * `value` completes it. */
static const char *labels_of(const struct forward *forward, const char *extra_label,
                             const char *value)
{
    return arena_printf(http_arena(forward->request), "method=\"%s\"%s%s%s",
                        method_label(forward->method), extra_label, value,
                        extra_label[0] == 0 ? "" : "\"");
}

static void count_dropped(struct forward *forward, const char *why)
{
    metric_add(find_or_add_series(forward->proxy, "etcd_proxy_dropped_total",
                                  labels_of(forward, ",proxying_error=\"", why),
                                  "Counter of requests dropped on the proxy.", false)
                   ->metric,
               1);
}

static void count_handled(struct forward *forward)
{
    struct v2_proxy *proxy = forward->proxy;
    char code[16];
    snprintf(code, sizeof(code), "%u", forward->status);
    metric_add(
        find_or_add_series(proxy, "etcd_proxy_handled_total", labels_of(forward, ",code=\"", code),
                           "Counter of requests fully handled (by authoratitave servers)", false)
            ->metric,
        1);
    histogram_observe(
        find_or_add_series(
            proxy, "etcd_proxy_handling_duration_seconds", labels_of(forward, "", ""),
            "Bucketed histogram of handling time of successful events (non-watches), by "
            "method (GET/PUT etc.).",
            true)
            ->histogram,
        (double)(loop_now(proxy->options.members.loop) - forward->began_at) / (double)NS_PER_SEC);
}

static struct http_cors cors_of(const struct v2_proxy *proxy)
{
    return (struct http_cors){proxy->options.cors, proxy->options.cors_count};
}

static void reply(const struct v2_proxy *proxy, struct http_request *request, unsigned status,
                  const char *type, struct slice body)
{
    struct http_field fields[4];
    size_t count = http_cors_fields(cors_of(proxy), request, fields);
    if (type != NULL) {
        fields[count++] = (struct http_field){SLICE("Content-Type"), slice_str(type)};
    }
    http_reply(request, status, fields, count, body);
}

static void reply_error(struct forward *forward, unsigned status, const char *message)
{
    struct buf text = {0};
    LOG_WARN(&forward->proxy->options.members.log, message,
             log_str("remote", http_peer(forward->request)));
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_strf(&json, "message", "httpproxy: %s", message);
    json_end(&json);
    reply(forward->proxy, forward->request, status, "application/json", buf_slice(&text));
    buf_fini(&text);
}

/* ---- header fields ---------------------------------------------------------------------------------- */

/* Returns true for a hop-by-hop field (RFC 9110 section 7.6.1): one with a well-known name, or one that the
 * Connection header lists. `connection` is that header's value, and may be empty. */
static bool is_hop_by_hop(const struct http_field *field, struct slice connection)
{
    static const char *const names[] = {
        "Connection",
        "Keep-Alive",
        "Proxy-Authenticate",
        "Proxy-Authorization",
        "Te",
        "Trailers",
        "Trailer",
        "Transfer-Encoding",
        "Upgrade",
        "Proxy-Connection",
    };
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (http_field_is(field, names[i])) {
            return true;
        }
    }
    while (connection.len > 0) {
        char name[64]; /* longer than any standard field name */
        struct slice token;
        connection = slice_split(connection, ',', &token);
        while (token.len > 0 && token.data[0] == ' ') {
            token = slice_skip(token, 1);
        }
        snprintf(name, sizeof(name), "%.*s", (int)token.len, (const char *)token.data);
        if (token.len > 0 && http_field_is(field, name)) {
            return true;
        }
    }
    return false;
}

/* Builds the header for the member from the client's, adding X-Forwarded-For and Via. Returns false if the
 * request has passed through this proxy before. */
static bool build_request_fields(struct forward *forward)
{
    struct http_request *request = forward->request;
    struct arena *arena = http_arena(request);
    struct slice connection = SLICE_EMPTY;
    struct slice via = slice_str(forward->proxy->via);
    struct buf forwarded = {0};
    struct http_field field;
    size_t count = 0;
    http_header(request, "Connection", &connection);
    while (http_field_at(request, count, &field.name, &field.value)) {
        count++;
    }
    struct http_field *all = arena_alloc(arena, (count + 2) * sizeof(*all));
    for (size_t i = 0; i < count; i++) {
        http_field_at(request, i, &field.name, &field.value);
        if (http_field_is(&field, "Via") && slice_eq(field.value, via)) {
            buf_fini(&forwarded);
            return false;
        }
        if (http_field_is(&field, "X-Forwarded-For")) {
            buf_append_slice(&forwarded, field.value);
            buf_append_str(&forwarded, ", ");
        } else if (!http_field_is(&field, "Host") && !http_field_is(&field, "Content-Length") &&
                   !http_field_is(&field, "Expect") && !is_hop_by_hop(&field, connection)) {
            all[forward->field_count++] = field;
        }
    }
    const char *peer = http_peer(request);
    const char *port = strrchr(peer, ':');
    /* Append the client's IP address, without its port and the brackets of IPv6. */
    if (port != NULL) {
        bool is_bracketed = peer[0] == '[' && port > peer + 1;
        buf_append(&forwarded, peer + is_bracketed, (size_t)(port - peer) - 2U * is_bracketed);
        all[forward->field_count++] = (struct http_field){
            SLICE("X-Forwarded-For"),
            slice_of(arena_dup(arena, forwarded.data, forwarded.len), forwarded.len)};
    }
    all[forward->field_count++] = (struct http_field){SLICE("Via"), via};
    forward->fields = all;
    buf_fini(&forwarded);
    return true;
}

/* Builds the header for the client from the member's, without the fields that this proxy sets itself. */
static size_t response_fields(const struct forward *forward, struct http_field *out)
{
    static const char *const own_fields[] = {
        "Content-Length", "Date", "Access-Control-Allow-Headers", "Access-Control-Allow-Methods",
        "Access-Control-Allow-Origin"};
    struct slice connection = SLICE_EMPTY;
    struct http_field field;
    size_t count = http_cors_fields(cors_of(forward->proxy), forward->request, out);
    http_call_field(forward->call, "Connection", &connection);
    for (size_t i = 0; count < RESPONSE_FIELDS_MAX && http_call_field_at(forward->call, i, &field);
         i++) {
        bool is_skipped = is_hop_by_hop(&field, connection);
        for (size_t k = 0; k < ARRAY_LEN(own_fields) && !is_skipped; k++) {
            is_skipped = http_field_is(&field, own_fields[k]);
        }
        if (!is_skipped) {
            out[count++] = field;
        }
    }
    return count;
}

/* ---- the response ------------------------------------------------------------------------------ */

static void send_to_next_member(struct forward *forward);
static void on_failure(struct forward *forward, bool was_sent, bool is_stale_connection,
                       const char *why);

/* Called when the client disconnects, or becomes writable again. */
static void on_client_event(struct http_request *request, bool has_disconnected, void *ctx)
{
    struct forward *forward = ctx;
    if (!has_disconnected) {
        http_call_pause(forward->call, false);
        return;
    }
    http_call_cancel(&forward->call);
    buf_fini(&forward->body);
    if (forward->is_streaming) {
        http_reply_end(request);
    } else {
        http_reply(request, 503, NULL, 0, SLICE_EMPTY); /* only releases the request */
    }
}

/* Handles the member's response header, and chooses between buffering and streaming. */
static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct forward *forward = ctx;
    struct http_field fields[RESPONSE_FIELDS_MAX];
    struct slice length;
    uint64_t len = 0;
    forward->call = call;
    forward->status = status;
    if (status == LOOP_DETECTED) {
        http_call_cancel(&forward->call); /* The body is of no use, and may have any length. */
        on_failure(forward, false, false, "this URL points to the proxy itself");
        return;
    }
    bool is_whole = http_call_field(call, "Content-Length", &length) &&
                    slice_to_u64(length, &len) == ERR_OK && len <= BUFFERED_MAX;
    if (is_whole || strcmp(forward->method, "HEAD") == 0) {
        return; /* on_end() responds */
    }
    count_handled(forward);
    forward->is_streaming = true;
    http_reply_begin(forward->request, status, fields, response_fields(forward, fields),
                     on_client_event, forward);
}

static void on_body(struct http_call *call, struct slice bytes, void *ctx)
{
    struct forward *forward = ctx;
    if (!forward->is_streaming) {
        buf_append_slice(&forward->body, bytes);
        return;
    }
    forward->has_streamed_body = true;
    http_reply_write(forward->request, bytes);
    if (!http_reply_writable(forward->request)) {
        http_call_pause(call, true);
    }
}

static void reply_buffered(struct forward *forward)
{
    struct http_field fields[RESPONSE_FIELDS_MAX];
    struct buf kept = forward->body; /* the reply frees `forward` */
    struct slice body = buf_slice(&kept);
    struct slice length;
    uint64_t len = 0;
    if (strcmp(forward->method, "HEAD") == 0 &&
        http_call_field(forward->call, "Content-Length", &length) &&
        slice_to_u64(length, &len) == ERR_OK) {
        body.len = (size_t)len; /* only sets Content-Length; no body is sent */
    }
    count_handled(forward);
    http_reply(forward->request, forward->status, fields, response_fields(forward, fields), body);
    buf_fini(&kept);
}

/* Handles a failure before any response has been forwarded. `is_stale_connection`: a reused connection was closed,
 * which does not show that the member is down. */
static void on_failure(struct forward *forward, bool was_sent, bool is_stale_connection,
                       const char *why)
{
    struct v2_proxy *proxy = forward->proxy;
    const char *url = forward->urls[forward->next_url - 1];
    buf_fini(&forward->body);
    /* Close the other idle connections too: after a reboot of the member's host, each would fail one more request. */
    http_client_close_idle(proxy->http, url);
    if (is_stale_connection && (forward->is_repeatable || !was_sent)) {
        forward->next_url--; /* The same member gets the request on a new connection. */
        send_to_next_member(forward);
        return;
    }
    count_dropped(forward, "failed_sending_request");
    LOG_WARN(&proxy->options.members.log, "failed to direct request", log_str("endpoint", url),
             log_error(why));
    if (!is_stale_connection) {
        v2_members_failed(proxy->members, url);
    }
    if (was_sent && !forward->is_repeatable) {
        count_dropped(forward, "failed_getting_response");
        reply_error(forward, 502, "a member did not respond; the request may have been applied");
    } else if (forward->next_url < forward->url_count) {
        send_to_next_member(forward);
    } else {
        count_dropped(forward, "failed_getting_response");
        reply_error(forward, 502,
                    arena_printf(http_arena(forward->request),
                                 "unable to get response from %zu endpoint(s)",
                                 forward->url_count));
    }
}

static void on_end(struct http_call *call, enum err err, const char *why, void *ctx)
{
    struct forward *forward = ctx;
    forward->call = call; /* for its header fields; it is freed when this function returns */
    if (forward->is_streaming && (err == ERR_OK || !forward->has_streamed_body)) {
        /* Compatibility: a long poll whose member fails ends without an event, and the client polls again. */
        http_reply_end(forward->request);
    } else if (forward->is_streaming) {
        http_reply_abort(forward->request);
    } else if (err != ERR_OK) {
        on_failure(forward, http_call_was_sent(call),
                   http_call_is_reused(call) && err != ERR_TIMEOUT, why);
    } else {
        reply_buffered(forward);
    }
}

static const struct http_call_handler call_events = {
    .head = on_head, .body = on_body, .end = on_end};

/* ---- the request ----------------------------------------------------------------------------- */

static void send_to_next_member(struct forward *forward)
{
    const struct v2_proxy_options *options = &forward->proxy->options;
    struct slice body = http_body(forward->request);
    bool has_body =
        body.len > 0 || strcmp(forward->method, "PUT") == 0 || strcmp(forward->method, "POST") == 0;
    const struct http_call_options call = {
        .url = forward->urls[forward->next_url++],
        .method = forward->method,
        .path = forward->target,
        .host = forward->host,
        .fields = forward->fields,
        .field_count = forward->field_count,
        /* Data that is not NULL makes an empty body, as opposed to none. */
        .body = !has_body           ? SLICE_EMPTY
                : body.data == NULL ? SLICE("")
                                    : body,
        .keep_alive = true, /* keep the connection for later requests */
        .connect_ns = options->connect_ns,
        .write_ns = options->write_ns,
        .silence_ns = options->read_ns,
        .handler = &call_events,
        .ctx = forward,
    };
    forward->call = http_call_start(forward->proxy->http, &call);
}

static const char *dup_text(struct arena *arena, struct slice text)
{
    return arena_strndup(arena, (const char *)text.data, text.len);
}

static void forward_request(struct v2_proxy *proxy, struct http_request *request)
{
    struct arena *arena = http_arena(request);
    struct forward *forward = ARENA_NEW(arena, struct forward);
    struct slice path = http_path(request);
    struct slice query = http_query(request);
    struct slice host = SLICE_EMPTY;
    *forward = (struct forward){
        .proxy = proxy,
        .request = request,
        .began_at = loop_now(proxy->options.members.loop),
        .method = dup_text(arena, http_method(request)),
        .target = arena_printf(arena, "%.*s%s%.*s", (int)path.len, (const char *)path.data,
                               query.len > 0 ? "?" : "", (int)query.len, (const char *)query.data),
    };
    forward->host = http_header(request, "Host", &host) ? dup_text(arena, host) : NULL;
    forward->is_repeatable =
        strcmp(forward->method, "GET") == 0 || strcmp(forward->method, "HEAD") == 0;
    metric_add(find_or_add_series(proxy, "etcd_proxy_requests_total", labels_of(forward, "", ""),
                                  "Counter requests incoming by method.", false)
                   ->metric,
               1);
    if (!build_request_fields(forward)) {
        reply_error(forward, LOOP_DETECTED,
                    "proxy loop detected: a member advertises an address of this proxy");
        return;
    }
    forward->url_count = v2_members_urls(proxy->members, arena, &forward->urls);
    if (forward->url_count == 0) {
        count_dropped(forward, "zero_endpoints");
        reply_error(forward, 503, "zero endpoints currently available");
        return;
    }
    http_on_gone(request, on_client_event, forward);
    send_to_next_member(forward);
}

static void reply_metrics(struct v2_proxy *proxy, struct http_request *request)
{
    struct buf text = {0};
    metrics_write(proxy->metrics, &text);
    const struct http_field field = {SLICE("Content-Type"),
                                     SLICE("text/plain; version=0.0.4; charset=utf-8")};
    http_reply(request, 200, &field, 1, buf_slice(&text));
    buf_fini(&text);
}

/* /v2/config/local/proxy */
static void reply_endpoints(struct v2_proxy *proxy, struct http_request *request)
{
    const char *const *urls;
    size_t count = v2_members_urls(proxy->members, http_arena(request), &urls);
    struct buf text = {0};
    if (!slice_eq_str(http_method(request), "GET")) {
        struct http_field fields[6];
        size_t field_count = http_cors_fields(cors_of(proxy), request, fields);
        fields[field_count++] = (struct http_field){SLICE("Allow"), SLICE("GET")};
        fields[field_count++] =
            (struct http_field){SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")};
        fields[field_count++] =
            (struct http_field){SLICE("X-Content-Type-Options"), SLICE("nosniff")};
        http_reply(request, 405, fields, field_count, SLICE("Method Not Allowed\n"));
        return;
    }
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_strs(&json, "endpoints", urls, count);
    json_end_line(&json);
    reply(proxy, request, 200, "text/plain; charset=utf-8", buf_slice(&text));
    buf_fini(&text);
}

static void on_request(struct http_request *request, void *ctx)
{
    struct v2_proxy *proxy = ctx;
    struct slice path = http_path(request);
    if (http_cors_refuse(cors_of(proxy), request)) {
        return;
    }
    if (slice_eq_str(path, "/metrics")) {
        reply_metrics(proxy, request);
    } else if (proxy->options.is_readonly && !slice_eq_str(http_method(request), "GET")) {
        http_reply(request, 501, NULL, 0, SLICE_EMPTY);
    } else if (slice_eq_str(http_method(request), "OPTIONS")) {
        reply(proxy, request, 200, NULL, SLICE_EMPTY);
    } else if (slice_eq_str(path, "/v2/config/local/proxy")) {
        reply_endpoints(proxy, request);
    } else {
        forward_request(proxy, request);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------------ */

/* Compatibility: clients are served after the first member list refresh, even if that has failed. */
static void on_first_refresh(void *ctx)
{
    struct v2_proxy *proxy = ctx;
    for (size_t i = 0; i < proxy->options.listener_count; i++) {
        http_server_take(proxy->server, proxy->options.listeners[i]);
        proxy->options.listeners[i] = NULL;
    }
    proxy->options.on_ready(proxy->options.ctx);
}

FALLIBLE v2_proxy_start(const struct v2_proxy_options *options, struct v2_proxy **out,
                        struct errbuf *why)
{
    struct env *env = options->members.env;
    struct v2_proxy *proxy = NEW(struct v2_proxy);
    const struct http_options http = {
        .grpc_off = true,
        .http_body_max = BODY_MAX,
        .on_request = on_request,
        .ctx = proxy,
    };
    proxy->options = *options;
    proxy->options.members.found = on_first_refresh;
    proxy->options.members.ctx = proxy;
    snprintf(proxy->via, sizeof(proxy->via), "1.1 etcd-%016" PRIx64, env_random_u64(env));
    arena_init(&proxy->arena);
    enum err err = v2_members_open(&proxy->options.members, &proxy->members, why);
    if (err != ERR_OK) {
        arena_fini(&proxy->arena);
        mem_free(proxy);
        return err;
    }
    proxy->metrics = metrics_new();
    proxy->http = http_client_new(env, options->members.loop);
    http_client_keep_idle(proxy->http, IDLE_CONNECTIONS_MAX);
    http_client_use_tls(proxy->http, options->tls);
    proxy->server = http_server_new(env, options->members.loop, &http);
    *out = proxy;
    return ERR_OK;
}

void v2_proxy_stop(struct v2_proxy *proxy, mono_ns deadline, void (*done)(void *ctx), void *ctx)
{
    http_server_stop(proxy->server, deadline, done, ctx);
}

void v2_proxy_free(struct v2_proxy **proxy_ptr)
{
    struct v2_proxy *proxy = *proxy_ptr;
    if (proxy == NULL) {
        return;
    }
    http_server_free(&proxy->server);
    v2_members_close(&proxy->members);
    http_client_free(&proxy->http);
    metrics_free(&proxy->metrics);
    arena_fini(&proxy->arena);
    mem_free(proxy);
    *proxy_ptr = NULL;
}
