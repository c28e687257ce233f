/* Each file of the input is first copied to N.part, where N is its position. When the input has ended, all recorded
 * timestamps are known, and name_files() renames the files. */
#include "backup/split.h"

#include "backup/folder.h"
#include "backup/snapshot.h"
#include "base/digest.h"
#include "codec/gzip.h"
#include "storage/bolt/bolt.h"

#include <stdio.h>
#include <stdlib.h>

#define STEP ((size_t)1 << 20)
#define GZIP_FIRST_BYTE 0x1f
#define PEEK_LEN ((size_t)16 << 10)
#define PEEK_INPUT_MAX ((size_t)64 << 20) /* the index of a snapshot of 512 GiB */

struct split {
    const struct changefile_source *source;
    struct disk *disk;
    const char *dir;
    struct errbuf *why;
    struct buf in;     /* input not yet written to a file */
    bool is_ended;     /* the source has no more input */
    struct file *file; /* the file being written */
    uint64_t written;
    char part[32];             /* its temporary name */
    struct backup_file *files; /* the finished ones, in input order */
    size_t count;
    size_t cap;
    struct backup_file *timestamps; /* timestamps; only timeline, last and ms are set */
    size_t timestamp_count;
    size_t timestamp_cap;
};

static FALLIBLE corrupt(const struct split *s, const char *how)
{
    return errf(s->why, ERR_CORRUPT, "%s: %s", s->source->name, how);
}

/* Reads until `len` bytes are in `in`, or the source has ended. */
static FALLIBLE fill(struct split *s, size_t len)
{
    while (s->in.len < len && !s->is_ended) {
        size_t count = 0;
        TRY(s->source->read(s->source->ctx, buf_reserve(&s->in, STEP), STEP, &count, s->why));
        s->in.len += count;
        s->is_ended = count == 0;
    }
    return ERR_OK;
}

/* ---- files ----------------------------------------------------------------------------------- */

static const char *path_of(const struct split *s, const char *name, struct buf *buf)
{
    buf_reset(buf);
    buf_printf(buf, "%s/%s", s->dir, name);
    return buf_cstr(buf);
}

static void part_name(size_t number, char out[32])
{
    snprintf(out, 32, "%zu.part", number);
}

static FALLIBLE begin_file(struct split *s)
{
    struct buf path = {0};
    part_name(s->count, s->part);
    s->written = 0;
    enum err err =
        disk_open(s->disk, path_of(s, s->part, &path),
                  FILE_READ | FILE_WRITE | FILE_CREATE | FILE_EXCLUSIVE, &s->file, s->why);
    buf_fini(&path);
    return err;
}

static FALLIBLE append(struct split *s, struct slice bytes)
{
    TRY(file_pwrite(s->file, bytes.data, bytes.len, s->written, s->why));
    s->written += bytes.len;
    return ERR_OK;
}

static void end_file(struct split *s, const struct backup_file *file)
{
    file_close(&s->file);
    *ARRAY_PUSH(s->files, s->count, s->cap) = *file;
}

/* Remembers when a revision was current, for files that have no time of their own. */
static void add_timestamp(struct split *s, uint64_t timeline, struct changefile_point point)
{
    if (point.ms <= 0) {
        return;
    }
    *ARRAY_PUSH(s->timestamps, s->timestamp_count, s->timestamp_cap) =
        (struct backup_file){.timeline = timeline, .last = point.revision, .ms = point.ms};
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static FALLIBLE copy_snapshot(struct split *s, uint64_t len)
{
    while (s->written < len) {
        uint64_t left = len - s->written;
        TRY(fill(s, left < STEP ? (size_t)left : STEP));
        if (s->in.len == 0) {
            return corrupt(s, "a snapshot is truncated");
        }
        size_t count = s->in.len < left ? s->in.len : (size_t)left;
        TRY(append(s, slice_of(s->in.data, count)));
        buf_consume(&s->in, count);
    }
    return ERR_OK;
}

/* Decompresses the start of the input, without consuming it, up to the end of the first member that has content. An
 * error leaves `head` short, and the reader of change files then reports it. */
static FALLIBLE peek_compressed(struct split *s, struct buf *head)
{
    struct gzip_reader *reader = gzip_reader_new();
    enum err err = ERR_OK;
    bool is_member_end = false;
    size_t used = 0;
    while (head->len < PEEK_LEN && (head->len == 0 || !is_member_end) && used < PEEK_INPUT_MAX) {
        err = fill(s, used + 1);
        struct slice rest = slice_skip(buf_slice(&s->in), used);
        if (err != ERR_OK || rest.len == 0 ||
            gzip_reader_add(reader, &rest, head, &is_member_end) != ERR_OK) {
            break;
        }
        used = s->in.len - rest.len;
    }
    gzip_reader_free(&reader);
    return err;
}

/* Copies gzip members until their content has `len` bytes. */
static FALLIBLE copy_members(struct split *s, uint64_t len, struct gzip_reader *reader,
                             struct buf *content)
{
    uint64_t done = 0;
    bool is_member_end = false;
    while (done < len || !is_member_end) {
        TRY(fill(s, 1));
        struct slice rest = buf_slice(&s->in);
        if (rest.len == 0) {
            return corrupt(s, "a snapshot is truncated");
        }
        while (rest.len > 0 && (done < len || !is_member_end)) {
            buf_reset(content);
            if (gzip_reader_add(reader, &rest, content, &is_member_end) != ERR_OK ||
                content->len > len - done) {
                return corrupt(s, "a compressed snapshot is corrupt or truncated");
            }
            done += content->len;
        }
        TRY(append(s, slice_of(s->in.data, s->in.len - rest.len)));
        buf_consume(&s->in, s->in.len - rest.len);
    }
    return ERR_OK;
}

static FALLIBLE copy_compressed(struct split *s, uint64_t len)
{
    struct gzip_reader *reader = gzip_reader_new();
    struct buf content = {0};
    enum err err = copy_members(s, len, reader, &content);
    buf_fini(&content);
    gzip_reader_free(&reader);
    return err;
}

/* Copies the snapshot at the start of the input to a file. `head` has its first bytes, uncompressed. */
static FALLIBLE extract_snapshot(struct split *s, struct slice head, bool is_compressed)
{
    uint64_t len = 0;
    struct buf path = {0};
    struct backup_file file = {.is_snapshot = true, .is_compressed = is_compressed};
    struct backup_snapshot_info info;
    if (!bolt_copy_len(head, &len)) {
        return corrupt(s, "contains data other than the *.db and *.changes.gz files of a backup");
    }
    backup_snapshot_read_label(head, &file);
    TRY(begin_file(s));
    TRY(is_compressed ? copy_compressed(s, len + SHA256_LEN) : copy_snapshot(s, len + SHA256_LEN));
    enum err err = backup_snapshot_read_info(s->disk, path_of(s, s->part, &path), &info, s->why);
    buf_fini(&path);
    TRY(err);
    file.last = info.revision;
    end_file(s, &file);
    return ERR_OK;
}

/* ---- change files ---------------------------------------------------------------------------- */

/* The source of the change file reader. It also copies the bytes that it returns into the current file. */
static enum err read_through(void *ctx, void *data, size_t len, size_t *n_out, struct errbuf *)
{
    struct split *s = ctx;
    TRY(fill(s, 1));
    *n_out = MIN(len, s->in.len);
    if (*n_out > 0) {
        memcpy(data, s->in.data, *n_out);
        TRY(append(s, slice_of(data, *n_out)));
        buf_consume(&s->in, *n_out);
    }
    return ERR_OK;
}

/* Moves `rest`, which was read ahead and belongs to the next file, from the current file back to the input. */
static FALLIBLE push_back(struct split *s, struct slice rest)
{
    struct buf in = {0};
    buf_append_slice(&in, rest);
    buf_append_slice(&in, buf_slice(&s->in));
    buf_fini(&s->in);
    s->in = in;
    s->written -= rest.len;
    return file_truncate(s->file, s->written, s->why);
}

/* Reads one change file up to its End record, and sets its timeline, revisions and time in `out`. */
static FALLIBLE read_changes(struct split *s, struct changefile_reader *reader,
                             struct backup_file *out)
{
    struct changefile_record record;
    do {
        enum err err = changefile_reader_next(reader, &record, s->why);
        if (err != ERR_OK) {
            return err == ERR_EOF ? corrupt(s, "a change file is empty") : err;
        }
        if (record.kind == CHANGEFILE_BEGIN) {
            out->after = record.point.revision;
            out->timeline = record.origin.timeline;
        }
        add_timestamp(s, out->timeline, record.point);
    } while (record.kind != CHANGEFILE_END);
    out->last = record.point.revision;
    out->ms = record.point.ms;
    return push_back(s, changefile_reader_rest(reader));
}

static FALLIBLE extract_changes(struct split *s)
{
    struct backup_file file = {0};
    struct changefile_source source = {.read = read_through, .ctx = s, .name = s->source->name};
    TRY(begin_file(s));
    struct changefile_reader *reader = changefile_reader_new(&source);
    enum err err = read_changes(s, reader, &file);
    changefile_reader_free(&reader);
    TRY(err);
    end_file(s, &file);
    return ERR_OK;
}

/* ---- names ----------------------------------------------------------------------------------- */

static int compare(const void *left, const void *right)
{
    const struct backup_file *a = left;
    const struct backup_file *b = right;
    if (a->timeline != b->timeline) {
        return a->timeline < b->timeline ? -1 : 1;
    }
    if (a->last != b->last) {
        return a->last < b->last ? -1 : 1;
    }
    return THREE_WAY(a->ms, b->ms);
}

/* Returns the first recorded time of the file's revision or a later one in its timeline, or else `now_ms`. The
 * timestamps must be sorted. */
static int64_t estimate_time(const struct split *s, const struct backup_file *file, int64_t now_ms)
{
    size_t low = 0;
    size_t high = s->timestamp_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (compare(&s->timestamps[middle], file) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    bool is_known = low < s->timestamp_count && s->timestamps[low].timeline == file->timeline;
    return is_known ? s->timestamps[low].ms : now_ms;
}

static FALLIBLE name_files(struct split *s, int64_t now_ms)
{
    struct buf from = {0};
    struct buf to = {0};
    enum err err = ERR_OK;
    if (s->timestamp_count > 0) {
        qsort(s->timestamps, s->timestamp_count, sizeof(s->timestamps[0]), compare);
    }
    for (size_t i = 0; i < s->count && err == ERR_OK; i++) {
        struct backup_file *file = &s->files[i];
        struct backup_file parsed;
        file->ms = file->ms > 0 ? file->ms : estimate_time(s, file, now_ms);
        buf_reset(&to);
        buf_printf(&to, "%s/", s->dir);
        backup_file_name(file, &to);
        part_name(i, s->part);
        /* A file with an invalid name would be ignored, and the restore would silently be older. */
        err = backup_file_parse(strrchr(buf_cstr(&to), '/') + 1, &parsed)
                  ? disk_rename(s->disk, path_of(s, s->part, &from), buf_cstr(&to), s->why)
                  : corrupt(s, "a file has an invalid timeline or timestamp");
    }
    buf_fini(&from);
    buf_fini(&to);
    return err;
}

/* Detects the kind of the next file in the input, and copies it. */
static FALLIBLE extract_next(struct split *s)
{
    struct buf head = {0};
    uint64_t len = 0;
    if (s->in.data[0] != GZIP_FIRST_BYTE) {
        TRY(fill(s, BOLT_HEAD_LEN));
        return extract_snapshot(s, buf_slice(&s->in), false);
    }
    enum err err = peek_compressed(s, &head);
    if (err == ERR_OK) {
        /* A database begins with the page number 0, and a change file with the length of a record. */
        bool is_snapshot =
            head.len > 0 && head.data[0] == 0 && bolt_copy_len(buf_slice(&head), &len);
        err = is_snapshot ? extract_snapshot(s, buf_slice(&head), true) : extract_changes(s);
    }
    buf_fini(&head);
    return err;
}

static FALLIBLE extract_all(struct split *s)
{
    for (;;) {
        TRY(fill(s, 1));
        if (s->in.len == 0) {
            return ERR_OK;
        }
        TRY(extract_next(s));
    }
}

FALLIBLE backup_split(const struct changefile_source *source, struct disk *disk, const char *dir,
                      int64_t now_ms, struct errbuf *why)
{
    struct split s = {.source = source, .disk = disk, .dir = dir, .why = why};
    enum err err = extract_all(&s);
    err = err == ERR_OK ? name_files(&s, now_ms) : err;
    file_close(&s.file);
    buf_fini(&s.in);
    mem_free(s.files);
    mem_free(s.timestamps);
    return err;
}
