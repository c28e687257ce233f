/* libetcdclient in a loop that is not its own: callbacks run in etcd_dispatch() and nowhere else. */
#include "etcdclient_test.h"

#include <poll.h>

static pthread_t looping; /* the thread that may call back */

static struct etcd_client *open_dispatched(void)
{
    static const char *const settings[] = {"callbacks", "dispatch", NULL};
    looping = pthread_self();
    return open_with(settings);
}

static bool is_ready(struct etcd_client *client, int timeout_ms)
{
    struct pollfd ready = {.fd = etcd_poll_fd(client), .events = POLLIN};
    return poll(&ready, 1, timeout_ms) == 1;
}

static void loop_until(struct etcd_client *client, struct reported *reported, int count)
{
    double end = seconds() + 20;
    while (reported->count < count) {
        CHECK(seconds() < end);
        if (is_ready(client, 1000)) {
            etcd_dispatch(client);
        }
    }
}

/* ---- requests ---------------------------------------------------------------------------- */

struct chain {
    struct reported reported;
    struct etcd_client *client;
};

/* May wait, since it is not on the handle's thread. */
static void on_put(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    struct chain *chain = ctx;
    struct etcd_result *again = NULL;
    struct etcd_error own;
    CHECK(pthread_equal(pthread_self(), looping));
    CHECK(error->code == ETCD_OK && result->kind == ETCD_PUT);
    CHECK(etcd_get(chain->client, "dispatch", &again, &own) == ETCD_OK && again->kv_count == 1);
    CHECK(etcd_dispatch(chain->client) == 0); /* not inside of itself */
    etcd_result_free(&again);
    record_result(&chain->reported, ETCD_OK);
}

static void callbacks_run_only_where_they_are_dispatched(void)
{
    struct chain chain = {.client = open_dispatched()};
    struct etcd_op op = etcd_op_put(etcd_str("dispatch"), etcd_str("x"));
    CHECK(!is_ready(chain.client, 0));
    for (int i = 0; i < 20; i++) {
        etcd_do_async(chain.client, &op, on_put, &chain);
    }
    CHECK(is_ready(chain.client, 10000));
    usleep(50000);
    CHECK(chain.reported.count == 0 && is_ready(chain.client, 0));
    loop_until(chain.client, &chain.reported, 20);
    CHECK(!is_ready(chain.client, 0) && etcd_dispatch(chain.client) == 0);
    /* What has not been dispatched yet runs while the handle is closed. */
    etcd_do_async(chain.client, &op, NULL, NULL);
    CHECK(is_ready(chain.client, 10000));
    etcd_close(&chain.client);
}

static void on_closed(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    CHECK(pthread_equal(pthread_self(), looping) && result == NULL);
    record_result(ctx, error->code);
}

static void closing_tells_the_rest(void)
{
    static const char *const nowhere[] = {"callbacks",       "dispatch", "endpoints", "127.0.0.1:1",
                                          "command-timeout", "0",        NULL};
    struct etcd_op op = etcd_op_get(etcd_str("x"));
    struct reported reported = {0};
    looping = pthread_self();
    struct etcd_client *client = open_with(nowhere);
    for (int i = 0; i < 10; i++) {
        etcd_do_async(client, &op, on_closed, &reported);
    }
    etcd_close(&client);
    CHECK(reported.count == 10 && reported.code == ETCD_CLOSED);
}

/* ---- what goes on ------------------------------------------------------------------------ */

struct watched {
    struct reported reported;
    struct etcd_watch *watch;
    int64_t last;
    int seen;
    int closes_at;
};

static void on_change(void *ctx, struct etcd_watch *watch,
                      const struct etcd_watch_response *response, const struct etcd_error *error,
                      int64_t compact_revision)
{
    struct watched *watched = ctx;
    CHECK(pthread_equal(pthread_self(), looping));
    CHECK(watch == watched->watch && compact_revision == 0);
    for (size_t i = 0; response != NULL && i < response->event_count; i++) {
        CHECK(response->events[i].kv.mod_revision > watched->last);
        watched->last = response->events[i].kv.mod_revision;
        watched->seen++;
    }
    if (watched->closes_at != 0 && watched->seen >= watched->closes_at) {
        etcd_watch_close(&watched->watch); /* from inside */
    }
    record_result(&watched->reported, error->code);
}

/* Many megabytes are not read from the server before etcd_dispatch(). */
static void a_watch_that_nobody_dispatches_is_held_back(void)
{
    static char value[256 * 1024];
    struct etcd_client *client = open_dispatched();
    struct watched watched = {.last = 0};
    struct etcd_watch_options options = {.key = etcd_str("big"), .flags = ETCD_WATCH_CREATED};
    struct etcd_error error;
    memset(value, 'x', sizeof(value) - 1);
    watched.watch = etcd_watch_open(client, &options, on_change, &watched);
    loop_until(client, &watched.reported, 1);
    for (int i = 0; i < 80; i++) {
        OK(etcd_put(client, "big", value, &error));
    }
    CHECK(watched.seen == 0);
    while (watched.seen < 80) {
        loop_until(client, &watched.reported, watched.reported.count + 1);
    }
    CHECK(watched.seen == 80);
    etcd_watch_cancel(watched.watch);
    loop_until(client, &watched.reported, watched.reported.count + 1);
    CHECK(watched.reported.code == ETCD_CANCELED);
    etcd_watch_close(&watched.watch);
    OK(etcd_delete(client, "big", &error));
    etcd_close(&client);
}

static void a_watch_is_closed_by_its_callback(void)
{
    struct etcd_client *client = open_dispatched();
    struct watched watched = {.closes_at = 3};
    struct etcd_watch_options options = {.key = etcd_str("inside"), .flags = ETCD_WATCH_CREATED};
    struct etcd_error error;
    watched.watch = etcd_watch_open(client, &options, on_change, &watched);
    loop_until(client, &watched.reported, 1);
    for (int i = 0; i < 10; i++) {
        OK(etcd_put(client, "inside", "x", &error));
    }
    while (watched.watch != NULL) {
        loop_until(client, &watched.reported, watched.reported.count + 1);
    }
    int count = watched.reported.count;
    usleep(20000);
    etcd_dispatch(client);
    CHECK(watched.reported.count == count);
    etcd_close(&client);
}

static void on_renewed(void *ctx, int64_t ttl_s, const struct etcd_error *error)
{
    CHECK(pthread_equal(pthread_self(), looping));
    CHECK((ttl_s > 0) == (error->code == ETCD_OK));
    record_result(ctx, error->code);
}

static void on_leader(void *ctx, const struct etcd_kv *leader, const struct etcd_error *error)
{
    CHECK(pthread_equal(pthread_self(), looping));
    CHECK(leader != NULL && is(leader->value, "me"));
    record_result(ctx, error->code);
}

static void on_lost(void *ctx, const struct etcd_error *error)
{
    CHECK(pthread_equal(pthread_self(), looping));
    CHECK(error->code == ETCD_SESSION_LOST);
    record_result(ctx, ETCD_OK);
}

static void on_claim(void *ctx, struct etcd_claim *claim, const struct etcd_error *error)
{
    CHECK(pthread_equal(pthread_self(), looping));
    etcd_release(&claim, NULL);
    record_result(ctx, error->code);
}

static void leases_locks_and_elections_are_dispatched(void)
{
    struct etcd_client *client = open_dispatched();
    struct etcd_session *session = NULL;
    struct etcd_claim *leader = NULL;
    struct etcd_error error;
    struct reported renewed = {0};
    struct reported led = {0};
    struct reported locked = {0};
    struct reported lost = {0};
    OK(etcd_session_open(client, 10, on_lost, &lost, &session, &error));
    struct etcd_keep_alive *keep =
        etcd_keep_alive_open(client, etcd_session_lease(session), on_renewed, &renewed);
    struct etcd_observer *observer = etcd_observe_open(client, etcd_str("who"), on_leader, &led);
    OK(etcd_campaign(session, etcd_str("who"), etcd_str("me"), 0, &leader, &error));
    etcd_lock_async(session, etcd_str("what"), 0, on_claim, &locked);
    loop_until(client, &renewed, 1);
    loop_until(client, &led, 1);
    loop_until(client, &locked, 1);
    CHECK(locked.code == ETCD_OK);
    etcd_observe_close(&observer);
    struct etcd_op op = etcd_op_lease(ETCD_LEASE_REVOKE, etcd_session_lease(session));
    OK(etcd_do(client, &op, NULL, &error));
    loop_until(client, &lost, 1);
    etcd_keep_alive_close(&keep);
    OK(etcd_release(&leader, &error));
    etcd_session_close(&session);
    etcd_close(&client);
}

/* ---- several threads --------------------------------------------------------------------- */

struct dispatcher {
    pthread_t id;
    struct etcd_client *client;
    atomic_bool is_over;
};

static void *dispatch(void *arg)
{
    struct dispatcher *dispatcher = arg;
    while (!dispatcher->is_over) {
        if (is_ready(dispatcher->client, 10)) {
            etcd_dispatch(dispatcher->client);
        }
    }
    return NULL;
}

static void count_changes(void *ctx, struct etcd_watch *watch,
                          const struct etcd_watch_response *response,
                          const struct etcd_error *error, int64_t compact_revision)
{
    int *count = ctx;
    (void)watch;
    (void)response;
    (void)error;
    (void)compact_revision;
    ++*count; /* not atomic: the close has to be behind it */
    usleep(100);
}

/* After the close no callback runs, though another thread dispatches. */
static void closed_from_another_thread(void)
{
    static const char *const settings[] = {"callbacks", "dispatch", NULL};
    struct dispatcher dispatcher = {.client = open_with(settings)};
    struct etcd_watch_options options = {.key = etcd_str("other"), .flags = ETCD_WATCH_CREATED};
    struct etcd_op op = etcd_op_put(etcd_str("other"), etcd_str("x"));
    CHECK(pthread_create(&dispatcher.id, NULL, dispatch, &dispatcher) == 0);
    for (int i = 0; i < 100; i++) {
        int *count = calloc(1, sizeof(*count));
        struct etcd_watch *watch =
            etcd_watch_open(dispatcher.client, &options, count_changes, count);
        for (int j = 0; j < 5; j++) {
            etcd_do_async(dispatcher.client, &op, NULL, NULL);
        }
        usleep((useconds_t)(i % 7) * 500);
        etcd_watch_close(&watch);
        free(count);
    }
    dispatcher.is_over = true;
    pthread_join(dispatcher.id, NULL);
    etcd_close(&dispatcher.client);
}

int main(int argc, char **argv)
{
    static const struct test tests[] = {
        TEST(callbacks_run_only_where_they_are_dispatched), TEST(closing_tells_the_rest),
        TEST(a_watch_that_nobody_dispatches_is_held_back),  TEST(a_watch_is_closed_by_its_callback),
        TEST(leases_locks_and_elections_are_dispatched),    TEST(closed_from_another_thread),
    };
    return run_tests(argc, argv, tests, sizeof(tests) / sizeof(tests[0]));
}
