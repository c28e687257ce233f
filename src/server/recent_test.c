#include "server/recent.h"

#include "unit.h"

TEST(recent, an_event_counts_for_a_quarter_of_an_hour)
{
    struct metrics *metrics = metrics_new();
    struct recent recent;
    const struct recent_events *stalls = &recent.kinds[RECENT_WAL_STALL];
    recent_init(&recent, metrics, NS_PER_SEC);
    recent_add(&recent, RECENT_WAL_STALL, 59 * NS_PER_SEC, 9 * NS_PER_SEC);
    recent_add(&recent, RECENT_WAL_STALL, 300 * NS_PER_SEC, 2 * NS_PER_SEC);
    recent_add(&recent, RECENT_WAL_STALL, 400 * NS_PER_SEC, NS_PER_SEC - 1);
    recent_collect(&recent, 959 * NS_PER_SEC);
    assert_int_equal(stalls->count->value, 2);
    assert_int_equal(stalls->longest->value, 9);
    assert_int_equal(stalls->age->value, 659);
    recent_collect(&recent, 960 * NS_PER_SEC);
    assert_int_equal(stalls->count->value, 1);
    /* This one reuses the slot of the first. */
    recent_add(&recent, RECENT_WAL_STALL, 961 * NS_PER_SEC, NS_PER_SEC);
    recent_collect(&recent, 961 * NS_PER_SEC);
    assert_int_equal(stalls->count->value, 2);
    assert_int_equal(stalls->longest->value, 2);
    recent_collect(&recent, 86400 * NS_PER_SEC);
    assert_int_equal(stalls->count->value + stalls->longest->value + stalls->age->value, 0);
    metrics_free(&metrics);
}

TEST(recent, an_outage_counts_once_and_a_failover_does_not)
{
    static const char lacks_leader[] = "..xx..xxxxxxx..xxxx";
    struct metrics *metrics = metrics_new();
    struct recent recent;
    recent_init(&recent, metrics, NS_PER_SEC);
    for (size_t i = 0; lacks_leader[i] != 0; i++) {
        recent_follow(&recent, RECENT_NO_LEADER, i * NS_PER_SEC, lacks_leader[i] == 'x');
    }
    recent_collect(&recent, 20 * NS_PER_SEC);
    assert_int_equal(recent.kinds[RECENT_NO_LEADER].count->value, 1);
    assert_int_equal(recent.kinds[RECENT_NO_LEADER].longest->value, 7);
    metrics_free(&metrics);
}
