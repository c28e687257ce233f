/* Reports events of the last 15 minutes, such as disk stalls, for the health rules. An etcd.c member exports their
 * count, longest duration and age per kind as gauges (server/recent.h), which need no login. */
#include "programs/diagnosis/rules.h"

/* An event of this length is serious even if it happened only once, because requests time out. */
#define LONG_SECONDS 5.0

static double gauge_of(const struct member_sample *member, const char *name, const char *kind)
{
    EXPOSITION_FOR_EACH (member->metrics, name, series) {
        if (slice_eq_str(series_label(series, "kind"), kind)) {
            return series->value;
        }
    }
    return NAN;
}

double past_count(const struct member_sample *member, const char *kind)
{
    return gauge_of(member, "etcdc_server_recent_events", kind);
}

static double longest_of(const struct member_sample *member, const char *kind)
{
    return gauge_of(member, "etcdc_server_recent_event_longest_seconds", kind);
}

bool past_is_serious(const struct member_sample *member, const char *kind)
{
    return past_count(member, kind) >= 2 || longest_of(member, kind) >= LONG_SECONDS;
}

bool past_report(struct evaluation *e, const struct member_sample *member,
                 const struct past_event *event)
{
    double count = past_count(member, event->kind);
    if (!e->now->is_thorough || !(count > 0)) {
        return false;
    }
    double age = gauge_of(member, "etcdc_server_recent_event_age_seconds", event->kind);
    rule_report_past(
        e, past_is_serious(member, event->kind) ? SEVERITY_WARNING : SEVERITY_INFO, member,
        event->summary,
        arena_printf(e->arena, "%s %.0f time%s in the last 15 minutes, for up to %s, last %s ago",
                     event->what, count, count == 1 ? "" : "s",
                     text_seconds(e, longest_of(member, event->kind)), text_seconds(e, age)),
        event->command);
    return true;
}
