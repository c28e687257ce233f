/* Versions of etcd: "3.6.0", "3.5.30", "3.7.0-rc.1". What members may do together follows from major
 * and minor alone. */
#ifndef BASE_VERSION_H
#define BASE_VERSION_H

#include "base/bytes.h"

/* All zero: none. */
struct version {
    uint32_t major;
    uint32_t minor;
};

/* ERR_INVALID: not three numbers with points between them, and perhaps a "-..." or "+..." behind. */
FALLIBLE version_read(struct slice text, struct version *out);
/* The same, and gives the third number too. */
FALLIBLE version_read_patch(struct slice text, struct version *out, uint32_t *patch_out);
/* Takes "3.5", too, as clients may write it. */
FALLIBLE version_read_short(struct slice text, struct version *out);

/* < 0: a is older. */
static inline int version_cmp(struct version a, struct version b)
{
    return a.major != b.major ? THREE_WAY(a.major, b.major) : THREE_WAY(a.minor, b.minor);
}

/* Writes "3.6.0" into `out`, as the cluster's version is written down. */
#define VERSION_TEXT 32
void version_write(struct version version, char out[VERSION_TEXT]);

#endif
