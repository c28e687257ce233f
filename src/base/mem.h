/* Memory: the only place that calls malloc, and arenas.
 *
 * Allocation never fails: out of memory ends the process with a sentence, so there is
 * no path for it elsewhere. In exchange, every length that comes from outside must have
 * met a limit before it reaches this module.
 *
 * Threads: mem_* from any thread; an arena belongs to one thread at a time. */
#ifndef BASE_MEM_H
#define BASE_MEM_H

#include "base/work.h"

#include <stddef.h>
#include <stdint.h>

/* Uninitialised, zeroed, resized and released heap memory. len 0 is allowed. */
__attribute__((malloc, alloc_size(1), returns_nonnull)) void *mem_alloc(size_t len);
__attribute__((malloc, alloc_size(1), returns_nonnull)) void *mem_zalloc(size_t len);
__attribute__((malloc, alloc_size(1, 2), returns_nonnull)) void *mem_array(size_t count,
                                                                           size_t size);
__attribute__((alloc_size(2), returns_nonnull)) void *mem_realloc(void *ptr, size_t len);
void mem_free(void *ptr); /* safe on NULL */

/* As mem_realloc(), for arrays that may become very large: from MEM_LARGE on they are mappings of
 * their own, which the kernel moves, so that growing one copies nothing. The owner of such memory
 * says how long it was when it asks again; `len` 0 frees it and returns NULL. */
#define MEM_LARGE ((size_t)1 << 20)
void *mem_resize(void *ptr, size_t old_len, size_t len);

/* `len` zeroed bytes, a power of two and whole pages, at a multiple of `len`; from the system and
 * back to it, apart from the heap. For large blocks that live long: among small ones that come and
 * go, each would keep the holes around it from being given back. */
__attribute__((malloc, alloc_size(1), returns_nonnull)) void *mem_pages_alloc(size_t len);
void mem_pages_free(void *ptr, size_t len);

__attribute__((malloc, returns_nonnull)) char *mem_strdup(const char *text);
__attribute__((malloc, returns_nonnull)) void *mem_dup(const void *data, size_t len);
__attribute__((malloc, returns_nonnull, format(printf, 1, 2))) char *mem_printf(const char *format,
                                                                                ...);

/* Returns the bytes that this thread has allocated, whether or not they were freed since. Only differences are meaningful. */
extern thread_local uint64_t mem__allocated WORK__TLS;
static inline uint64_t mem_allocated(void)
{
    return mem__allocated;
}

/* Hands free heap pages back to the system; after a restore or a large compaction. */
void mem_trim(void);

#define NEW(type) ((type *)mem_zalloc(sizeof(type)))

/* A growing array is a pointer, a count and a capacity, all zero at first; mem_free() releases the items. Both macros
 * evaluate their arguments several times, and may move the items. The first makes room for one more item, and the
 * second appends an uninitialized one and returns a pointer to it. */
#define ARRAY_GROW(items, count, cap)                                                              \
    ((count) < (cap) ? (void)0                                                                     \
                     : (void)((cap) = (cap) == 0 ? 8 : 2 * (cap),                                  \
                              (items) = (typeof(items))mem_realloc(                                \
                                  (void *)(items), (cap) * sizeof(typeof(*(items))))))
#define ARRAY_PUSH(items, count, cap) (ARRAY_GROW(items, count, cap), &(items)[(count)++])

/* Secrets: passwords, which a core dump must not have once they have been compared.
 *
 * From mem_secret_begin() to mem_secret_end() all heap memory is cleared before it is freed, and so
 * is what a growing block leaves behind. The owner of a request with a password calls the first
 * before the request's first byte is stored and the second behind its last release. Then it need
 * not know where copies of the password are made. Only memory that is kept for reuse needs a
 * mem_clear() of its own.
 *
 * Counted; any thread. Meanwhile all threads clear, which costs some instructions a release. */
void mem_secret_begin(void);
void mem_secret_end(void);

/* Zeroes memory that is not read afterwards: no compiler leaves it out. */
void mem_clear(void *ptr, size_t len);

extern size_t mem__secret_count; /* begun and not ended */
extern size_t mem__secrets_ever; /* begun */
static inline bool mem_has_secrets(void)
{
    return __builtin_expect(__atomic_load_n(&mem__secret_count, __ATOMIC_RELAXED) != 0, 0);
}
/* How many there have been: a reader into a buffer that stays compares before and after. */
static inline size_t mem_secrets_ever(void)
{
    return __atomic_load_n(&mem__secrets_ever, __ATOMIC_RELAXED);
}

/* An arena: many small allocations, freed together.
 *
 * Embedded by whoever owns the request or the stream. Blocks grow by doubling up to
 * ARENA_BLOCK_MAX; what is larger gets a block of its own. arena_reset() keeps one
 * block, so a reused arena of small requests allocates nothing in the steady state. */
struct arena_block;
struct arena {
    struct arena_block *head; /* newest block */
    uint8_t *next;            /* first free byte in head */
    uint8_t *end;             /* past the last byte of head */
    size_t used;              /* bytes handed out since init or reset */
};

#define ARENA_BLOCK_MIN 1008 /* with its header the largest size that glibc caches by thread */
#define ARENA_BLOCK_MAX 65536
/* A reset keeps the newest block up to this size, else the first. It holds a small Txn and its response. */
#define ARENA_BLOCK_KEPT ((size_t)2 * ARENA_BLOCK_MIN)

void arena_init(struct arena *arena); /* allocates nothing yet */
void arena_reset(struct arena *arena);
void arena_fini(struct arena *arena);

/* 16-byte aligned, uninitialised / zeroed / copied. */
__attribute__((returns_nonnull)) void *arena_alloc(struct arena *arena, size_t len);
__attribute__((returns_nonnull)) void *arena_zalloc(struct arena *arena, size_t len);
__attribute__((returns_nonnull)) void *arena_dup(struct arena *arena, const void *data, size_t len);
__attribute__((returns_nonnull)) char *arena_strndup(struct arena *arena, const char *text,
                                                     size_t len); /* adds the final 0 */
__attribute__((returns_nonnull, format(printf, 2, 3))) char *arena_printf(struct arena *arena,
                                                                          const char *format, ...);

#define ARENA_NEW(arena, type) ((type *)arena_zalloc((arena), sizeof(type)))

#endif
