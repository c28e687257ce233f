/* Model of one lease, which its client renews at any member that believes that it leads. Times are countdowns.
 *
 * Rules:
 *   1. A leader becomes the primary when it has applied an entry of its term (lead()). It gives the lease its TTL, or
 *      what its checkpoint has left (lessor_promote()).
 *   2. The primary proposes revocations and checkpoints only as the leader of its term (node_propose_leading()). It
 *      repeats a revocation only if the last one was dropped (settle_revokes()).
 *   3. A lease whose revocation is in flight is not renewed. A checkpoint, also one in flight, is first reset through the
 *      log (lessor_renew()). No checkpoint begins meanwhile (lessor_checkpoint_begin()).
 *   4. A renewal is acknowledged once a quorum has confirmed the leadership after its arrival (try_confirm()).
 *   5. Checkpoints and their resets are stored in the lease's row (lessor_checkpoint()). Only the monotonic clock counts.
 *
 * Properties:
 *   no_lease_ends_early  The lease does not expire within its TTL after its grant, or after the arrival of a renewal
 *                        that is acknowledged, whenever that happens.
 *   checkpoint_survives  A restart forgets no checkpoint, which would prolong the lease.
 *
 * Left out:
 *   - The grace period of a new primary and the doubt after a pause (is_in_doubt()), which only delay an expiry.
 *   - Forwarding (lease_forward.c), which only delays a renewal or repeats it. TimeToLive. Clocks of different speeds.
 *   - Revocations by clients (may_be_revoked()). One that races with the primary's own revocation or checkpoint, and is
 *     followed at once by a grant of the same ID, can shorten the new lease: entries name a lease only by its ID.
 *   - Upstream members and restores, after which checkpoints are cleared.
 *   - Throughput: lease_window_fixed, expiry_per_round_trip. The client's own count of the time: lease_from_response. */
#include "model.pml"

FINDS(zombie_revoke, no_lease_ends_early)
FINDS(renew_ending, no_lease_ends_early)
FINDS(renewal_unconfirmed, no_lease_ends_early)
FINDS(checkpoint_overtaken, no_lease_ends_early)
FINDS(checkpoint_reset_not_stored, no_lease_ends_early)
FINDS(wall_clock_leases, no_lease_ends_early)
FINDS(checkpoint_not_stored, checkpoint_survives)

#define TTL BOUND(2, 3)
#define TERMS 2
#define ENTRIES (TERMS + BOUND(2, 3))
#include "raft/raft.pml"

/* Entries, besides TERM_START. */
#define REVOKE 1
#define GRANT 2
#define CHECKPOINT(left) (3 + (left)) /* 0 resets it */

typedef Member {
    byte applied;
    bool has_lease = true;
    byte left; /* of the last checkpoint; 0: none */
    byte stored_left;
    /* On a primary: */
    bool is_primary;
    byte remaining;
    bool is_ending;
    bool is_revoking; /* Its revocation is in the queue or in the log. */
    bool is_checkpointing;
    bool is_clearing
}
Member member[MEMBERS];

/* One renewal at a time. */
byte renewal_at = NONE;
bool is_confirmed;

/* History, for the properties. */
byte promised = TTL; /* the time for which the client may rely on the lease */
byte requested;      /* the same, if the pending renewal is acknowledged */
bool has_expired;
bool is_too_late; /* The lease has expired before `requested` ran out. */

#define COUNT_DOWN(time) time = (time > 0 -> time - 1 : 0)

inline forget_deadline(m) {
    member[m].remaining = 0;
    member[m].is_ending = false;
    member[m].is_revoking = false;
    member[m].is_checkpointing = false;
    member[m].is_clearing = false
}

inline end_renewal() {
    renewal_at = NONE;
    is_confirmed = false;
    requested = 0;
    is_too_late = false
}

/* ---- time and failures ---- */

inline tick() {
    COUNT_DOWN(promised);
    COUNT_DOWN(requested);
    COUNT_DOWN(member[0].remaining);
    COUNT_DOWN(member[1].remaining);
    COUNT_DOWN(member[2].remaining)
}

inline jump_wall_clock(m) {
    PLANTED(wall_clock_leases) ->
    member[m].remaining = 0
}

/* Members that have never led are alike, so member 1 stands for both. */
inline win(m, commits) {
    newest_term < TERMS && !leads[m] && (m < 2 || term[1] > 1) ->
    elect(m, commits)
}
#define win_and_commit(m) win(m, true)
#define win_in_vain(m) win(m, false)

inline step_down(m) {
    leads[m] ->
    leads[m] = false;
    member[m].is_primary = false;
    forget_deadline(m)
}

inline restart(m) {
    !leads[m] ->
    CHECK(checkpoint_survives, member[m].left == 0 || member[m].stored_left == member[m].left);
    member[m].left = member[m].stored_left
}

/* ---- the log ---- */

/* The state of a follower matters only when it leads, so it catches up then. */
inline apply(m) {
    leads[m] && member[m].applied < length && log_term[member[m].applied] <= term[m] ->
    if
    :: log[member[m].applied] == TERM_START && log_term[member[m].applied] == term[m] ->
        REACH(new_primary_uses_a_checkpoint, member[m].has_lease && member[m].left > 0);
        member[m].is_primary = true;
        member[m].remaining = (member[m].left > 0 -> member[m].left : TTL)
    :: log[member[m].applied] == REVOKE ->
        member[m].has_lease = false;
        member[m].left = 0;
        member[m].stored_left = 0;
        forget_deadline(m)
    :: log[member[m].applied] == GRANT ->
        member[m].has_lease = true;
        member[m].remaining = (member[m].is_primary -> TTL : 0)
    :: log[member[m].applied] >= CHECKPOINT(0) ->
        member[m].left = log[member[m].applied] - CHECKPOINT(0);
        if
        :: PLANTED(checkpoint_not_stored) || member[m].left == 0 && PLANTED(checkpoint_reset_not_stored)
        :: else -> member[m].stored_left = member[m].left
        fi;
        member[m].is_checkpointing = member[m].is_checkpointing && member[m].left > 0;
        member[m].is_clearing = member[m].is_clearing && member[m].left > 0
    :: else
    fi;
    member[m].applied++
}

#define MANAGES(m) (member[m].is_primary && member[m].has_lease)

inline append_revocation(leader) {
    if
    :: LASTS(leader) && !has_expired ->
        CHECK(no_lease_ends_early, promised == 0);
        REACH(expiry_under_a_later_leader, term[leader] > 1);
        has_expired = true;
        is_too_late = requested > 0
    :: else
    fi;
    append(leader, REVOKE)
}

inline expire(m) {
    MANAGES(m) && member[m].remaining == 0 && !member[m].is_ending ->
    REACH(deposed_leader_sees_an_expiry, term[m] < newest_term && promised > 0);
    member[m].is_ending = true
}

/* Any number of dropped proposals may precede this one. */
inline propose_revocation(m) {
    member[m].is_ending && !member[m].is_revoking && HAS_ROOM ->
    member[m].is_revoking = true;
    append_revocation(m)
}

/* A client waits for the ID to become free. Its earlier attempts fail without an effect. */
inline grant_again(m) {
    leads[m] && LASTS(m) && has_expired && HAS_ROOM ->
    REACH(grant_follows_an_unapplied_revocation, member[m].is_revoking);
    has_expired = false;
    is_too_late = false;
    promised = TTL;
    append(m, GRANT)
}

inline forward_revocation(m, to) {
    member[m].is_ending && leads[to] && HAS_ROOM && PLANTED(zombie_revoke) ->
    append_revocation(to)
}

inline checkpoint(m) {
    MANAGES(m) && member[m].remaining > 0 && member[m].remaining < TTL && !member[m].is_clearing && HAS_ROOM ->
    member[m].is_checkpointing = true;
    append(m, CHECKPOINT(member[m].remaining))
}

/* ---- renewals ---- */

inline request_renewal(m) {
    renewal_at == NONE && leads[m] ->
    renewal_at = m;
    requested = TTL;
    is_too_late = has_expired
}

/* A quorum is still in this leader's term. The response may take any time. */
inline confirm(m) {
    renewal_at == m && member[m].is_primary && term[m] == newest_term ->
    is_confirmed = true
}

#define MAY_RENEW(m) (renewal_at == m && MANAGES(m) && (!member[m].is_ending || PLANTED(renew_ending)))
#define HAS_CHECKPOINT(m) (member[m].left > 0 || member[m].is_checkpointing && !PLANTED(checkpoint_overtaken))

inline reset_checkpoint(m) {
    MAY_RENEW(m) && HAS_CHECKPOINT(m) && !member[m].is_clearing && HAS_ROOM ->
    REACH(renewal_meets_a_checkpoint_in_flight, member[m].left == 0);
    member[m].is_clearing = true;
    append(m, CHECKPOINT(0))
}

/* Each attempt moves the deadline, also one that still waits for its confirmation. */
inline renew(m) {
    MAY_RENEW(m) && !HAS_CHECKPOINT(m) ->
    member[m].remaining = TTL;
    if
    :: is_confirmed || PLANTED(renewal_unconfirmed) ->
        CHECK(no_lease_ends_early, !is_too_late);
        REACH(deposed_leader_acknowledges, term[m] < newest_term);
        promised = MAX(promised, requested);
        end_renewal()
    :: else
    fi
}

inline time_out() {
    renewal_at != NONE ->
    end_renewal()
}

init {
    leads[0] = true;
    member[0].is_primary = true;
    member[0].remaining = TTL;
    do
    STEP(tick())
    EACH_MEMBER(jump_wall_clock)
    EACH_MEMBER(win_and_commit)
    EACH_MEMBER(win_in_vain)
    EACH_MEMBER(step_down)
    EACH_MEMBER(restart)
    STEP(lose_later_entries())
    EACH_MEMBER(apply)
    EACH_MEMBER(expire)
    EACH_MEMBER(propose_revocation)
    EACH_MEMBER(grant_again)
    EACH_PAIR(forward_revocation)
    EACH_MEMBER(checkpoint)
    EACH_MEMBER(request_renewal)
    EACH_MEMBER(confirm)
    EACH_MEMBER(reset_checkpoint)
    EACH_MEMBER(renew)
    STEP(time_out())
    od
}
