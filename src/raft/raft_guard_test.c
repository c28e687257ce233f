/* Boundary tests of the message validation in raft_step(). */
#include "raft/raft_fixture.h"

static void assert_verdict(struct raft_message message, enum err expected)
{
    struct subject *s = subject_new("123", NULL);
    subject_step(s, MESSAGE(HEARTBEAT, 2, 3));
    assert_int_equal(raft_step(s->raft, &message), expected);
    assert_int_equal(subject_status(s).nonsense_count, expected == ERR_INVALID);
    assert_true(expected == ERR_OK || !raft_has_ready(s->raft));
    subject_drain(s);
    subject_free(&s);
}

TEST(raft_guard, terms_and_indexes_are_below_the_limit)
{
    struct raft_message message = {0};
    uint64_t *cases[] = {&message.term, &message.log_term, &message.index, &message.commit,
                         &message.reject_hint};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        message = MESSAGE(APP_RESP, 2, 3);
        *cases[i] = RAFT_QUANTITY_MAX - 1;
        assert_verdict(message, ERR_OK);
        *cases[i] = RAFT_QUANTITY_MAX;
        assert_verdict(message, ERR_INVALID);
    }
    struct subject *s = subject_new("123", NULL);
    assert_int_equal(subject_offer_snapshot(s, RAFT_QUANTITY_MAX, 3, "123"), ERR_INVALID);
    assert_int_equal(subject_offer_snapshot(s, RAFT_QUANTITY_MAX - 1, 3, "123"), ERR_OK);
    subject_free(&s);
}

TEST(raft_guard, contexts_are_bounded_and_a_read_has_exactly_one)
{
    static const uint8_t bytes[RAFT_CONTEXT_MAX + 1];
    for (size_t len = RAFT_CONTEXT_MAX; len <= sizeof(bytes); len++) {
        enum err expected = len == RAFT_CONTEXT_MAX ? ERR_OK : ERR_INVALID;
        struct raft_entry entries[2] = {{.payload = raft_payload_copy(slice_of(bytes, len))}};
        assert_verdict(MESSAGE(HEARTBEAT, 2, 3, .context = slice_of(bytes, len)), expected);
        for (size_t count = 0; count <= 2; count++) {
            assert_verdict(MESSAGE(READ_INDEX, 3, 0, .entries = entries, .entry_count = count),
                           count == 1 ? expected : ERR_INVALID);
            assert_verdict(MESSAGE(READ_INDEX_RESP, 2, 3, .entries = entries, .entry_count = count),
                           count == 1 ? expected : ERR_INVALID);
        }
        raft_payload_unref(&entries[0].payload);
    }
}

TEST(raft_guard, reserved_senders_and_unknown_types_are_refused)
{
    assert_verdict(MESSAGE(HEARTBEAT, RAFT_NONE, 3), ERR_INVALID);
    assert_verdict(MESSAGE(HEARTBEAT, UINT64_MAX - 1, 3), ERR_INVALID);
    assert_verdict(MESSAGE(HEARTBEAT, UINT64_MAX - 2, 3), ERR_OK);
    assert_verdict(MESSAGE(COUNT, 2, 3), ERR_INVALID);
    assert_string_equal(raft_message_type_name(RAFT_MSG_COUNT), "unknown");
    assert_false(raft_message_is_local((enum raft_message_type)32));
}

TEST(raft_guard, a_forwarded_request_may_return_to_its_origin)
{
    struct raft_entry entry = {0};
    assert_verdict(MESSAGE(PROP, 1, 0, .entries = &entry, .entry_count = 1), ERR_OK);
    assert_verdict(MESSAGE(READ_INDEX, 1, 0, .entries = &entry, .entry_count = 1), ERR_OK);
    assert_verdict(MESSAGE(TRANSFER_LEADER, 1, 3), ERR_OK);
}

TEST(raft_guard, a_response_of_a_stranger_does_not_raise_the_term)
{
    struct raft_entry entry = {0};
    assert_verdict(MESSAGE(APP_RESP, 9, 7), ERR_NOT_FOUND);
    assert_verdict(MESSAGE(HEARTBEAT_RESP, 9, 7), ERR_NOT_FOUND);
    assert_verdict(MESSAGE(VOTE_RESP, 9, 7), ERR_NOT_FOUND);
    assert_verdict(MESSAGE(PRE_VOTE_RESP, 9, 7, .reject = true), ERR_NOT_FOUND);
    assert_verdict(MESSAGE(READ_INDEX_RESP, 9, 7, .entries = &entry, .entry_count = 1),
                   ERR_NOT_FOUND);
}

TEST(raft_guard, appended_entries_have_known_types_and_ascending_terms)
{
    static const struct {
        raft_index index;
        raft_term terms[3]; /* at `index`, and of the two entries after it */
        enum raft_entry_type type;
        enum err expected;
    } cases[] = {
        {13, {3, 4, 5}, RAFT_ENTRY_CONF_CHANGE_V2, ERR_OK},
        {13, {3, 4, 5}, RAFT_ENTRY_CONF_CHANGE_V2 + 1, ERR_INVALID},
        {13, {3, 2, 5}, RAFT_ENTRY_NORMAL, ERR_INVALID},
        {13, {3, 5, 4}, RAFT_ENTRY_NORMAL, ERR_INVALID},
        {0, {0, 0, 1}, RAFT_ENTRY_NORMAL, ERR_INVALID},
        {RAFT_QUANTITY_MAX - 1, {3, 3, 3}, RAFT_ENTRY_NORMAL, ERR_INVALID},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct raft_entry entries[] = {
            {.index = cases[i].index + 1, .term = cases[i].terms[1]},
            {.index = cases[i].index + 2, .term = cases[i].terms[2], .type = cases[i].type}};
        assert_verdict(MESSAGE(APP, 2, 5, .index = cases[i].index, .log_term = cases[i].terms[0],
                               .entries = entries, .entry_count = 2),
                       cases[i].expected);
    }
    assert_verdict(MESSAGE(APP, 2, 5, .index = 13, .log_term = 6), ERR_INVALID);
}

TEST(raft_guard, a_snapshot_needs_a_valid_configuration)
{
    static const char *const cases[] = {"01",      "1/32", "1//32", "1//23/32", "1/2/2", "1//2/3",
                                        "12//2/2", "/1",   "//1",   "+",        "1+"};
    struct subject *s = subject_new("123", NULL);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_int_equal(subject_offer_snapshot(s, 20, 3, cases[i]), ERR_INVALID);
    }
    assert_int_equal(subject_offer_snapshot(s, 20, 3, "1/4/23/23+"), ERR_OK);
    subject_free(&s);
}
