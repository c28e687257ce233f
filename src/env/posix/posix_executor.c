/* Executors over threads.
 *
 *   loop thread                       a thread of the executor
 *   submit: queue, signal  ------->   parked on `work`; takes the first job, run()
 *   reap: done list, done() <-------  done list; uv_async when it was empty
 *
 * A lone job costs one futex wake and one eventfd write; jobs that queue up meanwhile cost
 * neither. Threads start when work first finds nobody idle. If the system refuses one, as under a limit on
 * tasks, the large executors give up half of their threads permanently, so that every executor can have one. */
#include "base/mem.h"
#include "base/metrics.h"
#include "env/posix/posix_priv.h"
#include "env/posix/posix_process.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

/* An executor's first thread is tried this often, a millisecond apart, while the others finish a job and exit. */
#define FIRST_THREAD_TRIES 5000

struct posix_executor {
    struct executor executor;
    struct posix_env *env;
    struct list link; /* of env->executors */
    char name[16];    /* what the kernel keeps of a thread's name */
    pthread_mutex_t lock;
    pthread_cond_t work;

    /* Under the lock. */
    struct list queue;
    struct list done;
    size_t queue_len;
    size_t idle_count;      /* threads parked on `work` */
    unsigned surplus_count; /* The number of threads that must still exit. */
    bool is_closing;        /* threads leave once the queue is empty */

    /* The loop thread's. */
    pthread_t *threads;
    unsigned thread_count;
    unsigned thread_max;
    /* The number of `threads` that were told to exit. They are joined with the others. */
    unsigned retired_count;
    size_t flying_count; /* submitted, not yet done */
    struct list reaped;  /* done() is being called for these, in order */
    unsigned reap_depth;
    bool is_closed; /* freed by whoever reaps */
};

static struct posix_executor *executor_of(struct executor *executor)
{
    return CONTAINER_OF(executor, struct posix_executor, executor);
}

static struct job *take_job(struct posix_executor *executor)
{
    while (list_empty(&executor->queue) || executor->surplus_count > 0) {
        if (executor->surplus_count > 0) {
            executor->surplus_count--;
            /* This thread may have taken the signal for a job. */
            pthread_cond_signal(&executor->work);
            return NULL;
        }
        if (executor->is_closing) {
            return NULL;
        }
        executor->idle_count++;
        pthread_cond_wait(&executor->work, &executor->lock);
        executor->idle_count--;
    }
    executor->queue_len--;
    return CONTAINER_OF(list_pop(&executor->queue), struct job, link);
}

static void *work(void *ctx)
{
    struct posix_executor *executor = ctx;
    pthread_setname_np(pthread_self(), executor->name);
    pthread_mutex_lock(&executor->lock);
    for (;;) {
        struct job *job = take_job(executor);
        if (job == NULL) {
            break;
        }
        pthread_mutex_unlock(&executor->lock);
        job->run(job);
        pthread_mutex_lock(&executor->lock);
        bool was_empty = list_empty(&executor->done);
        list_add_tail(&executor->done, &job->link);
        if (was_empty) {
            pthread_mutex_unlock(&executor->lock);
            uv_async_send(&executor->env->async);
            pthread_mutex_lock(&executor->lock);
        }
    }
    pthread_mutex_unlock(&executor->lock);
    return NULL;
}

/* An executor that has lost threads starts no more, and keeps at least one. */
static void halve_threads(struct posix_executor *executor, unsigned least)
{
    unsigned running = executor->thread_count - executor->retired_count;
    if (running <= least) {
        return;
    }
    executor->retired_count += running / 2;
    executor->thread_max = executor->thread_count;
    pthread_mutex_lock(&executor->lock);
    executor->surplus_count += running / 2;
    pthread_mutex_unlock(&executor->lock);
    pthread_cond_broadcast(&executor->work);
}

static int try_thread(struct posix_executor *executor)
{
    int failed = posix__thread_create(&executor->threads[executor->thread_count], POSIX_STACK_BYTES,
                                      true, work, executor);
    executor->thread_count += failed == 0;
    return failed;
}

/* Runs the only job of an executor that has no thread. The next poll calls its done(). */
static void run_without_thread(struct posix_executor *executor)
{
    struct job *job = take_job(executor);
    job->run(job);
    list_add_tail(&executor->done, &job->link);
    uv_async_send(&executor->env->async);
}

/* It blocks the loop only if the executor has no thread at all, which would otherwise end the process. */
static void start_thread(struct posix_executor *executor)
{
    struct posix_env *env = executor->env;
    int failed = try_thread(executor);
    if (failed == 0) {
        return;
    }
    env->thread_failure_count++;
    if (env->is_embedded && executor->thread_count == 0) {
        run_without_thread(executor);
        return;
    }
    for (struct list *node = env->executors.next; node != &env->executors; node = node->next) {
        if (node != env->reap_cursor) {
            halve_threads(CONTAINER_OF(node, struct posix_executor, link),
                          executor->thread_count == 0 ? 1 : POSIX_POOL_THREADS);
        }
    }
    for (unsigned tries = 1; executor->thread_count == 0; tries++) {
        if (tries == FIRST_THREAD_TRIES) {
            fatal("cannot start a thread for %s: %s", executor->name, strerror(failed));
        }
        posix_sleep_ms(1);
        failed = try_thread(executor);
    }
}

static void collect_metrics(void *ctx)
{
    const struct posix_env *env = ctx;
    metric_set(env->thread_failure_metric, (double)env->thread_failure_count);
}

void posix_executor_metrics(struct env *base, struct metrics *metrics)
{
    struct posix_env *env = CONTAINER_OF(base, struct posix_env, env);
    env->thread_failure_metric =
        metrics_counter(metrics, "etcdc_thread_start_failures_total",
                        "Worker threads that the system has refused to start.", "");
    metrics_on_collect(metrics, collect_metrics, env);
}

static void submit(struct executor *base, struct job *job)
{
    struct posix_executor *executor = executor_of(base);
    ASSERT(!executor->is_closed);
    executor->flying_count++;
    pthread_mutex_lock(&executor->lock);
    list_add_tail(&executor->queue, &job->link);
    executor->queue_len++;
    bool has_idle = executor->idle_count > 0;
    bool is_short = executor->queue_len > executor->idle_count;
    pthread_mutex_unlock(&executor->lock);
    if (has_idle) {
        pthread_cond_signal(&executor->work);
    }
    if (is_short && executor->thread_count < executor->thread_max) {
        start_thread(executor);
    }
}

static void free_executor(struct posix_executor *executor)
{
    ASSERT(list_empty(&executor->queue));
    ASSERT(list_empty(&executor->done));
    ASSERT(list_empty(&executor->reaped));
    pthread_mutex_destroy(&executor->lock);
    pthread_cond_destroy(&executor->work);
    mem_free(executor->threads);
    mem_free(executor);
}

/* Calls done() for what is finished. A done() may close the executor, which reaps all there is and
 * leaves the freeing to the outermost reap(). */
static void reap(struct posix_executor *executor)
{
    pthread_mutex_lock(&executor->lock);
    list_splice(&executor->reaped, &executor->done);
    pthread_mutex_unlock(&executor->lock);
    executor->reap_depth++;
    for (struct list *node = list_pop(&executor->reaped); node != NULL;
         node = list_pop(&executor->reaped)) {
        struct job *job = CONTAINER_OF(node, struct job, link);
        ASSERT(executor->flying_count > 0);
        executor->flying_count--;
        job->done(job);
    }
    executor->reap_depth--;
    if (executor->is_closed && executor->reap_depth == 0) {
        free_executor(executor);
    }
}

static void close_executor(struct executor *base)
{
    struct posix_executor *executor = executor_of(base);
    ASSERT(!executor->is_closed);
    pthread_mutex_lock(&executor->lock);
    executor->is_closing = true;
    pthread_mutex_unlock(&executor->lock);
    pthread_cond_broadcast(&executor->work);
    for (unsigned i = 0; i < executor->thread_count; i++) {
        pthread_join(executor->threads[i], NULL);
    }
    list_del(&executor->link);
    executor->is_closed = true;
    reap(executor);
}

static const struct executor_ops posix_executor_ops = {
    .submit = submit,
    .close = close_executor,
};

struct executor *posix__executor_new(struct env *base, const char *name, unsigned threads)
{
    struct posix_env *env = CONTAINER_OF(base, struct posix_env, env);
    struct posix_executor *executor = NEW(struct posix_executor);
    executor->executor.ops = &posix_executor_ops;
    executor->env = env;
    snprintf(executor->name, sizeof(executor->name), "%s", name);
    pthread_mutex_init(&executor->lock, NULL);
    pthread_cond_init(&executor->work, NULL);
    list_init(&executor->queue);
    list_init(&executor->done);
    list_init(&executor->reaped);
    executor->threads = mem_array(threads, sizeof(pthread_t));
    executor->thread_max = threads;
    list_add_tail(&env->executors, &executor->link);
    return &executor->executor;
}

bool posix__executors_are_busy(struct posix_env *env)
{
    LIST_FOR_EACH (&env->executors, node) {
        if (CONTAINER_OF(node, struct posix_executor, link)->flying_count > 0) {
            return true;
        }
    }
    return false;
}

/* A cursor travels behind the executor being reaped: done() may open and close others. */
void posix__executors_reap(struct posix_env *env)
{
    struct list *head = &env->executors;
    struct list cursor;
    ASSERT(env->reap_cursor == NULL);
    env->reap_cursor = &cursor;
    list_add_head(head, &cursor);
    while (cursor.next != head) {
        struct list *node = cursor.next;
        list_del(&cursor);
        list_add_head(node, &cursor);
        reap(CONTAINER_OF(node, struct posix_executor, link));
    }
    list_del(&cursor);
    env->reap_cursor = NULL;
}
