/* A point is a recorded timestamp: a time and the revision that was current then. The lookup passes the points to
 * visit() in the order of timelines and revisions. Whenever two consecutive points enclose the wanted time, the
 * earlier one is a candidate. The result is the first of these that applies:
 *
 *   1. an error, if the time went back and two reliable candidates name different states
 *   2. the reliable candidate (lookup.h defines "reliable")
 *   3. the last point of the backup, if it is not after the wanted time
 *   4. the last unreliable candidate */
#include "backup/lookup.h"

#include <inttypes.h>

/* A running service records a point at least once per second while there are writes. */
#define DISTANCE_MAX_MS 5000
/* File names have a precision of one second. */
#define NAME_PRECISION_MS 1000
/* Times that go back by less than this are rounding, not a clock step. */
#define STEP_MIN_MS 2000

struct lookup {
    struct backup_folder *folder;
    int64_t ms; /* the wanted time */
    struct errbuf *why;
    struct backup_moment previous; /* the last point that was visited; point.ms 0: none */
    struct backup_moment closest;  /* the visited point with the latest time not after `ms` */
    struct backup_moment reliable;
    struct backup_moment unreliable;
    struct backup_moment conflicting; /* a second reliable result that disagrees with the first */
    bool has_gone_back;               /* the times went back after `reliable` was found */
};

static bool is_found(const struct backup_moment *moment)
{
    return moment->point.ms != 0;
}

static bool is_same_state(const struct backup_moment *a, const struct backup_moment *b)
{
    return a->timeline == b->timeline && a->point.revision == b->point.revision;
}

/* Sets the fields of `found` that describe the point after it. */
static void set_next_point(struct backup_moment *found, const struct backup_moment *next)
{
    found->next_ms = next->point.ms;
    found->next_revision = next->point.revision;
    /* The result is uncertain if the state changed between the two points, and the recording was interrupted,
     * however briefly, or the points are far apart. */
    bool is_interrupted = next->point.is_after_step || next->timeline != found->timeline;
    found->is_uncertain = !is_same_state(found, next) &&
                          (is_interrupted || found->next_ms - found->point.ms > DISTANCE_MAX_MS);
}

/* Records a candidate, given that the wanted time lies between the previous point and `next`. */
static void add_candidate(struct lookup *l, const struct backup_moment *next)
{
    struct backup_moment found = l->previous;
    bool is_steady = !next->point.is_after_step && next->timeline == found.timeline;
    /* After a clock step, prefer an earlier point whose time is closer: the clock may have run behind since then. */
    if (!is_steady && l->closest.point.ms > found.point.ms + STEP_MIN_MS) {
        found = l->closest;
    }
    set_next_point(&found, next);
    if (!is_steady || found.is_uncertain) {
        l->unreliable = found;
    } else if (l->has_gone_back && !is_same_state(&found, &l->reliable)) {
        l->conflicting = found;
    } else {
        l->reliable = found;
    }
}

/* Processes the next point. Skips one without a time, and one that an overlapping file repeats. */
static void visit(struct lookup *l, struct changefile_point point)
{
    const struct backup_moment next = {.timeline = l->folder->timeline, .point = point};
    const struct changefile_point *previous = &l->previous.point;
    bool is_repeated = next.timeline == l->previous.timeline && point.revision < previous->revision;
    if (point.ms == 0 || is_repeated) {
        return;
    }
    if (previous->ms != 0 && previous->ms <= l->ms && l->ms < point.ms) {
        add_candidate(l, &next);
    }
    if (is_found(&l->reliable) && point.ms + STEP_MIN_MS < previous->ms) {
        l->has_gone_back = true;
    }
    /* If the unreliable candidate's next point came from a clock that ran ahead, replace it with this closer one. */
    if (l->ms < point.ms && point.ms + STEP_MIN_MS < l->unreliable.next_ms) {
        set_next_point(&l->unreliable, &next);
    }
    if (point.ms <= l->ms && point.ms >= l->closest.point.ms) {
        l->closest = next;
    }
    l->previous = next;
}

static struct changefile_point point_of_name(const struct backup_file *file)
{
    return (struct changefile_point){.revision = file->last, .ms = file->ms};
}

/* Visits the points of a file that ends after the wanted time. If it also begins after it, the first point and
 * the name are enough. */
static FALLIBLE read_points(struct lookup *l, const struct backup_file *file)
{
    struct changefile_reader *reader = NULL;
    struct changefile_record record = {0};
    bool begins_later = false;
    bool is_first = true;
    bool lacks_end_time = false;
    TRY(changefile_reader_open(l->folder->disk, backup_folder_path(l->folder, file), &reader,
                               l->why));
    enum err err = ERR_OK;
    while (!begins_later && (err = changefile_reader_next(reader, &record, l->why)) == ERR_OK) {
        /* Files without checksums come from releases that kept the last time only in the name. */
        lacks_end_time = record.checksum == 0 && record.point.ms == 0;
        begins_later = is_first && record.point.ms > l->ms;
        is_first = is_first && record.point.ms == 0;
        visit(l, record.point);
    }
    changefile_reader_free(&reader);
    TRY(err == ERR_EOF ? ERR_OK : err);
    /* Let the name stand in for the skipped points, unless its time went back to before the wanted one, or for a
     * last time that the file lacks. */
    if ((begins_later || lacks_end_time) && (file->ms > l->ms || !begins_later)) {
        visit(l, point_of_name(file));
    }
    return ERR_OK;
}

/* Visits the points of a change file. If it ends before the wanted time, its name is enough. */
static FALLIBLE visit_changes(struct lookup *l, const struct backup_file *file)
{
    if (file->ms + NAME_PRECISION_MS <= l->ms) {
        visit(l, point_of_name(file));
        return ERR_OK;
    }
    bool is_needed = l->previous.point.ms <= l->ms;
    enum err err = read_points(l, file);
    /* Fall back to the name if an unreadable file begins after the wanted time, or a reliable candidate exists.
     * Corruption at a later time must not block the recovery of an earlier one. */
    if (err != ERR_OK && (!is_needed || is_found(&l->reliable))) {
        visit(l, point_of_name(file));
        return ERR_OK;
    }
    l->folder->unreadable = err == ERR_OK ? NULL : file;
    return err;
}

/* Visits a span, which is a snapshot and the history that follows it without a gap. */
static FALLIBLE visit_span(struct lookup *l, const struct backup_span *span)
{
    struct backup_folder *folder = l->folder;
    struct backup_chain chain;
    struct changefile_point point = point_of_name(span->first);
    point.is_after_step = true;
    visit(l, point);
    backup_chain_from(folder, span->first->last, span->changes == 0 ? 0 : INT64_MAX, &chain);
    for (size_t i = 0; i < chain.count; i++) {
        TRY(visit_changes(l, chain.changes[i]));
    }
    /* Visit the span's last time if no change file had it: an idle cluster produces only snapshots, and a snapshot
     * may precede the change file of its revision. */
    if (l->previous.point.ms < span->last_ms) {
        visit(l, (struct changefile_point){
                     .revision = span->last, .ms = span->last_ms, .is_after_step = true});
    }
    return ERR_OK;
}

static FALLIBLE visit_timeline(struct lookup *l)
{
    struct backup_folder *folder = l->folder;
    struct backup_span span = {.last = -1};
    while (backup_span_after(folder, span.last, &span)) {
        TRY(visit_span(l, &span));
    }
    /* Visit the change files after the last span, although no snapshot leads to them, so that their times do not
     * resolve to an older state. */
    for (size_t i = 0; i < folder->count; i++) {
        if (folder->files[i].last > span.last) {
            struct changefile_point point = point_of_name(&folder->files[i]);
            point.is_after_step = true;
            visit(l, point);
        }
    }
    return ERR_OK;
}

static FALLIBLE ambiguity_error(const struct lookup *l)
{
    char first[BACKUP_TIMELINE_LEN + 1];
    char second[BACKUP_TIMELINE_LEN + 1];
    if (l->reliable.timeline == l->conflicting.timeline) {
        return errf(
            l->why, ERR_INVALID,
            "%s: the time is ambiguous because the clock was set back: it means revision %" PRId64
            " or %" PRId64 "; specify a revision",
            l->folder->path, l->reliable.point.revision, l->conflicting.point.revision);
    }
    return errf(l->why, ERR_INVALID,
                "%s: the time is ambiguous: the cluster was restored, and the backup has two "
                "histories for that time (timelines %s and %s); choose one with --timeline",
                l->folder->path, backup_timeline_text(l->reliable.timeline, first),
                backup_timeline_text(l->conflicting.timeline, second));
}

FALLIBLE backup_moment_at(struct backup_folder *folder, int64_t ms, bool in_all_timelines,
                          struct backup_moment *out, struct errbuf *why)
{
    struct lookup l = {.folder = folder, .ms = ms, .why = why};
    if (in_all_timelines) {
        backup_folder_select_first(folder);
    }
    if (folder->count == 0) {
        return errf(why, ERR_NOT_FOUND, "%s: the directory contains no backup snapshot",
                    folder->path);
    }
    const char *first = folder->files[0].name;
    do {
        TRY(visit_timeline(&l));
    } while (in_all_timelines && backup_folder_select_next(folder));
    if (is_found(&l.conflicting)) {
        return ambiguity_error(&l);
    }
    *out = is_found(&l.reliable)       ? l.reliable
           : l.previous.point.ms <= ms ? l.previous
                                       : l.unreliable;
    if (!is_found(out)) {
        return errf(
            why, ERR_NOT_FOUND,
            "%s: the requested time or revision is older than the backup, whose oldest file is %s",
            folder->path, first);
    }
    backup_folder_select(folder, out->timeline);
    return ERR_OK;
}
