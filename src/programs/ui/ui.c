/* The HTTP server of `etcdctl ui`: response headers, static files, routing, startup and shutdown.
 *
 * on_request() passes each request through authorize() (guard.h), and then through route(). The "entry page" is GET
 * /, at which the browser exchanges the printed address's token for a session secret. */
#include "programs/ui/ui_priv.h"

#include "base/text/json_writer.h"
#include "base/text/url.h"
#include "codec/proto/pb.h"
#include "net/tls/tls.h"
#include "programs/ui/decode.h"
#include "programs/ui/files.h"
#include "programs/ui/members.h"
#include "programs/ui/scrape.h"
#include "programs/ui/search.h"
#include "programs/ui/undo.h"

#define HEAD_TIMEOUT_NS (10 * NS_PER_SEC)
#define IDLE_TIMEOUT_NS (120 * NS_PER_SEC)
/* The time that requests in flight get to complete at shutdown. */
#define SHUTDOWN_GRACE_NS (100 * NS_PER_MS)

#define TOO_LARGE "the request is too large: --max-request-bytes allows larger ones"
#define TOO_LARGE_BODY "{\"error\":\"" TOO_LARGE "\",\"code\":8,\"message\":\"" TOO_LARGE "\"}"

/* ---- responses ------------------------------------------------------------------------------- */

/* Security headers of every response. Scripts and styles load only as files from this server, and no other page may
 * frame the web UI, exchange messages with it, or load its responses. */
static const struct http_field security_headers[] = {
    {SLICE("Content-Security-Policy"),
     SLICE("default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
           "img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")},
    {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
    {SLICE("X-Frame-Options"), SLICE("DENY")},
    {SLICE("Referrer-Policy"), SLICE("no-referrer")},
    {SLICE("Cross-Origin-Opener-Policy"), SLICE("same-origin")},
    {SLICE("Cross-Origin-Resource-Policy"), SLICE("same-origin")},
};
/* The maximum number of headers that a caller adds to a response. */
#define CALLER_FIELDS_MAX 4

struct response_fields {
    struct http_field list[ARRAY_LEN(security_headers) + 1 + CALLER_FIELDS_MAX];
    size_t count;
};

/* Adds the security and caching headers. Responses with an ETag are revalidated; all others are not cached. */
static struct response_fields response_fields_of(const struct http_field *fields, size_t count)
{
    struct response_fields all = {.count = 0};
    bool has_tag = false;
    ASSERT(count <= CALLER_FIELDS_MAX);
    for (size_t i = 0; i < ARRAY_LEN(security_headers); i++) {
        all.list[all.count++] = security_headers[i];
    }
    for (size_t i = 0; i < count; i++) {
        has_tag = has_tag || http_field_is(&fields[i], "ETag");
        all.list[all.count++] = fields[i];
    }
    all.list[all.count++] = (struct http_field){SLICE("Cache-Control"),
                                                has_tag ? SLICE("no-cache") : SLICE("no-store")};
    return all;
}

void ui__reply(void *, struct http_request *request, unsigned status,
               const struct http_field *fields, size_t count, struct slice body)
{
    struct response_fields all = response_fields_of(fields, count);
    http_reply(request, status, all.list, all.count, body);
}

void ui__reply_begin(void *, struct http_request *request, unsigned status,
                     const struct http_field *fields, size_t count, http_event_fn *on_event,
                     void *ctx)
{
    struct response_fields all = response_fields_of(fields, count);
    http_reply_begin(request, status, all.list, all.count, on_event, ctx);
}

static void reply_with_type(struct ui *ui, struct http_request *request, unsigned status,
                            const char *type, struct slice body)
{
    const struct http_field field = {SLICE("Content-Type"), slice_str(type)};
    ui__reply(ui, request, status, &field, 1, body);
}

void ui__reply_json(struct ui *ui, struct http_request *request, struct slice json)
{
    reply_with_type(ui, request, 200, "application/json", json);
}

/* ---- static files ---------------------------------------------------------------------------- */

/* Returns false if no static file is served at `path`. */
static bool find_file(struct slice path, struct ui_file *out)
{
    const struct slice directory = SLICE("/ui/");
    if (slice_eq_str(path, "/")) {
        return ui_file_find(SLICE("index.html"), out);
    }
    return slice_starts(path, directory) && ui_file_find(slice_skip(path, directory.len), out);
}

static void serve_file(struct ui *ui, struct http_request *request, const struct ui_file *file)
{
    struct slice cached_tag;
    struct buf etag = {};
    ui_file_append_etag(file, &etag);
    const struct http_field fields[] = {
        {SLICE("Content-Type"), slice_str(file->type)},
        {SLICE("ETag"), buf_slice(&etag)},
    };
    bool is_cached = http_header(request, "If-None-Match", &cached_tag) &&
                     slice_eq(cached_tag, buf_slice(&etag));
    ui__reply(ui, request, is_cached ? 304 : 200, fields, ARRAY_LEN(fields),
              is_cached ? SLICE_EMPTY : slice_str(file->text));
    buf_fini(&etag);
}

/* ---- /ui/info ----------------------------------------------------------------------------------- */

static void serve_info(struct ui *ui, struct http_request *request)
{
    const struct client_options *cluster = &ui->options.cluster;
    struct buf out = {0};
    struct json_writer json = json_begin_object(&out, JSON_ESCAPE_GO);
    json_put_bool(&json, "write", ui->options.may_write);
    json_put_str(&json, "separator", ui->options.separator);
    json_put_strs(&json, "endpoints", cluster->endpoints, cluster->endpoint_count);
    json_put_str(&json, "user", cluster->username == NULL ? "" : cluster->username);
    json_put_text(&json, "commonName", buf_slice(&ui->common_name));
    json_put_str(&json, "version", ui->options.version);
    if (ui->options.fixed.revision != 0) {
        json_open_object(&json, "fixed");
        json_put_quoted_i64(&json, "revision", ui->options.fixed.revision);
        json_put_str(&json, "at", ui->options.fixed.at);
        json_put_str(&json, "backup", ui->options.fixed.backup);
        json_close(&json);
    }
    json_put_u64(&json, "page", 1);
    json_end(&json);
    ui__reply_json(ui, request, buf_slice(&out));
    buf_fini(&out);
}

/* ---- access control -------------------------------------------------------------------------- */

static struct slice header_or_empty(const struct http_request *request, const char *name)
{
    struct slice value = SLICE_EMPTY;
    return http_header(request, name, &value) ? value : SLICE_EMPTY;
}

static bool is_get_or_head(const struct http_request *request)
{
    return slice_eq_str(http_method(request), "GET") || slice_eq_str(http_method(request), "HEAD");
}

/* The web UI watches over WebSockets, because a browser limits all tabs together to six HTTP/1.1
 * connections per host. */
static bool is_watch_socket(const struct http_request *request)
{
    return slice_eq_str(http_path(request), "/ui/watch") && gateway_is_upgrade(request);
}

/* Returns the session secret that the request presents, or an empty slice. A WebSocket cannot have custom headers,
 * so it passes the secret as a subprotocol. */
static struct slice session_of(const struct http_request *request)
{
    const struct slice scheme = SLICE("Bearer, ");
    struct slice protocols = header_or_empty(request, "Sec-WebSocket-Protocol");
    return is_watch_socket(request) && slice_starts(protocols, scheme)
               ? slice_skip(protocols, scheme.len)
               : header_or_empty(request, GUARD_SESSION_HEADER);
}

/* Responds with index.html and the session secret: in a <meta> element for the web UI, and in a
 * header for scripts. A redirect to a URL with the secret would leave it in the browser's history.
 * The response has no ETag, so it is not cached. */
static void begin_session(struct ui *ui, struct http_request *request)
{
    static const char meta_prefix[] = "<meta name=\"session\" content=\"";
    struct arena *arena = http_arena(request);
    struct ui_file file;
    bool is_found = find_file(SLICE("/"), &file);
    ASSERT(is_found);
    const char *html = file.text;
    const char *rest = strstr(html, meta_prefix);
    ASSERT(rest != NULL);
    rest += strlen(meta_prefix);
    const char *body =
        arena_printf(arena, "%.*s%s%s", (int)(rest - html), html, ui->guard.session, rest);
    const struct http_field fields[] = {
        {SLICE("Content-Type"), slice_str(file.type)},
        {SLICE(GUARD_SESSION_HEADER), slice_str(ui->guard.session)},
    };
    ui__reply(ui, request, 200, fields, ARRAY_LEN(fields), slice_str(body));
}

/* Names the errors of etcd that the web UI tells apart (page/api.js). */
static const char *error_type(const char *text)
{
    static const char *const names[STATUS_COUNT] = {
        [STATUS_AUTH_FAILED] = "login",         [STATUS_INVALID_AUTH_TOKEN] = "login",
        [STATUS_NO_PASSWORD_USER] = "login",    [STATUS_USER_EMPTY] = "login",
        [STATUS_PERMISSION_DENIED] = "denied",  [STATUS_NO_SPACE] = "no_space",
        [STATUS_COMPACTED] = "compacted",       [STATUS_FUTURE_REVISION] = "future",
        [STATUS_NO_LEADER] = "no_leader",       [STATUS_REQUEST_TOO_LARGE] = "too_large",
        [STATUS_CORRUPT] = "corrupt",           [STATUS_TIMEOUT] = "timeout",
        [STATUS_DEADLINE_EXCEEDED] = "timeout",
    };
    return names[status_of_text(text)];
}

/* Rejects a request: in plain text for the entry page, which a person reads, and as a gateway error otherwise. */
static void reject_request(struct ui *ui, struct http_request *request, bool is_entry_page,
                           enum grpc_status status, const char *text)
{
    if (is_entry_page) {
        reply_with_type(ui, request, 403, "text/plain; charset=utf-8",
                        slice_str(arena_printf(http_arena(request), "%s\n", text)));
    } else {
        gateway_refuse(&ui->gateway, request, status, text);
    }
}

/* Applies the guard. Returns false if it has already responded, with a rejection or a new session. */
static bool authorize(struct ui *ui, struct http_request *request, bool is_entry_page)
{
    struct guard_request guarded = {
        .host = header_or_empty(request, "Host"),
        .origin = header_or_empty(request, "Origin"),
        .site = header_or_empty(request, "Sec-Fetch-Site"),
        .session = session_of(request),
        .is_entry_page = is_entry_page,
        .is_static = is_get_or_head(request) && find_file(http_path(request), &(struct ui_file){}),
    };
    if (is_entry_page) {
        http_query_get(http_query(request), "token", 0, http_arena(request), &guarded.token);
    }
    switch (guard_judge(&ui->guard, &guarded)) {
    case GUARD_SERVE:
        return true;
    case GUARD_BEGIN_SESSION:
        begin_session(ui, request);
        return false;
    case GUARD_WRONG_HOST:
        reject_request(ui, request, is_entry_page, GRPC_PERMISSION_DENIED,
                       "unrecognized Host header: use the address that etcdctl has printed");
        return false;
    case GUARD_OTHER_SITE:
        reject_request(
            ui, request, is_entry_page, GRPC_PERMISSION_DENIED,
            "cross-site requests are rejected: type the address, or let etcdctl open it");
        return false;
    case GUARD_WRONG_TOKEN:
        reject_request(ui, request, is_entry_page, GRPC_UNAUTHENTICATED,
                       "the token in this address is invalid: open the address that the running "
                       "`etcdctl ui` has printed");
        return false;
    case GUARD_NO_SESSION:
        reject_request(
            ui, request, is_entry_page, GRPC_UNAUTHENTICATED,
            "this browser has no session here: open the address that `etcdctl ui` has "
            "printed. If that fails, another browser or program has used the address first: "
            "start `etcdctl ui` again");
        return false;
    }
    UNREACHABLE();
}

/* ---- routing ------------------------------------------------------------------------------------ */

static void route(struct ui *ui, struct http_request *request)
{
    struct slice path = http_path(request);
    struct ui_file file;
    if (slice_starts(path, SLICE("/v3/")) && !gateway_is_upgrade(request)) {
        ui__call(ui, request);
    } else if (slice_eq_str(path, "/ui/decode") && slice_eq_str(http_method(request), "POST")) {
        ui_decode_serve(ui, request);
    } else if (slice_eq_str(path, "/ui/diff") && slice_eq_str(http_method(request), "POST")) {
        ui_diff_serve(ui, request);
    } else if (slice_eq_str(path, "/ui/search") && slice_eq_str(http_method(request), "POST")) {
        ui_search_serve(ui->search, request);
    } else if (slice_starts(path, SLICE("/ui/undo/")) &&
               slice_eq_str(http_method(request), "POST")) {
        ui_undo_serve(ui->undo, request);
    } else if (is_watch_socket(request)) {
        gateway_serve(&ui->gateway, request, &method_get(METHOD_WATCH)->spec);
    } else if (!is_get_or_head(request) || gateway_is_upgrade(request)) {
        gateway_refuse(&ui->gateway, request, GRPC_UNIMPLEMENTED, "Method Not Allowed");
    } else if (find_file(path, &file)) {
        serve_file(ui, request, &file);
    } else if (slice_eq_str(path, "/ui/info")) {
        serve_info(ui, request);
    } else if (slice_eq_str(path, "/ui/members")) {
        ui_members_serve(ui->members, request);
    } else if (slice_eq_str(path, "/ui/metrics")) {
        ui_scrape_serve(ui, request);
    } else if (slice_starts(path, SLICE("/ui/"))) {
        gateway_refuse(&ui->gateway, request, GRPC_NOT_FOUND, "file not found");
    } else {
        gateway_refuse(&ui->gateway, request, GRPC_NOT_FOUND, "page not found");
    }
}

static void on_request(struct http_request *request, void *ctx)
{
    struct ui *ui = ctx;
    struct http_stats stats;
    bool is_entry_page =
        slice_eq_str(http_path(request), "/") && slice_eq_str(http_method(request), "GET");
    http_server_stats(ui->server, &stats);
    if (stats.connections > UI_CONNECTIONS_MAX) {
        reject_request(ui, request, is_entry_page, GRPC_RESOURCE_EXHAUSTED, "too many connections");
    } else if (authorize(ui, request, is_entry_page)) {
        route(ui, request);
    }
}

/* Returns true if the request is for a method whose message contains a password. */
static bool has_secret(struct http_request *request, void *)
{
    const struct method *method = ui_method_at(http_path(request));
    return method != NULL && pb_has_password(method->spec.request);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Without --user, the cluster takes the user's name from the client certificate. The web UI needs it to read its grants. */
static FALLIBLE read_common_name(struct ui *ui, struct errbuf *why)
{
    const struct tls_options *options = &ui->options.cluster.tls;
    struct tls *tls = nullptr;
    if (options->cert_file != nullptr && options->cert_file[0] != 0) {
        TRY(tls_new(ui->options.env, ui->options.loop, options, &tls, why));
        (void)tls_own_common_name(tls, &ui->common_name); /* It stays empty if there is none. */
        tls_destroy(&tls);
    }
    return ERR_OK;
}

/* Sets up TLS if a certificate is given, and otherwise requires a loopback address. */
static FALLIBLE open_tls(struct ui *ui, struct errbuf *why)
{
    const struct ui_options *options = &ui->options;
    const struct tls_options tls = {
        .is_server = true, .cert_file = options->cert_file, .key_file = options->key_file};
    if (options->cert_file[0] != 0 && options->key_file[0] != 0) {
        return tls_new(options->env, options->loop, &tls, &ui->tls, why);
    }
    if (options->cert_file[0] != 0 || options->key_file[0] != 0) {
        return errf(why, ERR_INVALID, "--listen-cert and --listen-key are needed together");
    }
    if (!guard_is_loopback(options->host)) {
        return errf(why, ERR_INVALID,
                    "%s is reachable from other hosts, so the web UI requires TLS: specify "
                    "--listen-cert and --listen-key, or listen on 127.0.0.1",
                    options->host[0] == 0 ? "this address" : options->host);
    }
    return ERR_OK;
}

/* Binds the port, generates the guard's secrets, and builds the address to print. */
static FALLIBLE listen_for_browser(struct ui *ui, struct errbuf *why)
{
    const struct ui_options *options = &ui->options;
    const struct listen_options plain = {.backlog = 0};
    struct listener *listener = NULL;
    struct sock_addr bound;
    struct slice host;
    struct slice port;
    uint8_t secrets[2 * GUARD_SECRET_LEN];
    TRY(net_listen(options->env->net, options->host, options->port, &plain, NULL, NULL, &listener,
                   why));
    http_server_take(ui->server, ui->tls == NULL ? listener : tls_listener(ui->tls, listener));
    http_server_addr(ui->server, 0, &bound);
    TRY(host_port_split(slice_str(bound.text), &host, &port, why));
    env_random(options->env, secrets, sizeof(secrets));
    guard_init(&ui->guard, options->host,
               arena_strndup(&ui->arena, (const char *)port.data, port.len), ui->tls != NULL,
               secrets);
    ui->address = arena_printf(
        &ui->arena, "%s://%s:%s/?token=%s", ui->tls == NULL ? "http" : "https",
        ui->guard.host[0] == 0 ? "localhost" : ui->guard.host, ui->guard.port, ui->guard.token);
    return ERR_OK;
}

/* Receives the result of the login at startup. A unary call would log in on demand, but a watch would only fail. */
static void on_login(struct client *, const struct client_result *, void *)
{
    /* An error needs no handling: the web UI's calls retry the login, and show the cause. */
}

static uint32_t request_max(const struct client_options *cluster)
{
    size_t max = cluster->request_max == 0 ? CLIENT_REQUEST_MAX : cluster->request_max;
    return max < UINT32_MAX ? (uint32_t)max : UINT32_MAX;
}

static FALLIBLE start_server(struct ui *ui, struct errbuf *why)
{
    const struct http_options options = {
        .grpc_message_max = request_max(&ui->options.cluster),
        .http_body_max = ui->gateway.body_max,
        .body_refusal = TOO_LARGE_BODY,
        .head_timeout_ns = HEAD_TIMEOUT_NS,
        .idle_timeout_ns = IDLE_TIMEOUT_NS,
        .grpc_off = true, /* calls come through the gateway, behind the guard */
        .on_request = on_request,
        .has_secret = has_secret,
        .ctx = ui,
        .grpc_ctx = ui,
    };
    TRY(open_tls(ui, why));
    TRY(read_common_name(ui, why));
    ui->options.cluster.is_inspector = ui->options.cluster.endpoint_count == 1;
    TRY(client_new(ui->options.env, ui->options.loop, &ui->options.cluster, &ui->client, why));
    client_login(ui->client, on_login, ui);
    TRY(ui_members_new(ui, &ui->members, why));
    ui->search = ui_search_new(ui);
    ui->undo = ui_undo_new(ui);
    ui->server = http_server_new(ui->options.env, ui->options.loop, &options);
    ui__add_services(ui);
    return listen_for_browser(ui, why);
}

FALLIBLE ui_new(const struct ui_options *options, struct ui **out, struct errbuf *why)
{
    struct ui *ui = NEW(struct ui);
    arena_init(&ui->arena);
    ui->options = *options;
    if (ui->options.cluster.reply_max == 0) {
        ui->options.cluster.reply_max = UI_REPLY_MAX;
    }
    ui->gateway = (struct gateway_host){
        .loop = options->loop,
        .pool = env_pool(options->env, POOL_CODEC),
        /* The body is JSON, in which base64 turns three bytes into four. */
        .body_max = (size_t)request_max(&options->cluster) * 2,
        .says_error_twice = true,
        .error_type = error_type,
        .reply = ui__reply,
        .reply_begin = ui__reply_begin,
        .ctx = ui,
    };
    enum err err = start_server(ui, why);
    if (err != ERR_OK) {
        ui_free(&ui);
        return err;
    }
    *out = ui;
    return ERR_OK;
}

const char *ui_address(const struct ui *ui)
{
    return ui->address;
}

static void on_stopped(void *ctx)
{
    *(bool *)ctx = true;
}

void ui_free(struct ui **ui)
{
    if (*ui == NULL) {
        return;
    }
    struct ui *old = *ui;
    struct loop *loop = old->options.loop;
    if (old->server != NULL) {
        bool is_stopped = false;
        ui_search_stop(old->search);
        ui_undo_stop(old->undo);
        ui_members_stop(old->members);
        http_server_stop(old->server, loop_now(loop) + SHUTDOWN_GRACE_NS, on_stopped, &is_stopped);
        while (!is_stopped) {
            loop_turn(loop, true);
        }
        http_server_free(&old->server);
    }
    ui_search_free(&old->search);
    ui_undo_free(&old->undo);
    ui_members_free(&old->members);
    client_free(&old->client);
    tls_destroy(&old->tls);
    buf_fini(&old->common_name);
    arena_fini(&old->arena);
    mem_free(old);
    *ui = NULL;
}
