/* Memory that goes at once: for the simulator, in which a member dies without cleaning up.
 *
 *     struct mem_scope *before = mem_scope_enter(scope);
 *     loop_turn(loop, false);                  // what this allocates belongs to `scope`
 *     mem_scope_enter(before);
 *     ...
 *     mem_scope_free(&scope);                  // the process has died: nothing of it is left
 *
 * A block belongs to the scope that was entered when it was allocated, until it is freed, wherever
 * that happens; resized, it stays with its owner. Only memory of base/mem.h is known here: what a
 * library allocates by itself is not.
 *
 * Without a scope an allocation costs one comparison more.
 *
 * Threads: one. While a scope exists, no other thread may allocate. */
#ifndef BASE_MEM_SCOPE_H
#define BASE_MEM_SCOPE_H

#include <stddef.h>

struct mem_scope;

struct mem_scope *mem_scope_new(void);
/* Releases what belongs to it. It must not be entered. NULLs; safe on NULL. */
void mem_scope_free(struct mem_scope **scope);
/* NULL: what is allocated from here on belongs to nobody. Returns the one entered before. */
struct mem_scope *mem_scope_enter(struct mem_scope *scope);
/* Blocks that belong to it. */
size_t mem_scope_count(const struct mem_scope *scope);
/* Their size, as the allocator has rounded it. Slow: it visits the blocks of all scopes. */
size_t mem_scope_bytes(const struct mem_scope *scope);

#endif
