/* A flight is one execution of a blocking function, on a thread of its own. A blocking_call is one caller that
 * waits for a flight.
 *
 * 1. The loop starts the flight.
 * 2. The thread runs the function, sets is_done, wakes the loop, and waits to be released.
 * 3. The loop passes the result to the callers (posix__blocking_reap()).
 * 4. The loop releases the flight, and the thread runs the flight `next`, or exits.
 *
 * One finished flight, env->spare_flight, delays step 4 until the next flight starts, which reuses its thread:
 * every TLS handshake reads the certificate files, and a new thread for each would add about 5 % to its cost.
 *
 * The loop and the thread each hold a reference, and the last one frees the flight. The loop releases an unfinished
 * flight only when the environment is freed. */
#include "env/posix/posix_blocking.h"

#include "base/mem.h"
#include "env/posix/posix_priv.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>

/* The limit on concurrent flights of one function. A further call fails immediately, and its caller retries as after
 * any failed look-up. A cluster has far fewer names. */
#define FLIGHTS_MAX 256
/* Name service modules need some 100 KiB; the default of 8 MiB would exhaust a small RLIMIT_AS. */
#define STACK_BYTES ((size_t)1 << 20)

struct flight {
    struct list link;  /* in env->flights; loop thread only */
    struct list calls; /* loop thread only */
    const char *name;
    blocking_fn *fn;
    struct buf request;
    /* Used only by the loop, as is has_thread. The thread is joinable until the flight is released. */
    pthread_t thread;
    bool has_thread;
    /* The thread owns `response`, `why` and `err` until is_done. */
    struct buf response;
    struct errbuf why;
    enum err err;

    pthread_mutex_t lock;
    struct posix_env *env; /* under the lock; NULL: the environment is gone */
    bool is_done;          /* under the lock */
    pthread_cond_t released;
    bool is_released;    /* under the lock: the thread runs `next`, or exits */
    struct flight *next; /* under the lock */
    atomic_uint refs;
};

struct blocking_call {
    struct list link; /* of flight->calls */
    blocking_done_fn *done;
    void *ctx;
};

static void flight_unref(struct flight *flight)
{
    if (atomic_fetch_sub(&flight->refs, 1) == 1) {
        pthread_mutex_destroy(&flight->lock);
        pthread_cond_destroy(&flight->released);
        buf_fini(&flight->request);
        buf_fini(&flight->response);
        mem_free(flight);
    }
}

static void flight_finish(struct flight *flight)
{
    pthread_mutex_lock(&flight->lock);
    flight->is_done = true;
    if (flight->env != NULL) {
        uv_async_send(&flight->env->async);
    }
    pthread_mutex_unlock(&flight->lock);
}

static bool flight_is_done(struct flight *flight)
{
    pthread_mutex_lock(&flight->lock);
    bool is_done = flight->is_done;
    pthread_mutex_unlock(&flight->lock);
    return is_done;
}

/* Blocks until the loop releases the flight. Returns the next flight for this thread, or NULL. */
static struct flight *flight_await_release(struct flight *flight)
{
    pthread_mutex_lock(&flight->lock);
    while (!flight->is_released) {
        pthread_cond_wait(&flight->released, &flight->lock);
    }
    struct flight *next = flight->next;
    pthread_mutex_unlock(&flight->lock);
    return next;
}

static void *flight_main(void *ctx)
{
    struct flight *flight = ctx;
    while (flight != NULL) {
        pthread_setname_np(pthread_self(), flight->name);
        flight->err = flight->fn(buf_slice(&flight->request), &flight->response, &flight->why);
        flight_finish(flight);
        struct flight *next = flight_await_release(flight);
        flight_unref(flight);
        flight = next;
    }
    return NULL;
}

/* Drops the loop's reference. The flight's thread runs `next`, or exits if that is NULL. */
static void flight_release(struct flight *flight, struct flight *next)
{
    pthread_mutex_lock(&flight->lock);
    flight->env = NULL;
    flight->is_released = true;
    flight->next = next;
    pthread_mutex_unlock(&flight->lock);
    pthread_cond_signal(&flight->released);
    flight_unref(flight);
}

/* Releases the flight, and lets its thread exit without being joined. */
static void flight_detach(struct flight *flight)
{
    if (flight->has_thread) {
        pthread_detach(flight->thread);
    }
    flight_release(flight, NULL);
}

/* Runs the flight on the spare flight's thread, or else on a new one. Returns 0 or an errno value. */
static int flight_start_thread(struct flight *flight)
{
    struct flight *spare = flight->env->spare_flight;
    if (spare != NULL) {
        flight->env->spare_flight = NULL;
        flight->thread = spare->thread;
        flight_release(spare, flight);
        return 0;
    }
    return posix__thread_create(&flight->thread, STACK_BYTES, true, flight_main, flight);
}

/* Returns the unreaped flight with the same function and request, or starts one. A flight that gets no thread
 * finishes immediately with an error. */
static struct flight *flight_join_or_start(struct posix_env *env, const char *name, blocking_fn *fn,
                                           struct slice request)
{
    size_t count = 0;
    LIST_FOR_EACH (&env->flights, node) {
        struct flight *other = CONTAINER_OF(node, struct flight, link);
        if (other->fn == fn && slice_eq(buf_slice(&other->request), request)) {
            return other;
        }
        count += other->fn == fn;
    }
    struct flight *flight = NEW(struct flight);
    flight->name = name;
    flight->fn = fn;
    flight->env = env;
    atomic_init(&flight->refs, 2);
    buf_append_slice(&flight->request, request);
    (void)buf_cstr(&flight->request); /* Appends the zero byte that blocking_fn promises. */
    list_init(&flight->calls);
    pthread_mutex_init(&flight->lock, NULL);
    pthread_cond_init(&flight->released, NULL);
    list_add_tail(&env->flights, &flight->link);
    int failed = count < FLIGHTS_MAX ? flight_start_thread(flight) : EAGAIN;
    flight->has_thread = failed == 0;
    if (failed != 0) {
        char reason[128];
        flight->err = errf(
            &flight->why, ERR_IO,
            "cannot start a thread for a %s request (%zu earlier requests have not finished): %s",
            name, count, err_errno_text(failed, reason, sizeof(reason)));
        atomic_store(&flight->refs, 1);
        flight_finish(flight);
    }
    return flight;
}

bool posix_blocking_is_available(const struct env *env)
{
    return env->ops->executor_new == posix__executor_new;
}

struct blocking_call *posix_blocking_start(struct env *env, const char *name, blocking_fn *fn,
                                           struct slice request, blocking_done_fn *done, void *ctx)
{
    ASSERT(posix_blocking_is_available(env));
    struct flight *flight =
        flight_join_or_start(CONTAINER_OF(env, struct posix_env, env), name, fn, request);
    struct blocking_call *call = NEW(struct blocking_call);
    call->done = done;
    call->ctx = ctx;
    list_add_tail(&flight->calls, &call->link);
    return call;
}

void posix_blocking_cancel(struct blocking_call **call)
{
    if (*call != NULL) {
        list_del(&(*call)->link);
        mem_free(*call);
        *call = NULL;
    }
}

void posix__blocking_reap(struct posix_env *env)
{
    /* Finished flights leave the list first, so that a call from a done() starts a new one. */
    struct list finished;
    list_init(&finished);
    LIST_FOR_EACH (&env->flights, node) {
        if (flight_is_done(CONTAINER_OF(node, struct flight, link))) {
            list_del(node);
            list_add_tail(&finished, node);
        }
    }
    for (struct list *node = list_pop(&finished); node != NULL; node = list_pop(&finished)) {
        struct flight *flight = CONTAINER_OF(node, struct flight, link);
        while (!list_empty(&flight->calls)) {
            struct blocking_call *call =
                CONTAINER_OF(list_pop(&flight->calls), struct blocking_call, link);
            call->done(flight->err, buf_slice(&flight->response), flight->why.text, call->ctx);
            mem_free(call);
        }
        if (flight->has_thread && env->spare_flight == NULL) {
            buf_fini(&flight->response);
            env->spare_flight = flight;
        } else {
            flight_detach(flight);
        }
    }
}

void posix__blocking_fini(struct posix_env *env)
{
    while (!list_empty(&env->flights)) {
        struct flight *flight = CONTAINER_OF(list_pop(&env->flights), struct flight, link);
        ASSERT(list_empty(&flight->calls));
        flight_detach(flight);
    }
    /* Join the spare flight's thread, so that the client library can be unloaded. It is idle, so this is quick. */
    if (env->spare_flight != NULL) {
        pthread_t thread = env->spare_flight->thread;
        flight_release(env->spare_flight, NULL);
        pthread_join(thread, NULL);
    }
}
