/* The model is a log with its leaders' IDs. Members know random parts of it. */
#include "peer/term_history.h"

#include "sim/env/sim.h"
#include "unit.h"

#define TERMS 12

/* Term t has the entries after ends[t - 1] up to ends[t], which may be none. */
struct model {
    raft_index ends[TERMS + 1];
    uint64_t ids[TERMS + 1];
};

static void continue_log(struct model *log, struct sim_rng *rng, raft_term from)
{
    for (raft_term term = from; term <= TERMS; term++) {
        log->ends[term] = log->ends[term - 1] + sim_rng_below(rng, 5);
        log->ids[term] = sim_rng_u64(rng) | 1;
    }
}

static struct term_record whole_term(const struct model *log, raft_term term)
{
    bool has_entries = log->ends[term] > log->ends[term - 1];
    return (struct term_record){.term = term,
                                .id = log->ids[term],
                                .first = has_entries ? log->ends[term - 1] + 1 : 0,
                                .last = has_entries ? log->ends[term] : 0};
}

static void learn_parts(struct term_history *history, const struct model *log, struct sim_rng *rng)
{
    for (uint64_t count = sim_rng_below(rng, 30); count > 0; count--) {
        struct term_record fact = whole_term(log, 1 + sim_rng_below(rng, TERMS));
        fact.id = sim_rng_chance(rng, 50) ? fact.id : 0;
        fact.first += sim_rng_below(rng, fact.last - fact.first + 1);
        fact.last -= sim_rng_below(rng, fact.last - fact.first + 1);
        (void)term_history_add(history, &fact);
    }
}

TEST(term_history, any_parts_of_one_log_agree)
{
    for (uint64_t seed = 1; seed <= 2000; seed++) {
        struct sim_rng rng;
        struct model log = {0};
        struct term_history a = {0};
        struct term_history b = {0};
        struct buf bytes = {0};
        sim_rng_init(&rng, seed);
        continue_log(&log, &rng, 1);
        learn_parts(&a, &log, &rng);
        learn_parts(&b, &log, &rng);
        term_history_truncate(&b, sim_rng_below(&rng, 2 * TERMS), sim_rng_below(&rng, 60));
        term_history_encode(&b, &bytes);
        assert_int_equal(term_history_decode(buf_slice(&bytes), &b), ERR_OK);
        assert_null(term_history_compare(&a, &b));
        assert_null(term_history_compare(&b, &a));
        buf_fini(&bytes);
    }
}

TEST(term_history, a_log_that_was_continued_twice_conflicts_with_itself)
{
    for (uint64_t seed = 1; seed <= 2000; seed++) {
        struct sim_rng rng;
        struct model logs[2] = {0};
        struct term_history histories[2] = {0};
        sim_rng_init(&rng, seed);
        raft_term fork = 1 + sim_rng_below(&rng, TERMS);
        continue_log(&logs[0], &rng, 1);
        logs[1] = logs[0];
        continue_log(&logs[1], &rng, fork);
        for (size_t i = 0; i < 2; i++) {
            for (raft_term term = 1; term <= TERMS; term++) {
                struct term_record fact = whole_term(&logs[i], term);
                assert_true(term_history_add(&histories[i], &fact));
            }
        }
        assert_int_equal(term_history_compare(&histories[0], &histories[1])->term, fork);
    }
}

TEST(term_history, entries_alone_show_a_fork_if_the_terms_are_out_of_order)
{
    struct term_history history = {0};
    assert_true(
        term_history_add(&history, &(struct term_record){.term = 3, .first = 10, .last = 20}));
    const struct term_record agree[] = {{.term = 2, .first = 1, .last = 9},
                                        {.term = 3, .id = 1, .first = 5, .last = 30},
                                        {.term = 9, .first = 21, .last = 21}};
    const struct term_record conflict[] = {{.term = 2, .first = 1, .last = 10},
                                           {.term = 2, .first = 900, .last = 900},
                                           {.term = 9, .first = 20, .last = 25}};
    for (size_t i = 0; i < 3; i++) {
        assert_null(term_history_conflict(&history, &agree[i]));
        assert_non_null(term_history_conflict(&history, &conflict[i]));
    }
}

TEST(term_history, a_full_history_forgets_its_oldest_term)
{
    struct term_history history = {0};
    for (raft_term term = 2; term <= 2 * TERM_HISTORY_MAX + 2; term += 2) {
        assert_true(term_history_add(&history, &(struct term_record){.term = term, .id = term}));
    }
    assert_false(term_history_add(&history, &(struct term_record){.term = 1, .id = 1}));
    assert_true(term_history_add(&history, &(struct term_record){.term = 7, .id = 7}));
    assert_int_equal(history.count, TERM_HISTORY_MAX);
    assert_int_equal(history.records[0].term, 6);
    assert_int_equal(history.records[1].term, 7);
    assert_int_equal(history.records[TERM_HISTORY_MAX - 1].term, 2 * TERM_HISTORY_MAX + 2);
}
