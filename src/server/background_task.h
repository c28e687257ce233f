/* A background task, with its callbacks. server/background/tasks.c has the table of all of them.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_TASK_H
#define SERVER_BACKGROUND_TASK_H

#include "base/mem.h"

struct server;

/* Any callback may be NULL. */
struct background_task {
    /* Called before the data directory is read, because reading it may already notify this task. */
    void (*open)(struct server *server);
    /* Called when the member's state is loaded, before anything runs. */
    void (*load)(struct server *server);
    void (*start)(struct server *server);
    /* Called in each turn of the event loop, before requests and entries are processed. */
    void (*turn_begin)(struct server *server);
    /* Called in each turn after committed entries are applied, and before reads are served. */
    void (*turn)(struct server *server);
    /* Called in each turn after reads are served, and before the done() callbacks of requests. */
    void (*turn_late)(struct server *server);
    /* Called in each turn after the done() callbacks, which may have given this task work. */
    void (*turn_end)(struct server *server);
    void (*tick)(struct server *server); /* Called at each Raft tick. */
    /* Called when server->leader changes, or this member gains or loses leadership. */
    void (*leader_changed)(struct server *server);
    /* Called when the member stops. The task starts no new work, and abandons what need not finish. */
    void (*stop)(struct server *server);
    /* Polled at the end of each turn after stop(). Returns false while this task has work in progress. */
    bool (*is_stopped)(struct server *server);
    /* Releases files, timers and buffers. It is called even if the other callbacks never were. */
    void (*close)(struct server *server);
};

/* Returns zeroed state for a task. The table of tasks frees it after the last close(). */
#define BACKGROUND_NEW(server, type) ((type *)background_adopt(server, NEW(type)))
void *background_adopt(struct server *server, void *state);
/* Initializes an arena that is embedded in a task's state, and frees it along with that state. */
void background_arena_init(struct server *server, struct arena *arena);
void background_free_all(struct server *server);

#endif
