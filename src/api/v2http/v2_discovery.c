/* GET /new?size=3 (--enable-discovery-service): creates a token for --discovery, like the public discovery service,
 * in this cluster's own v2 store.
 *
 * A token is a directory /_etcd/registry/<32 hex digits> with the key _config/size. Its TTL removes tokens that were
 * never used, and those whose clusters were bootstrapped long ago. At most TOKENS_MAX exist.
 *
 * Source: github.com/coreos/discovery.etcd.io, handlers/new.go. */
#include "api/v2http/v2_priv.h"

#include "base/text/gotext.h"
#include "codec/proto/pb.h"
#include "raft/types.h"

#include <inttypes.h>

#define REGISTRY "/_etcd/registry"
#define SIZE_DEFAULT 3
#define TOKENS_MAX 1000
#define TOKEN_LIFE_NS (7 * 24 * 3600 * (int64_t)NS_PER_SEC)

struct token_call {
    const struct web *web;
    struct http_request *http;
    struct v2_access access;
    struct server_request request;
    Etcdserverpb__Request message;
    int64_t size;
    const char *token;
    bool has_directory; /* The first of the two writes has succeeded. */
};

static void reply_failure(struct token_call *call, const char *why)
{
    LOG_WARN(server_log(call->web->api->server), "failed to create a discovery token",
             log_error(why));
    web__reply_error(call->web, call->http, 400,
                     arena_printf(http_arena(call->http), "Unable to generate token: %s", why));
}

/* Responds with the token's URL. Other hosts use it, so it is based on the advertised client URL. */
static void reply(struct token_call *call)
{
    const struct url_list *urls = &call->web->api->config->advertise_client_urls;
    const char *url = urls->count > 0 ? urls->items[0].text : "";
    size_t len = strlen(url);
    while (len > 0 && url[len - 1] == '/') {
        len--;
    }
    const char *text = arena_printf(http_arena(call->http), "%.*s/v2/keys" REGISTRY "/%s", (int)len,
                                    url, call->token);
    web__reply(call->web, call->http, 200, NULL, slice_str(text));
}

static void submit_next_write(struct token_call *call);

static void on_done(struct server_request *request)
{
    struct token_call *call = CONTAINER_OF(request, struct token_call, request);
    if (request->status == STATUS_LIMIT_EXCEEDED) {
        v2__reply_limited(call->web, call->http, request->text);
        return;
    }
    if (request->status != STATUS_OK) {
        reply_failure(call, request->status == STATUS_OWN_TEXT ? request->text
                                                               : status_row(request->status)->text);
        return;
    }
    const struct v2_response *response = (const void *)request->reply.data;
    if (response->error != V2_OK) {
        reply_failure(call, v2_error_text(response->error));
    } else if (call->has_directory) {
        reply(call);
    } else {
        call->has_directory = true;
        submit_next_write(call);
    }
}

/* Creates the token's directory or, when called again, the size key in it. */
static void submit_next_write(struct token_call *call)
{
    struct server *server = call->web->api->server;
    struct arena *arena = http_arena(call->http);
    const char *path = arena_printf(arena, V2_KEYS REGISTRY "/%s%s", call->token,
                                    call->has_directory ? "/_config/size" : "");
    call->message = v2__new_message();
    call->message.method = arena_printf(arena, "PUT");
    call->message.path = pb_binary(slice_str(path));
    call->message.has_prevexist = true; /* prevExist=false */
    if (call->has_directory) {
        call->message.val = pb_binary(slice_str(arena_printf(arena, "%" PRId64, call->size)));
    } else {
        call->message.dir = true;
        call->message.expiration = env_now_wall(call->web->api->options.env) + TOKEN_LIFE_NS;
    }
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

static void on_access(struct v2_access *access, bool is_allowed)
{
    struct token_call *call = CONTAINER_OF(access, struct token_call, access);
    struct env *env = call->web->api->options.env;
    size_t count = 0;
    if (!is_allowed) {
        v2__reply_error(call->web, call->http, V2_UNAUTHORIZED, "Insufficient credentials", 0);
        return;
    }
    /* Only the number of tokens is needed. */
    mem_free(
        v2store_names(server_v2store(call->web->api->server), SLICE(V2_KEYS REGISTRY), &count));
    if (count >= TOKENS_MAX) {
        reply_failure(call,
                      "the limit of 1000 discovery tokens is reached; each expires after 7 days");
        return;
    }
    call->token = arena_printf(http_arena(call->http), "%016" PRIx64 "%016" PRIx64,
                               env_random_u64(env), env_random_u64(env));
    submit_next_write(call);
}

void v2__new_token(const struct web *web, struct http_request *request)
{
    struct arena *arena = http_arena(request);
    struct token_call *call = ARENA_NEW(arena, struct token_call);
    struct slice text = SLICE_EMPTY;
    struct errbuf why;
    call->web = web;
    call->http = request;
    call->size = SIZE_DEFAULT;
    if (http_query_get(http_query(request), "size", 0, arena, &text) && text.len > 0 &&
        go_parse_int(text, 10, 64, &call->size, &why) != ERR_OK) {
        struct buf quoted = {0};
        go_quote(text, &quoted);
        web__reply_error(
            web, request, 400,
            arena_printf(arena, "strconv.Atoi: parsing %s: %s", buf_cstr(&quoted), why.text));
        buf_fini(&quoted);
        return;
    }
    if (call->size < 1 || call->size > RAFT_MEMBERS_MAX) {
        web__reply_error(
            web, request, 400,
            arena_printf(arena, "the cluster size must be between 1 and %d", RAFT_MEMBERS_MAX));
        return;
    }
    call->access =
        (struct v2_access){.web = web, .http = request, .key = SLICE(REGISTRY), .done = on_access};
    v2_access_check(&call->access);
}
