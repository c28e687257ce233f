/* Fetches over a simulated network, from a server whose response depends on the path. */
#include "net/client/http_fetch.h"

#include "base/mem.h"
#include "sim/env/sim.h"
#include "sim/env/sim_net.h"

#include "unit.h"

#define STEP_NS (100 * NS_PER_US)

struct world {
    struct sim_net *net;
    struct env *env[2]; /* the client's, the server's */
    struct loop *loop[2];
    struct http_client *client;
    struct http_server *server;
    struct http_request *held; /* of /silent and /slow */
    unsigned requests;
};

struct result {
    struct http_fetch *fetch;
    bool is_over;
    enum err err;
    unsigned status;
    char why[128];
    struct buf body;
    struct buf urls; /* the requested URLs, separated by spaces */
};

static void on_event(struct http_request *request, bool gone, void *ctx)
{
    struct world *w = ctx;
    if (gone) {
        w->held = NULL;
        http_reply_end(request);
    }
}

static void redirect(struct http_request *request, const char *location)
{
    const struct http_field field = {SLICE("Location"), slice_str(location)};
    http_reply(request, 307, &field, location[0] != 0, SLICE("elsewhere"));
}

static void on_request(struct http_request *request, void *ctx)
{
    struct world *w = ctx;
    struct slice path = http_path(request);
    const struct http_field field = {SLICE("X-Sign"), SLICE("yes")};
    w->requests++;
    if (slice_eq_str(path, "/slow")) {
        w->held = request;
        http_reply_begin(request, 200, &field, 1, on_event, w);
    } else if (slice_eq_str(path, "/moved")) {
        redirect(request, "http://10.0.0.2:80/here?x=1#part");
    } else if (slice_eq_str(path, "/near")) {
        redirect(request, "/here");
    } else if (slice_eq_str(path, "/round")) {
        redirect(request, "/round");
    } else if (slice_eq_str(path, "/nowhere")) {
        redirect(request, "");
    } else {
        struct buf text = {0};
        buf_append_slice(&text, http_method(request));
        buf_append_byte(&text, ' ');
        buf_append_slice(&text, http_body(request));
        http_reply(request, 200, &field, 1, buf_slice(&text));
        buf_fini(&text);
    }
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
    *w = (struct world){.net = sim_net_new()};
    for (unsigned i = 0; i < 2; i++) {
        w->env[i] = sim_env_new(i + 1, NULL);
        sim_net_join(w->net, w->env[i]);
        w->loop[i] = loop_new(w->env[i]);
    }
    w->client = http_client_new(w->env[0], w->loop[0]);
    struct http_options options = {.on_request = on_request, .ctx = w};
    w->server = http_server_new(w->env[1], w->loop[1], &options);
    assert_int_equal(http_server_listen(w->server, "10.0.0.2", "80", NULL, NULL), ERR_OK);
}

static void world_fini(struct world *w)
{
    http_client_free(&w->client);
    run_for(w, 10 * NS_PER_MS);
    http_server_free(&w->server);
    for (unsigned i = 0; i < 2; i++) {
        loop_free(&w->loop[i]);
        sim_net_leave(w->env[i]);
        sim_env_free(&w->env[i]);
    }
    sim_net_free(&w->net);
}

static void on_done(struct http_fetch *fetch, const struct http_fetch_response *response, void *ctx)
{
    struct result *result = ctx;
    struct slice sign;
    assert_false(result->is_over);
    assert_true(response->err != ERR_OK || http_fetch_field(fetch, "x-sign", &sign));
    result->is_over = true;
    result->err = response->err;
    result->status = response->status;
    snprintf(result->why, sizeof(result->why), "%s", response->why == NULL ? "" : response->why);
    buf_append_slice(&result->body, response->body);
    http_fetch_cancel(&result->fetch); /* changes nothing */
}

static void on_send(const char *url, void *ctx)
{
    buf_printf(&((struct result *)ctx)->urls, "%s ", url);
}

static void start(struct world *w, struct result *result, const char *target)
{
    const struct http_fetch_options options = {
        .url = "http://10.0.0.2:80",
        .method = "POST",
        .target = target,
        .body = SLICE("form"),
        .response_max = 100,
        .head_ns = NS_PER_SEC,
        .total_ns = 5 * NS_PER_SEC,
        .done = on_done,
        .sends = on_send,
        .ctx = result,
    };
    *result = (struct result){.is_over = false};
    result->fetch = http_fetch_start(w->client, &options);
    assert_false(result->is_over);
}

static void fini(struct result *result)
{
    buf_fini(&result->body);
    buf_fini(&result->urls);
}

TEST(http_fetch, redirects_are_followed_with_the_same_request)
{
    static const struct {
        const char *target;
        const char *urls;
        enum err err;
        const char *why;
    } rows[] = {
        {"/here", "http://10.0.0.2:80/here ", ERR_OK, ""},
        {"/moved", "http://10.0.0.2:80/moved http://10.0.0.2:80/here?x=1 ", ERR_OK, ""},
        {"/near", "http://10.0.0.2:80/near http://10.0.0.2:80/here ", ERR_OK, ""},
        {"/nowhere", "http://10.0.0.2:80/nowhere ", ERR_INVALID, "location header not set"},
        {"/round", NULL, ERR_INVALID, "client: too many redirects"},
    };
    struct world w;
    world_init(&w);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct result result;
        start(&w, &result, rows[i].target);
        run_for(&w, 20 * NS_PER_MS);
        assert_true(result.is_over);
        assert_int_equal(result.err, rows[i].err);
        assert_string_equal(result.why, rows[i].why);
        if (rows[i].urls != NULL) {
            assert_string_equal(buf_cstr(&result.urls), rows[i].urls);
        }
        assert_string_equal(buf_cstr(&result.body), rows[i].err == ERR_OK ? "POST form" : "");
        fini(&result);
    }
    assert_int_equal(w.requests, 1 + 2 + 2 + 1 + 1 + HTTP_FETCH_REDIRECTS_MAX);
    world_fini(&w);
}

TEST(http_fetch, an_answer_has_limits_for_its_length_and_for_its_time)
{
    struct world w;
    struct result result;
    world_init(&w);
    start(&w, &result, "/slow");
    run_for(&w, 10 * NS_PER_MS);
    char large[101] = {0};
    http_reply_write(w.held, slice_of(large, sizeof(large)));
    run_for(&w, 10 * NS_PER_MS);
    assert_int_equal(result.err, ERR_TOO_LARGE);
    assert_string_equal(result.why, "the HTTP response body exceeds the size limit");
    fini(&result);

    start(&w, &result, "/slow"); /* its head comes in time */
    run_for(&w, 4900 * NS_PER_MS);
    assert_false(result.is_over);
    run_for(&w, 200 * NS_PER_MS);
    assert_int_equal(result.err, ERR_TIMEOUT);
    assert_string_equal(result.why, HTTP_FETCH_TOTAL_TIMEOUT);
    fini(&result);

    sim_net_delay(w.net, 3 * NS_PER_SEC);
    start(&w, &result, "/here");
    run_for(&w, 1100 * NS_PER_MS);
    assert_int_equal(result.err, ERR_TIMEOUT);
    assert_string_equal(result.why, HTTP_FETCH_HEADER_TIMEOUT);
    fini(&result);
    world_fini(&w);
}

TEST(http_fetch, a_canceled_one_says_nothing)
{
    struct world w;
    struct result result;
    world_init(&w);
    start(&w, &result, "/slow");
    run_for(&w, 10 * NS_PER_MS);
    http_fetch_cancel(&result.fetch);
    run_for(&w, 10 * NS_PER_MS);
    assert_null(result.fetch);
    assert_null(w.held);
    assert_false(result.is_over);
    fini(&result);
    world_fini(&w);
}
