/* --restore-from runs `etcdutl snapshot restore` in this process. The data and WAL directories may be mount points,
 * so the output is staged inside each of them:
 *
 *   <data-dir>/member/restore.lock         locks out other processes
 *   <data-dir>/member/restore.tmp/member/  snap/db, SNAP_FILE, and side files (storage/side_file.h)
 *   <wal-dir>/restore-wal.tmp/             the WAL's only segment
 *
 * The staged files are then renamed into place in three steps:
 *
 *   1. The database. This is the commit point: after an earlier crash the next start repeats the restore, and
 *      after a later one it continues with step 2.
 *   2. The .snap file and the side files.
 *   3. The WAL. Until then the member has a database without a WAL, with which no server starts. */
#include "etcd_restore.h"

#include "backup/gzip/reader.h"
#include "backup/snapshot.h"
#include "base/digest.h"
#include "bootstrap/join_record.h"
#include "env/posix/posix_process.h"
#include "offline/snapshot_file.h"
#include "programs/common/restore_point.h"
#include "programs/etcdutl/utl.h"
#include "storage/password_file.h"
#include "storage/side_file.h"
#include "storage/wal/wal.h"

#include <inttypes.h>

#define STAGING_DATA "restore.tmp"
#define STAGING_WAL "restore-wal.tmp"
#define LOCK_FILE "restore.lock"
#define WAL_SEGMENT "0000000000000000-0000000000000000.wal"
/* The names are those of a new single-member cluster, whose snapshot is at term 1 and index 1. */
#define SNAP_FILE "snap/0000000000000001-0000000000000001.snap"

struct restore_state {
    struct env *env;
    const struct config *config;
    struct errbuf *why;
    struct arena arena;
    const char *staged_data;
    const char *staged_member;
    const char *staged_wal;
    struct file *lock;
};

static void restore_state_init(struct restore_state *r, struct env *env,
                               const struct config *config, struct errbuf *why)
{
    *r = (struct restore_state){.env = env, .config = config, .why = why};
    arena_init(&r->arena);
    r->staged_data = arena_printf(&r->arena, "%s/" STAGING_DATA, config_member_dir(config));
    r->staged_member = arena_printf(&r->arena, "%s/member", r->staged_data);
    r->staged_wal = arena_printf(&r->arena, "%s/" STAGING_WAL, config_wal_dir(config));
}

/* Locks out other processes until r->lock is closed. The lock file may be deleted once the WAL exists, because a
 * process that gets the lock after that finds the WAL and fails. */
static FALLIBLE lock_restore(struct restore_state *r)
{
    struct disk *disk = r->env->disk;
    const char *dir = config_member_dir(r->config);
    bool has_wal = false;
    TRY(wal_create_dir(disk, dir, r->why));
    TRY(disk_open(disk, arena_printf(&r->arena, "%s/" LOCK_FILE, dir), FILE_WRITE | FILE_CREATE,
                  &r->lock, r->why));
    enum err err = file_lock(r->lock, FILE_LOCK_FLOCK_EXCLUSIVE, r->why);
    err = err == ERR_OK ? wal_exists(disk, config_wal_dir(r->config), &has_wal, r->why) : err;
    return err == ERR_LOCKED || has_wal
               ? errf(r->why, ERR_LOCKED, "another process is using %s", dir)
               : err;
}

static void remove_staging(const struct restore_state *r)
{
    disk_remove_tree(r->env->disk, r->staged_wal);
    disk_remove_tree(r->env->disk, r->staged_data);
}

static void collect_output(void *ctx, enum terminal_stream, struct slice data)
{
    buf_append_slice(ctx, data);
}

/* Runs etcdutl, and copies its output to the server log and its "Error:" line to r->why. The lines after that are
 * dropped: they suggest a command, which would write to the staging directory. */
static FALLIBLE run_etcdutl(struct restore_state *r, int argc, const char *const *argv)
{
    static const char *const no_variables[] = {NULL};
    struct log log = config_log(r->config);
    struct buf output = {0};
    const struct terminal terminal = {.ctx = &output, .write = collect_output};
    int code = utl_main(argc, argv, no_variables, r->env, &terminal);
    errf(r->why, ERR_INVALID, "see the preceding log entries");
    for (struct slice rest = buf_slice(&output); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        const char *text = arena_strndup(&r->arena, (const char *)line.data, line.len);
        if (strncmp(text, "Error: ", 7) == 0) {
            errf(r->why, ERR_INVALID, "%s", text + 7);
            break;
        }
        LOG_AT(&log, strncmp(text, "Note: ", 6) == 0 ? LOG_LEVEL_WARN : LOG_LEVEL_INFO,
               "output of the restore", log_str("line", text));
    }
    buf_fini(&output);
    return code == 0 ? ERR_OK : ERR_INVALID;
}

/* Restores the source into the staging directories, as a cluster of only this member. */
static FALLIBLE restore_to_staging(struct restore_state *r)
{
    const struct config *config = r->config;
    const struct url_list *urls = &config->initial_advertise_peer_urls;
    struct arena *arena = &r->arena;
    const char *cluster = "--initial-cluster=";
    for (size_t i = 0; i < urls->count; i++) {
        cluster = arena_printf(arena, "%s%s%s=%s", cluster, i == 0 ? "" : ",", config->name,
                               urls->items[i].text);
    }
    const char *argv[20] = {"etcdutl", "snapshot", "restore"};
    int argc = 3;
    argv[argc++] = cluster;
    argv[argc++] = arena_printf(arena, "--name=%s", config->name);
    argv[argc++] =
        arena_printf(arena, "--initial-advertise-peer-urls=%s", url_list_text(arena, urls));
    argv[argc++] = arena_printf(arena, "--data-dir=%s", r->staged_data);
    argv[argc++] = arena_printf(arena, "--wal-dir=%s", r->staged_wal);
    argv[argc++] = arena_printf(arena, "--to-revision=%" PRIu64, config->restore_to_revision);
    if (config->restore_to_time[0] != 0) {
        argv[argc++] = arena_printf(arena, "--to-time=%s", config->restore_to_time);
    }
    if (config->restore_timeline[0] != 0) {
        argv[argc++] = arena_printf(arena, "--timeline=%s", config->restore_timeline);
    }
    if (config->restore_accept_older_users) {
        argv[argc++] = "--accept-older-users";
    }
    argv[argc++] = "--from";
    /* To etcdutl, "-" would mean standard input. */
    argv[argc++] = strcmp(config->restore_from, "-") == 0 ? "./-" : config->restore_from;
    return run_etcdutl(r, argc, argv);
}

static FALLIBLE move_file(struct restore_state *r, const char *source, const char *target,
                          const char *name)
{
    return disk_rename(r->env->disk, arena_printf(&r->arena, "%s/%s", source, name),
                       arena_printf(&r->arena, "%s/%s", target, name), r->why);
}

/* Syncs step 1, performs steps 2 and 3, and cleans up. It may be repeated after a crash. */
static FALLIBLE finish_after_commit(struct restore_state *r)
{
    const char *const names[] = {SNAP_FILE, side_file_name(SIDE_FILE_TIMES),
                                 side_file_name(SIDE_FILE_ROOT_PASSWORD)};
    const struct config *config = r->config;
    struct disk *disk = r->env->disk;
    struct log log = config_log(config);
    TRY(disk_sync_dir(disk, config_snap_dir(config), r->why));
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        enum err err = move_file(r, r->staged_member, config_member_dir(config), names[i]);
        TRY(err == ERR_NOT_FOUND ? ERR_OK : err); /* optional, or moved before a crash */
    }
    TRY(disk_sync_dir(disk, config_snap_dir(config), r->why));
    TRY(disk_sync_dir(disk, config_member_dir(config), r->why));
    /* The record of an earlier --join does not apply to the restored cluster. */
    TRY(join_record_remove(config, disk, r->why));
    TRY(move_file(r, r->staged_wal, config_wal_dir(config), WAL_SEGMENT));
    TRY(disk_sync_dir(disk, config_wal_dir(config), r->why));
    remove_staging(r);
    disk_remove_tree(disk, r->lock->path);
    LOG_INFO(&log, "restored the cluster", log_str("source", config->restore_from));
    return ERR_OK;
}

/* Makes the checks of --restore-from that precede any write, and stores its file information in *out. */
static FALLIBLE check_source(struct disk *disk, const struct config *config, struct file_info *out,
                             struct errbuf *why)
{
    TRY(disk_stat(disk, config->restore_from, out, why));
    if (!out->is_dir && (config->restore_to_revision != 0 || config->restore_to_time[0] != 0 ||
                         config->restore_timeline[0] != 0)) {
        return errf(why, ERR_INVALID,
                    "%s is a file, but only a backup directory can be restored to a time, revision "
                    "or timeline",
                    config->restore_from);
    }
    if (out->is_dir || posix_is_stream(config->restore_from)) {
        return ERR_OK;
    }
    TRY(snapshot_file_check(disk, config->restore_from, why));
    if (backup_is_compressed(disk, config->restore_from)) {
        return backup_snapshot_check(disk, config->restore_from, NULL, why);
    }
    /* The size would be right only with a hash appended, so this is a bare database. */
    if (backup_snapshot_size_is_valid(out->size + SHA256_LEN)) {
        return errf(
            why, ERR_INVALID,
            "%s has no hash. If it is the database of a stopped member, make a snapshot of it "
            "with `(cat db; openssl dgst -sha256 -binary db) >snapshot.db`, and restore that",
            config->restore_from);
    }
    return ERR_OK;
}

/* Performs a whole restore: checks, staging, and steps 1 to 3. */
static FALLIBLE restore(struct restore_state *r)
{
    const struct config *config = r->config;
    struct disk *disk = r->env->disk;
    struct log log = config_log(config);
    struct file_info source;
    const char *hash = NULL;
    /* Check the source before the lock file is created, so that the data directory stays empty for a manual restore
     * with etcdutl. */
    TRY(check_source(disk, config, &source, r->why));
    TRY(lock_restore(r));
    if (disk_exists(disk, config_backend_path(config))) {
        return errf(r->why, ERR_EXISTS,
                    "the database %s exists without a WAL; check --wal-dir, or move the data "
                    "directory aside",
                    config_backend_path(config));
    }
    if (config->initial_root_password_file[0] != 0) {
        TRY(password_file_hash(r->env, &log, config->initial_root_password_file,
                               (unsigned)config->bcrypt_cost, &r->arena, &hash, r->why));
    }
    LOG_INFO(&log, "restoring the cluster", log_str("source", config->restore_from));
    remove_staging(r);
    TRY(wal_create_dir(disk, config_snap_dir(config), r->why));
    TRY(wal_create_dir(disk, config_wal_dir(config), r->why));
    TRY(restore_to_staging(r));
    if (hash != NULL) {
        TRY(side_file_write(disk, r->staged_member, SIDE_FILE_ROOT_PASSWORD, slice_str(hash),
                            r->why));
    }
    TRY(move_file(r, r->staged_member, config_member_dir(config), "snap/db")); /* step 1 */
    return finish_after_commit(r);
}

/* Refuses to restore a multi-member cluster: hosts that restore independently cannot know whether it already exists. */
static FALLIBLE check_single_member(const struct config *config, struct arena *arena,
                                    struct errbuf *why)
{
    struct url_map map = {0};
    if (config->initial_cluster[0] != 0) {
        TRY(url_map_parse(arena, slice_str(config->initial_cluster), &map, why));
    }
    if (map.count > 1 || config->discovery[0] != 0 || config->discovery_srv[0] != 0 ||
        config->discovery_endpoints.count > 0) {
        return errf(why, ERR_INVALID,
                    "a cluster of several members needs --join, or `etcdutl snapshot restore` on "
                    "each host");
    }
    return ERR_OK;
}

static bool restores_without_join(const struct config *config)
{
    return config->restore_from[0] != 0 && config->join.count == 0 &&
           strcmp(config->initial_cluster_state, "new") == 0;
}

/* Does nothing if the member has a WAL. Otherwise resumes an interrupted restore, or starts one if the member would
 * bootstrap a cluster without --join. */
static FALLIBLE resume_or_start(struct restore_state *r)
{
    struct disk *disk = r->env->disk;
    bool has_wal = false;
    bool has_staged_wal = false;
    TRY(wal_exists(disk, config_wal_dir(r->config), &has_wal, r->why));
    if (has_wal) {
        etcd_restore_warn_ignored(r->config, "this member already has data");
        return ERR_OK;
    }
    TRY(wal_exists(disk, r->staged_wal, &has_staged_wal, r->why));
    /* A database in place and a WAL that is still staged mean a crash between steps 1 and 3. */
    if (has_staged_wal && disk_exists(disk, r->staged_data) &&
        disk_exists(disk, config_backend_path(r->config))) {
        TRY(lock_restore(r));
        return finish_after_commit(r);
    }
    if (!restores_without_join(r->config)) {
        if (r->config->join.count == 0) {
            etcd_restore_warn_ignored(r->config, "--initial-cluster-state is existing");
        }
        return ERR_OK;
    }
    TRY(check_single_member(r->config, &r->arena, r->why));
    return restore(r);
}

/* Rewrites etcdutl's flag names in an error message to the server's: --to-time becomes --restore-to-time. */
static void rename_flags(struct errbuf *why)
{
    static const char *const names[] = {"--timeline", "--to-", "--accept-"};
    struct buf text = {0};
    for (const char *at = why->text; *at != '\0'; at++) {
        for (size_t i = 0; i < ARRAY_LEN(names); i++) {
            if (strncmp(at, names[i], strlen(names[i])) == 0) {
                buf_append_str(&text, "--restore");
                at++; /* Skip the first dash; the second one joins the names. */
            }
        }
        buf_append_byte(&text, (uint8_t)*at);
    }
    errf(why, ERR_INVALID, "%s", buf_cstr(&text));
    buf_fini(&text);
}

static FALLIBLE wrap_restore_error(enum err err, struct errbuf *why)
{
    if (err == ERR_OK) {
        return ERR_OK;
    }
    rename_flags(why);
    return err_wrap(why, err, "cannot use --restore-from");
}

FALLIBLE etcd_restore_prepare(struct env *env, const struct config *config, struct errbuf *why)
{
    struct restore_state r;
    restore_state_init(&r, env, config, why);
    enum err err = config->restore_from[0] == 0 ? ERR_OK : resume_or_start(&r);
    file_close(&r.lock);
    arena_fini(&r.arena);
    return wrap_restore_error(err, why);
}

FALLIBLE etcd_restore(struct env *env, const struct config *config, struct errbuf *why)
{
    struct restore_state r;
    restore_state_init(&r, env, config, why);
    enum err err = restore(&r);
    file_close(&r.lock);
    arena_fini(&r.arena);
    return wrap_restore_error(err, why);
}

void etcd_restore_warn_ignored(const struct config *config, const char *reason)
{
    struct log log = config_log(config);
    if (config->restore_from[0] != 0) {
        LOG_WARN(&log, "ignoring --restore-from", log_str("reason", reason));
    }
}

/* Reads and verifies the source, for --check-config. */
static FALLIBLE verify_source(struct env *env, const struct config *config, struct errbuf *why)
{
    const char *path = config->restore_from;
    struct file_info source;
    TRY(check_source(env->disk, config, &source, why));
    if (source.is_dir) {
        const struct restore_point_request request = {
            .use = RESTORE_POINT_RESTORE,
            .directory = path,
            .timeline = config->restore_timeline,
            .revision = (int64_t)config->restore_to_revision,
            .time = config->restore_to_time,
            .needs_users = !config->restore_accept_older_users};
        return restore_point_check(env, &request, why);
    }
    if (posix_is_stream(path)) {
        return ERR_OK; /* Reading a pipe would consume its contents. */
    }
    return backup_snapshot_check(env->disk, path, NULL, why);
}

FALLIBLE etcd_restore_check(struct env *env, const struct config *config, struct arena *arena,
                            struct errbuf *why)
{
    if (restores_without_join(config)) {
        TRY(wrap_restore_error(check_single_member(config, arena, why), why));
        return wrap_restore_error(verify_source(env, config, why), why);
    }
    if (config->join.count == 0) {
        etcd_restore_warn_ignored(config, "--initial-cluster-state is existing");
    } else if (config->restore_from[0] != 0 && verify_source(env, config, why) != ERR_OK) {
        /* With --join this is only a warning: the cluster may exist, or another host may have the source. */
        struct log log = config_log(config);
        rename_flags(why);
        LOG_WARN(&log, "this host cannot use --restore-from", log_error(why->text));
    }
    return ERR_OK;
}
