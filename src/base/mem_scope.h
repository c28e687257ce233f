/* A scope frees all its memory together. The simulator uses it for a member that dies without cleaning up.
 *
 *     struct mem_scope *before = mem_scope_enter(scope);
 *     loop_turn(loop, false);                  // what this allocates belongs to `scope`
 *     mem_scope_enter(before);
 *     ...
 *     mem_scope_free(&scope);                  // the process has died: nothing of it is left
 *
 * A block belongs to the scope that was entered when it was allocated, until it is freed, in any scope; resizing
 * keeps its owner. Only memory from base/mem.h is tracked, not what a library allocates itself.
 *
 * Without a scope an allocation costs one comparison more.
 *
 * Threads: one. While a scope exists, no other thread may allocate. */
#ifndef BASE_MEM_SCOPE_H
#define BASE_MEM_SCOPE_H

#include <stddef.h>

struct mem_scope;

struct mem_scope *mem_scope_new(void);
/* Frees the scope and all its blocks, and sets *scope to NULL. It must not be entered. Safe on NULL. */
void mem_scope_free(struct mem_scope **scope);
/* Makes `scope` the owner of further allocations; with NULL they have none. Returns the previous scope. */
struct mem_scope *mem_scope_enter(struct mem_scope *scope);
/* Returns the number of the scope's blocks. */
size_t mem_scope_count(const struct mem_scope *scope);
/* Returns the size of the scope's blocks, as the allocator has rounded them. Slow: it visits the blocks of all
 * scopes. */
size_t mem_scope_bytes(const struct mem_scope *scope);

#endif
