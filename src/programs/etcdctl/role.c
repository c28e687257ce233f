/* The command `etcdctl role`. */
#include "programs/etcdctl/commands.h"

#include "base/text/gotext.h"
#include "client/client_rpc.h"
#include "codec/proto/pb.h"
#include "programs/common/output/print_priv.h"
#include "programs/etcdctl/auth_shared.h"

#include "auth.pb-c.h"

static const struct pflag_spec permission_flags[] = {
    {"from-key", 0, PFLAG_BOOL, "false",
     "select all keys greater than or equal to the given key, in byte order", NULL},
    {"prefix", 0, PFLAG_BOOL, "false", "select all keys with the given prefix", NULL},
};

static void print_roles_simple(const void *reply, struct buf *out)
{
    const Etcdserverpb__AuthRoleListResponse *list = reply;
    auth__print_names(list->roles, list->n_roles, out);
}

static void print_roles_fields(const void *reply, struct printer *p)
{
    const Etcdserverpb__AuthRoleListResponse *list = reply;
    print__fields_header(p, list->header);
    buf_append_str(p->out, "\"Roles\" :");
    for (size_t i = 0; i < list->n_roles; i++) {
        buf_append_byte(p->out, ' ');
        go_quote(slice_str(list->roles[i]), p->out);
    }
    buf_append_byte(p->out, '\n');
}

static int role_list_run(const struct command_call *call)
{
    static const struct auth_query query = {
        .method = METHOD_ROLE_LIST,
        .extra_args_error = "role list command requires no arguments",
        .simple = print_roles_simple,
        .fields = print_roles_fields,
        .title = "Role",
    };
    return auth__query(call, &query);
}

static int role_add_run(const struct command_call *call)
{
    Etcdserverpb__AuthRoleAddRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_role_add_request__init(&request);
    if (!auth__require_args(call, 1, "role add command requires role name as its argument",
                            &code)) {
        return code;
    }
    request.name = auth__argument(call, 0);
    return AUTH_CHANGE(call, METHOD_ROLE_ADD, &request, "Role %s created", request.name);
}

static int role_delete_run(const struct command_call *call)
{
    Etcdserverpb__AuthRoleDeleteRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_role_delete_request__init(&request);
    if (!auth__require_args(call, 1, "role delete command requires role name as its argument",
                            &code)) {
        return code;
    }
    request.role = auth__argument(call, 0);
    return AUTH_CHANGE(call, METHOD_ROLE_DELETE, &request, "Role %s deleted", request.role);
}

static ProtobufCBinaryData to_protobuf_bytes(struct slice slice)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)slice.data, .len = slice.len};
}

/* Builds the key range from --prefix, --from-key and the arguments that start at `index`. */
static int parse_key_range(const struct command_call *call, size_t index, struct slice *key,
                           struct slice *range_end)
{
    struct ctl *ctl = ctl_of(call);
    bool is_prefix = pflag_bool(call->flags, "prefix");
    bool is_from = pflag_bool(call->flags, "from-key");
    bool has_end = pflag_narg(call->flags) > index + 1;
    if (is_prefix && is_from) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--from-key and --prefix flags are mutually exclusive");
    }
    if (has_end && (is_prefix || is_from)) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "unexpected endkey argument with --%s flag",
                         is_prefix ? "prefix" : "from-key");
    }
    if (pflag_narg(call->flags) > index + 2) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "too many arguments: one key, or a key and the end of a "
                         "range");
    }
    *key = slice_str(auth__argument(call, index));
    *range_end = has_end ? slice_str(auth__argument(call, index + 1)) : SLICE_EMPTY;
    bool is_all_keys = is_prefix && key->len == 0;
    if (key->len == 0) {
        *key = slice_of("", 1); /* a permission cannot have an empty key; "\0" is the smallest */
    }
    if (is_from || is_all_keys) {
        *range_end = slice_of("", 1);
    } else if (is_prefix) {
        *range_end = client_prefix_end(&ctl->arena, *key);
    }
    return CTL_OK;
}

static int role_grant_run(const struct command_call *call)
{
    static const char *const types[] = {"read", "write", "readwrite"};
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthRoleGrantPermissionRequest request;
    Authpb__Permission permission;
    struct slice key;
    struct slice range_end;
    size_t type = 0;
    etcdserverpb__auth_role_grant_permission_request__init(&request);
    authpb__permission__init(&permission);
    if (pflag_narg(call->flags) < 3) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "role grant command requires role name, permission type, and key [endkey] "
                         "as its argument");
    }
    while (type < ARRAY_LEN(types) && strcasecmp(types[type], pflag_arg(call->flags, 1)) != 0) {
        type++;
    }
    if (type == ARRAY_LEN(types)) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "invalid permission type: %s (valid values: read, write and readwrite)",
                         pflag_arg(call->flags, 1));
    }
    int code = parse_key_range(call, 2, &key, &range_end);
    if (code != CTL_OK) {
        return code;
    }
    request.name = auth__argument(call, 0);
    request.perm = &permission;
    permission.permtype = (Authpb__Permission__Type)type;
    permission.key = to_protobuf_bytes(key);
    permission.range_end = to_protobuf_bytes(range_end);
    return AUTH_CHANGE(call, METHOD_ROLE_GRANT, &request, "Role %s updated", request.name);
}

static int role_revoke_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthRoleRevokePermissionRequest request;
    struct slice key;
    struct slice end;
    etcdserverpb__auth_role_revoke_permission_request__init(&request);
    if (pflag_narg(call->flags) < 2) {
        return ctl__fail(
            ctl, CTL_BAD_ARGS,
            "role revoke-permission command requires role name and key [endkey] as its "
            "argument");
    }
    int code = parse_key_range(call, 1, &key, &end);
    if (code != CTL_OK) {
        return code;
    }
    request.role = auth__argument(call, 0);
    request.key = to_protobuf_bytes(key);
    request.range_end = to_protobuf_bytes(end);
    int key_len = (int)key.len;
    const char *text = (const char *)key.data;
    const char *confirmation =
        end.len == 0 ? arena_printf(&ctl->arena, "Permission of key %.*s is revoked from role %s",
                                    key_len, text, request.role)
        : slice_eq(end, slice_of("", 1))
            ? arena_printf(&ctl->arena,
                           "Permission of range [%.*s, <open ended> is revoked from role %s",
                           key_len, text, request.role)
            : arena_printf(&ctl->arena, "Permission of range [%.*s, %.*s) is revoked from role %s",
                           key_len, text, (int)end.len, (const char *)end.data, request.role);
    return AUTH_CHANGE(call, METHOD_ROLE_REVOKE, &request, "%s", confirmation);
}

static int role_get_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct ctl_rpc rpc;
    int code = CTL_OK;
    if (!auth__require_args(call, 1, "role get command requires role name as its argument",
                            &code)) {
        return code;
    }
    code = ctl__open(ctl, call);
    code = code == CTL_OK ? auth__get_role(ctl, auth__argument(call, 0), &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->printer.format == PRINT_SIMPLE) {
        auth__print_role(ctl, auth__argument(call, 0), rpc.reply);
        return CTL_OK;
    }
    if (ctl->printer.format == PRINT_FIELDS) {
        auth__print_role_fields(&ctl->printer, rpc.reply);
        return CTL_OK;
    }
    return ctl__shown(ctl, auth__show_header(&ctl->printer, rpc.reply));
}

static const struct command role_commands[] = {
    {.name = "add",
     .use = "add <role name>",
     .summary = "Adds a role",
     .example = "etcdctl role add reader",
     .run = role_add_run},
    {.name = "delete",
     .use = "delete <role name>",
     .summary = "Deletes a role",
     .example = "etcdctl role delete reader",
     .run = role_delete_run},
    {.name = "get",
     .use = "get <role name>",
     .summary = "Prints the permissions of a role",
     .example = "etcdctl role get reader",
     .run = role_get_run},
    {.name = "grant-permission",
     .use = "grant-permission [options] <role name> <permission type> <key> [endkey]",
     .summary = "Grants a role permission to read or write keys",
     .example = "etcdctl role grant-permission reader read config/ --prefix\n"
                "etcdctl role grant-permission writer readwrite greeting",
     FLAGS(permission_flags),
     .run = role_grant_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the roles",
     .example = "etcdctl role list",
     .run = role_list_run},
    {.name = "revoke-permission",
     .use = "revoke-permission <role name> <key> [endkey]",
     .summary = "Revokes a permission from a role",
     .example = "etcdctl role revoke-permission reader config/ --prefix",
     FLAGS(permission_flags),
     .run = role_revoke_run},
};

const struct command ctl__role_command = {
    .name = "role",
    .group = GROUP_AUTH,
    .use = "role <subcommand>",
    .summary = "Manages roles",
    CHILDREN(role_commands),
};
