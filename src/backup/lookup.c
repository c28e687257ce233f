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
    int64_t ms;
    struct errbuf *why;
    struct backup_moment previous; /* the last point that was visited; point.ms 0: none */
    struct backup_moment closest;  /* the visited point with the latest time not after `ms` */
    struct backup_moment reliable;
    struct backup_moment unreliable;
    struct backup_moment rival; /* a second reliable result that disagrees with the first */
    bool has_gone_back;         /* the times went back after `reliable` was found */
};

static bool is_found(const struct backup_moment *moment)
{
    return moment->point.ms != 0;
}

static bool is_same_state(const struct backup_moment *a, const struct backup_moment *b)
{
    return a->timeline == b->timeline && a->point.revision == b->point.revision;
}

static void end_pair(struct backup_moment *found, const struct backup_moment *next)
{
    found->next_ms = next->point.ms;
    found->next_revision = next->point.revision;
    /* After a gap, the changes in between are missing, however short it was. */
    bool is_interrupted = next->point.is_after_step || next->timeline != found->timeline;
    found->is_uncertain = !is_same_state(found, next) &&
                          (is_interrupted || found->next_ms - found->point.ms > DISTANCE_MAX_MS);
}

/* The wanted time lies between the previous point and `next`. */
static void enclose(struct lookup *l, const struct backup_moment *next)
{
    struct backup_moment found = l->previous;
    bool is_steady = !next->point.is_after_step && next->timeline == found.timeline;
    /* If the clock ran behind and was then corrected, a point from before that error is closer. */
    if (!is_steady && l->closest.point.ms > found.point.ms + STEP_MIN_MS) {
        found = l->closest;
    }
    end_pair(&found, next);
    if (!is_steady || found.is_uncertain) {
        l->unreliable = found;
    } else if (l->has_gone_back && !is_same_state(&found, &l->reliable)) {
        l->rival = found;
    } else {
        l->reliable = found;
    }
}

static void visit(struct lookup *l, struct changefile_point point)
{
    const struct backup_moment next = {.timeline = l->folder->timeline, .point = point};
    const struct changefile_point *previous = &l->previous.point;
    bool is_repeated = next.timeline == l->previous.timeline && point.revision < previous->revision;
    if (point.ms == 0 || is_repeated) {
        return;
    }
    if (previous->ms != 0 && previous->ms <= l->ms && l->ms < point.ms) {
        enclose(l, &next);
    }
    if (is_found(&l->reliable) && point.ms + STEP_MIN_MS < previous->ms) {
        l->has_gone_back = true;
    }
    /* The pair that was found ended at a time from a clock that ran ahead. This point is closer. */
    if (l->ms < point.ms && point.ms + STEP_MIN_MS < l->unreliable.next_ms) {
        end_pair(&l->unreliable, &next);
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
    bool is_later = false;
    bool is_first = true;
    bool needs_name = false;
    TRY(changefile_reader_open(l->folder->disk, backup_folder_path(l->folder, file), &reader,
                               l->why));
    enum err err = ERR_OK;
    while (!is_later && (err = changefile_reader_next(reader, &record, l->why)) == ERR_OK) {
        /* Files without checksums come from releases that kept the last time only in the name. */
        needs_name = record.checksum == 0 && record.point.ms == 0;
        is_later = is_first && record.point.ms > l->ms;
        is_first = is_first && record.point.ms == 0;
        visit(l, record.point);
    }
    changefile_reader_free(&reader);
    TRY(err == ERR_EOF ? ERR_OK : err);
    if ((is_later || needs_name) && (file->ms > l->ms || !is_later)) {
        visit(l, point_of_name(file));
    }
    return ERR_OK;
}

static FALLIBLE visit_changes(struct lookup *l, const struct backup_file *file)
{
    if (file->ms + NAME_PRECISION_MS <= l->ms) {
        visit(l, point_of_name(file));
        return ERR_OK;
    }
    bool is_needed = l->previous.point.ms <= l->ms;
    enum err err = read_points(l, file);
    /* A corrupt file from a later time must not block the recovery of an earlier one. */
    if (err != ERR_OK && (!is_needed || is_found(&l->reliable))) {
        visit(l, point_of_name(file));
        return ERR_OK;
    }
    l->folder->unreadable = err == ERR_OK ? NULL : file;
    return err;
}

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
    /* An idle cluster produces only snapshots, and a snapshot may precede the change file of its revision. */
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
    /* Change files after the last span have no snapshot. Their times must not resolve to an older state. */
    for (size_t i = 0; i < folder->count; i++) {
        if (folder->files[i].last > span.last) {
            struct changefile_point point = point_of_name(&folder->files[i]);
            point.is_after_step = true;
            visit(l, point);
        }
    }
    return ERR_OK;
}

static FALLIBLE ambiguous(const struct lookup *l)
{
    char first[BACKUP_TIMELINE_LEN + 1];
    char second[BACKUP_TIMELINE_LEN + 1];
    if (l->reliable.timeline == l->rival.timeline) {
        return errf(
            l->why, ERR_INVALID,
            "%s: the time is ambiguous because the clock was set back: it means revision %" PRId64
            " or %" PRId64 "; specify a revision",
            l->folder->path, l->reliable.point.revision, l->rival.point.revision);
    }
    return errf(l->why, ERR_INVALID,
                "%s: the time is ambiguous: the cluster was restored, and the backup has two "
                "histories for that time (timelines %s and %s); choose one with --timeline",
                l->folder->path, backup_timeline_text(l->reliable.timeline, first),
                backup_timeline_text(l->rival.timeline, second));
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
    if (is_found(&l.rival)) {
        return ambiguous(&l);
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
