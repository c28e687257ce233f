/* A "turn" is one queued bcrypt job (password_turn.h). Waiting turns are the leaves of a tree of groups:
 *
 *   class (administrator or not) -> user -> host -> password -> turns, in order of arrival
 *
 * groups_rotate() picks the next turn by following the first group at each level, and moves each of these groups
 * behind its siblings. That is round robin on every level. */
#include "api/password_turn.h"

#include "base/digest.h"
#include "base/mem.h"

/* The maximum number of turns that leave the queue in one event-loop iteration: about 0.5 ms. */
#define DEQUEUES_MAX 64

enum { LEVEL_CLASS, LEVEL_USER, LEVEL_HOST, LEVEL_PASSWORD, LEVEL_COUNT };

/* A group exists while it has waiting turns. */
struct password_group {
    struct map_node node;
    struct password_group *parent; /* NULL for a class */
    struct list link;              /* among its siblings */
    struct list children; /* The groups of the next level, or turns. The first is served next. */
};

/* Invariant: while any turn waits, PASSWORD_TURNS_MAX turns are running or next_task is queued. */
struct password_turns {
    struct loop *loop;
    struct executor *pool;
    size_t running;
    struct list waiting; /* struct password_group: the classes */
    struct map groups;
    size_t waiting_count;
    uint64_t waiting_bytes;
    struct task next_task;
};

/* Identifies the turn's group at `level` by the path from the root to that level. */
static uint64_t group_hash(const struct password_turn *turn, size_t level)
{
    const uint64_t path[LEVEL_COUNT] = {turn->is_admin, turn->user, turn->host, turn->password};
    return hash64(0, slice_of(path, (level + 1) * sizeof(path[0])));
}

static bool group_has_hash(const struct map_node *node, const void *hash)
{
    return node->hash == *(const uint64_t *)hash;
}

static struct password_group *group_find(const struct password_turn *turn, size_t level)
{
    uint64_t hash = group_hash(turn, level);
    struct map_node *node = map_find(&turn->turns->groups, hash, group_has_hash, &hash);
    return node == NULL ? NULL : CONTAINER_OF(node, struct password_group, node);
}

/* Appends the turn to its password's group, and creates the missing groups above it. */
static void groups_join(struct password_turn *turn)
{
    struct list *siblings = &turn->turns->waiting;
    turn->group = NULL;
    for (size_t level = 0; level < LEVEL_COUNT; level++) {
        struct password_group *group = group_find(turn, level);
        if (group == NULL) {
            group = NEW(struct password_group);
            group->parent = turn->group;
            list_init(&group->children);
            list_add_tail(siblings, &group->link);
            map_insert(&turn->turns->groups, &group->node, group_hash(turn, level));
        }
        turn->group = group;
        siblings = &group->children;
    }
    list_add_tail(siblings, &turn->link);
}

/* Removes the turn from the tree, and frees the groups that become empty. */
static void groups_leave(struct password_turn *turn)
{
    list_del(&turn->link);
    while (turn->group != NULL && list_empty(&turn->group->children)) {
        struct password_group *group = turn->group;
        turn->group = group->parent;
        list_del(&group->link);
        map_remove(&turn->turns->groups, &group->node);
        mem_free(group);
    }
}

/* Returns the next turn, and moves each of its groups to the end of its siblings. */
static struct password_turn *groups_rotate(struct password_turns *turns)
{
    struct list *siblings = &turns->waiting;
    for (size_t level = 0; level < LEVEL_COUNT; level++) {
        struct list *first = list_pop(siblings);
        list_add_tail(siblings, first);
        siblings = &CONTAINER_OF(first, struct password_group, link)->children;
    }
    return CONTAINER_OF(siblings->next, struct password_turn, link);
}

/* Returns by how much this turn may exceed the queue's memory limit, so that a flood cannot lock others out. The
 * first turn of a user, or of an administrator's host, gets the whole reserve. An administrator's first turn with
 * another password gets half, because one host can send any number of different passwords. */
static uint64_t reserve_for(const struct password_turn *turn)
{
    if (group_find(turn, turn->is_admin ? LEVEL_HOST : LEVEL_USER) == NULL) {
        return PASSWORD_TURNS_RESERVE_BYTES;
    }
    bool is_new_password = turn->is_admin && group_find(turn, LEVEL_PASSWORD) == NULL;
    return is_new_password ? PASSWORD_TURNS_RESERVE_BYTES / 2 : 0;
}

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

/* Starts waiting turns while fewer than PASSWORD_TURNS_MAX run. A turn that needs no hash any more is completed
 * instead. */
static void start_waiting_turns(struct task *task)
{
    struct password_turns *turns = CONTAINER_OF(task, struct password_turns, next_task);
    for (size_t i = 0; turns->running < PASSWORD_TURNS_MAX && !list_empty(&turns->waiting); i++) {
        if (i == DEQUEUES_MAX) {
            loop_task_add(turns->loop, LOOP_INPUT, task);
            return;
        }
        struct password_turn *turn = groups_rotate(turns);
        password_turn_leave(turn);
        if (turn->finish_if_no_hash_needed == NULL || !turn->finish_if_no_hash_needed(turn)) {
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
    map_init(&turns->groups);
    task_init(&turns->next_task, start_waiting_turns);
    return turns;
}

void password_turns_free(struct password_turns **turns)
{
    if (*turns != NULL) {
        ASSERT(list_empty(&(*turns)->waiting));
        loop_task_remove(&(*turns)->next_task);
        map_fini(&(*turns)->groups);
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
    uint64_t bytes_max = PASSWORD_TURNS_BYTES + reserve_for(turn);
    if (turn->bytes > 0 && turns->waiting_bytes + turn->bytes > bytes_max) {
        return false;
    }
    turns->waiting_bytes += turn->bytes;
    turns->waiting_count++;
    groups_join(turn);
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
    groups_leave(turn);
    return true;
}

size_t password_turns_waiting(const struct password_turns *turns)
{
    return turns->waiting_count;
}
