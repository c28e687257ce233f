/* v3 discovery sends one request at a time:
 *
 *   size -> members -> register -> size -> members -> watch -> members -> watch ...
 *
 * The first two detect a full cluster before anything is written. The watch only triggers the next read.
 * If a request fails, discovery restarts at `size` after a backoff.
 *
 * Source: upstream's package v3discovery, including its keys, messages and backoff. */
#include "bootstrap/discovery_v3.h"

#include "base/mem.h"
#include "base/text/gotext.h"
#include "bootstrap/initial_cluster.h"
#include "client/client_rpc.h"
#include "client/watcher.h"
#include "codec/proto/pb.h"
#include "raft/types.h"

#include <inttypes.h>
#include <stdlib.h>

#define PREFIX "/_etcd/registry"
#define BACKOFF_SHIFT_MAX 8 /* The backoff doubles this many times, up to 256 s. */

enum step {
    STEP_SIZE,
    STEP_MEMBERS,
    STEP_REGISTER,
};

struct registration {
    struct slice key;
    struct slice urls; /* "name=http://..." */
    int64_t created;
};

struct discovery_v3 {
    struct loop *loop;
    struct log log;
    const struct config *config;
    struct arena arena;
    struct client *client;
    struct client_watcher *watcher;
    struct client_watch *watch;
    struct timer timer;
    const char *members_prefix; /* of the members' keys; ends with '/' */
    const char *own_key;        /* its last part is this member's id in hexadecimal */
    const char *own_urls;       /* the value of `own_key` */
    enum step step;
    bool is_registered;
    unsigned backoff_shift; /* The last backoff was 2^backoff_shift seconds. */
    uint64_t size;          /* of the cluster, from _config/size */
    /* An error for the timer to report. NULL: the timer starts the next request. */
    const char *start_error;
    discovery_done_fn *done;
    void *ctx;
};

static void start_step(struct discovery_v3 *d, enum step step);

/* ---- results --------------------------------------------------------------------------------- */

static void fail(struct discovery_v3 *d, const char *why)
{
    config_log_suspects(d->config, why); /* names the flags whose values appear in the error */
    LOG_ERROR(&d->log, "discovery failed to join cluster", log_str("cluster", ""), log_error(why));
    d->done(d->ctx, NULL);
}

/* Calls done() with the registrations, joined in the format of --initial-cluster. */
static void finish(struct discovery_v3 *d, const struct registration *members, size_t count)
{
    struct buf text = {0};
    struct url_map map;
    for (size_t i = 0; i < count; i++) {
        buf_append_str(&text, i > 0 ? "," : "");
        buf_append_slice(&text, members[i].urls);
    }
    const char *cluster = arena_strndup(&d->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    if (url_map_parse(&d->arena, slice_str(cluster), &map, NULL) != ERR_OK) {
        fail(d, "discovery: invalid peer URL");
        return;
    }
    LOG_INFO(&d->log, "discovery joined cluster successfully", log_str("cluster", cluster));
    d->done(d->ctx, cluster);
}

/* ---- members --------------------------------------------------------------------------------- */

/* Cuts white space off both ends: values of the discovery keys may have been written by hand. */
static struct slice trim(struct slice text)
{
    while (text.len > 0 && strchr(" \t\r\n\v\f", text.data[0]) != NULL) {
        text = slice_skip(text, 1);
    }
    while (text.len > 0 && strchr(" \t\r\n\v\f", text.data[text.len - 1]) != NULL) {
        text.len--;
    }
    return text;
}

static int by_creation(const void *a, const void *b)
{
    int64_t first = ((const struct registration *)a)->created;
    int64_t second = ((const struct registration *)b)->created;
    return THREE_WAY(first, second);
}

/* Reads the members in the order in which they have registered. */
static struct registration *
read_members(struct discovery_v3 *d, const Etcdserverpb__RangeResponse *reply, size_t *count_out)
{
    struct registration *members = arena_alloc(&d->arena, (reply->n_kvs + 1) * sizeof(*members));
    size_t count = 0;
    for (size_t i = 0; i < reply->n_kvs; i++) {
        const Mvccpb__KeyValue *kv = reply->kvs[i];
        struct slice urls = trim(pb_bytes(kv->value));
        if (urls.len == 0 || memchr(urls.data, '=', urls.len) == NULL) {
            LOG_WARN(&d->log, "invalid peer info returned from discovery service",
                     log_slice("memberKey", pb_bytes(kv->key)), log_slice("memberInfo", urls));
            continue;
        }
        members[count++] = (struct registration){
            .key = pb_bytes(kv->key), .urls = urls, .created = kv->create_revision};
    }
    qsort(members, count, sizeof(*members), by_creation);
    *count_out = count;
    return members;
}

static void on_watch_update(struct client_watch *, const struct client_watch_update *update,
                            void *ctx)
{
    struct discovery_v3 *d = ctx;
    if (update->response->n_events > 0 || update->is_end) {
        timer_start(d->loop, &d->timer,
                    loop_now(d->loop)); /* deferred, because the next step frees the watch */
    }
}

static void wait_for_more(struct discovery_v3 *d, size_t count, int64_t revision)
{
    struct client_watch_options options = {
        .key = slice_str(d->members_prefix),
        .range_end = client_prefix_end(&d->arena, slice_str(d->members_prefix)),
        .start_revision = revision + 1,
    };
    LOG_INFO(&d->log, "waiting for peers from discovery service",
             log_i64("clusterSize", (int64_t)d->size), log_i64("found-peers", (int64_t)count));
    d->watch = client_watch_start(d->watcher, &options, on_watch_update, d);
}

/* Chooses the next step from the registrations. Only the first `size` of them are admitted to the cluster. */
static void on_members(struct discovery_v3 *d, const Etcdserverpb__RangeResponse *reply)
{
    size_t count = 0;
    struct registration *members = read_members(d, reply, &count);
    size_t admitted_count = count < d->size ? count : (size_t)d->size;
    bool is_admitted = false;
    for (size_t i = 0; i < admitted_count; i++) {
        is_admitted = is_admitted || slice_eq_str(members[i].key, d->own_key);
    }
    if (!is_admitted && count >= d->size) {
        fail(d, "discovery: cluster is full");
    } else if (!d->is_registered) {
        start_step(d, STEP_REGISTER);
    } else if (count >= d->size) {
        finish(d, members, admitted_count);
    } else {
        wait_for_more(d, count, reply->header == NULL ? 0 : reply->header->revision);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

static void retry_later(struct discovery_v3 *d, const char *error)
{
    static const char *const steps[] = {
        [STEP_SIZE] = "cluster status check",
        [STEP_MEMBERS] = "cluster status check",
        [STEP_REGISTER] = "register member itself",
    };
    d->backoff_shift += d->backoff_shift < BACKOFF_SHIFT_MAX;
    int64_t backoff_ns = (int64_t)(NS_PER_SEC << d->backoff_shift);
    LOG_WARN(&d->log, "retry connecting to discovery service", log_str("reason", steps[d->step]),
             log_error(error), log_duration("backoff", backoff_ns));
    timer_start(d->loop, &d->timer, loop_now(d->loop) + (uint64_t)backoff_ns);
}

static void on_size(struct discovery_v3 *d, const Etcdserverpb__RangeResponse *reply)
{
    if (reply->n_kvs == 0) {
        fail(d, "discovery: size key not found");
    } else if (go_parse_uint(pb_bytes(reply->kvs[0]->value), 10, 64, &d->size, NULL) != ERR_OK ||
               d->size == 0 || d->size > RAFT_MEMBERS_MAX) {
        fail(d, "discovery: size key is bad");
    } else {
        start_step(d, STEP_MEMBERS);
    }
}

static void on_reply(void *ctx, const struct client_result *result, void *reply)
{
    struct discovery_v3 *d = ctx;
    if (result->status != GRPC_OK) {
        retry_later(d, result->error);
        return;
    }
    d->backoff_shift = 0;
    switch (d->step) {
    case STEP_SIZE:
        on_size(d, reply);
        return;
    case STEP_MEMBERS:
        on_members(d, reply);
        return;
    case STEP_REGISTER:
        LOG_INFO(&d->log, "register member itself successfully", log_str("memberKey", d->own_key),
                 log_str("memberInfo", d->own_urls));
        d->is_registered = true;
        start_step(d, STEP_SIZE);
        return;
    }
    UNREACHABLE();
}

static void start_step(struct discovery_v3 *d, enum step step)
{
    mono_ns deadline = loop_now(d->loop) + (uint64_t)d->config->discovery_request_timeout_ns;
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    d->step = step;
    if (step == STEP_REGISTER) {
        put.key = pb_binary(slice_str(d->own_key));
        put.value = pb_binary(slice_str(d->own_urls));
        client_rpc_start(d->client, METHOD_PUT, &put, deadline, on_reply, d);
        return;
    }
    range.key = pb_binary(slice_str(d->members_prefix));
    if (step == STEP_SIZE) {
        range.key = pb_binary(slice_str(
            arena_printf(&d->arena, PREFIX "/%s/_config/size", d->config->discovery_token)));
    } else {
        range.range_end = pb_binary(client_prefix_end(&d->arena, slice_str(d->members_prefix)));
    }
    client_rpc_start(d->client, METHOD_RANGE, &range, deadline, on_reply, d);
}

/* Reports a startup error, reads the members again after a watch event, or restarts after a backoff. */
static void on_timer(struct timer *timer)
{
    struct discovery_v3 *d = CONTAINER_OF(timer, struct discovery_v3, timer);
    if (d->start_error != NULL) {
        fail(d, d->start_error);
        return;
    }
    bool was_watching = d->watch != NULL;
    client_watch_free(&d->watch);
    start_step(d, was_watching ? STEP_MEMBERS : STEP_SIZE);
}

/* ---- start ----------------------------------------------------------------------------------- */

/* Derives this member's ID from its peer URLs and the discovery token. */
static FALLIBLE derive_own_registration(struct discovery_v3 *d, struct errbuf *why)
{
    const struct config *config = d->config;
    struct url_map_entry own = {.name = config->name, .urls = config->initial_advertise_peer_urls};
    struct url_map map = {.items = &own, .count = 1};
    struct initial_cluster initial_cluster = {0};
    TRY(initial_cluster_init(&initial_cluster, &map, config->discovery_token, config->name, why));
    d->members_prefix = arena_printf(&d->arena, PREFIX "/%s/members/", config->discovery_token);
    d->own_key = arena_printf(&d->arena, "%s%" PRIx64, d->members_prefix, initial_cluster.self);
    d->own_urls = url_map_text(&d->arena, &map);
    initial_cluster_fini(&initial_cluster);
    return ERR_OK;
}

/* --discovery-user is "user:password", unless --discovery-password is set. */
static void set_user(struct discovery_v3 *d, struct client_options *options)
{
    const char *user = d->config->discovery_user;
    const char *colon = strchr(user, ':');
    options->username = user;
    options->password = d->config->discovery_password;
    if (colon != NULL && options->password[0] == 0) {
        options->username = arena_strndup(&d->arena, user, (size_t)(colon - user));
        options->password = colon + 1;
    }
}

static struct client_options discovery_client_options(const struct config *config,
                                                      const struct log *log)
{
    return (struct client_options){
        .endpoints = config->discovery_endpoints.items,
        .endpoint_count = config->discovery_endpoints.count,
        .dial_timeout_ns = (uint64_t)config->discovery_dial_timeout_ns,
        .keepalive_ns = (uint64_t)config->discovery_keepalive_time_ns,
        .keepalive_timeout_ns = (uint64_t)config->discovery_keepalive_timeout_ns,
        .request_max = (size_t)config->discovery_max_request_bytes,
        .reply_max = (size_t)config->discovery_max_recv_bytes,
        .token = config->discovery_auth_token,
        /* As in clientv3, any TLS setting selects TLS for endpoints without a scheme. */
        .wants_tls = !config->discovery_insecure_transport ||
                     config->discovery_insecure_skip_tls_verify || config->discovery_cert[0] != 0 ||
                     config->discovery_cacert[0] != 0 || config->discovery_server_name[0] != 0,
        .tls = {.cert_file = config->discovery_cert,
                .key_file = config->discovery_key,
                .ca_file = config->discovery_cacert,
                .ca_flag = "--discovery-cacert",
                .needs_ca = config->is_check,
                .server_name = config->discovery_server_name,
                .trusts_any = config->discovery_insecure_skip_tls_verify},
        .log = log,
    };
}

FALLIBLE discovery_v3_check(struct env *env, struct loop *loop, const struct config *config,
                            struct errbuf *why)
{
    struct log log = config_log(config);
    struct client_options options = discovery_client_options(config, &log);
    return client_check_options(env, loop, &options, why);
}

static FALLIBLE open_client(struct discovery_v3 *d, struct env *env, struct errbuf *why)
{
    struct client_options options = discovery_client_options(d->config, &d->log);
    set_user(d, &options);
    TRY(client_new(env, d->loop, &options, &d->client, why));
    d->watcher = client_watcher_new(d->client, false);
    return ERR_OK;
}

struct discovery_v3 *discovery_v3_start(struct env *env, struct loop *loop,
                                        const struct config *config, discovery_done_fn *done,
                                        void *ctx)
{
    struct discovery_v3 *d = NEW(struct discovery_v3);
    struct errbuf why;
    d->loop = loop;
    d->config = config;
    d->log = config_log(config);
    d->done = done;
    d->ctx = ctx;
    arena_init(&d->arena);
    timer_init(&d->timer, on_timer);
    if (derive_own_registration(d, &why) == ERR_OK && open_client(d, env, &why) == ERR_OK) {
        start_step(d, STEP_SIZE);
    } else {
        d->start_error = arena_printf(&d->arena, "%s", why.text);
        timer_start(loop, &d->timer, loop_now(loop));
    }
    return d;
}

void discovery_v3_free(struct discovery_v3 **discovery)
{
    struct discovery_v3 *d = *discovery;
    if (d != NULL) {
        *discovery = NULL;
        timer_stop(d->loop, &d->timer);
        client_watch_free(&d->watch);
        client_watcher_free(&d->watcher);
        client_free(&d->client);
        arena_fini(&d->arena);
        mem_free(d);
    }
}
