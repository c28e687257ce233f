/* Runs the health rules of rules.def on samples of a cluster, and ranks their findings.
 *
 * 1. Each rule reports findings (rule_report*), or skips members that it cannot check (rule_skip). A finding is a
 *    present fault, or a risk: something that may fail later. Events that have ended count as risks too.
 * 2. link_causes() links each finding to an earlier one that explains it, by the `causes` column of rules.def. The
 *    cause takes the severity of the worst finding that it explains.
 * 3. merge_starvation() reduces the "cpu-starved" findings of all members to one.
 * 4. quote_for_unexplained() adds the members' own error messages to symptoms for which no cause was found.
 * 5. rank() sorts by tier (see tier_of()), and within a tier by the order of rules.def.
 *
 * CPU starvation is treated specially, because a busy host adds it to any incident: it and its effects rank below an
 * unrelated fault of the same severity. */
#include "programs/diagnosis/rules.h"

#include "base/text/json_writer.h"
#include "base/text/redact.h"

struct rule {
    const char *name;
    const char *manual;
    const char *causes;
    /* Exactly one of these is set. They are named after the `scope` column of rules.def. */
    rule_CLUSTER_fn *CLUSTER;
    rule_MEMBER_fn *MEMBER;
    rule_RATES_fn *RATES;
};

static const struct rule rules[] = {
#define RULE(function, rule_name, scope, page, cause_names, alerts)                                \
    {.name = (rule_name), .manual = (page), .causes = (cause_names), .scope = rule_##function},
#include "programs/diagnosis/rules.def"
#undef RULE
};

/* Over less time, one slow event-loop iteration would look like saturation. */
#define RATES_SECONDS_MIN 0.9

/* The members that one rule has skipped for one reason. */
struct skip {
    const char *rule; /* It is NULL once the entry has joined a group. */
    const char *reason;
    const char *members;
    const struct member_sample *last; /* A rule about links skips a member once per peer. */
};

/* ---- results of rules ------------------------------------------------------------------------ */

static struct finding *findings_of(const struct evaluation *e, size_t *count_out)
{
    *count_out = e->findings.len / sizeof(struct finding);
    return (struct finding *)(void *)e->findings.data;
}

static struct skip *skips_of(const struct evaluation *e, size_t *count_out)
{
    *count_out = e->skips.len / sizeof(struct skip);
    return (struct skip *)(void *)e->skips.data;
}

/* Copies text with the passwords in URLs redacted, because a diagnosis is often shared. */
static const char *copy_redacted(const struct evaluation *e, const char *text)
{
    struct buf safe = {0};
    redact_urls(slice_str(text), &safe);
    const char *out = text_of(e, buf_slice(&safe));
    buf_fini(&safe);
    return out;
}

static const char *copy_name(const struct evaluation *e, const struct member_sample *member)
{
    return member == NULL ? "" : copy_redacted(e, member->name);
}

void rule_report(struct evaluation *e, enum severity severity, const struct member_sample *member,
                 const char *summary, const char *evidence, const char *command)
{
    const struct finding finding = {
        .rule = rules[e->rule].name,
        .severity = severity,
        .member = copy_name(e, member),
        .member_id = member == NULL ? 0 : member->id,
        .summary = copy_redacted(e, summary),
        .evidence = copy_redacted(e, evidence),
        .command = command,
        .manual = rules[e->rule].manual,
        .cause = "",
    };
    buf_append(&e->findings, &finding, sizeof(finding));
}

void rule_report_risk(struct evaluation *e, enum severity severity,
                      const struct member_sample *member, const char *summary, const char *evidence,
                      const char *command)
{
    size_t count = 0;
    rule_report(e, severity, member, summary, evidence, command);
    struct finding *findings = findings_of(e, &count);
    findings[count - 1].is_risk = true;
}

void rule_report_symptom(struct evaluation *e, enum severity severity,
                         const struct member_sample *member, const char *summary,
                         const char *evidence, const char *command)
{
    size_t count = 0;
    rule_report(e, severity, member, summary, evidence, command);
    struct finding *findings = findings_of(e, &count);
    findings[count - 1].is_symptom = true;
}

void rule_report_past(struct evaluation *e, enum severity severity,
                      const struct member_sample *member, const char *summary, const char *evidence,
                      const char *command)
{
    size_t count = 0;
    rule_report_risk(e, severity, member, summary, evidence, command);
    struct finding *findings = findings_of(e, &count);
    findings[count - 1].is_past = true;
}

void rule_skip(struct evaluation *e, const struct member_sample *member, const char *reason)
{
    size_t count = 0;
    struct skip *skips = skips_of(e, &count);
    const struct skip skip = {.rule = rules[e->rule].name,
                              .reason = copy_redacted(e, reason),
                              .members = copy_name(e, member),
                              .last = member};
    for (size_t i = 0; i < count; i++) {
        if (skips[i].rule == skip.rule && strcmp(skips[i].reason, skip.reason) == 0) {
            if (skips[i].last != member) {
                skips[i].members = text_list(e, skips[i].members, skip.members);
                skips[i].last = member;
            }
            return;
        }
    }
    buf_append(&e->skips, &skip, sizeof(skip));
}

const char *skip_reason_of_silent(const struct member_sample *member)
{
    return member->health->probe == NULL ? "no endpoint leads to the member"
                                         : "the member does not respond";
}

bool rule_has_metrics(struct evaluation *e, const struct member_sample *member)
{
    if (member->metrics == NULL) {
        rule_skip(e, member,
                  member_is_running(member)
                      ? arena_printf(e->arena, "no /metrics: %s", member->metrics_error)
                      : skip_reason_of_silent(member));
    }
    return member->metrics != NULL;
}

const struct member_sample *rule_rates_since(struct evaluation *e,
                                             const struct member_sample *member)
{
    if (!rule_has_metrics(e, member)) {
        return NULL;
    }
    const struct member_sample *before = member_before(e, member);
    if (before == NULL || member_seconds(member, before) < RATES_SECONDS_MIN) {
        rule_skip(e, member, SKIP_NEEDS_RATES);
        return NULL;
    }
    return before;
}

bool rule_has_reported(const struct evaluation *e, const char *name)
{
    size_t count = 0;
    const struct finding *findings = findings_of(e, &count);
    for (size_t i = 0; i < count; i++) {
        if (strcmp(findings[i].rule, name) == 0 && !findings[i].is_past) {
            return true;
        }
    }
    return false;
}

static bool is_starvation(const char *rule)
{
    return strcmp(rule, "cpu-starved") == 0;
}

bool rule_has_fault(const struct evaluation *e)
{
    size_t count = 0;
    const struct finding *findings = findings_of(e, &count);
    for (size_t i = 0; i < count; i++) {
        if (findings[i].severity != SEVERITY_INFO && !findings[i].is_risk &&
            (e->has_long_pauses || !is_starvation(findings[i].rule))) {
            return true;
        }
    }
    return false;
}

/* ---- evaluation ------------------------------------------------------------------------------ */

static void run_rule(struct evaluation *e, const struct rule *rule)
{
    if (rule->CLUSTER != NULL) {
        rule->CLUSTER(e);
        return;
    }
    FOR_EACH_MEMBER (e->now, member) {
        if (rule->MEMBER != NULL) {
            if (rule_has_metrics(e, member)) {
                rule->MEMBER(e, member);
            }
            continue;
        }
        const struct member_sample *before = rule_rates_since(e, member);
        if (before != NULL) {
            rule->RATES(e, member, before);
        }
    }
}

/* Returns true if `cause` explains `symptom`. `causes` is the symptom's column of rules.def: rule names separated by
 * spaces, with a leading "=" if the cause must be on the same member. */
static bool explains(const struct evaluation *e, const struct finding *cause,
                     const struct finding *symptom, const char *causes)
{
    /* A starved member causes timeouts, but it does not reject a certificate. */
    if (is_starvation(cause->rule) && strstr(symptom->summary, "certificate") != NULL) {
        return false;
    }
    /* Starvation without long pauses does not explain a link that fails for an unknown reason. It is more likely the
     * effect, because handshakes that keep failing cost CPU time. */
    if (is_starvation(cause->rule) && !e->has_long_pauses &&
        strcmp(symptom->summary, conn_error_summary(CONN_ERROR_UNKNOWN)) == 0) {
        return false;
    }
    /* A past event explains only what is measured over the past too, and any other risk explains nothing. */
    bool matches_in_time =
        cause->is_past ? symptom->is_past || strcmp(symptom->rule, "frequent-elections") == 0
                       : !cause->is_risk;
    for (struct slice rest = slice_str(causes); rest.len > 0;) {
        struct slice name;
        rest = slice_split(rest, ' ', &name);
        bool needs_same_member = slice_starts(name, SLICE("="));
        if (slice_eq_str(slice_skip(name, needs_same_member), cause->rule)) {
            return cause->severity != SEVERITY_INFO && matches_in_time &&
                   (!needs_same_member || strcmp(cause->member, symptom->member) == 0);
        }
    }
    return false;
}

static const char *causes_of(const struct finding *finding)
{
    size_t i = 0;
    while (strcmp(rules[i].name, finding->rule) != 0) {
        i++;
    }
    return rules[i].causes;
}

/* Returns the first finding that explains this one, or NULL. A present fault is preferred. */
static struct finding *find_cause(const struct evaluation *e, struct finding *findings,
                                  const struct finding *symptom)
{
    struct finding *found = NULL;
    for (struct finding *current = findings; current != symptom; current++) {
        if (explains(e, current, symptom, causes_of(symptom)) &&
            (found == NULL || (found->is_past && !current->is_past))) {
            found = current;
        }
    }
    return found;
}

/* The findings are in the order of the rules, so one pass from the end follows chains of causes. */
static void link_causes(const struct evaluation *e, struct finding *findings, size_t count)
{
    for (size_t i = count; i-- > 0;) {
        struct finding *symptom = &findings[i];
        struct finding *cause = find_cause(e, findings, symptom);
        if (cause != NULL) {
            symptom->cause = cause->rule;
            cause->is_risk = cause->is_risk && symptom->is_risk;
            if (cause->severity < symptom->severity) {
                cause->severity = symptom->severity;
            }
        }
    }
}

/* Appends the members' own error messages to the evidence of each symptom without a cause. */
static void quote_for_unexplained(const struct evaluation *e, struct finding *findings,
                                  size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct finding *current = &findings[i];
        if (current->is_symptom && current->cause[0] == 0) {
            const char *quote =
                quote_errors(e, sample_find(e->now, current->member_id), current->evidence);
            current->evidence = text_clauses(e, current->evidence, copy_redacted(e, quote));
            if (e->now->count == 1 && !sample_has_all_members(e->now)) {
                current->command = DIAGNOSE_ALL_MEMBERS;
            }
        }
    }
}

#define TIERS 9

/* Follows the finding's chain of causes, and returns true if it ends at present CPU starvation. */
static bool stems_from_starvation(const struct finding *findings, size_t index)
{
    for (size_t i = index; i-- > 0;) {
        index = strcmp(findings[i].rule, findings[index].cause) == 0 ? i : index;
    }
    return is_starvation(findings[index].rule) && !findings[index].is_past;
}

/* Returns true for a present fault without a known cause that CPU starvation cannot produce. The rules that measure
 * durations never qualify, because starvation inflates those. */
static bool is_unrelated_to_cpu(const struct finding *finding)
{
    static const char *const duration_rules[] = {"cpu-starved",     "overloaded",
                                                 "slow-disk",       "peer-link-slow",
                                                 "peer-link-lossy", "watcher-lags"};
    for (size_t i = 0; i < ARRAY_LEN(duration_rules); i++) {
        if (strcmp(finding->rule, duration_rules[i]) == 0) {
            return false;
        }
    }
    return finding->severity != SEVERITY_INFO && !finding->is_risk && finding->cause[0] == 0 &&
           (!finding->is_symptom || strcmp(finding->rule, "requests-rejected") == 0);
}

/* Returns the finding's place in the ranking. A demoted finding moves to the odd tier that follows.
 *
 *     0 critical fault   2 warning fault   4 critical risk   6 warning risk   8 information */
static size_t tier_of(const struct finding *finding, bool is_demoted)
{
    if (finding->severity == SEVERITY_INFO) {
        return TIERS - 1;
    }
    return (finding->is_risk ? 4U : 0U) + (finding->severity == SEVERITY_CRITICAL ? 0U : 2U) +
           is_demoted;
}

/* If the first finding is only a symptom, appends the next measured fault to its evidence, because many users read
 * no further. */
static void append_next_fault(const struct evaluation *e, struct finding *ranked, size_t count)
{
    for (size_t i = 1; i < count && ranked[0].is_symptom && !is_unrelated_to_cpu(ranked); i++) {
        const struct finding *current = &ranked[i];
        if (!current->is_symptom && current->cause[0] == 0 && current->severity != SEVERITY_INFO &&
            (!current->is_risk || is_starvation(current->rule))) {
            ranked[0].evidence = arena_printf(
                e->arena, "%s. Also found%s%s: %s", ranked[0].evidence,
                current->member[0] == 0 ? "" : " on ", current->member, current->summary);
            return;
        }
    }
}

/* Returns true for a present finding that CPU starvation could have caused. */
static bool may_result_from_starvation(const struct finding *finding)
{
    return finding->severity != SEVERITY_INFO && !finding->is_past &&
           (strstr(causes_of(finding), "cpu-starved") != NULL ||
            (finding->is_symptom && finding->cause[0] == 0 && !is_unrelated_to_cpu(finding)));
}

/* Keeps only the worst present "cpu-starved" finding, which names the other members, because they often share a
 * host. It becomes information unless something fails or is slow. Returns the new number of findings. */
static size_t merge_starvation(const struct evaluation *e, struct finding *findings, size_t count)
{
    struct finding *worst = NULL;
    const char *names = "";
    bool does_harm = e->has_long_pauses;
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        struct finding current = findings[i];
        does_harm = does_harm || may_result_from_starvation(&current);
        bool is_starved = is_starvation(current.rule) && !current.is_past;
        if (!is_starved || worst == NULL) {
            worst = is_starved ? &findings[kept] : worst;
            findings[kept++] = current;
        } else if (tier_of(&current, false) < tier_of(worst, false)) {
            names = text_list(e, names, worst->member);
            *worst = current;
        } else {
            names = text_list(e, names, current.member);
        }
    }
    if (worst != NULL && names[0] != 0) {
        worst->evidence = arena_printf(e->arena, "%s; also starved: %s", worst->evidence, names);
    }
    if (worst != NULL && !does_harm && worst->cause[0] == 0) {
        worst->severity = SEVERITY_INFO;
    }
    return kept;
}

static void rank(struct evaluation *e, struct diagnosis *out)
{
    size_t count = 0;
    struct finding *findings = findings_of(e, &count);
    struct finding *ranked = arena_zalloc(e->arena, (count + 1) * sizeof(*ranked));
    link_causes(e, findings, count);
    count = merge_starvation(e, findings, count);
    e->findings.len = count * sizeof(*findings);
    quote_for_unexplained(e, findings, count);
    bool has_unrelated = false;
    for (size_t i = 0; i < count; i++) {
        has_unrelated = has_unrelated || is_unrelated_to_cpu(&findings[i]);
    }
    for (size_t tier = 0; tier < TIERS; tier++) {
        for (size_t k = 0; k < count; k++) {
            bool is_demoted =
                (has_unrelated || findings[k].is_risk) && stems_from_starvation(findings, k);
            if (tier_of(&findings[k], is_demoted) == tier) {
                ranked[out->finding_count++] = findings[k];
            }
            if (findings[k].severity > out->severity) {
                out->severity = findings[k].severity;
            }
        }
    }
    append_next_fault(e, ranked, count);
    out->findings = ranked;
}

/* Converts the skips to out->unchecked. Rules that have skipped the same members for the same reason share an entry. */
static void group_skips(struct evaluation *e, struct diagnosis *out)
{
    size_t count = 0;
    struct skip *skips = skips_of(e, &count);
    struct unchecked *groups = arena_zalloc(e->arena, (count + 1) * sizeof(*groups));
    for (size_t i = 0; i < count; i++) {
        if (skips[i].rule == NULL) {
            continue;
        }
        const char **names = (const char **)arena_alloc(e->arena, count * sizeof(*names));
        struct unchecked *group = &groups[out->unchecked_count++];
        *group = (struct unchecked){
            .rules = names, .members = skips[i].members, .reason = skips[i].reason};
        for (size_t k = i; k < count; k++) {
            if (skips[k].rule != NULL && strcmp(skips[k].members, group->members) == 0 &&
                strcmp(skips[k].reason, group->reason) == 0) {
                names[group->rule_count++] = skips[k].rule;
                skips[k].rule = NULL;
            }
        }
    }
    out->unchecked = groups;
}

/* Computes each member's mean WAL fsync latency, for display. */
static void measure_fsync_latency(const struct evaluation *e, struct diagnosis *out)
{
    struct member_reading *readings =
        arena_zalloc(e->arena, (e->now->count + 1) * sizeof(*readings));
    FOR_EACH_MEMBER (e->now, member) {
        const struct member_sample *before = member_before(e, member);
        struct observations fsyncs = member_observations(e->arena, member, before,
                                                         "etcd_disk_wal_fsync_duration_seconds", 0);
        readings[out->reading_count++] = (struct member_reading){
            .member_id = member->id,
            .fsync_seconds = before != NULL && isfinite(fsyncs.mean) ? fsyncs.mean : -1};
    }
    out->readings = readings;
}

struct diagnosis diagnosis_evaluate(struct arena *arena, const struct sample *const *samples,
                                    size_t count, const struct backup_check *backup)
{
    ASSERT(count > 0);
    struct evaluation e = {.arena = arena,
                           .samples = samples,
                           .count = count,
                           .now = samples[count - 1],
                           .backup = backup};
    struct diagnosis out = {.seconds =
                                (double)(e.now->ended - samples[0]->ended) / (double)NS_PER_SEC};
    for (e.rule = 0; e.rule < ARRAY_LEN(rules); e.rule++) {
        run_rule(&e, &rules[e.rule]);
    }
    rank(&e, &out);
    group_skips(&e, &out);
    measure_fsync_latency(&e, &out);
    out.is_provisional = e.is_provisional;
    out.lacks_metrics = rule_has_reported(&e, "no-metrics");
    buf_fini(&e.findings);
    buf_fini(&e.skips);
    return out;
}

/* ---- output ---------------------------------------------------------------------------------- */

const char *severity_name(enum severity severity)
{
    static const char *const names[] = {
        [SEVERITY_INFO] = "info", [SEVERITY_WARNING] = "warning", [SEVERITY_CRITICAL] = "critical"};
    return names[severity];
}

const char *diagnosis_status(const struct diagnosis *diagnosis)
{
    return diagnosis->severity == SEVERITY_INFO ? "healthy" : severity_name(diagnosis->severity);
}

enum health_state diagnosis_state(const struct diagnosis *diagnosis, const struct health *health)
{
    return health->state == HEALTH_HEALTHY && diagnosis->severity != SEVERITY_INFO ? HEALTH_DEGRADED
                                                                                   : health->state;
}

static void json_finding(const struct finding *finding, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_str(&json, "rule", finding->rule);
    json_put_str(&json, "severity", severity_name(finding->severity));
    json_put_str(&json, "member", finding->member);
    if (finding->member_id != 0) {
        json_put_id(&json, "member_id", finding->member_id);
    } else {
        json_put_str(&json, "member_id", "");
    }
    json_put_str(&json, "summary", finding->summary);
    json_put_str(&json, "evidence", finding->evidence);
    json_put_str(&json, "command", finding->command);
    json_put_str(&json, "manual", finding->manual);
    json_put_str(&json, "cause", finding->cause);
    json_put_bool(&json, "past", finding->is_past);
    json_end(&json);
}

void diagnosis_json(const struct diagnosis *diagnosis, struct buf *out)
{
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_str(&json, "status", diagnosis_status(diagnosis));
    json_put_fixed(&json, "seconds", diagnosis->seconds, 3);
    json_open_array(&json, "findings");
    for (size_t i = 0; i < diagnosis->finding_count; i++) {
        json_finding(&diagnosis->findings[i], json_slot(&json, nullptr));
    }
    json_close(&json);
    json_open_array(&json, "unchecked");
    for (size_t i = 0; i < diagnosis->unchecked_count; i++) {
        const struct unchecked *group = &diagnosis->unchecked[i];
        json_open_object(&json, nullptr);
        json_put_strs(&json, "rules", group->rules, group->rule_count);
        json_put_str(&json, "members", group->members);
        json_put_str(&json, "reason", group->reason);
        json_close(&json);
    }
    json_close(&json);
    json_end(&json);
}
