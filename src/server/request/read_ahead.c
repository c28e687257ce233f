#include "server/request/read_ahead.h"

#include "base/budget.h"
#include "base/mem.h"
#include "base/poison.h"

/* A batch is half a window, so that one is read while the other is sent. Handing it to a reader costs
 * the loop a few microseconds. */
#define WINDOW_MIN ((size_t)32 << 10)
#define WINDOW_FIRST ((size_t)128 << 10)
#define WINDOW_MAX ((size_t)1 << 20)
#define BATCH_MAX (WINDOW_MAX / 2)
/* How many unused buffers of BATCH_MAX are kept. The allocator would return them to the system, and fault them in
 * again. */
#define SPARES_MAX 4

struct read_ahead_pool {
    size_t refs;        /* one for the owner, and one per batch */
    uint64_t bytes;     /* the total capacity of the batches in use */
    struct list spares; /* unused batches of BATCH_MAX, for reuse */
    size_t spare_count;
    bool is_used;   /* since the last tick */
    bool is_closed; /* The owner has freed the pool; batches still refer to it. */
};

struct batch {
    struct list link;
    struct read_ahead_pool *pool;
    struct read_ahead *owner;  /* NULL once the response has released the batch */
    uint32_t refs;             /* held by the owner, by a read in flight, and by each piece */
    struct backend_read *read; /* NULL once all rows have been read */
    size_t len;
    size_t cap;
    uint8_t bytes[];
};

/* ---- the pool -------------------------------------------------------------------------------- */

struct read_ahead_pool *read_ahead_pool_new(void)
{
    struct read_ahead_pool *pool = NEW(struct read_ahead_pool);
    pool->refs = 1;
    list_init(&pool->spares);
    return pool;
}

static void free_spares(struct read_ahead_pool *pool)
{
    for (; pool->spare_count > 0; pool->spare_count--) {
        mem_free(CONTAINER_OF(list_pop(&pool->spares), struct batch, link));
    }
}

static void pool_unref(struct read_ahead_pool *pool)
{
    if (--pool->refs == 0) {
        mem_free(pool);
    }
}

void read_ahead_pool_free(struct read_ahead_pool **pool)
{
    if (*pool != NULL) {
        (*pool)->is_closed = true;
        free_spares(*pool);
        pool_unref(*pool);
        *pool = NULL;
    }
}

uint64_t read_ahead_pool_bytes(const struct read_ahead_pool *pool)
{
    return pool->bytes;
}

void read_ahead_pool_tick(struct read_ahead_pool *pool)
{
    if (!pool->is_used) {
        free_spares(pool);
    }
    pool->is_used = false;
}

/* Returns true if a quarter of the pool is in use. */
static bool is_memory_in_demand(const struct read_ahead_pool *pool)
{
    return pool->bytes >= READ_AHEAD_BYTES_MAX / 4;
}

static struct batch *batch_new(struct read_ahead_pool *pool, size_t cap)
{
    struct batch *batch = NULL;
    if (cap == BATCH_MAX && pool->spare_count > 0) {
        batch = CONTAINER_OF(list_pop(&pool->spares), struct batch, link);
        pool->spare_count--;
        UNPOISON(batch->bytes, BATCH_MAX);
    } else {
        batch = mem_alloc(sizeof(*batch) + cap);
    }
    *batch = (struct batch){.pool = pool, .refs = 1, .cap = cap};
    pool->refs++;
    pool->bytes += cap;
    pool->is_used = true;
    return batch;
}

static void batch_unref(void *ctx)
{
    struct batch *batch = ctx;
    struct read_ahead_pool *pool = batch->pool;
    if (--batch->refs > 0) {
        return;
    }
    pool->bytes -= batch->cap;
    if (batch->cap == BATCH_MAX && pool->spare_count < SPARES_MAX && !pool->is_closed) {
        POISON(batch->bytes, BATCH_MAX);
        list_add_head(&pool->spares, &batch->link);
        pool->spare_count++;
    } else {
        mem_free(batch);
    }
    pool_unref(pool);
}

/* ---- one response ---------------------------------------------------------------------------- */

void read_ahead_init(struct read_ahead *ahead, struct read_ahead_pool *pool)
{
    *ahead = (struct read_ahead){.pool = pool, .window = WINDOW_FIRST};
    list_init(&ahead->batches);
}

static struct batch *first_batch(const struct read_ahead *ahead)
{
    return list_empty(&ahead->batches) ? NULL
                                       : CONTAINER_OF(ahead->batches.next, struct batch, link);
}

static void release_batch(struct read_ahead *ahead, struct batch *batch)
{
    list_del(&batch->link);
    ahead->bytes -= batch->cap;
    batch->owner = NULL;
    backend_read_abandon(batch->read);
    batch_unref(batch);
}

void read_ahead_fini(struct read_ahead *ahead)
{
    LIST_FOR_EACH (&ahead->batches, link) {
        release_batch(ahead, CONTAINER_OF(link, struct batch, link));
    }
    ahead->wake = NULL;
}

uint8_t *read_ahead_begin(struct read_ahead *ahead, uint64_t left, size_t *room_out)
{
    bool is_pool_half_full = ahead->pool->bytes >= READ_AHEAD_BYTES_MAX / 2;
    size_t window = is_pool_half_full ? WINDOW_MIN : ahead->window;
    size_t cap = (size_t)MIN(window / 2, left);
    if (cap == 0 || ahead->bytes + cap > window ||
        ahead->pool->bytes + cap > READ_AHEAD_BYTES_MAX) {
        return NULL;
    }
    struct batch *batch = batch_new(ahead->pool, cap);
    batch->owner = ahead;
    list_add_tail(&ahead->batches, &batch->link);
    ahead->bytes += cap;
    *room_out = cap;
    return batch->bytes;
}

void read_ahead_wake(struct read_ahead *ahead)
{
    void (*wake)(void *arg) = ahead->wake;
    ahead->wake = NULL;
    if (wake != NULL) {
        wake(ahead->wake_arg);
    }
}

/* Grows the window if the receiver has waited for the batch that was just read. That happens only after the wait,
 * because until the backend knows that the disk is involved, it reads a batch on one thread. With memory to spare
 * the window jumps to the maximum, because only buffers of that size are reused. */
static void grow_if_awaited(struct read_ahead *ahead)
{
    if (ahead->wake != NULL && ahead->window < WINDOW_MAX) {
        ahead->window = is_memory_in_demand(ahead->pool) ? 2 * ahead->window : WINDOW_MAX;
    }
}

static void on_batch_read(void *ctx)
{
    struct batch *batch = ctx;
    batch->read = NULL;
    if (batch->owner != NULL && batch == first_batch(batch->owner)) {
        grow_if_awaited(batch->owner);
        read_ahead_wake(batch->owner);
    }
    batch_unref(batch);
}

void read_ahead_end(struct read_ahead *ahead, size_t len, struct read_list *list)
{
    struct batch *batch = CONTAINER_OF(ahead->batches.prev, struct batch, link);
    ASSERT(len <= batch->cap);
    batch->len = len;
    if (len == 0) {
        ASSERT(read_list_is_empty(list));
        release_batch(ahead, batch);
    } else if (!read_list_is_empty(list)) {
        batch->refs++;
        batch->read = backend_read_start(list, on_batch_read, batch);
    }
}

bool read_ahead_is_empty(const struct read_ahead *ahead)
{
    return list_empty(&ahead->batches);
}

bool read_ahead_take(struct read_ahead *ahead, size_t want, struct reply_piece *out)
{
    struct batch *batch = first_batch(ahead);
    if (batch == NULL || batch->read != NULL) {
        return false;
    }
    size_t len = (size_t)MIN(want, batch->len - ahead->taken);
    *out = (struct reply_piece){
        .bytes = slice_of(batch->bytes + ahead->taken, len), .release = batch_unref, .ctx = batch};
    batch->refs++;
    ahead->taken += len;
    if (ahead->taken == batch->len) {
        ahead->taken = 0;
        release_batch(ahead, batch);
        /* If even the newest batch has been read, the readers are waiting for the receiver. */
        bool is_receiver_slow = !list_empty(&ahead->batches) &&
                                CONTAINER_OF(ahead->batches.prev, struct batch, link)->read == NULL;
        if (is_receiver_slow && ahead->window > WINDOW_FIRST && is_memory_in_demand(ahead->pool)) {
            ahead->window /= 2;
        }
    }
    return true;
}

bool read_ahead_wait(struct read_ahead *ahead, void (*wake)(void *arg), void *arg)
{
    const struct batch *batch = first_batch(ahead);
    if (batch == NULL || batch->read == NULL) {
        return false;
    }
    ahead->wake = wake;
    ahead->wake_arg = arg;
    return true;
}
