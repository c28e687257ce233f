/* --on-inconsistency=resync: replaces the database of a member that the majority has outvoted with the leader's. The
 * member requests it in its heartbeat responses (comparison.c). The leader sends it as a MsgSnap, which
 * bypasses the member's Raft, and server/background/snapshots/install.c installs it.
 *
 *   IDLE -> WAITING      The leader has the majority's data. Applying pauses, because the database that arrives must
 *                        not be older than this one.
 *   WAITING -> READING   The database has arrived. A job reads it, and keeps the old one (datadir/replaced_database.h).
 *   READING -> READ      The job has finished.
 *   READ -> INSTALLING   This member's WAL has all entries of the new database.
 *   INSTALLING -> IDLE   The state machine has switched to the new database.
 *
 * In WAITING and READ, a leader change or a timeout ends the attempt, and it is retried later. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "datadir/replaced_database.h"
#include "server/background/integrity/integrity.h"
#include "server/background/members/members.h"
#include "server/background/snapshots/snapshots.h"
#include "server/member_status/comparison.h"

/* Committed entries accumulate in memory while applying pauses, so an attempt is abandoned after this long.
 * Each timeout doubles the limit, so that a large database on a slow link arrives in the end. */
#define ATTEMPT_MIN_NS (600 * NS_PER_SEC)
#define ATTEMPT_MAX_NS (16 * ATTEMPT_MIN_NS)
/* The pause after a failed attempt doubles from the first value up to the second. */
#define RETRY_MIN_NS NS_PER_SEC
#define RETRY_MAX_NS (300 * NS_PER_SEC)
/* The minimum interval between two transfers to one member, in which it can report that the first has arrived. */
#define RESEND_NS (2 * NS_PER_SEC)

struct resync {
    struct server *server;
    member_id last_sent_to; /* on a leader: the member that was last sent the database */
    mono_ns last_sent_at;

    enum resync_step step;
    raft_term term; /* the term whose leader is to send its database */
    mono_ns began;
    mono_ns retry_at;               /* the earliest time for the next attempt */
    uint64_t retry_ns;              /* the pause after the next failure */
    uint64_t attempt_ns;            /* the time limit of an attempt */
    struct raft_snapshot *snapshot; /* held from RESYNC_READING on */
    struct snapshot_install install;
    struct job job;
};

/* ---- the leader ------------------------------------------------------------------------------ */

static void send_database(struct resync *resync, member_id id)
{
    struct server *server = resync->server;
    mono_ns now = loop_now(server->loop);
    const struct raft_message message = {
        .type = RAFT_MSG_SNAP,
        .to = id,
        .from = server->machine->member_id,
        .term = raft_current_term(node_raft(server->node)),
    };
    if (server_is_fenced(server) || server__is_delivering(server, id) ||
        (resync->last_sent_to == id && now - resync->last_sent_at < RESEND_NS) ||
        replicas_withholds_message(server, &message)) {
        return;
    }
    resync->last_sent_to = id;
    resync->last_sent_at = now;
    LOG_WARN(&server->log, "sending the database to a member with inconsistent data",
             log_hex("remote-member-id", id));
    server__deliver(server, &message);
}

/* ---- the inconsistent member ----------------------------------------------------------------- */

static void set_step(struct resync *resync, enum resync_step step)
{
    resync->step = step;
    comparison_set_resync_step(resync->server, step);
}

bool resync_pauses_apply(const struct server *server)
{
    return !member_status_may(server, MAY_RUN) || server->tasks->resync->step != RESYNC_IDLE;
}

bool resync_is_installing(const struct server *server)
{
    return server->tasks->resync->step == RESYNC_INSTALLING;
}

static void end_attempt(struct resync *resync)
{
    set_step(resync, RESYNC_IDLE);
    snapshot_install_fini(&resync->install);
    raft_snapshot_unref(&resync->snapshot);
    server__kick(resync->server);
}

/* Ends the attempt and schedules a retry. After a timeout, the next attempt gets twice the time. */
static void fail_attempt(struct resync *resync, const char *reason)
{
    struct server *server = resync->server;
    ASSERT(resync->step != RESYNC_READING);
    ASSERT(resync->step != RESYNC_INSTALLING);
    if (member_status_may(server, MAY_RESYNC)) {
        LOG_WARN(&server->log, "cannot resynchronize the database from the leader; will retry",
                 log_error(reason), log_duration("retry-in", (int64_t)resync->retry_ns));
        resync->retry_at = loop_now(server->loop) + resync->retry_ns;
        resync->retry_ns =
            resync->retry_ns < RETRY_MAX_NS / 2 ? 2 * resync->retry_ns : RETRY_MAX_NS;
    }
    if (resync->step != RESYNC_IDLE &&
        loop_now(server->loop) - resync->began >= resync->attempt_ns &&
        resync->attempt_ns < ATTEMPT_MAX_NS) {
        resync->attempt_ns *= 2;
    }
    snapshot_install_unlink_kept(&resync->install, server);
    end_attempt(resync);
}

/* Requests the leader's database, if there is room to keep the old one. Checking that lists a directory on the event
 * loop, which is acceptable because a fenced member serves no clients. */
static void begin_attempt(struct server *server)
{
    struct resync *resync = server->tasks->resync;
    struct errbuf why;
    if (!member_status_may(server, MAY_RESYNC) || resync->step != RESYNC_IDLE ||
        server->is_stopping || loop_now(server->loop) < resync->retry_at) {
        return;
    }
    if (replaced_database_check_room(server->options.env->disk, server->config, &why) != ERR_OK) {
        fail_attempt(resync, why.text);
        return;
    }
    set_step(resync, RESYNC_WAITING);
    resync->term = raft_current_term(node_raft(server->node));
    resync->began = loop_now(server->loop);
}

static void resync_read_run(struct job *job)
{
    struct resync *resync = CONTAINER_OF(job, struct resync, job);
    snapshot_install_read(&resync->install, resync->server);
}

static void resync_read_done(struct job *job)
{
    struct resync *resync = CONTAINER_OF(job, struct resync, job);
    struct server *server = resync->server;
    ASSERT(server->working > 0);
    server->working--;
    snapshot_install_end_read(&resync->install, server);
    set_step(resync, RESYNC_READ);
    if (resync->install.err != ERR_OK) {
        fail_attempt(resync, resync->install.why.text);
    }
    server__kick(server);
}

bool resync_take_snapshot(struct server *server, const struct raft_message *message)
{
    struct resync *resync = server->tasks->resync;
    const struct raft_conf_state *own = &server->machine->conf_state;
    struct raft_snapshot *snapshot = message->snapshot;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    /* Outside an attempt the snapshot is for Raft. Later in an attempt it is dropped. */
    if (resync->step != RESYNC_WAITING) {
        return resync->step != RESYNC_IDLE;
    }
    if (message->term != resync->term || snapshot->index > raft.last_index) {
        return false; /* Raft decides, because this member lacks the log, too. */
    }
    /* The database is accepted only with the same members, and if it is not older than what is applied or being
     * applied. An older one is dropped, and the wait continues. */
    if (!raft_id_set_eq(&own->voters, &snapshot->conf_state.voters) ||
        !raft_id_set_eq(&own->learners, &snapshot->conf_state.learners)) {
        /* Installing it would skip a membership change, of which Raft learns only by applying its entry. */
        fail_attempt(resync, "the leader's database has a different member list");
    } else if (snapshot->index >=
                   server->machine->applied + server->machine->entry.is_in_progress &&
               !server->is_stopping && !server__is_installing(server)) {
        resync->snapshot = raft_snapshot_ref(snapshot);
        snapshot_install_begin(&resync->install, server, snapshot);
        ASSERT(resync->install.suspects_difference || !member_status_may(server, MAY_RESYNC));
        set_step(resync, RESYNC_READING);
        resync->job = (struct job){.run = resync_read_run, .done = resync_read_done};
        server->working++;
        executor_submit(env_pool(server->options.env, POOL_HASH), &resync->job);
    }
    return true;
}

/* Returns true once this member's WAL has the entries of the new database, so that a restart finds both. */
static bool may_install(const struct resync *resync)
{
    const struct server *server = resync->server;
    return !server->machine->entry.is_in_progress &&
           raft_stored_index(node_raft(server->node)) >= resync->snapshot->index;
}

/* Performs one step of the installation, and ends the attempt after the last. */
static void continue_install(struct resync *resync)
{
    struct server *server = resync->server;
    /* Outvoted data is kept before it is replaced. */
    ASSERT(resync->install.kept_path != NULL || !resync->install.suspects_difference ||
           PLANTED(replaced_not_kept));
    set_step(resync, RESYNC_INSTALLING);
    enum err err = snapshot_install_step(&resync->install, server);
    if (err == ERR_AGAIN) {
        return;
    }
    if (err != ERR_OK) {
        fatal("cannot resynchronize the database from the leader: %s; replace this member if the "
              "error persists",
              resync->install.why.text);
    }
    end_attempt(resync);
    resync->retry_ns = RETRY_MIN_NS;
    resync->attempt_ns = ATTEMPT_MIN_NS;
    /* Take a Raft snapshot, because the earlier log may be of another history and must not be replayed. */
    snapshotter_force(server->tasks->snapshotter);
    LOG_INFO(&server->log, "resynchronized the database from the leader",
             log_u64("index", server->machine->applied));
}

/* Returns why the attempt has to end, or NULL. */
static const char *abort_reason(const struct resync *resync)
{
    const struct server *server = resync->server;
    const struct raft *raft = node_raft(server->node);
    if (!member_status_may(server, MAY_RESYNC) || server->is_stopping) {
        return "the member no longer needs it";
    }
    if (raft_current_term(raft) != resync->term || raft_leader(raft) == RAFT_NONE) {
        return "the leader has changed";
    }
    return loop_now(server->loop) - resync->began >= resync->attempt_ns
               ? "the transfer has timed out"
               : NULL;
}

static void resync_turn(struct server *server)
{
    struct resync *resync = server->tasks->resync;
    for (member_id id = comparison_take_request(server); id != RAFT_NONE;
         id = comparison_take_request(server)) {
        send_database(resync, id);
    }
    if (comparison_take_offer(server)) {
        begin_attempt(server);
    }
    if (resync->step == RESYNC_IDLE || resync->step == RESYNC_READING) {
        return;
    }
    const char *reason = resync->step == RESYNC_INSTALLING ? NULL : abort_reason(resync);
    if (reason != NULL) {
        fail_attempt(resync, reason);
    } else if (resync->step == RESYNC_INSTALLING ||
               (resync->step == RESYNC_READ && may_install(resync))) {
        continue_install(resync);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void resync_load(struct server *server)
{
    struct resync *resync = BACKGROUND_NEW(server, struct resync);
    resync->server = server;
    resync->retry_ns = RETRY_MIN_NS;
    resync->attempt_ns = ATTEMPT_MIN_NS;
    server->tasks->resync = resync;
}

static bool resync_is_stopped(struct server *server)
{
    return server->tasks->resync->snapshot == NULL;
}

const struct background_task resync_task = {
    .load = resync_load, .turn = resync_turn, .is_stopped = resync_is_stopped};
