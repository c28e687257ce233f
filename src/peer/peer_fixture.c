#include "peer/peer_fixture.h"

#include "base/mem.h"
#include "net/server/http_check_fixture.h"
#include "peer/peers_priv.h"
#include "sim/env/sim.h"
#include "sim/env/sim_net.h"

#define STEP_NS (100 * NS_PER_US)

static const char *const urls[PEER_HOSTS] = {"http://10.0.0.1:2380", "http://10.0.0.2:2380"};
static const char *const names[PEER_HOSTS] = {"10.0.0.1", "10.0.0.2"};

raft_id peer_world_id(unsigned host)
{
    return 0xa1 + host;
}

/* ---- hooks ----------------------------------------------------------------------------------- */

static void on_message(void *ctx, const struct raft_message *message)
{
    struct peer_host *host = ctx;
    if (host->message_count > 0 && message->index <= host->last.index) {
        host->disorder++;
    }
    host->message_count++;
    host->last = *message;
}

static void on_unreachable(void *ctx, raft_id)
{
    ((struct peer_host *)ctx)->unreachable++;
}

static void on_snapshot(void *ctx, const struct raft_message *message)
{
    ((struct peer_host *)ctx)->snapshot_index = message->snapshot->index;
}

static void on_removed(void *ctx, raft_id reporter)
{
    struct peer_host *host = ctx;
    ASSERT(reporter != RAFT_NONE);
    host->was_notified_of_removal = true;
}

static bool is_removed(void *ctx, raft_id id)
{
    return id == ((struct peer_host *)ctx)->removed_id;
}

/* ---- the peer port --------------------------------------------------------------------------- */

static void on_request(struct http_request *request, void *ctx)
{
    struct peer_host *host = ctx;
    host->posts += slice_eq_str(http_path(request), "/raft");
    if (host->proxy_status != 0) {
        http_reply(request, host->proxy_status, NULL, 0, SLICE_EMPTY);
    } else if (host->is_upstream || host->is_outdated) {
        const struct http_field fields[] = {{SLICE("X-Server-Version"), SLICE("3.6.0")},
                                            {SLICE("X-Upstream-Dialect"), SLICE("0")}};
        http_reply(request, 200, fields, host->is_outdated ? 2 : 1, SLICE_EMPTY);
    } else if (!peers_serve(host->peers, request)) {
        http_reply(request, 200, NULL, 0, http_path(request));
    }
}

static bool is_early(struct http_request *request, void *ctx)
{
    return peers_is_early(((struct peer_host *)ctx)->peers, request);
}

static void server_start(struct peer_host *host)
{
    struct http_options options = {.on_request = on_request,
                                   .is_early = is_early,
                                   .early_body_max = PEERS_BODY_MAX,
                                   .ctx = host};
    host->server = http_server_new(host->env, host->loop, &options);
    ASSERT(http_server_listen(host->server, host->name, "2380", NULL, NULL) == ERR_OK);
}

static void on_stopped(void *ctx)
{
    *(bool *)ctx = true;
}

static void server_stop(struct peer_host *host)
{
    bool is_stopped = false;
    http_server_stop(host->server, loop_now(host->loop), on_stopped, &is_stopped);
    unsigned turns = 0;
    while (!is_stopped) {
        ASSERT(turns++ < 100);
        sim_env_advance(host->env, 1);
        loop_turn(host->loop, false);
    }
    ASSERT(is_stopped);
    http_server_free(&host->server);
}

/* ---- hosts ----------------------------------------------------------------------------------- */

static void on_line(void *ctx, enum log_level, struct slice line)
{
    buf_append_slice(ctx, line);
}

static int64_t log_clock(void *ctx)
{
    return env_now_wall(ctx);
}

void peer_world_boot(struct peer_world *w, unsigned i)
{
    struct peer_host *host = &w->hosts[i];
    struct disk *disk = host->disk == NULL ? sim_disk_new() : host->disk;
    mono_ns now = w->hosts[1 - i].env == NULL ? 0 : env_now_mono(w->hosts[1 - i].env);
    *host = (struct peer_host){
        .disk = disk, .env = sim_env_new(i + 1, disk), .metrics = metrics_new(), .name = names[i]};
    if (now > env_now_mono(host->env)) {
        sim_env_advance(host->env, now - env_now_mono(host->env));
    }
    sim_net_join(w->net, host->env);
    host->loop = loop_new(host->env);
    struct log_options log = {.level = LOG_LEVEL_WARN,
                              .clock = log_clock,
                              .clock_ctx = host->env,
                              .sinks = {{.fn = on_line, .ctx = &host->logged}},
                              .sink_count = 1};
    host->log = log_core_new(&log);
    struct peers_options options = {
        .env = host->env,
        .loop = host->loop,
        .log = log_handle(host->log, NULL),
        .metrics = host->metrics,
        .version = "3.6.0",
        .member_id = peer_world_id(i),
        .cluster_id = 0xc1,
        .own_urls = &urls[i],
        .own_url_count = 1,
        .snapshot_dir = "/",
        .election_timeout_ns = NS_PER_SEC,
        .read_timeout_ns = 5 * NS_PER_SEC,
        .write_timeout_ns = 5 * NS_PER_SEC,
        .hooks = {.ctx = host,
                  .message = on_message,
                  .report_unreachable = on_unreachable,
                  .snapshot = on_snapshot,
                  .removed = on_removed,
                  .is_removed = is_removed},
    };
    host->peers = peers_new(&options);
    server_start(host);
}

void peer_world_cut(struct peer_world *w, unsigned i)
{
    server_stop(&w->hosts[i]);
    server_start(&w->hosts[i]);
}

void peer_world_stop(struct peer_world *w, unsigned i)
{
    struct peer_host *host = &w->hosts[i];
    peers_stop(host->peers);
    server_stop(host);
    peers_free(&host->peers);
    loop_free(&host->loop);
    sim_net_leave(host->env);
    sim_env_free(&host->env);
    metrics_free(&host->metrics);
    log_core_free(&host->log);
    buf_fini(&host->logged);
}

void peer_world_run(struct peer_world *w, uint64_t ns)
{
    for (uint64_t passed = 0; passed < ns; passed += STEP_NS) {
        for (unsigned i = 0; i < PEER_HOSTS; i++) {
            struct peer_host *host = &w->hosts[i];
            if (host->env != NULL) {
                sim_env_advance(host->env, STEP_NS);
            }
            if (host->env != NULL && !host->is_paused) {
                loop_turn(host->loop, false);
                http_server_check(host->server);
            }
        }
    }
}

size_t peer_world_streams(const struct peer_world *w)
{
    size_t count = 0;
    for (unsigned i = 0; i < PEER_HOSTS; i++) {
        const struct peers *peers = w->hosts[i].peers;
        struct peer *peer = peers == NULL ? NULL : peers__find(peers, peer_world_id(1 - i));
        for (unsigned kind = 0; peer != NULL && kind < PEER_STREAM_COUNT; kind++) {
            count += peer->out[kind].request != NULL;
        }
    }
    return count;
}

void peer_world_add(struct peer_world *w, unsigned host, unsigned peer)
{
    peers_add(w->hosts[host].peers, peer_world_id(peer), &urls[peer], 1);
}

struct peer_world *peer_world_new(void)
{
    struct peer_world *w = NEW(struct peer_world);
    w->net = sim_net_new();
    for (unsigned i = 0; i < PEER_HOSTS; i++) {
        peer_world_boot(w, i);
    }
    return w;
}

void peer_world_free(struct peer_world **w)
{
    for (unsigned i = 0; i < PEER_HOSTS; i++) {
        if ((*w)->hosts[i].env != NULL) {
            peer_world_stop(*w, i);
        }
        sim_disk_free(&(*w)->hosts[i].disk);
    }
    sim_net_free(&(*w)->net);
    mem_free(*w);
    *w = NULL;
}
