/* The command `etcdutl completion`. */
#include "programs/etcdutl/utl_priv.h"

const struct command utl__completion_command = {
    .name = "completion",
    .use = "completion [bash|zsh|fish|powershell]",
    .summary = "Prints a completion script for a shell",
    .example = "source <(etcdutl completion bash)",
    .words = command_shells,
    .check_args = command_completion_args,
    .run = command_completion_run,
    .use_is_complete = true,
};
