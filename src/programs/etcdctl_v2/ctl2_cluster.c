/* The v2 commands cluster-health and member. */
#include "programs/etcdctl_v2/ctl2_priv.h"

#include "base/text/gotext.h"
#include "base/text/json_writer.h"
#include "base/text/url.h"

#define MEMBERS "/v2/members"

/* ---- members --------------------------------------------------------------------------------- */

const char *ctl2__join(struct ctl2 *ctl, const char *const *items, const char *separator)
{
    struct buf text = {0};
    for (size_t i = 0; items[i] != NULL; i++) {
        buf_printf(&text, "%s%s", i > 0 ? separator : "", items[i]);
    }
    const char *copy = arena_strndup(&ctl->arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

static const char *text_of(const struct json *json, const char *name)
{
    return (const char *)json_string_or(json_get(json, name), SLICE("")).data;
}

static const char *const *texts_of(struct ctl2 *ctl, const struct json *json, const char *name)
{
    const struct json *list = json_get(json, name);
    size_t count = list != NULL && list->kind == JSON_ARRAY ? list->children.count : 0;
    const char **items = arena_alloc(&ctl->arena, (count + 1) * sizeof(*items));
    const struct json *item = count > 0 ? list->children.first : NULL;
    for (size_t i = 0; i < count; i++, item = item->next) {
        items[i] = (const char *)json_string_or(item, SLICE("")).data;
    }
    items[count] = NULL;
    return items;
}

static struct ctl2_member member_of(struct ctl2 *ctl, const struct json *json)
{
    return (struct ctl2_member){
        .id = text_of(json, "id"),
        .name = text_of(json, "name"),
        .peer_urls = texts_of(ctl, json, "peerURLs"),
        .client_urls = texts_of(ctl, json, "clientURLs"),
    };
}

/* Sends a request, and parses the JSON of a response with this status. On failure it returns false and sets
 * *why. */
static bool request_json(struct ctl2 *ctl, const struct urfave_call *call,
                         const struct client2_request *request, unsigned status,
                         struct client2_response *response, struct json **out, struct errbuf *why)
{
    ctl2__request(ctl, call, request, response);
    if (response->err != ERR_OK) {
        errf(why, response->err, "%s", response->why);
        return false;
    }
    if (response->status != status) {
        errf(why, ERR_INVALID, "unexpected status code %u", response->status);
        return false;
    }
    return ctl2__read_json(ctl, response, out, why) == ERR_OK;
}

bool ctl2__list_members(struct ctl2 *ctl, const struct urfave_call *call, struct ctl2_members *out,
                        struct client2_response *response, struct errbuf *why)
{
    const struct client2_request request = {.method = "GET", .path = MEMBERS, .query = ""};
    struct client2_response own = {.err = ERR_OK};
    struct json *json = NULL;
    response = response == NULL ? &own : response;
    if (!request_json(ctl, call, &request, 200, response, &json, why)) {
        return false;
    }
    const struct json *list = json_get(json, "members");
    size_t count = list != NULL && list->kind == JSON_ARRAY ? list->children.count : 0;
    struct ctl2_member *items = arena_alloc(&ctl->arena, count * sizeof(*items));
    const struct json *item = count > 0 ? list->children.first : NULL;
    for (size_t i = 0; i < count; i++, item = item->next) {
        items[i] = member_of(ctl, item);
    }
    *out = (struct ctl2_members){items, count};
    return true;
}

int ctl2__member_list_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    const struct client2_request request = {
        .method = "GET", .path = MEMBERS "/leader", .query = ""};
    struct ctl2_members members;
    struct client2_response response;
    struct json *leader = NULL;
    struct errbuf why;
    if (urfave_narg(call) != 0) {
        return ctl2__fail_plain(ctl, "No arguments accepted");
    }
    int code = ctl2__open(ctl, call, true);
    if (code != CTL2_OK) {
        return code;
    }
    if (!ctl2__list_members(ctl, call, &members, NULL, &why)) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    if (!request_json(ctl, call, &request, 200, &response, &leader, &why)) {
        return ctl2__fail_plain(ctl, "Failed to get leader:  %s", why.text);
    }
    for (size_t i = 0; i < members.count; i++) {
        const struct ctl2_member *member = &members.items[i];
        const char *peer_urls = ctl2__join(ctl, member->peer_urls, ",");
        if (member->name[0] == 0) {
            buf_printf(&ctl->out, "%s[unstarted]: peerURLs=%s\n", member->id, peer_urls);
        } else {
            buf_printf(&ctl->out, "%s: name=%s peerURLs=%s clientURLs=%s isLeader=%s\n", member->id,
                       member->name, peer_urls, ctl2__join(ctl, member->client_urls, ","),
                       strcmp(member->id, text_of(leader, "id")) == 0 ? "true" : "false");
        }
    }
    return CTL2_OK;
}

/* ---- changes --------------------------------------------------------------------------------- */

/* Sets the request body to {"peerURLs":["http://..."]}. ERR_INVALID has the message of upstream's types.NewURLs. */
static FALLIBLE set_peer_urls(struct ctl2 *ctl, const char *text, struct client2_request *request,
                              struct errbuf *why)
{
    struct url_list urls;
    struct buf body = {0};
    TRY(url_list_parse(&ctl->arena, slice_str(text), &urls, why));
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_open_array(&json, "peerURLs");
    for (size_t i = 0; i < urls.count; i++) {
        json_put_str(&json, nullptr, urls.items[i].text);
    }
    json_close(&json);
    json_end(&json);
    request->content_type = "application/json";
    request->body = slice_of(arena_dup(&ctl->arena, body.data, body.len), body.len);
    buf_fini(&body);
    return ERR_OK;
}

/* Prints the message of an error response, {"message":"..."}, and returns the exit code. */
static int fail_with_server_message(struct ctl2 *ctl, const struct client2_response *response)
{
    struct json *json = NULL;
    struct errbuf why;
    if (ctl2__read_json(ctl, response, &json, &why) != ERR_OK) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    return ctl2__fail_plain(ctl, "%s", text_of(json, "message"));
}

static void print_quoted(struct ctl2 *ctl, const char *name, const char *value)
{
    buf_printf(&ctl->out, "%s=", name);
    go_quote(slice_str(value), &ctl->out);
    buf_append_byte(&ctl->out, '\n');
}

/* Prints the environment variables with which to start the new member. */
static void print_start_variables(struct ctl2 *ctl, const struct ctl2_members *members,
                                  const char *id, const char *name)
{
    struct buf cluster = {0};
    for (size_t i = 0; i < members->count; i++) {
        const struct ctl2_member *member = &members->items[i];
        for (const char *const *url = member->peer_urls; *url != NULL; url++) {
            buf_printf(&cluster, "%s%s=%s", cluster.len > 0 ? "," : "",
                       strcmp(member->id, id) == 0 ? name : member->name, *url);
        }
    }
    buf_append_byte(&ctl->out, '\n');
    print_quoted(ctl, "ETCD_NAME", name);
    print_quoted(ctl, "ETCD_INITIAL_CLUSTER", buf_cstr(&cluster));
    print_quoted(ctl, "ETCD_INITIAL_CLUSTER_STATE", "existing");
    buf_fini(&cluster);
}

int ctl2__member_add_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request = {.method = "POST", .path = MEMBERS, .query = ""};
    struct client2_response response;
    struct ctl2_members members;
    struct json *json = NULL;
    struct errbuf why;
    if (urfave_narg(call) != 2) {
        return ctl2__fail_plain(ctl, "Provide a name and a single member peerURL");
    }
    int code = ctl2__open(ctl, call, true);
    if (code != CTL2_OK) {
        return code;
    }
    if (set_peer_urls(ctl, urfave_arg(call, 1), &request, &why) != ERR_OK) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    bool is_added = request_json(ctl, call, &request, 201, &response, &json, &why);
    if (response.err == ERR_OK && response.status == 409) {
        return fail_with_server_message(ctl, &response);
    }
    if (!is_added) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    const char *name = urfave_arg(call, 0);
    const char *id = text_of(json, "id");
    buf_printf(&ctl->out, "Added member named %s with ID %s to cluster\n", name, id);
    if (!ctl2__list_members(ctl, call, &members, NULL, &why)) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    print_start_variables(ctl, &members, id, name);
    return CTL2_OK;
}

/* Returns true if a member has this ID. If the argument is a member's name, it prints a hint with the ID. */
static bool knows_member(struct ctl2 *ctl, const struct ctl2_members *members, const char *id)
{
    bool is_known = false;
    for (size_t i = 0; i < members->count; i++) {
        const struct ctl2_member *member = &members->items[i];
        is_known = is_known || strcmp(member->id, id) == 0;
        if (strcmp(member->name, id) == 0) {
            buf_printf(
                &ctl->err,
                "Found a member named %s; if this is correct, please use its ID, eg:\n"
                "\tetcdctl member remove %s\n"
                "For more details, read the documentation at https://github.com/etcd-io/etcd/"
                "blob/master/Documentation/runtime-configuration"
                ".md#remove-a-member\n\n",
                member->name, member->id);
        }
    }
    return is_known;
}

int ctl2__member_remove_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request = {.method = "DELETE", .query = ""};
    struct client2_response response;
    struct ctl2_members members;
    struct errbuf why;
    if (urfave_narg(call) != 1) {
        return ctl2__fail_plain(ctl, "Provide a single member ID");
    }
    int code = ctl2__open(ctl, call, true);
    if (code != CTL2_OK) {
        return code;
    }
    const char *id = urfave_arg(call, 0);
    if (!ctl2__list_members(ctl, call, &members, NULL, &why)) {
        return ctl2__fail_plain(ctl, "Error while verifying ID against known members: %s",
                                why.text);
    }
    if (!knows_member(ctl, &members, id)) {
        return ctl2__fail_plain(ctl, "Couldn't find a member in the cluster with an ID of %s.", id);
    }
    request.path = ctl2__path(ctl, MEMBERS, id);
    ctl2__request(ctl, call, &request, &response);
    if (response.err != ERR_OK) {
        return ctl2__fail_plain(ctl, "Received an error trying to remove member %s: %s", id,
                                response.why);
    }
    if (response.status != 204 && response.status != 410) {
        return ctl2__fail_plain(
            ctl, "Received an error trying to remove member %s: unexpected status code %u", id,
            response.status);
    }
    buf_printf(&ctl->out, "Removed member %s from cluster\n", id);
    return CTL2_OK;
}

int ctl2__member_update_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_request request = {.method = "PUT", .query = ""};
    struct client2_response response;
    struct errbuf why;
    if (urfave_narg(call) != 2) {
        return ctl2__fail_plain(ctl, "Provide an ID and a list of comma separated peerURL (0xabcd "
                                     "http://example.com,http://example1.com)");
    }
    int code = ctl2__open(ctl, call, true);
    if (code != CTL2_OK) {
        return code;
    }
    request.path = ctl2__path(ctl, MEMBERS, urfave_arg(call, 0));
    if (set_peer_urls(ctl, urfave_arg(call, 1), &request, &why) != ERR_OK) {
        return ctl2__fail_plain(ctl, "%s", why.text);
    }
    ctl2__request(ctl, call, &request, &response);
    if (response.err != ERR_OK) {
        return ctl2__fail_plain(ctl, "%s", response.why);
    }
    if (response.status == 404 || response.status == 409) {
        return fail_with_server_message(ctl, &response);
    }
    if (response.status != 204) {
        return ctl2__fail_plain(ctl, "unexpected status code %u", response.status);
    }
    buf_printf(&ctl->out, "Updated member with ID %s in cluster\n", urfave_arg(call, 0));
    return CTL2_OK;
}

/* ---- cluster-health -------------------------------------------------------------------------- */

#define HEALTH_RESPONSE_MAX ((size_t)64 * 1024)
#define HEALTH_PAUSE_NS (10 * NS_PER_SEC)

struct health_check {
    struct ctl2 *ctl;
    struct errbuf why; /* "": the member has responded */
    bool is_healthy;
    bool is_done;
};

static void on_health(struct http_fetch *, const struct http_fetch_response *response, void *ctx)
{
    struct health_check *health_check = ctx;
    struct ctl2 *ctl = health_check->ctl;
    struct json *json = NULL;
    health_check->is_done = true;
    if (response->err != ERR_OK) {
        errf(&health_check->why, response->err, "%s", response->why);
        return;
    }
    const struct client2_response copy = {.body = response->body};
    if (ctl2__read_json(ctl, &copy, &json, &health_check->why) == ERR_OK) {
        const struct json *health = json_get(json, "health");
        health_check->is_healthy = slice_eq_str(json_string_or(health, SLICE_EMPTY), "true") ||
                                   json_bool_or(health, false);
        health_check->why.text[0] = 0;
    }
}

static void request_health(struct ctl2 *ctl, const struct urfave_call *call, const char *url,
                           struct health_check *out)
{
    const struct http_fetch_options options = {
        .url = url,
        .method = "GET",
        .target = "/health",
        .response_max = HEALTH_RESPONSE_MAX,
        .total_ns = ctl2__total_timeout_ns(call),
        .done = on_health,
        .ctx = out,
    };
    *out = (struct health_check){.ctl = ctl};
    if (ctl2__open_tls(ctl, call, url, &out->why) != ERR_OK) {
        return;
    }
    struct http_fetch *fetch = http_fetch_start(ctl->http, &options);
    ctl2__wait(ctl, &out->is_done);
    if (!out->is_done) {
        http_fetch_cancel(&fetch);
    }
}

/* Tries the member's client URLs until one responds, and prints the result. Returns true if it is healthy. */
static bool check_member(struct ctl2 *ctl, const struct urfave_call *call,
                         const struct ctl2_member *member)
{
    struct health_check health_check;
    if (member->client_urls[0] == NULL) {
        buf_printf(&ctl->out, "member %s is unreachable: no available published client urls\n",
                   member->id);
        return false;
    }
    for (const char *const *url = member->client_urls; *url != NULL && ctl->signum == 0; url++) {
        request_health(ctl, call, *url, &health_check);
        if (health_check.why.text[0] == 0) {
            const char *state = health_check.is_healthy ? "healthy" : "unhealthy";
            buf_printf(&ctl->out, "member %s is %s: got %s result from %s\n", member->id, state,
                       state, *url);
            return health_check.is_healthy;
        }
        buf_printf(&ctl->out,
                   "failed to check the health of member %s on %s: Get \"%s/health\": %s\n",
                   member->id, *url, *url, health_check.why.text);
    }
    buf_printf(&ctl->out, "member %s is unreachable: [%s] are all unreachable\n", member->id,
               ctl2__join(ctl, member->client_urls, " "));
    return false;
}

static bool check_cluster(struct ctl2 *ctl, const struct urfave_call *call,
                          const struct ctl2_members *members)
{
    size_t healthy = 0;
    for (size_t i = 0; i < members->count; i++) {
        healthy += check_member(ctl, call, &members->items[i]);
    }
    buf_printf(&ctl->out, "cluster is %s\n",
               healthy == members->count ? "healthy"
               : healthy == 0            ? "unavailable"
                                         : "degraded");
    return healthy == members->count;
}

int ctl2__cluster_health_run(const struct urfave_call *call)
{
    struct ctl2 *ctl = ctl2_of(call);
    struct client2_response response;
    struct ctl2_members members;
    struct errbuf why;
    bool is_forever = urfave_bool(call, "forever");
    int code = ctl2__open(ctl, call, false);
    if (code != CTL2_OK) {
        return code;
    }
    if (!ctl2__list_members(ctl, call, &members, &response, &why)) {
        buf_append_str(&ctl->out, "cluster may be unhealthy: failed to list members\n");
        return response.err != ERR_OK ? ctl2__fail_response(ctl, CTL2_SERVER_ERROR, &response)
                                      : ctl2__fail(ctl, CTL2_SERVER_ERROR, why.text);
    }
    if (is_forever) {
        ctl2__catch_signals(ctl);
    }
    bool is_healthy = check_cluster(ctl, call, &members);
    while (is_forever && ctl->signum == 0) {
        buf_append_str(&ctl->out, "\nnext check after 10 second...\n\n");
        ctl2__sleep(ctl, HEALTH_PAUSE_NS);
        if (ctl->signum == 0) {
            check_cluster(ctl, call, &members);
        }
    }
    return is_forever ? ctl2__signal_code(ctl) : is_healthy ? CTL2_OK : CTL2_NOT_HEALTHY;
}
