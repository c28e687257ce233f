/* server/member_status/digests.c: a digest or a state hash is that of the named entry, or there is none. */
#include "stage.h"

#include "server/member_status/digests.h"

static struct digests *digests(void)
{
    return stage.server->member_status->digests;
}

static raft_index applied(struct call *call)
{
    assert_ends(stage_submit(call), STATUS_OK);
    return stage.server->machine->applied;
}

static struct state_hash hash_at(raft_index index)
{
    digests_hash_at(digests(), index);
    stage_settle();
    return *digests_state_hash(digests());
}

static bool has_digest(raft_index index)
{
    return digests_at(digests(), index, &(uint64_t){0});
}

TEST(digests, a_hash_is_the_same_whether_it_is_requested_before_or_after_its_entry)
{
    stage_open_follower(3, NULL);
    raft_index first = applied(call_put("k", "1"));
    struct state_hash old = hash_at(first);
    assert_int_equal(old.digest, backend_digest(stage.server->machine->backend).sum);
    assert_int_equal(hash_at(first + 1).status, STATE_HASH_PENDING);
    raft_index second = applied(call_put("k", "2"));
    uint64_t early = digests_state_hash(digests())->hash;
    assert_int_equal(hash_at(second).hash, early);
    assert_int_not_equal(old.hash, early);
    assert_int_equal(hash_at(first).hash, old.hash);
    assert_int_equal(hash_at(first).digest, old.digest);

    /* A compaction that removes nothing still changes which revisions can be read. */
    raft_index compaction = applied(call_compact(1, false));
    (void)applied(call_put("k", "3"));
    assert_int_equal(hash_at(second).status, STATE_HASH_MISSED);
    assert_int_equal(hash_at(compaction).status, STATE_HASH_DONE);
    assert_int_not_equal(hash_at(compaction).hash, early);

    /* The hash begins before a compaction in the same batch of entries. */
    stage_pause_apply(true);
    (void)hash_at(stage.server->machine->applied + 1);
    (void)stage_submit(call_put("k", "4"));
    (void)stage_submit(call_compact(2, false));
    stage_pause_apply(false);
    assert_int_equal(digests_state_hash(digests())->status, STATE_HASH_DONE);
    stage_close();
}

TEST(digests, a_hash_in_progress_is_discarded_for_another_entry_or_another_database)
{
    stage_open_follower(3, NULL);
    raft_index first = applied(call_put("k", "1"));
    raft_index second = applied(call_put("k", "2"));
    uint64_t expected = hash_at(second).hash;
    for (raft_index index = second; index <= second + 1; index++) {
        stage_stall_disk(true);
        (void)hash_at(first);
        (void)hash_at(index);
        stage_stall_disk(false);
        assert_int_equal(digests_state_hash(digests())->hash, index == second ? expected : 0);
    }
    for (raft_index ahead = 0; ahead < 2; ahead++) {
        stage_stall_disk(true);
        (void)hash_at(stage.server->machine->applied + ahead);
        backend_correct_digest(stage.server->machine->backend, 5);
        member_status_on_install(stage.server);
        uint64_t digest = 0;
        assert_true(digests_at(digests(), stage.server->machine->applied, &digest));
        assert_int_equal(digest, backend_digest(stage.server->machine->backend).sum);
        stage_stall_disk(false);
        (void)applied(call_put("k", "3"));
        assert_int_equal(digests_state_hash(digests())->status, STATE_HASH_NONE);
        assert_false(has_digest(first));
    }
    stage_close();
}

TEST(digests, entries_before_a_restart_or_long_ago_have_no_digest)
{
    static struct raft_entry entries[4095];
    stage_open_follower(3, NULL);
    (void)applied(call_put("k", "1"));
    raft_index last = applied(call_put("k", "2"));
    stage_restart(NULL);
    assert_false(has_digest(last - 1));
    assert_int_equal(hash_at(last - 1).status, STATE_HASH_MISSED);
    assert_false(has_digest(last + 1));
    for (size_t i = 0; i < ARRAY_LEN(entries); i++) {
        entries[i] = (struct raft_entry){.index = last + 1 + i, .term = stage.term};
    }
    stage_send(ANN, (struct raft_message){.type = RAFT_MSG_APP,
                                          .term = stage.term,
                                          .index = last,
                                          .log_term = stage.term,
                                          .commit = last + ARRAY_LEN(entries),
                                          .entries = entries,
                                          .entry_count = ARRAY_LEN(entries)});
    assert_true(has_digest(last));
    stage.leader = ANN;
    stage_append(RAFT_ENTRY_NORMAL, NULL);
    assert_false(has_digest(last));
    assert_int_equal(hash_at(last).status, STATE_HASH_MISSED);
    stage_close();
}

TEST(digests, another_value_at_the_same_revision_has_another_hash)
{
    uint64_t hashes[2];
    for (size_t i = 0; i < ARRAY_LEN(hashes); i++) {
        stage_open_follower(3, NULL);
        hashes[i] = hash_at(applied(call_put("k", i == 0 ? "1" : "2"))).hash;
        stage_close();
    }
    assert_int_not_equal(hashes[0], hashes[1]);
}
