#include "client/client_rpc.h"

#include "base/mem.h"
#include "base/planted.h"
#include "client/client_priv.h"

struct client_rpc {
    struct client_call call;
    struct list link; /* client->rpcs */
    enum method_id method;
    struct buf request;
    client_rpc_fn *done; /* NULL: forgotten */
    void *ctx;
};

static void rpc_free(struct client_rpc *rpc)
{
    list_del(&rpc->link);
    buf_fini(&rpc->request);
    mem_free(rpc);
}

FALLIBLE client_rpc_decode(struct arena *arena, enum method_id method, struct slice bytes,
                           void **out, struct errbuf *why)
{
    return pb_decode_limits(arena, method_get(method)->spec.response, bytes, CLIENT_REPLY_LIMITS,
                            out, why);
}

static void tell(struct client_rpc *rpc, const struct client_result *result, struct slice bytes)
{
    struct arena *arena = &rpc->call.client->replies;
    struct errbuf why = {{0}};
    void *reply = NULL;
    if (result->status != GRPC_OK) {
        rpc->done(rpc->ctx, result, NULL);
        return;
    }
    if (client_rpc_decode(arena, rpc->method, bytes, &reply, &why) == ERR_OK) {
        rpc->done(rpc->ctx, result, reply);
    } else {
        const char *error = arena_printf(arena,
                                         "rpc error: code = Internal desc = grpc: failed to "
                                         "unmarshal the received message: %s",
                                         why.text);
        struct client_result bad = {
            .status = GRPC_INTERNAL, .type = STATUS_OWN_TEXT, .message = why.text, .error = error};
        rpc->done(rpc->ctx, &bad, NULL);
    }
    arena_reset(arena);
}

static void call_over(struct client_call *call, const struct client_result *result,
                      struct slice reply)
{
    struct client_rpc *rpc = CONTAINER_OF(call, struct client_rpc, call);
    if (rpc->done != NULL) {
        tell(rpc, result, reply);
    }
    rpc_free(rpc);
}

static struct client_rpc *rpc_start(struct client *client, const struct remote *remote,
                                    enum method_id method, bool is_repeatable, struct buf *request,
                                    mono_ns deadline, client_rpc_fn *done, void *ctx)
{
    struct client_rpc *rpc = NEW(struct client_rpc);
    rpc->method = method;
    rpc->done = done;
    rpc->ctx = ctx;
    rpc->request = *request;
    *request = (struct buf){0};
    rpc->call = (struct client_call){.path = method_path(method),
                                     .request = buf_slice(&rpc->request),
                                     .deadline = deadline,
                                     .remote = remote,
                                     .is_repeatable = is_repeatable || PLANTED(resend_writes),
                                     .done = call_over};
    list_init(&rpc->link);
    list_add_tail(&client->rpcs, &rpc->link);
    client_call_start(client, &rpc->call);
    return rpc;
}

struct client_rpc *client_rpc_start_encoded(struct client *client, const struct remote *remote,
                                            enum method_id method, struct buf *request,
                                            mono_ns deadline, client_rpc_fn *done, void *ctx)
{
    return rpc_start(client, remote, method, method_get(method)->is_repeatable, request, deadline,
                     done, ctx);
}

struct client_rpc *client_rpc_start_idempotent_txn(struct client *client, const void *request,
                                                   mono_ns deadline, client_rpc_fn *done, void *ctx)
{
    struct buf encoded = {0};
    pb_encode(request, &encoded);
    return rpc_start(client, NULL, METHOD_TXN, true, &encoded, deadline, done, ctx);
}

struct client_rpc *client_rpc_start(struct client *client, enum method_id method,
                                    const void *request, mono_ns deadline, client_rpc_fn *done,
                                    void *ctx)
{
    struct buf encoded = {0};
    pb_encode(request, &encoded);
    return client_rpc_start_encoded(client, NULL, method, &encoded, deadline, done, ctx);
}

void client_rpc_report_throttle(struct client_rpc *rpc)
{
    rpc->call.reports_throttle = true;
}

void client_rpc_persist(struct client_rpc *rpc, bool is_established)
{
    ASSERT(!rpc->call.was_sent);
    ASSERT(rpc->call.is_repeatable);
    rpc->call.is_persistent = true;
    rpc->call.is_established = is_established;
}

void client_rpc_set_metadata(struct client_rpc *rpc, const struct grpc_metadata *metadata,
                             size_t count)
{
    ASSERT(!rpc->call.was_sent);
    rpc->call.metadata = metadata;
    rpc->call.metadata_count = count;
}

void client_rpc_require_leader(struct client_rpc *rpc)
{
    client_rpc_set_metadata(rpc, &client__needs_leader, 1);
    rpc->call.is_repeatable = false;
}

bool client_rpc_cancel_unsent(struct client_rpc **rpc)
{
    if (!client__call_cancel_unsent(&(*rpc)->call)) {
        return false;
    }
    rpc_free(*rpc);
    *rpc = NULL;
    return true;
}

void client_rpc_hand_over(struct client_rpc **rpc, client_rpc_fn *done, void *ctx)
{
    (*rpc)->call.is_persistent = false; /* Its object is gone. */
    (*rpc)->done = done;
    (*rpc)->ctx = ctx;
    *rpc = NULL;
}

void client_rpc_forget(struct client_rpc **rpc)
{
    if (*rpc != NULL) {
        (*rpc)->done = NULL;
        *rpc = NULL;
    }
}

void client_rpc_abort(struct client_rpc **rpc)
{
    if (*rpc != NULL && !client_rpc_cancel_unsent(rpc)) {
        client_call_abort(&(*rpc)->call);
        client_rpc_forget(rpc);
    }
}

struct slice client_prefix_end(struct arena *arena, struct slice prefix)
{
    size_t len = prefix.len;
    while (len > 0 && prefix.data[len - 1] == 0xff) {
        len--;
    }
    if (len == 0) {
        return SLICE("\0");
    }
    uint8_t *end = arena_dup(arena, prefix.data, len);
    end[len - 1]++;
    return slice_of(end, len);
}

void client__rpcs_free(struct client *client)
{
    while (!list_empty(&client->rpcs)) {
        rpc_free(CONTAINER_OF(client->rpcs.next, struct client_rpc, link));
    }
}
