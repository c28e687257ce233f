/* The client's guarantees (library_fixture.h) under random faults. Each seed also chooses authentication, a limit
 * on streams, and whether members turn clients away, which upstream members do not. LOG=1 prints the faults. */
#include "library_fixture.h"

#include "client/client_rpc.h"
#include "offline/restore.h"

#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define SEEDS 5
#define FAULTS 3

static uint64_t draw(struct site *site, uint64_t limit)
{
    return sim_rng_below(sim_rng(site->cluster.sim), limit);
}

static struct sim_host *member_host(struct site *site, unsigned at)
{
    return site->cluster.members[at].host;
}

static struct sim_link *link_of(struct site *site, struct sim_host *from, struct sim_host *to)
{
    return sim_net_link(sim_network(site->cluster.sim), sim_host_number(from), sim_host_number(to));
}

/* ---- faults: each hits the member `at` for `ns` ------------------------------------------------ */

static void freeze(struct site *site, unsigned at, uint64_t ns)
{
    sim_host_pause(member_host(site, at), sim_now(site->cluster.sim) + ns);
    site_run(site, ns);
}

static void lose_quorum(struct site *site, unsigned at, uint64_t ns)
{
    site->available_since = UINT64_MAX;
    sim_host_pause(member_host(site, (at + 1) % MEMBERS), sim_now(site->cluster.sim) + ns);
    freeze(site, at, ns);
}

static void isolate(struct site *site, unsigned at, uint64_t ns)
{
    for (unsigned other = 0; other < MEMBERS; other++) {
        cluster_link(&site->cluster, at, other)->is_cut = true;
        cluster_link(&site->cluster, other, at)->is_cut = true;
    }
    site_run(site, ns);
}

static void hang_disk(struct site *site, unsigned at, uint64_t ns)
{
    sim_host_delay(member_host(site, at), ns);
    site_run(site, ns);
    sim_host_delay(member_host(site, at), NS_PER_MS);
    sim_env_hasten_jobs(sim_host_env(member_host(site, at)), NS_PER_MS);
}

static void restart(struct site *site, unsigned at, uint64_t ns)
{
    sim_kill(member_host(site, at), SIM_DEATH_KILL);
    site_run(site, ns);
    cluster_boot(&site->cluster, at);
}

/* Unlike a cut link, a delay keeps a request ahead of its cancellation. */
static void delay_requests(struct site *site, unsigned at, uint64_t ns)
{
    for (unsigned i = 0; i < APPS; i++) {
        link_of(site, site->apps[i].host, member_host(site, at))->delay_ns = ns / 2;
    }
    site_run(site, ns / 2);
    sim_net_delay(sim_network(site->cluster.sim), NS_PER_MS);
    site_run(site, ns / 2);
}

static void withhold_responses(struct site *site, unsigned at, uint64_t ns)
{
    for (unsigned i = 0; i < APPS; i++) {
        link_of(site, member_host(site, at), site->apps[i].host)->is_cut = true;
    }
    site_run(site, ns);
}

/* A holder's last responses are late, and then its renewals no longer arrive. */
static void cut_off_holder(struct site *site, unsigned at, uint64_t ns)
{
    struct app *app = &site->apps[APP_SHORT_SESSION];
    site->available_since = UINT64_MAX;
    app->keeps_locks = true;
    for (unsigned i = 0; i < MEMBERS; i++) {
        link_of(site, member_host(site, i), app->host)->delay_ns = (at + 1) * (400 * NS_PER_MS);
    }
    site_run(site, 4 * NS_PER_SEC);
    for (unsigned i = 0; i < MEMBERS; i++) {
        link_of(site, app->host, member_host(site, i))->is_cut = true;
    }
    site_run(site, ns);
    app->keeps_locks = false;
}

static bool restore_main(struct sim_host *host, void *ctx)
{
    const struct log log = {0};
    struct restore_options options = *(const struct restore_options *)ctx;
    struct errbuf why;
    char url[32];
    snprintf(url, sizeof(url), "http://10.0.0.%s:2380", sim_host_name(host) + 1);
    options.env = sim_host_env(host);
    options.log = &log;
    options.name = sim_host_name(host);
    options.peer_urls = url;
    assert_int_equal(disk_rename(options.env->disk, "/data", "/old", &why), ERR_OK);
    assert_int_equal(restore_run(&options, &why), ERR_OK);
    disk_remove_tree(options.env->disk, "/old");
    return true;
}

/* The cluster keeps its ID or not, and its revision goes back or is bumped. */
static void restore(struct site *site, unsigned at, uint64_t ns)
{
    bool is_bumped = draw(site, 3) == 0;
    struct restore_options options = {
        .snapshot_path = "/old/member/snap/db",
        .data_dir = "/data",
        .initial_cluster =
            "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380",
        .initial_cluster_token = draw(site, 3) == 0 ? "restored" : "etcd-cluster",
        .skip_hash_check = true,
        .keeps_old_ids = true,
        .revision_bump = is_bumped ? 100000 : 0,
        .mark_compacted = is_bumped,
    };
    struct disk *image = sim_disk_clone(sim_host_disk(member_host(site, at)));
    site_run(site, ns / 4);
    /* A watch cannot notice a restore once the cluster has passed its revision again. */
    for (unsigned i = 0; i < 40; i++) {
        site_write(site, &site->apps[0]);
    }
    site_run(site, NS_PER_SEC);
    site->available_since = UINT64_MAX;
    site->is_restoring = true;
    site->cluster.unchecked = "a restore";
    for (unsigned i = 0; i < MEMBERS; i++) {
        sim_kill(member_host(site, i), SIM_DEATH_KILL);
        sim_host_restore(member_host(site, i), image);
        sim_boot(member_host(site, i), restore_main, &options);
        sim_kill(member_host(site, i), SIM_DEATH_KILL);
    }
    sim_disk_free(&image);
    for (unsigned i = 0; i < MEMBERS; i++) {
        cluster_boot(&site->cluster, i);
    }
    cluster_wait_leader(&site->cluster);
    site_run(site, 4 * NS_PER_SEC);
    site->is_restoring = false;
}

static const struct fault {
    const char *name;
    void (*run)(struct site *site, unsigned at, uint64_t ns);
} faults[] = {
    {"freeze", freeze},
    {"lose_quorum", lose_quorum},
    {"isolate", isolate},
    {"hang_disk", hang_disk},
    {"restart", restart},
    {"delay_requests", delay_requests},
    {"withhold_responses", withhold_responses},
    {"cut_off_holder", cut_off_holder},
    {"restore", restore},
};

/* ---- runs -------------------------------------------------------------------------------------- */

static void admin_on_reply(void *ctx, const struct client_result *result, void *reply)
{
    assert_string_equal(result->error, "");
    *(bool *)ctx = true;
}

static void administer(struct site *site, enum method_id method, const void *request)
{
    struct app *app = &site->apps[0];
    bool is_done = false;
    sim_enter(app->host);
    (void)client_rpc_start(app->client, method, request, UINT64_MAX, admin_on_reply, &is_done);
    sim_leave(app->host);
    while (!is_done) {
        cluster_run(&site->cluster, 10 * NS_PER_MS);
    }
}

static void enable_auth(struct site *site)
{
    Etcdserverpb__AuthUserAddRequest add;
    etcdserverpb__auth_user_add_request__init(&add);
    Etcdserverpb__AuthUserGrantRoleRequest grant;
    etcdserverpb__auth_user_grant_role_request__init(&grant);
    Etcdserverpb__AuthEnableRequest enable = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    add.name = grant.user = grant.role = "root";
    add.password = "secret";
    administer(site, METHOD_USER_ADD, &add);
    administer(site, METHOD_USER_GRANT, &grant);
    administer(site, METHOD_AUTH_ENABLE, &enable);
}

static void site_open(struct site *site, uint64_t seed)
{
    const char *const flags[] = {
        "--bcrypt-cost=4",
        "--auth-token-ttl=3",
        seed % 2 == 0 ? "--client-failover=false" : "--client-failover=true",
        seed % 5 == 0 ? "--max-concurrent-streams=4" : NULL,
        NULL,
    };
    memset(site, 0, sizeof(*site));
    cluster_open(&site->cluster, seed, MEMBERS, flags);
    site_start(site);
    if (seed % 3 != 0) {
        enable_auth(site);
    }
}

static void heal(struct site *site)
{
    sim_net_delay(sim_network(site->cluster.sim), NS_PER_MS);
    site->available_since = sim_now(site->cluster.sim);
}

static void run_seed(struct site *site, uint64_t seed)
{
    site_open(site, seed);
    struct sim *sim = site->cluster.sim;
    for (unsigned i = 0; i < FAULTS && site->failure.text[0] == 0; i++) {
        site_run(site, 3 * NS_PER_SEC);
        sim_begin_event(sim);
        const struct fault *fault = &faults[draw(site, ARRAY_LEN(faults))];
        unsigned at = (unsigned)draw(site, MEMBERS);
        uint64_t seconds = 1 + draw(site, draw(site, 2) == 0 ? 5 : 18);
        if (getenv("LOG") != NULL) {
            fprintf(stderr, "%.3f FAULT %s of m%u for %" PRIu64 " s\n",
                    (double)sim_now(sim) / (double)NS_PER_SEC, fault->name, at + 1, seconds);
        }
        fault->run(site, at, seconds * NS_PER_SEC);
        heal(site);
    }
    site_finish(site);
}

TEST(library, the_five_guarantees_hold_under_random_faults)
{
    struct site site;
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    unsigned failures = 0;
    unsigned locks = 0;
    unsigned lost_sessions = 0;
    unsigned ended_watches = 0;
    for (uint64_t seed = first; seed < first + count && failures < 10; seed++) {
        run_seed(&site, seed);
        if (site.failure.text[0] != 0) {
            fprintf(stderr, "seed %" PRIu64 ": %s\n", seed, site.failure.text);
            failures++;
        }
        locks += site.locks;
        lost_sessions += site.lost_sessions;
        ended_watches += site.ended_watches;
    }
    printf("# %u locks, %u lost sessions, %u ended watches\n", locks, lost_sessions, ended_watches);
    assert_int_equal(failures, 0);
    assert_true(locks > count);
}

/* ---- single faults, which begin as every free claim starts -------------------------------------- */

static void run_scenario(void (*fault)(struct site *site, unsigned at, uint64_t ns), unsigned at,
                         uint64_t seconds)
{
    struct site site;
    site_open(&site,
              6); /* No expired token stops a late request, and no member sends clients away. */
    site_run(&site, NS_PER_SEC);
    site.is_eager = true;
    fault(&site, at, seconds * NS_PER_SEC);
    heal(&site);
    site_finish(&site);
    assert_string_equal(site.failure.text, "");
}

TEST(library, calls_and_watches_leave_a_frozen_member)
{
    run_scenario(freeze, 1, 17);
}

TEST(library, objects_outlast_a_lost_quorum)
{
    run_scenario(lose_quorum, 1, 8);
}

TEST(library, a_holder_is_told_first_despite_late_responses)
{
    run_scenario(cut_off_holder, 1, 10);
}

TEST(library, watches_and_holders_notice_a_restore)
{
    run_scenario(restore, 0, 8);
}

/* The first attempts arrive after every lock has been released. */
static void deliver_after_release(struct site *site, unsigned at, uint64_t ns)
{
    for (unsigned i = 0; i < APPS; i++) {
        link_of(site, site->apps[i].host, member_host(site, at))->delay_ns = ns;
    }
    site_run(site, NS_PER_SEC / 2);
    site->is_finishing = true;
    site_run(site, ns);
}

TEST(library, a_late_attempt_leaves_no_key)
{
    run_scenario(deliver_after_release, 1, 5);
}

/* ---- single calls ------------------------------------------------------------------------------ */

static void count_on_reply(void *ctx, const struct client_result *result, void *reply)
{
    struct tally *tally = ctx;
    tally->succeeded += reply != NULL;
    tally->failed += reply == NULL;
}

static void call_each_member(struct app *app, enum method_id method, const void *request,
                             struct tally *tally)
{
    sim_enter(app->host);
    for (unsigned i = 0; i < MEMBERS; i++) {
        (void)client_rpc_start(app->client, method, request, UINT64_MAX, count_on_reply, tally);
    }
    sim_leave(app->host);
}

TEST(library, a_revocation_stays_at_its_stalled_member_and_fails_later)
{
    struct site site;
    struct tally grants = {0};
    struct tally revocations = {0};
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    site_open(&site, 6);
    cluster_run(&site.cluster, NS_PER_SEC);
    sim_host_pause(member_host(&site, site.cluster.followers[0]),
                   sim_now(site.cluster.sim) + 60 * NS_PER_SEC);
    call_each_member(&site.apps[0], METHOD_LEASE_GRANT, &grant, &grants);
    call_each_member(&site.apps[0], METHOD_LEASE_REVOKE, &revoke, &revocations);
    cluster_run(&site.cluster, 5 * NS_PER_SEC);
    assert_int_equal(grants.succeeded, MEMBERS);
    assert_int_equal(revocations.failed, MEMBERS - 1); /* There is no such lease. */
    cluster_run(&site.cluster, 5 * NS_PER_SEC);
    assert_int_equal(revocations.failed, MEMBERS);
    cluster_discard(&site.cluster);
}

TEST(library, a_write_outlasts_a_pause_of_all_members)
{
    struct site site;
    struct tally puts = {0};
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = pb_binary(SLICE("k"));
    site_open(&site, 6);
    cluster_run(&site.cluster, NS_PER_SEC);
    for (unsigned at = 0; at < MEMBERS; at++) {
        sim_host_pause(member_host(&site, at), sim_now(site.cluster.sim) + 12 * NS_PER_SEC);
    }
    call_each_member(&site.apps[0], METHOD_PUT, &put, &puts);
    cluster_run(&site.cluster, 15 * NS_PER_SEC);
    assert_int_equal(puts.succeeded, MEMBERS);
    cluster_discard(&site.cluster);
}

static const char *balance_to_second(void *ctx, unsigned place, const char *name)
{
    return place == sim_host_number(ctx) ? "10.0.0.2" : name;
}

TEST(library, a_single_endpoint_reaches_another_member_through_a_load_balancer)
{
    static const struct fault stalls[] = {
        {"freeze", freeze}, {"isolate", isolate}, {"hang_disk", hang_disk}};
    for (size_t i = 0; i < ARRAY_LEN(stalls); i++) {
        struct site site;
        struct app *app = &site.apps[APP_ONE_ENDPOINT];
        site_open(&site, 6);
        site_run(&site, NS_PER_SEC);
        sim_net_names(sim_network(site.cluster.sim), balance_to_second, app->host);
        stalls[i].run(&site, 0, 10 * NS_PER_SEC);
        assert_string_equal(site.failure.text, "");
        assert_true(app->watches[0].heard_at + 3 * NS_PER_SEC > sim_now(site.cluster.sim));
        cluster_discard(&site.cluster);
    }
}

static const char *resolve_nowhere(void *ctx, unsigned place, const char *name)
{
    return place == sim_host_number(ctx) ? "10.0.0.99" : name;
}

TEST(library, a_connection_outlasts_a_stall_if_no_other_can_be_made)
{
    struct site site;
    struct tally puts = {0};
    struct app *app = &site.apps[APP_ONE_ENDPOINT];
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = pb_binary(SLICE("k"));
    site_open(&site, 6);
    site_run(&site, NS_PER_SEC);
    sim_net_names(sim_network(site.cluster.sim), resolve_nowhere, app->host);
    freeze(&site, 0, 6 * NS_PER_SEC);
    site_run(&site, NS_PER_SEC);
    call_each_member(app, METHOD_PUT, &put, &puts);
    site_run(&site, NS_PER_SEC);
    assert_int_equal(puts.succeeded, MEMBERS);
    cluster_discard(&site.cluster);
}
