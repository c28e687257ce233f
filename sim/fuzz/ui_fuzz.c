/* Any HTTP requests to the server of `etcdctl ui`, which is connected to a member.
 *
 * Input: "w" for --write or any other byte, and then requests as in testbed_http_next(). The target adds Host and the
 * session's secret to each, unless it begins with "!".
 *
 * Properties, beyond those of testbed.h: JSON responses are valid; without the secret, only static files are served;
 * without --write, no key changes. */
#include "testbed.h"

#include "programs/ui/guard.h"
#include "programs/ui/ui.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define REQUESTS_MAX 24
#define UI_HOST "127.0.0.1"
#define UI_PORT "80"

/* It runs on the client's host, and is freed with that. */
static struct ui *start_ui(struct testbed *bed, bool may_write)
{
    static const char *const endpoints[] = {"http://10.0.0.1:2379"};
    const struct ui_options options = {
        .env = sim_host_env(bed->client),
        .loop = sim_host_loop(bed->client),
        .cluster = {.endpoints = endpoints, .endpoint_count = ARRAY_LEN(endpoints)},
        .timeout_ns = NS_PER_SEC,
        .version = "0",
        .host = UI_HOST,
        .port = UI_PORT,
        .cert_file = "",
        .key_file = "",
        .separator = "/",
        .may_write = may_write,
    };
    struct ui *ui = NULL;
    struct errbuf why;
    sim_enter(bed->client);
    ASSERT(ui_new(&options, &ui, &why) == ERR_OK);
    sim_leave(bed->client);
    return ui;
}

static struct slice begin_session(struct testbed *bed, const struct ui *ui)
{
    struct buf head = {0};
    struct slice secret = SLICE_EMPTY;
    buf_printf(&head, "GET %s\nHost: " UI_HOST, strrchr(ui_address(ui), '/'));
    const struct testbed_http *http =
        testbed_http_to(bed, UI_HOST, UI_PORT, buf_slice(&head), SLICE_EMPTY);
    ASSERT(http1_reader_field(http->reader, GUARD_SESSION_HEADER, &secret));
    buf_fini(&head);
    return secret;
}

static void exchange(struct testbed *bed, struct slice secret, struct slice head, struct slice body)
{
    struct buf full = {0};
    struct slice tag;
    bool is_stranger = slice_starts(head, SLICE("!"));
    buf_append_slice(&full, is_stranger ? slice_skip(head, 1) : head);
    if (!is_stranger) {
        buf_append_str(&full, "\nHost: " UI_HOST "\n" GUARD_SESSION_HEADER ": ");
        buf_append_slice(&full, secret);
    }
    const struct testbed_http *http =
        testbed_http_to(bed, UI_HOST, UI_PORT, buf_slice(&full), body);
    testbed_http_check_json(http);
    if (is_stranger && http->status != 0 && http->status < 400) {
        ASSERT(http1_reader_field(http->reader, "ETag", &tag));
    }
    buf_fini(&full);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct testbed *bed = testbed_new();
    struct slice input = slice_of(data + 1, size - 1);
    bool may_write = data[0] == 'w';
    testbed_start(bed, 0);
    struct slice secret = begin_session(bed, start_ui(bed, may_write));
    for (unsigned i = 0; i < REQUESTS_MAX && input.len > 0; i++) {
        struct slice head;
        struct slice body;
        testbed_http_next(&input, &head, &body);
        exchange(bed, secret, head, body);
    }
    ASSERT(may_write || mvcc_revision(testbed_server(bed, 0)->machine->mvcc) == 1);
    testbed_free(&bed);
    return 0;
}
