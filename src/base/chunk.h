/* Chunks: reference-counted memory that many small byte strings share.
 *
 * A chunk_pool hands out space from its newest chunk. To keep a string, take a reference to its
 * chunk; the memory goes when the last reference does. So storing a row costs a pointer bump, and a
 * watcher may hold the row after the store has let go of it.
 *
 * Ownership: the pool holds one reference to its newest chunk.
 * Threads:   references are counted on one thread; others may read the bytes meanwhile. */
#ifndef BASE_CHUNK_H
#define BASE_CHUNK_H

#include <stddef.h>
#include <stdint.h>

#define CHUNK_LEN 65536
/* Strings up to this long share a chunk. A longer one gets a chunk of its own, so a reference to it keeps
 * nothing else in memory: that is cheaper than a copy from about this length on. */
#define CHUNK_SHARED_MAX 4096

struct chunk {
    uint32_t refs;
    uint32_t cap; /* bytes of data; 0 for a chunk of one long string */
    uint32_t used;
    uint32_t is_mapped;
    uint8_t data[];
};

struct chunk_pool {
    struct chunk *newest; /* NULL before the first string */
    /* The owner sets it during a burst. New chunks are then mappings, which are slower to get than heap memory, but
     * return to the system as soon as they are freed. */
    bool is_burst;
};

void chunk_pool_init(struct chunk_pool *pool);
void chunk_pool_fini(struct chunk_pool *pool);
/* Lets the newest chunk go: what comes next starts another. */
void chunk_pool_cut(struct chunk_pool *pool);

/* `len` uninitialised bytes, and in *out their chunk with one reference for the caller. */
__attribute__((returns_nonnull)) uint8_t *chunk_alloc(struct chunk_pool *pool, size_t len,
                                                      struct chunk **out);

static inline struct chunk *chunk_ref(struct chunk *chunk)
{
    chunk->refs++;
    return chunk;
}
/* Safe on NULL. */
void chunk_unref(struct chunk *chunk);

#endif
