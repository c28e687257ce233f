/* Defers the commits of a trickle of writes.
 *
 * Even for one row, a commit writes about six pages and syncs twice. The WAL makes writes durable, so waiting loses
 * nothing. But sizes and the quota follow the file, and scripts write and then copy it. So only a few bytes wait, and only
 * in a *run*: a sequence of changes of keys and leases, which a quiet period or any other change ends. */
#include "storage/backend/backend_priv.h"

#include "base/budget.h"

#define QUIET_NS (2 * NS_PER_SEC)
/* The first commits of a run are not deferred. Pages that a compaction has freed count as in use until the second. */
#define PROMPT_COMMITS 2
/* Up to this one, a commit waits only until the writes pause for a batch interval. */
#define EARLY_COMMITS 10
#define BYTES_MIN ((uint64_t)64 << 10)
#define BYTES_MAX ((uint64_t)1 << 20)
#define SIZE_PARTS 200
/* In half-filled pages and their branches, rows take less than this many times their bytes. */
#define GROWTH_MAX 4
/* Each view seals a batch, and a read searches all batches. */
#define DEFERRED_BATCHES_MAX 8

void backend__defer_note(struct backend *backend, bool is_deferrable)
{
    struct deferral *deferral = &backend->deferral;
    mono_ns now = backend__now(backend);
    if (!is_deferrable || now - deferral->written_at >= QUIET_NS) {
        deferral->early_commits = 0;
    }
    deferral->written_at = now;
}

static bool is_little_pending(const struct backend *backend)
{
    uint64_t size = bolt_tx_size(backend->tree);
    uint64_t pending = backend->sealed_weight + backend->open->weight;
    uint64_t waiting = pending - (backend->is_committing ? backend->commit_weight : 0);
    return (waiting < BYTES_MIN || waiting < budget_least(size / SIZE_PARTS, BYTES_MAX)) &&
           size + GROWTH_MAX * (pending + BYTES_MIN) < backend->options.quota_bytes &&
           backend->batch_count <= DEFERRED_BATCHES_MAX;
}

mono_ns backend__defer(struct backend *backend)
{
    struct deferral *deferral = &backend->deferral;
    mono_ns now = backend__now(backend);
    uint64_t interval_ns = backend->options.batch_interval_ms * NS_PER_MS;
    mono_ns pause_at = deferral->written_at + interval_ns;
    if (deferral->early_commits < (now >= pause_at ? EARLY_COMMITS : PROMPT_COMMITS)) {
        deferral->early_commits++;
        return 0;
    }
    if (deferral->since == 0) {
        deferral->since = now - interval_ns;
    }
    mono_ns due_at = budget_least(deferral->since + backend->options.deferral_ms * NS_PER_MS,
                                  deferral->written_at + QUIET_NS);
    /* A defragmentation hurries only while nothing is pending. */
    if (now >= due_at || backend->space != BACKEND_SPACE_OK || !is_little_pending(backend) ||
        backend_is_defragmenting(backend)) {
        return 0;
    }
    bool awaits_pause = deferral->early_commits < EARLY_COMMITS;
    return budget_least(awaits_pause ? pause_at : now + interval_ns, due_at);
}

bool backend_is_deferring(const struct backend *backend)
{
    return backend->deferral.since != 0;
}
