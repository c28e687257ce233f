#include "server/forwarding.h"

#include "unit.h"

static struct forward_stamp proposed(raft_id origin, raft_term term, uint64_t sequence)
{
    return (struct forward_stamp){
        .kind = FORWARD_PROPOSED, .origin = origin, .term = term, .sequence = sequence};
}

static enum forward_kind verdict(struct forward_order *order, raft_term leading_term,
                                 struct forward_stamp stamp)
{
    bool is_admitted = forward_order_admit(order, leading_term, &stamp);
    assert_int_equal(is_admitted, stamp.kind == FORWARD_PROPOSED);
    return stamp.kind;
}

TEST(forwarding, a_stamp_round_trips_and_other_contexts_are_none)
{
    uint8_t bytes[FORWARD_STAMP_LEN];
    struct forward_stamp stamp = proposed(UINT64_MAX - 2, 7, 9);
    struct forward_stamp decoded;
    struct slice context = forward_stamp_encode(&stamp, bytes);
    assert_true(forward_stamp_decode(context, &decoded));
    assert_int_equal(decoded.origin, stamp.origin);
    assert_int_equal(decoded.term, 7);
    assert_int_equal(decoded.sequence, 9);
    assert_false(forward_stamp_decode(SLICE_EMPTY, &decoded));
    assert_false(forward_stamp_decode(slice_skip(context, 1), &decoded));
    bytes[0] = FORWARD_OVERTAKEN + 1;
    assert_false(forward_stamp_decode(context, &decoded));
}

TEST(forwarding, only_the_leader_of_the_term_admits_a_message)
{
    struct forward_order order = {0};
    assert_int_equal(verdict(&order, 0, proposed(1, 5, 1)), FORWARD_NOT_LEADER);
    assert_int_equal(verdict(&order, 0, proposed(1, 0, 1)), FORWARD_NOT_LEADER);
    assert_int_equal(verdict(&order, 7, proposed(1, 5, 1)), FORWARD_NOT_LEADER);
    assert_int_equal(verdict(&order, 5, proposed(1, 5, 1)), FORWARD_PROPOSED);
}

TEST(forwarding, a_message_that_a_later_one_of_its_origin_has_overtaken_is_returned)
{
    struct forward_order order = {0};
    struct forward_stamp late = proposed(1, 5, 8);
    assert_int_equal(verdict(&order, 5, proposed(1, 5, 10)), FORWARD_PROPOSED);
    assert_int_equal(verdict(&order, 5, proposed(2, 5, 3)), FORWARD_PROPOSED);
    assert_false(forward_order_admit(&order, 5, &late));
    assert_int_equal(late.kind, FORWARD_OVERTAKEN);
    assert_int_equal(late.sequence, 10); /* an origin that has restarted continues from here */
    assert_int_equal(verdict(&order, 5, proposed(1, 5, 11)), FORWARD_PROPOSED);
    for (raft_id origin = 3; origin < 3 * (raft_id)RAFT_MEMBERS_MAX; origin++) {
        assert_int_equal(verdict(&order, 5, proposed(origin, 5, 2)), FORWARD_PROPOSED);
        assert_int_equal(verdict(&order, 5, proposed(origin, 5, 1)), FORWARD_OVERTAKEN);
        assert_int_equal(verdict(&order, 5, proposed(1, 5, 9)), FORWARD_OVERTAKEN);
    }
}
