#include "server/request.h"

#include "server/runtime/runtime.h"

#include "unit.h"

TEST(request, times_are_the_parts_of_a_request)
{
    struct server_request request = {
        .started = 100, .handed_at = 110, .began_at = 130, .ended_at = 170};
    struct request_times times = request_times(&request, 250);
    assert_int_equal(times.queue, 10);
    assert_int_equal(times.sync, 20);
    assert_int_equal(times.apply, 40);
    assert_int_equal(times.send, 80);
    /* A read of local state is handed to nobody; one that was given up did nothing. */
    request.handed_at = 0;
    times = request_times(&request, 0);
    assert_int_equal(times.queue, 30);
    assert_int_equal(times.sync, 0);
    assert_int_equal(times.send, 0);
    request.began_at = request.ended_at = 0;
    times = request_times(&request, 250);
    assert_int_equal(times.queue + times.sync + times.apply + times.send, 0);
}

TEST(request, every_kind_has_what_its_way_needs)
{
    for (unsigned i = 0; i < REQUEST_KIND_COUNT; i++) {
        enum request_kind kind = (enum request_kind)i;
        const struct request_type *type = request_type(kind);
        bool is_read = type->way == REQUEST_BY_READ_INDEX || type->way == REQUEST_AT_ONCE;
        assert_non_null(type->name);
        assert_int_equal(type->field != 0, type->way == REQUEST_BY_LOG);
        assert_true(!is_read || server__can_run_read(kind));
        assert_true(type->method == METHOD_NONE ||
                    method_get(type->method)->spec.kind == GRPC_UNARY);
    }
}
