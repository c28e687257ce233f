/* One-shot HTTP requests to a peer. Each of its URLs is tried in order until one responds. */
#include "peer/peers_priv.h"

struct peer_call {
    struct peers *peers;
    struct peer_request request; /* path, body and token are copies */
    char *path;
    struct buf body;
    struct buf token;
    char **urls;
    size_t url_count;
    size_t next_url;
    bool sends_cluster_id; /* false for a server that is not a peer, which may not have one yet */
    mono_ns deadline;
    struct http_call *call;
    struct timer timer; /* defers done() for an unknown peer or an oversized response */
    struct buf response;
    bool is_too_large;
    bool is_in_callback; /* done() is running, so peer_call_cancel() must not free the call */
    unsigned status;
    uint64_t cluster_id;
    peer_done_fn *done;
    void *ctx;
};

static void call_free(struct peer_call *call)
{
    timer_stop(call->peers->options.loop, &call->timer);
    http_call_cancel(&call->call);
    for (size_t i = 0; i < call->url_count; i++) {
        mem_free(call->urls[i]);
    }
    mem_free(call->urls);
    mem_free(call->path);
    buf_fini(&call->body);
    buf_fini(&call->token);
    buf_fini(&call->response);
    mem_free(call);
}

/* Calls done() and frees the call. `why` is NULL if a response has arrived. */
static void complete_call(struct peer_call *call, const char *why)
{
    struct peer_response response = {.why = why};
    if (why == NULL) {
        response = (struct peer_response){.status = call->status,
                                          .body = buf_slice(&call->response),
                                          .cluster_id = call->cluster_id};
    }
    call->is_in_callback = true;
    call->done(call->ctx, &response);
    call_free(call);
}

static void on_head(struct http_call *http, unsigned status, void *ctx)
{
    struct peer_call *call = ctx;
    struct slice cluster = SLICE_EMPTY;
    call->status = status;
    if (http_call_field(http, "X-Etcd-Cluster-Id", &cluster) &&
        slice_hex_to_u64(cluster, &call->cluster_id) != ERR_OK) {
        call->cluster_id = 0;
    }
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    struct peer_call *call = ctx;
    if (bytes.len > call->request.response_max - call->response.len) {
        /* The timer reports the failure, because the HTTP client is still parsing the response. */
        call->is_too_large = true;
        http_call_cancel(&call->call);
        timer_start(call->peers->options.loop, &call->timer, 0);
        return;
    }
    buf_append_slice(&call->response, bytes);
}

static void try_next_url(struct peer_call *call);

static void on_end(struct http_call *, enum err err, const char *why, void *ctx)
{
    struct peer_call *call = ctx;
    call->call = NULL;
    if (err == ERR_OK) {
        complete_call(call, NULL);
    } else if (call->next_url < call->url_count &&
               loop_now(call->peers->options.loop) < call->deadline) {
        try_next_url(call);
    } else {
        complete_call(call, why);
    }
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

static void try_next_url(struct peer_call *call)
{
    struct peers *peers = call->peers;
    struct http_field fields[3];
    size_t count = 0;
    if (call->sends_cluster_id) {
        fields[count++] =
            (struct http_field){SLICE("X-Etcd-Cluster-Id"), slice_str(peers->cluster_text)};
    }
    if (call->request.content_type != NULL) {
        fields[count++] =
            (struct http_field){SLICE("Content-Type"), slice_str(call->request.content_type)};
    }
    if (call->token.len > 0) {
        fields[count++] = (struct http_field){SLICE("Authorization"), buf_slice(&call->token)};
    }
    struct http_call_options options = {
        .url = call->urls[call->next_url++],
        .method = call->request.method,
        .path = call->path,
        .fields = fields,
        .field_count = count,
        .body = buf_slice(&call->body),
        .keep_alive = call->request.is_frequent,
        .connect_ns = peers__connect_timeout_ns(peers),
        .total_ns = call->deadline - loop_now(peers->options.loop),
        .handler = &handler,
        .ctx = call,
    };
    call->status = 0;
    call->cluster_id = 0;
    buf_reset(&call->response);
    call->call = http_call_start(peers->client, &options);
}

static void on_timer(struct timer *timer)
{
    struct peer_call *call = CONTAINER_OF(timer, struct peer_call, timer);
    complete_call(call, call->is_too_large ? "the peer's HTTP response exceeds the size limit"
                                           : "no such peer");
}

static struct peer_call *call_new(struct peers *peers, const char *const *urls, size_t url_count,
                                  const struct peer_request *request, peer_done_fn *done, void *ctx)
{
    struct peer_call *call = NEW(struct peer_call);
    call->peers = peers;
    call->request = *request;
    call->path = mem_strdup(request->path);
    if (request->body.data != NULL) {
        buf_reserve(&call->body, 1); /* distinguishes an empty body from none */
        buf_append_slice(&call->body, request->body);
    }
    buf_append_slice(&call->token, request->token);
    call->urls = mem_array(url_count, sizeof(*call->urls));
    for (; call->url_count < url_count; call->url_count++) {
        /* cppcheck-suppress nullPointer ; without urls the count is 0 */
        call->urls[call->url_count] = mem_strdup(urls[call->url_count]);
    }
    call->deadline = loop_now(peers->options.loop) + request->timeout_ns;
    call->done = done;
    call->ctx = ctx;
    timer_init(&call->timer, on_timer);
    return call;
}

struct peer_call *peers_call(struct peers *peers, raft_id id, const struct peer_request *request,
                             peer_done_fn *done, void *ctx)
{
    const struct peer *peer = peers__find(peers, id);
    if (peer == NULL) {
        struct peer_call *call = call_new(peers, NULL, 0, request, done, ctx);
        timer_start(peers->options.loop, &call->timer, 0);
        return call;
    }
    struct peer_call *call =
        call_new(peers, (const char *const *)peer->urls, peer->url_count, request, done, ctx);
    call->sends_cluster_id = true;
    try_next_url(call);
    return call;
}

struct peer_call *peers_call_url(struct peers *peers, const char *url,
                                 const struct peer_request *request, peer_done_fn *done, void *ctx)
{
    struct peer_call *call = call_new(peers, &url, 1, request, done, ctx);
    try_next_url(call);
    return call;
}

void peer_call_cancel(struct peer_call **call)
{
    if (*call != NULL && !(*call)->is_in_callback) {
        call_free(*call);
    }
    *call = NULL;
}
