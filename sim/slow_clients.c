/* The fast clients of a slow but healthy seed. Their load is open-loop: it does not wait for
 * responses. Every request must succeed within the plan's latency. */
#include "slow_priv.h"

#include "base/mem.h"

#include "rpc.pb-c.h"

#include <stdio.h>

#define TICK_NS (25 * NS_PER_MS)
#define BURST_EVERY_NS (4 * NS_PER_SEC)
#define DEADLINE_NS (20 * NS_PER_SEC)

struct slow_writer {
    struct slow *slow;
    struct loop *loop;
    struct client *clients[SLOW_MEMBERS_MAX];
    struct timer timer;
    struct sim_rng rng;
    uint8_t *value;
    uint64_t puts;
    int64_t credit;    /* bytes that are due to be written */
    int64_t revision;  /* the newest that a response has reported */
    int64_t compacted; /* requested */
    mono_ns burst_at;
    mono_ns compact_at;
};

struct request {
    struct slow_writer *writer;
    enum method_id method;
    unsigned member;
    mono_ns began;
    int64_t revision; /* known when it began */
};

struct client *slow_connect(struct sim_host *host, unsigned member)
{
    char name[32];
    const char *endpoint = name;
    struct client_options options = {.endpoints = &endpoint, .endpoint_count = 1};
    struct client *client = NULL;
    struct errbuf why;
    snprintf(name, sizeof(name), "10.0.0.%u:2379", member + 1);
    if (client_new(sim_host_env(host), sim_host_loop(host), &options, &client, &why) != ERR_OK) {
        fatal("%s", why.text);
    }
    return client;
}

unsigned slow_pick_member(const struct slow *slow, struct sim_rng *rng)
{
    unsigned member = (unsigned)sim_rng_below(rng, slow->world->options.members);
    /* A proposal that is forwarded over a connection that breaks is lost. */
    bool is_unfit = member == slow->slow_member || member == slow->restarted ||
                    slow->plan.event == EVENT_REFUSALS;
    return is_unfit ? slow->leader : member;
}

bool slow_expect_ok(struct slow *slow, const char *what, const struct client_result *result)
{
    struct world *world = slow->world;
    world_note(world, result->status);
    if (result->status != GRPC_OK) {
        world->result->errors++;
        verdict_fail(world->verdict, "%s has failed in a healthy cluster: %s", what, result->error);
        return false;
    }
    world->result->responses++;
    return true;
}

static const char *name_of(enum method_id method)
{
    return method == METHOD_PUT       ? "a put"
           : method == METHOD_RANGE   ? "a linearizable read"
           : method == METHOD_COMPACT ? "a physical compaction"
                                      : "a defragmentation";
}

/* A physical compaction also waits for the commit in flight and for its own. */
static uint64_t latency_max(const struct request *request)
{
    uint64_t ns = request->writer->slow->plan.latency_ns;
    return request->method == METHOD_DEFRAGMENT ? DEADLINE_NS
           : request->method == METHOD_COMPACT  ? 2 * ns
                                                : ns;
}

static void note_reply(const struct request *request, const void *reply)
{
    struct slow_writer *writer = request->writer;
    if (request->method == METHOD_PUT) {
        int64_t revision = ((const Etcdserverpb__PutResponse *)reply)->header->revision;
        writer->revision = revision > writer->revision ? revision : writer->revision;
    } else if (request->method == METHOD_RANGE &&
               ((const Etcdserverpb__RangeResponse *)reply)->header->revision < request->revision) {
        verdict_fail(writer->slow->world->verdict, "a read at m%u has missed revision %lld",
                     request->member + 1, (long long)request->revision);
    }
}

static void on_reply(void *ctx, const struct client_result *result, void *reply)
{
    struct request *request = ctx;
    struct slow *slow = request->writer->slow;
    uint64_t took_ns = sim_now(slow->world->sim) - request->began;
    slow->requests--;
    if (slow_expect_ok(slow, name_of(request->method), result)) {
        note_reply(request, reply);
    }
    if (took_ns > latency_max(request)) {
        verdict_fail(slow->world->verdict, "%s at m%u took %llu ms; the hardware explains %llu ms",
                     name_of(request->method), request->member + 1, slow_ms(took_ns),
                     slow_ms(latency_max(request)));
    }
    mem_free(request);
}

static void send_request(struct slow_writer *writer, unsigned member, enum method_id method,
                         const void *message)
{
    struct request *request = NEW(struct request);
    *request = (struct request){
        .writer = writer,
        .method = method,
        .member = member,
        .began = sim_now(writer->slow->world->sim),
        .revision = writer->revision,
    };
    writer->slow->requests++;
    client_rpc_start(writer->clients[member], method, message, loop_now(writer->loop) + DEADLINE_NS,
                     on_reply, request);
}

/* Writes the keys in turn, each time with other bytes. */
static void send_put(struct slow_writer *writer, unsigned member)
{
    struct slow *slow = writer->slow;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    size_t len = slow->plan.value_bytes / 2 + sim_rng_below(&writer->rng, slow->plan.value_bytes);
    char key[16];
    snprintf(key, sizeof(key), "k%04u", (unsigned)(writer->puts % slow->plan.keys));
    memset(writer->value, 'a' + (int)(writer->puts % 26), len);
    put.key = pb_binary(slice_str(key));
    put.value = pb_binary(slice_of(writer->value, len));
    writer->puts++;
    writer->credit -= (int64_t)len;
    send_request(writer, member, METHOD_PUT, &put);
}

static void send_read(struct slow_writer *writer)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb_binary(SLICE("absent"));
    send_request(writer, slow_pick_member(writer->slow, &writer->rng), METHOD_RANGE, &range);
}

/* Always at the leader, so that compactions are applied in the order of their revisions. */
static void send_compaction(struct slow_writer *writer)
{
    Etcdserverpb__CompactionRequest compact = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    if (writer->revision > writer->compacted) {
        compact.revision = writer->compacted = writer->revision;
        compact.physical = true;
        send_request(writer, writer->slow->leader, METHOD_COMPACT, &compact);
    }
}

static void offer_load(struct slow_writer *writer, mono_ns now)
{
    struct slow *slow = writer->slow;
    unsigned member = slow_pick_member(slow, &writer->rng);
    writer->credit += (int64_t)(slow->plan.bytes_per_second * TICK_NS / NS_PER_SEC);
    if (now >= writer->burst_at) {
        writer->burst_at = now + BURST_EVERY_NS;
        writer->credit += (int64_t)slow->plan.burst_bytes;
    }
    while (writer->credit > 0) {
        send_put(writer, member);
    }
    if (sim_rng_below(&writer->rng, 2) == 0) {
        send_read(writer);
    }
    if (now >= writer->compact_at) {
        writer->compact_at = now + SLOW_COMPACTION_NS;
        send_compaction(writer);
    }
}

/* Writes every key once at half the capacity, then begins the load. */
static void fill(struct slow_writer *writer, mono_ns now)
{
    struct slow *slow = writer->slow;
    writer->credit += (int64_t)(slow->plan.capacity / 2 * TICK_NS / NS_PER_SEC);
    while (writer->puts < slow->plan.keys && writer->credit > 0) {
        send_put(writer, slow->leader);
    }
    if (writer->puts == slow->plan.keys && slow->requests == 0) {
        slow->is_loading = true;
        writer->credit = 0;
        writer->burst_at = now + sim_rng_below(&writer->rng, BURST_EVERY_NS);
        slow_leases_start(slow);
    }
}

static void on_tick(struct timer *timer)
{
    struct slow_writer *writer = CONTAINER_OF(timer, struct slow_writer, timer);
    mono_ns now = loop_now(writer->loop);
    if (writer->burst_at == 0) {
        fill(writer, now);
    } else if (writer->slow->is_loading) {
        offer_load(writer, now);
    } else {
        return;
    }
    timer_start(writer->loop, timer, now + TICK_NS);
}

static bool run_writer(struct sim_host *host, void *ctx)
{
    struct slow *slow = ctx;
    struct slow_writer *writer = NEW(struct slow_writer);
    slow->writer = writer;
    writer->slow = slow;
    writer->rng = sim_derive_rng(slow->world->sim, "writer", 0);
    writer->loop = sim_host_loop(host);
    writer->value = mem_alloc(2 * slow->plan.value_bytes);
    for (unsigned i = 0; i < slow->world->options.members; i++) {
        writer->clients[i] = slow_connect(host, i);
    }
    timer_init(&writer->timer, on_tick);
    timer_start(writer->loop, &writer->timer, 0);
    return true;
}

void slow_clients_boot(struct slow *slow)
{
    sim_boot(slow->world->client_hosts[HOST_FAST], run_writer, slow);
}

static bool send_defragment(struct sim_host *, void *ctx)
{
    struct slow *slow = ctx;
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    send_request(slow->writer, slow_pick_member(slow, sim_rng(slow->world->sim)), METHOD_DEFRAGMENT,
                 &request);
    return true;
}

void slow_defragment(struct slow *slow)
{
    SAY(slow->world, "event", "a defragmentation begins");
    sim_call(slow->world->client_hosts[HOST_FAST], send_defragment, slow);
}
