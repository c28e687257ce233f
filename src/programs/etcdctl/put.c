/* The command `etcdctl put`. */
#include "programs/etcdctl/commands.h"

static const char put_long[] =
    "Without a value and without --ignore-value, all of standard input is the value:\n\n"
    "$ etcdctl put <key> < file\n\n"
    "A key or a value that begins with '-' looks like a flag. Put it after \"--\":\n\n"
    "$ etcdctl put -- <key> <value>";

static int put_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct buf why = {0};
    Etcdserverpb__PutRequest *put = NULL;
    int code = kv_op_put(&ctl->arena, call->flags, &ctl->input, &put, &why);
    if (code != CTL_OK) {
        return ctl__fail_buf(ctl, code, &why);
    }
    struct ctl_rpc rpc = {.method = METHOD_PUT, .request = put};
    code = ctl__open_and_request(ctl, call, &rpc);
    if (code == CTL_OK) {
        code = ctl__shown(ctl, print_put(&ctl->printer, rpc.reply));
    }
    return code;
}

const struct command ctl__put_command = {
    .name = "put",
    .group = GROUP_KEYS,
    .use = "put [options] <key> <value> (<value> can also be given from stdin)",
    .summary = "Writes a key",
    .example = "etcdctl put greeting 'hello world'\n"
               "etcdctl put config/app < app.yaml\n"
               "etcdctl put -- greeting -5",
    .long_text = put_long,
    FLAGS(kv_put_flags),
    .run = put_run,
};
