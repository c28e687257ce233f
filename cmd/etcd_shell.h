/* What etcd says to shells and to the build: completions of its command line, and its manual page.
 *
 * `etcd completion SHELL`, `etcd __complete WORDS` and `etcd __manual` are those of etcdctl, made
 * here from the table of flags. */
#ifndef CMD_ETCD_SHELL_H
#define CMD_ETCD_SHELL_H

/* False: the arguments ask for none of that. Else the answer has been printed, and *status is the
 * exit code. */
bool etcd_shell(int argc, char **argv, int *status);

#endif
