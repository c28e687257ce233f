/* Checks with the other initial members whether this member has run before. A member that has lost its data
 * directory must not bootstrap the cluster again.
 *
 * Threads: loop thread only.
 *
 * Failure: without `objected`, an objection removes the new WAL and exits the process. */
#ifndef BOOTSTRAP_BOOTSTRAPPED_H
#define BOOTSTRAP_BOOTSTRAPPED_H

#include "env/loop.h"
#include "raft/types.h"

struct config;
struct disk;
struct log;
struct member_set;
struct peers;

struct bootstrap_check_options {
    struct loop *loop;
    struct disk *disk;
    struct peers *peers;
    const struct config *config;
    const struct log *log;
    uint64_t member_id;
    void (*allowed)(void *ctx);  /* Called once, if no initial member has objected in time. */
    void (*objected)(void *ctx); /* If set, an objection calls this once and changes nothing. */
    void *ctx;
};

struct bootstrap_check;
/* Takes ownership of `initial_members`: this member and at least one other. */
struct bootstrap_check *bootstrap_check_begin(const struct bootstrap_check_options *options,
                                              struct member_set *initial_members);
/* Cancels the check; no callback follows. Sets the pointer to NULL, and accepts NULL. */
void bootstrap_check_free(struct bootstrap_check **check);

#endif
