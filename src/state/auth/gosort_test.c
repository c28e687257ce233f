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

enum { ADVERSARY_ITEMS = 1000, UNDECIDED = ADVERSARY_ITEMS };

/* Chooses the keys during the sort, so that every pivot is among the least items (McIlroy's adversary). */
static struct {
    struct item items[ADVERSARY_ITEMS];
    uint32_t next_key;
    uint32_t pivot;
    unsigned comparisons;
} adversary;

static bool adversary_is_less(const void *a, const void *b)
{
    struct item *first = &adversary.items[((const struct item *)a)->place];
    struct item *second = &adversary.items[((const struct item *)b)->place];
    adversary.comparisons++;
    if (first->key == UNDECIDED && second->key == UNDECIDED) {
        (first->place == adversary.pivot ? first : second)->key = adversary.next_key++;
    }
    if (first->key == UNDECIDED || second->key == UNDECIDED) {
        adversary.pivot = (first->key == UNDECIDED ? first : second)->place;
    }
    return first->key < second->key;
}

TEST(gosort, the_worst_pivots_do_not_make_it_quadratic)
{
    void *list[ADVERSARY_ITEMS];
    adversary.next_key =
        20; /* These begin in swapped pairs, or the list would count as nearly sorted. */
    for (uint32_t i = 0; i < ADVERSARY_ITEMS; i++) {
        adversary.items[i] = (struct item){i < adversary.next_key ? i ^ 1 : UNDECIDED, i};
        list[i] = &adversary.items[i];
    }
    gosort(list, ADVERSARY_ITEMS, adversary_is_less, GOSORT_CURRENT);
    for (uint32_t i = 1; i < ADVERSARY_ITEMS; i++) {
        assert_true(has_lower_key(list[i - 1], list[i]));
    }
    assert_in_range(adversary.comparisons, 20 * ADVERSARY_ITEMS, 40 * ADVERSARY_ITEMS);
}
