/* recovery_peers_survey() works in three steps. A "contact" is one peer URL, and a "peer" is one member.
 *
 * 1. GET /members from each known peer URL, while a survey of the client URLs runs. Each new peer URL in a response
 *    becomes a contact too.
 * 2. Find the revision of each contact that has responded.
 * 3. Merge the contacts into one peer for each member ID. */
#include "programs/recovery/peers.h"

#include "bootstrap/join_contact.h"
#include "bootstrap/join_survey.h"
#include "bootstrap/peer_members.h"
#include "bootstrap/tls_settings.h"
#include "codec/json/json.h"
#include "programs/survey/survey.h"

/* A member that takes longer counts as unresponsive. That allows for a DNS look-up and a TLS handshake on a slow
 * link. */
#define RESPONSE_TIMEOUT_NS (5 * NS_PER_SEC)
/* A member reads its whole database for a hash. After this time, its revision stays unknown. */
#define HASH_TIMEOUT_NS (120 * NS_PER_SEC)
#define RESPONSE_LEN_MAX ((size_t)1 << 20)
/* Beyond this many peer URLs, the survey fails. That is eight for each member of the largest cluster. */
#define CONTACTS_MAX 512

/* The requests to one peer URL. */
struct contact {
    struct peer_survey *survey;
    struct recovery_peer peer; /* Its ID is 0 while only the settings name the URL. */
    struct member_set *members;
    struct http_fetch *fetch;
};

struct peer_survey {
    const struct config *config;
    struct recovery_peers *out;
    struct arena arena;
    struct tls *tls;
    struct http_client *http;
    struct surveyor *surveyor;
    struct survey *client_survey;
    const struct survey_result *result; /* of client_survey, once it is done */
    struct contact contacts[CONTACTS_MAX];
    size_t count;
    bool is_truncated; /* There were more than CONTACTS_MAX URLs. */
    size_t pending;    /* fetches in flight, plus 1 until client_survey is done */
};

static bool has_url(const struct member_urls *urls, const char *url)
{
    for (size_t i = 0; i < urls->count; i++) {
        if (strcmp(urls->urls[i], url) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_own_url(const struct config *config, const char *url)
{
    for (size_t i = 0; i < config->initial_advertise_peer_urls.count; i++) {
        if (strcmp(config->initial_advertise_peer_urls.items[i].text, url) == 0) {
            return true;
        }
    }
    return false;
}

static void start_fetch(struct contact *contact, struct http_fetch_options options)
{
    options.url = contact->peer.url;
    options.method = "GET";
    options.response_max = RESPONSE_LEN_MAX;
    options.ignores_redirects = true;
    options.ctx = contact;
    contact->fetch = http_fetch_start(contact->survey->http, &options);
    contact->survey->pending++;
}

/* ---- member lists ---------------------------------------------------------------------------- */

static void add_member_contacts(struct peer_survey *survey, const struct member_set *members);

static void set_contact_member(struct contact *contact, const struct member *member)
{
    contact->peer.id = member->id;
    contact->peer.name = arena_printf(&contact->survey->arena, "%s", member->name);
    contact->peer.is_replica = member_is_replica(member);
}

static void contact_on_members(struct http_fetch *fetch, const struct http_fetch_response *response,
                               void *ctx)
{
    struct contact *contact = ctx;
    struct peer_survey *survey = contact->survey;
    struct recovery_peer *peer = &contact->peer;
    contact->fetch = NULL;
    survey->pending--;
    contact->members = peer_members_read(fetch, response, &survey->arena, &peer->cluster_id);
    /* The error is cleared below if the returned list has a member with this URL. */
    peer->error =
        arena_printf(&survey->arena, "%s",
                     response->err == ERR_OK ? "the server there is not a member" : response->why);
    if (contact->members == NULL) {
        return;
    }
    for (size_t i = 0; i < member_set_count(contact->members); i++) {
        const struct member *member = member_set_at(contact->members, i);
        if (has_url(&member->peer_urls, peer->url)) {
            set_contact_member(contact, member);
            peer->members = contact->members;
            peer->error = NULL;
        }
    }
    add_member_contacts(survey, contact->members);
}

/* Adds a contact and requests its member list, unless the URL has one already. `member` is the member that the URL
 * belongs to, or NULL if that is unknown. */
static void add_contact(struct peer_survey *survey, const char *url, const struct member *member)
{
    struct contact *contact = survey->contacts;
    while (contact != survey->contacts + survey->count && strcmp(contact->peer.url, url) != 0) {
        contact++;
    }
    if (contact == survey->contacts + CONTACTS_MAX) {
        survey->is_truncated = true;
        return;
    }
    if (contact == survey->contacts + survey->count) {
        survey->count++;
        contact->survey = survey;
        contact->peer.url = arena_printf(&survey->arena, "%s", url);
        contact->peer.is_own = is_own_url(survey->config, url);
        start_fetch(contact, (struct http_fetch_options){.target = "/members",
                                                         .total_ns = RESPONSE_TIMEOUT_NS,
                                                         .done = contact_on_members});
    }
    if (member != NULL && contact->peer.id == 0) {
        set_contact_member(contact, member);
    }
}

static void add_member_contacts(struct peer_survey *survey, const struct member_set *members)
{
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        for (size_t k = 0; k < member->peer_urls.count; k++) {
            add_contact(survey, member->peer_urls.urls[k], member);
        }
    }
}

/* A member with data ignores --initial-cluster, so an invalid one is not an error here. */
static void add_initial_cluster(struct peer_survey *survey)
{
    struct url_map map;
    if (survey->config->initial_cluster[0] == 0 ||
        url_map_parse(&survey->arena, slice_str(survey->config->initial_cluster), &map, NULL) !=
            ERR_OK) {
        return;
    }
    for (size_t i = 0; i < map.count; i++) {
        for (size_t k = 0; k < map.items[i].urls.count; k++) {
            add_contact(survey, map.items[i].urls.items[k].text, NULL);
        }
    }
}

/* ---- the client URLs ------------------------------------------------------------------------- */

static void peers_on_survey(void *ctx, const struct survey_result *result)
{
    struct peer_survey *survey = ctx;
    survey->pending--;
    survey->result = result;
    for (size_t i = 0; i < result->health.count; i++) {
        const struct health_member *row = &result->health.members[i];
        for (size_t k = 0; k < row->member->n_peerurls; k++) {
            add_contact(survey, row->member->peerurls[k], NULL);
        }
        if (row->state == HEALTH_MEMBER_OK && row->probe != NULL) {
            survey->out->leader_witness = row->probe->endpoint;
        }
    }
}

/* Starts a survey of the --join endpoints and of the first client URL of each known member, if there are any. */
static FALLIBLE start_client_survey(struct peer_survey *survey, struct env *env, struct loop *loop,
                                    const struct member_set *known, struct errbuf *why)
{
    const struct config *config = survey->config;
    const char **endpoints = (const char **)arena_alloc(
        &survey->arena, (config->join.count + member_set_count(known) + 1) * sizeof(char *));
    const char *password = NULL;
    struct client_options options;
    size_t count = 0;
    for (; count < config->join.count; count++) {
        endpoints[count] = config->join.items[count];
    }
    for (size_t i = 0; i < member_set_count(known); i++) {
        const struct member_urls *urls = &member_set_at(known, i)->client_urls;
        if (urls->count > 0) {
            endpoints[count++] = arena_printf(&survey->arena, "%s", urls->urls[0]);
        }
    }
    if (count == 0) {
        return ERR_OK;
    }
    join_client_options(config, &options);
    options.endpoints = endpoints;
    options.endpoint_count = count;
    options.skips_bad_endpoints = true;
    options.tls.needs_ca = false;
    TRY(join_set_credentials(config, env->disk, &survey->arena, &password, &options, why));
    TRY(surveyor_new(env, loop, &options, &survey->surveyor, why));
    const struct survey_options request = {
        .timeout_ns = RESPONSE_TIMEOUT_NS, .done = peers_on_survey, .ctx = survey};
    survey->client_survey = survey_start(survey->surveyor, &request);
    survey->pending++;
    return ERR_OK;
}

/* ---- revisions ------------------------------------------------------------------------------- */

/* The revision stays 0 after any failure, and the caller reports it as unknown. */
static void contact_on_hash(struct http_fetch *, const struct http_fetch_response *response,
                            void *ctx)
{
    struct contact *contact = ctx;
    struct json *json = NULL;
    uint64_t revision = 0;
    contact->fetch = NULL;
    contact->survey->pending--;
    if (response->err == ERR_OK && response->status == 200 &&
        json_parse(&contact->survey->arena, response->body, &json, NULL) == ERR_OK &&
        json_to_u64(json_get(json_get(json, "header"), "revision"), &revision) == ERR_OK &&
        revision <= INT64_MAX) {
        contact->peer.revision = (int64_t)revision;
    }
}

/* Takes the member's revision from its status. That needs a login, so the fallback is the header of /members/hashkv. */
static void find_revision(struct contact *contact)
{
    const struct survey_result *result = contact->survey->result;
    for (size_t i = 0; result != NULL && i < result->health.count; i++) {
        const Etcdserverpb__StatusResponse *status = result->health.members[i].status;
        if (status != NULL && status->header->member_id == contact->peer.id &&
            status->header->cluster_id == contact->peer.cluster_id) {
            contact->peer.revision = status->header->revision;
            return;
        }
    }
    start_fetch(contact, (struct http_fetch_options){.target = "/members/hashkv",
                                                     .body = SLICE("{}"),
                                                     .total_ns = HASH_TIMEOUT_NS,
                                                     .done = contact_on_hash});
}

/* ---- the result ------------------------------------------------------------------------------ */

static bool is_responding(const struct peer_survey *survey, uint64_t cluster_id, member_id id)
{
    for (size_t i = 0; i < survey->count; i++) {
        const struct recovery_peer *peer = &survey->contacts[i].peer;
        if (peer->error == NULL && peer->cluster_id == cluster_id && peer->id == id) {
            return true;
        }
    }
    return false;
}

static bool has_quorum(const struct peer_survey *survey, const struct recovery_peer *peer)
{
    size_t voters = 0;
    size_t running = 0;
    for (size_t i = 0; i < member_set_count(peer->members); i++) {
        const struct member *member = member_set_at(peer->members, i);
        voters += !member->is_learner;
        running += !member->is_learner && is_responding(survey, peer->cluster_id, member->id);
    }
    return 2 * running > voters;
}

/* A member with several URLs is listed once, with a response if there was one. */
static void list_peers(struct peer_survey *survey)
{
    struct recovery_peers *out = survey->out;
    out->items = arena_alloc(&survey->arena, (survey->count + 1) * sizeof(*out->items));
    for (size_t i = 0; i < survey->count; i++) {
        struct recovery_peer peer = survey->contacts[i].peer;
        if (peer.id == 0) {
            continue;
        }
        peer.has_quorum = peer.error == NULL && has_quorum(survey, &peer);
        size_t index = 0;
        while (index < out->count && out->items[index].id != peer.id) {
            index++;
        }
        if (index == out->count) {
            out->items[out->count++] = peer;
            continue;
        }
        bool is_own = out->items[index].is_own || peer.is_own;
        out->items[index] = out->items[index].error == NULL ? out->items[index] : peer;
        out->items[index].is_own = is_own;
    }
}

static void await_responses(struct peer_survey *survey, struct loop *loop)
{
    while (survey->pending > 0) {
        loop_turn(loop, true);
    }
}

FALLIBLE recovery_peers_survey(struct env *env, struct loop *loop, const struct config *config,
                               const struct member_set *known, struct recovery_peers *out,
                               struct errbuf *why)
{
    struct peer_survey *survey = NEW(struct peer_survey);
    *out = (struct recovery_peers){.survey = survey};
    survey->config = config;
    survey->out = out;
    arena_init(&survey->arena);
    TRY(tls_to_peers(env, loop, config, NULL, &survey->tls, why));
    survey->http = http_client_new(env, loop);
    http_client_use_tls(survey->http, survey->tls);
    http_client_use_source(survey->http, config_local_address(config));
    loop_turn(loop, false); /* refresh the loop's clock, which is stale after a long copy */
    TRY(start_client_survey(survey, env, loop, known, why));
    add_member_contacts(survey, known);
    add_initial_cluster(survey);
    await_responses(survey, loop);
    if (survey->is_truncated) {
        return errf(why, ERR_TOO_LARGE, "the members have more than %d peer URLs", CONTACTS_MAX);
    }
    for (size_t i = 0; i < survey->count; i++) {
        if (survey->contacts[i].peer.error == NULL) {
            find_revision(&survey->contacts[i]);
        }
    }
    await_responses(survey, loop);
    list_peers(survey);
    return ERR_OK;
}

void recovery_peers_fini(struct recovery_peers *peers)
{
    struct peer_survey *survey = peers->survey;
    if (survey == NULL) {
        return;
    }
    for (size_t i = 0; i < survey->count; i++) {
        http_fetch_cancel(&survey->contacts[i].fetch);
        member_set_free(&survey->contacts[i].members);
    }
    survey_free(&survey->client_survey);
    surveyor_free(&survey->surveyor);
    http_client_free(&survey->http);
    tls_destroy(&survey->tls);
    arena_fini(&survey->arena);
    mem_free(survey);
    *peers = (struct recovery_peers){0};
}
