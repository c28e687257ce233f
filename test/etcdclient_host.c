/* libetcdclient does not harm the program that uses it. Each test needs a process of its own.
 *
 * The server requires TLS and a client certificate, and its own also has the name "etcd.test". The files ca.pem,
 * client.pem and client.key are in the working directory. */
#include "etcdclient_test.h"

#include <dlfcn.h>
#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/resource.h>

#define CALLS 100 /* After 16 blocking calls, the caller runs the event loop. */

static struct etcd_client *client;
static struct etcd_session *session;
static struct etcd_error error;

static void open_client(void)
{
    client = open_with((const char *[]){"cacert", "ca.pem", "cert", "client.pem", "key",
                                        "client.key", "command-timeout", "60s", NULL});
}

static void *get_repeatedly(void *ctx)
{
    for (int i = 0; i < CALLS; i++) {
        OK(etcd_get(client, "key", NULL, &error));
    }
    return ctx;
}

/* ---- exit ---------------------------------------------------------------------------------- */

/* Stands for the destructors of global objects, which run after OpenSSL's exit handler. */
static void close_globals(void)
{
    usleep(20000);
    etcd_session_close(&session);
    etcd_close(&client);
}

static void exit_with_a_global_session(void)
{
    CHECK(atexit(close_globals) == 0);
    open_client();
    OK(etcd_session_open(client, 600, NULL, NULL, &session, &error));
}

static void get_again(void *ctx, const struct etcd_error *why, const struct etcd_result *result)
{
    struct etcd_op op = etcd_op_get(etcd_str("key"));
    if (why->code == ETCD_OK) {
        etcd_do_async(client, &op, get_again, NULL);
    }
}

static void exit_while_busy(void)
{
    CHECK(atexit(close_globals) == 0);
    open_client();
    get_again(NULL, &error, NULL);
    usleep((unsigned)getpid() % 16 * 1000);
}

static void exit_while_busy_if_the_host_uses_openssl(void)
{
    CHECK(atexit(close_globals) == 0);
    CHECK(OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL) == 1);
    open_client();
    get_again(NULL, &error, NULL);
    usleep((unsigned)getpid() % 16 * 1000);
}

static void exit_with_a_local_watch(void)
{
    CHECK(atexit(close_globals) == 0);
    open_client();
    etcd_watch_open(client, &(struct etcd_watch_options){.key = etcd_str("key")}, NULL, NULL);
}

static void exit_now(void *ctx, const struct etcd_error *why, const struct etcd_result *result)
{
    puts("ok - exit_from_a_callback");
    exit(0);
}

static void exit_from_a_callback(void)
{
    struct etcd_op op = etcd_op_get(etcd_str("key"));
    CHECK(atexit(close_globals) == 0);
    open_client();
    etcd_do_async(client, &op, exit_now, NULL);
    pause();
}

/* ---- resources ----------------------------------------------------------------------------- */

static void no_descriptors(void)
{
    struct etcd_config *config = etcd_config_new();
    struct rlimit before;
    int open_count = count_descriptors();
    int code = ETCD_RESOURCE_EXHAUSTED;
    CHECK(getrlimit(RLIMIT_NOFILE, &before) == 0);
    OK(etcd_config_set(config, "endpoints", strrchr(endpoints, '/') + 1, &error));
    for (struct rlimit limit = {3, before.rlim_max}; code != ETCD_OK; limit.rlim_cur++) {
        CHECK(code == ETCD_RESOURCE_EXHAUSTED && count_descriptors() == open_count);
        CHECK(setrlimit(RLIMIT_NOFILE, &limit) == 0);
        code = etcd_open_config(config, &client, &error);
    }
    etcd_close(&client);
    etcd_config_free(&config);
    CHECK(setrlimit(RLIMIT_NOFILE, &before) == 0);
}

static atomic_int threads_left = INT32_MAX;

/* Replaces the C library's function, because RLIMIT_NPROC does not apply to root. */
__attribute__((visibility("default"))) int
pthread_create(pthread_t *thread, const pthread_attr_t *attr, void *(*routine)(void *), void *arg)
{
    __typeof__(pthread_create) *create = NULL;
    *(void **)&create = dlsym(RTLD_NEXT, "pthread_create");
    return threads_left-- > 0 ? create(thread, attr, routine, arg) : EAGAIN;
}

static void no_threads(void)
{
    struct etcd_options options = {.endpoints = &endpoints, .endpoint_count = 1};
    threads_left = 0;
    IS(etcd_open(&options, &client, &error), ETCD_RESOURCE_EXHAUSTED);
    threads_left = 1;
    open_client();
    OK(etcd_get(client, "key", NULL, &error));
    etcd_close(&client);
}

static void a_small_stack(void)
{
    pthread_attr_t attributes;
    pthread_t thread;
    pthread_attr_init(&attributes);
    (void)pthread_attr_setstacksize(&attributes,
                                    65536); /* Some architectures have a higher minimum. */
    open_client();
    CHECK(pthread_create(&thread, &attributes, get_repeatedly, NULL) == 0);
    pthread_join(thread, NULL);
    pthread_attr_destroy(&attributes);
    etcd_close(&client);
}

static void the_error_queue_is_kept(void)
{
    open_client();
    get_repeatedly(NULL);
    CHECK(ERR_peek_error() == 0);
    ERR_raise(ERR_LIB_USER, 42);
    get_repeatedly(NULL);
    etcd_close(&client);
    CHECK(ERR_GET_REASON(ERR_get_error()) == 42 && ERR_peek_error() == 0);
}

/* ---- settings ------------------------------------------------------------------------------ */

static void certificates_from_memory(void)
{
    const char *ca = getenv("CA_PEM");
    const char *key = getenv("KEY_PEM");
    const char *settings[][9] = {
        {"cacert", "missing", "cacert-pem", ca, "cert-pem", getenv("CERT_PEM"), "key-pem", key},
        {"cacert-pem", ca, "cert-pem", "replaced", "cert", "client.pem", "key-pem", key},
    };
    for (size_t i = 0; i < 2; i++) {
        client = open_with(settings[i]);
        OK(etcd_get(client, "key", NULL, &error));
        etcd_close(&client);
    }
}

static void on_connection(void *ctx, const char *endpoint, bool is_connected, const char *why)
{
    CHECK(!is_connected);
    if (strstr(why, "certificate is not valid") != NULL) {
        record_result(ctx, ETCD_OK);
    }
}

static void a_server_name(void)
{
    struct etcd_config *config = etcd_config_new();
    struct reported refused = {0};
    client = open_with((const char *[]){"cacert", "ca.pem", "cert", "client.pem", "key",
                                        "client.key", "tls-server-name", "etcd.test", NULL});
    OK(etcd_get(client, "key", NULL, &error));
    etcd_close(&client);
    OK(etcd_config_set(config, "endpoints", endpoints, &error));
    OK(etcd_config_set(config, "cacert", "ca.pem", &error));
    OK(etcd_config_set(config, "tls-server-name", "other.test", &error));
    etcd_config_on_connection(config, on_connection, &refused);
    OK(etcd_open_config(config, &client, &error));
    await_count(&refused, 1);
    etcd_close(&client);
    etcd_config_free(&config);
}

int main(int argc, char **argv)
{
    static const struct test tests[] = {
        TEST(exit_with_a_global_session),
        TEST(exit_while_busy),
        TEST(exit_while_busy_if_the_host_uses_openssl),
        TEST(exit_with_a_local_watch),
        TEST(exit_from_a_callback),
        TEST(no_descriptors),
        TEST(no_threads),
        TEST(a_small_stack),
        TEST(the_error_queue_is_kept),
        TEST(certificates_from_memory),
        TEST(a_server_name),
    };
    return run_tests(argc, argv, tests, sizeof(tests) / sizeof(*tests));
}
