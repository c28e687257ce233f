/* Maps between times and revisions, using the timestamps that etcd.c members record (server/background/timekeeper.c).
 * Upstream etcd records none.
 *
 * Threads: loop thread only.
 * Failure: an exit code, after the error has been printed. */
#ifndef CTL_REVISION_TIMES_H
#define CTL_REVISION_TIMES_H

#include "programs/common/ctl.h"
#include "state/timeline.h"

enum revision_times_use {
    REVISION_TIMES_AT,    /* --at: the revision that was current then */
    REVISION_TIMES_SINCE, /* --since: the first revision after that time */
};

/* Finds the revision for a time in any format of programs/common/input/time_text.h. It queries every endpoint of the
 * client. If a clock makes the result uncertain, it fails and suggests the likeliest revision. */
int revision_times_find(struct ctl *ctl, const char *text, enum revision_times_use use,
                        int64_t *out);

/* The times of the retained revisions, according to one member. */
struct member_times {
    struct timeline timeline;
    int64_t now; /* the member's clock, in ms since 1970 */
};
struct revision_times {
    struct member_times *members; /* in the run's arena */
    size_t count;                 /* 0: the servers record no times */
    int64_t last_unverified;      /* the highest revision whose unverified time was returned */
};
int revision_times_load(struct ctl *ctl, struct revision_times *out);
/* Returns false if no member knows the time of the revision. Otherwise *ms_out is the earliest recorded time, which is
 * late by no more than timeline_is_known() allows. */
bool revision_times_of(struct revision_times *times, int64_t revision, int64_t *ms_out);
/* Prints a note if revision_times_of() has returned an unverified time. */
void revision_times_warn(struct ctl *ctl, const struct revision_times *times);
void revision_times_fini(struct revision_times *times);

#endif
