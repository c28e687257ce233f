/* Decides how much of the Raft log stays in memory. A member that needs a dropped entry gets a snapshot, which costs
 * far more than the entry, so memory is traded against snapshots in two ways.
 *
 * Compaction drops entries that a snapshot covers. After each snapshot, the lowest of three limits applies:
 *
 *   Limit             Keeps                                        While that takes at most
 *   catchup_limit()   the last --snapshot-catchup-entries          the memory bound of the log
 *   lagging_limit()   what a slow or unreachable member lacks      --snapshot-catchup-bytes
 *   delivery_limit()  what follows a snapshot that is being sent   DELIVERY_BYTES_MAX
 *
 * Release frees the payloads of entries that every member has stored, at each tick and without a snapshot.
 *
 * Invariants:
 *   1. compact_to <= snapshot_index: an entry is dropped only if a durable snapshot covers it.
 *   2. released <= counted <= the applied index: a payload is freed only after it was applied and measured. */
#include "server/background/tasks.h"

#include "base/knob.h"
#include "base/planted.h"
#include "net/server/admission.h"
#include "server/background/snapshots/snapshots_priv.h"

/* The entries that are kept for the receiver of a snapshot. A receiver that falls further behind needs another
 * snapshot. Read replicas have the lower limit, and --max-memory-bytes can lower both. */
static constexpr uint64_t DELIVERY_BYTES_MAX = (uint64_t)1 << 30;
static constexpr uint64_t REPLICA_DELIVERY_BYTES_MAX = (uint64_t)256 << 20;
/* The entries that one step compacts or releases, in about 2 ms. */
#define STEP_ENTRIES_MAX KNOB(log_compaction_step, 50000)
/* Until a leader has applied this much, all payloads stay, so that new members of a small cluster need no snapshot. */
#define RELEASE_AFTER_BYTES KNOB(log_release_bytes, (uint64_t)4 << 20)

struct retention {
    raft_index snapshot_index;
    /* The memory of the entries up to snapshot_index. A single-member cluster does not count it. */
    uint64_t covered_bytes;
    raft_index compact_to;  /* the target of the compaction in progress, or 0 */
    raft_index counted;     /* the last entry in applied_bytes */
    uint64_t applied_bytes; /* since startup */
    raft_index stored_by_all;
    raft_index released; /* the last entry whose payload is freed */
};

/* ---- measuring the log ----------------------------------------------------------------------- */

/* Returns the memory of the entries in (after, last]. */
static uint64_t entries_bytes(const struct server *server, raft_index after, raft_index last)
{
    const struct raft *raft = node_raft(server->node);
    uint64_t bytes = 0;
    for (raft_index i = after + 1; i <= last; i++) {
        const struct raft_entry *entry;
        if (raft_entry_at(raft, i, &entry) == ERR_OK) {
            bytes += sizeof(*entry) + raft_payload_slice(entry->payload).len;
        }
    }
    return bytes;
}

/* Returns the lowest index in [lowest, last] after which the entries up to `last` fit in `bytes_max`. */
static raft_index fits_after(const struct server *server, raft_index lowest, raft_index last,
                             uint64_t bytes_max)
{
    uint64_t bytes = 0;
    for (raft_index i = last; bytes_max != UINT64_MAX && i > lowest; i--) {
        bytes += entries_bytes(server, i - 1, i);
        if (bytes > bytes_max) {
            return i;
        }
    }
    return lowest;
}

/* Returns the index up to which no other member needs entries from this one. A follower does not know what an
 * unreachable member lacks, and may be the leader when it returns, so the result is then 0. */
static raft_index held_by_all(const struct server *server, bool with_replicas)
{
    const struct raft *raft = node_raft(server->node);
    raft_index held = UINT64_MAX;
    for (size_t i = 0; server->is_leader && i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        if (with_replicas || !server__is_replica(server, peer.id)) {
            held = MIN(held, peer.match);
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

raft_index retention__compacted_index(const struct server *server)
{
    struct raft_status status;
    raft_status(node_raft(server->node), &status);
    return status.first_index - 1;
}

uint64_t retention__count_applied(struct server *server)
{
    struct retention *retention = server->tasks->retention;
    uint64_t bytes = entries_bytes(server, retention->counted, server->machine->applied);
    retention->applied_bytes += bytes;
    retention->counted = server->machine->applied;
    return bytes;
}

/* ---- compaction ------------------------------------------------------------------------------ */

/* Each limit is the last entry that may be dropped after a snapshot at `index`. */

static raft_index catchup_limit(const struct server *server, raft_index index)
{
    uint64_t count = server->config->snapshot_catchup_entries;
    raft_index by_count = index > count ? index - count : 1;
    raft_index by_memory = fits_after(server, by_count, index, server->memory.log);
    /* Large entries stay only while a member may lack them. */
    raft_index by_size = fits_after(server, by_memory, index, server->tasks->log_bytes_max / 2);
    return MAX(by_memory, MIN(by_size, held_by_all(server, true)));
}

/* The result is at most `wanted`. */
static raft_index lagging_limit(const struct server *server, raft_index index, raft_index wanted)
{
    uint64_t configured = server->options.log_kept_bytes != 0
                              ? server->options.log_kept_bytes
                              : server->config->snapshot_catchup_bytes;
    uint64_t bytes_max = MIN(configured, server->memory.log);
    uint64_t bytes = server->tasks->retention->covered_bytes;
    raft_index held = held_by_all(server, bytes <= bytes_max);
    if (held >= wanted || bytes_max == 0) {
        return wanted;
    }
    if (bytes > bytes_max && member_set_replica_count(server->machine->members) > 0) {
        /* A read replica may have used up the limit, which must not cost a voter its entries. */
        bytes = entries_bytes(server, MAX(held, retention__compacted_index(server)), index);
    }
    return bytes <= bytes_max ? held : wanted;
}

/* The result is at most `wanted`. */
static raft_index delivery_limit(struct server *server, raft_index wanted)
{
    uint64_t bytes = server->tasks->retention->covered_bytes;
    bool with_replicas = bytes <= MIN(REPLICA_DELIVERY_BYTES_MAX, server->memory.log);
    raft_index needed_after = server__log_needed_after(server, wanted, with_replicas);
    /* Other members keep accepting writes, so rejecting this one's clients would not stop the log's growth. */
    uint64_t bytes_max = admission_is_short(server->options.admission)
                             ? MIN(DELIVERY_BYTES_MAX, server->memory.log)
                             : DELIVERY_BYTES_MAX;
    return bytes <= bytes_max ? MIN(needed_after, wanted) : wanted;
}

static raft_index compaction_target(struct server *server, raft_index index)
{
    raft_index target = catchup_limit(server, index);
    if (!machine_is_alone(server->machine)) {
        raft_index for_lagging = lagging_limit(server, index, target);
        raft_index for_receivers = delivery_limit(server, target);
        target = MIN(for_lagging, for_receivers);
    }
    /* Without the first entry, a new member gets a snapshot and replays nothing. */
    return server->machine->no_replay_index != 0 ? MAX(target, (raft_index)1) : target;
}

/* Drops the next entries of the compaction in progress, if there is one. */
static void compact_step(struct server *server)
{
    struct retention *retention = server->tasks->retention;
    if (retention->compact_to == 0) {
        return;
    }
    ASSERT(retention->compact_to <= retention->snapshot_index);
    raft_index compacted = retention__compacted_index(server);
    raft_index to = MIN(retention->compact_to, compacted + 1 + STEP_ENTRIES_MAX);
    uint64_t bytes = retention->covered_bytes == 0 ? 0 : entries_bytes(server, compacted, to);
    if (raft_compact(node_raft(server->node), to) != ERR_OK) {
        retention->compact_to =
            0; /* The entries are gone, or another member's snapshot has replaced them. */
        return;
    }
    retention->covered_bytes -= MIN(bytes, retention->covered_bytes);
    if (to < retention->compact_to && !PLANTED(log_compacted_once)) {
        server__kick(server);
        return;
    }
    retention->compact_to = 0;
    LOG_INFO(&server->log, "compacted Raft logs", log_u64("compact-index", to));
}

void retention__on_snapshot(struct server *server, raft_index index)
{
    struct retention *retention = server->tasks->retention;
    if (!machine_is_alone(server->machine)) {
        retention->covered_bytes += entries_bytes(server, retention->snapshot_index, index);
    }
    /* Another member's newer snapshot may have been installed while this one was being saved. */
    retention->snapshot_index = MAX(retention->snapshot_index, index);
    retention->compact_to = compaction_target(server, index);
    ASSERT(retention->compact_to <= index);
    compact_step(server);
}

void retention__drop_through(struct server *server, raft_index index)
{
    struct retention *retention = server->tasks->retention;
    ASSERT(index <= retention->snapshot_index);
    retention->compact_to = MAX(retention->compact_to, index);
    compact_step(server);
}

/* ---- release --------------------------------------------------------------------------------- */

raft_index retention_stored_by_all(const struct server *server)
{
    return server->tasks->retention->stored_by_all;
}

/* Each heartbeat replaces the value, so that of an old machine with a longer history cannot outlive it. */
void retention_note_stored(struct server *server, const struct raft_message *message,
                           raft_index index)
{
    const struct raft *raft = node_raft(server->node);
    if (message->type == RAFT_MSG_HEARTBEAT && message->from == raft_leader(raft) &&
        message->term == raft_current_term(raft)) {
        server->tasks->retention->stored_by_all = index;
    }
}

/* Only a member with a new or reverted disk could need an entry that all have stored, and it gets a snapshot instead.
 * A member that is down holds stored_by_all back on all others, so whichever leads when it returns has its entries. */
static void release_step(struct server *server)
{
    struct retention *retention = server->tasks->retention;
    struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    if (server->is_leader) {
        retention->stored_by_all = retention->applied_bytes > RELEASE_AFTER_BYTES
                                       ? MIN(held_by_all(server, true), status.applied)
                                       : 0;
    }
    raft_index step_end = MAX(retention->released, status.first_index) + STEP_ENTRIES_MAX;
    raft_index measured = MIN(retention->counted, status.applied);
    retention->released = MIN(MIN(retention->stored_by_all, step_end), measured);
    /* The covered entries are released separately, because only they count in covered_bytes. */
    uint64_t bytes = raft_release(raft, MIN(retention->released, retention->snapshot_index));
    retention->covered_bytes -= MIN(bytes, retention->covered_bytes);
    raft_release(raft, retention->released);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void retention__reset(struct server *server, raft_index snapshot_index)
{
    struct retention *retention = server->tasks->retention;
    ASSERT(snapshot_index >= retention->snapshot_index);
    retention->snapshot_index = snapshot_index;
    retention->counted = snapshot_index;
    retention->covered_bytes = 0;
}

static void retention_open(struct server *server)
{
    server->tasks->retention = BACKGROUND_NEW(server, struct retention);
}

const struct background_task retention_task = {
    .open = retention_open,
    .turn = compact_step,
    .tick = release_step,
};
