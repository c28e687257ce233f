/* Out of space while running: what is refused, who is told, and how it ends.
 *
 * Log, database and snapshots meet a full disk before they write anything: a refused allocation can
 * be tried again, a failed sync never. They put off what did not fit and say so here. Two levels:
 *
 *   low   something could not be preallocated: the next WAL segment, the database's reserve, or a .snap file
 *   out   the reserves are nearly used up
 *
 * Clients notice only the level of the quorum (space_quorum.c). If that is low, the full members raise NOSPACE, and all
 * reject puts before proposing them, even after a disarm. Deletes and compactions use the reserves. If it is out, all
 * writes but alarms are rejected.
 *
 * A defragmentation takes as much of the disk as the database, for a while, and gives it back when
 * it is given up. So it is given up before the alarm is raised, which lasts until somebody disarms
 * it: only if it is still low when that is back, the alarm follows; until then the reserves serve.
 *
 * Before that, while the log's last segment has still to be filled, the lack of a next one is no
 * trouble (tight): the member makes a snapshot and removes the segments that it makes needless.
 *
 * Every second it is looked whether there is room again. Then the reserves are made up, and when
 * the alarm has been disarmed, everything goes on; nothing has to be restarted.
 *
 * The operator disarms it, or, with --nospace-disarm-threshold-percent, the member itself, in the
 * order of the list: so one at a time, and none while an earlier member still lacks space, which
 * keeps all from writing anyway. A removal or a restore leaves alarms without a member; any member
 * that has space disarms those. */
#include "server/background/tasks.h"

#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"

#define RETRY_NS NS_PER_SEC
/* The first one asks for the space that is back, the second has the answer. */
#define PUT_OFF_RETRIES 2
/* The database shrinks for the WAL only after this many retries: removing segments is cheaper. */
#define SHRINK_RETRIES 5
/* Operations that may wait in memory for a database that cannot grow. */
#define PENDING_OPS_MAX 100000
#define PENDING_BYTES_MAX ((uint64_t)64 << 20)
/* More than a .snap file has, which is a list of the members. */
#define SNAPSHOT_BYTES ((uint64_t)1 << 20)

/* A read replica logs its lack of space at this interval. */
#define REPLICA_WARN_NS (60 * NS_PER_SEC)

static void warn_as_replica(struct server *server)
{
    mono_ns now = loop_now(server->loop);
    mono_ns *warned_at = &server->tasks->space->replica_warned_at;
    if (*warned_at == 0 || now - *warned_at >= REPLICA_WARN_NS) {
        *warned_at = now;
        LOG_WARN(
            &server->log,
            server_space_is_low(server)
                ? "the disk of this read replica is full; replication pauses until space is freed"
                : "this read replica exceeds --quota-backend-bytes; rejecting its clients' writes",
            log_i64("quota-size-bytes", config_quota(server->config)));
    }
}

void server__raise_nospace(struct server *server)
{
    if (server__runs_as_replica(server)) {
        warn_as_replica(server);
        return;
    }
    /* A member that is left behind would never see its alarm applied, and would repeat it after each disarm. */
    if (server->tasks->space->is_alarm_proposed || server->is_stopping ||
        server_is_left_behind(server)) {
        return;
    }
    struct raft_payload *payload = server__encode_nospace(server);
    server->tasks->space->is_alarm_proposed = true;
    server->tasks->space->alarm_proposed_at = loop_now(server->loop);
    LOG_WARN(&server->log, "alarm raised", log_str("alarm", "NOSPACE"),
             log_hex("from", server->machine->member_id));
    node_propose(server->node, payload, false);
    raft_payload_unref(&payload);
}

static bool is_raised(const struct server *server)
{
    for (size_t i = 0; i < alarms_count(server->machine->alarms); i++) {
        struct alarm alarm = alarms_at(server->machine->alarms, i);
        if (alarm.type == ALARM_NOSPACE && alarm.member_id == server->machine->member_id) {
            return true;
        }
    }
    return false;
}

static bool is_low(const struct space *space)
{
    return space->wal >= WAL_SPACE_LOW || space->backend != BACKEND_SPACE_OK ||
           (space->is_snapshot_short && space->wal != WAL_SPACE_TIGHT);
}

/* The member list is complete only when the log has been replayed, which publishing proves. */
static bool is_orphaned(const struct server *server, uint64_t owner)
{
    return server->has_published && !server__runs_as_replica(server) &&
           member_set_find(server->machine->members, owner) == NULL;
}

/* Returns true if this member may disarm the first NOSPACE alarm of the list, and its owner. */
static bool is_next_to_disarm(const struct server *server, uint64_t *owner_out)
{
    for (size_t i = 0; i < alarms_count(server->machine->alarms); i++) {
        struct alarm alarm = alarms_at(server->machine->alarms, i);
        if (alarm.type == ALARM_NOSPACE) {
            *owner_out = alarm.member_id;
            return alarm.member_id == server->machine->member_id ||
                   is_orphaned(server, alarm.member_id);
        }
    }
    return false;
}

/* The quota looks at the whole file, so that has to be smaller, too: at least half of what is above
 * the mark can be written before the alarm comes back. */
static bool is_below_mark(const struct server *server, uint64_t *in_use_out)
{
    struct backend_stats stats;
    uint64_t quota = (uint64_t)config_quota(server->config);
    uint64_t mark = quota / 100 * server->config->nospace_disarm_threshold_percent;
    backend_stats(server->machine->backend, &stats);
    *in_use_out = stats.size_in_use;
    return stats.size_in_use < mark && stats.size < mark + (quota - mark) / 2;
}

static void disarm(struct server *server, uint64_t owner, uint64_t in_use)
{
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
    alarm.memberid = owner;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    struct raft_payload *payload = server__encode_own(server, REQUEST_ALARM, &alarm);
    server->tasks->space->disarmed_at = loop_now(server->loop);
    LOG_INFO(&server->log, "space is available again; disarming the NOSPACE alarm",
             log_str("alarm", "NOSPACE"), log_hex("from", owner),
             log_u64("db-size-in-use-bytes", in_use),
             log_u64("threshold-percent", server->config->nospace_disarm_threshold_percent));
    node_propose(server->node, payload, false);
    raft_payload_unref(&payload);
}

/* Returns true from an alarm with the database over half its quota until the disarm. If only the disk is full, free pages are
 * safer in the file, where no other program can take them. */
static bool track_quota_alarm(struct server *server)
{
    struct space *space = server->tasks->space;
    uint64_t half_quota = (uint64_t)config_quota(server->config) / 2;
    space->has_quota_alarm =
        alarms_any(server->machine->alarms, ALARM_NOSPACE) &&
        (space->has_quota_alarm || !server_space_fits_quota(server, half_quota));
    return space->has_quota_alarm;
}

/* Called in each tick. While the quota keeps everybody from writing, free pages are of no use in
 * the file, and neither while the WAL lacks the space that they take. */
static void mind_mark(struct server *server)
{
    const struct config *config = server->config;
    uint64_t in_use = 0;
    int64_t delay = config->backend_shrink_delay_ns > 0 ? config->backend_shrink_delay_ns : 0;
    uint64_t owner = 0;
    bool is_next = is_next_to_disarm(server, &owner);
    bool is_waiting = config->nospace_disarm_threshold_percent > 0 && is_next;
    bool is_wal_short = server->tasks->space->wal_low_retries >= SHRINK_RETRIES;
    struct backend_stats stats;
    backend_stats(server->machine->backend, &stats);
    /* Large values may not fit the free pages, and would then take the file to its quota. */
    bool is_hollow = delay > 0 && stats.size > (uint64_t)config_quota(config) / 8 * 7 &&
                     stats.size_in_use < stats.size / 2;
    struct space *space = server->tasks->space;
    space->is_oversized = (server->has_tenants || space->is_oversized) &&
                          stats.size >= (uint64_t)config_quota(config);
    backend_set_shrink(server->machine->backend, (uint64_t)delay,
                       track_quota_alarm(server) || is_waiting || is_wal_short || is_hollow ||
                           (delay > 0 && space->is_oversized));
    mono_ns patience = (mono_ns)config_request_timeout_ns(config);
    bool is_proposed = server->tasks->space->disarmed_at > 0 &&
                       loop_now(server->loop) - server->tasks->space->disarmed_at < patience;
    if (!is_waiting || is_proposed || space_of_quorum(server) != SPACE_OK || server->is_stopping ||
        releases_is_trial_learner(server) || !is_below_mark(server, &in_use)) {
        return;
    }
    disarm(server, owner, in_use);
}

static void raise_if_quorum_is_full(struct server *server)
{
    struct space *space = server->tasks->space;
    bool is_alarming = server_space_level(server) != SPACE_OK &&
                       (space_of_quorum(server) != SPACE_OK || server__runs_as_replica(server));
    if (is_alarming && !space->was_alarming) {
        server__raise_nospace(server);
    }
    space->was_alarming = is_alarming;
}

/* Proposes the alarm again when it was lost with a leader, or proposes to disarm it. */
static void tick(struct server *server)
{
    mono_ns patience = (mono_ns)config_request_timeout_ns(server->config);
    raise_if_quorum_is_full(server);
    mind_mark(server);
    if (server->tasks->space->is_alarm_proposed &&
        loop_now(server->loop) - server->tasks->space->alarm_proposed_at >= patience &&
        !is_raised(server)) {
        server->tasks->space->is_alarm_proposed = false;
        server__raise_nospace(server);
    }
}

static bool is_out(const struct server *server)
{
    struct backend_stats stats;
    if (server->tasks->space->wal == WAL_SPACE_OUT) {
        return true;
    }
    if (server->tasks->space->backend != BACKEND_SPACE_OUT) {
        return false;
    }
    backend_stats(server->machine->backend, &stats);
    return stats.pending_ops > PENDING_OPS_MAX || stats.pending_bytes > PENDING_BYTES_MAX;
}

enum space_level server_space_level(const struct server *server)
{
    const struct space *space = server->tasks->space;
    if (is_out(server)) {
        return SPACE_OUT;
    }
    return is_low(space) && space->alarm_put_off == 0 ? SPACE_LOW : SPACE_OK;
}

static void retry_soon(struct server *server)
{
    if (!timer_running(&server->tasks->space->retry) && !server->is_stopping) {
        timer_start(server->loop, &server->tasks->space->retry, loop_now(server->loop) + RETRY_NS);
    }
}

/* Acts on the change that one of the reports below has told of. */
static void changed(struct server *server, const char *what, const char *why)
{
    struct space *space = server->tasks->space;
    space->is_logged_full = is_low(space);
    if (!is_low(space)) {
        space->alarm_put_off = 0;
        LOG_INFO(&server->log,
                 space->is_alarm_proposed || is_raised(server)
                     ? "disk space is available again; disarm the NOSPACE alarm to resume writes"
                     : "disk space is available again");
        return;
    }
    LOG_WARN(&server->log, "the disk is full; free disk space", log_str("for", what),
             log_str("path", why));
    if (backend_is_defragmenting(server->machine->backend)) {
        space->alarm_put_off = server->tasks->space->is_alarm_proposed ? 0 : PUT_OFF_RETRIES;
        backend_defrag_cancel(
            server->machine->backend, ERR_NOSPACE,
            "the disk is full, and the remaining space is reserved for other writes");
    } else {
        raise_if_quorum_is_full(server);
    }
    retry_soon(server);
}

void server_space_wal(enum wal_space space, void *ctx)
{
    struct server *server = ctx;
    enum wal_space before = server->tasks->space->wal;
    server->tasks->space->wal = space;
    if (space < WAL_SPACE_LOW) {
        server->tasks->space->wal_low_retries = 0;
    }
    if (before >= WAL_SPACE_LOW || space >= WAL_SPACE_LOW) {
        changed(server, "the log", config_wal_dir(server->config));
    }
    if (space == WAL_SPACE_TIGHT) {
        snapshotter_make_room(server->tasks->snapshotter);
        retry_soon(server);
    }
}

void server_space_backend(void *ctx, enum backend_space space, const char *why)
{
    struct server *server = ctx;
    server->tasks->space->backend = space;
    changed(server, "the database", why);
}

void server_space_snapshot(struct server *server, bool is_short, const char *why)
{
    if (server->tasks->space->is_snapshot_short != is_short) {
        bool was_low = is_low(server->tasks->space);
        server->tasks->space->is_snapshot_short = is_short;
        /* The shortage may have ended unlogged, when the WAL gave its reserve to the snapshot. */
        if (was_low || is_low(server->tasks->space) || server->tasks->space->is_logged_full) {
            changed(server, "a snapshot", why);
        }
    }
}

/* What the log holds in advance is the last reserve of a database that cannot write, and of a
 * snapshot: without them the log cannot be made shorter. */
void server_space_retry_wal(struct server *server)
{
    if (server->tasks->space->backend == BACKEND_SPACE_OUT) {
        wal_give_back(node_wal(server->node), UINT64_MAX);
    } else if (server->tasks->space->is_snapshot_short) {
        wal_give_back(node_wal(server->node), SNAPSHOT_BYTES);
    } else {
        wal_retry(node_wal(server->node));
    }
}

static void on_retry(struct timer *timer)
{
    struct server *server = CONTAINER_OF(timer, struct space, retry)->server;
    if (server->is_stopping ||
        (!is_low(server->tasks->space) && server->tasks->space->wal == WAL_SPACE_OK)) {
        return;
    }
    timer_start(server->loop, timer, loop_now(server->loop) + RETRY_NS);
    if (server->tasks->space->alarm_put_off > 0 &&
        !backend_is_defragmenting(server->machine->backend) &&
        --server->tasks->space->alarm_put_off == 0) {
        raise_if_quorum_is_full(server);
    }
    server->tasks->space->wal_low_retries += server->tasks->space->wal >= WAL_SPACE_LOW;
    server_space_retry_wal(server);
    backend_retry(server->machine->backend);
    snapshotter_make_room(server->tasks->snapshotter);
}

bool server_space_is_low(const struct server *server)
{
    return is_low(server->tasks->space);
}

bool server_space_fits_quota(const struct server *server, uint64_t cost)
{
    struct backend_stats stats;
    if (cost == 0) {
        return true;
    }
    backend_stats(server->machine->backend, &stats);
    uint64_t quota = (uint64_t)config_quota(server->config);
    if (server->has_tenants || server->tasks->space->is_oversized) {
        return stats.size_live + cost < quota && (stats.size + cost) / 2 < quota;
    }
    return stats.size + cost < quota;
}

void server_set_has_tenants(struct server *server, bool has_tenants)
{
    if (server->has_tenants) {
        server->tasks->space->is_oversized = true; /* until the next tick has looked at the file */
    }
    server->has_tenants = has_tenants;
}

bool server_space_allows(const struct server *server, enum request_kind kind, uint64_t cost)
{
    enum space_level level = space_of_quorum(server);
    if (server__runs_as_replica(server) && server_space_level(server) > level) {
        level = server_space_level(server);
    }
    return level == SPACE_OK || (cost == 0 && (kind == REQUEST_ALARM || level == SPACE_LOW));
}

void server_space_alarm_applied(struct server *server, bool is_raised)
{
    server->tasks->space->is_alarm_proposed = is_raised;
}

static void open(struct server *server)
{
    server->tasks->space = BACKGROUND_NEW(server, struct space);
    server->tasks->space->server = server;
    timer_init(&server->tasks->space->retry, on_retry);
}

/* What waits for the database to grow would hold up the stop for ever; the log has it. */
static bool is_stopped(struct server *server)
{
    timer_stop(server->loop, &server->tasks->space->retry);
    if (server->tasks->space->backend == BACKEND_SPACE_OUT) {
        backend_forget_waiters(server->machine->backend);
        server__compact_give_up(server);
        snapshotter_give_up(server->tasks->snapshotter);
        server__give_up_pins(server);
    }
    return true;
}

static void space_close(struct server *server)
{
    timer_stop(server->loop, &server->tasks->space->retry);
}

const struct background_task space_task = {
    .open = open, .tick = tick, .is_stopped = is_stopped, .close = space_close};
