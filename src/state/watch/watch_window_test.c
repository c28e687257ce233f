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
