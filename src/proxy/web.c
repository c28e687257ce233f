/* What a proxy serves over plain HTTP: /health and /proxy/health by a read in the cluster, /metrics and /version as a
 * member says them, /proxy/metrics of its own. */
#include "proxy/grpc_proxy.h"

#include "client/client_rpc.h"
#include "client/health_check.h"
#include "codec/json/json.h"
#include "codec/proto/status.h"
#include "net/client/http_fetch.h"
#include "rpc.pb-c.h"

#define HEALTH_NS NS_PER_SEC
#define FETCH_NS (5 * NS_PER_SEC)
#define ANSWER_MAX ((size_t)64 * 1024 * 1024)
#define JSON "application/json"
#define METRICS "text/plain; version=0.0.4; charset=utf-8"

struct web {
    struct http_client *client;
    bool is_secure; /* endpoints without a scheme */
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

/* Lives in the request's arena. */
struct probe {
    struct grpc_proxy *proxy;
    struct http_request *request;
    bool has_read; /* Otherwise, the read was refused before it began. */
    struct client_call check;
    size_t checks;
};

static void ask_member(struct grpc_proxy *proxy, struct http_request *request, const char *path);
static void check_member(struct probe *health);

/* `error` is NULL for success. */
static void end_health(const struct probe *health, const char *error)
{
    struct buf body = {0};
    buf_printf(&body, "{\"health\":\"%s\",\"reason\":", error == NULL ? "true" : "false");
    json_append_string(&body, slice_str(error == NULL ? ""
                                                      : arena_printf(http_arena(health->request),
                                                                     "GET ERROR:%s", error)));
    buf_append_str(&body, "}");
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
    struct probe *health = call->ctx;
    bool is_upstream = result->status == GRPC_NOT_FOUND || result->status == GRPC_UNIMPLEMENTED;
    if (slice_eq(response, HEALTH_CHECK_SERVING) || (is_upstream && health->has_read)) {
        end_health(health, NULL);
    } else if (is_upstream) {
        ask_member(health->proxy, health->request, "/health");
    } else if (health->checks <= client_endpoint_count(health->proxy->client)) {
        check_member(health);
    } else {
        end_health(health, "no member is healthy");
    }
}

/* An etcd.c member also reads while nothing is committed. This asks any connected member for its verdict, and then each. */
static void check_member(struct probe *health)
{
    struct client *client = health->proxy->client;
    struct slice endpoint = slice_str(client_endpoint_text(client, health->checks));
    health->check = (struct client_call){
        .path = HEALTH_CHECK_PATH,
        .request = health->has_read ? HEALTH_CHECK_READYZ : HEALTH_CHECK_HEALTH,
        .remote = health->checks == 0 ? NULL : client_endpoint(client, endpoint),
        .deadline = loop_now(health->proxy->loop) + HEALTH_NS,
        .done = on_check,
        .ctx = health};
    health->checks++;
    client_call_start(client, &health->check);
}

static void on_read(void *ctx, const struct client_result *result, void *)
{
    struct probe *health = ctx;
    /* Members check permissions after the read index. */
    health->has_read =
        result->status == GRPC_OK || status_is(result->message, STATUS_PERMISSION_DENIED);
    if (health->has_read || status_is(result->message, STATUS_USER_EMPTY) ||
        slice_starts(slice_str(result->message), SLICE("etcdserver: limit exceeded"))) {
        check_member(health);
    } else {
        end_health(health, result->error);
    }
}

static void serve_health(struct grpc_proxy *proxy, struct http_request *request)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct probe *health = ARENA_NEW(http_arena(request), struct probe);
    *health = (struct probe){.proxy = proxy, .request = request};
    range.key = pb_binary(SLICE("a")); /* as etcd's proxy: any key does */
    client_rpc_start(proxy->client, METHOD_RANGE, &range, loop_now(proxy->loop) + HEALTH_NS,
                     on_read, health);
}

/* ---- /metrics, /version of a member ---------------------------------------------------------- */

/* Lives in the request's arena. */
struct question {
    struct grpc_proxy *proxy;
    struct http_request *request;
    const char *path;
    size_t first; /* endpoint that was asked first */
    size_t asked;
};

static void ask(struct question *question);

static void on_answer(struct http_fetch *fetch, const struct http_fetch_response *answer, void *ctx)
{
    struct question *question = ctx;
    struct slice type = SLICE("text/plain; version=0.0.4");
    if (answer->err == ERR_OK) {
        http_fetch_field(fetch, "Content-Type", &type);
        const struct http_field field = {SLICE("Content-Type"), type};
        http_reply(question->request, answer->status, &field, 1, answer->body);
    } else if (question->asked < client_endpoint_count(question->proxy->client)) {
        ask(question);
    } else {
        http_reply_error(question->request, 500, "Internal server error");
    }
}

static void ask(struct question *question)
{
    const struct grpc_proxy *proxy = question->proxy;
    const char *endpoint = client_endpoint_text(proxy->client, question->first + question->asked++);
    bool has_scheme = strstr(endpoint, "://") != NULL;
    const struct http_fetch_options options = {
        .url = has_scheme ? endpoint
                          : arena_printf(http_arena(question->request), "%s://%s",
                                         proxy->web->is_secure ? "https" : "http", endpoint),
        .method = "GET",
        .target = question->path,
        .response_max = ANSWER_MAX,
        .connect_ns = FETCH_NS,
        .total_ns = 2 * FETCH_NS,
        .done = on_answer,
        .ctx = question,
    };
    http_fetch_start(proxy->web->client, &options);
}

static void ask_member(struct grpc_proxy *proxy, struct http_request *request, const char *path)
{
    struct question *question = ARENA_NEW(http_arena(request), struct question);
    *question = (struct question){
        .proxy = proxy,
        .request = request,
        .path = path,
        .first = (size_t)env_random_u64(proxy->env) / 2,
    };
    ask(question);
}

/* ---- routing --------------------------------------------------------------------------------- */

static void own_metrics(struct grpc_proxy *proxy, struct http_request *request)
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
        ask_member(proxy, request, "/metrics");
    } else if (slice_eq_str(path, "/version")) {
        ask_member(proxy, request, "/version");
    } else if (slice_eq_str(path, "/proxy/metrics")) {
        own_metrics(proxy, request);
    } else if (slice_starts(path, SLICE("/debug/pprof/")) &&
               pflag_bool(proxy->flags, "enable-pprof")) {
        http_reply_error(request, 501,
                         "This proxy does not support pprof profiles. Profile it with perf: perf "
                         "record -g -p $(pidof etcd) -- sleep 30; perf report");
    } else {
        http_reply_error(request, 404, "404 page not found");
    }
}
