#include "base/mem.h"

#include "base/err.h"
#include "base/mem_priv.h"
#include "base/poison.h"
#include "base/work.h"

#include <malloc.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

thread_local uint64_t mem__allocated WORK__TLS;

/* Every allocation of `len` bytes passes here. */
static void *must(void *ptr, size_t len)
{
    mem__allocated += len;
    if (__builtin_expect(ptr == NULL, 0)) {
        fatal("out of memory: %zu more bytes were needed; give the process more memory", len);
    }
    return ptr;
}

/* ---- secrets --------------------------------------------------------------------------------- */

/* A request is not longer. Clearing gigabytes of anything else would hold up the loop. */
#define SECRET_BLOCK_MAX ((size_t)8 << 20)

size_t mem__secret_count;
size_t mem__secrets_ever;
size_t mem__care_count;

void mem_secret_begin(void)
{
    __atomic_add_fetch(&mem__care_count, 1, __ATOMIC_RELAXED);
    __atomic_add_fetch(&mem__secret_count, 1, __ATOMIC_RELAXED);
    __atomic_add_fetch(&mem__secrets_ever, 1, __ATOMIC_RELAXED);
}

void mem_secret_end(void)
{
    size_t before = __atomic_fetch_sub(&mem__secret_count, 1, __ATOMIC_RELAXED);
    ASSERT(before > 0);
    __atomic_sub_fetch(&mem__care_count, 1, __ATOMIC_RELAXED);
}

void mem_clear(void *ptr, size_t len)
{
    if (len > 0) {
        explicit_bzero(ptr, len);
    }
}

/* Writing to a page that the owner never touched would make it resident, so that freeing buffers could exceed the memory
 * limit. Reading it does not. */
static void clear_used_pages(uint8_t *at, size_t len)
{
    enum { PAGE_BYTES_MIN = 4096 };
    while (len > 0) {
        size_t part = PAGE_BYTES_MIN - (uintptr_t)at % PAGE_BYTES_MIN;
        part = part < len ? part : len;
        if (at[0] != 0 || memcmp(at, at + 1, part - 1) != 0) {
            mem_clear(at, part);
        }
        at += part;
        len -= part;
    }
}

/* Not inline: where the compiler knows how much was asked for, it takes the rest of the block for
 * other memory. */
__attribute__((noinline)) static void free_secret(void *ptr)
{
    size_t len = malloc_usable_size(ptr);
    UNPOISON(ptr, len);
    clear_used_pages(ptr, len <= SECRET_BLOCK_MAX ? len : 0);
    free(ptr);
}

/* Does what realloc() does, which may leave the old bytes where they were. */
__attribute__((noinline)) static void *resize_secret(void *ptr, size_t len)
{
    size_t old_len = malloc_usable_size(ptr);
    if (ptr == NULL || old_len > SECRET_BLOCK_MAX) {
        return realloc(ptr, len);
    }
    void *moved = malloc(len);
    if (moved != NULL) {
        UNPOISON(ptr, old_len);
        memcpy(moved, ptr, old_len < len ? old_len : len);
        free_secret(ptr);
    }
    return moved;
}

/* ---- the heap -------------------------------------------------------------------------------- */

size_t mem__heap_len(void *ptr)
{
    return malloc_usable_size(ptr);
}

/* New memory belongs to the scope that is entered, if there is one. */
static void *owned(void *ptr, size_t mapped_len)
{
    work_count(WORK_ALLOC_STEPS);
    if (mem__has_scopes()) {
        mem__own(ptr, mapped_len, mem__scope());
    }
    return ptr;
}

static void disown(const void *ptr)
{
    if (mem__has_scopes()) {
        mem__disown(ptr);
    }
}

void *mem_alloc(size_t len)
{
    return owned(must(malloc(len == 0 ? 1 : len), len), 0);
}

void *mem_zalloc(size_t len)
{
    return owned(must(calloc(1, len == 0 ? 1 : len), len), 0);
}

void *mem_array(size_t count, size_t size)
{
    size_t len;
    ASSERT(!ckd_mul(&len, count, size));
    return mem_zalloc(len);
}

static bool takes_care(void)
{
    return __builtin_expect(__atomic_load_n(&mem__care_count, __ATOMIC_RELAXED) != 0, 0);
}

__attribute__((noinline)) static void *resize_with_care(void *ptr, size_t len)
{
    struct mem_scope *scope = !mem__has_scopes() ? NULL
                              : ptr == NULL      ? mem__scope()
                                                 : mem__disown(ptr);
    void *moved = must(mem_has_secrets() ? resize_secret(ptr, len) : realloc(ptr, len), len);
    mem__own(moved, 0, scope);
    return moved;
}

__attribute__((noinline)) static void free_with_care(void *ptr)
{
    disown(ptr);
    if (mem_has_secrets()) {
        free_secret(ptr);
    } else {
        free(ptr);
    }
}

void *mem_realloc(void *ptr, size_t len)
{
    len = len == 0 ? 1 : len;
    return takes_care() ? resize_with_care(ptr, len) : must(realloc(ptr, len), len);
}

void mem_free(void *ptr)
{
    work_count(WORK_ALLOC_STEPS);
    if (takes_care()) {
        free_with_care(ptr);
    } else {
        free(ptr);
    }
}

static void *map(size_t len)
{
    void *ptr = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    return must(ptr == MAP_FAILED ? NULL : ptr, len);
}

static void unmap(uint8_t *ptr, size_t len)
{
    if (len > 0 && munmap(ptr, len) != 0) {
        /* A hole may be one mapping too many for the kernel: keep the addresses, not the memory. */
        madvise(ptr, len, MADV_DONTNEED);
    }
}

void *mem_pages_alloc(size_t len)
{
    ASSERT(len > 0 && (len & (len - 1)) == 0);
    /* The kernel puts mappings side by side, so that behind the first aligned one all are. */
    uint8_t *ptr = map(len);
    size_t off = (uintptr_t)ptr & (len - 1);
    if (off == 0) {
        return owned(ptr, len);
    }
    unmap(ptr, len);
    ptr = map(2 * len);
    size_t head = (len - ((uintptr_t)ptr & (len - 1))) & (len - 1);
    unmap(ptr, head);
    unmap(ptr + head + len, len - head);
    return owned(ptr + head, len);
}

void mem_pages_free(void *ptr, size_t len)
{
    disown(ptr);
    unmap(ptr, len);
}

/* Whole pages, however long those are. */
static size_t mapped_len(size_t len)
{
    const size_t step = (size_t)64 << 10;
    ASSERT(len <= SIZE_MAX - step);
    return (len + step - 1) & ~(step - 1);
}

static void *mapping_resize(uint8_t *ptr, size_t old_len, size_t len)
{
    struct mem_scope *scope = mem__has_scopes() ? mem__disown(ptr) : NULL;
    if (len <= old_len) {
        unmap(ptr + len, old_len - len);
        mem__own(ptr, len, scope);
        return ptr;
    }
    void *moved = mremap(ptr, old_len, len, MREMAP_MAYMOVE);
    must(moved == MAP_FAILED ? NULL : moved, len - old_len);
    mem__own(moved, len, scope);
    return moved;
}

void *mem_resize(void *ptr, size_t old_len, size_t len)
{
    bool was_mapped = old_len >= MEM_LARGE;
    bool is_mapped = len >= MEM_LARGE;
    ASSERT((ptr == NULL) == (old_len == 0));
    if (was_mapped && is_mapped) {
        return mapping_resize(ptr, mapped_len(old_len), mapped_len(len));
    }
    if (!was_mapped && !is_mapped && len > 0) {
        return mem_realloc(ptr, len);
    }
    void *other = len == 0    ? NULL
                  : is_mapped ? owned(map(mapped_len(len)), mapped_len(len))
                              : mem_alloc(len);
    if (old_len > 0 && len > 0) {
        memcpy(other, ptr, old_len < len ? old_len : len);
    }
    if (was_mapped) {
        disown(ptr);
        unmap(ptr, mapped_len(old_len));
    } else {
        mem_free(ptr);
    }
    return other;
}

char *mem_strdup(const char *text)
{
    return mem_dup(text, strlen(text) + 1);
}

void *mem_dup(const void *data, size_t len)
{
    void *copy = mem_alloc(len);
    work_count_bytes(len);
    if (len > 0) {
        memcpy(copy, data, len);
    }
    return copy;
}

char *mem_printf(const char *format, ...)
{
    char *text = NULL;
    va_list args;
    va_start(args, format);
    int len = vasprintf(&text, format, args);
    va_end(args);
    return owned(must(len < 0 ? NULL : text, len < 0 ? 0 : (size_t)len), 0);
}

void mem_trim(void)
{
#ifdef __GLIBC__ /* musl has no such call */
    malloc_trim(0);
#endif
}

/* ---- arenas ---------------------------------------------------------------------------------- */

struct arena_block {
    struct arena_block *prev;
    size_t cap; /* usable bytes */
    alignas(16) uint8_t bytes[];
};

void arena_init(struct arena *arena)
{
    *arena = (struct arena){0};
}

static void blocks_free_until(struct arena_block *block, const struct arena_block *keep)
{
    while (block != keep) {
        struct arena_block *prev = block->prev;
        mem_free(block);
        block = prev;
    }
}

void arena_reset(struct arena *arena)
{
    arena->used = 0;
    if (arena->head == NULL) {
        return;
    }
    struct arena_block *kept = arena->head;
    while (kept->prev != NULL && kept->cap > ARENA_BLOCK_KEPT) {
        kept = kept->prev;
    }
    blocks_free_until(arena->head, kept);
    blocks_free_until(kept->prev, NULL);
    kept->prev = NULL;
    arena->head = kept;
    if (kept->cap > ARENA_BLOCK_MAX) {
        arena_fini(arena);
        return;
    }
    arena->next = kept->bytes;
    arena->end = kept->bytes + kept->cap;
    POISON(kept->bytes, kept->cap);
}

void arena_fini(struct arena *arena)
{
    blocks_free_until(arena->head, NULL);
    *arena = (struct arena){0};
}

static void block_add(struct arena *arena, size_t len)
{
    size_t cap = arena->head == NULL ? ARENA_BLOCK_MIN : arena->head->cap * 2;
    if (cap > ARENA_BLOCK_MAX) {
        cap = ARENA_BLOCK_MAX;
    }
    if (cap < len) {
        cap = len;
    }
    struct arena_block *block = mem_alloc(sizeof(*block) + cap);
    block->prev = arena->head;
    block->cap = cap;
    arena->head = block;
    arena->next = block->bytes;
    arena->end = block->bytes + cap;
    POISON(block->bytes, cap);
}

void *arena_alloc(struct arena *arena, size_t len)
{
    size_t rounded = (len + 15) & ~(size_t)15;
    size_t spaced = rounded + POISON_RED_ZONE_BYTES;
    ASSERT(spaced >= len && rounded >= len);
    if ((size_t)(arena->end - arena->next) < spaced || arena->head == NULL) {
        block_add(arena, spaced);
    }
    work_count(1);
    void *ptr = arena->next;
    arena->next += spaced;
    arena->used += rounded;
    UNPOISON(ptr, len);
    return ptr;
}

void *arena_zalloc(struct arena *arena, size_t len)
{
    return memset(arena_alloc(arena, len), 0, len);
}

void *arena_dup(struct arena *arena, const void *data, size_t len)
{
    void *copy = arena_alloc(arena, len);
    work_count_bytes(len);
    if (len > 0) {
        memcpy(copy, data, len);
    }
    return copy;
}

char *arena_strndup(struct arena *arena, const char *text, size_t len)
{
    char *copy = arena_alloc(arena, len + 1);
    memcpy(copy, text, len);
    copy[len] = '\0';
    return copy;
}

char *arena_printf(struct arena *arena, const char *format, ...)
{
    va_list args;
    va_list again;
    va_start(args, format);
    va_copy(again, args);
    int len = vsnprintf(NULL, 0, format, args);
    va_end(args);
    ASSERT(len >= 0);
    char *text = arena_alloc(arena, (size_t)len + 1);
    vsnprintf(text, (size_t)len + 1, format, again);
    va_end(again);
    return text;
}
