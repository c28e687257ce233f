/* Writes to the destination of make-mirror. A transaction with a checkpoint is
 *
 *   if   mod(checkpoint) = the revision of the previous transaction
 *   then the changes; put checkpoint
 *   else get checkpoint
 *
 * If the guard fails, the returned checkpoint shows whether an earlier attempt of the same transaction was applied, or
 * another mirror has written it.
 *
 * Changes collect in the pending transaction (mirror->ops) until it is full or flushed. The checkpoint is JSON, with
 * the prefixes and the key in base64:
 *
 *   {"cluster_id":"hex","revision":7,"prefix":"...","dest_prefix":"...","copy":"first","copied_to":"..."} */
#include "programs/etcdctl/make_mirror/mirror_priv.h"

#include "base/digest.h"
#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "codec/proto/pb.h"
#include "programs/common/output/readable.h"
#include "programs/etcdctl/rules.h"

/* Small values share a transaction up to this size. A larger one, up to etcd's request limit (1.5 MiB), is sent
 * alone. */
#define TXN_BYTES_MAX ((size_t)512 * 1024)
#define RETRY_FIRST_NS (250 * NS_PER_MS)
#define RETRY_MAX_NS (10 * NS_PER_SEC)
#define LEASE_TRIES 3

static ProtobufCBinaryData binary(struct slice bytes)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)bytes.data, .len = bytes.len};
}

static struct slice arena_copy(struct arena *arena, struct slice bytes)
{
    return slice_of(arena_dup(arena, bytes.data, bytes.len), bytes.len);
}

/* ---- calls ----------------------------------------------------------------------------------- */

bool mirror__call(struct mirror *mirror, struct client *client, struct arena *arena,
                  struct ctl_rpc *rpc)
{
    rpc->arena = arena;
    /* As in upstream etcdctl, a call has no timeout, and also waits for a server that is not up yet. */
    rpc->deadline = UINT64_MAX;
    return ctl__call(mirror->ctl, client, rpc);
}

static bool is_transient(uint32_t status)
{
    return status == GRPC_UNAVAILABLE || status == GRPC_DEADLINE_EXCEEDED ||
           status == GRPC_CANCELED || status == GRPC_RESOURCE_EXHAUSTED || status == GRPC_ABORTED;
}

int mirror__handle_failure(struct mirror *mirror, const struct ctl_rpc *rpc)
{
    if (mirror->checkpoint_key.len > 0 && is_transient(rpc->status)) {
        LOG_WARN(&mirror->ctl->log, "mirroring is stalled; retrying",
                 log_str("method", method_path(rpc->method)), log_str("error", rpc->error));
        return MIRROR_AGAIN;
    }
    return ctl__fail(mirror->ctl, CTL_ERROR, "%s", rpc->error);
}

/* ---- the checkpoint -------------------------------------------------------------------------- */

static void checkpoint_format(const struct mirror *mirror, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_id(&json, "cluster_id", mirror->position.cluster_id);
    json_put_i64(&json, "revision", mirror->position.revision);
    json_put_base64(&json, "prefix", mirror->prefix);
    json_put_base64(&json, "dest_prefix", mirror->target_prefix);
    if (mirror->position.copy != MIRROR_COPY_NONE) {
        json_put_str(&json, "copy",
                     mirror->position.copy == MIRROR_COPY_FIRST ? "first" : "repeated");
        json_put_base64(&json, "copied_to", mirror->position.copied_to);
    }
    json_end(&json);
}

static bool read_base64_field(const struct json *json, const char *name, struct arena *arena,
                              struct slice *out)
{
    struct buf bytes = {0};
    bool is_good =
        base64_decode(json_string_or(json_get(json, name), SLICE_EMPTY), &bytes) == ERR_OK;
    *out = arena_copy(arena, buf_slice(&bytes));
    buf_fini(&bytes);
    return is_good;
}

static int checkpoint_parse(struct mirror *mirror, struct arena *arena, struct slice text,
                            struct mirror_checkpoint *position)
{
    struct json *json = NULL;
    struct errbuf why;
    struct slice prefix;
    struct slice target_prefix;
    uint64_t revision = 0;
    if (json_parse(arena, text, &json, &why) != ERR_OK ||
        slice_hex_to_u64(json_string_or(json_get(json, "cluster_id"), SLICE_EMPTY),
                         &position->cluster_id) != ERR_OK ||
        json_to_u64(json_get(json, "revision"), &revision) != ERR_OK || revision > INT64_MAX ||
        !read_base64_field(json, "prefix", arena, &prefix) ||
        !read_base64_field(json, "dest_prefix", arena, &target_prefix) ||
        !read_base64_field(json, "copied_to", arena, &position->copied_to)) {
        return ctl__fail(mirror->ctl, CTL_ERROR,
                         "cannot resume mirroring: the checkpoint key \"%s\" on the destination "
                         "cluster has an invalid value",
                         readable_name(arena, mirror->checkpoint_key));
    }
    if (!slice_eq(prefix, mirror->prefix) || !slice_eq(target_prefix, mirror->target_prefix)) {
        return ctl__fail(
            mirror->ctl, CTL_ERROR,
            "the checkpoint key \"%s\" belongs to a mirror with other prefixes (source \"%s\", "
            "destination \"%s\"): give this mirror a checkpoint key of its own",
            readable_name(arena, mirror->checkpoint_key), readable_name(arena, prefix),
            readable_name(arena, target_prefix));
    }
    position->revision = (int64_t)revision;
    /* Release 0.6 marks an unfinished copy only with "copied_to". */
    struct slice copy = json_string_or(json_get(json, "copy"),
                                       position->copied_to.len > 0 ? SLICE("first") : SLICE_EMPTY);
    position->copy = copy.len == 0                 ? MIRROR_COPY_NONE
                     : slice_eq_str(copy, "first") ? MIRROR_COPY_FIRST
                                                   : MIRROR_COPY_REPEATED;
    return CTL_OK;
}

int mirror__load_checkpoint(struct mirror *mirror, struct arena *arena, bool *found_out)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = binary(mirror->checkpoint_key);
    struct ctl_rpc rpc = {.method = METHOD_RANGE, .request = &request};
    mirror->position = (struct mirror_checkpoint){0};
    mirror->checkpoint_mod_revision = 0;
    *found_out = false;
    if (!mirror__call(mirror, mirror->target, arena, &rpc)) {
        return mirror__handle_failure(mirror, &rpc);
    }
    const Etcdserverpb__RangeResponse *reply = rpc.reply;
    if (reply->n_kvs == 0) {
        return CTL_OK;
    }
    *found_out = true;
    mirror->checkpoint_mod_revision = reply->kvs[0]->mod_revision;
    return checkpoint_parse(mirror, arena, pb_bytes(reply->kvs[0]->value), &mirror->position);
}

/* ---- transactions ---------------------------------------------------------------------------- */

struct slice mirror__target_key(const struct mirror *mirror, struct arena *arena, struct slice key)
{
    struct slice rest = slice_skip(key, mirror->prefix.len);
    size_t len = mirror->target_prefix.len + rest.len;
    uint8_t *name = arena_alloc(arena, len + 1);
    if (mirror->target_prefix.len > 0) {
        memcpy(name, mirror->target_prefix.data, mirror->target_prefix.len);
    }
    if (rest.len > 0) {
        memcpy(name + mirror->target_prefix.len, rest.data, rest.len);
    }
    return slice_of(name, len);
}

static struct slice op_key(const Etcdserverpb__RequestOp *op)
{
    return op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT
               ? pb_bytes(op->request_put->key)
               : pb_bytes(op->request_delete_range->key);
}

static void add_op(struct mirror *mirror, Etcdserverpb__RequestOp op, size_t bytes)
{
    ARRAY_GROW(mirror->ops, mirror->op_count, mirror->op_cap);
    Etcdserverpb__RequestOp *kept = ARENA_NEW(&mirror->arena, Etcdserverpb__RequestOp);
    *kept = op;
    mirror->ops[mirror->op_count++] = kept;
    mirror->bytes += bytes;
}

static void add_put(struct mirror *mirror, struct slice key, struct slice value, int64_t lease)
{
    Etcdserverpb__PutRequest *put = ARENA_NEW(&mirror->arena, Etcdserverpb__PutRequest);
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    etcdserverpb__put_request__init(put);
    put->key = binary(key);
    put->value = binary(value);
    put->lease = lease;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = put;
    add_op(mirror, op, key.len + value.len);
}

static void add_delete(struct mirror *mirror, struct slice key)
{
    Etcdserverpb__DeleteRangeRequest *del =
        ARENA_NEW(&mirror->arena, Etcdserverpb__DeleteRangeRequest);
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    etcdserverpb__delete_range_request__init(del);
    del->key = binary(key);
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op.request_delete_range = del;
    add_op(mirror, op, key.len);
}

void mirror__set_copied_to(struct mirror *mirror, struct slice key)
{
    buf_reset(&mirror->copied_to);
    buf_append_slice(&mirror->copied_to, key);
    mirror->position.copied_to = buf_slice(&mirror->copied_to);
}

void mirror__discard_pending(struct mirror *mirror)
{
    mirror->op_count = 0;
    mirror->bytes = 0;
    arena_reset(&mirror->arena);
}

/* Handles a failed guard on the checkpoint. Either an earlier attempt of this transaction was applied, or another
 * mirror of the same source was faster. Any other change of the key is an error. */
static int handle_checkpoint_conflict(struct mirror *mirror, struct arena *arena,
                                      const Etcdserverpb__TxnResponse *reply,
                                      struct slice sent_checkpoint)
{
    const Etcdserverpb__RangeResponse *stored =
        reply->n_responses == 1 ? reply->responses[0]->response_range : NULL;
    if (stored != NULL && stored->n_kvs == 1) {
        struct mirror_checkpoint other;
        mirror->checkpoint_mod_revision = stored->kvs[0]->mod_revision;
        if (slice_eq(pb_bytes(stored->kvs[0]->value), sent_checkpoint)) {
            return CTL_OK;
        }
        int code = checkpoint_parse(mirror, arena, pb_bytes(stored->kvs[0]->value), &other);
        if (code != CTL_OK || other.cluster_id == mirror->position.cluster_id) {
            return code == CTL_OK ? MIRROR_RELOAD : code;
        }
    }
    return ctl__fail(mirror->ctl, CTL_ERROR,
                     "mirroring stopped: another client changed the key \"%s\", which records "
                     "the mirror's progress on the destination cluster (it was %s)",
                     readable_name(arena, mirror->checkpoint_key),
                     stored != NULL && stored->n_kvs == 1
                         ? "overwritten by a mirror of another cluster"
                         : "deleted");
}

/* Sends the pending transaction once. Returns CTL_OK if it is applied. *is_lease_missing_out is true if the
 * destination lacks one of its leases. */
static int send_txn_once(struct mirror *mirror, struct arena *arena, bool *is_lease_missing_out)
{
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *compares[] = {&compare};
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp get_checkpoint = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__RequestOp *failure[] = {&get_checkpoint};
    struct buf checkpoint = {0};
    size_t count = mirror->op_count;
    bool has_checkpoint = mirror->checkpoint_key.len > 0;
    if (has_checkpoint) {
        checkpoint_format(mirror, &checkpoint);
        add_put(mirror, mirror->checkpoint_key, buf_slice(&checkpoint), 0);
        compare.key = binary(mirror->checkpoint_key);
        compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
        compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
        compare.mod_revision = mirror->checkpoint_mod_revision;
        range.key = binary(mirror->checkpoint_key);
        get_checkpoint.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        get_checkpoint.request_range = &range;
        request.compare = compares;
        request.n_compare = 1;
        request.failure = failure;
        request.n_failure = 1;
    }
    request.success = mirror->ops;
    request.n_success = mirror->op_count;
    struct ctl_rpc rpc = {
        .method = METHOD_TXN, .request = &request, .is_idempotent = has_checkpoint};
    bool is_ok = mirror__call(mirror, mirror->target, arena, &rpc);
    /* Remove the checkpoint's put again, because each attempt adds its own. */
    mirror->op_count = count;
    const Etcdserverpb__TxnResponse *reply = rpc.reply;
    int code = CTL_OK;
    *is_lease_missing_out = !is_ok && rpc.status == GRPC_NOT_FOUND;
    if (!is_ok) {
        code = *is_lease_missing_out && mirror->leases != NULL
                   ? MIRROR_AGAIN
                   : mirror__handle_failure(mirror, &rpc);
    } else if (!has_checkpoint || reply->succeeded) {
        mirror->checkpoint_mod_revision = reply->header == NULL ? 0 : reply->header->revision;
    } else {
        code = handle_checkpoint_conflict(mirror, arena, reply, buf_slice(&checkpoint));
    }
    buf_fini(&checkpoint);
    return code;
}

/* Grants the leases of the pending puts again, after the destination has lost one of them. */
static int regrant_leases(struct mirror *mirror)
{
    mirror_leases_stop_renewing(mirror->leases);
    for (size_t i = 0; i < mirror->op_count; i++) {
        if (mirror->ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            Etcdserverpb__PutRequest *put = mirror->ops[i]->request_put;
            int code = mirror_leases_ensure(mirror->leases, put->lease, &put->lease);
            if (code != CTL_OK) {
                return code;
            }
        }
    }
    return CTL_OK;
}

/* Sends the pending transaction until it is applied, and then clears it. A missing lease is granted again, and a
 * transient failure is retried with exponential backoff. */
static int commit_with_retries(struct mirror *mirror)
{
    struct arena arena;
    int code = CTL_OK;
    uint64_t pause = RETRY_FIRST_NS;
    arena_init(&arena);
    for (unsigned tries = 0;; tries++) {
        bool is_lease_missing = false;
        code = send_txn_once(mirror, &arena, &is_lease_missing);
        if (code != MIRROR_AGAIN) {
            break;
        }
        if (is_lease_missing) {
            code = tries < LEASE_TRIES
                       ? regrant_leases(mirror)
                       : ctl__fail(mirror->ctl, CTL_ERROR,
                                   "mirroring stopped: leases on the destination cluster keep "
                                   "expiring or being revoked before their keys are written");
            if (code != CTL_OK) {
                break;
            }
        } else {
            ctl__sleep(mirror->ctl, pause);
            pause = MIN(pause * 2, RETRY_MAX_NS);
        }
        arena_reset(&arena);
    }
    arena_fini(&arena);
    if (code == CTL_OK) {
        mirror->keys_written += (int64_t)mirror->op_count;
        mirror__discard_pending(mirror);
    }
    return code;
}

int mirror__flush(struct mirror *mirror)
{
    return mirror->op_count == 0 ? CTL_OK : commit_with_retries(mirror);
}

int mirror__write_checkpoint(struct mirror *mirror)
{
    ASSERT(mirror->op_count == 0);
    return mirror->checkpoint_key.len == 0 ? CTL_OK : commit_with_retries(mirror);
}

static bool is_key_pending(const struct mirror *mirror, struct slice key)
{
    for (size_t i = 0; i < mirror->op_count; i++) {
        if (slice_eq(op_key(mirror->ops[i]), key)) {
            return true;
        }
    }
    return false;
}

static bool is_full(const struct mirror *mirror)
{
    return mirror->op_count >= mirror->ops_max || mirror->bytes >= TXN_BYTES_MAX;
}

/* Returns true if all of these changes fit into the pending transaction. */
static bool events_fit(struct mirror *mirror, Mvccpb__Event *const *events, size_t count)
{
    size_t bytes = 0;
    if (mirror->op_count == 0) {
        return true;
    }
    if (is_full(mirror) || count > mirror->ops_max - mirror->op_count) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        struct slice key = mirror__target_key(mirror, &mirror->arena, pb_bytes(events[i]->kv->key));
        bytes += key.len + events[i]->kv->value.len;
        if (mirror->bytes + bytes > TXN_BYTES_MAX || is_key_pending(mirror, key)) {
            return false;
        }
    }
    return true;
}

/* Adds one put or delete, after a flush if the transaction is full. The checkpoint key and the keys that store
 * limits and quotas are not mirrored. */
static int add_event(struct mirror *mirror, const Mvccpb__Event *event)
{
    const Mvccpb__KeyValue *kv = event->kv;
    bool is_put = event->type == MVCCPB__EVENT__EVENT_TYPE__PUT;
    int64_t lease = 0;
    struct slice key = mirror__target_key(mirror, &mirror->arena, pb_bytes(kv->key));
    if (slice_eq(key, mirror->checkpoint_key)) {
        return CTL_OK; /* in a chain of mirrors, each has its own checkpoint */
    }
    if (ctl__skips_rule(mirror->ctl, key, &mirror->has_skipped_rule)) {
        return CTL_OK;
    }
    if (is_full(mirror) ||
        (mirror->op_count > 0 && mirror->bytes + kv->value.len > TXN_BYTES_MAX)) {
        int code = mirror__flush(mirror);
        if (code != CTL_OK) {
            return code;
        }
        /* The flush has reset the arena that held the key. */
        key = mirror__target_key(mirror, &mirror->arena, pb_bytes(kv->key));
    }
    if (is_put && mirror->leases != NULL && kv->lease != 0) {
        int code = mirror_leases_ensure(mirror->leases, kv->lease, &lease);
        if (code != CTL_OK) {
            return code;
        }
    }
    if (is_put) {
        add_put(mirror, key, arena_copy(&mirror->arena, pb_bytes(kv->value)), lease);
    } else {
        add_delete(mirror, key);
    }
    return CTL_OK;
}

int mirror__add_events(struct mirror *mirror, Mvccpb__Event *const *events, size_t count)
{
    int code = events_fit(mirror, events, count) ? CTL_OK : mirror__flush(mirror);
    for (size_t i = 0; i < count && code == CTL_OK; i++) {
        code = add_event(mirror, events[i]);
    }
    return code;
}

int mirror__add_delete(struct mirror *mirror, struct slice key)
{
    if (ctl__skips_rule(mirror->ctl, key, &mirror->has_skipped_rule)) {
        return CTL_OK;
    }
    int code = is_full(mirror) ? mirror__flush(mirror) : CTL_OK;
    if (code == CTL_OK) {
        add_delete(mirror, arena_copy(&mirror->arena, key));
    }
    return code;
}

void mirror__target_fini(struct mirror *mirror)
{
    mem_free(mirror->ops);
    buf_fini(&mirror->copied_to);
    arena_fini(&mirror->arena);
}
