/* Copies the database of a member whose data differs from the others', before their entries destroy it. The member goes
 * on applying and voting afterwards, so it costs the cluster no failure tolerance.
 *
 * Stopping instead would not keep the data: a member must apply the others' entries to be compared at all, and every
 * later start, also a forced one, replays them from its WAL.
 *
 *   1. Only a compaction removes revisions. A member that is outvoted, in a dispute or not yet being compared applies
 *      none until its copy is durable. This rule holds across crashes.
 *   2. A fenced member applies no entry at all until then.
 *   3. A member whose data nothing vouches for, as after a restore or a migration, holds a read transaction from before
 *      the first new entry until it is judged. Its copy thus lacks the others' deletions, and an ordinary migration
 *      copies nothing. A crash loses that transaction; the copy then has the deleted keys in its history.
 *   4. If a copy that entries wait for cannot be written, the member exits. Before it is compared, that would stop an
 *      ordinary migration on a small disk. It then continues with only the transaction, and retries if the data differs.
 *
 * A copy that precedes the verdict is deleted if the data turns out to be the cluster's. Every other copy becomes a
 * replaced database (datadir/replaced_database.h), which only an operator deletes. */
#include "server/background/tasks.h"

#include "datadir/replaced_database.h"
#include "server/background/integrity/integrity.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "state/entry_form.h"

#define RETRY_NS (10 * NS_PER_SEC)

enum copy_step { COPY_IDLE, COPY_WRITE, COPY_KEEP, COPY_DELETE };

struct safety_copy {
    struct server *server;
    raft_index began_at; /* the last entry at the start */
    struct bolt_tx *held;
    struct backend *held_backend;
    bool has_held;    /* Rule 3 applies once per doubt. */
    bool has_file;    /* The unconfirmed copy exists. */
    bool must_keep;   /* That copy may not be deleted. */
    bool has_failed;  /* No copy is tried until an entry waits for it. */
    mono_ns retry_at; /* not 0: a compaction has passed, so only `held` has the data */

    enum copy_step step;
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

static bool lacks_copy(const struct safety_copy *copy)
{
    return !copy->has_file && !member_status_has_kept_data(copy->server);
}

static bool is_compaction(const struct raft_entry *entry)
{
    struct slice bytes = raft_payload_slice(entry->payload);
    return entry->type == RAFT_ENTRY_NORMAL && !entry_is_bare_v2(bytes) &&
           entry_field(bytes, request_type(REQUEST_COMPACT)->field).data != NULL;
}

/* Returns true if the entry is new to the database, and may come from a member with other data. */
static bool may_be_foreign(const struct server *server, enum data_doubt doubt,
                           const struct raft_entry *entry)
{
    return entry->index > backend_consistent_index(server->machine->backend) &&
           (doubt == DOUBT_DIFFERENT || !machine_is_alone(server->machine) ||
            member_status_began_forced(server));
}

/* Rules 1 and 2. While the hashes are computed, a compaction relies on rule 3: waiting would stall a whole cluster. */
static bool waits_for_copy(const struct safety_copy *copy, enum data_doubt doubt,
                           const struct raft_entry *entry)
{
    enum config_inconsistency action = action_of(copy->server);
    if (doubt == DOUBT_CHECKING || copy->retry_at != 0 ||
        (copy->has_failed && action == CONFIG_INCONSISTENCY_REPORT)) {
        return false;
    }
    return (doubt == DOUBT_DIFFERENT && action == CONFIG_INCONSISTENCY_FENCE) ||
           is_compaction(entry);
}

/* Returns true if a copy is due although no entry waits. A resynchronization keeps the database that it replaces, so a
 * copy adds only what is held. */
static bool is_copy_due(const struct safety_copy *copy, enum data_doubt doubt)
{
    bool resyncs = action_of(copy->server) == CONFIG_INCONSISTENCY_RESYNC;
    return !copy->has_failed && loop_now(copy->server->loop) >= copy->retry_at &&
           (doubt == DOUBT_DIFFERENT ? !resyncs || copy->held != NULL : doubt == DOUBT_DISPUTED);
}

/* Returns true if the entry must wait until the state before it is held. */
static bool waits_for_hold(const struct safety_copy *copy, enum data_doubt doubt,
                           const struct raft_entry *entry)
{
    return copy->held == NULL &&
           (is_copy_due(copy, doubt) ||
            (doubt != DOUBT_DIFFERENT && !copy->has_held && entry->index > copy->began_at));
}

bool safety_copy_delays(const struct server *server, const struct raft_entry *entry)
{
    const struct safety_copy *copy = server->tasks->safety_copy;
    enum data_doubt doubt = comparison_doubt(server);
    return doubt != DOUBT_NONE && lacks_copy(copy) && may_be_foreign(server, doubt, entry) &&
           (waits_for_copy(copy, doubt, entry) || waits_for_hold(copy, doubt, entry));
}

/* ---- the held state -------------------------------------------------------------------------- */

/* Returns false until the file has all applied entries. On a full disk it never will, and no copy fits either. */
static bool try_hold(struct safety_copy *copy)
{
    struct server *server = copy->server;
    struct backend *backend = server->machine->backend;
    if (copy->held != NULL) {
        return true;
    }
    if (server->machine->entry.is_in_progress || server__is_replacing(server) ||
        !backend_flush_entries(backend) ||
        (backend_committed_index(backend) < backend_consistent_index(backend) &&
         backend_space(backend) != BACKEND_SPACE_OUT)) {
        return false;
    }
    copy->held_backend = backend;
    copy->held = backend_snapshot_begin(backend);
    copy->has_held = true;
    server__kick(server);
    return true;
}

static void release(struct safety_copy *copy)
{
    ASSERT(copy->step != COPY_WRITE);
    copy->retry_at = 0;
    if (copy->held != NULL) {
        backend_snapshot_end(copy->held_backend, &copy->held);
    }
}

/* ---- the file -------------------------------------------------------------------------------- */

static void safety_copy_run(struct job *job)
{
    struct safety_copy *copy = CONTAINER_OF(job, struct safety_copy, job);
    struct disk *disk = copy->server->options.env->disk;
    const struct config *config = copy->server->config;
    if (copy->step == COPY_WRITE) {
        copy->err = unconfirmed_database_write(disk, config, copy->held, &copy->why);
    } else if (copy->step == COPY_KEEP) {
        copy->err =
            unconfirmed_database_keep(disk, config, copy->unix_time, &copy->kept_path, &copy->why);
    } else {
        copy->err = unconfirmed_database_delete(disk, config, &copy->why);
    }
}

static const struct raft_entry *waiting_entry(const struct server *server)
{
    const struct server_backlog *backlog = &server->backlog;
    const struct raft_entry *next = backlog->count > 0 ? &backlog->entries[backlog->first] : NULL;
    return next != NULL && !server->machine->entry.is_in_progress &&
                   safety_copy_delays(server, next)
               ? next
               : NULL;
}

static void on_write_failed(struct safety_copy *copy)
{
    struct server *server = copy->server;
    enum data_doubt doubt = comparison_doubt(server);
    bool is_unjudged = (doubt == DOUBT_UNCHECKED || doubt == DOUBT_CHECKING) && !copy->must_keep;
    if (is_unjudged || copy->retry_at != 0) {
        copy->retry_at = loop_now(server->loop) + (is_unjudged ? 0 : RETRY_NS);
        LOG_WARN(&server->log,
                 is_unjudged ? "cannot copy this member's data; continuing until it is compared"
                             : "cannot copy this member's data, which differs from the others'; "
                               "free disk space, and do not restart until the copy is kept",
                 log_error(copy->why.text));
        return;
    }
    release(copy);
    copy->has_failed = true;
    const struct raft_entry *entry = waiting_entry(server);
    if ((entry != NULL && waits_for_copy(copy, doubt, entry)) ||
        (doubt == DOUBT_DIFFERENT && action_of(server) == CONFIG_INCONSISTENCY_FENCE)) {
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
    release(copy);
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
        member_status_on_kept_data(server);
    }
}

static void begin_step(struct safety_copy *copy, enum copy_step step)
{
    struct server *server = copy->server;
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
        release(copy);
    }
}

static void safety_copy_turn(struct server *server)
{
    struct safety_copy *copy = server->tasks->safety_copy;
    enum data_doubt doubt = comparison_doubt(server);
    copy->must_keep |= doubt == DOUBT_DIFFERENT;
    if (copy->step != COPY_IDLE || server->is_stopping) {
        return;
    }
    if (copy->has_file && (doubt == DOUBT_DIFFERENT || doubt == DOUBT_NONE)) {
        begin_step(copy, copy->must_keep ? COPY_KEEP : COPY_DELETE);
        return;
    }
    if (doubt == DOUBT_NONE || !lacks_copy(copy)) {
        copy->has_failed = false;
        copy->has_held &= doubt != DOUBT_NONE;
        release(copy);
        return;
    }
    /* The dialect waits until the leader is identified. An upstream leader suspends the doubt. */
    const struct raft_entry *entry = dialects_pause_apply(server) ? NULL : waiting_entry(server);
    bool is_due = is_copy_due(copy, doubt) || (entry != NULL && waits_for_copy(copy, doubt, entry));
    if ((is_due || entry != NULL) && try_hold(copy) && is_due) {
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
    copy->began_at = raft.last_index;
    copy->has_file = unconfirmed_database_exists(server->options.env->disk, server->config);
    server->tasks->safety_copy = copy;
}

/* Only a comparison that this process sees to its end may delete a copy. A forced cluster has none. */
static void safety_copy_start(struct server *server)
{
    struct safety_copy *copy = server->tasks->safety_copy;
    copy->must_keep = member_status_began_forced(server) || comparison_doubt(server) == DOUBT_NONE;
}

static bool safety_copy_is_stopped(struct server *server)
{
    struct safety_copy *copy = server->tasks->safety_copy;
    if (copy->step == COPY_IDLE) {
        release(copy);
    }
    return copy->step == COPY_IDLE;
}

const struct background_task safety_copy_task = {.load = safety_copy_load,
                                                 .start = safety_copy_start,
                                                 .turn = safety_copy_turn,
                                                 .is_stopped = safety_copy_is_stopped};
