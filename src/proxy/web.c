/* The gRPC proxy's plain HTTP endpoints. /health and /proxy/health read from the cluster, /metrics and /version
 * are forwarded to a member, and /proxy/metrics has the proxy's own metrics. */
#include "proxy/grpc_proxy.h"

#include "base/text/json_writer.h"
#include "client/client_rpc.h"
#include "client/health_check.h"
#include "codec/proto/status.h"
#include "net/client/http_fetch.h"
#include "rpc.pb-c.h"

#define HEALTH_TIMEOUT_NS NS_PER_SEC
#define FETCH_TIMEOUT_NS (5 * NS_PER_SEC)
#define RESPONSE_LEN_MAX ((size_t)64 * 1024 * 1024)
#define JSON "application/json"
#define METRICS "text/plain; version=0.0.4; charset=utf-8"

struct web {
    struct http_client *client;
    bool is_secure; /* use https for endpoints without a scheme */
};

struct web *web_new(struct grpc_proxy *proxy, const struct tls_options *tls)
{
    struct web *web = NEW(struct web);
    struct tls_options options = {0};
    struct tls *context = NULL;
    struct errbuf why = {{0}};
    web->client = http_client_new(proxy->env, proxy->loop);
    if (tls != NULL) {
        web->is_secure = true;
        options = *tls;
    }
    if (tls_new(proxy->env, proxy->loop, &options, &context, &why) == ERR_OK) {
        http_client_use_tls(web->client, context);
    } else {
        LOG_WARN(proxy->log, "the proxy cannot read /metrics from members that use TLS",
                 log_error(why.text));
    }
    return web;
}

static void reply(struct http_request *request, unsigned status, const char *type,
                  struct slice body)
{
    const struct http_field field = {SLICE("Content-Type"), slice_str(type)};
    http_reply(request, status, &field, 1, body);
}

/* ---- /health --------------------------------------------------------------------------------- */

/* A request for /health in progress. It lives in the request's arena.
 *
 *  1. serve_health() sends a linearizable read. If it fails, the proxy is unhealthy, unless a member has rejected it
 *     only for a missing token, a missing permission or a limit.
 *  2. check_member() queries the gRPC health service of the members, until one is healthy.
 *  3. Upstream etcd lacks the queried services. The read then decides, or, if that was rejected before the read
 *     index, a member's own /health. */
struct health_request {
    struct grpc_proxy *proxy;
    struct http_request *request;
    bool is_read_confirmed; /* The read has passed the read index, so there is a quorum. */
    struct client_call check;
    size_t check_count; /* calls of check_member() so far */
};

static void forward_to_member(struct grpc_proxy *proxy, struct http_request *request,
                              const char *path);
static void check_member(struct health_request *health);

/* Responds with 200, or with 503 if `error` is not NULL. */
static void reply_health(const struct health_request *health, const char *error)
{
    struct buf body = {0};
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_put_str(&json, "health", error == NULL ? "true" : "false");
    json_put_str(&json, "reason",
                 error == NULL ? ""
                               : arena_printf(http_arena(health->request), "GET ERROR:%s", error));
    json_end(&json);
    if (error == NULL) {
        reply(health->request, 200, "text/plain; charset=utf-8", buf_slice(&body));
    } else {
        LOG_WARN(health->proxy->log, "/health error", log_str("output", buf_cstr(&body)),
                 log_i64("status-code", 503));
        http_reply_error(health->request, 503, buf_cstr(&body));
    }
    buf_fini(&body);
}

static void on_check(struct client_call *call, const struct client_result *result,
                     struct slice response)
{
    struct health_request *health = call->ctx;
    bool lacks_health_service =
        result->status == GRPC_NOT_FOUND || result->status == GRPC_UNIMPLEMENTED;
    if (slice_eq(response, HEALTH_CHECK_SERVING) ||
        (lacks_health_service && health->is_read_confirmed)) {
        reply_health(health, NULL);
    } else if (lacks_health_service) {
        forward_to_member(health->proxy, health->request, "/health");
    } else if (health->check_count <= client_endpoint_count(health->proxy->client)) {
        check_member(health);
    } else {
        reply_health(health, "no member is healthy");
    }
}

/* A successful read is not enough, because an etcd.c member serves reads even while it cannot commit. So this
 * queries the gRPC health service of any connected member, and then of each endpoint. */
static void check_member(struct health_request *health)
{
    struct client *client = health->proxy->client;
    struct slice endpoint = slice_str(client_endpoint_text(client, health->check_count));
    health->check = (struct client_call){
        .path = HEALTH_CHECK_PATH,
        .request = health->is_read_confirmed ? HEALTH_CHECK_READYZ : HEALTH_CHECK_HEALTH,
        .remote = health->check_count == 0 ? NULL : client_endpoint(client, endpoint),
        .deadline = loop_now(health->proxy->loop) + HEALTH_TIMEOUT_NS,
        .done = on_check,
        .ctx = health};
    health->check_count++;
    client_call_start(client, &health->check);
}

static void on_health_read(void *ctx, const struct client_result *result, void *)
{
    struct health_request *health = ctx;
    /* "Permission denied" also proves a quorum, because members check permissions after the read index. */
    health->is_read_confirmed =
        result->status == GRPC_OK || status_is(result->message, STATUS_PERMISSION_DENIED);
    if (health->is_read_confirmed || status_is(result->message, STATUS_USER_EMPTY) ||
        slice_starts(slice_str(result->message), SLICE("etcdserver: limit exceeded"))) {
        check_member(health);
    } else {
        reply_health(health, result->error);
    }
}

static void serve_health(struct grpc_proxy *proxy, struct http_request *request)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct health_request *health = ARENA_NEW(http_arena(request), struct health_request);
    *health = (struct health_request){.proxy = proxy, .request = request};
    range.key = pb_binary(SLICE("a")); /* as in upstream's proxy; any key will do */
    client_rpc_start(proxy->client, METHOD_RANGE, &range, loop_now(proxy->loop) + HEALTH_TIMEOUT_NS,
                     on_health_read, health);
}

/* ---- /metrics, /version of a member ---------------------------------------------------------- */

/* A GET that is forwarded to one endpoint after another, until one responds. It lives in the request's arena. */
struct forward {
    struct grpc_proxy *proxy;
    struct http_request *request;
    const char *path;
    size_t first; /* random index of the first endpoint; indexes wrap around */
    size_t tried;
};

static void try_next_endpoint(struct forward *forward);

static void on_member_response(struct http_fetch *fetch, const struct http_fetch_response *response,
                               void *ctx)
{
    struct forward *forward = ctx;
    struct slice type = SLICE("text/plain; version=0.0.4");
    if (response->err == ERR_OK) {
        http_fetch_field(fetch, "Content-Type", &type);
        const struct http_field field = {SLICE("Content-Type"), type};
        http_reply(forward->request, response->status, &field, 1, response->body);
    } else if (forward->tried < client_endpoint_count(forward->proxy->client)) {
        try_next_endpoint(forward);
    } else {
        http_reply_error(forward->request, 500, "Internal server error");
    }
}

static void try_next_endpoint(struct forward *forward)
{
    const struct grpc_proxy *proxy = forward->proxy;
    const char *endpoint = client_endpoint_text(proxy->client, forward->first + forward->tried++);
    bool has_scheme = strstr(endpoint, "://") != NULL;
    const struct http_fetch_options options = {
        .url = has_scheme ? endpoint
                          : arena_printf(http_arena(forward->request), "%s://%s",
                                         proxy->web->is_secure ? "https" : "http", endpoint),
        .method = "GET",
        .target = forward->path,
        .response_max = RESPONSE_LEN_MAX,
        .connect_ns = FETCH_TIMEOUT_NS,
        .total_ns = 2 * FETCH_TIMEOUT_NS,
        .done = on_member_response,
        .ctx = forward,
    };
    http_fetch_start(proxy->web->client, &options);
}

static void forward_to_member(struct grpc_proxy *proxy, struct http_request *request,
                              const char *path)
{
    struct forward *forward = ARENA_NEW(http_arena(request), struct forward);
    *forward = (struct forward){
        .proxy = proxy,
        .request = request,
        .path = path,
        /* halved, so that adding `tried` cannot overflow */
        .first = (size_t)env_random_u64(proxy->env) / 2,
    };
    try_next_endpoint(forward);
}

/* ---- routing --------------------------------------------------------------------------------- */

static void reply_own_metrics(struct grpc_proxy *proxy, struct http_request *request)
{
    struct buf text = {0};
    metrics_write(proxy->metrics, &text);
    reply(request, 200, METRICS, buf_slice(&text));
    buf_fini(&text);
}

void proxy__on_request(struct http_request *request, void *ctx)
{
    struct grpc_proxy *proxy = ctx;
    struct slice path = http_path(request);
    bool is_health = slice_eq_str(path, "/health") || slice_eq_str(path, "/proxy/health");
    if (is_health && !slice_eq_str(http_method(request), "GET")) {
        http_reply_error(request, 405, "Method Not Allowed");
    } else if (is_health) {
        serve_health(proxy, request);
    } else if (slice_eq_str(path, "/metrics")) {
        forward_to_member(proxy, request, "/metrics");
    } else if (slice_eq_str(path, "/version")) {
        forward_to_member(proxy, request, "/version");
    } else if (slice_eq_str(path, "/proxy/metrics")) {
        reply_own_metrics(proxy, request);
    } else if (slice_starts(path, SLICE("/debug/pprof/")) &&
               pflag_bool(proxy->flags, "enable-pprof")) {
        http_reply_error(request, 501,
                         "This proxy does not support pprof profiles. Profile it with perf: perf "
                         "record -g -p $(pidof etcd) -- sleep 30; perf report");
    } else {
        http_reply_error(request, 404, "404 page not found");
    }
}
