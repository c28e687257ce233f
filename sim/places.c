/* The members of the cluster, and what an operator does at the machines: starts those that were added, replaces
 * disks that are lost, empties those of members that were removed. What goes through the cluster is
 * clients_members.c's. */
#include "world_priv.h"

#include "server/runtime/runtime.h"

#include <stdio.h>

#define DATABASE "/data/member/snap/db"
/* Where most of its pages are: the file grows by much more than it needs. */
#define USED_BYTES 80000

/* The host whose URL it is; its clients, peers and name go by the same number. */
static unsigned host_of(const struct world *world, const struct member *member)
{
    unsigned number = 0;
    if (member->peer_urls.count != 1 ||
        /* NOLINTNEXTLINE(bugprone-unchecked-string-to-number-conversion): the simulator wrote the text. */
        sscanf(member->peer_urls.urls[0], "http://10.0.0.%u:2380", &number) != 1 || number == 0 ||
        number > world->options.hosts) {
        return MEMBERS_MAX;
    }
    return number - 1;
}

void places_witness(struct world *world, const struct server *server)
{
    if (server->machine->applied <= world->places_at) {
        return;
    }
    const struct member_set *members = server->machine->members;
    world->places_at = server->machine->applied;
    memset(world->places, 0, sizeof(world->places));
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        unsigned host = host_of(world, member);
        if (host == MEMBERS_MAX || world->places[host].id != 0) {
            verdict_fail(world->verdict, "member %llx has no URL of its own",
                         (unsigned long long)member->id);
            return;
        }
        if (member_is_replica(member) != world_is_replica_host(world, host)) {
            verdict_fail(world->verdict, "m%u is %s", host + 1,
                         member_is_replica(member) ? "a read replica" : "no longer a read replica");
        }
        world->places[host] = (struct place){
            .id = member->id,
            .is_learner = member->is_learner,
            .is_started = member->name[0] != '\0',
        };
    }
}

bool places_are_settled(const struct world *world, const char **why)
{
    for (unsigned i = 0; i < world->options.hosts; i++) {
        const struct world_member *member = &world->members[i];
        const struct place *place = &world->places[i];
        bool is_up = world_server(member) != NULL;
        if (place->id != 0 && (!is_up || member->id != place->id)) {
            *why = "a member does not run";
            return false;
        }
        if (world_is_lost(world, i)) {
            *why = "a member without its data is not replaced";
            return false;
        }
        if (place->id == 0 && sim_is_up(member->member.host)) {
            *why = "a removed member goes on";
            return false;
        }
    }
    return true;
}

/* Writes the cluster as `etcdctl member add` prints it. */
static void format_initial_cluster(const struct world *world, char out[256])
{
    size_t len = 0;
    for (unsigned i = 0; i < world->options.hosts; i++) {
        if (world->places[i].id != 0) {
            len += (size_t)snprintf(out + len, 256 - len, "%sm%u=http://10.0.0.%u:2380",
                                    len == 0 ? "" : ",", i + 1, i + 1);
        }
    }
}

static void wipe(struct world *world, struct world_member *member)
{
    SAY(world, "world", "%s gets an empty disk", sim_host_name(member->member.host));
    if (sim_is_up(member->member.host)) {
        sim_kill(member->member.host, SIM_DEATH_KILL);
    }
    sim_host_wipe(member->member.host);
    member->raft = (struct check_raft_member){0};
    member->recorded = 0;
    member->id = 0;
    member->is_absent = true;
    member->is_added = false;
    member->is_rotten = false;
}

static void start_added(struct world *world, struct world_member *member, member_id id)
{
    char cluster[256];
    format_initial_cluster(world, cluster);
    sim_member_join(&member->member, cluster);
    member->id = id;
    member->is_absent = false;
    member->is_added = true;
    world_boot(world, member);
}

/* Returns true if an added member was removed before it received its first log entry. After a restart it knows no other
 * member to contact, and none contacts it. */
static bool knows_nobody(const struct world_member *member)
{
    const struct server *server = world_server(member);
    return member->is_added && server != NULL && member_set_count(server->machine->members) == 0;
}

void places_tend(struct world *world)
{
    for (unsigned i = 0; i < world->options.hosts && !world->verdict->is_bad; i++) {
        struct world_member *member = &world->members[i];
        member_id id = world->places[i].id;
        bool is_up = sim_is_up(member->member.host);
        if (id == 0) {
            bool has_left =
                !is_up && !member->is_absent && (member->member.is_removed || member->is_rotten);
            if ((has_left || knows_nobody(member)) && sim_rng_chance(&member->tend_rng, 20)) {
                wipe(world, member);
            }
        } else if (member->id == id) {
            if (!is_up && member->member.is_refused) { /* the members have changed meanwhile */
                start_added(world, member, id);
            }
        } else if (!world_is_lost(world, i) && sim_rng_chance(&member->tend_rng, 20)) {
            /* Until then one that was removed may still run at the URL of the new one. */
            wipe(world, member);
            start_added(world, member, id);
        }
    }
}

/* A power loss can take the commit index of a removal from every member. Until they commit it again,
 * they need a quorum of the old configuration, as upstream's do. */
static bool counts_removed_member(const struct world *world, unsigned host)
{
    const struct server *server = world_server(&world->members[host]);
    if (server == NULL) {
        return false;
    }
    const struct member_set *members = server->machine->members;
    for (size_t i = 0; i < member_set_count(members); i++) {
        const struct member *member = member_set_at(members, i);
        unsigned at = host_of(world, member);
        if (at < MEMBERS_MAX && world->places[at].id != member->id) {
            return true;
        }
    }
    return false;
}

/* May this member's data go for good? Only when all other voters have theirs: the cluster owes its data
 * as long as a majority has it. And there must be a client that replaces the member. */
static bool may_lose(const struct world *world, const struct world_member *member)
{
    unsigned voters = 0;
    for (unsigned i = 0; i < world->options.hosts; i++) {
        const struct place *place = &world->places[i];
        bool is_whole = world->members[i].id == place->id && !world_is_lost(world, i);
        if (place->id != 0 && !(is_whole && place->is_started)) {
            return false;
        }
        if (place->id != 0 && counts_removed_member(world, i)) {
            return false;
        }
        bool may_go = place->id == world->members[i].unwanted; /* at any time */
        voters += place->id != 0 && !place->is_learner && !may_go;
    }
    return world->places[member - world->members].id != 0 && voters >= 3 &&
           world->options.hosts > world->options.members;
}

bool places_lose_disk(struct world *world, struct world_member *member)
{
    if (!may_lose(world, member)) {
        return false;
    }
    member->lost = member->id;
    wipe(world, member);
    return true;
}

void places_damage_database(struct world *world, struct world_member *member)
{
    struct disk *disk = sim_host_disk(member->member.host);
    struct file_info info;
    if (!may_lose(world, member) || disk_stat(disk, DATABASE, &info, NULL) != ERR_OK) {
        return;
    }
    if (sim_is_up(member->member.host)) {
        sim_kill(member->member.host, SIM_DEATH_KILL);
    }
    uint64_t byte =
        sim_rng_below(sim_rng(world->sim), info.size < USED_BYTES ? info.size : USED_BYTES);
    SAY(world, "fault", "byte %llu of %s's database changes", (unsigned long long)byte,
        sim_host_name(member->member.host));
    sim_disk_flip(disk, DATABASE, byte, (unsigned)sim_rng_below(sim_rng(world->sim), 8));
    member->lost = member->id;
    member->is_rotten = true;
    world_boot(world, member);
}
