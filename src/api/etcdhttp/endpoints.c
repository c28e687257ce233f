/* HTTP/1 endpoints of a member: routing, CORS, the Host check, and the short answers.
 *
 * Foreign web pages are refused first. The rest is in upstream's order: the Host header is checked (DNS rebinding,
 * CVE-2018-5702), CORS fields are added, OPTIONS ends there, then the path decides. */
#include "api/api_priv.h"

#include "base/text/json_writer.h"
#include "codec/gzip.h"
#include "codec/proto/pb.h"
#include "env/posix/posix.h"
#include "net/server/http_cors.h"
#include "peer/peers.h"

/* ---- answering ------------------------------------------------------------------------------- */

static bool list_has(const struct config_strings *list, struct slice text)
{
    for (size_t i = 0; i < list->count; i++) {
        if (slice_eq_str(text, list->items[i])) {
            return true;
        }
    }
    return false;
}

static struct http_cors cors_of(const struct web *web)
{
    const struct config_strings *origins = &web->api->config->cors;
    return (struct http_cors){origins->items, origins->count};
}

#define FIELDS_MAX 8

/* The listener's own fields and the caller's. */
static size_t gather_fields(const struct web *web, struct http_request *request,
                            const struct http_field *fields, size_t count, struct http_field *all)
{
    size_t n = web->is_client ? http_cors_fields(cors_of(web), request, all) : 0;
    ASSERT(n + count <= FIELDS_MAX);
    for (size_t i = 0; i < count; i++) {
        all[n++] = fields[i];
    }
    return n;
}

void web__reply_fields(const struct web *web, struct http_request *request, unsigned status,
                       const struct http_field *fields, size_t count, struct slice body)
{
    struct http_field all[FIELDS_MAX];
    web__log_answer(web, request, status);
    web__audit_v2(web, request, status);
    http_reply(request, status, all, gather_fields(web, request, fields, count, all), body);
}

void web__reply_begin(const struct web *web, struct http_request *request, unsigned status,
                      const struct http_field *fields, size_t count, http_event_fn *on_event,
                      void *ctx)
{
    struct http_field all[FIELDS_MAX];
    size_t n = gather_fields(web, request, fields, count, all);
    web__log_answer(web, request, status);
    web__audit_v2(web, request, status);
    http_reply_begin(request, status, all, n, on_event, ctx);
}

#define PLAIN "text/plain; charset=utf-8"

void web__reply(const struct web *web, struct http_request *request, unsigned status,
                const char *type, struct slice body)
{
    struct http_field field = {SLICE("Content-Type"), slice_str(type == NULL ? PLAIN : type)};
    web__reply_fields(web, request, status, &field, 1, body);
}

void web__reply_error(const struct web *web, struct http_request *request, unsigned status,
                      const char *text)
{
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE(PLAIN)},
        {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
        {SLICE("Allow"), SLICE("GET")},
    };
    struct slice body = slice_str(arena_printf(http_arena(request), "%s\n", text));
    web__reply_fields(web, request, status, fields, status == 405 ? 3 : 2, body);
}

bool web__is_get(const struct web *web, struct http_request *request)
{
    if (slice_eq_str(http_method(request), "GET")) {
        return true;
    }
    web__reply_error(web, request, 405, "Method Not Allowed");
    return false;
}

struct slice web__path(const struct web *web, struct http_request *request)
{
    static const char beta[] = "/v3beta/";
    struct slice path = http_path(request);
    if (path.len > 0 && memchr(path.data, '%', path.len) != NULL &&
        http_unescape(path, false, http_arena(request), &path) != ERR_OK) {
        return http_path(request); /* it is nobody's */
    }
    if (web->is_client && slice_starts(path, slice_str(beta))) {
        struct slice rest = slice_skip(path, sizeof(beta) - 1);
        struct buf v3 = {0};
        buf_append_str(&v3, "/v3/");
        buf_append_slice(&v3, rest);
        path = slice_of(arena_dup(http_arena(request), v3.data, v3.len), v3.len);
        buf_fini(&v3);
    }
    return path;
}

/* ---- other ways to write a path -----------------------------------------------------------------
 *
 * Go's ServeMux, which etcd's listeners are made of, leads to the path without what may be left out
 * ("//version", of clients whose base URL ends in a slash), and from "/v3" to "/v3/". */

static void append_html(struct slice text, struct buf *out)
{
    for (size_t i = 0; i < text.len; i++) {
        switch (text.data[i]) {
        case '&':
            buf_append_str(out, "&amp;");
            break;
        case '<':
            buf_append_str(out, "&lt;");
            break;
        case '>':
            buf_append_str(out, "&gt;");
            break;
        case '"':
            buf_append_str(out, "&#34;");
            break;
        case '\'':
            buf_append_str(out, "&#39;");
            break;
        default:
            buf_append_byte(out, text.data[i]);
        }
    }
}

/* Appends the query as it came, but for bytes that may not stand in a field. */
static void append_query(struct slice query, struct buf *out)
{
    buf_append_str(out, query.len > 0 ? "?" : "");
    for (size_t i = 0; i < query.len; i++) {
        if (query.data[i] >= 0x80) {
            buf_printf(out, "%%%02x", query.data[i]);
        } else {
            buf_append_byte(out, query.data[i]);
        }
    }
}

/* After a 301, clients repeat a POST without its body, and an empty Txn reports success. */
static void redirect(const struct web *web, struct http_request *request, struct slice path)
{
    struct buf to = {0};
    struct buf body = {0};
    bool is_get = slice_eq_str(http_method(request), "GET");
    bool has_type = is_get || slice_eq_str(http_method(request), "HEAD");
    http_path_escape(path, &to);
    append_query(http_query(request), &to);
    if (is_get) {
        buf_append_str(&body, "<a href=\"");
        append_html(buf_slice(&to), &body);
        buf_append_str(&body, "\">Temporary Redirect</a>.\n\n");
    }
    const struct http_field fields[] = {
        {SLICE("Location"), buf_slice(&to)},
        {SLICE("Content-Type"), SLICE("text/html; charset=utf-8")},
    };
    web__reply_fields(web, request, 307, fields, has_type ? 2 : 1, buf_slice(&body));
    buf_fini(&body);
    buf_fini(&to);
}

/* True: answered. */
static bool redirected(const struct web *web, struct http_request *request, struct slice path)
{
    struct slice clean = http_path_clean(path, http_arena(request));
    if (slice_eq_str(clean, "/v3") && web->is_client && web->api->config->enable_grpc_gateway) {
        clean = SLICE("/v3/");
    }
    if (slice_eq(clean, path)) {
        return false;
    }
    redirect(web, request, clean);
    return true;
}

/* ---- /version, /metrics, /debug/vars -------------------------------------------------------- */

static void version(const struct web *web, struct http_request *request)
{
    if (!web__is_get(web, request)) {
        return;
    }
    const char *cluster = web->is_client ? server_cluster_version(web->api->server)
                                         : web__version_to_join(web, request);
    struct buf body = {0};
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_put_str(&json, "etcdserver", web->is_client ? CONFIG_ETCD_VERSION : CONFIG_PEER_VERSION);
    json_put_str(&json, "etcdcluster", cluster[0] == '\0' ? "not_decided" : cluster);
    json_put_str(&json, "storage", server_storage_version(web->api->server));
    json_end(&json);
    web__reply(web, request, 200, "application/json", buf_slice(&body));
    buf_fini(&body);
}

/* Whether the client lists gzip among what it takes, and not with q=0. */
static bool accepts_gzip(const struct http_request *request)
{
    struct slice list;
    if (!http_header(request, "Accept-Encoding", &list)) {
        return false;
    }
    while (list.len > 0) {
        struct slice item;
        struct slice name;
        list = slice_split(list, ',', &item);
        while (item.len > 0 && item.data[0] == ' ') {
            item = slice_skip(item, 1);
        }
        struct slice quality = slice_split(item, ';', &name);
        if (slice_eq_str(name, "gzip")) {
            return !slice_eq_str(quality, "q=0");
        }
    }
    return false;
}

static void metrics(const struct web *web, struct http_request *request)
{
    struct buf text = {0};
    struct buf packed = {0};
    usage_charge(web->api->options.loop, NULL); /* An observer must not rank as a heavy client. */
    /* The client port needs no login for this, and a rule's name has a user or a key prefix. */
    metrics_write_without(web->api->options.metrics, web->is_client ? ",rule=\"" : NULL, &text);
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("text/plain; version=0.0.4; charset=utf-8")},
        {SLICE("Content-Encoding"), SLICE("gzip")},
    };
    bool is_packed = accepts_gzip(request);
    if (is_packed) {
        gzip_encode_with(GZIP_FASTEST, buf_slice(&text), &packed);
    }
    struct slice body = buf_slice(is_packed ? &packed : &text);
    struct errbuf why;
    if (http_admit_report(request, body.len, &why)) {
        web__reply_fields(web, request, 200, fields, is_packed ? 2 : 1, body);
        metric_add(web->api->scrapes, 1);
    } else {
        web__reply_error(web, request, 429, why.text);
    }
    buf_fini(&packed);
    buf_fini(&text);
}

static void debug_vars(const struct web *web, struct http_request *request)
{
    const struct api_options *options = &web->api->options;
    const struct config_strings *args = &web->api->config->redacted_args;
    struct process_info info = {0};
    struct buf out = {0};
    if (options->process_info != NULL) {
        options->process_info(&info);
    }
    struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
    json.layout = JSON_LINES; /* Go's expvar has a line for each variable, and compact values. */
    struct json_writer value = json_begin_array(json_slot(&json, "cmdline"), JSON_ESCAPE_GO);
    for (size_t i = 0; i < args->count; i++) {
        json_put_str(&value, nullptr, args->items[i]);
    }
    json_end(&value);
    json_put_u64(&json, "file_descriptor_limit", info.fd_max);
    value = json_begin_object(json_slot(&json, "memstats"), JSON_ESCAPE_GO);
    json_put_u64(&value, "Sys", info.resident_bytes);
    json_end(&value);
    server_raft_status_json(web->api->server, json_slot(&json, "raft.status"));
    json_end_line(&json);
    web__reply(web, request, 200, "application/json; charset=utf-8", buf_slice(&out));
    buf_fini(&out);
}

/* ---- routing -------------------------------------------------------------------------------- */

/* The host of a Host header without its port; brackets of IPv6 stay off. */
static struct slice hostname(struct slice host)
{
    if (host.len > 0 && host.data[0] == '[') {
        struct slice inside;
        slice_split(slice_skip(host, 1), ']', &inside);
        return inside;
    }
    struct slice name;
    slice_split(host, ':', &name);
    return name;
}

/* CVE-2018-5702: a page in a browser must not reach us under a name of its own. */
static bool host_is_allowed(const struct api *api, const struct http_request *request)
{
    struct slice host;
    const struct config_strings *list = &api->config->host_whitelist;
    if (list->count == 0 || list_has(list, SLICE("*"))) {
        return true;
    }
    return http_header(request, "Host", &host) && list_has(list, hostname(host));
}

/* What is behind `prefix` and a slash; true also when nothing is. */
static bool is_under(struct slice path, const char *prefix, struct slice *rest)
{
    struct slice head = slice_str(prefix);
    if (!slice_starts(path, head)) {
        return false;
    }
    *rest = slice_skip(path, head.len);
    if (rest->len == 0) {
        return true;
    }
    if (rest->data[0] != '/') {
        return false;
    }
    *rest = slice_skip(*rest, 1);
    return true;
}

/* Compatibility: debug logs switch it on, too. */
static bool has_pprof(const struct web *web)
{
    const struct config *config = web->api->config;
    return web->is_client && (config->enable_pprof || strcmp(config->log_level, "debug") == 0);
}

/* What a path that is served with another setting, or by another name, lacks; else "". Behind Go's words,
 * which clients look for. */
static const char *hint(const struct web *web, struct slice path)
{
    const struct config *config = web->api->config;
    struct slice rest;
    if (!web->is_client) {
        return "";
    }
    if (is_under(path, "/v2", &rest) && !config->enable_v2) {
        return ": the v2 API is served with --enable-v2";
    }
    if (slice_eq_str(path, "/new") && !config->enable_discovery_service) {
        return ": discovery URLs require --enable-v2 and --enable-discovery-service";
    }
    if (slice_starts(path, SLICE("/v3/")) && !config->enable_grpc_gateway) {
        return ": the JSON gateway is disabled, see --enable-grpc-gateway";
    }
    if (is_under(path, "/v3alpha", &rest)) {
        return ": the JSON gateway is at /v3";
    }
    return is_under(path, "/debug/pprof", &rest) ? ": profiles are served with --enable-pprof" : "";
}

static void route(const struct web *web, struct http_request *request)
{
    struct slice path = web__path(web, request);
    struct slice rest;
    if (redirected(web, request, path)) {
        return;
    }
    if (web->has_metrics && slice_eq_str(path, "/metrics")) {
        metrics(web, request);
    } else if (web->has_metrics && slice_eq_str(path, "/health")) {
        web__health(web, request);
    } else if (web->has_metrics && is_under(path, "/livez", &rest)) {
        web__livez(web, request, rest);
    } else if (web->has_metrics && is_under(path, "/readyz", &rest)) {
        web__readyz(web, request, rest);
    } else if (web->has_version && slice_eq_str(path, "/version")) {
        version(web, request);
    } else if (web->is_client && slice_eq_str(path, "/debug/vars")) {
        debug_vars(web, request);
    } else if (has_pprof(web) && is_under(path, "/debug/pprof", &rest)) {
        web__pprof(web, request, rest);
    } else if (web->is_client && web__is_v2(web, path)) {
        web__v2(web, request, path);
    } else if (web->is_client && web->api->config->enable_grpc_gateway &&
               slice_starts(path, SLICE("/v3/"))) {
        gateway_serve(&web->api->gateway, request, api__find_http(path));
    } else if (!web->is_peer || !web__peer(web, request, path)) {
        web__reply_error(
            web, request, 404,
            arena_printf(http_arena(request), "404 page not found%s", hint(web, path)));
    }
}

/* Applies --client-cert-optional. The gateway's calls are refused as those over gRPC are, and the v2 API has its own
 * users. Returns true if it has responded. */
static bool refuse_anonymous(const struct web *web, struct http_request *request)
{
    if (web->is_peer || !api__needs_password(web->api, http_request_origin(request))) {
        return false;
    }
    struct slice path = web__path(web, request);
    bool is_v2 = web->is_client && web__is_v2(web, path);
    if (is_v2 ? web__v2_has_auth(web)
              : server_auth_is_enabled(web->api->server) || slice_starts(path, SLICE("/v3/"))) {
        return false;
    }
    web__reply_error(web, request, 403,
                     is_v2 ? "a client certificate is required while v2 authentication is disabled"
                           : status_row(STATUS_NEEDS_CERTIFICATE)->text);
    return true;
}

void web__on_request(struct http_request *request, void *ctx)
{
    const struct web *web = ctx;
    if (http_cors_refuse(cors_of(web), request) ||
        (web->is_peer && peers_serve(server_peers(web->api->server), request))) {
        return;
    }
    if (web->is_client && !http_is_secure(request) && !host_is_allowed(web->api, request)) {
        struct slice host = SLICE_EMPTY;
        http_header(request, "Host", &host);
        http_reply_error(request, 421,
                         arena_printf(http_arena(request),
                                      "The Host header was unrecognized: %.*s. Add the name to "
                                      "--host-whitelist, or use a TLS listener.",
                                      (int)(host.len < 256 ? host.len : 256),
                                      (const char *)host.data));
        return;
    }
    if (web->is_client && slice_eq_str(http_method(request), "OPTIONS")) {
        web__reply_fields(web, request, 200, NULL, 0, SLICE_EMPTY);
        return;
    }
    if (!refuse_anonymous(web, request)) {
        route(web, request);
    }
}

bool web__has_secret(struct http_request *request, void *ctx)
{
    const struct web *web = ctx;
    struct slice path = web->is_client ? web__path(web, request) : SLICE_EMPTY;
    const struct method_spec *row = api__find_http(path);
    return slice_starts(path, SLICE("/v2/auth/users")) ||
           (row != NULL && pb_has_password(row->request));
}

/* A stream of the gateway takes its body while it answers. */
static bool is_early_call(const struct web *web, struct http_request *request)
{
    if (!web->is_client || !web->api->config->enable_grpc_gateway || gateway_is_upgrade(request) ||
        !slice_eq_str(http_method(request), "POST")) {
        return false;
    }
    const struct method_spec *row = api__find_http(web__path(web, request));
    return row != NULL && row->kind == GRPC_BIDI;
}

bool web__is_early(struct http_request *request, void *ctx)
{
    const struct web *web = ctx;
    return web->is_peer ? peers_is_early(server_peers(web->api->server), request)
                        : is_early_call(web, request);
}
