#include "datadir/rollback.h"

#include "base/mem.h"
#include "datadir/wal_summary.h"
#include "storage/side_file.h"

#include <inttypes.h>

#define ASIDE_PREFIX "member.rolled-back-"
#define MARK_LEN_MAX 1024
#define BINDING_FORMAT "WAL %08" PRIx32 " %08" PRIx32

static const enum side_file marks[] = {SIDE_FILE_DIVERGED, SIDE_FILE_ROLLED_BACK};

/* ---- marks ----------------------------------------------------------------------------------- */

struct wal_identity {
    uint32_t crc;
    bool is_newly_restored;
};

static FALLIBLE identify_wal(const struct config *config, struct disk *disk,
                             struct wal_identity *out, struct errbuf *why)
{
    struct wal_summary summary = {0};
    struct wal_position *snapshots = NULL;
    size_t count = 0;
    bool exists = false;
    enum err err = wal_exists(disk, config_wal_dir(config), &exists, why);
    if (err == ERR_OK && exists) {
        err = wal_scan(disk, config_wal_dir(config), wal_summary_add, &summary, &snapshots, &count,
                       why);
    }
    out->crc = summary.last_entry_crc;
    out->is_newly_restored = summary.restored_at != 0 &&
                             summary.last_entry == summary.restored_at &&
                             summary.hard_state.commit == summary.restored_at;
    mem_free(snapshots);
    wal_summary_fini(&summary);
    return err;
}

FALLIBLE rollback_mark(const struct config *config, struct disk *disk, enum side_file mark,
                       const char *evidence, bool binds, struct errbuf *why)
{
    struct wal_identity wal = {0};
    struct buf text = {0};
    ASSERT(mark == SIDE_FILE_DIVERGED || mark == SIDE_FILE_ROLLED_BACK);
    TRY(binds ? identify_wal(config, disk, &wal, why) : ERR_OK);
    buf_append_str(&text, evidence);
    if (binds) {
        buf_printf(&text, "\n" BINDING_FORMAT, wal.crc, ~wal.crc);
    }
    enum err err = side_file_write(disk, config_member_dir(config), mark, buf_slice(&text), why);
    buf_fini(&text);
    return err;
}

/* The complement keeps a corrupt line from lifting the mark. */
static bool parse_binding(struct slice line, uint64_t *crc_out)
{
    struct slice word;
    uint64_t complement = 0;
    line = slice_split(line, ' ', &word);
    line = slice_split(line, ' ', &word);
    return slice_hex_to_u64(word, crc_out) == ERR_OK &&
           slice_hex_to_u64(line, &complement) == ERR_OK && (*crc_out ^ complement) == UINT32_MAX;
}

static bool is_marked(const struct config *config, struct disk *disk, enum side_file mark)
{
    char *path = side_file_path(config_member_dir(config), mark);
    bool exists = disk_exists(disk, path);
    mem_free(path);
    return exists;
}

/* A mark or a WAL that cannot be read proves no change. */
static bool holds(const struct config *config, struct disk *disk, enum side_file mark,
                  struct errbuf *evidence)
{
    struct wal_identity wal;
    struct buf text = {0};
    struct errbuf why;
    uint64_t crc = 0;
    bool is_bound = false;
    if (!is_marked(config, disk, mark)) {
        return false;
    }
    if (side_file_read(disk, config_member_dir(config), mark, MARK_LEN_MAX, &text, evidence) ==
        ERR_OK) {
        struct slice line;
        is_bound = parse_binding(slice_split(slice_str(buf_cstr(&text)), '\n', &line), &crc);
        errf(evidence, ERR_OK, "%.*s", (int)line.len, (const char *)line.data);
    }
    buf_fini(&text);
    return identify_wal(config, disk, &wal, &why) != ERR_OK ||
           (is_bound ? wal.crc == crc : !wal.is_newly_restored);
}

enum err rollback_explain(const struct config *config, enum side_file mark, const char *evidence,
                          struct errbuf *why)
{
    if (mark == SIDE_FILE_DIVERGED) {
        return errf(why, ERR_CORRUPT,
                    "this member's data has diverged from the cluster after a restore or a disk "
                    "rollback (member/diverged: %.200s). Back up %s, which may hold the only copy "
                    "of acknowledged writes. Then replace this member, or use --force-new-cluster "
                    "to keep its data and discard the cluster's data",
                    evidence, config->data_dir);
    }
    return errf(why, ERR_CORRUPT,
                "the data directory %s was rolled back or has lost acknowledged writes "
                "(member/rolled-back: %.200s); start this member with --join, which keeps that "
                "directory, or move it aside and replace the member. If it is the last copy, use "
                "--force-new-cluster",
                config->data_dir, evidence);
}

FALLIBLE rollback_check(const struct config *config, struct disk *disk, struct errbuf *why)
{
    struct errbuf evidence;
    for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
        if (holds(config, disk, marks[i], &evidence)) {
            return rollback_explain(config, marks[i], evidence.text, why);
        }
    }
    return ERR_OK;
}

FALLIBLE rollback_clear(const struct config *config, struct disk *disk, struct errbuf *why)
{
    struct log log = config_log(config);
    for (size_t i = 0; i < ARRAY_LEN(marks); i++) {
        if (is_marked(config, disk, marks[i])) {
            LOG_WARN(
                &log,
                config->force_new_cluster
                    ? "continuing with --force-new-cluster, although the data directory is "
                      "marked; acknowledged writes that only other members have are lost"
                    : "removing a marker file, because the data that it judged has been replaced",
                log_str("data-dir", config->data_dir), log_str("mark", side_file_name(marks[i])));
            TRY(side_file_remove(disk, config_member_dir(config), marks[i], why));
        }
    }
    return ERR_OK;
}

/* ---- setting a directory aside --------------------------------------------------------------- */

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
                           const char *evidence, struct errbuf *why)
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
        /* The mark must outlast the WAL. */
        TRY(rollback_mark(config, env->disk, SIDE_FILE_ROLLED_BACK, evidence, false, why));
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
    struct errbuf evidence;
    arena_init(&arena);
    enum err err = holds(config, env->disk, SIDE_FILE_ROLLED_BACK, &evidence)
                       ? move_aside(config, env, &arena, evidence.text, why)
                       : ERR_OK;
    arena_fini(&arena);
    return err == ERR_OK ? ERR_OK
                         : err_wrap(why, err,
                                    "cannot rejoin as a new member: the data directory is an "
                                    "outdated copy, and moving its contents aside failed");
}
