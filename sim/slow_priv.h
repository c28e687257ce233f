/* Shared by slow*.c: a seed in which nothing fails, but links and disks are slow.
 *
 * It is a scale model. Latencies and timeouts are real, while bandwidths, values and the limits of
 * the members' queues are divided, so that some megabytes do what gigabytes do in production. */
#ifndef SIM_SLOW_PRIV_H
#define SIM_SLOW_PRIV_H

#include "world_priv.h"

#include "client/client_rpc.h"
#include "client/client_stream.h"
#include "server/runtime/runtime.h"

#define KIB ((uint64_t)1024)
#define SLOW_MEMBERS_MAX 5
#define SLOW_LEASES_MAX 160
#define SLOW_LEASE_TTL_S 3
#define SLOW_COMPACTION_NS NS_PER_SEC
#define SLOW_NOBODY MEMBERS_MAX

enum slow_host { HOST_FAST, HOST_SLOW }; /* of clients */

/* What is ten times slower than the profile. */
enum slow_part { PART_NONE, PART_MEMBER, PART_DATABASE, PART_COUNT };

/* What happens while the load runs. None of it is an excuse for a failed request or an election. */
enum slow_event {
    EVENT_NONE,
    EVENT_RESTART,    /* of a follower, which catches up from the log */
    EVENT_SNAPSHOT,   /* the same, but the log has been compacted meanwhile */
    EVENT_BUSY_DISKS, /* of all members, for about an election timeout per write */
    EVENT_REFUSALS,   /* of the leader's peer connections, for 0.4 s at a time */
    EVENT_DEFRAGMENT,
    EVENT_COUNT,
};

/* What the client behind the slow link does, over and over. */
enum slow_reader { READER_NONE, READER_LIST, READER_SNAPSHOT, READER_WATCH, READER_COUNT };

struct slow_plan {
    struct sim_link link;             /* between members */
    uint64_t uplink_bytes_per_second; /* that a member's peers and clients share; 0: unlimited */
    struct sim_hardware hardware;
    uint64_t pending_bytes; /* the backend's limit */
    enum slow_part part;
    bool is_leader_slow; /* else `part` is a follower's */
    enum slow_event event;
    enum slow_reader reader;
    uint64_t reader_bytes_per_second;
    uint64_t load_ns;
    uint64_t capacity;         /* bytes of values per second that the cluster can commit */
    uint64_t bytes_per_second; /* of the steady writes */
    uint64_t burst_bytes;      /* written at once, every few seconds */
    uint64_t value_bytes;      /* on average; up to half as much again */
    uint64_t latency_ns;       /* that no request of a fast client may exceed */
    unsigned keys;
    unsigned leases;
    bool scrubs;
    bool has_short_log; /* none of it is kept for a follower that lags */
};

/* The server counts the TTL from some moment between a request and its response. */
struct slow_lease {
    mono_ns sent_at;      /* of the last acknowledged grant or renewal */
    mono_ns responded_at; /* 0: not granted yet */
    mono_ns renewing_at;  /* when the renewal in flight was sent; 0: there is none */
    bool was_applied;     /* at the leader, which a follower's response may precede */
    bool is_gone;
};

/* The leader's traffic to a follower that has restarted. */
struct slow_catch_up {
    mono_ns began; /* 0: none is in progress */
    mono_ns ended;
    uint64_t sent_before;
    raft_index after;        /* the follower needs the entries after this one */
    uint64_t snapshot_bytes; /* and a database of this size */
};

struct slow {
    struct world *world;
    struct slow_plan plan;
    /* Indexes of members; SLOW_NOBODY where there is none. */
    unsigned leader;
    unsigned slow_member;
    unsigned restarted;
    raft_term term;

    /* The clients' state; what these point to is the memory of their programs. */
    struct slow_writer *writer;
    bool is_loading;
    unsigned requests; /* of fast clients, in flight */
    bool is_reading;   /* the slow client waits for a response */
    struct slow_lease leases[SLOW_LEASES_MAX];

    /* The checks' state. */
    struct buf log_bytes; /* uint64_t per index: the size of the leader's entries up to there */
    raft_index snapshot_index[SLOW_MEMBERS_MAX]; /* of the one being sent; 0: none is */
    unsigned snapshots[SLOW_MEMBERS_MAX];
    bool was_ahead[SLOW_MEMBERS_MAX]; /* of its WAL, which doubles the bound of its pending set */
    struct slow_catch_up catch_up;
};

static inline struct server *slow_server(const struct slow *slow, unsigned member)
{
    return world_server(&slow->world->members[member]);
}

/* Draws the plan and its event, in an order that does not depend on timing. Clients have their own generators. */
static inline uint64_t slow_below(const struct slow *slow, uint64_t limit)
{
    return sim_rng_below(&slow->world->options_rng, limit);
}

static inline unsigned long long slow_ms(uint64_t ns)
{
    return ns / NS_PER_MS;
}

/* slow_plan.c */
/* Makes `part` of one member ten times slower. */
void slow_degrade(struct slow *slow, unsigned member);
/* Gives all links their delay and bandwidth. */
void slow_shape_links(struct slow *slow);

/* slow_clients.c: the fast host's writes, reads and compactions. */
void slow_clients_boot(struct slow *slow);
/* A client of one member, in the program that runs on `host`. */
struct client *slow_connect(struct sim_host *host, unsigned member);
/* A member at which clients may expect the cluster's speed. */
unsigned slow_pick_member(const struct slow *slow, struct sim_rng *rng);
/* Fails the seed, and returns false, unless the request has succeeded. */
bool slow_expect_ok(struct slow *slow, const char *what, const struct client_result *result);
void slow_defragment(struct slow *slow);

/* slow_leases.c */
void slow_leases_start(struct slow *slow); /* in the fast host's program */
/* Returns true once every lease has expired. */
bool slow_leases_check(struct slow *slow);

/* slow_reader.c */
void slow_reader_boot(struct slow *slow);

/* slow_checks.c */
void slow_check_turn(struct slow *slow, unsigned member); /* after each of its turns */
void slow_check_sizes(struct slow *slow);                 /* expensive */
void slow_catch_up_begin(struct slow *slow);

#endif
