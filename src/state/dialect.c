/* Maps a release of upstream etcd to its dialect flags. */
#include "state/dialect.h"

#define NEVER UINT32_MAX

enum { MINOR_FIRST = 4, MINOR_LAST = 7 };

/* The first patch release of 3.4, 3.5, 3.6 and 3.7 that lacks each behavior, according to upstream's source at its
 * release tags. NEVER: all patch releases have it. 0: none has. */
static const struct {
    dialect_flags flag;
    uint32_t ended_in[MINOR_LAST - MINOR_FIRST + 1];
} behaviors[] = {
    {DIALECT_3_4, {NEVER, 0, 0, 0}},
    {DIALECT_TREE_BY_KEY, {NEVER, NEVER, NEVER, 0}},
    {DIALECT_STALE_ROOT, {27, 10, 0, 0}},
    {DIALECT_ANY_GRANT, {25, 8, 0, 0}},
    {DIALECT_UNCHECKED_NESTING, {42, 28, 9, 0}},      /* CVE-2026-33343 */
    {DIALECT_UNCHECKED_PUT_OPTIONS, {44, 30, 11, 0}}, /* CVE-2026-44283 */
    {DIALECT_FREE_NESTING, {NEVER, 33, 14, 1}},
    {DIALECT_UNCHECKED_READS, {NEVER, NEVER, NEVER, 0}},
};

dialect_flags dialect_of_upstream(struct version version, uint32_t patch)
{
    dialect_flags dialect = DIALECT_UPSTREAM;
    if (version_cmp(version, (struct version){3, MINOR_LAST}) > 0) {
        return dialect;
    }
    /* Releases before 3.4 have every behavior. */
    bool is_older = version_cmp(version, (struct version){3, MINOR_FIRST}) < 0;
    for (size_t i = 0; i < ARRAY_LEN(behaviors); i++) {
        if (is_older || patch < behaviors[i].ended_in[version.minor - MINOR_FIRST]) {
            dialect |= behaviors[i].flag;
        }
    }
    return dialect;
}
