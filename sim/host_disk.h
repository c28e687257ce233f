/* The disk as the program on a host sees it: passes everything to the host's simulated disk.
 *
 * What the disk itself remembers belongs to no program's memory; files that a program has left open
 * are closed when it is gone; and the program can be ended in the middle of an operation.
 *
 * It aborts if the event loop of a serving member uses its data directory, except to read the database. */
#ifndef SIM_HOST_DISK_H
#define SIM_HOST_DISK_H

#include "sim/env/sim.h"

enum host_device { HOST_DEVICE_DATA, HOST_DEVICE_WAL, HOST_DEVICE_COUNT };

/* What the program has done with the files of one device. */
struct host_disk_usage {
    uint64_t written_bytes;
    uint64_t read_bytes;
    uint64_t syncs;
};

struct host_disk {
    struct disk disk;
    struct disk *real;
    struct list files;
    uint64_t die_in;        /* changing operations until `die` is called; 0: never */
    bool dies_before;       /* that one has no effect */
    void (*die)(void *ctx); /* does not return */
    void *ctx;
    struct mem_scope *scope;                         /* the program's, during an operation */
    struct host_disk_usage usage[HOST_DEVICE_COUNT]; /* the owner resets it */
    bool is_cold;                                    /* the owner sets it */
    struct sim_rng cache_rng;
    bool (*is_serving)(void *ctx); /* The program sets it; NULL: it is no member. */
    void *serving_ctx;
    /* The owner sets it for an iteration of the loop at whose start the member serves. */
    const struct env *serving_env;
};

void host_disk_init(struct host_disk *disk, struct disk *real, void (*die)(void *ctx), void *ctx);
/* Closes what the program has left open. */
void host_disk_close_all(struct host_disk *disk);

#endif
