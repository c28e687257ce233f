/* A command's output file, which appears under its name complete and synced, or not at all.
 *
 * Until then it is ".etcd-RANDOM.part" in the same directory, so overlapping commands share nothing. A signal that
 * ends the process deletes it. What SIGKILL or a power failure leaves is deleted by a later command that writes to
 * that directory, under any name, because jobs often put the date into theirs.
 *
 * Threads: one, with one staged file at a time. The functions block. */
#ifndef CLI_STAGED_FILE_H
#define CLI_STAGED_FILE_H

#include "env/env.h"

enum staged_mode {
    STAGED_REPLACE,
    STAGED_EXCLUSIVE, /* ERR_EXISTS if the name is taken. Without hard links, the check and the rename are two steps. */
    STAGED_EXCLUSIVE_ATOMIC, /* The same, but it fails on a file system without hard links. */
};

struct staged_file {
    struct file *file; /* for the caller to write, until staged_file_seal() */
    char *temporary;   /* its path */
    /* Private. */
    struct env *env;
    const char *path;
    char *directory;
};

/* Borrows `path` until staged_file_close(), which must also follow a failure. */
FALLIBLE staged_file_open(struct staged_file *staged, struct env *env, const char *path,
                          struct errbuf *why);
/* Syncs the contents. The caller may then open `temporary` to verify them. */
FALLIBLE staged_file_seal(struct staged_file *staged, struct errbuf *why);
/* Gives a sealed file its name. */
FALLIBLE staged_file_publish(struct staged_file *staged, enum staged_mode mode, struct errbuf *why);
/* Deletes the file, unless it was published. */
void staged_file_close(struct staged_file *staged);

/* Takes all those steps for contents that are in memory. */
FALLIBLE staged_file_write(struct env *env, const char *path, struct slice contents,
                           enum staged_mode mode, struct errbuf *why);

#endif
