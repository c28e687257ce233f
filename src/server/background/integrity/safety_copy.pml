/* Model of the copy of outvoted data, on one restored member. The other members appear as the compactions, verdicts and
 * snapshots that they send; server/member_status/fencing.pml checks the verdicts.
 *
 * The rules are those at the top of safety_copy.c, and the table in background/snapshots/install.c. The steps mirror
 * safety_copy_delays(), and the turn, the jobs and the start of that task.
 *
 * Property:
 *   last_copy_is_kept  The data that the member began with remains in its database, in a pinned transaction or in a file,
 *                      unless it turns out to be the cluster's.
 *
 * The code accepts one exception. While the hashes are computed, a compaction does not wait for the file. A restart
 * before the file is written can then lose the data, and so can a snapshot (`needs_keeping`).
 *
 * Left out:
 *   - Entries other than compactions, which remove no revision.
 *   - A member with a known digest, which copies nothing before its difference is found.
 *   - A full disk, the limit of kept databases, and --on-inconsistency=report. */
#include "model.pml"

FINDS(replaced_not_kept, last_copy_is_kept)

mtype = {
    NOT_NEEDED, NOT_STARTED, RUNNING, NO_MAJORITY, DATA_DIFFERS, /* enum comparison_status */
    IDLE, WRITE, KEEP, DELETE,                                   /* enum copy_step */
    NO_ENTRY, NEW_ENTRY, OLD_ENTRY,                              /* An old one was in the WAL at the start. */
    ABSENT, ORIGINAL, OTHER                                      /* the contents of a database */
};

bool resyncs; /* --on-inconsistency */
bool differs; /* from the cluster's data */

/* On disk. */
mtype database = ORIGINAL;
mtype file = ABSENT; /* db.unconfirmed */
bool is_original_kept; /* as db.replaced-* */
bool has_digest;
bool is_outvoted;
bool is_leader_copy;
bool is_installing; /* The WAL has the record of a snapshot. */
mtype compaction = NO_ENTRY;

/* In memory. */
mtype progress = NOT_STARTED;
bool needs_verification = true;
mtype pinned = ABSENT;
mtype step = IDLE;
bool must_keep;
bool has_safety_copy;

/* History, for the property. */
bool needs_keeping;

#define STATUS (is_outvoted -> DATA_DIFFERS : (needs_verification -> progress : NOT_NEEDED))
#define LACKS_COPY (file == ABSENT && !has_safety_copy)
#define IS_COPY_DUE (STATUS == DATA_DIFFERS -> !resyncs || pinned != ABSENT : STATUS == NO_MAJORITY)
#define WAITS_FOR_COPY (STATUS != RUNNING)
#define WAITS_FOR_PIN (pinned == ABSENT && compaction == NEW_ENTRY)
#define IS_DELAYED \
    (compaction != NO_ENTRY && STATUS != NOT_NEEDED && LACKS_COPY && (WAITS_FOR_COPY || WAITS_FOR_PIN))
#define IS_ON_DISK (database == ORIGINAL || file == ORIGINAL || is_original_kept)

inline check_copies() {
    CHECK(last_copy_is_kept, !needs_keeping || IS_ON_DISK || pinned == ORIGINAL)
}

inline lose_pin() {
    needs_keeping = needs_keeping && (IS_ON_DISK || pinned != ORIGINAL);
    pinned = ABSENT
}

/* ---- the cluster ---- */

inline advance_comparison(new_progress) {
    needs_verification ->
    progress = new_progress
}

inline get_verdict() {
    !is_installing ->
    is_outvoted = differs;
    has_digest = has_digest || !differs;
    is_leader_copy = is_leader_copy && differs;
    has_safety_copy = has_safety_copy && differs;
    needs_verification = false
}

inline receive_compaction() {
    compaction == NO_ENTRY ->
    compaction = NEW_ENTRY
}

inline apply_compaction() {
    compaction != NO_ENTRY && !IS_DELAYED && !is_installing ->
    REACH(compaction_relies_on_the_pin, differs && pinned == ORIGINAL && file == ABSENT);
    needs_keeping = needs_keeping && !(STATUS == RUNNING && compaction == OLD_ENTRY && LACKS_COPY && pinned == ABSENT);
    compaction = NO_ENTRY;
    database = OTHER;
    check_copies()
}

inline keep_database() {
    is_original_kept = is_original_kept || database == ORIGINAL && !PLANTED(replaced_not_kept)
}

inline replace_database(with_digest) {
    database = OTHER;
    differs = false;
    has_digest = with_digest;
    compaction = NO_ENTRY;
    is_installing = false
}

inline finish_installation(with_digest) {
    replace_database(with_digest);
    is_outvoted = false;
    has_safety_copy = false;
    needs_verification = false;
    must_keep = true;
    if
    :: step == IDLE -> lose_pin()
    :: else
    fi;
    check_copies()
}

inline save_snapshot() {
    differs && !is_installing && (resyncs || !is_outvoted) ->
    keep_database();
    is_leader_copy = true;
    is_installing = true
}

inline install_snapshot(with_digest) {
    is_installing ->
    finish_installation(with_digest)
}

/* The transfer takes longer than an iteration of the event loop, in which a pinned transaction begins to be written. */
inline resync() {
    resyncs && is_outvoted && !is_installing && (pinned == ABSENT || step == WRITE) ->
    keep_database();
    finish_installation(true)
}

/* ---- the task ---- */

inline turn() {
    must_keep = must_keep || STATUS == DATA_DIFFERS;
    if
    :: step != IDLE
    :: step == IDLE && file != ABSENT && (STATUS == DATA_DIFFERS || STATUS == NOT_NEEDED) ->
        step = (must_keep -> KEEP : DELETE)
    :: else ->
        if
        :: STATUS == NOT_NEEDED || !LACKS_COPY -> pinned = ABSENT
        :: STATUS != NOT_NEEDED && LACKS_COPY && (IS_COPY_DUE || IS_DELAYED) && (pinned != ABSENT || !is_installing) ->
            step = (IS_COPY_DUE || IS_DELAYED && WAITS_FOR_COPY -> WRITE : IDLE);
            pinned = (pinned == ABSENT -> database : pinned)
        :: else
        fi
    fi;
    check_copies()
}

inline finish_job() {
    step != IDLE ->
    REACH(copy_is_kept, step == KEEP && database != ORIGINAL && file == ORIGINAL);
    REACH(copy_is_deleted, step == DELETE);
    is_original_kept = is_original_kept || step == KEEP && file == ORIGINAL;
    has_safety_copy = has_safety_copy || step == KEEP && STATUS == DATA_DIFFERS;
    file = (step == WRITE -> pinned : ABSENT);
    pinned = ABSENT;
    step = IDLE;
    check_copies()
}

/* The next start completes an installation. */
inline crash(with_digest) {
    lose_pin();
    if
    :: is_installing -> replace_database(with_digest)
    :: else
    fi;
    compaction = (compaction == NO_ENTRY -> NO_ENTRY : OLD_ENTRY);
    progress = NOT_STARTED;
    needs_verification = !has_digest;
    step = IDLE;
    has_safety_copy = false;
    must_keep = STATUS == NOT_NEEDED || file != ABSENT && is_leader_copy;
    check_copies()
}

init {
    if
    :: resyncs = false
    :: resyncs = true
    fi;
    if
    :: differs = false
    :: differs = true
    fi;
    needs_keeping = differs;
    do
    STEP(advance_comparison(NOT_STARTED))
    STEP(advance_comparison(RUNNING))
    STEP(advance_comparison(NO_MAJORITY))
    STEP(get_verdict())
    STEP(receive_compaction())
    STEP(apply_compaction())
    STEP(save_snapshot())
    STEP(install_snapshot(false))
    STEP(install_snapshot(true))
    STEP(resync())
    STEP(turn())
    STEP(finish_job())
    STEP(crash(false))
    STEP(crash(true))
    od
}
