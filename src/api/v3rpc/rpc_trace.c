/* The spans of gRPC calls. The first two levels have upstream's names and attributes:
 *
 *   etcdserverpb.KV/Put       the call
 *     put                     a request of the call, if upstream has a span for its kind
 *       queue, wal, ...       the request's stages
 *
 * Spans are built from a request's timestamps when it ends, so the server knows nothing of them.
 * Attributes contain keys, but no values, user names, passwords or tokens. */
#include "api/v3rpc/rpc_priv.h"

#include "base/text/url.h"
#include "trace/tracer.h"

#include "rpc.pb-c.h"

#define ATTRIBUTES_MAX 8

/* A sampled call has this state in its arena. */
struct call_trace {
    struct tracer *tracer;
    struct trace trace;
    uint64_t span_id;
    struct sock_addr local;
};

struct attributes {
    struct span_attribute items[ATTRIBUTES_MAX];
    size_t count;
};

static void add_attribute(struct attributes *attributes, struct span_attribute attribute)
{
    ASSERT(attributes->count < ATTRIBUTES_MAX);
    attributes->items[attributes->count++] = attribute;
}

static struct slice bytes_of(ProtobufCBinaryData data)
{
    return slice_of(data.data, data.len);
}

/* Returns the call's trace, or NULL if it is not sampled. The first use makes the sampling decision and stores it in
 * the call; the address of `unsampled` stands for "no". */
static const struct call_trace *trace_of(struct grpc_call *call)
{
    static const struct call_trace unsampled;
    const struct call_trace *stored = grpc_call_trace(call);
    if (stored != NULL) {
        return stored == &unsampled ? NULL : stored;
    }
    struct tracer *tracer = rpc__api(call)->options.tracer;
    struct slice parent = SLICE_EMPTY;
    struct slice state = SLICE_EMPTY;
    struct trace trace;
    if (grpc_call_metadata(call, "traceparent", 0, &parent)) {
        (void)grpc_call_metadata(call, "tracestate", 0, &state);
    }
    if (!tracer_sample(tracer, parent, state, &trace)) {
        grpc_call_set_trace(call, &unsampled);
        return NULL;
    }
    struct call_trace *sampled = ARENA_NEW(grpc_call_arena(call), struct call_trace);
    sampled->tracer = tracer;
    sampled->trace = trace;
    sampled->span_id = tracer_span_id(tracer);
    grpc_call_local_addr(call, &sampled->local);
    grpc_call_set_trace(call, sampled);
    return sampled;
}

/* ---- requests -------------------------------------------------------------------------------- */

static const char *describe_range(const Etcdserverpb__RangeRequest *range, bool is_stream,
                                  struct attributes *out)
{
    add_attribute(out, span_text("range_begin", bytes_of(range->key)));
    add_attribute(out, span_text("range_end", bytes_of(range->range_end)));
    add_attribute(out, span_int("rev", range->revision));
    add_attribute(out, span_int("limit", range->limit));
    add_attribute(out, span_bool("count_only", range->count_only));
    if (is_stream) {
        return "range_streaming";
    }
    add_attribute(out, span_bool("keys_only", range->keys_only));
    return "range";
}

/* Returns the type of a transaction's operation, or "" if it is empty. A nested one has no key. */
static const char *describe_op(const Etcdserverpb__RequestOp *op, struct slice *key_out)
{
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        *key_out = bytes_of(op->request_range->key);
        return "range";
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
        *key_out = bytes_of(op->request_put->key);
        return "put";
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        *key_out = bytes_of(op->request_delete_range->key);
        return "delete_range";
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN:
        return "txn";
    case ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET:
    case _ETCDSERVERPB__REQUEST_OP__REQUEST__CASE_IS_INT_SIZE:
        break;
    }
    return "";
}

static void describe_txn(const Etcdserverpb__TxnRequest *txn, bool is_read_only,
                         struct attributes *out)
{
    struct slice first_key = SLICE_EMPTY;
    const char *first_type = "";
    int64_t first_lease = -1;
    /* The loop runs backwards, so that the first operation that has a property sets it last. */
    for (size_t i = txn->n_success; i > 0; i--) {
        const Etcdserverpb__RequestOp *op = txn->success[i - 1];
        const char *type = describe_op(op, &first_key);
        first_type = type[0] != '\0' ? type : first_type;
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            first_lease = op->request_put->lease;
        }
    }
    add_attribute(out,
                  span_text("compare_first_key",
                            txn->n_compare > 0 ? bytes_of(txn->compare[0]->key) : SLICE_EMPTY));
    add_attribute(out, span_text("success_first_key", first_key));
    add_attribute(out, span_text("success_first_type", slice_str(first_type)));
    add_attribute(out, span_int("success_first_lease", first_lease));
    add_attribute(out, span_int("compare_len", (int64_t)txn->n_compare));
    add_attribute(out, span_int("success_len", (int64_t)txn->n_success));
    add_attribute(out, span_int("failure_len", (int64_t)txn->n_failure));
    add_attribute(out, span_bool("read_only", is_read_only));
}

/* Returns the name of the request's span, or NULL if upstream has none for its kind. */
static const char *describe_request(const struct server_request *request, bool is_stream,
                                    struct attributes *out)
{
    enum request_kind kind = request->kind;
    if (kind == REQUEST_RANGE) {
        return describe_range(request->message, is_stream, out);
    }
    if (kind == REQUEST_TXN || kind == REQUEST_TXN_READ) {
        describe_txn(request->message, kind == REQUEST_TXN_READ, out);
        return "txn";
    }
    if (kind == REQUEST_PUT) {
        const Etcdserverpb__PutRequest *put = request->message;
        add_attribute(out, span_text("key", bytes_of(put->key)));
        return "put";
    }
    if (kind == REQUEST_DELETE_RANGE) {
        const Etcdserverpb__DeleteRangeRequest *range = request->message;
        add_attribute(out, span_text("range_begin", bytes_of(range->key)));
        add_attribute(out, span_text("range_end", bytes_of(range->range_end)));
        return "delete_range";
    }
    if (kind == REQUEST_COMPACT) {
        const Etcdserverpb__CompactionRequest *compaction = request->message;
        add_attribute(out, span_bool("is_physical", compaction->physical));
        add_attribute(out, span_int("rev", compaction->revision));
        return "compact";
    }
    if (kind == REQUEST_LEASE_GRANT) {
        const Etcdserverpb__LeaseGrantRequest *grant = request->message;
        add_attribute(out, span_int("id", grant->id));
        add_attribute(out, span_int("ttl", grant->ttl));
        return "lease_grant";
    }
    if (kind == REQUEST_LEASE_REVOKE) {
        const Etcdserverpb__LeaseRevokeRequest *revoke = request->message;
        add_attribute(out, span_int("id", revoke->id));
        return "lease_revoke";
    }
    if (kind == REQUEST_LEASE_RENEW) {
        const Etcdserverpb__LeaseKeepAliveRequest *renewal = request->message;
        add_attribute(out, span_int("id", renewal->id));
        return "lease_renew";
    }
    return NULL;
}

/* Records one stage of a request. A stage that has not begun has no span. One that has not ended lasts as long as
 * its parent, which shows where a request timed out. */
static void record_stage(const struct call_trace *call, const struct span *parent, const char *name,
                         mono_ns start, mono_ns end)
{
    if (start != 0) {
        const struct span span = {
            .name = name,
            .id = tracer_span_id(call->tracer),
            .parent_id = parent->id,
            .start = start,
            .end = end >= start ? end : parent->end,
        };
        tracer_record(call->tracer, &call->trace, &span);
    }
}

/* Records the request's stages. handed_at is when Raft got the entry or the read index request, and began_at is when
 * applying or reading began. A timestamp is 0 if that did not happen. */
static void record_stages(const struct call_trace *call, const struct span *parent,
                          const struct server_request *request)
{
    mono_ns handed_at = request->handed_at;
    record_stage(call, parent, "queue", request->started,
                 handed_at != 0 ? handed_at : request->began_at);
    if (request_is_write(request->kind)) {
        record_stage(call, parent, "wal", request->wal_queued_at, request->wal_synced_at);
        record_stage(call, parent, "replication", handed_at, request->committed_at);
        if (request->ended_at != 0) {
            record_stage(call, parent, "apply", request->began_at, request->ended_at);
        }
    } else {
        record_stage(call, parent, "read_index", handed_at, request->began_at);
        record_stage(call, parent, "read", request->began_at, request->ended_at);
    }
}

static void record_request(const struct call_trace *call, const struct server_request *request,
                           bool is_stream, mono_ns now)
{
    struct attributes attributes = {0};
    struct span span = {
        .name = describe_request(request, is_stream, &attributes),
        .id = call->span_id, /* Without a span for the request, the stages belong to the call. */
        .start = request->started,
        .end = now,
    };
    if (span.name != NULL) {
        span.id = tracer_span_id(call->tracer);
        span.parent_id = call->span_id;
        span.attributes = attributes.items;
        span.attribute_count = attributes.count;
        tracer_record(call->tracer, &call->trace, &span);
    }
    record_stages(call, &span, request);
}

void rpc__trace_renewal(struct grpc_call *call, const struct server_request *request)
{
    const struct call_trace *trace = trace_of(call);
    if (trace != NULL) {
        record_request(trace, request, true, env_now_mono(rpc__api(call)->options.env));
    }
}

/* Compatibility: upstream's span lasts until the watch is canceled. This one covers the creation, so
 * that it is exported while the trace is still of interest, and a watcher keeps no state for it. */
void rpc__trace_watch(struct grpc_call *call, const void *message)
{
    const Etcdserverpb__WatchCreateRequest *create = message;
    const struct api_options *options = &rpc__api(call)->options;
    const struct call_trace *trace = trace_of(call);
    if (trace == NULL) {
        return;
    }
    const struct span_attribute attributes[] = {
        span_text("key", bytes_of(create->key)),
        span_text("range_end", bytes_of(create->range_end)),
        span_int("start_rev", create->start_revision),
        span_bool("progress_notify", create->progress_notify),
        span_bool("prev_kv", create->prev_kv),
        span_bool("fragment", create->fragment),
    };
    const struct span span = {
        .name = "watch",
        .id = tracer_span_id(trace->tracer),
        .parent_id = trace->span_id,
        .start = loop_now(options->loop),
        .end = env_now_mono(options->env),
        .attributes = attributes,
        .attribute_count = ARRAY_LEN(attributes),
    };
    tracer_record(trace->tracer, &trace->trace, &span);
}

/* ---- calls ----------------------------------------------------------------------------------- */

/* OpenTelemetry's conventions for gRPC name each status, and define which are errors of a server. */
static const struct status_convention {
    const char *name;
    bool is_error;
} conventions[GRPC_STATUS_COUNT] = {
    [GRPC_OK] = {"OK", false},
    [GRPC_CANCELED] = {"CANCELLED", false},
    [GRPC_UNKNOWN] = {"UNKNOWN", true},
    [GRPC_INVALID_ARGUMENT] = {"INVALID_ARGUMENT", false},
    [GRPC_DEADLINE_EXCEEDED] = {"DEADLINE_EXCEEDED", true},
    [GRPC_NOT_FOUND] = {"NOT_FOUND", false},
    [GRPC_ALREADY_EXISTS] = {"ALREADY_EXISTS", false},
    [GRPC_PERMISSION_DENIED] = {"PERMISSION_DENIED", false},
    [GRPC_RESOURCE_EXHAUSTED] = {"RESOURCE_EXHAUSTED", false},
    [GRPC_FAILED_PRECONDITION] = {"FAILED_PRECONDITION", false},
    [GRPC_ABORTED] = {"ABORTED", false},
    [GRPC_OUT_OF_RANGE] = {"OUT_OF_RANGE", false},
    [GRPC_UNIMPLEMENTED] = {"UNIMPLEMENTED", true},
    [GRPC_INTERNAL] = {"INTERNAL", true},
    [GRPC_UNAVAILABLE] = {"UNAVAILABLE", true},
    [GRPC_DATA_LOSS] = {"DATA_LOSS", true},
    [GRPC_UNAUTHENTICATED] = {"UNAUTHENTICATED", false},
};

static void describe_address(struct slice address, struct attributes *out)
{
    struct slice host;
    struct slice port;
    struct errbuf why;
    int64_t number = 0;
    if (host_port_split(address, &host, &port, &why) == ERR_OK &&
        slice_to_i64(port, &number) == ERR_OK) {
        add_attribute(out, span_text("server.address", host));
        add_attribute(out, span_int("server.port", number));
    } else if (address.len > 0) {
        add_attribute(out, span_text("server.address", address));
    }
}

void rpc__trace_call(struct grpc_call *call, const struct server_request *request,
                     enum grpc_status status, const char *text)
{
    const struct call_trace *trace = trace_of(call);
    if (trace == NULL) {
        return;
    }
    const struct method_spec *method = &rpc__method(call)->spec;
    const char *name = arena_printf(grpc_call_arena(call), "%s/%s", method->service, method->name);
    const char *message = text != NULL ? text : "";
    struct attributes attributes = {0};
    add_attribute(&attributes, span_text("rpc.system.name", SLICE("grpc")));
    add_attribute(&attributes, span_text("rpc.method", slice_str(name)));
    add_attribute(&attributes,
                  span_text("rpc.response.status_code", slice_str(conventions[status].name)));
    describe_address(slice_str(trace->local.text), &attributes);
    const struct span span = {
        .name = name,
        .id = trace->span_id,
        .parent_id = trace->trace.caller_id,
        .is_server = true,
        .start = grpc_call_started(call),
        .end = env_now_mono(rpc__api(call)->options.env),
        .attributes = attributes.items,
        .attribute_count = attributes.count,
        .error = conventions[status].is_error ? message : NULL,
    };
    /* A request that failed validation has never reached the server. */
    if (request != NULL && request->state != REQUEST_NEW) {
        record_request(trace, request, method->kind != GRPC_UNARY, span.end);
    }
    tracer_record(trace->tracer, &trace->trace, &span);
}
