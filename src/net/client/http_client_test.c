/* The client against our server on another machine of a simulated network, and against a listener
 * that says what the test wants. */
#include "net/client/http_client.h"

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
    struct listener *listener; /* a server in raw bytes */
    struct sock *raw;
    struct buf raw_in;
    struct http_request *held; /* /stream */
    bool is_gone;              /* and its client */
};

struct result {
    struct http_call *call;
    unsigned status;
    struct buf body;
    char cluster[32];
    bool is_over;
    enum err err;
    char why[200];
    size_t enough; /* cancel at so many bytes; 0: never */
};

/* ---- the server ------------------------------------------------------------------------------ */

static void on_event(struct http_request *request, bool gone, void *ctx)
{
    struct world *w = ctx;
    if (gone) {
        w->is_gone = true;
        w->held = NULL;
        http_reply_end(request);
    }
}

static void on_request(struct http_request *request, void *ctx)
{
    struct world *w = ctx;
    const struct http_field field = {SLICE("X-Etcd-Cluster-Id"), SLICE("c1")};
    if (slice_eq_str(http_path(request), "/stream")) {
        w->held = request;
        http_reply_begin(request, 200, &field, 1, on_event, w);
        return;
    }
    struct buf text = {0};
    struct slice type = SLICE_EMPTY;
    http_header(request, "content-type", &type);
    buf_append_slice(&text, http_method(request));
    buf_append_byte(&text, ' ');
    buf_append_slice(&text, type);
    buf_append_byte(&text, ' ');
    buf_append_slice(&text, http_body(request));
    http_reply(request, 201, &field, 1, buf_slice(&text));
    buf_fini(&text);
}

static void raw_readable(struct sock *sock, void *ctx)
{
    struct world *w = ctx;
    size_t len = 0;
    if (sock_read(sock, buf_reserve(&w->raw_in, 4096), 4096, &len) == ERR_OK) {
        w->raw_in.len += len;
    } else {
        sock_want_read(sock, false);
    }
}

static const struct sock_handler raw_handler = {.readable = raw_readable};

static void on_accept(struct sock *sock, const struct sock_addr *, void *ctx)
{
    struct world *w = ctx;
    w->raw = sock;
    sock_set_handler(sock, &raw_handler, w);
}

static void raw_send(struct world *w, const char *text)
{
    struct iov iov = {.data = text, .len = strlen(text)};
    size_t len = 0;
    assert_int_equal(sock_writev(w->raw, &iov, 1, &len), ERR_OK);
    assert_int_equal(len, iov.len);
}

/* ---- the world ------------------------------------------------------------------------------- */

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
    assert_int_equal(
        net_listen(w->env[1]->net, "10.0.0.2", "81", NULL, on_accept, w, &w->listener, NULL),
        ERR_OK);
}

static void world_fini(struct world *w)
{
    http_client_free(&w->client);
    if (w->raw != NULL) {
        sock_close(&w->raw);
    }
    listener_close(&w->listener);
    run_for(w, 10 * NS_PER_MS);
    http_server_free(&w->server);
    for (unsigned i = 0; i < 2; i++) {
        loop_free(&w->loop[i]);
        sim_net_leave(w->env[i]);
        sim_env_free(&w->env[i]);
    }
    sim_net_free(&w->net);
    buf_fini(&w->raw_in);
}

/* ---- calls ----------------------------------------------------------------------------------- */

static void on_head(struct http_call *call, unsigned status, void *ctx)
{
    struct result *result = ctx;
    struct slice value = SLICE_EMPTY;
    result->status = status;
    if (http_call_field(call, "x-etcd-cluster-id", &value)) {
        snprintf(result->cluster, sizeof(result->cluster), "%.*s", (int)value.len,
                 (const char *)value.data);
    }
}

static void on_body(struct http_call *, struct slice bytes, void *ctx)
{
    struct result *result = ctx;
    buf_append_slice(&result->body, bytes);
    if (result->enough != 0 && result->body.len >= result->enough) {
        http_call_cancel(&result->call);
    }
}

static void on_end(struct http_call *call, enum err err, const char *why, void *ctx)
{
    struct result *result = ctx;
    assert_false(result->is_over);
    assert_ptr_equal(call, result->call);
    result->is_over = true;
    result->err = err;
    snprintf(result->why, sizeof(result->why), "%s", why);
    http_call_cancel(&result->call); /* changes nothing */
}

static const struct http_call_handler handler = {.head = on_head, .body = on_body, .end = on_end};

static void start_as(struct world *w, struct result *result, const char *url, const char *path,
                     struct slice body, bool keep_alive)
{
    const struct http_field type = {SLICE("Content-Type"), SLICE("text/x")};
    struct http_call_options options = {
        .url = url,
        .method = body.data == NULL ? "GET" : "POST",
        .path = path,
        .fields = &type,
        .field_count = 1,
        .body = body,
        .keep_alive = keep_alive,
        .connect_ns = NS_PER_SEC,
        .silence_ns = 5 * NS_PER_SEC,
        .handler = &handler,
        .ctx = result,
    };
    result->call = http_call_start(w->client, &options);
    assert_false(result->is_over);
}

static void start(struct world *w, struct result *result, const char *url, const char *path,
                  struct slice body)
{
    start_as(w, result, url, path, body, false);
}

TEST(http_client, a_request_goes_out_whole_and_its_answer_comes_in_whole)
{
    struct world w;
    struct result get = {0};
    struct result post = {0};
    struct buf large = {0};
    memset(buf_extend(&large, 1000000), 'x', 1000000);
    world_init(&w);
    start(&w, &get, "http://10.0.0.2:80", "/a", SLICE_EMPTY);
    start(&w, &post, "http://10.0.0.2:80/ignored", "/a", buf_slice(&large));
    run_for(&w, 100 * NS_PER_MS);
    assert_true(get.is_over);
    assert_int_equal(get.err, ERR_OK);
    assert_int_equal(get.status, 201);
    assert_string_equal(get.cluster, "c1");
    assert_string_equal(buf_cstr(&get.body), "GET text/x ");
    assert_int_equal(post.err, ERR_OK);
    assert_int_equal(post.body.len, sizeof("POST text/x ") - 1 + large.len);
    buf_fini(&get.body);
    buf_fini(&post.body);
    buf_fini(&large);
    world_fini(&w);
}

static struct http_stats server_stats(const struct world *w)
{
    struct http_stats stats;
    http_server_stats(w->server, &stats);
    return stats;
}

TEST(http_client, calls_that_keep_their_connection_share_it_one_after_the_other)
{
    struct world w;
    world_init(&w);
    for (unsigned i = 0; i < 5; i++) {
        struct result post = {0};
        start_as(&w, &post, "http://10.0.0.2:80", "/a", SLICE("body"), true);
        run_for(&w, 10 * NS_PER_MS);
        assert_int_equal(post.err, ERR_OK);
        assert_string_equal(buf_cstr(&post.body), "POST text/x body");
        buf_fini(&post.body);
    }
    assert_int_equal(server_stats(&w).connections_total, 1);
    struct result both[2] = {0};
    for (unsigned i = 0; i < 2; i++) { /* at once: one needs another */
        start_as(&w, &both[i], "http://10.0.0.2:80", "/a", SLICE_EMPTY, true);
    }
    run_for(&w, 10 * NS_PER_MS);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(both[i].err, ERR_OK);
        buf_fini(&both[i].body);
    }
    assert_int_equal(server_stats(&w).connections_total, 2);
    run_for(&w, 31 * NS_PER_SEC); /* idle for longer than they are kept */
    assert_int_equal(server_stats(&w).connections, 0);
    world_fini(&w);
}

TEST(http_client, a_kept_connection_that_the_server_closes_is_not_used_again)
{
    struct world w;
    struct result first = {0};
    struct result second = {0};
    world_init(&w);
    start_as(&w, &first, "http://10.0.0.2:81", "/", SLICE_EMPTY, true);
    run_for(&w, 10 * NS_PER_MS);
    raw_send(&w, "HTTP/1.1 204 No Content\r\n\r\n");
    run_for(&w, 10 * NS_PER_MS);
    assert_int_equal(first.err, ERR_OK);
    sock_close(&w.raw);
    run_for(&w, 10 * NS_PER_MS);
    start_as(&w, &second, "http://10.0.0.2:81", "/", SLICE_EMPTY, true);
    run_for(&w, 10 * NS_PER_MS);
    raw_send(&w, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n");
    run_for(&w, 10 * NS_PER_MS);
    assert_int_equal(second.err, ERR_OK);
    assert_int_equal(second.status, 204);
    world_fini(&w);
}

TEST(http_client, a_stream_is_taken_while_it_comes_until_either_side_ends_it)
{
    struct world w;
    struct result first = {0};
    struct result second = {.enough = 4};
    world_init(&w);
    start(&w, &first, "http://10.0.0.2:80", "/stream", SLICE_EMPTY);
    run_for(&w, NS_PER_MS);
    assert_int_equal(first.status, 200);
    http_reply_write(w.held, SLICE("ab"));
    run_for(&w, 4 * NS_PER_SEC);
    assert_int_equal(first.body.len, 2);
    http_reply_write(w.held, SLICE("cd"));
    run_for(&w, 4 * NS_PER_SEC);
    assert_int_equal(first.body.len, 4);
    assert_false(first.is_over);
    http_reply_end(w.held);
    run_for(&w, NS_PER_MS);
    assert_true(first.is_over);
    assert_int_equal(first.err, ERR_OK);

    start(&w, &second, "http://10.0.0.2:80", "/stream", SLICE_EMPTY);
    run_for(&w, NS_PER_MS);
    http_reply_write(w.held, SLICE("abcd"));
    http_reply_write(w.held, SLICE("efgh"));
    run_for(&w, 2 * NS_PER_MS);
    assert_null(second.call);
    assert_false(second.is_over);
    assert_true(w.is_gone);
    buf_fini(&first.body);
    buf_fini(&second.body);
    world_fini(&w);
}

TEST(http_client, silence_refusal_and_nonsense_end_a_call_with_a_sentence)
{
    static const struct {
        const char *url;
        const char *sent; /* by the raw server; NULL: nothing */
        bool closes;
        enum err err;
        const char *why;
    } rows[] = {
        {"http://10.0.0.2:82", NULL, false, ERR_IO,
         "dial tcp 10.0.0.2:82: connect: connection refused"},
        {"http://10.0.0.2:81", NULL, false, ERR_TIMEOUT, "read tcp 10.0.0.2:81: i/o timeout"},
        {"http://10.0.0.2:81", "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab", false, ERR_TIMEOUT,
         "read tcp 10.0.0.2:81: i/o timeout"},
        {"http://10.0.0.2:81", "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab", true, ERR_EOF,
         "unexpected EOF"},
        {"http://10.0.0.2:81", "", true, ERR_EOF, "EOF"},
        {"http://10.0.0.2:81", "*1\r\n$4\r\nPING\r\n", false, ERR_INVALID,
         "malformed HTTP response"},
        {"https://10.0.0.2:81", NULL, false, ERR_INVALID,
         "https://10.0.0.2:81 needs TLS, and no certificates are configured"},
        {"10.0.0.2", NULL, false, ERR_INVALID, "10.0.0.2: unsupported protocol scheme \"\""},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct world w;
        struct result result = {0};
        world_init(&w);
        start(&w, &result, rows[i].url, "/", SLICE_EMPTY);
        run_for(&w, NS_PER_MS);
        if (rows[i].sent != NULL && rows[i].sent[0] != '\0') {
            raw_send(&w, rows[i].sent);
        }
        if (rows[i].closes) {
            sock_shutdown(w.raw);
        }
        run_for(&w, NS_PER_MS);
        assert_int_equal(result.is_over, rows[i].err != ERR_TIMEOUT);
        run_for(&w, 6 * NS_PER_SEC);
        assert_true(result.is_over);
        assert_int_equal(result.err, rows[i].err);
        assert_string_equal(result.why, rows[i].why);
        buf_fini(&result.body);
        world_fini(&w);
    }
}

TEST(http_client, a_server_that_stops_reading_a_body_is_heard)
{
    static const struct {
        const char *sent;
        enum err err;
        unsigned status;
    } rows[] = {
        {"HTTP/1.1 413 Payload Too Large\r\nContent-Length: 0\r\n\r\n", ERR_OK, 413},
        {NULL, ERR_EOF, 0},
    };
    struct buf large = {0};
    memset(buf_extend(&large, 10000000), 'x', 10000000);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct world w;
        struct result result = {0};
        world_init(&w);
        start(&w, &result, "http://10.0.0.2:81", "/", buf_slice(&large));
        while (w.raw == NULL) {
            run_for(&w, STEP_NS);
        }
        sock_want_read(w.raw, false);
        run_for(&w, NS_PER_SEC);
        assert_false(result.is_over);
        if (rows[i].err == ERR_OK) {
            raw_send(&w, rows[i].sent);
        }
        sock_shutdown(w.raw);
        run_for(&w, 10 * NS_PER_MS);
        assert_true(result.is_over);
        assert_int_equal(result.err, rows[i].err);
        assert_int_equal(result.status, rows[i].status);
        world_fini(&w);
    }
    buf_fini(&large);
}

TEST(http_client, a_connection_that_does_not_come_about_is_given_up)
{
    struct world w;
    struct result result = {0};
    world_init(&w);
    sim_net_delay(w.net, 3 * NS_PER_SEC);
    start(&w, &result, "http://10.0.0.2:80", "/", SLICE_EMPTY);
    run_for(&w, 900 * NS_PER_MS);
    assert_false(result.is_over);
    run_for(&w, 200 * NS_PER_MS);
    assert_int_equal(result.err, ERR_TIMEOUT);
    assert_string_equal(result.why, "dial tcp 10.0.0.2:80: i/o timeout");
    world_fini(&w);
}

TEST(http_client, a_whole_exchange_has_a_limit_however_lively_it_is)
{
    struct world w;
    struct result result = {0};
    struct http_call_options options = {.url = "http://10.0.0.2:80",
                                        .method = "GET",
                                        .path = "/stream",
                                        .total_ns = NS_PER_SEC,
                                        .handler = &handler,
                                        .ctx = &result};
    world_init(&w);
    result.call = http_call_start(w.client, &options);
    for (unsigned i = 0; i < 20 && !result.is_over; i++) {
        run_for(&w, 100 * NS_PER_MS);
        if (w.held != NULL) {
            http_reply_write(w.held, SLICE("."));
        }
    }
    assert_int_equal(result.err, ERR_TIMEOUT);
    assert_string_equal(result.why, "context deadline exceeded");
    assert_true(result.body.len >= 8);
    assert_true(result.body.len <= 10);
    run_for(&w, NS_PER_MS);
    buf_fini(&result.body);
    world_fini(&w);
}
