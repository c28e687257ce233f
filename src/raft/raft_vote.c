/* Elections: Raft §5.2 and §5.4.1, with PreVote (dissertation §9.6) and leader leases (§6.4.1).
 *
 * A pre-candidate asks whether it would win before it raises its term, so a member that was cut
 * off does not depose a working leader when it returns. It speaks of the term it would campaign
 * in, but neither it nor those who answer change theirs. */
#include "raft/raft_priv.h"

static const char transfer_mark[] = "CampaignTransfer"; /* upstream's, on the wire */

/* Heartbeat intervals in which the winner of a poll requests its votes: a round trip and an fsync. */
#define PROMISE_HEARTBEATS 3

bool raft__is_transfer_vote(const struct raft_message *m)
{
    return slice_eq_str(m->context, transfer_mark);
}

/* A request also tells how far the log is committed. A voter that does not know yet that it was
 * added may have the longest log: it refuses its vote, which the others may need, and may not
 * campaign. From the request it learns that its addition is committed, and then campaigns itself.
 *
 * The term of that commit index is in `reject_hint`, because `log_term` belongs to the last entry.
 * Upstream's members leave both fields of a request empty, and ignore them. */
static void request_vote(struct raft *raft, raft_id to, raft_term term, enum raft_campaign kind)
{
    enum raft_message_type type =
        kind == RAFT_CAMPAIGN_PRE_ELECTION ? RAFT_MSG_PRE_VOTE : RAFT_MSG_VOTE;
    raft_term last_term = raftlog_last_term(&raft->log);
    TRACE(raft, RAFT_INFO,
          "%" PX " [logterm: %" PU ", index: %" PU "] sent %s request to %" PX " at term %" PU,
          raft->config.id, last_term, raft->log.last, raft_message_type_name(type), to, raft->term);
    raft__send(raft, (struct raft_message){
                         .type = type,
                         .to = to,
                         .term = term,
                         .index = raft->log.last,
                         .log_term = last_term,
                         .commit = raft->log.committed,
                         .reject_hint = raftlog_term_or_zero(&raft->log, raft->log.committed),
                         .context = kind == RAFT_CAMPAIGN_TRANSFER ? slice_str(transfer_mark)
                                                                   : SLICE_EMPTY,
                     });
}

static void campaign(struct raft *raft, enum raft_campaign kind)
{
    raft_term term = raft->term + 1;
    enum raft_message_type own_vote = RAFT_MSG_VOTE_RESP;
    if (kind == RAFT_CAMPAIGN_PRE_ELECTION) {
        raft__become_pre_candidate(raft);
        own_vote = RAFT_MSG_PRE_VOTE_RESP;
    } else {
        raft__become_candidate(raft);
        ASSERT(raft->term == term);
    }
    struct raft_id_set voters = quorum_ids(&raft->tracker.config.voters);
    for (uint32_t i = 0; i < voters.count; i++) {
        if (voters.ids[i] == raft->config.id) {
            /* Our own vote counts when it is on disk, like everybody's. */
            raft__send(
                raft, (struct raft_message){.type = own_vote, .to = raft->config.id, .term = term});
        } else {
            request_vote(raft, voters.ids[i], term, kind);
        }
    }
}

void raft__hup(struct raft *raft, enum raft_campaign kind)
{
    if (raft->state == RAFT_LEADER) {
        TRACE(raft, RAFT_DEBUG, "%" PX " ignoring MsgHup because already leader", raft->config.id);
        return;
    }
    if (!raft__is_promotable(raft)) {
        TRACE(raft, RAFT_WARN, "%" PX " is unpromotable and can not campaign", raft->config.id);
        return;
    }
    if (raftlog_has_unapplied_conf_change(&raft->log)) {
        TRACE(raft, RAFT_WARN,
              "%" PX " cannot campaign at term %" PU
              " since there are still pending configuration changes to apply",
              raft->config.id, raft->term);
        return;
    }
    TRACE(raft, RAFT_INFO, "%" PX " is starting a new election at term %" PU, raft->config.id,
          raft->term);
    campaign(raft, kind);
}

void raft_set_leader_lost(struct raft *raft, bool is_lost)
{
    raft->is_lead_lost = is_lost && raft->state == RAFT_FOLLOWER;
    raft->is_polling = false;
    raft->has_yielded = false;
    raft->has_refused = false;
}

bool raft_is_leader_lost(const struct raft *raft)
{
    return raft->is_lead_lost;
}

static bool may_campaign(const struct raft *raft)
{
    return raft__is_promotable(raft) && !raftlog_has_unapplied_conf_change(&raft->log);
}

void raft_poll(struct raft *raft, bool is_last_resort)
{
    raft->is_polling = raft->is_lead_lost && !raft->has_yielded && may_campaign(raft) &&
                       (!is_last_resort || raft->has_refused);
    raft->has_yielded = false;
    if (!raft->is_polling) {
        return;
    }
    tracker_reset_votes(&raft->tracker);
    tracker_record_vote(&raft->tracker, raft->config.id, true);
    struct raft_id_set voters = quorum_ids(&raft->tracker.config.voters);
    for (uint32_t i = 0; i < voters.count; i++) {
        if (voters.ids[i] != raft->config.id) {
            request_vote(raft, voters.ids[i], raft->term + 1, RAFT_CAMPAIGN_PRE_ELECTION);
        }
    }
}

void raft__handle_poll_resp(struct raft *raft, const struct raft_message *m)
{
    uint32_t granted;
    uint32_t rejected;
    if (!raft->is_polling || m->reject || m->term != raft->term + 1) {
        return;
    }
    ASSERT(raft->is_lead_lost);
    tracker_record_vote(&raft->tracker, m->from, true);
    if (tracker_tally(&raft->tracker, &granted, &rejected) == QUORUM_WON && may_campaign(raft)) {
        TRACE(raft, RAFT_INFO,
              "%" PX " and a quorum have lost leader %" PX "; starting a new election at term %" PU,
              raft->config.id, raft->lead, raft->term);
        raft__become_pre_candidate(raft);
        /* The new term deposes the leader in any case, so a voter that hears it again must not ignore this. */
        campaign(raft, RAFT_CAMPAIGN_TRANSFER);
    }
}

/* Two polls that cross would both win, and split the votes. So the one with the shorter log, or else the higher ID, ends. */
static void yield_to(struct raft *raft, const struct raft_message *m)
{
    bool has_same_log = m->index == raft->log.last && m->log_term == raftlog_last_term(&raft->log);
    raft->has_yielded = raft->is_lead_lost;
    if (raft->is_lead_lost) {
        raft->promised_ticks = PROMISE_HEARTBEATS * raft->config.heartbeat_ticks;
    }
    raft->is_polling = raft->is_polling && has_same_log && raft->config.id < m->from;
}

static void trace_verdict(const struct raft *raft, const struct raft_message *m,
                          const char *verdict, const char *preposition)
{
    TRACE(raft, RAFT_INFO,
          "%" PX " [logterm: %" PU ", index: %" PU ", vote: %" PX "] %s %s %s %" PX
          " [logterm: %" PU ", index: %" PU "] at term %" PU,
          raft->config.id, raftlog_last_term(&raft->log), raft->log.last, raft->vote, verdict,
          raft_message_type_name(m->type), preposition, m->from, m->log_term, m->index, raft->term);
}

static struct raft_message answer_to(const struct raft_message *m)
{
    return (struct raft_message){
        .type = m->type == RAFT_MSG_PRE_VOTE ? RAFT_MSG_PRE_VOTE_RESP : RAFT_MSG_VOTE_RESP,
        .to = m->from,
    };
}

/* In our term, so that the candidate may learn of it.
 *
 * A member that cannot be elected also tells how far it knows the log to be committed. A leader
 * that has applied its own removal may know more of it than any remaining member. If it stops
 * leading there, it refuses to vote for them, because its log is longer, and campaigns no more;
 * they need its vote as long as they do not know that its removal is committed. (Upstream's members
 * are stuck then, and ignore the two fields.) */
void raft__refuse_vote(struct raft *raft, const struct raft_message *m)
{
    struct raft_message answer = answer_to(m);
    answer.reject = true;
    answer.term = raft->term;
    if (!quorum_has(&raft->tracker.config.voters, raft->config.id)) {
        answer.commit = raft->log.committed;
        answer.log_term = raftlog_term_or_zero(&raft->log, raft->log.committed);
    }
    raft__send(raft, answer);
}

void raft__learn_commit(struct raft *raft, const struct raft_message *m)
{
    bool is_request = m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_PRE_VOTE;
    bool is_refusal =
        m->reject && (m->type == RAFT_MSG_VOTE_RESP || m->type == RAFT_MSG_PRE_VOTE_RESP);
    raft_term term = is_request ? m->reject_hint : m->log_term;
    /* An entry of the same index and term is the same, and so are all before it. */
    if ((is_request || is_refusal) && m->commit > 0 && raft->state != RAFT_LEADER &&
        raftlog_matches(&raft->log, m->commit, term)) {
        raftlog_commit_to(&raft->log, m->commit);
    }
}

void raft__handle_vote(struct raft *raft, const struct raft_message *m)
{
    ASSERT(m->type == RAFT_MSG_VOTE || m->type == RAFT_MSG_PRE_VOTE);
    bool is_pre_vote = m->type == RAFT_MSG_PRE_VOTE;
    /* Raft, figure 2: "If votedFor is null or candidateId, and candidate's log is at least as
     * up-to-date as receiver's log, grant vote (§5.2, §5.4)". A pre-vote binds nobody, so one for a
     * later term is free whomever this member has voted for. */
    bool is_free = raft->vote == m->from || (raft->vote == RAFT_NONE && raft->lead == RAFT_NONE) ||
                   (is_pre_vote && m->term > raft->term);
    bool is_granted = is_free && raftlog_is_up_to_date(&raft->log, m->index, m->log_term);
    /* A learner votes when asked: it may have been promoted and not know it yet, and without it
     * the others may not reach a majority. */
    if (!is_granted) {
        trace_verdict(raft, m, "rejected", "from");
        raft->has_refused = raft->is_lead_lost;
        raft__refuse_vote(raft, m);
        return;
    }
    trace_verdict(raft, m, "cast", "for");
    struct raft_message answer = answer_to(m);
    /* A granted pre-vote names the term asked for: ours may be lower, and a pre-candidate drops
     * answers of lower terms. */
    answer.term = m->term;
    raft__send(raft, answer);
    if (is_pre_vote) {
        yield_to(raft, m);
    } else {
        ASSERT(raft->vote == RAFT_NONE || raft->vote == m->from);
        raft->election_elapsed = 0;
        raft->vote = m->from;
    }
}

void raft__handle_vote_resp(struct raft *raft, const struct raft_message *m)
{
    ASSERT(raft->state == RAFT_CANDIDATE || raft->state == RAFT_PRE_CANDIDATE);
    const char *name = raft_message_type_name(m->type);
    TRACE(raft, RAFT_INFO, "%" PX " received %s%s from %" PX " at term %" PU, raft->config.id, name,
          m->reject ? " rejection" : "", m->from, raft->term);
    tracker_record_vote(&raft->tracker, m->from, !m->reject);
    uint32_t granted;
    uint32_t rejected;
    enum quorum_result result = tracker_tally(&raft->tracker, &granted, &rejected);
    if (RAFT_HAS_BUG(raft->config, RAFT_BUG_LOG_NOT_DURABLE) && result == QUORUM_WON &&
        tracker_find(&raft->tracker, raft->config.id)->vote != QUORUM_VOTE_YES) {
        result = QUORUM_PENDING; /* else it could lead a term twice: that is another mistake */
    }
    TRACE(raft, RAFT_INFO, "%" PX " has received %u %s votes and %u vote rejections",
          raft->config.id, granted, name, rejected);
    switch (result) {
    case QUORUM_PENDING:
        break;
    case QUORUM_LOST:
        raft__become_follower(raft, raft->term, RAFT_NONE);
        break;
    case QUORUM_WON:
        if (raft->state == RAFT_PRE_CANDIDATE) {
            campaign(raft, RAFT_CAMPAIGN_ELECTION);
        } else if (raft__is_promotable(raft)) {
            raft__become_leader(raft);
            raft__bcast_append(raft);
        } else {
            /* Removed or demoted since it began to campaign. */
            raft__become_follower(raft, raft->term, RAFT_NONE);
        }
        break;
    }
}
