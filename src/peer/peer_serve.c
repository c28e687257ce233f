/* Serves the requests of other members at the peer port:
 *
 *   GET  /raft/stream/{msgapp,message}/<id>   opens a stream, on which this member then sends (peer_out.c)
 *   POST /raft                                one message of the peer's pipeline
 *   POST /raft/snapshot                       a snapshot; a GET returns the offset to resume at (peer_snapshot_in.c)
 *        /raft/probing                        a health probe (peer_probe.c)
 *
 * Source: rafthttp's http.go: the order of the checks, the statuses, the texts. */
#include "peer/peers_priv.h"

/* The limit for all POST /raft bodies that are being received at the same time. */
#define INBOUND_BYTES_MAX PEERS_BODY_MAX
/* The oldest version whose members are understood. */
#define MIN_MAJOR 3
#define MIN_MINOR 0

/* A POST /raft whose body is still being received. */
struct inbound {
    struct list link;
    struct peers *peers;
    struct http_request *request;
    struct buf body;
};

/* ---- responses --------------------------------------------------------------------------------- */

void peers__reply_error(const struct peers *peers, struct http_request *request, unsigned status,
                        const char *text)
{
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")},
        {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
        {SLICE("X-Etcd-Cluster-Id"), slice_str(peers->cluster_text)},
        {SLICE("X-Server-Version"), slice_str(peers->options.version)},
    };
    const char *body = arena_printf(http_arena(request), "%s\n", text);
    /* Only the response to a GET, such as a stream request, has the last field, X-Server-Version. */
    bool is_stream = slice_eq_str(http_method(request), "GET");
    http_reply(request, status, fields, is_stream ? 4 : 3, slice_str(body));
}

/* Responds with status 410, which tells the sender that it was removed from the cluster, and makes it stop. */
static void reject_removed_sender(const struct peers *peers, struct http_request *request,
                                  raft_id from)
{
    LOG_WARN(&peers->log, "rejected stream from remote peer because it was removed",
             log_str("local-member-id", peers->id_text), log_hex("remote-peer-id-from", from));
    peers__reply_error(peers, request, 410, "removed member");
}

/* Returns true if the request has this method. Otherwise it responds with status 405. */
static bool require_method(struct http_request *request, const char *method)
{
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")},
        {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
        {SLICE("Allow"), slice_str(method)},
    };
    if (slice_eq_str(http_method(request), method)) {
        return true;
    }
    http_reply(request, 405, fields, ARRAY_LEN(fields), SLICE("Method Not Allowed\n"));
    return false;
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* Reads a version header. A missing one means etcd 2.0. */
static FALLIBLE version_field(const struct http_request *request, const char *name,
                              struct version *out)
{
    struct slice text = SLICE_EMPTY;
    if (!http_header(request, name, &text) || text.len == 0) {
        *out = (struct version){.major = 2};
        return ERR_OK;
    }
    return version_read(text, out);
}

static bool is_compatible(const struct peers *peers, const struct http_request *request)
{
    const struct version oldest = {.major = MIN_MAJOR, .minor = MIN_MINOR};
    struct version ours;
    struct version theirs;
    struct version min_cluster;
    return version_read(slice_str(peers->options.version), &ours) == ERR_OK &&
           version_field(request, "X-Server-Version", &theirs) == ERR_OK &&
           version_field(request, "X-Min-Cluster-Version", &min_cluster) == ERR_OK &&
           version_cmp(theirs, oldest) >= 0 && version_cmp(min_cluster, ours) <= 0;
}

/* Returns true if the sender's version is compatible and its cluster ID matches. Otherwise it rejects the
 * request. */
static bool require_same_cluster(struct peers *peers, struct http_request *request)
{
    struct slice from = SLICE_EMPTY;
    struct slice version = SLICE_EMPTY;
    struct slice cluster = SLICE_EMPTY;
    http_header(request, "X-Server-From", &from);
    http_header(request, "X-Server-Version", &version);
    http_header(request, "X-Etcd-Cluster-ID", &cluster);
    if (!is_compatible(peers, request)) {
        LOG_WARN(&peers->log, "failed version compatibility check",
                 log_str("local-member-id", peers->id_text),
                 log_str("local-member-cluster-id", peers->cluster_text),
                 log_str("local-member-server-version", peers->options.version),
                 log_slice("remote-peer-server-name", from),
                 log_slice("remote-peer-server-version", version));
        peers__reply_error(peers, request, 412, "incompatible version");
        return false;
    }
    if (!slice_eq_str(cluster, peers->cluster_text)) {
        LOG_WARN(&peers->log, "request cluster ID mismatch",
                 log_str("local-member-id", peers->id_text),
                 log_str("local-member-cluster-id", peers->cluster_text),
                 log_slice("remote-peer-server-name", from),
                 log_slice("remote-peer-server-version", version),
                 log_slice("remote-peer-cluster-id", cluster));
        peers__reply_error(peers, request, 412, "cluster ID mismatch");
        return false;
    }
    return true;
}

/* Registers a sender that is not in the local membership yet (a remote, see peers.h), so that it can get responses. */
static void remember_remote(struct peers *peers, struct http_request *request, raft_id from)
{
    struct slice urls = SLICE_EMPTY;
    if (http_header(request, "X-PeerURLs", &urls) && urls.len > 0) {
        peers__add_remote(peers, from, urls);
    }
}

/* Determines from a stream request which implementation the peer runs. An etcd.c that does not send
 * PEER_UPSTREAM_FIELD predates protocol numbers, and is refused. Only its stream request reveals that, because its
 * responses look like upstream's. */
static struct peer_release release_of_dial(const struct http_request *request)
{
    struct slice value;
    if (!http_header(request, PEER_PROGRAM_FIELD, &value) || !slice_eq_str(value, PEER_PROGRAM)) {
        return (struct peer_release){.family = PEER_UPSTREAM};
    }
    if (!http_header(request, PEER_UPSTREAM_FIELD, &value)) {
        return (struct peer_release){.family = PEER_REFUSED};
    }
    struct peer_release release = {.family = PEER_ETCDC};
    release.has_priority = http_header(request, PEER_PRIORITY_FIELD, &value) &&
                           slice_to_u64(value, &release.leader_priority) == ERR_OK;
    return release;
}

/* Updates the peer's recorded release from the request. `dialed` is NULL unless it is a stream request. */
static void identify_sender(struct peer *peer, const struct peer_release *dialed,
                            const struct http_request *request)
{
    struct slice version = SLICE_EMPTY;
    struct slice upstream = SLICE_EMPTY;
    http_header(request, "X-Server-Version", &version);
    http_header(request, PEER_UPSTREAM_FIELD, &upstream);
    peer__identify(peer, dialed, version, upstream);
}

/* ---- streams --------------------------------------------------------------------------------- */

static bool parse_stream_kind(struct slice name, enum peer_stream_kind *out)
{
    *out = slice_eq_str(name, "msgapp") ? PEER_STREAM_MSGAPP : PEER_STREAM_MESSAGE;
    return *out == PEER_STREAM_MSGAPP || slice_eq_str(name, "message");
}

/* `path` is the part after "/raft/stream/", such as "msgapp/<id>". */
static void serve_stream(struct peers *peers, struct http_request *request, struct slice path)
{
    const struct peers_hooks *hooks = &peers->options.hooks;
    enum peer_stream_kind kind;
    raft_id from;
    struct slice name;
    struct slice to = SLICE_EMPTY;
    if (!require_method(request, "GET") || !require_same_cluster(peers, request)) {
        return;
    }
    struct slice id = slice_split(path, '/', &name);
    if (id.data == NULL || !parse_stream_kind(name, &kind) ||
        memchr(id.data, '/', id.len) != NULL) {
        peers__reply_error(peers, request, 404, "invalid path");
        return;
    }
    if (slice_hex_to_u64(id, &from) != ERR_OK) {
        LOG_WARN(&peers->log, "failed to parse path into ID",
                 log_str("local-member-id", peers->id_text), log_slice("path", id));
        peers__reply_error(peers, request, 404, "invalid from");
        return;
    }
    if (hooks->is_removed(hooks->ctx, from)) {
        reject_removed_sender(peers, request, from);
        return;
    }
    remember_remote(peers, request, from);
    struct peer *peer = peers__find(peers, from);
    if (peer == NULL) {
        LOG_WARN(&peers->log, "failed to find remote peer in cluster",
                 log_str("local-member-id", peers->id_text), log_hex("remote-peer-id-from", from),
                 log_str("cluster-id", peers->cluster_text));
        peers__reply_error(peers, request, 404, "error sender not found");
        return;
    }
    if (!http_header(request, "X-Raft-To", &to) || !slice_eq_str(to, peers->id_text)) {
        LOG_WARN(&peers->log, "ignored streaming request; ID mismatch",
                 log_str("local-member-id", peers->id_text), log_slice("remote-peer-id-header", to),
                 log_hex("remote-peer-id-from", from), log_str("cluster-id", peers->cluster_text));
        peers__reply_error(peers, request, 412, "to field mismatch");
        return;
    }
    const struct peer_release dialed = release_of_dial(request);
    struct slice text;
    uint64_t protocol = 0;
    if (http_header(request, PEER_PROTOCOL_FIELD, &text) &&
        slice_to_u64(text, &protocol) == ERR_OK) {
        peer->is_outdated = protocol < PEER_PROTOCOL_MIN;
    }
    identify_sender(peer, &dialed, request);
    if (peer->release.family == PEER_REFUSED) {
        peers__reply_error(peers, request, 412, PEER_REFUSED_TEXT);
        return;
    }
    peer_out__attach(&peer->out[kind], request);
}

/* ---- the pipeline ---------------------------------------------------------------------------- */

/* The context of on_message(). */
struct delivery {
    struct peers *peers;
    const struct http_request *request;
    bool is_accepted;
};

static void on_message(void *ctx, const struct raft_message *message, size_t len)
{
    struct delivery *delivery = ctx;
    struct peers *peers = delivery->peers;
    struct peer *peer = peers__find(peers, message->from);
    if (peer != NULL) {
        metric_add(peer->metrics->received_bytes, (double)len);
        /* Identify the peer only if it sent the request itself: in a forwarded proposal, `from` is the origin. */
        struct slice sender;
        if (http_header(delivery->request, "X-Server-From", &sender) &&
            slice_eq_str(sender, peer->id_text)) {
            identify_sender(peer, NULL, delivery->request);
        }
    }
    delivery->is_accepted = peers__accepts(peers, message);
    if (delivery->is_accepted) {
        peers->options.hooks.message(peers->options.hooks.ctx, message);
    }
}

/* Decodes the body of a POST /raft, passes the message to the server, and responds.
 *
 * Compatibility: a message for another member, or from a removed one, gets 500, although upstream's code intends
 * 403, which the sender would take for its own removal. */
static void deliver_and_reply(struct peers *peers, struct http_request *request, struct slice body)
{
    struct delivery delivery = {.peers = peers, .request = request, .is_accepted = true};
    struct errbuf why;
    if (peer_decode_bare(body, on_message, &delivery, &why) != ERR_OK) {
        LOG_WARN(&peers->log, "failed to unmarshal Raft message",
                 log_str("local-member-id", peers->id_text), log_error(why.text));
        peers__reply_error(peers, request, 400, "error unmarshalling raft message");
    } else if (!delivery.is_accepted) {
        peers__reply_error(peers, request, 500, "error processing raft message");
    } else {
        const struct http_field field = {SLICE("X-Etcd-Cluster-Id"),
                                         slice_str(peers->cluster_text)};
        http_reply(request, 204, &field, 1, SLICE_EMPTY);
    }
}

/* Frees `inbound`, and returns its request, which still needs a response. */
static struct http_request *inbound_free(struct inbound *inbound)
{
    struct http_request *request = inbound->request;
    inbound->peers->inbound_bytes -= inbound->body.len;
    list_del(&inbound->link);
    buf_fini(&inbound->body);
    mem_free(inbound);
    return request;
}

/* Buffers part of a body. Beyond INBOUND_BYTES_MAX, it rejects the request, frees `inbound` and returns false. */
static bool buffer_body(struct inbound *inbound, struct slice bytes)
{
    struct peers *peers = inbound->peers;
    if (bytes.len > INBOUND_BYTES_MAX - peers->inbound_bytes) {
        LOG_WARN(&peers->log, "failed to read Raft message",
                 log_str("local-member-id", peers->id_text),
                 log_error("too many message bytes are in flight"));
        peers__reply_error(peers, inbound_free(inbound), 400, "error reading raft message");
        return false;
    }
    peers->inbound_bytes += bytes.len;
    buf_append_slice(&inbound->body, bytes);
    return true;
}

static void on_body(struct http_request *request, struct slice bytes, bool is_last, void *ctx)
{
    struct inbound *inbound = ctx;
    struct peers *peers = inbound->peers;
    if (buffer_body(inbound, bytes) && is_last) {
        struct buf body = inbound->body;
        peers->inbound_bytes -= body.len;
        inbound->body = (struct buf){0};
        inbound_free(inbound);
        deliver_and_reply(peers, request, buf_slice(&body));
        buf_fini(&body);
    }
}

static void on_connection_closed(struct http_request *, bool is_closed, void *ctx)
{
    struct inbound *inbound = ctx;
    if (is_closed) {
        http_reply_error(inbound_free(inbound), 400, "error reading raft message");
    }
}

static void serve_post(struct peers *peers, struct http_request *request, bool is_snapshot)
{
    struct slice text = SLICE_EMPTY;
    raft_id from = RAFT_NONE;
    if (!require_method(request, "POST") || !require_same_cluster(peers, request)) {
        return;
    }
    if (http_header(request, "X-Server-From", &text) && slice_hex_to_u64(text, &from) == ERR_OK) {
        remember_remote(peers, request, from);
    }
    if (is_snapshot) {
        peers__serve_snapshot(peers, request, from);
        return;
    }
    /* Deliver immediately if the whole body has arrived, and otherwise buffer it. */
    if (!http_body_is_open(request)) {
        deliver_and_reply(peers, request, http_body(request));
        return;
    }
    struct inbound *inbound = NEW(struct inbound);
    inbound->peers = peers;
    inbound->request = request;
    list_add_tail(&peers->inbound, &inbound->link);
    if (buffer_body(inbound, http_body(request))) {
        http_on_body(request, on_body, inbound);
        http_on_gone(request, on_connection_closed, inbound);
    }
}

void peers__drop_inbound(struct peers *peers)
{
    while (!list_empty(&peers->inbound)) {
        struct inbound *inbound = CONTAINER_OF(peers->inbound.next, struct inbound, link);
        peers__reply_error(peers, inbound_free(inbound), 503, "the member is stopping");
    }
}

/* ---- paths ----------------------------------------------------------------------------------- */

#define STREAM_PREFIX "/raft/stream/"

/* Returns true for the requests that the HTTP server must pass on before their body is complete. */
bool peers_is_early(const struct peers *, const struct http_request *request)
{
    return slice_eq_str(http_path(request), "/raft") ||
           slice_eq_str(http_path(request), "/raft/snapshot");
}

bool peers_serve(struct peers *peers, struct http_request *request)
{
    struct slice path = http_path(request);
    bool is_snapshot = slice_eq_str(path, "/raft/snapshot");
    bool is_post = is_snapshot || slice_eq_str(path, "/raft");
    bool is_probe = slice_eq_str(path, "/raft/probing");
    bool is_stream = slice_starts(path, SLICE(STREAM_PREFIX));
    if (!is_post && !is_probe && !is_stream) {
        return false;
    }
    if (is_probe) {
        peers__serve_probe(peers, request);
    } else if (is_snapshot && !peers->is_stopped && http_query(request).len > 0 &&
               slice_eq_str(http_method(request), "GET")) {
        peers__serve_resume_offset(peers, request);
    } else if (peers->is_stopped) {
        peers__reply_error(peers, request, 503, "the member is stopping");
    } else if (is_post) {
        serve_post(peers, request, is_snapshot);
    } else {
        serve_stream(peers, request, slice_skip(path, sizeof(STREAM_PREFIX) - 1));
    }
    return true;
}
