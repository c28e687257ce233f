/* Flow control of LeaseKeepAlive streams on a whole member, while its renewals have to wait. */
#include "api/member_fixture.h"

#include "codec/proto/pb.h"
#include "net/client/grpc_client.h"
#include "server/runtime/runtime.h"
#include "unit.h"

#include "rpc.pb-c.h"

struct world {
    struct member_world member;
    struct env *env;
    struct grpc_conn *conn;
    uint64_t leader;
};

struct renewer {
    struct grpc_stream *stream;
    int64_t sent; /* The requests have the lease IDs 1 to `sent`. */
    int64_t received;
    bool is_done;
};

/* Renewals wait from now on, as they do for a distant leader. */
static void world_init(struct world *w)
{
    struct sock_addr addr;
    w->env = posix_env_new();
    /* The request timeout grows with the election timeout. */
    member_world_open(&w->member, w->env, test_dir(), "--election-timeout=50000", NULL);
    http_server_addr(w->member.http, 0, &addr);
    struct grpc_conn_options conn = {.host = "127.0.0.1", .port = strrchr(addr.text, ':') + 1};
    w->conn = grpc_conn_open(w->env, w->member.loop, &conn);
    w->leader = w->member.server->leader;
    w->member.server->leader = RAFT_NONE;
    w->member.server->is_leader = false;
    lessor_demote(w->member.server->machine->lessor);
}

static void release_renewals(struct world *w)
{
    w->member.server->leader = w->leader;
    w->member.server->is_leader = true;
    server__kick(w->member.server);
}

static void world_fini(struct world *w)
{
    grpc_conn_close(&w->conn);
    member_world_close(&w->member, NS_PER_SEC);
    posix_env_free(&w->env);
}

static void renewer_message(struct grpc_stream *, struct slice message, void *ctx)
{
    struct renewer *renewer = ctx;
    Etcdserverpb__LeaseKeepAliveResponse *response = NULL;
    struct arena arena;
    arena_init(&arena);
    assert_int_equal(pb_decode(&arena, &etcdserverpb__lease_keep_alive_response__descriptor,
                               message, &response, NULL),
                     ERR_OK);
    assert_int_equal(response->id, ++renewer->received);
    arena_fini(&arena);
}

static void renewer_end(struct grpc_stream *, const struct grpc_result *result, void *ctx)
{
    struct renewer *renewer = ctx;
    assert_int_equal(result->status, GRPC_OK);
    renewer->is_done = true;
}

static void renewer_start(struct world *w, struct renewer *renewer, int64_t count)
{
    static const struct grpc_stream_handler events = {.message = renewer_message,
                                                      .end = renewer_end};
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    struct buf bytes = {0};
    *renewer = (struct renewer){.sent = count};
    renewer->stream = grpc_stream_open(w->conn, "/etcdserverpb.Lease/LeaseKeepAlive", NULL, 0,
                                       UINT64_MAX, &events, renewer);
    for (request.id = 1; request.id <= count; request.id++) {
        buf_reset(&bytes);
        pb_encode(&request, &bytes);
        grpc_stream_send(renewer->stream, buf_slice(&bytes));
    }
    grpc_stream_close_send(renewer->stream);
    buf_fini(&bytes);
}

static void renewer_finish(struct world *w, struct renewer *renewer)
{
    member_world_turn_until(&w->member, &renewer->is_done);
    assert_int_equal(renewer->received, renewer->sent);
    grpc_stream_free(&renewer->stream);
}

static void on_status(const struct grpc_result *result, struct slice, void *ctx)
{
    assert_int_equal(result->status, GRPC_OK);
    *(bool *)ctx = true;
}

/* Returns the number of waiting renewals once the member has received all that was sent. The
 * client interleaves streams by frames, so a longer request arrives after all of them. */
static size_t waiting_renewals(struct world *w)
{
    static uint8_t request[4 + (1 << 19)] = {0x7a, 0x80, 0x80, 0x20}; /* one unknown field */
    bool is_done = false;
    size_t count = 0;
    grpc_unary(w->conn, "/etcdserverpb.Maintenance/Status", slice_of(request, sizeof(request)),
               NULL, 0, UINT64_MAX, on_status, &is_done);
    member_world_turn_until(&w->member, &is_done);
    LIST_FOR_EACH (requests_in(w->member.server, REQUEST_AWAITS_LEASE), link) {
        count++;
    }
    return count;
}

TEST(rpc_lease, a_stream_has_thousands_of_renewals_in_flight_and_responds_in_order)
{
    struct world w;
    struct renewer renewer;
    world_init(&w);
    renewer_start(&w, &renewer, 40000);
    assert_in_range(waiting_renewals(&w), 8000, 20000); /* 4 MiB of them */
    release_renewals(&w);
    renewer_finish(&w, &renewer);
    world_fini(&w);
}

TEST(rpc_lease, all_streams_share_a_limit_that_starves_none)
{
    struct world w;
    struct renewer renewers[16];
    struct renewer late;
    world_init(&w);
    for (size_t i = 0; i < ARRAY_LEN(renewers); i++) {
        renewer_start(&w, &renewers[i], 10000);
    }
    size_t waiting = waiting_renewals(&w);
    assert_in_range(waiting, 64000, 140000); /* 32 MiB */
    renewer_start(&w, &late, 100);
    assert_int_equal(waiting_renewals(&w), waiting + 100);
    for (size_t i = 0; i < ARRAY_LEN(renewers); i++) {
        grpc_stream_free(&renewers[i].stream);
    }
    assert_int_equal(waiting_renewals(&w), 100);
    renewer_start(&w, &renewers[0], 8000); /* The canceled streams have returned their share. */
    assert_int_equal(waiting_renewals(&w), 8100);
    release_renewals(&w);
    renewer_finish(&w, &late);
    renewer_finish(&w, &renewers[0]);
    world_fini(&w);
}
