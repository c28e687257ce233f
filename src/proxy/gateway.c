/* `etcd gateway start`: parses the flags and finds the endpoints. env/posix/posix_relay.c relays the TCP
 * connections.
 *
 * Source: upstream's etcdmain/gateway.go, for the flags, messages and exit codes. */
#include "proxy/proxy_priv.h"

#include "base/text/gotext.h"
#include "base/text/redact.h"
#include "base/text/url.h"
#include "env/posix/posix.h"
#include "env/posix/posix_relay.h"
#include "env/resolver.h"
#include "net/tls/tls_probe.h"

#include <stdio.h>
#include <stdlib.h>

/* Compatibility: upstream's interval for --retry-delay=0. */
#define RETRY_UNSET_NS (300 * NS_PER_SEC)

const struct pflag_spec proxy__gateway_flags[GATEWAY_FLAGS] = {
    {"discovery-srv", 0, PFLAG_STRING, "", "DNS domain whose SRV records list the endpoints", NULL},
    {"discovery-srv-name", 0, PFLAG_STRING, "",
     "suffix of the SRV service name queried for --discovery-srv", NULL},
    {"endpoints", 0, PFLAG_STRINGS, "127.0.0.1:2379", "comma separated etcd cluster endpoints",
     NULL},
    {"insecure-discovery", 0, PFLAG_BOOL, "false", "accept insecure SRV records", NULL},
    {"listen-addr", 0, PFLAG_STRING, "127.0.0.1:23790", "listen address", NULL},
    {"retry-delay", 0, PFLAG_DURATION, "1m0s", "duration of delay before retrying failed endpoints",
     NULL},
    PROXY_SANDBOX_FLAGS,
    {"trusted-ca-file", 0, PFLAG_STRING, "", "CA bundle for verifying discovered endpoints", NULL},
};

struct gateway {
    struct arena arena;
    struct proxy *proxy;
    const struct pflag_set *flags;
    struct relay_server *servers; /* the endpoints to relay to */
    size_t count;
};

/* Parses "host:port" or "[::1]:2379", ignoring a scheme and userinfo. Returns false without a valid port. */
static bool split_host_port(struct gateway *gateway, const char *given, struct relay_server *out)
{
    struct slice trimmed = go_trim_space(slice_str(given)); /* "a:1, b:1" */
    const char *text = arena_strndup(&gateway->arena, (const char *)trimmed.data, trimmed.len);
    const char *scheme = strstr(text, "://");
    const char *host = scheme == NULL ? text : scheme + 3;
    struct slice userinfo = redact_find_userinfo(slice_str(text));
    host += userinfo.len > 0 ? userinfo.len + 1 : 0;
    size_t len = strcspn(host, "/");
    const char *colon = NULL;
    for (size_t i = 0; i < len; i++) {
        colon = host[i] == ':' ? host + i : colon;
    }
    uint64_t port = 0;
    if (colon == NULL || go_parse_uint(slice_of(colon + 1, len - (size_t)(colon + 1 - host)), 10,
                                       16, &port, NULL) != ERR_OK) {
        return false;
    }
    size_t host_len = (size_t)(colon - host);
    bool is_bracketed = host_len > 1 && host[0] == '[' && host[host_len - 1] == ']';
    out->host = is_bracketed ? arena_strndup(&gateway->arena, host + 1, host_len - 2)
                             : arena_strndup(&gateway->arena, host, host_len);
    out->port = (uint16_t)port;
    return true;
}

/* Prints `message` followed by `what`, without the credentials of URLs. Returns the exit code, 1. */
static int print_failure(const char *message, const char *what)
{
    struct buf redacted = {0};
    redact_urls(slice_str(what), &redacted);
    printf("%s%s\n", message, buf_cstr(&redacted));
    buf_fini(&redacted);
    return 1;
}

/* ---- servers --------------------------------------------------------------------------------- */

/* Looks up one SRV service, and adds its servers if `adds_servers`. If the lookup fails, it appends the error to
 * `errors` and returns false. */
static bool discover_servers(struct gateway *gateway, const char *scheme, const char *service_name,
                             bool adds_servers, struct buf *errors)
{
    struct arena *arena = &gateway->arena;
    const char *suffix = pflag_str(gateway->flags, "discovery-srv-name");
    const char *service =
        arena_printf(arena, "%s%s%s", service_name, suffix[0] == 0 ? "" : "-", suffix);
    const char *ca_file = pflag_str(gateway->flags, "trusted-ca-file");
    struct srv_records records;
    struct errbuf error = {{0}};
    if (posix_resolver.srv(arena, service, pflag_str(gateway->flags, "discovery-srv"), &records,
                           &error) != ERR_OK) {
        buf_printf(errors, "%s%s", errors->len == 0 ? "" : " and ", error.text);
        return false;
    }
    if (!adds_servers) {
        return true;
    }
    struct relay_server *all =
        arena_alloc(arena, (gateway->count + records.count) * sizeof(all[0]));
    for (size_t i = 0; i < gateway->count; i++) {
        all[i] = gateway->servers[i];
    }
    for (size_t i = 0; i < records.count; i++) {
        const struct srv_record *record = &records.items[i];
        struct relay_server *server = &all[gateway->count];
        *server =
            (struct relay_server){record->host, record->port, record->priority, record->weight};
        /* The gateway does not terminate TLS, so it verifies each server's certificate once, here, to guard
         * against a forged DNS record. */
        if (ca_file[0] != 0 && strcmp(scheme, "https") == 0 &&
            tls_probe(record->host, record->port, ca_file, &error) != ERR_OK) {
            LOG_WARN(&gateway->proxy->log, "failed to verify a discovered endpoint",
                     log_str("host", record->host), log_u64("port", record->port),
                     log_error(error.text));
            continue;
        }
        gateway->count++;
    }
    gateway->servers = all;
    return true;
}

/* Fills gateway->servers from DNS, or from --endpoints if no discovered server is usable. Returns 0, or an exit
 * code. If both DNS lookups fail, the gateway exits, as upstream does: --endpoints may be only the default, and a
 * supervisor restarts the gateway. */
static int find_servers(struct gateway *gateway)
{
    const char *domain = pflag_str(gateway->flags, "discovery-srv");
    const struct pflag *endpoints = pflag_find(gateway->flags, SLICE("endpoints"));
    if (domain[0] != 0) {
        struct buf errors = {0};
        bool accepts_http = pflag_bool(gateway->flags, "insecure-discovery");
        bool has_https = discover_servers(gateway, "https", "etcd-client-ssl", true, &errors);
        bool has_http = discover_servers(gateway, "http", "etcd-client", accepts_http, &errors);
        if (has_http && !accepts_http) {
            LOG_WARN(&gateway->proxy->log,
                     "ignored non-TLS endpoints in the DNS SRV records; use --insecure-discovery "
                     "to accept them",
                     log_str("domain", domain));
        }
        if (!has_https && !has_http) {
            fprintf(stderr, "dns lookup errors: %s\n", buf_cstr(&errors));
        }
        buf_fini(&errors);
        if (!has_https && !has_http) {
            return 1;
        }
        if (gateway->count == 0) {
            LOG_WARN(&gateway->proxy->log,
                     "no discovered endpoint is usable; falling back to --endpoints",
                     log_str("domain", domain));
        }
    }
    if (gateway->count > 0) {
        return 0;
    }
    gateway->servers =
        arena_zalloc(&gateway->arena, (endpoints->list.count + 1) * sizeof(gateway->servers[0]));
    for (size_t i = 0; i < endpoints->list.count; i++) {
        struct relay_server *server = &gateway->servers[gateway->count++];
        if (!split_host_port(gateway, endpoints->list.items[i], server)) {
            return print_failure("error parsing endpoint ",
                                 arena_printf(&gateway->arena, "\"%s\"", endpoints->list.items[i]));
        }
    }
    return gateway->count == 0 ? print_failure("no endpoints found", "") : 0;
}

static bool resolve(struct gateway *gateway, const char *host, struct resolved *out)
{
    struct errbuf why;
    unsigned patience_s = 0;
    return posix_resolver.addresses(&gateway->arena, host, &patience_s, out, &why) == ERR_OK;
}

/* Returns an address that is in both lists, or NULL. */
static const char *common_address(const struct resolved *a, const struct resolved *b)
{
    for (size_t i = 0; i < a->count; i++) {
        for (size_t k = 0; k < b->count; k++) {
            if (strcmp(a->items[i], b->items[k]) == 0) {
                return a->items[i];
            }
        }
    }
    return NULL;
}

/* Rejects a server that is the gateway's own address: it would connect to itself until it runs out of sockets. */
static int check_no_self_connection(struct gateway *gateway, const struct relay_server *listen)
{
    struct resolved listen_addresses;
    if (!resolve(gateway, listen->host, &listen_addresses)) {
        return print_failure("failed to resolve listen host: ", listen->host);
    }
    for (size_t i = 0; i < gateway->count; i++) {
        const struct relay_server *server = &gateway->servers[i];
        struct resolved addresses;
        if (!resolve(gateway, server->host, &addresses)) {
            return print_failure("failed to resolve endpoint host: ", server->host);
        }
        const char *address = common_address(&addresses, &listen_addresses);
        if (address != NULL && server->port == listen->port) {
            printf("SRV or endpoint (%s:%u->%s:%u) should not resolve to the gateway listen addr "
                   "(%s)\n",
                   server->host, server->port, address, server->port,
                   pflag_str(gateway->flags, "listen-addr"));
            return 1;
        }
    }
    return 0;
}

/* ---- the command ----------------------------------------------------------------------------- */

/* Restricts the process to the CA file and the listen port, as --sandbox specifies. */
static FALLIBLE enter_sandbox(struct gateway *gateway, struct errbuf *why)
{
    struct sandbox *sandbox = NULL;
    struct relay_server listen = {.port = 0};
    TRY(proxy__new_sandbox(gateway->flags, &sandbox, why));
    sandbox_allow(sandbox, SANDBOX_KEY, pflag_str(gateway->flags, "trusted-ca-file"));
    if (split_host_port(gateway, pflag_str(gateway->flags, "listen-addr"), &listen)) {
        sandbox_allow_port(sandbox, listen.port);
    }
    return proxy__enter_sandbox(gateway->proxy, &sandbox, why);
}

/* Finds the servers, listens, and relays connections forever. It returns only after a failure, with the exit code. */
static int run(struct gateway *gateway)
{
    const char *listen_addr = pflag_str(gateway->flags, "listen-addr");
    struct relay_server listen = {.port = 0};
    struct errbuf why = {{0}};
    struct listener *listener = NULL;
    LOG_INFO(&gateway->proxy->log,
             "Running: ", log_strs("args", gateway->proxy->argv, gateway->proxy->argc));
    if (enter_sandbox(gateway, &why) != ERR_OK) {
        fprintf(stderr, "%s\n", why.text);
        return 1;
    }
    posix_use_static_resolver();
    int code = find_servers(gateway);
    if (code != 0) {
        return code;
    }
    if (!split_host_port(gateway, listen_addr, &listen)) {
        return print_failure("failed to validate listen address: ", listen_addr);
    }
    code = check_no_self_connection(gateway, &listen);
    if (code != 0) {
        return code;
    }
    struct env *env = posix_env_new();
    if (net_listen(env->net, listen.host, arena_printf(&gateway->arena, "%u", listen.port),
                   &(struct listen_options){.backlog = 0}, NULL, NULL, &listener, &why) != ERR_OK) {
        posix_env_free(&env);
        fprintf(stderr, "%s\n", why.text);
        return 1;
    }
    const char **names = arena_alloc(&gateway->arena, gateway->count * sizeof(*names));
    for (size_t i = 0; i < gateway->count; i++) {
        names[i] = arena_printf(&gateway->arena, "%s:%u", gateway->servers[i].host,
                                gateway->servers[i].port);
    }
    LOG_INFO(&gateway->proxy->log, "ready to proxy client requests",
             log_strs("endpoints", names, gateway->count));
    posix_notify_ready(&gateway->proxy->log);
    int64_t retry_ns = pflag_i64(gateway->flags, "retry-delay");
    const struct relay_options options = {
        .env = env,
        .loop = loop_new(env),
        .listener = listener,
        .servers = gateway->servers,
        .server_count = gateway->count,
        .retry_ns = retry_ns > 0 ? (uint64_t)retry_ns : RETRY_UNSET_NS,
        .log = &gateway->proxy->log,
    };
    posix_relay_run(&options);
}

int proxy__gateway_run(const struct command_call *call)
{
    struct gateway gateway = {.proxy = call->program->ctx, .flags = call->flags};
    arena_init(&gateway.arena);
    int code = run(&gateway);
    arena_fini(&gateway.arena);
    return code;
}
