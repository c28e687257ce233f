/* Versions of etcd, such as "3.6.0", "3.5.30" or "3.7.0-rc.1". Compatibility between members depends only on major and
 * minor. */
#ifndef BASE_VERSION_H
#define BASE_VERSION_H

#include "base/bytes.h"

/* All zero means no version. */
struct version {
    uint32_t major;
    uint32_t minor;
};

/* Parses "MAJOR.MINOR.PATCH" with an optional "-..." or "+..." suffix. Fails with ERR_INVALID. */
FALLIBLE version_read(struct slice text, struct version *out);
/* Like version_read(), and also returns the patch number. */
FALLIBLE version_read_patch(struct slice text, struct version *out, uint32_t *patch_out);
/* Like version_read(), and also accepts "3.5", which clients may send. */
FALLIBLE version_read_short(struct slice text, struct version *out);

/* Returns a negative number if `a` is older, and 0 if both are equal. */
static inline int version_cmp(struct version a, struct version b)
{
    return a.major != b.major ? THREE_WAY(a.major, b.major) : THREE_WAY(a.minor, b.minor);
}

/* version_write() writes a text such as "3.6.0", the form in which the cluster version is stored. */
#define VERSION_TEXT 32
void version_write(struct version version, char out[VERSION_TEXT]);

#endif
