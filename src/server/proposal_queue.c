/* Every proposal is on the list `by_age`. While proposals compete, they are also in the fair queue. Besides being
 * served, a proposal can leave in these ways:
 *
 *   ended     Its request on this member has ended. It is dropped.
 *   expired   It was forwarded by another member, and has waited too long. It is dropped.
 *   returned  It is bound to a term in which this member no longer leads. It goes back to its origin, if any.
 *   shed      The queue is overloaded, the proposal is stale, and its client is impatient. It is dropped.
 *
 * A proposal is stale after PROPOSAL_STALE_NS in the queue, and abandoned if its client seems to have timed out.
 * That client then counts as impatient for a while. The queue is overloaded when the abandoned bytes exceed half of
 * the served ones. */
#include "server/proposal_queue.h"

#include "base/mem.h"
#include "base/planted.h"
#include "base/poison.h"

#include <stdlib.h>

/* The sums of served and abandoned bytes lose one part in this many per election timeout. */
#define DECAY_DIVISOR 8
/* The client of a dropped proposal is expected to retry within this time, which is the default request
 * timeout. Until then, an empty queue does not show that the overload has ended. */
#define RETRY_NS (7 * NS_PER_SEC)
/* One part in this many of the cost goes to the oldest proposal, if it has waited for OLD_NS. */
#define OLDEST_SHARE_DIVISOR 16
#define OLD_NS (100 * NS_PER_MS)
/* Released nodes that are kept for reuse, because a batch overflows the allocator's own cache. With ASan
 * there are none, so that its quarantine shows a use after release. */
#ifdef HAS_ASAN
#define SPARE_MAX 0
#else
#define SPARE_MAX 1024
#endif

struct queued {
    struct proposal proposal;
    struct list link; /* in proposal_queue.by_age or .spare */
    struct fair_item item;
    uint64_t serial; /* orders proposals of the same time */
};

static struct queued *queued_at(struct list *link)
{
    return CONTAINER_OF(link, struct queued, link);
}

static bool is_forwarded(const struct proposal *proposal)
{
    return proposal->expires_at != 0;
}

static bool is_leading(const struct proposal *proposal)
{
    return proposal->member == RAFT_NONE && proposal->term != 0;
}

/* Returns true if a client's proposal has waited for PROPOSAL_STALE_NS. Those of background tasks never become
 * stale, because no client times out. */
static bool is_stale(const struct proposal *proposal, mono_ns now)
{
    return (proposal->has_request || is_forwarded(proposal)) &&
           now - proposal->queued_at >= PROPOSAL_STALE_NS;
}

static struct fair_path path_of(raft_id member, struct flow flow)
{
    return (struct fair_path){{member, flow.client, flow.connection}};
}

static void leave_fair_queue(struct proposal_queue *queue, struct queued *queued)
{
    if (queued->item.leaf != NULL) {
        fair_queue_remove(queue->fair, &queued->item);
        queue->fair_count--;
    }
}

static void release(struct proposal_queue *queue, struct queued *queued)
{
    leave_fair_queue(queue, queued);
    list_del(&queued->link);
    queue->count--;
    queue->leading_left += is_leading(&queued->proposal);
    queue->payload_bytes -= queued->proposal.payload->len;
    raft_payload_unref(&queued->proposal.payload);
    if (queue->spare_count == SPARE_MAX) {
        mem_free(queued);
    } else {
        list_add_head(&queue->spare, &queued->link);
        queue->spare_count++;
    }
}

static struct queued *acquire(struct proposal_queue *queue)
{
    if (queue->spare_count == 0) {
        return mem_alloc(sizeof(struct queued));
    }
    queue->spare_count--;
    return queued_at(list_pop(&queue->spare));
}

/* Releases a proposal that was not served, and counts it if it was forwarded. */
static void drop(struct proposal_queue *queue, struct queued *queued)
{
    queue->forwarded_dropped += is_forwarded(&queued->proposal);
    release(queue, queued);
}

void proposal_queue_init(struct proposal_queue *queue, proposal_return_fn *return_proposal,
                         void *ctx)
{
    *queue = (struct proposal_queue){
        .fair = fair_queue_new(), .return_proposal = return_proposal, .ctx = ctx};
    list_init(&queue->by_age);
    list_init(&queue->spare);
}

void proposal_queue_clear(struct proposal_queue *queue)
{
    LIST_FOR_EACH (&queue->by_age, link) {
        release(queue, queued_at(link));
    }
    ASSERT(queue->payload_bytes == 0);
}

void proposal_queue_fini(struct proposal_queue *queue)
{
    proposal_queue_clear(queue);
    while (queue->spare_count > 0) {
        mem_free(acquire(queue));
    }
    fair_queue_free(&queue->fair);
}

void proposal_queue_push(struct proposal_queue *queue, const struct proposal *proposal)
{
    ASSERT(proposal->payload != NULL);
    struct queued *queued = acquire(queue);
    queued->proposal = *proposal;
    queued->item = (struct fair_item){.cost = proposal_cost(1, proposal->payload->len)};
    queued->serial = queue->next_serial++;
    raft_payload_ref(proposal->payload);
    list_add_tail(&queue->by_age, &queued->link);
    queue->count++;
    queue->leading_added += is_leading(proposal);
    queue->payload_bytes += proposal->payload->len;
    queue->is_unsorted |= proposal->is_returned;
}

uint64_t proposal_queue_bytes(const struct proposal_queue *queue)
{
    return queue->count * (sizeof(struct queued) + sizeof(struct raft_payload)) +
           queue->payload_bytes;
}

/* ---- order ----------------------------------------------------------------------------------- */

static int compare_age(const void *left, const void *right)
{
    const struct queued *a = *(struct queued *const *)left;
    const struct queued *b = *(struct queued *const *)right;
    if (a->proposal.queued_at != b->proposal.queued_at) {
        return a->proposal.queued_at < b->proposal.queued_at ? -1 : 1;
    }
    if (a->proposal.is_returned != b->proposal.is_returned) {
        return a->proposal.is_returned ? -1 : 1;
    }
    return THREE_WAY(a->serial, b->serial);
}

/* Moves returned proposals before those that their connections have made since. */
static void restore_order(struct proposal_queue *queue)
{
    if (!queue->is_unsorted || queue->count == 0) {
        return;
    }
    struct queued **all = mem_array(queue->count, sizeof(struct queued *));
    for (size_t i = 0; i < queue->count; i++) {
        all[i] = queued_at(list_pop(&queue->by_age));
        leave_fair_queue(queue, all[i]);
    }
    qsort((void *)all, queue->count, sizeof(struct queued *), compare_age);
    for (size_t i = 0; i < queue->count; i++) {
        list_add_tail(&queue->by_age, &all[i]->link);
    }
    mem_free((void *)all);
    queue->is_unsorted = false;
}

/* Pushes the proposals that are not in the fair queue yet, which are the newest. That is deferred until they
 * compete, so an idle member pays nothing for it. */
static void fill_fair_queue(struct proposal_queue *queue)
{
    struct list *link = &queue->by_age;
    for (size_t i = queue->fair_count; i < queue->count; i++) {
        link = link->prev;
    }
    for (; link != &queue->by_age; link = link->next) {
        struct queued *queued = queued_at(link);
        const struct fair_path path = path_of(queued->proposal.member, queued->proposal.flow);
        fair_queue_push(queue->fair, &path, &queued->item);
    }
    queue->fair_count = queue->count;
}

/* ---- proposals that must not be served ------------------------------------------------------- */

static mono_ns *impatient_until(struct proposal_queue *queue, const struct proposal *proposal)
{
    return &queue->impatient_until[(proposal->member ^ proposal->flow.client) %
                                   PROPOSAL_IMPATIENT_SLOTS];
}

/* Returns true if the proposal's client has probably timed out. For a forwarded one, that is assumed after two
 * thirds of its lifetime: the leader is not notified, and most clients give up before the server's request timeout. */
static bool seems_abandoned(const struct proposal *proposal, mono_ns now)
{
    if (!is_forwarded(proposal)) {
        return proposal_request_has_ended(proposal) && is_stale(proposal, now);
    }
    return now - proposal->queued_at >= (proposal->expires_at - proposal->queued_at) / 3 * 2;
}

/* Counts the proposal as abandoned, once, and marks its client as impatient. */
static void count_abandoned(struct proposal_queue *queue, struct proposal *proposal, mono_ns now)
{
    if (!proposal->is_abandoned) {
        proposal->is_abandoned = true;
        queue->abandoned_bytes += proposal->payload->len;
        *impatient_until(queue, proposal) = now + 2 * RETRY_NS;
    }
}

/* Returns true if a forwarded proposal has outlived `expires_at`, or is stale and could only be relayed, because
 * this member does not lead and cannot return it. Newer proposals of the same client reach the leader directly, so a
 * relayed one could be applied after them. */
static bool is_expired(const struct proposal *proposal, mono_ns now, raft_term leading_term)
{
    return is_forwarded(proposal) &&
           (proposal->expires_at <= now ||
            (leading_term == 0 && proposal->origin == RAFT_NONE && is_stale(proposal, now)));
}

/* Removes the proposal if it has ended, has expired or must be returned, and returns true then. */
static bool prune_one(struct proposal_queue *queue, struct queued *queued, mono_ns now,
                      raft_term leading_term)
{
    struct proposal *proposal = &queued->proposal;
    if (seems_abandoned(proposal, now)) {
        count_abandoned(queue, proposal, now);
    }
    if (is_expired(proposal, now, leading_term) || proposal_request_has_ended(proposal)) {
        drop(queue, queued);
        return true;
    }
    if (proposal->term == 0 || proposal->term == leading_term) {
        return false;
    }
    if (proposal->origin != RAFT_NONE) {
        queue->return_proposal(queue->ctx, proposal);
    }
    release(queue, queued);
    return true;
}

void proposal_queue_prune(struct proposal_queue *queue, mono_ns now, raft_term leading_term)
{
    restore_order(queue);
    LIST_FOR_EACH (&queue->by_age, link) {
        (void)prune_one(queue, queued_at(link), now, leading_term);
    }
}

bool proposal_queue_sweep(struct proposal_queue *queue)
{
    return fair_queue_sweep(queue->fair);
}

void proposal_queue_shed(struct proposal_queue *queue, mono_ns now, uint64_t batch_bytes)
{
    /* Shed only if the abandoned bytes exceed half of those served, and reach 1/64 of the queue. A few impatient
     * clients are no overload, not even just after a burst, when little has been served yet. */
    if (2 * queue->abandoned_bytes <= queue->served_bytes ||
        queue->abandoned_bytes < queue->payload_bytes / 64) {
        return;
    }
    restore_order(queue);
    uint64_t newer_bytes = queue->payload_bytes;
    LIST_FOR_EACH (&queue->by_age, link) {
        struct proposal *proposal = &queued_at(link)->proposal;
        newer_bytes -= proposal->payload->len;
        if (newer_bytes < batch_bytes || now - proposal->queued_at < PROPOSAL_STALE_NS) {
            break;
        }
        if (!is_stale(proposal, now) || now >= *impatient_until(queue, proposal)) {
            continue;
        }
        if (PLANTED(stale_served_late)) {
            proposal->queued_at = now;
            queue->is_unsorted = true;
            continue;
        }
        count_abandoned(queue, proposal, now); /* its client will time out */
        queue->retries_until = now + RETRY_NS;
        drop(queue, queued_at(link));
    }
}

void proposal_queue_decay(struct proposal_queue *queue)
{
    queue->served_bytes -= queue->served_bytes / DECAY_DIVISOR;
    queue->abandoned_bytes -= queue->abandoned_bytes / DECAY_DIVISOR;
}

/* ---- serving --------------------------------------------------------------------------------- */

/* Returns true if the proposal is within the batch's size limit, and of a light flow if the batch requires that. */
static bool fits(const struct queued *queued, const struct proposal_batch *batch)
{
    if (queued->proposal.has_request && queued->proposal.payload->len > batch->request_bytes_max) {
        return false;
    }
    return !batch->is_for_light ||
           (queued->item.leaf != NULL && fair_item_has_short_backlog(&queued->item));
}

/* Returns the oldest proposal if nothing competes or it is owed its turn, and otherwise the fair queue's choice. */
static struct queued *choose(struct proposal_queue *queue, const struct proposal_batch *batch)
{
    struct queued *oldest = queued_at(queue->by_age.next);
    if (batch->takes_all || PLANTED(writes_by_arrival)) {
        return oldest;
    }
    fill_fair_queue(queue);
    if (queue->oldest_credit > 0 && batch->now - oldest->proposal.queued_at >= OLD_NS &&
        fits(oldest, batch)) {
        return oldest;
    }
    return CONTAINER_OF(fair_queue_peek(queue->fair), struct queued, item);
}

const struct proposal *proposal_queue_next(struct proposal_queue *queue,
                                           const struct proposal_batch *batch)
{
    restore_order(queue);
    while (queue->count > 0) {
        struct queued *queued = choose(queue, batch);
        if (!prune_one(queue, queued, batch->now, batch->leading_term)) {
            return fits(queued, batch) ? &queued->proposal : NULL;
        }
    }
    return NULL;
}

void proposal_queue_served(struct proposal_queue *queue, const struct proposal *proposal,
                           mono_ns now)
{
    struct queued *queued =
        CONTAINER_OF((struct proposal *)(uintptr_t)proposal, struct queued, proposal);
    if (queued->item.leaf != NULL) {
        /* Serving the oldest proposal spends the credit. While there is none, every proposal earns a part of its
         * cost. */
        int64_t cost = (int64_t)queued->item.cost;
        if (queue->oldest_credit > 0 && queue->by_age.next == &queued->link) {
            queue->oldest_credit -= cost;
        }
        if (queue->oldest_credit <= 0) {
            queue->oldest_credit += cost / OLDEST_SHARE_DIVISOR;
        }
        fair_queue_serve(queue->fair, &queued->item);
        queue->fair_count--;
    }
    queue->served_bytes += proposal->payload->len;
    release(queue, queued);
    if (queue->count == 0 && now >= queue->retries_until) {
        queue->served_bytes = 0;
        queue->abandoned_bytes = 0;
    }
}

void proposal_queue_note(struct proposal_queue *queue, raft_id member, struct flow flow,
                         uint64_t cost)
{
    const struct fair_path path = path_of(member, flow);
    fair_queue_count_arrival(queue->fair, &path, cost);
}

void proposal_queue_charge(struct proposal_queue *queue, raft_id member, struct flow flow,
                           uint64_t cost)
{
    const struct fair_path path = path_of(member, flow);
    fair_queue_charge(queue->fair, &path, cost);
}
