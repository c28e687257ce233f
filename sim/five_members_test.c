/* Five members side by side in one process, each alone in its cluster, with a disk of its own. They
 * are killed at any moment, in the middle of a start and of an operation of their disk too, and
 * opened again. What one has acknowledged stays. */
#include "cluster_fixture.h"

#include "base/mem.h"
#include "client/client_rpc.h"

#include "rpc.pb-c.h"
#include "unit.h"

#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define MEMBERS 5
#define CALL_NS (3 * NS_PER_SEC)

/* ---- clients --------------------------------------------------------------------------------- */

/* Writes 1, 2, 3, ... to one key of one member, one after the other, and reads now and then. */
struct writer {
    struct sim_host *host; /* all clients run on one */
    struct client *client;
    char endpoint[32];
    struct sim_rng rng;
    struct timer next;
    uint64_t sent;  /* the last number written, with whatever outcome */
    uint64_t known; /* the last one acknowledged, or read */
    unsigned puts;
    unsigned reads;
    unsigned failures;
};

static void go_on(struct writer *writer)
{
    uint64_t pause = sim_rng_below(&writer->rng, 4) * NS_PER_MS;
    struct loop *loop = sim_host_loop(writer->host);
    timer_start(loop, &writer->next, loop_now(loop) + pause);
}

static void on_put(void *ctx, const struct client_result *result, void *)
{
    struct writer *writer = ctx;
    if (result->status == GRPC_OK) {
        writer->known = writer->sent;
        writer->puts++;
    } else {
        writer->failures++;
    }
    go_on(writer);
}

static void on_read(void *ctx, const struct client_result *result, void *reply)
{
    struct writer *writer = ctx;
    const Etcdserverpb__RangeResponse *range = reply;
    if (result->status == GRPC_OK) {
        char text[24] = "0";
        if (range->n_kvs == 1) {
            snprintf(text, sizeof(text), "%.*s", (int)range->kvs[0]->value.len,
                     (const char *)range->kvs[0]->value.data);
        }
        uint64_t value = strtoull(text, NULL, 10);
        if (value < writer->known || value > writer->sent) {
            fatal("%s has %s; %llu was acknowledged, %llu was sent", writer->endpoint, text,
                  (unsigned long long)writer->known, (unsigned long long)writer->sent);
        }
        writer->known = value;
        writer->reads++;
    }
    go_on(writer);
}

static void on_next(struct timer *timer)
{
    struct writer *writer = CONTAINER_OF(timer, struct writer, next);
    mono_ns deadline = loop_now(sim_host_loop(writer->host)) + CALL_NS;
    struct sim_rng *rng = &writer->rng;
    if (sim_rng_chance(rng, 30)) {
        Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
        range.key = pb_binary(SLICE("k"));
        range.serializable = sim_rng_chance(rng, 50); /* also right behind a restart */
        client_rpc_start(writer->client, METHOD_RANGE, &range, deadline, on_read, writer);
        return;
    }
    char text[24];
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    snprintf(text, sizeof(text), "%llu", (unsigned long long)++writer->sent);
    put.key = pb_binary(SLICE("k"));
    put.value = pb_binary(slice_str(text));
    client_rpc_start(writer->client, METHOD_PUT, &put, deadline, on_put, writer);
}

static bool clients_main(struct sim_host *host, void *ctx)
{
    struct writer *writers = ctx;
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct writer *writer = &writers[i];
        const char *endpoint = writer->endpoint;
        struct client_options options = {.endpoints = &endpoint, .endpoint_count = 1};
        struct errbuf why;
        snprintf(writer->endpoint, sizeof(writer->endpoint), "10.0.0.%u:2379", i + 1);
        writer->host = host;
        if (client_new(sim_host_env(host), sim_host_loop(host), &options, &writer->client, &why) !=
            ERR_OK) {
            fatal("%s", why.text);
        }
        timer_init(&writer->next, on_next);
        go_on(writer);
    }
    return true;
}

/* ---- the story ------------------------------------------------------------------------------- */

/* Ends one member, at once or in the middle of what its disk does next, or starts it again. */
static void strike(struct sim_member *member, struct sim_rng *rng)
{
    enum sim_death death = sim_rng_chance(rng, 50) ? SIM_DEATH_KILL : SIM_DEATH_POWER;
    if (!sim_is_up(member->host)) {
        sim_member_boot(member);
        if (sim_rng_chance(rng, 30) && sim_is_up(member->host)) {
            sim_kill_at(member->host, 1 + sim_rng_below(rng, 60), death);
        }
    } else if (sim_rng_chance(rng, 50)) {
        sim_kill(member->host, death);
    } else {
        sim_kill_at(member->host, 1 + sim_rng_below(rng, 100), death);
    }
}

static void expect_well(const struct sim_member *member)
{
    if (member->why.text[0] != '\0' || sim_host_fatal(member->host)[0] != '\0') {
        fail_msg("%s: %s%s", sim_host_name(member->host), member->why.text,
                 sim_host_fatal(member->host));
    }
}

static void expect_clients(struct sim_host *clients, uint64_t seed)
{
    if (!sim_is_up(clients)) {
        fail_msg("SEED=%llu: %s", (unsigned long long)seed, sim_host_fatal(clients));
    }
}

static void run_world(uint64_t seed, unsigned strikes)
{
    struct cluster cluster;
    cluster_create(&cluster, seed, MEMBERS);
    struct sim_member *members = cluster.members;
    struct writer writers[MEMBERS] = {0};
    struct sim *sim = cluster.sim;
    struct sim_rng *rng = sim_rng(sim);
    for (unsigned i = 0; i < MEMBERS; i++) {
        writers[i].rng = sim_derive_rng(sim, "writer", i);
        sim_member_flag(&members[i], "--initial-cluster=m%u=http://10.0.0.%u:2380", i + 1, i + 1);
        sim_member_flag(&members[i], "--snapshot-count=40");
        sim_member_flag(&members[i], "--experimental-snapshot-catchup-entries=10");
        sim_member_flag(&members[i], "--backend-batch-interval=20ms");
        sim_host_delay(members[i].host, sim_rng_below(rng, 3 * NS_PER_MS));
        sim_member_boot(&members[i]);
    }
    struct sim_host *clients = sim_host_new(sim, "clients");
    sim_boot(clients, clients_main, writers);
    for (unsigned i = 0; i < strikes; i++) {
        sim_begin_event(sim);
        sim_run_for(sim, sim_rng_below(rng, 400 * NS_PER_MS));
        struct sim_member *member = &members[sim_rng_below(rng, MEMBERS)];
        strike(member, rng);
        expect_well(member);
        expect_clients(clients, seed);
    }
    /* Everybody is well again, and every client gets on. */
    for (unsigned i = 0; i < MEMBERS; i++) {
        sim_kill_at(members[i].host, 0, SIM_DEATH_KILL);
        if (!sim_is_up(members[i].host)) {
            sim_member_boot(&members[i]);
        }
        expect_well(&members[i]);
    }
    sim_run_for(sim, 2 * CALL_NS);
    unsigned reads[MEMBERS];
    unsigned puts[MEMBERS];
    for (unsigned i = 0; i < MEMBERS; i++) {
        reads[i] = writers[i].reads;
        puts[i] = writers[i].puts;
    }
    sim_run_for(sim, NS_PER_SEC);
    expect_clients(clients, seed);
    for (unsigned i = 0; i < MEMBERS; i++) {
        printf("# seed %llu, member %u: %u puts, %u reads, %u failures\n", (unsigned long long)seed,
               i + 1, writers[i].puts, writers[i].reads, writers[i].failures);
        assert_true(writers[i].reads > reads[i]);
        assert_true(writers[i].puts > puts[i]);
    }
    sim_kill(clients, SIM_DEATH_KILL);
    cluster_close(&cluster);
}

TEST(five_members, lose_nothing_acknowledged_when_killed_at_any_moment)
{
    const char *seed = getenv("SEED");
    if (seed != NULL) {
        run_world(strtoull(seed, NULL, 10), 200);
        return;
    }
    for (uint64_t i = 1; i <= 2; i++) {
        run_world(i, 60);
    }
}
