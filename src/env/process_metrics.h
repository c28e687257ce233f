/* Go's process_* series, and etcd's os_fd_*, of the process that `info` describes.
 *
 * Threads: loop thread only. */
#ifndef ENV_PROCESS_METRICS_H
#define ENV_PROCESS_METRICS_H

#include "base/metrics.h"
#include "env/posix/posix.h"

struct process_metrics;
struct process_metrics *process_metrics_new(struct metrics *metrics,
                                            void (*info)(struct process_info *out));
/* Call it only if the registry will not be collected again. */
void process_metrics_free(struct process_metrics **process);

#endif
