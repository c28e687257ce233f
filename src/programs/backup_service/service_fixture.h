/* The backup service and a real single-member cluster, each on a simulated host with its own disk.
 *
 * Time passes only inside these functions, and the seed determines a run. A wait that takes more than five simulated
 * minutes fails the test and prints the service's log. */
#ifndef BACKUP_SERVICE_SERVICE_FIXTURE_H
#define BACKUP_SERVICE_SERVICE_FIXTURE_H

#include "client/client_rpc.h"
#include "programs/backup_service/control.h"
#include "sim/env/sim.h"
#include "sim/env/sim_net.h"

#include "rpc.pb-c.h"

#define RIG_PATH "/backup"

/* Each host's value is also its place in the simulated network. */
enum rig_place { RIG_SERVICE, RIG_CLUSTER, RIG_RESTORED, RIG_PLACES };

struct rig_host {
    struct env *env; /* NULL: there is no such host */
    struct loop *loop;
    /* The configuration, the member and its client are NULL unless a member runs. */
    struct config *config;
    struct embed *member;
    struct client *user;
};

struct rig {
    uint64_t seed;
    struct sim_rng rng;
    struct sim_net *net;
    struct rig_host hosts[RIG_PLACES];
    struct arena arena;
    int64_t revision; /* of the cluster, after the last write */
    struct buf keys;  /* uint32_t CRCs of the cluster's keys and values, by revision */

    /* A test may change these before rig_start(). */
    struct backup_service_options options;
    size_t reply_max;
    uint64_t volume_bytes; /* see rig_set_volume() */

    struct backup_service *service; /* NULL: it is not running */
    unsigned states;                /* a bit for each state that it was in since rig_start() */
    unsigned errors;                /* calls of on_error() since then */
    struct log_core *log_core;
    struct log log;
    struct buf log_text;
    bool is_in_job; /* One of the service's jobs is running. */

    /* The command of --exec. */
    struct terminal terminal;
    struct terminal_process process;
    struct timer process_end;
    int exit_status;
    uint64_t upload_ns;
    struct buf uploaded; /* the command of each successful run, one per line */
};

/* Starts an empty cluster. */
void rig_init(struct rig *rig, uint64_t seed);
void rig_fini(struct rig *rig);
/* Fails the test, and prints the seed and the service's log. */
void rig_fail(struct rig *rig, const char *why);

/* ---- time ------------------------------------------------------------------------------------ */

/* Runs the next event-loop iteration of the hosts that are due first. */
void rig_turn(struct rig *rig, mono_ns deadline);
mono_ns rig_deadline(const struct rig *rig);
void rig_run(struct rig *rig, uint64_t ns);
/* Advances all clocks without running anything. */
void rig_skip(struct rig *rig, uint64_t ns);

#define RIG_AWAIT(rig, condition)                                                                  \
    for (mono_ns deadline_ = rig_deadline(rig); !(condition);) {                                   \
        rig_turn(rig, deadline_);                                                                  \
    }

/* ---- the cluster ----------------------------------------------------------------------------- */

/* Asserts that the call succeeds. The response lives as long as the rig. */
void *rig_call(struct rig *rig, enum rig_place place, enum method_id method, const void *request);
void rig_put(struct rig *rig, const char *key, struct slice value, int64_t lease);
/* Makes this many revisions of random puts, deletions and transactions. */
void rig_write(struct rig *rig, unsigned count);
void rig_compact(struct rig *rig);
void rig_add_user(struct rig *rig, const char *name);
void rig_restart_cluster(struct rig *rig);
/* Replaces the cluster with an empty one. Another token gives it another cluster ID. */
void rig_rebuild_cluster(struct rig *rig, const char *token);
/* Replaces the cluster with a restore of the backup, which has the same cluster ID. Without a bump, the backup
 * must not record a compaction. */
void rig_restore_cluster(struct rig *rig, int64_t revision, uint64_t bump);
/* Refuses and resets the service's connections, or accepts them again. */
void rig_cut(struct rig *rig, bool is_cut);

/* ---- the service ----------------------------------------------------------------------------- */

struct disk *rig_disk(const struct rig *rig);
/* Takes `disk` as that of the service's host, and frees the old one. */
void rig_replace_disk(struct rig *rig, struct disk *disk);
/* Limits that disk, and lets the service see its free space. */
void rig_set_volume(struct rig *rig, uint64_t bytes);
void rig_start(struct rig *rig);
void rig_stop(struct rig *rig);
/* Waits until the service is recording, and status.json on the disk covers the cluster's revision. */
void rig_catch_up(struct rig *rig);

/* ---- the backup ------------------------------------------------------------------------------ */

struct rig_listing {
    size_t timelines;
    /* The rest is of the newest timeline. */
    uint64_t timeline;
    size_t snapshots;
    size_t spans;  /* periods without a gap */
    int64_t first; /* the revisions of the last period; 0: there is none */
    int64_t last;
};

struct rig_listing rig_list(struct disk *disk);
/* Returns the revision that status.json reports as covered, or 0. */
int64_t rig_covered(struct disk *disk);
/* Restores a revision of the newest timeline, and starts a member on it at RIG_RESTORED. It asserts that all keys,
 * with their values, versions, revisions and leases, are those that the cluster had. The member runs until the next
 * call. */
void rig_check_restore(struct rig *rig, struct disk *disk, int64_t revision);

#endif
