/* Finds out which members of a cluster still run, how recent their data is, and whether they serve.
 *
 * A cluster without a quorum accepts no password, and an upstream member then may not even open its client port. So
 * the members are contacted at their peer URLs, with this host's peer certificate. A survey of the client URLs
 * (programs/survey/survey.h) adds the hosts that only --join names, and shows a leader whose followers this host
 * cannot reach.
 *
 * Threads: loop thread only; recovery_peers_survey() turns the loop until it is done. */
#ifndef RECOVERY_PEERS_H
#define RECOVERY_PEERS_H

#include "config/config.h"
#include "env/loop.h"
#include "state/membership/member.h"

/* A member that is known to exist, or that has responded. */
struct recovery_peer {
    member_id id;
    const char *name; /* "" if it has never started */
    const char *url;  /* a peer URL */
    bool is_own;      /* It has a peer URL of this host. */
    bool is_replica;  /* It can never vote. */
    /* Why it has not responded; NULL: it has, and the following fields are set. */
    const char *error;
    uint64_t cluster_id;
    /* The member list that it has returned, which contains `id`. */
    const struct member_set *members;
    int64_t revision; /* 0: unknown */
    bool has_quorum;  /* A majority of the voters in its list has responded. */
};

struct recovery_peers {
    struct recovery_peer *items;
    size_t count;
    const char *leader_witness; /* a client URL at which a member reports a leader, or NULL */
    /* Private. */
    struct peer_survey *survey;
};

/* Contacts `known`, the hosts in the settings, and every member that one of them lists. It fails only if this host's
 * TLS files or credentials cannot be read, or if there are too many peer URLs. Call recovery_peers_fini() also after
 * an error. */
FALLIBLE recovery_peers_survey(struct env *env, struct loop *loop, const struct config *config,
                               const struct member_set *known, struct recovery_peers *out,
                               struct errbuf *why);
/* Safe on a zeroed structure. */
void recovery_peers_fini(struct recovery_peers *peers);

#endif
