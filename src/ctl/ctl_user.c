/* auth enable and disable, and the commands that change users and roles or show one of them. */
#include "ctl/ctl_priv.h"

#include "base/gotext.h"
#include "client/client_rpc.h"
#include "codec/json.h"
#include "codec/pb.h"
#include "ctl/print_priv.h"

#include "auth.pb-c.h"

#define PASSWORD_LINE_MAX 4096

/* ---- calls ------------------------------------------------------------------------------------ */

/* What every format but the simple one shows of a change: its header. */
static FALLIBLE show_header(struct printer *p, const void *reply)
{
    const Etcdserverpb__AuthUserAddResponse *any = reply; /* all of them have the header alone */
    switch (p->format) {
    case PRINT_SIMPLE:
        UNREACHABLE();
    case PRINT_FIELDS:
        print__fields_header(p, any->header);
        return ERR_OK;
    case PRINT_JSON:
        print__json_line(p, reply);
        return ERR_OK;
    case PRINT_PROTOBUF:
        pb_encode(reply, p->out);
        return ERR_OK;
    case PRINT_TABLE:
        return ERR_UNSUPPORTED;
    }
    UNREACHABLE();
}

/* Connects, changes, and prints `said` or the header. */
static int change(const struct command_call *call, enum method_id method, const void *request,
                  const char *said)
{
    struct ctl *ctl = ctl_of(call);
    struct ctl_rpc rpc = {.method = method, .request = request};
    int code = ctl__open(ctl, call);
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->printer.format == PRINT_SIMPLE) {
        buf_printf(&ctl->out, "%s\n", said);
        return CTL_OK;
    }
    return ctl__shown(ctl, show_header(&ctl->printer, rpc.reply));
}

#define CHANGE(call, method, request, ...)                                                         \
    change(call, method, request, arena_printf(&ctl_of(call)->arena, __VA_ARGS__))

static bool has_args(const struct command_call *call, size_t count, const char *complaint,
                     int *code)
{
    if (pflag_narg(call->flags) == count) {
        return true;
    }
    *code = ctl__fail(ctl_of(call), CTL_BAD_ARGS, "%s", complaint);
    return false;
}

static char *argument(const struct command_call *call, size_t at)
{
    const char *text = pflag_arg(call->flags, at);
    return arena_strndup(&ctl_of(call)->arena, text, strlen(text));
}

/* ---- on and off ------------------------------------------------------------------------------- */

/* Adds the role root if it does not exist, and grants it to the user root. */
static int give_root_role(struct ctl *ctl)
{
    static char root[] = "root";
    Etcdserverpb__AuthRoleAddRequest add;
    Etcdserverpb__AuthUserGrantRoleRequest grant;
    etcdserverpb__auth_role_add_request__init(&add);
    etcdserverpb__auth_user_grant_role_request__init(&grant);
    add.name = root;
    grant.user = root;
    grant.role = root;
    struct ctl_rpc add_rpc = {
        .method = METHOD_ROLE_ADD, .request = &add, .deadline = ctl__deadline(ctl)};
    struct ctl_rpc grant_rpc = {.method = METHOD_USER_GRANT, .request = &grant};
    if (!ctl__call(ctl, ctl->client, &add_rpc) &&
        strcmp(add_rpc.error, "etcdserver: role name already exists") != 0) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(add_rpc.error));
    }
    return ctl__request(ctl, &grant_rpc);
}

/* Compatibility: etcdctl adds and grants the role root when only that is missing. */
static int enable(struct ctl *ctl)
{
    Etcdserverpb__AuthEnableRequest request;
    struct ctl_rpc rpc = {
        .method = METHOD_AUTH_ENABLE, .request = &request, .deadline = ctl__deadline(ctl)};
    etcdserverpb__auth_enable_request__init(&request);
    if (ctl__call(ctl, ctl->client, &rpc)) {
        return CTL_OK;
    }
    if (strcmp(rpc.error, "etcdserver: root user does not have root role") != 0) {
        return ctl__fail_text(ctl, CTL_ERROR, slice_str(rpc.error));
    }
    int code = give_root_role(ctl);
    return code == CTL_OK ? ctl__request(ctl, &rpc) : code;
}

int ctl__auth_enable_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    int code = CTL_OK;
    if (!has_args(call, 0, "auth enable command does not accept any arguments", &code)) {
        return code;
    }
    code = ctl__open(ctl, call);
    code = code == CTL_OK ? enable(ctl) : code;
    if (code == CTL_OK) {
        buf_append_str(&ctl->out, "Authentication Enabled\n");
    }
    return code;
}

int ctl__auth_disable_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthDisableRequest request;
    struct ctl_rpc rpc = {.method = METHOD_AUTH_DISABLE, .request = &request};
    int code = CTL_OK;
    etcdserverpb__auth_disable_request__init(&request);
    if (!has_args(call, 0, "auth disable command does not accept any arguments", &code)) {
        return code;
    }
    code = ctl__open(ctl, call);
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code == CTL_OK) {
        buf_append_str(&ctl->out, "Authentication Disabled\n");
    }
    return code;
}

/* ---- passwords -------------------------------------------------------------------------------- */

static int ask_once(struct ctl *ctl, const char *prompt, char **out)
{
    struct buf password = {0};
    struct errbuf why = {{0}};
    buf_append_str(&ctl->out, prompt);
    ctl__flush(ctl);
    enum err err = ctl->terminal->read_password == NULL
                       ? errf(&why, ERR_IO, "no terminal to ask for the password")
                       : ctl->terminal->read_password(ctl->terminal->ctx, &password, &why);
    buf_append_byte(&ctl->out, '\n');
    *out = arena_strndup(&ctl->arena, buf_cstr(&password), password.len);
    buf_fini(&password);
    return err == ERR_OK ? CTL_OK
                         : ctl__fail(ctl, CTL_BAD_ARGS, "failed to ask password: %s.", why.text);
}

/* Reads the first line of standard input; blanks belong to the password, unlike in etcdctl, which ends it
 * at the first one. Compatibility: an empty input is an empty password. */
static int password_line(struct ctl *ctl, char **out)
{
    struct buf line = {0};
    enum err err = ctl__read_line(ctl, PASSWORD_LINE_MAX, &line);
    if (err == ERR_EOF) {
        buf_append_slice(&line, buf_slice(&ctl->in)); /* a last line without a newline */
    }
    const char *text = buf_cstr(&line);
    *out = arena_strndup(&ctl->arena, text, strcspn(text, "\r\n"));
    buf_fini(&line);
    return err == ERR_TOO_LARGE ? ctl__fail(ctl, CTL_BAD_ARGS, "the password is too long") : CTL_OK;
}

/* Asked for twice, or with --interactive=false read from standard input. */
static int new_password(const struct command_call *call, const char *user, char **out)
{
    struct ctl *ctl = ctl_of(call);
    char *again = NULL;
    if (!pflag_bool(call->flags, "interactive")) {
        return password_line(ctl, out);
    }
    int code = ask_once(ctl, arena_printf(&ctl->arena, "Password of %s: ", user), out);
    if (code == CTL_OK) {
        code = ask_once(
            ctl, arena_printf(&ctl->arena, "Type password of %s again for confirmation: ", user),
            &again);
    }
    if (code == CTL_OK && again[0] == 0 && (*out)[0] != 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "the password is not confirmed (--interactive=false reads it once, from "
                         "standard input)");
    }
    return code == CTL_OK && strcmp(*out, again) != 0
               ? ctl__fail(ctl, CTL_BAD_ARGS, "given passwords are different")
               : code;
}

/* ---- users ------------------------------------------------------------------------------------ */

int ctl__user_add_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthUserAddRequest request;
    Authpb__UserAddOptions options;
    const char *given = pflag_str(call->flags, "new-user-password");
    int code = CTL_OK;
    etcdserverpb__auth_user_add_request__init(&request);
    authpb__user_add_options__init(&options);
    if (!has_args(call, 1, "user add command requires user name as its argument", &code)) {
        return code;
    }
    request.name = argument(call, 0);
    request.options = &options;
    options.no_password = pflag_bool(call->flags, "no-password");
    char *colon = strchr(request.name, ':');
    if (options.no_password) {
        colon = NULL;
    } else if (given[0] != 0) {
        request.password = arena_strndup(&ctl->arena, given, strlen(given));
    } else if (colon == NULL) {
        code = new_password(call, request.name, &request.password);
    } else {
        *colon = 0;
        request.password = colon + 1;
        code = request.name[0] == 0 ? ctl__fail(ctl, CTL_BAD_ARGS, "empty user name is not allowed")
                                    : CTL_OK;
    }
    return code != CTL_OK
               ? code
               : CHANGE(call, METHOD_USER_ADD, &request, "User %s created", request.name);
}

int ctl__user_delete_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserDeleteRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_delete_request__init(&request);
    if (!has_args(call, 1, "user delete command requires user name as its argument", &code)) {
        return code;
    }
    request.name = argument(call, 0);
    return CHANGE(call, METHOD_USER_DELETE, &request, "User %s deleted", request.name);
}

int ctl__user_passwd_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserChangePasswordRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_change_password_request__init(&request);
    if (!has_args(call, 1, "user passwd command requires user name as its argument", &code)) {
        return code;
    }
    request.name = argument(call, 0);
    code = new_password(call, request.name, &request.password);
    return code != CTL_OK ? code : CHANGE(call, METHOD_USER_PASSWORD, &request, "Password updated");
}

int ctl__user_grant_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserGrantRoleRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_grant_role_request__init(&request);
    if (!has_args(call, 2, "user grant command requires user name and role name as its argument",
                  &code)) {
        return code;
    }
    request.user = argument(call, 0);
    request.role = argument(call, 1);
    return CHANGE(call, METHOD_USER_GRANT, &request, "Role %s is granted to user %s", request.role,
                  request.user);
}

int ctl__user_revoke_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserRevokeRoleRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_revoke_role_request__init(&request);
    if (!has_args(call, 2, "user revoke-role requires user name and role name as its argument",
                  &code)) {
        return code;
    }
    request.name = argument(call, 0);
    request.role = argument(call, 1);
    return CHANGE(call, METHOD_USER_REVOKE, &request, "Role %s is revoked from user %s",
                  request.role, request.name);
}

/* ---- roles ------------------------------------------------------------------------------------ */

int ctl__role_add_run(const struct command_call *call)
{
    Etcdserverpb__AuthRoleAddRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_role_add_request__init(&request);
    if (!has_args(call, 1, "role add command requires role name as its argument", &code)) {
        return code;
    }
    request.name = argument(call, 0);
    return CHANGE(call, METHOD_ROLE_ADD, &request, "Role %s created", request.name);
}

int ctl__role_delete_run(const struct command_call *call)
{
    Etcdserverpb__AuthRoleDeleteRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_role_delete_request__init(&request);
    if (!has_args(call, 1, "role delete command requires role name as its argument", &code)) {
        return code;
    }
    request.role = argument(call, 0);
    return CHANGE(call, METHOD_ROLE_DELETE, &request, "Role %s deleted", request.role);
}

static ProtobufCBinaryData bytes_of(struct slice slice)
{
    return (ProtobufCBinaryData){.data = (uint8_t *)(uintptr_t)slice.data, .len = slice.len};
}

/* The keys that the arguments from `at` on, --prefix and --from-key name. */
static int key_arguments(const struct command_call *call, size_t at, struct slice *key,
                         struct slice *range_end)
{
    struct ctl *ctl = ctl_of(call);
    bool is_prefix = pflag_bool(call->flags, "prefix");
    bool is_from = pflag_bool(call->flags, "from-key");
    bool has_end = pflag_narg(call->flags) > at + 1;
    if (is_prefix && is_from) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "--from-key and --prefix flags are mutually exclusive");
    }
    if (has_end && (is_prefix || is_from)) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "unexpected endkey argument with --%s flag",
                         is_prefix ? "prefix" : "from-key");
    }
    if (pflag_narg(call->flags) > at + 2) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "too many arguments: one key, or a key and the end of a "
                         "range");
    }
    *key = slice_str(argument(call, at));
    *range_end = has_end ? slice_str(argument(call, at + 1)) : SLICE_EMPTY;
    bool is_whole = is_prefix && key->len == 0;
    if (key->len == 0) {
        *key = slice_of("", 1); /* permissions have no empty key; none is smaller than this one */
    }
    if (is_from || is_whole) {
        *range_end = slice_of("", 1);
    } else if (is_prefix) {
        *range_end = client_prefix_end(&ctl->arena, *key);
    }
    return CTL_OK;
}

int ctl__role_grant_run(const struct command_call *call)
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
                         "invalid permission type: %s (there are read, write and readwrite)",
                         pflag_arg(call->flags, 1));
    }
    int code = key_arguments(call, 2, &key, &range_end);
    if (code != CTL_OK) {
        return code;
    }
    request.name = argument(call, 0);
    request.perm = &permission;
    permission.permtype = (Authpb__Permission__Type)type;
    permission.key = bytes_of(key);
    permission.range_end = bytes_of(range_end);
    return CHANGE(call, METHOD_ROLE_GRANT, &request, "Role %s updated", request.name);
}

int ctl__role_revoke_run(const struct command_call *call)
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
    int code = key_arguments(call, 1, &key, &end);
    if (code != CTL_OK) {
        return code;
    }
    request.role = argument(call, 0);
    request.key = bytes_of(key);
    request.range_end = bytes_of(end);
    int key_len = (int)key.len;
    const char *text = (const char *)key.data;
    const char *said =
        end.len == 0 ? arena_printf(&ctl->arena, "Permission of key %.*s is revoked from role %s",
                                    key_len, text, request.role)
        : slice_eq(end, slice_of("", 1))
            ? arena_printf(&ctl->arena,
                           "Permission of range [%.*s, <open ended> is revoked from role %s",
                           key_len, text, request.role)
            : arena_printf(&ctl->arena, "Permission of range [%.*s, %.*s) is revoked from role %s",
                           key_len, text, (int)end.len, (const char *)end.data, request.role);
    return CHANGE(call, METHOD_ROLE_REVOKE, &request, "%s", said);
}

/* ---- showing one ------------------------------------------------------------------------------ */

static void print_key(struct ctl *ctl, const Authpb__Permission *permission)
{
    struct slice key = slice_of(permission->key.data, permission->key.len);
    struct slice end = slice_of(permission->range_end.data, permission->range_end.len);
    if (end.len == 0) {
        buf_append_byte(&ctl->out, '\t');
        buf_append_slice(&ctl->out, key);
        buf_append_byte(&ctl->out, '\n');
        return;
    }
    buf_append_str(&ctl->out, "\t[");
    buf_append_slice(&ctl->out, key);
    buf_append_str(&ctl->out, ", ");
    if (slice_eq(end, slice_of("", 1))) {
        buf_append_str(&ctl->out, "<open ended>");
    } else {
        buf_append_slice(&ctl->out, end);
        buf_append_byte(&ctl->out, ')');
        if (slice_eq(client_prefix_end(&ctl->arena, key), end)) {
            buf_append_str(&ctl->out, " (prefix ");
            buf_append_slice(&ctl->out, key);
            buf_append_byte(&ctl->out, ')');
        }
    }
    buf_append_byte(&ctl->out, '\n');
}

static void print_role(struct ctl *ctl, const char *name,
                       const Etcdserverpb__AuthRoleGetResponse *role)
{
    static const struct {
        const char *title;
        Authpb__Permission__Type type;
    } rights[] = {{"KV Read:", AUTHPB__PERMISSION__TYPE__READ},
                  {"KV Write:", AUTHPB__PERMISSION__TYPE__WRITE}};
    buf_printf(&ctl->out, "Role %s\n", name);
    for (size_t i = 0; i < ARRAY_LEN(rights); i++) {
        buf_printf(&ctl->out, "%s\n", rights[i].title);
        if (strcmp(name, "root") == 0 && role->n_perm == 0) {
            buf_append_str(&ctl->out, "\t[, <open ended>\n"); /* it needs no permission */
        }
        for (size_t k = 0; k < role->n_perm; k++) {
            if (role->perm[k]->permtype == rights[i].type ||
                role->perm[k]->permtype == AUTHPB__PERMISSION__TYPE__READWRITE) {
                print_key(ctl, role->perm[k]);
            }
        }
    }
}

static void fields_of_role(struct printer *p, const Etcdserverpb__AuthRoleGetResponse *role)
{
    static const char *const types[] = {"READ", "WRITE", "READWRITE"};
    print__fields_header(p, role->header);
    for (size_t i = 0; i < role->n_perm; i++) {
        const Authpb__Permission *one = role->perm[i];
        unsigned type = (unsigned)one->permtype;
        buf_printf(p->out,
                   "\"PermType\" :  %s\n\"Key\" : ", type < ARRAY_LEN(types) ? types[type] : "?");
        go_quote(slice_of(one->key.data, one->key.len), p->out);
        buf_append_str(p->out, "\n\"RangeEnd\" : ");
        go_quote(slice_of(one->range_end.data, one->range_end.len), p->out);
        buf_append_byte(p->out, '\n');
    }
}

static int get_role(struct ctl *ctl, char *name, struct ctl_rpc *out)
{
    Etcdserverpb__AuthRoleGetRequest request;
    etcdserverpb__auth_role_get_request__init(&request);
    request.role = name;
    *out = (struct ctl_rpc){.method = METHOD_ROLE_GET, .request = &request};
    int code = ctl__request(ctl, out);
    out->request = NULL;
    return code;
}

int ctl__role_get_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct ctl_rpc rpc;
    int code = CTL_OK;
    if (!has_args(call, 1, "role get command requires role name as its argument", &code)) {
        return code;
    }
    code = ctl__open(ctl, call);
    code = code == CTL_OK ? get_role(ctl, argument(call, 0), &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    if (ctl->printer.format == PRINT_SIMPLE) {
        print_role(ctl, argument(call, 0), rpc.reply);
        return CTL_OK;
    }
    if (ctl->printer.format == PRINT_FIELDS) {
        fields_of_role(&ctl->printer, rpc.reply);
        return CTL_OK;
    }
    return ctl__shown(ctl, show_header(&ctl->printer, rpc.reply));
}

/* Fetches the permissions of each role of a user. CTL_OK, or the code of a printed error. */
static int get_roles(struct ctl *ctl, const Etcdserverpb__AuthUserGetResponse *user,
                     const Etcdserverpb__AuthRoleGetResponse ***out)
{
    const Etcdserverpb__AuthRoleGetResponse **roles =
        arena_alloc(&ctl->arena, (user->n_roles + 1) * sizeof(*roles));
    for (size_t i = 0; i < user->n_roles; i++) {
        struct ctl_rpc rpc;
        int code = get_role(ctl, user->roles[i], &rpc);
        if (code != CTL_OK) {
            return code;
        }
        roles[i] = rpc.reply;
    }
    *out = roles;
    return CTL_OK;
}

/* The answer of `user get` with one field more:
 * "permissions":[{"role":"r","perm":[{"permType":1,"key":"...","range_end":"..."}]}] */
static void json_of_user(struct printer *p, const Etcdserverpb__AuthUserGetResponse *user,
                         const Etcdserverpb__AuthRoleGetResponse *const *roles)
{
    print__json(p, user);
    p->out->len--; /* its closing bracket */
    bool is_empty = p->out->data[p->out->len - 1] == '{';
    buf_append_str(p->out, is_empty ? "\"permissions\":[" : ",\"permissions\":[");
    for (size_t i = 0; i < user->n_roles; i++) {
        buf_append_str(p->out, i == 0 ? "{\"role\":" : ",{\"role\":");
        json_append_string(p->out, slice_str(user->roles[i]));
        buf_append_str(p->out, ",\"perm\":[");
        for (size_t k = 0; k < roles[i]->n_perm; k++) {
            buf_append_str(p->out, k == 0 ? "" : ",");
            print__json(p, roles[i]->perm[k]);
        }
        buf_append_str(p->out, "]}");
    }
    buf_append_str(p->out, "]}\n");
}

/* user get --detail: prints the permissions of the roles as well. */
static int show_details(struct ctl *ctl, const char *name,
                        const Etcdserverpb__AuthUserGetResponse *user)
{
    struct printer *p = &ctl->printer;
    const Etcdserverpb__AuthRoleGetResponse **roles = NULL;
    int code = get_roles(ctl, user, &roles);
    if (code != CTL_OK || p->format == PRINT_JSON) {
        if (code == CTL_OK) {
            json_of_user(p, user, roles);
        }
        return code;
    }
    buf_printf(p->out, "User: %s\n", name);
    for (size_t i = 0; i < user->n_roles; i++) {
        buf_append_byte(p->out, '\n');
        if (p->format == PRINT_FIELDS) {
            fields_of_role(p, roles[i]);
        } else {
            print_role(ctl, user->roles[i], roles[i]);
        }
    }
    return CTL_OK;
}

static void print_user(struct ctl *ctl, const char *name,
                       const Etcdserverpb__AuthUserGetResponse *user)
{
    buf_printf(&ctl->out, "User: %s\nRoles:", name);
    for (size_t i = 0; i < user->n_roles; i++) {
        buf_printf(&ctl->out, " %s", user->roles[i]);
    }
    buf_append_byte(&ctl->out, '\n');
}

int ctl__user_get_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthUserGetRequest request;
    struct ctl_rpc rpc = {.method = METHOD_USER_GET, .request = &request};
    int code = CTL_OK;
    etcdserverpb__auth_user_get_request__init(&request);
    if (!has_args(call, 1, "user get command requires user name as its argument", &code)) {
        return code;
    }
    request.name = argument(call, 0);
    code = ctl__open(ctl, call);
    code = code == CTL_OK ? ctl__request(ctl, &rpc) : code;
    if (code != CTL_OK) {
        return code;
    }
    enum print_format format = ctl->printer.format;
    if (pflag_bool(call->flags, "detail") && format != PRINT_PROTOBUF && format != PRINT_TABLE) {
        return show_details(ctl, request.name, rpc.reply);
    }
    if (format == PRINT_SIMPLE) {
        print_user(ctl, request.name, rpc.reply);
        return CTL_OK;
    }
    return ctl__shown(ctl, format == PRINT_FIELDS ? ERR_UNSUPPORTED
                                                  : show_header(&ctl->printer, rpc.reply));
}
