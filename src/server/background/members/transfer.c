/* Leadership goes from one member to another on purpose: because somebody asks for it (MoveLeader),
 * because the leader stops, because its disk does not answer, or because of priorities (priority.c). */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "rpc.pb-c.h"
#include "server/background/members/members.h"

/* A commit of the database is not stalled while it may still be going at 1 MB/s. */
#define COMMIT_NS_PER_BYTE 1000

struct transfers {
    struct server *server;
    bool was_hanging; /* the log took no write at the last tick */
    /* Since when a majority has had entries on disk after `stable`, this member's last durable one. */
    mono_ns outpaced_since; /* 0: it has none */
    raft_index stable;
    bool was_database_stalled;
    uint64_t ahead_ticks; /* in a row, at which this member had applied ahead of its disk */

    /* Handing over before a stop. */
    struct timer timer;
    mono_ns began;
    mono_ns successor_since; /* 0: there is none yet */
    bool has_led;            /* others, when it began */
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

/* ---- asked for ------------------------------------------------------------------------------- */

/* Answers whoever has waited for the member that leads now. */
static void answer_moved(struct server *server)
{
    LIST_FOR_EACH (requests_in(server, REQUEST_AWAITS_LEADER), link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        const Etcdserverpb__MoveLeaderRequest *message = request->message;
        if (request->kind != REQUEST_MOVE_LEADER || message->targetid != server->leader) {
            continue;
        }
        log_finished(server, request->former_leader, request->started);
        server__finish(server, request, STATUS_OK); /* compatibility: without a header */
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
        answer_moved(server);
    }
}

/* ---- a disk that hangs ----------------------------------------------------------------------- */

uint64_t server_log_hangs_ns(const struct server *server)
{
    return node_stalled_ns(server->node);
}

/* Raft gives a transfer up after an election timeout, and then the next is asked. */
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

/* At the bound of its backlog, a leader stops the whole cluster until a large write ends. A burst is no reason to leave. */
static bool track_backlog(struct server *server)
{
    struct transfers *transfers = server->tasks->transfers;
    transfers->ahead_ticks =
        node_storable(server->node) == UINT64_MAX ? 0 : transfers->ahead_ticks + 1;
    return transfers->ahead_ticks >= server->config->election_ticks &&
           node_backlog_bytes(server->node) >= node_backlog_bytes_max(server->node) / 4 * 3;
}

/* With --wal-dir, the database's disk can hang alone, and the leader would stop the cluster once its pending set is full.
 * Returns true for a stall that began in this member's leadership, so that leadership does not circle if all disks hang. */
static bool track_database(struct server *server)
{
    struct transfers *transfers = server->tasks->transfers;
    uint64_t bytes;
    mono_ns began = backend_commit_began(server->machine->backend, &bytes);
    uint64_t allowed_ns =
        (uint64_t)config_request_timeout_ns(server->config) + bytes * COMMIT_NS_PER_BYTE;
    bool is_stalled =
        began != 0 && loop_now(server->loop) > began + allowed_ns && !transfers->was_hanging;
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

/* Makes a leader hand over whose log takes no write while those of the others do. */
static void tick(struct server *server)
{
    bool is_outpaced = track_outpaced(server);
    uint64_t hangs_ns = server_log_hangs_ns(server);
    if ((hangs_ns > 0) != server->tasks->transfers->was_hanging) {
        server->tasks->transfers->was_hanging = hangs_ns > 0;
        if (hangs_ns > 0) {
            LOG_WARN(&server->log,
                     "the disk is stalled: a WAL write has taken longer than the election timeout; "
                     "this member avoids leadership until the write completes",
                     log_duration("took", (int64_t)hangs_ns),
                     log_str("path", config_wal_dir(server->config)));
        } else {
            LOG_INFO(&server->log, "WAL writes have resumed",
                     log_str("path", config_wal_dir(server->config)));
        }
    }
    bool is_database_stalled = track_database(server);
    if (track_backlog(server) || is_database_stalled ||
        (hangs_ns > 0 && (is_outpaced || PLANTED(busy_is_hung))) ||
        !member_status_may(server, MAY_LEAD)) {
        server__yield(server);
    }
}

/* ---- before a stop --------------------------------------------------------------------------- */

/* Others may not know the new leader yet, and what they forward here meanwhile is returned or relayed: so
 * this member stays for some ticks more. */
#define LINGER_TICKS 3

static bool has_handed_over(struct server *server)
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

/* Several times a tick: raft gives a transfer up after an election timeout, and whoever is the most
 * advanced then is asked next. So is another one as soon as the connections to the first break. */
static void on_hand_over(struct timer *timer)
{
    struct transfers *transfers = CONTAINER_OF(timer, struct transfers, timer);
    struct server *server = transfers->server;
    ASSERT(transfers->done != NULL);
    mono_ns now = loop_now(server->loop);
    mono_ns patience = (mono_ns)config_request_timeout_ns(server->config);
    bool is_over =
        !transfers->has_led || !server__has_company(server) || now - transfers->began >= patience;
    is_over = is_over || has_handed_over(server);
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    bool has_target =
        raft.lead_transferee != RAFT_NONE && server__reaches(server, raft.lead_transferee);
    /* Raft may know already what server->is_leader is told at the end of this turn. */
    if (!is_over && raft.state == RAFT_LEADER && !has_target) {
        raft_id successor = node_successor(server->node);
        is_over = successor == RAFT_NONE; /* nobody is there */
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
    timer_init(&server->tasks->transfers->timer, on_hand_over);
}

const struct background_task transfer_task = {
    .load = load, .tick = tick, .leader_changed = answer_moved};
