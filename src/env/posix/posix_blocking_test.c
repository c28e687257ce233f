#include "env/posix/posix_blocking.h"

#include "env/posix/posix.h"

#include "unit.h"

#include <semaphore.h>

static thread_local uint8_t calls_on_this_thread;
static sem_t may_return;
static sem_t has_returned;

static enum err count_call(struct slice, struct buf *response, struct errbuf *)
{
    calls_on_this_thread++;
    buf_append(response, &calls_on_this_thread, 1);
    return ERR_OK;
}

static enum err hang(struct slice, struct buf *, struct errbuf *)
{
    sem_wait(&may_return);
    sem_post(&has_returned);
    return ERR_OK;
}

static void note_count(enum err err, struct slice response, const char *, void *ctx)
{
    assert_int_equal(err, ERR_OK);
    assert_int_equal(response.len, 1);
    *(int *)ctx = response.data[0];
}

/* Returns how many calls the thread that ran this one has run. */
static int call_and_wait(struct env *env)
{
    int count = 0;
    assert_non_null(posix_blocking_start(env, "test", count_call, SLICE("a"), note_count, &count));
    while (count == 0) {
        env_poll(env, UINT64_MAX);
    }
    return count;
}

TEST(posix_blocking, consecutive_calls_reuse_one_thread)
{
    struct env *env = posix_env_new();
    for (int i = 1; i <= 100; i++) {
        assert_int_equal(call_and_wait(env), i);
    }
    posix_env_free(&env);
}

TEST(posix_blocking, a_call_that_hangs_on_the_reused_thread_delays_neither_others_nor_the_exit)
{
    struct env *env = posix_env_new();
    assert_int_equal(sem_init(&may_return, 0, 0), 0);
    assert_int_equal(sem_init(&has_returned, 0, 0), 0);
    assert_int_equal(call_and_wait(env), 1);
    struct blocking_call *call =
        posix_blocking_start(env, "test", hang, SLICE("a"), note_count, NULL);
    assert_int_equal(call_and_wait(env), 1);
    assert_int_equal(call_and_wait(env), 2);
    posix_blocking_cancel(&call);
    posix_env_free(&env);
    sem_post(&may_return);
    sem_wait(&has_returned);
}
