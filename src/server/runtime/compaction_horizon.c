/* Estimates how far the other members have compacted while this one is unavailable. A watch that moved there with an
 * older revision would end, although it could continue here. */
#include "server/runtime/runtime.h"

#include "codec/proto/pbwire.h"

#define COMPACTION_FIELD 7     /* of InternalRaftRequest */
#define ENTRIES_PER_CALL 16384 /* about 1 ms of work */
/* The time from the start of a fault until a watch has resumed elsewhere. */
#define MOVE_ELECTION_TIMEOUTS 2

void server__note_compaction(struct server *server)
{
    struct compaction_trend *trend = &server->runtime->compactions;
    const struct mvcc *store = server->machine->mvcc;
    mono_ns now = loop_now(server->loop);
    trend->interval_ns = trend->revision == 0 ? 0 : now - trend->at;
    trend->keeps_an_interval = mvcc_compact_revision(store) <= trend->revision;
    trend->revision = mvcc_revision(store);
    trend->at = now;
}

/* Returns the revision that the entry compacts, or 0. */
static int64_t compacted_by(const struct raft_entry *entry)
{
    struct pbwire_iter it = pbwire_iter_init(raft_payload_slice(entry->payload));
    struct pbwire_field field;
    while (entry->type == RAFT_ENTRY_NORMAL && pbwire_next(&it, &field)) {
        if (field.number == COMPACTION_FIELD && field.type == PBWIRE_BYTES) {
            it = pbwire_iter_init(field.bytes);
            return pbwire_next(&it, &field) && field.type == PBWIRE_VARINT ? (int64_t)field.value
                                                                           : 0;
        }
    }
    return 0;
}

/* A member with a stalled disk still receives entries. */
static int64_t unapplied_compaction(const struct server *server)
{
    const struct raft *raft = node_raft(server->node);
    struct raft_status status;
    int64_t highest = 0;
    raft_status(raft, &status);
    if (status.last_index > server->machine->applied + ENTRIES_PER_CALL) {
        return INT64_MAX;
    }
    for (raft_index index = server->machine->applied + 1; index <= status.last_index; index++) {
        const struct raft_entry *entry = NULL;
        int64_t revision =
            raft_entry_at(raft, index, &entry) == ERR_OK ? compacted_by(entry) : INT64_MAX;
        highest = revision > highest ? revision : highest;
    }
    return highest;
}

/* Returns 0 unless the next of regular compactions is due. */
static int64_t expected_compaction(const struct server *server)
{
    const struct compaction_trend *trend = &server->runtime->compactions;
    uint64_t move_ns = MOVE_ELECTION_TIMEOUTS * server__election_ns(server);
    uint64_t elapsed = loop_now(server->loop) - trend->at;
    if (trend->interval_ns == 0 || elapsed + move_ns < trend->interval_ns / 10 * 9 ||
        elapsed > 2 * trend->interval_ns + move_ns) {
        return 0;
    }
    bool is_second_due = elapsed + move_ns >= 2 * trend->interval_ns;
    return trend->keeps_an_interval && !is_second_due ? trend->revision : INT64_MAX;
}

int64_t server_compaction_horizon(const struct server *server)
{
    int64_t horizon = mvcc_compact_revision(server->machine->mvcc);
    int64_t unapplied = unapplied_compaction(server);
    int64_t expected = expected_compaction(server);
    horizon = unapplied > horizon ? unapplied : horizon;
    return expected > horizon ? expected : horizon;
}
