/* Growth cases in the number of nodes of the v2 store. */
#include "growth.h"

#include "net/client/http_client.h"

struct v2_calls {
    struct http_client *client;
    uint64_t started;
    uint64_t ended;
    uint64_t bytes;
    unsigned failures;
};

static void v2_on_head(struct http_call *call, unsigned status, void *ctx)
{
    ((struct v2_calls *)ctx)->failures += status / 100 != 2;
}

static void v2_on_body(struct http_call *call, struct slice bytes, void *ctx)
{
    ((struct v2_calls *)ctx)->bytes += bytes.len;
}

static void v2_on_end(struct http_call *call, enum err err, const char *why, void *ctx)
{
    struct v2_calls *calls = ctx;
    calls->failures += err != ERR_OK;
    calls->ended++;
}

/* Makes `count` requests. With several, each has its number between `path` and `query`. */
static uint64_t call_v2(struct growth *g, unsigned count, const char *method, const char *path,
                        const char *query)
{
    static const struct http_call_handler handler = {
        .head = v2_on_head, .body = v2_on_body, .end = v2_on_end};
    struct v2_calls calls = {0};
    sim_enter(g->host);
    calls.client = http_client_new(sim_host_env(g->host), sim_host_loop(g->host));
    sim_leave(g->host);
    for (unsigned i = 0; i < count; i++) {
        char target[128];
        snprintf(target, sizeof(target), "/v2/%s%.0u?%s", path, count == 1 ? 0 : i + 1, query);
        const struct http_call_options options = {.url = "http://10.0.0.1:2379",
                                                  .method = method,
                                                  .path = target,
                                                  .keep_alive = true,
                                                  .handler = &handler,
                                                  .ctx = &calls};
        sim_enter(g->host);
        (void)http_call_start(calls.client, &options);
        sim_leave(g->host);
        if (++calls.started % 20 == 0 || calls.started == count) {
            growth_wait_count(g, &calls.ended, calls.started);
        }
    }
    sim_enter(g->host);
    http_client_free(&calls.client);
    sim_leave(g->host);
    assert_int_equal(calls.failures, 0);
    return calls.bytes;
}

static void put_v2_keys(struct growth *g)
{
    call_v2(g, g->n, "PUT", "keys/d/", "value=v");
}

static void use_v2_directory(struct growth *g)
{
    call_v2(g, 500, "PUT", "keys/d/", "value=w"); /* a snapshot copies the store meanwhile */
    assert_true(call_v2(g, 1, "GET", "keys/d", "recursive=true&sorted=true") > (uint64_t)g->n * 40);
    assert_true(call_v2(g, 1, "GET", "keys/d", "quorum=true") > (uint64_t)g->n * 40);
    call_v2(g, 1, "GET", "stats/self", "");
    call_v2(g, 1, "DELETE", "keys/d", "recursive=true");
}
GROWTH_CASE(v2_directory, .prepare = put_v2_keys, .run = use_v2_directory, .n = 500,
            .flags = {"--enable-v2", "--snapshot-count=450"}, .tasks = {&v2_stats_task})

static void put_v2_keys_with_ttl(struct growth *g)
{
    call_v2(g, g->n, "PUT", "keys/d/", "value=v&ttl=10");
}

static void let_v2_keys_expire(struct growth *g)
{
    cluster_run(&g->cluster, 12 * NS_PER_SEC);
    assert_true(call_v2(g, 1, "GET", "keys/d", "") < 200);
}
GROWTH_CASE(v2_expiry, .prepare = put_v2_keys_with_ttl, .run = let_v2_keys_expire, .n = 500,
            .flags = {"--enable-v2"}, .tasks = {&v2_task})
