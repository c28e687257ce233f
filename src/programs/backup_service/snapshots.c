/* Each snapshot passes through the states of enum snapshot_state:
 *
 *   IDLE         The timer `due` starts the download into a .part file. If it fires while the cluster is not proven
 *                (see HELD), it only sets `is_overdue`, and snapshots_resume() restarts it after the proof.
 *   DOWNLOADING  A failure schedules a retry.
 *   HELD         The download waits until prover.c has shown that the cluster continues the recorded history (a
 *                "proof"). Without a reconnect or a gRPC proxy, it moves on immediately.
 *   STORING      A job checks the revision and the pages, writes the label (backup/snapshot.h), compresses the file,
 *                and gives it its final name.
 *
 * A snapshot is downloaded again if its revision is too low, because the member lags, or too high, because the
 * client reconnected and the snapshot may be of another history. */
#include "programs/backup_service/snapshots.h"

#include "backup/gzip/compressed.h"
#include "backup/lineage.h"
#include "backup/store.h"
#include "client/client_rpc.h"
#include "client/download.h"
#include "storage/bolt/bolt.h"

#include "rpc.pb-c.h"

/* The pause between attempts doubles, because a snapshot that does not fit fills the disk each time. */
#define RETRY_MIN_POLLS 2
#define RETRY_MAX_NS (600 * NS_PER_SEC)
/* The next member is tried if one sends no first byte for this long. The growing pause is added, so that a cluster
 * whose members are all slow still gets its snapshot. */
#define FIRST_BYTE_NS (10 * NS_PER_SEC)

enum snapshot_state {
    SNAPSHOT_IDLE,
    SNAPSHOT_DOWNLOADING,
    SNAPSHOT_HELD, /* until the cluster is proven to continue the timeline */
    SNAPSHOT_STORING,
};

struct snapshots {
    struct backup *backup;
    struct timer due;
    uint64_t retry_ns; /* the pause after the next failure */
    struct download download;
    const char *part; /* the path of the download */
    const char *compressed_part;
    atomic_bool is_canceled; /* by the shutdown, which cannot wait for a compression */
    enum snapshot_state state;
    /* Set by snapshots_limit(): a snapshot of a higher revision may be of an abandoned history. */
    int64_t limit_revision;
    /* The newest revision in the files when the download began. An older snapshot comes from a lagging member. */
    int64_t covered_revision;
    bool is_overdue;              /* the timer fired before a proof; the download starts after it */
    struct client_rpc *hash_call; /* NULL: none is in flight */
    int64_t hash_revision;        /* the revision whose hash was requested */
    uint64_t hash_connects;       /* backup->connects at that time */
    /* The job owns the following in SNAPSHOT_STORING. */
    struct job store;
    int64_t lowest_revision; /* the range of acceptable revisions */
    int64_t highest_revision;
    struct changefile_point previous; /* the newest snapshot so far */
    struct backup_auth previous_auth;
    bool is_repair; /* this one replaces a snapshot that may be lost or outdated */
    bool deletes_sent;
    int64_t gap_after;        /* for the label; a copy of backup->gap_after */
    struct backup_ends ended; /* for the label; a copy of backup->ended */
    struct backup_snapshot_info info;
    struct backup_file file;
    enum err err;
    struct errbuf why;
};

/* ---- HashKV ---------------------------------------------------------------------------------- */

static void on_hash(void *ctx, const struct client_result *result, void *reply)
{
    struct snapshots *snapshots = ctx;
    struct backup *backup = snapshots->backup;
    const Etcdserverpb__HashKVResponse *hash = reply;
    snapshots->hash_call = NULL;
    if (result->status != GRPC_OK) {
        LOG_WARN(backup->log,
                 "the HashKV request failed; the backup snapshot is usable, but has no hash to "
                 "verify it against",
                 log_error(result->error));
        return;
    }
    if (snapshots->hash_connects != backup->connects || !backup->is_proven(backup)) {
        return; /* the hash may be of another history */
    }
    const struct changefile_hash record = {.revision = snapshots->hash_revision,
                                           .compact_revision = hash->compact_revision,
                                           .hash = hash->hash};
    backup__report(backup, (struct backup_event){.kind = EVENT_HASH_RECEIVED, .hash = &record});
}

void snapshots_request_hash(struct snapshots *snapshots, int64_t revision)
{
    struct backup *backup = snapshots->backup;
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    client_rpc_abort(&snapshots->hash_call); /* Its response would be taken for this one. */
    snapshots->hash_revision = revision;
    snapshots->hash_connects = backup->connects;
    request.revision = snapshots->hash_revision;
    snapshots->hash_call =
        client_rpc_start(backup->client, METHOD_HASH_KV, &request, UINT64_MAX, on_hash, snapshots);
}

/* ---- one snapshot ---------------------------------------------------------------------------- */

static void schedule(struct snapshots *snapshots, uint64_t wait_ns)
{
    struct loop *loop = snapshots->backup->loop;
    snapshots->is_overdue = false;
    timer_start(loop, &snapshots->due, loop_now(loop) + wait_ns);
}

static void discard_download(struct snapshots *snapshots)
{
    (void)!disk_unlink(snapshots->backup->env->disk, snapshots->part, NULL);
    (void)!disk_unlink(snapshots->backup->env->disk, snapshots->compressed_part, NULL);
    snapshots->state = SNAPSHOT_IDLE;
}

static void schedule_retry(struct snapshots *snapshots, const char *why)
{
    backup__set_trouble(snapshots->backup, TROUBLE_SNAPSHOT, why);
    discard_download(snapshots);
    schedule(snapshots, snapshots->retry_ns);
    snapshots->retry_ns *= 2;
    snapshots->retry_ns = MIN(snapshots->retry_ns, RETRY_MAX_NS);
}

/* Returns the notes for the snapshot's label: how its timeline descends from older ones (backup/lineage.h), a gap
 * before it, and the ends of earlier timelines. */
static struct backup_label_notes make_label_notes(const struct snapshots *snapshots)
{
    const struct backup *backup = snapshots->backup;
    struct backup_label_notes notes = {0};
    /* With --delete-sent, leave the descent unknown: the evidence is only in the off-site copy, where readers find
     * it. */
    bool is_decided = snapshots->deletes_sent;
    for (int i = 0; i < BACKUP_READ_TRIES && !is_decided; i++) {
        struct backup_folder folder;
        struct errbuf why;
        if (backup_folder_open(backup->env->disk, backup->options.path, &folder, &why) == ERR_OK) {
            notes = backup_lineage_decide(&folder, snapshots->file.timeline, snapshots->part);
            /* Try again if no parent was found and a file has vanished: another thread may have merged it. */
            is_decided = notes.descent != DESCENT_UNRELATED || !backup_folder_is_outdated(&folder);
        }
        backup_folder_fini(&folder);
    }
    notes.gap_after = snapshots->gap_after;
    notes.ends = snapshots->ended;
    return notes;
}

/* Replaces the download with its compressed form, after reading that back. */
static FALLIBLE compress_part(struct snapshots *snapshots, struct errbuf *why)
{
    struct disk *disk = snapshots->backup->env->disk;
    const char *target = snapshots->compressed_part;
    struct file_info info;
    TRY(backup_compress(disk, snapshots->part, target, &snapshots->is_canceled, why));
    TRY(backup_snapshot_check(disk, target, NULL, why));
    TRY(disk_stat(disk, target, &info, why));
    snapshots->file.size = info.size;
    return disk_rename(disk, target, snapshots->part, why);
}

/* Validates, labels and renames the download. Returns ERR_AGAIN if its revision is not acceptable. */
static FALLIBLE validate_and_store(struct snapshots *snapshots, struct errbuf *why)
{
    struct disk *disk = snapshots->backup->env->disk;
    struct backup_file *file = &snapshots->file;
    struct buf path = {0};
    TRY(backup_snapshot_read_info(disk, snapshots->part, &snapshots->info, why));
    file->after = file->last = snapshots->info.revision;
    if (file->last < snapshots->lowest_revision || file->last > snapshots->highest_revision) {
        return ERR_AGAIN;
    }
    /* If this snapshot must supersede one of the same revision, give it a later second. Such snapshots are ordered
     * by the time in their names, and the last one is restored. */
    int64_t next_second = (snapshots->previous.ms / 1000 + 1) * 1000;
    if (file->last == snapshots->previous.revision && file->ms < next_second &&
        (snapshots->is_repair ||
         !backup_auth_is_same(&snapshots->info.auth, &snapshots->previous_auth))) {
        file->ms = next_second;
    }
    TRY(bolt_check_file(disk, snapshots->part, why));
    TRY(backup_snapshot_label(disk, snapshots->part, file, make_label_notes(snapshots), why));
    enum err err = file->is_compressed ? compress_part(snapshots, why) : ERR_OK;
    if (err == ERR_NOSPACE) {
        /* An uncompressed snapshot is better than none. */
        (void)!disk_unlink(disk, snapshots->compressed_part, NULL);
        file->is_compressed = false;
    } else {
        TRY(err);
    }
    buf_printf(&path, "%s/", snapshots->backup->options.path);
    backup_file_name(file, &path);
    err = backup_store_part(disk, snapshots->part, buf_cstr(&path), why);
    buf_fini(&path);
    return err;
}

static void run_store(struct job *job)
{
    struct snapshots *snapshots = CONTAINER_OF(job, struct snapshots, store);
    snapshots->err = validate_and_store(snapshots, &snapshots->why);
}

static void on_stored(struct job *job)
{
    struct snapshots *snapshots = CONTAINER_OF(job, struct snapshots, store);
    struct backup *backup = snapshots->backup;
    if (snapshots->err == ERR_AGAIN) {
        LOG_INFO(backup->log,
                 "downloading the backup snapshot again, because it may be outdated: the member "
                 "that sent it is lagging, or the client reconnected during the download",
                 log_i64("revision", snapshots->file.last));
        discard_download(snapshots);
        schedule(snapshots, backup->poll_ns);
        return;
    }
    if (snapshots->err == ERR_CLOSED && backup->is_stopping) {
        discard_download(snapshots);
        return;
    }
    if (snapshots->err != ERR_OK) {
        schedule_retry(snapshots, snapshots->why.text);
        return;
    }
    snapshots->state = SNAPSHOT_IDLE;
    snapshots->retry_ns = RETRY_MIN_POLLS * backup->poll_ns;
    backup__set_trouble(backup, TROUBLE_SNAPSHOT, NULL);
    if (backup->options.compresses && !snapshots->file.is_compressed) {
        LOG_WARN(backup->log, "stored the snapshot uncompressed", log_error(snapshots->why.text));
    }
    LOG_INFO(backup->log, "took a snapshot", log_i64("revision", snapshots->file.last),
             log_u64("size", snapshots->file.size));
    /* The event's `revision` names the gap that the label now records, or is 0. The snapshot's own is in `file`. */
    backup__report(backup, (struct backup_event){.kind = EVENT_SNAPSHOT_STORED,
                                                 .revision = snapshots->gap_after,
                                                 .file = &snapshots->file,
                                                 .info = &snapshots->info});
}

void snapshots_resume(struct snapshots *snapshots)
{
    struct backup *backup = snapshots->backup;
    const struct backup_status *status = &backup->status;
    if (snapshots->is_overdue) {
        schedule(snapshots, 0);
    }
    if (snapshots->state != SNAPSHOT_HELD || !backup->is_proven(backup)) {
        return;
    }
    uint64_t age_ns = env_now_mono(backup->env) - snapshots->download.first_byte;
    snapshots->file =
        (struct backup_file){.timeline = status->timeline,
                             .is_snapshot = true,
                             .is_compressed = backup->options.compresses,
                             .ms = backup__now(backup) - (int64_t)(age_ns / NS_PER_MS),
                             .size = snapshots->download.digest.size};
    snapshots->previous = status->snapshot;
    snapshots->previous_auth = backup->auth;
    snapshots->is_repair = backup->required_snapshot_revision != 0 || backup->is_auth_stale ||
                           backup->is_restore_oversized || backup->gap_after != 0;
    snapshots->deletes_sent = status->deletes_sent;
    snapshots->gap_after = backup->gap_after;
    snapshots->ended = backup->ended;
    snapshots->lowest_revision = MAX(backup->required_snapshot_revision, status->snapshot.revision);
    if (snapshots->lowest_revision < snapshots->covered_revision) {
        snapshots->lowest_revision = snapshots->covered_revision;
    }
    snapshots->highest_revision = snapshots->limit_revision;
    snapshots->state = SNAPSHOT_STORING;
    executor_submit(backup->snapshot_executor, &snapshots->store);
}

static void on_downloaded(struct download *download)
{
    struct snapshots *snapshots = CONTAINER_OF(download, struct snapshots, download);
    file_close(&download->file);
    if (download->has_failed) {
        schedule_retry(snapshots, download->why.text);
        return;
    }
    snapshots->state = SNAPSHOT_HELD;
    /* Through a gRPC proxy, stay in HELD until the next proof, because the proxy may have hidden a reconnect during
     * the download. Do not wait if the files need this snapshot to be restorable: no such proof starts without it. */
    if (!snapshots->backup->is_proxied || snapshots->backup->required_snapshot_revision != 0) {
        snapshots_resume(snapshots);
    }
}

/* Starts a maintenance pass if the database has grown by over a quarter, and may not fit the space that was freed
 * for it. */
static void on_progress(struct download *download, uint64_t done, uint64_t total)
{
    struct backup *backup = CONTAINER_OF(download, struct snapshots, download)->backup;
    bool has_grown = total > backup->database_bytes + backup->database_bytes / 4;
    backup->database_bytes = total;
    if (has_grown) {
        backup__signal(backup, EVENT_UPKEEP_DUE);
    }
}

static void on_due(struct timer *timer)
{
    struct snapshots *snapshots = CONTAINER_OF(timer, struct snapshots, due);
    struct backup *backup = snapshots->backup;
    struct errbuf why = {{0}};
    if (backup->is_stopping) {
        return;
    }
    if (!backup->is_proven(backup)) {
        snapshots->is_overdue = true;
        return;
    }
    snapshots->state = SNAPSHOT_DOWNLOADING;
    snapshots->limit_revision = INT64_MAX;
    snapshots->covered_revision = backup->status.covered.revision;
    size_t next_endpoint = snapshots->download.next_endpoint;
    snapshots->download = (struct download){.env = backup->env,
                                            .loop = backup->loop,
                                            .client = backup->client,
                                            .log = backup->log,
                                            .deadline = UINT64_MAX,
                                            .silence_ns = FIRST_BYTE_NS + snapshots->retry_ns,
                                            .next_endpoint = next_endpoint,
                                            .progress = on_progress,
                                            .done = on_downloaded};
    if (disk_open(backup->env->disk, snapshots->part,
                  FILE_READ | FILE_WRITE | FILE_CREATE | FILE_TRUNCATE, &snapshots->download.file,
                  &why) != ERR_OK) {
        schedule_retry(snapshots, why.text);
        return;
    }
    backup__signal(backup, EVENT_SNAPSHOT_BEGUN);
    download_start(&snapshots->download);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

struct snapshots *snapshots_new(struct backup *backup)
{
    struct snapshots *snapshots = NEW(struct snapshots);
    snapshots->backup = backup;
    snapshots->retry_ns = RETRY_MIN_POLLS * backup->poll_ns;
    snapshots->part =
        arena_printf(&backup->arena, "%s/" BACKUP_SNAPSHOT_PART, backup->options.path);
    snapshots->compressed_part =
        arena_printf(&backup->arena, "%s/" BACKUP_COMPRESSED_PART, backup->options.path);
    snapshots->store = (struct job){.run = run_store, .done = on_stored};
    timer_init(&snapshots->due, on_due);
    return snapshots;
}

void snapshots_schedule(struct snapshots *snapshots, uint64_t wait_ns)
{
    if (snapshots->state == SNAPSHOT_IDLE) {
        schedule(snapshots, wait_ns);
    }
}

void snapshots_limit(struct snapshots *snapshots, int64_t revision)
{
    snapshots->limit_revision = MIN(revision, snapshots->limit_revision);
}

void snapshots_cancel(struct snapshots *snapshots)
{
    timer_stop(snapshots->backup->loop, &snapshots->due);
    atomic_store(&snapshots->is_canceled, snapshots->backup->is_stopping);
    snapshots->is_overdue = false;
    if (snapshots->state == SNAPSHOT_DOWNLOADING || snapshots->state == SNAPSHOT_HELD) {
        download_cancel(&snapshots->download);
        file_close(&snapshots->download.file);
        discard_download(snapshots);
    }
}

bool snapshots_is_busy(const struct snapshots *snapshots)
{
    return snapshots->state != SNAPSHOT_IDLE;
}

bool snapshots_is_held(const struct snapshots *snapshots)
{
    return snapshots->state == SNAPSHOT_HELD;
}

bool snapshots_is_storing(const struct snapshots *snapshots)
{
    return snapshots->state == SNAPSHOT_STORING;
}

void snapshots_free(struct snapshots **snapshots)
{
    if (*snapshots != NULL) {
        ASSERT(!snapshots_is_storing(*snapshots));
        snapshots_cancel(*snapshots);
        client_rpc_forget(&(*snapshots)->hash_call);
        mem_free(*snapshots);
        *snapshots = NULL;
    }
}
