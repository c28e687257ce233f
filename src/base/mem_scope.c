/* Tracks which scope owns each allocated block. The allocator (base/mem.c) calls mem__own() and mem__disown() while
 * any scope exists.
 *
 * The owners are in one hash table with linear probing, keyed by the block's address (Knuth, volume 3, 6.4,
 * algorithms L and R). A header before each block would keep AddressSanitizer from detecting underflows. */
#include "base/mem_scope.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/mem_priv.h"

#define CAP_MIN ((size_t)4096)

struct mem_scope {
    size_t count;
};

struct owned_block {
    void *ptr;         /* NULL in an empty slot */
    size_t mapped_len; /* the length of a block of mapped pages; 0 for a heap block */
    struct mem_scope *scope;
};

size_t mem__scope_count; /* the number of existing scopes */

static struct {
    struct mem_scope *entered;
    struct owned_block *slots;
    size_t cap; /* a power of two */
    size_t count;
    bool is_growing; /* the table's own memory belongs to no scope */
} table;

/* Freed objects in slabs are poisoned, and must be unpoisoned before their addresses are reused. */
void __asan_unpoison_memory_region(const volatile void *index, size_t len) __attribute__((weak));

/* Returns the slot at which probing for `ptr` starts (Fibonacci hashing). */
static size_t home_slot(const void *ptr)
{
    return (size_t)(((uintptr_t)ptr >> 4) * 0x9e3779b97f4a7c15u >> 20) & (table.cap - 1);
}

/* Returns the slot of `ptr`, or the empty slot where it would be inserted. */
static size_t find_slot(const void *ptr)
{
    size_t index = home_slot(ptr);
    while (table.slots[index].ptr != NULL && table.slots[index].ptr != ptr) {
        index = (index + 1) & (table.cap - 1);
    }
    return index;
}

static void grow(void)
{
    struct owned_block *old = table.slots;
    size_t old_cap = table.cap;
    table.is_growing = true;
    table.cap = old_cap == 0 ? CAP_MIN : 2 * old_cap;
    table.slots = mem_array(table.cap, sizeof(*table.slots));
    for (size_t i = 0; i < old_cap; i++) {
        if (old[i].ptr != NULL) {
            table.slots[find_slot(old[i].ptr)] = old[i];
        }
    }
    mem_free(old);
    table.is_growing = false;
}

struct mem_scope *mem__scope(void)
{
    return table.entered;
}

void mem__own(void *ptr, size_t mapped_len, struct mem_scope *scope)
{
    if (scope == NULL || table.is_growing) {
        return;
    }
    if (2 * (table.count + 1) > table.cap) {
        grow();
    }
    struct owned_block *slot = &table.slots[find_slot(ptr)];
    ASSERT(slot->ptr == NULL);
    *slot = (struct owned_block){.ptr = ptr, .mapped_len = mapped_len, .scope = scope};
    table.count++;
    scope->count++;
}

/* Removes slot `index`, and moves back the later entries that probing would otherwise no longer find. */
static void remove_at(size_t index)
{
    table.slots[index].scope->count--;
    table.count--;
    for (size_t next = index;;) {
        next = (next + 1) & (table.cap - 1);
        if (table.slots[next].ptr == NULL) {
            break;
        }
        size_t home = home_slot(table.slots[next].ptr);
        /* An entry stays if its home slot is cyclically in (index, next]. Otherwise it moves into the hole. */
        bool is_between =
            index <= next ? index < home && home <= next : index < home || home <= next;
        if (!is_between) {
            table.slots[index] = table.slots[next];
            index = next;
        }
    }
    table.slots[index] = (struct owned_block){0};
}

struct mem_scope *mem__disown(const void *ptr)
{
    if (ptr == NULL || table.is_growing || table.count == 0) {
        return NULL;
    }
    size_t index = find_slot(ptr);
    struct mem_scope *scope = table.slots[index].scope;
    if (table.slots[index].ptr != NULL) {
        remove_at(index);
    }
    return scope;
}

struct mem_scope *mem_scope_new(void)
{
    struct mem_scope *before = mem_scope_enter(NULL);
    struct mem_scope *scope = NEW(struct mem_scope);
    mem_scope_enter(before);
    mem__scope_count++;
    mem__care_count++; /* makes mem_free() look up the block's owner */
    return scope;
}

struct mem_scope *mem_scope_enter(struct mem_scope *scope)
{
    struct mem_scope *before = table.entered;
    table.entered = scope;
    return before;
}

size_t mem_scope_count(const struct mem_scope *scope)
{
    return scope->count;
}

size_t mem_scope_bytes(const struct mem_scope *scope)
{
    size_t bytes = 0;
    for (size_t i = 0; i < table.cap; i++) {
        const struct owned_block *block = &table.slots[i];
        if (block->scope == scope) {
            bytes += block->mapped_len > 0 ? block->mapped_len : mem__heap_len(block->ptr);
        }
    }
    return bytes;
}

/* Frees a block. The allocator then calls mem__disown(), which removes its slot. */
static void free_block(const struct owned_block *block)
{
    void *ptr = block->ptr;
    size_t len = block->mapped_len;
    if (len == 0) {
        mem_free(ptr);
        return;
    }
    if (__asan_unpoison_memory_region != NULL) {
        __asan_unpoison_memory_region(ptr, len);
    }
    mem_pages_free(ptr, len);
}

void mem_scope_free(struct mem_scope **scope_ptr)
{
    struct mem_scope *scope = *scope_ptr;
    if (scope == NULL) {
        return;
    }
    ASSERT(table.entered != scope);
    /* A release may move another block into its slot or, by wrapping around, into an earlier one. */
    while (scope->count > 0) {
        for (size_t i = 0; i < table.cap; i++) {
            while (table.slots[i].ptr != NULL && table.slots[i].scope == scope) {
                free_block(&table.slots[i]);
            }
        }
    }
    mem_free(scope);
    *scope_ptr = NULL;
    mem__care_count--;
    if (--mem__scope_count == 0) {
        mem_free(table.slots);
        table.slots = NULL;
        table.cap = 0;
    }
}
