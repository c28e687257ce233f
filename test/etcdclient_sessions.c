/* Sessions and STM of libetcdclient when a session is lost, the endpoints change or members lag. */
#include "etcdclient_test.h"

static struct etcd_error error;

static void await_keys(struct etcd_client *client, const char *prefix, int64_t count)
{
    struct etcd_op op = etcd_op_get(etcd_str(prefix));
    double end = seconds() + 60;
    op.flags = ETCD_PREFIX;
    for (int64_t found = -1; found != count; usleep(5000)) {
        struct etcd_result *result = NULL;
        CHECK(seconds() < end);
        OK(etcd_do(client, &op, &result, &error));
        found = result->count;
        etcd_result_free(&result);
    }
}

static void on_claim(void *ctx, struct etcd_claim *claim, const struct etcd_error *why)
{
    record_result(ctx, why->code);
}

static void on_lost(void *ctx, const struct etcd_error *why)
{
    record_result(ctx, why->code);
}

static void block_until_lost(void *ctx, const struct etcd_error *why,
                             const struct etcd_result *result)
{
    double end = seconds() + 30;
    while (!etcd_session_is_lost(ctx)) {
        CHECK(seconds() < end);
        usleep(10000);
    }
}

/* Another client renews the lease, so only the library can delete its keys. */
static void a_session_is_lost_during_a_slow_callback(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_client *other = open_with(NULL);
    struct etcd_session *session = NULL;
    struct etcd_claim *claim = NULL;
    struct reported lost = {0};
    struct reported waiter = {0};
    struct etcd_op put = etcd_op_put(etcd_str("attached"), etcd_str(""));
    OK(etcd_put(other, "slow/holder", "", &error));
    OK(etcd_session_open(client, 5, on_lost, &lost, &session, &error));
    put.lease = etcd_session_lease(session);
    struct etcd_keep_alive *keep = etcd_keep_alive_open(other, put.lease, NULL, NULL);
    etcd_lock_async(session, etcd_str("slow"), 0, on_claim, &waiter);
    await_keys(other, "slow/", 2);
    etcd_do_async(client, &put, block_until_lost, session);
    await_count(&lost, 1);
    await_count(&waiter, 1);
    CHECK(waiter.code == ETCD_SESSION_LOST && etcd_session_is_lost(session));
    await_keys(other, "slow/", 1);
    IS(etcd_lock(session, etcd_str("free"), 0, &claim, &error), ETCD_SESSION_LOST);
    etcd_session_close(&session);
    await_keys(other, "attached", 0);
    CHECK(lost.count == 1);
    etcd_keep_alive_close(&keep);
    etcd_close(&other);
    etcd_close(&client);
}

static void a_release_is_neither_canceled_nor_limited(void)
{
    struct etcd_client *client =
        open_with((const char *[]){"max-requests", "1", "callbacks", "dispatch", NULL});
    struct etcd_client *other = open_with(NULL);
    struct etcd_canceler *canceler = etcd_canceler_new(client);
    struct etcd_limits limits = etcd_limit(0, canceler);
    struct etcd_op get = etcd_op_get(etcd_str("key"));
    struct etcd_session *session = NULL;
    struct etcd_claim *claim = NULL;
    OK(etcd_session_open(client, 600, NULL, NULL, &session, &error));
    OK(etcd_lock(session, etcd_str("released"), 0, &claim, &error));
    etcd_do_async(client, &get, NULL, NULL); /* The request counts until it is dispatched. */
    IS(etcd_do(client, &get, NULL, &error), ETCD_RESOURCE_EXHAUSTED);
    etcd_cancel(canceler);
    IS(etcd_release_with(&claim, &limits, &error), ETCD_CANCELED);
    await_keys(other, "released/", 0);
    etcd_canceler_free(&canceler);
    etcd_session_close(&session);
    etcd_close(&other);
    etcd_close(&client);
}

/* The member advertises its endpoint with a scheme, which the client does not know at first. */
static void endpoints_are_replaced_and_synchronized(void)
{
    const char *bare = strrchr(endpoints, '/') + 1;
    struct etcd_op status = etcd_op_at(ETCD_STATUS, etcd_str(endpoints));
    struct etcd_client *client =
        open_with((const char *[]){"endpoints", "unix:missing.sock", NULL});
    OK(etcd_set_endpoints(client, endpoints, &error));
    IS(etcd_set_endpoints(client, "", &error), ETCD_INVALID_ARGUMENT);
    IS(etcd_set_endpoints(client, "unixs:missing.sock", &error), ETCD_INVALID_ARGUMENT);
    IS(etcd_set_endpoints(NULL, endpoints, &error), ETCD_INVALID_ARGUMENT);
    OK(etcd_do(client, &status, NULL, &error));
    etcd_close(&client);
    client = open_with((const char *[]){"endpoints", bare, "auto-sync-interval", "20ms", NULL});
    for (double end = seconds() + 60; etcd_do(client, &status, NULL, &error) != ETCD_OK;
         usleep(5000)) {
        CHECK(seconds() < end);
    }
    etcd_close(&client);
}

static int swap_values(struct etcd_stm *stm, void *ctx)
{
    struct etcd_slice a = etcd_stm_get(stm, etcd_str("a"));
    etcd_stm_put(stm, etcd_str("a"), etcd_stm_get(stm, etcd_str("b")), 0);
    etcd_stm_put(stm, etcd_str("b"), a, 0);
    return ETCD_OK;
}

static void put_again(void *ctx, const struct etcd_error *why, const struct etcd_result *result)
{
    struct etcd_op op = etcd_op_put(etcd_str("other"), etcd_str(""));
    if (why->code == ETCD_OK) {
        etcd_do_async(ctx, &op, put_again, ctx);
    }
}

/* Concurrent writes keep the members at different revisions. */
static void stm_reads_from_several_members(void)
{
    struct etcd_client *client = open_with(NULL);
    for (int i = 0; i < 4; i++) {
        put_again(client, &(struct etcd_error){0}, NULL);
    }
    for (int i = 0; i < 200; i++) {
        int code = etcd_stm(client, ETCD_SERIALIZABLE_SNAPSHOT, swap_values, NULL, NULL, &error);
        CHECK(code == ETCD_OK ||
              code == ETCD_UNAVAILABLE); /* The leader may change on a busy host. */
    }
    etcd_close(&client);
}

static void *try_in_thread(void *session)
{
    struct etcd_claim *claim = NULL;
    CHECK(etcd_try_lock(session, etcd_str("nested"), &claim, &error) == ETCD_LOCKED);
    return NULL;
}

static void a_lock_is_recursive_for_its_thread_only(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_session *session = NULL;
    struct etcd_claim *claims[2] = {NULL};
    pthread_t thread;
    OK(etcd_session_open(client, 60, NULL, NULL, &session, &error));
    OK(etcd_lock(session, etcd_str("nested"), 0, &claims[0], &error));
    OK(etcd_try_lock(session, etcd_str("nested"), &claims[1], &error));
    CHECK(pthread_create(&thread, NULL, try_in_thread, session) == 0);
    CHECK(pthread_join(thread, NULL) == 0);
    for (int i = 0; i < 2; i++) {
        OK(etcd_release(&claims[i], &error));
        await_keys(client, "nested/", 1 - i);
    }
    etcd_session_close(&session);
    etcd_close(&client);
}

static void a_holder_learns_that_its_key_was_deleted(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_session *session = NULL;
    struct etcd_claim *claim = NULL;
    struct reported lost = {0};
    OK(etcd_session_open(client, 6, on_lost, &lost, &session, &error));
    OK(etcd_lock(session, etcd_str("deleted"), 0, &claim, &error));
    struct etcd_op deletion = etcd_op_delete(etcd_claim_key(claim));
    OK(etcd_do(client, &deletion, NULL, &error));
    await_count(&lost, 1);
    OK(etcd_release(&claim, &error));
    etcd_session_close(&session);
    etcd_close(&client);
}

int main(int argc, char **argv)
{
    static const struct test tests[] = {
        TEST(a_session_is_lost_during_a_slow_callback),
        TEST(a_release_is_neither_canceled_nor_limited),
        TEST(endpoints_are_replaced_and_synchronized),
        TEST(a_lock_is_recursive_for_its_thread_only),
        TEST(a_holder_learns_that_its_key_was_deleted),
        TEST(stm_reads_from_several_members),
    };
    return run_tests(argc, argv, tests, sizeof(tests) / sizeof(*tests));
}
