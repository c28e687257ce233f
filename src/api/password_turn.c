#include "api/password_turn.h"

#include "base/mem.h"

/* Turns that are settled in one turn of the loop: some 0.5 ms. */
#define SETTLED_MAX 64

/* While some wait, PASSWORD_TURNS_MAX run or next_task is queued. */
struct password_turns {
    struct loop *loop;
    struct executor *pool;
    size_t running;
    struct list waiting; /* struct password_turn, in the order of their coming */
    size_t waiting_count;
    uint64_t waiting_bytes;
    struct task next_task;
};

static void on_run(struct job *job)
{
    struct password_turn *turn = CONTAINER_OF(job, struct password_turn, job);
    turn->run(turn);
}

static void on_done(struct job *job)
{
    struct password_turn *turn = CONTAINER_OF(job, struct password_turn, job);
    struct password_turns *turns = turn->turns;
    ASSERT(turns->running > 0);
    turns->running--;
    loop_task_add(turns->loop, LOOP_INPUT, &turns->next_task);
    turn->done(turn);
}

static void run(struct password_turns *turns, struct password_turn *turn)
{
    ASSERT(turns->running < PASSWORD_TURNS_MAX);
    turns->running++;
    turn->job = (struct job){.run = on_run, .done = on_done};
    executor_submit(turns->pool, &turn->job);
}

static void on_next(struct task *task)
{
    struct password_turns *turns = CONTAINER_OF(task, struct password_turns, next_task);
    for (size_t i = 0; turns->running < PASSWORD_TURNS_MAX && !list_empty(&turns->waiting); i++) {
        if (i == SETTLED_MAX) {
            loop_task_add(turns->loop, LOOP_INPUT, task);
            return;
        }
        struct password_turn *turn = CONTAINER_OF(turns->waiting.next, struct password_turn, link);
        password_turn_leave(turn);
        if (turn->is_settled == NULL || !turn->is_settled(turn)) {
            run(turns, turn);
        }
    }
}

struct password_turns *password_turns_new(struct loop *loop, struct executor *pool)
{
    struct password_turns *turns = NEW(struct password_turns);
    turns->loop = loop;
    turns->pool = pool;
    list_init(&turns->waiting);
    task_init(&turns->next_task, on_next);
    return turns;
}

void password_turns_free(struct password_turns **turns)
{
    if (*turns != NULL) {
        ASSERT(list_empty(&(*turns)->waiting));
        loop_task_remove(&(*turns)->next_task);
        mem_free(*turns);
        *turns = NULL;
    }
}

bool password_turn_take(struct password_turns *turns, struct password_turn *turn)
{
    turn->turns = turns;
    list_init(&turn->link);
    if (turns->running < PASSWORD_TURNS_MAX && list_empty(&turns->waiting)) {
        run(turns, turn);
        return true;
    }
    if (turns->waiting_bytes + turn->bytes > PASSWORD_TURNS_BYTES) {
        return false;
    }
    turns->waiting_bytes += turn->bytes;
    turns->waiting_count++;
    list_add_tail(&turns->waiting, &turn->link);
    return true;
}

bool password_turn_leave(struct password_turn *turn)
{
    struct password_turns *turns = turn->turns;
    if (turns == NULL || list_empty(&turn->link)) {
        return false;
    }
    ASSERT(turns->waiting_bytes >= turn->bytes);
    ASSERT(turns->waiting_count > 0);
    turns->waiting_bytes -= turn->bytes;
    turns->waiting_count--;
    list_del(&turn->link);
    return true;
}

size_t password_turns_waiting(const struct password_turns *turns)
{
    return turns->waiting_count;
}
