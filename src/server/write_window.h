/* Limits the cost of the proposals that a member has appended or forwarded and not yet applied.
 *
 * After the proposal queue, everything is first in, first out: the connections, the WAL and the entries
 * that wait to be applied. A write that the queue lets pass a backlog still waits for all that is in
 * flight. But large batches are the most efficient. So the window is short only while somebody gains by
 * that: while a light flow competes with heavy ones.
 *
 * The short window is the recent throughput times a target latency, which is WINDOW_BASES times the base:
 * the latency of a write without a backlog. If the disk's or the network's latency limits the throughput,
 * writes take less than the target, and the window grows. If bandwidth or CPU time do, it levels off.
 *
 * A disk or a link that has become slower makes the window fall to its minimum. The latency that remains
 * there is no backlog, and raises the base until a later measurement there.
 *
 * One batch at a time is timed; that measurement is a round. Positions are sums of the cost that was sent.
 *
 * Threads: loop thread only. */
#ifndef SERVER_WRITE_WINDOW_H
#define SERVER_WRITE_WINDOW_H

#include "env/env.h"

#define WINDOW_BASES 5
#define WINDOW_COST_MIN ((uint64_t)32 << 10)
/* The limit while no light flow competes. */
#define WINDOW_COST_MAX ((uint64_t)32 << 20)
/* Light flows may exceed the limit by this much, so that they need not wait for room. */
#define WINDOW_RESERVE ((uint64_t)16 << 10)
/* The window stays short for this long after a light flow was seen. Patroni writes every 10 s. */
#define WINDOW_SHORT_NS (15 * NS_PER_SEC)

/* Zero is a long window without measurements. */
struct write_window {
    uint64_t cost_max; /* replaces WINDOW_COST_MAX unless it is 0 */
    uint64_t sent;
    uint64_t done;
    mono_ns progressed_at; /* when `done` last advanced, or the flight began */
    uint64_t limit;        /* `short_limit` until `short_until`, otherwise 0 */
    uint64_t short_limit;  /* 0 until the throughput is known */
    uint64_t largest;      /* cost of a recent proposal */
    mono_ns short_until;
    mono_ns backlog_until; /* much was in flight recently */

    /* The round in progress, if `round_end` is above `done`. */
    uint64_t round_end;
    mono_ns round_began;
    bool is_round_small; /* It began with no more in flight than the minimum and one proposal. */
    uint64_t round_largest;
    uint64_t round_replicated; /* payload that the leader has sent to this member meanwhile */
    uint64_t last_round_ns;

    uint64_t base_ns; /* 0 until a sample was taken without a backlog */
    uint64_t raised_base_ns;
    uint64_t fastest_ns; /* of the small rounds since `sampled_at`; 0: there was none */
    uint64_t rounds;
    uint64_t small_rounds;
    mono_ns sampled_at;

    /* Throughput, in periods of at least one tick and one round. */
    mono_ns period_began;
    uint64_t period_cost;    /* the cost completed in this period */
    uint64_t period_largest; /* cost of one proposal */
    bool was_full;
    bool was_measuring;
    double rate_before; /* cost per ns, in earlier periods */
};

static inline uint64_t write_window_in_flight(const struct write_window *window)
{
    return window->sent - window->done;
}

static inline uint64_t write_window_limit(const struct write_window *window)
{
    uint64_t max = window->cost_max == 0 ? WINDOW_COST_MAX : window->cost_max;
    return window->limit == 0 || window->limit > max ? max : window->limit;
}

/* Returns the cost that may be sent now. The last proposal may exceed it. */
uint64_t write_window_room(const struct write_window *window, bool is_light);
/* Reports a batch of total `cost`, whose most expensive proposal costs `largest`. */
void write_window_sent(struct write_window *window, uint64_t cost, uint64_t largest, mono_ns now);
/* Reports payload from the leader. A follower's large proposal waits there for those of other members, and such
 * a round says nothing about the base. */
void write_window_replicated(struct write_window *window, uint64_t bytes);
/* Reports that everything up to `position` is no longer in flight. An earlier position than the last has no effect. */
void write_window_done(struct write_window *window, uint64_t position, mono_ns now);
/* Call it at each of Raft's ticks. `has_light_flow`: fair_queue_sweep() has found one. */
void write_window_tick(struct write_window *window, bool has_light_flow, mono_ns now);
/* Forgets all measurements, and what is in flight. Call it when the leader changes. */
void write_window_reset(struct write_window *window);

#endif
