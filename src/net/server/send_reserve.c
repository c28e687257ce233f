/* A stream has an account from its first use of the reserve until its queue is below GRPC_SEND_HIGH again. The
 * account lists, in the order of the queue, the parts that were queued meanwhile. A part is the growth of the queue
 * between two updates: bytes that only this stream holds ("own"), optionally followed by bytes that other streams
 * refer to as well.
 *
 *   queue:  | uncharged | own  shared | own  shared | own |
 *                         part          part          part
 *
 * Shared bytes are identified by their address and length, which are unique while a queue refers to them. The
 * pool's total is the own bytes and overhead of all parts, plus the length of each distinct shared string. */
#include "net/server/send_reserve.h"

#include "base/digest.h"
#include "base/linmap.h"
#include "base/mem.h"
#include "net/server/admission.h"
#include "net/server/grpc_server.h"

/* A stream may always queue this much, however many responses that is, while the pool has room. */
#define RESERVE_BYTES ((uint64_t)16 << 20)
#define RESERVE_TOTAL_BYTES ((uint64_t)192 << 20)
/* The approximate memory that a stream needs to refer to a part. Shorter strings count as the stream's own. */
#define PART_OVERHEAD_BYTES 256
/* A stream that has sent bytes within this time may just be waiting for a round trip, and is not reset. */
#define STALL_MIN_NS (250 * NS_PER_MS)

struct shared_bytes {
    struct linmap_node node; /* pool->shared */
    struct slice bytes;
    size_t refs;
};

struct reserve_part {
    struct list link;
    uint64_t own_len;
    struct shared_bytes *shared; /* follows the own bytes; may be NULL */
    uint64_t responses;          /* that the stream had sent before this part */
};

struct reserve_account {
    struct heap_node node; /* pool->accounts */
    struct reserve_pool *pool;
    struct send_reserve *reserve;
    struct list parts;
    uint64_t parts_len; /* the length of `parts`, even if the first is partly sent */
    uint64_t queue_len; /* as of the last update */
    uint64_t responses; /* as of the last send_reserve_take() */
    mono_ns moved_at;   /* The heap's key: a copy of queue->moved_at(), which may be outdated. */
    uint64_t serial;    /* It orders accounts with equal times. */
};

struct reserve_pool {
    struct loop *loop;
    struct admission *admission;
    uint64_t responses_max;
    uint64_t total;       /* bytes charged by all accounts */
    struct heap accounts; /* the longest-stalled first */
    uint64_t serial;
    struct linmap shared;
    struct list evicted; /* streams whose queues the task `discard` will drop */
    struct task discard;
};

/* ---- shared bytes ---------------------------------------------------------------------------- */

static uint64_t address_hash(struct slice bytes)
{
    uintptr_t address = (uintptr_t)bytes.data;
    return hash64(0, slice_of(&address, sizeof(address)));
}

static uint64_t shared_hash(const void *, const struct linmap_node *node)
{
    return address_hash(CONTAINER_OF_CONST(node, struct shared_bytes, node)->bytes);
}

static bool is_same_memory(const struct linmap_node *node, const void *key)
{
    const struct slice *a = &CONTAINER_OF_CONST(node, struct shared_bytes, node)->bytes;
    const struct slice *b = key;
    return a->data == b->data && a->len == b->len;
}

static struct shared_bytes *shared_ref(struct reserve_pool *pool, struct slice bytes)
{
    struct linmap_node *node =
        linmap_find(&pool->shared, address_hash(bytes), is_same_memory, &bytes);
    if (node == NULL) {
        struct shared_bytes *added = NEW(struct shared_bytes);
        added->bytes = bytes;
        node = &added->node;
        linmap_insert(&pool->shared, node);
        pool->total += bytes.len;
    }
    struct shared_bytes *shared = CONTAINER_OF(node, struct shared_bytes, node);
    shared->refs++;
    return shared;
}

static void shared_unref(struct reserve_pool *pool, struct shared_bytes *shared)
{
    if (shared != NULL && --shared->refs == 0) {
        pool->total -= shared->bytes.len;
        linmap_remove(&pool->shared, &shared->node);
        mem_free(shared);
    }
}

/* ---- accounts -------------------------------------------------------------------------------- */

static uint64_t part_len(const struct reserve_part *part)
{
    return part->own_len + (part->shared == NULL ? 0 : part->shared->bytes.len);
}

static struct reserve_part *first_part(const struct reserve_account *account)
{
    return list_empty(&account->parts)
               ? NULL
               : CONTAINER_OF(account->parts.next, struct reserve_part, link);
}

static void part_add(struct reserve_account *account, uint64_t len, struct slice shared)
{
    struct reserve_part *part = NEW(struct reserve_part);
    ASSERT(shared.len <= len);
    part->own_len = len - shared.len;
    part->shared = shared.len == 0 ? NULL : shared_ref(account->pool, shared);
    part->responses = account->responses;
    list_add_tail(&account->parts, &part->link);
    account->parts_len += len;
    account->pool->total += PART_OVERHEAD_BYTES + part->own_len;
}

/* Frees the parts that have been sent completely, given that `kept_len` bytes are still queued. */
static void parts_trim(struct reserve_account *account, uint64_t kept_len)
{
    for (struct reserve_part *part = first_part(account);
         part != NULL && account->parts_len - part_len(part) >= kept_len;
         part = first_part(account)) {
        account->parts_len -= part_len(part);
        account->pool->total -= PART_OVERHEAD_BYTES + part->own_len;
        shared_unref(account->pool, part->shared);
        list_del(&part->link);
        mem_free(part);
    }
}

static void account_open(struct send_reserve *reserve, struct reserve_pool *pool)
{
    struct reserve_account *account = NEW(struct reserve_account);
    account->pool = pool;
    account->reserve = reserve;
    account->queue_len = reserve->queue->len(reserve);
    account->moved_at = reserve->queue->moved_at(reserve);
    account->serial = ++pool->serial;
    list_init(&account->parts);
    heap_push(&pool->accounts, &account->node);
    reserve->account = account;
}

static void account_close(struct reserve_account *account)
{
    parts_trim(account, 0);
    heap_remove(&account->pool->accounts, &account->node);
    account->reserve->account = NULL;
    mem_free(account);
}

/* Refreshes moved_at, and the account's place in the heap. Returns true if the stream has sent bytes since. */
static bool account_refresh(struct reserve_account *account)
{
    mono_ns moved_at = account->reserve->queue->moved_at(account->reserve);
    if (moved_at == account->moved_at) {
        return false;
    }
    heap_remove(&account->pool->accounts, &account->node);
    account->moved_at = moved_at;
    heap_push(&account->pool->accounts, &account->node);
    return true;
}

/* ---- the pool -------------------------------------------------------------------------------- */

static bool is_stalled_longer(const struct heap_node *a, const struct heap_node *b)
{
    const struct reserve_account *x = CONTAINER_OF_CONST(a, struct reserve_account, node);
    const struct reserve_account *y = CONTAINER_OF_CONST(b, struct reserve_account, node);
    return x->moved_at != y->moved_at ? x->moved_at < y->moved_at : x->serial < y->serial;
}

static void discard_evicted(struct task *task)
{
    struct reserve_pool *pool = CONTAINER_OF(task, struct reserve_pool, discard);
    while (!list_empty(&pool->evicted)) {
        struct send_reserve *reserve =
            CONTAINER_OF(list_pop(&pool->evicted), struct send_reserve, evicted_link);
        reserve->queue->discard(reserve);
    }
}

/* Evicts streams that have been stalled longer than `requester`, until the pool has room. Returns false if it has
 * none. */
static bool make_room(struct reserve_pool *pool, const struct reserve_account *requester)
{
    const struct memory_bounds bounds = admission_bounds(pool->admission);
    uint64_t total_max = memory_bounds_queue(&bounds, RESERVE_TOTAL_BYTES);
    /* If the requester refers to nearly all the pool's bytes, the others share them, so evicting them frees little. */
    bool may_evict = requester->parts_len < total_max / 8 * 7;
    while (pool->total >= total_max && may_evict) {
        struct reserve_account *oldest =
            CONTAINER_OF(heap_min(&pool->accounts), struct reserve_account, node);
        if (account_refresh(oldest)) {
            continue;
        }
        if (oldest == requester || oldest->moved_at + STALL_MIN_NS > loop_now(pool->loop)) {
            break;
        }
        struct send_reserve *reserve = oldest->reserve;
        /* Reset the stream only if it really uses its reserve; otherwise just close its account. */
        if (oldest->parts_len > 0 && reserve->queue->len(reserve) >= GRPC_SEND_HIGH) {
            list_add_tail(&pool->evicted, &reserve->evicted_link);
            loop_task_add(pool->loop, LOOP_OUTPUT, &pool->discard);
        }
        account_close(oldest);
    }
    return pool->total < total_max;
}

struct reserve_pool *reserve_pool_new(struct loop *loop, struct admission *admission,
                                      uint64_t responses_max)
{
    struct reserve_pool *pool = NEW(struct reserve_pool);
    pool->loop = loop;
    pool->admission = admission;
    pool->responses_max = responses_max;
    heap_init(&pool->accounts, is_stalled_longer);
    linmap_init(&pool->shared, shared_hash, NULL);
    list_init(&pool->evicted);
    task_init(&pool->discard, discard_evicted);
    return pool;
}

void reserve_pool_free(struct reserve_pool **out)
{
    struct reserve_pool *pool = *out;
    if (pool == NULL) {
        return;
    }
    ASSERT(heap_min(&pool->accounts) == NULL);
    ASSERT(list_empty(&pool->evicted));
    ASSERT(pool->total == 0);
    loop_task_remove(&pool->discard);
    heap_fini(&pool->accounts);
    linmap_fini(&pool->shared);
    mem_free(pool);
    *out = NULL;
}

/* ---- one stream ------------------------------------------------------------------------------ */

void send_reserve_init(struct send_reserve *reserve, const struct reserve_queue *queue)
{
    *reserve = (struct send_reserve){.queue = queue};
    list_init(&reserve->evicted_link);
}

void send_reserve_fini(struct send_reserve *reserve)
{
    list_del(&reserve->evicted_link);
    if (reserve->account != NULL) {
        account_close(reserve->account);
    }
}

bool send_reserve_take(struct send_reserve *reserve, struct reserve_pool *pool, uint64_t responses)
{
    if (pool == NULL || !list_empty(&reserve->evicted_link) ||
        admission_is_short(pool->admission)) {
        return false;
    }
    send_reserve_update(reserve);
    if (reserve->account == NULL) {
        account_open(reserve, pool);
    }
    struct reserve_account *account = reserve->account;
    const struct reserve_part *first = first_part(account);
    account->responses = responses;
    /* Refuse if the stream has reached both of its own limits: queued responses, and queued bytes. */
    if (first != NULL && responses - first->responses >= pool->responses_max &&
        account->queue_len >= RESERVE_BYTES) {
        return false;
    }
    return make_room(pool, account);
}

/* Charges the growth of the queue as a new part and frees the sent parts, or closes the account if the queue is
 * short. */
void send_reserve__update(struct send_reserve *reserve, struct slice shared)
{
    struct reserve_account *account = reserve->account;
    uint64_t len = reserve->queue->len(reserve);
    if (shared.len > 0 && shared.len < PART_OVERHEAD_BYTES) {
        return; /* Too short to share; the next update charges it as own bytes. */
    }
    if (len < GRPC_SEND_HIGH) {
        account_close(account);
        return;
    }
    if (len > account->queue_len) {
        part_add(account, len - account->queue_len, shared);
    }
    account->queue_len = len;
    parts_trim(account, len);
}
