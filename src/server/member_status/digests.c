/* Remembers the digest and the revision after each recent entry in a ring buffer, and computes one state hash at a time
 * (digests.h). A state hash goes from `target` (waiting until that entry is applied) to `running` (on the thread pool)
 * to `result`. */
#include "server/member_status/digests.h"

#include "base/digest.h"

/* The size of the ring buffer. A heartbeat can name an entry that is already applied; if it is older than this, it
 * is not compared, and a later heartbeat names another. */
#define RECENT_ENTRIES 4096

struct recent_entry {
    uint64_t digest;
    int64_t revision;
};

struct digests {
    struct server *server;
    /* Entry i is at i % RECENT_ENTRIES, for first <= i <= last. */
    struct recent_entry recent[RECENT_ENTRIES];
    raft_index first;
    raft_index last;
    int64_t compact_revision; /* as of entry `last` */
    raft_index compacted_at;  /* The compact revision has not changed after this entry. */

    struct state_hash result;
    raft_index target; /* The hash at this entry has yet to begin; 0: none. */
    struct job job;
    struct mvcc_hash *running; /* The thread pool owns it; NULL: no job is in flight. */
    bool is_obsolete;          /* Nobody wants the result of `running`. */
    mono_ns began;
};

raft_index digests_last(const struct digests *digests)
{
    return digests->last;
}

static bool is_remembered(const struct digests *digests, raft_index index)
{
    return index >= digests->first && index <= digests->last &&
           digests->last - index < RECENT_ENTRIES;
}

bool digests_at(const struct digests *digests, raft_index index, uint64_t *out)
{
    if (!is_remembered(digests, index)) {
        return false;
    }
    *out = digests->recent[index % RECENT_ENTRIES].digest;
    return true;
}

/* ---- the state hash -------------------------------------------------------------------------- */

static void state_hash_run(struct job *job)
{
    mvcc_hash_run(CONTAINER_OF(job, struct digests, job)->running);
}

static void state_hash_done(struct job *job)
{
    struct digests *digests = CONTAINER_OF(job, struct digests, job);
    struct server *server = digests->server;
    struct mvcc_hash_result kv;
    uint8_t fields[24];
    mvcc_hash_end(&digests->running, &kv);
    ASSERT(server->working > 0);
    server->working--;
    server__kick(server);
    if (digests->is_obsolete) {
        return;
    }
    put_le64(fields, kv.hash);
    put_le64(fields + 8, (uint64_t)kv.hash_revision);
    put_le64(fields + 16, (uint64_t)kv.compact_revision);
    digests->result.status = STATE_HASH_DONE;
    /* The lowest bit is set because 0 means "no hash". */
    digests->result.hash = fnv1a64(fields, sizeof(fields)) | 1;
    digests->result.took_ns = loop_now(server->loop) - digests->began;
}

static void begin_hash_if_due(struct digests *digests)
{
    struct server *server = digests->server;
    raft_index index = digests->target;
    if (index == 0 || index > digests->last || digests->running != NULL ||
        server->machine->entry.is_in_progress || server->is_stopping) {
        return;
    }
    const struct recent_entry *entry = &digests->recent[index % RECENT_ENTRIES];
    digests->target = 0;
    /* The hash is missed if a compaction has followed the entry, because HashKV depends on the current compact
     * revision. */
    if (!is_remembered(digests, index) || index < digests->compacted_at ||
        mvcc_hash_begin(server->machine->mvcc, entry->revision, &digests->running) != ERR_OK) {
        digests->result.status = STATE_HASH_MISSED;
        return;
    }
    digests->result.digest = entry->digest;
    digests->is_obsolete = false;
    digests->began = loop_now(server->loop);
    digests->job = (struct job){.run = state_hash_run, .done = state_hash_done};
    server->working++;
    executor_submit(env_pool(server->options.env, POOL_HASH), &digests->job);
}

void digests_hash_at(struct digests *digests, raft_index index)
{
    ASSERT(index > 0);
    digests->result = (struct state_hash){.status = STATE_HASH_PENDING};
    digests->target = index;
    digests->is_obsolete = true;
    server__kick(digests->server);
}

const struct state_hash *digests_state_hash(const struct digests *digests)
{
    return &digests->result;
}

/* ---- digests --------------------------------------------------------------------------------- */

void digests_applied(struct server *server)
{
    struct digests *digests = server->member_status->digests;
    const struct machine *machine = server->machine;
    raft_index index = machine->applied;
    ASSERT(index >= digests->last);
    /* Record nothing for an entry that the database already contains, as after a start or with another member's
     * database: the digest and the revision are then those of a later entry. */
    bool is_replayed = index < backend_consistent_index(machine->backend);
    /* The remembered range must have no gap, so it starts again at this entry, or after a replayed one. */
    if (index > digests->last + 1 || is_replayed) {
        digests->first = index + is_replayed;
    }
    digests->last = index;
    if (is_replayed) {
        return;
    }
    digests->recent[index % RECENT_ENTRIES] = (struct recent_entry){
        .digest = backend_digest(machine->backend).sum,
        .revision = mvcc_revision(machine->mvcc),
    };
    if (digests->compact_revision != mvcc_compact_revision(machine->mvcc)) {
        digests->compact_revision = mvcc_compact_revision(machine->mvcc);
        digests->compacted_at = index;
    }
    begin_hash_if_due(digests);
}

void digests_rebase(struct digests *digests, uint64_t digest)
{
    ASSERT(digests->result.status == STATE_HASH_DONE);
    digests_shift(digests, digest - digests->result.digest);
}

void digests_shift(struct digests *digests, uint64_t offset)
{
    backend_correct_digest(digests->server->machine->backend, offset);
    digests->result.digest += offset;
    for (size_t i = 0; i < RECENT_ENTRIES; i++) {
        digests->recent[i].digest += offset;
    }
}

void digests_forget(struct digests *digests)
{
    digests->result = (struct state_hash){.status = STATE_HASH_NONE};
    digests->target = 0;
    digests->is_obsolete = true;
    digests->first = digests->server->machine->applied;
    digests_applied(digests->server);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void digests_turn(struct server *server)
{
    struct digests *digests = server->member_status->digests;
    if (digests->last != server->machine->applied && !server->machine->entry.is_in_progress) {
        digests_applied(digests->server); /* The member has started from a snapshot. */
    }
    begin_hash_if_due(digests);
}

static void digests_load(struct server *server)
{
    server->member_status->digests = BACKGROUND_NEW(server, struct digests);
    server->member_status->digests->server = server;
    server->member_status->digests->first = 1;
}

const struct background_task digests_task = {.load = digests_load, .turn = digests_turn};
