/* `etcd grpc-proxy start`: defines and validates the flags, and starts the proxy's components.
 *
 * Source: upstream's etcdmain/grpc_proxy.go, for the flags, their validation, messages and exit codes. */
#include "proxy/grpc_proxy.h"

#include "base/text/url.h"
#include "cli/srv_endpoints.h"
#include "client/auto_sync.h"
#include "env/posix/posix.h"
#include "env/process_metrics.h"
#include "net/server/send_reserve.h"
#include "proxy/leader_watch.h"
#include "proxy/leasing.h"
#include "proxy/pacing.h"
#include "proxy/proxy_priv.h"
#include "proxy/watch_feed.h"

#include <stdio.h>
#include <stdlib.h>

/* The maximum request size is grpc-go's default, which upstream's proxy keeps. */
#define REQUEST_MAX ((uint32_t)4 * 1024 * 1024)
#define CERTIFICATE_DIR "fixtures/proxy" /* in --data-dir */
#define DIAL_NS (5 * NS_PER_SEC)
#define KEEPALIVE_NS (10 * NS_PER_SEC)

const struct pflag_spec proxy__grpc_flags[GRPC_PROXY_FLAGS] = {
    {"advertise-client-url", 0, PFLAG_STRING, "127.0.0.1:23790",
     "client address of this proxy to advertise in the member list", NULL},
    {"auto-tls", 0, PFLAG_BOOL, "false", "serve TLS with a generated self-signed certificate",
     NULL},
    {"cacert", 0, PFLAG_STRING, "", "CA bundle for verifying the cluster's certificates", NULL},
    {"cert", 0, PFLAG_STRING, "", "TLS client certificate file for connections to the cluster",
     NULL},
    {"cert-file", 0, PFLAG_STRING, "", "TLS server certificate file for client connections", NULL},
    {"client-crl-file", 0, PFLAG_STRING, "",
     "certificate revocation list (CRL) file for client certificates", NULL},
    {"data-dir", 0, PFLAG_STRING, "default.proxy", "directory for the certificates of --auto-tls",
     NULL},
    {"debug", 0, PFLAG_BOOL, "false", "log at debug level", NULL},
    {"dial-keepalive-time", 0, PFLAG_DURATION, "0s",
     "idle time before a keepalive ping to the cluster (0: never); with several endpoints, the "
     "default is 10s",
     NULL},
    {"dial-keepalive-timeout", 0, PFLAG_DURATION, "20s",
     "timeout of a keepalive ping to the cluster", NULL},
    {"discovery-srv", 0, PFLAG_STRING, "", "DNS domain whose SRV records list the endpoints", NULL},
    {"discovery-srv-name", 0, PFLAG_STRING, "",
     "suffix of the SRV service name queried for --discovery-srv", NULL},
    {"enable-pprof", 0, PFLAG_BOOL, "false", "serve /debug/pprof/", NULL},
    {"endpoints", 0, PFLAG_STRINGS, "127.0.0.1:2379", "comma separated etcd cluster endpoints",
     NULL},
    {"endpoints-auto-sync-interval", 0, PFLAG_DURATION, "0s",
     "refresh interval of the cluster's endpoints (0: never)", NULL},
    {"experimental-enable-grpc-logging", 0, PFLAG_BOOL, "false", "log every gRPC call", NULL},
    {"experimental-leasing-prefix", 0, PFLAG_STRING, "",
     "prefix of the leasing keys, which let a proxy own a key and serve its reads from memory",
     NULL},
    {"experimental-serializable-ordering", 0, PFLAG_BOOL, "false",
     "ensure that serializable reads never return an older revision than a previous read", NULL},
    {"grpc-keepalive-interval", 0, PFLAG_DURATION, "2h0m0s",
     "idle time before a keepalive ping to a client (0: never)", NULL},
    {"grpc-keepalive-min-time", 0, PFLAG_DURATION, "5s",
     "minimum interval between client keepalive pings", NULL},
    {"grpc-keepalive-timeout", 0, PFLAG_DURATION, "20s",
     "close a client connection if a keepalive ping gets no response for this long", NULL},
    {"insecure-discovery", 0, PFLAG_BOOL, "false", "accept insecure SRV records", NULL},
    {"insecure-skip-tls-verify", 0, PFLAG_BOOL, "false",
     "skip verification of the cluster's certificates (for tests only)", NULL},
    {"key", 0, PFLAG_STRING, "", "private key file for --cert", NULL},
    {"key-file", 0, PFLAG_STRING, "", "private key file for --cert-file", NULL},
    {"listen-addr", 0, PFLAG_STRING, "127.0.0.1:23790", "listen address", NULL},
    {"listen-cipher-suites", 0, PFLAG_STRINGS, "", "TLS 1.2 cipher suites for clients", NULL},
    {"max-concurrent-streams", 0, PFLAG_UINT64, "4294967295",
     "maximum number of concurrent streams per client connection", NULL},
    {"max-recv-bytes", 0, PFLAG_INT64, "2147483647",
     "maximum size of a response from the cluster, in bytes", NULL},
    {"max-send-bytes", 0, PFLAG_INT64, "1572864",
     "maximum size of a request to the cluster, in bytes", NULL},
    {"metrics-addr", 0, PFLAG_STRING, "", "additional URL that serves /metrics and /health", NULL},
    {"namespace", 0, PFLAG_STRING, "", "prefix added to all keys in client requests", NULL},
    {"permit-without-stream", 0, PFLAG_BOOL, "false",
     "send keepalive pings to the cluster even without active calls", NULL},
    {"resolver-prefix", 0, PFLAG_STRING, "", "key prefix under which proxies register", NULL},
    {"resolver-ttl", 0, PFLAG_INT64, "0", "TTL of this proxy's registration, in seconds", NULL},
    PROXY_SANDBOX_FLAGS,
    {"self-signed-cert-validity", 0, PFLAG_UINT64, "1",
     "validity of --auto-tls certificates, in years", NULL},
    {"tls-max-version", 0, PFLAG_STRING, "", "maximum TLS version for clients (TLS1.2, TLS1.3)",
     NULL},
    {"tls-min-version", 0, PFLAG_STRING, "TLS1.2",
     "minimum TLS version for clients (TLS1.2, TLS1.3)", NULL},
    {"trusted-ca-file", 0, PFLAG_STRING, "",
     "CA bundle for verifying client certificates; enables mutual TLS", NULL},
};

/* ---- checks ---------------------------------------------------------------------------------- */

/* Stores the minor version of a TLS version flag in *out: 2 or 3, or 0 if the flag is empty. */
static FALLIBLE parse_tls_version(const struct pflag_set *flags, const char *name, int *out,
                                  struct errbuf *why)
{
    const char *text = pflag_str(flags, name);
    if (text[0] != 0 && strcmp(text, "TLS1.2") != 0 && strcmp(text, "TLS1.3") != 0) {
        return errf(why, ERR_INVALID,
                    "%s is invalid: unexpected TLS version \"%s\" (must be one of: TLS1.2, TLS1.3)",
                    name, text);
    }
    *out = text[0] == 0 ? 0 : text[5] - '0';
    return ERR_OK;
}

static FALLIBLE check_tls(const struct pflag_set *flags, struct errbuf *why)
{
    int min_version = 0;
    int max_version = 0;
    if (pflag_bool(flags, "auto-tls") && pflag_u64(flags, "self-signed-cert-validity") == 0) {
        return errf(why, ERR_INVALID,
                    "selfSignedCertValidity is invalid,it should be greater than 0");
    }
    TRY(parse_tls_version(flags, "tls-min-version", &min_version, why));
    TRY(parse_tls_version(flags, "tls-max-version", &max_version, why));
    if (max_version != 0 && min_version > max_version) {
        return errf(why, ERR_INVALID, "min version (%s) is greater than max version (%s)",
                    pflag_str(flags, "tls-min-version"), pflag_str(flags, "tls-max-version"));
    }
    if (min_version == 3 && pflag_find(flags, SLICE("listen-cipher-suites"))->list.count > 0) {
        return errf(why, ERR_INVALID,
                    "cipher suites cannot be configured when only TLS1.3 is enabled");
    }
    return ERR_OK;
}

static FALLIBLE check_flags(const struct pflag_set *flags, struct errbuf *why)
{
    const char *prefix = pflag_str(flags, "resolver-prefix");
    int64_t ttl = pflag_i64(flags, "resolver-ttl");
    if (prefix[0] != 0 && ttl < 1) {
        return errf(why, ERR_INVALID, "invalid resolver-ttl %lld", (long long)ttl);
    }
    if (prefix[0] == 0 && ttl > 0) {
        return errf(why, ERR_INVALID, "invalid resolver-prefix \"\"");
    }
    if (prefix[0] != 0 && pflag_str(flags, "advertise-client-url")[0] == 0) {
        return errf(why, ERR_INVALID, "invalid advertise-client-url \"\"");
    }
    if (pflag_u64(flags, "max-concurrent-streams") > UINT32_MAX) {
        return errf(why, ERR_INVALID,
                    "invalid argument \"%llu\" for \"--max-concurrent-streams\" flag: "
                    "strconv.ParseUint: parsing \"%llu\": value out of range",
                    (unsigned long long)pflag_u64(flags, "max-concurrent-streams"),
                    (unsigned long long)pflag_u64(flags, "max-concurrent-streams"));
    }
    return check_tls(flags, why);
}

/* ---- to the cluster -------------------------------------------------------------------------- */

/* Takes the cluster's endpoints from DNS SRV records, or from --endpoints if that yields none. */
static FALLIBLE find_endpoints(struct grpc_proxy *proxy, struct errbuf *why)
{
    const struct pflag *given = pflag_find(proxy->flags, SLICE("endpoints"));
    const struct srv_endpoints_options options = {
        .resolver = &posix_resolver,
        .domain = pflag_str(proxy->flags, "discovery-srv"),
        .suffix = pflag_str(proxy->flags, "discovery-srv-name"),
        .takes_insecure = pflag_bool(proxy->flags, "insecure-discovery"),
    };
    if (options.domain[0] != 0) {
        struct buf ignored = {0};
        enum err err = srv_endpoints(&proxy->arena, &options, &proxy->endpoints,
                                     &proxy->endpoint_count, &ignored, why);
        if (ignored.len > 0) {
            LOG_WARN(proxy->log,
                     "ignored non-TLS endpoints in the DNS SRV records; use --insecure-discovery "
                     "to accept them",
                     log_str("endpoints", buf_cstr(&ignored)));
        }
        buf_fini(&ignored);
        TRY(err);
        LOG_INFO(proxy->log, "discovered cluster from SRV", log_str("srv-server", options.domain),
                 log_strs("endpoints", proxy->endpoints, proxy->endpoint_count));
    }
    if (proxy->endpoint_count == 0) {
        proxy->endpoints = given->list.items;
        proxy->endpoint_count = given->list.count;
    }
    proxy->can_fail_over =
        proxy->endpoint_count > 1 || pflag_i64(proxy->flags, "endpoints-auto-sync-interval") > 0;
    return ERR_OK;
}

/* With several endpoints, keepalive pings are on by default. Without them, an idle watch cannot distinguish a
 * quiet member from one whose host is down. */
static uint64_t keepalive_ns(const struct grpc_proxy *proxy)
{
    return pflag_changed(proxy->flags, "dial-keepalive-time") || !proxy->can_fail_over
               ? (uint64_t)pflag_i64(proxy->flags, "dial-keepalive-time")
               : KEEPALIVE_NS;
}

static FALLIBLE connect_cluster(struct grpc_proxy *proxy, struct errbuf *why)
{
    const struct pflag_set *flags = proxy->flags;
    struct client_options options = {
        .endpoints = proxy->endpoints,
        .endpoint_count = proxy->endpoint_count,
        .dial_timeout_ns = DIAL_NS,
        .keepalive_ns = keepalive_ns(proxy),
        .keepalive_timeout_ns = (uint64_t)pflag_i64(flags, "dial-keepalive-timeout"),
        .request_max = (size_t)pflag_i64(flags, "max-send-bytes"),
        .reply_max = (size_t)pflag_i64(flags, "max-recv-bytes"),
        .first_window = PACING_FIRST_WINDOW,
        .tls =
            {.cert_file = pflag_str(flags, "cert"),
             .key_file = pflag_str(flags, "key"),
             .ca_file = pflag_str(flags, "cacert"),
             .trusts_any = pflag_bool(flags, "insecure-skip-tls-verify"),
             /* Reject a client certificate with a common name: with --client-cert-auth, the cluster would treat all
              * of the proxy's clients as that user. */
             .is_nameless = true,
             .log = proxy->log},
        .log = proxy->log,
        .logs_endpoints = true,
    };
    options.wants_tls = options.tls.trusts_any || options.tls.cert_file[0] != 0 ||
                        options.tls.key_file[0] != 0 || options.tls.ca_file[0] != 0;
    if (options.tls.trusts_any) {
        LOG_WARN(proxy->log, "--insecure-skip-tls-verify was given: this proxy does not verify the "
                             "cluster's certificates. Use it for tests only.");
    }
    TRY(client_new(proxy->env, proxy->loop, &options, &proxy->client, why));
    if (pflag_i64(flags, "endpoints-auto-sync-interval") > 0) {
        (void)client_auto_sync_new(proxy->client,
                                   (uint64_t)pflag_i64(flags, "endpoints-auto-sync-interval"));
    }
    proxy->web = web_new(proxy, options.wants_tls ? &options.tls : NULL);
    return ERR_OK;
}

/* ---- to clients ------------------------------------------------------------------------------ */

static bool has_tls_files(const struct pflag_set *flags)
{
    return pflag_str(flags, "cert-file")[0] != 0 || pflag_str(flags, "key-file")[0] != 0 ||
           pflag_str(flags, "trusted-ca-file")[0] != 0;
}

static bool uses_auto_tls(const struct pflag_set *flags)
{
    return !has_tls_files(flags) && pflag_bool(flags, "auto-tls");
}

/* Creates the TLS context for clients. *out is left unchanged if TLS is not configured. */
static FALLIBLE open_tls(struct grpc_proxy *proxy, struct tls **out, struct errbuf *why)
{
    const struct pflag_set *flags = proxy->flags;
    const struct pflag *ciphers = pflag_find(flags, SLICE("listen-cipher-suites"));
    const char *address = pflag_str(flags, "listen-addr");
    struct tls_options options = {
        .is_server = true,
        .cert_file = pflag_str(flags, "cert-file"),
        .key_file = pflag_str(flags, "key-file"),
        .ca_file = pflag_str(flags, "trusted-ca-file"),
        .crl_file = pflag_str(flags, "client-crl-file"),
        .min_version = pflag_str(flags, "tls-min-version"),
        .max_version = pflag_str(flags, "tls-max-version"),
        .ciphers = {ciphers->list.items, ciphers->list.count},
        .rejected = "rejected connection",
        .log = proxy->log,
    };
    if (uses_auto_tls(flags)) {
        const char *dir =
            arena_printf(&proxy->arena, "%s/" CERTIFICATE_DIR, pflag_str(flags, "data-dir"));
        TRY(tls_self_signed(proxy->env->disk, dir, &(struct tls_names){&address, 1},
                            (unsigned)pflag_u64(flags, "self-signed-cert-validity"),
                            env_now_wall(proxy->env), why));
        options.cert_file = arena_printf(&proxy->arena, "%s/cert.pem", dir);
        options.key_file = arena_printf(&proxy->arena, "%s/key.pem", dir);
    } else if (!has_tls_files(flags)) {
        return ERR_OK;
    }
    options.wants_cert = options.ca_file[0] != 0;
    if (options.cert_file[0] == 0 || options.key_file[0] == 0) {
        return errf(why, ERR_INVALID,
                    "cannot listen on TLS for %s: KeyFile and CertFile are not presented", address);
    }
    return tls_new(proxy->env, proxy->loop, &options, out, why);
}

static FALLIBLE listen_at(struct grpc_proxy *proxy, struct http_server *server, const char *address,
                          struct tls *tls, struct errbuf *why)
{
    const struct listen_options options = {.backlog = 0};
    struct slice host;
    struct slice port;
    struct listener *listener = NULL;
    if (host_port_split(slice_str(address), &host, &port, why) != ERR_OK) {
        return err_wrap(why, ERR_INVALID, "listen tcp");
    }
    TRY(net_listen(proxy->env->net, arena_strndup(&proxy->arena, (const char *)host.data, host.len),
                   arena_strndup(&proxy->arena, (const char *)port.data, port.len), &options, NULL,
                   NULL, &listener, why));
    http_server_take(server, tls == NULL ? listener : tls_listener(tls, listener));
    return ERR_OK;
}

static FALLIBLE serve_metrics(struct grpc_proxy *proxy, struct tls *tls, struct errbuf *why)
{
    const char *address = pflag_str(proxy->flags, "metrics-addr");
    const struct http_options options = {
        .grpc_off = true, .on_request = proxy__on_request, .ctx = proxy};
    struct url url;
    if (address[0] == 0) {
        return ERR_OK;
    }
    if (url_parse(&proxy->arena, slice_str(address), &url, why) != ERR_OK) {
        return errf(why, ERR_INVALID, "cannot parse \"%s\"", address);
    }
    bool is_secure = strcmp(url.scheme, "https") == 0;
    if (is_secure && tls == NULL) {
        return errf(why, ERR_INVALID,
                    "cannot listen on TLS for %s: KeyFile and CertFile are not presented",
                    url.host);
    }
    struct http_server *server = http_server_new(proxy->env, proxy->loop, &options);
    TRY(listen_at(proxy, server, url.host, is_secure ? tls : NULL, why));
    LOG_INFO(proxy->log, "gRPC proxy listening for metrics", log_str("address", address));
    return ERR_OK;
}

static FALLIBLE serve(struct grpc_proxy *proxy, struct errbuf *why)
{
    const struct pflag_set *flags = proxy->flags;
    int64_t interval = pflag_i64(flags, "grpc-keepalive-interval");
    const struct http_options options = {
        .grpc_message_max = REQUEST_MAX,
        .streams_max = (uint32_t)pflag_u64(flags, "max-concurrent-streams"),
        .ping_min_ns = (uint64_t)pflag_i64(flags, "grpc-keepalive-min-time"),
        .keepalive_ns = interval > 0 ? (uint64_t)interval : UINT64_MAX,
        .keepalive_timeout_ns = (uint64_t)pflag_i64(flags, "grpc-keepalive-timeout"),
        .on_request = proxy__on_request,
        .ctx = proxy,
        .grpc_ctx = proxy,
        .reserves = proxy->reserves,
        .log = proxy->log,
    };
    struct tls *tls = NULL;
    struct http_server *server = http_server_new(proxy->env, proxy->loop, &options);
    proxy__add_services(proxy, server);
    TRY(open_tls(proxy, &tls, why));
    TRY(listen_at(proxy, server, pflag_str(flags, "listen-addr"), tls, why));
    LOG_INFO(proxy->log, "listening for gRPC proxy client requests",
             log_str("address", pflag_str(flags, "listen-addr")));
    return serve_metrics(proxy, tls, why);
}

/* ---- the command ----------------------------------------------------------------------------- */

/* Lets the sandboxed process listen on the port of `address`, which is host:port or a URL that ends with it. */
static void allow_port_of(struct sandbox *sandbox, const char *address)
{
    const char *colon = strrchr(address, ':');
    sandbox_allow_port(sandbox, colon == NULL ? 0 : (uint16_t)strtoul(colon + 1, NULL, 10));
}

/* Restricts the process to the files, sockets and ports that the flags name, as --sandbox specifies. */
static FALLIBLE enter_sandbox(struct proxy *program, const struct pflag_set *flags,
                              struct errbuf *why)
{
    static const char *const files[] = {
        "cacert", "cert", "key", "cert-file", "key-file", "trusted-ca-file", "client-crl-file"};
    const struct pflag *endpoints = pflag_find(flags, SLICE("endpoints"));
    struct sandbox *sandbox = NULL;
    TRY(proxy__new_sandbox(flags, &sandbox, why));
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        sandbox_allow(sandbox, SANDBOX_KEY, pflag_str(flags, files[i]));
    }
    if (uses_auto_tls(flags)) {
        char *dir = mem_printf("%s/" CERTIFICATE_DIR, pflag_str(flags, "data-dir"));
        sandbox_allow(sandbox, SANDBOX_DIRECTORY, dir);
        sandbox_allow(sandbox, SANDBOX_CONTENTS, dir);
        mem_free(dir);
    }
    for (size_t i = 0; i < endpoints->list.count; i++) {
        if (strncmp(endpoints->list.items[i], "unix", 4) == 0) {
            sandbox_need(sandbox, SANDBOX_DIALS_UNIX_SOCKETS);
        }
    }
    allow_port_of(sandbox, pflag_str(flags, "listen-addr"));
    allow_port_of(sandbox, pflag_str(flags, "metrics-addr"));
    return proxy__enter_sandbox(program, &sandbox, why);
}

/* Creates the proxy's components (grpc_proxy.h), and starts to listen. */
static FALLIBLE start(struct grpc_proxy *proxy, struct errbuf *why)
{
    char host_name[256];
    posix_host_name(host_name, sizeof(host_name));
    arena_init(&proxy->arena);
    proxy->host_name = arena_printf(&proxy->arena, "%s", host_name);
    proxy->loop = loop_new(proxy->env);
    proxy->metrics = metrics_new();
    proxy->rpc_metrics = rpc_metrics_new(proxy->metrics, false);
    proxy->rewriting = (struct rewriting){
        .prefix = slice_str(pflag_str(proxy->flags, "namespace")),
        .is_ordered = pflag_bool(proxy->flags, "experimental-serializable-ordering"),
    };
    proxy->logs_calls = pflag_bool(proxy->flags, "experimental-enable-grpc-logging");
    list_init(&proxy->progress_waiters);
    proxy->reserves = reserve_pool_new(proxy->loop, NULL, RESERVE_PROXY_RESPONSES);
    process_metrics_new(proxy->metrics, posix_process_info);
    sandbox_metrics(proxy->metrics);
    TRY(find_endpoints(proxy, why));
    TRY(connect_cluster(proxy, why));
    proxy->pacing = pacing_new(proxy->loop);
    proxy->logins = logins_new(env_random_u64(proxy->env));
    proxy->cache = range_cache_new(proxy->env, proxy->loop, proxy->metrics);
    proxy->leader = leader_watch_new(proxy->loop, proxy->client);
    proxy->watches = feed_hub_new(proxy);
    proxy->renewals = renewals_new(proxy);
    if (pflag_str(proxy->flags, "experimental-leasing-prefix")[0] != 0) {
        proxy->leasing =
            leasing_new(proxy, slice_str(pflag_str(proxy->flags, "experimental-leasing-prefix")));
    }
    if (pflag_str(proxy->flags, "advertise-client-url")[0] != 0) {
        proxy->registry = registry_new(proxy);
    }
    return serve(proxy, why);
}

/* There is no graceful shutdown. As upstream, a signal kills the proxy: it has no persistent state, and clients
 * reconnect. */
int proxy__grpc_run(const struct command_call *call)
{
    struct proxy *program = call->program->ctx;
    struct errbuf why = {{0}};
    if (check_flags(call->flags, &why) != ERR_OK ||
        enter_sandbox(program, call->flags, &why) != ERR_OK) {
        fprintf(stderr, "%s\n", why.text);
        return 1;
    }
    if (pflag_bool(call->flags, "debug")) {
        log_level_set(program->log_core, LOG_LEVEL_DEBUG);
    }
    struct grpc_proxy *proxy = NEW(struct grpc_proxy);
    proxy->env = posix_env_new();
    proxy->log = &program->log;
    proxy->flags = call->flags;
    if (start(proxy, &why) != ERR_OK) {
        fprintf(stderr, "%s\n", why.text);
        exit(1); /* The sockets and timers that are open have no teardown. */
    }
    LOG_INFO(proxy->log, "started gRPC proxy",
             log_str("address", pflag_str(proxy->flags, "listen-addr")));
    posix_notify_ready(proxy->log);
    loop_run(proxy->loop);
    UNREACHABLE();
}
