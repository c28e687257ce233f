/* Worlds in the test's directory, and assertions on what their streams receive. */
#ifndef STATE_WATCH_WATCH_EXPECT_FIXTURE_H
#define STATE_WATCH_WATCH_EXPECT_FIXTURE_H

#include "base/mem.h"
#include "state/watch/watch_fixture.h"
#include "state/watch/watch_priv.h"

#include "state/watch/watch_check_fixture.h"
#include "unit.h"

static inline struct watch_world *world_new_with(const struct watch_options *options)
{
    struct watch_world *w = NEW(struct watch_world);
    watch_world_init(w, options);
    return w;
}

static inline struct watch_world *world_new(void)
{
    return world_new_with(NULL);
}

static inline void world_free(struct watch_world *w)
{
    watch_world_fini(w);
    mem_free(w);
}

static inline void expect_flush(struct watch_world *w, const char *want)
{
    watch_hub_check(w->hub);
    watch_hub_flush(w->hub);
    watch_hub_check(w->hub);
    assert_string_equal(watch_world_told(w), want);
}

static inline void expect_settled(struct watch_world *w, const char *want)
{
    watch_world_settle(w);
    assert_string_equal(watch_world_told(w), want);
}

#endif
