/* Decides what this member may do. Detectors only report evidence, transitions.h turns it into a state, and
 * member_status.c stores that state and acts on it. The rest of the server calls member_status_may().
 *
 *   forks.c        the sender continues another history of the Raft log
 *   divergence.c   a majority follows such a leader
 *   guard.c        this member's disk was rolled back
 *   survey.c       the hosts of --join serve without this member
 *   comparison.c   the data differs from that of other members
 *   progress.c     this member does not keep up with the cluster; refusals.c then sends its clients away
 *
 * Threads: loop thread only. */
#ifndef SERVER_MEMBER_STATUS_H
#define SERVER_MEMBER_STATUS_H

#include "peer/extensions.h"
#include "server/background_task.h"
#include "server/member_status/transitions.h"
#include "server/request/requests.h"

/* The first must be loaded before the others, and freed after them. */
extern const struct background_task member_status_task;
extern const struct background_task comparison_task;
extern const struct background_task digests_task;
extern const struct background_task divergence_task;
extern const struct background_task electorate_task;
extern const struct background_task forks_task;
extern const struct background_task guard_task;
extern const struct background_task progress_task;
extern const struct background_task refusals_task;
extern const struct background_task survey_task;

/* What the data directory shows at startup. */
struct member_status_origin {
    raft_index membership_at; /* The applied membership may be obsolete before this entry. */
    bool is_restored;         /* The WAL has only the entries of a restore. */
    bool is_forced;           /* No election has followed a forced new cluster. */
    bool was_recovered;       /* The WAL shows a restore or a forced new cluster. */
    raft_index lost_index;    /* the lost committed entry that member/rolled-back names, or 0 */
};
void member_status_set_origin(struct server *server, struct member_status_origin origin);
bool member_status_began_forced(const struct server *server);

bool member_status_may(const struct server *server, enum permission permission);
struct member_state member_status_state(const struct server *server);
/* Returns true if the state has changed. `detail` is one line for the operator; only evidence that ends the
 * process needs it. */
bool member_status_report(struct server *server, enum evidence evidence, const char *detail);
/* Schedules a call of the listener of server_on_service(). */
void member_status_notify(struct server *server);

/* Returns true from the start until this member has caught up with a leader, or has found none. */
bool progress_is_catching_up(const struct server *server);
/* Returns true, on the leader at a tick, if a quorum has responded since the previous tick. */
bool progress_hears_quorum(const struct server *server);
/* Refuses the waiting requests that their clients will repeat elsewhere. Call it before failing the others. */
void refusals_sweep(struct server *server);

/* ---- messages -------------------------------------------------------------------------------- */

/* Shows an incoming message to the detectors. Returns true if it is for Raft. */
bool member_status_admits(struct server *server, const struct raft_message *message,
                          const struct peer_extensions *extensions);
/* Returns what the detectors add to an outgoing message; valid until the next call into this module. */
struct peer_extensions member_status_extensions(struct server *server,
                                                const struct raft_message *message);
/* Call it after Raft has dropped `message` with ERR_INVALID. */
void guard_on_invalid_message(struct server *server, const struct raft_message *message);

/* ---- reads ----------------------------------------------------------------------------------- */

/* Returns true if read index `index` from `leader` is below `commit`, this member's commit index at the time of the
 * request. No read may be served with it. */
bool divergence_rejects_read_index(struct server *server, raft_id leader, raft_index index,
                                   raft_index commit);
/* Returns true while linearizable reads must wait, because this member's history may not be the leader's. */
bool comparison_holds_reads(struct server *server);

/* ---- data ------------------------------------------------------------------------------------ */

/* Call it after each applied entry. */
void digests_applied(struct server *server);
/* Requests that the leader compare the members' data, because another check has found a difference. */
void comparison_request_check(struct server *server);
/* Reports whether an upstream member is known to have other keys, for the metric of disputes. */
void comparison_set_upstream_differs(struct server *server, bool differs);
/* Returns the message for the member's status if it knows of an inconsistency, or NULL. */
const char *comparison_error(const struct server *server);
/* Returns true if this member's data is known or suspected to differ from the leader's. */
bool comparison_suspects_difference(const struct server *server);
/* How far the comparison of this member's data with the others' has come. */
enum comparison_status {
    COMPARISON_NOT_NEEDED, /* The data is trusted, or the leader runs upstream etcd and cannot compare it. */
    /* The next three states describe unverified data, as after a restore or a migration. */
    COMPARISON_NOT_STARTED,  /* No check covers the applied entries yet. */
    COMPARISON_RUNNING,      /* A check covers them, or this member leads. */
    COMPARISON_NO_MAJORITY,  /* Members differ, and no hash has a majority. */
    COMPARISON_DATA_DIFFERS, /* The data differs from the majority's, or else from the leader's. */
};
enum comparison_status comparison_get_status(const struct server *server);
/* Returns true if this member has followed a leader of a conflicting history. */
bool forks_followed_conflicting_leader(const struct server *server);
/* Where this member's data comes from. It is ORIGIN_RESTORE after a restore, and ORIGIN_UNKNOWN after another start
 * without a term history, such as a migration, until the member has applied a new entry of a leader. */
enum data_origin { ORIGIN_CLUSTER, ORIGIN_RESTORE, ORIGIN_UNKNOWN };
enum data_origin forks_data_origin(const struct server *server);
/* Returns true, on the leader, if that member has last reported that it is fenced. */
bool comparison_is_member_fenced(const struct server *server, member_id id);

/* ---- replacing the database ------------------------------------------------------------------ */

/* Returns true once for each heartbeat of a leader that has the majority's data, while this member has other data. */
bool comparison_take_offer(struct server *server);
/* Reports that a resynchronization pauses applying, and that it waits for the leader's database. */
void comparison_set_resyncing(struct server *server, bool is_paused, bool wants_database);
/* On a leader with the majority's data, returns each request for its database once; then RAFT_NONE. */
member_id comparison_take_request(struct server *server);
/* Records that safety_copy.c has kept a copy of the differing data. The record lasts until the data is consistent
 * again. */
void member_status_on_safety_copy(struct server *server);
bool member_status_has_safety_copy(const struct server *server);
/* Records durably that the database is a copy of a leader's that no majority has confirmed, so that its hash is no
 * independent vote. Call it before a Raft snapshot installs such data. */
void member_status_mark_leader_copy(struct server *server);
/* Call it when another member's database has replaced this one's. */
void member_status_on_install(struct server *server);

#endif
