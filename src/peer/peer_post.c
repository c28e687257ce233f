/* The pipeline: each message is the body of a POST /raft. Up to four are in flight, so they may be reordered. It
 * is used while there is no stream, as for the first messages to a peer, and for responses to a remote
 * (peers.h).
 *
 * A request fails after the read timeout, like a stream; upstream waits for as long as TCP does. */
#include "codec/http/http1.h"
#include "peer/peers_priv.h"

#define RESPONSE_LEN_MAX 256

struct post {
    struct list link; /* posts->waiting, then posts->running */
    struct peer *peer;
    struct http_call *call;
    struct buf body;
    struct buf response;
    size_t url;          /* index of the peer URL that was used */
    unsigned status;     /* 0: no response */
    uint64_t cluster_id; /* of the response */
};

static void post_free(struct post *post)
{
    list_del(&post->link);
    post->peer->posts.bytes -= post->body.len;
    buf_fini(&post->body);
    buf_fini(&post->response);
    mem_free(post);
}

static void start_next(struct peer *peer);

static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct post *post = ctx;
    post->status = status;
    post->cluster_id = peers__response_cluster_id(call);
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    struct post *post = ctx;
    size_t room = RESPONSE_LEN_MAX - post->response.len;
    buf_append(&post->response, bytes.data, MIN(bytes.len, room));
}

/* Logs a response with status 412. Compatibility: supervisors match upstream's messages exactly. */
void peers__log_precondition_failed(const struct peers *peers, raft_id to, uint64_t cluster_id,
                                    struct slice body)
{
    struct slice text;
    slice_split(body, '\n', &text);
    if (slice_eq_str(text, "cluster ID mismatch")) {
        LOG_ERROR(&peers->log, "request sent was ignored due to cluster ID mismatch",
                  log_hex("remote-peer-id", to), log_hex("remote-peer-cluster-id", cluster_id),
                  log_str("local-member-cluster-id", peers->cluster_text));
    } else {
        LOG_ERROR(&peers->log, "request sent was ignored by peer", log_hex("remote-peer-id", to),
                  log_slice("error", text));
    }
}

/* Sets `why` for a failed POST, and logs status 412. Source: rafthttp's checkPostResponse. */
static void describe_failure(struct post *post, const char *error, struct errbuf *why)
{
    struct peers *peers = post->peer->peers;
    struct slice text = buf_slice(&post->response);
    if (post->status == 0) {
        errf(why, ERR_IO, "%s", error);
    } else if (post->status == 403) {
        errf(why, ERR_INVALID, "the member has been permanently removed from the cluster");
    } else if (post->status == 412) {
        if (text.len > 0 && text.data[text.len - 1] == '\n') {
            text.len--;
        }
        errf(why, ERR_INVALID, "%.*s", (int)text.len, (const char *)text.data);
        peers__log_precondition_failed(peers, post->peer->id, post->cluster_id, text);
    } else {
        errf(why, ERR_INVALID, "unexpected http status %s while posting to \"/raft\"",
             http1_status_text(post->status));
    }
}

static bool has_both_streams(const struct peer *peer)
{
    for (unsigned kind = 0; kind < PEER_STREAM_COUNT; kind++) {
        if (peer->out[kind].request == NULL) {
            return false;
        }
    }
    return true;
}

static void on_end(struct http_call *, enum err err, const char *error, void *ctx)
{
    struct post *post = ctx;
    struct peer *peer = post->peer;
    bool is_sent = err == ERR_OK && post->status == 204;
    bool was_removed = post->status == 403; /* This member was removed from the cluster. */
    if (is_sent) {
        peer->posts.is_peer_down = false;
        peer__activate(peer);
        metric_add(peer->metrics->sent_bytes, (double)post->body.len);
    } else {
        struct errbuf why;
        describe_failure(post, error, &why);
        peer__url_failed(peer, post->url);
        /* While both streams are open, the failure is ignored: the request may have gone to the peer's previous
         * process, and the streams report failures of the current one. A report would only make Raft resend the
         * entries in flight on them, which the peer rejects anyway if it lacks the posted ones. */
        if (!has_both_streams(peer)) {
            peer__deactivate(peer, "write", "pipeline", why.text);
            peer->posts.is_peer_down = true;
            peer__mark_unreachable(peer);
        }
        metric_add(peer->metrics->sent_failures, 1);
    }
    peer->posts.running_count--;
    post_free(post);
    start_next(peer);
    if (peer->posts.waiting_count == 0) {
        peer__report_drained(peer);
    }
    if (was_removed) {
        peer__report_removed(peer);
    }
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

static void start_post(struct post *post)
{
    struct peer *peer = post->peer;
    struct peers *peers = peer->peers;
    struct http_field fields[PEER_FIELDS_MAX];
    size_t count = peers__common_headers(peers, fields);
    fields[count++] = (struct http_field){SLICE("Content-Type"), SLICE("application/protobuf")};
    post->url = peer->url;
    struct http_call_options options = {
        .url = peer->urls[peer->url],
        .method = "POST",
        .path = "/raft",
        .fields = fields,
        .field_count = count,
        .body = buf_slice(&post->body),
        /* Keep the connection alive if this member can dial the peer. If the peer cannot dial back, as behind a
         * firewall, the pipeline carries all messages for long, and a TLS handshake for each would saturate both
         * members. */
        .keep_alive = peers_streams(peers, peer->id).is_dialed,
        .connect_ns = peers__connect_timeout_ns(peers),
        .silence_ns = peers->options.read_timeout_ns,
        .handler = &handler,
        .ctx = post,
    };
    post->call = http_call_start(peers->client, &options);
}

static void start_next(struct peer *peer)
{
    struct peer_posts *posts = &peer->posts;
    while (posts->running_count < PEER_POSTS_MAX && posts->waiting_count > 0) {
        struct post *post = CONTAINER_OF(list_pop(&posts->waiting), struct post, link);
        posts->waiting_count--;
        posts->running_count++;
        list_add_tail(&posts->running, &post->link);
        start_post(post);
    }
}

/* Queues a message. Returns false, and drops it, if the queue is full. */
bool peer_posts__send(struct peer *peer, const struct raft_message *message)
{
    struct peer_posts *posts = &peer->posts;
    if (posts->waiting_count == PEER_POSTS_QUEUED || posts->bytes > PEER_QUEUE_BYTES_MAX) {
        return false;
    }
    struct post *post = NEW(struct post);
    post->peer = peer;
    peer_encode_bare(message, &post->body);
    list_add_tail(&posts->waiting, &post->link);
    posts->waiting_count++;
    posts->bytes += post->body.len;
    start_next(peer);
    return true;
}

void peer_posts__init(struct peer *peer)
{
    list_init(&peer->posts.waiting);
    list_init(&peer->posts.running);
}

void peer_posts__stop(struct peer *peer)
{
    struct peer_posts *posts = &peer->posts;
    while (!list_empty(&posts->waiting)) {
        post_free(CONTAINER_OF(posts->waiting.next, struct post, link));
    }
    while (!list_empty(&posts->running)) {
        struct post *post = CONTAINER_OF(posts->running.next, struct post, link);
        http_call_cancel(&post->call);
        post_free(post);
    }
    posts->waiting_count = 0;
    posts->running_count = 0;
}
