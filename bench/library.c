/* What libetcdclient costs its program: library ENDPOINT MODE COUNT. Prints the CPU time of the client alone, a
 * request, in microseconds; `watches` prints kilobytes and seconds. bench/bench-library runs it, and the
 * same with hiredis. */
#include <etcdclient.h>

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#define UNDER_WAY 1000

static struct etcd_client *client;
static atomic_int answered;

static double cpu_us(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1e6 +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

static double seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static long resident_kb(void)
{
    long pages = 0;
    FILE *file = fopen("/proc/self/statm", "r");
    if (file == NULL || fscanf(file, "%*s %ld", &pages) != 1) {
        exit(1);
    }
    fclose(file);
    return pages * (sysconf(_SC_PAGESIZE) / 1024);
}

static void get_waiting(int count)
{
    struct etcd_op op = etcd_op_get(etcd_str("bench"));
    for (int i = 0; i < count; i++) {
        struct etcd_result *result = NULL;
        if (etcd_do(client, &op, &result, NULL) != ETCD_OK) {
            exit(1);
        }
        etcd_result_free(&result);
    }
}

/* Each answer starts the next request, on the handle's thread. */
static int left;

static void on_done(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    (void)ctx;
    if (error->code != ETCD_OK || result->kv_count != 1) {
        exit(1);
    }
    if (left > 0) {
        struct etcd_op op = etcd_op_get(etcd_str("bench"));
        left--;
        etcd_do_async(client, &op, on_done, NULL);
    }
    answered++;
}

static void get_many_at_once(int count)
{
    struct etcd_op op = etcd_op_get(etcd_str("bench"));
    left = count - UNDER_WAY;
    for (int i = 0; i < UNDER_WAY; i++) {
        etcd_do_async(client, &op, on_done, NULL);
    }
    while (answered < count) {
        usleep(1000);
    }
}

static void on_watch(void *ctx, struct etcd_watch *watch,
                     const struct etcd_watch_response *response, const struct etcd_error *error,
                     int64_t compact_revision)
{
    (void)ctx;
    (void)watch;
    (void)error;
    (void)compact_revision;
    answered += response != NULL && response->is_created;
}

static void open_watches(int count)
{
    struct etcd_watch **watches = calloc((size_t)count, sizeof(*watches));
    long before_kb = resident_kb();
    double before = seconds();
    for (int i = 0; i < count; i++) {
        char key[32];
        struct etcd_watch_options options = {.flags = ETCD_WATCH_CREATED};
        snprintf(key, sizeof(key), "bench/%d", i);
        options.key = etcd_str(key);
        watches[i] = etcd_watch_open(client, &options, on_watch, NULL);
    }
    while (answered < count) {
        usleep(1000);
    }
    printf("%.2f KB, %.2f s\n", (double)(resident_kb() - before_kb) / count, seconds() - before);
    for (int i = 0; i < count; i++) {
        etcd_watch_close(&watches[i]);
    }
    free(watches);
}

int main(int argc, char **argv)
{
    struct etcd_options options = {.endpoint_count = 1, .timeout_ms = 30000};
    struct etcd_error error;
    if (argc != 4) {
        fprintf(stderr, "usage: library ENDPOINT waiting|async|watches COUNT\n");
        return 2;
    }
    const char *endpoint = argv[1];
    int count = atoi(argv[3]);
    options.endpoints = &endpoint;
    if (etcd_open(&options, &client, &error) != ETCD_OK ||
        etcd_put(client, "bench", "value", &error) != ETCD_OK) {
        fprintf(stderr, "%s\n", error.text);
        return 1;
    }
    double before = cpu_us();
    if (argv[2][0] == 'w' && argv[2][2] == 't') {
        open_watches(count);
    } else {
        void (*run)(int) = argv[2][0] == 'w' ? get_waiting : get_many_at_once;
        run(count);
        printf("%.2f\n", (cpu_us() - before) / count);
    }
    etcd_close(&client);
    return 0;
}
