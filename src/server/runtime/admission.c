/* Admission control: the hooks through which background tasks hold or refuse requests, and the conditions under
 * which a starting member may serve clients. */
#include "server/runtime/runtime.h"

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

/* Returns true if the request puts a rule: a limit or a quota. Like a delete, it may use the disk and memory
 * reserves, because it stops the client that consumes them. */
static bool sets_rule(const struct server_request *request)
{
    const Etcdserverpb__PutRequest *put = request->message;
    return request->kind == REQUEST_PUT &&
           rule_is_valid(pb_bytes(put->key), pb_bytes(put->value), put->lease);
}

/* Returns true for the Txn that puts compact_rev_key, without which Kubernetes does not compact. */
static bool precedes_compaction(const struct server_request *request)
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
struct copies {
    uint64_t count;
    uint64_t bytes;
};

static void add_copies(const struct mvcc *store, const Etcdserverpb__TxnRequest *txn,
                       struct copies *copies)
{
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op =
            i < txn->n_success ? txn->success[i] : txn->failure[i - txn->n_success];
        struct key_version version;
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            add_copies(store, op->request_txn, copies);
        } else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
                   op->request_put->ignore_value) {
            copies->count++;
            copies->bytes += mvcc_peek_version(store, pb_bytes(op->request_put->key), &version)
                                 ? version.row_len
                                 : 0;
        }
    }
}

static struct copies copies_of(const struct server *server, const struct server_request *request)
{
    struct copies copies = {0};
    if (server->memory.has_limit && request->kind == REQUEST_TXN) {
        add_copies(server->machine->mvcc, request->message, &copies);
    }
    return copies;
}

/* A member that lags knows only old values, and each may since have grown to the largest request. */
static bool admits_by_keys(const struct server *server, const struct server_request *request)
{
    return copies_of(server, request).count * server->config->max_request_bytes >
           server->memory.share;
}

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

/* Deleting the keys or installing them from a snapshot takes as much memory again, and cannot be refused. Derived bounds
 * do not limit the keys, but the copies still have to fit. */
static bool may_store_more(struct server *server, struct server_request *request)
{
    struct admission *admission = server->options.admission;
    struct errbuf why;
    uint64_t copied = copies_of(server, request).bytes;
    if (precedes_compaction(request) || sets_rule(request) ||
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
    /* A write that would be denied anyway must not raise the alarm, which stops the writes of all users. */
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

static bool takes_read_index(struct server *server, raft_index index, struct slice context)
{
    return timekeeper_read_index(server, index, context) || lease_desk_read_index(server, context);
}

static bool holds_writes(const struct server *server)
{
    return !member_status_may(server, MAY_PROPOSE);
}

static bool is_out_of_space(const struct server *server, raft_id id)
{
    return space_of_member(server, id) == SPACE_OUT;
}

const struct request_hooks server__request_hooks = {
    .is_out_of_space = is_out_of_space,
    .is_fenced = server_is_fenced,
    .admit_write = admit_write,
    .admits_by_keys = admits_by_keys,
    .holds_writes = holds_writes,
    .change_members = server__change_members,
    .takes_read_index = takes_read_index,
    .rejects_read_index = divergence_rejects_read_index,
    .holds_reads = comparison_holds_reads,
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
    return server__is_published(server) && !machine_is_alone(machine) &&
           machine->applied >= raft.hard_state.commit &&
           (!progress_is_catching_up(server) || server_is_left_behind(server));
}

const char *server_startup_obstacle(struct server *server)
{
    if (root_user_holds_clients(server)) {
        return "the user root is being set up";
    }
    /* If the only voter lost its disk, it would restore again, without the writes since. */
    const struct config *config = server->config;
    if (config->restore_from[0] != 0 && !config->force_new_cluster &&
        server->machine->conf_state.voters.count < quorum_size(config->cluster_size)) {
        return "the restored cluster waits until a majority of --cluster-size votes";
    }
    return server__awaits_dns(server) ? "a running voter has not connected to this member yet; its "
                                        "DNS cache may have an old address"
                                      : NULL;
}
