/* Users and roles: builds the auth requests, and converts their responses to the item lists of a result. */
#include "etcdclient/etcdclient_priv.h"

#include "codec/proto/pb.h"

/* ---- requests -------------------------------------------------------------------------------- */

static char *dup_text(struct arena *arena, struct etcd_slice bytes)
{
    return arena_strndup(arena, bytes.data == NULL ? "" : bytes.data, bytes.len);
}

/* Builds a request about a user. `password_or_role` is the op's value, whose meaning depends on its kind. */
static void *user_request(struct arena *arena, const struct etcd_op *op, char *user,
                          char *password_or_role)
{
    if (op->kind == ETCD_USER_ADD) {
        Etcdserverpb__AuthUserAddRequest *add =
            pb_new(arena, &etcdserverpb__auth_user_add_request__descriptor);
        add->name = user;
        add->password = password_or_role;
        add->options = pb_new(arena, &authpb__user_add_options__descriptor);
        add->options->no_password = password_or_role[0] == 0;
        return add;
    }
    if (op->kind == ETCD_USER_PASSWORD) {
        Etcdserverpb__AuthUserChangePasswordRequest *change =
            pb_new(arena, &etcdserverpb__auth_user_change_password_request__descriptor);
        change->name = user;
        change->password = password_or_role;
        return change;
    }
    if (op->kind == ETCD_USER_GRANT) {
        Etcdserverpb__AuthUserGrantRoleRequest *grant =
            pb_new(arena, &etcdserverpb__auth_user_grant_role_request__descriptor);
        grant->user = user;
        grant->role = password_or_role;
        return grant;
    }
    if (op->kind == ETCD_USER_REVOKE) {
        Etcdserverpb__AuthUserRevokeRoleRequest *revoke =
            pb_new(arena, &etcdserverpb__auth_user_revoke_role_request__descriptor);
        revoke->name = user;
        revoke->role = password_or_role;
        return revoke;
    }
    /* The UserDelete and UserGet requests have the same layout, so one struct type serves for both. */
    Etcdserverpb__AuthUserGetRequest *named = pb_new(
        arena, op->kind == ETCD_USER_DELETE ? &etcdserverpb__auth_user_delete_request__descriptor
                                            : &etcdserverpb__auth_user_get_request__descriptor);
    named->name = user;
    return named;
}

static void *role_request(struct arena *arena, const struct etcd_op *op, char *role)
{
    struct etcd_op keys = *op;
    enum method_id method;
    if (op->kind != ETCD_ROLE_GRANT && op->kind != ETCD_ROLE_REVOKE) {
        /* RoleAdd, RoleDelete and RoleGet have the same layout. */
        Etcdserverpb__AuthRoleGetRequest *named = pb_new(
            arena, op->kind == ETCD_ROLE_ADD ? &etcdserverpb__auth_role_add_request__descriptor
                   : op->kind == ETCD_ROLE_DELETE
                       ? &etcdserverpb__auth_role_delete_request__descriptor
                       : &etcdserverpb__auth_role_get_request__descriptor);
        named->role = role;
        return named;
    }
    keys.kind = ETCD_GET; /* The permission covers the range that a get with this op would read. */
    keys.flags &= ETCD_PREFIX | ETCD_FROM_KEY;
    const Etcdserverpb__RangeRequest *range = etcd__request(arena, &keys, &method);
    if (op->kind == ETCD_ROLE_REVOKE) {
        Etcdserverpb__AuthRoleRevokePermissionRequest *revoke =
            pb_new(arena, &etcdserverpb__auth_role_revoke_permission_request__descriptor);
        revoke->role = role;
        revoke->key = range->key;
        revoke->range_end = range->range_end;
        return revoke;
    }
    Etcdserverpb__AuthRoleGrantPermissionRequest *grant =
        pb_new(arena, &etcdserverpb__auth_role_grant_permission_request__descriptor);
    bool may_write = (op->flags & ETCD_MAY_WRITE) != 0;
    grant->name = role;
    grant->perm = pb_new(arena, &authpb__permission__descriptor);
    grant->perm->key = range->key;
    grant->perm->range_end = range->range_end;
    grant->perm->permtype = !may_write ? AUTHPB__PERMISSION__TYPE__READ
                            : (op->flags & ETCD_MAY_READ) == 0
                                ? AUTHPB__PERMISSION__TYPE__WRITE
                                : AUTHPB__PERMISSION__TYPE__READWRITE;
    return grant;
}

void *etcd__auth_request(struct arena *arena, const struct etcd_op *op, enum method_id *method_out)
{
    /* The auth methods in methods.def have the same order as enum etcd_op_kind. */
    *method_out = (enum method_id)(METHOD_AUTH_ENABLE + (op->kind - ETCD_AUTH_ENABLE));
    if (op->kind == ETCD_AUTH_ENABLE) {
        return pb_new(arena, &etcdserverpb__auth_enable_request__descriptor);
    }
    if (op->kind == ETCD_AUTH_DISABLE) {
        return pb_new(arena, &etcdserverpb__auth_disable_request__descriptor);
    }
    if (op->kind == ETCD_USER_LIST) {
        return pb_new(arena, &etcdserverpb__auth_user_list_request__descriptor);
    }
    if (op->kind == ETCD_ROLE_LIST) {
        return pb_new(arena, &etcdserverpb__auth_role_list_request__descriptor);
    }
    /* Role kinds follow the user kinds in the enum. A user's name is in op->key, and a role's in op->value. */
    return op->kind >= ETCD_ROLE_ADD
               ? role_request(arena, op, dup_text(arena, op->value))
               : user_request(arena, op, dup_text(arena, op->key), dup_text(arena, op->value));
}

/* ---- responses ------------------------------------------------------------------------------- */

static const void **names_of(struct arena *arena, char *const *names, size_t count)
{
    const void **items = arena_alloc(arena, (count + 1) * sizeof(*items));
    for (size_t i = 0; i < count; i++) {
        items[i] = arena_strndup(arena, names[i], strlen(names[i]));
    }
    return items;
}

static struct etcd_slice dup_bytes(struct arena *arena, ProtobufCBinaryData bytes)
{
    return etcd_bytes(arena_dup(arena, bytes.data, bytes.len), bytes.len);
}

static const void **permissions_of(struct arena *arena, Authpb__Permission *const *all,
                                   size_t count)
{
    const void **items = arena_alloc(arena, (count + 1) * sizeof(*items));
    for (size_t i = 0; i < count; i++) {
        struct etcd_permission *permission = ARENA_NEW(arena, struct etcd_permission);
        permission->key = dup_bytes(arena, all[i]->key);
        permission->range_end = dup_bytes(arena, all[i]->range_end);
        permission->rights = all[i]->permtype == AUTHPB__PERMISSION__TYPE__READ ? ETCD_MAY_READ
                             : all[i]->permtype == AUTHPB__PERMISSION__TYPE__WRITE
                                 ? ETCD_MAY_WRITE
                                 : ETCD_MAY_READ | ETCD_MAY_WRITE;
        items[i] = permission;
    }
    return items;
}

const void **etcd__auth_items(struct arena *arena, enum etcd_op_kind kind, const void *reply,
                              size_t *count_out)
{
    if (kind == ETCD_USER_LIST) {
        const Etcdserverpb__AuthUserListResponse *list = reply;
        *count_out = list->n_users;
        return names_of(arena, list->users, list->n_users);
    }
    if (kind == ETCD_USER_GET) {
        const Etcdserverpb__AuthUserGetResponse *user = reply;
        *count_out = user->n_roles;
        return names_of(arena, user->roles, user->n_roles);
    }
    if (kind == ETCD_ROLE_LIST) {
        const Etcdserverpb__AuthRoleListResponse *list = reply;
        *count_out = list->n_roles;
        return names_of(arena, list->roles, list->n_roles);
    }
    if (kind == ETCD_ROLE_GET) {
        const Etcdserverpb__AuthRoleGetResponse *role = reply;
        *count_out = role->n_perm;
        return permissions_of(arena, role->perm, role->n_perm);
    }
    *count_out = 0;
    return NULL;
}
