/* Reports the Raft messages that were dropped as invalid, and stops a member whose disk was rolled back.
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
 * Three consequences of an unnoticed rollback are detected here, too:
 *
 *   - A member that has committed other entries than the majority (divergence.h) exits, and keeps its data
 *     directory.
 *   - An image from when its member was the only voter elects itself. It learns of the real cluster from a leader
 *     of its own term, or from the endpoints of --join.
 *   - The endpoints of --join serve another cluster, as after a restore or a first start without that flag.
 *
 * Compatibility: upstream panics on such a heartbeat. */
#include "server/background/guard.h"

#include "base/planted.h"
#include "bootstrap/join_survey.h"
#include "datadir/rollback.h"
#include "raft/conflict.h"
#include "server/background/divergence.h"
#include "server/background/duties.h"
#include "server/background/forks.h"

#include <inttypes.h>

#define LOG_INTERVAL_NS (10 * NS_PER_SEC)
#define SURVEY_NS (5 * NS_PER_SEC)
#define EXIT_DELAY_NS (500 * NS_PER_MS) /* The report to the leader needs time to leave. */
#define BEYOND_ANY_LOG ((raft_index)1 << 48)

struct guard {
    struct metric *invalid_total;
    uint64_t logged_count;
    mono_ns next_log_at;
    bool is_rolled_back;
    bool is_reported; /* The owner of the server has been asked to stop it. */
    mono_ns next_error_at;
    mono_ns exit_at; /* A diverged member exits then with `exit_reason`; 0: never. */
    struct errbuf exit_reason;
    struct join_survey *survey;
    mono_ns next_survey_at;
    uint64_t foreign_cluster;           /* The survey has found this other cluster last. */
    struct raft_id_set foreign_members; /* These members of it have responded. */
};

bool server__is_rolled_back(const struct server *server)
{
    return server->duties->guard->is_rolled_back || server->duties->guard->exit_at != 0;
}

/* Limits the rate of the errors that repeat with every message or survey. */
static bool may_log_error(struct server *server)
{
    mono_ns now = loop_now(server->loop);
    if (now < server->duties->guard->next_error_at) {
        return false;
    }
    server->duties->guard->next_error_at = now + LOG_INTERVAL_NS;
    return true;
}

static void log_invalid(struct server *server)
{
    struct guard *guard = server->duties->guard;
    const struct raft_invalid *invalid = raft_last_invalid(node_raft(server->node));
    metric_set(guard->invalid_total, (double)invalid->count);
    if (invalid->count == guard->logged_count || loop_now(server->loop) < guard->next_log_at) {
        return;
    }
    LOG_WARN(&server->log, "dropped invalid Raft messages",
             log_u64("count", invalid->count - guard->logged_count),
             log_str("last-message-type", raft_message_type_name(invalid->type)),
             log_hex("last-from", invalid->from), log_str("last-reason", invalid->reason));
    guard->logged_count = invalid->count;
    guard->next_log_at = loop_now(server->loop) + LOG_INTERVAL_NS;
}

/* The mark is written on the event loop: this member serves nothing any more, and nothing may happen first. */
void server__on_rollback(struct server *server, const char *evidence)
{
    struct errbuf why;
    server->duties->guard->is_rolled_back = true;
    resync_halt(server);
    enum err err = rollback_mark(server->config, server->options.env->disk, evidence, &why);
    if (err != ERR_OK) {
        LOG_ERROR(&server->log,
                  "the data directory has lost acknowledged writes, and recording that on disk has "
                  "failed; do not restart this member with this data directory",
                  log_error(why.text));
    }
    if (err != ERR_OK || server->config->join.count == 0 ||
        server->options.on_rolled_back == NULL) {
        rollback_explain(server->config, evidence, &why);
        fatal("%s", why.text);
    }
    LOG_ERROR(&server->log,
              "the data directory was rolled back or has lost acknowledged writes; stopping this "
              "member to rejoin as a new one",
              log_str("data-dir", server->config->data_dir), log_error(evidence));
}

/* The mark keeps a restarted member from voting, and from accepting a snapshot that would replace its data. */
void guard_stop_diverged(struct server *server, raft_id leader, raft_term term,
                         const char *evidence)
{
    struct guard *guard = server->duties->guard;
    struct peer_program program;
    struct errbuf why;
    if (server__is_rolled_back(server) || server->config->force_new_cluster) {
        return;
    }
    guard->exit_at = loop_now(server->loop) + EXIT_DELAY_NS;
    resync_halt(server);
    rollback_explain_diverged(server->config, evidence, &guard->exit_reason);
    if (rollback_mark_diverged(server->config, server->options.env->disk, evidence, &why) !=
        ERR_OK) {
        LOG_ERROR(&server->log,
                  "this member's data has diverged from the cluster, and the marker file that "
                  "prevents a restart cannot be written; do not restart with this data directory",
                  log_error(why.text));
    }
    /* An etcd.c leader drops this acknowledgement and logs the cause. An upstream leader would count it. */
    if (peers_program(server->peers, leader, &program) && program.has_placement) {
        const struct raft_message report = {.type = RAFT_MSG_APP_RESP,
                                            .from = server->machine->member_id,
                                            .to = leader,
                                            .term = term,
                                            .index = BEYOND_ANY_LOG};
        peers_send(server->peers, &report, 1);
    }
}

/* Returns true if this member leads alone and has never heard of member `id`. The membership is current only
 * once this member has published itself, because a start replays old changes first. */
static bool is_alone_without(const struct server *server, member_id id)
{
    const struct member_set *members = server->machine->members;
    return server->is_leader && server->has_published && !server->config->force_new_cluster &&
           server->machine->conf_state.voters.count == 1 && member_set_find(members, id) == NULL &&
           !member_set_is_removed(members, id);
}

/* Every member of a cluster was added through its log. So the side that does not know the other is the old one. */
static void stop_outgrown(struct server *server, member_id other)
{
    struct errbuf evidence;
    errf(&evidence, ERR_OK,
         "this member was started on an old copy of its data directory, from before the cluster "
         "added member %" PRIx64,
         other);
    server__on_rollback(server, evidence.text);
}

bool guard_detects_rival(struct server *server, const struct raft_message *message)
{
    const struct raft *raft = node_raft(server->node);
    if ((message->type != RAFT_MSG_HEARTBEAT && message->type != RAFT_MSG_APP) ||
        raft_get_state(raft) != RAFT_LEADER || message->term != raft_current_term(raft) ||
        message->to != server->machine->member_id || message->from == message->to) {
        return false;
    }
    if (is_alone_without(server, message->from)) {
        stop_outgrown(server, message->from);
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
    if (is_alone_without(server, message->from)) {
        stop_outgrown(server, message->from);
    } else {
        divergence_on_conflict(server, message);
    }
}

void server__on_invalid_message(struct server *server, const struct raft_message *message)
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
    /* The leader that --force-new-cluster has deposed knows nothing about this log. */
    if (message->type == RAFT_MSG_HEARTBEAT &&
        raft_last_invalid(node_raft(server->node))->is_log_lost &&
        !server->config->force_new_cluster && !PLANTED(rollback_ignored)) {
        struct raft_status raft;
        struct errbuf evidence;
        if (forks_doubt_leader(server, message) && !PLANTED(stale_leader_stops)) {
            divergence_on_conflict(server, message);
            return;
        }
        raft_status(node_raft(server->node), &raft);
        errf(&evidence, ERR_OK,
             "this member (%" PRIx64
             ") has lost acknowledged writes: it acknowledged entry %" PRIu64 " in term %" PRIu64
             ", but its WAL now ends at entry %" PRIu64,
             server->machine->member_id, message->commit, message->term, raft.last_index);
        server__on_rollback(server, evidence.text);
    }
}

/* ---- the endpoints of --join ----------------------------------------------------------------- */

static uint64_t wanted_quorum(const struct server *server)
{
    return server->config->cluster_size / 2 + 1;
}

static bool is_undersized(const struct server *server)
{
    return server->is_leader && server->has_published &&
           server->machine->conf_state.voters.count < wanted_quorum(server);
}

/* One stray host must not stop a member of a full-sized cluster that merely waits for its peers. So that takes
 * a quorum of the other cluster, and a member that has found no leader since its start. */
static void on_foreign_cluster(struct server *server, const char *endpoint, uint64_t cluster_id,
                               member_id id)
{
    struct guard *guard = server->duties->guard;
    if (guard->foreign_cluster != cluster_id) {
        guard->foreign_cluster = cluster_id;
        guard->foreign_members.count = 0;
    }
    (void)raft_id_set_add(&guard->foreign_members, id); /* A full set is a quorum. */
    bool is_superseded = server->config->cluster_size > 0 && !server->has_published &&
                         server->leader == RAFT_NONE &&
                         guard->foreign_members.count >= wanted_quorum(server);
    if ((is_undersized(server) || is_superseded) && !server->config->force_new_cluster) {
        fatal("the hosts in --join have formed two separate clusters: %s serves cluster %" PRIx64
              ", and the local data directory %s belongs to cluster %" PRIx64
              ", which has too few available voters for --cluster-size. Choose the cluster to "
              "keep, and empty the data directories of the other cluster's members",
              endpoint, cluster_id, server->config->data_dir, server->machine->cluster_id);
    }
    if (may_log_error(server)) {
        LOG_ERROR(&server->log,
                  "an endpoint of --join serves another cluster, which shares no data with this "
                  "member",
                  log_str("endpoint", endpoint), log_hex("remote-cluster-id", cluster_id),
                  log_hex("cluster-id", server->machine->cluster_id),
                  log_str("remedy", "correct --join, or empty the outdated data directory"));
    }
}

static void on_survey_response(void *ctx, const char *endpoint, uint64_t cluster_id, uint64_t id)
{
    struct server *server = ctx;
    if (server->is_stopping || server__is_rolled_back(server)) {
        return;
    }
    if (cluster_id != server->machine->cluster_id) {
        on_foreign_cluster(server, endpoint, cluster_id, id);
    } else if (is_alone_without(server, id)) {
        stop_outgrown(server, id);
    }
}

/* Only a member that is alone, in too small a cluster or without a leader has a reason to ask. */
static bool wants_survey(const struct server *server)
{
    if (server->config->join.count == 0 || server->is_stopping || server__is_rolled_back(server)) {
        return false;
    }
    uint64_t leaderless_ns = (uint64_t)raft_leaderless_ticks(node_raft(server->node)) *
                             server->config->heartbeat_ms * NS_PER_MS;
    return is_undersized(server) || is_alone_without(server, RAFT_NONE) ||
           leaderless_ns > 3 * (uint64_t)server__election_ns(server);
}

static void end_survey(struct server *server)
{
    join_survey_free(&server->duties->guard->survey);
    server->duties->guard->foreign_cluster = 0;
}

static void survey_tick(struct server *server)
{
    struct guard *guard = server->duties->guard;
    struct errbuf why;
    if (loop_now(server->loop) < guard->next_survey_at) {
        return;
    }
    end_survey(server);
    if (!wants_survey(server)) {
        return;
    }
    guard->next_survey_at = loop_now(server->loop) + SURVEY_NS;
    enum err err = join_survey_start(server->options.env, server->loop, server->config,
                                     on_survey_response, server, &guard->survey, &why);
    if (err != ERR_OK && may_log_error(server)) {
        LOG_WARN(&server->log,
                 "cannot check whether the endpoints of --join belong to this member's cluster",
                 log_error(why.text));
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* The owner may stop the server, which it cannot do while a peer's input is being read. */
static void guard_tick(struct server *server)
{
    struct guard *guard = server->duties->guard;
    log_invalid(server);
    if (guard->exit_at != 0 && loop_now(server->loop) >= guard->exit_at) {
        fatal("%s", guard->exit_reason.text);
    }
    survey_tick(server);
    if (guard->is_rolled_back && !guard->is_reported) {
        guard->is_reported = true;
        server->options.on_rolled_back(server->options.ctx);
    }
}

static void guard_load(struct server *server)
{
    server->duties->guard = NEW(struct guard);
    server->duties->guard->invalid_total =
        metrics_counter(server->options.metrics, "etcdc_server_invalid_raft_messages_total",
                        "Raft messages from other members that were dropped as invalid.", "");
}

static void guard_free(struct server *server)
{
    if (server->duties->guard != NULL) {
        end_survey(server);
    }
    mem_free(server->duties->guard);
    server->duties->guard = NULL;
}

const struct duty guard_duty = {
    .load = guard_load, .tick = guard_tick, .stop = end_survey, .free = guard_free};
