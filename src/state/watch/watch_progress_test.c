/* Progress requests and notifications. */
#include "state/watch/watch_expect_fixture.h"

TEST(watch, progress_is_answered_once_all_watchers_have_caught_up)
{
    struct watch_world *w = world_new();
    watch_world_open(w, 1);
    watch_stream_ask_progress(w->streams[1].stream);
    expect_settled(w, "1: progress @1\n"); /* nobody is behind */
    watch_world_put(w, "a", "1");
    watch_world_watch(w, 1, "a", "", 2, 0);
    watch_world_watch(w, 1, "b", "", 0, 0); /* idle */
    watch_stream_ask_progress(w->streams[1].stream);
    watch_stream_ask_progress(w->streams[1].stream);
    expect_settled(w, "1: 0 @2 PUT a=1(2,2,1)\n"
                      "1: progress @2\n");
    w->streams[1].is_full = true;
    watch_world_put(w, "a", "2");
    watch_stream_ask_progress(w->streams[1].stream);
    expect_settled(w, "");
    w->streams[1].is_full = false;
    watch_stream_writable(w->streams[1].stream);
    expect_settled(w, "1: 0 @3 PUT a=2(2,3,2)\n"
                      "1: progress @3\n");
    world_free(w);
}

TEST(watch, progress_never_runs_ahead_of_events)
{
    /* etcd issue 15220 */
    struct watch_world *w = world_new();
    watch_world_watch(w, 1, "a", "", 0, 0);
    watch_world_put(w, "a", "1"); /* applied, and not flushed */
    watch_stream_ask_progress(w->streams[1].stream);
    watch_hub_step(w->hub);
    assert_string_equal(watch_world_told(w), "1: 0 @2 PUT a=1(2,2,1)\n"
                                             "1: progress @2\n");
    world_free(w);
}

TEST(watch, progress_waits_for_a_start_in_the_future)
{
    /* etcd issue 20221 */
    struct watch_world *w = world_new();
    watch_world_watch(w, 1, "a", "", 4, WATCH_PROGRESS);
    watch_stream_ask_progress(w->streams[1].stream);
    watch_stream_tick(w->streams[1].stream);
    expect_settled(w, "");
    watch_stream_tick(w->streams[1].stream);
    expect_settled(w, "");
    watch_world_put(w, "b", "1"); /* 2 */
    watch_stream_tick(w->streams[1].stream);
    expect_settled(w, "");
    watch_world_put(w, "b", "1"); /* 3: from now on it is like any other */
    expect_settled(w, "1: progress @3\n");
    watch_stream_tick(w->streams[1].stream);
    expect_settled(w, "1: 0 progress @3\n");
    watch_world_watch(w, 1, "a", "", 9, 0);
    watch_stream_ask_progress(w->streams[1].stream);
    expect_settled(w, "");
    assert_true(watch_cancel(w->streams[1].stream, 1));
    expect_settled(w, "1: progress @3\n");
    world_free(w);
}

TEST(watch, a_tick_tells_those_that_want_it_and_were_quiet)
{
    struct watch_world *w = world_new();
    watch_world_watch(w, 1, "a", "", 0, WATCH_PROGRESS);
    watch_world_watch(w, 1, "b", "", 0, WATCH_PROGRESS);
    watch_world_watch(w, 1, "c", "", 0, 0);
    assert_int_equal(watch_stream_progress_watchers(w->streams[1].stream), 2);
    watch_stream_tick(w->streams[1].stream); /* Compatibility: new ones count as quiet */
    expect_settled(w, "1: 0 progress @1\n"
                      "1: 1 progress @1\n");
    watch_world_put(w, "a", "1");
    expect_settled(w, "1: 0 @2 PUT a=1(2,2,1)\n");
    watch_stream_tick(w->streams[1].stream);
    expect_settled(w, "1: 1 progress @2\n");
    watch_stream_tick(w->streams[1].stream);
    expect_settled(w, "1: 0 progress @2\n"
                      "1: 1 progress @2\n");
    assert_true(watch_cancel(w->streams[1].stream, 0));
    watch_stream_tick(w->streams[1].stream);
    assert_true(watch_cancel(w->streams[1].stream, 1)); /* in the middle of a tick */
    expect_settled(w, "");
    world_free(w);
}
