#include "net/server/admission.h"

#include "base/mem.h"
#include "sim/env/sim.h"

#include "unit.h"

#define MIB ((uint64_t)1 << 20)

struct world {
    struct env *env;
    struct loop *loop;
    struct admission *admission;
};

static uint64_t memory; /* what the process is said to have */
static unsigned measured;

static uint64_t memory_used(void)
{
    measured++;
    return memory;
}

static struct world world_new(uint64_t requests_max, uint64_t memory_max)
{
    struct world world = {.env = sim_env_new(1, NULL)};
    world.loop = loop_new(world.env);
    struct admission_options options = {
        .loop = world.loop,
        .requests_max = requests_max,
        .memory_max = memory_max,
        .memory = memory_used,
    };
    memory = 0;
    measured = 0;
    world.admission = admission_new(&options);
    return world;
}

static void world_fini(struct world *world)
{
    admission_free(&world->admission);
    loop_free(&world->loop);
    sim_env_free(&world->env);
}

static void on_timer(struct timer *)
{
}

static void wait_ms(struct world *world, uint64_t ms)
{
    struct timer timer;
    timer_init(&timer, on_timer);
    timer_start(world->loop, &timer, loop_now(world->loop) + ms * NS_PER_MS);
    while (timer_running(&timer)) {
        loop_turn(world->loop, true);
    }
}

static bool has_memory(struct world *world, enum admission_class class)
{
    struct errbuf why;
    return admission_has_memory(world->admission, class, &why);
}

TEST(admission, a_response_grows_only_up_to_the_ceiling_unless_its_steps_are_small)
{
    struct world world = world_new(MIB, 100 * MIB);
    struct errbuf why;
    memory = 95 * MIB;
    assert_false(admission_may_take(world.admission, 6 * MIB, &why));
    assert_true(admission_may_take(world.admission, 4 * MIB, &why));
    memory = 100 * MIB;
    assert_false(admission_may_take(world.admission, MIB, &why));
    assert_true(admission_may_take(world.admission, 1000, &why));
    world_fini(&world);
}

TEST(admission, each_class_may_use_up_its_part_of_the_bytes_in_flight)
{
    struct world world = world_new(1000000, 0);
    struct errbuf why;
    assert_true(admission_hold(world.admission, ADMISSION_VITAL, 0, 60000, &why));
    uint64_t held = 60000;
    while (admission_hold(world.admission, ADMISSION_READ, 0, 60000, &why)) {
        held += 60000;
    }
    assert_int_equal(held, 900000);
    assert_string_equal(
        why.text, "etcdserver: too many requests: 900000 bytes are in flight, and the limit for "
                  "this type of request is 900000 (--max-request-bytes-in-flight=1000000)");
    assert_false(admission_hold(world.admission, ADMISSION_WRITE, 0, ADMISSION_REQUEST_BULK, &why));
    assert_true(admission_hold(world.admission, ADMISSION_WRITE, 0, 60000, &why));
    assert_false(admission_hold(world.admission, ADMISSION_WRITE, 0, 60000, &why));
    assert_false(admission_hold(world.admission, ADMISSION_VITAL, 0, 60000, &why));
    for (int i = 0; i < 10; i++) {
        assert_true(admission_hold(world.admission, ADMISSION_VITAL, 0, 6000, &why));
    }
    /* What holds less than before is never refused. */
    assert_true(admission_hold(world.admission, ADMISSION_READ, 60000, 59999, &why));
    admission_release(world.admission, held + 60000 + 59999);
    world_fini(&world);
}

TEST(admission, large_requests_are_refused_first_when_memory_is_short)
{
    struct world world = world_new(UINT64_MAX, 1000 * MIB);
    static const struct {
        uint64_t memory;
        bool bulk;
        bool read;
        bool write;
    } cases[] = {
        {799 * MIB, true, true, true},   {800 * MIB, false, true, true},
        {899 * MIB, false, true, true},  {900 * MIB, false, false, true},
        {999 * MIB, false, false, true}, {1000 * MIB, false, false, false},
        {100 * MIB, true, true, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        memory = cases[i].memory;
        wait_ms(&world, 11);
        assert_int_equal(has_memory(&world, ADMISSION_BULK), cases[i].bulk);
        assert_int_equal(has_memory(&world, ADMISSION_READ), cases[i].read);
        assert_int_equal(has_memory(&world, ADMISSION_WRITE), cases[i].write);
        assert_true(has_memory(&world, ADMISSION_VITAL));
        assert_int_equal(admission_is_short(world.admission), !cases[i].read);
    }
    world_fini(&world);
}

TEST(admission, vital_requests_of_any_size_pass_while_few_are_in_flight)
{
    struct world world = world_new(UINT64_MAX, 64 * MIB);
    struct errbuf why;
    memory = 120 * MIB;
    assert_false(admission_hold(world.admission, ADMISSION_WRITE, 0, 100, &why));
    assert_true(admission_hold(world.admission, ADMISSION_VITAL, 0, 2 * MIB, &why));
    assert_false(admission_hold(world.admission, ADMISSION_VITAL, 0, 8000, &why));
    assert_true(admission_hold(world.admission, ADMISSION_VITAL, 0, 1000, &why));
    memory = 70 * MIB;
    wait_ms(&world, 11);
    assert_false(admission_hold(world.admission, ADMISSION_VITAL, 0, 9000, &why));
    assert_true(admission_hold(world.admission, ADMISSION_VITAL, 0, 8000, &why));
    admission_release(world.admission, 2 * MIB + 9000);
    world_fini(&world);
}

TEST(admission, stored_keys_leave_a_fifth_of_the_limit)
{
    struct world world = world_new(UINT64_MAX, 1000 * MIB);
    struct errbuf why;
    assert_true(admission_may_store(world.admission, 799 * MIB, &why));
    assert_false(admission_may_store(world.admission, 800 * MIB, &why));
    world_fini(&world);
}

static void allocate(size_t len)
{
    mem_free(mem_alloc(len));
}

TEST(admission, what_was_allocated_counts_before_memory_is_measured_again)
{
    struct world world = world_new(UINT64_MAX, 1000 * MIB);
    struct errbuf why;
    memory = 500 * MIB;
    assert_true(has_memory(&world, ADMISSION_BULK));
    /* A request counts twice, since it will be copied: 500 + 2 * 149 are below 800. */
    for (unsigned i = 0; i < 150; i++) {
        assert_true(admission_hold(world.admission, ADMISSION_BULK, 0, MIB, &why));
    }
    assert_false(admission_hold(world.admission, ADMISSION_BULK, 0, MIB, &why));
    assert_string_equal(
        why.text, "etcdserver: memory is short: 838860800 bytes are in use or reserved, and the "
                  "limit for this type of request is 838860800 (--max-memory-bytes=1048576000)");
    admission_release(world.admission, 150 * MIB);
    assert_int_equal(measured, 1);
    allocate(15 * MIB);
    assert_true(has_memory(&world, ADMISSION_BULK));
    assert_int_equal(measured, 1);
    allocate(MIB);
    assert_true(has_memory(&world, ADMISSION_BULK));
    assert_int_equal(measured, 2);
    world_fini(&world);
}

TEST(admission, without_limits_nothing_is_refused_or_measured)
{
    struct world world = world_new(UINT64_MAX, 0);
    struct errbuf why;
    memory = UINT64_MAX;
    assert_true(admission_hold(world.admission, ADMISSION_BULK, 0, MIB, &why));
    assert_true(has_memory(&world, ADMISSION_BULK));
    assert_false(admission_is_short(world.admission));
    assert_int_equal(measured, 0);
    admission_release(world.admission, MIB);
    assert_true(admission_hold(NULL, ADMISSION_BULK, 0, MIB, &why));
    assert_true(admission_has_memory(NULL, ADMISSION_BULK, &why));
    world_fini(&world);
}

/* ---- bounds that are derived from the cgroup ------------------------------------------------- */

static uint64_t cgroup_limit;

static uint64_t cgroup_memory(void)
{
    return cgroup_limit;
}

static struct world world_in_cgroup(uint64_t limit)
{
    struct world world = world_new(UINT64_MAX, 0);
    cgroup_limit = limit;
    admission_free(&world.admission);
    world.admission = admission_new(&(struct admission_options){.loop = world.loop,
                                                                .requests_max = UINT64_MAX,
                                                                .memory = memory_used,
                                                                .cgroup_memory = cgroup_memory});
    return world;
}

/* Returns how many concurrent requests of 1 MiB pass, up to 10,000. */
static uint64_t admitted_mib(struct world *world)
{
    struct errbuf why;
    uint64_t count = 0;
    wait_ms(world, 20);
    while (count < 10000 && admission_hold(world->admission, ADMISSION_WRITE, 0, MIB, &why)) {
        count++;
    }
    admission_release(world->admission, count * MIB);
    return count;
}

TEST(admission, a_cgroup_bounds_requests_by_what_the_stored_keys_leave)
{
    for (uint64_t limit = 128 * MIB; limit <= 8192 * MIB; limit *= 2) {
        struct world world = world_in_cgroup(limit);
        for (uint64_t percent = 0; percent <= 120; percent += 10) {
            struct errbuf why;
            uint64_t stored = limit / 100 * percent;
            memory = stored + 10 * MIB;
            admission_set_stored(world.admission, stored);
            uint64_t count = admitted_mib(&world);
            assert_true(count >= 8);
            assert_true(percent > 70 || memory + count * MIB < limit);
            assert_true(admission_may_store(world.admission, stored, &why));
            assert_true(has_memory(&world, ADMISSION_BULK));
        }
        world_fini(&world);
    }
}

TEST(admission, a_full_cgroup_still_admits_one_request_at_a_time_and_every_tiny_one)
{
    struct world world = world_in_cgroup(256 * MIB);
    struct errbuf why;
    memory = 256 * MIB;
    assert_true(admission_hold(world.admission, ADMISSION_WRITE, 0, 2 * MIB, &why));
    assert_false(admission_hold(world.admission, ADMISSION_WRITE, 0, 2000, &why));
    assert_non_null(strstr(why.text, "(the cgroup's memory limit is 268435456)"));
    assert_true(admission_hold(world.admission, ADMISSION_READ, 0, 100, &why));
    admission_release(world.admission, 2 * MIB + 100);
    world_fini(&world);
}

TEST(admission, nothing_is_derived_from_a_cgroup_below_128_mib)
{
    struct world world = world_in_cgroup(128 * MIB - 1);
    assert_false(admission_bounds(world.admission).has_limit);
    assert_int_equal(admitted_mib(&world), 10000);
    world_fini(&world);
}

TEST(admission, derived_bounds_follow_a_resized_cgroup)
{
    static const uint64_t limits_and_counts[][2] = {{1024, 852}, {0, 10000}, {256, 213}};
    struct world world = world_in_cgroup(256 * MIB);
    for (size_t i = 0; i < ARRAY_LEN(limits_and_counts); i++) {
        cgroup_limit = limits_and_counts[i][0] * MIB;
        wait_ms(&world, 2000);
        assert_int_equal(admitted_mib(&world), limits_and_counts[i][1]);
    }
    world_fini(&world);
}
