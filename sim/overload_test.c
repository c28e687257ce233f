/* Clusters that are offered several times what their links or disks can carry, by clients that time
 * out and retry: useful throughput stays near the hardware's limit, memory stays level, no election
 * happens, and service is normal within seconds after the load drops. All limits are the product's.
 *
 * Meanwhile, a write that its client has given up is never applied after that client's next one. */
#include "cluster_fixture.h"
#include "order_fixture.h"

#include "unit.h"

#include <stdio.h>

FILE_TIER(TIER_FULL);

#define MB ((uint64_t)1000 * 1000)
#define MEMBERS 3
#define VALUE_BYTES (MB / 10)
#define KEYS 400
#define STEP_NS (20 * NS_PER_MS)
/* The default of etcdctl, which is shorter than the server's request timeout. */
#define CLIENT_TIMEOUT_S 5
/* Clients that all time out offer this multiple of the capacity; those that succeed offer more. */
#define OVERLOAD 4
#define WARM_UP_S 15
#define MEASURED_S 15
/* An abandoned put may have waited in a follower until its client's timeout, and then waits in the
 * leader for up to the request timeout. */
#define RECOVERY_S 12

struct overload {
    struct cluster cluster;
    uint64_t capacity; /* bytes of values per second that the hardware can commit */
    unsigned clients[MEMBERS];
    struct tally puts[MEMBERS];
    unsigned next_key;
    size_t heap_max; /* of any member */
    struct writers writers;
};

static void overload_open(struct overload *o, uint64_t capacity)
{
    /* The Raft log in memory is bounded in entries, which is not the subject here. */
    static const char *const flags[] = {"--snapshot-count=50", "--snapshot-catchup-entries=5",
                                        NULL};
    *o = (struct overload){.capacity = capacity};
    cluster_open(&o->cluster, 1, MEMBERS, flags);
    writers_init(&o->writers, &o->cluster, 2 * NS_PER_SEC);
}

static unsigned client_count(const struct overload *o)
{
    return (unsigned)(OVERLOAD * o->capacity * CLIENT_TIMEOUT_S / VALUE_BYTES);
}

static void cancel_late_puts(struct cluster *cluster, unsigned at)
{
    struct server *server = cluster_server(cluster, at);
    sim_enter(cluster->members[at].host);
    LIST_FOR_EACH (requests_in(server, REQUEST_PROPOSED), link) {
        struct server_request *request = CONTAINER_OF(link, struct server_request, link);
        if (loop_now(server->loop) - request->started >= CLIENT_TIMEOUT_S * NS_PER_SEC) {
            server_cancel(server, request, STATUS_CANCELED);
        }
    }
    sim_leave(cluster->members[at].host);
}

/* Each client puts again when its last put has succeeded, failed or timed out. They start one after
 * the other, within one timeout. */
static void offer_puts(struct overload *o, unsigned at)
{
    uint64_t starts = 2 + 2 * o->clients[at] * STEP_NS / (CLIENT_TIMEOUT_S * NS_PER_SEC);
    for (; starts > 0 && o->puts[at].pending < o->clients[at]; starts--) {
        char key[16];
        snprintf(key, sizeof(key), "k%u", o->next_key++ % KEYS);
        cluster_put(&o->cluster, at, key, VALUE_BYTES, 0, &o->puts[at]);
    }
}

static uint64_t acknowledged_bytes(const struct overload *o)
{
    uint64_t count = 0;
    for (unsigned at = 0; at < MEMBERS; at++) {
        count += o->puts[at].succeeded;
    }
    return count * VALUE_BYTES;
}

/* Returns the useful throughput: bytes per second that clients have seen acknowledged. */
static uint64_t run_clients(struct overload *o, unsigned seconds)
{
    uint64_t before = acknowledged_bytes(o);
    o->heap_max = 0;
    for (unsigned second = 0; second < seconds; second++) {
        for (uint64_t ns = 0; ns < NS_PER_SEC; ns += STEP_NS) {
            for (unsigned at = 0; at < MEMBERS; at++) {
                cancel_late_puts(&o->cluster, at);
                offer_puts(o, at);
            }
            writers_step(&o->writers);
            cluster_run(&o->cluster, STEP_NS);
        }
        for (unsigned at = 0; at < MEMBERS; at++) {
            size_t heap = sim_host_heap_bytes(o->cluster.members[at].host);
            o->heap_max = heap > o->heap_max ? heap : o->heap_max;
        }
    }
    return (acknowledged_bytes(o) - before) / seconds;
}

static void expect_service_within(struct overload *o, uint64_t ns)
{
    struct tally calls = {0};
    for (unsigned at = 0; at < MEMBERS; at++) {
        cluster_put(&o->cluster, at, "k", VALUE_BYTES, 0, &calls);
        cluster_get(&o->cluster, at, "k", &calls);
    }
    cluster_wait_ok(&o->cluster, &calls);
    assert_in_range(calls.slowest_ns, 0, ns);
}

static void expect_writes_in_order(struct overload *o)
{
    struct errbuf why;
    if (!writers_finish(&o->writers, &why)) {
        fail_msg("%s", why.text);
    }
}

/* Takes the lease that is about to expire before the leader does, and proposes nothing. */
static void lose_revoke(struct cluster *c)
{
    struct server *server = cluster_server(c, c->leader);
    lease_id id = 0;
    sim_enter(c->members[c->leader].host);
    lessor_advance(server->machine->lessor, loop_now(server->loop) + 2 * NS_PER_SEC);
    assert_int_equal(lessor_expire(server->machine->lessor, 1, &id, 1), 1);
    sim_leave(c->members[c->leader].host);
}

static void expect_graceful_overload(struct overload *o)
{
    struct cluster *c = &o->cluster;
    struct tally grant = {0};
    struct lessor_stats leases;
    raft_term term = cluster_raft(c, c->leader).hard_state.term;
    cluster_grant(c, c->leader, 1, WARM_UP_S + MEASURED_S - 5, &grant);
    cluster_grant(c, c->leader, 2, WARM_UP_S + 1, &grant);
    cluster_wait_ok(c, &grant);

    (void)run_clients(o, WARM_UP_S);
    lose_revoke(c);
    size_t heap_before = o->heap_max;
    assert_in_range(run_clients(o, MEASURED_S), o->capacity * 7 / 10, o->capacity * 12 / 10);
    assert_in_range(o->heap_max, 0, heap_before * 5 / 4);
    lessor_stats(cluster_server(c, c->leader)->machine->lessor, &leases);
    assert_int_equal(leases.leases, 0); /* Clients have displaced neither a revoke nor a retry. */

    memset(o->clients, 0, sizeof(o->clients));
    mono_ns dropped_at = sim_now(c->sim);
    (void)run_clients(o, CLIENT_TIMEOUT_S); /* the last puts succeed or time out */
    expect_service_within(o, CLIENT_TIMEOUT_S * NS_PER_SEC);
    (void)run_clients(o, RECOVERY_S - (unsigned)((sim_now(c->sim) - dropped_at) / NS_PER_SEC));
    expect_service_within(o, NS_PER_SEC);
    assert_int_equal(cluster_raft(c, c->leader).hard_state.term, term);
    assert_int_equal(c->transfers + c->snapshots + c->dropped, 0);
    expect_writes_in_order(o);
    cluster_close(c);
}

/* Every member has 20 Mbit/s for all of its peers, so the leader sends each follower half of that. */
static void open_with_slow_uplinks(struct overload *o)
{
    overload_open(o, 5 * MB / 4);
    for (unsigned at = 0; at < MEMBERS; at++) {
        cluster_shape(&o->cluster, at, 5 * NS_PER_MS, 0);
        sim_net_uplink(sim_network(o->cluster.sim), sim_host_number(o->cluster.members[at].host),
                       5 * MB / 2);
    }
}

static void spread_clients(struct overload *o)
{
    for (unsigned at = 0; at < MEMBERS; at++) {
        o->clients[at] = client_count(o) / MEMBERS;
    }
}

TEST(overload, of_the_links_by_clients_of_all_members)
{
    struct overload o;
    open_with_slow_uplinks(&o);
    spread_clients(&o);
    expect_graceful_overload(&o);
}

LONG_TEST(overload, of_the_links_by_clients_of_the_leader)
{
    struct overload o;
    open_with_slow_uplinks(&o);
    o.clients[o.cluster.leader] = client_count(&o);
    expect_graceful_overload(&o);
}

/* The leader does not learn that a client of another member has given up. */
LONG_TEST(overload, of_the_links_by_clients_of_one_follower)
{
    struct overload o;
    open_with_slow_uplinks(&o);
    o.clients[o.cluster.followers[0]] = client_count(&o);
    expect_graceful_overload(&o);
}

/* The queue is three seconds long, and every patient client would be served within its timeout. */
TEST(overload, is_not_assumed_because_one_client_gives_up)
{
    struct overload o;
    struct tally impatient = {0};
    open_with_slow_uplinks(&o);
    struct cluster *c = &o.cluster;
    struct server *leader = cluster_server(c, c->leader);
    o.clients[c->leader] = (unsigned)(3 * o.capacity / VALUE_BYTES);
    (void)run_clients(&o, 8);
    cluster_put(c, c->leader, "impatient", 10, 0, &impatient);
    struct server_request *request =
        CONTAINER_OF(requests_in(leader, REQUEST_PROPOSED)->prev, struct server_request, link);
    cluster_run(c, 600 * NS_PER_MS);
    assert_int_equal(impatient.pending, 1);
    sim_enter(c->members[c->leader].host);
    server_cancel(leader, request, STATUS_CANCELED);
    sim_leave(c->members[c->leader].host);
    (void)run_clients(&o, 15);
    assert_int_equal(o.puts[c->leader].failed, 0);
    o.clients[c->leader] = 0;
    (void)run_clients(&o, CLIENT_TIMEOUT_S);
    expect_writes_in_order(&o);
    cluster_close(c);
}

/* The WAL and the database share a disk, so with partly filled pages every value costs three writes. */
TEST(overload, of_the_disks)
{
    const struct sim_hardware hardware = {
        .data = {.bytes_per_second = 6 * MB, .sync_ns = 25 * NS_PER_MS},
        .pool_threads = 4,
    };
    struct overload o;
    overload_open(&o, hardware.data.bytes_per_second / 3);
    for (unsigned at = 0; at < MEMBERS; at++) {
        sim_host_hardware(o.cluster.members[at].host, &hardware);
    }
    spread_clients(&o);
    expect_graceful_overload(&o);
}
