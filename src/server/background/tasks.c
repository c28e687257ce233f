/* The table of background tasks, and the functions that call each task's callbacks. */
#include "server/background/tasks.h"

/* Tasks are called from top to bottom, and closed in reverse. The order matters in these cases:
 *
 *   - Snapshot installation and resynchronization replace the state, so they precede the tasks that read it.
 *   - Peer connections follow from the membership, and elections from the connections.
 *   - Leases follow the election, because only the leader expires them.
 *   - The roster uses the links of the same tick.
 *   - At a stop, space_task precedes snapshot_task: on a full disk, it abandons the commits that snapshots wait for.
 *
 * Elsewhere the order is arbitrary but fixed: entries that several tasks propose enter the Raft log in this order,
 * so the same seed gives the same run. */
static const struct background_task *const tasks[] = {
    &member_status_task,
    &snapshot_install_task,
    &resync_task,
    &digests_task,
    &comparison_task,
    &peers_task,
    &history_task,
    &election_task,
    &publish_task,
    &lease_task,
    &versions_task,
    &compact_hash_task,
    &compactor_task,
    &checker_task,
    &transfer_task,
    &leaving_task,
    &space_task,
    &retention_task,
    &snapshot_task,
    &purge_task,
    &v2_task,
    &v2_stats_task,
    &timekeeper_task,
    &links_task,
    &roster_task,
    &backpressure_task,
    &preload_task,
    &priority_task,
    &replicas_task,
    &guard_task,
    &survey_task,
    &divergence_task,
    &forks_task,
    &health_metrics_task,
    &dialects_task,
    &upstream_check_task,
    &progress_task,
    &electorate_task,
    &refusals_task,
    &root_user_task,
    &space_quorum_task,
    &vitals_task,
    &safety_copy_task,
};

#define DO_ALL(server, what)                                                                       \
    for (size_t i = 0; i < ARRAY_LEN(tasks); i++) {                                                \
        if (tasks[i]->what != NULL) {                                                              \
            tasks[i]->what(server);                                                                \
        }                                                                                          \
    }

/* The callbacks for each phase of a turn, as NULL-terminated arrays. Most tasks have none, and scanning the whole
 * table would cost 600 instructions per turn. */
typedef void turn_fn(struct server *server);
struct task_turns {
    turn_fn *begin[ARRAY_LEN(tasks) + 1];
    turn_fn *middle[ARRAY_LEN(tasks) + 1];
    turn_fn *late[ARRAY_LEN(tasks) + 1];
    turn_fn *end[ARRAY_LEN(tasks) + 1];
};

/* Appends `function` to a NULL-terminated array; a NULL function adds nothing. */
static void append_callback(turn_fn **functions, turn_fn *function)
{
    while (*functions != NULL) {
        functions++;
    }
    *functions = function;
}

static void call_all(turn_fn *const *functions, struct server *server)
{
    for (; *functions != NULL; functions++) {
        (*functions)(server);
    }
}

const struct background_task *background_task_at(size_t index)
{
    return index < ARRAY_LEN(tasks) ? tasks[index] : NULL;
}

void background_open(struct server *server)
{
    ASSERT(server->tasks == NULL);
    server->tasks = BACKGROUND_NEW(server, struct background_tasks);
    server->tasks->log_bytes_max = SERVER_LOG_BYTES_MAX;
    server->tasks->compaction_hash_bytes_max = SERVER_COMPACTION_HASH_BYTES_MAX;
    list_init(&server->tasks->deliveries);
    server->tasks->task_turns = BACKGROUND_NEW(server, struct task_turns);
    for (size_t i = 0; i < ARRAY_LEN(tasks); i++) {
        append_callback(server->tasks->task_turns->begin, tasks[i]->turn_begin);
        append_callback(server->tasks->task_turns->middle, tasks[i]->turn);
        append_callback(server->tasks->task_turns->late, tasks[i]->turn_late);
        append_callback(server->tasks->task_turns->end, tasks[i]->turn_end);
    }
    DO_ALL(server, open);
}

void background_load(struct server *server)
{
    DO_ALL(server, load);
}

void background_start(struct server *server)
{
    DO_ALL(server, start);
}

void background_turn_begin(struct server *server)
{
    call_all(server->tasks->task_turns->begin, server);
}

void background_turn(struct server *server)
{
    call_all(server->tasks->task_turns->middle, server);
}

void background_turn_late(struct server *server)
{
    call_all(server->tasks->task_turns->late, server);
}

void background_turn_end(struct server *server)
{
    call_all(server->tasks->task_turns->end, server);
}

void background_tick(struct server *server)
{
    /* A tick can stop the member, as when it has to rejoin. */
    for (size_t i = 0; i < ARRAY_LEN(tasks) && !server->is_stopping; i++) {
        if (tasks[i]->tick != NULL) {
            tasks[i]->tick(server);
        }
    }
}

void background_leader_changed(struct server *server)
{
    DO_ALL(server, leader_changed);
}

void background_stop(struct server *server)
{
    DO_ALL(server, stop);
}

bool background_is_stopped(struct server *server)
{
    bool are_stopped = true;
    for (size_t i = 0; i < ARRAY_LEN(tasks); i++) {
        are_stopped &= tasks[i]->is_stopped == NULL || tasks[i]->is_stopped(server);
    }
    return are_stopped;
}

void background_free(struct server *server)
{
    for (size_t i = ARRAY_LEN(tasks); i-- > 0;) {
        if (tasks[i]->close != NULL) {
            tasks[i]->close(server);
        }
    }
    background_free_all(server);
    server->member_status = NULL;
    server->tasks = NULL;
}
