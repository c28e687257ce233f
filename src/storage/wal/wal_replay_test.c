/* What a sequence of whole records means to those who read it. */
#include "storage/wal/wal_sim_fixture.h"

TEST(wal_replay, records_yield_the_entries_after_the_snapshot_or_an_error)
{
    static const struct {
        const char *script;
        struct wal_position start;
        enum err err;
        size_t entry_count;
    } cases[] = {
        {"e1.1 x1.0", {0, 0}, ERR_CORRUPT, 0},
        {"e1.1 x2.0", {0, 0}, ERR_CORRUPT, 0},
        {"e1.1 x3.0", {0, 0}, ERR_CORRUPT, 0},
        {"e1.1 x5.0", {0, 0}, ERR_CORRUPT, 0},
        {"e1.1 x6.0", {0, 0}, ERR_CORRUPT, 0},
        {"h0.2 h0.1", {0, 0}, ERR_CORRUPT, 0},
        /* As an entry, a hard state would replace all entries from its commit index on. */
        {"s5.2 h5.2 e6.2 e7.2 H6.2", {5, 2}, ERR_CORRUPT, 0},
        {"s5.2 h5.2 e6.2 e7.2 H5.2", {5, 2}, ERR_CORRUPT, 0},
        {"s5.2 h5.2 e6.2 e7.2 H5.3", {5, 2}, ERR_CORRUPT, 0},
        {"h0.2 c1.2 s1.2 e2.2", {1, 2}, ERR_OK, 1},
        {"e1.1 f1.2 e2.1", {0, 0}, ERR_OK, 2},
        /* A repeated snapshot record does not void the entries after the first one. */
        {"e1.1 e2.1 s1.2 e2.2 s1.2", {1, 2}, ERR_OK, 1},
        /* The snapshot's record is in an earlier segment than the one that is named for it. */
        {"s5.2 h5.2 f1.1 e6.2", {5, 2}, ERR_OK, 1},
        {"s5.2 h5.2 f1.1 e6.2", {5, 1}, ERR_NOT_FOUND, 0},
        {"s4.2 h5.2 f1.1 e6.2", {5, 2}, ERR_NOT_FOUND, 0},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct wal_world w = wal_sim_new(cases[i].script);
        struct wal_contents contents = {0};
        assert_int_equal(wal_read(w.env->disk, w.dir, cases[i].start, &contents, NULL),
                         cases[i].err);
        wal_check_entries(&contents, cases[i].start.index + 1, cases[i].entry_count);
        assert_true(cases[i].err != ERR_OK || slice_eq_str(buf_slice(&contents.metadata), "meta"));
        wal_contents_fini(&contents);
        wal_sim_fini(&w);
    }
}

TEST(wal_replay, a_reopened_log_continues_after_its_last_entry_or_snapshot)
{
    static const char *const cases[] = {"s5.2 h5.2 f1.6", "s5.2 h5.2 f1.1 h5.2",
                                        "f1.1 s5.2 e6.2 e5.2 h5.2"};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct wal_world w = wal_sim_new(cases[i]);
        struct wal_config config = {
            .env = w.env, .dir = w.dir, .segment_bytes = 1024, .least_index = 6};
        struct wal_position start = {5, 2};
        struct wal_contents contents;
        assert_int_equal(wal_open(&config, start, &w.wal, &contents, NULL), ERR_EOF);
        config.least_index = 5;
        assert_int_equal(wal_open(&config, start, &w.wal, &contents, NULL), ERR_OK);
        wal_contents_fini(&contents);
        for (int k = 0; k < 50; k++) {
            wal_world_append(&w, 6, 0, 2, 0);
        }
        assert_true(disk_exists(w.env->disk, "/wal/0000000000000002-0000000000000006.wal"));
        wal_sim_fini(&w);
    }
}

TEST(wal_replay, an_earlier_segment_with_the_snapshots_record_is_not_purged)
{
    struct wal_world w = wal_sim_new("f2.1 s5.2 h5.2 f3.1 f4.1 e6.2 f5.7");
    size_t removed;
    wal_sim_open(&w, (struct wal_position){5, 2});
    wal_release_to(w.wal, 1);
    assert_int_equal(wal_segment_count(w.wal), 4);
    assert_int_equal(wal_purge(w.env->disk, w.dir, 1, &removed, NULL), ERR_OK);
    assert_int_equal(removed, 1); /* the one before the hole */
    wal_close(&w.wal);
    wal_sim_open(&w, (struct wal_position){5, 2});
    wal_sim_fini(&w);
}

static bool take_record(int64_t type, uint32_t crc, struct slice data, void *ctx)
{
    int *left = ctx;
    return (*left)-- > 0;
}

TEST(wal_replay, a_scan_begins_after_the_last_hole_and_ends_when_its_callback_refuses)
{
    struct wal_world w = wal_sim_new("s1.1 f2.2 s3.1 f3.4 s5.1 h5.1");
    struct wal_position *list;
    size_t count;
    int left = 7;
    assert_int_equal(wal_scan(w.env->disk, w.dir, take_record, &left, &list, &count, NULL), ERR_OK);
    assert_int_equal(left, 0);
    assert_int_equal(count, 2);
    assert_int_equal(list[0].index, 3);
    mem_free(list);
    left = 6;
    assert_int_equal(wal_scan(w.env->disk, w.dir, take_record, &left, &list, &count, NULL),
                     ERR_CORRUPT);
    wal_sim_fini(&w);
}

TEST(wal_replay, the_configuration_is_that_of_the_snapshot_with_the_index)
{
    struct wal_world w = wal_sim_new("e1.1 s3.1 s5.1 s7.1 h7.1");
    struct raft_conf_state conf = {0};
    assert_int_equal(wal_snapshot_conf_state(w.env->disk, w.dir, 5, &conf, NULL), ERR_OK);
    assert_int_equal(conf.voters.count, 1);
    assert_int_equal(conf.voters.ids[0], 5);
    assert_int_equal(wal_snapshot_conf_state(w.env->disk, w.dir, 4, &conf, NULL), ERR_NOT_FOUND);
    /* The first record has no configuration, like those of etcd 3.4. */
    assert_int_equal(wal_snapshot_conf_state(w.env->disk, w.dir, 0, &conf, NULL), ERR_NOT_FOUND);
    wal_sim_fini(&w);
}

TEST(wal_replay, only_exact_names_are_segments)
{
    static const char *const cases[] = {
        "0000000000000001-0000000000000002.tmp",
        "0000000000000001_0000000000000002.wal",
        "000000000000000g-0000000000000002.wal",
        "0000000000000001-000000000000000g.wal",
        "a",
    };
    struct wal__segment segment;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_false(wal__name_parse(cases[i], &segment));
    }
}

TEST(wal_replay, a_segment_that_is_read_in_several_pieces_is_followed_by_the_next)
{
    struct wal_world w = wal_sim_new("");
    wal_sim_open(&w, WAL_ORIGIN);
    wal_world_append(&w, 1, 3, 1, 400000);
    wal_world_append(&w, 4, 1, 1, 10);
    assert_int_equal(wal_segment_count(w.wal), 2);
    struct wal_contents contents = wal_sim_read_durable(&w, WAL_ORIGIN);
    wal_check_entries(&contents, 1, 4);
    wal_contents_fini(&contents);
    wal_sim_fini(&w);
}

TEST(wal_replay, a_segment_that_follows_a_snapshot_without_entries_is_named_after_it)
{
    struct wal_world w = wal_sim_new(NULL);
    wal_world_open_new(&w, 1024);
    wal_world_save_snapshot(&w, 5, 1);
    for (int i = 0; i < 50; i++) {
        wal_world_append(&w, 6, 0, 1, 0);
    }
    assert_true(disk_exists(w.env->disk, "/wal/0000000000000001-0000000000000006.wal"));
    wal_sim_fini(&w);
}
