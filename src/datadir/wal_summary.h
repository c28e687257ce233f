/* What a WAL records about its own origin, for the comparison with the database (datadir/pairing.h).
 *
 * The summary is collected during the scan for snapshot records, so it needs no I/O of its own. It covers only the
 * segments that have not been purged.
 *
 * Threads: any. */
#ifndef DATADIR_WAL_SUMMARY_H
#define DATADIR_WAL_SUMMARY_H

#include "storage/wal/wal.h"

/* The term of the initial entries of a bootstrap or a restore. It has no leader. */
#define INITIAL_TERM 1

/* Zero-initialize it. */
struct wal_summary {
    raft_id member_id;
    struct raft_hard_state hard_state; /* the last one */
    bool has_first_entry;
    raft_index restored_at;      /* the last entry that a restore wrote; 0: not from a restore */
    raft_term recovered_in;      /* the term of the last restore or forced new cluster; 0: none */
    raft_index initial_snapshot; /* the last snapshot record of INITIAL_TERM; 0: none */
    /* `members` holds a raft_id for each member that a membership change or a snapshot record names. */
    struct buf members;
    raft_index first_named_at; /* the index of the first such record; 0: none */
    raft_index last_named_at;
    /* `terms` holds a wal_position for the first entry of each term, in ascending order. */
    struct buf terms;
    raft_index last_entry;
    uint32_t last_entry_crc; /* It is chained through all earlier records. */
};
void wal_summary_fini(struct wal_summary *summary);

/* A wal_record_fn whose `ctx` is the summary. It skips undecodable records, which wal_open() reports. */
bool wal_summary_add(int64_t type, uint32_t crc, struct slice data, void *ctx);

/* Returns true if the WAL belongs to this member or names it. */
bool wal_summary_names(const struct wal_summary *summary, raft_id id);
/* Returns 0 if the entry is before the first or after the last one. */
raft_term wal_summary_term(const struct wal_summary *summary, raft_index index);

#endif
