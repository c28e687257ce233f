/* Overload protection: limits the bytes of all client requests in flight, and the memory of the process.
 *
 * Each request belongs to a class, and each class may use a fraction of either limit. So the requests that keep the
 * cluster alive are still served when the others are refused:
 *
 *   VITAL   what keeps leases alive, frees memory, releases a lock or inspects the member
 *   WRITE   small writes
 *   READ    reads, new watchers
 *   BULK    large requests and large replies
 *
 * net/server/memory_bounds.h has their bounds. Messages from other members bypass admission.
 *
 * Only the private memory of the process counts, not the pages of the database file, which the kernel can reclaim.
 * Usage is the last measurement, plus what the allocator has counted since, plus what the requests in flight may
 * still allocate. So callers do not report allocations. They only check for memory, at three points: when input
 * grows, between the steps of a read, and before output is queued.
 *
 * Ownership: the loop, the log and the metrics are borrowed. The functions accept a NULL admission, which means no
 *            limits, except for admission_is_crowded() and admission_loop().
 * Threads:   loop thread only. */
#ifndef NET_ADMISSION_H
#define NET_ADMISSION_H

#include "base/log.h"
#include "base/metrics.h"
#include "codec/proto/method_spec.h"
#include "env/loop.h"
#include "net/server/memory_bounds.h"

/* A request of this size or larger is BULK, whatever its method. */
#define ADMISSION_REQUEST_BULK ((uint64_t)64 * 1024)
/* A reply of this size or larger is BULK, too. */
#define ADMISSION_REPLY_BULK ((uint64_t)1024 * 1024)

/* A message may always take this much at a time, so that renewals and small events continue. */
#define ADMISSION_ALWAYS_MAX ((uint64_t)16 * 1024)

struct admission_options {
    struct loop *loop;
    const struct log *log;    /* may be NULL */
    struct metrics *metrics;  /* the registry for its metrics; may be NULL */
    uint64_t requests_max;    /* bytes; --max-request-bytes-in-flight */
    uint64_t memory_max;      /* bytes; --max-memory-bytes; 0: no limit */
    uint64_t (*memory)(void); /* returns the process's private memory; NULL: no limit */
    /* Returns the cgroup's limit, or 0. If this is set, the bounds derive from it and not from `memory_max`. */
    uint64_t (*cgroup_memory)(void);
};

struct admission;
struct admission *admission_new(const struct admission_options *options);
void admission_free(struct admission **admission); /* no bytes may be held; safe on NULL */

/* ---- when input grows ------------------------------------------------------------------------- */

/* Connections and calls use admission_hold() and admission_release() through net/server/intake.h.
 *
 * Changes what a request holds from `old` to `bytes`. Returns false if that is refused: the request then still holds
 * `old`, and `why` has the error for its client. A decrease is never refused. */
bool admission_hold(struct admission *admission, enum admission_class class, uint64_t old,
                    uint64_t bytes, struct errbuf *why);

/* Releases the bytes of a finished request. */
void admission_release(struct admission *admission, uint64_t bytes);

/* A request's header fields have grown to `len` bytes. A stream keeps them until it ends, so large ones are BULK. */
bool admission_admits_head(struct admission *admission, uint64_t len, struct errbuf *why);

/* Returns true if a write may add to the key index and the leases, which take `stored` bytes. */
bool admission_may_store(struct admission *admission, uint64_t stored, struct errbuf *why);

/* Reports the current size of the key index and the leases, which derived bounds exclude. */
void admission_set_stored(struct admission *admission, uint64_t stored);

/* ---- between steps ---------------------------------------------------------------------------- */

/* Returns false if work of this class must not begin or continue. */
bool admission_has_memory(struct admission *admission, enum admission_class class,
                          struct errbuf *why);

/* ---- before output is queued ------------------------------------------------------------------ */

/* Returns false if another `bytes` would exceed the memory limit. The call must then fail. */
bool admission_may_take(struct admission *admission, uint64_t bytes, struct errbuf *why);
/* Like admission_may_take(), for bytes that are already allocated and cannot be split: any size passes if the limit
 * held without them. */
bool admission_may_keep(struct admission *admission, uint64_t bytes, struct errbuf *why);

/* ---- observers -------------------------------------------------------------------------------- */

/* Returns true if reads would be refused for lack of memory. It does not count as a refusal. */
bool admission_is_short(struct admission *admission);
/* Returns true if half of either limit is in use. */
bool admission_is_crowded(struct admission *admission);
struct loop *admission_loop(const struct admission *admission);
struct memory_bounds admission_bounds(const struct admission *admission);

#endif
