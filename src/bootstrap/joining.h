/* A member that joins a running cluster (--initial-cluster-state existing) asks the cluster first: the list of
 * members has the id that `etcdctl member add` has given it, and where the others are.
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
    struct member_set *members; /* all of them, this one too; who keeps the answer frees the set */
    bool
        is_initial_member; /* The cluster is new, and this member writes the initial entries for `members`. */
    bool
        is_recorded; /* It comes from join_record.h, so --join or `etcdutl recover` has added the member. */
    bool must_restore; /* This host has to carry out --restore-from, and to discard the rest. */
};

/* The flags say so, and there is no log yet, in which both ids stand. */
FALLIBLE joining_is_due(const struct config *config, struct disk *disk, bool *out,
                        struct errbuf *why);

/* Works like config_bootstrap(), and also fails if there is no other member to contact. */
FALLIBLE joining_read_members(const struct config *config, const struct resolver *resolver,
                              struct url_map *out, struct errbuf *why);

struct joining;
/* `joined` is NULL when it cannot join, and `why` then says in etcd's words what is in the way. Else the
 * callee copies the struct, and owns its members. */
typedef void joining_done_fn(void *ctx, const struct joined *joined, const char *why);
/* done() is called once, from the loop. */
struct joining *joining_start(struct env *env, struct loop *loop, const struct config *config,
                              joining_done_fn *done, void *ctx);
/* NULLs; safe on NULL. Not from done(). */
void joining_free(struct joining **joining);

#endif
