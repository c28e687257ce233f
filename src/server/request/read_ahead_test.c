#include "server/request/read_ahead.h"

#include "unit.h"

/* Lays out batches until the window or the pool is full. Returns their bytes. */
static size_t fill(struct read_ahead *ahead)
{
    size_t total = 0;
    for (size_t room = 0; read_ahead_begin(ahead, UINT64_MAX, &room) != NULL; total += room) {
        read_ahead_end(ahead, room, &(struct read_list){0});
    }
    return total;
}

TEST(read_ahead, stalled_responses_get_small_windows_and_then_none)
{
    static struct read_ahead responses[400];
    struct read_ahead_pool *pool = read_ahead_pool_new();
    for (size_t i = 0; i < ARRAY_LEN(responses); i++) {
        uint64_t used = read_ahead_pool_bytes(pool);
        read_ahead_init(&responses[i], pool);
        assert_int_equal(fill(&responses[i]) >> 10, used < READ_AHEAD_BYTES_MAX / 2 ? 128
                                                    : used < READ_AHEAD_BYTES_MAX   ? 32
                                                                                    : 0);
    }
    assert_int_equal(read_ahead_pool_bytes(pool), READ_AHEAD_BYTES_MAX);
    for (size_t i = 0; i < ARRAY_LEN(responses); i++) {
        read_ahead_fini(&responses[i]);
    }
    assert_int_equal(read_ahead_pool_bytes(pool), 0);
    read_ahead_pool_free(&pool);
}

TEST(read_ahead, a_slow_receivers_window_shrinks_to_its_first_size_when_memory_is_in_demand)
{
    struct read_ahead_pool *pool = read_ahead_pool_new();
    struct read_ahead slow;
    struct read_ahead others;
    struct reply_piece piece;
    read_ahead_init(&slow, pool);
    read_ahead_init(&others, pool);
    size_t first = slow.window;
    slow.window *= 4;
    others.window = READ_AHEAD_BYTES_MAX / 4;
    for (int is_in_demand = 0; is_in_demand < 2; is_in_demand++) {
        for (int i = 0; i < 10; i++) {
            (void)fill(&slow);
            assert_true(read_ahead_take(&slow, SIZE_MAX, &piece));
            piece.release(piece.ctx);
        }
        assert_int_equal(slow.window, is_in_demand ? first : 4 * first);
        (void)fill(&others);
    }
    read_ahead_fini(&slow);
    read_ahead_fini(&others);
    read_ahead_pool_free(&pool);
}

TEST(read_ahead, no_piece_is_empty_and_each_may_outlive_the_pool)
{
    struct read_ahead_pool *pool = read_ahead_pool_new();
    struct read_ahead ahead;
    struct reply_piece piece;
    size_t room = 0;
    read_ahead_init(&ahead, pool);
    ahead.window = (size_t)1 << 20; /* Only the largest buffers are reused. */
    assert_null(read_ahead_begin(&ahead, 0, &room));
    assert_non_null(read_ahead_begin(&ahead, UINT64_MAX, &room));
    read_ahead_end(&ahead, 0, &(struct read_list){0});
    assert_false(read_ahead_take(&ahead, 1, &piece));
    assert_false(read_ahead_wait(&ahead, NULL, NULL));

    memcpy(read_ahead_begin(&ahead, UINT64_MAX, &room), "abc", 3);
    read_ahead_end(&ahead, 3, &(struct read_list){0});
    assert_false(read_ahead_wait(&ahead, NULL, NULL));
    assert_true(read_ahead_take(&ahead, 9, &piece));
    assert_int_equal(fill(&ahead), ahead.window);
    read_ahead_fini(&ahead);
    read_ahead_pool_free(&pool);
    assert_true(slice_eq_str(piece.bytes, "abc"));
    piece.release(piece.ctx);
}
