/* Shell completion and the manual page of the etcd program.
 *
 * `etcd completion SHELL`, `etcd __complete WORDS` and `etcd __manual` work as in etcdctl, and are generated from
 * the table of flags. */
#ifndef CMD_ETCD_SHELL_H
#define CMD_ETCD_SHELL_H

/* Returns false if the arguments name none of the three commands. Otherwise runs the command, and sets *status to
 * its exit code. */
bool etcd_shell(int argc, char **argv, int *status);

#endif
