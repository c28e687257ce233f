/* For pasts_test.c: three hosts with fixed addresses, and the procedures that give their cluster a past.
 *
 * Upstream etcd does not run in the simulator. Its time is modelled by what it leaves on the disks: elections, a Raft
 * snapshot after them, and side files that are missing or stale. */
#ifndef SIM_PASTS_FIXTURE_H
#define SIM_PASTS_FIXTURE_H

#include "cluster_fixture.h"

enum { PAST_HOSTS = 3, PAST_STEPS_MAX = 3, PAST_WRITES_MAX = 64 };

enum past_step {
    PAST_MIGRATE,
    PAST_ROLL_BACK, /* and return */
    PAST_RESTORE,
    PAST_RESTORE_NEW_TOKEN,
    PAST_FORCE, /* at the first host; the others join again */
    PAST_REPLACE_ALL,
    PAST_STEP_COUNT,
};

struct past {
    struct cluster cluster;
    bool is_old[PAST_HOSTS]; /* The host does not belong to the newest cluster. */
    /* The disks from before each step that retires machines. */
    struct disk *retired[PAST_STEPS_MAX][PAST_HOSTS];
    unsigned retired_count;
    unsigned first_of_token; /* The first generation with the current token. */
    unsigned
        restored_before; /* A restore has reused the IDs of the generations from that one to before this one. */
    struct disk *snapshot;
    unsigned token;
    struct tally writes[PAST_WRITES_MAX]; /* Write n puts the key "k<n>". */
    bool is_owed[PAST_WRITES_MAX];        /* It was sent to the newest cluster. */
    unsigned write_count;
    char story[256];
};

/* Prints the story and ends the process, which is a child of the test. */
[[noreturn]] __attribute__((format(printf, 2, 3))) void past_fail(const struct past *past,
                                                                  const char *format, ...);

void past_open(struct past *past, uint64_t seed);
/* Applies the step to the first `hosts` hosts. The others keep running. */
void past_take_step(struct past *past, enum past_step step, unsigned hosts);
/* Does one host's part of the last step again. */
void past_repeat_step(struct past *past, enum past_step step);

/* Returns NULL unless the host serves clients. */
struct server *past_server(const struct past *past, unsigned at);
void past_stop(struct past *past, unsigned at);
/* `flag` may be NULL. */
void past_start(struct past *past, unsigned at, const char *flag);
/* Restarts the host with --force-new-cluster, which makes it the newest cluster. */
void past_force(struct past *past, unsigned at);
/* Submits a write to a host that serves. */
const struct tally *past_write(struct past *past, unsigned at);
/* Requires that each running host of the newest cluster serves, with all its acknowledged writes and none that a
 * restore has discarded. */
void past_check(struct past *past);

#endif
