/* Reports the Raft messages that were dropped as invalid, and stops a member whose disk was rolled back.
 *
 * A leader's heartbeat commits no more than this member has acknowledged in the leader's term, and this member
 * acknowledges only when the term and the entries are durable. Within a term, no acknowledged entry is ever
 * truncated. So a heartbeat that commits beyond the end of the log, or in a term that this member has not seen,
 * proves that durable state is gone. A crash, a power loss, a slow disk and a snapshot cannot cause that.
 *
 * A leader knows only the acknowledgements of its own term. If the leader has changed since the member last ran,
 * the rollback goes unnoticed, and the member catches up like any other that was down.
 *
 * Compatibility: upstream panics on such a heartbeat. */
#include "server/duty/duties.h"

#include "base/planted.h"
#include "founding/rollback.h"

#include <inttypes.h>

#define LOG_INTERVAL_NS (10 * NS_PER_SEC)

struct guard {
    struct metric *invalid_total;
    uint64_t logged_count;
    mono_ns next_log_at;
    bool is_rolled_back;
    bool is_reported; /* The owner of the server has been asked to stop it. */
};

bool server__is_rolled_back(const struct server *server)
{
    return server->guard->is_rolled_back;
}

static void log_invalid(struct server *server)
{
    struct guard *guard = server->guard;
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
    server->guard->is_rolled_back = true;
    digests_fence(server->digests);
    enum err err = rollback_mark(server->config, server->options.env->disk, evidence, &why);
    if (err != ERR_OK) {
        LOG_ERROR(&server->log, "cannot mark the data directory as rolled back; do not reuse it",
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

void server__on_invalid_message(struct server *server, const struct raft_message *message)
{
    log_invalid(server);
    /* The leader that --force-new-cluster has deposed knows nothing about this log. */
    if (message->type == RAFT_MSG_HEARTBEAT &&
        raft_last_invalid(node_raft(server->node))->is_log_lost &&
        !server->config->force_new_cluster && !PLANTED(rollback_ignored)) {
        struct raft_status raft;
        struct errbuf evidence;
        raft_status(node_raft(server->node), &raft);
        errf(&evidence, ERR_OK,
             "member %" PRIx64 " has acknowledged entry %" PRIu64 " in term %" PRIu64
             ", but its WAL, which ends at entry %" PRIu64 ", is older",
             server->machine->member_id, message->commit, message->term, raft.last_index);
        server__on_rollback(server, evidence.text);
    }
}

/* The owner may stop the server, which it cannot do while a peer's input is being read. */
static void guard_tick(struct server *server)
{
    struct guard *guard = server->guard;
    log_invalid(server);
    if (guard->is_rolled_back && !guard->is_reported) {
        guard->is_reported = true;
        server->options.on_rolled_back(server->options.ctx);
    }
}

static void guard_load(struct server *server)
{
    server->guard = NEW(struct guard);
    server->guard->invalid_total =
        metrics_counter(server->options.metrics, "etcdc_server_invalid_raft_messages_total",
                        "Raft messages from other members that were dropped as invalid.", "");
}

static void guard_free(struct server *server)
{
    mem_free(server->guard);
    server->guard = NULL;
}

const struct duty guard_duty = {.load = guard_load, .tick = guard_tick, .free = guard_free};
