/* The proposals that a member has not yet appended to its Raft log or forwarded to the leader.
 *
 * If all of them can leave in one batch, they do so in the order of their arrival. Otherwise they are
 * served fairly (server/fair_queue.h): first among the members that they come from and this member's
 * background tasks, then among clients, then among connections. The proposals of one connection keep their
 * order. So do all that one member has forwarded, because the leader does not learn which of their clients
 * have given up and moved on. That member has scheduled them already.
 *
 * An expensive proposal among very many cheap flows would wait long for its share. So a sixteenth of the
 * cost goes to the oldest proposal, once that has waited for 100 ms.
 *
 * Once a queue is longer than its clients wait, its oldest proposal is always about to time out, and
 * serving it spends the hardware on a write that nobody sees acknowledged. So the queue measures how
 * much is abandoned, and under overload drops the stale proposals of the clients that abandon them.
 * Otherwise it keeps everything, because a burst of patient clients is served without an error.
 *
 * Ownership: holds a reference to each payload.
 * Threads:   loop thread only. */
#ifndef SERVER_PROPOSAL_QUEUE_H
#define SERVER_PROPOSAL_QUEUE_H

#include "env/env.h"
#include "raft/types.h"
#include "server/fair_queue.h"
#include "server/flow.h"

/* A client's proposal is stale after this long. Under overload it is then dropped and its client times
 * out. The limit applies to the wait in a queue, to which round trips and fsyncs do not count. */
#define PROPOSAL_STALE_NS (500 * NS_PER_MS)
/* The unit of cost is a byte of payload. An entry takes about as much CPU time as this many bytes. */
#define PROPOSAL_ENTRY_COST ((uint64_t)1024)

struct proposal {
    struct raft_payload *payload;
    bool has_request;  /* A request of this member has made it, and may have ended since. */
    bool is_abandoned; /* The queue has counted it as abandoned. */
    bool is_returned;  /* Another member has returned it, so it precedes others of the same time. */
    raft_term term;    /* Only the leader of this term may append it; 0: any leader. */
    raft_id origin;    /* The member to return it to after that term; RAFT_NONE: it is dropped. */
    raft_id member;    /* whose client made it; RAFT_NONE: a background task of this member */
    struct flow flow;  /* zero unless that is this member */
    mono_ns expires_at; /* of another member's proposal; 0: never */
    mono_ns queued_at;
};

/* Receives each proposal that must be returned to its origin because its term has ended, oldest first. It borrows
 * the proposal. */
typedef void proposal_return_fn(void *ctx, const struct proposal *proposal);

#define PROPOSAL_IMPATIENT_SLOTS 256

struct proposal_queue {
    size_t count;
    uint64_t payload_bytes;
    uint64_t forwarded_dropped; /* proposals of other members, in total */
    /* The proposals of node_propose_leading() that have arrived and left, in total. They leave in order. */
    uint64_t leading_added;
    uint64_t leading_left;

    /* Private. */
    struct list by_age;
    struct list spare; /* released nodes, for reuse */
    size_t spare_count;
    bool is_unsorted; /* A returned proposal is out of place in `by_age`. */
    uint64_t next_serial;
    struct fair_queue *fair; /* holds the oldest `fair_count` proposals */
    size_t fair_count;
    int64_t oldest_credit; /* the cost that may be served by age */
    proposal_return_fn *return_proposal;
    void *ctx;
    /* Payload that has left the queue since it was last served to its end. Clients time out in waves,
     * so the sums decay slowly. */
    uint64_t served_bytes;
    uint64_t abandoned_bytes;
    mono_ns retries_until; /* the sums are not reset before this time */
    /* By the hash of a client: until when its stale proposals may be shed, because it has abandoned one. */
    mono_ns impatient_until[PROPOSAL_IMPATIENT_SLOTS];
};

/* The conditions of one batch. */
struct proposal_batch {
    mono_ns now;
    raft_term leading_term; /* in which this member leads, or 0 */
    bool takes_all;         /* The batch has room for everything that waits. */
    bool is_for_light;      /* Only a flow with little waiting may be served. */
    /* A request of this member with a larger payload would have to wait for the database. */
    uint64_t request_bytes_max;
};

void proposal_queue_init(struct proposal_queue *queue, proposal_return_fn *return_proposal,
                         void *ctx);
/* Drops all proposals. */
void proposal_queue_clear(struct proposal_queue *queue);
void proposal_queue_fini(struct proposal_queue *queue);
/* Copies the proposal, and takes a reference to its payload. */
void proposal_queue_push(struct proposal_queue *queue, const struct proposal *proposal);
/* Returns the proposal to serve next, or NULL if none is left or it has to wait. On the way, it removes
 * those that must not be served any more. The result is valid until the next call on the queue. */
const struct proposal *proposal_queue_next(struct proposal_queue *queue,
                                           const struct proposal_batch *batch);
/* Removes the result of proposal_queue_next(), which is being appended or forwarded. */
void proposal_queue_served(struct proposal_queue *queue, const struct proposal *proposal,
                           mono_ns now);
/* Counts what a flow of `member` has proposed, whether or not it had to wait. */
void proposal_queue_note(struct proposal_queue *queue, raft_id member, struct flow flow,
                         uint64_t cost);
/* Call it at each tick. Returns true if a flow has recently proposed much less than its competitors. */
bool proposal_queue_sweep(struct proposal_queue *queue);
/* Charges a flow of `member` for a proposal that has cost more than its size suggested. */
void proposal_queue_charge(struct proposal_queue *queue, raft_id member, struct flow flow,
                           uint64_t cost);

/* Removes all proposals that must not be served any more. Call it at each tick, and when `leading_term`
 * changes. */
void proposal_queue_prune(struct proposal_queue *queue, mono_ns now, raft_term leading_term);
/* Drops stale proposals if the queue is overloaded. The newest `batch_bytes` are spared: they leave
 * together, so none of them delays another. */
void proposal_queue_shed(struct proposal_queue *queue, mono_ns now, uint64_t batch_bytes);
/* Call it once per election timeout. */
void proposal_queue_decay(struct proposal_queue *queue);
/* Returns the memory of the proposals and their payloads, in bytes. */
uint64_t proposal_queue_bytes(const struct proposal_queue *queue);

static inline uint64_t proposal_cost(uint64_t count, uint64_t payload_bytes)
{
    return count * PROPOSAL_ENTRY_COST + payload_bytes;
}

/* Returns true if the proposal belongs to a request that has ended, which clears `payload->attached`. */
static inline bool proposal_request_has_ended(const struct proposal *proposal)
{
    return proposal->has_request && proposal->payload->attached == NULL;
}

#endif
