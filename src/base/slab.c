/* A slab is SLAB_BYTES of memory at a multiple of SLAB_BYTES: clearing the low bits of an object's
 * address gives its slab.
 *
 * Invariants:
 *  1. Objects in [objects, next) were handed out at least once; those free again are chained
 *     through their first word from `free`.
 *  2. A slab is on open[] of its size exactly while an object would fit; it has at least one
 *     object, but for one empty slab of a size, kept so that a single object coming and going at
 *     the edge does not cost a slab each time. */
#include "base/slab.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/poison.h"
#include "base/work.h"

#define SLAB_BYTES ((size_t)65536)
#define SPARSE_BYTES_MIN ((size_t)1 << 20)
#define SLAB_MAGIC 0x736c6162u

struct slab {
    uint32_t magic;
    uint32_t size; /* of an object */
    uint32_t used;
    uint32_t next; /* offset of the first byte never handed out */
    uint8_t *free;
    struct list link;
};
static_assert(sizeof(struct slab) % 8 == 0, "objects are aligned");

static size_t class_of(size_t size)
{
    return (size <= SLAB_OBJECT_MAX ? size / 8
                                    : SLAB_OBJECT_MAX / 8 + (size - SLAB_OBJECT_MAX) / 64) -
           1;
}

static bool is_full(const struct slab *slab)
{
    return slab->free == NULL && slab->next + slab->size > SLAB_BYTES;
}

static struct slab *slab_of(const void *object)
{
    struct slab *slab = (struct slab *)((uintptr_t)object & ~(uintptr_t)(SLAB_BYTES - 1));
    ASSERT(slab->magic == SLAB_MAGIC);
    return slab;
}

static struct slab *slab_new(struct slab_pool *pool, size_t size)
{
    struct slab *slab = mem_pages_alloc(SLAB_BYTES);
    *slab = (struct slab){.magic = SLAB_MAGIC, .size = (uint32_t)size, .next = sizeof(*slab)};
    POISON((uint8_t *)slab + sizeof(*slab), SLAB_BYTES - sizeof(*slab));
    list_add_head(&pool->open[class_of(size)], &slab->link);
    pool->slabs++;
    return slab;
}

static void slab_drop(struct slab_pool *pool, struct slab *slab)
{
    ASSERT(slab->used == 0);
    list_del(&slab->link);
    pool->slabs--;
    slab->magic = 0;
    UNPOISON((uint8_t *)slab + sizeof(*slab), SLAB_BYTES - sizeof(*slab));
    mem_pages_free(slab, SLAB_BYTES);
}

void slab_init(struct slab_pool *pool)
{
    *pool = (struct slab_pool){.object_max = SLAB_OBJECT_MAX};
    for (size_t i = 0; i < SLAB_CLASSES; i++) {
        list_init(&pool->open[i]);
    }
}

void slab_init_movable(struct slab_pool *pool)
{
    slab_init(pool);
    pool->object_max = SLAB_MOVABLE_MAX;
}

void slab_fini(struct slab_pool *pool)
{
    ASSERT(pool->objects == 0);
    for (size_t i = 0; i < SLAB_CLASSES; i++) {
        while (!list_empty(&pool->open[i])) {
            slab_drop(pool, CONTAINER_OF(pool->open[i].next, struct slab, link));
        }
    }
    ASSERT(pool->slabs == 0);
}

size_t slab_size(size_t len)
{
    return len <= SLAB_OBJECT_MAX    ? (len + 7) & ~(size_t)7
           : len <= SLAB_MOVABLE_MAX ? (len + 63) & ~(size_t)63
                                     : len;
}

void *slab_alloc(struct slab_pool *pool, size_t len)
{
    ASSERT(len > 0);
    if (len > pool->object_max) {
        return mem_alloc(len);
    }
    size_t size = slab_size(len);
    struct list *open = &pool->open[class_of(size)];
    struct slab *slab =
        list_empty(open) ? slab_new(pool, size) : CONTAINER_OF(open->next, struct slab, link);
    uint8_t *object = slab->free;
    if (object != NULL) {
        UNPOISON(object, size);
        memcpy(&slab->free, object, sizeof(slab->free));
    } else {
        object = (uint8_t *)slab + slab->next;
        slab->next += (uint32_t)size;
        UNPOISON(object, size);
    }
    POISON(object + len, size - len);
    slab->used++;
    pool->objects++;
    pool->bytes += size;
    if (is_full(slab)) {
        list_del(&slab->link);
    }
    return object;
}

void slab_free(struct slab_pool *pool, void *object, size_t len)
{
    if (object == NULL) {
        return;
    }
    if (len > pool->object_max) {
        mem_free(object);
        return;
    }
    struct slab *slab = slab_of(object);
    struct list *open = &pool->open[class_of(slab->size)];
    ASSERT(slab->size == slab_size(len));
    ASSERT(slab->used > 0);
    bool was_full = is_full(slab);
    UNPOISON(object, slab->size);
    if (pool->secret_count > 0) {
        mem_clear(object, slab->size);
    }
    memcpy(object, &slab->free, sizeof(slab->free));
    slab->free = object;
    POISON(object, slab->size);
    slab->used--;
    pool->objects--;
    pool->bytes -= slab->size;
    if (was_full) {
        list_add_tail(open, &slab->link);
    } else if (slab->used == 0 && (open->next != &slab->link || open->prev != &slab->link)) {
        slab_drop(pool, slab);
    }
}

static size_t unused_bytes(const struct slab_pool *pool)
{
    return pool->slabs * SLAB_BYTES - pool->bytes;
}

bool slab_is_sparse(struct slab_pool *pool)
{
    size_t unused = unused_bytes(pool);
    pool->unused_min = unused < pool->unused_min ? unused : pool->unused_min;
    pool->bytes_before_moves = pool->bytes;
    return unused - pool->unused_min >= SPARSE_BYTES_MIN &&
           unused - pool->unused_min >= pool->slabs * SLAB_BYTES / 10;
}

/* Objects go to the first slab with room, which stays the first until it is full. So one walk leaves
 * each slab empty or nearly full, except for one of each size. */
void *slab_move(struct slab_pool *pool, void *object, size_t len)
{
    if (len > pool->object_max) {
        return object;
    }
    const struct slab *slab = slab_of(object);
    if (is_full(slab) || (size_t)slab->used * slab->size >= SLAB_BYTES / 16 * 15 ||
        pool->open[class_of(slab->size)].next == &slab->link) {
        return object;
    }
    void *moved = memcpy(slab_alloc(pool, len), object, len);
    work_count_bytes(len);
    slab_free(pool, object, len);
    return moved;
}

void slab_end_moves(struct slab_pool *pool)
{
    for (size_t i = 0; i < SLAB_CLASSES; i++) {
        struct list *open = &pool->open[i];
        if (!list_empty(open) && CONTAINER_OF(open->next, struct slab, link)->used == 0) {
            slab_drop(pool, CONTAINER_OF(open->next, struct slab, link));
        }
    }
    /* What was freed meanwhile may lie where the walk had been already, and counts towards the next one. */
    size_t freed =
        pool->bytes_before_moves > pool->bytes ? pool->bytes_before_moves - pool->bytes : 0;
    pool->unused_min = unused_bytes(pool) > freed ? unused_bytes(pool) - freed : 0;
}

void slab_check(const struct slab_pool *pool)
{
    for (size_t i = 0; i < SLAB_CLASSES; i++) {
        size_t empty = 0;
        LIST_FOR_EACH (&pool->open[i], node) {
            const struct slab *slab = CONTAINER_OF_CONST(node, struct slab, link);
            ASSERT(slab->magic == SLAB_MAGIC);
            ASSERT(class_of(slab->size) == i);
            ASSERT(!is_full(slab));
            ASSERT(slab->used <= (slab->next - sizeof(*slab)) / slab->size);
            empty += slab->used == 0;
        }
        ASSERT(empty <= 1);
    }
    ASSERT(pool->slabs > 0 || pool->objects == 0);
}
