/* The command `etcdutl force-new-cluster`. */
#include "programs/etcdutl/utl_priv.h"

#include "env/posix/posix_process.h"
#include "offline/force.h"
#include "programs/common/outcome.h"

#include <inttypes.h>

static const struct pflag_spec force_flags[] = {
    {"data-dir", 0, PFLAG_NONEMPTY, "", "data directory of the stopped member (required)", NULL},
    {"wal-dir", 0, PFLAG_STRING, "", "WAL directory, if it is separate from the data directory",
     NULL},
    {"copy-dir", 0, PFLAG_NONEMPTY, "",
     "directory to create for the copy (default: before-force-TIME in the data directory)", NULL},
    {"dry-run", 0, PFLAG_BOOL, "false", "only show what would be kept and lost", NULL},
    OUTCOME_ACCEPT_FLAG,
};

static void omit(void *ctx, const char *reason)
{
    outcome_omit(ctx, "%s.", reason);
}

static int force_command_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct errbuf why = {{0}};
    outcome_report_prose(ctl);
    int code = utl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    struct force_options options = {.env = ctl->env,
                                    .data_dir = pflag_str(call->flags, "data-dir"),
                                    .wal_dir = pflag_str(call->flags, "wal-dir"),
                                    .copy_dir = pflag_str(call->flags, "copy-dir"),
                                    .is_dry_run = pflag_bool(call->flags, "dry-run"),
                                    .on_doubt = omit,
                                    .ctx = ctl,
                                    .accepts_doubts = pflag_bool(call->flags, "accept-partial")};
    const char *member_dir = arena_printf(&ctl->arena, "%s/member", options.data_dir);
    if (posix_is_root_but_not_owner(member_dir)) {
        return ctl__fail(ctl, CTL_ERROR,
                         "the member could not use the files that root creates; run this command "
                         "as the owner of %s",
                         member_dir);
    }
    if (options.copy_dir[0] == 0) {
        options.copy_dir = arena_printf(&ctl->arena, "%s/before-force-%" PRId64, options.data_dir,
                                        env_now_wall(ctl->env) / (int64_t)NS_PER_MS);
    }
    if (force_run(&options, &ctl->out, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    code = options.is_dry_run ? CTL_OK : outcome_approve(ctl, 0);
    if (code == CTL_OK) {
        buf_append_str(&ctl->out, options.is_dry_run
                                      ? "This was a dry run.\n"
                                      : "Start this member with its usual settings.\n");
    }
    return code;
}

const struct command utl__force_new_cluster_command = {
    .name = "force-new-cluster",
    .use = "force-new-cluster --data-dir {dir} [options]",
    .summary = "Makes a stopped member the only one of its cluster, and keeps a copy",
    .example = "etcdutl force-new-cluster --data-dir /var/lib/etcd/default --dry-run",
    .long_text =
        "Use it when a majority is lost for good, on the member whose log ends with the highest\n"
        "term, and among those with the highest index. Unlike the server's flag, it leaves no "
        "setting to remove.",
    FLAGS(force_flags),
    .check_args = utl__needs_data_dir,
    .surplus = COMMAND_SURPLUS_REFUSED,
    .run = force_command_run,
};
