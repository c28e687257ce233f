/* Each line of /proc/self/cgroup is "ID:CONTROLLERS:PATH"; CONTROLLERS is empty for cgroup v2.
 *
 * A container without a cgroup namespace sees the host's PATH, but has its own cgroup mounted at the
 * top of the hierarchy. Walking up from PATH and skipping missing directories covers that case too. */
#include "env/posix/posix_cgroup.h"

#include "env/posix/posix.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

/* Returns the limit that one directory sets, or UINT64_MAX. */
typedef uint64_t limit_of_fn(const char *directory, bool is_v2);

/* Reads the first line of a file; the line is empty if the file cannot be read. */
static void read_setting(const char *directory, const char *name, char *out, int cap)
{
    char path[PATH_MAX + 32];
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    FILE *file = fopen(path, "re");
    if (file == NULL || fgets(out, cap, file) == NULL) {
        out[0] = '\0';
    }
    if (file != NULL) {
        fclose(file);
    }
}

/* Returns quota / period in whole CPUs, at least 1. An unlimited quota is "max" in v2 and -1 in v1. A fraction is
 * rounded down, because threads that exceed the quota are throttled together with the event loop. */
static uint64_t cpu_quota_of(const char *directory, bool is_v2)
{
    char text[64];
    char *rest = text;
    read_setting(directory, is_v2 ? "cpu.max" : "cpu.cfs_quota_us", text, sizeof(text));
    long long quota = strtoll(text, &rest, 10);
    if (!is_v2) {
        read_setting(directory, "cpu.cfs_period_us", text, sizeof(text));
        rest = text;
    }
    long long period = strtoll(rest, NULL, 10);
    if (quota <= 0 || period <= 0) {
        return UINT64_MAX;
    }
    return quota < period ? 1 : (uint64_t)(quota / period);
}

/* Unlimited memory is "max" in v2, and a number near 2^63 in v1. */
static uint64_t memory_max_of(const char *directory, bool is_v2)
{
    char text[64];
    read_setting(directory, is_v2 ? "memory.max" : "memory.limit_in_bytes", text, sizeof(text));
    long long bytes = strtoll(text, NULL, 10);
    return bytes > 0 ? (uint64_t)bytes : UINT64_MAX;
}

/* Returns the lowest limit of `cgroup` and its ancestors in one hierarchy. `controller` is "" for cgroup v2. */
static uint64_t lowest_of_ancestors(const char *root, const char *controller, const char *cgroup,
                                    limit_of_fn *limit_of)
{
    char directory[PATH_MAX];
    bool is_v2 = controller[0] == '\0';
    uint64_t lowest = UINT64_MAX;
    snprintf(directory, sizeof(directory), "%s/sys/fs/cgroup%s%s", root, is_v2 ? "" : "/",
             controller);
    size_t top_len = strlen(directory);
    snprintf(directory + top_len, sizeof(directory) - top_len, "%s", cgroup);
    for (;;) {
        uint64_t limit = limit_of(directory, is_v2);
        lowest = MIN(limit, lowest);
        char *slash = strrchr(directory, '/');
        if (slash == NULL || (size_t)(slash - directory) < top_len) {
            return lowest;
        }
        *slash = '\0';
    }
}

static bool has_controller(char *controllers, const char *wanted)
{
    for (const char *name = strsep(&controllers, ","); name != NULL;
         name = strsep(&controllers, ",")) {
        if (strcmp(name, wanted) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the lowest limit in the v2 hierarchy and in the v1 hierarchy of `controller`, or UINT64_MAX. */
static uint64_t lowest_limit(const char *root, const char *controller, limit_of_fn *limit_of)
{
    char line[PATH_MAX];
    uint64_t lowest = UINT64_MAX;
    snprintf(line, sizeof(line), "%s/proc/self/cgroup", root);
    FILE *file = fopen(line, "re");
    if (file == NULL) {
        return lowest;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        char *rest = line;
        line[strcspn(line, "\n")] = '\0';
        (void)strsep(&rest, ":");
        char *controllers = strsep(&rest, ":");
        bool is_v2 = rest != NULL && controllers[0] == '\0';
        if (is_v2 || (rest != NULL && has_controller(controllers, controller))) {
            uint64_t limit = lowest_of_ancestors(root, is_v2 ? "" : controller, rest, limit_of);
            lowest = MIN(limit, lowest);
        }
    }
    fclose(file);
    return lowest;
}

unsigned posix_cgroup_cpus(const char *root)
{
    uint64_t quota = lowest_limit(root, "cpu", cpu_quota_of);
    return quota < UINT_MAX ? (unsigned)quota : UINT_MAX;
}

uint64_t posix_cgroup_memory(const char *root)
{
    uint64_t bytes = lowest_limit(root, "memory", memory_max_of);
    return bytes < uv_get_total_memory() ? bytes : 0;
}

unsigned posix_usable_cpus(void)
{
    unsigned count = posix_cpu_count();
    unsigned quota = posix_cgroup_cpus("");
    return MIN(quota, count);
}

uint64_t posix_usable_memory(void)
{
    uint64_t bytes = posix_cgroup_memory("");
    return bytes != 0 ? bytes : uv_get_total_memory();
}
