/* What this member's keys were at recent entries, in two forms.
 *
 *   digest       a running sum over the rows that entries have written (storage/backend/backend.h). It costs almost
 *                nothing, but it describes a history: members with equal keys can have different digests, and a
 *                restored or migrated database has none.
 *   state hash   HashKV, the revision and the compact revision, as of one entry. It describes the keys and
 *                their readable history, and computing it reads the whole database on the thread pool.
 *
 * comparison.c compares both between members.
 *
 * Threads: loop thread only. */
#ifndef SERVER_MEMBER_STATUS_DIGESTS_H
#define SERVER_MEMBER_STATUS_DIGESTS_H

#include "server/member_status/member_status_priv.h"

enum state_hash_status {
    STATE_HASH_NONE,
    STATE_HASH_PENDING, /* The entry is not applied yet, or the hash is being computed. */
    STATE_HASH_DONE,
    STATE_HASH_MISSED, /* The state at that entry is no longer available. */
};

struct state_hash {
    enum state_hash_status status;
    uint64_t hash;   /* nonzero exactly if the status is STATE_HASH_DONE */
    uint64_t digest; /* the digest at the same entry */
    uint64_t took_ns;
};

/* Returns the last applied entry. */
raft_index digests_last(const struct digests *digests);
/* Returns false if entry `index` is not applied yet, too old, or from before a restart or a snapshot. */
bool digests_at(const struct digests *digests, raft_index index, uint64_t *out);

/* Starts to compute the state hash at entry `index`, and discards the previous one. */
void digests_hash_at(struct digests *digests, raft_index index);
const struct state_hash *digests_state_hash(const struct digests *digests);
/* Shifts all digests so that the one at the entry of the state hash, which must be DONE, is `digest`. The digest
 * counts as known from then on. */
void digests_rebase(struct digests *digests, uint64_t digest);
/* Shifts all digests by `offset`, with the same effect. */
void digests_shift(struct digests *digests, uint64_t offset);
/* Forgets all digests and the state hash, because the database has been replaced. */
void digests_forget(struct digests *digests);

#endif
