/* join_match.h gives the rules and their reasons. join_match_check() applies them in this order:
 *
 * 1. All endpoints that responded must belong to the same cluster.
 * 2. If this host has a token, the cluster must confirm it, or at least not contradict it.
 * 3. Enough of the --join endpoints must belong to members of the cluster (check_endpoints()). */
#include "bootstrap/join_match.h"

#include "base/mem.h"
#include "base/planted.h"
#include "bootstrap/ids.h"
#include "client/endpoint.h"
#include "config/join.h"

#include <inttypes.h>

#define DEFAULT_TOKEN "etcd-cluster"
#define DEFAULT_PEER_URL "http://localhost:2380"

/* The arguments of one join_match_check(). */
struct match_input {
    struct arena arena;
    const struct config *config;
    const Etcdserverpb__MemberListResponse *list;
    const struct join_endpoint *endpoints;
    size_t count;
    Etcdcpb__JoinSettings own_settings;
    bool has_own_peer_url; /* A member in `list` has this host's peer URL. */
};

/* Returns "host:port", or the text itself if it is no endpoint. */
static const char *address_of(struct arena *arena, const char *text)
{
    struct endpoint endpoint;
    return endpoint_parse(arena, text, &endpoint, NULL) == ERR_OK
               ? arena_printf(arena, "%s:%s", endpoint.host, endpoint.port)
               : text;
}

/* Hashes the token as the ID of a member without URLs. */
uint64_t join_match_token(const struct config *config)
{
    const char *token = config->initial_cluster_token;
    return token[0] == 0 || strcmp(token, DEFAULT_TOKEN) == 0 ? 0 : ids_member(NULL, 0, token);
}

void join_match_settings(const struct config *config, Etcdcpb__JoinSettings *out)
{
    struct arena arena;
    arena_init(&arena);
    *out = (Etcdcpb__JoinSettings)ETCDCPB__JOIN_SETTINGS__INIT;
    out->token = join_match_token(config);
    out->cluster_size = config->cluster_size;
    for (size_t i = 0; i < config->join.count; i++) {
        const char *address = address_of(&arena, config->join.items[i]);
        /* Sum the hashes of the addresses, so that their order does not matter. ids_member() serves as the hash. */
        out->endpoints += endpoint_is_blank(address) ? 0 : ids_member(&address, 1, "");
    }
    arena_fini(&arena);
}

static bool has_peer_url(const Etcdserverpb__Member *member, const char *url)
{
    for (size_t i = 0; i < member->n_peerurls; i++) {
        if (strcmp(member->peerurls[i], url) == 0) {
            return true;
        }
    }
    return false;
}

const Etcdserverpb__Member *join_match_own_url(const struct config *config,
                                               const Etcdserverpb__MemberListResponse *list)
{
    const struct url_list *urls = &config->initial_advertise_peer_urls;
    for (size_t i = 0; i < list->n_members; i++) {
        for (size_t k = 0; k < urls->count; k++) {
            if (has_peer_url(list->members[i], urls->items[k].text)) {
                return list->members[i];
            }
        }
    }
    return NULL;
}

static const Etcdcpb__JoinSettings *settings_of(const struct join_endpoint *endpoint)
{
    return endpoint->report == NULL ? NULL : endpoint->report->join;
}

/* ---- the token ------------------------------------------------------------------------------- */

/* Returns true if some member's ID is the hash of `token` and its peer URLs. The default peer URL is tried too,
 * because the first member of a cluster that has grown often began with it. */
static bool has_id_derived_from(const Etcdserverpb__MemberListResponse *list, const char *token)
{
    static const char *const default_url = DEFAULT_PEER_URL;
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        const char *const *urls = (const char *const *)(const void *)member->peerurls;
        if (member->id == ids_member(urls, member->n_peerurls, token) ||
            member->id == ids_member(&default_url, 1, token)) {
            return true;
        }
    }
    return false;
}

/* Returns true if a member runs with this host's token, or has an ID that was derived from it. */
static bool is_token_confirmed(const struct match_input *input)
{
    if (input->own_settings.token == 0) {
        return false;
    }
    for (size_t i = 0; i < input->count; i++) {
        const Etcdcpb__JoinSettings *settings = settings_of(&input->endpoints[i]);
        if (settings != NULL && settings->token == input->own_settings.token) {
            return true;
        }
    }
    return has_id_derived_from(input->list, input->config->initial_cluster_token);
}

/* Returns true if the members are exactly the initial ones, in which case their IDs hash to the cluster ID. */
static bool has_only_initial_members(struct match_input *input)
{
    const Etcdserverpb__MemberListResponse *list = input->list;
    uint64_t *ids = arena_alloc(&input->arena, (list->n_members + 1) * sizeof(*ids));
    for (size_t i = 0; i < list->n_members; i++) {
        ids[i] = list->members[i]->id;
    }
    return ids_cluster(ids, list->n_members) == list->header->cluster_id;
}

/* Fails if the cluster contradicts this host's token: a member runs with another one, or the IDs come from another
 * one. They do if an ID comes from the default token, or if all initial IDs are present and none has matched. */
static FALLIBLE check_unconfirmed_token(struct match_input *input, struct errbuf *why)
{
    const char *token = input->config->initial_cluster_token;
    uint64_t cluster_id = input->list->header->cluster_id;
    for (size_t i = 0; i < input->count; i++) {
        const struct join_endpoint *endpoint = &input->endpoints[i];
        const Etcdcpb__JoinSettings *settings = settings_of(endpoint);
        if (settings != NULL && settings->token != 0) {
            return errf(why, ERR_INVALID,
                        "refusing to join cluster %" PRIx64 ": its member at %s runs with another "
                        "--initial-cluster-token than %s; correct --join or the token",
                        cluster_id, endpoint->text, token);
        }
    }
    if (!input->has_own_peer_url &&
        (has_id_derived_from(input->list, DEFAULT_TOKEN) || has_only_initial_members(input))) {
        return errf(why, ERR_INVALID,
                    "refusing to join cluster %" PRIx64 ": its member IDs were not derived from "
                    "--initial-cluster-token %s; correct --join, or omit the token if this is the "
                    "intended cluster",
                    cluster_id, token);
    }
    return ERR_OK;
}

/* ---- the list -------------------------------------------------------------------------------- */

/* Returns true if the endpoint leads to `member`: by the ID that it reported, or else by the peer URL of the empty
 * host there, or by the member's client URLs. */
static bool is_endpoint_of(struct arena *arena, const struct join_endpoint *endpoint,
                           const Etcdserverpb__Member *member)
{
    const struct member *host = endpoint->empty_host;
    if (endpoint->member_id != 0) {
        return endpoint->member_id == member->id;
    }
    for (size_t i = 0; host != NULL && i < host->peer_urls.count; i++) {
        if (has_peer_url(member, host->peer_urls.urls[i])) {
            return true;
        }
    }
    const char *address = address_of(arena, endpoint->text);
    for (size_t i = 0; i < member->n_clienturls; i++) {
        if (strcmp(address_of(arena, member->clienturls[i]), address) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns true if some --join endpoint leads to `member`. Empty hosts, which wait to bootstrap, count only on
 * request. */
static bool has_endpoint(struct match_input *input, const Etcdserverpb__Member *member,
                         bool counts_empty_hosts)
{
    for (size_t i = 0; i < input->count; i++) {
        const struct join_endpoint *endpoint = &input->endpoints[i];
        if ((counts_empty_hosts || endpoint->empty_host == NULL) &&
            is_endpoint_of(&input->arena, endpoint, member)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the endpoint leads to a listed member, or has responded as a member itself. */
static bool belongs_to_cluster(struct match_input *input, const struct join_endpoint *endpoint)
{
    for (size_t i = 0; i < input->list->n_members; i++) {
        if (is_endpoint_of(&input->arena, endpoint, input->list->members[i])) {
            return true;
        }
    }
    return endpoint->member_id != 0;
}

static bool has_unlisted_voter(struct match_input *input)
{
    for (size_t i = 0; i < input->list->n_members; i++) {
        const Etcdserverpb__Member *member = input->list->members[i];
        if (!member->islearner && !has_endpoint(input, member, true)) {
            return true;
        }
    }
    return false;
}

/* Returns true if some member has the same --join, or has no --join and the same --cluster-size. */
static bool has_same_settings(const struct match_input *input)
{
    for (size_t i = 0; i < input->count; i++) {
        const Etcdcpb__JoinSettings *settings = settings_of(&input->endpoints[i]);
        if (settings != NULL && (settings->endpoints == input->own_settings.endpoints ||
                                 (settings->endpoints == 0 && settings->cluster_size > 0 &&
                                  settings->cluster_size == input->own_settings.cluster_size))) {
            return true;
        }
    }
    return false;
}

static FALLIBLE check_endpoints(struct match_input *input, bool has_same_token, struct errbuf *why)
{
    const Etcdserverpb__MemberListResponse *list = input->list;
    bool are_all_voters_listed = !has_unlisted_voter(input);
    uint64_t bootstrap_size = config_bootstrap_size(input->config);
    size_t matched_endpoints = 0;
    size_t matched_members = 0;
    const char *unmatched_endpoint = "";
    /* Accept a cluster that expects this host, however small it is. */
    if ((has_same_token || has_same_settings(input)) &&
        (are_all_voters_listed || input->has_own_peer_url)) {
        return ERR_OK;
    }
    for (size_t i = 0; i < input->count; i++) {
        const struct join_endpoint *endpoint = &input->endpoints[i];
        bool is_empty = endpoint->empty_host != NULL;
        /* An empty host at a member's address counts only if --join covers all voters. */
        bool is_matched =
            (are_all_voters_listed || !is_empty) && belongs_to_cluster(input, endpoint);
        matched_endpoints += is_matched;
        unmatched_endpoint = is_matched ? unmatched_endpoint : endpoint->text;
        /* An empty host shows that --join is a list for a bootstrap, even if this host's flags allow none. */
        bootstrap_size = bootstrap_size == 0 && is_empty ? input->count : bootstrap_size;
    }
    for (size_t i = 0; i < list->n_members; i++) {
        matched_members += has_endpoint(input, list->members[i], are_all_voters_listed);
    }
    /* A list for a bootstrap needs all endpoints to match, or a quorum of the cluster size. Any other list needs to
     * cover all voters, or half of its endpoints to match. */
    if (bootstrap_size > 0
            ? matched_endpoints == input->count || matched_members > bootstrap_size / 2
            : are_all_voters_listed || 2 * matched_endpoints >= input->count) {
        return ERR_OK;
    }
    return errf(why, ERR_AGAIN,
                "refusing to join cluster %" PRIx64 ": only %zu of the %zu --join endpoints belong "
                "to it (%s does not), so it may be an unrelated cluster at a reused address; if "
                "it is the intended one, list only its members in --join",
                list->header->cluster_id, matched_endpoints, input->count, unmatched_endpoint);
}

FALLIBLE join_match_check(const struct config *config, const Etcdserverpb__MemberListResponse *list,
                          const struct join_endpoint *endpoints, size_t count, struct errbuf *why)
{
    ASSERT(list->header != NULL);
    for (size_t i = 0; i < count; i++) {
        if (endpoints[i].cluster_id != 0 && endpoints[i].cluster_id != list->header->cluster_id) {
            return errf(why, ERR_INVALID,
                        "the endpoints of --join belong to different clusters, %" PRIx64
                        " and %" PRIx64 " (%s): list the endpoints of only one",
                        list->header->cluster_id, endpoints[i].cluster_id, endpoints[i].text);
        }
    }
    struct match_input input = {.config = config,
                                .list = list,
                                .endpoints = endpoints,
                                .count = count,
                                .has_own_peer_url = join_match_own_url(config, list) != NULL};
    arena_init(&input.arena);
    join_match_settings(config, &input.own_settings);
    bool has_same_token = is_token_confirmed(&input);
    enum err err = ERR_OK;
    if (input.own_settings.token != 0 && !has_same_token && !PLANTED(join_ignores_token)) {
        err = check_unconfirmed_token(&input, why);
    }
    if (err == ERR_OK && !PLANTED(join_ignores_list)) {
        err = check_endpoints(&input, has_same_token, why);
    }
    arena_fini(&input.arena);
    return err;
}
