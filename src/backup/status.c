#include "backup/status.h"

#include "backup/gzip/compressed.h"
#include "backup/snapshot.h"
#include "base/text/gotime.h"
#include "base/text/json_writer.h"
#include "codec/json/json.h"

#include <inttypes.h>

#define NS_PER_MS_I INT64_C(1000000)
#define STATUS_LEN_MAX ((size_t)16 << 20)
#define HEX_DIGITS 16

static void write_point(const char *name, struct changefile_point point, struct json_writer *json)
{
    json_open_object(json, name);
    json_put_i64(json, "revision", point.revision);
    json_put_formatted(json, "time", go_format_time, point.ms * NS_PER_MS_I);
    json_close(json);
}

void backup_status_fini(struct backup_status *status)
{
    uploads_fini(&status->uploads);
}

/* Writes each uploaded snapshot or revision range as the name that such a file would have. */
static void write_uploads(const struct backup_status *status, struct json_writer *json)
{
    json_open_object(json, "uploads");
    json_put_u64(json, "command_checksum", status->hook_checksum);
    json_put_bool(json, "deleted", status->deletes_sent);
    json_open_array(json, "files");
    for (size_t i = 0; i < status->uploads.count; i++) {
        backup_file_name(&status->uploads.items[i], json_open_string(json, nullptr));
        json_close_string(json);
    }
    json_close(json);
    json_close(json);
}

void backup_space_write(const struct backup_space *space, struct json_writer *json)
{
    if (space->size == 0 && space->max_size == 0) {
        return;
    }
    json_open_object(json, "space");
    json_put_u64(json, "max_size", space->max_size);
    json_put_u64(json, "size", space->size);
    json_put_u64(json, "capacity", space->capacity);
    if (space->size != 0 && space->needed != UINT64_MAX) {
        json_put_u64(json, "needed", space->needed);
    }
    if (space->size != 0 && space->full_in_ms != INT64_MAX) {
        json_put_i64(json, "full_in_seconds", space->full_in_ms / 1000);
    }
    json_close(json);
}

void backup_status_write(const struct backup_status *status, struct buf *out)
{
    char id[BACKUP_TIMELINE_LEN + 1];
    struct json_writer json = json_begin_object(out, JSON_ESCAPE_GO);
    json_put_id(&json, "cluster_id", status->cluster_id);
    json_put_str(&json, "timeline", backup_timeline_text(status->timeline, id));
    json_put_u64(&json, "inode", status->inode);
    json_put_i64(&json, "compact_revision", status->covered.compact_revision);
    write_point("covered", status->covered, &json);
    write_point("snapshot", status->snapshot, &json);
    write_point("sent", status->sent, &json);
    if (status->has_hook) {
        write_point("uploaded", status->uploaded, &json);
    }
    if (status->hook_checksum != 0) {
        write_uploads(status, &json);
    }
    backup_space_write(&status->space, &json);
    json_opt_bool(&json, "has_v2_keys", status->has_v2_keys);
    json_put_u64(&json, "unsent", status->unsent);
    json_put_strs(&json, "troubles", status->troubles, status->trouble_count);
    json_end_line(&json);
}

static bool read_point(const struct json *json, const char *name, struct changefile_point *out)
{
    const struct json *point = json_get(json, name);
    uint64_t revision = 0;
    int64_t ns = 0;
    if (json_to_u64(json_get(point, "revision"), &revision) != ERR_OK ||
        revision > (uint64_t)REVISION_MAIN_MAX ||
        go_parse_time(json_string_or(json_get(point, "time"), SLICE_EMPTY), &ns) != ERR_OK) {
        return false;
    }
    *out = (struct changefile_point){.revision = (int64_t)revision, .ms = ns / NS_PER_MS_I};
    return true;
}

static bool parse_hex_id(struct slice text, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < text.len; i++) {
        int digit = hex_value(text.data[i]);
        if (digit < 0) {
            return false;
        }
        *out = *out << 4 | (unsigned)digit;
    }
    return text.len > 0 && text.len <= HEX_DIGITS;
}

/* Reads the service's current error messages. */
static void read_troubles(const struct json *list, struct backup_status *out)
{
    if (list == NULL || list->kind != JSON_ARRAY) {
        return;
    }
    for (const struct json *item = list->children.first;
         item != NULL && out->trouble_count < BACKUP_TROUBLES_MAX; item = item->next) {
        struct slice text = json_string_or(item, SLICE_EMPTY);
        if (text.len > 0) {
            out->troubles[out->trouble_count++] = (const char *)text.data;
        }
    }
}

/* An invalid item is skipped: its file is then uploaded again. */
static void read_uploads(const struct json *json, struct backup_status *out)
{
    const struct json *list = json_get(json, "files");
    if (list == NULL || list->kind != JSON_ARRAY ||
        json_to_u64(json_get(json, "command_checksum"), &out->hook_checksum) != ERR_OK) {
        return;
    }
    out->deletes_sent = json_bool_or(json_get(json, "deleted"), false);
    for (const struct json *item = list->children.first; item != NULL; item = item->next) {
        struct slice name = json_string_or(item, SLICE_EMPTY);
        struct backup_file file;
        if (name.len > 0 && backup_file_parse((const char *)name.data, &file)) {
            uploads_add(&out->uploads, &file);
        }
    }
}

static uint64_t number_or(const struct json *json, const char *name, uint64_t otherwise)
{
    uint64_t number = 0;
    return json_to_u64(json_get(json, name), &number) == ERR_OK ? number : otherwise;
}

static struct backup_space read_space(const struct json *json)
{
    uint64_t seconds = number_or(json, "full_in_seconds", UINT64_MAX);
    return (struct backup_space){.max_size = number_or(json, "max_size", 0),
                                 .size = number_or(json, "size", 0),
                                 .capacity = number_or(json, "capacity", 0),
                                 .needed = number_or(json, "needed", UINT64_MAX),
                                 .full_in_ms =
                                     seconds > UINT32_MAX ? INT64_MAX : (int64_t)seconds * 1000};
}

FALLIBLE backup_status_read(struct disk *disk, const char *folder, struct arena *arena,
                            struct backup_status *out, struct errbuf *why)
{
    const char *path = arena_printf(arena, "%s/" BACKUP_STATUS_NAME, folder);
    struct buf text = {0};
    struct json *json = NULL;
    struct backup_status status = {0};
    enum err err = disk_read_file(disk, path, STATUS_LEN_MAX, &text, why);
    if (err != ERR_OK) {
        buf_fini(&text);
        return err;
    }
    err = json_parse(arena, buf_slice(&text), &json, why);
    buf_fini(&text);
    if (err != ERR_OK ||
        !parse_hex_id(json_string_or(json_get(json, "cluster_id"), SLICE_EMPTY),
                      &status.cluster_id) ||
        !backup_timeline_parse(json_string_or(json_get(json, "timeline"), SLICE("0")),
                               &status.timeline) ||
        !read_point(json, "covered", &status.covered) ||
        !read_point(json, "snapshot", &status.snapshot) ||
        !read_point(json, "sent", &status.sent) ||
        json_to_u64(json_get(json, "unsent"), &status.unsent) != ERR_OK) {
        return errf(why, ERR_CORRUPT, "%s is not a valid backup status file", path);
    }
    status.has_hook = read_point(json, "uploaded", &status.uploaded);
    status.has_v2_keys = json_bool_or(json_get(json, "has_v2_keys"), false);
    status.inode = number_or(json, "inode", 0);
    status.space = read_space(json_get(json, "space"));
    uint64_t compacted = 0;
    if (json_to_u64(json_get(json, "compact_revision"), &compacted) == ERR_OK &&
        compacted <= (uint64_t)status.covered.revision) {
        status.covered.compact_revision = (int64_t)compacted;
    }
    read_uploads(json_get(json, "uploads"), &status);
    read_troubles(json_get(json, "troubles"), &status);
    *out = status;
    return ERR_OK;
}

/* Returns the last revision that can be reached from `revision` without a gap, through non-empty change files and
 * uploaded ranges. */
static int64_t last_reachable_revision(struct backup_folder *folder, int64_t revision,
                                       const struct uploads *uploads)
{
    for (;;) {
        struct backup_chain chain;
        backup_chain_from(folder, revision, INT64_MAX, &chain);
        for (size_t i = 0; i < chain.count && chain.changes[i]->size > 0; i++) {
            revision = chain.changes[i]->last;
        }
        const struct backup_file *range =
            uploads == NULL ? NULL : uploads_after(uploads, folder->timeline, revision);
        if (range == NULL) {
            return revision;
        }
        revision = range->last;
    }
}

FALLIBLE backup_check_newest(struct backup_folder *folder, int64_t revision,
                             struct changefile_point snapshot, const struct uploads *uploads,
                             struct errbuf *why)
{
    const struct backup_file *newest = backup_folder_newest_snapshot(folder);
    int64_t last = backup_folder_last(folder);
    last = MAX(revision, last);
    if (newest == NULL) {
        return errf(why, ERR_NOT_FOUND,
                    "%s: the backup's current timeline has no snapshot to restore from",
                    folder->path);
    }
    if (newest->last < snapshot.revision ||
        (newest->last == snapshot.revision && newest->ms / 1000 < snapshot.ms / 1000)) {
        return errf(why, ERR_NOT_FOUND,
                    "%s: the newest snapshot, of revision %" PRId64 ", is missing", folder->path,
                    snapshot.revision);
    }
    if (newest->is_compressed) {
        TRY(backup_compressed_check(folder->disk, backup_folder_path(folder, newest), why));
    } else if (!backup_snapshot_size_is_valid(newest->size)) {
        return errf(why, ERR_CORRUPT, "%s: the snapshot is truncated",
                    backup_folder_path(folder, newest));
    }
    int64_t reached = last_reachable_revision(folder, newest->last, uploads);
    if (reached < last) {
        return errf(why, ERR_NOT_FOUND,
                    "%s: a change file is missing: revisions %" PRId64 " to %" PRId64
                    " cannot be restored",
                    folder->path, reached + 1, last);
    }
    return ERR_OK;
}
