/* The calendar arithmetic is Howard Hinnant's days_from_civil and civil_from_days. Years begin in March, so that the
 * leap day comes last. 719468 is the number of days from 0000-03-01 to 1970-01-01, 146097 that of an era of 400
 * years, and (153 * m + 2) / 5 the number of days before month m, counted from March as 0. */
#include "base/text/gotime.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>

#define NS_PER_SECOND ((int64_t)1000000000)
#define SECONDS_PER_DAY 86400

/* Returns the days since 1970-01-01. */
static int64_t days_from_date(int64_t year, int64_t month, int64_t day)
{
    int64_t y = year - (month <= 2);
    int64_t day_of_year = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1;
    return y * 365 + y / 4 - y / 100 + y / 400 + day_of_year - 719468;
}

/* The inverse of days_from_date(), computed in eras of 400 years. */
void go_date_of(int64_t days, int64_t *year, int64_t *month, int64_t *day)
{
    int64_t shifted = days + 719468;
    int64_t era = (shifted >= 0 ? shifted : shifted - 146096) / 146097;
    int64_t day_of_era = shifted - era * 146097;
    int64_t year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36524 - day_of_era / 146096) / 365;
    int64_t day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    int64_t month_from_march = (5 * day_of_year + 2) / 153;
    *day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    *month = month_from_march < 10 ? month_from_march + 3 : month_from_march - 9;
    *year = year_of_era + era * 400 + (*month <= 2);
}

/* Divides, rounding toward negative infinity. */
static int64_t floor_div(int64_t number, int64_t unit)
{
    return number / unit - (number % unit < 0);
}

void go_format_date_time(int64_t seconds, struct buf *out)
{
    int64_t days = floor_div(seconds, SECONDS_PER_DAY);
    int64_t second_of_day = seconds - days * SECONDS_PER_DAY;
    int64_t year;
    int64_t month;
    int64_t day;
    go_date_of(days, &year, &month, &day);
    buf_printf(out,
               "%04" PRId64 "-%02" PRId64 "-%02" PRId64 "T%02" PRId64 ":%02" PRId64 ":%02" PRId64,
               year, month, day, second_of_day / 3600, second_of_day / 60 % 60, second_of_day % 60);
}

void go_format_time(int64_t ns, struct buf *out)
{
    int64_t fraction = ns % NS_PER_SECOND + (ns % NS_PER_SECOND < 0 ? NS_PER_SECOND : 0);
    go_format_date_time(floor_div(ns, NS_PER_SECOND), out);
    if (fraction > 0) {
        buf_printf(out, ".%09" PRId64, fraction);
        while (out->data[out->len - 1] == '0') {
            out->len--;
        }
    }
    buf_append_byte(out, 'Z');
}

/* Parses "Z" or "+01:30" into an offset in seconds. */
static FALLIBLE read_zone(struct slice text, int64_t *out)
{
    int64_t hours = 0;
    int64_t minutes = 0;
    if (slice_eq_str(text, "Z")) {
        *out = 0;
        return ERR_OK;
    }
    if (text.len != 6 || (text.data[0] != '+' && text.data[0] != '-') || text.data[3] != ':') {
        return ERR_INVALID;
    }
    TRY(slice_to_i64(slice_of(text.data + 1, 2), &hours));
    TRY(slice_to_i64(slice_of(text.data + 4, 2), &minutes));
    *out = (hours * 3600 + minutes * 60) * (text.data[0] == '-' ? -1 : 1);
    return ERR_OK;
}

FALLIBLE go_parse_time(struct slice text, int64_t *out)
{
    /* The offset, length and range of year, month, day, hour, minute and second in "2006-01-02T15:04:05". */
    static const struct {
        size_t offset;
        size_t len;
        int64_t min;
        int64_t max;
    } parts[] = {{0, 4, 0, 9999}, {5, 2, 1, 12},  {8, 2, 1, 31},
                 {11, 2, 0, 23},  {14, 2, 0, 59}, {17, 2, 0, 60}};
    int64_t value[ARRAY_LEN(parts)];
    int64_t zone = 0;
    int64_t fraction = 0;
    size_t offset = 19; /* after the seconds */
    if (text.len < offset + 1) {
        return ERR_INVALID;
    }
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        TRY(slice_to_i64(slice_of(text.data + parts[i].offset, parts[i].len), &value[i]));
        if (value[i] < parts[i].min || value[i] > parts[i].max) {
            return ERR_INVALID;
        }
    }
    if (text.data[offset] == '.') {
        int64_t unit = NS_PER_SECOND / 10;
        for (offset++; offset < text.len && text.data[offset] >= '0' && text.data[offset] <= '9';
             offset++) {
            fraction += (text.data[offset] - '0') * unit;
            unit /= 10;
        }
    }
    TRY(read_zone(slice_skip(text, offset), &zone));
    int64_t seconds = days_from_date(value[0], value[1], value[2]) * SECONDS_PER_DAY +
                      value[3] * 3600 + value[4] * 60 + value[5] - zone;
    if (seconds < 0) { /* so that the product is in range whenever the sum is */
        seconds++;
        fraction -= NS_PER_SECOND;
    }
    int64_t ns;
    if (ckd_mul(&ns, seconds, NS_PER_SECOND) || ckd_add(&ns, ns, fraction)) {
        return ERR_TOO_LARGE;
    }
    *out = ns;
    return ERR_OK;
}
