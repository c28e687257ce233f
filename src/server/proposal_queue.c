#include "server/proposal_queue.h"

#include "base/mem.h"
#include "base/planted.h"

#include <stdlib.h>

/* The sums of served and abandoned bytes lose one part in this many per election timeout. */
#define DECAY_PARTS 8
/* The client of a dropped proposal is expected to retry within this time, which is the default request
 * timeout. Until then, an empty queue does not show that the overload has ended. */
#define RETRY_NS (7 * NS_PER_SEC)

static uint64_t memory_of(const struct proposal *proposal)
{
    return sizeof(*proposal) + sizeof(*proposal->payload) + proposal->payload->len;
}

static bool is_forwarded(const struct proposal *proposal)
{
    return proposal->expires_at != 0;
}

/* The member's own background tasks have no client that times out, so theirs never become stale. */
static bool is_stale(const struct proposal *proposal, mono_ns now)
{
    return (proposal->is_wanted || is_forwarded(proposal)) &&
           now - proposal->queued_at >= PROPOSAL_STALE_NS;
}

static void release(struct proposal_queue *queue, struct proposal *proposal)
{
    queue->bytes -= memory_of(proposal);
    raft_payload_unref(&proposal->payload);
}

static void drop(struct proposal_queue *queue, struct proposal *proposal)
{
    queue->forwarded_dropped += is_forwarded(proposal);
    release(queue, proposal);
}

void proposal_queue_fini(struct proposal_queue *queue)
{
    for (size_t i = 0; i < queue->count; i++) {
        release(queue, &queue->items[i]);
    }
    ASSERT(queue->bytes == 0);
    mem_free(queue->items);
    *queue = (struct proposal_queue){.forwarded_dropped = queue->forwarded_dropped};
}

void proposal_queue_push(struct proposal_queue *queue, const struct proposal *proposal)
{
    ASSERT(proposal->payload != NULL);
    if (queue->count == queue->cap) {
        queue->cap = queue->cap == 0 ? 256 : queue->cap * 2;
        queue->items = mem_realloc(queue->items, queue->cap * sizeof(*queue->items));
    }
    struct proposal *item = &queue->items[queue->count++];
    *item = *proposal;
    item->serial = queue->next_serial++;
    raft_payload_ref(item->payload);
    queue->bytes += memory_of(item);
    queue->is_unsorted |= item->is_returned;
}

void proposal_queue_served(struct proposal_queue *queue, size_t count, mono_ns now)
{
    ASSERT(count <= queue->count);
    ASSERT(!queue->is_unsorted);
    for (size_t i = 0; i < count; i++) {
        queue->served_bytes += queue->items[i].payload->len;
        release(queue, &queue->items[i]);
    }
    queue->count -= count;
    if (queue->count == 0 && now >= queue->retries_until) {
        queue->served_bytes = 0;
        queue->abandoned_bytes = 0;
    } else if (count > 0) {
        memmove(queue->items, queue->items + count, queue->count * sizeof(*queue->items));
    }
}

static int compare_age(const void *left, const void *right)
{
    const struct proposal *a = left;
    const struct proposal *b = right;
    if (a->queued_at != b->queued_at) {
        return a->queued_at < b->queued_at ? -1 : 1;
    }
    if (a->is_returned != b->is_returned) {
        return a->is_returned ? -1 : 1;
    }
    return (a->serial > b->serial) - (a->serial < b->serial);
}

/* The leader is not notified when the client of another member gives up. Most do before the server's
 * request timeout, which also has to cover the replication. */
static bool seems_abandoned(const struct proposal *proposal, mono_ns now)
{
    if (!is_forwarded(proposal)) {
        return proposal_is_unwanted(proposal) && is_stale(proposal, now);
    }
    return now - proposal->queued_at >= (proposal->expires_at - proposal->queued_at) / 3 * 2;
}

static void count_abandoned(struct proposal_queue *queue, struct proposal *proposal)
{
    if (!proposal->is_abandoned) {
        proposal->is_abandoned = true;
        queue->abandoned_bytes += proposal->payload->len;
    }
}

/* A member that does not lead can only relay a forwarded proposal, and newer ones of the same client
 * reach the leader directly. So it relays none that is stale. */
static bool is_expired(const struct proposal *proposal, mono_ns now, raft_term leading_term)
{
    return is_forwarded(proposal) &&
           (proposal->expires_at <= now ||
            (leading_term == 0 && proposal->origin == RAFT_NONE && is_stale(proposal, now)));
}

void proposal_queue_prune(struct proposal_queue *queue, mono_ns now, raft_term leading_term,
                          proposal_return_fn *give_back, void *ctx)
{
    size_t kept = 0;
    if (queue->is_unsorted) {
        qsort(queue->items, queue->count, sizeof(*queue->items), compare_age);
        queue->is_unsorted = false;
    }
    for (size_t i = 0; i < queue->count; i++) {
        struct proposal *proposal = &queue->items[i];
        if (seems_abandoned(proposal, now)) {
            count_abandoned(queue, proposal);
        }
        if (is_expired(proposal, now, leading_term) || proposal_is_unwanted(proposal)) {
            drop(queue, proposal);
        } else if (proposal->term == 0 || proposal->term == leading_term) {
            queue->items[kept++] = *proposal;
        } else {
            if (proposal->origin != RAFT_NONE) {
                give_back(ctx, proposal);
            }
            release(queue, proposal);
        }
    }
    queue->count = kept;
}

void proposal_queue_shed(struct proposal_queue *queue, mono_ns now, uint64_t batch_bytes)
{
    size_t kept = 0;
    /* A few impatient clients are no overload: shedding for them would fail the patient ones. */
    if (2 * queue->abandoned_bytes <= queue->served_bytes) {
        return;
    }
    size_t spared = queue->count;
    for (uint64_t bytes = 0; spared > 0 && bytes < batch_bytes;) {
        bytes += queue->items[--spared].payload->len;
    }
    for (size_t i = 0; i < queue->count; i++) {
        struct proposal *proposal = &queue->items[i];
        if (i >= spared || !is_stale(proposal, now)) {
            queue->items[kept++] = *proposal;
        } else if (PLANTED(stale_served_late)) {
            proposal->queued_at = now;
            queue->items[kept++] = *proposal;
        } else {
            count_abandoned(queue, proposal); /* its client will time out */
            queue->retries_until = now + RETRY_NS;
            drop(queue, proposal);
        }
    }
    queue->count = kept;
    if (PLANTED(stale_served_late)) {
        qsort(queue->items, queue->count, sizeof(*queue->items), compare_age);
    }
}

void proposal_queue_decay(struct proposal_queue *queue)
{
    queue->served_bytes -= queue->served_bytes / DECAY_PARTS;
    queue->abandoned_bytes -= queue->abandoned_bytes / DECAY_PARTS;
}
