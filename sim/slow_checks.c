/* The requirements of a slow but healthy seed. This file checks the members, and clients the rest.
 *
 *   availability  no request fails, and the term never changes
 *   leases        one that is renewed never expires; any other does within the latency bound below
 *   memory, file  unapplied entries, pending writes, the Raft log, the heap and the database file
 *                 stay within bounds that do not grow with time
 *   catch-up      a restarted follower gets at most one snapshot, and 1.2 times the bytes it lacks
 *   isolation     whatever a slow client or follower does, other requests take at most a second,
 *                 plus five round trips and commits, plus the time to drain a burst
 *
 * The heap bound includes 12 MiB that do not scale, so it catches only gross growth; the bounds of
 * the queues are tight. */
#include "slow_priv.h"

#define ENTRY_OVERHEAD_BYTES 30
/* Heartbeats, the read indexes in them, and the headers of empty appends. */
#define CONTROL_BYTES_PER_SECOND (5 * KIB)
/* Duplicates may still be queued when a follower has caught up. */
#define DRAIN_NS (300 * NS_PER_MS)
/* What does not scale: an idle member's 3 MiB, and the buffers of connections and of file copies. */
#define HEAP_BASE_BYTES (12 * KIB * KIB)

static struct raft_status status_of(const struct slow *slow, unsigned member)
{
    struct raft_status status;
    raft_status(node_raft(slow_server(slow, member)->node), &status);
    return status;
}

static struct backend_stats backend_of(const struct slow *slow, unsigned member)
{
    struct backend_stats stats;
    backend_stats(slow_server(slow, member)->machine->backend, &stats);
    return stats;
}

static void expect_at_most(struct slow *slow, unsigned member, const char *what, uint64_t value,
                           uint64_t max)
{
    if (value > max) {
        verdict_fail(slow->world->verdict, "m%u has %llu %s; the bound is %llu", member + 1,
                     (unsigned long long)value, what, (unsigned long long)max);
    }
}

/* ---- the leader's log ------------------------------------------------------------------------ */

static uint64_t bytes_up_to(const struct slow *slow, raft_index index)
{
    uint64_t bytes;
    ASSERT(index < slow->log_bytes.len / sizeof(bytes));
    memcpy(&bytes, slow->log_bytes.data + index * sizeof(bytes), sizeof(bytes));
    return bytes;
}

static uint64_t bytes_between(const struct slow *slow, raft_index after, raft_index last)
{
    return last <= after ? 0 : bytes_up_to(slow, last) - bytes_up_to(slow, after);
}

static void record_log(struct slow *slow)
{
    const struct raft *raft = node_raft(slow_server(slow, slow->leader)->node);
    raft_index last = status_of(slow, slow->leader).last_index;
    for (raft_index index = slow->log_bytes.len / sizeof(uint64_t); index <= last; index++) {
        const struct raft_entry *entry = NULL;
        uint64_t bytes = index == 0 ? 0 : bytes_up_to(slow, index - 1);
        if (index > 0 && raft_entry_at(raft, index, &entry) == ERR_OK) {
            bytes += raft_payload_slice(entry->payload).len + ENTRY_OVERHEAD_BYTES;
        }
        buf_append(&slow->log_bytes, &bytes, sizeof(bytes));
    }
}

/* ---- followers that lag ---------------------------------------------------------------------- */

static struct raft_peer_status peer_of(const struct slow *slow, unsigned member)
{
    const struct raft *raft = node_raft(slow_server(slow, slow->leader)->node);
    struct raft_peer_status peer = {0};
    for (size_t i = 0; peer.id != slow->world->members[member].id; i++) {
        raft_peer(raft, i, &peer);
    }
    return peer;
}

/* Attempts to send one to a member that is down transfer nothing, and do not count. */
static void count_snapshots(struct slow *slow, unsigned member)
{
    struct raft_peer_status peer = peer_of(slow, member);
    raft_index index = peer.state == RAFT_PEER_SNAPSHOT ? peer.pending_snapshot : 0;
    if (index != 0 && index != slow->snapshot_index[member] && slow_server(slow, member) != NULL) {
        SAY(slow->world, "check", "m%u is sent a snapshot", member + 1);
        slow->snapshots[member]++;
        if (member != slow->slow_member) { /* which may catch up and fall behind again */
            expect_at_most(slow, member, "snapshots", slow->snapshots[member], 1);
        }
        if (member == slow->restarted) {
            slow->catch_up.after = slow_server(slow, slow->leader)->machine->applied;
        }
    }
    if (index != 0 && member == slow->restarted) {
        slow->catch_up.snapshot_bytes = backend_of(slow, slow->leader).size;
    }
    slow->snapshot_index[member] = index;
}

static uint64_t sent_to_restarted(const struct slow *slow)
{
    return sim_net_sent_bytes(sim_network(slow->world->sim), slow->leader, slow->restarted);
}

void slow_catch_up_begin(struct slow *slow)
{
    slow->catch_up = (struct slow_catch_up){
        .began = sim_now(slow->world->sim),
        .sent_before = sent_to_restarted(slow),
        .after = peer_of(slow, slow->restarted).match, /* the leader cannot know of more */
    };
}

static void check_catch_up(struct slow *slow)
{
    struct slow_catch_up *catch_up = &slow->catch_up;
    struct raft_status leader = status_of(slow, slow->leader);
    mono_ns now = sim_now(slow->world->sim);
    if (catch_up->ended == 0 && peer_of(slow, slow->restarted).match >= leader.applied) {
        catch_up->ended = now;
    }
    if (catch_up->ended == 0 || now < catch_up->ended + DRAIN_NS) {
        return;
    }
    uint64_t missing =
        catch_up->snapshot_bytes + bytes_between(slow, catch_up->after, leader.last_index);
    uint64_t sent = sent_to_restarted(slow) - catch_up->sent_before;
    uint64_t control = CONTROL_BYTES_PER_SECOND * (now - catch_up->began) / NS_PER_SEC;
    SAY(slow->world, "check", "m%u has caught up in %llu ms: %llu bytes missing, %llu sent",
        slow->restarted + 1, slow_ms(catch_up->ended - catch_up->began),
        (unsigned long long)missing, (unsigned long long)sent);
    expect_at_most(slow, slow->restarted, "bytes sent to it to catch up", sent,
                   missing * 12 / 10 + control);
    catch_up->began = 0;
}

/* ---- queues ---------------------------------------------------------------------------------- */

/* The bounds of the table in docs/internals/flow-control.md. Each may be passed by one batch. */
static void check_queues(struct slow *slow, unsigned member)
{
    const struct knobs *knobs = &slow->world->options.knobs;
    const struct server *server = slow_server(slow, member);
    struct raft_status raft = status_of(slow, member);
    uint64_t batch = knobs->proposal_batch_bytes + 2 * slow->plan.value_bytes + 16 * KIB;
    slow->was_ahead[member] |= node_storable(server->node) != UINT64_MAX;
    expect_at_most(slow, member, "bytes that wait for the database",
                   backend_of(slow, member).pending_bytes,
                   (slow->was_ahead[member] ? 2 : 1) * slow->plan.pending_bytes + 2 * batch);
    /* A follower also holds what the leader has not committed, or not yet said so. */
    raft_index applied =
        server->machine->applied; /* behind the log while a snapshot is installed */
    applied = applied < raft.first_index ? raft.first_index - 1 : applied;
    uint64_t windows = member == slow->leader ? 2 : 4;
    expect_at_most(slow, member, "bytes of unapplied entries",
                   bytes_between(slow, applied, raft.last_index),
                   windows * (knobs->inflight_bytes + batch));
}

void slow_check_turn(struct slow *slow, unsigned member)
{
    const struct server *server = slow_server(slow, member);
    if (server == NULL) {
        return;
    }
    if (raft_current_term(node_raft(server->node)) != slow->term ||
        server->is_leader != (member == slow->leader)) {
        verdict_fail(slow->world->verdict, "m%u has seen an election in a healthy cluster",
                     member + 1);
        return;
    }
    if (member == slow->leader || slow->log_bytes.len == 0) {
        record_log(slow);
        for (unsigned i = 0; i < slow->world->options.members; i++) {
            count_snapshots(slow, i);
        }
        if (slow->catch_up.began != 0) {
            check_catch_up(slow);
        }
    }
    check_queues(slow, member);
}

/* ---- heap and file --------------------------------------------------------------------------- */

/* None of these bounds depends on how long the load has run. */
static void check_member_sizes(struct slow *slow, unsigned member)
{
    const struct slow_plan *plan = &slow->plan;
    const struct options *options = &slow->world->options;
    struct raft_status raft = status_of(slow, member);
    uint64_t live = plan->keys * plan->value_bytes;
    uint64_t history = 2 * plan->bytes_per_second * SLOW_COMPACTION_NS / NS_PER_SEC +
                       plan->burst_bytes + plan->pending_bytes;
    /* A download retains the pages of one state. Pages are about two thirds full. */
    bool is_pinned = plan->reader == READER_SNAPSHOT || plan->event == EVENT_DEFRAGMENT;
    for (unsigned i = 0; i < options->members; i++) {
        is_pinned = is_pinned || slow->snapshots[i] > 0;
    }
    uint64_t file = backend_of(slow, member).size;
    uint64_t log = bytes_between(slow, raft.first_index - 1, raft.last_index);
    uint64_t heap = sim_host_heap_bytes(slow->world->members[member].member.host);
    SAY(slow->world, "check", "m%u: file %llu KiB, heap %llu KiB, of which the log %llu KiB",
        member + 1, (unsigned long long)(file / KIB), (unsigned long long)(heap / KIB),
        (unsigned long long)(log / KIB));
    expect_at_most(slow, member, "bytes in its database file", file,
                   (live + history) * (is_pinned ? 3 : 2) + 256 * KIB);
    expect_at_most(slow, member, "bytes of heap beside its Raft log",
                   heap - (log < heap ? log : heap), HEAP_BASE_BYTES + live + 2 * history);
    /* The log is kept for a member that lags, which no follower knows of unless it is down. */
    if (member != slow->leader && slow->restarted == SLOW_NOBODY && plan->event != EVENT_REFUSALS &&
        raft.snapshot_index > raft.first_index) {
        expect_at_most(slow, member, "entries in memory before its snapshot",
                       raft.snapshot_index - raft.first_index,
                       3 * options->snapshot_count + SLOW_LEASES_MAX);
    }
}

void slow_check_sizes(struct slow *slow)
{
    record_log(slow);
    for (unsigned i = 0; i < slow->world->options.members; i++) {
        if (slow_server(slow, i) != NULL) {
            check_member_sizes(slow, i);
        }
    }
}
