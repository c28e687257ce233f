/* An HTTP/1.1 client that sends any bytes, which net/client/http_client.h refuses to do. */
#include "testbed.h"

#include "codec/json/gojson.h"

#include <stdio.h>

/* No request that does not wait for an event takes longer. */
#define PATIENCE_NS (20 * NS_PER_MS)

static void end_exchange(struct testbed_http *http)
{
    http->is_over = true;
    sock_close(&http->sock);
}

static bool http_on_head(void *ctx)
{
    struct testbed_http *http = ctx;
    http->status = http1_reader_status(http->reader);
    return true;
}

static bool http_on_piece(void *ctx, struct slice bytes)
{
    buf_append_slice(&((struct testbed_http *)ctx)->body, bytes);
    return true;
}

static void http_on_readable(struct sock *sock, void *ctx)
{
    struct testbed_http *http = ctx;
    uint8_t bytes[16384];
    size_t len = 0;
    struct errbuf why;
    enum err err = sock_read(sock, bytes, sizeof(bytes), &len);
    struct slice input = slice_of(bytes, len);
    if (err != ERR_OK) {
        if (err != ERR_AGAIN) {
            end_exchange(http);
        }
        return;
    }
    if (http->status == 101 || (http->status == 0 && slice_starts(input, SLICE("HTTP/1.1 101 ")))) {
        http->status = 101; /* WebSocket frames follow. */
        buf_append_slice(&http->body, input);
        return;
    }
    err = http1_reader_feed(http->reader, input, &why);
    /* The response to a second request may follow. A HEAD request that cannot be parsed gets a body, as in Go. */
    bool has_more = err == ERR_INVALID && (memmem(bytes + 1, len - 1, "HTTP/1.", 7) != NULL ||
                                           (http->is_head && http->status >= 400));
    if (err != ERR_OK && err != ERR_AGAIN && err != ERR_TOO_LARGE && !has_more) {
        testbed_fail("malformed response (%s): %.*s", why.text, (int)len, (const char *)bytes);
    }
    if (err != ERR_AGAIN) {
        http->is_complete = err == ERR_OK;
        end_exchange(http);
    }
}

static void http_on_writable(struct sock *sock, void *ctx)
{
    struct testbed_http *http = ctx;
    const struct iov iov = {.data = http->output.data, .len = http->output.len};
    size_t len = 0;
    enum err err = sock_writev(sock, &iov, 1, &len);
    buf_consume(&http->output, err == ERR_CLOSED ? http->output.len : len);
    sock_want_write(sock, http->output.len > 0);
}

static void http_on_connected(struct sock *sock, const struct errbuf *, void *ctx)
{
    static const struct sock_handler handler = {http_on_readable, http_on_writable};
    struct testbed_http *http = ctx;
    http->sock = sock;
    if (sock == NULL) {
        end_exchange(http);
        return;
    }
    sock_set_handler(sock, &handler, http);
    sock_want_write(sock, true);
}

/* Returns false if the input is responsible for the framing. */
static bool write_request(struct slice head, struct slice body, struct buf *out)
{
    struct slice line;
    bool is_framed = true;
    bool has_host = head.len > 0 && memmem(head.data, head.len, "\nHost:", 6) != NULL;
    head = slice_split(head, '\n', &line);
    buf_append_slice(out, line);
    buf_append_str(out, has_host ? " HTTP/1.1\r\n" : " HTTP/1.1\r\nHost: etcd\r\n");
    while (head.len > 0) {
        head = slice_split(head, '\n', &line);
        is_framed &= !slice_starts(line, SLICE("Upgrade:")) &&
                     !slice_starts(line, SLICE("Transfer-Encoding:"));
        buf_append_slice(out, line);
        buf_append_str(out, "\r\n");
    }
    if (is_framed) {
        buf_printf(out, "Content-Length: %zu\r\n", body.len);
    }
    buf_append_str(out, "\r\n");
    buf_append_slice(out, body);
    return is_framed;
}

struct testbed_http *testbed_http(struct testbed *bed, unsigned at, const char *port,
                                  struct slice head, struct slice body)
{
    char host[16];
    snprintf(host, sizeof(host), "10.0.0.%u", at + 1);
    return testbed_http_to(bed, host, port, head, body);
}

struct testbed_http *testbed_http_to(struct testbed *bed, const char *host, const char *port,
                                     struct slice head, struct slice body)
{
    struct slice method = head;
    while (method.len > 0 && method.data[0] < ' ') {
        method = slice_skip(method, 1);
    }
    sim_enter(bed->client);
    struct testbed_http *http = NEW(struct testbed_http);
    http->is_head = slice_starts(method, SLICE("HEAD"));
    const struct http1_reader_options options = {.head_max = 1 << 20,
                                                 .field_max = 100,
                                                 .is_head = http->is_head,
                                                 .on_head = http_on_head,
                                                 .on_body = http_on_piece,
                                                 .ctx = http};
    http->reader = http1_reader_new(&options);
    http->may_be_pipelined = !write_request(head, body, &http->output) ||
                             (head.len > 0 && memchr(head.data, '\r', head.len) != NULL);
    net_connect(sim_host_env(bed->client)->net, host, port, http_on_connected, http);
    sim_leave(bed->client);
    testbed_run(bed, PATIENCE_NS, &http->is_over);
    testbed_trace(bed, "%.*s: %u %.*s", (int)head.len, head.len == 0 ? "" : (const char *)head.data,
                  http->status, (int)(http->body.len < 300 ? http->body.len : 300),
                  http->body.len == 0 ? "" : (const char *)http->body.data);
    return http;
}

void testbed_http_next(struct slice *input, struct slice *head_out, struct slice *body_out)
{
    struct slice request;
    *input = slice_split(*input, '\f', &request);
    const uint8_t *gap = request.len == 0 ? NULL : memmem(request.data, request.len, "\n\n", 2);
    *head_out = gap == NULL ? request : slice_of(request.data, (size_t)(gap - request.data));
    *body_out = gap == NULL ? SLICE_EMPTY : slice_skip(request, head_out->len + 2);
}

void testbed_http_check_json(const struct testbed_http *http)
{
    struct slice type;
    struct slice rest = buf_slice(&http->body);
    if (!http->is_complete || !http1_reader_field(http->reader, "Content-Type", &type) ||
        !slice_starts(type, SLICE("application/json"))) {
        return;
    }
    for (enum err err = ERR_OK; err != ERR_EOF;) {
        struct slice value;
        struct errbuf why;
        err = gojson_next(&rest, &value, &why);
        if (err != ERR_OK && err != ERR_EOF) {
            testbed_fail("invalid JSON (%s): %.*s", why.text, (int)http->body.len,
                         (const char *)http->body.data);
        }
    }
}
