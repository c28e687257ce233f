/* The command `etcdutl recover`. Its two forms are in recover_cluster.c and recover_join.c. */
#include "programs/etcdutl/recovery.h"

#include "programs/common/outcome.h"

static const struct pflag_spec recover_flags[] = {
    {"env-file", 0, PFLAG_NONEMPTY, "",
     "environment file of this host's member (default: " CONFIG_PACKAGED_ENV_FILE
     ", unless --config-file is given)",
     NULL},
    {"config-file", 0, PFLAG_NONEMPTY, "", "configuration file of this host's member", NULL},
    {"backup", 0, PFLAG_NONEMPTY, "",
     "continuous backup directory or snapshot file to compare, and to restore if it is the newest",
     NULL},
    {"lost", 0, PFLAG_STRINGS, "",
     "names or IDs of the silent members, which must never start again with their old data", NULL},
    {"ignore", 0, PFLAG_STRINGS, "",
     "sources to pass over although they are newer: names or IDs of members, or 'backup'", NULL},
    {"dry-run", 0, PFLAG_BOOL, "false", "only compare, and print the command that recovers", NULL},
    {"yes", 0, PFLAG_BOOL, "false", "do not ask for a confirmation", NULL},
    {"join", 0, PFLAG_BOOL, "false",
     "move this host's data aside, and add the host to the cluster that serves", NULL},
    {"timeline", 0, PFLAG_NONEMPTY, "",
     "restore this timeline of the backup; etcdctl backup list shows them", NULL},
    {"to-revision", 0, PFLAG_INT64, "0", "restore this revision of the backup", NULL},
    {"to-time", 0, PFLAG_TIME, "",
     "restore the backup as of this time, such as '2026-12-23 10:41' or '2 hours ago'", NULL},
    {"skip-hash-check", 0, PFLAG_BOOL, "false",
     "accept a snapshot without a checksum, such as the database of a data directory", NULL},
    {"accept-older-users", 0, PFLAG_BOOL, "false",
     "if a snapshot of the backup is missing or corrupt, accept the users and roles of an older "
     "one",
     NULL},
    OUTCOME_ACCEPT_FLAG,
};

static int check_flags(struct ctl *ctl, const struct pflag_set *flags)
{
    static const char *const needs_backup[] = {"timeline", "to-revision", "to-time",
                                               "skip-hash-check", "accept-older-users"};
    static const char *const excludes_join[] = {"backup", "lost", "accept-partial"};
    for (size_t i = 0; i < ARRAY_LEN(needs_backup); i++) {
        if (pflag_changed(flags, needs_backup[i]) && !pflag_changed(flags, "backup")) {
            return ctl__fail(ctl, CTL_BAD_ARGS, "--%s needs --backup", needs_backup[i]);
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(excludes_join); i++) {
        if (pflag_changed(flags, excludes_join[i]) && pflag_bool(flags, "join")) {
            return ctl__fail(ctl, CTL_BAD_ARGS,
                             "--%s is for the host that starts the new cluster, and --join for the "
                             "others",
                             excludes_join[i]);
        }
    }
    if (pflag_changed(flags, "to-revision") &&
        (pflag_changed(flags, "to-time") || pflag_i64(flags, "to-revision") <= 0)) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "specify either a positive --to-revision or a --to-time, not both");
    }
    return CTL_OK;
}

static int open_settings(struct recovery *recovery, const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *arguments[5] = {NULL};
    size_t count = 0;
    if (pflag_changed(call->flags, "config-file")) {
        arguments[count++] = "--config-file";
        arguments[count++] = pflag_str(call->flags, "config-file");
    }
    if (pflag_changed(call->flags, "env-file")) {
        arguments[count++] = "--env-file";
        arguments[count++] = pflag_str(call->flags, "env-file");
    }
    if (count == 0) {
        if (!disk_exists(ctl->env->disk, CONFIG_PACKAGED_ENV_FILE)) {
            return ctl__fail(ctl, CTL_BAD_ARGS,
                             CONFIG_PACKAGED_ENV_FILE " does not exist; name the member's settings "
                                                      "with --env-file or --config-file");
        }
        arguments[count] = "--env-file=" CONFIG_PACKAGED_ENV_FILE;
    }
    return recovery_open(recovery, call, arguments);
}

/* Opens and locks this host's data directory, and runs one of the command's two forms. */
static int recover_host(struct recovery *recovery)
{
    struct ctl *ctl = recovery->ctl;
    bool joins = pflag_bool(recovery->flags, "join");
    const char *data_dir = recovery->host.config->data_dir;
    struct errbuf why;
    if (data_dir[0] != '/' && !disk_exists(ctl->env->disk, data_dir)) {
        return ctl__fail(
            ctl, CTL_ERROR,
            "the data directory %s is relative and does not exist here; give its full "
            "path in the settings, or run the command in the server's working directory",
            data_dir);
    }
    int code = recovery_open_data(recovery);
    if (code != CTL_OK) {
        return code;
    }
    /* A host that joins can also learn its address from the cluster. */
    if (recovery_host_find_address(&recovery->host, ctl->env, &why) != ERR_OK && !joins) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    enum err err = data_swap_lock_member(&recovery->swap, &why);
    err = err == ERR_OK ? recovery_host_check_ports(&recovery->host, ctl->env, &why) : err;
    if (err != ERR_OK && err != ERR_LOCKED) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    /* A running member is not an error yet, because --dry-run works despite it. */
    const char *running_error = err == ERR_LOCKED ? why.text : NULL;
    return joins ? recover_join(recovery, running_error) : recover_cluster(recovery, running_error);
}

static int recover_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct recovery recovery = {0};
    outcome_report_prose(ctl);
    int code = utl__setup(ctl, call);
    code = code == CTL_OK ? check_flags(ctl, call->flags) : code;
    code = code == CTL_OK ? open_settings(&recovery, call) : code;
    code = code == CTL_OK ? recover_host(&recovery) : code;
    recovery_close(&recovery);
    return code;
}

const struct command utl__recover_command = {
    .name = "recover",
    .use = "recover [options]",
    .summary = "Starts a new cluster from the newest data after a lost quorum",
    .example = "etcdutl recover --backup /root/etcd-backup --dry-run\n"
               "etcdutl recover --backup /root/etcd-backup --lost m2,m3\n"
               "etcdutl recover --join",
    .long_text = "Run it on the host that is to start the new cluster, after you have stopped its "
                 "member. It\n"
                 "compares this host's data, the members that respond and the backup, and restores "
                 "the newest\n"
                 "at a new revision and with new IDs. The old data is moved aside. It refuses "
                 "while a cluster\n"
                 "serves, if another member has newer data, or if --lost omits a silent member.\n"
                 "\n"
                 "When that member runs, use --join on each other host, and start that host before "
                 "the next.\n"
                 "It logs in with the member's --join credentials, or else with ETCDCTL_USER,\n"
                 "ETCDCTL_PASSWORD, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY.",
    FLAGS(recover_flags),
    .surplus = COMMAND_SURPLUS_REFUSED,
    .run = recover_run,
};
