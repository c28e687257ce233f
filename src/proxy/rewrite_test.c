/* Keys get their prefix on the way in and lose it on the way out, wherever they stand. */
#include "proxy/rewrite.h"

#include "rpc.pb-c.h"

#include "unit.h"

static const struct rewriting app = {.prefix = SLICE("app/")};

static void expect_range(const char *key, struct slice range_end, const char *key_wanted,
                         struct slice end_wanted)
{
    struct arena arena;
    arena_init(&arena);
    ProtobufCBinaryData from = pb_binary(slice_str(key));
    ProtobufCBinaryData to = pb_binary(range_end);
    rewrite_range(&arena, app.prefix, &from, &to);
    assert_true(slice_eq_str(pb_bytes(from), key_wanted));
    assert_true(slice_eq(pb_bytes(to), end_wanted));
    arena_fini(&arena);
}

TEST(rewrite, a_range_stays_behind_the_prefix)
{
    expect_range("a", SLICE_EMPTY, "app/a", SLICE_EMPTY);
    expect_range("a", SLICE("c"), "app/a", SLICE("app/c"));
    expect_range("a", SLICE("\0"), "app/a", SLICE("app0"));
    expect_range("", SLICE("c"), "", SLICE("c")); /* the server refuses it */
}

/* Encodes, rewrites and decodes a transaction. */
static Etcdserverpb__TxnRequest *sent(struct arena *arena, const struct rewriting *how,
                                      Etcdserverpb__TxnRequest *txn)
{
    struct slice out;
    Etcdserverpb__TxnRequest *got = NULL;
    assert_int_equal(
        rewrite_request(arena, how, REWRITE_TXN, pb_encode_arena(txn, arena), &out, NULL), ERR_OK);
    assert_int_equal(pb_decode(arena, &etcdserverpb__txn_request__descriptor, out, &got, NULL),
                     ERR_OK);
    return got;
}

TEST(rewrite, transactions_are_rewritten_to_their_depth)
{
    struct arena arena;
    arena_init(&arena);
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp read = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp nested = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *reads[] = {&read};
    Etcdserverpb__RequestOp *all[] = {&nested};
    Etcdserverpb__TxnRequest inner = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__TxnRequest outer = ETCDSERVERPB__TXN_REQUEST__INIT;
    range.key = pb_binary(SLICE("k"));
    range.serializable = true;
    read.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    read.request_range = &range;
    inner.failure = reads;
    inner.n_failure = 1;
    nested.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    nested.request_txn = &inner;
    outer.success = all;
    outer.n_success = 1;

    const Etcdserverpb__RangeRequest *got =
        sent(&arena, &app, &outer)->success[0]->request_txn->failure[0]->request_range;
    assert_true(slice_eq_str(pb_bytes(got->key), "app/k"));
    assert_true(got->serializable);

    const struct rewriting ordered = {.is_ordered = true};
    got = sent(&arena, &ordered, &outer)->success[0]->request_txn->failure[0]->request_range;
    assert_true(slice_eq_str(pb_bytes(got->key), "k"));
    assert_false(got->serializable);
    arena_fini(&arena);
}

TEST(rewrite, a_lease_shows_no_keys_of_others)
{
    struct arena arena;
    struct slice out;
    Etcdserverpb__LeaseTimeToLiveResponse *got = NULL;
    Etcdserverpb__LeaseTimeToLiveResponse lease = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    ProtobufCBinaryData keys[] = {pb_binary(SLICE("other/a")), pb_binary(SLICE("app/b")),
                                  pb_binary(SLICE("app"))};
    arena_init(&arena);
    lease.keys = keys;
    lease.n_keys = ARRAY_LEN(keys);
    assert_int_equal(rewrite_reply(&arena, app.prefix, REWRITE_LEASE,
                                   pb_encode_arena(&lease, &arena), &out, NULL),
                     ERR_OK);
    assert_int_equal(
        pb_decode(&arena, &etcdserverpb__lease_time_to_live_response__descriptor, out, &got, NULL),
        ERR_OK);
    assert_int_equal(got->n_keys, 1);
    assert_true(slice_eq_str(pb_bytes(got->keys[0]), "b"));
    arena_fini(&arena);
}

TEST(rewrite, what_is_no_message_is_an_error)
{
    struct arena arena;
    struct slice out;
    struct errbuf why;
    arena_init(&arena);
    assert_int_equal(rewrite_request(&arena, &app, REWRITE_PUT, SLICE("\x0a\x05"), &out, &why),
                     ERR_CORRUPT);
    assert_string_equal(why.text, "unexpected EOF");
    arena_fini(&arena);
}
