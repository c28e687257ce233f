/* Snapshots of a backup: a database followed by its SHA-256, as `etcdctl snapshot save` writes them.
 *
 * Threads: any; blocks. */
#ifndef BACKUP_SNAPSHOT_H
#define BACKUP_SNAPSHOT_H

#include "backup/folder.h"

/* Checks the digest, and copies the database without it, unless `target` is NULL. The copy is not synced.
 * ERR_CORRUPT: the digest is wrong or missing; other errors are the disk's. Messages name the file. */
FALLIBLE backup_snapshot_copy(struct disk *disk, const char *source, const char *target,
                              struct errbuf *why);
/* Returns false if a file of this size cannot be a database with a digest. */
bool backup_snapshot_size_is_valid(uint64_t size);

struct backup_auth {
    uint64_t revision; /* rises with each change of users and roles */
    bool is_enabled;
};

struct backup_snapshot_info {
    int64_t revision;         /* that a server has after it starts from the file */
    int64_t compact_revision; /* 0: the store was never compacted */
    uint64_t index;           /* of the last Raft entry that it contains; 0: not known */
    struct backup_auth auth;
};

/* Reads a database with or without a digest, which is not checked. ERR_CORRUPT: it is not an etcd database. */
FALLIBLE backup_snapshot_read_info(struct disk *disk, const char *path,
                                   struct backup_snapshot_info *out, struct errbuf *why);

/* Returns true if the snapshot's first row after `revision` is the empty one of a restore with --bump-revision, so
 * that the revisions in between never existed. An unreadable snapshot gives false. */
bool backup_snapshot_is_bumped_after(struct disk *disk, const char *path, int64_t revision);

/* Writes file->timeline, file->ms and the horizon into unused bytes of the first page, and updates the digest. A restore from
 * standard input has no file names, and needs this label to keep timelines apart. */
FALLIBLE backup_snapshot_label(struct disk *disk, const char *path, const struct backup_file *file,
                               struct backup_horizon horizon, struct errbuf *why);
/* Sets out->timeline and out->ms from the first bytes of a snapshot, if it has a label. */
void backup_snapshot_read_label(struct slice head, struct backup_file *out);
/* The result is not known if the snapshot is unreadable, or its label has no horizon. */
struct backup_horizon backup_snapshot_read_horizon(struct disk *disk, const char *path);

#endif
