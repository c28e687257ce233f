/* Keeps the member's state (transitions.h), makes it durable, and acts on its changes.
 *
 * member_status_report() is the core: it applies one piece of evidence, and carries out what the new state requires.
 *
 *   - The verdict on the data is stored in member/standing. If the member is fenced before or after the change, the
 *     write blocks the event loop, so that nothing happens first. Otherwise a crash may lose it, and the next comparison
 *     repeats it.
 *   - A member that loses MAY_SHOW_DATA is "fenced": its requests are failed and its large responses aborted.
 *   - A member that loses MAY_RUN exits. If it is rolled back or diverged, it first writes a "mark", a file that keeps
 *     it from rejoining with this data directory. The mark is written twice: at once, and again with a binding to the
 *     WAL when that is idle. */
#include "server/member_status/member_status_priv.h"

#include "base/planted.h"
#include "datadir/rollback.h"
#include "datadir/state_file.h"
#include "server/member_status/divergence.h"
#include "server/member_status/forks.h"

/* A healthy member that can win an election does so within two election timeouts. */
#define LEADERLESS_TIMEOUTS 3
/* The report of a diverged member to its leader needs time to leave. */
#define REPORT_NS (500 * NS_PER_MS)
/* An exit waits this long for the last writes to the WAL, which the mark is bound to. */
#define DRAIN_NS (2 * NS_PER_SEC)

/* Evaluates only the finding that can withdraw the permission. Inlining it would slow down all other permissions. */
__attribute__((noinline)) static bool is_left_by_findings(const struct server *server,
                                                          enum permission permission)
{
    unsigned findings = permission == MAY_OVERWRITE ? comparison_find_unverified(server)
                                                    : comparison_find_doubtful_history(server);
    return findings == 0 ||
           (member_findings_deny(findings, server->config->inconsistency_action) & permission) == 0;
}

bool member_status_may(const struct server *server, enum permission permission)
{
    const struct status_keeper *keeper = server->member_status;
    if ((keeper->contingent & permission) == 0) {
        return (keeper->permissions & permission) != 0;
    }
    return (keeper->permissions & permission) != 0 && is_left_by_findings(server, permission);
}

struct member_status member_status_get(const struct server *server)
{
    const struct status_keeper *keeper = server->member_status;
    ASSERT(keeper->vitals_findings != nullptr);
    struct member_status status = {
        .state = keeper->state,
        .findings = comparison_findings(server) | keeper->vitals_findings(server),
        .origin = forks_data_origin(server),
        .began_forced = keeper->origin.is_forced,
        .is_leader_copy = keeper->is_leader_copy,
        .followed_conflicting_leader = forks_followed_conflicting_leader(server),
        .is_catching_up = progress_is_catching_up(server),
        .differing_upstream = comparison_differing_upstream(server),
        .refusal = server_unavailable_reason(server),
    };
    enum config_inconsistency action = server->config->inconsistency_action;
    ASSERT((member_findings_deny(status.findings, action) & ~keeper->contingent) == 0);
    member_status_conclude(&status, action);
    return status;
}

bool server_is_fenced(const struct server *server)
{
    return !member_status_may(server, MAY_SHOW_DATA);
}

void server_on_service(struct server *server, void (*notify)(void *ctx, bool is_newly_fenced),
                       void *ctx)
{
    server->member_status->on_service = notify;
    server->member_status->on_service_ctx = ctx;
}

/* ---- the verdict on the data ----------------------------------------------------------------- */

/* Writes member/standing. It leaves the corrupt file of a DATA_UNVERIFIED member in place, so that the next start is
 * unverified too. */
static void store_verdict(const struct status_keeper *keeper, bool is_synchronous)
{
    const uint8_t bytes[] = {(uint8_t)keeper->state.data, keeper->is_leader_copy,
                             keeper->has_safety_copy};
    if (keeper->state.data != DATA_UNVERIFIED && !PLANTED(fence_not_stored)) {
        (is_synchronous ? state_file_store_now : state_file_store)(keeper->file,
                                                                   slice_of(bytes, sizeof(bytes)));
    }
}

static void log_verdict(const struct server *server)
{
    static const char *const messages[DATA_COUNT] = {
        [DATA_SOUND] = "the data of this member is consistent again",
        [DATA_DISSENTING] = "data inconsistency detected: this member has applied different writes "
                            "than the leader, and keeps its data until a majority decides",
        [DATA_OUTVOTED] = "data inconsistency detected: this member differs from the majority",
        [DATA_UNVERIFIED] =
            "member/standing is corrupt, so this member's data counts as "
            "inconsistent until a majority confirms it; start all voters, or delete "
            "the file if \"etcdctl endpoint hashkv --cluster\" shows equal hashes",
    };
    enum data_verdict verdict = server->member_status->state.data;
    struct log_field remedy = {.kind = LOG_KIND_SKIP};
    if (verdict == DATA_OUTVOTED &&
        server->config->inconsistency_action != CONFIG_INCONSISTENCY_RESYNC) {
        remedy = log_str("remedy", "if the majority has the right data, restart this member with "
                                   "--on-inconsistency=resync; otherwise restore the cluster from "
                                   "this member's copy of its data, member/snap/db.replaced-*");
    } else if (verdict == DATA_DISSENTING) {
        remedy =
            log_str("remedy", "start all voters; if still no majority agrees, rebuild the cluster "
                              "from the right member with `etcdutl recover`");
    }
    metric_set(server->member_status->outvoted_metric, verdict == DATA_OUTVOTED);
    LOG_AT(&server->log, verdict == DATA_SOUND ? LOG_LEVEL_INFO : LOG_LEVEL_ERROR,
           messages[verdict], log_hex("local-member-id", server->machine->member_id),
           log_str("on-inconsistency", server->config->on_inconsistency), remedy);
}

void member_status_mark_leader_copy(struct server *server)
{
    server->member_status->awaits_leader_copy = true;
    if (!server->member_status->is_leader_copy && !PLANTED(copy_votes)) {
        server->member_status->is_leader_copy = true;
        store_verdict(server->member_status, true);
    }
}

/* If a crash loses this record, the member makes a second copy. */
void member_status_on_safety_copy(struct server *server)
{
    if (member_state_differs(server->member_status->state)) {
        server->member_status->has_safety_copy = true;
        store_verdict(server->member_status, false);
    }
}

bool member_status_has_safety_copy(const struct server *server)
{
    return server->member_status->has_safety_copy;
}

void member_status_on_install(struct server *server)
{
    server->member_status->awaits_leader_copy = false;
    comparison_on_install(server);
    forks_on_install(server);
    (void)member_status_report(server, EVIDENCE_NEW_DATA, NULL);
}

/* ---- exits ----------------------------------------------------------------------------------- */

static enum side_file mark_file_of(const struct status_keeper *keeper)
{
    return keeper->state.phase == PHASE_DIVERGED ? SIDE_FILE_DIVERGED : SIDE_FILE_ROLLED_BACK;
}

/* With `binds_to_wal`, the mark also identifies the WAL, to which nothing may be appended afterwards. */
static void write_mark(const struct server *server, bool binds_to_wal)
{
    const struct rollback_mark mark = {.file = mark_file_of(server->member_status),
                                       .evidence = server->member_status->detail.text,
                                       .lost_index = guard_lost_index(server)};
    struct errbuf why;
    if (rollback_mark(server->config, server->options.env->disk, &mark, binds_to_wal, &why) !=
        ERR_OK) {
        LOG_ERROR(
            &server->log,
            "cannot write the marker file that prevents a restart; do not restart this member "
            "with this data directory",
            log_error(why.text));
    }
}

/* Writes the mark and schedules the exit. The mark keeps a restarted member from voting, and from accepting a
 * snapshot that would replace its data. A superseded member exits at once, without a mark. */
static void begin_exit(struct server *server, const char *detail)
{
    struct status_keeper *keeper = server->member_status;
    ASSERT(detail != NULL);
    if (keeper->state.phase == PHASE_SUPERSEDED) {
        fatal("%s", detail);
    }
    errf(&keeper->detail, ERR_OK, "%s", detail);
    write_mark(server, false);
    keeper->exit_at =
        loop_now(server->loop) + (keeper->state.phase == PHASE_DIVERGED ? REPORT_NS : 0);
}

/* Exits once the WAL is idle and the mark is bound to it, or without the binding after DRAIN_NS. */
static void continue_exit(struct server *server)
{
    struct status_keeper *keeper = server->member_status;
    struct errbuf why;
    if (node_is_idle(server->node)) {
        write_mark(server, true);
    } else if (loop_now(server->loop) < keeper->exit_at + DRAIN_NS) {
        return;
    }
    rollback_explain(server->config, mark_file_of(keeper), keeper->detail.text, &why);
    fatal("%s", why.text);
}

/* ---- transitions ----------------------------------------------------------------------------- */

/* Bars a fenced member from campaigning, unless the others have elected nobody for a while. It may then have the
 * longest log, and leads until it can hand over. */
static void update_candidacy(const struct server *server)
{
    struct raft *raft = node_raft(server->node);
    bool is_leaderless =
        raft_leaderless_ticks(raft) >= LEADERLESS_TIMEOUTS * server->config->election_ticks &&
        !PLANTED(fenced_never_leads);
    raft_set_barred(raft, !member_status_may(server, is_leaderless ? MAY_CAMPAIGN : MAY_LEAD));
}

/* Sets the state and its permissions. Returns the permissions that the member has lost. */
static unsigned set_state(struct server *server, struct member_state state)
{
    struct status_keeper *keeper = server->member_status;
    unsigned before = keeper->permissions;
    keeper->state = state;
    keeper->permissions = member_state_permits(state, server->config->inconsistency_action);
    update_candidacy(server);
    return before & ~keeper->permissions;
}

bool member_status_report(struct server *server, enum evidence evidence, const char *detail)
{
    struct status_keeper *keeper = server->member_status;
    struct member_state from = keeper->state;
    struct member_state to = member_state_next(from, evidence);
    bool confirms_copy =
        keeper->is_leader_copy && !keeper->awaits_leader_copy && evidence == EVIDENCE_LIKE_MAJORITY;
    if (to.phase == from.phase && to.data == from.data && to.service == from.service &&
        !confirms_copy) {
        return false;
    }
    bool was_fenced = server_is_fenced(server);
    unsigned lost = set_state(server, to);
    /* Silence is no evidence: the service level comes from timeouts, and can only hold or redirect clients. */
    ASSERT(to.service == from.service || (lost & ~(unsigned)(MAY_PROPOSE | MAY_SERVE)) == 0);
    /* A verdict on the data costs the cluster no failure tolerance. */
    ASSERT(to.data == from.data || (lost & (MAY_RUN | MAY_VOTE | MAY_CAMPAIGN)) == 0);
    if (to.data != from.data || confirms_copy) {
        keeper->is_leader_copy = keeper->is_leader_copy && !confirms_copy;
        keeper->has_safety_copy = keeper->has_safety_copy && to.data != DATA_SOUND;
        store_verdict(keeper, was_fenced || server_is_fenced(server));
    }
    if (to.data != from.data) {
        log_verdict(server);
    }
    if ((lost & MAY_RUN) != 0) {
        begin_exit(server, detail);
    }
    refusals_update(server);
    if ((lost & MAY_SHOW_DATA) != 0) {
        refusals_sweep(server);
        server__interrupt(server, REQUEST_ON_FENCE, NULL);
        server__stop_sources(server);
        keeper->is_newly_fenced = true;
        keeper->is_notification_due = true;
    }
    server__kick(server);
    return true;
}

void member_status_notify(struct server *server)
{
    server->member_status->is_notification_due = true;
}

/* ---- messages and reads ---------------------------------------------------------------------- */

bool member_status_admits(struct server *server, const struct raft_message *message,
                          const struct peer_extensions *extensions)
{
    if (!member_status_may(server, MAY_VOTE) || guard_intercepts(server, message) ||
        divergence_intercepts(server, message) || forks_reject(server, message, extensions)) {
        return false;
    }
    comparison_read(server, message, extensions);
    progress_read(server, message, extensions);
    return true;
}

struct peer_extensions member_status_extensions(struct server *server,
                                                const struct raft_message *message)
{
    struct peer_extensions extensions = {0};
    comparison_write(server, message, &extensions);
    progress_write(server, message, &extensions);
    forks_write(server, message, &extensions);
    return extensions;
}

bool member_status_holds_reads(struct server *server)
{
    return comparison_before_reads(server) && !member_status_may(server, MAY_USE_READ_INDEX);
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void member_status_set_origin(struct server *server, struct member_status_origin origin)
{
    server->member_status->origin = origin;
}

void member_status_set_vitals(struct server *server, unsigned (*findings)(const struct server *))
{
    server->member_status->vitals_findings = findings;
}

/* Ends PHASE_REPLAYING once the applied membership is current, and then reports whether this member has been
 * removed. */
static void end_replay_if_done(struct server *server)
{
    const struct status_keeper *keeper = server->member_status;
    const struct machine *machine = server->machine;
    if (keeper->state.phase == PHASE_REPLAYING &&
        (machine->applied >= keeper->origin.membership_at || PLANTED(replay_talks))) {
        bool is_marked = keeper->origin.lost_index != 0;
        (void)member_status_report(server, is_marked ? EVIDENCE_MARK : EVIDENCE_REPLAYED, NULL);
        if (member_set_is_removed(machine->members, machine->member_id) &&
            member_set_find(machine->members, machine->member_id) == NULL) {
            (void)member_status_report(server, EVIDENCE_REMOVAL, NULL);
        }
    }
}

static void member_status_turn(struct server *server)
{
    struct status_keeper *keeper = server->member_status;
    end_replay_if_done(server);
    if (keeper->is_notification_due && keeper->on_service != NULL) {
        keeper->on_service(keeper->on_service_ctx, keeper->is_newly_fenced);
        keeper->is_notification_due = false;
        keeper->is_newly_fenced = false;
    }
}

static void member_status_tick(struct server *server)
{
    if (!comparison_may_be_unverified(server)) {
        server->member_status->contingent &= ~(unsigned)MAY_OVERWRITE;
    }
    update_candidacy(server);
    if (server->member_status->exit_at != 0 &&
        loop_now(server->loop) >= server->member_status->exit_at) {
        continue_exit(server);
    }
}

static void member_status_open(struct server *server)
{
    server->member_status = BACKGROUND_NEW(server, struct status_keeper);
    server->member_status->contingent = MAY_USE_READ_INDEX | MAY_OVERWRITE;
}

static void member_status_load(struct server *server)
{
    struct status_keeper *keeper = server->member_status;
    struct member_state state = {0};
    struct buf stored = {0};
    keeper->outvoted_metric =
        metrics_gauge(server->options.metrics, "etcdc_server_data_inconsistent",
                      "1 if this member's data differs from that of the majority of voters.", "");
    keeper->file = server__open_state_file(server, SIDE_FILE_MEMBER_STATUS, &stored);
    /* The file has one byte each for the verdict, `is_leader_copy` and, optionally, `has_safety_copy`. */
    if (stored.len >= 2 && stored.data[0] <= DATA_OUTVOTED) {
        state.data = (enum data_verdict)stored.data[0];
        keeper->is_leader_copy = stored.data[1] != 0;
        keeper->has_safety_copy = stored.len >= 3 && stored.data[2] != 0;
    } else if (stored.len > 0 || state_file_was_unreadable(keeper->file)) {
        state = member_state_next(state, EVIDENCE_VERDICT_LOST);
        keeper->is_leader_copy = true; /* The database may be a copy. */
    }
    buf_fini(&stored);
    (void)set_state(server, state);
}

static void member_status_start(struct server *server)
{
    if (server->member_status->origin.is_forced || server->member_status->origin.is_restored) {
        (void)member_status_report(server, EVIDENCE_NEW_DATA, NULL);
    }
    if (server->member_status->state.data != DATA_SOUND) {
        log_verdict(server);
    }
    end_replay_if_done(server);
}

static void member_status_stop(struct server *server)
{
    state_file_stop(server->member_status->file);
}

static bool member_status_is_stopped(struct server *server)
{
    return state_file_is_idle(server->member_status->file);
}

static void member_status_close(struct server *server)
{
    state_file_close(&server->member_status->file);
}

const struct background_task member_status_task = {.open = member_status_open,
                                                   .load = member_status_load,
                                                   .start = member_status_start,
                                                   .turn = member_status_turn,
                                                   .tick = member_status_tick,
                                                   .stop = member_status_stop,
                                                   .is_stopped = member_status_is_stopped,
                                                   .close = member_status_close};
