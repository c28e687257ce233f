/* Shared inside server*.c only: the member's parts and how they hang together. */
#ifndef SERVER_SERVER_PRIV_H
#define SERVER_SERVER_PRIV_H

#include "server/observer.h"

#include "base/knob.h"
#include "server/server.h"

#include "bootstrap/ids.h"
#include "config/startup_log.h"
#include "machine/machine.h"
#include "peer/peers.h"
#include "server/node.h"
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
#define SERVER_PURGE_NS (30 * NS_PER_SEC)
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
/* Large work asks for the time, too. A turn that has taken so long gives it no more than the least
 * that makes it go on; and to replies on their way out it gives so much, or less while others ask:
 * who has asked within the last 10 ms will ask again, and be in the way of each slice. */
#define SERVER_TURN_NS NS_PER_MS
#define SERVER_SOURCE_NS (500 * NS_PER_US)
#define SERVER_SOURCE_SHARED_NS (150 * NS_PER_US)
#define SERVER_SHARED_NS (10 * NS_PER_MS)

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

struct backpressure;
struct preload;
struct checker;
struct compact_hashes;
struct compactor;
struct comparison;
struct digests;
struct divergence;
struct duty_turns;
struct elections;
struct forks;
struct founder_check;
struct guard;
struct history;
struct installer;
struct leaving;
struct lease_desk;
struct links;
struct priorities;
struct publisher;
struct replicas;
struct read_ahead_pool;
struct resync;
struct roster;
struct server_metrics;
struct server_stats;
struct server_watch;
struct snapshotter;
struct space;
struct timekeeper;
struct transfers;
struct v2_expiry;
struct versions;

/* Committed entries that wait for their turn: [first, count), with references to their payloads. */
struct server_backlog {
    struct raft_entry *entries;
    size_t first;
    size_t count;
    size_t cap;
};

/* The ReadIndex requests sent for one batch of reads. All were sent after those reads began, so the
 * response to any of them is linearizable. Each has its own context: a leader of upstream etcd
 * before 3.7 identifies requests by it, and may confirm a repeated one with stale heartbeats. */
struct read_attempts {
    uint64_t contexts[32]; /* ring of the newest; responses may take 32 retry intervals */
    size_t count;          /* sent so far; 0 begins a new batch */
    mono_ns sent_at;       /* of the last one */
    raft_index commit;     /* this member's, before the first one */
};

/* How many lease requests may be in flight to the leader: server/request/lease_forward.c. */
struct lease_window {
    size_t in_flight;
    size_t extra;      /* allowed beyond the minimum */
    raft_id leader;    /* for whom it has grown */
    mono_ns grown_at;  /* waiting up to this time is accounted for in `extra` */
    mono_ns needed_at; /* when more than half of the window was last in use */
};

struct server {
    struct server_options options;
    const struct config *config;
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
    struct tokens *tokens;
    struct signed_tokens *signed_tokens; /* NULL: `tokens` are given out */
    server_auth_change_fn *auth_changed; /* server_on_auth_change() */
    void *auth_changed_ctx;

    struct duty_turns *duty_turns; /* which duty has work in a turn: duties.c */
    /* The state of its duties. Each is changed by one file of server/duty alone. */
    struct backpressure *backpressure;
    struct preload *preload; /* NULL unless the database file is being read ahead */
    struct checker *checker; /* NULL: before the start */
    struct compact_hashes *compact_hashes;
    uint64_t compaction_hash_bytes_max; /* tests lower it */
    struct compactor *compactor;        /* NULL: compaction is left to clients */
    struct comparison *comparison;
    struct digests *digests;
    struct divergence *divergence;
    struct elections *elections;
    struct forks *forks;
    struct guard *guard;
    struct history *history;
    struct installer *installer;
    struct leaving *leaving;
    struct lease_desk *leases;
    struct links *links;
    struct priorities *priorities;
    struct publisher *publisher;
    struct replicas *replicas;
    struct resync *resync;
    struct roster *roster;
    struct snapshotter *snapshotter;
    uint64_t log_bytes_max; /* tests lower it */
    struct space *space;
    struct server_stats *stats; /* NULL: the v2 API is not served */
    struct timekeeper *timekeeper;
    struct transfers *transfers;
    struct v2_expiry *v2_expiry;
    struct versions *versions;

    /* Who leads. */
    uint64_t leader;
    mono_ns leader_since;     /* when the last one became known */
    mono_ns leaderless_since; /* and when it was lost */
    mono_ns heartbeat_at;     /* when this leader sent its last; 0: none yet */
    bool is_leader;
    bool has_published; /* clients are served */

    /* The other members. */
    struct member_set *founders; /* of a new cluster, until the start */
    struct founder_check *founder_check;
    struct raft_id_set connected; /* that `peers` has */
    bool has_new_members;         /* the membership has changed in this turn */
    bool has_new_urls;
    struct list deliveries; /* of snapshots to other members */

    /* Requests. */
    struct map proposed;                       /* writes of a member among others, by their id */
    struct list requests[REQUEST_STATE_COUNT]; /* by state; each in the order of their coming */
    struct list lease_questions;               /* for the leader, not asked yet */
    struct lease_window lease_window;
    struct list sources;                /* struct server_source: replies on their way out */
    struct read_ahead_pool *read_ahead; /* their memory */
    struct list pins;                   /* struct server_pin: those that wait for a commit */
    size_t working;                     /* hash jobs, commits and reads of rows in flight */
    mono_ns asked_at;                   /* when the last request came */
    struct read_attempts read_attempts; /* for the requests that are READING */

    /* Turns of the loop. */
    uint64_t turn;                /* counts them */
    struct server_units per_turn; /* what a turn may spend; tests make it little */
    struct server_units left;     /* of it in this turn */
    uint64_t units_max;           /* the most that a turn has spent */
    mono_ns sources_until;        /* for so long this turn works for sources */
    struct server_backlog backlog;
    uint64_t entry_turn;   /* in which the large entry under way was worked on last */
    raft_index prefetched; /* entries up to this one have been searched for cold rows */
    bool is_prefetching;   /* no entry may begin */
    struct hook step_hook;
    struct hook persist_hook;
    struct timer tick;
    struct task kick_task;

    /* The stop. */
    bool is_stopping;
    void (*stopped)(void *ctx);
    void *stopped_ctx;
    struct hook stop_hook;
};
/* server.c */
/* Another turn is to follow without a wait. */
void server__kick(struct server *server);
struct node_hooks server__node_hooks(struct server *server);
/* Opens member/`name` with state_file_open(). */
struct state_file *server__open_state_file(const struct server *server, const char *name,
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

/* May large work go on in this turn? */
static inline bool server__has_time(const struct server *server)
{
    return loop_turn_ns(server->loop) < SERVER_TURN_NS;
}

/* server_peers.c */
void server__peers_open(struct server *server);
/* At the start: the applied membership, or for a member that joins the list that it was given. */
const struct member_set *server__known_members(const struct server *server);
/* Connects to those of `members` that are new. */
void server__connect(struct server *server, const struct member_set *members);
/* Is any other member there that is no read replica? */
bool server__has_company(const struct server *server);
bool server__reaches(void *ctx, raft_id leader);
bool server__may_forward(void *ctx, raft_id leader);                             /* node_hooks */
void server__send(void *ctx, const struct raft_message *messages, size_t count); /* node_hooks */
/* Logs a change from server->leader, with the words that scripts wait for. */
void server__tell_leader(const struct server *server, raft_id leader);

/* server_deliver.c */
/* Sends a MsgSnap of raft's, and the database with it. */
void server__deliver(struct server *server, const struct raft_message *message);
bool server__is_delivering(const struct server *server, raft_id to);
/* Members that get a snapshot, or catch up after one, need the entries after the returned index;
 * UINT64_MAX: none does. One that has the log up to `wanted` has caught up. Read replicas count only
 * `with_replicas`. */
raft_index server__delivered_from(struct server *server, raft_index wanted, bool with_replicas);
/* Frees the deliveries. Call it after peers_free(). */
void server__drop_deliveries(struct server *server);

/* server_boot.c */
FALLIBLE server__boot(struct server *server, struct errbuf *why);

/* server_origin.c: the database is not of a newer etcd, nor of another cluster than the log.
 * ERR_UNSUPPORTED, ERR_INVALID. */
FALLIBLE server__check_origin(struct server *server, struct errbuf *why);

/* server_entry.c */
raft_index server__apply_entries(void *ctx, const struct raft_entry *entries, size_t count);
/* Goes on with what the last turn left. */
void server__continue_entries(struct server *server);
/* Is an entry half done, or does one wait? */
bool server__is_applying(const struct server *server);
/* The same, and backpressure does not pause it. */
bool server__can_continue_entries(const struct server *server);
void server__backlog_free(struct server *server);

/* server_prefetch.c. Both return true if rows are being fetched: the entries or the read have to wait,
 * and a later turn continues with them. */
bool server__prefetch_entries(struct server *server, const struct raft_entry *entries,
                              size_t count);
bool server__prefetch_read(struct server *server, struct server_request *request);

/* server_applied.c */
/* machine_hooks.done: metrics, warnings, what the member has to do itself, and the answer. */
void server__applied(void *ctx, const struct machine_done *done);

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

#include "server/background/duty.h"
#include "server/request/requests.h"

#endif
