/* The v2 commands auth, user and role. */
#include "programs/etcdctl_v2/ctl2_priv.h"

#include "base/text/json_writer.h"

/* ---- requests -------------------------------------------------------------------------------- */

/* Sends a request to /v2/auth, and frees `body`. Unless `out` is NULL, it receives the JSON response. Returns
 * CTL2_OK, or an exit code after printing the error. */
static int auth_request(struct ctl2 *ctl, const struct urfave_call *call, const char *method,
                        const char *path, struct buf *body, const struct json **out)
{
    struct client2_request request = {.method = method, .path = path, .query = ""};
    struct client2_response response;
    struct json *json = NULL;
    struct errbuf why;
    if (body != NULL) {
        request.content_type = "application/json";
        request.body = slice_of(arena_dup(&ctl->arena, body->data, body->len), body->len);
        buf_fini(body);
    }
    ctl2__request(ctl, call, &request, &response);
    if (response.err != ERR_OK) {
        return ctl2__fail_plain(ctl, "%s", response.why);
    }
    bool is_error = response.status != 200 && response.status != 201;
    if ((out != NULL || is_error) && ctl2__read_json(ctl, &response, &json, &why) != ERR_OK) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    if (is_error) {
        struct slice message = json_string_or(json_get(json, "message"), SLICE(""));
        return ctl2__fail_plain(ctl, "%s", (const char *)message.data);
    }
    if (out != NULL) {
        *out = json;
    }
    return CTL2_OK;
}

static int open_client(struct ctl2 *ctl, const struct urfave_call *call)
{
    int code = ctl2__open(ctl, call, true);
    if (code == CTL2_OK && urfave_global_bool(call, "debug")) {
        ctl2__show_endpoints(ctl); /* a second time, as upstream does */
    }
    return code;
}

/* Opens the client for a command that takes exactly one name. Otherwise it prints `usage_error`. */
static int open_with_name(struct ctl2 *ctl, const struct urfave_call *call, const char *usage_error)
{
    return urfave_narg(call) == 1 ? open_client(ctl, call)
                                  : ctl2__fail_plain(ctl, "%s", usage_error);
}

#define NO_USER "Please provide a username"
#define NO_ROLE "Please provide a role name"

/* Adds "name":["a","b"]; an item may hold several names separated by commas. */
static void add_list(struct json_writer *json, const char *name, const char *const *items,
                     size_t count)
{
    json_open_array(json, name);
    for (size_t i = 0; i < count; i++) {
        struct slice rest = slice_str(items[i]);
        do {
            struct slice item;
            rest = slice_split(rest, ',', &item);
            json_put_text(json, nullptr, ctl2__trim(item));
        } while (rest.data != NULL);
    }
    json_close(json);
}

/* ---- auth ------------------------------------------------------------------------------------ */

static int switch_auth(const struct urfave_call *call, const char *method, const char *state)
{
    struct ctl2 *ctl = ctl2_of(call);
    if (urfave_narg(call) != 0) {
        return ctl2__fail_plain(ctl, "No arguments accepted");
    }
    int code = open_client(ctl, call);
    code = code == CTL2_OK ? auth_request(ctl, call, method, "/v2/auth/enable", NULL, NULL) : code;
    if (code == CTL2_OK) {
        buf_printf(&ctl->out, "Authentication %s\n", state);
    }
    return code;
}

int ctl2__auth_enable_run(const struct urfave_call *call)
{
    return switch_auth(call, "PUT", "Enabled");
}

int ctl2__auth_disable_run(const struct urfave_call *call)
{
    return switch_auth(call, "DELETE", "Disabled");
}

/* ---- lists ----------------------------------------------------------------------------------- */

/* Prints the names of /v2/auth/users or /v2/auth/roles. */
static int print_names(const struct urfave_call *call, const char *path, const char *list_name,
                       const char *name)
{
    struct ctl2 *ctl = ctl2_of(call);
    const struct json *json = NULL;
    if (urfave_narg(call) != 0) {
        return ctl2__fail_plain(ctl, "No arguments accepted");
    }
    int code = open_client(ctl, call);
    code = code == CTL2_OK ? auth_request(ctl, call, "GET", path, NULL, &json) : code;
    const struct json *items = json_get(json, list_name);
    if (code != CTL2_OK || items == NULL || items->kind != JSON_ARRAY) {
        return code;
    }
    for (const struct json *item = items->children.first; item != NULL; item = item->next) {
        buf_append_slice(&ctl->out, json_string_or(json_get(item, name), SLICE_EMPTY));
        buf_append_byte(&ctl->out, '\n');
    }
    return CTL2_OK;
}

int ctl2__user_list_run(const struct urfave_call *call)
{
    return print_names(call, "/v2/auth/users", "users", "user");
}

int ctl2__role_list_run(const struct urfave_call *call)
{
    return print_names(call, "/v2/auth/roles", "roles", "role");
}

/* ---- users ----------------------------------------------------------------------------------- */

static const char *user_path(struct ctl2 *ctl, const char *name)
{
    return ctl2__path(ctl, "/v2/auth/users", name);
}

static struct json_writer begin_user(struct buf *out, const char *name, const char *password)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_str(&json, "user", name);
    json_opt_text(&json, "password", slice_str(password));
    json_put_null(&json, "roles");
    return json;
}

int ctl2__user_add_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct buf body = {0};
    const char *password = "";
    int code = open_with_name(ctl, call, NO_USER);
    if (code != CTL2_OK) {
        return code;
    }
    const char *name = urfave_arg(call, 0);
    const char *colon = strchr(name, ':');
    if (colon != NULL) {
        password = colon + 1;
        name = arena_strndup(&ctl->arena, name, (size_t)(colon - name));
    } else {
        code = ctl2__prompt_password(ctl, "New password: ", &password);
    }
    if (code == CTL2_OK) {
        struct json_writer user = begin_user(&body, name, password);
        json_end(&user);
        code = auth_request(ctl, call, "PUT", user_path(ctl, name), &body, NULL);
    }
    if (code == CTL2_OK) {
        buf_printf(&ctl->out, "User %s created\n", name);
    }
    return code;
}

int ctl2__user_remove_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    int code = open_with_name(ctl, call, NO_USER);
    if (code == CTL2_OK) {
        code = auth_request(ctl, call, "DELETE", user_path(ctl, urfave_arg(call, 0)), NULL, NULL);
    }
    if (code == CTL2_OK) {
        buf_printf(&ctl->out, "User %s removed\n", urfave_arg(call, 0));
    }
    return code;
}

int ctl2__user_passwd_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct buf body = {0};
    const char *password = "";
    const struct json *json = NULL;
    int code = open_with_name(ctl, call, NO_USER);
    code = code == CTL2_OK ? ctl2__prompt_password(ctl, "New password: ", &password) : code;
    if (code == CTL2_OK) {
        struct json_writer user = begin_user(&body, urfave_arg(call, 0), password);
        json_end(&user);
        code = auth_request(ctl, call, "PUT", user_path(ctl, urfave_arg(call, 0)), &body, &json);
    }
    if (code == CTL2_OK) {
        buf_append_str(&ctl->out, "Password updated\n");
    }
    return code;
}

static int change_roles(const struct urfave_call *call, const char *change)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct buf body = {0};
    size_t count = 0;
    const struct json *json = NULL;
    const char *const *roles = urfave_strs(call, "roles", &count);
    if (count == 0) {
        return ctl2__fail_plain(ctl, "No roles specified; please use `--roles`");
    }
    int code = open_with_name(ctl, call, NO_USER);
    if (code == CTL2_OK) {
        struct json_writer user = begin_user(&body, urfave_arg(call, 0), "");
        add_list(&user, change, roles, count);
        json_end(&user);
        code = auth_request(ctl, call, "PUT", user_path(ctl, urfave_arg(call, 0)), &body, &json);
    }
    if (code == CTL2_OK) {
        buf_printf(&ctl->out, "User %s updated\n", urfave_arg(call, 0));
    }
    return code;
}

int ctl2__user_grant_run(const struct urfave_call *call)
{
    return change_roles(call, "grant");
}

int ctl2__user_revoke_run(const struct urfave_call *call)
{
    return change_roles(call, "revoke");
}

int ctl2__user_get_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    const struct json *json = NULL;
    int code = open_with_name(ctl, call, NO_USER);
    if (code == CTL2_OK) {
        code = auth_request(ctl, call, "GET", user_path(ctl, urfave_arg(call, 0)), NULL, &json);
    }
    if (code != CTL2_OK) {
        return code;
    }
    const struct json *roles = json_get(json, "roles");
    const struct json *role =
        roles != NULL && roles->kind == JSON_ARRAY ? roles->children.first : NULL;
    buf_append_str(&ctl->out, "User: ");
    buf_append_slice(&ctl->out, json_string_or(json_get(json, "user"), SLICE_EMPTY));
    buf_append_str(&ctl->out, "\nRoles: ");
    /* Compatibility: servers since 2.3 send role objects. Upstream etcdctl first decodes each as an empty name,
     * so its output has one extra space per role. */
    for (const struct json *one = role; one != NULL; one = one->next) {
        buf_append_str(&ctl->out, one->kind == JSON_OBJECT ? " " : "");
    }
    for (size_t i = 0; role != NULL; role = role->next, i++) {
        struct slice name = json_string_or(json_get(role, "role"), SLICE_EMPTY);
        buf_append_str(&ctl->out, i > 0 ? " " : "");
        buf_append_slice(&ctl->out, json_string_or(role, name));
    }
    buf_append_byte(&ctl->out, '\n');
    return CTL2_OK;
}

/* ---- roles ----------------------------------------------------------------------------------- */

static const char *role_path(struct ctl2 *ctl, const char *name)
{
    return ctl2__path(ctl, "/v2/auth/roles", name);
}

/* `read` and `write` may be NULL. */
static void add_paths(struct json_writer *json, const char *name, const char *read,
                      const char *write)
{
    json_open_object(json, name);
    json_open_object(json, "kv");
    for (size_t i = 0; i < 2; i++) {
        const char *print_names = i == 0 ? "read" : "write";
        const char *path = i == 0 ? read : write;
        if (path != NULL) {
            json_put_strs(json, print_names, &path, 1);
        } else {
            json_put_null(json, print_names);
        }
    }
    json_close(json);
    json_close(json);
}

static struct json_writer begin_role(struct buf *out, const char *name)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_str(&json, "role", name);
    add_paths(&json, "permissions", NULL, NULL);
    return json;
}

int ctl2__role_add_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct buf body = {0};
    struct client2_response response;
    int code = open_with_name(ctl, call, NO_ROLE);
    if (code != CTL2_OK) {
        return code;
    }
    const char *name = urfave_arg(call, 0);
    const struct client2_request current = {
        .method = "GET", .path = role_path(ctl, name), .query = ""};
    ctl2__request(ctl, call, &current, &response);
    if (response.err == ERR_OK && response.status == 200) {
        return ctl2__fail_plain(ctl, "Role %s already exists", name);
    }
    struct json_writer role = begin_role(&body, name);
    json_end(&role);
    code = auth_request(ctl, call, "PUT", role_path(ctl, name), &body, NULL);
    if (code == CTL2_OK) {
        buf_printf(&ctl->out, "Role %s created\n", name);
    }
    return code;
}

int ctl2__role_remove_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    int code = open_with_name(ctl, call, NO_ROLE);
    if (code == CTL2_OK) {
        code = auth_request(ctl, call, "DELETE", role_path(ctl, urfave_arg(call, 0)), NULL, NULL);
    }
    if (code == CTL2_OK) {
        buf_printf(&ctl->out, "Role %s removed\n", urfave_arg(call, 0));
    }
    return code;
}

/* The paths that a role may "read" or "write"; NULL: none. */
static const struct json *paths_of(const struct json *role, const char *permission)
{
    const struct json *paths = json_get(json_get(json_get(role, "permissions"), "kv"), permission);
    return paths != NULL && paths->kind == JSON_ARRAY ? paths->children.first : NULL;
}

static void print_paths(struct ctl2 *ctl, const char *title, const struct json *path)
{
    buf_printf(&ctl->out, "%s:\n", title);
    for (; path != NULL; path = path->next) {
        buf_append_byte(&ctl->out, '\t');
        buf_append_slice(&ctl->out, json_string_or(path, SLICE_EMPTY));
        buf_append_byte(&ctl->out, '\n');
    }
}

int ctl2__role_get_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    const struct json *json = NULL;
    int code = open_with_name(ctl, call, NO_ROLE);
    if (code == CTL2_OK) {
        code = auth_request(ctl, call, "GET", role_path(ctl, urfave_arg(call, 0)), NULL, &json);
    }
    if (code == CTL2_OK) {
        buf_append_str(&ctl->out, "Role: ");
        buf_append_slice(&ctl->out, json_string_or(json_get(json, "role"), SLICE_EMPTY));
        buf_append_byte(&ctl->out, '\n');
        print_paths(ctl, "KV Read", paths_of(json, "read"));
        print_paths(ctl, "KV Write", paths_of(json, "write"));
    }
    return code;
}

static bool is_same_list(const struct json *a, const struct json *b)
{
    for (; a != NULL && b != NULL; a = a->next, b = b->next) {
        if (!slice_eq(json_string_or(a, SLICE_EMPTY), json_string_or(b, SLICE_EMPTY))) {
            return false;
        }
    }
    return a == b;
}

/* Validates --path, and requires exactly one of --read, --write and --readwrite. */
static int read_permissions(struct ctl2 *ctl, const struct urfave_call *call, bool *read_out,
                            bool *write_out)
{
    const char *path = urfave_str(call, "path");
    bool reads = urfave_bool(call, "read");
    bool writes = urfave_bool(call, "write");
    bool does_both = urfave_bool(call, "readwrite");
    if (path[0] == 0) {
        return ctl2__fail_plain(ctl, "No path specified; please use `--path`");
    }
    struct slice clean = http_path_clean(slice_str(path), &ctl->arena);
    if (!slice_eq_str(clean, path)) {
        return ctl2__fail_plain(ctl, "Not canonical path; please use `--path=%.*s`", (int)clean.len,
                                (const char *)clean.data);
    }
    if (reads + writes + does_both != 1) {
        return ctl2__fail_plain(ctl,
                                "Please specify exactly one of --read, --write or --readwrite");
    }
    *read_out = reads || does_both;
    *write_out = writes || does_both;
    return CTL2_OK;
}

static int change_permissions(const struct urfave_call *call, const char *change,
                              const char *unchanged)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct buf body = {0};
    bool reads = false;
    bool writes = false;
    const struct json *before = NULL;
    const struct json *after = NULL;
    int code = read_permissions(ctl, call, &reads, &writes);
    code = code == CTL2_OK ? open_with_name(ctl, call, NO_ROLE) : code;
    if (code != CTL2_OK) {
        return code;
    }
    const char *name = urfave_arg(call, 0);
    code = auth_request(ctl, call, "GET", role_path(ctl, name), NULL, &before);
    if (code != CTL2_OK) {
        return code;
    }
    const char *path = urfave_str(call, "path");
    struct json_writer role = begin_role(&body, name);
    add_paths(&role, change, reads ? path : NULL, writes ? path : NULL);
    json_end(&role);
    code = auth_request(ctl, call, "PUT", role_path(ctl, name), &body, &after);
    if (code != CTL2_OK) {
        return code;
    }
    if (is_same_list(paths_of(before, "read"), paths_of(after, "read")) &&
        is_same_list(paths_of(before, "write"), paths_of(after, "write"))) {
        buf_append_str(&ctl->out, unchanged); /* without a newline, as upstream */
    }
    buf_printf(&ctl->out, "Role %s updated\n", name);
    return CTL2_OK;
}

int ctl2__role_grant_run(const struct urfave_call *call)
{
    return change_permissions(call, "grant", "Role unchanged; already granted");
}

int ctl2__role_revoke_run(const struct urfave_call *call)
{
    return change_permissions(call, "revoke", "Role unchanged; already revoked");
}
