/* The proposals that a member has not yet appended to its Raft log or forwarded to the leader.
 *
 * Proposals leave in the order of `queued_at`, or are dropped. None is ever served after a newer one,
 * because its client may have given up and sent that newer one in its place.
 *
 * Once the queue is longer than its clients wait, the oldest proposal is always about to time out, and
 * serving it spends the hardware on a write that nobody sees acknowledged. So the queue measures how
 * much is abandoned, and under overload drops what is stale. Otherwise it keeps everything, because a
 * burst of patient clients is served without an error.
 *
 * Ownership: holds a reference to each payload.
 * Threads:   loop thread only. */
#ifndef SERVER_PROPOSAL_QUEUE_H
#define SERVER_PROPOSAL_QUEUE_H

#include "env/env.h"
#include "raft/types.h"

/* A client's proposal is stale after this long. Under overload it is then dropped and its client times
 * out. The limit applies to the wait in a queue, to which round trips and fsyncs do not count. */
#define PROPOSAL_STALE_NS (500 * NS_PER_MS)

struct proposal {
    struct raft_payload *payload;
    bool is_wanted;    /* A request of this member waits for it while `payload->attached` is set. */
    bool is_abandoned; /* The queue has counted it as abandoned. */
    bool is_returned;  /* Another member has returned it, so it precedes others of the same time. */
    raft_term term;    /* Only the leader of this term may append it; 0: any leader. */
    raft_id origin;    /* The member to return it to after that term; RAFT_NONE: it is dropped. */
    mono_ns expires_at; /* of another member's proposal; 0: never */
    mono_ns queued_at;
    uint64_t serial; /* set by the queue, to order proposals of the same time */
};

/* Zero-initialize it. */
struct proposal_queue {
    struct proposal *items; /* oldest first after proposal_queue_prune() */
    size_t count;
    size_t cap;
    bool is_unsorted;
    uint64_t next_serial;
    uint64_t bytes;             /* memory of the items and their payloads */
    uint64_t forwarded_dropped; /* proposals of other members, in total */
    /* Payload that has left the queue since it was last served to its end. Clients time out in waves,
     * so the sums decay slowly. */
    uint64_t served_bytes;
    uint64_t abandoned_bytes;
    mono_ns retries_until; /* the sums are not reset before this time */
};

/* Drops all proposals. The queue can be used again. */
void proposal_queue_fini(struct proposal_queue *queue);
/* Takes a reference to the payload. */
void proposal_queue_push(struct proposal_queue *queue, const struct proposal *proposal);
/* Removes the first `count` proposals, which were appended or forwarded. */
void proposal_queue_served(struct proposal_queue *queue, size_t count, mono_ns now);

/* Is given, oldest first, each proposal with an origin whose term has ended; borrows it. */
typedef void proposal_return_fn(void *ctx, const struct proposal *proposal);
/* Restores the order, and removes the proposals that must not be served any more. `leading_term` is the
 * term in which this member leads, or 0. */
void proposal_queue_prune(struct proposal_queue *queue, mono_ns now, raft_term leading_term,
                          proposal_return_fn *give_back, void *ctx);
/* Drops the stale proposals of clients if the queue is overloaded. The newest `batch_bytes` are spared:
 * they leave together, so none of them delays another. Call it after pruning. */
void proposal_queue_shed(struct proposal_queue *queue, mono_ns now, uint64_t batch_bytes);
/* Call it once per election timeout. */
void proposal_queue_decay(struct proposal_queue *queue);

/* Returns true if the proposal's request has ended. */
static inline bool proposal_is_unwanted(const struct proposal *proposal)
{
    return proposal->is_wanted && proposal->payload->attached == NULL;
}

#endif
