/* sim [--trace] SEED [COUNT]: runs worlds (world.h), a line each, and ends at the first that goes
 * wrong, with status 1. tools/sim runs many. In the environment: SIM_BUG, a planted bug
 * (base/planted.h); SIM_FAULTS, the only faults there are; SIM_HEALTHY, which makes every seed slow
 * but healthy; SIM_PLACEMENT, which gives every seed leader priorities and a read replica. */
#include "world.h"

#include "base/planted.h"

#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
    struct world_wish wish = {
        .trace = argc > 1 && strcmp(argv[1], "--trace") == 0,
        .faults = getenv("SIM_FAULTS"),
        .is_healthy = getenv("SIM_HEALTHY") != NULL,
        .is_placement = getenv("SIM_PLACEMENT") != NULL,
    };
    argc -= wish.trace;
    argv += wish.trace;
    if (argc < 2) {
        fprintf(stderr, "usage: sim [--trace] SEED [COUNT]\n");
        return 2;
    }
    const char *bug = getenv("SIM_BUG");
    if (bug != NULL && !planted_choose(bug)) {
        fprintf(stderr, "there is no planted bug %s in this build\n", bug);
        return 2;
    }
    uint64_t seed = strtoull(argv[1], NULL, 10);
    uint64_t count = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    for (uint64_t end = seed + count; seed < end; seed++) {
        struct world_result result;
        world_run(seed, &wish, &result);
        printf("seed %llu: %s %016llx; %.1f s, %llu turns, %zu leaders, %lld revisions, %llu "
               "answers, %llu errors, %llu events; %s\n",
               (unsigned long long)seed, result.verdict.is_bad ? "WRONG" : "ok",
               (unsigned long long)result.digest, result.seconds, (unsigned long long)result.turns,
               result.leaders, (long long)result.revisions, (unsigned long long)result.responses,
               (unsigned long long)result.errors, (unsigned long long)result.events,
               result.options);
        fflush(stdout);
        if (result.verdict.is_bad) {
            printf("%s\n", result.verdict.text);
            return 1;
        }
    }
    return 0;
}
