/* Mishaps around elections, in several acts: what follows from each is a story that ended with two
 * different entries at one index in some implementation of Raft. Clients go on all the time; that a
 * mishap does not come off, because another member is quicker, is as good a test. */
#include "faults_priv.h"

#include "server/runtime/runtime.h"

/* ---- acts ------------------------------------------------------------------------------------ */

static enum raft_state state_of(const struct world_member *member)
{
    const struct server *server = world_server(member);
    return server == NULL ? RAFT_FOLLOWER : raft_get_state(node_raft(server->node));
}

/* The leader. When two members lead, the one with the higher term: the other does not know it yet.
 * NULL: none leads. */
static struct world_member *leader_of(struct world *world)
{
    struct world_member *leader = NULL;
    for (unsigned i = 0; i < world->options.hosts; i++) {
        struct world_member *member = &world->members[i];
        if (state_of(member) == RAFT_LEADER &&
            (leader == NULL || member->raft.term > leader->raft.term)) {
            leader = member;
        }
    }
    return leader;
}

/* Runs the world until another member than `old` leads, to the turn. NULL: none does in time. */
static struct world_member *await_leader(struct world *world, const struct world_member *old)
{
    for (mono_ns until = sim_now(world->sim) + 4 * election_ns(world);
         sim_now(world->sim) < until && !world->verdict->is_bad;) {
        struct world_member *leader = leader_of(world);
        if (leader != NULL && leader != old) {
            return leader;
        }
        world_run_for(world, 1);
    }
    return NULL;
}

/* Cuts a member off from those in `others`: 1 << number. What is on its way arrives when the links
 * are mended. */
static void cut_off(struct world *world, const struct world_member *member, unsigned others)
{
    for (unsigned i = 0; i < world->options.hosts; i++) {
        const struct world_member *other = &world->members[i];
        if (other != member && ((others >> i) & 1) != 0) {
            faults__link(world, member->member.host, other->member.host)->is_cut = true;
            faults__link(world, other->member.host, member->member.host)->is_cut = true;
        }
    }
}

#define ALL (~0u)

static void boot(struct world *world, struct world_member *member)
{
    if (!sim_is_up(member->member.host) && !world->verdict->is_bad) {
        world_boot(world, member);
    }
}

static void hang_disk(struct world *world, struct world_member *member)
{
    SAY(world, "fault", "the disk of %s hangs", name_of(member));
    sim_host_delay(member->member.host, 20 * election_ns(world));
}

/* Restarts a member with what its disk has, which works again. */
static void restart(struct world *world, struct world_member *member)
{
    sim_host_delay(member->member.host, world->options.disk_ns);
    faults__kill(world, member, SIM_DEATH_POWER);
    boot(world, member);
}

/* ---- mishaps --------------------------------------------------------------------------------- */

/* Right into the election that the last one has caused, and into what the disk does for it. */
void faults__bounce(struct world *world)
{
    unsigned count = 2 + (unsigned)below(world, 4 * world->options.hosts);
    for (unsigned i = 0; i < count && !world->verdict->is_bad; i++) {
        struct world_member *member = faults__some_member(world);
        enum sim_death death = chance(world, 70) ? SIM_DEATH_POWER : SIM_DEATH_KILL;
        if (!sim_is_up(member->member.host)) {
            world_boot(world, member);
        } else if (chance(world, 50)) {
            faults__kill(world, member, death);
        } else {
            sim_kill_at(member->member.host, 1 + below(world, 8), death);
        }
        world_run_for(world, some_ns(world, election_ns(world)));
    }
}

static void cut_all_but(struct world *world, const struct world_member *bridge)
{
    for (unsigned i = 0; i < world->options.hosts; i++) {
        for (unsigned k = 0; k < world->options.hosts; k++) {
            struct world_member *a = &world->members[i];
            struct world_member *b = &world->members[k];
            if (a != bridge && b != bridge && i % 2 != k % 2) {
                faults__link(world, a->member.host, b->member.host)->is_cut = true;
            }
        }
    }
}

/* Both halves need its vote, and neither hears of the other's candidate: a vote that is forgotten
 * is given twice. */
void faults__restart_bridge(struct world *world)
{
    struct world_member *bridge = faults__some_member(world);
    uint64_t election = election_ns(world);
    SAY(world, "fault", "%s is a bridge", name_of(bridge));
    cut_all_but(world, bridge);
    for (unsigned i = 0; i < 6 && !world->verdict->is_bad; i++) {
        faults__kill(world, bridge, SIM_DEATH_POWER);
        world_boot(world, bridge);
        if (sim_is_up(bridge->member.host) && chance(world, 60)) {
            sim_kill_at(bridge->member.host, 1 + below(world, 4), SIM_DEATH_POWER);
        }
        for (uint64_t ran = 0;
             ran < 2 * election && sim_is_up(bridge->member.host) && !world->verdict->is_bad;
             ran += election / 10) {
            world_run_for(world, below(world, election / 5));
        }
    }
    faults__mend_links(world);
}

/* All that it has promised as a candidate and as a leader is forgotten in a power cut. If it led the
 * same term again, with other entries, those who have the first ones would take them for the same.
 * So the others, who have no entry of that term, are left alone with it, and are slow. */
void faults__hang_next_leader(struct world *world)
{
    struct world_member *old = leader_of(world);
    struct world_member *next = faults__any_member(world);
    if (old == NULL || old == next) {
        return;
    }
    restart(world, old); /* it can vote at once */
    world_run_for(world, below(world, election_ns(world)));
    hang_disk(world, next);
    if (await_leader(world, NULL) != next) {
        sim_host_delay(next->member.host, world->options.disk_ns);
        return;
    }
    unsigned others = (unsigned)below(world, 1u << world->options.hosts);
    cut_off(world, next, others);
    world_run_for(world, below(world, election_ns(world)));
    faults__kill(world, next, SIM_DEATH_POWER);
    faults__mend_links(world);
    for (unsigned i = 0; i < world->options.hosts; i++) {
        struct world_member *member = &world->members[i];
        if (((others >> i) & 1) != 0) {
            sim_host_pause(member->member.host, sim_now(world->sim) + election_ns(world));
        } else if (member != next) {
            cut_off(world, member, ALL);
        }
    }
    restart(world, next);
    world_run_for(world, 3 * election_ns(world));
    faults__mend_links(world);
}

static void delay_disks(struct world *world, const struct world_member *but, uint64_t ns)
{
    for (unsigned i = 0; i < world->options.hosts; i++) {
        if (&world->members[i] != but) {
            sim_host_delay(world->members[i].member.host, ns);
        }
    }
}

/* It campaigns with entries that it has in memory only, forgets them and the campaign, and campaigns
 * again. A vote that was cast for the first time, and is slow to reach the disk, must not count. */
void faults__forget_campaign(struct world *world)
{
    uint64_t election = election_ns(world);
    struct world_member *old = leader_of(world);
    struct world_member *next = faults__any_member(world);
    if (old == NULL || old == next) {
        return;
    }
    hang_disk(world, next);
    world_run_for(world, below(world, election));
    faults__kill(world, old, SIM_DEATH_POWER);
    delay_disks(world, next, 3 * election);
    for (mono_ns until = sim_now(world->sim) + 3 * election; sim_now(world->sim) < until &&
                                                             state_of(next) != RAFT_CANDIDATE &&
                                                             !world->verdict->is_bad;) {
        world_run_for(world, 1);
    }
    world_run_for(world, below(world, election / 4));
    restart(world, next);
    world_run_for(world, 4 * election);
    delay_disks(world, NULL, world->options.disk_ns);
    boot(world, old);
}

/* What a leader has sent before it was cut off arrives when the others have elected the next one, and
 * in the middle of what that one sends. */
void faults__late_leader(struct world *world)
{
    const struct world_member *old = leader_of(world);
    if (old == NULL) {
        return;
    }
    SAY(world, "fault", "%s is cut off", name_of(old));
    cut_off(world, old, ALL);
    const struct world_member *next = await_leader(world, old);
    if (next != NULL) {
        SAY(world, "fault", "the messages of %s arrive", name_of(old));
        for (unsigned i = 0; i < world->options.hosts; i++) {
            const struct sim_host *other = world->members[i].member.host;
            faults__link(world, old->member.host, other)->is_cut = other == next->member.host;
            /* It commits nothing for a while. */
            faults__link(world, other, next->member.host)->is_cut = other != next->member.host;
        }
        world_run_for(world, below(world, election_ns(world)));
    }
    faults__mend_links(world);
}

/* Figure 8 of the Raft paper: two leaders, one after the other, die with entries that only their own
 * disks have. The first one leads again, and gives its entries to the third member; whether they
 * are committed shows when it and the second one are left. */
void faults__lonely_leaders(struct world *world)
{
    struct world_member *first = leader_of(world);
    if (first == NULL || world->options.hosts != 3) {
        return;
    }
    SAY(world, "fault", "%s and the next leader die lonely", name_of(first));
    cut_off(world, first, ALL);
    world_run_for(world, below(world, election_ns(world)));
    faults__kill(world, first, SIM_DEATH_POWER);
    faults__mend_links(world);
    struct world_member *second = await_leader(world, first);
    if (second == NULL) {
        return;
    }
    cut_off(world, second, ALL);
    world_run_for(world, below(world, election_ns(world)));
    faults__kill(world, second, SIM_DEATH_POWER);
    faults__mend_links(world);
    boot(world, first);
    sim_host_delay(first->member.host, below(world, election_ns(world)));
    if (await_leader(world, NULL) != first) {
        return;
    }
    world_run_for(world, below(world, election_ns(world)));
    for (unsigned i = 0; i < 3; i++) {
        faults__kill(world, &world->members[i], SIM_DEATH_POWER);
    }
    sim_host_delay(first->member.host, world->options.disk_ns);
    boot(world, first);
    boot(world, second);
    (void)await_leader(world, NULL);
    world_run_for(world, below(world, election_ns(world)));
}

/* Restarts and isolates as many members as form a majority of the initial cluster. If the cluster has grown, they are
 * no quorum, and must recognize that from their data on disk. */
void faults__outgrown(struct world *world)
{
    unsigned group = 0;
    unsigned count = 0;
    for (unsigned i = 0; i < 100 && count < world->options.members / 2 + 1; i++) {
        unsigned host = (unsigned)below(world, world->options.hosts);
        if (((group >> host) & 1) == 0 && sim_is_up(world->members[host].member.host)) {
            group |= 1u << host;
            count++;
        }
    }
    SAY(world, "fault", "members %x restart alone", group);
    for (unsigned i = 0; i < world->options.hosts; i++) {
        if (((group >> i) & 1) != 0) {
            cut_off(world, &world->members[i], ~group);
            restart(world, &world->members[i]);
        }
    }
    world_run_for(world, 4 * election_ns(world));
    faults__mend_links(world);
}
