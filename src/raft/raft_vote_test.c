/* Who gets a vote, and when a member campaigns (Raft §5.2, §5.4.1; dissertation §9.6). */
#include "raft/raft_fixture.h"

/* The candidate's log equals the subject's. */
static bool grants(struct subject *s, struct raft_message request)
{
    request.index = 13;
    request.log_term = 3;
    subject_step(s, request);
    const struct raft_message *response =
        subject_find(s, request.type == RAFT_MSG_VOTE ? RAFT_MSG_VOTE_RESP : RAFT_MSG_PRE_VOTE_RESP,
                     request.from);
    return response != NULL && !response->reject;
}

static unsigned ticks_until_campaign(struct subject *s)
{
    unsigned ticks = 0;
    do {
        subject_tick(s, 1);
        assert_true(++ticks < 100);
    } while (subject_find(s, RAFT_MSG_PRE_VOTE, 2) == NULL);
    return ticks;
}

TEST(raft_vote, a_member_votes_for_one_candidate_in_a_term_and_syncs_that_vote)
{
    struct subject *s = subject_new("123", NULL);
    struct raft_ready ready = {0};
    assert_int_equal(raft_step(s->raft, &MESSAGE(VOTE, 2, 3, .index = 13, .log_term = 3)), ERR_OK);
    raft_ready(s->raft, &ready);
    assert_true(ready.has_hard_state);
    assert_true(ready.must_sync);
    assert_int_equal(ready.hard_state.vote, 2);
    assert_int_equal(ready.message_count, 0);
    assert_int_equal(ready.after_count, 1);
    raft_persisted(s->raft, &ready);
    raft_ready_fini(&ready);
    assert_false(grants(s, MESSAGE(VOTE, 3, 3)));
    assert_false(grants(s, MESSAGE(PRE_VOTE, 3, 3)));
    assert_true(grants(s, MESSAGE(PRE_VOTE, 3, 4)));
    assert_true(grants(s, MESSAGE(VOTE, 2, 3)));
    assert_true(grants(s, MESSAGE(VOTE, 3, 4)));
    subject_free(&s);
}

TEST(raft_vote, a_follower_protects_its_leader_for_one_election_timeout)
{
    struct subject *s = subject_new("123", NULL);
    raft_set_barred(s->raft, true);
    subject_step(s, MESSAGE(HEARTBEAT, 2, 3));
    assert_false(grants(s, MESSAGE(VOTE, 3, 3)));
    subject_tick(s, 9);
    assert_false(grants(s, MESSAGE(PRE_VOTE, 3, 4)));
    assert_false(grants(s, MESSAGE(VOTE, 3, 4)));
    subject_tick(s, 1);
    assert_true(grants(s, MESSAGE(VOTE, 3, 4)));
    subject_free(&s);
}

TEST(raft_vote, a_leader_or_candidate_of_an_earlier_term_is_told_the_current_one)
{
    static const struct {
        enum raft_message_type request, response;
        bool reject;
    } cases[] = {
        {RAFT_MSG_APP, RAFT_MSG_APP_RESP, false},
        {RAFT_MSG_HEARTBEAT, RAFT_MSG_APP_RESP, false},
        {RAFT_MSG_VOTE, RAFT_MSG_VOTE_RESP, true},
        {RAFT_MSG_PRE_VOTE, RAFT_MSG_PRE_VOTE_RESP, true},
    };
    struct subject *s = subject_new("123", NULL);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        subject_step(
            s, (struct raft_message){.type = cases[i].request, .to = 1, .from = 2, .term = 2});
        assert_int_equal(subject_sent(s, cases[i].response, 2).term, 3);
        assert_int_equal(subject_sent(s, cases[i].response, 2).reject, cases[i].reject);
        assert_int_equal(raft_leader(s->raft), RAFT_NONE);
    }
    subject_free(&s);
}

TEST(raft_vote, a_refused_pre_vote_of_a_later_term_raises_the_term_durably)
{
    struct subject *s = subject_new("123", NULL);
    subject_campaign(s);
    subject_step(s, MESSAGE(PRE_VOTE_RESP, 2, 7, .reject = true));
    assert_int_equal(raft_get_state(s->raft), RAFT_FOLLOWER);
    assert_int_equal(raft_current_term(s->raft), 7);
    assert_int_equal(raft_leader(s->raft), RAFT_NONE);
    assert_true(s->has_synced);
    subject_free(&s);
}

TEST(raft_vote, only_the_first_response_of_each_voter_in_this_campaign_counts)
{
    struct subject *s = subject_new("12345", NULL);
    subject_campaign(s);
    subject_step(s, MESSAGE(PRE_VOTE_RESP, 2, 4));
    subject_campaign(s);
    subject_step(s, MESSAGE(PRE_VOTE_RESP, 3, 4));
    subject_step(s, MESSAGE(PRE_VOTE_RESP, 4, 3, .reject = true));
    subject_step(s, MESSAGE(PRE_VOTE_RESP, 4, 4));
    subject_step(s, MESSAGE(PRE_VOTE_RESP, 2, 3, .reject = true));
    assert_int_equal(raft_get_state(s->raft), RAFT_PRE_CANDIDATE);
    subject_step(s, MESSAGE(PRE_VOTE_RESP, 5, 3, .reject = true));
    assert_int_equal(raft_get_state(s->raft), RAFT_FOLLOWER);
    subject_free(&s);
}

TEST(raft_vote, a_candidate_that_is_no_voter_any_more_does_not_lead)
{
    static const char *const cases[] = {"r1", "l1"};
    struct raft_config config = raft_config_default(1, 1);
    config.pre_vote = false;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new("123", &config);
        raft_campaign(s->raft);
        subject_apply_change(s, cases[i]);
        subject_step(s, MESSAGE(VOTE_RESP, 2, 4));
        subject_step(s, MESSAGE(VOTE_RESP, 3, 4));
        assert_int_equal(raft_get_state(s->raft), RAFT_FOLLOWER);
        subject_free(&s);
    }
}

TEST(raft_vote, a_barred_member_campaigns_only_when_the_bar_is_lifted)
{
    struct subject *s = subject_new("123", NULL);
    raft_set_barred(s->raft, true);
    subject_tick(s, 23);
    subject_campaign(s);
    subject_step(s, MESSAGE(TIMEOUT_NOW, 2, 3));
    assert_int_equal(raft_get_state(s->raft), RAFT_FOLLOWER);
    raft_set_barred(s->raft, false);
    assert_int_equal(ticks_until_campaign(s), 1);
    subject_free(&s);
}

TEST(raft_vote, a_member_does_not_campaign_while_it_installs_a_snapshot)
{
    struct subject *s = subject_new("123", NULL);
    subject_campaign(s);
    assert_int_equal(subject_offer_snapshot(s, 20, 3, "123"), ERR_OK);
    raft_campaign(s->raft);
    assert_int_equal(raft_get_state(s->raft), RAFT_FOLLOWER);
    subject_drain(s);
    subject_campaign(s);
    assert_int_equal(raft_get_state(s->raft), RAFT_PRE_CANDIDATE);
    subject_free(&s);
}

TEST(raft_vote, a_delay_postpones_only_the_first_campaign)
{
    struct subject *s = subject_new("123", NULL);
    unsigned timeout = ticks_until_campaign(s);
    subject_free(&s);
    s = subject_new("123", NULL);
    raft_set_campaign_delay(s->raft, 30);
    assert_int_equal(ticks_until_campaign(s), timeout + 30);
    assert_in_range(ticks_until_campaign(s), 10, 19);
    subject_free(&s);
}

TEST(raft_vote, timeouts_depend_on_the_seed_and_span_one_to_two_election_timeouts)
{
    uint32_t seen = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct raft_config config = raft_config_default(1, seed);
        struct subject *s = subject_new("123", &config);
        seen |= 1u << ticks_until_campaign(s);
        subject_free(&s);
    }
    assert_int_equal(seen, (1u << 20) - (1u << 10));
}

TEST(raft_vote, a_leader_a_vote_or_a_new_term_restarts_the_timeout)
{
    struct raft_conf_state conf = conf_state_of("123");
    struct raft_snapshot *snapshot = raft_snapshot_new(20, 3, &conf, NULL);
    const struct {
        struct raft_message message;
        raft_id leader;
    } cases[] = {
        {MESSAGE(HEARTBEAT, 2, 3), 2},
        {MESSAGE(APP, 2, 3), 2},
        {MESSAGE(SNAP, 2, 3, .snapshot = snapshot), 2},
        {MESSAGE(VOTE, 2, 3, .index = 13, .log_term = 3), RAFT_NONE},
        {MESSAGE(APP_RESP, 2, 4), RAFT_NONE},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new("123", NULL);
        raft_set_barred(s->raft, true);
        subject_tick(s, 30);
        raft_set_barred(s->raft, false);
        subject_step(s, cases[i].message);
        assert_int_equal(raft_leader(s->raft), cases[i].leader);
        assert_int_equal(raft_leaderless_ticks(s->raft), cases[i].leader == RAFT_NONE ? 30 : 0);
        assert_in_range(ticks_until_campaign(s), 10, 19);
        assert_int_equal(raft_leader(s->raft), RAFT_NONE);
        subject_elect(s);
        assert_int_equal(raft_leaderless_ticks(s->raft), 0);
        subject_free(&s);
    }
    raft_snapshot_unref(&snapshot);
}

TEST(raft_vote, requests_and_refusals_commit_only_an_entry_of_the_term_that_they_name)
{
    const struct {
        struct raft_message message;
        raft_index commit;
    } cases[] = {
        {MESSAGE(VOTE, 2, 4, .commit = 12, .reject_hint = 3), 12},
        {MESSAGE(PRE_VOTE, 2, 4, .commit = 12, .reject_hint = 3), 12},
        {MESSAGE(VOTE, 2, 4, .commit = 12, .reject_hint = 2, .log_term = 3), 11},
        {MESSAGE(VOTE, 2, 4, .commit = 14, .reject_hint = 3), 11},
        {MESSAGE(VOTE_RESP, 2, 3, .commit = 12, .log_term = 3, .reject = true), 12},
        {MESSAGE(PRE_VOTE_RESP, 2, 3, .commit = 12, .log_term = 3, .reject = true), 12},
        {MESSAGE(VOTE_RESP, 2, 3, .commit = 12, .log_term = 3), 11},
        {MESSAGE(APP_RESP, 2, 3, .commit = 12, .log_term = 3, .reject = true), 11},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new("123", NULL);
        subject_step(s, cases[i].message);
        assert_int_equal(subject_status(s).hard_state.commit, cases[i].commit);
        subject_free(&s);
    }
}
