/* Confines the process, to limit what a memory bug can do (SECURITY.md).
 *
 *   struct sandbox *sandbox = sandbox_new(SANDBOX_AUTO);
 *   sandbox_allow(sandbox, SANDBOX_DIRECTORY, data_dir);
 *   err = sandbox_enter(sandbox, log, why);
 *   sandbox_free(&sandbox);
 *
 * Landlock rules and capabilities belong to a thread and pass to the threads that it creates. The process therefore
 * enters the sandbox before its first thread starts. It does so before posix_env_new(), too, because a newer libuv
 * would set up io_uring, whose operations seccomp does not see.
 *
 * Threads: the main thread, while it is the only one.
 * Failure: a mechanism that is unavailable is logged and skipped. A denied call returns an error. */
#ifndef ENV_SANDBOX_H
#define ENV_SANDBOX_H

#include "base/log.h"

enum sandbox_mode {
    SANDBOX_AUTO,
    SANDBOX_STRICT, /* also confines reading */
    SANDBOX_OFF,
};

enum sandbox_access {
    /* A directory in which the process manages files and subdirectories. It is created if necessary. */
    SANDBOX_DIRECTORY,
    /* A path inside such a directory, where symbolic links may lead to other disks. It need not exist. */
    SANDBOX_CONTENTS,
    /* A file among those contents that the process creates, also through a symbolic link without a target. */
    SANDBOX_NEW_FILE,
    /* A log file that is rotated or reopened. */
    SANDBOX_LOG,
    /* A Unix socket to listen on. */
    SANDBOX_SOCKET,
    /* A certificate or key, which may be replaced, also by swapping a symbolic link in its path. "" is ignored. */
    SANDBOX_KEY,
    /* A file or directory that stays readable in strict mode. */
    SANDBOX_READ,
};

enum sandbox_need {
    SANDBOX_LOCKS_MEMORY = 1 << 0,
    SANDBOX_DIALS_UNIX_SOCKETS = 1 << 1, /* of any user; implied by a writable path */
    SANDBOX_MOVES_FILES = 1 << 2,        /* from one directory to another */
};

#define SANDBOX_MODE_HELP                                                                          \
    "'auto' forbids starting programs and writing outside the configured directories, 'strict' "   \
    "also confines reading, 'off' disables the sandbox"

/* ERR_INVALID names the accepted values. */
FALLIBLE sandbox_mode_parse(const char *text, enum sandbox_mode *out, struct errbuf *why);

struct sandbox;
struct sandbox *sandbox_new(enum sandbox_mode mode);
void sandbox_free(struct sandbox **sandbox); /* The process stays confined. */

/* Copies the path. A directory comes before the paths inside it. */
void sandbox_allow(struct sandbox *sandbox, enum sandbox_access access, const char *path);
void sandbox_allow_port(struct sandbox *sandbox, uint16_t port); /* to listen on */
void sandbox_need(struct sandbox *sandbox, enum sandbox_need need);

/* Call it once. It fails only if a directory cannot be created, and the process is not confined then. */
FALLIBLE sandbox_enter(struct sandbox *sandbox, const struct log *log, struct errbuf *why);

/* The following functions describe the process, and are safe on any thread. */
bool sandbox_confines_files(void);
struct metrics;
void sandbox_metrics(struct metrics *metrics);

#endif
