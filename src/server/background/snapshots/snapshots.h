/* Raft snapshots: taking them, sending them to other members, installing theirs, and dropping what they cover.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_SNAPSHOTS_H
#define SERVER_BACKGROUND_SNAPSHOTS_H

#include "server/server_priv.h"

struct snapshotter;

/* ---- snapshots for other members: server_deliver.c ------------------------------------------- */

/* Sends Raft's MsgSnap together with the database. */
void server__deliver(struct server *server, const struct raft_message *message);
bool server__is_delivering(const struct server *server, raft_id to);
/* Returns the index after which the receivers of snapshots still need the Raft log, or UINT64_MAX if none does. Also
 * frees finished deliveries. A receiver that has the log up to `wanted` has caught up. Read replicas count only if
 * `with_replicas` is set. */
raft_index server__log_needed_after(struct server *server, raft_index wanted, bool with_replicas);
/* Frees the deliveries. Call it after peers_free(). */
void server__drop_deliveries(struct server *server);

/* ---- installing another member's snapshot: install.c ---------------------------------------- */

/* The node_hooks that schedule steps 2 and 4 of install.c. */
void server__schedule_snapshot_save(void *ctx, const struct raft_snapshot *snapshot);
void server__schedule_snapshot_install(void *ctx, const struct raft_snapshot *snapshot);
/* Returns true while a snapshot that Raft has accepted is being installed. */
bool server__is_installing(const struct server *server);
/* Returns true while another member's state is being installed, for Raft or for resync.c, or while the replaced
 * state is still being read. */
bool server__is_replacing(const struct server *server);
/* Returns the path at which a received database waits to be installed, allocated in `arena`. */
const char *server__received_database(const struct config *config, raft_index index,
                                      struct arena *arena);

/* The state of one installation of another member's database and snapshot document. */
struct snapshot_install {
    const struct raft_snapshot *snapshot; /* borrowed; NULL if no installation is in progress */
    uint64_t hash_seed;
    enum err err; /* the result of snapshot_install_read() */
    struct errbuf why;
    struct machine_snapshot state;
    struct buf rebuilt_document; /* the document, if the snapshot has none, as with upstream 3.8 */
    struct backend *old_backend;
    /* a read transaction on the old database, open until the read step ends */
    struct bolt_tx *old_tx;
    /* The next three are the inputs to the decision table in install.c. */
    /* This member's data or history is known or suspected to differ from the leader's. */
    bool suspects_difference;
    /* Only common rows can show that the received database continues the old one. */
    bool has_unverified_origin;
    bool refuses_if_diverged; /* If the old database has diverged, it must stay in place. */
    bool is_refused;          /* The installation has failed for that reason. */
    /* The received database has no digest, so no majority has confirmed it. */
    bool received_lacks_digest;
    int64_t unix_time; /* for the name of the kept database */
    char *kept_path;   /* a hard link that keeps the replaced database, or NULL */
};
/* Begins an installation. Then call snapshot_install_read(), snapshot_install_end_read(), and
 * snapshot_install_step() until it succeeds. To cancel it before the first step, call snapshot_install_unlink_kept()
 * and snapshot_install_fini(). */
void snapshot_install_begin(struct snapshot_install *install, struct server *server,
                            const struct raft_snapshot *snapshot);
/* Opens the received database, reads the document, and keeps this member's database if it holds writes that the
 * other one lacks. Runs on a pool thread, and stores the result in `err`. */
void snapshot_install_read(struct snapshot_install *install, const struct server *server);
/* Ends the read transaction on the old database, and logs if that database is kept. Runs on the loop thread. */
void snapshot_install_end_read(struct snapshot_install *install, const struct server *server);
/* Removes the hard link to this member's database, which will not be replaced after all. */
void snapshot_install_unlink_kept(struct snapshot_install *install, const struct server *server);
/* Performs one step of the installation. This member's old state stays in use until the last step, which also resets
 * what other tasks know of that state, and ends the installation.
 *
 * ERR_AGAIN  call it again in the next turn, which has been scheduled
 * others     the member cannot continue */
FALLIBLE snapshot_install_step(struct snapshot_install *install, struct server *server);
/* Frees the installation's memory and closes the received database. It is safe to call if none is in progress. */
void snapshot_install_fini(struct snapshot_install *install);

/* ---- this member's snapshots: snapshots.c ---------------------------------------------------- */

void snapshotter_open(struct server *server, raft_index snapshot_index);
/* After entries were applied: starts a snapshot when one is due. */
void snapshotter_applied(struct server *server);
/* Makes a snapshot due with the next applied entry, however few there are since the last. */
void snapshotter_force(struct snapshotter *snapshotter);
/* Drops the entries up to `index` from the Raft log as soon as they are applied, even if a member lacks them. Returns
 * false if that was already requested. */
bool snapshotter_drop_through(struct server *server, raft_index index);
/* Call it when another member's snapshot at `index` has been installed. */
void snapshotter_installed(struct snapshotter *snapshotter, raft_index index);
/* Reclaims space on a full disk: purges the WAL segments that a snapshot covers, taking a snapshot first if
 * necessary, and retries a snapshot that did not fit. Call it periodically while the disk is full. */
void snapshotter_make_room(struct snapshotter *snapshotter);
/* True if no entry after `index` has changed the members or the v2 store. One snapshot document
 * is then valid for every index from there to the applied one. */
bool server__is_unchanged_since(const struct server *server, raft_index index);
/* Abandons a snapshot that waits for a database commit. */
void snapshotter_give_up(struct snapshotter *snapshotter);

/* ---- the Raft log in memory: retention.c ------------------------------------------------------ */

/* Returns the index up to which no member needs entries in memory, or 0. The leader sends it in its heartbeats. */
raft_index retention_stored_by_all(const struct server *server);
void retention_note_stored(struct server *server, const struct raft_message *message,
                           raft_index index);

#endif
