/* Snapshots of the member: a .snap file, its record in the log, and the log made shorter.
 *
 * Every --snapshot-count entries, or earlier if they are large, in this order, each step only when the one before is durable:
 *
 *   1. the database is committed at least up to the snapshot's index
 *   2. the .snap file is written and synced (on the pool)
 *   3. its record is in the WAL
 *   4. raft forgets entries, but for the last --snapshot-catchup-entries and those that another
 *      member lacks, and the WAL lets go of segments that hold nothing newer
 *
 * A .snap file that does not fit on a full disk is made again later (server/background/space/space.c); until then
 * the log keeps everything. On a full disk a member does not wait for --snapshot-count: the log
 * may be most of what fills it.
 *
 * So a crash between any two leaves either an orphan file, which the next start removes, or a
 * record whose file is there. Old files and segments are purged every 30 seconds on the pool. */
#include "server/background/tasks.h"

#include "base/budget.h"
#include "base/failpoint.h"
#include "base/knob.h"
#include "base/planted.h"
#include "net/server/admission.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "storage/wal/wal_release.h"

#include <inttypes.h>

/* Bytes of entries that are kept for members which a snapshot is on its way to: without the entries
 * behind it they would need another one. */
#define KEPT_DELIVERED_MAX ((uint64_t)1 << 30)
/* This is the same limit for read replicas, and --max-memory-bytes lowers it. A replica that exceeds it
 * needs another snapshot. */
#define KEPT_REPLICA_MAX ((uint64_t)256 << 20)
/* Entries dropped from memory per iteration of the loop, in about 2 ms; the rest follow in the next. */
#define COMPACT_MAX KNOB(log_compaction_step, 50000)
/* Until a leader has applied this much, all payloads stay, so that new members of a small cluster need no snapshot. */
#define RELEASE_AFTER_BYTES KNOB(log_release_bytes, (uint64_t)4 << 20)

struct snapshotter {
    struct server *server;
    raft_index last_index;  /* of the newest snapshot */
    uint64_t kept_bytes;    /* of entries up to it that raft has still; only among others */
    raft_index compact_to;  /* the Raft log is being compacted up to here; 0: it is not */
    raft_index unwanted;    /* snapshotter_drop_through() */
    raft_index counted;     /* fresh_bytes has the entries up to here */
    uint64_t fresh_bytes;   /* entries behind the newest snapshot take so much */
    uint64_t applied_bytes; /* of all entries since the start */
    raft_index stored;      /* every member has had the log up to here */
    raft_index released;    /* the payloads up to here are freed */
    bool is_busy;
    bool is_committing; /* busy, and waits for the database */
    bool is_short;      /* the last one did not fit on the disk */
    bool is_forced;     /* the next one does not wait for --snapshot-count */

    /* The one being made. */
    struct wal_snapshot record;
    struct snap snap;
    struct machine_document *copy; /* until its text is made, on the pool: */
    struct raft_payload *document;
    mono_ns began;
    struct job save_job;
    enum err save_err;
    struct errbuf why;

    struct timer purge_timer;
    struct job purge_job;
    bool is_purging;
    bool is_purge_due;      /* once the WAL has unlocked the released segments */
    size_t keep_wals;       /* segments; 0: all */
    size_t purged;          /* segments */
    raft_index purge_index; /* applied when it began */
    struct errbuf purge_why;
    enum err purge_err;
};

/* ---- forgetting entries ---------------------------------------------------------------------- */

static uint64_t bytes_of(const struct raft *raft, raft_index after, raft_index to)
{
    uint64_t bytes = 0;
    for (raft_index i = after + 1; i <= to; i++) {
        const struct raft_entry *entry;
        if (raft_entry_at(raft, i, &entry) == ERR_OK) {
            bytes += sizeof(*entry) + raft_payload_slice(entry->payload).len;
        }
    }
    return bytes;
}

/* Up to which index every member has the log, as far as this one can tell: while one is away, any
 * of the others may have to lead it on. */
static raft_index held_by_all(const struct server *server, bool with_replicas)
{
    const struct raft *raft = node_raft(server->node);
    raft_index held = UINT64_MAX;
    for (size_t i = 0; server->is_leader && i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        if (with_replicas || !server__is_replica(server, peer.id)) {
            held = peer.match < held ? peer.match : held;
        }
    }
    for (size_t i = 0; !server->is_leader && i < server->connected.count; i++) {
        mono_ns since;
        raft_id id = server->connected.ids[i];
        if (!server__is_replica(server, id) && !peers_active_since(server->peers, id, &since)) {
            held = 0;
        }
    }
    return held;
}

/* Other members keep accepting writes, so rejecting this one's clients would not stop the log's growth. */
static uint64_t delivered_bytes_max(const struct server *server)
{
    return admission_is_short(server->options.admission)
               ? MIN(KEPT_DELIVERED_MAX, server->memory.log)
               : KEPT_DELIVERED_MAX;
}

/* The last entry to be forgotten, from `to` on, so that those up to `last` fit in `max` bytes. */
static raft_index forget_to(const struct server *server, raft_index to, raft_index last,
                            uint64_t max)
{
    uint64_t bytes = 0;
    for (raft_index i = last; max != UINT64_MAX && i > to; i--) {
        bytes += bytes_of(node_raft(server->node), i - 1, i);
        if (bytes > max) {
            return i;
        }
    }
    return to;
}

/* Drops the next slice of the entries up to `compact_to`, if there are any. */
static void compact_step(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    if (s->compact_to == 0) {
        return;
    }
    struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    raft_index to = MIN(s->compact_to, status.first_index + COMPACT_MAX);
    uint64_t bytes = s->kept_bytes == 0 ? 0 : bytes_of(raft, status.first_index - 1, to);
    if (raft_compact(raft, to) != ERR_OK) {
        s->compact_to = 0; /* already gone, or replaced by another member's snapshot */
        return;
    }
    s->kept_bytes -= MIN(bytes, s->kept_bytes);
    if (to < s->compact_to && !PLANTED(log_compacted_once)) {
        server__kick(server);
        return;
    }
    s->compact_to = 0;
    LOG_INFO(&server->log, "compacted Raft logs", log_u64("compact-index", to));
}

/* Returns the index of the last entry that the Raft log has dropped. */
static raft_index compacted_index(const struct server *server)
{
    struct raft_status status;
    raft_status(node_raft(server->node), &status);
    return status.first_index - 1;
}

static void compact_log(struct snapshotter *s)
{
    struct server *server = s->server;
    const struct raft *raft = node_raft(server->node);
    uint64_t keep = server->config->snapshot_catchup_entries;
    /* After a short absence entries are cheaper than a snapshot. */
    uint64_t kept_max = server->options.log_kept_bytes;
    kept_max = kept_max == 0 ? server->config->snapshot_catchup_bytes : kept_max;
    kept_max = MIN(kept_max, server->memory.log);
    raft_index to = s->record.index > keep ? s->record.index - keep : 1;
    to = forget_to(server, to, s->record.index, server->memory.log);
    /* Large entries are kept for catching up only while a member may lack them. */
    raft_index spare = MIN(forget_to(server, to, s->record.index, server->tasks->log_bytes_max / 2),
                           held_by_all(server, true));
    to = spare > to ? spare : to;
    if (!machine_is_alone(server->machine)) {
        s->kept_bytes += bytes_of(raft, s->last_index, s->record.index);
        raft_index held = held_by_all(server, s->kept_bytes <= kept_max);
        raft_index first = compacted_index(server);
        uint64_t held_bytes = s->kept_bytes;
        if (held_bytes > kept_max && held < to &&
            member_set_replica_count(server->machine->members) > 0) {
            /* A replica may have used up the limit, which must not cost a voter its entries. */
            held_bytes = bytes_of(raft, held > first ? held : first, s->record.index);
        }
        uint64_t replica_max = MIN(KEPT_REPLICA_MAX, server->memory.log);
        raft_index delivered = server__log_needed_after(server, to, s->kept_bytes <= replica_max);
        to = kept_max > 0 && held_bytes <= kept_max && held < to ? held : to;
        to = s->kept_bytes <= delivered_bytes_max(server) && delivered < to ? delivered : to;
    }
    if (to == 0 && server->machine->no_replay_index != 0) {
        to = 1; /* without the first entry, a new member gets a snapshot and replays nothing */
    }
    s->compact_to = to;
    compact_step(server);
}

raft_index snapshotter_stored_by_all(const struct server *server)
{
    return server->tasks->snapshotter->stored;
}

/* Each heartbeat replaces the value, so that of an old machine with a longer history cannot outlive it. */
void snapshotter_note_stored(struct server *server, const struct raft_message *message,
                             raft_index index)
{
    const struct raft *raft = node_raft(server->node);
    if (message->type == RAFT_MSG_HEARTBEAT && message->from == raft_leader(raft) &&
        message->term == raft_current_term(raft)) {
        server->tasks->snapshotter->stored = index;
    }
}

/* Only a member with a new or reverted disk could need an entry that all have stored, and it gets a snapshot instead. One
 * that is down holds `stored` back on all others, so whichever leads when it returns has what compact_log() keeps for it. */
static void release_stored(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    if (server->is_leader) {
        s->stored = s->applied_bytes > RELEASE_AFTER_BYTES
                        ? MIN(held_by_all(server, true), status.applied)
                        : 0;
    }
    raft_index from = s->released > status.first_index ? s->released : status.first_index;
    s->released = MIN(MIN(s->stored, from + COMPACT_MAX), MIN(s->counted, status.applied));
    uint64_t kept = raft_release(raft, MIN(s->released, s->last_index));
    s->kept_bytes -= MIN(kept, s->kept_bytes);
    raft_release(raft, s->released);
}

/* ---- purging --------------------------------------------------------------------------------- */

static void purge_run(struct job *job)
{
    struct snapshotter *s = CONTAINER_OF(job, struct snapshotter, purge_job);
    const struct config *config = s->server->config;
    struct disk *disk = s->server->options.env->disk;
    size_t removed;
    s->purge_err = ERR_OK;
    s->purged = 0;
    if (s->keep_wals > 0) {
        s->purge_err =
            wal_purge(disk, config_wal_dir(config), s->keep_wals, &s->purged, &s->purge_why);
    }
    if (s->purge_err == ERR_OK) {
        s->purge_err = snap_db_clean(disk, config_snap_dir(config), s->purge_index, &s->purge_why);
    }
    if (s->purge_err == ERR_OK && config->max_snapshots > 0) {
        s->purge_err = snap_purge(disk, config_snap_dir(config), config->max_snapshots, &removed,
                                  &s->purge_why);
    }
}

static void purge_done(struct job *job)
{
    struct snapshotter *s = CONTAINER_OF(job, struct snapshotter, purge_job);
    s->is_purging = false;
    if (s->purge_err != ERR_OK) {
        LOG_WARN(&s->server->log, "failed to purge old WAL or snapshot files",
                 log_error(s->purge_why.text));
    }
    if (s->purged > 0 && !s->server->is_stopping) {
        server_space_retry_wal(s->server); /* before others take the space */
    }
}

static void purge(struct snapshotter *s, size_t keep_wals)
{
    if (!s->is_purging) {
        s->is_purging = true;
        s->keep_wals = s->server->config->max_wals == 0 ? 0 : keep_wals;
        s->purge_index = s->server->machine->applied;
        s->purge_job = (struct job){.run = purge_run, .done = purge_done};
        executor_submit(s->server->options.env->pool, &s->purge_job);
    }
}

static void on_purge(struct timer *timer)
{
    struct snapshotter *s = CONTAINER_OF(timer, struct snapshotter, purge_timer);
    if (s->server->is_stopping) {
        return;
    }
    purge(s, s->server->config->max_wals);
    timer_start(s->server->loop, timer, loop_now(s->server->loop) + SERVER_PURGE_NS);
}

/* ---- making one ------------------------------------------------------------------------------ */

static void recorded(void *ctx)
{
    struct snapshotter *s = ctx;
    struct server *server = s->server;
    struct raft *raft = node_raft(server->node);
    enum err err = raft_create_snapshot(raft, s->record.index, &s->record.conf_state, s->document);
    ASSERT(err == ERR_OK || err == ERR_EXISTS); /* another member's state has overtaken it */
    raft_payload_unref(&s->document);
    wal_release_to(node_wal(server->node), s->record.index);
    LOG_INFO(&server->log, "saved snapshot to disk", log_u64("snapshot-index", s->record.index));
    compact_log(s);
    s->last_index = s->record.index > s->last_index ? s->record.index : s->last_index;
    s->is_busy = false;
    versions_saved(server->tasks->versions, s->last_index);
    if (server->tasks->space->wal != WAL_SPACE_OK ||
        wal_is_on_small_system(node_wal(server->node))) {
        s->is_purge_due = true;
    }
    if (s->is_forced ||
        server->machine->no_replay_index >
            s->last_index) { /* since this one was begun; perhaps no further entry comes */
        snapshotter_applied(s->server);
    }
}

static void save_run(struct job *job)
{
    struct snapshotter *s = CONTAINER_OF(job, struct snapshotter, save_job);
    s->document = machine_document_end(&s->copy);
    s->snap.data = raft_payload_slice(s->document);
    s->save_err = snap_save(s->server->options.env->disk, config_snap_dir(s->server->config),
                            &s->snap, &s->why);
}

static void save_done(struct job *job)
{
    struct snapshotter *s = CONTAINER_OF(job, struct snapshotter, save_job);
    s->is_short = s->save_err == ERR_NOSPACE;
    server_space_snapshot(s->server, s->is_short, s->why.text);
    if (s->is_short) { /* nothing of it is left; the log is kept as long as there is none */
        s->is_busy = false;
        raft_payload_unref(&s->document);
        return;
    }
    if (s->save_err != ERR_OK) {
        fatal("cannot save a snapshot: %s; %s, then restart", s->why.text,
              s->save_err == ERR_PERM ? "check the path" : "free disk space or repair the disk");
    }
    server_metrics_snap_saved(s->server->metrics, env_now_mono(s->server->options.env) - s->began);
    FAILPOINT(raftBeforeWALSaveSnaphot);
    node_save_snapshot(s->server->node, &s->record, recorded, s);
}

static void copied(void *ctx)
{
    struct snapshotter *s = ctx;
    s->began = env_now_mono(s->server->options.env);
    s->save_job = (struct job){.run = save_run, .done = save_done};
    executor_submit(s->server->options.env->pool, &s->save_job);
}

static void committed(void *ctx)
{
    struct snapshotter *s = ctx;
    ASSERT(s->is_busy);
    s->is_committing = false;
    machine_document_wait(s->server->machine, s->copy, copied, s);
    server__kick(s->server);
}

/* Prepares a snapshot of the state after entry `index`. */
static void prepare(struct snapshotter *s, raft_index index, raft_term term, bool is_forced)
{
    const struct server *server = s->server;
    ASSERT(!s->is_busy);
    ASSERT(index > s->last_index);
    ASSERT(index <= server->machine->applied);
    LOG_INFO(&server->log, "triggering snapshot",
             log_hex("local-member-id", server->machine->member_id),
             log_u64("local-member-applied-index", server->machine->applied),
             log_u64("local-member-snapshot-index", s->last_index),
             log_u64("local-member-snapshot-count", server->config->snapshot_count),
             log_bool("snapshot-forced", is_forced));
    s->is_busy = true;
    s->record = (struct wal_snapshot){
        .index = index,
        .term = term,
        .conf_state = server->machine->conf_state,
    };
    s->copy = machine_document_new(server->machine);
    s->snap = (struct snap){
        .index = s->record.index,
        .term = s->record.term,
        .conf_state = s->record.conf_state,
    };
}

/* Whether entries behind the newest snapshot take more memory than they may. */
static bool is_heavy(struct snapshotter *s)
{
    uint64_t max = MIN(s->server->memory.share, s->server->tasks->log_bytes_max);
    raft_index applied = s->server->machine->applied;
    uint64_t bytes = bytes_of(node_raft(s->server->node), s->counted, applied);
    s->fresh_bytes += bytes;
    s->applied_bytes += bytes;
    s->counted = applied;
    return s->fresh_bytes > max;
}

/* A small file system fills up long before the limits on entries are reached. */
static bool crowds_disk(const struct server *server)
{
    const struct wal *wal = node_wal(server->node);
    return wal_is_on_small_system(wal) && wal_segment_count(wal) > 2;
}

void snapshotter_applied(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    const struct machine *machine = server->machine;
    ASSERT(machine->applied >= s->last_index);
    uint64_t count = machine->applied - s->last_index;
    bool is_forced = is_heavy(s) || crowds_disk(server) || s->is_forced ||
                     machine->no_replay_index > s->last_index;
    if (!s->is_busy && !s->is_short && !server->is_stopping &&
        (count > server->config->snapshot_count || (is_forced && count > 0))) {
        prepare(s, machine->applied, machine->applied_term, is_forced);
        s->is_forced = false;
        s->fresh_bytes = 0;
        s->is_committing = true;
        backend_force_commit(machine->backend, committed, s);
    }
}

void snapshotter_force(struct snapshotter *s)
{
    s->is_forced = true;
}

bool snapshotter_drop_through(struct server *server, raft_index index)
{
    struct snapshotter *s = server->tasks->snapshotter;
    bool is_new = index > s->unwanted;
    s->unwanted = is_new ? index : s->unwanted;
    return is_new;
}

static void snapshots_turn(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    compact_step(server);
    if (s->is_purge_due && !s->is_purging && !server->is_stopping &&
        !wal_is_releasing(node_wal(server->node))) {
        s->is_purge_due = false;
        purge(s, 1);
    }
}

static void snapshots_tick(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    release_stored(server);
    if (s->unwanted <= compacted_index(server) || s->unwanted > server->machine->applied) {
        return;
    }
    if (s->unwanted <= s->last_index) {
        s->compact_to = s->unwanted > s->compact_to ? s->unwanted : s->compact_to;
        compact_step(server);
    } else if (!s->is_busy) {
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

/* The database may not be able to commit what waits, for lack of the space that the log takes: so
 * the snapshot is of what it has. */
void snapshotter_make_room(struct snapshotter *s)
{
    const struct server *server = s->server;
    raft_index index = backend_committed_index(server->machine->backend);
    raft_term term;
    if (!s->is_busy && !server__is_replacing(server) && index > s->last_index &&
        index <= server->machine->applied && wal_segment_count(node_wal(server->node)) > 1 &&
        server__is_unchanged_since(server, index) &&
        raft_entry_term(node_raft(server->node), index, &term) == ERR_OK) {
        prepare(s, index, term, true);
        committed(s);
    } else if (!s->is_busy && s->is_short) {
        s->is_short = false;
        snapshotter_applied(s->server);
    }
    purge(s, 1);
}

void snapshotter_give_up(struct snapshotter *s)
{
    if (s->is_committing) {
        s->is_committing = false;
        s->is_busy = false;
        machine_document_free(&s->copy);
    }
}

void snapshotter_installed(struct snapshotter *s, raft_index index)
{
    ASSERT(index >= s->last_index);
    s->last_index = s->counted = index;
    s->kept_bytes = 0;
    wal_release_to(node_wal(s->server->node), index);
}

static bool is_stopped(struct server *server)
{
    return !server->tasks->snapshotter->is_busy && !server->tasks->snapshotter->is_purging;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void snapshotter_open(struct server *server, raft_index snapshot_index)
{
    struct snapshotter *s = BACKGROUND_NEW(server, struct snapshotter);
    s->server = server;
    s->last_index = s->counted = snapshot_index;
    timer_init(&s->purge_timer, on_purge);
    timer_start(server->loop, &s->purge_timer, loop_now(server->loop) + SERVER_PURGE_NS);
    server->tasks->snapshotter = s;
}

static void snapshots_close(struct server *server)
{
    struct snapshotter *s = server->tasks->snapshotter;
    if (s == NULL) {
        return;
    }
    ASSERT(is_stopped(server));
    timer_stop(server->loop, &s->purge_timer);
    machine_document_free(&s->copy);
    raft_payload_unref(&s->document);
}

const struct background_task snapshot_task = {.tick = snapshots_tick,
                                              .turn = snapshots_turn,
                                              .is_stopped = is_stopped,
                                              .close = snapshots_close};
