/* Snapshot installation: replaces this member's state with another member's. Raft requires it when the leader no
 * longer has the entries that this member lacks, and resync.c when this member's data is inconsistent. For Raft, the
 * steps are:
 *
 *   1. The database arrives (peer/peer_snapshot_in.c), and Raft accepts the snapshot.
 *   2. This member commits what it has applied. A pool thread then reads the database and the snapshot's document
 *      (members and v2 store), and writes and syncs the .snap file.
 *   3. The snapshot record is written to the WAL, with the hard state that makes it valid.
 *   4. Earlier committed entries are applied, and the state machine switches to the new database. That takes several
 *      steps, between which this member serves reads from its old state.
 *   5. Raft continues after the snapshot's index.
 *
 * A crash before step 3 leaves files that are never used. A crash between steps 3 and 4 leaves a database that the
 * next start moves into place (boot_storage.c). The files of snapshots that Raft has rejected are purged with the
 * old ones (purge.c).
 *
 * This member's old database may hold writes that the received one lacks. The first matching row decides its fate.
 * "Fence" is --on-inconsistency=fence. The relation is the result of replaced_database_compare(): the received database
 * continues the old one, has diverged from it, or shares no revision with it ("unknown"). A member's verdict is the
 * stored result of its last comparison with the others (member/standing).
 *
 *   State of this member                                        Relation   Old database
 *   fence, and a comparison has found that its data differs     any        stays; the member exits
 *   fence, and its data is just restored or its verdict lost    diverged   stays; the member exits
 *   any                                                         diverged   kept as db.replaced-*, then replaced
 *   a difference from the leader is known or suspected          any        kept as db.replaced-*, then replaced
 *   its data is not yet known to come from this cluster         unknown    kept as db.replaced-*, then replaced
 *   any                                                         any        replaced
 *
 * server__schedule_snapshot_save() applies the first row, and keep_if_diverged() the others. */
#include "server/background/tasks.h"

#include "base/failpoint.h"
#include "base/planted.h"
#include "datadir/received_index.h"
#include "datadir/recover.h"
#include "datadir/replaced_database.h"
#include "server/background/integrity/integrity.h"
#include "server/background/members/members.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "storage/bolt/bolt.h"

/* The state of an installation that Raft has requested. */
struct installer {
    struct server *server;
    struct snapshot_install install;
    /* Borrowed while step 2 waits for the commit; otherwise NULL. */
    const struct raft_snapshot *pending_snapshot;
    bool is_in_wal; /* Step 3 is done, so step 4 is due. */
    mono_ns began;
    struct job save_job;
    struct snap snap;
    enum err save_err; /* of writing the .snap file */
    struct metric *kept_total;
    struct metric *in_progress;
};

/* ---- shared by Raft snapshots and resync.c ---------------------------------------------------- */

const char *server__received_database(const struct config *config, raft_index index,
                                      struct arena *arena)
{
    return arena_printf(arena, "%s/%s", config_snap_dir(config), snap_db_name(arena, index));
}

void snapshot_install_begin(struct snapshot_install *install, struct server *server,
                            const struct raft_snapshot *snapshot)
{
    ASSERT(install->snapshot == NULL);
    ASSERT(snapshot->index > 0);
    const struct member_status status = member_status_get(server);
    *install = (struct snapshot_install){
        .snapshot = snapshot,
        .hash_seed = env_random_u64(server->options.env),
        .state = {.index = snapshot->index,
                  .term = snapshot->term,
                  .conf_state = snapshot->conf_state},
        .old_backend = server->machine->backend,
        .old_tx = backend_snapshot_begin(server->machine->backend),
        .suspects_difference = status.suspects_difference || status.followed_conflicting_leader,
        .has_unverified_origin =
            status.origin != ORIGIN_CLUSTER || status.comparison != COMPARISON_NOT_NEEDED,
        .refuses_if_diverged =
            (status.origin == ORIGIN_RESTORE || status.state.data == DATA_UNVERIFIED) &&
            server->config->inconsistency_action == CONFIG_INCONSISTENCY_FENCE,
        .unix_time = env_now_wall(server->options.env) / (int64_t)NS_PER_SEC,
    };
}

/* Records the received database's index on disk if it is beyond the snapshot's. Otherwise the next start would
 * reject a database that is ahead of the WAL. */
static FALLIBLE record_if_ahead(const struct machine_snapshot *state, const struct server *server,
                                struct errbuf *why)
{
    struct bolt_tx *tx = bolt_read_begin(state->file);
    raft_index index = backend_snapshot_index(tx);
    bolt_read_end(&tx);
    if (index <= state->index) {
        return ERR_OK;
    }
    return received_index_raise(server->options.env->disk, config_member_dir(server->config), index,
                                why);
}

/* Compares the old database with the received one, and then refuses the installation, keeps the old database under a
 * second name, or does neither: see the table above. */
static FALLIBLE keep_if_diverged(struct snapshot_install *install, const struct server *server)
{
    struct bolt_tx *received = bolt_read_begin(install->state.file);
    enum database_relation relation = replaced_database_compare(install->old_tx, received);
    install->received_lacks_digest = !backend_snapshot_has_digest(received);
    bolt_read_end(&received);
    if (relation == DATABASE_DIVERGED && install->refuses_if_diverged) {
        install->is_refused = true;
        return errf(&install->why, ERR_EXISTS, "the data differs from the leader's");
    }
    bool may_have_diverged = install->suspects_difference || relation == DATABASE_DIVERGED ||
                             (relation == DATABASE_UNKNOWN && install->has_unverified_origin);
    if (!may_have_diverged || PLANTED(replaced_not_kept)) {
        return ERR_OK;
    }
    return replaced_database_keep(server->options.env->disk, server->config, install->unix_time,
                                  &install->kept_path, &install->why);
}

/* Returns the snapshot's document as it was sent, or as rebuilt from the database if none was sent. */
static struct slice document_of(const struct snapshot_install *install)
{
    struct slice sent = raft_payload_slice(install->snapshot->data);
    return sent.len > 0 ? sent : buf_slice(&install->rebuilt_document);
}

void snapshot_install_read(struct snapshot_install *install, const struct server *server)
{
    ASSERT(install->snapshot != NULL);
    struct machine_snapshot *state = &install->state;
    struct arena arena;
    arena_init(&arena);
    install->err = machine_open_received(
        server->machine, server__received_database(server->config, state->index, &arena),
        &state->file, &install->why);
    arena_fini(&arena);
    if (install->err == ERR_OK && document_of(install).len == 0) {
        install->err = recover_document(state->file, &install->rebuilt_document, &install->why);
    }
    if (install->err == ERR_OK) {
        install->err = machine_snapshot_read(server->machine->cluster_id, install->hash_seed,
                                             document_of(install), state, &install->why);
    }
    if (install->err == ERR_OK) {
        install->err = keep_if_diverged(install, server);
    }
    if (install->err == ERR_OK) {
        install->err = record_if_ahead(state, server, &install->why);
    }
}

void snapshot_install_end_read(struct snapshot_install *install, const struct server *server)
{
    backend_snapshot_end(install->old_backend, &install->old_tx);
    if (install->kept_path != NULL) {
        LOG_WARN(
            &server->log,
            "keeping this member's database, which may differ from the leader's that replaces it; "
            "it may hold the only copy of acknowledged writes",
            log_str("path", install->kept_path));
    }
}

void snapshot_install_unlink_kept(struct snapshot_install *install, const struct server *server)
{
    struct errbuf why;
    if (install->kept_path != NULL &&
        disk_unlink(server->options.env->disk, install->kept_path, &why) != ERR_OK) {
        LOG_WARN(&server->log, "cannot remove an unneeded link to the database",
                 log_error(why.text));
    }
}

void snapshot_install_fini(struct snapshot_install *install)
{
    ASSERT(install->old_tx == NULL);
    machine_snapshot_fini(&install->state);
    buf_fini(&install->rebuilt_document);
    mem_free(install->kept_path);
    install->kept_path = NULL;
    install->snapshot = NULL;
}

FALLIBLE snapshot_install_step(struct snapshot_install *install, struct server *server)
{
    ASSERT(install->snapshot != NULL);
    ASSERT(install->err == ERR_OK);
    uint64_t auth_revision = server_auth_revision(server);
    enum err err = machine_install(server->machine, &install->state, &install->why);
    if (err == ERR_OK) {
        metric_add(server->tasks->installer->kept_total, install->kept_path != NULL);
        snapshot_install_fini(install);
        /* Notify every task that holds state about the old database. */
        backpressure_limit_commits(server);
        member_status_on_install(server);
        safety_copy_on_install(server);
        server__members_changed(server, true);
        compact_hashes_forget(server->tasks->compact_hashes);
        checker_on_install(server->tasks->checker);
        server__preload(server);
        server__auth_installed(server, auth_revision);
        server__compact_soon(server); /* The sender may have had a compaction in progress. */
    }
    if (err == ERR_OK || err == ERR_AGAIN) {
        server__kick(server);
    }
    return err;
}

/* ---- steps 2 and 3 ---------------------------------------------------------------------------- */

static void save_run(struct job *job)
{
    struct installer *installer = CONTAINER_OF(job, struct installer, save_job);
    const struct server *server = installer->server;
    FAILPOINT(raftBeforeSaveSnap);
    snapshot_install_read(&installer->install, server);
    if (installer->install.err == ERR_OK) {
        installer->snap.data = document_of(&installer->install);
        installer->save_err = snap_save(server->options.env->disk, config_snap_dir(server->config),
                                        &installer->snap, &installer->install.why);
    }
}

[[noreturn]] static void exit_install_failed(const struct installer *installer)
{
    fatal("cannot install the snapshot of another member: %s; replace this member if the error "
          "persists",
          installer->install.why.text);
}

/* Deletes the received database before a fatal exit, so that a crash loop does not fill the disk. */
static void delete_received_database(const struct server *server, raft_index index)
{
    struct arena arena;
    struct errbuf why;
    arena_init(&arena);
    const char *path = server__received_database(server->config, index, &arena);
    if (disk_unlink(server->options.env->disk, path, &why) != ERR_OK) {
        LOG_WARN(&server->log, "cannot remove a received database", log_error(why.text));
    }
    arena_fini(&arena);
}

[[noreturn]] static void exit_refusing_snapshot(void)
{
    fatal(
        "this member's data differs from the leader's, and is so far behind that a snapshot "
        "would replace it. If the other members are right, start it with "
        "--on-inconsistency=resync; otherwise stop them, and rebuild the cluster from this member");
}

/* Ends step 2: exits on a failure, and otherwise lets the node write the WAL record (step 3). */
static void save_done(struct job *job)
{
    struct installer *installer = CONTAINER_OF(job, struct installer, save_job);
    snapshot_install_end_read(&installer->install, installer->server);
    if (installer->save_err != ERR_OK) {
        fatal("cannot save the snapshot of another member: %s; %s, then restart",
              installer->install.why.text,
              installer->save_err == ERR_PERM ? "check the path"
                                              : "free disk space or repair the disk");
    }
    if (installer->install.err != ERR_OK) {
        delete_received_database(installer->server, installer->snap.index);
        if (installer->install.is_refused) {
            exit_refusing_snapshot();
        }
        exit_install_failed(installer);
    }
    /* The received data may be the leader's alone, so this member must not count as an independent vote for it. */
    if (installer->install.kept_path != NULL || installer->install.received_lacks_digest) {
        member_status_mark_leader_copy(installer->server);
    }
    FAILPOINT(raftBeforeWALSaveSnaphot);
    node_snapshot_saved(installer->server->node);
}

void server__schedule_snapshot_save(void *ctx, const struct raft_snapshot *snapshot)
{
    struct server *server = ctx;
    struct installer *installer = server->tasks->installer;
    if (!member_status_may(server, MAY_INSTALL)) {
        delete_received_database(server, snapshot->index);
        exit_refusing_snapshot();
    }
    LOG_INFO(&server->log, "applying snapshot",
             log_u64("current-snapshot-index", server->machine->applied),
             log_u64("incoming-leader-snapshot-index", snapshot->index),
             log_u64("incoming-leader-snapshot-term", snapshot->term));
    metric_set(installer->in_progress, 1);
    installer->began = loop_now(server->loop);
    installer->pending_snapshot = snapshot;
    server__kick(server);
}

/* Begins step 2 once the database is committed. keep_if_diverged() reads only the file, which may otherwise lack
 * seconds of acknowledged writes. */
static void save_when_committed(struct installer *installer)
{
    struct server *server = installer->server;
    const struct raft_snapshot *snapshot = installer->pending_snapshot;
    if (snapshot == NULL || server__can_continue_entries(server) ||
        !backend_flush_entries(server->machine->backend)) {
        return;
    }
    installer->pending_snapshot = NULL;
    snapshot_install_begin(&installer->install, server, snapshot);
    installer->snap = (struct snap){
        .index = snapshot->index, .term = snapshot->term, .conf_state = snapshot->conf_state};
    installer->save_job = (struct job){.run = save_run, .done = save_done};
    executor_submit(server->options.env->pool, &installer->save_job);
}

/* ---- steps 4 and 5 ---------------------------------------------------------------------------- */

void server__schedule_snapshot_install(void *ctx, const struct raft_snapshot *snapshot)
{
    struct server *server = ctx;
    struct installer *installer = server->tasks->installer;
    FAILPOINT(raftAfterSaveSnap);
    ASSERT(installer->install.snapshot == snapshot);
    installer->is_in_wal = true;
    server__kick(server);
}

/* Step 5. */
static void finish_install(struct server *server, raft_index index)
{
    struct installer *installer = server->tasks->installer;
    ASSERT(server->machine->applied == index);
    uint64_t took = env_now_mono(server->options.env) - installer->began;
    installer->is_in_wal = false;
    metric_set(installer->in_progress, 0);
    FAILPOINT(raftBeforeApplySnap);
    node_snapshot_installed(server->node);
    FAILPOINT(raftAfterApplySnap);
    snapshotter_installed(server->tasks->snapshotter, index);
    FAILPOINT(raftAfterWALRelease);
    server__publish_after_snapshot(server);
    LOG_INFO(&server->log, "applied snapshot", log_u64("snapshot-index", index),
             log_duration("took", (int64_t)took));
}

static void turn(struct server *server)
{
    struct installer *installer = server->tasks->installer;
    /* Free a batch of the state that an earlier installation has replaced. */
    if (machine_tidy(server->machine)) {
        server__kick(server);
    }
    save_when_committed(installer);
    if (!installer->is_in_wal || server__is_applying(server)) {
        return;
    }
    raft_index index = installer->install.state.index;
    FAILPOINT(applyBeforeOpenSnapshot);
    enum err err = snapshot_install_step(&installer->install, server);
    FAILPOINT_IF(err == ERR_OK, applyAfterOpenSnapshot);
    if (err == ERR_OK) {
        finish_install(server, index);
    } else if (err != ERR_AGAIN) {
        exit_install_failed(installer);
    }
}

bool server__is_installing(const struct server *server)
{
    const struct installer *installer = server->tasks->installer;
    return installer->pending_snapshot != NULL || installer->install.snapshot != NULL;
}

bool server__is_replacing(const struct server *server)
{
    return server__is_installing(server) || resync_is_installing(server) ||
           machine_has_replaced_state(server->machine);
}

/* ---- life cycle ------------------------------------------------------------------------------- */

static void open(struct server *server)
{
    server->tasks->installer = BACKGROUND_NEW(server, struct installer);
    server->tasks->installer->server = server;
    server->tasks->installer->in_progress =
        metrics_gauge(server->options.metrics, "etcd_server_snapshot_apply_in_progress_total",
                      "1 if the server is applying the incoming snapshot. 0 if none.", "");
    server->tasks->installer->kept_total = metrics_counter(
        server->options.metrics, "etcdc_server_replaced_databases_total",
        "Databases of this member that differed from the leader's, and were replaced and kept.",
        "");
}

static bool is_stopped(struct server *server)
{
    return !server__is_replacing(server);
}

const struct background_task snapshot_install_task = {
    .open = open, .turn = turn, .is_stopped = is_stopped};
