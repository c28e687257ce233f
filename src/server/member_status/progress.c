/* Reports whether this member keeps up with its cluster. It times three waits, and starts each again when it ends:
 *
 *   contact  for a message of a leader that hears this member; on the leader, for responses of a quorum
 *   log      until it can apply the entries that the cluster had committed at the start of the wait
 *   apply    until it has applied what the leader had applied then
 *
 * The last two compare with other members, so they end at once if all are equally slow. A wait is judged against
 * the recent ones, so a member that is slow but steady keeps its clients, which may have no other endpoint.
 * Time is counted in ticks: a pause of this process says nothing about its links or its disk.
 *
 * A wait is "delayed" once it has lasted twice its usual length, but at least DELAY_TICKS and at most
 * steady_ticks_max(). It is "overdue" half an election timeout later. The result is evidence for transitions.h:
 *
 *   contact    log and apply   evidence
 *   overdue    -               ELECTION if a quorum has no leader either, otherwise ISOLATION
 *   delayed    -               DELAY
 *   in time    overdue         STALL if this member's WAL is the cause, otherwise LAG
 *   in time    delayed         DELAY
 *   in time    in time         PROGRESS */
#include "server/member_status/member_status_priv.h"

#include "base/planted.h"
#include "codec/proto/raftpb.h"

/* A heartbeat with ordinary jitter arrives before the third tick. */
#define DELAY_TICKS 3
/* A lag that exceeds the usual deadlines is never accepted as steady. */
#define STEADY_MS_MAX 5000
/* A restarted member that is still behind accepts clients after this time, so that it can be examined. */
#define CATCH_UP_MS_MAX 60000

struct wait {
    uint64_t age;      /* in ticks; at least 1 */
    uint64_t usual;    /* the longest recent wait, which decays */
    raft_index target; /* the index that ends the wait; unused for the contact */
    /* No wait has ended in time since the start or a long outage; counts as delayed. */
    bool is_unproven;
};

struct member_progress {
    struct wait contact;
    struct wait log;
    struct wait apply;
    bool has_message; /* of the leader, since the last tick */
    bool is_unheard;  /* The leader's last heartbeat reported that it does not hear this member. */
    /* The leader's indexes, from its last messages; 0: unknown. */
    raft_index leader_commit;
    raft_index leader_applied;
    raft_index removal_at;  /* The entry that proposes this member's removal. */
    uint64_t removal_ticks; /* ticks left for that entry to be applied */
    uint64_t ticks;         /* since the member began to exchange Raft messages */
};

/* ---- waits ----------------------------------------------------------------------------------- */

static uint64_t steady_ticks_max(const struct server *server)
{
    return DELAY_TICKS + STEADY_MS_MAX / server->config->heartbeat_ms;
}

static uint64_t delay_limit(const struct server *server, const struct wait *wait)
{
    uint64_t ticks = MIN(2 * wait->usual, steady_ticks_max(server));
    return ticks > DELAY_TICKS && !PLANTED(slow_is_stalled) ? ticks : DELAY_TICKS;
}

static bool is_delayed(const struct server *server, const struct wait *wait)
{
    return wait->is_unproven || wait->age >= delay_limit(server, wait);
}

static bool is_overdue(const struct server *server, const struct wait *wait)
{
    return wait->age >= delay_limit(server, wait) + server->config->election_ticks / 2;
}

/* Ends the current wait, folds its length into `usual`, and begins the next. */
static void restart_wait(const struct server *server, struct wait *wait, raft_index target)
{
    wait->is_unproven = wait->age > steady_ticks_max(server);
    wait->usual -= wait->usual > 0;
    if (!wait->is_unproven && wait->age > wait->usual) {
        wait->usual = wait->age;
    }
    wait->age = 1;
    wait->target = target;
}

/* Advances a wait until `own` reaches its target, and then restarts it with the target `others`. Between ticks, only
 * a delayed wait ends: service then resumes immediately, and other waits stay aligned with the ticks. */
static void advance_wait(const struct server *server, struct wait *wait, raft_index own,
                         raft_index others, bool is_tick)
{
    wait->target = MIN(wait->target, others);
    if (own < wait->target) {
        wait->age += is_tick;
    } else if (is_tick || is_delayed(server, wait)) {
        restart_wait(server, wait, others);
    }
}

/* Resets the waits for the log and for applying, because this member's view of the cluster's progress is stale. */
static void forget_targets(struct member_progress *state)
{
    state->log = (struct wait){.age = 1, .target = UINT64_MAX, .is_unproven = true};
    state->apply = state->log;
}

/* ---- contact --------------------------------------------------------------------------------- */

/* Returns true, on the leader, if a quorum and member `id` have responded within fewer than `ticks`. */
static bool hears(const struct server *server, raft_id id, uint64_t ticks)
{
    const struct raft *raft = node_raft(server->node);
    size_t voters = 0;
    size_t heard = 0;
    for (size_t i = 0; i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        bool is_heard = peer.id == server->machine->member_id ||
                        /* `freshness` counts down from election_ticks after each response. */
                        peer.freshness + ticks > server->config->election_ticks;
        if (peer.id == id && !is_heard) {
            return false;
        }
        voters += !peer.is_learner;
        heard += !peer.is_learner && is_heard;
    }
    return heard >= quorum_size(voters);
}

/* Advances the wait for contact, like advance_wait() does for the others. A leader has contact if a quorum has
 * responded since the previous tick. */
static void advance_contact_wait(struct server *server, bool is_tick)
{
    struct member_progress *state = server->member_status->progress;
    struct wait *wait = &state->contact;
    bool has_contact =
        server->is_leader ? hears(server, RAFT_NONE, 2) : state->has_message && !state->is_unheard;
    if (!has_contact) {
        wait->age += is_tick;
    } else if (is_tick || is_delayed(server, wait)) {
        /* An outage or an election says nothing about the jitter of the link. */
        wait->age =
            wait->age >= server->config->election_ticks || wait->is_unproven ? 1 : wait->age;
        restart_wait(server, wait, 0);
    }
    state->has_message = state->has_message && !is_tick;
}

bool server_has_contact(const struct server *server)
{
    return !is_delayed(server, &server->member_status->progress->contact);
}

/* ---- the verdict ----------------------------------------------------------------------------- */

static enum evidence evidence_without_contact(struct server *server)
{
    struct member_progress *state = server->member_status->progress;
    if (!is_overdue(server, &state->contact)) {
        return EVIDENCE_DELAY;
    }
    if (electorate_is_leaderless(server)) {
        return EVIDENCE_ELECTION;
    }
    forget_targets(state);
    return EVIDENCE_ISOLATION;
}

static enum evidence evidence_with_contact(struct server *server, bool is_tick)
{
    struct member_progress *state = server->member_status->progress;
    raft_index applied = server->machine->applied;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    if (server->is_leader) {
        state->leader_commit = 0;
        state->leader_applied = 0;
    } else if (state->leader_commit == 0 && state->leader_applied == 0 && !server->has_published) {
        return EVIDENCE_DELAY; /* A heartbeat of upstream etcd does not show how far the cluster is. */
    }
    raft_index commit = raft.hard_state.commit;
    advance_wait(server, &state->log, raft.usable, MAX(commit, state->leader_commit), is_tick);
    advance_wait(server, &state->apply, applied, state->leader_applied, is_tick);
    if (is_overdue(server, &state->log) || is_overdue(server, &state->apply)) {
        /* The entries have arrived, but are not durable yet. */
        bool waits_for_wal = raft.stable != 0 && raft.stable < state->log.target &&
                             raft.last_index >= state->log.target;
        return waits_for_wal || node_stalled_ns(server->node) > 0 ? EVIDENCE_STALL : EVIDENCE_LAG;
    }
    bool may_be_removed = state->removal_ticks > 0 && applied < state->removal_at;
    return is_delayed(server, &state->log) || is_delayed(server, &state->apply) || may_be_removed
               ? EVIDENCE_DELAY
               : EVIDENCE_PROGRESS;
}

/* Returns true if this member always counts as keeping up: failover is off, it is not an active member, or no other
 * voter exists. */
static bool is_exempt(const struct server *server)
{
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    return !server->config->client_failover || !member_status_may(server, MAY_CAMPAIGN) ||
           voters->count == 0 ||
           (voters->count == 1 && voters->ids[0] == server->machine->member_id);
}

static void report_progress(struct server *server, bool is_tick)
{
    advance_contact_wait(server, is_tick);
    if (is_exempt(server)) {
        (void)member_status_report(server, EVIDENCE_PROGRESS, NULL);
    } else if (server_has_contact(server)) {
        (void)member_status_report(server, evidence_with_contact(server, is_tick), NULL);
    } else {
        (void)member_status_report(server, evidence_without_contact(server), NULL);
    }
}

bool progress_is_catching_up(const struct server *server)
{
    const struct member_progress *state = server->member_status->progress;
    return !is_exempt(server) && (state->log.is_unproven || state->apply.is_unproven) &&
           !is_overdue(server, &state->contact) && !server_is_fenced(server) &&
           state->ticks < CATCH_UP_MS_MAX / server->config->heartbeat_ms;
}

/* ---- messages -------------------------------------------------------------------------------- */

/* Delays new writes for up to an election timeout if `entry` proposes this member's removal, because the member
 * would never learn the outcome of a write that follows it in the log. */
static void look_for_removal(struct server *server, const struct raft_entry *entry)
{
    struct raftpb_conf_change change;
    if (entry->type == RAFT_ENTRY_CONF_CHANGE && !is_exempt(server) &&
        raftpb_conf_change_decode(raft_payload_slice(entry->payload), &change) == ERR_OK &&
        change.type == RAFTPB_REMOVE_NODE && change.node_id == server->machine->member_id) {
        server->member_status->progress->removal_at = entry->index;
        server->member_status->progress->removal_ticks = server->config->election_ticks;
        (void)member_status_report(server, EVIDENCE_DELAY, NULL);
    }
}

void progress_read(struct server *server, const struct raft_message *message,
                   const struct peer_extensions *extensions)
{
    struct member_progress *state = server->member_status->progress;
    if ((message->type != RAFT_MSG_APP && message->type != RAFT_MSG_HEARTBEAT) ||
        message->term < raft_current_term(node_raft(server->node))) {
        return;
    }
    state->has_message = true;
    if (message->type == RAFT_MSG_APP) {
        state->is_unheard = state->is_unheard && message->from == server->leader;
        state->leader_commit = message->commit;
        for (size_t i = 0; i < message->entry_count; i++) {
            look_for_removal(server, &message->entries[i]);
        }
        return;
    }
    state->leader_applied = extensions->notice.sample_index;
    state->is_unheard = (extensions->notice.flags & NOTICE_UNHEARD) != 0;
    if (state->is_unheard && state->contact.age < DELAY_TICKS) {
        state->contact.age = DELAY_TICKS; /* The leader has waited that long. */
        report_progress(server, false);
    }
}

/* On the leader, flags a heartbeat if its receiver or the quorum has not responded for DELAY_TICKS. */
void progress_write(struct server *server, const struct raft_message *message,
                    struct peer_extensions *extensions)
{
    uint64_t delay_ns = DELAY_TICKS * server->config->heartbeat_ms * NS_PER_MS;
    if (extensions->notice.flags != 0 &&
        loop_now(server->loop) - server->leader_since >= delay_ns &&
        !hears(server, message->to, DELAY_TICKS)) {
        extensions->notice.flags |= NOTICE_UNHEARD;
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void progress_turn(struct server *server)
{
    if (server->member_status->state.service != SERVICE_NORMAL) {
        report_progress(server, false);
    }
}

static void progress_tick(struct server *server)
{
    struct member_progress *state = server->member_status->progress;
    if (!member_status_may(server, MAY_VOTE)) {
        return;
    }
    state->ticks++;
    state->removal_ticks -= state->removal_ticks > 0;
    report_progress(server, true);
}

static void progress_load(struct server *server)
{
    struct member_progress *state = BACKGROUND_NEW(server, struct member_progress);
    state->contact = (struct wait){.age = 1, .is_unproven = true};
    forget_targets(state);
    server->member_status->progress = state;
}

const struct background_task progress_task = {
    .load = progress_load, .turn = progress_turn, .tick = progress_tick};
