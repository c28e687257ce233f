/* Random sequences of valid calls of libetcdclient, from several threads and from every kind of callback.
 *
 *   etcdclient_sequences PORT FIRST_SEED COUNT
 *
 * Besides what the sanitizers check:
 *   1. every asynchronous call reports its end exactly once, before etcd_close() returns;
 *   2. no callback of an object runs after its end or its close;
 *   3. etcd_close() closes all descriptors, and nothing deadlocks.
 *
 * The client reaches the server on 127.0.0.1:PORT through a relay, which stalls, disconnects and refuses. A seed
 * determines the settings and the random numbers, but not the order in which the threads draw them. */
#include "etcdclient_test.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#define STEPS 300
#define SLOTS 2
#define THREADS_MAX 3
#define DEADLOCK_SECONDS 300

enum kind { CANCELER, WATCH, POLLED_WATCH, OBSERVER, KEEP_ALIVE, SESSION, CLAIM, KIND_COUNT };
enum fault { FAULT_NONE, FAULT_STALL, FAULT_DISCONNECT, FAULT_DOWN };

/* An object is closed by whichever thread drops the last reference. */
struct object {
    enum kind kind;
    void *handle;
    atomic_int refs;
    atomic_bool has_ended;
    atomic_bool is_closed;
};

static struct {
    struct etcd_client *_Atomic client;
    bool is_dispatched;
    bool has_outages;
    unsigned
        omitted_kinds; /* One bit per enum kind. Without watches, callers may run the event loop. */
    _Atomic uint64_t random;
    atomic_int steps_left;
    atomic_int pending_count;
    _Atomic int64_t lease; /* of the latest session */
    atomic_bool is_ending;
    struct object objects[STEPS];
    atomic_size_t object_count;
    struct object *slots[KIND_COUNT][SLOTS]; /* under slots_lock */
} run;
static pthread_mutex_t slots_lock = PTHREAD_MUTEX_INITIALIZER;
static _Thread_local bool is_in_hook;

static struct {
    int listener;
    struct sockaddr_in server;
    char endpoint[32];
    char with_server[64];
    atomic_int fault;
} relay;

static void step(void);

/* SplitMix64. The order is relaxed, so that it hides no race from TSan. */
static unsigned pick(unsigned count)
{
    uint64_t z = atomic_fetch_add_explicit(&run.random, 0x9e3779b97f4a7c15U, memory_order_relaxed);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9U;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebU;
    return (unsigned)((z ^ (z >> 31)) % count);
}

static struct etcd_slice pick_key(void)
{
    return etcd_str(pick(2) ? "a" : "b");
}

/* ---- the relay ----------------------------------------------------------------------------- */

static bool forward(const struct pollfd *source, int target)
{
    char bytes[65536];
    if (source->revents == 0) {
        return true;
    }
    ssize_t len = read(source->fd, bytes, sizeof(bytes));
    return len > 0 && send(target, bytes, (size_t)len, MSG_NOSIGNAL) == len;
}

static void relay_connection(int client)
{
    int server = socket(AF_INET, SOCK_STREAM, 0);
    int on = 1;
    struct pollfd ends[] = {{.fd = client, .events = POLLIN}, {.fd = server, .events = POLLIN}};
    CHECK(connect(server, (struct sockaddr *)&relay.server, sizeof(relay.server)) == 0);
    setsockopt(client, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    setsockopt(server, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    while (poll(ends, 2, -1) > 0 && relay.fault < FAULT_DISCONNECT && forward(&ends[0], server) &&
           forward(&ends[1], client)) {
        int stall = FAULT_STALL;
        if (atomic_compare_exchange_strong(&relay.fault, &stall, FAULT_NONE)) {
            usleep(20000);
        }
    }
    if (relay.fault > FAULT_NONE) {
        relay.fault--; /* A server that is down also refuses the next connection. */
    }
    close(server);
    close(client);
}

static void *relay_main(void *ctx)
{
    int client = -1;
    while ((client = accept(relay.listener, NULL, NULL)) >= 0) {
        relay_connection(client);
    }
    return ctx;
}

static pthread_t relay_start(uint16_t port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    pthread_t thread;
    relay.server = address;
    relay.server.sin_port = htons(port);
    relay.fault = FAULT_NONE;
    relay.listener = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(bind(relay.listener, (struct sockaddr *)&address, len) == 0 &&
          listen(relay.listener, 8) == 0);
    CHECK(getsockname(relay.listener, (struct sockaddr *)&address, &len) == 0);
    snprintf(relay.endpoint, sizeof(relay.endpoint), "127.0.0.1:%d", ntohs(address.sin_port));
    snprintf(relay.with_server, sizeof(relay.with_server), "%s,127.0.0.1:%d", relay.endpoint, port);
    CHECK(pthread_create(&thread, NULL, relay_main, NULL) == 0);
    return thread;
}

/* ---- objects ------------------------------------------------------------------------------- */

static struct object *object_new(enum kind kind)
{
    struct object *object = &run.objects[run.object_count++];
    object->kind = kind;
    object->refs = 1;
    return object;
}

static void object_unref(struct object *object)
{
    if (object == NULL || --object->refs > 0) {
        return;
    }
    switch (object->kind) {
    case CANCELER:
        etcd_canceler_free(&(struct etcd_canceler *){object->handle});
        break;
    case WATCH:
    case POLLED_WATCH:
        etcd_watch_close(&(struct etcd_watch *){object->handle});
        break;
    case OBSERVER:
        etcd_observe_close(&(struct etcd_observer *){object->handle});
        break;
    case KEEP_ALIVE:
        etcd_keep_alive_close(&(struct etcd_keep_alive *){object->handle});
        break;
    case SESSION:
        etcd_session_close(&(struct etcd_session *){object->handle});
        break;
    case CLAIM:
        etcd_release(&(struct etcd_claim *){object->handle}, NULL);
        break;
    case KIND_COUNT:
        abort();
    }
    /* A close on the handle's thread cannot wait for a callback that is being dispatched. */
    object->is_closed = !(run.is_dispatched && is_in_hook);
}

/* Returns the previous content of the slot, or `object` itself if the run is ending. */
static struct object *slot_swap(enum kind kind, unsigned slot, struct object *object)
{
    pthread_mutex_lock(&slots_lock);
    struct object *previous = object;
    if (object == NULL || !run.is_ending) {
        previous = run.slots[kind][slot];
        run.slots[kind][slot] = object;
    }
    pthread_mutex_unlock(&slots_lock);
    return previous;
}

static void object_store(struct object *object, void *handle)
{
    object->handle = handle;
    if (handle != NULL) {
        object_unref(slot_swap(object->kind, pick(SLOTS), object));
    }
}

/* Returns a new reference, or NULL. */
static struct object *object_share(enum kind kind)
{
    pthread_mutex_lock(&slots_lock);
    struct object *object = run.slots[kind][pick(SLOTS)];
    if (object != NULL) {
        object->refs++;
    }
    pthread_mutex_unlock(&slots_lock);
    return object;
}

/* ---- callbacks ----------------------------------------------------------------------------- */

static void maybe_step(void)
{
    while (pick(2)) {
        step();
    }
}

static void *call_begin(void *ctx)
{
    run.pending_count++;
    return ctx;
}

static void on_end(void *ctx, const struct etcd_error *error)
{
    CHECK((error->code == ETCD_OK) == (error->text[0] == 0));
    maybe_step();
    CHECK(run.pending_count-- > 0);
}

static void on_done(void *ctx, const struct etcd_error *error, const struct etcd_result *result)
{
    CHECK((error->code == ETCD_OK) == (result != NULL));
    on_end(ctx, error);
}

static void on_piece(void *ctx, const struct etcd_slice *piece, const struct etcd_error *error)
{
    if (piece == NULL) {
        on_end(ctx, error);
    } else {
        maybe_step();
    }
}

static void on_session(void *ctx, struct etcd_session *session, const struct etcd_error *error)
{
    CHECK((error->code == ETCD_OK) == (session != NULL));
    if (session != NULL) {
        run.lease = etcd_session_lease(session);
    }
    object_store(ctx, session);
    on_end(ctx, error);
}

static void on_claim(void *ctx, struct etcd_claim *claim, const struct etcd_error *error)
{
    CHECK((error->code == ETCD_OK) == (claim != NULL));
    object_store(ctx, claim);
    on_end(ctx, error);
}

static void on_proclaimed(void *ctx, const struct etcd_error *error)
{
    struct object *claim = ctx;
    object_store(claim, claim->handle);
    on_end(ctx, error);
}

static void on_update(struct object *object, bool is_end, const struct etcd_error *error)
{
    CHECK(!object->is_closed);
    CHECK(!object->has_ended);
    CHECK(is_end == (error->code != ETCD_OK));
    object->has_ended = is_end;
    maybe_step();
}

static void on_watch(void *ctx, struct etcd_watch *watch,
                     const struct etcd_watch_response *response, const struct etcd_error *error,
                     int64_t compact_revision)
{
    if (pick(4) == 0) {
        (pick(2) ? etcd_watch_cancel : etcd_watch_progress)(watch);
    }
    on_update(ctx, response == NULL, error);
}

static void on_leader(void *ctx, const struct etcd_kv *leader, const struct etcd_error *error)
{
    on_update(ctx, leader == NULL, error);
}

static void on_renewal(void *ctx, int64_t ttl_s, const struct etcd_error *error)
{
    on_update(ctx, ttl_s == 0, error);
}

static void on_lost(void *ctx, const struct etcd_error *error)
{
    on_update(ctx, true, error);
}

static void on_log(void *ctx, enum etcd_log_level level, const char *line)
{
    is_in_hook = true;
    for (unsigned i = pick(8); i > 0 && run.client != NULL; i--) {
        step();
    }
    is_in_hook = false;
}

static void on_connection(void *ctx, const char *endpoint, bool is_connected, const char *why)
{
    on_log(ctx, ETCD_LOG_INFO, why);
}

static int stm_body(struct etcd_stm *stm, void *ctx)
{
    etcd_stm_get(stm, pick_key());
    maybe_step();
    etcd_stm_revision(stm, pick_key());
    etcd_stm_put(stm, etcd_str("a"), etcd_str("first"), 0);
    struct etcd_slice first = etcd_stm_get(stm, etcd_str("a"));
    etcd_stm_put(stm, etcd_str("a"), etcd_str("second"), 0);
    etcd_stm_delete(stm, pick_key());
    CHECK(is(first, "first"));
    return pick(8) == 0 ? ETCD_ABORTED : ETCD_OK;
}

/* ---- steps --------------------------------------------------------------------------------- */

static void do_request(const struct etcd_limits *limits)
{
    struct etcd_op ops[] = {
        etcd_op_delete(pick_key()),
        etcd_op_get(pick_key()),
        etcd_op_put(pick_key(), pick_key()),
        etcd_op_put(etcd_str("a/leader"), etcd_bytes(NULL, 0)),
        etcd_op_txn(NULL),
        etcd_op_lease(ETCD_LEASE_RENEW, run.lease),
        etcd_op_lease(ETCD_LEASE_REVOKE, run.lease),
        etcd_op_at(ETCD_STATUS, etcd_str(relay.endpoint)),
    };
    ops[0].flags = ETCD_PREFIX; /* The prefix includes the keys of claims. */
    const struct etcd_op *op = &ops[pick(sizeof(ops) / sizeof(*ops))];
    if (pick(2)) {
        etcd_do_async_with(run.client, op, limits, on_done, call_begin(NULL));
        return;
    }
    /* A series of blocking calls makes the caller run the event loop. */
    for (int i = pick(4) == 0 ? 20 : 1; i > 0; i--) {
        if (etcd_do_with(run.client, op, limits, NULL, NULL) == ETCD_DEADLINE_EXCEEDED) {
            break;
        }
    }
}

static void do_stm(const struct etcd_limits *limits)
{
    if (pick(2)) {
        etcd_stm_async(run.client, pick(4), stm_body, limits, on_done, call_begin(NULL));
    } else {
        etcd_stm_with(run.client, pick(4), stm_body, NULL, limits, NULL, NULL);
    }
}

static void do_rare(const struct etcd_limits *limits)
{
    struct etcd_slice endpoint = etcd_str(pick(2) ? "" : relay.endpoint);
    unsigned choice = pick(8);
    if (choice == 0) {
        etcd_snapshot_async(run.client, endpoint, limits, on_piece, call_begin(NULL));
    } else if (choice == 1) {
        int fd = open("/dev/null", pick(2) ? O_WRONLY : O_RDONLY);
        etcd_snapshot(run.client, endpoint, fd, limits, NULL);
        close(fd);
    } else if (choice == 2) {
        const char *lists[] = {relay.endpoint, relay.with_server,
                               strchr(relay.with_server, ',') + 1, ""};
        etcd_set_endpoints(run.client, lists[pick(4)], NULL);
    } else if (choice < 5) {
        relay.fault = FAULT_STALL + (run.has_outages ? (int)pick(3) : 0);
    } else {
        etcd_leader_async(run.client, pick_key(), limits, on_done, call_begin(NULL));
    }
}

static void do_open(const struct etcd_limits *limits)
{
    enum kind kind = pick(SESSION + 1);
    if ((run.omitted_kinds & 1U << kind) != 0) {
        return;
    }
    struct object *object = object_new(kind);
    struct etcd_watch_options options = {.key = pick_key(), .flags = pick(128)};
    struct etcd_session *session = NULL;
    struct etcd_error error;
    if (object->kind == CANCELER) {
        object_store(object, etcd_canceler_new(run.client));
    } else if (object->kind == OBSERVER) {
        object_store(object, etcd_observe_open(run.client, pick_key(), on_leader, object));
    } else if (object->kind == KEEP_ALIVE) {
        object_store(object, etcd_keep_alive_open(run.client, run.lease, on_renewal, object));
    } else if (object->kind != SESSION) {
        object_store(object, etcd_watch_open(run.client, &options,
                                             object->kind == WATCH ? on_watch : NULL, object));
    } else if (pick(2)) {
        etcd_session_open_async(run.client, 2, on_lost, limits, on_session, call_begin(object));
    } else {
        etcd_session_open_with(run.client, 2, on_lost, call_begin(object), limits, &session,
                               &error);
        on_session(object, session, &error);
    }
}

static void do_close(const struct etcd_limits *limits)
{
    object_unref(slot_swap(pick(KIND_COUNT), pick(SLOTS), NULL));
}

static void do_cancel(const struct etcd_limits *limits)
{
    struct object *object = object_share(pick(POLLED_WATCH + 1));
    if (object != NULL && object->kind == CANCELER) {
        etcd_cancel(object->handle);
    } else if (object != NULL) {
        (pick(2) ? etcd_watch_cancel : etcd_watch_progress)(object->handle);
    }
    object_unref(object);
}

static void do_poll(const struct etcd_limits *limits)
{
    struct object *watch = slot_swap(POLLED_WATCH, pick(SLOTS), NULL);
    const struct etcd_watch_response *response = NULL;
    if (watch != NULL) {
        etcd_watch_next(watch->handle, 1, &response, NULL, NULL);
        object_unref(slot_swap(POLLED_WATCH, pick(SLOTS), watch));
    }
}

static void do_claim(const struct etcd_limits *limits)
{
    struct object *session = object_share(SESSION);
    struct etcd_claim *claim = NULL;
    if (session != NULL && pick(3)) {
        etcd_claim_async_with(session->handle, pick(3), pick_key(), pick_key(),
                              pick(2) ? limits : NULL, on_claim, call_begin(object_new(CLAIM)));
    } else if (session != NULL) {
        bool was_lost = etcd_session_is_lost(session->handle);
        etcd_claim_with(session->handle, pick(3), pick_key(), pick_key(), limits, &claim, NULL);
        CHECK(!was_lost || claim == NULL);
        object_store(object_new(CLAIM), claim);
    }
    object_unref(session);
}

static void do_hold(const struct etcd_limits *limits)
{
    struct object *object = slot_swap(CLAIM, pick(SLOTS), NULL);
    if (object == NULL) {
        return;
    }
    struct etcd_claim *claim = object->handle;
    unsigned choice = pick(4);
    if (choice == 0) {
        etcd_proclaim_async(claim, pick_key(), limits, on_proclaimed, call_begin(object));
    } else if (choice == 1) {
        etcd_proclaim_with(claim, pick_key(), limits, NULL);
        object_store(object, claim);
    } else if (choice == 2) {
        etcd_release_async(&claim, limits, on_end, call_begin(NULL));
    } else {
        etcd_release_with(&claim, limits, NULL);
    }
}

static void step(void)
{
    static void (*const steps[])(const struct etcd_limits *limits) = {
        do_request, do_request, do_stm,  do_rare,  do_open,  do_open, do_open,
        do_close,   do_cancel,  do_poll, do_claim, do_claim, do_hold, do_hold};
    if (atomic_fetch_sub_explicit(&run.steps_left, 1, memory_order_relaxed) <= 0) {
        return;
    }
    struct object *canceler = pick(2) ? object_share(CANCELER) : NULL;
    struct etcd_limits limits =
        etcd_limit(pick(4) ? 30 : 1, canceler == NULL ? NULL : canceler->handle);
    steps[pick(sizeof(steps) / sizeof(*steps))](&limits);
    object_unref(canceler);
}

/* ---- one seed ------------------------------------------------------------------------------ */

/* The last steps are left to the callbacks that run while everything is closed. */
static void *run_steps(void *ctx)
{
    while (run.steps_left > STEPS / 10) {
        step();
        if (pick(4) == 0) {
            etcd_dispatch(run.client);
            usleep(pick(1000));
        }
    }
    return ctx;
}

static int read_slowly(struct etcd_stm *stm, void *ctx)
{
    record_result(ctx, ETCD_OK);
    usleep(pick(3000));
    etcd_stm_get(stm, etcd_str("a"));
    return ETCD_OK;
}

static void *block_during_close(void *ctx)
{
    etcd_stm(run.client, ETCD_READ_COMMITTED, read_slowly, ctx, NULL, NULL);
    return NULL;
}

static void open_client(void)
{
    struct etcd_config *config = etcd_config_new();
    struct etcd_client *client = NULL;
    struct etcd_error error;
    OK(etcd_config_set(config, "endpoints", relay.endpoint, &error));
    OK(etcd_config_set(config, "command-timeout", "50ms", &error));
    OK(etcd_config_set(config, "watch-progress-time", "10ms", &error));
    OK(etcd_config_set(config, "callbacks", run.is_dispatched ? "dispatch" : "thread", &error));
    OK(etcd_config_set(config, "max-requests", pick(4) ? "0" : "2", &error));
    OK(etcd_config_set(config, "auto-sync-interval", pick(4) ? "0" : "20ms", &error));
    etcd_config_on_log(config, on_log, NULL);
    etcd_config_on_connection(config, on_connection, NULL);
    OK(etcd_open_config(config, &client, &error));
    etcd_config_free(&config);
    run.client = client;
}

static void close_client(void)
{
    struct reported started = {0};
    pthread_t blocked;
    bool has_blocked = pick(2);
    run.is_ending = true;
    for (unsigned i = KIND_COUNT * SLOTS; i-- > 0;) {
        object_unref(slot_swap(i / SLOTS, i % SLOTS, NULL));
    }
    if (has_blocked) {
        CHECK(pthread_create(&blocked, NULL, block_during_close, &started) == 0);
        await_count(&started, 1);
    }
    etcd_close(&(struct etcd_client *){run.client});
    CHECK(run.pending_count == 0);
    if (has_blocked) {
        pthread_join(blocked, NULL);
    }
}

static void run_seed(uint16_t port, uint64_t seed)
{
    pthread_t threads[THREADS_MAX];
    pthread_t relay_thread = relay_start(port);
    memset(&run, 0, sizeof(run));
    run.random = seed;
    run.is_dispatched = pick(2);
    run.has_outages = pick(3) == 0;
    run.omitted_kinds =
        pick(4) == 0 ? 1U << WATCH | 1U << POLLED_WATCH | 1U << OBSERVER : pick(1U << SESSION);
    run.steps_left = STEPS - (int)pick(STEPS);
    unsigned thread_count = 1 + pick(THREADS_MAX);
    open_client();
    for (unsigned i = 0; i < thread_count; i++) {
        CHECK(pthread_create(&threads[i], NULL, run_steps, NULL) == 0);
    }
    for (unsigned i = 0; i < thread_count; i++) {
        pthread_join(threads[i], NULL);
    }
    close_client();
    shutdown(relay.listener, SHUT_RDWR);
    pthread_join(relay_thread, NULL);
    close(relay.listener);
}

int main(int argc, char **argv)
{
    CHECK(argc == 4);
    unsigned long first = strtoul(argv[2], NULL, 10);
    int descriptor_count = 0;
    setvbuf(stdout, NULL, _IOLBF, 0);
    for (unsigned long seed = first; seed < first + strtoul(argv[3], NULL, 10); seed++) {
        printf("# seed %lu\n", seed);
        alarm(DEADLOCK_SECONDS);
        run_seed((uint16_t)strtoul(argv[1], NULL, 10), seed);
        /* libuv keeps one pipe from its first loop on. */
        CHECK(seed == first || count_descriptors() == descriptor_count);
        descriptor_count = count_descriptors();
    }
    return 0;
}
