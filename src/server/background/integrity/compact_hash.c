/* Computes a hash at each compaction, over the rows up to the compaction's revision as they were before it, and
 * keeps the last few. A HashKV request for such a revision thus gets the same response as before the compaction, and
 * members can compare what they have compacted (corruption.c).
 *
 * Compatibility: upstream etcd computes the hash while it removes the rows. Here a job hashes a view of the store,
 * and the removal waits for it: no page can be reused while the view is open, so the file would grow by every page
 * that the removal copies. */
#include "server/background/tasks.h"

#include "server/background/integrity/integrity.h"

#define STORED_HASHES_MAX 10 /* Source: etcd's hashStorageMaxSize. */

struct compact_hashes {
    struct server *server;
    struct mvcc_hash_result kept[STORED_HASHES_MAX]; /* oldest first */
    size_t count;
    struct mvcc_hash *hash; /* in progress, or NULL */
    int64_t revision;       /* of the hash in progress; 0 if the store was replaced meanwhile */
    struct job job;
};

static void hash_run(struct job *job)
{
    mvcc_hash_run(CONTAINER_OF(job, struct compact_hashes, job)->hash);
}

static void store_hash(struct compact_hashes *hashes, const struct mvcc_hash_result *result)
{
    if (hashes->count == STORED_HASHES_MAX) {
        memmove(hashes->kept, hashes->kept + 1, (STORED_HASHES_MAX - 1) * sizeof(hashes->kept[0]));
        hashes->count--;
    }
    hashes->kept[hashes->count++] = *result;
    LOG_INFO(&hashes->server->log, "storing new hash", log_u64("hash", result->hash),
             log_i64("revision", result->hash_revision),
             log_i64("compact-revision", result->compact_revision));
}

static void hash_done(struct job *job)
{
    struct compact_hashes *hashes = CONTAINER_OF(job, struct compact_hashes, job);
    struct server *server = hashes->server;
    struct mvcc_hash_result result;
    mvcc_hash_end(&hashes->hash, &result);
    ASSERT(server->working > 0);
    server->working--;
    if (hashes->revision != 0) {
        store_hash(hashes, &result);
    }
    server__kick(server); /* Requests may be waiting for this hash. */
}

/* Returns true if the hash, which reads the whole file, should be skipped. Peers that compare hashes ignore a member
 * without it, because that member reports a different compact revision. */
static bool is_too_costly(const struct server *server)
{
    struct backend_stats stats;
    backend_stats(server->machine->backend, &stats);
    return stats.size_in_use > server->tasks->compaction_hash_bytes_max &&
           !server->config->gates[CONFIG_GATE_COMPACT_HASH_CHECK];
}

bool compact_hashes_begin(struct compact_hashes *hashes)
{
    struct server *server = hashes->server;
    struct mvcc *store = server->machine->mvcc;
    if (hashes->hash != NULL) {
        return false;
    }
    if (!mvcc_hash_compaction_is_due(store) || is_too_costly(server)) {
        return true;
    }
    mvcc_hash_compaction_begin(store, &hashes->hash);
    hashes->revision = mvcc_compact_revision(store);
    hashes->job = (struct job){.run = hash_run, .done = hash_done};
    server->working++;
    executor_submit(env_pool(server->options.env, POOL_HASH), &hashes->job);
    return false;
}

bool compact_hashes_is_pending(const struct server *server, int64_t revision)
{
    const struct compact_hashes *hashes = server->tasks->compact_hashes;
    const struct mvcc *store = server->machine->mvcc;
    return revision > 0 &&
           ((hashes->hash != NULL && hashes->revision == revision) ||
            (mvcc_hash_compaction_is_due(store) && mvcc_compact_revision(store) == revision));
}

void compact_hashes_forget(struct compact_hashes *hashes)
{
    hashes->count = 0;
    hashes->revision = 0;
}

const struct mvcc_hash_result *compact_hashes_at(const struct compact_hashes *hashes, size_t age)
{
    return age < hashes->count ? &hashes->kept[hashes->count - 1 - age] : NULL;
}

const struct mvcc_hash_result *compact_hashes_find(const struct server *server, int64_t revision)
{
    const struct compact_hashes *hashes = server->tasks->compact_hashes;
    for (size_t i = 0; i < hashes->count; i++) {
        if (hashes->kept[i].hash_revision == revision) {
            return &hashes->kept[i];
        }
    }
    return NULL;
}

static void load(struct server *server)
{
    server->tasks->compact_hashes = BACKGROUND_NEW(server, struct compact_hashes);
    server->tasks->compact_hashes->server = server;
}

const struct background_task compact_hash_task = {.load = load};
