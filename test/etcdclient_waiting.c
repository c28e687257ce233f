/* Calls of libetcdclient that the program waits for, one at a time: they run on the thread that waits, and
 * neither callbacks nor other threads notice. */
#include "etcdclient_test.h"

#include <dirent.h>

#define CALLS 2000
#define ENOUGH_ALONE 20 /* calls in a row, for the loop to be lent */

static void put_alone(struct etcd_client *client, int count)
{
    struct etcd_error error;
    for (int i = 0; i < count; i++) {
        OK(etcd_put(client, "waiting", "1", &error));
    }
}

static bool reads(const char *task, const char *file, char *text, size_t size)
{
    char path[320];
    snprintf(path, sizeof(path), "/proc/self/task/%s/%s", task, file);
    FILE *in = fopen(path, "r");
    size_t len = in == NULL ? 0 : fread(text, 1, size - 1, in);
    text[len] = 0;
    if (in != NULL) {
        fclose(in);
    }
    return len > 0;
}

/* How often the threads of that name have gone to sleep. */
static long sleeps_of(const char *name)
{
    char text[4096];
    long sum = 0;
    DIR *tasks = opendir("/proc/self/task");
    CHECK(tasks != NULL);
    for (struct dirent *task = readdir(tasks); task != NULL; task = readdir(tasks)) {
        if (task->d_name[0] != '.' && reads(task->d_name, "comm", text, sizeof(text)) &&
            strcmp(text, name) == 0 && reads(task->d_name, "status", text, sizeof(text))) {
            const char *found = strstr(text, "\nvoluntary_ctxt_switches:");
            CHECK(found != NULL);
            sum += strtol(found + sizeof("\nvoluntary_ctxt_switches:"), NULL, 10);
        }
    }
    closedir(tasks);
    return sum;
}

static void calls_alone_do_not_wake_the_handles_thread(void)
{
    struct etcd_client *client = open_with(NULL);
    put_alone(client, ENOUGH_ALONE);
    long before = sleeps_of("etcdclient\n");
    CHECK(before > 0);
    double began = seconds();
    put_alone(client, CALLS);
    long polls =
        (long)((seconds() - began) *
               200); /* The thread looks at the loop every 10 ms, and may wait for its mutex. */
    CHECK(sleeps_of("etcdclient\n") - before < CALLS / 2 + polls);
    etcd_close(&client);
}

/* ---- callbacks --------------------------------------------------------------------------- */

struct handle {
    struct etcd_client *client;
    pthread_t thread;
    struct reported reported;
    struct reported renewed;
};

static void on_done(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    struct handle *handle = ctx;
    (void)result;
    if (handle->reported.count == 0) {
        handle->thread = pthread_self();
    }
    CHECK(pthread_equal(handle->thread, pthread_self()));
    record_result(&handle->reported, error->code);
}

static void on_renewal(void *ctx, int64_t ttl_s, const struct etcd_error *error)
{
    struct handle *handle = ctx;
    struct etcd_op op = etcd_op_get(etcd_str("waiting"));
    struct etcd_error refused;
    CHECK(pthread_equal(handle->thread, pthread_self()));
    CHECK(ttl_s > 0);
    CHECK(etcd_do(handle->client, &op, NULL, &refused) == ETCD_WRONG_THREAD);
    etcd_do_async(handle->client, &op, on_done, handle);
    record_result(&handle->renewed, error->code);
}

static void callbacks_stay_on_the_handles_thread(void)
{
    struct handle handle = {.client = open_with(NULL)};
    struct etcd_op get = etcd_op_get(etcd_str("waiting"));
    struct etcd_op grant = etcd_op_lease_grant(2);
    struct etcd_result *lease = NULL;
    struct etcd_error error;
    etcd_do_async(handle.client, &get, on_done, &handle);
    await_count(&handle.reported, 1);
    OK(etcd_do(handle.client, &grant, &lease, &error));
    struct etcd_keep_alive *keep =
        etcd_keep_alive_open(handle.client, lease->lease, on_renewal, &handle);
    double end = seconds() + 20;
    while (handle.renewed.count < 4) {
        put_alone(handle.client, 1);
        CHECK(seconds() < end);
    }
    etcd_keep_alive_close(&keep);
    await_count(&handle.reported, 1 + handle.renewed.count);
    etcd_result_free(&lease);
    etcd_close(&handle.client);
}

/* ---- other threads ----------------------------------------------------------------------- */

struct locker {
    struct etcd_session *session;
    struct reported reported;
};

static void *lock(void *ctx)
{
    struct locker *locker = ctx;
    struct etcd_claim *claim = NULL;
    struct etcd_error error;
    int code = etcd_lock(locker->session, etcd_str("waiting-lock"), 20000, &claim, &error);
    if (code == ETCD_OK) {
        OK(etcd_release(&claim, &error));
    }
    record_result(&locker->reported, code);
    return NULL;
}

static void other_threads_are_served_beside_a_long_call(void)
{
    struct handle handle = {.client = open_with(NULL)};
    struct etcd_client *other = open_with(NULL);
    struct etcd_session *holder = NULL;
    struct etcd_claim *claim = NULL;
    struct locker locker = {0};
    struct etcd_op op = etcd_op_get(etcd_str("waiting"));
    struct etcd_error error;
    OK(etcd_session_open(other, 10, NULL, NULL, &holder, &error));
    OK(etcd_session_open(handle.client, 10, NULL, NULL, &locker.session, &error));
    for (int round = 0; round < 5; round++) {
        pthread_t thread;
        locker.reported.count = 0;
        OK(etcd_lock(holder, etcd_str("waiting-lock"), 0, &claim, &error));
        put_alone(handle.client, ENOUGH_ALONE);
        CHECK(pthread_create(&thread, NULL, lock, &locker) == 0);
        usleep((useconds_t)round * 10000);
        put_alone(handle.client, ENOUGH_ALONE);
        etcd_do_async(handle.client, &op, on_done, &handle);
        await_count(&handle.reported, round + 1);
        CHECK(locker.reported.count == 0);
        OK(etcd_release(&claim, &error));
        await_count(&locker.reported, 1);
        CHECK(locker.reported.code == ETCD_OK);
        pthread_join(thread, NULL);
    }
    etcd_session_close(&locker.session);
    etcd_session_close(&holder);
    etcd_close(&other);
    etcd_close(&handle.client);
}

struct waiter {
    atomic_int tid;
    struct etcd_client *client;
    struct reported reported;
};

static void *wait_long(void *ctx)
{
    struct waiter *waiter = ctx;
    struct etcd_op op = etcd_op_get(etcd_str("waiting"));
    struct etcd_limits limits = {.timeout_ms = 20000};
    struct etcd_error error;
    waiter->tid = gettid();
    record_result(&waiter->reported, etcd_do_with(waiter->client, &op, &limits, NULL, &error));
    return NULL;
}

/* Whether the waiter's thread sleeps in its call. Before that, closing would free the client under it. */
static bool is_in_call(struct waiter *waiter)
{
    char path[64];
    char state = 0;
    if (waiter->tid == 0) {
        return false;
    }
    snprintf(path, sizeof(path), "/proc/self/task/%d/stat", waiter->tid);
    FILE *file = fopen(path, "r");
    CHECK(file != NULL && fscanf(file, "%*d (%*[^)]) %c", &state) == 1);
    fclose(file);
    return state == 'S';
}

static void closing_ends_a_long_call(void)
{
    static const char *const nowhere[] = {"endpoints", "127.0.0.1:1", "command-timeout", "5ms",
                                          NULL};
    for (int round = 0; round < 5; round++) {
        struct waiter waiter = {.client = open_with(nowhere)};
        struct etcd_error error;
        pthread_t thread;
        for (int i = 0; i < ENOUGH_ALONE; i++) {
            IS(etcd_put(waiter.client, "waiting", "1", &error), ETCD_DEADLINE_EXCEEDED);
        }
        CHECK(pthread_create(&thread, NULL, wait_long, &waiter) == 0);
        while (!is_in_call(&waiter)) {
            usleep(1000);
        }
        usleep(5000 + (useconds_t)round * 10000);
        CHECK(waiter.reported.count == 0);
        etcd_close(&waiter.client);
        pthread_join(thread, NULL);
        CHECK(waiter.reported.code == ETCD_CLOSED);
    }
}

int main(int argc, char **argv)
{
    static const struct test tests[] = {
        TEST(calls_alone_do_not_wake_the_handles_thread),
        TEST(callbacks_stay_on_the_handles_thread),
        TEST(other_threads_are_served_beside_a_long_call),
        TEST(closing_ends_a_long_call),
    };
    return run_tests(argc, argv, tests, sizeof(tests) / sizeof(tests[0]));
}
