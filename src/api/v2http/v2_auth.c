/* /v2/auth: manages users and roles, and enables or disables authentication. The records are in the v2 store:
 *
 *   /2/users/<name>, /2/roles/<name>   JSON (v2_record.h)
 *   /2/enabled                         "true" or "false"
 *
 * A GET reads the local store. A change is a chain of requests through Raft, each with a callback (auth_next_fn)
 * that continues with its response. For example, an update of a user runs:
 *
 *   change_user -> quorum read -> user_looked_up -> hash_password -> merge_user -> put_user -> write -> user_changed
 *
 * The first change through a member creates the directories under /2 if they are missing.
 *
 * Compatibility: the requests and results are those of upstream's v2auth, except that a record that upstream reads
 * twice is read once. */
#include "api/v2http/v2_priv.h"

#include "api/v2http/v2_record.h"
#include "base/password.h"
#include "base/text/json_writer.h"
#include "codec/proto/pb.h"

#include <stdio.h>

#define ROOT "root"
#define ROOT_ROLE                                                                                  \
    "{\"role\":\"root\",\"permissions\":{\"kv\":{\"read\":[\"/*\"],\"write\":[\"/*\"]}}}"
#define GUEST_ROLE                                                                                 \
    "{\"role\":\"guest\",\"permissions\":{\"kv\":{\"read\":[\"/*\"],\"write\":[\"/*\"]}}}"

struct auth_call;
typedef void auth_next_fn(struct auth_call *call, const struct v2_response *response);

struct auth_call {
    const struct web *web;
    struct http_request *http;
    struct v2_access access;
    const struct auth_route *route;
    struct slice name; /* of the user or the role; empty: all of them */

    /* The store request in flight, and its continuation. */
    struct server_request request;
    Etcdserverpb__Request message;
    auth_next_fn *next;

    /* A change that waits until the directories exist, and its continuation. */
    unsigned directory_count; /* the number of directories created so far */
    Etcdserverpb__Request change;
    auth_next_fn *changed;

    /* `user` and `role` are the request body. The merged ones are the records to store. */
    struct v2_user user;
    struct v2_user merged_user;
    struct v2_role role;
    struct v2_role merged_role;
    bool creates; /* The response has the status 201. */

    struct password_turn turn; /* hashes user.password */
    char *password;
    uint8_t salt[PASSWORD_SALT_LEN];
    struct buf hashed;
    void (*after_hash)(struct auth_call *call);
};

/* ---- responses ------------------------------------------------------------------------------- */

__attribute__((format(printf, 3, 4))) static void
reply_error(struct auth_call *call, unsigned status, const char *format, ...)
{
    struct errbuf text;
    va_list args;
    va_start(args, format);
    vsnprintf(text.text, sizeof(text.text), format, args);
    va_end(args);
    v2__reply_message(call->web, call->http, status, false, text.text);
}

/* The arguments of "%.*s" for a name, truncated to 256 bytes. */
#define NAME_ARGS(slice) (int)((slice).len < 256 ? (slice).len : 256), (const char *)(slice).data

/* Passes on a store error for which /v2/auth has no message of its own. */
static void reply_store_error(struct auth_call *call, const struct v2_response *response)
{
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("application/json")},
        {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(call->web, call->http)},
        {SLICE("X-Etcd-Index"), slice_str(arena_printf(http_arena(call->http), "%llu",
                                                       (unsigned long long)response->index))},
    };
    web__reply_fields(call->web, call->http, v2_error_status(response->error), fields,
                      ARRAY_LEN(fields), response->text);
}

static void reply_empty(struct auth_call *call)
{
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("application/json")},
        {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(call->web, call->http)},
    };
    web__reply_fields(call->web, call->http, 200, fields, ARRAY_LEN(fields), SLICE_EMPTY);
}

/* ---- requests to the store ------------------------------------------------------------------- */

static void on_done(struct server_request *request)
{
    struct auth_call *call = CONTAINER_OF(request, struct auth_call, request);
    if (request->status != STATUS_OK) {
        reply_error(call, 500, "Internal Server Error");
        return;
    }
    call->next(call, (const void *)request->reply.data);
}

static void submit(struct auth_call *call, const Etcdserverpb__Request *message, auth_next_fn *next)
{
    struct server *server = call->web->api->server;
    struct arena *arena = http_arena(call->http);
    call->message = *message;
    call->next = next;
    call->request = (struct server_request){
        .kind = REQUEST_V2,
        .who = server_own_identity(server),
        .message = &call->message,
        .encoded = pb_encode_arena(&call->message, arena),
        .arena = arena,
        .started = loop_now(call->web->api->options.loop),
        .done = on_done,
    };
    v2_access_submit(&call->access, &call->request);
}

static Etcdserverpb__Request message_of(struct auth_call *call, const char *method,
                                        const char *directory, struct slice name)
{
    Etcdserverpb__Request message = ETCDSERVERPB__REQUEST__INIT;
    struct buf path = {0};
    buf_append_str(&path, directory);
    buf_append_slice(&path, name);
    message.method = arena_printf(http_arena(call->http), "%s", method);
    message.has_path = true;
    message.path =
        pb_binary(slice_of(arena_dup(http_arena(call->http), path.data, path.len), path.len));
    buf_fini(&path);
    return message;
}

/* Reads a record with a quorum (linearizable) read. */
static void quorum_read(struct auth_call *call, const char *directory, struct slice name,
                        auth_next_fn *next)
{
    Etcdserverpb__Request message = message_of(call, "QGET", directory, name);
    submit(call, &message, next);
}

/* Creates the directories and /2/enabled="false", one per request and with itself as the callback, unless this
 * member has done so before (api->has_v2_auth). Then submits the waiting change. `response` is NULL at the first
 * call. */
static void make_directories(struct auth_call *call, const struct v2_response *response)
{
    static const char *const paths[] = {"/2", "/2/users/", "/2/roles/", "/2/enabled"};
    if (response != NULL && response->error != V2_OK && response->error != V2_KEY_EXISTS) {
        reply_store_error(call, response);
        return;
    }
    if (call->web->api->has_v2_auth || call->directory_count == ARRAY_LEN(paths)) {
        call->web->api->has_v2_auth = true;
        submit(call, &call->change, call->changed);
        return;
    }
    Etcdserverpb__Request message =
        message_of(call, "PUT", paths[call->directory_count], SLICE_EMPTY);
    message.has_prevexist = true;
    message.has_dir = message.dir = call->directory_count < 3;
    message.has_val = call->directory_count == 3;
    message.val = pb_binary(SLICE("false"));
    call->directory_count++;
    submit(call, &message, make_directories);
}

/* Writes a record, or deletes it if `value` is NULL. `exists` is the precondition prevExist. */
static void write_record(struct auth_call *call, const char *directory, struct slice name,
                         const struct buf *value, bool exists, auth_next_fn *next)
{
    struct arena *arena = http_arena(call->http);
    call->change = message_of(call, value == NULL ? "DELETE" : "PUT", directory, name);
    call->change.has_prevexist = true;
    call->change.prevexist = exists;
    if (value != NULL) {
        call->change.has_val = true;
        call->change.val =
            pb_binary(slice_of(arena_dup(arena, value->data, value->len), value->len));
    }
    call->changed = next;
    make_directories(call, NULL);
}

/* ---- records in the local store -------------------------------------------------------------- */

/* Looks up a record. Its text is already the JSON that upstream would respond with. */
static bool find_record(struct auth_call *call, const char *directory, struct slice name,
                        struct slice *text_out)
{
    struct buf path = {0};
    buf_append_str(&path, directory);
    buf_append_slice(&path, name);
    bool is_found =
        v2store_value(server_v2store(call->web->api->server), buf_slice(&path), text_out);
    buf_fini(&path);
    return is_found;
}

static bool find_role(struct auth_call *call, struct slice name, struct slice *text_out)
{
    if (slice_eq_str(name, ROOT)) {
        *text_out = SLICE(ROOT_ROLE);
        return true;
    }
    return find_record(call, "/2/roles/", name, text_out);
}

static bool find_user(struct auth_call *call, struct slice name, struct v2_user *out)
{
    struct arena *arena = http_arena(call->http);
    struct slice text;
    if (!find_record(call, "/2/users/", name, &text) || v2_user_read(arena, text, out) != ERR_OK) {
        return false;
    }
    v2_user_attach_root(arena, out);
    return true;
}

/* Writes {"user":"ada","roles":[{"role":…}]}. Returns false if one of the user's roles no longer exists, and sets
 * *missing_out to its name. */
static bool write_user(struct auth_call *call, const struct v2_user *user, struct buf *out,
                       struct slice *missing_out)
{
    bool has_all = true;
    size_t written = 0;
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_text(&json, "user", user->name);
    for (size_t i = 0; i < user->roles.count; i++) {
        struct slice role;
        if (!find_role(call, user->roles.items[i], &role)) {
            *missing_out = user->roles.items[i];
            has_all = false;
            continue;
        }
        if (written++ == 0) {
            json_open_array(&json, "roles");
        }
        buf_append_slice(json_slot(&json, nullptr), role);
    }
    if (written > 0) {
        json_close(&json);
    }
    json_end(&json);
    return has_all;
}

static void list_users(struct auth_call *call)
{
    size_t count;
    struct slice *names =
        v2store_names(server_v2store(call->web->api->server), SLICE("/2/users"), &count);
    struct buf text = {0};
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    if (count == 0) {
        json_put_null(&json, "users");
    } else {
        json_open_array(&json, "users");
        for (size_t i = 0; i < count; i++) {
            struct v2_user user;
            struct slice missing;
            if (find_user(call, names[i], &user)) {
                (void)write_user(call, &user, json_slot(&json, nullptr), &missing);
            }
        }
        json_close(&json);
    }
    json_end(&json);
    v2__reply_json(call->web, call->http, 200, &text);
    buf_fini(&text);
    mem_free(names);
}

static void list_roles(struct auth_call *call)
{
    size_t count;
    struct slice *names =
        v2store_names(server_v2store(call->web->api->server), SLICE("/2/roles"), &count);
    struct buf text = {0};
    bool has_root = false;
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_open_array(&json, "roles");
    for (size_t i = 0; i <= count; i++) {
        struct slice role = SLICE_EMPTY;
        /* The role root is not stored. Insert it at its place in the sorted list. */
        if (!has_root && (i == count || slice_cmp(SLICE(ROOT), names[i]) <= 0)) {
            buf_append_str(json_slot(&json, nullptr), ROOT_ROLE);
            has_root = true;
        }
        if (i < count && find_record(call, "/2/roles/", names[i], &role)) {
            buf_append_slice(json_slot(&json, nullptr), role);
        }
    }
    json_close(&json);
    json_end(&json);
    v2__reply_json(call->web, call->http, 200, &text);
    buf_fini(&text);
    mem_free(names);
}

static void show_user(struct auth_call *call)
{
    /* `user` and `role` are the request body. The merged ones are the records to store. */
    struct v2_user user;
    struct slice missing;
    struct buf text = {0};
    if (!find_user(call, call->name, &user)) {
        reply_error(call, 404, "auth: User %.*s does not exist.", NAME_ARGS(call->name));
    } else if (!write_user(call, &user, &text, &missing)) {
        reply_error(call, 404, "auth: Role %.*s does not exist.", NAME_ARGS(missing));
    } else {
        v2__reply_json(call->web, call->http, 200, &text);
    }
    buf_fini(&text);
}

static void show_role(struct auth_call *call)
{
    struct slice role;
    struct buf text = {0};
    if (!find_role(call, call->name, &role)) {
        reply_error(call, 404, "auth: Role %.*s does not exist.", NAME_ARGS(call->name));
        return;
    }
    buf_append_slice(&text, role);
    v2__reply_json(call->web, call->http, 200, &text);
    buf_fini(&text);
}

/* ---- passwords ------------------------------------------------------------------------------- */

static void hash_on_pool(struct password_turn *turn)
{
    struct auth_call *call = CONTAINER_OF(turn, struct auth_call, turn);
    enum err err = password_hash(call->password, (unsigned)call->web->api->config->bcrypt_cost,
                                 call->salt, &call->hashed);
    ASSERT(err == ERR_OK);
}

static void on_hashed(struct password_turn *turn)
{
    struct auth_call *call = CONTAINER_OF(turn, struct auth_call, turn);
    call->user.password = slice_of(
        arena_dup(http_arena(call->http), call->hashed.data, call->hashed.len), call->hashed.len);
    buf_fini(&call->hashed);
    call->after_hash(call);
}

/* Replaces call->user.password, unless it is empty, with its bcrypt hash, and then calls next(). */
static void hash_password(struct auth_call *call, void (*next)(struct auth_call *call))
{
    struct api *api = call->web->api;
    struct slice password = call->user.password;
    if (password.len == 0) {
        next(call);
        return;
    }
    if (password.len > PASSWORD_LEN_MAX || memchr(password.data, 0, password.len) != NULL) {
        reply_error(call, 500, "Internal Server Error"); /* bcrypt rejects it, as upstream */
        return;
    }
    call->password =
        arena_strndup(http_arena(call->http), (const char *)password.data, password.len);
    call->after_hash = next;
    env_random(api->options.env, call->salt, sizeof(call->salt));
    call->turn = (struct password_turn){.run = hash_on_pool, .done = on_hashed, .is_admin = true};
    bool is_taken = password_turn_take(api->password_turns, &call->turn);
    ASSERT(is_taken); /* turn.bytes is 0: the HTTP server accounts for the memory */
}

/* ---- users ----------------------------------------------------------------------------------- */

static void user_changed(struct auth_call *call, const struct v2_response *response)
{
    struct buf text = {0};
    struct v2_user user = call->merged_user;
    if (response->error == V2_KEY_EXISTS) {
        reply_error(call, 409, "auth: User %.*s already exists.", NAME_ARGS(call->name));
        return;
    }
    if (response->error != V2_OK) {
        reply_store_error(call, response);
        return;
    }
    user.password = SLICE_EMPTY;
    v2_user_write(&user, &text);
    v2__reply_json(call->web, call->http, call->creates ? 201 : 200, &text);
    buf_fini(&text);
}

static void put_user(struct auth_call *call, bool exists)
{
    struct buf text = {0};
    v2_user_write(&call->merged_user, &text);
    write_record(call, "/2/users/", call->name, &text, exists, user_changed);
    buf_fini(&text);
}

static void put_new_user(struct auth_call *call)
{
    call->merged_user = call->user;
    v2_user_attach_root(http_arena(call->http), &call->merged_user);
    put_user(call, false);
}

static void create_user(struct auth_call *call)
{
    if (call->user.password.len == 0) {
        reply_error(call, 400, "auth: Cannot create user %.*s with an empty password",
                    NAME_ARGS(call->name));
        return;
    }
    hash_password(call, put_new_user);
}

/* Applies the request's grants, revocations and password to the stored user, and writes the result. */
static void merge_user(struct auth_call *call)
{
    struct arena *arena = http_arena(call->http);
    struct v2_user old;
    struct slice offending_name;
    struct buf before = {0};
    struct buf after = {0};
    if (!find_user(call, call->name, &old)) {
        reply_error(call, 404, "auth: User %.*s does not exist.", NAME_ARGS(call->name));
        return;
    }
    enum err err = v2_user_merge(arena, &old, &call->user, &call->merged_user, &offending_name);
    v2_user_write(&old, &before);
    v2_user_write(&call->merged_user, &after);
    if (err == ERR_EXISTS) {
        reply_error(call, 409, "auth: Granting duplicate role %.*s for user %.*s",
                    NAME_ARGS(offending_name), NAME_ARGS(call->name));
    } else if (err != ERR_OK) {
        reply_error(call, 409, "auth: Revoking ungranted role %.*s for user %.*s",
                    NAME_ARGS(offending_name), NAME_ARGS(call->name));
    } else if (slice_eq(buf_slice(&before), buf_slice(&after))) {
        reply_error(call, 400,
                    "auth: User not updated. Use grant/revoke/password to update the user.");
    } else {
        put_user(call, true);
    }
    buf_fini(&before);
    buf_fini(&after);
}

/* Updates the user if it exists, and otherwise creates it. After the quorum read, the local store is current. */
static void user_looked_up(struct auth_call *call, const struct v2_response *response)
{
    bool has_grant_or_revoke = call->user.grant.count > 0 || call->user.revoke.count > 0;
    if (response->error == V2_OK) {
        hash_password(call, merge_user);
    } else if (response->error != V2_KEY_NOT_FOUND) {
        reply_store_error(call, response);
    } else if (has_grant_or_revoke) {
        reply_error(call, 404, "auth: User %.*s does not exist.", NAME_ARGS(call->name));
    } else {
        call->creates = true;
        create_user(call);
    }
}

static void change_user(struct auth_call *call)
{
    struct arena *arena = http_arena(call->http);
    struct v2_user *user = &call->user;
    if (v2_user_read(arena, http_body(call->http), user) != ERR_OK) {
        reply_error(call, 400, "Invalid JSON in request body.");
    } else if (!slice_eq(user->name, call->name)) {
        reply_error(call, 400, "User JSON name does not match the name in the URL");
    } else if (user->grant.count == 0 && user->revoke.count == 0 && user->roles.count > 0) {
        create_user(call); /* Compatibility: the status is 200, not 201. */
    } else if (user->roles.count > 0) {
        reply_error(call, 400, "User JSON contains both roles and grant/revoke");
    } else {
        quorum_read(call, "/2/users/", call->name, user_looked_up);
    }
}

static void user_deleted(struct auth_call *call, const struct v2_response *response)
{
    if (response->error == V2_KEY_NOT_FOUND) {
        reply_error(call, 404, "auth: User %.*s does not exist", NAME_ARGS(call->name));
    } else if (response->error != V2_OK) {
        reply_store_error(call, response);
    } else {
        reply_empty(call);
    }
}

static void delete_user(struct auth_call *call)
{
    if (v2_auth_is_enabled(call->web) && slice_eq_str(call->name, ROOT)) {
        reply_error(call, 403, "auth: Cannot delete root user while auth is enabled.");
        return;
    }
    write_record(call, "/2/users/", call->name, NULL, true, user_deleted);
}

/* ---- roles ----------------------------------------------------------------------------------- */

static void role_changed(struct auth_call *call, const struct v2_response *response)
{
    struct buf text = {0};
    if (response->error == V2_KEY_EXISTS) {
        reply_error(call, 409, "auth: Role %.*s already exists.", NAME_ARGS(call->name));
        return;
    }
    if (response->error != V2_OK) {
        reply_store_error(call, response);
        return;
    }
    v2_role_write(&call->merged_role, &text);
    v2__reply_json(call->web, call->http, call->creates ? 201 : 200, &text);
    buf_fini(&text);
}

static void put_role(struct auth_call *call, bool exists)
{
    struct buf text = {0};
    v2_role_write(&call->merged_role, &text);
    write_record(call, "/2/roles/", call->name, &text, exists, role_changed);
    buf_fini(&text);
}

/* Applies the request's grants and revocations to the stored role, and writes the result. */
static void role_looked_up(struct auth_call *call, const struct v2_response *response)
{
    struct arena *arena = http_arena(call->http);
    struct v2_role old;
    struct slice stored_text;
    struct slice offending_name;
    const char *permission_kind = "";
    struct buf before = {0};
    struct buf after = {0};
    if (response->error != V2_OK && response->error != V2_KEY_NOT_FOUND) {
        reply_store_error(call, response);
        return;
    }
    if (!find_record(call, "/2/roles/", call->name, &stored_text) ||
        v2_role_read(arena, stored_text, &old) != ERR_OK) {
        reply_error(call, 404, "auth: Role %.*s does not exist.", NAME_ARGS(call->name));
        return;
    }
    enum err err = v2_role_merge(arena, &old, &call->role, &call->merged_role, &offending_name,
                                 &permission_kind);
    v2_role_write(&old, &before);
    v2_role_write(&call->merged_role, &after);
    if (err != ERR_OK) {
        reply_error(call, 409, "auth: Granting duplicate %s permission %.*s", permission_kind,
                    NAME_ARGS(offending_name));
    } else if (slice_eq(buf_slice(&before), buf_slice(&after))) {
        reply_error(call, 400, "auth: Role not updated. Use grant/revoke to update the role.");
    } else {
        put_role(call, true);
    }
    buf_fini(&before);
    buf_fini(&after);
}

static void change_role(struct auth_call *call)
{
    struct v2_role *role = &call->role;
    if (v2_role_read(http_arena(call->http), http_body(call->http), role) != ERR_OK) {
        reply_error(call, 400, "Invalid JSON in request body.");
        return;
    }
    bool has_grant_or_revoke =
        !v2_permissions_are_empty(&role->grant) || !v2_permissions_are_empty(&role->revoke);
    if (!slice_eq(role->name, call->name)) {
        reply_error(call, 400, "Role JSON name does not match the name in the URL");
    } else if (has_grant_or_revoke && !v2_permissions_are_empty(&role->permissions)) {
        reply_error(call, 400, "Role JSON contains both permissions and grant/revoke");
    } else if (slice_eq_str(call->name, ROOT)) {
        reply_error(call, 403, "auth: Cannot modify role %s: is root role.", ROOT);
    } else if (has_grant_or_revoke) {
        quorum_read(call, "/2/roles/", call->name, role_looked_up);
    } else {
        call->merged_role = *role;
        call->creates = true;
        put_role(call, false);
    }
}

static void role_deleted(struct auth_call *call, const struct v2_response *response)
{
    if (response->error == V2_KEY_NOT_FOUND) {
        reply_error(call, 404, "auth: Role %.*s doesn't exist.", NAME_ARGS(call->name));
    } else if (response->error != V2_OK) {
        reply_store_error(call, response);
    } else {
        reply_empty(call);
    }
}

static void delete_role(struct auth_call *call)
{
    if (slice_eq_str(call->name, ROOT)) {
        reply_error(call, 403, "auth: Cannot modify role %s: is root role.", ROOT);
        return;
    }
    write_record(call, "/2/roles/", call->name, NULL, true, role_deleted);
}

/* ---- enabling and disabling ------------------------------------------------------------------ */

static void show_enabled(struct auth_call *call)
{
    struct buf text = {0};
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_bool(&json, "enabled", v2_auth_is_enabled(call->web));
    json_end(&json);
    v2__reply_json(call->web, call->http, 200, &text);
    buf_fini(&text);
}

static void enabled_changed(struct auth_call *call, const struct v2_response *response)
{
    if (response->error != V2_OK) {
        reply_store_error(call, response);
    } else {
        reply_empty(call);
    }
}

static void set_enabled(struct auth_call *call, const char *value)
{
    struct buf text = {0};
    buf_append_str(&text, value);
    write_record(call, "/2/enabled", SLICE_EMPTY, &text, true, enabled_changed);
    buf_fini(&text);
}

static void guest_created(struct auth_call *call, const struct v2_response *response)
{
    if (response->error != V2_OK && response->error != V2_KEY_EXISTS) {
        reply_store_error(call, response);
    } else {
        set_enabled(call, "true");
    }
}

static void guest_looked_up(struct auth_call *call, const struct v2_response *response)
{
    struct buf text = {0};
    if (response->error == V2_OK) {
        set_enabled(call, "true");
        return;
    }
    buf_append_str(&text, GUEST_ROLE);
    write_record(call, "/2/roles/", SLICE("guest"), &text, false, guest_created);
    buf_fini(&text);
}

static void root_looked_up(struct auth_call *call, const struct v2_response *response)
{
    if (response->error != V2_OK) {
        reply_error(call, 409, "auth: No root user available, please create one");
        return;
    }
    quorum_read(call, "/2/roles/", SLICE("guest"), guest_looked_up);
}

/* Requires the user root, creates the role guest if it is missing, and then sets /2/enabled. */
static void enable(struct auth_call *call)
{
    if (v2_auth_is_enabled(call->web)) {
        reply_error(call, 409, "auth: already enabled");
        return;
    }
    quorum_read(call, "/2/users/", SLICE(ROOT), root_looked_up);
}

static void disable(struct auth_call *call)
{
    if (!v2_auth_is_enabled(call->web)) {
        reply_error(call, 409, "auth: already disabled");
        return;
    }
    set_enabled(call, "false");
}

/* ---- paths ----------------------------------------------------------------------------------- */

static const struct auth_route {
    const char *path;
    bool has_names;     /* The path may continue with /<name>. */
    bool is_get_public; /* GET needs no credentials */
    void (*list)(struct auth_call *call);
    void (*show)(struct auth_call *call);
    void (*put)(struct auth_call *call);
    void (*remove)(struct auth_call *call);
} routes[] = {
    {.path = "/users",
     .has_names = true,
     .list = list_users,
     .show = show_user,
     .put = change_user,
     .remove = delete_user},
    {.path = "/roles",
     .has_names = true,
     .list = list_roles,
     .show = show_role,
     .put = change_role,
     .remove = delete_role},
    {.path = "/enable",
     .is_get_public = true,
     .show = show_enabled,
     .put = enable,
     .remove = disable},
};

static void serve(struct auth_call *call)
{
    struct slice method = http_method(call->http);
    if (call->route->has_names && call->name.len == 0) {
        call->route->list(call);
    } else if (slice_eq_str(method, "GET")) {
        call->route->show(call);
    } else if (slice_eq_str(method, "PUT")) {
        call->route->put(call);
    } else {
        call->route->remove(call);
    }
}

static void on_access(struct v2_access *access, bool is_allowed)
{
    struct auth_call *call = CONTAINER_OF(access, struct auth_call, access);
    if (is_allowed) {
        serve(call);
    } else {
        v2__reply_message(call->web, call->http, 401, true, "Insufficient credentials");
    }
}

static void begin_call(const struct web *web, struct http_request *request,
                       const struct auth_route *route, struct slice name)
{
    struct auth_call *call = ARENA_NEW(http_arena(request), struct auth_call);
    bool is_list = route->has_names && name.len == 0;
    call->web = web;
    call->http = request;
    call->route = route;
    call->name = name;
    if (!v2__allows(web, request, is_list ? "GET" : "GET,PUT,DELETE")) {
        return;
    }
    call->access = (struct v2_access){.web = web, .http = request, .done = on_access};
    if (route->is_get_public && slice_eq_str(http_method(request), "GET")) {
        serve(call);
    } else {
        v2_access_check(&call->access);
    }
}

bool v2__auth(const struct web *web, struct http_request *request, struct slice rest)
{
    for (size_t i = 0; i < ARRAY_LEN(routes); i++) {
        const struct auth_route *route = &routes[i];
        if (!slice_starts(rest, slice_str(route->path))) {
            continue;
        }
        struct slice name = slice_skip(rest, strlen(route->path));
        if (name.len > 0 && (name.data[0] != '/' || !route->has_names)) {
            continue;
        }
        while (name.len > 0 && name.data[name.len - 1] == '/') {
            name.len--;
        }
        name = name.len > 0 ? slice_skip(name, 1) : name;
        if (name.len > 0 && memchr(name.data, '/', name.len) != NULL) {
            v2__reply_message(web, request, 400, true, "Invalid path");
        } else {
            begin_call(web, request, route, name);
        }
        return true;
    }
    return false;
}
