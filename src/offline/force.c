#include "offline/force.h"

#include "datadir/new_cluster.h"
#include "datadir/pairing.h"
#include "datadir/rollback.h"
#include "offline/incomplete.h"
#include "state/membership/member.h"
#include "storage/side_file.h"

#include <inttypes.h>

#define COPY_STEP ((size_t)1 << 20)

struct force {
    const struct force_options *options;
    struct disk *disk;
    struct buf *report;
    struct arena arena;
    struct config *config;
    struct backend *backend; /* Its lock keeps servers out. */
    struct wal_summary summary;
    struct snap snap;
    bool is_dry; /* It has stopped after the plan. */
    bool is_planned;
};

/* ---- the copy -------------------------------------------------------------------------------- */

static FALLIBLE copy_file(struct disk *disk, const char *from, const char *to, struct errbuf *why)
{
    struct file *source = NULL;
    struct file *target = NULL;
    uint8_t *data = mem_alloc(COPY_STEP);
    size_t len = COPY_STEP;
    enum err err = disk_open(disk, from, FILE_READ, &source, why);
    err = err == ERR_OK ? disk_open(disk, to, FILE_WRITE | FILE_CREATE, &target, why) : err;
    for (uint64_t at = 0; err == ERR_OK && len == COPY_STEP; at += len) {
        err = file_pread(source, data, COPY_STEP, at, &len, why);
        err = err == ERR_OK ? file_pwrite(target, data, len, at, why) : err;
    }
    err = err == ERR_OK ? file_sync(target, why) : err;
    file_close(&source);
    file_close(&target);
    mem_free(data);
    return err;
}

/* Appends the name with its NUL, unless it is that of a spare WAL segment or another temporary file. */
static void collect_name(const char *name, void *ctx)
{
    if (strstr(name, ".tmp") == NULL) {
        buf_append(ctx, name, strlen(name) + 1);
    }
}

/* Subdirectories are left out. */
static FALLIBLE copy_files(struct force *force, const char *from, const char *subdirectory,
                           struct errbuf *why)
{
    struct arena *arena = &force->arena;
    const char *to = arena_printf(arena, "%s/%s", force->options->copy_dir, subdirectory);
    struct buf names = {0};
    TRY(wal_create_dir(force->disk, to, why));
    enum err err = disk_list(force->disk, from, collect_name, &names, why);
    for (size_t at = 0; err == ERR_OK && at < names.len;) {
        const char *name = (const char *)names.data + at;
        const char *path = arena_printf(arena, "%s/%s", from, name);
        struct file_info info;
        err = disk_stat(force->disk, path, &info, why);
        if (err == ERR_OK && !info.is_dir) {
            err = copy_file(force->disk, path, arena_printf(arena, "%s/%s", to, name), why);
        }
        at += strlen(name) + 1;
    }
    buf_fini(&names);
    return err == ERR_OK ? disk_sync_dir(force->disk, to, why) : err;
}

static FALLIBLE copy_member(struct force *force, struct errbuf *why)
{
    TRY(incomplete_mark(force->disk, force->options->copy_dir, why));
    TRY(copy_files(force, config_member_dir(force->config), "member", why));
    TRY(copy_files(force, config_snap_dir(force->config), "member/snap", why));
    TRY(copy_files(force, config_wal_dir(force->config), "member/wal", why));
    return incomplete_clear(force->disk, force->options->copy_dir, why);
}

static FALLIBLE keep_copy(struct force *force, struct errbuf *why)
{
    const char *dir = force->options->copy_dir;
    /* Only a directory that this run has created may be removed. */
    enum err err = disk_mkdir(force->disk, dir, 0700, why);
    if (err == ERR_OK) {
        err = copy_member(force, why);
        if (err != ERR_OK) {
            disk_remove_tree(force->disk, dir);
        }
    }
    if (err != ERR_OK) {
        return err_wrap(why, err, "nothing was changed; the copy needs another --copy-dir");
    }
    buf_printf(force->report, "Copied the previous state to %s.\n", dir);
    return ERR_OK;
}

/* ---- the plan -------------------------------------------------------------------------------- */

static const char *describe_member(struct force *force, raft_id id)
{
    const char *text = arena_printf(&force->arena, "%" PRIx64, id);
    struct member member = {0};
    struct errbuf ignored; /* The ID alone names a member that the database lacks. */
    struct slice row;
    if (backend_get(force->backend, BUCKET_MEMBERS, slice_str(text), &row) &&
        member_decode_row(row, &member, &ignored) == ERR_OK && member.peer_urls.count > 0) {
        text =
            arena_printf(&force->arena, "%s (%s=%s)", text, member.name, member.peer_urls.urls[0]);
    }
    member_fini(&member);
    return text;
}

/* Forcing would lift these verdicts. Returns true if there is one. */
static bool report_verdicts(struct force *force)
{
    const struct force_options *options = force->options;
    const size_t verdict_at =
        2 * sizeof(uint64_t); /* after the IDs of datadir/state_file.h; 0 is sound */
    struct buf standing = {0};
    struct errbuf mark;
    enum err err = side_file_read(force->disk, config_member_dir(force->config), SIDE_FILE_STANDING,
                                  COPY_STEP, &standing, NULL);
    bool is_fenced =
        err != ERR_NOT_FOUND && (standing.len <= verdict_at || standing.data[verdict_at] != 0);
    bool is_marked = rollback_check(force->config, force->disk, NULL, &mark) != ERR_OK;
    if (is_fenced) {
        options->on_doubt(options->ctx,
                          "this member rejects clients, because its data differed from the "
                          "others'; continue only if its data is the right one");
    }
    if (is_marked) {
        options->on_doubt(options->ctx, mark.text);
    }
    buf_fini(&standing);
    return is_fenced || is_marked;
}

static enum err approve(void *ctx, const struct new_cluster_plan *plan, struct errbuf *why)
{
    struct force *force = ctx;
    if (!plan->is_listed) {
        return errf(why, ERR_INVALID,
                    "this member is not in its own member list, as after `etcdutl backup`; start "
                    "it once with --force-new-cluster, which adds its peer URLs");
    }
    if (plan->last_index < backend_consistent_index(force->backend)) {
        return errf(why, ERR_CORRUPT,
                    "the WAL ends before the database does; check --wal-dir, or restore from "
                    "member/snap/db");
    }
    force->is_planned = true;
    bool is_refused = report_verdicts(force) && !force->options->accepts_doubts;
    buf_printf(force->report,
               "Keeping member %s, whose log ends in term %" PRIu64 " at index %" PRIu64 ".\n",
               describe_member(force, force->summary.member_id), plan->last_term, plan->last_index);
    for (size_t i = 0; i < plan->removed_count; i++) {
        buf_printf(force->report, "Removing member %s.\n",
                   describe_member(force, plan->removed[i]));
    }
    buf_append_str(force->report,
                   plan->removed_count == 0
                       ? "It is already the only member.\n"
                       : "Later writes, which only the removed members have, will be lost.\n");
    if (force->options->is_dry_run || is_refused) {
        force->is_dry = true;
        return ERR_CANCELED;
    }
    return plan->removed_count == 0 ? ERR_OK : keep_copy(force, why);
}

/* ---- the member ------------------------------------------------------------------------------ */

static int64_t wall_clock(void *ctx)
{
    return env_now_wall(ctx);
}

static FALLIBLE load_config(struct force *force, struct errbuf *why)
{
    const struct force_options *options = force->options;
    const char *const argv[] = {"etcd",          "--force-new-cluster", "--log-level=error",
                                "--data-dir",    options->data_dir,     "--wal-dir",
                                options->wal_dir};
    const struct config_input input = {.argc = ARRAY_LEN(argv),
                                       .argv = argv,
                                       .disk = force->disk,
                                       .clock = wall_clock,
                                       .clock_ctx = options->env};
    int status = 0;
    return config_load(&input, &force->config, &status) == CONFIG_RUN
               ? ERR_OK
               : errf(why, ERR_INVALID, "invalid --data-dir or --wal-dir");
}

static FALLIBLE lock_member(struct force *force, struct errbuf *why)
{
    const struct backend_options options = {.env = force->options->env,
                                            .path = config_backend_path(force->config)};
    const char *wal_dir = config_wal_dir(force->config);
    struct file_info info;
    bool has_wal = false;
    TRY(incomplete_refuse(force->disk, force->options->data_dir, why));
    TRY(disk_stat(force->disk, options.path, &info, why));
    TRY(wal_exists(force->disk, wal_dir, &has_wal, why));
    if (!has_wal) {
        return errf(why, ERR_NOT_FOUND, "%s has no WAL; check --wal-dir", wal_dir);
    }
    enum err err = backend_open(&options, &force->backend, why);
    return err == ERR_LOCKED ? errf(why, err, "the member is running; stop it first") : err;
}

/* The repairs of a start are left to the server. */
static FALLIBLE check_member(struct force *force, struct errbuf *why)
{
    struct wal_position *positions = NULL;
    size_t count = 0;
    TRY(wal_settle(force->disk, config_wal_dir(force->config), why));
    TRY(wal_scan(force->disk, config_wal_dir(force->config), wal_summary_add, &force->summary,
                 &positions, &count, why));
    enum err err = snap_load_matching(force->disk, config_snap_dir(force->config), positions, count,
                                      &force->snap, NULL, why);
    const struct pairing pairing = {.config = force->config,
                                    .disk = force->disk,
                                    .wal = &force->summary,
                                    .newest_snapshot = count == 0 ? 0 : positions[count - 1].index,
                                    .snap = err == ERR_OK ? &force->snap : NULL,
                                    .backend = force->backend};
    mem_free(positions);
    TRY(err == ERR_NOT_FOUND ? ERR_OK : err);
    TRY(pairing_check(&pairing, why));
    if ((err != ERR_OK && pairing.newest_snapshot > 0) ||
        backend_consistent_index(force->backend) < force->snap.index) {
        return errf(
            why, ERR_CORRUPT,
            "the last Raft snapshot is missing or not installed; if --wal-dir is right, copy the "
            "data, and start the member once with --force-new-cluster, which tries to repair that");
    }
    return ERR_OK;
}

static FALLIBLE force_member(struct force *force, struct errbuf *why)
{
    TRY(load_config(force, why));
    TRY(lock_member(force, why));
    TRY(check_member(force, why));
    const struct log log = config_log(force->config);
    const struct new_cluster_options options = {
        .env = force->options->env,
        .config = force->config,
        .log = &log,
        .least_index = backend_consistent_index(force->backend),
        .approve = approve,
        .ctx = force,
    };
    TRY(new_cluster_force(&options, &force->snap, why));
    if (!force->is_planned) {
        return errf(why, ERR_INVALID, "the WAL has no entries or no member ID; use another member");
    }
    /* No other member is left that these verdicts could refer to. */
    TRY(rollback_clear(force->config, force->disk, why));
    return side_file_remove(force->disk, config_member_dir(force->config), SIDE_FILE_STANDING, why);
}

FALLIBLE force_run(const struct force_options *options, struct buf *report, struct errbuf *why)
{
    struct force force = {.options = options, .disk = options->env->disk, .report = report};
    arena_init(&force.arena);
    enum err err = force_member(&force, why);
    snap_fini(&force.snap);
    wal_summary_fini(&force.summary);
    backend_close(&force.backend);
    config_free(&force.config);
    arena_fini(&force.arena);
    return err == ERR_CANCELED && force.is_dry ? ERR_OK : err;
}
