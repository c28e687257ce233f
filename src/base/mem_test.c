#include "base/err.h"
#include "base/mem.h"

#include "unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

TEST(mem, an_arena_hands_out_aligned_bytes_and_keeps_one_small_block)
{
    struct arena arena;
    arena_init(&arena);
    (void)arena_alloc(&arena, 10);
    for (size_t len = 0; len < 300; len++) {
        uint8_t *at = arena_alloc(&arena, len);
        assert_int_equal((uintptr_t)at % 16, 0);
        memset(at, 0xaa, len);
    }
    assert_true(arena.used > 0);
    arena_reset(&arena);
    assert_int_equal(arena.used, 0);
    const struct arena_block *kept = arena.head;
    assert_non_null(kept);
    memset(arena_alloc(&arena, ARENA_BLOCK_KEPT - 64), 0xaa, ARENA_BLOCK_KEPT - 64);
    assert_ptr_equal(arena.head, kept);
    (void)arena_alloc(&arena, 128);
    assert_ptr_not_equal(arena.head, kept);
    arena_reset(&arena);
    assert_ptr_equal(arena.head, kept);
    arena_fini(&arena);
}

TEST(mem, an_arena_gives_large_requests_a_block_of_their_own)
{
    struct arena arena;
    arena_init(&arena);
    uint8_t *large = arena_zalloc(&arena, 1 << 20);
    assert_int_equal(large[(1 << 20) - 1], 0);
    char *text = arena_printf(&arena, "%s-%d", "n", 42);
    assert_string_equal(text, "n-42");
    assert_string_equal(arena_strndup(&arena, "abcdef", 3), "abc");
    arena_reset(&arena);
    assert_null(arena.head);
    arena_fini(&arena);
}

/* Over the border between heap and mappings in both directions, and by steps inside of each. */
TEST(mem, a_resized_array_keeps_what_fits_however_long_it_is)
{
    static const size_t lens[] = {1,
                                  100,
                                  MEM_LARGE - 1,
                                  MEM_LARGE,
                                  MEM_LARGE + 1,
                                  3 * MEM_LARGE + 12345,
                                  64 * MEM_LARGE,
                                  2 * MEM_LARGE,
                                  MEM_LARGE + 70000,
                                  5 * MEM_LARGE,
                                  1000,
                                  MEM_LARGE,
                                  10};
    size_t old_len = 0;
    uint8_t *array = mem_resize(NULL, 0, 0);
    assert_null(array);
    for (size_t i = 0; i < ARRAY_LEN(lens); i++) {
        array = mem_resize(array, old_len, lens[i]);
        size_t kept = old_len < lens[i] ? old_len : lens[i];
        for (size_t at = 0; at < kept; at += 997) {
            assert_int_equal(array[at], (at / 997) % 251);
        }
        for (size_t at = 0; at < lens[i]; at += 997) {
            array[at] = (uint8_t)((at / 997) % 251);
        }
        old_len = lens[i];
    }
    assert_null(mem_resize(array, old_len, 0));
    array = mem_resize(NULL, 0, 4 * MEM_LARGE);
    array[4 * MEM_LARGE - 1] = 1;
    assert_null(mem_resize(array, 4 * MEM_LARGE, 0));
}

TEST(mem, nothing_is_a_valid_size)
{
    mem_free(mem_alloc(0));
    mem_free(mem_zalloc(0));
    mem_free(mem_dup(NULL, 0));
    mem_free(NULL);
    char *text = mem_printf("%d", 5);
    assert_string_equal(text, "5");
    mem_free(text);
}

/* What is given back cannot be looked at: test/e2e/auth/secrets_test.py does, from outside. */
TEST(mem, blocks_keep_what_is_in_them_while_there_is_a_secret)
{
    static const char secret[] = "correct horse battery staple";
    char copy[sizeof(secret)] = {0};
    size_t before = mem_secrets_ever();
    assert_false(mem_has_secrets());
    mem_secret_begin();
    mem_secret_begin();
    mem_secret_end();
    assert_true(mem_has_secrets());
    char *text = mem_strdup(secret);
    for (size_t len = 100; len < 100000000; len *= 3) {
        text = mem_realloc(text, len);
        assert_string_equal(text, secret);
    }
    text = mem_realloc(text, 8);
    assert_memory_equal(text, secret, 8);
    mem_free(text);
    mem_free(NULL);
    mem_free(mem_realloc(NULL, 0));
    mem_secret_end();
    assert_false(mem_has_secrets());
    assert_int_equal(mem_secrets_ever(), before + 2);

    memcpy(copy, secret, sizeof(secret));
    mem_clear(copy, 7);
    assert_int_equal(copy[0], 0);
    assert_string_equal(copy + 7, secret + 7);
    mem_clear(NULL, 0);
}

static unsigned long anonymous_kib(void)
{
    char text[4096] = {0};
    FILE *status = fopen("/proc/self/status", "r");
    assert_non_null(status);
    assert_true(fread(text, 1, sizeof(text) - 1, status) > 0);
    fclose(status);
    const char *line = strstr(text, "RssAnon:");
    return line == NULL ? 0 : strtoul(line + strlen("RssAnon:"), NULL, 10);
}

TEST(mem, clearing_freed_blocks_makes_no_untouched_page_resident)
{
    enum { BLOCK_KIB = 100, COUNT = 200 };
    void *blocks[COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        blocks[i] = mem_alloc((size_t)BLOCK_KIB << 10);
    }
    unsigned long before = anonymous_kib();
    mem_secret_begin();
    for (size_t i = 0; i < COUNT - 1; i++) { /* The last one keeps the heap from shrinking. */
        mem_free(blocks[i]);
    }
    mem_secret_end();
    assert_in_range(anonymous_kib(), 1, before + BLOCK_KIB * COUNT / 2);
    mem_free(blocks[COUNT - 1]);
}
