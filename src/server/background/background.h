/* What a member does by itself, besides answering requests: each such task is one file below this
 * directory, keeps its own state, and names in a `struct background_task` when it wants to be called.
 *
 * tasks.c has them in a table, in the order in which they are called. The server only goes through
 * the table; what other parts of the member ask of a task, or tell it, is declared in the header of its subject.
 *
 * Threads: loop thread only. */
#ifndef SERVER_BACKGROUND_H
#define SERVER_BACKGROUND_H

#include "server/member_status/member_status.h"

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
bool background_is_stopped(struct server *server); /* asks all of them */
void background_free(struct server *server);

#endif
