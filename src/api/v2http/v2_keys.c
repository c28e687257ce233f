/* /v2/keys: converts an HTTP request to an etcdserverpb.Request. The steps are v2__keys() (parse and validate),
 * on_access() (after the permission check), submit() and on_done() (respond).
 *
 * Requests are validated here, because an entry that any member has accepted must be applied. */
#include "api/v2http/v2_priv.h"

#include "base/text/gotext.h"
#include "base/text/json_writer.h"
#include "codec/proto/pb.h"

/* The most components of a path. Go parses no JSON deeper than 10,000 levels, and each directory takes two levels in
 * a .snap file. */
#define PARTS_MAX 4000

struct keys_call {
    const struct web *web;
    struct http_request *http;
    struct v2_access access;
    struct server_request request;
    Etcdserverpb__Request message;
    bool omits_value; /* noValueOnSuccess */
};

/* ---- parameters ------------------------------------------------------------------------------ */

/* Why a request is invalid. */
struct invalid_request {
    enum v2_error error;
    const char *cause;
};

static bool set_invalid(struct invalid_request *out, enum v2_error error, const char *cause)
{
    *out = (struct invalid_request){.error = error, .cause = cause};
    return false;
}

static bool read_u64(const struct v2_form *form, enum v2_param param, uint64_t *out)
{
    return !form->has[param] || go_parse_uint(form->value[param], 10, 64, out, NULL) == ERR_OK;
}

static bool read_bool(const struct v2_form *form, enum v2_param param, protobuf_c_boolean *out)
{
    bool value = false;
    if (form->has[param] && go_parse_bool(form->value[param], &value, NULL) != ERR_OK) {
        return false;
    }
    *out = value;
    return true;
}

/* Reads the flags in upstream's order, because only the first error is reported. */
static bool read_flags(struct keys_call *call, const struct v2_form *form,
                       struct invalid_request *out)
{
    Etcdserverpb__Request *message = &call->message;
    const struct {
        enum v2_param param;
        protobuf_c_boolean *value;
        const char *cause;
    } flags[] = {
        {V2_PARAM_RECURSIVE, &message->recursive, "invalid value for \"recursive\""},
        {V2_PARAM_SORTED, &message->sorted, "invalid value for \"sorted\""},
        {V2_PARAM_WAIT, &message->wait, "invalid value for \"wait\""},
        {V2_PARAM_DIR, &message->dir, "invalid value for \"dir\""},
        {V2_PARAM_QUORUM, &message->quorum, "invalid value for \"quorum\""},
        {V2_PARAM_STREAM, &message->stream, "invalid value for \"stream\""},
    };
    if (!read_u64(form, V2_PARAM_PREV_INDEX, &message->previndex)) {
        return set_invalid(out, V2_INDEX_NOT_A_NUMBER, "invalid value for \"prevIndex\"");
    }
    if (!read_u64(form, V2_PARAM_WAIT_INDEX, &message->since)) {
        return set_invalid(out, V2_INDEX_NOT_A_NUMBER, "invalid value for \"waitIndex\"");
    }
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        if (!read_bool(form, flags[i].param, flags[i].value)) {
            return set_invalid(out, V2_INVALID_FIELD, flags[i].cause);
        }
    }
    return true;
}

/* Returns the wall time at which a TTL ends. Compatibility: on overflow it wraps around, as in Go. */
static int64_t expiration_of(const struct keys_call *call, uint64_t ttl)
{
    uint64_t now = (uint64_t)env_now_wall(call->web->api->options.env);
    return (int64_t)(now + ttl * NS_PER_SEC);
}

static bool read_ttl(struct keys_call *call, const struct v2_form *form, bool *has_ttl,
                     struct invalid_request *out)
{
    uint64_t ttl = 0;
    *has_ttl = form->value[V2_PARAM_TTL].len > 0;
    if (*has_ttl && !read_u64(form, V2_PARAM_TTL, &ttl)) {
        return set_invalid(out, V2_TTL_NOT_A_NUMBER, "invalid value for \"ttl\"");
    }
    if (*has_ttl) {
        call->message.expiration = expiration_of(call, ttl);
    }
    return true;
}

/* Reads value, TTL, preconditions and the other parameters that read_flags() leaves, and checks their combinations. */
static bool read_other_params(struct keys_call *call, const struct v2_form *form,
                              struct invalid_request *out)
{
    Etcdserverpb__Request *message = &call->message;
    protobuf_c_boolean omits_value = false;
    bool has_ttl;
    if (message->wait && !slice_eq_str(http_method(call->http), "GET")) {
        return set_invalid(out, V2_INVALID_FIELD, "\"wait\" can only be used with GET requests");
    }
    if (form->has[V2_PARAM_PREV_VALUE] && form->value[V2_PARAM_PREV_VALUE].len == 0) {
        return set_invalid(out, V2_PREV_VALUE_REQUIRED, "\"prevValue\" cannot be empty");
    }
    if (!read_bool(form, V2_PARAM_NO_VALUE_ON_SUCCESS, &omits_value)) {
        return set_invalid(out, V2_INVALID_FIELD, "invalid value for \"noValueOnSuccess\"");
    }
    call->omits_value = omits_value;
    if (!read_ttl(call, form, &has_ttl, out)) {
        return false;
    }
    message->has_prevexist = form->has[V2_PARAM_PREV_EXIST];
    if (!read_bool(form, V2_PARAM_PREV_EXIST, &message->prevexist)) {
        return set_invalid(out, V2_INVALID_FIELD, "invalid value for prevExist");
    }
    message->has_refresh = form->has[V2_PARAM_REFRESH];
    if (!read_bool(form, V2_PARAM_REFRESH, &message->refresh)) {
        return set_invalid(out, V2_INVALID_FIELD, "invalid value for refresh");
    }
    if (message->refresh && form->value[V2_PARAM_VALUE].len > 0) {
        return set_invalid(out, V2_REFRESH_WITH_VALUE, "A value was provided on a refresh");
    }
    if (message->refresh && !has_ttl) {
        return set_invalid(out, V2_REFRESH_WITHOUT_TTL, "No TTL value set");
    }
    message->val = pb_binary(form->value[V2_PARAM_VALUE]);
    message->prevvalue = pb_binary(form->value[V2_PARAM_PREV_VALUE]);
    return true;
}

/* ---- paths ----------------------------------------------------------------------------------- */

/* Returns the path of a key in the store: "/foo/" becomes "/1/foo". */
static struct slice store_path(struct http_request *http, struct slice key)
{
    while (key.len > 0 && key.data[key.len - 1] == '/') {
        key.len--;
    }
    uint8_t *path = arena_alloc(http_arena(http), sizeof(V2_KEYS) + key.len);
    memcpy(path, V2_KEYS, sizeof(V2_KEYS) - 1);
    if (key.len > 0) {
        memcpy(path + sizeof(V2_KEYS) - 1, key.data, key.len);
    }
    return slice_of(path, sizeof(V2_KEYS) - 1 + key.len);
}

/* Returns true if the path would crash an upstream member. Compatibility: when an upstream member applies a PUT
 * whose path contains "/0/members/<id>/attributes" anywhere, it parses the value as a member's published attributes,
 * and exits if that fails. */
static bool is_reserved(struct slice path)
{
    static const char members[] = "/0/members/";
    for (size_t offset = 0; offset + sizeof(members) - 1 < path.len; offset++) {
        struct slice rest = slice_skip(path, offset);
        struct slice id;
        size_t digits = 0;
        if (!slice_starts(rest, SLICE("/0/members/"))) {
            continue;
        }
        rest = slice_split(slice_skip(rest, sizeof(members) - 1), '/', &id);
        while (digits < id.len && hex_value(id.data[digits]) >= 0) {
            digits++;
        }
        if (digits == id.len && digits > 0 && digits <= 16 &&
            slice_starts(rest, SLICE("attributes"))) {
            return true;
        }
    }
    return false;
}

static bool check_path(const struct keys_call *call, struct slice path, struct invalid_request *out)
{
    size_t parts = 0;
    for (size_t i = 0; i < path.len; i++) {
        parts += path.data[i] == '/';
    }
    if (parts > PARTS_MAX) {
        return set_invalid(out, V2_INVALID_FORM, "the v2 key is nested in too many directories");
    }
    const Etcdserverpb__Request *message = &call->message;
    /* Upstream does that only for a PUT without a precondition. */
    bool is_set = slice_eq_str(http_method(call->http), "PUT") && !message->has_prevexist &&
                  message->previndex == 0 && message->prevvalue.len == 0;
    if (is_set && is_reserved(path)) {
        return set_invalid(out, V2_RESERVED,
                           "the v2 API reserves keys that contain /0/members/<ID>/attributes for "
                           "cluster membership records; choose another key name");
    }
    return true;
}

/* ---- the request ----------------------------------------------------------------------------- */

static bool may_omit_value(enum v2_action action)
{
    return action == V2_SET || action == V2_CREATE || action == V2_UPDATE ||
           action == V2_COMPARE_AND_SWAP;
}

static void on_done(struct server_request *request)
{
    struct keys_call *call = CONTAINER_OF(request, struct keys_call, request);
    struct server *server = call->web->api->server;
    struct arena *arena = http_arena(call->http);
    if (request->status == STATUS_LIMIT_EXCEEDED) {
        v2__reply_limited(call->web, call->http, request->text);
        return;
    }
    if (request->status != STATUS_OK) {
        const char *text =
            request->status == STATUS_OWN_TEXT ? request->text : status_row(request->status)->text;
        v2__reply_error(call->web, call->http, V2_RAFT_INTERNAL, text, 0);
        return;
    }
    const struct v2_response *response = (const void *)request->reply.data;
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("application/json")},
        {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(call->web, call->http)},
        v2__number_field(call->http, SLICE("X-Etcd-Index"), response->index),
        v2__number_field(call->http, SLICE("X-Raft-Index"), server_commit_index(server)),
        v2__number_field(call->http, SLICE("X-Raft-Term"), server_header(server).raft_term),
    };
    /* A large directory comes as an image, which is encoded while it is sent. */
    if (response->image != NULL) {
        v2__reply_listing(&call->access, fields, ARRAY_LEN(fields), response->image);
        return;
    }
    bool is_ok = response->error == V2_OK;
    struct slice text = response->text;
    if (is_ok && call->omits_value && may_omit_value(response->action)) {
        struct buf brief = {0};
        struct json_writer json = json_begin_object(&brief, JSON_ESCAPE_GO);
        json_put_str(&json, "action", v2_action_name(response->action));
        json_end_line(&json);
        text = slice_of(arena_dup(arena, brief.data, brief.len), brief.len);
        buf_fini(&brief);
    }
    struct errbuf why;
    unsigned status = !is_ok ? v2_error_status(response->error) : response->creates ? 201 : 200;
    /* Send the response if the memory limit allows it. An error response omits the two X-Raft fields. */
    if (admission_may_take(call->web->api->options.admission, text.len, &why)) {
        const struct caller caller = v2_access_caller(&call->access);
        limits_charge_read(&call->web->api->limits, &caller, text.len);
        web__reply_fields(call->web, call->http, status, fields, is_ok ? 5 : 3, text);
    } else if (is_ok && request->kind == REQUEST_V2 && strcmp(call->message.method, "QGET") != 0) {
        /* No memory, but the write is applied. Abort the response, because an error would claim that it failed. */
        web__reply_begin(call->web, call->http, status, fields, ARRAY_LEN(fields), NULL, NULL);
        http_reply_abort(call->http);
    } else {
        v2__reply_error(call->web, call->http, V2_RAFT_INTERNAL, why.text, 0);
    }
}

static void submit(struct keys_call *call)
{
    Etcdserverpb__Request *message = &call->message;
    struct server *server = call->web->api->server;
    struct slice method = http_method(call->http);
    bool is_read =
        slice_eq_str(method, "HEAD") || (slice_eq_str(method, "GET") && !message->quorum);
    bool takes_memory = slice_eq_str(method, "PUT") || slice_eq_str(method, "POST");
    struct errbuf why;
    if (takes_memory &&
        !admission_has_memory(call->web->api->options.admission, ADMISSION_WRITE, &why)) {
        v2__reply_error(call->web, call->http, V2_RAFT_INTERNAL, why.text, 0);
        return;
    }
    /* "QGET" is upstream's method for a GET with quorum=true. Any other GET does not enter the Raft log. */
    message->method =
        slice_eq_str(method, "GET")
            ? arena_printf(http_arena(call->http), "QGET")
            : arena_strndup(http_arena(call->http), (const char *)method.data, method.len);
    call->request = (struct server_request){
        .kind = is_read ? REQUEST_V2_READ : REQUEST_V2,
        .is_serializable = is_read,
        .who = server_own_identity(server),
        .message = message,
        .encoded = is_read ? SLICE_EMPTY : pb_encode_arena(message, http_arena(call->http)),
        .arena = http_arena(call->http),
        .started = loop_now(call->web->api->options.loop),
        .done = on_done,
    };
    v2_access_submit(&call->access, &call->request);
}

static void on_access(struct v2_access *access, bool is_allowed)
{
    struct keys_call *call = CONTAINER_OF(access, struct keys_call, access);
    const Etcdserverpb__Request *message = &call->message;
    if (!is_allowed) {
        v2__reply_error(call->web, call->http, V2_UNAUTHORIZED, "Insufficient credentials", 0);
    } else if (message->wait) {
        v2__watch(access, pb_bytes(message->path), message->stream, message->since);
    } else {
        submit(call);
    }
}

void v2__keys(const struct web *web, struct http_request *request, struct slice key)
{
    struct v2_form form;
    struct errbuf why = {""};
    struct invalid_request invalid_request;
    if (!v2__allows(web, request, "HEAD,GET,PUT,POST,DELETE")) {
        return;
    }
    struct keys_call *call = ARENA_NEW(http_arena(request), struct keys_call);
    struct slice path = store_path(request, key);
    call->web = web;
    call->http = request;
    call->message = v2__new_message();
    call->message.path = pb_binary(path);
    if (v2_form_read(request, &form, &why) != ERR_OK) {
        v2__reply_error(web, request, V2_INVALID_FORM, why.text, 0);
        return;
    }
    if (!read_flags(call, &form, &invalid_request) ||
        !read_other_params(call, &form, &invalid_request) ||
        !check_path(call, path, &invalid_request)) {
        v2__reply_error(web, request, invalid_request.error, invalid_request.cause, 0);
        return;
    }
    call->access = (struct v2_access){
        .web = web,
        .http = request,
        .key = key.len == 0 ? SLICE("") : key,
        .is_recursive = call->message.recursive,
        .done = on_access,
    };
    v2_access_check(&call->access);
}
