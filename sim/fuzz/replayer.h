/* A state machine without a server and without Raft, on a simulated disk, to which a test applies entries.
 *
 * Threads: one. */
#ifndef SIM_FUZZ_REPLAYER_H
#define SIM_FUZZ_REPLAYER_H

#include "machine/machine.h"
#include "sim/env/manual_env.h"

struct replayer {
    struct manual_env manual;
    struct machine *machine;
};

/* Opens the database /db of `disk`, or creates it. As after a start without a snapshot, the first entry comes next. */
void replayer_open(struct replayer *replayer, struct disk *disk, member_id id, uint64_t cluster_id);
/* Commits everything, and saves the key index. */
void replayer_close(struct replayer *replayer);
/* Applies the entry in steps of `units` of work. */
void replayer_apply(struct replayer *replayer, const struct raft_entry *entry, uint64_t units);

#endif
