/* Clusters whose operator makes mistakes with their data. A seed picks one of three:
 *
 *   restore     each member is restored from a snapshot of another moment, or of the same one
 *   images      any subset of the voters is reverted to disk images of different moments
 *   migration   the data is equal and the digests are not, as after a migration from upstream etcd
 *
 * The members then start in any order, with other flags, while clients write and read, and hosts and links fail.
 * operator_fixture.h lists the checks, and operator_scenarios_test.c has scripts for the cases that few seeds reach.
 *
 * SEED selects the first seed, SEEDS their number, and LOG prints the server logs. SIM_BUG plants a bug. */
#include "operator_fixture.h"

#include "unit.h"

#include <inttypes.h>
#include <stdio.h>

#define SEEDS 24

static void inject_event(struct run *run)
{
    unsigned at = draw(run, run->cluster.count);
    unsigned kind = draw(run, 20);
    if (!sim_is_up(host_at(run, at))) {
        if (kind < 5) {
            operator_start_host(run, at);
        }
    } else if (kind == 0) {
        operator_kill_host(run, at);
    } else if (kind == 1) {
        sim_kill_at(host_at(run, at), 1 + draw(run, 40), SIM_DEATH_POWER);
    } else if (kind <= 3) {
        operator_set_link(run, at, draw(run, run->cluster.count), draw(run, 2) == 0);
    } else if (kind == 4 && operator_takes_requests(run, at)) {
        cluster_compact(&run->cluster, at, &run->writes);
    } else {
        operator_write_key(run, at, &run->writes);
    }
    operator_read_everywhere(run);
}

static void run_open(struct run *run, uint64_t seed)
{
    *run = (struct run){.voters = seed % 8 == 0 ? 5 : 3};
    cluster_create(&run->cluster, seed, run->voters);
    run->cluster.unchecked = "the mistakes fork the history";
    run->rng = sim_rng(run->cluster.sim);
    unsigned kind = draw(run, 10);
    run->mistake = kind < 4 ? MISTAKE_RESTORE : kind < 9 ? MISTAKE_IMAGES : MISTAKE_MIGRATION;
    run->has_short_log = draw(run, 4) == 0;
    run->only_fences = run->mistake == MISTAKE_RESTORE && draw(run, 3) == 0 && !run->has_short_log;
    operator_bootstrap(run);
    if (run->mistake == MISTAKE_IMAGES && run->voters == 3 && draw(run, 3) == 0) {
        unsigned at = cluster_add_replica(&run->cluster, NULL);
        run->hosts[at].flag_count = run->cluster.members[at].flag_count;
    }
}

/* Every moment is followed by writes, and some by an election. */
static void make_history(struct run *run)
{
    for (unsigned moment = 0; moment < MOMENTS; moment++) {
        operator_advance(run, 400 * NS_PER_MS);
        operator_take_images(run, moment);
        for (unsigned elections = draw(run, 4); elections > 1; elections--) {
            cluster_wait_leader(&run->cluster);
            operator_kill_host(run, run->cluster.leader);
            operator_start_host(run, run->cluster.leader);
        }
        cluster_wait_leader(&run->cluster);
        operator_advance(run, 200 * NS_PER_MS);
        for (unsigned writes = 1 + draw(run, 9); writes > 0; writes--) {
            operator_write_key(run, run->cluster.leader, &run->writes);
        }
    }
    operator_advance(run, 400 * NS_PER_MS);
    run->old_keys = (UINT64_C(1) << run->key_count) - 1;
}

static void restore_members(struct run *run)
{
    unsigned usual = draw(run, MOMENTS);
    unsigned moments = 0;
    for (unsigned at = 0; at < run->voters; at++) {
        unsigned moment = draw(run, 2) == 0 ? usual : draw(run, MOMENTS);
        operator_restore_host(run, at, moment);
        moments |= 1u << moment;
    }
    run->has_differed = (moments & (moments - 1)) != 0;
}

/* The members that the operator forgets may keep running. A leader among them is stopped or suspended. */
static void revert_members(struct run *run)
{
    unsigned usual = draw(run, MOMENTS);
    unsigned leader = operator_find_leader(run);
    for (unsigned at = 0; at < run->cluster.count; at++) {
        bool is_reverted = at < run->voters && draw(run, 4) > 0;
        if (!is_reverted && at == leader && draw(run, 2) == 0) {
            struct host_state *host = &run->hosts[at];
            host->led_term = term_of(server_at(run, at));
            host->paused_until = sim_now(run->cluster.sim) + draw(run, 10000) * NS_PER_MS;
            sim_host_pause(host_at(run, at), host->paused_until);
        } else if (is_reverted || at == leader || draw(run, 3) > 0) {
            operator_kill_host(run, at);
        }
        if (is_reverted) {
            unsigned moment = draw(run, 3) > 0 ? usual : draw(run, MOMENTS);
            sim_host_restore(host_at(run, at), run->hosts[at].images[moment]);
        }
    }
    run->has_differed = true;
}

static void shift_digests(struct run *run)
{
    for (unsigned at = 0; at < run->voters; at++) {
        sim_enter(host_at(run, at));
        backend_correct_digest(server_at(run, at)->machine->backend, draw(run, 3));
        sim_leave(host_at(run, at));
    }
}

/* ---- seeds ----------------------------------------------------------------------------------- */

static void run_seed(struct run *run, uint64_t seed)
{
    run_open(run, seed);
    make_history(run);
    sim_begin_event(run->cluster.sim);
    if (run->mistake == MISTAKE_RESTORE) {
        restore_members(run);
    } else if (run->mistake == MISTAKE_IMAGES) {
        revert_members(run);
    } else {
        shift_digests(run);
    }
    run->is_checking = true;
    sim_begin_event(run->cluster.sim);
    for (unsigned at = 0, late = draw(run, run->voters + 1); at < run->voters; at++) {
        cluster_shape(&run->cluster, at, 1 + draw(run, 20 * NS_PER_MS), 0);
        if (at != late) {
            operator_start_host(run, at);
        }
    }
    operator_advance(run, draw(run, 4000) * NS_PER_MS);
    uint64_t pace_ms = 40u << draw(run, 4);
    for (unsigned events = draw(run, 70); events > 0 && !has_failed(run); events--) {
        operator_advance(run, 1 + draw(run, pace_ms * NS_PER_MS));
        inject_event(run);
        sim_begin_event(run->cluster.sim);
    }
    operator_settle(run);
    if (run->mistake == MISTAKE_RESTORE && run->voters == 3 && !operator_may_have_copies(run)) {
        sim_begin_event(run->cluster.sim);
        operator_fail_over(run, (operator_find_leader(run) + 1 + draw(run, 2)) % run->voters);
    }
    operator_close(run);
}

TEST(operator, no_automatic_action_loses_data_after_restores_and_disk_images)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    unsigned failures = 0;
    unsigned replacements = 0;
    unsigned diverged = 0;
    for (uint64_t seed = first; seed < first + count && failures < 10; seed++) {
        struct run run;
        run_seed(&run, seed);
        if (has_failed(&run)) {
            fprintf(stderr, "seed %" PRIu64 ": %s\n", seed, run.failure.text);
            failures++;
        }
        replacements += run.replacements;
        diverged += run.diverged;
    }
    printf("# %u restored databases replaced, %u members diverged\n", replacements, diverged);
    assert_int_equal(failures, 0);
    assert_true(replacements > 0 || count < SEEDS);
}
