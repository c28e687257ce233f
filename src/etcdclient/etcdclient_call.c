/* Error codes, the life cycle of a call, and cancellation.
 *
 * A "handle" is a struct etcd_client, which has its own thread and event loop (etcdclient_loop.c). A call is one
 * asynchronous operation on that loop:
 *
 *  1. etcd__call_wait() (blocking) or etcd__call_post() (with a callback) queues it from any thread.
 *  2. call_run() invokes its start() on the loop.
 *  3. etcd__finish() ends it exactly once: it wakes the blocked caller, or delivers done().
 *
 * To end a call early, its abandon() releases what is in flight, and the caller of abandon() finishes it. A call
 * with a cancel() function finishes itself after a cancellation. */
#include "client/cause.h"
#include "client/client_priv.h"
#include "etcdclient/etcdclient_priv.h"

#include <stdio.h>

/* ---- errors ------------------------------------------------------------------------------ */

int etcd__code_of(const char *text)
{
    static const struct {
        const char *text;
        int code;
    } known[] = {
        {"", ETCD_OK},
        {"mutex: Locked by another session", ETCD_LOCKED},
        {"mutex: session is expired", ETCD_SESSION_LOST},
        {"election: session is expired", ETCD_SESSION_LOST},
        {"etcdserver: requested lease not found", ETCD_SESSION_LOST},
        {"election: not leader", ETCD_NOT_LEADER},
        {"election: no leader", ETCD_NO_LEADER},
        {"context deadline exceeded", ETCD_DEADLINE_EXCEEDED},
    };
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        if (strcmp(known[i].text, text) == 0) {
            return known[i].code;
        }
    }
    return (int)client_error_status(text);
}

int etcd__error(struct etcd_error *error, int code, const char *text)
{
    if (error != NULL) {
        error->code = code;
        error->text[0] = 0;
        if (text[0] != 0) {
            snprintf(error->text, sizeof(error->text), "%s", text);
        }
    }
    return code;
}

bool etcd__is_current(const struct etcd_client *client)
{
    return posix_thread_is_current(client->thread);
}

int etcd__wrong_thread(struct etcd_error *error)
{
    return etcd__error(error, ETCD_WRONG_THREAD,
                       "a blocking etcd client function must not be called from a client callback");
}

bool etcd__is_forked(const struct etcd_client *client)
{
    return posix_thread_is_left_behind(client->thread);
}

int etcd__forked(struct etcd_error *error)
{
    return etcd__error(
        error, ETCD_CLOSED,
        "an etcd client cannot be used across fork(): open a new client in the child process");
}

int etcd__may_wait(const struct etcd_client *client, struct etcd_error *error)
{
    if (client == NULL) {
        return etcd__error(error, ETCD_INVALID_ARGUMENT,
                           "the client argument is NULL: open a client first");
    }
    if (etcd__is_forked(client)) {
        return etcd__forked(error);
    }
    return etcd__is_current(client) ? etcd__wrong_thread(error) : ETCD_OK;
}

mono_ns etcd__deadline(const struct etcd_client *client, uint32_t timeout_ms)
{
    return timeout_ms == 0 || timeout_ms == ETCD_NO_TIMEOUT
               ? UINT64_MAX
               : env_now_mono(client->env) + (uint64_t)timeout_ms * NS_PER_MS;
}

/* ---- calls ------------------------------------------------------------------------------- */

/* A cancellation token: etcd_cancel() ends all calls that were given it, including later ones. */
struct etcd_canceler {
    struct etcd_client *client;
    struct etcd__task free; /* runs canceler_free() */
    atomic_size_t refs;
    /* Used only on the handle's thread. */
    struct list calls;
    bool is_canceled;
};

static void cancel_all(struct etcd_canceler *canceler);

/* Starts a call on the loop. A call whose canceler has already fired is started too and then canceled, so that it
 * ends on the same path as any other. */
static void call_run(struct etcd__task *task)
{
    struct etcd__call *call = CONTAINER_OF(task, struct etcd__call, task);
    struct etcd_canceler *canceler = call->canceler;
    list_add_tail(&call->client->calls, &call->link);
    if (call->client->is_closing) {
        etcd__close_call(call);
        return;
    }
    if (canceler != NULL) {
        list_add_tail(&canceler->calls, &call->cancel_link);
    }
    call->start(call);
    if (canceler != NULL && canceler->is_canceled) {
        cancel_all(canceler);
    }
}

void etcd__call_init(struct etcd__call *call, struct etcd_client *client,
                     void (*start)(struct etcd__call *call), const struct etcd_limits *limits,
                     uint32_t timeout_ms)
{
    memset(call, 0, sizeof(*call));
    etcd__task_init(&call->task, call_run);
    list_init(&call->link);
    list_init(&call->cancel_link);
    call->client = client;
    call->start = start;
    call->timeout_ms = timeout_ms;
    if (limits != NULL) {
        call->timeout_ms = limits->timeout_ms == 0 ? timeout_ms : limits->timeout_ms;
        call->canceler = limits->canceler;
    }
}

void etcd__call_post(struct etcd__call *call, void (*done)(struct etcd__call *call))
{
    call->done = done;
    if (etcd__is_forked(call->client)) {
        etcd__forked(&call->error);
        done(call);
        return;
    }
    etcd__post(call->client, &call->task);
}

int etcd__call_wait(struct etcd__call *call, struct etcd_error *error)
{
    int code = etcd__may_wait(call->client, error);
    if (code != ETCD_OK) {
        return code;
    }
    etcd__run_and_wait(call->client, &call->task);
    return etcd__error(error, call->error.code, call->error.text);
}

/* Stores the call's result code and message. If a deadline expired while no endpoint was usable, the message also
 * gives the reason. */
static void set_result(struct etcd__call *call, int code, const char *text)
{
    struct buf cause = {0};
    call->error.code = code;
    if (code == ETCD_DEADLINE_EXCEEDED) {
        client_explain_timeout(call->client->client, &cause);
    }
    if (code != ETCD_OK) {
        snprintf(call->error.text, sizeof(call->error.text), "%s%s", text, buf_cstr(&cause));
    }
    buf_fini(&cause);
}

static void call_run_done(struct etcd__task *task)
{
    struct etcd__call *call = CONTAINER_OF(task, struct etcd__call, task);
    call->done(call);
}

void etcd__uncount(struct etcd__call *call)
{
    if (call->is_counted) {
        call->is_counted = false;
        atomic_fetch_sub(&call->client->requests, 1);
    }
}

void etcd__finish(struct etcd__call *call, int code, const char *text)
{
    struct etcd_client *client = call->client;
    list_del(&call->link);
    list_del(&call->cancel_link);
    /* Count consecutive blocking calls that overlap no other. After enough of them, callers run the loop themselves. */
    client->lone_calls =
        call->done == NULL && list_empty(&client->calls) ? client->lone_calls + 1 : 0;
    set_result(call, code, text);
    if (call->done == NULL) { /* a blocking call */
        etcd__uncount(call);  /* before the gate opens: the caller may then close the client */
        posix_gate_open(&call->task.gate);
        return;
    }
    call->task.run = call_run_done;
    etcd__tell(client, &call->task); /* runs done(), or queues it for etcd_dispatch() */
}

void etcd__close_call(struct etcd__call *call)
{
    if (call->abandon != NULL) {
        call->abandon(call);
    }
    etcd__finish(call, ETCD_CLOSED, "the client is closed");
}

/* ---- canceling --------------------------------------------------------------------------- */

struct etcd_canceler *etcd_canceler_new(struct etcd_client *client)
{
    struct etcd_canceler *canceler = NEW(struct etcd_canceler);
    canceler->client = client;
    atomic_init(&canceler->refs, 1);
    list_init(&canceler->calls);
    return canceler;
}

struct etcd_canceler *etcd__canceler_ref(struct etcd_canceler *canceler)
{
    if (canceler != NULL) {
        atomic_fetch_add(&canceler->refs, 1);
    }
    return canceler;
}

/* Cancels all calls, on the handle's thread. Each call is unlinked first, because its cancellation may finish later,
 * or run a callback that starts other calls. */
static void cancel_all(struct etcd_canceler *canceler)
{
    canceler->is_canceled = true;
    for (struct list *node = list_pop(&canceler->calls); node != NULL;
         node = list_pop(&canceler->calls)) {
        struct etcd__call *call = CONTAINER_OF(node, struct etcd__call, cancel_link);
        if (call->cancel != NULL) {
            call->cancel(call);
            continue;
        }
        if (call->abandon != NULL) {
            call->abandon(call);
        }
        etcd__finish(call, ETCD_CANCELED, "the call was canceled");
    }
}

/* The task that carries etcd_cancel() to the handle's thread. */
struct canceling {
    struct etcd__task task;
    struct etcd_canceler *canceler;
};

static void canceling_run(struct etcd__task *task)
{
    struct canceling *canceling = CONTAINER_OF(task, struct canceling, task);
    struct etcd_canceler *canceler = canceling->canceler;
    mem_free(canceling);
    cancel_all(canceler);
}

void etcd_cancel(struct etcd_canceler *canceler)
{
    if (etcd__is_forked(canceler->client)) {
        return;
    }
    struct canceling *canceling = NEW(struct canceling);
    etcd__task_init(&canceling->task, canceling_run);
    canceling->canceler = canceler;
    etcd__post(canceler->client, &canceling->task);
}

/* Detaches the remaining calls, which continue, and frees the canceler. It runs as a task, and therefore after every
 * call that was posted with this canceler. */
static void canceler_free(struct etcd__task *task)
{
    struct etcd_canceler *canceler = CONTAINER_OF(task, struct etcd_canceler, free);
    while (list_pop(&canceler->calls) != NULL) {
    }
    mem_free(canceler);
}

void etcd_canceler_free(struct etcd_canceler **out)
{
    struct etcd_canceler *canceler = *out;
    if (canceler == NULL) {
        return;
    }
    *out = NULL;
    if (atomic_fetch_sub(&canceler->refs, 1) > 1) {
        return;
    }
    if (etcd__is_forked(canceler->client)) {
        mem_free(canceler);
        return;
    }
    etcd__task_init(&canceler->free, canceler_free);
    etcd__post(canceler->client, &canceler->free);
}
