/* Any HTTP requests to a member with the v2 API.
 *
 * Input: requests as in testbed_http_next(). An empty one advances the clock by a second, and "!" crashes and restarts the member.
 *
 * Properties, beyond those of testbed.h: JSON responses are valid; a read or a rejected request to /v2/keys leaves the
 * store's index unchanged; a successful write advances it, and the store has the value that the response shows. */
#include "testbed.h"

#include "codec/json/json.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define REQUESTS_MAX 24
#define RESTARTS_MAX 2

static bool is_ascii(struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] > 127) {
            return false;
        }
    }
    return true;
}

/* JSON replaces bytes that are not UTF-8, so only ASCII can be compared. */
static void check_stored(const struct v2store *store, struct slice response)
{
    struct arena arena;
    struct json *json = NULL;
    struct errbuf why;
    struct buf path = {0};
    struct slice stored = SLICE_EMPTY;
    arena_init(&arena);
    ASSERT(json_parse(&arena, response, &json, &why) == ERR_OK);
    const struct json *node = json_get(json, "node");
    struct slice key = json_string_or(json_get(node, "key"), SLICE_EMPTY);
    struct slice value = json_string_or(json_get(node, "value"), SLICE_EMPTY);
    if (value.len > 0 && is_ascii(key) && is_ascii(value)) {
        buf_append_str(&path, "/1");
        buf_append_slice(&path, key);
        ASSERT(v2store_value(store, buf_slice(&path), &stored));
        ASSERT(slice_eq(stored, value));
    }
    buf_fini(&path);
    arena_fini(&arena);
}

static void exchange(struct testbed *bed, struct slice head, struct slice body)
{
    struct server *server = testbed_server(bed, 0);
    uint64_t before = v2store_index(server_v2store(server));
    bool may_expire = v2store_next_expiry(server_v2store(server)) != INT64_MAX;
    struct testbed_http *http = testbed_http(bed, 0, "2379", head, body);
    struct slice method;
    struct slice target = slice_split(head, ' ', &method);
    testbed_http_check_json(http);
    server = testbed_server(bed, 0);
    if (server == NULL || !http->is_complete || !slice_starts(target, SLICE("/v2/keys/")) ||
        http->may_be_pipelined) {
        return;
    }
    const struct v2store *store = server_v2store(server);
    bool is_write = slice_eq_str(method, "PUT") || slice_eq_str(method, "POST") ||
                    slice_eq_str(method, "DELETE");
    if (!is_write || http->status >= 300) {
        ASSERT(may_expire || v2store_index(store) == before);
    } else {
        ASSERT(v2store_index(store) > before);
        if (!may_expire && v2store_index(store) == before + 1) {
            check_stored(store, buf_slice(&http->body));
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct testbed *bed = testbed_new();
    struct slice input = slice_of(data, size);
    unsigned restarts = 0;
    testbed_flag(bed, "enable-v2=true+enable-discovery-service=true+snapshot-count=8");
    testbed_start(bed, 0);
    for (unsigned i = 0; i < REQUESTS_MAX && input.len > 0 && testbed_server(bed, 0) != NULL; i++) {
        struct slice head;
        struct slice body;
        testbed_http_next(&input, &head, &body);
        if (head.len == 0) {
            testbed_run(bed, NS_PER_SEC, NULL);
        } else if (!slice_eq_str(head, "!")) {
            exchange(bed, head, body);
        } else if (restarts++ < RESTARTS_MAX) {
            testbed_kill(bed, 0, SIM_DEATH_POWER);
            testbed_start(bed, 0);
        }
    }
    testbed_free(&bed);
    return 0;
}
