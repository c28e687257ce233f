/* Source: etcd 3.4, etcdmain/etcd.go: startProxy. */
#include "etcd_v2_proxy.h"

#include "bootstrap/discovery.h"
#include "bootstrap/startup_log.h"
#include "bootstrap/tls_settings.h"
#include "embed/embed.h"
#include "env/posix/posix_process.h"
#include "env/resolver.h"
#include "net/tls/tls.h"
#include "proxy/v2_proxy.h"

#include <signal.h>
#include <stdlib.h>

#define DRAIN_NS NS_PER_SEC

struct run {
    struct env *env;
    struct loop *loop;
    struct config *config;
    struct log log;
    struct arena arena;
    const char *dir;     /* "<data-dir>/proxy" */
    const char *cluster; /* in the format of --initial-cluster; NULL if discovery failed */
    struct tls *tls_for_clients;
    struct tls *tls_to_clients;
    struct tls *tls_to_peers;
    struct listener **listeners;
    size_t listener_count;
    struct v2_proxy *proxy;
    int signum; /* the signal that has stopped the proxy; 0 until then */
};

/* ---- the cluster ----------------------------------------------------------------------------- */

static void on_discovered(void *ctx, const char *cluster)
{
    struct run *run = ctx;
    run->cluster = cluster == NULL ? NULL : arena_strndup(&run->arena, cluster, strlen(cluster));
    loop_stop(run->loop);
}

static void warn_ignored(const struct run *run)
{
    const struct config *config = run->config;
    if (config->discovery[0] != 0) {
        LOG_WARN(&run->log, "discovery token ignored since the proxy has already been initialized; "
                            "valid cluster file found");
    }
    if (config->discovery_srv[0] != 0) {
        LOG_WARN(&run->log, "DNS SRV discovery ignored since the proxy has already been "
                            "initialized; valid cluster file found");
    }
}

/* Gets the members and their peer URLs from v2 discovery, DNS or --initial-cluster. Discovery runs the event loop
 * until it ends. */
static FALLIBLE find_cluster(struct run *run, struct url_map *out, struct errbuf *why)
{
    struct config *config = run->config;
    if (config->discovery[0] != 0) {
        struct discovery *discovery =
            discovery_request(run->env, run->loop, config, on_discovered, run);
        loop_run(run->loop);
        discovery_free(&discovery);
        if (run->cluster == NULL) {
            return ERR_CANCELED;
        }
    } else {
        TRY(config_discover(config, run->env->disk, &posix_resolver, why));
        run->cluster = config->initial_cluster;
    }
    if (url_map_parse(&run->arena, slice_str(run->cluster), out, why) != ERR_OK) {
        return err_wrap(why, ERR_INVALID, "error setting up initial cluster");
    }
    return ERR_OK;
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Returns the peer URLs of all members, sorted. */
static const char **urls_of(struct run *run, const struct url_map *map, size_t *count_out)
{
    size_t count = 0;
    for (size_t i = 0; i < map->count; i++) {
        count += map->items[i].urls.count;
    }
    const char **urls = arena_alloc(&run->arena, (count + 1) * sizeof(*urls));
    count = 0;
    for (size_t i = 0; i < map->count; i++) {
        for (size_t k = 0; k < map->items[i].urls.count; k++) {
            urls[count++] = map->items[i].urls.items[k].text;
        }
    }
    qsort(urls, count, sizeof(*urls), by_text);
    *count_out = count;
    return urls;
}

/* ---- serving --------------------------------------------------------------------------------- */

static void on_stopped(void *ctx)
{
    struct run *run = ctx;
    loop_stop(run->loop);
}

static void on_signal(int signum, void *ctx)
{
    struct run *run = ctx;
    if (run->signum == 0) {
        run->signum = signum;
        startup_log_signal(run->config, signum);
        v2_proxy_stop(run->proxy, loop_now(run->loop) + DRAIN_NS, on_stopped, run);
    }
}

static void on_ready(void *ctx)
{
    struct run *run = ctx;
    const struct url_list *urls = &run->config->listen_client_urls;
    posix_on_signal(run->env, SIGTERM, on_signal, run);
    posix_on_signal(run->env, SIGINT, on_signal, run);
    for (size_t i = 0; i < urls->count; i++) {
        LOG_INFO(&run->log, "v2 proxy started listening on client requests",
                 log_str("host", urls->items[i].text));
    }
    posix_notify_ready(&run->log);
}

static FALLIBLE listen_all(struct run *run, struct errbuf *why)
{
    const struct config *config = run->config;
    const struct url_list *urls = &config->listen_client_urls;
    const struct listen_options options = {
        .reuse_port = config->socket_reuse_port,
        .reuse_address = config->socket_reuse_address,
    };
    run->listeners = arena_zalloc(&run->arena, (urls->count + 1) * sizeof(run->listeners[0]));
    TRY(tls_for_clients(run->env, run->loop, config, &run->log, &run->tls_for_clients, why));
    for (size_t i = 0; i < urls->count; i++) {
        TRY(embed_listen(run->env->net, &urls->items[i], &options, run->tls_for_clients,
                         &run->listeners[i], why));
        run->listener_count++;
    }
    return ERR_OK;
}

/* Converts to nanoseconds. The cap is far above any useful timeout, and prevents an overflow. */
static uint64_t ns_of_ms(uint64_t ms)
{
    const uint64_t ms_max = UINT64_C(1000000000);
    return (MIN(ms, ms_max)) * NS_PER_MS;
}

static FALLIBLE start(struct run *run, struct errbuf *why)
{
    struct config *config = run->config;
    struct url_map map = {0};
    size_t peer_count = 0;
    enum config_dir kind;
    LOG_INFO(&run->log, "v2 API proxy starting");
    if (config_identify_dir(config, run->env->disk, &kind) != ERR_OK) {
        return ERR_CANCELED; /* The reason has been logged. */
    }
    TRY(listen_all(run, why));
    TRY(tls_to_clients(run->env, run->loop, config, &run->log, &run->tls_to_clients, why));
    TRY(tls_to_peers(run->env, run->loop, config, &run->log, &run->tls_to_peers, why));
    /* The cluster file of an earlier run takes precedence over the flags. */
    if (v2_members_is_known(run->env->disk, run->dir)) {
        warn_ignored(run);
    } else {
        TRY(find_cluster(run, &map, why));
    }
    const char **peers = urls_of(run, &map, &peer_count);
    const struct v2_proxy_options options = {
        .members = {.env = run->env,
                    .loop = run->loop,
                    .log = run->log,
                    .tls = run->tls_to_peers != NULL ? run->tls_to_peers : run->tls_to_clients,
                    .dir = run->dir,
                    .peer_urls = peers,
                    .peer_url_count = peer_count,
                    .failure_wait_ns = ns_of_ms(config->proxy_failure_wait_ms),
                    .refresh_ns = ns_of_ms(config->proxy_refresh_interval_ms)},
        .tls = run->tls_to_clients,
        .listeners = run->listeners,
        .listener_count = run->listener_count,
        .cors = config->cors.items,
        .cors_count = config->cors.count,
        .is_readonly = strcmp(config->proxy, "readonly") == 0,
        .connect_ns = ns_of_ms(config->proxy_dial_timeout_ms),
        .write_ns = ns_of_ms(config->proxy_write_timeout_ms),
        .read_ns = ns_of_ms(config->proxy_read_timeout_ms),
        .on_ready = on_ready,
        .ctx = run,
    };
    return v2_proxy_start(&options, &run->proxy, why);
}

FALLIBLE etcd_v2_proxy(struct env *env, struct loop *loop, struct config *config, int *signum_out,
                       struct errbuf *why)
{
    struct run run = {.env = env, .loop = loop, .config = config, .log = config_log(config)};
    arena_init(&run.arena);
    run.dir = arena_printf(&run.arena, "%s/proxy", config->data_dir);
    enum err err = start(&run, why);
    if (err == ERR_OK) {
        loop_run(loop);
        *signum_out = run.signum;
    }
    v2_proxy_free(&run.proxy);
    for (size_t i = 0; i < run.listener_count; i++) {
        listener_close(&run.listeners[i]);
    }
    tls_destroy(&run.tls_for_clients);
    tls_destroy(&run.tls_to_clients);
    tls_destroy(&run.tls_to_peers);
    arena_fini(&run.arena);
    return err;
}
