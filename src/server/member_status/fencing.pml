/* Model of the comparison of three voters whose data differs, as after restores from different snapshots.
 *
 * Rules:
 *   1. The leader begins a check, and the members report their hashes in heartbeat responses.
 *   2. The verdict is the hash of a majority of the configured voters. Members whose database is an unconfirmed copy of a
 *      leader's count only if all voters agree. Different hashes without a verdict are a dispute.
 *   3. A member that differs from the verdict is outvoted. In a dispute, one that differs from the leader may dissent.
 *      Both are fenced, durably. A digest only triggers a check.
 *   4. A member that installs a Raft snapshot of other data keeps its old database, and durably marks itself as a copy.
 *      A verdict for the new data clears the mark.
 *   5. An outvoted member may replace its database with that of a confirmed leader, and keeps the old one. The model thus
 *      follows --on-inconsistency=resync; the action fence only forbids installations.
 * The code is in this directory (comparison.c), in background/snapshots/install.c and in background/integrity/resync.c.
 *
 * Properties:
 *   only_a_minority_is_outvoted  A member is outvoted only by data that two members had from the start.
 *   fence_survives               A restart lifts no fence.
 *   dispute_is_reported          If all voters have reported different hashes without a verdict, the leader reports that.
 *   replaced_data_is_kept        No installation destroys the last copy of a member's data.
 *
 * The numbers of checks, elections and crashes are unlimited. The long job adds three members that all differ.
 *
 * Left out:
 *   - Entries. All members hash at the same one; see background/integrity/safety_copy.pml for what entries destroy.
 *   - Deposed leaders that still send heartbeats, learners, upstream members, and a corrupt member/standing.
 *   - Snapshots whose difference goes unnoticed, because the databases share no revision and no digest has differed.
 *   - Elections, in which a fenced member is the last resort: fenced_never_leads.
 *   - The detection of forked Raft logs: fork_serves, any_leader_is_right, history_ignored, history_not_stored,
 *     stale_leader_stops, replay_talks, rollback_ignored. */
#include "model.pml"

FINDS(silence_agrees, only_a_minority_is_outvoted)
FINDS(digest_decides, only_a_minority_is_outvoted)
FINDS(copy_votes, only_a_minority_is_outvoted)
FINDS(fence_not_stored, fence_survives)
FINDS(dispute_hidden, dispute_is_reported)
FINDS(replaced_not_kept, replaced_data_is_kept)

mtype = { SOUND, DISSENTING, OUTVOTED };

/* Data is a number from 1 to 3, and is its own hash. 0 means none. */
typedef Member {
    byte data;
    mtype status = SOUND;
    bool is_copy;
    mtype stored_status = SOUND;
    bool stored_is_copy;
    byte hash;    /* in the current check */
    byte saved;   /* a snapshot that is being installed */
    bool is_kept; /* `data` is also in a db.replaced-* file. */
    /* The leader's record of this member. */
    byte reported;
    bool reported_is_copy
}
Member member[MEMBERS];

byte leader;
bool is_checking;
byte verdict;
bool is_disputed;
bool has_sent_snapshots;

/* History, for the properties. */
byte majority; /* the data that two members had at the start, or 0 */

hidden byte old_data; /* a temporary */

#define IS_FENCED(m) (member[m].status != SOUND)

inline set_status(m, new_status) {
    member[m].status = new_status;
    if
    :: PLANTED(fence_not_stored)
    :: else ->
        member[m].stored_status = member[m].status;
        member[m].stored_is_copy = member[m].is_copy
    fi
}

inline outvote(m) {
    CHECK(only_a_minority_is_outvoted, majority != 0 && member[m].data != majority);
    REACH(leader_is_outvoted, m == leader);
    set_status(m, OUTVOTED)
}

inline judge(m) {
    if
    :: member[m].hash == verdict ->
        REACH(copy_is_confirmed, member[m].is_copy && member[m].saved == 0);
        REACH(verdict_during_an_installation, member[m].saved != 0);
        member[m].is_copy = member[m].is_copy && member[m].saved != 0;
        set_status(m, SOUND)
    :: else -> outvote(m)
    fi
}

inline forget_hash(m) {
    member[m].hash = 0;
    member[m].reported = 0;
    member[m].reported_is_copy = false
}

inline end_check() {
    is_checking = false;
    verdict = 0;
    forget_hash(0);
    forget_hash(1);
    forget_hash(2)
}

/* ---- the leader ---- */

/* A snapshot of an earlier term is rejected. */
inline elect(m) {
    member[m].saved == 0 ->
    leader = m;
    is_disputed = false;
    has_sent_snapshots = false;
    end_check()
}

inline begin_check() {
    leader != NONE ->
    end_check();
    is_checking = true
}

#define AGREES(m, hash) (member[m].reported == hash)
#define IS_INDEPENDENT(m, hash) (AGREES(m, hash) && !member[m].reported_is_copy)
#define HAS_MAJORITY(hash)                                                                \
    (IS_INDEPENDENT(0, hash) + IS_INDEPENDENT(1, hash) + IS_INDEPENDENT(2, hash) >= 2 ||  \
     AGREES(0, hash) && AGREES(1, hash) && AGREES(2, hash) ||                             \
     AGREES(leader, hash) && AGREES(0, 0) + AGREES(1, 0) + AGREES(2, 0) == 2 && PLANTED(silence_agrees))
#define DIFFERS(m) (member[m].reported != 0 && member[m].reported != member[leader].hash)

inline count_hashes() {
    is_checking ->
    member[leader].reported = member[leader].hash;
    member[leader].reported_is_copy = member[leader].is_copy;
    if
    :: verdict == 0 && HAS_MAJORITY(1) -> verdict = 1
    :: verdict == 0 && HAS_MAJORITY(2) -> verdict = 2
    :: verdict == 0 && HAS_MAJORITY(3) -> verdict = 3
    :: else
    fi;
    if
    :: member[leader].hash != 0 && verdict != 0 ->
        is_disputed = false;
        judge(leader)
    :: member[leader].hash != 0 && verdict == 0 ->
        is_disputed = (DIFFERS(0) || DIFFERS(1) || DIFFERS(2)) && !PLANTED(dispute_hidden);
        CHECK(dispute_is_reported, is_disputed || AGREES(0, 0) || AGREES(1, 0) || AGREES(2, 0));
        REACH(copy_prevents_a_verdict, majority != 0 && !AGREES(0, 0) && !AGREES(1, 0) && !AGREES(2, 0))
    :: else
    fi
}

/* The leader keeps an earlier hash if the report has none. */
inline handle_report(m) {
    is_checking && m != leader ->
    member[m].reported = (member[m].hash != 0 -> member[m].hash : member[m].reported);
    member[m].reported_is_copy = member[m].is_copy && member[m].reported != 0
}

/* They may arrive at any later time in this term. */
inline send_snapshots() {
    leader != NONE && !IS_FENCED(leader) ->
    has_sent_snapshots = true
}

/* ---- all members ---- */

/* A member that installs a snapshot cannot reach the entry of a check before the installation ends. */
inline compute_hash(m) {
    is_checking && member[m].hash == 0 && member[m].saved == 0 ->
    member[m].hash = member[m].data
}

inline handle_notice(m) {
    is_checking && m != leader && member[m].hash != 0 ->
    if
    :: verdict != 0 -> judge(m)
    :: verdict == 0 && member[m].hash == member[leader].hash && member[m].status == DISSENTING -> set_status(m, SOUND)
    :: else
    fi
}

/* This step needs known digests that differ. */
inline dissent(m) {
    is_checking && verdict == 0 && is_disputed && member[m].status == SOUND &&
    member[m].hash != 0 && member[leader].hash != 0 && member[m].hash != member[leader].hash ->
    set_status(m, DISSENTING)
}

inline see_other_digest(m) {
    leader != NONE && member[m].data != member[leader].data && PLANTED(digest_decides) ->
    outvote(m)
}

inline keep_database(m) {
    member[m].is_kept = !PLANTED(replaced_not_kept)
}

inline replace_database(m, new_data) {
    old_data = member[m].data;
    member[m].data = new_data;
    member[m].hash = 0;
    CHECK(replaced_data_is_kept,
          member[m].is_kept || member[0].data == old_data || member[1].data == old_data || member[2].data == old_data);
    member[m].is_kept = false
}

inline save_snapshot(m) {
    has_sent_snapshots && member[m].data != member[leader].data && member[m].saved == 0 ->
    member[m].saved = member[leader].data;
    keep_database(m);
    member[m].is_copy = !PLANTED(copy_votes);
    set_status(m, member[m].status)
}

inline install_snapshot(m) {
    member[m].saved != 0 ->
    replace_database(m, member[m].saved);
    member[m].saved = 0;
    set_status(m, SOUND)
}

inline resync(m) {
    member[m].status == OUTVOTED && member[m].saved == 0 &&
    verdict != 0 && member[leader].hash == verdict && !IS_FENCED(leader) ->
    REACH(resynchronized, true);
    keep_database(m);
    replace_database(m, member[leader].data);
    set_status(m, SOUND)
}

/* The next start completes an installation whose record has reached the WAL. */
inline crash(m, has_record) {
    !has_record || member[m].saved != 0 ->
    CHECK(fence_survives, !IS_FENCED(m) || member[m].stored_status != SOUND);
    member[m].status = member[m].stored_status;
    member[m].is_copy = member[m].stored_is_copy;
    member[m].hash = 0;
    if
    :: has_record -> replace_database(m, member[m].saved)
    :: else
    fi;
    member[m].saved = 0;
    member[m].is_kept = false;
    if
    :: m == leader -> leader = NONE; is_disputed = false; has_sent_snapshots = false; end_check()
    :: else
    fi
}
#define crash_before_record(m) crash(m, false)
#define crash_after_record(m) crash(m, true)

init {
    if
    :: member[0].data = 1; member[1].data = 1; member[2].data = 2; majority = 1
    :: BOUND(false, true) -> member[0].data = 1; member[1].data = 3; member[2].data = 2
    fi;
    do
    EACH_MEMBER(elect)
    STEP(begin_check())
    STEP(count_hashes())
    EACH_MEMBER(handle_report)
    STEP(send_snapshots())
    EACH_MEMBER(compute_hash)
    EACH_MEMBER(handle_notice)
    EACH_MEMBER(dissent)
    EACH_MEMBER(see_other_digest)
    EACH_MEMBER(save_snapshot)
    EACH_MEMBER(install_snapshot)
    EACH_MEMBER(resync)
    EACH_MEMBER(crash_before_record)
    EACH_MEMBER(crash_after_record)
    od
}
