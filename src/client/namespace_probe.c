#include "client/namespace_probe.h"

#include "client/client_priv.h"
#include "codec/proto/methods.h"
#include "codec/proto/pb.h"
#include "codec/proto/status.h"

#include "rpc.pb-c.h"

/* A proxy holds the probe while it has no connection to a member. */
#define PROBE_TIMEOUT_NS (20 * NS_PER_SEC)

static void on_message(struct grpc_stream *, struct slice, void *)
{
}

/* Returns true if the empty key passed validation, which means that a proxy has prefixed it. With authentication a
 * valid key is denied, because the probe has no token. The text is searched, because a relay may wrap an error in
 * its own words, and an inconclusive probe makes the endpoint unusable. */
static bool was_key_valid(const struct grpc_result *result)
{
    return result->status == GRPC_OK ||
           strstr(result->message, status_text(STATUS_PERMISSION_DENIED)) != NULL ||
           strstr(result->message, status_text(STATUS_USER_EMPTY)) != NULL;
}

/* Marks the endpoint as up if it has no namespace. Rejects it if it has one, or if the result is inconclusive. */
static void on_end(struct grpc_stream *, const struct grpc_result *result, void *ctx)
{
    struct remote *remote = ctx;
    struct errbuf why;
    if (grpc_conn_is_lost(remote->conn)) {
        return; /* The connection reports that itself. */
    }
    bool had_namespace = remote->has_namespace;
    remote->has_namespace = was_key_valid(result);
    if (remote->has_namespace) {
        if (!had_namespace) {
            LOG_WARN(remote->client->namespace_log,
                     "not using an endpoint, because it is a gRPC proxy with --namespace",
                     log_str("endpoint", remote->endpoint.text));
        }
        client__remote_reject(remote, CLIENT_NAMESPACE_ERROR);
    } else if (strstr(result->message, status_text(STATUS_EMPTY_KEY)) != NULL ||
               result->status == GRPC_UNIMPLEMENTED) { /* no proxy: all of them have Txn */
        client__remote_up(remote);
    } else {
        errf(&why, ERR_IO, "cannot check whether %s is a gRPC proxy with --namespace: %s",
             remote->endpoint.text, result->message);
        client__remote_reject(remote, why.text);
    }
}

/* Sends the probe, and keeps the endpoint down until it ends. It uses a stream, which, unlike a unary call, can be
 * freed without a callback when its connection is replaced. */
void client__probe_namespace(struct remote *remote)
{
    static const struct grpc_stream_handler handler = {.message = on_message, .end = on_end};
    struct client *client = remote->client;
    struct grpc_metadata metadata[CLIENT_METADATA_MAX];
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *compares[] = {&compare};
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct buf request = {0};
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    txn.compare = compares;
    txn.n_compare = 1;
    pb_encode(&txn, &request);
    size_t count = client__metadata(client, false, metadata);
    remote->is_up = false;
    remote->probe = grpc_stream_open(remote->conn, method_path(METHOD_TXN), metadata, count,
                                     loop_now(client->loop) + PROBE_TIMEOUT_NS, &handler, remote);
    grpc_stream_send(remote->probe, buf_slice(&request));
    grpc_stream_close_send(remote->probe);
    buf_fini(&request);
}

void client_avoid_namespaces(struct client *client, const struct log *log)
{
    client->avoids_namespaces = true;
    client->namespace_log = log;
    for (size_t i = 0; i < client->count; i++) {
        if (client->remotes[i]->is_up) {
            client__probe_namespace(client->remotes[i]);
        }
    }
}

bool client_has_only_namespaces(const struct client *client)
{
    for (size_t i = 0; i < client->count; i++) {
        if (!client->remotes[i]->has_namespace) {
            return false;
        }
    }
    return true;
}
