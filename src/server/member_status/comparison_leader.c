/* The leader's side of the comparison (comparison.c): it starts state checks, which are the rounds of TRIGGER_DIGEST
 * (hash_round.h), and collects their hashes and the requests of members that a majority has outvoted.
 *
 * Followers send a `struct report` in each heartbeat response, and the leader sends a `struct notice` in each heartbeat.
 * Building a notice drives everything: it looks for a verdict, updates the dispute, and starts the next check if a
 * member wants one. A hash, verdict or check ID of 0 means "none". */
#include "server/member_status/comparison_priv.h"

#include "server/member_status/hash_round.h"

/* A check reads the whole database on every voter, so checks are this far apart, plus twice the time that the
 * last one took. */
#define CHECK_PAUSE_NS (300 * NS_PER_MS)
/* A member that needs more than this time plus ten times that of the leader's own hash no longer delays the next
 * check or the report of a dispute. Its hash still counts if it arrives. */
#define CHECK_TIMEOUT_NS (30 * NS_PER_SEC)

/* Returns the leader's state hash for the current check; it is empty before the first check of the term. */
static const struct state_hash *own_hash(const struct comparison *comparison)
{
    static const struct state_hash none;
    return comparison->leader.check_id == 0
               ? &none
               : digests_state_hash(comparison->server->member_status->digests);
}

static bool is_voter(const struct server *server, member_id id)
{
    return raft_id_set_has(&server->machine->conf_state.voters, id);
}

static bool is_responsive(const struct server *server, const struct checked_member *member)
{
    return loop_now(server->loop) - member->heard_at < 2 * server__election_ns(server);
}

/* Drops what belongs to earlier terms and to former members. */
static void drop_stale_state(struct comparison *comparison)
{
    const struct server *server = comparison->server;
    struct comparison_leader *leader = &comparison->leader;
    raft_term term = raft_current_term(node_raft(server->node));
    if (leader->term != term) {
        *leader = (struct comparison_leader){.term = term, .began = loop_now(server->loop)};
        comparison->wants_check |=
            comparison->is_disputed || comparison__needs_verdict(comparison->server);
    }
    for (size_t i = leader->member_count; i-- > 0;) {
        if (member_set_find(server->machine->members, leader->members[i].id) == NULL) {
            leader->members[i] = leader->members[--leader->member_count];
        }
    }
}

/* ---- the verdict ----------------------------------------------------------------------------- */

/* Counts the hashes that the current check has collected so far. */
static struct hash_tally count_hashes(const struct comparison *comparison)
{
    const struct server *server = comparison->server;
    const struct comparison_leader *leader = &comparison->leader;
    uint64_t own = own_hash(comparison)->hash;
    struct hash_round round = {.trigger = TRIGGER_DIGEST,
                               .own = {.member = server->machine->member_id,
                                       .has_hash = own != 0,
                                       .is_copy = server->member_status->is_leader_copy,
                                       .hash = own},
                               .count = leader->member_count};
    for (size_t i = 0; i < leader->member_count; i++) {
        const struct report *report = &leader->members[i].report;
        round.others[i] = (struct member_hash){.member = leader->members[i].id,
                                               .has_hash = report->hash != 0,
                                               .is_copy = (report->flags & REPORT_IS_COPY) != 0,
                                               .hash = report->hash};
    }
    return hash_round_count(&round, &server->machine->conf_state);
}

/* Compares the leader's own hash with the verdict, and reports the result as evidence. */
static void judge_self(struct comparison *comparison)
{
    const struct server *server = comparison->server;
    struct comparison_leader *leader = &comparison->leader;
    const struct state_hash *own = own_hash(comparison);
    if (leader->verdict == 0 || own->hash == 0) {
        return;
    }
    leader->is_confirmed = own->hash == leader->verdict;
    comparison->needs_verification = false;
    (void)member_status_report(
        comparison->server,
        leader->is_confirmed ? EVIDENCE_LIKE_MAJORITY : EVIDENCE_UNLIKE_MAJORITY, NULL);
    /* Give a confirmed leader that has no digest its state hash as one, so that different databases get different
     * digests. */
    if (leader->is_confirmed && !backend_digest(server->machine->backend).is_known) {
        digests_rebase(server->member_status->digests, own->hash);
    }
}

/* ---- checks ---------------------------------------------------------------------------------- */

/* A summary of the members' latest reports, including the leader's own state. */
struct report_summary {
    bool is_running;         /* A member is still working on the current check. */
    bool is_wanted;          /* A member needs another one. */
    bool is_wanted_by_voter; /* A voter without a hash in this check is among them. */
};

static struct report_summary summarize_reports(const struct comparison *comparison)
{
    const struct server *server = comparison->server;
    const struct comparison_leader *leader = &comparison->leader;
    const struct state_hash *own = own_hash(comparison);
    bool is_overdue =
        loop_now(server->loop) - leader->check_began > CHECK_TIMEOUT_NS + 10 * own->took_ns;
    bool wants = comparison->wants_check || own->status == STATE_HASH_MISSED;
    struct report_summary summary = {.is_running = own->status == STATE_HASH_PENDING,
                                     .is_wanted = wants};
    for (size_t i = 0; i < leader->member_count; i++) {
        const struct checked_member *member = &leader->members[i];
        const struct report *report = &member->report;
        if (!is_responsive(server, member)) {
            continue;
        }
        bool is_current = report->check_id == leader->check_id;
        bool wants_check = is_current && (report->flags & REPORT_WANTS_CHECK) != 0;
        summary.is_running |= !is_overdue && (!is_current || (report->flags & REPORT_HASHING) != 0);
        summary.is_wanted |= wants_check;
        summary.is_wanted_by_voter |=
            wants_check && report->hash == 0 && is_voter(server, member->id);
    }
    return summary;
}

/* Starts a check at the leader's last index, because no member can have applied a later entry. */
static void begin_check(struct comparison *comparison)
{
    struct server *server = comparison->server;
    struct comparison_leader *leader = &comparison->leader;
    struct raft_status raft;
    raft_status(node_raft(server->node), &raft);
    leader->check_id = env_random_u64(server->options.env) | 1;
    leader->check_index = raft.last_index;
    leader->verdict = 0;
    leader->check_began = loop_now(server->loop);
    for (size_t i = 0; i < leader->member_count; i++) {
        leader->members[i].report.hash = 0;
    }
    comparison->wants_check = false;
    digests_hash_at(server->member_status->digests, leader->check_index);
    metric_add(comparison->checks_total, 1);
    LOG_INFO(&server->log, "comparing the data hashes of the members",
             log_u64("index", leader->check_index));
}

/* Looks for a verdict, reports a dispute once no further hash can be expected, and starts the next check when it is
 * due. */
static void advance_check(struct comparison *comparison)
{
    struct comparison_leader *leader = &comparison->leader;
    bool has_difference = false;
    if (leader->check_id != 0 && leader->verdict == 0) {
        ASSERT(hash_rule_of(TRIGGER_DIGEST)->consequence == CONSEQUENCE_FENCE);
        const struct hash_tally tally = count_hashes(comparison);
        leader->verdict = tally.majority_hash;
        has_difference = tally.differing > 0;
    }
    judge_self(comparison);
    struct report_summary summary = summarize_reports(comparison);
    const struct state_hash *own = own_hash(comparison);
    if (leader->verdict != 0) {
        comparison__set_disputed(comparison, false);
    } else if (own->hash != 0 && !summary.is_running && !summary.is_wanted_by_voter) {
        comparison__set_disputed(comparison, has_difference);
    }
    mono_ns due = leader->check_began + CHECK_PAUSE_NS + 3 * own->took_ns;
    if (summary.is_wanted && !summary.is_running && loop_now(comparison->server->loop) >= due) {
        begin_check(comparison);
    }
}

bool comparison__expects_verdict(struct comparison *comparison)
{
    const struct server *server = comparison->server;
    drop_stale_state(comparison);
    return comparison->is_disputed || summarize_reports(comparison).is_running ||
           count_hashes(comparison).differing > 0 ||
           loop_now(server->loop) - comparison->leader.began < 2 * server__election_ns(server);
}

struct notice comparison__notice(struct comparison *comparison)
{
    const struct server *server = comparison->server;
    const struct comparison_leader *leader = &comparison->leader;
    struct raft_status raft;
    drop_stale_state(comparison);
    advance_check(comparison);
    raft_status(node_raft(server->node), &raft);
    struct notice notice = {
        .flags = NOTICE_PRESENT,
        .incarnation = comparison->incarnation,
        .last_index = raft.last_index,
        .check_id = leader->check_id,
        .check_index = leader->check_index,
        .hash = own_hash(comparison)->hash,
        .digest = own_hash(comparison)->digest,
        .verdict = leader->verdict,
    };
    if (digests_at(server->member_status->digests, digests_last(server->member_status->digests),
                   &notice.sample_digest)) {
        notice.sample_index = digests_last(server->member_status->digests);
    }
    notice.flags |= backend_digest(server->machine->backend).is_known ? NOTICE_DIGEST_KNOWN : 0;
    notice.flags |= server_is_fenced(server) ? NOTICE_FENCED : 0;
    notice.flags |= comparison->is_disputed ? NOTICE_DISPUTED : 0;
    return notice;
}

/* ---- reports --------------------------------------------------------------------------------- */

member_id comparison_take_request(struct server *server)
{
    struct comparison_leader *leader = &server->member_status->comparison->leader;
    if (leader->requests.count == 0 || !leader->is_confirmed || !server->is_leader ||
        leader->term != raft_current_term(node_raft(server->node))) {
        leader->requests.count = 0;
        return RAFT_NONE;
    }
    return leader->requests.ids[--leader->requests.count];
}

bool comparison_is_member_fenced(const struct server *server, member_id id)
{
    const struct comparison_leader *leader = &server->member_status->comparison->leader;
    for (size_t i = 0; i < leader->member_count; i++) {
        if (leader->members[i].id == id) {
            return (leader->members[i].report.flags & REPORT_FENCED) != 0;
        }
    }
    return false;
}

void comparison__on_report(struct comparison *comparison, member_id from,
                           const struct report *report)
{
    const struct server *server = comparison->server;
    struct comparison_leader *leader = &comparison->leader;
    size_t slot = 0;
    drop_stale_state(comparison);
    while (slot < leader->member_count && leader->members[slot].id != from) {
        slot++;
    }
    if (slot == ARRAY_LEN(leader->members) || from == server->machine->member_id ||
        member_set_find(server->machine->members, from) == NULL) {
        return;
    }
    if (slot == leader->member_count) {
        leader->members[leader->member_count++] = (struct checked_member){.id = from};
    }
    struct checked_member *member = &leader->members[slot];
    uint64_t hash = report->check_id == leader->check_id ? report->hash : 0;
    /* Keep the member's earlier hash unless its digest now matches: a restart makes it forget the hash, but does not
     * end its difference. */
    if (hash == 0 && (report->flags & REPORT_SAME_DIGEST) == 0) {
        hash = member->report.hash;
    }
    member->heard_at = loop_now(server->loop);
    member->report = *report;
    member->report.hash = leader->check_id == 0 ? 0 : hash;
    if ((report->flags & REPORT_WANTS_DATABASE) != 0) {
        (void)raft_id_set_add(&leader->requests, from); /* It has room for all members. */
    }
}
