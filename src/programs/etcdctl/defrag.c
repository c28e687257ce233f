/* The command `etcdctl defrag`. */
#include "programs/etcdctl/commands.h"

static const struct pflag_spec defrag_flags[] = {
    {"cluster", 0, PFLAG_BOOL, "false", "defragment every member of the cluster", NULL},
};

static int defrag_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    const char *const *endpoints = NULL;
    size_t count = 0;
    int outcome = CTL_OK;
    int code = ctl__endpoints(ctl, call, &endpoints, &count);
    for (size_t i = 0; i < count && code == CTL_OK; i++) {
        Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
        struct ctl_rpc rpc = {.method = METHOD_DEFRAGMENT, .request = &request};
        code = ctl__ask(ctl, endpoints[i], &rpc);
        outcome = ctl__ask_exit_code(outcome, &rpc);
        if (code == CTL_OK && rpc.reply != NULL) {
            buf_printf(&ctl->out, "Finished defragmenting etcd member[%s]\n", endpoints[i]);
        } else if (code == CTL_OK) {
            buf_printf(&ctl->err, "Failed to defragment etcd member[%s] (%s)\n", endpoints[i],
                       rpc.error);
        }
        ctl__flush(ctl);
    }
    return code == CTL_OK ? outcome : code;
}

const struct command ctl__defrag_command = {
    .name = "defrag",
    .group = GROUP_CLUSTER,
    .use = "defrag",
    .summary = "Defragments a member's database, returning free space to the file system",
    .example = "etcdctl defrag --cluster",
    FLAGS(defrag_flags),
    .run = defrag_run,
};
