#include "base/text/value_advice.h"

#include "base/text/duration.h"
#include "base/text/gotext.h"
#include "base/text/size.h"

struct unit {
    const char *name;
    int64_t ns;     /* 0: it is not a time */
    uint64_t bytes; /* 0: it is not a size */
};

/* The units to search for in a flag's help text. "milliseconds" must precede "seconds", which it contains. */
static const struct unit units[] = {
    {"milliseconds", GO_NS_PER_MS, 0},
    {"seconds", GO_NS_PER_SEC, 0},
    {"years", GO_NS_PER_HOUR * 24 * 365, 0},
    {"megabytes", 0, 1000000},
    {"bytes", 0, 1},
};

/* Converts to the unit, rounding up because 0 often means unlimited. Returns false if the value is no such quantity. */
static bool convert(const struct unit *unit, struct slice value, uint64_t *out)
{
    struct errbuf ignored;
    uint64_t amount = 0;
    int64_t ns = 0;
    if (unit->ns == 0) {
        if (size_parse(value, INT64_MAX, &amount, &ignored) != ERR_OK) {
            return false;
        }
    } else if (duration_parse(value, &ns, &ignored) == ERR_OK ||
               duration_parse_retention(value, &ns, &ignored) == ERR_OK) {
        amount = (uint64_t)ns;
    } else {
        return false;
    }
    uint64_t step = unit->ns == 0 ? unit->bytes : (uint64_t)unit->ns;
    *out = (amount + step - 1) / step;
    return true;
}

void value_advise_number(const char *lead, const char *help, const char *value, struct buf *out)
{
    const struct unit *unit = NULL;
    for (size_t i = 0; i < ARRAY_LEN(units) && unit == NULL; i++) {
        unit = strstr(help, units[i].name) != NULL ? &units[i] : NULL;
    }
    uint64_t number = 0;
    buf_printf(out, "Give a whole number%s%s", unit == NULL ? "" : " of ",
               unit == NULL ? "" : unit->name);
    /* A rejected value that has only digits was too large. */
    if (value[strspn(value, "0123456789")] == 0 && value[0] != 0) {
        buf_append_str(out, " that is smaller.\n");
    } else if (unit != NULL && convert(unit, slice_str(value), &number)) {
        buf_printf(out, ", without a unit: %s%llu\n", lead, (unsigned long long)number);
    } else {
        buf_printf(out, ", in digits only: %sN\n", lead);
    }
}

void value_advise_duration(const char *lead, const char *value, struct buf *out)
{
    struct errbuf ignored;
    int64_t ns = 0;
    bool is_number = value[0] != 0 && value[strspn(value, "0123456789.")] == 0;
    if (duration_parse(slice_str(value), &ns, &ignored) == ERR_OK && ns > 0) {
        buf_printf(out, "The units are ms, s, m and h: %s", lead);
        go_format_duration(ns, out);
        buf_append_byte(out, '\n');
    } else {
        buf_printf(out, "A duration requires a unit (ms, s, m or h), as in %s%ss\n", lead,
                   is_number && strcmp(value, "0") != 0 ? value : "5");
    }
}

void value_advise_bool(const char *lead, struct buf *out)
{
    buf_printf(out, "Write %strue or %sfalse, without a space.\n", lead, lead);
}

bool value_has_odd_dash(const char *word)
{
    /* U+2010 to U+2015 are the hyphens and dashes, and U+2212 is the minus sign. */
    const uint8_t *bytes = (const uint8_t *)word + (word[0] == '-');
    return bytes[0] == 0xe2 && ((bytes[1] == 0x80 && bytes[2] >= 0x90 && bytes[2] <= 0x95) ||
                                (bytes[1] == 0x88 && bytes[2] == 0x92));
}

bool value_has_escaped_space(const char *word)
{
    return word[0] == ' ' && (word[1] == 0 || word[1] == '-');
}

bool value_is_among(const char *word, const char *list)
{
    for (struct slice rest = slice_str(list); rest.len > 0;) {
        struct slice item;
        rest = slice_split(rest, ' ', &item);
        if (slice_eq_str(item, word)) {
            return true;
        }
    }
    return false;
}
