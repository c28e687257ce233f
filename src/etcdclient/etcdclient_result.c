/* Converts protobuf responses to the public struct etcd_result.
 *
 * A result and everything it points to live in one arena, which is reference-counted. The callback or the caller
 * holds one reference, and etcd_result_keep() adds one. */
#include "etcdclient/etcdclient_priv.h"

#include "codec/proto/pb.h"

/* A public result, with its arena and the data that only accessor functions return. */
struct result_storage {
    struct etcd_result result;
    struct arena arena;
    atomic_uint refs;
    /* For cluster, maintenance and auth requests. */
    const void **items; /* returned by etcd_result_member() and similar accessors */
    size_t item_count;
    const struct etcd_status *status;
    const struct etcd_hash *hash;
};

static const struct result_storage *storage_of(const struct etcd_result *result)
{
    return CONTAINER_OF_CONST(result, struct result_storage, result);
}

/* ---- key-value pairs ------------------------------------------------------------------------- */

void etcd__kv_set(struct etcd_kv *out, const Mvccpb__KeyValue *kv)
{
    *out = (struct etcd_kv){
        .key = etcd__public(pb_bytes(kv->key)),
        .value = etcd__public(pb_bytes(kv->value)),
        .create_revision = kv->create_revision,
        .mod_revision = kv->mod_revision,
        .version = kv->version,
        .lease = kv->lease,
    };
}

struct etcd_kv etcd__kv_dup(struct arena *arena, const struct etcd_kv *kv)
{
    struct etcd_kv out = *kv;
    uint8_t *bytes = arena_alloc(arena, kv->key.len + kv->value.len);
    if (kv->key.len > 0) {
        memcpy(bytes, kv->key.data, kv->key.len);
    }
    if (kv->value.len > 0) {
        memcpy(bytes + kv->key.len, kv->value.data, kv->value.len);
    }
    out.key.data = bytes;
    out.value.data = bytes + kv->key.len;
    return out;
}

static const struct etcd_kv *dup_kvs(struct arena *arena, Mvccpb__KeyValue *const *kvs,
                                     size_t count)
{
    struct etcd_kv *out = arena_alloc(arena, count * sizeof(*out));
    for (size_t i = 0; i < count; i++) {
        struct etcd_kv kv;
        etcd__kv_set(&kv, kvs[i]);
        out[i] = etcd__kv_dup(arena, &kv);
    }
    return out;
}

/* ---- KV and lease responses ------------------------------------------------------------------ */

static void set_header(struct etcd_result *out, const Etcdserverpb__ResponseHeader *header)
{
    if (header != NULL) {
        out->cluster_id = header->cluster_id;
        out->member_id = header->member_id;
        out->raft_term = header->raft_term;
        out->revision = header->revision;
    }
}

static void set_get(struct arena *arena, struct etcd_result *out,
                    const Etcdserverpb__RangeResponse *range)
{
    set_header(out, range->header);
    out->kind = ETCD_GET;
    out->kvs = dup_kvs(arena, range->kvs, range->n_kvs);
    out->kv_count = range->n_kvs;
    out->count = range->count;
    out->more = range->more != 0;
}

static void set_put(struct arena *arena, struct etcd_result *out,
                    const Etcdserverpb__PutResponse *put)
{
    set_header(out, put->header);
    out->kind = ETCD_PUT;
    if (put->prev_kv != NULL) {
        out->prev_kvs = dup_kvs(arena, (Mvccpb__KeyValue *const *)&put->prev_kv, 1);
        out->prev_kv_count = 1;
    }
}

static void set_delete(struct arena *arena, struct etcd_result *out,
                       const Etcdserverpb__DeleteRangeResponse *del)
{
    set_header(out, del->header);
    out->kind = ETCD_DELETE;
    out->count = del->deleted;
    out->prev_kvs = dup_kvs(arena, del->prev_kvs, del->n_prev_kvs);
    out->prev_kv_count = del->n_prev_kvs;
}

/* Converts a transaction's response. The recursion is bounded by the nesting of the caller's own transaction. */
static void set_txn(struct arena *arena, struct etcd_result *out,
                    const Etcdserverpb__TxnResponse *txn)
{
    struct etcd_result *responses = arena_zalloc(arena, txn->n_responses * sizeof(*responses));
    set_header(out, txn->header);
    out->kind = ETCD_TXN;
    out->succeeded = txn->succeeded != 0;
    out->responses = responses;
    out->response_count = txn->n_responses;
    for (size_t i = 0; i < txn->n_responses; i++) {
        const Etcdserverpb__ResponseOp *op = txn->responses[i];
        if (op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
            set_get(arena, &responses[i], op->response_range);
        } else if (op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT) {
            set_put(arena, &responses[i], op->response_put);
        } else if (op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE) {
            set_delete(arena, &responses[i], op->response_delete_range);
        } else if (op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN) {
            set_txn(arena, &responses[i], op->response_txn);
        }
    }
}

static void set_ttl(struct arena *arena, struct etcd_result *out,
                    const Etcdserverpb__LeaseTimeToLiveResponse *ttl)
{
    struct etcd_kv *keys = arena_zalloc(arena, ttl->n_keys * sizeof(*keys));
    set_header(out, ttl->header);
    out->lease = ttl->id;
    out->ttl_s = ttl->ttl;
    out->granted_ttl_s = ttl->grantedttl;
    for (size_t i = 0; i < ttl->n_keys; i++) {
        struct slice key = pb_bytes(ttl->keys[i]);
        keys[i].key = etcd_bytes(arena_dup(arena, key.data, key.len), key.len);
    }
    out->kvs = keys;
    out->kv_count = ttl->n_keys;
}

static void set_grant(struct etcd_result *out, const Etcdserverpb__LeaseGrantResponse *grant)
{
    set_header(out, grant->header);
    out->lease = grant->id;
    out->ttl_s = grant->ttl;
    out->granted_ttl_s = grant->ttl;
}

static void set_leases(struct arena *arena, struct etcd_result *out,
                       const Etcdserverpb__LeaseLeasesResponse *list)
{
    struct etcd_kv *leases = arena_zalloc(arena, list->n_leases * sizeof(*leases));
    set_header(out, list->header);
    for (size_t i = 0; i < list->n_leases; i++) {
        leases[i].lease = list->leases[i]->id;
    }
    out->kvs = leases;
    out->kv_count = list->n_leases;
    out->count = (int64_t)list->n_leases;
}

/* ---- cluster and maintenance responses ------------------------------------------------------- */

static const char *const *dup_texts(struct arena *arena, char *const *texts, size_t count)
{
    const char **out = arena_alloc(arena, count * sizeof(*out));
    for (size_t i = 0; i < count; i++) {
        out[i] = arena_strndup(arena, texts[i], strlen(texts[i]));
    }
    return out;
}

static const struct etcd_member *dup_member(struct arena *arena, const Etcdserverpb__Member *member)
{
    struct etcd_member *out = ARENA_NEW(arena, struct etcd_member);
    *out = (struct etcd_member){
        .id = member->id,
        .name = arena_strndup(arena, member->name, strlen(member->name)),
        .peer_urls = dup_texts(arena, member->peerurls, member->n_peerurls),
        .peer_url_count = member->n_peerurls,
        .client_urls = dup_texts(arena, member->clienturls, member->n_clienturls),
        .client_url_count = member->n_clienturls,
        .is_learner = member->islearner != 0,
    };
    return out;
}

/* Stores the member list as the result's items. The member that was `added` (may be NULL) comes first. */
static void set_members(struct result_storage *storage, const Etcdserverpb__ResponseHeader *header,
                        const Etcdserverpb__Member *added, Etcdserverpb__Member *const *members,
                        size_t count)
{
    set_header(&storage->result, header);
    storage->items = arena_alloc(&storage->arena, (count + 1) * sizeof(*storage->items));
    if (added != NULL) {
        storage->items[storage->item_count++] = dup_member(&storage->arena, added);
    }
    for (size_t i = 0; i < count; i++) {
        storage->items[storage->item_count++] = dup_member(&storage->arena, members[i]);
    }
}

static void set_alarms(struct result_storage *storage, const Etcdserverpb__AlarmResponse *response)
{
    set_header(&storage->result, response->header);
    storage->items = arena_alloc(&storage->arena, response->n_alarms * sizeof(*storage->items));
    for (size_t i = 0; i < response->n_alarms; i++) {
        const Etcdserverpb__AlarmMember *member = response->alarms[i];
        struct etcd_alarm *alarm = ARENA_NEW(&storage->arena, struct etcd_alarm);
        alarm->member_id = member->memberid;
        alarm->kind = member->alarm == ETCDSERVERPB__ALARM_TYPE__NOSPACE   ? ETCD_NOSPACE
                      : member->alarm == ETCDSERVERPB__ALARM_TYPE__CORRUPT ? ETCD_CORRUPT
                                                                           : 0;
        storage->items[storage->item_count++] = alarm;
    }
}

static void set_status(struct result_storage *storage, const Etcdserverpb__StatusResponse *response)
{
    struct arena *arena = &storage->arena;
    struct etcd_status *status = ARENA_NEW(arena, struct etcd_status);
    set_header(&storage->result, response->header);
    *status = (struct etcd_status){
        .version = arena_strndup(arena, response->version, strlen(response->version)),
        .leader = response->leader,
        .raft_term = response->raftterm,
        .raft_index = response->raftindex,
        .raft_applied_index = response->raftappliedindex,
        .db_size = response->dbsize,
        .db_size_in_use = response->dbsizeinuse,
        .db_size_quota = response->dbsizequota,
        .is_learner = response->islearner != 0,
        .errors = dup_texts(arena, response->errors, response->n_errors),
        .error_count = response->n_errors,
    };
    storage->status = status;
}

static void set_hash(struct result_storage *storage, const Etcdserverpb__HashKVResponse *response)
{
    struct etcd_hash *hash = ARENA_NEW(&storage->arena, struct etcd_hash);
    set_header(&storage->result, response->header);
    hash->hash = response->hash;
    hash->revision = response->hash_revision;
    hash->compact_revision = response->compact_revision;
    storage->hash = hash;
}

static void set_cluster(struct result_storage *storage, enum etcd_op_kind kind, const void *reply)
{
    if (kind == ETCD_MEMBER_LIST) {
        const Etcdserverpb__MemberListResponse *list = reply;
        set_members(storage, list->header, NULL, list->members, list->n_members);
    } else if (kind == ETCD_MEMBER_ADD) {
        const Etcdserverpb__MemberAddResponse *add = reply;
        set_members(storage, add->header, add->member, add->members, add->n_members);
    } else if (kind == ETCD_MEMBER_REMOVE) {
        const Etcdserverpb__MemberRemoveResponse *removal = reply;
        set_members(storage, removal->header, NULL, removal->members, removal->n_members);
    } else if (kind == ETCD_MEMBER_UPDATE) {
        const Etcdserverpb__MemberUpdateResponse *update = reply;
        set_members(storage, update->header, NULL, update->members, update->n_members);
    } else if (kind == ETCD_MEMBER_PROMOTE) {
        const Etcdserverpb__MemberPromoteResponse *promotion = reply;
        set_members(storage, promotion->header, NULL, promotion->members, promotion->n_members);
    } else if (kind == ETCD_DEFRAGMENT) {
        set_header(&storage->result, ((const Etcdserverpb__DefragmentResponse *)reply)->header);
    } else {
        set_header(&storage->result, ((const Etcdserverpb__MoveLeaderResponse *)reply)->header);
    }
}

static const void *item_at(const struct etcd_result *result, size_t i)
{
    const struct result_storage *storage = storage_of(result);
    return i < storage->item_count ? storage->items[i] : NULL;
}

const struct etcd_member *etcd_result_member(const struct etcd_result *result, size_t i)
{
    bool has_members = result->kind >= ETCD_MEMBER_LIST && result->kind <= ETCD_MEMBER_PROMOTE;
    return has_members ? item_at(result, i) : NULL;
}

const struct etcd_alarm *etcd_result_alarm(const struct etcd_result *result, size_t i)
{
    bool has_alarms = result->kind == ETCD_ALARM_LIST || result->kind == ETCD_ALARM_DISARM;
    return has_alarms ? item_at(result, i) : NULL;
}

const struct etcd_status *etcd_result_status(const struct etcd_result *result)
{
    return result->kind == ETCD_STATUS ? storage_of(result)->status : NULL;
}

const struct etcd_hash *etcd_result_hash(const struct etcd_result *result)
{
    return result->kind == ETCD_HASH ? storage_of(result)->hash : NULL;
}

const char *etcd_result_name(const struct etcd_result *result, size_t i)
{
    bool has_names = result->kind == ETCD_USER_LIST || result->kind == ETCD_USER_GET ||
                     result->kind == ETCD_ROLE_LIST;
    return has_names ? item_at(result, i) : NULL;
}

const struct etcd_permission *etcd_result_permission(const struct etcd_result *result, size_t i)
{
    return result->kind == ETCD_ROLE_GET ? item_at(result, i) : NULL;
}

/* ---- life cycle -------------------------------------------------------------------------- */

struct etcd_result *etcd__result_new(enum etcd_op_kind kind, const void *reply)
{
    struct arena arena; /* holds the result itself, so a small result takes one allocation */
    arena_init(&arena);
    struct result_storage *storage = ARENA_NEW(&arena, struct result_storage);
    struct etcd_result *out = &storage->result;
    storage->arena = arena;
    atomic_init(&storage->refs, 1);
    switch (kind) {
    case ETCD_GET:
        set_get(&storage->arena, out, reply);
        break;
    case ETCD_PUT:
        set_put(&storage->arena, out, reply);
        break;
    case ETCD_DELETE:
        set_delete(&storage->arena, out, reply);
        break;
    case ETCD_TXN:
        set_txn(&storage->arena, out, reply);
        break;
    case ETCD_COMPACT:
        set_header(out, ((const Etcdserverpb__CompactionResponse *)reply)->header);
        break;
    case ETCD_LEASE_GRANT:
        set_grant(out, reply);
        break;
    case ETCD_LEASE_REVOKE:
        set_header(out, ((const Etcdserverpb__LeaseRevokeResponse *)reply)->header);
        break;
    case ETCD_LEASE_TTL:
        set_ttl(&storage->arena, out, reply);
        break;
    case ETCD_LEASE_RENEW:
        set_header(out, ((const Etcdserverpb__LeaseKeepAliveResponse *)reply)->header);
        out->lease = ((const Etcdserverpb__LeaseKeepAliveResponse *)reply)->id;
        out->ttl_s = ((const Etcdserverpb__LeaseKeepAliveResponse *)reply)->ttl;
        break;
    case ETCD_LEASE_LIST:
        set_leases(&storage->arena, out, reply);
        break;
    case ETCD_ALARM_LIST:
    case ETCD_ALARM_DISARM:
        set_alarms(storage, reply);
        break;
    case ETCD_STATUS:
        set_status(storage, reply);
        break;
    case ETCD_HASH:
        set_hash(storage, reply);
        break;
    case ETCD_MEMBER_LIST:
    case ETCD_MEMBER_ADD:
    case ETCD_MEMBER_REMOVE:
    case ETCD_MEMBER_UPDATE:
    case ETCD_MEMBER_PROMOTE:
    case ETCD_DEFRAGMENT:
    case ETCD_MOVE_LEADER:
        set_cluster(storage, kind, reply);
        break;
    case ETCD_AUTH_ENABLE:
    case ETCD_AUTH_DISABLE:
    case ETCD_USER_ADD:
    case ETCD_USER_DELETE:
    case ETCD_USER_PASSWORD:
    case ETCD_USER_GET:
    case ETCD_USER_LIST:
    case ETCD_USER_GRANT:
    case ETCD_USER_REVOKE:
    case ETCD_ROLE_ADD:
    case ETCD_ROLE_DELETE:
    case ETCD_ROLE_GET:
    case ETCD_ROLE_LIST:
    case ETCD_ROLE_GRANT:
    case ETCD_ROLE_REVOKE:
        /* Every auth response begins with its header, so one struct type serves to read it. */
        set_header(out, ((const Etcdserverpb__AuthEnableResponse *)reply)->header);
        storage->items = etcd__auth_items(&storage->arena, kind, reply, &storage->item_count);
        break;
    }
    out->kind = kind;
    return out;
}

struct etcd_result *etcd_result_keep(const struct etcd_result *result)
{
    struct result_storage *storage = (struct result_storage *)(uintptr_t)storage_of(result);
    atomic_fetch_add(&storage->refs, 1);
    return &storage->result;
}

void etcd_result_free(struct etcd_result **result)
{
    if (*result != NULL) {
        struct result_storage *storage = CONTAINER_OF(*result, struct result_storage, result);
        *result = NULL;
        if (atomic_fetch_sub(&storage->refs, 1) == 1) {
            struct arena arena = storage->arena;
            arena_fini(&arena);
        }
    }
}
