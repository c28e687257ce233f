/* What this member answers from its own state: ranges, hashes, status, members, alarms. */
#include "server/runtime/runtime.h"

#include "base/text/json_writer.h"
#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"
#include "server/background/health/vitals.h"
#include "server/background/integrity/integrity.h"
#include "server/background/leases/leases.h"
#include "server/background/members/members.h"
#include "server/background/releases/releases.h"
#include "server/background/snapshots/snapshots.h"
#include "server/background/space/space.h"
#include "server/background/timekeeper.h"
#include "server/background/v2/v2.h"

#include <stdio.h>

/* ---- hashes: computed on the pool ------------------------------------------------------------ */

struct hash_job {
    struct job job;
    struct server *server;
    struct server_request *request;
    struct mvcc_hash *hash;
    mono_ns began;
};

static void hash_run(struct job *job)
{
    mvcc_hash_run(CONTAINER_OF(job, struct hash_job, job)->hash);
}

static void answer_hash(struct server *server, struct server_request *request,
                        const struct mvcc_hash_result *result)
{
    struct buf out = {0};
    struct reply_header header = apply_header(server->machine->apply);
    header.revision = result->current_revision; /* when it was asked for: others compare by it */
    reply_put_header(&out, 1, &header);
    reply_put_uint(&out, 2, result->hash);
    if (request->kind == REQUEST_HASH_KV) {
        reply_put_uint(&out, 3, (uint64_t)result->compact_revision);
        reply_put_uint(&out, 4, (uint64_t)result->hash_revision);
    }
    request->reply = slice_of(arena_dup(request->arena, out.data, out.len), out.len);
    buf_fini(&out);
    server__finish(server, request, STATUS_OK);
}

static void hash_done(struct job *job)
{
    struct hash_job *hash_job = CONTAINER_OF(job, struct hash_job, job);
    struct server *server = hash_job->server;
    struct server_request *request = hash_job->request;
    struct mvcc_hash_result result;
    mvcc_hash_end(&hash_job->hash, &result);
    server_metrics_hashed(server->metrics, request->kind == REQUEST_HASH_KV,
                          env_now_mono(server->options.env) - hash_job->began);
    mem_free(hash_job);
    ASSERT(server->working > 0);
    server->working--;
    answer_hash(server, request, &result);
}

/* Answers with the hash that a compaction has left of the state before it. False: there is none for that
 * revision. */
static bool answer_compact_hash(struct server *server, struct server_request *request,
                                int64_t revision)
{
    const struct mvcc_hash_result *kept = compact_hashes_find(server, revision);
    if (kept == NULL) {
        return false;
    }
    struct mvcc_hash_result result = *kept;
    result.current_revision = mvcc_revision(server->machine->mvcc);
    answer_hash(server, request, &result);
    return true;
}

static void run_hash(struct server *server, struct server_request *request)
{
    struct mvcc_hash *hash = NULL;
    if (server->machine->entry.is_in_progress) {
        return; /* it stays in its list: a hash is of what is whole */
    }
    if (request->kind == REQUEST_HASH) {
        mvcc_hash_all_begin(server->machine->mvcc, &hash);
    } else {
        const Etcdserverpb__HashKVRequest *message = request->message;
        if (answer_compact_hash(server, request, message->revision) ||
            compact_hashes_is_pending(server, message->revision)) {
            return; /* answered, or left in its list until the hash is there */
        }
        enum err err = mvcc_hash_begin(server->machine->mvcc, message->revision, &hash);
        if (err != ERR_OK) {
            server__finish(server, request,
                           err == ERR_COMPACTED ? STATUS_COMPACTED : STATUS_FUTURE_REVISION);
            return;
        }
    }
    struct hash_job *hash_job = NEW(struct hash_job);
    hash_job->server = server;
    hash_job->request = request;
    hash_job->began = env_now_mono(server->options.env);
    hash_job->hash = hash;
    hash_job->job = (struct job){.run = hash_run, .done = hash_done};
    server__move(server, request, REQUEST_WORKING);
    server->working++;
    executor_submit(env_pool(server->options.env, POOL_HASH), &hash_job->job);
}

/* ---- members, status ------------------------------------------------------------------------- */

/* As Go prints the message: "memberID:1 alarm:NOSPACE ". */
static char *alarm_text(struct arena *arena, struct alarm alarm)
{
    if (alarm.member_id == 0) {
        return arena_printf(arena, "alarm:%s ", alarm_type_name(alarm.type));
    }
    return arena_printf(arena, "memberID:%llu alarm:%s ", (unsigned long long)alarm.member_id,
                        alarm_type_name(alarm.type));
}

static void run_status(struct server *server, struct server_request *request)
{
    struct arena *arena = request->arena;
    static char version[] = CONFIG_ETCD_VERSION;
    struct raft_status raft;
    struct backend_stats backend;
    struct reply_header header = apply_header(server->machine->apply);
    Etcdserverpb__StatusResponse *out = pb_new(arena, &etcdserverpb__status_response__descriptor);
    raft_status(node_raft(server->node), &raft);
    backend_stats(server->machine->backend, &backend);
    out->header = pb_new(arena, &etcdserverpb__response_header__descriptor);
    out->header->cluster_id = header.cluster_id;
    out->header->member_id = header.member_id;
    out->header->revision = header.revision;
    out->header->raft_term = header.raft_term;
    out->version = version;
    out->dbsize = (int64_t)backend.size;
    out->dbsizeinuse = (int64_t)backend.size_in_use;
    out->leader = raft.lead;
    out->raftindex = raft.hard_state.commit;
    out->raftterm = header.raft_term;
    out->raftappliedindex = server->machine->applied;
    out->islearner = raft.is_learner;
    const char *storage = server_storage_version(server);
    out->storageversion = arena_strndup(arena, storage, strlen(storage));
    out->dbsizequota = config_quota(server->config);
    out->downgradeinfo = pb_new(arena, &etcdserverpb__downgrade_info__descriptor);
    if (server->machine->downgrade.major != 0) {
        out->downgradeinfo->enabled = true;
        out->downgradeinfo->targetversion = arena_alloc(arena, VERSION_TEXT);
        version_write(server->machine->downgrade, out->downgradeinfo->targetversion);
    }
    size_t alarms = alarms_count(server->machine->alarms);
    out->errors = arena_alloc(arena, (alarms + 3) * sizeof(char *));
    if (raft.lead == RAFT_NONE) {
        out->errors[out->n_errors++] =
            arena_printf(arena, "%s", status_row(STATUS_NO_LEADER)->text);
    }
    const struct member_status status = member_status_get(server);
    /* A missing leader and the fence have their own errors. */
    const char *fault =
        raft.lead == RAFT_NONE || server_is_fenced(server) ? status.storage_fault : status.fault;
    if (server__runs_as_replica(server) && /* which raises no alarm */
        (server_space_is_low(server) || !server_space_fits_quota(server, 1))) {
        out->errors[out->n_errors++] = arena_printf(arena, "%s", status_row(STATUS_NO_SPACE)->text);
    } else if (fault != NULL) {
        out->errors[out->n_errors++] = arena_printf(arena, "%s", fault);
    }
    if (status.inconsistency != NULL) {
        out->errors[out->n_errors++] = arena_printf(arena, "%s", status.inconsistency);
    } else if (status.differing_upstream != RAFT_NONE) {
        out->errors[out->n_errors++] = arena_printf(
            arena, "data inconsistency detected: this member differs from the upstream member %llx",
            (unsigned long long)status.differing_upstream);
    }
    for (size_t i = 0; i < alarms; i++) {
        out->errors[out->n_errors++] = alarm_text(arena, alarms_at(server->machine->alarms, i));
    }
    request->reply = pb_encode_arena(out, arena);
    server__finish(server, request, STATUS_OK);
}

static void run_member_list(struct server *server, struct server_request *request)
{
    request->reply = server_member_list(server, request->arena);
    server__finish(server, request, STATUS_OK);
}

static void run_alarm_list(struct server *server, struct server_request *request)
{
    server__finish(
        server, request,
        apply_alarm(server->machine->apply, request->message, request->arena, &request->reply));
}

/* ---- what other files answer ----------------------------------------------------------------- */

static void run_auth_read(struct server *server, struct server_request *request)
{
    if (server->machine->entry.deleted_role != NULL &&
        (request->kind == REQUEST_USER_GET || request->kind == REQUEST_AUTH_STATUS)) {
        return; /* it stays in its list: the role is gone, but these would not show it yet */
    }
    server__finish(server, request, server__run_auth_read(server, request));
}

static void run_lease(struct server *server, struct server_request *request)
{
    lease_desk_run(server, request);
}

/* A copy that begins before a compaction has removed its rows takes them along, and the new file is then larger
 * than the old one. The wait is bounded, because etcdctl gives up after 5 s. */
#define DEFRAGMENT_WAIT_NS (2 * NS_PER_SEC)

static void run_defragment(struct server *server, struct server_request *request)
{
    if (server__is_installing(server) || resync_is_installing(server)) {
        return; /* it stays in its list: the new file of the old state would replace the new one's */
    }
    const struct mvcc *store = server->machine->mvcc;
    if (!mvcc_is_compacted(store, mvcc_compact_revision(store)) &&
        loop_now(server->loop) - request->started < DEFRAGMENT_WAIT_NS) {
        return;
    }
    server__defragment(server, request);
}

static void run_v2_read(struct server *server, struct server_request *request)
{
    if (server__read_v2(server, request)) {
        server__finish(server, request, STATUS_OK);
    }
}

/* ---- dispatch -------------------------------------------------------------------------------- */

/* Answers the request with server__finish(), moves it to another list, or leaves it in its list for the
 * next turn. One function for each kind that does not go through the log. */
typedef void read_fn(struct server *server, struct server_request *request);

static read_fn *const reads[REQUEST_KIND_COUNT] = {
#define ROW(kind, answer, ...) [kind] = answer,
#include "machine/requests.def"
#undef ROW
};

bool server__can_run_read(enum request_kind kind)
{
    return reads[kind] != NULL;
}

void server__run_read(struct server *server, struct server_request *request)
{
    enum status status = STATUS_OK;
    if (request_is_write(request->kind)) {
        server__check_held(server, request);
        return;
    }
    ASSERT(server__can_run_read(request->kind));
    if (request->began_at == 0) {
        request->began_at = loop_now(server->loop);
    }
    /* Rights may have changed since it came. */
    if (!request->is_forwarded) {
        status = permit_request(server->machine, &request->who, request->kind, request->message);
    }
    if (status != STATUS_OK) {
        server__finish(server, request, status);
    } else if (vitals_admit_read(server, request)) {
        reads[request->kind](server, request);
    }
}

/* ---- raft's own status ------------------------------------------------------------------------
 */

void server_raft_status_json(const struct server *server, struct buf *out)
{
    struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_id(&json, "id", status.id);
    json_put_u64(&json, "term", status.hard_state.term);
    json_put_id(&json, "vote", status.hard_state.vote);
    json_put_u64(&json, "commit", status.hard_state.commit);
    json_put_id(&json, "lead", status.lead);
    json_put_str(&json, "raftState", raft_state_name(status.state));
    json_put_u64(&json, "applied", status.applied);
    json_open_object(&json, "progress");
    static const char *const states[] = {"StateProbe", "StateReplicate", "StateSnapshot"};
    for (size_t i = 0; server->is_leader && i < raft_peer_count(raft); i++) {
        struct raft_peer_status peer;
        raft_peer(raft, i, &peer);
        char id[17];
        snprintf(id, sizeof(id), "%llx", (unsigned long long)peer.id);
        json_open_object(&json, id);
        json_put_u64(&json, "match", peer.match);
        json_put_u64(&json, "next", peer.next);
        json_put_str(&json, "state", states[peer.state]);
        json_close(&json);
    }
    json_close(&json);
    json_put_id(&json, "leadtransferee", status.lead_transferee);
    json_end(&json);
}
