#include "env/posix/posix_trim.h"

#include "base/mem.h"
#include "env/posix/posix.h"
#include "sim/env/sim.h"
#include "unit.h"

#include <unistd.h>

#define MIB ((uint64_t)1 << 20)

/* The clock is simulated, the heap is the real one. */
TEST(posix_trim, memory_of_a_burst_is_returned_in_slices_and_the_rest_is_kept)
{
    enum { COUNT = 64 * 1024, LEN = 1000, KEPT_EVERY = 1024 };
    struct env *env = sim_env_new(1, NULL);
    struct loop *loop = loop_new(env);
    struct posix_trimmer *trimmer = posix_trimmer_new(loop);
    uint8_t **blocks = mem_array(COUNT, sizeof(blocks[0]));
    for (size_t i = 0; i < COUNT; i++) {
        blocks[i] = memset(mem_alloc(LEN), 7, LEN);
    }
    /* A sanitizer has a heap of its own, which may lie above or below the program. */
    static char in_program_data;
    uintptr_t last = (uintptr_t)blocks[COUNT - 1];
    bool is_on_main_heap = last > (uintptr_t)&in_program_data && last < (uintptr_t)sbrk(0);
    for (size_t i = 0; i < COUNT; i++) {
        if (i % KEPT_EVERY != KEPT_EVERY - 1) {
            mem_free(blocks[i]);
        }
    }
    uint64_t peak = posix_memory_used();
    uint64_t used = peak;
    mem_secret_begin(); /* as during a login or an unfinished HTTP/1 request */
    for (mono_ns until = loop_now(loop) + 30 * NS_PER_SEC; loop_now(loop) < until;) {
        uint64_t before = used;
        loop_turn(loop, true);
        used = posix_memory_used();
        assert_true(!is_on_main_heap || used + 12 * MIB > before);
        assert_true(!is_on_main_heap || used < before + 4 * MIB);
    }
    mem_secret_end();
    assert_true(!is_on_main_heap || used + 50 * MIB < peak);
    for (size_t i = KEPT_EVERY - 1; i < COUNT; i += KEPT_EVERY) {
        for (size_t at = 0; at < LEN; at++) {
            assert_int_equal(blocks[i][at], 7);
        }
        mem_free(blocks[i]);
    }
    mem_free(blocks);
    posix_trimmer_free(&trimmer);
    loop_free(&loop);
    sim_env_free(&env);
}
