/* The state machine of the backup service. The other files are its parts: they do the work, and report events here.
 *
 *   follower.c   polls the cluster's revision, and checks that all endpoints belong to one cluster
 *   recorder.c   one watch over all keys, and the change files that are made of it; leases.c adds the TTLs
 *   prover.c     proves that the cluster continues the recorded history
 *   snapshots.c  downloads and stores snapshots
 *   probes.c     polls what a watch does not report: compactions, users and roles, v2 keys
 *   upkeep.c     deletes old files, merges small ones, and notices lost ones; volume.c frees space
 *   hook.c       runs --exec
 *   reporter.c   status.json and metrics
 *
 * A restore of the cluster reuses revision numbers for other writes. So after each reconnect, a proof (a comparison of
 * hashes) must show that the cluster continues the recorded history; otherwise a new timeline starts. A gRPC proxy
 * hides reconnects, so through one, files are held in memory until a periodic proof, called an audit, has succeeded.
 *
 * The states are those of enum backup_state. "Watching" is STARTING, RECONNECTING, AUDITING, PROVING or RECORDING.
 *
 *   from                 when                                                to
 *   -------------------  --------------------------------------------------  ------------
 *   IDLE                 a poll succeeds; no recorded revision is continued  STARTING
 *   IDLE                 a poll succeeds; a recorded revision is continued   RECONNECTING
 *   STARTING             the watch is created                                RECORDING
 *   other watching ones  the watch is created, or created again              PROVING
 *   PROVING              the proof succeeds                                  RECORDING
 *   PROVING, RECORDING   the watch ends, or the Raft term changes            RECONNECTING
 *   AUDITING, RECORDING  a poll fails                                        RECONNECTING
 *   RECORDING            through a proxy: an audit is due                    AUDITING
 *   watching             changes are lost                                    IDLE
 *   IDLE                 immediately after that, unless a snapshot is newer  EXPLAINING
 *   EXPLAINING           the cause was a compaction                          IDLE
 *   any                  the history or the cluster differs; shutdown        IDLE
 *
 * RECORDING is the only state in which changes are accepted and snapshots are started or accepted. It is entered only
 * by a proof, or from STARTING, which requires a new snapshot: no file can join two histories.
 *
 * The shutdown is a second, linear state machine: enum backup_phase. It is separate because the last proof passes
 * through the states above. */
#include "programs/backup_service/control.h"

#include "programs/backup_service/follower.h"
#include "programs/backup_service/hook.h"
#include "programs/backup_service/probes.h"
#include "programs/backup_service/prover.h"
#include "programs/backup_service/recorder.h"
#include "programs/backup_service/reporter.h"
#include "programs/backup_service/snapshots.h"
#include "programs/backup_service/upkeep.h"

#include <inttypes.h>

/* At shutdown, proving, writing and uploading the last files may take this long. */
#define STOP_NS (10 * NS_PER_SEC)
/* A proof reads the whole database. The pause after one is this many times its duration, up to the maximum, so that
 * audits take about a tenth of the time. */
#define AUDIT_PAUSE_FACTOR 9
#define AUDIT_PAUSE_MAX_NS (60 * NS_PER_SEC)
/* An idle cluster is audited too, because a restore can end at the recorded revision. */
#define AUDIT_IDLE_POLLS 60

/* ---- states ---------------------------------------------------------------------------------- */

#define IN(name) (1u << BACKUP_##name)
#define WATCHING (IN(STARTING) | IN(RECONNECTING) | IN(AUDITING) | IN(PROVING) | IN(RECORDING))
#define ANY_STATE ((1u << BACKUP_STATE_COUNT) - 1)

static const unsigned next_states[BACKUP_STATE_COUNT] = {
    [BACKUP_IDLE] = IN(IDLE) | IN(STARTING) | IN(RECONNECTING) | IN(EXPLAINING),
    [BACKUP_STARTING] = IN(IDLE) | IN(RECORDING),
    [BACKUP_RECONNECTING] = IN(IDLE) | IN(PROVING),
    [BACKUP_AUDITING] = IN(IDLE) | IN(PROVING) | IN(RECONNECTING),
    [BACKUP_PROVING] = IN(IDLE) | IN(PROVING) | IN(RECONNECTING) | IN(RECORDING),
    [BACKUP_RECORDING] = IN(IDLE) | IN(PROVING) | IN(RECONNECTING) | IN(AUDITING),
    [BACKUP_EXPLAINING] = IN(IDLE),
};

static bool is_in(const struct backup_service *service, unsigned states)
{
    return (states & (1u << service->backup.state)) != 0;
}

/* Changes the state, and cancels the prover's work, which belongs to the old state. */
static void set_state(struct backup_service *service, enum backup_state state)
{
    ASSERT((next_states[service->backup.state] & (1u << state)) != 0);
    ASSERT(state == BACKUP_IDLE || service->phase <= PHASE_VERIFYING);
    prover_cancel(service->prover);
    service->backup.state = state;
}

static bool is_proven(const struct backup *backup)
{
    return backup->state == BACKUP_RECORDING &&
           recorder_is_connected(
               CONTAINER_OF_CONST(backup, struct backup_service, backup)->recorder);
}

/* ---- the directory --------------------------------------------------------------------------- */

/* Starts a maintenance pass. It checks for lost files only while the recorded changes should be restorable. */
static void begin_upkeep(struct backup_service *service)
{
    const struct backup *backup = &service->backup;
    bool has_chain = is_proven(backup) && backup->required_snapshot_revision == 0;
    upkeep_begin(service->upkeep, has_chain ? recorder_stored(service->recorder) : 0,
                 hook_is_ready(service->hook_runner), hook_last_file(service->hook_runner));
}

/* Advances status.covered to the pending point once that can be restored: its changes are on disk, and no snapshot
 * is missing or has outdated users and roles. */
static void update_coverage(struct backup_service *service)
{
    struct backup *backup = &service->backup;
    if (service->reached.revision != 0 && backup->required_snapshot_revision == 0 &&
        !backup->is_auth_stale && recorder_stored(service->recorder) >= service->reached.revision) {
        backup->status.covered = service->reached;
        service->reached.revision = 0;
        if (!service->has_covered) {
            service->has_covered = true;
            reporter_write(service->reporter);
        }
    }
}

/* Makes the point pending, unless an earlier one still is. Always taking the newest could starve the coverage,
 * because points can advance as fast as files are written. */
static void on_reached(struct backup_service *service, const struct backup_event *event)
{
    if (service->reached.revision == 0) {
        service->reached = *event->point;
    }
    update_coverage(service);
}

/* Extends the known end of the file's timeline (backup/ends.h), and starts a maintenance pass. */
static void on_file_stored(struct backup_service *service, const struct backup_event *event)
{
    struct backup *backup = &service->backup;
    if (event->file->timeline == backup->status.timeline) {
        backup_end_extend(&backup->end, backup_end_of_file(event->file));
        update_coverage(service);
    } else {
        backup_ends_add(&backup->ended, backup_end_of_file(event->file));
    }
    begin_upkeep(service);
}

static void on_upkeep_due(struct backup_service *service, const struct backup_event *event)
{
    begin_upkeep(service);
}

static void on_space_changed(struct backup_service *service, const struct backup_event *event)
{
    recorder_note_space(service->recorder);
}

static void on_upload_due(struct backup_service *service, const struct backup_event *event)
{
    hook_offer(service->hook_runner, event->file);
}

static void on_uploaded(struct backup_service *service, const struct backup_event *event)
{
    reporter_write(service->reporter);
    begin_upkeep(service);
}

static void on_upload_failed(struct backup_service *service, const struct backup_event *event)
{
    reporter_write(service->reporter);
}

/* ---- snapshots ------------------------------------------------------------------------------- */

/* Forgets the leases whose TTLs are already in change files, because the new snapshot will contain them. */
static void on_snapshot_begun(struct backup_service *service, const struct backup_event *event)
{
    recorder_forget_leases(service->recorder);
}

/* Updates what the service knows about its newest snapshot, and clears the needs that this one satisfies. */
static void adopt_snapshot(struct backup *backup, const struct backup_file *file,
                           const struct backup_snapshot_info *info)
{
    struct changefile_point *newest = &backup->status.snapshot;
    if (file->last > newest->revision || file->ms > newest->ms) {
        *newest = (struct changefile_point){.revision = file->last, .ms = file->ms};
    }
    if (!backup_auth_is_same(&backup->auth, &info->auth)) {
        backup->users_snapshot = (struct changefile_point){.revision = file->last, .ms = file->ms};
    }
    backup->auth = info->auth;
    backup->snapshot_index = info->index;
    backup->is_auth_stale = backup->is_restore_oversized = false;
    backup->recorded_compaction = info->compact_revision;
    backup->restore_bytes = info->size;
    backup->required_snapshot_revision =
        file->last >= backup->required_snapshot_revision ? 0 : backup->required_snapshot_revision;
}

static void on_snapshot_stored(struct backup_service *service, const struct backup_event *event)
{
    struct backup *backup = &service->backup;
    if (event->file->timeline == backup->status.timeline) {
        adopt_snapshot(backup, event->file, event->info);
        /* The gap is on record if the snapshot's label names it. */
        backup->gap_after = event->revision == backup->gap_after ? 0 : backup->gap_after;
    }
    on_file_stored(service, event);
    bool is_urgent = backup->required_snapshot_revision != 0 || backup->gap_after != 0;
    snapshots_schedule(service->snapshots, is_urgent ? 0 : backup->options.snapshot_ns);
    if (backup->required_snapshot_revision == 0 && !backup->is_stopping) {
        snapshots_request_hash(service->snapshots, recorder_last(service->recorder));
    }
}

static void on_hash_received(struct backup_service *service, const struct backup_event *event)
{
    recorder_add_hash(service->recorder, event->hash);
}

static void on_auth_changed(struct backup_service *service, const struct backup_event *event)
{
    service->backup.is_auth_stale = true;
    snapshots_schedule(service->snapshots, 0);
}

static void on_snapshot_due(struct backup_service *service, const struct backup_event *event)
{
    snapshots_schedule(service->snapshots, 0);
}

static void on_oversized(struct backup_service *service, const struct backup_event *event)
{
    service->backup.is_restore_oversized = true;
    snapshots_schedule(service->snapshots, 0);
}

/* ---- breaks in the history ------------------------------------------------------------------- */

/* Enters BACKUP_IDLE, and sets recording to resume after the last received revision. */
static void stop_recording(struct backup_service *service)
{
    bool was_watching = is_in(service, WATCHING);
    set_state(service, BACKUP_IDLE);
    recorder_stop(service->recorder);
    if (was_watching) {
        service->resume.from = recorder_last(service->recorder);
        service->resume.checksum = 0;
    }
    service->reached.revision = 0;
}

/* Continues the timeline after the changes following `revision` were compacted away: from the newest snapshot if
 * that is past the gap, and otherwise from the cluster's current revision, with a new snapshot. */
static void skip_gap(struct backup_service *service, int64_t revision)
{
    struct backup *backup = &service->backup;
    int64_t snapshot = backup->status.snapshot.revision;
    backup->gap_after = revision;
    set_state(service, BACKUP_IDLE);
    LOG_ERROR(backup->log,
              "the backup has a gap: the cluster compacted revisions before they were backed up; "
              "resuming from a newer snapshot",
              log_i64("first-missing-revision", revision + 1));
    service->resume.from =
        backup->required_snapshot_revision == 0 && snapshot > revision ? snapshot : 0;
    if (service->resume.from == 0) {
        snapshots_cancel(service->snapshots);
    }
    follower_poll_now(service->follower);
}

/* Stops recording, and makes the next poll start a new timeline. */
static void abandon_timeline(struct backup_service *service, const char *why)
{
    stop_recording(service);
    snapshots_cancel(service->snapshots);
    errf(&service->new_timeline_reason, ERR_INVALID, "%s", why);
    service->resume.new_timeline_reason = service->new_timeline_reason.text;
    follower_poll_now(service->follower);
}

/* Skips the gap if a newer snapshot exists. Otherwise the prover decides whether a compaction or a restore caused
 * it. */
static void on_changes_lost(struct backup_service *service, const struct backup_event *event)
{
    const struct backup *backup = &service->backup;
    stop_recording(service);
    int64_t revision = recorder_last(service->recorder);
    if (backup->required_snapshot_revision == 0 && backup->status.snapshot.revision > revision) {
        skip_gap(service, revision);
    } else {
        set_state(service, BACKUP_EXPLAINING);
        prover_explain(service->prover, revision);
    }
}

static void on_gap(struct backup_service *service, const struct backup_event *event)
{
    skip_gap(service, event->revision);
}

static void on_diverged(struct backup_service *service, const struct backup_event *event)
{
    abandon_timeline(service, event->why);
}

static void on_files_lost(struct backup_service *service, const struct backup_event *event)
{
    struct backup *backup = &service->backup;
    if (backup->is_proxied) {
        abandon_timeline(service, event->why); /* The held changes can no longer be proven. */
        return;
    }
    LOG_ERROR(backup->log, "the backup is incomplete; taking a snapshot to repair it",
              log_error(event->why));
    backup->required_snapshot_revision = event->revision;
    /* Have the next snapshot's label record a gap after the newest snapshot. Only such a gap could be mistaken for
     * expired change files. */
    backup->gap_after = backup->status.snapshot.revision;
    snapshots_schedule(service->snapshots, 0);
}

static void on_cluster_changed(struct backup_service *service, const struct backup_event *event)
{
    stop_recording(service);
    snapshots_cancel(service->snapshots);
}

/* Stops recording. It stays stopped until all endpoints agree on the cluster ID, because no poll is reported before. */
static void on_other_cluster(struct backup_service *service, const struct backup_event *event)
{
    stop_recording(service);
    follower_note_cluster(service->follower, event->cluster_id);
}

/* ---- the watch and its proof ----------------------------------------------------------------- */

/* Replaces the watch. The creation of the new one starts a proof (on_watch_created). */
static void restart_watch(struct backup_service *service, enum backup_state state)
{
    set_state(service, state);
    recorder_restart_watch(service->recorder);
}

/* Forces a proof if the Raft term has changed, because a restore starts a new term. */
static void on_term_seen(struct backup_service *service, const struct backup_event *event)
{
    bool has_changed = event->term != 0 && service->term != 0 && event->term != service->term;
    service->term = event->term != 0 ? event->term : service->term;
    if (has_changed && is_in(service, IN(PROVING) | IN(RECORDING))) {
        restart_watch(service, BACKUP_RECONNECTING);
    }
}

static void on_watch_ended(struct backup_service *service, const struct backup_event *event)
{
    if (is_in(service, IN(PROVING) | IN(RECORDING))) {
        set_state(service, BACKUP_RECONNECTING);
    }
}

/* Enters BACKUP_RECORDING after a proof that took `proof_ns`: schedules the next audit, and releases the held change
 * files and snapshot. */
static void accept_cluster(struct backup_service *service, uint64_t proof_ns)
{
    struct backup *backup = &service->backup;
    uint64_t pause_ns = AUDIT_PAUSE_FACTOR * proof_ns;
    set_state(service, BACKUP_RECORDING);
    service->proof_ended = loop_now(backup->loop);
    service->audit_due = service->proof_ended + MIN(pause_ns, AUDIT_PAUSE_MAX_NS);
    recorder_release(service->recorder); /* This can change the state again. */
    /* Take a new snapshot if the cluster has had users and may have been restored. The proof covers only keys, and
     * after a restore the same auth revision may stand for other users. */
    if (service->may_be_restored && backup->auth.revision > 1) {
        backup->is_auth_stale = true;
        snapshots_schedule(service->snapshots, 0);
    }
    backup__set_trouble(backup, TROUBLE_PROOF, NULL);
    snapshots_resume(service->snapshots);
    follower_poll_now(service->follower);
    service->proven_term = service->term;
}

static void on_watch_created(struct backup_service *service, const struct backup_event *event)
{
    service->backup.connects++;
    service->term = event->term != 0 ? event->term : service->term;
    /* A term above the last proven one suggests a leader change. Any other unplanned reconnect may be a restore. */
    service->may_be_restored = !is_in(service, IN(STARTING) | IN(AUDITING)) &&
                               (service->proven_term == 0 || service->term <= service->proven_term);
    if (is_in(service, IN(STARTING))) {
        accept_cluster(service, 0);
    } else {
        set_state(service, BACKUP_PROVING);
        prover_begin(service->prover);
    }
}

/* Starts an attempt at the newest revision in the backup. Postpones it while files are being written, because the
 * proof reads the directory. */
static void on_proof_due(struct backup_service *service, const struct backup_event *event)
{
    if (!recorder_is_idle(service->recorder) || snapshots_is_storing(service->snapshots)) {
        prover_postpone(service->prover);
        return;
    }
    int64_t last = recorder_last(service->recorder);
    int64_t revision = MAX(last, service->backup.status.snapshot.revision);
    snapshots_limit(service->snapshots, revision);
    prover_attempt(service->prover, last, revision);
}

/* Has the prover hash the backup: the files on disk, followed by the held ones. */
static void on_cluster_hashed(struct backup_service *service, const struct backup_event *event)
{
    struct buf held = {0};
    int64_t released = recorder_copy_held(service->recorder, &held);
    prover_hash_files(service->prover, MAX(released, service->backup.status.snapshot.revision),
                      &held);
}

static void on_proven(struct backup_service *service, const struct backup_event *event)
{
    accept_cluster(service, event->ns);
}

/* Restarts the watch to force a proof. Does nothing while the snapshot that a proof needs is missing. */
static void start_audit(struct backup_service *service)
{
    if (is_proven(&service->backup) && service->backup.required_snapshot_revision == 0) {
        restart_watch(service, BACKUP_AUDITING);
    }
}

/* Through a proxy, an audit is due after the pause if change files or a snapshot are held, or if the cluster is idle
 * and has had no proof for AUDIT_IDLE_POLLS. */
static bool is_audit_due(const struct backup_service *service)
{
    const struct backup *backup = &service->backup;
    mono_ns now = loop_now(backup->loop);
    bool is_wanted =
        (recorder_is_holding(service->recorder) && recorder_has_waiting_files(service->recorder)) ||
        snapshots_is_held(service->snapshots) ||
        (!recorder_has_open_file(service->recorder) &&
         now >= service->proof_ended + AUDIT_IDLE_POLLS * backup->poll_ns);
    return backup->is_proxied && is_wanted && now >= service->audit_due;
}

/* ---- polls ----------------------------------------------------------------------------------- */

static void start_timeline(struct backup_service *service, uint64_t cluster_id)
{
    struct backup *backup = &service->backup;
    struct backup_status *status = &backup->status;
    char id[BACKUP_TIMELINE_LEN + 1];
    bool is_first = status->timeline == 0 && status->cluster_id == 0;
    ASSERT(backup->state == BACKUP_IDLE);
    status->timeline =
        backup_timeline_new(backup__now(backup), env_random_u64(backup->env), status->timeline);
    backup_ends_add(&backup->ended, backup->end);
    backup->end = (struct backup_end){.timeline = status->timeline};
    backup_timeline_text(status->timeline, id);
    if (is_first) {
        LOG_INFO(backup->log, "starting a timeline", log_str("timeline", id),
                 log_hex("cluster-id", cluster_id));
    } else {
        LOG_WARN(backup->log,
                 "starting a new backup timeline from a new snapshot; older timelines can still be "
                 "restored with --timeline",
                 log_str("timeline", id), log_hex("cluster-id", cluster_id),
                 log_str("reason", service->resume.new_timeline_reason));
        backup->timelines_started++;
    }
    status->cluster_id = cluster_id;
    status->covered = status->snapshot = status->uploaded = (struct changefile_point){0};
    backup->compact_revision = 0;
    status->inode = service->inode;
    backup->snapshot_index = 0;
    backup->users_snapshot = (struct changefile_point){0};
    backup->gap_after = 0;
    service->resume = (struct backup_resume){0};
    reporter_write(service->reporter);
}

/* Starts the watch at the resume position. Without one, starts at the cluster's `revision`, and requires a new
 * snapshot. */
static void start_recording(struct backup_service *service, int64_t revision)
{
    struct backup *backup = &service->backup;
    struct backup_resume *resume = &service->resume;
    bool is_continued = resume->from != 0;
    if (!is_continued) {
        *resume = (struct backup_resume){.from = revision};
        backup->required_snapshot_revision = revision;
    }
    service->has_covered = false;
    LOG_INFO(backup->log, "recording changes", log_i64("after-revision", resume->from));
    set_state(service, is_continued ? BACKUP_RECONNECTING : BACKUP_STARTING);
    recorder_start(service->recorder, resume->from, resume->checksum);
    bool is_urgent =
        backup->required_snapshot_revision != 0 || backup->is_auth_stale || backup->gap_after != 0;
    snapshots_schedule(service->snapshots, is_urgent ? 0 : resume->wait_ns);
}

/* Starts a new timeline if the poll alone shows a restore: the cluster ID has changed, or the revision has gone
 * back. After a gap, even an equal revision counts, because the lost changes came after it. */
static void check_for_restore(struct backup_service *service, const struct backup_event *poll)
{
    uint64_t known = service->backup.status.cluster_id;
    struct errbuf why;
    bool is_after_gap = service->resume.from == 0;
    if (known != 0 && known != poll->cluster_id) {
        errf(&why, ERR_INVALID,
             "the cluster ID has changed: the backup so far is of cluster %" PRIx64
             ", but the endpoints now serve cluster %" PRIx64,
             known, poll->cluster_id);
        abandon_timeline(service, why.text);
    } else if (poll->revision < service->recorded_at_poll ||
               (is_after_gap && poll->revision == service->recorded_at_poll)) {
        errf(&why, ERR_INVALID,
             "the cluster was restored: its revision went back from %" PRId64 " to %" PRId64,
             service->recorded_at_poll, poll->revision);
        abandon_timeline(service, why.text);
    }
}

static void on_poll_sent(struct backup_service *service, const struct backup_event *event)
{
    int64_t last = MAX(recorder_last(service->recorder), service->resume.from);
    service->recorded_at_poll = MAX(last, service->backup.status.snapshot.revision);
}

/* Checks for a restore. Then, while recording, dates the received changes and runs the probes; while idle, starts
 * recording. */
static void on_polled(struct backup_service *service, const struct backup_event *event)
{
    struct backup *backup = &service->backup;
    if (service->resume.new_timeline_reason == NULL) {
        check_for_restore(service, event);
    }
    on_term_seen(service, event);
    if (service->resume.new_timeline_reason != NULL) {
        start_timeline(service, event->cluster_id);
    }
    backup->status.cluster_id = event->cluster_id;
    if (is_proven(backup)) {
        recorder_on_poll(service->recorder, event->revision, (int64_t)(event->ns / NS_PER_MS) + 1);
        probes_poll(service->probes, event->revision, recorder_is_idle(service->recorder),
                    snapshots_is_busy(service->snapshots));
        if (is_audit_due(service)) {
            start_audit(service);
        }
    } else if (is_in(service, IN(IDLE))) {
        start_recording(service, event->revision);
    }
}

/* Forces a full reconnect and proof, also instead of a routine audit: the outage may be a restore, which a proxy can
 * hide from the watch. */
static void on_poll_failed(struct backup_service *service, const struct backup_event *event)
{
    if (is_in(service, IN(AUDITING))) {
        set_state(service, BACKUP_RECONNECTING);
    } else if (is_proven(&service->backup)) {
        restart_watch(service, BACKUP_RECONNECTING);
    }
}

static void on_proxy_checked(struct backup_service *service, const struct backup_event *event)
{
    if (!is_in(service, WATCHING)) {
        follower_poll_now(service->follower);
    }
}

static void on_refused(struct backup_service *service, const struct backup_event *event)
{
    control_fail(service, event->why);
}

/* ---- events ---------------------------------------------------------------------------------- */

/* Jobs and polls outlive the state that started them, so their events can arrive in any state. */
static const struct {
    unsigned states; /* in which the event can occur */
    void (*handle)(struct backup_service *service, const struct backup_event *event);
} events[EVENT_KIND_COUNT] = {
    [EVENT_POLL_SENT] = {ANY_STATE, on_poll_sent},
    [EVENT_POLLED] = {ANY_STATE, on_polled},
    [EVENT_POLL_FAILED] = {ANY_STATE, on_poll_failed},
    [EVENT_REFUSED] = {ANY_STATE, on_refused},
    [EVENT_CLUSTER_CHANGED] = {ANY_STATE, on_cluster_changed},
    [EVENT_PROXY_CHECKED] = {ANY_STATE, on_proxy_checked},
    [EVENT_WATCH_CREATED] = {WATCHING, on_watch_created},
    [EVENT_WATCH_ENDED] = {WATCHING, on_watch_ended},
    [EVENT_TERM_SEEN] = {IN(RECORDING), on_term_seen},
    [EVENT_REACHED] = {IN(RECORDING), on_reached},
    [EVENT_CHANGES_STORED] = {ANY_STATE, on_file_stored},
    [EVENT_CHANGES_LOST] = {WATCHING, on_changes_lost},
    [EVENT_OTHER_CLUSTER] = {WATCHING | IN(EXPLAINING), on_other_cluster},
    [EVENT_PROOF_DUE] = {IN(PROVING), on_proof_due},
    [EVENT_CLUSTER_HASHED] = {IN(PROVING), on_cluster_hashed},
    [EVENT_PROVEN] = {IN(PROVING), on_proven},
    [EVENT_DIVERGED] = {IN(PROVING) | IN(EXPLAINING), on_diverged},
    [EVENT_GAP] = {IN(EXPLAINING), on_gap},
    [EVENT_SNAPSHOT_BEGUN] = {IN(RECORDING), on_snapshot_begun},
    [EVENT_SNAPSHOT_STORED] = {ANY_STATE, on_snapshot_stored},
    [EVENT_HASH_RECEIVED] = {IN(RECORDING), on_hash_received},
    [EVENT_AUTH_CHANGED] = {ANY_STATE, on_auth_changed},
    [EVENT_OVERSIZED] = {ANY_STATE, on_oversized},
    [EVENT_UPKEEP_DUE] = {ANY_STATE, on_upkeep_due},
    [EVENT_SPACE_CHANGED] = {ANY_STATE, on_space_changed},
    [EVENT_SNAPSHOT_DUE] = {ANY_STATE, on_snapshot_due},
    [EVENT_FILES_LOST] = {ANY_STATE, on_files_lost},
    [EVENT_UPLOAD_DUE] = {ANY_STATE, on_upload_due},
    [EVENT_UPLOADED] = {ANY_STATE, on_uploaded},
    [EVENT_UPLOAD_FAILED] = {ANY_STATE, on_upload_failed},
};

static void dispatch(struct backup *backup, const struct backup_event *event)
{
    struct backup_service *service = CONTAINER_OF(backup, struct backup_service, backup);
    ASSERT(is_in(service, events[event->kind].states));
    events[event->kind].handle(service, event);
}

/* ---- the life cycle -------------------------------------------------------------------------- */

static void on_stop_deadline(struct timer *timer)
{
    CONTAINER_OF(timer, struct backup_service, stop)->is_out_of_time = true;
}

static bool is_phase_done(const struct backup_service *service)
{
    const struct backup *backup = &service->backup;
    switch (service->phase) {
    case PHASE_RUNNING:
        return backup->is_stopping || service->has_failed;
    case PHASE_VERIFYING: /* If the proof fails, the next run records those changes again. */
        return service->is_out_of_time || loop_now(backup->loop) >= service->verify_deadline ||
               backup->required_snapshot_revision != 0 || !recorder_is_holding(service->recorder);
    case PHASE_FLUSHING:
        return service->is_out_of_time || recorder_is_idle(service->recorder);
    case PHASE_UPLOADING: /* The next run uploads any remaining files. */
        return service->is_out_of_time || !backup->status.has_hook ||
               (upkeep_is_idle(service->upkeep) && !hook_is_running(service->hook_runner) &&
                !snapshots_is_storing(service->snapshots));
    case PHASE_ABORTING:
        return !hook_is_running(service->hook_runner);
    case PHASE_REPORTING:
        return reporter_is_idle(service->reporter);
    case PHASE_OPENED:
    case PHASE_STOPPED:
        break;
    }
    return false;
}

static void enter_next_phase(struct backup_service *service)
{
    struct backup *backup = &service->backup;
    struct errbuf why;
    ASSERT(service->phase < PHASE_STOPPED);
    switch (++service->phase) {
    case PHASE_VERIFYING:
        backup->is_stopping = true;
        snapshots_cancel(service->snapshots);
        timer_start(backup->loop, &service->stop, env_now_mono(backup->env) + STOP_NS);
        service->verify_deadline = loop_now(backup->loop) + STOP_NS / 2;
        break;
    case PHASE_FLUSHING: /* Unlike stop_recording(), this lets the last file extend the coverage. */
        set_state(service, BACKUP_IDLE);
        recorder_stop(service->recorder);
        break;
    case PHASE_UPLOADING:
        if (!recorder_is_idle(service->recorder)) {
            errf(&why, ERR_IO, "the changes after revision %" PRId64 " could not be written to %s",
                 recorder_stored(service->recorder), backup->options.path);
            control_fail(service, why.text);
        }
        hook_skip_retry_pause(service->hook_runner);
        begin_upkeep(service);
        break;
    case PHASE_ABORTING:
        hook_abort(service->hook_runner);
        break;
    case PHASE_REPORTING:
        if (backup->status.unsent > 0) {
            LOG_WARN(
                backup->log,
                "the backup service is stopping with files not yet uploaded by --exec; it will "
                "upload them at its next start",
                log_u64("files", backup->status.unsent));
        }
        timer_stop(backup->loop, &service->stop);
        reporter_write(service->reporter);
        break;
    case PHASE_OPENED:
    case PHASE_RUNNING:
    case PHASE_STOPPED:
        break;
    }
}

void control_start(struct backup_service *service)
{
    ASSERT(service->phase == PHASE_OPENED);
    service->backup.on_event = dispatch;
    service->backup.is_proven = is_proven;
    service->inode = service->resume.inode;
    timer_init(&service->stop, on_stop_deadline);
    enter_next_phase(service);
    follower_poll_now(service->follower);
}

void control_fail(struct backup_service *service, const char *message)
{
    service->has_failed = true;
    service->backup.options.on_error(service->backup.options.ctx, message);
}

void backup_service_stop(struct backup_service *service)
{
    service->is_out_of_time = service->backup.is_stopping;
    service->backup.is_stopping = true;
}

bool backup_service_step(struct backup_service *service)
{
    ASSERT(service->phase != PHASE_OPENED);
    while (is_phase_done(service)) {
        enter_next_phase(service);
    }
    if (service->phase == PHASE_VERIFYING) {
        start_audit(service);
    }
    return service->phase != PHASE_STOPPED;
}
