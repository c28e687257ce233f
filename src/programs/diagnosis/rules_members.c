/* Health rules about the availability of members and of a leader. rules.def lists the rule_*() functions, and
 * rules.h explains the terms and helpers.
 *
 * A missing response does not prove that a member is down, because a proxy or a forwarded port may hide it. So:
 *
 *     running    it has responded to this program, with its status or its metrics
 *     silent     it has not
 *     failed     it is silent, and the survey or another member (a "witness") confirms that it is down
 *     unlisted   there is no member list, and it is known only as a peer ID in a witness's metrics
 *     direct     it has responded at the client URL that it advertises
 *     given      the user has named its endpoint
 *
 * The member list (health->is_complete) may be missing in an outage, because it can need a login, which needs a
 * leader. The rules about the quorum and about members that are down then fall back to the metrics. */
#include "programs/diagnosis/rules.h"

#include "base/replica_id.h"

#include <stdlib.h>

/* A failover takes at most two election timeouts, unless the vote splits. */
#define OUTAGE_ELECTION_TIMEOUTS 4

#define RECOVERY_ADVICE "if they are lost for good, run `etcdutl recover` on a survivor"

#define RECEIVED_BYTES "etcd_network_peer_received_bytes_total"

double outage_seconds(const struct evaluation *e)
{
    double timeout = 1;
    FOR_EACH_MEMBER (e->now, member) {
        double own = strtod(text_of(e, member_setting(member, "election-timeout")), NULL) / 1000;
        timeout = MAX(own, timeout);
    }
    return OUTAGE_ELECTION_TIMEOUTS * timeout;
}

static bool are_all_silent(const struct sample *sample, const struct member_sample *)
{
    FOR_EACH_MEMBER (sample, member) {
        if (member_is_running(member)) {
            return false;
        }
    }
    return true;
}

/* Returns true if no member that responds has a leader. Without its status, a learner's leader may be stale, so any
 * voter that responds overrules it. */
static bool has_no_leader(const struct sample *sample, const struct member_sample *)
{
    bool has_voter = false;
    bool has_learner_with_leader = false;
    FOR_EACH_MEMBER (sample, member) {
        if (member_has_leader(member) &&
            (member_is_voter(member) || member->health->status != NULL)) {
            return false;
        }
        has_voter = has_voter || (member_is_running(member) && member_is_voter(member));
        has_learner_with_leader = has_learner_with_leader || member_has_leader(member);
    }
    return has_voter || !has_learner_with_leader;
}

/* Returns true if an upstream leader has received nothing from the member. Upstream members stay connected to one
 * that hangs, so only the missing heartbeat responses reveal it. */
static bool is_unheard_by_leader(const struct evaluation *e, const struct member_sample *leader,
                                 uint64_t id)
{
    const struct member_sample *before = leader == NULL ? NULL : member_before(e, leader);
    return member_metric(before, "etcd_server_is_leader") == 1 && !member_is_etcdc(leader) &&
           member_seconds(leader, before) >= 1 &&
           member_about_peer(leader, before, RECEIVED_BYTES, "From", id) == 0;
}

static bool is_connected(const struct member_sample *witness, uint64_t id)
{
    return member_about_peer(witness, NULL, "etcd_network_active_peers", "Remote", id) == 1;
}

static bool is_connected_to_any(const struct evaluation *e, uint64_t id)
{
    FOR_EACH_MEMBER (e->now, witness) {
        if (is_connected(witness, id)) {
            return true;
        }
    }
    return false;
}

/* Returns true if no member is connected to this one, and a voter that has returned only metrics is a reliable
 * witness: it has a leader, or it responds at its endpoint while this member refuses connections. These are rules 2
 * and 3 of programs/survey/health.h. */
static bool is_lost_by_metrics(const struct evaluation *e, const struct member_sample *member)
{
    bool is_refused = member_conn_error(member) == CONN_ERROR_REFUSED;
    FOR_EACH_MEMBER (e->now, witness) {
        if (witness->health->status == NULL && member_is_voter(witness) &&
            (member_metric(witness, "etcd_server_has_leader") == 1 ||
             (is_refused && witness->serves_http))) {
            return !is_connected_to_any(e, member->id);
        }
    }
    return false;
}

/* Returns true if the member is silent and confirmed to be down. */
static bool has_failed(const struct evaluation *e, const struct member_sample *member)
{
    const struct member_sample *leader = sample_find(e->now, e->now->health->leader);
    return !member_is_running(member) &&
           (member->health->state != HEALTH_MEMBER_UNREACHABLE ||
            (member->id != 0 &&
             (is_unheard_by_leader(e, leader, member->id) || is_lost_by_metrics(e, member))));
}

struct voters {
    size_t all;
    size_t failed;
    const char *failed_names;
    const char *reasons;
};

static const char *explain_failure(const struct evaluation *e, const struct member_sample *member)
{
    const Etcdserverpb__Member *listed = member->health->member;
    if (member->health->state == HEALTH_MEMBER_NOT_STARTED) {
        return arena_printf(e->arena, "%s was added with the peer URL %s but has never started",
                            member->name, listed->n_peerurls == 0 ? "unset" : listed->peerurls[0]);
    }
    const char *links = quote_links(e, member);
    return links[0] != 0 ? links
                         : arena_printf(e->arena, "%s: %s", member->name, member->health->error);
}

static struct voters count_voters(const struct evaluation *e)
{
    struct voters voters = {.failed_names = "", .reasons = ""};
    FOR_EACH_MEMBER (e->now, member) {
        voters.all += member_is_voter(member);
        if (member_is_voter(member) && has_failed(e, member)) {
            voters.failed++;
            voters.failed_names = text_list(e, voters.failed_names, member->name);
            voters.reasons = text_clauses(e, voters.reasons, explain_failure(e, member));
        }
    }
    return voters;
}

/* What is known of the members that have no row, because there is no member list. */
struct unlisted {
    size_t peers;          /* peers in one member's metrics, without read replicas */
    size_t lost;           /* peers that no responding member is connected to */
    const char *links;     /* a description of the lost peers */
    size_t running;        /* voters that respond */
    size_t silent;         /* endpoints without a response or a known member */
    size_t refusing;       /* silent endpoints at which nothing listens */
    const char *endpoints; /* the names of the silent endpoints */
};

/* Returns true if this series of KNOWN_PEERS names a current peer that the sample lacks. */
static bool is_unlisted(const struct evaluation *e, const struct series *known)
{
    uint64_t id = series_member(known, "Remote");
    return known->value == 1 && id != 0 && sample_find(e->now, id) == NULL;
}

static const char *describe_lost(const struct evaluation *e, const struct member_sample *witness,
                                 uint64_t id)
{
    if (member_about_peer(witness, NULL, RECEIVED_BYTES, "From", id) > 0) {
        return arena_printf(e->arena, "%s has lost its connection to member %llx", witness->name,
                            (unsigned long long)id);
    }
    return arena_printf(
        e->arena, "member %llx has never started, or has not reached %s since that member's start",
        (unsigned long long)id, witness->name);
}

static struct unlisted count_unlisted(const struct evaluation *e)
{
    struct unlisted out = {.endpoints = "", .links = ""};
    FOR_EACH_MEMBER (e->now, member) {
        const struct health_probe *probe = member->health->probe;
        if (member->id == 0 && !member_is_running(member)) {
            out.silent++;
            out.refusing += probe != NULL && probe->is_refused;
            out.endpoints = text_list(e, out.endpoints, member->name);
        }
        out.running += member_is_running(member) && member_is_voter(member) &&
                       sample_find(e->now, member->id) == member;
        const struct exposition *metrics = out.peers == 0 ? member->metrics : NULL;
        EXPOSITION_FOR_EACH (metrics, KNOWN_PEERS, known) {
            uint64_t id = series_member(known, "Remote");
            if (!is_unlisted(e, known) || replica_id_matches(id)) {
                continue;
            }
            out.peers++;
            if (!is_connected_to_any(e, id)) {
                out.lost++;
                out.links = text_clauses(e, out.links, describe_lost(e, member, id));
            }
        }
    }
    return out;
}

/* Returns the command to suggest. Listing members needs a login if authentication is enabled, and a login needs a
 * leader. */
static const char *command_without_leader(const struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        if (member->health->status != NULL) {
            return LIST_MEMBERS;
        }
    }
    return READ_LOG;
}

/* Returns advice for a cluster in which no member responds. A member accepts no client before its first quorum, but
 * its metrics listener reports its errors. */
static const char *advise_on_silence(const struct evaluation *e)
{
    if (e->now->listener_count > 0) {
        return "the metrics URLs show that the cluster runs, so check "
               "--listen-client-urls, the client certificates and the firewall";
    }
    FOR_EACH_MEMBER (e->now, member) {
        if (member_has_timed_out(member)) {
            return "for the members' own errors, read their logs, or pass their "
                   "--listen-metrics-urls as --metrics-urls";
        }
    }
    return "";
}

/* Returns the lines of a listener's /readyz/bootstrap as clauses. */
static const char *quote_bootstrap(const struct evaluation *e, const struct member_sample *listener)
{
    const char *text = "";
    for (struct slice rest = slice_str(listener->health_text); rest.len > 0;) {
        struct slice line;
        rest = slice_split(rest, '\n', &line);
        text = slice_eq_str(line, "ok") ? text : text_clauses(e, text, text_of(e, line));
    }
    return text[0] != 0
               ? text
               : "has no leader; check that a majority runs, and can reach each other's peer URLs";
}

/* Reports a missing quorum if the members' metrics listeners (--metrics-urls), which respond before clients are
 * served, all show no leader. Quotes the one with the most specific connection error. Returns true after a finding. */
static bool check_listeners(struct evaluation *e, enum severity severity)
{
    const struct member_sample *witness = e->now->listeners;
    const char *all = "";
    for (size_t i = 0; i < e->now->listener_count; i++) {
        if (member_metric(&witness[i], "etcd_server_has_leader") != 0) {
            return false;
        }
        all = text_clauses(e, all, witness[i].health_text);
    }
    if (e->now->listener_count == 0) {
        return false;
    }
    enum conn_error cause = conn_error_of(all);
    while (witness + 1 != e->now->listeners + e->now->listener_count &&
           conn_error_of(witness->health_text) != cause) {
        witness++;
    }
    rule_report(e, severity, NULL,
                cause != CONN_ERROR_UNKNOWN
                    ? arena_printf(e->arena, "no quorum: %s", conn_error_summary(cause))
                    : "the members wait for a quorum",
                text_clauses(e,
                             arena_printf(e->arena, "the member at %s %s", witness->name,
                                          quote_bootstrap(e, witness)),
                             describe_timing(e, witness)),
                READ_LOG);
    return true;
}

static const char *advise_on_error(const struct evaluation *e, const struct member_sample *member,
                                   const char *error)
{
    const struct health_probe *probe = member->health->probe;
    return probe == NULL || probe->advice == NULL
               ? error
               : arena_printf(e->arena, "%s (%s)", probe->advice, error);
}

/* Returns the endpoints' common error, or each one's if they differ. */
static const char *list_errors(const struct evaluation *e)
{
    const char *text = "";
    const char *common = NULL;
    bool are_equal = true;
    FOR_EACH_MEMBER (e->now, member) {
        const char *own = advise_on_error(e, member, member->health->error);
        common = common != NULL ? common : advise_on_error(e, member, e->now->error);
        are_equal = are_equal && strcmp(own, common) == 0;
        text = text_clauses(e, text, arena_printf(e->arena, "%s: %s", member->name, own));
    }
    return !are_equal ? text : common != NULL ? common : e->now->error;
}

void rule_cluster_unreachable(struct evaluation *e)
{
    if (!are_all_silent(e->now, NULL)) {
        return;
    }
    /* The only endpoint may belong to a member that is restarting. */
    bool is_recent = !are_all_silent(e->samples[0], NULL) &&
                     sample_lasted(e, are_all_silent, NULL) < outage_seconds(e);
    e->is_provisional = e->is_provisional || is_recent;
    enum severity severity = is_recent ? SEVERITY_WARNING : SEVERITY_CRITICAL;
    if (!check_listeners(e, severity)) {
        rule_report(e, severity, NULL, "no member responds",
                    text_clauses(e, list_errors(e), advise_on_silence(e)), READ_LOG);
    }
}

/* Reports a lost quorum without a member list. All of these must hold:
 *
 * 1. At least half of the members are lost: no responding member is connected to them.
 * 2. The responding members are not merely cut off from a working majority: the unlisted members are too few to form
 *    one, or at least half of the cluster refuses connections.
 * 3. There has been no leader for longer than an election takes, because some of the lost members may be learners. */
static void check_unlisted_quorum(struct evaluation *e)
{
    struct unlisted unlisted = count_unlisted(e);
    size_t all = unlisted.running + unlisted.peers;
    size_t down = MIN(unlisted.refusing, unlisted.lost);
    if (unlisted.lost == 0 || 2 * unlisted.lost < all ||
        (2 * unlisted.peers > all && 2 * down < all) ||
        sample_lasted(e, has_no_leader, NULL) < outage_seconds(e)) {
        if (!sample_has_all_members(e->now)) {
            rule_skip(e, NULL, e->now->health->note);
        }
        return;
    }
    rule_report(e, SEVERITY_CRITICAL, NULL, "the quorum is lost",
                arena_printf(e->arena,
                             "%zu of %zu members are down%s, so writes, linearizable reads and "
                             "logins fail; %s%s%s; " RECOVERY_ADVICE,
                             unlisted.lost, all, down < unlisted.lost ? " or cut off" : "",
                             unlisted.links, unlisted.silent == 0 ? "" : "; no response from ",
                             unlisted.endpoints),
                down < unlisted.lost ? "etcdctl diagnose --data-dir=DIR" : READ_LOG);
}

/* Reports a quorum loss that shows only as silence, because a host without power refuses no connection. A member's
 * silence counts if its endpoint was given, or if another member responds at its advertised URL, which shows that no
 * forwarded port is in between. */
static void check_silent_majority(struct evaluation *e)
{
    const char *names = "";
    size_t voters = 0;
    size_t silent = 0;
    bool is_direct = false;
    FOR_EACH_MEMBER (e->now, member) {
        is_direct = is_direct || member->health->is_direct;
    }
    FOR_EACH_MEMBER (e->now, member) {
        voters += member_is_voter(member);
        if (member_is_voter(member) && !member_is_running(member) &&
            (is_direct || member->is_given || member->id == 0)) {
            silent++;
            names = text_list(e, names, member->name);
        }
    }
    if (silent == 0 || silent == voters || 2 * silent < voters ||
        sample_lasted(e, has_no_leader, NULL) < outage_seconds(e)) {
        return;
    }
    rule_report(e, SEVERITY_CRITICAL, NULL, "too few voters respond for a quorum",
                arena_printf(e->arena,
                             "%zu of %zu voters are silent (%s), and no other has a leader, so "
                             "writes and linearizable reads fail here; start or reconnect them; "
                             "if they are lost for good, recover on a survivor",
                             silent, voters, names),
                "etcdutl recover --dry-run");
}

void rule_quorum_lost(struct evaluation *e)
{
    struct voters voters = count_voters(e);
    if (!has_no_leader(e->now, NULL)) {
        return;
    }
    if (!e->now->health->is_complete) {
        check_unlisted_quorum(e);
    } else if (voters.failed > 0 && 2 * (voters.all - voters.failed) <= voters.all) {
        rule_report(
            e, SEVERITY_CRITICAL, NULL, "the quorum is lost",
            arena_printf(
                e->arena,
                "%zu of %zu voters are down (%s), so writes and linearizable reads fail; "
                "%s; " RECOVERY_ADVICE,
                voters.failed, voters.all, voters.failed_names,
                text_clauses(e, voters.reasons,
                             2 * voters.failed == voters.all
                                 ? "half of an even number of voters is no majority, so start them"
                                 : "start them")),
            command_without_leader(e));
    }
    if (!rule_has_reported(e, "quorum-lost")) {
        check_silent_majority(e);
    }
}

/* Returns the ID of the cluster that responds at the member's endpoint, or 0. */
static uint64_t cluster_at(const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    return probe == NULL || probe->status == NULL ? 0 : probe->status->header->cluster_id;
}

static const char *describe_clusters(const struct evaluation *e)
{
    const char *text = "";
    FOR_EACH_MEMBER (e->now, member) {
        const char *endpoints = "";
        bool is_first = cluster_at(member) != 0;
        FOR_EACH_MEMBER (e->now, other) {
            if (is_first && cluster_at(other) == cluster_at(member)) {
                is_first = other >= member;
                endpoints = text_list(e, endpoints, other->health->probe->endpoint);
            }
        }
        if (is_first) {
            text = text_clauses(e, text,
                                arena_printf(e->arena, "cluster ID %llx: %s",
                                             (unsigned long long)cluster_at(member), endpoints));
        }
    }
    return text;
}

void rule_different_clusters(struct evaluation *e)
{
    if (e->now->foreign_endpoint != NULL) {
        rule_report(
            e, SEVERITY_CRITICAL, NULL, "the endpoints belong to different clusters",
            text_clauses(e,
                         arena_printf(e->arena,
                                      "%s was bootstrapped or restored as a separate cluster, and "
                                      "shares no data with the others",
                                      e->now->foreign_endpoint),
                         describe_clusters(e)),
            "etcdctl endpoint status -w json");
    }
}

/* Returns true if the member's own member list is known, and lacks this ID. */
static bool omits_member(const struct member_sample *member, uint64_t id)
{
    const Etcdcpb__ReportResponse *report = member_report(member);
    if (report == NULL || report->n_members == 0) {
        return metrics_omit_member(member->metrics, id);
    }
    for (size_t i = 0; i < report->n_members; i++) {
        if (report->members[i]->id == id) {
            return false;
        }
    }
    return true;
}

/* Returns the member's leader, or 0 if unknown. A token is valid on one side of a split only, so the other side
 * returns no status, and its metrics are used. */
static uint64_t leader_of(const struct member_sample *member)
{
    if (member->health->status != NULL) {
        return member->health->status->leader;
    }
    return member_metric(member, "etcd_server_is_leader") == 1 ? member->id : 0;
}

/* If the member with this ID is a leader, returns a member that follows another leader, where the first one's member
 * list contains neither; else NULL. In a mere failover, two leaders would still list each other. */
static const struct member_sample *find_member_of_other_leader(const struct sample *sample,
                                                               uint64_t id)
{
    const struct member_sample *member = sample_find(sample, id);
    if (member == NULL || leader_of(member) != id) {
        return NULL;
    }
    FOR_EACH_MEMBER (sample, other) {
        uint64_t leader = leader_of(other);
        if (leader != 0 && leader != id && omits_member(member, leader) &&
            omits_member(member, other->id) &&
            (sample->health->is_complete || !omits_member(other, id))) {
            return other;
        }
    }
    return NULL;
}

void rule_split_brain(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        const struct member_sample *rival = find_member_of_other_leader(e->now, member->id);
        if (rival != NULL && find_member_of_other_leader(sample_previous(e), member->id) != NULL) {
            rule_report(
                e, SEVERITY_CRITICAL, member, "the cluster has split in two",
                arena_printf(
                    e->arena,
                    "it leads a cluster without %s, which has another leader under the same "
                    "cluster ID; both accept writes, as after --force-new-cluster on one member",
                    rival->name),
                "etcdctl endpoint status -w table");
        }
    }
}

void rule_dead_endpoints(struct evaluation *e)
{
    if (e->now->dead_endpoints != NULL && sample_previous(e)->dead_endpoints != NULL) {
        rule_report(e, SEVERITY_WARNING, NULL, "an endpoint is dead, and no member advertises it",
                    e->now->dead_endpoints, LIST_MEMBERS);
    }
}

/* Reports unlisted peers to which a witness has no connection, or from which it hears nothing. Only a member with a
 * leader is a witness, because another may itself be cut off. */
static void report_unlisted_peers(struct evaluation *e)
{
    struct unlisted unlisted = count_unlisted(e);
    FOR_EACH_MEMBER (e->now, witness) {
        bool leads = member_metric(witness, "etcd_server_is_leader") == 1;
        EXPOSITION_FOR_EACH (member_has_leader(witness) ? witness->metrics : NULL, KNOWN_PEERS,
                             known) {
            uint64_t id = series_member(known, "Remote");
            bool is_lost = !is_connected(witness, id);
            if (!is_unlisted(e, known) ||
                !(is_lost || (leads && is_unheard_by_leader(e, witness, id)))) {
                continue;
            }
            const struct member_sample peer = {.id = id,
                                               .name = text_of(e, series_label(known, "Remote"))};
            rule_report(e, SEVERITY_WARNING, &peer, "the member is down or cut off",
                        arena_printf(e->arena, "%s %s%s%s", witness->name,
                                     is_lost ? "has no connection to it"
                                             : "leads, and hears nothing from it",
                                     unlisted.silent == 0 ? "" : "; no response from ",
                                     unlisted.endpoints),
                        READ_LOG);
        }
        if (rule_has_reported(e, "member-down")) {
            return; /* Other witnesses would repeat it. */
        }
    }
}

/* Returns the summary for a failed member. A host completes the TCP handshake for a stopped process, so a peer's
 * connection to it times out in a read. */
static const char *summarize_down(const struct evaluation *e, const struct member_sample *member,
                                  const char *rejection)
{
    enum conn_error code = member_link_error(e, member);
    if (member_has_timed_out(member) && code == CONN_ERROR_SILENT) {
        return "the member is frozen, or has just been cut off";
    }
    /* enum conn_error has the most specific errors first. Those before CONN_ERROR_LOOKUP replace the summary,
     * because they need a process that responds, or are not the member's fault. */
    bool is_absent = code >= CONN_ERROR_LOOKUP && code != CONN_ERROR_UNKNOWN;
    code = MIN(conn_error_of(rejection), code);
    if (!is_absent && code < CONN_ERROR_LOOKUP) {
        return conn_error_summary(code);
    }
    return member->health->state == HEALTH_MEMBER_NOT_STARTED ? "the member has not started"
                                                              : "the member is down";
}

void rule_member_down(struct evaluation *e)
{
    struct voters voters = count_voters(e);
    if (!sample_has_all_members(e->now)) {
        rule_skip(e, NULL, e->now->health->note);
        report_unlisted_peers(e);
    }
    FOR_EACH_MEMBER (e->now, member) {
        if (!has_failed(e, member)) {
            continue;
        }
        bool is_new = member->health->state == HEALTH_MEMBER_NOT_STARTED;
        const char *evidence = member->health->error;
        if (member_is_voter(member) && e->now->health->is_complete) {
            evidence =
                arena_printf(e->arena, "%s; %zu of %zu voters remain, and %zu are needed", evidence,
                             voters.all - voters.failed, voters.all, voters.all / 2 + 1);
        }
        /* A new member that runs serves no clients while its peers reject it, and only their logs show why. */
        const char *logged = member_has_timed_out(member) || is_new ? quote_rejection(e, NULL) : "";
        const char *links = text_clauses(e, quote_links(e, member), logged);
        rule_report(e, is_new && !member_is_voter(member) ? SEVERITY_INFO : SEVERITY_WARNING,
                    member, summarize_down(e, member, logged), text_clauses(e, evidence, links),
                    READ_LOG);
    }
}

static bool was_ever_direct(const struct evaluation *e, const struct member_sample *member)
{
    for (size_t i = 0; i < e->count; i++) {
        const struct member_sample *then = sample_find(e->samples[i], member->id);
        if (then != NULL && then->health->is_direct) {
            return true;
        }
    }
    return false;
}

static void check_advertised_url(struct evaluation *e, const struct member_sample *member)
{
    const Etcdserverpb__Member *listed = member->health->member;
    if (member->health->status != NULL && !was_ever_direct(e, member)) {
        rule_report(
            e, SEVERITY_WARNING, member, "the advertised client URL does not lead to the member",
            arena_printf(e->arena, "it responds at %s, but --advertise-client-urls is %s",
                         member->health->probe->endpoint,
                         listed->n_clienturls == 0 ? "not published" : listed->clienturls[0]),
            "etcdctl endpoint health --cluster");
    }
}

/* Returns why this program cannot reach the member. If it replicates normally, it is neither overloaded nor
 * starting, so a timeout suggests its descriptor limit, at which it accepts peers but no new clients. */
static const char *explain_unreachable(const struct evaluation *e,
                                       const struct member_sample *member, bool is_direct)
{
    const Etcdcpb__FailureTolerance *tolerance = e->now->health->tolerance;
    bool replicates = member->id != 0 && (member->id == e->now->health->leader ||
                                          (member_is_voter(member) && tolerance != NULL &&
                                           tolerance->failures == tolerance->failures_max));
    if (is_direct && replicates && member_has_timed_out(member)) {
        return "it serves its peers, but new client connections timed out; check its file "
               "descriptors and the firewall";
    }
    return member->health->error;
}

/* Reports members that this program cannot reach. That is only information if a proxy or a forwarded port may hide
 * them. It is a warning if all others respond at their advertised URLs, or in a thorough sample if two do. */
void rule_member_unreachable(struct evaluation *e)
{
    size_t reached = 0;
    /* The findings quorum-lost and member-down already name the silent endpoints whose member ID is unknown. */
    bool are_endpoints_reported =
        rule_has_reported(e, "quorum-lost") || rule_has_reported(e, "member-down");
    FOR_EACH_MEMBER (e->now, member) {
        reached += member->health->is_direct;
    }
    FOR_EACH_MEMBER (e->now, member) {
        if (e->now->is_thorough && reached >= 2) {
            check_advertised_url(e, member);
        }
        if (member_is_running(member) || has_failed(e, member) || are_all_silent(e->now, NULL) ||
            (member->id == 0 && are_endpoints_reported)) {
            continue;
        }
        bool is_direct = member->id == 0 || member->is_given ||
                         (reached >= 2 && (e->now->is_thorough || reached + 1 == e->now->count));
        is_direct = is_direct || (e->now->is_thorough && was_ever_direct(e, member));
        rule_report(e, is_direct ? SEVERITY_WARNING : SEVERITY_INFO, member,
                    "the member is not reachable from here",
                    explain_unreachable(e, member, is_direct), "etcdctl endpoint health --cluster");
    }
}

static void report_leaderless_cluster(struct evaluation *e)
{
    const char *silent = "";
    double lasted = sample_lasted(e, has_no_leader, NULL);
    bool is_outage = lasted >= outage_seconds(e);
    bool may_be_cut_off = !e->now->health->is_complete && count_unlisted(e).lost > 0;
    FOR_EACH_MEMBER (e->now, member) {
        may_be_cut_off = may_be_cut_off || !(member_is_running(member) || has_failed(e, member));
        silent = member_is_running(member) ? silent : text_list(e, silent, member->name);
    }
    /* Without a member list, the silent ones are given endpoints. A host has that list in its data directory. */
    bool has_tried_others = !e->now->health->is_complete && silent[0] != 0;
    const char *evidence =
        is_outage ? arena_printf(e->arena, "no member that responds has had one for at least %s",
                                 text_seconds(e, lasted))
                  : "an election may be in progress";
    if (!e->now->health->is_complete) {
        evidence = text_clauses(e, evidence, count_unlisted(e).links);
    }
    e->is_provisional = e->is_provisional || !is_outage;
    rule_report_symptom(
        e, is_outage ? SEVERITY_CRITICAL : SEVERITY_WARNING, NULL,
        may_be_cut_off ? "no member that responds has a leader" : "there is no leader",
        arena_printf(e->arena, "%s%s; writes and linearizable reads fail%s%s%s",
                     may_be_cut_off ? "the quorum is lost, or this endpoint may itself be cut off, "
                                      "so ask the other members first; "
                                    : "",
                     evidence, may_be_cut_off ? " here" : "",
                     silent[0] == 0 ? "" : "; no response from ", silent),
        !may_be_cut_off    ? command_without_leader(e)
        : has_tried_others ? "etcdctl diagnose  # on a member's host"
                           : DIAGNOSE_ALL_MEMBERS);
}

/* Reports that earlier samples of the window had no leader. The test requests of rules_service.c miss such an
 * outage, because members without a leader get none. */
static void report_past_outage(struct evaluation *e)
{
    size_t count = 0;
    for (size_t i = 0; i < e->count; i++) {
        count += has_no_leader(e->samples[i], NULL);
    }
    if (count > 0) {
        rule_report_symptom(
            e, SEVERITY_WARNING, NULL, "the service was interrupted",
            arena_printf(e->arena, "in %zu of %zu samples, no member responded that had a leader",
                         count, e->count),
            READ_LOG);
    }
}

void rule_no_leader(struct evaluation *e)
{
    static const struct past_event outages = {"no_leader", "the member had no leader",
                                              "its clients could not write", READ_LOG};
    if (are_all_silent(e->now, NULL) || rule_has_reported(e, "quorum-lost")) {
        return;
    }
    if (has_no_leader(e->now, NULL)) {
        report_leaderless_cluster(e);
        return;
    }
    if (e->now->is_thorough) {
        report_past_outage(e);
    }
    FOR_EACH_MEMBER (e->now, member) {
        if (member_is_running(member) && !member_has_leader(member)) {
            rule_report_symptom(e, SEVERITY_WARNING, member, "the member has no leader",
                                "other members have one; this member's clients cannot write",
                                READ_LOG);
        } else {
            past_report(e, member, &outages);
        }
    }
}

/* Reports that the leader tolerates fewer failures than the cluster's size allows. The previous sample must agree,
 * because a new leader needs a moment to hear from everyone. */
void rule_failure_tolerance(struct evaluation *e)
{
    const Etcdcpb__FailureTolerance *now = e->now->health->tolerance;
    const Etcdcpb__FailureTolerance *before = sample_previous(e)->health->tolerance;
    const struct member_sample *leader = sample_find(e->now, e->now->health->leader);
    if (now == NULL && (leader == NULL || leader->health->status == NULL)) {
        rule_skip(e, NULL, "no leader has returned its status");
    } else if (now == NULL && count_voters(e).all > 2) {
        rule_skip(e, leader, SKIP_NOT_EXPORTED);
    } else if (now != NULL && before != NULL && now->failures < now->failures_max &&
               before->failures < before->failures_max) {
        rule_report(e, SEVERITY_WARNING, NULL,
                    arena_printf(e->arena, "the failure tolerance is %u instead of %u",
                                 now->failures, now->failures_max),
                    now->reason, LIST_MEMBERS);
    }
}
