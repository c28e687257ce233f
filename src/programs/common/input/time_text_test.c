#include "programs/common/input/time_text.h"

#include "unit.h"

#include <stdlib.h>
#include <time.h>

#define NOW INT64_C(1798108200500) /* 2026-12-24T10:30:00.5Z, 11:30 in Berlin */

/* What a text means, in UTC; "?" and a sentence in *why if it means nothing. */
static const char *meaning(const char *text, struct buf *out, struct errbuf *why)
{
    int64_t ms = 0;
    buf_reset(out);
    if (time_text_parse(slice_str(text), NOW, &ms, why) == ERR_OK) {
        time_text_print_utc(ms, out);
    } else {
        buf_append_str(out, "?");
    }
    buf_append_byte(out, 0);
    return (const char *)out->data;
}

static void set_zone(const char *name)
{
    setenv("TZ", name, 1);
    tzset();
}

TEST(time_text, reads_ages_days_and_dates)
{
    static const struct {
        const char *text;
        const char *meaning;
    } cases[] = {
        {"10m", "2026-12-24T10:20:00.500Z"},
        {"10 minutes ago", "2026-12-24T10:20:00.500Z"},
        {"1 Minute ago", "2026-12-24T10:29:00.500Z"},
        {"2h ago", "2026-12-24T08:30:00.500Z"},
        {"1h30m", "2026-12-24T09:00:00.500Z"},
        {"1 day 2 hours ago", "2026-12-23T08:30:00.500Z"},
        {"2w", "2026-12-10T10:30:00.500Z"},
        {"90s", "2026-12-24T10:28:30.500Z"},
        {"10:30", "2026-12-24T09:30:00.000Z"},
        {"today 00:15:20", "2026-12-23T23:15:20.000Z"},
        {"yesterday 10:00", "2026-12-23T09:00:00.000Z"},
        {"yesterday", "2026-12-22T23:00:00.000Z"},
        {"2026-12-23", "2026-12-22T23:00:00.000Z"},
        {"2026-12-23T10:00", "2026-12-23T09:00:00.000Z"},
        {"2026-12-23 10:00:15", "2026-12-23T09:00:15.000Z"},
        {"2026-07-01T10:00", "2026-07-01T08:00:00.000Z"}, /* summer time */
        {"2026-12-23T10:00:15.25Z", "2026-12-23T10:00:15.250Z"},
        {"2026-12-23T10:00 UTC", "2026-12-23T10:00:00.000Z"},
        {"2026-12-23T10:00:00.123456789-05:30", "2026-12-23T15:30:00.123Z"},
        {"2026-12-23T10:00+0200", "2026-12-23T08:00:00.000Z"},
        {"2026-12-23T10:00+02", "2026-12-23T08:00:00.000Z"},
        {"now", "2026-12-24T10:30:00.500Z"},
        {"1.5h", "2026-12-24T09:00:00.500Z"},
        {"1d12h", "2026-12-22T22:30:00.500Z"},
        {"500ms", "2026-12-24T10:30:00.000Z"},
        {"2:15", "2026-12-24T01:15:00.000Z"},
        {"yesterday 12:15 AM", "2026-12-22T23:15:00.000Z"},
        {"@1798020015.5", "2026-12-23T10:00:15.500Z"},
        {"Wed Dec 23 10:00:15 UTC 2026\n", "2026-12-23T10:00:15.000Z"},
        {"Wed Dec  2 10:00:15 CET 2026", "2026-12-02T09:00:15.000Z"},
        {"Wed Dec 23 10:00:15 -03 2026", "2026-12-23T13:00:15.000Z"},
        {"Wed Dec 23 10:00:15 JST 2026", "2026-12-23T01:00:15.000Z"},
        {"Wed Dec 23 09:00:15 PM UTC 2026", "2026-12-23T21:00:15.000Z"},
        {"Wed 23 Dec 2026 12:00:15 PM GMT", "2026-12-23T12:00:15.000Z"},
        {"Wed, 23 Dec 2026 10:00:15 +0530", "2026-12-23T04:30:15.000Z"},
        {"2026-12-23T10:00:15,250000000+00:00", "2026-12-23T10:00:15.250Z"},
        {"Sun Oct 25 02:30:00 CEST 2026", "2026-10-25T00:30:00.000Z"},
        {"Sun Oct 25 02:30:00 CET 2026", "2026-10-25T01:30:00.000Z"},
        {"2026-10-25 03:00", "2026-10-25T02:00:00.000Z"},
        {"2026-12-23T104100Z", "2026-12-23T10:41:00.000Z"},
        {"000000001234_2026-12-23T104100Z.db", "2026-12-23T10:41:00.000Z"},
        {"/my backups/2020-01-01T000000Z/t2_12-34_2026-12-23T104100Z.changes.gz",
         "2026-12-23T10:41:00.000Z"},
        {"2026-03-01T00:00:00Z", "2026-03-01T00:00:00.000Z"},
    };
    struct buf out = {0};
    set_zone("CET-1CEST,M3.5.0,M10.5.0/3");
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_string_equal(meaning(cases[i].text, &out, NULL), cases[i].meaning);
    }
    buf_fini(&out);
}

TEST(time_text, refuses_what_means_nothing_or_the_future)
{
    static const char *const unreadable[] = {
        "",
        "ago",
        "10",
        "10x",
        "10 minutes hence",
        "2026-13-01",
        "2026-02-30",
        "2026-1-1",
        "25:00",
        "10:60",
        "yesterdayx",
        "yesterday ago",
        "10:30:",
        "2026-12-23T",
        "2026-12-23T10:00+",
        "1-2-3-4",
        "tomorrow",
        "10:30:15.",
        "9999999999s",
        "0",
        "+5m",
        "@",
        "@-1",
        "@99999999999999999999",
        "13:00 pm",
        "2026-12-23T10:00+0299",
        "Thu Dec 23 10:00:15 UTC 2026",
        "2026-02-30T104100Z.db",
        "2026-12-23T104100Z+01:00",
        "2026-12-22T104100Z_2026-12-23T104100Z.db",
        "-5m",
        "2026-00-10",
        "2026-12-23T10:00 somewhere far away, where nobody has ever been",
    };
    static const char *const future[] = {"23:59", "2027-01-01", "2026-12-24T12:00",
                                         "@1798020015000"};
    struct buf out = {0};
    struct errbuf why;
    set_zone("CET-1CEST,M3.5.0,M10.5.0/3");
    for (size_t i = 0; i < ARRAY_LEN(unreadable); i++) {
        assert_string_equal(meaning(unreadable[i], &out, &why), "?");
        assert_non_null(strstr(why.text, "is not a valid time: use '10 minutes ago'"));
    }
    for (size_t i = 0; i < ARRAY_LEN(future); i++) {
        assert_string_equal(meaning(future[i], &out, &why), "?");
        assert_non_null(strstr(why.text, "is in the future"));
    }
    buf_fini(&out);
}

TEST(time_text, prints_local_time)
{
    struct buf out = {0};
    set_zone("CET-1CEST,M3.5.0,M10.5.0/3");
    time_text_print(NOW, &out);
    assert_int_equal(out.len, TIME_TEXT_COLUMNS);
    assert_memory_equal(out.data, "2026-12-24 11:30:00+01:00", TIME_TEXT_COLUMNS);
    buf_fini(&out);
}

TEST(time_text, rejects_repeated_and_skipped_local_times_with_the_candidates)
{
    struct buf out = {0};
    struct errbuf why;
    set_zone("CET-1CEST,M3.5.0,M10.5.0/3");
    assert_string_equal(meaning("2026-10-25 02:30", &out, &why), "?");
    assert_non_null(strstr(why.text, "is ambiguous"));
    assert_non_null(strstr(why.text, "'2026-10-25 02:30:00+02:00' or '2026-10-25 02:30:00+01:00'"));
    assert_string_equal(meaning("2026-03-29 02:30", &out, &why), "?");
    assert_non_null(strstr(why.text, "does not exist"));
    assert_non_null(strstr(why.text, "'2026-03-29 01:30:00+01:00' or '2026-03-29 03:30:00+02:00'"));
    /* Cuba skips and repeats midnight. */
    set_zone("CST5CDT,M3.2.0/0,M11.1.0/1");
    assert_string_equal(meaning("2026-03-08", &out, &why), "2026-03-08T05:00:00.000Z");
    assert_string_equal(meaning("2026-11-01", &out, &why), "2026-11-01T04:00:00.000Z");
    buf_fini(&out);
}

TEST(time_text, accepts_an_abbreviation_with_several_meanings_only_for_the_local_zone)
{
    struct buf out = {0};
    struct errbuf why;
    set_zone("CST-8");
    assert_string_equal(meaning("2026-12-23 10:00 CST", &out, &why), "2026-12-23T02:00:00.000Z");
    assert_string_equal(meaning("2026-12-23 10:00 IST", &out, &why), "?");
    assert_non_null(strstr(why.text, "ambiguous time zone IST"));
    buf_fini(&out);
}

TEST(time_text, parses_durations)
{
    static const struct {
        const char *text;
        int64_t ms; /* -1: rejected */
    } cases[] = {
        {"0", 0},
        {"0s", 0},
        {"500ms", 500},
        {"1.5h", 5400000},
        {".5s", 500},
        {"+1m", 60000},
        {"1d", 86400000},
        {"1d12h", 129600000},
        {"2w", 1209600000},
        {"1 hour 2 min", 3720000},
        {"2000\xc2\xb5s", 2},
        {"", -1},
        {"5", -1},
        {"-1s", -1},
        {"h", -1},
        {".s", -1},
        {"1d12", -1},
        {"1H30M", 5400000},
        {"1mo", -1},
        {"1y", -1},
        {"1h ago", -1},
        {"15251w", -1},
        {"15000w15000w", -1},
        {"99999999999999999999ns", -1},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        int64_t ns = -1000000;
        enum err err = time_text_parse_duration(slice_str(cases[i].text), &ns, NULL);
        assert_int_equal(err == ERR_OK, cases[i].ms >= 0);
        assert_int_equal(ns, cases[i].ms * 1000000);
    }
}
