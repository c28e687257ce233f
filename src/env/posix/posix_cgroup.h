/* The CPU time and the memory that this process may use.
 *
 * A limit is the lowest one of the process's cgroup (v1 or v2) and its visible ancestors. `root` precedes /proc and
 * /sys, and is "" outside of tests. */
#ifndef ENV_POSIX_CGROUP_H
#define ENV_POSIX_CGROUP_H

#include <stdint.h>

/* Returns the CPU quota in whole CPUs and at least 1; UINT_MAX if there is none. */
unsigned posix_cgroup_cpus(const char *root);

/* Returns the bytes at which the kernel kills a process of the cgroup; 0 if there is no limit below the host's memory.
 * memory.high and the soft limit of v1 do not count, because a process may exceed them. */
uint64_t posix_cgroup_memory(const char *root);

/* Returns the smaller of posix_cpu_count() and the cgroup CPU limit; at least 1. */
unsigned posix_usable_cpus(void);

/* Returns the memory limit of the cgroup, or else the host's memory; 0 if unknown. */
uint64_t posix_usable_memory(void);

#endif
