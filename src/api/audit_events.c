/* Decides which gRPC calls and v2 requests are audited, and describes them. A call is logged when it ends. */
#include "api/audit_changes.h"
#include "api/v2http/v2_priv.h"
#include "api/v3rpc/rpc_priv.h"
#include "base/text/json_writer.h"

#include "base/digest.h"
#include "base/text/gotext.h"
#include "base/text/redact.h"
#include "machine/request_text.h"

#include <stdio.h>

/* Returns true for lock and election methods. Each of their changes is logged when it is made, so the call itself is
 * logged only if it fails. */
static bool is_logged_per_change(const char *method)
{
    static const char *const names[] = {"Lock", "Unlock", "Campaign", "Proclaim", "Resign"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcmp(names[i], method) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_change(enum request_kind kind)
{
    return request_is_write(kind) || request_changes_members(kind) || kind == REQUEST_DEFRAGMENT ||
           kind == REQUEST_MOVE_LEADER || kind == REQUEST_DOWNGRADE;
}

static bool is_auth_denial(enum grpc_status status)
{
    return status == GRPC_PERMISSION_DENIED || status == GRPC_UNAUTHENTICATED;
}

/* Matches field names that contain "password" or "token", with either case of the first letter. */
static bool is_secret(const char *name)
{
    return strstr(name, "assword") != NULL || strstr(name, "oken") != NULL;
}

static void write_text(const char *name, struct slice text, struct buf *out)
{
    if (text.len > 0) {
        buf_printf(out, "%s:", name);
        go_quote(slice_of(text.data, MIN(text.len, REQUEST_TEXT_MAX)), out);
        buf_append_str(out, " ");
    }
}

static void write_number(const char *name, uint64_t number, struct buf *out)
{
    if (number != 0) {
        buf_printf(out, "%s:%llu ", name, (unsigned long long)number);
    }
}

/* Writes a protobuf message by reflection, in the form `name:"ann" perm:<key:"a" >`, without secrets and empty
 * fields. Use it only for messages without stored values: those about members, users, roles and watches. */
static void write_fields(const ProtobufCMessage *message, struct buf *out)
{
    const ProtobufCMessageDescriptor *type = message->descriptor;
    for (unsigned i = 0; i < type->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &type->fields[i];
        const void *value = (const uint8_t *)message + field->offset;
        if (is_secret(field->name)) {
            continue;
        }
        if (field->label == PROTOBUF_C_LABEL_REPEATED) {
            size_t count = *(const size_t *)(const void *)((const uint8_t *)message +
                                                           field->quantifier_offset);
            char *const *texts = *(char *const *const *)value;
            for (size_t k = 0; k < count && field->type == PROTOBUF_C_TYPE_STRING; k++) {
                struct buf redacted = {0}; /* such lists hold the URLs of members */
                redact_urls(slice_str(texts[k]), &redacted);
                write_text(field->name, buf_slice(&redacted), out);
                buf_fini(&redacted);
            }
        } else if (field->type == PROTOBUF_C_TYPE_STRING) {
            const char *text = *(char *const *)value;
            write_text(field->name, text == NULL ? SLICE_EMPTY : slice_str(text), out);
        } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
            const ProtobufCBinaryData *bytes = value;
            write_text(field->name, slice_of(bytes->data, bytes->len), out);
        } else if (field->type == PROTOBUF_C_TYPE_UINT64 || field->type == PROTOBUF_C_TYPE_INT64) {
            write_number(field->name, *(const uint64_t *)value, out);
        } else if (field->type == PROTOBUF_C_TYPE_ENUM) {
            write_number(field->name, *(const uint32_t *)value, out);
        } else if (field->type == PROTOBUF_C_TYPE_MESSAGE && *(ProtobufCMessage *const *)value) {
            struct buf inner = {0};
            write_fields(*(ProtobufCMessage *const *)value, &inner);
            if (inner.len > 0) {
                buf_printf(out, "%s:<%s> ", field->name, buf_cstr(&inner));
            }
            buf_fini(&inner);
        }
    }
}

static void trim_spaces(struct buf *out)
{
    while (out->len > 0 && out->data[out->len - 1] == ' ') {
        out->len--;
    }
}

static void write_request(const struct server_request *request, struct buf *out)
{
    if (request_type(request->kind)->text != NULL) {
        request_text(request->kind, request->message, out);
    } else {
        write_fields(request->message, out);
    }
    trim_spaces(out);
}

/* Returns true if the call is audited: denials and changes always, and reads with --audit-reads. `request` is NULL
 * for a call that has no single server request. */
static bool should_audit(const struct audit *audit, const char *method,
                         const struct server_request *request, enum grpc_status status)
{
    if (is_auth_denial(status) || (request != NULL && is_change(request->kind))) {
        return true;
    }
    if (strcmp(method, "LeaseKeepAlive") == 0 || strcmp(method, "Watch") == 0) {
        return false; /* Renewals change nothing, and rpc__audit_watch() logs each watch. */
    }
    if (request == NULL && is_logged_per_change(method)) {
        return status != GRPC_OK;
    }
    return audit_has_reads(audit);
}

/* Returns an event with the call's method and client. If `user` is empty, the name in the client's certificate is
 * used. */
static struct audit_event event_of(struct grpc_call *call, struct slice user, const char *error)
{
    return (struct audit_event){
        .method = rpc__method(call)->spec.name,
        .client = grpc_call_peer(call),
        .user = user.len > 0 ? user : grpc_call_client_name(call),
        .error = error,
    };
}

static struct slice user_of(struct grpc_call *call)
{
    struct identity who;
    return rpc__who(call, &who) == STATUS_OK ? who.user : SLICE_EMPTY;
}

void rpc__audit_snapshot_start(struct grpc_call *call)
{
    struct audit *audit = rpc__api(call)->options.audit;
    if (audit == NULL) {
        return;
    }
    const struct rpc_download *download = rpc__snapshot_download(call);
    struct audit_event event = event_of(call, download->user, NULL);
    struct buf *fields = audit_scratch(audit);
    struct json_writer json = audit_fields(fields);
    json_put_u64(&json, "size", download->size);
    event.method = "SnapshotStarted";
    event.fields = buf_slice(fields);
    audit_write(audit, &event);
}

static void write_snapshot_end(struct audit *audit, struct grpc_call *call, const char *error)
{
    const struct rpc_download *download = rpc__snapshot_download(call);
    struct audit_event event =
        event_of(call, download != NULL ? download->user : user_of(call), error);
    if (download != NULL) {
        struct buf *fields = audit_scratch(audit);
        struct json_writer json = audit_fields(fields);
        json_put_u64(&json, "size", download->size);
        json_put_u64(&json, "sent", download->sent);
        event.fields = buf_slice(fields);
    }
    audit_write(audit, &event);
}

void rpc__audit(struct grpc_call *call, const struct server_request *request,
                enum grpc_status status, const char *text)
{
    const struct api_options *options = &rpc__api(call)->options;
    struct audit *audit = options->audit;
    if (audit == NULL) {
        return;
    }
    /* A canceled stream has an empty text, and a line without `error` would claim success. */
    const char *error = status == GRPC_OK ? NULL
                        : text == NULL    ? "failed"
                        : text[0] == 0    ? grpc_status_name(status)
                                          : text;
    if (rpc__method(call)->handler == &rpc__snapshot_handler) {
        write_snapshot_end(audit, call, error);
        return;
    }
    if (!should_audit(audit, rpc__method(call)->spec.name, request, status)) {
        return;
    }
    if (request == NULL) {
        const struct audit_event event = event_of(call, user_of(call), error);
        audit_write(audit, &event);
        return;
    }
    struct buf *description = audit_scratch(audit);
    write_request(request, description);
    /* A login has no authenticated user yet; the request text contains the name. */
    struct audit_event event = event_of(
        call, request->kind == REQUEST_AUTHENTICATE ? SLICE_EMPTY : request->who.user, error);
    event.request = buf_slice(description);
    event.revision = request->revision;
    audit_changes_write(options->audit_changes, &event, request->kind, request->message,
                        request->summary);
}

void rpc__audit_watch(struct grpc_call *call, const void *create, bool is_refused,
                      const char *error)
{
    struct audit *audit = rpc__api(call)->options.audit;
    if (audit == NULL || !(is_refused || audit_has_reads(audit))) {
        return;
    }
    struct buf *description = audit_scratch(audit);
    write_fields(create, description);
    trim_spaces(description);
    struct audit_event event = event_of(call, user_of(call), error);
    event.request = buf_slice(description);
    audit_write(audit, &event);
}

/* Returns the user name from a header such as "Authorization: Basic dXNlcjpwYXNz". It points into `pair`. */
static struct slice basic_user(struct http_request *request, struct buf *pair)
{
    struct slice field = SLICE_EMPTY;
    enum { SCHEME_LEN = 6 }; /* strlen("Basic ") */
    if (!http_header(request, "Authorization", &field) || field.len <= SCHEME_LEN ||
        base64_decode(slice_skip(field, SCHEME_LEN), pair) != ERR_OK) {
        return SLICE_EMPTY;
    }
    const uint8_t *colon = memchr(pair->data, ':', pair->len);
    return slice_of(pair->data, colon == NULL ? 0 : (size_t)(colon - pair->data));
}

/* Appends the key of a v2 keys request. `path` is unescaped. Of the parameters only `recursive` is logged: others
 * hold values. */
static void write_v2_fields(struct http_request *request, struct slice path, struct buf *out)
{
    const struct slice keys = SLICE("/v2/keys");
    struct slice text = SLICE_EMPTY;
    bool is_recursive = false;
    if (!slice_starts(path, keys)) {
        return;
    }
    struct slice key = slice_skip(path, keys.len);
    while (key.len > 0 && key.data[key.len - 1] == '/') {
        key.len--;
    }
    struct json_writer json = audit_fields(out);
    audit_changes_put_v2_key(key.len == 0 ? SLICE("/") : key, &json);
    if (http_query_get(http_query(request), "recursive", 0, http_arena(request), &text) &&
        go_parse_bool(text, &is_recursive, NULL) == ERR_OK && is_recursive) {
        json_put_bool(&json, "recursive", true);
    }
}

void web__audit_v2(const struct web *web, struct http_request *request, unsigned status)
{
    struct audit *audit = web->api->options.audit;
    bool is_read =
        slice_eq_str(http_method(request), "GET") || slice_eq_str(http_method(request), "HEAD");
    if (audit == NULL || (is_read && !audit_has_reads(audit) && status != 401 && status != 403)) {
        return;
    }
    struct slice path; /* as the router sees it: "/v%32/keys" is served too */
    if (http_unescape(http_path(request), false, http_arena(request), &path) != ERR_OK) {
        path = http_path(request);
    }
    if (!slice_starts(path, SLICE("/v2/"))) {
        return;
    }
    struct buf *fields = audit_scratch(audit);
    write_v2_fields(request, path, fields);
    struct buf pair = {0};
    struct buf method = {0};
    char error[32];
    snprintf(error, sizeof(error), "HTTP status %u", status);
    buf_append_slice(&method, http_method(request));
    struct slice user = v2_auth_is_enabled(web) ? basic_user(request, &pair) : SLICE_EMPTY;
    const struct audit_event event = {
        .method = buf_cstr(&method),
        .client = http_peer(request),
        .user = user.len > 0 ? user : http_common_name(request),
        .request = http_path(request),
        .error = status < 300 ? NULL : error, /* a redirected request has done nothing */
        .fields = buf_slice(fields),
    };
    audit_write(audit, &event);
    buf_fini(&pair);
    buf_fini(&method);
}
