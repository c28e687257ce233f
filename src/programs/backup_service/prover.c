/* A proof shows that the cluster continues the recorded history, and was not restored to another one.
 *
 * The cluster returns HashKV of the newest recorded revision, and the same hash is computed from the newest snapshot
 * and the change files after it. The hash covers every live key, so equal hashes mean equal states, however the
 * cluster got there. Revision numbers, the cluster ID and the Raft term all survive some restores and prove nothing.
 *
 * If the store is compacted at exactly that revision, HashKV is of no use: old servers reject the request, and newer
 * ones return the hash from before the compaction, which a later snapshot cannot reproduce. The proof then scans the
 * cluster's keys at that revision and compares them with the live keys in the files.
 *
 * The proof starts after the watch was created and while it is paused, so it applies to that watch's cluster.
 * It includes the change files that the recorder holds in memory.
 *
 * The steps of an attempt; control.c responds to each event by calling the next one:
 *   1. on_step() reports EVENT_PROOF_DUE.
 *   2. prover_attempt() reads at the last recorded revision, to check that the cluster still has it.
 *   3. on_revision() requests HashKV, or start_key_scan() sums the keys. Then EVENT_CLUSTER_HASHED is reported.
 *   4. prover_hash_files() computes the same value from the files, in a job, and on_hashed() reports the result.
 *
 * In BACKUP_EXPLAINING, on_step() instead requests the cluster's status, to tell a restore from a compaction. */
#include "programs/backup_service/prover.h"

#include "backup/rows.h"
#include "base/digest.h"
#include "client/client_rpc.h"
#include "client/range_pager.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

#include "rpc.pb-c.h"

#include <inttypes.h>

/* HashKV reads the whole database. This suffices for 30 GB at 10 MB/s. */
#define HASH_NS (3600 * NS_PER_SEC)
#define PAGE_NS (600 * NS_PER_SEC)
#define WAIT_NS (20 * NS_PER_MS)
#define SCAN_PAGE_KEYS_MAX 500

struct prover {
    struct backup *backup;
    struct timer step;
    struct client_rpc *call;
    int64_t revision; /* to compare at; in BACKUP_EXPLAINING, the last one before the loss */
    struct range_pager pager; /* of the scan */
    mono_ns began;            /* The current attempt started at this time. */
    /* The job owns the following while is_hashing. */
    struct job job;
    bool is_hashing;
    bool is_obsolete; /* the job's result belongs to a canceled proof */
    uint64_t timeline;
    uint64_t seed;
    struct buf held; /* These change files follow the revision `on_disk`. */
    int64_t on_disk;
    struct changefile_hash cluster_hash; /* the cluster's HashKV */
    bool is_scanned;      /* the keys were scanned, so `cluster_sum` is compared instead */
    uint64_t cluster_sum; /* the sum of the hashes of the cluster's live keys */
    bool is_equal;
    enum err err;
    struct errbuf why;
};

static void step_after(struct prover *prover, uint64_t ns)
{
    struct loop *loop = prover->backup->loop;
    timer_start(loop, &prover->step, loop_now(loop) + ns);
}

static void retry(struct prover *prover, const char *cause)
{
    struct errbuf why;
    errf(&why, ERR_IO, "cannot verify that the cluster's history matches the backup: %s", cause);
    backup__set_trouble(prover->backup, TROUBLE_PROOF, why.text);
    step_after(prover, prover->backup->poll_ns);
}

/* Returns false if the call failed, which schedules a retry, or if another cluster responded. */
static bool check_response(struct prover *prover, const struct client_result *result,
                           const Etcdserverpb__ResponseHeader *header)
{
    if (result->status != GRPC_OK) {
        retry(prover, result->error);
        return false;
    }
    if (header == NULL) {
        retry(prover, "the response has no header");
        return false;
    }
    if (header->cluster_id != prover->backup->status.cluster_id) {
        backup__report(prover->backup, (struct backup_event){.kind = EVENT_OTHER_CLUSTER,
                                                             .cluster_id = header->cluster_id});
        return false;
    }
    return true;
}

static void report_proven(struct prover *prover)
{
    uint64_t ns = loop_now(prover->backup->loop) - prover->began;
    backup__report(prover->backup, (struct backup_event){.kind = EVENT_PROVEN, .ns = ns});
}

static void report_diverged(struct prover *prover, const char *why)
{
    backup__report(prover->backup, (struct backup_event){.kind = EVENT_DIVERGED, .why = why});
}

static void start_key_scan(struct prover *prover);

/* ---- the hash of the files ------------------------------------------------------------------- */

/* Computes the hash or the sum from the backup, and sets is_equal. Returns ERR_COMPACTED if the snapshot lacks rows
 * that the cluster's hash covers. */
static FALLIBLE hash_files(struct prover *prover, struct backup_folder *folder)
{
    const struct changefile_hash *cluster_hash = &prover->cluster_hash;
    struct backup_snapshot_info info;
    struct backup_chain chain;
    struct backup_hash files_hash;
    uint64_t sum = 0;
    backup_folder_select(folder, prover->timeline);
    TRY(backup_chain_to(folder, prover->on_disk, &chain, &prover->why));
    const struct backup_rows rows = {.disk = folder->disk,
                                     .database = backup_folder_path(folder, chain.snapshot),
                                     .folder = folder,
                                     .chain = &chain,
                                     .tail = buf_slice(&prover->held),
                                     .seed = prover->seed};
    if (prover->is_scanned) {
        TRY(backup_rows_sum_live(&rows, cluster_hash->revision, &sum, &prover->why));
        prover->is_equal = sum == prover->cluster_sum;
        return ERR_OK;
    }
    TRY(backup_snapshot_read_info(rows.disk, rows.database, &info, &prover->why));
    if (info.compact_revision > 0 && info.compact_revision > cluster_hash->compact_revision) {
        return ERR_COMPACTED;
    }
    TRY(backup_rows_hash(&rows, cluster_hash->revision, cluster_hash->compact_revision, &files_hash,
                         &prover->why));
    prover->is_equal = backup_hash_matches(&files_hash, cluster_hash->hash);
    return ERR_OK;
}

static void run_hash(struct job *job)
{
    struct prover *prover = CONTAINER_OF(job, struct prover, job);
    struct backup_folder folder;
    prover->err = backup_folder_open_with_sent(prover->backup->env->disk,
                                               prover->backup->options.path, &folder, &prover->why);
    if (prover->err == ERR_OK) {
        prover->err = hash_files(prover, &folder);
        backup_folder_fini(&folder);
    }
}

static void on_hashed(struct job *job)
{
    struct prover *prover = CONTAINER_OF(job, struct prover, job);
    struct backup *backup = prover->backup;
    struct errbuf why;
    prover->is_hashing = false;
    buf_fini(&prover->held);
    if (prover->is_obsolete) {
        return;
    }
    if (prover->err == ERR_COMPACTED) {
        start_key_scan(prover);
    } else if (prover->err != ERR_OK) {
        errf(&why, ERR_IO,
             "cannot check that the cluster's revisions match those in the backup: %s",
             prover->why.text);
        report_diverged(prover, why.text);
    } else if (!prover->is_equal) {
        errf(&why, ERR_INVALID,
             "the cluster was restored or rebuilt: the content of its revision %" PRId64
             " differs from the backup",
             prover->revision);
        report_diverged(prover, why.text);
    } else {
        if (!backup->is_proxied) { /* through a proxy, this would be logged for every file */
            LOG_INFO(backup->log,
                     "verified that the cluster's history matches the backup; continuing",
                     log_i64("revision", prover->revision));
        }
        report_proven(prover);
    }
}

void prover_hash_files(struct prover *prover, int64_t on_disk, struct buf *held)
{
    ASSERT(!prover->is_hashing);
    prover->held = *held;
    *held = (struct buf){0};
    prover->on_disk = on_disk;
    prover->cluster_hash.revision = prover->revision;
    prover->timeline = prover->backup->status.timeline;
    prover->is_hashing = true;
    prover->is_obsolete = false;
    executor_submit(prover->backup->upkeep_executor, &prover->job);
}

/* ---- the keys of the cluster ----------------------------------------------------------------- */

static void read_page(struct prover *prover);

static void on_page(void *ctx, const struct client_result *result, void *reply)
{
    struct prover *prover = ctx;
    const Etcdserverpb__RangeResponse *range = reply;
    struct buf bytes = {0};
    prover->call = NULL;
    if (range_pager_shrink(&prover->pager, result->status, result->error)) {
        read_page(prover);
        return;
    }
    /* Any error starts a new attempt, which also detects a compaction of the revision. */
    if (!check_response(prover, result, range == NULL ? NULL : range->header)) {
        return;
    }
    for (size_t i = 0; i < range->n_kvs; i++) {
        const Mvccpb__KeyValue *kv = range->kvs[i];
        const struct kv_row row = {.key = pb_bytes(kv->key),
                                   .create_revision = kv->create_revision,
                                   .mod_revision = kv->mod_revision,
                                   .version = kv->version,
                                   .value = pb_bytes(kv->value),
                                   .lease = kv->lease};
        buf_reset(&bytes);
        kv_row_encode(&row, &bytes);
        prover->cluster_sum += hash64(prover->seed, buf_slice(&bytes));
    }
    buf_fini(&bytes);
    range_pager_advance(&prover->pager, range);
    if (prover->pager.has_more) {
        read_page(prover);
    } else {
        backup__signal(prover->backup, EVENT_CLUSTER_HASHED);
    }
}

static void read_page(struct prover *prover)
{
    struct backup *backup = prover->backup;
    Etcdserverpb__RangeRequest request = range_pager_request(&prover->pager);
    prover->call = client_rpc_start(backup->client, METHOD_RANGE, &request,
                                    loop_now(backup->loop) + PAGE_NS, on_page, prover);
}

/* Reads all keys at prover->revision, page by page, and sums their hashes. */
static void start_key_scan(struct prover *prover)
{
    prover->is_scanned = true;
    prover->cluster_sum = 0;
    range_pager_fini(&prover->pager);
    range_pager_init(&prover->pager, SLICE_EMPTY, SLICE("\0"), prover->revision);
    prover->pager.limit_max = SCAN_PAGE_KEYS_MAX;
    read_page(prover);
}

/* ---- the hash of the cluster ----------------------------------------------------------------- */

static void on_hash(void *ctx, const struct client_result *result, void *reply)
{
    struct prover *prover = ctx;
    const Etcdserverpb__HashKVResponse *response = reply;
    prover->call = NULL;
    if (result->status == GRPC_UNIMPLEMENTED || result->type == STATUS_COMPACTED) {
        start_key_scan(prover);
    } else if (!check_response(prover, result, response == NULL ? NULL : response->header)) {
        return;
    } else if (prover->cluster_hash.revision == 0 &&
               response->header->revision != prover->revision) {
        step_after(prover, WAIT_NS); /* the member lags, or a write came in between */
    } else {
        prover->cluster_hash.compact_revision = response->compact_revision;
        prover->cluster_hash.hash = response->hash;
        backup__signal(prover->backup, EVENT_CLUSTER_HASHED);
    }
}

static void on_revision(void *ctx, const struct client_result *result, void *reply)
{
    struct prover *prover = ctx;
    struct backup *backup = prover->backup;
    const Etcdserverpb__RangeResponse *range = reply;
    Etcdserverpb__HashKVRequest request = ETCDSERVERPB__HASH_KVREQUEST__INIT;
    prover->call = NULL;
    if (result->type == STATUS_COMPACTED) {
        backup__signal(backup, EVENT_CHANGES_LOST);
        return;
    }
    bool is_future = result->type == STATUS_FUTURE_REVISION;
    if (!is_future && !check_response(prover, result, range == NULL ? NULL : range->header)) {
        return;
    }
    if (is_future || range->header->revision < prover->revision) {
        report_diverged(prover, "the cluster was restored: its revision went back");
        return;
    }
    /* Request the current revision as 0: an idle cluster is often compacted there, and etcd 3.5 then hashes it only
     * as revision 0. on_hash() checks that the response is for the right revision. */
    request.revision = range->header->revision == prover->revision ? 0 : prover->revision;
    prover->cluster_hash.revision = request.revision;
    prover->call = client_rpc_start(backup->client, METHOD_HASH_KV, &request,
                                    loop_now(backup->loop) + HASH_NS, on_hash, prover);
}

void prover_postpone(struct prover *prover)
{
    step_after(prover, WAIT_NS);
}

void prover_attempt(struct prover *prover, int64_t last, int64_t revision)
{
    struct backup *backup = prover->backup;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    ASSERT(!prover->is_hashing);
    ASSERT(last <= revision);
    prover->revision = revision;
    prover->began = loop_now(backup->loop);
    if (prover->revision == 1) {
        report_proven(prover); /* Every history begins with the empty store. */
        return;
    }
    request.key = pb_binary(SLICE("\0"));
    request.count_only = true;
    /* Read at the last recorded change, not at `revision`, so that its compaction is noticed. A snapshot after it
     * may then be from the other side of a gap, and filling that gap from the watch could join two histories. */
    request.revision = last;
    prover->seed = env_random_u64(backup->env);
    prover->is_scanned = false;
    prover->call =
        client_rpc_start(backup->client, METHOD_RANGE, &request,
                         loop_now(backup->loop) + BACKUP_RESPONSE_NS, on_revision, prover);
}

/* ---- lost changes ---------------------------------------------------------------------------- */

/* Each revision takes a Raft entry. If the revision has grown by more than the Raft log since the newest snapshot, the
 * log has restarted: the cluster was restored, perhaps with --bump-revision. */
static bool was_restored(const struct backup *backup, const Etcdserverpb__StatusResponse *status)
{
    int64_t revisions = status->header->revision - backup->status.snapshot.revision;
    return revisions > 0 && (status->raftindex < backup->snapshot_index ||
                             status->raftindex - backup->snapshot_index < (uint64_t)revisions);
}

static void on_status(void *ctx, const struct client_result *result, void *reply)
{
    struct prover *prover = ctx;
    const Etcdserverpb__StatusResponse *status = reply;
    prover->call = NULL;
    if (result->status != GRPC_UNIMPLEMENTED &&
        !check_response(prover, result, status == NULL ? NULL : status->header)) {
        return;
    }
    if (status != NULL && was_restored(prover->backup, status)) {
        report_diverged(prover,
                        "the cluster was restored: its Raft log is shorter than its history");
    } else {
        backup__report(prover->backup,
                       (struct backup_event){.kind = EVENT_GAP, .revision = prover->revision});
    }
}

static void on_step(struct timer *timer)
{
    struct prover *prover = CONTAINER_OF(timer, struct prover, step);
    struct backup *backup = prover->backup;
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    if (backup->state == BACKUP_PROVING && prover->is_hashing) {
        prover_postpone(prover); /* The job of a canceled proof still owns the fields. */
    } else if (backup->state == BACKUP_PROVING) {
        backup__signal(backup, EVENT_PROOF_DUE);
    } else {
        prover->call =
            client_rpc_start(backup->client, METHOD_STATUS, &request,
                             loop_now(backup->loop) + BACKUP_RESPONSE_NS, on_status, prover);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void prover_cancel(struct prover *prover)
{
    timer_stop(prover->backup->loop, &prover->step);
    client_rpc_abort(&prover->call);
    prover->is_obsolete = true;
}

void prover_begin(struct prover *prover)
{
    ASSERT(prover->backup->state == BACKUP_PROVING);
    step_after(prover, 0);
}

void prover_explain(struct prover *prover, int64_t revision)
{
    ASSERT(prover->backup->state == BACKUP_EXPLAINING);
    prover->revision = revision;
    step_after(prover, 0);
}

struct prover *prover_new(struct backup *backup)
{
    struct prover *prover = NEW(struct prover);
    prover->backup = backup;
    prover->job = (struct job){.run = run_hash, .done = on_hashed};
    timer_init(&prover->step, on_step);
    return prover;
}

void prover_free(struct prover **prover)
{
    if (*prover != NULL) {
        ASSERT(!(*prover)->is_hashing);
        prover_cancel(*prover);
        range_pager_fini(&(*prover)->pager);
        mem_free(*prover);
        *prover = NULL;
    }
}
