/* Supplies the findings on this member's health (server/member_status/transitions.h): whether it makes progress and
 * stores entries. Also makes the requests of health checks wait until the log is seen to advance.
 *
 * Upstream's reads wait for the member's disk, and its alarm list is a write, so those requests serve as health checks.
 * Reads of etcd.c need no disk, so two kinds wait here instead: the read of an HTTP health probe until the writes in
 * progress advance, and an empty alarm list (`etcdctl endpoint health`) until a new entry is committed and durable.
 *
 * A wait is a fault only if nothing completes during it, so disks that are merely slow fail no check. */
#include "server/background/health/vitals.h"

#include "server/background/space/space.h"
#include "server/background/tasks.h"

/* A database commit is not stalled while it could be progressing at 4 MB/s. The largest then takes less than 10 s. */
#define COMMIT_NS_PER_BYTE 250

/* Tracks an index that should catch up with another, to detect when it is stuck. */
struct progress_tracker {
    raft_index index;
    bool is_behind;
    mono_ns since; /* when it last advanced, or was last caught up */
};

struct vitals {
    struct progress_tracker stored;    /* the durable index, against the end of the log */
    struct progress_tracker committed; /* the commit index, against the end of the log */
    struct progress_tracker applied;   /* the applied index, against the commit index */
    struct progress_tracker contact;   /* contact with the leader; `index` is unused */
    raft_index proposed_after;         /* the commit index when the last test entry was proposed */
    mono_ns proposed_at;
    /* The state that health watches depend on, as of the last tick. */
    bool was_healthy;
    bool was_learner;
    size_t alarm_count;
    struct metric *progressing;
    struct metric *serving;
    struct metric *storing;
};

/* Returns how long a stall must last to be a fault. The default of 7 s leaves the leader time for a poll (links.c)
 * within 10 s of the stall's start. */
static uint64_t stall_limit_ns(const struct server *server)
{
    return (uint64_t)config_request_timeout_ns(server->config);
}

static void track_progress(struct progress_tracker *tracker, raft_index index, bool is_behind,
                           mono_ns now)
{
    if (!is_behind || !tracker->is_behind || index != tracker->index) {
        *tracker = (struct progress_tracker){.index = index, .is_behind = is_behind, .since = now};
    }
}

static void update_trackers(struct server *server)
{
    struct vitals *vitals = server->tasks->vitals;
    mono_ns now = loop_now(server->loop);
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    raft_index commit = raft.hard_state.commit;
    track_progress(&vitals->stored, raft.stable, raft.stable < raft.last_index, now);
    track_progress(&vitals->committed, commit, commit < raft.last_index, now);
    track_progress(&vitals->applied, server->machine->applied, server->machine->applied < commit,
                   now);
    track_progress(&vitals->contact, 0, !server_has_contact(server), now);
}

static bool is_stuck(const struct server *server, const struct progress_tracker *tracker)
{
    return tracker->is_behind && loop_now(server->loop) - tracker->since >= stall_limit_ns(server);
}

static bool is_commit_stalled(const struct server *server)
{
    uint64_t bytes = 0;
    mono_ns began = backend_commit_began(server->machine->backend, &bytes);
    mono_ns now = loop_now(server->loop);
    return began != 0 && now > began + stall_limit_ns(server) &&
           now > began + bytes * COMMIT_NS_PER_BYTE;
}

static unsigned vitals_findings(const struct server *server)
{
    const struct vitals *vitals = server->tasks->vitals;
    bool lacks_contact = server_lacks_leader(server) || is_stuck(server, &vitals->contact);
    bool is_full = server_space_level(server) != SPACE_OK || space_lacks_for_snapshot(server);
    unsigned findings = server->has_published ? 0 : FINDING_UNPUBLISHED;
    findings |= lacks_contact ? FINDING_NO_CONTACT : 0;
    findings |= is_stuck(server, &vitals->committed) ? FINDING_NO_COMMITS : 0;
    findings |= is_stuck(server, &vitals->applied) ? FINDING_NO_APPLIES : 0;
    findings |= is_full ? FINDING_DISK_FULL : 0;
    findings |= server_is_left_behind(server) ? FINDING_LEFT_BEHIND : 0;
    findings |= space_of_quorum(server) != SPACE_OK ? FINDING_QUORUM_FULL : 0;
    findings |= server_log_hangs_ns(server) >= stall_limit_ns(server) ? FINDING_WAL_STALLED : 0;
    findings |= is_commit_stalled(server) ? FINDING_DATABASE_STALLED : 0;
    return findings;
}

/* ---- health checks --------------------------------------------------------------------------- */

/* Proposes the entry of upstream's alarm list request, which has no effect in any release. Concurrent checks share
 * one entry. */
static void propose_test_entry(struct server *server)
{
    struct vitals *vitals = server->tasks->vitals;
    mono_ns now = loop_now(server->loop);
    if (vitals->proposed_after == vitals->committed.index &&
        now - vitals->proposed_at < server__election_ns(server)) {
        return;
    }
    Etcdserverpb__AlarmRequest list = ETCDSERVERPB__ALARM_REQUEST__INIT;
    struct raft_payload *payload = server__encode_own(server, REQUEST_ALARM, &list);
    vitals->proposed_after = vitals->committed.index;
    vitals->proposed_at = now;
    node_propose(server->node, payload, false);
    raft_payload_unref(&payload);
    server__kick(server);
}

/* Returns true once an entry after the request's read index is committed, and durable on this member. Proposes a
 * test entry if the log is idle. */
static bool await_new_entry(struct server *server, const struct server_request *request)
{
    const struct vitals *vitals = server->tasks->vitals;
    ASSERT(request->state == REQUEST_CONFIRMED);
    if (vitals->committed.index > request->read_index) {
        return vitals->stored.index > request->read_index;
    }
    if (!vitals->committed.is_behind) {
        propose_test_entry(server);
    }
    return false;
}

/* Returns true if storing and committing have both advanced, or been idle, since `then`. Probes need no
 * authentication, so they must cause no write, and only wait for one that is in progress. */
static bool has_advanced_since(const struct vitals *vitals, mono_ns then)
{
    return vitals->stored.since >= then && vitals->committed.since >= then;
}

bool vitals_admit_read(struct server *server, struct server_request *request)
{
    /* The list does not wait if there are alarms or the member is fenced: `endpoint health` fails then anyway, and
     * the operator needs the list for the repair. */
    bool is_empty_list = request->kind == REQUEST_ALARM_LIST && server_alarm_count(server) == 0 &&
                         !server_is_fenced(server);
    if (!request->is_probe && !is_empty_list) {
        return true;
    }
    update_trackers(server);
    const char *fault = member_status_get(server).fault;
    if (fault == NULL &&
        (is_empty_list ? await_new_entry(server, request)
                       : has_advanced_since(server->tasks->vitals, request->started))) {
        return true;
    }
    /* Wait for an election timeout even with a fault, which may be about to end, as after a start, or to become an
     * alarm. */
    uint64_t limit_ns = fault != NULL ? server__election_ns(server) : stall_limit_ns(server);
    if (loop_now(server->loop) - request->began_at >= limit_ns) {
        request->text = fault;
        server__finish(server, request, fault != NULL ? STATUS_UNHEALTHY : STATUS_TIMEOUT);
    }
    return false;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Notifies the health watches when their result may have changed. */
static void vitals_tick(struct server *server)
{
    struct vitals *vitals = server->tasks->vitals;
    update_trackers(server);
    bool is_healthy = member_status_get(server).fault == NULL;
    if (is_healthy != vitals->was_healthy || server_is_learner(server) != vitals->was_learner ||
        server_alarm_count(server) != vitals->alarm_count) {
        vitals->was_learner = server_is_learner(server);
        vitals->alarm_count = server_alarm_count(server);
        vitals->was_healthy = is_healthy;
        member_status_notify(server);
    }
}

static void vitals_collect(void *ctx)
{
    const struct server *server = ctx;
    const struct vitals *vitals = server->tasks->vitals;
    const struct member_status status = member_status_get(server);
    metric_set(vitals->progressing, status.progress_fault == NULL);
    metric_set(vitals->serving, status.service_fault == NULL);
    metric_set(vitals->storing, status.storage_fault == NULL);
}

static void vitals_load(struct server *server)
{
    struct metrics *metrics = server->options.metrics;
    struct vitals *vitals = BACKGROUND_NEW(server, struct vitals);
    server->tasks->vitals = vitals;
    member_status_set_vitals(server, vitals_findings);
    vitals->progressing = metrics_gauge(metrics, "etcdc_server_progressing",
                                        "0 while this member has no leader, or entries are not "
                                        "committed or not applied, otherwise 1.",
                                        "");
    vitals->serving = metrics_gauge(metrics, "etcdc_server_serving",
                                    "0 while this member is starting, cut off, behind or removed, "
                                    "or has wrong data, otherwise 1.",
                                    "");
    vitals->storing = metrics_gauge(metrics, "etcdc_server_storing",
                                    "0 while a disk of this member is stalled or full, so that it "
                                    "does not count toward the quorum, otherwise 1.",
                                    "");
    metrics_on_collect(metrics, vitals_collect, server);
}

const struct background_task vitals_task = {.load = vitals_load, .tick = vitals_tick};
