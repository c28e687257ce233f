/* Health rules about whether each member serves its clients, judged by its own metrics and status, and by test
 * requests: a linearizable read and a lease look-up, which the survey sends for each thorough sample.
 *
 * rules.def lists the rule_*() functions, and rules.h explains the terms and helpers. */
#include "programs/diagnosis/rules.h"

#include "codec/proto/status.h"

/* This many restarts are a crash loop. A rolling restart causes one, and its rollback another. */
#define CRASH_LOOP_RESTARTS 3
/* A member that has run for this long has left its crash loop. */
#define STABLE_SECONDS (5 * MINUTE)
/* The start time and the Date header each have whole seconds. */
#define UPTIME_ERROR_SECONDS 2
/* A test request is slow above this. It takes three round trips at most, so 300 ms across regions. */
#define SLOW_TEST_NS (500 * NS_PER_MS)
/* Test reads that fail on all voters for this long are an outage: requests time out after about this long. In
 * contrast, outage_seconds() of rules.h scales with the election timeout. */
#define READ_OUTAGE_SECONDS 5.0

/* ---- the members' own account ---------------------------------------------------------------- */

/* Returns how often the process's start time has advanced between the samples. */
static uint32_t restarts_in_window(const struct evaluation *e, const struct member_sample *member)
{
    /* A long uptime rules out a restart: then a changed start time only means that the clock was set. */
    double window = (double)(e->now->ended - e->samples[0]->began) / (double)NS_PER_SEC;
    if (member_uptime(e, member) > window + UPTIME_ERROR_SECONDS) {
        return 0;
    }
    double started = NAN;
    uint32_t count = 0;
    for (size_t i = 0; i < e->count; i++) {
        const struct member_sample *then = sample_find(e->samples[i], member->id);
        double own = member_metric(then, "process_start_time_seconds");
        count += own > started;
        started = isnan(own) ? started : own;
    }
    return count;
}

/* Reports a crash loop, from the samples or from the restarts that peers have seen. A thorough sample also reports a
 * single restart during the window. */
void rule_restarts(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        uint32_t sampled = restarts_in_window(e, member);
        uint32_t count = sampled;
        double uptime = member_uptime(e, member);
        FOR_EACH_MEMBER (e->now, witness) {
            const Etcdcpb__PeerLink *link = evidence_link(member_evidence(witness), member->id);
            count = link != NULL && link->restarts > count ? link->restarts : count;
        }
        if (uptime > (e->now->is_thorough ? PAST_WINDOW_SECONDS : STABLE_SECONDS) ||
            (count < CRASH_LOOP_RESTARTS && (sampled == 0 || !e->now->is_thorough))) {
            continue;
        }
        (uptime > STABLE_SECONDS ? rule_report_past : rule_report)(
            e, SEVERITY_WARNING, member,
            count > 1 ? "the member restarts repeatedly" : "the member has just restarted",
            arena_printf(e->arena,
                         "%u restart%s within 15 minutes, %u during the sample; unless that was "
                         "planned, look for a crash, the OOM killer or a failing liveness probe",
                         count, count == 1 ? "" : "s", sampled),
            READ_LOG);
    }
}

void rule_maintenance(struct evaluation *e, const struct member_sample *member)
{
    if (member_metric(member, "etcd_disk_defrag_inflight") > 0) {
        bool blocks = !member_is_etcdc(member);
        rule_report(e, blocks ? SEVERITY_WARNING : SEVERITY_INFO, member,
                    "a defragmentation is in progress",
                    blocks ? "upstream etcd serves no requests meanwhile"
                           : "it competes with writes for the disk",
                    "etcdctl top");
    } else if (member_metric(member, "etcd_network_snapshot_receive_inflights_total") > 0 ||
               member_metric(member, "etcd_server_snapshot_apply_in_progress_total") > 0) {
        rule_report(e, SEVERITY_WARNING, member, "the member is catching up from a snapshot",
                    "the leader's Raft log no longer has the entries that it lacks", "etcdctl top");
    }
}

/* Returns NULL if the member serves, or if that is unknown. `member` may be NULL. */
static const char *unavailable_reason(const struct member_sample *member)
{
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    if (evidence != NULL) {
        return evidence->unavailable_reason[0] == 0 ? NULL : evidence->unavailable_reason;
    }
    return member_metric(member, "etcdc_server_serving") == 0
               ? "this member is cut off, stalled, behind or removed, or has wrong data"
               : NULL;
}

/* Reports a member that declares itself unavailable in two consecutive samples. */
void rule_not_serving(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        const char *reason = unavailable_reason(member);
        if (reason == NULL) {
            continue;
        }
        if (unavailable_reason(sample_find(sample_previous(e), member->id)) == NULL) {
            e->is_provisional = true;
        } else {
            rule_report_symptom(e, SEVERITY_WARNING, member, "the member sends its clients away",
                                arena_printf(e->arena, "it reports \"%s\"", reason), READ_LOG);
        }
    }
}

/* ---- test requests --------------------------------------------------------------------------- */

/* Returns the outcome of a test, or zeros if it says nothing about the member, which may be NULL. Upstream's
 * learners serve neither test, and a gRPC proxy responds to the read, a member list request, itself. */
static struct health_outcome outcome_of(const struct member_sample *member, enum health_test test)
{
    const struct health_probe *probe = member == NULL ? NULL : member->health->probe;
    if (probe == NULL || !member_is_running(member) ||
        (probe->is_proxy && test == HEALTH_TEST_READ)) {
        return (struct health_outcome){0};
    }
    struct health_outcome outcome = probe->tests[test];
    if (outcome.error != NULL && status_of_text(outcome.error) == STATUS_NOT_FOR_LEARNER) {
        return (struct health_outcome){0};
    }
    if (test != HEALTH_TEST_READ || outcome.has_passed || outcome.error != NULL) {
        return outcome;
    }
    /* Without a login, /health performs the read, unless it stops at an alarm. */
    if (member->health_text != NULL && strstr(member->health_text, "ALARM") == NULL) {
        outcome.has_passed = strstr(member->health_text, "\"health\":\"true\"") != NULL;
        outcome.error = outcome.has_passed ? NULL : member->health_text;
    } else if (member->health_text == NULL) {
        outcome.error = member_has_timed_out(member) ? member->health->error : member->health_error;
    }
    return outcome;
}

/* The outcomes of one test on one member, over all samples. */
struct test_counts {
    size_t passed;
    size_t slow; /* a subset of `passed` */
    size_t failed;
    uint64_t longest_ns;
    const char *error; /* the last error */
};

static struct test_counts count_outcomes(const struct evaluation *e,
                                         const struct member_sample *member, enum health_test test)
{
    struct test_counts test_counts = {0};
    for (size_t i = 0; i < e->count; i++) {
        struct health_outcome outcome =
            outcome_of(i + 1 == e->count ? member : sample_find(e->samples[i], member->id), test);
        test_counts.passed += outcome.has_passed;
        test_counts.slow += outcome.has_passed && outcome.took_ns > SLOW_TEST_NS;
        test_counts.failed += outcome.error != NULL;
        test_counts.error = outcome.error != NULL ? outcome.error : test_counts.error;
        test_counts.longest_ns = MAX(outcome.took_ns, test_counts.longest_ns);
    }
    return test_counts;
}

/* Returns true if the test read has failed on every voter that is not down. */
static bool fails_everywhere(const struct sample *sample, const struct member_sample *)
{
    FOR_EACH_MEMBER (sample, member) {
        if (member_is_voter(member) && member->health->state != HEALTH_MEMBER_DOWN &&
            outcome_of(member, HEALTH_TEST_READ).error == NULL) {
            return false;
        }
    }
    return true;
}

/* Reports a test if any of its requests failed, or if the slow ones number at least two and make up at least one
 * third of all. Returns true if it has reported a finding. */
static bool report_test_problem(struct evaluation *e, const struct member_sample *member,
                                enum health_test test)
{
    const char *what = test == HEALTH_TEST_READ ? "linearizable reads" : "lease requests";
    struct test_counts test_counts = count_outcomes(e, member, test);
    size_t sent = test_counts.passed + test_counts.failed;
    if (test_counts.failed > 0) {
        bool is_outage = sample_lasted(e, fails_everywhere, NULL) >= READ_OUTAGE_SECONDS;
        e->is_provisional = e->is_provisional || (!is_outage && fails_everywhere(e->now, NULL));
        rule_report_symptom(e, is_outage ? SEVERITY_CRITICAL : SEVERITY_WARNING, member,
                            arena_printf(e->arena, "%s fail", what),
                            arena_printf(e->arena, "%zu of %zu test requests failed: %s%s",
                                         test_counts.failed, sent, test_counts.error,
                                         test == HEALTH_TEST_LEASE
                                             ? "; like renewals, they need a connection to the "
                                               "leader's peer URL, so leases may expire"
                                             : ""),
                            READ_LOG);
        return true;
    }
    if (test_counts.slow >= 2 && member_has_delayed(e, member)) {
        rule_skip(e, member, "a rate limit may have delayed the test requests");
    } else if (test_counts.slow >= 2 && 3 * test_counts.slow >= sent) {
        const char *times =
            arena_printf(e->arena, "%zu of %zu test requests took from %s to %s", test_counts.slow,
                         sent, text_seconds(e, (double)SLOW_TEST_NS / (double)NS_PER_SEC),
                         text_seconds(e, (double)test_counts.longest_ns / (double)NS_PER_SEC));
        rule_report_symptom(e, SEVERITY_WARNING, member,
                            arena_printf(e->arena, "%s are slow", what),
                            text_clauses(e, times, describe_traffic(e, member)), READ_LOG);
        return true;
    }
    return false;
}

/* Reports failed or slow test requests, or that none could be sent. */
void rule_test_requests(struct evaluation *e)
{
    bool has_passed_test = false;
    bool has_voter = false; /* A learner accepts no login. */
    if (!e->now->is_thorough) {
        return;
    }
    FOR_EACH_MEMBER (e->now, member) {
        has_voter = has_voter || (member_is_running(member) && member_is_voter(member));
        if (!member_has_leader(member) || report_test_problem(e, member, HEALTH_TEST_READ) ||
            report_test_problem(e, member, HEALTH_TEST_LEASE)) {
            continue;
        }
        if (count_outcomes(e, member, HEALTH_TEST_READ).passed +
                count_outcomes(e, member, HEALTH_TEST_LEASE).passed >
            0) {
            has_passed_test = true;
        } else {
            rule_skip(e, member, "no test request has reached it, or this user may send none");
        }
    }
    if (e->now->login_error != NULL && has_voter && !rule_has_fault(e)) {
        rule_report_symptom(e, SEVERITY_WARNING, NULL, "logins fail", "", READ_LOG);
    } else if (!has_passed_test && !rule_has_fault(e)) {
        rule_report(e, SEVERITY_WARNING, NULL, "the service could not be tested",
                    "no member has served a test request; name a voter in --endpoints, and log in "
                    "if authentication is enabled",
                    "etcdctl endpoint health --cluster");
    }
}
