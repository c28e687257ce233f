/* Enumerates the pasts of a cluster, and follows each with every slip of an operator. It requires that:
 *
 *   - no acknowledged write of the newest cluster is lost, and no restore is undone;
 *   - two sides never both acknowledge writes if upstream etcd would stop one, which it does when a member dials a
 *     host that has removed it;
 *   - one old machine without a quorum does not stop the newest cluster.
 *
 * After a restore with the same token, nothing is promised while its old machines run, as with upstream.
 *
 * Each branch is a child process, so pasts with the same beginning share its simulation.
 *
 * DEPTH is the number of steps. PAST selects the stories that begin with it, and LOG prints the server logs. */
#include "pasts_fixture.h"

#include "unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

FILE_TIER(TIER_FULL);

#define ROUNDS 6

static const char *const step_names[PAST_STEP_COUNT] = {
    "migrate", "roll back", "restore", "new token", "force", "replace all",
};

static const char *selection;
static bool has_failed;

/* Returns true in a child, which continues the story with `name` and calls end_branch(). */
static bool branch(struct past *past, const char *name)
{
    size_t len = strlen(past->story);
    int status = 0;
    snprintf(past->story + len, sizeof(past->story) - len, ", %s", name);
    if (slice_starts(slice_str(past->story), slice_str(selection)) ||
        slice_starts(slice_str(selection), slice_str(past->story))) {
        pid_t child = fork();
        if (child == 0) {
            setenv("CMOCKA_TEST_ABORT", "1", 1);
            return true;
        }
        assert_true(child > 0 && waitpid(child, &status, 0) == child);
    }
    if (WIFSIGNALED(status)) {
        fprintf(stderr, "%s: ended by signal %d\n", past->story, WTERMSIG(status));
    }
    has_failed |= status != 0;
    past->story[len] = 0;
    return false;
}

static void end_branch(struct past *past)
{
    past_check(past);
    _exit(has_failed);
}

/* Every member of a cluster of three dials both other hosts. */
static bool upstream_stops(const struct server *dialer, const struct server *dialed)
{
    return dialer != NULL && dialed != NULL &&
           dialer->machine->cluster_id == dialed->machine->cluster_id &&
           member_set_count(dialer->machine->members) == PAST_HOSTS &&
           member_set_is_removed(dialed->machine->members, dialer->machine->member_id);
}

/* Writes to every host. Returns true if the newest cluster has acknowledged within a second. */
static bool write_everywhere(struct past *past)
{
    static const struct tally none;
    const struct tally *writes[PAST_HOSTS];
    bool serves = false;
    for (unsigned at = 0; at < PAST_HOSTS; at++) {
        writes[at] = past_server(past, at) != NULL ? past_write(past, at) : &none;
    }
    cluster_run(&past->cluster, NS_PER_SEC);
    for (unsigned a = 0; a < PAST_HOSTS; a++) {
        serves |= !past->is_old[a] && writes[a]->succeeded > 0;
        for (unsigned b = 0; b < PAST_HOSTS; b++) {
            if (writes[a]->succeeded > 0 && writes[b]->succeeded > 0 &&
                upstream_stops(past_server(past, a), past_server(past, b))) {
                past_fail(past, "split brain: m%u and m%u both acknowledge writes", a + 1, b + 1);
            }
        }
    }
    return serves;
}

static void coexist(struct past *past, bool must_serve)
{
    bool serves = false;
    for (unsigned round = 0; round < ROUNDS || (must_serve && !serves); round++) {
        if (round == 2 * ROUNDS) {
            past_fail(past, "the newest cluster has stopped serving");
        }
        serves = write_everywhere(past);
    }
}

/* If upstream has erased the early terms, an old machine looks like a lagging member, and gets a snapshot. */
static bool has_caught_up(struct past *past, unsigned at)
{
    return past_server(past, 0) != NULL && past_server(past, at) != NULL &&
           server_has_contact(past_server(past, 0)) && server_has_contact(past_server(past, at)) &&
           cluster_raft(&past->cluster, 0).lead == cluster_raft(&past->cluster, at).lead;
}

/* The old machines take the addresses of the last `count` hosts, until the operator undoes that. */
static void return_machines(struct past *past, unsigned generation, unsigned count,
                            const char *flag)
{
    struct disk *displaced[PAST_HOSTS] = {0};
    for (unsigned at = PAST_HOSTS - count; at < PAST_HOSTS; at++) {
        struct sim_host *host = past->cluster.members[at].host;
        past_stop(past, at);
        displaced[at] = sim_disk_clone(sim_host_disk(host));
        sim_host_restore(host, past->retired[generation][at]);
        past->is_old[at] = true;
        past_start(past, at, flag);
    }
    coexist(past, count == 1 && flag == NULL);
    for (unsigned at = 0; at < PAST_HOSTS; at++) {
        past->is_old[at] = false;
        if (displaced[at] == NULL ? past_server(past, at) != NULL : has_caught_up(past, at)) {
            continue;
        }
        past_stop(past, at);
        if (displaced[at] != NULL) {
            sim_host_restore(past->cluster.members[at].host, displaced[at]);
        }
        past_start(past, at, NULL);
    }
}

static void try_slips(struct past *past, enum past_step last)
{
    static const struct {
        const char *name;
        unsigned count;
        const char *flag;
    } returns[] = {{"one returns", 1, NULL},
                   {"two return", 2, NULL},
                   {"one returns forced", 1, "--force-new-cluster"}};
    for (unsigned generation = 0; generation < past->retired_count; generation++) {
        bool shares_ids = generation >= past->first_of_token && generation < past->restored_before;
        for (size_t i = 0; i < ARRAY_LEN(returns) && !shares_ids; i++) {
            char name[64];
            snprintf(name, sizeof(name), "%s of generation %u", returns[i].name, generation);
            if (branch(past, name)) {
                return_machines(past, generation, returns[i].count, returns[i].flag);
                end_branch(past);
            }
        }
    }
    if (branch(past, "the flag stays")) {
        past_force(past, 0);
        coexist(past, true);
        end_branch(past);
    }
    if (branch(past, "again at one host")) {
        past_repeat_step(past, last);
        coexist(past, true);
        end_branch(past);
    }
}

/* A child continues in the loop of its parent, one step deeper. */
static void enumerate(const char *story, uint64_t depth)
{
    struct past past;
    unsigned taken = 0;
    assert_true(depth <= PAST_STEPS_MAX);
    selection = story;
    has_failed = false;
    past_open(&past, test_number("SEED", 1));
    for (enum past_step step = 0; step < PAST_STEP_COUNT && taken < depth;) {
        if (!branch(&past, step_names[step])) {
            step++;
            continue;
        }
        if (step != PAST_RESTORE && branch(&past, "without one host")) {
            past_take_step(&past, step, PAST_HOSTS - 1);
            coexist(&past, true);
            end_branch(&past);
        }
        past_take_step(&past, step, PAST_HOSTS);
        try_slips(&past, step);
        taken++;
        step = 0;
    }
    if (taken > 0) {
        end_branch(&past);
    }
    cluster_close(&past.cluster);
    assert_false(has_failed);
}

TEST(pasts, every_slip_after_every_past_is_safe)
{
    const char *story = getenv("PAST");
    enumerate(story != NULL ? story : "", test_number("DEPTH", story != NULL ? PAST_STEPS_MAX : 1));
}
