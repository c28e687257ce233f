#include "bootstrap/join_claim.h"

#include "base/mem.h"
#include "bootstrap/tls_settings.h"
#include "net/server/http.h"
#include "raft/types.h"

#include <inttypes.h>

/* An older request proves nothing, because the name may have moved since. A voter dials every 100 ms plus the
 * time for a DNS look-up and a TLS handshake. */
#define ATTEMPT_MAX_AGE_NS (3 * NS_PER_SEC)

/* The last stream request that member `from` addressed to member `to`, and that reached this host. */
struct stream_attempt {
    raft_id from;
    raft_id to;
    mono_ns received_at;
};

struct join_claim {
    struct loop *loop;
    struct log log;
    uint64_t cluster_id;
    struct tls *tls;
    struct http_server *server;
    struct stream_attempt attempts[RAFT_MEMBERS_MAX]; /* The oldest makes room for a new one. */
};

static bool read_id(const struct http_request *request, const char *name, uint64_t *out)
{
    struct slice text = SLICE_EMPTY;
    return http_header(request, name, &text) && slice_hex_to_u64(text, out) == ERR_OK;
}

/* Stores the attempt in the slot of the same pair of members, or else in the oldest slot. */
static void record_attempt(struct join_claim *claim, const struct stream_attempt *attempt)
{
    struct stream_attempt *slot = &claim->attempts[0];
    for (size_t i = 0; i < ARRAY_LEN(claim->attempts); i++) {
        struct stream_attempt *other = &claim->attempts[i];
        if (other->from == attempt->from && other->to == attempt->to) {
            slot = other;
            break;
        }
        slot = other->received_at < slot->received_at ? other : slot;
    }
    *slot = *attempt;
}

/* Records a stream request of this cluster, and rejects every request with 503. The status must not be 403 or 410,
 * which a member takes for its own removal. */
static void claim_on_request(struct http_request *request, void *ctx)
{
    struct join_claim *claim = ctx;
    struct stream_attempt attempt = {.received_at = loop_now(claim->loop)};
    uint64_t cluster_id = 0;
    if (slice_starts(http_path(request), SLICE("/raft/stream/")) &&
        read_id(request, "X-Etcd-Cluster-ID", &cluster_id) && cluster_id == claim->cluster_id &&
        read_id(request, "X-Server-From", &attempt.from) &&
        read_id(request, "X-Raft-To", &attempt.to)) {
        record_attempt(claim, &attempt);
    }
    http_reply_error(request, 503, "this host has no data, and is about to join the cluster");
}

static FALLIBLE listen_at(struct join_claim *claim, struct env *env, const struct config *config,
                          const struct url *url, struct errbuf *why)
{
    const struct listen_options options = {.reuse_port = config->socket_reuse_port,
                                           .reuse_address = config->socket_reuse_address};
    struct listener *listener = NULL;
    bool is_unix = strncmp(url->scheme, "unix", 4) == 0;
    bool is_secure = strcmp(url->scheme, is_unix ? "unixs" : "https") == 0;
    char *path =
        url->opaque[0] != '\0' ? mem_strdup(url->opaque) : mem_printf("%s%s", url->host, url->path);
    enum err err = net_listen(env->net, is_unix ? path : url->hostname,
                              is_unix ? "unix" : url->port, &options, NULL, NULL, &listener, why);
    mem_free(path);
    if (err == ERR_OK) {
        http_server_take(claim->server, is_secure ? tls_listener(claim->tls, listener) : listener);
    }
    return err;
}

FALLIBLE join_claim_open(struct env *env, struct loop *loop, const struct config *config,
                         uint64_t cluster_id, struct join_claim **out, struct errbuf *why)
{
    struct join_claim *claim = NEW(struct join_claim);
    const struct http_options options = {
        .on_request = claim_on_request, .ctx = claim, .log = &claim->log};
    claim->loop = loop;
    claim->log = config_log(config);
    claim->cluster_id = cluster_id;
    claim->server = http_server_new(env, loop, &options);
    enum err err = tls_for_peers(env, loop, config, &claim->log, &claim->tls, why);
    for (size_t i = 0; i < config->listen_peer_urls.count && err == ERR_OK; i++) {
        err = listen_at(claim, env, config, &config->listen_peer_urls.items[i], why);
    }
    if (err != ERR_OK) {
        join_claim_close(&claim);
        return err;
    }
    *out = claim;
    return ERR_OK;
}

void join_claim_close(struct join_claim **claim)
{
    if (*claim != NULL) {
        http_server_free(&(*claim)->server);
        tls_destroy(&(*claim)->tls);
        mem_free(*claim);
        *claim = NULL;
    }
}

static bool has_dialed_recently(const struct join_claim *claim, raft_id from, raft_id to)
{
    for (size_t i = 0; i < ARRAY_LEN(claim->attempts); i++) {
        const struct stream_attempt *attempt = &claim->attempts[i];
        if (from != RAFT_NONE && attempt->from == from && attempt->to == to) {
            return loop_now(claim->loop) - attempt->received_at <= ATTEMPT_MAX_AGE_NS;
        }
    }
    return false;
}

FALLIBLE join_claim_check(const struct join_claim *claim,
                          const Etcdserverpb__MemberListResponse *list,
                          const Etcdserverpb__Member *member, struct errbuf *why)
{
    size_t voters = 0;
    size_t other_voters = 0;
    size_t dialing_voters = 0;
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *voter = list->members[i];
        bool is_other = !voter->islearner && voter->id != member->id;
        voters += !voter->islearner;
        other_voters += is_other;
        dialing_voters += is_other && has_dialed_recently(claim, voter->id, member->id);
    }
    /* Require a quorum, or all other voters: in a cluster of two, the other one is no quorum. */
    if (dialing_voters > voters / 2 || (dialing_voters > 0 && dialing_voters == other_voters)) {
        return ERR_OK;
    }
    return errf(why, ERR_AGAIN,
                "member %" PRIx64 " (%.100s) has this host's peer URL, but only %zu of %zu voters "
                "reach this host when they connect to it; if another machine has replaced this "
                "one, keep this one stopped; otherwise check DNS and firewalls, or run `etcdctl "
                "member remove %" PRIx64 "`",
                member->id, member->name, dialing_voters, voters, member->id);
}
