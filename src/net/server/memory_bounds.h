/* Every bound that depends on the memory limit. No other code computes with the limit.
 *
 * Why a member stays within twice its --max-memory-bytes:
 *
 *   1. Requests are refused at `write`, so clients take it only slightly beyond the limit.
 *   2. Two kinds of work are large and cannot be refused: deleting keys, also those of an expired lease, and installing
 *      a snapshot. A delete takes about as much memory as the index of its keys, and a snapshot as much as the sender's
 *      index and leases. Both are at most `stored`, and they do not run concurrently.
 *   3. Everything else that cannot be refused has a small share.
 *
 * Without that flag, the bounds are derived from the cgroup. They must not break a workload that fits it, so they apply
 * only to what the key index and the leases leave, and promise nothing about the work of point 2.
 *
 * Threads: pure functions. */
#ifndef NET_MEMORY_BOUNDS_H
#define NET_MEMORY_BOUNDS_H

#include <stdint.h>

/* With a lower limit, a member gives up throughput to stay within it. */
#define MEMORY_AMPLE ((uint64_t)512 << 20)

/* All in bytes. Without a limit they are UINT64_MAX, except for `ample`. */
struct memory_bounds {
    bool has_limit;
    bool is_derived; /* from the cgroup */

    /* Thresholds of memory usage. At or above each: */
    uint64_t stall; /* messages that have stalled are discarded */
    uint64_t trim;  /* free heap pages return to the system */
    uint64_t bulk;  /* large requests and responses are refused */
    uint64_t read;  /* reads are refused, and queues shrink */
    uint64_t write; /* writes are refused; this is the limit */
    /* Above this usage, vital requests pass only if they are very small or within `reserve`. */
    uint64_t vital;

    uint64_t stored; /* of the key index and the leases; writes that add to them are then refused */
    uint64_t reserve; /* while all requests in flight have less, a vital one of any size passes */
    /* Each of: a cache, the entries between two snapshots, rows kept for slow readers, the map of a hash. */
    uint64_t share;
    uint64_t log;  /* of the entries that are kept for members that lag */
    uint64_t gzip; /* of a message that is compressed in one step, which takes three more copies */
    uint64_t measure; /* allocated between two measurements */
    uint64_t ample;   /* the limit, but at most MEMORY_AMPLE */
};

/* `limit` 0: none. */
struct memory_bounds memory_bounds_of(uint64_t limit);

/* Returns the bounds in a cgroup of `cgroup` bytes, while the key index and the leases take `stored`. Only the levels from
 * `stall` to `vital` depend on `stored`. A cgroup below 128 MiB, or 0 for none, gives no limit. */
struct memory_bounds memory_bounds_derived(uint64_t cgroup, uint64_t stored);

/* Returns the bound of a queue of the write path. Writes through other members fill these queues, and refusing this
 * member's clients does not stop them. So a small limit lowers their `usual` bounds in proportion. */
static inline uint64_t memory_bounds_queue(const struct memory_bounds *bounds, uint64_t usual)
{
    return usual * bounds->ample / MEMORY_AMPLE;
}

#endif
