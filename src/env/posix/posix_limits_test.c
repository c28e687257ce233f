/* Threads under the limits and defaults of other systems. */
#include "env/posix/posix.h"
#include "env/posix/posix_thread.h"

#include "unit.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define TASKS_MAX 8
#define JOBS 32

static atomic_size_t stack_bytes;
static atomic_bool may_finish;
static atomic_uint finished_count;

static void measure_stack(void *ctx)
{
    pthread_attr_t attributes;
    size_t size = 0;
    pthread_getattr_np(pthread_self(), &attributes);
    pthread_attr_getstacksize(&attributes, &size);
    pthread_attr_destroy(&attributes);
    atomic_store(&stack_bytes, size);
}

static void run_measure(struct job *job)
{
    measure_stack(NULL);
}

static void ignore(struct job *job)
{
}

TEST(posix_limits, stacks_are_large_although_the_default_is_that_of_musl)
{
    pthread_attr_t small;
    pthread_attr_init(&small);
    assert_int_equal(pthread_attr_setstacksize(&small, (size_t)128 << 10), 0);
    assert_int_equal(pthread_setattr_default_np(&small), 0);
    pthread_attr_destroy(&small);

    struct posix_thread *thread = NULL;
    assert_int_equal(posix_thread_start("test", measure_stack, NULL, &thread, NULL), ERR_OK);
    posix_thread_join(&thread);
    assert_true(atomic_exchange(&stack_bytes, 0) >= (size_t)4 << 20);

    struct env *env = posix_env_new();
    struct executor *executor = env_executor_new(env, "test", 1);
    struct job job = {.run = run_measure, .done = ignore};
    executor_submit(executor, &job);
    executor_close(&executor);
    posix_env_free(&env);
    assert_true(atomic_load(&stack_bytes) >= (size_t)4 << 20);
}

static void run_until_released(struct job *job)
{
    while (!atomic_load(&may_finish)) {
        usleep(1000);
    }
    atomic_fetch_add(&finished_count, 1);
}

/* The limit counts the tasks of a user other than root, so the process becomes one that has no others. */
static int exhaust_tasks(void)
{
    const struct rlimit limit = {.rlim_cur = TASKS_MAX, .rlim_max = TASKS_MAX};
    static struct job jobs[JOBS + 2];
    if (setuid(60000 + (uid_t)getpid() % 4000) != 0 || setrlimit(RLIMIT_NPROC, &limit) != 0) {
        return 2;
    }
    struct env *env = posix_env_new();
    struct executor *readers = env_executor_new(env, "readers", JOBS);
    for (size_t i = 0; i < ARRAY_LEN(jobs); i++) {
        jobs[i] = (struct job){.run = run_until_released, .done = ignore};
        atomic_store(&may_finish, i >= JOBS);
        executor_submit(i < JOBS ? readers : env_executor_new(env, "late", 1), &jobs[i]);
    }
    alarm(60);
    while (atomic_load(&finished_count) < ARRAY_LEN(jobs)) {
        usleep(1000);
    }
    executor_close(&readers); /* joins the threads that have given up their tasks */
    return 0;
}

/* Needs root. */
FULL_TEST(posix_limits, under_a_limit_on_tasks_every_executor_gets_a_thread)
{
    int status = 0;
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        _exit(exhaust_tasks());
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    if (WIFEXITED(status) && WEXITSTATUS(status) == 2) {
        TEST_SKIP("unsupported on this host: cannot become another user");
    }
    assert_int_equal(status, 0);
}
