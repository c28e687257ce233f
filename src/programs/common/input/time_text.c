/* The parsers work on a lowercase copy of the argument. Each read_*() function recognizes one whole form of
 * time_text.h. Each take*() function recognizes one piece, and advances *cursor past it. */
#include "programs/common/input/time_text.h"

#include "base/mem.h"
#include "base/text/duration.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>
#include <time.h>

#define TEXT_MAX 256 /* a longer argument is rejected; the directories of a path do not count */
#define QUOTED_MAX 64
#define ZONE_NAME_MAX 6
#define HOUR_S 3600
#define DAY_S 86400

/* A date and time as written, before its zone is applied. */
struct written_time {
    struct tm tm;
    int ms;
    bool has_clock;
    bool has_offset;
    int east_s;                        /* the UTC offset, if has_offset */
    char zone_name[ZONE_NAME_MAX + 1]; /* an abbreviation other than UTC, or "" */
};

/* ---- words and numbers --------------------------------------------------------------------------- */

static void skip_blanks(const char **cursor)
{
    while (**cursor == ' ') {
        (*cursor)++;
    }
}

static bool take(const char **cursor, const char *word)
{
    size_t len = strlen(word);
    if (strncmp(*cursor, word, len) != 0) {
        return false;
    }
    *cursor += len;
    return true;
}

/* Takes `digits_min` to `digits_max` digits with a value of at most `max`. */
static bool take_number(const char **cursor, size_t digits_min, size_t digits_max, int max,
                        int *out)
{
    int number = 0;
    size_t count = 0;
    while (count < digits_max && isdigit((unsigned char)(*cursor)[count])) {
        number = 10 * number + ((*cursor)[count++] - '0');
    }
    if (count < digits_min || number > max) {
        return false;
    }
    *cursor += count;
    *out = number;
    return true;
}

/* Takes the fraction of a second, if there is one. `date -Ins` writes it with a comma. */
static void take_fraction(const char **cursor, int *ms)
{
    if ((**cursor == '.' || **cursor == ',') && isdigit((unsigned char)(*cursor)[1])) {
        int digit = 0;
        (*cursor)++;
        for (int unit = 100; take_number(cursor, 1, 1, 9, &digit); unit /= 10) {
            *ms += digit * unit;
        }
    }
}

/* Takes one of `names`, in full or by its first three letters, and the blanks after it. */
static bool take_name(const char **cursor, const char *const *names, int *index_out)
{
    size_t len = strspn(*cursor, "abcdefghijklmnopqrstuvwxyz");
    for (int i = 0; names[i] != NULL; i++) {
        if ((len == 3 || len == strlen(names[i])) && strncmp(*cursor, names[i], len) == 0) {
            *cursor += len;
            skip_blanks(cursor);
            *index_out = i;
            return true;
        }
    }
    return false;
}

/* ---- parts of a date ----------------------------------------------------------------------------- */

static bool take_year(const char **cursor, struct tm *tm)
{
    int year = 0;
    if (!take_number(cursor, 4, 4, 9999, &year)) {
        return false;
    }
    tm->tm_year = year - 1900;
    return true;
}

static bool take_iso_date(const char **cursor, struct tm *tm)
{
    if (!take_year(cursor, tm) || !take(cursor, "-") ||
        !take_number(cursor, 2, 2, 12, &tm->tm_mon) || !take(cursor, "-") ||
        !take_number(cursor, 2, 2, 31, &tm->tm_mday)) {
        return false;
    }
    return --tm->tm_mon >= 0;
}

/* Takes H:MM[:SS[.fraction]] [am|pm] and the blanks after it. */
static bool take_clock(const char **cursor, struct written_time *written_time)
{
    struct tm *tm = &written_time->tm;
    if (!take_number(cursor, 1, 2, 23, &tm->tm_hour) || !take(cursor, ":") ||
        !take_number(cursor, 2, 2, 59, &tm->tm_min)) {
        return false;
    }
    if (take(cursor, ":")) {
        if (!take_number(cursor, 2, 2, 59, &tm->tm_sec)) {
            return false;
        }
        take_fraction(cursor, &written_time->ms);
    }
    skip_blanks(cursor);
    bool is_pm = take(cursor, "pm");
    if (is_pm || take(cursor, "am")) {
        if (tm->tm_hour < 1 || tm->tm_hour > 12) {
            return false;
        }
        tm->tm_hour = tm->tm_hour % 12 + (is_pm ? 12 : 0);
        skip_blanks(cursor);
    }
    written_time->has_clock = true;
    return true;
}

/* Takes Z, UTC, an abbreviation, +HH, +HHMM or +HH:MM, if there is one, and the blanks after it. */
static bool take_zone(const char **cursor, struct written_time *written_time)
{
    bool is_west = take(cursor, "-");
    if (is_west || take(cursor, "+")) {
        int hours = 0;
        int minutes = 0;
        if (!take_number(cursor, 2, 2, 23, &hours) ||
            ((take(cursor, ":") || isdigit((unsigned char)**cursor)) &&
             !take_number(cursor, 2, 2, 59, &minutes))) {
            return false;
        }
        written_time->has_offset = true;
        written_time->east_s = (is_west ? -1 : 1) * (hours * HOUR_S + minutes * 60);
    } else if (take(cursor, "z") || take(cursor, "utc")) {
        written_time->has_offset = true;
    } else {
        for (size_t len = 0; len < ZONE_NAME_MAX && isalpha((unsigned char)**cursor); len++) {
            written_time->zone_name[len] = (char)toupper((unsigned char)*(*cursor)++);
        }
    }
    skip_blanks(cursor);
    return true;
}

/* Returns false for a day such as February 30, and for a wrong weekday unless that is -1. */
static bool is_real_day(const struct tm *tm, int weekday)
{
    struct tm normal = *tm;
    timegm(&normal);
    return normal.tm_mday == tm->tm_mday && (weekday < 0 || normal.tm_wday == weekday);
}

/* ---- the forms ----------------------------------------------------------------------------------- */

/* Reads "now", or a duration with an optional " ago". */
static bool read_age(const char *text, int64_t now_ms, int64_t *out)
{
    struct slice age = slice_str(text);
    int64_t ns = 0;
    if (age.len > 4 && strcmp(text + age.len - 4, " ago") == 0) {
        age.len -= 4;
    }
    /* A sign would suggest a direction, and a bare 0 looks like a revision. */
    bool is_age = text[0] != '+' && text[0] != '-' && !slice_eq_str(age, "0") &&
                  duration_parse(age, &ns, NULL) == ERR_OK;
    *out = now_ms - ns / 1000000;
    return is_age || strcmp(text, "now") == 0;
}

static bool read_unix_time(const char *cursor, int64_t *out)
{
    int64_t seconds = 0;
    int ms = 0;
    if (!take(&cursor, "@")) {
        return false;
    }
    size_t digits = strspn(cursor, "0123456789");
    if (digits > 15 || slice_to_i64(slice_of(cursor, digits), &seconds) != ERR_OK) {
        return false;
    }
    cursor += digits;
    take_fraction(&cursor, &ms);
    *out = seconds * 1000 + ms;
    return *cursor == 0;
}

static bool read_iso(const char *cursor, struct written_time *out)
{
    *out = (struct written_time){0};
    if (!take_iso_date(&cursor, &out->tm) || !is_real_day(&out->tm, -1)) {
        return false;
    }
    if (take(&cursor, "t") || take(&cursor, " ")) {
        skip_blanks(&cursor);
        return take_clock(&cursor, out) && take_zone(&cursor, out) && *cursor == 0;
    }
    return *cursor == 0;
}

static bool read_time_of_day(const char *cursor, int64_t now_ms, struct written_time *out)
{
    time_t now = (time_t)(now_ms / 1000);
    struct tm today;
    localtime_r(&now, &today);
    *out = (struct written_time){
        .tm = {.tm_year = today.tm_year, .tm_mon = today.tm_mon, .tm_mday = today.tm_mday}};
    bool is_yesterday = take(&cursor, "yesterday");
    out->tm.tm_mday -= is_yesterday ? 1 : 0; /* timegm() normalizes day 0. */
    if (is_yesterday || take(&cursor, "today")) {
        if (!take(&cursor, "t") && !take(&cursor, " ")) {
            return *cursor == 0;
        }
        skip_blanks(&cursor);
    }
    return take_clock(&cursor, out) && *cursor == 0;
}

/* Reads the output of date(1). The locale decides whether the month or the day comes first, and
 * whether the year precedes the time or follows the zone. */
static bool read_date_output(const char *cursor, struct written_time *out)
{
    static const char *const weekdays[] = {"sunday",   "monday", "tuesday",  "wednesday",
                                           "thursday", "friday", "saturday", NULL};
    static const char *const months[] = {"january",  "february", "march",  "april",     "may",
                                         "june",     "july",     "august", "september", "october",
                                         "november", "december", NULL};
    struct tm *tm = &out->tm;
    int weekday = -1;
    *out = (struct written_time){0};
    if (take_name(&cursor, weekdays, &weekday) && take(&cursor, ",")) {
        skip_blanks(&cursor);
    }
    bool has_month = take_name(&cursor, months, &tm->tm_mon);
    if (!take_number(&cursor, 1, 2, 31, &tm->tm_mday) || !take(&cursor, " ")) {
        return false;
    }
    skip_blanks(&cursor);
    if (!has_month && !take_name(&cursor, months, &tm->tm_mon)) {
        return false;
    }
    bool has_year = take_year(&cursor, tm);
    skip_blanks(&cursor);
    return take_clock(&cursor, out) && take_zone(&cursor, out) &&
           (has_year || take_year(&cursor, tm)) && *cursor == 0 && is_real_day(tm, weekday);
}

/* Reads a file name that contains exactly one stamp of the form 2026-12-23T104100Z. */
static bool read_file_name(const char *name, struct written_time *out)
{
    size_t count = 0;
    if (name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789._-")] != 0) {
        return false;
    }
    for (const char *start = name; *start != 0; start++) {
        const char *cursor = start;
        struct tm tm = {0};
        if ((start == name || !isdigit((unsigned char)start[-1])) && take_iso_date(&cursor, &tm) &&
            take(&cursor, "t") && take_number(&cursor, 2, 2, 23, &tm.tm_hour) &&
            take_number(&cursor, 2, 2, 59, &tm.tm_min) &&
            take_number(&cursor, 2, 2, 59, &tm.tm_sec) && take(&cursor, "z") &&
            is_real_day(&tm, -1)) {
            *out = (struct written_time){.tm = tm, .has_clock = true, .has_offset = true};
            count++;
        }
    }
    return count == 1;
}

/* ---- zones --------------------------------------------------------------------------------------- */

static struct tm local_time_at(int64_t seconds)
{
    time_t time = (time_t)seconds;
    struct tm tm = {0};
    localtime_r(&time, &tm);
    return tm;
}

/* Looks up an abbreviation that has one meaning worldwide. CST, IST, BST and PST have several. */
static bool find_unique_zone(const char *name, int *east_s)
{
    static const struct {
        const char *name;
        int hours;
    } zones[] = {
        {"GMT", 0},   {"UT", 0},    {"WET", 0},   {"WEST", 1}, {"CET", 1},  {"CEST", 2},
        {"EET", 2},   {"EEST", 3},  {"HKT", 8},   {"JST", 9},  {"KST", 9},  {"AEST", 10},
        {"AEDT", 11}, {"NZST", 12}, {"NZDT", 13}, {"EDT", -4}, {"MDT", -6}, {"PDT", -7},
    };
    for (size_t i = 0; i < ARRAY_LEN(zones); i++) {
        if (strcmp(zones[i].name, name) == 0) {
            *east_s = zones[i].hours * HOUR_S;
            return true;
        }
    }
    return false;
}

static FALLIBLE fail_with_candidates(const char *problem, int64_t one_s, int64_t other_s,
                                     struct errbuf *why)
{
    struct buf candidates = {0};
    time_text_print(1000 * MIN(one_s, other_s), &candidates);
    buf_append_str(&candidates, "' or '");
    time_text_print(1000 * MAX(one_s, other_s), &candidates);
    enum err err = errf(why, ERR_INVALID, "%s: use '%s'", problem, buf_cstr(&candidates));
    buf_fini(&candidates);
    return err;
}

/* Converts a written time to seconds since 1970. mktime(3) would silently pick one meaning of a local time that is
 * repeated or skipped. So this function computes two instants, with the UTC offsets of a day earlier and a day
 * later. An instant "fits" if the local clock then shows the written time, and the written zone name if there is
 * one. */
static FALLIBLE apply_zone(const struct written_time *written_time, int64_t *seconds_out,
                           struct errbuf *why)
{
    struct tm copy = written_time->tm;
    int64_t as_utc = timegm(&copy);
    if (written_time->has_offset) {
        *seconds_out = as_utc - written_time->east_s;
        return ERR_OK;
    }
    bool has_name = written_time->zone_name[0] != 0;
    int64_t instants[2] = {as_utc - local_time_at(as_utc - DAY_S).tm_gmtoff,
                           as_utc - local_time_at(as_utc + DAY_S).tm_gmtoff};
    bool fits[2];
    for (size_t i = 0; i < 2; i++) {
        struct tm local = local_time_at(instants[i]);
        fits[i] = instants[i] + local.tm_gmtoff == as_utc &&
                  (!has_name || strcasecmp(local.tm_zone, written_time->zone_name) == 0);
    }
    int east_s = 0;
    /* The time is unambiguous if only one instant fits, or if both fit and are equal. */
    if (fits[0] != fits[1] || (fits[0] && instants[0] == instants[1])) {
        *seconds_out = instants[fits[0] ? 0 : 1];
    } else if (!written_time->has_clock) {
        *seconds_out = instants[0]; /* A day has a start even if midnight is repeated or skipped. */
    } else if (fits[0]) {
        return fail_with_candidates("is ambiguous, because the local clock was set back",
                                    instants[0], instants[1], why);
    } else if (!has_name) {
        return fail_with_candidates("does not exist, because the local clock was set forward",
                                    instants[0], instants[1], why);
    } else if (find_unique_zone(written_time->zone_name, &east_s)) {
        *seconds_out = as_utc - east_s;
    } else {
        return errf(
            why, ERR_INVALID,
            "has the unknown or ambiguous time zone %s: use UTC or an offset such as -06:00",
            written_time->zone_name);
    }
    return ERR_OK;
}

/* ---- parsing and printing ------------------------------------------------------------------------ */

/* Copies `text` in lowercase, without surrounding white space. The copy is empty if the text is too
 * long or contains a NUL. */
static void normalize(struct slice text, char out[TEXT_MAX])
{
    while (text.len > 0 && isspace(text.data[0])) {
        text = slice_skip(text, 1);
    }
    while (text.len > 0 && isspace(text.data[text.len - 1])) {
        text.len--;
    }
    bool is_usable = text.len > 0 && text.len < TEXT_MAX && memchr(text.data, 0, text.len) == NULL;
    size_t len = is_usable ? text.len : 0;
    for (size_t i = 0; i < len; i++) {
        out[i] = (char)tolower(text.data[i]);
    }
    out[len] = 0;
}

static struct slice base_name(struct slice path)
{
    size_t start = path.len;
    while (start > 0 && path.data[start - 1] != '/') {
        start--;
    }
    return slice_skip(path, start);
}

/* The message in *why continues a sentence whose subject is the argument. */
static FALLIBLE parse(struct slice text, int64_t now_ms, int64_t *out, struct errbuf *why)
{
    char copy[TEXT_MAX] = "";
    char name[TEXT_MAX] = "";
    struct written_time written_time;
    int64_t seconds = 0;
    normalize(text, copy);
    normalize(base_name(text), name);
    if (read_age(copy, now_ms, out) || read_unix_time(copy, out)) {
        return ERR_OK;
    }
    if (!read_iso(copy, &written_time) && !read_time_of_day(copy, now_ms, &written_time) &&
        !read_date_output(copy, &written_time) && !read_file_name(name, &written_time)) {
        return errf(why, ERR_INVALID,
                    "is not a valid time: use '10 minutes ago', 1.5h, 10:30, 'yesterday 10:30', "
                    "2026-12-23T10:30Z, @1798021800 or the output of the `date` command");
    }
    TRY(apply_zone(&written_time, &seconds, why));
    *out = seconds * 1000 + written_time.ms;
    return ERR_OK;
}

FALLIBLE time_text_parse(struct slice text, int64_t now_ms, int64_t *out, struct errbuf *why)
{
    struct errbuf problem = {"is in the future"}; /* unless parse() fails and replaces it */
    int64_t ms = 0;
    if (parse(text, now_ms, &ms, &problem) != ERR_OK || ms > now_ms) {
        return errf(why, ERR_INVALID, "\"%.*s\" %s", (int)MIN(text.len, QUOTED_MAX),
                    text.len == 0 ? "" : (const char *)text.data, problem.text);
    }
    *out = ms;
    return ERR_OK;
}

FALLIBLE time_text_parse_duration(struct slice text, int64_t *ns_out, struct errbuf *why)
{
    return duration_parse(text, ns_out, why);
}

static int64_t floor_seconds(int64_t ms)
{
    return ms / 1000 - (ms % 1000 < 0 ? 1 : 0);
}

static void print_wall(int64_t seconds, char separator, struct buf *out)
{
    time_t time = (time_t)seconds;
    struct tm tm = {0};
    gmtime_r(&time, &tm);
    buf_printf(out, "%04d-%02d-%02d%c%02d:%02d:%02d", tm.tm_year + 1900, tm.tm_mon + 1, tm.tm_mday,
               separator, tm.tm_hour, tm.tm_min, tm.tm_sec);
}

void time_text_print(int64_t ms, struct buf *out)
{
    int64_t seconds = floor_seconds(ms);
    /* RFC 3339 offsets have no seconds, which some historical zones have. */
    int east_min = (int)(local_time_at(seconds).tm_gmtoff / 60);
    print_wall(seconds + (int64_t)east_min * 60, ' ', out);
    buf_printf(out, "%c%02d:%02d", east_min < 0 ? '-' : '+', abs(east_min) / 60,
               abs(east_min) % 60);
}

void time_text_print_utc(int64_t ms, struct buf *out)
{
    print_wall(floor_seconds(ms), 'T', out);
    buf_printf(out, ".%03dZ", (int)((ms % 1000 + 1000) % 1000));
}
