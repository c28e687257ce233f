/* Three complete members on simulated hosts and sockets: they elect a leader, each serves reads and writes, and
 * acknowledged writes survive when members are killed. */
#include "cluster_fixture.h"

#include "base/mem.h"
#include "client/client_rpc.h"

#include "rpc.pb-c.h"
#include "unit.h"

#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define MEMBERS 3
#define CALL_NS (10 * NS_PER_SEC)

static struct sim_host *client_host;
static struct client *clients[MEMBERS]; /* one for each member */

/* ---- the cluster ----------------------------------------------------------------------------- */

static bool clients_main(struct sim_host *host, void *ctx)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        char text[32];
        const char *endpoint = text;
        struct client_options options = {.endpoints = &endpoint, .endpoint_count = 1};
        struct errbuf why;
        snprintf(text, sizeof(text), "10.0.0.%u:2379", i + 1);
        if (client_new(sim_host_env(host), sim_host_loop(host), &options, &clients[i], &why) !=
            ERR_OK) {
            fatal("%s", why.text);
        }
    }
    return true;
}

static void open_with_clients(struct cluster *cluster, uint64_t seed)
{
    cluster_create(cluster, seed, MEMBERS);
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct sim_member *member = &cluster->members[i];
        sim_member_flag(member, "--backend-batch-interval=20ms");
        sim_member_flag(member, "--snapshot-count=20");
        sim_member_flag(member, "--experimental-snapshot-catchup-entries=5");
        member->log_kept_bytes = 1;
        cluster_boot(cluster, i);
    }
    client_host = sim_host_new(cluster->sim, "clients");
    sim_boot(client_host, clients_main, cluster);
}

static struct sim_member *wait_for_leader(struct cluster *cluster)
{
    cluster_wait_leader(cluster);
    return &cluster->members[cluster->leader];
}

/* ---- calls ----------------------------------------------------------------------------------- */

struct call {
    bool is_done;
    enum grpc_status status;
    char value[32];
    char message[160];
};

static void on_reply(void *ctx, const struct client_result *result, void *reply)
{
    struct call *call = ctx;
    call->is_done = true;
    call->status = result->status;
    snprintf(call->message, sizeof(call->message), "%s", result->message);
    const ProtobufCMessage *message = reply;
    if (result->status == GRPC_OK &&
        message->descriptor == &etcdserverpb__range_response__descriptor) {
        const Etcdserverpb__RangeResponse *range = reply;
        if (range->n_kvs == 1) {
            snprintf(call->value, sizeof(call->value), "%.*s", (int)range->kvs[0]->value.len,
                     (const char *)range->kvs[0]->value.data);
        }
    }
}

static void wait_call(struct cluster *cluster, struct call *call)
{
    for (unsigned i = 0; i < 20000 && !call->is_done; i++) {
        sim_run_for(cluster->sim, NS_PER_MS);
    }
    assert_true(call->is_done);
}

static void start(struct cluster *cluster, unsigned at, enum method_id method, const void *request,
                  struct call *call)
{
    sim_enter(client_host);
    mono_ns deadline = sim_now(cluster->sim) + CALL_NS; /* its loop may not have turned for long */
    client_rpc_start(clients[at], method, request, deadline, on_reply, call);
    sim_leave(client_host);
}

static void put(struct cluster *cluster, unsigned at, const char *key, const char *value)
{
    struct call call = {0};
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = pb_binary(slice_str(key));
    request.value = pb_binary(slice_str(value));
    start(cluster, at, METHOD_PUT, &request, &call);
    wait_call(cluster, &call);
    if (call.status != GRPC_OK) {
        fail_msg("put at m%u: %s", at + 1, call.message);
    }
}

static void expect(struct cluster *cluster, unsigned at, const char *key, const char *value)
{
    struct call call = {0};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_binary(slice_str(key));
    start(cluster, at, METHOD_RANGE, &request, &call);
    wait_call(cluster, &call);
    if (call.status != GRPC_OK) {
        fail_msg("get at m%u: %s", at + 1, call.message);
    }
    assert_string_equal(call.value, value);
}

/* ---- tests ----------------------------------------------------------------------------------- */

TEST(three_members, any_of_them_takes_writes_and_answers_reads)
{
    struct cluster cluster;
    open_with_clients(&cluster, 1);
    wait_for_leader(&cluster);
    for (unsigned i = 0; i < MEMBERS; i++) {
        char value[8];
        snprintf(value, sizeof(value), "%u", i);
        put(&cluster, i, "k", value);
        for (unsigned k = 0; k < MEMBERS; k++) {
            expect(&cluster, k, "k", value);
        }
    }
    cluster_close(&cluster);
}

TEST(three_members, a_killed_member_has_the_end_of_a_trickle_even_without_a_quorum)
{
    struct cluster cluster;
    struct tally tally = {0};
    /* It must not depend on Raft's ticks. */
    static const char *const flags[] = {"--heartbeat-interval=1000", "--election-timeout=5000",
                                        NULL};
    cluster_open(&cluster, 1, MEMBERS, flags);
    for (unsigned i = 0; i < 40; i++) {
        cluster_put(&cluster, cluster.leader, "k", 500, 0, &tally);
        cluster_wait_ok(&cluster, &tally);
        cluster_run(&cluster, 150 * NS_PER_MS);
    }
    int64_t revision = mvcc_revision(cluster_server(&cluster, cluster.leader)->machine->mvcc);
    cluster_run(&cluster, 100 * NS_PER_MS);
    for (unsigned i = 0; i < MEMBERS; i++) {
        const struct machine *machine = cluster_server(&cluster, i)->machine;
        assert_int_equal(backend_committed_index(machine->backend), machine->applied);
        sim_kill(cluster.members[i].host, SIM_DEATH_KILL);
    }
    for (unsigned i = 0; i < MEMBERS; i++) {
        cluster_boot(&cluster, i);
        cluster_run(&cluster, NS_PER_SEC);
        assert_int_equal(mvcc_revision(cluster_server(&cluster, i)->machine->mvcc), revision);
        sim_kill(cluster.members[i].host, SIM_DEATH_KILL);
    }
    cluster_discard(&cluster);
}

/* ---- a member that was away for longer than the log reaches ----------------------------------- */

static struct sim_member *some_follower(struct cluster *cluster, unsigned *at_out)
{
    const struct sim_member *leader = wait_for_leader(cluster);
    *at_out = leader == &cluster->members[2] ? 1 : 2;
    return &cluster->members[*at_out];
}

static void put_many(struct cluster *cluster, unsigned from, unsigned to)
{
    unsigned at = (unsigned)(wait_for_leader(cluster) - cluster->members);
    for (unsigned i = from; i < to; i++) {
        char key[16];
        char value[16];
        snprintf(key, sizeof(key), "key%u", i % 30);
        snprintf(value, sizeof(value), "%u", i);
        put(cluster, at, key, value);
    }
}

TEST(three_members, who_was_away_for_long_gets_the_whole_state)
{
    struct cluster cluster;
    unsigned at = 0;
    open_with_clients(&cluster, 2);
    struct sim_member *late = some_follower(&cluster, &at);
    put_many(&cluster, 0, 30);
    sim_kill(late->host, SIM_DEATH_POWER);
    put_many(&cluster, 30, 150);
    cluster_boot(&cluster, at);
    expect(&cluster, at, "key29", "149");
    expect(&cluster, at, "key0", "120");
    assert_int_equal(cluster.snapshots, 1);
    put(&cluster, at, "key0", "new");
    expect(&cluster, (at + 1) % 3, "key0", "new");
    cluster_close(&cluster);
}

/* The third member is down: the second one commits nothing without the late one, and the late one needs
 * the whole state, of which the last commit index is in the database only. */
TEST(three_members, who_has_restarted_brings_a_late_one_up_to_date_alone)
{
    struct cluster cluster;
    unsigned at = 0;
    open_with_clients(&cluster, 4);
    struct sim_member *late = some_follower(&cluster, &at);
    sim_kill(late->host, SIM_DEATH_POWER);
    put_many(&cluster, 0, 90);
    sim_run_for(cluster.sim, 100 * NS_PER_MS);
    cluster_wait_leader(&cluster);
    for (unsigned i = 0; i < MEMBERS; i++) {
        if (sim_is_up(cluster.members[i].host)) {
            sim_kill(cluster.members[i].host, SIM_DEATH_POWER);
        }
    }
    cluster_boot(&cluster, cluster.leader);
    cluster_boot(&cluster, at);
    expect(&cluster, at, "key29", "89");
    put(&cluster, at, "key0", "new");
    cluster_close(&cluster);
}

/* Its commit index is that of its database. When old segments of the log have gone, the snapshot is all
 * there is to start from. */
TEST(three_members, a_snapshot_that_is_made_right_after_a_restart_counts)
{
    struct cluster cluster;
    open_with_clients(&cluster, 5);
    for (unsigned i = 0; i < MEMBERS; i++) {
        sim_kill(cluster.members[i].host, SIM_DEATH_KILL);
        sim_member_flag(&cluster.members[i], "--snapshot-count=100000");
        cluster_boot(&cluster, i);
    }
    put_many(&cluster, 0, 700); /* more than a segment */
    sim_run_for(cluster.sim, 100 * NS_PER_MS);
    for (unsigned i = 0; i < MEMBERS; i++) {
        sim_kill(cluster.members[i].host, SIM_DEATH_POWER);
    }
    struct sim_member *first = &cluster.members[0];
    sim_member_flag(first, "--snapshot-count=1");
    sim_member_flag(first, "--max-wals=1");
    cluster_boot(&cluster, 0);
    sim_run_for(cluster.sim, 31 * NS_PER_SEC); /* old files are removed */
    /* The client would wait on its dead connection for longer than the call lasts. */
    sim_net_break(sim_network(cluster.sim), sim_host_number(client_host),
                  sim_host_number(first->host));
    sim_kill(first->host, SIM_DEATH_POWER);
    cluster_boot(&cluster, 0);
    cluster_boot(&cluster, 1);
    expect(&cluster, 0, "key9", "699");
    cluster_close(&cluster);
}

/* What was on its way does not arrive. */
static void set_cut(struct cluster *cluster, const struct sim_host *host, bool is_cut)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        unsigned other = sim_host_number(cluster->members[i].host);
        sim_net_break(sim_network(cluster->sim), other, sim_host_number(host));
        sim_net_link(sim_network(cluster->sim), other, sim_host_number(host))->is_cut = is_cut;
        sim_net_link(sim_network(cluster->sim), sim_host_number(host), other)->is_cut = is_cut;
    }
}

/* Its disk is slow: another member's state is quicker than its own snapshot. */
TEST(three_members, an_own_snapshot_may_be_overtaken_by_another_members_state)
{
    for (unsigned missed = 0; missed < 20; missed++) {
        struct cluster cluster;
        unsigned at = 0;
        open_with_clients(&cluster, 3);
        const struct sim_member *late = some_follower(&cluster, &at);
        put_many(&cluster, 0, missed);
        sim_host_delay(late->host, 400 * NS_PER_MS);
        put_many(&cluster, missed, 20);
        sim_run_for(cluster.sim, 100 * NS_PER_MS);
        set_cut(&cluster, late->host, true);
        put_many(&cluster, 20, 90);
        set_cut(&cluster, late->host, false);
        sim_run_for(cluster.sim, 3 * NS_PER_SEC);
        sim_host_delay(late->host, NS_PER_MS);
        expect(&cluster, at, "key29", "89");
        cluster_close(&cluster);
    }
}

/* A crash at any step of taking it: the next start goes on from there. */
TEST(three_members, a_crash_while_the_state_arrives_loses_nothing)
{
    for (uint64_t count = 1; count <= 40; count += 3) {
        struct cluster cluster;
        unsigned at = 0;
        open_with_clients(&cluster, count);
        struct sim_member *late = some_follower(&cluster, &at);
        sim_kill(late->host, SIM_DEATH_POWER);
        put_many(&cluster, 0, 90);
        cluster_boot(&cluster, at);
        sim_kill_at(late->host, count, SIM_DEATH_POWER);
        for (unsigned i = 0; i < 100 && sim_is_up(late->host); i++) {
            sim_run_for(cluster.sim, 10 * NS_PER_MS);
        }
        if (sim_is_up(late->host)) {
            sim_kill(late->host, SIM_DEATH_POWER);
        }
        cluster_boot(&cluster, at);
        /* If the whole snapshot had arrived, the leader detects the crash only by TCP keepalive. Upstream's takes 30
         * s. */
        for (unsigned i = 0; i < 300 && !cluster_server(&cluster, at)->has_published; i++) {
            sim_run_for(cluster.sim, 100 * NS_PER_MS);
        }
        expect(&cluster, at, "key29", "89");
        put(&cluster, at, "key0", "new");
        expect(&cluster, (at + 1) % 3, "key0", "new");
        cluster_close(&cluster);
    }
}
