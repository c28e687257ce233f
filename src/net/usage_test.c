/* The accounts against an exact model, meters with several users, and the sampling of event-loop time. */
#include "net/usage.h"

#include "sim/env/sim.h"

#include "unit.h"

#include <stdio.h>

static struct usage_account *listed(struct usage_table *accounts, const char *user)
{
    LIST_FOR_EACH (&accounts->list, link) {
        struct usage_account *account = CONTAINER_OF(link, struct usage_account, link);
        if (slice_eq_str(account->key.user, user)) {
            return account;
        }
    }
    return NULL;
}

static void add(struct usage_table *accounts, const char *user, uint64_t requests, mono_ns now)
{
    const struct usage_key key = {.user = slice_str(user), .host = SLICE("10.0.0.1")};
    const struct usage_counts counts = {.requests = requests};
    usage_table_add(accounts, key, &counts, now, now);
}

/* Each steady client has 1 % of the load, in requests that are no larger than those of the flood. */
static void flood(struct usage_table *accounts, unsigned rounds, mono_ns now)
{
    char name[32];
    for (unsigned i = 0; i < rounds * 100; i++) {
        if (i % 100 < 10) {
            snprintf(name, sizeof(name), "steady-%u", i % 100);
        } else {
            snprintf(name, sizeof(name), "once-%u", i);
        }
        add(accounts, name, 1, now);
    }
}

TEST(usage_table, heavy_clients_stay_exact_in_a_flood_of_names)
{
    struct usage_table accounts;
    usage_table_init(&accounts, 0);
    flood(&accounts, 500, 0);
    assert_int_equal(accounts.by_key.count, USAGE_TABLE_MAX);
    assert_int_equal(accounts.total.requests, 50000);
    uint64_t last_id = 0;
    LIST_FOR_EACH (&accounts.list, link) {
        const struct usage_account *account = CONTAINER_OF(link, struct usage_account, link);
        bool is_steady = slice_starts(account->key.user, SLICE("steady-"));
        assert_int_equal(account->counts.requests, is_steady ? 500 : 1);
        assert_true(account->id > last_id);
        last_id = account->id;
    }
    assert_non_null(listed(&accounts, "steady-0"));
    assert_non_null(listed(&accounts, "steady-9"));
    usage_table_fini(&accounts);
}

TEST(usage_table, past_load_does_not_keep_new_clients_out)
{
    struct usage_table accounts;
    char name[32];
    usage_table_init(&accounts, 0);
    for (size_t i = 0; i < USAGE_TABLE_MAX; i++) {
        snprintf(name, sizeof(name), "past-%zu", i);
        add(&accounts, name, (i + 1) * 1000000, 0);
    }
    flood(&accounts, 100, 40 * USAGE_TABLE_HALF_LIFE_NS);
    assert_null(listed(&accounts, "past-255"));
    assert_non_null(listed(&accounts, "steady-3"));
    assert_int_equal(listed(&accounts, "steady-3")->counts.requests, 100);
    usage_table_fini(&accounts);
}

struct world {
    struct env *env;
    struct loop *loop;
    struct usage_book book;
    struct usage_meter meter;
    struct task task;
};

static void world_init(struct world *world)
{
    const struct usage_key key = {.user = SLICE_EMPTY, .host = SLICE("10.0.0.1")};
    world->env = sim_env_new(1, NULL);
    world->loop = loop_new(world->env);
    usage_book_init(&world->book, world->loop);
    usage_meter_init(&world->meter, &world->book, key);
}

static void world_fini(struct world *world)
{
    usage_meter_fini(&world->meter);
    usage_book_fini(&world->book);
    loop_free(&world->loop);
    sim_env_free(&world->env);
}

TEST(usage, a_closed_connection_counts_for_its_first_user_from_the_start)
{
    struct world world;
    world_init(&world);
    usage_meter_received(&world.meter, 70);
    usage_meter_identify(&world.meter, SLICE("alice"));
    usage_meter_sent(&world.meter, 2000);
    usage_meter_close(&world.meter);
    usage_meter_fini(&world.meter);
    assert_int_equal(usage_book_flush(&world.book), 0);
    const struct usage_account *alice = listed(&world.book.accounts, "alice");
    assert_int_equal(world.book.accounts.by_key.count, 1);
    assert_int_equal(alice->counts.bytes_in, 70);
    assert_int_equal(alice->counts.bytes_out, 2000);
    assert_int_equal(alice->counts.connections_opened, 1);
    assert_int_equal(alice->connections, 0);
    world_fini(&world);
}

TEST(usage, clients_that_left_long_ago_do_not_hide_an_idle_one)
{
    struct world world;
    world_init(&world);
    usage_meter_identify(&world.meter, SLICE("idle"));
    (void)usage_book_flush(&world.book);
    flood(&world.book.accounts, 100, loop_now(world.loop));
    assert_null(listed(&world.book.accounts, "idle"));
    sim_env_advance(world.env, 40 * USAGE_TABLE_HALF_LIFE_NS);
    loop_turn(world.loop, false);
    (void)usage_book_flush(&world.book);
    assert_int_equal(world.book.accounts.by_key.count, 1);
    assert_int_equal(listed(&world.book.accounts, "idle")->connections, 1);
    world_fini(&world);
}

TEST(usage, users_of_one_connection_pay_for_their_own_responses)
{
    static const char *const users[] = {"a", "b", "c", "d", "e", "f"};
    struct usage *calls[ARRAY_LEN(users)];
    struct world world;
    world_init(&world);
    for (unsigned round = 0; round < 3; round++) {
        for (size_t i = 0; i < ARRAY_LEN(users); i++) {
            calls[i] = usage_ref(usage_meter_identify(&world.meter, slice_str(users[i])));
        }
        for (size_t i = 0; i < ARRAY_LEN(users); i++) {
            usage_meter_queued(&world.meter, calls[i], 100 * (i + 1));
            usage_unref(&calls[i]);
        }
        usage_meter_sent(&world.meter, 2100);
    }
    assert_int_equal(usage_book_flush(&world.book), 1);
    for (size_t i = 0; i < ARRAY_LEN(users); i++) {
        assert_int_equal(listed(&world.book.accounts, users[i])->counts.bytes_out, 300 * (i + 1));
    }
    assert_int_equal(world.book.accounts.total.bytes_out, 6300);
    world_fini(&world);
}

/* Takes 100 us: 60 for "a", 20 for "b", and 20 for the member itself. */
static void work(struct task *task)
{
    struct world *world = CONTAINER_OF(task, struct world, task);
    for (unsigned i = 0; i < 20; i++) {
        usage_meter_identify(&world->meter, SLICE("a"));
        sim_env_advance(world->env, 3 * NS_PER_US);
        usage_charge(world->loop, NULL);
        sim_env_advance(world->env, NS_PER_US);
        usage_meter_identify(&world->meter, SLICE("b"));
        sim_env_advance(world->env, NS_PER_US);
    }
}

static uint64_t run_turns(struct world *world, unsigned count, const char *user)
{
    for (unsigned i = 0; i < count; i++) {
        loop_task_add(world->loop, LOOP_STEP, &world->task);
        loop_turn(world->loop, false);
        sim_env_advance(world->env, 10 * NS_PER_US); /* idle */
    }
    usage_book_flush(&world->book);
    return listed(&world->book.accounts, user)->counts.loop_ns;
}

TEST(usage, loop_time_is_exact_under_light_load_and_unbiased_under_heavy_load)
{
    struct world world;
    world_init(&world);
    task_init(&world.task, work);
    assert_int_equal(run_turns(&world, 10, "a"), 600 * NS_PER_US);
    assert_int_equal(run_turns(&world, 0, "b"), 200 * NS_PER_US);
    uint64_t sampled_ns = run_turns(&world, 49990, "a");
    assert_int_not_equal(sampled_ns, 3000 * NS_PER_MS);
    assert_in_range(sampled_ns, 2700 * NS_PER_MS, 3300 * NS_PER_MS);
    world_fini(&world);
}
