/* Client failover during an outage of this member. Refusing a call makes clientv3 retry it on its next endpoint,
 * which helps only if it has one. retries.h infers that from earlier refusals; this file translates gRPC calls into
 * its attempts. api->lasting.retries holds that state, and is NULL while the member is available. */
#include "api/v3rpc/retries.h"
#include "api/v3rpc/rpc_priv.h"

#include "base/digest.h"

/* Returns true if the client has opted in to refusals by metadata. */
bool rpc__asks_for_failover(const struct grpc_call *call)
{
    struct slice value;
    return grpc_call_metadata(call, METHOD_FAILOVER_METADATA, 0, &value);
}

/* Returns true if the client is known to retry a refused call. */
bool rpc__fails_over(const struct grpc_call *call)
{
    return grpc_call_is_clientv3(call) || rpc__asks_for_failover(call);
}

static uint64_t content_hash(const struct grpc_call *call)
{
    return hash64(hash64(0, slice_str(grpc_call_method(call)->name)), grpc_call_request(call));
}

/* Describes the call as an attempt. The first use for a call also reports its arrival, and caches the number of
 * earlier refusals, plus 1, in grpc_call_attempt(). */
static struct retry_attempt register_attempt(struct retries *retries, struct grpc_call *call)
{
    bool is_stream = grpc_call_method(call)->kind == GRPC_BIDI;
    struct retry_attempt attempt = {
        .connection = grpc_call_origin(call)->connection,
        .host = hash64(0, grpc_call_origin(call)->host),
        .started = grpc_call_started(call),
        .deadline = grpc_call_deadline(call),
        .is_stream = is_stream,
        .awaits_login = is_stream && grpc_call_token(call).len > 0,
    };
    if (attempt.started < rpc__api(call)->lasting.outage_began) {
        return attempt; /* It predates this outage, so a cached number is stale. */
    }
    if (grpc_call_attempt(call) == 0) {
        attempt.content = content_hash(call);
        grpc_call_set_attempt(call, (uint16_t)(retries_arrive(retries, &attempt) + 1));
    }
    attempt.refusals = (uint8_t)(grpc_call_attempt(call) - 1);
    return attempt;
}

void rpc__note_arrival(struct grpc_call *call)
{
    struct retries *retries = rpc__api(call)->lasting.retries;
    if (retries != NULL && rpc__fails_over(call)) {
        (void)register_attempt(retries, call);
    }
}

bool rpc__may_refuse(struct grpc_call *call)
{
    struct api *api = rpc__api(call);
    if (api->lasting.retries == NULL || !server_others_may_serve(api->server)) {
        return false;
    }
    struct retry_attempt attempt = register_attempt(api->lasting.retries, call);
    return retries_may_refuse(api->lasting.retries, &attempt, loop_now(api->options.loop));
}

void rpc__note_refusal(struct grpc_call *call)
{
    struct api *api = rpc__api(call);
    if (api->lasting.retries != NULL) {
        struct retry_attempt attempt = register_attempt(api->lasting.retries, call);
        attempt.content = content_hash(call);
        retries_note_refusal(api->lasting.retries, &attempt, loop_now(api->options.loop));
    }
}

/* Creates the retry state when an outage begins, advances it meanwhile, and frees it when the outage ends. */
void rpc__follow_outage(struct api *api)
{
    struct rpc_lastings *lasting = &api->lasting;
    mono_ns now = loop_now(api->options.loop);
    if (server_unavailable_reason(api->server) == NULL) {
        retries_free(&lasting->retries);
    } else if (lasting->retries == NULL) {
        lasting->retries = retries_new(now, (uint64_t)config_request_timeout_ns(api->config));
        lasting->outage_began = now;
    } else {
        retries_advance(lasting->retries, now);
    }
}
