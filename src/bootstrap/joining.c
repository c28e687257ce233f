/* Fetches GET /members from another member and matches the list with --initial-cluster, which yields this member's
 * ID. Then it checks the cluster version with GET /version.
 *
 * Source: upstream's bootstrapExistingClusterNoWAL. The other members are queried one at a time, in the order of
 * their URLs. Upstream trusts the first response. Here the next member is tried if a list does not match
 * --initial-cluster, because a member that has just joined may still be replaying older membership changes. */
#include "bootstrap/joining.h"

#include "base/mem.h"
#include "base/version.h"
#include "bootstrap/tls_settings.h"
#include "codec/json/json.h"
#include "config/same_urls.h"
#include "net/client/http_fetch.h"
#include "raft/types.h"
#include "state/membership/member.h"
#include "storage/wal/wal.h"

#include <stdlib.h>

#define RESPONSE_TIMEOUT_NS (10 * NS_PER_SEC)
#define RESPONSE_LEN_MAX ((size_t)1 << 20)
#define NO_CLUSTER_INFO                                                                            \
    "cannot fetch cluster info from peer urls: could not retrieve cluster information from the "   \
    "given URLs"

struct joining {
    struct loop *loop;
    struct log log;
    const struct config *config;
    struct arena arena;
    struct url_map map; /* --initial-cluster */
    const char **urls;  /* of the others, sorted */
    size_t url_count;
    size_t next_url; /* index into `urls` */
    struct http_client *client;
    struct tls *tls;
    struct http_fetch *fetch;
    struct joined joined; /* from the accepted list; has members only while /version is requested */
    struct same_urls url_comparer; /* compares URLs by their resolved addresses */
    /* Why the flags or the first member list were rejected; "": no error. */
    struct errbuf first_error;
    struct timer timer; /* reports a failure from the loop */
    joining_done_fn *done;
    void *ctx;
};

FALLIBLE joining_is_due(const struct config *config, struct disk *disk, bool *out,
                        struct errbuf *why)
{
    bool has_wal = false;
    *out = false;
    if (strcmp(config->initial_cluster_state, "existing") != 0) {
        return ERR_OK;
    }
    TRY(wal_exists(disk, config_wal_dir(config), &has_wal, why));
    if (!has_wal && config->discovery[0] != 0) {
        return errf(why, ERR_INVALID,
                    "discovery URL should not be set when joining existing initial cluster");
    }
    *out = !has_wal;
    return ERR_OK;
}

FALLIBLE joining_read_members(const struct config *config, const struct resolver *resolver,
                              struct url_map *out, struct errbuf *why)
{
    TRY(config_bootstrap(config, resolver, out, why));
    if (out->count == 1) {
        return errf(
            why, ERR_INVALID,
            NO_CLUSTER_INFO
            "; --initial-cluster-state is existing, but --initial-cluster lists no other member");
    }
    return ERR_OK;
}

/* ---- responses ------------------------------------------------------------------------------ */

/* Parses one entry of the member list into `out`, which the caller releases. */
static FALLIBLE read_member(struct joining *joining, const struct json *row, struct url_list *urls,
                            struct member *out, struct errbuf *why)
{
    const struct json *texts = json_get(row, "peerURLs");
    struct buf text = {0};
    TRY(json_to_u64(json_get(row, "id"), &out->id));
    if (texts != NULL && texts->kind == JSON_ARRAY) {
        for (const struct json *url = texts->children.first; url != NULL; url = url->next) {
            buf_append_str(&text, text.len == 0 ? "" : ",");
            buf_append_slice(&text, json_string_or(url, SLICE_EMPTY));
        }
    }
    enum err err = url_list_parse(&joining->arena, buf_slice(&text), urls, why);
    buf_fini(&text);
    for (size_t i = 0; err == ERR_OK && i < urls->count; i++) {
        member_urls_add(&out->peer_urls, slice_str(urls->items[i].text));
    }
    return err;
}

/* Finds the unmatched entry of --initial-cluster that has these URLs, and marks it as matched. Returns NULL, with
 * the last difference in *reason, if there is none. URLs are compared as text before they are resolved, so that one
 * unresolvable name does not keep the other members from matching. */
static const struct url_map_entry *claim_matching_entry(struct joining *joining,
                                                        const struct url_list *urls,
                                                        bool *is_matched, const char **reason)
{
    for (size_t i = 0; i < joining->map.count; i++) {
        if (!is_matched[i] && same_urls_equal_as_text(urls, &joining->map.items[i].urls)) {
            is_matched[i] = true;
            return &joining->map.items[i];
        }
    }
    for (size_t i = 0; i < joining->map.count; i++) {
        *reason = is_matched[i]
                      ? *reason
                      : same_urls_differ(&joining->url_comparer, urls, &joining->map.items[i].urls);
        if (!is_matched[i] && *reason == NULL) {
            is_matched[i] = true;
            return &joining->map.items[i];
        }
    }
    return NULL;
}

static bool has_too_many_learners(const struct joining *joining, const struct json *members)
{
    int64_t count = 0;
    for (const struct json *row = members->children.first; row != NULL; row = row->next) {
        uint64_t id = 0;
        bool is_replica = json_to_u64(json_get(row, "id"), &id) == ERR_OK && replica_id_matches(id);
        count += !is_replica && json_bool_or(json_get(row, "isLearner"), false);
    }
    return count > joining->config->max_learners;
}

/* --initial-cluster must name exactly the members of the cluster. */
/* Checks that --initial-cluster names exactly the listed members, and fills in joined->members and this member's ID. */
static FALLIBLE match_member_list(struct joining *joining, const struct json *members,
                                  struct joined *joined, struct errbuf *why)
{
    bool *is_matched = arena_alloc(&joining->arena, joining->map.count * sizeof(*is_matched));
    memset(is_matched, 0, joining->map.count * sizeof(*is_matched));
    if (members->children.count != joining->map.count || joining->map.count > RAFT_MEMBERS_MAX) {
        return errf(why, ERR_INVALID, "error validating peerURLs: member count is unequal");
    }
    for (const struct json *row = members->children.first; row != NULL; row = row->next) {
        const struct url_map_entry *entry = NULL;
        const char *reason = "the response contains no member list";
        struct member member = {0};
        struct url_list urls;
        struct errbuf parse_error = {""};
        enum err err = read_member(joining, row, &urls, &member, &parse_error);
        if (err == ERR_OK) {
            entry = claim_matching_entry(joining, &urls, is_matched, &reason);
            err = member_set_add(joined->members, &member);
        }
        if (entry != NULL && strcmp(entry->name, joining->config->name) == 0) {
            joined->member_id = member.id;
        }
        uint64_t id = member.id;
        member_fini(&member);
        if (err != ERR_OK || entry == NULL) {
            return errf(why, ERR_INVALID,
                        "error validating peerURLs: PeerURLs: no match found for existing member "
                        "%llx, last resolver error (%s)",
                        (unsigned long long)id,
                        parse_error.text[0] == 0 ? reason : parse_error.text);
        }
    }
    if (has_too_many_learners(joining, members)) {
        return errf(why, ERR_INVALID, "membership: too many learner members in cluster");
    }
    /* Every entry is matched, including this member's, but the response is untrusted and may contain the ID 0. */
    return joined->member_id != 0
               ? ERR_OK
               : errf(why, ERR_INVALID,
                      "the member list received from the cluster has no ID for this member");
}

static void query_next_member(struct joining *joining);

static void send_get(struct joining *joining, const char *url, const char *target,
                     http_fetch_done_fn *done)
{
    const struct http_fetch_options options = {
        .url = url,
        .method = "GET",
        .target = target,
        .response_max = RESPONSE_LEN_MAX,
        .total_ns = RESPONSE_TIMEOUT_NS,
        .done = done,
        .ctx = joining,
    };
    joining->fetch = http_fetch_start(joining->client, &options);
}

/* Returns true if the cluster version is higher than this member's. A failed request counts as compatible: the
 * Raft log contains the version too, and this member exits when it applies one that is too high. */
static bool is_cluster_too_new(struct joining *joining, const struct http_fetch_response *response)
{
    struct json *versions = NULL;
    struct version cluster;
    struct version own;
    enum err err = version_read(SLICE(CONFIG_ETCD_VERSION), &own);
    ASSERT(err == ERR_OK);
    return response->err == ERR_OK && response->status == 200 &&
           json_parse(&joining->arena, response->body, &versions, NULL) == ERR_OK &&
           version_read(json_string_or(json_get(versions, "etcdcluster"), SLICE_EMPTY), &cluster) ==
               ERR_OK &&
           version_cmp(cluster, own) > 0;
}

static void on_version(struct http_fetch *, const struct http_fetch_response *response, void *ctx)
{
    struct joining *joining = ctx;
    struct joined joined = joining->joined;
    joining->fetch = NULL;
    joining->joined.members = NULL;
    if (is_cluster_too_new(joining, response)) {
        member_set_free(&joined.members);
        joining->done(joining->ctx, NULL, "incompatible with current running cluster");
        return;
    }
    joining->done(joining->ctx, &joined, NULL);
}

static void on_member_list(struct http_fetch *fetch, const struct http_fetch_response *response,
                           void *ctx)
{
    struct joining *joining = ctx;
    struct json *members = NULL;
    struct slice cluster = SLICE_EMPTY;
    struct joined joined = {0};
    struct errbuf why = {""};
    joining->fetch = NULL;
    bool is_member_list = response->err == ERR_OK && response->status == 200 &&
                          http_fetch_field(fetch, "X-Etcd-Cluster-ID", &cluster) &&
                          slice_hex_to_u64(cluster, &joined.cluster_id) == ERR_OK &&
                          joined.cluster_id != 0 &&
                          json_parse(&joining->arena, response->body, &members, &why) == ERR_OK &&
                          members->kind == JSON_ARRAY && members->children.count > 0;
    if (!is_member_list) {
        errf(&why, ERR_INVALID, "%s",
             response->err == ERR_OK ? "the response contains no member list" : response->why);
    } else {
        joined.members = member_set_new(joined.cluster_id);
        if (match_member_list(joining, members, &joined, &why) == ERR_OK) {
            joining->joined = joined;
            send_get(joining, joining->urls[joining->next_url - 1], "/version", on_version);
            return;
        }
        member_set_free(&joined.members);
        joining->first_error = joining->first_error.text[0] == 0 ? why : joining->first_error;
    }
    LOG_WARN(&joining->log, "failed to get cluster response",
             log_str("address", joining->urls[joining->next_url - 1]), log_error(why.text));
    query_next_member(joining);
}

/* ---- requests ---------------------------------------------------------------------------------- */

static void report_failure(struct timer *timer)
{
    struct joining *joining = CONTAINER_OF(timer, struct joining, timer);
    joining->done(joining->ctx, NULL,
                  joining->first_error.text[0] != 0 ? joining->first_error.text : NO_CLUSTER_INFO);
}

static void query_next_member(struct joining *joining)
{
    if (joining->next_url == joining->url_count) {
        timer_start(joining->loop, &joining->timer, loop_now(joining->loop));
        return;
    }
    send_get(joining, joining->urls[joining->next_url++], "/members", on_member_list);
}

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Collects the peer URLs of the other members, sorted. */
static void collect_other_urls(struct joining *joining)
{
    size_t count = 0;
    for (size_t i = 0; i < joining->map.count; i++) {
        count += joining->map.items[i].urls.count;
    }
    joining->urls = arena_alloc(&joining->arena, (count + 1) * sizeof(*joining->urls));
    for (size_t i = 0; i < joining->map.count; i++) {
        const struct url_map_entry *entry = &joining->map.items[i];
        bool is_self = strcmp(entry->name, joining->config->name) == 0;
        for (size_t k = 0; k < entry->urls.count && !is_self; k++) {
            joining->urls[joining->url_count++] = entry->urls.items[k].text;
        }
    }
    qsort(joining->urls, joining->url_count, sizeof(*joining->urls), by_text);
}

struct joining *joining_start(struct env *env, struct loop *loop, const struct config *config,
                              joining_done_fn *done, void *ctx)
{
    struct joining *joining = NEW(struct joining);
    struct errbuf why;
    joining->loop = loop;
    joining->config = config;
    joining->log = config_log(config);
    joining->client = http_client_new(env, loop);
    http_client_use_source(joining->client, config_local_address(config));
    if (tls_to_peers(env, loop, config, &joining->log, &joining->tls, &why) == ERR_OK) {
        http_client_use_tls(joining->client, joining->tls);
    } else {
        LOG_WARN(&joining->log,
                 "cannot load the peer TLS configuration; contacting other members without TLS",
                 log_error(why.text));
    }
    joining->done = done;
    joining->ctx = ctx;
    arena_init(&joining->arena);
    timer_init(&joining->timer, report_failure);
    joining->url_comparer = (struct same_urls){.arena = &joining->arena,
                                               .resolver = env->resolver,
                                               .log = &joining->log,
                                               .retry_budget_s = SAME_URLS_RETRY_BUDGET_S};
    if (joining_read_members(config, env->resolver, &joining->map, &joining->first_error) ==
        ERR_OK) {
        collect_other_urls(joining);
    }
    query_next_member(joining);
    return joining;
}

void joining_free(struct joining **joining_ptr)
{
    struct joining *joining = *joining_ptr;
    if (joining == NULL) {
        return;
    }
    timer_stop(joining->loop, &joining->timer);
    http_fetch_cancel(&joining->fetch);
    member_set_free(&joining->joined.members);
    http_client_free(&joining->client);
    tls_destroy(&joining->tls);
    arena_fini(&joining->arena);
    mem_free(joining);
    *joining_ptr = NULL;
}
