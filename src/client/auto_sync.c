#include "client/auto_sync.h"

#include "base/mem.h"
#include "base/replica_id.h"
#include "client/client_priv.h"
#include "client/client_rpc.h"
#include "rpc.pb-c.h"

#define REQUEST_TIMEOUT_NS (5 * NS_PER_SEC)

struct client_auto_sync {
    struct client *client;
    uint64_t interval_ns;
    struct timer timer;     /* until the next request */
    struct client_rpc *rpc; /* the request in flight */
};

static void start_timer(struct client_auto_sync *sync)
{
    struct loop *loop = sync->client->loop;
    timer_start(loop, &sync->timer, loop_now(loop) + sync->interval_ns);
}

static bool is_replica(const Etcdserverpb__Member *member)
{
    return member->islearner && replica_id_matches(member->id);
}

/* Returns true if a read replica has sent this member list. */
static bool is_from_replica(const Etcdserverpb__MemberListResponse *list)
{
    for (size_t i = 0; i < list->n_members && list->header != NULL; i++) {
        if (list->members[i]->id == list->header->member_id) {
            return is_replica(list->members[i]);
        }
    }
    return false;
}

/* Sets the client's endpoints from the member list. A client of a read replica uses only replicas: switching to
 * the voters would bring back the load that the operator has moved off them. */
static FALLIBLE set_endpoints_from(struct client *client,
                                   const Etcdserverpb__MemberListResponse *list, struct errbuf *why)
{
    const char **urls = NULL;
    size_t count = 0;
    bool wants_replicas = is_from_replica(list);
    for (size_t i = 0; i < list->n_members; i++) {
        const Etcdserverpb__Member *member = list->members[i];
        bool is_wanted = wants_replicas ? is_replica(member) : !member->islearner;
        bool is_started = member->name[0] != 0; /* A member has no name until its first start. */
        size_t url_count = is_wanted && is_started ? member->n_clienturls : 0;
        urls = mem_realloc(urls, (count + url_count + 1) * sizeof(*urls));
        for (size_t j = 0; j < url_count; j++) {
            struct slice url = slice_str(member->clienturls[j]);
            bool needs_tls =
                slice_starts(url, SLICE("https:")) || slice_starts(url, SLICE("unixs:"));
            if (!needs_tls || client->tls != NULL) {
                urls[count++] = member->clienturls[j];
            }
        }
    }
    enum err err = client_set_endpoints(client, urls, count, why);
    if (err == ERR_OK) {
        LOG_DEBUG(client->log, "set etcd endpoints by autoSync",
                  log_strs("endpoints", urls, count));
    }
    mem_free(urls);
    return err;
}

static void on_members(void *ctx, const struct client_result *result, void *reply)
{
    struct client_auto_sync *sync = ctx;
    struct errbuf why = {{0}};
    sync->rpc = NULL;
    if (reply == NULL) {
        errf(&why, ERR_CLOSED, "%s", result->error);
    }
    if (reply == NULL || set_endpoints_from(sync->client, reply, &why) != ERR_OK) {
        LOG_INFO(sync->client->log, "Auto sync endpoints failed.", log_error(why.text));
    }
    start_timer(sync);
}

static void on_timer(struct timer *timer)
{
    struct client_auto_sync *sync = CONTAINER_OF(timer, struct client_auto_sync, timer);
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    request.linearizable = true;
    sync->rpc =
        client_rpc_start(sync->client, METHOD_MEMBER_LIST, &request,
                         loop_now(sync->client->loop) + REQUEST_TIMEOUT_NS, on_members, sync);
}

struct client_auto_sync *client_auto_sync_new(struct client *client, uint64_t interval_ns)
{
    struct client_auto_sync *sync = NEW(struct client_auto_sync);
    sync->client = client;
    sync->interval_ns = interval_ns;
    timer_init(&sync->timer, on_timer);
    start_timer(sync);
    return sync;
}

void client_auto_sync_free(struct client_auto_sync **sync)
{
    if (*sync != NULL) {
        timer_stop((*sync)->client->loop, &(*sync)->timer);
        client_rpc_forget(&(*sync)->rpc);
        mem_free(*sync);
        *sync = NULL;
    }
}
