/* The definitions of etcdctl's commands use these declarations. A command's help, flags and body are in
 * the file or directory of its name, and commands.def lists it. */
#ifndef CTL_COMMAND_COMMANDS_H
#define CTL_COMMAND_COMMANDS_H

#include "programs/common/ctl.h"

/* Group titles of upstream etcdctl 3.7. */
#define GROUP_KEYS "Key-value commands"
#define GROUP_CLUSTER "Cluster maintenance commands"
#define GROUP_CONCURRENCY "Concurrency commands"
#define GROUP_AUTH "Authentication commands"
#define GROUP_TOOLS "Utility commands"
/* Groups that upstream does not have. */
#define GROUP_STORED "Commands for stored data"
#define GROUP_OBSERVE "Commands to observe a cluster"
#define GROUP_LIMITS "Commands to limit clients"

extern const struct command ctl__root;
/* For a command or a flag of the v2 API, returns how to use it and what v3 has instead. Otherwise returns NULL. */
const char *ctl__hint(const char *word);
extern const struct advisor ctl__advisor;

#define COMMAND(name) extern const struct command ctl__##name##_command;
#include "programs/etcdctl/commands.def"
#undef COMMAND

#endif
