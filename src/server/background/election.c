/* Elections that need not wait for a whole election timeout. A single member campaigns immediately.
 * A member among others shortens the timeout:
 *
 *   after its start      once it is connected to the others, it skips all but two ticks, which are left
 *                        for the heartbeat of a leader (--initial-election-tick-advance)
 *   after a dead leader  when the connections to the leader have broken, as those of a process that has
 *                        exited do, and stay down for a grace period. If the others still hear the
 *                        leader they refuse the pre-vote, which changes nothing: so only with --pre-vote
 *
 * Compatibility: etcd does the first. */
#include "server/background/duties.h"

#include "base/planted.h"
#include "server/background/replicas.h"

struct elections {
    bool has_campaigned; /* as the only voter, at start */
    bool is_past_first;  /* the first election is not hastened any more */
    mono_ns started_at;  /* the first tick among others */
    raft_term down_term; /* of the leader that `down_ticks` is about */
    uint64_t down_ticks; /* consecutive ticks at which it was unreachable */
};

#define FIRST_NS (5 * NS_PER_SEC)
#define TICKS_LEFT 2
/* Part of the election timeout for which the leader may be unreachable, as while a proxy restarts:
 * half of it, plus the time to redial. */
#define GRACE_PERCENT 60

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
    struct elections *elections = server->duties->elections;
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
    struct elections *elections = server->duties->elections;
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
    if (PLANTED(hasty_election) && elections->down_ticks == 1) {
        node_advance(server->node, ticks_to_skip(server));
    }
    if (elections->down_ticks == grace) {
        node_advance(server->node, (uint32_t)(ticks - grace));
    }
}

static void tick(struct server *server)
{
    if (machine_is_alone(server->machine) || server->is_leader || server__runs_as_replica(server)) {
        return;
    }
    if (!server->duties->elections->is_past_first &&
        server->config->initial_election_tick_advance) {
        hasten_first(server);
    }
    if (server->config->pre_vote) {
        hasten_without_leader(server);
    }
}

/* The only voter need not wait for an election timeout: nobody else could win. It may campaign once
 * it has applied what it knows to be committed, its own membership included. */
static void turn(struct server *server)
{
    const struct machine *machine = server->machine;
    const struct raft_id_set *voters = &machine->conf_state.voters;
    struct raft_status raft;
    if (server->duties->elections->has_campaigned) {
        return;
    }
    raft_status(node_raft(server->node), &raft);
    if (voters->count == 1 && voters->ids[0] == machine->member_id &&
        machine->applied == raft.hard_state.commit) {
        server->duties->elections->has_campaigned = true;
        raft_campaign(node_raft(server->node));
        server__kick(server);
    }
}

static void load(struct server *server)
{
    server->duties->elections = NEW(struct elections);
}

static void free_elections(struct server *server)
{
    mem_free(server->duties->elections);
    server->duties->elections = NULL;
}

const struct duty election_duty = {
    .load = load, .turn = turn, .tick = tick, .free = free_elections};
