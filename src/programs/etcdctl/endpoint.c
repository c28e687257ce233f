/* The `endpoint` commands. status and hashkv ask one endpoint after the other, each with a client of its own, so that no
 * other responds for it. */
#include "programs/etcdctl/commands.h"

#include "programs/etcdctl/endpoint/compare.h"
#include "programs/etcdctl/endpoint/health.h"

static const struct pflag_spec endpoint_shared[] = {
    {"cluster", 0, PFLAG_BOOL, "false", "use the endpoints of all members in the cluster", NULL},
};

static const struct pflag_spec hashkv_flags[] = {
    {"rev", 0, PFLAG_INT64, "0", "hash the store up to this revision (0: the latest)", NULL},
};

/* ---- status and hashkv ----------------------------------------------------------------- */

static int status_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *const *endpoints = NULL;
    size_t count = 0;
    int code = ctl__endpoints(ctl, call, &endpoints, &count);
    struct print_status *list = arena_zalloc(&ctl->arena, (count + 1) * sizeof(*list));
    struct endpoint_seen *seen = arena_alloc(&ctl->arena, (count + 1) * sizeof(*seen));
    size_t answered = 0;
    int outcome = CTL_OK;
    for (size_t i = 0; i < count && code == CTL_OK; i++) {
        struct ctl_rpc rpc;
        code = ctl__ask_status(ctl, endpoints[i], &rpc);
        outcome = ctl__ask_exit_code(outcome, &rpc);
        const Etcdserverpb__StatusResponse *status = rpc.reply;
        if (status != NULL) {
            seen[answered] = (struct endpoint_seen){
                endpoints[i], status->header == NULL ? 0 : status->header->cluster_id};
            list[answered++] = (struct print_status){endpoints[i], status};
        } else if (code == CTL_OK) {
            buf_printf(&ctl->err, "Failed to get the status of endpoint %s (%s)\n", endpoints[i],
                       rpc.error);
            ctl__flush(ctl);
        }
    }
    if (code == CTL_OK) {
        ctl__warn_of_clusters(ctl, seen, answered);
        code = ctl__shown(ctl, print_status(&ctl->printer, list, answered));
    }
    return code == CTL_OK ? outcome : code;
}

static int hashkv_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *const *endpoints = NULL;
    size_t count = 0;
    int code = ctl__endpoints(ctl, call, &endpoints, &count);
    struct print_hashkv *list = arena_zalloc(&ctl->arena, (count + 1) * sizeof(*list));
    const char *last_error = NULL;
    size_t answered = 0;
    int outcome = CTL_OK;
    for (size_t i = 0; i < count && code == CTL_OK; i++) {
        Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
        request.revision = pflag_i64(call->flags, "rev");
        struct ctl_rpc rpc = {.method = METHOD_HASH_KV, .request = &request};
        code = ctl__ask(ctl, endpoints[i], &rpc);
        outcome = ctl__ask_exit_code(outcome, &rpc);
        if (rpc.reply != NULL) {
            list[answered++] = (struct print_hashkv){endpoints[i], rpc.reply};
        } else if (code == CTL_OK) {
            last_error = rpc.error;
            buf_printf(&ctl->err, "Failed to get the hash of endpoint %s (%s)\n", endpoints[i],
                       rpc.error);
            ctl__flush(ctl);
        }
    }
    if (code == CTL_OK) {
        code = ctl__shown(ctl, print_hashkv(&ctl->printer, list, answered));
    }
    if (code == CTL_OK && last_error != NULL) {
        code = ctl__fail_text(ctl, outcome, slice_str(last_error));
    }
    return code;
}

/* ---- move-leader ------------------------------------------------------------------------- */

static const struct command endpoint_commands[] = {
    {.name = "compare",
     .is_extra = true,
     .use = "compare",
     .summary = "Checks that all members have the same keys at one revision",
     .example = "etcdctl endpoint compare",
     .long_text =
         "It fails unless every member responds and agrees, and every endpoint is one of them.\n"
         "Voters are compared by hash. Learners, and members whose hashes do not match, are "
         "compared\n"
         "key by key, which reads all data. With authentication, it needs the role root.",
     .surplus = COMMAND_SURPLUS_REFUSED,
     .run = ctl__endpoint_compare},
    {.name = "hashkv",
     .use = "hashkv",
     .summary = "Prints a hash of the key-value history of each endpoint",
     .example = "etcdctl endpoint hashkv --cluster",
     FLAGS(hashkv_flags),
     .run = hashkv_run},
    {.name = "health",
     .use = "health",
     .summary = "Checks the health of each endpoint",
     .long_text =
         "An endpoint is healthy if it responds to a linearizable read, commits and stores a\n"
         "write that changes no key, and knows of no alarm. Without a required login, its\n"
         "/health decides.\n\n"
         "With --cluster, three or more voters must also tolerate the failure of any one.\n"
         "Use that between restarts.",
     .example = "etcdctl endpoint health --cluster",
     .run = ctl__endpoint_health},
    {.name = "status",
     .use = "status",
     .summary = "Prints the status of each endpoint",
     .example = "etcdctl endpoint status --cluster -w table",
     .long_text = "The simple format prints these comma-separated fields: endpoint, ID, version, "
                  "storage version,\n"
                  "db size, in use, percentage not in use, quota, is leader, is learner, raft "
                  "term, raft index,\n"
                  "raft applied index, errors, downgrade target version, downgrade enabled.\n\n"
                  "The db size includes free pages, and counts against the quota. The term\n"
                  "rises with each election. The indexes count all entries of the Raft log, so\n"
                  "they differ from the revision, which -w json shows. Under load, they also\n"
                  "differ slightly between members.",
     .run = status_run},
};

const struct command ctl__endpoint_command = {
    .name = "endpoint",
    .group = GROUP_CLUSTER,
    .use = "endpoint <subcommand>",
    .summary = "Inspects endpoints",
    .shared_flags = endpoint_shared,
    .shared_flag_count = ARRAY_LEN(endpoint_shared),
    CHILDREN(endpoint_commands),
};
