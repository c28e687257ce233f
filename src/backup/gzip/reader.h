/* Reads a snapshot once and in order, and decompresses it if it is gzip. The source may be a pipe.
 *
 * Threads: one at a time; blocks. */
#ifndef BACKUP_GZIP_READER_H
#define BACKUP_GZIP_READER_H

#include "env/env.h"

struct backup_reader {
    struct file *file;
    uint64_t offset;          /* bytes read from the file */
    struct gzip_reader *gzip; /* NULL: the file is not compressed */
    /* Private. */
    struct buf input;
    struct buf output;
    struct slice unread;   /* of `input`, if it is compressed */
    struct slice ready;    /* content that the caller has not received */
    bool is_at_member_end; /* The file may end here. */
};

/* Call backup_reader_close() also after an error. */
FALLIBLE backup_reader_open(struct disk *disk, const char *path, struct backup_reader *out,
                            struct errbuf *why);
/* *n_out < len only at the end. ERR_CORRUPT: the compressed data is invalid or truncated. */
FALLIBLE backup_reader_read(struct backup_reader *reader, void *data, size_t len, size_t *n_out,
                            struct errbuf *why);
void backup_reader_close(struct backup_reader *reader);

/* Reads the first bytes of the content. Returns false if the file is unreadable or shorter. */
bool backup_read_head(struct disk *disk, const char *path, void *data, size_t len);
/* Returns false for an unreadable file, and for a pipe, which it does not open. */
bool backup_is_compressed(struct disk *disk, const char *path);

#endif
