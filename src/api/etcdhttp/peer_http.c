/* The short HTTP requests that other members and tools send to the peer port. Paths under /raft are served by
 * src/peer.
 *
 * Compatibility: a member that joins or bootstraps a cluster gets the member list from GET /members. */
#include "api/api_priv.h"

#include "base/text/json_writer.h"
#include "state/membership/member.h"

#include "rpc.pb-c.h"

/* Responds with 200 and the header X-Etcd-Cluster-Id. */
void web__reply_with_cluster(const struct web *web, struct http_request *request, const char *type,
                             struct slice body)
{
    const char *id = arena_printf(http_arena(request), "%llx",
                                  (unsigned long long)server_cluster_id(web->api->server));
    const struct http_field fields[] = {
        {SLICE("Content-Type"), slice_str(type)},
        {SLICE("X-Etcd-Cluster-Id"), slice_str(id)},
    };
    web__reply_fields(web, request, 200, fields, ARRAY_LEN(fields), body);
}

static void reply_with_members(const struct web *web, struct http_request *request)
{
    const struct member_set *set = server_members(web->api->server);
    struct buf out = {0};
    struct json_writer json = json_begin_array(&out, JSON_ESCAPE_GO);
    for (size_t i = 0; i < member_set_count(set); i++) {
        member_encode_row(member_set_at(set, i), json_slot(&json, nullptr));
    }
    json_end_line(&json);
    web__reply_with_cluster(web, request, "application/json", buf_slice(&out));
    buf_fini(&out);
}

static void serve_members(const struct web *web, struct http_request *request)
{
    if (web__is_get(web, request)) {
        reply_with_members(web, request);
    }
}

/* GET /members/links: the state of this member's connections to its peers. */
static void serve_links(const struct web *web, struct http_request *request)
{
    struct buf out = {0};
    if (web__is_get(web, request)) {
        server_write_links(web->api->server, &out);
        web__reply_with_cluster(web, request, "application/json", buf_slice(&out));
    }
    buf_fini(&out);
}

/* GET /members/contact: whether this member has just exchanged messages with its leader, or as leader with a quorum. */
static void serve_contact(const struct web *web, struct http_request *request)
{
    if (web__is_get(web, request)) {
        web__reply_with_cluster(web, request, "application/json",
                                slice_str(server_has_contact(web->api->server) ? "true" : "false"));
    }
}

/* Reports whether a downgrade is in progress. */
static void serve_downgrade_enabled(const struct web *web, struct http_request *request)
{
    if (web__is_get(web, request)) {
        bool is_enabled = server_downgrade(web->api->server).major != 0;
        web__reply_with_cluster(web, request, "text/plain",
                                is_enabled ? SLICE("true") : SLICE("false"));
    }
}

/* Returns the cluster version that the peer port reports to a joining member.
 *
 * Compatibility: during a downgrade, it is the target plus one minor version, because upstream etcd joins only a
 * cluster that reports that. Upstream members report the target itself, and so reject the very release that the
 * downgrade is for. */
const char *web__version_to_join(const struct web *web, struct http_request *request)
{
    struct version version = server_downgrade(web->api->server);
    char *text = arena_alloc(http_arena(request), VERSION_TEXT);
    if (version.major == 0) {
        /* Without a cluster version report 3.0.0, because upstream refuses to join without one. A leader records
         * that version too while a member has not started. */
        const char *decided = server_cluster_version(web->api->server);
        return decided[0] != '\0' ? decided : "3.0.0";
    }
    version.minor++;
    version_write(version, text);
    return text;
}

/* ---- a learner becomes a voter ---------------------------------------------------------------- */

#define PROMOTE "/members/promote/"

struct promotion {
    const struct web *web;
    struct http_request *http;
    struct server_request request;
    Etcdserverpb__MemberPromoteRequest message;
};

/* Compatibility: upstream members recognize the errors by these status codes and messages. */
static void on_promoted(struct server_request *request)
{
    static const struct {
        enum status status;
        unsigned http;
        const char *text; /* NULL: the default message of the status */
    } errors[] = {
        {STATUS_MEMBER_NOT_FOUND, 404, "membership: ID not found"},
        {STATUS_MEMBER_NOT_LEARNER, 412, "membership: can only promote a learner member"},
        {STATUS_LEARNER_NOT_READY, 412, NULL},
    };
    struct promotion *promotion = CONTAINER_OF(request, struct promotion, request);
    const char *text = status_row(request->status)->text;
    unsigned http = 500;
    if (request->status == STATUS_OK) {
        reply_with_members(promotion->web, promotion->http);
        return;
    }
    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        if (errors[i].status == request->status) {
            http = errors[i].http;
            text = errors[i].text == NULL ? text : errors[i].text;
        }
    }
    /* An automatic promotion, which no operator has requested, gets the server's detailed reason. */
    web__reply_error(promotion->web, promotion->http, http,
                     request->is_automatic && request->text != NULL ? request->text : text);
}

static bool is_from_own_cluster(const struct web *web, const struct http_request *http)
{
    struct slice value = SLICE_EMPTY;
    uint64_t cluster_id = 0;
    return http_header(http, "X-Etcd-Cluster-Id", &value) &&
           slice_hex_to_u64(value, &cluster_id) == ERR_OK &&
           cluster_id == server_cluster_id(web->api->server);
}

/* Authorizes a forwarded promotion. An upstream follower forwards its client's token, which is checked here as
 * upstream checks it. An etcd.c member sends the cluster ID instead: it has checked the permission itself, and may
 * have no token, because its client used a certificate or because it promotes itself. The cluster ID is no secret.
 * Such a request is trusted like a Raft message, and like those it is protected only by peer TLS. */
static enum status may_promote(const struct web *web, struct http_request *http)
{
    struct server *server = web->api->server;
    struct slice value = SLICE_EMPTY;
    struct identity who;
    if (is_from_own_cluster(web, http)) {
        return STATUS_OK;
    }
    struct slice token =
        http_header(http, "Authorization", &value) ? grpc_strip_bearer(value) : SLICE_EMPTY;
    enum status status = server_identify(server, token, http_arena(http), &who);
    return status == STATUS_OK ? server_permits_admin(server, &who) : status;
}

/* POST /members/promote/<decimal ID>: a follower forwards a MemberPromote to the leader. */
static void promote(const struct web *web, struct http_request *http, struct slice id)
{
    struct promotion *promotion = ARENA_NEW(http_arena(http), struct promotion);
    Etcdserverpb__MemberPromoteRequest message = ETCDSERVERPB__MEMBER_PROMOTE_REQUEST__INIT;
    if (!slice_eq(http_method(http), SLICE("POST"))) {
        web__reply_error(web, http, 405, "Method Not Allowed");
        return;
    }
    if (slice_to_u64(id, &message.id) != ERR_OK) {
        web__reply_error(web, http, 404,
                         arena_printf(http_arena(http), "member %.*s not found in cluster",
                                      (int)id.len, (const char *)id.data));
        return;
    }
    enum status status = may_promote(web, http);
    if (status != STATUS_OK) {
        LOG_WARN(server_log(web->api->server), "failed to promote a member",
                 log_hex("member-id", message.id), log_str("remote", http_peer(http)),
                 log_error(status_row(status)->text));
        web__reply_error(web, http, 500, status_row(status)->text); /* upstream's status */
        return;
    }
    *promotion = (struct promotion){
        .web = web,
        .http = http,
        .message = message,
        .request = {.kind = REQUEST_MEMBER_PROMOTE,
                    .is_forwarded = true,
                    .is_automatic = slice_eq_str(http_query(http), "automatic"),
                    .message = &promotion->message,
                    .arena = http_arena(http),
                    .started = loop_now(web->api->options.loop),
                    .done = on_promoted},
    };
    server_submit(web->api->server, &promotion->request);
}

/* ---- a joining host replaces a member --------------------------------------------------------- */

#define REPLACE "/members/replace/"

struct replacement {
    const struct web *web;
    struct http_request *http;
    struct server_request request;
    Etcdserverpb__MemberRemoveRequest message;
};

/* Responds with the member list. An unknown member gets 410, because 404 means that the leader lacks this route. */
static void on_replaced(struct server_request *request)
{
    struct replacement *replacement = CONTAINER_OF(request, struct replacement, request);
    if (request->status == STATUS_OK) {
        reply_with_members(replacement->web, replacement->http);
        return;
    }
    web__reply_error(replacement->web, replacement->http,
                     request->status == STATUS_MEMBER_NOT_FOUND ? 410 : 412,
                     request->text != NULL ? request->text : status_row(request->status)->text);
}

/* POST /members/replace/<decimal ID>: a follower forwards the removal of a member that a host started with --join
 * replaces. The follower has checked its client's permission, and is trusted as in may_promote(). */
static void replace(const struct web *web, struct http_request *http, struct slice id)
{
    struct replacement *replacement = ARENA_NEW(http_arena(http), struct replacement);
    Etcdserverpb__MemberRemoveRequest message = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    if (!slice_eq(http_method(http), SLICE("POST"))) {
        web__reply_error(web, http, 405, "Method Not Allowed");
        return;
    }
    if (!is_from_own_cluster(web, http)) {
        web__reply_error(web, http, 412, "cluster ID mismatch");
        return;
    }
    if (slice_to_u64(id, &message.id) != ERR_OK) {
        web__reply_error(web, http, 400, "invalid member ID");
        return;
    }
    *replacement = (struct replacement){
        .web = web,
        .http = http,
        .message = message,
        .request = {.kind = REQUEST_MEMBER_REMOVE,
                    .is_forwarded = true,
                    .is_automatic = true,
                    .message = &replacement->message,
                    .arena = http_arena(http),
                    .started = loop_now(web->api->options.loop),
                    .done = on_replaced},
    };
    server_submit(web->api->server, &replacement->request);
}

/* ---- paths ----------------------------------------------------------------------------------- */

bool web__peer(const struct web *web, struct http_request *request, struct slice path)
{
    static const struct {
        const char *path;
        void (*serve)(const struct web *web, struct http_request *request);
    } routes[] = {
        {"/members", serve_members},
        {"/downgrade/enabled", serve_downgrade_enabled},
        {"/members/links", serve_links},
        {"/members/contact", serve_contact},
        {"/members/hashkv", web__peer_hash},
        {"/leases", web__peer_renew},
        {"/leases/internal", web__peer_lease_time},
    };
    for (size_t i = 0; i < ARRAY_LEN(routes); i++) {
        if (slice_eq_str(path, routes[i].path)) {
            routes[i].serve(web, request);
            return true;
        }
    }
    if (slice_starts(path, SLICE(PROMOTE))) {
        promote(web, request, slice_skip(path, sizeof(PROMOTE) - 1));
        return true;
    }
    if (slice_starts(path, SLICE(REPLACE))) {
        replace(web, request, slice_skip(path, sizeof(REPLACE) - 1));
        return true;
    }
    return false;
}
