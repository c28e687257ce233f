/* Model of early elections, and of the reads that must stay linearizable although a leader can be replaced at any moment.
 *
 * Rules:
 *   1. A follower has lost its leader when their streams are closed and dialing fails (detect_leader_loss()).
 *   2. It then polls: it requests pre-votes. A member that hears its leader ignores them (ignores_vote_within_lease()).
 *   3. The winner of a poll campaigns, and even members that hear the leader again vote (raft__handle_poll_resp()).
 *   4. Votes and requests for votes wait for the disk (is_promise()). Heartbeat responses do not.
 *   5. A leader serves a read after its first commit, and once a quorum has been in its term since the read began.
 *      A follower's request that states this term is such a proof (raft__read_ask(), confirms_itself()).
 *
 * Properties:
 *   one_leader_per_term
 *   no_write_is_lost     Every acknowledged write is in the logs of a quorum, and of every later leader.
 *   no_stale_read        A read index covers all writes that were acknowledged when the read began.
 *   leader_stays         The first leader is deposed only after it has failed, or both followers were cut off from it.
 *
 * Left out:
 *   - Time. Any timeout can expire at any moment, which covers the skipped ticks.
 *   - The order of polls, yield_to() and priorities. They only suppress steps, to avoid split votes.
 *   - Leadership transfers, membership changes and snapshots. The log is durable at once; see server/apply_ahead.pml.
 *   - Delayed pre-votes, messages to or from a candidacy that has ended, and appends of a part of the log. The bugs of
 *     plain Raft that need them are term_not_durable, log_not_durable and commit_old_term. */
#include "model.pml"

FINDS(hasty_election, leader_stays)
FINDS(vote_before_sync, one_leader_per_term)
FINDS(forget_vote, one_leader_per_term)
FINDS(commit_alone, no_write_is_lost)
FINDS(old_leader_heard, no_write_is_lost)
FINDS(read_before_commit, no_stale_read)
FINDS(read_without_quorum, no_stale_read)

#define TERMS BOUND(2, 3)

mtype = { FOLLOWER, CANDIDATE, LEADER, HEARS_LEADER, LOST_LEADER, NO_LEADER, IDLE, REQUESTED, NOTED };

/* Each leader appends one write, so a log is a set of terms. The greater number is the more up-to-date log. */
typedef Member {
    mtype role = FOLLOWER;
    mtype contact = HEARS_LEADER;
    byte term = 1;
    byte vote;
    byte stored_term = 1;
    byte stored_vote;
    byte log;
    bool is_early;      /* Its candidacy follows a poll. */
    bool has_committed; /* in its term as the leader */
    /* Responses that are on their way to this member. One completes a quorum. */
    bool gets_vote;
    bool gets_ack
}
Member member[MEMBERS];

/* One read at a time. */
mtype read = IDLE;
byte read_at;    /* REQUESTED: the member that serves it. NOTED: the leader that confirms it. */
byte read_term;  /* the term of that member */
byte read_needs; /* the writes that it must see; once NOTED, those that its index lacks */

/* History, for the properties. */
byte acknowledged;
byte led_terms = BIT(1);
byte cut_off; /* members that have failed or lost contact; all, after the first campaign */

/* Temporaries, which are not part of the state. */
hidden byte was_polling, next_term;

#define IS_SYNCED(m) (member[m].stored_term == member[m].term && member[m].stored_vote == member[m].vote)
#define IN_QUORUM (member[0].log & member[1].log | member[0].log & member[2].log | member[1].log & member[2].log)

inline end_read() {
    read = IDLE;
    read_at = 0;
    read_term = 0;
    read_needs = 0
}

inline become_follower(m, new_term) {
    member[m].vote = (new_term == member[m].term -> member[m].vote : NONE);
    member[m].term = new_term;
    member[m].role = FOLLOWER;
    member[m].contact = NO_LEADER;
    member[m].is_early = false;
    member[m].has_committed = false;
    member[m].gets_vote = false;
    member[m].gets_ack = false;
    if
    :: read == NOTED && read_at == m -> end_read()
    :: else
    fi
}

inline store(m) {
    member[m].stored_term = member[m].term;
    member[m].stored_vote = member[m].vote
}

/* ---- failures ---- */

inline fail_to_dial(m) {
    member[m].role == FOLLOWER && member[m].contact == HEARS_LEADER ->
    member[m].contact = LOST_LEADER;
    cut_off = cut_off | BIT(m)
}

/* A proxy resets the connections, and dialing again would succeed. */
inline reset_streams(m) {
    member[m].role == FOLLOWER && member[m].contact == HEARS_LEADER && PLANTED(hasty_election) ->
    member[m].contact = LOST_LEADER
}

/* An election timeout expires. A leader steps down for lack of a quorum. */
inline time_out(m) {
    member[m].contact != NO_LEADER ->
    cut_off = cut_off | BIT(m);
    become_follower(m, member[m].term)
}

inline crash(m) {
    cut_off = cut_off | BIT(m);
    become_follower(m, member[m].stored_term);
    member[m].vote = (PLANTED(forget_vote) -> NONE : member[m].stored_vote);
    store(m)
}

/* ---- elections ---- */

/* The member wins a poll, or an ordinary pre-election after its timeout. */
inline campaign(m, voter) {
    member[m].contact != HEARS_LEADER && member[m].term < TERMS && member[voter].contact != HEARS_LEADER &&
    member[voter].term <= member[m].term && member[voter].log <= member[m].log ->
    CHECK(leader_stays, INCLUDES(cut_off, BIT(0)) || INCLUDES(cut_off, BIT(1) | BIT(2)));
    cut_off = BIT(0) | BIT(1) | BIT(2);
    was_polling = member[m].contact == LOST_LEADER;
    next_term = member[m].term + 1;
    become_follower(m, next_term);
    member[m].role = CANDIDATE;
    member[m].vote = m;
    member[m].is_early = was_polling
}

inline send_vote(m) {
    if
    :: member[m].vote != m && member[m].vote != NONE ->
        member[member[m].vote].gets_vote = member[member[m].vote].gets_vote ||
            member[member[m].vote].role == CANDIDATE && member[member[m].vote].term == member[m].term
    :: else
    fi
}

inline handle_vote_request(m, from) {
    member[from].role == CANDIDATE && IS_SYNCED(from) && member[m].term <= member[from].term &&
    (member[m].contact != HEARS_LEADER || member[from].is_early) ->
    if
    :: member[m].term < member[from].term -> become_follower(m, member[from].term)
    :: else
    fi;
    if
    :: member[m].vote == NONE && member[m].contact == NO_LEADER && member[m].log <= member[from].log ->
        member[m].vote = from;
        member[from].gets_vote = member[from].gets_vote || PLANTED(vote_before_sync)
    :: else
    fi
}

inline sync(m) {
    !IS_SYNCED(m) ->
    store(m);
    send_vote(m)
}

inline win(m) {
    member[m].role == CANDIDATE && member[m].gets_vote ->
    CHECK(one_leader_per_term, !INCLUDES(led_terms, BIT(member[m].term)));
    CHECK(no_write_is_lost, INCLUDES(member[m].log, acknowledged) || led_terms > BIT(member[m].term));
    REACH(early_leader_beside_the_old_one, member[m].is_early && member[0].role == LEADER && member[0].term == 1);
    led_terms = led_terms | BIT(member[m].term);
    become_follower(m, member[m].term);
    member[m].role = LEADER;
    member[m].contact = HEARS_LEADER;
    member[m].log = member[m].log | BIT(member[m].term)
}

/* Any message can reveal a later term. */
inline learn_term(m, from) {
    member[m].term < member[from].term ->
    become_follower(m, member[from].term)
}

/* ---- replication ---- */

inline hear_leader(m, from) {
    member[from].role == LEADER && member[m].term == member[from].term ->
    become_follower(m, member[m].term);
    member[m].contact = HEARS_LEADER
}

inline accept_entries(m, from) {
    member[from].role == LEADER && member[m].role == FOLLOWER && member[m].contact == HEARS_LEADER && IS_SYNCED(m) &&
    (member[m].term == member[from].term || member[m].term > member[from].term && PLANTED(old_leader_heard)) ->
    member[m].log = member[from].log;
    member[from].gets_ack = member[from].gets_ack || member[m].term == member[from].term;
    CHECK(no_write_is_lost, INCLUDES(IN_QUORUM, acknowledged))
}

inline commit(m) {
    member[m].role == LEADER && !member[m].has_committed && (member[m].gets_ack || PLANTED(commit_alone)) ->
    member[m].has_committed = true;
    acknowledged = acknowledged | member[m].log;
    CHECK(no_write_is_lost, INCLUDES(IN_QUORUM, acknowledged))
}

/* ---- reads ---- */

inline begin_read(m) {
    read == IDLE && acknowledged != 0 ->
    read = REQUESTED;
    read_at = m;
    read_term = member[m].term;
    read_needs = acknowledged
}

/* The request arrives after any delay, and perhaps through members that relay it. */
inline note_read(m) {
    read == REQUESTED && member[m].role == LEADER && (member[m].has_committed || PLANTED(read_before_commit)) ->
    read_needs = read_needs & ~(member[m].has_committed -> member[m].log : 0);
    if
    :: read_at != m && read_term == member[m].term || PLANTED(read_without_quorum) ->
        CHECK(no_stale_read, read_needs == 0);
        REACH(read_without_a_round, true);
        end_read()
    :: else ->
        REACH(deposed_leader_gets_a_read, read_needs != 0);
        read = NOTED;
        read_at = m;
        read_term = member[m].term
    fi
}

inline confirm_read(m) {
    read == NOTED && m != read_at && member[m].term == read_term ->
    CHECK(no_stale_read, read_needs == 0);
    REACH(read_confirmed_from_memory, !IS_SYNCED(m));
    end_read()
}

init {
    member[0].role = LEADER;
    member[0].log = BIT(1);
    do
    EACH_MEMBER(fail_to_dial)
    EACH_MEMBER(reset_streams)
    EACH_MEMBER(time_out)
    EACH_MEMBER(crash)
    EACH_PAIR(campaign)
    EACH_PAIR(handle_vote_request)
    EACH_MEMBER(sync)
    EACH_MEMBER(win)
    EACH_PAIR(learn_term)
    EACH_PAIR(hear_leader)
    EACH_PAIR(accept_entries)
    EACH_MEMBER(commit)
    EACH_MEMBER(begin_read)
    EACH_MEMBER(note_read)
    EACH_MEMBER(confirm_read)
    od
}
