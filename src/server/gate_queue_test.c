#include "server/gate_queue.h"

#include "sim/env/sim.h"

#include "unit.h"

#define GATES 4
#define ALL_GATES (GATE_BIT(GATES) - 1)
#define ITEMS 400
#define NOWHERE GATES

/* An entry, and what the model knows of it. */
struct item {
    struct gate_entry entry;
    uint64_t connection;
    uint64_t user;
    bool is_unordered;
    unsigned gates;
    enum gate_verdict verdicts[GATES];
    uint64_t cost;

    unsigned judged_by; /* GATE_BIT() of the gates that have passed it */
    unsigned waits_at;
    uint64_t joined; /* orders the waits */
    unsigned ends;
    bool has_passed;
};

static struct {
    struct env *env;
    struct loop *loop;
    struct gate_queue queue;
    struct item items[ITEMS]; /* in the order of arrival */
    size_t count;
    uint64_t joins;
    unsigned lane_calls;
} world;

static struct item *item_of(const struct gate_entry *entry)
{
    return entry->context;
}

/* Returns the gate that the item has reached. */
static unsigned next_gate(const struct item *item)
{
    return (unsigned)__builtin_ctz(item->gates & ~item->judged_by);
}

/* As in the server: two gates order per user and connection, one per connection, and one orders everything. */
static uint64_t key_at(const struct item *item, unsigned gate)
{
    const uint64_t keys[GATES] = {item->connection * 8 + item->user,
                                  item->connection * 8 + item->user, item->connection, 0};
    return item->is_unordered ? GATE_UNORDERED : keys[gate];
}

/* Returns the model's predecessor of an item that waits at `gate`, or arrives there. */
static struct item *earlier_at(const struct item *item, unsigned gate)
{
    struct item *earlier = nullptr;
    for (struct item *other = world.items; other < world.items + world.count; other++) {
        if (other->waits_at == gate && !item->is_unordered &&
            key_at(other, gate) == key_at(item, gate) &&
            (item->waits_at == NOWHERE || other->joined < item->joined) &&
            (earlier == nullptr || other->joined > earlier->joined)) {
            earlier = other;
        }
    }
    return earlier;
}

static void end_item(struct item *item)
{
    gate_queue_remove(&item->entry);
    assert_int_equal(item->ends++, 0);
}

static void on_passed(void *, struct gate_entry *entry)
{
    struct item *item = item_of(entry);
    assert_int_equal(item->judged_by, item->gates);
    assert_false(gate_entry_is_waiting(entry));
    item->has_passed = true;
    end_item(item);
    /* An item overtakes an earlier one of its user and connection only by skipping a gate. */
    for (const struct item *other = world.items; other < item; other++) {
        bool must_precede = !item->is_unordered && key_at(other, 0) == key_at(item, 0) &&
                            other->gates == item->gates;
        assert_true(!must_precede || other->ends == 1);
    }
}

static enum gate_verdict model_poll(void *, struct gate_entry *entry)
{
    struct item *item = item_of(entry);
    unsigned gate = next_gate(item);
    assert_int_equal(item->ends, 0);
    assert_null(earlier_at(item, gate));
    if (item->verdicts[gate] == GATE_PASS) {
        item->judged_by |= GATE_BIT(gate);
    } else if (item->verdicts[gate] == GATE_REJECT) {
        end_item(item);
    }
    return item->verdicts[gate];
}

static uint64_t model_lane(const struct gate_entry *entry)
{
    world.lane_calls++;
    return key_at(item_of(entry), next_gate(item_of(entry)));
}

static void model_join(void *, struct gate_entry *entry)
{
    struct item *item = item_of(entry);
    assert_int_equal(item->waits_at, NOWHERE);
    item->waits_at = next_gate(item);
    item->joined = ++world.joins;
}

static void model_leave(void *, struct gate_entry *entry)
{
    assert_int_not_equal(item_of(entry)->waits_at, NOWHERE);
    item_of(entry)->waits_at = NOWHERE;
}

static uint64_t model_cost(const struct gate_entry *entry)
{
    return item_of(entry)->cost;
}

static void world_open(void)
{
    static const struct gate gate = {model_poll, model_lane, model_join, model_leave, model_cost};
    memset(&world, 0, sizeof(world));
    world.env = sim_env_new(1, nullptr);
    world.loop = loop_new(world.env);
    gate_queue_init(&world.queue, world.loop, on_passed, nullptr);
    for (unsigned id = 0; id < GATES; id++) {
        gate_queue_set(&world.queue, id, &gate);
    }
}

static void world_close(void)
{
    for (size_t i = 0; i < world.count; i++) {
        assert_int_equal(world.items[i].ends, 1);
    }
    gate_queue_fini(&world.queue);
    loop_free(&world.loop);
    sim_env_free(&world.env);
}

static struct item *enter(struct item template)
{
    struct item *item = &world.items[world.count++];
    *item = template;
    item->entry.context = item;
    item->waits_at = NOWHERE;
    enum gate_verdict verdict = gate_queue_enter(&world.queue, &item->entry, item->gates);
    assert_int_equal(verdict == GATE_HOLD, gate_entry_is_waiting(&item->entry));
    assert_int_equal(verdict == GATE_REJECT, item->ends);
    if (verdict == GATE_PASS) {
        on_passed(nullptr, &item->entry);
    }
    return item;
}

/* Runs the loop until it is idle. Then only held items wait, and those that follow them. */
static void settle(void)
{
    while (loop_due(world.loop) == 0) {
        loop_turn(world.loop, false);
    }
    for (struct item *item = world.items; item < world.items + world.count; item++) {
        assert_int_equal(item->ends, item->waits_at == NOWHERE);
        if (item->waits_at != NOWHERE) {
            struct item *earlier = earlier_at(item, item->waits_at);
            assert_ptr_equal(gate_entry_earlier(&item->entry),
                             earlier == nullptr ? nullptr : &earlier->entry);
            assert_true(earlier != nullptr || item->verdicts[item->waits_at] == GATE_HOLD);
        }
    }
}

static void enter_at_random(struct sim_rng *rng)
{
    static const enum gate_verdict verdicts[] = {GATE_PASS, GATE_PASS, GATE_PASS, GATE_PASS,
                                                 GATE_PASS, GATE_HOLD, GATE_HOLD, GATE_REJECT};
    struct item item = {.gates = ALL_GATES};
    item.connection = sim_rng_below(rng, 3);
    item.user = sim_rng_below(rng, 2);
    item.is_unordered = sim_rng_below(rng, 8) == 0;
    item.cost = sim_rng_below(rng, GATE_STEP_BYTES);
    if (sim_rng_below(rng, 4) == 0) {
        item.gates = (unsigned)sim_rng_below(rng, ALL_GATES);
    }
    for (unsigned id = 0; id < GATES; id++) {
        item.verdicts[id] = verdicts[sim_rng_below(rng, ARRAY_LEN(verdicts))];
    }
    (void)enter(item);
}

/* Cancels a waiting item, or changes its verdict, whether or not it is the head of its lane. */
static void decide_at_random(struct sim_rng *rng)
{
    size_t at = sim_rng_below(rng, world.count);
    while (at < world.count && world.items[at].waits_at == NOWHERE) {
        at++;
    }
    if (at == world.count) {
        return;
    }
    struct item *item = &world.items[at];
    uint64_t choice = sim_rng_below(rng, 8);
    if (choice == 0) {
        end_item(item);
        return;
    }
    item->verdicts[item->waits_at] = choice == 1   ? GATE_REJECT
                                     : choice == 2 ? GATE_HOLD
                                                   : GATE_PASS;
    (sim_rng_below(rng, 2) == 0 ? gate_queue_wake : gate_queue_poll)(&item->entry);
}

static void cancel_entry(void *, struct gate_entry *entry)
{
    end_item(item_of(entry));
}

TEST(gate_queue, entries_keep_their_order_and_end_once_under_random_gates)
{
    unsigned passed_after_wait = 0;
    for (uint64_t seed = 1; seed <= 16; seed++) {
        struct sim_rng rng;
        sim_rng_init(&rng, seed);
        world_open();
        enter_at_random(&rng);
        while (world.count < ITEMS) {
            uint64_t choice = sim_rng_below(&rng, 20);
            if (choice < 3 + seed % 8) {
                enter_at_random(&rng);
            } else if (choice < 17) {
                decide_at_random(&rng);
            } else if (choice < 19) {
                loop_turn(world.loop, false);
            } else {
                settle();
            }
            gate_queue_check(&world.queue);
        }
        for (unsigned id = 0; id < GATES; id++) {
            gate_queue_visit(&world.queue, id, cancel_entry);
        }
        for (size_t i = 0; i < ITEMS; i++) {
            passed_after_wait += world.items[i].has_passed && world.items[i].joined != 0;
        }
        world_close();
    }
    assert_true(passed_after_wait > 500);
}

static struct item *enter_held(uint64_t connection, uint64_t cost)
{
    return enter((struct item){
        .connection = connection, .gates = ALL_GATES, .verdicts = {GATE_HOLD}, .cost = cost});
}

TEST(gate_queue, an_entry_that_meets_no_other_needs_no_lane)
{
    world_open();
    assert_true(enter((struct item){.gates = ALL_GATES})->has_passed);
    assert_int_equal(world.lane_calls, 0);
    end_item(enter_held(0, 0));
    world.lane_calls = 0;
    assert_true(enter((struct item){.gates = ALL_GATES})->has_passed);
    assert_int_equal(world.lane_calls, 0);
    world_close();
}

TEST(gate_queue, a_long_lane_is_released_in_steps)
{
    world_open();
    for (size_t i = 0; i < 8; i++) {
        (void)enter_held(0, GATE_STEP_BYTES / 4);
    }
    for (size_t i = 0; i < 8; i++) {
        world.items[i].verdicts[0] = GATE_PASS;
        gate_queue_wake(&world.items[i].entry);
    }
    assert_false(world.items[0].has_passed);
    loop_turn(world.loop, false);
    assert_true(world.items[3].has_passed);
    assert_false(world.items[4].has_passed);
    settle();
    world_close();
}

TEST(gate_queue, a_lane_that_passes_an_entry_becomes_the_last)
{
    world_open();
    struct item *first = enter_held(1, 0);
    struct item *second = enter_held(1, 0);
    struct item *other = enter_held(2, 0);
    assert_int_equal(gate_queue_lane_count(&world.queue, 0), 2);
    assert_ptr_equal(gate_queue_last(&world.queue, 0, key_at(first, 0)), &second->entry);
    assert_ptr_equal(gate_queue_first_head(&world.queue, 0), &first->entry);
    first->verdicts[0] = GATE_PASS;
    gate_queue_poll(&first->entry);
    assert_ptr_equal(gate_queue_first_head(&world.queue, 0), &other->entry);
    assert_ptr_equal(gate_queue_next_head(&other->entry), &second->entry);
    assert_null(gate_queue_next_head(&second->entry));
    gate_queue_visit(&world.queue, 0, cancel_entry);
    world_close();
}
