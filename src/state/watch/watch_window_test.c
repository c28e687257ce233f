/* The work and the memory that windows take. watch_test.c checks the events. */
#include "state/watch/watch_fixture.h"
#include "state/watch/watch_priv.h"

#include "unit.h"

TEST(watch_window, lagging_watchers_of_all_streams_share_one)
{
    struct watch_world w;
    struct watch_stats stats;
    watch_world_init(&w, NULL);
    watch_world_put(&w, "k", "v");
    for (unsigned stream = 0; stream < WORLD_STREAMS; stream++) {
        watch_world_watch(&w, stream, "k", "", 2, 0);
    }
    watch_world_settle(&w);
    watch_hub_stats(w.hub, &stats);
    assert_int_equal(stats.events, WORLD_STREAMS);
    assert_int_equal(stats.history_rows, 1);
    watch_world_fini(&w);
}

TEST(watch_window, a_large_one_releases_its_memory)
{
    struct watch_world w;
    watch_world_init(&w, NULL);
    watch_world_watch(&w, 1, "k", "", 0, 0);
    watch_world_begin(&w);
    for (unsigned i = 0; i < 5000; i++) {
        mvcc_put(w.store, SLICE("k"), SLICE("v"), 0);
    }
    watch_world_end(&w);
    assert_int_equal(w.hub->turn.event_count, 5000);
    watch_world_settle(&w);
    assert_int_equal(w.hub->turn.event_cap, 0);
    watch_world_fini(&w);
}

TEST(watch_window, a_step_is_requested_for_future_watchers_that_one_turn_cannot_start)
{
    struct watch_world w;
    watch_world_init(&w, &(struct watch_options){.step_cost = 4 * TREE_COST});
    for (unsigned i = 0; i < 10; i++) {
        watch_world_watch(&w, 1, "k", "", 3, 0);
    }
    watch_world_settle(&w);
    w.wakes = 0;
    watch_world_put(&w, "other", "v");
    assert_true(w.hub->future.count > 0);
    assert_true(w.wakes > 0);
    watch_world_fini(&w);
}

static bool visit_some(void *left, struct watch_group *group)
{
    return --*(int *)left > 0;
}

TEST(watch_window, a_search_for_groups_ends_when_its_visitor_has_enough)
{
    struct watch_world w;
    watch_world_init(&w, NULL);
    watch_world_watch(&w, 1, "k", "", 0, 0);
    watch_world_watch(&w, 1, "a", "z", 0, 0);
    watch_world_watch(&w, 1, "k", "", 0, WATCH_NO_DELETE);
    watch_world_watch(&w, 1, "a", "z", 0, WATCH_NO_DELETE);
    for (int wanted = 1; wanted <= 4; wanted++) {
        int left = wanted;
        watch__groups_of(w.hub, SLICE("k"), false, visit_some, &left);
        assert_int_equal(left, 0);
    }
    watch_world_fini(&w);
}

/* ---- watch_stream_limit() -------------------------------------------------------------------- */

static bool always(void *ctx, uint64_t bytes)
{
    return ctx != NULL && bytes > 0;
}

static bool never(void *ctx, uint64_t bytes)
{
    return !always(ctx, bytes);
}

/* Puts 1 MiB under each of the keys a to j, in revisions 2 to 11. Stream 1 lacks memory, 2 has some, and 3 has no limit. */
static void init_with_large_values(struct watch_world *w)
{
    static char value[(1 << 20) + 1];
    memset(value, 'v', sizeof(value) - 1);
    watch_world_init(w, NULL);
    for (char key[] = "a"; key[0] <= 'j'; key[0]++) {
        watch_world_put(w, key, value);
    }
    watch_world_open(w, 1);
    watch_world_open(w, 2);
    watch_stream_limit(w->streams[1].stream, never);
    watch_stream_limit(w->streams[2].stream, always);
}

static const char *history_of(struct watch_world *w, unsigned stream)
{
    watch_world_watch(w, stream, "a", "z", 12, WATCH_PREV_KV);
    watch_world_settle(w);
    return watch_world_told(w);
}

TEST(watch_window, a_limit_splits_large_prev_kvs_between_revisions)
{
    struct watch_world w;
    init_with_large_values(&w);
    watch_world_delete(&w, "a", "d");
    watch_world_delete(&w, "d", "g");
    watch_world_delete(&w, "g", "h");
    watch_world_delete(&w, "h", "i");
    assert_string_equal(
        history_of(&w, 1),
        "1: 0 @12 DELETE a(12) was vvv(2) DELETE b(12) was vvv(3) DELETE c(12) was vvv(4)\n"
        "1: 0 @13 DELETE d(13) was vvv(5) DELETE e(13) was vvv(6) DELETE f(13) was vvv(7)\n"
        "1: 0 @14 DELETE g(14) was vvv(8)\n1: 0 @15 DELETE h(15) was vvv(9)\n");
    assert_non_null(strstr(history_of(&w, 3), "3: 0 @15 DELETE a(12)"));
    watch_world_fini(&w);
}

TEST(watch_window, one_revision_of_large_prev_kvs_cancels_only_a_watcher_without_memory)
{
    struct watch_world w;
    struct watch_stats stats;
    init_with_large_values(&w);
    for (unsigned stream = 1; stream <= 3; stream++) {
        watch_world_watch(&w, stream, "a", "z", 0, WATCH_PREV_KV);
    }
    watch_world_watch(&w, 1, "a", "z", 0, 0);
    watch_world_delete(&w, "a", "z");
    watch_world_settle(&w);
    assert_non_null(strstr(watch_world_told(&w), "1: 0 canceled etcdserver: memory is short"));
    watch_hub_stats(w.hub, &stats);
    assert_int_equal(stats.watchers, 3);
    assert_int_equal(stats.events, 3 * 10);
    assert_non_null(strstr(history_of(&w, 3), "DELETE j(12)"));
    watch_world_fini(&w);
}

TEST(watch_window, only_the_prev_kvs_of_one_revision_count_for_a_cancellation)
{
    static char value[700 << 10];
    struct watch_world w;
    memset(value, 'v', sizeof(value) - 1);
    init_with_large_values(&w);
    watch_world_put(&w, "a", value);
    watch_world_put(&w, "b", value);
    watch_world_put(&w, "f", "v");
    watch_world_delete(&w, "a", "");
    watch_world_delete(&w, "b", "g"); /* 3.7 MiB */
    w.hub->options.step_cost = 100;
    assert_non_null(strstr(history_of(&w, 1), "DELETE f(16)"));
    watch_world_fini(&w);
}

TEST(watch_window, a_limit_does_not_cut_the_events_of_a_flush)
{
    struct watch_world w;
    init_with_large_values(&w);
    assert_string_equal(history_of(&w, 1), "");
    watch_world_delete(&w, "a", "");
    watch_world_delete(&w, "b", "");
    watch_hub_flush(w.hub);
    assert_string_equal(watch_world_told(&w),
                        "1: 0 @13 DELETE a(12) was vvv(2) DELETE b(13) was vvv(3)\n");
    watch_world_fini(&w);
}
