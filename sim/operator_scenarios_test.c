/* Scripted operator mistakes that few seeds of operator_test.c reach. The checks of operator_fixture.h run after
 * every step. A script chooses its leaders, so its outcome must not depend on SEED. */
#include "operator_fixture.h"

#include "unit.h"

enum { M1, M2, M3, VOTERS };
enum { OLDEST, MIDDLE, NEWEST };

static void expect_no_failure(const struct run *run)
{
    if (has_failed(run)) {
        fail_msg("%s", run->failure.text);
    }
}

static void run_for(struct run *run, unsigned ms)
{
    operator_advance(run, ms * NS_PER_MS);
    expect_no_failure(run);
}

static void settle(struct run *run)
{
    operator_settle(run);
    expect_no_failure(run);
}

static void open_scenario(struct run *run)
{
    run->voters = VOTERS;
    run->is_scripted = true;
    cluster_create(&run->cluster, test_number("SEED", 1), VOTERS);
    run->cluster.unchecked = "the mistakes fork the history";
    run->rng = sim_rng(run->cluster.sim);
    run->hosts[M1].is_favorite = true;
    operator_bootstrap(run);
    run->hosts[M1].is_favorite = false;
    run_for(run, 1000);
}

static void write_keys(struct run *run, unsigned at, unsigned count)
{
    unsigned before = run->writes.succeeded;
    for (unsigned i = 0; i < count; i++) {
        operator_write_key(run, at, &run->writes);
        run_for(run, 20);
    }
    run_for(run, 2000);
    assert_int_equal(run->writes.succeeded - before, count);
}

static void kill_all(struct run *run)
{
    for (unsigned at = 0; at < VOTERS; at++) {
        operator_kill_host(run, at);
    }
}

/* Starts two members, of which `candidate` campaigns first. */
static void start_pair(struct run *run, unsigned candidate, unsigned voter)
{
    run->hosts[candidate].is_favorite = true;
    operator_start_host(run, candidate);
    run->hosts[candidate].is_favorite = false;
    operator_start_host(run, voter);
    run_for(run, 3000);
}

static void elect(struct run *run, unsigned candidate, unsigned voter)
{
    start_pair(run, candidate, voter);
    assert_int_equal(operator_find_leader(run), candidate);
}

static void begin_checks(struct run *run, enum mistake mistake)
{
    run->mistake = mistake;
    run->old_keys = (UINT64_C(1) << run->key_count) - 1;
    run->has_differed = mistake != MISTAKE_MIGRATION;
    run->is_checking = true;
}

/* ---- restored snapshots ---------------------------------------------------------------------- */

/* Restores each member from the snapshot of its moment. M1 then leads M2, and M3 is down. */
static void open_restored(struct run *run, unsigned first, unsigned second, unsigned third)
{
    open_scenario(run);
    for (unsigned moment = 0; moment < MOMENTS; moment++) {
        write_keys(run, M1, 2);
        operator_take_images(run, moment);
    }
    operator_restore_host(run, M1, first);
    operator_restore_host(run, M2, second);
    operator_restore_host(run, M3, third);
    begin_checks(run, MISTAKE_RESTORE);
    elect(run, M1, M2);
}

static void open_with_m3_fenced(struct run *run)
{
    *run = (struct run){.only_fences = true};
    open_restored(run, NEWEST, NEWEST, OLDEST);
    settle(run);
    run_for(run, 1000);
    assert_true(server_is_fenced(server_at(run, M3)));
}

TEST(operator_scenarios, a_fence_survives_a_restart)
{
    struct run run;
    open_with_m3_fenced(&run);
    kill_all(&run); /* No leader can fence it again. */
    operator_start_host(&run, M3);
    run_for(&run, 1000);
    assert_true(server_is_fenced(server_at(&run, M3)));
    operator_close(&run);
}

TEST(operator_scenarios, a_corrupt_verdict_fences_until_a_majority_decides)
{
    struct run run;
    open_with_m3_fenced(&run);
    kill_all(&run);
    for (unsigned at = M2; at <= M3; at++) {
        struct disk *disk = sim_host_disk(host_at(&run, at));
        assert_int_equal(disk_write_file(disk, "/data/member/standing", SLICE("x"), NULL), ERR_OK);
        operator_start_host(&run, at);
        assert_true(server_is_fenced(server_at(&run, at)));
    }
    run_for(&run, 15000);
    assert_true(server_is_fenced(server_at(&run, M2)));
    assert_true(server_is_fenced(server_at(&run, M3)));
    operator_close(&run);
}

TEST(operator_scenarios, a_majority_confirms_a_member_with_a_corrupt_verdict)
{
    struct run run = {0};
    open_scenario(&run);
    operator_kill_host(&run, M3);
    struct disk *disk = sim_host_disk(host_at(&run, M3));
    assert_int_equal(disk_write_file(disk, "/data/member/standing", SLICE("x"), NULL), ERR_OK);
    operator_start_host(&run, M3);
    assert_true(server_is_fenced(server_at(&run, M3)));
    run_for(&run, 10000);
    assert_false(server_is_fenced(server_at(&run, M3)));
    operator_close(&run);
}

TEST(operator_scenarios, a_fenced_member_with_the_longest_log_leads_and_hands_over)
{
    struct run run;
    open_with_m3_fenced(&run);
    operator_fail_over(&run, M2);
    expect_no_failure(&run);
    assert_int_equal(operator_find_leader(&run), M2);
    operator_close(&run);
}

TEST(operator_scenarios, a_copy_of_the_leader_is_no_second_vote)
{
    struct run run = {.has_short_log = true};
    open_restored(&run, OLDEST, NEWEST, MIDDLE);
    write_keys(&run, M1, 20);
    cluster_shape(&run.cluster, M2, 20 * NS_PER_MS, 0); /* A fence would outlast a step. */
    settle(&run);
    run_for(&run, 3000);
    assert_int_equal(run.hosts[M3].keys, run.hosts[M1].keys); /* It has needed a Raft snapshot. */
    assert_false(run.hosts[M2].is_replaced);
    operator_close(&run);
}

TEST(operator_scenarios, a_dispute_waits_for_the_absent_voter)
{
    struct run run = {0};
    open_restored(&run, NEWEST, OLDEST, OLDEST);
    run_for(&run, 3000);
    assert_int_equal(run.replacements, 0);
    settle(&run);
    run_for(&run, 5000);
    assert_true(run.hosts[M1].is_replaced);
    assert_int_equal(run.replacements, 1);
    operator_close(&run);
}

TEST(operator_scenarios, three_different_members_report_a_dispute)
{
    struct run run = {0};
    open_restored(&run, OLDEST, MIDDLE, NEWEST);
    settle(&run);
    for (unsigned at = 0; at < VOTERS; at++) {
        assert_non_null(member_status_get(server_at(&run, at)).inconsistency);
    }
    assert_int_equal(run.replacements, 0);
    operator_close(&run);
}

TEST(operator_scenarios, another_digest_of_equal_data_fences_nobody)
{
    struct run run = {0};
    open_scenario(&run);
    cluster_shape(&run.cluster, M3, 20 * NS_PER_MS, 0); /* A fence would outlast a step. */
    sim_enter(host_at(&run, M3));
    backend_correct_digest(server_at(&run, M3)->machine->backend, 1);
    sim_leave(host_at(&run, M3));
    begin_checks(&run, MISTAKE_MIGRATION);
    write_keys(&run, M1, 2);
    settle(&run);
    operator_close(&run);
}

/* ---- disk images ----------------------------------------------------------------------------- */

/* Reverts M1 and M2 while their leader M3 is suspended. They continue with fewer writes than M3 has, in a term
 * with the same number and first index as M3's, so that Raft cannot distinguish the histories. */
static void open_forked(struct run *run)
{
    *run = (struct run){0};
    open_scenario(run);
    write_keys(run, M1, 2);
    operator_take_images(run, OLDEST);
    kill_all(run);
    elect(run, M3, M2);
    operator_start_host(run, M1);
    write_keys(run, M3, 20);
    run->hosts[M3].led_term = term_of(server_at(run, M3));
    run->hosts[M3].paused_until = UINT64_MAX;
    sim_host_pause(host_at(run, M3), UINT64_MAX);
    for (unsigned at = M1; at <= M2; at++) {
        sim_kill(host_at(run, at), SIM_DEATH_KILL);
        sim_host_restore(host_at(run, at), run->hosts[at].images[OLDEST]);
    }
    begin_checks(run, MISTAKE_IMAGES);
    elect(run, M1, M2);
    write_keys(run, M1, 2);
    assert_int_equal(term_of(server_at(run, M1)), run->hosts[M3].led_term);
    assert_int_not_equal(run->settled, 0);
    run->hosts[M3].paused_until = 0;
    sim_host_pause(host_at(run, M3), 0);
}

static void expect_only_m3_to_exit(struct run *run)
{
    settle(run);
    run_for(run, 3000);
    for (unsigned at = 0; at < VOTERS; at++) {
        assert_int_equal(run->hosts[at].has_exited, at == M3);
    }
}

TEST(operator_scenarios, a_discarded_history_wins_no_election)
{
    struct run run;
    open_forked(&run);
    kill_all(&run);
    start_pair(&run, M3, M2);
    assert_int_equal(operator_find_leader(&run), VOTERS);
    expect_only_m3_to_exit(&run);
    operator_close(&run);
}

TEST(operator_scenarios, a_discarded_history_serves_no_read)
{
    struct run run;
    open_forked(&run);
    operator_kill_host(&run, M3);
    write_keys(&run, M1, 30); /* The length of the log no longer reveals the fork. */
    operator_start_host(&run, M3);
    for (unsigned ms = 0; ms < 2000; ms += 20) {
        operator_read_everywhere(&run);
        run_for(&run, 20);
    }
    expect_only_m3_to_exit(&run);
    operator_close(&run);
}

TEST(operator_scenarios, a_resumed_leader_does_not_stop_the_majority)
{
    struct run run;
    open_forked(&run);
    operator_set_link(&run, M1, M3, true); /* M3 reaches M2 before it learns of its successor. */
    run_for(&run, 2000);
    expect_only_m3_to_exit(&run);
    operator_close(&run);
}
