/* The course of a slow but healthy seed:
 *
 *   election  the leader that wins must stay to the end
 *   filling   every key is written once
 *   load      steady writes, bursts, reads, compactions, leases, a slow client, and one event
 *   rest      every request completes, every lease expires, every member catches up
 *
 * It is a scale model: latencies and timeouts are real, throughputs are divided by 4 to 32, and the
 * byte limits of queues by 64 to 256. Values are about as large as a Raft message. The profiles are
 * those of bench/README.md; the uneven one has one member or one database disk ten
 * times slower. In a third of the seeds, the peers and clients of each member share its outgoing
 * bandwidth, which is then the bottleneck.
 *
 * Clients write steadily and in bursts, read, compact every second and renew up to 160 leases. One
 * client on a slow link lists all keys, downloads snapshots or watches. Meanwhile a follower may
 * restart, all disks may be busy, the leader's connections may be refused for 0.4 s, or a member may
 * be scrubbed or defragmented.
 *
 * Not modeled: I/O and CPU time on the event loop, packet loss, and a host's incoming bandwidth. */
#include "slow_priv.h"

#include "base/mem.h"

#define LEASES_EVERY_NS (100 * NS_PER_MS)
#define SIZES_EVERY_NS (500 * NS_PER_MS)
#define ELECTION_NS (20 * NS_PER_SEC)
/* A follower that is ten times slower than the load needs this long. */
#define REST_NS (120 * NS_PER_SEC)

static mono_ns now_of(const struct slow *slow)
{
    return sim_now(slow->world->sim);
}

static void run_until(struct slow *slow, mono_ns until)
{
    struct world *world = slow->world;
    while (now_of(slow) < until && !world->verdict->is_bad) {
        mono_ns before = now_of(slow);
        unsigned host = sim_host_number(world_step(world));
        if (host < world->options.members && !world->verdict->is_bad) {
            slow_check_turn(slow, host);
        }
        if (before / LEASES_EVERY_NS != now_of(slow) / LEASES_EVERY_NS && !world->verdict->is_bad) {
            slow_leases_check(slow);
        }
        if (before / SIZES_EVERY_NS != now_of(slow) / SIZES_EVERY_NS && !world->verdict->is_bad) {
            slow_check_sizes(slow);
        }
    }
}

static void run_for(struct slow *slow, uint64_t ns)
{
    run_until(slow, now_of(slow) + ns);
}

/* True if all members have applied the same entries, and the last is of the current leader. */
static bool is_level(const struct slow *slow, unsigned leader)
{
    struct raft_status raft;
    raft_status(node_raft(slow_server(slow, leader)->node), &raft);
    for (unsigned i = 0; i < slow->world->options.members; i++) {
        const struct server *server = slow_server(slow, i);
        if (server == NULL || server->machine->applied != raft.last_index) {
            return false;
        }
    }
    return true;
}

static bool elect(struct slow *slow)
{
    struct world *world = slow->world;
    for (mono_ns until = now_of(slow) + ELECTION_NS; now_of(slow) < until;) {
        world_run_for(world, 500 * NS_PER_MS);
        for (unsigned i = 0; i < world->options.members && !world->verdict->is_bad; i++) {
            const struct server *server = slow_server(slow, i);
            if (server != NULL && server->is_leader && is_level(slow, i)) {
                slow->leader = i;
                slow->term = raft_current_term(node_raft(server->node));
                return true;
            }
        }
        if (world->verdict->is_bad) {
            return false;
        }
    }
    verdict_fail(world->verdict, "no leader was elected");
    return false;
}

static void assign_roles(struct slow *slow)
{
    const struct slow_plan *plan = &slow->plan;
    unsigned members = slow->world->options.members;
    unsigned follower = (slow->leader + 1 + (unsigned)slow_below(slow, members - 1)) % members;
    if (plan->part != PART_NONE) {
        slow_degrade(slow, plan->is_leader_slow ? slow->leader : follower);
    }
    if (plan->event == EVENT_RESTART || plan->event == EVENT_SNAPSHOT) {
        slow->restarted = follower;
    }
    SAY(slow->world, "world", "m%u leads; a slow or restarted follower is m%u", slow->leader + 1,
        follower + 1);
}

/* ---- events ---------------------------------------------------------------------------------- */

static void restart_follower(struct slow *slow)
{
    struct world_member *member = &slow->world->members[slow->restarted];
    SAY(slow->world, "event", "m%u is killed", slow->restarted + 1);
    sim_kill(member->member.host, SIM_DEATH_KILL);
    /* After a short absence, a few duplicates are a large part of what is sent. */
    bool is_short = slow->plan.event == EVENT_RESTART && slow_below(slow, 2) == 0;
    run_for(slow,
            (is_short ? 100 + slow_below(slow, 300) : 2000 + slow_below(slow, 3000)) * NS_PER_MS);
    world_boot(slow->world, member);
    if (!slow->world->verdict->is_bad) {
        slow_catch_up_begin(slow);
    }
}

static void delay_disks(struct slow *slow, uint64_t ns)
{
    SAY(slow->world, "event", "every job waits for %llu ms", slow_ms(ns));
    for (unsigned i = 0; i < slow->world->options.members; i++) {
        sim_host_delay(slow->world->members[i].member.host, ns);
    }
}

static void refuse_leader(struct slow *slow)
{
    struct sim_net *net = sim_network(slow->world->sim);
    unsigned members = slow->world->options.members;
    SAY(slow->world, "event", "the leader's connections are reset, and a minority's are refused");
    for (unsigned i = 0; i < members; i++) {
        bool is_refusing = (i + members - slow->leader) % members <= members / 2;
        sim_net_link(net, slow->leader, i)->is_refusing = is_refusing;
        sim_net_link(net, i, slow->leader)->is_refusing = is_refusing;
        sim_net_break(net, slow->leader, i);
    }
    /* Redialing takes two round trips, which count as part of the outage. */
    run_for(slow, 400 * NS_PER_MS - 4 * slow->plan.link.delay_ns);
    slow_shape_links(slow);
}

static void run_event(struct slow *slow)
{
    switch (slow->plan.event) {
    case EVENT_RESTART:
    case EVENT_SNAPSHOT:
        restart_follower(slow);
        break;
    case EVENT_BUSY_DISKS:
        delay_disks(slow, (600 + slow_below(slow, 800)) * NS_PER_MS);
        run_for(slow, 5 * NS_PER_SEC);
        delay_disks(slow, 0);
        break;
    case EVENT_REFUSALS:
        for (unsigned i = 0; i < 3; i++) {
            refuse_leader(slow);
            run_for(slow, (2000 + slow_below(slow, 500)) * NS_PER_MS);
        }
        break;
    case EVENT_DEFRAGMENT:
        slow_defragment(slow);
        break;
    case EVENT_NONE:
    case EVENT_COUNT:
        break;
    }
}

/* ---- a whole run ----------------------------------------------------------------------------- */

/* NULL: nothing. */
static const char *awaited(struct slow *slow)
{
    if (slow->requests > 0) {
        return "requests are not answered";
    }
    if (slow->is_reading) {
        return "the slow client does not finish";
    }
    if (!slow_leases_check(slow)) {
        return "leases do not expire";
    }
    if (slow->catch_up.began != 0 || !is_level(slow, slow->leader)) {
        return "a member does not catch up";
    }
    return NULL;
}

static void run_to_rest(struct slow *slow)
{
    struct verdict *verdict = slow->world->verdict;
    mono_ns until = now_of(slow) + REST_NS;
    while (!verdict->is_bad && awaited(slow) != NULL) {
        if (now_of(slow) > until) {
            verdict_fail(verdict, "no rest after %llu ms: %s", slow_ms(REST_NS), awaited(slow));
        }
        run_for(slow, 50 * NS_PER_MS);
    }
}

void slow_run(struct slow *slow)
{
    struct world *world = slow->world;
    slow_shape_links(slow);
    if (!elect(slow)) {
        return;
    }
    assign_roles(slow);
    slow_clients_boot(slow);
    while (!slow->is_loading && !world->verdict->is_bad) { /* requests have deadlines */
        run_for(slow, 10 * NS_PER_MS);
    }
    SAY(world, "world", "all keys are written; the load begins");
    mono_ns end = now_of(slow) + slow->plan.load_ns;
    slow_reader_boot(slow);
    run_for(slow, (500 + slow_below(slow, 1500)) * NS_PER_MS);
    if (!world->verdict->is_bad) {
        run_event(slow);
    }
    run_until(slow, end);
    SAY(world, "world", "the load ends");
    slow->is_loading = false;
    run_to_rest(slow);
}
