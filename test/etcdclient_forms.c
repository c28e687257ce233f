/* Settings, limits and hooks of libetcdclient, results that are kept, and the forms that call back. */
#include "etcdclient_test.h"

/* ---- settings ---------------------------------------------------------------------------- */

static void settings(void)
{
    struct etcd_config *config = etcd_config_new();
    struct etcd_client *client = NULL;
    struct etcd_error error;
    IS(etcd_config_set(config, "no-such", "1", &error), ETCD_INVALID_ARGUMENT);
    CHECK(strcmp(error.text, "unknown setting \"no-such\"") == 0);
    IS(etcd_config_set(config, "dial-timeout", "5", &error), ETCD_INVALID_ARGUMENT);
    CHECK(strstr(error.text, "missing unit in duration") != NULL);
    IS(etcd_config_set(config, "callbacks", "loop", &error), ETCD_INVALID_ARGUMENT);
    IS(etcd_config_set(config, "cacert", "", &error), ETCD_OK);
    IS(etcd_config_set(config, "insecure-skip-tls-verify", "maybe", &error), ETCD_INVALID_ARGUMENT);
    OK(etcd_config_set(config, "cert", "", &error));
    OK(etcd_config_set(config, "user", "ann:secret", &error));
    OK(etcd_config_set(config, "password", "other", &error));
    OK(etcd_config_set(config, "user", "", &error));
    OK(etcd_config_set(config, "keepalive-time", "30s", &error));
    OK(etcd_config_set(config, "keepalive-timeout", "3s", &error));
    OK(etcd_config_set(config, "endpoints", "no-port", &error));
    IS(etcd_open_config(config, &client, &error), ETCD_INVALID_ARGUMENT);
    CHECK(strstr(error.text, "missing port") != NULL && client == NULL);
    OK(etcd_config_set(config, "endpoints", endpoints, &error));
    OK(etcd_open_config(config, &client, &error));
    etcd_config_free(&config);
    CHECK(config == NULL);
    OK(etcd_put(client, "settings", "1", &error));
    CHECK(etcd_poll_fd(client) == -1 && etcd_dispatch(client) == 0);
    etcd_close(&client);
}

static void null_is_refused(void)
{
    const char *const some[] = {"127.0.0.1:1", NULL};
    struct etcd_options options = {.endpoint_count = 1};
    struct etcd_config *config = etcd_config_new();
    struct etcd_client *client = NULL;
    struct etcd_session *session = NULL;
    struct etcd_claim *claim = NULL;
    struct etcd_error error;
    IS(etcd_open(NULL, &client, &error), ETCD_INVALID_ARGUMENT);
    IS(etcd_open(&options, &client, &error), ETCD_INVALID_ARGUMENT);
    options = (struct etcd_options){.endpoints = some, .endpoint_count = 2};
    IS(etcd_open(&options, &client, &error), ETCD_INVALID_ARGUMENT);
    CHECK(strcmp(error.text, "an endpoint is NULL") == 0);
    IS(etcd_open_config(NULL, &client, &error), ETCD_INVALID_ARGUMENT);
    IS(etcd_config_set(config, "password", NULL, &error), ETCD_INVALID_ARGUMENT);
    CHECK(strcmp(error.text, "the value of the client setting password must not be NULL") == 0);
    etcd_config_free(&config);
    /* What a program does that has not looked whether it could connect. */
    IS(etcd_put(client, "a", "1", &error), ETCD_INVALID_ARGUMENT);
    CHECK(strcmp(error.text, "the client argument is NULL: open a client first") == 0);
    IS(etcd_session_open(client, 10, NULL, NULL, &session, &error), ETCD_INVALID_ARGUMENT);
    IS(etcd_lock(session, etcd_str("a"), 0, &claim, &error), ETCD_INVALID_ARGUMENT);
    client = open_with(NULL);
    IS(etcd_do(client, NULL, NULL, &error), ETCD_INVALID_ARGUMENT);
    etcd_close(&client);
}

struct heard {
    struct reported lines;
    struct reported up;
    struct reported down;
    char why[256];
};

static void on_log(void *ctx, enum etcd_log_level level, const char *line)
{
    struct heard *heard = ctx;
    bool is_json = line[0] == '{' && line[strlen(line) - 1] == '}';
    record_result(&heard->lines, level == ETCD_LOG_WARN && is_json ? ETCD_OK : ETCD_INTERNAL);
}

static void on_connection(void *ctx, const char *endpoint, bool is_connected, const char *why)
{
    struct heard *heard = ctx;
    CHECK(is_connected == (why[0] == 0));
    snprintf(heard->why, sizeof(heard->why), "%s %s", endpoint, why);
    record_result(is_connected ? &heard->up : &heard->down, ETCD_OK);
}

static void hooks(void)
{
    struct etcd_config *config = etcd_config_new();
    struct etcd_client *client = NULL;
    struct etcd_error error;
    struct heard heard = {.why = ""};
    etcd_config_on_log(config, on_log, &heard);
    etcd_config_on_connection(config, on_connection, &heard);
    OK(etcd_config_set(config, "endpoints", "127.0.0.1:1", &error));
    OK(etcd_config_set(config, "command-timeout", "1s", &error));
    OK(etcd_open_config(config, &client, &error));
    IS(etcd_put(client, "hooks", "1", &error), ETCD_DEADLINE_EXCEEDED);
    etcd_close(&client);
    CHECK(heard.down.count > 0 && heard.up.count == 0);
    CHECK(strstr(heard.why, "127.0.0.1:1 ") == heard.why && strstr(heard.why, "refused") != NULL);
    CHECK(heard.lines.count == 1 && heard.lines.code == ETCD_OK);

    OK(etcd_config_set(config, "endpoints", endpoints, &error));
    OK(etcd_config_set(config, "command-timeout", "10s", &error));
    OK(etcd_open_config(config, &client, &error));
    OK(etcd_put(client, "hooks", "1", &error));
    CHECK(heard.up.count == 1);
    etcd_close(&client);
    etcd_config_free(&config);
}

static void on_done(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    CHECK((result != NULL) == (error->code == ETCD_OK));
    record_result(ctx, error->code);
}

static void max_requests(void)
{
    static const char *const few[] = {
        "endpoints", "127.0.0.1:1", "max-requests", "2", "command-timeout", "300ms", NULL};
    struct etcd_client *client = open_with(few);
    struct etcd_op op = etcd_op_get(etcd_str("x"));
    struct etcd_error error;
    struct reported reported = {0};
    struct reported refused = {0};
    etcd_do_async(client, &op, on_done, &reported);
    etcd_do_async(client, &op, on_done, &reported);
    etcd_do_async(client, &op, on_done, &refused);
    IS(etcd_do(client, &op, NULL, &error), ETCD_RESOURCE_EXHAUSTED);
    CHECK(refused.count == 1 && refused.code == ETCD_RESOURCE_EXHAUSTED && reported.count == 0);
    await_count(&reported, 2);
    CHECK(reported.code == ETCD_DEADLINE_EXCEEDED);
    IS(etcd_do(client, &op, NULL, &error), ETCD_DEADLINE_EXCEEDED);
    etcd_close(&client);
}

/* ---- requests and results ---------------------------------------------------------------- */

static size_t count_of(struct etcd_client *client, const struct etcd_filter *filter)
{
    struct etcd_op op = etcd_op_get(etcd_str("filter/"));
    struct etcd_result *result = NULL;
    struct etcd_error error;
    op.flags = ETCD_PREFIX | ETCD_FILTERED;
    op.filter = filter;
    OK(etcd_do(client, &op, &result, &error));
    size_t count = result->kv_count;
    etcd_result_free(&result);
    return count;
}

static void filters(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_error error;
    struct etcd_filter filter = {.size = sizeof(filter)};
    int64_t revisions[4];
    for (int i = 0; i < 4; i++) { /* the last one changes the first key */
        char key[16];
        struct etcd_result *result = NULL;
        snprintf(key, sizeof(key), "filter/%d", i % 3);
        struct etcd_op op = etcd_op_put(etcd_str(key), etcd_str("x"));
        OK(etcd_do(client, &op, &result, &error));
        revisions[i] = result->revision;
        etcd_result_free(&result);
    }
    CHECK(count_of(client, &filter) == 3);
    filter.min_mod_revision = revisions[2];
    CHECK(count_of(client, &filter) == 2);
    filter.max_mod_revision = revisions[2];
    CHECK(count_of(client, &filter) == 1);
    filter = (struct etcd_filter){.size = sizeof(filter), .min_create_revision = revisions[1]};
    CHECK(count_of(client, &filter) == 2);
    filter.max_create_revision = revisions[1];
    CHECK(count_of(client, &filter) == 1);
    /* An op that was something else before: what it still has of that is not looked at. */
    struct etcd_txn *txn = etcd_txn_new();
    struct etcd_op op = etcd_op_txn(txn);
    op.kind = ETCD_GET;
    op.key = etcd_str("filter/0");
    OK(etcd_do(client, &op, NULL, &error));
    etcd_txn_free(&txn);
    etcd_close(&client);
}

struct kept {
    struct reported reported;
    struct etcd_result *result;
    const struct etcd_watch_response *response;
};

static void keep_result(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    struct kept *kept = ctx;
    kept->result = etcd_result_keep(result);
    record_result(&kept->reported, error->code);
}

static void keep_response(void *ctx, struct etcd_watch *watch,
                          const struct etcd_watch_response *response,
                          const struct etcd_error *error, int64_t compact_revision)
{
    struct kept *kept = ctx;
    (void)watch;
    (void)compact_revision;
    if (response != NULL && response->event_count > 0 && kept->response == NULL) {
        kept->response = etcd_watch_response_keep(response);
        record_result(&kept->reported, error->code);
    }
}

static void results_are_kept(void)
{
    struct etcd_client *client = open_with(NULL);
    struct etcd_watch_options options = {.key = etcd_str("kept"), .flags = ETCD_WATCH_CREATED};
    const struct etcd_watch_response *response = NULL;
    struct etcd_error error;
    struct kept kept = {.result = NULL};
    struct etcd_watch *first = etcd_watch_open(client, &options, keep_response, &kept);
    struct etcd_watch *second = etcd_watch_open(client, &options, NULL, NULL);
    OK(etcd_watch_next(second, 10000, &response, NULL, &error));
    const struct etcd_watch_response *created = etcd_watch_response_keep(response);
    OK(etcd_put(client, "kept", "value", &error));
    OK(etcd_watch_next(second, 10000, &response, NULL, &error));
    struct etcd_op op = etcd_op_get(etcd_str("kept"));
    etcd_do_async(client, &op, keep_result, &kept);
    await_count(&kept.reported, 1);
    usleep(100000);
    etcd_watch_close(&first);
    etcd_watch_close(&second);
    etcd_close(&client);
    CHECK(created->is_created);
    etcd_watch_response_free(&created);
    CHECK(kept.result != NULL && is(kept.result->kvs[0].value, "value"));
    etcd_result_free(&kept.result);
    if (kept.response != NULL) { /* the first watch may have been made after the put */
        CHECK(is(kept.response->events[0].kv.value, "value"));
    }
    etcd_watch_response_free(&kept.response);
    CHECK(kept.response == NULL);
}

/* ---- limits ------------------------------------------------------------------------------ */

static void timeouts(void)
{
    static const char *const nowhere[] = {"endpoints", "127.0.0.1:1", "command-timeout", "0", NULL};
    struct etcd_client *client = open_with(nowhere);
    struct etcd_limits limits = etcd_limit(50, NULL);
    struct etcd_op op = etcd_op_get(etcd_str("x"));
    struct etcd_session *session = NULL;
    struct etcd_result *result = NULL;
    struct etcd_error error;
    struct reported reported = {0};
    IS(etcd_do_with(client, &op, &limits, NULL, &error), ETCD_DEADLINE_EXCEEDED);
    IS(etcd_session_open_with(client, 10, NULL, NULL, &limits, &session, &error),
       ETCD_DEADLINE_EXCEEDED);
    IS(etcd_leader_with(client, etcd_str("x"), &limits, &result, &error), ETCD_DEADLINE_EXCEEDED);
    IS(etcd_snapshot(client, etcd_str(""), STDOUT_FILENO, &limits, &error), ETCD_DEADLINE_EXCEEDED);
    op = etcd_op_lease(ETCD_LEASE_RENEW, 1);
    IS(etcd_do_with(client, &op, &limits, NULL, &error), ETCD_DEADLINE_EXCEEDED);
    etcd_do_async_with(client, &op, &limits, on_done, &reported);
    await_count(&reported, 1);
    CHECK(reported.code == ETCD_DEADLINE_EXCEEDED);
    etcd_close(&client);
}

/* Waits in one thread; another one cancels it. */
struct waiter {
    pthread_t id;
    struct etcd_client *client;
    struct etcd_session *session; /* another one has the lock "held" */
    struct etcd_watch *watch;
    struct etcd_limits limits;
    int (*wait)(struct waiter *waiter, struct etcd_error *error);
};

static int wait_for_response(struct waiter *waiter, struct etcd_error *error)
{
    struct etcd_op op = etcd_op_get(etcd_str("x"));
    return etcd_do_with(waiter->client, &op, &waiter->limits, NULL, error);
}

static int wait_for_session(struct waiter *waiter, struct etcd_error *error)
{
    struct etcd_session *session = NULL;
    return etcd_session_open_with(waiter->client, 10, NULL, NULL, &waiter->limits, &session, error);
}

static int stm_body(struct etcd_stm *stm, void *ctx)
{
    (void)ctx;
    (void)etcd_stm_get(stm, etcd_str("x"));
    return ETCD_OK;
}

static int wait_for_stm(struct waiter *waiter, struct etcd_error *error)
{
    return etcd_stm_with(waiter->client, ETCD_SERIALIZABLE_SNAPSHOT, stm_body, NULL,
                         &waiter->limits, NULL, error);
}

static int wait_for_lock(struct waiter *waiter, struct etcd_error *error)
{
    struct etcd_claim *claim = NULL;
    return etcd_claim_with(waiter->session, ETCD_CLAIM_LOCK, etcd_str("held"), etcd_str(""),
                           &waiter->limits, &claim, error);
}

static int wait_for_event(struct waiter *waiter, struct etcd_error *error)
{
    const struct etcd_watch_response *response = NULL;
    return etcd_watch_next(waiter->watch, 0, &response, NULL, error);
}

static void *wait_until_canceled(void *arg)
{
    struct waiter *waiter = arg;
    struct etcd_error error;
    IS(waiter->wait(waiter, &error), ETCD_CANCELED);
    return NULL;
}

static void is_canceled(struct waiter *waiter, int (*wait)(struct waiter *, struct etcd_error *))
{
    struct etcd_error error;
    waiter->wait = wait;
    waiter->limits = etcd_limit(0, etcd_canceler_new(waiter->client));
    CHECK(pthread_create(&waiter->id, NULL, wait_until_canceled, waiter) == 0);
    usleep(50000);
    if (wait == wait_for_event) {
        etcd_watch_cancel(waiter->watch);
    } else {
        etcd_cancel(waiter->limits.canceler);
        IS(wait(waiter, &error), ETCD_CANCELED); /* and whatever comes later */
    }
    pthread_join(waiter->id, NULL);
    etcd_canceler_free(&waiter->limits.canceler);
}

static void whoever_waits_is_canceled(void)
{
    static const char *const nowhere[] = {"endpoints", "127.0.0.1:1", "command-timeout", "0", NULL};
    struct waiter waiter = {.client = open_with(nowhere)};
    struct etcd_error error;
    is_canceled(&waiter, wait_for_response);
    is_canceled(&waiter, wait_for_session);
    is_canceled(&waiter, wait_for_stm);
    etcd_close(&waiter.client);

    struct etcd_session *holder = NULL;
    struct etcd_claim *claim = NULL;
    struct etcd_watch_options options = {.key = etcd_str("quiet")};
    waiter.client = open_with(NULL);
    OK(etcd_session_open(waiter.client, 10, NULL, NULL, &holder, &error));
    OK(etcd_session_open(waiter.client, 10, NULL, NULL, &waiter.session, &error));
    OK(etcd_lock(holder, etcd_str("held"), 0, &claim, &error));
    is_canceled(&waiter, wait_for_lock);
    struct etcd_op op = etcd_op_get(etcd_str("held/"));
    struct etcd_result *result = NULL;
    op.flags = ETCD_PREFIX;
    OK(etcd_do(waiter.client, &op, &result, &error));
    CHECK(result->kv_count == 1); /* the one that gave up has left nothing */
    etcd_result_free(&result);
    OK(etcd_release(&claim, &error));
    waiter.watch = etcd_watch_open(waiter.client, &options, NULL, NULL);
    is_canceled(&waiter, wait_for_event);
    const struct etcd_watch_response *response = NULL;
    IS(etcd_watch_next(waiter.watch, 0, &response, NULL, &error), ETCD_CANCELED);
    etcd_watch_close(&waiter.watch);
    etcd_session_close(&holder);
    etcd_session_close(&waiter.session);
    etcd_close(&waiter.client);
}

/* ---- forms that call back ---------------------------------------------------------------- */

/* An election from beginning to end, each step started by the callback of the one before. */
struct story {
    struct reported reported;
    struct etcd_client *client;
    struct etcd_session *session;
    struct etcd_claim *claim;
    struct etcd_claim *lock;
};

static void story_unlocked(void *ctx, const struct etcd_error *error)
{
    struct story *story = ctx;
    etcd_session_close(&story->session);
    record_result(&story->reported, error->code);
}

static void story_resigned(void *ctx, const struct etcd_error *error)
{
    struct story *story = ctx;
    CHECK(error->code == ETCD_OK);
    etcd_release_async(&story->lock, NULL, story_unlocked, story);
}

static void story_leader(void *ctx, const struct etcd_error *error,
                         const struct etcd_result *result)
{
    struct story *story = ctx;
    CHECK(error->code == ETCD_OK && is(result->kvs[0].value, "two"));
    etcd_release_async(&story->claim, NULL, story_resigned, story);
    CHECK(story->claim == NULL);
}

static void story_proclaimed(void *ctx, const struct etcd_error *error)
{
    struct story *story = ctx;
    CHECK(error->code == ETCD_OK);
    etcd_leader_async(story->client, etcd_str("story"), NULL, story_leader, story);
}

static void story_leads(void *ctx, struct etcd_claim *claim, const struct etcd_error *error)
{
    struct story *story = ctx;
    CHECK(error->code == ETCD_OK);
    story->claim = claim;
    etcd_proclaim_async(claim, etcd_str("two"), NULL, story_proclaimed, story);
}

static void story_locked(void *ctx, struct etcd_claim *claim, const struct etcd_error *error)
{
    struct story *story = ctx;
    CHECK(error->code == ETCD_OK);
    story->lock = claim;
    etcd_campaign_async(story->session, etcd_str("story"), etcd_str("one"), 0, story_leads, story);
}

static void story_opened(void *ctx, struct etcd_session *session, const struct etcd_error *error)
{
    struct story *story = ctx;
    CHECK(error->code == ETCD_OK && etcd_session_lease(session) != 0);
    story->session = session;
    etcd_try_lock_async(session, etcd_str("story-lock"), story_locked, story);
}

static void nobody_leads(void *ctx, const struct etcd_error *error,
                         const struct etcd_result *result)
{
    CHECK(result == NULL);
    record_result(ctx, error->code);
}

static void no_session(void *ctx, struct etcd_session *session, const struct etcd_error *error)
{
    CHECK(session == NULL);
    record_result(ctx, error->code);
}

static void everything_calls_back(void)
{
    struct story story = {.client = open_with(NULL)};
    struct reported reported = {0};
    etcd_leader_async(story.client, etcd_str("story"), NULL, nobody_leads, &reported);
    await_count(&reported, 1);
    CHECK(reported.code == ETCD_NO_LEADER);
    etcd_session_open_async(story.client, 10, NULL, NULL, story_opened, &story);
    await_count(&story.reported, 1);
    CHECK(story.reported.code == ETCD_OK);
    /* Canceled before it begins. */
    struct etcd_limits limits = etcd_limit(0, etcd_canceler_new(story.client));
    etcd_cancel(limits.canceler);
    etcd_session_open_async(story.client, 10, NULL, &limits, no_session, &reported);
    await_count(&reported, 2);
    CHECK(reported.code == ETCD_CANCELED);
    etcd_canceler_free(&limits.canceler);
    etcd_close(&story.client);
}

/* ---- transactional memory that calls back -------------------------------------------------- */

struct transfers {
    struct reported reported;
    atomic_int runs;
};

static int64_t number(struct etcd_slice text)
{
    char copy[32];
    snprintf(copy, sizeof(copy), "%.*s", (int)text.len, (const char *)text.data);
    return strtoll(copy, NULL, 10);
}

static void put_number(struct etcd_stm *stm, const char *key, int64_t value)
{
    char text[32];
    snprintf(text, sizeof(text), "%lld", (long long)value);
    etcd_stm_put(stm, etcd_str(key), etcd_str(text), 0);
}

static int move_one(struct etcd_stm *stm, void *ctx)
{
    struct transfers *transfers = ctx;
    struct etcd_slice from = etcd_stm_get(stm, etcd_str("stm/from"));
    struct etcd_slice to = etcd_stm_get(stm, etcd_str("stm/to"));
    transfers->runs++;
    if (from.data == NULL || to.data == NULL) {
        return ETCD_UNKNOWN; /* forgotten */
    }
    put_number(stm, "stm/from", number(from) - 1);
    put_number(stm, "stm/to", number(to) + 1);
    return ETCD_OK;
}

static int give_up(struct etcd_stm *stm, void *ctx)
{
    (void)ctx;
    CHECK(etcd_stm_get(stm, etcd_str("stm/none")).len == 0);
    etcd_stm_put(stm, etcd_str("stm/none"), etcd_str("x"), 0);
    return ETCD_ABORTED;
}

static void expect(struct etcd_client *client, const char *key, const char *value)
{
    struct etcd_result *result = NULL;
    struct etcd_error error;
    OK(etcd_get(client, key, &result, &error));
    CHECK(result->kv_count == (value != NULL));
    CHECK(value == NULL || is(result->kvs[0].value, value));
    etcd_result_free(&result);
}

static void stm_calls_back(void)
{
    static const enum etcd_isolation checked[] = {
        ETCD_SERIALIZABLE_SNAPSHOT, ETCD_ISOLATION_SERIALIZABLE, ETCD_REPEATABLE_READS};
    struct etcd_client *client = open_with(NULL);
    struct etcd_error error;
    for (size_t i = 0; i < 3; i++) {
        struct transfers transfers = {.runs = 0};
        OK(etcd_put(client, "stm/from", "20", &error));
        OK(etcd_put(client, "stm/to", "0", &error));
        for (int j = 0; j < 20; j++) { /* at once, so that they get into each other's way */
            etcd_stm_async(client, checked[i], move_one, NULL, on_done, &transfers);
        }
        await_count(&transfers.reported, 20);
        CHECK(transfers.reported.code == ETCD_OK && transfers.runs >= 40);
        expect(client, "stm/from", "0");
        expect(client, "stm/to", "20");
    }
    struct reported reported = {0};
    etcd_stm_async(client, ETCD_READ_COMMITTED, give_up, NULL, on_done, &reported);
    await_count(&reported, 1);
    CHECK(reported.code == ETCD_ABORTED);
    expect(client, "stm/none", NULL);
    etcd_close(&client);
}

int main(int argc, char **argv)
{
    static const struct test tests[] = {
        TEST(settings),
        TEST(null_is_refused),
        TEST(hooks),
        TEST(max_requests),
        TEST(filters),
        TEST(timeouts),
        TEST(whoever_waits_is_canceled),
        TEST(results_are_kept),
        TEST(everything_calls_back),
        TEST(stm_calls_back),
    };
    return run_tests(argc, argv, tests, sizeof(tests) / sizeof(tests[0]));
}
