/* The top layer of a member (server/server_priv.h): what its files share. Tests include it to see a whole member.
 *
 * Threads: loop thread only. */
#ifndef SERVER_RUNTIME_RUNTIME_H
#define SERVER_RUNTIME_RUNTIME_H

#include "server/background/background.h"

struct runtime {
    bool is_started;
    struct member_set *initial_members; /* of a new cluster, until the start */
    struct bootstrap_check *bootstrap_check;
    mono_ns heartbeat_at; /* when this leader sent its last heartbeat, or 0 */
    mono_ns warn_at;      /* An invalid extension is not logged before this time. */

    uint64_t turn;         /* counts the turns of the loop */
    uint64_t entry_turn;   /* the last turn that worked on the large entry in progress */
    raft_index prefetched; /* entries up to this one have been searched for cold rows */
    struct hook step_hook;
    struct hook persist_hook;
    struct timer tick;

    void (*stopped)(void *ctx);
    void *stopped_ctx;
    struct hook stop_hook;
    struct server *server;
};

/* server.c */
struct node_hooks server__node_hooks(struct server *server);

/* admission.c */
extern const struct request_hooks server__request_hooks;
/* The gates from GATE_ADMISSION on; the earlier rows are empty. */
extern const struct gate server__gates[GATE_COUNT];
/* Begins the check of a write that GATE_READ_INDEX holds, once its read index is applied. */
void server__check_held(struct server *server, struct server_request *request);
/* Polls GATE_MEMBER_STATUS. Call it once per event-loop iteration. */
void server__resume_writes(struct server *server);
/* Passes the size of the key index and the leases to the admission control, once per event-loop iteration. */
void server__report_stored(struct server *server);

/* server_peers.c */
void server__peers_open(struct server *server);
bool server__may_forward(void *ctx, raft_id leader);                             /* node_hooks */
void server__send(void *ctx, const struct raft_message *messages, size_t count); /* node_hooks */
/* Logs a leader change with upstream's message, which scripts wait for. */
void server__log_leader_change(const struct server *server, raft_id leader);

/* server_boot.c */
FALLIBLE server__boot(struct server *server, struct errbuf *why);

/* server_origin.c: checks that the database is not from a newer etcd, and that its peers can reach this member.
 * Fails with ERR_UNSUPPORTED or ERR_INVALID. */
FALLIBLE server__check_origin(struct server *server, struct errbuf *why);

/* server_entry.c */
raft_index server__apply_entries(void *ctx, const struct raft_entry *entries, size_t count);
/* Continues to apply the entries that the last turn has left. */
void server__continue_entries(struct server *server);
void server__backlog_free(struct server *server);

/* server_prefetch.c. Returns true if rows are being fetched: the entries have to wait, and a later turn
 * continues with them. */
bool server__prefetch_entries(struct server *server, const struct raft_entry *entries,
                              size_t count);

/* server_applied.c */
/* machine_hooks.done: updates metrics, logs slow entries, starts follow-up work, and responds to the client. */
void server__applied(void *ctx, const struct machine_done *done);

/* local.c */
void server__run_read(struct server *server, struct server_request *request);
/* Returns true if server__run_read() can serve this kind of request. */
bool server__can_run_read(enum request_kind kind);

/* prefixes.c */
void server__run_prefixes(struct server *server, struct server_request *request);

/* membership.c: proposes or refuses a REQUEST_MEMBER_*. */
void server__change_members(struct server *server, struct server_request *request);
/* Updates the metric if this member leads, and `status` refuses a client's promotion of a learner. */
void server__count_refused_promotion(struct server *server, const struct server_request *request,
                                     enum status status);

/* timing.c: these are node_hooks.written and node_hooks.apply while tracing is enabled. */
void server__time_written(void *ctx, const struct raft_entry *entries, size_t count, mono_ns began);
raft_index server__time_and_apply(void *ctx, const struct raft_entry *entries, size_t count);

#endif
