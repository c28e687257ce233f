#include "state/auth/gosort.h"

#include "unit.h"

struct item {
    uint32_t key;
    uint32_t place;
};

static bool has_lower_key(const void *a, const void *b)
{
    return ((const struct item *)a)->key < ((const struct item *)b)->key;
}

static uint32_t draw(uint32_t *state, uint32_t bound)
{
    *state = *state * 1664525 + 1013904223;
    return (*state >> 8) % bound;
}

/* Sorts lists of several shapes with many equal keys, and returns a checksum of the resulting orders. */
static uint32_t checksum_of_orders(enum gosort_release release)
{
    enum { ASCENDING, DESCENDING, RANDOM, DISTURBED, SHAPES, COUNT_MAX = 200 };
    struct item items[COUNT_MAX];
    void *list[COUNT_MAX];
    uint32_t state = 1;
    uint32_t sum = 0;
    for (unsigned round = 0; round < 20000; round++) {
        uint32_t count = draw(&state, COUNT_MAX);
        uint32_t keys = 1 + draw(&state, 60);
        uint32_t shape = draw(&state, SHAPES);
        for (uint32_t i = 0; i < count; i++) {
            uint32_t key = shape == DESCENDING ? keys - i * keys / count : i * keys / count;
            if (shape == RANDOM || i == count - 1 ||
                (shape == DISTURBED && draw(&state, 30) == 0)) {
                key = draw(&state, keys);
            }
            items[i] = (struct item){key, i};
            list[i] = &items[i];
        }
        gosort(list, count, has_lower_key, release);
        for (uint32_t i = 0; i < count; i++) {
            assert_true(i == 0 || !has_lower_key(list[i], list[i - 1]));
            sum = sum * 31 + ((const struct item *)list[i])->place;
        }
    }
    return sum;
}

/* The sums are those of sort.Sort on the same lists, in Go 1.26.8 and 1.19.8. */
TEST(gosort, equal_items_end_up_where_go_puts_them)
{
    assert_int_equal(checksum_of_orders(GOSORT_CURRENT), 391686657);
    assert_int_equal(checksum_of_orders(GOSORT_1_19), 1770155609);
}
