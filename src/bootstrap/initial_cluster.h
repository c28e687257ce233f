/* How a cluster begins: from the members that --initial-cluster names to their ids, and to the
 * entries that every member's log starts with.
 *
 * Members that start from the same flags make the same ids and the same entries without talking to
 * each other. The caller has checked the flags (config_check_bootstrap).
 *
 * Threads: any. */
#ifndef BOOTSTRAP_INITIAL_CLUSTER_H
#define BOOTSTRAP_INITIAL_CLUSTER_H

#include "base/text/url.h"
#include "raft/types.h"
#include "state/membership/member.h"

struct initial_cluster {
    struct member_set *members; /* with names and peer URLs */
    uint64_t cluster_id;
    member_id self; /* the member called `name` */
};

/* ERR_INVALID: two members of one id, or more than raft takes. */
FALLIBLE initial_cluster_init(struct initial_cluster *out, const struct url_map *map,
                              const char *token, const char *name, struct errbuf *why);
void initial_cluster_fini(struct initial_cluster *initial_cluster); /* safe on a zeroed one */

/* The bytes of the entry that makes the member, with one reference. The log begins with one for
 * each member, in ascending order of their ids. */
struct raft_payload *initial_cluster_entry(const struct member *member);

#endif
