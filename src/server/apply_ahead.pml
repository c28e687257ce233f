/* Model of applying ahead of the local disk (docs/internals/apply-ahead.md). All members replicate and can crash. Applying
 * has no effect on Raft, so only member 0 has a state machine; it starts as the leader or as a follower.
 *
 * Rules:
 *   1. Acknowledgements, votes and a leader's own count wait for the disk (is_promise()). Receipts do not, and count
 *      for no commit (handle_heartbeat_resp()).
 *   2. A member that serves clients may apply committed entries from memory (applies_unstable(), may_apply_ahead()).
 *   3. A membership change is applied only when its commit index is durable (appliable()).
 *   4. The database commits no entry that the WAL lacks (update_storable()).
 *   5. A restarted member serves once it has applied an entry that its new process has proposed (server__published()).
 *
 * Properties:
 *   no_write_is_lost        Every committed entry, which any member may have acknowledged, is in every later leader's log.
 *   database_is_in_the_wal  The WAL has all entries of the database.
 *   membership_is_durable   A restarted member knows every membership change that it had applied.
 *   no_stale_read           A restarted member never serves an older state than before its crash.
 *
 * Left out:
 *   - Flow control, and thus receipt_ignored and backlog_unbounded. A disk may be late at any moment.
 *   - The steps of an election and delayed acknowledgements; see background/members/election.pml.
 *   - Receipts as messages. With receipt_counts, the leader counts what a follower has in memory.
 *   - The effect of a membership change on the quorum.
 *   - Several overlapping writes of one index, and the WAL's format: skip_sync, torn_is_damage and their relatives.
 *   - Snapshots: snapshot_ack_early, snapshot_unrecorded. --serve-before-rejoin, which disables rule 2. */
#include "model.pml"

FINDS(ack_before_sync, no_write_is_lost)
FINDS(receipt_counts, no_write_is_lost)
FINDS(commit_alone, no_write_is_lost)
FINDS(database_ahead, database_is_in_the_wal)
FINDS(change_ahead, membership_is_durable)
FINDS(commit_forgotten, membership_is_durable)
FINDS(serves_before_rejoin, no_stale_read)

#define TERMS 2
#define PER_TERM 2 /* entries */
#define CRASHES BOUND(1, 2)

/* An entry is a bit, and a log is a set of entries. Later terms have higher bits, so that the greater number is the
 * more up-to-date log, and the intersection of two logs is their common prefix. */
#define FIRST_OF(term) BIT(((term) - 1) * PER_TERM)
#define OLDEST(entries) ((entries) & -(entries))

typedef Member {
    byte term = 1;
    bool leads;
    byte log; /* in memory */
    byte wal  /* on disk */
}
Member member[MEMBERS];
byte newest_term = 1;

/* Member 0. */
byte stored_commit; /* the entries that the commit index in its WAL covers */
byte applied;
byte database;
bool is_serving = true;
byte publications; /* After a restart, any newer entry can be the one that it has proposed. */

/* History, for the properties. */
byte acknowledged;
byte shown;       /* what clients have seen before a crash */
byte last_change; /* the last membership change that member 0 has applied */
byte crashes;

hidden byte entry, counted, match[MEMBERS]; /* temporaries */

#define STABLE(m) (member[m].log & member[m].wal)

inline become_follower(m, new_term) {
    member[m].term = new_term;
    member[m].leads = false
}

inline push(m, new_entry) {
    member[m].log = member[m].log | new_entry;
    publications = publications | (is_serving -> 0 : new_entry)
}

inline check_service() {
    CHECK(no_stale_read, !is_serving && !PLANTED(serves_before_rejoin) || INCLUDES(applied, shown))
}

/* ---- Raft ---- */

#define NEXT_ENTRY(m) ((member[m].log & -FIRST_OF(member[m].term)) + FIRST_OF(member[m].term))

inline propose(m) {
    member[m].leads && NEXT_ENTRY(m) < FIRST_OF(member[m].term + 1) ->
    entry = NEXT_ENTRY(m);
    push(m, entry)
}

inline elect(m, voter) {
    newest_term < TERMS && member[m].log >= member[voter].log &&
    member[m].wal == member[m].log && member[voter].wal == member[voter].log ->
    CHECK(no_write_is_lost, INCLUDES(member[m].log, acknowledged));
    newest_term++;
    become_follower(voter, newest_term);
    become_follower(m, newest_term);
    member[m].leads = true;
    push(m, FIRST_OF(newest_term))
}

inline receive(m, from) {
    member[from].leads && member[m].term <= member[from].term ->
    become_follower(m, member[from].term);
    member[m].log = member[from].log
}

/* The WAL catches up by one entry, which replaces any that conflict with it. */
inline write_entry(m) {
    !INCLUDES(member[m].wal, member[m].log) ->
    member[m].wal = STABLE(m) | OLDEST(member[m].log & ~member[m].wal)
}

/* The entries of `leader` for which it counts member m. */
#define COUNTS_MEMORY(m, leader) (m != leader && (PLANTED(ack_before_sync) || PLANTED(receipt_counts)))
#define MATCH(m, leader) \
    (member[m].term != member[leader].term -> 0 : \
     member[leader].log & (COUNTS_MEMORY(m, leader) -> member[m].log : STABLE(m)))

inline commit(m) {
    member[m].leads ->
    match[0] = MATCH(0, m);
    match[1] = MATCH(1, m);
    match[2] = MATCH(2, m);
    counted = match[0] & match[1] | match[0] & match[2] | match[1] & match[2] | (PLANTED(commit_alone) -> match[m] : 0);
    acknowledged = acknowledged | (counted >= FIRST_OF(member[m].term) -> counted : 0);
    REACH(commit_without_the_leaders_disk, member[m].term == newest_term && !INCLUDES(member[m].wal, acknowledged))
}

/* ---- member 0 ---- */

/* The member may know of every commit. */
#define COMMITTED (acknowledged & member[0].log)

/* The commit index follows the entries into the WAL. The files matter only if a crash can follow. */
inline write_commit_index() {
    INCLUDES(member[0].wal, COMMITTED) && crashes < CRASHES ->
    stored_commit = COMMITTED
}

#define NEXT_TO_APPLY OLDEST(COMMITTED & ~applied)

/* Any entry can be a membership change. */
inline apply(is_change) {
    COMMITTED != applied && (INCLUDES(STABLE(0), NEXT_TO_APPLY) || is_serving) &&
    (!is_change || INCLUDES(stored_commit, NEXT_TO_APPLY) || is_serving && PLANTED(change_ahead)) ->
    REACH(applied_from_memory, !INCLUDES(member[0].wal, NEXT_TO_APPLY));
    last_change = (is_change -> NEXT_TO_APPLY : last_change);
    applied = applied | NEXT_TO_APPLY;
    if
    :: (applied & publications) != 0 ->
        REACH(serves_again, shown != 0);
        is_serving = true;
        publications = 0
    :: else
    fi;
    check_service()
}

inline commit_database() {
    (INCLUDES(STABLE(0), applied) || PLANTED(database_ahead)) && crashes < CRASHES ->
    database = applied
}

inline crash(m) {
    crashes < CRASHES ->
    crashes++;
    become_follower(m, member[m].term);
    member[m].log = member[m].wal;
    if
    :: m == 0 ->
        /* boot__known_commit() */
        CHECK(membership_is_durable, INCLUDES((PLANTED(commit_forgotten) -> 0 : stored_commit | database), last_change));
        CHECK(database_is_in_the_wal, INCLUDES(member[0].wal, database));
        shown = shown | (is_serving -> applied : 0);
        applied = database;
        is_serving = false;
        publications = 0;
        check_service()
    :: else
    fi;
    if
    :: crashes == CRASHES -> stored_commit = 0; database = 0; last_change = 0
    :: else
    fi
}

init {
    if
    :: member[0].leads = true
    :: member[1].leads = true
    fi;
    do
    EACH_MEMBER(propose)
    EACH_PAIR(elect)
    EACH_PAIR(receive)
    EACH_MEMBER(write_entry)
    EACH_MEMBER(commit)
    STEP(write_commit_index())
    STEP(apply(false))
    STEP(apply(true))
    STEP(commit_database())
    EACH_MEMBER(crash)
    od
}
