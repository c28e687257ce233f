/* A program's life is the memory scope that is entered while its loop turns: ending it is leaving
 * the turn by longjmp(), closing its files, resetting its connections and releasing the scope. */
#include "sim.h"

#include "base/mem.h"
#include "base/mem_scope.h"
#include "host_disk.h"

#include <setjmp.h>
#include <stdio.h>

/* What a turn takes: time goes on, also for a loop that always has something to do. */
#define TURN_NS (2 * NS_PER_US)

struct sim_host {
    struct sim *sim;
    struct list link;
    char name[32];
    struct disk *disk; /* survives the program */
    struct host_disk view;
    struct mem_scope *scope; /* NULL: no program runs */
    struct env *env;
    struct loop *loop;
    unsigned number;
    unsigned disk_changes;
    uint64_t delay_ns;
    struct sim_hardware hardware;
    mono_ns busy_until[HOST_DEVICE_COUNT];
    int32_t drift_ppm;
    mono_ns paused_until;
    enum sim_death death; /* of sim_kill_at() */
    jmp_buf *exit;        /* NULL: not in a turn */
    char fatal[256];
    struct sim_rng boot_rng;   /* seeds each program */
    struct sim_rng crash_rng;  /* decides what a power failure leaves on the disk */
    struct sim_rng signal_rng; /* decides where a kill or a pause interrupts the program */
};

struct sim {
    mono_ns now;
    uint64_t seed;
    uint64_t event_count;
    struct sim_rng rng;
    struct sim_net *net;
    struct list hosts; /* the one that has turned last stands at the end */
    unsigned host_count;
    void (*observer)(struct sim_host *host, void *ctx);
    void *observer_ctx;
};

/* fatal() has no context: whose program is at work. One world at a time, one thread. */
static struct sim_host *at_work;

static void on_fatal(const char *sentence)
{
    if (at_work != NULL && at_work->exit != NULL) {
        snprintf(at_work->fatal, sizeof(at_work->fatal), "%s", sentence);
        longjmp(*at_work->exit, 1);
    }
    fprintf(stderr, "%s\n", sentence);
}

static void die(void *ctx)
{
    struct sim_host *host = ctx;
    ASSERT(host->exit != NULL); /* only a program that turns uses its disk */
    longjmp(*host->exit, 1);
}

/* ---- the world ------------------------------------------------------------------------------- */

struct sim *sim_new(uint64_t seed)
{
    struct sim *sim = NEW(struct sim);
    struct env *env = sim_env_new(0, NULL);
    sim->now = env_now_mono(env); /* where all clocks begin */
    sim_env_free(&env);
    sim->seed = seed;
    sim_begin_event(sim);
    sim->net = sim_net_new();
    sim_net_seed(sim->net, seed);
    list_init(&sim->hosts);
    fatal_hook_set(on_fatal);
    return sim;
}

void sim_free(struct sim **sim_ptr)
{
    struct sim *sim = *sim_ptr;
    while (!list_empty(&sim->hosts)) {
        struct sim_host *host = CONTAINER_OF(sim->hosts.next, struct sim_host, link);
        if (sim_is_up(host)) {
            sim_kill(host, SIM_DEATH_KILL);
        }
        sim_disk_free(&host->disk);
        list_del(&host->link);
        mem_free(host);
    }
    sim_net_free(&sim->net);
    mem_free(sim);
    *sim_ptr = NULL;
    fatal_hook_set(NULL);
}

struct sim_rng sim_derive_rng(const struct sim *sim, const char *purpose, uint64_t number)
{
    struct sim_rng rng;
    sim_rng_init(&rng, sim->seed);
    for (const char *letter = purpose; *letter != '\0'; letter++) {
        sim_rng_init(&rng, sim_rng_u64(&rng) ^ (uint8_t)*letter);
    }
    sim_rng_init(&rng, sim_rng_u64(&rng) ^ number);
    return rng;
}

struct sim_rng *sim_rng(struct sim *sim)
{
    return &sim->rng;
}

void sim_begin_event(struct sim *sim)
{
    sim->rng = sim_derive_rng(sim, "event", sim->event_count++);
}

mono_ns sim_now(const struct sim *sim)
{
    return sim->now;
}

/* ---- hardware -------------------------------------------------------------------------------- */

static uint64_t service_ns(const struct sim_device *device, const struct host_disk_usage *usage)
{
    return usage->written_bytes * NS_PER_SEC / device->bytes_per_second +
           usage->syncs * device->sync_ns +
           usage->read_bytes / SIM_READAHEAD_BYTES * device->read_ns;
}

/* A job has its effects when it starts; the program learns of them when the devices have served it. */
static mono_ns run_job(void *ctx, struct job *job)
{
    struct sim_host *host = ctx;
    const struct sim_hardware *hardware = &host->hardware;
    mono_ns finished = host->sim->now + hardware->job_ns;
    memset(host->view.usage, 0, sizeof(host->view.usage));
    job->run(job);
    for (unsigned i = 0; i < HOST_DEVICE_COUNT; i++) {
        bool is_own = i == HOST_DEVICE_WAL && hardware->wal.bytes_per_second > 0;
        mono_ns *busy_until = &host->busy_until[is_own ? HOST_DEVICE_WAL : HOST_DEVICE_DATA];
        uint64_t ns = service_ns(is_own ? &hardware->wal : &hardware->data, &host->view.usage[i]);
        if (ns > 0) {
            finished = (*busy_until > finished ? *busy_until : finished) + ns;
            *busy_until = finished;
        }
    }
    return finished;
}

static void use_hardware(struct sim_host *host)
{
    if (host->hardware.pool_threads > 0) {
        sim_env_time_jobs(host->env, run_job, host, host->hardware.pool_threads);
    }
}

void sim_host_hardware(struct sim_host *host, const struct sim_hardware *hardware)
{
    ASSERT(hardware->pool_threads > 0 || host->hardware.pool_threads == 0);
    host->hardware = *hardware;
    host->view.is_cold = hardware->is_cold;
    if (sim_is_up(host)) {
        use_hardware(host);
    }
}

/* ---- a program ------------------------------------------------------------------------------- */

static void insert_disk(struct sim_host *host)
{
    host->disk = sim_disk_new();
    sim_disk_set_block(host->disk, 4096);
    host_disk_init(&host->view, host->disk, die, host);
    host->view.is_cold = host->hardware.is_cold;
}

void sim_host_wipe(struct sim_host *host)
{
    ASSERT(!sim_is_up(host));
    host->disk_changes++;
    sim_disk_free(&host->disk);
    insert_disk(host);
}

void sim_host_restore(struct sim_host *host, const struct disk *image)
{
    ASSERT(!sim_is_up(host));
    host->disk_changes++;
    sim_disk_free(&host->disk);
    host->disk = sim_disk_clone(image);
    host_disk_init(&host->view, host->disk, die, host);
}

struct sim_host *sim_host_new(struct sim *sim, const char *name)
{
    struct sim_host *host = NEW(struct sim_host);
    host->sim = sim;
    snprintf(host->name, sizeof(host->name), "%s", name);
    insert_disk(host);
    host->number = sim->host_count++;
    host->boot_rng = sim_derive_rng(sim, "boot", host->number);
    host->crash_rng = sim_derive_rng(sim, "crash", host->number);
    host->signal_rng = sim_derive_rng(sim, "signal", host->number);
    list_add_tail(&sim->hosts, &host->link);
    return host;
}

void sim_enter(struct sim_host *host)
{
    ASSERT(at_work == NULL);
    ASSERT(sim_is_up(host));
    at_work = host;
    mem_scope_enter(host->scope);
}

void sim_leave(struct sim_host *host)
{
    ASSERT(at_work == host);
    at_work = NULL;
    mem_scope_enter(NULL);
}

/* Runs a part of the program. False: it has ended in it. */
static bool run(struct sim_host *host, sim_main_fn *part, void *ctx)
{
    jmp_buf exit;
    volatile bool goes_on = false; /* longjmp() keeps it */
    sim_enter(host);
    host->exit = &exit;
    if (setjmp(exit) == 0) {
        goes_on = part(host, ctx);
    }
    host->exit = NULL;
    host->view.serving_env = NULL;
    sim_leave(host);
    return goes_on;
}

static void set_clock(struct sim_host *host)
{
    sim_env_advance(host->env, host->sim->now - sim_env_now(host->env));
}

void sim_boot(struct sim_host *host, sim_main_fn *main, void *ctx)
{
    ASSERT(!sim_is_up(host));
    host->fatal[0] = '\0';
    host->view.is_serving = NULL;
    host->scope = mem_scope_new();
    sim_enter(host);
    host->env = sim_env_new(sim_rng_u64(&host->boot_rng), &host->view.disk);
    sim_net_join(host->sim->net, host->env);
    sim_net_place(host->env, host->number);
    sim_env_delay_jobs(host->env, host->delay_ns);
    use_hardware(host);
    set_clock(host);
    sim_env_drift(host->env, host->drift_ppm);
    host->loop = loop_new(host->env);
    sim_leave(host);
    sim_call(host, main, ctx);
}

bool sim_call(struct sim_host *host, sim_main_fn *part, void *ctx)
{
    bool goes_on = run(host, part, ctx);
    if (!goes_on) {
        sim_kill(host, host->death);
    }
    return goes_on;
}

bool sim_is_up(const struct sim_host *host)
{
    return host->scope != NULL;
}

void sim_kill(struct sim_host *host, enum sim_death death)
{
    ASSERT(sim_is_up(host));
    ASSERT(at_work == NULL);
    if (death == SIM_DEATH_POWER) {
        enum sim_crash policy = (enum sim_crash)sim_rng_below(&host->crash_rng, SIM_CRASH_COUNT);
        sim_disk_crash(host->disk, policy, sim_rng_u64(&host->crash_rng));
    } else {
        sim_disk_kill(host->disk);
    }
    host_disk_close_all(&host->view);
    host->view.die_in = 0;
    host->paused_until = 0;
    if (death == SIM_DEATH_POWER) {
        sim_net_vanish(host->env);
    } else {
        sim_net_leave(host->env);
    }
    mem_scope_free(&host->scope);
    host->env = NULL;
    host->loop = NULL;
}

size_t sim_exit(struct sim_host *host)
{
    sim_enter(host);
    loop_free(&host->loop);
    sim_net_leave(host->env);
    sim_env_free(&host->env);
    sim_leave(host);
    ASSERT(list_empty(&host->view.files));
    size_t left = mem_scope_count(host->scope);
    mem_scope_free(&host->scope);
    return left;
}

void sim_kill_at(struct sim_host *host, uint64_t count, enum sim_death death)
{
    host->view.die_in = count;
    host->view.dies_before = sim_rng_chance(&host->signal_rng, 50);
    host->death = death;
}

void sim_host_delay(struct sim_host *host, uint64_t ns)
{
    host->delay_ns = ns;
    if (sim_is_up(host)) {
        sim_env_delay_jobs(host->env, ns);
        sim_env_hasten_jobs(host->env, ns); /* a disk that hung goes on with what waits */
    }
}

void sim_host_pause(struct sim_host *host, mono_ns until)
{
    if (until > host->sim->now && sim_is_up(host) && sim_rng_chance(&host->signal_rng, 50)) {
        sim_env_interrupt(host->env);
    }
    host->paused_until = until;
}

void sim_host_drift(struct sim_host *host, int32_t ppm)
{
    host->drift_ppm = ppm;
    if (sim_is_up(host)) {
        sim_env_drift(host->env, ppm);
    }
}

/* ---- time ------------------------------------------------------------------------------------ */

static mono_ns due_of(const struct sim_host *host)
{
    if (!sim_is_up(host)) {
        return UINT64_MAX;
    }
    mono_ns loop = sim_env_when(host->env, loop_due(host->loop));
    mono_ns env = sim_env_due(host->env);
    mono_ns due = loop < env ? loop : env;
    return due < host->paused_until ? host->paused_until : due;
}

static bool turn(struct sim_host *host, void *)
{
    if (host->view.is_serving != NULL && host->view.is_serving(host->view.serving_ctx)) {
        host->view.serving_env = host->env;
    }
    loop_turn(host->loop, false);
    return true;
}

/* Turns the host that is due first; of several, the one whose last turn is longest ago. */
struct sim_host *sim_step(struct sim *sim)
{
    struct sim_host *next = NULL;
    mono_ns due = UINT64_MAX;
    sim->now += TURN_NS;
    LIST_FOR_EACH (&sim->hosts, node) {
        struct sim_host *host = CONTAINER_OF(node, struct sim_host, link);
        mono_ns own = due_of(host);
        own = own < sim->now ? sim->now : own;
        if (own < due) {
            due = own;
            next = host;
        }
    }
    ASSERT(next != NULL); /* nothing will ever happen */
    sim->now = due;
    list_del(&next->link);
    list_add_tail(&sim->hosts, &next->link);
    set_clock(next);
    if (sim_call(next, turn, NULL) && sim->observer != NULL) {
        sim->observer(next, sim->observer_ctx);
    }
    return next;
}

void sim_run_for(struct sim *sim, uint64_t ns)
{
    for (mono_ns until = sim->now + ns; sim->now < until;) {
        sim_step(sim);
    }
}

/* ---- observers ------------------------------------------------------------------------------- */

void sim_observe(struct sim *sim, void (*observer)(struct sim_host *host, void *ctx), void *ctx)
{
    sim->observer = observer;
    sim->observer_ctx = ctx;
}

unsigned sim_host_disk_changes(const struct sim_host *host)
{
    return host->disk_changes;
}

struct env *sim_host_env(struct sim_host *host)
{
    return host->env;
}

struct loop *sim_host_loop(struct sim_host *host)
{
    return host->loop;
}

size_t sim_host_heap_bytes(const struct sim_host *host)
{
    return mem_scope_bytes(host->scope);
}

struct disk *sim_host_disk(struct sim_host *host)
{
    return host->disk;
}

unsigned sim_host_number(const struct sim_host *host)
{
    return host->number;
}

struct sim_net *sim_network(struct sim *sim)
{
    return sim->net;
}

const char *sim_host_name(const struct sim_host *host)
{
    return host->name;
}

const char *sim_host_fatal(const struct sim_host *host)
{
    return host->fatal;
}
