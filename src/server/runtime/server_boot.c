/* From a data directory to a member that can start.
 *
 *   a log is there     existing member: newest snapshot that the log vouches for and that can be
 *                      read -> membership and raft state as of it; the log behind it; the database,
 *                      which is at or ahead of it (its consistent index says how far)
 *                      Without a usable .snap file, datadir/recover.c rebuilds the snapshot.
 *   no log             new member: ids from the flags, a log with the metadata, and one
 *                      ConfChange entry a founding member
 *
 * datadir/pairing.c compares the log with the database before either is written.
 *
 * A crash in between leaves a log without entries, which is founded again. The database is opened
 * first: its lock is what tells a second server on the same directory.
 *
 * Everything here is synchronous: nobody is served yet. */
#include "server/runtime/boot.h"

#include "server/background/snapshots/snapshots.h"
#include "server/write_window.h"

/* Compatibility: etcd makes them 0700 and, where they are wider, warns and goes on. */
static FALLIBLE make_dir(struct boot *boot, const char *path)
{
    struct file_info info;
    enum err err = disk_mkdir_all(boot->disk, path, 0700, boot->why);
    if (err != ERR_OK) {
        return err_wrap(boot->why, err, "cannot access data directory");
    }
    TRY(disk_stat(boot->disk, path, &info, boot->why));
    if (!info.is_dir) {
        return errf(boot->why, ERR_INVALID,
                    "%s is not a directory; move it or choose another --data-dir", path);
    }
    if ((info.mode & 077) != 0) {
        LOG_WARN(&boot->server->log, "check file permission", log_str("path", path),
                 log_error("directory is accessible by others; the recommended permission is "
                           "0700, to prevent possible unprivileged access to the data"));
    }
    return ERR_OK;
}

static FALLIBLE make_dirs(struct boot *boot)
{
    TRY(make_dir(boot, boot->config->data_dir));
    TRY(make_dir(boot, config_member_dir(boot->config)));
    TRY(make_dir(boot, config_snap_dir(boot->config)));
    /* A WAL in the data directory makes these names durable together with its own. */
    if (boot->config->wal_dir[0] != 0) {
        TRY(wal_create_dir(boot->disk, config_snap_dir(boot->config), boot->why));
    }
    return wal_exists(boot->disk, config_wal_dir(boot->config), &boot->has_log, boot->why);
}

enum err boot__add_remedy(struct errbuf *why, enum err err, const char *remedy)
{
    struct errbuf sentence = *why;
    return errf(why, err, "%s; %s", sentence.text, remedy);
}

/* What the snapshot file says of the cluster; without one the entries of the log say it. */
static void log_recovered(const struct boot *boot, const struct startup_log_member *self)
{
    const struct member_set *members = boot->server->machine->members;
    const char *version = member_set_cluster_version(members);
    struct backend_stats stats;
    backend_stats(boot->server->machine->backend, &stats);
    startup_log_recovered_backend(boot->config, stats.size, stats.size_in_use);
    if (boot->has_snap && version[0] != '\0') {
        startup_log_recovered_version(boot->config, version);
    }
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        startup_log_recovered_member(boot->config, self, member->id,
                                     (const char *const *)(const void *)member->peer_urls.urls,
                                     member->peer_urls.count, member->is_learner);
    }
}

static FALLIBLE boot_member(struct boot *boot)
{
    struct raft *raft = NULL;
    TRY(boot__identity_from_log(boot));
    TRY(boot__retire_join_record(boot));
    TRY(server__check_origin(boot->server, boot->why));
    if (boot__wants_defrag(boot->server)) {
        TRY(boot__defragment(boot));
    }
    size_t removed = 0;
    TRY(snap_clean(boot->disk, config_snap_dir(boot->config), boot->snap.index, &removed,
                   boot->why));
    if (boot->lacks_snap_file) {
        TRY(boot__advance_snapshot(boot));
    }
    TRY(boot__load_members(boot));
    TRY(boot__make_raft(boot, &raft));
    struct raft_status status;
    raft_status(raft, &status);
    bool is_bare = status.last_index == 0 && !boot->contents.has_hard_state;
    enum err err = boot__check_log_reaches_database(boot, status.last_index);
    /* A member that joins a running cluster gets everything from its leader, who knows this
     * member's URLs. */
    bool founds = is_bare && boot__is_initial_member(boot);
    if (err == ERR_OK && founds) {
        err = boot->initial_cluster.members == NULL ? boot__resume_bootstrap(boot) : ERR_OK;
        err = err == ERR_OK ? boot__bootstrap_raft(boot, raft) : err;
        boot->server->runtime->initial_members = boot->initial_cluster.members;
        boot->initial_cluster.members = NULL;
    }
    if (err != ERR_OK) {
        raft_free(&raft);
        return err;
    }
    if (boot->contents.has_hard_state &&
        status.hard_state.commit > boot->contents.hard_state.commit) {
        /* The log is to know it, too: a snapshot counts only up to the commit index there. */
        wal_defer_state(boot->wal, &status.hard_state);
    }
    boot->server->machine->replay_end = status.last_index;
    member_status_set_origin(boot->server, boot__origin_of(boot, &status));
    struct node_options options = {
        .loop = boot->server->loop,
        .raft = raft,
        .wal = boot->wal,
        .tick_ms = boot->config->heartbeat_ms,
        .stall_ns = server__election_ns(boot->server),
        .unapplied_bytes_max =
            memory_bounds_queue(&boot->server->memory, 2 * SERVER_INFLIGHT_BYTES_MAX),
        .window_cost_max = memory_bounds_queue(&boot->server->memory, WINDOW_COST_MAX),
        .backlog_bytes_max = memory_bounds_queue(&boot->server->memory, NODE_BACKLOG_BYTES_MAX),
        .forwarded_ns = (uint64_t)config_request_timeout_ns(boot->config),
        .forward_sequence = (uint64_t)env_now_wall(boot->server->options.env),
        .is_held = boot->server->runtime->initial_members != NULL &&
                   member_set_count(boot->server->runtime->initial_members) > 1,
        .hooks = server__node_hooks(boot->server),
    };
    boot->server->node = node_new(&options);
    boot->wal = NULL;
    boot->server->is_restarted = !is_bare;
    snapshotter_open(boot->server, boot->snap.index);
    struct startup_log_member self_names = server__log_identity(boot->server);
    if (is_bare) {
        startup_log_new_member(boot->config, &self_names);
    } else {
        startup_log_old_member(boot->config, &self_names, boot__known_commit(boot));
        log_recovered(boot, &self_names);
    }
    return ERR_OK;
}

/* What the system refuses names the file; what helps is the same for all files. */
static void add_remedy(enum err err, struct errbuf *why)
{
    if (err == ERR_PERM) {
        boot__add_remedy(
            why, err,
            "give etcd read and write access (check owner, mode and read-only mounts), and "
            "restart");
    } else if (err == ERR_NOSPACE) {
        boot__add_remedy(why, err, "free space on its file system, and restart");
    } else if (err == ERR_IO) {
        boot__add_remedy(why, err,
                         "repair the disk, mount its file system again, and restart the member");
    }
}

FALLIBLE server__boot(struct server *server, struct errbuf *why)
{
    struct boot boot = {
        .server = server,
        .config = server->config,
        .disk = server->options.env->disk,
        .why = why,
    };
    enum err err = make_dirs(&boot);
    if (err == ERR_OK) {
        err = boot__open_storage(&boot);
    }
    if (err == ERR_CORRUPT || err == ERR_NOT_FOUND) {
        backend_close_unchanged(&server->machine->backend);
    }
    if (err == ERR_OK) {
        err = boot_member(&boot);
    }
    add_remedy(err, why);
    wal_close(&boot.wal);
    wal_summary_fini(&boot.summary);
    wal_contents_fini(&boot.contents);
    raft_snapshot_unref(&boot.snapshot);
    initial_cluster_fini(&boot.initial_cluster);
    snap_fini(&boot.snap);
    return err;
}
