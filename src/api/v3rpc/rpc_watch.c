/* etcdserverpb.Watch: one stream, many watchers.
 *
 * The stream's requests make and cancel watchers of the server's hub (state/watch/watch.h); this is their
 * sink. Answers to requests go out at once, events when the hub has them and the stream has room.
 * While it has none, its requests are not read either: so a client that asks and does not read is
 * held, and what a stream can cost is bounded by GRPC_SEND_HIGH and one batch.
 *
 * The order on a stream: "created" comes before any event of its watcher, and after "canceled"
 * comes nothing; the hub calls nobody from inside watch_create(). While a rate limit delays a create
 * request, no later request is read, because clients match responses to requests by their order.
 *
 * A client may resume after the header's revision of any response but "created". That one names the
 * store's revision even for a start in the past, as in upstream etcd, because clients compare the two
 * to detect a start in the future. The fragments of a response share its header.
 *
 * A call ends when the client leaves, when a member without a leader may not serve it (hasleader),
 * when it has asked to leave an unavailable member, when a watcher of clientv3 lacks memory,
 * or when the process stops. That the client has
 * closed its side does not end it, as in etcd. */
#include "api/v3rpc/rpc_stream.h"
#include "api/v3rpc/watch_reply.h"
#include "api/v3rpc/watch_times.h"

#include "base/mem.h"
#include "machine/machine.h"

#include "rpc.pb-c.h"

/* Small messages are copied: that costs less than to keep a reference to every piece. */
#define COPY_MAX ((size_t)4096)
static_assert(COPY_MAX <= GRPC_ROOM_MAX && COPY_MAX <= CONFIG_GRPC_OVERHEAD,
              "a small message has room, and is not cut into fragments");
/* RFC 9218: before replies in bulk. */
#define WATCH_URGENCY 2

/* Requests of all streams between two runs of rpc_watch.resume, about 0.5 ms of work. After that each
 * stream is paused at its next request, and they resume in turn. */
#define BURST_REQUESTS 512

/* Reading the clock twice would be a good part of the work for a small message: one in many is
 * measured, and stands for those that follow. */
#define MEASURED_EVERY 16

/* A stream moves only this early in an outage or in its life. Later, a compaction is too likely. */
#define MOVE_WITHIN_NS (2 * NS_PER_SEC)

struct rpc_watch {
    struct api *api;
    struct send_times times;
    struct list calls;
    unsigned burst_requests;
    struct list throttled; /* calls that are paused for BURST_REQUESTS */
    struct task resume;
    size_t fragment_max;
    struct metric *pending;
    struct metric *highest_start;
    struct arena arena;               /* one request */
    struct watch_reply_header header; /* of the last small message */
    struct buf head;
    struct buf message;
    struct grpc_chunk *chunks;
    size_t chunk_cap;
};

struct watch_call {
    struct rpc_stream
        rpc; /* Its guard requires only that the user exists; the hub checks each watcher's keys. */
    struct rpc_watch *watch;
    struct identity who; /* as of the last create request with a valid token; in the call's arena */
    struct list link;    /* rpc_watch.calls */
    struct list throttled_link;
    mono_ns started;
    uint64_t interval_ns; /* between progress notes; 0: not chosen yet */
    struct timer tick;
    struct buf delayed; /* the WatchCreateRequest that rpc.waiter is for */
    bool was_current;   /* The credentials were, when that request arrived. */
    uint64_t unsent;    /* events sent since the stream's output was empty */
    mono_ns move_announced_at;
    int64_t resume_revision; /* The client would resume no watcher before it. */
    int64_t highest_start;   /* The highest start revision; 0 once its watcher is canceled. */
    watch_id highest_start_id;
};

static struct watch_call *watch_call_of(struct rpc_stream *stream)
{
    return CONTAINER_OF(stream, struct watch_call, rpc);
}

/* ---- sending -------------------------------------------------------------------------------- */

static void send(struct watch_call *w, const struct watch_reply *reply)
{
    struct buf *message = &w->watch->message;
    if (reply->canceled && reply->id == w->highest_start_id) {
        w->highest_start = 0;
    }
    buf_reset(message);
    watch_reply_put(message, reply);
    rpc_counters_sent(rpc__counters(w->rpc.call));
    grpc_call_send_copy(w->rpc.call, buf_slice(message));
}

/* What is no event: answers to requests, and how far a watch is. */
static void send_timed(struct watch_call *w, const struct watch_reply *reply,
                       struct histogram *histogram)
{
    struct env *env = w->watch->api->options.env;
    mono_ns began = env_now_mono(env);
    send(w, reply);
    histogram_observe(histogram, (double)(env_now_mono(env) - began) / (double)NS_PER_SEC);
}

static void watch_call_end(struct rpc_stream *stream)
{
    struct watch_call *w = watch_call_of(stream);
    timer_stop(stream->api->options.loop, &w->tick);
    list_del(&w->link);
    list_del(&w->throttled_link);
}

static void watch_call_free(struct rpc_stream *stream)
{
    struct watch_call *w = watch_call_of(stream);
    buf_fini(&w->delayed);
    mem_free(w);
}

/* Returns true if the client may well have the permission, but has to show it: authentication was enabled
 * after the stream began, or a snapshot has replaced the users. clientv3 gives up a canceled watch, but
 * resumes after a broken stream with a new token. So the stream ends, and nothing more is sent on it. */
static bool must_reauthenticate(const struct watch_call *w)
{
    return w->rpc.guard.status == STATUS_USER_EMPTY || w->rpc.guard.status == STATUS_REAUTHENTICATE;
}

static void watch_call_revoked(struct rpc_stream *stream)
{
    if (must_reauthenticate(watch_call_of(stream))) {
        rpc_stream_fail(stream, STATUS_REAUTHENTICATE);
    }
}

static const struct rpc_stream_type watch_call_type = {
    .end = watch_call_end,
    .destroy = watch_call_free,
    .revoked = watch_call_revoked,
};

/* ---- events --------------------------------------------------------------------------------- */

/* The hub asks this before it works for a watcher, so the client pays for what follows. */
static bool sink_writable(void *ctx)
{
    struct rpc_stream *stream = ctx;
    usage_charge(stream->api->options.loop, grpc_call_usage(stream->call));
    return rpc_stream_may_send(stream);
}

struct part {
    struct watch_call *w;
    struct watch_body *body;
};

static void send_part_copy(struct part *part, struct slice head, struct watch_cursor from,
                           size_t len)
{
    struct buf *message = &part->w->watch->message;
    struct slice piece;
    buf_reset(message);
    buf_append_slice(message, head);
    while (watch_cursor_take(part->body, &from, &len, &piece)) {
        buf_append_slice(message, piece);
    }
    grpc_call_send_copy(part->w->rpc.call, buf_slice(message));
}

static void release_body(void *body)
{
    watch_body_unref(body);
}

static void release_chunk(void *chunk)
{
    chunk_unref(chunk);
}

static struct grpc_chunk *chunk_add(struct rpc_watch *watch, size_t count)
{
    ARRAY_GROW(watch->chunks, count, watch->chunk_cap);
    return &watch->chunks[count];
}

static void send_part_shared(struct part *part, struct slice head, struct watch_cursor from,
                             size_t len)
{
    struct rpc_watch *watch = part->w->watch;
    struct slice piece;
    size_t count = 0;
    void *copy = mem_dup(head.data, head.len);
    *chunk_add(watch, count++) = (struct grpc_chunk){
        .bytes = slice_of(copy, head.len),
        .release = mem_free,
        .ctx = copy,
    };
    /* A piece of a fragment keeps only its own chunk, so a large body is freed as its fragments leave. */
    bool is_whole = len == part->body->len;
    for (size_t at = from.piece; watch_cursor_take(part->body, &from, &len, &piece); at++) {
        struct chunk *chunk = is_whole ? NULL : part->body->pieces[at].chunk;
        *chunk_add(watch, count++) = (struct grpc_chunk){
            .bytes = piece,
            .release = chunk != NULL ? release_chunk : release_body,
            .ctx = chunk != NULL ? (void *)chunk_ref(chunk) : (void *)watch_body_ref(part->body),
        };
    }
    grpc_call_send_chunks(part->w->rpc.call, watch->chunks, count);
}

static void send_part(void *ctx, struct slice head, struct watch_cursor from, size_t len)
{
    struct part *part = ctx;
    rpc_counters_sent(rpc__counters(part->w->rpc.call));
    if (head.len + len <= COPY_MAX) {
        send_part_copy(part, head, from, len);
    } else {
        send_part_shared(part, head, from, len);
    }
}

static struct reply_header header_at(const struct rpc_watch *watch, int64_t revision)
{
    struct reply_header header = server_header(watch->api->server);
    header.revision = revision;
    return header;
}

/* Most are small, and in one piece: they are written right into what leaves. */
static bool send_small(struct watch_call *w, const struct reply_header *header, watch_id id,
                       const struct watch_body *body)
{
    struct rpc_watch *watch = w->watch;
    if (body->piece_count != 1 || body->len > COPY_MAX / 2) {
        return false;
    }
    watch_reply_header_set(&watch->header, header);
    size_t len = watch_reply_whole_size(&watch->header, id, body->pieces[0].bytes);
    uint8_t *at = grpc_call_send_room(w->rpc.call, len);
    if (at == NULL) {
        return false;
    }
    rpc_counters_sent(rpc__counters(w->rpc.call));
    uint8_t *end = watch_reply_whole_put(at, &watch->header, id, body->pieces[0].bytes);
    ASSERT(end == at + len);
    return true;
}

/* History and compression take new memory for each stream. Live events are shared, and their writes were admitted, but a
 * delete or a small put can have a much larger prev_kv. */
static size_t unadmitted_len(const struct watch_call *w, const struct watch_batch *batch)
{
    const struct watch_body *body = batch->body;
    if (batch->is_from_history || grpc_call_compresses(w->rpc.call)) {
        return body->len;
    }
    size_t written = body->len - body->prev_len;
    return body->prev_len > written ? body->prev_len - written : 0;
}

static bool may_take(void *ctx, uint64_t bytes)
{
    const struct watch_call *w = watch_call_of(ctx);
    return admission_may_take(w->watch->api->options.admission, bytes, NULL);
}

/* Returns false if the call has ended; Unavailable makes its client resume. */
static bool admit_copy(struct watch_call *w, size_t len)
{
    struct errbuf why;
    if (admission_may_keep(w->watch->api->options.admission, len, &why)) {
        return true;
    }
    rpc_stream_end(&w->rpc, GRPC_UNAVAILABLE, why.text);
    return false;
}

static void send_events(struct watch_call *w, const struct watch_batch *batch)
{
    struct rpc_watch *watch = w->watch;
    struct part part = {.w = w, .body = batch->body};
    struct watch_reply reply = {.header = header_at(watch, batch->revision), .id = batch->id};
    if (batch->body->len > UINT32_MAX - COPY_MAX && !batch->may_fragment) {
        rpc_stream_end(&w->rpc, GRPC_RESOURCE_EXHAUSTED,
                       "grpc: trying to send message larger than max");
        return; /* no message can be so long */
    }
    if (!admit_copy(w, unadmitted_len(w, batch))) {
        return;
    }
    if (grpc_call_queued(w->rpc.call) == 0) {
        w->unsent = 0;
    }
    /* The client resumes after the last event, which in history can be long before the batch's revision. */
    if (watch_stream_watchers(w->rpc.watchers) == 1 && !batch->is_from_history) {
        w->resume_revision = batch->revision;
    }
    w->unsent += batch->body->event_count;
    w->rpc.responses += batch->upstream_responses;
    limit_stream_charge(&w->rpc.limit, batch->body->len);
    if (send_small(w, &reply.header, batch->id, batch->body)) {
        return;
    }
    watch_reply_events(&reply, batch->body, batch->may_fragment, watch->fragment_max, &watch->head,
                       send_part, &part);
}

static void sink_events(void *ctx, const struct watch_batch *batch)
{
    struct watch_call *w = watch_call_of(ctx);
    struct send_times *times = &w->watch->times;
    struct env *env = w->watch->api->options.env;
    size_t count = batch->body->event_count;
    bool is_measured = times->unmeasured == 0;
    mono_ns began = is_measured ? env_now_mono(env) : 0;
    send_events(w, batch);
    times->took_ns = is_measured ? env_now_mono(env) - began : times->took_ns;
    times->unmeasured = (times->unmeasured + 1) % MEASURED_EVERY;
    double seconds = (double)times->took_ns / (double)NS_PER_SEC;
    histogram_observe(times->events, seconds);
    histogram_observe(times->event, seconds / (double)(count == 0 ? 1 : count));
}

static void watch_note_failure(const struct watch_call *w, const char *reason)
{
    grpc_call_note_failure(w->rpc.call, "Watch", reason);
}

static void sink_canceled(void *ctx, watch_id id, int64_t compact_revision, const char *reason)
{
    struct watch_call *w = watch_call_of(ctx);
    struct watch_reply reply = {
        .header = header_at(w->watch, 0), /* as etcd: without a revision */
        .id = id,
        .canceled = true,
        .compact_revision = compact_revision,
        .cancel_reason = reason,
    };
    /* Compatibility: clientv3 drops the reason of a cancellation and just closes the channel, unless it names a compaction.
     * Some programs then watch again from that revision without a list. It does report the status of the stream. */
    if (reason != NULL && strstr(reason, "memory is short") != NULL &&
        grpc_call_is_clientv3(w->rpc.call)) {
        rpc_stream_end(&w->rpc, GRPC_RESOURCE_EXHAUSTED, reason);
        return;
    }
    if (compact_revision > 0 || reason != NULL) {
        watch_note_failure(w, compact_revision > 0 ? status_text(STATUS_COMPACTED) : reason);
    }
    limit_stream_remove_watcher(&w->rpc.limit);
    if (!must_reauthenticate(w)) {
        send_timed(w, &reply, w->watch->times.control);
    }
}

static void sink_progress(void *ctx, watch_id id, int64_t revision)
{
    struct watch_call *w = watch_call_of(ctx);
    struct watch_reply reply = {.header = header_at(w->watch, revision), .id = id};
    if (!must_reauthenticate(w)) { /* it would cover events that were withheld */
        if (id == WATCH_ID_NONE || watch_stream_watchers(w->rpc.watchers) == 1) {
            w->resume_revision = revision;
        }
        send_timed(w, &reply, w->watch->times.progress);
    }
}

static void *sink_owner(void *ctx)
{
    struct watch_call *w = watch_call_of(ctx);
    w->who.is_deleted = w->rpc.guard.status != STATUS_OK;
    return &w->who;
}

static const struct watch_sink watch_sink = {
    .owner = sink_owner,
    .writable = sink_writable,
    .has_reserve = rpc_stream_has_reserve,
    .events = sink_events,
    .canceled = sink_canceled,
    .progress = sink_progress,
};

/* ---- progress at intervals ------------------------------------------------------------------ */

/* Compatibility: in etcd a ticker runs from the beginning of each stream, whenever its watchers
 * come, with up to a tenth more than the interval, so that streams do not all speak at once. Here
 * the timer runs only while somebody asks for notes, at the same moments. */
static void tick_start(struct watch_call *w)
{
    struct api *api = w->watch->api;
    if (w->interval_ns == 0) {
        uint64_t interval = (uint64_t)config_watch_progress_ns(api->config);
        w->interval_ns = interval + env_random_u64(api->options.env) % (interval / 10 + 1);
    }
    uint64_t ticks = (loop_now(api->options.loop) - w->started) / w->interval_ns;
    timer_start(api->options.loop, &w->tick, w->started + (ticks + 1) * w->interval_ns);
}

static void on_tick(struct timer *timer)
{
    struct watch_call *w = CONTAINER_OF(timer, struct watch_call, tick);
    watch_stream_tick(w->rpc.watchers);
    if (watch_stream_progress_watchers(w->rpc.watchers) > 0) {
        tick_start(w);
    }
}

/* ---- requests ------------------------------------------------------------------------------- */

static unsigned flags_of(const Etcdserverpb__WatchCreateRequest *create)
{
    unsigned flags = (create->prev_kv ? WATCH_PREV_KV : 0u) |
                     (create->progress_notify ? WATCH_PROGRESS : 0u) |
                     (create->fragment ? WATCH_FRAGMENT : 0u);
    for (size_t i = 0; i < create->n_filters; i++) {
        int filter = (int)create->filters[i]; /* what etcd does not know it passes over */
        if (filter == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT) {
            flags |= WATCH_NO_PUT;
        } else if (filter == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE) {
            flags |= WATCH_NO_DELETE;
        }
    }
    return flags;
}

/* Checks the token for a create request. False: it is invalid. That rejects only the new watch, and the
 * stream's other watches continue. */
static bool identify(struct watch_call *w)
{
    struct identity who;
    if (rpc__who_in(w->rpc.call, &w->watch->arena, &who) != STATUS_OK) {
        return false;
    }
    if (w->who.user.len == 0 && who.user.len > 0) { /* a stream has one token, so one user */
        w->who.user = slice_of(arena_dup(grpc_call_arena(w->rpc.call), who.user.data, who.user.len),
                               who.user.len);
    }
    w->who.auth_revision = who.auth_revision;
    return true;
}

/* Why a watcher is not created. */
struct refusal {
    const char
        *reason;    /* for the client, in the request's arena or static; NULL: nothing refuses it */
    bool is_denial; /* It concerns the user's identity or permissions. */
};

/* Makes the checks that precede every read, in the same order. `rejection` is that of a rate limit, or NULL. */
static struct refusal admit(struct watch_call *w, const struct errbuf *rejection)
{
    struct api *api = w->watch->api;
    struct errbuf why;
    if (!identify(w)) {
        return (struct refusal){
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token", true};
    }
    if (!admission_has_memory(api->options.admission, ADMISSION_READ, &why)) {
        return (struct refusal){.reason = arena_printf(&w->watch->arena, "%s", why.text)};
    }
    const struct caller caller = rpc__caller(w->rpc.call, &w->who);
    if (rejection == NULL && rpc_stream_admit_watcher(&w->rpc, &caller, &why)) {
        return (struct refusal){0};
    }
    return (struct refusal){.reason = arena_printf(&w->watch->arena,
                                                   "rpc error: code = ResourceExhausted desc = %s",
                                                   rejection != NULL ? rejection->text : why.text)};
}

/* The hub checks the user's permission for the keys, now and whenever it changes. */
static struct refusal add_to_hub(struct watch_call *w, const struct watch_request *request,
                                 watch_id *id_out)
{
    const char *denial = NULL;
    enum err err = watch_create(w->rpc.watchers, request, id_out, &denial);
    const char *reason = err == ERR_OK                         ? NULL
                         : err == ERR_PERM || err == ERR_AGAIN ? denial
                         : err == ERR_INVALID                  ? "mvcc: watcher range is empty"
                         : err == ERR_EXISTS
                             ? "mvcc: duplicate watch ID provided on the WatchStream"
                         : err == ERR_COMPACTED ? status_text(STATUS_COMPACTED)
                                                : "etcdserver: too many watchers on one stream";
    return (struct refusal){err != ERR_OK && reason == NULL ? "" : reason, err == ERR_PERM};
}

static void note_created(struct watch_call *w, const Etcdserverpb__WatchCreateRequest *message,
                         const struct watch_reply *reply)
{
    int64_t from = message->start_revision > 0 ? message->start_revision : reply->header.revision;
    if (from < w->resume_revision || watch_stream_watchers(w->rpc.watchers) == 1) {
        w->resume_revision = from;
    }
    limit_stream_add_watcher(&w->rpc.limit);
    if (message->start_revision > w->highest_start) {
        w->highest_start = message->start_revision;
        w->highest_start_id = reply->id;
    }
    if (message->progress_notify && !timer_running(&w->tick)) {
        tick_start(w);
    }
    if (!rpc__guard_has_begun(&w->rpc.guard)) {
        rpc_stream_require(&w->rpc, &w->who, &(struct rpc_need){0});
    }
    if (w->watch->api->options.tracer != NULL) {
        rpc__trace_watch(w->rpc.call, message);
    }
}

static void create(struct watch_call *w, const Etcdserverpb__WatchCreateRequest *message,
                   const struct errbuf *rejection)
{
    struct watch_request request = {
        .key = slice_of(message->key.data, message->key.len),
        .range_end = slice_of(message->range_end.data, message->range_end.len),
        .start_revision = message->start_revision,
        .id = message->watch_id,
        .flags = flags_of(message),
    };
    struct watch_reply reply = {
        .header = server_header(w->watch->api->server),
        .id = WATCH_ID_NONE,
        .created = true,
    };
    struct refusal refusal = admit(w, rejection);
    if (refusal.reason == NULL) {
        refusal = add_to_hub(w, &request, &reply.id);
    }
    reply.canceled = refusal.reason != NULL;
    reply.cancel_reason = refusal.reason;
    if (reply.canceled) {
        watch_note_failure(w, refusal.reason);
    } else {
        note_created(w, message, &reply);
    }
    rpc__audit_watch(w->rpc.call, message, refusal.is_denial, refusal.reason);
    LOG_DEBUG(server_log(w->watch->api->server), "watch requested", log_i64("watch-id", reply.id),
              log_slice("key", request.key), log_slice("range-end", request.range_end),
              log_i64("start-revision", request.start_revision),
              log_bool("canceled", reply.canceled));
    send_timed(w, &reply, w->watch->times.control);
}

static bool must_pause(struct watch_call *w)
{
    return !grpc_call_writable(w->rpc.call) || w->rpc.waiter.wait != NULL;
}

/* Returns false if identify() has found a stale JWT, or no user although one is required. */
static bool is_identity_current(const struct watch_call *w)
{
    const struct server *server = w->watch->api->server;
    return !server_auth_is_enabled(server) || w->who.auth_revision >= server_auth_revision(server);
}

static void create_on_due(struct limit_waiter *waiter, const struct errbuf *rejection)
{
    struct watch_call *w = CONTAINER_OF(waiter, struct watch_call, rpc.waiter);
    Etcdserverpb__WatchCreateRequest *message = NULL;
    arena_reset(&w->watch->arena);
    /* The delay must not cost the client its watch; see must_reauthenticate(). */
    if (w->was_current && !(identify(w) && is_identity_current(w))) {
        rpc_stream_fail(&w->rpc, STATUS_REAUTHENTICATE);
        return;
    }
    enum err err =
        pb_decode_limits(&w->watch->arena, &etcdserverpb__watch_create_request__descriptor,
                         buf_slice(&w->delayed), PB_LIMITS_NONE, &message, NULL);
    ASSERT(err == ERR_OK); /* create_or_delay() has encoded it. */
    create(w, message, rejection);
    buf_fini(&w->delayed);
    grpc_call_pause(w->rpc.call, must_pause(w));
}

static void create_or_delay(struct watch_call *w, const Etcdserverpb__WatchCreateRequest *message,
                            size_t len)
{
    struct limits *limits = &w->watch->api->limits;
    enum limit_verdict verdict = LIMIT_ADMITTED;
    struct errbuf why;
    if (limits->is_active && identify(w)) {
        const struct caller caller = rpc__caller(w->rpc.call, &w->who);
        w->rpc.waiter.done = create_on_due;
        verdict = limits_await_watcher(limits, &caller, len, &w->rpc.waiter, &why);
    }
    if (verdict == LIMIT_DELAYED) {
        w->was_current = is_identity_current(w);
        pb_encode(message, &w->delayed);
    } else {
        create(w, message, verdict == LIMIT_REJECTED ? &why : NULL);
    }
}

/* Compatibility: upstream names the current revision even if the watcher lags, and a client that resumes
 * after it would lose the undelivered events. */
static void cancel(struct watch_call *w, const Etcdserverpb__WatchCancelRequest *message)
{
    int64_t delivered = watch_delivered_revision(w->rpc.watchers, message->watch_id);
    if (watch_cancel(w->rpc.watchers, message->watch_id)) {
        struct watch_reply reply = {
            .header = header_at(w->watch, delivered),
            .id = message->watch_id,
            .canceled = true,
        };
        limit_stream_remove_watcher(&w->rpc.limit);
        send(w, &reply);
    }
}

static void on_message(struct grpc_call *call, struct slice bytes)
{
    struct watch_call *w = watch_call_of(grpc_call_data(call));
    struct rpc_watch *watch = w->watch;
    Etcdserverpb__WatchRequest *request = NULL;
    struct errbuf why;
    arena_reset(&watch->arena);
    rpc_counters_received(rpc__counters(call));
    if (pb_decode(&watch->arena, &etcdserverpb__watch_request__descriptor, bytes, &request, &why) !=
        ERR_OK) {
        rpc_metrics_stream_failed(rpc__api(call)->rpc_metrics, RPC_STREAM_WATCH);
        rpc_stream_end(
            &w->rpc, GRPC_INTERNAL,
            arena_printf(grpc_call_arena(call), "grpc: error unmarshalling request: %s", why.text));
        return;
    }
    loop_task_add(watch->api->options.loop, LOOP_STEP, &watch->resume);
    bool is_throttled = ++watch->burst_requests >= BURST_REQUESTS;
    if (is_throttled && list_empty(&w->throttled_link)) {
        list_add_tail(&watch->throttled, &w->throttled_link);
    }
    switch (request->request_union_case) {
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST:
        create_or_delay(w, request->create_request, bytes.len);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST:
        cancel(w, request->cancel_request);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST:
        watch_stream_ask_progress(w->rpc.watchers);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION__NOT_SET:
    case _ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION__CASE_IS_INT_SIZE:
        break; /* as etcd: passed over */
    }
    if (must_pause(w) || is_throttled) {
        grpc_call_pause(call, true);
    }
}

static void resume_throttled(struct task *task)
{
    struct rpc_watch *watch = CONTAINER_OF(task, struct rpc_watch, resume);
    watch->burst_requests = 0;
    while (watch->burst_requests < BURST_REQUESTS && !list_empty(&watch->throttled)) {
        struct watch_call *w =
            CONTAINER_OF(list_pop(&watch->throttled), struct watch_call, throttled_link);
        /* It may hand over messages, which schedule this task again and may end the call. */
        grpc_call_pause(w->rpc.call, must_pause(w));
    }
}

/* ---- a call's life -------------------------------------------------------------------------- */

static bool watch_may_move(struct rpc_lasting *lasting)
{
    struct watch_call *w = CONTAINER_OF(lasting, struct watch_call, rpc.lasting);
    mono_ns outage_began = lasting->api->lasting.outage_began;
    mono_ns since = w->started > outage_began ? w->started : outage_began;
    mono_ns now = loop_now(lasting->api->options.loop);
    if (now - since >= MOVE_WITHIN_NS || !rpc__may_refuse(w->rpc.call)) {
        return false;
    }
    if (watch_stream_watchers(w->rpc.watchers) == 0) {
        return true;
    }
    /* A watch that may be unable to resume can outlast a short outage here. With a password, clientv3 logs in first,
     * even if authentication is disabled. At this member that takes until it has applied the compactions of the outage. */
    if (!rpc__asks_for_failover(w->rpc.call)) {
        return grpc_call_token(w->rpc.call).len == 0 &&
               !grpc_call_origin(w->rpc.call)->has_tried_login &&
               w->resume_revision >=
                   mvcc_compact_revision(server_machine(lasting->api->server)->mvcc);
    }
    /* An idle watcher would otherwise resume at a revision that was compacted long ago. The notification leaves
     * before the next sweep. WithRequireLeader gets none: clientv3 before 3.6 could repeat an event after it. */
    if (w->move_announced_at < since) {
        w->move_announced_at = now;
        watch_stream_ask_progress(w->rpc.watchers);
    }
    return w->move_announced_at < now;
}

static void on_start(struct grpc_call *call)
{
    struct rpc_watch *watch = rpc__api(call)->watch;
    enum status status = rpc__start(call);
    if (status != STATUS_OK) {
        rpc__finish_status(call, status);
        return;
    }
    struct watch_call *w = NEW(struct watch_call);
    w->watch = watch;
    rpc_stream_begin(&w->rpc, call, &watch_call_type);
    w->started = loop_now(watch->api->options.loop);
    w->rpc.watchers = watch_stream_open(server_watch_hub(watch->api->server), &watch_sink, &w->rpc);
    if (admission_bounds(watch->api->options.admission).has_limit) {
        watch_stream_limit(w->rpc.watchers, may_take);
    }
    /* A move can end a watch, so the client must have asked for it. One that needs a leader expects such an end. */
    if (rpc__asks_for_failover(call) ||
        (w->rpc.lasting.needs_leader && grpc_call_is_clientv3(call))) {
        w->rpc.lasting.may_move = watch_may_move;
    }
    timer_init(&w->tick, on_tick);
    list_add_tail(&watch->calls, &w->link);
    list_init(&w->throttled_link);
    grpc_call_urgency(call, WATCH_URGENCY);
    /* A watcher without a start revision would begin at this member's old one. */
    if (w->rpc.lasting.may_move != NULL && watch_may_move(&w->rpc.lasting)) {
        rpc_stream_fail(&w->rpc, STATUS_NOT_SERVING);
        return;
    }
    rpc_stream_await_token(&w->rpc);
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    rpc_metrics_stream_ended(rpc__api(call)->rpc_metrics, RPC_STREAM_WATCH, why);
    rpc_stream_end(grpc_call_data(call), why,
                   why == GRPC_CANCELED ? "etcdserver: watch canceled" : "");
}

static void on_writable(struct grpc_call *call)
{
    struct rpc_stream *stream = grpc_call_data(call);
    rpc_stream_resume_watchers(stream);
    grpc_call_pause(call, stream->waiter.wait != NULL);
}

const struct grpc_handler rpc__watch_handler = {
    .start = on_start,
    .message = on_message,
    .cancel = on_cancel,
    .writable = on_writable,
};

/* ---- all calls ------------------------------------------------------------------------------ */

static void collect(void *ctx)
{
    struct rpc_watch *watch = ctx;
    uint64_t pending = 0;
    int64_t highest_start = 0;
    const struct watch_call *blocked = NULL;
    LIST_FOR_EACH (&watch->calls, link) {
        const struct watch_call *w = CONTAINER_OF(link, struct watch_call, link);
        pending += grpc_call_queued(w->rpc.call) > 0 ? w->unsent : 0;
        highest_start = w->highest_start > highest_start ? w->highest_start : highest_start;
        if (grpc_call_queued(w->rpc.call) >
            (blocked == NULL ? 0 : grpc_call_queued(blocked->rpc.call))) {
            blocked = w;
        }
    }
    if (blocked != NULL) {
        watch_note_failure(blocked, "the client reads its stream too slowly or not at all");
    }
    metric_set(watch->pending, (double)pending);
    metric_set(watch->highest_start, (double)highest_start);
}

struct rpc_watch *rpc_watch_new(struct api *api)
{
    struct rpc_watch *watch = NEW(struct rpc_watch);
    watch->api = api;
    watch->fragment_max = (size_t)api->config->max_request_bytes + CONFIG_GRPC_OVERHEAD;
    list_init(&watch->calls);
    list_init(&watch->throttled);
    task_init(&watch->resume, resume_throttled);
    arena_init(&watch->arena);
    watch->pending = metrics_gauge(api->options.metrics, "etcd_debugging_mvcc_pending_events_total",
                                   "Total number of pending events to be sent.", "");
    watch->highest_start = metrics_gauge(api->options.metrics, "etcdc_watch_highest_start_revision",
                                         "Highest start revision of an open watcher.", "");
    send_times_init(&watch->times, api->options.metrics);
    metrics_on_collect(api->options.metrics, collect, watch);
    return watch;
}

uint64_t rpc_watch_count(struct rpc_watch *watch)
{
    uint64_t total = 0;
    LIST_FOR_EACH (&watch->calls, link) {
        const struct watch_call *w = CONTAINER_OF(link, struct watch_call, link);
        const struct usage *usage = grpc_call_usage(w->rpc.call);
        if (usage == NULL) {
            continue;
        }
        struct usage_account *account = usage_table_find(&watch->api->usage.accounts, usage->key);
        total += watch_stream_watchers(w->rpc.watchers);
        if (account != NULL) {
            account->watches += watch_stream_watchers(w->rpc.watchers);
        }
    }
    return total;
}

void rpc_watch_free(struct rpc_watch **out)
{
    struct rpc_watch *watch = *out;
    if (watch == NULL) {
        return;
    }
    ASSERT(list_empty(&watch->calls));
    loop_task_remove(&watch->resume);
    arena_fini(&watch->arena);
    buf_fini(&watch->header.bytes);
    buf_fini(&watch->head);
    buf_fini(&watch->message);
    mem_free(watch->chunks);
    mem_free(watch);
    *out = NULL;
}
