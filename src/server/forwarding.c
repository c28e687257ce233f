#include "server/forwarding.h"

/* Returns the record of the last stamp admitted from `origin`, and creates it if necessary. The array is in
 * least-recently-used order, so the record moves to the end. The first record is evicted only if more origins have come
 * and gone in one term than a cluster can have members. */
static struct forward_stamp *touch_origin(struct forward_order *order, raft_id origin)
{
    size_t at = 0;
    while (at < order->count && order->last[at].origin != origin) {
        at++;
    }
    struct forward_stamp entry = {.kind = FORWARD_PROPOSED, .origin = origin};
    if (at < order->count) {
        entry = order->last[at];
    } else if (order->count < ARRAY_LEN(order->last)) {
        order->count++;
    } else {
        at = 0;
    }
    memmove(order->last + at, order->last + at + 1, (order->count - 1 - at) * sizeof(entry));
    order->last[order->count - 1] = entry;
    return &order->last[order->count - 1];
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
    struct forward_stamp *last = touch_origin(order, stamp->origin);
    if (stamp->sequence <= last->sequence) {
        stamp->kind = FORWARD_OVERTAKEN;
        stamp->sequence = last->sequence;
        return false;
    }
    *last = *stamp;
    return true;
}
