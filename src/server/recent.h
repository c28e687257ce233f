/* The stalls and outages of the last 15 minutes, as gauges.
 *
 * `etcdctl diagnose` samples for seconds, and usually runs between two stalls. /metrics needs no login, so only
 * events belong here that a scraper could also derive from the history of other series.
 *
 * Ownership: the caller embeds the structure, whose size is fixed. The registry must outlive it.
 * Threads:   loop thread only. */
#ifndef SERVER_RECENT_H
#define SERVER_RECENT_H

#include "base/metrics.h"
#include "env/env.h"

struct server;

enum recent_kind {
    RECENT_WAL_SYNC, /* Every write with its fsync counts, to give the share of the slow ones. */
    RECENT_WAL_SLOW,
    RECENT_WAL_STALL,
    RECENT_COMMIT_STALL,
    RECENT_PAUSE,
    RECENT_NO_LEADER,
    RECENT_DISK_FULL,
    RECENT_KIND_COUNT,
};

/* The current minute is incomplete, so an event counts for 15 to 16 minutes. */
#define RECENT_MINUTES 16

struct recent_minute {
    uint64_t number; /* of the minute on the monotonic clock */
    uint64_t count;
    uint64_t longest_ns;
};

struct recent_events {
    struct recent_minute minutes[RECENT_MINUTES]; /* a ring buffer */
    uint64_t threshold_ns;                        /* A shorter event does not count. */
    mono_ns ended_at;                             /* of the last event */
    mono_ns began_at;                             /* of the condition, while it holds */
    bool holds;
    struct metric *count;
    struct metric *longest;
    struct metric *age;
};

struct recent {
    struct recent_events kinds[RECENT_KIND_COUNT];
};

void recent_init(struct recent *recent, struct metrics *metrics, uint64_t election_ns);
/* Records an event that has just ended. */
void recent_add(struct recent *recent, enum recent_kind kind, mono_ns now, uint64_t took_ns);
/* Follows a condition, which becomes an event when it ends. */
void recent_follow(struct recent *recent, enum recent_kind kind, mono_ns now, bool holds);
/* Updates the gauges. */
void recent_collect(const struct recent *recent, mono_ns now);

/* Returns the member's events (server_metrics.c). */
struct recent *server_recent(const struct server *server);

#endif
