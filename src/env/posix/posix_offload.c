/* The I/O threads share one edge-triggered epoll set and one queue of sockets that have work.
 *
 *   loop thread                               any I/O thread
 *   offload_write(), offload_read() --queue--> serve(): one write and one read, without the lock
 *   posix__offload_reap() <-----------ready--- publishes the results
 *
 * Wake-ups are the main cost, so both directions avoid them. The loop signals `kick` once per
 * iteration, just before it polls, and a woken thread wakes the next one if work is left. A thread
 * wakes the loop only while the loop waits, and not for a write that nobody awaits. Nothing spins.
 *
 * Invariants:
 * 1. A socket is in `queue` only while no thread serves it.
 * 2. `may_read` and `may_write` are cleared before the system call and set by every later edge, so
 *    no edge is lost. A spurious edge costs one call that returns EAGAIN.
 * 3. An epoll event names a slot instead of a pointer, because it may outlive its offload. */
#include "env/posix/posix_offload.h"

#include "base/mem.h"
#include "base/metrics.h"
#include "env/posix/posix_net.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

/* Further busy sockets stay with the loop until a slot is free. */
#define SLOT_COUNT 4096
#define KICK_SLOT SLOT_COUNT
#define READ_LEN ((size_t)64 * 1024)
/* This is as much as the loop reads from one socket in one iteration. */
#define AHEAD_MAX ((size_t)256 * 1024)
/* Above this total, each socket still gets AHEAD_MIN, so paused sockets cannot starve the others. */
#define AHEAD_TOTAL_MAX ((size_t)16 * 1024 * 1024)
#define AHEAD_MIN ((size_t)16 * 1024)
/* A transfer of this size costs the loop several times as much as handing it over. */
#define HEAVY_LEN ((size_t)16 * 1024)
/* A saturated loop also hands over smaller transfers if they are batches of this size, or this many
 * in one iteration. Saturation alone proves no concurrency: a preempted loop appears busy too. */
#define BATCH_LEN ((size_t)4 * 1024)
#define TRANSFERS_MANY 6
#define EVENTS_MAX 64
/* A busy thread checks for events after this many sockets. */
#define SERVES_MAX 16
/* The loop, the WAL and the backend need CPUs too, and one loop cannot feed more threads than this. */
#define DEFAULT_CPUS_MIN 4
#define DEFAULT_THREADS_MAX 4

enum write_state {
    WRITE_NONE,
    WRITE_REQUESTED,
    WRITE_DONE,
};

struct input {
    struct list link;
    uint8_t *data;
    size_t len;
};

struct offload {
    struct posix_offload *pool;
    struct sock *sock;         /* The outermost socket, which may encrypt. */
    struct posix_sock *system; /* The socket at the bottom of `sock`. */
    uint32_t slot;
    offload_fn *fn;
    void *ctx;

    /* The pool's lock protects the rest. */
    struct list queue_link;
    struct list ready_link;
    bool is_served; /* A thread uses the socket. */
    bool is_recalled;
    bool wants_read;
    bool may_read;
    bool is_ending; /* A FIN or reset has arrived, and no further edge will announce it. */
    struct list inputs;
    size_t input_cost; /* The bytes of `inputs`, including their overhead. */
    enum err read_err; /* It follows `inputs`; ERR_AGAIN while the stream has not ended. */
    bool may_write;
    bool is_write_awaited;
    enum write_state write_state;
    const struct iov *iov;
    size_t iov_count;
    enum err write_err;
    size_t written;
};

struct io_thread {
    struct posix_offload *pool;
    pthread_t id;
    uint8_t buffer[READ_LEN];
};

struct posix_offload {
    struct posix_env *env;
    bool is_forced;
    bool is_restless;
    int epoll_fd;
    int kick_fd; /* An eventfd that is never read: each write is an edge that wakes one thread. */
    struct io_thread *threads;
    unsigned thread_count;

    /* These belong to the loop thread. */
    unsigned offload_count;
    uint64_t started_count;
    uint32_t next_slot;
    unsigned transfer_count; /* Reads and writes of this iteration, offloaded or not. */
    bool had_many_transfers; /* The previous iteration had TRANSFERS_MANY. */
    struct metric *connections_metric;
    struct metric *moves_metric;
    struct metric *received_metric;
    struct metric *sent_metric;

    /* The lock protects the rest. */
    pthread_mutex_t lock;
    pthread_cond_t served; /* A thread has left a socket that is being recalled. */
    struct offload *slots[SLOT_COUNT];
    struct list queue;
    struct list ready;
    unsigned idle_count; /* Threads that wait in epoll. */
    bool is_kicked;      /* An idle thread is about to wake up. */
    bool is_urgent;      /* The loop must not wait before it has reaped `ready`. */
    bool is_loop_waiting;
    bool is_closing;
    size_t input_cost;
    uint64_t received_bytes;
    uint64_t sent_bytes;
};

/* ---- scheduling; the lock is held ------------------------------------------------------------ */

/* Returns how many bytes the next read may take; 0 if no read is due. */
static size_t read_len(const struct offload *offload)
{
    size_t limit = offload->pool->input_cost < AHEAD_TOTAL_MAX ? AHEAD_MAX : AHEAD_MIN;
    if (!offload->wants_read || !offload->may_read || offload->read_err != ERR_AGAIN ||
        offload->input_cost + AHEAD_MIN > limit) {
        return 0;
    }
    size_t room = limit - offload->input_cost;
    return MIN(room, READ_LEN);
}

static bool is_write_due(const struct offload *offload)
{
    return offload->write_state == WRITE_REQUESTED && offload->may_write;
}

static bool has_input(const struct offload *offload)
{
    return !list_empty(&offload->inputs) || offload->read_err != ERR_AGAIN;
}

static void schedule(struct offload *offload)
{
    if (!offload->is_served && !offload->is_recalled && list_empty(&offload->queue_link) &&
        (is_write_due(offload) || read_len(offload) > 0)) {
        list_add_tail(&offload->pool->queue, &offload->queue_link);
    }
}

static void mark_ready(struct offload *offload, bool is_urgent)
{
    if (list_empty(&offload->ready_link)) {
        list_add_tail(&offload->pool->ready, &offload->ready_link);
    }
    offload->pool->is_urgent |= is_urgent;
}

static void kick(const struct posix_offload *pool)
{
    int failed = eventfd_write(pool->kick_fd, 1);
    ASSERT(failed == 0);
}

/* Releases the lock, and then wakes a thread and the loop if they have work. */
static void unlock_and_wake(struct posix_offload *pool)
{
    bool wakes_thread = !list_empty(&pool->queue) && pool->idle_count > 0 && !pool->is_kicked;
    bool wakes_loop = pool->is_urgent && pool->is_loop_waiting;
    pool->is_kicked |= wakes_thread;
    pool->is_loop_waiting &= !wakes_loop;
    pthread_mutex_unlock(&pool->lock);
    if (wakes_loop) {
        env_wake(&pool->env->env);
    }
    if (wakes_thread) {
        kick(pool);
    }
}

/* ---- I/O threads ----------------------------------------------------------------------------- */

static void publish_write(struct offload *offload, enum err err, size_t len)
{
    size_t total = 0;
    for (size_t i = 0; i < offload->iov_count; i++) {
        total += offload->iov[i].len;
    }
    offload->write_state = WRITE_DONE;
    offload->write_err = err;
    offload->written = err == ERR_OK ? len : 0;
    offload->pool->sent_bytes += offload->written;
    bool is_complete = offload->written == total;
    offload->may_write |= is_complete;
    mark_ready(offload, offload->is_write_awaited || !is_complete);
}

static void publish_read(struct offload *offload, enum err err, struct input *input,
                         size_t read_max)
{
    if (input != NULL) {
        list_add_tail(&offload->inputs, &input->link);
        offload->input_cost += sizeof(*input) + input->len;
        offload->pool->input_cost += sizeof(*input) + input->len;
        offload->pool->received_bytes += input->len;
        /* A short read has emptied the socket. */
        offload->may_read |= input->len == read_max || offload->is_ending;
    } else {
        offload->read_err = err;
    }
    if (err != ERR_AGAIN) {
        mark_ready(offload, offload->wants_read);
    }
}

/* The bytes move to an allocation of their own size, and the thread's buffer is cleared because they
 * may contain a password. */
static enum err read_input(struct io_thread *thread, struct sock *sock, size_t read_max,
                           struct input **out)
{
    size_t len = 0;
    TRY(sock_read(sock, thread->buffer, read_max, &len));
    *out = mem_alloc(sizeof(**out));
    **out = (struct input){.data = mem_dup(thread->buffer, len), .len = len};
    mem_clear(thread->buffer, len);
    return ERR_OK;
}

/* Makes one write and one read, as far as they are due. The lock is released meanwhile. */
static void serve(struct io_thread *thread, struct offload *offload)
{
    struct posix_offload *pool = thread->pool;
    bool writes = is_write_due(offload);
    size_t read_max = read_len(offload);
    offload->is_served = true;
    offload->may_write &= !writes;
    offload->may_read &= read_max == 0;
    unlock_and_wake(pool);

    size_t written = 0;
    struct input *input = NULL;
    enum err write_err =
        writes ? sock_writev(offload->sock, offload->iov, offload->iov_count, &written) : ERR_OK;
    enum err read_err = read_max > 0 ? read_input(thread, offload->sock, read_max, &input) : ERR_OK;

    pthread_mutex_lock(&pool->lock);
    if (writes) {
        publish_write(offload, write_err, written);
    }
    if (read_max > 0) {
        publish_read(offload, read_err, input, read_max);
    }
    offload->is_served = false;
    schedule(offload);
    if (offload->is_recalled) {
        pthread_cond_signal(&pool->served);
    }
}

static void note_event(struct posix_offload *pool, const struct epoll_event *event)
{
    if (event->data.u32 == KICK_SLOT) {
        pool->is_kicked = false;
        return;
    }
    struct offload *offload = pool->slots[event->data.u32];
    if (offload != NULL) {
        bool is_ending = (event->events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
        offload->is_ending |= is_ending;
        offload->may_read |= is_ending || (event->events & EPOLLIN) != 0;
        offload->may_write |= is_ending || (event->events & EPOLLOUT) != 0;
        schedule(offload);
    }
}

/* Waits only if the queue is empty. The lock is released meanwhile. */
static void collect_events(struct posix_offload *pool)
{
    struct epoll_event events[EVENTS_MAX];
    bool is_idle = list_empty(&pool->queue);
    pool->idle_count += is_idle;
    unlock_and_wake(pool);
    int count = epoll_wait(pool->epoll_fd, events, EVENTS_MAX, is_idle ? -1 : 0);
    ASSERT(count >= 0 || errno == EINTR);
    pthread_mutex_lock(&pool->lock);
    pool->idle_count -= is_idle;
    for (int i = 0; i < count; i++) {
        note_event(pool, &events[i]);
    }
}

static void *run_io_thread(void *ctx)
{
    struct io_thread *thread = ctx;
    struct posix_offload *pool = thread->pool;
    char name[16];
    snprintf(name, sizeof(name), "io-%u", (unsigned)(thread - pool->threads) + 1);
    pthread_setname_np(pthread_self(), name);
    pthread_mutex_lock(&pool->lock);
    while (!pool->is_closing) {
        collect_events(pool);
        for (unsigned i = 0; i < SERVES_MAX && !list_empty(&pool->queue); i++) {
            serve(thread, CONTAINER_OF(list_pop(&pool->queue), struct offload, queue_link));
        }
    }
    pthread_mutex_unlock(&pool->lock);
    kick(pool); /* Each exiting thread wakes the next. */
    return NULL;
}

/* ---- the pool -------------------------------------------------------------------------------- */

/* Returns an errno value. */
static int start_threads(struct posix_offload *pool, unsigned count)
{
    int failed = 0;
    pool->threads = mem_array(count, sizeof(*pool->threads));
    while (pool->thread_count < count && failed == 0) {
        struct io_thread *thread = &pool->threads[pool->thread_count];
        thread->pool = pool;
        failed = posix__thread_create(&thread->id, POSIX_STACK_BYTES, true, run_io_thread, thread);
        pool->thread_count += failed == 0;
    }
    return failed;
}

/* Returns an errno value. */
static int open_descriptors(struct posix_offload *pool)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.u32 = KICK_SLOT};
    pool->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    pool->kick_fd = pool->epoll_fd < 0 ? -1 : eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (pool->kick_fd < 0 || epoll_ctl(pool->epoll_fd, EPOLL_CTL_ADD, pool->kick_fd, &event) != 0) {
        return errno;
    }
    return 0;
}

enum err posix_offload_open(struct env *env, const struct offload_options *options,
                            struct errbuf *why)
{
    struct posix_env *posix = CONTAINER_OF(env, struct posix_env, env);
    ASSERT(posix->offload == NULL);
    ASSERT(options->threads <= OFFLOAD_THREADS_MAX);
    if (options->threads == 0) {
        return ERR_OK;
    }
    struct posix_offload *pool = NEW(struct posix_offload);
    posix->offload = pool;
    pool->env = posix;
    pool->is_forced = options->is_forced;
    pool->is_restless = options->is_restless;
    pthread_mutex_init(&pool->lock, NULL);
    pthread_cond_init(&pool->served, NULL);
    list_init(&pool->queue);
    list_init(&pool->ready);
    int failed = open_descriptors(pool);
    if (failed == 0) {
        failed = start_threads(pool, options->threads);
    }
    if (failed != 0) {
        char reason[128];
        posix__offload_fini(posix);
        return errf(why, ERR_IO, "cannot start %u I/O threads: %s; lower --io-threads",
                    options->threads, err_errno_text(failed, reason, sizeof(reason)));
    }
    return ERR_OK;
}

unsigned posix_offload_default_threads(unsigned cpus)
{
    if (cpus < DEFAULT_CPUS_MIN) {
        return 0;
    }
    return MIN(cpus / 2, DEFAULT_THREADS_MAX);
}

static void collect_offload_metrics(void *ctx)
{
    struct posix_offload *pool = ctx;
    metric_set(pool->connections_metric, pool->offload_count);
    metric_set(pool->moves_metric, (double)pool->started_count);
    pthread_mutex_lock(&pool->lock);
    metric_set(pool->received_metric, (double)pool->received_bytes);
    metric_set(pool->sent_metric, (double)pool->sent_bytes);
    pthread_mutex_unlock(&pool->lock);
}

void posix_offload_metrics(struct env *env, struct metrics *metrics)
{
    struct posix_offload *pool = CONTAINER_OF(env, struct posix_env, env)->offload;
    struct metric *threads =
        metrics_gauge(metrics, "etcdc_io_threads", "Number of threads for socket I/O and TLS.", "");
    struct metric *connections =
        metrics_gauge(metrics, "etcdc_io_connections",
                      "Current number of connections served by I/O threads.", "");
    struct metric *moves =
        metrics_counter(metrics, "etcdc_io_connection_moves_total",
                        "Moves of a connection from the event loop to the I/O threads.", "");
    struct metric *received = metrics_counter(metrics, "etcdc_io_received_bytes_total",
                                              "Plaintext bytes read by I/O threads.", "");
    struct metric *sent = metrics_counter(metrics, "etcdc_io_sent_bytes_total",
                                          "Plaintext bytes written by I/O threads.", "");
    if (pool != NULL) {
        metric_set(threads, pool->thread_count);
        pool->connections_metric = connections;
        pool->moves_metric = moves;
        pool->received_metric = received;
        pool->sent_metric = sent;
        metrics_on_collect(metrics, collect_offload_metrics, pool);
    }
}

bool posix__offload_submit(struct posix_env *env, bool may_wait)
{
    struct posix_offload *pool = env->offload;
    if (pool == NULL) {
        return may_wait;
    }
    pool->had_many_transfers = pool->transfer_count >= TRANSFERS_MANY;
    pool->transfer_count = 0;
    if (pool->offload_count == 0) {
        return may_wait;
    }
    pthread_mutex_lock(&pool->lock);
    may_wait = may_wait && !pool->is_urgent;
    pool->is_loop_waiting = may_wait;
    unlock_and_wake(pool);
    return may_wait;
}

/* A callback may recall any socket, which also removes it from the batch. */
void posix__offload_reap(struct posix_env *env)
{
    struct posix_offload *pool = env->offload;
    struct list batch;
    if (pool == NULL || pool->offload_count == 0) {
        return;
    }
    list_init(&batch);
    pthread_mutex_lock(&pool->lock);
    pool->is_loop_waiting = false;
    pool->is_urgent = false;
    list_splice(&batch, &pool->ready);
    for (struct list *node = list_pop(&batch); node != NULL; node = list_pop(&batch)) {
        const struct offload *offload = CONTAINER_OF(node, struct offload, ready_link);
        uint32_t slot = offload->slot;
        pthread_mutex_unlock(&pool->lock);
        offload->fn(offload->ctx);
        pthread_mutex_lock(&pool->lock);
        struct offload *left = pool->slots[slot];
        if (left != NULL && left->wants_read && has_input(left)) {
            mark_ready(left, true);
        }
    }
    pthread_mutex_unlock(&pool->lock);
}

void posix__offload_fini(struct posix_env *env)
{
    struct posix_offload *pool = env->offload;
    if (pool == NULL) {
        return;
    }
    ASSERT(pool->offload_count == 0);
    pthread_mutex_lock(&pool->lock);
    pool->is_closing = true;
    pthread_mutex_unlock(&pool->lock);
    if (pool->thread_count > 0) {
        kick(pool);
    }
    for (unsigned i = 0; i < pool->thread_count; i++) {
        pthread_join(pool->threads[i].id, NULL);
    }
    if (pool->kick_fd >= 0) {
        close(pool->kick_fd);
    }
    if (pool->epoll_fd >= 0) {
        close(pool->epoll_fd);
    }
    pthread_cond_destroy(&pool->served);
    pthread_mutex_destroy(&pool->lock);
    mem_free(pool->threads);
    mem_free(pool);
    env->offload = NULL;
}

/* ---- sockets --------------------------------------------------------------------------------- */

enum offload_advice offload_advise(struct sock *sock, size_t len)
{
    const struct posix_sock *system = posix__sock_below(sock);
    const struct posix_env *env = system == NULL ? NULL : system->net->env;
    if (env == NULL || env->offload == NULL) {
        return OFFLOAD_NO;
    }
    struct posix_offload *pool = env->offload;
    if (pool->is_forced) {
        /* The length stands in for a random number, so that the loop makes some transfers, too. */
        return pool->is_restless && len % 3 == 0 ? OFFLOAD_NO : OFFLOAD_NOW;
    }
    pool->transfer_count++;
    bool is_concurrent =
        len >= BATCH_LEN || pool->transfer_count >= TRANSFERS_MANY || pool->had_many_transfers;
    bool is_saturated = env->worked_ns > 3 * env->waited_ns;
    return len >= HEAVY_LEN || (is_saturated && is_concurrent) ? OFFLOAD_IF_MANY : OFFLOAD_NO;
}

struct offload *offload_start(struct sock *sock, offload_fn *fn, void *ctx)
{
    struct posix_sock *system = posix__sock_below(sock);
    struct posix_offload *pool = system == NULL ? NULL : system->net->env->offload;
    if (pool == NULL || pool->offload_count == SLOT_COUNT) {
        return NULL;
    }
    ASSERT(!system->is_offloaded);
    ASSERT(!system->want_read);
    /* Only the loop changes the slots, so it may read them without the lock. */
    while (pool->slots[pool->next_slot] != NULL) {
        pool->next_slot = (pool->next_slot + 1) % SLOT_COUNT;
    }
    struct offload *offload = NEW(struct offload);
    *offload = (struct offload){.pool = pool,
                                .sock = sock,
                                .system = system,
                                .slot = pool->next_slot,
                                .fn = fn,
                                .ctx = ctx,
                                .may_read = true,
                                .read_err = ERR_AGAIN,
                                .may_write = true};
    list_init(&offload->queue_link);
    list_init(&offload->ready_link);
    list_init(&offload->inputs);
    system->want_write = false;
    system->is_offloaded = true;
    posix__sock_watch(system);
    pool->offload_count++;
    pool->started_count++;
    pthread_mutex_lock(&pool->lock);
    pool->slots[offload->slot] = offload;
    pthread_mutex_unlock(&pool->lock);
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                                .data.u32 = offload->slot};
    if (epoll_ctl(pool->epoll_fd, EPOLL_CTL_ADD, system->fd, &event) != 0) {
        offload_recall(&offload); /* The user's epoll watches are exhausted. */
    }
    return offload;
}

bool offload_is_restless(const struct offload *offload)
{
    return offload->pool->is_restless;
}

void offload_want_read(struct offload *offload, bool wanted)
{
    pthread_mutex_lock(&offload->pool->lock);
    offload->wants_read = wanted;
    if (wanted && has_input(offload)) {
        mark_ready(offload, true);
    }
    schedule(offload);
    pthread_mutex_unlock(&offload->pool->lock);
}

enum err offload_read(struct offload *offload, uint8_t **data_out, size_t *len_out)
{
    pthread_mutex_lock(&offload->pool->lock);
    struct list *node = list_pop(&offload->inputs);
    if (node == NULL) {
        enum err err = offload->read_err;
        pthread_mutex_unlock(&offload->pool->lock);
        return err;
    }
    struct input *input = CONTAINER_OF(node, struct input, link);
    offload->input_cost -= sizeof(*input) + input->len;
    offload->pool->input_cost -= sizeof(*input) + input->len;
    schedule(offload);
    pthread_mutex_unlock(&offload->pool->lock);
    *data_out = input->data;
    *len_out = input->len;
    mem_free(input);
    return ERR_OK;
}

void offload_write(struct offload *offload, const struct iov *iov, size_t count, bool is_awaited)
{
    ASSERT(count <= OFFLOAD_IOV_MAX);
    pthread_mutex_lock(&offload->pool->lock);
    ASSERT(offload->write_state == WRITE_NONE);
    offload->write_state = WRITE_REQUESTED;
    offload->is_write_awaited = is_awaited;
    offload->iov = iov;
    offload->iov_count = count;
    schedule(offload);
    pthread_mutex_unlock(&offload->pool->lock);
}

bool offload_written(struct offload *offload, bool is_awaited, enum err *err_out, size_t *len_out)
{
    pthread_mutex_lock(&offload->pool->lock);
    ASSERT(offload->write_state != WRITE_NONE);
    bool is_done = offload->write_state == WRITE_DONE;
    offload->is_write_awaited |= is_awaited;
    if (is_done) {
        offload->write_state = WRITE_NONE;
        *err_out = offload->write_err;
        *len_out = offload->written;
    }
    pthread_mutex_unlock(&offload->pool->lock);
    return is_done;
}

/* The caller holds the lock, which is released here. No thread serves the socket. */
static void release_offload(struct offload **offload_ptr)
{
    struct offload *offload = *offload_ptr;
    struct posix_offload *pool = offload->pool;
    *offload_ptr = NULL;
    list_del(&offload->queue_link);
    list_del(&offload->ready_link);
    pool->slots[offload->slot] = NULL;
    pool->input_cost -= offload->input_cost;
    pthread_mutex_unlock(&pool->lock);

    pool->offload_count--;
    int failed = epoll_ctl(pool->epoll_fd, EPOLL_CTL_DEL, offload->system->fd, NULL);
    ASSERT(failed == 0 || errno == ENOENT);
    offload->system->is_offloaded = false;
    if (is_write_due(offload)) {
        size_t written = 0;
        enum err err = sock_writev(offload->sock, offload->iov, offload->iov_count, &written);
        (void)err; /* The owner has abandoned the connection, and cannot react any more. */
    }
    while (!list_empty(&offload->inputs)) {
        struct input *input = CONTAINER_OF(list_pop(&offload->inputs), struct input, link);
        mem_clear(input->data, input->len);
        mem_free(input->data);
        mem_free(input);
    }
    mem_free(offload);
}

void offload_recall(struct offload **offload)
{
    struct posix_offload *pool = (*offload)->pool;
    pthread_mutex_lock(&pool->lock);
    (*offload)->is_recalled = true;
    while ((*offload)->is_served) {
        pthread_cond_wait(&pool->served, &pool->lock);
    }
    release_offload(offload);
}

bool offload_try_recall(struct offload **offload)
{
    const struct offload *current = *offload;
    pthread_mutex_lock(&current->pool->lock);
    /* The end of the stream is not lost: the next read reports it again. */
    bool has_error = current->read_err != ERR_AGAIN && current->read_err != ERR_EOF;
    if (current->is_served || current->write_state != WRITE_NONE || !list_empty(&current->inputs) ||
        has_error) {
        pthread_mutex_unlock(&current->pool->lock);
        return false;
    }
    release_offload(offload);
    return true;
}
