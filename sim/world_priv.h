/* Shared by world.c, faults.c, clients*.c and slow*.c: what a world consists of. */
#ifndef SIM_WORLD_PRIV_H
#define SIM_WORLD_PRIV_H

#include "world.h"

#include "base/knob.h"
#include "check_lease.h"
#include "check_raft.h"
#include "check_request.h"
#include "check_state.h"
#include "sim_member.h"

#define MEMBERS_MAX 7
#define CLIENT_HOSTS 2
#define WORKERS_MAX 6 /* on a host */

enum fault {
    FAULT_KILL,
    FAULT_KILL_AT,     /* in the middle of an operation of the disk */
    FAULT_BOUNCE,      /* several members end and start again at once, some more than once */
    FAULT_BRIDGE,      /* one member between two halves ends and starts again */
    FAULT_HUNG,        /* the disk of a member that comes to lead hangs until power fails */
    FAULT_FORGOTTEN,   /* a candidate loses power, and campaigns again */
    FAULT_LATE_LEADER, /* what a leader has sent arrives after the election of the next */
    FAULT_LONELY,      /* leaders die with entries that no other member has */
    FAULT_POWER,       /* of one */
    FAULT_BLACKOUT,    /* of all */
    FAULT_PAUSE,
    FAULT_CUT,       /* of one link, one way or both */
    FAULT_PARTITION, /* of the members, in two */
    FAULT_SLOW_LINKS,
    FAULT_RESET,
    FAULT_SLOW_DISK,
    FAULT_DISK_ERROR,
    FAULT_FULL_DISK,
    FAULT_ROT, /* of a log at rest */
    FAULT_CLOCK,
    FAULT_OUTGROWN, /* those who were a majority once are alone */
    FAULT_CLIENTS,  /* killed, or cut off from a member */
    FAULT_LOSS,     /* of a disk, for good */
    FAULT_DAMAGE,   /* of a database at rest */
    FAULT_COUNT,
};
extern const char *const fault_names[FAULT_COUNT];

struct options {
    unsigned members; /* at first */
    unsigned hosts;   /* for members; more than those are there when members come and go */
    unsigned workers; /* on each client host */
    unsigned keys;
    unsigned faults; /* 1 << enum fault */
    uint64_t faults_ns;
    uint64_t pause_ns; /* between two faults, on average */
    uint64_t disk_ns;  /* a write takes up to so long */
    uint64_t link_ns;
    uint64_t think_ns; /* between two requests of a worker, at most */
    unsigned heartbeat_ms;
    unsigned election_ms;
    unsigned snapshot_count;
    uint64_t tiny_segment_bytes; /* of the WAL, less than many values; 0: the usual size */
    bool pre_vote;
    bool is_strict;     /* --strict-reconfig-check */
    bool has_users;     /* rights are checked, and change */
    bool changes_flags; /* the operator restarts members with other flags */
    bool has_priorities;
    unsigned priorities[MEMBERS_MAX];
    bool has_replica;         /* on the last host */
    unsigned replica_clients; /* the client host that has no other endpoint */
    struct knobs knobs;
    struct sim_hardware hardware;
    uint64_t link_bytes_per_second; /* 0: unlimited */
};

struct world_member {
    struct sim_member member;
    struct check_raft_member raft;
    int64_t recorded;           /* revisions up to this one are in the history */
    bool has_io_fault;          /* One was injected since its start. */
    bool is_sick;               /* its disk fails: its end is no surprise */
    bool is_open;               /* its program has read its data */
    uint64_t id;                /* as which it was started; 0: not known yet */
    bool is_absent;             /* no member has been started on this disk */
    bool is_added;              /* to the running cluster */
    uint64_t unwanted;          /* the member ID in the last removal request */
    uint64_t lost;              /* the id of the member whose data are lost, or damaged */
    bool is_rotten;             /* its database is damaged: it may end of it at any time */
    size_t first_changing_flag; /* position in member.flags */
    uint64_t state_seen_at;     /* the applied index at the last check of its state */
    struct sim_rng flags_rng;   /* for faults_flags_change() */
    struct sim_rng turn_rng;    /* for faults_after_turn() */
    struct sim_rng tend_rng;    /* for places_tend() */
};

/* What `etcdctl member list` shows for a host. */
struct place {
    uint64_t id; /* 0: it is no member */
    bool is_learner;
    bool is_started;
};

enum phase { PHASE_FAULTS, PHASE_HEALING, PHASE_REST };

/* A role's right to read and write one key, as the operator knows it. */
#define RIGHTS_MAX 4
struct right {
    bool is_given;
    bool is_unclear;  /* a change got no response, and may still be applied at any time */
    unsigned changes; /* begun or ended: one is under way while it is odd */
};

struct clients;
struct slow;

/* What the world knows of a worker, whose own memory goes with its program. */
struct worker_record {
    unsigned values; /* written so far: each is another */
    uint64_t responses;
    uint64_t responded_at;
};

struct world {
    struct sim *sim;
    struct sim_rng options_rng; /* Faults draw from sim_rng(). */
    struct options options;
    struct world_result *result;
    struct verdict *verdict;
    bool trace;
    enum phase phase;
    struct slow *slow; /* NULL: the seed has faults */
    mono_ns healed;    /* when all faults ended */

    struct world_member members[MEMBERS_MAX];
    struct place places[MEMBERS_MAX]; /* the newest membership that any member has applied */
    uint64_t places_at;               /* index */
    mono_ns tended;
    struct sim_host *client_hosts[CLIENT_HOSTS];
    struct clients *clients[CLIENT_HOSTS]; /* the program's memory */
    unsigned client_boots[CLIENT_HOSTS];
    struct worker_record workers[CLIENT_HOSTS][WORKERS_MAX];

    struct history *history;
    struct check_once *once;
    struct check_raft *raft;
    struct check_state *state;
    struct check_leases leases;
    struct right rights[RIGHTS_MAX];
    bool users_are_ready; /* rights are checked from here on */
    unsigned user_values[CLIENT_HOSTS];
    int64_t compact_requested; /* the highest revision */
    int64_t compacted;         /* the highest one acknowledged */
};

/* world.c */
__attribute__((format(printf, 3, 4))) void world_say(struct world *world, const char *who,
                                                     const char *format, ...);
#define SAY(world, ...)                                                                            \
    do {                                                                                           \
        if ((world)->trace) {                                                                      \
            world_say((world), __VA_ARGS__);                                                       \
        }                                                                                          \
    } while (0)
/* Makes the digest depend on it. */
void world_note(struct world *world, uint64_t what);
/* Turns one host, and checks what it has done. Returns that host. */
struct sim_host *world_step(struct world *world);
/* Goes on until the time has passed, or something is wrong. */
void world_run_for(struct world *world, uint64_t ns);
/* Starts a member; a reason why it should not have failed to is the verdict. */
void world_boot(struct world *world, struct world_member *member);

/* Returns NULL if the member is down, or still queries its peers for its identity. */
static inline struct server *world_server(const struct world_member *member)
{
    return sim_is_up(member->member.host) && member->member.embed != NULL
               ? embed_server(member->member.embed)
               : NULL;
}

/* A member that never comes back, until it is removed. */
static inline bool world_is_lost(const struct world *world, unsigned host)
{
    return world->places[host].id != 0 && world->places[host].id == world->members[host].lost;
}

/* placement.c: leader priorities and read replicas */
/* Adds them to the options that were drawn. `is_focused`: the seed has both, and is short. */
void placement_draw(struct world *world, uint64_t seed, bool is_focused);
void placement_configure(const struct world *world, struct world_member *member);
/* Checks where leadership settles, once the world is at rest. */
void placement_check(struct world *world);

static inline bool world_is_replica_host(const struct world *world, unsigned host)
{
    return world->options.has_replica && host == world->options.hosts - 1;
}

/* places.c */
void places_witness(struct world *world, const struct server *server);
void places_tend(struct world *world); /* now and then */
bool places_lose_disk(struct world *world, struct world_member *member);
/* A bit of it changes at rest. Its member is replaced, whether it has noticed or not. */
void places_damage_database(struct world *world, struct world_member *member);
/* All members run, and no others. */
bool places_are_settled(const struct world *world, const char **why);

/* faults.c: one fault, or the end of one */
void faults_next(struct world *world);
/* Called after a turn of a member that is up: some moments are worth more than others. */
void faults_after_turn(struct world *world, struct world_member *member);
void faults_end(struct world *world);

/* faults_flags.c: the operator changes flags at a restart */
/* Decides whether the seed has this fault. `names`: the requested faults, or NULL. */
void faults_flags_draw(struct world *world, const char *names);
void faults_flags_configure(const struct world *world, struct world_member *member);
/* Called before each start of a member. */
void faults_flags_change(struct world *world, struct world_member *member);

/* slow*.c: slow but healthy seeds */
struct slow *slow_new(struct world *world); /* draws the world's options, too */
void slow_free(struct slow **slow);         /* NULLs; safe on NULL */
void slow_configure(struct slow *slow, struct sim_member *member);
/* Boots the clients, and runs until all members have the same state or something is wrong. */
void slow_run(struct slow *slow);

/* clients.c */
void clients_boot(struct world *world, unsigned host);
/* In PHASE_REST: every worker has come to its end, and every watch knows all. Why not: *why. */
bool clients_are_done(struct world *world, unsigned host, const char **why);

#endif
