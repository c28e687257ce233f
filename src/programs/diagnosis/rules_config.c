/* Health rules about certificates, advertised URLs, versions and settings. rules.def lists the rule_*() functions,
 * and rules.h explains the terms and helpers. */
#include "programs/diagnosis/rules.h"

#include "base/replica_id.h"
#include "base/text/gotime.h"
#include "base/text/url.h"
#include "base/version.h"

#define EXPIRY_WARNING_SECONDS (30 * DAY)
#define EXPIRY_METRIC "etcdc_tls_certificate_expiry_timestamp_seconds"
#define START_METRIC "etcdc_tls_certificate_start_timestamp_seconds"
#define GENERATED_METRIC "etcdc_tls_generated_certificate_expiry_timestamp_seconds"
/* Issuers such as cert-manager renew a certificate when a third of its lifetime is left. */
#define RENEWAL_OVERDUE_FRACTION 0.25
#define SETTING_METRIC "etcdc_server_setting_info"

/* ---- certificates ---------------------------------------------------------------------------- */

/* Reports a certificate that has expired or expires soon. `mitigation` is why connections may still work, or "". */
static void check_expiry(struct evaluation *e, const struct member_sample *member, double expiry,
                         const char *mitigation, const char *what, const char *path)
{
    double seconds_left = expiry - e->now->wall;
    struct buf date = {0};
    if (!(seconds_left < EXPIRY_WARNING_SECONDS && expiry > (double)GO_SECONDS_MIN)) {
        return;
    }
    go_format_date_time((int64_t)expiry, &date);
    bool is_fault = seconds_left <= 0 && mitigation[0] == 0;
    (is_fault ? rule_report : rule_report_risk)(
        e, is_fault ? SEVERITY_CRITICAL : SEVERITY_WARNING, member,
        seconds_left <= 0
            ? "a certificate has expired"
            : arena_printf(e->arena, "a certificate expires in %s", text_seconds(e, seconds_left)),
        text_clauses(e, arena_printf(e->arena, "%s is valid until %sZ", what, buf_cstr(&date)),
                     mitigation),
        arena_printf(e->arena, "openssl storeutl -noout -text -certs %s",
                     text_for_shell(path, "FILE")));
    buf_fini(&date);
}

/* Returns true if the CA's file also has a valid CA that expires later, as after a rotation. */
static bool has_later_ca(const struct evaluation *e, const struct member_sample *member,
                         const struct series *ca)
{
    EXPOSITION_FOR_EACH (member->metrics, EXPIRY_METRIC, other) {
        if (other->value > e->now->wall && other->value > ca->value &&
            slice_eq_str(series_label(other, "kind"), "ca") &&
            slice_eq(series_label(other, "path"), series_label(ca, "path"))) {
            return true;
        }
    }
    return false;
}

/* Returns true if more than RENEWAL_OVERDUE_FRACTION of the certificate's lifetime is left. A short-lived certificate
 * always expires soon, and is reported only once its renewal is overdue. */
static bool is_too_early_to_renew(const struct evaluation *e, const struct member_sample *member,
                                  const struct series *expiry)
{
    const struct series start = {.name = START_METRIC, .labels = expiry->labels};
    double lifetime = expiry->value - exposition_same(member->metrics, &start);
    return lifetime > 0 && expiry->value - e->now->wall > RENEWAL_OVERDUE_FRACTION * lifetime;
}

/* Checks one of two groups of the certificates in the member's metrics. With `wants_superseded`, the group is the
 * superseded CAs, whose file also has a later CA; without it, all other certificates.
 *
 * The earliest certificate that is due for renewal goes to check_expiry(). Returns the earliest expiry
 * in the whole group, or INFINITY if the group is empty. */
static double check_exported_certificates(struct evaluation *e, const struct member_sample *member,
                                          bool wants_superseded)
{
    const struct series *first = NULL;
    double earliest = INFINITY;
    EXPOSITION_FOR_EACH (member->metrics, EXPIRY_METRIC, series) {
        bool is_ca = slice_eq_str(series_label(series, "kind"), "ca");
        if ((is_ca && has_later_ca(e, member, series)) != wants_superseded) {
            continue;
        }
        earliest = MIN(series->value, earliest);
        if ((first == NULL || series->value < first->value) &&
            !is_too_early_to_renew(e, member, series)) {
            first = series;
        }
    }
    if (first == NULL) {
        return earliest;
    }
    const char *path = text_of(e, series_label(first, "path"));
    bool is_ca = slice_eq_str(series_label(first, "kind"), "ca");
    check_expiry(e, member, first->value, wants_superseded ? "its file has a later one" : "",
                 arena_printf(e->arena, "the %s %s \"%s\" in %s",
                              text_of(e, series_label(first, "use")), is_ca ? "CA" : "certificate",
                              text_of(e, series_label(first, "subject")), path),
                 path);
    return earliest;
}

static bool has_tls_peers(const struct member_sample *member)
{
    const Etcdserverpb__Member *listed = member->health->member;
    return listed->n_peerurls > 0 && slice_starts(slice_str(listed->peerurls[0]), SLICE("https:"));
}

/* Checks the certificates that the member exports in its metrics, and the chain that its client URL presented. */
static void check_certificates(struct evaluation *e, const struct member_sample *member)
{
    double in_use_expiry = check_exported_certificates(e, member, false);
    double superseded_expiry = check_exported_certificates(e, member, true);
    double presented_expiry = (double)member->certificate_expiry;
    /* Ignore the expiry of a certificate from --auto-tls if this program skips verification. It affects only the
     * clients that were given that certificate as their CA. */
    bool is_harmless = false;
    EXPOSITION_FOR_EACH (member->metrics, GENERATED_METRIC, generated) {
        is_harmless =
            is_harmless || (generated->value == presented_expiry && e->now->skips_verification);
    }
    /* Report the presented chain only if the exported certificates do not already account for its expiry. */
    if (presented_expiry != 0 && presented_expiry < in_use_expiry &&
        presented_expiry != superseded_expiry && !is_harmless) {
        check_expiry(e, member, presented_expiry,
                     e->now->skips_verification ? "that affects only clients that verify it" : "",
                     "the certificate chain of its client URL", "");
    }
    /* Note that the check is incomplete if the member uses TLS, but exports no certificate in use. */
    if (isinf(in_use_expiry) && isnan(member_metric(member, GENERATED_METRIC)) &&
        (presented_expiry != 0 || has_tls_peers(member))) {
        rule_skip(e, member, "its peer certificates and trusted CAs are not exported");
    }
}

void rule_certificate_expiry(struct evaluation *e)
{
    bool is_client_cert_expired = false;
    FOR_EACH_MEMBER (e->now, member) {
        is_client_cert_expired =
            is_client_cert_expired || member_conn_error(member) == CONN_ERROR_OWN_EXPIRED;
    }
    if (is_client_cert_expired && e->now->health->state == HEALTH_UNKNOWN) {
        rule_report(e, SEVERITY_CRITICAL, NULL, "this client's certificate has expired",
                    "the server rejects the certificate of --cert, and may itself be healthy",
                    "openssl storeutl -noout -text -certs FILE");
    }
    FOR_EACH_MEMBER (e->now, member) {
        if (member_conn_error(member) == CONN_ERROR_EXPIRED) {
            rule_report(e, SEVERITY_CRITICAL, member, "a certificate has expired",
                        member->health->error, "openssl storeutl -noout -text -certs FILE");
        } else if (rule_has_metrics(e, member)) {
            check_certificates(e, member);
        }
    }
}

/* Reports a certificate that lacks a needed extended key usage. That is a warning only for a peer certificate of a
 * member with peers, because only peers are known to verify the usage. If this program verifies it as a client, its
 * own connection fails with that error. */
void rule_certificate_usage(struct evaluation *e, const struct member_sample *member)
{
    bool has_peers = e->now->count > 1 || member_metric(member, "etcd_network_known_peers") > 1;
    EXPOSITION_FOR_EACH (member->metrics, "etcdc_tls_certificate_usage_missing", series) {
        const char *use = text_of(e, series_label(series, "use"));
        const char *path = text_of(e, series_label(series, "path"));
        rule_report(
            e, has_peers && strcmp(use, "peer") == 0 ? SEVERITY_WARNING : SEVERITY_INFO, member,
            arena_printf(e->arena, "the %s certificate lacks the extended key usage %s", use,
                         text_of(e, series_label(series, "usage"))),
            arena_printf(e->arena, "new connections that verify %s fail, as after a restart", path),
            arena_printf(e->arena, "openssl storeutl -noout -text -certs %s",
                         text_for_shell(path, "FILE")));
    }
}

/* Reports a member that accepts connections without a certificate although a setting requires one. The finding ranks
 * as a risk, so that it does not displace the cause of an outage. */
void rule_certificate_auth(struct evaluation *e, const struct member_sample *member)
{
    const char *ports = NULL;
    EXPOSITION_FOR_EACH (member->metrics, "etcdc_server_cert_auth_ignored", series) {
        if (series->value > 0) {
            ports = ports == NULL ? text_of(e, series_label(series, "use")) : "client and peer";
        }
    }
    if (ports != NULL) {
        rule_report_risk(
            e, SEVERITY_CRITICAL, member, "certificate authentication is not in effect",
            arena_printf(e->arena,
                         "a setting requires %s certificates, but the member accepts connections "
                         "without one; a check of its configuration names the remedy",
                         ports),
            "etcd --check-config --env-file=/etc/default/etcd");
    }
}

static bool is_peer_ca(const struct series *series)
{
    return slice_eq_str(series_label(series, "kind"), "ca") &&
           slice_eq_str(series_label(series, "use"), "peer");
}

/* Returns true if both members export their peer CAs, and have none in common. */
static bool trust_different_cas(const struct member_sample *a, const struct member_sample *b)
{
    bool have_cas = false;
    EXPOSITION_FOR_EACH (a->metrics, EXPIRY_METRIC, ours) {
        EXPOSITION_FOR_EACH (is_peer_ca(ours) ? b->metrics : NULL, EXPIRY_METRIC, theirs) {
            if (is_peer_ca(theirs) &&
                slice_eq(series_label(ours, "serial"), series_label(theirs, "serial")) &&
                slice_eq(series_label(ours, "subject"), series_label(theirs, "subject"))) {
                return false;
            }
            have_cas = have_cas || is_peer_ca(theirs);
        }
    }
    return have_cas;
}

const char *describe_peer_trust(const struct evaluation *e, const struct member_sample *member)
{
    FOR_EACH_MEMBER (e->now, other) {
        if (trust_different_cas(member, other)) {
            return arena_printf(
                e->arena,
                "its --peer-trusted-ca-file has no CA certificate in common with that of %s",
                other->name);
        }
    }
    return "";
}

/* ---- advertised URLs ------------------------------------------------------------------------- */

/* Returns true if each URL is a loopback or unspecified address, and there is one. */
static bool are_local(const struct evaluation *e, char *const *urls, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct url url;
        struct errbuf why;
        if (url_parse(e->arena, slice_str(urls[i]), &url, &why) != ERR_OK) {
            return false;
        }
        struct slice host = slice_str(url.hostname);
        if (!slice_starts(host, SLICE("127.")) && !slice_eq_str(host, "localhost") &&
            !slice_eq_str(host, "0.0.0.0") && !slice_eq_str(host, "::1") &&
            !slice_eq_str(host, "::")) {
            return false;
        }
    }
    return count > 0;
}

/* Returns "" if the member has no peer URL with a host that others can reach. */
static const char *peer_host(const struct evaluation *e, const Etcdserverpb__Member *listed)
{
    struct url url;
    struct errbuf why;
    bool has_host = listed->n_peerurls > 0 && !are_local(e, listed->peerurls, 1) &&
                    url_parse(e->arena, slice_str(listed->peerurls[0]), &url, &why) == ERR_OK;
    return has_host ? url.hostname : "";
}

/* Reports client URLs that are shared or local. Members may share a load balancer's URL on purpose, but a local URL
 * cannot lead to several members. */
void rule_client_urls(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        const Etcdserverpb__Member *own = member->health->member;
        bool is_local = are_local(e, own->clienturls, own->n_clienturls);
        FOR_EACH_MEMBER (e->now, other) {
            const Etcdserverpb__Member *theirs = other->health->member;
            bool is_shared = other != member && own->n_clienturls == 1 &&
                             theirs->n_clienturls == 1 &&
                             strcmp(own->clienturls[0], theirs->clienturls[0]) == 0;
            if (is_shared || (is_local && strcmp(peer_host(e, own), peer_host(e, theirs)) != 0)) {
                rule_report_risk(
                    e, is_local ? SEVERITY_WARNING : SEVERITY_INFO, member,
                    is_shared ? "members advertise the same client URL"
                              : "the advertised client URL is local",
                    arena_printf(e->arena,
                                 "--advertise-client-urls is %s, %s %s; clients that take their "
                                 "endpoints from the member list may not reach it",
                                 own->clienturls[0],
                                 is_shared ? "as on" : "but its host is not that of", other->name),
                    "etcdctl member list -w table");
                break;
            }
        }
    }
}

/* ---- metrics --------------------------------------------------------------------------------- */

/* Reports that no running member has returned metrics, in which case the absence of findings means little. */
void rule_no_metrics(struct evaluation *e)
{
    const struct member_sample *running = NULL;
    FOR_EACH_MEMBER (e->now, member) {
        if (member->metrics != NULL) {
            return;
        }
        running = running == NULL && member_is_running(member) ? member : running;
    }
    if (running != NULL) {
        rule_report(e, e->now->is_thorough ? SEVERITY_WARNING : SEVERITY_INFO, NULL,
                    "most rules could not be checked",
                    arena_printf(e->arena,
                                 "no member has returned its /metrics (%s); name the members' "
                                 "--listen-metrics-urls or --listen-client-http-urls",
                                 running->metrics_error),
                    "etcdctl diagnose --metrics-urls=URL,URL,URL");
    }
}

/* ---- differences between members ------------------------------------------------------------- */

/* Returns a member's value, or NULL if it is unknown. */
typedef const char *value_fn(const struct evaluation *e, const struct member_sample *member,
                             const char *name);

static bool is_equal(const char *a, const char *b)
{
    return a != NULL && b != NULL && strcmp(a, b) == 0;
}

/* Returns how the member differs from the most common value among the voters, or NULL. */
static const char *describe_difference(const struct evaluation *e,
                                       const struct member_sample *member, value_fn *value_of,
                                       const char *name)
{
    const char **values = (const char **)arena_zalloc(e->arena, e->now->count * sizeof(*values));
    const char *own = value_of(e, member, name);
    size_t common = 0;
    size_t votes_max = 0;
    for (size_t i = 0; i < e->now->count; i++) {
        values[i] = value_of(e, &e->now->members[i], name);
    }
    for (size_t i = 0; i < e->now->count; i++) {
        size_t votes = 0;
        for (size_t k = 0; k < e->now->count; k++) {
            votes += is_equal(values[i], values[k]) && member_is_voter(&e->now->members[k]);
        }
        common = votes > votes_max ? i : common;
        votes_max = MAX(votes, votes_max);
    }
    return own == NULL || votes_max == 0 || is_equal(own, values[common])
               ? NULL
               : arena_printf(e->arena, "%s, but %s on %s", own, values[common],
                              e->now->members[common].name);
}

static const char *version_of(const struct evaluation *e, const struct member_sample *member,
                              const char *)
{
    const struct series *series = exposition_next(member->metrics, "etcd_server_version", NULL);
    const struct series *release = exposition_next(member->metrics, "etcdc_server_version", NULL);
    if (series == NULL) {
        return NULL;
    }
    if (release != NULL) {
        return arena_printf(e->arena, "etcd.c %s", text_of(e, series_label(release, "version")));
    }
    return arena_printf(e->arena, "etcd %s", text_of(e, series_label(series, "server_version")));
}

/* Returns true for an etcd.c learner whose voters all run upstream etcd (docs/getting-started/try-as-a-learner.md). */
static bool is_trial_learner(const struct evaluation *e, const struct member_sample *member)
{
    FOR_EACH_MEMBER (e->now, other) {
        if (member_is_voter(other) && member_is_etcdc(other)) {
            return false;
        }
    }
    return member_is_etcdc(member);
}

void rule_versions_differ(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        const char *found = e->now->count > 1 && rule_has_metrics(e, member)
                                ? describe_difference(e, member, version_of, "")
                                : NULL;
        if (found != NULL && is_trial_learner(e, member)) {
            rule_report(e, SEVERITY_INFO, member, "a learner runs etcd.c in an upstream cluster",
                        arena_printf(e->arena, "it runs %s", found), "etcdctl endpoint compare");
        } else if (found != NULL) {
            rule_report_risk(e, SEVERITY_WARNING, member, "the version differs",
                             arena_printf(e->arena, "it runs %s; finish the upgrade", found),
                             "etcdctl endpoint status --cluster -w table");
        }
    }
}

/* The oldest release in test/e2e/compatibility/releases_test.py. Later minor versions are tested from their first. */
#define TESTED_MINOR 4
#define TESTED_PATCH 23

/* Returns the version from the metrics, or else from the status. Either may be unavailable. */
static struct slice reported_version(const struct member_sample *member)
{
    const struct health_probe *probe = member->health == NULL ? NULL : member->health->probe;
    const struct series *series = exposition_next(member->metrics, "etcd_server_version", NULL);
    if (series != NULL) {
        return series_label(series, "server_version");
    }
    return probe != NULL && probe->status != NULL ? slice_str(probe->status->version) : SLICE_EMPTY;
}

void rule_version_untested(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        struct version version;
        uint32_t patch = 0;
        if (version_read_patch(reported_version(member), &version, &patch) != ERR_OK) {
            continue;
        }
        int order = version_cmp(version, (struct version){3, TESTED_MINOR});
        if (order < 0 || (order == 0 && patch < TESTED_PATCH)) {
            rule_report_risk(
                e, SEVERITY_WARNING, member, "the release is older than any tested with etcd.c",
                arena_printf(
                    e->arena,
                    "it runs etcd %u.%u.%u; upgrade it to 3.%d.%d or later before you migrate",
                    version.major, version.minor, patch, TESTED_MINOR, TESTED_PATCH),
                "etcdctl endpoint status --cluster -w table");
        }
    }
}

/* Returns the value of a setting, or NULL. Read replicas are left out, because they never lead and may be sized for
 * other work. */
static const char *setting_of(const struct evaluation *e, const struct member_sample *member,
                              const char *name)
{
    struct slice value = member_setting(member, name);
    if (member->metrics == NULL || (!member_is_voter(member) && replica_id_matches(member->id))) {
        return NULL;
    }
    if (strcmp(name, "quota-backend-bytes") == 0) {
        double quota = member_metric(member, "etcd_server_quota_backend_bytes");
        return quota > 0 && quota < 0x1p62 ? arena_printf(e->arena, "%.0f", quota) : "unlimited";
    }
    return value.len == 0 ? NULL : text_of(e, value);
}

const char *describe_setting(const struct evaluation *e, const struct member_sample *member,
                             const char *name)
{
    const char *own = setting_of(e, member, name);
    const char *found = describe_difference(e, member, setting_of, name);
    return own == NULL ? ""
                       : arena_printf(e->arena, "--%s is %s", name, found != NULL ? found : own);
}

static const char *add_difference(const struct evaluation *e, const struct member_sample *member,
                                  const char *list, const char *name)
{
    const char *found = describe_difference(e, member, setting_of, name);
    return found == NULL ? list
                         : arena_printf(e->arena, "%s%s--%s is %s", list, list[0] == 0 ? "" : "; ",
                                        name, found);
}

void rule_settings_differ(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        if (e->now->count < 2 || !rule_has_metrics(e, member)) {
            continue;
        }
        const char *evidence = add_difference(e, member, "", "quota-backend-bytes");
        EXPOSITION_FOR_EACH (member->metrics, SETTING_METRIC, series) {
            evidence =
                add_difference(e, member, evidence, text_of(e, series_label(series, "name")));
        }
        if (evidence[0] != 0) {
            rule_report_risk(e, SEVERITY_WARNING, member, "settings differ", evidence,
                             "systemctl cat etcd");
        }
        if (isnan(member_metric(member, SETTING_METRIC))) {
            rule_skip(e, member, "it exports only its quota");
        }
    }
}

void rule_force_new_cluster(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        if (slice_eq_str(member_setting(member, "force-new-cluster"), "true")) {
            rule_report_risk(e, SEVERITY_WARNING, member, "--force-new-cluster is set",
                             "each start with it removes all other members; remove the setting, "
                             "and then restart the member",
                             "systemctl cat etcd");
        }
    }
}

/* Each member checks whether its --join credentials would let it rejoin. Returns the newest completed result
 * of that check in any sample, or else a pending one, or NULL. */
static const Etcdcpb__RejoinCheck *rejoin_check_of(const struct evaluation *e,
                                                   const struct member_sample *member)
{
    const Etcdcpb__RejoinCheck *found = NULL;
    for (size_t i = 0; i < e->count; i++) {
        FOR_EACH_MEMBER (e->samples[i], same) {
            const Etcdcpb__Evidence *evidence =
                same->id == member->id ? member_evidence(same) : NULL;
            const Etcdcpb__RejoinCheck *check = evidence == NULL ? NULL : evidence->rejoin;
            if (check != NULL &&
                (found == NULL || check->result != ETCDCPB__REJOIN_CHECK__RESULT__PENDING)) {
                found = check;
            }
        }
    }
    return found;
}

void rule_cannot_rejoin(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        const Etcdcpb__RejoinCheck *check = rejoin_check_of(e, member);
        if (check == NULL || check->result == ETCDCPB__REJOIN_CHECK__RESULT__ACCEPTED) {
            continue;
        }
        const char *reason = text_of(e, slice_str(check->reason));
        if (check->result == ETCDCPB__REJOIN_CHECK__RESULT__REJECTED) {
            rule_report_risk(e, SEVERITY_WARNING, member,
                             "the member could not rejoin after losing its data",
                             arena_printf(e->arena, "its credentials for --join fail: %s", reason),
                             "grep ^ETCD_JOIN /etc/default/etcd");
        } else if (check->result == ETCDCPB__REJOIN_CHECK__RESULT__PENDING) {
            e->is_provisional = true;
            rule_skip(e, member, "its check has not ended");
        } else {
            rule_skip(e, member, reason);
        }
    }
}
