/* The state of a backup that a command line selects: by timeline, and by revision, by time or the newest.
 *
 * Threads: the loop's. */
#ifndef CTL_RESTORE_POINT_H
#define CTL_RESTORE_POINT_H

#include "backup/status.h"
#include "programs/common/ctl_priv.h"

struct restore_point_wish {
    const char *directory;
    const char *timeline;  /* "": the newest one that has the revision or the time */
    int64_t revision;      /* 0: the newest */
    const char *time;      /* instead of a revision, as people write it; "": none */
    bool needs_exact_time; /* A time at which the service was not recording is an error. */
    /* Without `timeline`, one that began with an empty or unrelated cluster is an error. */
    bool needs_lineage;
};

struct restore_point {
    struct backup_folder folder; /* with the timeline selected */
    struct backup_status status; /* zero if the directory has no status.json */
    struct backup_chain chain;   /* leads to `revision` */
    int64_t revision;
    int64_t ms; /* the time that was asked for; 0: none was */
    /* The last time up to `ms` at which the backup shows the revision to have been current; 0: no time was asked for. */
    int64_t current_ms;
    bool is_covered;  /* The service was recording at `ms`. */
    bool is_past_end; /* The time is well after the last one that the backup records. */
};

/* Opens the directory and finds the chain. Warnings go to standard error, for example where the backup does not
 * know what was current at the time; the last known revision is then taken. The errors are those of the directory,
 * and ERR_INVALID for an invalid or ambiguous time or timeline. */
FALLIBLE restore_point_open(struct ctl *ctl, const struct restore_point_wish *wish,
                            struct restore_point *out, struct errbuf *why);
/* Returns what restore_point_open() would, and prints nothing. */
FALLIBLE restore_point_check(struct env *env, const struct restore_point_wish *wish,
                             struct errbuf *why);
/* Warns if the selected timeline began with an empty or unrelated cluster. */
void restore_point_warn_of_lineage(struct ctl *ctl, struct backup_folder *folder);
/* Only opens the directory and selects the timeline. */
FALLIBLE restore_point_open_timeline(struct ctl *ctl, const struct restore_point_wish *wish,
                                     struct restore_point *out, struct errbuf *why);
void restore_point_fini(struct restore_point *moment);
/* Returns true if reading has failed with `err` because a running service merged or expired a file. The caller then
 * opens the moment again, up to BACKUP_READ_TRIES times. */
bool restore_point_is_outdated(struct restore_point *moment, enum err err);

/* Call this after reading has failed with `why`. If one corrupt file was the cause, it prints a warning, forgets the
 * file and returns true, and the caller tries again. If the moment has a chain, other files must lead to the same
 * revision; the chain is replaced. */
bool restore_point_avoid_unreadable(struct ctl *ctl, struct restore_point *moment,
                                    struct errbuf *why);

#endif
