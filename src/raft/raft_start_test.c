/* The state that a member starts from: restored, bootstrapped or compacted. */
#include "raft/raft_fixture.h"

static enum err try_start(const struct raft_config *config)
{
    struct raft *raft = NULL;
    enum err err = raft_new(config, NULL, &raft);
    raft_free(&raft);
    assert_null(raft);
    return err;
}

static struct raft_payload *bootstrap_payload_new(const char *changes)
{
    struct raft_conf_change change = conf_change_of(changes);
    struct buf bytes = {0};
    change.is_v1 = true;
    raft_conf_change_encode(&change, &bytes);
    struct raft_payload *payload = raft_payload_copy(buf_slice(&bytes));
    buf_fini(&bytes);
    return payload;
}

TEST(raft_start, impossible_ids_terms_indexes_and_types_are_refused)
{
    struct raft_conf_state conf = conf_state_of("1");
    struct raft_config config = raft_config_default(UINT64_MAX - 1, 1);
    assert_int_equal(try_start(&config), ERR_INVALID);
    config.id = 1;
    config.hard_state.term = RAFT_QUANTITY_MAX;
    assert_int_equal(try_start(&config), ERR_CORRUPT);
    config.hard_state.term = 2;
    config.snapshot = raft_snapshot_new(RAFT_QUANTITY_MAX, 1, &conf, NULL);
    assert_int_equal(try_start(&config), ERR_CORRUPT);
    raft_snapshot_unref(&config.snapshot);

    struct raft_entry entries[] = {{.index = 1, .term = 2}, {.index = 2, .term = 1}};
    config.entries = entries;
    config.entry_count = 2;
    assert_int_equal(try_start(&config), ERR_CORRUPT);
    entries[1].term = 2;
    assert_int_equal(try_start(&config), ERR_OK);
    entries[1].type = RAFT_ENTRY_CONF_CHANGE_V2 + 1;
    assert_int_equal(try_start(&config), ERR_CORRUPT);
}

TEST(raft_start, the_vote_and_the_applied_index_survive_a_restart)
{
    struct subject *s = NEW(struct subject);
    struct raft_config config = raft_config_default(1, 1);
    struct raft_entry entry = {.index = 1, .term = 2};
    config.entries = &entry;
    config.entry_count = config.applied = 1;
    config.hard_state = (struct raft_hard_state){.term = 2, .vote = 3, .commit = 1};
    assert_int_equal(raft_new(&config, NULL, &s->raft), ERR_OK);
    assert_int_equal(subject_status(s).hard_state.vote, 3);
    assert_int_equal(subject_status(s).applied, 1);
    assert_false(raft_has_ready(s->raft));
    subject_free(&s);
}

TEST(raft_start, entries_without_a_hard_state_are_dropped_unless_they_follow_a_snapshot)
{
    struct raft_conf_state conf = conf_state_of("123");
    for (int has_snapshot = 0; has_snapshot <= 1; has_snapshot++) {
        struct subject *s = NEW(struct subject);
        struct raft_config config = raft_config_default(1, 1);
        struct raft_entry entry = {.index = has_snapshot ? 6 : 1, .term = 1};
        config.snapshot = has_snapshot ? raft_snapshot_new(5, 1, &conf, NULL) : NULL;
        config.entries = &entry;
        config.entry_count = 1;
        assert_int_equal(raft_new(&config, NULL, &s->raft), ERR_OK);
        assert_int_equal(subject_status(s).last_index, has_snapshot ? 6 : 0);
        raft_snapshot_unref(&config.snapshot);
        subject_free(&s);
    }
}

TEST(raft_start, all_membership_changes_but_the_last_are_committed_if_they_were_validated)
{
    static const struct raft_entry entries[] = {
        {.index = 1, .term = 1, .type = RAFT_ENTRY_CONF_CHANGE},
        {.index = 2, .term = 1, .type = RAFT_ENTRY_CONF_CHANGE_V2},
        {.index = 3, .term = 1},
        {.index = 4, .term = 1, .type = RAFT_ENTRY_CONF_CHANGE},
    };
    struct raft_config config = raft_config_default(1, 1);
    config.entries = entries;
    config.entry_count = ARRAY_LEN(entries);
    config.hard_state.term = 1;
    for (int is_off = 0; is_off <= 1; is_off++) {
        struct subject *s = NEW(struct subject);
        config.conf_change_validation_off = is_off;
        assert_int_equal(raft_new(&config, NULL, &s->raft), ERR_OK);
        assert_int_equal(subject_status(s).hard_state.commit, is_off ? 0 : 2);
        subject_free(&s);
    }
}

TEST(raft_start, only_a_blank_member_is_bootstrapped_and_only_with_voters)
{
    static const struct {
        raft_term term;
        const char *members, *bootstrap_change;
        size_t count;
        enum err err;
    } cases[] = {
        {0, "", "v1", RAFT_MEMBERS_MAX, ERR_OK},
        {0, "", "v1", RAFT_MEMBERS_MAX + 1, ERR_INVALID},
        {0, "", "l1", 1, ERR_INVALID},
        {0, "", "v0", 1, ERR_INVALID},
        {1, "", "v1", 1, ERR_EXISTS},
        {0, "1", "v1", 1, ERR_EXISTS},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct subject *s = NEW(struct subject);
        struct raft_config config = raft_config_default(1, 1);
        struct raft_conf_state conf = conf_state_of(cases[i].members);
        struct raft_payload *initial_members[RAFT_MEMBERS_MAX + 1] = {
            bootstrap_payload_new(cases[i].bootstrap_change)};
        for (size_t k = 1; k < cases[i].count; k++) {
            initial_members[k] = initial_members[0];
        }
        config.conf_state = &conf;
        config.hard_state.term = cases[i].term;
        assert_int_equal(raft_new(&config, NULL, &s->raft), ERR_OK);
        assert_int_equal(raft_bootstrap(s->raft, initial_members, cases[i].count), cases[i].err);
        assert_int_equal(subject_status(s).last_index, cases[i].err == ERR_OK ? cases[i].count : 0);
        raft_payload_unref(&initial_members[0]);
        subject_free(&s);
    }
}

TEST(raft_start, a_snapshot_covers_only_entries_handed_out_and_a_compaction_only_applied_ones)
{
    struct subject *s = subject_new("123", NULL);
    struct raft_conf_state conf = conf_state_of("123");
    struct raft_conf_state invalid = conf_state_of("1/1");
    struct raft_payload *data = raft_payload_copy(SLICE("state"));
    const struct raft_entry *entry;
    s->is_apply_stalled = true;
    subject_step(s, MESSAGE(HEARTBEAT, 2, 3, .commit = 12));
    assert_int_equal(raft_create_snapshot(s->raft, 13, &conf, data), ERR_INVALID);
    assert_int_equal(raft_create_snapshot(s->raft, 12, &invalid, data), ERR_INVALID);
    assert_int_equal(raft_create_snapshot(s->raft, 12, &conf, data), ERR_OK);
    assert_ptr_equal(raft_latest_snapshot(s->raft)->data, data);
    assert_int_equal(raft_compact(s->raft, 12), ERR_INVALID);
    raft_applied(s->raft, 12);
    assert_int_equal(raft_compact(s->raft, 12), ERR_OK);
    assert_int_equal(raft_entry_at(s->raft, 12, &entry), ERR_COMPACTED);
    assert_int_equal(raft_entry_at(s->raft, 14, &entry), ERR_FUTURE);
    raft_term term = 0;
    assert_int_equal(raft_entry_term(s->raft, 12, &term), ERR_OK);
    assert_int_equal(term, 3);
    subject_free(&s);
    assert_int_equal(data->refs, 1);
    raft_payload_unref(&data);
}
