/* The commands `etcdctl quota set`, `list` and `del`.
 *
 * A quota is stored as a rule (state/rule.h). This file parses its prefix; rules.c does the rest. */
#include "programs/etcdctl/rules.h"

#include "programs/common/outcome.h"

static const struct pflag_spec quota_flags[] = {
    {"max-bytes", 0, PFLAG_SIZE, "0", "maximum size of the live keys, with values and metadata",
     NULL},
    {"max-keys", 0, PFLAG_INT64, "0", "maximum number of live keys", NULL},
    {"report-only", 0, PFLAG_BOOL, "false", "count and log writes over the quota, and serve them",
     NULL},
    OUTCOME_ACCEPT_FLAG,
};

static const char quota_set_long[] =
    "Replaces the quota of the keys that start with the prefix. A flag that is not given sets no "
    "limit.\n"
    "A write that would exceed the quota is rejected; reading, shrinking and deleting still work.\n"
    "When the database fills up, a prefix whose history exceeds its share waits for a compaction.";

static int read_prefix(const struct command_call *call, struct rule *rule)
{
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl_of(call), CTL_BAD_ARGS, "a quota needs exactly one key prefix");
    }
    rule->scope = RULE_QUOTA;
    rule->subject = slice_str(pflag_arg(call->flags, 0));
    return CTL_OK;
}

static int quota_set_run(const struct command_call *call)
{
    struct rule rule = {0};
    int code = read_prefix(call, &rule);
    return code == CTL_OK ? ctl__rule_set(call, &rule) : code;
}

static int quota_del_run(const struct command_call *call)
{
    struct rule rule = {0};
    int code = read_prefix(call, &rule);
    return code == CTL_OK ? ctl__rule_delete(call, &rule) : code;
}

static int quota_list_run(const struct command_call *call)
{
    return ctl__rule_list(call, true);
}

static const struct command quota_commands[] = {
    {.name = "set",
     .use = "set [options] <prefix>",
     .summary = "Sets the quota of a key prefix",
     .long_text = quota_set_long,
     .example = "etcdctl quota set tenants/a/ --max-bytes=100MB --max-keys=10000\n"
                "etcdctl quota set logs/ --max-keys=1000 --report-only",
     FLAGS(quota_flags),
     .run = quota_set_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the quotas with their usage",
     .long_text =
         "A user without the role root sees the quotas of the prefixes that it may read or "
         "write.",
     .example = "etcdctl quota list\n"
                "etcdctl quota list -w json",
     .run = quota_list_run},
    {.name = "del",
     .use = "del <prefix>",
     .summary = "Lifts the quota of a key prefix",
     .example = "etcdctl quota del tenants/a/",
     .run = quota_del_run},
};

const struct command ctl__quota_command = {
    .name = "quota",
    .group = GROUP_LIMITS,
    .is_extra = true,
    .use = "quota <subcommand>",
    .summary = "Manages quotas on the size of key prefixes",
    .surplus = COMMAND_SURPLUS_REFUSED,
    CHILDREN(quota_commands),
};
