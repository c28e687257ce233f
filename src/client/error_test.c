#include "client/client.h"

#include "unit.h"

#define BY_PROXY "rpc error: code = Unknown desc = "

TEST(client_error, every_message_has_its_own_type_also_behind_proxies)
{
    for (unsigned i = STATUS_OK + 1; i < STATUS_COUNT; i++) {
        const struct status_row *row = status_row((enum status)i);
        struct buf text = {0};
        buf_append_str(&text, BY_PROXY);
        client_error_format(row->code, row->text, &text);
        assert_int_equal(status_of_text(row->text), i);
        assert_int_equal(status_of_text(buf_cstr(&text)), i);
        buf_fini(&text);
    }
    assert_int_equal(status_of_text(""), STATUS_OK);
}

/* Each error has the code that upstream's proxy gives it. */
TEST(client_error, only_the_beginning_of_a_message_proves_a_rejection)
{
    static const struct {
        const char *message;
        enum status type;
        bool is_rejection;
    } cases[] = {
        {"etcdserver: permission denied", STATUS_PERMISSION_DENIED, true},
        {"etcdserver: too many operations in txn request", STATUS_TOO_MANY_OPS, true},
        {"etcdserver: requested lease not found", STATUS_LEASE_NOT_FOUND, true},
        {"grpc: received message larger than max (9 vs. 8)", STATUS_GRPC_RECEIVE_LIMIT, true},
        {"etcdserver: quota exceeded: max-keys=1 (etcdserver: request is too large)",
         STATUS_QUOTA_EXCEEDED, true},
        {"etcdserver: limit exceeded: watchers=1 (user larger than max)", STATUS_LIMIT_EXCEEDED,
         true},
        {"etcdserver: mvcc: database space exceeded", STATUS_NO_SPACE, false},
        {"etcdserver: request timed out, waiting for the applied index took too long",
         STATUS_TIMEOUT, false},
        {"cannot open etcdserver: permission denied", STATUS_OWN_TEXT, false},
        {"rpc error: code = ", STATUS_OWN_TEXT, false},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct client_result result = {.status = GRPC_UNKNOWN,
                                             .type = status_of_text(cases[i].message),
                                             .message = cases[i].message};
        assert_int_equal(result.type, cases[i].type);
        assert_int_equal(client_result_is_rejection(&result), cases[i].is_rejection);
    }
}
