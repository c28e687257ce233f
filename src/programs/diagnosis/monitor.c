/* A checkup scrapes the members after its survey, whose round-trip times would otherwise include the scrapes.
 * If the survey waits for a member that hangs, the endpoints of the last sample are scraped meanwhile, so that
 * this member costs one timeout.
 *
 * The history keeps at most HISTORY_MAX samples, evenly spaced, however often checkups come. */
#include "programs/diagnosis/monitor.h"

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
    struct record *history[HISTORY_MAX]; /* The oldest is first. */
    size_t count;
};

struct scrape {
    const char *endpoint;
    struct fetch fetch;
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

static const struct fetch *find_scrape(const struct checkup *checkup, const char *endpoint)
{
    for (size_t i = 0; i < checkup->scrape_count; i++) {
        if (strcmp(checkup->scrapes[i]->endpoint, endpoint) == 0) {
            return &checkup->scrapes[i]->fetch;
        }
    }
    return NULL;
}

static void scrape_members(struct checkup *checkup, const struct health *health,
                           uint64_t timeout_ns)
{
    struct monitor *monitor = checkup->monitor;
    struct arena *arena = &checkup->record->arena;
    for (size_t i = 0; i < health->count && checkup->scrape_count < SCRAPES_MAX; i++) {
        const struct health_member *row = &health->members[i];
        if (row->probe == NULL || row->is_foreign || row->state == HEALTH_MEMBER_DOWN ||
            find_scrape(checkup, row->probe->endpoint) != NULL) {
            continue;
        }
        struct scrape *scrape = ARENA_NEW(arena, struct scrape);
        scrape->endpoint = arena_printf(arena, "%s", row->probe->endpoint);
        scrape->fetch.done = checkup_on_scraped;
        scrape->fetch.ctx = checkup;
        checkup->scrapes[checkup->scrape_count++] = scrape;
        fetch_start(&scrape->fetch, monitor->env, monitor->surveyor, scrape->endpoint, "/metrics",
                    timeout_ns);
    }
}

/* ---- samples --------------------------------------------------------------------------------- */

/* Behind a proxy or a load balancer, the response may come from anyone. */
static void take_metrics(struct checkup *checkup, struct member_sample *member)
{
    struct arena *arena = &checkup->record->arena;
    const struct health_probe *probe = member->health->probe;
    const struct fetch *fetch = probe == NULL ? NULL : find_scrape(checkup, probe->endpoint);
    if (fetch == NULL || fetch->why.text[0] != 0) {
        member->metrics_error = fetch == NULL ? "they were not requested" : fetch->why.text;
        return;
    }
    const struct exposition *metrics = exposition_parse(arena, buf_slice(&fetch->body));
    uint64_t id = series_member(exposition_next(metrics, "etcd_server_id", NULL), "server_id");
    if (id == 0 || (member->id != 0 && id != member->id) || member->health->is_foreign) {
        member->metrics_error = "the endpoint returns those of another server";
        return;
    }
    member->id = id;
    member->metrics = metrics;
    member->scraped_at = fetch->received_at;
    member->clock_min = fetch->clock_min;
    member->clock_max = fetch->clock_max;
    member->certificate_expiry = fetch->certificate_expiry;
}

static int compare_members(const void *left, const void *right)
{
    const struct member_sample *a = left;
    const struct member_sample *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : (a->id > b->id) - (a->id < b->id);
}

static void make_sample(struct checkup *checkup)
{
    const struct survey_result *survey = checkup->result.survey;
    struct arena *arena = &checkup->record->arena;
    struct sample *sample = &checkup->record->sample;
    struct member_sample *members =
        arena_zalloc(arena, (survey->health.count + 1) * sizeof(*members));
    for (size_t i = 0; i < survey->health.count; i++) {
        const struct health_member *row = &survey->health.members[i];
        members[i] = (struct member_sample){.id = row->member->id, .health = row};
        members[i].name = row->member->name[0] != 0 ? row->member->name
                          : row->member->id == 0 && row->probe != NULL
                              ? row->probe->endpoint
                              : arena_printf(arena, "%llx", (unsigned long long)row->member->id);
        take_metrics(checkup, &members[i]);
    }
    qsort(members, survey->health.count, sizeof(*members), compare_members);
    sample->ended = env_now_mono(checkup->monitor->env);
    sample->wall = (double)env_now_wall(checkup->monitor->env) / (double)NS_PER_SEC;
    sample->health = &survey->health;
    sample->error = survey->error;
    sample->foreign_endpoint = survey->foreign_endpoint;
    sample->members = members;
    sample->count = survey->health.count;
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
        fetch_fini(&checkup->scrapes[--checkup->scrape_count]->fetch);
    }
}

static void checkup_advance(struct task *task)
{
    struct checkup *checkup = CONTAINER_OF(task, struct checkup, advance);
    bool is_waiting = checkup->result.survey == NULL;
    for (size_t i = 0; i < checkup->scrape_count; i++) {
        is_waiting = is_waiting || !checkup->scrapes[i]->fetch.is_done;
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
                                          .client_limit = options->client_limit,
                                          .wants_alarms = options->wants_alarms,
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
        mem_free(*monitor);
        *monitor = NULL;
    }
}

struct surveyor *monitor_surveyor(const struct monitor *monitor)
{
    return monitor->surveyor;
}
