/* Pure functions on environments, which are NULL-terminated lists of "NAME=value". */
#ifndef CLI_ENVIRONMENT_H
#define CLI_ENVIRONMENT_H

/* Returns the value of the first occurrence, as getenv() does, or "" if there is none. */
const char *environment_get(const char *const *environment, const char *name);

/* Merges two lists for a child process. As in Go's os/exec, the last value of a name wins. The strings are borrowed;
 * the caller frees the list with mem_free(). */
const char **environment_join(const char *const *first, const char *const *then);

#endif
