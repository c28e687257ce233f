/* The list of peers, their metrics and releases, and the choice of a connection for each outgoing message.
 * peers_priv.h lists the other parts of the transport.
 *
 * A peer is in one of three states:
 *
 *   remote    known only from its own requests, not from the membership; never dialed, and expires when idle
 *   member    added by peers_add(), which also converts a remote; dialed and probed
 *   retired   removed or expired; freed at the end of the loop iteration, since its callbacks may be running
 *
 * Independently, a peer is active, as in rafthttp, from a successful exchange until the next failure. */
#include "peer/peers_priv.h"

#include "base/text/url.h"

#include <inttypes.h>
#include <stdio.h>

/* The maximum number of remotes (peers.h). A cluster cannot have more members than this. */
#define REMOTES_MAX RAFT_MEMBERS_MAX
/* A remote is forgotten after this long without a request or a stream. It may never be added or removed, as with
 * a machine from before a restore. Its next request makes it known again. */
#define REMOTE_IDLE_NS (600 * NS_PER_SEC)

const char *peers__stream_name(enum peer_stream_kind kind)
{
    return kind == PEER_STREAM_MSGAPP ? "stream MsgApp v2" : "stream Message";
}

/* ---- metrics --------------------------------------------------------------------------------- */

static const double round_trip_bounds[] = {0.0001, 0.0002, 0.0004, 0.0008, 0.0016, 0.0032,
                                           0.0064, 0.0128, 0.0256, 0.0512, 0.1024, 0.2048,
                                           0.4096, 0.8192, 1.6384, 3.2768};

static const double snapshot_bounds[] = {0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 51.2};

static void add_snapshot_save_metrics(struct peers *peers)
{
    static const double sync_bounds[] = {0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064,
                                         0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192};
    peers->group = metrics_group_new(peers->options.metrics);
    peers->snapshot_fsync_seconds =
        metrics_histogram(peers->group, "etcd_snap_db_fsync_duration_seconds",
                          "The latency distributions of fsyncing .snap.db file", "", sync_bounds,
                          ARRAY_LEN(sync_bounds));
    peers->snapshot_save_seconds =
        metrics_histogram(peers->group, "etcd_snap_db_save_total_duration_seconds",
                          "The total latency distributions of v3 snapshot save", "",
                          snapshot_bounds, ARRAY_LEN(snapshot_bounds));
}

/* `direction`: "send" or "receive". */
static struct snapshot_metrics snapshot_metrics(struct metrics *registry, const char *direction,
                                                const char *labels)
{
    char name[96];
    char help[96];
    struct snapshot_metrics m;
    snprintf(name, sizeof(name), "etcd_network_snapshot_%s_inflights_total", direction);
    snprintf(help, sizeof(help), "Total number of inflight snapshot %ss", direction);
    m.inflight = metrics_gauge(registry, name, help, labels);
    snprintf(name, sizeof(name), "etcd_network_snapshot_%s_success", direction);
    snprintf(help, sizeof(help), "Total number of successful snapshot %ss", direction);
    m.successes = metrics_counter(registry, name, help, labels);
    snprintf(name, sizeof(name), "etcd_network_snapshot_%s_failures", direction);
    snprintf(help, sizeof(help), "Total number of snapshot %s failures", direction);
    m.failures = metrics_counter(registry, name, help, labels);
    snprintf(name, sizeof(name), "etcd_network_snapshot_%s_total_duration_seconds", direction);
    snprintf(help, sizeof(help), "Total latency distributions of v3 snapshot %ss", direction);
    m.seconds = metrics_histogram(registry, name, help, labels, snapshot_bounds,
                                  ARRAY_LEN(snapshot_bounds));
    return m;
}

void peers__snapshot_begins(struct snapshot_metrics *metrics)
{
    metric_add(metrics->inflight, 1);
}

void peers__snapshot_ends(struct snapshot_metrics *metrics, bool is_success, uint64_t took_ns)
{
    metric_add(metrics->inflight, -1);
    metric_add(is_success ? metrics->successes : metrics->failures, 1);
    if (is_success) {
        histogram_observe(metrics->seconds, (double)took_ns / (double)NS_PER_SEC);
    }
}

static struct peer_metrics *metrics_make(struct peers *peers, raft_id id)
{
    struct metrics *registry = metrics_group_new(peers->options.metrics);
    struct peer_metrics *m = NEW(struct peer_metrics);
    char both[80];
    char to[32];
    char from[32];
    snprintf(both, sizeof(both), "Local=\"%s\",Remote=\"%" PRIx64 "\"", peers->id_text, id);
    snprintf(to, sizeof(to), "To=\"%" PRIx64 "\"", id);
    snprintf(from, sizeof(from), "From=\"%" PRIx64 "\"", id);
    m->group = registry;
    m->known = metrics_gauge(registry, "etcd_network_known_peers",
                             "The current number of known peers.", both);
    m->active = metrics_gauge(registry, "etcd_network_active_peers",
                              "The current number of active peer connections.", both);
    m->disconnected = metrics_counter(registry, "etcd_network_disconnected_peers_total",
                                      "The total number of disconnected peers.", both);
    m->sent_bytes = metrics_counter(registry, "etcd_network_peer_sent_bytes_total",
                                    "The total number of bytes sent to peers.", to);
    m->sent_failures = metrics_counter(registry, "etcd_network_peer_sent_failures_total",
                                       "The total number of send failures from peers.", to);
    m->received_bytes = metrics_counter(registry, "etcd_network_peer_received_bytes_total",
                                        "The total number of bytes received from peers.", from);
    m->received_failures =
        metrics_counter(registry, "etcd_network_peer_received_failures_total",
                        "The total number of receive failures from peers.", from);
    m->round_trip = metrics_histogram(registry, "etcd_network_peer_round_trip_time_seconds",
                                      "Round-Trip-Time histogram between peers", to,
                                      round_trip_bounds, ARRAY_LEN(round_trip_bounds));
    m->recent_round_trip = metrics_gauge(
        registry, "etcdc_network_peer_round_trip_seconds",
        "The shorter round trip of the last two probes of a peer; 0 if it is unknown.", to);
    m->snapshots_sent = snapshot_metrics(registry, "send", to);
    m->snapshots_received = snapshot_metrics(registry, "receive", from);
    return m;
}

/* ---- one peer -------------------------------------------------------------------------------- */

static void urls_free(struct peer *peer)
{
    for (size_t i = 0; i < peer->url_count; i++) {
        mem_free(peer->urls[i]);
    }
    mem_free(peer->urls);
}

static void urls_set(struct peer *peer, const char *const *urls, size_t count)
{
    ASSERT(count > 0);
    urls_free(peer);
    peer->urls = mem_array(count, sizeof(*peer->urls));
    peer->url_count = count;
    peer->url = 0;
    for (size_t i = 0; i < count; i++) {
        peer->urls[i] = mem_strdup(urls[i]);
    }
}

static void remote_on_expiry(struct timer *timer);

static struct peer *peer_new(struct peers *peers, raft_id id, const char *const *urls, size_t count)
{
    struct peer *peer = NEW(struct peer);
    peer->peers = peers;
    peer->id = id;
    snprintf(peer->id_text, sizeof(peer->id_text), "%" PRIx64, id);
    peer->metrics = metrics_make(peers, id);
    timer_init(&peer->expiry, remote_on_expiry);
    urls_set(peer, urls, count);
    for (unsigned kind = 0; kind < PEER_STREAM_COUNT; kind++) {
        peer_out__init(&peer->out[kind], peer, (enum peer_stream_kind)kind);
        peer_in__init(&peer->in[kind], peer, (enum peer_stream_kind)kind);
    }
    peer_posts__init(peer);
    peer_probe__init(peer);
    list_add_tail(&peers->all, &peer->link);
    return peer;
}

static void peer_start(struct peer *peer)
{
    for (unsigned kind = 0; kind < PEER_STREAM_COUNT; kind++) {
        peer_in__start(&peer->in[kind]);
    }
    peer_probe__start(peer);
}

static void peer_stop(struct peer *peer)
{
    for (unsigned kind = 0; kind < PEER_STREAM_COUNT; kind++) {
        peer_out__stop(&peer->out[kind]);
        peer_in__stop(&peer->in[kind]);
    }
    peer_probe__stop(peer);
    timer_stop(peer->peers->options.loop, &peer->expiry);
}

static void peer_free(struct peer *peer)
{
    peer_stop(peer);
    peer_posts__stop(peer);
    for (unsigned kind = 0; kind < PEER_STREAM_COUNT; kind++) {
        peer_out__fini(&peer->out[kind]);
        peer_in__fini(&peer->in[kind]);
    }
    peer_probe__fini(peer);
    metrics_free(&peer->metrics->group);
    mem_free(peer->metrics);
    urls_free(peer);
    list_del(&peer->link);
    mem_free(peer);
}

void peer__activate(struct peer *peer)
{
    if (!peer->is_active && !peer->is_retired) {
        peer->is_active = true;
        peer->active_since = loop_now(peer->peers->options.loop);
        metric_set(peer->metrics->active, 1);
        LOG_INFO(&peer->peers->log, "peer became active", log_str("peer-id", peer->id_text));
    }
}

static void set_inactive(struct peer *peer)
{
    peer->is_active = false;
    metric_set(peer->metrics->active, 0);
}

void peer__deactivate(struct peer *peer, const char *action, const char *source, const char *why)
{
    struct errbuf text;
    errf(&text, ERR_IO, "failed to %s %s on %s (%.300s)", action, peer->id_text, source, why);
    if (!peer->is_active) {
        LOG_DEBUG(&peer->peers->log, "peer deactivated again", log_str("peer-id", peer->id_text),
                  log_error(text.text));
        return;
    }
    set_inactive(peer);
    metric_add(peer->metrics->disconnected, 1);
    LOG_WARN(&peer->peers->log, "peer became inactive (message send to peer failed)",
             log_str("peer-id", peer->id_text), log_error(text.text));
}

/* Schedules hooks.report_unreachable. The call is deferred, because Raft may be in the middle of sending a message. */
void peer__mark_unreachable(struct peer *peer)
{
    peer->is_unreachable = true;
    loop_task_add(peer->peers->options.loop, LOOP_INPUT, &peer->peers->report_task);
}

void peer__report_drained(struct peer *peer)
{
    const struct peers *peers = peer->peers;
    if (peers->options.hooks.room != NULL && !peers->is_stopped) {
        peers->options.hooks.room(peers->options.hooks.ctx);
    }
}

/* Switches to the peer's next URL, unless another failure of `url` has already done so. */
void peer__url_failed(struct peer *peer, size_t url)
{
    if (peer->url == url) {
        peer->url = (url + 1) % peer->url_count;
    }
}

static struct peer *next_unreachable(const struct peers *peers)
{
    LIST_FOR_EACH (&peers->all, node) {
        struct peer *peer = CONTAINER_OF(node, struct peer, link);
        if (peer->is_unreachable) {
            return peer;
        }
    }
    return NULL;
}

/* Calls the hook for each marked peer. The search restarts after each call, because the hook may add and remove
 * peers. */
static void report_unreachable_peers(struct task *task)
{
    struct peers *peers = CONTAINER_OF(task, struct peers, report_task);
    const struct peers_hooks *hooks = &peers->options.hooks;
    for (struct peer *peer = next_unreachable(peers); peer != NULL;
         peer = next_unreachable(peers)) {
        peer->is_unreachable = false;
        hooks->report_unreachable(hooks->ctx, peer->id);
    }
}

/* ---- the list -------------------------------------------------------------------------------- */

struct peer *peers__find(const struct peers *peers, raft_id id)
{
    LIST_FOR_EACH (&peers->all, node) {
        struct peer *peer = CONTAINER_OF(node, struct peer, link);
        if (peer->id == id) {
            return peer;
        }
    }
    return NULL;
}

void peers_add(struct peers *peers, raft_id id, const char *const *urls, size_t url_count)
{
    struct peer *peer = peers__find(peers, id);
    if (peers->is_stopped || (peer != NULL && !peer->is_remote)) {
        return;
    }
    if (peer == NULL) {
        peer = peer_new(peers, id, urls, url_count);
    } else {
        peer->is_remote = false;
        timer_stop(peers->options.loop, &peer->expiry);
        peers->remote_count--;
        urls_set(peer, urls, url_count);
    }
    LOG_INFO(&peers->log, "starting remote peer", log_str("remote-peer-id", peer->id_text));
    metric_set(peer->metrics->known, 1);
    peer_start(peer);
    LOG_INFO(&peers->log, "started remote peer", log_str("remote-peer-id", peer->id_text));
    LOG_INFO(&peers->log, "added remote peer", log_str("local-member-id", peers->id_text),
             log_str("remote-peer-id", peer->id_text),
             log_strs("remote-peer-urls", urls, url_count));
}

static void postpone_expiry(struct peer *peer)
{
    struct loop *loop = peer->peers->options.loop;
    timer_start(loop, &peer->expiry, loop_now(loop) + REMOTE_IDLE_NS);
}

/* Registers an unknown sender as a remote, or postpones the expiry of an existing remote. `urls` is its X-PeerURLs
 * header. */
void peers__add_remote(struct peers *peers, raft_id id, struct slice urls)
{
    struct arena arena;
    struct url_list list;
    struct peer *known = peers__find(peers, id);
    if (known != NULL && known->is_remote && !peers->is_stopped) {
        postpone_expiry(known);
    }
    if (peers->is_stopped || peers->remote_count == REMOTES_MAX || id == RAFT_NONE ||
        id == peers->options.member_id || known != NULL) {
        return;
    }
    arena_init(&arena);
    if (url_list_parse(&arena, urls, &list, NULL) == ERR_OK && list.count > 0) {
        const char *const *texts = url_list_texts(&arena, &list);
        struct peer *peer = peer_new(peers, id, texts, list.count);
        peer->is_remote = true;
        peers->remote_count++;
        postpone_expiry(peer);
        LOG_INFO(&peers->log, "added new remote peer", log_str("local-member-id", peers->id_text),
                 log_str("remote-peer-id", peer->id_text),
                 log_strs("remote-peer-urls", texts, list.count));
    }
    arena_fini(&arena);
}

void peers_update(struct peers *peers, raft_id id, const char *const *urls, size_t url_count)
{
    struct peer *peer = peers__find(peers, id);
    if (peer != NULL && !peer->is_remote) {
        urls_set(peer, urls, url_count);
        LOG_INFO(&peers->log, "updated remote peer", log_str("local-member-id", peers->id_text),
                 log_str("updated-remote-peer-id", peer->id_text),
                 log_strs("updated-remote-peer-urls", urls, url_count));
    }
}

static void free_retired(struct task *task)
{
    struct peers *peers = CONTAINER_OF(task, struct peers, free_task);
    while (!list_empty(&peers->retired)) {
        peer_free(CONTAINER_OF(peers->retired.next, struct peer, link));
    }
}

static void retire(struct peer *peer)
{
    struct peers *peers = peer->peers;
    set_inactive(peer);
    metric_set(peer->metrics->known, 0);
    peers->remote_count -= peer->is_remote;
    peer->is_retired = true;
    peer_stop(peer);
    list_del(&peer->link);
    list_add_tail(&peers->retired, &peer->link);
    loop_task_add(peers->options.loop, LOOP_CLOSE, &peers->free_task);
    LOG_INFO(&peers->log, "removed remote peer", log_str("local-member-id", peers->id_text),
             log_str("removed-remote-peer-id", peer->id_text));
}

static void remote_on_expiry(struct timer *timer)
{
    struct peer *peer = CONTAINER_OF(timer, struct peer, expiry);
    ASSERT(peer->is_remote);
    if (peer->out[PEER_STREAM_MESSAGE].request != NULL) {
        postpone_expiry(peer);
    } else {
        retire(peer);
    }
}

void peers_remove(struct peers *peers, raft_id id)
{
    struct peer *peer = peers__find(peers, id);
    if (peer == NULL || peer->is_remote) {
        LOG_WARN(&peers->log, "skipped removing already removed peer",
                 log_str("local-member-id", peers->id_text), log_hex("removed-remote-peer-id", id));
        return;
    }
    peers__cancel_snapshots_to(peers, id); /* They pin pages of the database. */
    retire(peer);
}

void peers_drop_removed(struct peers *peers)
{
    const struct peers_hooks *hooks = &peers->options.hooks;
    LIST_FOR_EACH (&peers->all, node) {
        struct peer *peer = CONTAINER_OF(node, struct peer, link);
        if (peer->is_remote && hooks->is_removed(hooks->ctx, peer->id)) {
            retire(peer);
        }
    }
}

bool peers_active_since(const struct peers *peers, raft_id id, mono_ns *since_out)
{
    const struct peer *peer = peers__find(peers, id);
    if (peer == NULL || !peer->is_active) {
        return false;
    }
    *since_out = peer->active_since;
    return true;
}

struct peer_streams peers_streams(const struct peers *peers, raft_id id)
{
    const struct peer *peer = peers__find(peers, id);
    if (peer == NULL) {
        return (struct peer_streams){0};
    }
    const struct peer_in *in = &peer->in[PEER_STREAM_MESSAGE];
    bool are_all_closed = true;
    for (size_t i = 0; i < PEER_STREAM_COUNT; i++) {
        are_all_closed = are_all_closed && peer->out[i].request == NULL &&
                         (peer->in[i].call == NULL || peer->in[i].status != 200);
    }
    return (struct peer_streams){.is_dialed = in->call != NULL && in->status == 200,
                                 .are_all_closed = are_all_closed,
                                 .protocol = in->protocol,
                                 .round_trip_ns = peer->probe.round_trip_ns,
                                 .cannot_dial = in->has_failed_dial,
                                 .is_accepted = peer->out[PEER_STREAM_MESSAGE].request != NULL};
}

/* Infers the peer's family (its implementation) from a response or a POST, which say less than the peer's own dial.
 * Returns true if *release should replace the record, whose family is `known`:
 *
 *   evidence                         result             replaces
 *   PEER_UPSTREAM_FIELD is present   PEER_ETCDC         only PEER_UNIDENTIFIED and PEER_REFUSED
 *   absent, version x.y.0 >= 3.6     PEER_UNIDENTIFIED  only PEER_ETCDC
 *   absent, any other version        PEER_UPSTREAM      any record */
static bool infer_family_without_dial(enum peer_family known, bool has_dialect_header,
                                      struct peer_release *release)
{
    /* Only etcd.c sends the header. Do not wait for the peer's dial, which can come a second later after a
     * partition. But keep an existing identification, because a late message may come from the peer's previous
     * process. */
    if (has_dialect_header) {
        release->family = PEER_ETCDC;
        return known == PEER_UNIDENTIFIED || known == PEER_REFUSED;
    }
    /* An old etcd.c, which must be refused, also reports such a version, and only its dial distinguishes it from
     * upstream. Mistaking it for upstream would replay its entries by the wrong rules. */
    if (release->patch == 0 && version_cmp(release->version, (struct version){3, 6}) >= 0) {
        *release = (struct peer_release){.family = PEER_UNIDENTIFIED};
        return known == PEER_ETCDC;
    }
    release->family = PEER_UPSTREAM;
    return true;
}

/* Updates peer->release from the headers of an exchange, and calls the hooks. `version` and `upstream` are the
 * values of X-Server-Version and PEER_UPSTREAM_FIELD, or empty. `dialed` is the release that the peer's stream
 * request states, or NULL for any other exchange. */
void peer__identify(struct peer *peer, const struct peer_release *dialed, struct slice version,
                    struct slice upstream)
{
    const struct peers_hooks *hooks = &peer->peers->options.hooks;
    struct peer_release release = dialed != NULL ? *dialed : (struct peer_release){0};
    if (version_read_patch(version, &release.version, &release.patch) != ERR_OK) {
        return;
    }
    uint64_t dialect = 0;
    bool has_dialect_header = slice_to_u64(upstream, &dialect) == ERR_OK && dialect <= UINT32_MAX;
    if (has_dialect_header && dialect != 0 && hooks->upstream_reported != NULL) {
        hooks->upstream_reported(hooks->ctx, (uint32_t)dialect);
    }
    /* Refuse an etcd.c whose protocol number is below PEER_PROTOCOL_MIN. */
    if (has_dialect_header && peer->is_outdated) {
        release = (struct peer_release){.family = PEER_REFUSED};
    } else if (dialed == NULL &&
               !infer_family_without_dial(peer->release.family, has_dialect_header, &release)) {
        return;
    }
    if (release.family == PEER_REFUSED && peer->release.family != PEER_REFUSED) {
        LOG_ERROR(&peer->peers->log, "refused a peer that runs an unsupported release",
                  log_str("local-member-id", peer->peers->id_text),
                  log_str("remote-peer-id", peer->id_text), log_error(PEER_REFUSED_TEXT));
        /* Close the peer's streams, so that it dials again and logs the error response. */
        for (size_t i = 0; i < PEER_STREAM_COUNT; i++) {
            peer_out__stop(&peer->out[i]);
        }
    }
    peer->release = release;
    if (hooks->identified != NULL) {
        hooks->identified(hooks->ctx);
    }
}

struct peer_release peers_release(const struct peers *peers, raft_id id)
{
    const struct peer *peer = peers__find(peers, id);
    const struct peer_release unknown = {.family = PEER_UNIDENTIFIED};
    return peer == NULL ? unknown : peer->release;
}

/* ---- messages -------------------------------------------------------------------------------- */

static void report_dropped(struct peer *peer, const struct raft_message *message,
                           const char *channel)
{
    struct peers *peers = peer->peers;
    peer__mark_unreachable(peer);
    metric_add(peer->metrics->sent_failures, 1);
    LOG_WARN(&peers->log, "dropped internal Raft message since sending buffer is full",
             log_str("message-type", raft_message_type_name(message->type)),
             log_str("local-member-id", peers->id_text), log_hex("from", message->from),
             log_str("remote-peer-id", peer->id_text), log_str("remote-peer-name", channel),
             log_bool("remote-peer-active", peer->is_active));
}

/* Sends a message on the first channel that exists: the msgapp stream (only entries and proposals), the message
 * stream, or the pipeline. */
static void send_one(struct peer *peer, const struct raft_message *message)
{
    struct peer_out *msgapp = &peer->out[PEER_STREAM_MSGAPP];
    struct peer_out *message_stream = &peer->out[PEER_STREAM_MESSAGE];
    /* An upstream member exits if it receives a MsgSnap without the database. */
    ASSERT(message->type != RAFT_MSG_SNAP);
    bool is_bulk = message->type == RAFT_MSG_APP || message->type == RAFT_MSG_PROP;
    if (is_bulk && msgapp->request != NULL) {
        if (!peer_out__send(msgapp, message)) {
            report_dropped(peer, message, "streamMsgAppV2");
        }
    } else if (message_stream->request != NULL) {
        if (!peer_out__send(message_stream, message)) {
            report_dropped(peer, message, "streamMsg");
        }
    } else if (message->type == RAFT_MSG_APP && peer->posts.is_peer_down) {
        /* Drop appends to a peer that is down. After its restart it would reject them late and out of order, and
         * each rejection would make Raft resend a window that is in flight. Heartbeats detect the peer's return. */
        peer__mark_unreachable(peer);
        metric_add(peer->metrics->sent_failures, 1);
    } else if (!peer_posts__send(peer, message)) {
        report_dropped(peer, message, "pipeline");
    }
}

void peers_send(struct peers *peers, const struct raft_message *messages, size_t count)
{
    if (peers->is_stopped) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        struct peer *peer = messages[i].to == RAFT_NONE ? NULL : peers__find(peers, messages[i].to);
        if (peer != NULL && peer->release.family != PEER_REFUSED) {
            send_one(peer, &messages[i]);
        }
    }
    LIST_FOR_EACH (&peers->all, node) {
        struct peer *peer = CONTAINER_OF(node, struct peer, link);
        peer_out__flush(&peer->out[PEER_STREAM_MSGAPP]);
        peer_out__flush(&peer->out[PEER_STREAM_MESSAGE]);
    }
}

bool peers_has_room(const struct peers *peers, raft_id id)
{
    const struct peer *peer = peers__find(peers, id);
    if (peer == NULL) {
        return false;
    }
    const struct peer_out *msgapp = &peer->out[PEER_STREAM_MSGAPP];
    const struct peer_out *out = msgapp->request != NULL ? msgapp : &peer->out[PEER_STREAM_MESSAGE];
    return out->request != NULL ? out->queue_count == 0 : peer->posts.waiting_count == 0;
}

bool peers__accepts(struct peers *peers, const struct raft_message *message)
{
    const struct peers_hooks *hooks = &peers->options.hooks;
    if (hooks->is_removed(hooks->ctx, message->from)) {
        LOG_WARN(&peers->log, "rejected Raft message from removed member",
                 log_str("local-member-id", peers->id_text),
                 log_hex("removed-member-id", message->from));
        return false;
    }
    if (message->to != peers->options.member_id) {
        LOG_WARN(&peers->log, "rejected Raft message to mismatch member",
                 log_str("local-member-id", peers->id_text),
                 log_hex("mismatch-member-id", message->to));
        return false;
    }
    return peers_release(peers, message->from).family != PEER_REFUSED;
}

void peers__deliver(struct peers *peers, const struct raft_message *message)
{
    if (!peers->is_stopped && peers__accepts(peers, message)) {
        peers->options.hooks.message(peers->options.hooks.ctx, message);
    }
}

void peer__report_removed(const struct peer *peer)
{
    peer->peers->options.hooks.removed(peer->peers->options.hooks.ctx, peer->id);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns the header that reports the dialect of the upstream members that this member knows of, or 0. */
struct http_field peers__upstream_field(struct peers *peers)
{
    const struct peers_hooks *hooks = &peers->options.hooks;
    snprintf(peers->dialect_text, sizeof(peers->dialect_text), "%u",
             hooks->upstream_dialect == NULL ? 0 : hooks->upstream_dialect(hooks->ctx));
    return (struct http_field){SLICE(PEER_UPSTREAM_FIELD), slice_str(peers->dialect_text)};
}

size_t peers__common_headers(struct peers *peers, struct http_field out[PEER_FIELDS_MAX])
{
    size_t count = 0;
    out[count++] = (struct http_field){SLICE("X-Server-From"), slice_str(peers->id_text)};
    out[count++] =
        (struct http_field){SLICE("X-Server-Version"), slice_str(peers->options.version)};
    out[count++] = (struct http_field){SLICE("X-Min-Cluster-Version"), SLICE("3.0.0")};
    out[count++] = (struct http_field){SLICE("X-Etcd-Cluster-Id"), slice_str(peers->cluster_text)};
    out[count++] = peers__upstream_field(peers);
    if (peers->own_urls != NULL) {
        out[count++] = (struct http_field){SLICE("X-Peerurls"), slice_str(peers->own_urls)};
    }
    return count;
}

uint64_t peers__response_cluster_id(const struct http_call *call)
{
    struct slice text;
    uint64_t id = 0;
    return http_call_field(call, "X-Etcd-Cluster-Id", &text) &&
                   slice_hex_to_u64(text, &id) == ERR_OK
               ? id
               : 0;
}

uint64_t peers__connect_timeout_ns(const struct peers *peers)
{
    return NS_PER_SEC + peers->options.election_timeout_ns;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static char *join_with_commas(const char *const *texts, size_t count)
{
    struct buf out = {0};
    for (size_t i = 0; i < count; i++) {
        buf_append_str(&out, i == 0 ? "" : ",");
        buf_append_str(&out, texts[i]);
    }
    char *text = count == 0 ? NULL : mem_strdup(buf_cstr(&out));
    buf_fini(&out);
    return text;
}

void peers_own_urls(struct peers *peers, const char *const *urls, size_t count)
{
    mem_free(peers->own_urls);
    peers->own_urls = join_with_commas(urls, count);
}

struct peers *peers_new(const struct peers_options *options)
{
    struct peers *peers = NEW(struct peers);
    peers->options = *options;
    peers->log = options->log;
    snprintf(peers->id_text, sizeof(peers->id_text), "%" PRIx64, options->member_id);
    snprintf(peers->cluster_text, sizeof(peers->cluster_text), "%" PRIx64, options->cluster_id);
    peers->own_urls = join_with_commas(options->own_urls, options->own_url_count);
    peers->client = http_client_new(options->env, options->loop);
    http_client_use_tls(peers->client, options->tls);
    http_client_use_source(peers->client, options->local_address);
    http_client_keep_idle(peers->client, PEERS_KEPT_CONNECTIONS_MAX);
    list_init(&peers->all);
    list_init(&peers->retired);
    list_init(&peers->inbound);
    list_init(&peers->snapshots);
    list_init(&peers->incoming_snapshots);
    add_snapshot_save_metrics(peers);
    peers->snapshot_resume_bytes_min = PEER_SNAPSHOT_RESUME_BYTES_MIN;
    task_init(&peers->report_task, report_unreachable_peers);
    task_init(&peers->free_task, free_retired);
    return peers;
}

void peers_stop(struct peers *peers)
{
    if (peers->is_stopped) {
        return;
    }
    peers->is_stopped = true;
    LIST_FOR_EACH (&peers->all, node) {
        struct peer *peer = CONTAINER_OF(node, struct peer, link);
        LOG_INFO(&peers->log, "stopping remote peer", log_str("remote-peer-id", peer->id_text));
        peer_stop(peer);
        LOG_INFO(&peers->log, "stopped remote peer", log_str("remote-peer-id", peer->id_text));
    }
    peers__drop_inbound(peers);
    peers__abort_incoming_snapshots(peers, "the member is stopping");
    peers__stop_snapshots(peers);
}

void peers_free(struct peers **peers_ptr)
{
    struct peers *peers = *peers_ptr;
    if (peers == NULL) {
        return;
    }
    peers_stop(peers);
    ASSERT(peers_is_idle(peers));
    list_splice(&peers->retired, &peers->all);
    free_retired(&peers->free_task);
    loop_task_remove(&peers->report_task);
    loop_task_remove(&peers->free_task);
    http_client_free(&peers->client);
    metrics_free(&peers->group);
    mem_free(peers->own_urls);
    mem_free(peers);
    *peers_ptr = NULL;
}
