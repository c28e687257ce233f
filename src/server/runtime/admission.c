/* Admission control: the server's own gates (server/gates.h), and whether a starting member may serve clients.
 *
 * check_write() refuses a write if another member's release could not apply it, if applying lags too far, or if
 * memory, the quota or the disk is exhausted. The memory limit is either --max-memory-bytes, which also bounds the
 * key index and the leases, or derived from the cgroup (`is_derived`), which does not (net/server/memory_bounds.h).
 *
 * server__request_hooks connects reads and membership changes to the later layers. */
#include "server/runtime/runtime.h"

#include "base/planted.h"
#include "codec/proto/pb.h"
#include "net/server/admission.h"
#include "server/background/integrity/integrity.h"
#include "server/background/leases/leases.h"
#include "server/background/members/members.h"
#include "server/background/releases/releases.h"
#include "server/background/root_user.h"
#include "server/background/space/space.h"
#include "server/background/timekeeper.h"
#include "server/request/precheck.h"
#include "state/rule.h"

#define COMPACTION_TXN_BYTES_MAX 256

/* ---- resources ------------------------------------------------------------------------------- */

/* Returns true if the request puts a rule: a limit or a quota. Like a delete, it may use the disk and memory
 * reserves, because it stops the client that consumes them. */
static bool sets_rule(const struct server_request *request)
{
    const Etcdserverpb__PutRequest *put = request->message;
    return request->kind == REQUEST_PUT &&
           rule_is_valid(pb_bytes(put->key), pb_bytes(put->value), put->lease);
}

/* Returns true for the Txn that puts compact_rev_key, without which Kubernetes does not compact. */
static bool is_kubernetes_compaction_txn(const struct server_request *request)
{
    const Etcdserverpb__TxnRequest *txn = request->message;
    return request->kind == REQUEST_TXN && request->encoded.len <= COMPACTION_TXN_BYTES_MAX &&
           txn->n_success == 1 && txn->n_failure == 1 &&
           txn->success[0]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
           txn->failure[0]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
           slice_eq_str(pb_bytes(txn->success[0]->request_put->key), "compact_rev_key");
}

/* The old values that a Txn's puts with ignore_value copy, in both branches. They stay in memory until the Txn is
 * applied. */
struct copied_values {
    uint64_t count;
    uint64_t bytes;
};

static void add_copied_values(const struct mvcc *store, const Etcdserverpb__TxnRequest *txn,
                              struct copied_values *copied_values)
{
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        struct key_version version;
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            add_copied_values(store, op->request_txn, copied_values);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
                   op->request_put->ignore_value) {
            copied_values->count++;
            copied_values->bytes +=
                mvcc_peek_version(store, pb_bytes(op->request_put->key), &version) ? version.row_len
                                                                                   : 0;
        }
    }
}

static struct copied_values copied_values_of(const struct server *server,
                                             const struct server_request *request)
{
    struct copied_values copied_values = {0};
    if (server->memory.has_limit && request->kind == REQUEST_TXN) {
        add_copied_values(server->machine->mvcc, request->message, &copied_values);
    }
    return copied_values;
}

/* Returns true if the Txn's copies could be large enough to matter, so that it must be admitted again after a read
 * index. A member that lags knows only old values, and each may since have grown to the largest request. */
static bool admission_depends_on_keys(const struct server *server,
                                      const struct server_request *request)
{
    return copied_values_of(server, request).count * server->config->max_request_bytes >
           server->memory.share;
}

/* Returns the memory of the key index and the leases. */
static uint64_t stored_bytes(const struct server *server)
{
    struct mvcc_stats stats;
    mvcc_stats(server->machine->mvcc, &stats);
    return stats.index.bytes + lessor_bytes(server->machine->lessor);
}

void server__report_stored(struct server *server)
{
    if (server->memory.is_derived) {
        admission_set_stored(server->options.admission, stored_bytes(server));
    }
}

/* Returns true if memory allows a write that adds data; otherwise sets request->text. An explicit limit bounds the
 * stored bytes, because deleting the keys or installing them from a snapshot takes as much memory again, and cannot
 * be refused. Under a derived limit only the Txn's copies have to fit. */
static bool may_store_more(struct server *server, struct server_request *request)
{
    struct admission *admission = server->options.admission;
    struct errbuf why;
    uint64_t copied = copied_values_of(server, request).bytes;
    if (is_kubernetes_compaction_txn(request) || sets_rule(request) ||
        (server->memory.is_derived
             ? admission_may_take(admission, copied, &why)
             : admission_may_store(admission, stored_bytes(server) + copied, &why))) {
        return true;
    }
    request->text = arena_strndup(request->arena, why.text, strlen(why.text));
    return false;
}

/* Returns the error with which a write is refused before it is proposed, or STATUS_OK. */
static enum status check_write(struct server *server, struct server_request *request)
{
    if (request->kind == REQUEST_V2 && !releases_accept(server, ENTRY_V2_DATA)) {
        return STATUS_NOT_CAPABLE;
    }
    /* Upstream 3.7 exits on an entry with a string that is not UTF-8. */
    if (server->machine->dialects.own != DIALECT_NATIVE &&
        !precheck_is_utf8(&request->who, request->message) && dialects_may_have_3_7(server)) {
        return STATUS_INVALID_UTF8;
    }
    if (server_commit_index(server) > server->machine->applied + SERVER_APPLY_GAP_MAX) {
        return STATUS_TOO_MANY_REQUESTS;
    }
    const struct request_type *type = request_type(request->kind);
    uint64_t cost = type->cost == NULL ? 0 : type->cost(request->message);
    if (cost > 0 && server->memory.has_limit && !may_store_more(server, request)) {
        return STATUS_MEMORY_SHORT;
    }
    bool fits_quota = server_space_fits_quota(server, cost);
    if (fits_quota && server_space_allows(server, request->kind, cost)) {
        return STATUS_OK;
    }
    /* The write does not fit. Raise the NOSPACE alarm if the disk is low or the quota is exceeded, but for the quota
     * only if the write is permitted: the alarm stops the writes of all users. */
    if (server_space_is_low(server) ||
        (!fits_quota && permit_request(server->machine, &request->who, request->kind,
                                       request->message) == STATUS_OK)) {
        server__raise_nospace(server);
    }
    return sets_rule(request) && server_space_allows(server, request->kind, 0) ? STATUS_OK
                                                                               : STATUS_NO_SPACE;
}

static enum status admit_write(struct server *server, struct server_request *request)
{
    enum status status = check_write(server, request);
    if (request->kind == REQUEST_LEASE_GRANT) {
        lease_desk_complete_grant(server, request);
    }
    return status;
}

/* ---- GATE_ADMISSION -------------------------------------------------------------------------- */

/* Returns true if a denial is ignored on arrival, because the permissions are checked after a read index. This member
 * may not have applied a grant that another one has acknowledged. */
static bool defers_denial(const struct server_request *request)
{
    if (request_changes_members(request->kind) || PLANTED(refuse_early)) {
        return false;
    }
    return request_is_write(request->kind) ? permit_entry_is_enough(request->kind)
                                           : !request->is_serializable;
}

/* Checks the permissions as far as a request can be refused on arrival. A client without credentials always can. */
static enum status permit_on_arrival(struct server *server, const struct server_request *request)
{
    if (!auth_is_enabled(server->machine->auth) || request->is_forwarded) {
        return STATUS_OK;
    }
    bool has_credentials = request->who.user.len > 0 && request->who.auth_revision != 0;
    /* A check of the keys in the message may be costly, and the input phase has no budget. That check is made anyway
     * when the request runs, which it does not on a fenced member. */
    bool defers_keys = request_type(request->kind)->needs != NULL && !PLANTED(refuse_early) &&
                       !server_is_fenced(server);
    if (has_credentials && (defers_keys || defers_denial(request))) {
        return STATUS_OK;
    }
    enum status status =
        permit_request(server->machine, &request->who, request->kind, request->message);
    return status != STATUS_USER_EMPTY && defers_denial(request) ? STATUS_OK : status;
}

/* Returns the error that applies to a request of any kind, or STATUS_OK. */
static enum status check_request(struct server *server, const struct server_request *request)
{
    enum status status = server->is_stopping ? STATUS_STOPPED : permit_on_arrival(server, request);
    if (status == STATUS_OK && server_is_fenced(server) &&
        !request_type(request->kind)->is_for_fenced) {
        return STATUS_FENCED;
    }
    return status;
}

/* Admits and encodes a write. If it may have to be refused, its read index is requested now, and not when it reaches
 * the head of its lane. So pipelined writes share one round trip. Inlining it would slow reads down. */
[[gnu::noinline]] static enum status prepare_write(struct server *server,
                                                   struct server_request *request)
{
    enum status status = admit_write(server, request);
    if (status == STATUS_OK) {
        status = server__encode_write(server, request);
    }
    if (status == STATUS_OK &&
        (!precheck_passes(server->machine, &request->who, request->kind, request->message) ||
         admission_depends_on_keys(server, request))) {
        server__move(server, request, REQUEST_ASKING);
    }
    return status;
}

static enum gate_verdict admission_poll(void *ctx, struct gate_entry *entry)
{
    struct server *server = ctx;
    struct server_request *request = gate_request(entry);
    ASSERT(request->state == REQUEST_NEW);
    enum status status = check_request(server, request);
    if (status == STATUS_OK && request_is_write(request->kind)) {
        status = prepare_write(server, request);
    }
    if (status != STATUS_OK) {
        server__finish(server, request, status);
        return GATE_REJECT;
    }
    return GATE_PASS;
}

/* ---- GATE_READ_INDEX and GATE_MEMBER_STATUS -------------------------------------------------- */

/* A write that this member may have to refuse (server/request/precheck.h) is checked like a linearizable read, so a
 * refusal is never based on stale state, and leaves no entry:
 *
 *   1. It waits for a read index (state ASKING and those that follow).
 *   2. server__check_held() checks it (state RANGING).
 *   3. It is HELD until it has passed both gates. A write that needs no check begins here, if it has to wait.
 *
 * --max-request-bytes-in-flight and the request timeout (server/request/timeout.c) bound what these gates hold. */

void server__check_held(struct server *server, struct server_request *request)
{
    ASSERT(gate_entry_is_waiting(&request->gate_entry));
    enum status status =
        precheck_refusal(server->machine, &request->who, request->kind, request->message);
    if (status == STATUS_OK && admission_depends_on_keys(server, request)) {
        status = admit_write(server, request);
    }
    if (status == STATUS_OK) {
        server__dry_run(server, request);
    } else {
        server__finish(server, request, status);
    }
}

static enum gate_verdict read_index_poll(void *, struct gate_entry *entry)
{
    enum request_state state = gate_request(entry)->state;
    return state == REQUEST_NEW || state == REQUEST_HELD ? GATE_PASS : GATE_HOLD;
}

/* All users of a connection share the lane, because one client's user changes when authentication is enabled or
 * disabled. They delay each other by no more than a check. */
static uint64_t connection_lane(const struct gate_entry *entry)
{
    return CONTAINER_OF_CONST(entry, struct server_request, gate_entry)->flow.connection;
}

static enum gate_verdict member_status_poll(void *ctx, struct gate_entry *)
{
    return member_status_may(ctx, MAY_PROPOSE) ? GATE_PASS : GATE_HOLD;
}

/* All writes share the lane. server/request/timeout.c relies on proposals being about in the order of their arrival,
 * also after a long wait. */
static uint64_t member_lane(const struct gate_entry *)
{
    return 0;
}

static void hold_write(void *ctx, struct gate_entry *entry)
{
    struct server_request *request = gate_request(entry);
    ASSERT(request->attachment != NULL);
    if (request->state == REQUEST_NEW) {
        server__move(ctx, request, REQUEST_HELD);
    }
}

void server__resume_writes(struct server *server)
{
    struct gate_entry *head = gate_queue_first_head(server_gates(server), GATE_MEMBER_STATUS);
    if (head != NULL) {
        gate_queue_poll(head);
    }
}

const struct gate server__gates[GATE_COUNT] = {
    [GATE_ADMISSION] = {.poll = admission_poll},
    [GATE_READ_INDEX] = {.poll = read_index_poll, .lane = connection_lane, .join = hold_write},
    [GATE_MEMBER_STATUS] = {.poll = member_status_poll, .lane = member_lane, .join = hold_write},
};

/* ---- hooks and startup ----------------------------------------------------------------------- */

static bool consume_read_index(struct server *server, raft_index index, struct slice context)
{
    return timekeeper_read_index(server, index, context) || lease_desk_read_index(server, context);
}

static bool is_out_of_space(const struct server *server, raft_id id)
{
    return space_of_member(server, id) == SPACE_OUT;
}

const struct request_hooks server__request_hooks = {
    .is_out_of_space = is_out_of_space,
    .change_members = server__change_members,
    .consume_read_index = consume_read_index,
    .rejects_read_index = divergence_rejects_read_index,
    .holds_reads = member_status_holds_reads,
    .run_read = server__run_read,
};

bool server_is_current(const struct server *server)
{
    if (checker_holds_clients(server) || root_user_holds_clients(server)) {
        return false;
    }
    if (server->has_published) {
        return true; /* Its publish entry is applied, and so are all earlier entries. */
    }
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    const struct machine *machine = server->machine;
    /* Otherwise an earlier run must have published the same name and URLs, and all that is known to be committed
     * must be applied. A single member always waits for its publish entry. One that is catching up waits for that
     * too, unless a full disk keeps it behind. */
    return server__is_published(server) && !machine_is_alone(machine) &&
           machine->applied >= raft.hard_state.commit &&
           (!member_status_get(server).is_catching_up || server_is_left_behind(server));
}

const char *server_startup_obstacle(struct server *server)
{
    if (root_user_holds_clients(server)) {
        return "the user root is being set up";
    }
    /* A restored cluster is not ready until it has enough voters. If its only voter lost its disk, that host would
     * restore again, without the writes made since. */
    const struct config *config = server->config;
    if (config->restore_from[0] != 0 && !config->force_new_cluster &&
        server->machine->conf_state.voters.count < quorum_size(config->cluster_size)) {
        return "the restored cluster waits until a majority of --cluster-size votes";
    }
    return server__awaits_dns(server) ? "a running voter has not connected to this member yet; its "
                                        "DNS cache may have an old address"
                                      : NULL;
}
