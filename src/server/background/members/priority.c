/* --leader-priority: moves leadership to the healthy voter with the highest priority.
 *
 * Members announce their priorities when they connect (peer/peers.h). The leader rates each voter in every tick
 * (enum fitness), and hands over to the best one that has been fit for its waiting time. A manual MoveLeader starts a
 * "hold", which suspends such transfers for --move-leader-hold. Members send each other their health and the newest
 * hold (peer/extensions.h).
 *
 * Leadership does not flap, because:
 *
 *   1. A transfer goes only to a strictly higher priority.
 *   2. The waiting time restarts whenever the voter is unfit, and includes at least one write, so a slow
 *      disk shows in an idle cluster too.
 *   3. The waiting time doubles with each "strike": a transfer that failed, or leadership that was soon lost
 *      to a lower priority. Every member counts strikes, since any may lead next. The longest waiting time
 *      exceeds the time in office that clears them, so a crash loop ends up with no transfers.
 *   4. Nothing moves while a voter does not support priorities: it would not pass a hold on, and nobody
 *      would hand leadership back to it. */

#include "base/planted.h"
#include "server/background/members/members.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "server/background/tasks.h"

/* These times are in election timeouts, which operators scale with their network and disks. */
#define WAIT_TIMEOUTS 10          /* the waiting time without strikes */
#define WAIT_TIMEOUTS_AT_ZERO 1   /* applies when the leader has priority 0 */
#define STABLE_TIMEOUTS 600       /* a tenure of this length clears the strikes */
#define ATTEMPT_TIMEOUTS 3        /* a transfer that has not succeeded by then has failed */
#define CAMPAIGN_DELAY_TIMEOUTS 2 /* a member with priority 0 campaigns this much later */
#define STRIKES_MAX 6
static_assert(WAIT_TIMEOUTS << STRIKES_MAX > STABLE_TIMEOUTS, "a crash loop must stop transfers");

/* The reason why leadership does not move is logged at this interval. */
#define LOG_INTERVAL_NS (60 * NS_PER_SEC)

/* The serial numbers of holds start from the term times this, so they also grow after restarts. */
#define HOLDS_PER_TERM 256
static_assert(CONFIG_MOVE_LEADER_HOLD_MAX_S <= PEER_HOLD_SECONDS_MAX, "a hold must fit its field");

/* The values are in ascending order of fitness. */
enum fitness {
    FITNESS_SILENT,
    FITNESS_UNHEALTHY,
    FITNESS_LAGGING,
    FITNESS_ISOLATED,
    FITNESS_PARTIAL, /* reaches a quorum, but not all voters that the leader reaches */
    FITNESS_FULL,
};

static const char *const fitness_reasons[] = {
    [FITNESS_SILENT] = "the member does not respond",
    [FITNESS_UNHEALTHY] = "the member is starting, stopping, or has a storage problem",
    [FITNESS_LAGGING] = "the member's Raft log lags by more than half an election timeout",
    [FITNESS_ISOLATED] = "the member cannot reach a quorum",
    [FITNESS_PARTIAL] = "the member cannot reach all voters that the leader reaches",
    [FITNESS_FULL] = "the member has not been healthy for long enough",
};

/* Measures for how long one index has trailed another. */
struct lag {
    raft_index goal; /* the leading index at `since` */
    mono_ns since;
};

struct voter {
    member_id id; /* 0: the slot is free */
    unsigned strikes;
    /* Only the leader maintains the remaining fields. */
    struct peer_health health;
    mono_ns health_at; /* 0: no report has arrived in this tenure */
    struct lag lag;
    enum fitness fitness;
    mono_ns fit_since;     /* since when it has been fit to succeed this leader, or 0 */
    raft_index fit_commit; /* the commit index at `fit_since` */
};

struct priorities {
    struct voter voters[RAFT_MEMBERS_MAX];
    bool is_active;            /* the voters' priorities differ, and all support them */
    member_id unsupported_by;  /* a voter that disables priorities although they differ, or 0 */
    struct peer_health health; /* this member's, as of the last tick */
    struct lag apply_lag;

    member_id last_leader;
    mono_ns last_leader_since;
    member_id transferee; /* the target of the transfer in progress, or 0 */
    mono_ns transfer_began;
    mono_ns next_log_at;

    uint64_t hold_serial; /* 0: there has been no hold */
    mono_ns hold_until;
    bool is_hold_at_zero; /* The operator has moved leadership to a member with priority 0. */

    struct metric *succeeded;
    struct metric *failed;
    struct metric *hold_seconds;
    struct metric *disabled;
    struct metric *outranked;
};

/* ---- voters ---------------------------------------------------------------------------------- */

static const struct raft_id_set *voter_ids(const struct server *server)
{
    return &server->machine->conf_state.voters;
}

/* Returns NULL unless `id` is a voter. A slot is reused once its member is no voter any more. */
static struct voter *voter_of(const struct server *server, member_id id)
{
    struct voter *voters = server->tasks->priorities->voters;
    if (!raft_id_set_has(voter_ids(server), id)) {
        return NULL;
    }
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        if (voters[i].id == id) {
            return &voters[i];
        }
    }
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        if (!raft_id_set_has(voter_ids(server), voters[i].id)) {
            voters[i] = (struct voter){.id = id};
            return &voters[i];
        }
    }
    UNREACHABLE();
}

static bool supports_priorities(const struct server *server, member_id id)
{
    return peers_release(server->peers, id).has_priority;
}

/* A member that has not announced a priority has the default one. */
static uint64_t priority_of(const struct server *server, member_id id)
{
    struct peer_release release = peers_release(server->peers, id);
    if (id == server->machine->member_id) {
        return server->config->leader_priority;
    }
    if (!release.has_priority) {
        return CONFIG_LEADER_PRIORITY_DEFAULT;
    }
    return MIN(release.leader_priority, CONFIG_LEADER_PRIORITY_MAX);
}

/* Updates `is_active` and `unsupported_by` from the voters' releases and priorities, and logs a change. */
static void update_is_active(struct server *server)
{
    struct priorities *state = server->tasks->priorities;
    const struct raft_id_set *ids = voter_ids(server);
    member_id unsupported_by = 0;
    bool differ = false;
    for (size_t i = 0; i < ids->count; i++) {
        differ |= priority_of(server, ids->ids[i]) != priority_of(server, ids->ids[0]);
        if (peers_release(server->peers, ids->ids[i]).family == PEER_UPSTREAM) {
            unsupported_by = ids->ids[i];
        }
    }
    unsupported_by = differ ? unsupported_by : 0;
    if (unsupported_by != 0 && state->unsupported_by == 0) {
        LOG_WARN(&server->log,
                 "ignoring --leader-priority, because a voting member runs a version that does not "
                 "support it",
                 log_hex("member-id", unsupported_by),
                 log_str("remedy", "upgrade that member, or remove the flag from all members"));
    } else if (unsupported_by == 0 && state->unsupported_by != 0 && differ) {
        LOG_INFO(&server->log, "--leader-priority is now in effect: every voting member runs a "
                               "version that supports it");
    }
    state->unsupported_by = unsupported_by;
    state->is_active = differ && unsupported_by == 0;
}

uint64_t priority_in_effect(const struct server *server, member_id id)
{
    return server->tasks->priorities->is_active ? priority_of(server, id)
                                                : CONFIG_LEADER_PRIORITY_DEFAULT;
}

bool priority_can_lead(const struct server *server)
{
    return server->tasks->priorities->health.can_lead;
}

/* ---- health ---------------------------------------------------------------------------------- */

/* Returns the time for which `index` has been below an earlier value of `leading`. */
static mono_ns lag_update(struct lag *lag, raft_index index, raft_index leading, mono_ns now)
{
    if (index >= lag->goal) {
        *lag = (struct lag){.goal = leading, .since = now};
    }
    return now - lag->since;
}

static struct peer_health measure_health(struct server *server)
{
    const struct raft_id_set *ids = voter_ids(server);
    mono_ns apply_lag = lag_update(&server->tasks->priorities->apply_lag, server->machine->applied,
                                   server_commit_index(server), loop_now(server->loop));
    bool can_lead = server->has_published && !server->is_stopping &&
                    !server__is_handing_over(server) && member_status_may(server, MAY_LEAD) &&
                    !server__is_replacing(server) && !server_space_is_low(server) &&
                    server_log_hangs_ns(server) == 0 && apply_lag <= server__election_ns(server);
    struct peer_health health = {.can_lead = can_lead};
    for (size_t i = 0; i < ids->count; i++) {
        if (ids->ids[i] != server->machine->member_id && !server__reaches(server, ids->ids[i])) {
            /* One bit per voter, by position; the field has 63 bits on the wire. */
            health.unreached |= UINT64_C(1) << (i % 63);
        }
    }
    return health;
}

/* Rates a voter as a successor, from its last health report and from `match`, the end of its log. */
static enum fitness rate_voter(struct server *server, struct voter *voter, raft_index match)
{
    mono_ns now = loop_now(server->loop);
    mono_ns limit = server__election_ns(server) / 2;
    mono_ns lag = lag_update(&voter->lag, match, server_commit_index(server), now);
    uint64_t unreached = PLANTED(priority_ignores_links) ? 0 : voter->health.unreached;
    size_t count = voter_ids(server)->count;
    if (voter->health_at == 0 || now - voter->health_at > limit ||
        !server__reaches(server, voter->id)) {
        return FITNESS_SILENT;
    }
    if (!voter->health.can_lead) {
        return FITNESS_UNHEALTHY;
    }
    if (lag > limit) {
        return FITNESS_LAGGING;
    }
    if (2 * (size_t)__builtin_popcountll(unreached) >= count) {
        return FITNESS_ISOLATED;
    }
    /* Partial if it misses a voter that the leader reaches. */
    return (unreached & ~server->tasks->priorities->health.unreached) != 0 ? FITNESS_PARTIAL
                                                                           : FITNESS_FULL;
}

/* ---- holds ----------------------------------------------------------------------------------- */

static uint64_t hold_left_s(const struct server *server)
{
    mono_ns now = loop_now(server->loop);
    mono_ns until = server->tasks->priorities->hold_until;
    return until > now ? (until - now + NS_PER_SEC - 1) / NS_PER_SEC : 0;
}

/* Returns true while a hold suspends transfers. It protects a leader with priority 0 only if the operator has chosen
 * such a member. */
static bool is_held(const struct server *server)
{
    return hold_left_s(server) > 0 &&
           (server->config->leader_priority > 0 || server->tasks->priorities->is_hold_at_zero);
}

void priority_hold(struct server *server, member_id target)
{
    struct priorities *state = server->tasks->priorities;
    uint64_t first = raft_current_term(node_raft(server->node)) * HOLDS_PER_TERM;
    state->hold_serial = state->hold_serial < first ? first : state->hold_serial + 1;
    state->hold_until = loop_now(server->loop) + (mono_ns)server->config->move_leader_hold_ns;
    state->is_hold_at_zero = priority_of(server, target) == 0;
    state->transferee = 0;
    if (state->is_active) {
        LOG_INFO(&server->log,
                 "leadership is being moved manually; --leader-priority will not move it back "
                 "until --move-leader-hold has passed",
                 log_hex("transferee-member-id", target),
                 log_duration("hold", server->config->move_leader_hold_ns));
    }
}

/* ---- messages -------------------------------------------------------------------------------- */

void priority_write(const struct server *server, raft_id to, struct peer_extensions *extensions)
{
    const struct priorities *state = server->tasks->priorities;
    if (!supports_priorities(server, to)) {
        return;
    }
    if (!PLANTED(hold_not_shared)) {
        extensions->hold = (struct peer_hold){.serial = state->hold_serial,
                                              .seconds = hold_left_s(server),
                                              .is_at_zero = state->is_hold_at_zero};
    }
    extensions->health = state->health;
}

void priority_read(struct server *server, const struct raft_message *message,
                   const struct peer_extensions *extensions)
{
    struct priorities *state = server->tasks->priorities;
    mono_ns now = loop_now(server->loop);
    /* Each hold is adopted once. Otherwise every round trip would extend it. */
    if (extensions->hold.serial > state->hold_serial) {
        state->hold_serial = extensions->hold.serial;
        state->hold_until = now + extensions->hold.seconds * NS_PER_SEC;
        state->is_hold_at_zero = extensions->hold.is_at_zero;
    }
    bool has_health = state->is_active && message->type == RAFT_MSG_HEARTBEAT_RESP;
    struct voter *voter = has_health ? voter_of(server, message->from) : NULL;
    if (voter != NULL) {
        voter->health = extensions->health;
        voter->health_at = now;
    }
}

/* ---- strikes --------------------------------------------------------------------------------- */

static mono_ns waiting_ns(const struct server *server, const struct voter *voter)
{
    mono_ns timeouts = server->config->leader_priority == 0 ? WAIT_TIMEOUTS_AT_ZERO : WAIT_TIMEOUTS;
    return timeouts * server__election_ns(server) << voter->strikes;
}

static void add_strike(const struct server *server, member_id id)
{
    struct voter *voter = voter_of(server, id);
    if (voter != NULL) {
        voter->fit_since = 0;
        voter->strikes += voter->strikes < STRIKES_MAX && !PLANTED(priority_no_backoff);
    }
}

static bool has_leader_lasted(const struct server *server)
{
    return loop_now(server->loop) - server->tasks->priorities->last_leader_since >=
           STABLE_TIMEOUTS * server__election_ns(server);
}

/* Resets the ratings, counts a successful transfer, and gives the previous leader a strike if it has soon lost to a
 * lower priority. */
static void leader_changed(struct server *server)
{
    struct priorities *state = server->tasks->priorities;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct voter *voter = &state->voters[i];
        *voter = (struct voter){.id = voter->id, .strikes = voter->strikes};
    }
    if (server->leader == RAFT_NONE || server->leader == state->last_leader) {
        return;
    }
    if (state->transferee == server->leader) {
        state->transferee = 0;
        metric_add(state->succeeded, 1);
    }
    if (!has_leader_lasted(server) && hold_left_s(server) == 0 &&
        priority_of(server, state->last_leader) > priority_of(server, server->leader)) {
        add_strike(server, state->last_leader);
    }
    state->last_leader = server->leader;
    state->last_leader_since = loop_now(server->loop);
    state->next_log_at =
        state->last_leader_since + (WAIT_TIMEOUTS + 2) * server__election_ns(server);
}

/* Clears the strikes of a long-standing leader, and gives one to the target of a transfer that has timed out. */
static void update_strikes(struct server *server)
{
    struct priorities *state = server->tasks->priorities;
    mono_ns timeout_ns = ATTEMPT_TIMEOUTS * server__election_ns(server);
    struct voter *leader = has_leader_lasted(server) ? voter_of(server, server->leader) : NULL;
    if (leader != NULL) {
        leader->strikes = 0;
    }
    if (state->transferee != 0 && loop_now(server->loop) - state->transfer_began >= timeout_ns) {
        LOG_WARN(&server->log, "failed to transfer leadership to a member with a higher priority",
                 log_hex("transferee-member-id", state->transferee));
        metric_add(state->failed, 1);
        add_strike(server, state->transferee);
        state->transferee = 0;
    }
}

/* ---- the leader ------------------------------------------------------------------------------ */

/* Ranks a successor; higher is better. From the bottom: unfit; priority 0; partly connected or still waiting after a
 * strike; then all others by priority. */
uint64_t priority_rank(void *ctx, raft_id member)
{
    enum { RANK_UNFIT, RANK_ZERO, RANK_UNPROVEN };
    const struct server *server = ctx;
    const struct voter *voter =
        server->tasks->priorities->is_active ? voter_of(server, member) : NULL;
    uint64_t priority = priority_of(server, member);
    if (voter == NULL || voter->fitness < FITNESS_PARTIAL) {
        return RANK_UNFIT;
    }
    if (priority == 0) {
        return RANK_ZERO;
    }
    bool is_waiting =
        voter->strikes > 0 && loop_now(server->loop) - voter->fit_since < waiting_ns(server, voter);
    return voter->fitness == FITNESS_PARTIAL || is_waiting ? RANK_UNPROVEN
                                                           : RANK_UNPROVEN + priority;
}

raft_id priority_successor(struct server *server)
{
    const struct raft_id_set *ids = voter_ids(server);
    if (server->is_leader) {
        return node_successor(server->node);
    }
    raft_id self = server->machine->member_id;
    raft_id best = raft_id_set_has(ids, self) ? self : RAFT_NONE;
    for (size_t i = 0; i < ids->count; i++) {
        raft_id id = ids->ids[i];
        bool is_better = best == RAFT_NONE || (server->tasks->priorities->is_active &&
                                               priority_of(server, id) > priority_of(server, best));
        if (is_better && id != server->leader && server__reaches(server, id)) {
            best = id;
        }
    }
    return best;
}

/* Updates the rating of a voter. Returns true if it has been fit for its waiting time. */
static bool track_fitness(struct server *server, struct voter *voter, raft_index match)
{
    mono_ns now = loop_now(server->loop);
    enum fitness needed = server->config->leader_priority == 0 ? FITNESS_PARTIAL : FITNESS_FULL;
    voter->fitness = rate_voter(server, voter, match);
    if (voter->fitness < needed) {
        voter->fit_since = 0;
    } else if (voter->fit_since == 0) {
        voter->fit_since = now;
        voter->fit_commit = server_commit_index(server);
    }
    return voter->fit_since != 0 && now - voter->fit_since >= waiting_ns(server, voter);
}

/* Returns true if a transfer must wait, because it would abort a membership change, another transfer, or a snapshot
 * for a future voter, or because this member is stopping. */
static bool is_busy(const struct server *server, const struct raft_status *raft)
{
    for (size_t i = 0; i < server->connected.count; i++) {
        raft_id id = server->connected.ids[i];
        if (!server__is_replica(server, id) && server__is_delivering(server, id)) {
            return true;
        }
    }
    return server->tasks->priorities->transferee != 0 || raft->lead_transferee != RAFT_NONE ||
           !raft_takes_conf_change(node_raft(server->node)) || server->is_stopping ||
           server__is_handing_over(server);
}

/* Transfers leadership to a voter whose waiting time is over, once it has stored an entry from that time (rule 2). */
static void hand_over_to(struct server *server, const struct voter *voter, raft_index match)
{
    struct priorities *state = server->tasks->priorities;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    if (is_held(server) || is_busy(server, &raft)) {
        return;
    }
    if (raft.last_index == voter->fit_commit && node_pending(server->node) == 0) {
        /* The cluster is idle, so an empty entry has to test the voter's disk. */
        struct raft_payload *probe = raft_payload_new(0);
        node_propose_leading(server->node, probe, raft.hard_state.term);
        raft_payload_unref(&probe);
    } else if (match > voter->fit_commit) {
        LOG_INFO(&server->log, "transferring leadership to a member with a higher priority",
                 log_hex("transferee-member-id", voter->id),
                 log_u64("transferee-priority", priority_of(server, voter->id)),
                 log_u64("local-priority", server->config->leader_priority));
        state->transferee = voter->id;
        state->transfer_began = loop_now(server->loop);
        server__transfer(server, voter->id);
    }
}

static void log_why_waiting(struct server *server, const struct voter *voter)
{
    struct priorities *state = server->tasks->priorities;
    mono_ns now = loop_now(server->loop);
    if (now < state->next_log_at) {
        return;
    }
    state->next_log_at = now + LOG_INTERVAL_NS;
    LOG_INFO(&server->log,
             "postponing the leadership transfer to a member with a higher --leader-priority",
             log_hex("member-id", voter->id),
             log_str("reason", is_held(server) ? "leadership was moved manually"
                                               : fitness_reasons[voter->fitness]),
             log_duration("required-healthy-time", (int64_t)waiting_ns(server, voter)));
}

/* On the leader: rates all voters, and hands over to the best one that is ready. Returns true if any voter has a
 * higher priority than this leader. */
static bool transfer_if_outranked(struct server *server)
{
    const struct raft *raft = node_raft(server->node);
    const struct voter *highest = NULL;
    const struct voter *ready = NULL;
    uint64_t highest_priority = server->config->leader_priority;
    uint64_t ready_priority = highest_priority;
    raft_index ready_match = 0;
    for (size_t i = 0; i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        struct voter *voter = voter_of(server, peer.id);
        if (voter == NULL || peer.id == server->machine->member_id) {
            continue;
        }
        uint64_t priority = priority_of(server, peer.id);
        if (priority > highest_priority) {
            highest = voter;
            highest_priority = priority;
        }
        if (track_fitness(server, voter, peer.match) && priority > ready_priority) {
            ready = voter;
            ready_priority = priority;
            ready_match = peer.match;
        }
    }
    if (ready != NULL) {
        hand_over_to(server, ready, ready_match);
    }
    if (highest != NULL && server->tasks->priorities->transferee == 0) {
        log_why_waiting(server, highest);
    }
    return highest != NULL;
}

static void tick(struct server *server)
{
    struct priorities *state = server->tasks->priorities;
    struct raft *raft = node_raft(server->node);
    update_is_active(server);
    update_strikes(server);
    state->health = measure_health(server);
    bool defers = state->is_active && server->config->leader_priority == 0;
    raft_set_campaign_delay(
        raft, defers ? CAMPAIGN_DELAY_TIMEOUTS * (uint32_t)server->config->election_ticks : 0);
    bool is_outranked = false;
    if (state->is_active && raft_get_state(raft) == RAFT_LEADER) {
        is_outranked = transfer_if_outranked(server);
    }
    metric_set(state->outranked, is_outranked);
    metric_set(state->hold_seconds, (double)server_leadership(server).hold_s);
    metric_set(state->disabled, state->unsupported_by != 0);
}

struct server_leadership server_leadership(const struct server *server)
{
    const struct priorities *state = server->tasks->priorities;
    return (struct server_leadership){
        .priority = server->config->leader_priority,
        .hold_s = state->is_active ? hold_left_s(server) : 0,
        .unsupported_by = state->unsupported_by,
    };
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static struct metric *transfer_counter(struct metrics *metrics, const char *labels)
{
    return metrics_counter(metrics, "etcdc_server_leader_priority_transfers_total",
                           "Leadership transfers that this member started because of priorities.",
                           labels);
}

static void load(struct server *server)
{
    struct metrics *metrics = server->options.metrics;
    struct priorities *state = BACKGROUND_NEW(server, struct priorities);
    metric_set(metrics_gauge(metrics, "etcdc_server_leader_priority",
                             "The value of --leader-priority on this member.", ""),
               (double)server->config->leader_priority);
    state->succeeded = transfer_counter(metrics, "result=\"success\"");
    state->failed = transfer_counter(metrics, "result=\"failure\"");
    state->hold_seconds =
        metrics_gauge(metrics, "etcdc_server_leader_priority_hold_seconds",
                      "Remaining time for which a manual move-leader suspends priorities.", "");
    state->disabled =
        metrics_gauge(metrics, "etcdc_server_leader_priority_disabled",
                      "1 if a voter that does not support priorities disables them.", "");
    state->outranked =
        metrics_gauge(metrics, "etcdc_server_leader_priority_outranked",
                      "1 if this member leads although a voter has a higher priority.", "");
    server->tasks->priorities = state;
}

const struct background_task priority_task = {
    .load = load, .tick = tick, .leader_changed = leader_changed};
