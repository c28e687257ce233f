/* Applies entries that change users, roles and tokens. The rules and errors are upstream's, because all members of a
 * mixed cluster must reach the same state. The caller's permissions are checked in permit.c.
 *
 * Source: etcd's server/auth/store.go. */
#include "machine/machine_priv.h"

#include "base/budget.h"
#include "base/digest.h"
#include "base/mem.h"
#include "base/password.h"
#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "state/auth/gosort.h"
#include "storage/bolt/bolt.h"

#include "auth.pb-c.h"

#include <inttypes.h>
#include <stdlib.h>

/* The cost for a password that etcd 3.4 has put into the log unhashed. It is the default of
 * --bcrypt-cost, and a constant so that every member and every replay stores the same hash. */
#define PLAINTEXT_BCRYPT_COST 10

/* Builds a response that has only a header, as all but Authenticate's do. */
static enum status reply_header_only(const struct machine *machine, struct arena *arena,
                                     struct slice *reply_out)
{
    struct reply_header header = apply_header(machine->apply);
    struct buf out = {0};
    reply_put_header(&out, 1, &header);
    *reply_out = slice_of(arena_dup(arena, out.data, out.len), out.len);
    buf_fini(&out);
    return STATUS_OK;
}

/* Ends a request that has changed something: increments the auth revision, and builds the response. */
static enum status finish_change(struct machine *machine, struct arena *arena,
                                 struct slice *reply_out)
{
    auth_count_change(machine->auth);
    return reply_header_only(machine, arena, reply_out);
}

/* Returns true for the user or role root while authentication is enabled: disabling it requires both. */
static bool is_protected_root(const struct machine *machine, const char *name)
{
    return auth_is_enabled(machine->auth) && strcmp(name, AUTH_ROOT) == 0;
}

/* ---- on and off ------------------------------------------------------------------------------ */

enum status machine__apply_auth_enable(struct machine *machine, const void *, struct arena *arena,
                                       struct slice *reply_out)
{
    const Authpb__User *root = auth_user(machine->auth, SLICE(AUTH_ROOT));
    if (!auth_is_enabled(machine->auth)) {
        if (root == NULL) {
            return STATUS_ROOT_USER_NOT_FOUND;
        }
        if (!auth_has_role(root, AUTH_ROOT)) {
            return STATUS_ROOT_WITHOUT_ROLE;
        }
        auth_enable(machine->auth, true);
    }
    return reply_header_only(machine, arena, reply_out);
}

enum status machine__apply_auth_disable(struct machine *machine, const void *, struct arena *arena,
                                        struct slice *reply_out)
{
    if (!auth_is_enabled(machine->auth)) {
        return reply_header_only(machine, arena, reply_out);
    }
    auth_enable(machine->auth, false);
    return finish_change(machine, arena, reply_out);
}

/* ---- users ----------------------------------------------------------------------------------- */

/* Compatibility: Go's decoder skips line breaks, which base64(1) puts into a hash. */
static FALLIBLE decode_base64_lines(const char *text, struct buf *out)
{
    struct buf joined = {0};
    for (; *text != 0; text++) {
        if (*text != '\r' && *text != '\n') {
            buf_append_byte(&joined, (uint8_t)*text);
        }
    }
    enum err err = base64_decode(buf_slice(&joined), out);
    buf_fini(&joined);
    return err;
}

/* Decodes the base64 bcrypt hash of a request. Upstream 3.4 logs the plaintext password instead, and each of its
 * members picks its own salt. Here the salt is derived from the cluster ID and the entry's index, so it is unique and
 * the same on all members. Returns false if the hash is invalid, except in the dialect of 3.4, which accepts any. */
static bool decode_hash(const struct machine *machine, const char *hashed, const char *password,
                        struct arena *arena, ProtobufCBinaryData *out)
{
    struct buf bytes = {0};
    uint8_t salt[SHA256_LEN];
    sha256(slice_str(arena_printf(arena, "%" PRIx64 "/%" PRIu64, machine->cluster_id,
                                  machine->entry.index)),
           salt);
    bool is_valid = hashed[0] == 0 && password[0] != 0
                        ? password_hash(password, PLAINTEXT_BCRYPT_COST, salt, &bytes) == ERR_OK
                        : decode_base64_lines(hashed, &bytes) == ERR_OK;
    out->data = arena_dup(arena, bytes.data, bytes.len);
    out->len = bytes.len;
    buf_fini(&bytes);
    return is_valid || (machine->entry.dialect & DIALECT_3_4) != 0;
}

enum status machine__apply_user_add(struct machine *machine, const void *message,
                                    struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthUserAddRequest *add = message;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    Authpb__User user = AUTHPB__USER__INIT;
    if (add->name[0] == 0) {
        return STATUS_USER_EMPTY;
    }
    if (pb_text_put(slice_str(add->name), NULL) > BOLT_KEY_MAX) {
        return STATUS_NAME_TOO_LONG;
    }
    if (auth_user(machine->auth, slice_str(add->name)) != NULL) {
        return STATUS_USER_EXISTS;
    }
    user.name = pb_binary(pb_text_bytes(arena, slice_str(add->name)));
    user.options = add->options == NULL ? &options : add->options;
    if (!user.options->no_password &&
        !decode_hash(machine, add->hashedpassword, add->password, arena, &user.password)) {
        return STATUS_NO_PASSWORD_USER;
    }
    auth_put_user(machine->auth, &user);
    return finish_change(machine, arena, reply_out);
}

enum status machine__apply_user_delete(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthUserDeleteRequest *deletion = message;
    if (is_protected_root(machine, deletion->name)) {
        return STATUS_INVALID_AUTH_MANAGEMENT;
    }
    if (auth_user(machine->auth, slice_str(deletion->name)) == NULL) {
        return STATUS_USER_NOT_FOUND;
    }
    auth_delete_user(machine->auth, slice_str(deletion->name));
    return finish_change(machine, arena, reply_out);
}

enum status machine__apply_user_password(struct machine *machine, const void *message,
                                         struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *change = message;
    const Authpb__User *found = auth_user(machine->auth, slice_str(change->name));
    if (found == NULL) {
        return STATUS_USER_NOT_FOUND;
    }
    Authpb__User user = *found;
    if (!auth_is_passwordless(&user) &&
        !decode_hash(machine, change->hashedpassword, change->password, arena, &user.password)) {
        return STATUS_NO_PASSWORD_USER;
    }
    auth_put_user(machine->auth, &user);
    return finish_change(machine, arena, reply_out);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

enum status machine__apply_grant_role(struct machine *machine, const void *message,
                                      struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthUserGrantRoleRequest *grant = message;
    const Authpb__User *found = auth_user(machine->auth, slice_str(grant->user));
    if (found == NULL) {
        return STATUS_USER_NOT_FOUND;
    }
    /* The role root need not have a row. */
    if (strcmp(grant->role, AUTH_ROOT) != 0 &&
        auth_role(machine->auth, slice_str(grant->role)) == NULL) {
        return STATUS_ROLE_NOT_FOUND;
    }
    if (auth_has_role(found, grant->role)) {
        return reply_header_only(machine, arena, reply_out);
    }
    Authpb__User user = *found;
    user.roles = arena_alloc(arena, (found->n_roles + 1) * sizeof(char *));
    if (found->n_roles > 0) {
        memcpy(user.roles, found->roles, found->n_roles * sizeof(char *));
    }
    user.roles[user.n_roles++] = grant->role;
    qsort(user.roles, user.n_roles, sizeof(char *), compare_names);
    auth_put_user(machine->auth, &user);
    return finish_change(machine, arena, reply_out);
}

/* Removes `role` from the user. Returns false if the user did not have it. */
static bool remove_role(struct machine *machine, const Authpb__User *found, const char *role,
                        struct arena *arena)
{
    Authpb__User user = *found;
    user.roles = arena_alloc(arena, (found->n_roles + 1) * sizeof(char *));
    user.n_roles = 0;
    for (size_t i = 0; i < found->n_roles; i++) {
        if (strcmp(found->roles[i], role) != 0) {
            user.roles[user.n_roles++] = found->roles[i];
        }
    }
    if (user.n_roles == found->n_roles) {
        return false;
    }
    auth_put_user(machine->auth, &user);
    return true;
}

enum status machine__apply_revoke_role(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthUserRevokeRoleRequest *revoke = message;
    if (is_protected_root(machine, revoke->name) && strcmp(revoke->role, AUTH_ROOT) == 0) {
        return STATUS_INVALID_AUTH_MANAGEMENT;
    }
    const Authpb__User *found = auth_user(machine->auth, slice_str(revoke->name));
    if (found == NULL) {
        return STATUS_USER_NOT_FOUND;
    }
    return remove_role(machine, found, revoke->role, arena)
               ? finish_change(machine, arena, reply_out)
               : STATUS_ROLE_NOT_GRANTED;
}

/* ---- roles ----------------------------------------------------------------------------------- */

enum status machine__apply_role_add(struct machine *machine, const void *message,
                                    struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthRoleAddRequest *add = message;
    Authpb__Role role = AUTHPB__ROLE__INIT;
    if (add->name[0] == 0) {
        return STATUS_ROLE_EMPTY;
    }
    if (pb_text_put(slice_str(add->name), NULL) > BOLT_KEY_MAX) {
        return STATUS_NAME_TOO_LONG;
    }
    if (auth_role(machine->auth, slice_str(add->name)) != NULL) {
        return STATUS_ROLE_EXISTS;
    }
    role.name = pb_binary(pb_text_bytes(arena, slice_str(add->name)));
    auth_put_role(machine->auth, &role);
    return finish_change(machine, arena, reply_out);
}

/* Deletes the role, whose permissions end immediately. The entry stays in progress, and
 * machine__continue_role_delete() then removes the role from its users in steps. */
enum status machine__apply_role_delete(struct machine *machine, const void *message,
                                       struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthRoleDeleteRequest *deletion = message;
    if (is_protected_root(machine, deletion->role)) {
        return STATUS_INVALID_AUTH_MANAGEMENT;
    }
    if (auth_role(machine->auth, slice_str(deletion->role)) == NULL) {
        return STATUS_ROLE_NOT_FOUND;
    }
    auth_delete_role(machine->auth, slice_str(deletion->role));
    machine->entry.deleted_role = deletion->role;
    machine->entry.user_cursor = 0;
    return STATUS_OK;
}

bool machine__continue_role_delete(struct machine *machine, uint64_t *budget, struct arena *arena,
                                   struct slice *reply_out)
{
    enum { USER_UNITS = 20 };
    struct machine_entry *entry = &machine->entry;
    struct arena scratch;
    arena_init(&scratch);
    while (entry->user_cursor != SIZE_MAX && *budget > 0) {
        const Authpb__User *user =
            auth_next_holder(machine->auth, entry->deleted_role, &entry->user_cursor, budget);
        if (user != NULL) {
            budget_spend(budget, USER_UNITS + user->n_roles);
            remove_role(machine, user, entry->deleted_role, &scratch);
            arena_reset(&scratch);
        }
    }
    arena_fini(&scratch);
    if (entry->user_cursor != SIZE_MAX) {
        return false;
    }
    entry->deleted_role = NULL;
    return finish_change(machine, arena, reply_out) == STATUS_OK;
}

static struct slice bytes_of(ProtobufCBinaryData data)
{
    return slice_of(data.data, data.len);
}

static bool has_range(const Authpb__Permission *a, ProtobufCBinaryData key, ProtobufCBinaryData end)
{
    return slice_eq(bytes_of(a->key), bytes_of(key)) &&
           slice_eq(bytes_of(a->range_end), bytes_of(end));
}

static int compare_permissions(const void *a, const void *b)
{
    const Authpb__Permission *first = *(Authpb__Permission *const *)a;
    const Authpb__Permission *second = *(Authpb__Permission *const *)b;
    int order = slice_cmp(bytes_of(first->key), bytes_of(second->key));
    return order != 0 ? order : slice_cmp(bytes_of(first->range_end), bytes_of(second->range_end));
}

/* Returns the role after a grant by etcd.c's rule: `granted` replaces every permission for the same range. */
static Authpb__Role grant_replacing(const Authpb__Role *old, Authpb__Permission *granted,
                                    struct arena *arena)
{
    Authpb__Role role = *old;
    role.keypermission = arena_alloc(arena, (old->n_keypermission + 1) * sizeof(void *));
    role.n_keypermission = 0;
    for (size_t i = 0; i < old->n_keypermission; i++) {
        if (!has_range(old->keypermission[i], granted->key, granted->range_end)) {
            role.keypermission[role.n_keypermission++] = old->keypermission[i];
        }
    }
    role.keypermission[role.n_keypermission++] = granted;
    qsort(role.keypermission, role.n_keypermission, sizeof(void *), compare_permissions);
    return role;
}

static bool has_lower_key(const void *a, const void *b)
{
    return slice_cmp(bytes_of(((const Authpb__Permission *)a)->key),
                     bytes_of(((const Authpb__Permission *)b)->key)) < 0;
}

/* Returns the role after a grant by upstream's rule: `granted` replaces a permission for the same range only if that
 * is the first with its key. Otherwise it is appended, and the list is sorted by the key alone. The order of equal
 * keys decides what the next grant does, so the sort must be Go's. */
static Authpb__Role grant_as_upstream(const Authpb__Role *old, Authpb__Permission *granted,
                                      dialect_flags dialect, struct arena *arena)
{
    size_t count = old->n_keypermission;
    size_t first = 0;
    void **list = arena_alloc(arena, (count + 1) * sizeof(void *));
    for (size_t i = 0; i < count; i++) {
        list[i] = old->keypermission[i];
        first += has_lower_key(list[i], granted);
    }
    if (first < count && has_range(list[first], granted->key, granted->range_end)) {
        list[first] = granted;
    } else {
        list[count++] = granted;
        gosort(list, count, has_lower_key,
               (dialect & DIALECT_3_4) != 0 ? GOSORT_1_19 : GOSORT_CURRENT);
    }
    Authpb__Role role = *old;
    role.keypermission = arena_dup(arena, list, count * sizeof(void *));
    role.n_keypermission = count;
    return role;
}

/* Returns true if another permission for the same range allows what `granted` does not. */
static bool allows_more(const Authpb__Role *role, const Authpb__Permission *granted)
{
    if (granted->permtype == AUTHPB__PERMISSION__TYPE__READWRITE) {
        return false;
    }
    for (size_t i = 0; i < role->n_keypermission; i++) {
        const Authpb__Permission *other = role->keypermission[i];
        if (other->permtype != granted->permtype &&
            has_range(other, granted->key, granted->range_end)) {
            return true;
        }
    }
    return false;
}

enum status machine__apply_grant_permission(struct machine *machine, const void *message,
                                            struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthRoleGrantPermissionRequest *grant = message;
    if (grant->perm == NULL) {
        return STATUS_PERMISSION_NOT_GIVEN;
    }
    if (!auth_permission_is_valid(grant->perm) &&
        (machine->entry.dialect & DIALECT_ANY_GRANT) == 0) {
        return STATUS_INVALID_AUTH_MANAGEMENT;
    }
    const Authpb__Role *found = auth_role(machine->auth, slice_str(grant->name));
    if (found == NULL) {
        return STATUS_ROLE_NOT_FOUND;
    }
    /* The entry's dialect chooses the rule. If etcd.c's rule gives another result than upstream's, request a
     * snapshot, so that no upstream member ever replays this entry. */
    Authpb__Role role = grant_as_upstream(found, grant->perm, machine->entry.dialect, arena);
    if ((machine->entry.dialect & DIALECT_UPSTREAM) == 0) {
        Authpb__Role upstream = role;
        role = grant_replacing(found, grant->perm, arena);
        if (!slice_eq(pb_encode_arena(&role, arena), pb_encode_arena(&upstream, arena))) {
            machine->no_replay_index = machine->entry.index;
        }
    }
    bool keeps_old_permission = allows_more(&role, grant->perm);
    if (keeps_old_permission) { /* The client of an upstream member gets no error. */
        LOG_WARN(
            &machine->options.log,
            "the role keeps an earlier permission for the same range, as it does on the upstream "
            "members; to replace it, revoke the range and grant it again",
            log_str("role-name", grant->name));
    }
    auth_put_role(machine->auth, &role);
    enum status status = finish_change(machine, arena, reply_out);
    return keeps_old_permission ? STATUS_PERMISSION_KEPT : status;
}

enum status machine__apply_revoke_permission(struct machine *machine, const void *message,
                                             struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__AuthRoleRevokePermissionRequest *revoke = message;
    const Authpb__Role *found = auth_role(machine->auth, slice_str(revoke->role));
    if (found == NULL) {
        return STATUS_ROLE_NOT_FOUND;
    }
    Authpb__Role role = *found;
    role.keypermission = arena_alloc(arena, (found->n_keypermission + 1) * sizeof(void *));
    role.n_keypermission = 0;
    for (size_t i = 0; i < found->n_keypermission; i++) {
        if (!has_range(found->keypermission[i], revoke->key, revoke->range_end)) {
            role.keypermission[role.n_keypermission++] = found->keypermission[i];
        }
    }
    if (role.n_keypermission == found->n_keypermission) {
        return STATUS_PERMISSION_NOT_GRANTED;
    }
    auth_put_role(machine->auth, &role);
    return finish_change(machine, arena, reply_out);
}

/* ---- tokens ---------------------------------------------------------------------------------- */

/* A simple token is "<random part>.<index>", and the same on all members. Compatibility: etcd 3.4 uses the index of
 * the Authenticate entry, and later releases that of the previous entry. */
char *machine_token(const struct machine *machine, struct arena *arena, const char *random_part)
{
    bool is_own_index = (machine->entry.dialect & DIALECT_3_4) != 0;
    /* Subtracts 1 unless the dialect is that of 3.4. */
    return arena_printf(arena, "%s.%" PRIu64, random_part, machine->entry.index - !is_own_index);
}

/* Responds with a simple token. The member that received the request has already verified the password. */
enum status machine__apply_authenticate(struct machine *machine, const void *message,
                                        struct arena *arena, struct slice *reply_out)
{
    const Etcdserverpb__InternalAuthenticateRequest *login = message;
    if (!auth_is_enabled(machine->auth)) {
        return STATUS_AUTH_NOT_ENABLED;
    }
    if (auth_user(machine->auth, slice_str(login->name)) == NULL) {
        return STATUS_AUTH_FAILED;
    }
    struct reply_header header = apply_header(machine->apply);
    struct buf out = {0};
    reply_put_header(&out, 1, &header);
    reply_put_bytes(&out, 2, slice_str(machine_token(machine, arena, login->simple_token)));
    *reply_out = slice_of(arena_dup(arena, out.data, out.len), out.len);
    buf_fini(&out);
    return STATUS_OK;
}
