/* Growth cases in the number of keys, revisions and operations. */
#include "growth.h"

#include "rpc.pb-c.h"

static const Etcdserverpb__RangeResponse *range_reply(struct growth *g)
{
    return growth_reply(g, &etcdserverpb__range_response__descriptor);
}

static void read_all(struct growth *g)
{
    growth_call(g, "Range key=k/ range_end=k0");
    assert_int_equal(range_reply(g)->n_kvs, g->n);
}
GROWTH_CASE(range_of_all_keys, .prepare = growth_put_keys, .run = read_all)
