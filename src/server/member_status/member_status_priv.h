/* What member_status.c and the detectors share. */
#ifndef SERVER_MEMBER_STATUS_PRIV_H
#define SERVER_MEMBER_STATUS_PRIV_H

#include "server/member_status/comparison.h"
#include "server/member_status/hooks.h"

/* What lasts of `struct member_status`, and the state of the detectors. */
struct status_keeper {
    /* Only member_status.c writes the fields in this group. */
    struct member_status_origin origin;
    struct member_state state;
    unsigned permissions; /* the set of `enum permission` that follows from `state` */
    unsigned contingent;  /* the permissions that a finding can still withdraw */
    /* The database came from a leader, and no majority has confirmed it since. */
    bool is_leader_copy;
    /* The leader's database is not installed yet, so a verdict still concerns the old one. */
    bool awaits_leader_copy;
    bool has_safety_copy;    /* safety_copy.c has kept a copy since the data was last consistent. */
    struct state_file *file; /* It stores `state.data`, `is_leader_copy` and `has_safety_copy`. */
    struct metric *outvoted_metric;
    unsigned (*vitals_findings)(const struct server *server);
    struct errbuf detail; /* of the evidence that ends the process */
    mono_ns exit_at;      /* 0: no exit is due. */
    void (*on_service)(void *ctx, bool is_newly_fenced);
    void *on_service_ctx;
    bool is_newly_fenced; /* the argument for the next on_service() */

    bool is_notification_due; /* on_service() is due in this iteration of the loop. */

    /* Each is opaque outside its detector. */
    struct comparison *comparison;
    struct digests *digests;
    struct divergence *divergence;
    struct electorate *electorate;
    struct forks *forks;
    struct guard *guard;
    struct member_progress *progress;
    struct refusals *refusals;
    struct survey *survey;
};

/* Rate-limits a log line: returns true at most every 10 s, and then advances *next_at. */
static inline bool member_status__may_log(const struct server *server, mono_ns *next_at)
{
    bool is_due = loop_now(server->loop) >= *next_at;
    *next_at = is_due ? loop_now(server->loop) + 10 * NS_PER_SEC : *next_at;
    return is_due;
}

static inline bool member_status__is_upstream(const struct server *server, raft_id id)
{
    return peers_release(server->peers, id).family == PEER_UPSTREAM;
}

/* guard.c */
/* Returns true if the member is marked as rolled back, and has consumed the message. */
bool guard_intercepts(struct server *server, const struct raft_message *message);
/* Returns the committed entry that this member has acknowledged and lost, or 0. */
raft_index guard_lost_index(const struct server *server);
/* Returns true if this member leads alone and has never heard of member `id`. */
bool guard_leads_alone_unaware_of(const struct server *server, member_id id);
/* Reports that this member's disk predates member `other`; after a recovery, only logs the conflict. */
void guard_report_unknown_member(struct server *server, member_id other);
/* Returns true if `message` comes from another leader of this leader's own term. */
bool guard_report_if_second_leader(struct server *server, const struct raft_message *message);
/* Call it when a leader's history conflicts with this member's (forks.h). */
void guard_on_other_history(struct server *server, const struct raft_message *message);

/* progress.c. Call progress_write() after comparison_write(). */
void progress_read(struct server *server, const struct raft_message *message,
                   const struct peer_extensions *extensions);
void progress_write(struct server *server, const struct raft_message *message,
                    struct peer_extensions *extensions);
bool progress_is_catching_up(const struct server *server);
/* electorate.c: returns true if a quorum, with this member, has just had no contact with a leader. */
bool electorate_is_leaderless(const struct server *server);
/* refusals.c: call it when the state has changed. */
void refusals_update(struct server *server);

/* comparison.c */
void comparison_write(struct server *server, const struct raft_message *message,
                      struct peer_extensions *extensions);
void comparison_read(struct server *server, const struct raft_message *message,
                     const struct peer_extensions *extensions);
void comparison_on_install(struct server *server);
/* Brings the session and the sample up to date for linearizable reads. Returns false if they do not depend on that,
 * because this member leads or only reports. */
bool comparison_before_reads(struct server *server);
/* Returns false once FINDING_UNVERIFIED cannot return before the next start. */
bool comparison_may_be_unverified(const struct server *server);
/* Each returns a set of `enum finding`. The first has all; the others are cheaper, and have only that of their name. */
unsigned comparison_findings(const struct server *server);
unsigned comparison_find_doubtful_history(const struct server *server);
unsigned comparison_find_unverified(const struct server *server);
member_id comparison_differing_upstream(const struct server *server);

#endif
