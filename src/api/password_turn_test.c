#include "api/password_turn.h"

#include "base/mem.h"
#include "sim/env/sim.h"

#include "unit.h"

#define HASH_NS (45 * NS_PER_MS)

struct world {
    struct env *env;
    struct loop *loop;
    struct executor *pool;
    struct password_turns *turns;
    char order[32]; /* names of those that are over */
    size_t over;
};

struct login {
    struct password_turn turn;
    struct world *world;
    char name;
    bool is_known;
};

static void on_run(struct password_turn *)
{
}

static void on_done(struct password_turn *turn)
{
    struct login *login = CONTAINER_OF(turn, struct login, turn);
    login->world->order[login->world->over++] = login->name;
}

static bool finish_if_no_hash_needed(struct password_turn *turn)
{
    struct login *login = CONTAINER_OF(turn, struct login, turn);
    if (login->is_known) {
        on_done(turn);
    }
    return login->is_known;
}

static struct world *world_new(void)
{
    struct world *world = NEW(struct world);
    world->env = sim_env_new(1, NULL);
    sim_env_delay_jobs(world->env, HASH_NS);
    world->loop = loop_new(world->env);
    world->pool = env_executor_new(world->env, "pool", 4);
    world->turns = password_turns_new(world->loop, world->pool);
    return world;
}

static void world_free(struct world *world)
{
    password_turns_free(&world->turns);
    executor_close(&world->pool);
    loop_free(&world->loop);
    sim_env_free(&world->env);
    mem_free(world);
}

static struct login login_of(struct world *world, char name)
{
    return (struct login){
        .turn = {.run = on_run,
                 .done = on_done,
                 .finish_if_no_hash_needed = finish_if_no_hash_needed,
                 .bytes = 1000},
        .world = world,
        .name = name,
    };
}

TEST(password_turn, all_have_their_turn_in_the_order_of_their_coming)
{
    struct world *world = world_new();
    struct login logins[8];
    mono_ns began = env_now_mono(world->env);
    for (size_t i = 0; i < ARRAY_LEN(logins); i++) {
        logins[i] = login_of(world, (char)('a' + i));
        assert_true(password_turn_take(world->turns, &logins[i].turn));
    }
    assert_int_equal(password_turns_waiting(world->turns), 8 - PASSWORD_TURNS_MAX);
    while (world->over < ARRAY_LEN(logins)) {
        loop_turn(world->loop, true);
    }
    assert_string_equal(world->order, "abcdefgh");
    /* Three at a time: 3, 3 and 2. */
    assert_int_equal((env_now_mono(world->env) - began) / HASH_NS, 3);
    world_free(world);
}

TEST(password_turn, one_that_leaves_or_has_nothing_to_hash_takes_no_time)
{
    struct world *world = world_new();
    struct login logins[100];
    for (size_t i = 0; i < ARRAY_LEN(logins); i++) {
        logins[i] = login_of(world, (char)('a' + i % 26));
        assert_true(password_turn_take(world->turns, &logins[i].turn));
        logins[i].is_known = i >= PASSWORD_TURNS_MAX && i < 20;
    }
    assert_false(password_turn_leave(&logins[0].turn));
    for (size_t i = 20; i < ARRAY_LEN(logins) - 1; i++) {
        assert_true(password_turn_leave(&logins[i].turn));
        assert_false(password_turn_leave(&logins[i].turn));
    }
    mono_ns began = env_now_mono(world->env);
    while (world->over < 21) {
        loop_turn(world->loop, true);
    }
    assert_string_equal(world->order, "abcdefghijklmnopqrstv");
    assert_int_equal((env_now_mono(world->env) - began) / HASH_NS, 2);
    world_free(world);
}

TEST(password_turn, what_waits_is_bounded_in_memory)
{
    struct world *world = world_new();
    struct login logins[PASSWORD_TURNS_MAX + 3];
    for (size_t i = 0; i < ARRAY_LEN(logins); i++) {
        logins[i] = login_of(world, (char)('a' + i));
        logins[i].turn.bytes = PASSWORD_TURNS_BYTES / 2;
        assert_int_equal(password_turn_take(world->turns, &logins[i].turn),
                         i < PASSWORD_TURNS_MAX + 2);
    }
    assert_true(password_turn_leave(&logins[PASSWORD_TURNS_MAX].turn));
    assert_true(password_turn_take(world->turns, &logins[PASSWORD_TURNS_MAX + 2].turn));
    while (world->over < PASSWORD_TURNS_MAX + 2) {
        loop_turn(world->loop, true);
    }
    assert_string_equal(world->order, "abcef");
    world_free(world);
}

/* The user 'a' fills the queue from one host. 'h' is its other host, 'u' are other users, and 'R' is root. */
TEST(password_turn, a_flood_delays_neither_root_nor_other_users_or_hosts)
{
    static const char names[] = "aaaaaaaaaahuuuR";
    struct world *world = world_new();
    struct login logins[sizeof(names) - 1];
    for (size_t i = 0; i < ARRAY_LEN(logins); i++) {
        struct password_turn *turn = &logins[i].turn;
        logins[i] = login_of(world, names[i]);
        turn->is_admin = names[i] == 'R';
        turn->user = names[i] == 'u' || turn->is_admin ? i : 0;
        turn->host = names[i] == 'h';
        turn->bytes = turn->user == 0 ? PASSWORD_TURNS_BYTES / 8 : 1000;
        assert_true(password_turn_take(world->turns, turn));
    }
    while (world->over < ARRAY_LEN(logins)) {
        loop_turn(world->loop, true);
    }
    assert_string_equal(world->order, "aaaaRuuuhaaaaaa");
    world_free(world);
}

TEST(password_turn, a_stale_password_does_not_delay_the_current_one_from_the_same_host)
{
    static const char names[] = "sssssssssssR";
    struct world *world = world_new();
    struct login logins[sizeof(names) - 1];
    for (size_t i = 0; i < ARRAY_LEN(logins); i++) {
        logins[i] = login_of(world, names[i]);
        logins[i].turn.is_admin = true;
        logins[i].turn.password = names[i] == 'R';
        logins[i].turn.bytes = names[i] == 'R' ? 1000 : PASSWORD_TURNS_BYTES / 8;
        assert_true(password_turn_take(world->turns, &logins[i].turn));
    }
    while (world->over < ARRAY_LEN(logins)) {
        loop_turn(world->loop, true);
    }
    assert_string_equal(world->order, "ssssRsssssss");
    world_free(world);
}
