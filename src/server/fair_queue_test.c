#include "server/fair_queue.h"

#include "sim/env/sim.h"

#include "unit.h"

#define LEAVES 12
#define DEPTH 64
#define COST_MAX ((uint64_t)100000)

/* Each leaf keeps a ring of items. */
struct leaf {
    struct fair_path path;
    struct fair_item items[DEPTH];
    size_t first;
    size_t count;
    uint64_t served;
};

static void push(struct fair_queue *queue, struct leaf *leaf, uint64_t cost)
{
    struct fair_item *item = &leaf->items[(leaf->first + leaf->count++) % DEPTH];
    *item = (struct fair_item){.cost = cost};
    fair_queue_count_arrival(queue, &leaf->path, cost);
    fair_queue_push(queue, &leaf->path, item);
}

/* Fails unless the next item is the first of its leaf. */
static struct leaf *serve(struct fair_queue *queue, struct leaf *leaves, size_t count)
{
    struct fair_item *item = fair_queue_peek(queue);
    size_t at = 0;
    while (at < count && item != &leaves[at].items[leaves[at].first]) {
        at++;
    }
    assert_true(at < count);
    fair_queue_serve(queue, item);
    leaves[at].first = (leaves[at].first + 1) % DEPTH;
    leaves[at].count--;
    leaves[at].served += item->cost;
    return &leaves[at];
}

static void drain(struct fair_queue **queue, struct leaf *leaves, size_t count)
{
    while (fair_queue_peek(*queue) != NULL) {
        (void)serve(*queue, leaves, count);
    }
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(leaves[i].count, 0);
    }
    fair_queue_free(queue);
}

/* The model: a leaf's part is divided by the number of siblings at each level. */
static uint64_t divisor_of(const struct leaf *leaves, const struct leaf *leaf)
{
    uint64_t divisor = 1;
    for (size_t level = 0; level < FAIR_LEVELS; level++) {
        uint64_t ids = 0;
        for (size_t i = 0; i < LEAVES; i++) {
            if (memcmp(leaves[i].path.ids, leaf->path.ids, level * sizeof(uint64_t)) == 0) {
                ids |= (uint64_t)1 << leaves[i].path.ids[level];
            }
        }
        divisor *= (uint64_t)__builtin_popcountll(ids);
    }
    return divisor;
}

TEST(fair_queue, backlogged_leaves_get_the_shares_of_the_model_in_order)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct leaf leaves[LEAVES] = {0};
        struct fair_queue *queue = fair_queue_new();
        struct sim_rng rng;
        uint64_t total = 0;
        sim_rng_init(&rng, seed);
        for (size_t i = 0; i < LEAVES; i++) {
            leaves[i].path =
                (struct fair_path){{sim_rng_below(&rng, 2), sim_rng_below(&rng, 3), i}};
        }
        for (unsigned step = 0; step < 20000; step++) {
            for (size_t i = 0; i < LEAVES && step % 16 == 0; i++) {
                while (leaves[i].count < DEPTH) {
                    push(queue, &leaves[i], 1000 + sim_rng_below(&rng, i % 2 == 0 ? 10 : COST_MAX));
                }
            }
            (void)serve(queue, leaves, LEAVES);
            if (step % 1000 == 0) {
                (void)fair_queue_sweep(queue);
            }
        }
        for (size_t i = 0; i < LEAVES; i++) {
            total += leaves[i].served;
        }
        for (size_t i = 0; i < LEAVES; i++) {
            uint64_t share = total / divisor_of(leaves, &leaves[i]);
            assert_in_range(leaves[i].served + 3 * COST_MAX, share, share + 6 * COST_MAX);
        }
        drain(&queue, leaves, LEAVES);
    }
}

TEST(fair_queue, a_few_cheap_items_follow_a_large_one_of_their_leaf_at_once)
{
    struct leaf leaves[3] = {0};
    struct fair_queue *queue = fair_queue_new();
    for (size_t i = 0; i < ARRAY_LEN(leaves); i++) {
        leaves[i].path.ids[0] = i;
        push(queue, &leaves[i], COST_MAX);
    }
    struct leaf *first = serve(queue, leaves, ARRAY_LEN(leaves));
    for (uint64_t cost = 0; cost < FAIR_SMALL_COST; cost += 1024) {
        push(queue, first, 1024);
        assert_ptr_equal(serve(queue, leaves, ARRAY_LEN(leaves)), first);
    }
    push(queue, first, 1024);
    assert_ptr_not_equal(serve(queue, leaves, ARRAY_LEN(leaves)), first);
    drain(&queue, leaves, ARRAY_LEN(leaves));
}

TEST(fair_queue, a_cheap_item_passes_a_backlog_and_a_charged_one_does_not)
{
    struct leaf leaves[LEAVES] = {0};
    struct leaf *quiet = &leaves[0];
    struct fair_queue *queue = fair_queue_new();
    for (size_t i = 1; i < LEAVES; i++) {
        leaves[i].path.ids[2] = i;
        while (leaves[i].count < DEPTH) {
            push(queue, &leaves[i], COST_MAX);
        }
    }
    unsigned passed = 0;
    for (unsigned i = 0; i < 100; i++) {
        assert_ptr_not_equal(serve(queue, leaves, LEAVES), quiet);
        push(queue, quiet, 1000);
        passed += serve(queue, leaves, LEAVES) == quiet;
        while (quiet->count > 0) {
            (void)serve(queue, leaves, LEAVES);
        }
    }
    assert_in_range(passed, 90, 100);
    fair_queue_charge(queue, &quiet->path, 3 * COST_MAX);
    push(queue, quiet, 1000);
    for (unsigned i = 0; i < LEAVES; i++) {
        assert_ptr_not_equal(serve(queue, leaves, LEAVES), quiet);
    }
    drain(&queue, leaves, LEAVES);
}

/* The first leaf uses spare capacity for a long time, then both are quiet for a second, and then they compete. */
static void check_old_debt(size_t level, bool is_charged, unsigned waiting_mask)
{
    struct leaf leaves[2] = {0};
    struct fair_queue *queue = fair_queue_new();
    leaves[1].path.ids[level] = 1;
    for (unsigned period = 0; period < 1010; period++) {
        if (period < 1000 && is_charged) {
            fair_queue_charge(queue, &leaves[0].path, COST_MAX);
        } else if (period < 1000) {
            push(queue, &leaves[0], COST_MAX);
            (void)serve(queue, leaves, 2);
        }
        for (unsigned i = 0; i < 2; i++) {
            fair_queue_count_arrival(queue, &leaves[i].path, 100);
            if ((waiting_mask >> i & 1) != 0) {
                push(queue, &leaves[i], 100);
            }
        }
        (void)fair_queue_sweep(queue);
        while (fair_queue_peek(queue) != NULL) {
            (void)serve(queue, leaves, 2);
        }
    }
    unsigned old_turns = 0;
    for (unsigned i = 0; i < DEPTH; i++) {
        push(queue, &leaves[0], FAIR_RUN_COST);
        push(queue, &leaves[1], FAIR_RUN_COST);
        old_turns += serve(queue, leaves, 2) == &leaves[0];
    }
    drain(&queue, leaves, 2);
    assert_in_range(old_turns, DEPTH / 2 - 1, DEPTH / 2 + 1);
}

TEST(fair_queue, old_debt_is_not_held_against_a_share_that_is_never_idle)
{
    for (size_t level = 0; level < FAIR_LEVELS; level++) {
        for (unsigned waiting_mask = 0; waiting_mask < 4; waiting_mask++) {
            check_old_debt(level, true, waiting_mask);
            check_old_debt(level, false, waiting_mask);
        }
    }
}

TEST(fair_queue, a_large_item_gets_its_turn_however_slowly_the_queue_is_served)
{
    struct leaf leaves[2] = {[1].path.ids[0] = 1};
    struct fair_queue *queue = fair_queue_new();
    push(queue, &leaves[0], 50 * FAIR_RUN_COST);
    do {
        push(queue, &leaves[1], FAIR_RUN_COST);
        (void)fair_queue_sweep(queue);
    } while (serve(queue, leaves, 2) == &leaves[1]);
    assert_in_range(leaves[1].served / FAIR_RUN_COST, 49, 50);
    drain(&queue, leaves, 2);
}

static bool sweep_after(struct fair_queue *queue, uint64_t first_cost, uint64_t second_cost)
{
    fair_queue_count_arrival(queue, &(struct fair_path){{1, 1, 1}}, first_cost);
    fair_queue_count_arrival(queue, &(struct fair_path){{1, 1, 2}}, second_cost);
    return fair_queue_sweep(queue);
}

TEST(fair_queue, a_heavy_flow_is_not_light_while_it_starts_or_ends)
{
    static const uint64_t costs[] = {0, 0, 1, 100, 100, 100, 1, 0, 0, 0};
    struct fair_queue *queue = fair_queue_new();
    for (size_t i = 0; i < ARRAY_LEN(costs); i++) {
        assert_false(sweep_after(queue, 100, costs[i]));
    }
    assert_false(sweep_after(queue, 100, 10));
    assert_true(sweep_after(queue, 100, 0));
    fair_queue_free(&queue);
}
