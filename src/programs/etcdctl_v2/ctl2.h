/* etcdctl with ETCDCTL_API=2: the commands for the v2 HTTP API.
 *
 * Source: etcdctl 3.4, with the same commands, messages and exit codes.
 *
 * Threads: the calling thread becomes the loop thread. */
#ifndef CTL2_CTL2_H
#define CTL2_CTL2_H

#include "cli/terminal.h"

/* As ctl_main(). */
int ctl2_main(int argc, const char *const *argv, const char *const *environment, struct env *env,
              const struct terminal *terminal);

#endif
