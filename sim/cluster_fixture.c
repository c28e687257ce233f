#include "cluster_fixture.h"

#include "cluster_checks.h"
#include "codec/proto/pb.h"

#include "rpc.pb-c.h"
#include "unit.h"

#include <stdio.h>
#include <stdlib.h>

#define WAIT_MS 60000

/* ---- members --------------------------------------------------------------------------------- */

static void cluster_on_log(void *ctx, const struct sim_member *member, struct slice line)
{
    struct cluster *cluster = ctx;
    char text[300];
    snprintf(text, sizeof(text), "%.*s", (int)line.len, (const char *)line.data);
    cluster->snapshots += strstr(text, "\"sending database snapshot") != NULL;
    cluster->dropped += strstr(text, "sending buffer is full") != NULL;
    cluster->transfers += strstr(text, "leadership transfer starting") != NULL;
    cluster->fences += strstr(text, "this member differs from the majority") != NULL;
    cluster->disk_warnings += strstr(text, "the disk is stalled") != NULL;
    if (getenv("LOG") != NULL) {
        fprintf(stderr, "%.3f %s %.*s", (double)sim_now(cluster->sim) / (double)NS_PER_SEC,
                sim_host_name(member->host), (int)line.len, (const char *)line.data);
    }
}

static bool clock_main(struct sim_host *host, void *ctx)
{
    return true;
}

static void cluster_on_alarm(struct timer *)
{
    /* the event itself stops the clock */
}

void cluster_run(struct cluster *cluster, uint64_t ns)
{
    sim_enter(cluster->clock);
    timer_start(sim_host_loop(cluster->clock), &cluster->alarm, sim_now(cluster->sim) + ns);
    sim_leave(cluster->clock);
    sim_run_for(cluster->sim, ns);
}

static void open_world(struct cluster *cluster, uint64_t seed, unsigned count)
{
    ASSERT(count <= CLUSTER_MEMBERS_MAX);
    *cluster = (struct cluster){.sim = sim_new(seed), .count = count};
    cluster->clock = sim_host_new(cluster->sim, "clock");
    sim_boot(cluster->clock, clock_main, NULL);
    timer_init(&cluster->alarm, cluster_on_alarm);
    cluster_checks_open(cluster);
}

void cluster_create(struct cluster *cluster, uint64_t seed, unsigned count)
{
    open_world(cluster, seed, count);
    for (unsigned i = 0; i < count; i++) {
        struct sim_member *member = &cluster->members[i];
        sim_member_init(member, cluster->sim, i + 1, count);
        member->log = cluster_on_log;
        member->log_ctx = cluster;
        sim_host_delay(member->host, NS_PER_MS);
    }
}

static void boot_with_flags(struct cluster *cluster, unsigned at, const char *const *flags)
{
    struct sim_member *member = &cluster->members[at];
    for (size_t k = 0; flags != NULL && flags[k] != NULL; k++) {
        sim_member_flag(member, "%s", flags[k]);
    }
    member->log = cluster_on_log;
    member->log_ctx = cluster;
    sim_host_delay(member->host, NS_PER_MS);
    cluster_boot(cluster, at);
}

void cluster_open(struct cluster *cluster, uint64_t seed, unsigned count, const char *const *flags)
{
    cluster_open_ranked(cluster, seed, count, flags, NULL);
}

void cluster_open_ranked(struct cluster *cluster, uint64_t seed, unsigned count,
                         const char *const *flags, const unsigned *priorities)
{
    open_world(cluster, seed, count);
    for (unsigned i = 0; i < count; i++) {
        struct sim_member *member = &cluster->members[i];
        sim_member_init(member, cluster->sim, i + 1, count);
        if (priorities != NULL) {
            sim_member_flag(member, "--leader-priority=%u", priorities[i]);
        }
        boot_with_flags(cluster, i, flags);
        /* Real members do not tick in step. */
        cluster_run(cluster, sim_rng_below(sim_rng(cluster->sim), 100 * NS_PER_MS));
    }
    cluster_wait_leader(cluster);
    cluster_run(cluster, NS_PER_SEC); /* members publish their attributes */
}

unsigned cluster_add_replica(struct cluster *cluster, const char *const *flags)
{
    ASSERT(cluster->count < CLUSTER_MEMBERS_MAX);
    unsigned at = cluster->count++;
    struct sim_member *member = &cluster->members[at];
    sim_member_init(member, cluster->sim, at + 1, 0);
    sim_member_join_itself(member, "http://10.0.0.1:2379");
    sim_member_flag(member, "--read-replica");
    boot_with_flags(cluster, at, flags);
    for (unsigned ms = 0; member->embed == NULL || !cluster_server(cluster, at)->has_published;
         ms += 10) {
        assert_true(ms < WAIT_MS);
        cluster_run(cluster, 10 * NS_PER_MS);
    }
    return at;
}

void cluster_close(struct cluster *cluster)
{
    sim_net_delay(sim_network(cluster->sim), 50 * NS_PER_US);
    for (unsigned i = 0; i < cluster->count; i++) {
        if (sim_is_up(cluster->members[i].host)) {
            assert_int_equal(sim_member_stop(&cluster->members[i], cluster->sim), 0);
        }
    }
    cluster_discard(cluster);
}

void cluster_discard(struct cluster *cluster)
{
    sim_free(&cluster->sim);
    cluster_checks_close(cluster);
}

void cluster_boot(struct cluster *cluster, unsigned at)
{
    struct sim_member *member = &cluster->members[at];
    if (!sim_member_boot(member)) {
        fail_msg("m%u: %s%s", at + 1, member->why.text, sim_host_fatal(member->host));
    }
}

struct server *cluster_server(struct cluster *cluster, unsigned at)
{
    assert_true(sim_is_up(cluster->members[at].host));
    return embed_server(cluster->members[at].embed);
}

struct raft_status cluster_raft(struct cluster *cluster, unsigned at)
{
    struct raft_status status;
    raft_status(node_raft(cluster_server(cluster, at)->node), &status);
    return status;
}

static bool is_established_leader(struct cluster *cluster, unsigned at)
{
    return sim_is_up(cluster->members[at].host) && cluster_server(cluster, at)->is_leader &&
           cluster_server(cluster, at)->machine->applied_term ==
               cluster_raft(cluster, at).hard_state.term;
}

void cluster_wait_leader(struct cluster *cluster)
{
    for (unsigned ms = 0; ms < WAIT_MS; ms++) {
        for (unsigned at = 0; at < cluster->count; at++) {
            if (!is_established_leader(cluster, at)) {
                continue;
            }
            cluster->leader = at;
            for (unsigned i = 0; i + 1 < cluster->count; i++) {
                cluster->followers[i] = i < at ? i : i + 1;
            }
            return;
        }
        cluster_run(cluster, NS_PER_MS);
    }
    fail_msg("no leader was elected");
}

/* ---- links ----------------------------------------------------------------------------------- */

static unsigned place_of_member(const struct cluster *cluster, unsigned at)
{
    return sim_host_number(cluster->members[at].host);
}

struct sim_link *cluster_link(struct cluster *cluster, unsigned from, unsigned to)
{
    return sim_net_link(sim_network(cluster->sim), place_of_member(cluster, from),
                        place_of_member(cluster, to));
}

void cluster_shape(struct cluster *cluster, unsigned at, uint64_t delay_ns,
                   uint64_t bytes_per_second)
{
    const struct sim_link link = {.delay_ns = delay_ns, .bytes_per_second = bytes_per_second};
    for (unsigned other = 0; other < cluster->count; other++) {
        *cluster_link(cluster, at, other) = link;
        *cluster_link(cluster, other, at) = link;
    }
}

uint64_t cluster_sent_bytes(struct cluster *cluster, unsigned from, unsigned to)
{
    return sim_net_sent_bytes(sim_network(cluster->sim), place_of_member(cluster, from),
                              place_of_member(cluster, to));
}

/* ---- requests -------------------------------------------------------------------------------- */

struct tallied {
    struct server_request request;
    struct arena arena;
    struct tally *tally;
    struct sim *sim;
    mono_ns submitted_at;
};

static enum status outcome_of(struct tallied *call)
{
    void *reply = NULL;
    if (call->request.status != STATUS_OK || call->request.kind != REQUEST_LEASE_RENEW) {
        return call->request.status;
    }
    assert_int_equal(pb_decode(&call->arena, &etcdserverpb__lease_keep_alive_response__descriptor,
                               call->request.reply, &reply, NULL),
                     ERR_OK);
    const Etcdserverpb__LeaseKeepAliveResponse *renewed = reply;
    return renewed->ttl > 0 ? STATUS_OK : STATUS_LEASE_NOT_FOUND;
}

static void tally_on_done(struct server_request *request)
{
    struct tallied *call = CONTAINER_OF(request, struct tallied, request);
    struct tally *tally = call->tally;
    uint64_t took_ns = sim_now(call->sim) - call->submitted_at;
    enum status status = outcome_of(call);
    tally->pending--;
    if (status == STATUS_OK) {
        tally->succeeded++;
    } else {
        tally->failed++;
        tally->last_failure = status;
    }
    tally->slowest_ns = took_ns > tally->slowest_ns ? took_ns : tally->slowest_ns;
    arena_fini(&call->arena);
    mem_free(call);
}

void cluster_submit(struct cluster *cluster, unsigned at, enum request_kind kind,
                    const ProtobufCMessage *message, struct tally *tally)
{
    struct server *server = cluster_server(cluster, at);
    void *copy = NULL;
    sim_enter(cluster->members[at].host);
    struct tallied *call = NEW(struct tallied);
    arena_init(&call->arena);
    struct slice encoded = pb_encode_arena(message, &call->arena);
    assert_int_equal(pb_decode(&call->arena, message->descriptor, encoded, &copy, NULL), ERR_OK);
    call->tally = tally;
    call->sim = cluster->sim;
    call->submitted_at = sim_now(cluster->sim);
    call->request = (struct server_request){
        .kind = kind,
        .is_serializable = kind == REQUEST_LEASE_RENEW,
        .needs_leader = true,
        .flow = tally->flow,
        .who = tally->who,
        .message = copy,
        .encoded = encoded,
        .arena = &call->arena,
        .started = loop_now(server->loop),
        .done = tally_on_done,
    };
    tally->pending++;
    server_submit(server, &call->request);
    sim_leave(cluster->members[at].host);
}

void cluster_put(struct cluster *cluster, unsigned at, const char *key, size_t value_len,
                 int64_t lease, struct tally *tally)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    uint8_t *value = mem_zalloc(value_len);
    put.key = pb_binary(slice_str(key));
    put.value = pb_binary(slice_of(value, value_len));
    put.lease = lease;
    cluster_submit(cluster, at, REQUEST_PUT, &put.base, tally);
    mem_free(value);
}

void cluster_get(struct cluster *cluster, unsigned at, const char *key, struct tally *tally)
{
    cluster_list(cluster, at, key, "", tally);
}

void cluster_list(struct cluster *cluster, unsigned at, const char *from, const char *end,
                  struct tally *tally)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = pb_binary(slice_str(from));
    range.range_end = pb_binary(slice_str(end));
    cluster_submit(cluster, at, REQUEST_RANGE, &range.base, tally);
}

void cluster_compact(struct cluster *cluster, unsigned at, struct tally *tally)
{
    Etcdserverpb__CompactionRequest compaction = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    compaction.revision = mvcc_revision(cluster_server(cluster, at)->machine->mvcc);
    cluster_submit(cluster, at, REQUEST_COMPACT, &compaction.base, tally);
}

void cluster_grant(struct cluster *cluster, unsigned at, int64_t lease, int64_t ttl,
                   struct tally *tally)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.id = lease;
    grant.ttl = ttl;
    cluster_submit(cluster, at, REQUEST_LEASE_GRANT, &grant.base, tally);
}

void cluster_renew(struct cluster *cluster, unsigned at, int64_t lease, struct tally *tally)
{
    Etcdserverpb__LeaseKeepAliveRequest renew = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    renew.id = lease;
    cluster_submit(cluster, at, REQUEST_LEASE_RENEW, &renew.base, tally);
}

void cluster_remove(struct cluster *cluster, unsigned at, member_id id, struct tally *tally)
{
    Etcdserverpb__MemberRemoveRequest remove = ETCDSERVERPB__MEMBER_REMOVE_REQUEST__INIT;
    remove.id = id;
    cluster_submit(cluster, at, REQUEST_MEMBER_REMOVE, &remove.base, tally);
}

void cluster_wait(struct cluster *cluster, const struct tally *tally)
{
    for (unsigned ms = 0; ms < WAIT_MS && tally->pending > 0; ms++) {
        cluster_run(cluster, NS_PER_MS);
    }
    assert_int_equal(tally->pending, 0);
}

void cluster_wait_ok(struct cluster *cluster, const struct tally *tally)
{
    cluster_wait(cluster, tally);
    if (tally->failed > 0) {
        fail_msg("%u of %u requests have failed, the last with status %d", tally->failed,
                 tally->failed + tally->succeeded, (int)tally->last_failure);
    }
}
