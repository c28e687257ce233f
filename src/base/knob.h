/* Knobs: limits that the simulator changes per seed, so that a small run reaches them.
 *
 *   #define QUEUE_BYTES_MAX KNOB(queue_bytes, (uint64_t)64 << 20)
 *
 * Compiled in only with Meson's -Dplanted=true, like planted bugs (base/planted.h), and global to the
 * process for the same reason. In every other build the macro is its second argument.
 *
 * Threads: set them before others are started. */
#ifndef BASE_KNOB_H
#define BASE_KNOB_H

#include <stdint.h>

/* Each is documented where KNOB() names it. 0 selects the product's value. */
struct knobs {
    uint64_t message_bytes;  /* at most inflight_bytes */
    uint64_t inflight_bytes; /* well below peer_queue_bytes */
    uint64_t peer_queue_bytes;
    uint64_t proposal_batch_bytes;
    uint64_t wal_ns_per_byte;
    uint64_t wal_late_ns;
    uint64_t wal_backlog_bytes;
    uint64_t wal_writes;
    uint64_t read_retry_ns;
    uint64_t lease_forwards;
    uint64_t expiry_window; /* at most the product's */
    uint64_t lock_waits;
    uint64_t log_compaction_step;
    uint64_t log_release_bytes;
    uint64_t purge_ns;
    uint64_t compaction_debt;
    uint64_t retained_bytes;
    uint64_t read_ahead_bytes;
    uint64_t watch_window_rows;
    uint64_t watch_recent_bytes_min;
    uint64_t confirm_every_ms;
};

#ifdef PLANTED_BUGS
extern struct knobs knob_values;
#define KNOB(name, value) (knob_values.name != 0 ? knob_values.name : (value))
#else
#define KNOB(name, value) (value)
#endif

/* Call it while no member runs. Returns false if this build has no knobs. */
bool knobs_set(const struct knobs *knobs);

#endif
