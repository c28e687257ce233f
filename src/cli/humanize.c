#include "cli/humanize.h"

#include <math.h>

void humanize_bytes(uint64_t size, struct buf *out)
{
    static const char *const names[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
    if (size < 10) {
        buf_printf(out, "%llu B", (unsigned long long)size);
        return;
    }
    /* The arithmetic matches go-humanize, including the rounding errors of the logarithm. */
    double exponent = floor(log((double)size) / log(1000));
    double value = floor((double)size / pow(1000, exponent) * 10 + 0.5) / 10;
    size_t unit = (size_t)exponent;
    ASSERT(unit < ARRAY_LEN(names));
    buf_printf(out, value < 10 ? "%.1f %s" : "%.0f %s", value, names[unit]);
}
