/* Output, flags and the client of etcdctl's v2 commands. A run has one arena, one loop and one client. Commands
 * are sequential code: they run the event loop until each request completes. */
#include "programs/etcdctl_v2/ctl2_priv.h"

#include "base/text/gotext.h"
#include "base/text/redact.h"
#include "base/text/url.h"
#include "cli/environment.h"
#include "cli/srv_endpoints.h"
#include "codec/json/gojson.h"

#include <stdarg.h>
#include <stdio.h>

/* The maximum response size, which must allow for a whole tree of keys. */
#define RESPONSE_LEN_MAX ((size_t)512 * 1024 * 1024)
#define CONNECT_NS (30 * NS_PER_SEC)
#define SIGNAL_INTERRUPT 2 /* POSIX gives SIGINT this number */

/* ---- output ---------------------------------------------------------------------------------- */

static void write_out(struct ctl2 *ctl, enum terminal_stream stream, struct buf *text)
{
    if (text->len > 0) {
        ctl->terminal->write(ctl->terminal->ctx, stream, buf_slice(text));
        buf_reset(text);
    }
}

void ctl2__flush(struct ctl2 *ctl)
{
    write_out(ctl, TERMINAL_STDOUT, &ctl->out);
    write_out(ctl, TERMINAL_STDERR, &ctl->err);
}

int ctl2__fail_plain(struct ctl2 *ctl, const char *format, ...)
{
    char *message = NULL;
    va_list args;
    va_start(args, format);
    int len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    ASSERT(len >= 0);
    message = arena_alloc(&ctl->arena, (size_t)len + 1);
    va_start(args, format);
    vsnprintf(message, (size_t)len + 1, format, args);
    va_end(args);
    buf_append_str(&ctl->err, message);
    buf_append_byte(&ctl->err, '\n');
    return CTL2_BAD_ARGS;
}

int ctl2__fail(struct ctl2 *ctl, int code, const char *message)
{
    buf_printf(&ctl->err, "Error:  %s\n", message);
    return code;
}

int ctl2__fail_response(struct ctl2 *ctl, int code, const struct client2_response *response)
{
    ctl2__fail(ctl, code, response->why);
    if (response->detail != NULL) {
        buf_printf(&ctl->err, "%s\n", response->detail);
    }
    return code;
}

/* ---- waiting --------------------------------------------------------------------------------- */

static void on_signal(int signum, void *arg)
{
    struct ctl2 *ctl = arg;
    ctl->signum = signum;
}

void ctl2__catch_signals(struct ctl2 *ctl)
{
    if (!ctl->has_signal_handler && ctl->terminal->on_interrupt != NULL) {
        ctl->has_signal_handler = true;
        ctl->terminal->on_interrupt(ctl->terminal->ctx, ctl->env, on_signal, ctl);
    }
}

int ctl2__signal_code(const struct ctl2 *ctl)
{
    /* 128 plus the signal number is the shell's convention. */
    return ctl->signum == SIGNAL_INTERRUPT ? CTL2_OK : 128 + ctl->signum;
}

void ctl2__wait(struct ctl2 *ctl, const bool *done)
{
    while (!*done && ctl->signum == 0) {
        loop_turn(ctl->loop, true);
    }
}

struct sleep_state {
    struct timer timer;
    bool is_done;
};

static void on_sleep_done(struct timer *timer)
{
    CONTAINER_OF(timer, struct sleep_state, timer)->is_done = true;
}

void ctl2__sleep(struct ctl2 *ctl, uint64_t ns)
{
    struct sleep_state sleep_state = {.is_done = false};
    ctl2__flush(ctl);
    timer_init(&sleep_state.timer, on_sleep_done);
    timer_start(ctl->loop, &sleep_state.timer, env_now_mono(ctl->env) + ns);
    ctl2__wait(ctl, &sleep_state.is_done);
    timer_stop(ctl->loop, &sleep_state.timer);
}

/* ---- requests -------------------------------------------------------------------------------- */

struct request_state {
    struct ctl2 *ctl;
    struct client2_response response;
    bool is_done;
};

static void on_response(void *ctx, const struct client2_response *response)
{
    struct request_state *request_state = ctx;
    struct ctl2 *ctl = request_state->ctl;
    request_state->response = *response;
    if (response->why != NULL) {
        request_state->response.why =
            arena_strndup(&ctl->arena, response->why, strlen(response->why));
    }
    if (response->detail != NULL) {
        request_state->response.detail =
            arena_strndup(&ctl->arena, response->detail, strlen(response->detail));
    }
    buf_reset(&ctl->body);
    buf_append_slice(&ctl->body, response->body);
    request_state->response.body = buf_slice(&ctl->body);
    request_state->is_done = true;
}

/* A --total-timeout of 0 or less expires immediately. */
uint64_t ctl2__total_timeout_ns(const struct urfave_call *call)
{
    int64_t timeout = urfave_global_int(call, "total-timeout");
    return timeout > 0 ? (uint64_t)timeout : 1;
}

/* A 404 from the v2 API itself has a JSON body; one from a server without that API does not. */
static bool has_no_v2_api(const struct client2_response *response)
{
    return response->err == ERR_OK && response->status == 404 &&
           !slice_starts(response->body, SLICE("{"));
}

void ctl2__request(struct ctl2 *ctl, const struct urfave_call *call,
                   const struct client2_request *request, struct client2_response *out)
{
    struct request_state request_state = {.ctl = ctl};
    struct client2_request copy = *request;
    if (!request->is_long_poll) {
        copy.total_ns = ctl2__total_timeout_ns(call);
    }
    ctl2__flush(ctl);
    loop_turn(ctl->loop, false); /* updates the loop's clock: the user may have typed for minutes */
    struct client2_call *pending = client2_start(ctl->client, &copy, on_response, &request_state);
    ctl2__wait(ctl, &request_state.is_done);
    if (!request_state.is_done) {
        client2_cancel(&pending);
        request_state.response =
            (struct client2_response){.err = ERR_CANCELED, .why = "context canceled"};
    } else if (has_no_v2_api(&request_state.response)) {
        request_state.response = (struct client2_response){
            .err = ERR_UNSUPPORTED,
            .why = "the server does not serve the v2 API: start it with --enable-v2, or use the "
                   "commands for v3 (ETCDCTL_API=3)"};
    }
    *out = request_state.response;
}

enum err ctl2__read_json(struct ctl2 *ctl, const struct client2_response *response,
                         struct json **out, struct errbuf *why)
{
    struct slice text = response->body;
    struct slice value;
    enum err err = gojson_next(&text, &value, why);
    if (err == ERR_EOF || err == ERR_AGAIN) {
        errf(why, err, "unexpected end of JSON input");
    }
    return err == ERR_OK ? json_parse(&ctl->arena, value, out, why) : ERR_CORRUPT;
}

const char *ctl2__path(struct ctl2 *ctl, const char *prefix, const char *name)
{
    return name[0] == 0 ? prefix : arena_printf(&ctl->arena, "%s/%s", prefix, name);
}

/* ---- flags and environment variables ---------------------------------------------------------- */

static const char *value_or_env(struct ctl2 *ctl, const char *value, const char *variable)
{
    return value[0] != 0 ? value : environment_get(ctl->environment, variable);
}

/* Returns the comma-separated endpoints of --discovery-srv, which override all others, or "" without it. */
static FALLIBLE discovered_text(struct ctl2 *ctl, const struct urfave_call *call, const char **out,
                                struct errbuf *why)
{
    const char *domain =
        value_or_env(ctl, urfave_global_str(call, "discovery-srv"), "ETCDCTL_DISCOVERY_SRV");
    const struct srv_endpoints_options options = {
        .resolver = ctl->terminal->resolver,
        .domain = domain,
        .suffix = environment_get(ctl->environment, "ETCDCTL_DISCOVERY_SRV_NAME"),
        .takes_insecure = urfave_global_bool(call, "insecure-discovery") ||
                          environment_get(ctl->environment, "ETCDCTL_INSECURE_DISCOVERY")[0] != 0,
    };
    const char *const *urls = NULL;
    size_t count = 0;
    struct buf text = {0};
    *out = "";
    if (domain[0] == 0) {
        return ERR_OK;
    }
    TRY(srv_endpoints(&ctl->arena, &options, &urls, &count, &ctl->err, why));
    for (size_t i = 0; i < count; i++) {
        buf_printf(&text, "%s%s", i > 0 ? "," : "", urls[i]);
    }
    *out = arena_strndup(&ctl->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return ERR_OK;
}

static const char *endpoints_text(struct ctl2 *ctl, const struct urfave_call *call)
{
    static const char *const names[][2] = {{"endpoints", "ETCDCTL_ENDPOINTS"},
                                           {"endpoint", "ETCDCTL_ENDPOINT"},
                                           {"peers", "ETCDCTL_PEERS"}};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        const char *text = value_or_env(ctl, urfave_global_str(call, names[i][0]), names[i][1]);
        if (text[0] != 0) {
            return text;
        }
    }
    return "http://127.0.0.1:2379,http://127.0.0.1:4001";
}

struct slice ctl2__trim(struct slice text)
{
    while (text.len > 0 && strchr(" \t", text.data[0]) != NULL) {
        text = slice_skip(text, 1);
    }
    while (text.len > 0 && strchr(" \t", text.data[text.len - 1]) != NULL) {
        text.len--;
    }
    return text;
}

/* Splits a comma-separated list of URLs. The default scheme is http. ERR_INVALID has net/url's error message. */
static FALLIBLE parse_endpoints(struct ctl2 *ctl, const char *text, const char ***out,
                                size_t *count_out, struct errbuf *why)
{
    size_t count = 1;
    for (const char *at = text; *at != 0; at++) {
        count += *at == ',';
    }
    const char **urls = arena_alloc(&ctl->arena, count * sizeof(*urls));
    struct slice rest = slice_str(text);
    for (size_t i = 0; i < count; i++) {
        struct slice part;
        struct url url;
        rest = slice_split(rest, ',', &part);
        TRY(url_parse(&ctl->arena, ctl2__trim(part), &url, why));
        bool has_slashes = strncmp(url.text, "//", 2) == 0;
        urls[i] = url.scheme[0] != 0
                      ? url.text
                      : arena_printf(&ctl->arena, "http:%s%s", has_slashes ? "" : "//", url.text);
    }
    *out = urls;
    *count_out = count;
    return ERR_OK;
}

enum err ctl2__open_tls(struct ctl2 *ctl, const struct urfave_call *call, const char *url,
                        struct errbuf *why)
{
    const struct tls_options options = {
        .cert_file = value_or_env(ctl, urfave_global_str(call, "cert-file"), "ETCDCTL_CERT_FILE"),
        .key_file = value_or_env(ctl, urfave_global_str(call, "key-file"), "ETCDCTL_KEY_FILE"),
        .ca_file = value_or_env(ctl, urfave_global_str(call, "ca-file"), "ETCDCTL_CA_FILE"),
    };
    bool is_wanted = options.cert_file[0] != 0 || options.key_file[0] != 0 ||
                     options.ca_file[0] != 0 || strncmp(url, "https:", 6) == 0;
    if (ctl->tls == NULL && is_wanted) {
        TRY(tls_new(ctl->env, ctl->loop, &options, &ctl->tls, why));
        http_client_use_tls(ctl->http, ctl->tls);
    }
    return ERR_OK;
}

static FALLIBLE open_tls_for(struct ctl2 *ctl, const struct urfave_call *call,
                             const char *const *urls, size_t count, struct errbuf *why)
{
    for (size_t i = 0; i < count; i++) {
        TRY(ctl2__open_tls(ctl, call, urls[i], why));
    }
    return ERR_OK;
}

int ctl2__prompt_password(struct ctl2 *ctl, const char *prompt, const char **out)
{
    struct buf password = {0};
    struct errbuf why = {""};
    int code = CTL2_OK;
    buf_append_str(&ctl->out, prompt);
    ctl2__flush(ctl);
    enum err err =
        ctl->terminal->read_password == NULL
            ? errf(&why, ERR_IO, "cannot prompt for the password, because there is no terminal")
            : ctl->terminal->read_password(ctl->terminal->ctx, &password, &why);
    buf_append_byte(&ctl->out, '\n');
    if (err == ERR_OK) {
        const char *text = buf_cstr(&password);
        size_t start = strspn(text, " \t\r\n\v\f");
        size_t end = password.len;
        while (end > start && strchr(" \t\r\n\v\f", text[end - 1]) != NULL) {
            end--;
        }
        *out = arena_strndup(&ctl->arena, text + start, end - start);
    } else {
        code = ctl2__fail_plain(ctl, "Error reading password: %s", why.text);
    }
    buf_fini(&password);
    return code;
}

static int read_user(struct ctl2 *ctl, const struct urfave_call *call,
                     struct client2_options *options)
{
    const char *user = value_or_env(ctl, urfave_global_str(call, "username"), "ETCDCTL_USERNAME");
    const char *colon = strchr(user, ':');
    options->username = user;
    if (user[0] == 0) {
        return CTL2_OK;
    }
    if (colon == NULL) {
        return ctl2__prompt_password(ctl, "Password: ", &options->password);
    }
    options->username = arena_strndup(&ctl->arena, user, (size_t)(colon - user));
    options->password = colon + 1;
    return CTL2_OK;
}

/* ---- the client ------------------------------------------------------------------------------ */

static void print_curl_command(void *ctx, const char *method, const char *url, struct slice body)
{
    struct ctl2 *ctl = ctx;
    buf_printf(&ctl->err, "cURL Command: curl -X %s ", method);
    redact_urls(slice_str(url), &ctl->err);
    if (body.data != NULL) {
        bool may_have_password = body.len > 0 && strstr(url, "/v2/auth/users/") != NULL;
        buf_append_str(&ctl->err, " -d ");
        go_quote(may_have_password ? SLICE(REDACTED) : body, &ctl->err);
    }
    buf_append_byte(&ctl->err, '\n');
    ctl2__flush(ctl);
}

static const char *endpoint_list(struct ctl2 *ctl, const char *separator)
{
    size_t count = client2_endpoint_count(ctl->client);
    const char **items = arena_alloc(&ctl->arena, (count + 1) * sizeof(*items));
    for (size_t i = 0; i < count; i++) {
        items[i] = client2_endpoint(ctl->client, i);
    }
    items[count] = NULL;
    return ctl2__join(ctl, items, separator);
}

void ctl2__show_endpoints(struct ctl2 *ctl)
{
    buf_printf(&ctl->err, "Cluster-Endpoints: %s\n", endpoint_list(ctl, ", "));
}

static bool equals_current_endpoints(struct ctl2 *ctl, const char *const *urls, size_t count)
{
    size_t found = 0;
    for (size_t i = 0; i < count; i++) {
        for (size_t j = 0; j < client2_endpoint_count(ctl->client); j++) {
            if (strcmp(urls[i], client2_endpoint(ctl->client, j)) == 0) {
                found++;
                break;
            }
        }
    }
    return found == count && count == client2_endpoint_count(ctl->client);
}

/* Replaces the endpoints with the members' client URLs. A failure to list the members is ignored, because the
 * command itself may still succeed, unless no endpoint is reachable. */
static int sync_endpoints(struct ctl2 *ctl, const struct urfave_call *call)
{
    struct ctl2_members members = {NULL, 0};
    struct client2_response response = {.err = ERR_OK};
    struct errbuf why;
    size_t count = 0;
    if (!ctl2__list_members(ctl, call, &members, &response, &why)) {
        return response.err != ERR_OK && response.is_connection
                   ? ctl2__fail_response(ctl, CTL2_BAD_CONNECTION, &response)
                   : CTL2_OK;
    }
    for (size_t i = 0; i < members.count; i++) {
        for (const char *const *url = members.items[i].client_urls; *url != NULL; url++) {
            count++;
        }
    }
    const char **urls = arena_alloc(&ctl->arena, (count + 1) * sizeof(*urls));
    count = 0;
    for (size_t i = 0; i < members.count; i++) {
        for (const char *const *url = members.items[i].client_urls; *url != NULL; url++) {
            urls[count++] = *url;
        }
    }
    if (equals_current_endpoints(ctl, urls, count)) {
        return CTL2_OK;
    }
    if (client2_set_endpoints(ctl->client, urls, count, &why) == ERR_NOT_FOUND) {
        buf_printf(
            &ctl->err,
            "etcd cluster has no published client endpoints.\nTry '--no-sync' if you want to "
            "access non-published client endpoints(%s).\n",
            endpoint_list(ctl, ","));
        return ctl2__fail(ctl, CTL2_SERVER_ERROR, why.text);
    }
    return open_tls_for(ctl, call, urls, count, &why) == ERR_OK
               ? CTL2_OK
               : ctl2__fail_plain(ctl, "%s", why.text);
}

static FALLIBLE open_client(struct ctl2 *ctl, const struct urfave_call *call,
                            struct client2_options *options, struct errbuf *why)
{
    const char **urls = NULL;
    size_t count = 0;
    uint64_t total_ns = ctl2__total_timeout_ns(call);
    int64_t head_ns = urfave_global_int(call, "timeout");
    const char *text = "";
    TRY(discovered_text(ctl, call, &text, why));
    text = text[0] != 0 ? text : endpoints_text(ctl, call);
    TRY(parse_endpoints(ctl, text, &urls, &count, why));
    TRY(open_tls_for(ctl, call, urls, count, why));
    options->http = ctl->http;
    options->connect_ns = MIN(total_ns, CONNECT_NS);
    options->head_ns = head_ns > 0 ? (uint64_t)head_ns : 0;
    options->response_max = RESPONSE_LEN_MAX;
    options->trace = urfave_global_bool(call, "debug") ? print_curl_command : NULL;
    options->trace_ctx = ctl;
    ctl->client = client2_new(ctl->env, options);
    return client2_set_endpoints(ctl->client, urls, count, why);
}

int ctl2__open(struct ctl2 *ctl, const struct urfave_call *call, bool syncs)
{
    struct client2_options options = {.password = ""};
    struct errbuf why;
    bool is_debug = urfave_global_bool(call, "debug");
    int code = read_user(ctl, call, &options);
    if (code != CTL2_OK) {
        return code;
    }
    if (open_client(ctl, call, &options, &why) != ERR_OK) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    if (syncs && !urfave_global_bool(call, "no-sync")) {
        if (is_debug) {
            buf_printf(&ctl->err, "start to sync cluster using endpoints(%s)\n",
                       endpoint_list(ctl, ","));
        }
        code = sync_endpoints(ctl, call);
        if (code != CTL2_OK) {
            return code;
        }
        if (is_debug) {
            buf_printf(&ctl->err, "got endpoints(%s) after sync\n", endpoint_list(ctl, ","));
        }
    }
    if (is_debug) {
        ctl2__show_endpoints(ctl);
    }
    return CTL2_OK;
}

/* ---- the run --------------------------------------------------------------------------------- */

static void print(void *ctx, struct slice text)
{
    struct ctl2 *ctl = ctx;
    buf_append_slice(&ctl->out, text);
}

static void print_error(void *ctx, struct slice text)
{
    struct ctl2 *ctl = ctx;
    buf_append_slice(&ctl->err, text);
}

int ctl2_main(int argc, const char *const *argv, const char *const *environment, struct env *env,
              const struct terminal *terminal)
{
    struct ctl2 ctl = {.env = env, .terminal = terminal, .environment = environment};
    struct urfave_program program = ctl2__program;
    arena_init(&ctl.arena);
    ctl.loop = loop_new(env);
    ctl.http = http_client_new(env, ctl.loop);
    program.print = print;
    program.print_error = print_error;
    program.ctx = &ctl;
    int code = urfave_run(&program, argv + (argc > 0), argc > 1 ? (size_t)argc - 1 : 0);
    ctl2__flush(&ctl);
    client2_free(&ctl.client);
    http_client_free(&ctl.http);
    tls_destroy(&ctl.tls);
    loop_free(&ctl.loop);
    buf_fini(&ctl.body);
    buf_fini(&ctl.out);
    buf_fini(&ctl.err);
    arena_fini(&ctl.arena);
    return code;
}
