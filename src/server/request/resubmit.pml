/* Model of forwarded and resubmitted proposals. One client sends its writes to the origin, member 0, one after another.
 *
 * Rules:
 *   1. The origin stamps a forwarded proposal with its term and a sequence number (forward_stamped()).
 *   2. Only the leader of that term admits it, and only in order (forward_order_admit()). Any other member returns it.
 *      So does a leader that is deposed while the proposal waits in its queue.
 *   3. The origin proposes a write again if it returns from the term of its last proposal, or if an entry of a later
 *      term is applied and no snapshot has skipped entries since that proposal (resubmit.c).
 *   4. A write is acknowledged when the origin applies it, so none is lost. The client is told to repeat a write only
 *      while Raft does not have it (request_may_end_with()).
 *
 * Properties:
 *   applied_once           No write is in the log twice.
 *   refusal_has_no_effect  A refused write never reaches the log.
 *   writes_keep_order      A write that the client has abandoned never follows its next one.
 *
 * Left out:
 *   - Upstream members, beside which no proposal counts as lost. Membership changes, which are never proposed again.
 *   - A restart of the origin, which ends its requests. Duplicated messages, which the transport does not produce.
 *   - Concurrent writes of a connection, and all waits and limits. They affect only fairness and latency:
 *     stale_served_late, writes_by_arrival, window_never_short, slow_is_stalled. */
#include "model.pml"

FINDS(forward_unstamped, applied_once)
FINDS(skipped_is_lost, applied_once)
FINDS(late_return_counts, applied_once)
FINDS(refuse_forwarded, refusal_has_no_effect)

#define TERMS BOUND(2, 3)
#define WRITES 2
#define FORWARDS 3 /* as many as EACH_MESSAGE lists */
#define ENTRIES (WRITES + TERMS)
#include "raft/raft.pml"

#define ORIGIN 0

mtype = { GONE, SENT, ADMITTED, RETURNED };

/* A forwarded proposal. Its index is its sequence number. */
typedef Message {
    mtype state = GONE;
    byte to;
    byte write;
    byte stamp_term
}
Message message[FORWARDS];
byte forwards;
byte admitted[MEMBERS]; /* A leader admits only sequence numbers from this one on. */

/* The origin, and its current request. Writes are numbered from 1. */
byte leader = NONE;
byte write = 1;
byte proposed_term; /* 0 unless Raft has the request */
bool is_provable;   /* It was proposed after the last gap in the applied entries. */
byte applied;
byte seen_term = 1;
bool has_gap;

/* History, for the properties: sets of writes. */
byte logged;
byte refused;

#define HAS_REQUEST (write <= WRITES)

inline withdraw() {
    proposed_term = 0;
    is_provable = false
}

inline end_request() {
    write++;
    withdraw()
}

inline discard(i) {
    message[i].state = GONE;
    message[i].to = 0;
    message[i].write = 0;
    message[i].stamp_term = 0
}

inline append_write(m, number) {
    if
    :: LASTS(m) ->
        CHECK(applied_once, !INCLUDES(logged, BIT(number)));
        CHECK(refusal_has_no_effect, !INCLUDES(refused, BIT(number)));
        CHECK(writes_keep_order, logged < BIT(number + 1));
        logged = logged | BIT(number)
    :: else
    fi;
    append(m, number)
}

/* ---- leaders ---- */

inline win(m, commits) {
    newest_term < TERMS && !leads[m] ->
    elect(m, commits);
    admitted[m] = 0;
    leader = (m == ORIGIN -> ORIGIN : leader)
}
#define win_and_commit(m) win(m, true)
#define win_in_vain(m) win(m, false)

inline step_down(m) {
    leads[m] ->
    leads[m] = false;
    admitted[m] = 0;
    leader = (m == ORIGIN -> NONE : leader)
}

inline receive(i) {
    message[i].state == SENT && !PLANTED(forward_unstamped) ->
    if
    :: leads[message[i].to] && term[message[i].to] == message[i].stamp_term && i >= admitted[message[i].to] ->
        admitted[message[i].to] = i + 1;
        message[i].state = ADMITTED
    :: else ->
        REACH(overtaken, i < admitted[message[i].to]);
        message[i].state = RETURNED
    fi
}

/* The proposals of one origin leave a leader's queue in order. The leader may drop any of them. */
#define WAITS_BEFORE(j, i) (j < i && message[j].state == ADMITTED && message[j].stamp_term == message[i].stamp_term)

inline serve(i) {
    message[i].state == ADMITTED && !WAITS_BEFORE(0, i) && !WAITS_BEFORE(1, i) && HAS_ROOM ->
    if
    :: leads[message[i].to] && term[message[i].to] == message[i].stamp_term ->
        append_write(message[i].to, message[i].write);
        discard(i)
    :: else ->
        message[i].state = RETURNED
    fi
}

inline drop(i) {
    message[i].state == ADMITTED ->
    discard(i)
}

/* Plain Raft relays a proposal to any leader. */
inline relay(i, m) {
    message[i].state == SENT && leads[m] && HAS_ROOM && PLANTED(forward_unstamped) ->
    append_write(m, message[i].write);
    discard(i)
}

/* ---- the origin ---- */

inline follow(m) {
    leads[m] && term[m] > term[ORIGIN] ->
    leads[ORIGIN] = false;
    term[ORIGIN] = term[m];
    leader = m
}

inline propose() {
    HAS_REQUEST && proposed_term == 0 && leader != NONE && (leader == ORIGIN -> HAS_ROOM : forwards < FORWARDS) ->
    proposed_term = term[ORIGIN];
    is_provable = true;
    if
    :: leader == ORIGIN ->
        append_write(ORIGIN, write)
    :: else ->
        message[forwards].state = SENT;
        message[forwards].to = leader;
        message[forwards].write = write;
        message[forwards].stamp_term = proposed_term;
        forwards++
    fi
}

inline handle_return(i) {
    message[i].state == RETURNED ->
    REACH(late_return, message[i].write == write && proposed_term > message[i].stamp_term);
    if
    :: message[i].write == write && (message[i].stamp_term == proposed_term || PLANTED(late_return_counts)) ->
        REACH(resubmitted_after_return, true);
        withdraw()
    :: else
    fi;
    discard(i)
}

inline apply() {
    applied < length && log_term[applied] <= term[ORIGIN] ->
    is_provable = is_provable && (!has_gap || PLANTED(skipped_is_lost));
    has_gap = false;
    if
    :: log[applied] == write ->
        REACH(acknowledged_in_a_later_term, log_term[applied] > 1 && message[0].write == write);
        end_request()
    :: log[applied] != write && log_term[applied] > seen_term && log_term[applied] > proposed_term && is_provable ->
        REACH(resubmitted_after_loss, true);
        withdraw()
    :: else
    fi;
    seen_term = log_term[applied];
    applied++
}

inline install_snapshot() {
    !leads[ORIGIN] && applied < length && log_term[length - 1] <= term[ORIGIN] ->
    applied = length;
    has_gap = true
}

inline refuse() {
    HAS_REQUEST && (proposed_term == 0 || PLANTED(refuse_forwarded)) ->
    CHECK(refusal_has_no_effect, !INCLUDES(logged, BIT(write)));
    refused = refused | BIT(write);
    end_request()
}

/* The request times out, or its client cancels it. The outcome is unknown. */
inline abandon() {
    HAS_REQUEST && proposed_term != 0 ->
    end_request()
}

#define EACH_MESSAGE(step) STEP(step(0)) STEP(step(1)) STEP(step(2))
#define relay_to_origin(i) relay(i, ORIGIN)
#define relay_to_other(i) relay(i, 2)

init {
    if
    :: leader = ORIGIN
    :: leader = 1
    fi;
    leads[leader] = true;
    do
    EACH_MEMBER(win_and_commit)
    EACH_MEMBER(win_in_vain)
    EACH_MEMBER(step_down)
    STEP(lose_later_entries())
    EACH_MESSAGE(receive)
    EACH_MESSAGE(serve)
    EACH_MESSAGE(drop)
    EACH_MESSAGE(relay_to_origin)
    EACH_MESSAGE(relay_to_other)
    STEP(follow(1))
    STEP(follow(2))
    STEP(propose())
    EACH_MESSAGE(handle_return)
    STEP(apply())
    STEP(install_snapshot())
    STEP(refuse())
    STEP(abandon())
    od
}
