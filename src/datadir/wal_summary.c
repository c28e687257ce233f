#include "datadir/wal_summary.h"

#include "base/mem.h"
#include "codec/proto/raftpb.h"
#include "raft/confchange.h"
#include "storage/raftconv.h"

/* Records that the WAL names member `id` at `index`. */
static void add_member(struct wal_summary *summary, raft_index index, raft_id id)
{
    summary->first_named_at = summary->first_named_at == 0 ? index : summary->first_named_at;
    summary->last_named_at = MAX(index, summary->last_named_at);
    if (!wal_summary_names(summary, id)) {
        buf_append(&summary->members, &id, sizeof(id));
    }
}

/* `terms` is an array of wal_position. Returns the element that ends at byte `end`, or zeros if `end` is 0. */
static struct wal_position term_ending_at(const struct buf *terms, size_t end)
{
    struct wal_position first = {0};
    if (end > 0) {
        memcpy(&first, terms->data + end - sizeof(first), sizeof(first));
    }
    return first;
}

/* Returns the length in bytes of the elements that begin at or before `index`. */
static size_t terms_up_to(const struct buf *terms, raft_index index)
{
    size_t end = terms->len;
    while (term_ending_at(terms, end).index > index) {
        end -= sizeof(struct wal_position);
    }
    return end;
}

static void add_entry(struct wal_summary *summary, struct slice data)
{
    struct raftpb_entry entry;
    struct raft_conf_change change;
    struct buf *terms = &summary->terms;
    if (raftpb_entry_decode(data, &entry) != ERR_OK || entry.index == 0) {
        return;
    }
    /* Drop the terms that begin at or after this entry, because it overwrites the log from its index on. */
    terms->len = terms_up_to(terms, entry.index - 1);
    if (term_ending_at(terms, terms->len).term != entry.term) {
        const struct wal_position first = {.index = entry.index, .term = entry.term};
        buf_append(terms, &first, sizeof(first));
    }
    summary->last_entry = entry.index;
    summary->has_first_entry |= entry.index == 1;
    if (entry.type == RAFT_ENTRY_CONF_CHANGE &&
        raft_conf_change_decode(RAFT_ENTRY_CONF_CHANGE, entry.data, &change) == ERR_OK) {
        add_member(summary, entry.index, change.changes[0].node_id);
        /* Only --force-new-cluster, also upstream's, removes a member without a request ID. */
        if (change.changes[0].type == RAFT_CONF_REMOVE_NODE && change.id == 0) {
            summary->recovered_in = entry.term;
        }
    }
}

static void add_hard_state(struct wal_summary *summary, struct slice data)
{
    struct raftpb_hard_state state;
    if (raftpb_hard_state_decode(data, &state) != ERR_OK) {
        return;
    }
    summary->hard_state =
        (struct raft_hard_state){.term = state.term, .vote = state.vote, .commit = state.commit};
    /* A vote in the initial term marks a restore: that term has no election, but every restore tool records one. */
    if (state.term == INITIAL_TERM && state.vote != RAFT_NONE && summary->restored_at == 0) {
        summary->restored_at = state.commit;
        summary->recovered_in = INITIAL_TERM;
    }
}

static void add_snapshot(struct wal_summary *summary, struct slice data)
{
    struct raftpb_wal_snapshot snapshot;
    struct raft_conf_state state;
    struct arena arena;
    arena_init(&arena);
    bool is_valid = raftpb_wal_snapshot_decode(&arena, data, &snapshot) == ERR_OK;
    if (is_valid && snapshot.term == INITIAL_TERM) {
        summary->initial_snapshot = snapshot.index;
    }
    if (is_valid && snapshot.has_conf_state &&
        raftconv_conf_state_from(&snapshot.conf_state, &state) == ERR_OK) {
        for (size_t i = 0; i < state.voters.count; i++) {
            add_member(summary, snapshot.index, state.voters.ids[i]);
        }
    }
    arena_fini(&arena);
}

void wal_summary_fini(struct wal_summary *summary)
{
    buf_fini(&summary->members);
    buf_fini(&summary->terms);
}

bool wal_summary_add(int64_t type, uint32_t crc, struct slice data, void *ctx)
{
    struct wal_summary *summary = ctx;
    struct raftpb_metadata metadata;
    if (type == WAL_RECORD_ENTRY) {
        add_entry(summary, data);
        summary->last_entry_crc = crc;
    } else if (type == WAL_RECORD_STATE) {
        add_hard_state(summary, data);
    } else if (type == WAL_RECORD_SNAPSHOT) {
        add_snapshot(summary, data);
    } else if (type == WAL_RECORD_METADATA && raftpb_metadata_decode(data, &metadata) == ERR_OK) {
        summary->member_id = metadata.node_id;
    }
    return true;
}

bool wal_summary_names(const struct wal_summary *summary, raft_id id)
{
    for (size_t offset = 0; offset < summary->members.len; offset += sizeof(id)) {
        if (memcmp(summary->members.data + offset, &id, sizeof(id)) == 0) {
            return true;
        }
    }
    return id == summary->member_id;
}

raft_term wal_summary_term(const struct wal_summary *summary, raft_index index)
{
    const struct buf *terms = &summary->terms;
    return index > summary->last_entry ? 0 : term_ending_at(terms, terms_up_to(terms, index)).term;
}
