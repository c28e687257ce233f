/* Replays change files onto a copy of a backup's snapshot, up to a target revision. The rows are written into bucket
 * `key` in batches, so that memory stays bounded.
 *
 * The result has the same HashKV as the cluster at that revision, once both are compacted to the same revision.
 * Leases that the snapshot lacks are created with the TTL from the change files. Everything else, such as users and
 * roles, stays as in the snapshot.
 *
 * Threads: one at a time; blocks until done.
 * Failure: the database is left incomplete. */
#ifndef BACKUP_REPLAY_H
#define BACKUP_REPLAY_H

#include "backup/folder.h"

/* The TTL of a lease for which no change file records one. It is the TTL of Kubernetes events, which are most of the
 * leased keys in such a cluster. */
#define BACKUP_LEASE_TTL_S 3600

/* A key range as in etcd's requests. An empty `end` means only `key`; "\0" means all keys from `key` on. */
struct backup_range {
    struct slice key;
    struct slice end;
};
bool backup_range_has(const struct backup_range *range, struct slice key);

/* What the change files record about the restored revision. The caller frees `default_ttl_leases`. */
struct backup_findings {
    int64_t written_ms;            /* a time by which it had been written; 0: not known */
    int64_t compact_revision;      /* of the cluster at that time; 0: not known */
    struct buf default_ttl_leases; /* int64_t IDs of the leases left with the default TTL */
    bool lacks_users;              /* The replay has failed because of `needs_users`. */
};

struct backup_replay {
    struct backup_folder *folder;
    const struct backup_chain *chain;
    int64_t revision; /* the last one to write; at most chain->last */
    /* The path of a copy of the chain's snapshot without its trailing digest, or of a database that has been
     * replayed up to chain->after. */
    const char *database;
    const struct backup_range *range; /* NULL: all keys, with leases; see backup/extract.h */
    /* Fail if users and roles would be outdated: a change file names a snapshot that changed them, is newer than the
     * chain's, and was taken by `revision` and by the time `users_ms` (0: any). */
    bool needs_users;
    int64_t users_ms;
    /* Gets each recorded time with its revision, in order. Times after `now_ms` or before the first one come from a
     * wrong clock and are left out. May be NULL. */
    void (*point)(void *ctx, const struct changefile_point *point);
    /* Gets the number of bytes read from change files, now and then. May be NULL. */
    void (*progress)(void *ctx, uint64_t done, uint64_t total);
    /* Gets each record that is read, and NULL at the end of each file. Its error ends the replay, and so does
     * corruption after the wanted revision. May be NULL. */
    enum err (*record)(void *ctx, const struct backup_file *file,
                       const struct changefile_record *record);
    void *ctx;
    int64_t now_ms;
};

/* ERR_CORRUPT     a file is corrupt or does not continue the previous one; folder->unreadable is set
 * ERR_NOT_FOUND   a file is gone, and no other one has its changes
 * ERR_INVALID     out->lacks_users */
FALLIBLE backup_replay_run(const struct backup_replay *options, struct backup_findings *out,
                           struct errbuf *why);

#endif
