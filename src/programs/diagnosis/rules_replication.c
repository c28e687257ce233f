/* Health rules about the progress of replication, and about elections. rules.def lists the rule_*() functions, and
 * rules.h explains the terms and helpers. */
#include "programs/diagnosis/rules.h"

/* A healthy member applies a committed entry within a round trip and an fsync. */
#define LAG_SECONDS 1.0
/* Requests time out after about this long. */
#define STALL_SECONDS 5.0
/* A rolling restart of three members causes at most three elections. */
#define ELECTIONS_IN_QUARTER_HOUR 4
#define ELECTIONS_IN_WINDOW 3

/* A busy client abandons some writes. A larger share of the applied entries is a fault. */
#define FAILED_WRITES_SHARE 0.05
/* An older timeout is only information, because the cluster may have recovered. */
#define FRESH_TIMEOUT_NS (10 * NS_PER_SEC)

/* Returns the member's applied index, from its metrics or else its status; NAN if unknown. */
static double applied_index_of(const struct member_sample *member)
{
    double applied = member_metric(member, "etcd_server_proposals_applied_total");
    bool has_status = member != NULL && member->health->status != NULL;
    return isnan(applied) && has_status ? (double)member->health->status->raftappliedindex
                                        : applied;
}

/* Returns the highest index that any member knows to be committed. */
static double commit_index_of(const struct sample *sample)
{
    double highest = 0;
    FOR_EACH_MEMBER (sample, member) {
        double applied = applied_index_of(member);
        double committed = member_metric(member, "etcd_server_proposals_committed_total");
        highest = MAX(applied, highest);
        highest = MAX(committed, highest);
    }
    return highest;
}

/* Reports a member that has not applied what was committed in an earlier sample. Members respond at different times,
 * so a difference within one sample proves nothing. */
void rule_member_lags(struct evaluation *e)
{
    const struct sample *earlier = sample_earlier(e, LAG_SECONDS);
    FOR_EACH_MEMBER (e->now, member) {
        double applied = applied_index_of(member);
        if (isnan(applied) && !rule_has_metrics(e, member)) {
            continue;
        }
        if (earlier == NULL) {
            rule_skip(e, member, SKIP_NEEDS_RATES);
        } else if (applied < commit_index_of(earlier)) {
            rule_report_symptom(
                e, SEVERITY_WARNING, member, "the member lags",
                arena_printf(e->arena,
                             "it has not applied %.0f committed entries, some of which are "
                             "more than %s old",
                             commit_index_of(e->now) - applied, text_seconds(e, LAG_SECONDS)),
                "etcdctl top");
        }
    }
}

/* Returns true if the member had pending proposals in `sample`, and has applied nothing since. */
static bool is_stuck(const struct sample *sample, const struct member_sample *member)
{
    const struct member_sample *then = sample_find(sample, member->id);
    return member_metric(then, "etcd_server_proposals_pending") > 0 &&
           applied_index_of(then) == applied_index_of(member);
}

/* Returns the summary for stalled writes, which notes if a linearizable read passes. Such a read needs only small
 * peer messages and no disk, so this narrows down the cause. */
static const char *summarize_stall(const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    return probe != NULL && probe->tests[HEALTH_TEST_READ].has_passed
               ? "writes hang, but reads pass"
               : "writes do not complete";
}

/* Reports writes that fail or time out. This catches what is_stuck() alone would miss: a client that gives up and
 * retries later leaves samples without a pending write. */
static void check_failed_writes(struct evaluation *e, const struct member_sample *member,
                                const struct member_sample *before)
{
    double failed = member_increase(member, before, "etcd_server_proposals_failed_total");
    double applied = applied_index_of(member) - applied_index_of(before);
    const Etcdcpb__LogWarning *timeout = find_write_timeout(member);
    size_t stuck = 0;
    for (size_t i = 0; i < e->count; i++) {
        stuck += is_stuck(e->samples[i], member);
    }
    /* If nothing was applied, one failure or being stuck in most samples is enough. Otherwise failures must be
     * frequent. */
    if (applied == 0 ? failed > 0 || 2 * stuck > e->count
                     : failed >= 2 && failed > FAILED_WRITES_SHARE * applied) {
        rule_report_symptom(
            e, SEVERITY_WARNING, member,
            applied == 0 && stuck > 0 ? summarize_stall(member) : "writes fail or time out",
            arena_printf(e->arena, "in %s, %.0f failed and %.0f were applied",
                         text_seconds(e, member_seconds(member, before)), MAX(failed, 0), applied),
            READ_LOG);
    } else if (applied == 0 && timeout != NULL) {
        rule_report_symptom(
            e, timeout->age <= FRESH_TIMEOUT_NS ? SEVERITY_WARNING : SEVERITY_INFO, member,
            "a write has timed out",
            arena_printf(e->arena, "that was %s ago, and none was applied during the sample",
                         text_seconds(e, (double)timeout->age / (double)NS_PER_SEC)),
            READ_LOG);
    }
}

void rule_writes_stalled(struct evaluation *e, const struct member_sample *member,
                         const struct member_sample *before)
{
    /* The leader detects a lack of progress even while no client is waiting. */
    if (member_metric(member, "etcd_server_is_leader") == 1 &&
        member_metric(member, "etcdc_server_progressing") == 0) {
        const char *fault = health_fault(member->health->status);
        rule_report_symptom(e, SEVERITY_CRITICAL, member, summarize_stall(member),
                            fault != NULL ? fault : "the leader reports no progress", READ_LOG);
        return;
    }
    double lasted = sample_lasted(e, is_stuck, member);
    if (lasted < LAG_SECONDS) {
        if (e->now->is_thorough) {
            check_failed_writes(e, member, before);
        }
        return;
    }
    /* The stall is critical only if no other member is further ahead, because clients could use that one. */
    bool is_everywhere = true;
    FOR_EACH_MEMBER (e->now, other) {
        is_everywhere = is_everywhere && !(applied_index_of(other) > applied_index_of(member));
    }
    bool is_long = lasted >= STALL_SECONDS && lasted >= outage_seconds(e);
    e->is_provisional = e->is_provisional || (is_everywhere && !is_long);
    rule_report_symptom(e, is_everywhere && is_long ? SEVERITY_CRITICAL : SEVERITY_WARNING, member,
                        summarize_stall(member),
                        arena_printf(e->arena,
                                     "%.0f writes are pending, and none was applied for %s",
                                     member_metric(member, "etcd_server_proposals_pending"),
                                     text_seconds(e, lasted)),
                        READ_LOG);
}

/* Returns the number of leader changes in the last 15 minutes. Upstream etcd counts them only since its start,
 * including the first leader, so for it this is the mean per 15 minutes. */
static double recent_elections(struct evaluation *e, const struct member_sample *member)
{
    double recent = member_metric(member, "etcdc_server_recent_leader_changes");
    double all = member_metric(member, "etcd_server_leader_changes_seen_total") - 1;
    double quarter_hours = member_uptime(e, member) / (15 * MINUTE);
    if (!isnan(recent)) {
        return recent;
    }
    double mean = quarter_hours > 1 ? all / quarter_hours : all;
    if (all >= ELECTIONS_IN_QUARTER_HOUR && mean < ELECTIONS_IN_QUARTER_HOUR) {
        rule_skip(e, member, "it does not export when its earlier elections were");
    }
    return mean;
}

void rule_elections(struct evaluation *e)
{
    double recent = 0;
    double sampled = 0;
    const char *timing = "";
    FOR_EACH_MEMBER (e->now, member) {
        if (!rule_has_metrics(e, member)) {
            continue;
        }
        const struct member_sample *before = member_before(e, member);
        double own = recent_elections(e, member);
        double seen = member_increase(member, before, "etcd_server_leader_changes_seen_total");
        recent = MAX(own, recent);
        timing = timing[0] != 0 ? timing : describe_timing(e, member);
        sampled = before != NULL && seen > sampled ? seen : sampled;
    }
    if (recent >= ELECTIONS_IN_QUARTER_HOUR || sampled >= ELECTIONS_IN_WINDOW) {
        rule_report_symptom(e, SEVERITY_WARNING, NULL, "the leader changes often",
                            arena_printf(e->arena,
                                         "%.0f changes within 15 minutes, %.0f during the sample; "
                                         "%s",
                                         MAX(recent, sampled), sampled,
                                         timing[0] != 0
                                             ? timing
                                             : "planned ones, such as by move-leader, count too"),
                            "journalctl -u etcd -g 'elected leader|lost leader|heartbeat'");
    }
}
