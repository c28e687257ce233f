/* Rules about the availability of members and of a leader. */
#include "programs/diagnosis/rules.h"

#include <stdlib.h>

/* A failover takes at most two election timeouts, unless the vote splits. */
#define OUTAGE_ELECTION_TIMEOUTS 4

#define KNOWN_PEERS "etcd_network_known_peers"

double outage_seconds(const struct evaluation *e)
{
    double timeout = 1;
    FOR_EACH_MEMBER (e->now, member) {
        double own = strtod(text_of(e, member_setting(member, "election-timeout")), NULL) / 1000;
        timeout = own > timeout ? own : timeout;
    }
    return OUTAGE_ELECTION_TIMEOUTS * timeout;
}

static bool is_silent(const struct sample *sample, const struct member_sample *unused)
{
    UNUSED(unused);
    FOR_EACH_MEMBER (sample, member) {
        if (member_is_running(member)) {
            return false;
        }
    }
    return true;
}

static bool is_leaderless(const struct sample *sample, const struct member_sample *unused)
{
    UNUSED(unused);
    FOR_EACH_MEMBER (sample, member) {
        if (member_has_leader(member)) {
            return false;
        }
    }
    return true;
}

/* Upstream members stay connected to one that hangs. But it no longer acknowledges the leader's heartbeats. */
static bool is_silent_to(const struct evaluation *e, const struct member_sample *leader,
                         uint64_t id)
{
    const struct member_sample *before = leader == NULL ? NULL : member_before(e, leader);
    return member_metric(before, "etcd_server_is_leader") == 1 && !member_is_etcdc(leader) &&
           member_seconds(leader, before) >= 1 &&
           member_about_peer(leader, before, "etcd_network_peer_received_bytes_total", "From",
                             id) == 0;
}

static bool has_failed(const struct evaluation *e, const struct member_sample *member)
{
    const struct member_sample *leader = sample_find(e->now, e->now->health->leader);
    return !member_is_running(member) && (member->health->state != HEALTH_MEMBER_UNREACHABLE ||
                                          (member->id != 0 && is_silent_to(e, leader, member->id)));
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
    size_t peers;          /* The metrics of one member have the IDs of this many. */
    size_t lost;           /* That member has no connection to this many of them. */
    size_t silent;         /* This many endpoints do not respond, and their members are unknown. */
    size_t refusing;       /* At this many of those, nothing listens. */
    const char *endpoints; /* These are the silent ones. */
};

static bool is_unlisted(const struct evaluation *e, const struct series *known)
{
    uint64_t id = series_member(known, "Remote");
    return known->value == 1 && id != 0 && sample_find(e->now, id) == NULL;
}

static bool is_connected(const struct member_sample *witness, uint64_t id)
{
    return member_about_peer(witness, NULL, "etcd_network_active_peers", "Remote", id) == 1;
}

static struct unlisted count_unlisted(const struct evaluation *e)
{
    struct unlisted out = {.endpoints = ""};
    FOR_EACH_MEMBER (e->now, member) {
        const struct health_probe *probe = member->health->probe;
        if (member->id == 0 && !member_is_running(member)) {
            out.silent++;
            out.refusing += probe != NULL && probe->is_refused;
            out.endpoints = text_list(e, out.endpoints, member->name);
        }
        const struct exposition *metrics = out.peers == 0 ? member->metrics : NULL;
        EXPOSITION_FOR_EACH (metrics, KNOWN_PEERS, known) {
            out.peers += is_unlisted(e, known);
            out.lost +=
                is_unlisted(e, known) && !is_connected(member, series_member(known, "Remote"));
        }
    }
    return out;
}

/* The list needs a login if authentication is enabled, and a login needs a leader. */
static const char *command_without_leader(const struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        if (member->health->status != NULL) {
            return LIST_MEMBERS;
        }
    }
    return READ_LOG;
}

/* A host accepts connections for a process that cannot serve them. */
static const char *explain_silence(const struct evaluation *e, const char *error)
{
    return strstr(error, "timed out") == NULL
               ? error
               : arena_printf(
                     e->arena,
                     "%s; after its start, a member accepts no client until it has a quorum, and "
                     "its log has the peers' errors (also try --metrics-urls); or it is out of "
                     "file descriptors, overloaded, or behind a firewall",
                     error);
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

/* The metrics listeners respond before a member serves clients. Returns true after a finding. */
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
    const char *cause = classify_peer_errors(all);
    while (witness + 1 != e->now->listeners + e->now->listener_count &&
           classify_peer_errors(witness->health_text) != cause) {
        witness++;
    }
    rule_report(e, severity, NULL,
                cause != NULL ? arena_printf(e->arena, "no quorum: %s", cause)
                              : "the members wait for a quorum",
                text_clauses(e,
                             arena_printf(e->arena, "the member at %s %s", witness->name,
                                          quote_bootstrap(e, witness)),
                             describe_timing(e, witness)),
                READ_LOG);
    return true;
}

/* The endpoints may fail for different reasons. */
static const char *list_errors(const struct evaluation *e)
{
    const char *text = "";
    bool are_equal = true;
    FOR_EACH_MEMBER (e->now, member) {
        are_equal = are_equal && strcmp(member->health->error, e->now->error) == 0;
        text = text_clauses(e, text,
                            arena_printf(e->arena, "%s: %s", member->name, member->health->error));
    }
    return are_equal ? e->now->error : text;
}

void rule_unreachable(struct evaluation *e)
{
    if (!is_silent(e->now, NULL)) {
        return;
    }
    /* The only endpoint may belong to a member that is restarting. */
    bool is_recent =
        !is_silent(e->samples[0], NULL) && sample_lasted(e, is_silent, NULL) < outage_seconds(e);
    e->is_provisional = e->is_provisional || is_recent;
    enum severity severity = is_recent ? SEVERITY_WARNING : SEVERITY_CRITICAL;
    if (!check_listeners(e, severity)) {
        const char *errors = list_errors(e);
        rule_report(
            e, severity, NULL, "no member responds",
            e->now->listener_count == 0
                ? explain_silence(e, errors)
                : text_clauses(e, errors,
                               "the metrics URLs show that the cluster runs, so check "
                               "--listen-client-urls, the client certificates and the firewall"),
            READ_LOG);
    }
}

/* Without a member list, it takes a refusing endpoint for each missing member. Otherwise those that respond may
 * be the ones that are cut off. */
void rule_quorum(struct evaluation *e)
{
    struct voters voters = count_voters(e);
    if (!is_leaderless(e->now, NULL)) {
        return;
    }
    if (!e->now->health->is_complete) {
        struct unlisted unlisted = count_unlisted(e);
        if (unlisted.lost == 0 || unlisted.lost < unlisted.peers ||
            unlisted.refusing < unlisted.lost) {
            rule_skip(e, NULL, e->now->health->note);
            return;
        }
        voters.all = e->now->count - unlisted.silent + unlisted.lost;
        voters.failed = unlisted.lost;
        voters.failed_names = unlisted.endpoints;
    }
    if (voters.failed > 0 && 2 * (voters.all - voters.failed) <= voters.all) {
        rule_report(
            e, SEVERITY_CRITICAL, NULL, "the quorum is lost",
            arena_printf(
                e->arena,
                "%zu of %zu %s are down (%s), so writes and linearizable "
                "reads fail; %s",
                voters.failed, voters.all, e->now->health->is_complete ? "voters" : "members",
                voters.failed_names,
                text_clauses(e, voters.reasons,
                             2 * voters.failed == voters.all
                                 ? "half of an even number of voters is no majority, so start them"
                                 : "start them")),
            command_without_leader(e));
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

void rule_foreign(struct evaluation *e)
{
    if (e->now->foreign_endpoint != NULL) {
        rule_report(e, SEVERITY_CRITICAL, NULL, "the endpoints belong to different clusters",
                    arena_printf(e->arena,
                                 "%s was bootstrapped or restored as a separate cluster, and "
                                 "shares no data with the others; %s",
                                 e->now->foreign_endpoint, describe_clusters(e)),
                    "etcdctl endpoint status -w json");
    }
}

/* Returns true if the member's own member list is known, and lacks this ID. */
static bool omits_member(const struct member_sample *member, uint64_t id)
{
    const Etcdcpb__ReportResponse *report = member_report(member);
    if (report == NULL || report->n_members == 0) {
        return member_metric(member, KNOWN_PEERS) > 0 &&
               member_about_peer(member, NULL, KNOWN_PEERS, "Remote", id) != 1;
    }
    for (size_t i = 0; i < report->n_members; i++) {
        if (report->members[i]->id == id) {
            return false;
        }
    }
    return true;
}

/* If the member with this ID leads, returns one that has another leader. Both may claim to lead during a failover, but
 * then they list each other. */
static const struct member_sample *find_rival(const struct sample *sample, uint64_t id)
{
    const struct member_sample *member = sample_find(sample, id);
    if (member == NULL || member->health->status == NULL || member->health->status->leader != id) {
        return NULL;
    }
    FOR_EACH_MEMBER (sample, other) {
        uint64_t leader = other->health->status == NULL ? 0 : other->health->status->leader;
        if (leader != 0 && leader != id && omits_member(member, leader) &&
            omits_member(member, other->id)) {
            return other;
        }
    }
    return NULL;
}

void rule_split(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        const struct member_sample *rival = find_rival(e->now, member->id);
        if (rival != NULL && find_rival(sample_previous(e), member->id) != NULL) {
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

/* Without a member list, the metrics still have the IDs of a member's peers. A member without a leader is no
 * witness, because it may itself be cut off. */
static void find_unlisted_peers(struct evaluation *e)
{
    struct unlisted unlisted = count_unlisted(e);
    FOR_EACH_MEMBER (e->now, witness) {
        bool leads = member_metric(witness, "etcd_server_is_leader") == 1;
        EXPOSITION_FOR_EACH (member_has_leader(witness) ? witness->metrics : NULL, KNOWN_PEERS,
                             known) {
            uint64_t id = series_member(known, "Remote");
            bool is_lost = !is_connected(witness, id);
            if (!is_unlisted(e, known) || !(is_lost || (leads && is_silent_to(e, witness, id)))) {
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

/* A host completes the TCP handshake for a process that is stopped, so a peer's connection then times out in a read. */
static const char *summarize_down(const struct member_sample *member, const char *links)
{
    const char *cause = classify_peer_errors(links);
    if (member_has_timed_out(member) && strstr(links, ": read ") != NULL &&
        strstr(links, "timeout") != NULL) {
        return "the member is frozen, or has just been cut off";
    }
    /* Any other error needs a process that responds, or is not the member's fault. */
    if (cause != NULL && strstr(links, "dial tcp ") == NULL && strstr(cause, "firewall") == NULL) {
        return cause;
    }
    return member->health->state == HEALTH_MEMBER_NOT_STARTED ? "the member has not started"
                                                              : "the member is down";
}

void rule_member_down(struct evaluation *e)
{
    struct voters voters = count_voters(e);
    if (!e->now->health->is_complete) {
        rule_skip(e, NULL, e->now->health->note);
        find_unlisted_peers(e);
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
        /* A new member that runs serves no clients while its peers reject it, and only their logs say why. */
        const char *logged = member_has_timed_out(member) || is_new ? quote_warnings(e, NULL) : "";
        const char *links = text_clauses(e, quote_links(e, member),
                                         strstr(logged, "on peer endpoint") == NULL ? "" : logged);
        rule_report(e, is_new && !member_is_voter(member) ? SEVERITY_INFO : SEVERITY_WARNING,
                    member, summarize_down(member, links), text_clauses(e, evidence, links),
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

/* A voter that keeps up with the leader is neither overloaded nor starting. At its limit of descriptors, a member
 * leaves new clients in the listen queue, and keeps a reserve for its peers. */
static const char *explain_unreachable(const struct evaluation *e,
                                       const struct member_sample *member, bool is_direct)
{
    const Etcdcpb__FailureTolerance *tolerance = e->now->health->tolerance;
    bool replicates = member->id != 0 && (member->id == e->now->health->leader ||
                                          (member_is_voter(member) && tolerance != NULL &&
                                           tolerance->failures == tolerance->failures_max));
    if (is_direct && replicates && member_has_timed_out(member)) {
        return "it serves its peers, but new client connections timed out; probably too many "
               "client connections have used up its file descriptors, or else a firewall drops "
               "them";
    }
    return explain_silence(e, member->health->error);
}

/* A proxy or a forwarded port hides members that are healthy. If all others respond at their advertised
 * URLs, there is none in between. Two that do are enough to withhold the verdict "healthy". */
void rule_member_unreachable(struct evaluation *e)
{
    size_t reached = 0;
    /* These findings name the endpoints whose members are unknown. */
    bool is_named = rule_has_reported(e, "quorum-lost") || rule_has_reported(e, "member-down");
    FOR_EACH_MEMBER (e->now, member) {
        reached += member->health->is_direct;
    }
    FOR_EACH_MEMBER (e->now, member) {
        if (e->now->is_thorough && reached >= 2) {
            check_advertised_url(e, member);
        }
        if (member_is_running(member) || has_failed(e, member) || is_silent(e->now, NULL) ||
            (member->id == 0 && is_named)) {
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
    double lasted = sample_lasted(e, is_leaderless, NULL);
    bool is_outage = lasted >= outage_seconds(e);
    bool may_be_cut_off = !e->now->health->is_complete && count_unlisted(e).lost > 0;
    FOR_EACH_MEMBER (e->now, member) {
        may_be_cut_off = may_be_cut_off || !(member_is_running(member) || has_failed(e, member));
        silent = member_is_running(member) ? silent : text_list(e, silent, member->name);
    }
    const char *evidence =
        is_outage ? arena_printf(e->arena, "no member that responds has had one for at least %s",
                                 text_seconds(e, lasted))
                  : "an election may be in progress";
    e->is_provisional = e->is_provisional || !is_outage;
    rule_report_symptom(
        e, is_outage ? SEVERITY_CRITICAL : SEVERITY_WARNING, NULL,
        may_be_cut_off ? "no member that responds has a leader" : "there is no leader",
        arena_printf(e->arena, "%s%s; writes and linearizable reads fail%s%s%s",
                     may_be_cut_off ? "this endpoint may itself be cut off from a healthy "
                                      "majority, so ask the other members first; "
                                    : "",
                     evidence, may_be_cut_off ? " here" : "",
                     silent[0] == 0 ? "" : "; no response from ", silent),
        may_be_cut_off ? "etcdctl diagnose --endpoints=URLS_OF_ALL_MEMBERS"
                       : command_without_leader(e));
}

/* Members without a leader get no test requests, so those cannot show this outage. */
static void report_past_outage(struct evaluation *e)
{
    size_t count = 0;
    for (size_t i = 0; i < e->count; i++) {
        count += is_leaderless(e->samples[i], NULL);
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
    if (is_silent(e->now, NULL) || rule_has_reported(e, "quorum-lost")) {
        return;
    }
    if (is_leaderless(e->now, NULL)) {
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
        }
    }
}

/* A new leader needs a moment to hear from everyone, so one sample is not enough if there are two. */
void rule_tolerance(struct evaluation *e)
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
