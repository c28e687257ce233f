/* `etcdctl backup verify`: checks that every timeline can be restored, and that it holds what the cluster had.
 *
 * Whether a restore succeeds is decided by "trial restores", which run the real restore code (backup_trial.h). The
 * steps here find what those cannot notice, partly with a temporary database of their own, "the copy":
 *
 *   1. Every file is read: digests of snapshots, gzip checksums, revisions that match the names.
 *   2. No revisions are missing, between snapshots or after the last one.
 *   3. The first snapshot is copied, and the changes after it are replayed. Wherever the backup has a HashKV of the
 *      cluster, the copy must have the same. So that change files are read only once, step 1 already builds the
 *      copy for the first span with changes.
 *   4. The newest snapshot, which a restore really uses, leads to the same state as that copy.
 *   5. Releases without timelines could splice two histories, so their files get further checks (backup_splice.h).
 *
 * A running service merges and expires files meanwhile. If one vanishes, the timeline is checked again with a new
 * listing, and step 1 skips the files that have passed it.
 *
 * A timeline is one history of the cluster. A span is a range of its revisions that can all be restored: a snapshot
 * and the change files that continue it. check_timeline() runs the trial restores, and then steps 1 to 5 in
 * run_steps(), once per attempt. */
#include "programs/common/ctl.h"

#include "backup/latest.h"
#include "backup/replay.h"
#include "backup/rows.h"
#include "backup/snapshot.h"
#include "backup/status.h"
#include "codec/proto/pb.h"
#include "offline/snapshot_file.h"
#include "programs/common/outcome.h"
#include "programs/common/output/progress.h"
#include "programs/common/scratch.h"
#include "programs/etcdctl/backup/backup_commands.h"
#include "programs/etcdctl/backup/backup_splice.h"
#include "programs/etcdctl/backup/backup_trial.h"
#include "state/mvcc/mvcc.h"
#include "storage/bolt/bolt.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define LIST_TRIES 5

/* The history checksum that a change file has at the first change of a revision. Files that overlap, which means
 * that they hold some of the same revisions, must agree on it. */
struct overlap_checksum {
    int64_t revision;
    uint64_t checksum;
    const struct backup_file *file;
};

/* The revisions that a change file holds. */
struct extent {
    int64_t after;
    int64_t last;
};
#define NO_EXTENT ((struct extent){.after = INT64_MAX})

struct failure {
    enum err err;
    const char *message;
};

struct verification {
    struct ctl *ctl;
    struct backup_folder folder;
    struct backup_status status; /* zero if there is no status.json */
    struct progress progress;
    uint64_t done; /* bytes of files that have been read */
    uint64_t total;
    unsigned problem_count;
    struct buf report; /* this attempt's problems; printed only if it is the last attempt */
    /* Messages that are printed with the report, or NULL. */
    const char *unproven_warning;
    const char *pending_gap_note;
    struct buf passed;      /* the names of the timeline's files that have passed step 1 */
    size_t passed_before;   /* how many of them passed in trial restores or earlier attempts */
    bool has_file_vanished; /* A listed file was gone in this attempt. */
    size_t file_count;
    int64_t confirmed_revision; /* revision of the last matching hash in the span */
    bool is_cluster_hash_compared;
    struct changefile_hash *hashes; /* of the selected timeline, by revision */
    size_t hash_count;
    size_t hash_cap;
    size_t hashes_compared;
    struct changefile_hash cluster_hash; /* from --cluster; revision 0: none */
    struct buf overlap_checksums;        /* of struct overlap_checksum */
    struct extent extent;                /* of the file that is being read */
    struct backup_trials trials;
    struct buf failures; /* of struct failure, from the trial restores of the timeline */
    const char *scratch;
    const char *database; /* path of the temporary copy of step 3 */
    /* The first snapshot of the span that the copy holds, or NULL. */
    const struct backup_file *copy_snapshot;
};

__attribute__((format(printf, 2, 3))) static void report_problem(struct verification *v,
                                                                 const char *format, ...)
{
    /* Large enough to keep the advice at the end of an error. */
    char text[2 * sizeof(struct errbuf)];
    char id[BACKUP_TIMELINE_LEN + 1];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (v->folder.count < v->folder.all_count) {
        buf_printf(&v->report, "timeline %s: ", backup_timeline_text(v->folder.timeline, id));
    }
    buf_printf(&v->report, "%s\n", text);
    v->problem_count++;
}

/* Also runs the event loop once, so that an interrupt is handled (see scratch_make()). */
static void show_progress(struct verification *v, uint64_t done, uint64_t total)
{
    progress_show(&v->progress, done, total);
    loop_turn(v->ctl->loop, false);
}

/* ---- 1. files -------------------------------------------------------------------------------- */

static void add_hash(struct verification *v, const struct changefile_hash *hash)
{
    *ARRAY_PUSH(v->hashes, v->hash_count, v->hash_cap) = *hash;
}

/* Widens v->extent by a file's BEGIN and END records, and collects the cluster's hashes for step 3. */
static void note_record(struct verification *v, const struct changefile_record *record)
{
    if (record->kind == CHANGEFILE_BEGIN && record->point.revision < v->extent.after) {
        v->extent.after = record->point.revision;
    } else if (record->kind == CHANGEFILE_END && record->point.revision > v->extent.last) {
        v->extent.last = record->point.revision;
    } else if (record->kind == CHANGEFILE_HASH) {
        add_hash(v, &record->hash);
    }
}

static bool name_matches_contents(const struct verification *v, const struct backup_file *file)
{
    return v->extent.after == file->after && v->extent.last == file->last;
}

/* Step 1 for a change file: reads all records, and collects the checksums if it overlaps another file. */
static FALLIBLE check_change_file(struct verification *v, const struct backup_file *file,
                                  const char *path, bool overlaps, struct errbuf *why)
{
    struct changefile_reader *reader = NULL;
    struct changefile_record record;
    v->extent = NO_EXTENT;
    TRY(changefile_reader_open(v->folder.disk, path, &reader, why));
    enum err err;
    while ((err = changefile_reader_next(reader, &record, why)) == ERR_OK) {
        note_record(v, &record);
        if (record.kind == CHANGEFILE_CHANGE && overlaps && record.revision.sub == 0) {
            const struct overlap_checksum overlap_checksum = {
                .revision = record.revision.main, .checksum = record.checksum, .file = file};
            buf_append(&v->overlap_checksums, &overlap_checksum, sizeof(overlap_checksum));
        }
    }
    changefile_reader_free(&reader);
    if (err == ERR_EOF && !name_matches_contents(v, file)) {
        return errf(why, ERR_CORRUPT,
                    "%s: the file name does not match its contents, which are revisions %" PRId64
                    " to %" PRId64,
                    path, v->extent.after + 1, v->extent.last);
    }
    return err == ERR_EOF ? ERR_OK : err;
}

/* Returns true if change file `at` overlaps another one. `reached` is the last revision of the change files before
 * it. */
static bool overlaps(const struct backup_folder *folder, size_t at, int64_t reached)
{
    size_t next = at + 1;
    while (next < folder->count && folder->files[next].is_snapshot) {
        next++;
    }
    return folder->files[at].after < reached ||
           (next < folder->count && folder->files[next].after < folder->files[at].last);
}

static int compare_overlap_checksums(const void *left, const void *right)
{
    const struct overlap_checksum *a = left;
    const struct overlap_checksum *b = right;
    if (a->revision != b->revision) {
        return a->revision < b->revision ? -1 : 1;
    }
    return THREE_WAY(a->checksum, b->checksum);
}

/* Reports two files that have conflicting checksums for one revision. A restore reads only one of them, and would
 * not notice. */
static void check_overlapping_files_agree(struct verification *v)
{
    struct overlap_checksum *overlap_checksums =
        (struct overlap_checksum *)(void *)v->overlap_checksums.data;
    size_t count = v->overlap_checksums.len / sizeof(*overlap_checksums);
    if (count > 0) {
        qsort(overlap_checksums, count, sizeof(*overlap_checksums), compare_overlap_checksums);
    }
    for (size_t i = 1; i < count; i++) {
        if (overlap_checksums[i - 1].revision == overlap_checksums[i].revision &&
            changefile_checksums_conflict(overlap_checksums[i - 1].checksum,
                                          overlap_checksums[i].checksum)) {
            report_problem(v, "%s and %s hold different histories",
                           overlap_checksums[i - 1].file->name, overlap_checksums[i].file->name);
            break;
        }
    }
    buf_fini(&v->overlap_checksums);
}

static bool has_passed(const struct verification *v, const struct backup_file *file)
{
    const char *const *passed = (const void *)v->passed.data;
    for (size_t i = 0; i < v->passed_before; i++) {
        if (strcmp(passed[i], file->name) == 0) {
            return true;
        }
    }
    return false;
}

static void note_passed(struct verification *v, const struct backup_file *file)
{
    const char *name = arena_printf(&v->ctl->arena, "%s", file->name);
    buf_append(&v->passed, &name, sizeof(name));
}

static void on_file_progress(void *ctx, uint64_t done, uint64_t)
{
    struct verification *v = ctx;
    show_progress(v, MIN(v->done + done, v->total), v->total);
}

/* Runs step 1 on the records that build_copy() replays. A NULL record marks the end of a file. */
static enum err on_replayed_record(void *ctx, const struct backup_file *file,
                                   const struct changefile_record *record)
{
    struct verification *v = ctx;
    if (record != NULL) {
        note_record(v, record);
        return ERR_OK;
    }
    bool is_right = name_matches_contents(v, file);
    v->extent = NO_EXTENT;
    return is_right ? ERR_OK : ERR_CORRUPT;
}

static void on_copy_progress(void *ctx, uint64_t done, uint64_t total)
{
    struct verification *v = ctx;
    v->progress.unit = NULL;
    show_progress(v, done, total);
}

/* Builds the copy of the span in v->database. With `checks_files`, it also runs step 1 on the change files that it
 * reads. */
static FALLIBLE build_copy(struct verification *v, const struct backup_span *span,
                           bool checks_files, struct errbuf *why)
{
    struct backup_chain chain;
    struct backup_findings findings = {0};
    const struct snapshot_copy copy = {.disk = v->folder.disk,
                                       .source = backup_folder_path(&v->folder, span->first),
                                       .target = v->database,
                                       .progress = on_copy_progress,
                                       .ctx = v};
    const struct backup_replay replay = {.folder = &v->folder,
                                         .chain = &chain,
                                         .revision = span->last,
                                         .database = v->database,
                                         .progress = on_copy_progress,
                                         .record = checks_files ? on_replayed_record : NULL,
                                         .ctx = v};
    TRY(snapshot_file_copy(&copy, why));
    backup_chain_from(&v->folder, span->first->last, span->last, &chain);
    v->extent = NO_EXTENT;
    enum err err =
        span->first->last == span->last ? ERR_OK : backup_replay_run(&replay, &findings, why);
    buf_fini(&findings.default_ttl_leases);
    return err;
}

/* Returns true if build_copy() for the span must read the file: no other one has its changes. */
static bool is_needed_by(const struct backup_span *span, const struct backup_file *file,
                         bool is_overlapping)
{
    return span->first != NULL &&
           (file == span->first || (!is_overlapping && file->after < file->last &&
                                    file->last > span->first->last && file->last <= span->last));
}

/* Runs step 1 on the files that the span needs or, if `is_needed` is false, on all others. */
static void check_file_subset(struct verification *v, const struct backup_span *span,
                              bool is_needed)
{
    const struct bolt_progress progress = {.show = on_file_progress, .ctx = v};
    int64_t reached = 0;
    for (size_t i = 0; i < v->folder.count; i++) {
        const struct backup_file *file = &v->folder.files[i];
        const char *path = backup_folder_path(&v->folder, file);
        struct errbuf why = {{0}};
        bool is_overlapping = !file->is_snapshot && overlaps(&v->folder, i, reached);
        /* Track the highest revision of the change files so far. */
        reached = !file->is_snapshot && file->last > reached ? file->last : reached;
        if (is_needed_by(span, file, is_overlapping) != is_needed ||
            (!is_overlapping && has_passed(v, file))) {
            continue;
        }
        enum err err = file->is_snapshot
                           ? backup_snapshot_check(v->folder.disk, path, &progress, &why)
                           : check_change_file(v, file, path, is_overlapping, &why);
        if (err == ERR_OK) {
            note_passed(v, file);
        } else {
            v->has_file_vanished = v->has_file_vanished || err == ERR_NOT_FOUND;
            report_problem(v, "%s", why.text);
        }
        v->done = MIN(v->done + file->size, v->total);
        show_progress(v, v->done, v->total);
    }
}

/* Step 1, which also builds the copy for step 3:
 *
 *   a. Choose the first span with changes, or else the last span.
 *   b. Check the files that its copy does not need. They come first, because a running service may merge and delete
 *      files meanwhile, and only the replay in c can continue from the merged file.
 *   c. Build the copy, which checks the remaining files as it reads them.
 *   d. If b found a problem or c failed, check those remaining files one by one, to name a corrupt one. Step 3
 *      reports any other cause of the failure. */
static void check_files(struct verification *v)
{
    struct backup_span span = {.last = -1};
    struct backup_span next;
    unsigned problems_before = v->problem_count;
    while (span.changes == 0 && backup_span_after(&v->folder, span.last, &next)) {
        span = next;
    }
    v->passed_before = v->passed.len / sizeof(const char *);
    v->copy_snapshot = NULL;
    check_file_subset(v, &span, false);
    check_overlapping_files_agree(v);
    progress_end(&v->progress);
    if (v->problem_count == problems_before && span.first != NULL &&
        build_copy(v, &span, true, NULL) == ERR_OK) {
        v->copy_snapshot = span.first;
    } else {
        check_file_subset(v, &span, true);
    }
}

/* ---- 2. and 3.: spans ------------------------------------------------------------------------------- */

static int compare_hash_revisions(const void *left, const void *right)
{
    const struct changefile_hash *a = left;
    const struct changefile_hash *b = right;
    if (a->revision != b->revision) {
        return a->revision < b->revision ? -1 : 1;
    }
    return THREE_WAY(a->compact_revision, b->compact_revision);
}

/* Step 3 for one hash: computes the HashKV of the copy at want->revision, and reports a mismatch. */
static FALLIBLE check_hash(struct verification *v, const struct changefile_hash *want,
                           struct errbuf *why)
{
    const struct backup_rows copy = {
        .disk = v->folder.disk, .database = v->database, .seed = env_random_u64(v->ctl->env)};
    struct backup_snapshot_info info;
    struct backup_hash got;
    TRY(backup_snapshot_read_info(copy.disk, copy.database, &info, why));
    if (info.compact_revision > 0 && info.compact_revision > want->compact_revision) {
        /* The snapshot was compacted further, so it cannot give that hash any more. */
        if (want->revision == v->cluster_hash.revision && want->hash == v->cluster_hash.hash) {
            report_problem(
                v,
                "cannot compare with the cluster: the backup is compacted at revision %" PRId64
                ", and the cluster only at %" PRId64 ", so it may have been restored",
                info.compact_revision, want->compact_revision);
        }
        return ERR_OK;
    }
    TRY(backup_rows_hash(&copy, want->revision, want->compact_revision, &got, why));
    v->hashes_compared++;
    v->is_cluster_hash_compared =
        v->is_cluster_hash_compared || compare_hash_revisions(want, &v->cluster_hash) == 0;
    if (backup_hash_matches(&got, want->hash)) {
        v->confirmed_revision = want->revision;
    } else {
        report_problem(v,
                       "revision %" PRId64
                       " does not match the cluster's history: HashKV is %" PRIu32 ", not %" PRIu32,
                       want->revision, got.upstream, want->hash);
    }
    return ERR_OK;
}

/* Checks that a server could start with the copy. The message calls the copy a trial restore. */
static FALLIBLE check_server_can_open(struct verification *v, struct errbuf *why)
{
    struct backend_options options = {.env = v->ctl->env, .path = v->database, .no_sync = true};
    struct backend *backend = NULL;
    TRY(backend_open(&options, &backend, why));
    enum err err = mvcc_try_open(backend, why);
    backend_close(&backend);
    return err == ERR_OK ? err
                         : err_wrap(why, err,
                                    "verification failed: a trial restore of the backup's latest "
                                    "revision gives a database that a server cannot open");
}

/* Step 4. Both databases are hashed as if compacted at the last revision, which compares their live keys. */
static FALLIBLE check_newest_snapshot(struct verification *v, const struct backup_span *span,
                                      struct errbuf *why)
{
    const struct backup_rows copy = {
        .disk = v->folder.disk, .database = v->database, .seed = env_random_u64(v->ctl->env)};
    struct backup_rows restored = copy;
    struct backup_folder folder;
    struct backup_chain chain;
    struct backup_hash want;
    struct backup_hash got;
    if (span->snapshots < 2) {
        return ERR_OK;
    }
    TRY(backup_rows_hash(&copy, span->last, span->last, &want, why));
    /* A running service merges files, so they are listed again, and again if one vanishes. */
    enum err err = ERR_NOT_FOUND;
    for (int i = 0; i < LIST_TRIES && err == ERR_NOT_FOUND; i++) {
        TRY(backup_folder_open(v->folder.disk, v->folder.path, &folder, why));
        backup_folder_select(&folder, v->folder.timeline);
        err = backup_chain_to(&folder, span->last, &chain, why);
        if (err == ERR_OK) {
            restored.database = backup_folder_path(&folder, chain.snapshot);
            restored.folder = &folder;
            restored.chain = &chain;
            err = backup_rows_hash(&restored, span->last, span->last, &got, why);
        }
        if (err == ERR_OK && got.upstream != want.upstream) {
            err = errf(why, ERR_CORRUPT,
                       "%s: the backup is inconsistent: this snapshot does not match the "
                       "incremental files before it",
                       restored.database);
        }
        backup_folder_fini(&folder);
    }
    return err;
}

/* Step 5. Also prepares a warning about the revisions that neither those checks nor a matching hash prove. */
static FALLIBLE check_splices(struct verification *v, const struct backup_span *span,
                              struct errbuf *why)
{
    int64_t proven = 0;
    TRY(backup_check_splices(&v->folder, span, env_random_u64(v->ctl->env), &proven, why));
    proven = MAX(v->confirmed_revision, proven);
    if (proven < span->last) {
        v->unproven_warning = arena_printf(
            &v->ctl->arena,
            "%s%scannot prove that revisions %" PRId64 " to %" PRId64
            " of timeline 0 are states that the cluster had. A release without timelines "
            "recorded them, and would not have noticed a restore of the cluster.",
            v->unproven_warning == NULL ? "" : v->unproven_warning,
            v->unproven_warning == NULL ? "" : " Also ", proven + 1, span->last);
    }
    return ERR_OK;
}

/* Runs steps 3 to 5 on one span. */
static FALLIBLE check_span(struct verification *v, const struct backup_span *span,
                           struct errbuf *why)
{
    int64_t first = span->first->last;
    v->confirmed_revision = first;
    bool is_copied = v->copy_snapshot == span->first;
    v->copy_snapshot = NULL;
    TRY(is_copied ? ERR_OK : build_copy(v, span, false, why));
    for (size_t i = 0; i < v->hash_count; i++) {
        const struct changefile_hash *hash = &v->hashes[i];
        /* Files may overlap. */
        bool is_repeated = i > 0 && compare_hash_revisions(&v->hashes[i - 1], hash) == 0 &&
                           v->hashes[i - 1].hash == hash->hash;
        if (hash->revision < first || hash->revision > span->last || is_repeated) {
            continue;
        }
        TRY(check_hash(v, hash, why));
        v->progress.unit = "revisions";
        show_progress(v, (uint64_t)(hash->revision - first), (uint64_t)(span->last - first));
    }
    TRY(check_server_can_open(v, why));
    TRY(check_newest_snapshot(v, span, why));
    return v->folder.timeline == 0 ? check_splices(v, span, why) : ERR_OK;
}

/* Returns true if the gap after `span` is only temporary. The service stores a snapshot immediately, but the last
 * changes before it only with its next file. */
static bool is_gap_pending(struct verification *v, const struct backup_span *span)
{
    struct backup_span next;
    /* All of this must hold: the status file is of this timeline, and claims nothing after the span; the next span
     * is a single snapshot that ends the timeline; and that snapshot notes no gap before it. */
    if (v->status.cluster_id == 0 || v->status.timeline != v->folder.timeline ||
        v->status.covered.revision > span->last ||
        !backup_span_after(&v->folder, span->last, &next) || next.changes > 0 ||
        next.snapshots > 1 || next.last < backup_folder_last(&v->folder)) {
        return false;
    }
    const char *path = backup_folder_path(&v->folder, next.first);
    return backup_snapshot_read_label_notes(v->folder.disk, path).gap_after == 0;
}

/* Step 2: reports the missing revisions between spans. */
static void check_gaps(struct verification *v)
{
    struct backup_span span = {.last = -1};
    int64_t first = 0;
    int64_t last = 0;
    while (backup_span_after(&v->folder, span.last, &span)) {
        if (!backup_gap_after(&v->folder, &span, &first, &last)) {
            continue;
        }
        if (is_gap_pending(v, &span)) {
            v->pending_gap_note =
                arena_printf(&v->ctl->arena,
                             "revisions %" PRId64 " to %" PRId64
                             " are not recorded yet; the newest snapshot has their result.",
                             first, last);
        } else {
            report_problem(v, "revisions %" PRId64 " to %" PRId64 " are missing", first, last);
        }
    }
}

static void check_spans(struct verification *v)
{
    struct backup_span span = {0};
    struct backup_span next = {0};
    struct errbuf why = {{0}};
    bool has_more = backup_span_after(&v->folder, -1, &span);
    for (; has_more; span = next) {
        has_more = backup_span_after(&v->folder, span.last, &next);
        /* An older snapshot without changes after it has no history to compare. */
        enum err err = span.changes > 0 || !has_more ? check_span(v, &span, &why) : ERR_OK;
        if (err != ERR_OK) {
            v->has_file_vanished = v->has_file_vanished || err == ERR_NOT_FOUND;
            report_problem(v, "%s", why.text);
        }
    }
}

/* ---- the cluster ----------------------------------------------------------------------------- */

/* Returns true if the cluster is at this revision. An error returns false; the following HashKV request reports it. */
static bool is_cluster_at_revision(struct ctl *ctl, int64_t revision)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(SLICE("\0"));
    request.count_only = true;
    struct ctl_rpc rpc = {
        .method = METHOD_RANGE, .request = &request, .deadline = ctl__deadline(ctl)};
    const Etcdserverpb__RangeResponse *reply = ctl__call(ctl, ctl->client, &rpc) ? rpc.reply : NULL;
    return reply != NULL && reply->header != NULL && reply->header->revision == revision;
}

/* Fetches the cluster's hash at the newest revision of the backup, as one more hash to compare with. */
static int fetch_cluster_hash(struct verification *v, struct changefile_hash *out)
{
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    struct ctl *ctl = v->ctl;
    request.revision = backup_folder_last(&v->folder);
    struct ctl_rpc rpc = {
        .method = METHOD_HASH_KV, .request = &request, .deadline = ctl__deadline(ctl)};
    int code = ctl__connect(ctl);
    if (code != CTL_OK) {
        return code;
    }
    /* If the cluster is compacted at its current revision, only a request for revision 0 returns a usable hash. */
    int64_t revision = request.revision;
    request.revision = is_cluster_at_revision(ctl, revision) ? 0 : revision;
    bool is_ok = ctl__call(ctl, ctl->client, &rpc);
    const Etcdserverpb__HashKVResponse *reply = rpc.reply;
    if (is_ok && request.revision == 0 &&
        (reply->header == NULL || reply->header->revision != revision)) {
        request.revision = revision;
        is_ok = ctl__call(ctl, ctl->client, &rpc);
        reply = rpc.reply;
    }
    if (!is_ok) {
        return ctl__fail(ctl, CTL_ERROR, "cannot get the cluster's hash of revision %lld: %s",
                         (long long)revision, rpc.error);
    }
    *out = (struct changefile_hash){
        .revision = revision, .compact_revision = reply->compact_revision, .hash = reply->hash};
    return CTL_OK;
}

/* ---- trial restores -------------------------------------------------------------------------- */

static void on_trial_restored(void *ctx, const struct backup_file *snapshot)
{
    struct verification *v = ctx;
    note_passed(v, snapshot);
    v->done = MIN(v->done + snapshot->size, v->total);
}

static void on_trial_failed(void *ctx, enum err err, const char *message)
{
    struct verification *v = ctx;
    const struct failure failure = {.err = err, .message = message};
    buf_append(&v->failures, &failure, sizeof(failure));
}

/* Reports the failed trial restores. With `has_problems`, it omits those that a corrupt file or a gap has caused,
 * because these are already reported. */
static void report_failures(struct verification *v, bool has_problems)
{
    for (size_t at = 0; at < v->failures.len; at += sizeof(struct failure)) {
        struct failure failure;
        memcpy(&failure, v->failures.data + at, sizeof(failure));
        if (!has_problems || (failure.err != ERR_CORRUPT && failure.err != ERR_NOT_FOUND)) {
            report_problem(v, "%s", failure.message);
        }
    }
    buf_fini(&v->failures);
}

/* ---- the command ----------------------------------------------------------------------------- */

/* One attempt: runs steps 1 to 5 on the current listing of the selected timeline. */
static void run_steps(struct verification *v, bool is_newest)
{
    unsigned problems_before = v->problem_count;
    v->progress.unit = NULL;
    v->has_file_vanished = v->is_cluster_hash_compared = false;
    check_files(v);
    progress_end(&v->progress);
    if (v->hash_count > 0) {
        qsort(v->hashes, v->hash_count, sizeof(v->hashes[0]), compare_hash_revisions);
    }
    /* Skip steps 3 to 5 if step 1 has reported a corrupt file: building the copy would fail on it again. */
    bool is_intact = v->problem_count == problems_before;
    check_gaps(v);
    if (is_intact) {
        check_spans(v);
        progress_end(&v->progress);
    }
    if (v->problem_count == problems_before && is_newest && v->cluster_hash.revision != 0 &&
        !v->is_cluster_hash_compared) {
        report_problem(
            v, "cannot compare with the cluster: revision %" PRId64 " is no longer in the backup",
            v->cluster_hash.revision);
    }
}

/* Lists the directory again. Returns false if that fails; the findings of the last attempt are then final. */
static bool list_again(struct verification *v)
{
    struct backup_folder folder;
    if (backup_folder_open(v->folder.disk, v->folder.path, &folder, NULL) != ERR_OK) {
        return false;
    }
    backup_folder_select(&folder, v->folder.timeline);
    backup_folder_fini(&v->folder);
    v->folder = folder;
    return true;
}

/* Verifies the selected timeline, and prints its problems. Each new attempt discards those of the previous one. */
static void check_timeline(struct verification *v, bool is_newest)
{
    unsigned problems_before = v->problem_count;
    size_t hashes_compared = v->hashes_compared;
    int tries = 0;
    v->hash_count = 0;
    v->progress.unit = NULL;
    disk_remove_tree(v->folder.disk, v->database); /* The trials need its space. */
    backup_trials_run(&v->trials, v->folder.timeline);
    if (is_newest && v->cluster_hash.revision != 0) {
        add_hash(v, &v->cluster_hash);
    }
    do {
        v->problem_count = problems_before;
        v->hashes_compared = hashes_compared;
        buf_reset(&v->report);
        v->unproven_warning = v->pending_gap_note = NULL;
        run_steps(v, is_newest);
    } while (v->has_file_vanished && ++tries < BACKUP_READ_TRIES && list_again(v));
    /* Check that a restore without --timeline can choose one. Skip that if the newest timeline already has a problem,
     * which the check would only report again. */
    if (is_newest && v->problem_count == problems_before && v->failures.len == 0) {
        backup_trials_check_default(&v->trials);
    }
    report_failures(v, v->problem_count > problems_before);
    v->file_count += v->folder.count;
    buf_append_slice(&v->ctl->out, buf_slice(&v->report));
    if (v->unproven_warning != NULL) {
        /* Warn, and make the command fail as incomplete unless --accept-partial is given. */
        outcome_omit(v->ctl, "%s", v->unproven_warning);
    }
    if (v->pending_gap_note != NULL) {
        outcome_note(v->ctl, "%s", v->pending_gap_note);
    }
    ctl__flush(v->ctl);
    buf_fini(&v->report);
    buf_fini(&v->passed);
}

static int verify(struct verification *v, bool with_cluster)
{
    struct errbuf why = {{0}};
    backup_select_latest(&v->folder, v->status.timeline,
                         env_now_wall(v->ctl->env) / (int64_t)NS_PER_MS);
    uint64_t newest = v->folder.timeline;
    int code = with_cluster ? fetch_cluster_hash(v, &v->cluster_hash) : CTL_OK;
    if (code != CTL_OK) {
        return code;
    }
    if (scratch_make(v->ctl, &v->scratch, &why) != ERR_OK) {
        return ctl__fail(v->ctl, CTL_ERROR, "%s", why.text);
    }
    v->database = arena_printf(&v->ctl->arena, "%s/db", v->scratch);
    v->trials =
        (struct backup_trials){.ctl = v->ctl,
                               .directory = arena_printf(&v->ctl->arena, "%s", v->folder.path),
                               .data_dir = arena_printf(&v->ctl->arena, "%s/data", v->scratch),
                               .on_restored = on_trial_restored,
                               .on_failed = on_trial_failed,
                               .progress = on_file_progress,
                               .ctx = v};
    backup_folder_select_first(&v->folder);
    do {
        check_timeline(v, v->folder.timeline == newest);
    } while (backup_folder_select_next(&v->folder));
    loop_turn(v->ctl->loop, false); /* An interrupt during the last pass must not end in success. */
    scratch_remove(v->ctl, v->scratch);
    return v->problem_count == 0 ? CTL_OK : CTL_ERROR;
}

int ctl__backup_verify_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct verification v = {.ctl = ctl, .progress = {.ctl = ctl}};
    struct errbuf why = {{0}};
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "backup verify requires one argument: the backup directory");
    }
    int code = ctl__setup(ctl, call);
    if (code != CTL_OK) {
        return code;
    }
    const char *path = pflag_arg(call->flags, 0);
    outcome_report_prose(ctl);
    (void)!backup_status_read(ctl->env->disk, path, &ctl->arena, &v.status,
                              NULL); /* an off-site copy has none */
    backup_status_fini(&v.status);   /* only its revisions are used */
    if (backup_folder_open(ctl->env->disk, path, &v.folder, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    for (size_t i = 0; i < v.folder.all_count; i++) {
        v.total += v.folder.all[i].size;
    }
    code = verify(&v, pflag_bool(call->flags, "cluster"));
    outcome_count(ctl, "files", v.file_count);
    outcome_count(ctl, "hashes", v.hashes_compared);
    outcome_count(ctl, "problems", v.problem_count);
    if (v.problem_count > 0) {
        outcome_accept_omissions(ctl); /* a problem's exit status takes precedence */
    }
    if (code == CTL_OK && v.hashes_compared == 0) {
        buf_printf(&ctl->out,
                   "%zu files are intact. The backup has no recorded cluster hash to verify them "
                   "against.\n",
                   v.file_count);
    } else if (code == CTL_OK) {
        buf_printf(&ctl->out, "intact files: %zu; hashes equal to the cluster's: %zu\n",
                   v.file_count, v.hashes_compared);
    }
    backup_folder_fini(&v.folder);
    mem_free(v.hashes);
    return code;
}
