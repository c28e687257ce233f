/* Short questions: a request to one URL after the other, until somebody answers. */
#include "peer/peers_priv.h"

struct peer_call {
    struct peers *peers;
    struct peer_request question; /* path, body and token are copies */
    char *path;
    struct buf body;
    struct buf token;
    char **urls;
    size_t url_count;
    size_t next_url;
    bool is_of_cluster; /* else whom we ask may not know its cluster yet */
    mono_ns deadline;
    struct http_call *call;
    struct timer timer; /* for what is known to fail */
    struct buf answer;
    bool is_too_large;
    bool is_telling; /* done() runs */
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
    buf_fini(&call->answer);
    mem_free(call);
}

static void tell(struct peer_call *call, const char *why)
{
    struct peer_response answer = {.why = why};
    if (why == NULL) {
        answer = (struct peer_response){.status = call->status,
                                        .body = buf_slice(&call->answer),
                                        .cluster_id = call->cluster_id};
    }
    call->is_telling = true;
    call->done(call->ctx, &answer);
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
    if (bytes.len > call->question.response_max - call->answer.len) {
        /* It is told from the timer: here the answer is being read. */
        call->is_too_large = true;
        http_call_cancel(&call->call);
        timer_start(call->peers->options.loop, &call->timer, 0);
        return;
    }
    buf_append_slice(&call->answer, bytes);
}

static void ask_next(struct peer_call *call);

static void on_end(struct http_call *, enum err err, const char *why, void *ctx)
{
    struct peer_call *call = ctx;
    call->call = NULL;
    if (err == ERR_OK) {
        tell(call, NULL);
    } else if (call->next_url < call->url_count &&
               loop_now(call->peers->options.loop) < call->deadline) {
        ask_next(call);
    } else {
        tell(call, why);
    }
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

static void ask_next(struct peer_call *call)
{
    struct peers *peers = call->peers;
    struct http_field fields[3];
    size_t count = 0;
    if (call->is_of_cluster) {
        fields[count++] =
            (struct http_field){SLICE("X-Etcd-Cluster-Id"), slice_str(peers->cluster_text)};
    }
    if (call->question.content_type != NULL) {
        fields[count++] =
            (struct http_field){SLICE("Content-Type"), slice_str(call->question.content_type)};
    }
    if (call->token.len > 0) {
        fields[count++] = (struct http_field){SLICE("Authorization"), buf_slice(&call->token)};
    }
    struct http_call_options options = {
        .url = call->urls[call->next_url++],
        .method = call->question.method,
        .path = call->path,
        .fields = fields,
        .field_count = count,
        .body = buf_slice(&call->body),
        .keeps = call->question.is_frequent,
        .connect_ns = peers__dial_ns(peers),
        .total_ns = call->deadline - loop_now(peers->options.loop),
        .handler = &handler,
        .ctx = call,
    };
    call->status = 0;
    call->cluster_id = 0;
    buf_reset(&call->answer);
    call->call = http_call_start(peers->client, &options);
}

static void on_timer(struct timer *timer)
{
    struct peer_call *call = CONTAINER_OF(timer, struct peer_call, timer);
    tell(call,
         call->is_too_large ? "the peer's HTTP response exceeds the size limit" : "no such peer");
}

static struct peer_call *ask(struct peers *peers, const char *const *urls, size_t url_count,
                             const struct peer_request *question, peer_done_fn *done, void *ctx)
{
    struct peer_call *call = NEW(struct peer_call);
    call->peers = peers;
    call->question = *question;
    call->path = mem_strdup(question->path);
    if (question->body.data != NULL) {
        buf_reserve(&call->body, 1); /* an empty body is one, too */
        buf_append_slice(&call->body, question->body);
    }
    buf_append_slice(&call->token, question->token);
    call->urls = mem_array(url_count, sizeof(*call->urls));
    for (; call->url_count < url_count; call->url_count++) {
        /* cppcheck-suppress nullPointer ; without urls the count is 0 */
        call->urls[call->url_count] = mem_strdup(urls[call->url_count]);
    }
    call->deadline = loop_now(peers->options.loop) + question->timeout_ns;
    call->done = done;
    call->ctx = ctx;
    timer_init(&call->timer, on_timer);
    return call;
}

struct peer_call *peers_call(struct peers *peers, raft_id id, const struct peer_request *question,
                             peer_done_fn *done, void *ctx)
{
    const struct peer *peer = peers__find(peers, id);
    if (peer == NULL) {
        struct peer_call *call = ask(peers, NULL, 0, question, done, ctx);
        timer_start(peers->options.loop, &call->timer, 0);
        return call;
    }
    struct peer_call *call =
        ask(peers, (const char *const *)peer->urls, peer->url_count, question, done, ctx);
    call->is_of_cluster = true;
    ask_next(call);
    return call;
}

struct peer_call *peers_call_url(struct peers *peers, const char *url,
                                 const struct peer_request *question, peer_done_fn *done, void *ctx)
{
    struct peer_call *call = ask(peers, &url, 1, question, done, ctx);
    ask_next(call);
    return call;
}

void peer_call_cancel(struct peer_call **call)
{
    if (*call != NULL && !(*call)->is_telling) {
        call_free(*call);
    }
    *call = NULL;
}
