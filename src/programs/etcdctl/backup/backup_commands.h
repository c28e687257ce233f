/* The bodies of the subcommands of `etcdctl backup`; backup.c has their help and flags. */
#ifndef CTL_COMMAND_BACKUP_BACKUP_COMMANDS_H
#define CTL_COMMAND_BACKUP_BACKUP_COMMANDS_H

#include "programs/common/ctl.h"
#include "programs/diagnosis/diagnosis.h"

command_run_fn ctl__backup_run_run, ctl__backup_list_run, ctl__backup_status_run;
command_run_fn ctl__backup_verify_run;

/* Checks a backup directory as `backup status --older-than` does. The result is valid until the command exits. */
struct backup_check ctl__backup_check(struct ctl *ctl, const char *path, uint64_t age_max_ns);

#endif
