/* Weighted fair queuing over a hierarchy: members, the clients of a member, the connections of a client.
 *
 * A "share" is a node of this tree. Siblings that have items waiting get equal parts of the cost that their parent is
 * served. The items of one leaf keep their order.
 *
 * Each share has a virtual start time, which advances by the cost that it is served, and the sibling whose next run
 * would finish first is served next. A share that was idle resumes at its parent's virtual time, so it saves no
 * credit, and a cheap item passes a backlog at once.
 *
 * A large item puts its share far ahead. Up to FAIR_SMALL_COST that follow it do not wait for the siblings to
 * catch up: the leader sees all clients of a follower as one leaf, and the cheap item may be another client's.
 *
 * Debt expires: a share is not held back for what it was charged more than ten sweeps ago. A client that is never
 * idle would otherwise pay in a flood for all the spare capacity that it has ever used.
 *
 * A run serves one leaf for up to FAIR_RUN_COST, or one item. Its responses then leave in one write.
 *
 * Ownership: items are embedded in the caller's structures. Shares are allocated as needed, and freed by
 *            fair_queue_sweep().
 * Threads:   loop thread only. */
#ifndef SERVER_FAIR_QUEUE_H
#define SERVER_FAIR_QUEUE_H

#include "base/coll.h"

#define FAIR_LEVELS 3
#define FAIR_RUN_COST ((uint64_t)32 << 10)
/* The size of the grace after a large item, and the limit of a short backlog. */
#define FAIR_SMALL_COST ((uint64_t)16 << 10)

/* Names a leaf: one ID for each level, from the top. */
struct fair_path {
    uint64_t ids[FAIR_LEVELS];
};

struct fair_share;

struct fair_item {
    struct list link;
    struct fair_share *leaf; /* NULL while the item is in no queue */
    uint64_t cost;           /* set by the caller */
};

struct fair_queue;
struct fair_queue *fair_queue_new(void);
/* The queue must be empty. Safe on NULL. */
void fair_queue_free(struct fair_queue **queue);

void fair_queue_push(struct fair_queue *queue, const struct fair_path *path,
                     struct fair_item *item);
/* Returns the item to serve next, or NULL if there is none. */
struct fair_item *fair_queue_peek(struct fair_queue *queue);
/* Removes the first item of any leaf, and charges its cost. */
void fair_queue_serve(struct fair_queue *queue, struct fair_item *item);
/* Removes any item, free of charge. */
void fair_queue_remove(struct fair_queue *queue, struct fair_item *item);
/* Charges a cost that was unknown when an item was served. */
void fair_queue_charge(struct fair_queue *queue, const struct fair_path *path, uint64_t cost);
/* Returns true if the item's leaf has at most FAIR_SMALL_COST waiting. */
bool fair_item_has_short_backlog(const struct fair_item *item);

/* Counts the arrival of an item, whether or not it is pushed. fair_queue_sweep() finds light and idle shares by it. */
void fair_queue_count_arrival(struct fair_queue *queue, const struct fair_path *path,
                              uint64_t cost);
/* Periodic maintenance: frees the idle shares, corrects the virtual times, and lets old debt expire. Returns true if
 * a share is "light": far less cost has recently arrived for it than for its siblings. Call it about ten times per
 * second: a share that was idle can be ahead of the others by what was served since the last call. */
bool fair_queue_sweep(struct fair_queue *queue);

#endif
