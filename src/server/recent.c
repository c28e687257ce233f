#include "server/recent.h"

#define MINUTE_NS (60 * NS_PER_SEC)
/* A time without a leader counts as an event from this many election timeouts. A failover is shorter, even after a
 * split vote. */
#define OUTAGE_ELECTION_TIMEOUTS 3

void recent_init(struct recent *recent, struct metrics *metrics, uint64_t election_ns)
{
    const struct {
        const char *labels;
        uint64_t threshold_ns;
    } kinds[RECENT_KIND_COUNT] = {
        [RECENT_WAL_SYNC] = {"kind=\"wal_sync\"", 0},
        [RECENT_WAL_SLOW] = {"kind=\"wal_slow\"", 128 * NS_PER_MS},
        [RECENT_WAL_STALL] = {"kind=\"wal_stall\"", NS_PER_SEC},
        /* A commit has two fsyncs. */
        [RECENT_COMMIT_STALL] = {"kind=\"commit_stall\"", 2 * NS_PER_SEC},
        [RECENT_PAUSE] = {"kind=\"pause\"", NS_PER_SEC},
        [RECENT_NO_LEADER] = {"kind=\"no_leader\"", OUTAGE_ELECTION_TIMEOUTS * election_ns},
        [RECENT_DISK_FULL] = {"kind=\"disk_full\"", NS_PER_SEC},
    };
    for (size_t i = 0; i < RECENT_KIND_COUNT; i++) {
        struct recent_events *events = &recent->kinds[i];
        *events = (struct recent_events){.threshold_ns = kinds[i].threshold_ns};
        events->count = metrics_gauge(metrics, "etcdc_server_recent_events",
                                      "Events that ended in the last 15 minutes.", kinds[i].labels);
        events->longest = metrics_gauge(
            metrics, "etcdc_server_recent_event_longest_seconds",
            "Duration of the longest event of the last 15 minutes, or 0.", kinds[i].labels);
        events->age = metrics_gauge(metrics, "etcdc_server_recent_event_age_seconds",
                                    "Time since the latest event of the last 15 minutes, or 0.",
                                    kinds[i].labels);
    }
}

void recent_add(struct recent *recent, enum recent_kind kind, mono_ns now, uint64_t took_ns)
{
    struct recent_events *events = &recent->kinds[kind];
    if (took_ns < events->threshold_ns) {
        return;
    }
    uint64_t number = now / MINUTE_NS;
    struct recent_minute *minute = &events->minutes[number % RECENT_MINUTES];
    if (minute->number != number) {
        *minute = (struct recent_minute){.number = number};
    }
    minute->count++;
    minute->longest_ns = MAX(took_ns, minute->longest_ns);
    events->ended_at = now;
}

void recent_follow(struct recent *recent, enum recent_kind kind, mono_ns now, bool holds)
{
    struct recent_events *events = &recent->kinds[kind];
    if (holds && !events->holds) {
        events->began_at = now;
    } else if (!holds && events->holds) {
        recent_add(recent, kind, now, now - events->began_at);
    }
    events->holds = holds;
}

void recent_collect(const struct recent *recent, mono_ns now)
{
    for (size_t i = 0; i < RECENT_KIND_COUNT; i++) {
        const struct recent_events *events = &recent->kinds[i];
        uint64_t count = 0;
        uint64_t longest_ns = 0;
        for (size_t k = 0; k < RECENT_MINUTES; k++) {
            const struct recent_minute *minute = &events->minutes[k];
            if (now / MINUTE_NS - minute->number < RECENT_MINUTES) {
                count += minute->count;
                longest_ns = MAX(minute->longest_ns, longest_ns);
            }
        }
        metric_set(events->count, (double)count);
        metric_set(events->longest, (double)longest_ns / (double)NS_PER_SEC);
        metric_set(events->age,
                   count == 0 ? 0 : (double)(now - events->ended_at) / (double)NS_PER_SEC);
    }
}
