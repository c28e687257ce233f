/* A client with the round robin and the retries of clientv3 does not notice the failure of a member, and no write of
 * it applies twice. Each put has a key of its own, so a watch sees a repetition as version 2. */
#include "cluster_fixture.h"

#include "client/client_rpc.h"
#include "client/watcher.h"
#include "net/client/grpc_client.h"
#include "peer/peers_priv.h"
#include "server/background/members/members.h"

#include "unit.h"

#include <stdio.h>

#define MEMBERS 3
#define ANY_MEMBER MEMBERS
#define STEP_NS (20 * NS_PER_MS)
#define DEADLINE_NS (5 * NS_PER_SEC)
#define FAULT_NS (6500 * NS_PER_MS)
#define ATTEMPTS_MAX 100
#define BACKOFF_NS (25 * NS_PER_MS)
#define REVISIONS_MAX 4096

struct run {
    struct cluster cluster;
    struct loop *loop;
    struct client *clients[MEMBERS + 1]; /* one for each endpoint, and one with all */
    struct client_watcher *watchers[MEMBERS];
    struct client_watch *watches[MEMBERS];
    unsigned endpoint; /* the only one of the model, or ANY_MEMBER */
    unsigned turn[2];  /* the round robins of gets and of puts */
    uint64_t deadline_ns;
    unsigned attempts_max;
    unsigned sent;
    unsigned pending;
    unsigned failed;
    unsigned refused;
    unsigned repeated;
    unsigned events;
    mono_ns first_seen[REVISIONS_MAX]; /* by any watch */
    uint64_t watch_delay_ns;
};

struct attempt {
    struct client_call call;
    struct run *run;
    struct timer backoff;
    struct buf request;
    mono_ns deadline;
    unsigned count;
    bool is_put;
};

/* ---- the model of clientv3 ------------------------------------------------------------------- */

static void on_reply(struct client_call *call, const struct client_result *result,
                     struct slice reply)
{
    struct attempt *attempt = CONTAINER_OF(call, struct attempt, call);
    struct run *run = attempt->run;
    bool is_refused = result->status == GRPC_UNAVAILABLE &&
                      strcmp(result->message, "there is no connection available") == 0;
    run->refused += is_refused;
    if ((is_refused || (!attempt->is_put && result->status == GRPC_UNAVAILABLE)) &&
        ++attempt->count < run->attempts_max) {
        timer_start(run->loop, &attempt->backoff, loop_now(run->loop) + BACKOFF_NS);
        return;
    }
    run->failed += result->status != GRPC_OK;
    run->pending--;
    buf_fini(&attempt->request);
    mem_free(attempt);
}

static bool is_connected(struct run *run, unsigned at)
{
    const struct sim_member *member = &run->cluster.members[at];
    return sim_is_up(member->host) && !member->is_removed &&
           server_is_current(cluster_server(&run->cluster, at));
}

static void send_attempt(struct timer *timer)
{
    static const struct grpc_metadata promise = {{(const uint8_t *)"etcdc-failover", 14},
                                                 {(const uint8_t *)"true", 4}};
    struct attempt *attempt = CONTAINER_OF(timer, struct attempt, backoff);
    struct run *run = attempt->run;
    unsigned at = run->endpoint;
    while (at == ANY_MEMBER || !is_connected(run, at)) {
        at = run->turn[attempt->is_put]++ % MEMBERS;
    }
    attempt->call =
        (struct client_call){.path = method_path(attempt->is_put ? METHOD_PUT : METHOD_RANGE),
                             .request = buf_slice(&attempt->request),
                             .deadline = attempt->deadline,
                             .metadata = &promise,
                             .metadata_count = 1,
                             .done = on_reply};
    /* Unlike clientv3, our client would replace the connection of a stalled member, unless the call is pinned. */
    attempt->call.remote =
        client_endpoint(run->clients[at], slice_str(client_endpoint_text(run->clients[at], 0)));
    client_call_start(run->clients[at], &attempt->call);
}

/* A put and a range of one key have the same bytes. */
static void begin_request(struct run *run, bool is_put)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    char key[16];
    struct attempt *attempt = NEW(struct attempt);
    snprintf(key, sizeof(key), "k%u", run->sent++);
    put.key = pb_binary(slice_str(key));
    *attempt = (struct attempt){
        .run = run, .is_put = is_put, .deadline = sim_now(run->cluster.sim) + run->deadline_ns};
    pb_encode(&put, &attempt->request);
    timer_init(&attempt->backoff, send_attempt);
    timer_start(run->loop, &attempt->backoff, sim_now(run->cluster.sim));
    run->pending++;
}

static void load_for(struct run *run, uint64_t ns)
{
    for (uint64_t passed = 0; passed < ns; passed += STEP_NS) {
        sim_enter(run->cluster.clock);
        begin_request(run, true);
        begin_request(run, false);
        sim_leave(run->cluster.clock);
        cluster_run(&run->cluster, STEP_NS);
    }
}

static void on_events(struct client_watch *watch, const struct client_watch_update *update,
                      void *ctx)
{
    struct run *run = ctx;
    mono_ns now = sim_now(run->cluster.sim);
    assert_false(update->is_end);
    assert_true(update->response->n_events > 0);
    for (size_t i = 0; i < update->response->n_events; i++) {
        const Mvccpb__KeyValue *kv = update->response->events[i]->kv;
        assert_in_range(kv->mod_revision, 2, REVISIONS_MAX - 1);
        mono_ns *first = &run->first_seen[kv->mod_revision];
        *first = *first == 0 ? now : *first;
        run->watch_delay_ns =
            now - *first > run->watch_delay_ns ? now - *first : run->watch_delay_ns;
        run->repeated += kv->version != 1;
        run->events++;
    }
}

static void run_open(struct run *run, uint64_t seed, const char *flag)
{
    static const char *const endpoints[] = {"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"};
    /* A bad disk then causes refusals at once, as it otherwise does beyond the bound of the backlog. */
    const char *const flags[] = {"--apply-ahead=false", flag, NULL};
    const struct client_watch_options keys = {.key = SLICE("k"), .range_end = SLICE("l")};
    struct errbuf why;
    *run = (struct run){
        .endpoint = ANY_MEMBER, .deadline_ns = DEADLINE_NS, .attempts_max = ATTEMPTS_MAX};
    cluster_open(&run->cluster, seed, MEMBERS, flags);
    struct sim_host *host = run->cluster.clock;
    run->loop = sim_host_loop(host);
    sim_enter(host);
    for (unsigned at = 0; at <= MEMBERS; at++) {
        const struct client_options options = {.endpoints = endpoints + at % MEMBERS,
                                               .endpoint_count = at == ANY_MEMBER ? MEMBERS : 1};
        assert_int_equal(
            client_new(sim_host_env(host), run->loop, &options, &run->clients[at], &why), ERR_OK);
    }
    sim_leave(host);
    for (unsigned at = 0; at < MEMBERS; at++) { /* The round robin gives each member one. */
        cluster_run(&run->cluster, STEP_NS);
        sim_enter(host);
        run->watchers[at] = client_watcher_new(run->clients[ANY_MEMBER], false);
        run->watches[at] = client_watch_start(run->watchers[at], &keys, on_events, run);
        sim_leave(host);
    }
    cluster_run(&run->cluster, STEP_NS);
}

static void heal(struct run *run)
{
    sim_net_delay(sim_network(run->cluster.sim), 50 * NS_PER_US);
    for (unsigned at = 0; at < MEMBERS; at++) {
        sim_host_delay(run->cluster.members[at].host, NS_PER_MS);
    }
}

/* Checks that every member serves again, and that every watch has seen each write once. */
static void run_close(struct run *run)
{
    struct cluster *cluster = &run->cluster;
    unsigned revisions = 0;
    heal(run);
    cluster_run(cluster, DEADLINE_NS + NS_PER_SEC);
    for (unsigned at = 0; at < MEMBERS; at++) {
        if (cluster->members[at].is_removed) {
            assert_int_equal(sim_member_exit(&cluster->members[at]), 0);
        } else if (sim_is_up(cluster->members[at].host)) {
            assert_int_equal(member_status_get(cluster_server(cluster, at)).state.service,
                             SERVICE_NORMAL);
        }
    }
    for (size_t i = 0; i < REVISIONS_MAX; i++) {
        revisions += run->first_seen[i] != 0;
    }
    assert_true(run->repeated == 0);
    assert_int_equal(run->pending, 0);
    assert_int_equal(run->events, MEMBERS * revisions);
    assert_true(revisions + run->failed >= run->sent / 2);
    sim_kill(cluster->clock, SIM_DEATH_KILL);
    cluster_close(cluster);
}

/* ---- faults ---------------------------------------------------------------------------------- */

enum failure { ISOLATED, DEAF, MUTE, HUNG, ONE_LINK };

static void inject(struct run *run, enum failure failure, unsigned victim)
{
    struct cluster *cluster = &run->cluster;
    if (failure == HUNG) {
        sim_host_delay(cluster->members[victim].host, 600 * NS_PER_SEC);
        return;
    }
    for (unsigned other = 0; other < MEMBERS; other++) {
        if (other != victim && (failure != ONE_LINK || other == cluster->leader)) {
            cluster_link(cluster, other, victim)->is_cut = failure != MUTE;
            cluster_link(cluster, victim, other)->is_cut = failure != DEAF;
        }
    }
}

static void suffer(struct run *run, enum failure failure, unsigned victim, uint64_t ns)
{
    load_for(run, sim_rng_below(sim_rng(run->cluster.sim), 400 * NS_PER_MS));
    inject(run, failure, victim);
    load_for(run, ns);
    heal(run);
    load_for(run, NS_PER_SEC / 2);
    run_close(run);
}

FULL_TEST(availability, only_writes_in_flight_at_a_failing_member_fail)
{
    enum { CASES = 2 * ONE_LINK + 1 };
    uint64_t first = test_number("SEED", 1);
    for (uint64_t seed = first; seed < first + test_number("SEEDS", CASES); seed++) {
        struct run run;
        run_open(&run, seed, NULL);
        unsigned victim = seed % CASES % 2 == 0 ? run.cluster.followers[0] : run.cluster.leader;
        suffer(&run, (enum failure)(seed % CASES / 2), victim, FAULT_NS);
        printf("# seed %u: %u failed, %u refused, watch %u ms late\n", (unsigned)seed, run.failed,
               run.refused, (unsigned)(run.watch_delay_ns / NS_PER_MS));
        assert_in_range(run.failed, 0, 8);
        assert_in_range(run.watch_delay_ns, 0, 2 * NS_PER_SEC);
    }
}

FULL_TEST(availability, without_the_flag_a_member_keeps_its_clients)
{
    struct run run;
    run_open(&run, 1, "--client-failover=false");
    suffer(&run, HUNG, run.cluster.followers[0], FAULT_NS);
    assert_int_equal(run.refused, 0);
    assert_true(run.failed > 40);
    assert_true(run.watch_delay_ns > DEADLINE_NS);
}

FULL_TEST(availability, a_single_endpoint_outlasts_a_short_fault)
{
    for (unsigned i = 0; i < 2; i++) {
        struct run run;
        run_open(&run, 1, NULL);
        run.endpoint = run.cluster.followers[0];
        run.attempts_max = 2;
        suffer(&run, i == 0 ? HUNG : ISOLATED, run.endpoint, 4500 * NS_PER_MS);
        assert_in_range(run.refused, 1, run.sent / 3);
        assert_int_equal(run.failed, 0);
    }
}

TEST(availability, three_attempts_outlast_a_short_fault_with_all_endpoints)
{
    struct run run;
    run_open(&run, 1, NULL);
    run.attempts_max = 3;
    suffer(&run, HUNG, run.cluster.followers[0], 3 * NS_PER_SEC);
    assert_true(run.refused > 0);
    assert_int_equal(run.failed, 0);
}

FULL_TEST(availability, a_read_with_a_long_deadline_outlasts_a_long_fault)
{
    struct run run;
    run_open(&run, 1, NULL);
    run.endpoint = run.cluster.followers[0];
    run.deadline_ns = 60 * NS_PER_SEC;
    inject(&run, ISOLATED, run.endpoint);
    sim_enter(run.cluster.clock);
    begin_request(&run, false);
    sim_leave(run.cluster.clock);
    cluster_run(&run.cluster, 50 * NS_PER_SEC);
    run_close(&run);
    assert_in_range(run.refused, 1, ATTEMPTS_MAX - 1);
    assert_int_equal(run.failed, 0);
}

FULL_TEST(availability, a_slow_but_steady_member_serves_a_single_endpoint)
{
    struct run run;
    run_open(&run, 1, NULL);
    run.endpoint = run.cluster.followers[0];
    sim_host_delay(run.cluster.members[run.endpoint].host, 1200 * NS_PER_MS);
    load_for(&run, 4 * NS_PER_SEC);
    run.refused = 0;
    load_for(&run, 5 * NS_PER_SEC);
    run_close(&run);
    assert_true(run.refused == 0);
    assert_int_equal(run.failed, 0);
}

FULL_TEST(availability, equally_slow_members_refuse_nothing)
{
    struct run run;
    run_open(&run, 1, NULL);
    for (unsigned at = 0; at < MEMBERS; at++) {
        sim_host_delay(run.cluster.members[at].host, 1500 * NS_PER_MS);
    }
    load_for(&run, FAULT_NS);
    run_close(&run);
    assert_int_equal(run.refused + run.failed, 0);
}

FULL_TEST(availability, an_election_refuses_nothing_and_loses_no_forwarded_write)
{
    struct run run;
    run_open(&run, 1, NULL);
    run.endpoint = run.cluster.followers[0];
    sim_host_pause(run.cluster.members[run.cluster.leader].host,
                   sim_now(run.cluster.sim) + FAULT_NS);
    load_for(&run, 4 * NS_PER_SEC);
    run_close(&run);
    assert_int_equal(run.refused + run.failed, 0);
}

FULL_TEST(availability, a_removal_fails_no_request)
{
    for (unsigned i = 0; i < 2; i++) {
        struct run run;
        struct tally removal = {0};
        struct cluster *cluster = &run.cluster;
        run_open(&run, 1, NULL);
        cluster_run(cluster, 6 * NS_PER_SEC); /* A removal needs lasting connections. */
        cluster_remove(cluster, cluster->followers[1],
                       cluster_raft(cluster, i == 0 ? cluster->followers[0] : cluster->leader).id,
                       &removal);
        cluster_run(cluster, NS_PER_MS);
        load_for(&run, 2 * NS_PER_SEC);
        run_close(&run);
        assert_int_equal(removal.succeeded, 1);
        assert_int_equal(run.failed, 0);
    }
}

FULL_TEST(availability, a_restarted_member_accepts_clients_when_it_has_caught_up)
{
    struct cluster c;
    struct tally puts = {0};
    cluster_open(&c, 1, MEMBERS, NULL);
    unsigned late = c.followers[0];
    assert_int_equal(sim_member_stop(&c.members[late], c.sim), 0);
    for (unsigned i = 0; i < 40; i++) {
        cluster_put(&c, c.leader, "k", 100000, 0, &puts);
    }
    cluster_wait_ok(&c, &puts);
    cluster_shape(&c, late, NS_PER_MS, 1500000);
    cluster_boot(&c, late);
    for (unsigned i = 0; !server_is_current(cluster_server(&c, late)); i++) {
        assert_in_range(i, 0, 250);
        cluster_run(&c, STEP_NS);
    }
    assert_int_equal(mvcc_revision(cluster_server(&c, late)->machine->mvcc), 41);
    cluster_close(&c);
}

FULL_TEST(availability, an_idle_watch_moves_after_a_compaction)
{
    struct run run;
    struct tally writes = {0};
    run_open(&run, 1, NULL);
    for (unsigned i = 0; i < 5; i++) {
        cluster_put(&run.cluster, run.cluster.leader, "unwatched", 1, 0, &writes);
    }
    cluster_wait_ok(&run.cluster, &writes);
    cluster_compact(&run.cluster, run.cluster.leader, &writes);
    cluster_run(&run.cluster, STEP_NS);
    inject(&run, ISOLATED, run.cluster.followers[0]);
    load_for(&run, 3 * NS_PER_SEC);
    run_close(&run);
    assert_int_equal(writes.succeeded, 6);
    assert_in_range(run.watch_delay_ns, NS_PER_SEC / 2, 2 * NS_PER_SEC);
}

TEST(availability, a_careful_watcher_leaves_a_frozen_member_unless_its_revision_is_compacted)
{
    for (int is_compacted = 0; is_compacted < 2; is_compacted++) {
        struct run run;
        struct tally writes = {0};
        struct cluster *cluster = &run.cluster;
        run_open(&run, 1, NULL);
        for (unsigned at = 0; at < MEMBERS; at++) {
            client_watcher_move_with_care(run.watchers[at]);
            cluster_put(cluster, cluster->leader, "unwatched", 1, 0, &writes);
        }
        cluster_wait_ok(cluster, &writes);
        if (is_compacted) {
            cluster_compact(cluster, cluster->leader, &writes);
        }
        sim_host_pause(cluster->members[cluster->followers[0]].host,
                       sim_now(cluster->sim) + 20 * NS_PER_SEC);
        cluster_put(cluster, cluster->leader, "k", 1, 0, &writes);
        cluster_run(cluster, 19 * NS_PER_SEC);
        assert_int_equal(run.events, MEMBERS - is_compacted);
        run_close(&run);
    }
}

/* ---- proofs of a loss ------------------------------------------------------------------------ */

static void hand_over(struct cluster *c, unsigned to)
{
    sim_enter(c->members[c->leader].host);
    server__transfer(cluster_server(c, c->leader), cluster_raft(c, to).id);
    sim_leave(c->members[c->leader].host);
}

TEST(availability, a_write_that_a_snapshot_has_skipped_is_not_proposed_again)
{
    const char *const flags[] = {"--snapshot-count=5", "--snapshot-catchup-entries=1", NULL};
    struct cluster c;
    struct tally skipped = {0};
    struct tally others = {0};
    cluster_create(&c, 1, MEMBERS);
    for (unsigned at = 0; at < MEMBERS; at++) {
        c.members[at].log_kept_bytes = 1;
        sim_member_flag(&c.members[at], "%s", flags[0]);
        sim_member_flag(&c.members[at], "%s", flags[1]);
        cluster_boot(&c, at);
    }
    cluster_wait_leader(&c);
    cluster_run(&c, NS_PER_SEC);
    unsigned origin = c.followers[0];
    unsigned successor = c.followers[1];
    cluster_link(&c, c.leader, origin)->is_cut = true;
    cluster_put(&c, origin, "k", 1, 0, &skipped);
    for (unsigned i = 0; i < 60; i++) {
        if (i == 30) {
            hand_over(&c, successor);
        }
        cluster_put(&c, successor, "other", 1, 0, &others);
        cluster_run(&c, STEP_NS);
    }
    cluster_wait(&c, &skipped);
    assert_true(c.snapshots > 0);
    int64_t applied =
        mvcc_revision(cluster_server(&c, successor)->machine->mvcc) - 1 - others.succeeded;
    assert_true(applied == 1);
    assert_int_equal(skipped.last_failure, STATUS_TIMEOUT_LEADER_FAILED);
    cluster_close(&c);
}

/* Returns the outcome of a write that is lost on its way to a leader of that family. By the next term, the leader has
 * been identified as this release, as after an upgrade. */
static struct tally lose_write_to(enum peer_family family)
{
    struct cluster c;
    struct tally put = {0};
    cluster_open(&c, 1, MEMBERS, NULL);
    cluster_run(&c, NS_PER_SEC);
    unsigned origin = c.followers[0];
    struct peer *leader =
        peers__find(cluster_server(&c, origin)->peers, cluster_raft(&c, c.leader).id);
    cluster_link(&c, origin, c.leader)->is_cut = true;
    leader->release.family = family;
    cluster_put(&c, origin, "k", 1, 0, &put);
    cluster_run(&c, NS_PER_MS);
    leader->release.family = PEER_ETCDC;
    hand_over(&c, c.followers[1]);
    cluster_wait(&c, &put);
    cluster_close(&c);
    return put;
}

/* Other releases relay a proposal to the next leader, so a new term does not prove its loss. */
TEST(availability, a_write_forwarded_to_another_release_is_not_proposed_again)
{
    assert_int_equal(lose_write_to(PEER_ETCDC).succeeded, 1);
    for (enum peer_family family = PEER_UNIDENTIFIED; family < PEER_ETCDC; family++) {
        assert_int_equal(lose_write_to(family).last_failure, STATUS_TIMEOUT_LEADER_FAILED);
    }
}

/* The return arrives before, during and after the second proposal. */
TEST(availability, a_late_return_of_a_lost_write_is_ignored)
{
    for (uint64_t ms = 150; ms <= 450; ms += 50) {
        struct cluster c;
        struct tally put = {0};
        cluster_open(&c, 1, MEMBERS, NULL);
        unsigned origin = c.followers[0];
        cluster_link(&c, origin, c.leader)->delay_ns = ms * NS_PER_MS;
        cluster_link(&c, c.followers[1], origin)->delay_ns = 100 * NS_PER_MS;
        cluster_put(&c, origin, "k", 1, 0, &put);
        hand_over(&c, c.followers[1]);
        cluster_run(&c, NS_PER_SEC);
        int64_t applied = mvcc_revision(cluster_server(&c, origin)->machine->mvcc) - 1;
        assert_true(applied == 1 && put.succeeded == 1);
        cluster_close(&c);
    }
}
