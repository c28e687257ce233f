/* Points in time as Go writes and reads them: RFC3339Nano, as in JSON.
 *
 * Threads: pure functions. */
#ifndef BASE_GOTIME_H
#define BASE_GOTIME_H

#include "base/bytes.h"

/* RFC 3339 covers the years 0 to 9999. The unit is seconds since 1970. */
#define GO_SECONDS_MIN (-62167219200)
#define GO_SECONDS_MAX 253402300799

/* Appends "2026-11-20T11:40:00" in UTC, without a zone, for seconds within those limits. */
void go_format_date_time(int64_t seconds, struct buf *out);

/* Appends "2026-11-20T11:40:00.1234Z" for nanoseconds since 1970. Trailing zeros of the fraction are omitted. */
void go_format_time(int64_t ns, struct buf *out);

/* Parses "2026-11-20T11:40:00.123456789+01:00" into nanoseconds since 1970.
 *
 * ERR_INVALID    the text is malformed
 * ERR_TOO_LARGE  the time does not fit in 64 bits: before September 1677 or after April 2262 */
FALLIBLE go_parse_time(struct slice text, int64_t *out);

/* The date of a day since 1970-01-01; `month` and `day` begin at 1. Unlike gmtime_r() in a zone such as right/UTC,
 * this module never counts leap seconds, because other members and Go must read the same time. */
void go_date_of(int64_t days, int64_t *year, int64_t *month, int64_t *day);

#endif
