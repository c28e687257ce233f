/* Resolves command-line flags to one state of a backup: a timeline, and a revision, a time or the newest state.
 *
 * The result is exactly the requested state, or an error. The error then ends with the flags that select the nearest
 * state, and the program suggests that command (ctl__offer()).
 *
 * Threads: loop thread only. */
#ifndef CTL_RESTORE_POINT_H
#define CTL_RESTORE_POINT_H

#include "backup/status.h"
#include "programs/common/ctl.h"

enum restore_point_use {
    RESTORE_POINT_READ,
    /* Keys are written back. A time after the backup's end is left to the caller, who knows whether the cluster has
     * changed since. */
    RESTORE_POINT_UNDO,
    /* A cluster is restored. Unless `timeline` names it, a timeline that began with an empty or unrelated cluster is an
     * error. */
    RESTORE_POINT_RESTORE,
};

struct restore_point_request {
    enum restore_point_use use;
    const char *directory;
    const char *timeline; /* "": the one that has the revision or the time, or else the newest */
    int64_t revision;     /* 0: the newest */
    const char *time;     /* unparsed time, instead of a revision; "": none */
    bool needs_users;     /* It is an error if the snapshot to start from is missing or corrupt. */
};

struct restore_point {
    const struct restore_point_request *request; /* borrowed */
    struct backup_folder folder;                 /* with the timeline selected */
    struct backup_status status;                 /* zero if the directory has no status.json */
    struct backup_chain chain;                   /* leads to `revision` */
    int64_t revision;
    int64_t ms; /* the requested time; 0: none */
    /* The last time up to `ms` at which the backup shows the revision to have been current; 0: no time was
     * requested. */
    int64_t current_ms;
    bool is_past_end; /* The time is after the last one that the backup records. */
};

/* Opens the directory and finds the chain. The errors are those of the directory, and ERR_INVALID for an invalid or
 * ambiguous time, revision or timeline. */
FALLIBLE restore_point_open(struct ctl *ctl, const struct restore_point_request *request,
                            struct restore_point *out, struct errbuf *why);
/* Returns what restore_point_open() would, and prints nothing. */
FALLIBLE restore_point_check(struct env *env, const struct restore_point_request *request,
                             struct errbuf *why);
/* As restore_point_check(), and then returns the result of `use`, which borrows the point. */
typedef enum err restore_point_use_fn(const void *ctx, struct restore_point *point,
                                      struct errbuf *why);
FALLIBLE restore_point_try(struct env *env, const struct restore_point_request *request,
                           restore_point_use_fn *use, const void *ctx, struct errbuf *why);
/* Warns if the selected timeline began with an empty or unrelated cluster. */
void restore_point_warn_of_lineage(struct ctl *ctl, struct backup_folder *folder);
void restore_point_fini(struct restore_point *point);
/* Returns true if reading has failed with `err` because a running service merged or expired a file. The caller then
 * opens the restore point again, up to BACKUP_READ_TRIES times. */
bool restore_point_is_outdated(struct restore_point *point, enum err err);

/* Call this after reading has failed with `why`. If one corrupt file was the cause, and other files give the same
 * state, it replaces the chain and returns true, and the caller tries again. Otherwise it may add an offer to `why`. */
bool restore_point_avoid_unreadable(struct ctl *ctl, struct restore_point *point,
                                    struct errbuf *why);

/* Offers the command that reads a revision of a timeline, and returns its flags. */
const char *restore_point_offer(struct ctl *ctl, enum restore_point_use use, uint64_t timeline,
                                int64_t revision);
/* Adds the offer of older users and roles to `why`, which names the snapshot that cannot be used. */
void restore_point_offer_older_users(struct ctl *ctl, struct errbuf *why);

#endif
