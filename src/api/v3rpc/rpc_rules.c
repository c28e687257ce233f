/* etcdcpb.Rules/List: the limits and quotas that this member enforces, for `etcdctl limit` and `etcdctl quota`.
 *
 * The call first waits for a read index, so that the list is linearizable. An administrator gets all rules. */
#include "api/v3rpc/contend.h"

#include "etcdc.pb-c.h"

struct rules_call {
    struct errand errand; /* runs server requests for the call (contend.h) */
    bool accepts_own; /* Another user gets the quotas of its own prefixes instead of an error. */
};

static void rules_on_read_index(struct errand *errand, enum status status)
{
    struct buf reply = {0};
    const struct identity *viewer = NULL;
    if (status == STATUS_OK) {
        status = server_permits_admin(errand->api->server, &errand->request.who);
    }
    if (status == STATUS_PERMISSION_DENIED &&
        CONTAINER_OF(errand, struct rules_call, errand)->accepts_own) {
        viewer = &errand->request.who;
        status = STATUS_OK;
    }
    if (status != STATUS_OK) {
        rpc__finish_status(errand->call, status);
        return;
    }
    limits_write_rules(&errand->api->limits, viewer, &reply);
    /* This fails the call if memory is too short for the response. */
    if (rpc__admit_report(errand->call, reply.len)) {
        const void *copy = arena_dup(grpc_call_arena(errand->call), reply.data, reply.len);
        rpc__reply(errand->call, slice_of(copy, reply.len));
    }
    buf_fini(&reply);
}

static void rules_on_message(struct grpc_call *call, struct slice bytes)
{
    struct arena *arena = grpc_call_arena(call);
    Etcdcpb__RulesRequest *request = NULL;
    enum status status = rpc__start(call);
    if (!rpc__decode(call, arena, &etcdcpb__rules_request__descriptor, bytes, &request)) {
        return;
    }
    if (status != STATUS_OK) {
        rpc__finish_status(call, status);
        return;
    }
    struct rules_call *rules = ARENA_NEW(arena, struct rules_call);
    struct errand *errand = &rules->errand;
    rules->accepts_own = request->accepts_own;
    errand_init(errand, call);
    grpc_call_set_data(call, errand);
    errand_catch_up(errand, rules_on_read_index);
}

const struct grpc_handler rpc__rules_handler = {.message = rules_on_message,
                                                .cancel = errand_cancel};
