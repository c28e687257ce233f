/* The leases of make-mirror.
 *
 * When the first key of a lease is written, the destination gets a lease with the same ID and TTL. The mirror renews it
 * for as long as the source has the lease, and also while the source is unreachable, so that the copy survives an
 * outage of the source. Once the mirror stops, the lease expires after its TTL, unless its owner renews it in the
 * destination.
 *
 * Every POLL_NS the source's leases are listed, and those that are gone are no longer renewed. */
#include "programs/etcdctl/make_mirror/mirror_priv.h"

#include "base/digest.h"
#include "client/client_rpc.h"
#include "codec/proto/pb.h"

#define POLL_NS (5 * NS_PER_SEC)

/* A lease that is being renewed in the destination. */
struct mirrored_lease {
    struct map_node node;
    struct list link;
    int64_t id;
    struct client_keep *keep_alive;
    bool is_in_source;       /* the source had it at the last poll */
    bool has_renewal_failed; /* renewal in the destination has failed */
};

struct mirror_leases {
    struct mirror *mirror;
    struct client_keeper *keeper; /* sends the keep-alives to the destination */
    struct map ids;               /* struct mirrored_lease by ID */
    struct list all;
    struct timer poll;
    struct client_rpc *rpc; /* the poll in flight, or NULL */
};

static uint64_t id_hash(int64_t id)
{
    return hash64(0, slice_of(&id, sizeof(id)));
}

static bool id_eq(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct mirrored_lease, node)->id == *(const int64_t *)key;
}

static struct mirrored_lease *find_lease(const struct mirror_leases *leases, int64_t id)
{
    struct map_node *node = map_find(&leases->ids, id_hash(id), id_eq, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct mirrored_lease, node);
}

static void stop_renewing(struct mirror_leases *leases, struct mirrored_lease *mirrored)
{
    client_keep_free(&mirrored->keep_alive);
    map_remove(&leases->ids, &mirrored->node);
    list_del(&mirrored->link);
    mem_free(mirrored);
}

/* ---- polling the source ---------------------------------------------------------------------- */

static void on_lease_list(void *ctx, const struct client_result *result, void *reply)
{
    struct mirror_leases *leases = ctx;
    const Etcdserverpb__LeaseLeasesResponse *list = reply;
    leases->rpc = NULL;
    timer_start(leases->mirror->ctl->loop, &leases->poll,
                env_now_mono(leases->mirror->ctl->env) + POLL_NS);
    if (result->status != GRPC_OK) {
        return;
    }
    for (size_t i = 0; i < list->n_leases; i++) {
        struct mirrored_lease *mirrored = find_lease(leases, list->leases[i]->id);
        if (mirrored != NULL) {
            mirrored->is_in_source = true;
        }
    }
    for (struct list *node = leases->all.next; node != &leases->all;) {
        struct mirrored_lease *mirrored = CONTAINER_OF(node, struct mirrored_lease, link);
        node = node->next;
        if (!mirrored->is_in_source) {
            stop_renewing(leases, mirrored);
        }
    }
}

static void poll_source(struct timer *timer)
{
    struct mirror_leases *leases = CONTAINER_OF(timer, struct mirror_leases, poll);
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    /* Clear the marks; on_lease_list() sets them again. Leases that are added while the request is in flight start
     * marked, so they are kept. */
    for (struct list *node = leases->all.next; node != &leases->all; node = node->next) {
        CONTAINER_OF(node, struct mirrored_lease, link)->is_in_source = false;
    }
    leases->rpc = client_rpc_start(leases->mirror->source, METHOD_LEASE_LIST, &request, UINT64_MAX,
                                   on_lease_list, leases);
}

/* ---- granting and renewing ------------------------------------------------------------------- */

static void on_keep_alive(struct client_keep *keep_alive, int64_t ttl_s, const char *error,
                          void *ctx)
{
    struct mirrored_lease *mirrored = ctx;
    (void)keep_alive;
    (void)ttl_s;
    mirrored->has_renewal_failed = mirrored->has_renewal_failed || error[0] != 0;
}

static void start_renewing(struct mirror_leases *leases, int64_t id, int64_t ttl_s)
{
    struct mirrored_lease *mirrored = NEW(struct mirrored_lease);
    mirrored->id = id;
    mirrored->is_in_source = true;
    list_add_tail(&leases->all, &mirrored->link);
    map_insert(&leases->ids, &mirrored->node, id_hash(id));
    mirrored->keep_alive = client_keep_start(leases->keeper, id, ttl_s, on_keep_alive, mirrored);
}

/* Reads a lease from the source. *out is NULL if the lease has expired or was revoked. */
static int read_source_lease(struct mirror_leases *leases, struct arena *arena, int64_t id,
                             bool wants_keys, const Etcdserverpb__LeaseTimeToLiveResponse **out)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_LEASE_TIME_TO_LIVE, .request = &request};
    request.id = id;
    request.keys = wants_keys;
    *out = NULL;
    if (!mirror__call(leases->mirror, leases->mirror->source, arena, &rpc)) {
        return rpc.status == GRPC_NOT_FOUND ? CTL_OK : mirror__handle_failure(leases->mirror, &rpc);
    }
    const Etcdserverpb__LeaseTimeToLiveResponse *reply = rpc.reply;
    *out = reply->ttl > 0 ? reply : NULL;
    return CTL_OK;
}

/* Grants the lease in the destination, and starts renewing it. *is_new_out is false if it already existed there. */
static int grant_and_renew(struct mirror_leases *leases, struct arena *arena, int64_t id,
                           int64_t ttl_s, bool *is_new_out)
{
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_LEASE_GRANT, .request = &request};
    request.id = id;
    request.ttl = ttl_s;
    *is_new_out = mirror__call(leases->mirror, leases->mirror->target, arena, &rpc);
    if (!*is_new_out && rpc.status != GRPC_FAILED_PRECONDITION) { /* lease exists */
        return mirror__handle_failure(leases->mirror, &rpc);
    }
    start_renewing(leases, id, ttl_s);
    return CTL_OK;
}

int mirror_leases_ensure(struct mirror_leases *leases, int64_t id, int64_t *id_out)
{
    struct mirrored_lease *mirrored = find_lease(leases, id);
    *id_out = id;
    if (id == 0 || (mirrored != NULL && !mirrored->has_renewal_failed)) {
        return CTL_OK;
    }
    if (mirrored != NULL) {
        stop_renewing(leases, mirrored);
    }
    struct arena arena;
    const Etcdserverpb__LeaseTimeToLiveResponse *lease = NULL;
    bool is_new = false;
    arena_init(&arena);
    int code = read_source_lease(leases, &arena, id, false, &lease);
    if (lease == NULL) {
        *id_out = 0; /* the deletion of its keys will follow */
    } else {
        code = grant_and_renew(leases, &arena, id, lease->grantedttl, &is_new);
    }
    arena_fini(&arena);
    return code;
}

void mirror_leases_stop_renewing(struct mirror_leases *leases)
{
    while (!list_empty(&leases->all)) {
        stop_renewing(leases, CONTAINER_OF(leases->all.next, struct mirrored_lease, link));
    }
}

/* Resumes renewing one lease of the source, if it has a mirrored key. If the lease has expired in the destination, its
 * keys are copied again. */
static int resume_lease(struct mirror_leases *leases, struct arena *arena, int64_t id,
                        int (*copy)(struct mirror *mirror, struct slice key))
{
    const Etcdserverpb__LeaseTimeToLiveResponse *lease = NULL;
    bool is_new = false;
    bool has_mirrored_key = false;
    int code = read_source_lease(leases, arena, id, true, &lease);
    for (size_t i = 0; lease != NULL && i < lease->n_keys; i++) {
        has_mirrored_key =
            has_mirrored_key || slice_starts(pb_bytes(lease->keys[i]), leases->mirror->prefix);
    }
    if (!has_mirrored_key || find_lease(leases, id) != NULL) {
        return code;
    }
    code = grant_and_renew(leases, arena, id, lease->grantedttl, &is_new);
    for (size_t i = 0; is_new && i < lease->n_keys && code == CTL_OK; i++) {
        if (slice_starts(pb_bytes(lease->keys[i]), leases->mirror->prefix)) {
            code = copy(leases->mirror, pb_bytes(lease->keys[i]));
        }
    }
    return code;
}

int mirror_leases_resume(struct mirror_leases *leases,
                         int (*copy)(struct mirror *mirror, struct slice key))
{
    struct arena list_arena;
    struct arena arena;
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    struct ctl_rpc rpc = {.method = METHOD_LEASE_LIST, .request = &request};
    int code = CTL_OK;
    arena_init(&list_arena);
    arena_init(&arena);
    if (!mirror__call(leases->mirror, leases->mirror->source, &list_arena, &rpc)) {
        code = mirror__handle_failure(leases->mirror, &rpc);
    } else {
        const Etcdserverpb__LeaseLeasesResponse *list = rpc.reply;
        for (size_t i = 0; i < list->n_leases && code == CTL_OK; i++) {
            code = resume_lease(leases, &arena, list->leases[i]->id, copy);
            arena_reset(&arena);
        }
    }
    arena_fini(&arena);
    arena_fini(&list_arena);
    return code;
}

struct mirror_leases *mirror_leases_new(struct mirror *mirror)
{
    struct mirror_leases *leases = NEW(struct mirror_leases);
    leases->mirror = mirror;
    leases->keeper = client_keeper_new(mirror->target);
    map_init(&leases->ids);
    list_init(&leases->all);
    timer_init(&leases->poll, poll_source);
    timer_start(mirror->ctl->loop, &leases->poll, env_now_mono(mirror->ctl->env) + POLL_NS);
    return leases;
}

void mirror_leases_free(struct mirror_leases **leases)
{
    if (*leases == NULL) {
        return;
    }
    mirror_leases_stop_renewing(*leases);
    client_rpc_forget(&(*leases)->rpc);
    timer_stop((*leases)->mirror->ctl->loop, &(*leases)->poll);
    client_keeper_free(&(*leases)->keeper);
    map_fini(&(*leases)->ids);
    mem_free(*leases);
    *leases = NULL;
}
