/* Followers and candidates: taking a leader's entries, forwarding what only a leader can do. */
#include "raft/raft_priv.h"

#include "raft/conflict.h"

const char raft_reason_conflict[] = "the Raft message conflicts with a committed entry";

/* Returns true if acknowledgements are waiting for a late disk. */
static bool sends_receipts(const struct raft *raft)
{
    return raft->disk == RAFT_DISK_LATE && raft->persists_done < raft->persists_handed &&
           raft->log.pending == NULL;
}

static void respond_heartbeat(struct raft *raft, raft_id to, struct slice context)
{
    raft->unreported = 0;
    raft__send(raft, (struct raft_message){
                         .type = RAFT_MSG_HEARTBEAT_RESP,
                         .to = to,
                         .index = sends_receipts(raft) ? raft->received : 0,
                         .context = context,
                     });
}

/* A new leader, and one whose window fills, gets a receipt before its next heartbeat. */
static void respond_append(struct raft *raft, raft_id to, raft_index index)
{
    bool is_first = raft->received == 0;
    raft->acknowledged = index;
    raft__send(raft, (struct raft_message){.type = RAFT_MSG_APP_RESP, .to = to, .index = index});
    if (index <= raft->received) {
        return;
    }
    raft->received = index;
    if (sends_receipts(raft) && (is_first || ++raft->unreported > raft->config.inflight_max / 4)) {
        respond_heartbeat(raft, to, SLICE_EMPTY);
    }
}

void raft_set_compares_content(struct raft *raft, bool compares)
{
    raft->compares_content = compares;
}

/* Only a client's request is unique. Members write their own entries when they bootstrap or restore. */
static bool identifies_history(const struct raft_entry *entry)
{
    return entry->type == RAFT_ENTRY_NORMAL && raft_payload_slice(entry->payload).len > 0;
}

/* Returns the highest index after which the leader should resume, so that it repeats an entry to compare. That costs
 * one round trip. A leader that knows this member's log ignores a lower index. */
static raft_index resume_limit(const struct raft *raft)
{
    const struct raftlog *log = &raft->log;
    for (raft_index index = log->committed; raft->compares_content && index > log->base; index--) {
        if (identifies_history(raftlog_at(log, index))) {
            return index - 1;
        }
    }
    return UINT64_MAX;
}

/* Tells the leader where our logs may agree: the largest index at or below its guess whose term
 * is not above the leader's there. With that and its own log it skips whole terms at a time,
 * where Raft §5.3 would step back entry by entry. */
static void reject_append(struct raft *raft, const struct raft_message *m)
{
    TRACE(raft, RAFT_DEBUG,
          "%" PX " [logterm: %" PU ", index: %" PU "] rejected MsgApp [logterm: %" PU
          ", index: %" PU "] from %" PX,
          raft->config.id, raftlog_term_or_zero(&raft->log, m->index), m->index, m->log_term,
          m->index, m->from);
    raft_index hint = m->index < raft->log.last ? m->index : raft->log.last;
    raft_index limit = resume_limit(raft);
    raft_term hint_term;
    hint = hint < limit ? hint : limit;
    hint = raftlog_conflict_by_term(&raft->log, hint, m->log_term, &hint_term);
    raft__send(raft, (struct raft_message){
                         .type = RAFT_MSG_APP_RESP,
                         .to = m->from,
                         .index = m->index,
                         .reject = true,
                         .reject_hint = hint,
                         .log_term = hint_term,
                     });
}

/* Returns true if the committed entry at `index` cannot have `term`. Term 0 stands for an unknown one. */
static bool contradicts_committed(const struct raftlog *log, raft_index index, raft_term term)
{
    raft_term ours = raftlog_term_or_zero(log, index < log->base ? log->base : index);
    if (index > log->committed || term == 0 || ours == 0) {
        return false;
    }
    return index < log->base ? term > ours : term != ours;
}

/* Compares the last committed entry that the append describes. By the Log Matching Property, that covers all
 * earlier ones. */
static bool append_contradicts(const struct raftlog *log, const struct raft_message *m)
{
    raft_index last = m->index + m->entry_count;
    raft_index index = log->committed < last ? log->committed : last;
    if (index < m->index) {
        return false;
    }
    raft_term term = index == m->index ? m->log_term : m->entries[index - m->index - 1].term;
    return contradicts_committed(log, index, term);
}

static bool content_contradicts(const struct raftlog *log, const struct raft_message *m)
{
    for (size_t i = 0; i < m->entry_count && m->entries[i].index <= log->committed; i++) {
        const struct raft_entry *theirs = &m->entries[i];
        if (theirs->index <= log->base) {
            continue;
        }
        const struct raft_entry *ours = raftlog_at(log, theirs->index);
        if (identifies_history(ours) &&
            !slice_eq(raft_payload_slice(ours->payload), raft_payload_slice(theirs->payload))) {
            return true;
        }
    }
    return false;
}

/* Returns true if the append only advances the commit index, and the response would repeat the last one. To omit it is
 * as safe as to lose it. If that last one was lost, the leader asks again after each heartbeat, and gets a response
 * as soon as the commit index has stopped at or below the acknowledged one. */
static bool is_commit_notice(const struct raft *raft, const struct raft_message *m)
{
    return m->entry_count == 0 && m->index == raft->acknowledged &&
           m->commit > raft->log.committed && m->index > raft->log.committed;
}

/* After a receipt, the leader repeats what was in flight. An acknowledgement would correct it, but that waits for the disk. */
static bool repeats_and_extends(const struct raft *raft, const struct raft_message *m)
{
    return raft->disk == RAFT_DISK_LATE && m->index >= raft->log.base &&
           m->index + m->entry_count > raft->log.committed;
}

static bool has_conf_change(const struct raft_message *m)
{
    for (size_t i = 0; i < m->entry_count; i++) {
        if (m->entries[i].type != RAFT_ENTRY_NORMAL) {
            return true;
        }
    }
    return false;
}

static enum err handle_append(struct raft *raft, const struct raft_message *m)
{
    struct raftlog *log = &raft->log;
    if (append_contradicts(log, m) || (raft->compares_content && content_contradicts(log, m))) {
        return raft__nonsense(raft, m->type, m->from, raft_reason_conflict);
    }
    if (m->index < log->committed && !repeats_and_extends(raft, m)) {
        /* An old one, or a leader that does not know how far we are. An empty probe is acknowledged only as
         * far as it reaches, so that the leader sends entries whose terms can be compared. */
        raft_index limit = resume_limit(raft);
        bool skips_comparison = m->index + m->entry_count <= limit && limit < log->committed;
        respond_append(raft, m->from,
                       m->entry_count == 0 ? m->index
                       : skips_comparison  ? limit
                                           : log->committed);
        return ERR_OK;
    }
    bool is_silent = raft->config.saves_messages && is_commit_notice(raft, m);
    /* Raft, figure 2: "Reply false if log doesn't contain an entry at prevLogIndex whose term
     * matches prevLogTerm (§5.3)". */
    enum err err =
        raftlog_append(log, m->index, m->log_term, m->entries, m->entry_count, m->commit);
    if (err == ERR_CORRUPT) {
        return raft__nonsense(raft, m->type, m->from, raft_reason_conflict);
    }
    /* Compatibility: after a torn write, an upstream leader's commit index can be below two changes. */
    if (err == ERR_OK && has_conf_change(m)) {
        raft__commit_proven(raft);
    }
    if (err != ERR_OK) {
        reject_append(raft, m);
    } else if (!is_silent) {
        respond_append(raft, m->from, m->index + m->entry_count);
    }
    return ERR_OK;
}

static enum err handle_heartbeat(struct raft *raft, const struct raft_message *m)
{
    if (m->commit > raft->log.last) {
        /* A leader tells us to commit only what we said we have: our log was lost. */
        return raft__log_lost(
            raft, m, "the Raft message commits entries beyond the end of this member's log");
    }
    raftlog_commit_to(&raft->log, m->commit);
    respond_heartbeat(raft, m->from, m->context);
    return ERR_OK;
}

static bool is_in_conf_state(const struct raft_conf_state *cs, raft_id id)
{
    return raft_id_set_has(&cs->voters, id) || raft_id_set_has(&cs->learners, id) ||
           raft_id_set_has(&cs->voters_outgoing, id);
}

/* Replaces the log by a snapshot. False when the log has it all already. */
static bool restore(struct raft *raft, struct raft_snapshot *snapshot)
{
    struct raftlog *log = &raft->log;
    if (snapshot->index <= log->committed) {
        return false;
    }
    ASSERT(raft->state == RAFT_FOLLOWER);
    if (!is_in_conf_state(&snapshot->conf_state, raft->config.id)) {
        TRACE(raft, RAFT_WARN,
              "%" PX " attempted to restore snapshot but it is not in the ConfState; "
              "should never happen",
              raft->config.id);
        return false;
    }
    if (raftlog_matches(log, snapshot->index, snapshot->term)) {
        TRACE(raft, RAFT_INFO,
              "%" PX " [commit: %" PU ", lastindex: %" PU ", lastterm: %" PU
              "] fast-forwarded commit to snapshot [index: %" PU ", term: %" PU "]",
              raft->config.id, log->committed, log->last, raftlog_last_term(log), snapshot->index,
              snapshot->term);
        raftlog_commit_to(log, snapshot->index);
        return false;
    }
    if (log->pending == NULL) {
        raft->replaced_config = raft->tracker.config;
    }
    raftlog_restore(log, snapshot);
    /* Nothing known of anybody holds for the new log. */
    struct tracker_config config = tracker_config_from(&snapshot->conf_state);
    raft_index next = log->last > 0 ? log->last : 1;
    tracker_reset(&raft->tracker, next);
    raft__conf_switch(raft, &config);
    TRACE(raft, RAFT_INFO,
          "%" PX " [commit: %" PU ", lastindex: %" PU ", lastterm: %" PU
          "] restored snapshot [index: %" PU ", term: %" PU "]",
          raft->config.id, log->committed, log->last, raftlog_last_term(log), snapshot->index,
          snapshot->term);
    return true;
}

static void handle_snapshot(struct raft *raft, const struct raft_message *m)
{
    bool is_restored = restore(raft, m->snapshot);
    TRACE(raft, RAFT_INFO, "%" PX " [commit: %" PU "] %s snapshot [index: %" PU ", term: %" PU "]",
          raft->config.id, raft->log.committed, is_restored ? "restored" : "ignored",
          m->snapshot->index, m->snapshot->term);
    respond_append(raft, m->from, is_restored ? raft->log.last : raft->log.committed);
}

static enum err forward_proposal(struct raft *raft, const struct raft_message *m)
{
    if (raft->lead == RAFT_NONE) {
        TRACE(raft, RAFT_INFO, "%" PX " no leader at term %" PU "; dropping proposal",
              raft->config.id, raft->term);
        return ERR_AGAIN;
    }
    if (raft->config.proposal_forwarding_off) {
        TRACE(raft, RAFT_INFO,
              "%" PX " not forwarding to leader %" PX " at term %" PU "; dropping proposal",
              raft->config.id, raft->lead, raft->term);
        return ERR_AGAIN;
    }
    struct raft_message forwarded = *m;
    forwarded.to = raft->lead;
    raft__send(raft, forwarded);
    return ERR_OK;
}

static void forward(struct raft *raft, const struct raft_message *m, const char *what)
{
    if (raft->lead == RAFT_NONE) {
        TRACE(raft, RAFT_INFO, "%" PX " no leader at term %" PU "; dropping %s msg",
              raft->config.id, raft->term, what);
        return;
    }
    struct raft_message forwarded = *m;
    forwarded.to = raft->lead;
    forwarded.term = 0;
    raft__send(raft, forwarded);
}

static void forget_leader(struct raft *raft)
{
    if (raft->lead != RAFT_NONE) {
        TRACE(raft, RAFT_INFO, "%" PX " forgetting leader %" PX " at term %" PU, raft->config.id,
              raft->lead, raft->term);
        raft->lead = RAFT_NONE;
    }
}

static void hear_leader(struct raft *raft, raft_id from)
{
    raft->election_elapsed = 0;
    raft->leaderless_ticks = 0;
    raft->lead = from;
    raft_set_leader_lost(raft, false);
}

FALLIBLE raft__step_follower(struct raft *raft, const struct raft_message *m)
{
    if (m->type == RAFT_MSG_PROP) {
        return forward_proposal(raft, m);
    }
    if (raft->promised_ticks > 0 && (m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT)) {
        return ERR_OK;
    }
    if (m->type == RAFT_MSG_APP) {
        hear_leader(raft, m->from);
        return handle_append(raft, m);
    }
    if (m->type == RAFT_MSG_HEARTBEAT) {
        hear_leader(raft, m->from);
        return handle_heartbeat(raft, m);
    }
    if (m->type == RAFT_MSG_SNAP) {
        hear_leader(raft, m->from);
        if (contradicts_committed(&raft->log, m->snapshot->index, m->snapshot->term)) {
            return raft__nonsense(raft, m->type, m->from, raft_reason_conflict);
        }
        handle_snapshot(raft, m);
    } else if (m->type == RAFT_MSG_TRANSFER_LEADER) {
        forward(raft, m, "leader transfer");
    } else if (m->type == RAFT_MSG_READ_INDEX) {
        forward(raft, m, "index reading");
    } else if (m->type == RAFT_MSG_READ_INDEX_RESP) {
        raft__read_state_add(raft, m->index, raft_payload_slice(m->entries[0].payload));
    } else if (m->type == RAFT_MSG_PRE_VOTE_RESP) {
        raft__handle_poll_resp(raft, m);
    } else if (m->type == RAFT_MSG_FORGET_LEADER) {
        forget_leader(raft);
    } else if (m->type == RAFT_MSG_TIMEOUT_NOW) {
        TRACE(raft, RAFT_INFO,
              "%" PX " [term %" PU "] received MsgTimeoutNow from %" PX
              " and starts an election to get leadership.",
              raft->config.id, raft->term, m->from);
        /* No pre-vote: the leader itself wants to go. */
        raft__hup(raft, RAFT_CAMPAIGN_TRANSFER);
    }
    return ERR_OK;
}

FALLIBLE raft__step_candidate(struct raft *raft, const struct raft_message *m)
{
    enum raft_message_type awaited =
        raft->state == RAFT_PRE_CANDIDATE ? RAFT_MSG_PRE_VOTE_RESP : RAFT_MSG_VOTE_RESP;
    if (m->type == awaited) {
        raft__handle_vote_resp(raft, m);
        return ERR_OK;
    }
    if (m->type == RAFT_MSG_PROP) {
        TRACE(raft, RAFT_INFO, "%" PX " no leader at term %" PU "; dropping proposal",
              raft->config.id, raft->term);
        return ERR_AGAIN;
    }
    if (m->type == RAFT_MSG_APP || m->type == RAFT_MSG_HEARTBEAT || m->type == RAFT_MSG_SNAP) {
        /* Raft, figure 2: "If AppendEntries RPC received from new leader: convert to follower". */
        ASSERT(m->term == raft->term);
        raft__become_follower(raft, m->term, m->from);
        return raft__step_follower(raft, m);
    }
    if (m->type == RAFT_MSG_TIMEOUT_NOW) {
        TRACE(raft, RAFT_DEBUG, "%" PX " [term %" PU " state %s] ignored MsgTimeoutNow from %" PX,
              raft->config.id, raft->term, raft_state_name(raft->state), m->from);
    }
    return ERR_OK;
}
