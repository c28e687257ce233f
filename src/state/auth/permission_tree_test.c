#include "state/auth/permission_tree.h"

#include "base/mem.h"
#include "unit.h"

enum { KEYS = 20 };

static uint32_t draw(uint32_t *state, uint32_t bound)
{
    *state = *state * 1664525 + 1013904223;
    return (*state >> 8) % bound;
}

static struct slice bound_of(uint32_t number)
{
    static const char letters[] = "abcdefghijklmnopqrst";
    return number < KEYS ? slice_of(&letters[number], 1) : SLICE_EMPTY;
}

/* Returns a checksum of the verdicts on all odd ranges, in trees that have some invalid permissions too. */
static uint32_t checksum_of_verdicts(bool orders_by_end)
{
    uint32_t state = 1;
    uint32_t sum = 0;
    for (unsigned round = 0; round < 2000; round++) {
        struct permission_tree tree = {.orders_by_end = orders_by_end};
        struct arena arena;
        arena_init(&arena);
        for (uint32_t left = draw(&state, 30); left > 0; left--) {
            uint32_t from = draw(&state, KEYS + 1);
            uint32_t to = from + 1 + draw(&state, 3);
            to = draw(&state, 8) == 0 ? draw(&state, KEYS + 1) : to;
            permission_tree_add(&tree, &arena, bound_of(from), bound_of(to));
        }
        for (uint32_t key = 0; key < KEYS; key++) {
            for (uint32_t end = 0; end <= key; end++) {
                sum = sum * 31 + permission_tree_allows(&tree, bound_of(key), bound_of(end));
            }
        }
        arena_fini(&arena);
    }
    return sum;
}

/* The sums are those of IntervalTree.Contains on the same trees, in etcd 3.6.17 and 3.7.4. */
TEST(permission_tree, odd_ranges_get_the_verdicts_of_upstream)
{
    assert_int_equal(checksum_of_verdicts(false), 3678896536);
    assert_int_equal(checksum_of_verdicts(true), 1579554642);
}
