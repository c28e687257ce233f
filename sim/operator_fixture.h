/* For tests: a cluster whose operator restores snapshots and disk images, with checks of its data.
 *
 * Every write has a key of its own, so a member's data is a set of keys. After every step:
 *
 *   - every key that a member's database has held is still on its disk, in that database or in a kept one;
 *   - a database is resynchronized only to data that a majority of the voters has;
 *   - a member is fenced only if some member has other data, and stays fenced when it restarts;
 *   - a member is outvoted only by data that was restored on a majority, not by copies of it;
 *   - once a majority knows a write to be committed, every new leader has it, and no member that has it exits;
 *   - only a minority exits as diverged, and no member exits without a reason;
 *   - a member that serves a linearizable read has its leader's history.
 *
 * At the end, members that differ do not all report health, and a majority that runs accepts writes.
 * The first check that fails leaves its message in `failure`. */
#ifndef SIM_OPERATOR_FIXTURE_H
#define SIM_OPERATOR_FIXTURE_H

#include "cluster_fixture.h"

#define MOMENTS 3

enum mistake { MISTAKE_RESTORE, MISTAKE_IMAGES, MISTAKE_MIGRATION };

struct host_state {
    struct disk *images[MOMENTS];
    uint64_t keys;     /* The member had these keys when it last ran. */
    uint64_t durable;  /* Its database file has held these since the operator's mistake. */
    bool is_known;     /* `keys` is from after the mistake. */
    uint64_t ripening; /* `durable` was this at `ripe_at` less RIPENING_NS. */
    mono_ns ripe_at;   /* 0: the member has not had a leader since. */
    uint64_t
        ripe; /* These keys have been durable for RIPENING_NS, while the member had a leader. */
    raft_term led_term;
    raft_index last_index; /* of its log, when it last ran */
    mono_ns paused_until;
    unsigned moment; /* The member was restored from this snapshot. */
    bool is_replaced;
    /* Raft snapshots replace databases too, without any verdict. A long log does not rule them out: a new cluster
     * version forces a snapshot, and a restarted leader's log begins there. */
    bool has_raft_snapshot;
    unsigned fenced_steps;
    bool has_exited;
    size_t flag_count; /* These flags never change. */
    bool is_favorite;  /* A scenario lets this member campaign first. */
    struct tally read;
    raft_term read_term;
};

struct run {
    struct cluster cluster;
    struct sim_rng *rng;
    enum mistake mistake;
    unsigned voters;
    bool has_short_log;
    bool only_fences;
    bool is_scripted; /* Election timeouts are not random. */
    struct host_state hosts[CLUSTER_MEMBERS_MAX];
    struct tally writes;
    unsigned key_count;
    uint64_t old_keys; /* These were written before the mistake. */
    uint64_t settled;  /* These later keys have been ripe on a majority. */
    bool is_checking;
    bool has_differed;
    unsigned diverged;
    unsigned replacements;
    struct errbuf failure;
};

static inline bool has_failed(const struct run *run)
{
    return run->failure.text[0] != 0;
}

static inline unsigned draw(struct run *run, uint64_t limit)
{
    return (unsigned)sim_rng_below(run->rng, limit);
}

static inline struct sim_host *host_at(const struct run *run, unsigned at)
{
    return run->cluster.members[at].host;
}

/* Returns NULL unless the host runs as a member. */
static inline struct server *server_at(const struct run *run, unsigned at)
{
    const struct sim_member *member = &run->cluster.members[at];
    return sim_is_up(member->host) && member->embed != NULL ? embed_server(member->embed) : NULL;
}

static inline raft_term term_of(struct server *server)
{
    return raft_current_term(node_raft(server->node));
}

/* Starts all voters for the first time, and waits for a leader. */
void operator_bootstrap(struct run *run);
void operator_close(struct run *run);
/* Runs for `ns`, or until a check has failed. */
void operator_advance(struct run *run, uint64_t ns);
/* Returns the number of hosts if there is none. */
unsigned operator_find_leader(const struct run *run);
/* True if a Raft snapshot may have replaced the database of any member. */
bool operator_may_have_copies(const struct run *run);
bool operator_takes_requests(const struct run *run, unsigned at);
void operator_kill_host(struct run *run, unsigned at);
/* Every start has other flags. The election timeouts decide which member campaigns first. */
void operator_start_host(struct run *run, unsigned at);
/* Once the keys are used up, writes only lengthen the log. */
void operator_write_key(struct run *run, unsigned at, struct tally *tally);
void operator_read_everywhere(struct run *run);
void operator_set_link(struct run *run, unsigned a, unsigned b, bool is_cut);
void operator_take_images(struct run *run, unsigned moment);
/* Restores the host from the first member's database at `moment`, and leaves it down. */
void operator_restore_host(struct run *run, unsigned at, unsigned moment);
/* Ends all faults, starts the hosts that are down, and makes the final checks. */
void operator_settle(struct run *run);
/* The follower `absent` misses a write, and returns when the leader has failed. The other has the longest log. */
void operator_fail_over(struct run *run, unsigned absent);

#endif
