/* Growth cases in the number of watchers, streams, revisions, events of a revision and value bytes. */
#include "growth.h"

#include "codec/proto/pbwire.h"

/* Watcher i of N has the prefix of the keys k/i/... */
#define PREFIX "key=k/%1$06u/ range_end=k/%1$06u0"

enum { RESPONSE_CREATED = 3, RESPONSE_CANCELED = 4, RESPONSE_EVENTS = 11 };

/* What the streams of a run have received. */
static struct received {
    struct growth_stream *stream; /* the one opened last */
    uint64_t created;
    uint64_t canceled;
    uint64_t events;
    uint64_t notifications;
} received;

static void count_response(struct growth_stream *stream, struct slice message)
{
    struct pbwire_iter it = pbwire_iter_init(message);
    struct pbwire_field field;
    uint64_t before = received.created + received.canceled + received.events;
    while (pbwire_next(&it, &field)) {
        received.created += field.number == RESPONSE_CREATED;
        received.canceled += field.number == RESPONSE_CANCELED;
        received.events += field.number == RESPONSE_EVENTS;
    }
    received.notifications += before == received.created + received.canceled + received.events;
}

static void open_stream(struct growth *g)
{
    received.stream = growth_open(g, METHOD_WATCH);
    received.stream->on_message = count_response;
}

static void open_first_stream(struct growth *g)
{
    received = (struct received){0};
    open_stream(g);
}

static void watch_prefixes(struct growth *g, const char *options)
{
    open_first_stream(g);
    for (unsigned i = 0; i < g->n; i++) {
        growth_send(g, received.stream, "create_request{ " PREFIX " %2$s }", i, options);
    }
    growth_wait_count(g, &received.created, g->n);
}

static void watch_one_key(struct growth *g, const char *options)
{
    open_first_stream(g);
    for (unsigned i = 0; i < g->n; i++) {
        growth_send(g, received.stream, "create_request{ key=a %s }", options);
    }
    growth_wait_count(g, &received.created, g->n);
}

/* N different ranges, each of which has all keys k/... */
static void watch_overlapping(struct growth *g, const char *options)
{
    open_first_stream(g);
    for (unsigned i = 0; i < g->n; i++) {
        growth_send(g, received.stream, "create_request{ key=j/%06u range_end=l %s }", i, options);
    }
    growth_wait_count(g, &received.created, g->n);
}

static void expect_events(struct growth *g, uint64_t count)
{
    growth_wait_count(g, &received.events, count);
    cluster_run(&g->cluster, 50 * NS_PER_MS);
    assert_int_equal(received.events, count);
}

/* ---- history --------------------------------------------------------------------------------- */

/* 20 N revisions, and then one event for each prefix. */
static void write_history(struct growth *g)
{
    growth_call_each(g, 20 * g->n, "Put key=other/%u value=v");
    growth_txn_each(g, g->n, "request_put{ key=k/%06u/a value=v }");
}

static void resume_from_different_revisions(struct growth *g)
{
    open_first_stream(g);
    for (unsigned i = 0; i < g->n; i++) {
        growth_send(g, received.stream, "create_request{ " PREFIX " start_revision=%2$u }", i,
                    2 + i * 7919 % (20 * g->n));
    }
    expect_events(g, g->n);
}
GROWTH_CASE(watchers_resume_from_different_revisions, .prepare = write_history,
            .run = resume_from_different_revisions, .n = 50)

static void resume_one_after_another(struct growth *g)
{
    received = (struct received){0};
    for (unsigned i = 0; i < g->n; i++) {
        open_stream(g);
        growth_send(g, received.stream, "create_request{ " PREFIX " start_revision=2 }", i);
        growth_wait_count(g, &received.events, i + 1);
    }
}
GROWTH_CASE(watchers_resume_one_after_another, .prepare = write_history,
            .run = resume_one_after_another, .n = 50)

/* Each prefix has more events than one response takes, between those of all others. */
enum { INTERLEAVED_EVENTS = 1100 };

static void write_interleaved(struct growth *g)
{
    struct buf text = {0};
    for (unsigned event = 0; event < INTERLEAVED_EVENTS; event++) {
        buf_reset(&text);
        for (unsigned i = 0; i < g->n; i++) {
            buf_printf(&text, " success{ request_put{ key=k/%06u/%u } }", i, event);
        }
        growth_start(g, "Txn%s", buf_cstr(&text));
        growth_wait(g, 8);
    }
    growth_wait(g, 0);
    buf_fini(&text);
}

static void resume_long_histories(struct growth *g)
{
    open_first_stream(g);
    for (unsigned i = 0; i < g->n; i++) {
        growth_send(g, received.stream, "create_request{ " PREFIX " start_revision=2 }", i);
        expect_events(g, (uint64_t)(i + 1) * INTERLEAVED_EVENTS);
    }
}
GROWTH_CASE(watchers_with_long_interleaved_histories, .prepare = write_interleaved,
            .run = resume_long_histories, .n = 12, .flags = {"--max-txn-ops=1000"})

enum { KEYS_PER_WATCHER = 50 };

static void put_keys_and_delete_one(struct growth *g)
{
    growth_put_keys(g);
    growth_call(g, "DeleteRange key=k/000500");
}

static void resume_overlapping_without_puts(struct growth *g)
{
    open_first_stream(g);
    for (unsigned i = 0; i < g->n / KEYS_PER_WATCHER; i++) {
        growth_send(g, received.stream,
                    "create_request{ key=j/%06u range_end=l start_revision=2 filters=0 }", i);
    }
    expect_events(g, g->n / KEYS_PER_WATCHER);
}
GROWTH_CASE(watchers_of_overlapping_ranges_filter_a_history_of_puts,
            .prepare = put_keys_and_delete_one, .run = resume_overlapping_without_puts, .n = 2000)

static void delete_keys_and_put_one(struct growth *g)
{
    growth_put_keys(g);
    growth_call(g, "DeleteRange key=k/ range_end=k0");
    growth_call(g, "Put key=k/a value=v");
}

static void resume_one_range_without_deletes(struct growth *g)
{
    int64_t deletion = mvcc_revision(cluster_server(&g->cluster, g->member)->machine->mvcc) - 1;
    open_first_stream(g);
    for (unsigned i = 0; i < g->n / KEYS_PER_WATCHER; i++) {
        growth_send(g, received.stream,
                    "create_request{ key=k/ range_end=k0 start_revision=%lld filters=1 }",
                    (long long)deletion);
    }
    expect_events(g, g->n / KEYS_PER_WATCHER);
}
GROWTH_CASE(watchers_of_one_range_filter_a_history_of_deletes, .prepare = delete_keys_and_put_one,
            .run = resume_one_range_without_deletes, .n = 2000)

static void compact_history(struct growth *g)
{
    growth_put_keys(g);
    growth_call(g, "Compact revision=5 physical=1");
}

static void resume_compacted(struct growth *g)
{
    watch_prefixes(g, "start_revision=2");
    growth_wait_count(g, &received.canceled, g->n);
}
GROWTH_CASE(watchers_of_compacted_revisions, .prepare = compact_history, .run = resume_compacted)

/* ---- one large revision ---------------------------------------------------------------------- */

/* At both sizes the revision is too large for one iteration. */
enum { KEYS_PER_PREFIX = 9 };

static void watch_filled_prefixes(struct growth *g)
{
    for (unsigned i = 0; i < KEYS_PER_PREFIX; i++) {
        char put[64];
        snprintf(put, sizeof(put), "request_put{ key=k/%%06u/%u value=v*50 }", i);
        growth_txn_each(g, g->n, put);
    }
    watch_prefixes(g, "prev_kv=1");
}

static void delete_prefixes(struct growth *g)
{
    growth_call(g, "DeleteRange key=k/ range_end=k0");
    expect_events(g, (uint64_t)g->n * KEYS_PER_PREFIX);
}
GROWTH_CASE(watched_prefixes_are_deleted, .prepare = watch_filled_prefixes, .run = delete_prefixes)

static void watch_filtered_overlapping(struct growth *g)
{
    growth_put_keys(g);
    watch_overlapping(g, "filters=1"); /* NODELETE */
}

static void delete_unseen(struct growth *g)
{
    growth_call(g, "DeleteRange key=k/ range_end=k0");
    growth_send(g, received.stream, "progress_request{ }");
    growth_wait_count(g, &received.notifications, 1);
    expect_events(g, 0);
}
GROWTH_CASE(watched_overlapping_ranges_filter_a_deletion, .prepare = watch_filtered_overlapping,
            .run = delete_unseen)

static void watch_overlapping_and_stop_reading(struct growth *g)
{
    watch_overlapping(g, "");
    sim_enter(g->host);
    client_stream_pause(&received.stream->stream, true);
    sim_leave(g->host);
    growth_call(g, "Put key=k/a value=v*100000");
}
GROWTH_CASE(watched_overlapping_ranges_of_a_stalled_stream,
            .prepare = watch_overlapping_and_stop_reading, .run = growth_put_keys)

/* ---- value bytes ----------------------------------------------------------------------------- */

static void put_large_values(struct growth *g)
{
    growth_call(g, "LeaseGrant ID=1 TTL=1000");
    growth_call_each(g, g->n, "Put key=k/%06u value=v*20000 lease=1");
}

static void watch_large_values(struct growth *g)
{
    put_large_values(g);
    open_first_stream(g);
    growth_send(g, received.stream, "create_request{ key=k/ range_end=k0 prev_kv=1 fragment=1 }");
    growth_wait_count(g, &received.created, 1);
}

static void delete_all(struct growth *g)
{
    growth_call(g, "DeleteRange key=k/ range_end=k0");
    expect_events(g, g->n);
}
GROWTH_CASE(watched_large_values_are_deleted, .prepare = watch_large_values, .run = delete_all,
            .n = 100)

static void watch_small_values(struct growth *g)
{
    growth_put_keys(g);
    open_first_stream(g);
    growth_send(g, received.stream, "create_request{ key=k/ range_end=k0 prev_kv=1 fragment=1 }");
    growth_wait_count(g, &received.created, 1);
}
GROWTH_CASE(watched_small_values_are_deleted, .prepare = watch_small_values, .run = delete_all,
            .n = 10000)

static void revoke_lease(struct growth *g)
{
    growth_call(g, "LeaseRevoke ID=1");
    expect_events(g, g->n);
}
GROWTH_CASE(watched_large_values_lose_their_lease, .prepare = watch_large_values,
            .run = revoke_lease, .n = 100)

static void delete_with_prev_kv(struct growth *g)
{
    growth_call(g, "DeleteRange key=k/ range_end=k0 prev_kv=1");
    assert_true(g->reply.len > (size_t)g->n * 20000);
}
GROWTH_CASE(prev_kv_of_a_delete_range, .prepare = put_large_values, .run = delete_with_prev_kv,
            .n = 100)

static void delete_in_txn_with_prev_kv(struct growth *g)
{
    growth_call(g, "Txn success{ request_delete_range{ key=k/ range_end=k0 prev_kv=1 } }");
    assert_true(g->reply.len > (size_t)g->n * 20000);
}
GROWTH_CASE(prev_kv_of_a_txn, .prepare = put_large_values, .run = delete_in_txn_with_prev_kv,
            .n = 100)

/* ---- many watchers --------------------------------------------------------------------------- */

static void create_and_cancel(struct growth *g)
{
    watch_prefixes(g, "");
    for (unsigned i = 0; i < g->n; i++) {
        growth_send(g, received.stream, "cancel_request{ watch_id=%u }", i);
    }
    growth_wait_count(g, &received.canceled, g->n);
}
GROWTH_CASE(watchers_are_created_and_canceled, .run = create_and_cancel, .n = 2000)

static void watch_prefixes_with_progress(struct growth *g)
{
    watch_prefixes(g, "progress_notify=1");
}

static void close_stream(struct growth *g)
{
    growth_cancel(g, received.stream);
}
GROWTH_CASE(watch_stream_is_closed, .prepare = watch_prefixes_with_progress, .run = close_stream)

static void wait_for_notifications(struct growth *g)
{
    growth_wait_count(g, &received.notifications, g->n);
    for (unsigned i = 0; i < g->n / 10; i++) {
        growth_send(g, received.stream, "progress_request{ }");
        growth_wait_count(g, &received.notifications, g->n + i + 1);
    }
}
GROWTH_CASE(watchers_are_notified_of_progress, .prepare = watch_prefixes_with_progress,
            .run = wait_for_notifications, .flags = {"--watch-progress-notify-interval=20s"})

static void watch_key(struct growth *g)
{
    watch_one_key(g, "");
}

/* The stream's output fills again and again. */
static void put_to_all(struct growth *g)
{
    growth_call(g, "Put key=a value=v*2000");
    expect_events(g, g->n);
}
GROWTH_CASE(watchers_of_one_key, .prepare = watch_key, .run = put_to_all, .n = 3000)

static void watch_deletes_of_key(struct growth *g)
{
    watch_one_key(g, "filters=0"); /* NOPUT */
}

static void watch_future_of_key(struct growth *g)
{
    watch_one_key(g, "start_revision=1000000");
}

static void put_repeatedly(struct growth *g)
{
    for (unsigned i = 0; i < g->n / 10; i++) {
        growth_call(g, "Put key=a");
    }
    expect_events(g, 0);
}
GROWTH_CASE(watchers_filter_all_puts, .prepare = watch_deletes_of_key, .run = put_repeatedly)
GROWTH_CASE(watchers_start_in_the_future, .prepare = watch_future_of_key, .run = put_repeatedly)

static void watch_at_follower(struct growth *g)
{
    growth_connect(g, g->cluster.followers[0], NULL);
    watch_prefixes(g, "");
}

static void cut_follower(struct growth *g, bool is_cut)
{
    for (unsigned other = 0; other < g->cluster.count; other++) {
        if (other != g->member) {
            cluster_link(&g->cluster, other, g->member)->is_cut = is_cut;
            cluster_link(&g->cluster, g->member, other)->is_cut = is_cut;
        }
    }
}

static void install_snapshot(struct growth *g)
{
    enum { PUTS = 400 };
    struct tally puts = {0};
    cut_follower(g, true);
    cluster_run(&g->cluster, 10 * NS_PER_SEC);
    for (unsigned i = 0; i < PUTS; i++) {
        char key[16];
        snprintf(key, sizeof(key), "k/%06u/a", i);
        cluster_put(&g->cluster, g->cluster.leader, key, 1, 0, &puts);
        cluster_wait_ok(&g->cluster, &puts);
    }
    cluster_run(&g->cluster, 10 * NS_PER_SEC);
    cut_follower(g, false);
    expect_events(g, PUTS);
    assert_true(g->cluster.snapshots > 0);
}
GROWTH_CASE(watchers_outlast_a_snapshot, .prepare = watch_at_follower, .run = install_snapshot,
            .members = 3,
            .flags = {"--snapshot-count=100", "--snapshot-catchup-entries=5",
                      "--snapshot-catchup-bytes=0"})
