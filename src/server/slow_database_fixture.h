/* For tests in simulated time: makes a member's database disk slow, and leaves its WAL fast. */
#ifndef SERVER_SLOW_DATABASE_FIXTURE_H
#define SERVER_SLOW_DATABASE_FIXTURE_H

#include "server/runtime/runtime.h"

#include "sim/env/sim.h"
#include "storage/backend/backend_priv.h"

/* Set the first three. It must outlive the member. */
struct slow_database {
    uint64_t commit_ns;        /* the syncs of one commit */
    uint64_t bytes_per_second; /* of rows */
    uint64_t job_ns;           /* what every other job takes: sim_env_delay_jobs() */
    struct executor executor;
    struct executor *inner;
    struct backend *backend;
};

static inline void slow_database_submit(struct executor *executor, struct job *job)
{
    struct slow_database *slow = CONTAINER_OF(executor, struct slow_database, executor);
    const struct backend *backend = slow->backend;
    uint64_t ns = slow->job_ns;
    if (job == &backend->job) {
        ns = slow->commit_ns;
        for (size_t i = 0; i < backend->commit_batch_count; i++) {
            ns += backend->commit_batch[i]->bytes * NS_PER_SEC / slow->bytes_per_second;
        }
    }
    sim_env_delay_jobs(backend->options.env, ns);
    executor_submit(slow->inner, job);
    sim_env_delay_jobs(backend->options.env, slow->job_ns);
}

static inline void slow_database_close(struct executor *executor)
{
    executor_close(&CONTAINER_OF(executor, struct slow_database, executor)->inner);
}

/* `pending_bytes_max` replaces the backend's limit, so that a small test reaches it; 0: it stays. */
static inline void slow_database_install(struct slow_database *slow, struct server *server,
                                         uint64_t pending_bytes_max)
{
    static const struct executor_ops ops = {slow_database_submit, slow_database_close};
    slow->backend = server->machine->backend;
    slow->inner = slow->backend->executor;
    slow->executor.ops = &ops;
    slow->backend->executor = &slow->executor;
    if (pending_bytes_max > 0) {
        slow->backend->options.pending_bytes_max = pending_bytes_max;
    }
}

static inline uint64_t slow_database_pending(const struct slow_database *slow)
{
    struct backend_stats stats;
    backend_stats(slow->backend, &stats);
    return stats.pending_bytes;
}

#endif
