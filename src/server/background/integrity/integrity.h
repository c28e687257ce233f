/* Checks of this member's data against the others', and its repair. server/member_status decides what a difference means.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_INTEGRITY_H
#define SERVER_BACKGROUND_INTEGRITY_H

#include "server/server_priv.h"

struct checker;
struct compact_hashes;

/* ---- replacing inconsistent data: resync.c ---------------------------------------------------- */

/* Returns true while no further entry may be begun. */
bool resync_pauses_apply(const struct server *server);
/* Returns true while the leader's database is being installed. */
bool resync_is_placing(const struct server *server);
/* Takes a MsgSnap that this member has requested. Returns false if the snapshot is for Raft. */
bool resync_take_snapshot(struct server *server, const struct raft_message *message);

/* ---- --corrupt-check-time and the gates of corruption checks: corruption.c ------------------- */

/* Is the comparison not over that --initial-corrupt-check asks for? Clients are not served until
 * then. NULL: before the start. */
bool checker_holds_clients(const struct server *server);
/* The data of this member are another's: from now on its CORRUPT alarm may be wrong. */
void checker_healed(struct checker *checker);

/* The hashes of the other members, asked for by the checker: peer_hash.c. */
struct peer_hash {
    struct peer_hashes *hashes;
    struct peer_call *call; /* NULL: answered */
    raft_id member;
    bool is_there; /* else it has none for that revision, or did not answer */
    uint32_t hash;
    int64_t revision; /* the member's newest */
    int64_t compact_revision;
};
struct peer_hashes {
    struct server *server;
    int64_t revision; /* that was asked for */
    struct peer_hash of[RAFT_MEMBERS_MAX];
    size_t count;
    size_t waiting;
    void (*done)(void *ctx);
    void *ctx;
};
struct peer_hashes *peer_hashes_new(struct server *server);
void peer_hashes_free(struct peer_hashes **hashes);
/* done() comes when all have answered, or at once when there are no others. Read replicas are not asked. */
void peer_hashes_request(struct peer_hashes *hashes, int64_t revision, void (*done)(void *ctx),
                         void *ctx);
/* The same for the newest revision of one member. */
void peer_hashes_request_one(struct peer_hashes *hashes, raft_id member, void (*done)(void *ctx),
                             void *ctx);
void peer_hashes_cancel(struct peer_hashes *hashes); /* done() does not come */

/* ---- the keys of upstream members: upstream_check.c ------------------------------------------ */

/* An entry has been refused when it was applied. */
void upstream_check_on_refusal(struct server *server, enum request_kind kind, enum status status);
/* Returns an upstream member whose keys are known to differ from this member's, or RAFT_NONE. */
raft_id upstream_check_differing(const struct server *server);

/* ---- keeping data that differs from the others': safety_copy.c -------------------------------- */

/* Returns true while this entry, which is the next one, may not be applied. The end of that kicks the server. */
bool safety_copy_delays(const struct server *server, const struct raft_entry *entry);
/* Call it when another member's database has replaced this one's. */
void safety_copy_on_install(struct server *server);

/* ---- hashes of compactions: compact_hash.c --------------------------------------------------- */

/* Call it before rows are removed: it begins the hash of a compaction that has not removed any yet.
 * Returns false while a hash is in progress; the removal must wait for it. */
bool compact_hashes_begin(struct compact_hashes *hashes);
/* Is a hash for this revision being made, or about to be? */
bool compact_hashes_is_coming(const struct server *server, int64_t revision);
/* Forgets all hashes, because another member's state has taken the place of this one's. */
void compact_hashes_forget(struct compact_hashes *hashes);
/* The hash of the compaction `age` compactions ago; 0: the newest. NULL: there are fewer. Valid
 * until the loop turns. */
const struct mvcc_hash_result *compact_hashes_at(const struct compact_hashes *hashes, size_t age);
const struct mvcc_hash_result *compact_hashes_find(const struct server *server, int64_t revision);

#endif
