/* A fetch makes one http_call, and another for each redirect. Its timer has two uses: while `call` is set, it is
 * the timeout for the response header; while `call` is NULL, it reports `failure`. */
#include "net/client/http_fetch.h"

#include "base/mem.h"

struct http_fetch {
    struct http_client *client;
    struct loop *loop;
    struct arena arena;                /* holds the copies that `options` points to */
    struct http_fetch_options options; /* with url and target of the latest redirect */
    struct http_call *call;            /* NULL: the timer will report `failure` */
    struct timer timer;
    mono_ns header_deadline; /* the deadline for the final response header; UINT64_MAX: none */
    mono_ns total_deadline;  /* the deadline for the whole fetch; UINT64_MAX: none */
    struct buf body;
    struct http_fetch_response response; /* filled in from the response header */
    unsigned redirects;
    struct http_fetch_response failure; /* the error that the timer reports */
    bool is_in_callback;                /* done() is running, so a cancel must not free the fetch */
};

static const char *copy_text(struct arena *arena, const char *text)
{
    return arena_strndup(arena, text, strlen(text));
}

static struct slice copy_slice(struct arena *arena, struct slice text)
{
    return text.data == NULL ? text : slice_of(arena_dup(arena, text.data, text.len), text.len);
}

static void fetch_free(struct http_fetch *fetch)
{
    timer_stop(fetch->loop, &fetch->timer);
    http_call_cancel(&fetch->call);
    buf_fini(&fetch->body);
    arena_fini(&fetch->arena);
    mem_free(fetch);
}

static void report_and_free(struct http_fetch *fetch, const struct http_fetch_response *response)
{
    fetch->is_in_callback = true;
    fetch->options.done(fetch, response, fetch->options.ctx);
    fetch_free(fetch);
}

/* Fails the fetch. The timer reports it, so that done() never runs while a response is being read or a call started. */
static void fail_later(struct http_fetch *fetch, enum err err, const char *why)
{
    http_call_cancel(&fetch->call);
    fetch->failure = (struct http_fetch_response){.err = err, .why = why};
    timer_start(fetch->loop, &fetch->timer, loop_now(fetch->loop));
}

/* ---- redirects ------------------------------------------------------------------------------- */

/* Sets the URL and the target from a Location: "http://host:port/path?query#fragment", or "/path?query" on the same
 * server. */
static void set_location(struct http_fetch *fetch, struct slice location)
{
    struct http_fetch_options *options = &fetch->options;
    const char *text = arena_strndup(&fetch->arena, (const char *)location.data, location.len);
    const char *host = strstr(text, "://");
    const char *target = text;
    if (host != NULL && text[0] != '/') {
        target = host + 3 + strcspn(host + 3, "/?#");
        options->url = arena_strndup(&fetch->arena, text, (size_t)(target - text));
    } else if (text[0] != '/') {
        options->url = text; /* an invalid URL, which the call will report */
        target = "/";
    }
    options->target = arena_printf(&fetch->arena, "%s%.*s", target[0] == '/' ? "" : "/",
                                   (int)strcspn(target, "#"), target);
}

static void send_request(struct http_fetch *fetch);

static bool is_redirect(const struct http_fetch *fetch)
{
    return fetch->response.status / 100 == 3 && !fetch->options.ignores_redirects;
}

static void redirect(struct http_fetch *fetch)
{
    struct slice location;
    if (!http_call_field(fetch->call, "Location", &location) || location.len == 0) {
        fail_later(fetch, ERR_INVALID, "location header not set");
    } else if (++fetch->redirects > HTTP_FETCH_REDIRECTS_MAX) {
        fail_later(fetch, ERR_INVALID, "client: too many redirects");
    } else {
        set_location(fetch, location);
        send_request(fetch);
    }
}

/* ---- the call -------------------------------------------------------------------------------- */

static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct http_fetch *fetch = ctx;
    fetch->response =
        (struct http_fetch_response){.status = status,
                                     .certificate_expiry = http_call_certificate_expiry(call),
                                     .head_at = loop_now(fetch->loop)};
    if (!is_redirect(fetch)) {
        timer_stop(fetch->loop, &fetch->timer);
    }
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    struct http_fetch *fetch = ctx;
    if (bytes.len > fetch->options.response_max - fetch->body.len) {
        fail_later(fetch, ERR_TOO_LARGE, "the HTTP response body exceeds the size limit");
    } else {
        buf_append_slice(&fetch->body, bytes);
    }
}

static void on_end(struct http_call *, enum err err, const char *why, void *ctx)
{
    struct http_fetch *fetch = ctx;
    if (err == ERR_OK && is_redirect(fetch)) {
        redirect(fetch);
        return;
    }
    fetch->response.err = err;
    fetch->response.why = why;
    fetch->response.body = buf_slice(&fetch->body);
    report_and_free(fetch, &fetch->response);
}

static void on_timer(struct timer *timer)
{
    struct http_fetch *fetch = CONTAINER_OF(timer, struct http_fetch, timer);
    if (fetch->call != NULL) {
        http_call_cancel(&fetch->call);
        fetch->failure =
            (struct http_fetch_response){.err = ERR_TIMEOUT, .why = HTTP_FETCH_HEADER_TIMEOUT};
    }
    report_and_free(fetch, &fetch->failure);
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

static void send_request(struct http_fetch *fetch)
{
    const struct http_fetch_options *options = &fetch->options;
    mono_ns now = loop_now(fetch->loop);
    if (fetch->total_deadline <= now) {
        fail_later(fetch, ERR_TIMEOUT, HTTP_FETCH_TOTAL_TIMEOUT);
        return;
    }
    if (options->sends != NULL) {
        struct buf url = {0};
        buf_printf(&url, "%s%s", options->url, options->target);
        options->sends(buf_cstr(&url), options->ctx);
        buf_fini(&url);
    }
    struct http_call_options call = {
        .url = options->url,
        .method = options->method,
        .path = options->target,
        .fields = options->fields,
        .field_count = options->field_count,
        .body = options->body,
        .keep_alive = options->keep_alive,
        .connect_ns = options->connect_ns,
        .total_ns = fetch->total_deadline == UINT64_MAX ? 0 : fetch->total_deadline - now,
        .handler = &handler,
        .ctx = fetch,
    };
    fetch->response.status = 0;
    buf_reset(&fetch->body);
    fetch->call = http_call_start(fetch->client, &call);
    if (fetch->header_deadline != UINT64_MAX) {
        timer_start(fetch->loop, &fetch->timer, fetch->header_deadline);
    }
}

struct http_fetch *http_fetch_start(struct http_client *client,
                                    const struct http_fetch_options *options)
{
    struct http_fetch *fetch = NEW(struct http_fetch);
    struct arena *arena = &fetch->arena;
    fetch->client = client;
    fetch->loop = http_client_loop(client);
    fetch->options = *options;
    arena_init(arena);
    timer_init(&fetch->timer, on_timer);
    struct http_field *fields = arena_alloc(arena, options->field_count * sizeof(*fields));
    for (size_t i = 0; i < options->field_count; i++) {
        fields[i] = (struct http_field){copy_slice(arena, options->fields[i].name),
                                        copy_slice(arena, options->fields[i].value)};
    }
    fetch->options.fields = fields;
    fetch->options.url = copy_text(arena, options->url);
    fetch->options.method = copy_text(arena, options->method);
    fetch->options.target = copy_text(arena, options->target);
    fetch->options.body = copy_slice(arena, options->body);
    mono_ns now = loop_now(fetch->loop);
    fetch->header_deadline = options->head_ns == 0 ? UINT64_MAX : now + options->head_ns;
    fetch->total_deadline = options->total_ns == 0 ? UINT64_MAX : now + options->total_ns;
    send_request(fetch);
    return fetch;
}

void http_fetch_cancel(struct http_fetch **fetch)
{
    if (*fetch != NULL && !(*fetch)->is_in_callback) {
        fetch_free(*fetch);
    }
    *fetch = NULL;
}

bool http_fetch_field(const struct http_fetch *fetch, const char *name, struct slice *out)
{
    return fetch->call != NULL && http_call_field(fetch->call, name, out);
}
