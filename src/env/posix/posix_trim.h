/* Returns free heap memory to the system, so that a burst of streams or leases does not set the size
 * of the process for good. glibc does that only for the end of the heap.
 *
 * Create one for the process. It does nothing with other C libraries.
 *
 * Threads: loop thread only. */
#ifndef ENV_POSIX_TRIM_H
#define ENV_POSIX_TRIM_H

#include "env/loop.h"

struct posix_trimmer;
struct posix_trimmer *posix_trimmer_new(struct loop *loop);
/* Call it before the loop is freed. It is safe on NULL. */
void posix_trimmer_free(struct posix_trimmer **trimmer);

/* Makes free() return large blocks to the system, at the cost of page faults for each new one. Otherwise every thread's heap
 * keeps up to twice the largest block that was ever freed, and mem_trim() releases that only for the main thread. */
void posix_trim_large_blocks(void);

#endif
