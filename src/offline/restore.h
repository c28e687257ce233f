/* Restore: the data directory of a new member out of a saved database.
 *
 * The member founds a cluster of its own: keys, leases, users and alarms are the snapshot's;
 * members and the log are new, so every member of the new cluster can restore the same file with
 * the same --initial-cluster, and they find each other. What is written is what etcdutl writes,
 * so a Go etcd starts from the directory as well.
 *
 * Unlike upstream's, the IDs depend on the restored revision. That keeps out machines of the old cluster, which could
 * overwrite the restored data, and hosts that have restored another revision.
 *
 * An interrupted restore leaves the data directory empty, or marked so that no server starts from it.
 *
 * Threads: the env's loop thread; blocks until done.
 * Failure: a sentence, in etcdutl's words where it has them; nothing is left of the directory. */
#ifndef OFFLINE_RESTORE_H
#define OFFLINE_RESTORE_H

#include "backup/replay.h"
#include "base/log.h"
#include "env/env.h"
#include "offline/restore_id.h"
#include "state/timeline.h"

struct v2store;

/* The caller zeroes this, and frees `alarms`. */
struct restore_report {
    size_t member_count;
    int64_t revision;       /* of the restored data */
    int64_t new_revision;   /* after the bump; 0: there was none */
    uint64_t revision_bump; /* With the same bump_base, this repeats new_revision. */
    /* The snapshot's alarms, as text. With a chain or `clears_alarms` they are cleared. Otherwise they stay, as with
     * upstream's etcdutl. */
    struct buf alarms;
};

struct restore_options {
    struct env *env;
    const struct log *log;
    const char *snapshot_path;
    bool
        takes_snapshot; /* The file is a database in the data directory's file system, and is moved. */
    struct v2store
        *v2; /* The keys and users of the v2 API, whose membership is replaced; NULL: none. */
    bool clears_alarms;
    /* The snapshot is this chain's, and its changes up to `revision` are added. NULL: none. */
    struct backup_folder *folder;
    const struct backup_chain *chain;
    int64_t revision; /* at most chain->last */
    /* With a chain: gets what the replay found, with only those guessed leases that have keys. */
    struct backup_findings *findings;
    /* With a chain: as in struct backup_replay. */
    bool needs_users;
    int64_t users_ms;
    /* The IDs depend on this, and on the data. The caller sets the generation, and receives the compact revision, the
     * state and the cluster ID. NULL: they depend only on the token, the members and the revision. */
    struct restore_id *id;
    bool
        repeats_id; /* `id` is complete, and the restore fails unless it gives that state and cluster. */
    struct restore_report *report; /* may be NULL */
    const char *data_dir;          /* must be missing or empty */
    const char *wal_dir;           /* NULL: in data_dir; else must be missing */
    const char *name;
    const char *peer_urls; /* of this member, with commas between them */
    const char *initial_cluster;
    const char *initial_cluster_token;
    bool has_own_token;     /* The operator has chosen it. */
    bool keeps_old_ids;     /* As upstream's etcdutl does; the simulator needs that hazard. */
    bool chooses_revision;  /* The bump is taken from the clock, instead of revision_bump. */
    bool skip_hash_check;   /* the file has no digest behind it: copied, not saved */
    uint64_t revision_bump; /* added to the store's revision, so that no client sees it go back */
    int64_t bump_base;      /* used instead of the store's revision if it is higher */
    bool is_temporary;      /* to be thrown away soon: with a short log, and not synced */
    bool mark_compacted;    /* what is below the new revision is gone: watchers must start over */
    /* For the file member/times; those of the changes are added. NULL: it is not made. */
    struct timeline *times;
    /* Bytes of the files that have been read, now and then. NULL: nobody asks. */
    void (*progress)(void *ctx, uint64_t done, uint64_t total);
    void *ctx;
    /* Gets each temporary file that an interrupt should delete, and NULL at the end. */
    void (*on_temporary)(const char *path); /* may be NULL */
};

/* ERR_INVALID: options that contradict each other or the directory. ERR_CORRUPT: the file's digest,
 * or what is in it, is wrong. ERR_NOT_FOUND, ERR_IO, ERR_NOSPACE, …: from the disk. */
FALLIBLE restore_run(const struct restore_options *options, struct errbuf *why);

#endif
