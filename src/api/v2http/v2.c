/* Routes the requests of the v2 API, and writes the responses that all its paths share. */
#include "api/v2http/v2_priv.h"

#include "base/text/json_writer.h"
#include "codec/proto/pb.h"

#include <inttypes.h>

Etcdserverpb__Request v2__new_message(void)
{
    Etcdserverpb__Request message = ETCDSERVERPB__REQUEST__INIT;
    message.has_path = message.has_val = message.has_dir = message.has_prevvalue = true;
    message.has_previndex = message.has_expiration = message.has_wait = message.has_since = true;
    message.has_recursive = message.has_sorted = message.has_quorum = message.has_time = true;
    message.has_stream = true;
    return message;
}

bool v2__allows(const struct web *web, struct http_request *request, const char *methods)
{
    struct slice rest = slice_str(methods);
    while (rest.len > 0) {
        struct slice method;
        rest = slice_split(rest, ',', &method);
        if (slice_eq(method, http_method(request))) {
            return true;
        }
    }
    const struct http_field fields[] = {
        {SLICE("Allow"), slice_str(methods)},
        {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")},
        {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
    };
    web__reply_fields(web, request, 405, fields, ARRAY_LEN(fields), SLICE("Method Not Allowed\n"));
    return false;
}

struct slice v2__cluster_id(const struct web *web, struct http_request *request)
{
    return slice_str(
        arena_printf(http_arena(request), "%" PRIx64, server_cluster_id(web->api->server)));
}

struct http_field v2__number_field(struct http_request *request, struct slice name, uint64_t value)
{
    char *text = arena_alloc(http_arena(request), U64_TEXT_MAX);
    return (struct http_field){name, slice_of(text, u64_text(value, text))};
}

void v2__reply_error(const struct web *web, struct http_request *request, enum v2_error error,
                     const char *cause, uint64_t index)
{
    struct v2_outcome outcome = {.error = error, .index = index};
    struct buf text = {0};
    buf_append_str(&outcome.cause, cause);
    v2_outcome_write_error(&outcome, SLICE(V2_KEYS), &text);
    buf_append_byte(&text, '\n');
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("application/json")},
        {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(web, request)},
        {SLICE("X-Etcd-Index"), slice_str(arena_printf(http_arena(request), "%" PRIu64, index))},
    };
    web__reply_fields(web, request, v2_error_status(error), fields, ARRAY_LEN(fields),
                      buf_slice(&text));
    buf_fini(&text);
    v2_outcome_fini(&outcome);
}

void v2__reply_message(const struct web *web, struct http_request *request, unsigned status,
                       bool omits_cluster_id, const char *message)
{
    struct buf text = {0};
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("application/json")},
        {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(web, request)},
    };
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_str(&json, "message", message);
    json_end(&json);
    web__reply_fields(web, request, status, fields, omits_cluster_id ? 1 : 2, buf_slice(&text));
    buf_fini(&text);
}

/* Uses the error format of /v2/keys, because the v2 client displays no other. */
void v2__reply_limited(const struct web *web, struct http_request *request, const char *why)
{
    struct buf text = {0};
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_put_i64(&json, "errorCode", V2_RAFT_INTERNAL);
    json_put_str(&json, "message", "Too Many Requests");
    json_put_str(&json, "cause", why);
    json_put_u64(&json, "index", 0);
    json_end(&json);
    v2__reply_json(web, request, 429, &text);
    buf_fini(&text);
}

void v2__reply_json(const struct web *web, struct http_request *request, unsigned status,
                    struct buf *text)
{
    const struct http_field fields[] = {
        {SLICE("Content-Type"), SLICE("application/json")},
        {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(web, request)},
    };
    buf_append_byte(text, '\n');
    web__reply_fields(web, request, status, fields, ARRAY_LEN(fields), buf_slice(text));
}

/* Returns true if `path` is `prefix` or below it. *rest is the remainder, which is empty or begins with a slash. */
static bool is_under(struct slice path, const char *prefix, struct slice *rest)
{
    struct slice head = slice_str(prefix);
    if (!slice_starts(path, head)) {
        return false;
    }
    *rest = slice_skip(path, head.len);
    return rest->len == 0 || rest->data[0] == '/';
}

bool web__is_v2(const struct web *web, struct slice path)
{
    const struct config *config = web->api->config;
    return config->enable_v2 && (slice_starts(path, SLICE("/v2/")) ||
                                 (config->enable_discovery_service && slice_eq_str(path, "/new")));
}

void web__v2(const struct web *web, struct http_request *request, struct slice path)
{
    struct slice rest;
    if (slice_eq_str(path, "/new")) {
        v2__new_token(web, request);
    } else if (is_under(path, "/v2/keys", &rest)) {
        v2__keys(web, request, rest);
    } else if (is_under(path, "/v2/members", &rest)) {
        v2__members(web, request, rest.len == 0 ? rest : slice_skip(rest, 1));
    } else if (slice_eq_str(path, "/v2/machines")) {
        v2__machines(web, request);
    } else if (is_under(path, "/v2/stats", &rest) && v2__stats(web, request, rest)) {
        return;
    } else if (is_under(path, "/v2/auth", &rest) && v2__auth(web, request, rest)) {
        return;
    } else {
        web__reply_error(web, request, 404, "404 page not found");
    }
}
