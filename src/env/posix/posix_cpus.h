/* The CPU time that this process may use. */
#ifndef ENV_POSIX_CPUS_H
#define ENV_POSIX_CPUS_H

/* Returns the smaller of posix_cpu_count() and the cgroup CPU limit; at least 1. */
unsigned posix_usable_cpus(void);

/* Returns the lowest CPU quota of the process's cgroup (v1 or v2) and its ancestors, in whole CPUs
 * and at least 1; UINT_MAX if there is none. `root` precedes /proc and /sys, and is "" outside of tests. */
unsigned posix_cgroup_cpus(const char *root);

#endif
