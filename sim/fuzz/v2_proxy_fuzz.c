/* The v2 proxy between any requests and any responses of a mock member.
 *
 * Input, separated by form feeds: the response to GET /members, and then pairs of a request as in testbed_http_next() and
 * its response. The mock closes the connection after a response, unless that contains "keep-alive".
 *
 * Properties: whatever the member sends, the client gets well-formed HTTP; the proxy stops, and frees all memory. */
#include "testbed.h"

#include "proxy/v2_proxy.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define REQUESTS_MAX 24
#define MEMBER_HOST "10.0.0.1"
#define PROXY_HOST "10.0.0.2"

struct run {
    bool is_ready;
    struct listener *listener;
    struct v2_proxy *proxy;
};

static void mock_on_readable(struct sock *sock, void *ctx)
{
    const struct slice *response = ctx;
    const struct iov iov = {.data = response->data, .len = response->len};
    uint8_t request[16384];
    size_t len = 0;
    enum err err = sock_read(sock, request, sizeof(request), &len);
    if (err == ERR_AGAIN) {
        return;
    }
    if (err != ERR_OK || iov.len == 0 || sock_writev(sock, &iov, 1, &len) != ERR_OK ||
        memmem(iov.data, iov.len, "keep-alive", strlen("keep-alive")) == NULL) {
        sock_close(&sock);
    }
}

static void mock_on_accept(struct sock *sock, const struct sock_addr *peer, void *ctx)
{
    static const struct sock_handler handler = {.readable = mock_on_readable};
    sock_set_handler(sock, &handler, ctx);
}

/* It runs on the client's host, and is freed with that. */
static void start_mock(struct testbed *bed, const char *port, struct slice *response)
{
    struct listener *listener = NULL;
    sim_enter(bed->client);
    ASSERT(net_listen(sim_host_env(bed->client)->net, MEMBER_HOST, port,
                      &(struct listen_options){0}, mock_on_accept, response, &listener,
                      NULL) == ERR_OK);
    sim_leave(bed->client);
}

static void set_flag(void *ctx)
{
    *(bool *)ctx = true;
}

static bool start_proxy(struct sim_host *host, void *ctx)
{
    static const char *const peer_urls[] = {"http://" MEMBER_HOST ":2380"};
    static const char *const origins[] = {"http://ui"};
    struct run *run = ctx;
    const struct v2_proxy_options options = {
        .members = {.env = sim_host_env(host),
                    .loop = sim_host_loop(host),
                    .dir = "/proxy",
                    .peer_urls = peer_urls,
                    .peer_url_count = ARRAY_LEN(peer_urls),
                    .failure_wait_ns = 1,
                    .refresh_ns = NS_PER_SEC},
        .listeners = &run->listener,
        .listener_count = 1,
        .cors = origins,
        .cors_count = ARRAY_LEN(origins),
        .read_ns = 30 * NS_PER_MS,
        .on_ready = set_flag,
        .ctx = &run->is_ready,
    };
    struct errbuf why;
    ASSERT(net_listen(sim_host_env(host)->net, PROXY_HOST, "2379", &(struct listen_options){0},
                      NULL, NULL, &run->listener, &why) == ERR_OK);
    ASSERT(v2_proxy_start(&options, &run->proxy, &why) == ERR_OK);
    return true;
}

static void stop_proxy(struct testbed *bed, struct sim_host *host, struct run *run)
{
    bool is_stopped = false;
    sim_enter(host);
    v2_proxy_stop(run->proxy, loop_now(sim_host_loop(host)), set_flag, &is_stopped);
    sim_leave(host);
    testbed_run(bed, NS_PER_SEC, &is_stopped);
    ASSERT(is_stopped);
    sim_enter(host);
    v2_proxy_free(&run->proxy);
    sim_leave(host);
    ASSERT(sim_exit(host) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct testbed *bed = testbed_new();
    struct sim_host *host = sim_host_new(bed->sim, "proxy");
    struct run run = {0};
    struct slice members;
    struct slice response = SLICE_EMPTY;
    struct slice input = slice_split(slice_of(data, size), '\f', &members);
    start_mock(bed, "2380", &members);
    start_mock(bed, "2379", &response);
    sim_boot(host, start_proxy, &run);
    testbed_run(bed, 60 * NS_PER_SEC, &run.is_ready);
    ASSERT(run.is_ready);
    for (unsigned i = 0; i < REQUESTS_MAX && input.len > 0; i++) {
        struct slice head;
        struct slice body;
        testbed_http_next(&input, &head, &body);
        input = slice_split(input, '\f', &response);
        testbed_http_to(bed, PROXY_HOST, "2379", head, body);
    }
    stop_proxy(bed, host, &run);
    testbed_free(&bed);
    return 0;
}
