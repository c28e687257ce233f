#include "client/client_rpc.h"

#include "base/mem.h"
#include "base/planted.h"
#include "client/client_priv.h"
#include "etcdc.pb-c.h"
#include "rpc.pb-c.h"

struct client_rpc {
    struct client_call call;
    struct list link; /* client->rpcs */
    enum client_method method;
    struct buf request;
    client_rpc_fn *done; /* NULL: forgotten */
    void *ctx;
};

/* The path of a method and the type of its reply. */
#define METHOD(service, name, type)                                                                \
    "/etcdserverpb." #service "/" #name, &etcdserverpb__##type##_response__descriptor

static const struct {
    const char *path;
    const ProtobufCMessageDescriptor *reply_type;
    bool is_repeatable;
} methods[CLIENT_METHOD_COUNT] = {
    [CLIENT_RANGE] = {METHOD(KV, Range, range), true},
    [CLIENT_PUT] = {METHOD(KV, Put, put), false},
    [CLIENT_DELETE] = {METHOD(KV, DeleteRange, delete_range), false},
    [CLIENT_TXN] = {METHOD(KV, Txn, txn), false},
    [CLIENT_TXN_IDEMPOTENT] = {METHOD(KV, Txn, txn), true},
    [CLIENT_COMPACT] = {METHOD(KV, Compact, compaction), false},
    /* clientv3: a lease that was granted twice is only one that nobody keeps alive. */
    [CLIENT_LEASE_GRANT] = {METHOD(Lease, LeaseGrant, lease_grant), true},
    [CLIENT_LEASE_REVOKE] = {METHOD(Lease, LeaseRevoke, lease_revoke), true},
    [CLIENT_LEASE_TIME_TO_LIVE] = {METHOD(Lease, LeaseTimeToLive, lease_time_to_live), true},
    [CLIENT_LEASE_LIST] = {METHOD(Lease, LeaseLeases, lease_leases), true},
    [CLIENT_MEMBER_LIST] = {METHOD(Cluster, MemberList, member_list), true},
    [CLIENT_MEMBER_ADD] = {METHOD(Cluster, MemberAdd, member_add), false},
    [CLIENT_REPLICA_ADD] = {"/etcdcpb.Replicas/ReplicaAdd",
                            &etcdserverpb__member_add_response__descriptor, false},
    [CLIENT_MEMBER_REMOVE] = {METHOD(Cluster, MemberRemove, member_remove), false},
    [CLIENT_MEMBER_UPDATE] = {METHOD(Cluster, MemberUpdate, member_update), false},
    [CLIENT_MEMBER_PROMOTE] = {METHOD(Cluster, MemberPromote, member_promote), false},
    [CLIENT_ALARM_LIST] = {METHOD(Maintenance, Alarm, alarm), true},
    [CLIENT_ALARM_DISARM] = {METHOD(Maintenance, Alarm, alarm), false},
    [CLIENT_STATUS] = {METHOD(Maintenance, Status, status), true},
    [CLIENT_REPORT] = {"/etcdcpb.Activity/Report", &etcdcpb__report_response__descriptor, true},
    [CLIENT_HASH_KV] = {"/etcdserverpb.Maintenance/HashKV",
                        &etcdserverpb__hash_kvresponse__descriptor, true},
    [CLIENT_DEFRAGMENT] = {METHOD(Maintenance, Defragment, defragment), false},
    [CLIENT_MOVE_LEADER] = {METHOD(Maintenance, MoveLeader, move_leader), false},
    [CLIENT_AUTH_ENABLE] = {METHOD(Auth, AuthEnable, auth_enable), false},
    [CLIENT_AUTH_DISABLE] = {METHOD(Auth, AuthDisable, auth_disable), false},
    [CLIENT_USER_ADD] = {METHOD(Auth, UserAdd, auth_user_add), false},
    [CLIENT_USER_DELETE] = {METHOD(Auth, UserDelete, auth_user_delete), false},
    [CLIENT_USER_PASSWORD] = {METHOD(Auth, UserChangePassword, auth_user_change_password), false},
    [CLIENT_USER_GET] = {METHOD(Auth, UserGet, auth_user_get), true},
    [CLIENT_USER_LIST] = {METHOD(Auth, UserList, auth_user_list), true},
    [CLIENT_USER_GRANT] = {METHOD(Auth, UserGrantRole, auth_user_grant_role), false},
    [CLIENT_USER_REVOKE] = {METHOD(Auth, UserRevokeRole, auth_user_revoke_role), false},
    [CLIENT_ROLE_ADD] = {METHOD(Auth, RoleAdd, auth_role_add), false},
    [CLIENT_ROLE_DELETE] = {METHOD(Auth, RoleDelete, auth_role_delete), false},
    [CLIENT_ROLE_GET] = {METHOD(Auth, RoleGet, auth_role_get), true},
    [CLIENT_ROLE_LIST] = {METHOD(Auth, RoleList, auth_role_list), true},
    [CLIENT_ROLE_GRANT] = {METHOD(Auth, RoleGrantPermission, auth_role_grant_permission), false},
    [CLIENT_ROLE_REVOKE] = {METHOD(Auth, RoleRevokePermission, auth_role_revoke_permission), false},
};

static void rpc_free(struct client_rpc *rpc)
{
    list_del(&rpc->link);
    buf_fini(&rpc->request);
    mem_free(rpc);
}

FALLIBLE client_rpc_decode(struct arena *arena, enum client_method method, struct slice bytes,
                           void **out, struct errbuf *why)
{
    return pb_decode_limits(arena, methods[method].reply_type, bytes, CLIENT_REPLY_LIMITS, out,
                            why);
}

static void tell(struct client_rpc *rpc, const struct client_result *result, struct slice bytes)
{
    struct arena *arena = &rpc->call.client->replies;
    struct errbuf why = {{0}};
    void *reply = NULL;
    if (result->status != GRPC_OK) {
        rpc->done(rpc->ctx, result, NULL);
        return;
    }
    if (client_rpc_decode(arena, rpc->method, bytes, &reply, &why) == ERR_OK) {
        rpc->done(rpc->ctx, result, reply);
    } else {
        const char *error = arena_printf(arena,
                                         "rpc error: code = Internal desc = grpc: failed to "
                                         "unmarshal the received message: %s",
                                         why.text);
        struct client_result bad = {.status = GRPC_INTERNAL, .message = why.text, .error = error};
        rpc->done(rpc->ctx, &bad, NULL);
    }
    arena_reset(arena);
}

static void call_over(struct client_call *call, const struct client_result *result,
                      struct slice reply)
{
    struct client_rpc *rpc = CONTAINER_OF(call, struct client_rpc, call);
    if (rpc->done != NULL) {
        tell(rpc, result, reply);
    }
    rpc_free(rpc);
}

struct client_rpc *client_rpc_start_encoded(struct client *client, const struct remote *remote,
                                            enum client_method method, struct buf *request,
                                            mono_ns deadline, client_rpc_fn *done, void *ctx)
{
    struct client_rpc *rpc = NEW(struct client_rpc);
    rpc->method = method;
    rpc->done = done;
    rpc->ctx = ctx;
    rpc->request = *request;
    *request = (struct buf){0};
    rpc->call = (struct client_call){.path = methods[method].path,
                                     .request = buf_slice(&rpc->request),
                                     .deadline = deadline,
                                     .remote = remote,
                                     .is_repeatable =
                                         methods[method].is_repeatable || PLANTED(resend_writes),
                                     .done = call_over};
    list_init(&rpc->link);
    list_add_tail(&client->rpcs, &rpc->link);
    client_call_start(client, &rpc->call);
    return rpc;
}

struct client_rpc *client_rpc_start(struct client *client, enum client_method method,
                                    const void *request, mono_ns deadline, client_rpc_fn *done,
                                    void *ctx)
{
    struct buf encoded = {0};
    pb_encode(request, &encoded);
    return client_rpc_start_encoded(client, NULL, method, &encoded, deadline, done, ctx);
}

bool client_rpc_cancel_unsent(struct client_rpc **rpc)
{
    if (!client__call_cancel_unsent(&(*rpc)->call)) {
        return false;
    }
    rpc_free(*rpc);
    *rpc = NULL;
    return true;
}

void client_rpc_hand_over(struct client_rpc **rpc, client_rpc_fn *done, void *ctx)
{
    (*rpc)->done = done;
    (*rpc)->ctx = ctx;
    *rpc = NULL;
}

void client_rpc_forget(struct client_rpc **rpc)
{
    if (*rpc != NULL) {
        (*rpc)->done = NULL;
        *rpc = NULL;
    }
}

void client_rpc_abort(struct client_rpc **rpc)
{
    if (*rpc != NULL && !client_rpc_cancel_unsent(rpc)) {
        client_call_abort(&(*rpc)->call);
        client_rpc_forget(rpc);
    }
}

struct slice client_prefix_end(struct arena *arena, struct slice prefix)
{
    size_t len = prefix.len;
    while (len > 0 && prefix.data[len - 1] == 0xff) {
        len--;
    }
    if (len == 0) {
        return SLICE("\0");
    }
    uint8_t *end = arena_dup(arena, prefix.data, len);
    end[len - 1]++;
    return slice_of(end, len);
}

void client__rpcs_free(struct client *client)
{
    while (!list_empty(&client->rpcs)) {
        rpc_free(CONTAINER_OF(client->rpcs.next, struct client_rpc, link));
    }
}
