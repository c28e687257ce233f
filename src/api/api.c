#include "api/v3rpc/rpc_priv.h"

#include "base/mem.h"
#include "base/text/json_writer.h"
#include "net/server/send_reserve.h"
#include "peer/peers.h"

static void collect(void *ctx)
{
    struct api *api = ctx;
    struct http_stats sum = {0};
    for (size_t i = 0; i < api->server_count; i++) {
        struct http_stats one;
        http_server_stats(api->servers[i], &one);
        sum.message_bytes_in += one.message_bytes_in;
        sum.message_bytes_out += one.message_bytes_out;
    }
    metric_set(api->bytes_in, (double)sum.message_bytes_in);
    metric_set(api->bytes_out, (double)sum.message_bytes_out);
}

/* The series of Go's promhttp, whose handler etcd uses. A scrape is answered before the next
 * begins, and none fails. */
static void add_scrapes(struct api *api)
{
    static const char name[] = "promhttp_metric_handler_requests_total";
    static const char help[] = "Total number of scrapes by HTTP status code.";
    struct metrics *metrics = api->options.metrics;
    api->scrapes = metrics_counter(metrics, name, help, "code=\"200\"");
    metrics_counter(metrics, name, help, "code=\"500\"");
    metrics_counter(metrics, name, help, "code=\"503\"");
    metric_set(metrics_gauge(metrics, "promhttp_metric_handler_requests_in_flight",
                             "Current number of scrapes being served.", ""),
               1);
}

/* A message in JSON has its bytes in base64, perhaps with line breaks, so twice as much text is
 * enough. Compatibility: etcd's gateway reads a body of any size and answers a message that is too
 * large with grpc-go's words and 429; a body that must be too large gets them here unread. */
static void limits_set(struct api *api)
{
    uint64_t max = api->config->max_request_bytes + CONFIG_GRPC_OVERHEAD;
    api->message_max = max < UINT32_MAX ? (uint32_t)max : UINT32_MAX;
    api->body_max = (size_t)api->message_max * 2;
    struct buf text = {0};
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_PROTO);
    json_put_i64(&json, "code", GRPC_RESOURCE_EXHAUSTED);
    json_put_strf(&json, "message",
                  "grpc: received message larger than max (over %zu bytes of JSON vs. %u)",
                  api->body_max, api->message_max);
    json_end(&json);
    api->body_refusal = mem_strdup(buf_cstr(&text));
    buf_fini(&text);
}

static void reply(void *ctx, struct http_request *request, unsigned status,
                  const struct http_field *fields, size_t count, struct slice body)
{
    web__reply_fields(ctx, request, status, fields, count, body);
}

static void reply_begin(void *ctx, struct http_request *request, unsigned status,
                        const struct http_field *fields, size_t count, http_event_fn *on_event,
                        void *event_ctx)
{
    web__reply_begin(ctx, request, status, fields, count, on_event, event_ctx);
}

struct api *api_new(const struct api_options *options)
{
    struct api *api = NEW(struct api);
    api->options = *options;
    api->server = options->server;
    api->config = server_config(options->server);
    api->client_web =
        (struct web){.api = api, .is_client = true, .has_metrics = true, .has_version = true};
    api->metrics_web = (struct web){.api = api, .has_metrics = true};
    api->peer_web = (struct web){.api = api, .has_version = true, .is_peer = true};
    limits_set(api);
    api->gateway = (struct gateway_host){
        .loop = options->loop,
        .pool = env_pool(options->env, POOL_CODEC),
        .body_max = api->body_max,
        .admission = options->admission,
        .has_cert_users = api->config->client_tls.client_cert_auth,
        .reply = reply,
        .reply_begin = reply_begin,
        .ctx = &api->client_web,
    };
    api->rpc_metrics =
        rpc_metrics_new(options->metrics, strcmp(api->config->metrics, "extensive") == 0);
    add_scrapes(api);
    api->health_ok = metrics_counter(options->metrics, "etcd_server_health_success",
                                     "The total number of successful health checks", "");
    api->health_failed = metrics_counter(options->metrics, "etcd_server_health_failures",
                                         "The total number of failed health checks", "");
    api->bytes_in =
        metrics_counter(options->metrics, "etcd_network_client_grpc_received_bytes_total",
                        "The total number of bytes received from grpc clients.", "");
    api->bytes_out = metrics_counter(options->metrics, "etcd_network_client_grpc_sent_bytes_total",
                                     "The total number of bytes sent to grpc clients.", "");
    metrics_on_collect(options->metrics, collect, api);
    rpc_lastings_init(api);
    rpc_guards_init(api);
    rpc_streams_init(api);
    limits_init(&api->limits, options->env, options->loop, options->server, options->metrics);
    api__passwords_init(api);
    list_init(&api->held_calls);
    api->reserves = reserve_pool_new(options->loop, options->admission, RESERVE_MEMBER_RESPONSES);
    api->watch = rpc_watch_new(api);
    usage_book_init(&api->usage, options->loop);
    api->activity = activity_new(api);
    return api;
}

void api_free(struct api **api)
{
    if (*api != NULL) {
        rpc_streams_fini(*api);
        rpc_lastings_fini(*api);
        rpc_guards_fini(*api);
        limits_fini(&(*api)->limits);
        api__passwords_fini(*api);
        reserve_pool_free(&(*api)->reserves);
        rpc_watch_free(&(*api)->watch);
        activity_free(&(*api)->activity);
        usage_book_fini(&(*api)->usage);
        api__tables_free(*api);
        rpc_metrics_free(&(*api)->rpc_metrics);
        mem_free((*api)->body_refusal);
        mem_free(*api);
        *api = NULL;
    }
}

void api_stop(struct api *api)
{
    rpc_lastings_stop(api);
    limits_stop(&api->limits);
}

bool api__needs_password(const struct api *api, const struct http_origin *origin)
{
    return origin->is_anonymous && api->config->client_tls.client_cert_optional;
}

static struct web *web_of(struct api *api, enum api_listener kind)
{
    switch (kind) {
    case API_CLIENT:
    case API_CLIENT_GRPC:
    case API_CLIENT_HTTP:
        return &api->client_web;
    case API_METRICS:
        return &api->metrics_web;
    case API_PEER:
        return &api->peer_web;
    }
    UNREACHABLE();
}

struct http_server *api_http_server(struct api *api, enum api_listener kind)
{
    const struct config *config = api->config;
    struct http_options options = {
        .log = server_log(api->server),
        .grpc_message_max = api->message_max,
        .http_body_max = api->body_max,
        .early_body_max = kind == API_PEER ? PEERS_BODY_MAX : 0,
        .body_refusal = api->body_refusal,
        .streams_max = kind == API_PEER ? 0 : (uint32_t)config->max_concurrent_streams,
        .ping_min_ns = (uint64_t)config->grpc_keepalive_min_time_ns,
        .keepalive_ns = config->grpc_keepalive_interval_ns > 0
                            ? (uint64_t)config->grpc_keepalive_interval_ns
                            : UINT64_MAX,
        .keepalive_timeout_ns = (uint64_t)config->grpc_keepalive_timeout_ns,
        .grpc_off = kind == API_CLIENT_HTTP || kind == API_METRICS || kind == API_PEER,
        .on_request = kind == API_CLIENT_GRPC ? NULL : web__on_request,
        .is_early = web__is_early,
        .has_secret = web__has_secret,
        .ctx = web_of(api, kind),
        .grpc_ctx = api,
        .admission_of = api__admission_of,
        .admission = kind == API_PEER || kind == API_METRICS ? NULL : api->options.admission,
        .reserves = api->reserves,
        .usage = kind == API_PEER || kind == API_METRICS ? NULL : &api->usage,
    };
    struct http_server *server = http_server_new(api->options.env, api->options.loop, &options);
    if (kind != API_METRICS && kind != API_PEER) {
        api__add_services(api, server); /* for the gateway too */
    }
    ASSERT(api->server_count < ARRAY_LEN(api->servers));
    api->servers[api->server_count++] = server;
    return server;
}
