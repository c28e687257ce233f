/* Any HTTP requests to a member's client port: routing, redirects, the JSON gateway, WebSocket and the health routes.
 *
 * Input: requests as in testbed_http_next().
 *
 * Properties, beyond those of testbed.h: JSON responses are valid; below /v3, only a POST to the path of a method
 * succeeds, and the response is a message of that method; the path of a method is always found; a redirect stays on this
 * host, and leads to a path that is not redirected; a misrouted request changes no key. */
#include "testbed.h"

#include "codec/json/gojson.h"
#include "codec/json/pbjson.h"
#include "codec/proto/methods.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define REQUESTS_MAX 24

/* A model of the routing, which shares no code with it. Returns the path without escapes, and with /v3 for /v3beta. */
static void decode_path(struct slice target, struct buf *out)
{
    for (size_t i = 0; i < target.len && strchr("?\n ", target.data[i]) == NULL; i++) {
        const uint8_t *at = target.data + i;
        if (at[0] == '%' && i + 2 < target.len && hex_value(at[1]) >= 0 && hex_value(at[2]) >= 0) {
            buf_append_byte(out, (uint8_t)(hex_value(at[1]) * 16 + hex_value(at[2])));
            i += 2;
        } else {
            buf_append_byte(out, at[0]);
        }
        if (slice_eq_str(buf_slice(out), "/v3beta/") && memchr(target.data, '/', i) != NULL) {
            buf_reset(out);
            buf_append_str(out, "/v3/");
        }
    }
}

static const struct method_spec *method_at(struct slice path)
{
    for (enum method_id id = METHOD_FIRST; id < METHOD_COUNT; id++) {
        const struct method *method = method_get(id);
        const char *alias = method->spec.http_alias;
        if (!method->is_extension && method->spec.http_path != NULL &&
            (slice_eq_str(path, method->spec.http_path) ||
             (alias != NULL && slice_eq_str(path, alias)))) {
            return &method->spec;
        }
    }
    return NULL;
}

/* The decoder skips unknown fields, so a message of another type would not encode to the same text. */
static void check_message(const struct method_spec *method, struct slice body)
{
    struct arena arena;
    struct errbuf why;
    struct slice text;
    struct buf again = {0};
    void *message = NULL;
    arena_init(&arena);
    ASSERT(gojson_next(&body, &text, &why) == ERR_OK);
    ASSERT(pbjson_decode(&arena, method->response, text, &message, &why) == ERR_OK);
    pbjson_encode(message, PBJSON_PROTO, &again);
    ASSERT(slice_eq(buf_slice(&again), text));
    buf_fini(&again);
    arena_fini(&arena);
}

static void check_redirect(struct testbed *bed, const struct testbed_http *http)
{
    struct slice to = SLICE_EMPTY;
    struct buf head = {0};
    ASSERT(http1_reader_field(http->reader, "Location", &to));
    ASSERT(slice_starts(to, SLICE("/")));
    ASSERT(!slice_starts(to, SLICE("//")));
    ASSERT(!slice_starts(to, SLICE("/\\")));
    buf_append_str(&head, "GET ");
    buf_append_slice(&head, to);
    /* /v3beta becomes /v3 before a path is cleaned, so the second request may be redirected once more. */
    ASSERT(slice_starts(to, SLICE("/v3beta/")) ||
           testbed_http(bed, 0, "2379", buf_slice(&head), SLICE_EMPTY)->status != 307);
    buf_fini(&head);
}

static void check_route(struct slice head, const struct testbed_http *http)
{
    struct slice verb;
    struct buf path = {0};
    decode_path(slice_split(head, ' ', &verb), &path);
    const struct method_spec *method = method_at(buf_slice(&path));
    if (http->status == 200 && slice_starts(buf_slice(&path), SLICE("/v3/")) &&
        !slice_eq_str(verb, "OPTIONS")) {
        ASSERT(method != NULL);
        ASSERT(slice_eq_str(verb, "POST"));
        if (method->kind == GRPC_UNARY) {
            check_message(method, buf_slice(&http->body));
        }
    }
    /* A method that does not find a lease or a member responds with 404, too, and names it. */
    ASSERT(method == NULL || http->status != 404 ||
           memmem(http->body.data, http->body.len, "etcdserver: ", 12) != NULL);
    buf_fini(&path);
}

static void exchange(struct testbed *bed, struct slice head, struct slice body)
{
    const struct server *server = testbed_server(bed, 0);
    int64_t before = mvcc_revision(server->machine->mvcc);
    struct testbed_http *http = testbed_http(bed, 0, "2379", head, body);
    testbed_http_check_json(http);
    server = testbed_server(bed, 0);
    if (server == NULL || !http->is_complete || http->may_be_pipelined) {
        return;
    }
    check_route(head, http);
    if (http->status == 307) {
        check_redirect(bed, http);
    }
    /* Other failures may come after a write, as with a lock whose deadline passes. */
    if (http->status == 307 || http->status == 405 || http->status == 501) {
        ASSERT(mvcc_revision(server->machine->mvcc) == before);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct testbed *bed = testbed_new();
    struct slice input = slice_of(data, size);
    testbed_flag(bed, "cors=http://ui:80+host-whitelist=etcd,::1");
    testbed_start(bed, 0);
    for (unsigned i = 0; i < REQUESTS_MAX && input.len > 0 && testbed_server(bed, 0) != NULL; i++) {
        struct slice head;
        struct slice body;
        testbed_http_next(&input, &head, &body);
        exchange(bed, head, body);
    }
    testbed_free(&bed);
    return 0;
}
