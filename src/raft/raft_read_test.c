/* Read indexes (dissertation §6.4). */
#include "raft/raft_fixture.h"

/* Returns the context of the heartbeats that confirm the read. */
static struct slice begin_read(struct subject *s, uint8_t name)
{
    raft_read_index(s->raft, slice_of(&name, 1));
    subject_drain(s);
    assert_int_equal(s->read_count, 0);
    return subject_sent(s, RAFT_MSG_HEARTBEAT, 2).context;
}

TEST(raft_read, a_response_confirms_exactly_the_reads_that_began_before_its_heartbeat)
{
    static const size_t cases[] = {1, 7, 40}; /* reads that one response confirms */
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new_leader("123", "23", NULL);
        struct slice contexts[128] = {0};
        size_t begun = 0;
        for (size_t done = 0; done < 80; done += cases[i]) {
            for (; begun < done + cases[i] + 3; begun++) {
                contexts[begun] = begin_read(s, (uint8_t)begun);
            }
            subject_step(s,
                         MESSAGE(HEARTBEAT_RESP, 2, 4, .context = contexts[done + cases[i] - 1]));
            assert_int_equal(s->read_count, cases[i]);
            for (size_t k = 0; k < s->read_count; k++) {
                assert_int_equal(s->reads[k].context.data[0], done + k);
                assert_int_equal(s->reads[k].index, 14);
            }
        }
        subject_free(&s);
    }
}

TEST(raft_read, reads_do_not_outlive_their_term)
{
    static const char *const cases[] = {"", "2"}; /* before and after the term's first commit */
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new_leader("123", cases[i], NULL);
        raft_read_index(s->raft, SLICE("old"));
        subject_step(s, MESSAGE(APP_RESP, 2, 5));
        subject_elect(s);
        subject_step(s, MESSAGE(APP_RESP, 2, 6, .index = 15));
        subject_step(s, MESSAGE(HEARTBEAT_RESP, 2, 6, .context = begin_read(s, 'n')));
        assert_int_equal(s->read_count, 1);
        assert_int_equal(s->reads[0].index, 15);
        subject_free(&s);
    }
}

TEST(raft_read, only_a_replicating_voter_that_responded_recently_confirms_its_own_read)
{
    static const struct {
        raft_id from;
        unsigned silent_ticks;
        bool is_confirmed;
    } cases[] = {
        {2, 9, true},  {2, 10, false}, {2, 11, false}, {3, 0, false}, /* being probed */
        {4, 0, false},                                                /* a learner */
        {9, 0, false},                                                /* a stranger */
    };
    struct raft_entry context = {0};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new_leader("123/4", "234", NULL);
        raft_report_unreachable(s->raft, 3);
        subject_tick(s, cases[i].silent_ticks);
        subject_step(s, MESSAGE(READ_INDEX, cases[i].from, 0, .log_term = 4, .entries = &context,
                                .entry_count = 1));
        if (!cases[i].is_confirmed) {
            assert_null(subject_find(s, RAFT_MSG_READ_INDEX_RESP, cases[i].from));
            subject_step(s, MESSAGE(HEARTBEAT_RESP, 2, 4,
                                    .context = subject_sent(s, RAFT_MSG_HEARTBEAT, 2).context));
        }
        assert_int_equal(subject_sent(s, RAFT_MSG_READ_INDEX_RESP, cases[i].from).index, 14);
        subject_free(&s);
    }
}

TEST(raft_read, a_read_that_is_forwarded_back_to_its_origin_is_answered_there)
{
    struct subject *s = subject_new_leader("1", "", NULL);
    struct raft_entry context = {0};
    subject_step(s, MESSAGE(READ_INDEX, 1, 0, .entries = &context, .entry_count = 1));
    assert_int_equal(s->read_count, 1);
    assert_int_equal(s->sent_count, 0);
    subject_free(&s);
}

TEST(raft_read, a_ready_that_is_reused_does_not_accumulate_contexts)
{
    struct subject *s = subject_new_leader("123", "23", NULL);
    struct raft_ready ready = {0};
    assert_int_equal(
        raft_step(s->raft, &MESSAGE(HEARTBEAT_RESP, 2, 4, .context = begin_read(s, 'a'))), ERR_OK);
    raft_read_index(s->raft, SLICE("b"));
    raft_ready(s->raft, &ready);
    assert_true(ready.now_arena.used > 0 && ready.read_arena.used > 0);
    raft_ready_reset(&ready);
    assert_int_equal(ready.now_arena.used + ready.read_arena.used, 0);
    raft_ready_fini(&ready);
    subject_free(&s);
}
