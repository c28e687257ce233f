/* What goes wrong. One call does one thing: it breaks something, or mends something that is broken.
 * What a disk has synced is destroyed for good only where a majority has it, too (places.c), so
 * whatever was acknowledged must survive. */
#include "faults_priv.h"

#include "server/runtime/runtime.h"

#include "server/background/snapshots/snapshots.h"
#include "server/leader_fixture.h"

#include <stdio.h>

const char *const fault_names[FAULT_COUNT] = {
    [FAULT_KILL] = "kill",
    [FAULT_KILL_AT] = "kill-at",
    [FAULT_BRIDGE] = "bridge",
    [FAULT_HUNG] = "hung",
    [FAULT_FORGOTTEN] = "forgotten",
    [FAULT_LATE_LEADER] = "late-leader",
    [FAULT_LONELY] = "lonely",
    [FAULT_OUTGROWN] = "outgrown",
    [FAULT_BOUNCE] = "bounce",
    [FAULT_POWER] = "power",
    [FAULT_BLACKOUT] = "blackout",
    [FAULT_PAUSE] = "pause",
    [FAULT_CUT] = "cut",
    [FAULT_PARTITION] = "partition",
    [FAULT_SLOW_LINKS] = "slow-links",
    [FAULT_RESET] = "reset",
    [FAULT_SLOW_DISK] = "slow-disk",
    [FAULT_DISK_ERROR] = "disk-error",
    [FAULT_FULL_DISK] = "full-disk",
    [FAULT_ROT] = "rot",
    [FAULT_CLOCK] = "clock",
    [FAULT_CLIENTS] = "clients",
    [FAULT_LOSS] = "loss",
    [FAULT_DAMAGE] = "damage",
};

struct sim_link *faults__link(struct world *world, const struct sim_host *from,
                              const struct sim_host *to)
{
    return sim_net_link(sim_network(world->sim), sim_host_number(from), sim_host_number(to));
}

struct world_member *faults__any_member(struct world *world)
{
    return &world->members[below(world, world->options.hosts)];
}

struct world_member *faults__some_member(struct world *world)
{
    for (unsigned i = 0; i < world->options.hosts && chance(world, 80); i++) {
        struct world_member *member = &world->members[i];
        const struct server *server = world_server(member);
        if (server != NULL && server_is_leader(server)) {
            return member;
        }
    }
    return faults__any_member(world);
}

/* ---- links ----------------------------------------------------------------------------------- */

void faults__mend_links(struct world *world)
{
    struct sim_net *net = sim_network(world->sim);
    for (unsigned from = 0; from < SIM_NET_PLACES; from++) {
        for (unsigned to = 0; to < SIM_NET_PLACES; to++) {
            *sim_net_link(net, from, to) = (struct sim_link){
                .delay_ns = world->options.link_ns,
                .jitter_ns = world->options.link_ns / 2,
                .bytes_per_second = world->options.link_bytes_per_second,
            };
        }
    }
}

static void cut_link(struct world *world)
{
    struct world_member *a = faults__some_member(world);
    struct world_member *b = faults__any_member(world);
    bool is_one_way = chance(world, 50);
    if (a == b) {
        return;
    }
    faults__link(world, a->member.host, b->member.host)->is_cut = true;
    faults__link(world, b->member.host, a->member.host)->is_cut = !is_one_way;
    SAY(world, "fault", "cut %s -%s %s", name_of(a), is_one_way ? ">" : "-", name_of(b));
}

static void partition(struct world *world)
{
    unsigned side = 1 + (unsigned)below(world, (1u << world->options.hosts) - 2);
    for (unsigned i = 0; i < world->options.hosts; i++) {
        for (unsigned k = 0; k < world->options.hosts; k++) {
            if (((side >> i) & 1) != ((side >> k) & 1)) {
                faults__link(world, world->members[i].member.host, world->members[k].member.host)
                    ->is_cut = true;
            }
        }
    }
    SAY(world, "fault", "partition, members %x of %x", side, (1u << world->options.hosts) - 1);
}

static void slow_links(struct world *world)
{
    struct sim_host *host = faults__some_member(world)->member.host;
    uint64_t delay = some_ns(world, 2 * NS_PER_SEC);
    for (unsigned i = 0; i < SIM_NET_PLACES; i++) {
        struct sim_link *out = sim_net_link(sim_network(world->sim), sim_host_number(host), i);
        out->delay_ns = delay;
        out->jitter_ns = delay;
    }
    SAY(world, "fault", "%s sends with a delay of %llu ms", sim_host_name(host),
        (unsigned long long)(delay / NS_PER_MS));
}

/* The others take the member for dead, while it notices nothing until it sends. */
static void reset_one_side(struct world *world)
{
    const struct sim_host *victim = faults__some_member(world)->member.host;
    for (unsigned i = 0; i < world->options.hosts; i++) {
        const struct sim_host *other = world->members[i].member.host;
        if (other != victim && chance(world, 90)) {
            sim_net_break_one_side(sim_network(world->sim), sim_host_number(other),
                                   sim_host_number(victim));
            faults__link(world, other, victim)->is_refusing = true;
            faults__link(world, victim, other)->is_refusing = true;
        }
    }
    SAY(world, "fault", "only the others see a reset of their connections with %s",
        sim_host_name(victim));
}

static void reset_connections(struct world *world)
{
    if (chance(world, 40)) {
        reset_one_side(world);
        return;
    }
    const struct sim_host *a = faults__some_member(world)->member.host;
    const struct sim_host *b = chance(world, 50) ? faults__any_member(world)->member.host
                                                 : world->client_hosts[below(world, CLIENT_HOSTS)];
    sim_net_break(sim_network(world->sim), sim_host_number(a), sim_host_number(b));
    SAY(world, "fault", "connections of %s and %s are reset", sim_host_name(a), sim_host_name(b));
}

/* ---- hosts ----------------------------------------------------------------------------------- */

void faults__kill(struct world *world, struct world_member *member, enum sim_death death)
{
    if (sim_is_up(member->member.host)) {
        SAY(world, "fault", "%s %s", name_of(member),
            death == SIM_DEATH_POWER ? "loses power" : "is killed");
        sim_kill(member->member.host, death);
    }
}

static void kill_member_soon(struct world *world)
{
    struct world_member *member = faults__some_member(world);
    enum sim_death death = chance(world, 50) ? SIM_DEATH_POWER : SIM_DEATH_KILL;
    uint64_t count = 1 + some_ns(world, 60);
    sim_kill_at(member->member.host, count, death);
    SAY(world, "fault", "%s will %s in operation %llu of its disk", name_of(member),
        death == SIM_DEATH_POWER ? "lose power" : "be killed", (unsigned long long)count);
}

static void blackout(struct world *world)
{
    for (unsigned i = 0; i < world->options.hosts; i++) {
        faults__kill(world, &world->members[i], SIM_DEATH_POWER);
    }
}

static void pause_one(struct world *world, struct world_member *member, struct sim_rng *rng)
{
    /* Long enough for the others to elect another leader, half of the time. */
    uint64_t election = world->options.election_ms * NS_PER_MS;
    uint64_t ns = sim_rng_chance(rng, 50) ? sim_rng_below(rng, 1 + sim_rng_below(rng, election))
                                          : 2 * election + sim_rng_below(rng, 6 * NS_PER_SEC);
    sim_host_pause(member->member.host, sim_now(world->sim) + ns);
    SAY(world, "fault", "%s stands still for %llu ms", name_of(member),
        (unsigned long long)(ns / NS_PER_MS));
}

static void pause_member(struct world *world)
{
    pause_one(world, faults__some_member(world), sim_rng(world->sim));
}

/* 5 % are more than clocks do, and what checkers allow for (check_lease.c). */
static void change_clock(struct world *world)
{
    struct world_member *member = faults__some_member(world);
    int32_t ppm = (int32_t)below(world, 100001) - 50000;
    int64_t jump = (int64_t)below(world, 7200 * NS_PER_SEC) - 3600 * (int64_t)NS_PER_SEC;
    sim_host_drift(member->member.host, ppm);
    if (sim_is_up(member->member.host)) {
        sim_env_jump_wall(sim_host_env(member->member.host), jump);
    }
    SAY(world, "fault", "the clock of %s drifts by %d ppm; its wall clock jumps %lld s",
        name_of(member), ppm, (long long)(jump / (int64_t)NS_PER_SEC));
}

static void trouble_clients(struct world *world)
{
    unsigned number = (unsigned)below(world, CLIENT_HOSTS);
    struct sim_host *host = world->client_hosts[number];
    if (chance(world, 30)) {
        SAY(world, "fault", "%s is killed", sim_host_name(host));
        sim_kill(host, SIM_DEATH_KILL);
        clients_boot(world, number);
        return;
    }
    struct world_member *member = faults__some_member(world);
    bool is_in = chance(world, 70);
    bool is_out = !is_in || chance(world, 50);
    faults__link(world, host, member->member.host)->is_cut = is_in;
    faults__link(world, member->member.host, host)->is_cut = is_out;
    SAY(world, "fault", "cut %s %s-%s %s", sim_host_name(host), is_out ? "<" : "", is_in ? ">" : "",
        name_of(member));
}

/* ---- disks ----------------------------------------------------------------------------------- */

static void slow_disk(struct world *world)
{
    struct world_member *member = faults__some_member(world);
    uint64_t ns = some_ns(world, 5 * NS_PER_SEC);
    bool is_wal = ns % 2 == 0 && sim_is_up(member->member.host);
    if (is_wal) {
        sim_env_delay_executor(sim_host_env(member->member.host), "wal", ns);
    } else {
        sim_host_delay(member->member.host, ns);
    }
    SAY(world, "fault", "the %s of %s takes %llu ms", is_wal ? "WAL" : "disk", name_of(member),
        (unsigned long long)(ns / NS_PER_MS));
}

static void fail_disk(struct world *world)
{
    static const unsigned kinds[] = {SIM_OP_SYNC,     SIM_OP_WRITE,  SIM_OP_READ,
                                     SIM_OP_SYNC_DIR, SIM_OP_RENAME, SIM_OP_SYNC | SIM_OP_WRITE};
    struct world_member *member = faults__some_member(world);
    if (member->is_sick) {
        return;
    }
    unsigned kind = kinds[below(world, ARRAY_LEN(kinds))];
    uint64_t nth = 1 + some_ns(world, 40);
    member->is_sick = member->has_io_fault = true;
    sim_disk_fail(sim_host_disk(member->member.host), kind, NULL, nth, 1, ERR_IO);
    SAY(world, "fault", "the disk of %s fails at operation %llu of kinds %x", name_of(member),
        (unsigned long long)nth, kind);
}

static void fill_disk(struct world *world)
{
    struct world_member *member = faults__some_member(world);
    struct disk *disk = sim_host_disk(member->member.host);
    uint64_t left = some_ns(world, 300000);
    member->is_sick = true;
    sim_disk_set_capacity(disk, sim_disk_used(disk) + left);
    SAY(world, "fault", "the disk of %s has %llu bytes left", name_of(member),
        (unsigned long long)left);
}

struct log_file {
    char path[128];
};

/* The newest segment: names are in the order of their numbers. */
static void find_segment(const char *name, void *ctx)
{
    struct log_file *file = ctx;
    size_t len = strlen(name);
    if (len > 4 && strcmp(name + len - 4, ".wal") == 0) {
        snprintf(file->path, sizeof(file->path), "/data/member/wal/%s", name);
    }
}

/* About where the last record ends: behind that a segment is all zeros. */
static uint64_t written_bytes(struct disk *disk, const char *path)
{
    struct buf bytes = {0};
    uint64_t end = 0;
    if (disk_read_file(disk, path, 1 << 20, &bytes, NULL) == ERR_OK) {
        end = bytes.len;
        while (end > 0 && bytes.data[end - 1] == 0) {
            end--;
        }
    }
    buf_fini(&bytes);
    return end;
}

/* A member whose log is damaged does not start, or has lost nothing; check_raft.h looks. Then the
 * damage is undone, as if by a copy: the others could not replace the member. */
static void rot_log(struct world *world)
{
    struct world_member *member = faults__any_member(world);
    struct disk *disk = sim_host_disk(member->member.host);
    struct log_file file = {.path = ""};
    if (member->is_sick) {
        return;
    }
    faults__kill(world, member, SIM_DEATH_KILL);
    enum err err = disk_list(disk, "/data/member/wal", find_segment, &file, NULL);
    uint64_t end = err == ERR_OK && file.path[0] != '\0' ? written_bytes(disk, file.path) : 0;
    if (end == 0) {
        return;
    }
    uint64_t byte = below(world, end);
    unsigned bit = (unsigned)below(world, 8);
    SAY(world, "fault", "bit %u of byte %llu of %s's log is flipped", bit, (unsigned long long)byte,
        name_of(member));
    sim_disk_flip(disk, file.path, byte, bit);
    member->is_sick = true;
    world_boot(world, member);
    member->is_sick = false;
    if (!sim_is_up(member->member.host)) {
        sim_disk_flip(disk, file.path, byte, bit);
    }
}

/* Returns true if one of the initial members, which its old flags name, knows that member `id` has run before. */
static bool is_known_to_initial_members(struct world *world, uint64_t id)
{
    bool is_known = false;
    for (unsigned i = 0; i < world->options.members; i++) {
        struct sim_host *host = world->members[i].member.host;
        const struct server *server = world_server(&world->members[i]);
        const struct member *member =
            server == NULL ? NULL : member_set_find(server->machine->members, id);
        is_known |= member != NULL && member->client_urls.count > 0;
        sim_host_pause(host, 0);
    }
    return is_known;
}

/* Wipes a member's disk. An operator may then restart it with its old flags, as if nothing had happened. The other
 * members detect that, provided that they are reachable. */
static void lose_disk(struct world *world)
{
    struct world_member *member = faults__any_member(world);
    bool is_initial_member = !member->is_added;
    if (!places_lose_disk(world, member) || !is_initial_member || chance(world, 50) ||
        !is_known_to_initial_members(world, member->lost)) {
        return;
    }
    faults__mend_links(world);
    member->is_absent = false;
    world_boot(world, member);
    world_run_for(world, NS_PER_SEC / 2);
    if (world_is_lost(world, (unsigned)(member - world->members)) &&
        sim_is_up(member->member.host)) {
        verdict_fail(world->verdict, "%s takes part again without its data", name_of(member));
    }
    member->is_absent = !sim_is_up(member->member.host);
}

/* Pauses end by themselves. */
static void mend_member(struct world *world, struct world_member *member)
{
    struct disk *disk = sim_host_disk(member->member.host);
    sim_disk_heal(disk);
    sim_disk_set_capacity(disk, 0);
    sim_host_delay(member->member.host, world->options.disk_ns);
    sim_kill_at(member->member.host, 0, SIM_DEATH_KILL);
    sim_host_drift(member->member.host, 0);
    member->is_sick = false;
    if (!sim_is_up(member->member.host)) {
        world_boot(world, member);
    }
}

/* ---- one by one ------------------------------------------------------------------------------ */

static void inject(struct world *world, enum fault fault)
{
    switch (fault) {
    case FAULT_KILL:
        faults__kill(world, faults__some_member(world), SIM_DEATH_KILL);
        return;
    case FAULT_KILL_AT:
        kill_member_soon(world);
        return;
    case FAULT_BOUNCE:
        faults__bounce(world);
        return;
    case FAULT_BRIDGE:
        if (world->options.hosts > 2) {
            faults__restart_bridge(world);
        }
        return;
    case FAULT_HUNG:
        faults__hang_next_leader(world);
        return;
    case FAULT_FORGOTTEN:
        faults__forget_campaign(world);
        return;
    case FAULT_LATE_LEADER:
        faults__late_leader(world);
        return;
    case FAULT_OUTGROWN:
        faults__outgrown(world);
        return;
    case FAULT_LONELY:
        faults__lonely_leaders(world);
        return;
    case FAULT_POWER:
        faults__kill(world, faults__some_member(world), SIM_DEATH_POWER);
        return;
    case FAULT_BLACKOUT:
        blackout(world);
        return;
    case FAULT_PAUSE:
        pause_member(world);
        return;
    case FAULT_CUT:
        cut_link(world);
        return;
    case FAULT_PARTITION:
        if (world->options.hosts > 1) {
            partition(world);
        }
        return;
    case FAULT_SLOW_LINKS:
        slow_links(world);
        return;
    case FAULT_RESET:
        reset_connections(world);
        return;
    case FAULT_SLOW_DISK:
        slow_disk(world);
        return;
    case FAULT_DISK_ERROR:
        fail_disk(world);
        return;
    case FAULT_FULL_DISK:
        fill_disk(world);
        return;
    case FAULT_ROT:
        rot_log(world);
        return;
    case FAULT_CLOCK:
        change_clock(world);
        return;
    case FAULT_CLIENTS:
        trouble_clients(world);
        return;
    case FAULT_LOSS:
        lose_disk(world);
        return;
    case FAULT_DAMAGE:
        places_damage_database(world, faults__any_member(world));
        return;
    case FAULT_COUNT:
        break;
    }
    UNREACHABLE();
}

void faults_next(struct world *world)
{
    sim_begin_event(world->sim);
    if (chance(world, 45)) {
        struct world_member *member = faults__any_member(world);
        SAY(world, "fault", "%s is well", name_of(member));
        mend_member(world, member);
        if (chance(world, 50)) {
            SAY(world, "fault", "links are well");
            faults__mend_links(world);
        }
        return;
    }
    enum fault fault = (enum fault)below(world, FAULT_COUNT);
    if (world->options.faults == 0) {
        return;
    }
    while (((world->options.faults >> fault) & 1) == 0) {
        fault = (enum fault)((fault + 1) % FAULT_COUNT);
    }
    inject(world, fault);
}

/* What a member has decided to propose and raft has not seen may be out of date when it goes on. */
void faults_after_turn(struct world *world, struct world_member *member)
{
    const struct server *server = world_server(member);
    struct sim_rng *rng = &member->turn_rng;
    if (((world->options.faults >> FAULT_PAUSE) & 1) != 0 && node_pending(server->node) > 0 &&
        server->is_leader &&
        sim_rng_chance(rng, lessor_ending(server->machine->lessor) > 0 ? 50 : 5)) {
        pause_one(world, member, rng);
    }
    /* Power may fail while another member's state takes the place of this one's. */
    if (((world->options.faults >> FAULT_KILL_AT) & 1) != 0 && server__is_replacing(server) &&
        sim_rng_chance(rng, 2)) {
        sim_kill_at(member->member.host, 1 + sim_rng_below(rng, 20), SIM_DEATH_POWER);
    }
}

void faults_end(struct world *world)
{
    SAY(world, "fault", "all is well");
    faults__mend_links(world);
    for (unsigned i = 0; i < world->options.hosts; i++) {
        mend_member(world, &world->members[i]);
        sim_host_pause(world->members[i].member.host, 0);
    }
}
