/* An append-only sequence of keys and values that moves to a temporary file when it outgrows its
 * memory limit. The file may hold secrets, so it has mode 0600 and is unlinked before the first
 * write: no exit or crash leaves data on disk.
 *
 * Ownership: appended entries are copied. The options are borrowed until spool_fini().
 * Threads:   one at a time. Calls block on the disk.
 * Failure:   the disk's errors, with a message. After one, only spool_fini() is allowed. */
#ifndef SPOOL_SPOOL_H
#define SPOOL_SPOOL_H

#include "env/env.h"

struct spool_options {
    struct env *env;
    const char *dir;   /* of the temporary file; NULL: ERR_TOO_LARGE instead of a file */
    size_t memory_max; /* bytes kept in memory; one entry may exceed it */
};

struct spool_entry {
    struct slice key;
    struct slice value;
    int64_t number; /* defined by the caller, such as a line number or a revision */
};

struct spool {
    const struct spool_options *options;
    struct file *file; /* NULL until the memory limit is first reached */
    uint64_t file_len;
    struct buf tail; /* the bytes after file_len */
    uint64_t count;  /* entries appended */
};

struct spool_reader {
    const struct spool *spool;
    uint64_t offset; /* of the first byte that is not in the window */
    uint64_t end;
    struct buf window; /* bytes that were read ahead */
    size_t window_pos; /* of the next entry in the window */
};

void spool_init(struct spool *spool, const struct spool_options *options);
void spool_fini(struct spool *spool);
FALLIBLE spool_append(struct spool *spool, const struct spool_entry *entry, struct errbuf *why);
/* Returns the offset at which the next entry will start. */
uint64_t spool_end(const struct spool *spool);

/* Reads the entries between two offsets that spool_end() returned. */
void spool_reader_init(struct spool_reader *reader, const struct spool *spool, uint64_t start,
                       uint64_t end);
void spool_reader_fini(struct spool_reader *reader);
/* Returns ERR_EOF after the last entry. *out is valid until the next call. */
FALLIBLE spool_read(struct spool_reader *reader, struct spool_entry *out, struct errbuf *why);

#endif
