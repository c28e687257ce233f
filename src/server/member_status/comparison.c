/* Detects members that have applied the same entries and hold different keys. This file has the follower's side,
 * comparison_leader.c the leader's, and transitions.h what happens to a member that differs.
 *
 *   1. Every heartbeat carries the leader's digest at one entry (digests.h). A follower whose own digest there is
 *      different or unknown requests a state check. The digest decides nothing else.
 *   2. The leader names an entry. All voters, and learners that want a check, report their state hashes there.
 *   3. The verdict is the hash that more than half of the configured voters have reported (hash_round.h).
 *   4. A member with another hash is outvoted. It is fenced, and may replace its database with that of a leader
 *      whose hash is the verdict.
 *   5. A member with the leader's hash adopts the leader's digest, which ends its requests.
 *
 * If hashes differ and there is no verdict, all members report a dispute and no database is replaced. A voter that
 * starts later is counted then, unless it needs a Raft snapshot first: a copy of the leader's database is no
 * independent vote for it.
 *
 * Two known digests that differ indicate different histories, as after voters were reverted to disk images. Raft
 * cannot see that if the terms repeat. Such a follower therefore holds its linearizable reads until the check
 * ends, and is fenced in a dispute. A restored database has no known digest, and serves in a dispute like upstream.
 *
 * Members of upstream etcd take no part, and count as silent voters; see upstream_check.c.
 *
 * The leader's part of a heartbeat is a `struct notice`, and the follower's part of the response a `struct report`
 * (peer/extensions.h). A follower's state (comparison_priv.h) lasts for one term. Within a term, a new "session" begins
 * whenever the leader's process or the connection to it changes, because the leader may have restarted from an older
 * disk. Linearizable reads then wait, for at most an election timeout, until the digests match again. */
#include "server/member_status/comparison_priv.h"

#include "base/planted.h"
#include "server/member_status/divergence.h"
#include "server/member_status/forks.h"

/* ---- findings -------------------------------------------------------------------------------- */

static void export_disputed(const struct comparison *comparison)
{
    metric_set(comparison->disputed_metric,
               comparison->is_disputed || comparison->differing_upstream != RAFT_NONE);
}

void comparison__set_disputed(struct comparison *comparison, bool is_disputed)
{
    if (is_disputed && !comparison->is_disputed) {
        LOG_ERROR(&comparison->server->log,
                  "data inconsistency detected, and no majority of members agrees; start all "
                  "voters, or compare them with \"etcdctl endpoint hashkv --cluster\" and replace "
                  "a member");
    }
    comparison->is_disputed = is_disputed && !PLANTED(dispute_hidden);
    export_disputed(comparison);
}

void comparison_set_differing_upstream(struct server *server, member_id id)
{
    server->member_status->comparison->differing_upstream = id;
    export_disputed(server->member_status->comparison);
}

member_id comparison_differing_upstream(const struct server *server)
{
    return server->member_status->comparison->differing_upstream;
}

bool comparison_may_be_unverified(const struct server *server)
{
    return server->member_status->comparison->needs_verification;
}

unsigned comparison_find_unverified(const struct server *server)
{
    bool is_unverified = comparison_may_be_unverified(server) &&
                         !member_status__is_upstream(server, raft_leader(node_raft(server->node)));
    return is_unverified ? FINDING_UNVERIFIED : 0;
}

unsigned comparison_find_doubtful_history(const struct server *server)
{
    const struct comparison_follower *follower = &server->member_status->comparison->follower;
    raft_id leader = raft_leader(node_raft(server->node));
    if (leader == server->machine->member_id || PLANTED(fork_serves)) {
        return 0;
    }
    if (follower->relation == RELATION_DIFFERENT && !follower->is_in_majority) {
        return FINDING_DOUBTFUL_HISTORY;
    }
    /* The doubt about a new session lasts at most an election timeout: a leader that is slow to apply has no recent
     * sample, and must not stop all reads. */
    bool is_doubtful =
        !follower->is_session_verified && !member_status__is_upstream(server, leader) &&
        loop_now(server->loop) - follower->session_began < server__election_ns(server);
    return is_doubtful ? FINDING_DOUBTFUL_HISTORY : 0;
}

unsigned comparison_findings(const struct server *server)
{
    const struct comparison *comparison = server->member_status->comparison;
    const struct comparison_follower *follower = &comparison->follower;
    bool is_covered =
        follower->part != PART_NONE && server->machine->applied >= follower->check_index;
    unsigned findings =
        comparison_find_unverified(server) | comparison_find_doubtful_history(server);
    findings |= comparison->is_disputed ? FINDING_DISPUTE : 0;
    findings |= follower->relation == RELATION_DIFFERENT ? FINDING_OTHER_DIGEST : 0;
    findings |= server->is_leader || is_covered ? FINDING_IN_CHECK : 0;
    return findings;
}

/* ---- checking and replacing data ------------------------------------------------------------- */

bool comparison_take_offer(struct server *server)
{
    bool has_offer = server->member_status->comparison->has_offer;
    server->member_status->comparison->has_offer = false;
    return has_offer;
}

void comparison_set_resync_step(struct server *server, enum resync_step step)
{
    server->member_status->comparison->resync = step;
}

void comparison_request_check(struct server *server)
{
    server->member_status->comparison->wants_check = true;
}

void comparison_on_install(struct server *server)
{
    struct comparison *comparison = server->member_status->comparison;
    struct comparison_follower *follower = &comparison->follower;
    digests_forget(server->member_status->digests);
    comparison->needs_verification = false;
    follower->relation = RELATION_PENDING;
    follower->part = PART_NONE;
    follower->has_sample = follower->is_in_majority = false;
    comparison->wants_check = server->member_status->is_leader_copy;
}

/* ---- digests --------------------------------------------------------------------------------- */

static void begin_session(struct comparison *comparison)
{
    struct comparison_follower *follower = &comparison->follower;
    follower->session_began = loop_now(comparison->server->loop);
    follower->session_commit = server_commit_index(comparison->server);
    follower->has_notice = follower->is_session_verified = follower->has_sample = false;
}

/* Begins a new session if the term or the connection to the leader has changed. The term alone is not enough:
 * reverted voters can reach the same term again, and a leader that is the only voter can serve a read without a
 * heartbeat. */
static void track_session(struct comparison *comparison, raft_id leader, raft_term term)
{
    struct comparison_follower *follower = &comparison->follower;
    mono_ns connected_at = 0;
    (void)peers_active_since(comparison->server->peers, leader, &connected_at);
    if (follower->term == term && follower->connected_at == connected_at) {
        return;
    }
    if (follower->term != term) {
        *follower = (struct comparison_follower){.term = term};
        comparison->wants_check |= comparison__needs_verdict(comparison->server);
    }
    follower->connected_at = connected_at;
    begin_session(comparison);
}

/* Stores the result of comparing the digests, and requests a state check if they have become different or unknown. */
static void set_relation(struct comparison *comparison, enum relation relation)
{
    struct comparison_follower *follower = &comparison->follower;
    bool needs_check = relation == RELATION_UNKNOWN || relation == RELATION_DIFFERENT;
    /* No new check is needed during one: it ends in a verdict, or in a new digest that is compared again. */
    if (relation != follower->relation && needs_check && follower->part != PART_JOINED) {
        comparison->wants_check = true;
        follower->is_in_majority = false;
    }
    follower->relation = relation;
}

/* Compares the leader's sampled digest with this member's, once this member has applied the sample's entry. */
static void compare_sample(struct comparison *comparison)
{
    const struct digests *digests = comparison->server->member_status->digests;
    struct comparison_follower *follower = &comparison->follower;
    uint64_t own = 0;
    if (!follower->has_sample || follower->sample_index > digests_last(digests)) {
        return;
    }
    follower->has_sample = false;
    if (digests_at(digests, follower->sample_index, &own)) {
        bool is_same = own == follower->sample_digest;
        set_relation(comparison, is_same ? RELATION_SAME : RELATION_DIFFERENT);
        comparison->needs_verification &= !is_same;
        follower->is_session_verified |=
            is_same && follower->sample_index >= follower->session_commit;
        if (!is_same && PLANTED(digest_decides)) {
            (void)member_status_report(comparison->server, EVIDENCE_UNLIKE_MAJORITY, NULL);
        }
    }
}

/* Stores the leader's digest from a heartbeat, and compares it. A lagging member keeps its earlier sample, or it
 * might never reach the entry of any. Nothing is compared if the leader is fenced or either digest is unknown. */
static void on_leader_digest(struct comparison *comparison, const struct notice *notice)
{
    struct comparison_follower *follower = &comparison->follower;
    bool is_known = (notice->flags & NOTICE_DIGEST_KNOWN) != 0 &&
                    backend_digest(comparison->server->machine->backend).is_known;
    if ((notice->flags & NOTICE_FENCED) != 0 || !is_known) {
        set_relation(comparison,
                     (notice->flags & NOTICE_FENCED) != 0 ? RELATION_PENDING : RELATION_UNKNOWN);
        follower->has_sample = false;
        follower->is_session_verified = true;
        return;
    }
    if (!follower->has_sample) {
        follower->has_sample = true;
        follower->sample_index = notice->sample_index;
        follower->sample_digest = notice->sample_digest;
    }
    compare_sample(comparison);
}

bool comparison_before_reads(struct server *server)
{
    struct comparison *comparison = server->member_status->comparison;
    const struct raft *raft = node_raft(server->node);
    raft_id leader = raft_leader(raft);
    if (leader == server->machine->member_id ||
        server->config->inconsistency_action == CONFIG_INCONSISTENCY_REPORT ||
        PLANTED(fork_serves)) {
        return false;
    }
    if (leader != RAFT_NONE) {
        track_session(comparison, leader, raft_current_term(raft));
    }
    compare_sample(comparison);
    return true;
}

/* ---- state checks ---------------------------------------------------------------------------- */

/* Returns true if this member is a voter, and the current check has no verdict. */
static bool check_needs_own_vote(const struct server *server, const struct notice *notice)
{
    return notice->check_id != 0 && notice->verdict == 0 &&
           raft_id_set_has(&server->machine->conf_state.voters, server->machine->member_id);
}

/* Handles the announcement of a new state check, and starts hashing if this member has a reason to take part. */
static void join_check(struct comparison *comparison, const struct notice *notice)
{
    struct server *server = comparison->server;
    struct comparison_follower *follower = &comparison->follower;
    follower->check_id = notice->check_id;
    follower->check_index = notice->check_index;
    /* A member that still waits for a verdict needs the new check, because the old one is gone. */
    bool awaits_verdict = server->member_status->state.data != DATA_SOUND ||
                          follower->relation == RELATION_UNKNOWN ||
                          follower->relation == RELATION_DIFFERENT;
    bool takes_part =
        notice->check_id != 0 && notice->check_index != 0 && comparison->resync == RESYNC_IDLE &&
        (comparison->wants_check || awaits_verdict || check_needs_own_vote(server, notice));
    follower->part = takes_part ? PART_JOINED : PART_NONE;
    if (takes_part) {
        comparison->wants_check = false;
        digests_hash_at(server->member_status->digests, notice->check_index);
    }
}

/* Steps 4 and 5: compares this member's state hash, `own`, with the verdict and with the leader's hash, and reports
 * the result as evidence. A hash or verdict of 0 is not known yet. */
static void judge_own_hash(struct comparison *comparison, const struct notice *notice, uint64_t own)
{
    struct server *server = comparison->server;
    struct comparison_follower *follower = &comparison->follower;
    ASSERT(own != 0);
    ASSERT(follower->part != PART_NONE);
    bool is_like_leader = own == notice->hash;
    if (is_like_leader && (notice->flags & NOTICE_DIGEST_KNOWN) != 0 &&
        follower->part == PART_JOINED) {
        digests_rebase(server->member_status->digests, notice->digest);
        follower->part = PART_REBASED;
        follower->relation = RELATION_PENDING;
    }
    comparison->needs_verification &= !is_like_leader && notice->verdict == 0;
    if (notice->verdict != 0) {
        follower->is_in_majority = own == notice->verdict && !comparison->wants_check;
        comparison->has_offer = own != notice->verdict && notice->hash == notice->verdict;
        (void)member_status_report(
            server, own == notice->verdict ? EVIDENCE_LIKE_MAJORITY : EVIDENCE_UNLIKE_MAJORITY,
            NULL);
    } else if (is_like_leader) {
        (void)member_status_report(server, EVIDENCE_LIKE_LEADER, NULL);
    } else if (notice->hash != 0 && (notice->flags & NOTICE_DISPUTED) != 0 &&
               follower->relation == RELATION_DIFFERENT) {
        (void)member_status_report(server, EVIDENCE_UNLIKE_LEADER, NULL);
    }
}

/* Handles the notice of a heartbeat. Without NOTICE_PRESENT, the leader has sent none. */
static void on_notice(struct comparison *comparison, raft_id leader, const struct notice *notice)
{
    struct server *server = comparison->server;
    struct comparison_follower *follower = &comparison->follower;
    const struct state_hash *own = digests_state_hash(server->member_status->digests);
    comparison__set_disputed(comparison, (notice->flags & NOTICE_DISPUTED) != 0);
    if (follower->incarnation != 0 && follower->incarnation != notice->incarnation) {
        begin_session(comparison);
    }
    follower->incarnation = notice->incarnation;
    follower->has_notice = (notice->flags & NOTICE_PRESENT) != 0;
    if (!follower->has_notice) {
        /* Keep `needs_verification` under an upstream leader, which may be replaced by members with other data.
         * Under any other leader clear it after an election timeout: an etcd.c leader briefly takes a migrated
         * member for upstream, too. */
        comparison->needs_verification &=
            member_status__is_upstream(server, leader) ||
            loop_now(server->loop) - follower->session_began < server__election_ns(server);
        follower->is_session_verified = true;
        return;
    }
    /* The leader's log ends before an entry that this member has committed. */
    if (notice->last_index < follower->session_commit) {
        divergence_on_short_log(server, leader);
    }
    on_leader_digest(comparison, notice);
    if (notice->check_id != follower->check_id) {
        join_check(comparison, notice);
    }
    if (follower->part != PART_NONE && own->status == STATE_HASH_MISSED) {
        follower->part = PART_NONE;
        comparison->wants_check = true;
    }
    /* Request another check if this voter's hash is needed, but a snapshot or its promotion came after the check
     * began. */
    comparison->wants_check |= follower->part == PART_NONE && check_needs_own_vote(server, notice);
    if (follower->part != PART_NONE && own->status == STATE_HASH_DONE) {
        judge_own_hash(comparison, notice, own->hash);
    }
}

static struct report report_of(const struct comparison *comparison)
{
    const struct comparison_follower *follower = &comparison->follower;
    const struct state_hash *own = digests_state_hash(comparison->server->member_status->digests);
    struct report report = {.flags = REPORT_PRESENT, .check_id = follower->check_id};
    if (follower->part != PART_NONE) {
        report.hash = own->hash;
        report.flags |= own->status != STATE_HASH_DONE ? REPORT_HASHING : 0;
    }
    report.flags |= follower->relation == RELATION_SAME ? REPORT_SAME_DIGEST : 0;
    report.flags |=
        comparison->wants_check && comparison->resync == RESYNC_IDLE ? REPORT_WANTS_CHECK : 0;
    report.flags |= comparison->resync == RESYNC_WAITING ? REPORT_WANTS_DATABASE : 0;
    report.flags |= server_is_fenced(comparison->server) ? REPORT_FENCED : 0;
    report.flags |= comparison->server->member_status->is_leader_copy ? REPORT_IS_COPY : 0;
    return report;
}

/* ---- heartbeats ------------------------------------------------------------------------------ */

void comparison_write(struct server *server, const struct raft_message *message,
                      struct peer_extensions *extensions)
{
    struct comparison *comparison = server->member_status->comparison;
    const struct raft *raft = node_raft(server->node);
    if (member_status__is_upstream(server, message->to) ||
        message->term != raft_current_term(raft)) {
        return;
    }
    if (message->type == RAFT_MSG_HEARTBEAT && raft_get_state(raft) == RAFT_LEADER) {
        extensions->notice = comparison__notice(comparison);
    }
    if (message->type == RAFT_MSG_HEARTBEAT_RESP && comparison->follower.has_notice &&
        comparison->follower.term == message->term) {
        extensions->report = report_of(comparison);
    }
}

void comparison_read(struct server *server, const struct raft_message *message,
                     const struct peer_extensions *extensions)
{
    struct comparison *comparison = server->member_status->comparison;
    const struct raft *raft = node_raft(server->node);
    bool is_heartbeat = message->type == RAFT_MSG_HEARTBEAT;
    bool is_leader = raft_get_state(raft) == RAFT_LEADER;
    raft_term term = raft_current_term(raft);
    bool is_from_leader = message->term > term || (message->term == term && !is_leader);
    if ((is_heartbeat || message->type == RAFT_MSG_APP) && is_from_leader) {
        track_session(comparison, message->from, message->term);
    }
    if (is_heartbeat && is_from_leader) {
        on_notice(comparison, message->from, &extensions->notice);
    }
    if ((extensions->report.flags & REPORT_PRESENT) != 0 && message->term == term && is_leader) {
        comparison__on_report(comparison, message->from, &extensions->report);
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

/* On a leader, decides the cases that no report of a follower would. A sole voter is the majority by itself. */
static void comparison_tick(struct server *server)
{
    struct comparison *comparison = server->member_status->comparison;
    const struct raft_conf_state *configuration = &server->machine->conf_state;
    if (server->is_leader && comparison->needs_verification) {
        comparison->needs_verification = comparison__expects_verdict(comparison);
    }
    if (server->is_leader && configuration->voters.count == 1 &&
        raft_id_set_has(&configuration->voters, server->machine->member_id)) {
        comparison__set_disputed(comparison, false);
        comparison->needs_verification = false;
        (void)member_status_report(server, EVIDENCE_LIKE_MAJORITY, NULL);
    }
    /* Give a single member a random digest. No check ever would, and without one each start discards the lease
     * checkpoints as stale. A primary lessor has already cleared those that were stale. */
    const struct machine *machine = server->machine;
    if (!backend_digest(machine->backend).is_known && machine_is_alone(machine) &&
        lessor_is_primary(machine->lessor)) {
        digests_shift(server->member_status->digests, comparison->incarnation);
    }
}

static void comparison_load(struct server *server)
{
    struct comparison *comparison = BACKGROUND_NEW(server, struct comparison);
    struct metrics *metrics = server->options.metrics;
    comparison->server = server;
    comparison->incarnation = env_random_u64(server->options.env) | 1;
    comparison->disputed_metric =
        metrics_gauge(metrics, "etcdc_server_data_disputed",
                      "1 if members have different data, and no majority of voters agrees.", "");
    comparison->checks_total = metrics_counter(
        metrics, "etcdc_server_data_checks_total",
        "Comparisons of the members' data hashes that this leader has started.", "");
    server->member_status->comparison = comparison;
}

static void comparison_start(struct server *server)
{
    const struct backend *backend = server->machine->backend;
    server->member_status->comparison->needs_verification =
        !backend_digest(backend).is_known || server->member_status->state.data == DATA_UNVERIFIED ||
        (backend_has_revisions(backend) && forks_data_origin(server) != ORIGIN_CLUSTER);
}

const struct background_task comparison_task = {
    .load = comparison_load, .start = comparison_start, .tick = comparison_tick};
