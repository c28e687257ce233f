/* While a stream depends on the leader, each endpoint has a sentinel: an idle stream that requires a leader. Its member
 * refuses or ends it exactly when it would a client's stream, whatever its release and election timeout. The sentinel is a
 * LeaseKeepAlive stream, which needs no token and costs a member no watcher.
 *
 * One member without a leader does not end the dependents, because the proxy can use another. The other members are
 * probed first, since a frozen one keeps its sentinel too:
 *
 *   A ends its sentinel for lack of a leader.   B and C get a probe.
 *   B responds, and still has its sentinel.     The dependents continue. A gets a new sentinel within a second.
 *   Neither does so in time.                    The dependents end.
 *
 * Unreachable members alone end nothing: a client of such a member keeps reconnecting, too. */
#include "proxy/leader_watch.h"

#include "base/mem.h"
#include "client/client_stream.h"
#include "codec/proto/methods.h"
#include "codec/proto/status.h"

#define RENEW_NS NS_PER_SEC
/* A member that responds later than this counts as unreachable. */
#define PROBE_NS (2 * NS_PER_SEC)

struct watched_endpoint {
    struct list link;
    /* One endpoint of the cluster, with its two streams. */
    struct leader_watch *watch;
    char *address;
    struct client_stream sentinel;
    struct client_stream probe; /* an empty stream, which a member finishes immediately */
};

struct leader_watch {
    struct loop *loop;
    struct client *client;
    struct list dependents; /* the clients' streams that require a leader */
    struct list endpoints;
    struct timer renew; /* runs renew_sentinels() while there are dependents */
    size_t probe_count; /* in flight */
};

static void end_dependents(struct leader_watch *watch)
{
    while (!list_empty(&watch->dependents)) {
        struct leader_dependent *dependent =
            CONTAINER_OF(list_pop(&watch->dependents), struct leader_dependent, link);
        dependent->lost(dependent);
    }
}

static void cancel_probes(struct leader_watch *watch)
{
    LIST_FOR_EACH (&watch->endpoints, node) {
        client_stream_cancel(&CONTAINER_OF(node, struct watched_endpoint, link)->probe);
    }
    watch->probe_count = 0;
}

/* One member that responds and still has its sentinel proves that there is a leader. If the last probe ends without
 * such proof, the dependents end. */
static void probe_on_end(struct client_stream *probe, const struct client_result *result)
{
    struct watched_endpoint *endpoint = probe->ctx;
    struct leader_watch *watch = endpoint->watch;
    ASSERT(watch->probe_count > 0);
    if (result->status == GRPC_OK && client_stream_is_open(&endpoint->sentinel)) {
        cancel_probes(watch);
    } else if (--watch->probe_count == 0) {
        end_dependents(watch);
    }
}

/* If the member reports that it has no leader, probes the other members, unless probes are already in flight. */
static void sentinel_on_end(struct client_stream *sentinel, const struct client_result *result)
{
    struct leader_watch *watch = ((struct watched_endpoint *)sentinel->ctx)->watch;
    if (!status_is(result->message, STATUS_NO_LEADER) || watch->probe_count > 0) {
        return;
    }
    LIST_FOR_EACH (&watch->endpoints, node) {
        struct watched_endpoint *other = CONTAINER_OF(node, struct watched_endpoint, link);
        if (client_stream_is_running(&other->sentinel)) {
            other->probe.deadline = loop_now(watch->loop) + PROBE_NS;
            client_stream_open(watch->client, &other->probe);
            client_stream_close_send(&other->probe);
            watch->probe_count++;
        }
    }
    if (watch->probe_count == 0) {
        end_dependents(watch);
    }
}

static void ignore_message(struct client_stream *, struct slice)
{
}

static struct watched_endpoint *endpoint_get(struct leader_watch *watch, const char *address)
{
    static const struct client_stream_handler sentinel_events = {.message = ignore_message,
                                                                 .end = sentinel_on_end};
    static const struct client_stream_handler probe_events = {.message = ignore_message,
                                                              .end = probe_on_end};
    LIST_FOR_EACH (&watch->endpoints, node) {
        struct watched_endpoint *known = CONTAINER_OF(node, struct watched_endpoint, link);
        if (strcmp(known->address, address) == 0) {
            return known;
        }
    }
    struct watched_endpoint *endpoint = NEW(struct watched_endpoint);
    endpoint->watch = watch;
    endpoint->address = mem_strdup(address);
    endpoint->probe = (struct client_stream){
        .path = method_path(METHOD_LEASE_KEEP_ALIVE),
        .handler = &probe_events,
        .remote = client_endpoint(watch->client, slice_str(address)),
        .ctx = endpoint,
    };
    endpoint->sentinel = endpoint->probe;
    endpoint->sentinel.handler = &sentinel_events;
    endpoint->sentinel.deadline = UINT64_MAX;
    endpoint->sentinel.requires_leader = true;
    /* The client then also moves the proxy's other streams away from a member that has lost its leader. */
    endpoint->sentinel.is_reopened = true;
    list_add_tail(&watch->endpoints, &endpoint->link);
    return endpoint;
}

static void endpoint_free(struct watched_endpoint *endpoint)
{
    if (client_stream_is_open(&endpoint->probe)) {
        cancel_probes(endpoint->watch);
    }
    client_stream_cancel(&endpoint->sentinel);
    list_del(&endpoint->link);
    mem_free(endpoint->address);
    mem_free(endpoint);
}

/* Gives each current endpoint a sentinel, or none if nothing depends on the leader. */
static void renew_sentinels(struct timer *timer)
{
    struct leader_watch *watch = CONTAINER_OF(timer, struct leader_watch, renew);
    bool is_needed = !list_empty(&watch->dependents);
    LIST_FOR_EACH (&watch->endpoints, node) {
        struct watched_endpoint *endpoint = CONTAINER_OF(node, struct watched_endpoint, link);
        if (!is_needed || client_endpoint(watch->client, slice_str(endpoint->address)) == NULL) {
            endpoint_free(endpoint);
        }
    }
    if (!is_needed) {
        return;
    }
    /* Open no sentinel while probes are in flight: a probe's response could arrive before the member rejects the new
     * sentinel, and would count as proof of a leader. */
    for (size_t i = 0; i < client_endpoint_count(watch->client) && watch->probe_count == 0; i++) {
        struct watched_endpoint *endpoint =
            endpoint_get(watch, client_endpoint_text(watch->client, i));
        /* Close the sentinel after a GOAWAY: a stopping upstream member waits for its streams, for up to its request
         * timeout. */
        if (client_stream_is_draining(&endpoint->sentinel)) {
            client_stream_cancel(&endpoint->sentinel);
        }
        if (!client_stream_is_open(&endpoint->sentinel)) {
            client_stream_open(watch->client, &endpoint->sentinel);
        }
    }
    timer_start(watch->loop, timer, loop_now(watch->loop) + RENEW_NS);
}

struct leader_watch *leader_watch_new(struct loop *loop, struct client *client)
{
    struct leader_watch *watch = NEW(struct leader_watch);
    watch->loop = loop;
    watch->client = client;
    list_init(&watch->dependents);
    list_init(&watch->endpoints);
    timer_init(&watch->renew, renew_sentinels);
    return watch;
}

void leader_dependent_init(struct leader_dependent *dependent, struct grpc_call *call,
                           leader_lost_fn *lost)
{
    struct leader_watch *watch = proxy__of(call)->leader;
    struct slice value;
    list_init(&dependent->link);
    dependent->lost = lost;
    if (!grpc_call_metadata(call, "hasleader", 0, &value) || !slice_eq_str(value, "true")) {
        return;
    }
    list_add_tail(&watch->dependents, &dependent->link);
    if (!timer_running(&watch->renew)) {
        timer_start(watch->loop, &watch->renew, loop_now(watch->loop));
    }
}

void leader_dependent_fini(struct leader_dependent *dependent)
{
    list_del(&dependent->link);
}
