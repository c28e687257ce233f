/* Copies the database of a member whose data differs from the others', before their entries destroy it. The member goes
 * on applying and voting afterwards, so it costs the cluster no failure tolerance.
 *
 * Stopping instead would not keep the data: a member must apply the others' entries to be compared at all, and every
 * later start, also a forced one, replays them from its WAL.
 *
 *   1. Only a compaction removes revisions. A member that is outvoted, in a dispute or not yet being compared applies
 *      none until its copy is durable. This rule holds across crashes.
 *   2. A fenced member applies no entry at all until then.
 *   3. A member with unverified data, as after a restore or a migration, pins a read transaction from before
 *      the first new entry until it is compared. Its copy thus lacks the others' deletions, and an ordinary migration
 *      copies nothing. A crash loses that transaction; the copy then has the deleted keys in its history.
 *   4. If a copy that entries wait for cannot be written, the member exits. A member that is not compared yet continues
 *      instead, with only the transaction, so that an ordinary migration works on a small disk. It retries the copy if
 *      its data turns out to differ.
 *
 * A copy that precedes the verdict is deleted if the data turns out to be the cluster's. Every other copy becomes a
 * replaced database (datadir/replaced_database.h), which only an operator deletes.
 *
 * The state before the others' entries is preserved in up to three stages:
 *
 *   pinned        an open read transaction, `pinned_tx`
 *   unconfirmed   COPY_WRITE has written that transaction to member/snap/db.unconfirmed
 *   kept          COPY_KEEP has renamed that file; or else COPY_DELETE has removed it
 *
 * What happens depends on `enum comparison_status` (server/member_status/transitions.h):
 *
 *   status         transaction is pinned       file is written             entries that wait for the file
 *   NOT_NEEDED     no                          no                          none
 *   NOT_STARTED    before the first new entry  before a compaction         compactions
 *   RUNNING        before the first new entry  no                          none
 *   NO_MAJORITY    at once                     at once                     compactions
 *   DATA_DIFFERS   at once                     at once                     compactions; all if the action is fence
 *
 * With --on-inconsistency=resync, the last row applies only if a transaction is already pinned (is_copy_due()).
 * Otherwise nothing is pinned or written until a compaction waits. */
#include "server/background/tasks.h"

#include "datadir/replaced_database.h"
#include "server/background/integrity/integrity.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "server/member_status/comparison.h"
#include "state/entry_form.h"

#define RETRY_NS (10 * NS_PER_SEC)

enum copy_step { COPY_IDLE, COPY_WRITE, COPY_KEEP, COPY_DELETE };

struct safety_copy {
    struct server *server;
    raft_index startup_last_index; /* the last index of the Raft log at startup */
    struct bolt_tx *pinned_tx;     /* the state to copy, or NULL */
    struct backend *pinned_backend;
    /* A transaction has been pinned; rule 3 applies only once per comparison. */
    bool has_pinned;
    bool has_file;  /* db.unconfirmed exists. */
    bool must_keep; /* That file must be kept, whatever the comparison finds. */
    /* A write has failed; the next is tried only when an entry waits for it. */
    bool has_failed;
    /* Not 0: a write has failed and entries have continued (rule 4), so only `pinned_tx` has the data. The write is
     * retried from this time on. */
    mono_ns retry_at;

    enum copy_step step; /* the job in flight */
    struct job job;
    int64_t unix_time;
    char *kept_path;
    enum err err;
    struct errbuf why;
};

static enum config_inconsistency action_of(const struct server *server)
{
    return server->config->inconsistency_action;
}

/* Each entry and each iteration of the loop asks, and a member nearly always has the permission. */
static enum comparison_status comparison_of(const struct server *server)
{
    return member_status_may(server, MAY_OVERWRITE) ? COMPARISON_NOT_NEEDED
                                                    : member_status_get(server).comparison;
}

static bool lacks_copy(const struct safety_copy *copy)
{
    return !copy->has_file && !member_status_has_safety_copy(copy->server);
}

static bool is_compaction(const struct raft_entry *entry)
{
    struct slice bytes = raft_payload_slice(entry->payload);
    return entry->type == RAFT_ENTRY_NORMAL && !entry_is_bare_v2(bytes) &&
           entry_field(bytes, request_type(REQUEST_COMPACT)->field).data != NULL;
}

/* Returns true if the entry is new to the database, and may come from a member with other data. */
static bool may_be_foreign(const struct server *server, enum comparison_status status,
                           const struct raft_entry *entry)
{
    return entry->index > backend_consistent_index(server->machine->backend) &&
           (status == COMPARISON_DATA_DIFFERS || !machine_is_alone(server->machine) ||
            member_status_get(server).began_forced);
}

/* Returns true if the entry must wait until the file is written (rules 1 and 2). While the hashes are computed, a
 * compaction relies on rule 3 instead, because waiting would stall a whole cluster. */
static bool waits_for_copy(const struct safety_copy *copy, enum comparison_status status,
                           const struct raft_entry *entry)
{
    enum config_inconsistency action = action_of(copy->server);
    if (status == COMPARISON_RUNNING || copy->retry_at != 0 ||
        (copy->has_failed && action == CONFIG_INCONSISTENCY_REPORT)) {
        return false;
    }
    return (status == COMPARISON_DATA_DIFFERS && action == CONFIG_INCONSISTENCY_FENCE) ||
           is_compaction(entry);
}

/* Returns true if the file must be written although no entry waits for it. With --on-inconsistency=resync the
 * replaced database is kept anyway, so differing data is copied only if an earlier state is pinned. */
static bool is_copy_due(const struct safety_copy *copy, enum comparison_status status)
{
    bool resyncs = action_of(copy->server) == CONFIG_INCONSISTENCY_RESYNC;
    return !copy->has_failed && loop_now(copy->server->loop) >= copy->retry_at &&
           (status == COMPARISON_DATA_DIFFERS ? !resyncs || copy->pinned_tx != NULL
                                              : status == COMPARISON_NO_MAJORITY);
}

/* Returns true if the entry must wait until the state before it is pinned. */
static bool waits_for_pin(const struct safety_copy *copy, enum comparison_status status,
                          const struct raft_entry *entry)
{
    return copy->pinned_tx == NULL &&
           (is_copy_due(copy, status) || (status != COMPARISON_DATA_DIFFERS && !copy->has_pinned &&
                                          entry->index > copy->startup_last_index));
}

bool safety_copy_delays(const struct server *server, const struct raft_entry *entry)
{
    const struct safety_copy *copy = server->tasks->safety_copy;
    enum comparison_status status = comparison_of(server);
    return status != COMPARISON_NOT_NEEDED && lacks_copy(copy) &&
           may_be_foreign(server, status, entry) &&
           (waits_for_copy(copy, status, entry) || waits_for_pin(copy, status, entry));
}

/* ---- the pinned state ------------------------------------------------------------------------ */

/* Pins the current state, unless one is pinned. Returns false until the database file has all applied entries; on a
 * full disk it never will, so the state is pinned without them. */
static bool try_pin(struct safety_copy *copy)
{
    struct server *server = copy->server;
    struct backend *backend = server->machine->backend;
    if (copy->pinned_tx != NULL) {
        return true;
    }
    if (server->machine->entry.is_in_progress || server__is_replacing(server) ||
        !backend_flush_entries(backend) ||
        (backend_committed_index(backend) < backend_consistent_index(backend) &&
         backend_space(backend) != BACKEND_SPACE_OUT)) {
        return false;
    }
    copy->pinned_backend = backend;
    copy->pinned_tx = backend_snapshot_begin(backend);
    copy->has_pinned = true;
    server__kick(server);
    return true;
}

static void unpin(struct safety_copy *copy)
{
    ASSERT(copy->step != COPY_WRITE);
    copy->retry_at = 0;
    if (copy->pinned_tx != NULL) {
        backend_snapshot_end(copy->pinned_backend, &copy->pinned_tx);
    }
}

/* ---- the file -------------------------------------------------------------------------------- */

static void safety_copy_run(struct job *job)
{
    struct safety_copy *copy = CONTAINER_OF(job, struct safety_copy, job);
    struct disk *disk = copy->server->options.env->disk;
    const struct config *config = copy->server->config;
    if (copy->step == COPY_WRITE) {
        copy->err = unconfirmed_database_write(disk, config, copy->pinned_tx, &copy->why);
    } else if (copy->step == COPY_KEEP) {
        copy->err =
            unconfirmed_database_keep(disk, config, copy->unix_time, &copy->kept_path, &copy->why);
    } else {
        copy->err = unconfirmed_database_delete(disk, config, &copy->why);
    }
}

/* Returns the next entry to apply if this module delays it, or NULL. */
static const struct raft_entry *waiting_entry(const struct server *server)
{
    const struct server_backlog *backlog = &server->backlog;
    const struct raft_entry *next = backlog->count > 0 ? &backlog->entries[backlog->first] : NULL;
    return next != NULL && !server->machine->entry.is_in_progress &&
                   safety_copy_delays(server, next)
               ? next
               : NULL;
}

/* Rule 4: continues with only the pinned transaction if the data is not compared yet, or if an earlier failure has
 * already done so. Otherwise gives up the copy, and exits if entries would have to wait for it. */
static void on_write_failed(struct safety_copy *copy)
{
    struct server *server = copy->server;
    enum comparison_status status = comparison_of(server);
    bool is_uncompared =
        (status == COMPARISON_NOT_STARTED || status == COMPARISON_RUNNING) && !copy->must_keep;
    if (is_uncompared || copy->retry_at != 0) {
        copy->retry_at = loop_now(server->loop) + (is_uncompared ? 0 : RETRY_NS);
        LOG_WARN(&server->log,
                 is_uncompared ? "cannot copy this member's data; continuing until it is compared"
                               : "cannot copy this member's data, which differs from the others'; "
                                 "free disk space, and do not restart until the copy is kept",
                 log_error(copy->why.text));
        return;
    }
    unpin(copy);
    copy->has_failed = true;
    const struct raft_entry *entry = waiting_entry(server);
    if ((entry != NULL && waits_for_copy(copy, status, entry)) ||
        (status == COMPARISON_DATA_DIFFERS && action_of(server) == CONFIG_INCONSISTENCY_FENCE)) {
        fatal("cannot keep a copy of this member's data, which may differ from the other members' "
              "and would be overwritten: %s. Restart when there is space for a copy of the "
              "database, or with --on-inconsistency=report to continue without one",
              copy->why.text);
    }
    LOG_ERROR(&server->log, "cannot keep a copy of this member's data", log_error(copy->why.text));
}

static void safety_copy_done(struct job *job)
{
    struct safety_copy *copy = CONTAINER_OF(job, struct safety_copy, job);
    struct server *server = copy->server;
    enum copy_step step = copy->step;
    ASSERT(server->working > 0);
    server->working--;
    copy->step = COPY_IDLE;
    copy->has_file = step == COPY_WRITE && copy->err == ERR_OK;
    server__kick(server);
    if (copy->err != ERR_OK && step == COPY_WRITE) {
        on_write_failed(copy);
        return;
    }
    unpin(copy);
    if (copy->err != ERR_OK) {
        fatal("cannot rename or delete the copy of this member's data: %s; free disk space or "
              "repair the disk, then restart",
              copy->why.text);
    } else if (step == COPY_KEEP) {
        LOG_WARN(&server->log,
                 "keeping a copy of this member's data from before it differed from the others; it "
                 "may hold the only copy of acknowledged writes",
                 log_str("path", copy->kept_path));
        mem_free(copy->kept_path);
        copy->kept_path = NULL;
        member_status_on_safety_copy(server);
    }
}

static void begin_step(struct safety_copy *copy, enum copy_step step)
{
    struct server *server = copy->server;
    /* Only data that has turned out to be the cluster's loses its copy. */
    ASSERT(step != COPY_DELETE || member_status_may(server, MAY_OVERWRITE));
    ASSERT(step != COPY_WRITE || copy->pinned_tx != NULL);
    if (step == COPY_WRITE) {
        LOG_INFO(&server->log, "copying this member's data, which may differ from the others'");
    }
    copy->step = step;
    copy->unix_time = env_now_wall(server->options.env) / (int64_t)NS_PER_SEC;
    copy->job = (struct job){.run = safety_copy_run, .done = safety_copy_done};
    server->working++;
    executor_submit(env_pool(server->options.env, POOL_HASH), &copy->job);
}

/* ---- decisions ------------------------------------------------------------------------------- */

void safety_copy_on_install(struct server *server)
{
    struct safety_copy *copy = server->tasks->safety_copy;
    copy->must_keep = true;
    if (copy->step == COPY_IDLE) {
        unpin(copy);
    }
}

/* Starts the next job: keeps or deletes the file once the comparison has ended, and otherwise pins the state and
 * writes the file as the table above says. */
static void safety_copy_turn(struct server *server)
{
    struct safety_copy *copy = server->tasks->safety_copy;
    enum comparison_status status = comparison_of(server);
    copy->must_keep |= status == COMPARISON_DATA_DIFFERS;
    if (copy->step != COPY_IDLE || server->is_stopping) {
        return;
    }
    if (copy->has_file && (status == COMPARISON_DATA_DIFFERS || status == COMPARISON_NOT_NEEDED)) {
        begin_step(copy, copy->must_keep ? COPY_KEEP : COPY_DELETE);
        return;
    }
    if (status == COMPARISON_NOT_NEEDED || !lacks_copy(copy)) {
        copy->has_failed = false;
        copy->has_pinned &= status != COMPARISON_NOT_NEEDED;
        unpin(copy);
        return;
    }
    /* Ignore the next entry while dialects.c pauses applying: the leader may turn out to run upstream etcd, under
     * which no copy is made. */
    const struct raft_entry *entry = dialects_pause_apply(server) ? NULL : waiting_entry(server);
    bool is_due =
        is_copy_due(copy, status) || (entry != NULL && waits_for_copy(copy, status, entry));
    if ((is_due || entry != NULL) && try_pin(copy) && is_due) {
        begin_step(copy, COPY_WRITE);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void safety_copy_load(struct server *server)
{
    struct safety_copy *copy = BACKGROUND_NEW(server, struct safety_copy);
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    copy->server = server;
    copy->startup_last_index = raft.last_index;
    copy->has_file = unconfirmed_database_exists(server->options.env->disk, server->config);
    server->tasks->safety_copy = copy;
}

/* Sets `must_keep` unless a comparison is still to come, since only its result may delete a copy. A forced new
 * cluster has no other members to compare with. After a snapshot, the comparison judges the leader's data instead. */
static void safety_copy_start(struct server *server)
{
    struct safety_copy *copy = server->tasks->safety_copy;
    struct member_status status = member_status_get(server);
    copy->must_keep = status.began_forced || status.comparison == COMPARISON_NOT_NEEDED ||
                      (copy->has_file && status.is_leader_copy);
}

static bool safety_copy_is_stopped(struct server *server)
{
    struct safety_copy *copy = server->tasks->safety_copy;
    if (copy->step == COPY_IDLE) {
        unpin(copy);
    }
    return copy->step == COPY_IDLE;
}

const struct background_task safety_copy_task = {.load = safety_copy_load,
                                                 .start = safety_copy_start,
                                                 .turn = safety_copy_turn,
                                                 .is_stopped = safety_copy_is_stopped};
