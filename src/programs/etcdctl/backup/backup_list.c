/* `etcdctl backup list` and `backup status` describe the contents of a backup directory. They contact no server.
 *
 * A timeline is one history of the cluster; a restore of the cluster starts a new one. A span is a range of
 * revisions that can all be restored, starting at a snapshot. A gap is the missing revisions after a span. The
 * backup_folder functions work on the timeline that is currently selected. */
#include "backup/ends.h"
#include "backup/folder.h"
#include "backup/latest.h"
#include "backup/status.h"
#include "backup/thinning.h"
#include "base/text/json_writer.h"
#include "cli/humanize.h"
#include "programs/backup_service/backup_service.h"
#include "programs/common/ctl.h"
#include "programs/common/input/time_text.h"
#include "programs/common/output/readable.h"
#include "programs/common/restore_point.h"

#include "programs/etcdctl/backup/backup_commands.h"

#include <inttypes.h>

#define MS_PER_SEC 1000
#define HOUR_MS 3600000

/* An opened backup directory: its files, and what the backup service has recorded about them. */
struct backup_dir {
    struct backup_folder folder;
    struct backup_status status;
    struct ledger ledger; /* snapshots that are announced for deletion */
    enum err status_err;  /* of reading the status file, which only `list` can do without */
    struct errbuf status_why;
};

static FALLIBLE backup_dir_open(struct ctl *ctl, const char *path, struct backup_dir *out,
                                struct errbuf *why)
{
    struct disk *disk = ctl->env->disk;
    out->status_err = backup_status_read(disk, path, &ctl->arena, &out->status, &out->status_why);
    if (out->status_err == ERR_NOT_FOUND) {
        errf(&out->status_why, ERR_NOT_FOUND,
             "%s has no backup status file: `etcdctl backup run` has not used this directory",
             path);
    }
    enum err err = backup_folder_open(disk, path, &out->folder, why);
    if (err != ERR_OK) {
        backup_status_fini(&out->status);
        return err;
    }
    ledger_read(&out->folder, &out->ledger);
    return ERR_OK;
}

static int open_from_args(struct ctl *ctl, const struct command_call *call, struct backup_dir *out)
{
    struct errbuf why = {{0}};
    if (pflag_narg(call->flags) != 1) {
        return ctl__fail(ctl, CTL_BAD_ARGS, "backup %s requires one argument: the backup directory",
                         command_of(call->path)->name);
    }
    int code = ctl__setup(ctl, call);
    if (code == CTL_OK && ctl->printer.format != PRINT_JSON &&
        ctl->printer.format != PRINT_SIMPLE) {
        return ctl__shown(ctl, ERR_UNSUPPORTED);
    }
    if (code == CTL_OK && backup_dir_open(ctl, pflag_arg(call->flags, 0), out, &why) != ERR_OK) {
        return ctl__fail(ctl, CTL_ERROR, "%s", why.text);
    }
    return code;
}

static void backup_dir_fini(struct backup_dir *backup_dir)
{
    backup_folder_fini(&backup_dir->folder);
    backup_status_fini(&backup_dir->status);
    ledger_fini(&backup_dir->ledger);
}

/* Returns true and the missing revisions if there is a gap after `span`: before the next span, or at the end of the
 * timeline if the backup should reach further than its files do. */
static bool find_gap(struct backup_dir *backup_dir, const struct backup_span *span,
                     int64_t *first_out, int64_t *last_out)
{
    if (backup_gap_after(&backup_dir->folder, span, first_out, last_out)) {
        return true;
    }
    if (span->last != backup_folder_last(&backup_dir->folder)) {
        return false;
    }
    *first_out = span->last + 1;
    *last_out = backup_end_expected(&backup_dir->folder, &backup_dir->status).last;
    return *first_out <= *last_out;
}

/* ---- list ------------------------------------------------------------------------------------ */

static void json_revision_time(const char *name, int64_t revision, int64_t ms,
                               struct json_writer *json)
{
    json_open_object(json, name);
    json_put_i64(json, "revision", revision);
    json_put_formatted(json, "time", time_text_print_utc, ms);
    json_close(json);
}

static void json_span(struct backup_dir *backup_dir, const struct backup_span *span,
                      struct json_writer *json)
{
    int64_t first = 0;
    int64_t last = 0;
    char id[BACKUP_TIMELINE_LEN + 1];
    json_open_object(json, nullptr);
    json_put_str(json, "timeline", backup_timeline_text(backup_dir->folder.timeline, id));
    json_revision_time("from", span->first->last, span->first->ms, json);
    json_revision_time("to", span->last, span->last_ms, json);
    json_put_u64(json, "bytes", span->size);
    json_open_array(json, "snapshots");
    for (size_t i = 0; i < backup_dir->folder.count; i++) {
        const struct backup_file *file = &backup_dir->folder.files[i];
        if (file->is_snapshot && file->last >= span->first->last && file->last <= span->last) {
            json_put_str(json, nullptr, file->name);
        }
    }
    json_close(json);
    if (find_gap(backup_dir, span, &first, &last)) {
        json_open_object(json, "missing_behind");
        json_put_i64(json, "first", first);
        json_put_i64(json, "last", last);
        json_close(json);
    }
    json_close(json);
}

static void show_span_row(struct backup_dir *backup_dir, const struct backup_span *span,
                          struct buf *out)
{
    struct buf revisions = {0};
    struct buf size = {0};
    char id[BACKUP_TIMELINE_LEN + 1];
    int64_t first = 0;
    int64_t last = 0;
    buf_printf(&revisions, "%" PRId64, span->first->last);
    if (span->last > span->first->last) {
        buf_printf(&revisions, "-%" PRId64, span->last);
    }
    humanize_bytes(span->size, &size);
    time_text_print(span->first->ms, out);
    buf_append_str(out, "  ");
    time_text_print(span->last_ms, out);
    buf_printf(out, "  %-25s  %9zu  %8s  %s\n", buf_cstr(&revisions), span->snapshots,
               buf_cstr(&size), backup_timeline_text(backup_dir->folder.timeline, id));
    if (find_gap(backup_dir, span, &first, &last)) {
        buf_printf(out, "missing: revisions %" PRId64 " to %" PRId64 "\n", first, last);
    }
    buf_fini(&revisions);
    buf_fini(&size);
}

/* Extends the span to the time in the status file. An idle cluster produces no files, but the backup is still
 * current. */
static void extend_span_while_idle(const struct backup_dir *backup_dir, struct backup_span *span)
{
    const struct changefile_point *covered = &backup_dir->status.covered;
    if (backup_dir->status.timeline == backup_dir->folder.timeline &&
        covered->revision == span->last && covered->ms > span->last_ms) {
        span->last_ms = covered->ms;
    }
}

/* Here and below, `json` is nullptr for text output. */
static void list_timeline(struct ctl *ctl, struct backup_dir *backup_dir, struct json_writer *json)
{
    struct backup_span span = {.last = -1};
    char id[BACKUP_TIMELINE_LEN + 1];
    while (backup_span_after(&backup_dir->folder, span.last, &span)) {
        extend_span_while_idle(backup_dir, &span);
        if (json != nullptr) {
            json_span(backup_dir, &span, json);
        } else {
            show_span_row(backup_dir, &span, &ctl->out);
        }
    }
    if (span.last < 0) {
        buf_printf(&ctl->err,
                   "Timeline %s has no snapshot, so its change files cannot be restored.\n",
                   backup_timeline_text(backup_dir->folder.timeline, id));
    }
}

/* Names the file that the service would delete next to stay within --max-size, and what that would lose. */
static void show_next_deletion(const struct backup_dir *backup_dir, struct json_writer *json,
                               struct buf *out)
{
    static const char *const kinds[] = {[LOSS_REVISIONS] = "single revisions",
                                        [LOSS_HOURLY] = "hourly points",
                                        [LOSS_DAILY] = "daily points"};
    enum thinning_loss loss;
    const struct backup_file *next = thinning_next(&backup_dir->folder, &loss);
    if (next == NULL || backup_dir->status.space.max_size == 0) {
        return;
    }
    if (json != nullptr) {
        json_put_str(json, "next_to_go", next->name);
    } else {
        buf_printf(out,
                   "Next to go if space is short, after any reproducible snapshots: %s, starting "
                   "with %s\n",
                   kinds[loss], next->name);
    }
}

static void show_announced_deletions(const struct backup_dir *backup_dir, struct json_writer *json,
                                     struct buf *out)
{
    size_t count = 0;
    for (size_t i = 0; i < backup_dir->folder.all_count; i++) {
        const struct backup_file *file = &backup_dir->folder.all[i];
        const struct ledger_notice *notice = ledger_find(&backup_dir->ledger, file);
        if (notice != NULL && json != nullptr) {
            if (count++ == 0) {
                json_open_array(json, "announced");
            }
            json_open_object(json, nullptr);
            json_put_str(json, "snapshot", file->name);
            json_put_i64(json, "seconds_left", notice->left_ms / MS_PER_SEC);
            json_close(json);
        } else if (notice != NULL) {
            buf_printf(out, "Announced for deletion, in %" PRId64 " h at the earliest: %s\n",
                       notice->left_ms / HOUR_MS, file->name);
        }
    }
    if (count > 0) {
        json_close(json);
    }
}

static void show_space(const struct backup_dir *backup_dir, struct json_writer *json,
                       struct buf *out)
{
    if (json != nullptr) {
        backup_space_write(&backup_dir->status.space, json);
    } else if (backup_dir->status.space.size != 0) {
        backup_space_describe(&backup_dir->status.space, out);
        buf_append_byte(out, '\n');
    }
    show_next_deletion(backup_dir, json, out);
    if (json == nullptr && backup_dir->ledger.grace_ms > 0) {
        buf_printf(
            out, "The previous release did not enforce this budget. It applies in %" PRId64 " h.\n",
            backup_dir->ledger.grace_ms / HOUR_MS);
    }
    show_announced_deletions(backup_dir, json, out);
}

int ctl__backup_list_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct backup_dir backup_dir = {0};
    int code = open_from_args(ctl, call, &backup_dir);
    if (code != CTL_OK) {
        return code;
    }
    struct json_writer writer;
    struct json_writer *json = nullptr;
    if (ctl->printer.format == PRINT_JSON) {
        writer = json_begin_object(&ctl->out, JSON_ESCAPE_GO);
        json = &writer;
        json_open_array(json, "spans");
    } else {
        buf_printf(&ctl->out, "%-*s  %-*s  %-25s  SNAPSHOTS      SIZE  TIMELINE\n",
                   TIME_TEXT_COLUMNS, "FROM", TIME_TEXT_COLUMNS, "TO", "REVISIONS");
    }
    for (bool has_timeline = backup_folder_select_first(&backup_dir.folder); has_timeline;
         has_timeline = backup_folder_select_next(&backup_dir.folder)) {
        list_timeline(ctl, &backup_dir, json);
    }
    if (json != nullptr) {
        json_close(json);
        show_space(&backup_dir, json, nullptr);
        json_end_line(json);
    } else {
        ctl__flush(ctl); /* Scripts parse the table, so the space report goes to standard error. */
        show_space(&backup_dir, nullptr, &ctl->err);
    }
    backup_select_latest(&backup_dir.folder, backup_dir.status.timeline,
                         env_now_wall(ctl->env) / (int64_t)NS_PER_MS);
    restore_point_warn_of_lineage(ctl, &backup_dir.folder);
    backup_dir_fini(&backup_dir);
    return CTL_OK;
}

/* ---- status ---------------------------------------------------------------------------------- */

static void show_revision_time(const char *what, struct changefile_point point, struct buf *out)
{
    buf_append_str(out, what);
    if (point.ms == 0) {
        buf_append_str(out, "none yet\n");
        return;
    }
    time_text_print(point.ms, out);
    buf_printf(out, ", revision %" PRId64 "\n", point.revision);
}

/* Appends the gaps of all timelines, as lines or as the elements of a JSON array. With --delete-sent, files are
 * missing by design, so it appends nothing. The newest timeline stays selected. */
static void show_gaps(struct backup_dir *backup_dir, struct json_writer *json, struct buf *out)
{
    struct backup_folder *folder = &backup_dir->folder;
    char id[BACKUP_TIMELINE_LEN + 1];
    for (bool has_timeline = !backup_dir->status.deletes_sent && backup_folder_select_first(folder);
         has_timeline; has_timeline = backup_folder_select_next(folder)) {
        struct backup_span span = {.last = -1};
        int64_t first = 0;
        int64_t last = 0;
        bool is_older = folder->timeline != backup_dir->status.timeline;
        backup_timeline_text(folder->timeline, id);
        while (backup_span_after(folder, span.last, &span)) {
            if (!find_gap(backup_dir, &span, &first, &last)) {
                continue;
            }
            if (json != nullptr) {
                json_open_object(json, nullptr);
                json_put_str(json, "timeline", id);
                json_put_i64(json, "first", first);
                json_put_i64(json, "last", last);
                json_close(json);
            } else {
                buf_printf(out, "missing:    revisions %" PRId64 " to %" PRId64 "%s%s\n", first,
                           last, is_older ? " of timeline " : "", is_older ? id : "");
            }
        }
    }
}

/* Prints status.json, with one more field if there are gaps. */
static void json_status(struct backup_dir *backup_dir, struct buf *out)
{
    struct buf gaps = {0};
    struct json_writer json = json_continue_array(&gaps, JSON_ESCAPE_GO, false);
    show_gaps(backup_dir, &json, nullptr);
    backup_status_write(&backup_dir->status, out);
    if (gaps.len > 0) {
        out->len--; /* the newline */
        json = json_reopen_object(out, JSON_ESCAPE_GO);
        json_open_array(&json, "missing");
        json_put_items(&json, buf_slice(&gaps));
        json_close(&json);
        json_end_line(&json);
    }
    buf_fini(&gaps);
}

/* Returns the newest revision that the backup covers, with its time. That is the one in the status file, unless the
 * newest files have been lost: then it is the end of the last span, to which the empty loop advances. */
static struct changefile_point newest_covered(struct backup_dir *backup_dir)
{
    const struct backup_status *status = &backup_dir->status;
    struct backup_span span = {.last = -1};
    uint64_t selected = backup_dir->folder.timeline;
    backup_folder_select(&backup_dir->folder, status->timeline);
    while (backup_span_after(&backup_dir->folder, span.last, &span)) {
    }
    backup_folder_select(&backup_dir->folder, selected);
    return status->deletes_sent || span.last >= status->covered.revision
               ? status->covered
               : (struct changefile_point){.revision = span.last, .ms = span.last_ms};
}

static void show_status(struct backup_dir *backup_dir, struct buf *out)
{
    const struct backup_status *status = &backup_dir->status;
    char id[BACKUP_TIMELINE_LEN + 1];
    show_revision_time("current to: ", newest_covered(backup_dir), out);
    show_revision_time("snapshot:   ", status->snapshot, out);
    if (status->has_hook) {
        show_revision_time("uploaded:   ", status->uploaded, out);
    }
    buf_printf(out, "timeline:   %s\n", backup_timeline_text(status->timeline, id));
    show_gaps(backup_dir, nullptr, out);
    if (status->unsent > 0) {
        buf_printf(out, "unsent:     %" PRIu64 " files\n", status->unsent);
    }
    if (status->has_v2_keys) {
        buf_append_str(out, "warning:    " BACKUP_V2_WARNING "\n");
    }
    for (size_t i = 0; i < status->trouble_count; i++) {
        buf_append_str(out, "trouble:    ");
        readable_line(slice_str(status->troubles[i]), SIZE_MAX, out);
        buf_append_byte(out, '\n');
    }
}

/* Fails if `ms` is too old, or in the future, which would hide a service that has stopped. */
static FALLIBLE check_age(const char *what, int64_t ms, int64_t now_ms, int64_t limit_ms,
                          struct errbuf *why)
{
    if (ms == 0) {
        return errf(why, ERR_AGAIN, "%s is not complete yet", what);
    }
    if (now_ms - ms > limit_ms) {
        return errf(why, ERR_TIMEOUT,
                    "%s is out of date: it was last updated %" PRId64
                    " seconds ago, which exceeds --older-than",
                    what, (now_ms - ms) / MS_PER_SEC);
    }
    if (ms - now_ms > limit_ms + MS_PER_SEC) {
        return errf(why, ERR_TIMEOUT,
                    "%s has a timestamp %" PRId64 " seconds in the future: check the clock", what,
                    (ms - now_ms) / MS_PER_SEC);
    }
    return ERR_OK;
}

/* Fails unless the backup is recent, its newest files exist, and its uploads (--exec) are recent too. */
static FALLIBLE check_status(struct backup_dir *backup_dir, int64_t now_ms, int64_t limit_ms,
                             struct errbuf *why)
{
    const struct backup_status *status = &backup_dir->status;
    struct backup_folder *folder = &backup_dir->folder;
    TRY(check_age("the backup", status->covered.ms, now_ms, limit_ms, why));
    if (folder->timeline > status->timeline) {
        return errf(why, ERR_AGAIN,
                    "the backup is starting over from a new snapshot (a new timeline), which is "
                    "not complete yet; check again later");
    }
    backup_folder_select(folder, status->timeline);
    TRY(backup_check_newest(folder, status->covered.revision, status->snapshot,
                            status->deletes_sent ? &status->uploads : NULL, why));
    /* A service of a release without timelines reports failing uploads only in status->troubles. */
    for (size_t i = 0; i < status->trouble_count && !status->has_hook; i++) {
        if (strstr(status->troubles[i], "--exec failed") != NULL) {
            return errf(why, ERR_IO, "%s", status->troubles[i]);
        }
    }
    return status->has_hook
               ? check_age("the off-site copy", status->uploaded.ms, now_ms, limit_ms, why)
               : ERR_OK;
}

int ctl__backup_status_run(const struct command_call *call)
{
    struct ctl *ctl = ctl_of(call);
    struct backup_dir backup_dir = {0};
    struct errbuf why = {{0}};
    int code = open_from_args(ctl, call, &backup_dir);
    if (code != CTL_OK) {
        return code;
    }
    if (backup_dir.status_err != ERR_OK) {
        code = ctl__fail(ctl, CTL_ERROR, "%s", backup_dir.status_why.text);
    } else {
        int64_t now_ms = env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
        int64_t limit_ms = pflag_i64(call->flags, "older-than") / (int64_t)NS_PER_MS;
        if (ctl->printer.format == PRINT_JSON) {
            json_status(&backup_dir, &ctl->out);
        } else {
            show_status(&backup_dir, &ctl->out);
        }
        if (check_status(&backup_dir, now_ms, limit_ms, &why) != ERR_OK) {
            code = ctl__fail(ctl, CTL_ERROR, "%s", why.text);
        } else if (backup_dir.ledger.count > 0) {
            /* Announced deletions fail the command, because without Prometheus nothing else alerts to them. */
            code = ctl__fail(
                ctl, CTL_ERROR,
                "the backup is current, but %zu of its daily snapshots will be deleted for lack of "
                "space; see `etcdctl backup list`, and raise --max-size or enlarge the volume",
                backup_dir.ledger.count);
        }
    }
    backup_dir_fini(&backup_dir);
    return code;
}

struct backup_check ctl__backup_check(struct ctl *ctl, const char *path, uint64_t age_max_ns)
{
    struct backup_check check = {.directory = path};
    struct backup_dir backup_dir = {0};
    struct errbuf why = {{0}};
    if (backup_dir_open(ctl, path, &backup_dir, &why) != ERR_OK) {
        check.problem = arena_printf(&ctl->arena, "%s", why.text);
        return check;
    }
    int64_t now_ms = env_now_wall(ctl->env) / (int64_t)NS_PER_MS;
    if (backup_dir.status_err != ERR_OK) {
        check.problem = arena_printf(&ctl->arena, "%s", backup_dir.status_why.text);
    } else if (check_status(&backup_dir, now_ms, (int64_t)(age_max_ns / NS_PER_MS), &why) !=
               ERR_OK) {
        check.problem = arena_printf(&ctl->arena, "%s", why.text);
    }
    if (backup_dir.status_err == ERR_OK && backup_dir.status.trouble_count > 0) {
        check.failure = arena_printf(&ctl->arena, "%s", backup_dir.status.troubles[0]);
    }
    check.cluster_id = backup_dir.status.cluster_id;
    if (backup_folder_select_first(&backup_dir.folder) &&
        backup_dir.folder.timeline < backup_dir.status.timeline) {
        check.timeline_start = (double)backup_timeline_ms(backup_dir.status.timeline) / MS_PER_SEC;
    }
    backup_dir_fini(&backup_dir);
    return check;
}
