/* Requests that wait at a starting member run only if their client is still there. */
#include "fuzz/testbed.h"

#include "unit.h"

/* Blanks pad the body to `len` bytes. */
static struct testbed_http *send_put(struct testbed *bed, size_t len)
{
    struct buf body = {0};
    memset(buf_extend(&body, len), ' ', len);
    buf_append_str(&body, "{\"key\":\"abcd\"}");
    struct testbed_http *http =
        testbed_http(bed, 0, "2379", SLICE("POST /v3/kv/put"), buf_slice(&body));
    buf_fini(&body);
    return http;
}

static void abandon_put(struct testbed *bed, size_t len)
{
    struct testbed_http *http = send_put(bed, len);
    assert_false(http->is_over);
    sim_enter(bed->client);
    sock_close(&http->sock);
    sim_leave(bed->client);
}

static void assert_is_only_put(struct testbed *bed, const struct testbed_http *http)
{
    testbed_run(bed, 20 * NS_PER_SEC, &http->is_over);
    assert_int_equal(http->status, 200);
    testbed_run(bed, 2 * NS_PER_SEC, NULL);
    assert_int_equal(mvcc_revision(testbed_server(bed, 0)->machine->mvcc), 2);
}

TEST(held_input, a_put_that_was_abandoned_before_the_member_rejoined_never_runs)
{
    struct testbed *bed = testbed_new();
    testbed_start(bed, 0);
    const struct testbed_http *addition =
        testbed_http(bed, 0, "2379", SLICE("POST /v3/cluster/member/add"),
                     SLICE("{\"peerURLs\":[\"http://10.0.0.2:2380\"]}"));
    assert_int_equal(addition->status, 200);
    testbed_start(bed, 1);
    testbed_stop(bed, 1);
    testbed_stop(bed, 0);
    testbed_boot(bed, 0);
    testbed_run(bed, 10 * NS_PER_SEC, NULL);
    for (size_t len = 20; len <= 200000; len *= 10) {
        abandon_put(bed, len);
    }
    const struct testbed_http *patient = send_put(bed, 3000000);
    const struct testbed_http *oversized = send_put(bed, 6000000);
    testbed_run(bed, NS_PER_SEC, NULL);
    bool is_bounded = oversized->is_over;
    testbed_start(bed, 1);
    assert_is_only_put(bed, patient);
    assert_true(is_bounded);
    testbed_free(&bed);
}

TEST(held_input, a_put_that_was_abandoned_in_the_listen_backlog_never_runs)
{
    struct testbed *bed = testbed_new();
    testbed_boot(bed, 0);
    sim_host_pause(testbed_host(bed, 0), sim_now(bed->sim) + NS_PER_SEC);
    abandon_put(bed, 20);
    assert_is_only_put(bed, send_put(bed, 20));
    testbed_free(&bed);
}
