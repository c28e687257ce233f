/* Takes this member's Raft snapshots: every --snapshot-count entries, or earlier if the entries use much memory or the
 * disk is short of space. A snapshot is a .snap file with the members and the v2 store, and a record in the WAL. The
 * database holds the rest. Afterwards retention.c drops entries from memory, and purge.c deletes files.
 *
 *   IDLE -> COMMITTING -> COPYING -> SAVING -> RECORDING -> IDLE
 *                                           \-> NO_SPACE
 *
 * Each state begins when the work of the previous one is complete and durable. A crash therefore leaves either a file
 * without a record, which the next start removes, or a record whose file and database commit exist. */
#include "server/background/tasks.h"

#include "base/failpoint.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots_priv.h"
#include "server/background/space/space.h"
#include "storage/wal/wal_release.h"

enum snapshot_state : uint8_t {
    SNAPSHOT_IDLE,
    /* The database is being committed up to the snapshot's index. Only this state can be abandoned. */
    SNAPSHOT_COMMITTING,
    /* The state machine fills `copy` in steps. A snapshot of what is already committed begins here. */
    SNAPSHOT_COPYING,
    /* The pool encodes `copy` as `document`, and writes and syncs the file. It owns the job's fields. */
    SNAPSHOT_SAVING,
    /* The WAL writes and syncs `record`. */
    SNAPSHOT_RECORDING,
    /* The last file did not fit, and nothing of it is left. Only snapshotter_make_room() tries again, and the Raft
     * log keeps all entries until then. */
    SNAPSHOT_NO_SPACE,
};

/* The states that may follow each state, as bit sets. */
static constexpr unsigned next_states[] = {
    [SNAPSHOT_IDLE] = 1u << SNAPSHOT_COMMITTING | 1u << SNAPSHOT_COPYING,
    [SNAPSHOT_COMMITTING] = 1u << SNAPSHOT_COPYING | 1u << SNAPSHOT_IDLE,
    [SNAPSHOT_COPYING] = 1u << SNAPSHOT_SAVING,
    [SNAPSHOT_SAVING] = 1u << SNAPSHOT_RECORDING | 1u << SNAPSHOT_NO_SPACE,
    [SNAPSHOT_RECORDING] = 1u << SNAPSHOT_IDLE,
    [SNAPSHOT_NO_SPACE] = 1u << SNAPSHOT_COPYING | 1u << SNAPSHOT_IDLE,
};

struct snapshotter {
    struct server *server;
    enum snapshot_state state;
    raft_index last_index; /* of the newest durable snapshot */
    uint64_t
        uncovered_bytes; /* the memory of the entries that were applied since a snapshot last began */
    bool is_forced;      /* The next snapshot does not wait for --snapshot-count. */
    raft_index drop_index; /* See snapshotter_drop_through(). */

    /* The snapshot in progress. */
    struct wal_snapshot record;
    struct machine_document *copy;
    struct raft_payload *document;
    mono_ns save_began;
    struct job save_job;
    enum err save_err;
    struct errbuf why;
};

static void move_to(struct snapshotter *s, enum snapshot_state state)
{
    ASSERT((next_states[s->state] & 1u << state) != 0);
    s->state = state;
}

static bool is_in_progress(const struct snapshotter *s)
{
    return s->state != SNAPSHOT_IDLE && s->state != SNAPSHOT_NO_SPACE;
}

/* ---- the steps of one snapshot, from last to first ------------------------------------------- */

static void on_recorded(void *ctx)
{
    struct snapshotter *s = ctx;
    struct server *server = s->server;
    struct wal *wal = node_wal(server->node);
    raft_index index = s->record.index;
    enum err err =
        raft_create_snapshot(node_raft(server->node), index, &s->record.conf_state, s->document);
    ASSERT(err == ERR_OK || err == ERR_EXISTS); /* Another member's snapshot can overtake it. */
    raft_payload_unref(&s->document);
    wal_release_to(wal, index);
    LOG_INFO(&server->log, "saved snapshot to disk", log_u64("snapshot-index", index));
    retention__on_snapshot(server, index);
    s->last_index = MAX(s->last_index, index);
    move_to(s, SNAPSHOT_IDLE);
    versions_saved(server->tasks->versions, s->last_index);
    if (server->tasks->space->wal != WAL_SPACE_OK || wal_is_on_small_system(wal)) {
        purge__reclaim_after_release(server);
    }
    /* A snapshot that was demanded meanwhile must not wait for another entry, which may never come. */
    if (s->is_forced || server->machine->no_replay_index > s->last_index) {
        snapshotter_applied(server);
    }
}

static void save_run(struct job *job)
{
    struct snapshotter *s = CONTAINER_OF(job, struct snapshotter, save_job);
    s->document = machine_document_end(&s->copy);
    const struct snap snap = {
        .index = s->record.index,
        .term = s->record.term,
        .conf_state = s->record.conf_state,
        .data = raft_payload_slice(s->document),
    };
    s->save_err =
        snap_save(s->server->options.env->disk, config_snap_dir(s->server->config), &snap, &s->why);
}

static void on_saved(struct job *job)
{
    struct snapshotter *s = CONTAINER_OF(job, struct snapshotter, save_job);
    struct server *server = s->server;
    server_space_snapshot(server, s->save_err == ERR_NOSPACE, s->why.text);
    if (s->save_err == ERR_NOSPACE) {
        raft_payload_unref(&s->document);
        move_to(s, SNAPSHOT_NO_SPACE);
        return;
    }
    if (s->save_err != ERR_OK) {
        fatal("cannot save a snapshot: %s; %s, then restart", s->why.text,
              s->save_err == ERR_PERM ? "check the path" : "free disk space or repair the disk");
    }
    server_metrics_snap_saved(server->metrics, env_now_mono(server->options.env) - s->save_began);
    FAILPOINT(raftBeforeWALSaveSnaphot);
    move_to(s, SNAPSHOT_RECORDING);
    node_save_snapshot(server->node, &s->record, on_recorded, s);
}

static void on_copied(void *ctx)
{
    struct snapshotter *s = ctx;
    move_to(s, SNAPSHOT_SAVING);
    s->save_began = env_now_mono(s->server->options.env);
    s->save_job = (struct job){.run = save_run, .done = on_saved};
    executor_submit(s->server->options.env->pool, &s->save_job);
}

static void on_committed(void *ctx)
{
    struct snapshotter *s = ctx;
    move_to(s, SNAPSHOT_COPYING);
    machine_document_wait(s->server->machine, s->copy, on_copied, s);
    server__kick(s->server);
}

/* Fixes the contents of a snapshot: the state after entry `index`. */
static void prepare(struct snapshotter *s, raft_index index, raft_term term, bool is_forced)
{
    const struct server *server = s->server;
    ASSERT(!is_in_progress(s));
    ASSERT(s->copy == nullptr && s->document == nullptr);
    ASSERT(index > s->last_index);
    ASSERT(index <= server->machine->applied);
    LOG_INFO(&server->log, "triggering snapshot",
             log_hex("local-member-id", server->machine->member_id),
             log_u64("local-member-applied-index", server->machine->applied),
             log_u64("local-member-snapshot-index", s->last_index),
             log_u64("local-member-snapshot-count", server->config->snapshot_count),
             log_bool("snapshot-forced", is_forced));
    s->record = (struct wal_snapshot){
        .index = index,
        .term = term,
        .conf_state = server->machine->conf_state,
    };
    s->copy = machine_document_new(server->machine);
}

/* ---- when a snapshot is due ------------------------------------------------------------------ */

/* Returns true if the next snapshot must not wait for --snapshot-count. */
static bool is_urgent(const struct snapshotter *s)
{
    const struct server *server = s->server;
    const struct wal *wal = node_wal(server->node);
    /* A small file system fills up long before the limits on entries are reached. */
    bool crowds_disk = wal_is_on_small_system(wal) && wal_segment_count(wal) > 2;
    return s->is_forced || crowds_disk || server->machine->no_replay_index > s->last_index ||
           s->uncovered_bytes > MIN(server->memory.share, server->tasks->log_bytes_max);
}

void snapshotter_applied(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    const struct machine *machine = server->machine;
    ASSERT(machine->applied >= s->last_index);
    s->uncovered_bytes += retention__count_applied(server);
    uint64_t count = machine->applied - s->last_index;
    if (s->state != SNAPSHOT_IDLE || server->is_stopping || count == 0) {
        return;
    }
    bool is_forced = is_urgent(s);
    if (is_forced || count > server->config->snapshot_count) {
        prepare(s, machine->applied, machine->applied_term, is_forced);
        s->is_forced = false;
        s->uncovered_bytes = 0;
        move_to(s, SNAPSHOT_COMMITTING);
        backend_force_commit(machine->backend, on_committed, s);
    }
}

void snapshotter_force(struct snapshotter *s)
{
    s->is_forced = true;
}

bool snapshotter_drop_through(struct server *server, raft_index index)
{
    struct snapshotter *s = server->tasks->snapshotter;
    bool is_new = index > s->drop_index;
    s->drop_index = MAX(s->drop_index, index);
    return is_new;
}

/* Carries out snapshotter_drop_through(), with a snapshot first if none covers the entries. */
static void snapshotter_tick(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    if (s->drop_index <= retention__compacted_index(server) ||
        s->drop_index > server->machine->applied) {
        return;
    }
    if (s->drop_index <= s->last_index) {
        retention__drop_through(server, s->drop_index);
    } else if (!is_in_progress(s)) {
        s->is_forced = true;
        if (!server__is_applying(server) && !server__is_replacing(server)) {
            snapshotter_applied(server);
        }
    }
}

bool server__is_unchanged_since(const struct server *server, raft_index index)
{
    if (server->machine->v2_changed > index) {
        return false;
    }
    for (raft_index i = index + 1; i <= server->machine->applied; i++) {
        const struct raft_entry *entry;
        if (raft_entry_at(node_raft(server->node), i, &entry) != ERR_OK ||
            entry->type != RAFT_ENTRY_NORMAL) {
            return false;
        }
    }
    return true;
}

/* The WAL may hold the space that the database needs for its next commit, so this snapshot is of the last one. */
void snapshotter_make_room(struct snapshotter *s)
{
    struct server *server = s->server;
    raft_index index = backend_committed_index(server->machine->backend);
    raft_term term;
    if (!is_in_progress(s) && !server__is_replacing(server) && index > s->last_index &&
        index <= server->machine->applied && wal_segment_count(node_wal(server->node)) > 1 &&
        server__is_unchanged_since(server, index) &&
        raft_entry_term(node_raft(server->node), index, &term) == ERR_OK) {
        prepare(s, index, term, true);
        on_committed(s);
    } else if (s->state == SNAPSHOT_NO_SPACE) {
        move_to(s, SNAPSHOT_IDLE);
        snapshotter_applied(server);
    }
    purge__reclaim(server);
}

void snapshotter_give_up(struct snapshotter *s)
{
    if (s->state == SNAPSHOT_COMMITTING) {
        machine_document_free(&s->copy);
        move_to(s, SNAPSHOT_IDLE);
    }
}

void snapshotter_installed(struct snapshotter *s, raft_index index)
{
    ASSERT(index >= s->last_index);
    s->last_index = index;
    retention__reset(s->server, index);
    wal_release_to(node_wal(s->server->node), index);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void snapshotter_open(struct server *server, raft_index snapshot_index)
{
    struct snapshotter *s = BACKGROUND_NEW(server, struct snapshotter);
    s->server = server;
    s->last_index = snapshot_index;
    server->tasks->snapshotter = s;
    retention__reset(server, snapshot_index);
}

static bool snapshotter_is_stopped(struct server *server)
{
    return !is_in_progress(server->tasks->snapshotter);
}

static void snapshotter_close(struct server *server)
{
    const struct snapshotter *s = server->tasks->snapshotter;
    /* Outside a snapshot in progress, the snapshotter owns no memory. */
    ASSERT(s == nullptr || (!is_in_progress(s) && s->copy == nullptr && s->document == nullptr));
}

const struct background_task snapshot_task = {
    .tick = snapshotter_tick,
    .is_stopped = snapshotter_is_stopped,
    .close = snapshotter_close,
};
