/* Opens the snapshot, the database and the WAL of a starting member, and checks that they belong together. The steps
 * of boot__open_storage() are:
 *
 *   1. Check the marker files that forbid a start after data loss (datadir/rollback.h).
 *   2. Load the newest .snap file that the WAL records. Without a usable one, replay the WAL from its start if it
 *      is complete; otherwise set `lacks_snap_file`, and rebuild the snapshot from the database after step 3. With
 *      --enable-v2 the start fails instead of rebuilding, which would lose the keys of the v2 API.
 *   3. Open the database. If a crash has interrupted the installation of a snapshot, complete it first.
 *   4. Check that the WAL and the database belong together (datadir/pairing.h), or create a new member's WAL.
 *   5. Apply --force-new-cluster, and open the WAL.
 *
 * A start requires: snapshot index <= the database's consistent index <= the WAL's last index. The exception is a
 * database received from another member (`is_received`), which may be ahead of the WAL until the entries after its
 * snapshot have arrived (datadir/received_index.h). */
#include "server/runtime/boot.h"

#include "datadir/new_cluster.h"
#include "datadir/received_index.h"
#include "datadir/recover.h"
#include "datadir/rollback.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "storage/bolt/bolt_sync.h"
#include "storage/snap_unfinished.h"

#include <inttypes.h>

/* Chooses the starting point when no .snap file is usable. `positions` are the WAL's snapshot records. A complete
 * WAL is replayed from its first entry, which also restores the keys of the v2 API. Otherwise the start is at the
 * newest record. */
static FALLIBLE start_without_snap_file(struct boot *boot, const struct wal_position *positions,
                                        size_t count)
{
    const char *dir = config_snap_dir(boot->config);
    bool is_complete = false;
    if (count == 0 || positions[count - 1].index == 0) {
        return ERR_OK;
    }
    LOG_WARN(&boot->server->log, "none of the snapshot files recorded in the WAL can be read",
             log_str("dir", dir));
    if (positions[0].index == 0) { /* Otherwise the first segment has been purged. */
        TRY(recover_wal_connects(boot->disk, config_wal_dir(boot->config), positions[0],
                                 positions[count - 1], &is_complete, boot->why));
    }
    if (is_complete) {
        return ERR_OK;
    }
    if (boot->config->enable_v2) {
        return errf(boot->why, ERR_NOT_FOUND,
                    "%s has no usable .snap file and the WAL lacks its first entries, so the keys "
                    "of the v2 API would be lost; put the file back, replace this member, or start "
                    "without --enable-v2 to discard those keys",
                    dir);
    }
    boot->has_snap = true;
    boot->lacks_snap_file = true;
    boot->snap =
        (struct snap){.index = positions[count - 1].index, .term = positions[count - 1].term};
    return ERR_OK;
}

static FALLIBLE rebuild_snapshot(struct boot *boot)
{
    enum err err =
        recover_snapshot_from_database(boot->server->machine->backend, boot->disk,
                                       config_wal_dir(boot->config), &boot->snap, boot->why);
    if (err != ERR_OK) {
        err = err_wrap(boot->why, err,
                       "%s has no usable .snap file, and the member list cannot be recovered from "
                       "the database instead",
                       config_snap_dir(boot->config));
        return boot__add_remedy(boot->why, err,
                                "restore this member from a snapshot or replace it");
    }
    LOG_WARN(&boot->server->log,
             "no usable .snap file was found: the member list was recovered from the database, but "
             "any v2 API keys are lost",
             log_u64("snapshot-index", boot->snap.index));
    return ERR_OK;
}

/* Discards the loaded .snap file, with ERR_NOT_FOUND, if it has no v2 store, or if the WAL lacks entries between it
 * and the `newest` record. Upstream 3.7 saves a snapshot of 3.8 without a v2 store, and 3.8 leaves old files behind
 * when it installs a snapshot. */
static FALLIBLE check_snap_file(struct boot *boot, struct wal_position newest)
{
    const struct wal_position file_position = {.index = boot->snap.index, .term = boot->snap.term};
    bool is_usable = boot->snap.data.len > 0;
    if (is_usable && file_position.index < newest.index) {
        TRY(recover_wal_connects(boot->disk, config_wal_dir(boot->config), file_position, newest,
                                 &is_usable, boot->why));
    }
    if (!is_usable) {
        snap_fini(&boot->snap);
    }
    return is_usable ? ERR_OK : ERR_NOT_FOUND;
}

static FALLIBLE load_snapshot(struct boot *boot)
{
    struct wal_position *positions = NULL;
    size_t count = 0;
    size_t broken = 0;
    const char *dir = config_snap_dir(boot->config);
    if (!boot->config->unsafe_no_fsync) {
        /* Sync the WAL first, so that nothing which is read from it can be lost later. */
        TRY(wal_settle(boot->disk, config_wal_dir(boot->config), boot->why));
    }
    TRY(wal_scan(boot->disk, config_wal_dir(boot->config), wal_summary_add, &boot->summary,
                 &positions, &count, boot->why));
    for (size_t i = 0; i < count; i++) {
        if (positions[i].index > boot->newest_snapshot) {
            boot->newest_snapshot = positions[i].index;
        }
    }
    enum err err =
        snap_load_matching(boot->disk, dir, positions, count, &boot->snap, &broken, boot->why);
    if (broken > 0) {
        LOG_WARN(&boot->server->log, "moved unreadable snapshot files aside", log_str("dir", dir),
                 log_u64("count", broken));
    }
    if (err == ERR_OK) {
        err = check_snap_file(boot, positions[count - 1]);
    }
    bool has_file = err != ERR_NOT_FOUND;
    if (!has_file) {
        err = start_without_snap_file(boot, positions, count);
    }
    mem_free(positions);
    if (err != ERR_OK || !has_file) {
        return err;
    }
    boot->has_snap = true;
    LOG_INFO(&boot->server->log, "recovered v2 store from snapshot",
             log_u64("snapshot-index", boot->snap.index));
    return ERR_OK;
}

bool boot__wants_defrag(const struct server *server)
{
    struct backend_stats stats;
    uint64_t threshold = server->config->bootstrap_defrag_threshold_megabytes << 20;
    backend_stats(server->machine->backend, &stats);
    uint64_t freeable = stats.size - stats.size_in_use;
    if (threshold == 0) {
        return false;
    }
    bool is_worth_it = freeable >= threshold;
    LOG_INFO(&server->log, is_worth_it ? "defragmenting" : "Skipping defragmentation",
             log_str("path", backend_path(server->machine->backend)),
             log_u64("current-db-size-bytes", stats.size),
             log_u64("current-db-size-in-use-bytes", stats.size_in_use),
             log_u64("experimental-bootstrap-defrag-threshold-bytes", threshold));
    return is_worth_it;
}

FALLIBLE boot__defragment(struct boot *boot)
{
    struct machine *machine = boot->server->machine;
    const struct backend_options options = machine->database;
    machine_close(machine);
    enum err err = bolt_sync_defrag(boot->disk, options.path, NULL, NULL, NULL, boot->why);
    if (err == ERR_CORRUPT) {
        return boot__add_remedy(boot->why, err,
                                "restore this member from a snapshot or replace it");
    }
    TRY(err);
    return machine_open(machine, &options, boot->why);
}

/* Returns the interval of page checksum verification, which is no longer than --corrupt-check-time. */
static uint64_t scrub_interval(const struct config *config)
{
    int64_t scrub = MAX(config->scrub_interval_ns, 0);
    int64_t check = config->corrupt_check_time_ns;
    return (uint64_t)(check > 0 && (scrub == 0 || check < scrub) ? check : scrub);
}

/* Warns if --memory-mlock could not lock the whole database. */
static void warn_of_unlocked(const struct server *server)
{
    uint64_t all = 0;
    uint64_t locked = backend_locked_bytes(server->machine->backend, &all);
    if (server->config->memory_mlock && locked < all) {
        LOG_WARN(&server->log, "cannot lock the whole database in memory; it may be swapped out",
                 log_u64("locked-bytes", locked), log_u64("mapped-bytes", all),
                 log_str("remedy", "raise the limit of locked memory (ulimit -l, LimitMEMLOCK=)"));
    }
}

/* Returns true if a database that was received with the loaded snapshot still awaits its installation. */
static bool has_pending_database(const struct boot *boot)
{
    struct arena arena;
    arena_init(&arena);
    bool exists =
        disk_exists(boot->disk, server__received_database(boot->config, boot->snap.index, &arena));
    arena_fini(&arena);
    return exists;
}

/* Moves a received snapshot's database into place, after a crash has interrupted its installation. Source: etcd's
 * recoverSnapshotBackend. */
static FALLIBLE install_pending_database(struct boot *boot, const char *path)
{
    struct arena arena;
    arena_init(&arena);
    const char *received = server__received_database(boot->config, boot->snap.index, &arena);
    LOG_INFO(&boot->server->log, "installing the database of a received snapshot",
             log_str("path", received), log_u64("snapshot-index", boot->snap.index));
    enum err err = disk_rename(boot->disk, received, path, boot->why);
    arena_fini(&arena);
    TRY(err);
    return disk_sync_dir(boot->disk, config_snap_dir(boot->config), boot->why);
}

/* Opens the database, or the received one instead if the current one is older than the snapshot. */
static FALLIBLE open_database(struct boot *boot, const struct backend_options *options)
{
    struct machine *machine = boot->server->machine;
    TRY(machine_open(machine, options, boot->why));
    if (boot->has_snap && backend_consistent_index(machine->backend) < boot->snap.index &&
        has_pending_database(boot)) {
        /* The old database was opened first, because its lock keeps other processes out. */
        machine_close(machine);
        TRY(install_pending_database(boot, options->path));
        TRY(machine_open(machine, options, boot->why));
    }
    return ERR_OK;
}

static uint64_t pending_bytes_max(const struct server *server)
{
    uint64_t for_tests = server->options.pending_bytes_max;
    return for_tests != 0 ? for_tests
                          : memory_bounds_queue(&server->memory, BACKEND_PENDING_BYTES_MAX);
}

static FALLIBLE open_backend(struct boot *boot)
{
    struct server *server = boot->server;
    const char *path = config_backend_path(boot->config);
    mono_ns began = env_now_mono(server->options.env);
    if (boot->has_snap && !disk_exists(boot->disk, path) && has_pending_database(boot)) {
        TRY(install_pending_database(boot, path));
    }
    if (boot->has_snap && !disk_exists(boot->disk, path)) {
        return errf(boot->why, ERR_NOT_FOUND,
                    "the database %s is missing, and the WAL lacks its first entries; put the file "
                    "back, restore this member from a snapshot, or replace the member",
                    path);
    }
    if (boot->summary.restored_at > 0 && !disk_exists(boot->disk, path)) {
        return errf(
            boot->why, ERR_NOT_FOUND,
            "the database %s is missing, and the WAL in %s is from a restore, so it lacks "
            "the restored data; check --data-dir, or move the WAL aside and then restore or "
            "replace this member",
            path, config_wal_dir(boot->config));
    }
    struct backend_options options = {
        .env = server->options.env,
        .loop = server->loop,
        .path = path,
        .batch_interval_ms =
            (uint32_t)(config_batch_interval_ns(boot->config) / (int64_t)NS_PER_MS),
        .batch_limit = (uint32_t)config_batch_limit(boot->config),
        .pending_bytes_max = pending_bytes_max(server),
        .saves_memory = server->memory.is_derived ? server->memory.ample < MEMORY_AMPLE
                                                  : server->memory.has_limit,
        .no_sync = boot->config->unsafe_no_fsync,
        .lock_memory = boot->config->memory_mlock,
        .scrub_interval_ns = scrub_interval(boot->config),
        .scrub_dir = config_member_dir(boot->config),
        .reserve_bytes = SERVER_DB_RESERVE_BYTES,
        .on_commit = server_metrics_committed,
        .on_space = server_space_backend,
        .ctx = server,
    };
    enum err err = open_database(boot, &options);
    if (err == ERR_LOCKED) {
        return errf(boot->why, ERR_LOCKED,
                    "%s is in use by another process; stop the other server, or choose another "
                    "--data-dir",
                    path);
    }
    if (err == ERR_CORRUPT) {
        return boot__add_remedy(boot->why, err,
                                "restore this member from a snapshot or replace it");
    }
    TRY(err);
    startup_log_backend(boot->config, (int64_t)(env_now_mono(server->options.env) - began));
    warn_of_unlocked(server);
    uint64_t consistent = backend_consistent_index(server->machine->backend);
    if (boot->has_snap && consistent < boot->snap.index) {
        /* The message begins with upstream's, which operators and scripts search for. */
        return errf(boot->why, ERR_CORRUPT,
                    "failed to find database snapshot file (snap: snapshot file doesn't exist): "
                    "the database %s is older than its WAL (it ends at entry %" PRIu64
                    ", and the last snapshot is at entry %" PRIu64
                    "): put the current database file back, or replace the member; after a "
                    "restore, check that --wal-dir has the restored WAL",
                    path, consistent, boot->snap.index);
    }
    return ERR_OK;
}

/* Sets boot->is_received if the database has not advanced since another member sent it. */
static FALLIBLE detect_received_database(struct boot *boot)
{
    raft_index received = 0;
    enum err err =
        received_index_load(boot->disk, config_member_dir(boot->config), &received, boot->why);
    if (err == ERR_CORRUPT) {
        LOG_WARN(&boot->server->log,
                 "a metadata file about the last received snapshot is corrupt; starting without it",
                 log_error(boot->why->text));
        return ERR_OK;
    }
    boot->is_received =
        received > 0 && backend_consistent_index(boot->server->machine->backend) <= received;
    return err;
}

static FALLIBLE check_pairing(const struct boot *boot)
{
    const struct pairing pairing = {
        .config = boot->config,
        .disk = boot->disk,
        .wal = &boot->summary,
        .newest_snapshot = boot->newest_snapshot,
        .snap = boot->has_snap && !boot->lacks_snap_file ? &boot->snap : NULL,
        .backend = boot->server->machine->backend,
        .is_received = boot->is_received,
    };
    return pairing_check(&pairing, boot->why);
}

raft_index boot__logged_index(const struct boot *boot)
{
    return boot->is_received ? 0 : backend_consistent_index(boot->server->machine->backend);
}

FALLIBLE boot__check_log_reaches_database(struct boot *boot, raft_index last)
{
    uint64_t consistent = boot__logged_index(boot);
    if (consistent <= last) {
        return ERR_OK;
    }
    return errf(boot->why, ERR_CORRUPT,
                "the WAL in %s %s, but the database %s holds entries up to %" PRIu64
                "; put the WAL back (is it in another --wal-dir, or in member/wal?), restore this "
                "member from a "
                "snapshot, or replace it",
                config_wal_dir(boot->config), boot->has_log ? "ends too early" : "is missing",
                config_backend_path(boot->config), consistent);
}

static FALLIBLE open_log(struct boot *boot)
{
    struct wal_config config = {
        .env = boot->server->options.env,
        .loop = boot->server->loop,
        .dir = config_wal_dir(boot->config),
        .least_index = boot__logged_index(boot),
        .unsafe_no_fsync = boot->config->unsafe_no_fsync,
        .synced = server_metrics_wal_synced,
        .space_changed = server_space_wal,
        .ctx = boot->server,
        .segment_bytes = boot->server->options.wal_segment_bytes,
    };
    struct wal_position start = {.index = boot->snap.index, .term = boot->snap.term};
    enum err err = wal_open(&config, start, &boot->wal, &boot->contents, boot->why);
    TRY(err == ERR_EOF ? boot__check_log_reaches_database(boot, 0) : err);
    if (boot->contents.repaired != NULL) {
        LOG_WARN(&boot->server->log, "truncated a torn write at the end of the WAL",
                 log_str("copy", boot->contents.repaired));
    }
    return ERR_OK;
}

/* Applies --force-new-cluster. The WAL must reach the database's index, even that of a received database: no leader
 * will send the missing entries, and the membership changes appended in their place would count as applied. */
static FALLIBLE force_new_cluster(struct boot *boot)
{
    const struct new_cluster_options options = {
        .env = boot->server->options.env,
        .config = boot->config,
        .log = &boot->server->log,
        .wal_segment_bytes = boot->server->options.wal_segment_bytes,
        .least_index = backend_consistent_index(boot->server->machine->backend),
    };
    boot->is_received = false;
    enum err err = new_cluster_force(&options, &boot->snap, boot->why);
    if (err == ERR_EOF) {
        /* The prefix is upstream's message. */
        err = err_wrap(boot->why, boot__check_log_reaches_database(boot, 0),
                       "adjusted commit index is ahead of the last WAL entry");
    }
    return err;
}

FALLIBLE boot__advance_snapshot(struct boot *boot)
{
    raft_index consistent = backend_consistent_index(boot->server->machine->backend);
    raft_index last = boot->snap.index + boot->contents.entry_count;
    if (boot->is_received && boot->contents.hard_state.commit < last) {
        last = boot->contents.hard_state.commit;
    }
    boot->is_received = false;
    TRY(boot__check_log_reaches_database(boot, last));
    recover_advance_snapshot(&boot->snap, &boot->contents, consistent);
    return ERR_OK;
}

FALLIBLE boot__open_storage(struct boot *boot)
{
    if (!boot->config->force_new_cluster) {
        TRY(rollback_check(boot->config, boot->disk, &boot->lost_index, boot->why));
    }
    if (boot->has_log) {
        TRY(load_snapshot(boot));
    }
    TRY(open_backend(boot));
    if (boot->has_log) {
        TRY(detect_received_database(boot));
    }
    if (boot->lacks_snap_file) {
        TRY(rebuild_snapshot(boot));
    }
    if (boot->has_log) {
        TRY(check_pairing(boot));
        TRY(snap_remove_unfinished(boot->disk, config_snap_dir(boot->config), boot->why));
    } else {
        TRY(boot__check_log_reaches_database(boot, 0));
        TRY(boot__identity_from_flags(boot));
        TRY(boot__create_log(boot));
    }
    if (boot->has_log && boot->config->force_new_cluster) {
        TRY(force_new_cluster(boot));
    }
    TRY(open_log(boot));
    /* Remove the marker files of step 1 last, so that a refused start keeps them. One that names a lost entry stays. */
    return boot->lost_index != 0 ? ERR_OK : rollback_clear(boot->config, boot->disk, boot->why);
}
