/* Asks the other founders of a cluster whether this member was one before: it must not found the
 * cluster again when its data directory is lost.
 *
 * Threads: loop thread only.
 * Failure: without `objected`, an objection ends the process, and leaves the log's folder as new. */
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
    void (*allowed)(void *ctx);  /* once, when no founder has objected in time */
    void (*objected)(void *ctx); /* If set, an objection calls this once and changes nothing. */
    void *ctx;
};

struct bootstrap_check;
/* Takes `founders`: this member and at least one other. */
struct bootstrap_check *bootstrap_check_begin(const struct bootstrap_check_options *options,
                                              struct member_set *initial_members);
/* allowed() does not come then. NULLs; safe on NULL. */
void bootstrap_check_free(struct bootstrap_check **check);

#endif
