/* Background tasks for storage: compaction, full disks, backpressure from a slow database, and the page cache.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_SPACE_H
#define SERVER_BACKGROUND_SPACE_H

#include "peer/extensions.h"
#include "server/server_priv.h"

/* ---- slowing down for the database: backpressure.c ------------------------------------------- */

/* Two things keep the next entry from beginning. Neither stops an entry that is partly applied.
 *
 *   paused   The database is congested, compaction lags, or rows are being prefetched. The event that ends the pause
 *            wakes the loop itself.
 *   blocked  Another task needs the state unchanged, such as a resynchronization or a safety copy.
 *
 *   function                        is true if
 *   backpressure_pauses_apply()     paused
 *   backpressure_allows_entry()     an entry is partly applied, or applying is neither paused nor blocked
 *   server__can_continue_entries()  server->backlog has entries, and backpressure_allows_entry()
 *   server__is_applying()           the same, but a pause is ignored */
bool backpressure_pauses_apply(const struct server *server);
bool backpressure_allows_entry(const struct server *server);
bool server__is_applying(const struct server *server);
bool server__can_continue_entries(const struct server *server);
/* Returns true if this outgoing message is an acknowledgement that is withheld, to be sent later. */
bool backpressure_withholds(struct server *server, const struct raft_message *message);
void backpressure_withhold_receipt(const struct server *server, struct raft_message *message);
/* Keeps database commits from getting ahead of the WAL. Call it when node_storable() or the database has changed;
 * `ctx` is the server. */
void backpressure_limit_commits(void *ctx);

/* ---- filling the page cache: preload.c -------------------------------------------------------- */

/* Starts to read the database file in the background. Call it after the file was replaced. */
void server__preload(struct server *server);

/* ---- removing the rows of a compaction: history.c -------------------------------------------- */

/* Begins to remove the rows that a compaction has left. */
void server__compact_soon(struct server *server);
/* True if the removal is so far behind the writes that they have to wait. */
bool server__compaction_lags(const struct server *server);
void server__compacted(void *ctx, int64_t revision); /* machine_hooks.compacted */
/* Stops waiting for the commits of physical compactions. Call it when they cannot complete. */
void server__compact_give_up(struct server *server);

/* ---- a full disk: space.c --------------------------------------------------------------------- */

/* This member's disk space, as last reported by the WAL, the database and the snapshotter. */
struct space {
    enum wal_space wal;
    enum backend_space backend;
    bool is_snapshot_short;
    bool is_logged_full; /* The last log line about space has reported a full disk. */
    bool has_quota_alarm;
    /* Tenants have taken the file beyond the quota. It is tolerated until it has shrunk, even after their removal. */
    bool is_oversized;
    bool was_alarming;      /* This member and the quorum lacked space at the last check. */
    bool is_alarm_proposed; /* This member's alarm has been proposed. */
    mono_ns alarm_proposed_at;
    mono_ns replica_warned_at; /* when a read replica last logged its lack of space; 0: never */
    unsigned alarm_put_off;    /* retries left while a canceled defragmentation may free space */
    unsigned wal_low_retries;  /* since the WAL last had space */
    struct timer retry;
    mono_ns disarmed_at; /* when this member proposed to disarm its alarm; 0: never */
    struct server *server;
};
/* Proposes this member's NOSPACE alarm, unless that has been done. A read replica only logs: the alarm
 * would stop the writes of the whole cluster. */
void server__raise_nospace(struct server *server);
/* An alarm request for this member's NOSPACE has been applied. */
void server_space_alarm_applied(struct server *server, bool is_raised);
/* Callbacks through which the WAL, the database and the snapshotter report their space. */
void server_space_wal(enum wal_space space, void *ctx);
void server_space_backend(void *ctx, enum backend_space space, const char *why);
void server_space_snapshot(struct server *server, bool is_short, const char *why);
/* Retries allocating space for the WAL, after segments were purged or time has passed. */
void server_space_retry_wal(struct server *server);
/* Returns true while the disk is too full for this member's reserves. */
bool server_space_is_low(const struct server *server);
/* Returns this member's level. Unlike server_space_is_low(), it ignores a shortage that a canceled defragmentation
 * may still end. */
enum space_level server_space_level(const struct server *server);
/* Returns true if `cost` more bytes stay below --quota-backend-bytes, or `cost` is 0. */
bool server_space_fits_quota(const struct server *server, uint64_t cost);
/* Returns true if space allows a client's write that uses `cost` bytes of the quota. */
bool server_space_allows(const struct server *server, enum request_kind kind, uint64_t cost);

/* ---- full disks in the cluster: space_quorum.c ----------------------------------------------- */

/* Returns the best level that a quorum of the voters has. A follower returns what the leader last reported. */
enum space_level space_of_quorum(const struct server *server);
/* Returns the last reported level, or SPACE_OK. Of other members, a follower knows only SPACE_OUT. */
enum space_level space_of_member(const struct server *server, raft_id id);

void space_write(const struct server *server, struct peer_extensions *extensions);
/* Reads the extensions, and removes the entries that the WAL cannot take. Returns false if nothing is left for Raft. */
bool space_admits(struct server *server, struct raft_message *message,
                  const struct peer_extensions *extensions);
/* Returns true for a snapshot that the receiver could not store. */
bool space_withholds(struct server *server, const struct raft_message *message);
/* This is peers_hooks.snapshot_too_large. */
void space_on_snapshot_too_large(void *ctx, const struct raft_message *message);
/* Returns true from a snapshot that was too large for this member's disk until the member has caught up. */
bool space_lacks_for_snapshot(const struct server *server);
/* This is node_hooks.reserve. */
FALLIBLE space_reserve(void *ctx, const struct raft_entry *entry);

#endif
