/* etcdctl with ETCDCTL_API=2: the commands for the v2 API, which is HTTP.
 *
 * Source: etcdctl 3.4, whose commands, words and exit codes these are.
 * Threads: the caller's, which becomes the loop thread of the env. */
#ifndef CTL2_CTL2_H
#define CTL2_CTL2_H

#include "cli/terminal.h"

/* As ctl_main(). */
int ctl2_main(int argc, const char *const *argv, const char *const *environment, struct env *env,
              const struct terminal *terminal);

#endif
