/* benchmark: etcd's load tool.
 *
 * The whole program behind an env and a terminal, as programs/etcdctl/ctl.h has it for etcdctl. It puts as much load
 * on a server as one thread can, so what it measures is the server.
 *
 * Threads: the caller's, which becomes the loop thread of the env.
 * Source:  etcd 3.6 tools/benchmark, whose commands, flags, defaults and report these are. */
#ifndef BENCH_BENCH_H
#define BENCH_BENCH_H

#include "cli/terminal.h"

/* Runs one command line (argv[0] is the program's name) and returns the exit code of the process.
 * `environment` is a list of "NAME=value" up to NULL.
 * The progress bar goes to standard error, and moves only where `is_live`: on a terminal. */
int bench_main(int argc, const char *const *argv, struct env *env, const struct terminal *terminal,
               const char *const *environment, bool is_live);

#endif
