/* Reads and writes the change files of a backup. A change file has the writes between two revisions, as rows of
 * etcd's database, and the times at which revisions were current. The concatenation of change files is also a valid
 * change file (docs/internals/formats/backup.md).
 *
 * Threads: one at a time. */
#ifndef BACKUP_CHANGEFILE_H
#define BACKUP_CHANGEFILE_H

#include "env/env.h"
#include "storage/revision.h"

/* A timestamp: a time, and the revision that the store had then. */
struct changefile_point {
    int64_t revision;
    int64_t ms;               /* since 1970; 0: not known */
    int64_t compact_revision; /* a lower bound of the cluster's; 0: not known */
    bool is_after_step;       /* a clock step, restart or stall since the previous point */
};

/* The history that a change file belongs to. */
struct changefile_origin {
    uint64_t cluster_id;
    uint64_t timeline;
    uint64_t checksum; /* of the changes before the file; 0: none */
};

/* A history checksum is a running CRC of changes. It exposes two files that cover consecutive revisions of
 * different histories. This function returns the initial value for a recording that starts after `revision`. */
uint64_t changefile_checksum_start(int64_t revision);
/* Returns true if two checksums of the same revision prove that the histories differ. Checksums of recordings with
 * different starts prove nothing. */
bool changefile_checksums_conflict(uint64_t a, uint64_t b);

/* The cluster's HashKV response for a revision. */
struct changefile_hash {
    int64_t revision;
    int64_t compact_revision; /* the hash also depends on it */
    uint32_t hash;
};

/* ---- writing --------------------------------------------------------------------------------- */

/* A writer builds the compressed file in memory. */
struct changefile_writer;
/* Starts a file for the changes after `begin`. */
struct changefile_writer *changefile_writer_new(const struct changefile_origin *origin,
                                                struct changefile_point begin);
void changefile_writer_free(struct changefile_writer **writer); /* finished or not; safe on NULL */

/* Appends a change, in revision order; `sub` counts from 0 within a transaction. `row` is a KeyValue as upstream
 * etcd marshals it (kv_row_encode()), and has only the key for a deletion. */
void changefile_writer_change(struct changefile_writer *writer, struct revision revision,
                              bool is_delete, struct slice row);
/* Appends a point. Call it after the changes of the point's revision. */
void changefile_writer_point(struct changefile_writer *writer, struct changefile_point point);
void changefile_writer_lease(struct changefile_writer *writer, int64_t id, int64_t ttl_s);
/* Appends a hash. Call it after the changes of the hash's revision. */
void changefile_writer_hash(struct changefile_writer *writer, const struct changefile_hash *hash);
/* Makes the last record name the newest snapshot that changed users or roles, so that a restore notices its loss. */
void changefile_writer_users(struct changefile_writer *writer, struct changefile_point snapshot);
/* Returns the uncompressed size of the records so far. */
uint64_t changefile_writer_len(const struct changefile_writer *writer);
/* Returns the history checksum after the last change. */
uint64_t changefile_writer_checksum(const struct changefile_writer *writer);
/* Finishes the file, which must have all changes up to `end`, and appends it to `out`. */
void changefile_writer_finish(struct changefile_writer *writer, struct changefile_point end,
                              struct buf *out);

/* ---- reading --------------------------------------------------------------------------------- */

enum changefile_kind {
    CHANGEFILE_BEGIN,  /* origin, point */
    CHANGEFILE_CHANGE, /* revision, is_delete, row */
    CHANGEFILE_POINT,  /* point */
    CHANGEFILE_LEASE,  /* lease, ttl_s */
    CHANGEFILE_HASH,   /* hash */
    CHANGEFILE_END,    /* point, users */
};

struct changefile_record {
    enum changefile_kind kind;
    struct changefile_origin origin;
    uint64_t checksum_before; /* the history checksum before this record */
    uint64_t checksum;        /* the history checksum after this record */
    struct changefile_point point;
    struct revision revision;
    bool is_delete;
    struct slice row; /* valid until the next record */
    int64_t lease;
    int64_t ttl_s;
    struct changefile_hash hash;
    struct changefile_point users; /* see changefile_writer_users(); revision 0: not recorded */
};

/* The input of a reader. `read` returns up to `len` bytes, and sets *n_out to 0 at the end. */
struct changefile_source {
    enum err (*read)(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *why);
    void *ctx;
    const char *name; /* for error messages; borrowed until the reader is freed */
};

struct changefile_reader;
struct changefile_reader *changefile_reader_new(const struct changefile_source *source);
FALLIBLE changefile_reader_open(struct disk *disk, const char *path, struct changefile_reader **out,
                                struct errbuf *why);
void changefile_reader_free(struct changefile_reader **reader); /* safe on NULL */

/* Reads the next record. A file begins with CHANGEFILE_BEGIN, and is complete up to each CHANGEFILE_END.
 *
 * ERR_EOF      after the last CHANGEFILE_END: the source has ended, or continues with other data
 * ERR_CORRUPT  the file is corrupt, truncated, or of a newer format; the message names it
 * other        errors of the source */
FALLIBLE changefile_reader_next(struct changefile_reader *reader, struct changefile_record *out,
                                struct errbuf *why);
/* Reads a whole file, and returns its last CHANGEFILE_END with the origin of its first record. */
FALLIBLE changefile_read_end(struct disk *disk, const char *path, struct changefile_record *out,
                             struct errbuf *why);
/* After CHANGEFILE_END or ERR_EOF, returns the input that was read from the source but not consumed. */
struct slice changefile_reader_rest(const struct changefile_reader *reader);

#endif
