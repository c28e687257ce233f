/* Plays the member's peers. A scripted leader keeps no log: it continues the member's. */
#include "stage_priv.h"

#include <inttypes.h>

static void deliver(enum who from, struct raft_message message)
{
    struct raft_entry entries[PEER_EXTENSION_ENTRIES];
    bool is_extended = peer_extensions_fit(message.type) && fake.of[from].family != PEER_UPSTREAM;
    message.from = fake.of[from].id;
    message.to = fake.of[SELF].id;
    if (is_extended) {
        peer_extensions_put(&fake.of[from].extensions, &message, entries);
    }
    fake.options.hooks.message(stage.server, &message);
    if (is_extended) {
        peer_extensions_release(&message);
    }
}

void stage_send(enum who from, struct raft_message message)
{
    deliver(from, message);
    stage_settle();
}

bool stage_admits(enum who from, struct raft_message message)
{
    struct raft_entry entries[PEER_EXTENSION_ENTRIES];
    struct peer_extensions extensions = {0};
    struct term_history history;
    message.from = fake.of[from].id;
    message.to = fake.of[SELF].id;
    if (peer_extensions_fit(message.type)) { /* Each type carries only some extensions. */
        peer_extensions_put(&fake.of[from].extensions, &message, entries);
        struct raft_message extended = message;
        assert_int_equal(peer_extensions_take(&message, &history, &extensions), ERR_OK);
        peer_extensions_release(&extended);
    }
    bool is_admitted = member_status_admits(stage.server, &message, &extensions);
    stage_settle();
    return is_admitted;
}

/* ---- the scripted leader --------------------------------------------------------------------- */

void stage_heartbeat(void)
{
    struct notice *notice = &fake.of[stage.leader].extensions.notice;
    struct raft_status raft = stage_raft();
    notice->last_index = raft.last_index + (uint64_t)stage.log_ahead;
    notice->sample_index = stage.server->machine->applied + (uint64_t)stage.applied_ahead;
    notice->sample_digest =
        backend_digest(stage.server->machine->backend).sum + stage.digest_offset;
    bool commits = !stage.withholds_commits && raft.hard_state.term == stage.term;
    stage_send(stage.leader, (struct raft_message){.type = RAFT_MSG_HEARTBEAT,
                                                   .term = stage.term,
                                                   .commit = commits ? raft.stable : 0});
}

static void replicate(struct raft_entry entry)
{
    struct raft_status raft = stage_raft();
    struct raft_message append = {.type = RAFT_MSG_APP,
                                  .term = stage.term,
                                  .index = raft.last_index,
                                  .commit = stage.withholds_commits ? raft.hard_state.commit
                                                                    : raft.last_index + 1,
                                  .entries = &entry,
                                  .entry_count = 1};
    assert_int_equal(raft_entry_term(node_raft(stage.server->node), append.index, &append.log_term),
                     ERR_OK);
    entry.index = append.index + 1;
    entry.term = stage.term;
    /* Over a network, an entry loses its pointer to the request. */
    entry.payload =
        entry.payload == NULL ? NULL : raft_payload_copy(raft_payload_slice(entry.payload));
    deliver(stage.leader, append);
    raft_payload_unref(&entry.payload);
}

void stage_append(enum raft_entry_type type, struct raft_payload *payload)
{
    if (stage.leader != SELF) {
        replicate((struct raft_entry){.type = type, .payload = payload});
    } else if (type == RAFT_ENTRY_NORMAL) {
        assert_int_equal(raft_propose(node_raft(stage.server->node), &payload, 1), ERR_OK);
    } else {
        assert_int_equal(
            raft_propose_conf_change_data(node_raft(stage.server->node), type, payload), ERR_OK);
    }
    raft_payload_unref(&payload);
    stage_settle();
}

void stage_change(enum raftpb_conf_change_type type, enum who who)
{
    struct member member = {.id = fake.of[who].id,
                            .name = mem_strdup(""),
                            .is_learner = type == RAFTPB_ADD_LEARNER_NODE};
    struct buf row = {0};
    char url[32];
    snprintf(url, sizeof(url), STAGE_PEER_URL, (unsigned)who);
    member_urls_add(&member.peer_urls, slice_str(url));
    member_encode_row(&member, &row);
    const struct raftpb_conf_change change = {
        .type = (int32_t)type, .node_id = member.id, .context = buf_slice(&row)};
    struct raft_payload *payload = raft_payload_new(raftpb_conf_change_size(&change));
    raftpb_conf_change_put(payload->bytes, &change);
    buf_fini(&row);
    member_fini(&member);
    stage_append(RAFT_ENTRY_CONF_CHANGE, payload);
}

void stage_publish(enum who who)
{
    char path[64];
    char value[80];
    snprintf(path, sizeof(path), "/0/members/%" PRIx64 "/attributes", fake.of[who].id);
    snprintf(value, sizeof(value), "{\"name\":\"m%d\",\"clientURLs\":[\"http://c\"]}", (int)who);
    stage_append(RAFT_ENTRY_NORMAL, server__encode_v2(stage.server, (char[]){"PUT"},
                                                      slice_str(path), slice_str(value), 0));
}

void stage_elect(enum who leader)
{
    stage.leader = leader;
    if (leader == SELF) {
        stage.grants_votes = true;
        raft_campaign(node_raft(stage.server->node));
        stage_settle();
        stage.grants_votes = false;
        stage.term = stage_raft().hard_state.term;
    } else {
        stage.term = stage_raft().hard_state.term + 1;
        stage_heartbeat();
        stage_append(RAFT_ENTRY_NORMAL, NULL);
    }
    assert_int_equal(stage.server->leader, fake.of[leader].id);
}

static struct raft_message read_response(enum who from, raft_term term, raft_index index)
{
    return (struct raft_message){.type = RAFT_MSG_READ_INDEX_RESP,
                                 .term = term,
                                 .index = index,
                                 .entries = stage_sent(from, RAFT_MSG_READ_INDEX)->message.entries,
                                 .entry_count = 1};
}

void stage_grant_read(enum who from, raft_term term, raft_index index)
{
    stage_send(from, read_response(from, term, index));
}

/* ---- responses ------------------------------------------------------------------------------- */

static void respond_as_leader(const struct raft_message *message)
{
    if (message->type == RAFT_MSG_READ_INDEX && !stage.drops_reads) {
        deliver(stage.leader,
                read_response(stage.leader, stage.term, stage_raft().hard_state.commit));
    } else if (message->type == RAFT_MSG_PROP && !stage.drops_proposals) {
        for (size_t i = 0; i < message->entry_count; i++) {
            replicate(message->entries[i]);
        }
    }
}

static void respond_as_follower(enum who who, const struct raft_message *message)
{
    /* The type of each response follows that of its request. */
    struct raft_message response = {.type = message->type + 1, .term = message->term};
    bool is_vote = message->type == RAFT_MSG_VOTE || message->type == RAFT_MSG_PRE_VOTE;
    if (message->type == RAFT_MSG_HEARTBEAT) {
        response.context = stage.drops_reads ? SLICE_EMPTY : message->context;
    } else if (message->type == RAFT_MSG_APP && !stage.withholds_acks) {
        response.index = message->index + message->entry_count;
    } else if (!is_vote || !stage.grants_votes) {
        return;
    }
    deliver(who, response);
}

bool stage__respond(void)
{
    bool has_any = !list_empty(&fake.outbox);
    for (const struct sent *sent = fake_take(); sent != NULL; sent = fake_take()) {
        enum who who = fake_who(sent->message.to);
        if (fake.of[who].is_silent || stage.server->is_stopping) {
            continue;
        }
        if (who == stage.leader) {
            respond_as_leader(&sent->message);
        } else {
            respond_as_follower(who, &sent->message);
        }
    }
    return has_any;
}

void stage_respond(enum who from, const char *path_prefix, unsigned status, struct slice body)
{
    fake_respond(fake_call(from, path_prefix),
                 &(struct peer_response){
                     .status = status, .body = body, .cluster_id = fake.options.cluster_id});
    stage_settle();
}

void stage_reconnect(enum who who)
{
    fake.of[who].connected_at = loop_now(stage.world.loop);
}

const struct sent *stage_sent(enum who to, enum raft_message_type type)
{
    assert_non_null(fake.of[to].last[type]);
    return fake.of[to].last[type];
}

unsigned stage_count(enum who to, enum raft_message_type type)
{
    unsigned count = fake.of[to].counts[type];
    fake.of[to].counts[type] = 0;
    return count;
}
