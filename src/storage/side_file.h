/* The files that etcd.c keeps in addition to upstream's. Only this module writes them. docs/internals/formats has
 * the formats.
 *
 *   cache          The member behaves correctly without it. A power failure may undo its last replacement.
 *   safety state   It decides who the member is, or what it may do. A replacement is durable when it returns.
 *
 * Threads: any, but one writer per file; the functions block and hold no state. */
#ifndef STORAGE_SIDE_FILE_H
#define STORAGE_SIDE_FILE_H

#include "env/env.h"

/* Each comment says what a member does if the file is corrupt. `join` is in the WAL directory, and the others are in
 * the member directory. */
#define SIDE_FILES(X)                                                                              \
    X(INDEX, "index", CACHE)                    /* rebuilds it from the database */                \
    X(SCRUB, "scrub", CACHE)                    /* starts a scrub */                               \
    X(TIMES, "times", CACHE)                    /* loses the times of old revisions */             \
    X(DIALECT, "dialect", SAFETY)               /* infers it from the database and the peers */    \
    X(DIVERGED, "diverged", SAFETY)             /* refuses to start */                             \
    X(HOST, "host", SAFETY)                     /* looks for its address in the database */        \
    X(JOIN, "join", SAFETY)                     /* refuses to start */                             \
    X(RECEIVED_INDEX, "received-index", SAFETY) /* refuses a database that is ahead of the WAL */  \
    X(ROLLED_BACK, "rolled-back", SAFETY)       /* refuses to start */                             \
    X(ROOT_PASSWORD, "root-password", SAFETY)   /* refuses to start */                             \
    X(MEMBER_STATUS, "standing", SAFETY)        /* stays fenced until a majority confirms it */    \
    X(TERMS, "terms", SAFETY)                   /* rebuilds it from the WAL and the leader */

#define SIDE_FILE_ENUM(id, name, kind) SIDE_FILE_##id,
enum side_file { SIDE_FILES(SIDE_FILE_ENUM) SIDE_FILE_COUNT };

const char *side_file_name(enum side_file which);
/* The caller frees the result. */
char *side_file_path(const char *dir, enum side_file which);

/* Appends the contents to `out`. It fails as disk_read_file() does. */
FALLIBLE side_file_read(struct disk *disk, const char *dir, enum side_file which, size_t limit,
                        struct buf *out, struct errbuf *why);

/* Replaces the file atomically. After an error it has the old contents or the new ones. */
FALLIBLE side_file_write(struct disk *disk, const char *dir, enum side_file which,
                         struct slice contents, struct errbuf *why);
/* The same for large contents, which `fill` writes into an empty file. */
typedef enum err side_file_fill_fn(void *ctx, struct file *file, struct errbuf *why);
FALLIBLE side_file_fill(struct disk *disk, const char *dir, enum side_file which,
                        side_file_fill_fn *fill, void *ctx, struct errbuf *why);

/* Succeeds if there is no file. */
FALLIBLE side_file_remove(struct disk *disk, const char *dir, enum side_file which,
                          struct errbuf *why);

#endif
