/* The task queue of a handle (struct etcd_client), and the choice of the thread that runs its event loop.
 *
 * Normally the handle's own thread runs the loop. A blocking call then needs two thread switches, which cost more
 * than the rest of the call. So, when blocking calls come one at a time and nothing else is in flight, the handle's
 * thread lends the loop out, and the next caller runs it until its response arrives. client->loop_at is one of:
 *
 *   OWN    The handle's thread runs the loop.
 *   FREE   No thread runs it. The next blocking call borrows it. The handle's thread takes it back when a task
 *          is posted, or after FREE_NS without a call.
 *   LENT   A caller runs it until its own call has finished, or a task is posted.
 *
 * Callbacks run on the handle's thread in all three states: see etcd__run_on_own_thread(). Input that arrives while
 * the loop is free is read up to FREE_NS late. That is too late for a watch, so the loop is not lent while one is
 * open.
 *
 * The queue is drained once per loop iteration, so only a thread that finds it empty has to wake the loop. */
#include "etcdclient/etcdclient_priv.h"

#include "env/posix/posix_process.h"
#include "net/tls/tls_host.h"

/* The loop is lent after this many consecutive blocking calls that overlapped no other call. */
#define LONE_CALLS_MIN 16
/* How long the loop stays free without a call before the handle's thread takes it back. */
#define FREE_NS (10 * NS_PER_MS)
/* TLS has its buffers on the stack. A thread with less free stack does not borrow the loop. */
#define TLS_STACK_BYTES ((size_t)512 * 1024)

/* ---- tasks ------------------------------------------------------------------------------- */

void etcd__task_init(struct etcd__task *task, void (*run)(struct etcd__task *task))
{
    list_init(&task->link);
    task->run = run;
    task->gate = (struct posix_gate){0};
    task->is_awaited = false;
}

void etcd__wake_loop(struct etcd_client *client)
{
    if (client->loop_at == ETCD__LOOP_FREE) {
        posix_monitor_notify(client->monitor);
        return;
    }
    atomic_store(&client->is_wanted, true); /* makes a borrower return the loop */
    loop_wake(client->loop);
}

void etcd__post(struct etcd_client *client, struct etcd__task *task)
{
    posix_monitor_enter(client->monitor);
    bool is_first = list_empty(&client->queue);
    bool is_own = client->loop_at == ETCD__LOOP_OWN;
    list_add_tail(&client->queue, &task->link);
    /* Only the first task in the queue wakes the loop, in a way that depends on who runs it:
     *   FREE or LENT              etcd__wake_loop(), inside the monitor
     *   OWN, from another thread  loop_wake() after the monitor; waking_count keeps the loop alive until then
     *   OWN, from that thread     `drain` keeps the next iteration from sleeping */
    if (is_first && !is_own) {
        etcd__wake_loop(client);
    }
    bool must_wake = is_first && is_own && !etcd__is_current(client);
    if (must_wake) {
        atomic_fetch_add(&client->waking_count, 1);
    }
    posix_monitor_leave(client->monitor);
    if (must_wake) {
        loop_wake(client->loop);
        atomic_fetch_sub(&client->waking_count, 1);
    } else if (is_first && is_own) {
        loop_task_add(client->loop, LOOP_INPUT, &client->drain);
    }
}

void etcd__unpost(struct etcd_client *client, struct etcd__task *task)
{
    posix_monitor_enter(client->monitor);
    list_del(&task->link);
    posix_monitor_leave(client->monitor);
}

void etcd__post_and_wait(struct etcd_client *client, struct etcd__task *task)
{
    task->is_awaited = !etcd__is_current(client);
    bool is_awaited = task->is_awaited;
    etcd__post(client, task);
    if (is_awaited) {
        posix_gate_wait(&task->gate);
    }
}

/* Runs the queued tasks. Returns false if there were none. */
static bool run_tasks(struct etcd_client *client)
{
    struct list *tasks = &client->running;
    posix_monitor_enter(client->monitor);
    list_splice(tasks, &client->queue);
    posix_monitor_leave(client->monitor);
    bool has_any = !list_empty(tasks);
    for (struct list *node = list_pop(tasks); node != NULL; node = list_pop(tasks)) {
        struct etcd__task *task = CONTAINER_OF(node, struct etcd__task, link);
        bool is_awaited = task->is_awaited;
        task->run(task);
        if (is_awaited) {
            posix_gate_open(&task->gate);
        }
    }
    return has_any;
}

/* Runs in each loop iteration: starts the borrower's own call (`brought`), if there is one. Queued tasks run only on
 * the handle's thread. */
static void on_input(struct hook *hook)
{
    struct etcd_client *client = CONTAINER_OF(hook, struct etcd_client, hook);
    struct etcd__task *brought = client->brought;
    client->brought = NULL;
    if (brought != NULL) {
        brought->run(brought);
    }
    if (etcd__is_current(client)) {
        (void)run_tasks(client);
    }
}

static void on_drain(struct task *task)
{
    (void)task; /* This task only keeps the loop from sleeping; on_input() does the work. */
}

/* ---- the thread of a blocking call ----------------------------------------------------------- */

/* Takes the loop if it is FREE and no task is queued. With TLS, the thread needs enough stack, and an empty OpenSSL
 * error queue, because TLS operations would clear the application's errors. */
static bool try_borrow_loop(struct etcd_client *client)
{
    if (client->has_tls &&
        (posix_thread_stack_left() < TLS_STACK_BYTES || !tls_host_has_no_errors())) {
        return false;
    }
    posix_monitor_enter(client->monitor);
    bool is_free = client->loop_at == ETCD__LOOP_FREE && list_empty(&client->queue);
    if (is_free) {
        client->loop_at = ETCD__LOOP_LENT;
        client->loan_count++;
        atomic_store(&client->is_wanted, false);
    }
    posix_monitor_leave(client->monitor);
    return is_free;
}

/* Returns the borrowed loop. The client must not be used afterwards: another thread may have closed the handle. */
static void return_loop(struct etcd_client *client)
{
    posix_monitor_enter(client->monitor);
    client->loop_at = ETCD__LOOP_FREE;
    if (client->is_return_awaited || !list_empty(&client->queue)) {
        posix_monitor_notify(client->monitor);
    }
    posix_monitor_leave(client->monitor);
}

void etcd__run_and_wait(struct etcd_client *client, struct etcd__task *task)
{
    if (!try_borrow_loop(client)) {
        etcd__post(client, task);
        posix_gate_wait(&task->gate);
        return;
    }
    /* disables pthread_cancel() while this thread runs the loop */
    int cancel_state = posix_thread_keep();
    client->brought = task;
    loop_turn_unpolled(client->loop);
    /* Run the loop until the call has finished and no work is due, because no thread runs it while it is free. Stop
     * early if a posted task wants the loop back. */
    while (!atomic_load(&client->is_wanted) &&
           (!posix_gate_is_open(&task->gate) || loop_due(client->loop) == 0)) {
        loop_turn(client->loop, true);
    }
    if (client->has_tls) {
        tls_host_clear_errors();
    }
    return_loop(client);
    posix_thread_let_go(cancel_state);
    posix_gate_wait(&task->gate); /* blocks only if the loop was returned early */
}

/* ---- the handle's thread ------------------------------------------------------------------- */

/* Runs the task on the handle's thread. A thread that has borrowed the loop blocks until the task has run. */
void etcd__run_on_own_thread(struct etcd_client *client, struct etcd__task *task)
{
    if (etcd__is_current(client)) {
        task->run(task);
        return;
    }
    posix_monitor_enter(client->monitor);
    client->told = task; /* for run_handed_over(), which opens the gate `telling` */
    client->telling = (struct posix_gate){0};
    posix_monitor_notify(client->monitor);
    posix_monitor_leave(client->monitor);
    posix_gate_wait(&client->telling);
}

/* Runs the task that etcd__run_on_own_thread() has handed over. The caller holds the monitor, which is released
 * around run(). */
static void run_handed_over(struct etcd_client *client)
{
    struct etcd__task *told = client->told;
    client->told = NULL;
    posix_monitor_leave(client->monitor);
    told->run(told);
    posix_gate_open(&client->telling);
    posix_monitor_enter(client->monitor);
}

static bool may_lend(const struct etcd_client *client)
{
    return client->lone_calls >= LONE_CALLS_MIN && client->watch_count == 0 &&
           list_empty(&client->calls) && loop_due(client->loop) != 0;
}

/* Leaves the loop to blocking callers, and sleeps except to run their callbacks. Takes the loop back when no caller
 * has it, and a task is posted or no call has come for FREE_NS. */
static void lend_loop(struct etcd_client *client)
{
    bool was_borrowed = true;
    posix_monitor_enter(client->monitor);
    client->loop_at = ETCD__LOOP_FREE;
    while (client->loop_at == ETCD__LOOP_LENT || (was_borrowed && list_empty(&client->queue))) {
        uint64_t loans_before = client->loan_count;
        mono_ns until =
            client->is_return_awaited ? UINT64_MAX : env_now_mono(client->env) + FREE_NS;
        (void)posix_monitor_wait(client->monitor, until);
        while (client->told != NULL) {
            run_handed_over(client);
        }
        was_borrowed = client->loan_count != loans_before;
        /* If one call has outlasted FREE_NS, stop polling, and have return_loop() wake this thread. */
        client->is_return_awaited = client->loop_at == ETCD__LOOP_LENT && !was_borrowed;
    }
    client->is_return_awaited = false;
    client->loop_at = ETCD__LOOP_OWN;
    posix_monitor_leave(client->monitor);
    client->lone_calls = was_borrowed ? client->lone_calls : 0;
    /* Tasks may have been posted meanwhile. */
    loop_task_add(client->loop, LOOP_INPUT, &client->drain);
}

void etcd__loop_begin(struct etcd_client *client)
{
    list_init(&client->running);
    task_init(&client->drain, on_drain);
    loop_hook_add(client->loop, LOOP_INPUT, &client->hook, on_input);
}

void etcd__loop_run(struct etcd_client *client)
{
    while (!client->has_ended) {
        loop_turn(client->loop, true);
        if (may_lend(client)) {
            lend_loop(client);
        }
    }
    /* Run the last tasks, and wait for threads that are still inside loop_wake() in etcd__post(). */
    while (run_tasks(client)) {
    }
    while (atomic_load(&client->waking_count) > 0) {
        posix_sleep_ms(1);
    }
    loop_hook_remove(&client->hook);
    loop_task_remove(&client->drain);
}
