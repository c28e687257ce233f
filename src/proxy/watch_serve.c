/* etcdserverpb.Watch in the proxy: serves one client's stream of watches from the shared feeds. Each watch is a
 * `struct receiver` on a feed (watch_feed.h).
 *
 * Creating a watch. A count-only Range request with the client's token (the check) first verifies the permission. It
 * also returns the store's revision, after which a watch without a start revision begins. Clients match responses to
 * requests by order, so the stream's input pauses while a check is in flight.
 *
 * Slow clients. While the client does not read, its receivers leave their feeds and queue in `waiting`. When it
 * reads again, rejoin_waiting() puts them back, at most REJOINING_MAX at a time.
 *
 * Progress requests. The request is forwarded for each receiver's feed, and repeated every PROGRESS_RETRY_NS until
 * respond_with_progress() can respond. A stream without watches gets the revision from a check instead.
 *
 * Invariants: "created" precedes every event of its watch, and nothing follows "canceled". The stream is never freed
 * while a check is in flight: the check is aborted, and on_checked() ends the stream. */
#include "proxy/watch_feed.h"

#include "base/mem.h"
#include "client/client_rpc.h"
#include "codec/proto/status.h"
#include "proxy/leader_watch.h"

#define ID_NONE (-1)
#define NEW_TOKEN_MESSAGE "the cluster requires a new auth token"
/* A linearizable check is repeated as a serializable one after this time, because a member creates watches without
 * a quorum. */
#define QUORUM_WAIT_NS (1500 * NS_PER_MS)
#define PROGRESS_RETRY_NS (100 * NS_PER_MS)
#define WATCH_URGENCY 2 /* RFC 9218: ahead of bulk responses, as at a member */
/* The maximum number of a stream's watches that have rejoined a feed and still wait for their first events. If all
 * rejoined together, the stream's queue would fill, and most would leave again without having received anything. */
#define REJOINING_MAX 256

struct watch_call {
    struct grpc_proxy *proxy;
    struct grpc_call *call;
    struct slice token;
    struct grpc_metadata metadata[CLIENT_METADATA_OWN_MAX];
    size_t metadata_count;
    struct list receivers;
    uint64_t responses;       /* revisions sent so far, for grpc_call_take_reserve() */
    struct list waiting;      /* receivers that need feed_hub_rejoin(), oldest first */
    unsigned rejoining_count; /* receivers with is_rejoining */
    struct task rejoin;
    struct map ids; /* watch ID -> struct receiver */
    int64_t next_id;
    Etcdserverpb__ResponseHeader header; /* the last header received from the cluster */
    struct list progress_link; /* on proxy->progress_waiters while a progress request is pending */
    mono_ns progress_requested_at; /* When the pending request was first forwarded. */
    bool must_request_again;       /* The client has sent another progress request meanwhile. */
    /* The check for the watch that is being created. */
    struct client_call check;
    struct buf check_request;
    struct arena arena; /* holds the client's current request */
    /* NULL: the check only fetches the revision for a progress request */
    Etcdserverpb__WatchCreateRequest *create;
    bool is_checking;
    bool is_linearizable; /* of the check in flight */
    /* ends the stream if it requires a leader and there is none */
    struct leader_dependent leader;
    /* See schedule_end(). */
    struct task end_task;
    uint32_t end_status;
    char *end_message; /* NULL: the stream continues */
};

/* ---- receivers by id ------------------------------------------------------------------------- */

static uint64_t id_hash(int64_t id)
{
    return (uint64_t)id * 0x9e3779b97f4a7c15u;
}

static bool id_eq(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct receiver, node)->id == *(const int64_t *)key;
}

static struct receiver *find_receiver(const struct watch_call *w, int64_t id)
{
    struct map_node *node = map_find(&w->ids, id_hash(id), id_eq, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct receiver, node);
}

/* Returns the ID for a new watch. As upstream, 0 requests the next ID that is not in use. */
static int64_t choose_id(struct watch_call *w, int64_t wanted)
{
    if (wanted != 0) {
        return wanted;
    }
    while (find_receiver(w, w->next_id) != NULL) {
        w->next_id++;
    }
    return w->next_id++;
}

static void receiver_free(struct watch_call *w, struct receiver *receiver)
{
    proxy__watch_end_rejoin(receiver);
    list_del(&receiver->wait_link);
    feed_hub_leave(w->proxy->watches, receiver);
    map_remove(&w->ids, &receiver->node);
    list_del(&receiver->link);
    mem_free(receiver);
}

/* ---- life cycle of a stream -------------------------------------------------------------------- */

static void stream_free(struct watch_call *w)
{
    loop_task_remove(&w->end_task);
    leader_dependent_fini(&w->leader);
    mem_free(w->end_message);
    LIST_FOR_EACH (&w->receivers, node) {
        receiver_free(w, CONTAINER_OF(node, struct receiver, link));
    }
    loop_task_remove(&w->rejoin);
    list_del(&w->progress_link);
    map_fini(&w->ids);
    buf_fini(&w->check_request);
    arena_fini(&w->arena);
    mem_free(w);
}

static void end_stream(struct watch_call *w, uint32_t status, const char *message)
{
    struct grpc_call *call = w->call;
    char *copy = mem_strdup(message); /* `message` may belong to `w` */
    stream_free(w);
    proxy__finish(call, status, copy);
    mem_free(copy);
}

static void on_end_task(struct task *task)
{
    struct watch_call *w = CONTAINER_OF(task, struct watch_call, end_task);
    if (w->is_checking) {
        client_call_abort(&w->check); /* on_checked() ends it */
    } else {
        end_stream(w, w->end_status, w->end_message);
    }
}

/* Ends the stream from the loop: the hub may be iterating over its receivers, or a check may be in flight. The first
 * cause is reported. */
static void schedule_end(struct watch_call *w, uint32_t status, const char *message)
{
    if (w->end_message == NULL) {
        w->end_status = status;
        w->end_message = mem_strdup(message);
        loop_task_add(w->proxy->loop, LOOP_STEP, &w->end_task);
    }
}

static void watch_call_on_leader_lost(struct leader_dependent *leader)
{
    schedule_end(CONTAINER_OF(leader, struct watch_call, leader), GRPC_UNAVAILABLE,
                 status_text(STATUS_NO_LEADER));
}

static void rejoin_waiting(struct task *task)
{
    struct watch_call *w = CONTAINER_OF(task, struct watch_call, rejoin);
    while (!list_empty(&w->waiting) && w->rejoining_count < REJOINING_MAX &&
           grpc_call_writable(w->call)) {
        struct receiver *receiver = CONTAINER_OF(list_pop(&w->waiting), struct receiver, wait_link);
        ASSERT(!receiver->is_rejoining);
        receiver->is_rejoining = receiver->feed == NULL;
        w->rejoining_count += receiver->is_rejoining;
        feed_hub_rejoin(w->proxy->watches, receiver);
    }
}

static void on_start(struct grpc_call *call)
{
    struct watch_call *w = NEW(struct watch_call);
    task_init(&w->end_task, on_end_task);
    task_init(&w->rejoin, rejoin_waiting);
    proxy__started(call);
    w->proxy = proxy__of(call);
    w->call = call;
    w->metadata_count = proxy__metadata(call, w->metadata);
    w->token = grpc_call_token(call);
    etcdserverpb__response_header__init(&w->header);
    list_init(&w->receivers);
    list_init(&w->waiting);
    list_init(&w->progress_link);
    map_init(&w->ids);
    arena_init(&w->arena);
    grpc_call_set_data(call, w);
    leader_dependent_init(&w->leader, call, watch_call_on_leader_lost);
    grpc_call_urgency(call, WATCH_URGENCY);
}

/* ---- creating a watch -------------------------------------------------------------------------- */

/* Raises the term in the proxy's own responses to that of the receiver's events. Clients take an older term for a
 * sign of a stale member. */
static void update_term(struct watch_call *w, const struct receiver *receiver)
{
    uint64_t term = watch_receiver_term(receiver);
    w->header.raft_term = MAX(term, w->header.raft_term);
}

/* The header of a message that the proxy itself makes. */
static Etcdserverpb__ResponseHeader header_at(const struct watch_call *w, int64_t revision)
{
    Etcdserverpb__ResponseHeader header = w->header;
    header.revision = revision;
    return header;
}

/* Rejects a create request as upstream does, with a response that is both "created" and "canceled". */
static void reject_create(struct watch_call *w, const char *reason)
{
    Etcdserverpb__WatchResponse response;
    Etcdserverpb__ResponseHeader header = header_at(w, 0);
    char *copy = mem_strdup(reason);
    etcdserverpb__watch_response__init(&response);
    response.header = &header;
    response.watch_id = ID_NONE;
    response.created = true;
    response.canceled = true;
    response.cancel_reason = copy;
    watch_send(w->call, &response);
    mem_free(copy);
}

static unsigned flags_of(const Etcdserverpb__WatchCreateRequest *create)
{
    unsigned flags = (create->prev_kv ? RECEIVER_PREV_KV : 0u) |
                     (create->progress_notify ? RECEIVER_PROGRESS : 0u) |
                     (create->fragment ? RECEIVER_FRAGMENT : 0u);
    for (size_t i = 0; i < create->n_filters; i++) {
        int filter = (int)create->filters[i]; /* As upstream, unknown filters are ignored. */
        if (filter == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT) {
            flags |= RECEIVER_NO_PUT;
        } else if (filter == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE) {
            flags |= RECEIVER_NO_DELETE;
        }
    }
    return flags;
}

/* Sends a progress notification: the watch, or with ID_NONE every watch of the stream, is complete up to the
 * header's revision. */
static void send_progress(struct watch_call *w, int64_t id, Etcdserverpb__ResponseHeader header)
{
    Etcdserverpb__WatchResponse response;
    etcdserverpb__watch_response__init(&response);
    response.header = &header;
    response.watch_id = id;
    watch_send(w->call, &response);
}

/* After a successful check, sends "created" and adds the new watch to a feed. */
static void begin_watch(struct watch_call *w, Etcdserverpb__ResponseHeader *header)
{
    const Etcdserverpb__WatchCreateRequest *create = w->create;
    struct receiver *receiver = NEW(struct receiver);
    Etcdserverpb__WatchResponse created;
    etcdserverpb__watch_response__init(&created);
    receiver->call = w->call;
    receiver->responses = &w->responses;
    receiver->token = w->token;
    receiver->id = choose_id(w, create->watch_id);
    receiver->cluster_id = header->cluster_id;
    receiver->flags = flags_of(create);
    list_init(&receiver->link);
    list_init(&receiver->wait_link);
    list_add_tail(&w->receivers, &receiver->link);
    map_insert(&w->ids, &receiver->node, id_hash(receiver->id));
    created.header = header;
    created.watch_id = receiver->id;
    created.created = true;
    watch_send(w->call, &created);
    int64_t next = create->start_revision > 0 ? create->start_revision : header->revision + 1;
    feed_hub_join(w->proxy->watches, receiver, pb_bytes(create->key), pb_bytes(create->range_end),
                  next, header->revision);
}

/* A rejection, such as a missing permission, cancels only the new watch. If the cluster is unavailable, the
 * stream ends, and its client opens another. */
static void on_check_failed(struct watch_call *w, const struct client_result *result)
{
    struct buf reason = {0};
    if (result->status == GRPC_UNAVAILABLE || result->status == GRPC_DEADLINE_EXCEEDED ||
        result->status == GRPC_CANCELED) {
        end_stream(w, result->status, result->message);
        return;
    }
    client_error_format(result->status, result->message, &reason);
    if (w->create != NULL) {
        reject_create(w, buf_cstr(&reason));
    }
    buf_fini(&reason);
    grpc_call_pause(w->call, !grpc_call_writable(w->call));
}

static void start_check(struct watch_call *w, bool is_linearizable);

static void on_checked(struct client_call *check, const struct client_result *result,
                       struct slice reply)
{
    struct watch_call *w = check->ctx;
    Etcdserverpb__RangeResponse *range = NULL;
    struct errbuf why;
    w->is_checking = false;
    if (grpc_call_canceled(w->call)) {
        end_stream(w, GRPC_CANCELED, "");
    } else if (w->end_message != NULL) {
        end_stream(w, w->end_status, w->end_message);
    } else if (w->is_linearizable &&
               (result->status == GRPC_DEADLINE_EXCEEDED || result->status == GRPC_UNAVAILABLE)) {
        /* The cluster seems to have no quorum. Use serializable checks, now and for a while on all streams. */
        w->proxy->lacks_quorum_until = loop_now(w->proxy->loop) + 2 * QUORUM_WAIT_NS;
        start_check(w, false);
    } else if (result->status != GRPC_OK) {
        on_check_failed(w, result);
    } else if (pb_decode_limits(&w->arena, &etcdserverpb__range_response__descriptor, reply,
                                CLIENT_REPLY_LIMITS, &range, &why) != ERR_OK ||
               range->header == NULL || range->header->revision < 0 ||
               range->header->revision == INT64_MAX) {
        end_stream(w, GRPC_INTERNAL, "grpc: failed to unmarshal the received message");
    } else {
        w->header = *range->header;
        if (w->create != NULL) {
            begin_watch(w, range->header);
        } else {
            send_progress(w, ID_NONE, *range->header);
        }
        grpc_call_pause(w->call, !grpc_call_writable(w->call)); /* may deliver the next request */
    }
}

/* Sends the check, and pauses the client's input. Without a token, the check only shows whether one is required, so
 * it counts a single key, which is faster. */
static void start_check(struct watch_call *w, bool is_linearizable)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    const Etcdserverpb__WatchCreateRequest *create = w->create;
    range.key = create == NULL ? pb_binary(SLICE("\0")) : create->key;
    if (create != NULL && w->token.len > 0) {
        range.range_end = create->range_end;
    }
    range.limit = 1;
    range.serializable = !is_linearizable;
    range.count_only = true;
    buf_reset(&w->check_request);
    pb_encode(&range, &w->check_request);
    w->check = (struct client_call){
        CLIENT_CALL_OF(METHOD_RANGE),
        .request = buf_slice(&w->check_request),
        .deadline = is_linearizable ? loop_now(w->proxy->loop) + QUORUM_WAIT_NS
                                    : grpc_call_deadline(w->call),
        .metadata = w->metadata,
        .metadata_count = w->metadata_count,
        .done = on_checked,
        .ctx = w,
    };
    w->is_checking = true;
    w->is_linearizable = is_linearizable;
    grpc_call_pause(w->call, true);
    client_call_start(w->proxy->client, &w->check);
}

/* Starts the check. For a watch without a start revision it is linearizable, so that the watch begins after every
 * acknowledged write even if a lagging member responds. With a single endpoint, or without a quorum, it is
 * serializable. */
static void begin_check(struct watch_call *w)
{
    bool is_from_now = w->create == NULL || w->create->start_revision <= 0;
    start_check(w, is_from_now && w->proxy->can_fail_over &&
                       loop_now(w->proxy->loop) >= w->proxy->lacks_quorum_until);
}

static bool is_empty_range(struct slice key, struct slice range_end)
{
    bool has_end = range_end.len > 0 && !slice_eq(range_end, SLICE("\0"));
    return has_end && slice_cmp(range_end, key) <= 0;
}

static void on_create_request(struct watch_call *w, Etcdserverpb__WatchCreateRequest *request)
{
    if (request->key.len == 0) {
        request->key = pb_binary(SLICE("\0")); /* as upstream */
    }
    if (is_empty_range(pb_bytes(request->key), pb_bytes(request->range_end))) {
        reject_create(w, "mvcc: watcher range is empty");
    } else if (request->start_revision < 0) {
        reject_create(w, status_text(STATUS_COMPACTED));
    } else if (request->watch_id != 0 && find_receiver(w, request->watch_id) != NULL) {
        reject_create(w, "mvcc: duplicate watch ID provided on the WatchStream");
    } else {
        /* The decoded keys point into a message that is freed when its handler returns. */
        request->key = pb_binary(
            slice_of(arena_dup(&w->arena, request->key.data, request->key.len), request->key.len));
        request->range_end = pb_binary(
            slice_of(arena_dup(&w->arena, request->range_end.data, request->range_end.len),
                     request->range_end.len));
        rewrite_range(&w->arena, w->proxy->rewriting.prefix, &request->key, &request->range_end);
        w->create = request;
        begin_check(w);
    }
}

/* ---- the other requests ---------------------------------------------------------------------- */

static void on_cancel_request(struct watch_call *w, int64_t id)
{
    struct receiver *receiver = find_receiver(w, id);
    Etcdserverpb__WatchResponse response;
    etcdserverpb__watch_response__init(&response);
    if (receiver == NULL) {
        return;
    }
    update_term(w, receiver);
    Etcdserverpb__ResponseHeader header = header_at(w, watch_receiver_revision(receiver));
    if (header.revision == 0 && w->header.revision < receiver->next) {
        header.revision = w->header.revision; /* The watch has missed nothing up to there. */
    }
    response.header = &header;
    response.watch_id = id;
    response.canceled = true;
    receiver_free(w, receiver);
    watch_send(w->call, &response);
}

static void request_progress(struct watch_call *w)
{
    LIST_FOR_EACH (&w->receivers, node) {
        watch_receiver_request_progress(CONTAINER_OF(node, struct receiver, link));
    }
}

/* Repeats the pending progress requests. A response may arrive while a watch waits for its client, or be lost
 * with a member; and etcd sends none while any watch on the stream lags. */
static void progress_retry(struct timer *timer)
{
    struct grpc_proxy *proxy = CONTAINER_OF(timer, struct grpc_proxy, progress_retry);
    LIST_FOR_EACH (&proxy->progress_waiters, node) {
        struct watch_call *w = CONTAINER_OF(node, struct watch_call, progress_link);
        request_progress(w);
        if (list_empty(&w->receivers)) {
            list_del(node); /* It has no watch left to report on. */
        }
    }
    if (!list_empty(&proxy->progress_waiters)) {
        timer_start(proxy->loop, timer, loop_now(proxy->loop) + PROGRESS_RETRY_NS);
    }
}

static void on_progress_request(struct watch_call *w)
{
    struct grpc_proxy *proxy = w->proxy;
    if (list_empty(&w->receivers)) {
        w->create = NULL;
        begin_check(w);
        return;
    }
    w->must_request_again = !list_empty(&w->progress_link);
    if (w->must_request_again) {
        /* Request again later: the response in flight may predate a write that the client has seen. */
        return;
    }
    w->progress_requested_at = loop_now(proxy->loop);
    request_progress(w);
    list_add_tail(&proxy->progress_waiters, &w->progress_link);
    if (!timer_running(&proxy->progress_retry)) {
        timer_init(&proxy->progress_retry, progress_retry);
        timer_start(proxy->loop, &proxy->progress_retry, loop_now(proxy->loop) + PROGRESS_RETRY_NS);
    }
}

/* Responds to a progress request, or returns false if it must wait. clientv3 resumes every watch after the revision
 * of a response for the stream, so that revision must not precede any watch's start or last event. */
static bool respond_with_progress(struct watch_call *w)
{
    /* the revision up to which all watches are complete; 0: unknown */
    int64_t synced = INT64_MAX;
    int64_t highest_position = 0; /* the latest start or last event of any watch */
    LIST_FOR_EACH (&w->receivers, node) {
        const struct receiver *receiver = CONTAINER_OF(node, struct receiver, link);
        int64_t revision = watch_receiver_revision(receiver);
        update_term(w, receiver);
        synced = MIN(revision, synced);
        highest_position = MAX(receiver->next - 1, highest_position);
    }
    /* Wait if a watch's progress is unknown, or there are no watches. Do not respond on a stream that is ending: it
     * may have lost a watch, which the response would cover too. */
    if (synced == 0 || synced == INT64_MAX || w->end_message != NULL) {
        return false;
    }
    if (synced >= highest_position) {
        send_progress(w, ID_NONE, header_at(w, synced));
        return true;
    }
    if (loop_now(w->proxy->loop) - w->progress_requested_at < PROGRESS_RETRY_NS) {
        return false;
    }
    /* Fall back to one notification per watch: feeds at different members may have no revision in common for as long
     * as writes continue. */
    LIST_FOR_EACH (&w->receivers, node) {
        const struct receiver *receiver = CONTAINER_OF(node, struct receiver, link);
        send_progress(w, receiver->id, header_at(w, watch_receiver_revision(receiver)));
    }
    return true;
}

void proxy__watch_progress(struct grpc_proxy *proxy)
{
    LIST_FOR_EACH (&proxy->progress_waiters, node) {
        struct watch_call *w = CONTAINER_OF(node, struct watch_call, progress_link);
        if (!respond_with_progress(w)) {
            continue;
        }
        if (w->must_request_again) {
            w->must_request_again = false;
            w->progress_requested_at = loop_now(proxy->loop);
            request_progress(w);
        } else {
            list_del(node);
        }
    }
}

static void on_message(struct grpc_call *call, struct slice bytes)
{
    struct watch_call *w = grpc_call_data(call);
    Etcdserverpb__WatchRequest *request = NULL;
    struct errbuf why;
    arena_reset(&w->arena);
    proxy__received(call);
    if (pb_decode(&w->arena, &etcdserverpb__watch_request__descriptor, bytes, &request, &why) !=
        ERR_OK) {
        end_stream(w, GRPC_INTERNAL,
                   arena_printf(&w->arena, "grpc: error unmarshalling request: %s", why.text));
        return;
    }
    switch (request->request_union_case) {
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST:
        on_create_request(w, request->create_request);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST:
        on_cancel_request(w, request->cancel_request->watch_id);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST:
        on_progress_request(w);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION__NOT_SET:
    case _ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION__CASE_IS_INT_SIZE:
        break; /* ignored, as upstream */
    }
    if (!grpc_call_writable(call)) {
        grpc_call_pause(call, true);
    }
}

/* ---- callbacks of the hub and the connection ----------------------------------------------------- */

/* Returns true if the cluster canceled a watch because of its token. The whole stream is then ended: clients log in
 * again and resume after a broken stream, whereas a canceled watch is final for them. */
static bool needs_new_token(const char *reason)
{
    return strstr(reason, "invalid auth token") != NULL ||
           strstr(reason, "user name is empty") != NULL || /* authentication has been enabled */
           strstr(reason, "revision of auth store is old") != NULL;
}

void proxy__watch_ended(struct receiver *receiver, int64_t compact_revision, const char *reason)
{
    struct watch_call *w = grpc_call_data(receiver->call);
    if (needs_new_token(reason)) {
        receiver_free(w, receiver);
        schedule_end(w, GRPC_UNAVAILABLE, NEW_TOKEN_MESSAGE);
        return;
    }
    /* End the whole stream, as a member does: clientv3 hides the reason for a canceled watch, but reports the status
     * of a stream. */
    if (strstr(reason, "memory is short") != NULL && grpc_call_is_clientv3(w->call)) {
        receiver_free(w, receiver);
        schedule_end(w, GRPC_RESOURCE_EXHAUSTED, reason);
        return;
    }
    update_term(w, receiver);
    Etcdserverpb__WatchResponse response;
    Etcdserverpb__ResponseHeader header = header_at(w, 0);
    char *copy = mem_strdup(reason);
    etcdserverpb__watch_response__init(&response);
    response.header = &header;
    response.watch_id = receiver->id;
    response.canceled = true;
    response.compact_revision = compact_revision;
    response.cancel_reason = copy;
    watch_send(w->call, &response);
    receiver_free(w, receiver);
    mem_free(copy);
}

void proxy__watch_end_rejoin(struct receiver *receiver)
{
    if (receiver->is_rejoining) {
        struct watch_call *w = grpc_call_data(receiver->call);
        receiver->is_rejoining = false;
        w->rejoining_count--;
        loop_task_add(w->proxy->loop, LOOP_STEP, &w->rejoin);
    }
}

void proxy__watch_wait_for_client(struct receiver *receiver)
{
    struct watch_call *w = grpc_call_data(receiver->call);
    proxy__watch_end_rejoin(receiver);
    if (list_empty(&receiver->wait_link)) {
        list_add_tail(&w->waiting, &receiver->wait_link);
    }
}

static void on_writable(struct grpc_call *call)
{
    struct watch_call *w = grpc_call_data(call);
    rejoin_waiting(&w->rejoin);
    grpc_call_pause(call, w->is_checking); /* may deliver messages that end the call */
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct watch_call *w = grpc_call_data(call);
    if (w->is_checking) {
        client_call_abort(&w->check); /* on_checked() ends it */
    } else {
        end_stream(w, why, "");
    }
}

const struct grpc_handler proxy__watch_handler = {
    .start = on_start,
    .message = on_message,
    .cancel = on_cancel,
    .writable = on_writable,
};
