/* The bounds of the bodies that are kept for lagging watchers, as docs/internals/flow-control.md states them. */
#include "base/mem.h"
#include "state/watch/watch_fixture.h"
#include "state/watch/watch_priv.h"

#include "unit.h"

enum { BODIES_MAX = 32, BYTES_MAX = 8 << 20, STALLED = 1, FAST = 2 };

static int64_t next_revision[WORLD_STREAMS];
static size_t value_len;

static void expect_every_revision(struct world_stream *stream, const struct watch_batch *batch)
{
    struct watch_event_iter iter = watch_event_iter_init(batch->body);
    struct watch_event event;
    while (watch_event_next(&iter, &event)) {
        assert_int_equal(event.kv.mod, next_revision[stream->number]++);
        assert_int_equal(event.kv.value.len, value_len);
        assert_int_equal(event.kv.value.data[value_len - 1], (uint8_t)event.kv.mod);
    }
    watch_event_iter_fini(&iter);
}

/* Two watchers of one key, of which one receives none of the puts. */
static struct watch_world *stalled_world_new(unsigned puts, size_t len)
{
    struct watch_world *w = NEW(struct watch_world);
    uint8_t *value = mem_zalloc(len);
    watch_world_init(w, NULL);
    value_len = len;
    for (unsigned stream = STALLED; stream <= FAST; stream++) {
        watch_world_watch(w, stream, "k", "", 0, 0);
        w->streams[stream].on_events = expect_every_revision;
        next_revision[stream] = 2;
    }
    w->streams[STALLED].is_full = true;
    for (unsigned i = 0; i < puts; i++) {
        value[len - 1] = (uint8_t)next_revision[FAST];
        watch_world_begin(w);
        mvcc_put(w->store, SLICE("k"), slice_of(value, len), 0);
        watch_world_end(w);
        watch_hub_flush(w->hub);
        watch_world_settle(w);
        assert_int_equal(next_revision[FAST], i + 3);
        size_t bytes = 0;
        for (size_t at = 0; at < w->hub->recent.count; at++) {
            bytes += w->hub->recent.all[at].body->len;
        }
        assert_int_equal(w->hub->recent.bytes, bytes);
        assert_in_range(bytes, 0, BYTES_MAX);
    }
    mem_free(value);
    return w;
}

/* The stalled watcher gets every event, whether its body was kept or not, and nothing is kept afterwards. */
static void catch_up_and_free(struct watch_world *w)
{
    w->streams[STALLED].is_full = false;
    watch_stream_writable(w->streams[STALLED].stream);
    watch_world_settle(w);
    assert_int_equal(next_revision[STALLED], next_revision[FAST]);
    assert_int_equal(w->hub->recent.count, 0);
    assert_int_equal(w->hub->recent.bytes, 0);
    watch_world_fini(w);
    mem_free(w);
}

TEST(watch_recent, only_the_latest_32_bodies_are_kept)
{
    enum { PUTS = 3 * BODIES_MAX, LAST_REVISION = PUTS + 1 };
    struct watch_world *w = stalled_world_new(PUTS, 20000);
    assert_int_equal(w->hub->recent.count, BODIES_MAX);
    assert_int_equal(w->hub->recent.all[0].last, LAST_REVISION - BODIES_MAX + 1);
    catch_up_and_free(w);
}

TEST(watch_recent, large_bodies_are_bounded_by_their_bytes)
{
    enum { LEN = 1000000 };
    struct watch_world *w = stalled_world_new(20, LEN);
    assert_int_equal(w->hub->recent.count, BYTES_MAX / LEN);
    catch_up_and_free(w);
}

TEST(watch_recent, a_body_that_is_small_or_over_half_the_bound_is_not_kept)
{
    const size_t lens[] = {1000, BYTES_MAX / 2};
    for (size_t i = 0; i < ARRAY_LEN(lens); i++) {
        struct watch_world *w = stalled_world_new(3, lens[i]);
        assert_int_equal(w->hub->recent.count, 0);
        catch_up_and_free(w);
    }
}

/* A group of other keys may get the same address, and its watchers would then receive these bodies. */
TEST(watch_recent, bodies_are_dropped_with_their_group)
{
    struct watch_world *w = stalled_world_new(3, 20000);
    assert_true(watch_cancel(w->streams[FAST].stream, 0));
    assert_int_equal(w->hub->recent.count, 3);
    assert_true(watch_cancel(w->streams[STALLED].stream, 0));
    assert_int_equal(w->hub->recent.count, 0);
    watch_world_fini(w);
    mem_free(w);
}
