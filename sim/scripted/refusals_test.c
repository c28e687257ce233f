/* server/member_status/refusals.c: which requests a member that may not serve refuses, and when. */
#include "stage.h"

static struct call *fails_over(struct call *call)
{
    call->request.may_refuse = stage_may_refuse;
    return stage_submit(call);
}

static struct call *local_get(void)
{
    struct call *call = call_get("k");
    call->request.is_serializable = true;
    return call;
}

static struct call *lease_time(void)
{
    return CALL(LEASE_TIME_TO_LIVE, lease_time_to_live, "{}");
}

static void assert_is_turned_away(struct call *call)
{
    assert_int_equal(fails_over(call)->request.state, REQUEST_REFUSING);
    stage_ticks(1);
    assert_ends(call, STATUS_NOT_SERVING);
}

static void cut_off(void)
{
    fake.of[ANN].is_silent = true;
    stage_ticks(9);
}

TEST(refusals, a_member_that_is_cut_off_refuses_only_what_needs_the_others_and_can_move)
{
    stage_open_follower(3, NULL);
    assert_int_equal(stage_metric("etcdc_server_serving"), 1);
    stage.drops_proposals = stage.drops_reads = true;
    struct call *forwarded = fails_over(call_put("k", "1"));
    struct call *read = fails_over(call_get("k"));
    struct call *lease = fails_over(lease_time());
    cut_off();
    assert_ends(read, STATUS_NOT_SERVING);
    assert_ends(lease, STATUS_NOT_SERVING);
    struct call *loyal = stage_submit(call_put("k", "2"));
    assert_ends(fails_over(call_put("k", "3")), STATUS_NOT_SERVING);
    assert_ends(fails_over(call_get("k")), STATUS_NOT_SERVING);
    assert_ends(fails_over(lease_time()), STATUS_NOT_SERVING);
    assert_ends(fails_over(local_get()), STATUS_OK);
    assert_waits(forwarded);
    assert_waits(loyal);
    assert_int_equal(stage_metric("etcdc_server_serving"), 0);

    stage.clients_stay = true;
    struct call *last = fails_over(call_put("k", "4"));
    stage_ticks(3);
    stage.clients_stay = false;
    fake.of[ANN].is_silent = stage.drops_proposals = false;
    stage_heartbeat();
    assert_ends(last, STATUS_OK);
    assert_ends(loyal, STATUS_OK);
    assert_non_null(strstr(server_count_refusal(stage.server), "cut off"));
    assert_int_equal(stage_metric("etcdc_server_refusals_total"), 1);
    assert_int_equal(stage_metric("etcdc_server_serving"), 1);
    read = fails_over(call_get("k"));
    stage_ticks(3);
    assert_waits(read);
    stage_close();
}

TEST(refusals, a_member_that_is_behind_gives_the_leader_an_election_timeout_for_leases)
{
    stage_open_follower(3, NULL);
    stage.applied_ahead = 1;
    stage_ticks(10);
    struct call *lease = fails_over(lease_time());
    stage_ticks(9);
    assert_waits(lease);
    stage_ticks(2);
    assert_ends(lease, STATUS_NOT_SERVING);
    stage_close();
}

TEST(refusals, a_fence_refuses_writes_and_gives_reads_its_own_error)
{
    stage_open_follower(3, NULL);
    stage.drops_proposals = stage.drops_reads = true;
    stage.clients_stay = true;
    struct call *moving = fails_over(call_get("k"));
    struct call *loyal = stage_submit(call_get("k"));
    struct call *forwarded = fails_over(call_put("k", "1"));
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    stage_settle();
    assert_ends(moving, STATUS_NOT_SERVING);
    assert_ends(loyal, STATUS_FENCED);
    assert_ends(forwarded, STATUS_TIMEOUT);
    struct call *alarms = fails_over(CALL(ALARM_LIST, alarm, "{}"));
    assert_non_null(strstr(server_unavailable_reason(stage.server), "inconsistent"));
    assert_is_turned_away(call_put("k", "2"));
    assert_is_turned_away(CALL(TXN_READ, txn, "{}"));
    assert_ends(fails_over(call_get("k")), STATUS_FENCED);
    stage.drops_reads = false;
    stage_ticks(6);
    assert_ends(alarms, STATUS_OK);

    stage_restart("--client-failover=false");
    assert_null(server_unavailable_reason(stage.server));
    assert_ends(fails_over(call_put("k", "2")), STATUS_FENCED);
    stage_close();
}

TEST(refusals, a_removed_member_refuses_held_writes_unless_failover_is_off)
{
    for (int has_failover = 0; has_failover < 2; has_failover++) {
        stage_open_follower(3, has_failover ? NULL : "--client-failover=false");
        stage.drops_reads = stage.clients_stay = true;
        struct call *read = fails_over(call_get("k"));
        stage_change(RAFTPB_REMOVE_NODE, SELF);
        assert_ends(read, has_failover ? STATUS_NOT_SERVING : STATUS_STOPPED);
        assert_ends(stage_submit(call_put("k", "v")),
                    has_failover ? STATUS_NOT_SERVING : STATUS_STOPPED);
        assert_false(server_may_reach_leader(stage.server));
        if (has_failover) {
            assert_non_null(strstr(server_unavailable_reason(stage.server), "no longer"));
        }
        server_stop(stage.server, world_on_stopped, &stage.world);
        assert_non_null(strstr(server_count_refusal(stage.server), "stopping"));
        stage_close();
    }
}

TEST(refusals, held_writes_count_as_pending_and_as_failed_proposals)
{
    stage_open_follower(3, NULL);
    cut_off();
    struct call *canceled = stage_submit(call_put("k", "1"));
    struct call *late = stage_submit(call_put("k", "2"));
    (void)stage_submit(call_get("k"));
    (void)fails_over(call_put("k", "3"));
    assert_int_equal(stage_metric("etcd_server_proposals_pending"), 2);
    server_cancel(stage.server, &canceled->request, STATUS_DEADLINE_EXCEEDED);
    stage_ticks(71);
    assert_int_equal(late->done, 1);
    assert_int_equal(stage_metric("etcd_server_proposals_failed_total"), 2);
    assert_int_equal(stage_metric("etcd_server_proposals_pending"), 0);
    stage_close();
}

TEST(refusals, the_others_cannot_serve_if_the_quorum_needed_this_member_before_it_was_cut_off)
{
    const struct {
        unsigned voters;
        unsigned ticks_down;
        bool may_serve;
    } cases[] = {{3, 10, false}, {3, 0, true}, {5, 10, true}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        stage_open_follower(cases[i].voters, NULL);
        fake.of[BOB].connected_at = 0;
        stage_ticks(cases[i].ticks_down);
        assert_true(server_others_may_serve(stage.server));
        cut_off();
        stage_ticks(10);
        assert_int_equal(server_others_may_serve(stage.server), cases[i].may_serve);
        stage_close();
    }
}

struct notifications {
    unsigned all;
    unsigned fences;
};

static void on_service(void *ctx, bool is_newly_fenced)
{
    struct notifications *seen = ctx;
    seen->all++;
    seen->fences += is_newly_fenced;
}

TEST(refusals, streams_hear_of_an_outage_while_it_lasts_and_of_a_fence_once)
{
    struct notifications seen = {0};
    stage_open_follower(3, NULL);
    server_on_service(stage.server, on_service, &seen);
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    stage_ticks(10);
    assert_in_range(seen.all, 10, 15);
    assert_int_equal(seen.fences, 1);
    seen.all = 0;
    assert_true(member_status_report(stage.server, EVIDENCE_LIKE_MAJORITY, NULL));
    stage_ticks(10);
    assert_int_equal(seen.all, 2); /* the end of the refusals, and the next verdict */

    stage_restart("--client-failover=false");
    server_on_service(stage.server, on_service, &seen);
    assert_true(member_status_report(stage.server, EVIDENCE_UNLIKE_MAJORITY, NULL));
    stage_settle();
    assert_int_equal(seen.fences, 2);
    stage_close();
}
