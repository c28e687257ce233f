/* Upstream's histograms of the time that sending on a watch stream takes.
 *
 * Threads: loop thread only. */
#ifndef API_WATCH_TIMES_H
#define API_WATCH_TIMES_H

#include "base/metrics.h"

struct send_times {
    struct histogram *events; /* per message with events */
    struct histogram *event;  /* the same time, divided by the number of events */
    struct histogram *control;
    struct histogram *progress;
    unsigned unmeasured; /* messages with events since the last that was measured */
    uint64_t took_ns;    /* the duration of the last measured message */
};

void send_times_init(struct send_times *times, struct metrics *metrics);

#endif
