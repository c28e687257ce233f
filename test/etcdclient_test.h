/* What the tests of libetcdclient share. They include nothing of the product but the public header,
 * and are called PROGRAM ENDPOINT[,ENDPOINT...] [NAME...]. Prints TAP. */
#ifndef TEST_ETCDCLIENT_TEST_H
#define TEST_ETCDCLIENT_TEST_H

#include "etcdclient.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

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

static const char *endpoints;

static inline bool is(struct etcd_slice slice, const char *text)
{
    return slice.len == strlen(text) &&
           (slice.len == 0 || memcmp(slice.data, text, slice.len) == 0);
}

static inline double seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static inline int count_descriptors(void)
{
    int count = 0;
    for (int fd = 0; fd < 256; fd++) {
        count += fcntl(fd, F_GETFD) >= 0;
    }
    return count;
}

/* Settings in pairs, NULL at the end, beside the endpoints. */
static inline struct etcd_client *open_with(const char *const *settings)
{
    struct etcd_config *config = etcd_config_new();
    struct etcd_client *client = NULL;
    struct etcd_error error;
    OK(etcd_config_set(config, "endpoints", endpoints, &error));
    OK(etcd_config_set(config, "command-timeout", "10s", &error));
    for (size_t i = 0; settings != NULL && settings[i] != NULL; i += 2) {
        OK(etcd_config_set(config, settings[i], settings[i + 1], &error));
    }
    OK(etcd_open_config(config, &client, &error));
    etcd_config_free(&config);
    return client;
}

/* The results that callbacks have reported. */
struct reported {
    atomic_int count;
    atomic_int code; /* of the last one */
};

static inline void record_result(struct reported *reported, int code)
{
    reported->code = code;
    reported->count++; /* the last access */
}

static inline void await_count(struct reported *reported, int count)
{
    double end = seconds() + 60;
    while (reported->count < count) {
        CHECK(seconds() < end);
        usleep(1000);
    }
}

struct test {
    const char *name;
    void (*run)(void);
};
#define TEST(name) {#name, name}

static inline int run_tests(int argc, char **argv, const struct test *tests, size_t count)
{
    if (argc < 2) {
        fprintf(stderr, "usage: %s ENDPOINT[,ENDPOINT...] [NAME...]\n", argv[0]);
        return 2;
    }
    endpoints = argv[1];
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (size_t i = 0; i < count; i++) {
        bool is_wanted = argc == 2;
        for (int j = 2; j < argc; j++) {
            is_wanted = is_wanted || strcmp(argv[j], tests[i].name) == 0;
        }
        if (is_wanted) {
            tests[i].run();
            printf("ok - %s\n", tests[i].name);
        }
    }
    return 0;
}

#endif
