/* Times of answers and the order of clients: what etcdcpb.Activity/Report is made of. */
#include "api/activity.h"

#include "unit.h"

TEST(activity, quantiles_are_bounds_that_are_not_exceeded)
{
    struct answers answers = {.before = {0}};
    uint64_t all[ANSWER_BUCKETS] = {98, 0, 1, 1};
    assert_int_equal(answers_quantile_ns(&answers, 50), 0);
    answers_next(&answers, all);
    assert_int_equal(answers_count(&answers), 100);
    assert_int_equal(answers_quantile_ns(&answers, 50), NS_PER_MS);
    assert_int_equal(answers_quantile_ns(&answers, 98), NS_PER_MS);
    assert_int_equal(answers_quantile_ns(&answers, 99), 4 * NS_PER_MS);
    assert_int_equal(answers_quantile_ns(&answers, 100), 8 * NS_PER_MS);
}

TEST(activity, an_interval_has_what_came_since_the_one_before)
{
    struct answers answers = {.before = {0}};
    uint64_t all[ANSWER_BUCKETS] = {1000};
    answers_next(&answers, all);
    all[ANSWER_BUCKETS - 1] = 1; /* beyond all bounds: the last of them stands for it */
    answers_next(&answers, all);
    assert_int_equal(answers_count(&answers), 1);
    assert_int_equal(answers_quantile_ns(&answers, 50), 8192 * NS_PER_MS);
    answers_next(&answers, all);
    assert_int_equal(answers_count(&answers), 0);
    assert_int_equal(answers_quantile_ns(&answers, 99), 0);
}

TEST(activity, the_busiest_clients_are_kept_in_order)
{
    static const uint64_t requests[] = {3, 0, 9, 5, 9, 1};
    struct usage_account uses[ARRAY_LEN(requests)] = {{0}};
    struct busiest busiest = {.limit = 3};
    struct busiest none = {.limit = 0};
    for (size_t i = 0; i < ARRAY_LEN(requests); i++) {
        uses[i].recent.requests = requests[i];
        uses[i].recent.bytes_out = requests[i] * i;
        busiest_offer(&busiest, &uses[i]);
        busiest_offer(&none, &uses[i]);
    }
    assert_int_equal(none.count, 0);
    assert_int_equal(busiest.count, 3);
    assert_ptr_equal(busiest.rows[0], &uses[4]); /* it was sent more than the other with 9 */
    assert_ptr_equal(busiest.rows[1], &uses[2]);
    assert_ptr_equal(busiest.rows[2], &uses[3]);
}

TEST(activity, a_client_without_traffic_is_not_listed)
{
    struct usage_account idle = {0};
    struct busiest busiest = {.limit = 3};
    busiest_offer(&busiest, &idle);
    assert_int_equal(busiest.count, 0);
    idle.recent.bytes_out = 1; /* events of a watch */
    busiest_offer(&busiest, &idle);
    assert_int_equal(busiest.count, 1);
}
