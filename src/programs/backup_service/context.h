/* What the parts of the backup service share: the options, the facts about the backup, and the events that they
 * report to control.c. No part calls another one, or control.c by name; tools/layers checks that.
 *
 * Terms:
 *   timeline  one history of the cluster; a restore of the cluster starts a new one (backup/folder.h)
 *   proof     a comparison of hashes, which shows that the cluster continues the recorded history (prover.c)
 *   held      kept back until a proof succeeds, because a gRPC proxy can hide a reconnect to a restored cluster
 *   audit     a periodic proof through a gRPC proxy
 *   covered   the newest revision and time that the files can restore
 *   trouble   a failure that is being retried; it is logged, and shown in status.json
 *   hook      the command of --exec, which uploads a file
 *   sent      uploaded by the hook, as in --delete-sent, NAME.sent and the "unsent" count of status.json
 *   label     the metadata that the service writes into a snapshot's first page (backup/snapshot.h)
 *   thinning  deleting files before they expire, for lack of space (backup/thinning.h)
 *   ledger    the file in which the service records its past and announced deletions (backup/ledger.h) */
#ifndef BACKUP_SERVICE_CONTEXT_H
#define BACKUP_SERVICE_CONTEXT_H

#include "backup/snapshot.h"
#include "backup/status.h"
#include "programs/backup_service/backup_service.h"

/* The status file, the directory and the cluster's users are checked once per this many polls. */
#define BACKUP_SLOW_POLLS 5
/* A cluster without a leader does not respond. */
#define BACKUP_RESPONSE_NS (5 * NS_PER_SEC)

/* control.c has the table of transitions. */
enum backup_state {
    BACKUP_IDLE, /* There is no watch. A poll of the cluster decides where recording continues. */
    BACKUP_STARTING,     /* The first watch of a new history is being created. It needs no proof. */
    BACKUP_RECONNECTING, /* A watch that continues the recorded history is being created. */
    BACKUP_AUDITING,     /* The same, but only in order to prove what came through a proxy. */
    BACKUP_PROVING,      /* The watch is paused while the cluster is compared with the files. */
    BACKUP_RECORDING,    /* Changes go into files. */
    BACKUP_EXPLAINING,   /* Changes are lost; prover.c finds the cause. There is no watch. */
    BACKUP_STATE_COUNT,
};

/* The kinds of failure that can keep a backup from being up to date. */
enum backup_trouble {
    TROUBLE_CLUSTER,
    TROUBLE_WATCH,
    TROUBLE_PROOF,
    TROUBLE_CHANGES,
    TROUBLE_VOLUME, /* It pauses the watch. */
    TROUBLE_SNAPSHOT,
    TROUBLE_AUTH,
    TROUBLE_FOLDER,
    TROUBLE_STATUS,
    TROUBLE_HOOK,
    TROUBLE_COUNT,
};

/* Each comment begins with the fields of struct backup_event that are set. */
enum backup_event_kind {
    /* From the follower. */
    EVENT_POLL_SENT,
    EVENT_POLLED,          /* cluster_id, revision, term, ns: a response and its latency */
    EVENT_POLL_FAILED,     /* The cluster does not respond. */
    EVENT_REFUSED,         /* why: retrying would not help */
    EVENT_CLUSTER_CHANGED, /* A response has another cluster ID than the previous one. */
    EVENT_PROXY_CHECKED,   /* Every endpoint has shown whether it is a gRPC proxy. */
    /* From the recorder. */
    EVENT_WATCH_CREATED,  /* term */
    EVENT_WATCH_ENDED,    /* The recorder starts another watch. */
    EVENT_TERM_SEEN,      /* term: of a watch response that has not been recorded yet */
    EVENT_REACHED,        /* point: all changes up to it have arrived */
    EVENT_CHANGES_STORED, /* file */
    /* From the recorder or the prover. */
    EVENT_CHANGES_LOST,  /* The cluster no longer has the changes after the recorded ones. */
    EVENT_OTHER_CLUSTER, /* cluster_id: it has responded instead of the timeline's */
    /* From the prover. */
    EVENT_PROOF_DUE,      /* An attempt can start. */
    EVENT_CLUSTER_HASHED, /* The files can be hashed. */
    EVENT_PROVEN,         /* ns: the duration of the last attempt */
    EVENT_DIVERGED,       /* why: the cluster does not provably continue the timeline */
    EVENT_GAP,            /* revision: the changes after it were compacted */
    /* From the snapshots. */
    EVENT_SNAPSHOT_BEGUN,
    EVENT_SNAPSHOT_STORED, /* file, info; revision: the gap_after in its label */
    EVENT_HASH_RECEIVED,   /* hash */
    /* From the probes. */
    EVENT_AUTH_CHANGED, /* The cluster's users or roles differ from the newest snapshot's. */
    EVENT_OVERSIZED,    /* A restore from the files would be far larger than the cluster. */
    /* From the upkeep or the hook. */
    EVENT_UPKEEP_DUE,
    EVENT_SPACE_CHANGED, /* TROUBLE_VOLUME has begun or ended. */
    EVENT_SNAPSHOT_DUE,  /* The changes after the newest snapshot take too much space. */
    EVENT_FILES_LOST,    /* why, revision: a snapshot of at least that revision repairs the chain */
    EVENT_UPLOAD_DUE,    /* file */
    EVENT_UPLOADED,
    EVENT_UPLOAD_FAILED,
    EVENT_KIND_COUNT,
};

/* Everything is borrowed until backup__report() returns. */
struct backup_event {
    enum backup_event_kind kind;
    uint64_t cluster_id;
    int64_t revision;
    uint64_t term; /* 0: not known */
    uint64_t ns;
    const char *why;
    const struct changefile_point *point;
    const struct backup_file *file;
    const struct backup_snapshot_info *info;
    const struct changefile_hash *hash;
};

struct backup {
    struct env *env;
    struct loop *loop;
    struct client *client;
    const struct log *log;
    struct backup_service_options options;
    uint64_t poll_ns; /* between two requests for the cluster's revision */
    struct arena arena;

    /* Handles an event before it returns, and may call any function of the reporting part meanwhile. */
    void (*on_event)(struct backup *backup, const struct backup_event *event);
    /* Returns true while the watch is connected to a cluster that continues the timeline. This is narrower than
     * BACKUP_RECORDING, because the client replaces a broken stream without an event. */
    bool (*is_proven)(const struct backup *backup);

    /* One thread each; NULL when nothing new may begin. */
    struct executor *changes_executor;  /* writes change files, one after the other */
    struct executor *snapshot_executor; /* syncs snapshots */
    struct executor *upkeep_executor;   /* deletes, merges and hashes: these must not overlap */

    /* Only control.c changes these. */
    enum backup_state state;
    bool is_stopping;
    bool is_restore_oversized; /* see EVENT_OVERSIZED; until the next snapshot */
    bool is_auth_stale;        /* see EVENT_AUTH_CHANGED; until the next snapshot */
    /* The recorded changes can only be restored with a snapshot of at least this revision, which does not exist yet.
     * 0: no snapshot is missing. */
    int64_t required_snapshot_revision;
    /* The changes after this revision are lost, and no snapshot's label records that yet. 0: there is no such gap. */
    int64_t gap_after;
    struct backup_end end;    /* of the files that have been stored for status.timeline */
    struct backup_ends ended; /* the same for the timelines before it */
    uint64_t connects;        /* counts the watches that the cluster has created */
    uint64_t timelines_started;

    struct backup_status status;
    char *troubles[TROUBLE_COUNT]; /* an error message, or NULL */
    uint64_t hook_failures;
    uint64_t files_deleted;      /* by retention, thinning and --delete-sent */
    size_t points_announced;     /* daily snapshots that are announced for deletion */
    uint64_t inherited_bytes;    /* The previous run kept this much under the same size budget. */
    uint64_t database_bytes;     /* in the latest snapshot or download; 0: not known */
    int64_t compact_revision;    /* a lower bound of the cluster's */
    int64_t recorded_compaction; /* the highest compact revision that the files record */
    uint64_t restore_bytes;      /* the size of the newest snapshot and the changes after it */
    struct backup_auth auth;     /* in the newest snapshot */
    uint64_t snapshot_index;     /* its Raft index */
    /* The last snapshot of this timeline and this run whose `auth` differed from the previous one's; or zero. */
    struct changefile_point users_snapshot;
    bool is_proxied; /* An endpoint is a gRPC proxy. */

    mono_ns started;
    int64_t clock_offset_ms; /* the wall clock minus the monotonic clock */
    uint64_t clock_steps;    /* how often that offset has jumped */
    mono_ns stepped;         /* when it last did */
};

void backup__report(struct backup *backup, struct backup_event event);
/* Reports an event that has no fields. */
void backup__signal(struct backup *backup, enum backup_event_kind kind);
/* Returns the wall clock in ms since 1970, and counts its steps. */
int64_t backup__now(struct backup *backup);
/* Notes that something fails and is retried; NULL: it works. Logs each change. */
void backup__set_trouble(struct backup *backup, enum backup_trouble kind, const char *why);

#endif
