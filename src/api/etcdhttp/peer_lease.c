/* Lease requests on the peer port. A follower forwards renewals and time-to-live queries to the leader
 * (server/request/lease_forward.c).
 *
 *   POST /leases            LeaseKeepAliveRequest -> LeaseKeepAliveResponse
 *   POST /leases/internal   LeaseInternalRequest  -> LeaseInternalResponse
 *
 * Compatibility: the status codes and error messages are upstream's (leasehttp), because upstream members parse
 * them. */
#include "api/api_priv.h"

#include "codec/proto/pb.h"
#include "codec/proto/pbwire.h"

#include "lease.pb-c.h"

struct lease_call {
    const struct web *web;
    struct http_request *http;
    struct server_request request;
};

static void reply_with_error(struct lease_call *call)
{
    enum status status = call->request.status;
    bool is_renewal = call->request.kind == REQUEST_LEASE_RENEW;
    if (status == STATUS_LEASE_NOT_FOUND) {
        web__reply_error(call->web, call->http, 404, "lease not found");
    } else if (status == STATUS_NOT_LEADER) {
        web__reply_error(call->web, call->http, is_renewal ? 400 : 500, "not a primary lessor");
    } else if (status == STATUS_MEMORY_SHORT) {
        web__reply_error(call->web, call->http, 429, "memory is short");
    } else {
        web__reply_error(call->web, call->http, 408,
                         "waiting for node to catch up its applied index has timed out");
    }
}

static void on_done(struct server_request *request)
{
    struct lease_call *call = CONTAINER_OF(request, struct lease_call, request);
    const struct http_field type = {SLICE("Content-Type"), SLICE("application/protobuf")};
    struct slice body = request->reply;
    if (request->status != STATUS_OK) {
        reply_with_error(call);
        return;
    }
    if (request->kind == REQUEST_LEASE_TIME_TO_LIVE) { /* field 1 of a LeaseInternalResponse */
        size_t len = pbwire_bytes_size(1, body.len);
        uint8_t *outer = arena_alloc(request->arena, len);
        pbwire_put_bytes(outer, 1, body);
        body = slice_of(outer, len);
    }
    web__reply_fields(call->web, call->http, 200, &type, 1, body);
}

static void submit(const struct web *web, struct http_request *http, enum request_kind kind,
                   const void *message)
{
    struct lease_call *call = ARENA_NEW(http_arena(http), struct lease_call);
    *call = (struct lease_call){
        .web = web,
        .http = http,
        .request = {.kind = kind,
                    .is_serializable = true,
                    .is_forwarded = true,
                    .message = message,
                    .arena = http_arena(http),
                    .started = loop_now(web->api->options.loop),
                    .done = on_done},
    };
    server_submit(web->api->server, &call->request);
}

/* Returns the decoded body of a POST. Otherwise responds with an error and returns NULL. */
static void *decode(const struct web *web, struct http_request *http,
                    const ProtobufCMessageDescriptor *type)
{
    void *message = NULL;
    if (!slice_eq(http_method(http), SLICE("POST"))) {
        web__reply_error(web, http, 405, "Method Not Allowed");
    } else if (pb_decode(http_arena(http), type, http_body(http), &message, NULL) != ERR_OK) {
        web__reply_error(web, http, 400, "error unmarshalling request");
    }
    return message;
}

void web__peer_renew(const struct web *web, struct http_request *request)
{
    const void *message = decode(web, request, &etcdserverpb__lease_keep_alive_request__descriptor);
    if (message != NULL) {
        submit(web, request, REQUEST_LEASE_RENEW, message);
    }
}

void web__peer_lease_time(const struct web *web, struct http_request *request)
{
    const Leasepb__LeaseInternalRequest *message =
        decode(web, request, &leasepb__lease_internal_request__descriptor);
    if (message != NULL && message->leasetimetoliverequest == NULL) {
        web__reply_error(web, request, 400, "error unmarshalling request");
    } else if (message != NULL) {
        submit(web, request, REQUEST_LEASE_TIME_TO_LIVE, message->leasetimetoliverequest);
    }
}
