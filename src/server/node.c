#include "server/node.h"

#include "base/budget.h"
#include "base/failpoint.h"
#include "base/knob.h"
#include "base/mem.h"
#include "base/planted.h"
#include "server/proposer.h"

/* A write is not stalled while it may still be going at 4 MB/s: a fifth of a slow disk, which the
 * WAL shares with the database. */
#define WRITE_NS_PER_BYTE KNOB(wal_ns_per_byte, 250)
/* A write is late after this time, which is twice what etcd recommends for 99% of them. */
#define LATE_NS KNOB(wal_late_ns, 20 * NS_PER_MS)
/* Memory of a waiting entry besides its data: in the log, in its slot, and the payload's header. */
#define ENTRY_BYTES 100
/* A member whose last response is this many ticks older than another's may be down, and is not chosen
 * as the successor. Members that respond to every heartbeat differ by at most one. */
#define SILENT_TICKS 2

/* A ready on its way through the disk.
 *
 * raft hears of completions in the order of the readys, and a completion vouches for everything
 * handed out before it. So a ready with nothing to wait for still waits behind one whose sync is
 * in flight: telling raft of it at once would acknowledge entries that are not durable, which is
 * how etcd lost writes of single-member clusters (etcd issue 14370). */
struct slot {
    struct list link; /* in flight, oldest first; or free */
    struct node *node;
    struct raft_ready ready;
    struct wal_write write;
    struct wal_snapshot record; /* of ready.snapshot */
    struct wal_write snapshot_write;
    bool waits;      /* for node->installing to go to the log first */
    bool is_written; /* its own part is done */
    mono_ns began;
    uint64_t payload_bytes;
};

struct node {
    struct node_options options;
    struct raft *raft;
    raft_id id;
    struct wal *wal;
    struct hook step_hook;
    struct hook persist_hook;
    struct timer tick;
    bool is_stopping;
    bool is_held;
    struct list in_flight;   /* slots that raft has not been told of */
    struct slot *installing; /* has another member's state; NULL: there is none */
    struct list free_slots;
    mono_ns written_at; /* when the WAL last finished a write */

    bool was_late;           /* That write took LATE_NS or more. */
    struct timer late_timer; /* It wakes the loop when the oldest write becomes late. */
    uint64_t backlog_bytes;
    raft_index handed; /* the last entry that was given to the `apply` hook */
    raft_index stored; /* raft_stored_index(), or a snapshot whose record is durable */
    raft_index storable;

    struct proposer *proposer;

    struct wal_write snapshot_write;
    void (*snapshot_done)(void *ctx);
    void *snapshot_ctx;
};

/* ---- a late disk ----------------------------------------------------------------------------- */

static void update_storable(struct node *node)
{
    raft_index stored = raft_stored_index(node->raft);
    node->stored = stored > node->stored ? stored : node->stored;
    raft_index storable =
        node->handed > node->stored && !PLANTED(database_ahead) ? node->stored : UINT64_MAX;
    if (storable != node->storable) {
        node->storable = storable;
        node->options.hooks.storable(node->options.hooks.ctx);
    }
}

static void on_late(struct timer *)
{
    /* on_persist() follows */
}

/* Arms the timer if the disk may become late without another event. */
static enum raft_disk watch_disk(struct node *node)
{
    const struct node_hooks *hooks = &node->options.hooks;
    if (list_empty(&node->in_flight) || node->installing != NULL || wal_is_rationed(node->wal) ||
        hooks->may_apply_ahead == NULL || !hooks->may_apply_ahead(hooks->ctx)) {
        timer_stop(node->options.loop, &node->late_timer);
        return RAFT_DISK_PROMPT;
    }
    mono_ns late_at = CONTAINER_OF(node->in_flight.next, struct slot, link)->began + LATE_NS;
    if (node->was_late || loop_now(node->options.loop) >= late_at) {
        return node->backlog_bytes < node_backlog_bytes_max(node) || PLANTED(backlog_unbounded)
                   ? RAFT_DISK_LATE
                   : RAFT_DISK_BACKLOGGED;
    }
    if (!timer_running(&node->late_timer)) {
        timer_start(node->options.loop, &node->late_timer, late_at);
    }
    return RAFT_DISK_PROMPT;
}

raft_index node_storable(const struct node *node)
{
    return node->storable;
}

/* The backlog is written at once, so it must not fill a small file system. */
uint64_t node_backlog_bytes_max(const struct node *node)
{
    uint64_t max = node->options.backlog_bytes_max;
    max = max == 0 ? NODE_BACKLOG_BYTES_MAX : max;
    return wal_is_on_small_system(node->wal) ? MIN(max, wal_segment_bytes(node->wal) / 2)
                                             : KNOB(wal_backlog_bytes, max);
}

uint64_t node_backlog_bytes(const struct node *node)
{
    return node->backlog_bytes;
}

/* ---- slots --------------------------------------------------------------------------------- */

static struct slot *slot_get(struct node *node)
{
    struct list *link = list_pop(&node->free_slots);
    if (link != NULL) {
        return CONTAINER_OF(link, struct slot, link);
    }
    struct slot *slot = NEW(struct slot);
    list_init(&slot->link);
    slot->node = node;
    return slot;
}

static uint64_t payload_bytes_of(const struct raft_ready *ready)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < ready->entry_count; i++) {
        bytes += raft_payload_slice(ready->entries[i].payload).len;
    }
    return bytes;
}

static uint64_t backlog_of(const struct slot *slot)
{
    return slot->payload_bytes + slot->ready.entry_count * ENTRY_BYTES;
}

static void slot_put(struct slot *slot)
{
    raft_ready_reset(&slot->ready);
    list_add_head(&slot->node->free_slots, &slot->link);
}

/* Does the next acknowledgement say all that this one says? A refusal does not, nor does the answer to
 * a late message, which names a lower index: the leader would learn of the higher one only with the
 * next heartbeat. */
static bool is_covered(const struct raft_message *ack, const struct raft_message *next)
{
    return ack->type == RAFT_MSG_APP_RESP && next->type == RAFT_MSG_APP_RESP &&
           ack->to == next->to && ack->term == next->term && !ack->reject && !next->reject &&
           ack->index <= next->index;
}

/* Sends the messages that had to wait for the disk. Those to this member itself are handled by
 * raft. */
static void send_promises(struct node *node, const struct raft_ready *ready)
{
    for (size_t i = 0; i < ready->after_count; i++) {
        const struct raft_message *message = &ready->after[i];
        bool is_last = i + 1 == ready->after_count;
        if (message->to != node->id && (is_last || !is_covered(message, message + 1))) {
            node->options.hooks.send(node->options.hooks.ctx, message, 1);
        }
    }
}

/* Tells raft of the slots that are done, as far as none before them is not. */
static void complete(struct node *node)
{
    LIST_FOR_EACH (&node->in_flight, link) {
        struct slot *slot = CONTAINER_OF(link, struct slot, link);
        if (!slot->is_written) {
            return;
        }
        raft_persisted(node->raft, &slot->ready);
        update_storable(node);
        FAILPOINT_IF(raft_leader(node->raft) != node->id, raftBeforeFollowerSend);
        send_promises(node, &slot->ready);
        list_del(&slot->link);
        slot_put(slot);
    }
}

static void written(struct wal_write *write)
{
    struct slot *slot = CONTAINER_OF(write, struct slot, write);
    const struct node_hooks *hooks = &slot->node->options.hooks;
    slot->node->written_at = loop_now(slot->node->options.loop);
    slot->node->was_late = slot->node->written_at - slot->began >= LATE_NS;
    slot->node->backlog_bytes -= backlog_of(slot);
    if (slot->ready.snapshot != NULL) {
        slot->node->stored = slot->ready.snapshot->index;
        update_storable(slot->node);
        hooks->install_snapshot(hooks->ctx, slot->ready.snapshot);
        return;
    }
    if (hooks->written != NULL) {
        hooks->written(hooks->ctx, slot->ready.entries, slot->ready.entry_count, slot->began);
    }
    slot->is_written = true;
    complete(slot->node);
}

static void recorded(struct wal_write *)
{
    /* written() follows */
}

/* The file of its snapshot comes first, and what later readys have to write waits behind it.
 *
 * The record counts by the hard state behind it, so both go before the entries: where a power cut
 * leaves entries alone, they would follow a hole. */
static void persist_snapshot(struct node *node, struct slot *slot)
{
    const struct raft_snapshot *snapshot = slot->ready.snapshot;
    ASSERT(node->installing == NULL); /* node_step() takes no second one */
    node->installing = slot;
    slot->waits = true;
    slot->record = (struct wal_snapshot){
        .index = snapshot->index, .term = snapshot->term, .conf_state = snapshot->conf_state};
    slot->snapshot_write = (struct wal_write){
        .snapshot = &slot->record,
        .has_hard_state = true,
        .hard_state = slot->ready.hard_state,
        .must_sync = true,
        .done = recorded,
    };
    slot->snapshot_write.hard_state.commit = snapshot->index;
    node->options.hooks.save_snapshot(node->options.hooks.ctx, snapshot);
}

void node_snapshot_saved(struct node *node)
{
    bool is_behind = false;
    ASSERT(node->installing != NULL);
    ASSERT(node->installing->waits);
    LIST_FOR_EACH (&node->in_flight, link) {
        struct slot *slot = CONTAINER_OF(link, struct slot, link);
        if (slot == node->installing || (is_behind && slot->waits)) {
            is_behind = true;
            slot->waits = false;
            if (slot == node->installing && !PLANTED(snapshot_unrecorded)) {
                wal_append(node->wal, &slot->snapshot_write);
            }
            wal_append(node->wal, &slot->write);
        }
    }
}

void node_snapshot_installed(struct node *node)
{
    ASSERT(node->installing != NULL);
    ASSERT(!node->installing->waits); /* its record is in the log */
    node->installing->is_written = true;
    node->installing = NULL;
    node->written_at = loop_now(node->options.loop);
    complete(node);
}

/* Hands the ready's writes to the WAL.
 *
 * Entries of a lone voter are committed by the write that brings them, and the hard state in that
 * write says so, as etcd 3.4's does: `etcdctl backup` reads the log of a running member, and leaves
 * out what is not committed.
 *
 * Any other commit index that moved alone is written with the next append: losing it costs a
 * restarted member a little replay. Such a ready vouches for nothing: the entries before it are
 * those of the writes that carry them. What it promises to others rests on those, too, so it makes
 * no trip through the log's thread. Raft sets `must_sync` if the index commits a membership change. */
static void persist(struct node *node, struct slot *slot)
{
    struct raft_ready *ready = &slot->ready;
    list_add_tail(&node->in_flight, &slot->link);
    slot->waits = false;
    slot->is_written = ready->entry_count == 0 && !ready->must_sync;
    if (slot->is_written) {
        ready->persist.index = 0;
        if (ready->has_hard_state) {
            wal_defer_state(node->wal, &ready->hard_state);
        }
        return;
    }
    slot->began = loop_now(node->options.loop);
    slot->payload_bytes = payload_bytes_of(ready);
    node->backlog_bytes += backlog_of(slot);
    slot->write = (struct wal_write){
        .entries = ready->entries,
        .entry_count = ready->entry_count,
        .has_hard_state = ready->has_hard_state,
        .hard_state = ready->hard_state,
        .must_sync = ready->must_sync,
        .done = written,
    };
    if (raft_decides_alone(node->raft)) {
        struct raft_status status;
        raft_status(node->raft, &status);
        slot->write.has_hard_state = true;
        slot->write.hard_state.commit = status.last_index;
    }
    if (ready->snapshot != NULL) {
        persist_snapshot(node, slot);
        return;
    }
    slot->waits = node->installing != NULL && node->installing->waits;
    if (!slot->waits) {
        wal_append(node->wal, &slot->write);
    }
}

/* ---- phases -------------------------------------------------------------------------------- */

/* The order of the indexes. `usable` equals `stable` unless the disk is late; it then ends only before a membership change
 * that waits for the disk. A snapshot that replaces the log makes both 0. */
static void node_check(const struct node *node)
{
    struct raft_status raft;
    raft_status(node->raft, &raft);
    SLOW_ASSERT(raft.stable <= raft.last_index && raft.usable <= raft.last_index);
    SLOW_ASSERT(node->stored <= raft.stable || raft.stable == 0);
    SLOW_ASSERT(node->stored <= raft.hard_state.commit && node->handed <= raft.hard_state.commit);
    SLOW_ASSERT(raft.applied <= node->handed || raft.applied <= node->stored);
    /* The database gets no entry that the WAL lacks. */
    SLOW_ASSERT(node->handed <= node->stored || node->storable == node->stored ||
                PLANTED(database_ahead));
}

static void drive(struct node *node)
{
    raft_set_disk(node->raft, watch_disk(node));
    while (raft_has_ready(node->raft)) {
        struct slot *slot = slot_get(node);
        struct raft_ready *ready = &slot->ready;
        raft_ready(node->raft, ready);
        if (ready->has_soft_state) {
            node->options.hooks.changed(node->options.hooks.ctx, &ready->soft_state);
            proposer_changed(node->proposer);
        }
        FAILPOINT_IF(raft_leader(node->raft) == node->id, raftBeforeLeaderSend);
        if (ready->message_count > 0) {
            node->options.hooks.send(node->options.hooks.ctx, ready->messages,
                                     ready->message_count);
        }
        bool needs_persist = raft_ready_needs_persist(ready);
        if (needs_persist) {
            persist(node, slot);
        }
        if (ready->committed_count > 0) {
            node->handed = ready->committed[ready->committed_count - 1].index;
        }
        update_storable(node);
        if (ready->committed_count > 0) {
            raft_index applied = node->options.hooks.apply(
                node->options.hooks.ctx, ready->committed, ready->committed_count);
            node_applied(node, applied);
        }
        for (size_t i = 0; i < ready->read_count; i++) {
            node->options.hooks.read_index(node->options.hooks.ctx, ready->reads[i].index,
                                           ready->reads[i].context);
        }
        if (!needs_persist) {
            slot_put(slot);
        }
        complete(node);
        raft_set_disk(node->raft, watch_disk(node));
        node_check(node);
    }
}

static void on_step(struct hook *hook)
{
    struct node *node = CONTAINER_OF(hook, struct node, step_hook);
    (void)proposer_serve(node->proposer);
}

static void on_persist(struct hook *hook)
{
    struct node *node = CONTAINER_OF(hook, struct node, persist_hook);
    if (node->is_held) {
        return;
    }
    drive(node);
    /* Leadership or room came in this very turn: what waited for it need not wait for the next. */
    while (!node->is_stopping && proposer_serve(node->proposer)) {
        drive(node);
    }
}

/* A member whose entries have waited for the disk as long as an election takes does not campaign.
 * That rule hides requests for votes which leave before those entries are durable, so the planted
 * bug of that kind suspends it. */
static bool may_campaign_early(const struct node *node)
{
    const struct slot *oldest = CONTAINER_OF(node->in_flight.next, struct slot, link);
    return PLANTED(log_not_durable) && !list_empty(&node->in_flight) &&
           oldest->ready.entry_count > 0;
}

static bool is_stalled(const struct node *node)
{
    return node_stalled_ns(node) > 0 && !may_campaign_early(node);
}

static void tick(struct node *node)
{
    bool may_campaign = !node->is_held && !is_stalled(node);
    if (may_campaign || raft_get_state(node->raft) == RAFT_LEADER) {
        raft_tick(node->raft);
    }
}

static void on_tick(struct timer *timer)
{
    struct node *node = CONTAINER_OF(timer, struct node, tick);
    tick(node);
    proposer_tick(node->proposer);
    /* A process that was stopped for a while does not make up for the ticks it missed: they would
     * come in one burst and look like an election timeout. */
    mono_ns next = timer->deadline + node->options.tick_ms * NS_PER_MS;
    mono_ns now = loop_now(node->options.loop);
    timer_start(node->options.loop, timer, next > now ? next : now);
}

/* ---- life cycle ---------------------------------------------------------------------------- */

struct node *node_new(const struct node_options *options)
{
    ASSERT(options->raft != NULL);
    ASSERT(options->wal != NULL);
    ASSERT(options->tick_ms > 0);
    struct node *node = NEW(struct node);
    node->options = *options;
    node->is_held = options->is_held;
    node->raft = options->raft;
    struct raft_status status;
    raft_status(node->raft, &status);
    node->id = status.id;
    node->wal = options->wal;
    node->proposer = proposer_new(&node->options, node->id);
    list_init(&node->free_slots);
    list_init(&node->in_flight);
    loop_hook_add(options->loop, LOOP_STEP, &node->step_hook, on_step);
    loop_hook_add(options->loop, LOOP_PERSIST, &node->persist_hook, on_persist);
    node->storable = UINT64_MAX;
    timer_init(&node->late_timer, on_late);
    timer_init(&node->tick, on_tick);
    timer_start(options->loop, &node->tick, loop_now(options->loop) + options->tick_ms * NS_PER_MS);
    return node;
}

void node_stop(struct node *node)
{
    node->is_stopping = true;
    timer_stop(node->options.loop, &node->tick);
    proposer_stop(node->proposer);
}

bool node_is_idle(const struct node *node)
{
    return list_empty(&node->in_flight) && node->snapshot_done == NULL && wal_is_idle(node->wal);
}

void node_release(struct node *node)
{
    node->is_held = false;
}

void node_advance(struct node *node, uint32_t ticks)
{
    for (uint32_t i = 0; i < ticks; i++) {
        tick(node);
    }
}

/* The WAL writes all that has queued as one batch, which starts when the previous one ends. */
uint64_t node_stalled_ns(const struct node *node)
{
    if (node->options.stall_ns == 0 || list_empty(&node->in_flight) || node->installing != NULL) {
        return 0; /* another member's state takes the time that it takes */
    }
    const struct slot *oldest = CONTAINER_OF(node->in_flight.next, struct slot, link);
    mono_ns started = oldest->began > node->written_at ? oldest->began : node->written_at;
    uint64_t took_ns =
        loop_now(node->options.loop) - (PLANTED(busy_is_hung) ? oldest->began : started);
    uint64_t allowed_ns = node->options.stall_ns;
    if (oldest->is_written || took_ns < allowed_ns) {
        return 0;
    }
    LIST_FOR_EACH (&node->in_flight, link) {
        const struct slot *slot = CONTAINER_OF(link, struct slot, link);
        if (!slot->is_written && slot->began <= started) {
            allowed_ns += slot->payload_bytes * WRITE_NS_PER_BYTE;
        }
    }
    return took_ns >= allowed_ns ? took_ns : 0;
}

void node_free(struct node **node)
{
    struct node *n = *node;
    if (n == NULL) {
        return;
    }
    if (!n->is_stopping) {
        node_stop(n);
    }
    ASSERT(node_is_idle(n));
    timer_stop(n->options.loop, &n->late_timer);
    loop_hook_remove(&n->step_hook);
    loop_hook_remove(&n->persist_hook);
    for (struct list *link = list_pop(&n->free_slots); link != NULL;
         link = list_pop(&n->free_slots)) {
        struct slot *slot = CONTAINER_OF(link, struct slot, link);
        raft_ready_fini(&slot->ready);
        mem_free(slot);
    }
    wal_close(&n->wal);
    raft_free(&n->raft);
    proposer_free(&n->proposer);
    mem_free(n);
    *node = NULL;
}

/* ---- operations ---------------------------------------------------------------------------- */

void node_propose(struct node *node, struct raft_payload *payload, bool is_wanted)
{
    proposer_add(node->proposer, (struct proposal){.payload = payload, .has_request = is_wanted});
}

void node_propose_request(struct node *node, struct raft_payload *payload, struct flow flow)
{
    proposer_add(node->proposer,
                 (struct proposal){
                     .payload = payload, .has_request = true, .member = node->id, .flow = flow});
}

void node_propose_again(struct node *node, struct raft_payload *payload, struct flow flow,
                        mono_ns started)
{
    mono_ns now = loop_now(node->options.loop);
    proposer_add(node->proposer, (struct proposal){.payload = payload,
                                                   .has_request = true,
                                                   .is_returned = true,
                                                   .member = node->id,
                                                   .flow = flow,
                                                   .queued_at = started < now ? started : now});
}

void node_propose_leading(struct node *node, struct raft_payload *payload, raft_term term)
{
    ASSERT(term != 0);
    proposer_add(node->proposer, (struct proposal){.payload = payload, .term = term});
}

bool node_takes_change(const struct node *node)
{
    return !node->is_held && proposer_takes_change(node->proposer);
}

void node_propose_change(struct node *node, struct raft_payload *payload)
{
    proposer_propose_change(node->proposer, payload);
}

void node_settled(struct node *node, uint64_t position)
{
    proposer_settled(node->proposer, position);
}

void node_charge(struct node *node, struct flow flow, uint64_t cost)
{
    proposer_charge(node->proposer, flow, cost);
}

FALLIBLE node_step(struct node *node, const struct raft_message *message)
{
    if (node->is_stopping || node->is_held) {
        return ERR_CLOSED;
    }
    if (message->type == RAFT_MSG_SNAP && node->installing != NULL) {
        return ERR_AGAIN;
    }
    if (message->type == RAFT_MSG_TIMEOUT_NOW && is_stalled(node)) {
        return ERR_AGAIN; /* it is to lead, and cannot */
    }
    if (message->type == RAFT_MSG_APP) {
        proposer_replicated(node->proposer, message);
    }
    return message->type == RAFT_MSG_PROP ? proposer_step(node->proposer, message)
                                          : raft_step(node->raft, message);
}

void node_read_index(struct node *node, struct slice context)
{
    if (!node->is_stopping) {
        raft_read_index(node->raft, context);
    }
}

void node_applied(struct node *node, raft_index index)
{
    proposer_applied(node->proposer, index);
}

static void snapshot_saved(struct wal_write *write)
{
    struct node *node = CONTAINER_OF(write, struct node, snapshot_write);
    void (*done)(void *ctx) = node->snapshot_done;
    node->snapshot_done = NULL;
    done(node->snapshot_ctx);
}

void node_save_snapshot(struct node *node, const struct wal_snapshot *snapshot,
                        void (*done)(void *ctx), void *ctx)
{
    ASSERT(done != NULL);
    ASSERT(node->snapshot_done == NULL);
    node->snapshot_done = done;
    node->snapshot_ctx = ctx;
    node->snapshot_write = (struct wal_write){
        .snapshot = snapshot,
        .must_sync = true,
        .done = snapshot_saved,
    };
    wal_append(node->wal, &node->snapshot_write);
}

static bool may_succeed(const struct node *node, const struct raft_peer_status *peer)
{
    const struct node_hooks *hooks = &node->options.hooks;
    return peer->id != node->id && !peer->is_learner && peer->freshness > 0 &&
           (hooks->reaches == NULL || hooks->reaches(hooks->ctx, peer->id));
}

raft_id node_successor(const struct node *node)
{
    const struct node_hooks *hooks = &node->options.hooks;
    struct raft_peer_status best = {0};
    uint64_t best_rank = 0;
    struct raft_peer_status peer;
    uint32_t freshest = 0;
    if (raft_get_state(node->raft) != RAFT_LEADER) {
        return RAFT_NONE;
    }
    for (size_t i = 0; i < raft_peer_count(node->raft); i++) {
        raft_peer(node->raft, i, &peer);
        if (may_succeed(node, &peer) && peer.freshness > freshest) {
            freshest = peer.freshness;
        }
    }
    for (size_t i = 0; i < raft_peer_count(node->raft); i++) {
        raft_peer(node->raft, i, &peer);
        uint64_t rank = hooks->rank == NULL ? 0 : hooks->rank(hooks->ctx, peer.id);
        bool is_better = rank > best_rank || (rank == best_rank && peer.match > best.match);
        if (may_succeed(node, &peer) && peer.freshness + SILENT_TICKS > freshest &&
            (best.id == RAFT_NONE || is_better)) {
            best = peer;
            best_rank = rank;
        }
    }
    return best.id;
}

mono_ns node_next_tick(const struct node *node)
{
    mono_ns now = loop_now(node->options.loop);
    mono_ns due = node->tick.deadline;
    return due > now ? due : now + node->options.tick_ms * NS_PER_MS;
}

struct raft *node_raft(struct node *node)
{
    return node->raft;
}

struct wal *node_wal(struct node *node)
{
    return node->wal;
}

size_t node_pending(const struct node *node)
{
    return proposer_pending(node->proposer);
}

struct node_stats node_stats(const struct node *node)
{
    return proposer_stats(node->proposer);
}
