/* States and terms, ticks, the public inputs and the observers.
 *
 *                  times out, pre-vote                  wins pre-vote
 *     ┌──────────┐ ────────────────► ┌───────────────┐ ─────────────► ┌───────────┐
 *     │ follower │                   │ pre-candidate │                │ candidate │
 *     └──────────┘ ◄──────────────── └───────────────┘                └───────────┘
 *       ▲  ▲  ▲     loses, or hears a leader                            │  │ wins
 *       │  │  └─────────────────────────────────────────────────────────┘  ▼
 *       │  │        loses, hears a leader or a higher term               ┌────────┐
 *       │  └──────────────────────────────────────────────────────────── │ leader │
 *       │           higher term, no quorum, removed                      └────────┘
 *       └── everybody starts here
 *
 * A message of a higher term makes a follower of whoever it reaches, with three exceptions: within
 * a leader's lease a vote request is ignored; a pre-vote request and a granted pre-vote speak of
 * a term that does not exist yet. A message of a lower term is ignored, except that whoever may
 * be stuck in it is told so: a stale leader by an empty MsgAppResp, a candidate by a refusal.
 * (etcd's raft, "Step".) */
#include "raft/raft_priv.h"

static const char *const state_names[] = {
    [RAFT_FOLLOWER] = "StateFollower",
    [RAFT_CANDIDATE] = "StateCandidate",
    [RAFT_LEADER] = "StateLeader",
    [RAFT_PRE_CANDIDATE] = "StatePreCandidate",
};

/* The states that each state may change to (Raft paper, figure 4; pre-candidates: dissertation,
 * section 9.6). */
static const uint8_t state_next[] = {
    [RAFT_FOLLOWER] = 1 << RAFT_FOLLOWER | 1 << RAFT_CANDIDATE | 1 << RAFT_PRE_CANDIDATE,
    [RAFT_CANDIDATE] =
        1 << RAFT_FOLLOWER | 1 << RAFT_CANDIDATE | 1 << RAFT_PRE_CANDIDATE | 1 << RAFT_LEADER,
    [RAFT_PRE_CANDIDATE] = 1 << RAFT_FOLLOWER | 1 << RAFT_CANDIDATE | 1 << RAFT_PRE_CANDIDATE,
    [RAFT_LEADER] = 1 << RAFT_FOLLOWER,
};

const char *raft_state_name(enum raft_state state)
{
    ASSERT((unsigned)state < ARRAY_LEN(state_names));
    return state_names[state];
}

static void state_set(struct raft *raft, enum raft_state state)
{
    ASSERT((state_next[raft->state] >> state & 1) != 0);
    raft->state = state;
}

enum err raft__nonsense(struct raft *raft, enum raft_message_type type, raft_id from,
                        const char *reason)
{
    raft->invalid = (struct raft_invalid){
        .count = raft->invalid.count + 1, .type = type, .from = from, .reason = reason};
    return ERR_INVALID;
}

enum err raft__log_lost(struct raft *raft, const struct raft_message *m, const char *reason)
{
    enum err err = raft__nonsense(raft, m->type, m->from, reason);
    raft->invalid.is_log_lost = true;
    return err;
}

const struct raft_invalid *raft_last_invalid(const struct raft *raft)
{
    return &raft->invalid;
}

struct raft_soft_state raft__soft_state(const struct raft *raft)
{
    return (struct raft_soft_state){.lead = raft->lead, .state = raft->state};
}

struct raft_hard_state raft__hard_state(const struct raft *raft)
{
    return (struct raft_hard_state){
        .term = raft->term,
        .vote = raft->vote,
        .commit = raft->log.committed,
    };
}

/* splitmix64: any seed will do, and one word is all the state. */
static uint64_t random_next(uint64_t *state)
{
    uint64_t z = *state += UINT64_C(0x9e3779b97f4a7c15);
    z = (z ^ z >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ z >> 27) * UINT64_C(0x94d049bb133111eb);
    return z ^ z >> 31;
}

/* --- states --- */

static void reset(struct raft *raft, raft_term term)
{
    if (raft->term != term) {
        raft->term = term;
        raft->vote = RAFT_NONE;
    }
    raft->lead = RAFT_NONE;
    raft_set_leader_lost(raft, false);
    raft->promised_ticks = 0;
    raft->lead_transferee = RAFT_NONE;
    raft->acknowledged = 0;
    raft->received = 0;
    raft->pending_conf_index = 0;
    raft->uncommitted_bytes = 0;
    raft->election_elapsed = 0;
    raft->heartbeat_elapsed = 0;
    /* Raft §5.2: "Raft uses randomized election timeouts to ensure that split votes are rare and
     * that they are resolved quickly." */
    uint32_t ticks = raft->config.election_ticks;
    raft->election_timeout = ticks + (uint32_t)(random_next(&raft->rng) % ticks);
    tracker_reset(&raft->tracker, raft->log.last + 1);
    struct progress *self = tracker_find(&raft->tracker, raft->config.id);
    if (self != NULL) {
        self->match = raft->log.last;
    }
    raft__read_reset(raft);
}

void raft__become_follower(struct raft *raft, raft_term term, raft_id lead)
{
    ASSERT(term >= raft->term);
    reset(raft, term);
    raft->lead = lead;
    raft->leaderless_ticks = lead == RAFT_NONE ? raft->leaderless_ticks : 0;
    state_set(raft, RAFT_FOLLOWER);
    TRACE(raft, RAFT_INFO, "%" PX " became follower at term %" PU, raft->config.id, raft->term);
}

void raft__become_candidate(struct raft *raft)
{
    reset(raft, raft->term + 1);
    raft->vote = raft->config.id;
    state_set(raft, RAFT_CANDIDATE);
    TRACE(raft, RAFT_INFO, "%" PX " became candidate at term %" PU, raft->config.id, raft->term);
}

void raft__become_pre_candidate(struct raft *raft)
{
    /* Nothing but the state changes, the term and the vote least of all. */
    tracker_reset_votes(&raft->tracker);
    raft->lead = RAFT_NONE;
    raft_set_leader_lost(raft, false);
    state_set(raft, RAFT_PRE_CANDIDATE);
    TRACE(raft, RAFT_INFO, "%" PX " became pre-candidate at term %" PU, raft->config.id,
          raft->term);
}

void raft__become_leader(struct raft *raft)
{
    ASSERT(raft->vote == raft->config.id);
    reset(raft, raft->term);
    raft->lead = raft->config.id;
    raft->leaderless_ticks = 0;
    state_set(raft, RAFT_LEADER);
    struct progress *self = tracker_find(&raft->tracker, raft->config.id);
    ASSERT(self != NULL);
    progress_become_replicate(self);
    self->is_recent_active = true;
    /* Some entry up to here may be a conf change that is not applied yet. Looking would cost a
     * scan of the log; supposing so costs nothing. */
    raft->pending_conf_index = raft->log.last;
    raft__append_empty(raft);
    TRACE(raft, RAFT_INFO, "%" PX " became leader at term %" PU, raft->config.id, raft->term);
}

bool raft__is_promotable(const struct raft *raft)
{
    const struct progress *self = tracker_find(&raft->tracker, raft->config.id);
    return self != NULL && !self->is_learner && raft->log.pending == NULL && !raft->is_barred;
}

/* --- messages --- */

/* Raft §6: "if a server receives a RequestVote RPC within the minimum election timeout of hearing
 * from a current leader, it does not update its term or grant its vote." */
static bool ignores_vote_within_lease(const struct raft *raft, const struct raft_message *m)
{
    if (m->type != RAFT_MSG_VOTE && m->type != RAFT_MSG_PRE_VOTE) {
        return false;
    }
    if (!raft->config.check_quorum || raft->lead == RAFT_NONE || raft->is_lead_lost ||
        raft->election_elapsed >= raft->config.election_ticks || raft__is_transfer_vote(m)) {
        return false;
    }
    TRACE(raft, RAFT_INFO,
          "%" PX " [logterm: %" PU ", index: %" PU ", vote: %" PX "] ignored %s from %" PX
          " [logterm: %" PU ", index: %" PU "] at term %" PU
          ": lease is not expired (remaining ticks: %u)",
          raft->config.id, raftlog_last_term(&raft->log), raft->log.last, raft->vote,
          raft_message_type_name(m->type), m->from, m->log_term, m->index, raft->term,
          raft->config.election_ticks - raft->election_elapsed);
    return true;
}

/* Raft, figure 2: "If RPC request or response contains term T > currentTerm: set currentTerm = T,
 * convert to follower (§5.1)". */
static void catch_up_with_term(struct raft *raft, const struct raft_message *m)
{
    if (m->type == RAFT_MSG_PRE_VOTE || (m->type == RAFT_MSG_PRE_VOTE_RESP && !m->reject)) {
        return; /* a term that may come to be */
    }
    TRACE(raft, RAFT_INFO,
          "%" PX " [term: %" PU "] received a %s message with higher term from %" PX " [term: %" PU
          "]",
          raft->config.id, raft->term, raft_message_type_name(m->type), m->from, m->term);
    bool is_from_leader =
        m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT || m->type == RAFT_MSG_SNAP;
    raft__become_follower(raft, m->term, is_from_leader ? m->from : RAFT_NONE);
}

/* Answers a message of a lower term. */
static void answer_stale(struct raft *raft, const struct raft_message *m)
{
    if (m->type == RAFT_MSG_HEARTBEAT || m->type == RAFT_MSG_APP) {
        /* We may have raised our term while cut off, and now ignore the leader; it would ignore
         * our vote requests within its lease, or we do not know yet that it is a member and send it
         * none. Only its stepping down gets us both out. (Upstream answers with CheckQuorum or
         * PreVote only.) */
        raft__send(raft, (struct raft_message){.type = RAFT_MSG_APP_RESP, .to = m->from});
        return;
    }
    if (m->type == RAFT_MSG_PRE_VOTE || m->type == RAFT_MSG_VOTE) {
        /* Raft, figure 2: "Reply false if term < currentTerm (§5.1)". Upstream drops a MsgVote:
         * then a candidate whom we do not ask for our own election may never reach our term. */
        TRACE(raft, RAFT_INFO,
              "%" PX " [logterm: %" PU ", index: %" PU ", vote: %" PX "] rejected %s from %" PX
              " [logterm: %" PU ", index: %" PU "] at term %" PU,
              raft->config.id, raftlog_last_term(&raft->log), raft->log.last, raft->vote,
              raft_message_type_name(m->type), m->from, m->log_term, m->index, raft->term);
        raft__refuse_vote(raft, m);
        return;
    }
    TRACE(raft, RAFT_INFO,
          "%" PX " [term: %" PU "] ignored a %s message with lower term from %" PX " [term: %" PU
          "]",
          raft->config.id, raft->term, raft_message_type_name(m->type), m->from, m->term);
}

static FALLIBLE step_in_term(struct raft *raft, const struct raft_message *m)
{
    if (m->type == RAFT_MSG_HUP) {
        raft__hup(raft,
                  raft->config.pre_vote ? RAFT_CAMPAIGN_PRE_ELECTION : RAFT_CAMPAIGN_ELECTION);
        return ERR_OK;
    }
    if (m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_PRE_VOTE) {
        raft__handle_vote(raft, m);
        return ERR_OK;
    }
    switch (raft->state) {
    case RAFT_FOLLOWER:
        return raft__step_follower(raft, m);
    case RAFT_CANDIDATE:
    case RAFT_PRE_CANDIDATE:
        return raft__step_candidate(raft, m);
    case RAFT_LEADER:
        return raft__step_leader(raft, m);
    }
    UNREACHABLE();
}

FALLIBLE raft__step(struct raft *raft, const struct raft_message *m)
{
    raft__learn_commit(raft, m); /* whatever its term: what is committed remains so */
    if (m->term > raft->term) {
        if (ignores_vote_within_lease(raft, m)) {
            return ERR_OK;
        }
        catch_up_with_term(raft, m);
    } else if (m->term != 0 && m->term < raft->term &&
               !(PLANTED(old_leader_heard) && m->type == RAFT_MSG_APP &&
                 raft->state == RAFT_FOLLOWER)) {
        answer_stale(raft, m);
        return ERR_OK;
    }
    return step_in_term(raft, m);
}

static bool is_response(enum raft_message_type type)
{
    return type == RAFT_MSG_APP_RESP || type == RAFT_MSG_VOTE_RESP ||
           type == RAFT_MSG_HEARTBEAT_RESP || type == RAFT_MSG_READ_INDEX_RESP ||
           type == RAFT_MSG_PRE_VOTE_RESP;
}

FALLIBLE raft_step(struct raft *raft, const struct raft_message *message)
{
    if (!raft__is_sensible(raft, message)) {
        return raft__nonsense(raft, message->type, message->from, "the Raft message is malformed");
    }
    if (is_response(message->type) && tracker_find(&raft->tracker, message->from) == NULL) {
        return ERR_NOT_FOUND;
    }
    /* A heartbeat commits only what this member has acknowledged in the leader's term, so that term must be
     * known here. Otherwise the log is an older one, whose entries up to that index may never have been committed. */
    if (message->type == RAFT_MSG_HEARTBEAT && message->term > raft->term &&
        message->commit > raft->log.committed) {
        return raft__log_lost(
            raft, message,
            "the Raft message commits entries of a term that this member has not seen");
    }
    return raft__step(raft, message);
}

/* --- ticks --- */

/* Local messages cannot fail, and do not need an answer. */
static void step_local(struct raft *raft, struct raft_message m)
{
    enum err err = raft__step(raft, &m);
    ASSERT(err == ERR_OK);
}

static void tick_election(struct raft *raft)
{
    raft->election_elapsed++;
    raft->promised_ticks -= raft->promised_ticks > 0;
    raft->leaderless_ticks += raft->leaderless_ticks < UINT32_MAX;
    /* The delay does not lengthen every timeout: without PreVote, the failed campaigns of members with
     * shorter logs would then restart the timeout forever. */
    bool is_delayed = raft->campaign_delay > 0 &&
                      raft->leaderless_ticks < raft->campaign_delay + raft->election_timeout;
    if (raft__is_promotable(raft) && !is_delayed &&
        raft->election_elapsed >= raft->election_timeout) {
        raft->election_elapsed = 0;
        step_local(raft, (struct raft_message){.type = RAFT_MSG_HUP, .from = raft->config.id});
    }
}

static void tick_leader(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->tracker.peer_count; i++) {
        struct progress *pr = &raft->tracker.peers[i];
        pr->freshness -= pr->freshness > 0;
    }
    raft->heartbeat_elapsed++;
    raft->election_elapsed++;
    if (raft->election_elapsed >= raft->config.election_ticks) {
        raft->election_elapsed = 0;
        if (raft->config.check_quorum) {
            step_local(raft, (struct raft_message){.type = RAFT_MSG_CHECK_QUORUM,
                                                   .from = raft->config.id});
        }
        raft->lead_transferee = RAFT_NONE;
        if (raft->state == RAFT_LEADER) {
            raft__hand_over_if_removed(raft);
        }
    }
    if (raft->state == RAFT_LEADER && raft->heartbeat_elapsed >= raft->config.heartbeat_ticks) {
        raft->heartbeat_elapsed = 0;
        step_local(raft, (struct raft_message){.type = RAFT_MSG_BEAT, .from = raft->config.id});
    }
}

void raft_tick(struct raft *raft)
{
    if (raft->state == RAFT_LEADER) {
        tick_leader(raft);
    } else {
        tick_election(raft);
    }
}

/* --- other inputs --- */

bool raft_takes_proposals(const struct raft *raft)
{
    if (raft->state != RAFT_LEADER) {
        return raft->state == RAFT_FOLLOWER && raft->lead != RAFT_NONE &&
               !raft->config.proposal_forwarding_off;
    }
    return raft->lead_transferee == RAFT_NONE &&
           tracker_find(&raft->tracker, raft->config.id) != NULL;
}

FALLIBLE raft_propose(struct raft *raft, struct raft_payload *const *payloads, size_t count)
{
    ASSERT(count > 0);
    if (raft->state == RAFT_LEADER) {
        return raft__leader_propose_payloads(raft, payloads, count);
    }
    struct raft_entry *entries = mem_array(count, sizeof(*entries));
    for (size_t i = 0; i < count; i++) {
        entries[i].payload = payloads[i];
    }
    enum err err = raft__step(raft, &(struct raft_message){
                                        .type = RAFT_MSG_PROP,
                                        .from = raft->config.id,
                                        .entries = entries,
                                        .entry_count = count,
                                    });
    mem_free(entries);
    return err;
}

void raft_read_index(struct raft *raft, struct slice context)
{
    ASSERT(context.len <= RAFT_CONTEXT_MAX);
    if (raft->state == RAFT_LEADER) {
        raft__read_ask(raft, RAFT_NONE, 0, context);
        return;
    }
    struct raft_entry entry = {.payload = raft_payload_copy(context)};
    step_local(raft, (struct raft_message){
                         .type = RAFT_MSG_READ_INDEX,
                         .log_term = raft->config.saves_messages ? raft->term : 0,
                         .entries = &entry,
                         .entry_count = 1,
                     });
    raft_payload_unref(&entry.payload);
}

void raft_campaign(struct raft *raft)
{
    step_local(raft, (struct raft_message){.type = RAFT_MSG_HUP});
}

void raft_transfer_leader(struct raft *raft, raft_id target)
{
    if (target != RAFT_NONE) {
        step_local(raft, (struct raft_message){.type = RAFT_MSG_TRANSFER_LEADER, .from = target});
    }
}

void raft_set_campaign_delay(struct raft *raft, uint32_t ticks)
{
    raft->campaign_delay = ticks;
}

void raft_set_barred(struct raft *raft, bool is_barred)
{
    raft->is_barred = is_barred;
}

void raft_set_disk(struct raft *raft, enum raft_disk disk)
{
    raft->disk = disk;
}

void raft_forget_leader(struct raft *raft)
{
    step_local(raft, (struct raft_message){.type = RAFT_MSG_FORGET_LEADER});
}

void raft_report_unreachable(struct raft *raft, raft_id peer)
{
    step_local(raft, (struct raft_message){.type = RAFT_MSG_UNREACHABLE, .from = peer});
}

void raft_report_snapshot(struct raft *raft, raft_id peer, bool is_sent)
{
    step_local(raft, (struct raft_message){
                         .type = RAFT_MSG_SNAP_STATUS,
                         .from = peer,
                         .reject = !is_sent,
                     });
}

void raft_report_snapshot_at(struct raft *raft, raft_id peer, raft_index index)
{
    step_local(raft, (struct raft_message){
                         .type = RAFT_MSG_SNAP_STATUS,
                         .from = peer,
                         .index = index,
                     });
}

FALLIBLE raft_create_snapshot(struct raft *raft, raft_index index,
                              const struct raft_conf_state *conf_state, struct raft_payload *data)
{
    struct raftlog *log = &raft->log;
    const struct raft_snapshot *present = raftlog_snapshot(log); /* maybe of another member */
    if (present != NULL && index <= present->index) {
        return ERR_EXISTS;
    }
    raft_term term;
    if (index == 0 || index > log->applying || raftlog_term(log, index, &term) != ERR_OK ||
        !raft_conf_state_is_valid(conf_state)) {
        return ERR_INVALID;
    }
    raft_snapshot_unref(&log->saved);
    log->saved = raft_snapshot_new(index, term, conf_state, data);
    return ERR_OK;
}

FALLIBLE raft_compact(struct raft *raft, raft_index index)
{
    struct raftlog *log = &raft->log;
    if (index <= log->base) {
        return ERR_COMPACTED;
    }
    if (index > log->applied || log->saved == NULL || index > log->saved->index ||
        (index >= log->offset && !raft->config.sync_storage)) {
        return ERR_INVALID;
    }
    raftlog_compact(log, index);
    return ERR_OK;
}

uint64_t raft_release(struct raft *raft, raft_index index)
{
    return raftlog_release(&raft->log, index < raft->log.offset ? index : raft->log.offset - 1);
}

/* --- observers --- */

static raft_index stable_index(const struct raftlog *log)
{
    return log->pending != NULL ? 0 : log->offset - 1;
}

static raft_index usable_index(const struct raft *raft)
{
    const struct raftlog *log = &raft->log;
    if (raft->disk != RAFT_DISK_LATE || log->pending != NULL) {
        return stable_index(log);
    }
    return log->unsynced_first == 0 ? log->last : log->unsynced_first - 1;
}

raft_index raft_stored_index(const struct raft *raft)
{
    raft_index stable = stable_index(&raft->log);
    return stable < raft->hard_handed.commit ? stable : raft->hard_handed.commit;
}

void raft_status(const struct raft *raft, struct raft_status *out)
{
    const struct raft_snapshot *snapshot = raftlog_snapshot(&raft->log);
    *out = (struct raft_status){
        .id = raft->config.id,
        .lead = raft->lead,
        .lead_transferee = raft->lead_transferee,
        .state = raft->state,
        .is_learner = raft->is_learner,
        .hard_state = raft__hard_state(raft),
        .applied = raft->log.applied,
        .stable = stable_index(&raft->log),
        .usable = usable_index(raft),
        .first_index = raft->log.base + 1,
        .last_index = raft->log.last,
        .snapshot_index = snapshot == NULL ? 0 : snapshot->index,
        .nonsense_count = raft->invalid.count,
    };
}

raft_term raft_current_term(const struct raft *raft)
{
    return raft->term;
}

raft_id raft_leader(const struct raft *raft)
{
    return raft->lead;
}

uint32_t raft_leaderless_ticks(const struct raft *raft)
{
    return raft->leaderless_ticks;
}

enum raft_state raft_get_state(const struct raft *raft)
{
    return raft->state;
}

void raft_conf_state(const struct raft *raft, struct raft_conf_state *out)
{
    tracker_conf_state(&raft->tracker, out);
}

bool raft_decides_alone(const struct raft *raft)
{
    const struct quorum_joint *voters = &raft->tracker.config.voters;
    return raft->state == RAFT_LEADER && voters->outgoing.count == 0 &&
           voters->incoming.count == 1 && voters->incoming.ids[0] == raft->config.id;
}

uint64_t raft_unapplied_bytes(const struct raft *raft)
{
    return raft->uncommitted_bytes;
}

struct raft_snapshot *raft_latest_snapshot(const struct raft *raft)
{
    return raftlog_snapshot(&raft->log);
}

FALLIBLE raft_entry_term(const struct raft *raft, raft_index index, raft_term *out)
{
    return raftlog_term(&raft->log, index, out);
}

FALLIBLE raft_entry_at(const struct raft *raft, raft_index index, const struct raft_entry **out)
{
    if (index <= raft->log.base) {
        return ERR_COMPACTED;
    }
    if (index > raft->log.last) {
        return ERR_FUTURE;
    }
    *out = raftlog_at(&raft->log, index);
    return ERR_OK;
}

size_t raft_peer_count(const struct raft *raft)
{
    return raft->tracker.peer_count;
}

void raft_peer(const struct raft *raft, size_t i, struct raft_peer_status *out)
{
    ASSERT(i < raft->tracker.peer_count);
    const struct progress *pr = &raft->tracker.peers[i];
    *out = (struct raft_peer_status){
        .id = pr->id,
        .is_learner = pr->is_learner,
        .is_recent_active = pr->is_recent_active,
        .is_paused = progress_is_paused(pr),
        .state = pr->state,
        .match = pr->match,
        .received = progress_received(pr),
        .next = pr->next,
        .pending_snapshot = pr->pending_snapshot,
        .inflight_count = pr->inflights.count,
        .freshness = pr->freshness,
    };
}

void raft_check(const struct raft *raft)
{
    raftlog_check(&raft->log);
    tracker_check(&raft->tracker);
    ASSERT(raft->term >= raft->hard_handed.term);
    ASSERT(raft->log.committed >= raft->hard_handed.commit);
    ASSERT(raft->log.last == raft->log.base || raftlog_last_term(&raft->log) <= raft->term);
    ASSERT(raft->election_timeout >= raft->config.election_ticks);
    ASSERT(raft->election_timeout < raft->config.election_ticks * 2);
    ASSERT(raft->reads_pending.count + raft->reads_unconfirmed.count <= RAFT_READS_MAX);
    if (raft->state == RAFT_LEADER) {
        ASSERT(raft->lead == raft->config.id);
        ASSERT(raft->log.pending == NULL);
        for (uint32_t i = 0; i < raft->tracker.peer_count; i++) {
            ASSERT(raft->tracker.peers[i].match <= raft->log.last);
        }
    } else {
        ASSERT(raft->lead != raft->config.id);
        ASSERT(raft->lead_transferee == RAFT_NONE);
    }
    ASSERT(!raft->is_lead_lost || raft->state == RAFT_FOLLOWER);
    ASSERT(!raft->is_polling || raft->is_lead_lost);
    if (raft->state == RAFT_CANDIDATE) {
        ASSERT(raft->vote == raft->config.id);
        ASSERT(raft->lead == RAFT_NONE);
    }
}
