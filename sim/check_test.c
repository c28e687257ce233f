/* Checkers take right histories and refuse wrong ones. */
#include "check_lease.h"
#include "check_raft.h"
#include "check_request.h"
#include "check_watch.h"

#include "codec/proto/pb.h"

#include "unit.h"

#define MS ((uint64_t)1000000)
#define S (1000 * MS)

/* ---- a history ------------------------------------------------------------------------------- */

/* Revision 2: a=1, b=1. 3: a=2. 4: delete b. */
struct world {
    struct verdict verdict;
    struct history *history;
    struct arena arena;
};

static struct history_change change(int64_t revision, uint32_t sub, const char *key,
                                    const char *value, int64_t create, int64_t version)
{
    return (struct history_change){
        .revision = revision,
        .sub = sub,
        .is_delete = value == NULL,
        .key = slice_str(key),
        .value = value == NULL ? SLICE_EMPTY : slice_str(value),
        .create = create,
        .version = version,
    };
}

static void record_change(struct world *world, const char *member, struct history_change one)
{
    history_record(world->history, member, &one, 1, 0);
}

static void open_world(struct world *world)
{
    *world = (struct world){0};
    arena_init(&world->arena);
    world->history = history_new(&world->verdict);
    struct history_change both[] = {change(2, 0, "a", "1", 2, 1), change(2, 1, "b", "1", 2, 1)};
    history_record(world->history, "m1", both, 2, 0);
    record_change(world, "m1", change(3, 0, "a", "2", 2, 2));
    record_change(world, "m1", change(4, 0, "b", NULL, 0, 0));
}

static void expect_and_close(struct world *world, const char *wrong)
{
    if (wrong == NULL) {
        assert_string_equal(world->verdict.text, "");
    } else if (strstr(world->verdict.text, wrong) == NULL) {
        fail_msg("\"%s\" is not in \"%s\"", wrong, world->verdict.text);
    }
    history_free(&world->history);
    arena_fini(&world->arena);
}

TEST(history, members_that_apply_the_same_agree)
{
    struct world world;
    open_world(&world);
    record_change(&world, "m2", change(3, 0, "a", "2", 2, 2));
    expect_and_close(&world, NULL);
}

TEST(history, members_that_differ_are_found)
{
    struct world world;
    open_world(&world);
    record_change(&world, "m2", change(3, 0, "a", "3", 2, 2));
    expect_and_close(&world, "members differ in revision 3");
    open_world(&world);
    record_change(&world, "m2", change(2, 0, "a", "1", 2, 1));
    expect_and_close(&world, "m2 made 1 changes in revision 2, others 2");
    open_world(&world);
    record_change(&world, "m2", change(6, 0, "a", "1", 2, 1));
    expect_and_close(&world, "m2 has revision 6; the newest of all members is 4");
}

/* ---- requests -------------------------------------------------------------------------------- */

static Etcdserverpb__ResponseHeader *header(struct world *world, int64_t revision)
{
    Etcdserverpb__ResponseHeader *header =
        pb_new(&world->arena, &etcdserverpb__response_header__descriptor);
    header->revision = revision;
    return header;
}

static Mvccpb__KeyValue *pair(struct world *world, const char *key, const char *value, int64_t mod,
                              int64_t version)
{
    Mvccpb__KeyValue *kv = pb_new(&world->arena, &mvccpb__key_value__descriptor);
    kv->key = pb_binary(slice_str(key));
    kv->value = pb_binary(slice_str(value));
    kv->create_revision = value[0] == '\0' ? 0 : 2;
    kv->mod_revision = mod;
    kv->version = version;
    return kv;
}

/* Checks a range of "a" that began at revision `floor`, and returned `kv` or nothing at `revision`. */
static void check_get(struct world *world, int64_t floor, bool is_serializable, int64_t revision,
                      Mvccpb__KeyValue *kv)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops[] = {&op};
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__TxnResponse reply = ETCDSERVERPB__TXN_RESPONSE__INIT;
    Etcdserverpb__ResponseOp response_op = ETCDSERVERPB__RESPONSE_OP__INIT;
    Etcdserverpb__ResponseOp *response_ops[] = {&response_op};
    Etcdserverpb__RangeResponse pairs = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    range.key = pb_binary(SLICE("a"));
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op.request_range = &range;
    txn.n_success = 1;
    txn.success = ops;
    pairs.n_kvs = kv != NULL;
    pairs.count = kv != NULL;
    pairs.kvs = &kv;
    response_op.response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
    response_op.response_range = &pairs;
    reply.header = header(world, revision);
    reply.succeeded = true;
    reply.n_responses = 1;
    reply.responses = response_ops;
    struct check_request check = {
        .who = "c", .request = &txn, .is_serializable = is_serializable, .floor = floor};
    check_reply(world->history, &world->verdict, &check, &reply);
}

static void check_put(struct world *world, int64_t floor, const char *value, int64_t revision)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *ops[] = {&op};
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__TxnResponse reply = ETCDSERVERPB__TXN_RESPONSE__INIT;
    Etcdserverpb__ResponseOp response_op = ETCDSERVERPB__RESPONSE_OP__INIT;
    Etcdserverpb__ResponseOp *response_ops[] = {&response_op};
    Etcdserverpb__PutResponse done = ETCDSERVERPB__PUT_RESPONSE__INIT;
    put.key = pb_binary(SLICE("a"));
    put.value = pb_binary(slice_str(value));
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = &put;
    txn.n_success = 1;
    txn.success = ops;
    response_op.response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT;
    response_op.response_put = &done;
    reply.header = header(world, revision);
    reply.succeeded = true;
    reply.n_responses = 1;
    reply.responses = response_ops;
    struct check_request check = {.who = "c", .request = &txn, .floor = floor};
    check_reply(world->history, &world->verdict, &check, &reply);
}

TEST(check_request, right_answers_are_taken)
{
    struct world world;
    open_world(&world);
    check_put(&world, 2, "2", 3);
    check_get(&world, 3, false, 4, pair(&world, "a", "2", 3, 2));
    check_get(&world, 4, true, 2, pair(&world, "a", "1", 2, 1)); /* serializable: a prefix */
    expect_and_close(&world, NULL);
}

TEST(check_request, wrong_answers_are_found)
{
    struct world world;
    open_world(&world);
    check_get(&world, 3, false, 2, pair(&world, "a", "1", 2, 1));
    expect_and_close(&world, "answered at revision 2; 3 was there before it began");
    open_world(&world);
    check_get(&world, 3, false, 4, pair(&world, "a", "1", 2, 1));
    expect_and_close(&world, "it has a=1 of revision 2, but there is a=2 of 3");
    open_world(&world);
    check_get(&world, 3, true, 4, NULL);
    expect_and_close(&world, "it lacks a=2 of revision 3");
    open_world(&world);
    check_get(&world, 3, true, 5, NULL);
    expect_and_close(&world, "which no member has applied");
    open_world(&world);
    check_put(&world, 2, "9", 3); /* acknowledged, and lost */
    expect_and_close(&world, "put 9 has become 2");
    open_world(&world);
    check_put(&world, 2, "2", 3);
    check_put(&world, 2, "2", 3); /* acknowledged twice, done once */
    expect_and_close(&world, "c is told revision 3, and so was another");
}

TEST(check_once, a_write_is_done_once_or_never)
{
    struct verdict verdict = {0};
    struct check_once *once = check_once_new(&verdict);
    struct history_change put = change(5, 0, "a", "w1-7", 5, 1);
    check_once_applied(once, &put);
    assert_false(verdict.is_bad);
    check_once_applied(once, &put);
    assert_non_null(strstr(verdict.text, "it was written before"));
    verdict = (struct verdict){0};
    check_once_refused(once, "w1-8");
    put.value = SLICE("w1-8");
    check_once_applied(once, &put);
    assert_non_null(strstr(verdict.text, "it was refused"));
    check_once_free(&once);
}

/* ---- watches --------------------------------------------------------------------------------- */

/* Delivers events to a watch on all keys from revision 2: "a1" is a=1, "b" is the deletion of b. */
static void check_events(struct world *world, struct check_watch *watch,
                         const char *const *event_texts, size_t count, int64_t revision)
{
    Etcdserverpb__WatchResponse response;
    Mvccpb__Event events[4];
    Mvccpb__Event *each[4];
    etcdserverpb__watch_response__init(&response);
    for (size_t i = 0; i < count; i++) {
        char *key = arena_strndup(&world->arena, event_texts[i], 1);
        bool is_delete = event_texts[i][1] == '\0';
        int64_t mod = is_delete ? 4 : event_texts[i][1] == '2' ? 3 : 2;
        mvccpb__event__init(&events[i]);
        events[i].type =
            is_delete ? MVCCPB__EVENT__EVENT_TYPE__DELETE : MVCCPB__EVENT__EVENT_TYPE__PUT;
        events[i].kv = pair(world, key, event_texts[i] + 1, mod, is_delete ? 0 : mod - 1);
        each[i] = &events[i];
    }
    response.header = header(world, revision);
    response.n_events = count;
    response.events = each;
    check_watch_response(watch, &response, 0);
}

static struct check_watch watch_all(struct world *world)
{
    return (struct check_watch){.history = world->history,
                                .verdict = &world->verdict,
                                .who = "watch",
                                .key = SLICE("a"),
                                .end = SLICE("z"),
                                .revision = 2};
}

static void expect_events(const char *const *event_texts, size_t count, const char *wrong)
{
    struct world world;
    open_world(&world);
    struct check_watch watch = watch_all(&world);
    check_events(&world, &watch, event_texts, count, 4);
    expect_and_close(&world, wrong);
}

TEST(check_watch, all_events_in_order_are_right)
{
    expect_events((const char *[]){"a1", "b1", "a2", "b"}, 4, NULL);
    struct world world;
    open_world(&world);
    struct check_watch watch = watch_all(&world);
    check_events(&world, &watch, (const char *[]){"a1", "b1"}, 2, 2); /* the others may follow */
    expect_and_close(&world, NULL);
}

TEST(check_watch, what_is_left_out_doubled_torn_or_late_is_found)
{
    expect_events((const char *[]){"a1", "b1", "b"}, 3, "the next event is put a=2");
    expect_events((const char *[]){"a1", "b1", "a2", "a2"}, 4, "the next event is delete b");
    expect_events((const char *[]){"b1", "a1"}, 2, "the next event is put a=1");
    expect_events((const char *[]){"a1"}, 1, "is told a part of revision 2");
    expect_events((const char *[]){"a1", "b1"}, 2,
                  "it knows all up to revision 4, but not of a at 3");
    expect_events(NULL, 0, "it knows all up to revision 4, but not of a at 2");
    struct world world;
    open_world(&world);
    struct check_watch watch = watch_all(&world);
    watch.prev_kv = true;
    check_events(&world, &watch, (const char *[]){"a1", "b1", "a2"}, 3, 4);
    expect_and_close(&world, "the event of a at revision 3 has no prev_kv");
}

/* ---- leases ---------------------------------------------------------------------------------- */

static void put_and_end(struct world *world, struct check_leases *leases, uint64_t ended)
{
    struct history_change put = change(5, 0, CHECK_LEASE_PREFIX "1", "x", 5, 1);
    struct history_change gone = change(6, 0, CHECK_LEASE_PREFIX "1", NULL, 0, 0);
    size_t count = 0;
    put.lease = 7;
    history_record(world->history, "m1", &put, 1, S);
    history_record(world->history, "m1", &gone, 1, ended);
    check_lease_change(leases, history_at(world->history, 5, &count));
    check_lease_change(leases, history_at(world->history, 6, &count));
}

TEST(check_lease, one_that_ends_in_time_is_right_and_one_before_is_found)
{
    struct world world;
    open_world(&world);
    struct check_leases leases = {.history = world.history, .verdict = &world.verdict};
    check_lease_add(&leases, 7, 3, S);
    put_and_end(&world, &leases, 4 * S + 1);
    check_leases_fini(&leases);
    expect_and_close(&world, NULL);

    open_world(&world);
    leases = (struct check_leases){.history = world.history, .verdict = &world.verdict};
    check_lease_add(&leases, 7, 3, S);
    put_and_end(&world, &leases, 3 * S);
    check_leases_fini(&leases);
    expect_and_close(&world, "lease 7 of 3 s has ended 2000 ms after it was renewed");
}

TEST(check_lease, one_that_does_not_end_is_found)
{
    struct world world;
    open_world(&world);
    struct check_leases leases = {.history = world.history, .verdict = &world.verdict};
    struct history_change put = change(5, 0, CHECK_LEASE_PREFIX "1", "x", 5, 1);
    put.lease = 7;
    check_lease_add(&leases, 7, 3, S);
    record_change(&world, "m1", put);
    check_leases_overdue(&leases, 8 * S, 0, 5 * S);
    assert_false(world.verdict.is_bad);
    check_leases_overdue(&leases, 10 * S, 0, 5 * S);
    check_leases_fini(&leases);
    expect_and_close(&world, "still lives, but its lease 7 was over 6 s ago");
}

/* ---- raft ------------------------------------------------------------------------------------ */

TEST(check_raft, two_leaders_of_a_term_are_found)
{
    struct verdict verdict = {0};
    struct check_raft *check = check_raft_new(&verdict);
    check_raft_leader(check, "m1", 1, 5);
    check_raft_leader(check, "m1", 1, 5);
    check_raft_leader(check, "m2", 2, 6);
    assert_false(verdict.is_bad);
    assert_int_equal(check_raft_leaders(check), 2);
    check_raft_leader(check, "m2", 2, 5);
    assert_string_equal(verdict.text, "term 5 has two leaders, 1 and m2");
    check_raft_free(&check);
}

TEST(check_raft, members_that_commit_different_entries_are_found)
{
    struct verdict verdict = {0};
    struct check_raft *check = check_raft_new(&verdict);
    struct raft_entry entry = {.index = 9, .term = 2, .payload = raft_payload_copy(SLICE("x"))};
    check_raft_entry(check, "m1", &entry);
    check_raft_entry(check, "m2", &entry);
    assert_false(verdict.is_bad);
    raft_payload_unref(&entry.payload);
    check_raft_entry(check, "m3", &entry);
    assert_non_null(strstr(verdict.text, "m3 has committed entry 9 of term 2"));
    check_raft_free(&check);
}
