/* Polls the cluster's revision, starts the recorder where the timeline continues, and starts new timelines. */
#include "programs/backup_service/backup_priv.h"

#include "client/client_rpc.h"
#include "client/namespace_probe.h"
#include "codec/proto/pb.h"

#include <inttypes.h>

/* The interval of the first polls, which compare the endpoints. It gives all connections time to open. */
#define FIRST_POLLS_NS (50 * NS_PER_MS)

struct follower {
    struct backup *backup;
    struct timer poll;
    struct client_rpc *call;        /* NULL: no poll is in flight */
    struct client_rpc *proxy_check; /* the MemberList request; NULL: none is in flight */
    size_t unchecked; /* This many endpoints must still show whether they are proxies. */
    uint64_t polls;
    struct backup_resume resume;
    struct errbuf why_branch;        /* resume.why_branch may point here */
    int64_t had;                     /* the newest recorded revision when the poll was sent */
    uint64_t cluster_id;             /* of the last response */
    uint64_t inode;                  /* of the directory */
    mono_ns sent;                    /* when the last poll was sent */
    size_t unconfirmed;              /* further responses must have that ID before it is believed */
    struct changefile_point reached; /* by the recorder, and not covered yet; revision 0: none */
    bool has_changed_id;             /* the cluster ID has changed at least once */
    bool has_connected;              /* the cluster has responded at least once */
    bool has_covered;                /* since recording began, and status.json reports it */
};

static void poll_now(struct follower *follower)
{
    struct loop *loop = follower->backup->ctl->loop;
    if (follower->call == NULL) {
        timer_start(loop, &follower->poll, loop_now(loop));
    }
}

static int64_t newest_revision(const struct follower *follower)
{
    const struct backup *backup = follower->backup;
    int64_t snapshot = backup->status.snapshot.revision;
    int64_t last = recorder_last(backup->recorder);
    last = follower->resume.from > last ? follower->resume.from : last;
    return last > snapshot ? last : snapshot;
}

/* ---- coverage -------------------------------------------------------------------------------- */

/* The backup covers a point when a snapshot and change files lead there. */
static void settle(struct follower *follower)
{
    struct backup *backup = follower->backup;
    if (follower->reached.revision != 0 && backup->needed == 0 && !backup->is_auth_stale &&
        recorder_stored(backup->recorder) >= follower->reached.revision) {
        backup->status.covered = follower->reached;
        follower->reached.revision = 0;
        if (!follower->has_covered) {
            follower->has_covered = true;
            reporter_write(backup->reporter);
        }
    }
}

/* While a point is not covered, later ones are ignored: they move on as fast as files are written. */
void backup__reached(struct backup *backup, struct changefile_point point)
{
    struct follower *follower = backup->follower;
    if (follower->reached.revision == 0) {
        follower->reached = point;
    }
    settle(follower);
}

void backup__stored(struct backup *backup, const struct backup_file *file)
{
    if (file->timeline == backup->status.timeline) {
        settle(backup->follower);
    }
    upkeep_begin(backup->upkeep);
}

/* ---- breaks in the history ------------------------------------------------------------------- */

static void halt(struct backup *backup)
{
    bool was_running = recorder_is_running(backup->recorder);
    prover_cancel(backup->prover);
    recorder_stop(backup->recorder);
    if (was_running) {
        backup->follower->resume.from = recorder_last(backup->recorder);
        backup->follower->resume.checksum = 0;
    }
    backup->follower->reached.revision = 0;
}

void backup__lost(struct backup *backup)
{
    halt(backup);
    int64_t revision = recorder_last(backup->recorder);
    if (backup->needed == 0 && backup->status.snapshot.revision > revision) {
        backup__gap(backup, revision);
    } else {
        prover_explain(backup->prover, revision);
    }
}

void backup__gap(struct backup *backup, int64_t revision)
{
    struct backup_resume *resume = &backup->follower->resume;
    int64_t snapshot = backup->status.snapshot.revision;
    LOG_ERROR(&backup->ctl->log,
              "the backup has a gap: the cluster compacted revisions before they were backed up; "
              "resuming from a newer snapshot",
              log_i64("first-missing-revision", revision + 1));
    resume->from = backup->needed == 0 && snapshot > revision ? snapshot : 0;
    if (resume->from == 0) {
        snapshots_cancel(backup->snapshots);
    }
    poll_now(backup->follower);
}

void backup__diverged(struct backup *backup, const char *why)
{
    struct follower *follower = backup->follower;
    halt(backup);
    snapshots_cancel(backup->snapshots);
    errf(&follower->why_branch, ERR_INVALID, "%s", why);
    follower->resume.why_branch = follower->why_branch.text;
    poll_now(follower);
}

static void start_timeline(struct follower *follower, uint64_t cluster_id)
{
    struct backup *backup = follower->backup;
    struct backup_status *status = &backup->status;
    struct ctl *ctl = backup->ctl;
    char id[BACKUP_TIMELINE_LEN + 1];
    bool is_first = status->timeline == 0 && status->cluster_id == 0;
    status->timeline =
        backup_timeline_new(backup__now(backup), env_random_u64(ctl->env), status->timeline);
    backup_timeline_text(status->timeline, id);
    if (is_first) {
        LOG_INFO(&ctl->log, "starting a timeline", log_str("timeline", id),
                 log_hex("cluster-id", cluster_id));
    } else {
        LOG_WARN(&ctl->log,
                 "starting a new backup timeline from a new snapshot; older timelines can still be "
                 "restored with --timeline",
                 log_str("timeline", id), log_hex("cluster-id", cluster_id),
                 log_str("reason", follower->resume.why_branch));
        backup->timelines_started++;
    }
    status->cluster_id = cluster_id;
    status->covered = status->snapshot = status->uploaded = (struct changefile_point){0};
    backup->compact_revision = 0;
    status->inode = follower->inode;
    backup->snapshot_index = 0;
    follower->resume = (struct backup_resume){0};
    reporter_write(backup->reporter);
}

static void start_recording(struct follower *follower, int64_t revision)
{
    struct backup *backup = follower->backup;
    struct backup_resume *resume = &follower->resume;
    bool is_continued = resume->from != 0;
    if (!is_continued) {
        *resume = (struct backup_resume){.from = revision};
        backup->needed = revision;
    }
    follower->has_covered = false;
    LOG_INFO(&backup->ctl->log, "recording changes", log_i64("after-revision", resume->from));
    recorder_start(backup->recorder, resume->from, resume->checksum, is_continued);
    bool is_urgent = backup->needed != 0 || backup->is_auth_stale;
    snapshots_plan(backup->snapshots, is_urgent ? 0 : resume->wait_ns);
}

/* ---- proxies --------------------------------------------------------------------------------- */

static void check_for_proxy(struct follower *follower);

/* A gRPC proxy responds to MemberList itself, with members that have no ID. */
static void on_member_list(void *ctx, const struct client_result *result, void *reply)
{
    struct follower *follower = ctx;
    struct backup *backup = follower->backup;
    const Etcdserverpb__MemberListResponse *list = reply;
    follower->proxy_check = NULL;
    if (result->status == GRPC_UNAVAILABLE || result->status == GRPC_DEADLINE_EXCEEDED) {
        LOG_INFO(&backup->ctl->log,
                 "cannot check whether the backup's endpoint is a gRPC proxy; retrying",
                 log_error(result->error));
        return;
    }
    if (result->status == GRPC_OK && list->n_members > 0 && list->members[0]->id == 0 &&
        !backup->is_proxied) {
        LOG_WARN(&backup->ctl->log,
                 "backing up through a gRPC proxy adds load to the cluster, because each backup "
                 "file must be verified with a HashKV request; prefer the members' own endpoints");
        backup->is_proxied = true;
    }
    if (follower->unchecked > 0 && --follower->unchecked > 0) {
        check_for_proxy(follower);
    } else if (!recorder_is_running(backup->recorder)) {
        poll_now(follower);
    }
}

static void check_for_proxy(struct follower *follower)
{
    struct ctl *ctl = follower->backup->ctl;
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    if (follower->proxy_check == NULL) {
        follower->proxy_check =
            client_rpc_start(ctl->client, METHOD_MEMBER_LIST, &request,
                             loop_now(ctl->loop) + BACKUP_RESPONSE_NS, on_member_list, follower);
    }
}

/* ---- the cluster's revision ------------------------------------------------------------------ */

/* Requests go to the endpoints in turn. At start, and after the cluster ID has changed, all of them must agree on it:
 * otherwise a snapshot of one cluster could be combined with the changes of another. */
static bool is_one_cluster(struct follower *follower, uint64_t cluster_id)
{
    struct backup *backup = follower->backup;
    if (follower->cluster_id != 0 && follower->cluster_id != cluster_id) {
        struct errbuf why;
        bool is_repeated = follower->unconfirmed > 0 && follower->has_changed_id;
        follower->has_changed_id = true;
        follower->unconfirmed = client_endpoint_count(backup->ctl->client) - 1;
        errf(&why, ERR_INVALID, "the endpoints belong to different clusters");
        if (is_repeated) {
            backup__trouble(backup, TROUBLE_CLUSTER, why.text);
        }
        halt(backup);
        snapshots_cancel(backup->snapshots);
    } else if (follower->unconfirmed > 0) {
        follower->unconfirmed--;
    }
    follower->cluster_id = cluster_id;
    return follower->unconfirmed == 0;
}

void backup__other_cluster(struct backup *backup, uint64_t cluster_id)
{
    halt(backup);
    is_one_cluster(backup->follower, cluster_id);
}

static void check_header(struct follower *follower, const Etcdserverpb__ResponseHeader *header)
{
    struct backup *backup = follower->backup;
    uint64_t known = backup->status.cluster_id;
    struct errbuf why;
    bool is_after_gap = follower->resume.from == 0;
    if (known != 0 && known != header->cluster_id) {
        errf(&why, ERR_INVALID,
             "the cluster ID has changed: the backup so far is of cluster %" PRIx64
             ", but the endpoints now serve cluster %" PRIx64,
             known, header->cluster_id);
        backup__diverged(backup, why.text);
    } else if (header->revision < follower->had ||
               (is_after_gap && header->revision == follower->had)) {
        errf(&why, ERR_INVALID,
             "the cluster was restored: its revision went back from %" PRId64 " to %" PRId64,
             follower->had, header->revision);
        backup__diverged(backup, why.text);
    }
}

static void on_failure(struct follower *follower, const struct client_result *result)
{
    struct backup *backup = follower->backup;
    const char *connection = client_connection_error(backup->ctl->client);
    struct errbuf why;
    if (client_has_only_namespaces(backup->ctl->client)) {
        backup__refuse(backup,
                       "cannot back up through a gRPC proxy with --namespace, which hides changes: "
                       "use the members' own endpoints");
        return;
    }
    if (result->status != GRPC_UNAVAILABLE && result->status != GRPC_DEADLINE_EXCEEDED &&
        !follower->has_connected) {
        backup__refuse(backup, "%s", result->error);
        return;
    }
    errf(&why, ERR_IO, "the cluster does not respond: %s",
         connection[0] == '\0' ? result->error : connection);
    backup__trouble(backup, TROUBLE_CLUSTER, why.text);
    recorder_doubt(backup->recorder);
}

static void on_revision(void *ctx, const struct client_result *result, void *reply)
{
    struct follower *follower = ctx;
    struct backup *backup = follower->backup;
    struct loop *loop = backup->ctl->loop;
    const Etcdserverpb__RangeResponse *range = reply;
    follower->call = NULL;
    if (backup->is_stopping) {
        return;
    }
    timer_start(loop, &follower->poll, loop_now(loop) + backup->poll_ns);
    if (result->status != GRPC_OK) {
        on_failure(follower, result);
        return;
    }
    const Etcdserverpb__ResponseHeader *header = range->header;
    follower->has_connected = true;
    if (header == NULL || header->revision <= 0 || header->revision > REVISION_MAIN_MAX) {
        backup__trouble(backup, TROUBLE_CLUSTER, "the cluster's response has no valid revision");
        return;
    }
    if (!is_one_cluster(follower, header->cluster_id)) {
        if (!follower->has_changed_id) {
            timer_start(loop, &follower->poll, loop_now(loop) + FIRST_POLLS_NS);
        }
        return;
    }
    backup__trouble(backup, TROUBLE_CLUSTER, NULL);
    /* The check is repeated: an endpoint may have been down at the start. */
    if (follower->unchecked > 0 ||
        (!backup->is_proxied && ++follower->polls % BACKUP_SLOW_POLLS == 0)) {
        check_for_proxy(follower);
    }
    if (follower->unchecked > 0) {
        return;
    }
    if (follower->resume.why_branch == NULL) {
        check_header(follower, header);
    }
    recorder_check_term(backup->recorder, header->raft_term);
    if (follower->resume.why_branch != NULL) {
        start_timeline(follower, header->cluster_id);
    }
    backup->status.cluster_id = header->cluster_id;
    if (recorder_is_proven(backup->recorder)) {
        uint64_t latency_ns = env_now_mono(backup->ctl->env) - follower->sent;
        recorder_compare(backup->recorder, header->revision, (int64_t)(latency_ns / NS_PER_MS) + 1);
        probes_poll(backup->probes, header->revision);
        if (backup->is_proxied) {
            recorder_audit(backup->recorder);
        }
    } else if (!recorder_is_running(backup->recorder) && !prover_is_busy(backup->prover)) {
        start_recording(follower, header->revision);
    }
}

/* The poll is a linearizable read of one key, which need not exist. Unlike a watch's progress notification, it
 * returns the cluster's revision, not that of a member that may lag, and old servers support it too. */
static void on_poll(struct timer *timer)
{
    struct follower *follower = CONTAINER_OF(timer, struct follower, poll);
    struct ctl *ctl = follower->backup->ctl;
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    if (follower->backup->is_stopping) {
        return;
    }
    follower->had = newest_revision(follower);
    follower->sent = env_now_mono(ctl->env);
    request.key = pb_binary(SLICE("\0"));
    request.count_only = true;
    follower->call =
        client_rpc_start(ctl->client, METHOD_RANGE, &request,
                         loop_now(ctl->loop) + BACKUP_RESPONSE_NS, on_revision, follower);
}

void backup__proven(struct backup *backup, bool may_be_restored)
{
    /* The proof covers only keys. After a restore, the same auth revision may stand for other users. */
    if (may_be_restored && backup->auth.revision > 1) {
        backup->is_auth_stale = true;
        snapshots_plan(backup->snapshots, 0);
    }
    backup__trouble(backup, TROUBLE_PROOF, NULL);
    snapshots_resume(backup->snapshots);
    poll_now(backup->follower);
}

struct follower *follower_new(struct backup *backup, const struct backup_resume *resume)
{
    struct follower *follower = NEW(struct follower);
    follower->backup = backup;
    follower->resume = *resume;
    follower->inode = resume->inode;
    follower->cluster_id = backup->status.cluster_id;
    follower->unconfirmed = client_endpoint_count(backup->ctl->client);
    follower->unchecked = follower->unconfirmed;
    timer_init(&follower->poll, on_poll);
    poll_now(follower);
    return follower;
}

void follower_free(struct follower **follower)
{
    if (*follower != NULL) {
        timer_stop((*follower)->backup->ctl->loop, &(*follower)->poll);
        client_rpc_forget(&(*follower)->call);
        client_rpc_forget(&(*follower)->proxy_check);
        mem_free(*follower);
        *follower = NULL;
    }
}
