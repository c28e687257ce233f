/* Arbitrary bytes as a time and as a duration. Properties: a failure has a message and leaves the
 * result untouched; an accepted time is not in the future, and both printed forms of it parse back
 * to it; every duration that Go accepts and that is not negative is accepted with the same value. */
#include "base/text/gotext.h"
#include "programs/common/input/time_text.h"

#include <stdlib.h>
#include <time.h>

#define NOW_MS INT64_C(1798108200500)
#define YEAR_1_MS INT64_C(-62135596800000) /* An offset can move year 0 out of four digits. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int64_t reparse(void (*print)(int64_t, struct buf *), int64_t ms)
{
    struct buf text = {0};
    int64_t again = 0;
    print(ms, &text);
    ASSERT(time_text_parse(buf_slice(&text), NOW_MS, &again, NULL) == ERR_OK);
    buf_fini(&text);
    return again;
}

static void check_time(struct slice text)
{
    struct errbuf why = {{0}};
    int64_t ms = 42;
    if (time_text_parse(text, NOW_MS, &ms, &why) != ERR_OK) {
        ASSERT(ms == 42);
        ASSERT(why.text[0] != 0);
        return;
    }
    ASSERT(ms <= NOW_MS);
    if (ms >= YEAR_1_MS) {
        ASSERT(reparse(time_text_print_utc, ms) == ms);
        ASSERT(reparse(time_text_print, ms) == ms - (ms % 1000 + 1000) % 1000);
    }
}

static void check_duration(struct slice text)
{
    struct errbuf why = {{0}};
    int64_t ns = -1;
    int64_t go_ns = 0;
    enum err err = time_text_parse_duration(text, &ns, &why);
    ASSERT((err == ERR_OK) == (ns >= 0));
    ASSERT((err == ERR_OK) == (why.text[0] == 0));
    /* Go computes fractions in floating point, so each term may differ by a nanosecond. */
    int64_t slack = (int64_t)text.len;
    if (go_parse_duration(text, &go_ns, NULL) == ERR_OK && go_ns > 0 && go_ns < INT64_MAX - slack) {
        ASSERT(err == ERR_OK);
        ASSERT(llabs(ns - go_ns) <= slack);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool has_zone;
    if (!has_zone) {
        setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
        tzset();
        has_zone = true;
    }
    check_time(slice_of(data, size));
    check_duration(slice_of(data, size));
    return 0;
}
