/* Checks of this member's data against the others', and its repair. server/member_status decides what a difference means.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_INTEGRITY_H
#define SERVER_BACKGROUND_INTEGRITY_H

#include "server/server_priv.h"

struct checker;
struct compact_hashes;

/* ---- replacing inconsistent data: resync.c ---------------------------------------------------- */

/* Returns true while no further entry may be applied. */
bool resync_pauses_apply(const struct server *server);
/* Returns true while the leader's database is being installed. */
bool resync_is_installing(const struct server *server);
/* Takes a MsgSnap that this member has requested. Returns false if the snapshot is for Raft. */
bool resync_take_snapshot(struct server *server, const struct raft_message *message);

/* ---- --corrupt-check-time and the gates of corruption checks: corruption.c ------------------- */

/* Returns true until the initial corruption check has finished. Clients are not served until then. */
bool checker_holds_clients(const struct server *server);
/* Call it when another member's database has replaced this one's, so a CORRUPT alarm may be outdated. Accepts NULL. */
void checker_on_install(struct checker *checker);

/* ---- the keys of upstream members: upstream_check.c ------------------------------------------ */

/* Call it when applying an entry has failed with `status`. */
void upstream_check_on_refusal(struct server *server, enum request_kind kind, enum status status);

/* ---- keeping data that differs from the others': safety_copy.c -------------------------------- */

/* Returns true while `entry`, the next one to apply, must wait. The server is woken when the wait ends. */
bool safety_copy_delays(const struct server *server, const struct raft_entry *entry);
/* Call it when another member's database has replaced this one's. */
void safety_copy_on_install(struct server *server);

/* ---- hashes of compactions: compact_hash.c --------------------------------------------------- */

/* Call it before rows are removed: it begins the hash of a compaction that has not removed any yet.
 * Returns false while a hash is in progress; the removal must wait for it. */
bool compact_hashes_begin(struct compact_hashes *hashes);
/* Returns true if the hash for this revision is being computed, or is about to be. */
bool compact_hashes_is_pending(const struct server *server, int64_t revision);
/* Forgets all hashes. Call it when another member's database has replaced this one's. */
void compact_hashes_forget(struct compact_hashes *hashes);
/* Returns the hash from `age` compactions ago, where 0 is the newest, or NULL if it is not kept. The result is valid
 * until the next loop iteration. */
const struct mvcc_hash_result *compact_hashes_at(const struct compact_hashes *hashes, size_t age);
const struct mvcc_hash_result *compact_hashes_find(const struct server *server, int64_t revision);

#endif
