/* Tests which responses are cached, and which changes invalidate them. */
#include "proxy/range_cache.h"

#include "env/posix/posix.h"

#include "unit.h"

struct world {
    struct env *env;
    struct loop *loop;
    struct metrics *metrics;
    struct range_cache *cache;
};

static void world_init(struct world *world)
{
    world->env = posix_env_new();
    world->loop = loop_new(world->env);
    world->metrics = metrics_new();
    world->cache = range_cache_new(world->env, world->loop, world->metrics);
}

static void world_fini(struct world *world)
{
    range_cache_free(&world->cache);
    metrics_free(&world->metrics);
    loop_free(&world->loop);
    posix_env_free(&world->env);
}

/* Returns the ticket of a read that has to be made, or 0 if another one is in flight or the response is cached. */
static uint64_t begin(struct world *world, const char *from, struct slice end)
{
    struct slice reply;
    uint64_t ticket = 0;
    bool is_known =
        range_cache_find(world->cache, slice_str(from), slice_str(from), end, &reply, &ticket);
    return is_known ? 0 : ticket;
}

static bool knows(struct world *world, const char *from)
{
    struct slice reply;
    uint64_t ticket;
    return range_cache_find(world->cache, slice_str(from), slice_str(from), SLICE_EMPTY, &reply,
                            &ticket) &&
           slice_eq_str(reply, "answer");
}

static void keep(struct world *world, const char *from, struct slice end)
{
    range_cache_fill(world->cache, slice_str(from), begin(world, from, end), SLICE("answer"));
    assert_true(knows(world, from));
}

TEST(range_cache, a_change_takes_away_what_reads_its_keys)
{
    static const struct {
        const char *from; /* of the read */
        struct slice end;
        const char *changed_from;
        struct slice changed_end;
        bool stays;
    } cases[] = {
        {"b", {0}, "b", {0}, false},          {"b", {0}, "a", {0}, true},
        {"b", {0}, "bb", {0}, true},          {"b", {0}, "a", SLICE("b"), true},
        {"b", {0}, "a", SLICE("c"), false},   {"b", {0}, "a", SLICE("\0"), false},
        {"b", SLICE("d"), "c", {0}, false},   {"b", SLICE("d"), "d", {0}, true},
        {"b", SLICE("d"), "a", {0}, true},    {"b", SLICE("d"), "c", SLICE("z"), false},
        {"b", SLICE("\0"), "zz", {0}, false}, {"b", SLICE("\0"), "a", {0}, true},
    };
    struct world world;
    world_init(&world);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        print_message("# case %zu\n", i);
        keep(&world, cases[i].from, cases[i].end);
        range_cache_forget(world.cache, slice_str(cases[i].changed_from), cases[i].changed_end);
        assert_int_equal(knows(&world, cases[i].from), cases[i].stays);
        range_cache_forget_all(world.cache);
    }
    world_fini(&world);
}

TEST(range_cache, an_answer_that_was_under_way_during_a_change_is_not_kept)
{
    struct world world;
    world_init(&world);
    uint64_t ticket = begin(&world, "a", SLICE_EMPTY);
    assert_int_not_equal(ticket, 0);
    assert_int_equal(begin(&world, "a", SLICE_EMPTY), 0); /* the first one fills it */
    range_cache_forget(world.cache, SLICE("a"), SLICE_EMPTY);
    range_cache_fill(world.cache, SLICE("a"), ticket, SLICE("answer"));
    assert_false(knows(&world, "a")); /* and is a new read */
    range_cache_fill(world.cache, SLICE("a"), ticket, SLICE("answer"));
    assert_false(knows(&world, "a"));
    world_fini(&world);
}

TEST(range_cache, there_are_so_many_answers_and_none_is_large)
{
    static const uint8_t large[RANGE_CACHE_REPLY_MAX + 1];
    struct world world;
    char name[32];
    world_init(&world);
    range_cache_fill(world.cache, SLICE("l"), begin(&world, "l", SLICE_EMPTY),
                     slice_of(large, sizeof(large)));
    assert_false(knows(&world, "l"));
    keep(&world, "first", SLICE_EMPTY);
    for (unsigned i = 0; i < RANGE_CACHE_ENTRIES_MAX; i++) {
        snprintf(name, sizeof(name), "%u", i);
        begin(&world, name, SLICE_EMPTY);
    }
    assert_false(knows(&world, "first"));
    world_fini(&world);
}

TEST(range_cache, the_bytes_of_all_entries_are_bounded)
{
    static const uint8_t reply[RANGE_CACHE_REPLY_MAX];
    struct world world;
    char name[32];
    world_init(&world);
    keep(&world, "first", SLICE_EMPTY);
    for (unsigned i = 0; i < RANGE_CACHE_BYTES_MAX / sizeof(reply); i++) {
        snprintf(name, sizeof(name), "%u", i);
        range_cache_fill(world.cache, slice_str(name), begin(&world, name, SLICE_EMPTY),
                         slice_of(reply, sizeof(reply)));
    }
    assert_false(knows(&world, "first"));
    keep(&world, "last", SLICE_EMPTY);
    assert_true(knows(&world, "last"));
    world_fini(&world);
}
