/* Reports to a tool how much it has read from databases, through any module, so that it can show progress.
 *
 * Threads: an observer belongs to the thread that has set it, and sees only that thread's reads. */
#ifndef STORAGE_BOLT_OBSERVER_H
#define STORAGE_BOLT_OBSERVER_H

#include <stdint.h>

/* Called after every 16 MiB of leaves, with their total. It must not use a database. */
typedef void bolt_observer_fn(void *ctx, uint64_t bytes);

/* NULL removes the observer. */
void bolt_observe_reads(bolt_observer_fn *fn, void *ctx);

#endif
