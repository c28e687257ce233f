#include "programs/common/restore_point.h"

#include "backup/latest.h"
#include "backup/lineage.h"
#include "backup/lookup.h"
#include "programs/common/input/time_text.h"

#include <inttypes.h>

/* File names have a precision of one second. */
#define PRECISION_MS 1000
/* A time this soon after the backup's last one is within the precision of file names and of polls. */
#define LAG_MS 2000

/* ---- the timeline ---------------------------------------------------------------------------- */

static void select_latest(struct ctl *ctl, struct restore_point *moment)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    char other[BACKUP_TIMELINE_LEN + 1];
    uint64_t highest = moment->folder.timeline;
    backup_select_latest(&moment->folder, moment->status.timeline,
                         env_now_wall(ctl->env) / (int64_t)NS_PER_MS);
    if (moment->folder.timeline != highest) {
        buf_printf(&ctl->err,
                   "Warning: timeline %s began while the clock was ahead. Timeline %s began after "
                   "it ended, and is treated as the newest; choose another with --timeline.\n",
                   backup_timeline_text(highest, other),
                   backup_timeline_text(moment->folder.timeline, id));
    }
}

FALLIBLE restore_point_open_timeline(struct ctl *ctl, const struct restore_point_wish *wish,
                                     struct restore_point *out, struct errbuf *why)
{
    struct disk *disk = ctl->env->disk;
    uint64_t timeline = 0;
    *out = (struct restore_point){0};
    /* A restore needs no status file, and an off-site copy has none. */
    (void)!backup_status_read(disk, wish->directory, &ctl->arena, &out->status, NULL);
    enum err err = backup_folder_open(disk, wish->directory, &out->folder, why);
    if (err == ERR_OK && wish->timeline[0] != '\0' &&
        (!backup_timeline_parse(slice_str(wish->timeline), &timeline) ||
         !backup_folder_select(&out->folder, timeline))) {
        err = errf(why, ERR_INVALID,
                   "%s has no timeline \"%s\"; `etcdctl backup list` shows the valid values for "
                   "--timeline",
                   wish->directory, wish->timeline);
    }
    if (err != ERR_OK) {
        restore_point_fini(out);
    } else if (wish->timeline[0] == '\0') {
        select_latest(ctl, out);
    }
    return err;
}

static bool has_revision(struct backup_folder *folder, int64_t revision)
{
    struct backup_span first;
    return backup_span_behind(folder, -1, &first) && first.first->last <= revision &&
           revision <= backup_folder_last(folder);
}

/* Selects the newest timeline whose range includes the revision. */
static void select_by_revision(struct ctl *ctl, struct backup_folder *folder, int64_t revision)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t newest = folder->timeline;
    uint64_t chosen = newest;
    size_t count = 0;
    for (bool has = backup_folder_select_first(folder); has;
         has = backup_folder_select_next(folder)) {
        if (has_revision(folder, revision)) {
            chosen = count > 0 && chosen == newest ? chosen : folder->timeline;
            count++;
        }
    }
    backup_folder_select(folder, chosen);
    if (count > 1) {
        buf_printf(&ctl->err,
                   "Warning: %zu timelines have a revision %" PRId64
                   ". Using the newest of them, %s; choose another with --timeline.\n",
                   count, revision, backup_timeline_text(chosen, id));
    } else if (chosen != newest) {
        buf_printf(&ctl->err, "Revision %" PRId64 " is in the older timeline %s.\n", revision,
                   backup_timeline_text(chosen, id));
    }
}

/* Timelines of different directories are ordered by the clocks of their services, which may be wrong. */
static void warn_if_not_latest(struct ctl *ctl, const struct backup_folder *folder)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    char other[BACKUP_TIMELINE_LEN + 1];
    int64_t now_ms = env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
    const struct backup_file *latest = NULL; /* of the files whose time is not in the future */
    int64_t own_ms = 0;
    for (size_t i = 0; i < folder->all_count; i++) {
        const struct backup_file *file = &folder->all[i];
        if (file->ms > now_ms + BACKUP_SKEW_MS) {
            continue;
        }
        if (file->timeline == folder->timeline) {
            own_ms = file->ms > own_ms ? file->ms : own_ms;
        } else if (latest == NULL || file->ms > latest->ms) {
            latest = file;
        }
    }
    bool is_from_future = backup_timeline_ms(folder->timeline) > now_ms + BACKUP_SKEW_MS;
    if (latest != NULL && latest->ms >= own_ms + (is_from_future ? 0 : 2 * PRECISION_MS)) {
        buf_printf(&ctl->err,
                   "Warning: using timeline %s, which started last, but timeline %s has later "
                   "timestamps. Check `etcdctl backup list`, and choose with --timeline.\n",
                   backup_timeline_text(folder->timeline, id),
                   backup_timeline_text(latest->timeline, other));
    }
}

static void warn_if_files_are_lost(struct ctl *ctl, const struct restore_point *moment)
{
    const struct backup_status *status = &moment->status;
    if (status->timeline == moment->folder.timeline &&
        status->covered.revision > moment->revision) {
        buf_printf(&ctl->err,
                   "Warning: the files of revisions %" PRId64 " to %" PRId64 " are missing.\n",
                   moment->revision + 1, status->covered.revision);
    } else if (status->timeline > moment->folder.timeline) {
        buf_append_str(
            &ctl->err,
            "Warning: `etcdctl backup run` has started a newer timeline, which has no files.\n");
    }
}

void restore_point_warn_of_lineage(struct ctl *ctl, struct backup_folder *folder)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t origin = 0;
    if (backup_lineage_is_broken(folder, &origin)) {
        buf_printf(
            &ctl->err,
            "Warning: timeline %s began with an empty or unrelated cluster. The earlier data "
            "is only in older timelines, and a restore requires --timeline.\n",
            backup_timeline_text(origin, id));
    }
}

static void list_choices(struct backup_folder *folder, struct buf *out)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t selected = folder->timeline;
    buf_append_str(out, "The backup has these timelines:\n");
    for (bool has = backup_folder_select_first(folder); has;
         has = backup_folder_select_next(folder)) {
        struct backup_span first;
        if (!backup_span_behind(folder, -1, &first)) {
            continue;
        }
        struct backup_span last = first;
        while (backup_span_behind(folder, last.last, &last)) {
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

/* Hosts that have lost their disks bootstrap an empty cluster, and the backup service follows it. */
static FALLIBLE check_lineage(struct ctl *ctl, struct backup_folder *folder, struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    uint64_t origin = 0;
    if (!backup_lineage_is_broken(folder, &origin)) {
        return ERR_OK;
    }
    /* A running service may have merged the file that proves the descent. The caller then starts again. */
    if (backup_folder_is_outdated(folder)) {
        return errf(why, ERR_NOT_FOUND, "%s: files were deleted while they were read",
                    folder->path);
    }
    list_choices(folder, &ctl->err);
    return errf(why, ERR_INVALID,
                "timeline %s began with an empty or unrelated cluster, and lacks data "
                "of the older timelines; choose the one to restore with --timeline",
                backup_timeline_text(origin, id));
}

/* ---- the revision ---------------------------------------------------------------------------- */

static void say_unknown(struct ctl *ctl, const struct backup_moment *found, int64_t ms)
{
    struct buf *err = &ctl->err;
    if (found->next_ms == 0 && ms >= found->point.ms + PRECISION_MS) {
        buf_printf(err, "The backup ends with revision %" PRId64 " of ", found->point.revision);
        time_text_print(found->point.ms, err);
        buf_append_str(err, ".\n");
    }
    if (found->is_uncertain) {
        buf_printf(err,
                   "The backup does not record the exact revision at that time. The nearest are "
                   "revision %" PRId64 " at ",
                   found->point.revision);
        time_text_print(found->point.ms, err);
        buf_printf(err, ", revision %" PRId64 " at ", found->next_revision);
        time_text_print(found->next_ms, err);
        buf_append_str(err, ". Using the earlier one.\n");
    }
}

static FALLIBLE refuse_gap(const struct backup_moment *found, struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    struct buf sides = {0};
    buf_printf(&sides, "revision %" PRId64 " at ", found->point.revision);
    time_text_print(found->point.ms, &sides);
    buf_printf(&sides, " and revision %" PRId64 " at ", found->next_revision);
    time_text_print(found->next_ms, &sides);
    enum err err =
        errf(why, ERR_INVALID,
             "the backup has no data for the requested time, which is in a gap (between %s). For "
             "the state before "
             "the gap, use --rev=%" PRId64 " --timeline=%s instead of --at",
             buf_cstr(&sides), found->point.revision, backup_timeline_text(found->timeline, id));
    buf_fini(&sides);
    return err;
}

static FALLIBLE find_time(struct ctl *ctl, const struct restore_point_wish *wish,
                          struct restore_point *out, struct errbuf *why)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    struct backup_moment found = {0};
    uint64_t expected = out->folder.timeline;
    int64_t now = env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
    TRY(time_text_parse(slice_str(wish->time), now, &out->ms, why));
    /* The time in a file's name is truncated to a second, and its revision is exact. */
    const char *slash = strrchr(wish->time, '/');
    struct backup_file file;
    if (backup_file_parse(slash == NULL ? wish->time : slash + 1, &file) &&
        (wish->timeline[0] == '\0' || file.timeline == expected)) {
        if (backup_folder_select(&out->folder, file.timeline)) {
            out->revision = file.last;
            out->is_covered = true;
            return ERR_OK;
        }
        backup_folder_select(&out->folder, expected);
    }
    TRY(backup_moment_at(&out->folder, out->ms, wish->timeline[0] == '\0', &found, why));
    /* An idle cluster produces no files, so only the status shows how long its last revision has been current. */
    const struct changefile_point *covered = &out->status.covered;
    if (found.next_ms == 0 && out->status.timeline == found.timeline &&
        covered->revision == found.point.revision && covered->ms > found.point.ms) {
        found.point.ms = covered->ms < out->ms ? covered->ms : out->ms;
    }
    bool is_unchanged =
        found.next_ms != 0 && !found.is_uncertain && found.next_revision == found.point.revision;
    out->current_ms = is_unchanged ? out->ms : found.point.ms;
    out->is_covered =
        found.next_ms != 0 ? !found.is_uncertain : out->ms < found.point.ms + PRECISION_MS;
    if (found.is_uncertain && wish->needs_exact_time) {
        return refuse_gap(&found, why);
    }
    out->is_past_end = found.next_ms == 0 && out->ms > found.point.ms + LAG_MS;
    say_unknown(ctl, &found, out->ms);
    if (found.timeline != expected) {
        buf_printf(&ctl->err, "That time is in the older timeline %s.\n",
                   backup_timeline_text(found.timeline, id));
    }
    out->revision = found.point.revision;
    return ERR_OK;
}

static FALLIBLE find_chain(struct restore_point *moment, struct errbuf *why)
{
    TRY(backup_chain_to(&moment->folder, moment->revision, &moment->chain, why));
    if (moment->ms != 0) {
        backup_chain_prefer_before(&moment->folder, moment->revision, moment->ms, &moment->chain);
    }
    return ERR_OK;
}

static FALLIBLE find(struct ctl *ctl, const struct restore_point_wish *wish,
                     struct restore_point *out, struct errbuf *why)
{
    bool is_any_timeline = wish->timeline[0] == '\0';
    out->revision = wish->revision == 0 ? INT64_MAX : wish->revision;
    if (wish->time[0] != '\0') {
        TRY(find_time(ctl, wish, out, why));
    } else if (wish->revision != 0 && is_any_timeline) {
        select_by_revision(ctl, &out->folder, wish->revision);
    }
    TRY(find_chain(out, why));
    if (wish->needs_lineage && is_any_timeline) {
        TRY(check_lineage(ctl, &out->folder, why));
    }
    if (out->revision == INT64_MAX) {
        out->revision = out->chain.last;
        if (is_any_timeline) {
            warn_if_not_latest(ctl, &out->folder);
            warn_if_files_are_lost(ctl, out);
        }
    }
    return ERR_OK;
}

FALLIBLE restore_point_open(struct ctl *ctl, const struct restore_point_wish *wish,
                            struct restore_point *out, struct errbuf *why)
{
    enum err err = ERR_OK;
    bool is_outdated = true;
    for (int i = 0; i < BACKUP_READ_TRIES && is_outdated; i++) {
        TRY(restore_point_open_timeline(ctl, wish, out, why));
        err = find(ctl, wish, out, why);
        is_outdated = restore_point_is_outdated(out, err);
        if (err != ERR_OK) {
            restore_point_fini(out);
        }
    }
    return err;
}

bool restore_point_is_outdated(struct restore_point *moment, enum err err)
{
    return err == ERR_NOT_FOUND && backup_folder_is_outdated(&moment->folder);
}

void restore_point_fini(struct restore_point *moment)
{
    backup_folder_fini(&moment->folder);
    backup_status_fini(&moment->status);
}

/* ---- corrupt files --------------------------------------------------------------------------- */

bool restore_point_avoid_unreadable(struct ctl *ctl, struct restore_point *moment,
                                    struct errbuf *why)
{
    struct backup_folder *folder = &moment->folder;
    if (folder->unreadable == NULL) {
        return false;
    }
    const struct backup_file bad = *folder->unreadable;
    bool *drops = arena_zalloc(&folder->arena, folder->all_count * sizeof(drops[0]));
    drops[folder->unreadable - folder->all] = true;
    backup_folder_forget(folder, drops);
    if (moment->chain.snapshot != NULL && find_chain(moment, NULL) != ERR_OK) {
        if (!bad.is_snapshot) {
            buf_printf(&ctl->err,
                       "Revisions up to %" PRId64 " can be restored without the corrupt file.\n",
                       bad.after);
        }
        return false;
    }
    buf_printf(&ctl->err, "Warning: %s\nContinuing without that file.%s\n", why->text,
               bad.is_snapshot ? " Users and roles are those of an older snapshot." : "");
    ctl__flush(ctl);
    return true;
}

FALLIBLE restore_point_check(struct env *env, const struct restore_point_wish *wish,
                             struct errbuf *why)
{
    struct ctl ctl = {.env = env};
    struct restore_point moment;
    arena_init(&ctl.arena);
    enum err err = restore_point_open(&ctl, wish, &moment, why);
    if (err == ERR_OK) {
        restore_point_fini(&moment);
    }
    buf_fini(&ctl.err);
    arena_fini(&ctl.arena);
    return err;
}
