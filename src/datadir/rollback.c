#include "datadir/rollback.h"

#include "base/mem.h"
#include "storage/side_file.h"

#include <inttypes.h>

#define MARK_FILE "rolled-back"
#define DIVERGED_FILE "diverged"
#define ASIDE_PREFIX "member.rolled-back-"
#define EVIDENCE_LEN_MAX 200

static char *mark_path(const struct config *config)
{
    return mem_printf("%s/" MARK_FILE, config_member_dir(config));
}

FALLIBLE rollback_mark(const struct config *config, struct disk *disk, const char *evidence,
                       struct errbuf *why)
{
    return side_file_write(disk, config_member_dir(config), SIDE_FILE_ROLLED_BACK,
                           slice_str(evidence), why);
}

enum err rollback_explain(const struct config *config, const char *evidence, struct errbuf *why)
{
    return errf(why, ERR_CORRUPT,
                "the data directory %s was rolled back or has lost acknowledged writes (%s); start "
                "this member with --join, which keeps that directory, or back it up and replace "
                "the member: `etcdctl member remove`, `etcdctl member add`, and an empty data "
                "directory",
                config->data_dir, evidence);
}

FALLIBLE rollback_mark_diverged(const struct config *config, struct disk *disk,
                                const char *evidence, struct errbuf *why)
{
    return side_file_write(disk, config_member_dir(config), SIDE_FILE_DIVERGED, slice_str(evidence),
                           why);
}

enum err rollback_explain_diverged(const struct config *config, const char *evidence,
                                   struct errbuf *why)
{
    return errf(
        why, ERR_CORRUPT,
        "this member's data has diverged from the cluster because a member's disk was rolled back "
        "(%s). Back up %s, which may hold the only copy of acknowledged writes. Then replace this "
        "member, or restart it with --force-new-cluster to rebuild the cluster",
        evidence, config->data_dir);
}

static FALLIBLE check_mark(const struct config *config, struct disk *disk, const char *name,
                           enum err (*explain)(const struct config *, const char *,
                                               struct errbuf *),
                           struct errbuf *why)
{
    char *path = mem_printf("%s/%s", config_member_dir(config), name);
    struct buf evidence = {0};
    enum err err = ERR_OK;
    if (disk_exists(disk, path) && config->force_new_cluster) {
        struct log log = config_log(config);
        LOG_WARN(&log,
                 "continuing with --force-new-cluster, although the data directory is an outdated "
                 "copy that lacks acknowledged writes",
                 log_str("data-dir", config->data_dir), log_str("mark", name));
        err = disk_unlink(disk, path, why);
        err = err == ERR_OK ? disk_sync_dir(disk, config_member_dir(config), why) : err;
    } else if (disk_exists(disk, path)) {
        bool is_read = disk_read_file(disk, path, EVIDENCE_LEN_MAX, &evidence, NULL) == ERR_OK;
        err = explain(config, is_read ? buf_cstr(&evidence) : path, why);
    }
    buf_fini(&evidence);
    mem_free(path);
    return err;
}

FALLIBLE rollback_check(const struct config *config, struct disk *disk, struct errbuf *why)
{
    TRY(check_mark(config, disk, DIVERGED_FILE, rollback_explain_diverged, why));
    return check_mark(config, disk, MARK_FILE, rollback_explain, why);
}

/* Appends the name with its NUL, unless it is an earlier copy or belongs to the file system. */
static void collect_wal_file(const char *name, void *ctx)
{
    if (!slice_starts(slice_str(name), SLICE(ASIDE_PREFIX)) && strcmp(name, "lost+found") != 0) {
        buf_append(ctx, name, strlen(name) + 1);
    }
}

/* The directory itself stays, because it is usually a mount point. */
static FALLIBLE move_wal_files(struct disk *disk, struct arena *arena, const char *dir,
                               const char *aside_name, struct errbuf *why)
{
    const char *aside = arena_printf(arena, "%s/%s", dir, aside_name);
    struct buf names = {0};
    TRY(disk_mkdir_all(disk, aside, 0700, why));
    enum err err = disk_list(disk, dir, collect_wal_file, &names, why);
    for (size_t at = 0; err == ERR_OK && at < names.len;) {
        const char *name = (const char *)names.data + at;
        err = disk_rename(disk, arena_printf(arena, "%s/%s", dir, name),
                          arena_printf(arena, "%s/%s", aside, name), why);
        at += strlen(name) + 1;
    }
    buf_fini(&names);
    TRY(err);
    TRY(disk_sync_dir(disk, aside, why));
    return disk_sync_dir(disk, dir, why);
}

static void count_aside(const char *name, void *ctx)
{
    *(size_t *)ctx += slice_starts(slice_str(name), SLICE(ASIDE_PREFIX));
}

static FALLIBLE check_room(const struct config *config, struct disk *disk, struct errbuf *why)
{
    size_t count = 0;
    TRY(disk_list(disk, config->data_dir, count_aside, &count, why));
    if (count >= ROLLBACK_KEPT_MAX) {
        return errf(why, ERR_EXISTS,
                    "%s already holds %zu earlier ones (" ASIDE_PREFIX
                    "*); move or delete one, and restart",
                    config->data_dir, count);
    }
    return ERR_OK;
}

/* The mark is in the member directory, so that directory moves last. */
static FALLIBLE move_aside(const struct config *config, struct env *env, struct arena *arena,
                           struct errbuf *why)
{
    struct log log = config_log(config);
    int64_t stamp = env_now_wall(env) / (int64_t)NS_PER_SEC;
    const char *name;
    const char *aside;
    TRY(check_room(config, env->disk, why));
    do { /* A rollback may have reset the clock, too. */
        name = arena_printf(arena, ASIDE_PREFIX "%" PRId64, stamp++);
        aside = arena_printf(arena, "%s/%s", config->data_dir, name);
    } while (disk_exists(env->disk, aside));
    if (config->wal_dir[0] != 0) {
        TRY(move_wal_files(env->disk, arena, config->wal_dir, name, why));
    }
    TRY(disk_rename(env->disk, config_member_dir(config), aside, why));
    TRY(disk_sync_dir(env->disk, config->data_dir, why));
    LOG_WARN(&log,
             "the data directory was an outdated copy, such as an old disk image; moved it aside, "
             "and joining as a new member",
             log_str("path", aside),
             log_str("remedy", "delete the old data once this member is a voter again"));
    return ERR_OK;
}

FALLIBLE rollback_set_aside(const struct config *config, struct env *env, struct errbuf *why)
{
    struct arena arena;
    char *path = mark_path(config);
    arena_init(&arena);
    enum err err = disk_exists(env->disk, path) ? move_aside(config, env, &arena, why) : ERR_OK;
    arena_fini(&arena);
    mem_free(path);
    return err == ERR_OK ? ERR_OK
                         : err_wrap(why, err,
                                    "cannot rejoin as a new member: the data directory is an "
                                    "outdated copy, and moving its contents aside failed");
}
