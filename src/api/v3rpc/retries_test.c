/* A model of clientv3's round robin and retries, with one unavailable member among its endpoints. */
#include "api/v3rpc/retries.h"

#include "unit.h"

#define CALLS_MAX 1000
#define SWEEP_MS 78
#define TIMEOUT_MS 5000

struct model {
    unsigned endpoints;
    unsigned calls;
    unsigned interval_ms;
    unsigned outage_ms;
    unsigned backoff_ms;
    unsigned jitter_ms; /* Delays an attempt on its way. */
    unsigned pool;      /* A proxy uses this many connections in turn. */
    bool are_equal;
    bool are_streams;
    bool awaits_login;
    /* Results. */
    unsigned refusals;
    unsigned most_refusals; /* of one call */
    unsigned
        longest_wait_ms; /* from the start of a call until it has left, or the outage has ended */
};

struct modeled_call {
    struct retry_attempt attempt;
    uint64_t began_ms;
    uint64_t sent_ms;
    uint64_t arrives_ms;
    unsigned refusals;
    bool has_left;
};

static unsigned draw(uint64_t *state, unsigned below)
{
    *state = *state * 6364136223846793005U + 1442695040888963407U;
    return (unsigned)(*state >> 33) % below;
}

static void arrive(struct retries *retries, const struct model *model, struct modeled_call *call)
{
    uint64_t left_ms = call->began_ms + TIMEOUT_MS - call->sent_ms;
    call->attempt = (struct retry_attempt){
        .connection = model->pool == 0 ? 0 : (call->began_ms * 100 + call->refusals) % model->pool,
        .content = model->are_equal ? 0 : call->began_ms,
        .started = call->arrives_ms * NS_PER_MS,
        .deadline = model->are_streams ? UINT64_MAX : (call->arrives_ms + left_ms) * NS_PER_MS,
        .is_stream = model->are_streams,
        .awaits_login = model->awaits_login,
    };
    call->attempt.refusals = retries_arrive(retries, &call->attempt);
}

/* Other calls advance the round robin, so the next endpoint is random. */
static struct model run(struct model model)
{
    static struct modeled_call calls[CALLS_MAX];
    struct retries *retries = retries_new(0, 7 * NS_PER_SEC);
    uint64_t random = test_number("SEED", 1);
    for (uint64_t i = 0, ms = 0; i < model.calls; i++, ms += model.interval_ms) {
        calls[i] = (struct modeled_call){.began_ms = ms, .sent_ms = ms, .arrives_ms = ms};
    }
    for (uint64_t ms = 0; ms < model.outage_ms; ms++) {
        retries_advance(retries, ms * NS_PER_MS);
        for (struct modeled_call *call = calls; call < calls + model.calls; call++) {
            if (call->has_left || ms < call->arrives_ms ||
                (ms > call->arrives_ms && ms % SWEEP_MS != 0)) {
                continue;
            }
            if (ms == call->arrives_ms) {
                arrive(retries, &model, call);
            }
            if (ms - call->began_ms > model.longest_wait_ms) {
                model.longest_wait_ms = (unsigned)(ms - call->began_ms);
            }
            if (retries_may_refuse(retries, &call->attempt, ms * NS_PER_MS)) {
                retries_note_refusal(retries, &call->attempt, ms * NS_PER_MS);
                model.refusals++;
                model.most_refusals += ++call->refusals > model.most_refusals;
                call->has_left = draw(&random, model.endpoints) != 0;
                call->sent_ms = ms + 1 + model.backoff_ms;
                call->arrives_ms = call->sent_ms + draw(&random, model.jitter_ms + 1);
            }
        }
    }
    retries_free(&retries);
    return model;
}

TEST(retries, with_one_endpoint_a_call_is_refused_at_most_once_and_soon_none_is)
{
    for (unsigned i = 0; i < 3; i++) {
        struct model seen = run((struct model){.endpoints = 1,
                                               .calls = 200,
                                               .interval_ms = 20,
                                               .outage_ms = 4900,
                                               .backoff_ms = 25,
                                               .jitter_ms = i == 1 ? 600 : 0,
                                               .are_equal = i == 2});
        assert_int_equal(seen.most_refusals, 1);
        assert_in_range(seen.refusals, 1, 60);
    }
}

TEST(retries, three_attempts_outlast_a_short_outage)
{
    for (unsigned i = 0; i < 6; i++) {
        struct model seen = run((struct model){.endpoints = 1 + i / 2,
                                               .calls = 300,
                                               .interval_ms = 10,
                                               .outage_ms = 3900,
                                               .backoff_ms = i % 2 * 1000});
        assert_in_range(seen.most_refusals, 1, 2);
    }
}

TEST(retries, with_several_endpoints_calls_leave_before_their_deadline)
{
    for (int are_equal = 0; are_equal < 2; are_equal++) {
        struct model seen = run((struct model){.endpoints = 3,
                                               .calls = 300,
                                               .interval_ms = 30,
                                               .outage_ms = 15000,
                                               .are_equal = are_equal});
        assert_in_range(seen.longest_wait_ms, 1, TIMEOUT_MS - 1);
    }
}

TEST(retries, a_stream_that_has_returned_twice_stays)
{
    for (unsigned i = 0; i < 4; i++) {
        struct model seen = run((struct model){.endpoints = 1,
                                               .calls = 5,
                                               .outage_ms = 60000,
                                               .backoff_ms = i % 2 * 500,
                                               .are_equal = true,
                                               .are_streams = true,
                                               .awaits_login = i >= 2});
        assert_int_equal(seen.most_refusals, 2);
    }
}

TEST(retries, refusals_end_for_a_call_that_returns_on_other_connections)
{
    struct model model = {.endpoints = 1, .calls = 1, .outage_ms = 4900, .pool = 1000};
    assert_int_equal(run(model).refusals, 1);
    model.are_streams = true;
    assert_int_equal(run(model).refusals, 2);
    model.calls = 5;
    model.interval_ms = 1001;
    model.outage_ms = 20000;
    for (model.pool = 2; model.pool < 10; model.pool++) {
        assert_in_range(run(model).most_refusals, 2, 8);
    }
}

TEST(retries, refusals_end_for_a_stream_with_a_long_backoff)
{
    for (unsigned i = 0; i < 6; i++) {
        struct model seen = run((struct model){.endpoints = 1,
                                               .calls = 1,
                                               .outage_ms = 19900,
                                               .backoff_ms = 1000 + i / 2 * 2000,
                                               .pool = i % 2 * 1000,
                                               .are_streams = true});
        assert_in_range(seen.refusals, 2, 10 / (1 + i / 2 * 2) + 1);
    }
}

TEST(retries, an_occasional_stream_of_a_host_is_refused_however_long_the_outage)
{
    struct model seen = run((struct model){.endpoints = 1000,
                                           .calls = 5,
                                           .interval_ms = 11000,
                                           .outage_ms = 60000,
                                           .pool = 1000,
                                           .are_streams = true});
    assert_int_equal(seen.refusals, 5);
}

TEST(retries, streams_leave_once_others_have_stayed_away)
{
    struct model seen = run((struct model){
        .endpoints = 3, .calls = 100, .outage_ms = 9000, .are_equal = true, .are_streams = true});
    assert_in_range(seen.longest_wait_ms, 1, 2000);
}

TEST(retries, a_call_that_could_not_return_is_no_evidence_and_evidence_expires)
{
    const struct retry_attempt refused[] = {{.deadline = UINT64_MAX},
                                            {.deadline = NS_PER_MS},
                                            {.deadline = UINT64_MAX, .awaits_login = true},
                                            {.deadline = UINT64_MAX, .connection = 1}};
    const struct retry_attempt returned = {.deadline = UINT64_MAX, .refusals = 1};
    for (size_t i = 0; i < ARRAY_LEN(refused); i++) {
        struct retries *retries = retries_new(0, NS_PER_SEC);
        retries_note_refusal(retries, &refused[i], 0);
        retries_advance(retries, NS_PER_SEC);
        assert_int_equal(retries_may_refuse(retries, &returned, NS_PER_SEC), i == 0);
        retries_advance(retries, 31 * NS_PER_SEC);
        assert_false(retries_may_refuse(retries, &returned, 31 * NS_PER_SEC));
        retries_free(&retries);
    }
}

TEST(retries, a_flood_displaces_the_oldest_refusals)
{
    struct retries *retries = retries_new(0, NS_PER_SEC);
    for (uint64_t i = 0; i < 70000; i++) {
        retries_note_refusal(retries, &(struct retry_attempt){.connection = i}, 0);
    }
    assert_int_equal(
        retries_arrive(retries, &(struct retry_attempt){.connection = 0, .started = 1}), 0);
    assert_int_equal(
        retries_arrive(retries, &(struct retry_attempt){.connection = 9000, .started = 1}), 1);
    retries_free(&retries);
}
