#include "client/v2/client2.h"

#include "base/digest.h"
#include "base/mem.h"
#include "base/text/url.h"

struct endpoint {
    const char *url; /* scheme, host and the rest, as net/url prints it */
    const char *path;
};

struct client2 {
    struct env *env;
    struct client2_options options;
    struct arena endpoint_arena;
    struct endpoint *endpoints;
    size_t count;
    size_t pinned; /* index of the endpoint to try first: the last that responded */
    size_t call_count;
    struct buf authorization; /* value of the Authorization header; empty: none */
};

struct client2_call {
    struct client2 *client;
    struct arena arena; /* holds the request and error messages */
    struct client2_request request;
    /* The endpoints as they were when the call began. */
    struct endpoint *endpoints;
    size_t count;
    size_t first;
    size_t tried;
    mono_ns total_at;
    struct http_fetch *fetch;
    struct buf message; /* "client: ...; error #0: ..." of those that have failed */
    struct buf detail;  /* "error #0: ..." */
    const char *first_why;
    bool is_connection;
    bool is_in_callback;
    client2_done_fn *done;
    void *ctx;
};

/* ---- endpoints ------------------------------------------------------------------------------- */

static void shuffle(struct env *env, struct endpoint *items, size_t count)
{
    for (size_t i = count; i > 1; i--) {
        size_t other = (size_t)(env_random_u64(env) % i);
        struct endpoint kept = items[i - 1];
        items[i - 1] = items[other];
        items[other] = kept;
    }
}

FALLIBLE client2_set_endpoints(struct client2 *client, const char *const *urls, size_t count,
                               struct errbuf *why)
{
    struct arena arena;
    enum err err = count > 0 ? ERR_OK : errf(why, ERR_NOT_FOUND, "client: no endpoints available");
    arena_init(&arena);
    struct endpoint *endpoints = arena_alloc(&arena, count * sizeof(*endpoints));
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        struct url url;
        err = url_parse(&arena, slice_str(urls[i]), &url, why);
        if (err == ERR_OK) {
            endpoints[i] = (struct endpoint){.url = url.text, .path = url.path};
        }
    }
    if (err != ERR_OK) {
        arena_fini(&arena);
        return err;
    }
    shuffle(client->env, endpoints, count);
    arena_fini(&client->endpoint_arena);
    client->endpoint_arena = arena;
    client->endpoints = endpoints;
    client->count = count;
    client->pinned = 0;
    return ERR_OK;
}

size_t client2_endpoint_count(const struct client2 *client)
{
    return client->count;
}

const char *client2_endpoint(const struct client2 *client, size_t index)
{
    ASSERT(index < client->count);
    return client->endpoints[index].url;
}

/* ---- one endpoint ---------------------------------------------------------------------------- */

static void call_free(struct client2_call *call)
{
    ASSERT(call->client->call_count > 0);
    call->client->call_count--;
    http_fetch_cancel(&call->fetch);
    buf_fini(&call->message);
    buf_fini(&call->detail);
    arena_fini(&call->arena);
    mem_free(call);
}

static void complete_call(struct client2_call *call, const struct client2_response *response)
{
    call->is_in_callback = true;
    call->done(call->ctx, response);
    call_free(call);
}

static void try_next_endpoint(struct client2_call *call);

static size_t endpoint_index(const struct client2_call *call, size_t tried)
{
    return (call->first + tried) % call->count;
}

static void pin(struct client2_call *call, size_t index)
{
    if (index < call->client->count) {
        call->client->pinned = index;
    }
}

/* Fails a call after all endpoints have failed, or the only one that may be tried. */
static void give_up(struct client2_call *call)
{
    struct client2_response response = {.err = ERR_IO, .is_connection = call->is_connection};
    if (call->request.is_once) {
        response.why = call->first_why;
        pin(call, endpoint_index(call, call->tried));
    } else {
        response.why = buf_cstr(&call->message);
        response.detail = buf_cstr(&call->detail);
    }
    complete_call(call, &response);
}

/* Records the failure of one endpoint, and tries the next if that is allowed. */
static void fail(struct client2_call *call, const char *why, bool is_connection)
{
    if (call->tried == 1) {
        call->first_why = arena_strndup(&call->arena, why, strlen(why));
        buf_append_str(&call->message, "client: etcd cluster is unavailable or misconfigured");
    }
    buf_printf(&call->message, "; error #%zu: %s\n", call->tried - 1, why);
    buf_printf(&call->detail, "error #%zu: %s\n", call->tried - 1, why);
    call->is_connection = call->is_connection && is_connection;
    if (call->request.is_once || call->tried == call->count) {
        give_up(call);
    } else {
        try_next_endpoint(call);
    }
}

static const char *status_text(unsigned status)
{
    return status == 501   ? "Not Implemented"
           : status == 502 ? "Bad Gateway"
           : status == 504 ? "Gateway Timeout"
           : status == 505 ? "HTTP Version Not Supported"
                           : "";
}

static void on_server_error(struct client2_call *call, unsigned status)
{
    const char *url = call->endpoints[endpoint_index(call, call->tried - 1)].url;
    const char *why =
        status == 500 || status == 503
            ? arena_printf(&call->arena, "client: etcd member %s has no leader", url)
            : arena_printf(&call->arena, "client: etcd member %s returns server error [%s]", url,
                           status_text(status));
    fail(call, why, false);
}

/* Matches the text of Go's net.OpError for a dial or a read, which upstream etcdctl treats as a connection
 * error. */
static bool is_connection_failure(const char *why)
{
    return strncmp(why, "dial ", 5) == 0 || strncmp(why, "read ", 5) == 0;
}

static void on_failure(struct client2_call *call, const struct http_fetch_response *response)
{
    if (strcmp(response->why, HTTP_FETCH_TOTAL_TIMEOUT) == 0) {
        const struct client2_response late = {
            .err = ERR_TIMEOUT, .why = HTTP_FETCH_TOTAL_TIMEOUT, .is_connection = true};
        complete_call(call, &late);
        return;
    }
    const char *why = response->why;
    if (strcmp(why, HTTP_FETCH_HEADER_TIMEOUT) == 0) {
        why = arena_printf(&call->arena, "client: endpoint %s %s",
                           call->endpoints[endpoint_index(call, call->tried - 1)].url, why);
    }
    fail(call, why, is_connection_failure(why));
}

static void on_fetched(struct http_fetch *fetch, const struct http_fetch_response *response,
                       void *ctx)
{
    struct client2_call *call = ctx;
    struct slice index = SLICE_EMPTY;
    http_fetch_cancel(&call->fetch);
    if (response->err != ERR_OK) {
        on_failure(call, response);
    } else if (response->status / 100 == 5) {
        on_server_error(call, response->status);
    } else {
        struct client2_response whole = {.status = response->status, .body = response->body};
        if (http_fetch_field(fetch, "X-Etcd-Index", &index) &&
            slice_to_u64(index, &whole.index) != ERR_OK) {
            whole.index = 0;
        }
        pin(call, endpoint_index(call, call->tried - 1));
        complete_call(call, &whole);
    }
}

static void on_send(const char *url, void *ctx)
{
    struct client2_call *call = ctx;
    const struct client2_options *options = &call->client->options;
    if (options->trace != NULL) {
        options->trace(options->trace_ctx, call->request.method, url, call->request.body);
    }
}

/* Returns the request target: the endpoint's path, the request's path and the query, as in
 * "/v2/keys/a%20b?recursive=true". */
static const char *make_target(struct client2_call *call, const struct endpoint *endpoint)
{
    struct buf target = {0};
    const char *path = arena_printf(&call->arena, "%s%s", endpoint->path, call->request.path);
    http_path_escape(http_path_clean(slice_str(path), &call->arena), &target);
    if (call->request.query[0] != 0) {
        buf_printf(&target, "?%s", call->request.query);
    }
    const char *copy = arena_strndup(&call->arena, buf_cstr(&target), target.len);
    buf_fini(&target);
    return copy;
}

static void try_next_endpoint(struct client2_call *call)
{
    const struct client2_options *options = &call->client->options;
    const struct endpoint *endpoint = &call->endpoints[endpoint_index(call, call->tried++)];
    struct http_field fields[2];
    size_t field_count = 0;
    if (call->request.content_type != NULL) {
        fields[field_count++] =
            (struct http_field){SLICE("Content-Type"), slice_str(call->request.content_type)};
    }
    if (call->client->authorization.len > 0) {
        fields[field_count++] =
            (struct http_field){SLICE("Authorization"), buf_slice(&call->client->authorization)};
    }
    mono_ns now = loop_now(http_client_loop(options->http));
    const char *host = strstr(endpoint->url, "://");
    size_t server_len = host == NULL
                            ? strlen(endpoint->url)
                            : (size_t)(host + 3 - endpoint->url) + strcspn(host + 3, "/?#");
    const struct http_fetch_options fetch = {
        .url = arena_strndup(&call->arena, endpoint->url, server_len),
        .method = call->request.method,
        .target = make_target(call, endpoint),
        .fields = fields,
        .field_count = field_count,
        .body = call->request.body,
        .response_max = options->response_max,
        .connect_ns = options->connect_ns,
        .head_ns = call->request.is_long_poll ? 0 : options->head_ns,
        .total_ns = call->total_at == UINT64_MAX ? 0
                    : call->total_at > now       ? call->total_at - now
                                                 : 1,
        .done = on_fetched,
        .sends = on_send,
        .ctx = call,
    };
    call->fetch = http_fetch_start(options->http, &fetch);
}

/* ---- calls ----------------------------------------------------------------------------------- */

static const char *copy(struct arena *arena, const char *text)
{
    return text == NULL ? NULL : arena_strndup(arena, text, strlen(text));
}

struct client2_call *client2_start(struct client2 *client, const struct client2_request *request,
                                   client2_done_fn *done, void *ctx)
{
    ASSERT(client->count > 0);
    struct client2_call *call = NEW(struct client2_call);
    mono_ns now = loop_now(http_client_loop(client->options.http));
    call->client = client;
    client->call_count++;
    arena_init(&call->arena);
    call->request = *request;
    call->request.method = copy(&call->arena, request->method);
    call->request.path = copy(&call->arena, request->path);
    call->request.query = copy(&call->arena, request->query);
    call->request.content_type = copy(&call->arena, request->content_type);
    if (request->body.data != NULL) {
        call->request.body = slice_of(
            arena_dup(&call->arena, request->body.data, request->body.len), request->body.len);
    }
    call->endpoints = arena_alloc(&call->arena, client->count * sizeof(*call->endpoints));
    for (; call->count < client->count; call->count++) {
        call->endpoints[call->count] =
            (struct endpoint){.url = copy(&call->arena, client->endpoints[call->count].url),
                              .path = copy(&call->arena, client->endpoints[call->count].path)};
    }
    call->first = client->pinned;
    call->total_at = request->total_ns == 0 ? UINT64_MAX : now + request->total_ns;
    call->is_connection = true;
    call->done = done;
    call->ctx = ctx;
    try_next_endpoint(call);
    return call;
}

void client2_cancel(struct client2_call **call)
{
    if (*call != NULL && !(*call)->is_in_callback) {
        call_free(*call);
    }
    *call = NULL;
}

/* ---- the client ------------------------------------------------------------------------------ */

struct client2 *client2_new(struct env *env, const struct client2_options *options)
{
    struct client2 *client = NEW(struct client2);
    client->env = env;
    client->options = *options;
    arena_init(&client->endpoint_arena);
    if (options->username != NULL && options->username[0] != 0) {
        struct buf user = {0};
        buf_printf(&user, "%s:%s", options->username, options->password);
        buf_append_str(&client->authorization, "Basic ");
        base64_encode(buf_slice(&user), &client->authorization);
        buf_fini(&user);
    }
    client->options.username = NULL;
    client->options.password = NULL;
    return client;
}

void client2_free(struct client2 **client)
{
    if (*client != NULL) {
        ASSERT((*client)->call_count == 0);
        buf_fini(&(*client)->authorization);
        arena_fini(&(*client)->endpoint_arena);
        mem_free(*client);
        *client = NULL;
    }
}
