/* Rules about the load of a member, and the resources and limits that it meets. */
#include "programs/diagnosis/rules.h"

#include "client/usage.h"

#include <stdlib.h>

/* Queues grow quickly from about this utilization on. */
#define SATURATED 0.75
/* This is the highest bound of etcdc_loop_stall_seconds. */
#define STALL_SECONDS 0.262144
#define STALLS 3
/* At this share of --max-memory-bytes, a member begins to reject large requests. */
#define NEAR_LIMIT 0.8
#define AT_LIMIT 0.95
/* Less of the busy time does not make one client the cause. */
#define CLIENT_SHARE 0.25
#define FAILED_SHARE 0.05
#define FAILED_REQUESTS 5

static void check_usage(struct evaluation *e, const struct member_sample *member, double share,
                        const char *summary, const char *evidence)
{
    if (share >= NEAR_LIMIT) {
        rule_report(e, share >= AT_LIMIT ? SEVERITY_CRITICAL : SEVERITY_WARNING, member, summary,
                    evidence, "etcdctl top");
    }
}

void rule_descriptors(struct evaluation *e, const struct member_sample *member)
{
    double open = member_metric(member, "process_open_fds");
    double limit = member_metric(member, "process_max_fds");
    if (!(limit > 0) || isnan(open)) {
        rule_skip(e, member, "it does not export its file descriptors");
        return;
    }
    check_usage(e, member, open / limit, "file descriptors are running out",
                arena_printf(e->arena, "%.0f of %.0f are open; at the limit, new connections wait",
                             open, limit));
}

void rule_memory(struct evaluation *e, const struct member_sample *member)
{
    double used = member_metric(member, "etcdc_server_memory_bytes");
    double limit = member_metric(member, "etcdc_host_memory_limit_bytes");
    double own = strtod(text_of(e, member_setting(member, "max-memory-bytes")), NULL);
    limit = own > 0 && !(limit > 0 && limit < own) ? own : limit;
    if (isnan(limit)) {
        rule_skip(e, member, SKIP_NOT_EXPORTED);
    } else if (limit <= 0) {
        rule_skip(e, member, "it knows of no memory limit");
    } else {
        check_usage(e, member, used / limit, "memory is running out",
                    arena_printf(e->arena, "%s of %s are in use, without the page cache",
                                 text_bytes(e, used), text_bytes(e, limit)));
    }
}

/* ---- CPU ------------------------------------------------------------------------------------- */

static void check_go_runtime(struct evaluation *e, const struct member_sample *member, double cpu)
{
    double cpus = member_metric(member, "go_sched_gomaxprocs_threads");
    if (isnan(cpus)) {
        rule_skip(e, member, "it does not export its number of CPUs");
    } else if (cpu >= SATURATED * cpus) {
        rule_report(e, SEVERITY_WARNING, member, "the CPUs are saturated",
                    arena_printf(e->arena, "the process uses %.1f of %.0f CPUs", cpu, cpus),
                    "etcdctl top");
    }
}

struct culprit {
    const char *text; /* This describes the busiest client, or why none is named. It may be NULL. */
    bool is_named;
    bool writes;
};

/* A member under load misses some surveys, so its first and last reports in the window count. */
static struct culprit find_culprit(const struct evaluation *e, const struct member_sample *member)
{
    const Etcdcpb__ReportResponse *first = NULL;
    const Etcdcpb__ReportResponse *last = NULL;
    const Etcdcpb__ClientUsage *top = NULL;
    struct culprit culprit = {0};
    struct usage_delta usage;
    for (size_t i = 0; i < e->count; i++) {
        const struct member_sample *then = sample_find(e->samples[i], member->id);
        if (then != NULL && member_report(then) != NULL) {
            last = member_report(then);
            first = first == NULL ? last : first;
        }
    }
    if (first == NULL || !usage_subtract(first->usage, last->usage, e->arena, &usage)) {
        if (member_has_timed_out(member)) {
            culprit.text = "its status timed out; a longer --command-timeout may name the client";
        }
        return culprit;
    }
    for (size_t i = 0; i < usage.count; i++) {
        top = top == NULL || usage.clients[i].loop_time > top->loop_time ? &usage.clients[i] : top;
    }
    if (last->hides_clients || top == NULL ||
        (double)top->loop_time <= CLIENT_SHARE * (double)usage.loop_ns) {
        culprit.text = last->hides_clients ? "only the role root may see which client causes it"
                                           : "none of its own clients causes much of it";
        return culprit;
    }
    double seconds = (double)usage.interval_ns / (double)NS_PER_SEC;
    double share =
        top->loop_time < usage.loop_ns ? (double)top->loop_time / (double)usage.loop_ns : 1;
    culprit.is_named = true;
    culprit.writes = top->writes > 0;
    culprit.text = arena_printf(
        e->arena,
        "%s%s at %s causes %.0f%% of that, with %.0f requests and %s of responses "
        "per second",
        top->user.len == 0 ? "the client" : "the user ",
        text_of(e, slice_of(top->user.data, top->user.len)),
        text_of(e, slice_of(top->host.data, top->host.len)), 100 * share,
        (double)top->requests / seconds, text_bytes(e, (double)top->bytes_sent / seconds));
    return culprit;
}

/* Returns true if the event loop is overloaded. `culprit` may be NULL. */
static bool check_load(struct evaluation *e, const struct member_sample *member,
                       const char *culprit)
{
    const struct member_sample *before = rule_rates_since(e, member);
    if (before == NULL) {
        return false;
    }
    double seconds = member_seconds(member, before);
    double cpu = member_increase(member, before, "process_cpu_seconds_total") / seconds;
    double busy = member_increase(member, before, "etcdc_loop_stall_seconds_sum") / seconds;
    struct observations turns =
        member_observations(e->arena, member, before, "etcdc_loop_stall_seconds", STALL_SECONDS);
    if (!member_is_etcdc(member)) {
        check_go_runtime(e, member, cpu);
        return false;
    }
    if (!(busy >= SATURATED || turns.slow >= STALLS)) {
        return false;
    }
    const char *evidence =
        arena_printf(e->arena, "it was busy %.0f%% of the time", busy > 1 ? 100 : 100 * busy);
    if (turns.slow > 0) {
        evidence = arena_printf(e->arena, "%s, and %.0f iterations took over %s", evidence,
                                turns.slow, text_seconds(e, STALL_SECONDS));
    }
    if (culprit != NULL) {
        evidence = arena_printf(e->arena, "%s; %s", evidence, culprit);
    }
    if (cpu < busy / 2) {
        bool reads = member_increase(member, before, "etcdc_backend_blocking_reads_total") > 0;
        evidence = arena_printf(e->arena, "%s; it mostly waited for %s", evidence,
                                reads ? "the disk, as the database is not cached" : "a CPU");
    }
    rule_report(e, SEVERITY_WARNING, member,
                busy >= SATURATED ? "the event loop is saturated" : "the event loop stalls",
                evidence, "etcdctl top");
    return true;
}

/* Every member applies a write, but only the one that received it knows the client. That one comes first. */
void rule_overloaded(struct evaluation *e)
{
    const struct member_sample *members = e->now->members;
    struct culprit *culprits = arena_zalloc(e->arena, (e->now->count + 1) * sizeof(*culprits));
    const char *elsewhere = NULL;
    for (size_t i = 0; i < e->now->count; i++) {
        culprits[i] = find_culprit(e, &members[i]);
        if (culprits[i].is_named && check_load(e, &members[i], culprits[i].text) &&
            culprits[i].writes) {
            elsewhere = arena_printf(e->arena, "it applies the writes of the client that loads %s",
                                     members[i].name);
        }
    }
    for (size_t i = 0; i < e->now->count; i++) {
        if (!culprits[i].is_named) {
            check_load(e, &members[i], elsewhere != NULL ? elsewhere : culprits[i].text);
        }
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Reports the series of a counter that has risen most. */
static void check_rejections(struct evaluation *e, const struct member_sample *member,
                             const struct member_sample *before, const char *counter,
                             const char *summary, const char *command)
{
    const struct series *worst = NULL;
    double all = 0;
    EXPOSITION_FOR_EACH (member->metrics, counter, series) {
        double rejected = series_increase(series, before);
        if (rejected > 0 && !slice_eq_str(series_label(series, "mode"), "report")) {
            worst = worst == NULL || rejected > series_increase(worst, before) ? series : worst;
            all += rejected;
        }
    }
    if (worst != NULL) {
        rule_report(e, SEVERITY_WARNING, member, summary,
                    arena_printf(e->arena, "%.0f requests in %s, of which %.0f by %s", all,
                                 text_seconds(e, member_seconds(member, before)),
                                 series_increase(worst, before), worst->labels),
                    command);
    }
}

void rule_limits(struct evaluation *e, const struct member_sample *member,
                 const struct member_sample *before)
{
    check_rejections(e, member, before, "etcdc_limit_exceeded_total", "a limit rejects requests",
                     "etcdctl limit list");
    check_rejections(e, member, before, "etcdc_quota_exceeded_total",
                     "a prefix quota rejects writes", "etcdctl quota list");
    check_rejections(e, member, before, "etcdc_server_refused_total",
                     "a server-wide limit rejects requests", "etcdctl top");
}

static bool is_server_error(struct slice code)
{
    static const char *const codes[] = {"Unknown",     "ResourceExhausted", "Internal",
                                        "Unavailable", "DataLoss",          "DeadlineExceeded"};
    for (size_t i = 0; i < ARRAY_LEN(codes); i++) {
        if (slice_eq_str(code, codes[i])) {
            return true;
        }
    }
    return false;
}

/* Streams do not count: upstream etcd reports a watch that its client ends as Unavailable. */
void rule_failures(struct evaluation *e, const struct member_sample *member,
                   const struct member_sample *before)
{
    static const char name[] = "grpc_server_handled_total";
    EXPOSITION_FOR_EACH (member->metrics, name, series) {
        struct slice method = series_label(series, "grpc_method");
        struct slice code = series_label(series, "grpc_code");
        if (!is_server_error(code) || !slice_eq_str(series_label(series, "grpc_type"), "unary") ||
            slice_eq_str(method, "Status") || slice_eq_str(method, "Report")) {
            continue; /* The last two are the survey's own. */
        }
        double failed = series_increase(series, before);
        double all = 0;
        EXPOSITION_FOR_EACH (failed >= FAILED_REQUESTS ? member->metrics : NULL, name, other) {
            bool is_same = slice_eq(series_label(other, "grpc_method"), method);
            all += is_same ? series_increase(other, before) : 0;
        }
        if (failed >= FAILED_REQUESTS && failed > FAILED_SHARE * all) {
            rule_report(e, SEVERITY_WARNING, member, "requests fail",
                        arena_printf(e->arena, "%.0f of %.0f %s requests ended with the code %s",
                                     failed, all, text_of(e, method), text_of(e, code)),
                        "journalctl -u etcd -p warning -n 50");
            return;
        }
    }
}

static bool has_slow_watchers(const struct sample *sample, const struct member_sample *member)
{
    return member_metric(sample_find(sample, member->id),
                         "etcd_debugging_mvcc_slow_watcher_total") > 0;
}

/* A new watcher that starts in the past lags too, but only briefly. */
void rule_watchers(struct evaluation *e, const struct member_sample *member,
                   const struct member_sample *before)
{
    UNUSED(before);
    double lasted = sample_lasted(e, has_slow_watchers, member);
    double lag = member_metric(member, "etcdc_watch_lag_revisions");
    if (lasted < 1) {
        return;
    }
    const char *evidence = arena_printf(
        e->arena, "%.0f watchers are behind, and some have been for at least %s",
        member_metric(member, "etcd_debugging_mvcc_slow_watcher_total"), text_seconds(e, lasted));
    if (lag > 0) {
        evidence = arena_printf(e->arena, "%s; the slowest by %.0f revisions", evidence, lag);
    }
    rule_report(e, SEVERITY_WARNING, member, "watchers lag", evidence, "etcdctl top");
}
