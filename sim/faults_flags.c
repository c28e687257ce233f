/* The operator restarts a member with other flags, so members differ from each other and from their
 * own past. No flag may change the result of an entry; check_state.h detects one that does.
 *
 * These flags leave the clients' requests valid. replay_test.c changes the others. */
#include "faults_priv.h"

#include <stdio.h>

#define SEEDS_PERCENT 40
#define RESTARTS_PERCENT 60

static const struct {
    const char *name;
    const char *values[3]; /* a member without data starts with the first */
} changing_flags[] = {
    /* A member refuses to join a cluster that has more learners than its own limit. */
    {"max-learners", {"7", "1", "2"}},
    {"quota-backend-bytes", {"0", "-1", "1000000000"}},
    {"max-txn-ops", {"128", "256", "1024"}},
    {"compaction-batch-limit", {"1000", "10", "100"}},
    {"experimental-enable-lease-checkpoint", {"false", "true", "true"}},
};

void faults_flags_draw(struct world *world, const char *names)
{
    world->options.changes_flags = names != NULL
                                       ? strstr(names, "flags") != NULL
                                       : sim_rng_chance(&world->options_rng, SEEDS_PERCENT);
}

void faults_flags_configure(const struct world *world, struct world_member *member)
{
    member->first_changing_flag = member->member.flag_count;
    for (size_t i = 0; world->options.changes_flags && i < ARRAY_LEN(changing_flags); i++) {
        sim_member_flag(&member->member, "--%s=%s", changing_flags[i].name,
                        changing_flags[i].values[0]);
    }
}

void faults_flags_change(struct world *world, struct world_member *member)
{
    bool has_data = member->raft.stable > 0;
    if (!world->options.changes_flags ||
        (has_data && !sim_rng_chance(&member->flags_rng, RESTARTS_PERCENT))) {
        return;
    }
    for (size_t i = 0; i < ARRAY_LEN(changing_flags); i++) {
        char *flag = member->member.flags[member->first_changing_flag + i];
        size_t choices = has_data ? ARRAY_LEN(changing_flags[i].values) : 1;
        snprintf(flag, sizeof(member->member.flags[0]), "--%s=%s", changing_flags[i].name,
                 changing_flags[i].values[sim_rng_below(&member->flags_rng, choices)]);
        SAY(world, "fault", "%s gets %s", name_of(member), flag);
    }
}
