/* The subcommands `etcd gateway` and `etcd grpc-proxy`.
 *
 * Threads: the calling thread, and those that it starts. */
#ifndef PROXY_PROXY_H
#define PROXY_PROXY_H

#include "cli/command.h"

#define PROXY_COMMANDS 2
extern const struct command proxy_commands[PROXY_COMMANDS];

/* Returns true if argv[1] is one of these subcommands. */
bool proxy_is_command(int argc, const char *const *argv);
/* Runs the subcommand, and returns the exit code of the process. */
int proxy_main(int argc, const char *const *argv);

#endif
