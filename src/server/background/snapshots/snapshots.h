/* Raft snapshots: making them, sending them to other members, and installing theirs.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_SNAPSHOTS_H
#define SERVER_BACKGROUND_SNAPSHOTS_H

#include "server/server_priv.h"

struct snapshotter;

/* ---- snapshots for other members: server_deliver.c ------------------------------------------- */

/* Sends a MsgSnap of raft's, and the database with it. */
void server__deliver(struct server *server, const struct raft_message *message);
bool server__is_delivering(const struct server *server, raft_id to);
/* Members that get a snapshot, or catch up after one, need the entries after the returned index;
 * UINT64_MAX: none does. One that has the log up to `wanted` has caught up. Read replicas count only
 * `with_replicas`. */
raft_index server__delivered_from(struct server *server, raft_index wanted, bool with_replicas);
/* Frees the deliveries. Call it after peers_free(). */
void server__drop_deliveries(struct server *server);

/* ---- taking over another member's state: install.c ------------------------------------------ */

void server__save_snapshot(void *ctx, const struct raft_snapshot *snapshot);    /* node_hooks */
void server__install_snapshot(void *ctx, const struct raft_snapshot *snapshot); /* node_hooks */
/* Is the state that raft wants being put into the place of this one's? */
bool server__is_installing(const struct server *server);
/* Is another member's state being put into the place of this one's, for whoever asked, or is the
 * replaced state still being read? */
bool server__is_replacing(const struct server *server);
/* Path of the database that came with a snapshot, until it is put into its place. In the arena. */
const char *server__received_database(const struct config *config, raft_index index,
                                      struct arena *arena);

/* A database and a document of another member, on their way into the place of this one's. */
struct snapshot_install {
    const struct raft_snapshot *snapshot; /* borrowed until the end; NULL: there is none */
    uint64_t hash_seed;
    enum err err; /* of reading them */
    struct errbuf why;
    struct machine_snapshot state;
    struct buf rebuilt; /* the document, if the snapshot has none, as those of upstream 3.8 */
    struct backend
        *own_backend; /* The database that will be replaced is pinned while it is compared. */
    struct bolt_tx *own;
    bool is_doubted;  /* The comparison of members has found a difference. */
    bool needs_proof; /* Only common rows can show that the received database continues this one. */
    bool is_protected;   /* A diverged database must stay in place. */
    bool is_refused;     /* It is protected, and has diverged. */
    bool is_unconfirmed; /* The received database has no digest: no majority has confirmed it. */
    int64_t unix_time;
    char *kept_path; /* The replaced database has this second name; NULL: it is not kept. */
};
void snapshot_install_begin(struct snapshot_install *install, struct server *server,
                            const struct raft_snapshot *snapshot);
/* Opens the database, reads the document, and keeps this member's database if it holds writes that the other one
 * lacks. On the pool; `err` has what came of it. */
void snapshot_install_read(struct snapshot_install *install, const struct server *server);
/* Call it on the loop thread after snapshot_install_read(). */
void snapshot_install_end_read(struct snapshot_install *install, const struct server *server);
/* Removes the second name of this member's database, which will not be replaced after all. */
void snapshot_install_abandon(struct snapshot_install *install, const struct server *server);
/* One step of putting them into their place; until the last one this member's own state is there.
 * The last one also renews what other tasks know of the former state, and ends the takeover.
 *
 * ERR_AGAIN  another turn has to go on, and will come
 * others     this member is good for nothing any more */
FALLIBLE snapshot_install_step(struct snapshot_install *install, struct server *server);
/* Lets go of what has been read; safe when there is nothing. */
void snapshot_install_drop(struct snapshot_install *install);

/* ---- snapshots of raft and the log behind them: snapshots.c ----------------------------------- */

void snapshotter_open(struct server *server, raft_index snapshot_index);
/* After entries were applied: starts a snapshot when one is due. */
void snapshotter_applied(struct server *server);
/* Makes a snapshot due with the next applied entry, however few there are since the last. */
void snapshotter_force(struct snapshotter *snapshotter);
/* Drops the entries up to `index` from the Raft log as soon as they are applied, even if a member lacks them. Returns
 * false if that was already requested. */
bool snapshotter_drop_through(struct server *server, raft_index index);
/* Call it when another member's state, as of `index`, has taken the place of this one's. */
void snapshotter_installed(struct snapshotter *snapshotter, raft_index index);
/* Makes room on a full disk: removes the log that a snapshot makes needless, for which it makes one
 * if need be, and begins a snapshot again that did not fit. Call it now and then while the disk is
 * full. */
void snapshotter_make_room(struct snapshotter *snapshotter);
/* True if no entry after `index` has changed the members or the v2 store. One snapshot document
 * is then valid for every index from there to the applied one. */
bool server__is_unchanged_since(const struct server *server, raft_index index);
/* Returns the index up to which no member needs entries in memory, or 0. The leader sends it in its heartbeats. */
raft_index snapshotter_stored_by_all(const struct server *server);
void snapshotter_note_stored(struct server *server, const struct raft_message *message,
                             raft_index index);
/* Forgets a snapshot that waits for the database. */
void snapshotter_give_up(struct snapshotter *snapshotter);

#endif
