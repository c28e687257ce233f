/* --initial-cluster-state=existing: a new member fetches the member list from the running cluster. The list has the
 * ID that `etcdctl member add` has assigned to it, and the other members' URLs. For --join, see join_cluster.h.
 *
 *   if (joining_is_due(config, disk, &is_due, &why) == ERR_OK && is_due) {
 *       joining = joining_start(env, loop, config, done, ctx);    // then server_open() with its result
 *   }
 *
 * Threads: loop thread only. */
#ifndef BOOTSTRAP_JOINING_H
#define BOOTSTRAP_JOINING_H

#include "config/config.h"
#include "env/loop.h"

struct member_set;

struct joined {
    uint64_t member_id;
    uint64_t cluster_id;
    struct member_set *members; /* includes this member; the receiver of the struct frees it */
    /* The cluster is new, and this member writes the initial entries for `members`. */
    bool is_initial_member;
    /* It comes from join_record.h, so --join or `etcdutl recover` has added the member. */
    bool is_recorded;
    bool must_restore; /* This host has to carry out --restore-from, and to discard the rest. */
};

/* Sets *out if --initial-cluster-state is "existing" and there is no WAL yet, which would hold the member and
 * cluster IDs. */
FALLIBLE joining_is_due(const struct config *config, struct disk *disk, bool *out,
                        struct errbuf *why);

/* Works like config_bootstrap(), and also fails if there is no other member to contact. */
FALLIBLE joining_read_members(const struct config *config, const struct resolver *resolver,
                              struct url_map *out, struct errbuf *why);

struct joining;
/* On failure, `joined` is NULL and `why` is upstream's error message. Otherwise the callee copies the struct,
 * and owns its members. */
typedef void joining_done_fn(void *ctx, const struct joined *joined, const char *why);
/* done() is called once, from the loop. */
struct joining *joining_start(struct env *env, struct loop *loop, const struct config *config,
                              joining_done_fn *done, void *ctx);
/* Sets the pointer to NULL, and accepts NULL. Must not be called from done(). */
void joining_free(struct joining **joining);

#endif
