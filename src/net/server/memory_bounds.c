#include "net/server/memory_bounds.h"

static uint64_t part(uint64_t limit, uint64_t numerator, uint64_t denominator)
{
    bool is_unbounded = limit == 0 || limit / denominator > UINT64_MAX / numerator;
    return is_unbounded ? UINT64_MAX : limit / denominator * numerator;
}

struct memory_bounds memory_bounds_of(uint64_t limit)
{
    return (struct memory_bounds){
        .has_limit = limit != 0,
        .stall = part(limit, 1, 2),
        .trim = part(limit, 7, 10),
        .bulk = part(limit, 8, 10),
        .read = part(limit, 9, 10),
        .write = part(limit, 1, 1),
        .vital = part(limit, 5, 4),
        .stored = part(limit, 8, 10),
        .reserve = part(limit, 1, 32),
        .share = part(limit, 1, 16),
        .gzip = part(limit, 1, 64),
        .measure = part(limit, 1, 64),
        .ample = limit != 0 && limit < MEMORY_AMPLE ? limit : MEMORY_AMPLE,
    };
}
