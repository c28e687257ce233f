/* A week of operation without a hand: three members with TLS among each other, a small quota, and
 * automatic compaction. Every day clients write too much for some minutes, the certificates are
 * replaced, and one member is restarted. The database gives its space back, the alarm NOSPACE goes
 * by itself, and at the end all members have the same.
 *
 * One day, with ETCDC_LONG=1 seven. Run by test/e2e/cluster/sim_test.py. */
#include "cluster_fixture.h"

#include "client/client_rpc.h"
#include "net/tls/tls.h"

#include "base/mem.h"
#include "rpc.pb-c.h"
#include "unit.h"

#include <stdlib.h>

#define MEMBERS 3
#define MINUTE_NS (60 * NS_PER_SEC)
#define HOUR_NS (60 * MINUTE_NS)
#define DAY_NS (24 * HOUR_NS)
#define CALL_NS (60 * NS_PER_SEC)
#define QUOTA_BYTES 8000000
/* The alarm stays until a file is no larger: between the threshold of 60 % and the quota. */
#define ROOMY_BYTES (QUOTA_BYTES / 10 * 8)
#define VALUE_BYTES 2000
#define KEYS 100
/* Between two writes. */
#define USUAL_PAUSE_NS (20 * NS_PER_SEC)
#define RUSH_PAUSE_NS (20 * NS_PER_MS)
/* A rush writes more than the quota. */
#define RUSH_NS (3 * MINUTE_NS)

struct week {
    struct cluster cluster;
    struct sim_host *host; /* of the client */
    struct client *client;
    struct timer next;
    uint64_t pause_ns;
    uint64_t count;
    uint64_t acknowledged;
    uint64_t refused; /* for want of space */
    mono_ns refused_at;
};

/* ---- the client ------------------------------------------------------------------------------ */

static void on_put(void *ctx, const struct client_result *result, void *)
{
    struct week *week = ctx;
    struct loop *loop = sim_host_loop(week->host);
    if (result->status == GRPC_OK) {
        week->acknowledged++;
    } else if (strcmp(result->message, "etcdserver: mvcc: database space exceeded") == 0) {
        week->refused++;
        week->refused_at = sim_now(week->cluster.sim);
    } else {
        fatal("put %llu: %s", (unsigned long long)week->count, result->error);
    }
    timer_start(loop, &week->next, loop_now(loop) + week->pause_ns);
}

static void on_next(struct timer *timer)
{
    struct week *week = CONTAINER_OF(timer, struct week, next);
    char key[24];
    char value[VALUE_BYTES];
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    snprintf(key, sizeof(key), "key/%llu", (unsigned long long)(week->count++ % KEYS));
    memset(value, (int)('a' + week->count % 26), sizeof(value));
    put.key = pb_binary(slice_str(key));
    put.value = pb_binary(slice_of(value, sizeof(value)));
    client_rpc_start(week->client, METHOD_PUT, &put, loop_now(sim_host_loop(week->host)) + CALL_NS,
                     on_put, week);
}

static bool client_main(struct sim_host *host, void *ctx)
{
    struct week *week = ctx;
    static const char *const endpoints[MEMBERS] = {"10.0.0.1:2379", "10.0.0.2:2379",
                                                   "10.0.0.3:2379"};
    struct client_options options = {.endpoints = endpoints, .endpoint_count = MEMBERS};
    struct errbuf why;
    if (client_new(sim_host_env(host), sim_host_loop(host), &options, &week->client, &why) !=
        ERR_OK) {
        fatal("%s", why.text);
    }
    timer_init(&week->next, on_next);
    timer_start(sim_host_loop(host), &week->next, loop_now(sim_host_loop(host)) + NS_PER_SEC);
    return true;
}

/* ---- members --------------------------------------------------------------------------------- */

static void expect_up(const struct sim_member *member)
{
    if (!sim_is_up(member->host)) {
        fail_msg("%s has ended: %s%s", sim_host_name(member->host), member->why.text,
                 sim_host_fatal(member->host));
    }
}

/* Replaces the certificate on the disk: clients that connect from here on are shown the new one. */
static void replace_certificate(struct week *week, unsigned number)
{
    static const char *const files[] = {"/data/fixtures/peer/cert.pem",
                                        "/data/fixtures/peer/key.pem"};
    struct sim_host *host = week->cluster.members[number].host;
    struct disk *disk = sim_host_disk(host);
    char address[16];
    const char *const name = address;
    struct errbuf why;
    snprintf(address, sizeof(address), "10.0.0.%u", number + 1);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        assert_int_equal(disk_unlink(disk, files[i], &why), ERR_OK);
    }
    struct tls_names names = {.items = &name, .count = 1};
    assert_int_equal(tls_self_signed(disk, "/data/fixtures/peer", &names, 1,
                                     env_now_wall(sim_host_env(host)), &why),
                     ERR_OK);
}

static void boot_all(struct week *week)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct sim_member *member = &week->cluster.members[i];
        sim_member_flag(member, "--initial-cluster=m1=https://10.0.0.1:2380,"
                                "m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380");
        sim_member_flag(member, "--listen-peer-urls=https://10.0.0.%u:2380", i + 1);
        sim_member_flag(member, "--initial-advertise-peer-urls=https://10.0.0.%u:2380", i + 1);
        sim_member_flag(member, "--peer-auto-tls");
        sim_member_flag(member, "--heartbeat-interval=1000");
        sim_member_flag(member, "--election-timeout=10000");
        sim_member_flag(member, "--snapshot-count=1000");
        sim_member_flag(member, "--quota-backend-bytes=%u", QUOTA_BYTES);
        sim_member_flag(member, "--auto-compaction-mode=periodic");
        sim_member_flag(member, "--auto-compaction-retention=1h");
        sim_member_flag(member, "--nospace-disarm-threshold-percent=60");
        cluster_boot(&week->cluster, i);
    }
}

static uint64_t file_bytes(struct sim_member *member)
{
    struct backend_stats stats;
    sim_enter(member->host);
    backend_stats(embed_server(member->embed)->machine->backend, &stats);
    sim_leave(member->host);
    return stats.size;
}

static uint32_t hash_of(struct sim_member *member)
{
    struct mvcc_hash *hash = NULL;
    struct mvcc_hash_result result = {0};
    sim_enter(member->host);
    enum err err = mvcc_hash_begin(embed_server(member->embed)->machine->mvcc, 0, &hash);
    if (err == ERR_OK) {
        mvcc_hash_run(hash);
        mvcc_hash_end(&hash, &result);
    }
    sim_leave(member->host);
    assert_int_equal(err, ERR_OK);
    return result.hash;
}

/* ---- days ------------------------------------------------------------------------------------ */

static void pass(struct week *week, uint64_t ns)
{
    sim_run_for(week->cluster.sim, ns);
    if (!sim_is_up(week->host)) {
        fail_msg("the client: %s", sim_host_fatal(week->host));
    }
    for (unsigned i = 0; i < MEMBERS; i++) {
        expect_up(&week->cluster.members[i]);
    }
}

static void restart(struct week *week, unsigned number)
{
    struct sim_member *member = &week->cluster.members[number];
    assert_int_equal(sim_member_stop(member, week->cluster.sim), 0);
    cluster_boot(&week->cluster, number);
}

static void live_a_day(struct week *week, unsigned day)
{
    pass(week, 8 * HOUR_NS);
    uint64_t refused = week->refused;
    week->pause_ns = RUSH_PAUSE_NS;
    pass(week, RUSH_NS);
    week->pause_ns = USUAL_PAUSE_NS;
    assert_true(week->refused > refused); /* the quota was reached */
    pass(week, 4 * HOUR_NS);
    assert_true(sim_now(week->cluster.sim) - week->refused_at >
                HOUR_NS); /* and writes go on since long */
    for (unsigned i = 0; i < MEMBERS; i++) {
        assert_true(file_bytes(&week->cluster.members[i]) <= ROOMY_BYTES);
        replace_certificate(week, i);
    }
    pass(week, HOUR_NS);
    restart(week, day % MEMBERS);
    uint64_t acknowledged = week->acknowledged;
    pass(week, 11 * HOUR_NS - RUSH_NS);
    assert_true(week->acknowledged - acknowledged > 10 * HOUR_NS / USUAL_PAUSE_NS * 9 / 10);
}

TEST(week, needs_no_hand)
{
    unsigned days = test_is_long() ? 7 : 1;
    struct week week = {.pause_ns = USUAL_PAUSE_NS};
    cluster_create(&week.cluster, 1, MEMBERS);
    /* Like the heartbeats, the confirmations of times would take most of the run. */
    assert_true(knobs_set(&(struct knobs){.confirm_every_ms = 30000}));
    boot_all(&week);
    week.host = sim_host_new(week.cluster.sim, "client");
    sim_boot(week.host, client_main, &week);
    for (unsigned day = 0; day < days; day++) {
        live_a_day(&week, day);
        printf("# day %u: %llu puts, %llu refused, files of %llu bytes\n", day + 1,
               (unsigned long long)week.acknowledged, (unsigned long long)week.refused,
               (unsigned long long)file_bytes(&week.cluster.members[0]));
    }
    sim_kill(week.host, SIM_DEATH_KILL);
    sim_run_for(week.cluster.sim, MINUTE_NS);
    for (unsigned i = 0; i < MEMBERS; i++) {
        assert_int_equal(hash_of(&week.cluster.members[i]), hash_of(&week.cluster.members[0]));
    }
    cluster_close(&week.cluster);
}
