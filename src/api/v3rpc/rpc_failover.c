/* Recognizes the clients that repeat a refused call, and presents their calls to retries.h. */
#include "api/v3rpc/retries.h"
#include "api/v3rpc/rpc_priv.h"

#include "base/digest.h"

bool rpc__asks_for_failover(const struct grpc_call *call)
{
    struct slice value;
    return grpc_call_metadata(call, METHOD_FAILOVER_METADATA, 0, &value);
}

bool rpc__fails_over(const struct grpc_call *call)
{
    return grpc_call_is_clientv3(call) || rpc__asks_for_failover(call);
}

static uint64_t content_of(const struct grpc_call *call)
{
    return hash64(hash64(0, slice_str(grpc_call_method(call)->name)), grpc_call_request(call));
}

/* Reports the call's arrival the first time. */
static struct retry_attempt attempt_of(struct retries *retries, struct grpc_call *call)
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
        return attempt; /* Its number, if any, is from an earlier outage. */
    }
    if (grpc_call_attempt(call) == 0) {
        attempt.content = content_of(call);
        grpc_call_set_attempt(call, (uint16_t)(retries_arrive(retries, &attempt) + 1));
    }
    attempt.refusals = (uint8_t)(grpc_call_attempt(call) - 1);
    return attempt;
}

void rpc__note_arrival(struct grpc_call *call)
{
    struct retries *retries = rpc__api(call)->lasting.retries;
    if (retries != NULL && rpc__fails_over(call)) {
        (void)attempt_of(retries, call);
    }
}

bool rpc__may_refuse(struct grpc_call *call)
{
    struct api *api = rpc__api(call);
    if (api->lasting.retries == NULL || !server_others_may_serve(api->server)) {
        return false;
    }
    struct retry_attempt attempt = attempt_of(api->lasting.retries, call);
    return retries_may_refuse(api->lasting.retries, &attempt, loop_now(api->options.loop));
}

void rpc__note_refusal(struct grpc_call *call)
{
    struct api *api = rpc__api(call);
    if (api->lasting.retries != NULL) {
        struct retry_attempt attempt = attempt_of(api->lasting.retries, call);
        attempt.content = content_of(call);
        retries_note_refusal(api->lasting.retries, &attempt, loop_now(api->options.loop));
    }
}

void rpc__follow_outage(struct api *api)
{
    struct rpc_lastings *all = &api->lasting;
    mono_ns now = loop_now(api->options.loop);
    if (server_unavailable_reason(api->server) == NULL) {
        retries_free(&all->retries);
    } else if (all->retries == NULL) {
        all->retries = retries_new(now, (uint64_t)config_request_timeout_ns(api->config));
        all->outage_began = now;
    } else {
        retries_advance(all->retries, now);
    }
}
