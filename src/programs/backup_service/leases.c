#include "programs/backup_service/leases.h"

#include "client/client_rpc.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

#define ASKED_MAX 256 /* requests in flight */
#define ANSWER_NS (5 * NS_PER_SEC)
/* Most leases whose TTL is remembered. Beyond that all are forgotten, and asked for when a key has them again. */
#define KNOWN_MAX 100000

/* On one of the lists of `leases`. */
struct seen_lease {
    struct map_node node;
    struct list link;
    struct leases *leases;
    struct client_rpc *call; /* NULL unless it is asked for */
    int64_t id;
    int64_t ttl_s;
};

struct leases {
    struct backup *backup;
    struct map seen;      /* all of them, by id */
    struct list unasked;  /* wait for their turn */
    struct list asked;    /* the cluster has not answered yet */
    struct list answered; /* to be written into the next file */
    struct list known;    /* in a file, or gone */
    size_t asked_count;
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

static void move(struct seen_lease *lease, struct list *list)
{
    list_del(&lease->link);
    list_add_tail(list, &lease->link);
}

static void settle(struct seen_lease *lease)
{
    move(lease, &lease->leases->known);
    lease->leases->known_count++;
}

static void ask_next(struct leases *leases);

static void on_answer(void *ctx, const struct client_result *result, void *reply)
{
    struct seen_lease *lease = ctx;
    struct leases *leases = lease->leases;
    const Etcdserverpb__LeaseTimeToLiveResponse *answer = reply;
    lease->call = NULL;
    leases->asked_count--;
    if (result->status != GRPC_OK) {
        struct list failed;
        list_init(&failed);
        move(lease, &failed);
        forget_all(leases, &failed); /* asked for again when it is next seen */
    } else if (answer->grantedttl > 0) {
        lease->ttl_s = answer->grantedttl;
        move(lease, &leases->answered);
    } else {
        settle(lease); /* it has run out, and its keys are deleted */
    }
    ask_next(leases);
}

static void ask_next(struct leases *leases)
{
    struct backup *backup = leases->backup;
    while (leases->asked_count < ASKED_MAX && !list_empty(&leases->unasked)) {
        struct seen_lease *lease = CONTAINER_OF(leases->unasked.next, struct seen_lease, link);
        Etcdserverpb__LeaseTimeToLiveRequest request =
            ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
        request.id = lease->id;
        move(lease, &leases->asked);
        leases->asked_count++;
        lease->call = client_rpc_start(backup->client, METHOD_LEASE_TIME_TO_LIVE, &request,
                                       loop_now(backup->loop) + ANSWER_NS, on_answer, lease);
    }
}

void leases_see(struct leases *leases, int64_t id)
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
    list_add_tail(&leases->unasked, &lease->link);
    ask_next(leases);
}

bool leases_are_answered(const struct leases *leases)
{
    return leases->asked_count == 0;
}

void leases_write(struct leases *leases, struct changefile_writer *writer)
{
    while (!list_empty(&leases->answered)) {
        struct seen_lease *lease = CONTAINER_OF(leases->answered.next, struct seen_lease, link);
        changefile_writer_lease(writer, lease->id, lease->ttl_s);
        settle(lease);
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
    list_init(&leases->unasked);
    list_init(&leases->asked);
    list_init(&leases->answered);
    list_init(&leases->known);
    return leases;
}

void leases_free(struct leases **out)
{
    struct leases *leases = *out;
    if (leases != NULL) {
        forget_all(leases, &leases->unasked);
        forget_all(leases, &leases->asked);
        forget_all(leases, &leases->answered);
        forget_all(leases, &leases->known);
        map_fini(&leases->seen);
        mem_free(leases);
        *out = NULL;
    }
}
