/* Health rules about the load of a member: the clients that cause it, and the resources and limits that it exhausts.
 *
 * rules.def lists the rule_*() functions, and rules.h explains the terms and helpers. The describe_*() functions
 * return a clause for a finding's evidence, or "". Figures per client come from etcd.c's usage counters
 * (programs/survey/usage.h). A "share" is a fraction from 0 to 1. */
#include "programs/diagnosis/rules.h"

#include "programs/survey/usage.h"

#include <stdlib.h>

/* The utilization above which queues grow quickly. */
#define SATURATED 0.75
/* The highest bucket bound of etcdc_loop_stall_seconds. */
#define STALL_SECONDS 0.262144
/* The number of such slow event-loop iterations in the window from which they are reported. */
#define STALLS_MIN 3
/* The shares of a memory or descriptor limit for a warning and a critical finding. At the first, a member begins to
 * reject large requests. */
#define NEAR_LIMIT 0.8
#define AT_LIMIT 0.95
/* The minimum share of the busy time at which one client is named as the cause. */
#define CLIENT_SHARE 0.25
/* A client without keys and with fewer requests per second only observes, as this program does. */
#define OBSERVER_REQUESTS 50
/* A member is starved if it cannot run for this share of the time, and for several times as long as it runs. */
#define STARVED_SHARE 0.3
#define STARVED_RATIO 3
/* Below this share, starvation is only a risk, so that a busy host does not hide another fault. */
#define STARVED_FAULT_SHARE 0.6
/* A client with fewer connections and watches is not named as their holder. */
#define HELD_RESOURCES_MIN 50
/* A member reserves its last descriptors for files and for peers, and accepts no clients on them (posix_net.c). */
#define RESERVED_FILE_FDS 32
#define RESERVED_PEER_FDS 118
/* This many password checks take about half a second of a CPU. */
#define QUEUED_LOGINS 8
/* The minimum number of requests in the window for a dominant method to be named. */
#define DOMINANT_REQUESTS 10
/* A leak grows by at least this share during the sample. */
#define LEAK_GROWTH 0.002
/* A client is reported if its requests have at least this mean size and this total rate. */
#define LARGE_REQUEST_BYTES 500e3
#define BULK_BYTES_PER_SEC 5e6
/* A client does not reuse its connections if it opens this many per second, with few requests on each. */
#define CHURN_PER_SEC 20
#define CHURN_REQUESTS 5
/* Thresholds at which watch events per write, and expired leases per second, are a notable part of the load. */
#define FAN_OUT 50
#define EXPIRIES_PER_SEC 100

/* ---- clients --------------------------------------------------------------------------------- */

/* Returns true for the methods that this program itself calls to survey the members. */
bool method_is_of_survey(struct slice method)
{
    static const char *const methods[] = {"Status", "Report", "MemberList", "LeaseTimeToLive",
                                          "Alarm"};
    for (size_t i = 0; i < ARRAY_LEN(methods); i++) {
        if (slice_eq_str(method, methods[i])) {
            return true;
        }
    }
    return false;
}

static bool counts_survey_method(const struct series *series)
{
    return method_is_of_survey(series_label(series, "grpc_method"));
}

double count_calls(const struct member_sample *member, const struct member_sample *before,
                   const char *counter, const char *method)
{
    double count = 0;
    EXPOSITION_FOR_EACH (member->metrics, counter, series) {
        if (method == NULL ? !counts_survey_method(series)
                           : slice_eq_str(series_label(series, "grpc_method"), method)) {
            count += series_increase(series, before);
        }
    }
    return count;
}

/* Describes the method that dominates the window: logins from a third of the requests, any other from half. */
static const char *describe_methods(const struct evaluation *e, const struct member_sample *member)
{
    const struct member_sample *before = member_before(e, member);
    double all = count_calls(member, before, RECEIVED, NULL);
    double logins = count_calls(member, before, RECEIVED, "Authenticate");
    if (before == NULL || all < DOMINANT_REQUESTS) {
        return "";
    }
    if (3 * logins >= all) {
        return arena_printf(
            e->arena,
            "%.0f of %.0f requests are logins (Authenticate), each with a costly password check",
            logins, all);
    }
    EXPOSITION_FOR_EACH (member->metrics, RECEIVED, series) {
        double count = series_increase(series, before);
        if (2 * count > all && !counts_survey_method(series)) {
            return arena_printf(e->arena, "%.0f of %.0f requests are %s", count, all,
                                text_of(e, series_label(series, "grpc_method")));
        }
    }
    return "";
}

/* Sets *out to the usage per client between the member's first and last reports in the window; a member under load
 * may miss some samples. Returns the last report, or NULL if there is no interval. */
static const Etcdcpb__ReportResponse *usage_in_window(const struct evaluation *e,
                                                      const struct member_sample *member,
                                                      struct usage_delta *out)
{
    const Etcdcpb__ReportResponse *first = NULL;
    const Etcdcpb__ReportResponse *last = NULL;
    for (size_t i = 0; i < e->count; i++) {
        const struct member_sample *then = sample_find(e->samples[i], member->id);
        if (then != NULL && member_report(then) != NULL) {
            last = member_report(then);
            first = first == NULL ? last : first;
        }
    }
    return first != NULL && usage_subtract(first->usage, last->usage, e->arena, out) ? last : NULL;
}

static const char *name_client(const struct evaluation *e, const Etcdcpb__ClientUsage *client)
{
    return arena_printf(e->arena, "%s%s at %s", client->user.len == 0 ? "the client" : "the user ",
                        text_of(e, slice_of(client->user.data, client->user.len)),
                        text_of(e, slice_of(client->host.data, client->host.len)));
}

/* Describes the client that moves the most bytes in large requests, or returns "". */
static const char *describe_large_requests(const struct evaluation *e,
                                           const struct member_sample *member)
{
    struct usage_delta usage;
    const char *text = "";
    if (usage_in_window(e, member, &usage) == NULL) {
        return text;
    }
    double seconds = (double)usage.interval_ns / (double)NS_PER_SEC;
    double highest = BULK_BYTES_PER_SEC * seconds;
    for (size_t i = 0; i < usage.count; i++) {
        const Etcdcpb__ClientUsage *client = &usage.clients[i];
        bool reads = client->bytes_sent > client->bytes_received;
        double bytes = (double)(reads ? client->bytes_sent : client->bytes_received);
        double count = (double)(reads ? client->reads : client->writes);
        if (bytes > highest && count >= 2 && bytes >= LARGE_REQUEST_BYTES * count) {
            highest = bytes;
            text = arena_printf(
                e->arena, "%s made %.0f %s of %s on average in %s, and used %s of the event loop",
                name_client(e, client), count, reads ? "range reads" : "writes",
                text_bytes(e, bytes / count), text_seconds(e, seconds),
                text_seconds(e, (double)client->loop_time / (double)NS_PER_SEC));
        }
    }
    return text;
}

/* Describes a client that opens a connection for each request, or returns "". */
static const char *describe_connection_churn(const struct evaluation *e,
                                             const struct member_sample *member)
{
    struct usage_delta usage;
    if (usage_in_window(e, member, &usage) == NULL) {
        return "";
    }
    for (size_t i = 0; i < usage.count; i++) {
        const Etcdcpb__ClientUsage *client = &usage.clients[i];
        double rate =
            (double)client->connections_opened * (double)NS_PER_SEC / (double)usage.interval_ns;
        if (rate >= CHURN_PER_SEC &&
            client->requests < CHURN_REQUESTS * client->connections_opened) {
            return arena_printf(e->arena,
                                "%s opens %.0f connections per second, and does not reuse them",
                                name_client(e, client), rate);
        }
    }
    return "";
}

/* Describes work that the requests do not show, or returns "". */
static const char *describe_side_effects(const struct evaluation *e,
                                         const struct member_sample *member)
{
    const struct member_sample *before = member_before(e, member);
    double writes = member_increase(member, before, "etcd_mvcc_put_total");
    double events = member_increase(member, before, "etcd_debugging_mvcc_events_total");
    double expired = member_increase(member, before, "etcd_debugging_server_lease_expired_total");
    if (before != NULL && expired > EXPIRIES_PER_SEC * member_seconds(member, before)) {
        return arena_printf(e->arena, "%.0f leases have expired", expired);
    }
    writes += member_increase(member, before, "etcd_mvcc_delete_total");
    return before != NULL && writes > 0 && events >= FAN_OUT * writes
               ? arena_printf(e->arena, "each write causes %.0f watch events, for %.0f watchers",
                              events / writes, member_metric(member, WATCHERS))
               : "";
}

const char *describe_traffic(const struct evaluation *e, const struct member_sample *member)
{
    const char *text =
        text_clauses(e, describe_large_requests(e, member), describe_connection_churn(e, member));
    text = text_clauses(e, text, describe_side_effects(e, member));
    return text[0] != 0 ? text : describe_methods(e, member);
}

void rule_large_requests(struct evaluation *e)
{
    FOR_EACH_MEMBER (e->now, member) {
        const char *bulk = e->now->is_thorough ? describe_large_requests(e, member) : "";
        if (bulk[0] != 0) {
            bool is_slow = member_logs_slow_requests(e, member) && !member_has_delayed(e, member);
            rule_report(e, is_slow ? SEVERITY_WARNING : SEVERITY_INFO, member,
                        "a client repeats very large requests",
                        text_clauses(e, bulk, is_slow ? "requests are slow meanwhile" : ""),
                        "etcdctl top");
        }
    }
}

bool member_has_delayed(const struct evaluation *e, const struct member_sample *member)
{
    const struct member_sample *before = member_before(e, member);
    return before != NULL && member_increase(member, before, "etcdc_limit_delayed_total") > 0;
}

/* Returns the number of Authenticate calls in progress. */
static double queued_logins(const struct member_sample *member)
{
    return count_calls(member, NULL, STARTED, "Authenticate") -
           count_calls(member, NULL, HANDLED, "Authenticate");
}

void rule_login_storm(struct evaluation *e, const struct member_sample *member,
                      const struct member_sample *before)
{
    /* Require that some password checks complete: logins also wait if the member cannot commit, which is not the
     * clients' fault. */
    double checked = 0;
    double rejected = 0;
    EXPOSITION_FOR_EACH (member->metrics, HANDLED, series) {
        struct slice code = series_label(series, "grpc_code");
        if (slice_eq_str(series_label(series, "grpc_method"), "Authenticate")) {
            bool is_rejected = slice_eq_str(code, "InvalidArgument");
            rejected += is_rejected ? series_increase(series, before) : 0;
            checked +=
                is_rejected || slice_eq_str(code, "OK") ? series_increase(series, before) : 0;
        }
    }
    if (checked > 0 && queued_logins(before) >= QUEUED_LOGINS &&
        queued_logins(member) >= QUEUED_LOGINS) {
        rule_report(
            e, SEVERITY_WARNING, member, "clients log in too often",
            arena_printf(e->arena, "%.0f Authenticate requests wait for their password checks; %s",
                         queued_logins(member),
                         2 * rejected > checked
                             ? "most have a wrong user name or password"
                             : "a client should reuse its token, and not log in for each request"),
            "etcdctl top");
    }
}

/* Returns true if the metric never fell, and rose steadily instead of in one burst. */
static bool keeps_rising(const struct evaluation *e, const struct member_sample *member,
                         const char *name)
{
    size_t rises[2] = {0};
    bool was_ever_flat = false;
    double last = NAN;
    for (size_t i = 0; i < e->count; i++) {
        double value = member_metric(sample_find(e->samples[i], member->id), name);
        if (value < last) {
            return false;
        }
        rises[2 * i >= e->count] += value > last;
        was_ever_flat = was_ever_flat || value == last;
        last = isnan(value) ? last : value;
    }
    size_t all = rises[0] + rises[1];
    /* If it rose in every sample, any number of rises is enough, because an overloaded member returns few samples. */
    return was_ever_flat ? rises[0] > 0 && rises[1] > 0 && all >= 3 : all > 0;
}

/* Describes the client with the most connections and watches, or returns "". */
static const char *describe_top_holder(const struct evaluation *e,
                                       const struct member_sample *member)
{
    const Etcdcpb__Usage *usage =
        member_report(member) == NULL ? NULL : member_report(member)->usage;
    const char *text = "";
    uint64_t highest = HELD_RESOURCES_MIN;
    for (size_t i = 0; usage != NULL && i < usage->n_clients; i++) {
        const Etcdcpb__ClientUsage *client = usage->clients[i];
        if (client->connections + client->watches > highest) {
            highest = client->connections + client->watches;
            text = arena_printf(e->arena, "a client at %s holds %llu connections and %llu watches",
                                text_of(e, slice_of(client->host.data, client->host.len)),
                                (unsigned long long)client->connections,
                                (unsigned long long)client->watches);
        }
    }
    return text;
}

void rule_client_leak(struct evaluation *e, const struct member_sample *member,
                      const struct member_sample *before)
{
    static const struct {
        const char *gauge;
        double count_min;
        const char *summary;
    } kinds[] = {
        {"process_open_fds", 1000, "connections are probably leaking"},
        {"etcd_debugging_mvcc_watch_stream_total", 2000, "watch streams are probably leaking"},
        {WATCHERS, 5000, "watchers are probably leaking"},
    };
    for (size_t i = 0; i < ARRAY_LEN(kinds) && e->now->is_thorough; i++) {
        double count = member_metric(member, kinds[i].gauge);
        double growth = member_increase(member, before, kinds[i].gauge);
        if (count >= kinds[i].count_min && growth >= LEAK_GROWTH * count &&
            keeps_rising(e, member, kinds[i].gauge)) {
            const char *counts =
                arena_printf(e->arena, "%.0f are open, %.0f more than %s ago", count, growth,
                             text_seconds(e, member_seconds(member, before)));
            rule_report(e, SEVERITY_WARNING, member, kinds[i].summary,
                        text_clauses(e, counts, describe_top_holder(e, member)), "etcdctl top");
            return;
        }
    }
    const char *churn = e->now->is_thorough ? describe_connection_churn(e, member) : "";
    if (churn[0] != 0) {
        rule_report(e, SEVERITY_INFO, member, "a client connects for each request", churn,
                    "etcdctl top");
    }
}

/* ---- descriptors and memory ------------------------------------------------------------------ */

/* Reports a resource of which `share` is in use, if that is near its limit. */
static void check_usage(struct evaluation *e, const struct member_sample *member, double share,
                        const char *summary, const char *evidence)
{
    if (share >= NEAR_LIMIT) {
        rule_report(e, share >= AT_LIMIT ? SEVERITY_CRITICAL : SEVERITY_WARNING, member, summary,
                    text_clauses(e, evidence, describe_top_holder(e, member)), "etcdctl top");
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
    /* Subtract the descriptors that the member reserves, as it does itself. */
    double usable = limit > 2 * RESERVED_FILE_FDS ? limit - RESERVED_FILE_FDS : limit;
    usable -= MIN(usable / 4, RESERVED_PEER_FDS);
    check_usage(
        e, member, open / usable, "file descriptors are running out",
        arena_printf(
            e->arena,
            "%.0f of %.0f are open; at %.0f, new connections wait; each client connection takes "
            "one, so look for a client that leaks them (ss -tn) before you raise the limit",
            open, limit, usable));
}

void rule_memory(struct evaluation *e, const struct member_sample *member)
{
    double used = member_metric(member, "etcdc_server_memory_bytes");
    double limit = member_metric(member, "etcdc_host_memory_limit_bytes");
    double configured = strtod(text_of(e, member_setting(member, "max-memory-bytes")), NULL);
    /* Use the lower of the two limits that are set. */
    limit = configured > 0 && !(limit > 0 && limit < configured) ? configured : limit;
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

/* Reports CPU starvation: the share of time in which the process was ready but did not run. The first measure is the
 * kernel's count of the wait for a CPU. The second, late timer ticks, also reveals a hypervisor's pauses, and is
 * used if it is higher. It is ignored after a single pause, and with blocking reads, which delay ticks too. */
void rule_cpu_starved(struct evaluation *e, const struct member_sample *member,
                      const struct member_sample *before)
{
    static const struct past_event pauses = {"pause", "the process was paused",
                                             "its event loop stood still", "vmstat 1"};
    double seconds = member_seconds(member, before);
    double cpu = member_increase(member, before, "process_cpu_seconds_total") / seconds;
    double starved = member_increase(member, before, "etcdc_loop_cpu_wait_seconds_total") / seconds;
    double paused = member_increase(member, before, "etcdc_loop_paused_seconds_total") / seconds;
    if (member_increase(member, before, "etcdc_loop_pauses_total") >= 2 && paused - cpu > starved &&
        !(member_increase(member, before, "etcdc_backend_blocking_reads_total") > 0)) {
        starved = paused - cpu;
    }
    if (isnan(starved)) {
        rule_skip(e, member, SKIP_NOT_EXPORTED);
    } else if (starved >= (e->now->is_thorough ? STARVED_SHARE : SATURATED) &&
               starved >= STARVED_RATIO * cpu) {
        e->has_long_pauses = e->has_long_pauses || paused >= STARVED_FAULT_SHARE;
        (starved >= STARVED_FAULT_SHARE ? rule_report : rule_report_risk)(
            e, SEVERITY_WARNING, member, "the process is starved of CPU time",
            text_clauses(
                e,
                arena_printf(
                    e->arena,
                    "it could not run %.0f%% of the time, and got %.0f%% of a CPU; look for a "
                    "CPU limit, other processes, swapping or a paused virtual machine",
                    starved > 1 ? 100 : 100 * starved, 100 * cpu),
                describe_traffic(e, member)),
            "vmstat 1");
    }
    /* Report earlier pauses, unless the finding above already covers them. */
    if (!(starved >= STARVED_FAULT_SHARE && paused >= STARVED_FAULT_SHARE)) {
        past_report(e, member, &pauses);
    }
}

/* Reports an upstream member that uses most of its CPUs. */
static void check_upstream_cpu(struct evaluation *e, const struct member_sample *member, double cpu)
{
    double cpus = member_metric(member, "go_sched_gomaxprocs_threads");
    if (isnan(cpus)) {
        rule_skip(e, member, "it does not export its number of CPUs");
    } else if (cpu >= SATURATED * cpus) {
        rule_report(
            e, SEVERITY_WARNING, member, "the CPUs are saturated",
            text_clauses(e, arena_printf(e->arena, "the process uses %.1f of %.0f CPUs", cpu, cpus),
                         describe_traffic(e, member)),
            "etcdctl top");
    }
}

struct culprit {
    const char *text; /* This describes the busiest client, or why none is named. It may be NULL. */
    bool is_named;    /* `text` names a client. */
    bool writes;      /* That client has sent writes. */
};

/* Returns true if the client has ever used keys. The whole run counts, because a slow request may have begun before
 * the window. */
static bool has_used_keys(const Etcdcpb__Usage *usage, uint64_t id)
{
    for (size_t i = 0; i < usage->n_clients; i++) {
        const Etcdcpb__ClientUsage *client = usage->clients[i];
        if (client->id == id) {
            return client->reads + client->writes + client->watches > 0;
        }
    }
    return false;
}

/* Finds the client that takes the most event-loop time, and names it if its share is large. */
static struct culprit find_culprit(const struct evaluation *e, const struct member_sample *member)
{
    const Etcdcpb__ClientUsage *top = NULL;
    struct culprit culprit = {0};
    struct usage_delta usage;
    const Etcdcpb__ReportResponse *last = usage_in_window(e, member, &usage);
    if (last == NULL) {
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
    if (!has_used_keys(last->usage, top->id) &&
        (double)top->requests < OBSERVER_REQUESTS * seconds) {
        return culprit;
    }
    double share =
        top->loop_time < usage.loop_ns ? (double)top->loop_time / (double)usage.loop_ns : 1;
    culprit.is_named = true;
    culprit.writes = top->writes > 0;
    culprit.text = arena_printf(
        e->arena, "%s causes %.0f%% of that, with %.0f requests and %s of responses per second",
        name_client(e, top), 100 * share, (double)top->requests / seconds,
        text_bytes(e, (double)top->bytes_sent / seconds));
    return culprit;
}

/* Reports a saturated or stalling event loop, and returns true if it did. `culprit` describes the cause, or is NULL. */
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
    struct observations iterations =
        member_observations(e->arena, member, before, "etcdc_loop_stall_seconds", STALL_SECONDS);
    if (!member_is_etcdc(member)) {
        check_upstream_cpu(e, member, cpu);
        return false;
    }
    /* The stalls of a mostly idle process that waits for a CPU are left to rule_cpu_starved(). */
    double waited = member_increase(member, before, "etcdc_loop_cpu_wait_seconds_total") / seconds;
    bool is_starved = waited >= STARVED_RATIO * cpu && waited >= busy / 2;
    if (!(busy >= SATURATED || (iterations.slow >= STALLS_MIN && !is_starved))) {
        return false;
    }
    const char *evidence =
        arena_printf(e->arena, "it was busy %.0f%% of the time", busy > 1 ? 100 : 100 * busy);
    if (iterations.slow > 0) {
        evidence = arena_printf(e->arena, "%s, and %.0f iterations took over %s", evidence,
                                iterations.slow, text_seconds(e, STALL_SECONDS));
    }
    if (culprit != NULL) {
        evidence = arena_printf(e->arena, "%s; %s", evidence, culprit);
    }
    evidence = text_clauses(e, evidence, describe_traffic(e, member));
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

/* Reports overloaded members. Every member applies a write, but only the one that received it knows the client, so
 * that member is checked first. */
void rule_overloaded(struct evaluation *e)
{
    const struct member_sample *members = e->now->members;
    struct culprit *culprits = arena_zalloc(e->arena, (e->now->count + 1) * sizeof(*culprits));
    const char *remote_cause = NULL;
    for (size_t i = 0; i < e->now->count; i++) {
        culprits[i] = find_culprit(e, &members[i]);
        if (culprits[i].is_named && check_load(e, &members[i], culprits[i].text) &&
            culprits[i].writes) {
            remote_cause = arena_printf(
                e->arena, "it applies the writes of the client that loads %s", members[i].name);
        }
    }
    for (size_t i = 0; i < e->now->count; i++) {
        if (!culprits[i].is_named) {
            check_load(e, &members[i], remote_cause != NULL ? remote_cause : culprits[i].text);
        }
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Turns "requests_per_second" into words. */
static const char *words_of(const struct evaluation *e, struct slice name)
{
    char *words = arena_printf(e->arena, "%s", text_of(e, name));
    for (char *underscore = strchr(words, '_'); underscore != NULL;
         underscore = strchr(underscore, '_')) {
        *underscore = ' ';
    }
    return words;
}

/* Reports the increase of a counter of limited requests. All members enforce the same limits, so there is one
 * finding, for the series that has risen most. Limits in report-only mode do not count. */
static void check_limit(struct evaluation *e, const char *counter, const char *summary,
                        const char *command)
{
    const struct member_sample *busiest = NULL;
    const struct series *worst = NULL;
    double highest = 0;
    double all = 0;
    FOR_EACH_MEMBER (e->now, member) {
        const struct member_sample *before = member_before(e, member);
        EXPOSITION_FOR_EACH (before == NULL ? NULL : member->metrics, counter, series) {
            double count = slice_eq_str(series_label(series, "mode"), "report")
                               ? 0
                               : series_increase(series, before);
            all += count;
            if (count > highest) {
                highest = count;
                worst = series;
                busiest = member;
            }
        }
    }
    if (worst != NULL) {
        struct slice rule = series_label(worst, "rule");
        rule_report(e, SEVERITY_WARNING, busiest, summary,
                    arena_printf(
                        e->arena,
                        "%.0f requests to the cluster in %s, mostly because of the limit on %s%s%s",
                        all, text_seconds(e, member_seconds(busiest, member_before(e, busiest))),
                        words_of(e, series_label(worst, "limit")), rule.len == 0 ? "" : " for ",
                        text_of(e, rule)),
                    command);
    }
}

void rule_limit_exceeded(struct evaluation *e)
{
    bool delays_others = false; /* The limits apply to this program's requests too. */
    FOR_EACH_MEMBER (e->now, member) {
        const struct member_sample *before = rule_rates_since(e, member);
        delays_others = delays_others || (before != NULL && member_has_delayed(e, member) &&
                                          count_calls(member, before, RECEIVED, NULL) > 0);
    }
    check_limit(e, "etcdc_limit_exceeded_total", "a limit delays or rejects requests",
                "etcdctl limit list");
    if (delays_others && e->now->is_thorough && !rule_has_reported(e, "limit-exceeded")) {
        check_limit(e, "etcdc_limit_delayed_total", "a rate limit delays requests",
                    "etcdctl limit list");
    }
    check_limit(e, "etcdc_quota_exceeded_total", "a prefix quota rejects writes",
                "etcdctl quota list");
    check_limit(e, "etcdc_server_refused_total", "a server-wide limit rejects requests",
                "etcdctl top");
}

static bool has_slow_watchers(const struct sample *sample, const struct member_sample *member)
{
    return member_metric(sample_find(sample, member->id),
                         "etcd_debugging_mvcc_slow_watcher_total") > 0;
}

/* Reports watchers that lag for a second or more. A new watcher that starts in the past lags too, but only briefly. */
void rule_watcher_lags(struct evaluation *e, const struct member_sample *member,
                       const struct member_sample *)
{
    double lasted = sample_lasted(e, has_slow_watchers, member);
    double lag = member_metric(member, "etcdc_watch_lag_revisions");
    if (lasted < 1) {
        return;
    }
    const char *evidence = arena_printf(
        e->arena, "watchers have been behind for at least %s, %.0f at present",
        text_seconds(e, lasted), member_metric(member, "etcd_debugging_mvcc_slow_watcher_total"));
    if (lag > 0) {
        evidence = arena_printf(e->arena, "%s; the slowest by %.0f revisions", evidence, lag);
    }
    rule_report(e, SEVERITY_WARNING, member, "watchers lag",
                text_clauses(e, evidence, quote_failure_about(e, member, UNREAD_WATCH)),
                "etcdctl top");
}
