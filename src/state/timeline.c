#include "state/timeline.h"

#include "base/digest.h"
#include "base/mem.h"

#define POINTS_MIN 1024
/* The resolution of old points is their age divided by this: a second after an hour, half a minute after a day. */
#define AGE_PARTS 3600
/* Replaces TIMELINE_WINDOW_MS after an unverified point. Backups record points less regularly. */
#define UNVERIFIED_WINDOW_MS 5000
#define MAGIC UINT64_C(0x31656d6974637465) /* "etctime1" */
/* A record with one of these values as its revision marks the start or the end of the discarded period. */
#define DISCARDED_FROM INT64_MIN
#define DISCARDED_UNTIL (INT64_MIN + 1)
/* A record whose time is this plus confirmed_ms verifies the point in the next record. */
#define CONFIRMED_BASE (INT64_C(1) << 62)
/* A confirmation record whose revision is this plus set_back_by_ms stores set_back_to_ms as its time. */
#define SET_BACK_BASE (INT64_C(1) << 62)
/* Time synchronization corrects a wrong clock within minutes, so the points of a clock that is stepped sooner than
 * this are removed. A clock that lasted longer was more likely right, as before a suspension of the host, so its
 * points only become unverified. */
#define SETTLED_MS (10 * 60 * 1000)
/* A clock that was set back may be corrected in several steps, or by less if it had been ahead. So a downtime of at
 * least 1/CORRECTION_PARTS of the step, or of CORRECTION_MS, may hide a correction. A quick restart does not. */
#define CORRECTION_PARTS 8
#define CORRECTION_MS (2 * 60 * 1000)

void timeline_fini(struct timeline *timeline)
{
    mem_free(timeline->points);
    *timeline = (struct timeline){0};
}

void timeline_copy(struct timeline *target, const struct timeline *source)
{
    timeline_fini(target);
    *target = *source;
    if (source->points != NULL) {
        target->points = mem_zalloc(source->cap * sizeof(source->points[0]));
        memcpy(target->points, source->points, source->count * sizeof(source->points[0]));
    }
}

int64_t timeline_confirmed(struct timeline_point point)
{
    return point.confirmed_ms != 0 ? point.confirmed_ms : point.ms;
}

int64_t timeline_window_ms(int64_t age_ms)
{
    return TIMELINE_WINDOW_MS + (age_ms > 0 ? age_ms / AGE_PARTS : 0);
}

bool timeline_is_known(struct timeline_point before, struct timeline_point after, int64_t now_ms)
{
    int64_t window_max_ms = before.confirmed_ms != 0 ? TIMELINE_WINDOW_MS : UNVERIFIED_WINDOW_MS;
    int64_t age_ms = now_ms > after.ms ? now_ms - after.ms : 0;
    return after.ms - timeline_confirmed(before) <= window_max_ms + age_ms / AGE_PARTS;
}

/* Drops each point whose neighbors are close to each other relative to their age. */
static void thin(struct timeline *timeline)
{
    struct timeline_point *points = timeline->points;
    int64_t now = points[timeline->count - 1].ms;
    size_t kept = 1;
    for (size_t i = 1; i < timeline->count; i++) {
        bool is_last = i + 1 == timeline->count;
        if (is_last ||
            points[i + 1].ms - points[kept - 1].ms > (now - points[i + 1].ms) / AGE_PARTS) {
            points[kept++] = points[i];
        }
    }
    timeline->count = kept;
}

static void make_room(struct timeline *timeline)
{
    if (timeline->count < timeline->cap) {
        return;
    }
    if (timeline->count > 0) {
        thin(timeline);
    }
    if (timeline->count >= timeline->cap / 2) {
        timeline->cap = timeline->cap == 0 ? POINTS_MIN : 2 * timeline->cap;
        timeline->points =
            mem_realloc(timeline->points, timeline->cap * sizeof(timeline->points[0]));
    }
}

static void set_back(struct timeline *timeline, int64_t from_ms, int64_t to_ms)
{
    while (timeline->count > 0 && timeline->points[timeline->count - 1].ms >= to_ms) {
        timeline->count--;
    }
    int64_t by_ms = from_ms - to_ms;
    if (by_ms <= TIMELINE_WINDOW_MS) {
        return;
    }
    if (timeline->set_back_by_ms == 0 || to_ms < timeline->set_back_to_ms) {
        timeline->set_back_to_ms = to_ms;
    }
    /* Either of two steps may be undone, so the smaller one counts. Repeated boots at about the same wrong time,
     * however, are one error, whose size is the larger step. */
    bool is_repeated = to_ms - timeline->set_back_to_ms < SETTLED_MS;
    if (timeline->set_back_by_ms == 0 || (by_ms > timeline->set_back_by_ms) == is_repeated) {
        timeline->set_back_by_ms = by_ms;
    }
}

bool timeline_is_extension(const struct timeline *timeline, struct timeline_point point)
{
    if (timeline->count < 2) {
        return false;
    }
    const struct timeline_point *first = &timeline->points[timeline->count - 2];
    return first->revision == point.revision && first[1].ms <= point.ms &&
           (first->confirmed_ms != 0 || point.confirmed_ms == 0);
}

void timeline_add(struct timeline *timeline, struct timeline_point point)
{
    struct timeline_point *points = timeline->points;
    if (timeline->count > 0 && points[timeline->count - 1].revision > point.revision) {
        timeline->count = 0;
    }
    if (timeline->count > 0) {
        set_back(timeline, points[timeline->count - 1].ms, point.ms);
    }
    if (timeline_is_extension(timeline, point)) {
        points[timeline->count - 1] = point;
        return;
    }
    make_room(timeline);
    timeline->points[timeline->count++] = point;
}

void timeline_compact(struct timeline *timeline, int64_t revision)
{
    size_t old = timeline_below(timeline, revision);
    if (old > 0) {
        timeline->count -= old;
        memmove(timeline->points, timeline->points + old,
                timeline->count * sizeof(timeline->points[0]));
    }
}

void timeline_begin_discarded(struct timeline *timeline)
{
    ASSERT(timeline->count > 0);
    size_t old = 0;
    timeline->discarded_from_ms = timeline_confirmed(timeline->points[timeline->count - 1]);
    while (old < timeline->count && timeline->points[old].ms < timeline->discarded_until_ms) {
        old++;
    }
    timeline->count -= old;
    memmove(timeline->points, timeline->points + old,
            timeline->count * sizeof(timeline->points[0]));
    timeline->discarded_until_ms = 0;
}

/* Handles the points of a period in which the clock may have been wrong; see SETTLED_MS. */
static void distrust(struct timeline *timeline, int64_t from_ms, int64_t until_ms)
{
    bool is_settled = until_ms - from_ms >= SETTLED_MS;
    int64_t next_ms = 0;
    size_t kept = 0;
    for (size_t i = 0; i < timeline->count; i++) {
        struct timeline_point point = timeline->points[i];
        bool is_inside = point.ms >= from_ms && point.ms <= until_ms;
        next_ms = next_ms == 0 && point.ms > until_ms ? point.ms : next_ms;
        point.confirmed_ms = is_inside ? 0 : point.confirmed_ms;
        if (!is_inside || is_settled) {
            timeline->points[kept++] = point;
        }
    }
    timeline->count = kept;
    if (!is_settled && timeline->discarded_until_ms >= from_ms &&
        timeline->discarded_until_ms <= until_ms) {
        timeline->discarded_until_ms = next_ms;
    }
}

/* Looks for an interval without points in which a clock that was set back may have been corrected. Points before the
 * last one count only within the repeated period, because release 0.3 has left such excursions in its files. */
static bool undo_set_back(struct timeline *timeline, int64_t now_ms)
{
    int64_t to_ms = timeline->set_back_to_ms;
    int64_t by_ms = timeline->set_back_by_ms;
    int64_t next_ms = now_ms;
    for (size_t i = timeline->count; by_ms != 0 && i > 0; i--) {
        int64_t ms = timeline->points[i - 1].ms;
        if (ms >= to_ms && next_ms - ms >= by_ms - TIMELINE_STEP_MS &&
            (i == timeline->count || ms - to_ms < by_ms)) {
            distrust(timeline, to_ms, ms);
            timeline->set_back_by_ms = 0;
            return true;
        }
        next_ms = ms;
    }
    int64_t last_ms = timeline->count == 0 ? 0 : timeline->points[timeline->count - 1].ms;
    int64_t gap_ms = now_ms - last_ms;
    if (last_ms >= to_ms && last_ms - to_ms < by_ms && gap_ms > TIMELINE_WINDOW_MS &&
        (gap_ms >= by_ms / CORRECTION_PARTS || gap_ms >= CORRECTION_MS)) {
        distrust(timeline, to_ms, last_ms);
        return true;
    }
    return false;
}

void timeline_step(struct timeline *timeline, int64_t since_ms, int64_t from_ms, int64_t to_ms)
{
    bool was_set_back = timeline->set_back_by_ms != 0 &&
                        from_ms - timeline->set_back_to_ms < timeline->set_back_by_ms;
    int64_t earlier_ms =
        timeline->count == 0 ? 0 : timeline->points[timeline_at(timeline, since_ms - 1)].ms;
    bool had_skipped = since_ms - earlier_ms >= from_ms - to_ms;
    distrust(timeline, since_ms, from_ms);
    if (to_ms < from_ms) {
        set_back(timeline, from_ms, to_ms);
    } else {
        undo_set_back(timeline, to_ms);
    }
    /* Unless the error has a visible beginning, earlier processes may have had the same clock. */
    bool has_beginning = to_ms < from_ms ? had_skipped : was_set_back;
    for (size_t i = 0; i < timeline->count && !has_beginning; i++) {
        timeline->points[i].confirmed_ms = 0;
    }
}

bool timeline_resume(struct timeline *timeline, int64_t now_ms)
{
    const struct timeline_point *points = timeline->points;
    size_t count = timeline->count;
    if (count == 0 || points[count - 1].ms - now_ms <= TIMELINE_WINDOW_MS) {
        return undo_set_back(timeline, now_ms);
    }
    /* If the former clock was the wrong one, it was so from the beginning, or since it skipped the difference. */
    struct timeline_point last = points[count - 1];
    size_t at = 1;
    while (at < count && points[at].ms - points[at - 1].ms < last.ms - now_ms) {
        at++;
    }
    if (last.confirmed_ms != 0) { /* The points of a backup are from another host's clock. */
        distrust(timeline, points[at < count ? at : 0].ms, last.ms);
    }
    set_back(timeline, last.ms, now_ms);
    return true;
}

size_t timeline_at(const struct timeline *timeline, int64_t ms)
{
    size_t low = 0;
    size_t high = timeline->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (timeline->points[middle].ms <= ms) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 ? low - 1 : 0;
}

size_t timeline_below(const struct timeline *timeline, int64_t revision)
{
    size_t low = 0;
    size_t high = timeline->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (timeline->points[middle].revision < revision) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low > 0 ? low - 1 : 0;
}

/* ---- in a file ------------------------------------------------------------------------------- */

static void write_record(uint64_t first, uint64_t second, struct buf *out)
{
    uint8_t *record = buf_extend(out, TIMELINE_RECORD_LEN);
    put_le64(record, first);
    put_le64(record + 8, second);
    put_le32(record + 16, crc32c(0, record, 16));
}

static bool is_whole(const uint8_t *record)
{
    return get_le32(record + 16) == crc32c(0, record, 16);
}

void timeline_write_head(uint64_t cluster_id, struct buf *out)
{
    write_record(MAGIC, cluster_id, out);
}

void timeline_write_set_back(const struct timeline *timeline, struct buf *out)
{
    if (timeline->set_back_by_ms != 0) {
        write_record((uint64_t)(CONFIRMED_BASE + timeline->set_back_to_ms),
                     (uint64_t)(SET_BACK_BASE + timeline->set_back_by_ms), out);
    }
}

void timeline_write(struct timeline_point point, struct buf *out)
{
    if (point.confirmed_ms != 0) {
        write_record((uint64_t)(CONFIRMED_BASE + point.confirmed_ms), (uint64_t)point.revision,
                     out);
    }
    write_record((uint64_t)point.ms, (uint64_t)point.revision, out);
}

void timeline_write_discarded(const struct timeline *timeline, struct buf *out)
{
    if (timeline->discarded_from_ms != 0) {
        write_record((uint64_t)timeline->discarded_from_ms, (uint64_t)DISCARDED_FROM, out);
    }
    if (timeline->discarded_until_ms != 0) {
        write_record((uint64_t)timeline->discarded_until_ms, (uint64_t)DISCARDED_UNTIL, out);
    }
}

size_t timeline_read(struct timeline *timeline, uint64_t cluster_id, struct slice file)
{
    size_t at = TIMELINE_RECORD_LEN;
    size_t good = at; /* excludes a confirmation whose point is torn */
    struct timeline_point confirmation = {0};
    if (file.len < at || !is_whole(file.data) || get_le64(file.data) != MAGIC ||
        get_le64(file.data + 8) != cluster_id) {
        return 0;
    }
    while (file.len - at >= TIMELINE_RECORD_LEN && is_whole(file.data + at)) {
        struct timeline_point point = {.ms = (int64_t)get_le64(file.data + at),
                                       .revision = (int64_t)get_le64(file.data + at + 8)};
        if (point.ms < 0 || (point.revision < 0 && point.revision > DISCARDED_UNTIL)) {
            break;
        }
        at += TIMELINE_RECORD_LEN;
        if (point.ms >= CONFIRMED_BASE && point.revision < SET_BACK_BASE) {
            confirmation = point;
            confirmation.ms -= CONFIRMED_BASE;
            continue;
        }
        if (point.ms >= CONFIRMED_BASE) {
            timeline->set_back_to_ms = point.ms - CONFIRMED_BASE;
            timeline->set_back_by_ms = point.revision - SET_BACK_BASE;
        } else if (point.revision == DISCARDED_FROM) {
            timeline->discarded_from_ms = point.ms;
        } else if (point.revision == DISCARDED_UNTIL) {
            timeline->discarded_until_ms = point.ms;
        } else {
            bool is_verified =
                confirmation.revision == point.revision && confirmation.ms <= point.ms;
            point.confirmed_ms = is_verified ? confirmation.ms : 0;
            timeline_add(timeline, point);
        }
        confirmation = (struct timeline_point){0};
        good = at;
    }
    return good;
}
