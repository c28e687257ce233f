/* Authentication and authorization in the v2 API.
 *
 * Users and roles are JSON records in the v2 store itself: /2/users/<name> and /2/roles/<name>. The key /2/enabled
 * turns authentication on. They are independent of the users and roles of the v3 API. Compatibility: looking them up
 * counts as a read in the store's statistics.
 *
 * A client sends its name and password with every request. bcrypt takes 45 ms of CPU time, so passwords are compared
 * on the pool, and correct ones are cached.
 *
 * v2_access_check() takes the identity from the first of: Basic credentials; a client certificate that names a user;
 * the role guest. A request without a key (access->key.data == NULL) is administrative, and needs the role root. */
#include "api/v2http/v2_priv.h"

#include "base/digest.h"
#include "base/password.h"
#include "codec/json/json.h"

#define ROOT "root"
#define GUEST "guest"

bool v2_auth_is_enabled(const struct web *web)
{
    struct slice value;
    return v2store_read_value(server_v2store(web->api->server), SLICE("/2/enabled"), &value) &&
           slice_eq_str(value, "true");
}

/* Returns the stored JSON record of a user or role, or NULL if there is none. During v2_access_still_allows() it
 * uses scratch memory, and does not count the read in the statistics. */
static const struct json *read_record(struct v2_access *access, const char *directory,
                                      struct slice name)
{
    struct v2store *store = server_v2store(access->web->api->server);
    bool is_recheck = access->recheck != NULL;
    struct arena *arena = is_recheck ? access->recheck : http_arena(access->http);
    struct json *json = NULL;
    struct buf path = {0};
    struct slice value;
    buf_append_str(&path, directory);
    buf_append_slice(&path, name);
    bool is_found = is_recheck ? v2store_value(store, buf_slice(&path), &value)
                               : v2store_read_value(store, buf_slice(&path), &value);
    buf_fini(&path);
    return is_found && json_parse(arena, value, &json, NULL) == ERR_OK ? json : NULL;
}

/* ---- roles ----------------------------------------------------------------------------------- */

/* A pattern is an exact key, or a prefix followed by '*'. A recursive request needs a prefix. */
static bool pattern_matches(struct slice pattern, struct slice key, bool is_recursive)
{
    if (pattern.len == 0) {
        return false;
    }
    if (pattern.data[pattern.len - 1] == '*') {
        pattern.len--;
        return slice_starts(key, pattern);
    }
    return !is_recursive && slice_eq(key, pattern);
}

static bool role_allows(struct v2_access *access, struct slice name, bool is_recursive)
{
    struct slice method = http_method(access->http);
    bool is_read = slice_eq_str(method, "GET") || slice_eq_str(method, "HEAD");
    if (slice_eq_str(name, ROOT)) {
        return true;
    }
    const struct json *role = read_record(access, "/2/roles/", name);
    const struct json *kv = json_get(json_get(role, "permissions"), "kv");
    const struct json *patterns = json_get(kv, is_read ? "read" : "write");
    if (patterns == NULL || patterns->kind != JSON_ARRAY) {
        return false;
    }
    for (const struct json *pattern = patterns->children.first; pattern != NULL;
         pattern = pattern->next) {
        if (pattern_matches(json_string_or(pattern, SLICE_EMPTY), access->key, is_recursive)) {
            return true;
        }
    }
    return false;
}

/* Returns true if one of the user's roles allows the request. Compatibility: the user root has the role root,
 * regardless of its record. */
static bool user_is_allowed(struct v2_access *access, const struct json *user)
{
    struct slice name = json_string_or(json_get(user, "user"), SLICE_EMPTY);
    const struct json *roles = json_get(user, "roles");
    bool needs_root = access->key.data == NULL;
    if (slice_eq_str(name, ROOT)) {
        return true;
    }
    if (roles == NULL || roles->kind != JSON_ARRAY) {
        return false;
    }
    for (const struct json *role = roles->children.first; role != NULL; role = role->next) {
        struct slice role_name = json_string_or(role, SLICE_EMPTY);
        if (needs_root ? slice_eq_str(role_name, ROOT)
                       : role_allows(access, role_name, access->is_recursive)) {
            return true;
        }
    }
    return false;
}

/* ---- users ----------------------------------------------------------------------------------- */

/* Calls done() with the result of the permission check, once authentication has succeeded or failed. */
static void finish_check(struct v2_access *access)
{
    const struct json *user =
        access->is_authenticated ? read_record(access, "/2/users/", access->user) : NULL;
    if (user != NULL) {
        /* Attribute the connection's load to this user in the statistics. */
        usage_meter_identify(&http_request_origin(access->http)->meter, access->user);
    }
    access->done(access, user != NULL && user_is_allowed(access, user));
}

static void compare_password(struct password_turn *turn)
{
    struct v2_access *access = CONTAINER_OF(turn, struct v2_access, turn);
    access->is_authenticated = password_matches(access->password, access->hashed);
}

/* Skips the hash if another request has verified the same password meanwhile. */
static bool finish_if_no_hash_needed(struct password_turn *turn)
{
    struct v2_access *access = CONTAINER_OF(turn, struct v2_access, turn);
    access->is_authenticated = api__password_is_known(access->web->api, access->digest);
    if (access->is_authenticated) {
        finish_check(access);
    }
    return access->is_authenticated;
}

static void on_password_compared(struct password_turn *turn)
{
    struct v2_access *access = CONTAINER_OF(turn, struct v2_access, turn);
    if (access->is_authenticated) {
        api__password_remember(access->web->api, access->digest);
    }
    finish_check(access);
}

/* Parses a header such as "Basic dXNlcjpwYXNz" into access->user and access->password. */
static bool read_basic(struct v2_access *access, struct slice field)
{
    static const char scheme[] = "basic ";
    struct arena *arena = http_arena(access->http);
    struct buf pair = {0};
    bool is_basic = field.len >= sizeof(scheme) - 1;
    for (size_t i = 0; is_basic && i < sizeof(scheme) - 1; i++) {
        /* Compare case-insensitively: 0x20 lowercases a letter. */
        is_basic = (field.data[i] | (field.data[i] == ' ' ? 0 : 0x20)) == scheme[i];
    }
    if (!is_basic || base64_decode(slice_skip(field, sizeof(scheme) - 1), &pair) != ERR_OK ||
        pair.len == 0 || memchr(pair.data, ':', pair.len) == NULL ||
        memchr(pair.data, 0, pair.len) != NULL) {
        buf_fini(&pair);
        return false;
    }
    struct slice password = slice_split(buf_slice(&pair), ':', &access->user);
    access->user =
        slice_of(arena_dup(arena, access->user.data, access->user.len), access->user.len);
    access->password = arena_strndup(arena, (const char *)password.data, password.len);
    buf_fini(&pair);
    return true;
}

/* Verifies the password, on the pool unless it is cached. */
static void check_password(struct v2_access *access)
{
    struct api *api = access->web->api;
    const struct json *user = read_record(access, "/2/users/", access->user);
    struct slice hashed = json_string_or(json_get(user, "password"), SLICE_EMPTY);
    /* The hash is copied, because the JSON may point into the store, which can change during a watch. */
    access->hashed =
        slice_of(arena_dup(http_arena(access->http), hashed.data, hashed.len), hashed.len);
    if (user == NULL || access->hashed.len == 0) {
        access->done(access, false);
        return;
    }
    api__password_digest(api, access->hashed, access->password, access->digest);
    if (api__password_is_known(api, access->digest)) {
        access->is_authenticated = true;
        finish_check(access);
        return;
    }
    access->turn = (struct password_turn){.run = compare_password,
                                          .done = on_password_compared,
                                          .finish_if_no_hash_needed = finish_if_no_hash_needed,
                                          .is_admin = slice_eq_str(access->user, ROOT),
                                          .user = http_origin_client_of(access->user),
                                          .host = http_request_origin(access->http)->client};
    /* The queue groups equal passwords by the start of their digest. */
    memcpy(&access->turn.password, access->digest, sizeof(access->turn.password));
    bool is_taken = password_turn_take(api->password_turns, &access->turn);
    ASSERT(is_taken); /* turn.bytes is 0: the HTTP server accounts for the memory */
}

/* Returns true if the client has no certificate, and only --client-cert-optional has let it connect. */
static bool needs_password(const struct v2_access *access)
{
    return api__needs_password(access->web->api, http_request_origin(access->http));
}

/* Like v2_auth_is_enabled(), but the read does not count in the store's statistics. */
bool web__v2_has_auth(const struct web *web)
{
    struct slice enabled;
    return v2store_value(server_v2store(web->api->server), SLICE("/2/enabled"), &enabled) &&
           slice_eq_str(enabled, "true");
}

static bool guest_is_allowed(struct v2_access *access)
{
    return access->key.data != NULL && !needs_password(access) &&
           role_allows(access, SLICE(GUEST), false);
}

void v2_access_check(struct v2_access *access)
{
    const struct web *web = access->web;
    struct slice field = SLICE_EMPTY;
    if (!v2_auth_is_enabled(web)) {
        access->done(access, !needs_password(access));
        return;
    }
    http_header(access->http, "Authorization", &field);
    if (field.len > 0) {
        if (read_basic(access, field)) {
            check_password(access);
        } else {
            access->done(access, false);
        }
        return;
    }
    if (web->api->config->client_tls.client_cert_auth) {
        access->user = http_common_name(access->http);
        access->is_authenticated = access->user.len > 0;
        if (read_record(access, "/2/users/", access->user) != NULL) {
            finish_check(access);
            return;
        }
    }
    access->is_authenticated = false;
    access->done(access, guest_is_allowed(access));
}

/* Checks the user's permission again. It fails if the password has changed, because the user may have been deleted
 * and created again. */
static bool user_is_still_allowed(struct v2_access *access)
{
    const struct json *user = read_record(access, "/2/users/", access->user);
    struct slice hashed = json_string_or(json_get(user, "password"), SLICE_EMPTY);
    return user != NULL && (access->password == NULL || slice_eq(hashed, access->hashed)) &&
           user_is_allowed(access, user);
}

bool v2_access_still_allows(struct v2_access *access)
{
    struct arena arena;
    if (!web__v2_has_auth(access->web)) {
        return !needs_password(access);
    }
    arena_init(&arena);
    access->recheck = &arena;
    bool is_allowed =
        access->is_authenticated ? user_is_still_allowed(access) : guest_is_allowed(access);
    access->recheck = NULL;
    arena_fini(&arena);
    return is_allowed;
}

/* A v2 request has no deadline, so rate limits assume this one, of which a delay may take two thirds. It is short
 * because clients soon repeat a request at another member, and the TTL of a key runs from the request's arrival. */
#define ASSUMED_TIMEOUT_NS (1500 * NS_PER_MS)

struct caller v2_access_caller(const struct v2_access *access)
{
    /* A request without a key administers users or members. Like those of v3, it is exempt from limits. */
    return (struct caller){.origin = http_request_origin(access->http),
                           .user = access->is_authenticated ? access->user : SLICE_EMPTY,
                           .deadline =
                               loop_now(access->web->api->options.loop) + ASSUMED_TIMEOUT_NS,
                           .is_prepaid = access->key.data == NULL};
}

static void cancel_delay(struct http_request *, bool is_gone, void *ctx)
{
    const struct v2_access *access = ctx;
    if (is_gone && server_request_is_delayed(access->submitted)) {
        server_cancel(access->web->api->server, access->submitted, STATUS_CANCELED);
    }
}

void v2_access_submit(struct v2_access *access, struct server_request *request)
{
    const struct caller caller = v2_access_caller(access);
    access->submitted = request;
    http_on_gone(access->http, cancel_delay, access);
    api__submit(access->web->api, &caller, request);
}
