/* Calls to several endpoints over a simulated network: port 80 responds, 81 has no leader, 82 is closed. */
#include "client/v2/client2.h"

#include "base/mem.h"
#include "sim/env/sim.h"
#include "sim/env/sim_net.h"

#include "unit.h"

#define STEP_NS (100 * NS_PER_US)
#define GOOD "http://10.0.0.2:80"
#define LEADERLESS "http://10.0.0.2:81"
#define CLOSED "http://10.0.0.2:82"

struct world {
    struct sim_net *net;
    struct env *env[2]; /* the client's, the server's */
    struct loop *loop[2];
    struct http_client *http;
    struct client2 *client;
    struct http_server *server[2];
    struct buf seen;   /* methods, paths and users */
    unsigned attempts; /* requests that the client has sent, or tried to */
};

struct result {
    struct client2_call *call;
    bool is_over;
    enum err err;
    bool is_connection;
    unsigned status;
    uint64_t index;
    struct buf why;
    struct buf detail;
};

static void on_request(struct http_request *request, void *ctx)
{
    struct world *w = ctx;
    const struct http_field index = {SLICE("X-Etcd-Index"), SLICE("42")};
    struct slice user = SLICE_EMPTY;
    http_header(request, "Authorization", &user);
    buf_append_slice(&w->seen, http_method(request));
    buf_append_byte(&w->seen, ' ');
    buf_append_slice(&w->seen, http_path(request));
    buf_append_byte(&w->seen, ' ');
    buf_append_slice(&w->seen, user);
    bool is_good = http_request_server(request) == w->server[0];
    http_reply(request, is_good ? 404 : 503, &index, 1, SLICE("{}"));
}

static void trace(void *ctx, const char *method, const char *url, struct slice body)
{
    struct world *w = ctx;
    assert_string_equal(method, "GET");
    assert_non_null(strstr(url, "/base/v2/keys/a%20b?x=1"));
    assert_null(body.data);
    w->attempts++;
}

static void run_for(struct world *w, uint64_t ns)
{
    for (uint64_t passed = 0; passed < ns; passed += STEP_NS) {
        for (unsigned i = 0; i < 2; i++) {
            sim_env_advance(w->env[i], STEP_NS);
            loop_turn(w->loop[i], false);
        }
    }
}

static void world_init(struct world *w)
{
    static const char *const ports[] = {"80", "81"};
    *w = (struct world){.net = sim_net_new()};
    for (unsigned i = 0; i < 2; i++) {
        w->env[i] = sim_env_new(i + 1, NULL);
        sim_net_join(w->net, w->env[i]);
        w->loop[i] = loop_new(w->env[i]);
    }
    for (unsigned i = 0; i < 2; i++) {
        struct http_options options = {.on_request = on_request, .ctx = w};
        w->server[i] = http_server_new(w->env[1], w->loop[1], &options);
        assert_int_equal(http_server_listen(w->server[i], "10.0.0.2", ports[i], NULL, NULL),
                         ERR_OK);
    }
    w->http = http_client_new(w->env[0], w->loop[0]);
    const struct client2_options options = {
        .http = w->http,
        .username = "root",
        .password = "pw",
        .head_ns = NS_PER_SEC,
        .response_max = 1000,
        .trace = trace,
        .trace_ctx = w,
    };
    w->client = client2_new(w->env[0], &options);
}

static void world_fini(struct world *w)
{
    client2_free(&w->client);
    http_client_free(&w->http);
    run_for(w, 10 * NS_PER_MS);
    for (unsigned i = 0; i < 2; i++) {
        http_server_free(&w->server[i]);
    }
    for (unsigned i = 0; i < 2; i++) {
        loop_free(&w->loop[i]);
        sim_net_leave(w->env[i]);
        sim_env_free(&w->env[i]);
    }
    sim_net_free(&w->net);
    buf_fini(&w->seen);
}

/* Endpoints with a path of their own. */
static void use(struct world *w, const char *first, const char *second)
{
    struct arena arena;
    struct errbuf why;
    arena_init(&arena);
    const char *const urls[] = {arena_printf(&arena, "%s/base", first),
                                arena_printf(&arena, "%s/base", second)};
    assert_int_equal(client2_set_endpoints(w->client, urls, 2, &why), ERR_OK);
    assert_int_equal(client2_endpoint_count(w->client), 2);
    arena_fini(&arena);
}

static void on_response(void *ctx, const struct client2_response *response)
{
    struct result *result = ctx;
    assert_false(result->is_over);
    result->is_over = true;
    result->err = response->err;
    result->is_connection = response->is_connection;
    result->status = response->status;
    result->index = response->index;
    buf_append_str(&result->why, response->why == NULL ? "" : response->why);
    buf_append_str(&result->detail, response->detail == NULL ? "" : response->detail);
    client2_cancel(&result->call); /* changes nothing */
}

static void send_request(struct world *w, struct result *result, bool is_once)
{
    const struct client2_request request = {.method = "GET",
                                            .path = "/v2/keys//a b",
                                            .query = "x=1",
                                            .is_once = is_once,
                                            .total_ns = 5 * NS_PER_SEC};
    *result = (struct result){.is_over = false};
    result->call = client2_start(w->client, &request, on_response, result);
    assert_false(result->is_over);
    run_for(w, 20 * NS_PER_MS);
}

static void fini(struct result *result)
{
    buf_fini(&result->why);
    buf_fini(&result->detail);
}

TEST(client2, the_endpoint_that_has_answered_is_asked_first)
{
    struct world w;
    struct result result;
    world_init(&w);
    for (unsigned i = 0; i < 8; i++) { /* in whatever order they are */
        use(&w, CLOSED, GOOD);
        send_request(&w, &result, false);
        assert_true(result.is_over);
        assert_int_equal(result.err, ERR_OK);
        assert_int_equal(result.status, 404);
        assert_int_equal(result.index, 42);
        fini(&result);
        w.attempts = 0;
        buf_reset(&w.seen);
        send_request(&w, &result, false);
        assert_int_equal(w.attempts, 1);
        assert_string_equal(buf_cstr(&w.seen), "GET /base/v2/keys/a%20b Basic cm9vdDpwdw==");
        fini(&result);
    }
    world_fini(&w);
}

TEST(client2, when_all_have_failed_there_is_a_line_for_each)
{
    static const char refused[] = "dial tcp 10.0.0.2:82: connect: connection refused\n";
    static const char no_leader[] = "client: etcd member " LEADERLESS "/base has no leader\n";
    struct world w;
    struct result result;
    world_init(&w);
    use(&w, CLOSED, LEADERLESS);
    send_request(&w, &result, false);
    assert_int_equal(result.err, ERR_IO);
    assert_false(result.is_connection);
    assert_true(slice_starts(buf_slice(&result.why),
                             SLICE("client: etcd cluster is unavailable or misconfigured; error "
                                   "#0: ")));
    assert_non_null(strstr(buf_cstr(&result.why), "\n; error #1: "));
    assert_non_null(strstr(buf_cstr(&result.detail), refused));
    assert_non_null(strstr(buf_cstr(&result.detail), no_leader));
    fini(&result);
    use(&w, CLOSED, CLOSED);
    send_request(&w, &result, false);
    assert_true(result.is_connection);
    fini(&result);
    world_fini(&w);
}

TEST(client2, what_may_happen_once_is_tried_at_one_endpoint)
{
    struct world w;
    struct result result;
    world_init(&w);
    use(&w, CLOSED, CLOSED);
    send_request(&w, &result, true);
    assert_int_equal(w.attempts, 1);
    assert_string_equal(buf_cstr(&result.why), "dial tcp 10.0.0.2:82: connect: connection refused");
    assert_int_equal(result.detail.len, 0);
    fini(&result);
    world_fini(&w);
}

TEST(client2, silence_of_an_endpoint_and_the_end_of_all_time_are_told_apart)
{
    struct world w;
    struct result result;
    world_init(&w);
    sim_net_delay(w.net, 20 * NS_PER_SEC);
    use(&w, GOOD, GOOD);
    send_request(&w, &result, false);
    run_for(&w, 2100 * NS_PER_MS);
    assert_int_equal(result.err, ERR_IO);
    assert_false(result.is_connection);
    assert_non_null(
        strstr(buf_cstr(&result.why), "client: endpoint " GOOD "/base exceeded header timeout\n"));
    fini(&result);
    world_fini(&w);
}

TEST(client2, bad_endpoints_change_nothing)
{
    static const char *const urls[] = {GOOD, "127.0.0.1:2379"};
    struct world w;
    struct errbuf why;
    world_init(&w);
    use(&w, GOOD, CLOSED);
    assert_int_equal(client2_set_endpoints(w.client, urls, 2, &why), ERR_INVALID);
    assert_string_equal(why.text, "parse \"127.0.0.1:2379\": first path segment in URL cannot "
                                  "contain colon");
    assert_int_equal(client2_set_endpoints(w.client, urls, 0, &why), ERR_NOT_FOUND);
    assert_string_equal(why.text, "client: no endpoints available");
    assert_int_equal(client2_endpoint_count(w.client), 2);
    world_fini(&w);
}
