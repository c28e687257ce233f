/* Tests libetcdclient's guarantees while servers pause, restart, drain connections or do not exist. Prints TAP.
 *
 * Usage: etcdclient_outage ENDPOINT[,ENDPOINT...] NAME. The caller controls the server: the program prints "> pause"
 * (or resume, kill, start), and reads a line once the caller has done that. */
#include "etcdclient.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static const char *endpoint;

#define CHECK(condition)                                                                           \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            printf("# %s:%d: %s\n", __FILE__, __LINE__, #condition);                               \
            exit(1);                                                                               \
        }                                                                                          \
    } while (0)

#define IS(call, expected)                                                                         \
    do {                                                                                           \
        int code_ = (call);                                                                        \
        if (code_ != (expected)) {                                                                 \
            printf("# %s:%d: %s: %d %s\n", __FILE__, __LINE__, #call, code_, error.text);          \
            exit(1);                                                                               \
        }                                                                                          \
    } while (0)
#define OK(call) IS(call, ETCD_OK)

static void control_server(const char *what)
{
    char line[64];
    printf("> %s\n", what);
    CHECK(fgets(line, sizeof(line), stdin) != NULL);
}

static double seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

#define MEMBERS_MAX 3

static struct etcd_client *open_to(const char *where, uint32_t timeout_ms)
{
    char list[256];
    char *rest = list;
    const char *endpoints[MEMBERS_MAX];
    struct etcd_options options = {.endpoints = endpoints, .timeout_ms = timeout_ms};
    struct etcd_client *client = NULL;
    struct etcd_error error;
    CHECK(snprintf(list, sizeof(list), "%s", where) < (int)sizeof(list));
    while (rest != NULL && options.endpoint_count < MEMBERS_MAX) {
        endpoints[options.endpoint_count++] = strsep(&rest, ",");
    }
    OK(etcd_open(&options, &client, &error));
    return client;
}

/* The results that callbacks have reported. */
struct reported {
    atomic_int count;
    atomic_int code;
    struct etcd_session *closes; /* the callback closes this one */
};

static void await_count(struct reported *reported, int count, double limit_s)
{
    double end = seconds() + limit_s;
    while (reported->count < count) {
        CHECK(seconds() < end);
        usleep(1000);
    }
}

static void on_claim(void *ctx, struct etcd_claim *claim, const struct etcd_error *error)
{
    struct reported *reported = ctx;
    CHECK((claim != NULL) == (error->code == ETCD_OK));
    etcd_release(&claim, NULL);
    reported->code = error->code;
    etcd_session_close(&reported->closes);
    reported->count++; /* the last access: it may be freed now */
}

/* ---- locks through an outage ------------------------------------------------------------- */

struct two {
    struct etcd_client *client;  /* has a short timeout, for calls that must fail */
    struct etcd_client *patient; /* owns the second session */
    struct etcd_session *first;  /* with leases that outlast the test */
    struct etcd_session *second;
};

static void two_open(struct two *two)
{
    struct etcd_error error;
    two->client = open_to(endpoint, 1000);
    two->patient = open_to(endpoint, 60000);
    two->first = NULL;
    two->second = NULL;
    struct etcd_limits limits = {.timeout_ms = 60000};
    OK(etcd_session_open_with(two->client, 300, NULL, NULL, &limits, &two->first, &error));
    OK(etcd_session_open(two->patient, 300, NULL, NULL, &two->second, &error));
}

static void two_close(struct two *two)
{
    etcd_session_close(&two->first);
    etcd_session_close(&two->second);
    etcd_close(&two->client);
    etcd_close(&two->patient);
}

/* The other session gets the name soon, though the first one's lease lives on. */
static void check_is_free(struct two *two, const char *name)
{
    struct etcd_claim *claim = NULL;
    struct etcd_error error;
    OK(etcd_lock(two->second, etcd_str(name), 60000, &claim, &error));
    OK(etcd_release(&claim, &error));
    CHECK(!etcd_session_is_lost(two->first));
}

static void giving_up_while_the_server_pauses(void)
{
    struct two two;
    struct etcd_claim *claim = NULL;
    struct etcd_error error;
    two_open(&two);
    control_server("pause");
    double before = seconds();
    IS(etcd_lock(two.first, etcd_str("a"), 300, &claim, &error), ETCD_DEADLINE_EXCEEDED);
    IS(etcd_campaign(two.first, etcd_str("b"), etcd_str("x"), 300, &claim, &error),
       ETCD_DEADLINE_EXCEEDED);
    IS(etcd_try_lock(two.first, etcd_str("c"), &claim, &error), ETCD_DEADLINE_EXCEEDED);
    CHECK(seconds() - before < 30);
    control_server("resume");
    check_is_free(&two, "a");
    check_is_free(&two, "b");
    check_is_free(&two, "c");
    two_close(&two);
}

static void releasing(const char *down, const char *up)
{
    struct two two;
    struct etcd_claim *lock = NULL;
    struct etcd_claim *leadership = NULL;
    struct etcd_error error;
    two_open(&two);
    OK(etcd_lock(two.first, etcd_str("d"), 0, &lock, &error));
    OK(etcd_campaign(two.first, etcd_str("e"), etcd_str("x"), 0, &leadership, &error));
    control_server(down);
    IS(etcd_release(&lock, &error), ETCD_DEADLINE_EXCEEDED);
    IS(etcd_release(&leadership, &error), ETCD_DEADLINE_EXCEEDED);
    CHECK(lock == NULL);
    control_server(up);
    check_is_free(&two, "d");
    check_is_free(&two, "e");
    two_close(&two);
}

static void releasing_while_the_server_pauses(void)
{
    releasing("pause", "resume");
}

static void releasing_while_the_server_restarts(void)
{
    releasing("kill", "start");
}

/* The deletion of the old key must not take the new one away. */
static void the_same_session_locks_again_after_an_outage(void)
{
    struct two two;
    struct etcd_claim *claim = NULL;
    struct etcd_claim *other = NULL;
    struct etcd_error error;
    two_open(&two);
    OK(etcd_lock(two.first, etcd_str("f"), 0, &claim, &error));
    control_server("pause");
    IS(etcd_release(&claim, &error), ETCD_DEADLINE_EXCEEDED);
    struct reported reported = {0};
    etcd_lock_async(two.first, etcd_str("g"), 200, on_claim, &reported);
    await_count(&reported, 1, 60);
    CHECK(reported.code == ETCD_DEADLINE_EXCEEDED);
    control_server("resume");
    OK(etcd_lock(two.first, etcd_str("f"), 60000, &claim, &error));
    usleep(1500000);
    IS(etcd_try_lock(two.second, etcd_str("f"), &other, &error), ETCD_LOCKED);
    OK(etcd_release(&claim, &error));
    check_is_free(&two, "f");
    check_is_free(&two, "g");
    two_close(&two);
}

static void a_waiting_claim_ends_with_its_lease(void)
{
    static const char *const names[] = {"h", "i"};
    struct two two;
    struct etcd_claim *held[2] = {NULL};
    struct etcd_error error;
    struct reported reported = {0};
    two_open(&two);
    OK(etcd_lock(two.first, etcd_str(names[0]), 0, &held[0], &error));
    OK(etcd_campaign(two.first, etcd_str(names[1]), etcd_str("x"), 0, &held[1], &error));
    etcd_lock_async(two.second, etcd_str(names[0]), 0, on_claim, &reported);
    etcd_campaign_async(two.second, etcd_str(names[1]), etcd_str("y"), 0, on_claim, &reported);
    usleep(300000);
    CHECK(reported.count == 0);
    struct etcd_op op = etcd_op_get(etcd_bytes(NULL, 0));
    op.kind = ETCD_LEASE_REVOKE;
    op.lease = etcd_session_lease(two.second);
    OK(etcd_do(two.patient, &op, NULL, &error));
    await_count(&reported, 2, 60);
    CHECK(reported.code == ETCD_SESSION_LOST);
    OK(etcd_release(&held[0], &error));
    OK(etcd_release(&held[1], &error));
    two_close(&two);
}

/* ---- sessions ---------------------------------------------------------------------------- */

static void closing_a_session_ends_its_pending_claims(void)
{
    struct two two;
    struct etcd_claim *held = NULL;
    struct etcd_error error;
    two_open(&two);
    OK(etcd_lock(two.first, etcd_str("j"), 0, &held, &error));
    struct reported *reported = calloc(1, sizeof(*reported));
    etcd_lock_async(two.second, etcd_str("j"), 0, on_claim, reported);
    usleep(200000);
    etcd_session_close(&two.second);
    CHECK(reported->count == 1 && reported->code == ETCD_CLOSED);
    free(reported); /* a callback that still came would write here */

    /* From a callback: of the two that wait, and one that has not started yet. */
    OK(etcd_session_open(two.patient, 300, NULL, NULL, &two.second, &error));
    struct reported closer = {.closes = two.second};
    reported = calloc(1, sizeof(*reported));
    etcd_lock_async(two.second, etcd_str("j"), 0, on_claim, reported);
    etcd_lock_async(two.second, etcd_str("k"), 0, on_claim, &closer);
    etcd_lock_async(two.second, etcd_str("j"), 0, on_claim, reported);
    await_count(&closer, 1, 60);
    await_count(reported, 2, 60);
    CHECK(reported->code == ETCD_CLOSED);
    usleep(100000); /* the callbacks have returned */
    free(reported);
    two.second = NULL;
    OK(etcd_release(&held, &error));
    usleep(300000);
    two_close(&two);
}

/* Everything before the present is compacted while it is away from the server. */
static void an_idle_watch_survives_a_compaction(void)
{
    struct etcd_config *config = etcd_config_new();
    struct etcd_client *client = NULL;
    struct etcd_watch_options options = {.key = etcd_str("idle"), .flags = ETCD_WATCH_CREATED};
    const struct etcd_watch_response *response = NULL;
    struct etcd_result *result = NULL;
    struct etcd_error error;
    OK(etcd_config_set(config, "endpoints", endpoint, &error));
    OK(etcd_config_set(config, "watch-progress-time", "50ms", &error));
    OK(etcd_config_set(config, "command-timeout", "10s", &error));
    OK(etcd_open_config(config, &client, &error));
    etcd_config_free(&config);
    struct etcd_watch *watch = etcd_watch_open(client, &options, NULL, NULL);
    OK(etcd_watch_next(watch, 60000, &response, NULL, &error));
    struct etcd_op op = etcd_op_put(etcd_str("busy"), etcd_str("x"));
    for (int i = 0; i < 10; i++) {
        etcd_result_free(&result);
        OK(etcd_do(client, &op, &result, &error));
    }
    usleep(1000000); /* several requests and their responses */
    op = etcd_op_get(etcd_bytes(NULL, 0));
    op.kind = ETCD_COMPACT;
    op.revision = result->revision;
    OK(etcd_do(client, &op, NULL, &error));
    etcd_result_free(&result);
    control_server("kill");
    control_server("start");
    OK(etcd_put(client, "idle", "1", &error));
    OK(etcd_watch_next(watch, 60000, &response, NULL, &error));
    CHECK(response->event_count == 1); /* and no word of the progress in between */
    etcd_watch_close(&watch);
    etcd_close(&client);
}

static void timeouts_hold_without_a_server(void)
{
    struct etcd_client *client = open_to("127.0.0.1:1", 300);
    struct etcd_session *session = NULL;
    struct etcd_error error;
    double before = seconds();
    IS(etcd_session_open(client, 10, NULL, NULL, &session, &error), ETCD_DEADLINE_EXCEEDED);
    CHECK(seconds() - before < 30);
    CHECK(session == NULL);
    CHECK(strstr(error.text, "127.0.0.1:1: connect: connection refused") != NULL);
    etcd_close(&client);

    static const char *const bad[] = {"127.0.0.1:abc"};
    struct etcd_options options = {.endpoints = bad, .endpoint_count = 1};
    IS(etcd_open(&options, &client, &error), ETCD_INVALID_ARGUMENT);
    CHECK(strstr(error.text, "invalid port \"abc\"") != NULL);
}

/* A lease that was granted after its session had been given up is revoked. */
static void a_session_that_was_given_up_leaves_no_lease(void)
{
    struct etcd_client *client = open_to(endpoint, 1000);
    struct etcd_session *session = NULL;
    struct etcd_error error;
    OK(etcd_put(client, "before", "1", &error)); /* it is connected */
    control_server("pause");
    IS(etcd_session_open(client, 300, NULL, NULL, &session, &error), ETCD_DEADLINE_EXCEEDED);
    control_server("resume");
    control_server("no lease");
    etcd_close(&client);
}

/* ---- processes --------------------------------------------------------------------------- */

static void on_done(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    struct reported *reported = ctx;
    CHECK(result == NULL);
    reported->code = error->code;
    reported->count++;
}

static void on_watch(void *ctx, struct etcd_watch *watch,
                     const struct etcd_watch_response *response, const struct etcd_error *error,
                     int64_t compact_revision)
{
    (void)watch;
    (void)compact_revision;
    if (response == NULL) {
        on_done(ctx, error, NULL);
    }
}

static void on_keep(void *ctx, int64_t ttl_s, const struct etcd_error *error)
{
    if (ttl_s == 0) {
        on_done(ctx, error, NULL);
    }
}

struct before_fork {
    struct two two;
    struct etcd_claim *claim;
    struct etcd_watch *watch;
    struct etcd_keep_alive *keep;
};

static void use_in_child(struct before_fork *old)
{
    struct etcd_client *client = old->two.client;
    struct etcd_error error;
    struct reported reported = {0};
    const struct etcd_watch_response *response = NULL;
    struct etcd_watch_options options = {.key = etcd_str("l")};
    struct etcd_claim *claim = NULL;
    struct etcd_session *session = NULL;
    struct etcd_op op = etcd_op_get(etcd_str("l"));
    IS(etcd_put(client, "l", "child", &error), ETCD_CLOSED);
    CHECK(strstr(error.text, "fork") != NULL);
    etcd_do_async(client, &op, on_done, &reported);
    etcd_do_async(client, &op, NULL, NULL);
    struct etcd_watch *watch = etcd_watch_open(client, &options, on_watch, &reported);
    struct etcd_keep_alive *keep =
        etcd_keep_alive_open(client, etcd_session_lease(old->two.first), on_keep, &reported);
    etcd_lock_async(old->two.first, etcd_str("l"), 0, on_claim, &reported);
    CHECK(reported.count == 4 && reported.code == ETCD_CLOSED);
    etcd_watch_close(&watch);
    etcd_keep_alive_close(&keep);
    watch = etcd_watch_open(client, &options, NULL, NULL);
    IS(etcd_watch_next(watch, 0, &response, NULL, &error), ETCD_CLOSED);
    etcd_watch_progress(watch);
    etcd_watch_close(&watch);
    IS(etcd_watch_next(old->watch, 0, &response, NULL, &error), ETCD_CLOSED);
    IS(etcd_session_open(client, 10, NULL, NULL, &session, &error), ETCD_CLOSED);
    IS(etcd_lock(old->two.first, etcd_str("l"), 0, &claim, &error), ETCD_CLOSED);
    IS(etcd_try_lock(old->two.first, etcd_str("l"), &claim, &error), ETCD_CLOSED);
    IS(etcd_release(&old->claim, &error), ETCD_CLOSED);
    CHECK(etcd_session_is_lost(old->two.first));
    etcd_watch_close(&old->watch);
    etcd_keep_alive_close(&old->keep);
    two_close(&old->two);
#ifndef __SANITIZE_THREAD__ /* it knows no threads of a forked child */
    client = open_to(endpoint, 60000);
    OK(etcd_put(client, "l", "new", &error));
    etcd_close(&client);
#endif
}

static void a_forked_child_is_told_and_the_parent_goes_on(void)
{
    struct before_fork old = {.claim = NULL};
    struct etcd_error error;
    struct etcd_watch_options options = {.key = etcd_str("l")};
    const struct etcd_watch_response *response = NULL;
    two_open(&old.two);
    OK(etcd_lock(old.two.first, etcd_str("m"), 0, &old.claim, &error));
    old.keep = etcd_keep_alive_open(old.two.client, etcd_session_lease(old.two.first), NULL, NULL);
    options.flags = ETCD_WATCH_CREATED;
    old.watch = etcd_watch_open(old.two.client, &options, NULL, NULL);
    OK(etcd_watch_next(old.watch, 60000, &response, NULL, &error));
    fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        alarm(20);
        use_in_child(&old);
        fflush(stdout);
        _exit(0);
    }
    int status = -1;
    CHECK(waitpid(child, &status, 0) == child);
    CHECK(status == 0);
    OK(etcd_put(old.two.patient, "l", "parent", &error));
    OK(etcd_watch_next(old.watch, 60000, &response, NULL, &error));
    CHECK(response->event_count >= 1);
    struct etcd_claim *other = NULL;
    IS(etcd_try_lock(old.two.second, etcd_str("m"), &other, &error), ETCD_LOCKED);
    etcd_watch_close(&old.watch);
    etcd_keep_alive_close(&old.keep);
    OK(etcd_release(&old.claim, &error));
    two_close(&old.two);
}

/* For ThreadSanitizer: callbacks run while another thread closes what calls back. */
static void what_calls_back_is_closed_at_any_time(void)
{
    struct etcd_client *client = open_to(endpoint, 60000);
    struct etcd_watch_options options = {.key = etcd_str("q")};
    struct etcd_op op = etcd_op_put(etcd_str("q"), etcd_str("x"));
    struct reported reported = {0};
    struct etcd_error error;
    struct etcd_result *lease = NULL;
    struct etcd_op grant = etcd_op_lease_grant(60);
    OK(etcd_do(client, &grant, &lease, &error));
    for (int i = 0; i < 50; i++) {
        struct etcd_watch *watch = etcd_watch_open(client, &options, on_watch, &reported);
        struct etcd_keep_alive *keep =
            etcd_keep_alive_open(client, lease->lease, on_keep, &reported);
        for (int j = 0; j < 5; j++) {
            etcd_do_async(client, &op, NULL, NULL);
        }
        usleep((useconds_t)(i % 5) * 1000);
        etcd_watch_close(&watch);
        etcd_keep_alive_close(&keep);
    }
    CHECK(reported.count == 0);
    etcd_result_free(&lease);
    etcd_close(&client);
}

static void an_async_request_needs_no_callback(void)
{
    struct etcd_client *client = open_to(endpoint, 60000);
    struct etcd_result *result = NULL;
    struct etcd_error error;
    struct etcd_op op = etcd_op_put(etcd_str("n"), etcd_str("1"));
    etcd_do_async(client, &op, NULL, NULL);
    for (size_t count = 0; count == 0;) {
        OK(etcd_get(client, "n", &result, &error));
        count = result->kv_count;
        etcd_result_free(&result);
    }
    etcd_close(&client);
}

static bool is_socket(int fd)
{
    struct stat info;
    CHECK(fstat(fd, &info) == 0);
    return S_ISSOCK(info.st_mode);
}

static void closed_standard_descriptors_stay_free_of_sockets(void)
{
    struct etcd_error error;
    fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
        close(STDIN_FILENO);
        close(STDERR_FILENO);
        struct etcd_client *client = open_to(endpoint, 60000);
        OK(etcd_put(client, "o", "1", &error));
        CHECK(!is_socket(STDIN_FILENO) && !is_socket(STDERR_FILENO));
        close(STDIN_FILENO); /* and later: the next connection keeps off it as well */
        struct etcd_client *second = open_to(endpoint, 60000);
        close(STDIN_FILENO);
        OK(etcd_put(second, "o", "2", &error));
        struct stat info;
        CHECK(fstat(STDIN_FILENO, &info) != 0 || !S_ISSOCK(info.st_mode));
        etcd_close(&second);
        etcd_close(&client);
        fflush(stdout);
        _exit(0);
    }
    int status = -1;
    CHECK(waitpid(child, &status, 0) == child);
    CHECK(status == 0);
}

/* ---- connections that drain --------------------------------------------------------------- */

#define PUTS 500
#define IN_FLIGHT 25

static void on_put(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    struct reported *reported = ctx;
    (void)result;
    if (error->code != ETCD_OK) {
        printf("# put: %d %s\n", error->code, error->text);
        exit(1);
    }
    reported->count++;
}

/* The server, or a proxy before it, sends GOAWAY again and again. */
static void nothing_is_lost_when_connections_drain(void)
{
    struct etcd_client *client = open_to(endpoint, 60000);
    struct etcd_watch_options options = {.key = etcd_str("p"), .flags = ETCD_WATCH_CREATED};
    const struct etcd_watch_response *response = NULL;
    struct etcd_session *session = NULL;
    struct etcd_error error;
    struct reported reported = {0};
    OK(etcd_session_open(client, 3, NULL, NULL, &session, &error));
    struct etcd_watch *watch = etcd_watch_open(client, &options, NULL, NULL);
    OK(etcd_watch_next(watch, 60000, &response, NULL, &error));
    double before = seconds();
    for (int i = 0; i < PUTS; i++) {
        struct etcd_op op = etcd_op_put(etcd_str("p"), etcd_str("x"));
        await_count(&reported, i - IN_FLIGHT, 60);
        etcd_do_async(client, &op, on_put, &reported);
    }
    await_count(&reported, PUTS, 60);
    int64_t version = 0;
    while (version < PUTS) {
        OK(etcd_watch_next(watch, 60000, &response, NULL, &error));
        for (size_t i = 0; i < response->event_count; i++) {
            CHECK(response->events[i].kv.version == ++version);
        }
    }
    printf("# %d puts took %.1f s\n", PUTS, seconds() - before);
    usleep(4000000); /* longer than the lease lives by itself */
    CHECK(!etcd_session_is_lost(session));
    etcd_watch_close(&watch);
    etcd_session_close(&session);
    etcd_close(&client);
}

/* The program that runs this counts the pings: none while nothing is open, then one every 5 s,
 * which is as often as etcd allows. */
static void pings_come_only_with_open_streams(void)
{
    struct etcd_options options = {
        .endpoints = &endpoint, .endpoint_count = 1, .timeout_ms = 60000, .keepalive_ms = 1000};
    struct etcd_watch_options watched = {.key = etcd_str("r")};
    struct etcd_client *client = NULL;
    struct etcd_error error;
    OK(etcd_open(&options, &client, &error));
    OK(etcd_put(client, "r", "1", &error));
    usleep(5500000);
    control_server("no pings");
    struct etcd_watch *watch = etcd_watch_open(client, &watched, NULL, NULL);
    usleep(10500000);
    control_server("two pings");
    etcd_watch_close(&watch);
    etcd_close(&client);
}

/* ---- several members ------------------------------------------------------------------------ */

/* Reads never fail. A write fails only when a member that went away may have seen it. */
static void read_and_write(struct etcd_client *client, int *acked, int *unknown)
{
    char value[16];
    struct etcd_result *result = NULL;
    struct etcd_error error;
    for (int i = 0; i < 12; i++) {
        snprintf(value, sizeof(value), "%d", *acked + *unknown + 1);
        if (etcd_put(client, "s", value, &error) == ETCD_OK) {
            ++*acked;
        } else {
            IS(error.code, ETCD_UNAVAILABLE);
            ++*unknown;
        }
        OK(etcd_get(client, "s", &result, &error));
        CHECK(result->kv_count == 1);
        CHECK(result->kvs[0].version >= *acked && result->kvs[0].version <= *acked + *unknown);
        etcd_result_free(&result);
    }
}

/* The program that runs this does each of these events to a cluster of three, one member at a
 * time. */
static void all_goes_on_while_members_come_and_go(void)
{
    static const char *const events[] = {
        "kill a follower",    "start", "kill the leader",   "start",
        "cut a follower off", "join",  "cut the leader off"};
    struct etcd_client *client = open_to(endpoint, 60000);
    struct etcd_watch_options options = {.key = etcd_str("s"), .flags = ETCD_WATCH_CREATED};
    const struct etcd_watch_response *response = NULL;
    struct etcd_session *session = NULL;
    struct etcd_claim *lock = NULL;
    struct etcd_error error;
    int acked = 0;
    int unknown = 0;
    OK(etcd_session_open(client, 10, NULL, NULL, &session, &error));
    OK(etcd_lock(session, etcd_str("t"), 0, &lock, &error));
    struct etcd_watch *watch = etcd_watch_open(client, &options, NULL, NULL);
    OK(etcd_watch_next(watch, 60000, &response, NULL, &error));
    for (size_t i = 0; i < sizeof(events) / sizeof(events[0]); i++) {
        double before = seconds();
        control_server(events[i]);
        double after = seconds();
        read_and_write(client, &acked, &unknown);
        printf("# %s: %.1f s, then %.1f s; %d writes, %d unknown\n", events[i], after - before,
               seconds() - after, acked, unknown);
    }
    CHECK(unknown <= 2); /* the cluster lost its leader twice */
    for (int64_t version = 0; version < acked;) {
        OK(etcd_watch_next(watch, 60000, &response, NULL, &error));
        for (size_t i = 0; i < response->event_count; i++) {
            CHECK(response->events[i].kv.version == ++version);
        }
    }
    CHECK(!etcd_session_is_lost(session));
    OK(etcd_release(&lock, &error));
    etcd_watch_close(&watch);
    etcd_session_close(&session);
    etcd_close(&client);
}

static void a_member_that_hangs_costs_one_call(void)
{
    struct etcd_client *client = open_to(endpoint, 2000);
    struct etcd_error error;
    int failures = 0;
    for (int i = 0; i < 2 * MEMBERS_MAX; i++) { /* until all connections stand */
        OK(etcd_put(client, "u", "1", &error));
        usleep(20000);
    }
    control_server("hang a follower");
    for (int i = 0; i < 10 * MEMBERS_MAX; i++) {
        failures += etcd_put(client, "u", "2", &error) != ETCD_OK;
    }
    CHECK(failures <= 1);
    control_server("go on");
    etcd_close(&client);
}

/* ---- which ------------------------------------------------------------------------------- */

#define TEST(name) {#name, name}
static const struct {
    const char *name;
    void (*run)(void);
} tests[] = {
    TEST(giving_up_while_the_server_pauses),
    TEST(releasing_while_the_server_pauses),
    TEST(releasing_while_the_server_restarts),
    TEST(the_same_session_locks_again_after_an_outage),
    TEST(a_waiting_claim_ends_with_its_lease),
    TEST(closing_a_session_ends_its_pending_claims),
    TEST(an_idle_watch_survives_a_compaction),
    TEST(timeouts_hold_without_a_server),
    TEST(a_session_that_was_given_up_leaves_no_lease),
    TEST(a_forked_child_is_told_and_the_parent_goes_on),
    TEST(what_calls_back_is_closed_at_any_time),
    TEST(an_async_request_needs_no_callback),
    TEST(closed_standard_descriptors_stay_free_of_sockets),
    TEST(nothing_is_lost_when_connections_drain),
    TEST(pings_come_only_with_open_streams),
    TEST(all_goes_on_while_members_come_and_go),
    TEST(a_member_that_hangs_costs_one_call),
};

int main(int argc, char **argv)
{
    if (argc != 3) {
        fprintf(stderr, "usage: etcdclient_outage ENDPOINT NAME\n");
        return 2;
    }
    endpoint = argv[1];
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (size_t i = 0; i < sizeof(tests) / sizeof(tests[0]); i++) {
        if (strcmp(argv[2], tests[i].name) == 0) {
            tests[i].run();
            printf("ok - %s\n", tests[i].name);
            return 0;
        }
    }
    return 2;
}
