/* A progress line on standard error, which is redrawn in place. It appears only on a terminal.
 *
 *     struct progress progress = {.ctl = ctl, .unit = "keys"};
 *     progress_show(&progress, done, total);     // as often as you like
 *     progress_end(&progress);                   // before anything else is printed
 *
 * Threads: loop thread only. */
#ifndef CTL_OUTPUT_PROGRESS_H
#define CTL_OUTPUT_PROGRESS_H

#include "programs/common/ctl.h"

struct progress {
    struct ctl *ctl;
    const char *unit; /* NULL: bytes */
    /* Private. */
    mono_ns drawn; /* time of the last redraw; 0: none */
};

/* Returns true if standard error is a terminal. */
bool progress_is_watched(const struct ctl *ctl);

/* Redraws the line, at a limited rate. `total` is 0 if it is unknown. */
void progress_show(struct progress *progress, uint64_t done, uint64_t total);
/* Erases the line, if this `progress` has drawn it. */
void progress_end(struct progress *progress);

/* Erases the line, whoever has drawn it. */
void progress_erase(struct ctl *ctl);

/* A bolt_observer_fn, whose `ctx` is the ctl. It draws while the command itself shows no progress. */
void progress_show_reading(void *ctx, uint64_t bytes);

/* Counts the seconds of a wait for a member. */
struct progress_clock {
    struct ctl *ctl;
    struct timer timer;
    mono_ns began;
};
void progress_clock_start(struct progress_clock *clock, struct ctl *ctl);
void progress_clock_stop(struct progress_clock *clock);

#endif
