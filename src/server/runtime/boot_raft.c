/* Builds the Raft state machine and the membership of a starting member from what storage holds. */
#include "server/runtime/boot.h"

#include "base/knob.h"
#include "base/planted.h"

#include <inttypes.h>

static void log_raft_message(void *priv, enum raft_trace_level level, const char *line)
{
    static const enum log_level levels[] = {
        [RAFT_DEBUG] = LOG_LEVEL_DEBUG,
        [RAFT_INFO] = LOG_LEVEL_INFO,
        [RAFT_WARN] = LOG_LEVEL_WARN,
        [RAFT_ERROR] = LOG_LEVEL_ERROR,
    };
    const struct server *server = priv;
    struct log log = {.core = server->log.core, .name = "raft"};
    LOG_AT(&log, levels[level], line);
}

raft_index boot__known_commit(const struct boot *boot)
{
    raft_index last = boot->snap.index + boot->contents.entry_count;
    raft_index database_index = boot__logged_index(boot);
    raft_index wal_commit = boot->contents.hard_state.commit;
    return database_index > wal_commit && database_index <= last ? database_index : wal_commit;
}

FALLIBLE boot__make_raft(struct boot *boot, struct raft **out)
{
    struct server *server = boot->server;
    struct raft_config config =
        raft_config_default(server->machine->member_id, env_random_u64(server->options.env));
    config.election_ticks = (uint32_t)boot->config->election_ticks;
    config.pre_vote = boot->config->pre_vote;
    config.message_bytes_max = KNOB(message_bytes, config.message_bytes_max);
    config.inflight_bytes_max =
        PLANTED(unbounded_inflight)
            ? 0
            : memory_bounds_queue(&server->memory, SERVER_INFLIGHT_BYTES_MAX);
    config.repeats_probes_empty = !PLANTED(probe_resent);
    config.persists_max = (uint32_t)KNOB(wal_writes, 256);
    config.saves_messages = true;
    config.syncs_conf_commits = true;
    config.trace = log_raft_message;
    config.trace_priv = server;
    if (boot->has_snap) {
        struct raft_payload *data = raft_payload_copy(boot->snap.data);
        boot->snapshot =
            raft_snapshot_new(boot->snap.index, boot->snap.term, &boot->snap.conf_state, data);
        raft_payload_unref(&data);
        config.snapshot = boot->snapshot;
        machine_start_at(server->machine, boot->snap.index, &boot->snap.conf_state);
    }
    config.hard_state = boot->contents.hard_state;
    config.hard_state.commit = boot__known_commit(boot);
    if (PLANTED(commit_forgotten)) {
        config.hard_state.commit = boot->snap.index;
    }
    if (PLANTED(forget_vote)) {
        config.hard_state.vote = RAFT_NONE;
    }
    config.entries = boot->contents.entries;
    config.entry_count = boot->contents.entry_count;
    /* Discard the entries of an initial member of --join whose WAL has no hard state: a power loss has torn its
     * first write. They are written again, because the other hosts may be waiting for this one's member list. That
     * is safe, since this member has neither voted nor acknowledged. */
    if (server->options.joined != NULL && boot__is_initial_member(boot) &&
        !boot->contents.has_hard_state) {
        config.entry_count = 0;
    }
    struct errbuf cause;
    enum err err = raft_new(&config, &cause, out);
    if (err == ERR_CORRUPT) {
        return errf(
            boot->why, err,
            "the WAL in %s is corrupt (%s): restore this member from a snapshot or replace it",
            config_wal_dir(boot->config), cause.text);
    }
    return err == ERR_OK ? ERR_OK : errf(boot->why, err, "%s", cause.text);
}

FALLIBLE boot__bootstrap_raft(struct boot *boot, struct raft *raft)
{
    struct raft_payload *payloads[RAFT_MEMBERS_MAX];
    size_t count = member_set_count(boot->initial_cluster.members);
    for (size_t i = 0; i < count; i++) {
        payloads[i] = initial_cluster_entry(member_set_at(boot->initial_cluster.members, i));
    }
    enum err err = raft_bootstrap(raft, payloads, count);
    for (size_t i = 0; i < count; i++) {
        raft_payload_unref(&payloads[i]);
    }
    return err == ERR_OK
               ? ERR_OK
               : errf(boot->why, err, "cannot write the new cluster's initial entries to the WAL");
}

FALLIBLE boot__load_members(struct boot *boot)
{
    struct slice v2_store_json = boot->has_snap ? boot->snap.data : SLICE_EMPTY;
    enum err err = machine_load_document(boot->server->machine, v2_store_json, boot->why);
    return err == ERR_OK ? ERR_OK
                         : err_wrap(boot->why, err, "snapshot at %" PRIu64, boot->snap.index);
}

struct member_status_origin boot__origin_of(const struct boot *boot, const struct raft_status *raft)
{
    struct member_status_origin origin = {
        .membership_at = boot__logged_index(boot),
        .is_restored = raft->last_index != 0 && raft->last_index == boot->summary.restored_at,
        /* Forced now, or earlier with no election since. */
        .is_forced = boot->config->force_new_cluster ||
                     (boot->summary.recovered_in > INITIAL_TERM &&
                      boot->summary.recovered_in == raft->hard_state.term),
        .was_recovered =
            (boot->config->force_new_cluster && boot->has_log) || boot->summary.recovered_in != 0,
        .lost_index = boot->lost_index,
    };
    /* Raise membership_at to the last committed membership change in the WAL. */
    for (size_t i = 0; i < boot->contents.entry_count; i++) {
        const struct raft_entry *entry = &boot->contents.entries[i];
        if (entry->type != RAFT_ENTRY_NORMAL && entry->index > origin.membership_at &&
            entry->index <= raft->hard_state.commit) {
            origin.membership_at = entry->index;
        }
    }
    return origin;
}
