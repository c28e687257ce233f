/* Snapshots of a backup: a database followed by its SHA-256, as `etcdctl snapshot save` writes them. The functions
 * that only read a file also accept a compressed one.
 *
 * Threads: any; blocks. */
#ifndef BACKUP_SNAPSHOT_H
#define BACKUP_SNAPSHOT_H

#include "backup/ends.h"

struct bolt_progress;

/* Checks the digest. `progress` may be NULL, and gets bytes of the file as it is stored.
 * ERR_CORRUPT: the digest is wrong or missing; other errors are the disk's. Messages name the file. */
FALLIBLE backup_snapshot_check(struct disk *disk, const char *path,
                               const struct bolt_progress *progress, struct errbuf *why);
/* Returns false if a file of this size cannot be a database with a digest. */
bool backup_snapshot_size_is_valid(uint64_t size);

struct backup_auth {
    uint64_t revision; /* rises with each change of users and roles */
    bool is_enabled;
};

static inline bool backup_auth_is_same(const struct backup_auth *a, const struct backup_auth *b)
{
    return a->revision == b->revision && a->is_enabled == b->is_enabled;
}

struct backup_snapshot_info {
    int64_t revision;         /* that a server has after it starts from the file */
    int64_t compact_revision; /* 0: the store was never compacted */
    uint64_t index;           /* of the last Raft entry that it contains; 0: not known */
    uint64_t size;            /* of the uncompressed database, in bytes */
    struct backup_auth auth;
    bool is_restored;       /* The cluster certainly began with a restore. False proves nothing. */
    uint64_t restored_from; /* the timeline in BACKUP_RESTORED_KEY; 0: there is none */
};

/* A restore from a backup writes its timeline under this key of the bucket `meta`, big-endian. */
#define BACKUP_RESTORED_KEY "restoredTimeline"

/* Reads a database with or without a digest, which is not checked. ERR_CORRUPT: it is not an etcd database. */
FALLIBLE backup_snapshot_read_info(struct disk *disk, const char *path,
                                   struct backup_snapshot_info *out, struct errbuf *why);

/* Returns true if the snapshot's first row after `revision` is the empty one of a restore with --bump-revision, so
 * that the revisions in between never existed. An unreadable snapshot gives false. */
bool backup_snapshot_is_bumped_after(struct disk *disk, const char *path, int64_t revision);

/* How a timeline relates to older ones (backup/lineage.h). The values are stored in labels. */
enum backup_descent {
    DESCENT_UNKNOWN = 0,
    DESCENT_CONTINUES =
        1, /* `origin` had no older timeline with data, or nothing spoke against descent from it */
    DESCENT_UNRELATED = 2, /* `origin` does not continue the timelines before it */
};

/* A snapshot's label is metadata in its first page: its timeline, its time, and these notes. The notes are what the
 * service knew when it stored the snapshot, and the remaining files may no longer show. All zero: nothing. */
struct backup_label_notes {
    enum backup_descent descent;
    uint64_t origin;         /* the snapshot's timeline, or its oldest ancestor */
    int64_t gap_after;       /* The changes after this revision were lost; 0: none were. */
    struct backup_ends ends; /* of the timelines before the snapshot's */
};

/* Writes file->timeline, file->ms and the notes into unused bytes of the first page, and updates the digest. A restore
 * from standard input has no file names, and needs this label to keep timelines apart. */
FALLIBLE backup_snapshot_label(struct disk *disk, const char *path, const struct backup_file *file,
                               struct backup_label_notes notes, struct errbuf *why);
/* Sets out->timeline and out->ms from the first bytes of a snapshot, if it has a label. */
void backup_snapshot_read_label(struct slice head, struct backup_file *out);
/* The result is all zero if the snapshot is unreadable, or is from a release without notes. */
struct backup_label_notes backup_snapshot_read_label_notes(struct disk *disk, const char *path);

#endif
