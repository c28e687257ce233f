/* bootstrap.h describes the protocol. Each round has a client of its own, so that names are resolved again and
 * no reconnection backoff delays a host that has just appeared. */
#include "bootstrap/bootstrap.h"

#include "base/mem.h"
#include "base/planted.h"
#include "bootstrap/ids.h"
#include "bootstrap/join_match.h"
#include "bootstrap/join_record.h"
#include "bootstrap/peer_members.h"
#include "bootstrap/restore_match.h"
#include "bootstrap/tls_settings.h"
#include "codec/proto/pb.h"
#include "config/cert_auth.h"
#include "config/join.h"
#include "net/client/http_fetch.h"
#include "raft/types.h"
#include "state/membership/member.h"

#include "etcdc.pb-c.h"

#include <inttypes.h>

#define SERVICE "etcdcpb.Bootstrap"
#define METHOD "Poll"
/* A host that takes longer counts as silent in this round. That allows for a DNS look-up and a TLS handshake on
 * a slow link. */
#define RESPONSE_NS (5 * NS_PER_SEC)
#define RESPONSE_LEN_MAX ((size_t)1 << 20)
#define PAUSE_MIN_NS (100 * NS_PER_MS)
#define PAUSE_MAX_NS NS_PER_SEC
#define LOG_REPEAT_NS (30 * NS_PER_SEC)

/* The request to one endpoint of --join. */
struct host_poll {
    struct bootstrap *bootstrap;
    const char *endpoint;
    struct client_call call;
    bool is_over;
    bool is_member;                        /* The host serves the client API. */
    const Etcdcpb__PollResponse *response; /* NULL unless the host is waiting to bootstrap */
    struct member member;                  /* decoded from `response` */
    const char *error;
};

/* The request for the member list to one peer URL of the plan. */
struct peer_poll {
    struct bootstrap *bootstrap;
    const char *url;
    struct http_fetch *fetch;
    struct joined cluster; /* Its `members` is NULL without a valid, non-empty list. */
    const char *error;
};

struct bootstrap {
    struct env *env;
    struct loop *loop;
    const struct config *config;
    struct log log;
    struct client_options client_options;
    struct joined plan; /* Without a plan, the cluster ID is 0 and this host is the only member. */
    struct tls *tls_for_clients;
    struct tls *tls_to_peers;
    struct http_server *server;
    struct http_client *peer_client;
    struct timer timer; /* It begins a round, or ends the one in progress. */
    mono_ns pause_ns;
    struct errbuf logged; /* the last logged reason for waiting */
    mono_ns logged_at;
    bootstrap_done_fn *done;
    void *ctx;
    /* These fields belong to the round in progress. */
    struct arena arena;
    struct client *client;
    struct host_poll *hosts;
    size_t host_count;
    struct peer_poll *peers;
    size_t peer_count;
    size_t pending;
};

static const struct member *own_entry(const struct bootstrap *bootstrap)
{
    return member_set_find(bootstrap->plan.members, bootstrap->plan.member_id);
}

/* A plan to restore differs from a plan to start empty, so hosts that disagree on that do neither. */
static uint64_t announced_plan(const struct bootstrap *bootstrap)
{
    uint64_t id = bootstrap->plan.cluster_id;
    return id != 0 && bootstrap->config->restore_from[0] != 0 ? ~id : id;
}

static char *join_list(const struct config *config, struct arena *arena)
{
    struct buf text = {0};
    for (size_t i = 0; i < config->join.count; i++) {
        buf_printf(&text, "%s%s", i == 0 ? "" : ",", config->join.items[i]);
    }
    char *copy = arena_printf(arena, "%s", buf_cstr(&text));
    buf_fini(&text);
    return copy;
}

/* ---- responding ------------------------------------------------------------------------------ */

static void bootstrap_on_poll(struct grpc_call *call, struct slice)
{
    const struct bootstrap *bootstrap = grpc_call_server_ctx(call);
    Etcdcpb__PollResponse *response =
        pb_new(grpc_call_arena(call), &etcdcpb__poll_response__descriptor);
    struct buf row = {0};
    member_encode_row(own_entry(bootstrap), &row);
    response->member = pb_binary(buf_slice(&row));
    response->plan = announced_plan(bootstrap);
    response->token = join_match_token(bootstrap->config);
    response->endpoints = join_list(bootstrap->config, grpc_call_arena(call));
    restore_match_describe(bootstrap->config, bootstrap->env->disk, grpc_call_arena(call),
                           response);
    grpc_call_send_copy(call, pb_encode_arena(response, grpc_call_arena(call)));
    grpc_call_finish(call, GRPC_OK, NULL);
    buf_fini(&row);
}

static const struct grpc_handler poll_handler = {.message = bootstrap_on_poll};
static const struct grpc_method poll_method = {
    .name = METHOD, .kind = GRPC_UNARY, .handler = &poll_handler};
static const struct grpc_service poll_service = {
    .name = SERVICE, .methods = &poll_method, .method_count = 1};

static const char waiting_text[] = "etcdserver: waiting for the cluster to bootstrap";

static void bootstrap_on_http(struct http_request *request, void *)
{
    http_reply_error(request, 503, waiting_text);
}

/* An address may be listed both with and without TLS. */
static bool has_scheme_at(const struct url_list *urls, const struct url *url, const char *scheme)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcmp(urls->items[i].scheme, scheme) == 0 &&
            strcmp(urls->items[i].host, url->host) == 0) {
            return true;
        }
    }
    return false;
}

static FALLIBLE listen_for_polls(struct bootstrap *bootstrap, struct errbuf *why)
{
    const struct url_list *urls = &bootstrap->config->listen_client_urls;
    const struct listen_options socket = {.reuse_port = bootstrap->config->socket_reuse_port,
                                          .reuse_address = bootstrap->config->socket_reuse_address};
    const struct http_options options = {.on_request = bootstrap_on_http,
                                         .unavailable = waiting_text,
                                         .grpc_ctx = bootstrap,
                                         .log = &bootstrap->log};
    bootstrap->server = http_server_new(bootstrap->env, bootstrap->loop, &options);
    http_server_service(bootstrap->server, &poll_service);
    for (size_t i = 0; i < urls->count; i++) {
        const struct url *url = &urls->items[i];
        struct listener *listener = NULL;
        bool is_secure = strcmp(url->scheme, "https") == 0;
        if (!is_secure && (strcmp(url->scheme, "http") != 0 || has_scheme_at(urls, url, "https"))) {
            continue;
        }
        TRY(net_listen(bootstrap->env->net, url->hostname, url->port, &socket, NULL, NULL,
                       &listener, why));
        if (is_secure && has_scheme_at(urls, url, "http")) {
            listener = tls_mixed_listener(bootstrap->tls_for_clients, bootstrap->loop, listener);
        } else if (is_secure) {
            listener = tls_listener(bootstrap->tls_for_clients, listener);
        }
        http_server_take(bootstrap->server, listener);
    }
    return ERR_OK;
}

/* ---- polling --------------------------------------------------------------------------------- */

static void count_response(struct bootstrap *bootstrap)
{
    ASSERT(bootstrap->pending > 0);
    if (--bootstrap->pending == 0) {
        timer_start(bootstrap->loop, &bootstrap->timer, loop_now(bootstrap->loop));
    }
}

static void end_host_poll(struct host_poll *poll, const char *error)
{
    poll->is_over = true;
    poll->error = arena_printf(&poll->bootstrap->arena, "%s", error);
    count_response(poll->bootstrap);
}

static void on_host_response(struct client_call *call, const struct client_result *result,
                             struct slice reply)
{
    struct host_poll *poll = CONTAINER_OF(call, struct host_poll, call);
    struct arena *arena = &poll->bootstrap->arena;
    Etcdcpb__PollResponse *response = NULL;
    struct errbuf why = {""};
    if (poll->is_over) {
        return;
    }
    poll->is_member = result->status == GRPC_UNIMPLEMENTED;
    if (result->status != GRPC_OK) {
        end_host_poll(poll, result->error);
        return;
    }
    struct slice kept = slice_of(arena_dup(arena, reply.data, reply.len), reply.len);
    if (pb_decode(arena, &etcdcpb__poll_response__descriptor, kept, &response, &why) == ERR_OK &&
        member_decode_row(pb_bytes(response->member), &poll->member, &why) == ERR_OK) {
        poll->response = response;
    }
    end_host_poll(poll, why.text);
}

/* A call to an endpoint that refuses connections would wait until its deadline. */
static void on_host_connection(void *ctx, const char *endpoint, bool is_connected, const char *why)
{
    struct bootstrap *bootstrap = ctx;
    for (size_t i = 0; i < bootstrap->host_count && !is_connected; i++) {
        struct host_poll *poll = &bootstrap->hosts[i];
        if (!poll->is_over && strcmp(poll->endpoint, endpoint) == 0) {
            end_host_poll(poll, why);
        }
    }
}

static FALLIBLE poll_hosts(struct bootstrap *bootstrap, struct errbuf *why)
{
    TRY(client_new(bootstrap->env, bootstrap->loop, &bootstrap->client_options, &bootstrap->client,
                   why));
    size_t count = client_endpoint_count(bootstrap->client);
    bootstrap->hosts = arena_zalloc(&bootstrap->arena, count * sizeof(*bootstrap->hosts));
    bootstrap->host_count = count;
    bootstrap->pending += count;
    for (size_t i = 0; i < count; i++) {
        struct host_poll *poll = &bootstrap->hosts[i];
        poll->bootstrap = bootstrap;
        poll->endpoint = client_endpoint_text(bootstrap->client, i);
        poll->call = (struct client_call){
            .path = BOOTSTRAP_POLL_PATH,
            .deadline = loop_now(bootstrap->loop) + RESPONSE_NS,
            .remote = client_endpoint(bootstrap->client, slice_str(poll->endpoint)),
            .done = on_host_response,
        };
        client_call_start(bootstrap->client, &poll->call);
    }
    return ERR_OK;
}

static void on_peer_response(struct http_fetch *fetch, const struct http_fetch_response *response,
                             void *ctx)
{
    struct peer_poll *poll = ctx;
    struct arena *arena = &poll->bootstrap->arena;
    poll->fetch = NULL;
    poll->error =
        arena_printf(arena, "%s", response->err == ERR_OK ? "no member list" : response->why);
    poll->cluster.members = peer_members_read(fetch, response, arena, &poll->cluster.cluster_id);
    count_response(poll->bootstrap);
}

static void poll_peers(struct bootstrap *bootstrap)
{
    const struct member_set *members = bootstrap->plan.members;
    size_t count = 0;
    for (size_t i = 0; i < member_set_count(members); i++) {
        count += member_set_at(members, i)->peer_urls.count;
    }
    bootstrap->peers = arena_zalloc(&bootstrap->arena, count * sizeof(*bootstrap->peers));
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        for (size_t k = 0; k < member->peer_urls.count && member != own_entry(bootstrap); k++) {
            struct peer_poll *poll = &bootstrap->peers[bootstrap->peer_count++];
            poll->bootstrap = bootstrap;
            poll->url = arena_printf(&bootstrap->arena, "%s", member->peer_urls.urls[k]);
            const struct http_fetch_options options = {.url = poll->url,
                                                       .method = "GET",
                                                       .target = "/members",
                                                       .response_max = RESPONSE_LEN_MAX,
                                                       .total_ns = RESPONSE_NS,
                                                       .done = on_peer_response,
                                                       .ctx = poll};
            poll->fetch = http_fetch_start(bootstrap->peer_client, &options);
            bootstrap->pending++;
        }
    }
}

/* No response to this round arrives afterwards. */
static void clear_round(struct bootstrap *bootstrap)
{
    client_free(&bootstrap->client);
    for (size_t i = 0; i < bootstrap->host_count; i++) {
        member_fini(&bootstrap->hosts[i].member);
    }
    for (size_t i = 0; i < bootstrap->peer_count; i++) {
        http_fetch_cancel(&bootstrap->peers[i].fetch);
        member_set_free(&bootstrap->peers[i].cluster.members);
    }
    bootstrap->host_count = bootstrap->peer_count = bootstrap->pending = 0;
    arena_reset(&bootstrap->arena);
}

/* ---- the result of a round ------------------------------------------------------------------- */

static uint64_t cluster_id_of(const struct member_set *members)
{
    uint64_t ids[RAFT_MEMBERS_MAX];
    size_t count = member_set_count(members);
    ASSERT(count <= RAFT_MEMBERS_MAX);
    for (size_t i = 0; i < count; i++) {
        ids[i] = member_set_at(members, i)->id;
    }
    return ids_cluster(ids, count);
}

static bool has_published_member(const struct member_set *members)
{
    for (size_t i = 0; i < member_set_count(members); i++) {
        if (member_set_at(members, i)->client_urls.count > 0) {
            return true;
        }
    }
    return false;
}

/* Takes the cluster that is waiting for this host's ID out of the round. Once any member has published, a
 * majority has the initial entries, and the leader sends them. Until then, this host's copy may be needed. */
static bool find_cluster_to_adopt(struct bootstrap *bootstrap, struct joined *out)
{
    struct joined *found = NULL;
    for (size_t i = 0; i < bootstrap->peer_count; i++) {
        struct joined *cluster = &bootstrap->peers[i].cluster;
        const struct member *self =
            cluster->members == NULL ? NULL
                                     : member_set_find(cluster->members, bootstrap->plan.member_id);
        if (self == NULL) {
            continue;
        }
        if (self->client_urls.count > 0) {
            return false; /* This disk is an image from before the first start. */
        }
        cluster->member_id = self->id;
        cluster->is_initial_member = !has_published_member(cluster->members);
        if (!cluster->is_initial_member || cluster_id_of(cluster->members) == cluster->cluster_id) {
            found = cluster;
        }
    }
    if (found != NULL) {
        *out = *found;
        found->members = NULL;
    }
    return found != NULL;
}

/* A host with a plan must see a member list before it abandons its ID: the cluster may need that vote. */
static FALLIBLE check_may_join(const struct bootstrap *bootstrap, struct errbuf *why)
{
    for (size_t i = 0; i < bootstrap->peer_count; i++) {
        const struct member_set *members = bootstrap->peers[i].cluster.members;
        if (members != NULL && has_published_member(members)) {
            return ERR_OK;
        }
    }
    if (bootstrap->peer_count == 0) {
        return ERR_OK;
    }
    return errf(
        why, ERR_AGAIN,
        "cannot join the existing cluster yet: its member at the peer URL %s does not respond: %s",
        bootstrap->peers[0].url, bootstrap->peers[0].error);
}

static const char *shared_peer_url(const struct member *a, const struct member *b)
{
    for (size_t i = 0; i < a->peer_urls.count; i++) {
        for (size_t k = 0; k < b->peer_urls.count; k++) {
            if (strcmp(a->peer_urls.urls[i], b->peer_urls.urls[k]) == 0) {
                return a->peer_urls.urls[i];
            }
        }
    }
    return NULL;
}

/* Adds a waiting host to `members`, unless it has responded at another endpoint already. */
static FALLIBLE add_host(const struct bootstrap *bootstrap, const struct host_poll *poll,
                         struct member_set *members, struct errbuf *why)
{
    for (const struct host_poll *other = bootstrap->hosts; other != poll; other++) {
        if (other->response == NULL) {
            continue;
        }
        const char *url = shared_peer_url(&other->member, &poll->member);
        if (slice_eq(pb_bytes(other->response->member), pb_bytes(poll->response->member))) {
            return ERR_OK;
        }
        if (other->response->token != poll->response->token && other->response->token != 0 &&
            poll->response->token != 0) {
            return errf(why, ERR_AGAIN,
                        "%s and %s have different values of --initial-cluster-token",
                        other->endpoint, poll->endpoint);
        }
        if (url != NULL) {
            return errf(why, ERR_AGAIN, "%s and %s have the same peer URL %s", other->endpoint,
                        poll->endpoint, url);
        }
        if (strcmp(other->member.name, poll->member.name) == 0) {
            return errf(why, ERR_AGAIN, "%s and %s have the same name %s: give each its own --name",
                        other->endpoint, poll->endpoint, poll->member.name);
        }
    }
    if (member_set_count(members) == RAFT_MEMBERS_MAX) {
        return errf(why, ERR_AGAIN, "cannot bootstrap the cluster: --join lists more than %d hosts",
                    RAFT_MEMBERS_MAX);
    }
    if (poll->member.id == RAFT_NONE || member_set_add(members, &poll->member) != ERR_OK) {
        return errf(
            why, ERR_AGAIN,
            "cannot bootstrap the cluster: the host %s reported an invalid or duplicate member ID",
            poll->endpoint);
    }
    return ERR_OK;
}

static FALLIBLE gather_hosts(const struct bootstrap *bootstrap, struct member_set *members,
                             struct errbuf *why)
{
    uint64_t size = config_bootstrap_size(bootstrap->config);
    for (size_t i = 0; i < bootstrap->host_count; i++) {
        const struct host_poll *poll = &bootstrap->hosts[i];
        if (poll->response != NULL) {
            TRY(add_host(bootstrap, poll, members, why));
        } else if (PLANTED(silence_is_empty)) {
            size--;
        } else {
            return errf(why, ERR_AGAIN,
                        "cannot bootstrap the cluster yet: the --join host %s has not confirmed "
                        "that it has no data: %s",
                        poll->endpoint, poll->error);
        }
    }
    if (member_set_find(members, bootstrap->plan.member_id) == NULL) {
        return errf(why, ERR_AGAIN,
                    "to bootstrap a new cluster, --join must list all of its hosts, but this host "
                    "is missing from the list");
    }
    if (member_set_count(members) < size) {
        return errf(why, ERR_AGAIN,
                    "cannot bootstrap the cluster: the URLs in --join lead to only %zu different "
                    "hosts, but %" PRIu64
                    " are required; check whether two of the URLs belong to the same host",
                    member_set_count(members), size);
    }
    return ERR_OK;
}

static FALLIBLE check_agreement(struct bootstrap *bootstrap, struct errbuf *why)
{
    Etcdcpb__PollResponse *own = pb_new(&bootstrap->arena, &etcdcpb__poll_response__descriptor);
    restore_match_describe(bootstrap->config, bootstrap->env->disk, &bootstrap->arena, own);
    for (size_t i = 0; i < bootstrap->host_count && !PLANTED(plan_unconfirmed); i++) {
        const struct host_poll *poll = &bootstrap->hosts[i];
        if (poll->response != NULL && poll->response->plan == ~announced_plan(bootstrap)) {
            return errf(
                why, ERR_AGAIN,
                "only one of %s and this host has --restore-from: give it to all hosts or to none",
                poll->endpoint);
        }
        if (poll->response != NULL && poll->response->plan != announced_plan(bootstrap)) {
            return errf(why, ERR_AGAIN,
                        "cannot bootstrap the cluster yet: waiting for %s to confirm the same "
                        "member list; check that its --join (%s) matches this host's",
                        poll->endpoint, poll->response->endpoints);
        }
        if (poll->response != NULL) {
            TRY(restore_match_check(own, poll->response, poll->endpoint, why));
        }
    }
    return ERR_OK;
}

static FALLIBLE check_is_restoring_host(const struct bootstrap *bootstrap, struct errbuf *why)
{
    const struct member *first = own_entry(bootstrap);
    for (size_t i = 0; i < member_set_count(bootstrap->plan.members); i++) {
        const struct member *member = member_set_at(bootstrap->plan.members, i);
        first = strcmp(member->name, first->name) < 0 ? member : first;
    }
    return first == own_entry(bootstrap)
               ? ERR_OK
               : errf(why, ERR_AGAIN, "waiting for %s to restore the cluster", first->name);
}

/* Takes `members`. */
static FALLIBLE change_plan(struct bootstrap *bootstrap, struct member_set *members,
                            struct errbuf *why)
{
    member_set_free(&bootstrap->plan.members);
    bootstrap->plan.members = members;
    bootstrap->plan.cluster_id = cluster_id_of(members);
    bootstrap->pause_ns = PAUSE_MIN_NS;
    TRY(join_record_save(bootstrap->config, bootstrap->env->disk, &bootstrap->plan, why));
    return errf(why, ERR_AGAIN,
                "about to bootstrap a new cluster; waiting for all hosts to confirm that their "
                "--join lists match");
}

/* `*out` stays zero if this host has to join. ERR_AGAIN: `why` has the reason for another round. */
static FALLIBLE judge_round(struct bootstrap *bootstrap, struct joined *out, struct errbuf *why)
{
    if (find_cluster_to_adopt(bootstrap, out)) {
        return ERR_OK;
    }
    for (size_t i = 0; i < bootstrap->host_count; i++) {
        if (bootstrap->hosts[i].is_member) {
            return check_may_join(bootstrap, why);
        }
    }
    struct member_set *members = member_set_new(0);
    enum err err = gather_hosts(bootstrap, members, why);
    /* Only now is it certain that there is no cluster to join. */
    err = err == ERR_OK ? config_check_new_cluster(bootstrap->config, why) : err;
    if (err == ERR_OK && cluster_id_of(members) != bootstrap->plan.cluster_id) {
        return change_plan(bootstrap, members, why);
    }
    err = err == ERR_OK ? check_agreement(bootstrap, why) : err;
    bool restores = bootstrap->config->restore_from[0] != 0;
    err = err == ERR_OK && restores ? check_is_restoring_host(bootstrap, why) : err;
    if (err != ERR_OK) {
        member_set_free(&members);
        return err;
    }
    *out = bootstrap->plan;
    out->members = members;
    out->is_initial_member = true;
    out->must_restore = restores;
    return ERR_OK;
}

static void wait_for_hosts(struct bootstrap *bootstrap, const struct errbuf *why)
{
    mono_ns now = loop_now(bootstrap->loop);
    if (strcmp(why->text, bootstrap->logged.text) != 0 ||
        now - bootstrap->logged_at >= LOG_REPEAT_NS) {
        LOG_WARN(
            &bootstrap->log,
            "waiting for the --join hosts to bootstrap a new cluster or report an existing one",
            log_error(why->text));
        bootstrap->logged = *why;
        bootstrap->logged_at = now;
    }
    timer_start(bootstrap->loop, &bootstrap->timer, now + bootstrap->pause_ns);
    bootstrap->pause_ns = MIN(2 * bootstrap->pause_ns, PAUSE_MAX_NS);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Keeps the recorded ID if it belongs to this name and these peer URLs, and otherwise draws one. */
static FALLIBLE load_identity(struct bootstrap *bootstrap, struct errbuf *why)
{
    const struct url_list *urls = &bootstrap->config->initial_advertise_peer_urls;
    struct joined *plan = &bootstrap->plan;
    TRY(join_record_load(bootstrap->config, bootstrap->env->disk, plan, why));
    const struct member *old = plan->members == NULL ? NULL : own_entry(bootstrap);
    struct member self = {.name = mem_strdup(bootstrap->config->name)};
    bool is_same = old != NULL && strcmp(old->name, self.name) == 0 &&
                   old->peer_urls.count == urls->count &&
                   member_set_count(plan->members) <= RAFT_MEMBERS_MAX;
    for (size_t i = 0; i < urls->count; i++) {
        member_urls_add(&self.peer_urls, slice_str(urls->items[i].text));
        is_same = is_same && strcmp(old->peer_urls.urls[i], urls->items[i].text) == 0;
    }
    enum err err = ERR_OK;
    if (!is_same) {
        /* Raft reserves 0 and the two highest IDs. */
        do {
            self.id = 1 + env_random_u64(bootstrap->env) % (UINT64_MAX - 2);
        } while (replica_id_matches(self.id));
        member_set_free(&plan->members);
        *plan = (struct joined){.member_id = self.id, .members = member_set_new(0)};
        err = member_set_add(plan->members, &self);
        ASSERT(err == ERR_OK);
        err = join_record_save(bootstrap->config, bootstrap->env->disk, plan, why);
    }
    member_fini(&self);
    return err;
}

/* Binding comes first, so that a second process started by mistake changes no file. */
static FALLIBLE open_host(struct bootstrap *bootstrap, struct errbuf *why)
{
    struct env *env = bootstrap->env;
    const struct config *config = bootstrap->config;
    TRY(tls_for_clients(env, bootstrap->loop, config, &bootstrap->log, &bootstrap->tls_for_clients,
                        why));
    TRY(tls_to_peers(env, bootstrap->loop, config, &bootstrap->log, &bootstrap->tls_to_peers, why));
    http_client_use_tls(bootstrap->peer_client, bootstrap->tls_to_peers);
    http_client_use_source(bootstrap->peer_client, config_local_address(config));
    TRY(listen_for_polls(bootstrap, why));
    return load_identity(bootstrap, why);
}

static FALLIBLE begin_round(struct bootstrap *bootstrap, struct errbuf *why)
{
    if (bootstrap->server == NULL) {
        TRY(open_host(bootstrap, why));
    }
    TRY(poll_hosts(bootstrap, why));
    poll_peers(bootstrap);
    return ERR_OK;
}

static void bootstrap_on_timer(struct timer *timer)
{
    struct bootstrap *bootstrap = CONTAINER_OF(timer, struct bootstrap, timer);
    struct joined joined = {0};
    struct errbuf why = {""};
    bool begins = bootstrap->client == NULL;
    enum err err = begins ? begin_round(bootstrap, &why) : judge_round(bootstrap, &joined, &why);
    if (begins && err == ERR_OK) {
        return;
    }
    clear_round(bootstrap);
    if (!begins && err == ERR_AGAIN) {
        wait_for_hosts(bootstrap, &why);
        return;
    }
    if (err != ERR_OK || joined.members != NULL) {
        /* From this instant on, the host must not confirm that it is empty. */
        http_server_free(&bootstrap->server);
    }
    bootstrap->done(bootstrap->ctx, joined.members == NULL ? NULL : &joined,
                    err == ERR_OK ? NULL : why.text);
}

struct bootstrap *bootstrap_start(struct env *env, struct loop *loop, const struct config *config,
                                  const struct client_options *client, bootstrap_done_fn *done,
                                  void *ctx)
{
    struct bootstrap *bootstrap = NEW(struct bootstrap);
    *bootstrap = (struct bootstrap){
        .env = env,
        .loop = loop,
        .config = config,
        .log = config_log(config),
        .client_options = {.is_inspector = true,
                           .endpoints = client->endpoints,
                           .endpoint_count = client->endpoint_count,
                           .tls = client->tls,
                           .reply_max = RESPONSE_LEN_MAX,
                           .on_connection = on_host_connection,
                           .connection_ctx = bootstrap},
        .peer_client = http_client_new(env, loop),
        .pause_ns = PAUSE_MIN_NS,
        .done = done,
        .ctx = ctx,
    };
    arena_init(&bootstrap->arena);
    timer_init(&bootstrap->timer, bootstrap_on_timer);
    timer_start(loop, &bootstrap->timer, loop_now(loop));
    return bootstrap;
}

void bootstrap_resume(struct bootstrap *bootstrap)
{
    ASSERT(bootstrap->server != NULL);
    ASSERT(bootstrap->client == NULL);
    timer_start(bootstrap->loop, &bootstrap->timer, loop_now(bootstrap->loop));
}

void bootstrap_free(struct bootstrap **bootstrap_ptr)
{
    struct bootstrap *bootstrap = *bootstrap_ptr;
    if (bootstrap == NULL) {
        return;
    }
    timer_stop(bootstrap->loop, &bootstrap->timer);
    clear_round(bootstrap);
    http_server_free(&bootstrap->server);
    http_client_free(&bootstrap->peer_client);
    tls_destroy(&bootstrap->tls_for_clients);
    tls_destroy(&bootstrap->tls_to_peers);
    member_set_free(&bootstrap->plan.members);
    arena_fini(&bootstrap->arena);
    mem_free(bootstrap);
    *bootstrap_ptr = NULL;
}
