#include "server/forwarding.h"

enum { ORIGIN_AT = 1, TERM_AT = 9, SEQUENCE_AT = 17 };
_Static_assert(SEQUENCE_AT + 8 == FORWARD_STAMP_LEN, "the stamp ends with the sequence");

struct slice forward_stamp_encode(const struct forward_stamp *stamp, uint8_t out[FORWARD_STAMP_LEN])
{
    out[0] = (uint8_t)stamp->kind;
    put_be64(out + ORIGIN_AT, stamp->origin);
    put_be64(out + TERM_AT, stamp->term);
    put_be64(out + SEQUENCE_AT, stamp->sequence);
    return slice_of(out, FORWARD_STAMP_LEN);
}

bool forward_stamp_decode(struct slice context, struct forward_stamp *out)
{
    if (context.len != FORWARD_STAMP_LEN || context.data[0] < FORWARD_PROPOSED ||
        context.data[0] > FORWARD_OVERTAKEN) {
        return false;
    }
    *out = (struct forward_stamp){
        .kind = (enum forward_kind)context.data[0],
        .origin = get_be64(context.data + ORIGIN_AT),
        .term = get_be64(context.data + TERM_AT),
        .sequence = get_be64(context.data + SEQUENCE_AT),
    };
    return true;
}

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
