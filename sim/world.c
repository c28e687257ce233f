#include "world_priv.h"

#include "codec/proto/pb.h"

#include "base/mem.h"
#include "base/mem_scope.h"
#include "server/runtime/runtime.h"
#include "state/mvcc/mvcc_check_fixture.h"

#include <stdio.h>

/* After healing, every client gets a response within this time. */
#define HEALING_NS (20 * NS_PER_SEC)
/* After the last request, all members reach the same state, and all clients see it, within this time. */
#define REST_NS (40 * NS_PER_SEC)
/* How much later than its time a lease may end, once nothing is broken: an election, in which a new
 * leader gives all of them their time again. */
#define LEASE_SLACK_NS (8 * NS_PER_SEC)

/* Every seed that is a multiple of this is slow but healthy. */
#define HEALTHY_EVERY 10

/* Without pre-vote, a member that cannot win may disturb the only one that can, again and again:
 * etcd's default is to have it. */
static uint64_t patience(const struct world *world)
{
    return world->options.pre_vote ? 0 : 20 * (uint64_t)world->options.election_ms * NS_PER_MS;
}

/* ---- trace output ---------------------------------------------------------------------------- */

void world_say(struct world *world, const char *who, const char *format, ...)
{
    mono_ns now = sim_now(world->sim) - NS_PER_SEC; /* clocks begin at 1 s */
    va_list args;
    printf("%4llu.%06llu %-7s ", (unsigned long long)(now / NS_PER_SEC),
           (unsigned long long)(now % NS_PER_SEC / NS_PER_US), who);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
}

/* The message and what belongs to it, without what is the same in every line. */
static void on_log(void *ctx, const struct sim_member *member, struct slice line)
{
    struct world *world = ctx;
    const char *text = (const char *)line.data;
    const char *message = memmem(text, line.len, "\"msg\":", 6);
    size_t skip = message == NULL ? 0 : (size_t)(message - text) + 6;
    size_t len = line.len - skip;
    while (len > 0 && (text[skip + len - 1] == '\n' || text[skip + len - 1] == '}')) {
        len--;
    }
    SAY(world, sim_host_name(member->host), "%.*s", (int)len, text + skip);
    /* Members compare what they have applied, and heal one that differs: here none may. */
    if (memmem(line.data, line.len, "data inconsistency", 18) != NULL) {
        verdict_fail(world->verdict, "%s says: %.*s", sim_host_name(member->host), (int)len,
                     text + skip);
    }
}

void world_note(struct world *world, uint64_t what)
{
    uint64_t digest = world->result->digest ^ what;
    digest *= 0x9e3779b97f4a7c15u;
    world->result->digest = digest ^ (digest >> 29);
}

/* ---- options --------------------------------------------------------------------------------- */

static unsigned chosen_faults(const char *names)
{
    unsigned faults = 0;
    for (unsigned i = 0; i < FAULT_COUNT; i++) {
        struct slice rest = slice_str(names);
        while (rest.len > 0) {
            struct slice name;
            rest = slice_split(rest, ',', &name);
            faults |= (unsigned)slice_eq_str(name, fault_names[i]) << i;
        }
    }
    return faults;
}

/* Limits of a few entries, so that flow control is at work while things go wrong. */
static void draw_constraints(struct sim_rng *rng, struct options *options)
{
    uint64_t message_bytes = (uint64_t)64 << sim_rng_below(rng, 7);
    options->knobs = (struct knobs){
        .message_bytes = message_bytes,
        .inflight_bytes = message_bytes * (4 + sim_rng_below(rng, 13)),
        .proposal_batch_bytes = message_bytes,
        .read_retry_ns = (10 + sim_rng_below(rng, 490)) * NS_PER_MS,
        .lease_forwards = 1 + sim_rng_below(rng, 2),
        .expiry_window = 1 + sim_rng_below(rng, 4),
        .log_compaction_step = 1 + sim_rng_below(rng, 20),
        .compaction_debt = 1 + sim_rng_below(rng, 20),
        .retained_bytes = 1 + sim_rng_below(rng, 200000),
    };
    options->knobs.read_ahead_bytes = 2 * options->knobs.retained_bytes;
    options->knobs.lock_waits = options->knobs.expiry_window;
    options->knobs.log_release_bytes = message_bytes;
    options->knobs.watch_window_rows = options->knobs.compaction_debt;
    options->hardware = (struct sim_hardware){
        .data = {.bytes_per_second = (5 + sim_rng_below(rng, 120)) << 20,
                 .sync_ns = sim_rng_below(rng, 5 * NS_PER_MS),
                 .read_ns = NS_PER_MS},
        .job_ns = sim_rng_below(rng, NS_PER_MS),
        .is_cold = true,
        .pool_threads = 1 + (unsigned)sim_rng_below(rng, SIM_THREADS_MAX),
    };
    options->link_bytes_per_second = (1 + sim_rng_below(rng, 20)) << 20;
}

static void draw_options(struct world *world, uint64_t seed, const struct world_wish *wish)
{
    struct sim_rng *rng = &world->options_rng;
    struct options *options = &world->options;
    static const unsigned members[] = {3, 3, 3, 3, 5, 5, 1};
    static const unsigned snapshots[] = {20, 100, 500, 100000};
    static const unsigned heartbeats_ms[] = {20, 50, 100};
    unsigned heartbeat_ms = heartbeats_ms[sim_rng_below(rng, ARRAY_LEN(heartbeats_ms))];
    unsigned fault_percent = 10 + (unsigned)sim_rng_below(rng, 60); /* some seeds have few kinds */
    *options = (struct options){
        .members = members[sim_rng_below(rng, ARRAY_LEN(members))],
        .workers = 3 + (unsigned)sim_rng_below(rng, WORKERS_MAX - 2),
        .keys = 2 + (unsigned)sim_rng_below(rng, 7),
        .faults_ns = (5 + sim_rng_below(rng, 15)) * NS_PER_SEC,
        .pause_ns = (50 + sim_rng_below(rng, 1500)) * NS_PER_MS,
        .disk_ns = sim_rng_below(rng, (sim_rng_chance(rng, 30) ? 100 : 5) * NS_PER_MS),
        .link_ns = (20 + sim_rng_below(rng, 3000)) * NS_PER_US,
        .think_ns = (5 + sim_rng_below(rng, 100)) * NS_PER_MS,
        .heartbeat_ms = heartbeat_ms,
        .election_ms = 10 * heartbeat_ms,
        .snapshot_count = snapshots[sim_rng_below(rng, ARRAY_LEN(snapshots))],
        .pre_vote = sim_rng_chance(rng, 70),
        .is_strict = sim_rng_chance(rng, 30),
    };
    options->hosts = options->members;
    if (options->members > 1 && sim_rng_chance(rng, 35)) {
        options->hosts += 2;
    }
    for (unsigned i = 0; i < FAULT_COUNT; i++) {
        options->faults |= (unsigned)sim_rng_chance(rng, fault_percent) << i;
    }
    options->faults |= options->faults == 0 ? 1u << FAULT_BOUNCE : 0;
    options->has_users = sim_rng_chance(rng, 25);
    if (sim_rng_chance(rng, 35)) {
        draw_constraints(rng, options);
    }
    if (wish->faults != NULL) {
        options->faults = chosen_faults(wish->faults);
    }
    placement_draw(world, seed, wish->is_placement);
    faults_flags_draw(world, wish->faults);
    if (sim_rng_chance(rng, 25)) {
        options->tiny_segment_bytes = (uint64_t)512 << sim_rng_below(rng, 3);
        options->knobs.purge_ns = 500 * NS_PER_MS;
        /* A deposed leader's entries are then replaced a few at a time, so a segment can end among them. */
        options->knobs.message_bytes = 1024;
        options->knobs.inflight_bytes = 4096;
        options->faults |= wish->faults == NULL ? 1u << FAULT_LONELY : 0;
    }
    if (sim_rng_chance(rng, 50)) { /* Members then apply ahead of ordinary disks, too. */
        options->knobs.wal_late_ns = 1 + sim_rng_below(rng, 2 * options->disk_ns + 1);
        options->knobs.wal_writes = 1 + sim_rng_below(rng, 8);
        options->knobs.wal_backlog_bytes = (uint64_t)1024 << sim_rng_below(rng, 12);
    }
    char *text = world->result->options;
    size_t size = sizeof(world->result->options);
    size_t len = (size_t)snprintf(
        text, size,
        "members=%u/%u workers=%u keys=%u think=%llums disk=%lluus link=%lluus heartbeat=%u "
        "election=%u snapshot-count=%u pre-vote=%d users=%d time=%llus pause=%llums "
        "segment=%llu window=%llu pool=%u priorities=%d replica=%d faults=%s",
        options->members, options->hosts, options->workers * CLIENT_HOSTS, options->keys,
        (unsigned long long)(options->think_ns / NS_PER_MS),
        (unsigned long long)(options->disk_ns / NS_PER_US),
        (unsigned long long)(options->link_ns / NS_PER_US), options->heartbeat_ms,
        options->election_ms, options->snapshot_count, options->pre_vote, options->has_users,
        (unsigned long long)(options->faults_ns / NS_PER_SEC),
        (unsigned long long)(options->pause_ns / NS_PER_MS),
        (unsigned long long)options->tiny_segment_bytes,
        (unsigned long long)options->knobs.inflight_bytes, options->hardware.pool_threads,
        options->has_priorities, options->has_replica, options->changes_flags ? "flags," : "");
    for (unsigned i = 0; i < FAULT_COUNT; i++) {
        if ((options->faults >> i) & 1) {
            len += (size_t)snprintf(text + len, size - len, "%s,", fault_names[i]);
        }
    }
}

/* ---- members --------------------------------------------------------------------------------- */

static const char *name_of(const struct world_member *member)
{
    return sim_host_name(member->member.host);
}

/* Checks an exit of a member that no client has requested. */
static void check_end(struct world *world, const struct world_member *member)
{
    const char *fatal = sim_host_fatal(member->member.host);
    if (fatal[0] == '\0' && member->member.why.text[0] == '\0') {
        return;
    }
    SAY(world, name_of(member), "ends: %s%s", member->member.why.text, fatal);
    bool is_lost = world_is_lost(world, (unsigned)(member - world->members));
    if (!member->is_sick && !member->member.is_refused && !is_lost && !member->is_rotten) {
        verdict_fail(world->verdict, "%s has ended: %s%s", name_of(member), member->member.why.text,
                     fatal);
    }
}

static void witness_start(struct world *world, struct world_member *member)
{
    const struct server *server = world_server(member);
    if (server == NULL || member->is_open) {
        return;
    }
    member->is_open = true;
    member->id = server->machine->member_id;
    check_raft_boot(world->raft, name_of(member), &member->raft, node_raft(server->node));
    int64_t revision = mvcc_revision(server->machine->mvcc);
    int64_t newest = history_revision(world->history);
    member->recorded = revision < newest ? revision : newest;
}

void world_boot(struct world *world, struct world_member *member)
{
    if (member->is_absent) {
        return;
    }
    SAY(world, "world", "%s starts", name_of(member));
    member->is_open = false;
    member->state_seen_at = 0;
    member->has_io_fault = member->has_io_fault && member->is_sick;
    faults_flags_change(world, member);
    if (sim_member_boot(&member->member)) {
        witness_start(world, member);
    } else {
        check_end(world, member);
    }
}

static void configure_for_faults(const struct options *options, struct world_member *member)
{
    member->member.log_kept_bytes = 1; /* who was away for a while gets the database */
    member->member.pending_bytes_max = options->keys % 4 == 1 ? 1024 : 0; /* a few entries */
    if (options->tiny_segment_bytes != 0) {
        member->member.wal_segment_bytes = options->tiny_segment_bytes;
        sim_member_flag(&member->member, "--max-wals=1");
    }
    sim_member_flag(&member->member, "--strict-reconfig-check=%s",
                    options->is_strict ? "true" : "false");
    sim_member_flag(&member->member, "--backend-batch-interval=20ms");
    sim_member_flag(&member->member, "--backend-shrink-delay=%s",
                    options->keys % 2 == 0 ? "300ms" : "10m");
    if (options->hosts > options->members && options->keys % 3 == 0) {
        /* Beside the operator, the cluster changes its members itself. */
        sim_member_flag(&member->member, "--auto-promote");
        sim_member_flag(&member->member, "--dead-member-timeout=2s");
        sim_member_flag(&member->member, "--cluster-size=%u", options->members);
    }
    if (options->keys % 5 == 0) {
        /* Members compare what they store: an alarm where nothing rots would keep clients from writing. */
        sim_member_flag(&member->member, "--corrupt-check-time=1s");
        sim_member_flag(&member->member, "--feature-gates=CompactHashCheck=true");
        sim_member_flag(&member->member, "--compact-hash-check-time=1s");
    }
    sim_host_hardware(member->member.host, &options->hardware);
}

static void member_init(struct world *world, unsigned at)
{
    struct world_member *member = &world->members[at];
    const struct options *options = &world->options;
    sim_member_init(&member->member, world->sim, at + 1,
                    at < options->members ? options->members : 0);
    member->is_absent = at >= options->members;
    member->flags_rng = sim_derive_rng(world->sim, "flags", at);
    member->turn_rng = sim_derive_rng(world->sim, "turn", at);
    member->tend_rng = sim_derive_rng(world->sim, "tend", at);
    sim_member_flag(&member->member, "--heartbeat-interval=%u", options->heartbeat_ms);
    sim_member_flag(&member->member, "--election-timeout=%u", options->election_ms);
    sim_member_flag(&member->member, "--snapshot-count=%u", options->snapshot_count);
    sim_member_flag(&member->member, "--experimental-snapshot-catchup-entries=%u",
                    options->snapshot_count / 4);
    sim_member_flag(&member->member, "--pre-vote=%s", options->pre_vote ? "true" : "false");
    if (world->slow != NULL) {
        slow_configure(world->slow, &member->member);
    } else {
        configure_for_faults(options, member);
        placement_configure(world, member);
        faults_flags_configure(world, member);
    }
    sim_member_flag(&member->member, "--bcrypt-cost=4"); /* the least */
    sim_member_flag(&member->member, "--log-level=%s", world->trace ? "info" : "error");
    member->member.log = on_log;
    member->member.log_ctx = world;
    sim_host_delay(member->member.host, options->disk_ns);
}

/* ---- witnessing ------------------------------------------------------------------------------ */

struct recorder {
    struct world *world;
    const struct world_member *member;
    struct mvcc *store;
    struct arena arena;
    struct history_change *changes; /* of the revision under way */
    size_t count;
    size_t cap;
};

static void record_revision(struct recorder *recorder)
{
    if (recorder->count > 0) {
        history_record(recorder->world->history, name_of(recorder->member), recorder->changes,
                       recorder->count, sim_now(recorder->world->sim));
        recorder->count = 0;
    }
}

static struct slice keep(struct recorder *recorder, struct slice bytes)
{
    return slice_of(arena_dup(&recorder->arena, bytes.data, bytes.len), bytes.len);
}

static bool on_row(void *ctx, struct revision rev, bool is_delete, struct slice raw)
{
    struct recorder *recorder = ctx;
    struct mvcc_row row;
    if (mvcc_row_parse(raw, &row) != ERR_OK) {
        verdict_fail(recorder->world->verdict, "%s has a damaged row", name_of(recorder->member));
        return false;
    }
    struct mem_scope *scope = mem_scope_enter(NULL);
    if (recorder->count > 0 && recorder->changes[0].revision != rev.main) {
        record_revision(recorder);
    }
    if (recorder->count == recorder->cap) {
        size_t cap = recorder->cap == 0 ? 8 : recorder->cap * 2;
        struct history_change *larger = arena_alloc(&recorder->arena, cap * sizeof(*larger));
        if (recorder->count > 0) {
            memcpy(larger, recorder->changes, recorder->count * sizeof(*larger));
        }
        recorder->changes = larger;
        recorder->cap = cap;
    }
    recorder->changes[recorder->count] = (struct history_change){
        .revision = rev.main,
        .sub = (uint32_t)recorder->count,
        .is_delete = is_delete,
        .key = keep(recorder, row.key),
        .value = keep(recorder, row.value),
        .create = row.create,
        .version = row.version,
        .lease = row.lease,
    };
    recorder->count++;
    mem_scope_enter(scope);
    return true;
}

static void check_changes(struct world *world, int64_t from)
{
    for (int64_t revision = from; revision <= history_revision(world->history); revision++) {
        size_t count = 0;
        const struct history_change *changes = history_at(world->history, revision, &count);
        for (size_t i = 0; i < count; i++) {
            SAY(world, "history", "revision %lld: %s %.*s=%.*s", (long long)revision,
                changes[i].is_delete ? "delete" : "put", SHOWN(changes[i].key),
                SHOWN(changes[i].value));
            check_once_applied(world->once, &changes[i]);
            check_lease_change(&world->leases, &changes[i]);
        }
    }
}

static bool read_rows(struct sim_host *, void *ctx)
{
    struct recorder *recorder = ctx;
    int64_t recorded = recorder->member->recorded;
    int64_t compacted = mvcc_compact_revision(recorder->store);
    /* Rows at and below the compacted revision are skipped: of those in another member's database,
     * compaction has left only some. */
    mvcc_history(recorder->store, (compacted > recorded ? compacted : recorded) + 1, on_row,
                 recorder);
    return true;
}

static void witness_rows(struct world *world, struct world_member *member, struct mvcc *store)
{
    struct recorder recorder = {.world = world, .member = member, .store = store};
    int64_t known = history_revision(world->history);
    arena_init(&recorder.arena);
    struct disk *disk = sim_host_disk(member->member.host);
    sim_disk_spare(disk, true);
    bool is_up = sim_call(member->member.host, read_rows, &recorder);
    sim_disk_spare(disk, false);
    if (is_up) {
        record_revision(&recorder);
    }
    arena_fini(&recorder.arena);
    if (!is_up) { /* it met damage */
        check_end(world, member);
        return;
    }
    member->recorded = mvcc_revision(store);
    if (history_revision(world->history) < member->recorded) {
        verdict_fail(world->verdict, "%s is at revision %lld without its changes", name_of(member),
                     (long long)member->recorded);
    }
    if (world->slow == NULL) { /* its clients have checks of their own */
        check_changes(world, known + 1);
    }
}

/* One that was removed has stopped, and leaves nothing. */
static void let_leave(struct world *world, struct world_member *member)
{
    sim_kill_at(member->member.host, 0, SIM_DEATH_KILL);
    sim_disk_heal(sim_host_disk(member->member.host)); /* nothing is left to be written */
    size_t left = sim_member_exit(&member->member);
    SAY(world, name_of(member), "has left the cluster");
    if (left > 0) {
        verdict_fail(world->verdict, "%s leaves %zu blocks of memory with the cluster",
                     name_of(member), left);
    }
}

/* Checks that the machine has stored the same voters and learners as raft: a restarted raft goes by
 * what is stored. */
static void witness_voters(struct world *world, const struct world_member *member,
                           const struct server *server)
{
    const struct raft_conf_state *stored = &server->machine->conf_state;
    const struct raft *raft = node_raft(server->node);
    struct raft_conf_state believed;
    struct raft_status status;
    raft_term term;
    raft_status(raft, &status);
    raft_conf_state(raft, &believed);
    /* While another member's state is being installed raft is ahead, and its log begins behind what is applied. */
    bool is_level = server->machine->applied > 0 && server->machine->applied == status.applied &&
                    raft_entry_term(raft, status.applied, &term) == ERR_OK;
    if (is_level && (!raft_id_set_eq(&believed.voters, &stored->voters) ||
                     !raft_id_set_eq(&believed.learners, &stored->learners))) {
        verdict_fail(world->verdict, "%s has stored other voters or learners than its raft has",
                     name_of(member));
    }
}

/* Leases and users take long to visit, so they are compared at every few indexes only. */
static void witness_state(struct world *world, struct world_member *member, struct machine *machine)
{
    if (machine->applied == member->state_seen_at || member->is_rotten || world->slow != NULL) {
        return;
    }
    member->state_seen_at = machine->applied;
    sim_enter(member->member.host);
    check_state_look(world->state, name_of(member), machine,
                     machine->applied % 16 == 0 ? CHECK_STATE_MEMORY : CHECK_STATE_MEMBERSHIP);
    sim_leave(member->member.host);
}

static void witness(struct world *world, struct world_member *member)
{
    struct server *server = world_server(member);
    if (server == NULL) {
        return;
    }
    witness_start(world, member);
    struct mvcc *store = server->machine->mvcc;
    places_witness(world, server);
    check_raft_look(world->raft, name_of(member), &member->raft, node_raft(server->node));
    wal_check(node_wal(server->node));
    witness_voters(world, member, server);
    witness_state(world, member, server->machine);
    int64_t revision = mvcc_revision(store);
    if (revision < member->recorded) {
        verdict_fail(world->verdict, "%s has gone back from revision %lld to %lld", name_of(member),
                     (long long)member->recorded, (long long)revision);
    } else if (revision > member->recorded) {
        witness_rows(world, member, store);
    }
}

/* ---- time ------------------------------------------------------------------------------------ */

struct sim_host *world_step(struct world *world)
{
    if (world->options.hosts > world->options.members &&
        sim_now(world->sim) > world->tended + 100 * NS_PER_MS) {
        world->tended = sim_now(world->sim);
        places_tend(world);
    }
    struct sim_host *host = sim_step(world->sim);
    unsigned number = sim_host_number(host);
    world->result->turns++;
    world_note(world, sim_now(world->sim) ^ ((uint64_t)number << 56));
    if (number < world->options.hosts) {
        struct world_member *member = &world->members[number];
        if (sim_is_up(host)) {
            witness(world, member);
            if (world->phase == PHASE_FAULTS && world_server(member) != NULL) {
                faults_after_turn(world, member);
            }
            if (member->member.is_removed && member->member.is_stopped && sim_is_up(host)) {
                let_leave(world, member);
            }
        } else if (!member->is_sick && member->has_io_fault &&
                   strstr(sim_host_fatal(host), "input/output error") != NULL) {
            /* The disk was repaired before the job that had met the error was completed. */
            world_boot(world, member);
        } else {
            check_end(world, member);
        }
    } else if (!sim_is_up(host)) {
        verdict_fail(world->verdict, "%s has ended: %s", sim_host_name(host), sim_host_fatal(host));
    }
    return host;
}

void world_run_for(struct world *world, uint64_t ns)
{
    for (mono_ns until = sim_now(world->sim) + ns;
         sim_now(world->sim) < until && !world->verdict->is_bad;) {
        world_step(world);
    }
}

static void run_faults(struct world *world)
{
    mono_ns end = sim_now(world->sim) + world->options.faults_ns;
    mono_ns next = sim_now(world->sim) + 2 * NS_PER_SEC; /* time to elect the first leader */
    struct sim_rng pauses = sim_derive_rng(world->sim, "pauses", 0);
    while (sim_now(world->sim) < end && !world->verdict->is_bad) {
        if (sim_now(world->sim) >= next) {
            faults_next(world);
            next = sim_now(world->sim) + sim_rng_below(&pauses, 2 * world->options.pause_ns);
        } else {
            world_step(world);
        }
    }
}

/* Returns a worker that has had no response since `since`, or NULL. The first worker of a host only watches. */
static const struct worker_record *find_stalled_worker(const struct world *world, mono_ns since)
{
    for (unsigned host = 0; host < CLIENT_HOSTS; host++) {
        for (unsigned i = 1; i < world->options.workers; i++) {
            if (world->workers[host][i].responded_at < since) {
                return &world->workers[host][i];
            }
        }
    }
    return NULL;
}

static void run_healing(struct world *world)
{
    mono_ns since = world->healed = sim_now(world->sim);
    while (!world->verdict->is_bad) {
        const struct worker_record *waits = find_stalled_worker(world, since);
        if (waits == NULL) {
            return;
        }
        if (sim_now(world->sim) > since + HEALING_NS + patience(world)) {
            size_t at = (size_t)(waits - &world->workers[0][0]);
            verdict_fail(world->verdict, "c%zu.%zu has had no answer for %llu s after healing",
                         at / WORKERS_MAX + 1, at % WORKERS_MAX + 1,
                         (unsigned long long)((HEALING_NS + patience(world)) / NS_PER_SEC));
        }
        world_step(world);
    }
}

/* ---- rest ------------------------------------------------------------------------------------ */

static bool members_are_equal(struct world *world, const char **why)
{
    uint64_t applied = 0;
    *why = "members have not applied the same entries";
    for (unsigned i = 0; i < world->options.hosts; i++) {
        const struct server *server = world_server(&world->members[i]);
        if (server == NULL) {
            continue; /* no member: places_are_settled() */
        }
        applied = applied == 0 ? server->machine->applied : applied;
        if (server->machine->applied != applied ||
            mvcc_revision(server->machine->mvcc) != history_revision(world->history)) {
            return false;
        }
    }
    return true;
}

static bool leases_are_over(const struct world *world, const char **why)
{
    const struct history *history = world->history;
    size_t at = history_seek(history, SLICE("l")); /* leases and locks */
    *why = "leases do not end";
    return history_next(history, &at, SLICE("m"), history_revision(history), HISTORY_WHOLE) == NULL;
}

static bool is_at_rest(struct world *world, const char **why)
{
    for (unsigned host = 0; host < CLIENT_HOSTS; host++) {
        if (!clients_are_done(world, host, why)) {
            return false;
        }
    }
    return leases_are_over(world, why) && places_are_settled(world, why) &&
           members_are_equal(world, why);
}

static void run_to_rest(struct world *world)
{
    mono_ns since = sim_now(world->sim);
    const char *why = "";
    size_t leaders = check_raft_leaders(world->raft);
    mono_ns leases_since = world->healed;
    world->phase = PHASE_REST;
    SAY(world, "world", "clients come to an end");
    while (!world->verdict->is_bad && !is_at_rest(world, &why)) {
        world_run_for(world, 50 * NS_PER_MS);
        if (world->options.has_priorities && check_raft_leaders(world->raft) != leaders) {
            leaders = check_raft_leaders(world->raft); /* a transfer restarts every lease's TTL */
            leases_since = sim_now(world->sim);
        }
        check_leases_overdue(&world->leases, sim_now(world->sim), leases_since,
                             LEASE_SLACK_NS + patience(world));
        if (sim_now(world->sim) > since + REST_NS + patience(world)) {
            verdict_fail(world->verdict, "no rest after %llu s: %s",
                         (unsigned long long)(REST_NS / NS_PER_SEC), why);
        }
    }
}

static void compare_hashes(struct world *world)
{
    struct mvcc_hash_result first = {0};
    const char *first_name = NULL;
    for (unsigned i = 0; i < world->options.hosts && !world->verdict->is_bad; i++) {
        struct world_member *member = &world->members[i];
        struct mvcc_hash *hash = NULL;
        struct mvcc_hash_result result = {0};
        if (!sim_is_up(member->member.host)) {
            continue;
        }
        sim_enter(member->member.host);
        enum err err = mvcc_hash_begin(world_server(member)->machine->mvcc, 0, &hash);
        if (err == ERR_OK) {
            mvcc_hash_run(hash);
            mvcc_hash_end(&hash, &result);
        }
        sim_leave(member->member.host);
        first = first_name == NULL ? result : first;
        first_name = first_name == NULL ? name_of(member) : first_name;
        if (result.hash != first.hash || result.compact_revision != first.compact_revision) {
            verdict_fail(world->verdict, "%s has HashKV %u at revision %lld, %s has %u",
                         name_of(member), result.hash, (long long)result.hash_revision, first_name,
                         first.hash);
        }
    }
    world_note(world, first.hash);
}

struct role_rows {
    const struct auth *auth;
    struct buf rows;
};

static void append_user(void *ctx, struct slice name)
{
    struct role_rows *all = ctx;
    pb_encode(auth_user(all->auth, name), &all->rows);
}

static void append_role(void *ctx, struct slice name)
{
    struct role_rows *all = ctx;
    pb_encode(auth_role(all->auth, name), &all->rows);
}

/* Users, roles and the number of their changes. */
static void compare_users(struct world *world)
{
    struct buf first = {0};
    const char *first_name = NULL;
    for (unsigned i = 0; i < world->options.hosts; i++) {
        const struct server *server = world_server(&world->members[i]);
        if (server == NULL) {
            continue;
        }
        struct role_rows all = {.auth = server->machine->auth};
        buf_printf(&all.rows, "%llu", (unsigned long long)auth_revision(all.auth));
        auth_users(all.auth, append_user, &all);
        auth_roles(all.auth, append_role, &all);
        if (first_name == NULL) {
            first_name = name_of(&world->members[i]);
            buf_append_slice(&first, buf_slice(&all.rows));
        } else if (!slice_eq(buf_slice(&first), buf_slice(&all.rows))) {
            verdict_fail(world->verdict, "%s and %s have other users or roles", first_name,
                         name_of(&world->members[i]));
        }
        buf_fini(&all.rows);
    }
    buf_fini(&first);
}

/* ---- a whole run ----------------------------------------------------------------------------- */

static void world_open(struct world *world, uint64_t seed, const struct world_wish *wish)
{
    bool has_knobs = knobs_set(&(struct knobs){0});
    bool is_healthy = wish->is_healthy ||
                      (wish->faults == NULL && !wish->is_placement && seed % HEALTHY_EVERY == 0);
    sim_rng_init(&world->options_rng, seed);
    if (is_healthy && has_knobs) { /* its checks assume the limits that it has drawn */
        world->slow = slow_new(world);
        world->phase = PHASE_HEALING;
    } else {
        draw_options(world, seed, wish);
    }
    knobs_set(&world->options.knobs);
    world->sim = sim_new(seed);
    world->history = history_new(world->verdict);
    world->once = check_once_new(world->verdict);
    world->raft = check_raft_new(world->verdict);
    world->state = check_state_new(world->verdict);
    world->leases = (struct check_leases){.history = world->history, .verdict = world->verdict};
    for (unsigned i = 0; i < world->options.hosts; i++) {
        member_init(world, i);
    }
    for (unsigned i = 0; i < CLIENT_HOSTS; i++) {
        char name[16];
        snprintf(name, sizeof(name), "c%u", i + 1);
        world->client_hosts[i] = sim_host_new(world->sim, name);
    }
    faults_end(world); /* as it does at last: all is well, and every member runs */
}

static void run_with_faults(struct world *world)
{
    for (unsigned i = 0; i < CLIENT_HOSTS; i++) {
        clients_boot(world, i);
    }
    run_faults(world);
    if (!world->verdict->is_bad) {
        faults_end(world);
        world->phase = PHASE_HEALING;
        run_healing(world);
    }
    if (!world->verdict->is_bad) {
        run_to_rest(world);
    }
    if (!world->verdict->is_bad) {
        placement_check(world);
    }
}

static void world_close(struct world *world)
{
    check_leases_fini(&world->leases);
    check_raft_free(&world->raft);
    check_state_free(&world->state);
    check_once_free(&world->once);
    history_free(&world->history);
    sim_free(&world->sim);
    slow_free(&world->slow);
}

/* A clean stop leaves nothing. */
static void stop_members(struct world *world)
{
    for (unsigned i = 0; i < CLIENT_HOSTS; i++) {
        sim_kill(world->client_hosts[i], SIM_DEATH_KILL);
    }
    for (unsigned i = 0; i < world->options.hosts && !world->verdict->is_bad; i++) {
        struct world_member *member = &world->members[i];
        if (!sim_is_up(member->member.host)) {
            continue;
        }
        size_t left = sim_member_stop(&member->member, world->sim);
        if (left == SIZE_MAX) {
            verdict_fail(world->verdict, "%s does not stop", name_of(member));
        } else if (left > 0) {
            verdict_fail(world->verdict, "%s leaves %zu blocks of memory", name_of(member), left);
        }
    }
}

void world_run(uint64_t seed, const struct world_wish *wish, struct world_result *out)
{
    struct world *world = NEW(struct world);
    *out = (struct world_result){0};
    world->result = out;
    world->verdict = &out->verdict;
    world->trace = wish->trace;
    world_open(world, seed, wish);
    SAY(world, "world", "%s", out->options);
    if (world->slow != NULL) {
        slow_run(world->slow);
    } else {
        run_with_faults(world);
    }
    if (!world->verdict->is_bad) {
        compare_hashes(world);
        compare_users(world);
    }
    out->revisions = history_revision(world->history);
    out->leaders = check_raft_leaders(world->raft);
    out->seconds = (double)sim_now(world->sim) / (double)NS_PER_SEC - 1;
    if (!world->verdict->is_bad) {
        stop_members(world);
    }
    if (out->verdict.is_bad) {
        SAY(world, "WRONG", "%s", out->verdict.text);
    }
    world_close(world);
    mem_free(world);
}
