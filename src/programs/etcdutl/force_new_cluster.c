/* `etcdutl force-new-cluster` applies a stopped member's WAL to a copy of its database, restores that copy as a
 * single-member cluster, and swaps it with the old data. recovery.h has these steps. */
#include "programs/etcdutl/recovery.h"

#include "offline/incomplete.h"
#include "programs/common/outcome.h"
#include "programs/common/output/readable.h"

#include <inttypes.h>

static const struct pflag_spec force_flags[] = {
    {"data-dir", 0, PFLAG_NONEMPTY, "", "data directory of the stopped member (required)", NULL},
    {"wal-dir", 0, PFLAG_STRING, "", "WAL directory, if it is separate from the data directory",
     NULL},
    {"copy-dir", 0, PFLAG_NONEMPTY, "",
     "directory to create for the old data (default: before-force-TIME in the data directory)",
     NULL},
    {"dry-run", 0, PFLAG_BOOL, "false", "only show what would be kept and lost", NULL},
    OUTCOME_ACCEPT_FLAG,
};

static const char *describe_member(struct ctl *ctl, const struct member *member)
{
    return arena_printf(&ctl->arena, "%" PRIx64 " (%s=%s)", member->id,
                        readable_name(&ctl->arena, slice_str(member->name)),
                        member->peer_urls.count == 0 ? "" : member->peer_urls.urls[0]);
}

static void print_plan(struct ctl *ctl, const struct member_replay *local,
                       const struct member *self)
{
    buf_printf(&ctl->out,
               "Keeping member %s, whose log ends in term %" PRIu64 " at index %" PRIu64 ".\n",
               describe_member(ctl, self), local->last_term, local->last_index);
    for (size_t i = 0; i < member_set_count(local->members); i++) {
        if (member_set_at(local->members, i) != self) {
            buf_printf(&ctl->out, "Removing member %s.\n",
                       describe_member(ctl, member_set_at(local->members, i)));
        }
    }
    buf_append_str(&ctl->out,
                   member_set_count(local->members) == 1
                       ? "It is already the only member.\n"
                       : "Later writes, which only the removed members have, will be lost.\n");
}

static int replace_member(struct recovery *recovery, const struct member *self)
{
    struct ctl *ctl = recovery->ctl;
    struct data_swap *swap = &recovery->swap;
    const char *copy_dir = pflag_str(recovery->flags, "copy-dir");
    const struct recovery_restore restore = {
        .name = self->name[0] != 0 ? self->name : "default",
        .peer_urls = (const char *const *)(const void *)self->peer_urls.urls,
        .peer_url_count = self->peer_urls.count};
    struct errbuf why;
    int code = recovery_restore(recovery, &restore);
    if (code != CTL_OK) {
        return code;
    }
    /* Carry over the old member's record of this host's address. */
    if (data_swap_keep_address(swap, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    if (copy_dir[0] != 0 && data_swap_copy(swap, copy_dir, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR,
                         "nothing was changed; the copy needs another --copy-dir: %s", why.text);
    }
    code = recovery_commit(recovery, "before-force");
    if (code != CTL_OK) {
        return code;
    }
    if (copy_dir[0] != 0) {
        data_swap_delete_old(swap);
        buf_printf(&ctl->out, "The old data is in %s.\n", copy_dir);
    } else {
        recovery_report_old_data(recovery);
    }
    buf_append_str(&ctl->out, "Start this member with its usual settings.\n");
    return CTL_OK;
}

static int plan_and_replace(struct recovery *recovery)
{
    struct ctl *ctl = recovery->ctl;
    const struct member_replay *local = &recovery->local;
    struct errbuf why;
    if (data_swap_lock_member(&recovery->swap, &why) != ERR_OK ||
        recovery_replay(recovery, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    const struct member *self = member_set_find(local->members, local->member_id);
    if (self == NULL || self->peer_urls.count == 0) {
        return ctl__fail(ctl, CTL_ERROR,
                         "this member is not in its own member list, as after its removal or "
                         "`etcdutl backup`; use `etcdutl recover`, which takes its name and URLs "
                         "from its settings");
    }
    recovery_report_local_warnings(recovery);
    print_plan(ctl, local, self);
    if (pflag_bool(recovery->flags, "dry-run")) {
        buf_append_str(&ctl->out, "This was a dry run.\n");
        return CTL_OK;
    }
    int code = outcome_approve(ctl, 0);
    return code == CTL_OK ? replace_member(recovery, self) : code;
}

static int force_command_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *data_dir = pflag_str(call->flags, "data-dir");
    const char *const arguments[] = {"--force-new-cluster",
                                     "--data-dir",
                                     data_dir,
                                     "--wal-dir",
                                     pflag_str(call->flags, "wal-dir"),
                                     NULL};
    struct recovery recovery = {0};
    struct file_info info;
    struct errbuf why;
    outcome_report_prose(ctl);
    int code = utl__setup(ctl, call);
    code = code == CTL_OK ? recovery_open(&recovery, call, arguments) : code;
    /* Require the database and the WAL, so that a mistyped directory is not created. They may be missing if an
     * interrupted run has marked the directory as incomplete; recovery_open_data() then puts them back. */
    if (code == CTL_OK && !incomplete_is_marked(ctl->env->disk, data_dir) &&
        (disk_stat(ctl->env->disk, config_backend_path(recovery.host.config), &info, &why) !=
             ERR_OK ||
         disk_stat(ctl->env->disk, config_wal_dir(recovery.host.config), &info, &why) != ERR_OK)) {
        code = ctl__fail(ctl, CTL_ERROR, "%s; check --data-dir and --wal-dir", why.text);
    }
    code = code == CTL_OK ? recovery_open_data(&recovery) : code;
    code = code == CTL_OK ? plan_and_replace(&recovery) : code;
    recovery_close(&recovery);
    return code;
}

const struct command utl__force_new_cluster_command = {
    .name = "force-new-cluster",
    .use = "force-new-cluster --data-dir {dir} [options]",
    .summary = "Restores a stopped member's data directory as a new single-member cluster",
    .example = "etcdutl force-new-cluster --data-dir /var/lib/etcd/default --dry-run",
    .long_text = "It is the restore of `etcdutl recover` without its comparison and its checks, "
                 "and needs no\n"
                 "settings. The member keeps its name, its peer URLs, the entries of its WAL and "
                 "its v2 keys,\n"
                 "and gets a new revision and new IDs. The old data is moved aside.",
    FLAGS(force_flags),
    .check_args = utl__needs_data_dir,
    .surplus = COMMAND_SURPLUS_REFUSED,
    .run = force_command_run,
};
