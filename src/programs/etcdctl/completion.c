/* The command `etcdctl completion`. */
#include "programs/etcdctl/commands.h"

static const char completion_long[] =
    "Prints a shell completion script:\n\n"
    "  bash        source <(etcdctl completion bash)\n"
    "  zsh         etcdctl completion zsh > \"${fpath[1]}/_etcdctl\"\n"
    "  fish        etcdctl completion fish | source\n"
    "  powershell  etcdctl completion powershell | Out-String | Invoke-Expression";

const struct command ctl__completion_command = {
    .name = "completion",
    .group = GROUP_TOOLS,
    .use = "completion [bash|zsh|fish|powershell]",
    .summary = "Prints a completion script for a shell",
    .example = "source <(etcdctl completion bash)",
    .long_text = completion_long,
    .words = command_shells,
    .check_args = command_completion_args,
    .run = command_completion_run,
    .use_is_complete = true,
};
