/* Accessors with which the health rules read samples (sample.h) and format their texts. rules.h documents each one.
 *
 * A missing metric is NAN, which fails every comparison. A parameter `before` is the same member in an older sample. */
#include "programs/diagnosis/rules.h"

#include "cli/humanize.h"
#include "codec/proto/grpc.h"

/* ---- samples --------------------------------------------------------------------------------- */

static double seconds_between(mono_ns from, mono_ns to)
{
    return to > from ? (double)(to - from) / (double)NS_PER_SEC : 0;
}

const struct member_sample *sample_find(const struct sample *sample, uint64_t id)
{
    FOR_EACH_MEMBER (sample, member) {
        if (member->id == id && id != 0) {
            return member;
        }
    }
    return NULL;
}

const struct sample *sample_earlier(const struct evaluation *e, double seconds)
{
    for (size_t i = e->count - 1; i-- > 0;) {
        if (seconds_between(e->samples[i]->ended, e->now->began) >= seconds) {
            return e->samples[i];
        }
    }
    return NULL;
}

const struct sample *sample_previous(const struct evaluation *e)
{
    return e->samples[e->count < 2 ? 0 : e->count - 2];
}

double sample_lasted(const struct evaluation *e,
                     bool (*holds)(const struct sample *, const struct member_sample *),
                     const struct member_sample *member)
{
    size_t first = e->count;
    while (first > 0 && holds(e->samples[first - 1], member)) {
        first--;
    }
    return first == e->count ? 0 : seconds_between(e->samples[first]->ended, e->now->began);
}

bool sample_has_all_members(const struct sample *sample)
{
    /* Without a member list, the sample is complete if it has every peer that the members' metrics name. */
    bool is_known = sample->health->is_complete;
    FOR_EACH_MEMBER (sample, member) {
        EXPOSITION_FOR_EACH (member->metrics, KNOWN_PEERS, known) {
            if (known->value == 1 && sample_find(sample, series_member(known, "Remote")) == NULL) {
                return sample->health->is_complete;
            }
            is_known = true;
        }
    }
    return is_known;
}

/* ---- members --------------------------------------------------------------------------------- */

/* Compares the start times. The result is false if either member is NULL or has no metrics. */
bool member_is_same_process(const struct member_sample *a, const struct member_sample *b)
{
    return member_metric(a, "process_start_time_seconds") ==
           member_metric(b, "process_start_time_seconds");
}

const struct member_sample *member_before(const struct evaluation *e,
                                          const struct member_sample *member)
{
    for (size_t i = 0; i + 1 < e->count; i++) {
        const struct member_sample *before = sample_find(e->samples[i], member->id);
        if (member_is_same_process(before, member) && before->scraped_at < member->scraped_at) {
            return before;
        }
    }
    return NULL;
}

bool member_is_running(const struct member_sample *member)
{
    return member->metrics != NULL || member->health->state == HEALTH_MEMBER_OK ||
           member->health->state == HEALTH_MEMBER_NO_LEADER;
}

bool member_has_leader(const struct member_sample *member)
{
    /* A learner's metric may be stale; see programs/survey/health.h. */
    if (member->health->status != NULL && member->health->status->islearner) {
        return member->health->state == HEALTH_MEMBER_OK;
    }
    return member->health->state == HEALTH_MEMBER_OK ||
           member_metric(member, "etcd_server_has_leader") == 1;
}

enum conn_error member_conn_error(const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    return probe != NULL && probe->code == GRPC_UNAVAILABLE ? conn_error_of(member->health->error)
                                                            : CONN_ERROR_UNKNOWN;
}

bool member_has_timed_out(const struct member_sample *member)
{
    const struct health_probe *probe = member->health->probe;
    return (probe != NULL && probe->code == GRPC_DEADLINE_EXCEEDED) ||
           conn_error_is_timeout(member_conn_error(member));
}

bool member_is_voter(const struct member_sample *member)
{
    const Etcdserverpb__Member *listed = member->health->member;
    return listed->id != 0 ? !listed->islearner
                           : member_metric(member, "etcd_server_is_learner") != 1;
}

bool metrics_omit_member(const struct exposition *metrics, uint64_t id)
{
    EXPOSITION_FOR_EACH (metrics, KNOWN_PEERS, known) {
        if (known->value == 1 && series_member(known, "Remote") == id) {
            return false;
        }
    }
    return exposition_sum(metrics, KNOWN_PEERS) > 0;
}

const Etcdcpb__ReportResponse *member_report(const struct member_sample *member)
{
    return member->health->status == NULL ? NULL : member->health->probe->report;
}

const Etcdcpb__Evidence *member_evidence(const struct member_sample *member)
{
    const Etcdcpb__ReportResponse *report = member == NULL ? NULL : member_report(member);
    return report == NULL ? NULL : report->evidence;
}

const Etcdcpb__Evidence *member_first_evidence(const struct evaluation *e,
                                               const struct member_sample *member)
{
    for (size_t i = 0; i + 1 < e->count; i++) {
        const Etcdcpb__Evidence *first = member_evidence(sample_find(e->samples[i], member->id));
        if (first != NULL) {
            return first;
        }
    }
    return member_evidence(member);
}

const Etcdcpb__PeerLink *evidence_link(const Etcdcpb__Evidence *evidence, uint64_t peer)
{
    for (size_t i = 0; evidence != NULL && i < evidence->n_links; i++) {
        if (evidence->links[i]->member_id == peer) {
            return evidence->links[i];
        }
    }
    return NULL;
}

bool member_is_etcdc(const struct member_sample *member)
{
    return member_report(member) != NULL ||
           !isnan(member_metric(member, "etcdc_loop_stall_seconds_count"));
}

double member_metric(const struct member_sample *member, const char *name)
{
    return member == NULL ? NAN : exposition_sum(member->metrics, name);
}

/* Returns a counter's increase: all of it without an earlier value, and 0 if it has fallen. */
static double increase(double now, double before)
{
    return isnan(before) ? now : now < before ? 0 : now - before;
}

double member_increase(const struct member_sample *member, const struct member_sample *before,
                       const char *name)
{
    return increase(member_metric(member, name), member_metric(before, name));
}

double series_increase(const struct series *series, const struct member_sample *before)
{
    return increase(series->value, before == NULL ? NAN : exposition_same(before->metrics, series));
}

double member_about_peer(const struct member_sample *member, const struct member_sample *before,
                         const char *name, const char *key, uint64_t peer)
{
    double sum = NAN;
    EXPOSITION_FOR_EACH (member->metrics, name, series) {
        if (series_member(series, key) == peer) {
            sum = (isnan(sum) ? 0 : sum) + series_increase(series, before);
        }
    }
    return sum;
}

double member_seconds(const struct member_sample *member, const struct member_sample *before)
{
    return seconds_between(before->scraped_at, member->scraped_at);
}

double member_clock(const struct evaluation *e, const struct member_sample *member)
{
    bool is_known = member->metrics != NULL && !isnan(member->clock_min);
    return e->now->wall + (is_known ? (member->clock_min + member->clock_max) / 2 : 0);
}

double member_uptime(const struct evaluation *e, const struct member_sample *member)
{
    return member_clock(e, member) - member_metric(member, "process_start_time_seconds");
}

struct slice member_setting(const struct member_sample *member, const char *name)
{
    EXPOSITION_FOR_EACH (member->metrics, "etcdc_server_setting_info", series) {
        if (slice_eq_str(series_label(series, "name"), name)) {
            return series_label(series, "value");
        }
    }
    return SLICE("");
}

struct observations member_observations(struct arena *arena, const struct member_sample *member,
                                        const struct member_sample *before, const char *histogram,
                                        double bound)
{
    const char *buckets = arena_printf(arena, "%s_bucket", histogram);
    double count = member_increase(member, before, arena_printf(arena, "%s_count", histogram));
    double sum = member_increase(member, before, arena_printf(arena, "%s_sum", histogram));
    struct observations out = {.count = count, .mean = count > 0 ? sum / count : NAN, .slow = NAN};
    EXPOSITION_FOR_EACH (member->metrics, buckets, bucket) {
        if (series_bound(bucket) == bound) {
            out.slow = count - series_increase(bucket, before);
        }
    }
    return out;
}

/* ---- texts ----------------------------------------------------------------------------------- */

const char *text_seconds(const struct evaluation *e, double seconds)
{
    static const struct {
        double below;
        double unit;
        int digits;
        const char *name;
    } scales[] = {{1, 0.001, 0, "ms"},         {10, 1, 1, "s"},
                  {2 * MINUTE, 1, 0, "s"},     {2 * HOUR, MINUTE, 0, "minutes"},
                  {2 * DAY, HOUR, 0, "hours"}, {INFINITY, DAY, 0, "days"}};
    size_t i = 0;
    while (i + 1 < ARRAY_LEN(scales) && seconds >= scales[i].below) {
        i++;
    }
    return arena_printf(e->arena, "%.*f %s", scales[i].digits, seconds / scales[i].unit,
                        scales[i].name);
}

const char *text_bytes(const struct evaluation *e, double bytes)
{
    struct buf text = {0};
    humanize_bytes(bytes >= 0x1p63 ? INT64_MAX : bytes > 0 ? (uint64_t)bytes : 0, &text);
    const char *out = text_of(e, buf_slice(&text));
    buf_fini(&text);
    return out;
}

const char *text_of(const struct evaluation *e, struct slice text)
{
    return text.len == 0 ? "" : arena_strndup(e->arena, (const char *)text.data, text.len);
}

const char *text_for_shell(const char *text, const char *placeholder)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/.:_-";
    return text[0] != 0 && text[strspn(text, plain)] == 0 ? text : placeholder;
}

const char *text_list(const struct evaluation *e, const char *list, const char *item)
{
    return arena_printf(e->arena, "%s%s%s", list, list[0] == 0 ? "" : ", ", item);
}

const char *text_clauses(const struct evaluation *e, const char *first, const char *second)
{
    return arena_printf(e->arena, "%s%s%s", first, first[0] == 0 || second[0] == 0 ? "" : "; ",
                        second);
}
