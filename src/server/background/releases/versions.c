/* The cluster version: the highest version that all members support. Each member announces its own when it connects
 * to another (peer/peers.h); the leader takes the lowest and writes it to the Raft log.
 *
 * There are two cluster versions:
 *
 *   recorded   in the Raft log and the database. Upstream etcd refuses a data directory with a higher version than
 *              its own, so a cluster of only etcd.c records SERVER_FILES_VERSION. Upstream members report the
 *              recorded version to their clients, so while there is one, the lowest version of all members is
 *              recorded.
 *   reported   to clients, which choose features by it: the lowest version of the members, or the recorded one if
 *              that is higher and some members run upstream etcd.
 *
 * A downgrade (Maintenance.Downgrade) limits both to the previous minor version, after which members can be replaced
 * by that version. A cluster of only etcd.c needs no downgrade for that. Once a snapshot after the downgrade's entry
 * is on disk, an older release replays no entry that it does not know, and this member logs that it is ready.
 *
 * Compatibility: the rules and log lines are upstream etcd's. A member that is not connected leaves the version
 * undecided; a new cluster then begins with VERSION_MIN. */
#include "server/background/tasks.h"

#include "codec/proto/pb.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "server/cluster_releases.h"

#include "membership.pb-c.h"

#include <stdio.h>

#define VERSION_MIN ((struct version){3, 0})
/* How long a new cluster waits for its last members to connect, and a leader for its proposed version to be applied. */
#define DECISION_TIMEOUT_NS (2 * NS_PER_SEC)

struct versions {
    struct server *server;
    char reported[VERSION_TEXT]; /* "" while undecided */
    /* the version in a restored database, used while `reported` is "" */
    char stored[VERSION_TEXT];
    struct version downgrade; /* the target as of the last version entry */
    struct version recorded;  /* as of the last version entry */
    /* A snapshot at or after this index makes this member ready to downgrade. */
    raft_index snapshot_needed_at;
    bool is_ready_to_downgrade; /* That snapshot is on disk. */
    raft_term term;             /* in which this member began to lead */
    mono_ns leads_since;
    mono_ns proposed_at; /* of a version entry that is not applied yet; 0: none */
};

static struct version version_of(const char *text)
{
    struct version version = {0};
    enum err err = version_read(slice_str(text), &version);
    (void)err; /* An invalid text yields the zero version. */
    return version;
}

static bool is_set(struct version version)
{
    return version.major != 0;
}

static struct version older(struct version a, struct version b)
{
    return version_cmp(a, b) < 0 ? a : b;
}

/* Formats the version as major.minor, such as "3.6". */
static const char *minor_text(struct version version, char out[VERSION_TEXT])
{
    snprintf(out, VERSION_TEXT, "%u.%u", version.major, version.minor);
    return out;
}

/* ---- the versions of the members ------------------------------------------------------------- */

/* Returns the highest version that all members support, limited to the target of a downgrade. */
static struct version common_version(const struct server *server,
                                     const struct cluster_releases *all)
{
    struct version own = version_of(CONFIG_ETCD_VERSION);
    struct version lowest = all->has_upstream ? older(own, all->oldest.version) : own;
    struct version target = server->machine->downgrade;
    return is_set(target) ? older(lowest, target) : lowest;
}

/* Returns the version to report to clients, given the recorded one. */
static struct version reported_version(const struct server *server, struct version recorded)
{
    struct cluster_releases all = cluster_releases_of(server);
    struct version common = common_version(server, &all);
    if (version_cmp(recorded, version_of(SERVER_FILES_VERSION)) < 0) {
        return recorded;
    }
    if (!all.has_upstream) {
        return common;
    }
    return !all.has_unidentified && version_cmp(common, recorded) > 0 ? common : recorded;
}

static struct version recorded_of(const struct server *server)
{
    return version_of(member_set_cluster_version(server->machine->members));
}

/* ---- the reported version -------------------------------------------------------------------- */

static void log_change(const struct server *server, const char *from, const char *to)
{
    struct startup_log_member self = server__log_identity(server);
    char from_text[VERSION_TEXT];
    char to_text[VERSION_TEXT];
    minor_text(version_of(to), to_text);
    if (from[0] == '\0') {
        startup_log_cluster_version(server->config, &self, to_text);
    } else {
        startup_log_new_cluster_version(server->config, &self,
                                        minor_text(version_of(from), from_text), to_text);
    }
}

static void set_reported(struct versions *versions, struct version version)
{
    if (is_set(version)) {
        version_write(version, versions->reported);
        server_metrics_cluster_version(versions->server->metrics, versions->reported);
    }
}

/* Recomputes the version that is reported to clients, and logs a change. */
static void update_reported(struct versions *versions)
{
    struct server *server = versions->server;
    struct version version = reported_version(server, recorded_of(server));
    char text[VERSION_TEXT];
    version_write(version, text);
    if (is_set(version) && strcmp(text, versions->reported) != 0) {
        log_change(server, versions->reported, text);
        set_reported(versions, version);
    }
}

const char *server_cluster_version(const struct server *server)
{
    const struct versions *versions = server->tasks->versions;
    return versions->reported[0] != '\0' ? versions->reported : versions->stored;
}

const char *server_storage_version(const struct server *server)
{
    return server->tasks->versions->is_ready_to_downgrade ? server->tasks->versions->reported
                                                          : CONFIG_PEER_VERSION;
}

struct version server_downgrade(const struct server *server)
{
    return server->machine->downgrade;
}

/* ---- the recorded version -------------------------------------------------------------------- */

static void propose(struct server *server, struct version version)
{
    char from[VERSION_TEXT];
    char to[VERSION_TEXT];
    struct version recorded = recorded_of(server);
    ASSERT(is_set(version));
    minor_text(reported_version(server, version), to);
    if (is_set(recorded)) {
        LOG_INFO(&server->log, "updating cluster version using v3 API",
                 log_str("from", minor_text(recorded, from)), log_str("to", to));
    } else {
        LOG_INFO(&server->log, "setting up initial cluster version using v3 API",
                 log_str("cluster-version", to));
    }
    version_write(version, to);
    struct raft_payload *payload =
        server__encode_version(server, to, releases_metadata_form(server));
    node_propose_leading(server->node, payload, raft_current_term(node_raft(server->node)));
    raft_payload_unref(&payload);
    server->tasks->versions->proposed_at = loop_now(server->loop);
}

void versions_bootstrap(struct versions *versions)
{
    if (!is_set(recorded_of(versions->server))) {
        propose(versions->server, version_of(SERVER_FILES_VERSION));
    }
}

/* Returns the version that the leader should record, or zero for no change. */
static struct version version_to_record(const struct versions *versions, struct version recorded)
{
    static const struct version none = {0};
    const struct server *server = versions->server;
    struct version target = server->machine->downgrade;
    struct version files_version = version_of(SERVER_FILES_VERSION);
    struct cluster_releases all = cluster_releases_of(server);
    struct version common = common_version(server, &all);
    /* All members run etcd.c. */
    if (!all.has_unidentified && !all.has_upstream) {
        return version_cmp(recorded, files_version) == 0 ? none : files_version;
    }
    /* A mixed cluster: raise the version to the common one, and lower it only for a downgrade. */
    if (!all.has_unidentified) {
        bool is_above = is_set(target) && version_cmp(recorded, target) > 0;
        return is_above || version_cmp(common, recorded) > 0 ? common : none;
    }
    /* A member is not connected: only a new cluster gets a version, after a wait. */
    bool has_timed_out = loop_now(server->loop) - versions->leads_since >= DECISION_TIMEOUT_NS;
    return !is_set(target) && has_timed_out && !is_set(recorded) ? VERSION_MIN : none;
}

/* Returns true if the downgrade's target is this release's version, and no member is newer. Only a downgrade from
 * 3.8 can end that way; an upstream leader ends the others. */
static bool is_downgrade_complete(const struct server *server)
{
    struct version own = version_of(CONFIG_ETCD_VERSION);
    struct cluster_releases all = cluster_releases_of(server);
    return version_cmp(server->machine->downgrade, own) == 0 && !all.has_unidentified &&
           version_cmp(all.newest.version, own) <= 0;
}

static void end_downgrade(struct server *server)
{
    Membershippb__DowngradeInfoSetRequest off;
    membershippb__downgrade_info_set_request__init(&off);
    struct raft_payload *payload = server__encode_own(server, REQUEST_DOWNGRADE_SET, &off);
    LOG_INFO(&server->log, "the cluster has been downgraded",
             log_str("cluster-version", CONFIG_PEER_VERSION));
    node_propose_leading(server->node, payload, raft_current_term(node_raft(server->node)));
    raft_payload_unref(&payload);
    server->tasks->versions->proposed_at = loop_now(server->loop);
}

static void tick(struct server *server)
{
    struct versions *versions = server->tasks->versions;
    raft_term term = raft_current_term(node_raft(server->node));
    mono_ns now = loop_now(server->loop);
    update_reported(versions);
    if (!server->is_leader || server->machine->applied_term != term) {
        return;
    }
    if (versions->term != term) {
        versions->term = term;
        versions->leads_since = now;
    }
    if (versions->proposed_at != 0 && now - versions->proposed_at < DECISION_TIMEOUT_NS) {
        return;
    }
    struct version wanted = version_to_record(versions, recorded_of(server));
    if (is_set(wanted)) {
        propose(server, wanted);
    } else if (is_downgrade_complete(server)) {
        end_downgrade(server);
    }
}

/* ---- downgrades ------------------------------------------------------------------------------ */

/* Handles an applied entry that sets the cluster version or a downgrade. If it lowers the version or changes a
 * downgrade, forces a snapshot, so that an older release need not replay the entries before it. */
void server__versions_applied(void *ctx, bool is_new)
{
    struct server *server = ctx;
    struct versions *versions = server->tasks->versions;
    struct version target = server->machine->downgrade;
    struct version recorded = recorded_of(server);
    /* A lowering counts during a WAL replay too, because no snapshot covers its entry yet. */
    bool is_lowered = version_cmp(recorded, versions->recorded) < 0;
    update_reported(versions);
    if (is_lowered || (is_new && (is_set(target) || is_set(versions->downgrade)))) {
        versions->is_ready_to_downgrade = false;
        versions->snapshot_needed_at = server->machine->applied + 1; /* the entry being applied */
        snapshotter_force(server->tasks->snapshotter);
    }
    versions->downgrade = target;
    versions->recorded = recorded;
    versions->proposed_at = 0;
}

/* Logs that the data directory suits an older release, once a snapshot covers the entry at `snapshot_needed_at`. */
void versions_saved(struct versions *versions, raft_index index)
{
    struct server *server = versions->server;
    struct version target = server->machine->downgrade;
    char text[VERSION_TEXT];
    if (!is_set(target) && versions->snapshot_needed_at > 0 &&
        index >= versions->snapshot_needed_at &&
        version_cmp(recorded_of(server), version_of(SERVER_FILES_VERSION)) == 0) {
        versions->snapshot_needed_at = 0;
        LOG_INFO(&server->log, "the data directory now records version 3.4");
    }
    if (is_set(target) && !versions->is_ready_to_downgrade &&
        index >= versions->snapshot_needed_at && version_cmp(recorded_of(server), target) <= 0) {
        versions->is_ready_to_downgrade = true;
        version_write(target, text);
        LOG_INFO(&server->log, "The server is ready to downgrade", log_str("target-version", text),
                 log_str("server-version", CONFIG_ETCD_VERSION));
    }
}

/* Returns true if `target` is a valid downgrade target. Compatibility: upstream allows only the previous minor
 * version. Without upstream members, any version down to 3.5, the first with downgrades, is valid too: nothing is
 * recorded that 3.5 could not read. */
static bool is_valid_target(const struct server *server, struct version current,
                            struct version target)
{
    static const struct version first = {3, 5};
    bool is_below = target.major == current.major && target.minor < current.minor;
    bool is_next = is_below && target.minor + 1 == current.minor;
    return is_next || (is_below && version_cmp(target, first) >= 0 &&
                       !cluster_releases_of(server).has_upstream);
}

/* Returns STATUS_OK if a downgrade to `target` may begin, and otherwise the reason. */
static enum status check_downgrade(const struct server *server, struct version target)
{
    struct version current = version_of(server->tasks->versions->reported);
    struct version files_version = version_of(SERVER_FILES_VERSION);
    if (member_set_replica_count(server->machine->members) > 0) {
        return STATUS_DOWNGRADE_WITH_REPLICAS;
    }
    /* etcd 3.4 exits on a downgrade entry. A member that has not announced its version could run 3.4, unless the
     * cluster has recorded a higher one. */
    if (!is_set(current) || (cluster_releases_of(server).has_unidentified &&
                             version_cmp(recorded_of(server), files_version) <= 0)) {
        return STATUS_VERSION_UNKNOWN;
    }
    if (!is_valid_target(server, current, target) || version_cmp(target, files_version) < 0) {
        return STATUS_DOWNGRADE_BAD_TARGET;
    }
    return is_set(server->machine->downgrade) ? STATUS_DOWNGRADE_IN_PROGRESS : STATUS_OK;
}

/* Compatibility: the response has the cluster version from before the downgrade. */
static struct slice downgrade_reply(struct server *server, struct arena *arena)
{
    char version[VERSION_TEXT];
    struct reply_header header = apply_header(server->machine->apply);
    Etcdserverpb__DowngradeResponse *out =
        pb_new(arena, &etcdserverpb__downgrade_response__descriptor);
    out->header = pb_new(arena, &etcdserverpb__response_header__descriptor);
    out->header->cluster_id = header.cluster_id;
    out->header->member_id = header.member_id;
    out->header->revision = header.revision;
    out->header->raft_term = header.raft_term;
    minor_text(version_of(server->tasks->versions->reported), version);
    out->version = version;
    return pb_encode_arena(out, arena);
}

/* Turns the request into a REQUEST_DOWNGRADE_SET, and proposes it. */
static void propose_downgrade(struct server *server, struct server_request *request,
                              struct version target)
{
    Membershippb__DowngradeInfoSetRequest *set =
        pb_new(request->arena, &membershippb__downgrade_info_set_request__descriptor);
    char *text = arena_alloc(request->arena, VERSION_TEXT);
    text[0] = '\0';
    if (is_set(target)) {
        version_write(target, text);
    }
    set->enabled = is_set(target);
    set->ver = text;
    request->kind = REQUEST_DOWNGRADE_SET;
    request->message = set;
    struct raft_payload *payload = server__encode(server, request);
    server__attach(server, request, payload);
    server__move(server, request, REQUEST_PROPOSED);
    node_propose(server->node, payload, true);
    server__kick(server);
}

void server__downgrade(struct server *server, struct server_request *request)
{
    const Etcdserverpb__DowngradeRequest *downgrade = request->message;
    bool cancels = downgrade->action == ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__CANCEL;
    bool enables = downgrade->action == ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__ENABLE;
    bool validates =
        downgrade->action == ETCDSERVERPB__DOWNGRADE_REQUEST__DOWNGRADE_ACTION__VALIDATE;
    struct version target = {0};
    enum status status = STATUS_OK;
    if (!cancels && !enables && !validates) {
        status = STATUS_UNKNOWN_METHOD;
    } else if (!cancels) {
        enum err err = version_read_short(slice_str(downgrade->version), &target);
        status = err == ERR_OK ? check_downgrade(server, target) : STATUS_DOWNGRADE_BAD_FORMAT;
    }
    if (status == STATUS_OK) {
        request->reply = downgrade_reply(server, request->arena);
    }
    if (enables && status != STATUS_OK) {
        LOG_WARN(&server->log, "reject downgrade request", log_error(status_row(status)->text));
    } else if (cancels && !is_set(server->machine->downgrade)) {
        LOG_WARN(&server->log, "failed to cancel downgrade",
                 log_error("etcdserver: no inflight downgrade job"));
    } else if (status == STATUS_OK && (enables || cancels)) {
        propose_downgrade(server, request, target);
        return;
    }
    server__finish(server, request, status);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void load(struct server *server)
{
    struct versions *versions = BACKGROUND_NEW(server, struct versions);
    struct version reported = reported_version(server, recorded_of(server));
    versions->server = server;
    versions->downgrade = server->machine->downgrade;
    versions->recorded = recorded_of(server);
    set_reported(versions, reported);
    /* Compatibility: a restore keeps the version only in the database, and upstream reports that one. */
    struct slice row;
    struct version stored;
    if (backend_get(server->machine->backend, BUCKET_CLUSTER, SLICE("clusterVersion"), &row) &&
        version_read(row, &stored) == ERR_OK) {
        bool is_ours = version_cmp(stored, version_of(SERVER_FILES_VERSION)) == 0;
        version_write(is_ours ? reported_version(server, stored) : stored, versions->stored);
    }
    if (is_set(versions->downgrade)) {
        snapshotter_force(
            server->tasks->snapshotter); /* The last snapshot may predate the downgrade. */
    }
    server->tasks->versions = versions;
}

const struct background_task versions_task = {.load = load, .tick = tick};
