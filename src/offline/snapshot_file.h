/* Reads the snapshot that a restore starts from, which may be a pipe or gzip, and names what is wrong with it.
 *
 * Threads: any; blocks. */
#ifndef OFFLINE_SNAPSHOT_FILE_H
#define OFFLINE_SNAPSHOT_FILE_H

#include "env/env.h"

struct snapshot_copy {
    struct disk *disk;
    const char *source;
    const char *target;
    bool skip_hash_check;
    /* Receives the number of bytes copied so far, unless the source is a pipe. May be NULL. */
    void (*progress)(void *ctx, uint64_t done, uint64_t total);
    void *ctx;
};

/* Copies the database without its digest, reading the source once and in order. The copy is not synced, and is left
 * behind after an error.
 *
 * ERR_CORRUPT   the source is empty, truncated or no etcd database, or its digest is wrong
 * ERR_INVALID   it has no digest */
FALLIBLE snapshot_file_copy(const struct snapshot_copy *copy, struct errbuf *why);

/* Returns ERR_CORRUPT if a regular file is empty, truncated or of another format. It reads only the meta pages, and
 * leaves errors of the disk and of compressed data to the caller's own read. */
FALLIBLE snapshot_file_check(struct disk *disk, const char *path, struct errbuf *why);

/* Checks the digest of a regular file as snapshot_file_copy() does, but writes nothing, and accepts a file without one.
 *
 * ERR_CORRUPT   the digest is wrong or incomplete, or other data follows the database */
FALLIBLE snapshot_file_verify_hash(struct disk *disk, const char *path, struct errbuf *why);

#endif
