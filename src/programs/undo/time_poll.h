/* Sends one Timeline.Points request to every endpoint of a client, and collects the responses.
 *
 * Ownership: the store's client is borrowed until time_poll_free(), and the responses live as long.
 * Threads:   loop thread only. done() comes from the loop, and may free the poll. */
#ifndef UNDO_TIME_POLL_H
#define UNDO_TIME_POLL_H

#include "programs/undo/cursor.h"
#include "programs/undo/time_point.h"

struct time_poll;

struct time_poll_result {
    size_t count; /* the length of both arrays */
    const char **endpoints;
    const Etcdcpb__PointsResponse **replies; /* valid, or NULL for an endpoint that has failed */
    const char *error;                       /* NULL unless all endpoints have failed */
    bool is_unsupported;                     /* They failed, and one is upstream etcd. */
    const char *clock_warning; /* NULL unless the clock of a member differs from this host's */
};

/* `only` restricts the poll to one endpoint, or is NULL. */
struct time_poll *time_poll_start(struct env *env, const struct store_client *store,
                                  const Etcdcpb__PointsRequest *request, const char *only,
                                  void (*done)(void *ctx), void *ctx);
/* Cancels the poll if it is in progress. Safe on NULL. */
void time_poll_free(struct time_poll **poll);
const struct time_poll_result *time_poll_result(const struct time_poll *poll);

#endif
