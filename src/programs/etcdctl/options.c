/* The command `etcdctl options`. */
#include "programs/etcdctl/commands.h"

static int options_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    buf_append_str(&ctl->out, "The following options can be passed to any command:\n\n");
    command_shared_flags(call->path->steps[0], &ctl->out);
    return CTL_OK;
}

const struct command ctl__options_command = {
    .name = "options",
    .group = GROUP_TOOLS,
    .use = "options",
    .summary = "Lists the global flags",
    .example = "etcdctl options",
    .surplus = COMMAND_SURPLUS_WARNED,
    .run = options_run,
};
