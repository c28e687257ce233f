/* Health rules about the peer links between members, and about their clocks. rules.def lists the rule_*() functions,
 * and rules.h explains the terms and helpers.
 *
 * The three link rules (down, lossy, slow) share check_links():
 *
 * 1. The rule's describe_fault() examines each directed link. The results form a matrix, faults[from * count + to].
 * 2. Both ends of a link see its fault, so most_faulty() picks the member that has the most faulty links.
 * 3. report_links() makes one finding for all links of that member. Steps 2 and 3 repeat for the remaining links.
 *
 * Connection errors are compared by their enum conn_error, in which a lower value is more specific. */
#include "programs/diagnosis/rules.h"

#include "net/tls/tls.h"

#include <stdlib.h>

/* The default heartbeat interval is 100 ms. */
#define ROUND_TRIP_SECONDS 0.15
/* A mean round trip since the start needs this many observations, because the first include the time to connect. */
#define LONG_TERM_OBSERVATIONS 4
/* An election timeout should span this many round trips, and the pauses of a busy host. */
#define ELECTION_ROUND_TRIPS 5
#define ELECTION_SECONDS_MIN 0.5
/* A link is unstable from this many disconnects, or dropped messages, in the window. */
#define DISCONNECTS 2
#define DROPPED_MESSAGES 10
/* A link is lossy from this number and share of lost TCP segments. Normal congestion control loses far fewer. */
#define LOST_SEGMENTS 3
#define LOST_SHARE 0.02
/* The rate at which a link counts as busy. Heartbeats alone take under a tenth of it. */
#define BUSY_BYTES_PER_SEC 20e3
/* A peer is dialed every 100 ms, but the start time of a process is known only to a second. */
#define REDIAL_SECONDS 2.0
/* Upstream etcd warns at the same clock difference. */
#define SKEW_SECONDS 1.0
/* The search for the member to blame takes cubic time. */
#define LINKED_MEMBERS_MAX 64

#define SHOW_SOCKETS "ss -tin '( sport = :2380 or dport = :2380 )'"

/* ---- connection errors ----------------------------------------------------------------------- */

/* The error with which member `from` fails to connect to member `to`. */
struct dial_failure {
    const struct member_sample *from;
    const struct member_sample *to;
    const Etcdcpb__PeerLink *link; /* It is NULL if there is no failure. */
    enum conn_error cause;
};

/* `from` may be NULL. */
static struct dial_failure dial_failure_of(const struct member_sample *from,
                                           const struct member_sample *to)
{
    struct dial_failure failure = {from, to, evidence_link(member_evidence(from), to->id), 0};
    if (failure.link == NULL || !failure.link->is_outbound_failing) {
        return (struct dial_failure){.cause = CONN_ERROR_UNKNOWN};
    }
    failure.cause = conn_error_of(failure.link->outbound_error);
    return failure;
}

static bool is_more_specific(struct dial_failure a, struct dial_failure b)
{
    return a.link != NULL && (b.link == NULL || a.cause < b.cause);
}

/* Returns the most specific failure of a connection to or from the member. */
static struct dial_failure find_dial_failure(const struct evaluation *e,
                                             const struct member_sample *member)
{
    struct dial_failure best = dial_failure_of(NULL, member);
    FOR_EACH_MEMBER (e->now, other) {
        struct dial_failure in = dial_failure_of(other, member);
        struct dial_failure out = dial_failure_of(member, other);
        best = is_more_specific(in, best) ? in : best;
        best =
            is_more_specific(out, best) && other->health->state != HEALTH_MEMBER_DOWN ? out : best;
    }
    return best;
}

enum conn_error member_link_error(const struct evaluation *e, const struct member_sample *member)
{
    return find_dial_failure(e, member).cause;
}

const char *quote_links(const struct evaluation *e, const struct member_sample *member)
{
    struct dial_failure failure = find_dial_failure(e, member);
    if (failure.link == NULL) {
        return "";
    }
    const Etcdserverpb__Member *listed = failure.to->health->member;
    struct dial_failure back = dial_failure_of(failure.to, failure.from);
    const char *reverse = "";
    if (back.link != NULL) {
        reverse = arena_printf(e->arena, "in the other direction: %s", back.link->outbound_error);
    } else if (failure.link->is_inbound_open && member_is_running(failure.to)) {
        reverse = "the other direction works";
    }
    return text_clauses(
        e,
        arena_printf(e->arena, "%s cannot connect to %s at %s: %s", failure.from->name,
                     failure.to->name,
                     listed->n_peerurls == 1 ? listed->peerurls[0] : "its peer URLs",
                     failure.link->outbound_error),
        reverse);
}

/* ---- links ----------------------------------------------------------------------------------- */

const char *describe_timing(const struct evaluation *e, const struct member_sample *member)
{
    double timeout = strtod(text_of(e, member_setting(member, "election-timeout")), NULL) / 1000;
    double longest = 0;
    EXPOSITION_FOR_EACH (member->metrics, "etcdc_network_peer_round_trip_seconds", series) {
        longest = MAX(series->value, longest);
    }
    if (!(timeout > 0) ||
        (timeout >= ELECTION_SECONDS_MIN && timeout >= ELECTION_ROUND_TRIPS * longest)) {
        return "";
    }
    return arena_printf(e->arena,
                        "--election-timeout on %s is only %s, with round trips of up to %s",
                        member->name, text_seconds(e, timeout), text_seconds(e, longest));
}

struct link_rule {
    /* Returns what is wrong with the link according to `from`, or NULL. */
    const char *(*describe_fault)(struct evaluation *e, const struct member_sample *from,
                                  const struct member_sample *to);
    const char *summary;
    const char *command;
    bool quotes_errors; /* A connection error replaces the summary, and follows the evidence. */
};

/* Returns the bytes per second on a link of the member that seems out of bandwidth, or -1 if there is none. Such a
 * link carries a snapshot, or carries much data while it loses segments or its receiver is a whole window behind.
 * Traffic alone is no proof: a firewall may block only new connections. */
static double saturated_rate(const struct evaluation *e, const struct member_sample *member)
{
    FOR_EACH_MEMBER (e->now, to) {
        const struct member_sample *before = member_before(e, to);
        FOR_EACH_MEMBER (e->now, from) {
            if (before == NULL || (from == member) == (to == member)) {
                continue;
            }
            const Etcdcpb__PeerLink *link = evidence_link(member_evidence(from), to->id);
            bool loses = link != NULL && link->segments_lost >= LOST_SEGMENTS &&
                         (double)link->segments_lost >= LOST_SHARE * (double)link->segments_sent;
            double bytes = member_about_peer(to, before, "etcd_network_peer_received_bytes_total",
                                             "From", from->id);
            bool lags =
                member_metric(to, "etcd_server_proposals_applied_total") <
                member_metric(member_before(e, from), "etcd_server_proposals_applied_total");
            if (((loses || lags) && bytes >= BUSY_BYTES_PER_SEC * member_seconds(to, before)) ||
                member_about_peer(to, NULL, "etcd_network_snapshot_receive_inflights_total", "From",
                                  from->id) > 0) {
                return bytes > 0 ? bytes / member_seconds(to, before) : 0;
            }
        }
    }
    return -1;
}

/* Returns true if the outcome of a peer URL test shows that this program accepted the server's certificate. In TLS
 * 1.3, a server rejects a client after the client's handshake, which may look like a closed connection. */
static bool was_verified(const char *error)
{
    return error != NULL && (conn_error_of(error) == CONN_ERROR_OWN_REJECTED ||
                             (conn_error_of(error) == CONN_ERROR_UNKNOWN &&
                              !slice_starts(slice_str(error), SLICE(TLS_HANDSHAKE_FAILED))));
}

/* Returns the error of this program's test connection to the member's peer URL, or CONN_ERROR_UNKNOWN if there is
 * none that is the member's fault. This program has no peer certificate, so its own rejection is expected. An
 * untrusted certificate counts only if it has verified some peer's, which shows that it has the right CA. */
static enum conn_error peer_url_fault(const struct evaluation *e,
                                      const struct member_sample *member)
{
    enum conn_error code =
        member->peer_url_error == NULL ? CONN_ERROR_UNKNOWN : conn_error_of(member->peer_url_error);
    bool has_peer_ca = false;
    FOR_EACH_MEMBER (e->now, other) {
        has_peer_ca = has_peer_ca || was_verified(other->peer_url_error);
    }
    bool is_own_fault = code == CONN_ERROR_PROXY || code == CONN_ERROR_OWN_EXPIRED ||
                        code == CONN_ERROR_OWN_REJECTED || code == CONN_ERROR_HANDSHAKE ||
                        (code == CONN_ERROR_UNTRUSTED && !has_peer_ca);
    return is_own_fault ? CONN_ERROR_UNKNOWN : code;
}

/* Returns the member with the most faulty links, or `count` if there is none. A tie goes against a member whose
 * peer URL has failed a test, and then against a follower: all links of the leader carry traffic, so a
 * fault of its own would show on all. */
static size_t most_faulty(const struct evaluation *e, const char *const *faults)
{
    const struct sample *sample = e->now;
    size_t count = sample->count;
    size_t worst = count;
    size_t worst_score = 0;
    for (size_t i = 0; i < count; i++) {
        size_t links = 0;
        for (size_t k = 0; k < count; k++) {
            links += faults[i * count + k] != NULL || faults[k * count + i] != NULL;
        }
        size_t score =
            2 * links + (links > 0 && peer_url_fault(e, &sample->members[i]) != CONN_ERROR_UNKNOWN);
        if (score > worst_score || (score > 0 && score == worst_score &&
                                    sample->members[worst].id == sample->health->leader)) {
            worst = i;
            worst_score = score;
        }
    }
    return worst;
}

/* Reports a link fault when the members' own connection errors, which need a login and etcd.c, are unavailable. The
 * reason comes from the tests of their peer URLs, or from their exported CAs. */
static void report_without_errors(struct evaluation *e, const struct link_rule *rule,
                                  const struct member_sample *member, const char *evidence)
{
    const struct member_sample *faulty = member;
    FOR_EACH_MEMBER (e->now, other) {
        faulty = peer_url_fault(e, other) < peer_url_fault(e, faulty) ? other : faulty;
    }
    enum conn_error code = peer_url_fault(e, faulty);
    const char *reason = describe_peer_trust(e, member);
    if (code != CONN_ERROR_UNKNOWN) {
        reason = arena_printf(e->arena, "this host cannot connect to %s at %s: %s", faulty->name,
                              faulty->health->member->peerurls[0], faulty->peer_url_error);
    } else if (reason[0] == 0 && member->peer_url_error != NULL &&
               conn_error_of(member->peer_url_error) == CONN_ERROR_UNTRUSTED) {
        reason = arena_printf(
            e->arena,
            "its peer certificate is invalid, unless the peers' CA is not that of --cacert: %s",
            member->peer_url_error);
    } else if (reason[0] == 0) {
        reason = quote_errors(e, member, "");
    }
    rule_report(e, SEVERITY_WARNING, member, conn_error_summary(code),
                text_clauses(e, evidence, reason), rule->command);
}

/* Returns true if the two are distinct members of one cluster. Without a member list, an endpoint may be a second
 * one of the same member, or belong to another cluster. */
static bool are_peers(const struct evaluation *e, const struct member_sample *from,
                      const struct member_sample *to)
{
    return from != to &&
           (e->now->health->is_complete ||
            (sample_find(e->now, from->id) == from && sample_find(e->now, to->id) == to &&
             !metrics_omit_member(from->metrics, to->id)));
}

/* Reports the faulty links of one member, with the most specific cause that can be found. */
static void report_links(struct evaluation *e, const struct link_rule *rule,
                         const struct member_sample *member, const char *evidence)
{
    struct dial_failure failure = find_dial_failure(e, member);
    const char *summary = rule->summary;
    if (rule->quotes_errors && failure.link != NULL) {
        summary = conn_error_summary(failure.cause);
        evidence = text_clauses(e, quote_links(e, member), evidence);
        if (conn_error_is_timeout(failure.cause) && saturated_rate(e, member) >= 0) {
            rule_report(e, SEVERITY_WARNING, member, "the peer network is saturated",
                        text_clauses(e,
                                     "entries or a snapshot still arrive, but leave no bandwidth "
                                     "for new connections",
                                     evidence),
                        SHOW_SOCKETS);
            return;
        }
        /* A peer that rejects a certificate's name closes the connection, and only its log has the reason. */
        if (failure.cause == CONN_ERROR_UNKNOWN) {
            const char *logged = quote_rejection(e, failure.to);
            summary = conn_error_summary(conn_error_of(logged));
            evidence = text_clauses(
                e, evidence, logged[0] != 0 ? logged : quote_errors(e, failure.to, evidence));
        }
        /* A wrong name is the fault of the certificate's owner, not of the member that verifies it. */
        if (failure.cause == CONN_ERROR_WRONG_NAME) {
            member = failure.to;
        }
    } else if (rule->quotes_errors) {
        report_without_errors(e, rule, member, evidence);
        return;
    } else {
        double rate = saturated_rate(e, member);
        evidence = text_clauses(
            e, evidence,
            rate > 0 ? arena_printf(e->arena, "the link may be out of bandwidth at %s per second",
                                    text_bytes(e, rate))
                     : describe_timing(e, member));
    }
    rule_report(e, SEVERITY_WARNING, member, summary, evidence, rule->command);
}

/* Runs a link rule: see the top of this file. Links to a member that is down are left to rule_member_down(). */
static void check_links(struct evaluation *e, const struct link_rule *rule)
{
    const struct member_sample *members = e->now->members;
    size_t count = e->now->count;
    if (count > LINKED_MEMBERS_MAX) {
        rule_skip(e, NULL, "too many members");
        return;
    }
    if (!sample_has_all_members(e->now)) {
        rule_skip(e, NULL, e->now->health->note);
    }
    const char **faults =
        (const char **)arena_zalloc(e->arena, (count * count + 1) * sizeof(*faults));
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < count; k++) {
            bool may_run = member_is_running(&members[k]) ||
                           members[k].health->state == HEALTH_MEMBER_UNREACHABLE;
            bool has_errors = rule->quotes_errors && member_evidence(&members[i]) != NULL;
            if (are_peers(e, &members[i], &members[k]) &&
                (has_errors || rule_has_metrics(e, &members[i])) && may_run) {
                faults[i * count + k] = rule->describe_fault(e, &members[i], &members[k]);
            }
        }
    }
    for (size_t i = most_faulty(e, faults); i < count; i = most_faulty(e, faults)) {
        const char *evidence = "";
        for (size_t k = 0; k < count; k++) {
            const char *own = faults[i * count + k];
            const char *fault = own != NULL ? own : faults[k * count + i];
            if (fault != NULL) {
                evidence = text_list(e, evidence,
                                     arena_printf(e->arena, "%s to %s", fault, members[k].name));
            }
            faults[i * count + k] = faults[k * count + i] = NULL;
        }
        report_links(e, rule, &members[i], evidence);
    }
}

/* Returns true if `from` has no connection to `to`, and should have one. */
static bool is_disconnected(const struct member_sample *from, const struct member_sample *to)
{
    if (from == NULL || from->metrics == NULL) {
        return false;
    }
    const Etcdcpb__ReportResponse *report = member_report(from);
    double active = member_about_peer(from, NULL, "etcd_network_active_peers", "Remote", to->id);
    bool is_reported = false;
    for (size_t i = 0; report != NULL && i < report->n_disconnected; i++) {
        is_reported = is_reported || report->disconnected[i] == to->id;
    }
    /* Read replicas have no links to each other. Upstream etcd has no series before the first connection. */
    bool is_needed = member_is_voter(from) || member_is_voter(to);
    return active != 1 &&
           (report != NULL ? is_reported : is_needed && (active == 0 || !member_is_etcdc(from)));
}

/* Finds a link that was disconnected, or could not be dialed, in both of the last two samples. */
static const char *describe_down_link(struct evaluation *e, const struct member_sample *from,
                                      const struct member_sample *to)
{
    const struct sample *previous = sample_previous(e);
    const struct member_sample *to_before = sample_find(previous, to->id);
    bool was_running = to_before != NULL && member_is_running(to_before);
    /* Blame the link only if the peer is known to run, or if `from` has a leader and no member was reported as down. */
    bool is_link_to_blame =
        (member_is_running(to) && was_running) ||
        (member_has_leader(from) && !member_is_running(to) && !rule_has_reported(e, "member-down"));
    const struct member_sample *from_before = sample_find(previous, from->id);
    if (is_link_to_blame && is_disconnected(from, to) && is_disconnected(from_before, to)) {
        return "no connection";
    }
    bool cannot_dial =
        dial_failure_of(from, to).link != NULL && dial_failure_of(from_before, to).link != NULL;
    return is_link_to_blame && cannot_dial && !(member_uptime(e, to) < REDIAL_SECONDS)
               ? "a faulty link"
               : NULL;
}

void rule_link_down(struct evaluation *e)
{
    static const struct link_rule rule = {describe_down_link, "peer connections are down",
                                          "journalctl -u etcd -g 'peer became inactive|rejected'",
                                          true};
    check_links(e, &rule);
}

/* Returns true unless the member was down or restarted in the window, which breaks its links too. */
static bool has_run_throughout(const struct evaluation *e, const struct member_sample *member)
{
    const struct member_sample *first = sample_find(e->samples[0], member->id);
    return member->metrics == NULL || member_is_same_process(first, member);
}

struct segments {
    double sent;
    double lost;
};

/* Adds the TCP segments that `from` sent and lost on the link during the window. Adds nothing if the counts have
 * fallen, because they restart with each connection. */
static void add_segments(const struct evaluation *e, const struct member_sample *from,
                         const struct member_sample *to, struct segments *sum)
{
    const Etcdcpb__PeerLink *first = evidence_link(member_first_evidence(e, from), to->id);
    const Etcdcpb__PeerLink *now = evidence_link(member_evidence(from), to->id);
    if (first != NULL && now != NULL && now->segments_sent >= first->segments_sent &&
        now->segments_lost >= first->segments_lost) {
        sum->sent += (double)(now->segments_sent - first->segments_sent);
        sum->lost += (double)(now->segments_lost - first->segments_lost);
    }
}

static const char *describe_lossy_link(struct evaluation *e, const struct member_sample *from,
                                       const struct member_sample *to)
{
    const struct member_sample *before = member_before(e, from);
    if (before == NULL) {
        rule_skip(e, from, SKIP_NEEDS_RATES);
        return NULL;
    }
    if (!member_is_running(to) || !has_run_throughout(e, to)) {
        return NULL;
    }
    struct segments segments = {0};
    add_segments(e, from, to, &segments);
    add_segments(e, to, from, &segments);
    if (segments.lost >= LOST_SEGMENTS && segments.lost >= LOST_SHARE * segments.sent) {
        return arena_printf(e->arena, "packet loss (%.0f of %.0f TCP segments) on the link",
                            segments.lost, segments.sent);
    }
    double lost =
        member_about_peer(from, before, "etcd_network_disconnected_peers_total", "Remote", to->id);
    double dropped =
        member_about_peer(from, before, "etcd_network_peer_sent_failures_total", "To", to->id);
    if (lost >= DISCONNECTS) {
        return arena_printf(e->arena, "%.0f lost connections", lost);
    }
    return dropped >= DROPPED_MESSAGES && !is_disconnected(from, to) && !is_disconnected(before, to)
               ? arena_printf(e->arena, "%.0f dropped messages on the link", dropped)
               : NULL;
}

void rule_link_lossy(struct evaluation *e)
{
    static const struct link_rule rule = {describe_lossy_link, "peer connections are unstable",
                                          SHOW_SOCKETS, false};
    check_links(e, &rule);
}

static double mean_round_trip(const struct member_sample *from, const struct member_sample *before,
                              uint64_t to)
{
    double sum =
        member_about_peer(from, before, "etcd_network_peer_round_trip_time_seconds_sum", "To", to);
    double count = member_about_peer(from, before,
                                     "etcd_network_peer_round_trip_time_seconds_count", "To", to);
    return count >= (before == NULL ? LONG_TERM_OBSERVATIONS : 1) ? sum / count : NAN;
}

/* Finds a link with a long round trip. It uses etcd.c's gauge, or else the histogram's mean in the window. Upstream
 * adds an observation only every 30 seconds, so the last resort is the mean since the start, which can show that a
 * link is slow, but not that it is fast now. */
static const char *describe_slow_link(struct evaluation *e, const struct member_sample *from,
                                      const struct member_sample *to)
{
    const struct member_sample *before = member_before(e, from);
    double now =
        member_about_peer(from, NULL, "etcdc_network_peer_round_trip_seconds", "To", to->id);
    bool has_gauge = !isnan(now);
    if (!has_gauge && before != NULL) {
        now = mean_round_trip(from, before, to->id);
    }
    double seconds = isnan(now) ? mean_round_trip(from, NULL, to->id) : now;
    if (seconds > ROUND_TRIP_SECONDS && !is_disconnected(from, to)) {
        return arena_printf(e->arena, "a %sround trip of %s", isnan(now) ? "long-term mean " : "",
                            text_seconds(e, seconds));
    }
    if (!(now > 0) && (member_is_voter(from) || member_is_voter(to))) {
        rule_skip(e, from,
                  has_gauge ? "a round trip has not been measured yet"
                            : "it measures round trips only every 30 s");
    }
    return NULL;
}

void rule_link_slow(struct evaluation *e)
{
    static const struct link_rule rule = {describe_slow_link, "peer connections are slow",
                                          SHOW_SOCKETS, false};
    check_links(e, &rule);
}

/* ---- clocks ---------------------------------------------------------------------------------- */

/* The range, in seconds, by which a member's clock is ahead of this host's. */
struct offset {
    double min;
    double max;
};

/* The Date header has whole seconds, so each sample gives a range. Earlier samples narrow it, back to one
 * that contradicts it because a clock was set. */
static struct offset clock_offset_of(const struct evaluation *e, const struct member_sample *member)
{
    struct offset offset = {NAN, NAN};
    if (member->metrics == NULL) {
        return offset;
    }
    offset = (struct offset){member->clock_min, member->clock_max};
    for (size_t i = e->count - 1; i-- > 0;) {
        const struct member_sample *then = sample_find(e->samples[i], member->id);
        if (then == NULL || then->metrics == NULL ||
            !(then->clock_min <= offset.max && then->clock_max >= offset.min)) {
            break;
        }
        offset.min = MAX(then->clock_min, offset.min);
        offset.max = MIN(then->clock_max, offset.max);
    }
    return offset;
}

static double midpoint(struct offset offset)
{
    return (offset.min + offset.max) / 2;
}

static bool is_skewed(struct offset a, struct offset b)
{
    return a.min - b.max > SKEW_SECONDS || b.min - a.max > SKEW_SECONDS;
}

/* Reports members whose clock differs from the reference: the clock that most members agree with, and among those
 * the nearest to this host's. */
void rule_clock_skew(struct evaluation *e)
{
    const struct member_sample *members = e->now->members;
    size_t count = e->now->count;
    struct offset *offsets = arena_zalloc(e->arena, (count + 1) * sizeof(*offsets));
    size_t reference = 0;
    size_t least_skewed = SIZE_MAX;
    for (size_t i = 0; i < count; i++) {
        offsets[i] = clock_offset_of(e, &members[i]);
        if (count > 1 && rule_has_metrics(e, &members[i]) && isnan(offsets[i].min)) {
            rule_skip(e, &members[i], "its response has no Date header");
        }
    }
    for (size_t i = 0; i < count; i++) {
        size_t skewed = 0;
        for (size_t k = 0; k < count; k++) {
            skewed += is_skewed(offsets[i], offsets[k]);
        }
        bool is_nearer = fabs(midpoint(offsets[i])) < fabs(midpoint(offsets[reference]));
        if (!isnan(offsets[i].min) &&
            (skewed < least_skewed || (skewed == least_skewed && is_nearer))) {
            reference = i;
            least_skewed = skewed;
        }
    }
    for (size_t i = 0; i < count; i++) {
        double ahead = midpoint(offsets[i]) - midpoint(offsets[reference]);
        if (is_skewed(offsets[i], offsets[reference])) {
            rule_report(e, SEVERITY_WARNING, &members[i], "the clock differs",
                        arena_printf(e->arena, "it is about %s %s that of %s",
                                     text_seconds(e, fabs(ahead)),
                                     ahead > 0 ? "ahead of" : "behind", members[reference].name),
                        "timedatectl status");
        }
    }
}
