/* resolve() has the steps:
 *
 * 1. Select the timeline and the revision, from the requested time or revision, or else the newest.
 * 2. Find the chain that leads to that revision.
 * 3. Fail if the result is probably not what the operator wants: the timeline began with an empty or unrelated
 *    cluster (a "broken lineage"), newer files are missing, or the snapshot with the right users is missing.
 *
 * The terms of backup/folder.h: a timeline is one history of the cluster, and a folder has one selected at a time. A
 * chain is a snapshot and the change files after it. A span is a range of revisions without a gap;
 * `span.first->last` is its first revision. An "offer" is the corrected command line that an error suggests. */
#include "programs/common/restore_point.h"

#include "backup/ends.h"
#include "backup/latest.h"
#include "backup/lineage.h"
#include "backup/lookup.h"
#include "programs/common/input/time_text.h"
#include "programs/common/outcome.h"

#include <inttypes.h>

/* File names have a precision of one second. */
#define PRECISION_MS 1000

/* ---- offers ---------------------------------------------------------------------------------- */

/* Appends advice to the error message. If both do not fit, as with a long path, the message is truncated. */
static void add_advice(struct errbuf *why, const char *advice)
{
    const struct errbuf cause = *why;
    int room = (int)(sizeof(cause.text) - strlen(advice) - strlen("; ") - 1);
    errf(why, ERR_INVALID, "%.*s; %s", room, cause.text, advice);
}

const char *restore_point_offer(struct ctl *ctl, enum restore_point_use use, uint64_t timeline,
                                int64_t revision)
{
    static const char *const selectors[] = {"at",          "rev",     "timeline",
                                            "to-revision", "to-time", NULL};
    char id[BACKUP_TIMELINE_LEN + 1];
    const char *flags = arena_printf(&ctl->arena, "--%s=%" PRId64 " --timeline=%s",
                                     use == RESTORE_POINT_RESTORE ? "to-revision" : "rev", revision,
                                     backup_timeline_text(timeline, id));
    ctl__offer(ctl, selectors, flags);
    return flags;
}

void restore_point_offer_older_users(struct ctl *ctl, struct errbuf *why)
{
    ctl__offer(ctl, (const char *const[]){"accept-older-users", NULL}, "--accept-older-users");
    add_advice(why, "for the same keys with the users and roles of an older snapshot, add "
                    "--accept-older-users");
}

static void list_timelines(struct backup_folder *folder, struct buf *out)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t selected = folder->timeline;
    buf_append_str(out, "The backup has these timelines:\n");
    for (bool has = backup_folder_select_first(folder); has;
         has = backup_folder_select_next(folder)) {
        struct backup_span first;
        if (!backup_span_after(folder, -1, &first)) {
            continue;
        }
        struct backup_span last = first;
        while (backup_span_after(folder, last.last, &last)) {
        }
        buf_printf(out, "  --timeline=%s  revisions %" PRId64 " to %" PRId64 ", from ",
                   backup_timeline_text(folder->timeline, id), first.first->last, last.last);
        time_text_print(first.first->ms, out);
        buf_append_str(out, " to ");
        time_text_print(last.last_ms, out);
        buf_append_byte(out, '\n');
    }
    backup_folder_select(folder, selected);
}

/* Lists the timelines and fails with `cause`, because only the operator can choose one. */
static FALLIBLE fail_ambiguous_timeline(struct ctl *ctl, struct backup_folder *folder,
                                        const char *cause, struct errbuf *why)
{
    list_timelines(folder, &ctl->err);
    return errf(why, ERR_INVALID, "%s; choose the one to restore with --timeline", cause);
}

/* ---- the timeline ---------------------------------------------------------------------------- */

/* Selects the newest timeline, and prints a note if that is not the one with the highest ID. */
static void select_latest(struct ctl *ctl, struct restore_point *point)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    char other[BACKUP_TIMELINE_LEN + 1];
    uint64_t highest = point->folder.timeline;
    backup_select_latest(&point->folder, point->status.timeline,
                         env_now_wall(ctl->env) / (int64_t)NS_PER_MS);
    if (point->folder.timeline != highest) {
        outcome_note(ctl,
                     "timeline %s began while the clock was ahead. Timeline %s began after "
                     "it ended, and is treated as the newest; choose another with --timeline.",
                     backup_timeline_text(highest, other),
                     backup_timeline_text(point->folder.timeline, id));
    }
}

static FALLIBLE open_timeline(struct ctl *ctl, const struct restore_point_request *request,
                              struct restore_point *out, struct errbuf *why)
{
    struct disk *disk = ctl->env->disk;
    uint64_t timeline = 0;
    *out = (struct restore_point){.request = request};
    ctl->offer = NULL; /* left by an earlier attempt */
    /* A restore needs no status file, and an off-site copy has none. */
    (void)!backup_status_read(disk, request->directory, &ctl->arena, &out->status, NULL);
    enum err err = backup_folder_open(disk, request->directory, &out->folder, why);
    if (err == ERR_OK && request->timeline[0] != '\0' &&
        (!backup_timeline_parse(slice_str(request->timeline), &timeline) ||
         !backup_folder_select(&out->folder, timeline))) {
        err = errf(why, ERR_INVALID,
                   "%s has no timeline \"%s\"; `etcdctl backup list` shows the valid values for "
                   "--timeline",
                   request->directory, request->timeline);
    }
    if (err != ERR_OK) {
        restore_point_fini(out);
    } else if (request->timeline[0] == '\0') {
        select_latest(ctl, out);
    }
    return err;
}

static bool starts_at_or_before(struct backup_folder *folder, int64_t revision)
{
    struct backup_span first;
    return backup_span_after(folder, -1, &first) && first.first->last <= revision;
}

/* Selects the timeline whose range includes the revision, or else the last one that ends before it. */
static FALLIBLE select_by_revision(struct ctl *ctl, struct backup_folder *folder, int64_t revision,
                                   struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t newest = folder->timeline;
    uint64_t chosen = newest;
    size_t count = 0;
    for (bool has = backup_folder_select_first(folder); has;
         has = backup_folder_select_next(folder)) {
        bool has_revision = revision <= backup_folder_last(folder);
        if (starts_at_or_before(folder, revision) && (has_revision || count == 0)) {
            chosen = folder->timeline;
            count += has_revision;
        }
    }
    backup_folder_select(folder, chosen);
    if (count > 1) {
        return fail_ambiguous_timeline(
            ctl, folder,
            arena_printf(&ctl->arena, "%zu timelines have a revision %" PRId64, count, revision),
            why);
    }
    if (count == 1 && chosen != newest) {
        buf_printf(&ctl->err, "Revision %" PRId64 " is in the older timeline %s.\n", revision,
                   backup_timeline_text(chosen, id));
    }
    return ERR_OK;
}

/* Fails if another timeline has files that are clearly later than those of the selected one. Timelines of different
 * directories are ordered by the clocks of their services, which may be wrong. */
static FALLIBLE check_no_later_timeline(struct ctl *ctl, struct backup_folder *folder,
                                        struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    char other[BACKUP_TIMELINE_LEN + 1];
    int64_t now_ms = env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
    /* the latest file of another timeline; future times are ignored */
    const struct backup_file *latest = NULL;
    int64_t own_ms = 0; /* the time of the selected timeline's latest file */
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        if (file->ms > now_ms + BACKUP_SKEW_MS) {
            continue;
        }
        if (file->timeline == folder->timeline) {
            own_ms = MAX(file->ms, own_ms);
        } else if (latest == NULL || file->ms > latest->ms) {
            latest = file;
        }
    }
    bool is_from_future = backup_timeline_ms(folder->timeline) > now_ms + BACKUP_SKEW_MS;
    if (latest == NULL || latest->ms < own_ms + (is_from_future ? 0 : 2 * PRECISION_MS)) {
        return ERR_OK;
    }
    return fail_ambiguous_timeline(
        ctl, folder,
        arena_printf(&ctl->arena, "timeline %s started last, but timeline %s has later timestamps",
                     backup_timeline_text(folder->timeline, id),
                     backup_timeline_text(latest->timeline, other)),
        why);
}

void restore_point_warn_of_lineage(struct ctl *ctl, struct backup_folder *folder)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t origin = 0;
    if (backup_lineage_is_broken(folder, &origin)) {
        outcome_note(ctl,
                     "timeline %s began with an empty or unrelated cluster. The earlier data "
                     "is only in older timelines, and a restore requires --timeline.",
                     backup_timeline_text(origin, id));
    }
}

/* Fails a restore without --timeline if the timeline began with an empty or unrelated cluster. That happens when
 * hosts that have lost their disks bootstrap a new cluster, and the backup service follows it. */
static FALLIBLE check_lineage(struct ctl *ctl, struct restore_point *point, struct errbuf *why)
{
    struct backup_folder *folder = &point->folder;
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t origin = 0;
    if (point->request->use != RESTORE_POINT_RESTORE || point->request->timeline[0] != '\0' ||
        !backup_lineage_is_broken(folder, &origin)) {
        return ERR_OK;
    }
    /* A running service may have merged the file that proves the lineage. The caller then starts again. */
    if (backup_folder_is_outdated(folder)) {
        return errf(why, ERR_NOT_FOUND, "%s: files were deleted while they were read",
                    folder->path);
    }
    return fail_ambiguous_timeline(
        ctl, folder,
        arena_printf(&ctl->arena,
                     "timeline %s began with an empty or unrelated cluster, "
                     "and lacks data of the older timelines",
                     backup_timeline_text(origin, id)),
        why);
}

/* ---- the revision ---------------------------------------------------------------------------- */

/* Offers the last revision up to `wanted` that the selected timeline can restore, or else its first one.
 * It always returns an error, normally `err`. */
static enum err offer_nearest(struct ctl *ctl, struct restore_point *point, int64_t wanted,
                              enum err err, struct errbuf *why)
{
    struct backup_span span;
    struct backup_span next;
    /* Check the lineage first: the offer includes --timeline, which would bypass that check. */
    TRY(check_lineage(ctl, point, why));
    if (!backup_span_after(&point->folder, -1, &span)) {
        return err;
    }
    while (backup_span_after(&point->folder, span.last, &next) && next.first->last <= wanted) {
        span = next;
    }
    int64_t nearest = wanted < span.first->last ? span.first->last : MIN(wanted, span.last);
    const char *flags =
        restore_point_offer(ctl, point->request->use, point->folder.timeline, nearest);
    add_advice(why, arena_printf(&ctl->arena, "for the nearest state, use %s%s", flags,
                                 point->ms != 0 ? " instead of the time" : ""));
    return err;
}

static FALLIBLE fail_time_not_covered(struct ctl *ctl, struct restore_point *point,
                                      const struct backup_moment *found, struct errbuf *why)
{
    struct buf text = {0};
    buf_printf(&text, "%s revision %" PRId64 " at ",
               found->next_ms == 0 ? "after its end with" : "in a gap between",
               found->point.revision);
    time_text_print(found->point.ms, &text);
    if (found->next_ms != 0) {
        buf_printf(&text, " and revision %" PRId64 " at ", found->next_revision);
        time_text_print(found->next_ms, &text);
    }
    errf(why, ERR_INVALID, "the backup has no data for the requested time, which is %s",
         buf_cstr(&text));
    buf_fini(&text);
    return offer_nearest(ctl, point, found->point.revision, ERR_INVALID, why);
}

/* Finds the recorded times before and after point->ms. If a file is unreadable or the backup begins later, the error
 * offers the nearest state. */
static FALLIBLE look_up_time(struct ctl *ctl, struct restore_point *point,
                             struct backup_moment *out, struct errbuf *why)
{
    struct backup_folder *folder = &point->folder;
    bool is_any_timeline = point->request->timeline[0] == '\0';
    enum err err = backup_moment_at(folder, point->ms, is_any_timeline, out, why);
    if (err == ERR_OK || err == ERR_INVALID) {
        return err;
    }
    if (folder->unreadable != NULL) {
        return offer_nearest(ctl, point, folder->unreadable->after, err, why);
    }
    if (is_any_timeline) {
        backup_folder_select_first(folder);
    }
    return offer_nearest(ctl, point, 0, err, why);
}

/* Selects the timeline and the revision that were current at request->time. A time in a gap is an error, and so is
 * one after the backup's end, except for RESTORE_POINT_UNDO. */
static FALLIBLE resolve_time(struct ctl *ctl, const struct restore_point_request *request,
                             struct restore_point *out, struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    struct backup_moment found = {0};
    uint64_t expected = out->folder.timeline;
    int64_t now = env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
    TRY(time_text_parse(slice_str(request->time), now, &out->ms, why));
    /* The time may be the name of a backup file. Use that file's revision, because its time is truncated to a
     * second. */
    const char *slash = strrchr(request->time, '/');
    struct backup_file file;
    if (backup_file_parse(slash == NULL ? request->time : slash + 1, &file) &&
        (request->timeline[0] == '\0' || file.timeline == expected)) {
        if (backup_folder_select(&out->folder, file.timeline)) {
            out->revision = file.last;
            return ERR_OK;
        }
        backup_folder_select(&out->folder, expected);
    }
    TRY(look_up_time(ctl, out, &found, why));
    /* An idle cluster produces no files, so only the status shows how long its last revision has been current. */
    const struct changefile_point *covered = &out->status.covered;
    if (found.next_ms == 0 && out->status.timeline == found.timeline &&
        covered->revision == found.point.revision && covered->ms > found.point.ms) {
        found.point.ms = MIN(covered->ms, out->ms);
    }
    /* `found.point` is the last record up to the time, and `next_ms` is the time of the next record, or 0. */
    bool is_unchanged =
        found.next_ms != 0 && !found.is_uncertain && found.next_revision == found.point.revision;
    out->current_ms = is_unchanged ? out->ms : found.point.ms;
    /* The time is covered if it lies between two reliable records, or in the same second as a record, so that a time
     * from `backup list` selects that record. */
    bool is_covered = (found.next_ms != 0 && !found.is_uncertain) ||
                      out->ms / PRECISION_MS == found.point.ms / PRECISION_MS;
    out->is_past_end = !is_covered && found.next_ms == 0;
    if (!is_covered && !(out->is_past_end && request->use == RESTORE_POINT_UNDO)) {
        return fail_time_not_covered(ctl, out, &found, why);
    }
    if (found.timeline != expected) {
        buf_printf(&ctl->err, "That time is in the older timeline %s.\n",
                   backup_timeline_text(found.timeline, id));
    }
    out->revision = found.point.revision;
    return ERR_OK;
}

static FALLIBLE find_chain(struct restore_point *point, struct errbuf *why)
{
    TRY(backup_chain_to(&point->folder, point->revision, &point->chain, why));
    if (point->ms != 0) {
        backup_chain_avoid_later_snapshot(&point->folder, point->revision, point->ms,
                                          &point->chain);
    }
    return ERR_OK;
}

/* Fails unless the selected state is really the newest one. `recorded` is the last revision that the timeline should
 * have; the service reports a file only after it has stored it. */
static FALLIBLE check_nothing_newer(struct ctl *ctl, struct restore_point *point, int64_t recorded,
                                    struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    const struct backup_status *status = &point->status;
    if (recorded > point->revision) {
        errf(why, ERR_INVALID, "%s: the files of revisions %" PRId64 " to %" PRId64 " are missing",
             point->folder.path, point->revision + 1, recorded);
    } else if (point->request->timeline[0] != '\0' || status->timeline == point->folder.timeline) {
        return ERR_OK;
    } else if (status->timeline > point->folder.timeline && backup_end_of_status(status).last > 0) {
        errf(why, ERR_INVALID, "%s: the files of the newest timeline, %s, are missing",
             point->folder.path, backup_timeline_text(status->timeline, id));
    } else {
        return check_no_later_timeline(ctl, &point->folder, why);
    }
    return offer_nearest(ctl, point, point->revision, ERR_INVALID, why);
}

/* Returns true if the restore needs users and would skip the `lost` snapshot. Only snapshots record users and roles,
 * so the lost snapshot may have had different ones. */
static bool lacks_users(const struct restore_point *point, struct changefile_point lost)
{
    return point->request->needs_users &&
           backup_chain_skips_snapshot(&point->chain, point->revision, point->ms, lost);
}

static FALLIBLE resolve(struct ctl *ctl, const struct restore_point_request *request,
                        struct restore_point *out, struct errbuf *why)
{
    bool is_any_timeline = request->timeline[0] == '\0';
    /* INT64_MAX: the newest */
    out->revision = request->revision == 0 ? INT64_MAX : request->revision;
    if (request->time[0] != '\0') {
        TRY(resolve_time(ctl, request, out, why));
    } else if (request->revision != 0 && is_any_timeline) {
        TRY(select_by_revision(ctl, &out->folder, request->revision, why));
    }
    enum err err = find_chain(out, why);
    if (err != ERR_OK) {
        return offer_nearest(ctl, out, out->revision, err, why);
    }
    TRY(check_lineage(ctl, out, why));
    const struct backup_end end = backup_end_expected(&out->folder, &out->status);
    if (out->revision == INT64_MAX) {
        out->revision = out->chain.last;
        TRY(check_nothing_newer(ctl, out, end.last, why));
    }
    if (lacks_users(out, end.snapshot)) {
        errf(why, ERR_INVALID, "%s: the snapshot of revision %" PRId64 " is missing",
             out->folder.path, end.snapshot.revision);
        restore_point_offer_older_users(ctl, why);
        return ERR_INVALID;
    }
    return ERR_OK;
}

FALLIBLE restore_point_open(struct ctl *ctl, const struct restore_point_request *request,
                            struct restore_point *out, struct errbuf *why)
{
    enum err err = ERR_OK;
    bool is_outdated = true;
    for (int i = 0; i < BACKUP_READ_TRIES && is_outdated; i++) {
        TRY(open_timeline(ctl, request, out, why));
        err = resolve(ctl, request, out, why);
        is_outdated = restore_point_is_outdated(out, err);
        if (err != ERR_OK) {
            restore_point_fini(out);
        }
    }
    return err;
}

bool restore_point_is_outdated(struct restore_point *point, enum err err)
{
    return err == ERR_NOT_FOUND && backup_folder_is_outdated(&point->folder);
}

void restore_point_fini(struct restore_point *point)
{
    backup_folder_fini(&point->folder);
    backup_status_fini(&point->status);
}

/* ---- corrupt files --------------------------------------------------------------------------- */

bool restore_point_avoid_unreadable(struct ctl *ctl, struct restore_point *point,
                                    struct errbuf *why)
{
    struct backup_folder *folder = &point->folder;
    if (folder->unreadable == NULL) {
        return false;
    }
    const struct backup_file bad = *folder->unreadable;
    bool *drops = arena_zalloc(&folder->arena, folder->all_count * sizeof(drops[0]));
    drops[folder->unreadable - folder->all] = true;
    backup_folder_forget(folder, drops);
    if (find_chain(point, NULL) != ERR_OK) {
        (void)!offer_nearest(ctl, point, point->revision, ERR_CORRUPT, why);
        return false;
    }
    if (bad.is_snapshot && bad.timeline == folder->timeline &&
        lacks_users(point, (struct changefile_point){.revision = bad.last, .ms = bad.ms})) {
        restore_point_offer_older_users(ctl, why);
        return false;
    }
    outcome_note(ctl, "%s; continuing without that file, because others give the same state.",
                 why->text);
    ctl__flush(ctl);
    return true;
}

/* ---- without output -------------------------------------------------------------------------- */

FALLIBLE restore_point_try(struct env *env, const struct restore_point_request *request,
                           restore_point_use_fn *use, const void *ctx, struct errbuf *why)
{
    struct ctl ctl = {.env = env, .outcome = outcome_new()};
    struct restore_point point;
    arena_init(&ctl.arena);
    enum err err = restore_point_open(&ctl, request, &point, why);
    if (err == ERR_OK) {
        err = use == NULL ? ERR_OK : use(ctx, &point, why);
        restore_point_fini(&point);
    }
    outcome_free(&ctl.outcome);
    buf_fini(&ctl.err);
    arena_fini(&ctl.arena);
    return err;
}

FALLIBLE restore_point_check(struct env *env, const struct restore_point_request *request,
                             struct errbuf *why)
{
    return restore_point_try(env, request, NULL, NULL, why);
}
