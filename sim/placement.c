/* Leader priorities and read replicas in a world.
 *
 * A seed with a replica has one more host, and one of its client hosts uses no other endpoint. So the
 * ordinary checks of linearizability, watches, leases and locks apply to the replica.
 *
 * A seed with priorities continues after the clients have finished. Leadership must climb to the highest
 * priority and stay there, also after an ordeal in which the preferred member must not get it back. */
#include "faults_priv.h"

#include "server/runtime/runtime.h"

#include "rpc.pb-c.h"

#include <stdio.h>

/* These times are in election timeouts. The first exceeds the longest waiting time of a voter. */
#define SETTLE_TIMEOUTS 800
#define STAY_TIMEOUTS 12
#define HOLD_TIMEOUTS 30
#define ORDEAL_TIMEOUTS 30

#define NO_HOST MEMBERS_MAX

/* ---- options --------------------------------------------------------------------------------- */

void placement_draw(struct world *world, uint64_t seed, bool is_focused)
{
    struct options *options = &world->options;
    struct sim_rng rng; /* a generator of its own keeps the seeds without placement as they are */
    sim_rng_init(&rng, ~seed);
    if (is_focused) {
        options->members = options->hosts = 3;
        options->workers = 3;
        options->faults_ns = (4 + sim_rng_below(&rng, 4)) * NS_PER_SEC;
        options->think_ns = (100 + sim_rng_below(&rng, 200)) * NS_PER_MS;
        options->heartbeat_ms = 100;
        options->election_ms = 1000;
    }
    options->has_priorities = is_focused || sim_rng_chance(&rng, 25);
    options->has_replica = is_focused || sim_rng_chance(&rng, 20);
    options->replica_clients = is_focused ? 1 : (unsigned)sim_rng_below(&rng, CLIENT_HOSTS);
    options->hosts += options->has_replica && options->hosts == options->members;
    for (unsigned i = 0; i < MEMBERS_MAX; i++) {
        options->priorities[i] = (unsigned)sim_rng_below(&rng, 4);
    }
}

void placement_configure(const struct world *world, struct world_member *member)
{
    const struct options *options = &world->options;
    if (options->has_priorities) {
        sim_member_flag(&member->member, "--leader-priority=%u",
                        options->priorities[member - world->members]);
        sim_member_flag(&member->member, "--move-leader-hold=%ums",
                        HOLD_TIMEOUTS * options->election_ms);
    }
}

/* ---- observations ---------------------------------------------------------------------------- */

static bool is_voter(const struct world *world, unsigned host)
{
    return world->places[host].id != 0 && !world->places[host].is_learner;
}

static unsigned leading_host(const struct world *world)
{
    for (unsigned i = 0; i < world->options.hosts; i++) {
        const struct server *server = world_server(&world->members[i]);
        if (server != NULL && server->is_leader) {
            return i;
        }
    }
    return NO_HOST;
}

/* Returns the voter with the highest priority apart from two hosts, or NO_HOST. */
static unsigned best_voter(const struct world *world, unsigned but, unsigned also_but)
{
    const unsigned *priorities = world->options.priorities;
    unsigned best = NO_HOST;
    for (unsigned i = 0; i < world->options.hosts; i++) {
        if (i != but && i != also_but && is_voter(world, i) &&
            (best == NO_HOST || priorities[i] > priorities[best])) {
            best = i;
        }
    }
    return best;
}

/* Runs the world, and returns how often `host` has become the leader meanwhile. */
static unsigned count_terms(struct world *world, unsigned host, unsigned timeouts)
{
    mono_ns until = sim_now(world->sim) + timeouts * election_ns(world);
    unsigned count = 0;
    for (bool led = leading_host(world) == host;
         sim_now(world->sim) < until && !world->verdict->is_bad;) {
        world_step(world);
        bool leads = leading_host(world) == host;
        count += leads && !led;
        led = leads;
    }
    return count;
}

/* Runs until a member with at least `priority` leads, and returns it. Fails if leadership moves to a
 * priority that is not higher. */
static unsigned await_priority(struct world *world, unsigned priority)
{
    const unsigned *priorities = world->options.priorities;
    mono_ns until = sim_now(world->sim) + SETTLE_TIMEOUTS * election_ns(world);
    unsigned last = NO_HOST;
    while (!world->verdict->is_bad) {
        unsigned host = leading_host(world);
        if (host != NO_HOST && priorities[host] >= priority) {
            return host;
        }
        if (host != NO_HOST && last != NO_HOST && host != last &&
            priorities[host] <= priorities[last]) {
            verdict_fail(world->verdict, "leadership flaps from m%u to m%u", last + 1, host + 1);
        } else if (sim_now(world->sim) > until) {
            verdict_fail(world->verdict, "no member with priority %u becomes the leader", priority);
        }
        last = host == NO_HOST ? last : host;
        world_step(world);
    }
    return NO_HOST;
}

static unsigned top_priority(const struct world *world)
{
    return world->options.priorities[best_voter(world, NO_HOST, NO_HOST)];
}

/* Returns the leader once it has the highest priority and has stayed, or NO_HOST. */
static unsigned settle(struct world *world)
{
    unsigned host = await_priority(world, top_priority(world));
    while (host != NO_HOST &&
           (count_terms(world, host, STAY_TIMEOUTS) > 0 || leading_host(world) != host)) {
        if (world->options.priorities[host] == top_priority(world)) {
            verdict_fail(world->verdict, "m%u has the highest priority and loses leadership",
                         host + 1);
        }
        host = await_priority(world, top_priority(world)); /* --auto-promote has added a voter */
    }
    return world->verdict->is_bad ? NO_HOST : host;
}

/* ---- ordeals --------------------------------------------------------------------------------- */

/* Kills the preferred member, and returns its successor once that has a priority above 0. */
static unsigned depose(struct world *world, unsigned top)
{
    faults__kill(world, &world->members[top], SIM_DEATH_KILL);
    unsigned successor = await_priority(world, 1);
    world_run_for(world, election_ns(world));
    return successor;
}

static void expect_no_return(struct world *world, unsigned top, const char *despite)
{
    world_boot(world, &world->members[top]);
    if (count_terms(world, top, ORDEAL_TIMEOUTS) > 0) {
        verdict_fail(world->verdict, "leadership returns to m%u despite %s", top + 1, despite);
    }
}

/* Each life is longer than the first waiting time, and shorter than the second. */
static void crash_repeatedly(struct world *world, unsigned top)
{
    unsigned terms = 0;
    for (unsigned life = 0; life < 3 && depose(world, top) != NO_HOST; life++) {
        world_boot(world, &world->members[top]);
        terms += count_terms(world, top, 15);
    }
    if (terms > 1) {
        verdict_fail(world->verdict, "leadership returns %u times to m%u in a crash loop", terms,
                     top + 1);
    }
}

static void cut_one_link(struct world *world, unsigned top)
{
    unsigned successor = depose(world, top);
    if (successor != NO_HOST) {
        const struct sim_host *one = world->members[top].member.host;
        const struct sim_host *other =
            world->members[best_voter(world, top, successor)].member.host;
        faults__link(world, one, other)->is_cut = true;
        faults__link(world, other, one)->is_cut = true;
        expect_no_return(world, top, "a broken link");
    }
}

/* The leader measures the lag behind the commit index, so the disk must be slow beside the others too: by half an
 * election timeout, plus the ticks that the measurement can miss. */
static void slow_down_disk(struct world *world, unsigned top)
{
    uint64_t slow_ns = election_ns(world) * 9 / 10;
    uint64_t lagging_ns = world->options.disk_ns + election_ns(world) * 8 / 10;
    if (depose(world, top) != NO_HOST) {
        sim_host_delay(world->members[top].member.host,
                       slow_ns > lagging_ns ? slow_ns : lagging_ns);
        expect_no_return(world, top, "a slow disk");
    }
}

struct move {
    struct server_request request;
    Etcdserverpb__MoveLeaderRequest message;
    struct arena arena;
    bool is_done;
};

static void on_moved(struct server_request *request)
{
    CONTAINER_OF(request, struct move, request)->is_done = true;
}

static void move_manually(struct world *world, unsigned top)
{
    struct sim_host *host = world->members[top].member.host;
    struct server *server = world_server(&world->members[top]);
    struct move move = {.message = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT};
    move.message.targetid = world->places[best_voter(world, top, NO_HOST)].id;
    SAY(world, "oper", "move-leader %llx", (unsigned long long)move.message.targetid);
    sim_enter(host);
    arena_init(&move.arena);
    move.request = (struct server_request){
        .kind = REQUEST_MOVE_LEADER,
        .who = server_own_identity(server),
        .is_serializable = true,
        .message = &move.message,
        .arena = &move.arena,
        .started = loop_now(server->loop),
        .done = on_moved,
    };
    server_submit(server, &move.request);
    sim_leave(host);
    while (!move.is_done && sim_is_up(host)) {
        world_step(world);
    }
    if (!move.is_done || move.request.status != STATUS_OK) {
        verdict_fail(world->verdict, "m%u fails to move leadership", top + 1);
        return;
    }
    sim_enter(host);
    arena_fini(&move.arena);
    sim_leave(host);
    if (chance(world, 50)) { /* the only member that was given the hold forgets it */
        faults__kill(world, &world->members[top], SIM_DEATH_KILL);
        world_boot(world, &world->members[top]);
    }
    if (count_terms(world, top, HOLD_TIMEOUTS - 2) > 0) {
        verdict_fail(world->verdict, "leadership returns to m%u despite move-leader", top + 1);
    }
}

void placement_check(struct world *world)
{
    static void (*const ordeals[])(struct world *world, unsigned top) = {
        crash_repeatedly, cut_one_link, slow_down_disk, move_manually};
    const unsigned *priorities = world->options.priorities;
    unsigned top = world->options.has_priorities ? settle(world) : NO_HOST;
    unsigned second = best_voter(world, top, NO_HOST);
    /* An ordeal needs a single preferred member, and a quorum without it in which one may lead for good. */
    if (top == NO_HOST || second == NO_HOST || best_voter(world, top, second) == NO_HOST ||
        priorities[second] == priorities[top] || priorities[second] == 0) {
        return;
    }
    if (world_server(&world->members[top])->config->dead_member_timeout_ns > 0) {
        return; /* the cluster would replace the member during its ordeal */
    }
    /* The number of earlier faults depends on timing, and the ordeal must not. */
    *sim_rng(world->sim) = sim_derive_rng(world->sim, "ordeal", 0);
    ordeals[below(world, ARRAY_LEN(ordeals))](world, top);
    if (!world->verdict->is_bad) {
        faults_end(world);
        settle(world);
    }
}
