/* How soon a client resumes after an outage of its server, in simulated time. */
#include "client/watcher.h"
#include "net/link_fixture.h"
#include "net/server/http.h"

#include "unit.h"

static void watch_message(struct grpc_call *call, struct slice)
{
    *(bool *)grpc_call_server_ctx(call) = true;
}

static void watch_cancel(struct grpc_call *call, enum grpc_status why)
{
    grpc_call_finish(call, why, NULL);
}

static const struct grpc_handler handler = {.message = watch_message, .cancel = watch_cancel};
static const struct grpc_method methods[] = {
    {.name = "Watch", .kind = GRPC_BIDI, .handler = &handler}};
static const struct grpc_service service = {"etcdserverpb.Watch", methods, 1};

/* The server sets *has_watch when it receives a create request. */
static struct http_server *start_server(struct link_world *world, bool *has_watch)
{
    struct errbuf why;
    const struct http_options options = {.grpc_ctx = has_watch};
    struct http_server *server = http_server_new(world->server.env, world->server.loop, &options);
    *has_watch = false;
    http_server_service(server, &service);
    assert_int_equal(http_server_listen(server, "127.0.0.1", "2379", NULL, &why), ERR_OK);
    return server;
}

static void on_update(struct client_watch *, const struct client_watch_update *update, void *)
{
    assert_false(update->is_end);
}

/* The shortest reconnect backoff of grpc-go is 1 s with 20 % of jitter. */
TEST(outage, a_watch_resumes_within_the_shortest_backoff_of_clientv3)
{
    struct link_world world;
    struct client *client = NULL;
    struct errbuf why;
    bool has_watch;
    const char *endpoint = "127.0.0.1:2379";
    const struct client_options options = {.endpoints = &endpoint, .endpoint_count = 1};
    const struct client_watch_options key = {.key = SLICE("k")};
    link_world_init(&world, (struct sim_link){.delay_ns = NS_PER_MS});
    struct http_server *server = start_server(&world, &has_watch);
    assert_int_equal(client_new(world.client.env, world.client.loop, &options, &client, &why),
                     ERR_OK);
    struct client_watcher *watcher = client_watcher_new(client, true);
    struct client_watch *watch = client_watch_start(watcher, &key, on_update, NULL);
    assert_true(link_world_run(&world, &has_watch, NS_PER_SEC));
    for (uint64_t outage_ms = 100; outage_ms < 10000; outage_ms += 300) {
        http_server_free(&server);
        link_world_run(&world, NULL, outage_ms * NS_PER_MS);
        server = start_server(&world, &has_watch);
        assert_true(link_world_run(&world, &has_watch, 1250 * NS_PER_MS));
    }
    client_watch_free(&watch);
    client_watcher_free(&watcher);
    client_free(&client);
    http_server_free(&server);
    link_world_fini(&world);
}
