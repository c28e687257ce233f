/* server/background/health/vitals.c: the three facts, and the checks and the failure tolerance that follow from them. */
#include "stage.h"

#define FAULT_TICKS 72
#define GRACE_TICKS 11

static struct call *probe(void)
{
    struct call *call = call_get("health");
    call->request.is_probe = true;
    return stage_submit(call);
}

static struct call *alarm_list(void)
{
    return stage_submit(CALL(ALARM_LIST, alarm, "{}"));
}

static void assert_facts(bool progresses, bool serves, bool stores)
{
    assert_int_equal(stage_metric("etcdc_server_progressing"), progresses);
    assert_int_equal(stage_metric("etcdc_server_serving"), serves);
    assert_int_equal(stage_metric("etcdc_server_storing"), stores);
}

static const char *status_json(void)
{
    struct call *status = CALL(STATUS, status, "{}");
    status->request.is_serializable = true;
    return reply_as_json(stage_submit(status), &etcdserverpb__status_response__descriptor);
}

static void assert_healthy(void)
{
    assert_facts(true, true, true);
    assert_ends(probe(), STATUS_OK);
    assert_ends(alarm_list(), STATUS_OK);
    assert_null(strstr(status_json(), "errors"));
}

/* The member still serves reads. */
static void assert_only_checks_fail(const char *reason)
{
    struct call *checks[] = {probe(), alarm_list()};
    assert_ends(stage_submit(call_get("k")), STATUS_OK);
    stage_ticks(GRACE_TICKS);
    for (size_t i = 0; i < ARRAY_LEN(checks); i++) {
        assert_ends(checks[i], STATUS_UNHEALTHY);
        assert_non_null(strstr(checks[i]->request.text, reason));
    }
    assert_non_null(strstr(status_json(), reason));
}

static void assert_tolerance(uint32_t failures, const char *reason)
{
    struct server_tolerance tolerance;
    assert_true(server_failure_tolerance(stage.server, &tolerance));
    assert_int_equal(tolerance.failures, failures);
    assert_non_null(strstr(tolerance.reason.text, reason));
}

TEST(verdict, a_probe_writes_nothing_and_concurrent_alarm_lists_share_an_entry)
{
    stage_open_follower(3, NULL);
    raft_index last = stage_raft().last_index;
    stage_ticks(FAULT_TICKS);
    assert_ends(probe(), STATUS_OK);
    (void)stage_count(ANN, RAFT_MSG_PROP);
    stage.drops_proposals = true;
    struct call *first = alarm_list();
    struct call *second = alarm_list();
    assert_waits(first);
    assert_int_equal(stage_count(ANN, RAFT_MSG_PROP), 1);
    stage.drops_proposals = false;
    stage_ticks(GRACE_TICKS);
    assert_ends(first, STATUS_OK);
    assert_ends(second, STATUS_OK);
    assert_int_equal(stage_raft().last_index, last + 1);

    stage.drops_proposals = true;
    first = alarm_list();
    stage_ticks(FAULT_TICKS);
    assert_ends(first, STATUS_TIMEOUT);
    stage_close();
}

TEST(verdict, the_alarm_list_finds_a_stalled_wal_of_an_idle_member)
{
    stage_open_follower(3, NULL);
    stage_ticks(3);
    stage_stall_disk(true);
    struct call *list = alarm_list();
    stage_ticks(3);
    struct call *early = probe();
    assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
    assert_waits(list);
    assert_waits(early);
    assert_facts(true, true, true);
    stage_ticks(FAULT_TICKS);
    assert_facts(true, true, false);
    assert_only_checks_fail("WAL disk");
    stage_stall_disk(false);
    assert_healthy();
    stage_close();
}

TEST(verdict, a_stalled_database_fails_the_checks)
{
    stage_open_leader(3, NULL);
    sim_env_delay_executor(stage.world.env, "backend", 3600 * NS_PER_SEC);
    assert_ends(stage_submit(call_put("k", "v")), STATUS_OK);
    stage_ticks(FAULT_TICKS + 2);
    assert_facts(true, true, false);
    assert_only_checks_fail("database disk");
    assert_tolerance(0, "stalled or full disk");
    stage_stall_disk(false);
    assert_healthy();
    stage_close();
}

TEST(verdict, a_leader_that_commits_nothing_is_unhealthy_and_tolerates_no_failure)
{
    stage_open_leader(3, NULL);
    stage_ticks(3);
    assert_tolerance(1, "");
    stage.withholds_acks = true;
    (void)stage_submit(call_put("k", "v"));
    stage_ticks(3);
    assert_waits(probe());
    stage_ticks(FAULT_TICKS);
    assert_facts(false, true, true);
    assert_only_checks_fail("commits no entries");
    assert_tolerance(0, "no writes");
    stage.withholds_acks = false;
    stage_ticks(3);
    assert_healthy();
    assert_tolerance(1, "");
    stage_close();
}

TEST(verdict, a_follower_with_a_disk_fault_does_not_count)
{
    stage_open_leader(3, NULL);
    stage_ticks(3);
    struct buf report = {0};
    buf_printf(&report, "{\"id\":%llu,\"dialed\":[],\"accepted\":[%llu],\"diskFault\":true}",
               (unsigned long long)fake.of[ANN].id, (unsigned long long)fake.of[BOB].id);
    stage_respond(ANN, "/members/links", 200, buf_slice(&report));
    buf_fini(&report);
    assert_tolerance(0, "stalled or full disk");
    assert_healthy();
    stage_close();
}

TEST(verdict, a_slow_disk_that_is_never_idle_is_healthy)
{
    stage_open_leader(1, NULL);
    sim_env_delay_jobs(stage.world.env, 3 * NS_PER_SEC);
    for (unsigned round = 0; round < 5; round++) {
        struct call *check = probe();
        for (unsigned i = 0; i < 4; i++) {
            (void)stage_submit(call_put("k", "v"));
            stage_ticks(8);
            assert_null(member_status_get(stage.server).fault);
        }
        assert_ends(check, STATUS_OK);
    }
    stage_stall_disk(false);
    stage_close();
}

TEST(verdict, the_facts_do_not_depend_on_client_failover)
{
    stage_open_follower(3, "--client-failover=false");
    stage_pause_apply(true);
    (void)stage_submit(call_put("k", "v"));
    stage_ticks(FAULT_TICKS);
    assert_facts(false, false, true);
    stage_pause_apply(false);
    stage_ticks(1);
    assert_healthy();
    fake.of[ANN].extensions.notice.flags |= NOTICE_UNHEARD;
    stage_ticks(FAULT_TICKS + 3);
    assert_facts(false, true, true);
    stage_close();
}

TEST(verdict, a_restarted_member_is_unhealthy_until_it_has_rejoined)
{
    stage_open_follower(3, NULL);
    stage_restart(NULL);
    stage.drops_proposals = true;
    stage_elect(ANN);
    stage_ticks(3);
    assert_facts(true, false, true);
    assert_only_checks_fail("has not joined");
    stage_close();
}

TEST(verdict, active_alarms_are_listed_without_a_write)
{
    stage_open_follower(3, NULL);
    assert_ends(stage_submit(CALL(ALARM, alarm, "{'action':1,'memberID':1,'alarm':1}")), STATUS_OK);
    stage.drops_proposals = true;
    assert_ends(alarm_list(), STATUS_OK);
    assert_ends(probe(), STATUS_OK);
    stage_close();
}
