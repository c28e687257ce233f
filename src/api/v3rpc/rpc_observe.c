/* v3electionpb.Election/Observe: who leads, and what the leader proclaims, as long as the client
 * listens.
 *
 *   ask who is first -> somebody: tell, then follow that key until it is deleted -> ask again
 *                    \-> nobody: wait for the first put under the prefix, tell, follow
 *
 * Like etcd it may pass over a leader between two deletions; it never goes back in time.
 *
 * The stream lasts, so each query has an arena of its own, which is freed after its answer. */
#include "api/v3rpc/contend.h"

#include "election.pb-c.h"

struct observer {
    struct grpc_call *call;
    struct api *api;
    struct server_request request;
    bool is_out;         /* the server has it */
    struct arena arena;  /* of one asking */
    struct slice prefix; /* in the call's arena */
    struct buf key;      /* that is followed */
    struct watch_stream *stream;
    uint64_t responses; /* for grpc_call_take_reserve() */
    struct rpc_lasting lasting;
    struct identity who; /* the guard's; in the call's arena */
    struct rpc_guard guard;
    struct limit_stream limit;
    struct limit_waiter waiter;
    struct caller caller;
    bool is_over; /* finished; only the request is waited for */
};

static void ask(struct observer *o);

/* ---- the end -------------------------------------------------------------------------------- */

static void free_when_idle(struct observer *o)
{
    if (!o->is_out) {
        arena_fini(&o->arena);
        buf_fini(&o->key);
        mem_free(o);
    }
}

static void end(struct observer *o, enum grpc_status code, const char *text)
{
    ASSERT(!o->is_over);
    o->is_over = true;
    watch_stream_close(&o->stream);
    rpc__lasting_end(&o->lasting);
    rpc__guard_end(&o->guard);
    limit_stream_end(&o->limit);
    limit_waiter_cancel(&o->waiter);
    if (o->is_out) {
        server_cancel(o->api->server, &o->request, STATUS_CANCELED);
    }
    rpc__finish(o->call, code, text);
    free_when_idle(o);
}

/* Compatibility: a client that may not read the election sees the stream end without
 * an error. */
static void end_early(struct observer *o)
{
    end(o, GRPC_OK, NULL);
}

static void observer_revoked(struct rpc_guard *guard)
{
    const struct status_row *row = status_row(guard->status);
    end(CONTAINER_OF(guard, struct observer, guard), row->code, row->text);
}

/* From the first permitted Range on, the user must be able to read the election's keys. */
static void guard_election(struct observer *o)
{
    struct arena *arena = grpc_call_arena(o->call);
    const Etcdserverpb__RangeRequest *range = errand_first_create(arena, o->prefix);
    const struct rpc_need need = {.read_key = o->prefix, .read_end = pb_bytes(range->range_end)};
    struct slice user = o->request.who.user;
    o->who.user = slice_of(arena_dup(arena, user.data, user.len), user.len);
    rpc__guard_begin(o->api, &o->guard, &o->who, &need, observer_revoked);
}

/* ---- telling -------------------------------------------------------------------------------- */

static void tell(struct observer *o, int64_t revision, struct slice kv)
{
    if (o->guard.status != STATUS_OK) {
        return; /* observer_revoked() is due */
    }
    struct buf out = {0};
    struct reply_header header = server_header(o->api->server);
    header.revision = revision;
    reply_put_header(&out, 1, &header);
    reply_put_bytes(&out, 2, kv);
    rpc_counters_sent(rpc__counters(o->call));
    o->responses++;
    limit_stream_charge(&o->limit, out.len);
    grpc_call_send_copy(o->call, buf_slice(&out));
    buf_fini(&out);
}

/* Each observer gets its own copy of the events. Returns false if the call has ended for lack of memory. */
static bool admit_copy(struct observer *o, const struct watch_batch *batch)
{
    struct errbuf why;
    if (admission_may_take(o->api->options.admission, batch->body->len, &why)) {
        return true;
    }
    end(o, GRPC_RESOURCE_EXHAUSTED, why.text);
    return false;
}

static bool is_writable(void *ctx)
{
    struct observer *o = ctx;
    return grpc_call_writable(o->call) && limit_stream_may_send(&o->limit);
}

static bool has_reserve(void *ctx)
{
    struct observer *o = ctx;
    return limit_stream_may_send(&o->limit) && grpc_call_take_reserve(o->call, o->responses);
}

/* ---- following ------------------------------------------------------------------------------ */

/* Compaction has taken what it wanted: who leads now is as good. */
static void on_watch_canceled(void *ctx, watch_id, int64_t, const char *)
{
    struct observer *o = ctx;
    watch_stream_close(&o->stream);
    ask(o);
}

static void on_key_events(void *ctx, const struct watch_batch *batch)
{
    struct observer *o = ctx;
    if (!admit_copy(o, batch)) {
        return;
    }
    struct watch_event_iter iter = watch_event_iter_init(batch->body);
    struct watch_event event;
    bool is_deleted = false;
    while (!is_deleted && watch_event_next(&iter, &event)) {
        is_deleted = event.is_delete;
        if (!is_deleted) {
            tell(o, batch->revision, event.kv.raw);
        }
    }
    watch_event_iter_fini(&iter);
    if (is_deleted) {
        watch_stream_close(&o->stream);
        ask(o);
    }
}

static const struct watch_sink key_sink = {
    .writable = is_writable,
    .has_reserve = has_reserve,
    .events = on_key_events,
    .canceled = on_watch_canceled,
};

static void open_watch(struct observer *o, const struct watch_sink *sink,
                       const struct watch_request *request)
{
    watch_id id;
    const char *why = NULL; /* not told */
    watch_stream_close(&o->stream);
    o->stream = watch_stream_open(server_watch_hub(o->api->server), sink, o);
    if (watch_create(o->stream, request, &id, &why) != ERR_OK) {
        end_early(o);
    }
}

/* Tells of the leader and goes on with its key. */
static void follow(struct observer *o, int64_t revision, struct slice key, struct slice kv)
{
    buf_reset(&o->key);
    buf_append_slice(&o->key, key);
    tell(o, revision, kv);
    struct watch_request request = {.key = buf_slice(&o->key), .start_revision = revision + 1};
    open_watch(o, &key_sink, &request);
}

static void on_first_events(void *ctx, const struct watch_batch *batch)
{
    struct observer *o = ctx;
    if (!admit_copy(o, batch)) {
        return;
    }
    struct watch_event_iter iter = watch_event_iter_init(batch->body);
    struct watch_event event;
    struct buf key = {0};
    struct buf kv = {0};
    int64_t revision = 0;
    if (watch_event_next(&iter, &event) && !event.is_delete) {
        buf_append_slice(&key, event.kv.key);
        buf_append_slice(&kv, event.kv.raw);
        revision = event.kv.mod;
    }
    watch_event_iter_fini(&iter);
    if (revision != 0) {
        follow(o, revision, buf_slice(&key), buf_slice(&kv));
    }
    buf_fini(&key);
    buf_fini(&kv);
}

static const struct watch_sink first_sink = {
    .writable = is_writable,
    .has_reserve = has_reserve,
    .events = on_first_events,
    .canceled = on_watch_canceled,
};

/* ---- asking --------------------------------------------------------------------------------- */

static void on_answer(struct server_request *answered)
{
    struct observer *o = CONTAINER_OF(answered, struct observer, request);
    Etcdserverpb__RangeResponse *reply = NULL;
    o->is_out = false;
    if (o->is_over) {
        free_when_idle(o);
        return;
    }
    if (answered->status == STATUS_STOPPED || answered->status == STATUS_MEMORY_SHORT) {
        const struct status_row *row = status_row(answered->status);
        end(o, row->code, row->text);
        return;
    }
    if (o->guard.status != STATUS_OK) {
        observer_revoked(&o->guard);
        return;
    }
    if (answered->status != STATUS_OK) {
        end_early(o);
        return;
    }
    if (!rpc__guard_has_begun(&o->guard)) {
        guard_election(o);
    }
    enum err err = pb_decode_limits(&o->arena, &etcdserverpb__range_response__descriptor,
                                    answered->reply, PB_LIMITS_NONE, &reply, NULL);
    ASSERT(err == ERR_OK); /* our own server's */
    if (reply->n_kvs > 0) {
        const Mvccpb__KeyValue *kv = reply->kvs[0];
        struct arena arena = o->arena; /* Moved, because follow() may free the observer. */
        arena_init(&o->arena);
        follow(o, reply->header->revision, pb_bytes(kv->key), pb_encode_arena(kv, &arena));
        arena_fini(&arena);
        return;
    }
    const Etcdserverpb__RangeRequest *asked = answered->message;
    struct watch_request request = {
        .key = pb_bytes(asked->key),
        .range_end = pb_bytes(asked->range_end),
        .start_revision = reply->header->revision + 1,
        .flags = WATCH_NO_DELETE,
    };
    open_watch(o, &first_sink, &request);
}

static void ask(struct observer *o)
{
    arena_reset(&o->arena);
    o->is_out = true;
    o->request = (struct server_request){
        .kind = REQUEST_RANGE,
        .message = errand_first_create(&o->arena, o->prefix),
        .arena = &o->arena,
        .started = loop_now(o->api->options.loop),
        .done = on_answer,
    };
    /* A bad token counts as no user, which must not make a client without a certificate an ordinary one. */
    enum status status = rpc__who_in(o->call, &o->arena, &o->request.who);
    if (status != STATUS_OK && api__needs_password(o->api, grpc_call_origin(o->call))) {
        server_reject(o->api->server, &o->request, status);
        return;
    }
    struct caller caller = rpc__caller(o->call, &o->request.who);
    caller.is_prepaid = true;
    api__submit(o->api, &caller, &o->request);
}

/* ---- events --------------------------------------------------------------------------------- */

static void on_stop(struct rpc_lasting *lasting, enum status why)
{
    const struct status_row *row = status_row(why);
    end(CONTAINER_OF(lasting, struct observer, lasting), row->code, row->text);
}

static void observer_unthrottled(struct limit_stream *limit)
{
    struct observer *o = CONTAINER_OF(limit, struct observer, limit);
    if (o->stream != NULL) {
        watch_stream_writable(o->stream);
    }
}

static void observer_on_due(struct limit_waiter *waiter, const struct errbuf *rejection)
{
    struct observer *o = CONTAINER_OF(waiter, struct observer, waiter);
    struct errbuf why;
    if (rejection == NULL &&
        !limit_stream_admit(&o->limit, &o->api->limits, &o->caller, observer_unthrottled, &why)) {
        rejection = &why;
    }
    if (rejection != NULL) {
        end(o, GRPC_RESOURCE_EXHAUSTED,
            arena_printf(grpc_call_arena(o->call), "%s", rejection->text));
        return;
    }
    limit_stream_add_watcher(&o->limit);
    grpc_call_send_headers(o->call);
    ask(o);
}

/* To limits, the whole call is one watcher. */
static void admit(struct observer *o, size_t request_len)
{
    struct identity who;
    struct errbuf why;
    (void)rpc__who(o->call, &who); /* a bad token: no user */
    o->caller = rpc__caller(o->call, &who);
    o->waiter.done = observer_on_due;
    enum limit_verdict verdict =
        limits_await_watcher(&o->api->limits, &o->caller, request_len, &o->waiter, &why);
    if (verdict != LIMIT_DELAYED) {
        observer_on_due(&o->waiter, verdict == LIMIT_REJECTED ? &why : NULL);
    }
}

static void on_message(struct grpc_call *call, struct slice bytes)
{
    struct arena *arena = grpc_call_arena(call);
    V3electionpb__LeaderRequest *request = NULL;
    enum status status = rpc__start(call);
    if (!rpc__decode(call, arena, &v3electionpb__leader_request__descriptor, bytes, &request)) {
        return;
    }
    if (status != STATUS_OK) {
        rpc__finish_status(call, status);
        return;
    }
    struct observer *o = NEW(struct observer);
    o->call = call;
    o->api = rpc__api(call);
    o->prefix = errand_prefix(arena, pb_bytes(request->name));
    arena_init(&o->arena);
    rpc__lasting_begin(call, &o->lasting, on_stop);
    grpc_call_set_data(call, o);
    admit(o, bytes.len);
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    end(grpc_call_data(call), why, "");
}

static void on_writable(struct grpc_call *call)
{
    struct observer *o = grpc_call_data(call);
    if (o->stream != NULL) {
        watch_stream_writable(o->stream);
    }
}

const struct grpc_handler rpc__observe_handler = {
    .message = on_message,
    .cancel = on_cancel,
    .writable = on_writable,
};
