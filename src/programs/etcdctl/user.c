/* The command `etcdctl user`. */
#include "base/text/json_writer.h"
#include "base/text/password_line.h"
#include "programs/common/input/goscan.h"
#include "programs/etcdctl/commands.h"

#include "programs/common/output/print_priv.h"
#include "programs/etcdctl/auth_shared.h"

#include "auth.pb-c.h"

static const struct pflag_spec user_add_flags[] = {
    {"interactive", 0, PFLAG_BOOL, "true",
     "prompt for the password; if false, read it from standard input", NULL},
    {"new-user-password", 0, PFLAG_STRING, "", "the password of the new user", NULL},
    {"no-password", 0, PFLAG_BOOL, "false",
     "create a user without a password, who authenticates by client certificate", NULL},
};

static const struct pflag_spec user_get_flags[] = {
    {"detail", 0, PFLAG_BOOL, "false", "also print the permissions of the roles", NULL},
};

static const struct pflag_spec user_passwd_flags[] = {
    {"interactive", 0, PFLAG_BOOL, "true",
     "prompt for the password; if false, read it from standard input", NULL},
};

static void print_users_simple(const void *reply, struct buf *out)
{
    const Etcdserverpb__AuthUserListResponse *list = reply;
    auth__print_names(list->users, list->n_users, out);
}

static int user_list_run(const struct command_call *call)
{
    static const struct auth_query query = {
        .method = METHOD_USER_LIST,
        .extra_args_error = "user list command requires no arguments",
        .simple = print_users_simple,
        .title = "User",
    };
    return auth__query(call, &query);
}

#define PASSWORD_LINE_MAX 4096

static int prompt_password(struct ctl *ctl, const char *prompt, char **out)
{
    struct buf password = {0};
    struct errbuf why = {{0}};
    buf_append_str(&ctl->out, prompt);
    ctl__flush(ctl);
    enum err err = ctl->terminal->read_password == NULL
                       ? errf(&why, ERR_IO,
                              "cannot prompt for the password without a terminal: use "
                              "--interactive=false to read it from standard input")
                       : ctl->terminal->read_password(ctl->terminal->ctx, &password, &why);
    buf_append_byte(&ctl->out, '\n');
    *out = arena_strndup(&ctl->arena, buf_cstr(&password), password.len);
    buf_fini(&password);
    return err == ERR_OK ? CTL_OK
                         : ctl__fail(ctl, CTL_BAD_ARGS, "failed to ask password: %s.", why.text);
}

/* Reads the first line of standard input. Spaces are part of the password, whereas upstream etcdctl ends it at the
 * first space. */
static int read_password_from_stdin(struct ctl *ctl, char **out)
{
    struct buf line = {0};
    struct errbuf why = {{0}};
    if (ctl__read_line(ctl, PASSWORD_LINE_MAX, &line) == ERR_TOO_LARGE) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "the password is too long");
    }
    /* Add the input that was read beyond the line, or a last line without a newline. */
    buf_append_slice(&line, buf_slice(&ctl->in));
    /* Warn of a UTF-8 byte order mark, which password_line() removes. */
    if (text_mark_of(buf_slice(&line)) == TEXT_MARK_UTF8) {
        buf_append_str(&ctl->err, PASSWORD_MARK_DROPPED);
    }
    if (password_line(&line, &why) != ERR_OK) {
        buf_fini(&line);
        return ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
    }
    const char *text = buf_cstr(&line);
    size_t len = strcspn(text, "\r\n");
    *out = arena_strndup(&ctl->arena, text, len);
    if (goscan_trim(slice_str(text + len)).len > 0) {
        buf_append_str(&ctl->err,
                       "Warning: ignoring the input after the first line, which is the password\n");
    }
    buf_fini(&line);
    return CTL_OK;
}

/* Prompts for the password twice or, with --interactive=false, reads it from standard input. */
static int obtain_new_password(const struct command_call *call, const char *user, char **out)
{
    struct ctl *ctl = ctl_of(call);
    char *confirmation = NULL;
    if (!pflag_bool(call->flags, "interactive")) {
        return read_password_from_stdin(ctl, out);
    }
    int code = prompt_password(ctl, arena_printf(&ctl->arena, "Password of %s: ", user), out);
    if (code == CTL_OK && (*out)[0] == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "empty password");
    }
    if (code == CTL_OK) {
        code = prompt_password(
            ctl, arena_printf(&ctl->arena, "Type password of %s again for confirmation: ", user),
            &confirmation);
    }
    if (code == CTL_OK && confirmation[0] == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "the password was not entered a second time; to read it once from "
                         "standard input, use --interactive=false");
    }
    return code == CTL_OK && strcmp(*out, confirmation) != 0
               ? ctl__fail(ctl, CTL_BAD_ARGS, "given passwords are different")
               : code;
}

static int user_add_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthUserAddRequest request;
    Authpb__UserAddOptions options;
    const char *given = pflag_str(call->flags, "new-user-password");
    int code = CTL_OK;
    etcdserverpb__auth_user_add_request__init(&request);
    authpb__user_add_options__init(&options);
    if (!auth__require_args(call, 1, "user add command requires user name as its argument",
                            &code)) {
        return code;
    }
    request.name = auth__argument(call, 0);
    request.options = &options;
    options.no_password = pflag_bool(call->flags, "no-password");
    /* The password comes from the first of: --new-user-password, the argument `user:password`, a prompt or standard
     * input. */
    char *colon = strchr(request.name, ':');
    if (options.no_password) {
        buf_append_str(&ctl->err, given[0] == 0
                                      ? ""
                                      : "Warning: --no-password overrides --new-user-password\n");
    } else if (given[0] != 0) {
        request.password = arena_strndup(&ctl->arena, given, strlen(given));
    } else if (colon == NULL) {
        code = obtain_new_password(call, request.name, &request.password);
    } else {
        *colon = 0;
        request.password = colon + 1;
        code = request.name[0] == 0 ? ctl__fail(ctl, CTL_BAD_ARGS, "empty user name is not allowed")
                                    : CTL_OK;
    }
    if (code == CTL_OK && !options.no_password && request.password[0] == 0) {
        return ctl__fail(ctl, CTL_BAD_ARGS,
                         "the password is empty, so anybody could log in; for a user who "
                         "authenticates by certificate, use --no-password");
    }
    /* A byte order mark in an argument is kept, with a warning. --password keeps it too, so "$(cat file)" works for
     * both. */
    if (code == CTL_OK && text_mark_of(slice_str(request.password)) == TEXT_MARK_UTF8) {
        buf_append_str(&ctl->err, "Warning: the password begins with an invisible byte order mark, "
                                  "which is stored as part of it\n");
    }
    return code != CTL_OK
               ? code
               : AUTH_CHANGE(call, METHOD_USER_ADD, &request, "User %s created", request.name);
}

static int user_delete_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserDeleteRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_delete_request__init(&request);
    if (!auth__require_args(call, 1, "user delete command requires user name as its argument",
                            &code)) {
        return code;
    }
    request.name = auth__argument(call, 0);
    return AUTH_CHANGE(call, METHOD_USER_DELETE, &request, "User %s deleted", request.name);
}

static int user_passwd_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserChangePasswordRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_change_password_request__init(&request);
    if (!auth__require_args(call, 1, "user passwd command requires user name as its argument",
                            &code)) {
        return code;
    }
    request.name = auth__argument(call, 0);
    code = obtain_new_password(call, request.name, &request.password);
    if (code == CTL_OK && request.password[0] == 0) {
        return ctl__fail(ctl_of(call), CTL_BAD_ARGS,
                         "the password is empty, so anybody could log in");
    }
    return code != CTL_OK ? code
                          : AUTH_CHANGE(call, METHOD_USER_PASSWORD, &request, "Password updated");
}

static int user_grant_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserGrantRoleRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_grant_role_request__init(&request);
    if (!auth__require_args(call, 2,
                            "user grant command requires user name and role name as its argument",
                            &code)) {
        return code;
    }
    request.user = auth__argument(call, 0);
    request.role = auth__argument(call, 1);
    return AUTH_CHANGE(call, METHOD_USER_GRANT, &request, "Role %s is granted to user %s",
                       request.role, request.user);
}

static int user_revoke_run(const struct command_call *call)
{
    Etcdserverpb__AuthUserRevokeRoleRequest request;
    int code = CTL_OK;
    etcdserverpb__auth_user_revoke_role_request__init(&request);
    if (!auth__require_args(
            call, 2, "user revoke-role requires user name and role name as its argument", &code)) {
        return code;
    }
    request.name = auth__argument(call, 0);
    request.role = auth__argument(call, 1);
    return AUTH_CHANGE(call, METHOD_USER_REVOKE, &request, "Role %s is revoked from user %s",
                       request.role, request.name);
}

/* Fetches the permissions of each role of a user. Returns CTL_OK, or an exit code after printing the error. */
static int fetch_role_permissions(struct ctl *ctl, const Etcdserverpb__AuthUserGetResponse *user,
                                  const Etcdserverpb__AuthRoleGetResponse ***out)
{
    const Etcdserverpb__AuthRoleGetResponse **roles =
        arena_alloc(&ctl->arena, (user->n_roles + 1) * sizeof(*roles));
    for (size_t i = 0; i < user->n_roles; i++) {
        struct ctl_rpc rpc;
        int code = auth__get_role(ctl, user->roles[i], &rpc);
        if (code != CTL_OK) {
            return code;
        }
        roles[i] = rpc.reply;
    }
    *out = roles;
    return CTL_OK;
}

/* Prints the response of `user get` with one more field:
 * "permissions":[{"role":"r","perm":[{"permType":1,"key":"...","range_end":"..."}]}] */
static void print_user_details_json(struct printer *p,
                                    const Etcdserverpb__AuthUserGetResponse *user,
                                    const Etcdserverpb__AuthRoleGetResponse *const *roles)
{
    print__json(p, user, p->out);
    struct json_writer json = json_reopen_object(p->out, JSON_ESCAPE_GO);
    json_open_array(&json, "permissions");
    for (size_t i = 0; i < user->n_roles; i++) {
        json_open_object(&json, nullptr);
        json_put_str(&json, "role", user->roles[i]);
        json_open_array(&json, "perm");
        for (size_t k = 0; k < roles[i]->n_perm; k++) {
            print__json(p, roles[i]->perm[k], json_slot(&json, nullptr));
        }
        json_close(&json);
        json_close(&json);
    }
    json_close(&json);
    json_end_line(&json);
}

/* user get --detail: prints the permissions of the roles as well. */
static int show_details(struct ctl *ctl, const char *name,
                        const Etcdserverpb__AuthUserGetResponse *user)
{
    struct printer *p = &ctl->printer;
    const Etcdserverpb__AuthRoleGetResponse **roles = NULL;
    int code = fetch_role_permissions(ctl, user, &roles);
    if (code != CTL_OK || p->format == PRINT_JSON) {
        if (code == CTL_OK) {
            print_user_details_json(p, user, roles);
        }
        return code;
    }
    buf_printf(p->out, "User: %s\n", name);
    for (size_t i = 0; i < user->n_roles; i++) {
        buf_append_byte(p->out, '\n');
        if (p->format == PRINT_FIELDS) {
            auth__print_role_fields(p, roles[i]);
        } else {
            auth__print_role(ctl, user->roles[i], roles[i]);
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

static int user_get_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    Etcdserverpb__AuthUserGetRequest request;
    struct ctl_rpc rpc = {.method = METHOD_USER_GET, .request = &request};
    int code = CTL_OK;
    etcdserverpb__auth_user_get_request__init(&request);
    if (!auth__require_args(call, 1, "user get command requires user name as its argument",
                            &code)) {
        return code;
    }
    request.name = auth__argument(call, 0);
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
                                                  : auth__show_header(&ctl->printer, rpc.reply));
}

static const struct command user_commands[] = {
    {.name = "add",
     .use = "add <user name or user:password> [options]",
     .summary = "Adds a user",
     .example = "etcdctl user add alice\n"
                "echo \"her password\" | etcdctl user add alice --interactive=false",
     FLAGS(user_add_flags),
     .run = user_add_run},
    {.name = "delete",
     .use = "delete <user name>",
     .summary = "Deletes a user",
     .example = "etcdctl user delete alice",
     .run = user_delete_run},
    {.name = "get",
     .use = "get <user name> [options]",
     .summary = "Prints the roles of a user",
     .example = "etcdctl user get alice --detail",
     FLAGS(user_get_flags),
     .run = user_get_run},
    {.name = "grant-role",
     .use = "grant-role <user name> <role name>",
     .summary = "Grants a role to a user",
     .example = "etcdctl user grant-role alice reader",
     .run = user_grant_run},
    {.name = "list",
     .use = "list",
     .summary = "Lists the users",
     .example = "etcdctl user list",
     .run = user_list_run},
    {.name = "passwd",
     .use = "passwd <user name> [options]",
     .summary = "Changes the password of a user",
     .example = "etcdctl user passwd alice",
     FLAGS(user_passwd_flags),
     .run = user_passwd_run},
    {.name = "revoke-role",
     .use = "revoke-role <user name> <role name>",
     .summary = "Revokes a role from a user",
     .example = "etcdctl user revoke-role alice reader",
     .run = user_revoke_run},
};

const struct command ctl__user_command = {
    .name = "user",
    .group = GROUP_AUTH,
    .use = "user <subcommand>",
    .summary = "Manages users",
    CHILDREN(user_commands),
};
