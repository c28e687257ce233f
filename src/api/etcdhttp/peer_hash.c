/* GET /members/hashkv on the peer port: returns the hash of this member's data at a revision, for the corruption
 * checks of other members (server/background/integrity/hash_collector.c).
 *
 * Compatibility: upstream's HashKVRequest and HashKVResponse in JSON, with its status codes and error messages. */
#include "api/api_priv.h"

#include "base/text/json_writer.h"
#include "codec/json/json.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"

struct hash_call {
    const struct web *web;
    struct http_request *http;
    Etcdserverpb__HashKVRequest message;
    struct server_request request;
};

static void reply_with_error(struct hash_call *call)
{
    const char *text = status_row(call->request.status)->text;
    if (call->request.status == STATUS_COMPACTED) {
        text = "mvcc: required revision has been compacted";
    } else if (call->request.status == STATUS_FUTURE_REVISION) {
        text = "mvcc: required revision is a future revision";
    }
    web__reply_error(call->web, call->http, 400, text);
}

static void on_done(struct server_request *request)
{
    struct hash_call *call = CONTAINER_OF(request, struct hash_call, request);
    void *decoded = NULL;
    if (request->status != STATUS_OK ||
        pb_decode(request->arena, &etcdserverpb__hash_kvresponse__descriptor, request->reply,
                  &decoded, NULL) != ERR_OK) {
        reply_with_error(call);
        return;
    }
    const Etcdserverpb__HashKVResponse *hash = decoded;
    struct buf body = {0};
    struct json_writer json = json_begin_object(&body, JSON_ESCAPE_GO);
    json_open_object(&json, "header");
    json_put_i64(&json, "revision", hash->header->revision);
    json_close(&json);
    json_put_u64(&json, "hash", hash->hash);
    json_put_i64(&json, "compact_revision", hash->compact_revision);
    json_put_i64(&json, "hash_revision", hash->hash_revision);
    json_end(&json);
    web__reply_with_cluster(call->web, call->http, "application/json", buf_slice(&body));
    buf_fini(&body);
}

/* Parses the request. If it is invalid or meant for another cluster, responds with an error and returns false. */
static bool read_request(const struct web *web, struct http_request *http, int64_t *revision_out)
{
    struct json *json = NULL;
    struct slice cluster = SLICE_EMPTY;
    uint64_t cluster_id = 0;
    uint64_t revision = 0;
    if (!web__is_get(web, http)) {
        return false;
    }
    if (http_header(http, "X-Etcd-Cluster-Id", &cluster) && cluster.len > 0 &&
        (slice_hex_to_u64(cluster, &cluster_id) != ERR_OK ||
         cluster_id != server_cluster_id(web->api->server))) {
        web__reply_error(web, http, 412, "cluster ID mismatch");
        return false;
    }
    enum err err = json_parse(http_arena(http), http_body(http), &json, NULL);
    const struct json *revision_json = err == ERR_OK ? json_get(json, "revision") : NULL;
    bool is_bad = revision_json != NULL && json_to_u64(revision_json, &revision) != ERR_OK;
    if (err != ERR_OK || json->kind != JSON_OBJECT || is_bad || revision > INT64_MAX) {
        web__reply_error(web, http, 400, "error unmarshalling request");
        return false;
    }
    *revision_out = (int64_t)revision;
    return true;
}

void web__peer_hash(const struct web *web, struct http_request *http)
{
    int64_t revision = 0;
    if (!read_request(web, http, &revision)) {
        return;
    }
    struct hash_call *call = ARENA_NEW(http_arena(http), struct hash_call);
    call->web = web;
    call->http = http;
    etcdserverpb__hash_kvrequest__init(&call->message);
    call->message.revision = revision;
    call->request = (struct server_request){
        .kind = REQUEST_HASH_KV,
        .is_serializable = true,
        .message = &call->message,
        .arena = http_arena(http),
        .done = on_done,
    };
    server_submit_own(web->api->server, &call->request);
}
