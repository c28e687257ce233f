/* Background tasks: the work that a member does apart from serving requests. Each task is one file below this
 * directory, keeps its own state, and declares its callbacks in a `struct background_task`.
 *
 * tasks.c lists the tasks in calling order, and each function here calls one callback of every task. Functions
 * through which other modules use a task are declared in the header of the task's directory.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_H
#define SERVER_BACKGROUND_H

#include "server/member_status/hooks.h"

void background_open(struct server *server);
void background_load(struct server *server);
void background_start(struct server *server);
void background_turn_begin(struct server *server);
void background_turn(struct server *server);
void background_turn_late(struct server *server);
void background_turn_end(struct server *server);
void background_tick(struct server *server);
void background_leader_changed(struct server *server);
void background_stop(struct server *server);
bool background_is_stopped(struct server *server); /* true once every task has stopped */
void background_free(struct server *server);

#endif
