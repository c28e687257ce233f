/* The commands `etcdctl limit set`, `list` and `del`.
 *
 * A limit is stored as a rule (state/rule.h). This file parses the client that it applies to; rules.c does the rest. */
#include "programs/etcdctl/rules.h"

#include "programs/common/outcome.h"

static const struct pflag_spec limit_flags[] = {
    {"requests-per-second", 0, PFLAG_INT64, "0",
     "maximum requests per second; each operation of a transaction counts", NULL},
    {"write-bytes-per-second", 0, PFLAG_SIZE, "0", "maximum bytes of write requests per second",
     NULL},
    {"read-bytes-per-second", 0, PFLAG_SIZE, "0",
     "maximum bytes of responses and watch events per second", NULL},
    {"watchers", 0, PFLAG_INT64, "0", "maximum number of watchers", NULL},
    {"connections", 0, PFLAG_INT64, "0", "maximum number of connections that are served", NULL},
    {"report-only", 0, PFLAG_BOOL, "false", "count and log what exceeds the limit, and serve it",
     NULL},
    OUTCOME_ACCEPT_FLAG,
};

static const char limit_set_long[] =
    "Replaces the limits of a user or certificate name, of an address range, or the default for "
    "each\n"
    "client. A flag that is not given sets no limit, and 0 allows nothing. Each member counts its "
    "own\n"
    "clients. Lease renewals, compaction, health checks and these commands are never limited.\n"
    "A client above a rate is delayed. Root is exempt from the default.";

static const char *const limit_scopes[] = {"user", "address", "default", NULL};

/* Sets the rule's scope and subject from the arguments `user NAME`, `address RANGE` or `default`. */
static int parse_limit_subject(const struct command_call *call, struct rule *rule)
{
    struct ctl *ctl = ctl_of(call);
    size_t count = pflag_narg(call->flags);
    const char *scope = count > 0 ? pflag_arg(call->flags, 0) : "";
    const char *name = count > 1 ? pflag_arg(call->flags, 1) : "";
    if (count == 1 && strcmp(scope, "default") == 0) {
        rule->scope = RULE_DEFAULT;
    } else if (count == 2 && strcmp(scope, "user") == 0 && name[0] != 0) {
        rule->scope = RULE_USER;
        rule->subject = slice_str(name);
    } else if (count != 2 || strcmp(scope, "address") != 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "name the client as `user NAME`, `address RANGE` or `default`");
    } else if (address_range_parse(slice_str(name), &rule->range)) {
        struct buf text = {0};
        address_range_write(&rule->range, &text);
        rule->scope = RULE_ADDRESS;
        rule->subject = slice_of(arena_dup(&ctl->arena, text.data, text.len), text.len);
        buf_fini(&text);
    } else {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "%s is not an IP address without a port, or a range such as 10.0.0.0/8",
                         name);
    }
    return CTL_OK;
}

static int limit_set_run(const struct command_call *call)
{
    struct rule rule = {0};
    int code = parse_limit_subject(call, &rule);
    return code == CTL_OK ? ctl__rule_set(call, &rule) : code;
}

static int limit_del_run(const struct command_call *call)
{
    struct rule rule = {0};
    int code = parse_limit_subject(call, &rule);
    return code == CTL_OK ? ctl__rule_delete(call, &rule) : code;
}

static int limit_list_run(const struct command_call *call)
{
    return ctl__rule_list(call, false);
}

static const struct command limit_commands[] = {
    {.name = "set",
     .use = "set [options] (user <name> | address <range> | default)",
     .summary = "Sets the limits of a client",
     .long_text = limit_set_long,
     .example = "etcdctl limit set user alice --requests-per-second=100\n"
                "etcdctl limit set address 10.1.0.0/16 --connections=50 --watchers=1000\n"
                "etcdctl limit set default --read-bytes-per-second=10000000 --report-only",
     .words = limit_scopes,
     FLAGS(limit_flags),
     .run = limit_set_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the limits",
     .example = "etcdctl limit list\n"
                "etcdctl limit list -w json",
     .run = limit_list_run},
    {.name = "del",
     .use = "del (user <name> | address <range> | default)",
     .summary = "Lifts the limits of a client",
     .example = "etcdctl limit del user alice\n"
                "etcdctl limit del default",
     .words = limit_scopes,
     .run = limit_del_run},
};

const struct command ctl__limit_command = {
    .name = "limit",
    .group = GROUP_LIMITS,
    .is_extra = true,
    .use = "limit <subcommand>",
    .summary = "Manages limits on clients' rates, watchers and connections",
    .surplus = COMMAND_SURPLUS_REFUSED,
    CHILDREN(limit_commands),
};
