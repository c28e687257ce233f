/* Hosts in a simulated world: one thread, one clock, one network, one seed.
 *
 *     struct sim *sim = sim_new(7);
 *     struct sim_host *host = sim_host_new(sim, "m1");
 *     sim_boot(host, run_member, &ctx);     // calls run_member(host, ctx) as its main()
 *     while (...) { sim_step(sim); }           // the next event, wherever it is due
 *     sim_kill(host, SIM_DEATH_POWER);      // at once: only the disk is left of it
 *     sim_boot(host, run_member, &ctx);
 *
 * A host has a disk that outlives its programs. What a program allocates, opens and connects
 * ends with it, wherever it stands: sim_kill_at() ends it in the middle of an operation of its
 * disk, and fatal() ends the program, not the process.
 *
 * A job on an executor starts after the host's delay (sim_host_delay). It then takes no time, unless
 * the host has hardware (sim_host_hardware).
 *
 * Threads: one, and one world at a time. The same seed and calls give the same outcome. */
#ifndef SIM_SIM_H
#define SIM_SIM_H

#include "env/loop.h"
#include "sim/env/sim.h"
#include "sim/env/sim_net.h"

struct sim;
struct sim_host;

enum sim_death {
    SIM_DEATH_KILL,  /* kill -9: the system is well and still has what the program wrote */
    SIM_DEATH_POWER, /* what was not synced is lost, kept or torn, as drawn */
};

/* A block device serves the I/O of one job at a time, in the order of arrival. */
struct sim_device {
    uint64_t bytes_per_second; /* of writes */
    uint64_t sync_ns;
    uint64_t read_ns; /* for each SIM_READAHEAD_BYTES that a job reads; the rest is cached */
};
#define SIM_READAHEAD_BYTES ((uint64_t)128 * 1024)

/* Only jobs are charged: I/O on the event loop takes no time. */
struct sim_hardware {
    struct sim_device data;
    struct sim_device wal; /* all 0: the WAL shares the device of the data */
    uint64_t job_ns;       /* CPU time of every job */
    unsigned pool_threads; /* up to SIM_THREADS_MAX; 0: jobs take no time and never queue */
    bool is_cold;          /* Parts of the database are reported as missing from the page cache. */
};

struct sim *sim_new(uint64_t seed);
void sim_free(struct sim **sim); /* hosts that run are killed */

/* Returns a generator that depends only on the seed, `purpose` and `number`. Every client needs its own: with a
 * shared one, a response that arrives earlier would change all later choices. Hosts and links have theirs. */
struct sim_rng sim_derive_rng(const struct sim *sim, const char *purpose, uint64_t number);
/* Returns the generator for the faults and other events that a test injects. */
struct sim_rng *sim_rng(struct sim *sim);
/* Reseeds sim_rng() from the seed and the number of the event. How much an event draws depends on the state
 * that it meets, which must not change the later events. */
void sim_begin_event(struct sim *sim);

mono_ns sim_now(const struct sim *sim);
/* Turns the loop of the host that has to do something next, and moves the clock there. Returns that
 * host; it may have died of it. */
struct sim_host *sim_step(struct sim *sim);
void sim_run_for(struct sim *sim, uint64_t ns);
/* sim_step() calls `observer` after each turn that the host has survived. */
void sim_observe(struct sim *sim, void (*observer)(struct sim_host *host, void *ctx), void *ctx);

struct sim_host *sim_host_new(struct sim *sim, const char *name);
/* The host's program: sets up what its loop then drives. False: it has ended by itself. */
typedef bool sim_main_fn(struct sim_host *host, void *ctx);
void sim_boot(struct sim_host *host, sim_main_fn *main, void *ctx);
bool sim_is_up(const struct sim_host *host);
void sim_kill(struct sim_host *host, enum sim_death death);
/* Kills it within the changing operation number `count` of its disk from now on (1: the next). */
void sim_kill_at(struct sim_host *host, uint64_t count, enum sim_death death);
/* The program has ended by itself, as main() returns: every file is closed and nothing is left on
 * its loop. Returns how many blocks of memory it has not freed. */
size_t sim_exit(struct sim_host *host);
void sim_host_delay(struct sim_host *host, uint64_t ns);
/* Also for programs to come. Once a host has hardware, it can only get other hardware. */
void sim_host_hardware(struct sim_host *host, const struct sim_hardware *hardware);
/* Gives the host an empty disk; while no program runs. */
void sim_host_wipe(struct sim_host *host);
/* Gives the host a copy of `image` (sim_disk_clone) as its disk; while no program runs. */
void sim_host_restore(struct sim_host *host, const struct disk *image);
/* Returns the number of calls of these two. */
unsigned sim_host_disk_changes(const struct sim_host *host);
/* Its program stands still until then, as under SIGSTOP; connections stay. Half of the time that
 * breaks off a wait, which then ends without what has happened meanwhile (sim_env_interrupt). */
void sim_host_pause(struct sim_host *host, mono_ns until);
/* Its monotonic clock runs by so many millionths too fast, also in programs to come. */
void sim_host_drift(struct sim_host *host, int32_t ppm);
struct disk *sim_host_disk(struct sim_host *host); /* to break it; not while its program turns */

/* Links of the network lead from each host to each, by number: 0, 1, ... as they were made. */
unsigned sim_host_number(const struct sim_host *host);
struct sim_net *sim_network(struct sim *sim);

/* While it is up. */
struct env *sim_host_env(struct sim_host *host);
struct loop *sim_host_loop(struct sim_host *host);
size_t sim_host_heap_bytes(const struct sim_host *host); /* slow */
const char *sim_host_name(const struct sim_host *host);
/* The last words of a program that ended in fatal(); "" when none has. */
const char *sim_host_fatal(const struct sim_host *host);

/* Calls it as a part of the host's program. False: the program has ended in it. */
bool sim_call(struct sim_host *host, sim_main_fn *part, void *ctx);

/* From outside of a turn, what calls into the host's program must be between these two. */
void sim_enter(struct sim_host *host);
void sim_leave(struct sim_host *host);

#endif
