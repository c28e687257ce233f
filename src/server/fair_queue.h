/* Weighted fair queuing over a hierarchy: members, the clients of a member, the connections of a client.
 *
 * Siblings that have items waiting get equal shares of the cost that their parent is served. The items of
 * one leaf keep their order. Each share has a virtual start time, which advances by the cost that it is
 * served, and the sibling whose next run would finish first is served next. A share that was idle
 * resumes at its parent's virtual time, so it saves no credit, and a cheap item passes a backlog at once.
 *
 * A large item puts its share far ahead. Up to FAIR_LIGHT_COST that follow it do not wait for the siblings to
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
#define FAIR_LIGHT_COST ((uint64_t)16 << 10)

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
/* Returns true if the item's leaf has at most FAIR_LIGHT_COST waiting. */
bool fair_item_is_light(const struct fair_item *item);

/* Counts the arrival of an item, whether or not it is pushed. */
void fair_queue_note(struct fair_queue *queue, const struct fair_path *path, uint64_t cost);
/* Frees the idle shares and corrects the virtual times. Returns true if a share has recently had much fewer
 * arrivals than its siblings. Call it about ten times per second: a share that was idle can be ahead of the
 * others by what was served since the last call. */
bool fair_queue_sweep(struct fair_queue *queue);

#endif
