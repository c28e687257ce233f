/* The rules of docs/internals/apply-ahead.md. Clients use only the member with the bad disk. */
#include "cluster_fixture.h"

#include "base/knob.h"
#include "client/client_rpc.h"
#include "server/background/members/members.h"
#include "storage/backend/backend_priv.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define FOREVER_NS (3600 * NS_PER_SEC)
#define STEP_NS (10 * NS_PER_MS)
#define BACKLOG_BYTES 400000
#define WINDOW_BYTES 40000

/* The limits are small, so that a few hundred writes exceed them. */
static void open_cluster(struct cluster *c, uint64_t seed, const char *flag)
{
    assert_true(knobs_set(&(struct knobs){.message_bytes = 10000,
                                          .inflight_bytes = WINDOW_BYTES,
                                          .wal_backlog_bytes = BACKLOG_BYTES,
                                          .wal_writes = 8,
                                          .log_release_bytes = 1}));
    cluster_open(c, seed, 3, (const char *const[]){"--snapshot-count=50", flag, NULL});
    cluster_run(c, NS_PER_SEC);
}

/* As with --wal-dir, the other files could still be written. */
static void hang_wal(struct cluster *c, unsigned at)
{
    sim_env_delay_executor(sim_host_env(c->members[at].host), "wal", FOREVER_NS);
}

static int64_t revision_of(struct cluster *c, unsigned at)
{
    return mvcc_revision(cluster_server(c, at)->machine->mvcc);
}

static raft_index database_index(struct cluster *c, unsigned at)
{
    sim_enter(c->members[at].host);
    raft_index index = backend_committed_index(cluster_server(c, at)->machine->backend);
    sim_leave(c->members[at].host);
    return index;
}

static struct tally load(struct cluster *c, unsigned at, unsigned steps, size_t value_len)
{
    struct tally requests = {0};
    for (unsigned i = 0; i < steps; i++) {
        cluster_put(c, at, "k", value_len, 0, &requests);
        cluster_get(c, at, "k", &requests);
        cluster_run(c, STEP_NS);
        assert_true(database_index(c, at) <= cluster_raft(c, at).stable);
    }
    cluster_wait(c, &requests);
    return requests;
}

static void expect_service(struct cluster *c, unsigned at, unsigned steps, uint64_t slowest_ms)
{
    struct tally requests = load(c, at, steps, 500);
    assert_true(requests.failed == 0);
    assert_in_range(requests.slowest_ns / NS_PER_MS, 0, slowest_ms);
    assert_null(server_unavailable_reason(cluster_server(c, at)));
}

static void heal_and_close(struct cluster *c)
{
    sim_net_delay(sim_network(c->sim), 50 * NS_PER_US);
    for (unsigned at = 0; at < c->count; at++) {
        sim_host_delay(c->members[at].host, NS_PER_MS);
    }
    cluster_run(c, 5 * NS_PER_SEC);
    cluster_wait_leader(c);
    for (unsigned at = 0; at < c->count; at++) {
        assert_int_equal(revision_of(c, at), revision_of(c, c->leader));
        assert_int_equal(node_backlog_bytes(cluster_server(c, at)->node), 0);
        assert_null(server_unavailable_reason(cluster_server(c, at)));
    }
    assert_int_equal(c->fences + c->snapshots, 0);
    cluster_close(c);
}

TEST(apply_ahead, a_slow_or_hung_disk_costs_no_request)
{
    for (uint64_t seed = test_number("SEED", 0), end = seed + test_number("SEEDS", 4); seed < end;
         seed++) {
        struct cluster c;
        open_cluster(&c, seed, NULL);
        unsigned victim = seed & 1 ? c.leader : c.followers[0];
        bool is_slow = seed & 2;
        sim_host_delay(c.members[victim].host, is_slow ? 300 * NS_PER_MS : FOREVER_NS);
        expect_service(&c, victim, 200, 30);
        assert_int_equal(c.transfers, seed % 4 == 1);
        assert_int_equal(database_index(&c, victim) > 50, is_slow);
        heal_and_close(&c);
    }
}

TEST(apply_ahead, a_new_leader_feeds_a_member_that_has_missed_entries)
{
    struct cluster c;
    open_cluster(&c, 1, NULL);
    unsigned victim = c.followers[0];
    hang_wal(&c, victim);
    expect_service(&c, victim, 20, 30);
    cluster_link(&c, c.leader, victim)->is_cut = true;
    expect_service(&c, c.leader, 10, 30);
    sim_enter(c.members[c.leader].host);
    server__transfer(cluster_server(&c, c.leader), cluster_raft(&c, c.followers[1]).id);
    sim_leave(c.members[c.leader].host);
    cluster_run(&c, STEP_NS);
    expect_service(&c, victim, 120, 30);
    assert_int_equal(cluster_raft(&c, victim).lead, cluster_raft(&c, c.followers[1]).id);
    heal_and_close(&c);
}

TEST(apply_ahead, two_hung_disks_commit_nothing)
{
    struct cluster c;
    open_cluster(&c, 1, NULL);
    hang_wal(&c, c.followers[0]);
    hang_wal(&c, c.followers[1]);
    load(&c, c.leader, 1, 1);
    assert_true(revision_of(&c, c.leader) == 1);
    heal_and_close(&c);
}

TEST(apply_ahead, a_membership_change_waits_for_the_disk)
{
    struct cluster c;
    struct tally change = {0};
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    open_cluster(&c, 1, "--strict-reconfig-check=false");
    unsigned victim = c.followers[0];
    hang_wal(&c, victim);
    expect_service(&c, victim, 10, 30);
    add.peerurls = (char *[]){(char[]){"http://10.0.0.9:2380"}};
    add.n_peerurls = 1;
    add.islearner = true;
    cluster_submit(&c, c.leader, REQUEST_MEMBER_ADD, &add.base, &change);
    cluster_wait_ok(&c, &change);
    cluster_run(&c, 2 * NS_PER_SEC);
    const struct raft_id_set *learners = &cluster_server(&c, victim)->machine->conf_state.learners;
    assert_true(learners->count == 0);
    assert_non_null(server_unavailable_reason(cluster_server(&c, victim)));
    heal_and_close(&c);
}

static uint64_t times_bytes(struct cluster *c, unsigned at)
{
    struct file_info info;
    assert_int_equal(
        disk_stat(sim_host_disk(c->members[at].host), "/data/member/times", &info, NULL), ERR_OK);
    return info.size;
}

TEST(apply_ahead, files_stay_behind_the_wal_and_a_blackout_loses_nothing)
{
    struct cluster c;
    open_cluster(&c, 1, NULL);
    unsigned victim = c.followers[0];
    cluster_run(&c, 2 * NS_PER_SEC);
    uint64_t times = times_bytes(&c, victim);
    hang_wal(&c, victim);
    expect_service(&c, victim, 220, 30);
    assert_int_equal(times_bytes(&c, victim), times);
    assert_true(times_bytes(&c, c.leader) > times);
    for (unsigned at = 0; at < c.count; at++) {
        sim_kill(c.members[at].host, SIM_DEATH_POWER);
        cluster_boot(&c, at);
    }
    cluster_run(&c, 5 * NS_PER_SEC);
    assert_int_equal(revision_of(&c, victim), 221);
    c.snapshots = 0; /* The others have restarted without their older entries. */
    heal_and_close(&c);
}

struct reading {
    struct client_call call;
    int64_t revision;
};

static void on_read(struct client_call *call, const struct client_result *result,
                    struct slice reply)
{
    assert_int_equal(result->status, GRPC_OK);
    Etcdserverpb__RangeResponse *response =
        etcdserverpb__range_response__unpack(NULL, reply.len, reply.data);
    CONTAINER_OF(call, struct reading, call)->revision = response->header->revision;
    etcdserverpb__range_response__free_unpacked(response, NULL);
}

TEST(apply_ahead, no_client_sees_a_restarted_member_go_back)
{
    static const char *const endpoints[] = {"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"};
    struct cluster c;
    struct client *client;
    struct buf request = {0};
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb_binary(SLICE("k"));
    range.serializable = true;
    pb_encode(&range, &request);
    open_cluster(&c, 1, NULL);
    unsigned victim = c.followers[0];
    hang_wal(&c, victim);
    expect_service(&c, victim, 30, 30);
    sim_kill(c.members[victim].host, SIM_DEATH_POWER);
    cluster_link(&c, c.leader, victim)->is_cut = true;
    cluster_boot(&c, victim);

    const struct client_options options = {.endpoints = &endpoints[victim], .endpoint_count = 1};
    struct reading read = {.call = {.path = method_path(METHOD_RANGE),
                                    .request = buf_slice(&request),
                                    .deadline = FOREVER_NS,
                                    .done = on_read}};
    sim_enter(c.clock);
    assert_int_equal(
        client_new(sim_host_env(c.clock), sim_host_loop(c.clock), &options, &client, NULL), ERR_OK);
    client_call_start(client, &read.call);
    sim_leave(c.clock);
    cluster_run(&c, 3 * NS_PER_SEC);
    assert_int_equal(revision_of(&c, victim), 1);
    cluster_link(&c, c.leader, victim)->is_cut = false;
    cluster_run(&c, 10 * NS_PER_SEC);
    assert_true(read.revision == 31);
    sim_kill(c.clock, SIM_DEATH_KILL);
    buf_fini(&request);
    cluster_close(&c);
}

TEST(apply_ahead, beyond_the_bound_the_member_refuses)
{
    struct cluster c;
    open_cluster(&c, 1, NULL);
    unsigned victim = c.followers[0];
    struct server *server = cluster_server(&c, victim);
    hang_wal(&c, victim);
    assert_int_equal(load(&c, victim, 120, 3000).failed, 0);
    assert_int_equal(load(&c, c.leader, 150, 3000).failed, 0);
    assert_true(node_backlog_bytes(server->node) < BACKLOG_BYTES + 2 * WINDOW_BYTES);
    assert_string_equal(server_unavailable_reason(server), "this member's disk is stalled");
    heal_and_close(&c);
}

TEST(apply_ahead, a_slow_leader_hands_over_before_the_bound)
{
    struct cluster c;
    open_cluster(&c, 1, NULL);
    sim_env_delay_executor(sim_host_env(c.members[c.leader].host), "wal", 800 * NS_PER_MS);
    assert_in_range(load(&c, c.followers[0], 200, 3000).slowest_ns, 0, 30 * NS_PER_MS);
    assert_int_equal(c.transfers, 1);
    heal_and_close(&c);
}

TEST(apply_ahead, a_leader_whose_database_hangs_hands_over_once)
{
    for (unsigned hung = 1; hung <= 3; hung += 2) {
        struct cluster c;
        open_cluster(&c, 1, NULL);
        for (unsigned i = 0; i < hung; i++) {
            unsigned at = (c.leader + i) % 3;
            cluster_server(&c, at)->machine->backend->options.pending_bytes_max = 100000;
            sim_env_delay_executor(sim_host_env(c.members[at].host), "backend", FOREVER_NS);
        }
        load(&c, c.followers[0], 20, 3000);
        cluster_run(&c, 6 * NS_PER_SEC);
        assert_int_equal(c.transfers, 0);
        cluster_run(&c, 3 * NS_PER_SEC);
        assert_int_equal(c.transfers, 1);
        assert_int_equal(c.disk_warnings, hung);
        heal_and_close(&c);
    }
}

TEST(apply_ahead, small_requests_take_little_memory_during_a_stall)
{
    struct cluster c;
    open_cluster(&c, 1, NULL);
    unsigned victim = c.followers[0];
    hang_wal(&c, victim);
    load(&c, victim, 50, 1);
    size_t before = sim_host_heap_bytes(c.members[victim].host);
    assert_int_equal(load(&c, victim, 300, 1).failed, 0);
    assert_in_range(sim_host_heap_bytes(c.members[victim].host), 0, before + 300 * 1000);
    heal_and_close(&c);
}

TEST(apply_ahead, a_stop_waits_for_the_wal_and_stores_everything)
{
    struct cluster c;
    open_cluster(&c, 1, NULL);
    unsigned victim = c.followers[0];
    sim_env_delay_executor(sim_host_env(c.members[victim].host), "wal", 3 * NS_PER_SEC);
    expect_service(&c, victim, 120, 30);
    assert_int_equal(sim_member_stop(&c.members[victim], c.sim), 0);
    cluster_boot(&c, victim);
    assert_int_equal(revision_of(&c, victim), 121);
    heal_and_close(&c);
}

TEST(apply_ahead, flags_turn_it_off)
{
    for (unsigned i = 0; i < 2; i++) {
        struct cluster c;
        open_cluster(&c, 1, i == 0 ? "--apply-ahead=false" : "--serve-before-rejoin");
        hang_wal(&c, c.followers[0]);
        expect_service(&c, c.leader, 20, 30);
        assert_int_equal(revision_of(&c, c.followers[0]), 1);
        heal_and_close(&c);
    }
}
