#include "programs/backup_service/probes.h"

#include "client/client_rpc.h"
#include "codec/proto/pb.h"
#include "net/client/http_fetch.h"

#include "rpc.pb-c.h"

#define V2_INTERVAL_NS (600 * NS_PER_SEC)
#define V2_RESPONSE_MAX ((size_t)64 << 10)
/* A restore may be twice as large as the cluster's data, plus this, before it is worth a snapshot. */
#define OVERSIZE_SLACK_BYTES ((uint64_t)1 << 20)

struct probes {
    struct backup *backup;
    uint64_t polls;

    /* A binary search for the compact revision, which is in [low, high]. */
    struct client_rpc *read;
    uint64_t read_connects; /* backup->connects when the search began */
    int64_t low;
    int64_t high;
    int64_t tried; /* the revision of the read in flight */

    struct client_rpc *status; /* the Status request of probe_size(); NULL: none is in flight */
    int64_t idle_revision;     /* the cluster's revision BACKUP_SLOW_POLLS polls ago */

    struct client_call auth;
    bool is_auth_in_flight;
    bool has_no_auth_status; /* the server does not implement AuthStatus */

    struct tls *tls;
    struct http_client *http;
    struct http_fetch *fetch;
    mono_ns v2_due;
    size_t v2_endpoint;
};

/* ---- the compact revision -------------------------------------------------------------------- */

/* No cheap call returns the compact revision, but a read below it fails. A restore compacts to the same revision,
 * so that the restored database is no larger than the cluster's. */
static void try_read(struct probes *probes, int64_t revision);

static void on_read(void *ctx, const struct client_result *result, void *)
{
    struct probes *probes = ctx;
    struct backup *backup = probes->backup;
    bool is_compacted = result->type == STATUS_COMPACTED;
    probes->read = NULL;
    /* Abandon the search after an error or a reconnect. The next poll starts it again, and follower.c reports a
     * failing cluster. */
    if ((result->status != GRPC_OK && !is_compacted) || backup->is_stopping ||
        !backup->is_proven(backup) || probes->read_connects != backup->connects) {
        return;
    }
    if (is_compacted) {
        probes->low = probes->tried + 1;
        backup->compact_revision = probes->low;
    } else {
        probes->high = probes->tried;
    }
    if (probes->low < probes->high) {
        try_read(probes, probes->low + (probes->high - probes->low) / 2);
    }
}

static void try_read(struct probes *probes, int64_t revision)
{
    struct backup *backup = probes->backup;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(SLICE("\0"));
    request.count_only = true;
    request.revision = revision;
    probes->tried = revision;
    probes->read = client_rpc_start(backup->client, METHOD_RANGE, &request,
                                    loop_now(backup->loop) + BACKUP_RESPONSE_NS, on_read, probes);
}

/* Starts the search at the known compact revision, so that one read suffices if nothing was compacted since. */
static void probe_compaction(struct probes *probes, int64_t revision)
{
    const struct backup *backup = probes->backup;
    if (probes->read != NULL) {
        return;
    }
    probes->low = MAX(backup->compact_revision, 1);
    probes->high = revision;
    probes->read_connects = backup->connects;
    if (probes->low < probes->high) {
        try_read(probes, probes->low);
    }
}

static void on_status(void *ctx, const struct client_result *result, void *reply)
{
    struct probes *probes = ctx;
    struct backup *backup = probes->backup;
    const Etcdserverpb__StatusResponse *status = reply;
    probes->status = NULL;
    /* Request a snapshot if a restore would be far larger than the cluster's database. Errors are ignored: a later
     * poll tries again. */
    if (result->status == GRPC_OK && status->dbsizeinuse > 0 && !backup->is_stopping &&
        backup->compact_revision > backup->recorded_compaction &&
        backup->restore_bytes > 2 * (uint64_t)status->dbsizeinuse + OVERSIZE_SLACK_BYTES) {
        LOG_INFO(backup->log, "taking a new backup snapshot after a compaction, so that a "
                              "restore does not bring back the compacted history");
        backup__signal(backup, EVENT_OVERSIZED);
    }
}

/* Requests the database size if no uploaded file records the latest compaction. A compaction after the last write is
 * only in status.json, which is not uploaded, so a restore from the off-site copy would bring back the compacted
 * history. */
static void probe_size(struct probes *probes)
{
    struct backup *backup = probes->backup;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    if (backup->status.has_hook && backup->compact_revision > backup->recorded_compaction &&
        probes->status == NULL && !backup->is_restore_oversized) {
        probes->status =
            client_rpc_start(backup->client, METHOD_STATUS, &request,
                             loop_now(backup->loop) + BACKUP_RESPONSE_NS, on_status, probes);
    }
}

/* ---- users and roles ------------------------------------------------------------------------- */

/* A store that never had users reports revision 0 or 1, depending on the server. */
static bool is_same_auth(const struct backup_auth *known,
                         const Etcdserverpb__AuthStatusResponse *now)
{
    return known->is_enabled == (now->enabled != 0) &&
           (known->revision == now->authrevision ||
            (known->revision <= 1 && now->authrevision <= 1));
}

/* Requests a snapshot if users or roles differ from the newest one's. Change files do not contain them. */
static void on_auth(struct client_call *call, const struct client_result *result,
                    struct slice reply)
{
    struct probes *probes = CONTAINER_OF(call, struct probes, auth);
    struct backup *backup = probes->backup;
    Etcdserverpb__AuthStatusResponse *status = NULL;
    struct arena arena;
    struct errbuf why;
    probes->is_auth_in_flight = false;
    arena_init(&arena);
    if (result->status == GRPC_UNIMPLEMENTED) {
        LOG_WARN(backup->log, "the server is too old (etcd 3.4) to report changes of users "
                              "and roles, so only scheduled snapshots back them up");
        probes->has_no_auth_status = true;
    } else if (result->status != GRPC_OK ||
               pb_decode(&arena, &etcdserverpb__auth_status_response__descriptor, reply, &status,
                         NULL) != ERR_OK) {
        errf(&why, ERR_IO,
             "the backup service cannot check whether users or roles have changed: %s",
             result->status == GRPC_OK ? "invalid response" : result->error);
        backup__set_trouble(backup, TROUBLE_AUTH, why.text);
    } else {
        backup__set_trouble(backup, TROUBLE_AUTH, NULL);
        if (!is_same_auth(&backup->auth, status) && !backup->is_stopping &&
            backup->required_snapshot_revision == 0) {
            LOG_INFO(backup->log, "taking a new backup snapshot to capture changed users or roles");
            backup__signal(backup, EVENT_AUTH_CHANGED);
        }
    }
    arena_fini(&arena);
}

static void probe_auth(struct probes *probes)
{
    struct backup *backup = probes->backup;
    if (probes->is_auth_in_flight || probes->has_no_auth_status || backup->is_auth_stale ||
        backup->required_snapshot_revision != 0) {
        return;
    }
    probes->auth = (struct client_call){CLIENT_CALL_OF(METHOD_AUTH_STATUS),
                                        .deadline = loop_now(backup->loop) + BACKUP_RESPONSE_NS,
                                        .done = on_auth};
    probes->is_auth_in_flight = true;
    client_call_start(backup->client, &probes->auth);
}

/* ---- the v2 API ------------------------------------------------------------------------------ */

/* Warns if the cluster has v2 keys, which the backup omits. The root directory lists "nodes" only if it has keys,
 * and status 401 means that v2 users exist. */
static void on_v2(struct http_fetch *, const struct http_fetch_response *response, void *ctx)
{
    struct probes *probes = ctx;
    struct backup *backup = probes->backup;
    static const char nodes[] = "\"nodes\":[{";
    probes->fetch = NULL;
    if (response->err != ERR_OK && response->err != ERR_TOO_LARGE) {
        LOG_INFO(
            backup->log,
            "cannot check whether the cluster has v2 API keys, which the backup would not include",
            log_error(response->why));
        return;
    }
    bool has_keys = response->err == ERR_TOO_LARGE || response->status == 401 ||
                    (response->status == 200 && response->body.len > 0 &&
                     memmem(response->body.data, response->body.len, nodes, strlen(nodes)) != NULL);
    if (has_keys && !backup->status.has_v2_keys) {
        LOG_WARN(backup->log, BACKUP_V2_WARNING);
    }
    backup->status.has_v2_keys = has_keys;
}

static void probe_v2(struct probes *probes)
{
    struct backup *backup = probes->backup;
    const char *endpoint = client_endpoint_text(backup->client, probes->v2_endpoint);
    if (probes->fetch != NULL || loop_now(backup->loop) < probes->v2_due) {
        return;
    }
    const char *scheme = strstr(endpoint, "://") != NULL ? ""
                         : backup->options.wants_tls     ? "https://"
                                                         : "http://";
    char *url = mem_printf("%s%s", scheme, endpoint);
    const struct http_fetch_options options = {.url = url,
                                               .method = "GET",
                                               .target = "/v2/keys/",
                                               .response_max = V2_RESPONSE_MAX,
                                               .total_ns = BACKUP_RESPONSE_NS,
                                               .done = on_v2,
                                               .ctx = probes};
    probes->v2_endpoint++;
    probes->v2_due = loop_now(backup->loop) + V2_INTERVAL_NS;
    probes->fetch = http_fetch_start(probes->http, &options);
    mem_free(url);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void probes_poll(struct probes *probes, int64_t revision, bool is_recorder_idle,
                 bool is_snapshot_busy)
{
    probe_compaction(probes, revision);
    /* AuthStatus goes through the Raft log, so it is sent less often. */
    if (probes->polls++ % BACKUP_SLOW_POLLS == 0) {
        if (!is_snapshot_busy) {
            probe_auth(probes);
        }
        probe_v2(probes);
        if (!is_snapshot_busy && is_recorder_idle && revision == probes->idle_revision) {
            probe_size(probes);
        }
        probes->idle_revision = revision;
    }
}

struct probes *probes_new(struct backup *backup)
{
    struct probes *probes = NEW(struct probes);
    probes->backup = backup;
    probes->http = http_client_new(backup->env, backup->loop);
    /* The client has loaded the same files. Without TLS, only the check for v2 keys fails, and logs that. */
    if (tls_new(backup->env, backup->loop, &backup->options.tls, &probes->tls, NULL) == ERR_OK) {
        http_client_use_tls(probes->http, probes->tls);
    }
    return probes;
}

void probes_free(struct probes **probes)
{
    if (*probes != NULL) {
        http_fetch_cancel(&(*probes)->fetch);
        http_client_free(&(*probes)->http);
        tls_destroy(&(*probes)->tls);
        mem_free(*probes);
        *probes = NULL;
    }
}
