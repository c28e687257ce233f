/* A wal_world on a simulated disk, and logs that are written record by record, valid or not. */
#ifndef STORAGE_WAL_SIM_FIXTURE_H
#define STORAGE_WAL_SIM_FIXTURE_H

#include "sim/env/sim.h"
#include "storage/wal/wal_fixture.h"
#include "storage/wal/wal_priv.h"

#define WAL_SIM_FIRST "/wal/0000000000000000-0000000000000000.wal"

/* Writes the log "/wal", unless `script` is NULL. It begins like a new one, and each word adds to it:
 *
 *     e5.2   entry 5 of term 2
 *     h5.2   a hard state with commit index 5 and term 2
 *     H5.2   the same after a bit flip, which gives its record the type of an entry
 *     c5.2   an empty ConfChangeV2 as entry 5 of term 2
 *     s5.2   the snapshot at index 5 and term 2, whose only voter is member 5
 *     x3.0   an undecodable record of type 3
 *     f1.6   a new segment, with sequence number 1 and first index 6
 *     t5.2   entry 5 of term 2, without its end */
struct wal_world wal_sim_new(const char *script);
void wal_sim_fini(struct wal_world *w);

/* Opens the log with segments of WAL_SMALL, and discards its contents. */
void wal_sim_open(struct wal_world *w, struct wal_position start);
/* Runs jobs until none is left. */
void wal_sim_drain(struct wal_world *w);
uint64_t wal_sim_size(struct wal_world *w, const char *path);
/* Reads what a power failure would leave of the log now. */
struct wal_contents wal_sim_read_durable(struct wal_world *w, struct wal_position start);

#endif
