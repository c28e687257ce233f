/* Starts and stops a member. The startup order is:
 *
 *   bind every listener -> open the data directory -> API -> peers -> clients
 *
 * Compatibility: as in upstream etcd, a listener is bound once and kept, so a client that connects while the member
 * reads its data directory waits in the listen backlog instead of being refused. Clients then see these stages:
 *
 *   1. Not accepted, until every write that may have been acknowledged before the start is applied. The WAL of a
 *      single-member cluster may hold such writes after the last stored commit index. If served earlier, a client
 *      could miss its own last write, and a watch would receive that old write as a new event.
 *   2. Held (`is_accepting`): connections are accepted, but only probes, metrics and debug requests get a response.
 *   3. Served (`serves_all`), normally once the cluster has applied this member's name and client URLs
 *      (`is_published`), which shows that it has rejoined.
 *
 * While a full disk keeps the member behind its cluster, clients are held again, and disconnected repeatedly.
 *
 * The stop is a chain of callbacks:
 *
 *   client and metrics ports -> leadership transfer -> peer port -> server -> tracer -> done() */
#include "embed/embed.h"

#include "api/api.h"
#include "api/audit_changes.h"
#include "base/planted.h"
#include "bootstrap/join_check.h"
#include "bootstrap/joining.h"
#include "bootstrap/startup_log.h"
#include "bootstrap/tls_settings.h"
#include "env/posix/posix.h"
#include "env/process_metrics.h"
#include "net/tls/tls_expiry.h"
#include "peer/peers.h"
#include "trace/tracer.h"

/* How long calls in progress may continue after embed_stop(). Upstream etcd allows the same time. */
#define DRAIN_NS (5 * NS_PER_SEC)
#define FULL_LOG_INTERVAL_NS (60 * NS_PER_SEC)
#define SOCKET_PATH_MAX 107 /* sun_path, without its NUL */
#define KIND_COUNT (API_PEER + 1)

/* One configured listen address. */
struct address {
    struct listener
        *listener; /* NULL once an HTTP server owns it, or if it is shared with another URL */
    enum api_listener kind;
    struct sock_addr bound;
};

struct embed {
    struct embed_options options;
    const struct config *config;
    struct log log;
    struct join_check *join_check; /* NULL until `etcdctl diagnose` requests it */
    struct tls *tls_for_clients;   /* NULL if no address uses TLS, like tls_for_peers */
    struct tls *tls_for_peers;
    struct tls *tls_to_peers;
    struct tls_expiry *expiry;
    struct metrics *metrics;
    struct process_metrics *process; /* NULL without options.process_info */
    struct admission *admission;
    struct server *server;
    struct api *api;
    struct audit *audit;                  /* NULL without --audit-log */
    struct audit_changes *audit_changes;  /* NULL without --audit-log */
    struct tracer *tracer;                /* NULL without --enable-distributed-tracing */
    struct http_server *http[KIND_COUNT]; /* NULL where the configuration has no such address */
    size_t http_open;                     /* while stopping: client-side servers still running */
    struct address *addresses;            /* in the order of binding */
    size_t address_count;
    mono_ns next_full_log_at; /* limits the rate of the warning about file descriptors */
    struct hook serve_hook;   /* installed until all clients are served */
    bool is_accepting;        /* stage 2 or 3 */
    bool serves_all;          /* stage 3 */
    struct hook disconnect_hook;
    /* When client connections were last closed; 0 unless a full disk keeps the member behind. */
    mono_ns disconnected_at;
    struct task release_task; /* runs release_clients() */
    unsigned release_turns;   /* for which that task has postponed the release */
    uint64_t client_input;    /* client_input() when release_task last ran */
    bool is_published;        /* The cluster has applied this member's name and client URLs. */
    bool is_stopping;
    void (*stopped)(void *ctx);
    void *stopped_ctx;
};

/* ---- binding --------------------------------------------------------------------------------- */

/* Caps the TCP retransmission interval of peer connections. The interval doubles with each try, so after an outage
 * of several seconds two members would otherwise need as long again to resume. */
#define PEER_RESEND_MAX_MS 1000

static bool is_secure(const struct url *url)
{
    return strcmp(url->scheme, "https") == 0 || strcmp(url->scheme, "unixs") == 0;
}

static FALLIBLE listen_plain(struct net *net, const struct url *url,
                             const struct listen_options *options, struct listener **out,
                             struct errbuf *why)
{
    if (strncmp(url->scheme, "unix", 4) != 0) {
        return net_listen(net, url->hostname, url->port, options, NULL, NULL, out, why);
    }
    struct arena arena;
    arena_init(&arena);
    enum err err =
        net_listen(net, config_socket_path(&arena, url), "unix", options, NULL, NULL, out, why);
    arena_fini(&arena);
    return err;
}

FALLIBLE embed_listen(struct net *net, const struct url *url, const struct listen_options *options,
                      struct tls *tls, struct listener **out, struct errbuf *why)
{
    TRY(listen_plain(net, url, options, out, why));
    if (is_secure(url)) {
        *out = tls_listener(tls, *out);
    }
    return ERR_OK;
}

/* Returns the URL in the list that differs from `url` only in whether it uses TLS, or NULL. Compatibility: upstream
 * etcd serves clients, but not peers, both with and without TLS at such an address. */
static const struct url *tls_twin_of(const struct url_list *urls, const struct url *url)
{
    for (size_t i = 0; i < urls->count; i++) {
        const struct url *other = &urls->items[i];
        if (is_secure(other) != is_secure(url) &&
            strcmp(strchr(other->text, ':'), strchr(url->text, ':')) == 0) {
            return other;
        }
    }
    return NULL;
}

/* The socket path, or the IP address and port, that a listen URL would occupy. embed_check_addresses() compares
 * these claims to predict a conflict without binding. */
struct claim {
    const struct url *url;
    const char *path; /* NULL for TCP */
    uint64_t port;
    uint8_t ip[16];
    int ip_version; /* 0 for a name */
};

static FALLIBLE claim_of(struct arena *arena, const struct url *url, struct claim *out,
                         struct errbuf *why)
{
    *out = (struct claim){.url = url};
    if (strncmp(url->scheme, "unix", 4) == 0) {
        out->path = config_socket_path(arena, url);
        return strlen(out->path) <= SOCKET_PATH_MAX
                   ? ERR_OK
                   : errf(why, ERR_INVALID, "listen unix %s: bind: invalid argument", out->path);
    }
    if (slice_to_u64(slice_str(url->port), &out->port) != ERR_OK || out->port > UINT16_MAX) {
        return errf(why, ERR_INVALID, "listen tcp: address %s: invalid port", url->port);
    }
    bool is_localhost = strcmp(url->hostname, "localhost") == 0;
    out->ip_version = ip_parse(slice_str(is_localhost ? "127.0.0.1" : url->hostname), out->ip);
    return ERR_OK;
}

/* Returns true for 0.0.0.0 and [::]. */
static bool claims_every_address(const struct claim *claim)
{
    static const uint8_t zeros[sizeof(claim->ip)] = {0};
    return claim->ip_version != 0 && memcmp(claim->ip, zeros, sizeof(zeros)) == 0;
}

static bool claims_overlap(const struct claim *a, const struct claim *b, bool reuses_port)
{
    if (a->path != NULL || b->path != NULL) {
        return a->path != NULL && b->path != NULL && strcmp(a->path, b->path) == 0;
    }
    bool is_same_ip = a->ip_version != 0 && a->ip_version == b->ip_version &&
                      memcmp(a->ip, b->ip, sizeof(a->ip)) == 0;
    return !reuses_port && a->port != 0 && a->port == b->port &&
           (is_same_ip || claims_every_address(a) || claims_every_address(b));
}

/* Appends the claims of `urls`, and fails if one overlaps an earlier claim. With `mixes_tls`, two URLs that differ
 * only in TLS make one claim, as in bind_mixed(). */
static FALLIBLE claim_urls(struct arena *arena, const struct config *config,
                           const struct url_list *urls, bool mixes_tls, struct claim *claims,
                           size_t *count, struct errbuf *why)
{
    for (size_t i = 0; i < urls->count; i++) {
        const struct url *url = &urls->items[i];
        const struct url *twin = mixes_tls ? tls_twin_of(urls, url) : NULL;
        if (twin != NULL && twin < url) {
            continue;
        }
        TRY(claim_of(arena, url, &claims[*count], why));
        for (size_t k = 0; k < *count; k++) {
            if (claims_overlap(&claims[k], &claims[*count], config->socket_reuse_port)) {
                return errf(why, ERR_INVALID, "listen %s: address already in use by %s", url->text,
                            claims[k].url->text);
            }
        }
        (*count)++;
    }
    return ERR_OK;
}

FALLIBLE embed_check_addresses(const struct config *config, bool is_proxy, struct errbuf *why)
{
    const struct {
        const struct url_list *urls;
        bool mixes_tls;
    } lists[] = {{&config->listen_client_urls, !is_proxy},
                 {&config->listen_client_http_urls, true},
                 {&config->listen_peer_urls, false},
                 {&config->listen_metrics_urls, false}};
    struct arena arena;
    size_t total = 0;
    size_t count = 0;
    enum err err = ERR_OK;
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        total += lists[i].urls->count;
    }
    arena_init(&arena);
    struct claim *claims = arena_alloc(&arena, total * sizeof(*claims));
    for (size_t i = 0; i < (is_proxy ? 1 : ARRAY_LEN(lists)) && err == ERR_OK; i++) {
        err = claim_urls(&arena, config, lists[i].urls, lists[i].mixes_tls, claims, &count, why);
    }
    arena_fini(&arena);
    return err;
}

static void add_address(struct embed *member, const struct address *address)
{
    member->addresses =
        mem_realloc(member->addresses, (member->address_count + 1) * sizeof(*member->addresses));
    member->addresses[member->address_count++] = *address;
}

/* Binds a client address that `urls` lists both with and without TLS. The second of the two URLs shares the listener
 * of the first. */
static FALLIBLE bind_mixed(struct embed *member, enum api_listener kind,
                           const struct url_list *urls, size_t at,
                           const struct listen_options *options, struct errbuf *why)
{
    size_t twin = (size_t)(tls_twin_of(urls, &urls->items[at]) - urls->items);
    struct address address = {.kind = kind};
    if (twin < at) {
        /* Each URL has added one address, so that of the twin is `at - twin` from the end. */
        address.bound = member->addresses[member->address_count - (at - twin)].bound;
    } else {
        struct listener *plain = NULL;
        TRY(listen_plain(member->options.env->net, &urls->items[at], options, &plain, why));
        address.listener = tls_mixed_listener(member->tls_for_clients, member->options.loop, plain);
        listener_addr(address.listener, &address.bound);
    }
    add_address(member, &address);
    return ERR_OK;
}

static void on_descriptors_short(void *ctx)
{
    struct embed *member = ctx;
    mono_ns now = loop_now(member->options.loop);
    if (now >= member->next_full_log_at) {
        member->next_full_log_at = now + FULL_LOG_INTERVAL_NS;
        LOG_WARN(&member->log,
                 "new client connections wait because file descriptors are nearly exhausted",
                 log_str("remedy", "raise the limit on open files (LimitNOFILE), or make clients "
                                   "reuse their connections"));
    }
}

static FALLIBLE bind_url(struct embed *member, enum api_listener kind, const struct url_list *urls,
                         size_t at, struct errbuf *why)
{
    const struct url *url = &urls->items[at];
    struct listen_options options = {
        .reuse_port = member->config->socket_reuse_port,
        .reuse_address = member->config->socket_reuse_address,
        .resend_max_ms = kind == API_PEER ? PEER_RESEND_MAX_MS : 0,
        .on_full = kind == API_PEER || kind == API_METRICS ? NULL : on_descriptors_short,
        .on_full_ctx = member,
    };
    struct address address = {.kind = kind};
    if (kind != API_PEER && kind != API_METRICS && tls_twin_of(urls, url) != NULL) {
        return bind_mixed(member, kind, urls, at, &options, why);
    }
    TRY(embed_listen(member->options.env->net, url, &options,
                     kind == API_PEER ? member->tls_for_peers : member->tls_for_clients,
                     &address.listener, why));
    listener_addr(address.listener, &address.bound);
    add_address(member, &address);
    return ERR_OK;
}

static FALLIBLE bind_urls(struct embed *member, enum api_listener kind, const struct url_list *urls,
                          struct errbuf *why)
{
    for (size_t i = 0; i < urls->count; i++) {
        TRY(bind_url(member, kind, urls, i, why));
    }
    return ERR_OK;
}

static bool has_handshake_memory(void *admission, uint64_t bytes)
{
    return admission_may_take(admission, bytes, NULL);
}

static FALLIBLE read_certificates(struct embed *member, struct errbuf *why)
{
    struct env *env = member->options.env;
    struct loop *loop = member->options.loop;
    const struct config *config = member->config;
    const struct log *log = &member->log;
    TRY(tls_for_peers(env, loop, config, log, &member->tls_for_peers, why));
    TRY(tls_to_peers(env, loop, config, log, &member->tls_to_peers, why));
    TRY(tls_for_api(env, loop, config, log, &member->tls_for_clients, why));
    tls_limit_handshakes(member->tls_for_clients, has_handshake_memory, member->admission);
    /* Compatibility: a member starts with an expired certificate, as upstream etcd does. */
    member->expiry = tls_expiry_new(env, loop, log, member->metrics);
    const struct config_tls *peer = &config->peer_tls;
    /* Peers do not verify the certificates of --peer-auto-tls. */
    bool is_unverified = peer->auto_tls && peer->cert_file[0] == 0;
    tls_expiry_add(member->expiry, "peer", member->tls_for_peers, is_unverified);
    tls_expiry_add(member->expiry, "peer", member->tls_to_peers,
                   is_unverified && peer->client_cert_file[0] == 0);
    tls_expiry_add(member->expiry, "client", member->tls_for_clients,
                   config->client_tls.auto_tls && config->client_tls.cert_file[0] == 0);
    return ERR_OK;
}

static FALLIBLE bind_all(struct embed *member, struct errbuf *why)
{
    const struct config *config = member->config;
    bool has_separate_http_port = config->listen_client_http_urls.count > 0;
    TRY(read_certificates(member, why));
    startup_log_peer_listeners(config);
    TRY(bind_urls(member, API_PEER, &config->listen_peer_urls, why));
    startup_log_client_listeners(config);
    TRY(bind_urls(member, has_separate_http_port ? API_CLIENT_GRPC : API_CLIENT,
                  &config->listen_client_urls, why));
    TRY(bind_urls(member, API_CLIENT_HTTP, &config->listen_client_http_urls, why));
    return member->options.binds_metrics_late
               ? ERR_OK
               : bind_urls(member, API_METRICS, &config->listen_metrics_urls, why);
}

/* ---- serving --------------------------------------------------------------------------------- */

/* Starts to serve on the listeners of this kind, beginning with the connections that have waited in
 * them. */
static void serve(struct embed *member, enum api_listener kind)
{
    for (size_t i = 0; i < member->address_count; i++) {
        struct address *address = &member->addresses[i];
        if (address->kind == kind && address->listener != NULL) {
            http_server_take(member->http[kind], address->listener);
            address->listener = NULL;
        }
    }
}

/* Creates one HTTP server for each kind of listener that is bound. */
static void make_http_servers(struct embed *member)
{
    for (size_t i = 0; i < member->address_count; i++) {
        enum api_listener kind = member->addresses[i].kind;
        if (member->http[kind] == NULL) {
            member->http[kind] = api_http_server(member->api, kind);
        }
    }
}

/* Logs that the member is ready, and calls on_ready(). Programs that wait for these log lines may send requests or
 * signals immediately, so both must be handled by now. */
static void report_ready(struct embed *member)
{
    const struct config *config = member->config;
    bool has_separate_http_port = config->listen_client_http_urls.count > 0;
    for (size_t i = 0; i < config->listen_client_urls.count; i++) {
        startup_log_ready(config, has_separate_http_port ? STARTUP_LOG_GRPC : STARTUP_LOG_GRPC_HTTP,
                          &config->listen_client_urls.items[i]);
    }
    for (size_t i = 0; i < config->listen_client_http_urls.count; i++) {
        startup_log_ready(config, STARTUP_LOG_HTTP, &config->listen_client_http_urls.items[i]);
    }
    if (member->options.on_ready != NULL) {
        member->options.on_ready(member->options.ctx);
    }
}

static void on_published(void *ctx)
{
    struct embed *member = ctx;
    member->is_published = true;
    if (member->serves_all) {
        report_ready(member);
    }
}

/* The interval at which disconnect_clients_while_behind() closes connections. A probe or metrics request has at
 * least this long to arrive in full. */
#define DISCONNECT_INTERVAL_NS (100 * NS_PER_MS)
/* The most iterations for which release_clients() waits, enough to accept a backlog of 65,535 connections. It is no
 * time limit, because that would pass unused while the member gets no CPU. */
#define RELEASE_TURNS_MAX 1100

/* Returns true for the paths that are served while clients are held. /version is not among them, because load
 * balancers use it as their check. */
static bool is_for_operators(struct slice target)
{
    static const char *const prefixes[] = {"/metrics", "/health", "/livez", "/readyz", "/debug/"};
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        if (slice_starts(target, slice_str(prefixes[i]))) {
            return true;
        }
    }
    return false;
}

static bool is_client_port(const struct embed *member, enum api_listener kind)
{
    return member->http[kind] != NULL && kind != API_PEER && kind != API_METRICS;
}

/* Enters stage 2. */
static void accept_clients(struct embed *member)
{
    member->is_accepting = true;
    for (enum api_listener kind = 0; kind < KIND_COUNT; kind++) {
        if (is_client_port(member, kind)) {
            http_server_hold(member->http[kind], is_for_operators);
            serve(member, kind);
        }
    }
    if (member->options.on_serving != NULL) {
        member->options.on_serving(member->options.ctx);
    }
}

/* Advances to stage 2 and 3. Runs at the end of each turn, when the committed entries have been applied. A fenced
 * member, whose data is inconsistent, may never publish, so it enters stage 3 regardless: it exposes no data, and
 * its errors give the reason. */
static void serve_clients_when_current(struct hook *hook)
{
    struct embed *member = CONTAINER_OF(hook, struct embed, serve_hook);
    if (!server_is_current(member->server)) {
        return;
    }
    member->serves_all = member->is_published || member->config->serve_before_rejoin ||
                         server_is_fenced(member->server) || PLANTED(serves_before_rejoin);
    if (!member->is_accepting) {
        if (!member->serves_all && server_leader(member->server) == 0) {
            LOG_WARN(&member->log, "clients wait until this member has rejoined its cluster",
                     log_str("remedy", "restore the quorum; to read old data meanwhile, restart "
                                       "with --serve-before-rejoin"));
        }
        accept_clients(member);
    }
    if (!member->serves_all) {
        return;
    }
    loop_hook_remove(&member->serve_hook);
    loop_task_add(member->options.loop, LOOP_INPUT, &member->release_task);
    if (member->is_published) {
        report_ready(member);
    }
}

/* Closes client connections while this member is behind for lack of disk space. Upstream etcd exits on a full disk,
 * which makes every kind of client fail over. This member stays up, and has to achieve the same. */
static void disconnect_clients_while_behind(struct hook *hook)
{
    struct embed *member = CONTAINER_OF(hook, struct embed, disconnect_hook);
    mono_ns now = loop_now(member->options.loop);
    if (!server_is_left_behind(member->server) || member->config->serve_before_rejoin) {
        if (member->disconnected_at != 0 && member->serves_all) {
            loop_task_add(member->options.loop, LOOP_INPUT, &member->release_task);
        }
        member->disconnected_at = 0;
    } else if (member->is_accepting && now - member->disconnected_at >= DISCONNECT_INTERVAL_NS) {
        member->disconnected_at = now;
        loop_task_remove(&member->release_task);
        for (enum api_listener kind = 0; kind < KIND_COUNT; kind++) {
            if (is_client_port(member, kind)) {
                http_server_repel(member->http[kind], is_for_operators);
            }
        }
    }
}

/* Returns a counter that grows with each accepted client connection and each byte read. */
static uint64_t client_input(const struct embed *member)
{
    uint64_t sum = 0;
    for (enum api_listener kind = 0; kind < KIND_COUNT; kind++) {
        if (is_client_port(member, kind)) {
            struct http_stats stats;
            http_server_stats(member->http[kind], &stats);
            sum += stats.connections_total + stats.bytes_in;
        }
    }
    return sum;
}

/* Releases the held client connections, in the input phase because they have pending requests. It first waits for an
 * iteration without input: the listen backlog may have requests of clients that have disconnected, whose close is
 * read only after their data. */
static void release_clients(struct task *task)
{
    struct embed *member = CONTAINER_OF(task, struct embed, release_task);
    uint64_t input = client_input(member);
    if (input != member->client_input && ++member->release_turns < RELEASE_TURNS_MAX) {
        member->client_input = input;
        loop_task_add(member->options.loop, LOOP_INPUT, task);
        return;
    }
    member->release_turns = 0;
    for (enum api_listener kind = 0; kind < KIND_COUNT; kind++) {
        if (member->http[kind] != NULL) {
            http_server_release(member->http[kind]);
        }
    }
}

/* ---- waiting for the database ---------------------------------------------------------------- */

#define LOCK_RETRY_MS 50

static bool is_locked(struct disk *disk, const char *path)
{
    struct file *file;
    if (disk_open(disk, path, FILE_READ | FILE_WRITE, &file, NULL) != ERR_OK) {
        return false; /* server_open() creates the file, or reports the error. */
    }
    enum err err = file_lock(file, FILE_LOCK_FLOCK_EXCLUSIVE, NULL);
    file_close(&file);
    return err == ERR_LOCKED;
}

/* Waits for the database lock without a time limit, as upstream etcd does. The holder is usually the previous
 * container, which is shutting down. It may still write to the data directory, so nothing may be read until then. */
static void wait_for_database(struct embed *member)
{
    struct env *env = member->options.env;
    const char *path = config_backend_path(member->config);
    struct log log = config_log(member->config);
    mono_ns began = env_now_mono(env);
    bool is_logged = false;
    while (member->options.sleep_ms != NULL && is_locked(env->disk, path)) {
        if (!is_logged) {
            LOG_WARN(&log, "the database is in use by another process; waiting for its lock",
                     log_str("path", path));
            is_logged = true;
        }
        member->options.sleep_ms(LOCK_RETRY_MS);
    }
    if (is_logged) {
        LOG_INFO(&log,
                 "another process has released its lock on the database file; continuing startup",
                 log_str("path", path), log_duration("took", (int64_t)(env_now_mono(env) - began)));
    }
}

/* ---- start ----------------------------------------------------------------------------------- */

static void on_removed(void *ctx)
{
    struct embed *member = ctx;
    if (member->options.on_removed != NULL && !member->is_stopping) {
        member->options.on_removed(member->options.ctx);
    }
}

static struct admission *create_admission(struct embed *member)
{
    struct admission_options options = {
        .loop = member->options.loop,
        .log = &member->log,
        .metrics = member->metrics,
        .requests_max = config_request_bytes_in_flight(member->config),
        .memory_max = member->config->max_memory_bytes,
        .memory = member->options.memory,
        .cgroup_memory =
            config_has_memory_setting(member->config) ? NULL : member->options.cgroup_memory,
    };
    return admission_new(&options);
}

static struct tracer *create_tracer(struct embed *member)
{
    const struct config *config = member->config;
    const struct exporter_options options = {
        .env = member->options.env,
        .loop = member->options.loop,
        .metrics = member->metrics,
        .log = &member->log,
        .address = config->distributed_tracing_address,
        .service_name = config->distributed_tracing_service_name,
        .instance_id = config->distributed_tracing_instance_id,
    };
    if (!config->enable_distributed_tracing) {
        return NULL;
    }
    LOG_INFO(&member->log, "distributed tracing setup enabled", log_str("address", options.address),
             log_i64("sampling-rate", config->distributed_tracing_sampling_rate));
    return tracer_new(&options, (uint32_t)config->distributed_tracing_sampling_rate);
}

/* Implements api_options.check_rejoin, for `etcdctl diagnose`. The check is created on first use. */
static void check_rejoin(void *ctx, struct Etcdcpb__RejoinCheck *out)
{
    struct embed *member = ctx;
    if (member->join_check == NULL) {
        member->join_check =
            join_check_new(member->options.env, member->options.loop, member->config);
    }
    join_check_poll(member->join_check, server_auth_revision(member->server), out);
}

static FALLIBLE open_member(struct embed *member, struct errbuf *why)
{
    const struct config *config = member->config;
    enum config_dir kind;
    TRY(bind_all(member, why));
    wait_for_database(member);
    if (config_identify_dir(config, member->options.env->disk, &kind) != ERR_OK) {
        return ERR_CANCELED; /* The reason has been logged. */
    }
    if (member->options.on_bound != NULL) {
        TRY(member->options.on_bound(member->options.ctx, why));
    }
    if (member->options.binds_metrics_late) {
        TRY(bind_urls(member, API_METRICS, &config->listen_metrics_urls, why));
    }
    const struct joined *joined = member->options.joined;
    startup_log_server(config, kind == CONFIG_DIR_MEMBER, member->options.cpu_count);
    struct server_options server = {
        .env = member->options.env,
        .loop = member->options.loop,
        .config = config,
        .log = config_log(config),
        .metrics = member->metrics,
        .tls_to_peers = member->tls_to_peers,
        .admission = member->admission,
        .wal_segment_bytes = member->options.wal_segment_bytes,
        .log_kept_bytes = member->options.log_kept_bytes,
        .pending_bytes_max = member->options.pending_bytes_max,
        .on_ready = on_published,
        .on_removed = on_removed,
        .joined = joined != NULL && joined->member_id != 0 ? joined : NULL,
        .ctx = member,
    };
    TRY(server_open(&server, &member->server, why));
    TRY(audit_open(member->options.env, member->options.loop, config,
                   server_cluster_id(member->server), &member->audit, why));
    if (member->audit != NULL) {
        member->audit_changes =
            audit_changes_new(member->audit, member->server, member->options.loop);
    }
    member->tracer = create_tracer(member);
    struct api_options api = {
        .env = member->options.env,
        .loop = member->options.loop,
        .server = member->server,
        .metrics = member->metrics,
        .admission = member->admission,
        .audit = member->audit,
        .audit_changes = member->audit_changes,
        .tracer = member->tracer,
        .process_info = member->options.process_info,
        .profiler = member->options.profiler,
        .check_rejoin = check_rejoin,
        .rejoin_ctx = member,
    };
    member->api = api_new(&api);
    make_http_servers(member);
    return ERR_OK;
}

static void start_member(struct embed *member)
{
    const struct config *config = member->config;
    struct startup_log_member identity = {.member_id = server_member_id(member->server),
                                          .cluster_id = server_cluster_id(member->server)};
    server_start(member->server);
    serve(member, API_PEER);
    serve(member, API_METRICS); /* Probes must work before there is a leader. */
    loop_hook_add(member->options.loop, LOOP_STEP, &member->disconnect_hook,
                  disconnect_clients_while_behind);
    loop_hook_add(member->options.loop, LOOP_CLOSE, &member->serve_hook,
                  serve_clients_when_current);
    for (size_t i = 0; i < config->listen_peer_urls.count; i++) {
        startup_log_serving_peer(config, config->listen_peer_urls.items[i].host);
    }
    startup_log_serving(config, &identity);
}

FALLIBLE embed_start(const struct embed_options *options, struct embed **out, struct errbuf *why)
{
    struct embed *member = NEW(struct embed);
    member->options = *options;
    member->config = options->config;
    member->log = config_log(options->config);
    member->metrics = metrics_new();
    task_init(&member->release_task, release_clients);
    if (options->process_info != NULL) {
        member->process = process_metrics_new(member->metrics, options->process_info);
    }
    if (options->env_metrics != NULL) {
        options->env_metrics(options->ctx, member->metrics);
    }
    member->admission = create_admission(member);
    enum err err = open_member(member, why);
    if (err != ERR_OK) {
        embed_free(&member);
        return err;
    }
    start_member(member);
    *out = member;
    return ERR_OK;
}

void embed_reload(struct embed *member)
{
    LOG_INFO(&member->log, "reloading certificates and keys");
    tls_refresh(member->tls_for_clients);
    tls_refresh(member->tls_for_peers);
    tls_refresh(member->tls_to_peers);
    server_reload(member->server);
    if (member->audit != NULL) {
        audit_reopen(member->audit);
    }
}

/* ---- stop ------------------------------------------------------------------------------------ */

static void on_server_stopped(void *ctx)
{
    struct embed *member = ctx;
    const struct config *config = member->config;
    for (size_t i = 0; i < config->listen_peer_urls.count; i++) {
        startup_log_peer_stopped(config, config->listen_peer_urls.items[i].host);
    }
    startup_log_closed(config);
    if (member->tracer != NULL) {
        tracer_stop(member->tracer, member->stopped, member->stopped_ctx);
    } else {
        member->stopped(member->stopped_ctx);
    }
}

static void on_peer_port_stopped(void *ctx)
{
    struct embed *member = ctx;
    server_stop(member->server, on_server_stopped, member);
}

static void on_leadership_transferred(void *ctx)
{
    struct embed *member = ctx;
    peers_stop(server_peers(member->server));
    http_server_stop(member->http[API_PEER], loop_now(member->options.loop) + DRAIN_NS,
                     on_peer_port_stopped, member);
}

/* Once the last client port is closed, transfers leadership if this member has it. */
static void on_client_port_stopped(void *ctx)
{
    struct embed *member = ctx;
    if (--member->http_open == 0) {
        server_hand_over(member->server, on_leadership_transferred, member);
    }
}

/* Closes the listeners that no HTTP server has taken. Connections that wait in them are reset. */
static void close_addresses(struct embed *member)
{
    for (size_t i = 0; i < member->address_count; i++) {
        listener_close(&member->addresses[i].listener);
    }
}

void embed_stop(struct embed *member, void (*done)(void *ctx), void *ctx)
{
    ASSERT(!member->is_stopping);
    member->is_stopping = true;
    member->stopped = done;
    member->stopped_ctx = ctx;
    startup_log_closing(member->config);
    loop_task_remove(&member->release_task);
    loop_hook_remove(&member->disconnect_hook);
    if (!member->serves_all) {
        loop_hook_remove(&member->serve_hook);
        close_addresses(member);
    }
    mono_ns deadline = loop_now(member->options.loop) + DRAIN_NS;
    api_stop(member->api);
    join_check_free(&member->join_check);
    for (size_t i = 0; i < KIND_COUNT; i++) {
        member->http_open += member->http[i] != NULL && i != API_PEER;
    }
    ASSERT(member->http_open > 0); /* there is always a client listener */
    for (size_t i = 0; i < KIND_COUNT; i++) {
        if (member->http[i] != NULL && i != API_PEER) {
            http_server_stop(member->http[i], deadline, on_client_port_stopped, member);
        }
    }
}

void embed_free(struct embed **member_ptr)
{
    struct embed *member = *member_ptr;
    if (member == NULL) {
        return;
    }
    close_addresses(member);
    for (size_t i = 0; i < KIND_COUNT; i++) {
        http_server_free(&member->http[i]);
    }
    audit_changes_free(&member->audit_changes);
    server_free(&member->server);
    api_free(&member->api);
    join_check_free(&member->join_check);
    tracer_free(&member->tracer);
    audit_close(&member->audit);
    admission_free(&member->admission);
    tls_expiry_free(&member->expiry);
    tls_destroy(&member->tls_for_clients);
    tls_destroy(&member->tls_for_peers);
    tls_destroy(&member->tls_to_peers);
    process_metrics_free(&member->process);
    metrics_free(&member->metrics);
    mem_free(member->addresses);
    mem_free(member);
    *member_ptr = NULL;
}

/* ---- observers ------------------------------------------------------------------------------- */

struct server *embed_server(struct embed *member)
{
    return member->server;
}
