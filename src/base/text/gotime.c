#include "base/text/gotime.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>

#define NS_PER_SECOND ((int64_t)1000000000)
#define SECONDS_PER_DAY 86400

/* Returns the days since 1970-01-01. It counts years from March, so that the leap day comes last. */
static int64_t days_of(int64_t year, int64_t month, int64_t day)
{
    int64_t y = year - (month <= 2);
    int64_t in_year = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1;
    return y * 365 + y / 4 - y / 100 + y / 400 + in_year - 719468;
}

/* The inverse of days_of(), computed in eras of 400 years. */
void go_date_of(int64_t days, int64_t *year, int64_t *month, int64_t *day)
{
    int64_t shifted = days + 719468;
    int64_t era = (shifted >= 0 ? shifted : shifted - 146096) / 146097;
    int64_t of_era = shifted - era * 146097;
    int64_t year_of_era = (of_era - of_era / 1460 + of_era / 36524 - of_era / 146096) / 365;
    int64_t of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    int64_t march = (5 * of_year + 2) / 153;
    *day = of_year - (153 * march + 2) / 5 + 1;
    *month = march < 10 ? march + 3 : march - 9;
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
    int64_t of_day = seconds - days * SECONDS_PER_DAY;
    int64_t year;
    int64_t month;
    int64_t day;
    go_date_of(days, &year, &month, &day);
    buf_printf(out,
               "%04" PRId64 "-%02" PRId64 "-%02" PRId64 "T%02" PRId64 ":%02" PRId64 ":%02" PRId64,
               year, month, day, of_day / 3600, of_day / 60 % 60, of_day % 60);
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

/* "Z" or "+01:30", in seconds. */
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
    static const struct {
        size_t at;
        size_t len;
        int64_t min;
        int64_t max;
    } parts[] = {{0, 4, 0, 9999}, {5, 2, 1, 12},  {8, 2, 1, 31},
                 {11, 2, 0, 23},  {14, 2, 0, 59}, {17, 2, 0, 60}};
    int64_t value[ARRAY_LEN(parts)];
    int64_t zone = 0;
    int64_t fraction = 0;
    size_t at = 19;
    if (text.len < at + 1) {
        return ERR_INVALID;
    }
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        TRY(slice_to_i64(slice_of(text.data + parts[i].at, parts[i].len), &value[i]));
        if (value[i] < parts[i].min || value[i] > parts[i].max) {
            return ERR_INVALID;
        }
    }
    if (text.data[at] == '.') {
        int64_t unit = NS_PER_SECOND / 10;
        for (at++; at < text.len && text.data[at] >= '0' && text.data[at] <= '9'; at++) {
            fraction += (text.data[at] - '0') * unit;
            unit /= 10;
        }
    }
    TRY(read_zone(slice_skip(text, at), &zone));
    int64_t seconds = days_of(value[0], value[1], value[2]) * SECONDS_PER_DAY + value[3] * 3600 +
                      value[4] * 60 + value[5] - zone;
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
