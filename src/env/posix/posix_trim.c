/* malloc_trim() cannot be interrupted, and takes about 0.1 ms per MiB that it releases. On another thread it would
 * hold the lock that the loop needs for its allocations. So most pages are released by a sweep, which runs on the
 * loop in short steps:
 *
 * 1. Allocate large blocks until the heap would have to grow, and discard their pages with madvise().
 * 2. Do the same with small blocks.
 * 3. Free all the blocks.
 * 4. Call malloc_trim() if that is worthwhile. Only the smaller gaps and the heaps of other threads are left for it.
 *
 * Sweeps are periodic. Measuring the free memory first would take mallinfo2(), which walks every free chunk. */
#include "env/posix/posix_trim.h"

#include "base/mem.h"
#include "env/posix/posix.h"

#include <malloc.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

/* The pause between sweeps. Each sweep makes memory that is constantly reused fault in again. */
#define SWEEP_EVERY_NS (20 * NS_PER_SEC)
#define STEP_PAUSE_NS NS_PER_MS
/* A smaller process is left alone, and a smaller gain is not worth malloc_trim(). */
#define WORTHWHILE_BYTES ((uint64_t)16 << 20)
/* The size is below glibc's threshold for mmap(). A step with such blocks takes about 0.4 ms. */
#define LARGE_BLOCK_BYTES ((size_t)120 << 10)
#define SMALL_BLOCK_BYTES ((size_t)16 << 10)
#define STEP_BLOCKS 32
/* For posix_trim_large_blocks(): the smallest block that gets its own mapping, and the free space at the end of a heap. */
#define MAPPED_BYTES_MIN (256 << 10)
#define HEAP_SLACK_BYTES (1 << 20)

/* A block comes directly from malloc(): while a secret is held, mem_free() would clear the block and so fault its
 * pages in again. */
struct block {
    struct block *next;
};

struct posix_trimmer {
    struct loop *loop;
    struct timer timer;
    struct block *blocks;     /* allocated by the current sweep */
    size_t block_bytes;       /* size of the next block; 0: the sweep is freeing its blocks */
    uintptr_t heap_end;       /* the break when the sweep began; 0: no sweep is in progress */
    uint64_t used_before;     /* posix_memory_used() when the sweep began */
    uint64_t used_after_trim; /* posix_memory_used() after the last malloc_trim() */
};

static uintptr_t heap_end(void)
{
#ifdef __GLIBC__
    return (uintptr_t)sbrk(0);
#else
    return 0;
#endif
}

/* Allocates one block and discards its pages. Returns false if the main heap, which lies between the program's data
 * and its break, had no free gap of that size. */
static bool discard_free_block(struct posix_trimmer *trimmer)
{
    static char in_program_data;
    uintptr_t page = (uintptr_t)getpagesize();
    struct block *block = malloc(trimmer->block_bytes);
    if (block == NULL) {
        return false;
    }
    /* Only whole pages after the block's link are discarded. */
    uintptr_t from = ((uintptr_t)(block + 1) + page - 1) & ~(page - 1);
    uintptr_t to = ((uintptr_t)block + trimmer->block_bytes) & ~(page - 1);
    if ((uintptr_t)block < (uintptr_t)&in_program_data || to > trimmer->heap_end) {
        free(block);
        return false;
    }
    block->next = trimmer->blocks;
    trimmer->blocks = block;
    if (from < to) {
        (void)madvise((void *)from, to - from, MADV_DONTNEED);
    }
    return true;
}

static void free_blocks(struct posix_trimmer *trimmer, size_t count)
{
    for (; count > 0 && trimmer->blocks != NULL; count--) {
        struct block *block = trimmer->blocks;
        trimmer->blocks = block->next;
        free(block);
    }
}

/* Calls malloc_trim() if the sweep released much memory, or if the process has grown by half since the last call. */
static void end_sweep(struct posix_trimmer *trimmer)
{
    uint64_t used = posix_memory_used();
    bool has_shrunk = used + WORTHWHILE_BYTES <= trimmer->used_before;
    bool has_grown =
        used >= trimmer->used_after_trim + trimmer->used_after_trim / 2 + WORTHWHILE_BYTES;
    if (has_shrunk || has_grown) {
        mem_trim();
        trimmer->used_after_trim = posix_memory_used();
    }
    trimmer->heap_end = 0;
}

/* Does one step. block_bytes gives the phase: LARGE_BLOCK_BYTES (1), SMALL_BLOCK_BYTES (2), or 0 (3 and 4). */
static void sweep_step(struct posix_trimmer *trimmer)
{
    if (trimmer->block_bytes == 0 && trimmer->blocks == NULL) {
        end_sweep(trimmer);
    } else if (trimmer->block_bytes == 0) {
        free_blocks(trimmer, (size_t)16 * STEP_BLOCKS);
    }
    for (unsigned i = 0; i < STEP_BLOCKS && trimmer->block_bytes > 0; i++) {
        if (!discard_free_block(trimmer)) {
            trimmer->block_bytes =
                trimmer->block_bytes == LARGE_BLOCK_BYTES ? SMALL_BLOCK_BYTES : 0;
        }
    }
}

static void trimmer_on_timer(struct timer *timer)
{
    struct posix_trimmer *trimmer = CONTAINER_OF(timer, struct posix_trimmer, timer);
    if (trimmer->heap_end != 0) {
        sweep_step(trimmer);
    } else {
        /* Begin a sweep, unless the process is small. */
        trimmer->used_before = posix_memory_used();
        trimmer->heap_end = trimmer->used_before < WORTHWHILE_BYTES ? 0 : heap_end();
        trimmer->block_bytes = LARGE_BLOCK_BYTES;
    }
    uint64_t pause_ns = trimmer->heap_end != 0 ? STEP_PAUSE_NS : SWEEP_EVERY_NS;
    timer_start(trimmer->loop, timer, loop_now(trimmer->loop) + pause_ns);
}

void posix_trim_large_blocks(void)
{
#ifdef __GLIBC__ /* musl always does this; a sanitizer's allocator ignores the calls */
    (void)mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES_MIN);
    (void)mallopt(M_TRIM_THRESHOLD, HEAP_SLACK_BYTES);
#endif
}

struct posix_trimmer *posix_trimmer_new(struct loop *loop)
{
    struct posix_trimmer *trimmer = NEW(struct posix_trimmer);
    trimmer->loop = loop;
    timer_init(&trimmer->timer, trimmer_on_timer);
    timer_start(loop, &trimmer->timer, loop_now(loop) + SWEEP_EVERY_NS);
    return trimmer;
}

void posix_trimmer_free(struct posix_trimmer **trimmer)
{
    if (*trimmer != NULL) {
        timer_stop((*trimmer)->loop, &(*trimmer)->timer);
        free_blocks(*trimmer, SIZE_MAX);
        mem_free(*trimmer);
        *trimmer = NULL;
    }
}
