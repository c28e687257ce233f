/* Derives the member IDs, the cluster ID and the first Raft log entries of a new cluster from --initial-cluster.
 *
 * Members with the same flags derive the same IDs and entries without communicating. The caller has validated
 * the flags (config_check_bootstrap).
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

/* ERR_INVALID: two members have the same ID, or there are more than RAFT_MEMBERS_MAX. */
FALLIBLE initial_cluster_init(struct initial_cluster *out, const struct url_map *map,
                              const char *token, const char *name, struct errbuf *why);
void initial_cluster_fini(struct initial_cluster *initial_cluster); /* safe on a zeroed one */

/* Returns the payload of the entry that adds `member`; the caller owns one reference. The Raft log begins with
 * one such entry per member, in ascending order of ID. */
struct raft_payload *initial_cluster_entry(const struct member *member);

#endif
