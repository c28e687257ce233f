/* A background task, with its callbacks. server/background/tasks.c has the table of all of them.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_TASK_H
#define SERVER_BACKGROUND_TASK_H

#include "base/mem.h"

struct server;

/* Functions that a task has no need of are NULL. */
struct background_task {
    /* The data directory is about to be read: what reads it may tell this task of it already. */
    void (*open)(struct server *server);
    /* The member's state is loaded, and nothing runs yet. */
    void (*load)(struct server *server);
    void (*start)(struct server *server);
    /* In each turn of the loop: before requests and entries get their turn; */
    void (*turn_begin)(struct server *server);
    /* after committed entries were applied, before reads are answered; */
    void (*turn)(struct server *server);
    /* after reads were answered, before done() of requests is called; */
    void (*turn_late)(struct server *server);
    /* after that, because done() may have given this task work. */
    void (*turn_end)(struct server *server);
    void (*tick)(struct server *server); /* in each tick of raft */
    /* server->leader is another one, or none, or this member begins or ends to lead. */
    void (*leader_changed)(struct server *server);
    /* The member stops: begins nothing more, and gives up what need not end. */
    void (*stop)(struct server *server);
    /* At the end of each turn since then. False: this task still has work in progress. */
    bool (*is_stopped)(struct server *server);
    /* Releases files, timers and buffers, also when the others were never called. */
    void (*close)(struct server *server);
};

/* Returns zeroed state for a task. The table of tasks frees it after the last close(). */
#define BACKGROUND_NEW(server, type) ((type *)background_adopt(server, NEW(type)))
void *background_adopt(struct server *server, void *state);
/* Initializes an arena in such a state, and frees it then too. */
void background_arena_init(struct server *server, struct arena *arena);
void background_free_all(struct server *server);

#endif
