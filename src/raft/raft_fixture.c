#include "raft/raft_fixture.h"

struct raft_conf_state conf_state_of(const char *members)
{
    struct raft_conf_state conf = {0};
    struct raft_id_set *sets[] = {&conf.voters, &conf.learners, &conf.voters_outgoing,
                                  &conf.learners_next};
    struct raft_id_set **set = sets;
    for (const char *at = members; *at != '\0'; at++) {
        if (*at == '/') {
            set++;
        } else if (*at == '+') {
            conf.auto_leave = true;
        } else {
            (*set)->ids[(*set)->count++] = (raft_id)(*at - '0');
        }
    }
    return conf;
}

struct raft_conf_change conf_change_of(const char *changes)
{
    struct raft_conf_change change = {0};
    for (const char *at = changes; *at != '\0'; at += 2) {
        change.changes[change.change_count++] = (struct raft_conf_change_single){
            .type = *at == 'v'   ? RAFT_CONF_ADD_NODE
                    : *at == 'l' ? RAFT_CONF_ADD_LEARNER_NODE
                                 : RAFT_CONF_REMOVE_NODE,
            .node_id = (raft_id)(at[1] - '0'),
        };
    }
    return change;
}

struct subject *subject_new(const char *members, const struct raft_config *config)
{
    static const struct raft_entry entries[] = {
        {.index = 11, .term = 2}, {.index = 12, .term = 3}, {.index = 13, .term = 3}};
    struct subject *s = NEW(struct subject);
    struct raft_conf_state conf = conf_state_of(members);
    struct raft_config restored = config == NULL ? raft_config_default(1, 1) : *config;
    restored.snapshot = raft_snapshot_new(10, 2, &conf, NULL);
    restored.entries = entries;
    restored.entry_count = ARRAY_LEN(entries);
    restored.hard_state = (struct raft_hard_state){.term = 3, .commit = 11};
    assert_int_equal(raft_new(&restored, NULL, &s->raft), ERR_OK);
    raft_snapshot_unref(&restored.snapshot);
    subject_drain(s);
    return s;
}

struct subject *subject_new_leader(const char *members, const char *acknowledging,
                                   const struct raft_config *config)
{
    struct subject *s = subject_new(members, config);
    subject_elect(s);
    for (const char *at = acknowledging; *at != '\0'; at++) {
        subject_step(s, MESSAGE(APP_RESP, (raft_id)(*at - '0'), 4, .index = 14));
    }
    return s;
}

void subject_free(struct subject **subject)
{
    raft_free(&(*subject)->raft);
    arena_fini(&(*subject)->contexts);
    mem_free(*subject);
    *subject = NULL;
}

static struct slice keep_context(struct subject *s, struct slice context)
{
    return slice_of(arena_dup(&s->contexts, context.data, context.len), context.len);
}

static void record_messages(struct subject *s, const struct raft_message *messages, size_t count)
{
    assert_true(s->sent_count + count <= SUBJECT_EFFECTS_MAX);
    for (size_t i = 0; i < count; i++) {
        struct raft_message *copy = &s->sent[s->sent_count++];
        *copy = messages[i];
        copy->entries = NULL;
        copy->snapshot = NULL;
        copy->context = keep_context(s, copy->context);
    }
}

void subject_drain(struct subject *s)
{
    struct raft_ready ready = {0};
    s->sent_count = s->read_count = 0;
    s->has_synced = false;
    while (raft_has_ready(s->raft)) {
        raft_ready(s->raft, &ready);
        record_messages(s, ready.messages, ready.message_count);
        record_messages(s, ready.after, ready.after_count);
        assert_true(s->read_count + ready.read_count <= SUBJECT_EFFECTS_MAX);
        for (size_t i = 0; i < ready.read_count; i++) {
            s->reads[s->read_count++] = (struct raft_read_state){
                .index = ready.reads[i].index, .context = keep_context(s, ready.reads[i].context)};
        }
        s->has_synced |= ready.must_sync;
        raft_persisted(s->raft, &ready);
        if (ready.committed_count > 0 && !s->is_apply_stalled) {
            raft_applied(s->raft, ready.committed[ready.committed_count - 1].index);
        }
        raft_ready_reset(&ready);
    }
    raft_ready_fini(&ready);
    raft_check(s->raft);
}

void subject_step(struct subject *s, struct raft_message message)
{
    assert_int_equal(raft_step(s->raft, &message), ERR_OK);
    subject_drain(s);
}

void subject_tick(struct subject *s, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        raft_tick(s->raft);
    }
    subject_drain(s);
}

void subject_campaign(struct subject *s)
{
    raft_campaign(s->raft);
    subject_drain(s);
}

void subject_elect(struct subject *s)
{
    raft_term term = raft_current_term(s->raft) + 1;
    subject_campaign(s);
    for (raft_id id = 2; raft_get_state(s->raft) == RAFT_PRE_CANDIDATE; id++) {
        subject_step(s, MESSAGE(PRE_VOTE_RESP, id, term));
    }
    for (raft_id id = 2; raft_get_state(s->raft) == RAFT_CANDIDATE; id++) {
        subject_step(s, MESSAGE(VOTE_RESP, id, term));
    }
    assert_int_equal(raft_get_state(s->raft), RAFT_LEADER);
}

void subject_apply_change(struct subject *s, const char *changes)
{
    struct raft_conf_change change = conf_change_of(changes);
    struct raft_conf_state conf;
    assert_int_equal(raft_apply_conf_change(s->raft, &change, &conf), ERR_OK);
    subject_drain(s);
}

enum err subject_propose(struct subject *s, size_t bytes)
{
    struct raft_payload *payload = raft_payload_new(bytes);
    memset(payload->bytes, 'x', bytes);
    enum err err = raft_propose(s->raft, &payload, 1);
    raft_payload_unref(&payload);
    return err;
}

enum err subject_propose_change(struct subject *s, const char *changes)
{
    struct raft_conf_change change = conf_change_of(changes);
    return raft_propose_conf_change(s->raft, &change);
}

enum err subject_offer_snapshot(struct subject *s, raft_index index, raft_term term,
                                const char *members)
{
    struct raft_conf_state conf = conf_state_of(members);
    struct raft_message message =
        MESSAGE(SNAP, 2, 3, .snapshot = raft_snapshot_new(index, term, &conf, NULL));
    enum err err = raft_step(s->raft, &message);
    raft_snapshot_unref(&message.snapshot);
    return err;
}

const struct raft_message *subject_find(const struct subject *s, enum raft_message_type type,
                                        raft_id to)
{
    for (size_t i = s->sent_count; i > 0; i--) {
        if (s->sent[i - 1].type == type && s->sent[i - 1].to == to) {
            return &s->sent[i - 1];
        }
    }
    return NULL;
}

struct raft_message subject_sent(const struct subject *s, enum raft_message_type type, raft_id to)
{
    const struct raft_message *message = subject_find(s, type, to);
    assert_non_null(message);
    return *message;
}

struct raft_status subject_status(const struct subject *s)
{
    struct raft_status status;
    raft_status(s->raft, &status);
    return status;
}

struct raft_peer_status subject_peer(const struct subject *s, raft_id id)
{
    struct raft_peer_status peer = {0};
    for (size_t i = 0; peer.id != id; i++) {
        raft_peer(s->raft, i, &peer);
    }
    return peer;
}
