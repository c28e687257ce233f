/* Chooses the dialects (state/dialect.h) from the releases that the other members run. There are two: `own` for this
 * member's proposals, and `unstated` for the entries up to `unstated_until` that do not state theirs, as upstream's
 * never do. `unstated_until` is UINT64_MAX while this member follows upstream.
 *
 * While some run upstream etcd, all entries get the dialect of the oldest of them. That ends when every member has
 * connected as etcd.c, and a read index has shown that this member has upstream's last entries. Later entries that
 * state no dialect are native.
 *
 * An upstream member that is down cannot identify itself. So each member reports the dialect that it follows to its
 * peers, ahead of its messages. A recorded cluster version above 3.4 is evidence too.
 *
 * The log does not name the release that proposed an entry, and an upstream snapshot would drop any record of it. The
 * choice is therefore local. member/dialect keeps it for the replay of the WAL, and a new member gets a snapshot
 * instead of such entries. A member that has never met upstream etcd has no such file. */
#include "server/background/tasks.h"

#include "datadir/state_file.h"
#include "datadir/stored_dialects.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "server/cluster_releases.h"

#include <stdio.h>

struct dialect_choice {
    struct server *server;
    struct state_file *file;
    struct arena arena;
    struct server_request read; /* the read that precedes the return to the native dialect */
    bool is_reading;
};

static const struct version v3_4 = {3, 4};

bool dialects_follow_upstream(const struct server *server)
{
    return server->machine->dialects.unstated_until == UINT64_MAX;
}

/* Sets and stores the dialects. Returns true if they have changed. */
static bool set_dialects(struct server *server, struct dialects dialects)
{
    struct dialects *current = &server->machine->dialects;
    uint8_t bytes[STORED_DIALECTS_LEN];
    if (dialects.own == current->own && dialects.unstated == current->unstated &&
        dialects.unstated_until == current->unstated_until) {
        return false;
    }
    *current = dialects;
    stored_dialects_encode(dialects, bytes);
    state_file_store(server->tasks->dialect_choice->file, slice_of(bytes, sizeof(bytes)));
    return true;
}

/* Adopts the dialect of a connected upstream member. */
static void follow_upstream(struct server *server, struct peer_release release)
{
    if (set_dialects(server, dialects_beside_upstream(
                                 dialect_of_upstream(release.version, release.patch)))) {
        char text[2 * VERSION_TEXT];
        snprintf(text, sizeof(text), "%u.%u.%u", release.version.major, release.version.minor,
                 release.patch);
        LOG_INFO(&server->log, "applying entries by the rules of the upstream members",
                 log_str("upstream-version", text));
    }
}

/* Returns the recorded cluster version. Without one it returns 3.4, which a cluster of only etcd.c records. */
static struct version recorded_version(const struct server *server)
{
    struct version recorded;
    const char *text = member_set_cluster_version(server->machine->members);
    return version_read(slice_str(text), &recorded) == ERR_OK ? recorded : v3_4;
}

/* Adopts the dialect of an upstream member that is not connected, and is known only from `evidence`. */
static void follow_absent_upstream(struct server *server, dialect_flags dialect,
                                   const char *evidence)
{
    (void)set_dialects(server, dialects_beside_upstream(dialect));
    LOG_INFO(&server->log, "applying entries by the rules of the upstream members",
             log_str("evidence", evidence));
}

/* Adopts an upstream dialect if a member is known to run upstream etcd, or if the cluster version suggests it. */
static void follow_peers(struct server *server, const struct cluster_releases *all)
{
    const struct machine *machine = server->machine;
    struct version recorded = recorded_version(server);
    /* Trust the recorded version only after the replay of the WAL, which passes through old ones. */
    bool records_upstream =
        version_cmp(recorded, v3_4) > 0 && machine->applied >= machine->replay_end;
    if (all->has_upstream) {
        follow_upstream(server, all->oldest);
    } else if (!dialects_follow_upstream(server) && all->may_have_upstream && records_upstream) {
        follow_absent_upstream(server, dialect_of_upstream(recorded, DIALECT_PATCH_LATEST),
                               "the cluster version");
    }
}

void dialects_on_peer_identified(void *ctx)
{
    struct server *server = ctx;
    struct cluster_releases all = cluster_releases_of(server);
    if (!server->is_stopping) {
        follow_peers(server, &all);
    }
}

uint32_t dialects_report_upstream(void *ctx)
{
    const struct server *server = ctx;
    return dialects_follow_upstream(server) ? server->machine->dialects.own : DIALECT_NATIVE;
}

/* Adopts the dialect that a peer follows. Members notice the end of a migration at different times, so one that has
 * seen it ignores late reports. */
void dialects_on_upstream_report(void *ctx, uint32_t dialect)
{
    struct server *server = ctx;
    bool has_seen_end = server->machine->dialects.unstated != DIALECT_NATIVE &&
                        !cluster_releases_of(server).may_have_upstream;
    if (server->is_stopping || dialects_follow_upstream(server) || has_seen_end) {
        return;
    }
    follow_absent_upstream(server, (dialect & DIALECT_ALL) | DIALECT_UPSTREAM,
                           "the report of a peer");
}

bool dialects_may_have_3_7(const struct server *server)
{
    dialect_flags own = server->machine->dialects.own;
    struct cluster_releases all = cluster_releases_of(server);
    /* The signs are an upstream dialect without the older releases' DIALECT_TREE_BY_KEY, a connected member of 3.7,
     * or an unidentified member in a cluster of at least 3.6. */
    return (own & (DIALECT_UPSTREAM | DIALECT_TREE_BY_KEY)) == DIALECT_UPSTREAM ||
           version_cmp(all.newest.version, (struct version){3, 7}) >= 0 ||
           (all.has_unidentified &&
            version_cmp(recorded_version(server), (struct version){3, 6}) >= 0);
}

bool dialects_pause_apply(const struct server *server)
{
    return !state_file_is_idle(server->tasks->dialect_choice->file);
}

/* Forces a snapshot, by setting `no_replay_index`, if the Raft log still begins at entry 1. A new member then gets that
 * snapshot, instead of entries whose dialect it cannot know. */
static void prevent_replay(struct server *server)
{
    raft_term term;
    if (server->machine->no_replay_index == 0 &&
        raft_entry_term(node_raft(server->node), 1, &term) == ERR_OK) {
        server->machine->no_replay_index = server->machine->applied;
        snapshotter_applied(server);
    }
}

/* Returns to the native dialect after the linearizable read has succeeded. After a failure, the next tick reads
 * again. */
static void on_caught_up_with_upstream(struct server_request *request)
{
    struct dialect_choice *choice = CONTAINER_OF(request, struct dialect_choice, read);
    struct server *server = choice->server;
    choice->is_reading = false;
    arena_reset(&choice->arena);
    if (request->status != STATUS_OK || server->is_stopping ||
        cluster_releases_of(server).may_have_upstream || !dialects_follow_upstream(server)) {
        return;
    }
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    (void)set_dialects(server, (struct dialects){.unstated = server->machine->dialects.unstated,
                                                 .unstated_until = raft.last_index});
    LOG_INFO(&server->log,
             "no member runs upstream etcd; proposing entries by the rules of etcd.c");
    prevent_replay(server);
}

static void dialects_tick(struct server *server)
{
    struct dialect_choice *choice = server->tasks->dialect_choice;
    const struct machine *machine = server->machine;
    struct cluster_releases all = cluster_releases_of(server);
    if (server->is_stopping) {
        return;
    }
    follow_peers(server, &all);
    if (!server->has_published) {
        return; /* The member still replays old entries, under an old membership. */
    }
    bool is_mixed = dialects_follow_upstream(server);
    /* With authentication, the outcome of an entry depends on its dialect. */
    if (machine->has_unstated_auth || (is_mixed && auth_is_enabled(machine->auth))) {
        prevent_replay(server);
    }
    /* The last upstream member is gone. Any linearizable read will do to catch up with its entries. */
    if (dialects_follow_upstream(server) && !all.may_have_upstream && !choice->is_reading) {
        choice->is_reading = true;
        choice->read = (struct server_request){
            .kind = REQUEST_AUTH_STATUS,
            .arena = &choice->arena,
            .done = on_caught_up_with_upstream,
        };
        server_submit_own(server, &choice->read);
    }
}

static void dialects_load(struct server *server)
{
    struct buf stored = {0};
    struct dialect_choice *choice = BACKGROUND_NEW(server, struct dialect_choice);
    server->tasks->dialect_choice = choice;
    choice->server = server;
    background_arena_init(server, &choice->arena);
    choice->file = server__open_state_file(server, SIDE_FILE_DIALECT, &stored);
    stored_dialects_decode(buf_slice(&stored), &server->machine->dialects);
    buf_fini(&stored);
}

static void dialects_start(struct server *server)
{
    struct dialects inferred;
    if (!dialects_follow_upstream(server) &&
        stored_dialects_infer(server->machine->backend, &inferred)) {
        (void)set_dialects(server, inferred);
    }
}

static void dialects_stop(struct server *server)
{
    state_file_stop(server->tasks->dialect_choice->file);
}

static bool dialects_are_stopped(struct server *server)
{
    return state_file_is_idle(server->tasks->dialect_choice->file);
}

static void dialects_close(struct server *server)
{
    if (server->tasks->dialect_choice != NULL) {
        state_file_close(&server->tasks->dialect_choice->file);
    }
}

const struct background_task dialects_task = {.load = dialects_load,
                                              .start = dialects_start,
                                              .tick = dialects_tick,
                                              .stop = dialects_stop,
                                              .is_stopped = dialects_are_stopped,
                                              .close = dialects_close};
