/* The bodies of the subcommands of `etcdctl backup`; backup.c has their help and flags. */
#ifndef CTL_COMMAND_BACKUP_BACKUP_COMMANDS_H
#define CTL_COMMAND_BACKUP_BACKUP_COMMANDS_H

#include "cli/command.h"

command_run_fn ctl__backup_run_run, ctl__backup_list_run, ctl__backup_status_run;
command_run_fn ctl__backup_verify_run;

#endif
