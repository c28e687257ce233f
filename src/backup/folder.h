/* The directory of a backup: snapshots, and change files that lead from one to the next.
 *
 *   000000001234_2026-12-23T104100Z_TIMELINE.db                       a snapshot of revision 1234
 *   000000001235-000000001300_2026-12-23T104101Z_TIMELINE.changes.gz  the writes of revisions 1235 to 1300
 *
 * The time is that at which the last revision was current, in UTC. Change files may overlap, because small ones
 * are merged into larger ones. Files with other names are ignored.
 *
 * A timeline is one history of the cluster. A restore or a rebuild gives old revision numbers a new meaning, so
 * the service then starts a new timeline with a snapshot of its own. Files of different timelines are never
 * combined: chains, spans, the newest snapshot and the last revision are those of the selected timeline.
 *
 * Threads: one at a time. */
#ifndef BACKUP_FOLDER_H
#define BACKUP_FOLDER_H

#include "backup/changefile.h"
#include "base/mem.h"

/* A timeline ID is its start time in seconds, followed by random bits: IDs sort by age, and two services never
 * choose the same one. The text form is "20261223104100-3fa9c1". Files whose names have no timeline, as written
 * by releases without timelines, belong to timeline 0. */
#define BACKUP_TIMELINE_LEN 21
/* Returns an ID above `previous`, even if the clock was set back. */
uint64_t backup_timeline_new(int64_t now_ms, uint64_t random, uint64_t previous);
/* Returns `out`. */
const char *backup_timeline_text(uint64_t timeline, char out[BACKUP_TIMELINE_LEN + 1]);
bool backup_timeline_parse(struct slice text, uint64_t *out);

/* Returns the time in the ID. */
int64_t backup_timeline_ms(uint64_t timeline);

#define BACKUP_SENT_END ".sent"

struct backup_file {
    uint64_t timeline;
    bool is_snapshot;
    bool is_compressed; /* a snapshot whose name ends in .db.gz (backup/gzip/compressed.h) */
    bool is_sent;       /* its name ends in BACKUP_SENT_END (backup/sent.h) */
    int64_t after; /* the file has the changes after this revision; equals `last` for a snapshot */
    int64_t last;
    int64_t ms; /* the time of the last revision, in ms since 1970; a name keeps only the seconds */
    uint64_t size;
    const char *name; /* without the directory */
};

/* Appends the file's name, which encodes everything but its size. */
void backup_file_name(const struct backup_file *file, struct buf *out);
/* Parses a file name, and borrows it. Returns false if it is not the name of a backup file. */
bool backup_file_parse(const char *name, struct backup_file *out);

/* Compares everything that the name holds, except for compression. */
bool backup_file_is_same(const struct backup_file *a, const struct backup_file *b);

struct backup_folder {
    struct disk *disk;
    const char *path;
    struct backup_file *all; /* by timeline, then by `after`, snapshots first */
    size_t all_count;
    uint64_t timeline;         /* the selected one */
    struct backup_file *files; /* the part of `all` that belongs to it */
    size_t count;
    /* A reader that fails sets this to the file that it could not read, so that the caller can try without it. */
    const struct backup_file *unreadable;
    struct arena arena;
};

/* Returns ERR_INVALID for a remote address, which the disk would take as a relative path: s3://bucket, s3:bucket, host:/path,
 * host:~/path or user@host:path. Other names with a colon, such as etcd:prod and etcd@10:30, are local. */
FALLIBLE backup_check_local(const char *path, struct errbuf *why);

/* Lists the directory and selects the newest timeline. Returns the error of backup_check_local(), ERR_NOT_FOUND and
 * other errors of the disk. */
FALLIBLE backup_folder_open(struct disk *disk, const char *path, struct backup_folder *out,
                            struct errbuf *why);
/* As backup_folder_open(), but also lists the files that --delete-sent keeps as NAME.sent (backup/sent.h). */
FALLIBLE backup_folder_open_with_sent(struct disk *disk, const char *path,
                                      struct backup_folder *out, struct errbuf *why);
void backup_folder_fini(struct backup_folder *folder);
/* Returns true if a listed file is gone. A running service merges and expires files while others read them. */
bool backup_folder_is_outdated(struct backup_folder *folder);
/* A reader starts again with a new listing at most this often, and then reports the missing file. */
#define BACKUP_READ_TRIES 10
/* Selects a timeline. Returns false if it has no files. */
bool backup_folder_select(struct backup_folder *folder, uint64_t timeline);
/* Selects the oldest timeline. Returns false if the directory has no files. */
bool backup_folder_select_first(struct backup_folder *folder);
/* Selects the timeline after the selected one. Returns false if there is none. */
bool backup_folder_select_next(struct backup_folder *folder);
/* Removes the files with to_delete[i] set from `all`, not from the disk. Pointers to files become invalid. */
void backup_folder_forget(struct backup_folder *folder, const bool *to_delete);
/* Returns the snapshot with the highest revision, or NULL. */
const struct backup_file *backup_folder_newest_snapshot(const struct backup_folder *folder);
/* Returns the highest revision in any file of the selected timeline, or 0. */
int64_t backup_folder_last(const struct backup_folder *folder);
/* Disk usage, rounded up to file system blocks. backup_folder_bytes() covers all timelines. */
uint64_t backup_file_bytes(const struct backup_file *file);
uint64_t backup_folder_bytes(const struct backup_folder *folder);
/* Returns the full path of a file, allocated in folder->arena. */
const char *backup_folder_path(struct backup_folder *folder, const struct backup_file *file);

/* ---- chains and spans ------------------------------------------------------------------------ */

/* The files that restore a revision: a snapshot and the change files after it. */
struct backup_chain {
    const struct backup_file *snapshot; /* NULL: the chain starts at `after`, without a snapshot */
    int64_t after;                      /* the snapshot's revision */
    const struct backup_file **changes; /* in revision order; they may overlap */
    size_t count;
    int64_t last; /* the last revision that the chain reaches */
};

/* Finds the newest snapshot at or before `revision`, and the change files from there to `revision`. INT64_MAX means
 * the newest revision. The chain points into `folder`.
 *
 * ERR_NOT_FOUND  the revision is older or newer than the backup, or changes before it are missing; the message names
 * the available revisions */
FALLIBLE backup_chain_to(struct backup_folder *folder, int64_t revision, struct backup_chain *out,
                         struct errbuf *why);
/* For a restore to time `ms`: if the chain's snapshot is of exactly `revision` but was taken after `ms`, switches to
 * the newest earlier snapshot that is of a lower revision or was taken by `ms`, provided that it leads to `revision`.
 * Users and roles change without a new revision, so the later snapshot may have other ones. */
void backup_chain_avoid_later_snapshot(struct backup_folder *folder, int64_t revision, int64_t ms,
                                       struct backup_chain *chain);
/* Returns true if `snapshot` is newer than the chain's snapshot, and not after the target, which is `revision` at time
 * `ms` (0: any time). A restore with this chain then misses the users and roles of `snapshot`. */
bool backup_chain_skips_snapshot(const struct backup_chain *chain, int64_t revision, int64_t ms,
                                 struct changefile_point snapshot);
/* Builds the chain of change files from revision `after` to `revision`, or to the first gap. */
void backup_chain_from(struct backup_folder *folder, int64_t after, int64_t revision,
                       struct backup_chain *out);

/* A range of history without a gap: every revision from its first snapshot on can be restored. */
struct backup_span {
    const struct backup_file *first; /* a snapshot */
    int64_t last;
    int64_t last_ms;
    size_t snapshots;
    size_t changes; /* number of change files; 0: only the snapshot's revision exists */
    uint64_t size;  /* of all its files, in bytes */
};

/* Finds the first span that begins after `revision`, or returns false. To iterate, pass -1, then each span's `last`. */
bool backup_span_after(struct backup_folder *folder, int64_t revision, struct backup_span *out);
/* Returns true if revisions are missing after a span: the cluster compacted them before they were recorded, or a
 * file was lost. Retention leaves old snapshots without any change files; that is a gap only if the record of
 * deletions (backup/ledger.h) or the label of a later snapshot says so. A revision bump is no gap. */
bool backup_gap_after(struct backup_folder *folder, const struct backup_span *span,
                      int64_t *first_out, int64_t *last_out);

#endif
