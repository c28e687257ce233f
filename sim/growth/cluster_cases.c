/* Growth cases for what members do among themselves, in the size of their state. */
#include "growth.h"

#include "server/member_status/comparison.h"
#include "server/request/requests.h"

#include "rpc.pb-c.h"

#define SHORT_LOG                                                                                  \
    "--snapshot-count=100", "--snapshot-catchup-entries=1", "--snapshot-catchup-bytes=1"

/* N leases with three keys each, and N / 2 users. */
static void fill_state(struct growth *g)
{
    growth_call_each(g, g->n, "LeaseGrant TTL=3600 ID=%u+1");
    growth_txn_each(g, g->n, "request_put{ key=a/%1$06u lease=%1$u+1 }");
    growth_txn_each(g, g->n, "request_put{ key=b/%1$06u lease=%1$u+1 }");
    growth_txn_each(g, g->n, "request_put{ key=c/%1$06u lease=%1$u+1 }");
    growth_call_each(g, g->n / 2, "UserAdd name=u%06u options{ no_password=1 }");
}

static unsigned long long id_of(struct growth *g, unsigned member)
{
    return cluster_server(&g->cluster, member)->machine->member_id;
}

static void leave_follower_behind(struct growth *g)
{
    fill_state(g);
    growth_stop(g, g->cluster.followers[0]);
    for (unsigned i = 0; i < 3; i++) {
        cluster_run(&g->cluster, 5 * NS_PER_SEC);
        growth_call_each(g, 200, "Put key=later%u");
    }
}

static void install_snapshot(struct growth *g)
{
    unsigned follower = g->cluster.followers[0];
    struct lessor_stats leases;
    growth_boot(g, follower);
    cluster_run(&g->cluster, 5 * NS_PER_SEC);
    const struct machine *machine = cluster_server(&g->cluster, follower)->machine;
    lessor_stats(machine->lessor, &leases);
    assert_int_equal(g->cluster.snapshots, 1);
    assert_int_equal(machine->applied, cluster_server(&g->cluster, g->member)->machine->applied);
    assert_false(machine_has_replaced_state(machine));
    assert_int_equal(leases.leases, g->n);
    assert_int_equal(leases.keys, 3 * g->n);
    assert_non_null(auth_user(machine->auth, SLICE("u000499")));
}
GROWTH_CASE(installing_a_snapshot, .prepare = leave_follower_behind, .run = install_snapshot,
            .n = 1200, .members = 3, .flags = {SHORT_LOG},
            .tasks = {&snapshot_install_task, &snapshot_task, &retention_task, &purge_task,
                      &preload_task, &publish_task, &guard_task, &member_status_task, &survey_task,
                      &forks_task, &progress_task, &electorate_task, &refusals_task})

static void check_consistency(struct growth *g)
{
    growth_call(g, "Compact revision=2 physical=1");
    cluster_run(&g->cluster, 12 * NS_PER_SEC);
    assert_int_equal(g->cluster.fences, 0);
}
GROWTH_CASE(consistency_checks, .prepare = fill_state, .run = check_consistency, .n = 200,
            .members = 3,
            .flags = {"--corrupt-check-time=5s", "--compact-hash-check-time=5s",
                      "--feature-gates=CompactHashCheck=true"},
            .tasks = {&checker_task, &digests_task, &comparison_task, &divergence_task,
                      &upstream_check_task})

/* A follower gets a key that no entry has written. */
static void corrupt_follower(struct growth *g)
{
    unsigned follower = g->cluster.followers[0];
    struct mvcc *store = cluster_server(&g->cluster, follower)->machine->mvcc;
    sim_enter(g->cluster.members[follower].host);
    mvcc_begin(store);
    mvcc_put(store, SLICE("stray"), SLICE("write"), 0);
    mvcc_end(store);
    sim_leave(g->cluster.members[follower].host);
    growth_call(g, "Put key=a");
    cluster_run(&g->cluster, 6 * NS_PER_SEC);
}

static void repair_follower(struct growth *g)
{
    corrupt_follower(g);
    assert_int_equal(g->cluster.snapshots, 1);
}
GROWTH_CASE(resynchronization, .prepare = fill_state, .run = repair_follower, .n = 200,
            .members = 3, .flags = {"--on-inconsistency=resync"}, .tasks = {&resync_task})

static void fence_follower(struct growth *g)
{
    corrupt_follower(g);
    assert_true(
        member_status_has_safety_copy(cluster_server(&g->cluster, g->cluster.followers[0])));
}
GROWTH_CASE(safety_copy, .prepare = fill_state, .run = fence_follower, .n = 200, .members = 3,
            .tasks = {&safety_copy_task})

/* These tasks handle members, not data. */
static void stay_idle(struct growth *g)
{
    cluster_run(&g->cluster, 10 * NS_PER_SEC);
    growth_call(g, "Status");
    growth_call(g, "MemberList linearizable=1");
    growth_call(g, "Alarm action=1 memberID=%llu alarm=1", id_of(g, 0));
    growth_call(g, "Alarm");
    growth_call(g, "Alarm action=2 memberID=%llu alarm=1", id_of(g, 0));
}
GROWTH_CASE(idle_cluster, .prepare = fill_state, .run = stay_idle, .n = 200, .members = 3,
            .is_logarithmic = true,
            .tasks = {&links_task, &roster_task, &priority_task, &health_metrics_task,
                      &root_user_task, &vitals_task})

/* Without upstream members, a cluster records its version only at its bootstrap. */
static void record_version(struct growth *g)
{
    struct server *leader = cluster_server(&g->cluster, g->cluster.leader);
    char version[] = SERVER_FILES_VERSION;
    sim_enter(g->cluster.members[g->cluster.leader].host);
    struct raft_payload *payload = server__encode_version(leader, version, ENTRY_PORTABLE);
    node_propose_leading(leader->node, payload, raft_current_term(node_raft(leader->node)));
    raft_payload_unref(&payload);
    sim_leave(g->cluster.members[g->cluster.leader].host);
    cluster_run(&g->cluster, NS_PER_SEC);
}

static void change_leader(struct growth *g)
{
    unsigned next = g->cluster.followers[0];
    record_version(g);
    growth_call(g, "MoveLeader targetID=%llu", id_of(g, next));
    growth_call(g, "Downgrade action=0 version=3.6");
    growth_call(g, "Downgrade action=1 version=3.6");
    cluster_run(&g->cluster, 6 * NS_PER_SEC);
    growth_stop(g, next);
    cluster_wait_leader(&g->cluster);
    growth_call(g, "LeaseTimeToLive ID=1 keys=1");
}
GROWTH_CASE(leader_changes, .prepare = fill_state, .run = change_leader, .n = 200, .members = 3,
            .tasks = {&transfer_task, &election_task, &versions_task, &dialects_task})

static void change_members(struct growth *g)
{
    struct cluster *cluster = &g->cluster;
    cluster_run(cluster, 6 * NS_PER_SEC);
    growth_call(g, "MemberAdd peerURLs=http://m9:2380 isLearner=1");
    const Etcdserverpb__MemberAddResponse *added =
        growth_reply(g, &etcdserverpb__member_add_response__descriptor);
    growth_call(g, "MemberUpdate ID=%llu peerURLs=http://m8:2380",
                (unsigned long long)added->member->id);
    growth_call(g, "MemberRemove ID=%llu", (unsigned long long)added->member->id);
    unsigned voter = cluster->count++;
    sim_member_init(&cluster->members[voter], cluster->sim, voter + 1, 0);
    sim_member_join_itself(&cluster->members[voter], "http://10.0.0.1:2379");
    cluster_boot(cluster, voter);
    cluster_run(cluster, 15 * NS_PER_SEC);
    unsigned replica = cluster_add_replica(cluster, NULL);
    growth_call(g, "MemberRemove ID=%llu", id_of(g, replica));
    cluster_run(cluster, 3 * NS_PER_SEC);
}
GROWTH_CASE(membership_changes, .prepare = fill_state, .run = change_members, .n = 200,
            .tasks = {&peers_task, &replicas_task, &leaving_task})
