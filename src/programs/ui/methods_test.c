#include "programs/ui/methods.h"

#include "codec/json/pbjson.h"
#include "codec/proto/pb.h"

#include "unit.h"

/* Whether a message, written as the page writes it, may go through without --write. */
static bool reads(const char *path, const char *json)
{
    const struct method *method = ui_method_at(slice_str(path));
    struct arena arena;
    struct errbuf why;
    void *message = NULL;
    arena_init(&arena);
    assert_non_null(method);
    assert_int_equal(method->access, METHOD_ACCESS_BY_MESSAGE);
    assert_int_equal(pbjson_decode(&arena, method->spec.request, slice_str(json), &message, &why),
                     ERR_OK);
    bool result = ui_message_reads(method, pb_encode_arena(message, &arena));
    arena_fini(&arena);
    return result;
}

#define RANGE "{\"request_range\":{\"key\":\"YQ==\"}}"
#define PUT "{\"request_put\":{\"key\":\"YQ==\"}}"
#define DELETE "{\"request_delete_range\":{\"key\":\"YQ==\"}}"
#define TXN(branch, operation) "{\"request_txn\":{\"" branch "\":[" operation "]}}"

TEST(ui_methods, a_transaction_reads_when_all_of_it_does)
{
    static const struct {
        const char *json;
        bool is_read;
    } rows[] = {
        {"{}", true},
        {"{\"success\":[" RANGE "," RANGE "],\"failure\":[" RANGE "]}", true},
        {"{\"success\":[" TXN("failure", RANGE) "]}", true},
        {"{\"success\":[" PUT "]}", false},
        {"{\"success\":[" RANGE "," DELETE "]}", false},
        {"{\"failure\":[" RANGE "," PUT "]}", false},
        {"{\"success\":[" TXN("success", PUT) "]}", false},
        {"{\"failure\":[" TXN("failure", TXN("failure", DELETE)) "]}", false},
        {"{\"success\":[{}]}", false}, /* an operation without a kind */
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        assert_int_equal(reads("/v3/kv/txn", rows[i].json), rows[i].is_read);
    }
}

TEST(ui_methods, alarms_may_be_listed)
{
    assert_true(reads("/v3/maintenance/alarm", "{}"));
    assert_true(reads("/v3/maintenance/alarm", "{\"action\":\"GET\"}"));
    assert_false(reads("/v3/maintenance/alarm", "{\"action\":\"ACTIVATE\"}"));
    assert_false(reads("/v3/maintenance/alarm", "{\"action\":\"DEACTIVATE\"}"));
}

TEST(ui_methods, what_is_no_message_counts_as_a_write)
{
    assert_false(ui_message_reads(ui_method_at(SLICE("/v3/kv/txn")), SLICE("\x12\xff")));
}

/* The whole list, so that a new row that reads is a decision. */
TEST(ui_methods, these_read)
{
    static const char *const paths[] = {
        "/v3/kv/range",
        "/v3/watch",
        "/v3/lease/timetolive",
        "/v3/lease/leases",
        "/v3/cluster/member/list",
        "/v3/maintenance/status",
        "/v3/maintenance/hashkv",
        "/v3/timeline/points",
        "/v3/rules/list",
        "/v3/space/prefixes",
        "/v3/auth/status",
        "/v3/auth/user/get",
        "/v3/auth/user/list",
        "/v3/auth/role/get",
        "/v3/auth/role/list",
    };
    size_t count = 0;
    for (enum method_id id = METHOD_FIRST; id < METHOD_COUNT; id++) {
        count +=
            method_get(id)->spec.http_path != NULL && method_get(id)->access == METHOD_ACCESS_READ;
    }
    assert_int_equal(count, ARRAY_LEN(paths));
    for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
        assert_int_equal(ui_method_at(slice_str(paths[i]))->access, METHOD_ACCESS_READ);
    }
    assert_null(ui_method_at(SLICE("/v3/kv/rangestream")));
    assert_ptr_equal(ui_method_at(SLICE("/v3/kv/lease/leases")),
                     ui_method_at(SLICE("/v3/lease/leases")));
}
