/* Detects forks: members that continue different Raft logs under one cluster ID (forks.h). The term history has one
 * record per term, with a random ID that the term's leader chose and the range of entries known to be committed in it.
 *
 *   1. Each member extends its history from its own committed log: record_committed_terms().
 *   2. Leaders and candidates attach their history to their messages: forks_write().
 *   3. The receiver compares it with its own: forks_reject(). If they conflict, it drops the message, except with
 *      --on-inconsistency=report.
 *   4. If they agree, a follower copies the leader's records: adopt_leader_history(). Its responses confirm that.
 *   5. The leader omits the history from heartbeats to a follower that keeps confirming it: is_confirmed(). */
#include "server/member_status/forks.h"

#include "base/planted.h"
#include "datadir/state_file.h"
#include "peer/term_history.h"

/* A follower that has been silent for this many heartbeat intervals may have restarted from another disk. */
#define CONFIRMATION_HEARTBEATS 3

/* A member in one term. */
struct leadership {
    raft_id id;
    raft_term term;
};

/* A follower's latest confirmation that it has adopted this leader's history. */
struct confirmation {
    struct leadership of; /* `id` is the follower's. */
    mono_ns at;
};

struct forks {
    struct term_history history;
    struct state_file *file;
    bool is_unsaved;
    uint64_t bound_segment;         /* the WAL segment at the last tick; see forks_tick() */
    bool is_bound_after_publishing; /* server->has_published at the last tick */
    /* With --on-inconsistency=report, it has followed a leader despite a conflict. */
    bool followed_conflicting_leader;
    bool began_without_history;
    raft_index startup_last_index; /* the last entry at the start */
    raft_index observed;           /* The history covers the committed log up to this entry. */
    struct leadership committing_leader; /* This leader has last advanced the commit index. */
    struct leadership matching_leader;   /* This leader's history agrees with the own one. */
    struct leadership adopted_leader;    /* The own history includes this leader's. */
    struct leadership refused_candidate; /* This candidate's history conflicts with the own one. */
    /* On a leader, these are the last confirmations of its followers. */
    struct confirmation confirmations[RAFT_MEMBERS_MAX];
    size_t confirmation_count;
    mono_ns next_log_at;
    struct metric *conflicts_total;
};

static bool is_same(struct leadership a, raft_id id, raft_term term)
{
    return a.id == id && a.term == term;
}

/* Returns the term of an entry, or 0 if the Raft log does not have it. */
static raft_term term_at(const struct raft *raft, raft_index index)
{
    raft_term term = 0;
    return raft_entry_term(raft, index, &term) == ERR_OK ? term : 0;
}

/* ---- this member's history ------------------------------------------------------------------- */

static void clear_history(struct forks *forks)
{
    forks->is_unsaved |= forks->history.count > 0;
    forks->history.count = 0;
}

/* Adds a record to the history, and first discards a history that contradicts it. That happens only if the WAL was
 * exchanged without member/terms, or a leader that sends no history has replaced the log. */
static void add_record(struct server *server, const struct term_record *record)
{
    struct forks *forks = server->member_status->forks;
    if (term_history_conflict(&forks->history, record) != NULL) {
        LOG_WARN(&server->log,
                 "the recorded history of terms does not match the Raft log; discarding it",
                 log_u64("term", record->term));
        clear_history(forks);
    }
    forks->is_unsaved |= term_history_add(&forks->history, record);
}

/* Returns the last entry up to `high` that has the term of entry `low`. */
static raft_index end_of_term(const struct raft *raft, raft_index low, raft_index high)
{
    raft_term term = term_at(raft, low);
    while (low < high) {
        raft_index middle = high - (high - low) / 2;
        if (term_at(raft, middle) == term) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    return low;
}

/* Records what has been committed since the last call. */
static void record_committed_terms(struct server *server)
{
    struct forks *forks = server->member_status->forks;
    const struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    while (forks->observed < status.hard_state.commit) {
        raft_index base = status.first_index - 1; /* Raft still knows the term of this entry. */
        bool has_gap = forks->observed < base;
        struct term_record record = {.first = has_gap ? base : forks->observed + 1};
        if (has_gap && !server->is_leader) {
            /* A snapshot has skipped entries. The leader's history supplies their terms. */
            forks->adopted_leader = (struct leadership){0};
        }
        record.term = term_at(raft, record.first);
        record.last = forks->observed = end_of_term(raft, record.first, status.hard_state.commit);
        if (record.term != 0) {
            add_record(server, &record);
        }
        if (record.term == status.hard_state.term && status.lead != RAFT_NONE) {
            forks->committing_leader = (struct leadership){.id = status.lead, .term = record.term};
        }
    }
}

/* Stores the history if it has changed. A single-member cluster has no peer to compare with, and skips the write. */
static void save_history(struct server *server)
{
    struct forks *forks = server->member_status->forks;
    struct buf bytes = {0};
    if (!forks->is_unsaved || server->is_stopping || machine_is_alone(server->machine)) {
        return;
    }
    forks->is_unsaved = false;
    term_history_encode(&forks->history, &bytes);
    state_file_store(forks->file, PLANTED(history_not_stored) ? SLICE_EMPTY : buf_slice(&bytes));
    buf_fini(&bytes);
}

/* Copies the leader's records up to the last term that this member's log is known to share, and no further: this
 * member may yet continue another history without the entries that it lacks. If its last entry is of the leader's
 * term, it has all earlier entries of that leader. */
static void adopt_leader_history(struct server *server, const struct raft_message *heartbeat,
                                 const struct term_history *leader_history)
{
    struct forks *forks = server->member_status->forks;
    const struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    raft_index commit = status.hard_state.commit;
    bool is_current = term_at(raft, status.last_index) == heartbeat->term;
    raft_term last_shared_term = is_current ? heartbeat->term : term_at(raft, commit);
    for (size_t i = 0;
         i < leader_history->count && leader_history->records[i].term <= last_shared_term; i++) {
        struct term_record record = leader_history->records[i];
        /* Of the last shared term, claim only the first entry, and only if it is committed here. */
        if (record.term == last_shared_term) {
            record.first = record.first <= commit ? record.first : 0;
            record.last = record.first;
        }
        add_record(server, &record);
    }
    if (is_current) {
        forks->adopted_leader = (struct leadership){.id = heartbeat->from, .term = heartbeat->term};
    }
    save_history(server);
}

bool forks_followed_conflicting_leader(const struct server *server)
{
    return server->member_status->forks->followed_conflicting_leader;
}

enum data_origin forks_data_origin(const struct server *server)
{
    const struct forks *forks = server->member_status->forks;
    if (server->machine->applied > forks->startup_last_index) {
        return ORIGIN_CLUSTER;
    }
    if (server->member_status->origin.is_restored) {
        return ORIGIN_RESTORE;
    }
    return forks->began_without_history ? ORIGIN_UNKNOWN : ORIGIN_CLUSTER;
}

void forks_on_install(struct server *server)
{
    struct forks *forks = server->member_status->forks;
    if (forks->followed_conflicting_leader) {
        clear_history(forks);
        forks->followed_conflicting_leader = false;
        forks->observed = 0;
    }
}

/* ---- confirmations --------------------------------------------------------------------------- */

static struct confirmation *find_confirmation(struct forks *forks, raft_id follower, raft_term term)
{
    for (size_t i = 0; i < forks->confirmation_count; i++) {
        if (is_same(forks->confirmations[i].of, follower, term)) {
            return &forks->confirmations[i];
        }
    }
    return NULL;
}

static void note_confirmation(struct server *server, const struct raft_message *response)
{
    struct forks *forks = server->member_status->forks;
    if (!server->is_leader || response->term != raft_current_term(node_raft(server->node))) {
        return;
    }
    struct confirmation *confirmation = find_confirmation(forks, response->from, response->term);
    if (confirmation == NULL) {
        /* Empty the table if former members have filled it; the current ones confirm again. */
        forks->confirmation_count %= ARRAY_LEN(forks->confirmations);
        confirmation = &forks->confirmations[forks->confirmation_count++];
    }
    *confirmation = (struct confirmation){.of = {.id = response->from, .term = response->term},
                                          .at = loop_now(server->loop)};
}

/* Returns true if the follower has confirmed the history recently, and on its current connection. Heartbeats then
 * omit the history, because reads cause many of them. */
static bool is_confirmed(struct server *server, const struct raft_message *heartbeat)
{
    const struct confirmation *confirmation =
        find_confirmation(server->member_status->forks, heartbeat->to, heartbeat->term);
    mono_ns connected_at = 0;
    if (PLANTED(stale_leader_stops)) {
        return confirmation != NULL;
    }
    return confirmation != NULL &&
           peers_active_since(server->peers, heartbeat->to, &connected_at) &&
           connected_at < confirmation->at &&
           loop_now(server->loop) - confirmation->at <
               CONFIRMATION_HEARTBEATS * server->config->heartbeat_ms * NS_PER_MS;
}

/* ---- messages -------------------------------------------------------------------------------- */

static bool is_vote_request(const struct raft_message *message)
{
    return message->type == RAFT_MSG_VOTE || message->type == RAFT_MSG_PRE_VOTE;
}

static bool is_from_leader(const struct raft_message *message)
{
    return message->type == RAFT_MSG_HEARTBEAT || message->type == RAFT_MSG_SNAP;
}

void forks_write(struct server *server, const struct raft_message *message,
                 struct peer_extensions *extensions)
{
    struct forks *forks = server->member_status->forks;
    extensions->confirms_history = is_same(forks->adopted_leader, message->to, message->term);
    if ((!is_vote_request(message) && !is_from_leader(message)) ||
        (message->type == RAFT_MSG_HEARTBEAT && is_confirmed(server, message)) ||
        member_status__is_upstream(server, message->to)) {
        return;
    }
    record_committed_terms(server);
    extensions->history = &forks->history;
}

/* Logs and handles a history that conflicts with this member's in `term`. Returns true if the message must be
 * dropped. */
static bool on_conflict(struct server *server, const struct raft_message *message, raft_term term)
{
    bool only_reports = server->config->inconsistency_action == CONFIG_INCONSISTENCY_REPORT;
    metric_add(server->member_status->forks->conflicts_total, 1);
    if (member_status__may_log(server, &server->member_status->forks->next_log_at)) {
        LOG_ERROR(&server->log,
                  "another member continues a different history of this cluster, as after a "
                  "restore or a revert to disk images",
                  log_hex("remote-member-id", message->from), log_u64("conflicting-term", term),
                  log_str("on-inconsistency", server->config->on_inconsistency),
                  log_str("remedy", "copy all data directories, and stop the members of the "
                                    "history that is to be discarded"));
    }
    server->member_status->forks->followed_conflicting_leader |=
        only_reports && is_from_leader(message);
    if (!only_reports && is_vote_request(message)) {
        server->member_status->forks->refused_candidate =
            (struct leadership){.id = message->from, .term = message->term};
    }
    if (guard_report_if_second_leader(server, message)) {
        return true;
    }
    if (!only_reports && is_from_leader(message)) {
        guard_on_other_history(server, message);
    }
    return !only_reports;
}

/* Checks the uncommitted end of the log, which the history does not cover, and which Raft would match by term and
 * index alone. Returns a term that begins there, and that `theirs` has committed with a different first entry or
 * predecessor; or 0. Committing any entry of a term commits its leader's log up to the term's first entry, so both
 * must agree. */
static raft_term find_conflict_in_uncommitted(const struct raft *raft,
                                              const struct term_history *theirs)
{
    struct raft_status status;
    raft_status(raft, &status);
    for (raft_index first = status.hard_state.commit + 1; first <= status.last_index;
         first = end_of_term(raft, first, status.last_index) + 1) {
        const struct term_record start = {
            .term = term_at(raft, first), .first = first, .last = first};
        const struct term_record before = {
            .term = term_at(raft, first - 1), .first = first - 1, .last = first - 1};
        if (before.term != start.term && term_history_has_committed(theirs, start.term) &&
            (term_history_conflict(theirs, &start) != NULL ||
             (before.term != 0 && term_history_conflict(theirs, &before) != NULL))) {
            return start.term;
        }
    }
    return 0;
}

bool forks_reject(struct server *server, const struct raft_message *message,
                  const struct peer_extensions *extensions)
{
    struct forks *forks = server->member_status->forks;
    const struct term_history *theirs = extensions->history;
    /* An upstream leader sends no history, so Raft compares the content of its entries instead. */
    if (message->type == RAFT_MSG_APP) {
        raft_set_compares_content(node_raft(server->node),
                                  member_status__is_upstream(server, message->from) &&
                                      server->config->inconsistency_action !=
                                          CONFIG_INCONSISTENCY_REPORT);
    }
    /* Drop the entries of a refused candidate that has won, until a heartbeat shows that its history agrees. */
    if (message->type == RAFT_MSG_APP &&
        is_same(forks->refused_candidate, message->from, message->term) &&
        !is_same(forks->matching_leader, message->from, message->term)) {
        return true;
    }
    if (extensions->confirms_history) {
        note_confirmation(server, message);
    }
    if (theirs == NULL || PLANTED(history_ignored) || PLANTED(fork_serves)) {
        return guard_report_if_second_leader(server, message);
    }
    record_committed_terms(server);
    const struct term_record *conflict = term_history_compare(&forks->history, theirs);
    raft_term term = conflict != NULL
                         ? conflict->term
                         : find_conflict_in_uncommitted(node_raft(server->node), theirs);
    if (term != 0) {
        return on_conflict(server, message, term);
    }
    if (message->type == RAFT_MSG_HEARTBEAT) {
        forks->matching_leader = (struct leadership){.id = message->from, .term = message->term};
    }
    if (message->type == RAFT_MSG_HEARTBEAT &&
        message->term == raft_current_term(node_raft(server->node))) {
        adopt_leader_history(server, message, theirs);
    }
    return guard_report_if_second_leader(server, message);
}

bool forks_leader_may_lack_commits(const struct server *server,
                                   const struct raft_message *heartbeat)
{
    const struct forks *forks = server->member_status->forks;
    return forks->committing_leader.id != RAFT_NONE &&
           !is_same(forks->committing_leader, heartbeat->from, heartbeat->term) &&
           !is_same(forks->matching_leader, heartbeat->from, heartbeat->term);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Updates and saves the history. The file is bound to a position in the WAL, so that it is not used with another
 * WAL. It is rewritten in each new segment, because old ones are purged, and after the member has published itself:
 * until that entry, the WALs of two restores or of two copies of an image can be equal. */
static void forks_tick(struct server *server)
{
    struct forks *forks = server->member_status->forks;
    uint64_t segment = wal_synced_point(node_wal(server->node)).segment;
    forks->is_unsaved |= segment != forks->bound_segment ||
                         server->has_published != forks->is_bound_after_publishing;
    forks->bound_segment = segment;
    forks->is_bound_after_publishing = server->has_published;
    record_committed_terms(server);
    save_history(server);
}

/* On a new leader, records its term under a random ID, which distinguishes it from the same term of a fork. */
static void forks_leader_changed(struct server *server)
{
    struct forks *forks = server->member_status->forks;
    raft_term term = raft_current_term(node_raft(server->node));
    if (!server->is_leader || is_same(forks->adopted_leader, server->machine->member_id, term)) {
        return;
    }
    struct term_record record = {.term = term, .id = MAX(env_random_u64(server->options.env), 1)};
    forks->adopted_leader = (struct leadership){.id = server->machine->member_id, .term = term};
    forks->confirmation_count = 0;
    add_record(server, &record);
    forks_tick(server);
}

/* Returns true if the log begins after the newest recorded term. Another program has then used the directory, and
 * nothing shows that it has continued the recorded history. */
static bool is_outdated(const struct term_history *history, const struct raft *raft)
{
    struct raft_status status;
    raft_status(raft, &status);
    return history->count > 0 &&
           history->records[history->count - 1].term < term_at(raft, status.first_index - 1);
}

static void forks_load(struct server *server)
{
    struct forks *forks = BACKGROUND_NEW(server, struct forks);
    struct raft_status status;
    struct buf bytes = {0};
    server->member_status->forks = forks;
    forks->conflicts_total = metrics_counter(
        server->options.metrics, "etcdc_server_history_conflicts_total",
        "Raft messages from members that continue a different history of this cluster.", "");
    forks->file = server__open_state_file(server, SIDE_FILE_TERMS, &bytes);
    if (term_history_decode(buf_slice(&bytes), &forks->history) != ERR_OK) {
        LOG_WARN(&server->log, "the recorded history of terms is invalid; starting without it");
    }
    buf_fini(&bytes);
    if (state_file_outlived_binding(forks->file) ||
        is_outdated(&forks->history, node_raft(server->node))) {
        clear_history(forks);
    }
    raft_status(node_raft(server->node), &status);
    forks->began_without_history = forks->history.count == 0;
    forks->startup_last_index = status.last_index;
    term_history_truncate(&forks->history, status.hard_state.term, status.last_index);
    record_committed_terms(server);
}

static void forks_stop(struct server *server)
{
    state_file_stop(server->member_status->forks->file);
}

static bool forks_is_stopped(struct server *server)
{
    return state_file_is_idle(server->member_status->forks->file);
}

static void forks_close(struct server *server)
{
    if (server->member_status->forks != NULL) {
        state_file_close(&server->member_status->forks->file);
    }
}

const struct background_task forks_task = {.load = forks_load,
                                           .tick = forks_tick,
                                           .leader_changed = forks_leader_changed,
                                           .stop = forks_stop,
                                           .is_stopped = forks_is_stopped,
                                           .close = forks_close};
