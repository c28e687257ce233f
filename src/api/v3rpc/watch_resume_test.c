#include "api/v3rpc/watch_resume.h"

#include "unit.h"

/* Returns the lowest compact revision at which the stream must stay. */
static int64_t stays_from(const struct watch_resume *resume)
{
    int64_t compacted = 0;
    while (compacted < 100 && watch_resume_is_seamless(resume, compacted)) {
        compacted++;
    }
    return compacted;
}

TEST(watch_resume, the_watcher_with_the_oldest_response_decides)
{
    struct watch_resume resume = {.client = WATCH_RESUMER_CLIENTV3};
    assert_int_equal(stays_from(&resume), 100);
    watch_resume_created(&resume, 1, 3, 9);
    watch_resume_created(&resume, 2, 5, 9);
    assert_int_equal(stays_from(&resume), 3);
    watch_resume_events(&resume, 1, 10);
    assert_int_equal(stays_from(&resume), 5);
    watch_resume_progress(&resume, 2, 20);
    assert_int_equal(stays_from(&resume), 11);
    watch_resume_canceled(&resume, 1);
    assert_int_equal(stays_from(&resume), 21);
    watch_resume_created(&resume, 3, 0, 20);
    assert_int_equal(stays_from(&resume), 0);
    watch_resume_progress(&resume, WATCH_ID_NONE, 20);
    assert_int_equal(stays_from(&resume), 21);
    watch_resume_fini(&resume);
}

TEST(watch_resume, an_old_client_would_repeat_the_events_of_a_progress_notification)
{
    struct watch_resume resume = {.client = WATCH_RESUMER_OLD_CLIENTV3};
    watch_resume_created(&resume, 1, 0, 9);
    watch_resume_progress(&resume, 1, 9);
    assert_int_equal(stays_from(&resume), 0);
    watch_resume_events(&resume, 1, 10);
    assert_int_equal(stays_from(&resume), 11);
    watch_resume_progress(&resume, WATCH_ID_NONE, 10);
    assert_int_equal(stays_from(&resume), 0);
    watch_resume_progress(&resume, WATCH_ID_NONE, 11);
    assert_int_equal(stays_from(&resume), 11);
    watch_resume_fini(&resume);
}

TEST(watch_resume, a_stream_with_too_many_watchers_stays)
{
    struct watch_resume resume = {.client = WATCH_RESUMER_CLIENTV3};
    for (watch_id id = 0; id < WATCH_RESUME_WATCHERS_MAX + 2; id++) {
        watch_resume_created(&resume, id, 7, 9);
        assert_int_equal(stays_from(&resume), id < WATCH_RESUME_WATCHERS_MAX ? 7 : 0);
    }
    assert_null(resume.positions);
}
