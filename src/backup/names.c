/* File names and timeline IDs of a backup (backup/folder.h). */
#include "backup/folder.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#define SNAPSHOT_SUFFIX ".db"
#define COMPRESSED_SUFFIX ".db.gz"
#define CHANGES_SUFFIX ".changes.gz"
#define MS_PER_SEC 1000
/* A timeline ID is (seconds since 1970) << RANDOM_BITS | random bits. */
#define RANDOM_BITS 24
#define RANDOM_DIGITS (RANDOM_BITS / 4)
#define RANDOM_MASK ((UINT64_C(1) << RANDOM_BITS) - 1)
#define STAMP_CAP 32
#define SECONDS_MAX INT64_C(9000000000) /* in 2255: later times overflow as nanoseconds */

/* ---- timestamps ------------------------------------------------------------------------------ */

/* Formats a UTC time as 2026-12-23T104100Z, or compactly as 20261223104100. Timeline IDs use the compact form, so
 * that a file name contains only one text that looks like a time. */
static void format_stamp(int64_t seconds, bool is_compact, char out[STAMP_CAP])
{
    time_t time = (time_t)seconds;
    struct tm tm;
    gmtime_r(&time, &tm);
    size_t len = is_compact ? strftime(out, STAMP_CAP, "%Y%m%d%H%M%S", &tm)
                            : strftime(out, STAMP_CAP, "%Y-%m-%dT%H%M%SZ", &tm);
    ASSERT(len > 0);
}

/* Accepts exactly what format_stamp() writes. */
static bool parse_stamp(struct slice text, bool is_compact, int64_t *seconds_out)
{
    struct tm tm = {0};
    int *const fields[] = {&tm.tm_year, &tm.tm_mon, &tm.tm_mday,
                           &tm.tm_hour, &tm.tm_min, &tm.tm_sec};
    size_t digits = 0;
    char formatted[STAMP_CAP];
    /* The first four digits are the year, and each further field has two. Formatting the result again checks the
     * separators and the ranges. */
    for (size_t i = 0; i < text.len && digits < 2 + 2 * ARRAY_LEN(fields); i++) {
        if (text.data[i] >= '0' && text.data[i] <= '9') {
            int *field = fields[digits < 4 ? 0 : digits / 2 - 1];
            *field = *field * 10 + (text.data[i] - '0');
            digits++;
        }
    }
    tm.tm_year -= 1900;
    tm.tm_mon--;
    *seconds_out = (int64_t)timegm(&tm);
    if (*seconds_out < 0 || *seconds_out > SECONDS_MAX) {
        return false;
    }
    format_stamp(*seconds_out, is_compact, formatted);
    return slice_eq_str(text, formatted);
}

/* ---- timelines ------------------------------------------------------------------------------- */

uint64_t backup_timeline_new(int64_t now_ms, uint64_t random, uint64_t previous)
{
    uint64_t seconds = now_ms < 0 ? 0 : (uint64_t)(now_ms / MS_PER_SEC);
    uint64_t earliest = (previous >> RANDOM_BITS) + 1;
    return (MAX(seconds, earliest)) << RANDOM_BITS | (random & RANDOM_MASK);
}

int64_t backup_timeline_ms(uint64_t timeline)
{
    return (int64_t)(timeline >> RANDOM_BITS) * MS_PER_SEC;
}

const char *backup_timeline_text(uint64_t timeline, char out[BACKUP_TIMELINE_LEN + 1])
{
    char stamp[STAMP_CAP];
    if (timeline == 0) {
        snprintf(out, BACKUP_TIMELINE_LEN + 1, "0");
        return out;
    }
    format_stamp((int64_t)(timeline >> RANDOM_BITS), true, stamp);
    snprintf(out, BACKUP_TIMELINE_LEN + 1, "%.14s-%06" PRIx64, stamp, timeline & RANDOM_MASK);
    return out;
}

bool backup_timeline_parse(struct slice text, uint64_t *out)
{
    struct slice stamp;
    struct slice random = slice_split(text, '-', &stamp);
    int64_t seconds = 0;
    *out = 0;
    if (slice_eq_str(text, "0")) {
        return true;
    }
    if (random.len != RANDOM_DIGITS || !parse_stamp(stamp, true, &seconds) || seconds == 0) {
        return false;
    }
    *out = (uint64_t)seconds;
    for (size_t i = 0; i < random.len; i++) {
        int digit = hex_value(random.data[i]);
        if (digit < 0) {
            return false;
        }
        *out = *out << 4 | (unsigned)digit;
    }
    return true;
}

/* ---- file names ------------------------------------------------------------------------------ */

void backup_file_name(const struct backup_file *file, struct buf *out)
{
    char stamp[STAMP_CAP];
    char id[BACKUP_TIMELINE_LEN + 1];
    format_stamp(file->ms / MS_PER_SEC, false, stamp);
    if (!file->is_snapshot) {
        buf_printf(out, "%012" PRId64 "-", file->after + 1);
    }
    buf_printf(out, "%012" PRId64 "_%s", file->last, stamp);
    if (file->timeline != 0) {
        buf_printf(out, "_%s", backup_timeline_text(file->timeline, id));
    }
    buf_append_str(out, !file->is_snapshot    ? CHANGES_SUFFIX
                        : file->is_compressed ? COMPRESSED_SUFFIX
                                              : SNAPSHOT_SUFFIX);
}

static bool strip_suffix(struct slice *text, struct slice end)
{
    if (text->len < end.len || !slice_starts(slice_skip(*text, text->len - end.len), end)) {
        return false;
    }
    text->len -= end.len;
    return true;
}

static bool parse_revision(struct slice text, int64_t *out)
{
    return slice_to_i64(text, out) == ERR_OK && *out >= 0 && *out <= REVISION_MAIN_MAX;
}

bool backup_file_parse(const char *name, struct backup_file *out)
{
    struct slice text = slice_str(name);
    struct slice revisions;
    struct slice first;
    struct slice stamp;
    int64_t seconds = 0;
    *out = (struct backup_file){.name = name,
                                .is_compressed = strip_suffix(&text, SLICE(COMPRESSED_SUFFIX))};
    out->is_snapshot = out->is_compressed || strip_suffix(&text, SLICE(SNAPSHOT_SUFFIX));
    if (!out->is_snapshot && !strip_suffix(&text, SLICE(CHANGES_SUFFIX))) {
        return false;
    }
    text = slice_split(text, '_', &revisions);
    struct slice timeline = slice_split(text, '_', &stamp);
    bool has_timeline = stamp.len < text.len;
    if (!parse_stamp(stamp, false, &seconds) ||
        (has_timeline &&
         (!backup_timeline_parse(timeline, &out->timeline) || out->timeline == 0))) {
        return false;
    }
    out->ms = seconds * MS_PER_SEC;
    if (out->is_snapshot) {
        bool is_valid = parse_revision(revisions, &out->last);
        out->after = out->last;
        return is_valid;
    }
    struct slice last = slice_split(revisions, '-', &first);
    if (!parse_revision(first, &out->after) || !parse_revision(last, &out->last)) {
        return false;
    }
    /* The name has the first revision, and `after` is the one before it. */
    return out->after-- > 0 && out->after <= out->last;
}

bool backup_file_is_same(const struct backup_file *a, const struct backup_file *b)
{
    return a->timeline == b->timeline && a->is_snapshot == b->is_snapshot && a->after == b->after &&
           a->last == b->last && a->ms / MS_PER_SEC == b->ms / MS_PER_SEC;
}
