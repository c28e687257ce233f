/* Connects the peer transport to Raft: passes incoming messages to Raft, and sends its outgoing ones.
 *
 * Some messages carry extensions: data of etcd.c that upstream members ignore (peer/extensions.h), such as a
 * member's health and the history of its terms. Background tasks add them to outgoing messages and read them from
 * incoming ones. They may also withhold or drop a message. */
#include "server/runtime/runtime.h"

#include "server/background/integrity/integrity.h"
#include "server/background/members/members.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "server/background/v2/v2.h"

#include <inttypes.h>

/* ---- messages -------------------------------------------------------------------------------- */

/* Removes the extensions from the message, and passes them to the background tasks. Returns false if a task drops
 * the message; otherwise it is for Raft. */
static bool process_extensions(struct server *server, struct raft_message *message)
{
    struct peer_extensions extensions;
    struct term_history history;
    if (peer_extensions_take(message, &history, &extensions) != ERR_OK &&
        loop_now(server->loop) >= server->runtime->warn_at) {
        server->runtime->warn_at = loop_now(server->loop) + 10 * NS_PER_SEC;
        LOG_WARN(&server->log, "ignored an invalid history of terms in a Raft message",
                 log_hex("remote-member-id", message->from));
    }
    if (replicas_ignores_message(server, message) ||
        !member_status_admits(server, message, &extensions)) {
        return false;
    }
    priority_read(server, message, &extensions);
    retention_note_stored(server, message, extensions.stored_by_all);
    return space_admits(server, message, &extensions);
}

static void on_message(void *ctx, const struct raft_message *received)
{
    struct server *server = ctx;
    struct raft_message message = *received;
    server_stats_received(server, received);
    roster_note_message(server, received);
    /* Ignore a MsgSnap here: it is useless without its database, with which it arrives in on_snapshot(). Errors
     * other than an invalid message need no handling, because the sender repeats what matters. */
    if (message.type != RAFT_MSG_SNAP && process_extensions(server, &message) &&
        node_step(server->node, &message) == ERR_INVALID) {
        guard_on_invalid_message(server, &message);
    }
}

/* Handles a MsgSnap whose database has been received. It goes to the resynchronization if that has requested it, and
 * otherwise to Raft. The database of an unwanted snapshot is removed later, with other old files. */
static void on_snapshot(void *ctx, const struct raft_message *received)
{
    struct server *server = ctx;
    struct raft_message copy = *received;
    const struct raft_message *message = &copy;
    if (!process_extensions(server, &copy)) {
        return;
    }
    if (resync_take_snapshot(server, message)) {
        server__kick(server);
        return;
    }
    enum err err = node_step(server->node, message);
    if (err != ERR_OK) {
        LOG_WARN(&server->log, "rejected a database snapshot from another member",
                 log_hex("from", message->from),
                 log_u64("snapshot-index", message->snapshot->index),
                 log_str("reason", err_name(err)));
    }
    if (err == ERR_INVALID) {
        guard_on_invalid_message(server, message);
    }
    server__kick(server);
}

static void on_unreachable(void *ctx, raft_id id)
{
    struct server *server = ctx;
    server_stats_unreachable(server, id);
    raft_report_unreachable(node_raft(server->node), id);
}

/* Wakes the loop when a full connection has room again, so that waiting proposals are forwarded. */
static void on_peer_room(void *ctx)
{
    struct server *server = ctx;
    if (node_pending(server->node) > 0) {
        server__kick(server);
    }
}

static bool is_removed(void *ctx, raft_id id)
{
    const struct server *server = ctx;
    return member_set_is_removed(server->machine->members, id);
}

bool server__may_forward(void *ctx, raft_id leader)
{
    const struct server *server = ctx;
    server__note_recipient(ctx, leader);
    /* Also forward if this member cannot dial the leader but is in contact with it. Each failed dial marks the
     * leader as inactive, but proposals leave on the stream that the leader has opened. */
    struct peer_streams streams = peers_streams(server->peers, leader);
    bool has_stream = streams.cannot_dial && streams.is_accepted && server_has_contact(server);
    return (server__reaches(ctx, leader) || has_stream) && peers_has_room(server->peers, leader);
}

/* Warns of late heartbeats, which can make followers start an election. A heartbeat goes to all followers in one
 * turn. */
static void warn_of_late_heartbeats(struct server *server, const struct raft_message *messages,
                                    size_t count)
{
    mono_ns now = loop_now(server->loop);
    uint64_t interval = server->config->heartbeat_ms * NS_PER_MS;
    mono_ns due = server->runtime->heartbeat_at + 2 * interval;
    bool is_late = server->runtime->heartbeat_at != 0 && now > due;
    for (size_t i = 0; i < count; i++) {
        if (messages[i].type != RAFT_MSG_HEARTBEAT) {
            continue;
        }
        if (is_late) {
            server_metrics_heartbeat_late(server->metrics);
            LOG_WARN(&server->log,
                     "leader failed to send out heartbeat on time; took too long, leader is "
                     "overloaded likely from slow disk",
                     log_hex("to", messages[i].to),
                     log_duration("heartbeat-interval", (int64_t)interval),
                     log_duration("expected-duration", (int64_t)(2 * interval)),
                     log_duration("exceeded-duration", (int64_t)(now - due)));
        }
        server->runtime->heartbeat_at = now;
    }
}

static void send_with_extensions(struct server *server, struct raft_message *message)
{
    struct raft_entry entries[PEER_EXTENSION_ENTRIES];
    struct peer_extensions extensions = member_status_extensions(server, message);
    priority_write(server, message->to, &extensions);
    space_write(server, &extensions);
    backpressure_withhold_receipt(server, message);
    extensions.stored_by_all = retention_stored_by_all(server);
    peer_extensions_put(&extensions, message, entries);
    peers_send(server->peers, message, 1);
    peer_extensions_release(message);
}

/* Sends Raft's messages in order. Runs of ordinary messages go out together, and `sent` is the start of the current
 * run. A run ends at each message that is withheld, gets extensions, or is a snapshot. */
void server__send(void *ctx, const struct raft_message *messages, size_t count)
{
    struct server *server = ctx;
    size_t sent = 0;
    if (!member_status_may(server, MAY_VOTE)) {
        return;
    }
    warn_of_late_heartbeats(server, messages, count);
    server_stats_sent(server, messages, count);
    for (size_t i = 0; i < count; i++) {
        /* Withhold an acknowledgement under backpressure, a snapshot that the receiver cannot store, and an entry on
         * which the receiver's release would exit. */
        if (backpressure_withholds(server, &messages[i]) || space_withholds(server, &messages[i]) ||
            releases_withhold(server, &messages[i])) {
            peers_send(server->peers, messages + sent, i - sent);
            sent = i + 1;
            continue;
        }
        bool is_snapshot = messages[i].type == RAFT_MSG_SNAP;
        if (!peer_extensions_fit(messages[i].type)) { /* It joins the run. */
            continue;
        }
        struct raft_message copy = messages[i];
        peers_send(server->peers, messages + sent, i - sent);
        sent = i + 1;
        if (replicas_withholds_message(server, &copy)) {
            continue;
        }
        if (!is_snapshot) {
            send_with_extensions(server, &copy);
        } else if (
            !server_is_fenced(
                server)) { /* Inconsistent data is not sent; the next leader sends its own. */
            server__deliver(server, &copy);
        }
    }
    peers_send(server->peers, messages + sent, count - sent);
}

/* ---- leader changes -------------------------------------------------------------------------- */

void server__log_leader_change(const struct server *server, raft_id leader)
{
    const struct log log = {.core = server->log.core, .name = "raft"};
    struct errbuf text;
    uint64_t id = server->machine->member_id;
    uint64_t term = raft_current_term(node_raft(server->node));
    if (leader == server->leader) {
        return;
    }
    if (leader == RAFT_NONE) {
        errf(&text, ERR_OK, "raft.node: %" PRIx64 " lost leader %" PRIx64 " at term %" PRIu64, id,
             server->leader, term);
    } else if (server->leader == RAFT_NONE) {
        errf(&text, ERR_OK, "raft.node: %" PRIx64 " elected leader %" PRIx64 " at term %" PRIu64,
             id, leader, term);
    } else {
        errf(&text, ERR_OK,
             "raft.node: %" PRIx64 " changed leader from %" PRIx64 " to %" PRIx64
             " at term %" PRIu64,
             id, server->leader, leader, term);
    }
    LOG_INFO(&log, text.text);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void server__peers_open(struct server *server)
{
    const struct config *config = server->config;
    struct arena arena;
    arena_init(&arena);
    struct peers_options options = {
        .env = server->options.env,
        .loop = server->loop,
        .log = server->log,
        .metrics = server->options.metrics,
        .tls = server->options.tls_to_peers,
        .version = CONFIG_PEER_VERSION,
        .member_id = server->machine->member_id,
        .cluster_id = server->machine->cluster_id,
        .own_urls = url_list_texts(&arena, &config->initial_advertise_peer_urls),
        .own_url_count = config->initial_advertise_peer_urls.count,
        .local_address = config_local_address(config),
        .snapshot_dir = config_snap_dir(config),
        .leader_priority = config->leader_priority,
        .election_timeout_ns = server__election_ns(server),
        .read_timeout_ns = (uint64_t)config->raft_read_timeout_ns,
        .write_timeout_ns = (uint64_t)config->raft_write_timeout_ns,
        .hooks = {.ctx = server,
                  .message = on_message,
                  .snapshot = on_snapshot,
                  .snapshot_too_large = space_on_snapshot_too_large,
                  .report_unreachable = on_unreachable,
                  .identified = dialects_on_peer_identified,
                  .upstream_dialect = dialects_report_upstream,
                  .upstream_reported = dialects_on_upstream_report,
                  .room = on_peer_room,
                  .removed = leaving_on_report,
                  .is_removed = is_removed},
    };
    if (options.local_address != NULL) {
        LOG_INFO(&server->log, "setting member local address",
                 log_str("LocalAddr", options.local_address));
    } else if (config->gates[CONFIG_GATE_SET_MEMBER_LOCAL_ADDR]) {
        LOG_WARN(&server->log,
                 "unable to set a member local address due to lack of suitable local addresses",
                 log_strs("advertise-peer-urls", options.own_urls, options.own_url_count));
    }
    server->peers = peers_new(&options);
    arena_fini(&arena);
}
