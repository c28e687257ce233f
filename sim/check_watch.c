#include "check_watch.h"

#include "codec/proto/pb.h"

static bool is_wanted(const struct check_watch *watch, const struct history_change *change)
{
    return !(change->is_delete ? watch->no_delete : watch->no_put) &&
           history_in_range(change->key, watch->key, watch->end);
}

const struct history_change *check_watch_next(struct check_watch *watch)
{
    while (watch->revision > 0 && watch->revision <= history_revision(watch->history)) {
        size_t count = 0;
        const struct history_change *changes = history_at(watch->history, watch->revision, &count);
        for (; watch->sub < count; watch->sub++) {
            if (is_wanted(watch, &changes[watch->sub])) {
                return &changes[watch->sub];
            }
        }
        watch->revision++;
        watch->sub = 0;
    }
    return NULL;
}

static bool same_pair(const Mvccpb__KeyValue *kv, const struct history_change *change)
{
    return slice_eq(pb_bytes(kv->key), change->key) &&
           slice_eq(pb_bytes(kv->value), change->value) && kv->mod_revision == change->revision &&
           kv->create_revision == change->create && kv->version == change->version &&
           kv->lease == change->lease;
}

static void check_previous(const struct check_watch *watch, const Mvccpb__Event *event,
                           const struct history_change *change, int64_t compact_requested)
{
    const struct history_change *before = change->before;
    bool has_one = watch->prev_kv && before != NULL && !before->is_delete;
    if (event->prev_kv == NULL ? has_one && compact_requested < change->revision
                               : !has_one || !same_pair(event->prev_kv, before)) {
        verdict_fail(watch->verdict, "%s: the event of %.*s at revision %lld has %s prev_kv",
                     watch->who, SHOWN(change->key), (long long)change->revision,
                     event->prev_kv == NULL ? "no" : "a wrong");
    }
}

static void check_event(struct check_watch *watch, const Mvccpb__Event *event,
                        int64_t compact_requested)
{
    const struct history_change *change = check_watch_next(watch);
    const Mvccpb__KeyValue *kv = event->kv;
    if (change == NULL) {
        verdict_fail(watch->verdict, "%s is told of %.*s at revision %lld; it knows all there is",
                     watch->who, SHOWN(pb_bytes(kv->key)), (long long)kv->mod_revision);
        return;
    }
    bool is_delete = event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
    if (is_delete != change->is_delete || !same_pair(kv, change)) {
        verdict_fail(watch->verdict,
                     "%s is told of %s %.*s=%.*s at revision %lld; the next event is %s %.*s=%.*s "
                     "at revision %lld",
                     watch->who, is_delete ? "delete" : "put", SHOWN(pb_bytes(kv->key)),
                     SHOWN(pb_bytes(kv->value)), (long long)kv->mod_revision,
                     change->is_delete ? "delete" : "put", SHOWN(change->key), SHOWN(change->value),
                     (long long)change->revision);
        return;
    }
    check_previous(watch, event, change, compact_requested);
    watch->sub++;
    watch->delivered++;
}

void check_watch_response(struct check_watch *watch, const Etcdserverpb__WatchResponse *response,
                          int64_t compact_requested)
{
    int64_t revision = response->header == NULL ? 0 : response->header->revision;
    if (response->created) {
        if (watch->revision == 0) {
            watch->revision = revision + 1;
        }
        return;
    }
    for (size_t i = 0; i < response->n_events && !watch->verdict->is_bad; i++) {
        check_event(watch, response->events[i], compact_requested);
    }
    const struct history_change *next = check_watch_next(watch);
    if (next == NULL) {
        return;
    }
    if (response->n_events > 0 && next->sub > 0 &&
        next->revision == response->events[response->n_events - 1]->kv->mod_revision) {
        verdict_fail(watch->verdict, "%s is told a part of revision %lld", watch->who,
                     (long long)next->revision);
    }
    if (next->revision <= revision) {
        verdict_fail(watch->verdict,
                     "%s is told that it knows all up to revision %lld, but not of %.*s at %lld",
                     watch->who, (long long)revision, SHOWN(next->key), (long long)next->revision);
    }
}
