/* Looks up and merges lists of environment variables. */
#include "cli/environment.h"

#include "base/mem.h"

#include <string.h>

const char *environment_get(const char *const *environment, const char *name)
{
    size_t len = strlen(name);
    for (; *environment != NULL; environment++) {
        if (strncmp(*environment, name, len) == 0 && (*environment)[len] == '=') {
            return *environment + len + 1;
        }
    }
    return "";
}

static bool is_same_name(const char *a, const char *b)
{
    size_t len = strcspn(a, "=");
    return strncmp(a, b, len) == 0 && b[len] == '=';
}

/* Appends a "NAME=value" entry, after removing an earlier one with the same name. Returns the new count. */
static size_t append_replacing(const char **list, size_t count, const char *entry)
{
    for (size_t i = 0; i < count; i++) {
        if (is_same_name(entry, list[i])) {
            count--;
            memmove((void *)&list[i], (const void *)&list[i + 1], (count - i) * sizeof(*list));
            break;
        }
    }
    list[count] = entry;
    return count + 1;
}

static size_t count_entries(const char *const *entries)
{
    size_t count = 0;
    while (entries[count] != NULL) {
        count++;
    }
    return count;
}

const char **environment_join(const char *const *first, const char *const *then)
{
    const char **list = mem_array(count_entries(first) + count_entries(then) + 1, sizeof(*list));
    size_t count = 0;
    for (; *first != NULL; first++) {
        count = append_replacing(list, count, *first);
    }
    for (; *then != NULL; then++) {
        count = append_replacing(list, count, *then);
    }
    list[count] = NULL;
    return list;
}
