/* A cache of the latest large bodies, for watchers that lag slightly. A body is the encoded events of one group (the
 * watchers with the same range and filters) in the revisions from `first` to `last`. `first_event` is the revision
 * of its first event.
 *
 * A burst of large values fills a stream's output or uses up the turn's budget, so the watchers of one group fall
 * behind at different revisions. Each would then read and encode the same events, and their prev_kvs, again.
 * Instead, later watchers reuse the bodies of the first. A watcher that is behind a cached body reads history only
 * up to its start.
 *
 * The cache drops its oldest body when it is full, and is emptied when no watcher lags. */
#include "state/watch/watch_priv.h"

/* A smaller body is cheap to encode again. */
#define BODY_BYTES_MIN KNOB(watch_recent_bytes_min, (size_t)16 * 1024)
#define TOTAL_BYTES_MAX ((size_t)8 << 20)

static void recent_remove(struct recent_bodies *recent, size_t at)
{
    recent->bytes -= recent->all[at].body->len;
    watch_body_unref(recent->all[at].body);
    recent->count--;
    memmove(recent->all + at, recent->all + at + 1, (recent->count - at) * sizeof(recent->all[0]));
}

/* Drops the bodies of a group, or all if it is NULL. */
void watch__recent_drop(struct watch_hub *hub, const struct watch_group *group)
{
    for (size_t at = hub->recent.count; at-- > 0;) {
        if (group == NULL || hub->recent.all[at].group == group) {
            recent_remove(&hub->recent, at);
        }
    }
}

/* Caches a body that was just encoded, if it is large and the group has other watchers. */
void watch__recent_add(struct watch_hub *hub, const struct recent_body *added)
{
    struct recent_bodies *recent = &hub->recent;
    size_t len = added->body->len;
    /* this watcher and its window hold two of the references */
    bool has_other_watchers = added->group->refs > 2;
    ASSERT(added->first <= added->first_event && added->first_event <= added->last);
    if (!has_other_watchers || len < BODY_BYTES_MIN || len > TOTAL_BYTES_MAX / 2) {
        return;
    }
    while (recent->count == ARRAY_LEN(recent->all) || recent->bytes + len > TOTAL_BYTES_MAX) {
        recent_remove(recent, 0);
    }
    recent->all[recent->count++] = *added;
    recent->bytes += watch_body_ref(added->body)->len;
}

/* Returns the earliest body of the watcher's group that has no event which the watcher has already received, or
 * NULL. */
const struct recent_body *watch__recent_find(const struct watch_hub *hub,
                                             const struct watcher *watcher)
{
    const struct recent_body *earliest = NULL;
    bool wants_prev = (watcher->flags & WATCH_PREV_KV) != 0;
    /* Skip bodies with an event at or before the compaction revision: history no longer has its prev_kv, so the body
     * could differ from what the watcher would read. */
    int64_t from = mvcc_compact_revision(hub->store) + 1;
    from = MAX(from, watcher->next);
    for (size_t at = 0; at < hub->recent.count; at++) {
        const struct recent_body *cached = &hub->recent.all[at];
        if (cached->group == watcher->group && cached->wants_prev == wants_prev &&
            cached->first_event >= from && (earliest == NULL || cached->first < earliest->first)) {
            earliest = cached;
        }
    }
    return earliest;
}
