/* For each wanted revision, the reader keeps the author of the line that is closest in time to the change, and the
 * distance of the closest line by anyone else. The author is reported only if the two distances differ by more than
 * the precision of the change's time. */
#include "programs/common/audit_log.h"

#include "codec/gzip.h"
#include "codec/json/json_reader.h"
#include "programs/common/input/time_text.h"
#include "programs/common/output/width.h"

#include <stdlib.h>

#define READ_LEN ((size_t)65536)
/* Longer lines are skipped. etcd truncates the description of a request after a kilobyte, but not each name in it. */
#define LINE_LEN_MAX ((size_t)4 << 20)

/* Tolerance between the time of a change and that of its line. They come from the clocks of different hosts, and the
 * line is written only with the response. */
#define SKEW_MS 60000
/* The distance that stands for no line, or for a line that is too far from the change. */
#define NO_MATCH_MS (INT64_MAX / 2)

struct audit_change {
    int64_t revision;
    bool is_put;             /* the type of one change in the revision */
    int64_t ms;              /* 0: unknown; all lines then have the distance 0 */
    int64_t precision_ms;    /* how late `ms` may be */
    char *who;               /* author of the closest line, or NULL */
    int64_t distance_ms;     /* time between the change and the closest line */
    int64_t other_author_ms; /* the distance of the closest line with another author */
};

void audit_log_want(struct audit_log *log, int64_t revision, bool is_put, int64_t ms,
                    int64_t precision_ms)
{
    if (log->count > 0 && log->changes[log->count - 1].revision == revision) {
        return; /* a transaction that has changed several keys */
    }
    *ARRAY_PUSH(log->changes, log->count, log->cap) =
        (struct audit_change){.revision = revision,
                              .is_put = is_put,
                              .ms = ms,
                              .precision_ms = precision_ms,
                              .distance_ms = NO_MATCH_MS,
                              .other_author_ms = NO_MATCH_MS};
}

void audit_log_fini(struct audit_log *log)
{
    for (size_t i = 0; i < log->count; i++) {
        mem_free(log->changes[i].who);
    }
    mem_free(log->changes);
    *log = (struct audit_log){0};
}

static int by_revision(const void *a, const void *b)
{
    int64_t left = ((const struct audit_change *)a)->revision;
    int64_t right = ((const struct audit_change *)b)->revision;
    return THREE_WAY(left, right);
}

/* Sorts the changes and removes duplicates. Changes that survived the last compaction arrive in key order, so their
 * revisions may be unordered and repeated. */
static void sort_and_deduplicate(struct audit_log *log)
{
    size_t kept = 0;
    if (log->count > 0) {
        qsort(log->changes, log->count, sizeof(log->changes[0]), by_revision);
    }
    for (size_t i = 0; i < log->count; i++) {
        if (kept == 0 || log->changes[kept - 1].revision != log->changes[i].revision) {
            log->changes[kept++] = log->changes[i];
        }
    }
    log->count = kept;
}

static struct audit_change *find_change(const struct audit_log *log, int64_t revision)
{
    const struct audit_change wanted = {.revision = revision};
    return log->count == 0
               ? NULL
               : bsearch(&wanted, log->changes, log->count, sizeof(wanted), by_revision);
}

const char *audit_log_who(const struct audit_log *log, int64_t revision)
{
    const struct audit_change *change = find_change(log, revision);
    bool is_unambiguous =
        change != NULL && change->other_author_ms - change->distance_ms > change->precision_ms;
    return is_unambiguous ? change->who : NULL;
}

/* ---- lines ----------------------------------------------------------------------------------- */

/* The state of reading one file. */
struct reading {
    struct audit_log *log;
    const char *cluster_id;                /* log->cluster_id in hexadecimal */
    struct buf text;                       /* input that is not parsed yet */
    bool is_too_long;                      /* the rest of the line is skipped */
    struct buf time, method, user, client; /* fields of the current line */
};

static void copy_field(struct buf *out, struct slice text)
{
    buf_reset(out);
    buf_append_slice(out, text);
}

/* Removes the port from an address such as "10.0.0.9:33312" or "[::1]:33312". */
static struct slice host_of(struct slice client)
{
    const uint8_t *colon = client.len == 0 ? NULL : memrchr(client.data, ':', client.len);
    return colon == NULL ? client : slice_of(client.data, (size_t)(colon - client.data));
}

/* Returns the time between the current line and the change, or NO_MATCH_MS if it exceeds the tolerance. */
static int64_t line_distance_ms(const struct reading *reading, const struct audit_change *change)
{
    int64_t ms = 0;
    if (change->ms == 0) {
        return 0;
    }
    if (time_text_parse(buf_slice(&reading->time), change->ms + SKEW_MS, &ms, NULL) != ERR_OK) {
        return NO_MATCH_MS;
    }
    int64_t distance = ms > change->ms ? ms - change->ms : change->ms - ms;
    return distance <= change->precision_ms + SKEW_MS ? distance : NO_MATCH_MS;
}

static bool method_can_cause(struct slice method, const struct audit_change *change)
{
    return change->is_put
               ? !slice_starts(method, SLICE("Lease")) && !slice_eq_str(method, "DeleteRange")
               : !slice_eq_str(method, "Put");
}

/* Records the current line's author for `revision`, if the line is the closest so far. A line of another cluster
 * (`is_other_cluster`) counts only for a change without a time, which may precede a restore and so have another cluster
 * ID. */
static void record_author(struct reading *reading, int64_t revision, bool is_other_cluster)
{
    bool is_expiry = slice_eq_str(buf_slice(&reading->method), "LeaseExpired");
    struct audit_log *log = reading->log;
    struct audit_change *change = find_change(log, revision);
    struct slice who =
        reading->user.len > 0 ? buf_slice(&reading->user) : host_of(buf_slice(&reading->client));
    if (change == NULL || (who.len == 0 && !is_expiry) || (is_other_cluster && change->ms != 0) ||
        !method_can_cause(buf_slice(&reading->method), change)) {
        return;
    }
    int64_t distance = line_distance_ms(reading, change);
    bool is_other_author = change->who != NULL && !slice_eq_str(who, change->who);
    if (is_other_author) {
        int64_t farther = MAX(distance, change->distance_ms);
        change->other_author_ms = MIN(farther, change->other_author_ms);
    }
    if (distance >= change->distance_ms) {
        return;
    }
    mem_free(change->who);
    change->who = mem_printf("%.*s", (int)who.len, who.len == 0 ? "" : (const char *)who.data);
    change->distance_ms = distance;
    size_t columns = width_of(who);
    log->columns = MAX(columns, log->columns);
}

static void parse_line(struct reading *reading, struct slice line)
{
    static const char needle[] = "\"revision\":"; /* a cheap filter before parsing */
    struct json_reader reader;
    struct slice name;
    int64_t revision = 0;
    bool is_other_cluster = false;
    if (line.len == 0 || memmem(line.data, line.len, needle, sizeof(needle) - 1) == NULL) {
        return;
    }
    buf_reset(&reading->time);
    buf_reset(&reading->method);
    buf_reset(&reading->user);
    buf_reset(&reading->client);
    json_reader_init(&reader, line);
    json_reader_open(&reader, '{');
    while (json_reader_member(&reader, &name)) {
        if (slice_eq_str(name, "ts")) {
            copy_field(&reading->time, json_reader_string(&reader));
        } else if (slice_eq_str(name, "msg")) {
            copy_field(&reading->method, json_reader_string(&reader));
        } else if (slice_eq_str(name, "user")) {
            copy_field(&reading->user, json_reader_string(&reader));
        } else if (slice_eq_str(name, "client")) {
            copy_field(&reading->client, json_reader_string(&reader));
        } else if (slice_eq_str(name, "cluster_id")) {
            is_other_cluster = !slice_eq_str(json_reader_string(&reader), reading->cluster_id) &&
                               reading->log->cluster_id != 0;
        } else if (slice_eq_str(name, "revision")) {
            revision = json_reader_i64(&reader);
        } else {
            json_reader_skip(&reader);
        }
    }
    if (json_reader_finish(&reader, NULL) == ERR_OK) {
        record_author(reading, revision, is_other_cluster);
    }
    json_reader_fini(&reader);
}

/* Parses and consumes the complete lines in reading->text. */
static void parse_lines(struct reading *reading)
{
    struct slice rest = buf_slice(&reading->text);
    const uint8_t *end;
    while (rest.len > 0 && (end = memchr(rest.data, '\n', rest.len)) != NULL) {
        size_t len = (size_t)(end - rest.data);
        if (!reading->is_too_long) {
            parse_line(reading, slice_of(rest.data, len));
        }
        reading->is_too_long = false;
        rest = slice_skip(rest, len + 1);
    }
    buf_consume(&reading->text, reading->text.len - rest.len);
    if (reading->text.len > LINE_LEN_MAX) {
        reading->is_too_long = true;
        buf_reset(&reading->text);
    }
}

/* ---- files ----------------------------------------------------------------------------------- */

/* Decompresses a piece and parses its lines. *is_whole_out is true if the gzip stream is complete so far. */
static FALLIBLE unzip(struct reading *reading, struct gzip_reader *gzip, struct slice piece,
                      bool *is_whole_out)
{
    size_t added;
    do {
        size_t before = reading->text.len;
        bool has_input = piece.len > 0;
        bool is_end = false;
        TRY(gzip_reader_add(gzip, &piece, &reading->text, &is_end));
        added = reading->text.len - before;
        *is_whole_out = is_end || (*is_whole_out && !has_input);
        parse_lines(reading);
    } while (piece.len > 0 || added > 0);
    return ERR_OK;
}

static FALLIBLE read_file(struct reading *reading, struct file *file, struct errbuf *why)
{
    uint8_t *piece = mem_alloc(READ_LEN);
    struct gzip_reader *gzip = NULL;
    uint64_t offset = 0;
    size_t len = 0;
    bool is_whole = true;
    enum err err;
    while ((err = file_pread(file, piece, READ_LEN, offset, &len, why)) == ERR_OK && len > 0) {
        struct slice bytes = slice_of(piece, len);
        if (offset == 0 && slice_starts(bytes, SLICE("\x1f\x8b"))) {
            gzip = gzip_reader_new();
        }
        if (gzip == NULL) {
            buf_append_slice(&reading->text, bytes);
            parse_lines(reading);
        } else if (unzip(reading, gzip, bytes, &is_whole) != ERR_OK) {
            is_whole = false;
            break;
        }
        offset += len;
    }
    if (err == ERR_OK && !is_whole) {
        err = errf(why, ERR_CORRUPT, "%s: the file is corrupt or truncated", file->path);
    }
    parse_line(reading, buf_slice(&reading->text)); /* a last line without a newline */
    gzip_reader_free(&gzip);
    mem_free(piece);
    return err;
}

int audit_log_read(struct ctl *ctl, struct audit_log *log, const char *const *paths, size_t count)
{
    struct errbuf why = {{0}};
    enum err err = ERR_OK;
    const char *cluster_id = arena_printf(&ctl->arena, "%llx", (unsigned long long)log->cluster_id);
    sort_and_deduplicate(log);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        struct reading reading = {.log = log, .cluster_id = cluster_id};
        struct file *file = NULL;
        err = disk_open(ctl->env->disk, paths[i], FILE_READ, &file, &why);
        if (err == ERR_OK) {
            err = read_file(&reading, file, &why);
        }
        file_close(&file);
        buf_fini(&reading.text);
        buf_fini(&reading.time);
        buf_fini(&reading.method);
        buf_fini(&reading.user);
        buf_fini(&reading.client);
    }
    return err == ERR_OK ? CTL_OK : ctl__fail(ctl, CTL_BAD_ARGS, "%s", why.text);
}
