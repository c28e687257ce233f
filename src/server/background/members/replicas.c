/* Read replicas are learners that serve clients and are never promoted. Upstream members do not know them, and are
 * called "unsupported" here. This file checks for such members, and limits what the leader sends to replicas:
 *
 *   heartbeats  Those that only confirm a read index are skipped, because replicas are no part of the
 *               quorum.
 *   snapshots   A transfer waits for those to other members. After a transfer, its replica waits for as
 *               long as it took, so one that can never catch up uses the uplink half of the time at most.
 *
 * Other background tasks have their own rules for replicas: retention.c for the Raft
 * log, space.c for NOSPACE, comparison.c and corruption.c for data checks, versions.c for downgrades. */

#include "server/background/tasks.h"

#include "server/background/members/members.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"

#include <inttypes.h>

/* A snapshot transfer to one replica delays that to another by at most this long. */
#define SNAPSHOT_WAIT_MAX_NS (60 * NS_PER_SEC)
/* A persistent problem is logged at this interval. */
#define WARN_NS (30 * NS_PER_SEC)

/* The leader's record of one replica. */
struct replica {
    member_id id;                /* 0: the slot is free */
    mono_ns heartbeat_at;        /* when the last heartbeat was let through */
    mono_ns snapshot_began;      /* 0: no transfer is in progress */
    mono_ns snapshot_not_before; /* the end of the pause after its last transfer */
    /* A MsgSnap was withheld, and Raft must be made to repeat it. */
    bool is_snapshot_deferred;
};

struct replicas {
    struct replica records[MEMBER_REPLICAS_MAX];
    bool has_checked_flag; /* check_read_replica_flag() has run. */
    mono_ns leader_seen_at;
    mono_ns warn_at;
    struct metric *is_replica;
    struct metric *count;
    struct metric *unsupported;
    struct metric *lag;
    struct metric *deferred;
};

/* ---- unsupported members --------------------------------------------------------------------- */

/* Returns a member that has announced no support for replicas, or NULL. */
static const struct member *find_unsupported(const struct server *server)
{
    const struct member_set *members = server->machine->members;
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        if (peers_release(server->peers, member->id).family == PEER_UPSTREAM) {
            return member;
        }
    }
    return NULL;
}

enum status replicas_may_add(const struct server *server, struct server_request *request)
{
    const struct member_set *members = server->machine->members;
    const struct member *unsupported = find_unsupported(server);
    if (unsupported != NULL) {
        request->text = arena_printf(
            request->arena, "etcdserver: member %" PRIx64 " (%s) does not support read replicas",
            unsupported->id, unsupported->name);
        return STATUS_REPLICAS_UNSUPPORTED;
    }
    if (server->machine->downgrade.major != 0) {
        return STATUS_DOWNGRADE_IN_PROGRESS;
    }
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        if (member->id != server->machine->member_id && !member_is_replica(member) &&
            peers_release(server->peers, member->id).family != PEER_ETCDC) {
            request->text = arena_printf(request->arena,
                                         "etcdserver: member %" PRIx64
                                         " (%s) has not connected, so it may not support read "
                                         "replicas; start or remove it",
                                         member->id, member->name);
            return STATUS_UNHEALTHY;
        }
    }
    return STATUS_OK;
}

void replicas_encode_addition(const struct server *server, const struct member *member,
                              struct buf *out)
{
    bool has_replicas =
        member_is_replica(member) || member_set_replica_count(server->machine->members) > 0;
    /* An "exempt" addition does not count replicas against --max-learners. */
    if (member->is_learner && has_replicas && find_unsupported(server) == NULL) {
        member_encode_exempt_addition(member, out);
    } else {
        member_encode_row(member, out);
    }
}

bool replicas_ignores_message(const struct server *server, const struct raft_message *message)
{
    if (!server__runs_as_replica(server)) {
        return false;
    }
    return server_space_is_low(server) ||
           peers_release(server->peers, message->from).family != PEER_ETCDC;
}

/* ---- what the leader sends ------------------------------------------------------------------- */

/* Finds or adds a replica's record. Returns NULL if all slots are taken, which lasts until the tick after a removal. */
static struct replica *record_of(struct replicas *replicas, member_id id)
{
    struct replica *vacant = NULL;
    for (size_t i = 0; i < ARRAY_LEN(replicas->records); i++) {
        if (replicas->records[i].id == id) {
            return &replicas->records[i];
        }
        vacant = vacant == NULL && replicas->records[i].id == 0 ? &replicas->records[i] : vacant;
    }
    if (vacant != NULL) {
        vacant->id = id;
    }
    return vacant;
}

static bool may_send_snapshot(const struct server *server, const struct replica *replica)
{
    const struct replicas *replicas = server->tasks->replicas;
    mono_ns now = loop_now(server->loop);
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[i];
        if (!server__is_replica(server, id) && server__is_delivering(server, id)) {
            return false;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(replicas->records); i++) {
        mono_ns began = replicas->records[i].snapshot_began;
        if (began != 0 &&
            (&replicas->records[i] == replica || now - began < SNAPSHOT_WAIT_MAX_NS)) {
            return false;
        }
    }
    return now >= replica->snapshot_not_before;
}

bool replicas_withholds_message(struct server *server, const struct raft_message *message)
{
    mono_ns now = loop_now(server->loop);
    struct replica *replica = server__is_replica(server, message->to)
                                  ? record_of(server->tasks->replicas, message->to)
                                  : NULL;
    if (replica == NULL) {
        return false;
    }
    if (message->type == RAFT_MSG_HEARTBEAT) {
        if (now - replica->heartbeat_at < server->config->heartbeat_ms * NS_PER_MS / 2) {
            return true;
        }
        replica->heartbeat_at = now;
    } else if (message->type == RAFT_MSG_SNAP) {
        if (!may_send_snapshot(server, replica)) {
            metric_add(server->tasks->replicas->deferred, !replica->is_snapshot_deferred);
            replica->is_snapshot_deferred = true;
            return true;
        }
        replica->is_snapshot_deferred = false;
        replica->snapshot_began = now;
    }
    return false;
}

/* Frees the records of removed replicas, starts the pause after a finished transfer, and retries deferred snapshots. */
static void track_snapshots(struct server *server)
{
    mono_ns now = loop_now(server->loop);
    for (size_t i = 0; i < ARRAY_LEN(server->tasks->replicas->records); i++) {
        struct replica *replica = &server->tasks->replicas->records[i];
        if (replica->id == 0 || member_set_find(server->machine->members, replica->id) == NULL) {
            *replica = (struct replica){0};
            continue;
        }
        if (replica->snapshot_began != 0 && !server__is_delivering(server, replica->id)) {
            replica->snapshot_not_before = now + (now - replica->snapshot_began);
            replica->snapshot_began = 0;
        }
        if (replica->is_snapshot_deferred && may_send_snapshot(server, replica)) {
            replica->is_snapshot_deferred = false;
            /* Reporting a failure makes Raft send the MsgSnap again. */
            raft_report_snapshot(node_raft(server->node), replica->id, false);
        }
    }
}

/* ---- logs and metrics ------------------------------------------------------------------------ */

/* Logs if --read-replica disagrees with this member's role, which was fixed when it joined. */
static void check_read_replica_flag(const struct server *server)
{
    bool is_replica = server__runs_as_replica(server);
    if (server->config->read_replica && !is_replica) {
        LOG_ERROR(&server->log,
                  "ignoring --read-replica: this member did not join as a read replica",
                  log_str("remedy", "remove the flag, or remove the member, delete its data "
                                    "directory and join again"));
    } else if (is_replica && !server->config->read_replica) {
        LOG_WARN(&server->log,
                 "--read-replica is not set, but this member is still a read replica, because it "
                 "joined as one",
                 log_str("remedy", "add the flag, or delete the data directory and join again"));
    }
}

static void log_persistent_problems(struct server *server, const struct member *unsupported)
{
    struct replicas *replicas = server->tasks->replicas;
    mono_ns now = loop_now(server->loop);
    if (server->leader != RAFT_NONE && server__reaches(server, server->leader)) {
        replicas->leader_seen_at = now;
    }
    if (now < replicas->warn_at) {
        return;
    }
    if (unsupported != NULL) {
        replicas->warn_at = now + WARN_NS;
        LOG_ERROR(&server->log,
                  "a member runs a version without support for read replicas; they cannot serve "
                  "requests whenever it is the leader",
                  log_hex("member-id", unsupported->id), log_str("name", unsupported->name),
                  log_str("remedy", "upgrade that member, or remove the read replicas"));
    } else if (server__runs_as_replica(server) && now - replicas->leader_seen_at >= WARN_NS) {
        replicas->warn_at = now + WARN_NS;
        LOG_WARN(&server->log, "this read replica has no leader",
                 log_duration("for", (int64_t)(now - replicas->leader_seen_at)),
                 log_str("remedy", "check the voters and this member's disk; if the voters were "
                                   "restored from a backup, delete "
                                   "this member's data directory and join again"));
    }
}

/* Returns the number of committed entries that the slowest replica lacks; 0 on a follower. */
static raft_index largest_lag(const struct server *server)
{
    const struct raft *raft = node_raft(server->node);
    raft_index commit = server_commit_index(server);
    raft_index lag = 0;
    for (size_t i = 0; server->is_leader && i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        if (server__is_replica(server, peer.id) && peer.match + lag < commit) {
            lag = commit - peer.match;
        }
    }
    return lag;
}

/* Makes a replica forget a leader that has been silent for two election timeouts. A replica never campaigns, so Raft
 * would name that leader forever, and requests that require a leader would not fail. */
static void forget_silent_leader(struct server *server)
{
    struct raft *raft = node_raft(server->node);
    if (server__runs_as_replica(server) && raft_leader(raft) != RAFT_NONE &&
        raft_leaderless_ticks(raft) >= 2 * server->config->election_ticks) {
        raft_forget_leader(raft);
        server__kick(server);
    }
}

static void tick(struct server *server)
{
    struct replicas *replicas = server->tasks->replicas;
    size_t count = member_set_replica_count(server->machine->members);
    const struct member *unsupported = count > 0 ? find_unsupported(server) : NULL;
    if (server->has_published && !replicas->has_checked_flag) {
        replicas->has_checked_flag = true;
        check_read_replica_flag(server);
    }
    track_snapshots(server);
    forget_silent_leader(server);
    log_persistent_problems(server, unsupported);
    metric_set(replicas->is_replica, server__runs_as_replica(server));
    metric_set(replicas->count, (double)count);
    metric_set(replicas->unsupported, unsupported != NULL);
    metric_set(replicas->lag, count > 0 ? (double)largest_lag(server) : 0);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void load(struct server *server)
{
    struct metrics *metrics = server->options.metrics;
    struct replicas *replicas = BACKGROUND_NEW(server, struct replicas);
    replicas->leader_seen_at = loop_now(server->loop);
    replicas->is_replica = metrics_gauge(metrics, "etcdc_server_is_read_replica",
                                         "1 if this member is a read replica, 0 otherwise.", "");
    replicas->count = metrics_gauge(metrics, "etcdc_server_read_replicas",
                                    "The number of read replicas in the cluster.", "");
    replicas->unsupported = metrics_gauge(
        metrics, "etcdc_server_read_replicas_unsupported",
        "1 if the cluster has read replicas and a member that does not support them.", "");
    replicas->lag = metrics_gauge(
        metrics, "etcdc_server_read_replica_lag_entries",
        "Committed entries that the slowest read replica lacks. Only the leader reports it.", "");
    replicas->deferred = metrics_counter(
        metrics, "etcdc_server_read_replica_snapshots_deferred_total",
        "Snapshots for read replicas that were postponed to protect the leader's uplink.", "");
    metric_set(replicas->is_replica, server__runs_as_replica(server));
    server->tasks->replicas = replicas;
}

const struct background_task replicas_task = {.load = load, .tick = tick};
