/* Starts elections without waiting for a whole election timeout. The only voter of a cluster campaigns immediately.
 * Otherwise there are three cases:
 *
 *   1. After the start, once it is connected to the others, a member skips all ticks but two, which are left for a
 *      leader's heartbeat (--initial-election-tick-advance).
 *   2. The leader is "lost": all streams with it have closed and dialing again has failed, as after the exit of its
 *      process. The voters then "poll" in a fixed order: each requests pre-votes (raft_poll()), which changes nothing
 *      unless a quorum has lost the leader too.
 *   3. The leader stays unreachable without being lost, because dialing hangs or it may rely on the election timeout, as
 *      upstream etcd does. After a grace period, the member skips the rest of the timeout.
 *
 * Cases 2 and 3 need --pre-vote. A leader must therefore never assume that it has no successor for an election timeout.
 *
 * Compatibility: upstream etcd has only case 1. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "server/background/members/members.h"

struct elections {
    bool has_campaigned;          /* as the only voter, at start */
    bool is_startup_advance_done; /* Case 1 has happened or timed out. */
    mono_ns started_at;           /* the first tick in a cluster of several members */
    raft_term down_term;          /* the term that `down_ticks` refers to */
    uint64_t down_ticks;          /* consecutive ticks at which the leader was unreachable */
    struct server *server;
    /* Only the leader of this term can be lost: it has had a stream with this member, and allows early elections. */
    raft_term streamed_term;
    raft_term lost_term; /* the term whose leader is considered lost, or 0 */
    /* The leader of this term sent a message while it was considered lost, which is possible without streams. */
    raft_term heard_term;
    struct timer poll;
    bool is_last_resort; /* This member has priority 0, and reaches a voter with a higher one. */
    uint64_t poll_interval_ns; /* the interval between this member's polls */
    mono_ns no_polls_until;    /* No leader counts as lost before then. */
};

/* Case 1 is possible for this long, and leaves this many ticks. */
#define STARTUP_WINDOW_NS (5 * NS_PER_SEC)
#define TICKS_LEFT 2
/* Part of the election timeout for which the leader may be unreachable, as while a proxy restarts:
 * half of it, plus the time to redial. */
#define GRACE_PERCENT 60
/* The first voter waits this long before it polls, so that the others have noticed the loss too. */
#define FIRST_POLL_NS (3 * NS_PER_MS)
/* Each further voter polls after two round trips plus this time, in which its predecessor can request its vote. */
#define POLL_STAGGER_NS (15 * NS_PER_MS)

static uint32_t ticks_to_skip(const struct server *server)
{
    return (uint32_t)server->config->election_ticks - TICKS_LEFT;
}

static void log_startup_advance(const struct server *server, size_t active)
{
    uint32_t ticks = ticks_to_skip(server);
    uint64_t ns = ticks * server->config->heartbeat_ms * NS_PER_MS;
    LOG_INFO(&server->log, "initialized peer connections; fast-forwarding election ticks",
             log_hex("local-member-id", server->machine->member_id),
             log_u64("forward-ticks", ticks), log_duration("forward-duration", (int64_t)ns),
             log_u64("election-ticks", server->config->election_ticks),
             log_duration("election-timeout", (int64_t)server__election_ns(server)),
             log_u64("active-remote-members", active));
}

/* Case 1. Like upstream, it needs connections to at least two other members. */
static void advance_ticks_at_startup(struct server *server)
{
    struct elections *elections = server->tasks->elections;
    size_t active = 0;
    if (elections->started_at == 0) {
        elections->started_at = loop_now(server->loop);
    }
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[i];
        active += server__reaches(server, id) && !server__is_replica(server, id);
    }
    if (active > 1) {
        log_startup_advance(server, active);
        node_advance(server->node, ticks_to_skip(server));
    }
    elections->is_startup_advance_done =
        active > 1 || loop_now(server->loop) - elections->started_at > STARTUP_WINDOW_NS;
}

/* Case 3. The random part of the election timeout is not skipped: a shorter one would mean more split votes where
 * the round trip is long. */
static void advance_ticks_after_grace(struct server *server)
{
    struct elections *elections = server->tasks->elections;
    raft_term term = raft_current_term(node_raft(server->node));
    if (server->leader == RAFT_NONE || server__reaches(server, server->leader) ||
        elections->down_term != term) {
        elections->down_term = term;
        elections->down_ticks = 0;
        return;
    }
    uint64_t ticks = server->config->election_ticks;
    uint64_t grace = ticks * GRACE_PERCENT / 100 + 1; /* the first tick may come immediately */
    elections->down_ticks++;
    if (elections->down_ticks == grace) {
        node_advance(server->node, (uint32_t)(ticks - grace));
    }
}

/* ---- a lost leader ---------------------------------------------------------------------------- */

/* Returns true if `a` polls before `b`: by higher priority, then by lower ID. */
static bool precedes(const struct server *server, member_id a, member_id b)
{
    uint64_t priority = priority_in_effect(server, a);
    return priority != priority_in_effect(server, b) ? priority > priority_in_effect(server, b)
                                                     : a < b;
}

/* Schedules this member's first poll by its rank among the voters that it reaches. If it is unfit to lead, it polls
 * after all of them, because the others cannot know that. */
static void schedule_first_poll(struct elections *elections)
{
    struct server *server = elections->server;
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    member_id self = server->machine->member_id;
    uint64_t round_trip_ns = 0;
    uint64_t count = 1;
    uint64_t rank = 0;
    elections->is_last_resort = false;
    for (size_t i = 0; i < voters->count; i++) {
        member_id id = voters->ids[i];
        if (id != self && id != server->leader && server__reaches(server, id)) {
            uint64_t ns = peers_streams(server->peers, id).round_trip_ns;
            round_trip_ns = MAX(ns, round_trip_ns);
            rank += precedes(server, id, self);
            count++;
            elections->is_last_resort |=
                priority_in_effect(server, self) == 0 && priority_in_effect(server, id) > 0;
        }
    }
    uint64_t step_ns = POLL_STAGGER_NS + 2 * round_trip_ns;
    rank += priority_can_lead(server) ? 0 : count;
    elections->poll_interval_ns = count * step_ns;
    timer_start(server->loop, &elections->poll,
                loop_now(server->loop) + FIRST_POLL_NS + rank * step_ns);
}

/* Polls at growing intervals, because a leader that only this member has lost may stay in office indefinitely. */
static void election_on_poll(struct timer *timer)
{
    struct elections *elections = CONTAINER_OF(timer, struct elections, poll);
    struct server *server = elections->server;
    raft_poll(node_raft(server->node), elections->is_last_resort);
    server__kick(server);
    if (elections->poll_interval_ns < server__election_ns(server)) {
        timer_start(server->loop, timer, loop_now(server->loop) + elections->poll_interval_ns);
        elections->poll_interval_ns += elections->poll_interval_ns / 2;
    }
}

/* Updates `streamed_term` and `heard_term`, and returns true if all streams with the leader are closed and dialing
 * it fails. One closed stream proves nothing, and neither does a failed dial while the leader's own connections
 * work. */
static bool detect_leader_loss(struct elections *elections, raft_term term)
{
    const struct server *server = elections->server;
    if (server->leader == RAFT_NONE || server->is_leader || !server->config->pre_vote ||
        raft_leader(node_raft(server->node)) != server->leader) {
        return false;
    }
    struct peer_streams streams = peers_streams(server->peers, server->leader);
    if (streams.is_dialed) {
        elections->heard_term = 0;
        elections->streamed_term = streams.protocol >= PEER_PROTOCOL_EARLY_ELECTION ? term : 0;
    }
    return elections->streamed_term == term && streams.are_all_closed &&
           (streams.cannot_dial || PLANTED(hasty_election));
}

/* Case 2: starts polling when the leader becomes lost, and stops when it is back or the term has changed. */
static void update_polling(struct elections *elections)
{
    struct server *server = elections->server;
    struct raft *raft = node_raft(server->node);
    raft_term term = raft_current_term(raft);
    /* Raft clears its flag when it hears the leader. Such a leader counts as lost again only after TICKS_LEFT ticks
     * of silence. */
    if (elections->lost_term == term && !raft_is_leader_lost(raft)) {
        elections->heard_term = term;
    }
    bool is_lost = detect_leader_loss(elections, term) &&
                   (elections->heard_term != term || raft_leaderless_ticks(raft) >= TICKS_LEFT);
    if (elections->lost_term != 0 && (!is_lost || elections->lost_term != term)) {
        /* Allow one early election per election timeout, in case a proxy keeps resetting connections. */
        if (elections->lost_term != term) {
            elections->no_polls_until = loop_now(server->loop) + server__election_ns(server);
        }
        elections->lost_term = 0;
        raft_set_leader_lost(raft, false);
        timer_stop(server->loop, &elections->poll);
    }
    if (elections->lost_term == 0 && is_lost &&
        loop_now(server->loop) >= elections->no_polls_until) {
        elections->lost_term = term;
        raft_set_leader_lost(raft, true);
        schedule_first_poll(elections);
    }
}

/* ---- the task --------------------------------------------------------------------------------- */

static void tick(struct server *server)
{
    if (machine_is_alone(server->machine) || server->is_leader || server__runs_as_replica(server)) {
        return;
    }
    if (!server->tasks->elections->is_startup_advance_done &&
        server->config->initial_election_tick_advance) {
        advance_ticks_at_startup(server);
    }
    if (server->config->pre_vote) {
        advance_ticks_after_grace(server);
    }
}

/* Campaigns immediately if this member is the only voter, since no other could win. It must first have applied all
 * entries that it knows to be committed, including membership changes. */
static void turn(struct server *server)
{
    const struct machine *machine = server->machine;
    const struct raft_id_set *voters = &machine->conf_state.voters;
    struct raft_status raft;
    update_polling(server->tasks->elections);
    if (server->tasks->elections->has_campaigned) {
        return;
    }
    raft_status(node_raft(server->node), &raft);
    if (voters->count == 1 && voters->ids[0] == machine->member_id &&
        machine->applied == raft.hard_state.commit) {
        server->tasks->elections->has_campaigned = true;
        raft_campaign(node_raft(server->node));
        server__kick(server);
    }
}

static void load(struct server *server)
{
    server->tasks->elections = BACKGROUND_NEW(server, struct elections);
    server->tasks->elections->server = server;
    timer_init(&server->tasks->elections->poll, election_on_poll);
}

static void election_close(struct server *server)
{
    if (server->tasks->elections != NULL) {
        timer_stop(server->loop, &server->tasks->elections->poll);
    }
}

const struct background_task election_task = {
    .load = load, .turn = turn, .tick = tick, .close = election_close};
