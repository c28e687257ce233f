/* A seeded simulation of an operator who restarts members with other flags, while learners come and go
 * and long leases are checkpointed and renewed. After every step:
 *
 *   1. The state at an applied index is the same on every member and in every replay (check_state.h).
 *   2. No lease expires earlier than its TTL after its last renewal.
 *
 * SEED is the first seed, SEEDS their number, and SIM_BUG a planted bug. */
#include "cluster_fixture.h"

#include "check_state.h"
#include "codec/proto/pb.h"
#include "codec/proto/raftpb.h"
#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define SEEDS 3
#define STEPS 30
#define MEMBERS 3
#define LEASES 4
/* Added members never start, so the three that run must remain a quorum. */
#define ADDED_VOTERS_MAX 2
/* Slow ticks make the five minutes until a checkpoint cheap. */
#define HEARTBEAT_MS 2000

struct run {
    struct cluster cluster;
    struct verdict verdict;
    struct check_state *state;
    size_t fixed_flags; /* how many flags of a member never change */
    unsigned serial;    /* makes URLs and keys unique */
    struct {
        int64_t ttl_s;      /* 0: not granted */
        mono_ns renewed_at; /* when the last successful grant or renewal was sent */
    } leases[LEASES];       /* the ID is the position + 1 */
};

static unsigned draw(struct run *run, unsigned below)
{
    return (unsigned)sim_rng_below(sim_rng(run->cluster.sim), below);
}

static struct server *leader_of(struct run *run)
{
    return cluster_server(&run->cluster, run->cluster.leader);
}

/* ---- checks ---------------------------------------------------------------------------------- */

static void check_leases(struct run *run, struct lessor *lessor)
{
    for (unsigned i = 0; i < LEASES; i++) {
        struct lease_info info;
        mono_ns promised = run->leases[i].renewed_at + (mono_ns)run->leases[i].ttl_s * NS_PER_SEC;
        mono_ns ends = lessor_get(lessor, i + 1, &info) ? info.deadline : sim_now(run->cluster.sim);
        if (run->leases[i].ttl_s > 0 && ends < promised) {
            verdict_fail(&run->verdict, "lease %u expires %" PRIu64 " s too early", i + 1,
                         (uint64_t)((promised - ends) / NS_PER_SEC));
        }
    }
}

static void check_members(struct run *run)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct sim_host *host = run->cluster.members[i].host;
        struct machine *machine = cluster_server(&run->cluster, i)->machine;
        sim_enter(host);
        check_state_look(run->state, sim_host_name(host), machine, CHECK_STATE_DATABASE);
        if (lessor_is_primary(machine->lessor)) {
            check_leases(run, machine->lessor);
        }
        sim_leave(host);
    }
}

static bool is_settled(struct run *run)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        const struct server *server = cluster_server(&run->cluster, i);
        if (server->is_leader &&
            server->machine->applied_term == cluster_raft(&run->cluster, i).hard_state.term) {
            raft_index last = cluster_raft(&run->cluster, i).last_index;
            bool is_level = true;
            for (unsigned k = 0; k < MEMBERS; k++) {
                is_level &= cluster_server(&run->cluster, k)->machine->applied == last;
            }
            run->cluster.leader = i;
            return is_level;
        }
    }
    return false;
}

/* Runs until there is a leader and all members have applied its whole log. */
static void settle(struct run *run)
{
    mono_ns limit = sim_now(run->cluster.sim) + 600 * NS_PER_SEC;
    for (uint64_t ms = 20; !run->verdict.is_bad; ms = ms < HEARTBEAT_MS ? 2 * ms : ms) {
        cluster_run(&run->cluster, ms * NS_PER_MS);
        check_members(run);
        if (is_settled(run)) {
            return;
        }
        if (sim_now(run->cluster.sim) > limit) {
            verdict_fail(&run->verdict, "the members do not reach the same index");
        }
    }
}

/* ---- flags ----------------------------------------------------------------------------------- */

static void draw_flags(struct run *run, unsigned at, unsigned max_learners)
{
    static const char *const gates[] = {"LeaseCheckpoint=false", "LeaseCheckpoint=true",
                                        "LeaseCheckpoint=true",
                                        "LeaseCheckpoint=true,LeaseCheckpointPersist=true"};
    struct sim_member *member = &run->cluster.members[at];
    member->flag_count = run->fixed_flags;
    sim_member_flag(member, "--log-level=%s", getenv("LOG") != NULL ? "info" : "fatal");
    sim_member_flag(member, "--max-learners=%u", max_learners);
    sim_member_flag(member, "--feature-gates=%s", gates[draw(run, ARRAY_LEN(gates))]);
    sim_member_flag(member, "--heartbeat-interval=%u", HEARTBEAT_MS);
    sim_member_flag(member, "--election-timeout=%u", (5 + draw(run, 4)) * HEARTBEAT_MS);
    sim_member_flag(member, "--snapshot-count=%u", draw(run, 4) == 0 ? 10 : 10000);
    /* Rarely so low that the next write raises NOSPACE, which ends all puts and grants. */
    sim_member_flag(member, "--quota-backend-bytes=%d", draw(run, 60) == 0 ? 1 : 0);
    sim_member_flag(member, "--bcrypt-cost=%u", 4 + draw(run, 2));
    sim_member_flag(member, "--max-txn-ops=%u", 1 + draw(run, 3));
    sim_member_flag(member, "--strict-reconfig-check=%s", draw(run, 4) == 0 ? "true" : "false");
}

static void restart(struct run *run, unsigned at, unsigned max_learners)
{
    sim_kill(run->cluster.members[at].host, draw(run, 2) == 0 ? SIM_DEATH_KILL : SIM_DEATH_POWER);
    draw_flags(run, at, max_learners);
    cluster_boot(&run->cluster, at);
}

static void restart_one(struct run *run)
{
    unsigned at = draw(run, MEMBERS);
    restart(run, at, draw(run, 4));
}

static void restart_all(struct run *run)
{
    for (unsigned i = 0; i < MEMBERS; i++) {
        restart(run, i, draw(run, 4));
    }
}

/* ---- membership ------------------------------------------------------------------------------ */

struct call {
    struct server_request request;
    bool is_done;
};

static void call_on_done(struct server_request *request)
{
    CONTAINER_OF(request, struct call, request)->is_done = true;
}

static void add_learner(struct run *run)
{
    unsigned at = draw(run, MEMBERS);
    struct sim_host *host = run->cluster.members[at].host;
    struct server *server = cluster_server(&run->cluster, at);
    struct arena arena;
    char url[40];
    char *urls[] = {url};
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    snprintf(url, sizeof(url), "http://10.0.0.9:%u", 3000 + run->serial++);
    add.peerurls = urls;
    add.n_peerurls = 1;
    add.islearner = true;
    struct call call = {.request = {.kind = REQUEST_MEMBER_ADD,
                                    .message = &add,
                                    .arena = &arena,
                                    .started = loop_now(server->loop),
                                    .done = call_on_done}};
    sim_enter(host);
    arena_init(&arena);
    server_submit(server, &call.request);
    sim_leave(host);
    while (!call.is_done) { /* at the latest by the request timeout */
        cluster_run(&run->cluster, 10 * NS_PER_MS);
    }
    sim_enter(host);
    arena_fini(&arena);
    sim_leave(host);
}

/* Proposes a change as upstream etcd would, past the checks of the request path. */
static void propose_change(struct run *run, struct raftpb_conf_change change, struct buf *context)
{
    struct sim_host *host = run->cluster.members[run->cluster.leader].host;
    change.context = buf_slice(context);
    sim_enter(host);
    struct raft_payload *payload = raft_payload_new(raftpb_conf_change_size(&change));
    raftpb_conf_change_put(payload->bytes, &change);
    enum err err = raft_propose_conf_change_data(node_raft(leader_of(run)->node),
                                                 RAFT_ENTRY_CONF_CHANGE, payload);
    assert_int_equal(err, ERR_OK);
    raft_payload_unref(&payload);
    server__kick(leader_of(run));
    sim_leave(host);
    buf_fini(context);
}

/* Upstream's entries state no limit. They need equal flags until every database has them. */
static void add_learners_as_upstream(struct run *run)
{
    unsigned max_learners = 1 + draw(run, 3);
    for (unsigned i = 0; i < MEMBERS; i++) {
        restart(run, i, max_learners);
    }
    settle(run);
    for (unsigned count = 1 + draw(run, 3); count > 0 && !run->verdict.is_bad; count--) {
        char url[40];
        struct buf context = {0};
        struct member member = {.id = ++run->serial, .name = mem_strdup(""), .is_learner = true};
        snprintf(url, sizeof(url), "http://10.0.0.8:%u", 3000 + run->serial);
        member_urls_add(&member.peer_urls, slice_str(url));
        member_encode_row(&member, &context);
        propose_change(
            run, (struct raftpb_conf_change){.type = RAFTPB_ADD_LEARNER_NODE, .node_id = member.id},
            &context);
        member_fini(&member);
        settle(run);
    }
    cluster_run(&run->cluster, NS_PER_SEC);
}

static void promote_or_remove(struct run *run)
{
    const struct machine *machine = leader_of(run)->machine;
    const struct member *member =
        member_set_at(machine->members, draw(run, (unsigned)member_set_count(machine->members)));
    struct raftpb_conf_change change = {.type = RAFTPB_REMOVE_NODE, .node_id = member->id};
    struct buf context = {0};
    if (strstr(member->peer_urls.urls[0], ":2380") != NULL) {
        return; /* one of those that run */
    }
    if (member->is_learner && machine->conf_state.voters.count < MEMBERS + ADDED_VOTERS_MAX &&
        draw(run, 2) == 0) {
        change.type = RAFTPB_ADD_NODE;
        member_encode_promotion(member->id, &context);
    }
    propose_change(run, change, &context);
}

/* ---- leases and keys ------------------------------------------------------------------------- */

static void keep_lease(struct run *run, unsigned at, unsigned lease)
{
    /* The first is below the minimum of every member, and the second below that of some. */
    static const int64_t ttls_s[LEASES] = {1, 20, 700, 1500};
    struct tally tally = {0};
    mono_ns sent = sim_now(run->cluster.sim);
    if (lessor_has(leader_of(run)->machine->lessor, lease + 1)) {
        cluster_renew(&run->cluster, at, lease + 1, &tally);
    } else {
        cluster_grant(&run->cluster, at, lease + 1, ttls_s[lease], &tally);
    }
    cluster_wait(&run->cluster, &tally);
    if (tally.succeeded > 0) {
        run->leases[lease].ttl_s = ttls_s[lease];
        run->leases[lease].renewed_at = sent;
    }
}

static void keep_leases(struct run *run)
{
    for (unsigned lease = 0; lease < LEASES; lease++) {
        if (draw(run, 3) > 0) {
            keep_lease(run, draw(run, MEMBERS), lease);
        }
    }
}

static void put_key(struct run *run)
{
    char key[16];
    struct tally tally = {0};
    unsigned at = draw(run, MEMBERS);
    snprintf(key, sizeof(key), "key%u", run->serial++);
    cluster_put(&run->cluster, at, key, 10, draw(run, LEASES + 1), &tally);
    cluster_wait(&run->cluster, &tally);
}

/* Runs until the next checkpoint or expiry is proposed. A renewal may arrive before it is applied. */
static void await_lease_entry(struct run *run)
{
    mono_ns due = lessor_due(leader_of(run)->machine->lessor);
    mono_ns now = sim_now(run->cluster.sim);
    if (due == UINT64_MAX || due <= now) {
        return;
    }
    cluster_run(&run->cluster, due - now + 100 * NS_PER_US);
    if (draw(run, 3) == 0) {
        keep_lease(run, run->cluster.leader, 2 + draw(run, 2));
    }
}

/* ---- seeds ----------------------------------------------------------------------------------- */

static void run_seed(struct run *run, uint64_t seed)
{
    static void (*const steps[])(struct run *) = {
        restart_one,       restart_one,       restart_all,       add_learner,
        add_learner,       promote_or_remove, promote_or_remove, add_learners_as_upstream,
        keep_leases,       put_key,           await_lease_entry, await_lease_entry,
        await_lease_entry, await_lease_entry,
    };
    memset(run, 0, sizeof(*run));
    run->state = check_state_new(&run->verdict);
    cluster_create(&run->cluster, seed, MEMBERS);
    run->fixed_flags = run->cluster.members[0].flag_count;
    for (unsigned i = 0; i < MEMBERS; i++) {
        draw_flags(run, i, draw(run, 4));
        cluster_boot(&run->cluster, i);
    }
    settle(run);
    keep_leases(run);
    settle(run);
    for (unsigned i = 0; i < STEPS && !run->verdict.is_bad; i++) {
        sim_begin_event(run->cluster.sim);
        steps[draw(run, ARRAY_LEN(steps))](run);
        settle(run);
    }
    cluster_discard(&run->cluster);
    check_state_free(&run->state);
}

TEST(replay, a_replay_with_any_other_flags_gives_the_same_state)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    struct run *run = NEW(struct run);
    unsigned failures = 0;
    for (uint64_t seed = first; seed < first + count && failures == 0; seed++) {
        run_seed(run, seed);
        if (run->verdict.is_bad) {
            fprintf(stderr, "seed %" PRIu64 ": %s\n", seed, run->verdict.text);
            failures++;
        }
    }
    mem_free(run);
    assert_int_equal(failures, 0);
}
