/* Every kind of request and every background task has a growth case. */
#include "growth.h"

#include <stdlib.h>

FULL_TEST(growth, every_kind_of_request_succeeds_in_some_case)
{
    static const char *const names[] = {
#define ROW(kind, ...) #kind,
#include "machine/requests.def"
#undef ROW
    };
    const char *only = getenv("GROWTH");
    uint64_t kinds = 0;
    unsigned missing = 0;
    if (only != NULL && strcmp(only, "1") != 0) {
        TEST_SKIP("GROWTH selects only some cases");
    }
    for (struct growth_case *c = growth_cases(); c != NULL; c = c->next) {
        growth_check(c); /* unless its own test has run before this one */
        kinds |= c->kinds;
    }
    for (unsigned kind = 0; kind < REQUEST_KIND_COUNT; kind++) {
        if ((kinds >> kind & 1) == 0) {
            printf("# no case runs %s\n", names[kind]);
            missing++;
        }
    }
    assert_int_equal(missing, 0);
}

static bool has_case(const struct background_task *task)
{
    for (const struct growth_case *c = growth_cases(); c != NULL; c = c->next) {
        for (size_t i = 0; i < ARRAY_LEN(c->tasks); i++) {
            if (c->tasks[i] == task) {
                return true;
            }
        }
    }
    return false;
}

FULL_TEST(growth, every_background_task_is_named_by_some_case)
{
    for (size_t i = 0; background_task_at(i) != NULL; i++) {
        if (!has_case(background_task_at(i))) {
            fail_msg("no case names row %zu of the table in src/server/background/tasks.c", i);
        }
    }
}
