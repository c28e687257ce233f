/* A cache of the latest large bodies (encoded events), for watchers of the same group that lag slightly.
 *
 * A burst of large values fills a stream's sink, or uses up the flush, so the watchers of one range fall behind at
 * different revisions. Each would then read and encode the same events, and their prev_kvs, again. Instead, those that
 * come later take the bodies of the first. A window of history ends where such a body begins, so that they meet.
 *
 * A watcher that finds nothing here reads history. It is emptied when no watcher lags. */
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

void watch__recent_drop(struct watch_hub *hub, const struct watch_group *group)
{
    for (size_t at = hub->recent.count; at-- > 0;) {
        if (group == NULL || hub->recent.all[at].group == group) {
            recent_remove(&hub->recent, at);
        }
    }
}

void watch__recent_add(struct watch_hub *hub, const struct recent_body *added)
{
    struct recent_bodies *recent = &hub->recent;
    size_t len = added->body->len;
    bool has_others = added->group->refs > 2; /* one is the watcher's, and one the window's */
    ASSERT(added->first <= added->first_event && added->first_event <= added->last);
    if (!has_others || len < BODY_BYTES_MIN || len > TOTAL_BYTES_MAX / 2) {
        return;
    }
    while (recent->count == ARRAY_LEN(recent->all) || recent->bytes + len > TOTAL_BYTES_MAX) {
        recent_remove(recent, 0);
    }
    recent->all[recent->count++] = *added;
    recent->bytes += watch_body_ref(added->body)->len;
}

const struct recent_body *watch__recent_find(const struct watch_hub *hub,
                                             const struct watcher *watcher)
{
    const struct recent_body *earliest = NULL;
    bool wants_prev = (watcher->flags & WATCH_PREV_KV) != 0;
    /* Compaction changes what history holds: a prev_kv needs the revision before its event. */
    int64_t from = mvcc_compact_revision(hub->store) + 1;
    from = MAX(from, watcher->next);
    for (size_t at = 0; at < hub->recent.count; at++) {
        const struct recent_body *one = &hub->recent.all[at];
        if (one->group == watcher->group && one->wants_prev == wants_prev &&
            one->first_event >= from && (earliest == NULL || one->first < earliest->first)) {
            earliest = one;
        }
    }
    return earliest;
}
