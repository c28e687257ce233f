/* Applies one step of a plan (access.h) to the cluster. Each step is a single request, except for
 * narrow_permission() and remove_password(). */
#include "programs/etcdctl/access/access_cluster.h"

#include "base/digest.h"
#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "programs/common/outcome.h"

#include "auth.pb-c.h"

#include <inttypes.h>

#define TEMPORARY_ROLE "etcdctl-import-temporary"

#define NEW_REQUEST(ctl, name) pb_new(&(ctl)->arena, &etcdserverpb__##name##_request__descriptor)

static char *escaped_text(struct ctl *ctl, struct slice name)
{
    return pb_text_escape(&ctl->arena, name);
}

/* Sends a request that modifies the cluster. Records that the command may have changed something, unless the status
 * proves that the request was rejected. */
static int send_change(struct ctl *ctl, enum method_id method, const void *request)
{
    struct ctl_rpc rpc = {.method = method, .request = request};
    int code = ctl__request(ctl, &rpc);
    if (rpc.status != GRPC_PERMISSION_DENIED && rpc.status != GRPC_INVALID_ARGUMENT &&
        rpc.status != GRPC_FAILED_PRECONDITION && rpc.status != GRPC_UNAUTHENTICATED) {
        outcome_begin_changes(ctl);
    }
    return code;
}

/* ---- roles ----------------------------------------------------------------------------------- */

static int add_role(struct ctl *ctl, struct slice role)
{
    Etcdserverpb__AuthRoleAddRequest *request = NEW_REQUEST(ctl, auth_role_add);
    request->name = escaped_text(ctl, role);
    return send_change(ctl, METHOD_ROLE_ADD, request);
}

static int delete_role(struct ctl *ctl, struct slice role)
{
    Etcdserverpb__AuthRoleDeleteRequest *request = NEW_REQUEST(ctl, auth_role_delete);
    request->role = escaped_text(ctl, role);
    return send_change(ctl, METHOD_ROLE_DELETE, request);
}

static int grant_permission(struct ctl *ctl, struct slice role,
                            const struct access_permission *permission)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest *request =
        NEW_REQUEST(ctl, auth_role_grant_permission);
    request->name = escaped_text(ctl, role);
    request->perm = pb_new(&ctl->arena, &authpb__permission__descriptor);
    request->perm->key = pb_binary(permission->key);
    request->perm->range_end = pb_binary(permission->end);
    request->perm->permtype = permission->rights == ACCESS_READ ? AUTHPB__PERMISSION__TYPE__READ
                              : permission->rights == ACCESS_WRITE
                                  ? AUTHPB__PERMISSION__TYPE__WRITE
                                  : AUTHPB__PERMISSION__TYPE__READWRITE;
    return send_change(ctl, METHOD_ROLE_GRANT, request);
}

static int revoke_permission(struct ctl *ctl, struct slice role,
                             const struct access_permission *permission)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest *request =
        NEW_REQUEST(ctl, auth_role_revoke_permission);
    request->role = escaped_text(ctl, role);
    request->key = pb_binary(permission->key);
    request->range_end = pb_binary(permission->end);
    return send_change(ctl, METHOD_ROLE_REVOKE, request);
}

static int grant_role(struct ctl *ctl, struct slice user, struct slice role)
{
    Etcdserverpb__AuthUserGrantRoleRequest *request = NEW_REQUEST(ctl, auth_user_grant_role);
    request->user = escaped_text(ctl, user);
    request->role = escaped_text(ctl, role);
    return send_change(ctl, METHOD_USER_GRANT, request);
}

static int revoke_role(struct ctl *ctl, struct slice user, struct slice role)
{
    Etcdserverpb__AuthUserRevokeRoleRequest *request = NEW_REQUEST(ctl, auth_user_revoke_role);
    request->name = escaped_text(ctl, user);
    request->role = escaped_text(ctl, role);
    return send_change(ctl, METHOD_USER_REVOKE, request);
}

/* Grants `temporary_role` to each user in `users` who has `role` and is not in `skipped`, which may be NULL. */
static int grant_temporary_role(struct ctl *ctl, const struct access *users,
                                const struct access *skipped, struct slice role,
                                struct slice temporary_role)
{
    int code = CTL_OK;
    for (size_t i = 0; code == CTL_OK && i < users->count; i++) {
        const struct access_item *user = &users->items[i];
        if (access_has_role(user, role) &&
            (skipped == NULL || access_find(skipped, ACCESS_USER, user->name) == NULL)) {
            code = grant_role(ctl, user->name, temporary_role);
        }
    }
    return code;
}

/* Reduces a role's rights on a range, by granting the narrower permission over the wider one.
 *
 * Compatibility: if a role has several ranges with the same first key, upstream etcd may keep the wider permission
 * too. The range is then revoked and granted again. Meanwhile the role's users hold a temporary role with the
 * narrower permission, so that they never lose it. */
static int narrow_permission(struct ctl *ctl, const struct access *cluster,
                             const struct access *file, const struct access_step *step)
{
    struct slice role = step->item->name;
    struct access reloaded;
    access_init(&reloaded);
    int code = grant_permission(ctl, role, &step->permission);
    code = code == CTL_OK ? access_load_role(ctl, role, &reloaded) : code;
    const struct access_permission *stored =
        reloaded.count == 0 ? NULL : access_find_range(&reloaded.items[0], &step->permission);
    bool is_still_wider = stored != NULL && stored->rights != step->permission.rights;
    access_fini(&reloaded);
    if (code != CTL_OK || !is_still_wider) {
        return code;
    }
    struct slice temporary_role = slice_str(
        arena_printf(&ctl->arena, TEMPORARY_ROLE "-%016" PRIx64, env_random_u64(ctl->env)));
    code = add_role(ctl, temporary_role);
    code = code == CTL_OK ? grant_permission(ctl, temporary_role, &step->permission) : code;
    code = code == CTL_OK ? grant_temporary_role(ctl, file, NULL, role, temporary_role) : code;
    code = code == CTL_OK ? grant_temporary_role(ctl, cluster, file, role, temporary_role) : code;
    code = code == CTL_OK ? revoke_permission(ctl, role, &step->permission) : code;
    code = code == CTL_OK ? grant_permission(ctl, role, &step->permission) : code;
    code = code == CTL_OK ? delete_role(ctl, temporary_role) : code;
    if (code != CTL_OK) {
        outcome_note(ctl, "the role %s may be left; delete it after the next import",
                     (const char *)temporary_role.data);
    }
    return code;
}

/* ---- users ----------------------------------------------------------------------------------- */

/* Creates a user with a random password, which a later step may replace with the file's hash. UserAdd accepts no
 * hash, and upstream etcd would otherwise let the user log in with an empty password. */
static int add_user(struct ctl *ctl, const struct access_item *user)
{
    Etcdserverpb__AuthUserAddRequest *request = NEW_REQUEST(ctl, auth_user_add);
    request->name = escaped_text(ctl, user->name);
    request->options = pb_new(&ctl->arena, &authpb__user_add_options__descriptor);
    request->options->no_password = user->has_no_password;
    if (!user->has_no_password) {
        uint64_t random[2];
        env_random(ctl->env, random, sizeof(random));
        request->password =
            arena_printf(&ctl->arena, "%016" PRIx64 "%016" PRIx64, random[0], random[1]);
    }
    return send_change(ctl, METHOD_USER_ADD, request);
}

static int set_password(struct ctl *ctl, const struct access_item *user)
{
    Etcdserverpb__AuthUserChangePasswordRequest *request =
        NEW_REQUEST(ctl, auth_user_change_password);
    struct buf hash = {0};
    base64_encode(user->password_hash, &hash);
    request->name = escaped_text(ctl, user->name);
    request->hashedpassword = escaped_text(ctl, buf_slice(&hash));
    buf_fini(&hash);
    return send_change(ctl, METHOD_USER_PASSWORD, request);
}

static int delete_user(struct ctl *ctl, struct slice user)
{
    Etcdserverpb__AuthUserDeleteRequest *request = NEW_REQUEST(ctl, auth_user_delete);
    request->name = escaped_text(ctl, user);
    return send_change(ctl, METHOD_USER_DELETE, request);
}

/* A random password would lock the account too, but no later import could tell it from a known one. */
static int remove_password(struct ctl *ctl, const struct access_item *user)
{
    int code = delete_user(ctl, user->name);
    code = code == CTL_OK ? add_user(ctl, user) : code;
    for (size_t i = 0; code == CTL_OK && i < user->role_count; i++) {
        code = grant_role(ctl, user->name, user->roles[i]);
    }
    if (code != CTL_OK) {
        outcome_note(ctl, "that user may be deleted, or lack its roles, until the next import");
    }
    return code;
}

/* ---- limits and quotas ----------------------------------------------------------------------- */

static int set_rule(struct ctl *ctl, const struct access_item *item)
{
    Etcdserverpb__PutRequest *request = NEW_REQUEST(ctl, put);
    struct buf value = {0};
    rule_write_value(&item->rule, &value);
    request->key = pb_binary(item->name);
    request->value = pb_binary(buf_slice(&value));
    int code = send_change(ctl, METHOD_PUT, request);
    buf_fini(&value);
    return code;
}

static int delete_rule(struct ctl *ctl, struct slice key)
{
    Etcdserverpb__DeleteRangeRequest *request = NEW_REQUEST(ctl, delete_range);
    request->key = pb_binary(key);
    return send_change(ctl, METHOD_DELETE, request);
}

int access_apply(struct ctl *ctl, const struct access *cluster, const struct access *file,
                 const struct access_step *step)
{
    struct slice name = step->item->name;
    switch (step->op) {
    case OP_SET_RULE:
        return set_rule(ctl, step->item);
    case OP_ADD_ROLE:
        return add_role(ctl, name);
    case OP_GRANT_PERMISSION:
        return grant_permission(ctl, name, &step->permission);
    case OP_ADD_USER:
        return add_user(ctl, step->item);
    case OP_SET_PASSWORD:
        return set_password(ctl, step->item);
    case OP_GRANT_ROLE:
        return grant_role(ctl, name, step->role);
    case OP_NARROW_PERMISSION:
        return narrow_permission(ctl, cluster, file, step);
    case OP_REVOKE_ROLE:
        return revoke_role(ctl, name, step->role);
    case OP_REVOKE_PERMISSION:
        return revoke_permission(ctl, name, &step->permission);
    case OP_REMOVE_PASSWORD:
        return remove_password(ctl, step->item);
    case OP_DELETE_USER:
        return delete_user(ctl, name);
    case OP_DELETE_ROLE:
        return delete_role(ctl, name);
    case OP_DELETE_RULE:
        return delete_rule(ctl, name);
    case OP_COUNT:
        break;
    }
    UNREACHABLE();
}
