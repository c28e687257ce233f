#include "testbed.h"

#include "base/digest.h"
#include "replayer.h"
#include "state/lease/lease_check_fixture.h"
#include "state/mvcc/mvcc_check_fixture.h"
#include "state/v2store/v2store_check_fixture.h"
#include "state/watch/watch_check_fixture.h"
#include "storage/backend/backend_check_fixture.h"
#include "storage/wal/wal.h"

#include <crypt.h>
#include <stdio.h>
#include <stdlib.h>

/* A member that starts waits this long for a leader. */
#define START_NS (3 * NS_PER_SEC)

/* ---- the process ----------------------------------------------------------------------------- */

/* Replaces bcrypt, which would take most of the time, and hours with a stored cost of 31. */
char *crypt_r(const char *phrase, const char *setting, struct crypt_data *restrict data)
{
    uint64_t hash = hash64(hash64(0, slice_str(setting)), slice_str(phrase));
    snprintf(data->output, sizeof(data->output), "%.29s%031llx", setting, (unsigned long long)hash);
    return data->output;
}

/* A killed member cannot free what OpenSSL and zlib have allocated for it. Property 4 covers our own memory. */
const char *__lsan_default_suppressions(void);
const char *__lsan_default_suppressions(void)
{
    return "leak:libcrypto.so\nleak:libz.so\n";
}

void testbed_fail(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fputs("property violated: ", stderr);
    vfprintf(stderr, format, args);
    fputs("\n", stderr);
    va_end(args);
    abort();
}

void testbed_trace(const struct testbed *bed, const char *format, ...)
{
    if (bed->is_tracing) {
        va_list args;
        va_start(args, format);
        fprintf(stderr, "%9.4f ", (double)sim_now(bed->sim) / 1e9);
        vfprintf(stderr, format, args);
        fputs("\n", stderr);
        va_end(args);
    }
}

/* ---- time ------------------------------------------------------------------------------------ */

/* Notices a member that has exited. */
static void reap(const struct testbed *bed, struct testbed_member *member)
{
    struct sim_member *sim = &member->sim;
    if (!member->is_running) {
        return;
    }
    if (!sim_is_up(sim->host)) {
        const char *last_words = sim_host_fatal(sim->host);
        member->is_running = false;
        if (last_words[0] != 0 && !bed->may_refuse && (member->has_started || sim->embed != NULL)) {
            testbed_fail("%s has exited: %s", sim_host_name(sim->host), last_words);
        }
        return;
    }
    member->has_started |= sim->embed != NULL;
    member->is_removed |= sim->is_removed;
    if (sim->is_removed && sim->is_stopped) {
        size_t leaked = sim_member_exit(sim);
        ASSERT(leaked == 0);
        member->is_running = false;
    }
}

static void on_alarm(struct timer *)
{
}

void testbed_run(struct testbed *bed, uint64_t ns, const bool *is_done)
{
    mono_ns until = sim_now(bed->sim) + ns;
    sim_enter(bed->client);
    timer_start(sim_host_loop(bed->client), &bed->alarm, until);
    sim_leave(bed->client);
    while (timer_running(&bed->alarm) && (is_done == NULL || !*is_done)) {
        sim_step(bed->sim);
        bed->turns++;
        ASSERT(sim_is_up(bed->client));
        for (unsigned i = 0; i < TESTBED_MEMBERS; i++) {
            reap(bed, &bed->members[i]);
        }
    }
}

/* ---- checks ---------------------------------------------------------------------------------- */

struct server *testbed_server(struct testbed *bed, unsigned at)
{
    const struct testbed_member *member = &bed->members[at];
    bool is_open = member->is_running && member->sim.embed != NULL && !member->sim.is_removed;
    return is_open ? embed_server(member->sim.embed) : NULL;
}

static void check_member(struct testbed *bed, unsigned at, enum check_state_depth depth)
{
    struct server *server = testbed_server(bed, at);
    struct sim_host *host = bed->members[at].sim.host;
    if (server == NULL || server->machine->entry.is_in_progress ||
        server->machine->incoming.backend != NULL) {
        return;
    }
    struct machine *machine = server->machine;
    sim_enter(host);
    raft_check(node_raft(server->node));
    member_set_check(machine->members);
    lessor_check(machine->lessor);
    watch_hub_check(machine->watch);
    v2store_check(machine->v2);
    if (depth == CHECK_STATE_DATABASE) {
        backend_check(machine->backend);
        mvcc_check(machine->mvcc);
    }
    check_state_look(bed->state, sim_host_name(host), machine, depth);
    sim_leave(host);
    if (bed->verdict.is_bad) {
        testbed_fail("%s", bed->verdict.text);
    }
}

void testbed_check(struct testbed *bed, enum check_state_depth depth)
{
    for (unsigned i = 0; i < TESTBED_MEMBERS; i++) {
        check_member(bed, i, depth);
    }
}

/* ---- members --------------------------------------------------------------------------------- */

void testbed_flag(struct testbed *bed, const char *flag)
{
    size_t at = 0;
    while (at < bed->flag_count && strncmp(bed->flags[at], flag, strcspn(flag, "=") + 1) != 0) {
        at++;
    }
    if (at < TESTBED_FLAGS_MAX) {
        bed->flags[at] = flag;
        bed->flag_count += at == bed->flag_count;
    }
}

static void trace_log(void *ctx, const struct sim_member *member, struct slice line)
{
    testbed_trace(ctx, "%s %.*s", sim_host_name(member->host), (int)line.len - 1,
                  (const char *)line.data);
}

static void create_member(struct testbed *bed, unsigned at)
{
    struct sim_member *sim = &bed->members[at].sim;
    sim_member_init(sim, bed->sim, at + 1, 0);
    sim->log = trace_log;
    sim->log_ctx = bed;
    if (at == 1) {
        sim_member_join(sim, "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380");
    } else if (at == 2) {
        sim_member_join_itself(sim, "http://10.0.0.1:2379");
    }
    sim_member_flag(sim, "--log-level=%s", bed->is_tracing ? "info" : "error");
    sim_member_flag(sim, "--max-wals=0"); /* the replay needs all of them */
    bed->members[at].fixed_flags = sim->flag_count;
    enum err err = disk_write_file(sim_host_disk(sim->host), "/jwt-key", SLICE("secret"), NULL);
    ASSERT(err == ERR_OK);
    err = disk_sync_dir(sim_host_disk(sim->host), "/", NULL);
    ASSERT(err == ERR_OK);
}

struct sim_host *testbed_host(struct testbed *bed, unsigned at)
{
    if (bed->members[at].sim.host == NULL) {
        create_member(bed, at);
    }
    return bed->members[at].sim.host;
}

static bool is_ready(const struct server *server)
{
    return server != NULL && server_leader(server) != 0 && server_is_current(server) &&
           member_set_find(server_members(server), server_member_id(server)) != NULL;
}

void testbed_boot(struct testbed *bed, unsigned at)
{
    struct testbed_member *member = &bed->members[at];
    struct sim_member *sim = &member->sim;
    if (member->is_running || member->is_removed) {
        return;
    }
    struct sim_host *host = testbed_host(bed, at);
    sim->flag_count = member->fixed_flags;
    for (size_t i = 0; i < bed->flag_count; i++) {
        for (struct slice rest = slice_str(bed->flags[i]); rest.len > 0;) {
            struct slice flag;
            rest = slice_split(rest, '+', &flag);
            sim_member_flag(sim, "--%.*s", (int)flag.len, (const char *)flag.data);
        }
    }
    member->is_running = sim_member_boot(sim);
    ASSERT(member->is_running || sim->why.text[0] != 0 || sim_host_fatal(host)[0] != 0);
    if (!member->is_running && !bed->may_refuse && (at == 0 || member->has_started)) {
        testbed_fail("m%u does not start: %s%s", at + 1, sim->why.text, sim_host_fatal(host));
    }
}

void testbed_start(struct testbed *bed, unsigned at)
{
    const struct testbed_member *member = &bed->members[at];
    testbed_boot(bed, at);
    for (uint64_t ns = NS_PER_MS;
         ns < START_NS && member->is_running && !is_ready(testbed_server(bed, at)); ns *= 2) {
        testbed_run(bed, ns, NULL);
    }
}

void testbed_kill(struct testbed *bed, unsigned at, enum sim_death death)
{
    struct testbed_member *member = &bed->members[at];
    if (member->is_running) {
        check_member(bed, at, CHECK_STATE_DATABASE);
        sim_kill(member->sim.host, death);
        member->is_running = false;
    }
}

static void on_stopped(void *ctx)
{
    *(bool *)ctx = true;
}

void testbed_stop(struct testbed *bed, unsigned at)
{
    struct testbed_member *member = &bed->members[at];
    bool is_stopped = false;
    if (testbed_server(bed, at) == NULL) {
        testbed_kill(bed, at, SIM_DEATH_KILL);
        return;
    }
    check_member(bed, at, CHECK_STATE_DATABASE);
    sim_kill_at(member->sim.host, 0, SIM_DEATH_KILL);
    sim_enter(member->sim.host);
    embed_stop(member->sim.embed, on_stopped, &is_stopped);
    sim_leave(member->sim.host);
    testbed_run(bed, 600 * NS_PER_SEC, &is_stopped);
    if (!is_stopped) {
        testbed_fail("m%u does not stop", at + 1);
    }
    member->is_removed |= member_set_is_removed(server_members(testbed_server(bed, at)),
                                                server_member_id(testbed_server(bed, at)));
    size_t leaked = sim_member_exit(&member->sim);
    if (leaked > 0) {
        testbed_fail("m%u has leaked %zu blocks", at + 1, leaked);
    }
    member->is_running = false;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static bool run_client(struct sim_host *, void *)
{
    return true;
}

struct testbed *testbed_new(void)
{
    struct testbed *bed = NEW(struct testbed);
    bed->is_tracing = getenv("FUZZ_TRACE") != NULL;
    bed->sim = sim_new(1);
    bed->state = check_state_new(&bed->verdict);
    bed->client = sim_host_new(bed->sim, "client");
    sim_boot(bed->client, run_client, NULL);
    timer_init(&bed->alarm, on_alarm);
    return bed;
}

/* Returns false if the WAL on `disk` does not have all entries. */
static bool replay(struct testbed *bed, struct disk *disk, struct machine *original)
{
    struct wal_contents wal = {0};
    struct replayer replayer;
    struct errbuf why;
    if (wal_read(disk, "/data/member/wal", (struct wal_position){0}, &wal, &why) != ERR_OK ||
        wal.entry_count < original->applied) {
        wal_contents_fini(&wal);
        return false;
    }
    struct disk *empty = sim_disk_new();
    replayer_open(&replayer, empty, original->member_id, original->cluster_id);
    for (size_t i = 0; i < original->applied; i++) {
        replayer_apply(&replayer, &wal.entries[i],
                       1); /* in the smallest steps, unlike the original */
    }
    check_state_look(bed->state, "the replay", replayer.machine, CHECK_STATE_DATABASE);
    if (v2store_index(replayer.machine->v2) != v2store_index(original->v2)) {
        verdict_fail(&bed->verdict, "the v2 store has another index in the replay");
    }
    replayer_close(&replayer);
    sim_disk_free(&empty);
    wal_contents_fini(&wal);
    return true;
}

static void replay_first_member(struct testbed *bed)
{
    struct server *server = testbed_server(bed, 0);
    if (server == NULL || server->machine->entry.is_in_progress ||
        server->machine->applied < backend_consistent_index(server->machine->backend)) {
        return;
    }
    bool is_replayed = replay(bed, sim_host_disk(bed->members[0].sim.host), server->machine);
    /* Only a snapshot from another member leaves a gap in the WAL. */
    ASSERT(is_replayed || bed->members[1].has_started || bed->members[2].has_started);
    if (bed->verdict.is_bad) {
        testbed_fail("%s", bed->verdict.text);
    }
}

void testbed_free(struct testbed **bed_ptr)
{
    struct testbed *bed = *bed_ptr;
    testbed_check(bed, CHECK_STATE_DATABASE);
    replay_first_member(bed);
    /* Without its connections, the members need not wait for calls in progress. */
    sim_kill(bed->client, SIM_DEATH_KILL);
    sim_boot(bed->client, run_client, NULL);
    timer_init(&bed->alarm, on_alarm);
    for (unsigned i = TESTBED_MEMBERS; i-- > 0;) {
        testbed_stop(bed, i);
    }
    sim_free(&bed->sim);
    check_state_free(&bed->state);
    mem_free(bed);
    *bed_ptr = NULL;
}
