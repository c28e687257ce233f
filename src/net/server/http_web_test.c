/* Requests over HTTP/2 that are not gRPC, end to end over loopback sockets. */
#include "codec/http/h2.h"
#include "net/server/http_fixture.h"

#include "base/mem.h"
#include "codec/http/outq_check_fixture.h"
#include "unit.h"

/* A client with one stream at a time in mind; the rest of its body may come later. */
struct browser {
    struct world *world;
    struct sock *sock;
    struct h2 *h2;
    struct outq_pool pool;
    struct outq body; /* to be sent */
    bool is_whole;
    int32_t id;
    char status[4];
    struct buf fields; /* "name: value\n" */
    struct buf got;
    bool is_over;
    uint32_t code;
    bool is_connected;
};

static void flush(struct browser *browser)
{
    struct outq out;
    outq_init(&out, &browser->pool);
    h2_send(browser->h2, &out, SIZE_MAX);
    while (out.len > 0) {
        struct slice piece;
        size_t len = 0;
        outq_peek(&out, &piece, 1);
        struct iov iov = {.data = piece.data, .len = piece.len};
        enum err err = sock_writev(browser->sock, &iov, 1, &len);
        assert_true(err == ERR_OK || err == ERR_AGAIN);
        outq_consume(&out, err == ERR_OK ? len : 0);
    }
    outq_fini(&out);
}

static void on_field(void *stream, struct slice name, struct slice value)
{
    struct browser *browser = stream;
    if (slice_eq_str(name, ":status")) {
        memcpy(browser->status, value.data, 3);
    } else {
        buf_printf(&browser->fields, "%.*s: %.*s\n", (int)name.len, (const char *)name.data,
                   (int)value.len, (const char *)value.data);
    }
}

static void on_headers(void *, bool is_trailers)
{
    assert_false(is_trailers);
}

static bool on_data(void *stream, struct slice bytes)
{
    struct browser *browser = stream;
    buf_append_slice(&browser->got, bytes);
    return true;
}

static void on_end(void *)
{
}

static void on_closed(void *stream, uint32_t code)
{
    struct browser *browser = stream;
    browser->is_over = true;
    browser->code = code;
}

static enum h2_pull on_pull(void *stream, size_t max, size_t *len_out)
{
    struct browser *browser = stream;
    size_t len = (size_t)browser->body.len;
    *len_out = len < max ? len : max;
    return len > max           ? H2_PULL_MORE
           : browser->is_whole ? H2_PULL_END
           : len == 0          ? H2_PULL_WAIT
                               : H2_PULL_MORE;
}

static void on_write(void *stream, struct outq *out, size_t len)
{
    outq_move(out, &((struct browser *)stream)->body, len, NULL);
}

static const struct h2_handler browser_events = {.field = on_field,
                                                 .headers = on_headers,
                                                 .data = on_data,
                                                 .end = on_end,
                                                 .closed = on_closed,
                                                 .pull = on_pull,
                                                 .write = on_write};

static void on_readable(struct sock *sock, void *ctx)
{
    struct browser *browser = ctx;
    static uint8_t bytes[65536];
    size_t len = 0;
    enum err err = sock_read(sock, bytes, sizeof(bytes), &len);
    if (err == ERR_OK) {
        assert_int_equal(h2_recv(browser->h2, slice_of(bytes, len), 0), ERR_OK);
        flush(browser);
    } else if (err != ERR_AGAIN) {
        sock_want_read(sock, false);
    }
}

static const struct sock_handler sock_events = {.readable = on_readable};

static void on_connected(struct sock *sock, const struct errbuf *, void *ctx)
{
    struct browser *browser = ctx;
    assert_non_null(sock);
    browser->sock = sock;
    browser->is_connected = true;
    sock_set_handler(sock, &sock_events, browser);
}

static struct browser *browser_new(const struct http_options *options)
{
    struct http_options mine = {.has_plain_web = true};
    struct h2_options session = {.is_client = true,
                                 .stream_window = 65535,
                                 .connection_window = 65535,
                                 .header_bytes_max = 65536,
                                 .header_count_max = 100};
    struct browser *browser = NEW(struct browser);
    if (options != NULL) {
        mine = *options;
    }
    browser->world = world_new(&mine);
    outq_init(&browser->body, &browser->pool);
    browser->h2 = h2_new(&session, &browser_events, browser);
    net_connect(browser->world->env->net, "127.0.0.1", browser->world->port, on_connected, browser);
    turn_until(browser->world, &browser->is_connected);
    return browser;
}

static void browser_free(struct browser *browser)
{
    sock_close(&browser->sock);
    world_free(browser->world);
    h2_free(&browser->h2);
    outq_fini(&browser->body);
    outq_pool_fini(&browser->pool);
    buf_fini(&browser->fields);
    buf_fini(&browser->got);
    mem_free(browser);
}

#define TEXT(literal_name, text)                                                                   \
    ((struct h2_field){.name = SLICE(literal_name), .value = slice_str(text)})

/* Sends the head, and `body`; is_whole: nothing more comes. */
static void begin(struct browser *browser, const char *method, const char *path, const char *body,
                  bool is_whole)
{
    struct h2_field fields[] = {TEXT(":method", method), TEXT(":path", path),
                                TEXT(":scheme", "https"), TEXT(":authority", "a.example"),
                                TEXT("content-type", "text/x")};
    browser->is_over = false;
    browser->is_whole = is_whole;
    buf_reset(&browser->fields);
    buf_reset(&browser->got);
    outq_append(&browser->body, body, strlen(body));
    browser->id =
        h2_request(browser->h2, fields, ARRAY_LEN(fields), !is_whole || body[0] != 0, browser);
    flush(browser);
}

static void say(struct browser *browser, const char *text, bool is_last)
{
    outq_append(&browser->body, text, strlen(text));
    browser->is_whole = is_last;
    h2_resume(browser->h2, browser->id);
    flush(browser);
    turn_some(browser->world, 30);
}

static void send_request(struct browser *browser, const char *method, const char *path,
                         const char *body)
{
    begin(browser, method, path, body, true);
    turn_until(browser->world, &browser->is_over);
}

TEST(http_web, requests_are_answered_as_over_http_1)
{
    struct browser *browser = browser_new(NULL);
    send_request(browser, "POST", "/echo?a=b", "hello");
    assert_string_equal(browser->status, "200");
    assert_string_equal(buf_cstr(&browser->got), "hello");
    assert_non_null(strstr(buf_cstr(&browser->fields), "content-length: 5\ndate: "));
    send_request(browser, "GET", "/nix", "");
    assert_string_equal(browser->status, "404");
    assert_string_equal(buf_cstr(&browser->got), "404 page not found\n");
    assert_non_null(strstr(buf_cstr(&browser->fields), "x-content-type-options: nosniff\n"));
    send_request(browser, "HEAD", "/nix", "");
    assert_string_equal(browser->status, "404");
    assert_string_equal(buf_cstr(&browser->got), "");
    assert_non_null(strstr(buf_cstr(&browser->fields), "content-length: 19\n"));
    assert_int_equal(browser->code, H2_NO_ERROR);
    browser_free(browser);
}

/* As etcd's port without TLS. */
TEST(http_web, without_tls_they_are_refused)
{
    struct http_options options = {.has_plain_web = false};
    struct browser *browser = browser_new(&options);
    send_request(browser, "GET", "/echo", "");
    assert_string_equal(browser->status, "415");
    browser_free(browser);
}

TEST(http_web, a_port_for_http_takes_http_2_and_knows_no_grpc)
{
    struct http_options options = {.has_plain_web = true, .grpc_off = true};
    struct browser *browser = browser_new(&options);
    send_request(browser, "POST", "/echo", "x");
    assert_string_equal(browser->status, "200");
    send_request(browser, "POST", "/test.T/Echo", "x");
    assert_string_equal(browser->status, "404");
    browser_free(browser);
}

TEST(http_web, a_large_answer_waits_for_the_window)
{
    struct http_options options = {.has_plain_web = true, .http_body_max = 2000000};
    struct browser *browser = browser_new(&options);
    char *text = mem_alloc(1500001);
    memset(text, 'x', 1500000);
    text[1500000] = 0;
    send_request(browser, "POST", "/echo", text);
    assert_string_equal(browser->status, "200");
    assert_int_equal(browser->got.len, 1500000);
    mem_free(text);
    browser_free(browser);
}

TEST(http_web, a_body_that_is_too_large_is_refused_and_others_go_on)
{
    struct http_options options = {.has_plain_web = true, .http_body_max = 4};
    struct browser *browser = browser_new(&options);
    send_request(browser, "POST", "/echo", "12345");
    assert_string_equal(browser->status, "413");
    send_request(browser, "POST", "/echo", "1234");
    assert_string_equal(browser->status, "200");
    options.body_refusal = "{\"code\":8}";
    browser_free(browser);
    browser = browser_new(&options);
    send_request(browser, "POST", "/echo", "12345");
    assert_string_equal(browser->status, "429");
    assert_string_equal(buf_cstr(&browser->got), "{\"code\":8}");
    browser_free(browser);
}

TEST(http_web, an_open_body_is_answered_while_it_comes)
{
    struct browser *browser = browser_new(NULL);
    begin(browser, "POST", "/early/echo", "ab", false);
    turn_some(browser->world, 30);
    assert_string_equal(buf_cstr(&browser->got), "ab");
    say(browser, "cd", false);
    assert_string_equal(buf_cstr(&browser->got), "abcd");
    assert_false(browser->is_over);
    say(browser, "e", true);
    assert_string_equal(buf_cstr(&browser->got), "abcde");
    assert_true(browser->is_over);
    assert_int_equal(browser->code, H2_NO_ERROR);
    browser_free(browser);
}

TEST(http_web, input_of_an_open_body_can_be_paused)
{
    struct browser *browser = browser_new(NULL);
    begin(browser, "POST", "/early/echo", "wait", false);
    turn_some(browser->world, 30);
    say(browser, "b", false);
    say(browser, "c", true);
    assert_string_equal(buf_cstr(&browser->got), "wait");
    http_input_pause(browser->world->request, false);
    turn_until(browser->world, &browser->is_over);
    assert_string_equal(buf_cstr(&browser->got), "waitbc");
    browser_free(browser);
}

TEST(http_web, a_handler_hears_that_the_client_has_left)
{
    struct browser *browser = browser_new(NULL);
    struct world *world = browser->world;
    begin(browser, "GET", "/hold", "", true);
    turn_some(world, 30);
    assert_non_null(world->request);
    h2_reset(browser->h2, browser->id, H2_CANCEL);
    flush(browser);
    turn_until(world, &world->request_gone);
    http_reply_error(world->request, 500, "nobody");
    send_request(browser, "POST", "/echo", "next");
    assert_string_equal(buf_cstr(&browser->got), "next");
    begin(browser, "POST", "/echo", "not all", false);
    turn_some(world, 30);
    browser_free(browser);
}
