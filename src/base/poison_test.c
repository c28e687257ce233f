/* Plants each kind of memory error in a child process, which ASan must stop. */
#include "base/poison.h"

#include "base/bytes.h"
#include "base/chunk.h"
#include "base/mem.h"
#include "base/slab.h"

#include "unit.h"

#ifdef HAS_ASAN
#include <sys/wait.h>
#include <unistd.h>

#define REPORTED_STATUS 77

/* ASan calls it before it prints anything. */
void __asan_on_error(void);
void __asan_on_error(void)
{
    _exit(REPORTED_STATUS);
}

static bool is_write_reported(void *base, size_t offset)
{
    int status = 0;
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        /* The compiler must not know the size of the allocation. */
        volatile uint8_t *volatile at = base;
        at[offset] = 1;
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFEXITED(status) && WEXITSTATUS(status) == REPORTED_STATUS;
}

TEST(poison, an_overflow_of_an_arena_allocation_is_reported)
{
    static const size_t lengths[] = {0, 1, 8, 16, 33, ARENA_BLOCK_MAX + 1};
    struct arena arena;
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
        void *first = arena_alloc(&arena, lengths[i]);
        void *next = arena_alloc(&arena, 200);
        assert_true(is_write_reported(first, lengths[i]));
        assert_false(is_write_reported(next, 199));
    }
    arena_fini(&arena);
}

TEST(poison, a_use_after_the_reset_of_an_arena_is_reported)
{
    struct arena arena;
    arena_init(&arena);
    void *old = arena_alloc(&arena, 8);
    arena_reset(&arena);
    assert_true(is_write_reported(old, 0));
    arena_fini(&arena);
}

TEST(poison, unused_capacity_of_a_buffer_is_reported)
{
    struct buf buf = {0};
    buf_append(&buf, "0123456789abcdefghij", 20);
    assert_true(is_write_reported(buf.data, 20));
    assert_false(is_write_reported(buf_reserve(&buf, 10), 9));
    assert_true(is_write_reported(buf.data, 30));
    buf_consume(&buf, 12);
    assert_true(is_write_reported(buf.data, 8));
    buf_reset(&buf);
    assert_true(is_write_reported(buf.data, 0));
    buf_fini(&buf);
}

TEST(poison, the_unused_part_of_a_chunk_is_reported)
{
    struct chunk_pool pool;
    struct chunk *chunk = NULL;
    chunk_pool_init(&pool);
    uint8_t *data = chunk_alloc(&pool, 13, &chunk);
    assert_false(is_write_reported(data, 12));
    assert_true(is_write_reported(data, 13));
    chunk_unref(chunk);
    chunk_pool_fini(&pool);
}

TEST(poison, the_padding_of_a_slab_object_and_a_freed_one_are_reported)
{
    struct slab_pool pool;
    slab_init(&pool);
    void *object = slab_alloc(&pool, 13);
    assert_false(is_write_reported(object, 12));
    assert_true(is_write_reported(object, 13));
    slab_free(&pool, object, 13);
    assert_true(is_write_reported(object, 0));
    slab_fini(&pool);
}
#else
TEST(poison, without_asan_an_arena_has_no_red_zones)
{
    struct arena arena;
    arena_init(&arena);
    const uint8_t *first = arena_alloc(&arena, 16);
    assert_ptr_equal(arena_alloc(&arena, 16), first + 16);
    arena_fini(&arena);
}
#endif
