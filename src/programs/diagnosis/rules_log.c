/* Health rules about the warnings in the members' server logs, and helpers that quote them in other findings.
 *
 * An etcd.c member sends its recent warnings with its status, each with an ID, a count and an age. A warning is
 * taken for a cause of trouble unless known_warnings[] lists it, so a new one in the server needs no new rule.
 * rules.def lists the rule_*() functions, and rules.h explains the terms and helpers. */
#include "programs/diagnosis/rules.h"

#include "codec/json/json.h"

/* Another rule's finding quotes up to QUOTES_MAX warnings, preferably of at most this age. */
#define QUOTE_AGE_NS (60 * NS_PER_SEC)
#define QUOTES_MAX 2
/* A warning persists if it was logged REPETITIONS times, most recently within PERSISTING_AGE_NS. Periodic warnings
 * come every 5 s. */
#define REPETITIONS 3
#define PERSISTING_AGE_NS (6 * NS_PER_SEC)
/* A logged failure stays a warning for this long even without repetition: some, such as a reload's, are logged once. */
#define RECENT_AGE_NS (300 * NS_PER_SEC)
/* Older warnings are information, up to this age. */
#define PAST_AGE_NS ((uint64_t)PAST_WINDOW_SECONDS * NS_PER_SEC)

/* The command filters by text, because the journal gives all of standard error one priority. Without -r, older
 * releases search only the last 50 lines. */
#define READ_WARNINGS "journalctl -u etcd -r -n 50 -g '(level...|\\t)(warn|error)'"

/* A higher kind is quoted first. */
enum warning_kind {
    WARNING_IGNORED, /* Another rule measures the condition, or it is harmless. */
    WARNING_SYMPTOM,
    WARNING_CAUSE,
};

static const struct {
    const char *substring; /* of the message */
    enum warning_kind kind;
} known_warnings[] = {
    {"a client exceeds a limit", WARNING_IGNORED},
    {"a configured certificate", WARNING_IGNORED},
    {"a generated certificate", WARNING_IGNORED},
    {"a sandbox mechanism", WARNING_IGNORED},
    {"alarm raised", WARNING_IGNORED},
    {"clock drift", WARNING_IGNORED},
    {"data inconsistency detected", WARNING_IGNORED},
    /* Its text blames the disk, whatever the cause. */
    {"leader failed to send out heartbeat", WARNING_IGNORED},
    {"rejecting requests:", WARNING_IGNORED},
    {"TCP streaming connection", WARNING_SYMPTOM},
    {"clients wait until this member has rejoined", WARNING_SYMPTOM},
    {"peer became inactive", WARNING_SYMPTOM},
    {"prober detected", WARNING_SYMPTOM},
    {"read index response", WARNING_SYMPTOM},
    {"request stats", WARNING_SYMPTOM},
    {"sending buffer is full", WARNING_SYMPTOM},
    {"sending clients to other members", WARNING_SYMPTOM},
    {"serving /health false", WARNING_SYMPTOM},
    {"slow fdatasync", WARNING_SYMPTOM},
    {"stepped down", WARNING_SYMPTOM},
    {"the disk is stalled", WARNING_SYMPTOM},
    {"took too long", WARNING_SYMPTOM},
};

static enum warning_kind kind_of_warning(const Etcdcpb__LogWarning *warning)
{
    for (size_t i = 0; i < ARRAY_LEN(known_warnings); i++) {
        if (strstr(warning->message, known_warnings[i].substring) != NULL) {
            return known_warnings[i].kind;
        }
    }
    /* The TCP health check of a load balancer closes its connection before the handshake. */
    bool is_port_check = strstr(warning->message, "rejected connection") != NULL &&
                         (strstr(warning->details, "EOF") != NULL ||
                          strstr(warning->details, "connection reset") != NULL);
    return is_port_check ? WARNING_IGNORED : WARNING_CAUSE;
}

/* A warning, and the member that has logged it most recently. */
struct logged {
    const struct member_sample *member;
    const Etcdcpb__LogWarning *warning;
    enum warning_kind kind;
};

/* Further distinct warnings are not considered. */
#define WARNINGS_MAX 128

struct warning_list {
    struct logged items[WARNINGS_MAX]; /* Causes are first, and the most recent of each kind. */
    size_t count;
};

static bool precedes(const struct logged *a, const struct logged *b)
{
    return a->kind != b->kind ? a->kind > b->kind : a->warning->age < b->warning->age;
}

/* Inserts a warning in sorted order. If the list already has its ID, only the entry that sorts first remains. */
static void insert_warning(struct warning_list *list, struct logged item)
{
    size_t index = 0;
    while (index < list->count && list->items[index].warning->id != item.warning->id) {
        index++;
    }
    if (item.kind == WARNING_IGNORED || index == WARNINGS_MAX ||
        (index < list->count && !precedes(&item, &list->items[index]))) {
        return;
    }
    list->count += index == list->count;
    for (; index > 0 && precedes(&item, &list->items[index - 1]); index--) {
        list->items[index] = list->items[index - 1];
    }
    list->items[index] = item;
}

/* Lists the distinct warnings up to an age, of the member `only`, or of all members if that is NULL. */
static struct warning_list list_warnings(const struct evaluation *e,
                                         const struct member_sample *only, uint64_t age_max_ns)
{
    struct warning_list list = {0};
    FOR_EACH_MEMBER (e->now, member) {
        const Etcdcpb__Evidence *evidence =
            only == NULL || only == member ? member_evidence(member) : NULL;
        for (size_t i = 0; evidence != NULL && i < evidence->n_warnings; i++) {
            const Etcdcpb__LogWarning *warning = evidence->warnings[i];
            if (warning->age <= age_max_ns) {
                insert_warning(&list, (struct logged){member, warning, kind_of_warning(warning)});
            }
        }
    }
    return list;
}

/* Returns how often the warning was logged since the window began. */
static uint64_t count_in_window(const struct evaluation *e, const struct logged *item)
{
    const Etcdcpb__Evidence *first = member_first_evidence(e, item->member);
    for (size_t i = 0; i < first->n_warnings; i++) {
        if (first->warnings[i]->id == item->warning->id &&
            first->warnings[i]->count <= item->warning->count) {
            return item->warning->count - first->warnings[i]->count;
        }
    }
    return item->warning->count;
}

static const char *quote_warning(const struct evaluation *e, const struct logged *item)
{
    const Etcdcpb__LogWarning *warning = item->warning;
    const char *text =
        arena_printf(e->arena, "%s logged \"%.120s\"", item->member->name, warning->message);
    if (warning->details[0] != 0) {
        text = arena_printf(e->arena, "%s (%.140s)", text, warning->details);
    }
    return warning->age <= QUOTE_AGE_NS
               ? text
               : arena_printf(e->arena, "%s %s ago", text,
                              text_seconds(e, (double)warning->age / (double)NS_PER_SEC));
}

/* Quotes recent warnings, or else older ones: a persistent fault may have been logged only when it began. */
static const char *quote_warnings(const struct evaluation *e, const struct member_sample *member)
{
    struct warning_list list = list_warnings(e, member, QUOTE_AGE_NS);
    const char *text = "";
    if (list.count == 0) {
        list = list_warnings(e, member, PAST_AGE_NS);
    }
    for (size_t i = 0; i < list.count && i < QUOTES_MAX; i++) {
        text = text_clauses(e, text, quote_warning(e, &list.items[i]));
    }
    return text;
}

const char *quote_rejection(const struct evaluation *e, const struct member_sample *member)
{
    struct warning_list list = list_warnings(e, member, QUOTE_AGE_NS);
    for (size_t i = 0; i < list.count; i++) {
        if (strcmp(list.items[i].warning->message, "rejected connection on peer endpoint") == 0) {
            return quote_warning(e, &list.items[i]);
        }
    }
    return "";
}

/* Returns the member's own account of its state, or "". */
static const char *state_error(const struct evaluation *e, const struct member_sample *member)
{
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    const Etcdserverpb__StatusResponse *status = member->health->status;
    struct json *health = NULL;
    if (evidence != NULL && evidence->unavailable_reason[0] != 0) {
        return evidence->unavailable_reason;
    }
    if (status != NULL && status->n_errors > 0) {
        return status->errors[0];
    }
    if (member->health_text == NULL ||
        json_parse(e->arena, slice_str(member->health_text), &health, NULL) != ERR_OK) {
        return "";
    }
    const struct json *reason = json_get(health, "reason");
    return reason != NULL && reason->kind == JSON_STRING ? text_of(e, reason->string) : "";
}

const char *quote_errors(const struct evaluation *e, const struct member_sample *member,
                         const char *known)
{
    const char *text = "";
    const char *links = "";
    FOR_EACH_MEMBER (e->now, each) {
        if (member != NULL && each != member) {
            continue;
        }
        const char *error = arena_printf(e->arena, "%.140s", state_error(e, each));
        if (strstr(known, error) == NULL && strstr(text, error) == NULL) {
            text = text_clauses(e, text,
                                arena_printf(e->arena, "%s reports \"%s\"", each->name, error));
        }
        links = links[0] != 0 ? links : quote_links(e, each);
    }
    /* The log of a member that returns no status is out of reach, but its peers may have logged the reason. */
    const char *logged = quote_warnings(e, member_evidence(member) == NULL ? NULL : member);
    text =
        text_clauses(e, text_clauses(e, text, strstr(known, links) == NULL ? links : ""), logged);
    return e->now->login_error == NULL
               ? text
               : text_clauses(e, text,
                              arena_printf(e->arena, "the login failed: %s", e->now->login_error));
}

const Etcdcpb__LogWarning *find_write_timeout(const struct member_sample *member)
{
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    for (size_t i = 0; evidence != NULL && i < evidence->n_warnings; i++) {
        const Etcdcpb__LogWarning *warning = evidence->warnings[i];
        const char *details = warning->details;
        if (warning->age <= QUOTE_AGE_NS &&
            (strstr(details, "type: Put") != NULL || strstr(details, "type: Txn") != NULL) &&
            (strstr(details, "error: context") != NULL || strstr(details, "timed out") != NULL)) {
            return warning;
        }
    }
    return NULL;
}

bool member_logs_slow_requests(const struct evaluation *e, const struct member_sample *member)
{
    struct warning_list list = list_warnings(e, member, PERSISTING_AGE_NS);
    uint64_t count = 0;
    for (size_t i = 0; i < list.count; i++) {
        if (strcmp(list.items[i].warning->message, "request stats") == 0) {
            count += count_in_window(e, &list.items[i]);
        }
    }
    return count >= REPETITIONS;
}

/* Names the other members that have recently logged the same warning, or returns "". */
static const char *describe_others(const struct evaluation *e, const struct logged *item)
{
    const char *names = "";
    FOR_EACH_MEMBER (e->now, member) {
        const Etcdcpb__Evidence *evidence = member == item->member ? NULL : member_evidence(member);
        for (size_t i = 0; evidence != NULL && i < evidence->n_warnings; i++) {
            if (evidence->warnings[i]->id == item->warning->id &&
                evidence->warnings[i]->age <= item->warning->age + QUOTE_AGE_NS) {
                names = text_list(e, names, member->name);
            }
        }
    }
    return names[0] == 0 ? "" : arena_printf(e->arena, "also logged by %s", names);
}

static void report_warning(struct evaluation *e, enum severity severity, const struct logged *item,
                           bool is_risk)
{
    const Etcdcpb__LogWarning *warning = item->warning;
    const char *when = arena_printf(
        e->arena, "logged %llu time%s, last %s ago", (unsigned long long)warning->count,
        warning->count == 1 ? "" : "s", text_seconds(e, (double)warning->age / (double)NS_PER_SEC));
    when = text_clauses(e, when, describe_others(e, item));
    (is_risk ? rule_report_risk : rule_report)(e, severity, item->member, warning->message,
                                               text_clauses(e, warning->details, when),
                                               READ_WARNINGS);
}

/* Reports the warnings that are causes: a persisting one as a fault, and in a thorough sample the others as risks. */
void rule_member_warnings(struct evaluation *e)
{
    struct warning_list list = list_warnings(e, NULL, PAST_AGE_NS);
    FOR_EACH_MEMBER (e->now, member) {
        const Etcdcpb__Evidence *evidence = member_evidence(member);
        if (evidence == NULL && member->health->status != NULL) {
            rule_skip(e, member, SKIP_NOT_EXPORTED);
        } else if (evidence == NULL || evidence->hides_details) {
            rule_skip(e, member,
                      evidence != NULL            ? "only the role root may read its warnings"
                      : member_is_running(member) ? "it has returned no status"
                                                  : skip_reason_of_silent(member));
        }
    }
    for (size_t i = 0; i < list.count && list.items[i].kind == WARNING_CAUSE; i++) {
        const struct logged *item = &list.items[i];
        const Etcdcpb__LogWarning *warning = item->warning;
        if (warning->count >= REPETITIONS && warning->age <= PERSISTING_AGE_NS &&
            count_in_window(e, item) > 0) {
            report_warning(e, SEVERITY_WARNING, item, false);
        } else if (e->now->is_thorough) {
            /* The server's warnings about failures that need an operator begin with "cannot ". */
            bool is_failure =
                warning->is_error || slice_starts(slice_str(warning->message), SLICE("cannot "));
            report_warning(
                e, is_failure && warning->age <= RECENT_AGE_NS ? SEVERITY_WARNING : SEVERITY_INFO,
                item, true);
        }
    }
}

/* If no rule has found a fault, reports the first warning that is repeated during the sample. */
void rule_unexplained_warnings(struct evaluation *e)
{
    struct warning_list list = list_warnings(e, NULL, PERSISTING_AGE_NS);
    for (size_t i = 0; i < list.count && e->now->is_thorough && !rule_has_fault(e); i++) {
        const struct logged *item = &list.items[i];
        bool is_slow_request = strcmp(item->warning->message, "request stats") == 0;
        uint64_t count = count_in_window(e, item);
        if (count >= REPETITIONS && !(is_slow_request && member_has_delayed(e, item->member))) {
            const char *times =
                arena_printf(e->arena, "%llu times during the sample", (unsigned long long)count);
            rule_report_symptom(e, SEVERITY_WARNING, item->member,
                                is_slow_request ? "requests are slow" : item->warning->message,
                                text_clauses(e, times, describe_traffic(e, item->member)),
                                READ_WARNINGS);
        }
    }
}
