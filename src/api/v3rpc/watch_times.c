/* Registers the histograms of watch_times.h, with upstream's names and help texts. */
#include "api/v3rpc/watch_times.h"

#include <stdio.h>

void send_times_init(struct send_times *times, struct metrics *metrics)
{
    static const double bounds[] = {0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064,
                                    0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192};
    static const char prefix[] = "etcd_debugging_server_watch_send_loop_";
    const struct {
        const char *name;
        const char *help;
        struct histogram **out;
    } all[] = {
        {"watch_stream_duration_seconds",
         "The total duration in seconds of running through the send loop watch stream response all "
         "events.",
         &times->events},
        {"watch_stream_duration_per_event_seconds",
         "The average duration in seconds of running through the send loop watch stream response, "
         "per event.",
         &times->event},
        {"control_stream_duration_seconds",
         "The total duration in seconds of running through the send loop control stream response.",
         &times->control},
        {"progress_duration_seconds",
         "The total duration in seconds of running through the progress loop control stream "
         "response.",
         &times->progress},
    };
    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        char name[128];
        snprintf(name, sizeof(name), "%s%s", prefix, all[i].name);
        *all[i].out = metrics_histogram(metrics, name, all[i].help, "", bounds, ARRAY_LEN(bounds));
    }
}
