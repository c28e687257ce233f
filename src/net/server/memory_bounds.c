#include "net/server/memory_bounds.h"

#include "base/err.h"

/* A smaller cgroup leaves too little for the buffers of an ordinary workload. */
#define CGROUP_BYTES_MIN ((uint64_t)128 << 20)
/* The minimum gap between a derived limit and the cgroup's. Clients can take a member about 20 MiB beyond its
 * limit, and the cgroup also counts socket buffers and the program. */
#define MARGIN_BYTES_MIN ((uint64_t)32 << 20)

/* Returns limit * numerator / denominator, or UINT64_MAX if there is no limit or the result overflows. */
static uint64_t fraction(uint64_t limit, uint64_t numerator, uint64_t denominator)
{
    bool is_unbounded = limit == 0 || limit / denominator > UINT64_MAX / numerator;
    return is_unbounded ? UINT64_MAX : limit / denominator * numerator;
}

struct memory_bounds memory_bounds_of(uint64_t limit)
{
    return (struct memory_bounds){
        .has_limit = limit != 0,
        .stall = fraction(limit, 1, 2),
        .trim = fraction(limit, 7, 10),
        .bulk = fraction(limit, 8, 10),
        .read = fraction(limit, 9, 10),
        .write = fraction(limit, 1, 1),
        .vital = fraction(limit, 5, 4),
        .stored = fraction(limit, 8, 10),
        .reserve = fraction(limit, 1, 32),
        .share = fraction(limit, 1, 16),
        .log = fraction(limit, 1, 16),
        .gzip = fraction(limit, 1, 64),
        .measure = fraction(limit, 1, 64),
        .ample = limit != 0 && limit < MEMORY_AMPLE ? limit : MEMORY_AMPLE,
    };
}

/* The limit is the cgroup's minus a margin. Each usage threshold is the size of the index (`base`) plus a fraction
 * of what the index leaves of that limit (`rest`). For example, a cgroup of 256 MiB gives a limit of 224 MiB. With
 * an index of 100 MiB, 118 MiB remain for requests and buffers, and large requests are refused when those take 112
 * MiB. */
struct memory_bounds memory_bounds_derived(uint64_t cgroup, uint64_t stored)
{
    if (cgroup < CGROUP_BYTES_MIN) {
        return memory_bounds_of(0);
    }
    uint64_t margin = MAX(cgroup / 8, MARGIN_BYTES_MIN);
    uint64_t limit = cgroup - margin;
    uint64_t base = stored + stored / 16; /* with the allocator's overhead */
    /* Leave at least `margin`, even if that exceeds the cgroup. Otherwise the index alone could cause a refusal. */
    struct memory_bounds rest = memory_bounds_of(MAX(limit > base ? limit - base : 0, margin));
    struct memory_bounds bounds = memory_bounds_of(limit);
    bounds.is_derived = true;
    bounds.stall = base + rest.stall;
    bounds.trim = base + rest.trim;
    /* Use 95 % and 98 % instead of 80 % and 90 %: the margin is the headroom, and bursts that fit must pass. */
    bounds.bulk = base + fraction(rest.write, 19, 20);
    bounds.read = base + fraction(rest.write, 49, 50);
    bounds.write = base + rest.write;
    bounds.vital = base + rest.vital;
    bounds.stored = UINT64_MAX;
    /* Let the Raft log take half of the limit. A member that lags further gets a snapshot, which doubles its index.
     * If a longer log has fitted, the index takes less than half, so the snapshot fits too. */
    bounds.log = limit / 2;
    return bounds;
}
