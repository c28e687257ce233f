#include "base/chunk.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/poison.h"

static struct chunk *chunk_new(size_t len, uint32_t cap)
{
    struct chunk *chunk = mem_alloc(sizeof(*chunk) + len);
    *chunk = (struct chunk){.refs = 1, .cap = cap};
    return chunk;
}

static struct chunk *chunk_map(void)
{
    struct chunk *chunk = mem_pages_alloc(CHUNK_LEN);
    *chunk = (struct chunk){.refs = 1, .cap = CHUNK_LEN - sizeof(*chunk), .is_mapped = true};
    return chunk;
}

void chunk_pool_init(struct chunk_pool *pool)
{
    *pool = (struct chunk_pool){0};
}

void chunk_pool_cut(struct chunk_pool *pool)
{
    chunk_unref(pool->newest);
    pool->newest = NULL;
}

void chunk_pool_fini(struct chunk_pool *pool)
{
    chunk_pool_cut(pool);
}

uint8_t *chunk_alloc(struct chunk_pool *pool, size_t len, struct chunk **out)
{
    if (len > CHUNK_SHARED_MAX) {
        *out = chunk_new(len, 0);
        return (*out)->data;
    }
    struct chunk *chunk = pool->newest;
    if (chunk == NULL || chunk->cap - chunk->used < len) {
        chunk_pool_cut(pool);
        chunk = pool->is_burst ? chunk_map() : chunk_new(CHUNK_LEN, CHUNK_LEN);
        POISON(chunk->data, chunk->cap);
        pool->newest = chunk;
    }
    uint8_t *data = chunk->data + chunk->used;
    chunk->used += (uint32_t)len;
    UNPOISON(data, len);
    *out = chunk_ref(chunk);
    return data;
}

void chunk_unref(struct chunk *chunk)
{
    if (chunk == NULL) {
        return;
    }
    ASSERT(chunk->refs > 0);
    if (--chunk->refs > 0) {
        return;
    }
    if (chunk->is_mapped) {
        UNPOISON(chunk->data, chunk->cap);
        mem_pages_free(chunk, CHUNK_LEN);
    } else {
        mem_free(chunk);
    }
}
