/* A watch's states, and who moves it on:
 *
 *   PENDING  its create request is to be sent, or has been     the server's "created"
 *   ACTIVE   it has an id of the server's, for this stream     "canceled", or the stream's end
 *   DEFERRED the server has rejected it for now                the timer
 *   ENDED    told why, or canceled by its owner
 *
 * Invariants:
 *  1. `pending` has the watches in the order of their create requests; a server answers those in
 *     the order in which they came, so that a "created" belongs to the first of them. (Ids are the
 *     server's: old servers choose their own whatever they are asked for.)
 *  2. Every ACTIVE watch is in `active` and, by its id, in `ids`; nothing else is.
 *  3. When the stream is not open nothing is ACTIVE and nothing PENDING has been sent.
 *  4. next_revision is behind everything told, and nothing between was left out.
 *
 * A watch whose owner has gone while the answer to its create was under way stays PENDING as an
 * orphan, to keep its place in the order, and is canceled when the answer comes. */
#include "client/watcher.h"

#include "base/mem.h"
#include "base/planted.h"
#include "client/client_priv.h"
#include "client/client_rpc.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "codec/proto/status.h"

#include <stdio.h>

#define PROGRESS_ID (-1) /* the answer to a progress request: for all */
/* Most bytes of one revision, its fragments put together: what a transaction of a patient server can change. */
#define FRAGMENTS_MAX ((size_t)1 << 30)

enum watch_state {
    WATCH_PENDING = 1,
    WATCH_ACTIVE,
    WATCH_DEFERRED,
    WATCH_ENDED,
};

struct client_watch {
    struct client_watcher *watcher; /* NULL once the watcher is freed */
    struct list link;               /* on pending, active or deferred */
    struct map_node node;           /* in ids, while active */
    int64_t id;
    struct client_watch_options options;
    struct buf key;
    struct buf range_end;
    int64_t next_revision; /* where it (re)starts; 0: now */
    uint64_t cluster_id;   /* that has created it; 0: unknown */
    struct client_rpc *restore_check;
    int64_t checked_revision; /* that the cluster must have reached */
    struct client_recovery recovery;
    client_watch_fn *fn;
    void *ctx;
    struct buf fragments; /* messages so far of a response in pieces */
    uint64_t round;       /* the last progress it was told of, by the watcher's count */
    enum watch_state state;
    bool is_sent;
    bool was_created;
    bool has_begun; /* The cluster has reached the revision before next_revision. */
    bool is_orphan;
};

struct client_watcher {
    struct client *client;
    struct client_stream stream;
    struct timer timer; /* until the stream is opened again, or deferred watches are sent */
    struct list pending;
    struct list active;
    struct list deferred;
    struct map ids;
    struct buf out;
    struct buf token;
    struct grpc_metadata shown; /* the token */
    uint64_t round;
    size_t wanted_count; /* watches that have not ended, and are no orphans */
    unsigned failures;   /* of streams, since a watch was last created */
    struct client_rpc *move_check;
    bool moves_with_care;
    bool wants_progress;
    bool has_asked_progress; /* at any time */
    bool is_paused;
    bool is_strict;
};

/* ---- watches in lists -------------------------------------------------------------------- */

static bool id_eq(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct client_watch, node)->id == *(const int64_t *)key;
}

static struct client_watch *find(const struct client_watcher *watcher, int64_t id)
{
    struct map_node *node = map_find(&watcher->ids, client__id_hash(id), id_eq, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct client_watch, node);
}

static struct client_watch *watch_of(struct list *node)
{
    return CONTAINER_OF(node, struct client_watch, link);
}

/* Takes it off whatever it is on. */
static void unlink_watch(struct client_watch *watch)
{
    if (watch->state == WATCH_ACTIVE) {
        map_remove(&watch->watcher->ids, &watch->node);
    }
    list_del(&watch->link);
    buf_fini(&watch->fragments);
}

static void destroy(struct client_watch *watch)
{
    buf_fini(&watch->key);
    buf_fini(&watch->range_end);
    buf_fini(&watch->fragments);
    mem_free(watch);
}

/* ---- telling ----------------------------------------------------------------------------- */

static void tell(struct client_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    struct client_watch_update update = {.response = response, .status = GRPC_OK, .error = ""};
    watch->fn(watch, &update, watch->ctx);
}

/* Ends it; `text` may belong to the response. */
static void tell_end(struct client_watch *watch, const Etcdserverpb__WatchResponse *response,
                     uint32_t status, const char *text)
{
    struct client_watch_update update = {
        .response = response, .is_end = true, .status = status, .error = text};
    unlink_watch(watch);
    client_rpc_abort(&watch->restore_check);
    watch->state = WATCH_ENDED;
    if (watch->is_orphan) {
        destroy(watch);
        return;
    }
    watch->watcher->wanted_count--;
    watch->fn(watch, &update, watch->ctx);
}

/* Tells the end of a watch as clientv3's WatchResponse.Err() does: why a watch was never made as
 * the server says it, and why one that was there ended as the text of a call's error. */
static void tell_canceled(struct client_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    struct client_watcher *watcher = watch->watcher;
    const char *reason = response->cancel_reason;
    struct buf error = {0};
    uint32_t status = GRPC_FAILED_PRECONDITION;
    if (strstr(reason, CLIENT_WATCH_RESTORED) != NULL) { /* from our proxy */
        tell_end(watch, response, GRPC_OUT_OF_RANGE, CLIENT_WATCH_RESTORED);
        return;
    }
    if (response->compact_revision != 0) {
        status = GRPC_OUT_OF_RANGE;
        reason = status_text(STATUS_COMPACTED);
    } else if (reason[0] == 0) {
        status = GRPC_OUT_OF_RANGE;
        reason = status_text(STATUS_FUTURE_REVISION);
    }
    if (response->created && reason == response->cancel_reason) {
        buf_append_str(&error, reason);
    } else {
        client__error_text(status, reason, false, &error);
    }
    const char *text =
        arena_strndup(&watcher->client->replies, (const char *)error.data, error.len);
    buf_fini(&error);
    tell_end(watch, response, status, text);
}

/* ---- requests ---------------------------------------------------------------------------- */

static void send_request(struct client_watcher *watcher, const Etcdserverpb__WatchRequest *request)
{
    buf_reset(&watcher->out);
    pb_encode(request, &watcher->out);
    client_stream_send(&watcher->stream, buf_slice(&watcher->out));
}

static void send_create(struct client_watch *watch)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType filters[2];
    size_t filter_count = 0;
    if (watch->options.no_put) {
        filters[filter_count++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    }
    if (watch->options.no_delete) {
        filters[filter_count++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    }
    create.key = pb_binary(buf_slice(&watch->key));
    create.range_end = pb_binary(buf_slice(&watch->range_end));
    create.start_revision =
        watch->next_revision - (PLANTED(watch_resumes_early) && watch->next_revision > 2);
    create.progress_notify = watch->options.progress_notify;
    create.prev_kv = watch->options.prev_kv;
    create.fragment = watch->options.fragment;
    create.filters = filters;
    create.n_filters = filter_count;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    ASSERT(watch->state == WATCH_PENDING);
    ASSERT(!watch->is_sent);
    watch->is_sent = true;
    send_request(watch->watcher, &request);
}

static void send_cancel(struct client_watcher *watcher, int64_t id)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCancelRequest cancel = ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;
    cancel.watch_id = id;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    request.cancel_request = &cancel;
    send_request(watcher, &request);
}

static void send_progress(struct client_watcher *watcher)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &progress;
    send_request(watcher, &request);
}

/* ---- the stream opens and ends ----------------------------------------------------------- */

static void on_opened(struct client_stream *stream)
{
    struct client_watcher *watcher = CONTAINER_OF(stream, struct client_watcher, stream);
    if (watcher->is_paused) {
        client_stream_pause(stream, true);
    }
}

/* Sends what waits, opening the stream for it. */
static void open_stream(struct client_watcher *watcher)
{
    timer_stop(watcher->client->loop, &watcher->timer);
    if (list_empty(&watcher->pending)) {
        return;
    }
    client_rpc_abort(&watcher->move_check);
    client_stream_open(watcher->client, &watcher->stream);
    LIST_FOR_EACH (&watcher->pending, node) {
        send_create(watch_of(node));
    }
    if (watcher->wants_progress) {
        watcher->wants_progress = false;
        send_progress(watcher);
    }
}

static void on_timer(struct timer *timer)
{
    struct client_watcher *watcher = CONTAINER_OF(timer, struct client_watcher, timer);
    if (!client_stream_is_open(&watcher->stream)) {
        open_stream(watcher);
    }
    for (struct list *node = list_pop(&watcher->deferred); node != NULL;
         node = list_pop(&watcher->deferred)) {
        list_add_tail(&watcher->pending, node);
        watch_of(node)->state = WATCH_PENDING;
        send_create(watch_of(node));
    }
}

/* Everything goes back to PENDING, in an order that does not depend on ids. */
static void requeue_all(struct client_watcher *watcher)
{
    struct list fresh;
    list_init(&fresh);
    list_splice(&fresh, &watcher->pending);
    for (struct list *node = list_pop(&watcher->active); node != NULL;
         node = list_pop(&watcher->active)) {
        struct client_watch *watch = watch_of(node);
        unlink_watch(watch);
        list_add_tail(&watcher->pending, node);
    }
    list_splice(&watcher->pending, &watcher->deferred);
    list_splice(&watcher->pending, &fresh);
    LIST_FOR_EACH (&watcher->pending, node) {
        struct client_watch *watch = watch_of(node);
        watch->state = WATCH_PENDING;
        watch->is_sent = false;
        if (watch->is_orphan) {
            unlink_watch(watch);
            destroy(watch);
        }
    }
}

/* Opens it again after a pause. */
static void resume_later(struct client_watcher *watcher)
{
    struct client *client = watcher->client;
    client_stream_cancel(&watcher->stream);
    requeue_all(watcher);
    timer_start(client->loop, &watcher->timer,
                loop_now(client->loop) + client_recovery_pause_ns(client, ++watcher->failures));
}

static bool continues(struct client_watch *watch, enum client_failure failure)
{
    return client_recovery_count_failure(&watch->recovery, failure,
                                         watch->was_created || watch->options.is_established);
}

/* Ends a watch that no server has canceled. */
static void tell_failure(struct client_watch *watch, uint32_t status, const char *error)
{
    Etcdserverpb__WatchResponse response;
    etcdserverpb__watch_response__init(&response);
    response.canceled = true;
    tell_end(watch, &response, status, error);
}

/* Ends the watches that do not outlast the failure; the others resume on a new stream. */
static void fail_stream(struct client_watcher *watcher, enum client_failure failure,
                        uint32_t status, const char *error)
{
    struct list ended;
    list_init(&ended);
    resume_later(watcher);
    LIST_FOR_EACH (&watcher->pending, node) {
        if (!continues(watch_of(node), failure)) {
            list_del(node);
            list_add_tail(&ended, node);
        }
    }
    for (struct list *node = list_pop(&ended); node != NULL; node = list_pop(&ended)) {
        tell_failure(watch_of(node), status, error);
    }
}

/* The server makes no sense. */
static void end_stream(struct client_watcher *watcher, const char *error)
{
    fail_stream(watcher, CLIENT_FAILURE_DEFINITE, GRPC_INTERNAL, error);
}

static void on_end(struct client_stream *stream, const struct client_result *result)
{
    struct client_watcher *watcher = CONTAINER_OF(stream, struct client_watcher, stream);
    bool is_reported = watcher->is_strict && watcher->client->count == 1 &&
                       strcmp(result->message, CLIENT_LEADERLESS_ERROR) == 0;
    fail_stream(watcher, is_reported ? CLIENT_FAILURE_DEFINITE : result->failure, result->status,
                result->error);
}

/* Closes the stream when its last watch is gone. */
static void close_if_unused(struct client_watcher *watcher)
{
    if (watcher->wanted_count == 0) {
        client_stream_cancel(&watcher->stream);
        timer_stop(watcher->client->loop, &watcher->timer);
        requeue_all(watcher); /* frees the orphans */
        ASSERT(list_empty(&watcher->pending));
    }
}

/* ---- restores ---------------------------------------------------------------------------- */

static void end_restored(struct client_watch *watch)
{
    struct client_watcher *watcher = watch->watcher;
    if (watch->state == WATCH_ACTIVE) {
        send_cancel(watcher, watch->id);
    } else if (watch->is_sent) {
        resume_later(watcher); /* invariant 1 */
    }
    tell_failure(watch, GRPC_OUT_OF_RANGE, CLIENT_WATCH_RESTORED);
    close_if_unused(watcher);
}

static void on_restore_check(void *ctx, const struct client_result *, void *reply)
{
    struct client_watch *watch = ctx;
    const Etcdserverpb__RangeResponse *range = reply;
    /* A failure proves nothing, and the call has logged it. */
    watch->restore_check = NULL;
    if (range != NULL && range->header != NULL &&
        range->header->revision < watch->checked_revision) {
        end_restored(watch);
    }
}

/* A member that is behind the watch may only lag. A linearizable read tells whether the cluster is behind, too. */
static void start_restore_check(struct client_watch *watch)
{
    struct client_watcher *watcher = watch->watcher;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb_binary(watch->key.len > 0 ? buf_slice(&watch->key) : SLICE("\0"));
    range.count_only = true;
    watch->checked_revision = watch->next_revision - 1;
    watch->restore_check = client_rpc_start(watcher->client, METHOD_RANGE, &range, UINT64_MAX,
                                            on_restore_check, watch);
    client_rpc_persist(watch->restore_check, true);
    client_rpc_set_metadata(watch->restore_check, watcher->stream.metadata,
                            watcher->stream.metadata_count);
}

/* Compares the server that has created a watch with the watch's past. Returns false if that has ended the watch. */
static bool check_history(struct client_watch *watch, const Etcdserverpb__ResponseHeader *header)
{
    if (header == NULL || watch->options.ignores_restores || PLANTED(restore_unnoticed)) {
        return true;
    }
    if (watch->cluster_id != 0 && header->cluster_id != 0 &&
        header->cluster_id != watch->cluster_id) {
        end_restored(watch);
        return false;
    }
    watch->cluster_id = header->cluster_id;
    /* A watch may start at a future revision. */
    bool is_ahead = watch->next_revision > client__behind(header->revision);
    watch->has_begun = watch->has_begun || !is_ahead || watch->options.is_established ||
                       watch->next_revision != watch->options.start_revision;
    if (is_ahead && watch->has_begun && watch->next_revision > 0 && watch->restore_check == NULL) {
        start_restore_check(watch);
    }
    return true;
}

/* ---- responses --------------------------------------------------------------------------- */

/* The reason is a text of etcd, bare or as "rpc error: code = … desc = <text>". */
static enum client_failure cancel_failure(const struct client_watcher *watcher, const char *reason)
{
    const char *desc = strstr(reason, "desc = ");
    uint32_t status = client_error_status(reason);
    return client_failure_of(
        watcher->client, status == GRPC_UNKNOWN ? GRPC_FAILED_PRECONDITION : status,
        desc == NULL ? reason : desc + strlen("desc = "), watcher->stream.had_token);
}

/* The server has refused or canceled one watch. A new token needs a new stream, which all watches move to. */
static void on_canceled(struct client_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    struct client_watcher *watcher = watch->watcher;
    struct client *client = watcher->client;
    enum client_failure failure = cancel_failure(watcher, response->cancel_reason);
    if (watch->is_orphan || !continues(watch, failure)) {
        tell_canceled(watch, response);
        close_if_unused(watcher);
    } else if (failure == CLIENT_FAILURE_REJECTION) {
        unlink_watch(watch);
        list_add_tail(&watcher->deferred, &watch->link);
        watch->state = WATCH_DEFERRED;
        watch->is_sent = false;
        timer_start(client->loop, &watcher->timer,
                    loop_now(client->loop) +
                        client_recovery_pause_ns(client, watch->recovery.failures));
    } else {
        if (failure == CLIENT_FAILURE_TOKEN) {
            client__stream_refuse_token(&watcher->stream);
        }
        resume_later(watcher);
    }
}

static void on_created(struct client_watcher *watcher, const Etcdserverpb__WatchResponse *response)
{
    if (list_empty(&watcher->pending)) {
        return; /* an answer to nothing we asked */
    }
    struct client_watch *watch = watch_of(watcher->pending.next);
    if (response->canceled) {
        on_canceled(watch, response);
        return;
    }
    watcher->failures = 0;
    watch->recovery = (struct client_recovery){0};
    if (find(watcher, response->watch_id) != NULL) {
        end_stream(
            watcher,
            "rpc error: code = Internal desc = the server assigned the same ID to two watches");
        return;
    }
    if (watch->is_orphan) {
        send_cancel(watcher, response->watch_id);
        unlink_watch(watch);
        destroy(watch);
        return;
    }
    list_del(&watch->link);
    list_add_tail(&watcher->active, &watch->link);
    watch->state = WATCH_ACTIVE;
    watch->id = response->watch_id;
    map_insert(&watcher->ids, &watch->node, client__id_hash(watch->id));
    if (watch->next_revision == 0 && response->header != NULL) {
        /* A watch from now on starts behind the revision it was created at; when it has to
         * resume before the first event, it must not start at a later one. */
        watch->next_revision = client__behind(response->header->revision);
    }
    if (!check_history(watch, response->header)) {
        return;
    }
    bool is_first = !watch->was_created;
    watch->was_created = true;
    if ((is_first && watch->options.created_notify) || watch->options.by_fragment) {
        tell(watch, response);
    }
}

static void progress(struct client_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    if (response->header != NULL && response->header->revision >= watch->next_revision) {
        watch->next_revision = client__behind(response->header->revision);
    }
    /* A member also sends one for all watches before it moves the stream. */
    if (response->watch_id != PROGRESS_ID || watch->watcher->has_asked_progress) {
        tell(watch, response);
    }
}

/* Each watch goes to the end of the list when it is told, so that those told are found there,
 * whatever a callback frees. */
static void broadcast(struct client_watcher *watcher, const Etcdserverpb__WatchResponse *response)
{
    watcher->round++;
    while (!list_empty(&watcher->active)) {
        struct client_watch *watch = watch_of(watcher->active.next);
        if (watch->round == watcher->round) {
            break;
        }
        watch->round = watcher->round;
        list_del(&watch->link);
        list_add_tail(&watcher->active, &watch->link);
        progress(watch, response);
    }
}

/* False: malformed. What is decoded lies in the arena, its bytes in `message`. */
static bool decode(struct client_watcher *watcher, struct slice message,
                   Etcdserverpb__WatchResponse **out)
{
    return pb_decode_limits(&watcher->client->replies, &etcdserverpb__watch_response__descriptor,
                            message, PB_LIMITS_NONE, out, NULL) == ERR_OK;
}

/* Events, whole or a piece. Messages one behind the other are one message, whose lists are put
 * together: so pieces are only kept, and decoded at the end. */
static void on_events(struct client_watch *watch, struct slice message,
                      Etcdserverpb__WatchResponse *response)
{
    struct client_watcher *watcher = watch->watcher;
    struct buf whole = {0};
    if (watch->options.by_fragment) {
        const Mvccpb__Event *end = response->events[response->n_events - 1];
        watch->next_revision =
            response->fragment ? end->kv->mod_revision : client__behind(end->kv->mod_revision);
        tell(watch, response);
        return;
    }
    if (response->fragment || watch->fragments.len > 0) {
        if (message.len > FRAGMENTS_MAX - watch->fragments.len) {
            end_stream(watcher, "rpc error: code = Internal desc = the fragments of one revision "
                                "are too large");
            return;
        }
        buf_append_slice(&watch->fragments, message);
        if (response->fragment) {
            return;
        }
        whole = watch->fragments;
        watch->fragments = (struct buf){0};
        bool is_good = decode(watcher, buf_slice(&whole), &response);
        ASSERT(is_good); /* each of them was */
        response->fragment = false;
    }
    const Mvccpb__Event *last = response->events[response->n_events - 1];
    if (last->kv != NULL && last->kv->mod_revision >= watch->next_revision) {
        watch->next_revision = client__behind(last->kv->mod_revision);
    }
    tell(watch, response);
    buf_fini(&whole);
}

static void on_response(struct client_watcher *watcher, struct slice message,
                        Etcdserverpb__WatchResponse *response)
{
    if (response->created) {
        on_created(watcher, response);
        return;
    }
    bool is_progress = response->n_events == 0 && !response->canceled;
    if (is_progress && response->watch_id == PROGRESS_ID) {
        broadcast(watcher, response);
        return;
    }
    struct client_watch *watch = find(watcher, response->watch_id);
    if (watch == NULL) {
        return; /* canceled by its owner meanwhile */
    }
    if (response->canceled) {
        /* Compatibility: upstream keeps a compacted watch until it is canceled, and meanwhile
         * responds to no progress request of the stream. */
        if (response->compact_revision != 0) {
            send_cancel(watcher, watch->id);
        }
        on_canceled(watch, response);
    } else if (is_progress && !response->fragment && watch->fragments.len == 0) {
        progress(watch, response);
    } else if (response->n_events > 0) {
        on_events(watch, message, response);
    }
}

/* Every event must have a key-value: we promise those who are told. */
static bool is_whole(const Etcdserverpb__WatchResponse *response)
{
    for (size_t i = 0; i < response->n_events; i++) {
        if (response->events[i]->kv == NULL) {
            return false;
        }
    }
    return true;
}

static void on_message(struct client_stream *stream, struct slice message)
{
    struct client_watcher *watcher = CONTAINER_OF(stream, struct client_watcher, stream);
    Etcdserverpb__WatchResponse *response = NULL;
    if (!decode(watcher, message, &response) || !is_whole(response)) {
        end_stream(watcher, "rpc error: code = Internal desc = grpc: failed to unmarshal the "
                            "received message");
    } else {
        on_response(watcher, message, response);
    }
    arena_reset(&watcher->client->replies);
}

/* ---- leaving a stalled member ------------------------------------------------------------ */

static void on_move_check(void *ctx, const struct client_result *result, void *)
{
    struct client_watcher *watcher = ctx;
    watcher->move_check = NULL;
    bool would_end = result->status == GRPC_UNAUTHENTICATED || result->type == STATUS_COMPACTED;
    if (!would_end && client_stream_is_open(&watcher->stream)) {
        resume_later(watcher);
    }
}

/* Starts a read at the oldest revision that a watch needs. */
static bool stays_until_checked(struct client_stream *stream)
{
    struct client_watcher *watcher = CONTAINER_OF(stream, struct client_watcher, stream);
    if (!watcher->moves_with_care || list_empty(&watcher->active)) {
        return false;
    }
    const struct client_watch *oldest = watch_of(watcher->active.next);
    LIST_FOR_EACH (&watcher->active, node) {
        oldest = watch_of(node)->next_revision < oldest->next_revision ? watch_of(node) : oldest;
    }
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb_binary(oldest->key.len > 0 ? buf_slice(&oldest->key) : SLICE("\0"));
    range.revision = oldest->next_revision;
    range.count_only = true;
    if (watcher->move_check == NULL) {
        watcher->move_check = client_rpc_start(watcher->client, METHOD_RANGE, &range, UINT64_MAX,
                                               on_move_check, watcher);
        client_rpc_set_metadata(watcher->move_check, stream->metadata, stream->metadata_count);
    }
    return true;
}

void client_watcher_move_with_care(struct client_watcher *watcher)
{
    watcher->moves_with_care = true;
}

static const struct client_stream_handler stream_events = {
    .opened = on_opened, .message = on_message, .end = on_end, .stays = stays_until_checked};

/* ---- life cycle -------------------------------------------------------------------------- */

struct client_watcher *client_watcher_new(struct client *client, bool requires_leader)
{
    struct client_watcher *watcher = NEW(struct client_watcher);
    watcher->client = client;
    watcher->stream = (struct client_stream){.path = method_path(METHOD_WATCH),
                                             .handler = &stream_events,
                                             .deadline = UINT64_MAX,
                                             .requires_leader = requires_leader,
                                             .is_reopened = true};
    timer_init(&watcher->timer, on_timer);
    list_init(&watcher->pending);
    list_init(&watcher->active);
    list_init(&watcher->deferred);
    map_init(&watcher->ids);
    return watcher;
}

struct client_watcher *client_watcher_new_strict(struct client *client)
{
    struct client_watcher *watcher = client_watcher_new(client, true);
    watcher->is_strict = true;
    return watcher;
}

void client_watcher_use_token(struct client_watcher *watcher, struct slice token)
{
    ASSERT(!client_stream_is_open(&watcher->stream));
    buf_reset(&watcher->token);
    buf_append_slice(&watcher->token, token);
    watcher->shown = (struct grpc_metadata){SLICE("token"), buf_slice(&watcher->token)};
    watcher->stream.metadata = &watcher->shown;
    watcher->stream.metadata_count = token.len > 0;
    /* A move can end a watch whose owner has not asked for one. */
    watcher->stream.declines_failover = true;
}

void client_watcher_free(struct client_watcher **out)
{
    struct client_watcher *watcher = *out;
    if (watcher == NULL) {
        return;
    }
    client_stream_cancel(&watcher->stream);
    timer_stop(watcher->client->loop, &watcher->timer);
    requeue_all(watcher);
    for (struct list *node = list_pop(&watcher->pending); node != NULL;
         node = list_pop(&watcher->pending)) {
        struct client_watch *watch = watch_of(node);
        watch->state = WATCH_ENDED;
        watch->watcher = NULL;
        client_rpc_abort(&watch->restore_check);
    }
    client_rpc_abort(&watcher->move_check);
    map_fini(&watcher->ids);
    buf_fini(&watcher->out);
    buf_fini(&watcher->token);
    mem_free(watcher);
    *out = NULL;
}

struct client_watch *client_watch_start(struct client_watcher *watcher,
                                        const struct client_watch_options *options,
                                        client_watch_fn *fn, void *ctx)
{
    struct client_watch *watch = NEW(struct client_watch);
    watch->watcher = watcher;
    watch->options = *options;
    watch->fn = fn;
    watch->ctx = ctx;
    watch->state = WATCH_PENDING;
    watch->next_revision = options->start_revision;
    buf_append_slice(&watch->key, options->key);
    buf_append_slice(&watch->range_end, options->range_end);
    list_init(&watch->link);
    list_add_tail(&watcher->pending, &watch->link);
    watcher->wanted_count++;
    if (client_stream_is_open(&watcher->stream)) {
        send_create(watch);
    } else if (!timer_running(&watcher->timer)) {
        open_stream(watcher);
    }
    return watch;
}

void client_watch_free(struct client_watch **out)
{
    struct client_watch *watch = *out;
    if (watch == NULL) {
        return;
    }
    *out = NULL;
    struct client_watcher *watcher = watch->watcher;
    if (watch->state == WATCH_ENDED) {
        destroy(watch);
        return;
    }
    watcher->wanted_count--;
    client_rpc_abort(&watch->restore_check);
    if (watch->state == WATCH_PENDING && watch->is_sent) {
        watch->is_orphan = true;
    } else {
        if (watch->state == WATCH_ACTIVE) {
            send_cancel(watcher, watch->id);
        }
        unlink_watch(watch);
        destroy(watch);
    }
    close_if_unused(watcher);
}

void client_watcher_progress(struct client_watcher *watcher)
{
    watcher->has_asked_progress = true;
    if (client_stream_is_open(&watcher->stream)) {
        send_progress(watcher);
    } else {
        watcher->wants_progress = !list_empty(&watcher->pending);
    }
}

void client_watcher_pause(struct client_watcher *watcher, bool is_paused)
{
    watcher->is_paused = is_paused;
    client_stream_pause(&watcher->stream, is_paused);
}

bool client_watch_is_active(const struct client_watch *watch)
{
    return watch->state == WATCH_ACTIVE;
}

int64_t client_watch_next_revision(const struct client_watch *watch)
{
    return watch->next_revision;
}

void client_watcher_check(const struct client_watcher *watcher)
{
    size_t active = 0;
    bool is_open = client_stream_is_open(&watcher->stream);
    for (const struct list *node = watcher->active.next; node != &watcher->active;
         node = node->next) {
        const struct client_watch *watch = CONTAINER_OF_CONST(node, struct client_watch, link);
        ASSERT(is_open);
        ASSERT(watch->state == WATCH_ACTIVE);
        ASSERT(!watch->is_orphan);
        ASSERT(find(watcher, watch->id) == watch);
        active++;
    }
    ASSERT(watcher->ids.count == active);
    size_t wanted = active;
    for (const struct list *node = watcher->pending.next; node != &watcher->pending;
         node = node->next) {
        const struct client_watch *watch = CONTAINER_OF_CONST(node, struct client_watch, link);
        ASSERT(watch->state == WATCH_PENDING);
        ASSERT(watch->is_sent == is_open);
        ASSERT(is_open || !watch->is_orphan);
        wanted += !watch->is_orphan;
    }
    for (const struct list *node = watcher->deferred.next; node != &watcher->deferred;
         node = node->next) {
        ASSERT(is_open);
        ASSERT(timer_running(&watcher->timer));
        wanted++;
    }
    ASSERT(watcher->wanted_count == wanted);
}
