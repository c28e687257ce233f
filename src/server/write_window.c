/* The short limit (write_window.h) comes from three measurements, each on its own time scale:
 *
 *   round   One batch, from its sending until it is done. A round is small if little else was in flight, so that
 *           its latency shows no backlog.
 *   sample  At most every SAMPLE_NS, the fastest small round gives the base latency: `base_ns` if there was no
 *           backlog recently, and `raised_base_ns` if it is several times slower than `base_ns`.
 *   period  At least one tick and one round. Its throughput times the target latency gives `short_limit`. */
#include "server/write_window.h"

#include "base/budget.h"
#include "base/planted.h"

/* The minimum target latency. Below it, the system calls of more batches would outweigh the gain. */
#define TARGET_MIN_NS (4 * NS_PER_MS)
/* The network, the disks and the event loop work at the same time only if several batches are in flight. So this
 * many efficient ones are admitted, as far as they take at most this many times the target. */
#define OVERLAPPING_BATCHES 3
/* This, divided by the cost of one proposal, is the cost of an efficient batch: about 60 small puts, which share its
 * system calls. For large proposals, one is enough. */
#define BATCH_COST_DIVIDEND ((uint64_t)100 << 20)
/* Less cost in flight than this, about 150 small puts, delays other writes too little to count as a backlog. */
#define BACKLOG_COST ((uint64_t)192 << 10)
/* The fastest small round in this period is a sample of the base latency. */
#define SAMPLE_NS (500 * NS_PER_MS)
#define SAMPLE_ROUNDS 3
/* A large proposal may take this long (25 MB/s) before the rest of its latency counts as the base. */
#define TRANSFER_NS_PER_BYTE 40
/* A backlog hides that the disk has recovered, so a raised base is measured again after this time and these
 * rounds. The window stays at its minimum meanwhile. */
#define REMEASURE_AFTER_NS NS_PER_SEC
#define REMEASURE_AFTER_ROUNDS 32
#define BACKLOG_NS NS_PER_SEC /* for which a backlog counts as recent */
/* Proposals in flight that make no progress for this long, and for twice the last round, no longer count. They may
 * be lost, or wait for a stalled disk that the other members do not need. */
#define STALL_MIN_NS (200 * NS_PER_MS)
#define STALL_MAX_NS (2 * NS_PER_SEC)

uint64_t write_window_room(const struct write_window *window, bool is_light)
{
    uint64_t room = write_window_limit(window);
    uint64_t in_flight = write_window_in_flight(window);
    if (is_light) { /* The reserve begins after the last proposal, which may exceed the limit. */
        room += window->largest + WINDOW_RESERVE;
    }
    budget_spend(&room, in_flight);
    return room;
}

void write_window_sent(struct write_window *window, uint64_t cost, uint64_t largest, mono_ns now)
{
    ASSERT(largest > 0 && largest <= cost);
    if (write_window_in_flight(window) == 0) {
        window->progressed_at = now;
    }
    window->sent += cost;
    window->period_largest = MAX(window->period_largest, largest);
    window->largest = MAX(window->largest, largest);
    bool is_full = write_window_room(window, false) == 0;
    window->was_full |= is_full;
    if (is_full || write_window_in_flight(window) >= BACKLOG_COST) {
        window->backlog_until = now + BACKLOG_NS;
    }
    if (window->round_end <= window->done) { /* No round is in progress: time this batch. */
        window->round_end = window->sent;
        window->round_began = now;
        window->round_replicated = 0;
        window->is_round_small = write_window_in_flight(window) <=
                                 WINDOW_COST_MIN + 2 * WINDOW_RESERVE + window->largest;
        /* Under a backlog, even a round of small proposals waits for a large one of another member. */
        window->round_largest = now < window->backlog_until
                                    ? window->largest
                                    : MIN(window->largest, write_window_in_flight(window));
    }
}

void write_window_replicated(struct write_window *window, uint64_t bytes)
{
    window->round_replicated += bytes;
}

/* Lowers *min_ns to `ns`. A value of 0 means that there is no minimum yet. */
static void keep_min(uint64_t *min_ns, uint64_t ns)
{
    *min_ns = *min_ns == 0 ? ns : MIN(*min_ns, ns);
}

/* Lowers the bases to the latency of the round that has ended, and counts a small round toward the next sample. */
static void end_round(struct write_window *window)
{
    uint64_t ns = window->last_round_ns;
    window->rounds++;
    window->base_ns = MIN(window->base_ns, ns);
    window->raised_base_ns = MIN(window->raised_base_ns, ns);
    /* The round had a large proposal, and the leader has meanwhile replicated over 1.5 times as much. */
    bool has_waited_for_others = window->round_largest > WINDOW_COST_MIN &&
                                 window->round_replicated > window->round_largest / 2 * 3;
    if (window->is_round_small && has_waited_for_others) {
        /* The leader is busy, so do not raise the base: more in flight would only wait there. */
        window->raised_base_ns = 0;
    } else if (window->is_round_small) {
        /* Subtract the transfer time of the largest proposal, but keep at least a sixteenth of the latency. */
        uint64_t transfer_ns = MIN(window->round_largest * TRANSFER_NS_PER_BYTE, ns - ns / 16);
        keep_min(&window->fastest_ns, MAX(ns - transfer_ns, 1));
        window->small_rounds++;
    }
}

void write_window_done(struct write_window *window, uint64_t position, mono_ns now)
{
    ASSERT(position <= window->sent);
    if (position <= window->done) {
        return;
    }
    if (window->done < window->round_end && position >= window->round_end) {
        window->last_round_ns = MAX(now - window->round_began, 1);
        end_round(window);
    }
    window->period_cost += position - window->done;
    window->done = position;
    window->progressed_at = now;
}

/* Returns true while the window is held at its minimum, to measure a raised base again. */
static bool is_remeasuring_base(const struct write_window *window, mono_ns now)
{
    return window->raised_base_ns != 0 && now - window->sampled_at >= REMEASURE_AFTER_NS &&
           window->rounds >= REMEASURE_AFTER_ROUNDS;
}

/* Takes a sample, if enough time and small rounds have passed. */
static void sample_base(struct write_window *window, mono_ns now)
{
    if (now - window->sampled_at < SAMPLE_NS || window->small_rounds < SAMPLE_ROUNDS) {
        return;
    }
    if (now >= window->backlog_until) {
        window->base_ns = window->fastest_ns;
    }
    /* Raise the base only if small rounds come close to the target latency. Otherwise the window can grow from its
     * minimum without that. */
    bool is_slower = window->fastest_ns > (WINDOW_BASES - 2) * window->base_ns;
    window->raised_base_ns = is_slower ? window->fastest_ns : 0;
    window->fastest_ns = 0;
    window->rounds = 0;
    window->small_rounds = 0;
    window->sampled_at = now;
}

/* Computes `short_limit` from the period's throughput, and starts the next period. */
static void end_period(struct write_window *window, mono_ns now)
{
    double rate = (double)window->period_cost / (double)(now - window->period_began);
    double best_rate = MAX(rate, window->rate_before);
    uint64_t target_ns =
        MAX(WINDOW_BASES * MAX(window->base_ns, window->raised_base_ns), TARGET_MIN_NS);
    uint64_t cost = (uint64_t)(best_rate * (double)target_ns);
    uint64_t largest = window->period_largest != 0 ? window->period_largest : window->largest;
    ASSERT(largest > 0); /* Cost can only complete after it was sent. */
    uint64_t efficient_batch_cost =
        MAX(largest + WINDOW_RESERVE / 4, BATCH_COST_DIVIDEND / largest);
    cost = MAX(cost, OVERLAPPING_BATCHES * MIN(cost, efficient_batch_cost));
    window->short_limit = MIN(MAX(cost, WINDOW_COST_MIN), WINDOW_COST_MAX);
    /* Let the remembered rate fall only if the window was the limit. A period that was limited by the clients or by
     * a measurement does not show the capacity. */
    window->rate_before = window->was_full && !window->was_measuring ? rate : best_rate;
    window->was_measuring = is_remeasuring_base(window, now);
    window->was_full = false;
    window->largest = largest;
    window->period_began = now;
    window->period_cost = 0;
    window->period_largest = 0;
}

void write_window_tick(struct write_window *window, bool has_light_flow, mono_ns now)
{
    window->was_measuring |= is_remeasuring_base(window, now);
    sample_base(window, now);
    if (window->period_cost > 0 && now - window->period_began > window->last_round_ns) {
        end_period(window, now);
    } else if (write_window_in_flight(window) == 0 && window->period_cost == 0) {
        window->period_began = now;
    }
    if (has_light_flow && now < window->backlog_until && !PLANTED(window_never_short)) {
        window->short_until = now + WINDOW_SHORT_NS;
    }
    uint64_t short_limit = is_remeasuring_base(window, now) ? WINDOW_COST_MIN : window->short_limit;
    window->limit = now < window->short_until ? short_limit : 0;
    /* If a full window makes no progress, forget what is in flight (see STALL_MIN_NS). */
    uint64_t stall_ns = MIN(MAX(2 * window->last_round_ns, STALL_MIN_NS), STALL_MAX_NS);
    if (write_window_room(window, false) == 0 && now - window->progressed_at >= stall_ns) {
        window->last_round_ns = now - window->progressed_at;
        window->done = window->sent;
    }
}

void write_window_reset(struct write_window *window)
{
    *window = (struct write_window){
        .cost_max = window->cost_max, .sent = window->sent, .done = window->sent};
}
