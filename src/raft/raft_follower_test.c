/* What a follower does with appends and snapshots, and with requests that only a leader can serve. */
#include "raft/conflict.h"
#include "raft/raft_fixture.h"

TEST(raft_follower, a_snapshot_replaces_the_log_only_if_the_log_lacks_its_last_entry)
{
    static const struct {
        raft_index index;
        raft_term term;
        const char *members;
        enum err err;
        raft_index commit, last;
    } cases[] = {
        {5, 1, "123", ERR_OK, 11, 13},       {5, 2, "123", ERR_OK, 11, 13},
        {5, 3, "123", ERR_INVALID, 11, 13}, /* Entry 10 has an earlier term. */
        {10, 1, "123", ERR_INVALID, 11, 13}, {11, 2, "123", ERR_OK, 11, 13},
        {11, 3, "123", ERR_INVALID, 11, 13}, {12, 3, "123", ERR_OK, 12, 13},
        {12, 2, "123", ERR_OK, 12, 12},      {20, 3, "23/1", ERR_OK, 20, 20},
        {20, 3, "23//12", ERR_OK, 20, 20},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new("123", NULL);
        assert_int_equal(subject_offer_snapshot(s, cases[i].index, cases[i].term, cases[i].members),
                         cases[i].err);
        subject_drain(s);
        assert_int_equal(subject_status(s).applied, cases[i].commit);
        assert_int_equal(subject_status(s).last_index, cases[i].last);
        if (cases[i].err == ERR_OK) {
            assert_int_equal(subject_sent(s, RAFT_MSG_APP_RESP, 2).index, cases[i].commit);
        } else {
            assert_int_equal(s->sent_count, 0);
        }
        subject_free(&s);
    }
}

TEST(raft_follower, a_snapshot_is_handed_out_once_and_synced_before_it_is_acknowledged)
{
    struct subject *s = subject_new("123", NULL);
    struct raft_ready first = {0};
    struct raft_ready second = {0};
    assert_int_equal(subject_offer_snapshot(s, 20, 3, "123"), ERR_OK);
    raft_ready(s->raft, &first);
    assert_true(first.must_sync);
    assert_int_equal(first.message_count, 0);
    assert_false(raft_has_ready(s->raft));
    assert_int_equal(raft_step(s->raft, &MESSAGE(HEARTBEAT, 2, 3)), ERR_OK);
    raft_ready(s->raft, &second);
    assert_null(second.snapshot);
    raft_ready_reset(&second);

    assert_int_equal(subject_offer_snapshot(s, 30, 3, "123"), ERR_OK);
    raft_ready(s->raft, &second);
    assert_non_null(second.snapshot);
    raft_persisted(s->raft, &first);
    assert_int_equal(subject_status(s).stable, 0);
    assert_int_equal(subject_status(s).snapshot_index, 30);
    raft_persisted(s->raft, &second);
    assert_int_equal(subject_status(s).stable, 30);
    assert_int_equal(subject_status(s).applied, 30);
    raft_ready_fini(&first);
    raft_ready_fini(&second);
    subject_free(&s);
}

TEST(raft_follower, a_snapshot_ends_the_wait_for_the_entries_that_it_replaces)
{
    struct raft_config config = raft_config_default(1, 1);
    config.committed_bytes_max = 1;
    config.syncs_conf_commits = true;
    struct subject *s = subject_new("123", &config);
    struct raft_entry entry = {.index = 14, .term = 3, .type = RAFT_ENTRY_CONF_CHANGE_V2};
    s->is_apply_stalled = true;
    subject_step(s, MESSAGE(HEARTBEAT, 2, 3, .commit = 13));
    assert_int_equal(
        raft_step(s->raft, &MESSAGE(APP, 2, 3, .index = 13, .log_term = 3, .commit = 14,
                                    .entries = &entry, .entry_count = 1)),
        ERR_OK);
    assert_int_equal(subject_offer_snapshot(s, 5000, 3, "123"), ERR_OK);
    subject_drain(s);
    raft_applied(s->raft, 12);
    s->is_apply_stalled = false;
    for (raft_index last = 5000; last < 5002; last++) {
        entry = (struct raft_entry){.index = last + 1, .term = 3};
        subject_step(s, MESSAGE(APP, 2, 3, .index = last, .log_term = 3, .commit = last + 1,
                                .entries = &entry, .entry_count = 1));
        assert_int_equal(subject_status(s).applied, last + 1);
    }
    subject_free(&s);
}

TEST(raft_follower, an_acknowledgement_is_omitted_only_if_it_has_no_news)
{
    struct raft_entry entry = {.index = 13, .term = 3};
    const struct {
        struct raft_message append;
        bool sends_response;
    } cases[] = {
        {MESSAGE(APP, 2, 3, .index = 12, .log_term = 3, .commit = 12), false},
        {MESSAGE(APP, 2, 3, .index = 12, .log_term = 3, .commit = 11), true},
        {MESSAGE(APP, 2, 3, .index = 13, .log_term = 3, .commit = 12), true},
        {MESSAGE(APP, 3, 4, .index = 12, .log_term = 3, .commit = 12), true},
        {MESSAGE(APP, 2, 3, .index = 12, .log_term = 3, .commit = 12, .entries = &entry,
                 .entry_count = 1),
         true},
    };
    struct raft_config config = raft_config_default(1, 1);
    config.saves_messages = true;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = subject_new("123", &config);
        subject_step(s, MESSAGE(APP, 2, 3, .index = 12, .log_term = 3));
        subject_step(s, cases[i].append);
        assert_int_equal(s->sent_count, cases[i].sends_response);
        subject_free(&s);
    }
}

TEST(raft_follower, a_probe_below_the_commit_index_is_acknowledged_as_far_as_it_reaches)
{
    struct subject *s = subject_new("123", NULL);
    subject_step(s, MESSAGE(APP, 2, 3, .index = 5, .log_term = 2));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP_RESP, 2).index, 5);
    assert_false(subject_sent(s, RAFT_MSG_APP_RESP, 2).reject);
    subject_free(&s);
}

TEST(raft_follower, a_new_leaders_heartbeat_may_repeat_the_commit_index)
{
    struct subject *s = subject_new("123", NULL);
    subject_step(s, MESSAGE(HEARTBEAT, 2, 4, .commit = 11));
    assert_int_equal(raft_leader(s->raft), 2);
    subject_free(&s);
}

TEST(raft_follower, requests_are_forwarded_to_a_known_leader)
{
    struct subject *s = subject_new("123", NULL);
    assert_false(raft_takes_proposals(s->raft));
    subject_step(s, MESSAGE(HEARTBEAT, 2, 3));
    assert_true(raft_takes_proposals(s->raft));
    assert_true(raft_takes_conf_change(s->raft));
    subject_step(s, MESSAGE(TRANSFER_LEADER, 3, 3));
    assert_int_equal(subject_sent(s, RAFT_MSG_TRANSFER_LEADER, 2).from, 3);
    subject_free(&s);

    struct raft_config config = raft_config_default(1, 1);
    config.proposal_forwarding_off = true;
    s = subject_new("123", &config);
    subject_step(s, MESSAGE(HEARTBEAT, 2, 3));
    assert_false(raft_takes_proposals(s->raft));
    assert_int_equal(subject_propose(s, 1), ERR_AGAIN);
    subject_free(&s);
}

TEST(raft_follower, a_queued_response_does_not_borrow_from_the_request)
{
    struct subject *s = subject_new("123", NULL);
    char context[] = "abc";
    assert_int_equal(raft_step(s->raft, &MESSAGE(HEARTBEAT, 2, 3, .context = slice_str(context))),
                     ERR_OK);
    memset(context, 0, sizeof(context));
    subject_drain(s);
    assert_true(slice_eq_str(subject_sent(s, RAFT_MSG_HEARTBEAT_RESP, 2).context, "abc"));
    subject_free(&s);
}

TEST(raft_follower, entries_that_are_written_together_with_a_snapshot_become_durable)
{
    struct subject *s = subject_new("123", NULL);
    struct raft_entry entry = {.index = 21, .term = 3};
    assert_int_equal(subject_offer_snapshot(s, 20, 3, "123"), ERR_OK);
    subject_step(s, MESSAGE(APP, 2, 3, .index = 20, .log_term = 3, .commit = 21, .entries = &entry,
                            .entry_count = 1));
    assert_int_equal(subject_status(s).stable, 21);
    assert_int_equal(subject_status(s).applied, 21);
    subject_free(&s);
}

TEST(raft_follower, unapplied_entries_are_bounded_across_readys)
{
    struct raft_config config = raft_config_default(1, 1);
    config.committed_bytes_max = 4; /* one empty entry */
    struct subject *s = subject_new("123", &config);
    struct raft_ready ready = {0};
    s->is_apply_stalled = true;
    subject_step(s, MESSAGE(HEARTBEAT, 2, 3, .commit = 12));
    assert_int_equal(raft_step(s->raft, &MESSAGE(HEARTBEAT, 2, 3, .commit = 13)), ERR_OK);
    raft_ready(s->raft, &ready);
    assert_int_equal(ready.committed_count, 0);
    raft_ready_reset(&ready);
    raft_applied(s->raft, 12);
    raft_ready(s->raft, &ready);
    assert_int_equal(ready.committed_count, 1);
    raft_ready_fini(&ready);
    subject_free(&s);
}

TEST(raft_follower, a_probe_that_contradicts_a_committed_entry_is_refused)
{
    struct subject *s = subject_new("123", NULL);
    assert_int_equal(raft_step(s->raft, &MESSAGE(APP, 2, 3, .index = 10, .log_term = 3)),
                     ERR_INVALID);
    subject_step(s, MESSAGE(APP, 2, 3, .index = 10, .log_term = 0)); /* The term is unknown. */
    subject_free(&s);
}

/* Returns a follower that has committed a request as entry 14, and an empty entry 15. */
static struct subject *comparing_follower(void)
{
    struct subject *s = subject_new("123", NULL);
    struct raft_entry entries[] = {
        {.index = 14, .term = 3, .payload = raft_payload_copy(SLICE("ours"))},
        {.index = 15, .term = 3},
    };
    subject_step(s, MESSAGE(APP, 2, 3, .index = 13, .log_term = 3, .commit = 15, .entries = entries,
                            .entry_count = 2));
    raft_payload_unref(&entries[0].payload);
    raft_set_compares_content(s->raft, true);
    return s;
}

TEST(raft_follower, an_entry_with_a_committed_index_and_term_but_other_content_is_a_conflict)
{
    static const char *const contents[] = {"ours", "theirs", ""};
    for (size_t i = 0; i < ARRAY_LEN(contents); i++) {
        struct subject *s = comparing_follower();
        struct raft_entry entry = {
            .index = 14, .term = 3, .payload = raft_payload_copy(slice_str(contents[i]))};
        enum err err = raft_step(s->raft, &MESSAGE(APP, 2, 3, .index = 13, .log_term = 3,
                                                   .entries = &entry, .entry_count = 1));
        subject_drain(s);
        if (i == 0) {
            assert_int_equal(subject_sent(s, RAFT_MSG_APP_RESP, 2).index, 15);
        } else {
            assert_int_equal(err, ERR_INVALID);
            assert_ptr_equal(raft_last_invalid(s->raft)->reason, raft_reason_conflict);
            assert_null(subject_find(s, RAFT_MSG_APP_RESP, 2));
        }
        raft_payload_unref(&entry.payload);
        subject_free(&s);
    }
}

TEST(raft_follower, a_leader_that_searches_for_the_end_of_the_log_is_led_to_an_entry_to_compare)
{
    struct subject *s = comparing_follower();
    struct raft_entry early = {.index = 4, .term = 2};
    subject_step(s, MESSAGE(APP, 2, 3, .index = 100, .log_term = 3));
    assert_true(subject_sent(s, RAFT_MSG_APP_RESP, 2).reject);
    assert_int_equal(subject_sent(s, RAFT_MSG_APP_RESP, 2).reject_hint, 13);
    subject_step(
        s, MESSAGE(APP, 2, 3, .index = 3, .log_term = 1, .entries = &early, .entry_count = 1));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP_RESP, 2).index, 13);
    raft_set_compares_content(s->raft, false);
    subject_step(s, MESSAGE(APP, 2, 3, .index = 100, .log_term = 3));
    assert_int_equal(subject_sent(s, RAFT_MSG_APP_RESP, 2).reject_hint, 15);
    subject_free(&s);
}
