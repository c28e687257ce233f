#include "server/standing/forks.h"

#include "base/planted.h"
#include "datadir/state_file.h"
#include "peer/term_history.h"

/* A follower that has been silent for this many heartbeat intervals may have restarted from another disk. */
#define CONFIRMATION_HEARTBEATS 3
/* A restored member shows this ID, which no history has, until its first leader has chosen one. */
#define UNNAMED_SUCCESSION 2

struct leadership {
    raft_id id;
    raft_term term;
};

struct confirmation {
    struct leadership of; /* `id` is the follower's. */
    mono_ns at;
};

struct forks {
    struct term_history history;
    struct state_file *file;
    bool is_unsaved;
    bool has_crossed;
    bool is_successor;
    bool has_stored_succession;
    raft_index observed;         /* The history covers the committed log up to this entry. */
    struct leadership committer; /* This leader has last advanced the commit index. */
    struct leadership compared;  /* This leader's history agrees with the own one. */
    struct leadership adopted;   /* The own history includes this leader's. */
    struct leadership refused;   /* This candidate's history conflicts with the own one. */
    /* On a leader, these are the last confirmations of its followers. */
    struct confirmation confirmations[RAFT_MEMBERS_MAX];
    size_t confirmation_count;
    /* Most voters have run upstream etcd. They have no history until a leader has been heard for this many ticks. */
    uint64_t migration_ticks;
    mono_ns next_log_at;
    struct metric *conflicts_total;
};

static bool is_same(struct leadership a, raft_id id, raft_term term)
{
    return a.id == id && a.term == term;
}

static raft_term term_at(const struct raft *raft, raft_index index)
{
    raft_term term = 0;
    return raft_entry_term(raft, index, &term) == ERR_OK ? term : 0;
}

/* ---- the own history ------------------------------------------------------------------------- */

static void forget(struct forks *forks)
{
    forks->is_unsaved |= forks->history.count > 0;
    forks->history.count = 0;
}

/* The log is the truth. It contradicts the history only if somebody has exchanged it and left member/terms behind,
 * or a leader that sends no history has replaced it. */
static void record(struct server *server, const struct term_record *fact)
{
    struct forks *forks = server->standing->forks;
    if (term_history_conflict(&forks->history, fact) != NULL) {
        LOG_WARN(&server->log,
                 "the recorded history of terms does not match the Raft log; discarding it",
                 log_u64("term", fact->term));
        forget(forks);
    }
    forks->is_unsaved |= term_history_add(&forks->history, fact);
    forks->is_successor |= term_history_succession(&forks->history) != NULL;
}

/* Returns NULL if there has been no recovery, or no leader has given the last one an ID yet. */
static const struct term_record *own_succession(const struct server *server)
{
    const struct term_record *last = term_history_succession(&server->standing->forks->history);
    return last != NULL && last->term > server->standing->origin.recovered_in ? last : NULL;
}

bool forks_is_successor(const struct server *server)
{
    return server->standing->forks->is_successor && !PLANTED(succession_ignored);
}

bool forks_has_succession(const struct server *server, const struct term_history *theirs)
{
    return own_succession(server) != NULL && term_history_includes(theirs, own_succession(server));
}

uint64_t forks_succession_id(void *ctx)
{
    const struct term_record *succession = own_succession(ctx);
    if (succession == NULL) {
        return standing_state(ctx).phase == PHASE_RESTORED ? UNNAMED_SUCCESSION : 0;
    }
    return succession->id;
}

bool forks_lacks_term(void *ctx, uint64_t id)
{
    const struct server *server = ctx;
    const struct term_history *history = &server->standing->forks->history;
    for (size_t i = 0; i < history->count; i++) {
        if (history->records[i].id == id) {
            return false;
        }
    }
    return true;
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
static void observe(struct server *server)
{
    struct forks *forks = server->standing->forks;
    const struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    while (forks->observed < status.hard_state.commit) {
        raft_index base = status.first_index - 1; /* Raft still knows the term of this entry. */
        bool has_gap = forks->observed < base;
        struct term_record fact = {.first = has_gap ? base : forks->observed + 1};
        if (has_gap && !server->is_leader) {
            /* A snapshot has skipped entries. The leader's history tells their terms. */
            forks->adopted = (struct leadership){0};
        }
        fact.term = term_at(raft, fact.first);
        fact.last = forks->observed = end_of_term(raft, fact.first, status.hard_state.commit);
        if (fact.term != 0) {
            record(server, &fact);
        }
        if (fact.term == status.hard_state.term && status.lead != RAFT_NONE) {
            forks->committer = (struct leadership){.id = status.lead, .term = fact.term};
        }
    }
}

/* A member without peers or a predecessor has nobody to compare with, and is spared the write. */
static void save(struct server *server)
{
    struct forks *forks = server->standing->forks;
    struct buf bytes = {0};
    if (!forks->is_unsaved || server->is_stopping ||
        (machine_is_alone(server->machine) && !forks->is_successor)) {
        return;
    }
    forks->is_unsaved = false;
    term_history_encode(&forks->history, &bytes);
    struct slice contents = PLANTED(history_not_stored) ? SLICE_EMPTY : buf_slice(&bytes);
    /* Only the succession tells the first entries from the predecessor's, so it is durable before them. */
    if (forks->is_successor && !forks->has_stored_succession) {
        state_file_store_now(forks->file, contents);
    } else {
        state_file_store(forks->file, contents);
    }
    forks->has_stored_succession = own_succession(server) != NULL;
    buf_fini(&bytes);
}

/* Takes the facts that hold for the own log, and no others: this member may yet continue another history without
 * the entries that it lacks. With one entry of the leader's term, it has all earlier entries of that leader. */
static void adopt(struct server *server, const struct raft_message *heartbeat,
                  const struct term_history *leaders)
{
    struct forks *forks = server->standing->forks;
    const struct raft *raft = node_raft(server->node);
    struct raft_status status;
    raft_status(raft, &status);
    raft_index commit = status.hard_state.commit;
    bool is_current = term_at(raft, status.last_index) == heartbeat->term;
    raft_term reached = is_current ? heartbeat->term : term_at(raft, commit);
    for (size_t i = 0; i < leaders->count && leaders->records[i].term <= reached; i++) {
        struct term_record fact = leaders->records[i];
        if (fact.term == reached) {
            fact.first = fact.first <= commit ? fact.first : 0;
            fact.last = fact.first;
        }
        record(server, &fact);
    }
    if (is_current) {
        forks->adopted = (struct leadership){.id = heartbeat->from, .term = heartbeat->term};
    }
    save(server);
}

static void adopt_succession(struct server *server, const struct term_history *leaders)
{
    const struct term_record *succession = term_history_succession(leaders);
    if (succession != NULL && server->standing->state.phase == PHASE_RESTORED) {
        record(server, &(struct term_record){.term = succession->term, .id = succession->id});
        save(server);
    }
}

bool forks_has_crossed(const struct server *server)
{
    return server->standing->forks->has_crossed;
}

void forks_on_install(struct server *server)
{
    struct forks *forks = server->standing->forks;
    if (forks->has_crossed) {
        forget(forks);
        forks->has_crossed = false;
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
    struct forks *forks = server->standing->forks;
    if (!server->is_leader || response->term != raft_current_term(node_raft(server->node))) {
        return;
    }
    struct confirmation *confirmation = find_confirmation(forks, response->from, response->term);
    if (confirmation == NULL) {
        /* Former members may have filled the table; the current ones confirm again. */
        forks->confirmation_count %= ARRAY_LEN(forks->confirmations);
        confirmation = &forks->confirmations[forks->confirmation_count++];
    }
    *confirmation = (struct confirmation){.of = {.id = response->from, .term = response->term},
                                          .at = loop_now(server->loop)};
}

/* Reads cause many heartbeats, so they omit the history while the same process keeps confirming it. */
static bool is_confirmed(struct server *server, const struct raft_message *heartbeat)
{
    const struct confirmation *confirmation =
        find_confirmation(server->standing->forks, heartbeat->to, heartbeat->term);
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
    struct forks *forks = server->standing->forks;
    extensions->confirms_history = is_same(forks->adopted, message->to, message->term);
    if ((!is_vote_request(message) && !is_from_leader(message)) ||
        (message->type == RAFT_MSG_HEARTBEAT && is_confirmed(server, message)) ||
        standing__is_upstream(server, message->to)) {
        return;
    }
    observe(server);
    extensions->history = &forks->history;
}

static bool on_conflict(struct server *server, const struct raft_message *message,
                        const struct term_history *theirs, raft_term term)
{
    bool only_reports = server->config->inconsistency_action == CONFIG_INCONSISTENCY_REPORT;
    metric_add(server->standing->forks->conflicts_total, 1);
    if (forks_is_successor(server) && !forks_has_succession(server, theirs)) {
        succession_log_predecessor(server, message->from,
                                   "it continues a different history than member/terms");
        return true;
    }
    if (standing__may_log(server, &server->standing->forks->next_log_at)) {
        LOG_ERROR(&server->log,
                  "another member continues a different history of this cluster, as after a "
                  "restore or a revert to disk images",
                  log_hex("remote-member-id", message->from), log_u64("conflicting-term", term),
                  log_str("on-inconsistency", server->config->on_inconsistency),
                  log_str("remedy", "copy all data directories, and stop the members of the "
                                    "history that is to be discarded"));
    }
    server->standing->forks->has_crossed |= only_reports && is_from_leader(message);
    if (!only_reports && is_vote_request(message)) {
        server->standing->forks->refused =
            (struct leadership){.id = message->from, .term = message->term};
    }
    if (guard_detects_rival(server, message)) {
        return true;
    }
    if (!only_reports && is_from_leader(message)) {
        guard_on_other_history(server, message);
    }
    return !only_reports;
}

/* Returns an uncommitted term of the own log that is not the other history's term of that number, or 0. Raft would
 * match such entries by term and index. Once any entry of a term is committed, so is the log of its leader up to its
 * first entry, and that is where the own entries of the term begin. */
static raft_term find_foreign_tail(const struct raft *raft, const struct term_history *theirs)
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

/* Until its first commit, a successor's history conflicts with nothing, but its log is shorter than what its predecessor
 * has committed. Returns the term of the own last committed entry in that case, or 0. */
static raft_term find_discarded_commit(const struct server *server,
                                       const struct peer_extensions *extensions)
{
    const struct term_record *succession = term_history_succession(extensions->history);
    raft_index commit = server_commit_index(server);
    raft_term term = term_at(node_raft(server->node), commit);
    bool is_discarded = succession != NULL && term < succession->term &&
                        extensions->notice.flags != 0 && extensions->notice.last_index < commit;
    return is_discarded && !PLANTED(new_successor_followed) ? term : 0;
}

/* A predecessor's history contradicts nothing if it begins late, as after a migration. So once a recovered cluster has
 * committed an entry, a leader or candidate needs evidence that it belongs. Before that, succession.c asks for it. */
static bool lacks_evidence(const struct server *server, const struct raft_message *message,
                           const struct term_history *theirs)
{
    const struct term_record *succession = own_succession(server);
    if (succession == NULL || server->standing->forks->migration_ticks > 0 ||
        PLANTED(unrelated_admitted) ||
        term_at(node_raft(server->node), server_commit_index(server)) < succession->term) {
        return false;
    }
    bool cannot_win = is_vote_request(message) && message->log_term < succession->term;
    return !cannot_win && !term_history_is_related(&server->standing->forks->history, theirs);
}

static void log_unrelated(struct server *server, raft_id id)
{
    if (standing__may_log(server, &server->standing->forks->next_log_at)) {
        LOG_ERROR(
            &server->log,
            "ignoring a peer that is not part of this member's restore or forced new cluster",
            log_hex("remote-member-id", id),
            log_str("evidence", "its history has nothing in common with member/terms"),
            log_str("remedy",
                    "check which side has the current data. If this member has, stop that peer; "
                    "otherwise stop this member, delete its member/terms, and start it"));
    }
}

bool forks_reject(struct server *server, const struct raft_message *message,
                  const struct peer_extensions *extensions)
{
    struct forks *forks = server->standing->forks;
    const struct term_history *theirs = extensions->history;
    /* If a refused candidate has won, its entries arrive before the heartbeat with its history. */
    if (message->type == RAFT_MSG_APP && is_same(forks->refused, message->from, message->term) &&
        !is_same(forks->compared, message->from, message->term)) {
        return true;
    }
    if (extensions->confirms_history) {
        note_confirmation(server, message);
    }
    if (theirs == NULL || PLANTED(history_ignored) || PLANTED(fork_serves)) {
        return guard_detects_rival(server, message);
    }
    observe(server);
    const struct term_record *conflict = term_history_compare(&forks->history, theirs);
    raft_term term =
        conflict != NULL ? conflict->term : find_foreign_tail(node_raft(server->node), theirs);
    term = term != 0 ? term : find_discarded_commit(server, extensions);
    if (term != 0) {
        return on_conflict(server, message, theirs, term);
    }
    if (lacks_evidence(server, message, theirs)) {
        metric_add(forks->conflicts_total, 1);
        log_unrelated(server, message->from);
        return true;
    }
    if (message->type == RAFT_MSG_HEARTBEAT) {
        forks->compared = (struct leadership){.id = message->from, .term = message->term};
        adopt_succession(server, theirs);
    }
    if (message->type == RAFT_MSG_HEARTBEAT &&
        message->term == raft_current_term(node_raft(server->node))) {
        adopt(server, message, theirs);
    }
    return guard_detects_rival(server, message);
}

bool forks_doubt_leader(const struct server *server, const struct raft_message *heartbeat)
{
    const struct forks *forks = server->standing->forks;
    return forks->committer.id != RAFT_NONE &&
           !is_same(forks->committer, heartbeat->from, heartbeat->term) &&
           !is_same(forks->compared, heartbeat->from, heartbeat->term);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* Upstream members store no succession. If they were a majority, they could later elect a leader without evidence. */
static bool can_store_succession(const struct server *server)
{
    const struct raft_id_set *voters = &server->machine->conf_state.voters;
    size_t upstream = 0;
    for (size_t i = 0; i < voters->count; i++) {
        upstream += standing__is_upstream(server, voters->ids[i]);
    }
    return upstream <= voters->count / 2;
}

static void forks_tick(struct server *server)
{
    struct forks *forks = server->standing->forks;
    if (server_has_contact(server) && !can_store_succession(server)) {
        forks->migration_ticks = 2 * server->config->election_ticks;
    } else if (server_has_contact(server) && forks->migration_ticks > 0) {
        forks->migration_ticks--;
    }
    observe(server);
    save(server);
}

static void forks_leader_changed(struct server *server)
{
    struct forks *forks = server->standing->forks;
    raft_term term = raft_current_term(node_raft(server->node));
    if (!server->is_leader || is_same(forks->adopted, server->machine->member_id, term)) {
        return;
    }
    struct term_record fact = {.term = term, .id = env_random_u64(server->options.env) | 3};
    fact.id -=
        forks->is_successor && own_succession(server) == NULL && can_store_succession(server);
    forks->adopted = (struct leadership){.id = server->machine->member_id, .term = term};
    forks->confirmation_count = 0;
    record(server, &fact);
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

/* A member that was down meanwhile still asks for the succession. */
static void keep_only_succession(struct forks *forks)
{
    const struct term_record *succession = term_history_succession(&forks->history);
    forget(forks);
    if (succession != NULL) {
        (void)term_history_add(
            &forks->history, &(struct term_record){.term = succession->term, .id = succession->id});
    }
}

/* --force-new-cluster keeps the history, which tells the members that it removes from those of another recovery. */
static void forks_load(struct server *server)
{
    struct forks *forks = NEW(struct forks);
    struct raft_status status;
    struct buf bytes = {0};
    server->standing->forks = forks;
    forks->conflicts_total = metrics_counter(
        server->options.metrics, "etcdc_server_history_conflicts_total",
        "Raft messages from members that continue a different history of this cluster.", "");
    forks->file = server__open_state_file(server, SIDE_FILE_TERMS, &bytes);
    if (term_history_decode(buf_slice(&bytes), &forks->history) != ERR_OK) {
        LOG_WARN(&server->log, "the recorded history of terms is invalid; starting without it");
    }
    buf_fini(&bytes);
    forks->is_successor = server->standing->origin.recovered_in != 0 ||
                          term_history_succession(&forks->history) != NULL;
    if (is_outdated(&forks->history, node_raft(server->node))) {
        keep_only_succession(forks);
    }
    raft_status(node_raft(server->node), &status);
    term_history_truncate(&forks->history, status.hard_state.term, status.last_index);
    observe(server);
    forks->has_stored_succession = own_succession(server) != NULL;
}

static void forks_stop(struct server *server)
{
    state_file_stop(server->standing->forks->file);
}

static bool forks_is_stopped(struct server *server)
{
    return state_file_is_idle(server->standing->forks->file);
}

static void forks_free(struct server *server)
{
    if (server->standing->forks != NULL) {
        state_file_close(&server->standing->forks->file);
    }
    mem_free(server->standing->forks);
    server->standing->forks = NULL;
}

const struct duty forks_duty = {.load = forks_load,
                                .tick = forks_tick,
                                .leader_changed = forks_leader_changed,
                                .stop = forks_stop,
                                .is_stopped = forks_is_stopped,
                                .free = forks_free};
