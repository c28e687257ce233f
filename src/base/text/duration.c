#include "base/text/duration.h"

#include "base/mem.h"
#include "base/text/gotext.h"

#include <ctype.h>
#include <stdckdint.h>
#include <strings.h>

#define QUOTED_MAX 64 /* bytes of the argument that an error message repeats */
#define HOUR_NS (60 * GO_NS_PER_MIN)
#define MONTH_NS (HOUR_NS * 24 * 30)

static bool is_digit(uint8_t byte)
{
    return byte >= '0' && byte <= '9';
}

static bool is_blank(uint8_t byte)
{
    return byte == ' ';
}

static bool is_unit_byte(uint8_t byte)
{
    return isalpha(byte) || byte >= 0x80;
}

static struct slice take_while(struct slice *rest, bool (*matches)(uint8_t))
{
    size_t len = 0;
    while (len < rest->len && matches(rest->data[len])) {
        len++;
    }
    struct slice taken = slice_of(rest->data, len);
    *rest = slice_skip(*rest, len);
    return taken;
}

/* Returns the length of a unit in nanoseconds, or 0 if the name is unknown. Months and years are known only in a
 * retention period. */
static int64_t unit_ns(struct slice name, bool is_retention)
{
    static const struct {
        const char *names[6];
        int64_t ns;
    } units[] = {
        {{"ns"}, 1},
        {{"us", "\xc2\xb5s", "\xce\xbcs"}, GO_NS_PER_US},
        {{"ms"}, GO_NS_PER_MS},
        {{"s", "sec", "secs", "second", "seconds"}, GO_NS_PER_SEC},
        {{"m", "min", "mins", "minute", "minutes"}, GO_NS_PER_MIN},
        {{"h", "hr", "hrs", "hour", "hours"}, HOUR_NS},
        {{"d", "day", "days"}, 24 * HOUR_NS},
        {{"w", "week", "weeks"}, HOUR_NS * 24 * 7},
        {{"mo", "month", "months"}, MONTH_NS},
        {{"y", "year", "years"}, HOUR_NS * 24 * 365},
    };
    if (is_retention && slice_eq_str(name, "M")) {
        return MONTH_NS;
    }
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        for (const char *const *known = units[i].names; *known != NULL; known++) {
            if (strlen(*known) == name.len &&
                strncasecmp(*known, (const char *)name.data, name.len) == 0) {
                return is_retention || units[i].ns < MONTH_NS ? units[i].ns : 0;
            }
        }
    }
    return 0;
}

/* Consumes one number and its unit, and adds them to *sum. */
static FALLIBLE add_term(struct slice *rest, bool is_retention, int64_t *sum)
{
    struct slice whole = take_while(rest, is_digit);
    struct slice fraction = SLICE_EMPTY;
    if (rest->len > 0 && rest->data[0] == '.') {
        *rest = slice_skip(*rest, 1);
        fraction = take_while(rest, is_digit);
    }
    take_while(rest, is_blank);
    int64_t unit = unit_ns(take_while(rest, is_unit_byte), is_retention);
    take_while(rest, is_blank);
    if (unit == 0 || whole.len + fraction.len == 0) {
        return ERR_INVALID;
    }
    int64_t ns = 0;
    for (size_t i = 0; i < whole.len; i++) {
        if (ckd_mul(&ns, ns, 10) || ckd_add(&ns, ns, (whole.data[i] - '0') * unit)) {
            return ERR_TOO_LARGE;
        }
    }
    /* Convert the fraction to nanoseconds. Starting at the last digit rounds down exactly, however many there are. */
    int64_t fraction_ns = 0;
    for (size_t i = fraction.len; i > 0; i--) {
        fraction_ns = (fraction_ns + (fraction.data[i - 1] - '0') * unit) / 10;
    }
    if (ckd_add(&ns, ns, fraction_ns) || ckd_add(sum, *sum, ns)) {
        return ERR_TOO_LARGE;
    }
    return ERR_OK;
}

/* Parses an optional sign, followed by "0" or by terms such as "1.5h". */
static FALLIBLE parse_terms(struct slice text, bool is_retention, int64_t *ns_out,
                            struct errbuf *why)
{
    int len = (int)MIN(text.len, QUOTED_MAX);
    const char *quoted = text.len == 0 ? "" : (const char *)text.data;
    bool is_negative = quoted[0] == '-';
    struct slice rest = slice_skip(text, is_negative || quoted[0] == '+' ? 1 : 0);
    enum err err = ERR_OK;
    int64_t sum = 0;
    if (!slice_eq_str(rest, "0")) {
        do {
            err = add_term(&rest, is_retention, &sum);
        } while (err == ERR_OK && rest.len > 0);
    }
    if (err == ERR_TOO_LARGE) {
        return errf(why, err, "duration \"%.*s\" is too long: the maximum is 292 years", len,
                    quoted);
    }
    if (err != ERR_OK) {
        return errf(why, err, "invalid duration \"%.*s\": use a number and a unit, such as %s", len,
                    quoted,
                    is_retention ? "12h, 7d, 2w, 6mo or 1y" : "500ms, 90s, 1.5h, 1d12h or 2w");
    }
    if (is_negative && sum > 0) {
        return errf(why, ERR_INVALID, "duration \"%.*s\" must not be negative", len, quoted);
    }
    *ns_out = sum;
    return ERR_OK;
}

FALLIBLE duration_parse(struct slice text, int64_t *ns_out, struct errbuf *why)
{
    return parse_terms(text, false, ns_out, why);
}

FALLIBLE duration_parse_retention(struct slice text, int64_t *ns_out, struct errbuf *why)
{
    return parse_terms(text, true, ns_out, why);
}
