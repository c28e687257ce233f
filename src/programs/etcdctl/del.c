/* The command `etcdctl del`. */
#include "programs/etcdctl/commands.h"

#define DEL_DELAY_NS (2 * NS_PER_SEC)

static int del_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct buf why = {0};
    Etcdserverpb__DeleteRangeRequest *del = NULL;
    int code = kv_op_del(&ctl->arena, call->flags, &del, &ctl->err, &why);
    if (code != CTL_OK) {
        return ctl__fail_buf(ctl, code, &why);
    }
    if (ctl->err.len > 0) {
        ctl__sleep(ctl, DEL_DELAY_NS);
    }
    struct ctl_rpc rpc = {.method = METHOD_DELETE, .request = del};
    code = ctl__open_and_request(ctl, call, &rpc);
    if (code == CTL_OK) {
        code = ctl__shown(ctl, print_del(&ctl->printer, rpc.reply));
    }
    return code;
}

const struct command ctl__del_command = {
    .name = "del",
    .group = GROUP_KEYS,
    .use = "del [options] <key> [range_end]",
    .summary = "Deletes a key or a range of keys [key, range_end)",
    .example = "etcdctl del greeting\n"
               "etcdctl del config/ --prefix\n"
               "etcdctl del a n --range",
    FLAGS(kv_del_flags),
    .run = del_run,
};
