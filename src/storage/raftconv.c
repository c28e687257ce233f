#include "storage/raftconv.h"

/* Insertion keeps the set sorted: it has at most 64 members. */
static FALLIBLE set_add(struct raft_id_set *set, raft_id id)
{
    if (id == RAFT_NONE || set->count == RAFT_MEMBERS_MAX) {
        return ERR_CORRUPT;
    }
    uint32_t at = set->count;
    while (at > 0 && set->ids[at - 1] > id) {
        at--;
    }
    if (at > 0 && set->ids[at - 1] == id) {
        return ERR_CORRUPT;
    }
    memmove(&set->ids[at + 1], &set->ids[at], (set->count - at) * sizeof(set->ids[0]));
    set->ids[at] = id;
    set->count++;
    return ERR_OK;
}

static FALLIBLE set_from(struct raftpb_ids ids, struct raft_id_set *set)
{
    for (size_t i = 0; i < ids.count; i++) {
        TRY(set_add(set, ids.ids[i]));
    }
    return ERR_OK;
}

FALLIBLE raftconv_conf_state_from(const struct raftpb_conf_state *in, struct raft_conf_state *out)
{
    struct raft_conf_state state = {.auto_leave = in->auto_leave};
    TRY(set_from(in->voters, &state.voters));
    TRY(set_from(in->learners, &state.learners));
    TRY(set_from(in->voters_outgoing, &state.voters_outgoing));
    TRY(set_from(in->learners_next, &state.learners_next));
    *out = state;
    return ERR_OK;
}

FALLIBLE raftconv_entry_from(const struct raftpb_entry *in, struct raft_entry *out)
{
    if (in->type < RAFT_ENTRY_NORMAL || in->type > RAFT_ENTRY_CONF_CHANGE_V2 ||
        in->data.len > UINT32_MAX) {
        return ERR_CORRUPT;
    }
    *out = (struct raft_entry){.index = in->index,
                               .term = in->term,
                               .payload = in->data.len == 0 ? NULL : raft_payload_copy(in->data),
                               .type = (enum raft_entry_type)in->type};
    return ERR_OK;
}

struct raftpb_message raftconv_message(const struct raft_message *message,
                                       struct raftpb_entry *entries)
{
    struct raftpb_message out = {
        .type = (int32_t)message->type,
        .to = message->to,
        .from = message->from,
        .term = message->term,
        .log_term = message->log_term,
        .index = message->index,
        .entries = entries,
        .entry_count = message->entry_count,
        .commit = message->commit,
        .reject = message->reject,
        .reject_hint = message->reject_hint,
        .context = message->context,
        .vote = message->vote,
    };
    for (size_t i = 0; i < message->entry_count; i++) {
        entries[i] = raftconv_entry(&message->entries[i]);
    }
    if (message->snapshot != NULL) {
        out.snapshot.data = raft_payload_slice(message->snapshot->data);
        out.snapshot.metadata.conf_state = raftconv_conf_state(&message->snapshot->conf_state);
        out.snapshot.metadata.index = message->snapshot->index;
        out.snapshot.metadata.term = message->snapshot->term;
    }
    return out;
}

void raftconv_message_release(struct raft_message *message)
{
    for (size_t i = 0; i < message->entry_count; i++) {
        raft_payload_unref(&message->entries[i].payload);
    }
    if (message->snapshot != NULL) {
        raft_snapshot_unref(&message->snapshot);
    }
}

static FALLIBLE snapshot_from(const struct raftpb_snapshot *in, struct raft_snapshot **out)
{
    struct raft_conf_state conf_state;
    if (in->data.len > UINT32_MAX) {
        return ERR_CORRUPT;
    }
    TRY(raftconv_conf_state_from(&in->metadata.conf_state, &conf_state));
    struct raft_payload *data = in->data.len == 0 ? NULL : raft_payload_copy(in->data);
    *out = raft_snapshot_new(in->metadata.index, in->metadata.term, &conf_state, data);
    raft_payload_unref(&data);
    return ERR_OK;
}

FALLIBLE raftconv_message_from(struct arena *arena, const struct raftpb_message *in,
                               struct raft_message *out)
{
    if (in->type < 0 || in->type >= RAFT_MSG_COUNT) {
        return ERR_UNSUPPORTED;
    }
    struct raft_message message = {
        .type = (enum raft_message_type)in->type,
        .to = in->to,
        .from = in->from,
        .term = in->term,
        .log_term = in->log_term,
        .index = in->index,
        .entries = arena_alloc(arena, in->entry_count * sizeof(*message.entries)),
        .commit = in->commit,
        .reject = in->reject,
        .reject_hint = in->reject_hint,
        .context = in->context,
        .vote = in->vote,
    };
    enum err err = ERR_OK;
    while (err == ERR_OK && message.entry_count < in->entry_count) {
        size_t i = message.entry_count;
        err = raftconv_entry_from(&in->entries[i], &message.entries[i]);
        message.entry_count += err == ERR_OK;
    }
    if (err == ERR_OK && message.type == RAFT_MSG_SNAP) {
        err = snapshot_from(&in->snapshot, &message.snapshot);
    }
    if (err != ERR_OK) {
        raftconv_message_release(&message);
        return err;
    }
    *out = message;
    return ERR_OK;
}
