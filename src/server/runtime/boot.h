/* What the steps of a start share; server_boot.c has their order.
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
    bool has_log;
    bool has_snap;
    bool lacks_snap_file; /* `snap` is rebuilt from a WAL record and the database. */
    struct snap snap;
    bool is_received; /* the database is as another member sent it, and may be ahead of the WAL */
    raft_index lost_index; /* of member/rolled-back, if that holds; else 0 */
    struct wal_summary summary;
    raft_index newest_snapshot; /* of the WAL's committed records, with or without a file */
    struct wal *wal;
    struct wal_contents contents;
    struct raft_snapshot *snapshot;
    struct initial_cluster initial_cluster; /* with members when the flags were asked */
};

/* boot_storage.c */
/* --bootstrap-defrag-threshold-megabytes */
bool boot__wants_defrag(const struct server *server);
FALLIBLE boot__defragment(struct boot *boot);
/* Returns the last entry that the database shows to have been in this member's WAL; 0: none. */
raft_index boot__logged_index(const struct boot *boot);
/* Entries up to the database's index are taken as applied: with a log that ends before it, or none,
 * new entries would be skipped. */
FALLIBLE boot__check_log_reaches_database(struct boot *boot, raft_index last);
/* Moves a rebuilt snapshot to the database's index, whose term only a committed entry can supply. */
FALLIBLE boot__advance_snapshot(struct boot *boot);
/* Opens the database and the WAL, which it creates for a new member. */
FALLIBLE boot__open_storage(struct boot *boot);

/* boot_identity.c */
FALLIBLE boot__identity_from_log(struct boot *boot);
/* The cluster that these flags found, and who this member is in it. */
FALLIBLE boot__identity_from_flags(struct boot *boot);
/* The log is there and holds no entry: an earlier founding was cut short. It goes on with the
 * member that the log names; flags that make another one belong to another cluster. */
FALLIBLE boot__identity_again(struct boot *boot);
/* The record of --join serves until the first entries are committed: from then on, the WAL has the members. */
FALLIBLE boot__retire_join_record(struct boot *boot);
bool boot__is_initial_member(const struct boot *boot);
FALLIBLE boot__create_log(struct boot *boot);

/* boot_raft.c */
/* A commit index reaches the log with the next write. What the database has was committed, too: without
 * that a leader would need others to learn it again, and could not send them its database before. */
raft_index boot__known_commit(const struct boot *boot);
FALLIBLE boot__make_raft(struct boot *boot, struct raft **out);
FALLIBLE boot__found(struct boot *boot, struct raft *raft);
/* Loads the members as of the snapshot. Without one the log has them all. */
FALLIBLE boot__load_members(struct boot *boot);
/* The database has the attributes of the members, too, which peers judge by. */
struct member_status_origin boot__origin_of(const struct boot *boot,
                                            const struct raft_status *raft);

/* server_boot.c */
enum err boot__say_remedy(struct errbuf *why, enum err err, const char *remedy);

#endif
