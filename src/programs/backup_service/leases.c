#include "programs/backup_service/leases.h"

#include "client/client_rpc.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

#define IN_FLIGHT_MAX 256 /* requests in flight */
#define RESPONSE_NS (5 * NS_PER_SEC)
/* The maximum number of leases remembered. At the limit all are forgotten, and a TTL is requested again when a key
 * next uses its lease. */
#define KNOWN_MAX 100000

/* Each lease is on exactly one list of struct leases: queued -> in_flight -> resolved -> known. */
struct seen_lease {
    struct map_node node;
    struct list link;
    struct leases *leases;
    struct client_rpc *call; /* NULL: no request is in flight */
    int64_t id;
    int64_t ttl_s;
};

struct leases {
    struct backup *backup;
    struct map seen;       /* all leases, by ID */
    struct list queued;    /* the TTL is not requested yet */
    struct list in_flight; /* the request is in flight */
    struct list resolved;  /* the TTL goes into the next file */
    struct list known;     /* the TTL is in a file, or the lease has expired */
    size_t in_flight_count;
    size_t known_count;
};

static uint64_t hash_id(int64_t id)
{
    return (uint64_t)id * 0x9e3779b97f4a7c15u;
}

static bool has_id(const struct map_node *node, const void *id)
{
    return CONTAINER_OF_CONST(node, struct seen_lease, node)->id == *(const int64_t *)id;
}

static void forget_all(struct leases *leases, struct list *list)
{
    while (!list_empty(list)) {
        struct seen_lease *lease = CONTAINER_OF(list_pop(list), struct seen_lease, link);
        client_rpc_forget(&lease->call);
        map_remove(&leases->seen, &lease->node);
        mem_free(lease);
    }
}

static void move_to_list(struct seen_lease *lease, struct list *list)
{
    list_del(&lease->link);
    list_add_tail(list, &lease->link);
}

static void mark_known(struct seen_lease *lease)
{
    move_to_list(lease, &lease->leases->known);
    lease->leases->known_count++;
}

static void send_requests(struct leases *leases);

static void on_ttl_response(void *ctx, const struct client_result *result, void *reply)
{
    struct seen_lease *lease = ctx;
    struct leases *leases = lease->leases;
    const Etcdserverpb__LeaseTimeToLiveResponse *response = reply;
    lease->call = NULL;
    leases->in_flight_count--;
    if (result->status != GRPC_OK) {
        struct list failed;
        list_init(&failed);
        move_to_list(lease, &failed);
        forget_all(leases, &failed); /* requested again when the lease is next seen */
    } else if (response->grantedttl > 0) {
        lease->ttl_s = response->grantedttl;
        move_to_list(lease, &leases->resolved);
    } else {
        mark_known(lease); /* the lease has expired, and its keys are deleted */
    }
    send_requests(leases);
}

static void send_requests(struct leases *leases)
{
    struct backup *backup = leases->backup;
    while (leases->in_flight_count < IN_FLIGHT_MAX && !list_empty(&leases->queued)) {
        struct seen_lease *lease = CONTAINER_OF(leases->queued.next, struct seen_lease, link);
        Etcdserverpb__LeaseTimeToLiveRequest request =
            ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
        request.id = lease->id;
        move_to_list(lease, &leases->in_flight);
        leases->in_flight_count++;
        lease->call =
            client_rpc_start(backup->client, METHOD_LEASE_TIME_TO_LIVE, &request,
                             loop_now(backup->loop) + RESPONSE_NS, on_ttl_response, lease);
    }
}

void leases_track(struct leases *leases, int64_t id)
{
    if (id == 0 || map_find(&leases->seen, hash_id(id), has_id, &id) != NULL) {
        return;
    }
    if (leases->known_count >= KNOWN_MAX) {
        leases_forget(leases);
    }
    struct seen_lease *lease = NEW(struct seen_lease);
    lease->leases = leases;
    lease->id = id;
    map_insert(&leases->seen, &lease->node, hash_id(id));
    list_add_tail(&leases->queued, &lease->link);
    send_requests(leases);
}

bool leases_are_resolved(const struct leases *leases)
{
    return leases->in_flight_count == 0;
}

void leases_write(struct leases *leases, struct changefile_writer *writer)
{
    while (!list_empty(&leases->resolved)) {
        struct seen_lease *lease = CONTAINER_OF(leases->resolved.next, struct seen_lease, link);
        changefile_writer_lease(writer, lease->id, lease->ttl_s);
        mark_known(lease);
    }
}

void leases_forget(struct leases *leases)
{
    forget_all(leases, &leases->known);
    leases->known_count = 0;
}

struct leases *leases_new(struct backup *backup)
{
    struct leases *leases = NEW(struct leases);
    leases->backup = backup;
    map_init(&leases->seen);
    list_init(&leases->queued);
    list_init(&leases->in_flight);
    list_init(&leases->resolved);
    list_init(&leases->known);
    return leases;
}

void leases_free(struct leases **out)
{
    struct leases *leases = *out;
    if (leases != NULL) {
        forget_all(leases, &leases->queued);
        forget_all(leases, &leases->in_flight);
        forget_all(leases, &leases->resolved);
        forget_all(leases, &leases->known);
        map_fini(&leases->seen);
        mem_free(leases);
        *out = NULL;
    }
}
