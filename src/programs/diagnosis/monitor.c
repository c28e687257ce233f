/* A checkup scrapes the members after its survey, whose round-trip times would otherwise include the scrapes.
 * If the survey waits for a member that hangs, the endpoints of the last sample are scraped meanwhile, so that
 * this member costs one timeout.
 *
 * The history keeps at most HISTORY_MAX samples, evenly spaced, however often checkups come. */
#include "programs/diagnosis/monitor.h"

#include "client/conn_error.h"
#include "programs/diagnosis/fetch.h"
#include "programs/diagnosis/sample.h"

#include <stdlib.h>

#define WINDOW_DEFAULT_NS (15 * NS_PER_SEC)
#define HISTORY_MAX 32
/* A survey is late after this fraction of its timeout. */
#define LATE_DIVISOR 4
/* Further members are listed as unchecked. */
#define SCRAPES_MAX 64

/* A sample with the memory that it borrows. The history and checkups share it. */
struct record {
    size_t refs;
    struct arena arena;
    struct survey *survey;
    struct sample sample;
};

struct monitor {
    struct env *env;
    struct loop *loop;
    struct monitor_options options;
    struct surveyor *surveyor;
    struct arena arena;
    const char **given; /* the endpoints that the user named; only with is_thorough */
    size_t given_count;
    bool skips_verification;
    bool has_password;
    bool is_on_member_host;
    const char *login_error;
    bool wants_reported_metrics;         /* A member has sent its Report, but no /metrics. */
    struct record *history[HISTORY_MAX]; /* The oldest is first. */
    size_t count;
};

struct scrape {
    const char *endpoint;
    size_t copy;   /* A load balancer gets several requests, which are numbered from 0. */
    bool is_extra; /* The endpoint is one of options.metrics_urls. */
    bool is_peer;  /* It is a peer URL, and only the connection matters. */
    struct fetch fetch;
    bool wants_health;
    struct fetch health;
    struct fetch bootstrap;           /* It accompanies `health` at an extra endpoint. */
    const struct exposition *metrics; /* It is NULL until all have ended, and after a failure. */
};

struct checkup {
    struct monitor *monitor;
    struct checkup_options options;
    struct record *record;
    struct scrape *scrapes[SCRAPES_MAX];
    size_t scrape_count;
    struct timer survey_late;
    struct task advance;
    struct checkup_result result;
};

static void record_unref(struct record *record)
{
    ASSERT(record->refs > 0);
    if (--record->refs == 0) {
        survey_free(&record->survey);
        arena_fini(&record->arena);
        mem_free(record);
    }
}

/* ---- scraping -------------------------------------------------------------------------------- */

static void checkup_wake(struct checkup *checkup)
{
    loop_task_add(checkup->monitor->loop, LOOP_STEP, &checkup->advance);
}

static void checkup_on_scraped(struct fetch *fetch)
{
    checkup_wake(fetch->ctx);
}

static const struct scrape *find_scrape(const struct checkup *checkup, const char *endpoint,
                                        size_t copy)
{
    for (size_t i = 0; i < checkup->scrape_count; i++) {
        if (strcmp(checkup->scrapes[i]->endpoint, endpoint) == 0 &&
            checkup->scrapes[i]->copy == copy) {
            return checkup->scrapes[i];
        }
    }
    return NULL;
}

static void start_scrape(struct checkup *checkup, struct scrape wanted, uint64_t timeout_ns)
{
    const struct monitor *monitor = checkup->monitor;
    struct arena *arena = &checkup->record->arena;
    if (checkup->scrape_count == SCRAPES_MAX ||
        find_scrape(checkup, wanted.endpoint, wanted.copy) != NULL) {
        return;
    }
    struct scrape *scrape = ARENA_NEW(arena, struct scrape);
    *scrape = wanted;
    scrape->endpoint = arena_printf(arena, "%s", wanted.endpoint);
    scrape->fetch.done = scrape->health.done = scrape->bootstrap.done = checkup_on_scraped;
    scrape->fetch.ctx = scrape->health.ctx = scrape->bootstrap.ctx = checkup;
    scrape->health.accepts_unavailable = scrape->bootstrap.accepts_unavailable = true;
    checkup->scrapes[checkup->scrape_count++] = scrape;
    fetch_start(&scrape->fetch, monitor->env, monitor->surveyor, scrape->endpoint,
                scrape->is_peer ? "/version" : "/metrics", timeout_ns);
    if (scrape->wants_health) {
        fetch_start(&scrape->health, monitor->env, monitor->surveyor, scrape->endpoint,
                    monitor->options.is_thorough ? "/health" : "/health?serializable=true",
                    timeout_ns);
    }
    if (scrape->wants_health && scrape->is_extra) {
        fetch_start(&scrape->bootstrap, monitor->env, monitor->surveyor, scrape->endpoint,
                    "/readyz/bootstrap", timeout_ns);
    }
}

/* Returns the number of earlier members that have responded at the same endpoint. */
static size_t count_sharing(const struct health *health, const struct health_member *row)
{
    size_t count = 0;
    for (const struct health_member *other = health->members; other != row; other++) {
        count += other->status != NULL && !health->via_proxy &&
                 strcmp(other->probe->endpoint, row->probe->endpoint) == 0;
    }
    return count;
}

/* Returns true if the row is at this endpoint. The row of a member that does not respond has its advertised URL,
 * whose scheme the endpoint may omit. */
static bool is_at(const struct health_member *row, const char *endpoint)
{
    const char *url = row->probe->endpoint;
    const char *separator = strstr(url, "://");
    return strcmp(url, endpoint) == 0 ||
           (row->status == NULL && separator != NULL && strcmp(separator + 3, endpoint) == 0);
}

/* Returns true if the endpoint belongs to no member. Without a member list, every endpoint has a row. */
static bool is_stray(const struct health *health, const char *endpoint)
{
    for (size_t i = 0; i < health->count; i++) {
        if (health->members[i].probe != NULL && is_at(&health->members[i], endpoint)) {
            return false;
        }
    }
    return health->is_complete;
}

/* Returns true if the member is worth scraping. A member that has not applied the login cannot accept its token, and
 * so may only seem to be down. */
static bool may_have_metrics(const struct monitor *monitor, const struct health_member *row)
{
    return row->state != HEALTH_MEMBER_DOWN ||
           (monitor->has_password && monitor->options.is_thorough && !row->probe->is_refused);
}

/* Returns true if the member's peer URL should be tested. The member logs that connection as rejected, so the test
 * is a last resort. The previous metrics decide, because a member that has not rejoined since its start may not
 * report to the survey that it has no leader. */
static bool should_test_peer_url(const struct monitor *monitor, const Etcdserverpb__Member *listed)
{
    if (!monitor->is_on_member_host || monitor->count == 0 || listed->n_peerurls == 0) {
        return false;
    }
    const struct member_sample *last =
        sample_find(&monitor->history[monitor->count - 1]->sample, listed->id);
    return last != NULL && exposition_sum(last->metrics, "etcd_server_has_leader") == 0;
}

/* Starts all scrapes. If no member has returned a status, /health is fetched too: it needs no login, but names only
 * one alarm. */
static void scrape_members(struct checkup *checkup, const struct health *health,
                           uint64_t timeout_ns)
{
    const struct monitor_options *options = &checkup->monitor->options;
    struct scrape wanted = {.is_extra = true, .wants_health = true};
    for (size_t i = 0; i < health->count; i++) {
        wanted.wants_health = wanted.wants_health && health->members[i].status == NULL;
    }
    for (size_t i = 0; i < options->metrics_url_count; i++) {
        wanted.endpoint = options->metrics_urls[i];
        start_scrape(checkup, wanted, timeout_ns);
    }
    wanted.is_extra = false;
    for (size_t i = 0; i < health->count; i++) {
        const struct health_member *row = &health->members[i];
        if (row->probe != NULL && !row->is_foreign && may_have_metrics(checkup->monitor, row)) {
            wanted.endpoint = row->probe->endpoint;
            wanted.copy = count_sharing(health, row);
            start_scrape(checkup, wanted, timeout_ns);
        }
        if (wanted.wants_health && should_test_peer_url(checkup->monitor, row->member)) {
            start_scrape(checkup,
                         (struct scrape){.endpoint = row->member->peerurls[0], .is_peer = true},
                         timeout_ns);
        }
    }
    for (size_t i = 0; i < checkup->monitor->given_count; i++) {
        const char *endpoint = checkup->monitor->given[i];
        if (is_stray(health, endpoint)) {
            start_scrape(checkup, (struct scrape){.endpoint = endpoint}, timeout_ns);
        }
    }
}

/* ---- samples --------------------------------------------------------------------------------- */

static uint64_t scraped_member(const struct scrape *scrape)
{
    return series_member(exposition_next(scrape->metrics, "etcd_server_id", NULL), "server_id");
}

/* Returns the first scrape that has this member's ID, else that of its endpoint, else NULL. */
static const struct scrape *scrape_of(const struct checkup *checkup,
                                      const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    for (size_t i = 0; i < checkup->scrape_count && member->id != 0; i++) {
        if (scraped_member(checkup->scrapes[i]) == member->id) {
            return checkup->scrapes[i];
        }
    }
    return probe == NULL ? NULL : find_scrape(checkup, probe->endpoint, 0);
}

/* Returns why the member has no metrics, given the reason of its endpoint. */
static const char *explain_no_metrics(struct checkup *checkup, const struct member_sample *member,
                                      const char *reason)
{
    if (checkup->monitor->options.metrics_url_count == 0) {
        return reason;
    }
    for (size_t i = 0; i < checkup->scrape_count; i++) {
        const struct scrape *scrape = checkup->scrapes[i];
        if (scrape->is_extra && scrape->fetch.why.text[0] != 0) {
            return arena_printf(&checkup->record->arena, "%s: %s", scrape->endpoint,
                                scrape->fetch.why.text);
        }
    }
    return member->id == 0 ? "--metrics-urls needs the member's ID, which may need a login"
                           : "none of --metrics-urls belongs to the member";
}

/* Assigns scraped metrics to the member. Behind a proxy or a load balancer they may be another server's, so the ID
 * in them is checked. */
static void take_metrics(struct checkup *checkup, struct member_sample *member)
{
    const struct scrape *scrape = scrape_of(checkup, member);
    if (scrape == NULL || scrape->fetch.why.text[0] != 0) {
        member->metrics_error = explain_no_metrics(
            checkup, member, scrape == NULL ? "they were not requested" : scrape->fetch.why.text);
        return;
    }
    uint64_t id = scraped_member(scrape);
    if (id == 0 || (member->id != 0 && id != member->id) || member->health->is_foreign) {
        member->metrics_error =
            explain_no_metrics(checkup, member, "the endpoint returns those of another server");
        return;
    }
    const struct health_probe *probe = member->health->probe;
    const struct scrape *own = probe == NULL ? NULL : find_scrape(checkup, probe->endpoint, 0);
    member->serves_http = own != NULL && scraped_member(own) == id;
    member->id = id;
    member->metrics = scrape->metrics;
    member->metrics_url = scrape->is_extra ? scrape->endpoint : NULL;
    member->scraped_at = scrape->fetch.received_at;
    member->clock_min = scrape->fetch.clock_min;
    member->clock_max = scrape->fetch.clock_max;
    member->certificate_expiry = scrape->fetch.certificate_expiry;
    if (scrape->health.why.text[0] != 0) {
        member->health_error = scrape->health.why.text;
    } else if (scrape->health.body.len > 0) {
        member->health_text =
            arena_strndup(&checkup->record->arena, (const char *)scrape->health.body.data,
                          scrape->health.body.len);
    }
}

/* Falls back to the metrics in the member's Report. A Report includes them only on request, because it is not
 * compressed. */
static void take_reported_metrics(struct checkup *checkup, struct member_sample *member)
{
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    if (member->metrics != NULL || evidence == NULL) {
        return;
    }
    if (!checkup->monitor->wants_reported_metrics) {
        checkup->monitor->wants_reported_metrics = true;
        checkup->result.may_see_more = true;
    }
    if (evidence->metrics.len > 0) {
        member->metrics = exposition_parse(&checkup->record->arena,
                                           slice_of(evidence->metrics.data, evidence->metrics.len));
        member->scraped_at = member->health->probe->responded_at;
        member->clock_min = member->clock_max = NAN;
    }
}

/* Lists the given endpoints that belong to no member and have a known connection error. Other errors may come from a
 * second name of a member whose gRPC port serves no HTTP. */
static const char *list_dead_endpoints(struct checkup *checkup)
{
    const char *list = NULL;
    for (size_t i = 0; i < checkup->monitor->given_count; i++) {
        const char *endpoint = checkup->monitor->given[i];
        const struct scrape *scrape = find_scrape(checkup, endpoint, 0);
        const char *error = scrape == NULL ? "" : scrape->fetch.why.text;
        if (is_stray(&checkup->result.survey->health, endpoint) &&
            conn_error_of(error) != CONN_ERROR_UNKNOWN) {
            list = arena_printf(&checkup->record->arena, "%s%s%s: %s", list == NULL ? "" : list,
                                list == NULL ? "" : "; ", endpoint, error);
        }
    }
    return list;
}

static void list_listeners(const struct checkup *checkup, struct sample *sample)
{
    struct member_sample *list =
        arena_zalloc(&checkup->record->arena, (checkup->scrape_count + 1) * sizeof(*list));
    for (size_t i = 0; i < checkup->scrape_count; i++) {
        const struct scrape *scrape = checkup->scrapes[i];
        if (scrape->is_extra && scrape->metrics != NULL) {
            list[sample->listener_count++] = (struct member_sample){
                .name = scrape->endpoint,
                .metrics = scrape->metrics,
                .health_text = arena_printf(&checkup->record->arena, "%.2000s",
                                            buf_cstr(&checkup->scrapes[i]->bootstrap.body))};
        }
    }
    sample->listeners = list;
}

static bool is_given(const struct monitor *monitor, const char *endpoint)
{
    for (size_t i = 0; i < monitor->given_count; i++) {
        if (strcmp(monitor->given[i], endpoint) == 0) {
            return true;
        }
    }
    return false;
}

static bool have_no_common_member(const struct exposition *a, const struct exposition *b)
{
    EXPOSITION_FOR_EACH (a, KNOWN_PEERS, known) {
        if (known->value == 1 && !metrics_omit_member(b, series_member(known, "Remote"))) {
            return false;
        }
    }
    return exposition_sum(a, KNOWN_PEERS) > 0;
}

/* Returns a given endpoint of another cluster, judged by the member lists in the metrics, or NULL. A token is valid
 * in one cluster only, so the other may return no status with its ID. The smaller cluster counts as foreign. */
static const char *find_foreign_by_metrics(const struct checkup *checkup)
{
    for (size_t i = checkup->scrape_count; i-- > 0;) {
        const struct scrape *one = checkup->scrapes[i];
        for (size_t k = 0; k < checkup->scrape_count && is_given(checkup->monitor, one->endpoint);
             k++) {
            const struct scrape *other = checkup->scrapes[k];
            if (is_given(checkup->monitor, other->endpoint) &&
                have_no_common_member(one->metrics, other->metrics) &&
                exposition_sum(one->metrics, KNOWN_PEERS) <=
                    exposition_sum(other->metrics, KNOWN_PEERS)) {
                return one->endpoint;
            }
        }
    }
    return NULL;
}

static const char *peer_url_error(const struct checkup *checkup, const Etcdserverpb__Member *listed)
{
    const struct scrape *scrape =
        listed->n_peerurls == 0 ? NULL : find_scrape(checkup, listed->peerurls[0], 0);
    return scrape != NULL && scrape->is_peer ? scrape->fetch.why.text : NULL;
}

static int compare_members(const void *left, const void *right)
{
    const struct member_sample *a = left;
    const struct member_sample *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : THREE_WAY(a->id, b->id);
}

static void make_sample(struct checkup *checkup)
{
    const struct survey_result *survey = checkup->result.survey;
    struct arena *arena = &checkup->record->arena;
    struct sample *sample = &checkup->record->sample;
    struct member_sample *members =
        arena_zalloc(arena, (survey->health.count + 1) * sizeof(*members));
    for (size_t i = 0; i < checkup->scrape_count; i++) {
        struct scrape *scrape = checkup->scrapes[i];
        if (scrape->fetch.why.text[0] == 0) {
            scrape->metrics = exposition_parse(arena, buf_slice(&scrape->fetch.body));
        }
    }
    for (size_t i = 0; i < survey->health.count; i++) {
        const struct health_member *row = &survey->health.members[i];
        members[i] = (struct member_sample){.id = row->member->id, .health = row};
        members[i].name = row->member->name[0] != 0 ? row->member->name
                          : row->member->id == 0 && row->probe != NULL
                              ? row->probe->endpoint
                              : arena_printf(arena, "%llx", (unsigned long long)row->member->id);
        members[i].is_given =
            row->probe != NULL && is_given(checkup->monitor, row->probe->endpoint);
        take_metrics(checkup, &members[i]);
        take_reported_metrics(checkup, &members[i]);
        members[i].peer_url_error = peer_url_error(checkup, row->member);
        if (row->status != NULL || (row->probe != NULL && row->probe->is_denied)) {
            checkup->monitor->login_error = NULL;
        }
    }
    qsort(members, survey->health.count, sizeof(*members), compare_members);
    sample->ended = env_now_mono(checkup->monitor->env);
    sample->wall = (double)env_now_wall(checkup->monitor->env) / (double)NS_PER_SEC;
    sample->health = &survey->health;
    sample->error = survey->error;
    sample->foreign_endpoint = survey->foreign_endpoint != NULL ? survey->foreign_endpoint
                                                                : find_foreign_by_metrics(checkup);
    sample->login_error = checkup->monitor->login_error;
    sample->skips_verification = checkup->monitor->skips_verification;
    sample->dead_endpoints = list_dead_endpoints(checkup);
    list_listeners(checkup, sample);
    sample->members = members;
    sample->count = survey->health.count;
    sample->is_thorough = checkup->monitor->options.is_thorough;
}

static void drop_oldest(struct monitor *monitor)
{
    record_unref(monitor->history[0]);
    monitor->count--;
    for (size_t i = 0; i < monitor->count; i++) {
        monitor->history[i] = monitor->history[i + 1];
    }
}

/* A sample stays until the next one is old enough to begin the window. After a long pause it is too old to say
 * anything about the present, or to prove that a condition has lasted. */
static void trim_history(struct monitor *monitor, const struct sample *now)
{
    uint64_t window = monitor->options.window_ns;
    while (monitor->count == HISTORY_MAX ||
           (monitor->count > 1 && now->ended - monitor->history[1]->sample.ended >= window) ||
           (monitor->count > 0 && now->began > monitor->history[0]->sample.ended + 4 * window)) {
        drop_oldest(monitor);
    }
}

static void evaluate(struct checkup *checkup)
{
    struct monitor *monitor = checkup->monitor;
    struct record *record = checkup->record;
    const struct sample *samples[HISTORY_MAX];
    trim_history(monitor, &record->sample);
    for (size_t i = 0; i < monitor->count; i++) {
        samples[i] = &monitor->history[i]->sample;
    }
    samples[monitor->count] = &record->sample;
    checkup->result.diagnosis =
        diagnosis_evaluate(&record->arena, samples, monitor->count + 1, monitor->options.backup);
    if (monitor->count == 0 || record->sample.ended - samples[monitor->count - 1]->ended >=
                                   monitor->options.window_ns / (HISTORY_MAX - 2)) {
        record->refs++;
        monitor->history[monitor->count++] = record;
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void end_scrapes(struct checkup *checkup)
{
    while (checkup->scrape_count > 0) {
        struct scrape *scrape = checkup->scrapes[--checkup->scrape_count];
        fetch_fini(&scrape->fetch);
        fetch_fini(&scrape->health);
        fetch_fini(&scrape->bootstrap);
    }
}

static void checkup_advance(struct task *task)
{
    struct checkup *checkup = CONTAINER_OF(task, struct checkup, advance);
    bool is_waiting = checkup->result.survey == NULL;
    for (size_t i = 0; i < checkup->scrape_count; i++) {
        const struct scrape *scrape = checkup->scrapes[i];
        is_waiting = is_waiting || !scrape->fetch.is_done ||
                     (scrape->wants_health && !scrape->health.is_done) ||
                     scrape->bootstrap.call != NULL;
    }
    if (is_waiting) {
        return;
    }
    make_sample(checkup);
    end_scrapes(checkup);
    evaluate(checkup);
    checkup->options.done(checkup->options.ctx, &checkup->result);
}

static void checkup_on_survey(void *ctx, const struct survey_result *result)
{
    struct checkup *checkup = ctx;
    checkup->result.survey = result;
    checkup->result.sample = &checkup->record->sample;
    checkup->result.may_see_more = result->may_reach_more;
    timer_stop(checkup->monitor->loop, &checkup->survey_late);
    scrape_members(checkup, &result->health, checkup->options.timeout_ns);
    checkup_wake(checkup);
}

static void checkup_on_survey_late(struct timer *timer)
{
    struct checkup *checkup = CONTAINER_OF(timer, struct checkup, survey_late);
    const struct monitor *monitor = checkup->monitor;
    uint64_t timeout_ns = checkup->options.timeout_ns;
    if (monitor->count > 0) {
        scrape_members(checkup, monitor->history[monitor->count - 1]->sample.health,
                       timeout_ns - timeout_ns / LATE_DIVISOR);
    }
}

struct checkup *checkup_start(struct monitor *monitor, const struct checkup_options *options)
{
    struct checkup *checkup = NEW(struct checkup);
    const struct survey_options survey = {.timeout_ns = options->timeout_ns,
                                          .wants_usage = options->wants_usage,
                                          .wants_alarms = options->wants_alarms,
                                          .wants_evidence = true,
                                          .wants_metrics = monitor->wants_reported_metrics,
                                          .wants_settings = monitor->options.wants_settings,
                                          .is_thorough = monitor->options.is_thorough,
                                          .done = checkup_on_survey,
                                          .ctx = checkup};
    checkup->monitor = monitor;
    checkup->options = *options;
    checkup->record = NEW(struct record);
    checkup->record->refs = 1;
    checkup->record->sample.began = env_now_mono(monitor->env);
    arena_init(&checkup->record->arena);
    task_init(&checkup->advance, checkup_advance);
    checkup->record->survey = survey_start(monitor->surveyor, &survey);
    timer_init(&checkup->survey_late, checkup_on_survey_late);
    timer_start(monitor->loop, &checkup->survey_late,
                checkup->record->sample.began + options->timeout_ns / LATE_DIVISOR);
    return checkup;
}

void checkup_free(struct checkup **checkup)
{
    if (*checkup != NULL) {
        timer_stop((*checkup)->monitor->loop, &(*checkup)->survey_late);
        end_scrapes(*checkup);
        loop_task_remove(&(*checkup)->advance);
        record_unref((*checkup)->record);
        mem_free(*checkup);
        *checkup = NULL;
    }
}

FALLIBLE monitor_new(struct env *env, struct loop *loop, const struct client_options *cluster,
                     const struct monitor_options *options, struct monitor **out,
                     struct errbuf *why)
{
    struct surveyor *surveyor = NULL;
    TRY(surveyor_new(env, loop, cluster, &surveyor, why));
    struct monitor *monitor = NEW(struct monitor);
    monitor->env = env;
    monitor->loop = loop;
    monitor->options = *options;
    monitor->options.window_ns = options->window_ns == 0 ? WINDOW_DEFAULT_NS : options->window_ns;
    monitor->surveyor = surveyor;
    monitor->skips_verification = cluster->tls.trusts_any;
    monitor->has_password = cluster->username != NULL && cluster->username[0] != 0;
    arena_init(&monitor->arena);
    monitor->given_count = options->is_thorough ? cluster->endpoint_count : 0;
    monitor->given = (const char **)arena_alloc(&monitor->arena, (monitor->given_count + 1) *
                                                                     sizeof(*monitor->given));
    for (size_t i = 0; i < monitor->given_count; i++) {
        monitor->given[i] = arena_printf(&monitor->arena, "%s", cluster->endpoints[i]);
    }
    *out = monitor;
    return ERR_OK;
}

void monitor_free(struct monitor **monitor)
{
    if (*monitor != NULL) {
        while ((*monitor)->count > 0) {
            drop_oldest(*monitor);
        }
        surveyor_free(&(*monitor)->surveyor);
        arena_fini(&(*monitor)->arena);
        mem_free(*monitor);
        *monitor = NULL;
    }
}

struct surveyor *monitor_surveyor(const struct monitor *monitor)
{
    return monitor->surveyor;
}

void monitor_use_local_list(struct monitor *monitor, const Etcdserverpb__MemberListResponse *list)
{
    surveyor_assume_list(monitor->surveyor, list);
    monitor->is_on_member_host = true;
    while (monitor->count > 0) {
        drop_oldest(monitor);
    }
}

void monitor_note_login_error(struct monitor *monitor, const char *error)
{
    monitor->login_error = error;
}
