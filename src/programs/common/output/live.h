/* A full-screen view that is redrawn until the user types q or Ctrl-C.
 *
 *   struct live live;
 *   if (live_open(&live, ctl)) {
 *       while (!live.is_over) { live_draw(&live, text); live_turn(&live); }
 *       live_close(&live);
 *   }
 *
 * Threads: loop thread only. */
#ifndef CTL_OUTPUT_LIVE_H
#define CTL_OUTPUT_LIVE_H

#include "programs/common/ctl.h"

struct live {
    struct ctl *ctl;
    bool is_over; /* the view should close */
    char
        key; /* the last key typed, other than q; 0: none. The caller resets it after handling it */
    bool has_key; /* private */
};

/* Returns false unless standard input and output are a capable terminal. The signal handler refers to `live` for as
 * long as the event loop runs, even after live_close(). */
bool live_open(struct live *live, struct ctl *ctl);
/* Restores the terminal. */
void live_close(struct live *live);

/* Returns the current height of the window. */
size_t live_rows(const struct live *live);
/* Redraws the screen. `text` has no control characters except newlines. Whatever does not fit is cut off. */
void live_draw(struct live *live, struct slice text);
/* Runs one event-loop iteration, and reads any typed keys. */
void live_turn(struct live *live);

#endif
