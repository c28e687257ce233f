/* The gRPC services: the methods, and the way of a unary call through the server.
 *
 *   message()   decode into the call's arena, check, server_submit()
 *   done()      reply with the server's bytes, or finish with its status
 *   cancel()    server_cancel(): done() still comes, once */
#include "api/v3rpc/rpc_priv.h"

#include "api/v3rpc/check.h"
#include "base/text/utf8.h"
#include "base/uninitialized.h"
#include "net/json_gateway/gateway.h"

#include "etcdc.pb-c.h"

/* Another member may raise an alarm just before a resubmitted rule. After this many times, the client gets the error. */
#define RESUBMITS_MAX 3

/* One unary call; lives in its arena. */
struct rpc_call {
    struct server_request request;
    struct grpc_call *call;
    bool is_hashing;               /* a password: the server does not have the request yet */
    struct rpc_password *password; /* NULL: it has none */
    struct rpc_token_wait *wait;   /* the server does not have the request yet */
    enum status canceled;          /* meanwhile */
    unsigned resubmits;            /* under a NOSPACE alarm */
};

/* ---- checks ---------------------------------------------------------------------------------- */

/* Checks the decoded message, and sets what of the request depends on it. */
typedef enum status check_fn(const struct api *api, struct server_request *request);

static enum status check_range_call(const struct api *, struct server_request *request)
{
    const Etcdserverpb__RangeRequest *range = request->message;
    request->is_serializable = range->serializable;
    request->takes_source = true;
    return check_range(range);
}

static enum status check_prefixes(const struct api *, struct server_request *request)
{
    const Etcdcpb__PrefixesRequest *prefixes = request->message;
    return prefixes->key.len == 0 ? STATUS_EMPTY_KEY : STATUS_OK;
}

static enum status check_put_call(const struct api *, struct server_request *request)
{
    const Etcdserverpb__PutRequest *put = request->message;
    request->takes_source = put->prev_kv;
    return check_put(put);
}

static enum status check_delete_call(const struct api *, struct server_request *request)
{
    request->takes_source = true;
    return check_delete_range(request->message);
}

static enum status check_txn_call(const struct api *api, struct server_request *request)
{
    const Etcdserverpb__TxnRequest *txn = request->message;
    request->takes_source = true;
    if (!txn_is_write(txn)) {
        request->kind = REQUEST_TXN_READ;
        request->is_serializable = txn_is_serializable(txn);
    }
    return check_txn(txn, api->config->max_txn_ops);
}

static enum status check_alarm(const struct api *, struct server_request *request)
{
    const Etcdserverpb__AlarmRequest *alarm = request->message;
    if (alarm->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__GET) {
        request->kind = REQUEST_ALARM_LIST;
    }
    /* Activating no alarm has no effect, but etcd 3.4 would store it or exit. Deactivating it has the same response. */
    if (alarm->action == ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE &&
        alarm->alarm == ETCDSERVERPB__ALARM_TYPE__NONE) {
        Etcdserverpb__AlarmRequest *harmless = arena_dup(request->arena, alarm, sizeof(*alarm));
        harmless->action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__DEACTIVATE;
        request->message = harmless;
    }
    return STATUS_OK;
}

static enum status check_member_list(const struct api *, struct server_request *request)
{
    const Etcdserverpb__MemberListRequest *list = request->message;
    request->is_serializable = !list->linearizable;
    return STATUS_OK;
}

/* Compatibility: the rules of etcd's types.NewURLs, and what comes of it: sorted URLs as Go prints them. */
static bool read_peer_urls(struct arena *arena, char *const *urls, size_t count,
                           struct url_list *out)
{
    struct buf joined = {0};
    bool is_good = count > 0;
    for (size_t i = 0; i < count && is_good; i++) {
        is_good = strchr(urls[i], ',') == NULL;
        buf_printf(&joined, "%s%s", i == 0 ? "" : ",", urls[i]);
    }
    is_good = is_good && url_list_parse(arena, buf_slice(&joined), out, NULL) == ERR_OK;
    buf_fini(&joined);
    return is_good;
}

static enum status check_member_add(const struct api *, struct server_request *request)
{
    const Etcdserverpb__MemberAddRequest *sent = request->message;
    struct url_list urls;
    if (!read_peer_urls(request->arena, sent->peerurls, sent->n_peerurls, &urls)) {
        return STATUS_MEMBER_BAD_URLS;
    }
    Etcdserverpb__MemberAddRequest *add = arena_alloc(request->arena, sizeof(*add));
    *add = *sent;
    add->peerurls = arena_alloc(request->arena, urls.count * sizeof(*add->peerurls));
    for (size_t i = 0; i < urls.count; i++) {
        add->peerurls[i] = arena_printf(request->arena, "%s", urls.items[i].text);
    }
    request->message = add;
    return STATUS_OK;
}

/* Other kinds take any message of their type. */
static check_fn *const checks[REQUEST_KIND_COUNT] = {
    [REQUEST_RANGE] = check_range_call,         [REQUEST_PUT] = check_put_call,
    [REQUEST_DELETE_RANGE] = check_delete_call, [REQUEST_TXN] = check_txn_call,
    [REQUEST_PREFIXES] = check_prefixes,        [REQUEST_ALARM] = check_alarm,
    [REQUEST_MEMBER_LIST] = check_member_list,  [REQUEST_MEMBER_ADD] = check_member_add,
    [REQUEST_REPLICA_ADD] = check_member_add,
};

/* ---- methods ----------------------------------------------------------------------------------- */

/* These methods are not one request to the server. The others have a row in
 * src/machine/requests.def. */
static const struct grpc_handler *const handlers[METHOD_COUNT] = {
    [METHOD_RANGE_STREAM] = &rpc__range_stream_handler,
    [METHOD_SNAPSHOT] = &rpc__snapshot_handler,
    [METHOD_WATCH] = &rpc__watch_handler,
    [METHOD_LEASE_KEEP_ALIVE] = &rpc__lease_keep_alive_handler,
    [METHOD_LOCK] = &rpc__lock_handler,
    [METHOD_UNLOCK] = &rpc__unlock_handler,
    [METHOD_CAMPAIGN] = &rpc__campaign_handler,
    [METHOD_PROCLAIM] = &rpc__proclaim_handler,
    [METHOD_LEADER] = &rpc__leader_handler,
    [METHOD_OBSERVE] = &rpc__observe_handler,
    [METHOD_RESIGN] = &rpc__resign_handler,
    [METHOD_REPORT] = &rpc__report_handler,
    [METHOD_RULES] = &rpc__rules_handler,
};

const struct method_spec *api__find_http(struct slice path)
{
    for (enum method_id id = METHOD_FIRST; id < METHOD_COUNT; id++) {
        const struct method *method = method_get(id);
        if (!method->is_extension && gateway_is_at(&method->spec, path)) {
            return &method->spec;
        }
    }
    return NULL;
}

/* A method as it is registered, with this process's counters. */
struct rpc_binding {
    struct rpc_method row;
    struct rpc_counters *counters;
    struct grpc_method method; /* its tag is the binding */
    struct grpc_service service;
};

/* ---- what services share -------------------------------------------------------------------- */

static const struct rpc_binding *binding_of(const struct grpc_call *call)
{
    return grpc_call_method(call)->tag;
}

struct api *rpc__api(const struct grpc_call *call)
{
    return grpc_call_server_ctx(call);
}

const struct rpc_method *rpc__method(const struct grpc_call *call)
{
    return &binding_of(call)->row;
}

struct rpc_counters *rpc__counters(const struct grpc_call *call)
{
    return binding_of(call)->counters;
}

/* The request to the server that a call is; NULL: it has none yet, or makes several. */
static const struct server_request *request_of(const struct grpc_call *call)
{
    const struct grpc_handler *handler = rpc__method(call)->handler;
    const struct rpc_call *rpc = handler == NULL ? grpc_call_data(call) : NULL;
    return handler == &rpc__range_stream_handler ? rpc__range_stream_request(call)
           : rpc == NULL                         ? NULL
                                                 : &rpc->request;
}

/* The end of every call. */
static void count_handled(struct grpc_call *call, enum grpc_status status, const char *text)
{
    const struct api *api = rpc__api(call);
    const struct server_request *request = request_of(call);
    mono_ns now = loop_now(api->options.loop);
    rpc_counters_handled(rpc__counters(call), status, now - grpc_call_started(call));
    rpc__audit(call, request, status, text);
    if (api->options.tracer != NULL) {
        rpc__trace_call(call, request, status, text);
    }
}

static bool is_login(const struct grpc_call *call)
{
    const struct rpc_method *method = rpc__method(call);
    return method->handler == NULL && method->request == REQUEST_AUTHENTICATE;
}

/* clientv3 logs in without a deadline before it resumes a watch, and ends the watch after any of etcd's own errors,
 * even a timeout. It repeats the login after a refusal, which is safe: a repeated login only leaves an unused token.
 * "No leader" is not replaced, because only a client that has asked for it gets it. */
static bool should_repeat_login(const struct grpc_call *call, const char *text)
{
    return is_login(call) && grpc_call_is_clientv3(call) &&
           grpc_call_deadline(call) == UINT64_MAX && rpc__api(call)->config->client_failover &&
           text != status_row(STATUS_NO_LEADER)->text;
}

void rpc__finish(struct grpc_call *call, enum grpc_status status, const char *text)
{
    const char *refusal = status_row(STATUS_NOT_SERVING)->text;
    count_handled(call, status, text);
    rpc__log_end(call, status, text);
    if (status == GRPC_UNAVAILABLE && text == refusal) {
        rpc__note_refusal(call);
        grpc_call_set_reason(call, server_count_refusal(rpc__api(call)->server));
    } else if (status == GRPC_UNAVAILABLE && should_repeat_login(call, text)) {
        grpc_call_set_reason(call, text);
        text = refusal;
    }
    grpc_call_finish(call, status, text);
}

void rpc__finish_status(struct grpc_call *call, enum status status)
{
    const struct status_row *row = status_row(status);
    rpc__finish(call, row->code, row->text);
}

void rpc__finish_request(const struct server_request *request, struct grpc_call *call)
{
    const struct status_row *row = status_row(request->status);
    rpc__finish(call, row->code, request->text != NULL ? request->text : row->text);
}

bool rpc__admit_report(struct grpc_call *call, uint64_t len)
{
    EMPTY_ERRBUF(why);
    if (grpc_call_method(call)->is_write || rpc__method(call)->spec.admission != ADMISSION_VITAL ||
        grpc_call_admit_report(call, len, &why)) {
        return true;
    }
    rpc__finish(call, GRPC_RESOURCE_EXHAUSTED, why.text);
    return false;
}

void rpc__reply(struct grpc_call *call, struct slice message)
{
    rpc_counters_sent(rpc__counters(call));
    count_handled(call, GRPC_OK, NULL);
    grpc_call_reply(call, message);
}

/* clientv3 logs in before each stream, and with one endpoint it ends its watches if that fails. So a member that is a
 * learner only while it joins serves logins. Other learners may lag or have other token settings: they reject logins,
 * which sends a client to its next endpoint. */
static bool is_login_while_joining(const struct grpc_call *call)
{
    const struct config *config = rpc__api(call)->config;
    return is_login(call) && config->join.count > 0 && config->client_failover &&
           rpc__fails_over(call);
}

/* A watch that another member has sent away may resume at a learner, and clientv3 would end it after the error. */
static bool is_for_learners(const struct grpc_call *call)
{
    const struct rpc_method *method = rpc__method(call);
    return method->spec.is_for_learners || is_login_while_joining(call) ||
           (method->handler == &rpc__watch_handler && rpc__api(call)->config->client_failover &&
            rpc__fails_over(call));
}

enum status rpc__start(struct grpc_call *call)
{
    struct api *api = rpc__api(call);
    struct slice value;
    bool is_stream = grpc_call_method(call)->kind != GRPC_UNARY;
    rpc_counters_started(rpc__counters(call));
    if (!grpc_call_metadata(call, "client-api-version", 0, &value)) {
        value = SLICE("unknown");
    } else if (!utf8_valid(value)) {
        return STATUS_INVALID_CLIENT_API_VERSION;
    }
    rpc_metrics_client(api->rpc_metrics, value, is_stream, loop_now(api->options.loop));
    rpc__note_arrival(call);
    if (is_stream && api->lasting.is_stopping) {
        return STATUS_STOPPED; /* it would hold the stop up */
    }
    if (is_stream && server_is_fenced(api->server)) {
        return STATUS_FENCED;
    }
    if (server_is_learner(api->server) && !is_for_learners(call)) {
        return STATUS_NOT_FOR_LEARNER;
    }
    if (rpc__lacks_leader(call)) {
        return STATUS_NO_LEADER;
    }
    return rpc__check_anonymous(call);
}

bool rpc__decode(struct grpc_call *call, struct arena *arena,
                 const ProtobufCMessageDescriptor *type, struct slice bytes, void *message_out)
{
    EMPTY_ERRBUF(why);
    size_t before = arena->used;
    rpc_counters_received(rpc__counters(call));
    if (pb_decode(arena, type, bytes, message_out, &why) != ERR_OK) {
        rpc__finish(
            call, GRPC_INTERNAL,
            arena_printf(grpc_call_arena(call), "grpc: error unmarshalling request: %s", why.text));
        return false;
    }
    /* Many small operations take twenty times the size by which they were admitted. */
    if (!grpc_call_admit_decoded(call, arena->used - before, &why)) {
        rpc__finish(call, GRPC_RESOURCE_EXHAUSTED, why.text);
        return false;
    }
    return true;
}

struct caller rpc__caller(struct grpc_call *call, const struct identity *who)
{
    return (struct caller){.origin = grpc_call_origin(call),
                           .user = who->user,
                           .deadline = grpc_call_deadline(call),
                           .identify = rpc__who,
                           .call = call};
}

void rpc__submit(struct grpc_call *call, struct server_request *request)
{
    const struct caller caller = rpc__caller(call, &request->who);
    api__submit(rpc__api(call), &caller, request);
}

/* ---- large replies --------------------------------------------------------------------------- */

/* A piece of a reply on its way out: some kilobytes, as much as one DATA frame takes. */
static void source_wake(void *ctx)
{
    grpc_call_source_ready(((struct rpc_call *)ctx)->call);
}

static FALLIBLE source_next(void *ctx, size_t want, struct grpc_chunk *out)
{
    const struct reply_source *source = &((struct rpc_call *)ctx)->request.source;
    struct reply_piece piece;
    TRY(source->next(source->ctx, want, &piece));
    *out = (struct grpc_chunk){.bytes = piece.bytes, .release = piece.release, .ctx = piece.ctx};
    return ERR_OK;
}

static bool source_sleeps(void *ctx)
{
    const struct reply_source *source = &((struct rpc_call *)ctx)->request.source;
    return source->wait(source->ctx, source_wake, ctx);
}

/* The last piece is in the socket's queue, or nobody wants it. */
static void source_close(void *ctx)
{
    struct rpc_call *rpc = ctx;
    const struct reply_source *source = &rpc->request.source;
    source->close(source->ctx);
    rpc__log_request(rpc->call, &rpc->request, source->len);
}

/* Compatibility: Go's servers send no more than this, and say so. */
#define REPLY_MAX ((uint64_t)INT32_MAX)

static void finish_too_large(struct grpc_call *call, uint64_t len)
{
    rpc__finish(call, GRPC_RESOURCE_EXHAUSTED,
                arena_printf(grpc_call_arena(call),
                             "grpc: trying to send message larger than max (%llu vs. %llu)",
                             (unsigned long long)len, (unsigned long long)REPLY_MAX));
}

/* The call is finished, but it and its arena stay until the source is closed. */
static void reply_source(struct rpc_call *rpc)
{
    struct grpc_call *call = rpc->call;
    const struct reply_source *source = &rpc->request.source;
    struct grpc_source pulled = {.len = source->len,
                                 .next = source_next,
                                 .sleeps = source_sleeps,
                                 .close = source_close,
                                 .ctx = rpc};
    if (source->len > REPLY_MAX) {
        source->close(source->ctx);
        finish_too_large(call, source->len);
        return;
    }
    rpc_counters_sent(rpc__counters(call));
    count_handled(call, GRPC_OK, NULL);
    grpc_call_send_source(call, &pulled);
    grpc_call_finish(call, GRPC_OK, NULL);
}

/* ---- unary calls ---------------------------------------------------------------------------- */

static void hash_password(struct rpc_call *rpc)
{
    rpc->is_hashing = true;
    rpc__password_hash(rpc->password);
}

static void reply_whole(struct rpc_call *rpc)
{
    enum request_kind kind = rpc->request.kind;
    if (kind == REQUEST_LEASE_LIST || kind == REQUEST_LEASE_TIME_TO_LIVE) {
        rpc_counters_sent(rpc__counters(rpc->call));
        count_handled(rpc->call, GRPC_OK, NULL);
        grpc_call_reply_report(rpc->call, rpc->request.reply);
    } else {
        rpc__reply(rpc->call, rpc->request.reply);
    }
}

static void on_done(struct server_request *request)
{
    struct rpc_call *rpc = CONTAINER_OF(request, struct rpc_call, request);
    /* Compatibility: a login that has met another password, or none, on its way through the log is checked
     * again. Its token is told to no one. */
    if (request->kind == REQUEST_AUTHENTICATE && request->status == STATUS_OK &&
        rpc__password_has_changed(rpc->password)) {
        hash_password(rpc);
        return;
    }
    if (request->status == STATUS_NO_SPACE && rpc->resubmits++ < RESUBMITS_MAX &&
        rpc__resubmit_rule(rpc__api(rpc->call), request)) {
        return;
    }
    if (request->status == STATUS_OK && request->source.fill != NULL) {
        reply_source(rpc);
        return;
    }
    rpc__log_request(rpc->call, request, request->reply.len);
    if (request->status != STATUS_OK) {
        rpc__finish_request(request, rpc->call);
    } else if (request->reply.len > REPLY_MAX) {
        finish_too_large(rpc->call, request->reply.len);
    } else if (rpc__admit_report(rpc->call, request->reply.len)) {
        reply_whole(rpc);
    }
}

/* This member knows all users and passwords that any member has acknowledged. */
static void on_caught_up(struct server_request *request)
{
    struct rpc_call *rpc = CONTAINER_OF(request, struct rpc_call, request);
    request->kind = REQUEST_AUTHENTICATE;
    request->who = (struct identity){.user = SLICE_EMPTY};
    if (request->status != STATUS_OK) {
        rpc__finish_request(request, rpc->call);
        return;
    }
    request->done = on_done;
    rpc->password = rpc__password_new(rpc->call, request);
    hash_password(rpc);
}

/* A login begins with a read index, as in etcd: a member that is late, or new, would refuse good passwords and
 * take old ones. */
static void begin_login(struct api *api, struct rpc_call *rpc)
{
    struct server_request *request = &rpc->request;
    const Etcdserverpb__AuthenticateRequest *login = request->message;
    const struct caller caller =
        rpc__caller(rpc->call, &(struct identity){.user = slice_str(login->name)});
    request->flow.connection = grpc_call_origin(rpc->call)->connection;
    if (server_turns_away(api->server, request)) {
        return;
    }
    request->kind = REQUEST_AUTH_STATUS;
    request->who = (struct identity){.is_member = true};
    request->done = on_caught_up;
    limits_submit_login(&api->limits, &caller, request);
}

static void submit(struct rpc_call *rpc)
{
    struct api *api = rpc__api(rpc->call);
    if (rpc__has_password(rpc->request.kind)) {
        rpc->password = rpc__password_new(rpc->call, &rpc->request);
        hash_password(rpc);
        return;
    }
    if (rpc->request.kind == REQUEST_MEMBER_PROMOTE && rpc->request.who.user.len > 0) {
        rpc->request.token = grpc_call_token(rpc->call);
    }
    if (rpc->request.kind == REQUEST_MEMBER_REMOVE) {
        struct slice mark;
        rpc->request.is_automatic =
            grpc_call_metadata(rpc->call, METHOD_AUTOMATIC_METADATA, 0, &mark);
    }
    rpc->request.started = loop_now(api->options.loop);
    rpc__submit(rpc->call, &rpc->request);
}

static void on_token_due(struct grpc_call *call, enum status status)
{
    struct rpc_call *rpc = grpc_call_data(call);
    status = status == STATUS_OK ? rpc__who(call, &rpc->request.who) : status;
    rpc->wait = NULL;
    if (status == STATUS_OK) {
        submit(rpc);
    } else {
        rpc__finish_status(call, status);
    }
}

static bool unary_may_refuse(const struct server_request *request)
{
    return rpc__may_refuse(CONTAINER_OF_CONST(request, struct rpc_call, request)->call);
}

static void unary_on_message(struct grpc_call *call, struct slice bytes)
{
    struct api *api = rpc__api(call);
    const struct rpc_method *row = rpc__method(call);
    struct arena *arena = grpc_call_arena(call);
    void *message = NULL;
    enum status status = rpc__start(call);
    if (!rpc__decode(call, arena, row->spec.request, bytes, &message)) {
        return;
    }
    struct rpc_call *rpc = ARENA_NEW(arena, struct rpc_call);
    rpc->call = call;
    rpc->request = (struct server_request){
        .kind = row->request,
        .is_serializable = request_type(row->request)->way == REQUEST_AT_ONCE,
        .message = message,
        .encoded = bytes,
        .arena = arena,
        .started = loop_now(api->options.loop),
        .needs_leader = server_leader(api->server) == 0 && rpc__needs_leader(call),
        .done = on_done,
    };
    grpc_call_set_data(call, rpc);
    if (status == STATUS_OK && checks[row->request] != NULL) {
        status = checks[row->request](api, &rpc->request);
    }
    /* A client whose token has ended shows it once more when it logs in again. */
    if (status == STATUS_OK && rpc->request.kind != REQUEST_AUTHENTICATE) {
        rpc->wait = rpc__await_token(call, on_token_due);
        status = rpc->wait != NULL ? STATUS_OK : rpc__who(call, &rpc->request.who);
    }
    /* Compatibility: a learner gives out what it has, and does not find out whether that is up to date. */
    if (status == STATUS_OK && !rpc->request.is_serializable && server_is_learner(api->server) &&
        !is_login_while_joining(call)) {
        status = STATUS_NOT_FOR_LEARNER;
    }
    if (status != STATUS_OK) {
        rpc__forget_token(&rpc->wait);
        rpc__finish_status(call, status);
        return;
    }
    rpc->request.may_refuse = rpc__fails_over(call) ? unary_may_refuse : NULL;
    if (rpc->request.kind == REQUEST_AUTHENTICATE) {
        grpc_call_origin(call)->has_tried_login = true;
        begin_login(api, rpc);
    } else if (rpc->wait == NULL) {
        submit(rpc);
    }
}

void rpc__password_done(struct api *api, struct server_request *request, enum status status)
{
    struct rpc_call *rpc = CONTAINER_OF(request, struct rpc_call, request);
    rpc->is_hashing = false;
    request->status = rpc->canceled != STATUS_OK ? rpc->canceled : status;
    if (request->status != STATUS_OK) {
        rpc__finish_request(request, rpc->call);
        return;
    }
    request->started = loop_now(api->options.loop);
    rpc__submit(rpc->call, request);
}

enum status rpc__cancel_status(enum grpc_status why)
{
    return why == GRPC_DEADLINE_EXCEEDED ? STATUS_DEADLINE_EXCEEDED
           : why == GRPC_UNAVAILABLE     ? STATUS_STOPPED
                                         : STATUS_CANCELED;
}

static void on_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct rpc_call *rpc = grpc_call_data(call);
    enum status status = rpc__cancel_status(why);
    ASSERT(rpc !=
           NULL); /* a unary call is ours from its message on, and that sets it or finishes */
    if (rpc->is_hashing && !rpc__password_cancel(rpc->password)) {
        rpc->canceled = status; /* a job has the request */
        return;
    }
    if (rpc->is_hashing || rpc->wait != NULL) {
        rpc__forget_token(&rpc->wait);
        rpc__finish_status(call, status);
        return;
    }
    server_cancel(rpc__api(call)->server, &rpc->request, status);
}

static const struct grpc_handler unary_handler = {
    .message = unary_on_message,
    .cancel = on_cancel,
};

static const struct grpc_handler password_handler = {
    .message = unary_on_message,
    .cancel = on_cancel,
    .has_secret = true,
};

/* ---- registration --------------------------------------------------------------------------- */

#define HEALTH_METHODS_MAX 4

/* Everything a registration needs to stay, in one allocation that lives with the api. */
struct rpc_tables {
    struct rpc_binding bindings[METHOD_COUNT + HEALTH_METHODS_MAX];
    size_t count;
};

static const char *kind_name(enum grpc_kind kind)
{
    static const char *const names[] = {
        [GRPC_UNARY] = "unary",
        [GRPC_SERVER_STREAM] = "server_stream",
        [GRPC_CLIENT_STREAM] = "client_stream",
        [GRPC_BIDI] = "bidi_stream",
    };
    return names[kind];
}

static void table_add(struct api *api, struct rpc_tables *tables, const struct rpc_method *row,
                      const struct grpc_handler *handler)
{
    const struct method_spec *spec = &row->spec;
    ASSERT(tables->count < ARRAY_LEN(tables->bindings));
    struct rpc_binding *binding = &tables->bindings[tables->count++];
    binding->row = *row;
    binding->counters =
        rpc_metrics_method(api->rpc_metrics, spec->service, spec->name, kind_name(spec->kind));
    binding->method = (struct grpc_method){.name = spec->name,
                                           .kind = spec->kind,
                                           .handler = handler,
                                           .tag = binding,
                                           .is_write = row->is_write,
                                           .is_endless = row->is_endless};
    binding->service = (struct grpc_service){
        .name = spec->service, .methods = &binding->method, .method_count = 1};
}

static enum request_kind request_kind_of(enum method_id id)
{
    unsigned kind = 0;
    while (kind < REQUEST_KIND_COUNT && request_type((enum request_kind)kind)->method != id) {
        kind++;
    }
    ASSERT(kind < REQUEST_KIND_COUNT); /* A method has a handler or a row in requests.def. */
    return (enum request_kind)kind;
}

static struct rpc_tables *tables_new(struct api *api)
{
    struct rpc_tables *tables = NEW(struct rpc_tables);
    for (enum method_id id = METHOD_FIRST; id < METHOD_COUNT; id++) {
        struct rpc_method row = {.spec = method_get(id)->spec,
                                 .handler = handlers[id],
                                 .is_write = method_is_write(method_get(id)),
                                 .is_endless = id == METHOD_OBSERVE};
        if (row.handler != NULL) {
            table_add(api, tables, &row, rpc__token_handler(&row));
        } else {
            row.request = request_kind_of(id);
            table_add(api, tables, &row,
                      pb_has_password(row.spec.request) ? &password_handler : &unary_handler);
        }
    }
    for (size_t i = 0; i < rpc__health_method_count; i++) {
        table_add(api, tables, &rpc__health_methods[i], rpc__health_methods[i].handler);
    }
    return tables;
}

enum admission_class api__admission_of(const struct grpc_method *method,
                                       const struct slice *message)
{
    const struct rpc_method *row = &((const struct rpc_binding *)method->tag)->row;
    bool may_only_delete =
        row->request == REQUEST_TXN && (message == NULL || txn_only_deletes(*message));
    bool may_name_rule = (row->request == REQUEST_PUT || row->request == REQUEST_RANGE) &&
                         row->handler == NULL && (message == NULL || request_names_rule(*message));
    return may_only_delete || may_name_rule ? ADMISSION_VITAL : row->spec.admission;
}

void api__add_services(struct api *api, struct http_server *server)
{
    if (api->tables == NULL) {
        api->tables = tables_new(api);
    }
    for (size_t i = 0; i < api->tables->count; i++) {
        http_server_service(server, &api->tables->bindings[i].service);
    }
}

void api__tables_free(struct api *api)
{
    mem_free(api->tables);
    api->tables = NULL;
}
