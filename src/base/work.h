/* A count of the work that a thread has done, kept by the primitives.
 *
 * A budget (base/budget.h) is spent by the loop that it limits, so a loop can forget it. This count
 * cannot be forgotten: comparisons, collections, allocations, the key index, rows, lease keys and
 * watchers add to it whoever calls them. The event loop attributes it to iterations (env/loop.h),
 * and sim/growth bounds it for every kind of request and background task.
 *
 * A step is about 10 ns. The weights are rough, but the same inputs always give the same count.
 * A loop over an array that calls no primitive must count its own steps.
 *
 * Threads: each has its own count. */
#ifndef BASE_WORK_H
#define BASE_WORK_H

#include <stdint.h>

#define WORK_NODE_STEPS 2  /* following a pointer in a list, a map, a tree or the key index */
#define WORK_ALLOC_STEPS 3 /* allocating or freeing heap memory */
#define WORK_ROW_STEPS 40  /* finding or writing a database row, apart from its bytes */
#define WORK_STEP_BYTES 32 /* copied or encoded in one step */

/* With glibc an addition is one instruction, also in position-independent code. Other C libraries
 * cannot load a shared library that uses this model. */
#ifdef __GLIBC__
#define WORK__TLS __attribute__((tls_model("initial-exec")))
#else
#define WORK__TLS
#endif

/* Private to this header. */
extern thread_local unsigned long long work__steps WORK__TLS;

static inline void work_count(uint64_t steps)
{
    work__steps += steps;
}

static inline void work_count_bytes(uint64_t len)
{
    work__steps += len / WORK_STEP_BYTES;
}

/* Returns this thread's count. Only differences are meaningful. */
static inline uint64_t work_done(void)
{
    return work__steps;
}

/* Removes the steps since `mark`, a result of work_done(), and returns them. For the simulator,
 * which runs the jobs of other threads on that of the loop. */
static inline uint64_t work_take_since(uint64_t mark)
{
    uint64_t steps = work__steps - mark;
    work__steps = mark;
    return steps;
}

#endif
