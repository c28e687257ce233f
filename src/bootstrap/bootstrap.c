/* bootstrap.h describes the protocol. A plan is the member list with which this host intends to start the cluster. A
 * member has "published" once it has announced its client URLs through Raft, which shows that it has run.
 *
 * One timer alternates between the two halves of a round:
 *
 * 1. begin_round() sends a host poll (the Poll RPC) to each endpoint of --join, and a peer poll (GET /members) to
 *    each peer URL of the other members of the plan.
 * 2. When all have completed, decide_round() chooses one of the results in bootstrap.h. To wait means to back off,
 *    and then to begin another round.
 *
 * Each round has a client of its own, so that names are resolved again and no reconnection backoff delays a host
 * that has just appeared. */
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
#define RESPONSE_TIMEOUT_NS (5 * NS_PER_SEC)
#define RESPONSE_LEN_MAX ((size_t)1 << 20)
#define BACKOFF_MIN_NS (100 * NS_PER_MS)
#define BACKOFF_MAX_NS NS_PER_SEC
#define LOG_REPEAT_NS (30 * NS_PER_SEC)

/* The request to one endpoint of --join. */
struct host_poll {
    struct bootstrap *bootstrap;
    const char *endpoint;
    struct client_call call;
    bool is_done;
    bool is_cluster_member;                /* The host serves the client API. */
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
    mono_ns backoff_ns;
    struct errbuf logged; /* the last logged reason for waiting */
    mono_ns logged_at;
    bootstrap_done_fn *done;
    void *ctx;
    /* These fields belong to the round in progress. */
    struct arena arena;
    struct client *client; /* NULL between rounds */
    struct host_poll *hosts;
    size_t host_count;
    struct peer_poll *peers;
    size_t peer_count;
    size_t pending; /* polls of both kinds that have not completed */
};

static const struct member *own_entry(const struct bootstrap *bootstrap)
{
    return member_set_find(bootstrap->plan.members, bootstrap->plan.member_id);
}

/* Returns the value by which hosts compare their plans: the cluster ID, inverted with --restore-from, or 0 without a
 * plan. Hosts that disagree on whether to restore thus have different values, and start nothing. */
static uint64_t announced_plan_id(const struct bootstrap *bootstrap)
{
    uint64_t id = bootstrap->plan.cluster_id;
    return id != 0 && bootstrap->config->restore_from[0] != 0 ? ~id : id;
}

static char *format_join_endpoints(const struct config *config, struct arena *arena)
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
    response->plan = announced_plan_id(bootstrap);
    response->token = join_match_token(bootstrap->config);
    response->endpoints = format_join_endpoints(bootstrap->config, grpc_call_arena(call));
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

/* Returns true if `urls` has the address of `url` with this scheme. An address may be listed both with and without
 * TLS. */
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

/* Listens on the HTTP and HTTPS client URLs, with one listener for an address that has both. */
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

static void count_finished_poll(struct bootstrap *bootstrap)
{
    ASSERT(bootstrap->pending > 0);
    if (--bootstrap->pending == 0) {
        timer_start(bootstrap->loop, &bootstrap->timer, loop_now(bootstrap->loop));
    }
}

static void end_host_poll(struct host_poll *poll, const char *error)
{
    poll->is_done = true;
    poll->error = arena_printf(&poll->bootstrap->arena, "%s", error);
    count_finished_poll(poll->bootstrap);
}

static void on_host_response(struct client_call *call, const struct client_result *result,
                             struct slice reply)
{
    struct host_poll *poll = CONTAINER_OF(call, struct host_poll, call);
    struct arena *arena = &poll->bootstrap->arena;
    Etcdcpb__PollResponse *response = NULL;
    struct errbuf why = {""};
    if (poll->is_done) {
        return;
    }
    /* Only a waiting host implements the Poll RPC, so UNIMPLEMENTED comes from a running member. */
    poll->is_cluster_member = result->status == GRPC_UNIMPLEMENTED;
    if (result->status != GRPC_OK) {
        end_host_poll(poll, result->error);
        return;
    }
    struct slice reply_copy = slice_of(arena_dup(arena, reply.data, reply.len), reply.len);
    if (pb_decode(arena, &etcdcpb__poll_response__descriptor, reply_copy, &response, &why) ==
            ERR_OK &&
        member_decode_row(pb_bytes(response->member), &poll->member, &why) == ERR_OK) {
        poll->response = response;
    }
    end_host_poll(poll, why.text);
}

/* Ends the poll of an endpoint as soon as connecting fails, instead of waiting for the call's deadline. */
static void on_host_connection(void *ctx, const char *endpoint, bool is_connected, const char *why)
{
    struct bootstrap *bootstrap = ctx;
    for (size_t i = 0; i < bootstrap->host_count && !is_connected; i++) {
        struct host_poll *poll = &bootstrap->hosts[i];
        if (!poll->is_done && strcmp(poll->endpoint, endpoint) == 0) {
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
            .deadline = loop_now(bootstrap->loop) + RESPONSE_TIMEOUT_NS,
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
    count_finished_poll(poll->bootstrap);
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
                                                       .total_ns = RESPONSE_TIMEOUT_NS,
                                                       .done = on_peer_response,
                                                       .ctx = poll};
            poll->fetch = http_fetch_start(bootstrap->peer_client, &options);
            bootstrap->pending++;
        }
    }
}

/* Cancels the round's requests, and frees its responses. No response to it arrives afterwards. */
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

/* Looks for a member list that has this host's ID, not yet published, and moves it to *out. Returns false if there
 * is none, or if any list shows that the ID has published.
 *
 * If another member has published, a majority has the initial entries, and the leader will send them. Otherwise this
 * host writes them itself (is_initial_member), which requires the list to be the initial one: its IDs must hash to
 * the cluster ID. */
static bool take_cluster_to_adopt(struct bootstrap *bootstrap, struct joined *out)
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

/* Succeeds if this host may abandon its ID and join as a new member. A host with a plan must first see a member list
 * in which someone has published, because the cluster may still need the vote of that ID. */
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

/* Adds a waiting host to `members`, unless it has responded at another endpoint already. Fails if it conflicts with
 * an earlier host. */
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

/* Fills `members` with the hosts of this round. Fails unless every endpoint is a waiting host, this host is among
 * them, and there are at least --cluster-size of them. */
static FALLIBLE collect_waiting_hosts(const struct bootstrap *bootstrap, struct member_set *members,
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

/* Succeeds if every host has announced this host's plan, and requests the same restore. */
static FALLIBLE check_agreement(struct bootstrap *bootstrap, struct errbuf *why)
{
    Etcdcpb__PollResponse *own = pb_new(&bootstrap->arena, &etcdcpb__poll_response__descriptor);
    restore_match_describe(bootstrap->config, bootstrap->env->disk, &bootstrap->arena, own);
    for (size_t i = 0; i < bootstrap->host_count && !PLANTED(plan_unconfirmed); i++) {
        const struct host_poll *poll = &bootstrap->hosts[i];
        if (poll->response != NULL && poll->response->plan == ~announced_plan_id(bootstrap)) {
            return errf(
                why, ERR_AGAIN,
                "only one of %s and this host has --restore-from: give it to all hosts or to none",
                poll->endpoint);
        }
        if (poll->response != NULL && poll->response->plan != announced_plan_id(bootstrap)) {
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

/* Succeeds if this host's name sorts first in the plan. Only that host performs --restore-from. */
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

/* Makes `members`, which it takes, the new plan, and stores it. Returns ERR_AGAIN on success, because the plan has
 * to be confirmed in another round. */
static FALLIBLE change_plan(struct bootstrap *bootstrap, struct member_set *members,
                            struct errbuf *why)
{
    member_set_free(&bootstrap->plan.members);
    bootstrap->plan.members = members;
    bootstrap->plan.cluster_id = cluster_id_of(members);
    bootstrap->backoff_ns = BACKOFF_MIN_NS;
    TRY(join_record_save(bootstrap->config, bootstrap->env->disk, &bootstrap->plan, why));
    return errf(why, ERR_AGAIN,
                "about to bootstrap a new cluster; waiting for all hosts to confirm that their "
                "--join lists match");
}

/* Evaluates a completed round. The results of bootstrap.h are returned as:
 *
 *   adopt, decide   ERR_OK, and *out is the cluster to start
 *   join            ERR_OK, and *out stays zero
 *   plan, wait      ERR_AGAIN, and `why` has the reason for another round */
static FALLIBLE decide_round(struct bootstrap *bootstrap, struct joined *out, struct errbuf *why)
{
    if (take_cluster_to_adopt(bootstrap, out)) {
        return ERR_OK;
    }
    for (size_t i = 0; i < bootstrap->host_count; i++) {
        if (bootstrap->hosts[i].is_cluster_member) {
            return check_may_join(bootstrap, why);
        }
    }
    struct member_set *members = member_set_new(0);
    enum err err = collect_waiting_hosts(bootstrap, members, why);
    /* Check the flags for a new cluster only now that there is certainly none to join. */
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

static void log_and_back_off(struct bootstrap *bootstrap, const struct errbuf *why)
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
    timer_start(bootstrap->loop, &bootstrap->timer, now + bootstrap->backoff_ns);
    bootstrap->backoff_ns = MIN(2 * bootstrap->backoff_ns, BACKOFF_MAX_NS);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Loads the recorded ID and plan if they belong to this name and these peer URLs. Otherwise it chooses a random ID,
 * and stores it without a plan. */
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
        /* Avoid 0 and the two highest IDs, which Raft reserves, and the IDs that denote read replicas. */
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

/* Sets up TLS, listens, and loads this host's ID. Binding precedes the loading, so that a second process started by
 * mistake changes no file. */
static FALLIBLE listen_and_load_identity(struct bootstrap *bootstrap, struct errbuf *why)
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
        TRY(listen_and_load_identity(bootstrap, why));
    }
    TRY(poll_hosts(bootstrap, why));
    poll_peers(bootstrap);
    return ERR_OK;
}

/* Begins a round, or evaluates the completed one, and then backs off or calls done(). */
static void bootstrap_on_timer(struct timer *timer)
{
    struct bootstrap *bootstrap = CONTAINER_OF(timer, struct bootstrap, timer);
    struct joined joined = {0};
    struct errbuf why = {""};
    bool is_round_start = bootstrap->client == NULL;
    enum err err =
        is_round_start ? begin_round(bootstrap, &why) : decide_round(bootstrap, &joined, &why);
    if (is_round_start && err == ERR_OK) {
        return;
    }
    clear_round(bootstrap);
    if (!is_round_start && err == ERR_AGAIN) {
        log_and_back_off(bootstrap, &why);
        return;
    }
    if (err != ERR_OK || joined.members != NULL) {
        /* Stop responding to polls: from now on, this host must not confirm that it has no data. */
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
        .client_options = {.is_inspector = true, /* also polls members that are not ready */
                           .endpoints = client->endpoints,
                           .endpoint_count = client->endpoint_count,
                           .tls = client->tls,
                           .reply_max = RESPONSE_LEN_MAX,
                           .on_connection = on_host_connection,
                           .connection_ctx = bootstrap},
        .peer_client = http_client_new(env, loop),
        .backoff_ns = BACKOFF_MIN_NS,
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
