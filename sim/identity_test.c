/* An operator who reuses names and addresses. Three hosts, m1 to m3, have the same --join. A seed runs one of
 * these under crashes, pauses and partitions:
 *
 *   retired    A new machine has inherited a member's DNS name. The old machine returns, with or without its
 *              data, and so does a host with a copy of another member's command line.
 *   stale DNS  The same, but the name leads to the old machine again while its successor keeps running.
 *   stranger   One of the three addresses belongs to another cluster when the hosts first start.
 *
 * After every step, it checks that:
 *
 *   - no member of either cluster is removed, and none is added, so that neither loses failure tolerance;
 *   - no host in service exits, or runs in the other cluster;
 *   - every disk that has held data still has it, so that no acknowledged write becomes unrecoverable.
 *
 * At the end, both clusters are whole and have every acknowledged write.
 *
 * SEED selects the first seed, SEEDS their number, and LOG prints the server logs. SIM_BUG plants a bug. */
#include "cluster_fixture.h"

#include "server/background/background.h"
#include "server/background/members/members.h"
#include "storage/wal/wal.h"

#include "unit.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

FILE_TIER(TIER_FULL);

#define SEEDS 12
#define STEP_NS (50 * NS_PER_MS)
#define PATIENCE_NS (120 * NS_PER_SEC)
#define WRITES_MAX 32
#define VOTERS 3
#define SPARE 3 /* Machines 0 to 2 are the first m1 to m3. */
#define COPY 4
#define MACHINES (CLUSTER_MEMBERS_MAX + VOTERS)
#define OWN_LIST "m1:2379,m2:2379,m3:2379"

struct machine_state {
    struct sim_member *member;
    struct side *side;
    unsigned at;      /* This is its index in the side's cluster. */
    char address[16]; /* Another machine may have it at another time. */
    char name[8];     /* Its own /etc/hosts maps this name to its address. */
    bool is_on;       /* The operator restarts it when it is down. */
    bool is_intruder; /* It is no member, and may exit. */
    bool is_spared;   /* No fault hits it or its links. */
    bool has_data;
};

/* One of the two clusters. */
struct side {
    struct cluster cluster;
    const char *label;
    uint64_t cluster_id;
    struct raft_id_set members; /* These must stay the members; empty: they may change. */
    raft_index fixed_at;
    struct tally writes[WRITES_MAX]; /* Write n puts the key "k<n>". */
    size_t write_count;
};

struct run {
    struct side own;
    struct side other;
    struct machine_state machines[MACHINES];
    const struct machine_state *dns[VOTERS]; /* The names m1 to m3 lead to these. */
    struct sim_rng *rng;
    const char *awaited; /* `is_heard` is set when a host logs this text. */
    bool is_heard;
    struct errbuf failure;
};

#define RUN_FAIL(run, ...)                                                                         \
    ((run)->failure.text[0] == 0 ? errf(&(run)->failure, ERR_INVALID, __VA_ARGS__) : ERR_INVALID)

#define FOR_EACH_MACHINE(machine, run)                                                             \
    for (struct machine_state *machine = (run)->machines; machine < (run)->machines + MACHINES;    \
         machine++)

static bool has_failed(const struct run *run)
{
    return run->failure.text[0] != 0;
}

static unsigned draw(struct run *run, uint64_t limit)
{
    return (unsigned)sim_rng_below(run->rng, limit);
}

static struct sim_host *host_of(const struct machine_state *machine)
{
    return machine->member->host;
}

/* Returns NULL unless the machine runs as a member. */
static struct server *server_of(const struct machine_state *machine)
{
    const struct sim_member *member = machine->member;
    return sim_is_up(member->host) && member->embed != NULL ? embed_server(member->embed) : NULL;
}

/* ---- machines -------------------------------------------------------------------------------- */

static const char *resolve_name(void *ctx, unsigned place, const char *name)
{
    struct run *run = ctx;
    FOR_EACH_MACHINE (machine, run) {
        if (sim_host_number(host_of(machine)) == place && strcmp(machine->name, name) == 0) {
            return machine->address;
        }
    }
    bool is_known = name[0] == 'm' && name[1] >= '1' && name[1] < '1' + VOTERS;
    return is_known ? run->dns[name[1] - '1']->address : name;
}

static void run_on_log(void *ctx, const struct sim_member *member, struct slice line)
{
    struct run *run = ctx;
    char text[1000];
    snprintf(text, sizeof(text), "%.*s", (int)line.len, (const char *)line.data);
    run->is_heard |= run->awaited != NULL && strstr(text, run->awaited) != NULL;
    if (getenv("LOG") != NULL) {
        fprintf(stderr, "%.3f host %s %s",
                (double)sim_now(run->own.cluster.sim) / (double)NS_PER_SEC,
                sim_host_name(member->host) + 1, text);
    }
}

/* The machine advertises `host`, or its address if that is NULL. */
static void configure(struct machine_state *machine, const char *name, const char *host)
{
    struct sim_member *member = machine->member;
    snprintf(machine->name, sizeof(machine->name), "%s", host == NULL ? "" : host);
    host = host == NULL ? machine->address : host;
    member->flag_count = 0;
    sim_member_flag(member, "--name=%s", name);
    sim_member_flag(member, "--data-dir=/data");
    sim_member_flag(member, "--listen-client-urls=http://%s:2379", machine->address);
    sim_member_flag(member, "--listen-peer-urls=http://%s:2380", machine->address);
    sim_member_flag(member, "--advertise-client-urls=http://%s:2379", host);
    sim_member_flag(member, "--initial-advertise-peer-urls=http://%s:2380", host);
    sim_member_flag(member, "--log-level=%s", getenv("LOG") != NULL ? "info" : "warn");
}

static void give_join(struct machine_state *machine, const char *list)
{
    sim_member_flag(machine->member, "--join=%s", list);
    sim_member_flag(machine->member, "--cluster-size=%u", VOTERS);
}

static void give_token(struct machine_state *machine, const char *token)
{
    if (token != NULL) {
        sim_member_flag(machine->member, "--initial-cluster-token=%s", token);
    }
}

/* Gives the machine the command line of member `at`. */
static void configure_own(struct machine_state *machine, unsigned at, bool advertises_name)
{
    char name[8];
    snprintf(name, sizeof(name), "m%c", (char)('1' + at));
    configure(machine, name, advertises_name ? name : NULL);
    give_join(machine, OWN_LIST);
}

static void run_open(struct run *run, uint64_t seed)
{
    memset(run, 0, sizeof(*run));
    cluster_create(&run->own.cluster, seed, CLUSTER_MEMBERS_MAX);
    struct sim *sim = run->own.cluster.sim;
    run->own.label = "the cluster";
    run->other.label = "the other cluster";
    run->other.cluster.sim = sim;
    run->rng = sim_rng(sim);
    for (unsigned i = 0; i < MACHINES; i++) {
        struct machine_state *machine = &run->machines[i];
        machine->side = i < CLUSTER_MEMBERS_MAX ? &run->own : &run->other;
        machine->at = i % CLUSTER_MEMBERS_MAX;
        machine->member = &machine->side->cluster.members[machine->at];
        if (machine->side == &run->other) {
            sim_member_init(machine->member, sim, i + 1, 0);
            sim_host_delay(host_of(machine), NS_PER_MS);
        }
        machine->member->log = run_on_log;
        machine->member->log_ctx = run;
        snprintf(machine->address, sizeof(machine->address), "10.0.0.%u", i + 1);
        if (i < VOTERS) {
            run->dns[i] = machine;
            configure_own(machine, i, true);
        }
    }
    sim_net_names(sim_network(sim), resolve_name, run);
}

static void switch_on(struct machine_state *machine)
{
    machine->is_on = true;
    if (!sim_is_up(host_of(machine))) {
        (void)sim_member_boot(machine->member); /* check_machine() reports a failure. */
    }
}

static void crash(struct run *run, struct machine_state *machine)
{
    if (sim_is_up(host_of(machine))) {
        sim_kill(host_of(machine), draw(run, 2) == 0 ? SIM_DEATH_POWER : SIM_DEATH_KILL);
    }
}

static void switch_off(struct run *run, struct machine_state *machine)
{
    machine->is_on = false;
    crash(run, machine);
}

static void wipe(struct machine_state *machine)
{
    sim_host_wipe(host_of(machine));
    machine->has_data = false;
}

/* ---- checks ---------------------------------------------------------------------------------- */

static void check_data(struct run *run, const struct machine_state *machine)
{
    struct disk *disk = sim_host_disk(host_of(machine));
    bool has_wal = false;
    if (wal_exists(disk, "/data/member/wal", &has_wal, NULL) != ERR_OK || !has_wal ||
        !disk_exists(disk, "/data/member/snap/db")) {
        RUN_FAIL(run, "the data directory of %s is gone", machine->address);
    }
}

static void check_members(struct run *run, const struct side *side, const struct server *server)
{
    const struct member_set *members = server_members(server);
    if (side->members.count == 0 || server->machine->applied < side->fixed_at) {
        return;
    }
    for (size_t i = 0; i < side->members.count; i++) {
        if (member_set_find(members, side->members.ids[i]) == NULL) {
            RUN_FAIL(run, "%s has lost its voter %" PRIx64, side->label, side->members.ids[i]);
        }
    }
    if (member_set_count(members) > side->members.count) {
        RUN_FAIL(run, "a host has added itself to %s", side->label);
    }
}

static void check_machine(struct run *run, struct machine_state *machine)
{
    struct sim_member *member = machine->member;
    const struct server *server = server_of(machine);
    const char *last_words = sim_host_fatal(member->host);
    if (machine->has_data) {
        check_data(run, machine);
    }
    if (machine->is_on && !machine->is_intruder &&
        (last_words[0] != 0 || member->why.text[0] != 0 || member->is_removed)) {
        RUN_FAIL(run, "%s has exited: %s%s", machine->address, last_words, member->why.text);
    }
    if (server == NULL) {
        return;
    }
    if (machine->side == &run->own && server_cluster_id(server) == run->other.cluster_id) {
        RUN_FAIL(run, "%s has joined the other cluster", machine->address);
    }
    machine->has_data |= server->has_published;
    if (!machine->is_intruder) {
        check_members(run, machine->side, server);
    } else if (member->is_removed && member->is_stopped && sim_member_exit(member) != 0) {
        RUN_FAIL(run, "%s has leaked memory", machine->address);
    }
}

static void advance(struct run *run, uint64_t ns)
{
    struct sim *sim = run->own.cluster.sim;
    for (mono_ns end = sim_now(sim) + ns; sim_now(sim) < end && !has_failed(run);) {
        cluster_run(&run->own.cluster, ns < STEP_NS ? ns : STEP_NS);
        FOR_EACH_MACHINE (machine, run) {
            check_machine(run, machine);
        }
    }
}

static bool is_in_service(const struct machine_state *machine, const struct side *side)
{
    return machine->side == side && machine->is_on && !machine->is_intruder;
}

/* Returns the leader if all machines in service are voters that have applied the same entries, and it counts all
 * of them towards the failure tolerance. */
static const struct server *leader_if_whole(struct run *run, const struct side *side)
{
    const struct server *leader = NULL;
    struct server_tolerance tolerance = {0};
    size_t count = 0;
    FOR_EACH_MACHINE (machine, run) {
        const struct server *server = is_in_service(machine, side) ? server_of(machine) : NULL;
        leader = server != NULL && server_failure_tolerance(server, &tolerance) ? server : leader;
        count += is_in_service(machine, side);
    }
    if (leader == NULL || leader->machine->applied != server_commit_index(leader) ||
        leader->machine->applied_term != raft_current_term(node_raft(leader->node))) {
        return NULL;
    }
    FOR_EACH_MACHINE (machine, run) {
        const struct server *server = server_of(machine);
        if (is_in_service(machine, side) &&
            (server == NULL || !server->has_published ||
             server->machine->applied != leader->machine->applied ||
             !raft_id_set_has(&leader->machine->conf_state.voters, server_member_id(server)))) {
            return NULL;
        }
    }
    return tolerance.failures == (count - 1) / 2 ? leader : NULL;
}

static void check_writes(struct run *run, const struct side *side, const struct server *server)
{
    for (size_t i = 0; i < side->write_count; i++) {
        struct key_version version;
        char key[24];
        snprintf(key, sizeof(key), "k%zu", i);
        if (side->writes[i].succeeded > 0 &&
            !mvcc_get_version(server->machine->mvcc, slice_str(key), &version)) {
            RUN_FAIL(run, "%s lacks the acknowledged write of %s", side->label, key);
        }
    }
}

/* Waits until the cluster is whole. Its members may not change from then on. */
static void settle(struct run *run, struct side *side)
{
    mono_ns end = sim_now(side->cluster.sim) + PATIENCE_NS;
    const struct server *leader = NULL;
    while (!has_failed(run) && (leader = leader_if_whole(run, side)) == NULL) {
        FOR_EACH_MACHINE (machine, run) {
            if (machine->is_on && !machine->is_intruder) {
                switch_on(machine);
            }
        }
        advance(run, 2 * STEP_NS);
        if (sim_now(side->cluster.sim) > end) {
            RUN_FAIL(run, "%s does not become whole", side->label);
        }
    }
    if (!has_failed(run)) {
        side->cluster_id = server_cluster_id(leader);
        side->members = leader->machine->conf_state.voters;
        side->fixed_at = leader->machine->applied;
        check_writes(run, side, leader);
    }
}

static void start_own(struct run *run)
{
    for (unsigned i = 0; i < VOTERS; i++) {
        switch_on(&run->machines[i]);
    }
    settle(run, &run->own);
}

/* ---- faults ---------------------------------------------------------------------------------- */

static void write_key(const struct machine_state *machine)
{
    const struct server *server = server_of(machine);
    struct side *side = machine->side;
    char key[24];
    if (server != NULL && server->has_published && !server->is_stopping &&
        side->write_count < WRITES_MAX) {
        snprintf(key, sizeof(key), "k%zu", side->write_count);
        cluster_put(&side->cluster, machine->at, key, 8, 0, &side->writes[side->write_count++]);
    }
}

static void cut_link(struct run *run, const struct machine_state *a, const struct machine_state *b,
                     bool is_cut)
{
    struct sim_net *net = sim_network(run->own.cluster.sim);
    unsigned from = sim_host_number(host_of(a));
    unsigned to = sim_host_number(host_of(b));
    is_cut = is_cut && a != b && !a->is_spared && !b->is_spared;
    sim_net_link(net, from, to)->is_cut = sim_net_link(net, to, from)->is_cut = is_cut;
}

static void mend_links(struct run *run)
{
    FOR_EACH_MACHINE (a, run) {
        FOR_EACH_MACHINE (b, run) {
            cut_link(run, a, b, false);
        }
    }
}

static struct machine_state *draw_machine(struct run *run)
{
    for (;;) {
        struct machine_state *machine = &run->machines[draw(run, MACHINES)];
        if (machine->is_on) {
            return machine;
        }
    }
}

static void inject_event(struct run *run)
{
    struct machine_state *machine = draw_machine(run);
    unsigned kind = draw(run, 10);
    if (!sim_is_up(host_of(machine))) {
        switch_on(machine);
    } else if (kind == 0) {
        mend_links(run);
    } else if (machine->is_spared || kind >= 6) {
        write_key(machine);
    } else if (kind <= 2) {
        crash(run, machine);
    } else if (kind == 3) {
        sim_host_pause(host_of(machine),
                       sim_now(run->own.cluster.sim) + draw(run, 4000) * NS_PER_MS);
    } else {
        cut_link(run, machine, draw_machine(run), true);
    }
}

/* A quiet time follows the faults, in which an intruder meets a cluster that accepts changes. */
static void inject_faults(struct run *run)
{
    sim_begin_event(run->own.cluster.sim);
    uint64_t pace_ms = 500u << draw(run, 3);
    for (unsigned events = draw(run, 24); events > 0 && !has_failed(run); events--) {
        advance(run, 1 + draw(run, pace_ms * NS_PER_MS));
        inject_event(run);
        sim_begin_event(run->own.cluster.sim);
    }
    mend_links(run);
    FOR_EACH_MACHINE (machine, run) {
        if (machine->is_on) {
            switch_on(machine);
        }
    }
    advance(run, 12 * NS_PER_SEC);
}

/* ---- a retired machine ----------------------------------------------------------------------- */

/* The spare machine inherits the DNS name of member `at`, and replaces it. */
static void retire(struct run *run, unsigned at)
{
    struct machine_state *retired = &run->machines[at];
    start_own(run);
    write_key(retired);
    advance(run, NS_PER_SEC);
    switch_off(run, retired);
    retired->is_intruder = true;
    run->own.members.count = 0;
    run->dns[at] = &run->machines[SPARE];
    configure_own(&run->machines[SPARE], at, true);
    switch_on(&run->machines[SPARE]);
    settle(run, &run->own);
}

static void return_retired(struct run *run, bool is_dns_stale)
{
    unsigned at = draw(run, VOTERS);
    struct machine_state *retired = &run->machines[at];
    struct machine_state *successor = &run->machines[SPARE];
    retire(run, at);
    if (draw(run, 2) == 0) {
        wipe(retired);
    }
    if (is_dns_stale) {
        run->dns[at] = retired;
        successor->is_spared = true;
        for (unsigned i = 0; i < VOTERS; i++) {
            sim_net_break(sim_network(run->own.cluster.sim), sim_host_number(host_of(successor)),
                          sim_host_number(host_of(&run->machines[i])));
        }
    } else {
        configure_own(&run->machines[COPY], draw(run, VOTERS), draw(run, 2) == 0);
        run->machines[COPY].is_intruder = true;
        switch_on(&run->machines[COPY]);
    }
    switch_on(retired);
    inject_faults(run);
    if (!is_dns_stale) { /* Silence does not make the successor replaceable. */
        crash(run, successor);
        switch_on(retired);
        advance(run, 15 * NS_PER_SEC);
    }
    run->dns[at] = successor;
    settle(run, &run->own);
}

/* ---- another cluster ------------------------------------------------------------------------- */

/* Starts the other cluster. Its first member has the address of m3, and its second one may have that of m1. */
static void start_other(struct run *run, unsigned size, bool has_two_addresses, const char *token)
{
    struct machine_state *first = &run->machines[CLUSTER_MEMBERS_MAX];
    bool uses_join = size == VOTERS && draw(run, 2) == 0;
    char list[128] = "";
    memcpy(first[0].address, run->machines[2].address, sizeof(first->address));
    if (has_two_addresses) {
        memcpy(first[1].address, run->machines[0].address, sizeof(first->address));
    }
    for (unsigned i = 0; i < size; i++) {
        size_t len = strlen(list);
        const char *comma = i == 0 ? "" : ",";
        if (uses_join) {
            snprintf(list + len, sizeof(list) - len, "%s%s:2379", comma, first[i].address);
        } else {
            snprintf(list + len, sizeof(list) - len, "%ss%u=http://%s:2380", comma, i + 1,
                     first[i].address);
        }
    }
    for (unsigned i = 0; i < size; i++) {
        char name[8];
        snprintf(name, sizeof(name), "s%c", (char)('1' + i));
        configure(&first[i], name, NULL);
        give_token(&first[i], token);
        if (uses_join) {
            give_join(&first[i], list);
        } else {
            sim_member_flag(first[i].member, "--initial-cluster=%s", list);
        }
        switch_on(&first[i]);
    }
    settle(run, &run->other);
    write_key(first);
}

static void meet_stranger(struct run *run)
{
    static const char *const tokens[] = {NULL, NULL, "billing", "staging"};
    struct machine_state *stranger = &run->machines[CLUSTER_MEMBERS_MAX];
    struct machine_state *visitor = &run->machines[COPY];
    unsigned size = draw(run, 3) == 0 ? 1 : VOTERS;
    bool has_two_addresses = size == VOTERS && draw(run, 3) == 0;
    const char *token = draw(run, 2) == 0 ? NULL : "staging";
    /* A copied token misleads only if nothing else distinguishes the clusters. */
    const char *other_token = tokens[draw(run, size == 1 || has_two_addresses ? 3 : 4)];
    start_other(run, size, has_two_addresses, other_token);
    if (has_two_addresses) {
        switch_off(run, &stranger[1]);
    }
    for (unsigned i = 0; i < VOTERS; i++) {
        configure_own(&run->machines[i], i, false);
        give_token(&run->machines[i], token);
    }
    switch_on(&run->machines[0]);
    switch_on(&run->machines[1]);
    /* With one endpoint, only the token protects the other cluster. */
    bool has_one_endpoint = token != NULL && other_token != tokens[3];
    if (has_one_endpoint || (size == VOTERS && !has_two_addresses)) {
        configure(visitor, "r1", NULL);
        sim_member_flag(visitor->member, "--join=%s", has_one_endpoint ? "m3:2379" : OWN_LIST);
        sim_member_flag(visitor->member, "--read-replica=%s", draw(run, 2) ? "true" : "false");
        give_token(visitor, token);
        visitor->is_intruder = true;
        switch_on(visitor);
    }
    inject_faults(run);
    switch_off(run, visitor);
    settle(run, &run->other);
    switch_off(run, stranger); /* The waiting hosts bootstrap without a restart. */
    switch_on(&run->machines[2]);
    settle(run, &run->own);
}

/* ---- seeds ----------------------------------------------------------------------------------- */

static bool run_seed(uint64_t seed, struct errbuf *why)
{
    struct run run;
    run_open(&run, seed);
    if (seed % 2 == 0) {
        meet_stranger(&run);
    } else {
        return_retired(&run, seed % 4 == 3);
    }
    *why = run.failure;
    cluster_discard(&run.own.cluster);
    return why->text[0] == 0;
}

TEST(identity, reused_names_and_addresses_harm_no_cluster)
{
    uint64_t first = test_number("SEED", 1);
    uint64_t count = test_number("SEEDS", SEEDS);
    unsigned failures = 0;
    for (uint64_t seed = first; seed < first + count && failures < 10; seed++) {
        struct errbuf why;
        if (!run_seed(seed, &why)) {
            fprintf(stderr, "seed %" PRIu64 ": %s\n", seed, why.text);
            failures++;
        }
    }
    assert_int_equal(failures, 0);
}

/* ---- single cases ---------------------------------------------------------------------------- */

static void run_close(struct run *run)
{
    assert_string_equal(run->failure.text, "");
    cluster_discard(&run->own.cluster);
}

static void wait_for_log(struct run *run, const char *text)
{
    run->awaited = text;
    run->is_heard = false;
    for (unsigned i = 0; i < 600 && !run->is_heard; i++) {
        advance(run, STEP_NS);
    }
    assert_true(run->is_heard);
}

static struct machine_state *find_leader(struct run *run)
{
    FOR_EACH_MACHINE (machine, run) {
        if (server_of(machine) != NULL && server_of(machine)->is_leader) {
            return machine;
        }
    }
    return NULL;
}

static enum status judge_removal(struct machine_state *leader, member_id id)
{
    struct arena arena;
    struct server_request request = {.arena = &arena};
    sim_enter(host_of(leader));
    arena_init(&arena);
    enum status status = roster_check_removal(server_of(leader), &request, id);
    arena_fini(&arena);
    sim_leave(host_of(leader));
    return status;
}

TEST(identity, a_new_leader_listens_before_it_lets_a_member_be_replaced)
{
    struct run run;
    run_open(&run, 1);
    start_own(&run);
    struct machine_state *old = find_leader(&run);
    member_id id = server_member_id(server_of(old));
    assert_int_equal(judge_removal(old, id), STATUS_UNHEALTHY);
    switch_off(&run, old);
    while (find_leader(&run) == NULL) {
        advance(&run, NS_PER_MS);
    }
    advance(&run, 1500 * NS_PER_MS);
    assert_int_equal(judge_removal(find_leader(&run), id), STATUS_UNHEALTHY);
    advance(&run, 10 * NS_PER_SEC);
    assert_int_equal(judge_removal(find_leader(&run), id), STATUS_OK);
    run_close(&run);
}

TEST(identity, the_leader_refuses_a_replacement_that_arrives_through_any_member)
{
    struct run run;
    run_open(&run, 1);
    retire(&run, 0);
    struct machine_state *retired = &run.machines[0];
    wipe(retired);
    run.dns[0] = retired;
    for (unsigned i = 1; i < VOTERS; i++) {
        sim_net_break(sim_network(run.own.cluster.sim), sim_host_number(host_of(&run.machines[i])),
                      sim_host_number(host_of(&run.machines[SPARE])));
    }
    for (unsigned i = 1; i < VOTERS; i++) {
        configure(retired, "m1", "m1");
        sim_member_flag(retired->member, "--join=m%u:2379", i + 1);
        switch_on(retired);
        wait_for_log(&run, "it is running and connected to the leader");
        switch_off(&run, retired);
    }
    run_close(&run);
}

TEST(identity, the_source_of_a_moved_disk_does_not_displace_the_running_copy)
{
    struct run run;
    run_open(&run, 1);
    start_own(&run);
    struct machine_state *retired = &run.machines[0];
    struct machine_state *successor = &run.machines[SPARE];
    switch_off(&run, retired);
    retired->is_intruder = true;
    sim_host_restore(host_of(successor), sim_host_disk(host_of(retired)));
    run.dns[0] = successor;
    configure_own(successor, 0, true);
    switch_on(successor);
    settle(&run, &run.own);
    switch_on(retired);
    wait_for_log(&run, "dropped invalid Raft messages");
    switch_off(&run, retired);
    wipe(retired); /* as its error advises */
    switch_on(retired);
    wait_for_log(&run, "only 0 of 3 voters reach this host");
    write_key(successor);
    settle(&run, &run.own);
    run_close(&run);
}

TEST(identity, replacement_can_be_turned_off_on_the_host_or_on_the_leader)
{
    struct run run;
    run_open(&run, 1);
    for (unsigned i = 0; i < VOTERS; i++) {
        sim_member_flag(run.machines[i].member, "--join-replace=false");
    }
    start_own(&run);
    struct machine_state *lost = &run.machines[0];
    switch_off(&run, lost);
    wipe(lost);
    lost->is_intruder = true;
    switch_on(lost);
    advance(&run, 15 * NS_PER_SEC);
    assert_non_null(strstr(sim_host_fatal(host_of(lost)), "--join-replace is false"));
    configure_own(lost, 0, true);
    switch_on(lost);
    wait_for_log(&run, "runs with --join-replace=false");
    run_close(&run);
}

TEST(identity, a_single_member_grows_if_it_has_the_same_token)
{
    struct run run;
    run_open(&run, 1);
    configure(&run.machines[0], "m1", "m1");
    sim_member_flag(run.machines[0].member, "--initial-cluster=m1=http://m1:2380");
    for (unsigned i = 0; i < VOTERS; i++) {
        give_token(&run.machines[i], "staging");
    }
    start_own(&run);
    assert_int_equal(run.own.members.count, VOTERS);
    run_close(&run);
}

TEST(identity, hosts_with_different_tokens_do_not_bootstrap)
{
    struct run run;
    run_open(&run, 1);
    for (unsigned i = 0; i < VOTERS; i++) {
        give_token(&run.machines[i], i == 0 ? "billing" : "staging");
        switch_on(&run.machines[i]);
    }
    wait_for_log(&run, "have different values of --initial-cluster-token");
    advance(&run, 10 * NS_PER_SEC);
    FOR_EACH_MACHINE (machine, &run) {
        assert_null(server_of(machine));
    }
    run_close(&run);
}

TEST(identity, a_host_with_a_taken_name_does_not_join)
{
    struct run run;
    run_open(&run, 1);
    start_own(&run);
    configure_own(&run.machines[COPY], 0, false);
    run.machines[COPY].is_intruder = true;
    switch_on(&run.machines[COPY]);
    advance(&run, 12 * NS_PER_SEC);
    run_close(&run);
}

TEST(identity, empty_hosts_do_not_join_a_stranger_on_their_list)
{
    struct run run;
    run_open(&run, 1);
    start_other(&run, VOTERS, false, NULL);
    for (unsigned i = 0; i < 2; i++) {
        configure_own(&run.machines[i], i, false);
        switch_on(&run.machines[i]);
    }
    advance(&run, 12 * NS_PER_SEC);
    run_close(&run);
}
