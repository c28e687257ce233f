/* Membership changes on a running member (dissertation §4). */
#include "raft/raft_fixture.h"

static enum raft_entry_type last_entry_type(const struct subject *s)
{
    const struct raft_entry *entry = NULL;
    assert_int_equal(raft_entry_at(s->raft, subject_status(s).last_index, &entry), ERR_OK);
    return entry->type;
}

TEST(raft_conf, a_leader_admits_a_change_only_when_all_possible_earlier_ones_are_applied)
{
    struct subject *s = subject_new_leader("123", "", NULL);
    for (int round = 0; round < 2; round++) {
        assert_false(raft_takes_conf_change(s->raft));
        assert_int_equal(subject_propose_change(s, "v4"), ERR_OK);
        assert_int_equal(last_entry_type(s), RAFT_ENTRY_NORMAL);
        subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = subject_status(s).last_index - 1));
        assert_true(raft_takes_conf_change(s->raft));
        assert_int_equal(subject_propose_change(s, "v4"), ERR_OK);
        assert_int_equal(last_entry_type(s), RAFT_ENTRY_CONF_CHANGE_V2);
    }
    assert_int_equal(raft_propose_conf_change_data(s->raft, RAFT_ENTRY_NORMAL, NULL), ERR_INVALID);
    subject_free(&s);
}

TEST(raft_conf, the_commit_of_a_change_is_synced_before_it_is_applied_or_a_removal_is_announced)
{
    static const struct {
        const char *changes;
        raft_index announced;
    } cases[] = {{"v4", 15}, {"r3", 14}, {"v4r3", 14}};
    struct raft_config config = raft_config_default(1, 1);
    config.syncs_conf_commits = true;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new_leader("123", "23", &config);
        struct raft_ready ready = {0};
        assert_false(s->has_synced);
        assert_int_equal(subject_propose_change(s, cases[i].changes), ERR_OK);
        subject_drain(s);
        assert_int_equal(raft_step(s->raft, &MESSAGE(APP_RESP, 2, 4, .index = 15)), ERR_OK);
        raft_ready(s->raft, &ready);
        assert_true(ready.must_sync);
        assert_int_equal(ready.committed_count, 0);
        assert_int_equal(ready.messages[0].commit, cases[i].announced);
        subject_tick(s, 1);
        assert_false(s->has_synced);
        assert_int_equal(subject_sent(s, RAFT_MSG_HEARTBEAT, 2).commit, cases[i].announced);
        raft_persisted(s->raft, &ready);
        subject_drain(s);
        assert_int_equal(subject_status(s).applied, 15);
        if (cases[i].announced < 15) {
            assert_int_equal(subject_sent(s, RAFT_MSG_APP, 3).commit, 15);
        }
        raft_ready_fini(&ready);
        subject_free(&s);
    }
}

TEST(raft_conf, a_follower_that_syncs_a_removal_sends_no_appends)
{
    struct raft_config config = raft_config_default(1, 1);
    config.syncs_conf_commits = true;
    struct subject *s = subject_new("12//123", &config);
    struct raft_entry leave = {.index = 14, .term = 3, .type = RAFT_ENTRY_CONF_CHANGE_V2};
    subject_step(s, MESSAGE(APP, 2, 3, .index = 13, .log_term = 3, .commit = 14, .entries = &leave,
                            .entry_count = 1));
    assert_int_equal(subject_status(s).applied, 14);
    assert_null(subject_find(s, RAFT_MSG_APP, 2));
    subject_free(&s);
}

TEST(raft_conf, a_smaller_quorum_commits_at_once_and_releases_waiting_reads)
{
    struct subject *s = subject_new_leader("12/3", "3", NULL);
    raft_read_index(s->raft, SLICE("r"));
    subject_apply_change(s, "r2");
    assert_int_equal(subject_sent(s, RAFT_MSG_APP, 3).commit, 14);
    assert_int_equal(s->read_count, 1);
    subject_free(&s);
}

TEST(raft_conf, a_joint_configuration_is_left_by_one_entry)
{
    struct subject *s = subject_new("12//123+", NULL);
    subject_elect(s);
    s->is_apply_stalled = true;
    subject_step(s, MESSAGE(APP_RESP, 2, 4, .index = 14));
    raft_applied(s->raft, 12);
    assert_int_equal(subject_status(s).last_index, 14);
    raft_applied(s->raft, 13);
    assert_int_equal(last_entry_type(s), RAFT_ENTRY_CONF_CHANGE_V2);
    raft_applied(s->raft, 14);
    assert_int_equal(subject_status(s).last_index, 15);
    subject_free(&s);
}

TEST(raft_conf, a_demoted_leader_steps_down_like_a_removed_one)
{
    struct raft_config config = raft_config_default(1, 1);
    config.step_down_on_removal = true;
    struct subject *s = subject_new_leader("123", "23", &config);
    subject_apply_change(s, "l1");
    assert_true(subject_status(s).is_learner);
    assert_int_equal(raft_get_state(s->raft), RAFT_FOLLOWER);
    subject_free(&s);
}

TEST(raft_conf, only_a_leader_that_is_the_only_voter_decides_alone)
{
    struct subject *s = subject_new("1/2", NULL);
    assert_false(raft_decides_alone(s->raft));
    subject_elect(s);
    assert_true(raft_decides_alone(s->raft));
    static const struct {
        const char *changes;
        bool is_alone;
    } cases[] = {{"v2", false}, {"r2l3", false}, {"", true}, {"v2", false}, {"r1", false}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        subject_apply_change(s, cases[i].changes);
        assert_int_equal(raft_decides_alone(s->raft), cases[i].is_alone);
    }
    subject_free(&s);
}

TEST(raft_conf, changes_take_effect_in_order_and_an_invalid_one_has_none)
{
    static const struct {
        const char *before, *changes, *after;
        enum err err;
    } cases[] = {
        {"12/3", "r3", "12", ERR_OK},     {"12/3", "v3", "123", ERR_OK},
        {"13", "r2", "13", ERR_OK},       {"12", "l2v2", "12//12+", ERR_OK},
        {"12", "l2r2", "1//12+", ERR_OK}, {"12", "r2r2", "1//12+", ERR_OK},
        {"1//12/2+", "", "1/2", ERR_OK},  {"1//12", "v3v4", "1//12", ERR_INVALID},
        {"1", "r1", "1", ERR_INVALID},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new(cases[i].before, NULL);
        struct raft_conf_change change = conf_change_of(cases[i].changes);
        struct raft_conf_state expected = conf_state_of(cases[i].after);
        struct raft_conf_state got = {0};
        assert_int_equal(raft_apply_conf_change(s->raft, &change, &got), cases[i].err);
        assert_true(raft_id_set_eq(&got.voters, &expected.voters));
        assert_true(raft_id_set_eq(&got.learners, &expected.learners));
        assert_true(raft_id_set_eq(&got.voters_outgoing, &expected.voters_outgoing));
        assert_true(raft_id_set_eq(&got.learners_next, &expected.learners_next));
        assert_int_equal(got.auto_leave, expected.auto_leave);
        subject_free(&s);
    }
}

TEST(raft_conf, changes_below_pending_snapshots_apply_to_the_replaced_configuration)
{
    struct subject *s = subject_new("123", NULL);
    struct raft_conf_change change = conf_change_of("v4");
    struct raft_conf_state expected = conf_state_of("1234");
    struct raft_conf_state got = {0};
    assert_int_equal(subject_offer_snapshot(s, 20, 3, "12"), ERR_OK);
    assert_int_equal(subject_offer_snapshot(s, 30, 3, "1256"), ERR_OK);
    assert_int_equal(raft_apply_conf_change(s->raft, &change, &got), ERR_OK);
    assert_true(raft_id_set_eq(&got.voters, &expected.voters));
    raft_conf_state(s->raft, &got);
    assert_false(raft_id_set_eq(&got.voters, &expected.voters));
    subject_free(&s);
}
