/* v2 discovery sends one request at a time:
 *
 *   size -> nodes -> register -> await own key -> size -> nodes -> wait -> wait ...
 *
 * The first two detect a full cluster before anything is written. If a request gets no response,
 * discovery restarts at `size` after a backoff, even if this member is registered.
 *
 * Source: upstream's package v2discovery, including its log and error messages. */
#include "bootstrap/discovery.h"

#include "base/mem.h"
#include "base/text/gotext.h"
#include "bootstrap/initial_cluster.h"
#include "client/v2/keys2.h"
#include "raft/types.h"
#include "storage/wal/wal.h"

#include <inttypes.h>
#include <stdlib.h>

#define CONNECT_NS (30 * NS_PER_SEC)
#define REQUEST_NS (5 * NS_PER_SEC)
#define RESPONSE_LEN_MAX ((size_t)4 << 20)
#define BACKOFF_SHIFT_MAX 8 /* The backoff doubles this many times, up to 256 s. */

enum step {
    STEP_SIZE,          /* read _config/size */
    STEP_NODES,         /* list the registrations */
    STEP_REGISTER,      /* create this member's key */
    STEP_AWAIT_OWN_KEY, /* watch until that key is visible */
    STEP_WAIT,          /* watch for the next registration */
};

struct discovery {
    struct env *env;
    struct loop *loop;
    struct log log;
    const struct config *config;
    struct arena arena;       /* lives as long as the discovery */
    struct arena round_arena; /* requests, responses and members; reset at each `size` step */
    struct http_client *http;
    struct tls *tls;
    struct client2 *client;
    struct client2_call *call;
    struct timer timer;
    const char *url;      /* of the service, without a path */
    const char *token;    /* the path of the cluster's directory */
    const char *self;     /* this member's ID in hexadecimal, which is the name of its key */
    const char *own_urls; /* the value of that key: "name=http://..." */
    enum step step;
    bool is_registered;
    bool is_proxy;          /* A v2 proxy reads the member list without registering. */
    bool is_full;           /* Discovery has failed because the cluster is full. */
    unsigned backoff_shift; /* The last backoff was 2^backoff_shift seconds. */
    uint64_t size;          /* of the cluster, from _config/size */
    uint64_t index;         /* the v2 index from which the next watch starts */
    const struct keys2_node *members[RAFT_MEMBERS_MAX];
    size_t member_count;
    const char *start_error; /* An error for the timer to report. NULL: the timer ends a backoff. */
    discovery_done_fn *done;
    void *ctx;
};

FALLIBLE discovery_is_due(const struct config *config, struct disk *disk, bool *out,
                          struct errbuf *why)
{
    bool has_wal = false;
    *out = false;
    if (config->discovery[0] == 0 && config->discovery_endpoints.count == 0) {
        return ERR_OK;
    }
    TRY(wal_exists(disk, config_wal_dir(config), &has_wal, why));
    if (has_wal) {
        struct log log = config_log(config);
        LOG_WARN(&log,
                 "discovery token is ignored since cluster already initialized; valid logs "
                 "are found",
                 log_str("wal-dir", config_wal_dir(config)));
    }
    *out = !has_wal;
    return ERR_OK;
}

/* ---- results --------------------------------------------------------------------------------- */

#define DUPLICATE_ID "discovery: found duplicate id"
#define DUPLICATE_NAME "discovery: found duplicate name"

/* Logs the failure and calls done(). Like upstream, it attributes other errors to a reused token, the most
 * common cause. */
static void fail(struct discovery *d, const char *why)
{
    const struct log *log = &d->log;
    struct log_field token = log_str("discovery-token", d->config->discovery);
    if (d->is_full && config_falls_back_to_proxy(d->config)) {
        LOG_WARN(log, "discovery cluster is full, falling back to proxy",
                 log_str("fallback-proxy", "proxy"),
                 log_str("to-end-instead", "--discovery-fallback=exit"), log_error(why));
    } else if (strcmp(why, DUPLICATE_ID) == 0) {
        LOG_WARN(log, "member has been registered with discovery service",
                 log_str("name", d->config->name), token, log_error(why));
        LOG_WARN(log, "but could not find valid cluster configuration",
                 log_str("data-dir", d->config->data_dir));
        LOG_WARN(log, "check data dir if previous bootstrap succeeded");
        LOG_WARN(log, "or use a new discovery token if previous bootstrap failed");
    } else if (strcmp(why, DUPLICATE_NAME) == 0) {
        LOG_WARN(log, "member with duplicated name has already been registered", token,
                 log_error(why));
        LOG_WARN(log, "cURL the discovery token URL for details");
        LOG_WARN(log, "do not reuse discovery token; generate a new one to bootstrap a cluster");
    } else {
        LOG_WARN(log, "failed to bootstrap; discovery token was already used", token,
                 log_error(arena_printf(&d->arena, "failed to join discovery cluster (%s)", why)));
        LOG_WARN(log, "do not reuse discovery token; generate a new one to bootstrap a cluster");
    }
    d->done(d->ctx, NULL);
}

/* Ends discovery: all members are known. */
static void finish(struct discovery *d)
{
    struct buf text = {0};
    struct url_map map;
    for (size_t i = 0; i < d->member_count; i++) {
        buf_append_str(&text, i > 0 ? "," : "");
        buf_append_slice(&text, d->members[i]->value);
    }
    const char *cluster = arena_strndup(&d->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    if (url_map_parse(&d->arena, slice_str(cluster), &map, NULL) != ERR_OK) {
        fail(d, "discovery: invalid URL");
    } else if (map.count != d->size) {
        fail(d, DUPLICATE_NAME);
    } else {
        d->done(d->ctx, cluster);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

static void discovery_on_response(void *ctx, const struct client2_response *response);

static void start_step(struct discovery *d, enum step step)
{
    struct arena *arena = &d->round_arena;
    struct client2_request request;
    const char *own_path = arena_printf(arena, "%s/%s", d->token, d->self);
    struct keys2_get get = {.path = d->token};
    const struct keys2_set set = {
        .path = own_path, .value = slice_str(d->own_urls), .exist = KEYS2_IS_NEW};
    switch (step) {
    case STEP_SIZE:
        get.path = arena_printf(arena, "%s/_config/size", d->token);
        keys2_get(arena, &get, &request);
        break;
    case STEP_NODES:
        keys2_get(arena, &get, &request);
        break;
    case STEP_REGISTER:
        keys2_set(arena, &set, &request);
        break;
    case STEP_AWAIT_OWN_KEY: /* the server we are connected to may lag behind the one that wrote it */
        keys2_watch(arena, own_path, false, d->index, &request);
        break;
    case STEP_WAIT:
        keys2_watch(arena, d->token, true, d->index, &request);
        break;
    }
    request.total_ns = request.is_long_poll ? 0 : REQUEST_NS;
    d->step = step;
    d->call = client2_start(d->client, &request, discovery_on_response, d);
}

static void begin_round(struct discovery *d)
{
    arena_reset(&d->round_arena);
    d->member_count = 0;
    start_step(d, STEP_SIZE);
}

static void retry_later(struct discovery *d, const struct client2_response *response)
{
    LOG_WARN(&d->log, "failed to get from discovery server", log_str("discovery-url", d->url),
             log_str("path", d->token), log_error(response->why),
             log_str("err-detail", response->detail));
    d->backoff_shift += d->backoff_shift < BACKOFF_SHIFT_MAX;
    int64_t backoff_ns = (int64_t)(NS_PER_SEC << d->backoff_shift);
    LOG_INFO(&d->log, "retry connecting to discovery service", log_str("url", d->url),
             log_str("reason",
                     d->step == STEP_WAIT ? "waiting for other nodes" : "cluster status check"),
             log_duration("backoff", backoff_ns));
    timer_start(d->loop, &d->timer, loop_now(d->loop) + (uint64_t)backoff_ns);
}

static void on_timer(struct timer *timer)
{
    struct discovery *d = CONTAINER_OF(timer, struct discovery, timer);
    if (d->start_error != NULL) {
        fail(d, d->start_error);
    } else {
        begin_round(d);
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static struct slice base_name(struct slice key)
{
    for (size_t at = key.len; at > 0; at--) {
        if (key.data[at - 1] == '/') {
            return slice_skip(key, at);
        }
    }
    return key;
}

static void log_member(const struct discovery *d, const struct keys2_node *node)
{
    struct slice name = base_name(node->key);
    bool is_self = slice_eq_str(name, d->self);
    LOG_INFO(&d->log,
             is_self ? "found self from discovery server" : "found peer from discovery server",
             log_str("discovery-url", d->url), log_slice(is_self ? "self" : "peer", name));
}

static void add_member(struct discovery *d, const struct keys2_node *node)
{
    ASSERT(d->member_count < d->size);
    d->members[d->member_count++] = node;
    log_member(d, node);
}

static void wait_for_more(struct discovery *d)
{
    if (d->member_count >= d->size) {
        LOG_INFO(&d->log, "found all needed peers from discovery server",
                 log_str("discovery-url", d->url),
                 log_i64("found-peers", (int64_t)d->member_count));
        finish(d);
        return;
    }
    LOG_INFO(&d->log, "found peers from discovery server; waiting for more",
             log_str("discovery-url", d->url), log_i64("found-peers", (int64_t)d->member_count),
             log_i64("needed-peers", (int64_t)(d->size - d->member_count)));
    start_step(d, STEP_WAIT);
}

static int by_creation(const void *a, const void *b)
{
    uint64_t first = (*(const struct keys2_node *const *)a)->created_index;
    uint64_t second = (*(const struct keys2_node *const *)b)->created_index;
    return THREE_WAY(first, second);
}

/* Returns the registered members, oldest first, including those beyond the cluster size. */
static const struct keys2_node **sort_members(struct discovery *d, const struct keys2_node *dir,
                                              size_t *count_out)
{
    const struct keys2_node **nodes =
        arena_alloc(&d->round_arena, (dir->node_count + 1) * sizeof(*nodes));
    size_t count = 0;
    for (size_t i = 0; i < dir->node_count; i++) {
        if (!slice_eq_str(base_name(dir->nodes[i].key), "_config")) {
            nodes[count++] = &dir->nodes[i];
        }
    }
    qsort((void *)nodes, count, sizeof(*nodes), by_creation);
    *count_out = count;
    return nodes;
}

/* Returns true if this member is among the first `size` registrations, or the cluster is not full yet. */
static bool fits_in_cluster(const struct discovery *d, const struct keys2_node *const *nodes,
                            size_t count)
{
    for (size_t i = 0; i < count && i < d->size; i++) {
        if (slice_eq_str(base_name(nodes[i]->key), d->self)) {
            return true;
        }
    }
    return count < d->size;
}

static void on_nodes(struct discovery *d, const struct keys2_event *event)
{
    size_t count = 0;
    const struct keys2_node **nodes = sort_members(d, event->node, &count);
    if (!d->is_proxy && !fits_in_cluster(d, nodes, count)) {
        d->is_full = true;
        fail(d, "discovery: cluster is full");
        return;
    }
    if (!d->is_proxy && !d->is_registered) {
        start_step(d, STEP_REGISTER);
        return;
    }
    d->index = event->index + 1;
    for (size_t i = 0; i < count && i < d->size; i++) {
        add_member(d, nodes[i]);
    }
    wait_for_more(d);
}

/* ---- responses --------------------------------------------------------------------------------- */

static void on_event(struct discovery *d, const struct keys2_event *event)
{
    switch (d->step) {
    case STEP_SIZE:
        if (go_parse_uint(event->node->value, 10, 64, &d->size, NULL) != ERR_OK || d->size == 0 ||
            d->size > RAFT_MEMBERS_MAX) {
            fail(d, "discovery: size key is bad");
        } else {
            start_step(d, STEP_NODES);
        }
        return;
    case STEP_NODES:
        on_nodes(d, event);
        return;
    case STEP_REGISTER:
        d->is_registered = true;
        d->index = event->node->created_index;
        start_step(d, STEP_AWAIT_OWN_KEY);
        return;
    case STEP_AWAIT_OWN_KEY:
        begin_round(d);
        return;
    case STEP_WAIT:
        d->index = event->node->modified_index + 1;
        add_member(d, event->node);
        wait_for_more(d);
        return;
    }
    UNREACHABLE();
}

static void discovery_on_response(void *ctx, const struct client2_response *response)
{
    struct discovery *d = ctx;
    struct keys2_result result;
    struct errbuf why;
    d->call = NULL;
    if (response->err != ERR_OK && response->detail != NULL) { /* no response from the service */
        retry_later(d, response);
        return;
    }
    if (response->err != ERR_OK) {
        fail(d, response->why);
        return;
    }
    enum err err = keys2_read(&d->round_arena, response, &result, &why);
    if (err == ERR_OK) {
        on_event(d, &result.event);
    } else if (err == ERR_EOF && (d->step == STEP_WAIT || d->step == STEP_AWAIT_OWN_KEY)) {
        start_step(d, d->step); /* the long poll has ended without an event */
    } else if (err == ERR_INVALID && d->step == STEP_REGISTER &&
               result.error.code == KEYS2_EXISTS_ALREADY) {
        fail(d, DUPLICATE_ID);
    } else if (err == ERR_CORRUPT && d->step == STEP_SIZE) {
        fail(d, "discovery: bad discovery endpoint");
    } else {
        fail(d, why.text);
    }
}

/* ---- start ----------------------------------------------------------------------------------- */

/* Derives this member's ID from its peer URLs and the discovery token. */
static FALLIBLE derive_own_registration(struct discovery *d, struct errbuf *why)
{
    const struct config *config = d->config;
    struct url_map_entry own = {.name = config->name, .urls = config->initial_advertise_peer_urls};
    struct url_map map = {.items = &own, .count = 1};
    struct initial_cluster initial_cluster = {0};
    TRY(initial_cluster_init(&initial_cluster, &map, config->discovery, config->name, why));
    d->self = arena_printf(&d->arena, "%" PRIx64, initial_cluster.self);
    d->own_urls = url_map_text(&d->arena, &map);
    initial_cluster_fini(&initial_cluster);
    return ERR_OK;
}

/* Applies --discovery-proxy. As upstream, "proxy:3128" means "http://proxy:3128". */
static void use_proxy(struct discovery *d)
{
    const char *proxy = d->config->discovery_proxy;
    if (proxy[0] != 0) {
        proxy =
            strncmp(proxy, "http", 4) == 0 ? proxy : arena_printf(&d->arena, "http://%s", proxy);
        LOG_INFO(&d->log, "running proxy with discovery", log_str("proxy-url", proxy));
        http_client_use_proxy(d->http, proxy);
    }
}

static FALLIBLE open_client(struct discovery *d, struct errbuf *why)
{
    struct url url;
    const struct tls_options tls = {.log = &d->log};
    TRY(url_parse(&d->arena, slice_str(d->config->discovery), &url, why));
    d->token = url.path;
    d->url = arena_printf(&d->arena, "%s://%s", url.scheme, url.host);
    if (strcmp(url.scheme, "https") == 0) {
        TRY(tls_new(d->env, d->loop, &tls, &d->tls, why));
        http_client_use_tls(d->http, d->tls);
    }
    use_proxy(d);
    const struct client2_options options = {.http = d->http,
                                            .password = "",
                                            .connect_ns = CONNECT_NS,
                                            .response_max = RESPONSE_LEN_MAX};
    d->client = client2_new(d->env, &options);
    return client2_set_endpoints(d->client, &d->url, 1, why);
}

static struct discovery *discovery_new(struct env *env, struct loop *loop,
                                       const struct config *config)
{
    struct discovery *d = NEW(struct discovery);
    d->env = env;
    d->loop = loop;
    d->config = config;
    d->log = config_log(config);
    arena_init(&d->arena);
    arena_init(&d->round_arena);
    timer_init(&d->timer, on_timer);
    d->http = http_client_new(env, loop);
    return d;
}

FALLIBLE discovery_check(struct env *env, struct loop *loop, const struct config *config,
                         struct errbuf *why)
{
    struct discovery *d = discovery_new(env, loop, config);
    enum err err = open_client(d, why);
    discovery_free(&d);
    return err;
}

static struct discovery *start(struct env *env, struct loop *loop, const struct config *config,
                               bool is_proxy, discovery_done_fn *done, void *ctx)
{
    struct discovery *d = discovery_new(env, loop, config);
    struct errbuf why;
    d->is_proxy = is_proxy;
    d->done = done;
    d->ctx = ctx;
    if (open_client(d, &why) == ERR_OK && derive_own_registration(d, &why) == ERR_OK) {
        begin_round(d);
    } else {
        d->start_error = arena_printf(&d->arena, "%s", why.text);
        timer_start(loop, &d->timer, loop_now(loop));
    }
    return d;
}

struct discovery *discovery_start(struct env *env, struct loop *loop, const struct config *config,
                                  discovery_done_fn *done, void *ctx)
{
    return start(env, loop, config, false, done, ctx);
}

struct discovery *discovery_request(struct env *env, struct loop *loop, const struct config *config,
                                    discovery_done_fn *done, void *ctx)
{
    return start(env, loop, config, true, done, ctx);
}

bool discovery_is_full(const struct discovery *discovery)
{
    return discovery->is_full;
}

void discovery_free(struct discovery **discovery)
{
    struct discovery *d = *discovery;
    if (d == NULL) {
        return;
    }
    timer_stop(d->loop, &d->timer);
    client2_cancel(&d->call);
    client2_free(&d->client);
    http_client_free(&d->http);
    tls_destroy(&d->tls);
    arena_fini(&d->round_arena);
    arena_fini(&d->arena);
    mem_free(d);
    *discovery = NULL;
}
