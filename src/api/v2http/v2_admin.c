/* The administrative paths of the v2 API: /v2/members, /v2/machines and /v2/stats. Reads need no credentials, and
 * are served from local state. A membership change needs the v2 role root, and is submitted as the equivalent v3
 * request. */
#include "api/v2http/v2_priv.h"

#include "base/text/gotime.h"
#include "base/text/json_writer.h"
#include "base/text/url.h"
#include "codec/json/json.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

#include <inttypes.h>
#include <stdlib.h>

/* ---- members as JSON ------------------------------------------------------------------------- */

static void write_member(const struct member *member, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_id(&json, "id", member->id);
    json_put_str(&json, "name", member->name == NULL ? "" : member->name);
    json_put_strs(&json, "peerURLs", member->peer_urls.urls, member->peer_urls.count);
    json_put_strs(&json, "clientURLs", member->client_urls.urls, member->client_urls.count);
    json_end(&json);
}

static void list_members(const struct web *web, struct http_request *request)
{
    const struct member_set *set = server_members(web->api->server);
    struct buf text = {0};
    struct json_writer json = json_begin_object(&text, JSON_ESCAPE_GO);
    json_open_array(&json, "members");
    for (size_t i = 0; i < member_set_count(set); i++) {
        write_member(member_set_at(set, i), json_slot(&json, nullptr));
    }
    json_close(&json);
    json_end(&json);
    v2__reply_json(web, request, 200, &text);
    buf_fini(&text);
}

static void show_leader(const struct web *web, struct http_request *request)
{
    struct server *server = web->api->server;
    const struct member *leader = member_set_find(server_members(server), server_leader(server));
    struct buf text = {0};
    if (leader == NULL) {
        v2__reply_message(web, request, 503, false, "During election");
        return;
    }
    write_member(leader, &text);
    v2__reply_json(web, request, 200, &text);
    buf_fini(&text);
}

/* ---- membership changes ---------------------------------------------------------------------- */

struct members_call {
    const struct web *web;
    struct http_request *http;
    struct slice name; /* the path after /v2/members/ */
    struct v2_access access;
    struct server_request request;
    uint64_t id;
    union {
        Etcdserverpb__MemberAddRequest add;
        Etcdserverpb__MemberRemoveRequest remove;
        Etcdserverpb__MemberUpdateRequest update;
    };
};

static void reply_added(struct members_call *call)
{
    Etcdserverpb__MemberAddResponse *added = NULL;
    struct buf text = {0};
    enum err err =
        pb_decode_limits(http_arena(call->http), &etcdserverpb__member_add_response__descriptor,
                         call->request.reply, PB_LIMITS_NONE, &added, NULL);
    ASSERT(err == ERR_OK);
    struct member member = {
        .id = added->member->id,
        .peer_urls = {.urls = added->member->peerurls, .count = added->member->n_peerurls},
    };
    write_member(&member, &text);
    v2__reply_json(call->web, call->http, 201, &text);
    buf_fini(&text);
}

/* Compatibility: a member that was removed earlier gets 410 instead of 404. */
static void reply_member_not_found(struct members_call *call)
{
    bool was_removed = member_set_is_removed(server_members(call->web->api->server), call->id);
    v2__reply_message(call->web, call->http, was_removed ? 410 : 404, false,
                      arena_printf(http_arena(call->http),
                                   was_removed ? "Member permanently removed: %" PRIx64
                                               : "No such member: %" PRIx64,
                                   call->id));
}

static void on_changed(struct server_request *request)
{
    struct members_call *call = CONTAINER_OF(request, struct members_call, request);
    const struct http_field field = {SLICE("X-Etcd-Cluster-Id"),
                                     v2__cluster_id(call->web, call->http)};
    if (request->status == STATUS_OK && request->kind == REQUEST_MEMBER_ADD) {
        reply_added(call);
    } else if (request->status == STATUS_OK) {
        web__reply_fields(call->web, call->http, 204, &field, 1, SLICE_EMPTY);
    } else if (request->status == STATUS_MEMBER_NOT_FOUND) {
        reply_member_not_found(call);
    } else if (request->status == STATUS_PEER_URL_EXISTS) {
        v2__reply_message(call->web, call->http, 409, false, "membership: peerURL exists");
    } else if (request->status == STATUS_MEMBER_EXISTS) {
        v2__reply_message(call->web, call->http, 409, false, "membership: ID exists");
    } else {
        LOG_WARN(server_log(call->web->api->server), "a request to the /v2/members API failed",
                 log_str("request", request_kind_name(request->kind)),
                 log_str("remote", http_peer(call->http)),
                 log_error(status_row(request->status)->text));
        v2__reply_message(call->web, call->http, 500, false, "Internal Server Error");
    }
}

/* Submits the change without a user: v3 authentication protects the membership, and v2 credentials name no v3 user.
 * The change is therefore rejected while v3 authentication is enabled, as in upstream 3.5. */
static void submit(struct members_call *call, enum request_kind kind, const void *message)
{
    call->request = (struct server_request){
        .kind = kind,
        .who = {.user = SLICE_EMPTY},
        .message = message,
        .encoded = pb_encode_arena(message, http_arena(call->http)),
        .arena = http_arena(call->http),
        .started = loop_now(call->web->api->options.loop),
        .done = on_changed,
    };
    v2_access_submit(&call->access, &call->request);
}

/* Returns true if the media type, without its parameters, is exactly application/json. Otherwise responds with 415. */
static bool require_json(struct members_call *call)
{
    struct slice type = SLICE_EMPTY;
    http_header(call->http, "Content-Type", &type);
    slice_split(type, ';', &type);
    if (slice_eq_str(type, "application/json")) {
        return true;
    }
    v2__reply_message(call->web, call->http, 415, false,
                      arena_printf(http_arena(call->http),
                                   "Bad Content-Type %.*s, accept application/json",
                                   (int)MIN(type.len, 256), (const char *)type.data));
    return false;
}

/* Parses a body such as {"peerURLs":["http://10.0.0.10:2380"]}. If it is invalid, responds with an error and returns
 * false. */
static bool read_urls(struct members_call *call, char ***urls_out, size_t *count_out)
{
    struct arena *arena = http_arena(call->http);
    struct json *json = NULL;
    struct errbuf why = {""};
    struct url_list urls = {0};
    struct buf joined = {0};
    if (!require_json(call)) {
        return false;
    }
    enum err err = json_parse(arena, http_body(call->http), &json, &why);
    const struct json *list = err == ERR_OK ? json_get(json, "peerURLs") : NULL;
    if (list != NULL && list->kind == JSON_ARRAY) {
        for (const struct json *url = list->children.first; url != NULL; url = url->next) {
            buf_append_str(&joined, joined.len == 0 ? "" : ",");
            buf_append_slice(&joined, json_string_or(url, SLICE_EMPTY));
        }
    }
    if (err == ERR_OK && joined.len == 0) {
        err = errf(&why, ERR_INVALID, "no valid URLs given");
    } else if (err == ERR_OK) {
        err = url_list_parse(arena, buf_slice(&joined), &urls, &why);
    }
    buf_fini(&joined);
    if (err != ERR_OK) {
        v2__reply_message(call->web, call->http, 400, false, why.text);
        return false;
    }
    *urls_out = arena_alloc(arena, urls.count * sizeof(char *));
    *count_out = urls.count;
    for (size_t i = 0; i < urls.count; i++) {
        (*urls_out)[i] = arena_strndup(arena, urls.items[i].text, strlen(urls.items[i].text));
    }
    return true;
}

/* Parses the hexadecimal member ID of the path into call->id. Otherwise responds with an error and returns false. */
static bool read_id(struct members_call *call)
{
    if (call->name.len == 0) {
        const struct http_field fields[] = {
            {SLICE("Content-Type"), SLICE("text/plain; charset=utf-8")},
            {SLICE("X-Content-Type-Options"), SLICE("nosniff")},
            {SLICE("X-Etcd-Cluster-Id"), v2__cluster_id(call->web, call->http)},
        };
        web__reply_fields(call->web, call->http, 405, fields, ARRAY_LEN(fields),
                          SLICE("Method Not Allowed\n"));
        return false;
    }
    if (slice_hex_to_u64(call->name, &call->id) != ERR_OK) {
        v2__reply_message(call->web, call->http, 404, false,
                          arena_printf(http_arena(call->http), "No such member: %.*s",
                                       (int)MIN(call->name.len, 256),
                                       (const char *)call->name.data));
        return false;
    }
    return true;
}

static void on_access(struct v2_access *access, bool is_allowed)
{
    struct members_call *call = CONTAINER_OF(access, struct members_call, access);
    struct slice method = http_method(call->http);
    if (!is_allowed) {
        v2__reply_message(call->web, call->http, 401, true, "Insufficient credentials");
    } else if (slice_eq_str(method, "POST")) {
        call->add = (Etcdserverpb__MemberAddRequest)ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
        if (read_urls(call, &call->add.peerurls, &call->add.n_peerurls)) {
            submit(call, REQUEST_MEMBER_ADD, &call->add);
        }
    } else if (slice_eq_str(method, "DELETE") && read_id(call)) {
        call->remove = (Etcdserverpb__MemberRemoveRequest)ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
        call->remove.id = call->id;
        submit(call, REQUEST_MEMBER_REMOVE, &call->remove);
    } else if (slice_eq_str(method, "PUT") && read_id(call)) {
        call->update = (Etcdserverpb__MemberUpdateRequest)ETCDSERVERPB__MEMBER_UPDATE_REQUEST__INIT;
        call->update.id = call->id;
        if (read_urls(call, &call->update.peerurls, &call->update.n_peerurls)) {
            submit(call, REQUEST_MEMBER_UPDATE, &call->update);
        }
    }
}

void v2__members(const struct web *web, struct http_request *request, struct slice name)
{
    if (!v2__allows(web, request, "GET,POST,DELETE,PUT")) {
        return;
    }
    if (!slice_eq_str(http_method(request), "GET")) {
        struct members_call *call = ARENA_NEW(http_arena(request), struct members_call);
        call->web = web;
        call->http = request;
        call->name = name;
        call->access = (struct v2_access){.web = web, .http = request, .done = on_access};
        v2_access_check(&call->access);
    } else if (name.len == 0) {
        list_members(web, request);
    } else if (slice_eq_str(name, "leader")) {
        show_leader(web, request);
    } else {
        v2__reply_message(web, request, 404, false, "Not found");
    }
}

static int compare_strings(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* The client URLs of all members, sorted. */
void v2__machines(const struct web *web, struct http_request *request)
{
    const struct member_set *set = server_members(web->api->server);
    size_t count = 0;
    struct buf text = {0};
    if (!v2__allows(web, request, "GET,HEAD")) {
        return;
    }
    const char **urls = arena_alloc(
        http_arena(request), (member_set_count(set) * MEMBER_URLS_MAX + 1) * sizeof(urls[0]));
    for (size_t i = 0; i < member_set_count(set); i++) {
        const struct member_urls *member_urls = &member_set_at(set, i)->client_urls;
        for (size_t k = 0; k < member_urls->count; k++) {
            urls[count++] = member_urls->urls[k];
        }
    }
    qsort(urls, count, sizeof(urls[0]), compare_strings);
    for (size_t i = 0; i < count; i++) {
        buf_append_str(&text, i == 0 ? "" : ", ");
        buf_append_str(&text, urls[i]);
    }
    web__reply(web, request, 200, NULL, buf_slice(&text));
    buf_fini(&text);
}

/* ---- statistics ------------------------------------------------------------------------------ */

bool v2__stats(const struct web *web, struct http_request *request, struct slice name)
{
    struct server *server = web->api->server;
    struct buf text = {0};
    bool is_store = slice_eq_str(name, "/store");
    bool is_leader = slice_eq_str(name, "/leader");
    if (!is_store && !is_leader && !slice_eq_str(name, "/self")) {
        return false;
    }
    if (!v2__allows(web, request, "GET")) {
        return true;
    }
    if (is_store) {
        v2store_write_stats(server_v2store(server), &text);
    } else if (!is_leader) {
        server_write_self_stats(server, &text);
    } else if (!server_write_leader_stats(server, &text)) {
        v2__reply_message(web, request, 403, true, "not current leader");
        return true;
    }
    web__reply(web, request, 200, "application/json", buf_slice(&text));
    buf_fini(&text);
    return true;
}
