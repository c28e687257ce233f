/* `etcdctl backup run`: keeps a backup directory (docs/formats/backup.md) up to date.
 *
 *   backup_run.c       the command: flags, start and shutdown
 *   backup_resume.c    reads the directory at start
 *   backup_follow.c    polls the cluster's revision, and decides where recording continues
 *   backup_prove.c     proves after a reconnect that the cluster continues the recorded history
 *   backup_record.c    one watch over all keys, and the change files that are made of it
 *   backup_lease.c     the leases of these changes
 *   backup_probe.c     polls what a watch does not report: compactions, users and roles, v2 keys
 *   backup_snapshot.c  periodic snapshots
 *   backup_upkeep.c    deletes old files, merges small ones, and notices lost ones
 *   backup_hook.c      --exec
 *   backup_report.c    status.json and metrics
 *
 * Invariant: every file of a timeline comes from one history. Nothing that arrives after a reconnect is stored
 * before the proof has succeeded. A gRPC proxy hides reconnects, so through one, every file is held until a proof
 * that covers it has succeeded.
 *
 * Every step is retried while the cluster is unreachable or the disk is full.
 *
 * Threads: the loop's; files are written, synced, merged and hashed on others. */
#ifndef CTL_COMMAND_BACKUP_BACKUP_PRIV_H
#define CTL_COMMAND_BACKUP_BACKUP_PRIV_H

#include "backup/retention.h"
#include "backup/snapshot.h"
#include "backup/status.h"
#include "programs/common/ctl_priv.h"

/* The status file, the directory and the cluster's users are checked once per this many polls. */
#define BACKUP_SLOW_POLLS 5
/* A cluster without a leader does not respond. */
#define BACKUP_RESPONSE_NS (5 * NS_PER_SEC)

/* What can keep a backup from being up to date. */
enum backup_trouble {
    TROUBLE_CLUSTER,
    TROUBLE_WATCH,
    TROUBLE_PROOF,
    TROUBLE_CHANGES,
    TROUBLE_SNAPSHOT,
    TROUBLE_AUTH,
    TROUBLE_FOLDER,
    TROUBLE_STATUS,
    TROUBLE_HOOK,
    TROUBLE_COUNT,
};

struct backup {
    struct ctl *ctl;
    const char *path;     /* of the directory */
    uint64_t flush_ns;    /* --flush-interval */
    uint64_t poll_ns;     /* between two requests for the cluster's revision */
    uint64_t snapshot_ns; /* --snapshot-interval */
    struct retention retention;
    const char *hook;         /* --exec; "": none */
    uint64_t hook_timeout_ns; /* --exec-timeout */

    /* One thread each; NULL when nothing new may begin. */
    struct executor *writer;   /* writes change files, one after the other */
    struct executor *receiver; /* syncs snapshots */
    struct executor *keeper;   /* deletes, merges and hashes: these must not overlap */

    struct follower *follower;
    struct prover *prover;
    struct recorder *recorder;
    struct leases *leases;
    struct probes *probes;
    struct snapshots *snapshots;
    struct upkeep *upkeep;
    struct hook_runner *hook_runner;
    struct reporter *reporter;

    struct backup_status status;
    char *troubles[TROUBLE_COUNT]; /* an error message, or NULL */
    uint64_t hook_failures;
    uint64_t timelines_started;
    uint64_t files_deleted;   /* by retention and --delete-sent */
    uint64_t connects;        /* counts the watches that the cluster has created */
    int64_t compact_revision; /* a lower bound of the cluster's */
    int64_t filed_compaction; /* The files record a compaction at this revision. */
    uint64_t restore_bytes;  /* This is the size of the newest snapshot and the changes after it. */
    bool is_oversized;       /* A restore from the files would be far larger than the cluster. */
    struct backup_auth auth; /* in the newest snapshot */
    uint64_t snapshot_index; /* its Raft index */
    bool is_auth_stale;      /* the cluster's users or roles differ from those */
    bool is_proxied;         /* An endpoint is a gRPC proxy. */
    /* The recorded changes can only be restored with a snapshot of at least this revision, which does not exist
     * yet. 0: it exists. */
    int64_t needed;

    mono_ns started;
    int64_t clock_offset_ms; /* the wall clock minus the monotonic clock */
    uint64_t clock_steps;    /* how often that offset has jumped */
    mono_ns stepped;         /* when it last did */

    bool is_stopping;
    int code; /* CTL_OK, or that of a printed error, which ends the command */
};

/* Returns the wall clock in ms since 1970, and counts its steps. */
int64_t backup__now(struct backup *backup);
/* Ends the command with an error. */
__attribute__((format(printf, 2, 3))) void backup__refuse(struct backup *backup, const char *format,
                                                          ...);
/* Reports that something fails and is retried; NULL: it works. Logs each change. */
void backup__trouble(struct backup *backup, enum backup_trouble kind, const char *why);

/* ---- following the cluster ------------------------------------------------------------------- */

/* Where recording continues. */
struct backup_resume {
    int64_t from;           /* the last recorded revision; 0: start at the cluster's newest */
    uint64_t checksum;      /* the history checksum at `from`; 0: not known */
    uint64_t wait_ns;       /* until the next snapshot is due */
    uint64_t inode;         /* of the directory */
    const char *why_branch; /* the reason why a new timeline must start; NULL: there is none */
};

/* Reads status.json into backup->status, and checks it against the files. */
FALLIBLE backup_resume_read(struct backup *backup, struct backup_resume *out, struct errbuf *why);

struct follower *follower_new(struct backup *backup, const struct backup_resume *resume);
void follower_free(struct follower **follower); /* safe on NULL */
/* The cluster no longer has the changes after recorder_last(). */
void backup__lost(struct backup *backup);
/* The lost changes were compacted: the timeline continues with a new snapshot. */
void backup__gap(struct backup *backup, int64_t revision);
/* The cluster does not provably continue the timeline: a new one starts. `why` is copied. */
void backup__diverged(struct backup *backup, const char *why);
/* A response came from this cluster instead of the timeline's. Recording stops until all endpoints agree. */
void backup__other_cluster(struct backup *backup, uint64_t cluster_id);
/* The watch is connected to a cluster that continues the timeline. `may_be_restored` is false if it has only had an
 * election, or if the timeline has just begun. */
void backup__proven(struct backup *backup, bool may_be_restored);
/* All changes up to this point have arrived. */
void backup__reached(struct backup *backup, struct changefile_point point);
/* A snapshot or a change file is complete. */
void backup__stored(struct backup *backup, const struct backup_file *file);

struct prover *prover_new(struct backup *backup);
void prover_free(struct prover **prover); /* safe on NULL; no job of it may be running */
/* Ends with recorder_confirm(), backup__lost() or backup__diverged(). Replaces any earlier work. */
void prover_begin(struct prover *prover);
/* Decides why the changes after `revision` are lost. Ends with backup__gap() or backup__diverged(). */
void prover_explain(struct prover *prover, int64_t revision);
void prover_cancel(struct prover *prover);
bool prover_is_busy(const struct prover *prover);

struct probes *probes_new(struct backup *backup);
void probes_free(struct probes **probes); /* safe on NULL */
/* Called after each poll of a proven cluster, with its revision. */
void probes_poll(struct probes *probes, int64_t revision);

/* ---- change files ---------------------------------------------------------------------------- */

struct recorder *recorder_new(struct backup *backup);
void recorder_free(struct recorder **recorder); /* safe on NULL */
/* Records what follows `revision`, whose history checksum may be 0. The recorder must not be running. */
void recorder_start(struct recorder *recorder, int64_t revision, uint64_t checksum,
                    bool needs_proof);
bool recorder_is_running(const struct recorder *recorder);
/* Returns true while the watch is connected to a cluster that continues the timeline. */
bool recorder_is_proven(const struct recorder *recorder);
/* The proof has succeeded, and its last attempt took `cost_ns`. */
void recorder_confirm(struct recorder *recorder, uint64_t cost_ns);
/* Restarts the watch, which causes a proof. A proxy can hide a restore from the watch's stream. */
void recorder_doubt(struct recorder *recorder);
/* Starts a proof if a held file waits for one. The service calls it after each poll through a proxy. */
void recorder_audit(struct recorder *recorder);
/* Starts that proof regardless of the pause between two of them. */
void recorder_audit_now(struct recorder *recorder);
/* Returns true if changes that have arrived wait for a proof. */
bool recorder_is_holding(const struct recorder *recorder);
/* Appends the held change files to `out`, and returns the revision that they follow. */
int64_t recorder_copy_held(const struct recorder *recorder, struct buf *out);
/* Restarts the watch, and returns true, if the Raft term has changed. A restore starts with a new term. */
bool recorder_check_term(struct recorder *recorder, uint64_t term);
/* The cluster returned this revision to a request that was sent `latency_ms` ago. */
void recorder_compare(struct recorder *recorder, int64_t revision, int64_t latency_ms);
/* Ends the watch, and writes what has arrived. Held changes are discarded, which lowers recorder_last(). */
void recorder_stop(struct recorder *recorder);
/* Returns true if everything that has arrived is in a file, or is held. */
bool recorder_is_idle(const struct recorder *recorder);
/* Returns the last revision that has arrived completely. */
int64_t recorder_last(const struct recorder *recorder);
/* Returns the last revision that is in a file. */
int64_t recorder_stored(const struct recorder *recorder);
/* The next file will record this hash. */
void recorder_add_hash(struct recorder *recorder, const struct changefile_hash *hash);

/* ---- leases ---------------------------------------------------------------------------------- */

struct leases *leases_new(struct backup *backup);
void leases_free(struct leases **leases); /* safe on NULL */
/* A recorded key belongs to this lease; 0: to none. */
void leases_see(struct leases *leases, int64_t id);
/* Returns true if no request for a TTL is in flight. */
bool leases_are_answered(const struct leases *leases);
/* Writes the TTLs that have arrived since the last file. */
void leases_write(struct leases *leases, struct changefile_writer *writer);
/* A snapshot begins, which has all leases that are in files. */
void leases_forget(struct leases *leases);

/* ---- snapshots ------------------------------------------------------------------------------- */

struct snapshots *snapshots_new(struct backup *backup);
void snapshots_free(struct snapshots **snapshots); /* safe on NULL */
/* Schedules the next snapshot, unless one is in progress. */
void snapshots_plan(struct snapshots *snapshots, uint64_t wait_ns);
/* The history was interrupted at `revision`: a snapshot in progress is discarded if it is newer. */
void snapshots_limit(struct snapshots *snapshots, int64_t revision);
/* Stores a downloaded snapshot that was waiting for the proof. */
void snapshots_resume(struct snapshots *snapshots);
/* Aborts a download, and unschedules the next one. */
void snapshots_cancel(struct snapshots *snapshots);
bool snapshots_is_busy(const struct snapshots *snapshots);
bool snapshots_is_held(const struct snapshots *snapshots);
bool snapshots_is_storing(const struct snapshots *snapshots);

/* ---- the directory --------------------------------------------------------------------------- */

struct upkeep *upkeep_new(struct backup *backup);
void upkeep_free(struct upkeep **upkeep); /* safe on NULL */
/* Runs a maintenance pass now, or after the one that is in progress. */
void upkeep_begin(struct upkeep *upkeep);
bool upkeep_is_idle(const struct upkeep *upkeep);

struct hook_runner *hook_runner_new(struct backup *backup);
void hook_runner_free(struct hook_runner **runner); /* safe on NULL */
/* Returns false while the command runs, during the pause after a failure, and after hook_abort(). */
bool hook_is_ready(const struct hook_runner *runner);
/* Offers the next file to upload. It is ignored unless the runner is ready. */
void hook_offer(struct hook_runner *runner, const struct backup_file *file);
/* Sets *file_out to the file that the command got last. */
bool hook_is_running(const struct hook_runner *runner, struct backup_file *file_out);
/* Ends the pause after a failure. */
void hook_hurry(struct hook_runner *runner);
/* Terminates the command, and runs no further one. hook_is_running() is true until it has exited. */
void hook_abort(struct hook_runner *runner);

/* ---- reports --------------------------------------------------------------------------------- */

struct reporter *reporter_new(struct backup *backup);
void reporter_free(struct reporter **reporter); /* safe on NULL */
/* Serves metrics for Prometheus at http://ADDRESS/metrics. */
FALLIBLE reporter_listen(struct reporter *reporter, const char *address, struct errbuf *why);
/* Writes status.json now instead of some seconds later. */
void reporter_write(struct reporter *reporter);
bool reporter_is_idle(const struct reporter *reporter);

#endif
