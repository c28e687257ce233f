/* The parsers work on a lowercase copy of the argument. Each take_ function advances *at past what
 * it has recognized. */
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
struct civil {
    struct tm tm;
    int ms;
    bool has_clock;
    bool has_offset;
    int east_s;                        /* the UTC offset, if has_offset */
    char zone_name[ZONE_NAME_MAX + 1]; /* an abbreviation other than UTC, or "" */
};

/* ---- words and numbers --------------------------------------------------------------------------- */

static void skip_blanks(const char **at)
{
    while (**at == ' ') {
        (*at)++;
    }
}

static bool take(const char **at, const char *word)
{
    size_t len = strlen(word);
    if (strncmp(*at, word, len) != 0) {
        return false;
    }
    *at += len;
    return true;
}

/* Takes `digits_min` to `digits_max` digits with a value of at most `max`. */
static bool take_number(const char **at, size_t digits_min, size_t digits_max, int max, int *out)
{
    int number = 0;
    size_t count = 0;
    while (count < digits_max && isdigit((unsigned char)(*at)[count])) {
        number = 10 * number + ((*at)[count++] - '0');
    }
    if (count < digits_min || number > max) {
        return false;
    }
    *at += count;
    *out = number;
    return true;
}

/* Takes the fraction of a second, if there is one. `date -Ins` writes it with a comma. */
static void take_fraction(const char **at, int *ms)
{
    if ((**at == '.' || **at == ',') && isdigit((unsigned char)(*at)[1])) {
        int digit = 0;
        (*at)++;
        for (int unit = 100; take_number(at, 1, 1, 9, &digit); unit /= 10) {
            *ms += digit * unit;
        }
    }
}

/* Takes one of `names`, in full or by its first three letters, and the blanks after it. */
static bool take_name(const char **at, const char *const *names, int *index_out)
{
    size_t len = strspn(*at, "abcdefghijklmnopqrstuvwxyz");
    for (int i = 0; names[i] != NULL; i++) {
        if ((len == 3 || len == strlen(names[i])) && strncmp(*at, names[i], len) == 0) {
            *at += len;
            skip_blanks(at);
            *index_out = i;
            return true;
        }
    }
    return false;
}

/* ---- parts of a date ----------------------------------------------------------------------------- */

static bool take_year(const char **at, struct tm *tm)
{
    int year = 0;
    if (!take_number(at, 4, 4, 9999, &year)) {
        return false;
    }
    tm->tm_year = year - 1900;
    return true;
}

static bool take_iso_date(const char **at, struct tm *tm)
{
    if (!take_year(at, tm) || !take(at, "-") || !take_number(at, 2, 2, 12, &tm->tm_mon) ||
        !take(at, "-") || !take_number(at, 2, 2, 31, &tm->tm_mday)) {
        return false;
    }
    return --tm->tm_mon >= 0;
}

/* Takes H:MM[:SS[.fraction]] [am|pm] and the blanks after it. */
static bool take_clock(const char **at, struct civil *civil)
{
    struct tm *tm = &civil->tm;
    if (!take_number(at, 1, 2, 23, &tm->tm_hour) || !take(at, ":") ||
        !take_number(at, 2, 2, 59, &tm->tm_min)) {
        return false;
    }
    if (take(at, ":")) {
        if (!take_number(at, 2, 2, 59, &tm->tm_sec)) {
            return false;
        }
        take_fraction(at, &civil->ms);
    }
    skip_blanks(at);
    bool is_pm = take(at, "pm");
    if (is_pm || take(at, "am")) {
        if (tm->tm_hour < 1 || tm->tm_hour > 12) {
            return false;
        }
        tm->tm_hour = tm->tm_hour % 12 + (is_pm ? 12 : 0);
        skip_blanks(at);
    }
    civil->has_clock = true;
    return true;
}

/* Takes Z, UTC, an abbreviation, +HH, +HHMM or +HH:MM, if there is one, and the blanks after it. */
static bool take_zone(const char **at, struct civil *civil)
{
    bool is_west = take(at, "-");
    if (is_west || take(at, "+")) {
        int hours = 0;
        int minutes = 0;
        if (!take_number(at, 2, 2, 23, &hours) ||
            ((take(at, ":") || isdigit((unsigned char)**at)) &&
             !take_number(at, 2, 2, 59, &minutes))) {
            return false;
        }
        civil->has_offset = true;
        civil->east_s = (is_west ? -1 : 1) * (hours * HOUR_S + minutes * 60);
    } else if (take(at, "z") || take(at, "utc")) {
        civil->has_offset = true;
    } else {
        for (size_t len = 0; len < ZONE_NAME_MAX && isalpha((unsigned char)**at); len++) {
            civil->zone_name[len] = (char)toupper((unsigned char)*(*at)++);
        }
    }
    skip_blanks(at);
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

static bool read_unix_time(const char *at, int64_t *out)
{
    int64_t seconds = 0;
    int ms = 0;
    if (!take(&at, "@")) {
        return false;
    }
    size_t digits = strspn(at, "0123456789");
    if (digits > 15 || slice_to_i64(slice_of(at, digits), &seconds) != ERR_OK) {
        return false;
    }
    at += digits;
    take_fraction(&at, &ms);
    *out = seconds * 1000 + ms;
    return *at == 0;
}

static bool read_iso(const char *at, struct civil *out)
{
    *out = (struct civil){0};
    if (!take_iso_date(&at, &out->tm) || !is_real_day(&out->tm, -1)) {
        return false;
    }
    if (take(&at, "t") || take(&at, " ")) {
        skip_blanks(&at);
        return take_clock(&at, out) && take_zone(&at, out) && *at == 0;
    }
    return *at == 0;
}

static bool read_time_of_day(const char *at, int64_t now_ms, struct civil *out)
{
    time_t now = (time_t)(now_ms / 1000);
    struct tm today;
    localtime_r(&now, &today);
    *out = (struct civil){
        .tm = {.tm_year = today.tm_year, .tm_mon = today.tm_mon, .tm_mday = today.tm_mday}};
    bool is_yesterday = take(&at, "yesterday");
    out->tm.tm_mday -= is_yesterday ? 1 : 0; /* timegm() normalizes day 0. */
    if (is_yesterday || take(&at, "today")) {
        if (!take(&at, "t") && !take(&at, " ")) {
            return *at == 0;
        }
        skip_blanks(&at);
    }
    return take_clock(&at, out) && *at == 0;
}

/* Reads the output of date(1). The locale decides whether the month or the day comes first, and
 * whether the year precedes the time or follows the zone. */
static bool read_date_output(const char *at, struct civil *out)
{
    static const char *const weekdays[] = {"sunday",   "monday", "tuesday",  "wednesday",
                                           "thursday", "friday", "saturday", NULL};
    static const char *const months[] = {"january",  "february", "march",  "april",     "may",
                                         "june",     "july",     "august", "september", "october",
                                         "november", "december", NULL};
    struct tm *tm = &out->tm;
    int weekday = -1;
    *out = (struct civil){0};
    if (take_name(&at, weekdays, &weekday) && take(&at, ",")) {
        skip_blanks(&at);
    }
    bool has_month = take_name(&at, months, &tm->tm_mon);
    if (!take_number(&at, 1, 2, 31, &tm->tm_mday) || !take(&at, " ")) {
        return false;
    }
    skip_blanks(&at);
    if (!has_month && !take_name(&at, months, &tm->tm_mon)) {
        return false;
    }
    bool has_year = take_year(&at, tm);
    skip_blanks(&at);
    return take_clock(&at, out) && take_zone(&at, out) && (has_year || take_year(&at, tm)) &&
           *at == 0 && is_real_day(tm, weekday);
}

/* Reads a file name that contains exactly one stamp of the form 2026-12-23T104100Z. */
static bool read_file_name(const char *name, struct civil *out)
{
    size_t count = 0;
    if (name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789._-")] != 0) {
        return false;
    }
    for (const char *start = name; *start != 0; start++) {
        const char *at = start;
        struct tm tm = {0};
        if ((start == name || !isdigit((unsigned char)start[-1])) && take_iso_date(&at, &tm) &&
            take(&at, "t") && take_number(&at, 2, 2, 23, &tm.tm_hour) &&
            take_number(&at, 2, 2, 59, &tm.tm_min) && take_number(&at, 2, 2, 59, &tm.tm_sec) &&
            take(&at, "z") && is_real_day(&tm, -1)) {
            *out = (struct civil){.tm = tm, .has_clock = true, .has_offset = true};
            count++;
        }
    }
    return count == 1;
}

/* ---- zones --------------------------------------------------------------------------------------- */

static struct tm local_at(int64_t seconds)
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

static FALLIBLE reject_local(const char *problem, int64_t one_s, int64_t other_s,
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

/* Applies the zone. mktime(3) would silently pick one reading of a repeated or skipped time, so this
 * function tries the offsets that apply a day earlier and a day later. */
static FALLIBLE resolve(const struct civil *civil, int64_t *seconds_out, struct errbuf *why)
{
    struct tm copy = civil->tm;
    int64_t wall = timegm(&copy);
    if (civil->has_offset) {
        *seconds_out = wall - civil->east_s;
        return ERR_OK;
    }
    bool has_name = civil->zone_name[0] != 0;
    int64_t readings[2] = {wall - local_at(wall - DAY_S).tm_gmtoff,
                           wall - local_at(wall + DAY_S).tm_gmtoff};
    bool fits[2];
    for (size_t i = 0; i < 2; i++) {
        struct tm local = local_at(readings[i]);
        fits[i] = readings[i] + local.tm_gmtoff == wall &&
                  (!has_name || strcasecmp(local.tm_zone, civil->zone_name) == 0);
    }
    int east_s = 0;
    if (fits[0] != fits[1] || (fits[0] && readings[0] == readings[1])) {
        *seconds_out = readings[fits[0] ? 0 : 1];
    } else if (!civil->has_clock) {
        *seconds_out = readings[0]; /* A day has a start even if midnight is repeated or skipped. */
    } else if (fits[0]) {
        return reject_local("is ambiguous, because the local clock was set back", readings[0],
                            readings[1], why);
    } else if (!has_name) {
        return reject_local("does not exist, because the local clock was set forward", readings[0],
                            readings[1], why);
    } else if (find_unique_zone(civil->zone_name, &east_s)) {
        *seconds_out = wall - east_s;
    } else {
        return errf(
            why, ERR_INVALID,
            "has the unknown or ambiguous time zone %s: use UTC or an offset such as -06:00",
            civil->zone_name);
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
    struct civil civil;
    int64_t seconds = 0;
    normalize(text, copy);
    normalize(base_name(text), name);
    if (read_age(copy, now_ms, out) || read_unix_time(copy, out)) {
        return ERR_OK;
    }
    if (!read_iso(copy, &civil) && !read_time_of_day(copy, now_ms, &civil) &&
        !read_date_output(copy, &civil) && !read_file_name(name, &civil)) {
        return errf(why, ERR_INVALID,
                    "is not a valid time: use '10 minutes ago', 1.5h, 10:30, 'yesterday 10:30', "
                    "2026-12-23T10:30Z, @1798021800 or the output of the `date` command");
    }
    TRY(resolve(&civil, &seconds, why));
    *out = seconds * 1000 + civil.ms;
    return ERR_OK;
}

FALLIBLE time_text_parse(struct slice text, int64_t now_ms, int64_t *out, struct errbuf *why)
{
    struct errbuf problem = {"is in the future"};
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
    int east_min = (int)(local_at(seconds).tm_gmtoff / 60);
    print_wall(seconds + (int64_t)east_min * 60, ' ', out);
    buf_printf(out, "%c%02d:%02d", east_min < 0 ? '-' : '+', abs(east_min) / 60,
               abs(east_min) % 60);
}

void time_text_print_utc(int64_t ms, struct buf *out)
{
    print_wall(floor_seconds(ms), 'T', out);
    buf_printf(out, ".%03dZ", (int)((ms % 1000 + 1000) % 1000));
}
