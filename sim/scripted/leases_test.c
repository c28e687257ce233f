/* server/request/lease_*.c: the lease requests that a follower forwards to its leader, and the responses to clients. */
#include "stage.h"

#include "net/server/admission.h"

#include "server/background/releases/releases.h"

#define RENEW "/leases$"
#define TIME "/leases/internal"

/* Protobuf: field 2 is the lease, 3 its TTL, 4 the granted TTL and 5 a key. */
#define RENEWED(id) SLICE("\x10" id "\x18\x3c")
#define TIME_OF(id) SLICE("\x0a\x0c\x10" id "\x18\x05\x20\x3c\x2a\x01x\x2a\x01y")

static struct call *renew(void)
{
    return stage_submit(CALL(LEASE_RENEW, lease_keep_alive, "{'ID':7}"));
}

static struct call *request_ttl(void)
{
    return stage_submit(CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, "{'ID':7,'keys':true}"));
}

TEST(leases, a_follower_asks_again_until_the_leader_responds_about_that_lease)
{
    const struct {
        unsigned status;
        struct slice renewal, time;
    } responses[] = {{500, RENEWED("\7"), TIME_OF("\7")},
                     {200, SLICE("\xff"), SLICE("\xff")},
                     {200, SLICE_EMPTY, SLICE_EMPTY},
                     {200, RENEWED("\6"), TIME_OF("\6")},
                     {200, RENEWED("\7"), TIME_OF("\7")}};
    stage_open_follower(3, NULL);
    struct call *renewal = renew();
    struct call *time = request_ttl();
    assert_true(slice_eq_str(buf_slice(&fake_call(ANN, RENEW)->body), "\x08\7"));
    assert_true(slice_eq_str(buf_slice(&fake_call(ANN, TIME)->body), "\x0a\4\x08\7\x10\1"));
    assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
    for (size_t i = 0; i < ARRAY_LEN(responses); i++) {
        stage_ticks(2);
        assert_int_equal(stage_metric("etcdc_server_lease_forwards_in_flight"), 2);
        stage_respond(ANN, RENEW, responses[i].status, responses[i].renewal);
        stage_respond(ANN, TIME, responses[i].status, responses[i].time);
    }
    assert_replies(renewal, lease_keep_alive, "{'ID':'7','TTL':'60'}");
    assert_replies(time, lease_time_to_live,
                   "{'ID':'7','TTL':'5','grantedTTL':'60','keys':['eA==','eQ==']}");
    const Etcdserverpb__LeaseKeepAliveResponse *reply =
        call_reply(renewal, &etcdserverpb__lease_keep_alive_response__descriptor);
    assert_int_equal(reply->header->revision, 1); /* from before the renewal */

    renewal = renew();
    time = request_ttl();
    stage_respond(ANN, RENEW, 404, SLICE_EMPTY);
    stage_respond(ANN, TIME, 404, SLICE_EMPTY);
    assert_replies(renewal, lease_keep_alive, "{'ID':'7'}");
    assert_replies(time, lease_time_to_live, "{'ID':'7','TTL':'-1'}");
    stage_close();
}

TEST(leases, a_list_of_keys_for_which_the_leader_lacks_memory_is_not_requested_again)
{
    stage_open_follower(3, NULL);
    const struct call *call = request_ttl();
    fake_respond(fake_call(ANN, TIME), &(struct peer_response){.status = 429});
    stage_settle();
    assert_ends(call, STATUS_MEMORY_SHORT);
    stage_close();
}

TEST(leases, the_leaders_response_may_have_more_keys_than_a_request_has_elements)
{
    struct buf time = {0};
    struct buf outer = {0};
    reply_put_uint(&time, 2, 7);
    for (size_t i = 0; i <= PB_ELEMENTS_MAX; i++) {
        reply_put_bytes(&time, 5, SLICE("k"));
    }
    reply_put_bytes(&outer, 1, buf_slice(&time));
    stage_open_follower(3, NULL);
    const struct call *call = request_ttl();
    stage_respond(ANN, TIME, 200, buf_slice(&outer));
    assert_ends(call, STATUS_OK);
    assert_true(call->request.reply.len > time.len);
    buf_fini(&time);
    buf_fini(&outer);
    stage_close();
}

TEST(leases, a_question_follows_the_leadership_also_to_this_member)
{
    stage_open_follower(3, NULL);
    assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, "{'ID':7,'TTL':60}")), STATUS_OK);
    assert_ends(stage_submit(CALL(PUT, put, "{'key':'keyA','lease':7}")), STATUS_OK);
    struct call *time = request_ttl();
    stage_elect(BOB);
    stage_ticks(1);
    assert_null(fake_call(ANN, TIME));
    const struct peer_call *pending = fake_call(BOB, TIME);
    stage_ticks(1);
    assert_ptr_equal(fake_call(BOB, TIME), pending);
    stage.withholds_acks = true;
    stage_elect(SELF);
    stage_ticks(1);
    assert_int_equal(stage_metric("etcdc_server_lease_forwards_in_flight"), 0);
    stage.withholds_acks = false;
    stage_ticks(1);
    assert_replies(time, lease_time_to_live,
                   "{'ID':'7','TTL':'61','grantedTTL':'60','keys':['keyA']}");

    struct call *forwarded = CALL(LEASE_RENEW, lease_keep_alive, "{'ID':8}");
    forwarded->request.is_forwarded = true;
    assert_ends(stage_submit(forwarded), STATUS_LEASE_NOT_FOUND);
    stage_close();
}

static size_t burst(enum who leader, unsigned count)
{
    for (; count > 0; count--) {
        (void)renew();
    }
    return fake_call_count(leader, RENEW);
}

static void respond_to_all(enum who leader)
{
    while (fake_call(leader, RENEW) != NULL) {
        stage_respond(leader, RENEW, 200, RENEWED("\7"));
    }
    assert_true(list_empty(requests_in(stage.server, REQUEST_AWAITS_LEASE)));
}

TEST(leases, connections_to_the_leader_grow_with_the_queues_age_and_start_over_after_a_pause)
{
    stage_open_follower(3, NULL);
    assert_int_equal(burst(ANN, 70), 32);
    stage_ticks(1); /* The member's tick comes after 50 ms. */
    assert_int_equal(burst(ANN, 0), 32 + 25);
    respond_to_all(ANN);
    stage_ticks(290);
    assert_int_equal(burst(ANN, 50), 50);
    stage_elect(BOB);
    assert_int_equal(burst(BOB, 0), 32);
    respond_to_all(BOB);
    stage_ticks(301);
    assert_int_equal(burst(BOB, 40), 32);
    stage_close();
}

TEST(leases, the_list_is_ordered_by_deadline_and_then_by_id)
{
    stage_open_leader(1, NULL);
    assert_replies(stage_submit(CALL(LEASE_LIST, lease_leases, "{}")), lease_leases, "{}");
    static const char *const grants[] = {"{'ID':1,'TTL':70}", "{'ID':4,'TTL':60}",
                                         "{'ID':2,'TTL':60}", "{'ID':3,'TTL':50}"};
    for (size_t i = 0; i < ARRAY_LEN(grants); i++) {
        assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, grants[i])), STATUS_OK);
    }
    stage.server->per_turn.reads = 4;
    assert_replies(stage_submit(CALL(LEASE_LIST, lease_leases, "{}")), lease_leases,
                   "{'leases':[{'ID':'3'},{'ID':'2'},{'ID':'4'},{'ID':'1'}]}");
    for (char json[] = "{'key':'keyA','lease':1}"; json[11] <= 'E'; json[11]++) {
        assert_ends(stage_submit(CALL(PUT, put, json)), STATUS_OK);
    }
    assert_replies(
        stage_submit(CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, "{'ID':1,'keys':true}")),
        lease_time_to_live,
        "{'ID':'1','TTL':'70','grantedTTL':'70','keys':['keyA','keyB','keyC','keyD','keyE']}");
    stage_close();
}

TEST(leases, a_long_list_cannot_be_canceled_while_a_thread_sorts_it)
{
    static struct call *grants[1025];
    stage_open_leader(1, NULL);
    for (size_t i = 0; i < ARRAY_LEN(grants); i++) {
        grants[i] = call_submit(&stage.world, CALL(LEASE_GRANT, lease_grant, "{'TTL':60}"));
    }
    for (size_t i = 0; i < ARRAY_LEN(grants); i++) {
        call_end(&stage.world, grants[i], STATUS_OK);
    }
    stage_stall_disk(true);
    struct call *list = stage_submit(CALL(LEASE_LIST, lease_leases, "{}"));
    server_cancel(stage.server, &list->request, STATUS_CANCELED);
    stage_stall_disk(false);
    const Etcdserverpb__LeaseLeasesResponse *reply =
        call_reply(list, &etcdserverpb__lease_leases_response__descriptor);
    assert_int_equal(reply->n_leases, ARRAY_LEN(grants));
    stage_close();
}

/* Attaches 26 keys that begin with three base64 characters. */
static struct call *attach_keys(const char *prefix, int lease)
{
    struct buf json = {0};
    buf_append_str(&json, "{'success':[");
    for (int letter = 'A'; letter <= 'Z'; letter++) {
        buf_printf(&json, "{'request_put':{'key':'%s%c','lease':%d}}%s", prefix, letter, lease,
                   letter == 'Z' ? "]}" : ",");
    }
    struct call *call = CALL(TXN, txn, buf_cstr(&json));
    buf_fini(&json);
    return call;
}

static uint64_t all_memory(void)
{
    return UINT32_MAX;
}

TEST(leases, while_memory_is_short_lists_are_gathered_one_at_a_time)
{
    struct call *calls[200];
    stage_open_leader(1, NULL);
    for (size_t i = 0; i < ARRAY_LEN(calls); i++) {
        char json[32];
        snprintf(json, sizeof(json), "{'ID':%zu,'TTL':60}", i + 1);
        assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, json)), STATUS_OK);
    }
    assert_ends(stage_submit(attach_keys("key", 1)), STATUS_OK);
    stage.server->options.admission = admission_new(&(struct admission_options){
        .loop = stage.world.loop, .memory_max = all_memory(), .memory = all_memory});
    stage.server->per_turn.reads = 20;
    for (size_t i = 0; i < 3; i++) {
        calls[i] = call_submit(&stage.world, CALL(LEASE_LIST, lease_leases, "{}"));
    }
    loop_turn(stage.world.loop, false);
    assert_non_null(calls[0]->request.read);
    server_cancel(stage.server, &calls[0]->request,
                  STATUS_CANCELED); /* the others do not wait for it */
    for (size_t i = 1; i < 3; i++) {
        assert_int_equal(call_wait(&stage.world, calls[i]), STATUS_OK);
        const Etcdserverpb__LeaseLeasesResponse *reply =
            call_reply(calls[i], &etcdserverpb__lease_leases_response__descriptor);
        assert_int_equal(reply->n_leases, ARRAY_LEN(calls));
        call_free(calls[i]);
    }
    call_end(&stage.world, calls[0], STATUS_CANCELED);
    const char *keys = "{'ID':1,'keys':true}";
    call_end(&stage.world,
             call_submit(&stage.world, CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, keys)),
             STATUS_OK);
    stage.server->memory.share = 20;
    call_end(&stage.world,
             call_submit(&stage.world, CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, keys)),
             STATUS_MEMORY_SHORT);
    admission_free(&stage.server->options.admission);
    stage_close();
}

TEST(leases, a_list_of_keys_waits_for_a_later_txn_only_if_that_changes_them)
{
    for (int changed = 6; changed <= 7; changed++) {
        stage_open_leader(3, NULL);
        stage_ticks(5);
        assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, "{'ID':6,'TTL':60}")), STATUS_OK);
        assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, "{'ID':7,'TTL':60}")), STATUS_OK);
        stage_half_apply(attach_keys("aaa", 7));
        struct call *list = CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, "{'ID':7,'keys':true}");
        list->request.is_serializable = true;
        assert_waits(stage_submit(list));
        const struct call *later = stage_submit(attach_keys("bbb", changed));
        struct server *server = stage.server;
        uint64_t last = server_commit_index(server);
        server->per_turn.apply = 50;
        server->per_turn.reads = 1; /* one key in each iteration */
        while (server->machine->applied < last - 1 ||
               !lessor_keys_are_changing(server->machine->lessor, changed)) {
            assert_waits(later);
            loop_turn(stage.world.loop, false);
        }
        assert_waits(list);
        server->per_turn.apply = server->left.apply = 0;
        server->per_turn.reads = SERVER_READ_UNITS;
        stage_settle();
        assert_int_equal(list->done, changed != 7);
        stage_finish_apply();
        const Etcdserverpb__LeaseTimeToLiveResponse *reply =
            call_reply(list, &etcdserverpb__lease_time_to_live_response__descriptor);
        assert_int_equal(reply->n_keys, changed == 7 ? 52 : 26);
        stage_close();
    }
}

TEST(leases, a_new_leader_clears_the_checkpoints_if_an_upstream_member_may_have_led)
{
    for (unsigned is_mixed = 0; is_mixed < 2; is_mixed++) {
        struct lease_info info;
        stage_open_follower(3, NULL);
        assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, "{'ID':7,'TTL':400}")), STATUS_OK);
        /* A LeaseCheckpoint that leaves lease 7 with 100 seconds. */
        stage_append(RAFT_ENTRY_NORMAL,
                     raft_payload_copy(SLICE("\x5a\x06\x0a\x04\x08\x07\x10\x64")));
        if (is_mixed) {
            dialects_on_upstream_report(stage.server, DIALECT_UPSTREAM);
        }
        stage_elect(SELF);
        stage_ticks(1);
        assert_true(lessor_is_primary(stage.server->machine->lessor));
        assert_true(lessor_get(stage.server->machine->lessor, 7, &info));
        assert_int_equal(info.left, is_mixed ? 0 : 100);
        assert_in_range(lessor_remaining_s(stage.server->machine->lessor, &info),
                        is_mixed ? 400 : 100, is_mixed ? 401 : 101);
        stage_close();
    }
}

TEST(leases, a_slow_revocation_is_not_repeated_after_a_new_grant_of_the_id)
{
    stage_open_leader(3, NULL);
    const struct lessor *lessor = stage.server->machine->lessor;
    assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, "{'ID':7,'TTL':2}")), STATUS_OK);
    stage.withholds_acks = true;
    stage_ticks(25);
    assert_int_equal(lessor_ending(lessor), 1);
    const struct call *grant = stage_submit(CALL(LEASE_GRANT, lease_grant, "{'ID':7,'TTL':60}"));
    stage_ticks(10 * LEASE_RETRY_S);
    assert_waits(grant);
    stage.withholds_acks = false;
    stage_ticks(2);
    assert_ends(grant, STATUS_OK);
    assert_true(lessor_has(lessor, 7));
    stage_close();
}

TEST(leases, a_dropped_revocation_is_repeated)
{
    lease_id id = 0;
    stage_open_leader(3, NULL);
    struct lessor *lessor = stage.server->machine->lessor;
    assert_ends(stage_submit(CALL(LEASE_GRANT, lease_grant, "{'ID':7,'TTL':2}")), STATUS_OK);
    stage_ticks(19);
    /* The test takes the expired lease before the leader does, and proposes nothing. */
    lessor_advance(lessor, loop_now(stage.world.loop) + 200 * NS_PER_MS);
    assert_int_equal(lessor_expire(lessor, 1, &id, 1), 1);
    stage_ticks(10 * LEASE_RETRY_S);
    assert_true(lessor_has(lessor, 7));
    stage_ticks(3);
    assert_false(lessor_has(lessor, 7));
    stage_close();
}
