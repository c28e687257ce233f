/* The grammar of times in the flags that upstream etcd does not have. It ignores case.
 *
 *   relative     now, 90s, 1.5h, 1d12h, '10 minutes ago' (any duration of base/text/duration.h)
 *   time of day  2:15, 10:30:15, '2:15 pm', 'yesterday 10:30', 'today 10:30'
 *   RFC 3339     2026-12-23, '2026-12-23 10:00', 2026-12-23T10:00:15.5+01:00, 2026-12-23T09:00Z
 *   date(1)      'Wed Dec 23 10:00:15 UTC 2026', 'Wed, 23 Dec 2026 10:00:15 +0100'
 *   Unix time    @1798020015, @1798020015.5
 *   backup file  000000001234_2026-12-23T104100Z.db, its path, or only 2026-12-23T104100Z
 *
 * A time without a zone is local, and is rejected if a change of the UTC offset repeats or skips it.
 * A date without a time means the start of that day. A zone abbreviation is accepted if the local
 * zone uses it at that time, or if it has one meaning worldwide.
 *
 * Threads: no shared state, except that TZ is read. */
#ifndef CTL_INPUT_TIME_TEXT_H
#define CTL_INPUT_TIME_TEXT_H

#include "base/bytes.h"

/* Parses a time into milliseconds since 1970. Returns ERR_INVALID for any other text, including
 * the empty one, and for a time after `now_ms`. */
FALLIBLE time_text_parse(struct slice text, int64_t now_ms, int64_t *out, struct errbuf *why);

/* Parses a duration with duration_parse(): 0 is accepted, a negative duration is not. */
FALLIBLE time_text_parse_duration(struct slice text, int64_t *ns_out, struct errbuf *why);

/* Appends the local time, "2026-12-23 10:00:15+01:00", which time_text_parse() accepts in any zone. */
#define TIME_TEXT_COLUMNS 25
void time_text_print(int64_t ms, struct buf *out);
/* Appends "2026-12-23T09:00:15.500Z". */
void time_text_print_utc(int64_t ms, struct buf *out);

#endif
