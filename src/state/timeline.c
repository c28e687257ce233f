/* Maintains the map from wall-clock time to revision, and reads and writes it as a file.
 *
 * A point (struct timeline_point) is one timestamp record: "at this time the member had this revision". It is
 * verified if confirmed_ms is set, that is if no member had a higher revision at that time (timeline.h).
 *
 * Most of this file deals with a wall clock that jumps. A wrong time is worse than none, so:
 *
 *   1. When the clock is set back, the points after the new time are removed, and the jump is remembered in
 *      set_back_to_ms and set_back_by_ms (record_set_back()).
 *   2. The points of a period in which the clock may have been wrong are removed, or become unverified if the period
 *      was long (invalidate_period()).
 *   3. If the clock later skips forward by as much as it was set back, it was wrong in between, and rule 2 applies to
 *      that period (detect_clock_correction()).
 *
 * timeline_step() applies these rules to a jump that the process has observed, and timeline_resume() to one that may
 * have happened while it was down. */
#include "state/timeline.h"

#include "base/digest.h"
#include "base/mem.h"

#define POINTS_MIN 1024
/* The resolution of old points is their age divided by this: a second after an hour, half a minute after a day. */
#define AGE_DIVISOR 3600
/* Replaces TIMELINE_WINDOW_MS after an unverified point. Backups record points less regularly. */
#define UNVERIFIED_WINDOW_MS 5000
/* A file record is (time, revision, CRC). The first has MAGIC and the cluster ID instead. The others are:
 *
 *   time                               revision                         meaning
 *   ms                                 revision                         a point
 *   CONFIRMED_BASE + confirmed_ms      revision                         verifies the point in the next record
 *   CONFIRMED_BASE + set_back_to_ms    SET_BACK_BASE + set_back_by_ms   the clock was set back
 *   ms                                 DISCARDED_FROM or _UNTIL         an end of the period lost in a restore */
#define MAGIC UINT64_C(0x31656d6974637465) /* "etctime1" */
#define DISCARDED_FROM INT64_MIN
#define DISCARDED_UNTIL (INT64_MIN + 1)
#define CONFIRMED_BASE (INT64_C(1) << 62)
#define SET_BACK_BASE (INT64_C(1) << 62)
/* Rule 2 removes the points of a period shorter than this, because time synchronization corrects a wrong clock
 * within minutes. A clock that ran longer was more likely right, as before a suspension of the host, so its points
 * only become unverified. */
#define LONG_PERIOD_MS (10 * 60 * 1000)
/* A clock that was set back may be corrected in several steps, or by less if it had been ahead. So a downtime may
 * hide a correction if it lasts the jump divided by CORRECTION_DIVISOR, or CORRECTION_MS. A quick restart does not. */
#define CORRECTION_DIVISOR 8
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
    return TIMELINE_WINDOW_MS + (age_ms > 0 ? age_ms / AGE_DIVISOR : 0);
}

bool timeline_is_known(struct timeline_point before, struct timeline_point after, int64_t now_ms)
{
    int64_t window_max_ms = before.confirmed_ms != 0 ? TIMELINE_WINDOW_MS : UNVERIFIED_WINDOW_MS;
    int64_t age_ms = now_ms > after.ms ? now_ms - after.ms : 0;
    return after.ms - timeline_confirmed(before) <= window_max_ms + age_ms / AGE_DIVISOR;
}

/* Drops each point whose neighbors are close to each other relative to their age. */
static void thin_old_points(struct timeline *timeline)
{
    struct timeline_point *points = timeline->points;
    int64_t now = points[timeline->count - 1].ms;
    size_t kept = 1;
    for (size_t i = 1; i < timeline->count; i++) {
        bool is_last = i + 1 == timeline->count;
        if (is_last ||
            points[i + 1].ms - points[kept - 1].ms > (now - points[i + 1].ms) / AGE_DIVISOR) {
            points[kept++] = points[i];
        }
    }
    timeline->count = kept;
}

/* Makes room for one point: thins a full array, and doubles it if it is still at least half full. */
static void make_room(struct timeline *timeline)
{
    if (timeline->count < timeline->cap) {
        return;
    }
    if (timeline->count > 0) {
        thin_old_points(timeline);
    }
    if (timeline->count >= timeline->cap / 2) {
        timeline->cap = timeline->cap == 0 ? POINTS_MIN : 2 * timeline->cap;
        timeline->points =
            mem_realloc(timeline->points, timeline->cap * sizeof(timeline->points[0]));
    }
}

/* Rule 1, for a clock that went from `from_ms` to `to_ms`. Jumps within TIMELINE_WINDOW_MS are not remembered. */
static void record_set_back(struct timeline *timeline, int64_t from_ms, int64_t to_ms)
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
    /* Only one jump is remembered. Of two separate jumps keep the smaller, because either may be undone. If both
     * went to about the same time, as with repeated boots with a wrong clock, they are one error: keep the larger. */
    bool is_repeated = to_ms - timeline->set_back_to_ms < LONG_PERIOD_MS;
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
    /* The last two points already have this revision, so the last can move forward. A verified point does not extend
     * a period that begins with an unverified one. */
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
        record_set_back(timeline, points[timeline->count - 1].ms, point.ms);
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

/* Rule 2, for the points from `from_ms` to `until_ms`. */
static void invalidate_period(struct timeline *timeline, int64_t from_ms, int64_t until_ms)
{
    bool is_long = until_ms - from_ms >= LONG_PERIOD_MS;
    int64_t next_ms = 0; /* the time of the first point after the period */
    size_t kept = 0;
    for (size_t i = 0; i < timeline->count; i++) {
        struct timeline_point point = timeline->points[i];
        bool is_inside = point.ms >= from_ms && point.ms <= until_ms;
        next_ms = next_ms == 0 && point.ms > until_ms ? point.ms : next_ms;
        point.confirmed_ms = is_inside ? 0 : point.confirmed_ms;
        if (!is_inside || is_long) {
            timeline->points[kept++] = point;
        }
    }
    timeline->count = kept;
    /* If the discarded period ended at a removed time, let it end at the next point instead. */
    if (!is_long && timeline->discarded_until_ms >= from_ms &&
        timeline->discarded_until_ms <= until_ms) {
        timeline->discarded_until_ms = next_ms;
    }
}

/* Rule 3. Returns true if it has invalidated points. */
static bool detect_clock_correction(struct timeline *timeline, int64_t now_ms)
{
    int64_t to_ms = timeline->set_back_to_ms;
    int64_t by_ms = timeline->set_back_by_ms;
    int64_t next_ms = now_ms;
    /* A gap between points that is as long as the jump is its correction. The gap follows the last point, or an
     * earlier one within the repeated period [to_ms, to_ms + by_ms), as in files of release 0.3. */
    for (size_t i = timeline->count; by_ms != 0 && i > 0; i--) {
        int64_t ms = timeline->points[i - 1].ms;
        if (ms >= to_ms && next_ms - ms >= by_ms - TIMELINE_STEP_MS &&
            (i == timeline->count || ms - to_ms < by_ms)) {
            invalidate_period(timeline, to_ms, ms);
            timeline->set_back_by_ms = 0;
            return true;
        }
        next_ms = ms;
    }
    /* A shorter gap after the last point may hide a partial correction. The jump then stays remembered. */
    int64_t last_ms = timeline->count == 0 ? 0 : timeline->points[timeline->count - 1].ms;
    int64_t gap_ms = now_ms - last_ms;
    if (last_ms >= to_ms && last_ms - to_ms < by_ms && gap_ms > TIMELINE_WINDOW_MS &&
        (gap_ms >= by_ms / CORRECTION_DIVISOR || gap_ms >= CORRECTION_MS)) {
        invalidate_period(timeline, to_ms, last_ms);
        return true;
    }
    return false;
}

void timeline_step(struct timeline *timeline, int64_t since_ms, int64_t from_ms, int64_t to_ms)
{
    /* The clock was still in the period that it repeats after being set back. */
    bool was_set_back = timeline->set_back_by_ms != 0 &&
                        from_ms - timeline->set_back_to_ms < timeline->set_back_by_ms;
    int64_t earlier_ms =
        timeline->count == 0 ? 0 : timeline->points[timeline_at(timeline, since_ms - 1)].ms;
    /* The gap in the points before `since_ms` is long enough for a forward jump that this one undoes. */
    bool had_jumped_forward = since_ms - earlier_ms >= from_ms - to_ms;
    invalidate_period(timeline, since_ms, from_ms);
    if (to_ms < from_ms) {
        record_set_back(timeline, from_ms, to_ms);
    } else {
        detect_clock_correction(timeline, to_ms);
    }
    /* If this jump does not undo a known one, earlier processes may have had the same wrong clock, so all points
     * become unverified. */
    bool undoes_known_jump = to_ms < from_ms ? had_jumped_forward : was_set_back;
    for (size_t i = 0; i < timeline->count && !undoes_known_jump; i++) {
        timeline->points[i].confirmed_ms = 0;
    }
}

bool timeline_resume(struct timeline *timeline, int64_t now_ms)
{
    const struct timeline_point *points = timeline->points;
    size_t count = timeline->count;
    if (count == 0 || points[count - 1].ms - now_ms <= TIMELINE_WINDOW_MS) {
        return detect_clock_correction(timeline, now_ms);
    }
    /* The last point is in the future, so either the former clock or this one is wrong. If the former, it was wrong
     * since the first gap as long as the difference, or else from the first point. */
    struct timeline_point last = points[count - 1];
    size_t at = 1;
    while (at < count && points[at].ms - points[at - 1].ms < last.ms - now_ms) {
        at++;
    }
    /* Leave unverified points alone: those of a backup are from another host's clock. */
    if (last.confirmed_ms != 0) {
        invalidate_period(timeline, points[at < count ? at : 0].ms, last.ms);
    }
    record_set_back(timeline, last.ms, now_ms);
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

static bool has_valid_crc(const uint8_t *record)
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
    size_t intact_len = at; /* excludes a confirmation whose point is torn */
    struct timeline_point confirmation = {0};
    if (file.len < at || !has_valid_crc(file.data) || get_le64(file.data) != MAGIC ||
        get_le64(file.data + 8) != cluster_id) {
        return 0;
    }
    while (file.len - at >= TIMELINE_RECORD_LEN && has_valid_crc(file.data + at)) {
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
        intact_len = at;
    }
    return intact_len;
}
