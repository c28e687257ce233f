/* Each poll reads the cluster's revision; requests go to the endpoints round-robin. A poll is reported as
 * EVENT_POLLED only when two countdowns, which start at the number of endpoints, have reached 0:
 *
 *   id_confirmations_left  responses that must still show the same cluster ID; restarted when the ID changes
 *   proxy_checks_left      MemberList responses that must still show whether an endpoint is a gRPC proxy
 *
 * Without the first, a snapshot of one cluster could be combined with the changes of another. */
#include "programs/backup_service/follower.h"

#include "client/client_rpc.h"
#include "client/namespace_probe.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

/* The interval of the first polls, which compare the endpoints. It gives all connections time to open. */
#define FIRST_POLLS_NS (50 * NS_PER_MS)

struct follower {
    struct backup *backup;
    struct timer poll;
    struct client_rpc *call;        /* NULL: no poll is in flight */
    struct client_rpc *proxy_check; /* the MemberList request; NULL: none is in flight */
    size_t proxy_checks_left;
    uint64_t polls;
    uint64_t cluster_id; /* of the last response */
    mono_ns sent;        /* when the last poll was sent */
    size_t id_confirmations_left;
    bool has_changed_id; /* the cluster ID has changed at least once */
    bool has_connected;  /* the cluster has responded at least once */
};

void follower_poll_now(struct follower *follower)
{
    struct loop *loop = follower->backup->loop;
    if (follower->call == NULL) {
        timer_start(loop, &follower->poll, loop_now(loop));
    }
}

/* ---- proxies --------------------------------------------------------------------------------- */

static void check_for_proxy(struct follower *follower);

/* Detects a gRPC proxy, which responds to MemberList itself, with members that have no ID. */
static void on_member_list(void *ctx, const struct client_result *result, void *reply)
{
    struct follower *follower = ctx;
    struct backup *backup = follower->backup;
    const Etcdserverpb__MemberListResponse *list = reply;
    follower->proxy_check = NULL;
    if (result->status == GRPC_UNAVAILABLE || result->status == GRPC_DEADLINE_EXCEEDED) {
        LOG_INFO(backup->log,
                 "cannot check whether the backup's endpoint is a gRPC proxy; retrying",
                 log_error(result->error));
        return;
    }
    if (result->status == GRPC_OK && list->n_members > 0 && list->members[0]->id == 0 &&
        !backup->is_proxied) {
        LOG_WARN(backup->log,
                 "backing up through a gRPC proxy adds load to the cluster, because each backup "
                 "file must be verified with a HashKV request; prefer the members' own endpoints");
        backup->is_proxied = true;
    }
    if (follower->proxy_checks_left > 0 && --follower->proxy_checks_left > 0) {
        check_for_proxy(follower);
    } else {
        backup__signal(backup, EVENT_PROXY_CHECKED);
    }
}

static void check_for_proxy(struct follower *follower)
{
    struct backup *backup = follower->backup;
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    if (follower->proxy_check == NULL) {
        follower->proxy_check =
            client_rpc_start(backup->client, METHOD_MEMBER_LIST, &request,
                             loop_now(backup->loop) + BACKUP_RESPONSE_NS, on_member_list, follower);
    }
}

/* ---- the cluster's revision ------------------------------------------------------------------ */

/* Counts a response toward the agreement on the cluster ID, or restarts the count if its ID differs. */
void follower_note_cluster(struct follower *follower, uint64_t cluster_id)
{
    struct backup *backup = follower->backup;
    if (follower->cluster_id != 0 && follower->cluster_id != cluster_id) {
        struct errbuf why;
        /* One change may be a restore. Another before all endpoints agree means that they serve different clusters. */
        bool is_repeated = follower->id_confirmations_left > 0 && follower->has_changed_id;
        follower->has_changed_id = true;
        follower->id_confirmations_left = client_endpoint_count(backup->client) - 1;
        errf(&why, ERR_INVALID, "the endpoints belong to different clusters");
        if (is_repeated) {
            backup__set_trouble(backup, TROUBLE_CLUSTER, why.text);
        }
        backup__signal(backup, EVENT_CLUSTER_CHANGED);
    } else if (follower->id_confirmations_left > 0) {
        follower->id_confirmations_left--;
    }
    follower->cluster_id = cluster_id;
}

static void report_fatal(struct follower *follower, const char *why)
{
    backup__report(follower->backup, (struct backup_event){.kind = EVENT_REFUSED, .why = why});
}

/* Stops the service if retrying cannot help: all endpoints are proxies with a namespace, or the first response is a
 * rejection. Other failures are logged and retried. */
static void on_failure(struct follower *follower, const struct client_result *result)
{
    struct backup *backup = follower->backup;
    const char *connection = client_connection_error(backup->client);
    struct errbuf why;
    if (client_has_only_namespaces(backup->client)) {
        report_fatal(follower,
                     "cannot back up through a gRPC proxy with --namespace, which hides changes: "
                     "use the members' own endpoints");
        return;
    }
    /* A rate limit is no sign of a restore, so do not report EVENT_POLL_FAILED. The proof that it forces would
     * abandon a timeline whose first snapshot is still being downloaded. */
    if (result->type == STATUS_LIMIT_EXCEEDED) {
        backup__set_trouble(backup, TROUBLE_CLUSTER, result->message);
        return;
    }
    if (result->status != GRPC_UNAVAILABLE && result->status != GRPC_DEADLINE_EXCEEDED &&
        !follower->has_connected) {
        report_fatal(follower, result->error);
        return;
    }
    errf(&why, ERR_IO, "the cluster does not respond: %s",
         connection[0] == '\0' ? result->error : connection);
    backup__set_trouble(backup, TROUBLE_CLUSTER, why.text);
    backup__signal(backup, EVENT_POLL_FAILED);
}

static void on_revision(void *ctx, const struct client_result *result, void *reply)
{
    struct follower *follower = ctx;
    struct backup *backup = follower->backup;
    struct loop *loop = backup->loop;
    const Etcdserverpb__RangeResponse *range = reply;
    follower->call = NULL;
    if (backup->is_stopping) {
        return;
    }
    timer_start(loop, &follower->poll, loop_now(loop) + backup->poll_ns);
    if (result->status != GRPC_OK) {
        on_failure(follower, result);
        return;
    }
    const Etcdserverpb__ResponseHeader *header = range->header;
    follower->has_connected = true;
    if (header == NULL || header->revision <= 0 || header->revision > REVISION_MAIN_MAX) {
        backup__set_trouble(backup, TROUBLE_CLUSTER,
                            "the cluster's response has no valid revision");
        return;
    }
    follower_note_cluster(follower, header->cluster_id);
    if (follower->id_confirmations_left > 0) {
        if (!follower->has_changed_id) {
            timer_start(loop, &follower->poll, loop_now(loop) + FIRST_POLLS_NS);
        }
        return;
    }
    backup__set_trouble(backup, TROUBLE_CLUSTER, NULL);
    /* Repeat the proxy check periodically, because an endpoint may have been down at the start. */
    if (follower->proxy_checks_left > 0 ||
        (!backup->is_proxied && ++follower->polls % BACKUP_SLOW_POLLS == 0)) {
        check_for_proxy(follower);
    }
    if (follower->proxy_checks_left > 0) {
        return;
    }
    backup__report(backup, (struct backup_event){.kind = EVENT_POLLED,
                                                 .cluster_id = header->cluster_id,
                                                 .revision = header->revision,
                                                 .term = header->raft_term,
                                                 .ns = env_now_mono(backup->env) - follower->sent});
}

/* The poll is a linearizable read of one key, which need not exist. Unlike a watch's progress notification, it
 * returns the cluster's revision, not that of a member that may lag, and old servers support it too. */
static void on_poll(struct timer *timer)
{
    struct follower *follower = CONTAINER_OF(timer, struct follower, poll);
    struct backup *backup = follower->backup;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    if (backup->is_stopping) {
        return;
    }
    backup__signal(backup, EVENT_POLL_SENT);
    follower->sent = env_now_mono(backup->env);
    request.key = pb_binary(SLICE("\0"));
    request.count_only = true;
    follower->call =
        client_rpc_start(backup->client, METHOD_RANGE, &request,
                         loop_now(backup->loop) + BACKUP_RESPONSE_NS, on_revision, follower);
}

struct follower *follower_new(struct backup *backup)
{
    struct follower *follower = NEW(struct follower);
    follower->backup = backup;
    follower->cluster_id = backup->status.cluster_id;
    follower->id_confirmations_left = client_endpoint_count(backup->client);
    follower->proxy_checks_left = follower->id_confirmations_left;
    timer_init(&follower->poll, on_poll);
    return follower;
}

void follower_free(struct follower **follower)
{
    if (*follower != NULL) {
        timer_stop((*follower)->backup->loop, &(*follower)->poll);
        client_rpc_forget(&(*follower)->call);
        client_rpc_forget(&(*follower)->proxy_check);
        mem_free(*follower);
        *follower = NULL;
    }
}
