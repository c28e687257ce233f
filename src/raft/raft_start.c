/* Creates a Raft node from its configuration and its stored state, after validating both, and
 * frees it. */
#include "raft/raft_priv.h"

#define MESSAGE_BYTES_DEFAULT (UINT64_C(1) << 20)
#define INFLIGHT_DEFAULT 512

struct raft_config raft_config_default(raft_id id, uint64_t seed)
{
    return (struct raft_config){
        .id = id,
        .election_ticks = 10,
        .heartbeat_ticks = 1,
        .message_bytes_max = MESSAGE_BYTES_DEFAULT,
        .inflight_max = INFLIGHT_DEFAULT,
        .check_quorum = true,
        .pre_vote = true,
        .seed = seed,
    };
}

/* Validates the configuration, and replaces zeros with their defaults. */
static FALLIBLE config_normalise(struct raft_config *config, struct errbuf *errbuf)
{
    if (config->id == RAFT_NONE || config->id >= UINT64_MAX - 1) {
        return errf(errbuf, ERR_INVALID, "raft: %" PX " cannot be a member's id", config->id);
    }
    if (config->heartbeat_ticks == 0) {
        return errf(errbuf, ERR_INVALID, "raft: heartbeat tick must be greater than 0");
    }
    if (config->election_ticks <= config->heartbeat_ticks) {
        return errf(errbuf, ERR_INVALID, "raft: election tick must be greater than heartbeat tick");
    }
    if (config->election_ticks > UINT32_MAX / 4) {
        return errf(errbuf, ERR_INVALID,
                    "raft: --election-timeout is too many times longer than --heartbeat-interval");
    }
    if (config->inflight_max == 0) {
        return errf(errbuf, ERR_INVALID, "raft: max inflight messages must be greater than 0");
    }
    if (config->committed_bytes_max == 0) {
        config->committed_bytes_max = config->message_bytes_max;
    }
    if (config->committed_bytes_max == 0) {
        return errf(errbuf, ERR_INVALID, "raft: max message size must be greater than 0");
    }
    if (config->uncommitted_bytes_max == 0) {
        config->uncommitted_bytes_max = RAFT_NO_LIMIT;
    }
    if (config->inflight_bytes_max == 0) {
        config->inflight_bytes_max = RAFT_NO_LIMIT;
    }
    if (config->inflight_bytes_max < config->message_bytes_max) {
        return errf(errbuf, ERR_INVALID, "raft: max inflight bytes must be >= max message size");
    }
    return ERR_OK;
}

/* Drops the stored entries if no term and no snapshot was stored. A member's first write includes its term, so they
 * are the remains of a torn first write, and no message depends on them. This matters at bootstrap: two members that
 * had kept only the first two of five initial membership entries would consider themselves a majority. */
static void drop_torn_first_write(struct raft_config *config)
{
    if (config->hard_state.term == 0 && config->snapshot == NULL) {
        config->entries = NULL;
        config->entry_count = 0;
    }
}

/* Validates the stored snapshot, entries and hard state against each other. */
static FALLIBLE check_stored_state(const struct raft_config *config, struct errbuf *errbuf)
{
    raft_index base = config->snapshot == NULL ? 0 : config->snapshot->index;
    raft_term term = config->snapshot == NULL ? 0 : config->snapshot->term;
    raft_index last = base + config->entry_count;
    for (size_t i = 0; i < config->entry_count; i++) {
        const struct raft_entry *entry = &config->entries[i];
        if (entry->index != base + 1 + i) {
            return errf(errbuf, ERR_CORRUPT, "raft: entry %" PU " is where entry %" PU " should be",
                        entry->index, base + 1 + (raft_index)i);
        }
        if (entry->term < term || (unsigned)entry->type > RAFT_ENTRY_CONF_CHANGE_V2) {
            return errf(errbuf, ERR_CORRUPT, "raft: entry %" PU " has an impossible term or type",
                        entry->index);
        }
        term = entry->term;
    }
    const struct raft_hard_state *hard = &config->hard_state;
    if (hard->commit > last) {
        return errf(errbuf, ERR_CORRUPT,
                    "raft: commit index %" PU " is after the last entry, %" PU
                    ": the Raft log may have been truncated or lost",
                    hard->commit, last);
    }
    if (hard->term >= RAFT_QUANTITY_MAX || last >= RAFT_QUANTITY_MAX) {
        return errf(errbuf, ERR_CORRUPT,
                    "raft: the stored state is corrupt: the term or the last log index is "
                    "impossibly large");
    }
    /* The commit index is stored lazily, so the snapshot may be ahead of it. */
    raft_index committed = MAX(hard->commit, base);
    if (config->applied != 0 && (config->applied < base || config->applied > committed)) {
        return errf(errbuf, ERR_CORRUPT,
                    "raft: applied index %" PU " is out of range [%" PU ", %" PU "]",
                    config->applied, base, committed);
    }
    return ERR_OK;
}

/* The configuration to start in: the caller's, the snapshot's, or none. */
static FALLIBLE initial_conf_state(const struct raft_config *config, struct errbuf *errbuf,
                                   struct raft_conf_state *out)
{
    struct raft_conf_state conf_state = {0};
    if (config->conf_state != NULL) {
        conf_state = *config->conf_state;
    } else if (config->snapshot != NULL) {
        conf_state = config->snapshot->conf_state;
    }
    if (!raft_conf_state_is_valid(&conf_state)) {
        return errf(errbuf, ERR_CORRUPT,
                    "raft: the stored membership configuration is inconsistent");
    }
    *out = conf_state;
    return ERR_OK;
}

static void restore_log(struct raft *raft, const struct raft_config *config)
{
    struct raft_snapshot *snapshot = config->snapshot;
    struct raftlog *log = &raft->log;
    raftlog_init(log, snapshot == NULL ? 0 : snapshot->index, snapshot == NULL ? 0 : snapshot->term,
                 config->committed_bytes_max, raft->trace);
    log->saved = raft_snapshot_ref(snapshot);
    for (size_t i = 0; i < config->entry_count; i++) {
        const struct raft_entry *entry = &config->entries[i];
        raftlog_push(log, entry->term, entry->type, entry->payload);
    }
    /* All restored entries are already durable. */
    log->offset = log->last + 1;
    log->in_progress = log->last + 1;
}

/* Logs upstream's "newRaft" line. */
static void trace_new(const struct raft *raft)
{
    if (raft->trace.fn == NULL) {
        return;
    }
    struct buf peers = {0};
    struct raft_id_set voters = quorum_ids(&raft->tracker.config.voters);
    for (uint32_t i = 0; i < voters.count; i++) {
        buf_printf(&peers, "%s%" PX, i == 0 ? "" : ",", voters.ids[i]);
    }
    TRACE(raft, RAFT_INFO,
          "newRaft %" PX " [peers: [%s], term: %" PU ", commit: %" PU ", applied: %" PU
          ", lastindex: %" PU ", lastterm: %" PU "]",
          raft->config.id, buf_cstr(&peers), raft->term, raft->log.committed, raft->log.applied,
          raft->log.last, raftlog_last_term(&raft->log));
    buf_fini(&peers);
}

FALLIBLE raft_new(const struct raft_config *config, struct errbuf *errbuf, struct raft **out)
{
    struct raft_config normalised = *config;
    struct raft_conf_state conf_state;
    TRY(config_normalise(&normalised, errbuf));
    drop_torn_first_write(&normalised);
    TRY(check_stored_state(&normalised, errbuf));
    TRY(initial_conf_state(&normalised, errbuf, &conf_state));

    struct raft *raft = NEW(struct raft);
    raft->config = normalised;
    raft->trace = (struct raft_trace){.fn = config->trace, .priv = config->trace_priv};
    raft->rng = config->seed;
    restore_log(raft, &normalised);
    tracker_init(&raft->tracker, normalised.inflight_max, normalised.inflight_bytes_max);
    struct tracker_config members = tracker_config_from(&conf_state);
    raft__conf_switch(raft, &members);
    raft->term = normalised.hard_state.term;
    raft->vote = normalised.hard_state.vote;
    if (raft->term > 0 && raft->term < raftlog_last_term(&raft->log)) {
        /* Adopt the term of the last entry: the write of the entries or the snapshot was torn before its hard state.
         * Clear the vote, because a vote in that term would have been durable before the entries. */
        raft->term = raftlog_last_term(&raft->log);
        raft->vote = RAFT_NONE;
    }
    raftlog_commit_to(&raft->log, normalised.hard_state.commit);
    /* Commit the membership changes that are followed by another one, which proves that they were committed. A torn
     * write may have lost that commit index. */
    raft__commit_proven(raft);
    /* Set this only now, so that the commits above, which follow from what is on disk, request no sync. */
    raft->log.syncs_conf_commits = normalised.syncs_conf_commits;
    if (normalised.applied > 0) {
        (void)raftlog_applied_to(&raft->log, normalised.applied);
    }
    raft__become_follower(raft, raft->term, RAFT_NONE);
    /* Mark the current state as handed to the caller, so that the first Ready reports only changes. */
    raft->soft_handed = raft__soft_state(raft);
    raft->hard_handed = normalised.hard_state;
    raft->hard_handed.commit = raft->log.committed;
    trace_new(raft);
    /* The stored state was only borrowed for this call. */
    raft->config.snapshot = NULL;
    raft->config.conf_state = NULL;
    raft->config.entries = NULL;
    raft->config.entry_count = 0;
    *out = raft;
    return ERR_OK;
}

void raft_free(struct raft **raft_ptr)
{
    struct raft *raft = *raft_ptr;
    *raft_ptr = NULL;
    if (raft == NULL) {
        return;
    }
    raft__outbox_fini(&raft->now);
    raft__outbox_fini(&raft->after);
    raft__read_queue_fini(&raft->reads_pending);
    raft__read_queue_fini(&raft->reads_unconfirmed);
    mem_free(raft->read_states);
    arena_fini(&raft->read_arena);
    tracker_fini(&raft->tracker);
    raftlog_fini(&raft->log);
    mem_free(raft);
}
