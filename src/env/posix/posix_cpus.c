/* Each line of /proc/self/cgroup is "ID:CONTROLLERS:PATH"; CONTROLLERS is empty for cgroup v2.
 *
 * A container without a cgroup namespace sees the host's PATH, but has its own cgroup mounted at the
 * top of the hierarchy. Walking up from PATH and skipping missing directories covers that case too. */
#include "env/posix/posix_cpus.h"

#include "env/posix/posix.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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

/* An unlimited quota is "max" in v2 and -1 in v1. A fraction is rounded down, because threads that
 * exceed the quota are throttled together with the event loop. */
static unsigned quota_of(const char *directory, bool is_v2)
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
    if (quota <= 0 || period <= 0 || quota / period >= UINT_MAX) {
        return UINT_MAX;
    }
    return quota < period ? 1 : (unsigned)(quota / period);
}

static unsigned lowest_quota(const char *root, const char *cgroup, bool is_v2)
{
    char directory[PATH_MAX];
    const char *mount = is_v2 ? "/sys/fs/cgroup" : "/sys/fs/cgroup/cpu";
    size_t top_len = strlen(root) + strlen(mount);
    unsigned lowest = UINT_MAX;
    snprintf(directory, sizeof(directory), "%s%s%s", root, mount, cgroup);
    for (;;) {
        unsigned quota = quota_of(directory, is_v2);
        lowest = quota < lowest ? quota : lowest;
        char *slash = strrchr(directory, '/');
        if (slash == NULL || (size_t)(slash - directory) < top_len) {
            return lowest;
        }
        *slash = '\0';
    }
}

static bool has_cpu_controller(char *controllers)
{
    for (const char *name = strsep(&controllers, ","); name != NULL;
         name = strsep(&controllers, ",")) {
        if (strcmp(name, "cpu") == 0) {
            return true;
        }
    }
    return false;
}

unsigned posix_cgroup_cpus(const char *root)
{
    char line[PATH_MAX];
    unsigned lowest = UINT_MAX;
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
        if (is_v2 || (rest != NULL && has_cpu_controller(controllers))) {
            unsigned quota = lowest_quota(root, rest, is_v2);
            lowest = quota < lowest ? quota : lowest;
        }
    }
    fclose(file);
    return lowest;
}

unsigned posix_usable_cpus(void)
{
    unsigned count = posix_cpu_count();
    unsigned quota = posix_cgroup_cpus("");
    return quota < count ? quota : count;
}
