/* Elections that need not wait for a whole election timeout. A single member campaigns immediately.
 * A member among others shortens the timeout:
 *
 *   after its start      once it is connected to the others, it skips all but two ticks, which are left
 *                        for the heartbeat of a leader (--initial-election-tick-advance)
 *   after a lost leader  when all its streams with the leader have closed and dialing again has failed, as after the
 *                        exit of a process. The voters then poll each other in a fixed order (raft_poll()), which
 *                        changes nothing unless a quorum has lost the leader too
 *   after a grace period if the leader stays unreachable, but may rely on the election timeout, as upstream etcd
 *                        does, or if dialing it hangs
 *
 * The last two need --pre-vote. Nothing that a leader does may assume that it has no successor yet.
 *
 * Compatibility: etcd does the first. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "server/background/members/members.h"

struct elections {
    bool has_campaigned; /* as the only voter, at start */
    bool is_past_first;  /* The first election is no longer accelerated. */
    mono_ns started_at;  /* the first tick in a cluster of several members */
    raft_term down_term; /* the term that `down_ticks` refers to */
    uint64_t down_ticks; /* consecutive ticks at which the leader was unreachable */
    struct server *server;
    raft_term
        /* the term whose leader had a stream to this member, and allows early elections */
        streamed_term;
    raft_term lost_term; /* the term whose leader is considered lost, or 0 */
    raft_term
        /* the term whose leader sent a message while considered lost, which is possible without streams */
        heard_term;
    struct timer poll;
    bool is_last_resort; /* This member has priority 0, and reaches a voter with a higher one. */
    uint64_t round_ns;   /* the interval between this member's polls */
    mono_ns calm_until;  /* No leader counts as lost before then. */
};

#define FIRST_NS (5 * NS_PER_SEC)
#define TICKS_LEFT 2
/* Part of the election timeout for which the leader may be unreachable, as while a proxy restarts:
 * half of it, plus the time to redial. */
#define GRACE_PERCENT 60
/* The first voter waits this long before it polls, so that the others have noticed the loss too. */
#define FIRST_POLL_NS (3 * NS_PER_MS)
/* Each further voter polls after two round trips plus this time, in which its predecessor can request its vote. */
#define STEP_NS (15 * NS_PER_MS)

static uint32_t ticks_to_skip(const struct server *server)
{
    return (uint32_t)server->config->election_ticks - TICKS_LEFT;
}

static void log_first(const struct server *server, size_t active)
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

static void hasten_first(struct server *server)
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
        log_first(server, active);
        node_advance(server->node, ticks_to_skip(server));
    }
    elections->is_past_first =
        active > 1 || loop_now(server->loop) - elections->started_at > FIRST_NS;
}

/* After the grace period the rest of the election timeout is skipped. Its random part is left as
 * it is: a shorter one would mean more split votes where the round trip is long. */
static void hasten_without_leader(struct server *server)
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
    uint64_t step_ns = STEP_NS + 2 * round_trip_ns;
    rank += priority_can_lead(server) ? 0 : count;
    elections->round_ns = count * step_ns;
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
    if (elections->round_ns < server__election_ns(server)) {
        timer_start(server->loop, timer, loop_now(server->loop) + elections->round_ns);
        elections->round_ns += elections->round_ns / 2;
    }
}

/* One closed stream proves nothing, and neither does a failed dial while the leader's own connections work. */
static bool is_leader_lost(struct elections *elections, raft_term term)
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

/* A proxy that keeps resetting connections causes at most one early election per election timeout. */
static void follow_leader_loss(struct elections *elections)
{
    struct server *server = elections->server;
    struct raft *raft = node_raft(server->node);
    raft_term term = raft_current_term(raft);
    if (elections->lost_term == term && !raft_is_leader_lost(raft)) {
        elections->heard_term = term;
    }
    bool is_lost = is_leader_lost(elections, term) &&
                   (elections->heard_term != term || raft_leaderless_ticks(raft) >= TICKS_LEFT);
    if (elections->lost_term != 0 && (!is_lost || elections->lost_term != term)) {
        if (elections->lost_term != term) {
            elections->calm_until = loop_now(server->loop) + server__election_ns(server);
        }
        elections->lost_term = 0;
        raft_set_leader_lost(raft, false);
        timer_stop(server->loop, &elections->poll);
    }
    if (elections->lost_term == 0 && is_lost && loop_now(server->loop) >= elections->calm_until) {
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
    if (!server->tasks->elections->is_past_first && server->config->initial_election_tick_advance) {
        hasten_first(server);
    }
    if (server->config->pre_vote) {
        hasten_without_leader(server);
    }
}

/* Campaigns immediately if this member is the only voter, since no other could win. It must first have applied all
 * entries that it knows to be committed, including membership changes. */
static void turn(struct server *server)
{
    const struct machine *machine = server->machine;
    const struct raft_id_set *voters = &machine->conf_state.voters;
    struct raft_status raft;
    follow_leader_loss(server->tasks->elections);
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
