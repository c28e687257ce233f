/* Receives a peer's Raft messages from the endless response to GET /raft/stream/... (upstream's streamReader). A
 * stream that ends or fails to open is dialed again; after no response or an error status, at the peer's next URL.
 *
 * A dial can fail in three ways: no response arrives, the peer sends an error status, or this member refuses the
 * peer because it runs an unsupported release (PEER_REFUSED). in->status is 0 until the response's header arrives,
 * and 200 on an open stream. */
#include "peer/peers_priv.h"

#include <stdio.h>

/* The maximum bytes kept of an error response. Upstream's are short messages. */
#define ERROR_BODY_MAX 256

static void dial(struct peer_in *in);

static void redial_later(struct peer_in *in)
{
    struct loop *loop = in->peer->peers->options.loop;
    if (!in->peer->is_retired && !in->peer->peers->is_stopped) {
        bool is_refused = in->peer->release.family == PEER_REFUSED;
        mono_ns due = in->dialed_at + (is_refused ? PEER_REDIAL_REFUSED_NS : PEER_REDIAL_NS);
        timer_start(loop, &in->redial, MAX(due, loop_now(loop)));
    }
}

/* ---- a stream that was open ------------------------------------------------------------------ */

static void on_stream_lost(struct peer_in *in, enum err err, const char *why)
{
    struct peer *peer = in->peer;
    const char *name = peers__stream_name(in->kind);
    LOG_WARN(&peer->peers->log, "lost TCP streaming connection with remote peer",
             log_str("stream-reader-type", name), log_str("local-member-id", peer->peers->id_text),
             log_str("remote-peer-id", peer->id_text), log_error(why));
    peer_health__outbound_failed(peer, why); /* "Outbound" means that this member dialed. */
    /* A clean close does not deactivate the peer. If the peer is down, the next dial fails and does. */
    if (err != ERR_OK && err != ERR_EOF) {
        peer__deactivate(peer, "read", name, why);
    }
    redial_later(in);
}

static void on_message(void *ctx, const struct raft_message *message, size_t)
{
    struct peer_in *in = ctx;
    peers__deliver(in->peer->peers, message);
}

/* ---- error responses ------------------------------------------------------------------------- */

/* Sets `why` for status 412, and logs the known causes. Source: the texts of rafthttp's streamReader.dial. */
static void report_precondition_failed(struct peer_in *in, struct slice text, struct errbuf *why)
{
    struct peers *peers = in->peer->peers;
    errf(why, ERR_INVALID, "%.*s", (int)text.len, (const char *)text.data);
    if (slice_eq_str(text, "incompatible version")) {
        LOG_WARN(&peers->log,
                 "request sent was ignored by remote peer due to server version incompatibility",
                 log_str("local-member-id", peers->id_text),
                 log_str("remote-peer-id", in->peer->id_text), log_error(why->text));
    } else if (slice_eq_str(text, "cluster ID mismatch")) {
        LOG_WARN(&peers->log, "request sent was ignored by remote peer due to cluster ID mismatch",
                 log_str("remote-peer-id", in->peer->id_text),
                 log_hex("remote-peer-cluster-id", in->error_cluster_id),
                 log_str("local-member-id", peers->id_text),
                 log_str("local-member-cluster-id", peers->cluster_text), log_error(why->text));
    } else {
        errf(why, ERR_INVALID, "unhandled error \"%.*s\" when precondition failed", (int)text.len,
             (const char *)text.data);
    }
}

static void on_error_response(struct peer_in *in)
{
    struct peer *peer = in->peer;
    struct errbuf why;
    struct slice text = buf_slice(&in->error_body);
    if (text.len > 0 && text.data[text.len - 1] == '\n') {
        text.len--;
    }
    if (in->status == 410) {
        errf(&why, ERR_INVALID, "the member has been permanently removed from the cluster");
    } else if (in->status == 404) {
        errf(&why, ERR_INVALID, "peer %s failed to find local node %s", peer->id_text,
             peer->peers->id_text);
    } else if (in->status == 412) {
        report_precondition_failed(in, text, &why);
    } else {
        errf(&why, ERR_INVALID, "unhandled http status %u", in->status);
    }
    peer__url_failed(peer, in->url);
    peer_health__outbound_failed(peer, why.text);
    peer__deactivate(peer, "dial", peers__stream_name(in->kind), why.text);
    redial_later(in);
    if (in->status == 410) {
        peer__report_removed(peer); /* The peer says that this member was removed. */
    }
}

/* ---- the response ------------------------------------------------------------------------------ */

/* Closes the stream and returns true if the peer runs an unsupported release, so that it counts as unreachable.
 * Dialing continues, because a later response may show that it was upgraded. */
static bool close_if_unsupported(struct peer_in *in)
{
    struct peer *peer = in->peer;
    if (peer->release.family != PEER_REFUSED) {
        return false;
    }
    http_call_cancel(&in->call);
    peer_health__outbound_failed(peer, PEER_REFUSED_TEXT);
    peer__deactivate(peer, "dial", peers__stream_name(in->kind), PEER_REFUSED_TEXT);
    redial_later(in);
    return true;
}

static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct peer_in *in = ctx;
    struct peer *peer = in->peer;
    in->status = status;
    if (status != 200) {
        in->error_cluster_id = peers__response_cluster_id(call);
        /* Count a gateway error from an HTTP proxy as a failure to connect. A member, unlike a proxy, includes its
         * cluster ID in every error response. */
        in->has_failed_dial |= status >= 502 && status <= 504 && in->error_cluster_id == 0;
        return;
    }
    struct slice protocol;
    if (!http_call_field(call, PEER_PROTOCOL_FIELD, &protocol) ||
        slice_to_u64(protocol, &in->protocol) != ERR_OK) {
        in->protocol = 0;
    }
    /* Record the peer's release. Only etcd.c sends PEER_UPSTREAM_FIELD. */
    struct slice version;
    if (http_call_field(call, "X-Server-Version", &version)) {
        struct slice upstream = SLICE_EMPTY;
        bool is_etcdc = http_call_field(call, PEER_UPSTREAM_FIELD, &upstream);
        peer->is_outdated = is_etcdc && in->protocol < PEER_PROTOCOL_MIN;
        peer__identify(peer, NULL, version, upstream);
    }
    if (close_if_unsupported(in)) {
        return;
    }
    in->has_failed_dial = false;
    peer__activate(peer);
    if (in->kind == PEER_STREAM_MESSAGE) {
        peer_health__connected(peer);
    }
    LOG_INFO(&peer->peers->log, "established TCP streaming connection with remote peer",
             log_str("stream-reader-type", peers__stream_name(in->kind)),
             log_str("local-member-id", peer->peers->id_text),
             log_str("remote-peer-id", peer->id_text));
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    struct peer_in *in = ctx;
    struct errbuf why;
    if (in->status != 200) {
        size_t room = ERROR_BODY_MAX - in->error_body.len;
        buf_append(&in->error_body, bytes.data, MIN(bytes.len, room));
        return;
    }
    if (close_if_unsupported(in)) {
        return;
    }
    metric_add(in->peer->metrics->received_bytes, (double)bytes.len);
    enum err err = peer_decoder_feed(&in->decoder, bytes, on_message, in, &why);
    if (err != ERR_OK) {
        metric_add(in->peer->metrics->received_failures, 1);
        http_call_cancel(&in->call);
        on_stream_lost(in, err, why.text);
    }
}

static void on_end(struct http_call *, enum err err, const char *why, void *ctx)
{
    struct peer_in *in = ctx;
    in->call = NULL;
    if (in->status == 200) {
        on_stream_lost(in, err, err == ERR_OK ? "EOF" : why);
    } else if (in->status != 0 && err == ERR_OK) {
        on_error_response(in);
    } else {
        in->has_failed_dial = true;
        peer__url_failed(in->peer, in->url);
        peer_health__outbound_failed(in->peer, why);
        peer__deactivate(in->peer, "dial", peers__stream_name(in->kind), why);
        redial_later(in);
    }
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

/* ---- dialing --------------------------------------------------------------------------------- */

static void dial(struct peer_in *in)
{
    struct peer *peer = in->peer;
    struct peers *peers = peer->peers;
    struct http_field fields[PEER_FIELDS_MAX];
    char path[64];
    char priority[24];
    char protocol[24];
    size_t count = peers__common_headers(peers, fields);
    fields[count++] = (struct http_field){SLICE("X-Raft-To"), slice_str(peer->id_text)};
    fields[count++] = (struct http_field){SLICE(PEER_PROGRAM_FIELD), SLICE(PEER_PROGRAM)};
    snprintf(protocol, sizeof(protocol), "%d", PEER_PROTOCOL);
    fields[count++] = (struct http_field){SLICE(PEER_PROTOCOL_FIELD), slice_str(protocol)};
    snprintf(priority, sizeof(priority), "%llu",
             (unsigned long long)peers->options.leader_priority);
    fields[count++] = (struct http_field){SLICE(PEER_PRIORITY_FIELD), slice_str(priority)};
    snprintf(path, sizeof(path), "/raft/stream/%s/%s",
             in->kind == PEER_STREAM_MSGAPP ? "msgapp" : "message", peers->id_text);
    in->url = peer->url;
    in->status = 0;
    in->dialed_at = loop_now(peers->options.loop);
    buf_reset(&in->error_body);
    peer_decoder_fini(&in->decoder);
    peer_decoder_init(&in->decoder, in->kind, peers->options.member_id, peer->id);
    struct http_call_options options = {
        .url = peer->urls[peer->url],
        .method = "GET",
        .path = path,
        .fields = fields,
        .field_count = count,
        .connect_ns = peers__connect_timeout_ns(peers),
        .silence_ns = peers->options.read_timeout_ns,
        .handler = &handler,
        .ctx = in,
    };
    in->call = http_call_start(peers->client, &options);
}

static void on_redial(struct timer *timer)
{
    dial(CONTAINER_OF(timer, struct peer_in, redial));
}

void peer_in__start(struct peer_in *in)
{
    dial(in);
}

void peer_in__stop(struct peer_in *in)
{
    timer_stop(in->peer->peers->options.loop, &in->redial);
    peer_decoder_stop(&in->decoder);
    http_call_cancel(&in->call);
}

void peer_in__init(struct peer_in *in, struct peer *peer, enum peer_stream_kind kind)
{
    *in = (struct peer_in){.peer = peer, .kind = kind};
    timer_init(&in->redial, on_redial);
    peer_decoder_init(&in->decoder, kind, peer->peers->options.member_id, peer->id);
}

void peer_in__fini(struct peer_in *in)
{
    peer_decoder_fini(&in->decoder);
    buf_fini(&in->error_body);
}
