/* For tests: `etcdutl snapshot restore` on a simulated host, with a member's database as the snapshot. */
#ifndef SIM_RESTORE_FIXTURE_H
#define SIM_RESTORE_FIXTURE_H

#include "sim.h"

/* Returns what is durable on the host's disk; the caller frees it. The database must be under 512 KiB. */
struct disk *restore_take_image(struct sim_host *host);
/* Replaces the disk of a stopped host. `wal_dir` may be NULL. */
void restore_from_image(struct sim_host *host, const struct disk *image, const char *cluster,
                        const char *token, const char *wal_dir);

#endif
