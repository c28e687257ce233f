/* etcdctl: the command line client.
 *
 * The whole program behind two interfaces: an env for clocks and sockets, and a terminal for what
 * is read and written. main() joins them to the process; tests put their own behind them.
 *
 * Threads: the caller's, which becomes the loop thread of the env.
 * Source:  etcdctl 3.6, whose commands, words and exit codes these are. */
#ifndef CTL_CTL_H
#define CTL_CTL_H

#include "cli/terminal.h"

/* Runs one command line (argv[0] is the program's name) and returns the exit code of the process.
 * `environment` is a list of "NAME=value" up to NULL. */
int ctl_main(int argc, const char *const *argv, const char *const *environment, struct env *env,
             const struct terminal *terminal);

#endif
