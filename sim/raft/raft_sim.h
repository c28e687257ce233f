/* The simulated world of raft_sim_test.c: members, their disks, and a network between them. Test
 * code only.
 *
 *   raft_sim_fixture.c  what happens: messages travel, disks write, members start, apply and crash
 *   raft_sim_check.c  what must be true after each step
 *   raft_sim_run.c    which things happen, how often, and for how long: a life from one seed
 *   raft_sim_test.c   many lives, of the raft as it is and of ones with planted mistakes */
#ifndef RAFT_RAFT_SIM_H
#define RAFT_RAFT_SIM_H

#include "raft/raft_priv.h"

#define NODES_MAX 5
#define INDEX_MAX 4096
#define TERM_MAX 4096
#define NET_MAX 192
#define JOBS_MAX 64
#define BASE 2          /* every log begins behind a snapshot at this index */
#define FACTS_MAX 32768 /* a power of two */
#define EVENTS 13       /* kinds of things that happen to a member */
#define ELECTION_TICKS 5
/* Ticks after healing within which a leader must have committed a new entry. */
#define HEAL_TICKS (60 * ELECTION_TICKS)

/* Says what must hold and does not, with the seed that led there, and ends the test. */
[[noreturn]] void sim_failed(const char *what);
#define MUST(cond)                                                                                 \
    do {                                                                                           \
        if (!(cond)) {                                                                             \
            sim_failed(#cond);                                                                     \
        }                                                                                          \
    } while (0)

struct rng {
    uint64_t state;
};

uint64_t rng_next(struct rng *rng);
uint64_t below(struct rng *rng, uint64_t limit);
bool chance(struct rng *rng, unsigned percent);

struct stable_entry {
    raft_term term;
    struct raft_payload *payload;
    enum raft_entry_type type;
};

/* A state machine as its own storage has it. */
struct saved_state {
    raft_index applied;
    struct raft_conf_state conf_state;
};

/* What survives a crash. */
struct disk {
    struct raft_hard_state hard;
    struct raft_snapshot *snapshot;
    raft_index last;
    struct stable_entry entries[INDEX_MAX]; /* by index; those above the snapshot count */
    struct saved_state saved;
};

/* A ready on its way to disk and state machine. */
struct job {
    struct raft_ready rd;
    bool is_light; /* nothing to write: done as soon as all before it are */
    bool has_hard;
    struct raft_hard_state hard;
    bool is_persisted;
    bool is_applied;
};

struct read {
    bool is_open;
    uint64_t number;
    raft_index floor; /* highest index applied on any node when the read was requested */
};

#define READS_MAX 16

struct node {
    raft_id id;
    struct raft *raft; /* NULL: down */
    struct disk disk;
    struct job *jobs[JOBS_MAX];
    size_t job_count;
    bool applies_ahead; /* of its disk, at times */
    bool has_deferred;  /* a commit index that waits for the next write */
    struct raft_hard_state deferred;
    raft_index applied;
    struct raft_conf_state conf_state; /* as of applied */
    struct read reads[READS_MAX];

    /* In percent of the ordinary speed; 0: hung. */
    unsigned disk_speed;
    unsigned apply_speed;
    unsigned clock_speed;

    /* As the checks saw it last. */
    raft_term led_term; /* 0: it did not lead */
    raft_index last;
    raft_term last_term;
    raft_index committed;
};

enum link {
    LINK_OPEN,
    LINK_HELD, /* messages wait until it opens, and may by then be of long ago */
    LINK_CUT,
};

/* An entry that was in some log: its index and term determine all the rest. */
struct fact {
    raft_index index; /* 0: none */
    raft_term term;
    raft_term previous_term;
    uint64_t value;
};

struct world {
    struct rng rng;
    uint64_t seed;
    enum raft_bug bug;
    bool is_traced;
    size_t node_count;
    struct node nodes[NODES_MAX];
    struct raft_message net[NET_MAX];
    size_t net_count;
    enum link links[NODES_MAX][NODES_MAX]; /* from, to */
    unsigned drop_percent;
    unsigned repeat_percent;
    unsigned restart_percent;
    unsigned trouble_steps; /* until the next trouble comes, on average */
    unsigned peace_steps;   /* until all that last end */
    struct node *victim;    /* of a mishap; NULL: there is none */
    const struct mishap *mishap;
    size_t act;
    bool changes_members;
    bool is_growing;
    bool pre_vote;
    bool check_quorum;
    bool steps_down;
    unsigned weights[EVENTS];
    uint64_t weight_sum;

    raft_id leaders[TERM_MAX];
    struct fact facts[FACTS_MAX];
    size_t fact_count;
    struct {
        raft_term term;
        raft_term by_term; /* it was committed in this term or earlier */
    } committed[INDEX_MAX];
    raft_index committed_last;
    raft_index applied_last; /* anywhere */
    uint64_t next_value;
    uint64_t next_read;
    size_t read_count;
    size_t apply_count;
    size_t crash_count;
};

/* --- raft_sim_fixture.c --- */

struct node *node_of(struct world *w, raft_id id);
void message_free(struct raft_message *m);
void net_send(struct world *w, const struct raft_message *m);
/* One message of a link that is open arrives, if there is any. */
void net_deliver(struct world *w);
void disk_cut(struct disk *disk, raft_index last);
bool disk_has(const struct disk *disk, raft_index index, raft_term term);
void node_start(struct world *w, struct node *node);
/* Crashes a node: the first few of its writes in flight reach the disk, and perhaps a part of the
 * next. */
void node_crash(struct world *w, struct node *node);
/* The oldest write in flight reaches the disk; the oldest batch of entries is applied. */
void persist_one(struct world *w, struct node *node);
void apply_one(struct world *w, struct node *node);
/* Takes all that raft has to hand out, and checks the member. */
void drain(struct world *w, struct node *node);

/* --- raft_sim_check.c --- */

/* An entry is handed out to be written. */
void check_entry(struct world *w, const struct node *node, const struct raft_entry *entry);
void check_applied(struct world *w, const struct node *node, const struct raft_entry *entry);
void check_read(struct world *w, struct node *node, const struct raft_read_state *state);
/* A message leaves: is what it promises on this member's disk? */
void check_promise(struct world *w, const struct node *node, const struct raft_message *m);
void check_start(struct world *w, struct node *node);
void check_node(struct world *w, struct node *node);

/* --- raft_sim_run.c --- */

struct sim_totals {
    size_t applied;
    size_t reads;
    size_t crashes;
    size_t terms;
    size_t heal_ticks_max;
};

/* The seed of the life that goes on, for sim_failed(). */
extern uint64_t sim_seed;

void sim_live(uint64_t seed, enum raft_bug bug, size_t steps, struct sim_totals *totals);

#endif
