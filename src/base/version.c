#include "base/version.h"

#include <stdio.h>
#include <string.h>

/* Far above any real version number, and small enough that a sum of two does not overflow. */
#define NUMBER_MAX 1000000

static FALLIBLE number_read(struct slice text, uint32_t *out)
{
    uint64_t number = 0;
    TRY(slice_to_u64(text, &number));
    if (number > NUMBER_MAX) {
        return ERR_INVALID;
    }
    *out = (uint32_t)number;
    return ERR_OK;
}

FALLIBLE version_read_patch(struct slice text, struct version *out, uint32_t *patch_out)
{
    struct version version;
    uint32_t patch;
    struct slice major;
    struct slice minor;
    size_t len = 0;
    /* Ignore a suffix such as "-rc.1". */
    while (len < text.len && text.data[len] != '-' && text.data[len] != '+') {
        len++;
    }
    struct slice rest = slice_split(slice_of(text.data, len), '.', &major);
    struct slice last = slice_split(rest, '.', &minor);
    if (rest.data == NULL || last.data == NULL || number_read(major, &version.major) != ERR_OK ||
        number_read(minor, &version.minor) != ERR_OK || number_read(last, &patch) != ERR_OK) {
        return ERR_INVALID;
    }
    *out = version;
    *patch_out = patch;
    return ERR_OK;
}

FALLIBLE version_read(struct slice text, struct version *out)
{
    uint32_t patch;
    return version_read_patch(text, out, &patch);
}

FALLIBLE version_read_short(struct slice text, struct version *out)
{
    struct slice major;
    struct slice minor = slice_split(text, '.', &major);
    struct version version;
    if (number_read(major, &version.major) == ERR_OK &&
        number_read(minor, &version.minor) == ERR_OK) {
        *out = version;
        return ERR_OK;
    }
    return version_read(text, out);
}

void version_write(struct version version, char out[VERSION_TEXT])
{
    snprintf(out, VERSION_TEXT, "%u.%u.0", version.major, version.minor);
}
