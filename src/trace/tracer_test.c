/* The tracer and its exporter against a collector on a simulated network. test/e2e/server/tracing_test.py
 * checks the encoding with OpenTelemetry's own decoder. */
#include "trace/tracer.h"

#include "base/mem.h"
#include "codec/proto/pbwire.h"
#include "net/link_fixture.h"
#include "net/server/http.h"

#include "unit.h"

#include <stdlib.h>

#define PARENT "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-"
#define EXPORTED "\netcdc_tracing_spans_exported_total "
#define FULL "\netcdc_tracing_spans_dropped_total{reason=\"queue_full\"} "
#define FAILED "\netcdc_tracing_spans_dropped_total{reason=\"export_failed\"} "
#define QUEUED "\netcdc_tracing_queue_bytes "
#define RTT_NS (100 * NS_PER_MS)

struct world {
    struct link_world link;
    struct metrics *metrics;
    struct log log;
    struct tracer *tracer;
    unsigned log_lines;
    bool is_stopped;

    struct http_server *collector;
    bool is_hanging;
    enum grpc_status status;
    struct slice response;
    unsigned batches;
    uint64_t spans;
};

/* Returns how often `number` occurs in `message`, and its last value in *last_out. */
static uint64_t count_field(struct slice message, uint32_t number, struct slice *last_out)
{
    struct pbwire_iter fields = pbwire_iter_init(message);
    struct pbwire_field field;
    uint64_t count = 0;
    while (pbwire_next(&fields, &field)) {
        if (field.number == number) {
            *last_out = field.bytes;
            count++;
        }
    }
    assert_int_equal(fields.err, ERR_OK);
    return count;
}

static void collect_batch(struct grpc_call *call, struct slice message)
{
    struct world *world = grpc_call_server_ctx(call);
    assert_true(message.len < EXPORTER_BATCH_BYTES + 100);
    assert_int_equal(count_field(message, 1, &message), 1);
    assert_int_equal(count_field(message, 2, &message), 1);
    world->spans += count_field(message, 2, &message);
    world->batches++;
    if (world->status != GRPC_OK) {
        grpc_call_finish(call, world->status, "over quota");
    } else if (!world->is_hanging) {
        grpc_call_reply(call, world->response);
    }
}

static void finish_canceled(struct grpc_call *call, enum grpc_status why)
{
    grpc_call_finish(call, why, NULL);
}

static void start_collector(struct world *world)
{
    static const struct grpc_handler handler = {.message = collect_batch,
                                                .cancel = finish_canceled};
    static const struct grpc_method method = {
        .name = "Export", .kind = GRPC_UNARY, .handler = &handler};
    static const struct grpc_service service = {
        .name = "opentelemetry.proto.collector.trace.v1.TraceService",
        .methods = &method,
        .method_count = 1};
    struct errbuf why;
    world->collector = http_server_new(world->link.server.env, world->link.server.loop,
                                       &(struct http_options){.grpc_ctx = world});
    http_server_service(world->collector, &service);
    assert_int_equal(http_server_listen(world->collector, "127.0.0.1", "4317",
                                        &(struct listen_options){0}, &why),
                     ERR_OK);
}

static void count_log_line(void *ctx, enum log_level, struct slice)
{
    ((struct world *)ctx)->log_lines++;
}

static int64_t log_clock(void *ctx)
{
    return env_now_wall(ctx);
}

static void world_init_at(struct world *world, uint32_t rate, const char *address)
{
    *world = (struct world){.metrics = metrics_new()};
    link_world_init(&world->link, (struct sim_link){.delay_ns = RTT_NS / 2});
    const struct log_options log = {.clock = log_clock,
                                    .clock_ctx = world->link.client.env,
                                    .sinks = {{count_log_line, world}},
                                    .sink_count = 1};
    world->log = log_handle(log_core_new(&log), NULL);
    const struct exporter_options options = {.env = world->link.client.env,
                                             .loop = world->link.client.loop,
                                             .metrics = world->metrics,
                                             .log = &world->log,
                                             .address = address,
                                             .service_name = "etcd"};
    world->tracer = tracer_new(&options, rate);
}

static void world_init(struct world *world, uint32_t rate)
{
    world_init_at(world, rate, "localhost:4317");
}

static void world_fini(struct world *world)
{
    tracer_free(&world->tracer);
    http_server_free(&world->collector);
    metrics_free(&world->metrics);
    log_core_free(&world->log.core);
    link_world_fini(&world->link);
}

static uint64_t metric(struct world *world, const char *series)
{
    struct buf text = {0};
    metrics_write(world->metrics, &text);
    const char *line = strstr(buf_cstr(&text), series);
    assert_non_null(line);
    uint64_t value = (uint64_t)strtod(line + strlen(series), NULL);
    buf_fini(&text);
    return value;
}

static void run_for(struct world *world, uint64_t ns)
{
    link_world_run(&world->link, NULL, ns);
}

/* Each span has a key of 100,000 bytes, and a little over SPAN_TEXT_MAX bytes when encoded. */
static void record_spans(struct world *world, unsigned count)
{
    static const uint8_t key[100000];
    const struct span_attribute attribute = span_text("key", slice_of(key, sizeof(key)));
    const struct span span = {
        .name = "put", .id = 1, .attributes = &attribute, .attribute_count = 1};
    const struct trace trace = {.id = {1}};
    for (unsigned i = 0; i < count; i++) {
        tracer_record(world->tracer, &trace, &span);
    }
}

static void on_stopped(void *ctx)
{
    ((struct world *)ctx)->is_stopped = true;
}

static unsigned count_sampled(uint32_t rate, const char *traceparent)
{
    struct world world;
    struct trace trace;
    unsigned count = 0;
    world_init(&world, rate);
    for (unsigned i = 0; i < 10000; i++) {
        count += tracer_sample(world.tracer, slice_str(traceparent), SLICE_EMPTY, &trace);
    }
    world_fini(&world);
    return count;
}

TEST(tracer, rate_applies_to_calls_without_a_valid_parent)
{
    assert_int_equal(count_sampled(0, ""), 0);
    assert_in_range(count_sampled(10000, ""), 60, 140);
    assert_in_range(count_sampled(750000, ""), 7300, 7700);
    assert_int_equal(count_sampled(TRACER_RATE_ALL, ""), 10000);
    assert_int_equal(count_sampled(0, PARENT "01x"), 0);
    assert_int_equal(count_sampled(TRACER_RATE_ALL, PARENT "00x"), 10000);
}

TEST(tracer, parent_overrides_the_rate)
{
    assert_int_equal(count_sampled(0, PARENT "01"), 10000);
    assert_int_equal(count_sampled(TRACER_RATE_ALL, PARENT "00"), 0);
}

TEST(tracer, same_seed_gives_the_same_ids)
{
    struct trace traces[2];
    for (size_t i = 0; i < ARRAY_LEN(traces); i++) {
        struct world world;
        world_init(&world, TRACER_RATE_ALL);
        assert_true(tracer_sample(world.tracer, SLICE_EMPTY, SLICE_EMPTY, &traces[i]));
        world_fini(&world);
    }
    assert_memory_equal(traces[0].id, traces[1].id, TRACE_ID_LEN);
}

TEST(tracer, spans_share_a_batch_and_full_batches_do_not_wait)
{
    struct world world;
    world_init_at(&world, 0, "dns:///:4317");
    start_collector(&world);
    for (unsigned i = 0; i < 3; i++) {
        record_spans(&world, 1);
        run_for(&world, EXPORTER_DELAY_NS / 2 - NS_PER_MS);
    }
    assert_int_equal(world.batches, 1);
    assert_int_equal(metric(&world, EXPORTED), 3);
    record_spans(&world, 600);
    run_for(&world, EXPORTER_DELAY_NS - NS_PER_MS);
    assert_int_equal(world.batches, 2);
    run_for(&world, 2 * EXPORTER_DELAY_NS);
    assert_int_equal(world.spans, 603);
    assert_int_equal(metric(&world, EXPORTED), 603);
    assert_int_equal(world.log_lines, 0);
    world_fini(&world);
}

TEST(tracer, queue_is_bounded_while_the_collector_hangs)
{
    struct world world;
    world_init(&world, 0);
    start_collector(&world);
    world.is_hanging = true;
    for (unsigned second = 0; second < 5; second++) {
        record_spans(&world, 1000);
        run_for(&world, NS_PER_SEC);
    }
    assert_in_range(metric(&world, QUEUED), EXPORTER_QUEUE_BYTES - 2 * (size_t)SPAN_TEXT_MAX,
                    EXPORTER_QUEUE_BYTES);
    assert_in_range(metric(&world, FULL), 1000, 1500);
    assert_int_equal(world.batches, 1);
    uint64_t unacknowledged = world.spans;
    world.is_hanging = false;
    run_for(&world, 3 * EXPORTER_TIMEOUT_NS);
    assert_int_equal(metric(&world, FAILED), unacknowledged);
    assert_int_equal(metric(&world, EXPORTED) + metric(&world, FULL) + unacknowledged, 5000);
    assert_int_equal(metric(&world, QUEUED), 0);
    assert_int_equal(world.log_lines, 1);
    world_fini(&world);
}

TEST(tracer, dead_collector_costs_spans_and_one_log_line_per_minute)
{
    struct world world;
    world_init(&world, 0);
    for (unsigned i = 0; i < 75; i++) {
        record_spans(&world, 2);
        run_for(&world, 2 * NS_PER_SEC);
    }
    assert_int_equal(metric(&world, FAILED), 150);
    assert_int_equal(world.log_lines, 3);
    start_collector(&world);
    record_spans(&world, 2);
    run_for(&world, 2 * NS_PER_SEC);
    assert_int_equal(metric(&world, EXPORTED), 2);
    world_fini(&world);
}

TEST(tracer, collector_restart_between_batches_loses_nothing)
{
    struct world world;
    world_init(&world, 0);
    for (unsigned i = 0; i < 2; i++) {
        start_collector(&world);
        record_spans(&world, 1);
        run_for(&world, 2 * NS_PER_SEC);
        http_server_free(&world.collector);
    }
    assert_int_equal(metric(&world, EXPORTED), 2);
    world_fini(&world);
}

TEST(tracer, rejected_spans_count_as_dropped)
{
    const struct {
        enum grpc_status status;
        struct slice response;
        uint64_t dropped;
    } cases[] = {
        {GRPC_RESOURCE_EXHAUSTED, SLICE(""), 5},
        {GRPC_OK, SLICE("\x0a\x06\x08\x02\x12\x02no"), 2},
        {GRPC_OK, SLICE("\x0a\x04\x12\x02no"), 0}, /* A message without a count is a warning. */
        {GRPC_OK, SLICE("\x0a\x02\x08\x7f"), 5},
        {GRPC_OK, SLICE("\x0a\x7f"), 5},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct world world;
        world_init(&world, 0);
        start_collector(&world);
        world.status = cases[i].status;
        world.response = cases[i].response;
        record_spans(&world, 5);
        run_for(&world, 5 * NS_PER_SEC);
        assert_int_equal(world.batches, 1);
        assert_int_equal(metric(&world, FAILED), cases[i].dropped);
        assert_int_equal(metric(&world, EXPORTED), 5 - cases[i].dropped);
        assert_int_equal(world.log_lines, cases[i].dropped > 0);
        world_fini(&world);
    }
}

TEST(tracer, stop_flushes_the_queue_but_does_not_wait_for_a_hanging_collector)
{
    for (unsigned is_hanging = 0; is_hanging < 2; is_hanging++) {
        struct world world;
        world_init(&world, 0);
        start_collector(&world);
        world.is_hanging = is_hanging;
        record_spans(&world, 5);
        tracer_stop(world.tracer, on_stopped, &world);
        assert_true(link_world_run(&world.link, &world.is_stopped,
                                   is_hanging ? EXPORTER_STOP_NS : 3 * RTT_NS));
        assert_int_equal(metric(&world, is_hanging ? FAILED : EXPORTED), 5);
        world_fini(&world);
    }
}

TEST(tracer, stop_with_an_empty_queue_is_immediate)
{
    struct world world;
    world_init(&world, 0);
    tracer_stop(world.tracer, on_stopped, &world);
    assert_false(world.is_stopped);
    assert_true(link_world_run(&world.link, &world.is_stopped, NS_PER_MS));
    world_fini(&world);
}
