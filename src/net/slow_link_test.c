/* The gRPC client and server on simulated links with a long round trip or little bandwidth. */
#include "net/link_fixture.h"

#include "base/mem.h"
#include "net/client/grpc_client.h"
#include "net/server/http.h"

#include "unit.h"

#define KIB ((size_t)1024)
#define MIB (1024 * KIB)
#define RTT_NS (100 * NS_PER_MS)
#define MBIT ((uint64_t)1000 * 1000 / 8)
#define RUNNING_MAX 10
#define LIMIT_NS (600 * NS_PER_SEC)

/* The TCP buffers of this link are tuned for it, so only HTTP/2 windows limit the throughput. */
static const struct sim_link long_fat_link = {
    .delay_ns = RTT_NS / 2, .bytes_per_second = 1000 * MBIT, .window_bytes = 32 * MIB};
static const struct sim_link slow_link = {
    .delay_ns = RTT_NS / 2, .bytes_per_second = 2 * MBIT, .window_bytes = 64 * KIB};

static uint8_t zeros[2 * MIB];

struct world {
    struct link_world link;
    struct http_server *server;
    struct grpc_conn *conn;
    bool is_up;
    bool is_lost;
    bool has_request;       /* The server has received a request of Sink. */
    struct grpc_call *held; /* The latest call of Hold. */
    bool is_holding;
    size_t commit_response_len;
    unsigned committing; /* The calls of Commit that are running. */
    unsigned committing_max;
    uint64_t flooded; /* Bytes that the server has sent on Flood streams. */
};

/* ---- the server ------------------------------------------------------------------------------ */

static void sink_message(struct grpc_call *call, struct slice)
{
    ((struct world *)grpc_call_server_ctx(call))->has_request = true;
    grpc_call_reply(call, SLICE_EMPTY);
}

static void hold_message(struct grpc_call *call, struct slice)
{
    struct world *world = grpc_call_server_ctx(call);
    world->held = call;
    world->is_holding = true;
}

struct commit {
    struct timer timer;
    struct grpc_call *call;
};

static void on_committed(struct timer *timer)
{
    struct grpc_call *call = CONTAINER_OF(timer, struct commit, timer)->call;
    struct world *world = grpc_call_server_ctx(call);
    world->committing--;
    grpc_call_reply(call, slice_of(zeros, world->commit_response_len));
}

/* Responds after half a round trip, like a write in a distant cluster. */
static void commit_message(struct grpc_call *call, struct slice)
{
    struct world *world = grpc_call_server_ctx(call);
    struct loop *loop = world->link.server.loop;
    struct commit *commit = ARENA_NEW(grpc_call_arena(call), struct commit);
    commit->call = call;
    timer_init(&commit->timer, on_committed);
    timer_start(loop, &commit->timer, loop_now(loop) + RTT_NS / 2);
    if (++world->committing > world->committing_max) {
        world->committing_max = world->committing;
    }
}

static void flood_writable(struct grpc_call *call)
{
    struct world *world = grpc_call_server_ctx(call);
    const struct grpc_chunk chunk = {.bytes = slice_of(zeros, 256 * KIB)};
    while (grpc_call_writable(call)) {
        grpc_call_send_chunks(call, &chunk, 1);
        world->flooded += chunk.bytes.len;
    }
}

static void finish_canceled(struct grpc_call *call, enum grpc_status why)
{
    grpc_call_finish(call, why, NULL);
}

static const struct grpc_handler commit_handler = {.message = commit_message};
static const struct grpc_handler sink_handler = {.message = sink_message};
static const struct grpc_handler hold_handler = {.message = hold_message,
                                                 .cancel = finish_canceled};
static const struct grpc_handler flood_handler = {
    .start = flood_writable, .writable = flood_writable, .cancel = finish_canceled};
static const struct grpc_method methods[] = {
    {.name = "Sink", .kind = GRPC_UNARY, .handler = &sink_handler},
    {.name = "Hold", .kind = GRPC_UNARY, .handler = &hold_handler},
    {.name = "Commit", .kind = GRPC_UNARY, .handler = &commit_handler},
    {.name = "Flood", .kind = GRPC_BIDI, .handler = &flood_handler},
};
static const struct grpc_service service = {"test.T", methods, ARRAY_LEN(methods)};

/* ---- the client ------------------------------------------------------------------------------ */

static void on_state(struct grpc_conn *, const char *why, void *ctx)
{
    struct world *world = ctx;
    world->is_up = why == NULL;
    world->is_lost = why != NULL;
}

static void world_init(struct world *world, struct sim_link link, struct grpc_conn_options options)
{
    struct errbuf why;
    const struct http_options server = {
        .grpc_ctx = world, .running_max = RUNNING_MAX, .grpc_message_max = sizeof(zeros)};
    *world = (struct world){0};
    link_world_init(&world->link, link);
    world->server = http_server_new(world->link.server.env, world->link.server.loop, &server);
    http_server_service(world->server, &service);
    assert_int_equal(http_server_listen(world->server, "127.0.0.1", "2379", NULL, &why), ERR_OK);
    options.host = "127.0.0.1";
    options.port = "2379";
    options.on_state = on_state;
    options.ctx = world;
    world->conn = grpc_conn_open(world->link.client.env, world->link.client.loop, &options);
    assert_true(link_world_run(&world->link, &world->is_up, LIMIT_NS));
    link_world_run(&world->link, NULL, 2 * RTT_NS); /* Both sides acknowledge the settings. */
}

static void world_fini(struct world *world)
{
    grpc_conn_close(&world->conn);
    http_server_free(&world->server);
    link_world_fini(&world->link);
}

/* A group of unary calls. */
struct calls {
    unsigned pending;
    unsigned failed;
    bool is_done;
};

static void on_response(const struct grpc_result *result, struct slice, void *ctx)
{
    struct calls *calls = ctx;
    calls->failed += result->status != GRPC_OK;
    calls->is_done = --calls->pending == 0;
}

static void start_calls(struct world *world, struct calls *calls, const char *path, unsigned count,
                        size_t len)
{
    *calls = (struct calls){.pending = count};
    for (unsigned i = 0; i < count; i++) {
        grpc_unary(world->conn, path, slice_of(zeros, len), NULL, 0, UINT64_MAX, on_response,
                   calls);
    }
}

/* Returns how long the concurrent requests take. All must succeed. */
static uint64_t upload(struct world *world, unsigned count, size_t len)
{
    struct calls calls;
    mono_ns began = link_world_now(&world->link);
    start_calls(world, &calls, "/test.T/Sink", count, len);
    assert_true(link_world_run(&world->link, &calls.is_done, LIMIT_NS));
    assert_int_equal(calls.failed, 0);
    return link_world_now(&world->link) - began;
}

struct download {
    struct grpc_stream *stream;
    uint64_t bytes;
    bool is_stepping; /* The stream pauses after each message. */
};

static void download_message(struct grpc_stream *stream, struct slice message, void *ctx)
{
    struct download *download = ctx;
    download->bytes += message.len;
    if (download->is_stepping) {
        grpc_stream_pause(stream, true);
    }
}

static void download_end(struct grpc_stream *, const struct grpc_result *result, void *)
{
    assert_string_equal(result->message, "a download never ends");
}

static void start_download(struct world *world, struct download *download)
{
    static const struct grpc_stream_handler events = {.message = download_message,
                                                      .end = download_end};
    *download = (struct download){0};
    download->stream =
        grpc_stream_open(world->conn, "/test.T/Flood", NULL, 0, UINT64_MAX, &events, download);
}

/* ---- windows --------------------------------------------------------------------------------- */

TEST(slow_link, a_download_fills_a_long_fat_link)
{
    struct world world;
    struct download download;
    world_init(&world, long_fat_link, (struct grpc_conn_options){0});
    start_download(&world, &download);
    link_world_run(&world.link, NULL, 8 * RTT_NS);
    download.bytes = 0;
    link_world_run(&world.link, NULL, NS_PER_SEC / 2);
    assert_in_range(download.bytes, long_fat_link.bytes_per_second / 2 * 9 / 10, UINT64_MAX);
    grpc_stream_free(&download.stream);
    world_fini(&world);
}

TEST(slow_link, uploads_fill_a_long_fat_link)
{
    struct world world;
    world_init(&world, long_fat_link, (struct grpc_conn_options){0});
    upload(&world, 48, MIB); /* The connection's window grows. */
    uint64_t wire_ns = 24 * MIB * NS_PER_SEC / long_fat_link.bytes_per_second;
    assert_in_range(upload(&world, 24, MIB), 0, RTT_NS + wire_ns * 11 / 10);
    world_fini(&world);
}

TEST(slow_link, a_request_of_the_default_maximum_size_takes_one_round_trip)
{
    struct world world;
    world_init(&world, long_fat_link, (struct grpc_conn_options){0});
    assert_in_range(upload(&world, 1, 3 * MIB / 2), 0, RTT_NS * 3 / 2);
    world_fini(&world);
}

TEST(slow_link, the_window_of_a_slow_consumer_does_not_grow)
{
    struct world world;
    struct download download;
    world_init(&world, long_fat_link, (struct grpc_conn_options){0});
    start_download(&world, &download);
    download.is_stepping = true;
    while (download.bytes < 40 * MIB) {
        link_world_run(&world.link, NULL, RTT_NS);
        grpc_stream_pause(download.stream, false);
        assert_in_range(world.flooded - download.bytes, 0, 6 * MIB);
    }
    grpc_stream_free(&download.stream);
    world_fini(&world);
}

/* The client interleaves the frames of all requests, so all are incomplete until the end. */
TEST(slow_link, a_hundred_large_requests_on_one_connection_all_succeed)
{
    struct world world;
    world_init(&world, long_fat_link, (struct grpc_conn_options){0});
    upload(&world, 100, MIB);
    world_fini(&world);
}

/* Returns the largest number of calls that run concurrently. */
static unsigned commit_many(struct world *world, size_t response_len)
{
    struct calls calls;
    world->commit_response_len = response_len;
    world->committing_max = 0;
    start_calls(world, &calls, "/test.T/Commit", 20 * RUNNING_MAX, 10);
    assert_true(link_world_run(&world->link, &calls.is_done, LIMIT_NS));
    assert_int_equal(calls.failed, 0);
    return world->committing_max;
}

TEST(slow_link, more_calls_run_concurrently_while_responses_are_small)
{
    struct world world;
    world_init(&world, long_fat_link, (struct grpc_conn_options){0});
    assert_int_equal(commit_many(&world, 100), 4 * RUNNING_MAX);
    commit_many(&world, 60 * KIB);
    assert_int_equal(commit_many(&world, 60 * KIB), RUNNING_MAX);
    world_fini(&world);
}

/* ---- small messages during bulk transfers ---------------------------------------------------- */

TEST(slow_link, the_server_reads_requests_during_a_download)
{
    struct world world;
    struct download download;
    struct calls calls;
    world_init(&world, slow_link, (struct grpc_conn_options){0});
    start_download(&world, &download);
    link_world_run(&world.link, NULL, NS_PER_SEC);
    start_calls(&world, &calls, "/test.T/Sink", 1, 10);
    assert_true(link_world_run(&world.link, &world.has_request, NS_PER_SEC));
    grpc_stream_free(&download.stream);
    world_fini(&world);
}

TEST(slow_link, the_client_reads_responses_during_an_upload)
{
    struct world world;
    struct calls small;
    struct calls large;
    world_init(&world, slow_link, (struct grpc_conn_options){0});
    start_calls(&world, &small, "/test.T/Hold", 1, 10);
    assert_true(link_world_run(&world.link, &world.is_holding, LIMIT_NS));
    start_calls(&world, &large, "/test.T/Sink", 2, MIB);
    link_world_run(&world.link, NULL, NS_PER_SEC);
    grpc_call_reply(world.held, SLICE_EMPTY);
    assert_true(link_world_run(&world.link, &small.is_done, RTT_NS));
    world_fini(&world);
}

TEST(slow_link, streams_that_are_not_read_do_not_block_unary_calls)
{
    struct world world;
    struct download downloads[80];
    world_init(&world, slow_link, (struct grpc_conn_options){0});
    for (size_t i = 0; i < ARRAY_LEN(downloads); i++) {
        start_download(&world, &downloads[i]);
        grpc_stream_pause(downloads[i].stream, true);
    }
    struct calls calls;
    start_calls(&world, &calls, "/test.T/Sink", 1, 10);
    assert_true(link_world_run(&world.link, &world.has_request, NS_PER_SEC));
    for (size_t i = 0; i < ARRAY_LEN(downloads); i++) {
        grpc_stream_free(&downloads[i].stream);
    }
    world_fini(&world);
}

/* The gRPC proxy has each response in memory as a whole. */
TEST(slow_link, one_large_response_does_not_block_unary_calls)
{
    struct world world;
    struct calls large;
    struct calls small;
    struct grpc_chunk chunks[20];
    world_init(&world, slow_link, (struct grpc_conn_options){0});
    start_calls(&world, &large, "/test.T/Hold", 1, 10);
    assert_true(link_world_run(&world.link, &world.is_holding, LIMIT_NS));
    for (size_t i = 0; i < ARRAY_LEN(chunks); i++) {
        chunks[i] = (struct grpc_chunk){.bytes = slice_of(zeros, sizeof(zeros))};
    }
    grpc_call_send_chunks(world.held, chunks, ARRAY_LEN(chunks));
    grpc_call_finish(world.held, GRPC_OK, NULL);
    start_calls(&world, &small, "/test.T/Sink", 1, 10);
    assert_true(link_world_run(&world.link, &small.is_done, 3 * NS_PER_SEC));
    assert_int_equal(small.failed, 0);
    world_fini(&world);
}

/* ---- failure detection ----------------------------------------------------------------------- */

/* On this link a ping waits for 10 s in the queues of the client. */
static const struct sim_link very_slow_link = {
    .delay_ns = RTT_NS / 2, .bytes_per_second = MBIT / 4, .window_bytes = 32 * KIB};

/* The keepalive times are the defaults of etcdctl. */
static const struct grpc_conn_options impatient = {
    .keepalive_ns = 5 * NS_PER_SEC,
    .keepalive_timeout_ns = 6 * NS_PER_SEC,
    .is_one_of_several = true,
};

TEST(slow_link, keepalive_does_not_end_an_upload_that_makes_progress)
{
    struct world world;
    world_init(&world, very_slow_link, impatient);
    upload(&world, 1, 3 * MIB / 2);
    world_fini(&world);
}

TEST(slow_link, a_call_that_times_out_does_not_end_an_upload_that_makes_progress)
{
    struct world world;
    struct calls late = {.pending = 1};
    world_init(&world, very_slow_link, (struct grpc_conn_options){.is_one_of_several = true});
    grpc_unary(world.conn, "/test.T/Sink", slice_of(zeros, MIB), NULL, 0,
               link_world_now(&world.link) + 2 * NS_PER_SEC, on_response, &late);
    upload(&world, 1, MIB);
    assert_int_equal(late.failed, 1);
    world_fini(&world);
}

TEST(slow_link, keepalive_detects_a_link_that_fails_during_an_upload)
{
    struct world world;
    struct calls calls;
    world_init(&world, very_slow_link, impatient);
    start_calls(&world, &calls, "/test.T/Sink", 1, MIB);
    assert_false(link_world_run(&world.link, &world.is_lost, 3 * NS_PER_SEC));
    sim_net_link(world.link.net, 0, 1)->is_cut = true;
    sim_net_link(world.link.net, 1, 0)->is_cut = true;
    assert_true(link_world_run(&world.link, &world.is_lost, 13 * NS_PER_SEC));
    assert_int_equal(calls.failed, 1);
    world_fini(&world);
}
