/* The I/O threads share one edge-triggered epoll set and one queue of sockets that have work. An io_pool holds the
 * threads; a `struct offload` is one socket that the loop has handed over to them.
 *
 *   loop thread                               any I/O thread
 *   offload_write(), offload_read() --queue--> transfer(): one write and one read, without the lock
 *   posix__offload_reap() <-----------ready--- publishes the results
 *
 * Wake-ups are the main cost, so both directions avoid them, and nothing spins. unlock_and_wake() decides on both.
 * The loop calls it once per iteration, just before it polls, and a thread before each system call.
 *
 *   wakes      if                                          a second wake-up is prevented by
 *   a thread   `queue` has sockets and a thread is idle    setting is_thread_wake_pending
 *   the loop   has_urgent_result and is_loop_waiting       clearing is_loop_waiting
 *
 * Urgent results are input or a read error while the owner wants to read, a short or failed write, and a
 * complete write for which the owner set wakes_loop_after_write. Others stay in `ready` until the loop wakes
 * anyway.
 *
 * Invariants:
 * 1. A socket is in `queue` only while no thread is using it.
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
#define WAKE_SLOT SLOT_COUNT /* Marks the epoll event of wake_fd. */
#define READ_LEN ((size_t)64 * 1024)
/* The read-ahead limit of a socket: as much as the loop reads from one socket in one iteration. */
#define READ_AHEAD_MAX ((size_t)256 * 1024)
/* Once all sockets together hold this much, the limit falls to READ_AHEAD_MIN and not to 0, so that paused sockets
 * cannot starve the others. */
#define READ_AHEAD_TOTAL_MAX ((size_t)16 * 1024 * 1024)
#define READ_AHEAD_MIN ((size_t)16 * 1024)
/* A transfer of this size costs the loop several times as much as handing it over. */
#define HEAVY_LEN ((size_t)16 * 1024)
/* A saturated loop also hands over smaller transfers if they are batches of this size, or this many
 * in one iteration. Saturation alone proves no concurrency: a preempted loop appears busy too. */
#define BATCH_LEN ((size_t)4 * 1024)
#define TRANSFERS_MANY 6
#define EVENTS_MAX 64
/* A busy thread checks for events after this many sockets. */
#define SOCKETS_PER_POLL 16
/* The loop, the WAL and the backend need CPUs too, and one loop cannot feed more threads than this. */
#define DEFAULT_CPUS_MIN 4
#define DEFAULT_THREADS_MAX 4

enum write_state {
    WRITE_NONE,
    WRITE_REQUESTED, /* From offload_write() until a thread has made the call. */
    WRITE_DONE,      /* Until offload_written() takes the result. */
};

/* The bytes of one read, until offload_read() takes them. */
struct input {
    struct list link;
    uint8_t *data;
    size_t len;
};

struct offload {
    struct io_pool *pool;
    struct sock *sock;           /* The outermost socket, which may encrypt. */
    struct posix_sock *raw_sock; /* The socket at the bottom of `sock`. */
    uint32_t slot;
    offload_fn *fn;
    void *ctx;

    /* The pool's lock protects the rest. */
    struct list queue_link;
    struct list ready_link;
    bool is_in_use;         /* A thread is reading or writing the socket. */
    bool is_being_recalled; /* offload_recall() has begun: do not queue the socket again. */
    bool wants_read;        /* Set by offload_want_read(). */
    bool may_read;          /* The socket may be readable (invariant 2). */
    bool has_hangup;        /* A FIN or reset has arrived, and no further edge will announce it. */
    struct list inputs;
    size_t buffered_bytes; /* The bytes of `inputs`, including their overhead. */
    enum err read_err;     /* Reported after `inputs`; ERR_AGAIN while the stream has not ended. */
    bool may_write;        /* The socket may be writable (invariant 2). */
    bool wakes_loop_after_write; /* Even a complete write is an urgent result. */
    enum write_state write_state;
    const struct iov *iov;
    size_t iov_count;
    enum err write_err;
    size_t written;
};

struct io_thread {
    struct io_pool *pool;
    pthread_t id;
    uint8_t buffer[READ_LEN];
};

struct io_pool {
    struct posix_env *env;
    /* The two test switches of offload_options. */
    bool is_forced;
    bool recalls_eagerly;
    int epoll_fd;
    int wake_fd; /* An eventfd that is never read: each write is an edge that wakes one thread. */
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
    pthread_cond_t transfer_done; /* A thread has finished with a socket that is being recalled. */
    struct offload *slots[SLOT_COUNT];
    struct list queue;           /* Sockets with a read or write to make. */
    struct list ready;           /* Sockets with a result for the loop. */
    unsigned idle_count;         /* Threads that wait in epoll. */
    bool is_thread_wake_pending; /* An idle thread is about to wake up. */
    bool has_urgent_result;      /* The loop must not wait before it has reaped `ready`. */
    bool is_loop_waiting;        /* The loop may be blocked in its poll, and has not been woken. */
    bool is_closing;
    size_t buffered_bytes;
    uint64_t received_bytes;
    uint64_t sent_bytes;
};

/* ---- scheduling; the lock is held ------------------------------------------------------------ */

/* Returns how many bytes the next read may take; 0 if no read is due. */
static size_t next_read_len(const struct offload *offload)
{
    size_t limit =
        offload->pool->buffered_bytes < READ_AHEAD_TOTAL_MAX ? READ_AHEAD_MAX : READ_AHEAD_MIN;
    if (!offload->wants_read || !offload->may_read || offload->read_err != ERR_AGAIN ||
        offload->buffered_bytes + READ_AHEAD_MIN > limit) {
        return 0;
    }
    size_t room = limit - offload->buffered_bytes;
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

/* Queues the socket for the threads if it has a read or write to make. */
static void schedule(struct offload *offload)
{
    if (!offload->is_in_use && !offload->is_being_recalled && list_empty(&offload->queue_link) &&
        (is_write_due(offload) || next_read_len(offload) > 0)) {
        list_add_tail(&offload->pool->queue, &offload->queue_link);
    }
}

/* Lists the socket for a callback in the next posix__offload_reap(). */
static void mark_ready(struct offload *offload, bool is_urgent)
{
    if (list_empty(&offload->ready_link)) {
        list_add_tail(&offload->pool->ready, &offload->ready_link);
    }
    offload->pool->has_urgent_result |= is_urgent;
}

static void wake_one_thread(const struct io_pool *pool)
{
    int failed = eventfd_write(pool->wake_fd, 1);
    ASSERT(failed == 0);
}

/* Releases the lock, and then wakes a thread and the loop if they have work. */
static void unlock_and_wake(struct io_pool *pool)
{
    bool wakes_thread =
        !list_empty(&pool->queue) && pool->idle_count > 0 && !pool->is_thread_wake_pending;
    bool wakes_loop = pool->has_urgent_result && pool->is_loop_waiting;
    pool->is_thread_wake_pending |= wakes_thread;
    pool->is_loop_waiting &= !wakes_loop;
    pthread_mutex_unlock(&pool->lock);
    if (wakes_loop) {
        env_wake(&pool->env->env);
    }
    if (wakes_thread) {
        wake_one_thread(pool);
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
    /* After a short write the socket is full, and the next write waits for an edge. */
    offload->may_write |= is_complete;
    mark_ready(offload, offload->wakes_loop_after_write || !is_complete);
}

static void publish_read(struct offload *offload, enum err err, struct input *input,
                         size_t read_max)
{
    if (input != NULL) {
        list_add_tail(&offload->inputs, &input->link);
        offload->buffered_bytes += sizeof(*input) + input->len;
        offload->pool->buffered_bytes += sizeof(*input) + input->len;
        offload->pool->received_bytes += input->len;
        /* Read again only after a full read, or to get the end of the stream: a short read has emptied the socket. */
        offload->may_read |= input->len == read_max || offload->has_hangup;
    } else {
        offload->read_err = err;
    }
    if (err != ERR_AGAIN) {
        mark_ready(offload, offload->wants_read);
    }
}

/* Reads once, and copies the bytes into an allocation of their own size. The thread's buffer is cleared, because it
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
static void transfer(struct io_thread *thread, struct offload *offload)
{
    struct io_pool *pool = thread->pool;
    bool writes = is_write_due(offload);
    size_t read_max = next_read_len(offload);
    offload->is_in_use = true;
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
    offload->is_in_use = false;
    schedule(offload);
    if (offload->is_being_recalled) {
        pthread_cond_signal(&pool->transfer_done);
    }
}

static void note_event(struct io_pool *pool, const struct epoll_event *event)
{
    if (event->data.u32 == WAKE_SLOT) {
        pool->is_thread_wake_pending = false;
        return;
    }
    struct offload *offload = pool->slots[event->data.u32];
    if (offload != NULL) {
        bool has_hangup = (event->events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
        offload->has_hangup |= has_hangup;
        offload->may_read |= has_hangup || (event->events & EPOLLIN) != 0;
        offload->may_write |= has_hangup || (event->events & EPOLLOUT) != 0;
        schedule(offload);
    }
}

/* Takes events from epoll and queues their sockets. Blocks only if the queue is empty. The lock is released
 * meanwhile. */
static void collect_events(struct io_pool *pool)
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
    struct io_pool *pool = thread->pool;
    char name[16];
    snprintf(name, sizeof(name), "io-%u", (unsigned)(thread - pool->threads) + 1);
    pthread_setname_np(pthread_self(), name);
    pthread_mutex_lock(&pool->lock);
    while (!pool->is_closing) {
        collect_events(pool);
        for (unsigned i = 0; i < SOCKETS_PER_POLL && !list_empty(&pool->queue); i++) {
            transfer(thread, CONTAINER_OF(list_pop(&pool->queue), struct offload, queue_link));
        }
    }
    pthread_mutex_unlock(&pool->lock);
    wake_one_thread(pool); /* Each exiting thread wakes the next. */
    return NULL;
}

/* ---- the pool -------------------------------------------------------------------------------- */

/* Returns an errno value. */
static int start_threads(struct io_pool *pool, unsigned count)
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
static int open_descriptors(struct io_pool *pool)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.u32 = WAKE_SLOT};
    pool->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    pool->wake_fd = pool->epoll_fd < 0 ? -1 : eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (pool->wake_fd < 0 || epoll_ctl(pool->epoll_fd, EPOLL_CTL_ADD, pool->wake_fd, &event) != 0) {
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
    struct io_pool *pool = NEW(struct io_pool);
    posix->offload = pool;
    pool->env = posix;
    pool->is_forced = options->is_forced;
    pool->recalls_eagerly = options->recalls_eagerly;
    pthread_mutex_init(&pool->lock, NULL);
    pthread_cond_init(&pool->transfer_done, NULL);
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
    struct io_pool *pool = ctx;
    metric_set(pool->connections_metric, pool->offload_count);
    metric_set(pool->moves_metric, (double)pool->started_count);
    pthread_mutex_lock(&pool->lock);
    metric_set(pool->received_metric, (double)pool->received_bytes);
    metric_set(pool->sent_metric, (double)pool->sent_bytes);
    pthread_mutex_unlock(&pool->lock);
}

void posix_offload_metrics(struct env *env, struct metrics *metrics)
{
    struct io_pool *pool = CONTAINER_OF(env, struct posix_env, env)->offload;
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

/* Runs just before the loop polls, and wakes a thread for the work of this iteration. Returns whether the poll may
 * block: `may_wait`, unless an urgent result is ready. */
bool posix__offload_submit(struct posix_env *env, bool may_wait)
{
    struct io_pool *pool = env->offload;
    if (pool == NULL) {
        return may_wait;
    }
    pool->had_many_transfers = pool->transfer_count >= TRANSFERS_MANY;
    pool->transfer_count = 0;
    if (pool->offload_count == 0) {
        return may_wait;
    }
    pthread_mutex_lock(&pool->lock);
    may_wait = may_wait && !pool->has_urgent_result;
    pool->is_loop_waiting = may_wait;
    unlock_and_wake(pool);
    return may_wait;
}

/* Runs the callback of each socket in `ready`. A callback may recall any socket, which also removes it from the
 * batch. */
void posix__offload_reap(struct posix_env *env)
{
    struct io_pool *pool = env->offload;
    struct list batch;
    if (pool == NULL || pool->offload_count == 0) {
        return;
    }
    list_init(&batch);
    pthread_mutex_lock(&pool->lock);
    pool->is_loop_waiting = false;
    pool->has_urgent_result = false;
    list_splice(&batch, &pool->ready);
    for (struct list *node = list_pop(&batch); node != NULL; node = list_pop(&batch)) {
        const struct offload *offload = CONTAINER_OF(node, struct offload, ready_link);
        uint32_t slot = offload->slot;
        pthread_mutex_unlock(&pool->lock);
        offload->fn(offload->ctx);
        pthread_mutex_lock(&pool->lock);
        /* Look the socket up again, because the callback may have freed it. Unread input gets another callback. */
        struct offload *remaining = pool->slots[slot];
        if (remaining != NULL && remaining->wants_read && has_input(remaining)) {
            mark_ready(remaining, true);
        }
    }
    pthread_mutex_unlock(&pool->lock);
}

void posix__offload_fini(struct posix_env *env)
{
    struct io_pool *pool = env->offload;
    if (pool == NULL) {
        return;
    }
    ASSERT(pool->offload_count == 0);
    pthread_mutex_lock(&pool->lock);
    pool->is_closing = true;
    pthread_mutex_unlock(&pool->lock);
    if (pool->thread_count > 0) {
        wake_one_thread(pool);
    }
    for (unsigned i = 0; i < pool->thread_count; i++) {
        pthread_join(pool->threads[i].id, NULL);
    }
    if (pool->wake_fd >= 0) {
        close(pool->wake_fd);
    }
    if (pool->epoll_fd >= 0) {
        close(pool->epoll_fd);
    }
    pthread_cond_destroy(&pool->transfer_done);
    pthread_mutex_destroy(&pool->lock);
    mem_free(pool->threads);
    mem_free(pool);
    env->offload = NULL;
}

/* ---- sockets --------------------------------------------------------------------------------- */

enum offload_advice offload_advise(struct sock *sock, size_t len)
{
    const struct posix_sock *raw_sock = posix__sock_below(sock);
    const struct posix_env *env = raw_sock == NULL ? NULL : raw_sock->net->env;
    if (env == NULL || env->offload == NULL) {
        return OFFLOAD_NO;
    }
    struct io_pool *pool = env->offload;
    if (pool->is_forced) {
        /* The length stands in for a random number, so that the loop makes some transfers, too. */
        return pool->recalls_eagerly && len % 3 == 0 ? OFFLOAD_NO : OFFLOAD_NOW;
    }
    pool->transfer_count++;
    bool is_concurrent =
        len >= BATCH_LEN || pool->transfer_count >= TRANSFERS_MANY || pool->had_many_transfers;
    /* The loop is saturated if it works for more than 75 % of the time. */
    bool is_saturated = env->worked_ns > 3 * env->waited_ns;
    return len >= HEAVY_LEN || (is_saturated && is_concurrent) ? OFFLOAD_IF_MANY : OFFLOAD_NO;
}

struct offload *offload_start(struct sock *sock, offload_fn *fn, void *ctx)
{
    struct posix_sock *raw_sock = posix__sock_below(sock);
    struct io_pool *pool = raw_sock == NULL ? NULL : raw_sock->net->env->offload;
    if (pool == NULL || pool->offload_count == SLOT_COUNT) {
        return NULL;
    }
    ASSERT(!raw_sock->is_offloaded);
    ASSERT(!raw_sock->want_read);
    /* Only the loop changes the slots, so it may read them without the lock. */
    while (pool->slots[pool->next_slot] != NULL) {
        pool->next_slot = (pool->next_slot + 1) % SLOT_COUNT;
    }
    struct offload *offload = NEW(struct offload);
    *offload = (struct offload){.pool = pool,
                                .sock = sock,
                                .raw_sock = raw_sock,
                                .slot = pool->next_slot,
                                .fn = fn,
                                .ctx = ctx,
                                .may_read = true,
                                .read_err = ERR_AGAIN,
                                .may_write = true};
    list_init(&offload->queue_link);
    list_init(&offload->ready_link);
    list_init(&offload->inputs);
    raw_sock->want_write = false;
    raw_sock->is_offloaded = true;
    posix__sock_watch(raw_sock);
    pool->offload_count++;
    pool->started_count++;
    pthread_mutex_lock(&pool->lock);
    pool->slots[offload->slot] = offload;
    pthread_mutex_unlock(&pool->lock);
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET,
                                .data.u32 = offload->slot};
    if (epoll_ctl(pool->epoll_fd, EPOLL_CTL_ADD, raw_sock->fd, &event) != 0) {
        offload_recall(&offload); /* The user's epoll watches are exhausted. */
    }
    return offload;
}

bool offload_recalls_eagerly(const struct offload *offload)
{
    return offload->pool->recalls_eagerly;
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
    offload->buffered_bytes -= sizeof(*input) + input->len;
    offload->pool->buffered_bytes -= sizeof(*input) + input->len;
    schedule(offload);
    pthread_mutex_unlock(&offload->pool->lock);
    *data_out = input->data;
    *len_out = input->len;
    mem_free(input);
    return ERR_OK;
}

void offload_write(struct offload *offload, const struct iov *iov, size_t count, bool wakes_loop)
{
    ASSERT(count <= OFFLOAD_IOV_MAX);
    pthread_mutex_lock(&offload->pool->lock);
    ASSERT(offload->write_state == WRITE_NONE);
    offload->write_state = WRITE_REQUESTED;
    offload->wakes_loop_after_write = wakes_loop;
    offload->iov = iov;
    offload->iov_count = count;
    schedule(offload);
    pthread_mutex_unlock(&offload->pool->lock);
}

bool offload_written(struct offload *offload, bool wakes_loop, enum err *err_out, size_t *len_out)
{
    pthread_mutex_lock(&offload->pool->lock);
    ASSERT(offload->write_state != WRITE_NONE);
    bool is_done = offload->write_state == WRITE_DONE;
    offload->wakes_loop_after_write |= wakes_loop;
    if (is_done) {
        offload->write_state = WRITE_NONE;
        *err_out = offload->write_err;
        *len_out = offload->written;
    }
    pthread_mutex_unlock(&offload->pool->lock);
    return is_done;
}

/* Returns the socket to the loop, makes a write that is still due, and frees the offload. The caller holds the
 * lock, which is released here. No thread may be using the socket. */
static void release_offload(struct offload **offload_ptr)
{
    struct offload *offload = *offload_ptr;
    struct io_pool *pool = offload->pool;
    *offload_ptr = NULL;
    list_del(&offload->queue_link);
    list_del(&offload->ready_link);
    pool->slots[offload->slot] = NULL;
    pool->buffered_bytes -= offload->buffered_bytes;
    pthread_mutex_unlock(&pool->lock);

    pool->offload_count--;
    int failed = epoll_ctl(pool->epoll_fd, EPOLL_CTL_DEL, offload->raw_sock->fd, NULL);
    ASSERT(failed == 0 || errno == ENOENT);
    offload->raw_sock->is_offloaded = false;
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
    struct io_pool *pool = (*offload)->pool;
    pthread_mutex_lock(&pool->lock);
    (*offload)->is_being_recalled = true;
    while ((*offload)->is_in_use) {
        pthread_cond_wait(&pool->transfer_done, &pool->lock);
    }
    release_offload(offload);
}

bool offload_try_recall(struct offload **offload)
{
    const struct offload *current = *offload;
    pthread_mutex_lock(&current->pool->lock);
    /* The end of the stream is not lost: the next read reports it again. */
    bool has_error = current->read_err != ERR_AGAIN && current->read_err != ERR_EOF;
    if (current->is_in_use || current->write_state != WRITE_NONE || !list_empty(&current->inputs) ||
        has_error) {
        pthread_mutex_unlock(&current->pool->lock);
        return false;
    }
    release_offload(offload);
    return true;
}
