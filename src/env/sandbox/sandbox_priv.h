/* Shared by the mechanisms of the sandbox. */
#ifndef ENV_SANDBOX_PRIV_H
#define ENV_SANDBOX_PRIV_H

#include "base/coll.h"
#include "base/mem.h"
#include "env/sandbox/sandbox.h"

/* What the process may do with a file, or below a directory. */
enum grant_kind {
    GRANT_DATA,
    GRANT_LOG,
    GRANT_LOG_LINK, /* The log file is a symbolic link, which a rotation renames. */
    GRANT_SOCKET,
    GRANT_READ,
};

struct grant {
    struct list link;
    enum grant_kind kind;
    const char *path; /* absolute, without symbolic links */
};

struct sandbox_request {
    struct list link;
    enum sandbox_access access;
    const char *path;
};

struct sandbox {
    struct arena arena;
    enum sandbox_mode mode;
    struct list requests;
    unsigned needs;       /* enum sandbox_need */
    uint32_t lowest_port; /* UINT32_MAX: none */

    /* sandbox__resolve() derives the rest from the requests. */
    struct list grants;
    bool writes_files;
    bool reads_files; /* other than those of the system */
    bool has_logs;
    /* A configured path in another process's /proc directory, or NULL. Opening it needs permission to trace that
     * process, which Landlock or dropping capabilities would take away. */
    const char *traced_path;
};

FALLIBLE sandbox__resolve(struct sandbox *sandbox, struct errbuf *why);

/* Fails if sandbox->traced_path is set. */
FALLIBLE sandbox__check_traced_path(const struct sandbox *sandbox, struct errbuf *why);

/* Each applies one mechanism to the calling thread, or reports why it is unavailable. */
FALLIBLE sandbox__drop_capabilities(const struct sandbox *sandbox, struct errbuf *why);
FALLIBLE sandbox__restrict_files(const struct sandbox *sandbox, struct errbuf *why);
FALLIBLE sandbox__filter_calls(const struct sandbox *sandbox, struct errbuf *why);

/* Returns the names of the capabilities that the thread holds, separated by commas. */
const char *sandbox__capability_names(struct arena *arena);

#endif
