/* Overload protection: limits the bytes of requests that all clients together may have under way,
 * and the memory of the process.
 *
 * What is asked for belongs to a class, and each class may use up a part of either limit, so that
 * those that keep the cluster alive go on when the others are refused:
 *
 *   VITAL   what keeps leases alive, frees memory, releases a lock or inspects the member
 *   WRITE   small writes
 *   READ    reads, new watchers
 *   BULK    large requests and large replies
 *
 * net/server/memory_bounds.h has their bounds. Messages of other members do not come by here at all.
 *
 * Memory is what the process has to itself: pages of the database file, which the system takes back
 * when it needs them, are not counted. To the last measurement are added what the allocator has
 * counted since, and what the requests in flight may still come to. So no caller reports what it
 * allocates. It only asks, at one of three moments: when input grows, between the steps of a read, and
 * before output is queued.
 *
 * Ownership: the loop, the log and the metrics are borrowed. All functions but admission_new() take
 *            NULL for no limits.
 * Threads:   loop thread only. */
#ifndef NET_ADMISSION_H
#define NET_ADMISSION_H

#include "base/log.h"
#include "base/metrics.h"
#include "codec/proto/method_spec.h"
#include "env/loop.h"
#include "net/server/memory_bounds.h"

/* A request from here on is BULK, whatever it asks for. */
#define ADMISSION_REQUEST_BULK ((uint64_t)64 * 1024)
/* A reply of this size or larger is BULK, too. */
#define ADMISSION_REPLY_BULK ((uint64_t)1024 * 1024)

/* A message may always take this much at a time, so that renewals and small events continue. */
#define ADMISSION_ALWAYS_MAX ((uint64_t)16 * 1024)

struct admission_options {
    struct loop *loop;
    const struct log *log;    /* may be NULL */
    struct metrics *metrics;  /* gets the series; may be NULL */
    uint64_t requests_max;    /* bytes; --max-request-bytes-in-flight */
    uint64_t memory_max;      /* bytes; --max-memory-bytes; 0: no ceiling */
    uint64_t (*memory)(void); /* bytes that the process has to itself; NULL: no ceiling */
    /* Returns the cgroup's limit, or 0. If this is set, the bounds derive from it and not from `memory_max`. */
    uint64_t (*cgroup_memory)(void);
};

struct admission;
struct admission *admission_new(const struct admission_options *options);
void admission_free(struct admission **admission); /* nothing is taken; safe on NULL */

/* ---- when input grows ------------------------------------------------------------------------- */

/* Connections and calls use these two through net/server/intake.h.
 *
 * A request that holds `old` bytes is to hold `bytes`. False: it is refused, `why` has the sentence for
 * its client, and it holds what it held. Less is never refused. */
bool admission_hold(struct admission *admission, enum admission_class class, uint64_t old,
                    uint64_t bytes, struct errbuf *why);

/* The request is over. */
void admission_release(struct admission *admission, uint64_t bytes);

/* A request's header fields have grown to `len` bytes. A stream keeps them for life, so large ones are BULK. */
bool admission_admits_head(struct admission *admission, uint64_t len, struct errbuf *why);

/* A write is to add to the key index and the leases, which take `stored` bytes. */
bool admission_may_store(struct admission *admission, uint64_t stored, struct errbuf *why);

/* Reports the current size of the key index and the leases, which derived bounds exclude. */
void admission_set_stored(struct admission *admission, uint64_t stored);

/* ---- between steps ---------------------------------------------------------------------------- */

/* Returns false if work of this class must not begin or continue. */
bool admission_has_memory(struct admission *admission, enum admission_class class,
                          struct errbuf *why);

/* ---- before output is queued ------------------------------------------------------------------ */

/* False: `bytes` more would exceed the memory limit, and the call has to fail. */
bool admission_may_take(struct admission *admission, uint64_t bytes, struct errbuf *why);
/* The same for bytes that are already allocated and cannot be split: any size passes if the limit held without them. */
bool admission_may_keep(struct admission *admission, uint64_t bytes, struct errbuf *why);

/* ---- observers -------------------------------------------------------------------------------- */

/* Memory is short for READ: nothing is refused by asking. */
bool admission_is_short(struct admission *admission);
/* Returns true if half of either limit is in use. */
bool admission_is_crowded(struct admission *admission);
struct loop *admission_loop(const struct admission *admission);
struct memory_bounds admission_bounds(const struct admission *admission);

#endif
