/* Where the server shows the detectors of member_status.h what happens to this member.
 *
 * Threads: loop thread only. */
#ifndef SERVER_MEMBER_STATUS_HOOKS_H
#define SERVER_MEMBER_STATUS_HOOKS_H

#include "peer/extensions.h"
#include "server/background_task.h"
#include "server/member_status/member_status.h"
#include "server/request/requests.h"

/* ---- startup --------------------------------------------------------------------------------- */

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
/* Registers the detector of health, which belongs to a later layer. It returns a set of `enum finding`. */
void member_status_set_vitals(struct server *server, unsigned (*findings)(const struct server *));

/* ---- messages -------------------------------------------------------------------------------- */

/* Shows an incoming message to the detectors. Returns true if it is for Raft. */
bool member_status_admits(struct server *server, const struct raft_message *message,
                          const struct peer_extensions *extensions);
/* Returns what the detectors add to an outgoing message; valid until the next call into this module. */
struct peer_extensions member_status_extensions(struct server *server,
                                                const struct raft_message *message);
/* Call it after Raft has dropped `message` with ERR_INVALID. */
void guard_on_invalid_message(struct server *server, const struct raft_message *message);

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns true if read index `index` from `leader` is below `commit`, this member's commit index at the time of the
 * request. No read may be served with it. */
bool divergence_rejects_read_index(struct server *server, raft_id leader, raft_index index,
                                   raft_index commit);
/* Call it before linearizable reads are served. Updates the findings, and returns true if the member then lacks
 * MAY_USE_READ_INDEX. */
bool member_status_holds_reads(struct server *server);
/* Refuses the waiting requests that their clients will repeat elsewhere. Call it before failing the others. */
void refusals_sweep(struct server *server);
/* Schedules a call of the listener of server_on_service(). */
void member_status_notify(struct server *server);

/* ---- data ------------------------------------------------------------------------------------ */

/* Call it after each applied entry. */
void digests_applied(struct server *server);
/* Records durably that the database is a copy of a leader's that no majority has confirmed, so that its hash is no
 * independent vote. Call it before a Raft snapshot installs such data. */
void member_status_mark_leader_copy(struct server *server);
/* Call it when another member's database has replaced this one's. */
void member_status_on_install(struct server *server);

#endif
