#include "fake_peers.h"

#include "unit.h"

struct peers fake;

enum who fake_who(raft_id id)
{
    enum who who = SELF;
    while (who < EVE && fake.of[who].id != id) {
        who++;
    }
    return who; /* EVE also stands for any unknown ID. */
}

/* ---- messages -------------------------------------------------------------------------------- */

static void free_sent(struct sent **sent)
{
    if (*sent != NULL) {
        peer_extensions_release(&(*sent)->message);
        mem_free((*sent)->message.entries);
        mem_free(*sent);
        *sent = NULL;
    }
}

void peers_send(struct peers *peers, const struct raft_message *messages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct sent *sent = NEW(struct sent);
        struct raft_message *copy = &sent->message;
        *copy = messages[i];
        assert_int_equal(peer_extensions_take(copy, &sent->history, &sent->extensions), ERR_OK);
        copy->entries = mem_array(copy->entry_count + 1, sizeof(*copy->entries));
        for (size_t k = 0; k < copy->entry_count; k++) {
            copy->entries[k] = messages[i].entries[k];
            raft_payload_ref(copy->entries[k].payload);
        }
        if (copy->context.len > 0) {
            copy->context.data = memcpy(sent->context, copy->context.data, copy->context.len);
        }
        list_add_tail(&peers->outbox, &sent->link);
    }
}

const struct sent *fake_take(void)
{
    if (list_empty(&fake.outbox)) {
        return NULL;
    }
    struct sent *sent = CONTAINER_OF(list_pop(&fake.outbox), struct sent, link);
    struct fake_peer *peer = &fake.of[fake_who(sent->message.to)];
    free_sent(&peer->last[sent->message.type]);
    peer->last[sent->message.type] = sent;
    peer->counts[sent->message.type]++;
    return sent;
}

bool peers_send_snapshot(struct peers *peers, const struct raft_message *message,
                         struct bolt_tx *tx, peer_snapshot_done_fn *done, void *ctx)
{
    peers->of[fake_who(message->to)].counts[RAFT_MSG_SNAP]++;
    return false;
}

/* ---- requests -------------------------------------------------------------------------------- */

static bool matches(const struct peer_call *call, enum who to, const char *prefix)
{
    return call->to == fake.of[to].id && slice_starts(slice_str(call->path), slice_str(prefix));
}

struct peer_call *fake_call(enum who to, const char *prefix)
{
    LIST_FOR_EACH (&fake.calls, link) {
        if (matches(CONTAINER_OF(link, struct peer_call, link), to, prefix)) {
            return CONTAINER_OF(link, struct peer_call, link);
        }
    }
    return NULL;
}

size_t fake_call_count(enum who to, const char *prefix)
{
    size_t count = 0;
    LIST_FOR_EACH (&fake.calls, link) {
        count += matches(CONTAINER_OF(link, struct peer_call, link), to, prefix);
    }
    return count;
}

void fake_respond(struct peer_call *call, const struct peer_response *response)
{
    assert_non_null(call);
    call->done(call->ctx, response);
    peer_call_cancel(&call);
}

static void on_timeout(struct timer *timer)
{
    fake_respond(CONTAINER_OF(timer, struct peer_call, timer),
                 &(struct peer_response){.why = "timed out"});
}

struct peer_call *peers_call(struct peers *peers, raft_id id, const struct peer_request *request,
                             peer_done_fn *done, void *ctx)
{
    struct peer_call *call = NEW(struct peer_call);
    struct loop *loop = peers->options.loop;
    *call = (struct peer_call){.to = id, .done = done, .ctx = ctx};
    snprintf(call->path, sizeof(call->path), "%s$", request->path);
    buf_append_slice(&call->body, request->body);
    timer_init(&call->timer, on_timeout);
    timer_start(loop, &call->timer, loop_now(loop) + request->timeout_ns);
    list_add_tail(&peers->calls, &call->link);
    return call;
}

/* No peer is listening yet when a new member checks whether it has run before. */
struct peer_call *peers_call_url(struct peers *peers, const char *url,
                                 const struct peer_request *request, peer_done_fn *done, void *ctx)
{
    return peers_call(peers, RAFT_NONE, &(struct peer_request){.path = url}, done, ctx);
}

void peer_call_cancel(struct peer_call **call)
{
    if (*call != NULL) {
        list_del(&(*call)->link);
        timer_stop(fake.options.loop, &(*call)->timer);
        buf_fini(&(*call)->body);
        mem_free(*call);
        *call = NULL;
    }
}

/* ---- connections ----------------------------------------------------------------------------- */

bool peers_active_since(const struct peers *peers, raft_id id, mono_ns *since_out)
{
    const struct fake_peer *peer = &peers->of[fake_who(id)];
    if (peer->id != id || peer->connected_at == 0) {
        return false;
    }
    *since_out = peer->connected_at;
    return true;
}

struct peer_streams peers_streams(const struct peers *peers, raft_id id)
{
    bool is_connected = peers_active_since(peers, id, &(mono_ns){0});
    return (struct peer_streams){.is_dialed = is_connected, .is_accepted = is_connected};
}

struct peer_release peers_release(const struct peers *peers, raft_id id)
{
    const struct fake_peer *peer = &peers->of[fake_who(id)];
    return (struct peer_release){.family = peer->id == id ? peer->family : PEER_UNIDENTIFIED,
                                 .version = {3, peer->minor == 0 ? 7 : peer->minor},
                                 .has_priority = peer->id == id && peer->family == PEER_ETCDC,
                                 .leader_priority = peers->options.leader_priority};
}

bool peers_has_room(const struct peers *peers, raft_id id)
{
    return true;
}

bool peers_is_idle(const struct peers *peers)
{
    return true;
}

/* Only the test opens and closes connections. */
/* clang-format off */
void peers_add(struct peers *peers, raft_id id, const char *const *urls, size_t url_count) {}
void peers_update(struct peers *peers, raft_id id, const char *const *urls, size_t url_count) {}
void peers_remove(struct peers *peers, raft_id id) {}
void peers_drop_removed(struct peers *peers) {}
void peers_own_urls(struct peers *peers, const char *const *urls, size_t count) {}
/* clang-format on */

/* ---- life cycle ------------------------------------------------------------------------------ */

struct peers *peers_new(const struct peers_options *options)
{
    fake.options = *options;
    list_init(&fake.outbox);
    list_init(&fake.calls);
    return &fake;
}

void peers_free(struct peers **peers)
{
    if (*peers == NULL) {
        return;
    }
    assert_true(list_empty(&fake.calls));
    while (fake_take() != NULL) {
    }
    for (size_t i = 0; i < (size_t)PEER_COUNT * RAFT_MSG_COUNT; i++) {
        free_sent(&fake.of[i / RAFT_MSG_COUNT].last[i % RAFT_MSG_COUNT]);
    }
    *peers = NULL;
}
