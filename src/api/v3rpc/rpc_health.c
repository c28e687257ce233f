/* grpc.health.v1.Health: whether this server serves. */
#include "api/v3rpc/rpc_priv.h"

#include "health.pb-c.h"

#define HEALTH "grpc.health.v1.Health"
/* A Check waits for the member to recover, for up to a tenth of its timeout. Upstream always reports SERVING, so
 * its clients check only once, as soon as a fault has ended. Probes have short timeouts, and hardly wait. */
#define CHECK_WAIT_PARTS 10
#define CHECK_WAIT_NS_MAX (6 * NS_PER_SEC)

static bool health_decode(struct grpc_call *call, struct slice bytes, const char **service_out)
{
    Grpc__Health__V1__HealthCheckRequest *request = NULL;
    rpc_counters_started(rpc__counters(call));
    if (!rpc__decode(call, grpc_call_arena(call),
                     &grpc__health__v1__health_check_request__descriptor, bytes, &request)) {
        return false;
    }
    *service_out = request->service;
    return true;
}

enum { SERVING = 1, NOT_SERVING = 2, SERVICE_UNKNOWN = 3 };

/* HealthCheckResponse{status = 1} */
static struct slice response_of(uint8_t status)
{
    static const uint8_t responses[][2] = {
        {0x08, SERVING}, {0x08, NOT_SERVING}, {0x08, SERVICE_UNKNOWN}};
    return slice_of(responses[status - SERVING], 2);
}

static uint8_t status_of(const struct api *api)
{
    return server_unavailable_reason(api->server) == NULL ? SERVING : NOT_SERVING;
}

/* A Watch, or a Check that waits. It lives in the call's arena. */
struct health_watch {
    struct list link; /* api->health_watches, if the service is known */
    struct grpc_call *call;
    struct timer wait; /* runs only for a Check */
    uint8_t sent;
};

static void health_watch_stop(struct health_watch *watch)
{
    list_del(&watch->link);
    timer_stop(rpc__api(watch->call)->options.loop, &watch->wait);
}

static void health_check_end(struct timer *timer)
{
    struct health_watch *watch = CONTAINER_OF(timer, struct health_watch, wait);
    health_watch_stop(watch);
    rpc__reply(watch->call, response_of(status_of(rpc__api(watch->call))));
}

static struct health_watch *health_watch_new(struct grpc_call *call, bool is_known)
{
    struct health_watch *watch = ARENA_NEW(grpc_call_arena(call), struct health_watch);
    watch->call = call;
    list_init(&watch->link);
    timer_init(&watch->wait, health_check_end);
    if (is_known) {
        list_add_tail(&rpc__api(call)->health_watches, &watch->link);
    }
    grpc_call_set_data(call, watch);
    return watch;
}

static void health_check(struct grpc_call *call, struct slice bytes)
{
    const char *service;
    if (!health_decode(call, bytes, &service)) {
        return;
    }
    if (service[0] != '\0') {
        rpc__finish(call, GRPC_NOT_FOUND, "unknown service");
        return;
    }
    struct api *api = rpc__api(call);
    mono_ns now = loop_now(api->options.loop);
    mono_ns deadline = grpc_call_deadline(call);
    if (status_of(api) == SERVING || deadline == UINT64_MAX || deadline <= now) {
        rpc__reply(call, response_of(status_of(api)));
        return;
    }
    uint64_t wait = (deadline - now) / CHECK_WAIT_PARTS;
    timer_start(api->options.loop, &health_watch_new(call, true)->wait,
                now + (wait < CHECK_WAIT_NS_MAX ? wait : CHECK_WAIT_NS_MAX));
}

/* A client that does not read gets only the latest status. */
static void send_status(struct health_watch *watch)
{
    uint8_t status = list_empty(&watch->link) ? SERVICE_UNKNOWN : status_of(rpc__api(watch->call));
    if (status != watch->sent && grpc_call_writable(watch->call)) {
        watch->sent = status;
        rpc_counters_sent(rpc__counters(watch->call));
        grpc_call_send_copy(watch->call, response_of(status));
    }
}

void rpc__health_notify(struct api *api)
{
    LIST_FOR_EACH (&api->health_watches, link) {
        struct health_watch *watch = CONTAINER_OF(link, struct health_watch, link);
        if (!timer_running(&watch->wait)) {
            send_status(watch);
        } else if (status_of(api) == SERVING) {
            health_check_end(&watch->wait);
        }
    }
}

static void health_watch(struct grpc_call *call, struct slice bytes)
{
    const char *service;
    if (!health_decode(call, bytes, &service)) {
        return;
    }
    send_status(health_watch_new(call, service[0] == '\0'));
}

static void health_watch_writable(struct grpc_call *call)
{
    send_status(grpc_call_data(call));
}

static void health_watch_cancel(struct grpc_call *call, enum grpc_status why)
{
    health_watch_stop(grpc_call_data(call));
    rpc__finish(call, why, "");
}

/* HealthListResponse{statuses = 1: map<string, HealthCheckResponse>} with the one entry "". */
static void health_list(struct grpc_call *call, struct slice bytes)
{
    const uint8_t list[] = {0x0a, 0x06, 0x0a, 0x00, 0x12, 0x02, 0x08, status_of(rpc__api(call))};
    UNUSED(bytes);
    rpc_counters_started(rpc__counters(call));
    rpc_counters_received(rpc__counters(call));
    rpc__reply(call, slice_of(arena_dup(grpc_call_arena(call), list, sizeof(list)), sizeof(list)));
}

static const struct grpc_handler health_check_handler = {.message = health_check,
                                                         .cancel = health_watch_cancel};
static const struct grpc_handler health_list_handler = {.message = health_list};
static const struct grpc_handler health_watch_handler = {
    .message = health_watch,
    .cancel = health_watch_cancel,
    .writable = health_watch_writable,
};

const struct rpc_method rpc__health_methods[] = {
    {.spec = {METHOD_NAMES(HEALTH, "Check")}, .handler = &health_check_handler},
    {.spec = {METHOD_NAMES(HEALTH, "List")}, .handler = &health_list_handler},
    {.spec = {METHOD_NAMES(HEALTH, "Watch"), .kind = GRPC_SERVER_STREAM},
     .handler = &health_watch_handler},
};
const size_t rpc__health_method_count = ARRAY_LEN(rpc__health_methods);
