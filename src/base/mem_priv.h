/* Shared by mem.c and mem_scope.c. */
#ifndef BASE_MEM_PRIV_H
#define BASE_MEM_PRIV_H

#include "base/mem_scope.h"

extern size_t mem__scope_count; /* scopes that exist */
/* The number of scopes and secrets, so that one test shows whether releasing memory needs more than free(). */
extern size_t mem__care_count;

static inline bool mem__has_scopes(void)
{
    return __builtin_expect(mem__scope_count != 0, 0);
}

/* The scope that is entered; NULL: none. */
struct mem_scope *mem__scope(void);
/* Records that `ptr` belongs to `scope`, unless that is NULL. `mapped_len` is 0 for a heap block. */
void mem__own(void *ptr, size_t mapped_len, struct mem_scope *scope);
/* Ends the ownership of a block; returns the scope that had it. */
struct mem_scope *mem__disown(const void *ptr);

/* The size of a block that is not a mapping, as the allocator has rounded it. */
size_t mem__heap_len(void *ptr);

#endif
