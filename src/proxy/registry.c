/* The registry of proxies. `member list` through a proxy returns the proxies instead of the cluster's members,
 * which its clients may be unable to reach.
 *
 * With --resolver-prefix, each proxy holds the key <prefix>/<its address> with a lease while it runs. Each
 * MemberList request reads these keys from the cluster.
 *
 * Source: clientv3's naming/endpoints, for the keys and values, which Go's resolvers also read. */
#include "proxy/grpc_proxy.h"

#include "base/text/json_writer.h"
#include "client/client_rpc.h"
#include "client/lock/session.h"
#include "codec/json/json_reader.h"
#include "rpc.pb-c.h"

/* The pause before a new session, after a failure that client/recovery.h does not retry. */
#define RETRY_NS NS_PER_SEC
#define LIST_TIMEOUT_NS (2 * NS_PER_SEC)

struct registry {
    struct grpc_proxy *proxy;
    const char *address; /* --advertise-client-url */
    /* --resolver-prefix; "": the proxy does not register, and lists only itself */
    const char *prefix;
    struct client_keeper *keeper; /* keeps the session's lease alive */
    struct client_session *session;
    struct client_rpc *put; /* NULL: none is in flight. */
    struct timer timer;     /* until the next try */
};

/* ---- registration ----------------------------------------------------------------------------- */

/* Returns {"name":"HOST"}, which the registration holds as a string in "Metadata". */
static struct slice metadata_json(const struct registry *registry, struct arena *arena)
{
    struct buf text = {0};
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_str(&json, "name", registry->proxy->host_name);
    json_end(&json);
    struct slice copy = slice_of(arena_dup(arena, text.data, text.len), text.len);
    buf_fini(&text);
    return copy;
}

static void restart_registration(struct registry *registry, const char *error)
{
    struct loop *loop = registry->proxy->loop;
    LOG_WARN(registry->proxy->log, "failed to register this proxy; retrying",
             log_str("prefix", registry->prefix), log_error(error));
    client_rpc_abort(&registry->put);
    client_session_free(&registry->session);
    timer_start(loop, &registry->timer, loop_now(loop) + RETRY_NS);
}

static void on_registered(void *ctx, const struct client_result *result, void *)
{
    struct registry *registry = ctx;
    registry->put = NULL;
    if (result->status != GRPC_OK) {
        restart_registration(registry, result->error);
        return;
    }
    LOG_INFO(registry->proxy->log, "registered session with lease",
             log_str("addr", registry->address),
             log_i64("lease-ttl", pflag_i64(registry->proxy->flags, "resolver-ttl")));
}

/* Sends the put inside a transaction that is retried across outages. That is safe: a repetition writes the same
 * value with the same lease. */
static void start_put(struct registry *registry, Etcdserverpb__PutRequest *put)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops[] = {&op};
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = put;
    txn.success = ops;
    txn.n_success = ARRAY_LEN(ops);
    registry->put = client_rpc_start_idempotent_txn(registry->proxy->client, &txn, UINT64_MAX,
                                                    on_registered, registry);
    client_rpc_persist(registry->put, true);
}

/* Writes this proxy's key with the lease of the new session. */
static void on_session_ready(struct client_session *session, const char *error, void *ctx)
{
    struct registry *registry = ctx;
    struct grpc_proxy *proxy = registry->proxy;
    struct arena arena;
    struct buf value = {0};
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    ProtobufCBinaryData none = {0};
    if (error[0] != 0) {
        restart_registration(registry, error);
        return;
    }
    arena_init(&arena);
    struct json_writer json = json_begin_object(&value, JSON_ESCAPE_GO);
    json_put_u64(&json, "Op", 0);
    json_put_str(&json, "Addr", registry->address);
    json_put_text(&json, "Metadata", metadata_json(registry, &arena));
    json_end(&json);
    put.key =
        pb_binary(slice_str(arena_printf(&arena, "%s/%s", registry->prefix, registry->address)));
    rewrite_range(&arena, proxy->rewriting.prefix, &put.key, &none);
    put.value = pb_binary(buf_slice(&value));
    put.lease = client_session_lease(session);
    start_put(registry, &put);
    buf_fini(&value);
    arena_fini(&arena);
}

static void on_session_lost(struct client_session *, const char *error, void *ctx)
{
    restart_registration(ctx, error);
}

static void open_session(struct timer *timer)
{
    struct registry *registry = CONTAINER_OF(timer, struct registry, timer);
    const struct client_session_options options = {
        .client = registry->proxy->client,
        .keeper = registry->keeper,
        .ttl_s = pflag_i64(registry->proxy->flags, "resolver-ttl"),
        .ready = on_session_ready,
        .lost = on_session_lost,
        .ctx = registry,
    };
    registry->session = client_session_open(&options);
}

struct registry *registry_new(struct grpc_proxy *proxy)
{
    struct registry *registry = NEW(struct registry);
    registry->proxy = proxy;
    registry->address = pflag_str(proxy->flags, "advertise-client-url");
    registry->prefix = pflag_str(proxy->flags, "resolver-prefix");
    timer_init(&registry->timer, open_session);
    if (registry->prefix[0] != 0) {
        registry->keeper = client_keeper_new(proxy->client);
        open_session(&registry->timer);
    }
    return registry;
}

/* ---- MemberList -------------------------------------------------------------------------------- */

/* A MemberList call in flight. It lives in the call's arena. */
struct list_call {
    struct client_call upstream;
    struct grpc_call *call;
    struct grpc_metadata metadata[CLIENT_METADATA_OWN_MAX];
};

static const char *read_string(struct arena *arena, struct json_reader *reader)
{
    struct slice text = json_reader_string(reader);
    return arena_strndup(arena, (const char *)text.data, text.len);
}

/* Parses {"Addr":"…","Metadata":"{\"name\":\"…\"}"} as a member without an ID. Returns false if it is malformed. */
static bool parse_registration(struct arena *arena, struct slice json, Etcdserverpb__Member *out)
{
    static const char *const field_names[] = {"Addr", "Metadata"};
    /* the values of those two fields, with their defaults */
    const char *values[2] = {"", "{}"};
    struct json_reader reader;
    struct slice name;
    json_reader_init(&reader, json);
    json_reader_open(&reader, '{');
    while (json_reader_member(&reader, &name)) {
        size_t index = slice_eq_str(name, field_names[0])   ? 0
                       : slice_eq_str(name, field_names[1]) ? 1
                                                            : 2;
        if (index < 2 && json_reader_peek(&reader) == '"') {
            values[index] = read_string(arena, &reader);
        } else {
            json_reader_skip(&reader);
        }
    }
    bool is_valid = json_reader_finish(&reader, NULL) == ERR_OK;
    json_reader_fini(&reader);
    /* "Metadata" is a string that contains another JSON object, with the name. */
    json_reader_init(&reader, slice_str(values[1]));
    json_reader_open(&reader, '{');
    while (json_reader_member(&reader, &name)) {
        if (slice_eq_str(name, "name")) {
            out->name = (char *)(uintptr_t)read_string(arena, &reader);
        } else {
            json_reader_skip(&reader);
        }
    }
    is_valid = json_reader_finish(&reader, NULL) == ERR_OK && is_valid;
    json_reader_fini(&reader);
    out->clienturls = arena_dup(arena, &values[0], sizeof(values[0]));
    out->n_clienturls = 1;
    return is_valid;
}

static Etcdserverpb__Member *member_new(struct arena *arena)
{
    return pb_new(arena, &etcdserverpb__member__descriptor);
}

/* Responds with the registered proxies, or with this one alone if there is none. */
static void respond_with_proxies(struct grpc_call *call, const Etcdserverpb__RangeResponse *range)
{
    struct arena *arena = grpc_call_arena(call);
    const struct registry *registry = proxy__of(call)->registry;
    Etcdserverpb__MemberListResponse list = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    size_t count = range == NULL ? 0 : range->n_kvs;
    list.members = arena_alloc(arena, (count + 1) * sizeof(*list.members));
    for (size_t i = 0; i < count; i++) {
        Etcdserverpb__Member *member = member_new(arena);
        if (parse_registration(arena, pb_bytes(range->kvs[i]->value), member)) {
            list.members[list.n_members++] = member;
        }
    }
    if (list.n_members == 0) {
        Etcdserverpb__Member *own = member_new(arena);
        own->name = arena_printf(arena, "%s", registry->proxy->host_name);
        own->clienturls = ARENA_NEW(arena, char *);
        own->clienturls[0] = arena_printf(arena, "%s", registry->address);
        own->n_clienturls = 1;
        list.members[list.n_members++] = own;
    }
    proxy__reply(call, pb_encode_arena(&list, arena));
}

static void on_range(struct client_call *upstream, const struct client_result *result,
                     struct slice reply)
{
    struct grpc_call *call = ((struct list_call *)upstream->ctx)->call;
    Etcdserverpb__RangeResponse *range = NULL;
    if (result->status == GRPC_OK &&
        pb_decode_limits(grpc_call_arena(call), &etcdserverpb__range_response__descriptor, reply,
                         CLIENT_REPLY_LIMITS, &range, NULL) != ERR_OK) {
        range = NULL;
    }
    respond_with_proxies(call, range);
}

static void list_message(struct grpc_call *call, struct slice)
{
    struct grpc_proxy *proxy = proxy__of(call);
    struct arena *arena = grpc_call_arena(call);
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    proxy__started(call);
    proxy__received(call);
    if (proxy->registry->prefix[0] == 0) {
        respond_with_proxies(call, NULL);
        return;
    }
    struct slice key = slice_str(arena_printf(arena, "%s/", proxy->registry->prefix));
    range.key = pb_binary(key);
    range.range_end = pb_binary(client_prefix_end(arena, key));
    range.serializable = true;
    rewrite_range(arena, proxy->rewriting.prefix, &range.key, &range.range_end);
    struct list_call *list_call = ARENA_NEW(arena, struct list_call);
    list_call->call = call;
    list_call->upstream = (struct client_call){
        CLIENT_CALL_OF(METHOD_RANGE),
        .request = pb_encode_arena(&range, arena),
        /* after a timeout, the proxy lists only itself */
        .deadline = loop_now(proxy->loop) + LIST_TIMEOUT_NS,
        .metadata = list_call->metadata,
        .metadata_count = proxy__metadata(call, list_call->metadata),
        .done = on_range,
        .ctx = list_call,
    };
    grpc_call_set_data(call, list_call);
    client_call_start(proxy->client, &list_call->upstream);
}

static void list_cancel(struct grpc_call *call, enum grpc_status)
{
    client_call_abort(&((struct list_call *)grpc_call_data(call))->upstream);
}

const struct grpc_handler proxy__member_list_handler = {
    .message = list_message,
    .cancel = list_cancel,
};
