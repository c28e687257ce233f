/* etcdctl export --access: prints the users, roles, limits and quotas of a cluster or a backup. */
#include "programs/etcdctl/access/access_cluster.h"

#include "base/text/gotime.h"
#include "programs/common/backup_read.h"
#include "programs/common/outcome.h"
#include "programs/common/pager.h"
#include "programs/common/read_source.h"

#include <inttypes.h>

/* After this many reads without two equal ones in a row, the export fails. */
#define READS_MAX 5

struct access_export {
    struct access access;
    struct backup_file snapshot;
};

/* Loads the users and roles from the backup snapshot that the read is based on. */
static enum err export_on_snapshot(void *ctx, struct backup_folder *folder,
                                   const struct backup_file *snapshot, struct errbuf *why)
{
    struct access_export *export = ctx;
    export->snapshot = *snapshot;
    access_fini(&export->access); /* An earlier attempt may have read another snapshot. */
    access_init(&export->access);
    return access_load_snapshot(folder->disk, backup_folder_path(folder, snapshot), &export->access,
                                why);
}

/* Reads the limits and quotas at the requested revision of a backup. Users and roles have no revisions, so they come
 * from a snapshot, through export_on_snapshot(). */
static int read_backup(const struct command_call *call, struct access_export *export)
{
    struct ctl *ctl = ctl_of(call);
    int64_t revision = 0;
    backup_read_want(
        ctl, &(struct backup_read){.flags = call->flags,
                                   .range = backup_read_range(ctl, SLICE(RULE_PREFIX), true),
                                   .revision = pflag_i64(call->flags, "rev"),
                                   .time = pflag_str(call->flags, "at"),
                                   .read_users = export_on_snapshot,
                                   .users_ctx = export});
    int code = pager_open(ctl, call);
    code = code == CTL_OK ? read_source_revision(ctl, call->flags, &revision) : code;
    code = code == CTL_OK ? access_load_rules(ctl, revision, &export->access) : code;
    if (code == CTL_OK) {
        struct buf time = {0};
        go_format_date_time(export->snapshot.ms / 1000, &time);
        outcome_note(ctl, "users and roles are those of the snapshot of %sZ, at revision %" PRId64,
                     buf_cstr(&time), export->snapshot.last);
        buf_fini(&time);
    }
    return code;
}

/* Reads until two consecutive results are equal. Each user and role needs its own call, so a single pass may mix two
 * states. */
static int read_until_stable(struct ctl *ctl, struct access *access)
{
    struct buf previous_text = {0};
    bool is_stable = false;
    int code = CTL_OK;
    for (int i = 0; i < READS_MAX && code == CTL_OK && !is_stable; i++) {
        struct buf text = {0};
        access_fini(access);
        access_init(access);
        code = access_load(ctl, access);
        access_write(access, ACCESS_YAML, false, &text);
        is_stable = slice_eq(buf_slice(&text), buf_slice(&previous_text));
        buf_fini(&previous_text);
        previous_text = text;
    }
    buf_fini(&previous_text);
    if (code == CTL_OK && !is_stable) {
        return ctl__fail(ctl, CTL_ERROR,
                         "users, roles, limits or quotas keep changing; run the command again");
    }
    return code;
}

static int read_cluster(const struct command_call *call, struct access *access)
{
    struct ctl *ctl = ctl_of(call);
    if (pflag_changed(call->flags, "at") || pflag_i64(call->flags, "rev") > 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "a cluster keeps no history of users and roles, so --at and --rev require "
                         "--backup");
    }
    int code = pager_open(ctl, call);
    code = code == CTL_OK ? read_until_stable(ctl, access) : code;
    code = code == CTL_OK ? access_check_rules(ctl, access) : code;
    return code == CTL_OK && pflag_bool(call->flags, "with-secrets")
               ? access_load_secrets(ctl, access)
               : code;
}

int access_export_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const struct pflag_set *flags = call->flags;
    struct access_export export = {0};
    if (pflag_narg(flags) > 0 || pflag_bool(flags, "details") ||
        pflag_bool(flags, "values-as-json")) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "--access exports no keys, so it takes no prefix, --details or "
                         "--values-as-json");
    }
    int code = read_source_check(ctl, flags);
    access_init(&export.access);
    if (code == CTL_OK) {
        code = pflag_changed(flags, "backup") || pflag_changed(flags, "timeline")
                   ? read_backup(call, &export)
                   : read_cluster(call, &export.access);
    }
    if (code == CTL_OK) {
        bool is_json = outcome_is_json(ctl) && !pflag_bool(flags, "yaml");
        access_write(&export.access, is_json ? ACCESS_JSON : ACCESS_YAML,
                     pflag_bool(flags, "with-secrets"), &ctl->out);
    }
    access_fini(&export.access);
    return code;
}
