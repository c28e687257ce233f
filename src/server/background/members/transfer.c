/* Leadership transfers: on request (MoveLeader), before the leader stops, when its disk stalls, or because of
 * priorities (priority.c).
 *
 * At each tick, the leader hands over if it may not lead, or if one of three trackers finds that its disk holds the
 * cluster back: track_outpaced() for a hung WAL, track_backlog() for a slow WAL, and track_database() for a hung
 * commit. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "rpc.pb-c.h"
#include "server/background/members/members.h"

/* A database commit does not count as stalled while it could still be progressing at 1 MB/s. */
#define COMMIT_NS_PER_BYTE 1000

struct transfers {
    struct server *server;
    bool was_wal_stalled; /* The WAL was stalled at the last tick. */
    /* Since when a majority has stored entries after `stable`, this member's last durable index, or 0. */
    mono_ns outpaced_since;
    raft_index stable;
    bool was_database_stalled;
    uint64_t ahead_ticks; /* consecutive ticks with entries applied before they were durable */

    /* State of the transfer before a stop. */
    struct timer timer;
    mono_ns began;
    mono_ns successor_since; /* when a new leader became known, or 0 */
    bool has_led;            /* This member led other members when the stop began. */
    /* The callback of server_hand_over(); NULL until that is called. */
    void (*done)(void *ctx);
    void *ctx;
};

void server__transfer(struct server *server, raft_id target)
{
    ASSERT(target != RAFT_NONE);
    LOG_INFO(&server->log, "leadership transfer starting",
             log_hex("local-member-id", server->machine->member_id),
             log_hex("current-leader-member-id", server->leader),
             log_hex("transferee-member-id", target));
    raft_transfer_leader(node_raft(server->node), target);
    server__kick(server);
}

static void log_finished(struct server *server, raft_id from, mono_ns began)
{
    LOG_INFO(&server->log, "leadership transfer finished",
             log_hex("local-member-id", server->machine->member_id),
             log_hex("old-leader-member-id", from), log_hex("new-leader-member-id", server->leader),
             log_duration("took", (int64_t)(loop_now(server->loop) - began)));
}

/* ---- MoveLeader requests --------------------------------------------------------------------- */

/* Finishes the MoveLeader requests whose target is now the leader. */
static void finish_move_requests(struct server *server)
{
    LIST_FOR_EACH (requests_in(server, REQUEST_AWAITS_LEADER), link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        const Etcdserverpb__MoveLeaderRequest *message = request->message;
        if (request->kind != REQUEST_MOVE_LEADER || message->targetid != server->leader) {
            continue;
        }
        log_finished(server, request->former_leader, request->started);
        server__finish(server, request, STATUS_OK); /* Compatibility: the response has no header. */
    }
}

void server__move_leader(struct server *server, struct server_request *request)
{
    const Etcdserverpb__MoveLeaderRequest *message = request->message;
    const struct member *target = member_set_find(server->machine->members, message->targetid);
    if (!server->is_leader) {
        server__finish(server, request, STATUS_NOT_LEADER);
    } else if (target == NULL || target->is_learner) {
        server__finish(server, request, STATUS_BAD_TRANSFEREE);
    } else {
        request->former_leader = server->leader;
        priority_hold(server, target->id);
        if (target->id != server->leader) {
            server__transfer(server, target->id);
        }
        server__move(server, request, REQUEST_AWAITS_LEADER);
        finish_move_requests(server);
    }
}

/* ---- stalled disks --------------------------------------------------------------------------- */

uint64_t server_log_hangs_ns(const struct server *server)
{
    return node_stalled_ns(server->node);
}

/* Raft abandons a transfer after an election timeout. The next call then chooses a successor again. */
void server__yield(struct server *server)
{
    struct raft_status raft;
    if (!server->is_leader || machine_is_alone(server->machine)) {
        return;
    }
    raft_status(node_raft(server->node), &raft);
    raft_id successor = node_successor(server->node);
    if (raft.lead_transferee == RAFT_NONE && successor != RAFT_NONE) {
        server__transfer(server, successor);
    }
}

/* Returns true if the disks of a majority have been ahead of this member's for an election timeout,
 * in which its own has finished nothing. Otherwise another leader would be no better. */
static bool track_outpaced(struct server *server)
{
    struct transfers *transfers = server->tasks->transfers;
    mono_ns now = loop_now(server->loop);
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    if (raft.hard_state.commit <= raft.stable) {
        transfers->outpaced_since = 0;
        return false;
    }
    if (transfers->outpaced_since == 0 || transfers->stable != raft.stable) {
        transfers->outpaced_since = now;
        transfers->stable = raft.stable;
    }
    return now - transfers->outpaced_since >= server__election_ns(server);
}

/* Returns true if the WAL backlog is near its limit, at which the leader would stall the whole cluster until a large
 * write completes. A burst shorter than an election timeout does not count. */
static bool track_backlog(struct server *server)
{
    struct transfers *transfers = server->tasks->transfers;
    /* node_storable() is UINT64_MAX unless entries were applied before they were durable. */
    transfers->ahead_ticks =
        node_storable(server->node) == UINT64_MAX ? 0 : transfers->ahead_ticks + 1;
    return transfers->ahead_ticks >= server->config->election_ticks &&
           node_backlog_bytes(server->node) >= node_backlog_bytes_max(server->node) / 4 * 3;
}

/* Logs a stalled database commit. Returns true if the stall began in this member's leadership, so that leadership
 * does not circle if all disks hang, and uncommitted rows fill half of their limit. With --wal-dir the database's
 * disk can hang alone, and the leader would stop the cluster at that limit. */
static bool track_database(struct server *server)
{
    struct transfers *transfers = server->tasks->transfers;
    uint64_t bytes;
    mono_ns began = backend_commit_began(server->machine->backend, &bytes);
    uint64_t allowed_ns =
        (uint64_t)config_request_timeout_ns(server->config) + bytes * COMMIT_NS_PER_BYTE;
    bool is_stalled =
        began != 0 && loop_now(server->loop) > began + allowed_ns && !transfers->was_wal_stalled;
    if (is_stalled && !transfers->was_database_stalled) {
        LOG_WARN(&server->log,
                 "the disk is stalled: a commit of the database has taken longer than the request "
                 "timeout",
                 log_str("path", backend_path(server->machine->backend)));
    }
    transfers->was_database_stalled = is_stalled;
    return is_stalled && began > server->leader_since &&
           backend_room(server->machine->backend) != UINT64_MAX;
}

/* Logs WAL stalls, and transfers leadership away if this leader's disk holds the cluster back or it may not lead. */
static void tick(struct server *server)
{
    bool is_outpaced = track_outpaced(server);
    uint64_t stalled_ns = server_log_hangs_ns(server);
    if ((stalled_ns > 0) != server->tasks->transfers->was_wal_stalled) {
        server->tasks->transfers->was_wal_stalled = stalled_ns > 0;
        if (stalled_ns > 0) {
            LOG_WARN(&server->log,
                     "the disk is stalled: a WAL write has taken longer than the election timeout; "
                     "this member avoids leadership until the write completes",
                     log_duration("took", (int64_t)stalled_ns),
                     log_str("path", config_wal_dir(server->config)));
        } else {
            LOG_INFO(&server->log, "WAL writes have resumed",
                     log_str("path", config_wal_dir(server->config)));
        }
    }
    bool is_database_stalled = track_database(server);
    if (track_backlog(server) || is_database_stalled ||
        (stalled_ns > 0 && (is_outpaced || PLANTED(busy_is_hung))) ||
        !member_status_may(server, MAY_LEAD)) {
        server__yield(server);
    }
}

/* ---- before a stop --------------------------------------------------------------------------- */

/* This member stays up for this many ticks after a transfer, to return or relay what members that do not know the
 * new leader yet forward to it. */
#define LINGER_TICKS 3

/* Returns true once another member has led for LINGER_TICKS. Records and logs when it first sees that leader. */
static bool track_successor(struct server *server)
{
    struct transfers *transfers = server->tasks->transfers;
    mono_ns now = loop_now(server->loop);
    if (server->is_leader || server->leader == RAFT_NONE) {
        return false;
    }
    if (transfers->successor_since == 0) {
        log_finished(server, server->machine->member_id, transfers->began);
        transfers->successor_since = now;
    }
    return now - transfers->successor_since >=
           LINGER_TICKS * server->config->heartbeat_ms * NS_PER_MS;
}

/* Drives the transfer before a stop, several times per tick. If Raft abandons it after an election timeout, or the
 * connections to the target break, it starts again with the best successor at that time. It calls done() at once if
 * this member did not lead or reaches no successor, and otherwise after the request timeout at the latest. */
static void on_hand_over_timer(struct timer *timer)
{
    struct transfers *transfers = CONTAINER_OF(timer, struct transfers, timer);
    struct server *server = transfers->server;
    ASSERT(transfers->done != NULL);
    mono_ns now = loop_now(server->loop);
    mono_ns timeout_ns = (mono_ns)config_request_timeout_ns(server->config);
    bool is_over = !transfers->has_led || !server__has_active_peer(server) ||
                   now - transfers->began >= timeout_ns;
    is_over = is_over || track_successor(server);
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    bool has_target =
        raft.lead_transferee != RAFT_NONE && server__reaches(server, raft.lead_transferee);
    /* Uses Raft's state, because server->is_leader is only updated at the end of the turn. */
    if (!is_over && raft.state == RAFT_LEADER && !has_target) {
        raft_id successor = node_successor(server->node);
        is_over = successor == RAFT_NONE; /* no voter is available */
        if (!is_over) {
            server__transfer(server, successor);
        }
    }
    if (is_over) {
        transfers->done(transfers->ctx);
    } else {
        timer_start(server->loop, timer, now + server->config->heartbeat_ms * NS_PER_MS / 10);
    }
}

bool server__is_handing_over(const struct server *server)
{
    return server->tasks->transfers->done != NULL;
}

void server_hand_over(struct server *server, void (*done)(void *ctx), void *ctx)
{
    struct transfers *transfers = server->tasks->transfers;
    ASSERT(transfers->done == NULL);
    ASSERT(!server->is_stopping);
    transfers->has_led = server->is_leader && !machine_is_alone(server->machine);
    transfers->done = done;
    transfers->ctx = ctx;
    transfers->began = loop_now(server->loop);
    timer_start(server->loop, &transfers->timer, 0);
}

/* ---- life cycle ------------------------------------------------------------------------------- */

static void load(struct server *server)
{
    server->tasks->transfers = BACKGROUND_NEW(server, struct transfers);
    server->tasks->transfers->server = server;
    timer_init(&server->tasks->transfers->timer, on_hand_over_timer);
}

const struct background_task transfer_task = {
    .load = load, .tick = tick, .leader_changed = finish_move_requests};
