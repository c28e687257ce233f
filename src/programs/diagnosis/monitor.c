/* Collects samples of a cluster, and runs the health rules on the most recent ones. One sampling has these steps:
 *
 * 1. A survey (programs/survey/survey.h) requests the member list and each member's status over gRPC. Its result has
 *    one "row" (struct health_member) per member.
 * 2. The members' /metrics are scraped over HTTP. That comes second, so that it does not inflate the survey's
 *    round-trip times. But if the survey is late because a member hangs, the endpoints of the previous sample are
 *    scraped meanwhile, so that this member costs only one timeout.
 * 3. make_sample() combines both into a struct sample.
 * 4. evaluate() runs the rules on the monitor's history and the new sample. The history keeps at most HISTORY_MAX
 *    samples, evenly spaced, however often samplings come.
 *
 * A "given" endpoint is one that the user named with --endpoints, as opposed to one from the member list. */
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

/* A sample with the memory that it borrows. The history and samplings share it. */
struct shared_sample {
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
    /* This program runs on a member's host: see monitor_use_local_list(). */
    bool is_on_member_host;
    const char *login_error;
    /* A member's /metrics was unreachable, so surveys request the metrics over gRPC too. */
    bool wants_reported_metrics;
    struct shared_sample *history[HISTORY_MAX]; /* The oldest is first. */
    size_t count;
};

/* The HTTP requests of one sampling to one endpoint. */
struct scrape {
    const char *endpoint;
    size_t request_index; /* A load balancer gets several requests, which are numbered from 0. */
    bool is_metrics_url;  /* The endpoint is one of options.metrics_urls. */
    bool is_peer_url;     /* It is a peer URL, and only the connection matters. */
    struct fetch fetch;   /* GET /metrics, or /version at a peer URL */
    bool wants_health;
    struct fetch health;    /* GET /health, if wants_health */
    struct fetch bootstrap; /* GET /readyz/bootstrap, if wants_health and is_metrics_url */
    const struct exposition *metrics; /* It is NULL until all have ended, and after a failure. */
};

struct sampling {
    struct monitor *monitor;
    struct sampling_options options;
    struct shared_sample *shared_sample;
    struct scrape *scrapes[SCRAPES_MAX];
    size_t scrape_count;
    struct timer survey_late;
    struct task advance;
    struct sampling_result result;
};

static void shared_sample_unref(struct shared_sample *shared_sample)
{
    ASSERT(shared_sample->refs > 0);
    if (--shared_sample->refs == 0) {
        survey_free(&shared_sample->survey);
        arena_fini(&shared_sample->arena);
        mem_free(shared_sample);
    }
}

/* ---- scraping -------------------------------------------------------------------------------- */

static void sampling_wake(struct sampling *sampling)
{
    loop_task_add(sampling->monitor->loop, LOOP_STEP, &sampling->advance);
}

static void sampling_on_scraped(struct fetch *fetch)
{
    sampling_wake(fetch->ctx);
}

static const struct scrape *find_scrape(const struct sampling *sampling, const char *endpoint,
                                        size_t request_index)
{
    for (size_t i = 0; i < sampling->scrape_count; i++) {
        if (strcmp(sampling->scrapes[i]->endpoint, endpoint) == 0 &&
            sampling->scrapes[i]->request_index == request_index) {
            return sampling->scrapes[i];
        }
    }
    return NULL;
}

/* Starts the requests that `wanted` describes, unless this sampling has already started them. */
static void start_scrape(struct sampling *sampling, struct scrape wanted, uint64_t timeout_ns)
{
    const struct monitor *monitor = sampling->monitor;
    struct arena *arena = &sampling->shared_sample->arena;
    if (sampling->scrape_count == SCRAPES_MAX ||
        find_scrape(sampling, wanted.endpoint, wanted.request_index) != NULL) {
        return;
    }
    struct scrape *scrape = ARENA_NEW(arena, struct scrape);
    *scrape = wanted;
    scrape->endpoint = arena_printf(arena, "%s", wanted.endpoint);
    scrape->fetch.done = scrape->health.done = scrape->bootstrap.done = sampling_on_scraped;
    scrape->fetch.ctx = scrape->health.ctx = scrape->bootstrap.ctx = sampling;
    scrape->health.accepts_unavailable = scrape->bootstrap.accepts_unavailable = true;
    sampling->scrapes[sampling->scrape_count++] = scrape;
    fetch_start(&scrape->fetch, monitor->env, monitor->surveyor, scrape->endpoint,
                scrape->is_peer_url ? "/version" : "/metrics", timeout_ns);
    if (scrape->wants_health) {
        fetch_start(&scrape->health, monitor->env, monitor->surveyor, scrape->endpoint,
                    monitor->options.is_thorough ? "/health" : "/health?serializable=true",
                    timeout_ns);
    }
    if (scrape->wants_health && scrape->is_metrics_url) {
        fetch_start(&scrape->bootstrap, monitor->env, monitor->surveyor, scrape->endpoint,
                    "/readyz/bootstrap", timeout_ns);
    }
}

/* Returns the number of earlier members that have responded at the same endpoint. */
static size_t count_earlier_at_endpoint(const struct health *health,
                                        const struct health_member *row)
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
static bool is_at_endpoint(const struct health_member *row, const char *endpoint)
{
    const char *url = row->probe->endpoint;
    const char *separator = strstr(url, "://");
    return strcmp(url, endpoint) == 0 ||
           (row->status == NULL && separator != NULL && strcmp(separator + 3, endpoint) == 0);
}

/* Returns true if the member list is known, and the endpoint belongs to none of its members. */
static bool is_unlisted_endpoint(const struct health *health, const char *endpoint)
{
    for (size_t i = 0; i < health->count; i++) {
        if (health->members[i].probe != NULL && is_at_endpoint(&health->members[i], endpoint)) {
            return false;
        }
    }
    return health->is_complete;
}

/* Returns true if the member is worth scraping. With a password, even a member that seems down may be: it rejects
 * the token if it has not yet applied the login. */
static bool may_have_metrics(const struct monitor *monitor, const struct health_member *row)
{
    return row->state != HEALTH_MEMBER_DOWN ||
           (monitor->has_password && monitor->options.is_thorough && !row->probe->is_refused);
}

/* Returns true if this host is a member's, and the listed member had no leader according to its previous metrics.
 * Testing a peer URL is a last resort, because the member logs the connection as rejected. The metrics are used
 * because a member that has not rejoined since its start may not respond to the survey. */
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
static void scrape_members(struct sampling *sampling, const struct health *health,
                           uint64_t timeout_ns)
{
    const struct monitor_options *options = &sampling->monitor->options;
    struct scrape wanted = {.is_metrics_url = true, .wants_health = true};
    for (size_t i = 0; i < health->count; i++) {
        wanted.wants_health = wanted.wants_health && health->members[i].status == NULL;
    }
    for (size_t i = 0; i < options->metrics_url_count; i++) {
        wanted.endpoint = options->metrics_urls[i];
        start_scrape(sampling, wanted, timeout_ns);
    }
    wanted.is_metrics_url = false;
    for (size_t i = 0; i < health->count; i++) {
        const struct health_member *row = &health->members[i];
        if (row->probe != NULL && !row->is_foreign && may_have_metrics(sampling->monitor, row)) {
            wanted.endpoint = row->probe->endpoint;
            wanted.request_index = count_earlier_at_endpoint(health, row);
            start_scrape(sampling, wanted, timeout_ns);
        }
        if (wanted.wants_health && should_test_peer_url(sampling->monitor, row->member)) {
            start_scrape(sampling,
                         (struct scrape){.endpoint = row->member->peerurls[0], .is_peer_url = true},
                         timeout_ns);
        }
    }
    for (size_t i = 0; i < sampling->monitor->given_count; i++) {
        const char *endpoint = sampling->monitor->given[i];
        if (is_unlisted_endpoint(health, endpoint)) {
            start_scrape(sampling, (struct scrape){.endpoint = endpoint}, timeout_ns);
        }
    }
}

/* ---- samples --------------------------------------------------------------------------------- */

static uint64_t scraped_member(const struct scrape *scrape)
{
    return series_member(exposition_next(scrape->metrics, "etcd_server_id", NULL), "server_id");
}

/* Returns the first scrape that has this member's ID, else that of its endpoint, else NULL. */
static const struct scrape *scrape_of(const struct sampling *sampling,
                                      const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    for (size_t i = 0; i < sampling->scrape_count && member->id != 0; i++) {
        if (scraped_member(sampling->scrapes[i]) == member->id) {
            return sampling->scrapes[i];
        }
    }
    return probe == NULL ? NULL : find_scrape(sampling, probe->endpoint, 0);
}

/* Returns why the member has no metrics, given the reason of its endpoint. */
static const char *explain_no_metrics(struct sampling *sampling, const struct member_sample *member,
                                      const char *reason)
{
    if (sampling->monitor->options.metrics_url_count == 0) {
        return reason;
    }
    for (size_t i = 0; i < sampling->scrape_count; i++) {
        const struct scrape *scrape = sampling->scrapes[i];
        if (scrape->is_metrics_url && scrape->fetch.why.text[0] != 0) {
            return arena_printf(&sampling->shared_sample->arena, "%s: %s", scrape->endpoint,
                                scrape->fetch.why.text);
        }
    }
    return member->id == 0 ? "--metrics-urls needs the member's ID, which may need a login"
                           : "none of --metrics-urls belongs to the member";
}

/* Assigns scraped metrics to the member. Behind a proxy or a load balancer they may be another server's, so the ID
 * in them is checked. */
static void assign_scraped_metrics(struct sampling *sampling, struct member_sample *member)
{
    const struct scrape *scrape = scrape_of(sampling, member);
    if (scrape == NULL || scrape->fetch.why.text[0] != 0) {
        member->metrics_error = explain_no_metrics(
            sampling, member, scrape == NULL ? "they were not requested" : scrape->fetch.why.text);
        return;
    }
    uint64_t id = scraped_member(scrape);
    if (id == 0 || (member->id != 0 && id != member->id) || member->health->is_foreign) {
        member->metrics_error =
            explain_no_metrics(sampling, member, "the endpoint returns those of another server");
        return;
    }
    const struct health_probe *probe = member->health->probe;
    const struct scrape *own = probe == NULL ? NULL : find_scrape(sampling, probe->endpoint, 0);
    member->serves_http = own != NULL && scraped_member(own) == id;
    member->id = id;
    member->metrics = scrape->metrics;
    member->metrics_url = scrape->is_metrics_url ? scrape->endpoint : NULL;
    member->scraped_at = scrape->fetch.received_at;
    member->clock_min = scrape->fetch.clock_min;
    member->clock_max = scrape->fetch.clock_max;
    member->certificate_expiry = scrape->fetch.certificate_expiry;
    if (scrape->health.why.text[0] != 0) {
        member->health_error = scrape->health.why.text;
    } else if (scrape->health.body.len > 0) {
        member->health_text =
            arena_strndup(&sampling->shared_sample->arena, (const char *)scrape->health.body.data,
                          scrape->health.body.len);
    }
}

/* Falls back to the metrics in the member's Report, etcd.c's extended status response. A Report includes them only
 * on request, because it is not compressed, so the first time this only enables that request. */
static void assign_reported_metrics(struct sampling *sampling, struct member_sample *member)
{
    const Etcdcpb__Evidence *evidence = member_evidence(member);
    if (member->metrics != NULL || evidence == NULL) {
        return;
    }
    if (!sampling->monitor->wants_reported_metrics) {
        sampling->monitor->wants_reported_metrics = true;
        sampling->result.may_see_more = true;
    }
    if (evidence->metrics.len > 0) {
        member->metrics = exposition_parse(&sampling->shared_sample->arena,
                                           slice_of(evidence->metrics.data, evidence->metrics.len));
        member->scraped_at = member->health->probe->responded_at;
        member->clock_min = member->clock_max = NAN;
    }
}

/* Lists the given endpoints that belong to no member and have a known connection error. Other errors may come from a
 * second name of a member whose gRPC port serves no HTTP. */
static const char *list_dead_endpoints(struct sampling *sampling)
{
    const char *list = NULL;
    for (size_t i = 0; i < sampling->monitor->given_count; i++) {
        const char *endpoint = sampling->monitor->given[i];
        const struct scrape *scrape = find_scrape(sampling, endpoint, 0);
        const char *error = scrape == NULL ? "" : scrape->fetch.why.text;
        if (is_unlisted_endpoint(&sampling->result.survey->health, endpoint) &&
            conn_error_of(error) != CONN_ERROR_UNKNOWN) {
            list =
                arena_printf(&sampling->shared_sample->arena, "%s%s%s: %s",
                             list == NULL ? "" : list, list == NULL ? "" : "; ", endpoint, error);
        }
    }
    return list;
}

/* Stores the responses of --metrics-urls in the sample, whether or not they match a known member. */
static void list_listeners(const struct sampling *sampling, struct sample *sample)
{
    struct member_sample *list =
        arena_zalloc(&sampling->shared_sample->arena, (sampling->scrape_count + 1) * sizeof(*list));
    for (size_t i = 0; i < sampling->scrape_count; i++) {
        const struct scrape *scrape = sampling->scrapes[i];
        if (scrape->is_metrics_url && scrape->metrics != NULL) {
            list[sample->listener_count++] = (struct member_sample){
                .name = scrape->endpoint,
                .metrics = scrape->metrics,
                .health_text = arena_printf(&sampling->shared_sample->arena, "%.2000s",
                                            buf_cstr(&sampling->scrapes[i]->bootstrap.body))};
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
static const char *find_foreign_by_metrics(const struct sampling *sampling)
{
    for (size_t i = sampling->scrape_count; i-- > 0;) {
        const struct scrape *one = sampling->scrapes[i];
        for (size_t k = 0; k < sampling->scrape_count && is_given(sampling->monitor, one->endpoint);
             k++) {
            const struct scrape *other = sampling->scrapes[k];
            if (is_given(sampling->monitor, other->endpoint) &&
                have_no_common_member(one->metrics, other->metrics) &&
                exposition_sum(one->metrics, KNOWN_PEERS) <=
                    exposition_sum(other->metrics, KNOWN_PEERS)) {
                return one->endpoint;
            }
        }
    }
    return NULL;
}

/* Returns why the test of the member's peer URL failed, "" if it passed, or NULL if there was none. */
static const char *peer_url_error(const struct sampling *sampling,
                                  const Etcdserverpb__Member *listed)
{
    const struct scrape *scrape =
        listed->n_peerurls == 0 ? NULL : find_scrape(sampling, listed->peerurls[0], 0);
    return scrape != NULL && scrape->is_peer_url ? scrape->fetch.why.text : NULL;
}

static int compare_members(const void *left, const void *right)
{
    const struct member_sample *a = left;
    const struct member_sample *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : THREE_WAY(a->id, b->id);
}

static void make_sample(struct sampling *sampling)
{
    const struct survey_result *survey = sampling->result.survey;
    struct arena *arena = &sampling->shared_sample->arena;
    struct sample *sample = &sampling->shared_sample->sample;
    struct member_sample *members =
        arena_zalloc(arena, (survey->health.count + 1) * sizeof(*members));
    for (size_t i = 0; i < sampling->scrape_count; i++) {
        struct scrape *scrape = sampling->scrapes[i];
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
            row->probe != NULL && is_given(sampling->monitor, row->probe->endpoint);
        assign_scraped_metrics(sampling, &members[i]);
        assign_reported_metrics(sampling, &members[i]);
        members[i].peer_url_error = peer_url_error(sampling, row->member);
        if (row->status != NULL || (row->probe != NULL && row->probe->is_denied)) {
            sampling->monitor->login_error = NULL;
        }
    }
    qsort(members, survey->health.count, sizeof(*members), compare_members);
    sample->ended = env_now_mono(sampling->monitor->env);
    sample->wall = (double)env_now_wall(sampling->monitor->env) / (double)NS_PER_SEC;
    sample->health = &survey->health;
    sample->error = survey->error;
    sample->foreign_endpoint = survey->foreign_endpoint != NULL ? survey->foreign_endpoint
                                                                : find_foreign_by_metrics(sampling);
    sample->login_error = sampling->monitor->login_error;
    sample->skips_verification = sampling->monitor->skips_verification;
    sample->dead_endpoints = list_dead_endpoints(sampling);
    list_listeners(sampling, sample);
    sample->members = members;
    sample->count = survey->health.count;
    sample->is_thorough = sampling->monitor->options.is_thorough;
}

static void drop_oldest(struct monitor *monitor)
{
    shared_sample_unref(monitor->history[0]);
    monitor->count--;
    for (size_t i = 0; i < monitor->count; i++) {
        monitor->history[i] = monitor->history[i + 1];
    }
}

/* Drops the oldest samples: to make room, if the next one is old enough to begin the window, or if they are over
 * four windows old, as after a pause, and so say nothing about the present. */
static void trim_history(struct monitor *monitor, const struct sample *now)
{
    uint64_t window = monitor->options.window_ns;
    while (monitor->count == HISTORY_MAX ||
           (monitor->count > 1 && now->ended - monitor->history[1]->sample.ended >= window) ||
           (monitor->count > 0 && now->began > monitor->history[0]->sample.ended + 4 * window)) {
        drop_oldest(monitor);
    }
}

/* Runs the rules, and adds the new sample to the history unless it is too close to the previous one. */
static void evaluate(struct sampling *sampling)
{
    struct monitor *monitor = sampling->monitor;
    struct shared_sample *shared_sample = sampling->shared_sample;
    const struct sample *samples[HISTORY_MAX];
    trim_history(monitor, &shared_sample->sample);
    for (size_t i = 0; i < monitor->count; i++) {
        samples[i] = &monitor->history[i]->sample;
    }
    samples[monitor->count] = &shared_sample->sample;
    sampling->result.diagnosis = diagnosis_evaluate(&shared_sample->arena, samples,
                                                    monitor->count + 1, monitor->options.backup);
    if (monitor->count == 0 || shared_sample->sample.ended - samples[monitor->count - 1]->ended >=
                                   monitor->options.window_ns / (HISTORY_MAX - 2)) {
        shared_sample->refs++;
        monitor->history[monitor->count++] = shared_sample;
    }
}

/* ---- life cycle ------------------------------------------------------------------------------ */

static void end_scrapes(struct sampling *sampling)
{
    while (sampling->scrape_count > 0) {
        struct scrape *scrape = sampling->scrapes[--sampling->scrape_count];
        fetch_fini(&scrape->fetch);
        fetch_fini(&scrape->health);
        fetch_fini(&scrape->bootstrap);
    }
}

/* Completes the sampling once the survey and all scrapes have ended. */
static void sampling_advance(struct task *task)
{
    struct sampling *sampling = CONTAINER_OF(task, struct sampling, advance);
    bool is_waiting = sampling->result.survey == NULL;
    for (size_t i = 0; i < sampling->scrape_count; i++) {
        const struct scrape *scrape = sampling->scrapes[i];
        is_waiting = is_waiting || !scrape->fetch.is_done ||
                     (scrape->wants_health && !scrape->health.is_done) ||
                     scrape->bootstrap.call != NULL;
    }
    if (is_waiting) {
        return;
    }
    make_sample(sampling);
    end_scrapes(sampling);
    evaluate(sampling);
    sampling->options.done(sampling->options.ctx, &sampling->result);
}

static void sampling_on_survey(void *ctx, const struct survey_result *result)
{
    struct sampling *sampling = ctx;
    sampling->result.survey = result;
    sampling->result.sample = &sampling->shared_sample->sample;
    sampling->result.may_see_more = result->may_reach_more;
    timer_stop(sampling->monitor->loop, &sampling->survey_late);
    scrape_members(sampling, &result->health, sampling->options.timeout_ns);
    sampling_wake(sampling);
}

static void sampling_on_survey_late(struct timer *timer)
{
    struct sampling *sampling = CONTAINER_OF(timer, struct sampling, survey_late);
    const struct monitor *monitor = sampling->monitor;
    uint64_t timeout_ns = sampling->options.timeout_ns;
    if (monitor->count > 0) {
        scrape_members(sampling, monitor->history[monitor->count - 1]->sample.health,
                       timeout_ns - timeout_ns / LATE_DIVISOR);
    }
}

struct sampling *sampling_start(struct monitor *monitor, const struct sampling_options *options)
{
    struct sampling *sampling = NEW(struct sampling);
    const struct survey_options survey = {.timeout_ns = options->timeout_ns,
                                          .wants_usage = options->wants_usage,
                                          .wants_alarms = options->wants_alarms,
                                          .wants_evidence = true,
                                          .wants_metrics = monitor->wants_reported_metrics,
                                          .wants_settings = monitor->options.wants_settings,
                                          .is_thorough = monitor->options.is_thorough,
                                          .done = sampling_on_survey,
                                          .ctx = sampling};
    sampling->monitor = monitor;
    sampling->options = *options;
    sampling->shared_sample = NEW(struct shared_sample);
    sampling->shared_sample->refs = 1;
    sampling->shared_sample->sample.began = env_now_mono(monitor->env);
    arena_init(&sampling->shared_sample->arena);
    task_init(&sampling->advance, sampling_advance);
    sampling->shared_sample->survey = survey_start(monitor->surveyor, &survey);
    timer_init(&sampling->survey_late, sampling_on_survey_late);
    timer_start(monitor->loop, &sampling->survey_late,
                sampling->shared_sample->sample.began + options->timeout_ns / LATE_DIVISOR);
    return sampling;
}

void sampling_free(struct sampling **sampling)
{
    if (*sampling != NULL) {
        timer_stop((*sampling)->monitor->loop, &(*sampling)->survey_late);
        end_scrapes(*sampling);
        loop_task_remove(&(*sampling)->advance);
        shared_sample_unref((*sampling)->shared_sample);
        mem_free(*sampling);
        *sampling = NULL;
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
