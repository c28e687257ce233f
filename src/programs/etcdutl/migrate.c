/* `etcdutl migrate` changes the storage version of a member's database.
 *
 * Since 3.6, the row meta/storageVersion holds that version, and an older etcd refuses to start on it. 3.5 has no such
 * row, and is recognized by meta/term. Nothing else differs between the databases of these versions. The checks and
 * their messages follow etcdutl 3.7. */
#include "programs/etcdutl/utl_priv.h"

#include "base/text/gotext.h"
#include "base/version.h"
#include "codec/proto/pb.h"
#include "raft_internal.pb-c.h"
#include "storage/bolt/bolt.h"
#include "storage/wal/wal.h"

static const struct pflag_spec migrate_flags[] = {
    {"data-dir", 0, PFLAG_STRING, "", "data directory of a stopped member (required)", NULL},
    {"force", 0, PFLAG_BOOL, "false", "set the storage version even if the migration check fails",
     NULL},
    {"target-version", 0, PFLAG_STRING, "",
     "etcd version to migrate the data directory to: 3.5, 3.6 or 3.7 (required)", NULL},
};

static const char migrate_long[] =
    "etcd does not start on data with a newer storage version. This command lowers the version "
    "offline,\n"
    "while the whole cluster is stopped. For a running cluster, use etcdctl downgrade.";

#define META SLICE("meta")
#define STORAGE_VERSION SLICE("storageVersion")

static const struct version version_oldest = {3, 5};   /* the oldest that can be migrated */
static const struct version version_with_row = {3, 6}; /* the first with meta/storageVersion */
static const struct version version_newest = {3, 7};

struct migration {
    struct ctl *ctl;
    const char *data_dir;
    struct version target;
    struct bolt_tx *tx;
    struct bolt_bucket *meta;
};

/* ---- the target ------------------------------------------------------------------------------ */

static bool read_number(struct slice text, uint32_t *out, struct errbuf *why)
{
    int64_t number = 0;
    struct buf quoted = {0};
    struct errbuf reason = {{0}};
    bool is_number = go_parse_int(text, 10, 32, &number, &reason) == ERR_OK;
    if (!is_number) {
        go_quote(text, &quoted);
        errf(why, ERR_INVALID, "failed to parse target version: strconv.ParseInt: parsing %s: %s",
             buf_cstr(&quoted), reason.text);
    }
    buf_fini(&quoted);
    *out = number < 0 ? 0 : (uint32_t)number;
    return is_number;
}

static FALLIBLE read_target(const char *text, struct version *out, struct errbuf *why)
{
    struct slice major;
    struct slice minor = slice_split(slice_str(text), '.', &major);
    if (minor.data == NULL || (minor.len > 0 && memchr(minor.data, '.', minor.len) != NULL)) {
        return errf(why, ERR_INVALID, "wrong target version format, expected \"X.Y\", got \"%s\"",
                    text);
    }
    if (!read_number(major, &out->major, why) || !read_number(minor, &out->minor, why)) {
        return ERR_INVALID;
    }
    return version_cmp(*out, version_oldest) >= 0
               ? ERR_OK
               : errf(why, ERR_INVALID, "target version \"%u.%u\" not supported. Minimal \"3.5\"",
                      out->major, out->minor);
}

/* ---- the WAL --------------------------------------------------------------------------------- */

/* Returns the oldest etcd version that can read the entry, or zero if any supported version can. The only request that
 * needs more than 3.5 is one that etcd's tests make. */
static struct version entry_version(struct arena *arena, const struct raft_entry *entry)
{
    Etcdserverpb__InternalRaftRequest *request = NULL;
    struct version version = {0};
    if (entry->type == RAFT_ENTRY_NORMAL && entry->payload != NULL &&
        pb_decode_limits(arena, &etcdserverpb__internal_raft_request__descriptor,
                         raft_payload_slice(entry->payload), PB_LIMITS_STORED, &request,
                         NULL) == ERR_OK &&
        request->downgrade_version_test != NULL &&
        (version_read_short(slice_str(request->downgrade_version_test->ver), &version) != ERR_OK ||
         version_cmp(version, version_with_row) < 0)) {
        version = version_with_row;
    }
    return version;
}

/* Checks that the target version can read all WAL entries after the last snapshot. */
static FALLIBLE check_wal(struct migration *migration, struct errbuf *why)
{
    struct disk *disk = migration->ctl->env->disk;
    const char *dir = arena_printf(&migration->ctl->arena, "%s/member/wal", migration->data_dir);
    struct wal_position *snapshots = NULL;
    struct wal_position start = {0};
    struct wal_contents log = {0};
    struct version highest = {0};
    struct arena arena;
    size_t count = 0;
    TRY(wal_snapshots(disk, dir, &snapshots, &count, why));
    start = count > 0 ? snapshots[count - 1] : start;
    mem_free(snapshots);
    TRY(wal_read(disk, dir, start, &log, why));
    arena_init(&arena);
    for (size_t i = 0; i < log.entry_count; i++) {
        struct version version = entry_version(&arena, &log.entries[i]);
        highest = version_cmp(version, highest) > 0 ? version : highest;
        arena_reset(&arena);
    }
    arena_fini(&arena);
    wal_contents_fini(&log);
    return version_cmp(migration->target, highest) >= 0
               ? ERR_OK
               : errf(why, ERR_INVALID,
                      "cannot downgrade storage, WAL contains newer entries, as the target version "
                      "(%u.%u.0) is lower than the version (%u.%u.0) detected from WAL logs",
                      migration->target.major, migration->target.minor, highest.major,
                      highest.minor);
}

/* ---- the database ---------------------------------------------------------------------------- */

static FALLIBLE current_version(const struct migration *migration, struct version *out,
                                struct errbuf *why)
{
    struct slice row;
    if (bolt_get(migration->meta, STORAGE_VERSION, &row) == ERR_OK &&
        version_read(row, out) == ERR_OK) {
        return ERR_OK;
    }
    *out = version_oldest;
    return bolt_get(migration->meta, SLICE("term"), &row) == ERR_OK
               ? ERR_OK
               : errf(
                     why, ERR_INVALID,
                     "cannot detect storage schema version: missing term information; the database "
                     "still has the format of etcd 3.4 or older: run etcd 3.5 on it first");
}

/* Checks that the database can be migrated from `current` to the target. The messages are upstream's. */
static FALLIBLE check_migration(struct migration *migration, struct version current,
                                struct errbuf *why)
{
    struct version target = migration->target;
    /* The first version on the migration path that this program does not support. */
    uint32_t unsupported_minor =
        current.minor > version_newest.minor ? current.minor : version_newest.minor + 1;
    if (current.major != target.major) {
        return errf(
            why, ERR_INVALID,
            "cannot create migration plan: changing major storage version is not supported");
    }
    if (current.minor > version_newest.minor || target.minor > version_newest.minor) {
        return errf(why, ERR_INVALID,
                    "cannot create migration plan: version \"%u.%u.0\" is not supported",
                    current.major, unsupported_minor);
    }
    return version_cmp(target, current) < 0 ? check_wal(migration, why) : ERR_OK;
}

static FALLIBLE write_storage_version(struct migration *migration, struct errbuf *why)
{
    char text[VERSION_TEXT];
    enum err err = ERR_OK;
    if (version_cmp(migration->target, version_with_row) < 0) {
        err = bolt_delete(migration->meta, STORAGE_VERSION);
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
    } else {
        version_write(migration->target, text);
        err = bolt_put(migration->meta, STORAGE_VERSION, slice_str(text));
    }
    return err == ERR_OK ? ERR_OK : errf(why, err, "%s", bolt_tx_why(migration->tx));
}

static FALLIBLE migrate(struct migration *migration, bool is_forced, struct errbuf *why)
{
    struct log *log = &migration->ctl->log;
    struct version current;
    char text[VERSION_TEXT];
    if (bolt_bucket(bolt_root(migration->tx), META, &migration->meta) != ERR_OK) {
        return errf(why, ERR_CORRUPT,
                    "the database has no bucket \"meta\": it is not an etcd database");
    }
    TRY(current_version(migration, &current, why));
    version_write(migration->target, text);
    const char *major_minor = arena_printf(&migration->ctl->arena, "%u.%u", migration->target.major,
                                           migration->target.minor);
    if (version_cmp(current, migration->target) == 0) {
        LOG_INFO(log, "storage version up-to-date", log_str("storage-version", major_minor));
        return ERR_OK;
    }
    enum err err = check_migration(migration, current, why);
    if (err != ERR_OK && !is_forced) {
        return err;
    }
    if (err != ERR_OK) {
        LOG_WARN(log, "normal migrate failed, trying with force", log_str("error", why->text));
    }
    TRY(write_storage_version(migration, why));
    TRY(bolt_commit(&migration->tx, why));
    if (err == ERR_OK) {
        LOG_INFO(log, "updated storage version", log_str("new-storage-version", text));
    } else if (version_cmp(migration->target, version_with_row) < 0) {
        LOG_WARN(log, "forcefully cleared storage version");
    } else {
        LOG_WARN(log, "forcefully set storage version", log_str("storage-version", major_minor));
    }
    return ERR_OK;
}

/* ---- the command ----------------------------------------------------------------------------- */

static enum err migrate_args(const struct command_call *call, struct buf *why)
{
    static const char *const names[] = {"data-dir", "target-version", NULL};
    return utl__need_flags(call, names, why);
}

static int migrate_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct migration migration = {.ctl = ctl, .data_dir = pflag_str(call->flags, "data-dir")};
    const struct bolt_options options = {0};
    struct bolt *db = NULL;
    struct file_info info;
    struct errbuf why = {{0}};
    int code = utl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    if (read_target(pflag_str(call->flags, "target-version"), &migration.target, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
    }
    const char *path = arena_printf(&ctl->arena, "%s/member/snap/db", migration.data_dir);
    struct utl_lock lock = utl__lock(ctl, call, path);
    enum err err = disk_stat(ctl->env->disk, path, &info, &why);
    if (err == ERR_OK) {
        /* While another process has the database locked, retry until --timeout. */
        do {
            err = bolt_open(ctl->env->disk, path, &options, &db, &why);
        } while (utl__lock_is_awaited(&lock, err, &why));
    }
    if (err == ERR_OK) {
        err = bolt_write_begin(db, &migration.tx, &why);
    }
    if (err == ERR_OK) {
        err = migrate(&migration, pflag_bool(call->flags, "force"), &why);
    }
    bolt_rollback(&migration.tx);
    bolt_close(&db);
    return err == ERR_OK ? CTL_OK : ctl__fail(ctl, CTL_ERROR, "%s", why.text);
}

const struct command utl__migrate_command = {
    .name = "migrate",
    .use = "migrate",
    .summary = "Migrates a data directory to the storage version of another etcd release",
    .example = "etcdutl migrate --data-dir /var/lib/etcd/default --target-version 3.6",
    .long_text = migrate_long,
    FLAGS(migrate_flags),
    .check_args = migrate_args,
    .surplus = COMMAND_SURPLUS_WARNED,
    .run = migrate_run,
};
