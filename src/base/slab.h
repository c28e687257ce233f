/* Slabs: very many small objects of few sizes, packed.
 *
 * malloc adds 8 bytes to every object and rounds up to 16, which is a fifth of a small one. A slab
 * holds objects of one size (a multiple of 8) with nothing between them; the slab of an object is
 * found by its address. A slab without objects goes back to the heap, so what is freed in bulk is
 * given back, whatever the order in which it was allocated.
 *
 * One object keeps its whole slab in memory. So after scattered frees, an owner that can update its
 * pointers repacks the pool: once slab_is_sparse(), it calls slab_move() for each object, at any pace,
 * and then slab_end_moves().
 *
 * Not for objects whose size is unknown when they are freed: the caller says it again.
 *
 * Ownership: the pool owns its slabs; all objects must be freed before slab_fini().
 * Threads:   one at a time.
 * Failure:   none; out of memory ends the process (base/mem.h). */
#ifndef BASE_SLAB_H
#define BASE_SLAB_H

#include "base/coll.h"

#include <stddef.h>
#include <stdint.h>

/* Larger objects come from mem_alloc(). */
#define SLAB_OBJECT_MAX 512
/* The same after slab_init_movable(). The additional sizes are multiples of 64. */
#define SLAB_MOVABLE_MAX 4096
#define SLAB_CLASSES (SLAB_OBJECT_MAX / 8 + (SLAB_MOVABLE_MAX - SLAB_OBJECT_MAX) / 64)

struct slab_pool {
    struct list open[SLAB_CLASSES]; /* slabs with room, by the size of their objects */
    size_t slabs;
    size_t objects; /* in slabs, not yet freed */
    size_t bytes;   /* of those objects */
    size_t object_max;
    size_t
        unused_min; /* the least number of unused bytes in slabs that was seen since the last repacking */
    size_t bytes_before_moves;
    /* Its user's, who counts what may put a password into an object (mem_secret_begin()): meanwhile
     * objects are cleared as they are freed. */
    size_t secret_count;
};

void slab_init(struct slab_pool *pool);
/* For an owner that repacks: objects of up to SLAB_MOVABLE_MAX lie in slabs. */
void slab_init_movable(struct slab_pool *pool);
void slab_fini(struct slab_pool *pool);

/* `len` > 0 uninitialised bytes, aligned for 8-byte words. */
__attribute__((returns_nonnull, alloc_size(2))) void *slab_alloc(struct slab_pool *pool,
                                                                 size_t len);
/* `len` as it was for slab_alloc(). Safe on NULL. */
void slab_free(struct slab_pool *pool, void *object, size_t len);
/* What an object of this length takes in a slab. */
size_t slab_size(size_t len);

/* Returns true if a tenth of the slabs, and 1 MiB, has become unused since the last repacking. That pays for a walk over all objects. */
bool slab_is_sparse(struct slab_pool *pool);
/* Moves the object if that helps to empty its slab, and returns its address. It takes no new slab. */
__attribute__((returns_nonnull, warn_unused_result)) void *slab_move(struct slab_pool *pool,
                                                                     void *object, size_t len);
void slab_end_moves(struct slab_pool *pool);

/* Walks the slabs with room and ASSERTs their counts. */
void slab_check(const struct slab_pool *pool);

#endif
