/* Reports the Raft messages that were dropped as invalid, and detects that this member's disk was rolled back.
 *
 * A leader's heartbeat commits no more than this member has acknowledged in the leader's term, and this member
 * acknowledges only when the term and the entries are durable. Within a term, no acknowledged entry is ever
 * truncated. So a heartbeat that commits beyond the end of the log, or in a term that this member has not seen,
 * proves that durable state is gone. A crash, a power loss, a slow disk and a snapshot cannot cause that.
 *
 * A member that has since committed entries with another leader may hold their only copy, and may belong to a
 * working majority. One heartbeat does not stop it: the sender has to prove a majority (divergence.h).
 *
 * A leader knows only the acknowledgements of its own term. If the leader has changed since the member last ran,
 * the rollback goes unnoticed, and the member catches up like any other that was down.
 *
 * A member that restarts on a disk image from when it was the only voter elects itself. It learns of the real cluster
 * from that cluster's leader, or from the endpoints of --join (survey.c).
 *
 * A member that detects a rollback writes the "mark", the file member/rolled-back, and exits. That also happens if
 * an operator reverts all disks and starts one host too early. So a member that restarts with the
 * mark requests a read index from the leader, and takes no part in Raft until it has one. An index below the lost entry
 * proves that a majority has lost it too, and lifts the mark. At any other index the member exits again.
 *
 * Compatibility: upstream panics on a heartbeat that commits beyond the end of its log. */
#include "server/member_status/member_status_priv.h"

#include "base/planted.h"
#include "datadir/rollback.h"
#include "raft/conflict.h"
#include "server/member_status/divergence.h"
#include "server/member_status/forks.h"

#include <inttypes.h>

struct guard {
    struct metric *invalid_total;
    uint64_t logged_count; /* the number of invalid messages at the last log line */
    mono_ns next_log_at;   /* rate limit for the log of invalid messages */
    mono_ns next_error_at; /* rate limit for all other log lines */
    raft_index lost_index; /* the entry that this member has acknowledged and lost; 0: none */
    uint64_t context;      /* It identifies the read index requests of a marked member. */
    mono_ns next_request_at;
};

static bool may_log_error(struct server *server)
{
    return member_status__may_log(server, &server->member_status->guard->next_error_at);
}

static void log_invalid(struct server *server)
{
    struct guard *guard = server->member_status->guard;
    const struct raft_invalid *invalid = raft_last_invalid(node_raft(server->node));
    metric_set(guard->invalid_total, (double)invalid->count);
    if (invalid->count == guard->logged_count ||
        !member_status__may_log(server, &guard->next_log_at)) {
        return;
    }
    LOG_WARN(&server->log, "dropped invalid Raft messages",
             log_u64("count", invalid->count - guard->logged_count),
             log_str("last-message-type", raft_message_type_name(invalid->type)),
             log_hex("last-from", invalid->from), log_str("last-reason", invalid->reason));
    guard->logged_count = invalid->count;
}

/* `has_published` is required because the applied membership is current only from then on. */
bool guard_leads_alone_unaware_of(const struct server *server, member_id id)
{
    const struct member_set *members = server->machine->members;
    return server->is_leader && server->has_published &&
           server->machine->conf_state.voters.count == 1 && member_set_find(members, id) == NULL &&
           !member_set_is_removed(members, id);
}

/* Every member was added through the log, so this member's disk is the old one if it has never heard of `other`.
 * That does not follow after a restore or a forced new cluster, where the conflict is only logged. */
void guard_report_unknown_member(struct server *server, member_id other)
{
    struct errbuf detail;
    if (server->member_status->origin.was_recovered) {
        if (may_log_error(server)) {
            LOG_ERROR(&server->log,
                      "a machine serves under the ID of this restored or forced cluster, but is no "
                      "member",
                      log_hex("remote-member-id", other),
                      log_str("remedy", "stop the side that has the outdated data"));
        }
        return;
    }
    errf(&detail, ERR_OK,
         "this member was started on an old copy of its data directory, from before the cluster "
         "added member %" PRIx64,
         other);
    (void)member_status_report(server, EVIDENCE_LOST_ENTRIES, detail.text);
}

bool guard_report_if_second_leader(struct server *server, const struct raft_message *message)
{
    const struct raft *raft = node_raft(server->node);
    if ((message->type != RAFT_MSG_HEARTBEAT && message->type != RAFT_MSG_APP) ||
        raft_get_state(raft) != RAFT_LEADER || message->term != raft_current_term(raft) ||
        message->to != server->machine->member_id || message->from == message->to) {
        return false;
    }
    if (guard_leads_alone_unaware_of(server, message->from)) {
        guard_report_unknown_member(server, message->from);
    } else if (may_log_error(server)) {
        LOG_ERROR(&server->log,
                  "another member leads in the same term; the disk of a voter was rolled back",
                  log_hex("other-leader", message->from), log_u64("term", message->term),
                  log_str("remedy", "stop the member that was rolled back, and replace it"));
    }
    return true;
}

void guard_on_other_history(struct server *server, const struct raft_message *message)
{
    if (guard_leads_alone_unaware_of(server, message->from)) {
        guard_report_unknown_member(server, message->from);
    } else {
        divergence_on_conflict(server, message);
    }
}

void guard_on_invalid_message(struct server *server, const struct raft_message *message)
{
    const struct raft_invalid *invalid = raft_last_invalid(node_raft(server->node));
    log_invalid(server);
    if (invalid->reason == raft_reason_conflict) {
        divergence_on_conflict(server, message);
    }
    if (invalid->reason == raft_reason_follower_ahead && may_log_error(server)) {
        LOG_ERROR(&server->log,
                  "a member has committed entries that this leader lacks; if a disk was rolled "
                  "back, that member may hold the only copy of acknowledged writes",
                  log_hex("member-id", message->from));
    }
    /* The heartbeat commits entries that this member has acknowledged and no longer has. The member exits, unless it
     * has since committed entries with another leader. */
    if (message->type == RAFT_MSG_HEARTBEAT &&
        raft_last_invalid(node_raft(server->node))->is_log_lost && !PLANTED(rollback_ignored)) {
        struct raft_status raft;
        struct errbuf evidence;
        if (forks_leader_may_lack_commits(server, message) && !PLANTED(stale_leader_stops)) {
            divergence_on_conflict(server, message);
            return;
        }
        raft_status(node_raft(server->node), &raft);
        errf(&evidence, ERR_OK,
             "this member (%" PRIx64
             ") has lost acknowledged writes: it acknowledged entry %" PRIu64 " in term %" PRIu64
             ", but its WAL now ends at entry %" PRIu64,
             server->machine->member_id, message->commit, message->term, raft.last_index);
        server->member_status->guard->lost_index = message->commit;
        (void)member_status_report(server, EVIDENCE_LOST_ENTRIES, evidence.text);
    }
}

/* ---- a restart with the mark ----------------------------------------------------------------- */

raft_index guard_lost_index(const struct server *server)
{
    return server->member_status->guard->lost_index;
}

/* Handles the leader's read index on a marked member: exits again if the cluster has the lost entry, and otherwise
 * deletes the mark. */
static void on_read_index(struct server *server, const struct raft_message *response)
{
    struct errbuf text;
    if (response->index >= guard_lost_index(server)) {
        errf(&text, ERR_OK,
             "this member (%" PRIx64 ") has lost entry %" PRIu64 ", which it had acknowledged",
             server->machine->member_id, guard_lost_index(server));
        (void)member_status_report(server, EVIDENCE_LOST_ENTRIES, text.text);
        return;
    }
    LOG_WARN(&server->log, "the majority was rolled back too; this member continues",
             log_u64("lost-index", guard_lost_index(server)),
             log_u64("leader-commit-index", response->index));
    if (rollback_clear(server->config, server->options.env->disk, &text) != ERR_OK) {
        fatal("cannot delete member/rolled-back: %s", text.text);
    }
    server->member_status->guard->lost_index = 0;
    (void)member_status_report(server, EVIDENCE_CLUSTER_REVERTED, NULL);
}

bool guard_intercepts(struct server *server, const struct raft_message *message)
{
    struct guard *guard = server->member_status->guard;
    if (guard->lost_index == 0) {
        return false;
    }
    if (guard->context != 0 && divergence_is_response(message, guard->context)) {
        on_read_index(server, message);
    } else if (message->type == RAFT_MSG_HEARTBEAT &&
               loop_now(server->loop) >= guard->next_request_at) {
        guard->context = guard->context != 0 ? guard->context : id_generator_next(&server->ids);
        guard->next_request_at = loop_now(server->loop) + SERVER_READ_RETRY_NS;
        divergence_request_read_index(server, message->from, guard->context);
    }
    return true;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void guard_tick(struct server *server)
{
    log_invalid(server);
    if (server->member_status->state.phase == PHASE_MARKED && may_log_error(server)) {
        struct errbuf why;
        rollback_explain(server->config, SIDE_FILE_ROLLED_BACK, "from an earlier start", &why);
        LOG_ERROR(&server->log,
                  "not voting or serving until a leader shows that the cluster was rolled back too",
                  log_error(why.text));
    }
}

static void guard_load(struct server *server)
{
    server->member_status->guard = BACKGROUND_NEW(server, struct guard);
    server->member_status->guard->lost_index = server->member_status->origin.lost_index;
    server->member_status->guard->invalid_total =
        metrics_counter(server->options.metrics, "etcdc_server_invalid_raft_messages_total",
                        "Raft messages from other members that were dropped as invalid.", "");
}

const struct background_task guard_task = {.load = guard_load, .tick = guard_tick};
