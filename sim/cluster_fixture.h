/* For tests: a cluster of whole members on simulated hosts, with control over links and disks.
 *
 * Requests go straight to server_submit(), so only traffic between members is on the network.
 * Members are named by their index, from 0. All times are simulated, so tests may assert them.
 * The safety checkers of cluster_checks.h run throughout. */
#ifndef SIM_CLUSTER_FIXTURE_H
#define SIM_CLUSTER_FIXTURE_H

#include "sim_member.h"

#include "server/runtime/runtime.h"

#define CLUSTER_MEMBERS_MAX 5

struct cluster {
    struct sim *sim;
    struct sim_member members[CLUSTER_MEMBERS_MAX];
    struct sim_host *clock; /* its timer ends cluster_run() */
    struct timer alarm;
    struct cluster_checks *checks;
    const char *unchecked; /* A test sets a reason here before it forks or corrupts the cluster. */
    unsigned count;
    unsigned leader; /* as of the last cluster_wait_leader() */
    unsigned followers[CLUSTER_MEMBERS_MAX - 1];
    unsigned snapshots;     /* that any member has begun to send */
    unsigned dropped;       /* log lines about messages that a full peer queue has dropped */
    unsigned transfers;     /* of leadership, that any member has begun */
    unsigned fences;        /* log lines about a member whose data is inconsistent */
    unsigned disk_warnings; /* log lines about a stalled WAL */
};

/* Counts the outcomes of requests; zero-initialize it. It must outlive them. */
struct tally {
    unsigned pending;
    unsigned succeeded;
    unsigned failed;
    enum status last_failure;
    uint64_t slowest_ns;
    struct flow flow;    /* of the requests; set by the test */
    struct identity who; /* likewise */
};

/* Creates `count` hosts with the flags of a static cluster, and starts none. */
void cluster_create(struct cluster *cluster, uint64_t seed, unsigned count);
/* Starts `count` members and waits for a leader. `flags` ends with NULL, or is NULL. */
void cluster_open(struct cluster *cluster, uint64_t seed, unsigned count, const char *const *flags);
/* The same, with one --leader-priority for each member; `priorities` may be NULL. */
void cluster_open_ranked(struct cluster *cluster, uint64_t seed, unsigned count,
                         const char *const *flags, const unsigned *priorities);
/* Starts a read replica with --join, waits until it serves clients, and returns its index. */
unsigned cluster_add_replica(struct cluster *cluster, const char *const *flags);
/* Stops the members that run, and checks that they have freed their memory. */
void cluster_close(struct cluster *cluster);
/* Kills them instead. */
void cluster_discard(struct cluster *cluster);
/* Runs for `ns`. Unlike sim_run_for(), it does not continue to the next event of a member. */
void cluster_run(struct cluster *cluster, uint64_t ns);
void cluster_boot(struct cluster *cluster, unsigned at);
struct server *cluster_server(struct cluster *cluster, unsigned at);
struct raft_status cluster_raft(struct cluster *cluster, unsigned at);
/* Runs until a member leads and has applied an entry of its term; sets `leader` and `followers`. */
void cluster_wait_leader(struct cluster *cluster);

struct sim_link *cluster_link(struct cluster *cluster, unsigned from, unsigned to);
/* Gives all links of one member this one-way delay and bandwidth (0: unlimited), both ways. */
void cluster_shape(struct cluster *cluster, unsigned at, uint64_t delay_ns,
                   uint64_t bytes_per_second);
uint64_t cluster_sent_bytes(struct cluster *cluster, unsigned from, unsigned to);

/* Each function below submits one request to member `at`, without waiting for the response. A renewal of an expired
 * lease counts as failed. */
void cluster_submit(struct cluster *cluster, unsigned at, enum request_kind kind,
                    const ProtobufCMessage *message, struct tally *tally);
void cluster_put(struct cluster *cluster, unsigned at, const char *key, size_t value_len,
                 int64_t lease, struct tally *tally);
void cluster_get(struct cluster *cluster, unsigned at, const char *key, struct tally *tally);
void cluster_list(struct cluster *cluster, unsigned at, const char *from, const char *end,
                  struct tally *tally);
/* Compacts the history up to the member's current revision. */
void cluster_compact(struct cluster *cluster, unsigned at, struct tally *tally);
void cluster_grant(struct cluster *cluster, unsigned at, int64_t lease, int64_t ttl,
                   struct tally *tally);
void cluster_renew(struct cluster *cluster, unsigned at, int64_t lease, struct tally *tally);
void cluster_remove(struct cluster *cluster, unsigned at, member_id id, struct tally *tally);
/* Runs until no request of `tally` is pending. */
void cluster_wait(struct cluster *cluster, const struct tally *tally);
/* The same, and fails the test if a request has failed. */
void cluster_wait_ok(struct cluster *cluster, const struct tally *tally);

#endif
