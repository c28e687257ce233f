/* etcd gateway, etcd grpc-proxy: the commands of the program etcd beside the server.
 *
 * Threads: the calling one and those it makes. */
#ifndef PROXY_PROXY_H
#define PROXY_PROXY_H

#include "cli/command.h"

#define PROXY_COMMANDS 2
extern const struct command proxy_commands[PROXY_COMMANDS];

/* Is argv[1] one of them? */
bool proxy_is_asked(int argc, const char *const *argv);
/* Runs it; returns the exit code of the process. */
int proxy_main(int argc, const char *const *argv);

#endif
