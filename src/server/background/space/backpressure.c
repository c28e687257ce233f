/* Backpressure from storage: what a member does when its database, or the removal of compacted
 * rows, is slower than its WAL. Waiting for rows that are not in the page cache (server_prefetch.c) counts too.
 *
 *   1. Applying pauses between two entries, which bounds the rows that wait for a database commit. Writes are
 *      acknowledged when they are applied, so this member's clients slow down.
 *   2. Committed entries then accumulate in the Raft log. A follower withholds acknowledgements and receipts
 *      until it has applied them, so the leader stops when its window of entries in flight is full.
 *      To Raft that is a delayed message. The cluster continues if the others make a quorum.
 *
 * A "receipt" is the index in a heartbeat response, by which a follower reports entries that are not durable yet
 * (docs/internals/apply-ahead.md).
 *
 * The reverse case is a WAL that is slower than applying: backpressure_limit_commits() keeps entries that the WAL
 * lacks out of the database file. space.h has a table of the predicates on applying.
 *
 * A member that is short of memory pauses earlier, because it cannot reject what others have accepted.
 *
 * Heartbeats, votes, read indexes and serializable reads are not affected. A linearizable read waits
 * for the entries before it, as always. */
#include "server/background/tasks.h"

#include "base/planted.h"
#include "net/server/admission.h"
#include "server/background/integrity/integrity.h"
#include "server/background/releases/releases.h"
#include "server/background/space/space.h"
#include "server/background/v2/v2.h"

struct backpressure {
    bool is_withholding; /* step 2 is in effect */
    bool has_ack;
    /* the withheld acknowledgement with the highest index, if `has_ack` */
    struct raft_message ack;
    bool is_paused;     /* step 1 was in effect in the last turn */
    mono_ns turned_at;  /* the time of that turn */
    raft_index applied; /* when memory was last checked */
    struct metric *paused_seconds;
    struct metric *withheld;
};

bool backpressure_pauses_apply(const struct server *server)
{
    return (backend_is_congested(server->machine->backend) && !PLANTED(apply_never_pauses)) ||
           server__compaction_lags(server) || server->is_prefetching;
}

/* Returns false while another task keeps the next entry from beginning: a resynchronization, the copy of a
 * snapshot's document, the storing of a dialect, or a safety copy. An entry in progress always continues. */
static bool other_tasks_allow_entry(const struct server *server)
{
    const struct server_backlog *backlog = &server->backlog;
    return server->machine->entry.is_in_progress ||
           (!resync_pauses_apply(server) && !machine_is_copying(server->machine) &&
            !dialects_pause_apply(server) &&
            (backlog->count == 0 ||
             !safety_copy_delays(server, &backlog->entries[backlog->first])));
}

bool backpressure_allows_entry(const struct server *server)
{
    return server->machine->entry.is_in_progress ||
           (other_tasks_allow_entry(server) && !backpressure_pauses_apply(server));
}

bool server__is_applying(const struct server *server)
{
    return server->backlog.count > 0 && other_tasks_allow_entry(server);
}

bool server__can_continue_entries(const struct server *server)
{
    return server->backlog.count > 0 && backpressure_allows_entry(server);
}

bool backpressure_withholds(struct server *server, const struct raft_message *message)
{
    struct backpressure *state = server->tasks->backpressure;
    if (!state->is_withholding || message->type != RAFT_MSG_APP_RESP || message->reject ||
        PLANTED(acks_not_withheld)) {
        return false;
    }
    if (!state->has_ack || message->term != state->ack.term || message->index > state->ack.index) {
        state->ack = *message;
        state->ack.context = SLICE_EMPTY;
        state->has_ack = true;
    }
    metric_add(state->withheld, 1);
    return true;
}

void backpressure_withhold_receipt(const struct server *server, struct raft_message *message)
{
    if (message->type == RAFT_MSG_HEARTBEAT_RESP && server->tasks->backpressure->is_withholding &&
        !PLANTED(acks_not_withheld)) {
        message->index = 0;
    }
}

void backpressure_limit_commits(void *ctx)
{
    const struct server *server = ctx;
    backend_limit_commits(server->machine->backend, node_storable(server->node));
}

static raft_index unapplied_entries(const struct server *server)
{
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    raft_index applied = server->machine->applied;
    return raft.hard_state.commit > applied ? raft.hard_state.commit - applied : 0;
}

/* Updates the metric of pauses, starts or ends withholding, and sends the withheld acknowledgement when it ends. */
static void turn(struct server *server)
{
    struct backpressure *state = server->tasks->backpressure;
    mono_ns now = loop_now(server->loop);
    if (state->is_paused) {
        metric_add(state->paused_seconds, (double)(now - state->turned_at) / (double)NS_PER_SEC);
    }
    state->turned_at = now;
    if (state->applied !=
        server->machine->applied) { /* An idle member need not measure its memory. */
        state->applied = server->machine->applied;
        backend_note_memory(server->machine->backend,
                            admission_is_short(server->options.admission));
    }
    state->is_paused = server->backlog.count > 0 && backpressure_pauses_apply(server);
    if (!state->is_paused && !state->is_withholding) {
        return;
    }
    /* Begin to withhold only if the database is congested or applying is far behind. Pauses for compaction and
     * uncached rows are frequent and take a turn or two, which is no reason to delay the quorum. */
    if (!state->is_withholding && !backend_is_congested(server->machine->backend) &&
        unapplied_entries(server) <= SERVER_APPLY_GAP_MAX) {
        return;
    }
    /* Withhold until all committed entries are applied, except during a resynchronization, which applies none. */
    state->is_withholding = unapplied_entries(server) > 0 && !resync_pauses_apply(server);
    if (!state->is_withholding && state->has_ack) {
        state->has_ack = false;
        server_stats_sent(server, &state->ack, 1);
        peers_send(server->peers, &state->ack, 1);
    }
}

static void load(struct server *server)
{
    struct backpressure *state = BACKGROUND_NEW(server, struct backpressure);
    state->paused_seconds = metrics_counter(
        server->options.metrics, "etcdc_server_apply_paused_seconds_total",
        "Time for which committed entries have waited for the database or compaction.", "");
    state->withheld = metrics_counter(
        server->options.metrics, "etcdc_server_acks_withheld_total",
        "Acknowledgements to the leader that were delayed until applying had caught up.", "");
    server->tasks->backpressure = state;
}

const struct background_task backpressure_task = {.load = load, .turn = turn};
