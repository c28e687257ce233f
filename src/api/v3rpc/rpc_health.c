/* grpc.health.v1.Health: whether this server serves.
 *
 * Clients choose their endpoints by Watch, so it reports an unavailable member. Check is also a liveness probe, which
 * upstream passes without a quorum, so it always succeeds. The services "readyz" and "health" follow the HTTP probes
 * of those names, without their read. */
#include "api/v3rpc/rpc_priv.h"

#include "machine/alarm.h"
#include "server/member_status/member_status.h"

#include "health.pb-c.h"

#define HEALTH "grpc.health.v1.Health"

enum service { OF_SERVER, OF_READYZ, OF_HEALTH, OF_UNKNOWN };

static enum service service_named(const char *name)
{
    static const char *const names[] = {
        [OF_SERVER] = "", [OF_READYZ] = "readyz", [OF_HEALTH] = "health"};
    enum service service = OF_SERVER;
    while (service < OF_UNKNOWN && strcmp(name, names[service]) != 0) {
        service++;
    }
    return service;
}

static bool health_decode(struct grpc_call *call, struct slice bytes, enum service *service_out)
{
    Grpc__Health__V1__HealthCheckRequest *request = NULL;
    rpc_counters_started(rpc__counters(call));
    if (!rpc__decode(call, grpc_call_arena(call),
                     &grpc__health__v1__health_check_request__descriptor, bytes, &request)) {
        return false;
    }
    *service_out = service_named(request->service);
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

static uint8_t status_of(const struct server *server, enum service service)
{
    if (service == OF_UNKNOWN) {
        return SERVICE_UNKNOWN;
    }
    if (service == OF_SERVER) {
        return server_unavailable_reason(server) == NULL ? SERVING : NOT_SERVING;
    }
    for (size_t i = 0; i < server_alarm_count(server); i++) {
        uint64_t member;
        if (service == OF_HEALTH || server_alarm_at(server, i, &member) == ALARM_CORRUPT) {
            return NOT_SERVING;
        }
    }
    bool is_excluded = service == OF_READYZ && server_is_learner(server);
    return !is_excluded && member_status_get(server).fault == NULL ? SERVING : NOT_SERVING;
}

/* It lives in the call's arena. */
struct health_watch {
    struct list link; /* api->health_watches */
    struct grpc_call *call;
    enum service service;
    uint8_t sent;
};

static struct health_watch *health_watch_new(struct grpc_call *call, enum service service)
{
    struct health_watch *watch = ARENA_NEW(grpc_call_arena(call), struct health_watch);
    watch->call = call;
    list_init(&watch->link);
    watch->service = service;
    list_add_tail(&rpc__api(call)->health_watches, &watch->link);
    grpc_call_set_data(call, watch);
    return watch;
}

static void health_check(struct grpc_call *call, struct slice bytes)
{
    enum service service;
    if (!health_decode(call, bytes, &service)) {
        return;
    }
    if (service == OF_UNKNOWN) {
        rpc__finish(call, GRPC_NOT_FOUND, "unknown service");
        return;
    }
    rpc__reply(
        call,
        response_of(service == OF_SERVER ? SERVING : status_of(rpc__api(call)->server, service)));
}

/* A client that does not read gets only the latest status. */
static void send_status(struct health_watch *watch)
{
    uint8_t status = status_of(rpc__api(watch->call)->server, watch->service);
    if (status != watch->sent && grpc_call_writable(watch->call)) {
        watch->sent = status;
        rpc_counters_sent(rpc__counters(watch->call));
        grpc_call_send_copy(watch->call, response_of(status));
    }
}

void rpc__health_notify(struct api *api)
{
    LIST_FOR_EACH (&api->health_watches, link) {
        send_status(CONTAINER_OF(link, struct health_watch, link));
    }
}

static void health_watch(struct grpc_call *call, struct slice bytes)
{
    enum service service;
    if (!health_decode(call, bytes, &service)) {
        return;
    }
    send_status(health_watch_new(call, service));
}

static void health_watch_writable(struct grpc_call *call)
{
    send_status(grpc_call_data(call));
}

static void health_watch_cancel(struct grpc_call *call, enum grpc_status why)
{
    struct health_watch *watch = grpc_call_data(call);
    list_del(&watch->link);
    rpc__finish(call, why, "");
}

/* HealthListResponse{statuses = 1: map<string, HealthCheckResponse>} with the one entry "". */
static void health_list(struct grpc_call *call, struct slice)
{
    static const uint8_t list[] = {0x0a, 0x06, 0x0a, 0x00, 0x12, 0x02, 0x08, SERVING};
    rpc_counters_started(rpc__counters(call));
    rpc_counters_received(rpc__counters(call));
    rpc__reply(call, slice_of(list, sizeof(list)));
}

static const struct grpc_handler health_check_handler = {.message = health_check};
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
