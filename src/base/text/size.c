#include "base/text/size.h"

#include "base/text/gotext.h"

#include <ctype.h>
#include <stdckdint.h>

static struct slice take_digits(struct slice *rest)
{
    struct slice digits = slice_of(rest->data, 0);
    while (digits.len < rest->len && isdigit(rest->data[digits.len])) {
        digits.len++;
    }
    *rest = slice_skip(*rest, digits.len);
    return digits;
}

static bool take_character(struct slice *rest, char lowercase)
{
    bool is_next = rest->len > 0 && tolower(rest->data[0]) == lowercase;
    *rest = slice_skip(*rest, is_next ? 1 : 0);
    return is_next;
}

/* Returns the bytes in a unit such as "MB" or "Gi". Returns 0 if the unit is empty or unknown. */
static uint64_t unit_bytes(struct slice name)
{
    uint64_t decimal = 1;
    uint64_t binary = 1;
    for (const char *prefix = "kmgtpe"; *prefix != 0; prefix++) {
        decimal *= 1000;
        binary *= 1024;
        if (take_character(&name, *prefix)) {
            uint64_t bytes = take_character(&name, 'i') ? binary : decimal;
            take_character(&name, 'b');
            return name.len == 0 ? bytes : 0;
        }
    }
    return take_character(&name, 'b') && name.len == 0 ? 1 : 0;
}

static FALLIBLE parse_with_unit(struct slice rest, uint64_t *out)
{
    struct slice whole = take_digits(&rest);
    struct slice fraction = take_character(&rest, '.') ? take_digits(&rest) : SLICE_EMPTY;
    uint64_t unit = unit_bytes(go_trim_space(rest));
    uint64_t count = 0;
    uint64_t fraction_bytes = 0;
    if (unit == 0) {
        return ERR_INVALID;
    }
    TRY(go_parse_uint(whole, 10, 64, &count, NULL));
    /* Convert the fraction to bytes, from the last digit and rounding up. The intermediate sum stays near ten units,
     * which fit in 64 bits even for EiB. */
    for (size_t i = fraction.len; i > 0; i--) {
        fraction_bytes = (fraction_bytes + (uint64_t)(fraction.data[i - 1] - '0') * unit + 9) / 10;
    }
    bool overflows = ckd_mul(out, count, unit) || ckd_add(out, *out, fraction_bytes);
    return overflows ? ERR_TOO_LARGE : ERR_OK;
}

FALLIBLE size_parse(struct slice text, uint64_t max, uint64_t *bytes_out, struct errbuf *why)
{
    uint64_t bytes = 0;
    take_character(&text, '+');
    enum err err = go_parse_uint(text, 0, 64, &bytes, NULL);
    if (err == ERR_INVALID) {
        err = parse_with_unit(text, &bytes);
    }
    if (err == ERR_INVALID) {
        return errf(why, err, "expected a size that is not negative, such as 4096, 100MB or 1GiB");
    }
    if (err != ERR_OK || bytes > max) {
        return errf(why, ERR_INVALID, "the size exceeds %llu bytes", (unsigned long long)max);
    }
    *bytes_out = bytes;
    return ERR_OK;
}
