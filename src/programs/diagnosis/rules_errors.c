/* Health rules about the errors that clients get. rules.def lists the rule_*() functions, and rules.h explains the
 * terms and helpers. There are two sources:
 *
 * 1. The gRPC counters (HANDLED) give the share of a unary method's requests that end with each code, on any server.
 * 2. etcd.c also keeps its recent errors (base/text/log_recent.h), called "failures" here. They add the error's text
 *    and the client's address, and cover streams, HTTP and connections. Examples:
 *
 *     Put (InvalidArgument): etcdserver: request is too large
 *     Watch: etcdserver: mvcc: required revision has been compacted
 *     HTTP /v2 (404): page not found
 *     connection: too_many_pings
 *
 * A failure is reported unless this file lists it as routine or expected, so a new server error needs no new rule. */
#include "programs/diagnosis/rules.h"

/* Server-side errors are reported above this share of a method's requests, and from this count on. */
#define SERVER_ERROR_SHARE 0.05
#define FAILED_REQUESTS_MIN 5
/* The same share for routine errors, which a correct client gets too, such as for a token that has just expired. */
#define ROUTINE_ERROR_SHARE 0.25
/* The minimum count of a failure for rule_client_errors(). */
#define REPETITIONS 3
/* A client that retries with a back-off may fail only outside the sample. */
#define RECENT_AGE_NS ((uint64_t)PAST_WINDOW_SECONDS * NS_PER_SEC)
/* A watcher may start at the next revision, or a little later. */
#define AHEAD_REVISIONS 10

/* ---- remembered failures --------------------------------------------------------------------- */

/* Advice by error message. The first match counts, and the last row matches everything. */
static const struct remedy {
    const char *substring; /* of the message */
    const char *advice;
    const char *command;
    const char *setting; /* The value of this flag is quoted. */
} remedies[] = {
    {"for learner", "remove the learner from the client's endpoints, or promote it",
     "etcdctl member list -w table", ""},
    {"too large", "send less, or raise the limit", "systemctl cat etcd", "max-request-bytes"},
    {"larger than max", "send less, or raise the limit", "systemctl cat etcd", "max-request-bytes"},
    {"too many operations", "split the transaction, or raise the limit", "systemctl cat etcd",
     "max-txn-ops"},
    {"HTTP/2 streams", "close unused watches, or raise the limit", "systemctl cat etcd",
     "max-concurrent-streams"},
    {"too_many_pings",
     "the client pings without a stream, or more often than --grpc-keepalive-min-time allows",
     "systemctl cat etcd", ""},
    {"port without TLS", "the client uses https:// for an http:// URL",
     "etcdctl member list -w table", ""},
    {"HTTP /v2 (404)", "the v2 API needs --enable-v2", "systemctl cat etcd", ""},
    {"page not found", "the client uses an API path that this member does not serve", "etcdctl top",
     ""},
    {"permission denied",
     "the user's roles lack a permission, or no user has its certificate's name",
     "etcdctl user list", ""},
    {"user name is empty", "authentication is enabled, and the client has no credentials",
     "etcdctl auth status", ""},
    {"auth store is old", "users or roles have changed, so the client must log in again",
     "etcdctl auth status", ""},
    {"auth token",
     "its token has expired or is older than a restart, so the client must log in again",
     "etcdctl auth status", "auth-token-ttl"},
    {"been compacted", "the client must read the current state, and continue from its revision",
     "etcdctl top", "auto-compaction-retention"},
    {"future revision",
     "the revision has gone back, as after a snapshot restore, so restart the client",
     "etcdctl endpoint status -w json", ""},
    {"lease not found", "the lease has expired or was revoked; its TTL may be too short",
     "etcdctl lease list", ""},
    {"", "", "etcdctl top", ""},
};

static bool mentions(const Etcdcpb__LogWarning *failure, const char *substring)
{
    return strstr(failure->message, substring) != NULL;
}

static const struct remedy *remedy_of(const Etcdcpb__LogWarning *failure)
{
    const struct remedy *remedy = remedies;
    while (!mentions(failure, remedy->substring)) {
        remedy++;
    }
    return remedy;
}

static const char *quote_failure(const struct evaluation *e, const struct member_sample *member,
                                 const Etcdcpb__LogWarning *failure)
{
    const char *quote =
        arena_printf(e->arena, "\"%s\", last %s ago%s%s", failure->message,
                     text_seconds(e, (double)failure->age / (double)NS_PER_SEC),
                     failure->details[0] == 0 ? "" : " for the client at ", failure->details);
    quote = text_clauses(e, quote, describe_setting(e, member, remedy_of(failure)->setting));
    return text_clauses(e, quote, remedy_of(failure)->advice);
}

static double failure_count_in(const Etcdcpb__Evidence *evidence,
                               const Etcdcpb__LogWarning *failure)
{
    for (size_t i = 0; i < evidence->n_failures; i++) {
        if (evidence->failures[i]->id == failure->id) {
            return (double)evidence->failures[i]->count;
        }
    }
    return 0;
}

static double failures_in_window(const struct evaluation *e, const struct member_sample *member,
                                 const Etcdcpb__LogWarning *failure)
{
    return (double)failure->count - failure_count_in(member_first_evidence(e, member), failure);
}

const char *quote_failure_about(const struct evaluation *e, const struct member_sample *member,
                                const char *substring)
{
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    for (size_t i = 0; evidence != NULL && i < evidence->n_failures; i++) {
        const Etcdcpb__LogWarning *failure = evidence->failures[i];
        if (mentions(failure, substring) && failures_in_window(e, member, failure) > 0) {
            return quote_failure(e, member, failure);
        }
    }
    return "";
}

/* Returns true if the failure's count rose in two non-adjacent samples, the last time in the second half of the
 * window. The single burst of a failover does not qualify. */
static bool keeps_failing(const struct evaluation *e, const struct member_sample *member,
                          const Etcdcpb__LogWarning *failure)
{
    size_t first_rise = 0;
    size_t last_rise = 0;
    double previous = NAN;
    for (size_t i = 0; i < e->count; i++) {
        const Etcdcpb__Evidence *evidence = member_evidence(sample_find(e->samples[i], member->id));
        double count = evidence == NULL ? previous : failure_count_in(evidence, failure);
        if (count > previous) {
            first_rise = first_rise == 0 ? i : first_rise;
            last_rise = i;
        }
        previous = count;
    }
    return last_rise > first_rise + 1 && 2 * last_rise >= e->count;
}

/* Returns "METHOD (CODE)", the prefix of the failure messages that a series of HANDLED counts. */
static struct slice operation_of(const struct evaluation *e, const struct series *series)
{
    return slice_str(arena_printf(e->arena, "%s (%s)",
                                  text_of(e, series_label(series, "grpc_method")),
                                  text_of(e, series_label(series, "grpc_code"))));
}

/* Returns the most frequent failure in the window among those that the series counts, or NULL. */
static const Etcdcpb__LogWarning *find_failure(const struct evaluation *e,
                                               const struct member_sample *member,
                                               const struct series *series)
{
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    const Etcdcpb__LogWarning *found = NULL;
    struct slice operation = operation_of(e, series);
    double highest = 0;
    for (size_t i = 0; evidence != NULL && i < evidence->n_failures; i++) {
        const Etcdcpb__LogWarning *failure = evidence->failures[i];
        double count = failures_in_window(e, member, failure);
        if (count > highest && slice_starts(slice_str(failure->message), operation)) {
            found = failure;
            highest = count;
        }
    }
    return found;
}

/* ---- counted failures ------------------------------------------------------------------------ */

static const struct error_code {
    const char *name;
    bool blames_client;
    bool is_routine; /* A correct client of a healthy cluster gets it now and then. */
    const char
        *meaning; /* replaces the error message, which only root can read, and only from etcd.c */
} error_codes[] = {
    {"Unknown", false, false, ""},
    {"Internal", false, false, ""},
    {"Unavailable", false, false, ""},
    {"DataLoss", false, false, ""},
    {"DeadlineExceeded", false, false, ""},
    {"Canceled", false, true, "the client gave up before the response"},
    {"ResourceExhausted", false, false,
     "a message is too large, requests are too many, or space has run out"},
    {"InvalidArgument", true, false,
     "a request exceeds --max-request-bytes or --max-txn-ops, is malformed, or lacks a valid "
     "login"},
    {"Unauthenticated", true, true, "the auth token is invalid or has expired"},
    {"PermissionDenied", true, false, "the user's roles lack a permission"},
    {"OutOfRange", true, true, "the requested revision has been compacted, or is in the future"},
    {"NotFound", true, true, "the lease has expired or was revoked"},
    {"FailedPrecondition", true, true,
     "the member is a learner, or the request does not fit the cluster's state"},
    {"AlreadyExists", true, true, ""},
    {"Aborted", true, true, ""},
    {"Unimplemented", true, false, ""},
};

/* Returns the row for the status code that the series counts, or NULL for success and for errors to ignore. Streams
 * are ignored, because upstream etcd reports a watch that its client ends as Unavailable. */
static const struct error_code *error_code_of(const struct evaluation *e,
                                              const struct series *series)
{
    struct slice code = series_label(series, "grpc_code");
    bool is_ignored =
        method_is_of_survey(series_label(series, "grpc_method")) ||
        /* This program keeps trying to log in. */
        (e->now->login_error != NULL &&
         slice_eq_str(series_label(series, "grpc_method"), "Authenticate")) ||
        /* A client with a password gets this code while authentication is disabled. */
        slice_eq_str(operation_of(e, series), "Authenticate (FailedPrecondition)") ||
        !slice_eq_str(series_label(series, "grpc_type"), "unary") ||
        (slice_eq_str(code, "ResourceExhausted") && rule_has_reported(e, "limit-exceeded"));
    for (size_t i = 0; i < ARRAY_LEN(error_codes) && !is_ignored; i++) {
        if (slice_eq_str(code, error_codes[i].name)) {
            return &error_codes[i];
        }
    }
    return NULL;
}

/* Returns true if the code is frequent enough to report. `failed` of a method's `all` requests in the window got it,
 * and `ever` since the member started. */
static bool is_too_frequent(const struct error_code *code, double failed, double all, double ever)
{
    if (code->is_routine) {
        return failed >= FAILED_REQUESTS_MIN && failed > ROUTINE_ERROR_SHARE * all;
    }
    if (failed >= FAILED_REQUESTS_MIN) {
        return code->blames_client || failed > SERVER_ERROR_SHARE * all;
    }
    return failed == all && (failed >= 2 || ever >= FAILED_REQUESTS_MIN);
}

/* Reports the first method and code that is too frequent, among the client's faults or else the server's. */
static void check_errors(struct evaluation *e, const struct member_sample *member,
                         const struct member_sample *before, bool blames_client)
{
    EXPOSITION_FOR_EACH (member->metrics, HANDLED, series) {
        const struct error_code *code = series->value > 0 ? error_code_of(e, series) : NULL;
        struct slice method = series_label(series, "grpc_method");
        double failed = code == NULL ? 0 : series_increase(series, before);
        if (code == NULL || code->blames_client != blames_client || failed == 0) {
            continue;
        }
        double all = count_calls(member, before, HANDLED, text_of(e, method));
        if (is_too_frequent(code, failed, all, series->value)) {
            const char *counts =
                arena_printf(e->arena, "%.0f of %.0f %s requests ended with the code %s", failed,
                             all, text_of(e, method), code->name);
            const char *meaning = slice_eq_str(method, "Authenticate") && blames_client
                                      ? "the user name or the password is wrong"
                                      : code->meaning;
            const Etcdcpb__LogWarning *failure = find_failure(e, member, series);
            /* The text of a rejection is its cause, so no warning needs to be quoted. */
            (blames_client && failure != NULL ? rule_report : rule_report_symptom)(
                e, SEVERITY_WARNING, member,
                blames_client ? "a client's requests are rejected" : "requests fail",
                text_clauses(e, counts,
                             failure == NULL ? meaning : quote_failure(e, member, failure)),
                failure == NULL ? "etcdctl top" : remedy_of(failure)->command);
            return;
        }
    }
}

void rule_requests_fail(struct evaluation *e, const struct member_sample *member,
                        const struct member_sample *before)
{
    check_errors(e, member, before, false);
}

void rule_requests_rejected(struct evaluation *e, const struct member_sample *member,
                            const struct member_sample *before)
{
    if (e->now->is_thorough) {
        check_errors(e, member, before, true);
    }
}

/* ---- other failures -------------------------------------------------------------------------- */

/* Returns true for a failure that is not worth reporting: one that correct clients, health probes or this program
 * get, or that another rule reports. */
static bool is_expected(const struct evaluation *e, const Etcdcpb__LogWarning *failure)
{
    struct slice method;
    slice_split(slice_str(failure->message), ' ', &method);
    if (slice_eq_str(method, "HTTP")) {
        /* Report only an unknown path, 401, 405, 413 and the v2 API's 5xx. The v2 API uses other statuses for a
         * missing key or a failed comparison, and a gateway call is also recorded under its gRPC method. */
        return !mentions(failure, "HTTP /v") ||
               !(mentions(failure, "page not found") || mentions(failure, "(401)") ||
                 mentions(failure, "(405)") || mentions(failure, "(413)") ||
                 mentions(failure, "/v2 (5"));
    }
    return method_is_of_survey(method) || mentions(failure, "(Canceled)") ||
           mentions(failure, UNREAD_WATCH) || mentions(failure, "authentication is not enabled") ||
           (mentions(failure, "ResourceExhausted") && rule_has_reported(e, "limit-exceeded"));
}

/* Returns the failure's status code if a gRPC counter covers it for check_errors(), and otherwise NULL. */
static const struct error_code *counted_code_of(const struct evaluation *e,
                                                const struct member_sample *member,
                                                const Etcdcpb__LogWarning *failure)
{
    EXPOSITION_FOR_EACH (member->metrics, HANDLED, series) {
        if (series->value > 0 &&
            slice_starts(slice_str(failure->message), operation_of(e, series))) {
            return error_code_of(e, series);
        }
    }
    return NULL;
}

/* Returns how often a busy and healthy cluster may have this failure in the window. */
static double routine_count(const struct member_sample *member, const struct member_sample *before,
                            const Etcdcpb__LogWarning *failure)
{
    if (mentions(failure, "Watch:") && mentions(failure, "compacted")) {
        return ROUTINE_ERROR_SHARE * member_metric(member, WATCHERS);
    }
    if (mentions(failure, "LeaseKeepAlive:")) {
        return ROUTINE_ERROR_SHARE * count_calls(member, before, RECEIVED, "LeaseKeepAlive");
    }
    return mentions(failure, "keepalive ping") ? FAILED_REQUESTS_MIN : 0;
}

/* Reports one failure per member that check_errors() has not covered: the most frequent that persists, or else a
 * recent one as information. */
void rule_client_errors(struct evaluation *e, const struct member_sample *member,
                        const struct member_sample *before)
{
    const Etcdcpb__Evidence *evidence = e->now->is_thorough ? member_evidence(member) : NULL;
    const Etcdcpb__LogWarning *worst = NULL;
    double highest = 0;
    for (size_t i = 0; evidence != NULL && i < evidence->n_failures; i++) {
        const Etcdcpb__LogWarning *failure = evidence->failures[i];
        if (failure->count < REPETITIONS || failure->age > RECENT_AGE_NS ||
            is_expected(e, failure)) {
            continue;
        }
        const struct error_code *code = counted_code_of(e, member, failure);
        double count = failures_in_window(e, member, failure);
        double routine = routine_count(member, before, failure);
        if (count < routine || (code != NULL && (code->is_routine || !code->blames_client ||
                                                 rule_has_reported(e, "requests-rejected")))) {
            continue;
        }
        if (count > highest && keeps_failing(e, member, failure)) {
            worst = failure;
            highest = count;
        } else if (worst == NULL && !mentions(failure, "(Unavailable)")) {
            worst = failure;
        }
    }
    if (worst != NULL) {
        rule_report(e, highest > 0 ? SEVERITY_WARNING : SEVERITY_INFO, member,
                    highest > 0 ? "a client keeps getting an error"
                                : "a client has recently got an error",
                    arena_printf(e->arena, "%llu times %s", (unsigned long long)worst->count,
                                 quote_failure(e, member, worst)),
                    remedy_of(worst)->command);
    }
}

/* Reports a watcher that waits for a future revision. The highest revision of all members counts, because this one
 * may lag. */
void rule_watcher_ahead(struct evaluation *e, const struct member_sample *member,
                        const struct member_sample *before)
{
    static const char gauge[] = "etcdc_watch_highest_start_revision";
    double start = member_metric(before, gauge);
    double revision = 0;
    FOR_EACH_MEMBER (e->now, other) {
        double own = member_metric(other, "etcd_debugging_mvcc_current_revision");
        revision = MAX(own, revision);
    }
    if (member_has_leader(member) && member_metric(member, gauge) >= start &&
        start > revision + AHEAD_REVISIONS) {
        rule_report(
            e, SEVERITY_WARNING, member, "a watcher waits for a future revision",
            arena_printf(e->arena,
                         "it gets no events before revision %.0f, and the store is at "
                         "%.0f, as after a snapshot restore without --from; restart the clients",
                         start, revision),
            "etcdctl top");
    }
}
