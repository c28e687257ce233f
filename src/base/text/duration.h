/* Durations in the flags that upstream etcd does not have. Upstream's flags keep Go's syntax
 * (base/text/gotext.h), of which this grammar accepts every value that is not negative.
 *
 *   0, 500ms, 90s, 1.5h, 1d, 2w, 1d12h, '10 minutes', '1 day 2 hours'
 *
 * A day has 24 hours and a week has 7 days, whatever daylight saving time does.
 *
 * Threads: pure functions. */
#ifndef BASE_DURATION_H
#define BASE_DURATION_H

#include "base/bytes.h"

/* Parses a duration into nanoseconds. The caller rejects 0 where it makes no sense.
 *
 * ERR_INVALID    the text is empty, negative or not a duration
 * ERR_TOO_LARGE  the duration exceeds 64 bits of nanoseconds, about 292 years */
FALLIBLE duration_parse(struct slice text, int64_t *ns_out, struct errbuf *why);

/* Parses a retention period, which may also have months of 30 days (M, mo) and years of 365 days (y).
 * Only here does letter case matter: duration_parse() reads both m and M as minutes. */
FALLIBLE duration_parse_retention(struct slice text, int64_t *ns_out, struct errbuf *why);

#endif
