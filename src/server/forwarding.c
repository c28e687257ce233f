#include "server/forwarding.h"

/* Returns the origin's entry. If more origins have come and gone in one term than a cluster can have
 * members, the first of them is forgotten. */
static struct forward_stamp *last_of(struct forward_order *order, raft_id origin)
{
    for (size_t i = 0; i < order->count; i++) {
        if (order->last[i].origin == origin) {
            return &order->last[i];
        }
    }
    if (order->count == ARRAY_LEN(order->last)) {
        order->count--;
        memmove(order->last, order->last + 1, order->count * sizeof(order->last[0]));
    }
    order->last[order->count] = (struct forward_stamp){.origin = origin};
    return &order->last[order->count++];
}

bool forward_order_admit(struct forward_order *order, raft_term leading_term,
                         struct forward_stamp *stamp)
{
    ASSERT(stamp->kind == FORWARD_PROPOSED);
    if (leading_term == 0 || stamp->term != leading_term) {
        stamp->kind = FORWARD_NOT_LEADER;
        return false;
    }
    if (order->term != leading_term) {
        order->term = leading_term;
        order->count = 0;
    }
    struct forward_stamp *last = last_of(order, stamp->origin);
    if (stamp->sequence <= last->sequence) {
        stamp->kind = FORWARD_OVERTAKEN;
        stamp->sequence = last->sequence;
        return false;
    }
    *last = *stamp;
    return true;
}
