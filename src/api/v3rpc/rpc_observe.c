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
#include "api/v3rpc/rpc_stream.h"

#include "election.pb-c.h"

struct observer {
    struct rpc_stream rpc;
    struct server_request request;
    bool is_out;         /* the server has it */
    struct arena arena;  /* of one asking */
    struct slice prefix; /* in the call's arena */
    struct buf key;      /* that is followed */
    struct identity who; /* the guard's; in the call's arena */
    struct caller caller;
};

static struct observer *observer_of(struct rpc_stream *stream)
{
    return CONTAINER_OF(stream, struct observer, rpc);
}

static void ask(struct observer *o);

/* ---- the end -------------------------------------------------------------------------------- */

static void observer_end(struct rpc_stream *stream)
{
    struct observer *o = observer_of(stream);
    if (o->is_out) {
        server_cancel(stream->api->server, &o->request, STATUS_CANCELED);
    }
}

static void observer_free(struct rpc_stream *stream)
{
    struct observer *o = observer_of(stream);
    arena_fini(&o->arena);
    buf_fini(&o->key);
    mem_free(o);
}

static const struct rpc_stream_type observer_type = {.end = observer_end, .destroy = observer_free};

/* Compatibility: a client that may not read the election sees the stream end without
 * an error. */
static void end_early(struct observer *o)
{
    rpc_stream_end(&o->rpc, GRPC_OK, NULL);
}

/* From the first permitted Range on, the user must be able to read the election's keys. */
static void guard_election(struct observer *o)
{
    struct arena *arena = grpc_call_arena(o->rpc.call);
    const Etcdserverpb__RangeRequest *range = errand_first_create(arena, o->prefix);
    const struct rpc_need need = {.read_key = o->prefix, .read_end = pb_bytes(range->range_end)};
    struct slice user = o->request.who.user;
    o->who.user = slice_of(arena_dup(arena, user.data, user.len), user.len);
    rpc_stream_require(&o->rpc, &o->who, &need);
}

/* ---- telling -------------------------------------------------------------------------------- */

static void tell(struct observer *o, int64_t revision, struct slice kv)
{
    if (o->rpc.guard.status != STATUS_OK) {
        return; /* The stream is about to end. */
    }
    struct buf out = {0};
    struct reply_header header = server_header(o->rpc.api->server);
    header.revision = revision;
    reply_put_header(&out, 1, &header);
    reply_put_bytes(&out, 2, kv);
    rpc_counters_sent(rpc__counters(o->rpc.call));
    o->rpc.responses++;
    limit_stream_charge(&o->rpc.limit, out.len);
    grpc_call_send_copy(o->rpc.call, buf_slice(&out));
    buf_fini(&out);
}

/* Each observer gets its own copy of the events. Returns false if the call has ended for lack of memory. */
static bool admit_copy(struct observer *o, const struct watch_batch *batch)
{
    struct errbuf why;
    if (admission_may_take(o->rpc.api->options.admission, batch->body->len, &why)) {
        return true;
    }
    rpc_stream_end(&o->rpc, GRPC_RESOURCE_EXHAUSTED, why.text);
    return false;
}

/* ---- following ------------------------------------------------------------------------------ */

/* Compaction has taken what it wanted: who leads now is as good. */
static void on_watch_canceled(void *ctx, watch_id, int64_t, const char *)
{
    struct observer *o = observer_of(ctx);
    watch_stream_close(&o->rpc.watchers);
    ask(o);
}

static void on_key_events(void *ctx, const struct watch_batch *batch)
{
    struct observer *o = observer_of(ctx);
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
        watch_stream_close(&o->rpc.watchers);
        ask(o);
    }
}

static const struct watch_sink key_sink = {
    .writable = rpc_stream_may_send,
    .has_reserve = rpc_stream_has_reserve,
    .events = on_key_events,
    .canceled = on_watch_canceled,
};

static void open_watch(struct observer *o, const struct watch_sink *sink,
                       const struct watch_request *request)
{
    watch_id id;
    const char *why = NULL; /* not told */
    watch_stream_close(&o->rpc.watchers);
    o->rpc.watchers = watch_stream_open(server_watch_hub(o->rpc.api->server), sink, &o->rpc);
    if (watch_create(o->rpc.watchers, request, &id, &why) != ERR_OK) {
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
    struct observer *o = observer_of(ctx);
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
    .writable = rpc_stream_may_send,
    .has_reserve = rpc_stream_has_reserve,
    .events = on_first_events,
    .canceled = on_watch_canceled,
};

/* ---- asking --------------------------------------------------------------------------------- */

static void on_answer(struct server_request *answered)
{
    struct observer *o = CONTAINER_OF(answered, struct observer, request);
    Etcdserverpb__RangeResponse *reply = NULL;
    o->is_out = false;
    if (!rpc_stream_request_end(&o->rpc)) {
        return;
    }
    if (answered->status == STATUS_STOPPED || answered->status == STATUS_MEMORY_SHORT) {
        rpc_stream_fail(&o->rpc, answered->status);
        return;
    }
    if (o->rpc.guard.status != STATUS_OK) {
        rpc_stream_fail(&o->rpc, o->rpc.guard.status);
        return;
    }
    if (answered->status != STATUS_OK) {
        end_early(o);
        return;
    }
    if (!rpc__guard_has_begun(&o->rpc.guard)) {
        guard_election(o);
    }
    enum err err = pb_decode_limits(&o->arena, &etcdserverpb__range_response__descriptor,
                                    answered->reply, PB_LIMITS_NONE, &reply, NULL);
    ASSERT(err == ERR_OK); /* our own server's */
    if (reply->n_kvs > 0) {
        const Mvccpb__KeyValue *kv = reply->kvs[0];
        follow(o, reply->header->revision, pb_bytes(kv->key), pb_encode_arena(kv, &o->arena));
        arena_fini(&o->arena); /* An idle observer must not keep a copy of the value. */
        arena_init(&o->arena);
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
    rpc_stream_request_begin(&o->rpc);
    o->request = (struct server_request){
        .kind = REQUEST_RANGE,
        .message = errand_first_create(&o->arena, o->prefix),
        .arena = &o->arena,
        .started = loop_now(o->rpc.api->options.loop),
        .done = on_answer,
    };
    /* A bad token counts as no user, which must not make a client without a certificate an ordinary one. */
    enum status status = rpc__who_in(o->rpc.call, &o->arena, &o->request.who);
    if (status != STATUS_OK && api__needs_password(o->rpc.api, grpc_call_origin(o->rpc.call))) {
        server_reject(o->rpc.api->server, &o->request, status);
        return;
    }
    struct caller caller = rpc__caller(o->rpc.call, &o->request.who);
    caller.is_prepaid = true;
    api__submit(o->rpc.api, &caller, &o->request);
}

/* ---- events --------------------------------------------------------------------------------- */

static void observer_on_due(struct limit_waiter *waiter, const struct errbuf *rejection)
{
    struct observer *o = CONTAINER_OF(waiter, struct observer, rpc.waiter);
    struct errbuf why;
    if (rejection == NULL && !rpc_stream_admit_watcher(&o->rpc, &o->caller, &why)) {
        rejection = &why;
    }
    if (rejection != NULL) {
        rpc_stream_end(&o->rpc, GRPC_RESOURCE_EXHAUSTED,
                       arena_printf(grpc_call_arena(o->rpc.call), "%s", rejection->text));
        return;
    }
    limit_stream_add_watcher(&o->rpc.limit);
    grpc_call_send_headers(o->rpc.call);
    ask(o);
}

/* To limits, the whole call is one watcher. */
static void admit(struct observer *o, size_t request_len)
{
    struct identity who;
    struct errbuf why;
    (void)rpc__who(o->rpc.call, &who); /* a bad token: no user */
    o->caller = rpc__caller(o->rpc.call, &who);
    o->rpc.waiter.done = observer_on_due;
    enum limit_verdict verdict =
        limits_await_watcher(&o->rpc.api->limits, &o->caller, request_len, &o->rpc.waiter, &why);
    if (verdict != LIMIT_DELAYED) {
        observer_on_due(&o->rpc.waiter, verdict == LIMIT_REJECTED ? &why : NULL);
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
    rpc_stream_begin(&o->rpc, call, &observer_type);
    o->prefix = errand_prefix(arena, pb_bytes(request->name));
    arena_init(&o->arena);
    admit(o, bytes.len);
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    rpc_stream_end(grpc_call_data(call), why, "");
}

static void on_writable(struct grpc_call *call)
{
    rpc_stream_resume_watchers(grpc_call_data(call));
}

const struct grpc_handler rpc__observe_handler = {
    .message = on_message,
    .cancel = on_cancel,
    .writable = on_writable,
};
