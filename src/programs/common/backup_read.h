/* --backup makes a command read a backup directory instead of a cluster.
 *
 * The keys that the command needs are extracted from the backup into a database in a temporary directory. An etcd
 * member inside this process serves that database (struct terminal), and ctl__connect() connects to it, so commands see
 * no difference.
 *
 * Threads: loop thread only. */
#ifndef CTL_BACKUP_READ_H
#define CTL_BACKUP_READ_H

#include "backup/replay.h"
#include "programs/common/outcome.h"

/* Where the state that was read comes from. A command that writes that state to a cluster needs this. */
struct backup_origin {
    uint64_t cluster_id; /* 0: the backup does not record it */
    uint64_t timeline;
    bool is_past_end;   /* The time is after the end of the backup. */
    int64_t before_gap; /* with history: the revision before the last gap; 0: there is no gap */
    int64_t gaps_from;  /* likewise, the revision before the first gap */
    int64_t gaps_until; /* likewise, the revision after the last gap */
};

/* Selects the keys and the state that a command reads. */
struct backup_read {
    const struct pflag_set
        *flags; /* with --backup and --timeline; without --backup the cluster is read */
    struct backup_range range;
    int64_t revision;  /* 0: the newest */
    const char *time;  /* unparsed time, instead of a revision; "" or NULL: none */
    bool with_history; /* extract all revisions of the selected timeline */
    /* A command that writes sets this to receive the origin, and must check `is_past_end`. */
    struct backup_origin *origin;
    /* Without `with_history`, this callback receives the verified snapshot that has the users and roles of the selected
     * state. It is called again if reading starts over. May be NULL. */
    enum err (*read_users)(void *ctx, struct backup_folder *folder,
                           const struct backup_file *snapshot, struct errbuf *why);
    void *users_ctx;
};

/* Makes the next ctl__connect() connect to the backup, if --backup was given. */
void backup_read_want(struct ctl *ctl, const struct backup_read *wanted);
/* Returns the range of one key or, with `is_prefix`, of all keys that begin with it. */
struct backup_range backup_read_range(struct ctl *ctl, struct slice key, bool is_prefix);
/* After connecting with `with_history`, reports each gap between revisions `first` and `last`. 0 means no bound. */
void backup_read_report_gaps(struct ctl *ctl, int64_t first, int64_t last, outcome_fn report);
/* After connecting with `with_history`, returns the revision, or the one before the gap that it is in. */
int64_t backup_read_last_state(struct ctl *ctl, int64_t revision);
/* After connecting, returns the cluster ID that the timeline records, or 0 if the backup lacks it. */
uint64_t backup_read_cluster_id(const struct ctl *ctl);

/* Restores the cluster's endpoints, and deletes the temporary directory. No client may be connected. */
void backup_read_end(struct ctl *ctl);

#endif
