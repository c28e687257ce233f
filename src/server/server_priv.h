/* The core of a member: what all its parts share. The parts are layered, and each calls only those before it
 * (tools/layers checks that):
 *
 *   server/              this core, the Raft driver (node.h), and metrics
 *   server/request/      the queue of requests (requests.h); the later parts add gates and hooks
 *   server/member_status/     what this member may do, and the evidence for it (member_status.h)
 *   server/background/   the background tasks (background.h)
 *   server/runtime/      assembles the others, and passes them entries, messages and requests */
#ifndef SERVER_SERVER_PRIV_H
#define SERVER_SERVER_PRIV_H

#include "net/server/memory_bounds.h"
#include "server/observer.h"

#include "base/budget.h"
#include "base/knob.h"
#include "server/server.h"

#include "bootstrap/ids.h"
#include "bootstrap/startup_log.h"
#include "machine/machine.h"
#include "net/usage.h"
#include "peer/peers.h"
#include "server/node.h"
#include "storage/side_file.h"
#include "storage/snap.h"

/* Entries that may be committed and not applied before writes are refused (etcd's gap). */
#define SERVER_APPLY_GAP_MAX 5000
/* Payload that a leader sends to one follower ahead of its acknowledgements; the rest waits in the
 * Raft log. It fills 1 Gbit/s at a round trip of 125 ms, and stays well below the peer queue's
 * limit, so that a slow follower never causes dropped messages. */
#define SERVER_INFLIGHT_BYTES_MAX KNOB(inflight_bytes, (uint64_t)16 << 20)
/* A read index that has not come by then is requested again; the earlier request stays valid. */
#define SERVER_READ_RETRY_NS KNOB(read_retry_ns, 500 * NS_PER_MS)
/* Old segments and snapshot files are looked for this often. */
#define SERVER_PURGE_NS KNOB(purge_ns, 30 * NS_PER_SEC)
/* The cluster version that a new directory records: that of the oldest etcd that can read it. An
 * etcd refuses a directory with a higher version than its own, so with 3.6.0 here nobody could go
 * back to 3.4 or 3.5. What clients are told is CONFIG_ETCD_VERSION, because they choose features by
 * it. In a cluster both must not exceed the lowest version among the members. */
#define SERVER_FILES_VERSION "3.4.0"

/* Units of work (machine/range.h: some 0.1 us each) that one turn of the loop may spend: on entries
 * and on reads some millisecond each, on replies that are on their way out half of one. What is
 * left over waits for the next turn. */
#define SERVER_APPLY_UNITS ((uint64_t)10000)
#define SERVER_READ_UNITS ((uint64_t)10000)
#define SERVER_SOURCE_UNITS ((uint64_t)5000)
/* Counted steps (base/work.h) that cost a unit. It is more than their nominal ratio, so that the count
 * only takes effect for work that has spent too little. */
#define SERVER_UNIT_STEPS 15
/* Large work asks for the time, too. A turn that has taken so long gives it no more than the least
 * that makes it go on; and to replies on their way out it gives so much, or less while others ask:
 * who has asked within the last 10 ms will ask again, and be in the way of each slice. */
#define SERVER_TURN_NS NS_PER_MS
#define SERVER_TURN_STEPS ((uint64_t)100000) /* the same without a clock, as in the simulator */
#define SERVER_SOURCE_NS (500 * NS_PER_US)
#define SERVER_SOURCE_SHARED_NS (150 * NS_PER_US)
#define SERVER_SHARED_NS (10 * NS_PER_MS)

/* One look ahead for cold rows, about 1 ms of work. */
#define SERVER_PREFETCH_KEYS_MAX 4096

/* The database's file is kept this much longer than it is: enough for deletes, a compaction and the
 * alarm's own row on a full disk. */
#define SERVER_DB_RESERVE_BYTES ((uint64_t)4 << 20)

/* Compactions of a larger database leave no hash, unless CompactHashCheck needs it: reading a file that
 * may not fit into memory would take longer than Kubernetes' interval between compactions. This is the
 * largest quota that upstream etcd suggests. */
#define SERVER_COMPACTION_HASH_BYTES_MAX ((uint64_t)8 << 30)

/* Entries of this many bytes trigger a snapshot, however few they are. Half as many stay in memory after
 * it, unless a member lacks more. By their count alone, large transactions would take gigabytes. */
#define SERVER_LOG_BYTES_MAX ((uint64_t)256 << 20)

struct server_units {
    uint64_t apply;
    uint64_t reads;
    uint64_t sources;
};

/* Committed entries that wait for their turn: [first, count), with references to their payloads. */
struct server_backlog {
    struct raft_entry *entries;
    size_t first;
    size_t count;
    size_t cap;
};

struct background_tasks;
struct requests;
struct runtime;
struct server_metrics;
struct server_watch;
struct status_keeper;

/* State that only one part needs does not belong here, but in that part. */
struct server {
    struct server_options options;
    const struct config *config;
    struct memory_bounds memory;
    struct loop *loop;
    struct log log;
    struct id_generator ids;
    struct server_observer observer; /* zero: there is none */
    bool is_restarted;               /* the data directory had a member */

    /* Its parts. */
    struct machine *machine;
    struct node *node;
    struct peers *peers;
    struct server_watch *watch;
    struct server_metrics *metrics;
    /* Each of these is opaque outside its directory. */
    struct requests *requests;
    struct status_keeper *member_status;
    struct background_tasks *tasks;
    struct background_memory *background_memory; /* background_task.c */
    struct runtime *runtime;

    /* Who leads. */
    uint64_t leader;
    mono_ns leader_since;     /* when the last one became known */
    mono_ns leaderless_since; /* and when it was lost */
    bool is_leader;
    bool has_published;           /* clients are served */
    bool has_tenants;             /* server_set_has_tenants() */
    struct raft_id_set connected; /* that `peers` has */

    /* Turns of the loop. */
    struct server_units per_turn; /* what a turn may spend; tests make it little */
    struct server_units left;     /* of it in this turn */
    uint64_t units_max;           /* the most that a turn has spent */
    uint64_t succeeded_kinds;     /* a bit for each kind of request that has succeeded; for tests */
    struct server_backlog backlog;
    bool is_prefetching; /* no entry may begin */
    size_t working;      /* hash jobs, commits and reads of rows in flight */
    struct task kick_task;
    bool is_stopping;
};

/* server_core.c */
void server__init(struct server *server, const struct server_options *options);
/* Another turn is to follow without a wait. */
void server__kick(struct server *server);
/* Opens a file of the member directory with state_file_open(). */
struct state_file *server__open_state_file(const struct server *server, enum side_file which,
                                           struct buf *contents);

static inline struct startup_log_member server__log_identity(const struct server *server)
{
    return (struct startup_log_member){.member_id = server->machine->member_id,
                                       .cluster_id = server->machine->cluster_id};
}

static inline mono_ns server__election_ns(const struct server *server)
{
    return server->config->election_ticks * server->config->heartbeat_ms * NS_PER_MS;
}

/* Begins work that spends the budget *left. server__meter_end() then spends at least what the
 * primitives have counted, whether or not the work has kept account itself. */
struct server_meter {
    uint64_t *left;
    uint64_t left_before;
    uint64_t mark;
};

static inline struct server_meter server__meter_begin(uint64_t *left)
{
    return (struct server_meter){.left = left, .left_before = *left, .mark = work_done()};
}

static inline void server__meter_end(const struct server_meter *meter)
{
    uint64_t left = meter->left_before;
    budget_spend(&left, (work_done() - meter->mark) / SERVER_UNIT_STEPS);
    *meter->left = MIN(*meter->left, left);
}

/* Charges the loop's time from now on to the client of `request`, or to none if that is NULL. */
static inline void server__charge(const struct server *server, const struct server_request *request)
{
    usage_charge(server->loop, request == NULL ? NULL : request->usage);
}

/* May large work go on in this turn? */
static inline bool server__has_time(const struct server *server)
{
    return loop_turn_steps(server->loop) < SERVER_TURN_STEPS &&
           loop_turn_ns(server->loop) < SERVER_TURN_NS;
}

/* server_observe.c */
/* Is any other member there that is no read replica? */
bool server__has_active_peer(const struct server *server);
bool server__reaches(void *ctx, raft_id leader);
/* Does the membership have this member with the name and client URLs of the configuration? */
bool server__is_published(const struct server *server);
/* Returns true if `id` is a read replica, also before its addition has been applied here. */
bool server__is_replica(const struct server *server, member_id id);

static inline bool server__runs_as_replica(const struct server *server)
{
    return server__is_replica(server, server->machine->member_id);
}

/* observer.c: for an entry with a summary and without an owner; machine_hooks.v2_expired. */
void server__report_deletion(struct server *server, const struct machine_done *done);
void server__report_v2_expiry(void *ctx, struct slice path);

/* server_watch.c */
void server__watch_open(struct server *server);
void server__watch_wake(void *ctx); /* machine_hooks.watch_wake */
void server__watch_stop(struct server *server);
void server__watch_close(struct server *server);
/* Sends what this turn has changed to watchers. */
void server__watch_flush(struct server *server);

/* server_metrics.c */
struct server_metrics *server_metrics_new(struct server *server);
void server_metrics_free(struct server_metrics **metrics);
struct server_request_gauges {
    size_t proposals_pending;
    size_t lease_forwards;
    uint64_t read_ahead_bytes;
};
void server_metrics_requests(struct server_metrics *metrics,
                             const struct server_request_gauges *gauges);
void server_metrics_proposal_failed(struct server_metrics *metrics);
/* Sets the version that clients are told from now on: "3.6.0". */
void server_metrics_cluster_version(struct server_metrics *metrics, const char *version);
void server_metrics_applied(struct server_metrics *metrics, enum request_kind kind, bool ok,
                            uint64_t took_ns);
void server_metrics_leader_elected(struct server_metrics *metrics);
void server_metrics_leader_changed(struct server_metrics *metrics, bool has_leader, bool is_leader);
/* What went wrong with a read index: its answer came late or not at all, or its leader was gone. */
enum server_read_trouble { SERVER_READ_LATE, SERVER_READ_FAILED };
void server_metrics_read_index(struct server_metrics *metrics, enum server_read_trouble trouble);
void server_metrics_heartbeat_late(struct server_metrics *metrics);
void server_metrics_wal_synced(uint64_t sync_ns, uint64_t bytes, void *ctx);
struct backend_commit;
void server_metrics_committed(void *ctx, const struct backend_commit *commit);
void server_metrics_snap_saved(struct server_metrics *metrics, uint64_t took_ns);
void server_metrics_defragmenting(struct server_metrics *metrics);
void server_metrics_defragmented(struct server_metrics *metrics, uint64_t took_ns, bool ok);
/* A turn of compaction's steps, which began at `begun`; in the last one server_metrics_compacted()
 * comes first. */
void server_metrics_compact_steps(struct server_metrics *metrics, mono_ns begun);
void server_metrics_compacted(struct server_metrics *metrics);
void server_metrics_hashed(struct server_metrics *metrics, bool is_of_revision, uint64_t took_ns);
void server_metrics_ranged(struct server_metrics *metrics, bool ok, uint64_t took_ns);
/* A request of this member's clients has its answer. */
void server_metrics_answered(struct server_metrics *metrics, enum request_kind kind, bool ok,
                             uint64_t took_ns);
void server_metrics_snapshot_read(struct server_metrics *metrics, uint64_t took_ns);

#endif
