/* Lagging watchers of ranges that have a small part of a long history. */
#include "state/watch/watch_fixture.h"
#include "state/watch/watch_priv.h"

#include "unit.h"

#include <stdio.h>

enum { PREFIXES = 20, EVENTS = 1500, KEYS = 700, LAST_REVISION = EVENTS + 1 };

/* By stream. */
static int64_t next_revision[WORLD_STREAMS];
static char prefix_of_stream[WORLD_STREAMS];

static void expect_every_revision(struct world_stream *stream, const struct watch_batch *batch)
{
    struct watch_event_iter iter = watch_event_iter_init(batch->body);
    struct watch_event event;
    while (watch_event_next(&iter, &event)) {
        assert_int_equal(event.kv.key.data[0], prefix_of_stream[stream->number]);
        assert_int_equal(event.kv.mod, next_revision[stream->number]++);
    }
    watch_event_iter_fini(&iter);
}

/* Every revision changes one key of each prefix, in an order that is not that of the keys. */
static struct watch_world *history_new(const struct watch_options *options)
{
    struct watch_world *w = NEW(struct watch_world);
    watch_world_init(w, options);
    for (unsigned i = 0; i < EVENTS; i++) {
        watch_world_begin(w);
        for (unsigned prefix = 0; prefix < PREFIXES; prefix++) {
            char key[16];
            snprintf(key, sizeof(key), "%c%04u", (int)('a' + prefix), i * 37 % KEYS);
            struct key_range range = key_range_of(slice_str(key), SLICE_EMPTY);
            if (i / KEYS == 1 && i % 3 == 0) {
                assert_int_equal(mvcc_delete(w->store, &range), 1);
            } else {
                mvcc_put(w->store, range.from, SLICE("v"), 0);
            }
        }
        watch_world_end(w);
    }
    return w;
}

static void history_free(struct watch_world *w)
{
    watch_world_fini(w);
    mem_free(w);
}

/* The stream takes `sends` batches (0: all) before it has no room. */
static void resume_at(struct watch_world *w, unsigned stream, char prefix, int64_t start,
                      unsigned sends)
{
    const char from[] = {prefix, 0};
    const char end[] = {(char)(prefix + 1), 0};
    watch_world_watch(w, stream, from, end, start, 0);
    w->streams[stream].on_events = expect_every_revision;
    w->streams[stream].sends_left = sends;
    next_revision[stream] = start;
    prefix_of_stream[stream] = prefix;
    watch_world_settle(w);
}

static void resume(struct watch_world *w, unsigned stream, unsigned sends)
{
    resume_at(w, stream, (char)('a' + stream), 2, sends);
}

static void make_room(struct watch_world *w, unsigned stream, unsigned sends)
{
    w->streams[stream].is_full = false;
    w->streams[stream].sends_left = sends;
    watch_stream_writable(w->streams[stream].stream);
    watch_world_settle(w);
}

TEST(watch_backlog, a_slow_reader_reads_only_its_own_rows)
{
    struct watch_world *w = history_new(NULL);
    resume(w, 1, 1);
    assert_int_equal(w->hub->backlog_changes, EVENTS);
    while (next_revision[1] <= LAST_REVISION) {
        make_room(w, 1, 1);
    }
    assert_in_range(w->hub->row_count, EVENTS, 2 * EVENTS);
    assert_int_equal(w->hub->backlog_changes, 0);
    history_free(w);
}

TEST(watch_backlog, watchers_of_one_range_share_it_if_it_covers_their_revisions)
{
    struct watch_world *w = history_new(NULL);
    resume_at(w, 0, 'b', 12, 1);
    resume_at(w, 1, 'b', 22, 1);
    assert_int_equal(w->hub->backlog_count, 2);
    assert_int_equal(w->hub->backlog_changes, EVENTS - 10);
    resume_at(w, 2, 'b', 2, 1);
    assert_int_equal(w->hub->backlog_changes, 2 * EVENTS - 10);
    for (unsigned stream = 0; stream < 3; stream++) {
        make_room(w, stream, 0);
        assert_int_equal(next_revision[stream], LAST_REVISION + 1);
    }
    assert_int_equal(w->hub->backlog_changes, 0);
    history_free(w);
}

TEST(watch_backlog, that_of_a_stalled_stream_is_evicted_and_rebuilt)
{
    struct watch_world *w = history_new(&(struct watch_options){.backlog_changes_max = EVENTS});
    resume(w, 1, 1);
    resume(w, 2, 0);
    assert_int_equal(next_revision[2], LAST_REVISION + 1);
    assert_int_equal(w->hub->backlog_changes, 0);
    assert_true(next_revision[1] <= LAST_REVISION);
    make_room(w, 1, 0);
    assert_int_equal(next_revision[1], LAST_REVISION + 1);
    assert_in_range(w->hub->row_count, 2 * EVENTS, 4 * EVENTS);
    history_free(w);
}

TEST(watch_backlog, without_memory_the_watcher_scans)
{
    struct watch_world *w =
        history_new(&(struct watch_options){.backlog_changes_max = 10, .step_cost = 400});
    resume(w, 1, 0);
    assert_int_equal(next_revision[1], LAST_REVISION + 1);
    assert_true(w->hub->row_count > EVENTS * PREFIXES / 2);
    history_free(w);
}

TEST(watch_backlog, compaction_under_it_cancels_the_watcher)
{
    struct watch_world *w = history_new(NULL);
    resume(w, 1, 1);
    watch_world_compact(w, LAST_REVISION);
    while (mvcc_compact_step(w->store) >= 0) {
        manual_settle(&w->manual);
    }
    watch_world_told(w);
    make_room(w, 1, 0);
    assert_string_equal(watch_world_told(w), "1: 0 canceled compact 1501\n");
    assert_int_equal(w->hub->backlog_changes, 0);
    history_free(w);
}

/* Between the slices of the search, new keys split the nodes of the index, and compaction removes
 * keys and revisions before the watcher's start. */
TEST(watch_backlog, the_index_may_change_during_the_search)
{
    enum { START = 1000 };
    struct watch_world *w = history_new(&(struct watch_options){.step_cost = 60});
    watch_world_watch(w, 1, "b", "c", START, 0);
    w->streams[1].on_events = expect_every_revision;
    next_revision[1] = START;
    prefix_of_stream[1] = 'b';
    watch_world_compact(w, START);
    unsigned searching_steps = 0;
    for (unsigned i = 0; watch_hub_step(w->hub); i++) {
        if (w->hub->backlog_count > 0 && !w->hub->backlogs[0].backlog->is_searched) {
            char key[16];
            snprintf(key, sizeof(key), "b%04u+%u", i * 101 % KEYS, i);
            watch_world_put(w, key, "v");
            for (unsigned k = 0; k < 50; k++) {
                mvcc_compact_step(w->store);
            }
            manual_settle(&w->manual);
            searching_steps++;
        }
        assert_true(i < 100000);
    }
    assert_true(searching_steps > 30);
    assert_int_equal(next_revision[1], mvcc_revision(w->store) + 1);
    history_free(w);
}

/* Compaction at a revision removes the rows that this revision has replaced, which a backlog may still
 * list. */
TEST(watch_backlog, a_row_that_its_own_revision_replaced_may_be_gone)
{
    struct watch_world *w = history_new(NULL);
    struct key_range range = key_range_of(SLICE("b"), SLICE_EMPTY);
    watch_world_begin(w);
    mvcc_put(w->store, range.from, SLICE("1"), 0);
    mvcc_delete(w->store, &range);
    mvcc_put(w->store, range.from, SLICE("2"), 0);
    watch_world_end(w);
    resume(w, 1, 1);
    assert_int_equal(w->hub->backlog_changes, EVENTS + 3);
    w->hub->backlogs[0].watcher->next = LAST_REVISION + 1; /* as if it had read up to there */
    w->streams[1].on_events = NULL;
    watch_world_compact(w, LAST_REVISION + 1);
    while (mvcc_compact_step(w->store) >= 0) {
        manual_settle(&w->manual);
    }
    watch_world_put(w, "z", "1");
    watch_world_compact(w, LAST_REVISION + 2); /* Its removal has not begun. */
    watch_world_told(w);
    make_room(w, 1, 0);
    assert_string_equal(watch_world_told(w), "1: 0 @1502 PUT b=2(1502,1502,1)\n");
    history_free(w);
}

TEST(watch_backlog, each_row_found_through_the_index_is_charged_as_a_seek)
{
    enum { ROWS_PER_STEP = 20 };
    struct watch_world *w =
        history_new(&(struct watch_options){.step_cost = ROWS_PER_STEP * ROW_COST});
    watch_world_watch(w, 1, "b", "c", 2, 0);
    uint64_t checked = 0;
    for (bool has_more = true; has_more;) {
        uint64_t before = w->hub->row_count;
        bool has_backlog = w->hub->backlog_changes > 0;
        has_more = watch_hub_step(w->hub);
        uint64_t rows = has_backlog ? w->hub->row_count - before : 0;
        assert_in_range(rows, 0, ROWS_PER_STEP);
        checked += rows;
    }
    assert_true(checked > EVENTS / 2);
    history_free(w);
}
