/* When the removal of a compaction's rows begins, on a whole server with a simulated clock. */
#include "server/server_fixture.h"

#include <limits.h>

#define PUTS 20

/* A server with a watcher that lags by PUTS revisions, because its stream has no room. */
struct lagging {
    struct world world;
    struct config *config;
    struct watch_stream *stream;
    bool is_full;
    unsigned offers; /* of its reserve that are left */
    unsigned events;
    unsigned prev_kvs;
    int64_t canceled_at;
};

static bool on_writable(void *ctx)
{
    return !((struct lagging *)ctx)->is_full;
}

static bool on_has_reserve(void *ctx)
{
    struct lagging *l = ctx;
    bool has_reserve = l->offers > 0;
    l->offers -= has_reserve;
    return has_reserve;
}

static void on_events(void *ctx, const struct watch_batch *batch)
{
    struct lagging *l = ctx;
    struct watch_event_iter iter = watch_event_iter_init(batch->body);
    struct watch_event event;
    while (watch_event_next(&iter, &event)) {
        l->events++;
        l->prev_kvs += event.has_prev;
    }
    watch_event_iter_fini(&iter);
}

static void on_canceled(void *ctx, watch_id, int64_t compact_revision, const char *reason)
{
    assert_null(reason);
    ((struct lagging *)ctx)->canceled_at = compact_revision;
}

static void lagging_open(struct lagging *l)
{
    static const struct watch_sink sink = {.writable = on_writable,
                                           .has_reserve = on_has_reserve,
                                           .events = on_events,
                                           .canceled = on_canceled};
    const struct watch_request request = {.key = SLICE("k"), .flags = WATCH_PREV_KV};
    const char *why = NULL;
    watch_id id = 0;
    *l = (struct lagging){.config = world_config("10000"), .is_full = true};
    world_open(&l->world, l->config, sim_disk_new());
    l->stream = watch_stream_open(server_watch_hub(l->world.server), &sink, l);
    assert_int_equal(watch_create(l->stream, &request, &id, &why), ERR_OK);
    for (unsigned i = 0; i < PUTS; i++) {
        call_end(&l->world, call_submit(&l->world, call_put("k", "v")), STATUS_OK);
    }
}

static void lagging_close(struct lagging *l)
{
    watch_stream_close(&l->stream);
    world_check(&l->world);
    world_close(&l->world);
    sim_disk_free(&l->world.disk);
    config_free(&l->config);
}

static void pass_ms(struct world *w, uint64_t ms)
{
    for (mono_ns end = loop_now(w->loop) + ms * NS_PER_MS; loop_now(w->loop) < end;) {
        loop_turn(w->loop, true);
    }
}

static void resume_reading(struct lagging *l)
{
    l->is_full = false;
    watch_stream_writable(l->stream);
    pass_ms(&l->world, 100);
}

TEST(server_history, a_watcher_that_catches_up_soon_survives_compactions)
{
    struct lagging l;
    struct world *w = &l.world;
    lagging_open(&l);
    call_end(w, call_submit(w, call_compact(PUTS / 2, false)), STATUS_OK);
    call_end(w, call_submit(w, call_compact(PUTS + 1, false)), STATUS_OK);
    pass_ms(w, 50);
    resume_reading(&l);
    assert_int_equal(l.canceled_at, 0);
    assert_int_equal(l.events, PUTS);
    assert_int_equal(l.prev_kvs, PUTS - 1);
    assert_true(mvcc_is_compacted(w->server->machine->mvcc, PUTS + 1));
    lagging_close(&l);
}

TEST(server_history, a_stalled_watcher_delays_a_compaction_briefly_and_is_canceled)
{
    struct lagging l;
    struct world *w = &l.world;
    lagging_open(&l);
    mono_ns began = loop_now(w->loop);
    struct call *physical = call_submit(w, call_compact(PUTS + 1, true));
    pass_ms(w, 50);
    call_end(w, call_submit(w, call_put("other", "v")), STATUS_OK);
    assert_int_equal(physical->done, 0);
    while (physical->done == 0) {
        assert_true(loop_now(w->loop) - began < 150 * NS_PER_MS);
        loop_turn(w->loop, true);
    }
    call_end(w, physical, STATUS_OK);
    resume_reading(&l);
    assert_int_equal(l.canceled_at, PUTS + 1);
    assert_int_equal(l.events, 0);
    lagging_close(&l);
}

/* Compacts, and for `ms` offers a reserve every 50 ms, too briefly for a delivery. Returns true if the watcher survives. */
static bool survives_slow_filling(unsigned ms)
{
    struct lagging l;
    struct world *w = &l.world;
    lagging_open(&l);
    call_end(w, call_submit(w, call_compact(PUTS + 1, false)), STATUS_OK);
    for (unsigned passed = 0; passed < ms; passed += 50) {
        l.offers = 1;
        watch_stream_writable(l.stream);
        pass_ms(w, 50);
    }
    assert_int_equal(l.events, 0);
    resume_reading(&l);
    assert_int_equal(l.events, l.canceled_at == 0 ? PUTS : 0);
    lagging_close(&l);
    return l.canceled_at == 0;
}

TEST(server_history, a_compaction_waits_up_to_two_seconds_while_reserves_are_filled)
{
    assert_true(survives_slow_filling(1500));
    assert_false(survives_slow_filling(2200));
}

TEST(server_history, a_paused_stream_with_a_reserve_survives_any_writes_and_compactions)
{
    static const char *const keys[] = {"k", "a", "b", "c"};
    static char large[300000]; /* A few of these make a watcher catch up in several turns. */
    memset(large, 'v', sizeof(large) - 1);
    for (uint64_t seed = 1; seed <= 12; seed++) {
        struct lagging l;
        struct world *w = &l.world;
        struct sim_rng rng;
        unsigned puts = PUTS;
        int64_t compacted = 1;
        sim_rng_init(&rng, seed);
        lagging_open(&l);
        l.offers = UINT_MAX;
        for (size_t i = 1; i < ARRAY_LEN(keys); i++) {
            const struct watch_request request = {.key = slice_str(keys[i])};
            const char *why = NULL;
            watch_id id = 0;
            assert_int_equal(watch_create(l.stream, &request, &id, &why), ERR_OK);
        }
        for (unsigned step = 0; step < 60; step++) {
            if (sim_rng_below(&rng, 8) != 0 || compacted == puts + 1) {
                const char *key = keys[sim_rng_below(&rng, ARRAY_LEN(keys))];
                call_end(w, call_submit(w, call_put(key, key[0] == 'a' ? large : "v")), STATUS_OK);
                puts++;
            } else {
                compacted += 1 + (int64_t)sim_rng_below(&rng, puts + 1 - (uint64_t)compacted);
                call_end(w, call_submit(w, call_compact(compacted, false)), STATUS_OK);
                pass_ms(w, sim_rng_below(&rng, 150));
            }
        }
        pass_ms(w, 300);
        resume_reading(&l);
        assert_int_equal(l.canceled_at, 0);
        assert_int_equal(l.events, puts);
        lagging_close(&l);
    }
}
