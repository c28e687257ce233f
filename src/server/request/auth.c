/* The server's part of authentication: identifies the user of a token, invalidates tokens when users change, and
 * serves the read-only requests for users and roles. Permission checks are in machine/permit.c. */
#include "server/request/requests_priv.h"

#include "codec/proto/pb.h"
#include "codec/proto/pb_text.h"
#include "machine/reply.h"
#include "net/server/admission.h"
#include "server/cluster_releases.h"
#include "server/request/signed_tokens.h"
#include "server/request/tokens.h"

#include "raft_internal.pb-c.h"

/* ---- tokens ---------------------------------------------------------------------------------- */

bool server_auth_is_enabled(const struct server *server)
{
    return auth_is_enabled(server->machine->auth);
}

enum status server_identify(struct server *server, struct slice token, struct arena *arena,
                            struct identity *out)
{
    *out = (struct identity){.user = SLICE_EMPTY};
    if (!server_auth_is_enabled(server) || token.len == 0) {
        return STATUS_OK;
    }
    if (server->requests->signed_tokens != NULL) {
        struct errbuf why;
        int64_t now = (int64_t)env_now_wall(server->options.env);
        if (signed_tokens_check(server->requests->signed_tokens, token, now, arena, &out->user,
                                &out->auth_revision, &why) != ERR_OK) {
            LOG_WARN(&server->log, "failed to parse a JWT token", log_error(why.text));
            return STATUS_INVALID_AUTH_TOKEN;
        }
        return STATUS_OK;
    }
    struct slice user = tokens_user(server->requests->tokens, token, loop_now(server->loop));
    if (user.len == 0) {
        return STATUS_INVALID_AUTH_TOKEN;
    }
    out->user = slice_of(arena_dup(arena, user.data, user.len), user.len);
    out->auth_revision = server_auth_revision(server);
    return STATUS_OK;
}

/* Returns true if this member has not reached the token's login entry yet. A simple token is "<random
 * part>.<index>", where the index is that of the entry before the login's (machine_token()). A JWT has no index. */
bool server_token_is_early(const struct server *server, struct slice token)
{
    uint64_t index = 0;
    size_t at = token.len;
    while (at > 0 && token.data[at - 1] != '.') {
        at--;
    }
    return server->requests->signed_tokens == NULL && at > 0 &&
           slice_to_u64(slice_skip(token, at), &index) == ERR_OK &&
           index >= server->machine->entry.index;
}

struct identity server_own_identity(const struct server *server)
{
    struct identity self = {.is_member = true};
    /* Other members cannot see `is_member`, so act as root. */
    if (server_auth_is_enabled(server)) {
        self.user = SLICE(AUTH_ROOT);
        self.auth_revision = server_auth_revision(server);
    }
    return self;
}

/* Returns true if a login's entry may hold a digest instead of the token (tokens.h), which upstream members cannot
 * use. */
bool server_hides_tokens(const struct server *server)
{
    struct cluster_releases all = cluster_releases_of(server);
    return !all.has_upstream && !all.has_unidentified;
}

/* The state machine's reply has no usable token if tokens are JWTs, or if the entry holds only a digest. In that
 * case request->letters has the token's random part. */
bool server__login_needs_token(const struct server *server, const struct server_request *request)
{
    return server->requests->signed_tokens != NULL || request->letters != NULL;
}

enum status server__complete_login(struct server *server, struct server_request *request)
{
    const Etcdserverpb__InternalAuthenticateRequest *login = request->message;
    struct reply_header header = apply_header(server->machine->apply);
    struct buf token = {0};
    struct buf reply = {0};
    enum status status = STATUS_OK;
    if (server->requests->signed_tokens == NULL) {
        buf_append_str(&token, machine_token(server->machine, request->arena, request->letters));
    } else if (signed_tokens_issue(server->requests->signed_tokens, slice_str(login->name),
                                   server_auth_revision(server),
                                   (int64_t)env_now_wall(server->options.env), &token) != ERR_OK) {
        status = STATUS_TOKEN_NOT_SIGNED;
    }
    if (status == STATUS_OK) {
        /* An AuthenticateResponse: 1 is the header, and 2 the token. */
        reply_put_header(&reply, 1, &header);
        reply_put_bytes(&reply, 2, buf_slice(&token));
        request->reply = slice_of(arena_dup(request->arena, reply.data, reply.len), reply.len);
    }
    buf_fini(&token);
    buf_fini(&reply);
    return status;
}

void server_on_auth_change(struct server *server, server_auth_change_fn *changed, void *ctx)
{
    server->requests->auth_changed = changed;
    server->requests->auth_changed_ctx = ctx;
}

static void report_auth_change(const struct server *server, bool has_skipped_changes)
{
    if (server->requests->auth_changed != NULL) {
        server->requests->auth_changed(server->requests->auth_changed_ctx, has_skipped_changes);
    }
}

/* Drops all simple tokens if the auth revision has changed, because the entries that the snapshot skips may have
 * deleted any user or changed any password. */
void server__auth_installed(struct server *server, uint64_t old_revision)
{
    bool has_skipped_changes = server_auth_revision(server) != old_revision;
    if (has_skipped_changes) {
        tokens_drop_all(server->requests->tokens);
    }
    report_auth_change(server, has_skipped_changes);
}

void server__auth_applied(struct server *server, enum request_kind kind, const void *message)
{
    if (kind == REQUEST_AUTHENTICATE && server->requests->signed_tokens == NULL) {
        const Etcdserverpb__InternalAuthenticateRequest *login = message;
        struct arena arena;
        arena_init(&arena);
        const char *token = machine_token(server->machine, &arena, login->simple_token);
        tokens_add(server->requests->tokens, slice_str(token), slice_str(login->name),
                   loop_now(server->loop));
        arena_fini(&arena);
    } else if (kind == REQUEST_AUTH_DISABLE) {
        tokens_drop_all(server->requests->tokens);
    } else if (kind == REQUEST_USER_DELETE) {
        const Etcdserverpb__AuthUserDeleteRequest *deletion = message;
        tokens_drop_user(server->requests->tokens, slice_str(deletion->name));
    } else if (kind == REQUEST_USER_PASSWORD) {
        const Etcdserverpb__AuthUserChangePasswordRequest *change = message;
        tokens_drop_user(server->requests->tokens, slice_str(change->name));
    }
    if (request_type(kind)->right == RIGHT_ADMIN_TWICE) { /* all changes of users and roles */
        report_auth_change(server, false);
    }
}

bool server_has_user(const struct server *server, struct slice name)
{
    return auth_user(server->machine->auth, name) != NULL;
}

enum status server_still_permits(const struct server *server, const struct identity *who,
                                 enum auth_right right, struct slice key, struct slice range_end)
{
    return permit_keys_recheck(server->machine, who, right, key, range_end);
}

enum status server_permits_admin(const struct server *server, const struct identity *who)
{
    return permit_admin(server->machine, who);
}

/* ---- passwords ------------------------------------------------------------------------------- */

enum status server_password(const struct server *server, const char *name, struct arena *arena,
                            struct slice *hashed_out)
{
    const Authpb__User *user = auth_user(server->machine->auth, slice_str(name));
    if (!server_auth_is_enabled(server)) {
        return STATUS_AUTH_NOT_ENABLED;
    }
    if (user == NULL) {
        return STATUS_AUTH_FAILED;
    }
    if (auth_is_passwordless(user)) {
        return STATUS_NO_PASSWORD_USER;
    }
    *hashed_out =
        slice_of(arena_dup(arena, user->password.data, user->password.len), user->password.len);
    return STATUS_OK;
}

enum status server__complete_password(const struct server *server,
                                      const struct server_request *request)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *change = request->message;
    const Authpb__User *user = auth_user(server->machine->auth, slice_str(change->name));
    return user != NULL && auth_is_passwordless(user) ? STATUS_PASSWORD_IGNORED : STATUS_OK;
}

/* ---- read-only requests ---------------------------------------------------------------------- */

struct name_list {
    struct arena *arena;
    char **names;
    size_t count;
    size_t cap;
};

static void append_name(void *ctx, struct slice name)
{
    struct name_list *name_list = ctx;
    if (name_list->count == name_list->cap) {
        size_t cap = 2 * name_list->cap + 16;
        char **grown = arena_alloc(name_list->arena, cap * sizeof(char *));
        if (name_list->count > 0) {
            memcpy(grown, name_list->names, name_list->count * sizeof(char *));
        }
        name_list->names = grown;
        name_list->cap = cap;
    }
    name_list->names[name_list->count++] = pb_text_escape(name_list->arena, name);
}

static Etcdserverpb__ResponseHeader *header_new(struct server *server, struct arena *arena)
{
    struct reply_header header = apply_header(server->machine->apply);
    Etcdserverpb__ResponseHeader *out = pb_new(arena, &etcdserverpb__response_header__descriptor);
    out->cluster_id = header.cluster_id;
    out->member_id = header.member_id;
    out->revision = header.revision;
    out->raft_term = header.raft_term;
    return out;
}

static struct slice get_auth_status(struct server *server, struct arena *arena)
{
    Etcdserverpb__AuthStatusResponse out = ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;
    out.header = header_new(server, arena);
    out.enabled = server_auth_is_enabled(server);
    out.authrevision = server_auth_revision(server);
    return pb_encode_arena(&out, arena);
}

static struct slice list_users(struct server *server, struct arena *arena)
{
    Etcdserverpb__AuthUserListResponse out = ETCDSERVERPB__AUTH_USER_LIST_RESPONSE__INIT;
    struct name_list name_list = {.arena = arena};
    auth_users(server->machine->auth, append_name, &name_list);
    out.header = header_new(server, arena);
    out.users = name_list.names;
    out.n_users = name_list.count;
    return pb_encode_arena(&out, arena);
}

static struct slice list_roles(struct server *server, struct arena *arena)
{
    Etcdserverpb__AuthRoleListResponse out = ETCDSERVERPB__AUTH_ROLE_LIST_RESPONSE__INIT;
    struct name_list name_list = {.arena = arena};
    auth_roles(server->machine->auth, append_name, &name_list);
    out.header = header_new(server, arena);
    out.roles = name_list.names;
    out.n_roles = name_list.count;
    return pb_encode_arena(&out, arena);
}

static enum status get_user(struct server *server, const Etcdserverpb__AuthUserGetRequest *request,
                            struct arena *arena, struct slice *out)
{
    const Authpb__User *user = auth_user(server->machine->auth, slice_str(request->name));
    Etcdserverpb__AuthUserGetResponse reply = ETCDSERVERPB__AUTH_USER_GET_RESPONSE__INIT;
    if (user == NULL) {
        return STATUS_USER_NOT_FOUND;
    }
    reply.header = header_new(server, arena);
    reply.roles = user->roles;
    reply.n_roles = user->n_roles;
    *out = pb_encode_arena(&reply, arena);
    return STATUS_OK;
}

static enum status get_role(struct server *server, const Etcdserverpb__AuthRoleGetRequest *request,
                            struct arena *arena, struct slice *out)
{
    const Authpb__Role *role = auth_role(server->machine->auth, slice_str(request->role));
    Etcdserverpb__AuthRoleGetResponse reply = ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    if (role == NULL) {
        return STATUS_ROLE_NOT_FOUND;
    }
    reply.header = header_new(server, arena);
    reply.perm = role->keypermission;
    reply.n_perm = role->n_keypermission;
    /* The root role can access every key, whatever has been granted to it. */
    uint8_t open_end = 0;
    Authpb__Permission everything = AUTHPB__PERMISSION__INIT;
    Authpb__Permission *root_permissions[] = {&everything};
    if (strcmp(request->role, AUTH_ROOT) == 0) {
        everything.permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
        everything.range_end = (ProtobufCBinaryData){.len = 1, .data = &open_end};
        reply.perm = root_permissions;
        reply.n_perm = 1;
    }
    *out = pb_encode_arena(&reply, arena);
    return STATUS_OK;
}

static enum status read_auth(struct server *server, const struct server_request *request,
                             struct arena *arena, struct slice *out)
{
    if (request->kind == REQUEST_USER_GET) {
        return get_user(server, request->message, arena, out);
    }
    if (request->kind == REQUEST_ROLE_GET) {
        return get_role(server, request->message, arena, out);
    }
    *out = request->kind == REQUEST_AUTH_STATUS ? get_auth_status(server, arena)
           : request->kind == REQUEST_USER_LIST ? list_users(server, arena)
                                                : list_roles(server, arena);
    return STATUS_OK;
}

/* Serves AuthStatus and the Get and List requests for users and roles. The reply is built in a scratch arena, and
 * copied only if memory allows: the request's arena lasts until the client reads, even after an error. */
enum status server__run_auth_read(struct server *server, struct server_request *request)
{
    struct arena scratch;
    struct slice reply = SLICE_EMPTY;
    struct errbuf why;
    arena_init(&scratch);
    enum status status = read_auth(server, request, &scratch, &reply);
    if (admission_may_take(server->options.admission, reply.len, &why)) {
        request->reply = slice_of(arena_dup(request->arena, reply.data, reply.len), reply.len);
    } else {
        request->text = arena_strndup(request->arena, why.text, strlen(why.text));
        status = STATUS_MEMORY_SHORT;
    }
    arena_fini(&scratch);
    return status;
}
