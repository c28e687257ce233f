/* The state and the steps of a member's startup. server_boot.c calls the steps in order.
 *
 * Threads: loop thread only. */
#ifndef SERVER_RUNTIME_BOOT_H
#define SERVER_RUNTIME_BOOT_H

#include "bootstrap/initial_cluster.h"
#include "datadir/pairing.h"
#include "server/runtime/runtime.h"

struct boot {
    struct server *server;
    const struct config *config;
    struct disk *disk;
    struct errbuf *why;
    bool has_log;         /* A WAL existed before this start. */
    bool has_snap;        /* `snap` is set. */
    bool lacks_snap_file; /* `snap` is rebuilt from a WAL record and the database. */
    struct snap snap;
    bool is_received; /* The database is as another member sent it, and may be ahead of the WAL. */
    raft_index lost_index; /* the lost entry that member/rolled-back names, or 0 */
    struct wal_summary summary;
    raft_index newest_snapshot; /* of the WAL's committed records, with or without a file */
    struct wal *wal;
    struct wal_contents contents;
    struct raft_snapshot *snapshot;
    /* has members only if the identity came from the flags */
    struct initial_cluster initial_cluster;
};

/* boot_storage.c */
/* --bootstrap-defrag-threshold-megabytes */
bool boot__wants_defrag(const struct server *server);
FALLIBLE boot__defragment(struct boot *boot);
/* Returns the last entry that the database shows to have been in this member's WAL; 0: none. */
raft_index boot__logged_index(const struct boot *boot);
/* Fails if the WAL, whose last index is `last`, ends before the database's index. Entries up to that index count as
 * applied, so new ones would be skipped. */
FALLIBLE boot__check_log_reaches_database(struct boot *boot, raft_index last);
/* Moves a rebuilt snapshot to the database's index, whose term only a committed entry can supply. */
FALLIBLE boot__advance_snapshot(struct boot *boot);
/* Opens the database and the WAL, which it creates for a new member. */
FALLIBLE boot__open_storage(struct boot *boot);

/* boot_identity.c */
FALLIBLE boot__identity_from_log(struct boot *boot);
/* Derives the cluster ID, the member ID and the initial members from the flags, or from the result of joining. */
FALLIBLE boot__identity_from_flags(struct boot *boot);
/* Resumes an interrupted bootstrap, whose WAL exists but has no entries. Fails if the flags yield other IDs than the
 * WAL has. */
FALLIBLE boot__resume_bootstrap(struct boot *boot);
/* Removes the record of --join once the first entries are committed, because the WAL then has the members. */
FALLIBLE boot__retire_join_record(struct boot *boot);
bool boot__is_initial_member(const struct boot *boot);
FALLIBLE boot__create_log(struct boot *boot);

/* boot_raft.c */
/* Returns the highest index that is known to be committed. The WAL's commit index lags by one write, so the
 * database's index counts too. Otherwise a leader would need other members to learn it again, and could not send
 * them its database until then. */
raft_index boot__known_commit(const struct boot *boot);
FALLIBLE boot__make_raft(struct boot *boot, struct raft **out);
FALLIBLE boot__bootstrap_raft(struct boot *boot, struct raft *raft);
/* Loads the members from the snapshot. Without a snapshot, replaying the WAL adds them all. */
FALLIBLE boot__load_members(struct boot *boot);
/* Returns what the disk shows about this member's past. `membership_at` is at least the database's index, because
 * the database also has the members' attributes, which peers rely on. */
struct member_status_origin boot__origin_of(const struct boot *boot,
                                            const struct raft_status *raft);

/* server_boot.c */
enum err boot__add_remedy(struct errbuf *why, enum err err, const char *remedy);

#endif
