/* Requests as etcd's client writes them, and responses as a 3.4 server does. */
#include "client/v2/keys2.h"

#include "base/mem.h"

#include "unit.h"

static void check(const struct client2_request *request, const char *method, const char *path,
                  const char *query, const char *body)
{
    assert_string_equal(request->method, method);
    assert_string_equal(request->path, path);
    assert_string_equal(request->query, query);
    if (body == NULL) {
        assert_null(request->body.data);
    } else {
        assert_non_null(request->body.data); /* an empty body is one, too */
        assert_true(slice_eq_str(request->body, body));
    }
}

TEST(keys2, requests_are_queries_and_forms_sorted_by_name)
{
    struct arena arena;
    struct client2_request request;
    arena_init(&arena);
    const struct keys2_set swap = {.path = "/v2/keys/a",
                                   .value = SLICE("x y&z\xff"),
                                   .old_value = "old one",
                                   .old_index = 7,
                                   .ttl_s = 60};
    keys2_set(&arena, &swap, &request);
    check(&request, "PUT", "/v2/keys/a", "prevIndex=7&prevValue=old+one",
          "ttl=60&value=x+y%26z%FF");
    assert_false(request.is_once);
    const struct keys2_set dir = {.path = "/v2/keys/a", .is_dir = true, .exist = KEYS2_IS_NEW};
    keys2_set(&arena, &dir, &request);
    check(&request, "PUT", "/v2/keys/a", "dir=true&prevExist=false", "");
    assert_true(request.is_once);
    keys2_append(&arena, keys2_path(&arena, "queue"), SLICE("job"), 0, &request);
    check(&request, "POST", "/v2/keys/queue", "", "value=job");
    const struct keys2_get get = {.path = keys2_path(&arena, "/"), .is_recursive = true};
    keys2_get(&arena, &get, &request);
    check(&request, "GET", "/v2/keys/", "quorum=false&recursive=true&sorted=false", NULL);
    keys2_watch(&arena, "/v2/keys/a", false, 12, &request);
    check(&request, "GET", "/v2/keys/a", "recursive=false&wait=true&waitIndex=12", NULL);
    assert_true(request.is_long_poll);
    const struct keys2_delete delete = {.path = "/v2/keys/a", .is_dir = true, .old_value = "1"};
    keys2_delete(&arena, &delete, &request);
    check(&request, "DELETE", "/v2/keys/a", "dir=true&prevValue=1", NULL);
    assert_true(request.is_once);
    arena_fini(&arena);
}

static enum err read(struct arena *arena, unsigned status, const char *body,
                     struct keys2_result *out, struct errbuf *why)
{
    const struct client2_response response = {
        .status = status, .body = slice_str(body), .index = 9};
    return keys2_read(arena, &response, out, why);
}

TEST(keys2, an_event_reads_back_as_the_json_of_etcds_client)
{
    struct arena arena;
    struct keys2_result result;
    struct errbuf why;
    struct buf json = {0};
    arena_init(&arena);
    assert_int_equal(
        read(&arena, 200,
             "{\"action\":\"get\",\"node\":{\"key\":\"/d\",\"dir\":true,\"nodes\":[{\"key\":\"/d/"
             "a\","
             "\"value\":\"<1>\",\"expiration\":\"2026-01-02T03:04:05.6Z\",\"ttl\":5,"
             "\"modifiedIndex\":8,\"createdIndex\":7}],\"modifiedIndex\":6,\"createdIndex\":6}}\n",
             &result, &why),
        ERR_OK);
    assert_int_equal(result.event.index, 9);
    assert_int_equal(result.event.node->node_count, 1);
    keys2_event_json(&result.event, &json);
    assert_string_equal(
        buf_cstr(&json),
        "{\"action\":\"get\",\"node\":{\"key\":\"/"
        "d\",\"dir\":true,\"value\":\"\",\"nodes\":[{\"key\":"
        "\"/d/"
        "a\",\"value\":\"\\u003c1\\u003e\",\"nodes\":null,\"createdIndex\":7,\"modifiedIndex\":8,"
        "\"expiration\":\"2026-01-02T03:04:05.6Z\",\"ttl\":5}],\"createdIndex\":6,"
        "\"modifiedIndex\":6}"
        ",\"prevNode\":null}");
    buf_fini(&json);
    arena_fini(&arena);
}

TEST(keys2, refusals_and_what_is_no_answer_have_their_sentences)
{
    static const char no_etcd[] = "client: response is invalid json. The endpoint is probably not "
                                  "valid etcd cluster endpoint";
    static const struct {
        unsigned status;
        const char *body;
        enum err err;
        const char *why;
    } rows[] = {
        {404, "{\"errorCode\":100,\"message\":\"Key not found\",\"cause\":\"/x\",\"index\":7}",
         ERR_INVALID, "100: Key not found (/x) [7]"},
        {401, "{\"message\":\"Insufficient credentials\"}", ERR_INVALID,
         "0: Insufficient credentials () [0]"},
        {404, "404 page not found\n", ERR_CORRUPT, no_etcd},
        {404, "", ERR_CORRUPT, no_etcd},
        {200, "<html>", ERR_CORRUPT, no_etcd},
        {200, "{}", ERR_CORRUPT, no_etcd},
        {200, "[1]", ERR_CORRUPT, no_etcd},
        {200, "", ERR_EOF, "client: response body is empty"},
    };
    struct arena arena;
    arena_init(&arena);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct keys2_result result;
        struct errbuf why;
        assert_int_equal(read(&arena, rows[i].status, rows[i].body, &result, &why), rows[i].err);
        assert_string_equal(why.text, rows[i].why);
    }
    arena_fini(&arena);
}
