/* The steps, in replay():
 *   1. Read the newest .snap file and the WAL after it.
 *   2. Copy the database, and open a state machine on the copy.
 *   3. Apply the entries, first the committed ones and then the rest.
 *   4. Collect warnings about the data, and the time at which the member was last up to date. */
#include "offline/member_replay.h"

#include "codec/proto/raftpb.h"
#include "datadir/pairing.h"
#include "datadir/rollback.h"
#include "datadir/state_file.h"
#include "datadir/stored_dialects.h"
#include "machine/machine.h"
#include "offline/snapshot_file.h"
#include "state/timeline.h"

/* A member keeps member/times within a few megabytes. A larger file is ignored, and the time is then unknown. */
#define TIMES_BYTES_MAX ((size_t)64 << 20)

struct replayer {
    const struct member_replay_options *options;
    const struct config *config;
    struct disk *disk;
    struct member_replay *out;
    struct errbuf *why;
    struct wal_summary summary;
    raft_index newest_snapshot; /* of the WAL's snapshot records */
    struct snap snap;           /* zero if the WAL is complete */
    struct wal_contents log;
    struct machine *machine;
};

/* ---- the files ------------------------------------------------------------------------------- */

static enum err refuse_missing_snapshot(struct errbuf *why)
{
    return errf(
        why, ERR_CORRUPT,
        "the last Raft snapshot is missing or not installed; if --wal-dir is right, copy the "
        "data, and start the member once with --force-new-cluster, which tries to repair "
        "that");
}

static FALLIBLE read_log(struct replayer *r)
{
    const char *wal_dir = config_wal_dir(r->config);
    struct wal_position *positions = NULL;
    struct raftpb_metadata metadata;
    size_t count = 0;
    bool has_wal = false;
    TRY(wal_exists(r->disk, wal_dir, &has_wal, r->why));
    if (!has_wal) {
        return errf(r->why, ERR_NOT_FOUND, "%s has no WAL; check --wal-dir", wal_dir);
    }
    TRY(wal_scan(r->disk, wal_dir, wal_summary_add, &r->summary, &positions, &count, r->why));
    r->newest_snapshot = count == 0 ? 0 : positions[count - 1].index;
    enum err err = snap_load_matching(r->disk, config_snap_dir(r->config), positions, count,
                                      &r->snap, NULL, r->why);
    mem_free(positions);
    TRY(err == ERR_NOT_FOUND ? ERR_OK : err);
    if (err == ERR_NOT_FOUND && r->newest_snapshot > 0) {
        return refuse_missing_snapshot(r->why);
    }
    const struct wal_position start = {.index = r->snap.index, .term = r->snap.term};
    TRY(wal_read(r->disk, wal_dir, start, &r->log, r->why));
    count = r->log.entry_count;
    r->out->last_index = r->snap.index + count;
    r->out->last_term = count == 0 ? r->snap.term : r->log.entries[count - 1].term;
    if (raftpb_metadata_decode(buf_slice(&r->log.metadata), &metadata) != ERR_OK ||
        r->out->last_index == 0) {
        return errf(r->why, ERR_INVALID, "the WAL in %s has no entries or no member ID", wal_dir);
    }
    r->out->cluster_id = metadata.cluster_id;
    r->out->member_id = metadata.node_id;
    return ERR_OK;
}

static FALLIBLE copy_database(struct replayer *r)
{
    const struct snapshot_copy copy = {.disk = r->disk,
                                       .source = config_backend_path(r->config),
                                       .target = r->out->database,
                                       .skip_hash_check = true,
                                       .progress = r->options->progress,
                                       .ctx = r->options->ctx};
    return snapshot_file_copy(&copy, r->why);
}

/* Fails if the WAL and the database do not belong together, or if the WAL does not cover the database's index. */
static FALLIBLE check_pairing(struct replayer *r)
{
    struct backend *backend = r->machine->backend;
    const struct pairing pairing = {.config = r->config,
                                    .disk = r->disk,
                                    .wal = &r->summary,
                                    .newest_snapshot = r->newest_snapshot,
                                    .snap = r->snap.index > 0 ? &r->snap : NULL,
                                    .backend = backend};
    TRY(pairing_check(&pairing, r->why));
    if (backend_consistent_index(backend) < r->snap.index) {
        return refuse_missing_snapshot(r->why);
    }
    if (backend_consistent_index(backend) > r->out->last_index) {
        return errf(r->why, ERR_CORRUPT,
                    "the WAL ends before the database does; check --wal-dir, or restore from "
                    "member/snap/db");
    }
    return ERR_OK;
}

static FALLIBLE read_state_file(const struct replayer *r, enum side_file which, struct buf *out)
{
    const struct state_file_options options = {.env = r->options->env,
                                               .dir = config_member_dir(r->config),
                                               .which = which,
                                               .cluster_id = r->out->cluster_id,
                                               .member_id = r->out->member_id};
    return state_file_read(&options, out, r->why);
}

/* ---- the entries ----------------------------------------------------------------------------- */

/* The restore replaces Raft's configuration, so a change only has to reach the member list. */
static enum err replayer_on_conf_change(void *ctx, const struct raft_conf_change *,
                                        struct raft_conf_state *out)
{
    const struct replayer *r = ctx;
    *out = r->machine->conf_state;
    return ERR_OK;
}

static void ignore_publication(void *, member_id)
{
}

static void ignore_versions(void *, bool)
{
}

static void ignore_result(void *, const struct machine_done *done)
{
    ASSERT(done->stream == NULL); /* Only the proposer of an entry gets its response. */
}

static void ignore_compaction(void *, int64_t)
{
}

static void ignore_watchers(void *)
{
}

static FALLIBLE open_machine(struct replayer *r)
{
    const struct machine_options options = {.env = r->options->env,
                                            .version = CONFIG_ETCD_VERSION,
                                            .member_dir = r->options->work_dir,
                                            .log = config_log(r->config),
                                            .unstated_learner_limit = r->config->max_learners,
                                            .hooks = {.ctx = r,
                                                      .conf_change = replayer_on_conf_change,
                                                      .published = ignore_publication,
                                                      .versions = ignore_versions,
                                                      .done = ignore_result,
                                                      .compacted = ignore_compaction,
                                                      .watch_wake = ignore_watchers}};
    /* The restore syncs the file when it has made its own changes. */
    const struct backend_options database = {
        .env = r->options->env, .path = r->out->database, .no_sync = true};
    r->machine = machine_new(&options);
    r->machine->replay_end = r->out->last_index;
    machine_identify(r->machine, r->out->member_id, r->out->cluster_id);
    TRY(machine_open(r->machine, &database, r->why));
    TRY(check_pairing(r));
    machine_start_at(r->machine, r->snap.index, &r->snap.conf_state);
    TRY(machine_load_document(r->machine, r->snap.data, r->why));
    return machine_load(r->machine, r->why);
}

/* Sets the rules for entries that do not state their dialect, as a server does at startup: from member/dialect, or
 * else from the database. */
static void choose_dialects(struct replayer *r)
{
    struct dialects *dialects = &r->machine->dialects;
    struct buf stored = {0};
    if (read_state_file(r, SIDE_FILE_DIALECT, &stored) == ERR_OK) {
        stored_dialects_decode(buf_slice(&stored), dialects);
    }
    if (dialects->unstated_until != UINT64_MAX) {
        (void)stored_dialects_infer(r->machine->backend, dialects);
    }
    buf_fini(&stored);
}

static void apply_until(struct replayer *r, raft_index index)
{
    struct machine *machine = r->machine;
    ASSERT(index <= r->out->last_index);
    while (machine->applied < index) {
        uint64_t budget = UINT64_MAX;
        const struct raft_entry *entry = &r->log.entries[machine->applied - r->snap.index];
        for (bool is_applied = machine_apply(machine, entry, NULL, &budget); !is_applied;) {
            is_applied = machine_step(machine, &budget);
        }
        while (backend_is_congested(machine->backend)) {
            env_poll(r->options->env, UINT64_MAX);
        }
    }
}

static FALLIBLE apply_log(struct replayer *r)
{
    struct machine *machine = r->machine;
    struct member_replay *out = r->out;
    raft_index committed = r->log.hard_state.commit;
    choose_dialects(r);
    /* The database already has the entries up to its own index, which are committed too. */
    apply_until(r, MIN(committed, out->last_index));
    out->committed_revision = mvcc_revision(machine->mvcc);
    out->committed_auth_revision = auth_revision(machine->auth);
    apply_until(r, out->last_index);
    out->revision = mvcc_revision(machine->mvcc);
    if (!backend_finish(machine->backend)) {
        return errf(r->why, ERR_NOSPACE, "cannot write %s: no space left on device", out->database);
    }
    size_t count = 0;
    mem_free(v2store_names(machine->v2, SLICE("/1"), &count));
    out->has_v2_keys = count > 0;
    out->members = machine->members;
    out->v2 = machine->v2;
    machine->members = NULL;
    machine->v2 = NULL;
    return ERR_OK;
}

/* ---- warnings and the last time -------------------------------------------------------------- */

static void add_warning(struct member_replay *out, const char *text)
{
    ASSERT(out->warning_count < MEMBER_REPLAY_WARNINGS_MAX);
    errf(&out->warnings[out->warning_count++], ERR_CORRUPT, "%s", text);
}

/* Warns if the member was found inconsistent, is marked as rolled back or diverged, or has a CORRUPT alarm. */
static void collect_warnings(struct replayer *r)
{
    const struct alarms *alarms = r->machine->alarms;
    struct buf status = {0};
    struct errbuf mark;
    /* The first byte of the member status is 0 if the data is consistent. */
    if (read_state_file(r, SIDE_FILE_MEMBER_STATUS, &status) != ERR_OK ||
        (status.len > 0 && status.data[0] != 0)) {
        add_warning(r->out, "this member rejects clients, because its data differed from the "
                            "others'; continue only if its data is the right one");
    }
    buf_fini(&status);
    if (rollback_check(r->config, r->disk, NULL, &mark) != ERR_OK) {
        add_warning(r->out, mark.text);
    }
    for (size_t i = 0; i < alarms_count(alarms); i++) {
        struct alarm alarm = alarms_at(alarms, i);
        if (alarm.type == ALARM_CORRUPT && alarm.member_id == r->out->member_id) {
            add_warning(r->out, "this member has a CORRUPT alarm, because its data differed from "
                                "the others'; continue only if its data is the right one");
        }
    }
}

/* Sets current_ms from member/times, the record of when revisions were current. Upstream etcd has no such file. */
static void read_last_current_time(struct replayer *r)
{
    struct timeline times = {0};
    struct buf file = {0};
    if (side_file_read(r->disk, config_member_dir(r->config), SIDE_FILE_TIMES, TIMES_BYTES_MAX,
                       &file, NULL) == ERR_OK &&
        timeline_read(&times, r->out->cluster_id, buf_slice(&file)) > 0 && times.count > 0) {
        r->out->current_ms = timeline_confirmed(times.points[times.count - 1]);
    }
    timeline_fini(&times);
    buf_fini(&file);
}

static FALLIBLE replay(struct replayer *r)
{
    TRY(read_log(r));
    TRY(copy_database(r));
    TRY(open_machine(r));
    TRY(apply_log(r));
    collect_warnings(r);
    read_last_current_time(r);
    return ERR_OK;
}

raft_index member_replay_last_index(const struct config *config, struct disk *disk)
{
    struct wal_summary summary = {0};
    struct errbuf why;
    /* The summary has the records before an error. */
    (void)!wal_dump(disk, config_wal_dir(config), wal_summary_add, &summary, &why);
    raft_index last = summary.last_entry;
    wal_summary_fini(&summary);
    return last;
}

FALLIBLE member_replay_run(const struct member_replay_options *options, struct member_replay *out,
                           struct errbuf *why)
{
    struct replayer r = {.options = options,
                         .config = options->config,
                         .disk = options->env->disk,
                         .out = out,
                         .why = why};
    *out =
        (struct member_replay){.database = mem_printf("%s/" MEMBER_REPLAY_COPY, options->work_dir)};
    enum err err = replay(&r);
    machine_free(&r.machine);
    wal_contents_fini(&r.log);
    snap_fini(&r.snap);
    wal_summary_fini(&r.summary);
    return err;
}

void member_replay_fini(struct member_replay *replay)
{
    member_set_free(&replay->members);
    v2store_free(&replay->v2);
    mem_free(replay->database);
    replay->database = NULL;
}
