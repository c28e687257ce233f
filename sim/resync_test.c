/* Single stories of a member whose database is kept or replaced. operator_test.c has the seeded ones. */
#include "cluster_fixture.h"
#include "restore_fixture.h"

#include "codec/proto/pb.h"
#include "datadir/replaced_database.h"
#include "server/background/integrity/integrity.h"
#include "state/mvcc/mvcc.h"
#include "storage/bolt/bolt.h"

#include "unit.h"

#include <inttypes.h>
#include <stdio.h>

#define SNAP_DIR "/data/member/snap"
#define THREE_MEMBERS "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380"

static const char *const resyncs[] = {"--on-inconsistency=resync", NULL};

static void count_kept_file(const char *name, void *ctx)
{
    *(unsigned *)ctx += strncmp(name, "db.", 3) == 0 || strstr(name, ".snap.db") != NULL;
}

/* Received and unfinished databases count too. */
static unsigned kept_files(struct cluster *cluster, unsigned at)
{
    unsigned count = 0;
    struct disk *disk = sim_disk_clone(sim_host_disk(cluster->members[at].host));
    assert_int_equal(disk_list(disk, SNAP_DIR, count_kept_file, &count, NULL), ERR_OK);
    sim_disk_free(&disk);
    return count;
}

static void write_keys(struct cluster *cluster, unsigned count)
{
    struct tally writes = {0};
    for (unsigned i = 0; i < count; i++) {
        cluster_put(cluster, cluster->leader, "k", 8, 0, &writes);
        cluster_wait_ok(cluster, &writes);
    }
}

/* Gives one member a key that no entry has written. */
static void make_inconsistent(struct cluster *cluster, unsigned at)
{
    struct mvcc *store = cluster_server(cluster, at)->machine->mvcc;
    sim_enter(cluster->members[at].host);
    mvcc_begin(store);
    mvcc_put(store, SLICE("stray"), SLICE("write"), 0);
    cluster->unchecked = "a stray write";
    mvcc_end(store);
    sim_leave(cluster->members[at].host);
    write_keys(cluster, 1);
    cluster_run(cluster, 5 * NS_PER_SEC);
}

static bool serves_reads(struct cluster *cluster, unsigned at)
{
    struct tally reads = {0};
    cluster_get(cluster, at, "k", &reads);
    cluster_wait(cluster, &reads);
    return reads.succeeded == 1;
}

TEST(resync, at_the_limit_of_kept_databases_a_member_stays_fenced_and_keeps_voting)
{
    struct cluster c;
    cluster_open(&c, 1, 3, resyncs);
    unsigned at = c.followers[0];
    for (unsigned round = 1; round <= REPLACED_DATABASES_MAX; round++) {
        make_inconsistent(&c, at);
        assert_int_equal(kept_files(&c, at), round);
        assert_true(serves_reads(&c, at));
    }
    make_inconsistent(&c, at);
    assert_int_equal(kept_files(&c, at), REPLACED_DATABASES_MAX);
    assert_int_equal(c.snapshots, REPLACED_DATABASES_MAX);
    assert_false(serves_reads(&c, at));
    sim_kill(c.members[c.followers[1]].host, SIM_DEATH_KILL);
    write_keys(&c, 1);

    char path[128] = "";
    struct disk *disk = sim_host_disk(c.members[at].host);
    for (int64_t time = 1600000000; !disk_exists(disk, path) || path[0] == 0; time++) {
        snprintf(path, sizeof(path), SNAP_DIR "/db.replaced-%" PRId64, time);
    }
    assert_int_equal(disk_unlink(disk, path, NULL), ERR_OK);
    cluster_run(&c, 20 * NS_PER_SEC);
    assert_true(serves_reads(&c, at));
    cluster_close(&c);
}

TEST(resync, a_crash_between_keeping_and_replacing_does_not_use_up_the_limit)
{
    struct cluster c;
    cluster_open(&c, 1, 3, resyncs);
    unsigned at = c.followers[0];
    struct disk *disk = sim_host_disk(c.members[at].host);
    for (unsigned i = 0; i < REPLACED_DATABASES_MAX; i++) {
        char path[128];
        snprintf(path, sizeof(path), SNAP_DIR "/db.replaced-%u", i);
        assert_int_equal(disk_link(disk, SNAP_DIR "/db", path, NULL), ERR_OK);
    }
    make_inconsistent(&c, at);
    assert_true(serves_reads(&c, at));
    assert_int_equal(kept_files(&c, at), REPLACED_DATABASES_MAX);
    cluster_close(&c);
}

TEST(resync, a_member_that_only_reports_keeps_its_data_and_serves)
{
    struct cluster c;
    cluster_open(&c, 1, 3, (const char *const[]){"--on-inconsistency=report", NULL});
    make_inconsistent(&c, c.followers[0]);
    assert_non_null(member_status_get(cluster_server(&c, c.followers[0])).inconsistency);
    assert_null(member_status_get(cluster_server(&c, c.followers[1])).inconsistency);
    assert_true(serves_reads(&c, c.followers[0]));
    assert_int_equal(c.snapshots, 0);
    cluster_close(&c);
}

TEST(resync, a_transfer_that_does_not_finish_is_abandoned_and_the_member_applies_again)
{
    struct cluster c;
    cluster_open(&c, 1, 3, resyncs);
    unsigned at = c.followers[0];
    struct disk *disk = sim_host_disk(c.members[at].host);
    sim_disk_fail(disk, SIM_OP_CREATE, "snap/tmp", 1, UINT64_MAX, ERR_NOSPACE);
    make_inconsistent(&c, at);
    assert_true(resync_pauses_apply(cluster_server(&c, at)));
    write_keys(&c, 1);
    raft_index written = cluster_server(&c, c.leader)->machine->applied;
    cluster_run(&c, 600 * NS_PER_SEC);
    assert_int_equal(cluster_server(&c, at)->machine->applied, written);
    assert_false(serves_reads(&c, at));
    sim_disk_heal(disk);
    cluster_run(&c, 120 * NS_PER_SEC);
    assert_true(serves_reads(&c, at));
    cluster_close(&c);
}

static const char *const short_log[] = {"--snapshot-count=5", "--snapshot-catchup-entries=1",
                                        "--snapshot-catchup-bytes=1", NULL};

static void assert_keeps_data_until_resync(struct cluster *c, unsigned at)
{
    unsigned copies = kept_files(c, at);
    for (unsigned starts = 0; starts < 2; starts++) {
        write_keys(c, 30);
        cluster_run(c, 5 * NS_PER_SEC);
        cluster_boot(c, at);
        cluster_run(c, 10 * NS_PER_SEC);
        assert_non_null(strstr(sim_host_fatal(c->members[at].host), resyncs[0]));
        assert_int_equal(kept_files(c, at), copies);
    }
    sim_member_flag(&c->members[at], "%s", resyncs[0]);
    cluster_boot(c, at);
    cluster_run(c, 10 * NS_PER_SEC);
    assert_true(serves_reads(c, at));
    assert_int_equal(kept_files(c, at), copies + 1);
}

TEST(resync, by_default_not_even_a_raft_snapshot_replaces_outvoted_or_disputed_data)
{
    for (unsigned has_majority = 0; has_majority < 2; has_majority++) {
        struct cluster c;
        cluster_open(&c, 1, 3, short_log);
        unsigned at = c.followers[0];
        unsigned third = c.followers[1];
        if (!has_majority) {
            sim_kill(c.members[third].host, SIM_DEATH_KILL);
        }
        make_inconsistent(&c, at);
        assert_false(serves_reads(&c, at));
        sim_kill(c.members[at].host, SIM_DEATH_KILL);
        if (!has_majority) {
            cluster_boot(&c, third);
            cluster_run(&c, 10 * NS_PER_SEC);
            cluster_wait_leader(&c);
        }
        assert_keeps_data_until_resync(&c, at);
        cluster_close(&c);
    }
}

TEST(resync, a_member_that_has_only_lost_its_verdict_installs_a_snapshot)
{
    struct cluster c;
    cluster_open(&c, 1, 3, short_log);
    unsigned at = c.followers[0];
    write_keys(&c, 10);
    sim_kill(c.members[at].host, SIM_DEATH_KILL);
    assert_int_equal(disk_write_file(sim_host_disk(c.members[at].host), "/data/member/standing",
                                     SLICE("corrupt"), NULL),
                     ERR_OK);
    c.unchecked = "a corrupt verdict";
    write_keys(&c, 30);
    cluster_run(&c, 5 * NS_PER_SEC);
    c.snapshots = 0;
    cluster_boot(&c, at);
    cluster_run(&c, 10 * NS_PER_SEC);
    assert_int_equal(c.snapshots, 1);
    assert_true(serves_reads(&c, at));
    cluster_close(&c);
}

/* Member 0 is stopped and has a key. The others have started with empty disks, and the same IDs. */
static void open_with_early_starters(struct cluster *c, bool is_restored, const char *extra_flag)
{
    struct tally writes = {0};
    cluster_create(c, 1, 3);
    for (unsigned i = 0; i < 3; i++) {
        struct sim_member *member = &c->members[i];
        member->flag_count = 5; /* the name, the directory, and the listeners */
        sim_member_flag(member, "--initial-advertise-peer-urls=http://10.0.0.%u:2380", i + 1);
        sim_member_flag(member, "--initial-cluster=" THREE_MEMBERS);
        for (const char *const *flag = short_log; *flag != NULL; flag++) {
            sim_member_flag(member, "%s", *flag);
        }
        if (extra_flag != NULL) {
            sim_member_flag(member, "%s", extra_flag);
        }
        cluster_boot(c, i);
    }
    cluster_wait_leader(c);
    cluster_put(c, c->leader, "precious", 8, 0, &writes);
    cluster_wait_ok(c, &writes);
    cluster_run(c, 15 * NS_PER_SEC);
    c->unchecked = "a second history";
    for (unsigned i = 0; i < 3; i++) {
        sim_kill(c->members[i].host, SIM_DEATH_KILL);
    }
    if (is_restored) {
        struct disk *image = restore_take_image(c->members[0].host);
        restore_from_image(c->members[0].host, image, THREE_MEMBERS, "etcd-cluster", NULL);
        sim_disk_free(&image);
    } else { /* as after a migration */
        assert_int_equal(disk_unlink(sim_host_disk(c->members[0].host), "/data/member/terms", NULL),
                         ERR_OK);
    }
    for (unsigned i = 1; i < 3; i++) {
        sim_host_wipe(c->members[i].host);
        cluster_boot(c, i);
    }
    cluster_wait_leader(c);
}

TEST(resync, by_default_a_raft_snapshot_does_not_undo_a_restore)
{
    struct cluster c;
    open_with_early_starters(&c, true, NULL);
    assert_keeps_data_until_resync(&c, 0);
    cluster_close(&c);
}

TEST(resync, restored_or_migrated_data_is_kept_if_compaction_prevents_a_comparison)
{
    for (unsigned is_restored = 0; is_restored < 2; is_restored++) {
        struct cluster c;
        struct tally compaction = {0};
        open_with_early_starters(&c, is_restored, NULL);
        write_keys(&c, 30);
        cluster_compact(&c, c.leader, &compaction);
        cluster_run(&c, 5 * NS_PER_SEC);
        cluster_boot(&c, 0);
        cluster_run(&c, 10 * NS_PER_SEC);
        assert_true(serves_reads(&c, 0));
        assert_int_equal(kept_files(&c, 0), 1);
        cluster_close(&c);
    }
}

/* The interval stands for a snapshot that comes before the first commit after a start. */
TEST(resync, writes_that_only_the_wal_holds_count_in_the_comparison)
{
    struct cluster c;
    open_with_early_starters(&c, false, "--backend-batch-interval=60s");
    write_keys(&c, 30);
    cluster_run(&c, 5 * NS_PER_SEC);
    cluster_boot(&c, 0);
    cluster_run(&c, 10 * NS_PER_SEC);
    assert_true(serves_reads(&c, 0));
    assert_int_equal(kept_files(&c, 0), 1);
    cluster_close(&c);
}

TEST(resync, an_ordinary_snapshot_keeps_no_database)
{
    for (unsigned compacts = 0; compacts < 2; compacts++) {
        struct cluster c;
        struct tally compaction = {0};
        cluster_open(&c, 1, 3, short_log);
        unsigned at = c.followers[0];
        write_keys(&c, 10);
        cluster_run(&c, NS_PER_SEC);
        sim_kill(c.members[at].host, SIM_DEATH_KILL);
        write_keys(&c, 30);
        if (compacts) {
            cluster_compact(&c, c.leader, &compaction);
        }
        cluster_run(&c, 5 * NS_PER_SEC);
        c.snapshots = 0;
        cluster_boot(&c, at);
        cluster_run(&c, 5 * NS_PER_SEC);
        assert_int_equal(c.snapshots, 1);
        assert_true(serves_reads(&c, at));
        assert_int_equal(kept_files(&c, at), 0);
        cluster_close(&c);
    }
}

/* ---- the copy of outvoted data --------------------------------------------------------------- */

#define LONG_LOG "--snapshot-catchup-entries=5000"

struct search {
    struct disk *disk;
    const char *key;
    unsigned current;    /* the files in which the key exists */
    unsigned historical; /* those in which it exists at any revision */
};

static void search_kept_file(const char *name, void *ctx)
{
    struct search *search = ctx;
    const struct bolt_options options = {.read_only = true};
    struct bolt *db = NULL;
    struct bolt_bucket *bucket = NULL;
    struct bolt_cursor cursor;
    struct bolt_item item;
    struct mvcc_row row;
    char path[128];
    bool exists = false;
    bool has_existed = false;
    if (strncmp(name, "db.replaced-", 12) != 0) {
        return;
    }
    snprintf(path, sizeof(path), SNAP_DIR "/%s", name);
    assert_int_equal(bolt_open(search->disk, path, &options, &db, NULL), ERR_OK);
    struct bolt_tx *tx = bolt_read_begin(db);
    assert_int_equal(bolt_bucket(bolt_root(tx), SLICE("key"), &bucket), ERR_OK);
    bolt_cursor_init(&cursor, bucket);
    for (enum err err = bolt_cursor_first(&cursor, &item); err == ERR_OK;
         err = bolt_cursor_next(&cursor, &item)) {
        assert_int_equal(mvcc_row_parse(item.value, &row), ERR_OK);
        exists = slice_eq_str(row.key, search->key) ? item.key.len == REVISION_LEN : exists;
        has_existed |= exists;
    }
    bolt_read_end(&tx);
    bolt_close(&db);
    search->current += exists;
    search->historical += has_existed;
}

/* Searches the databases that would be kept after a power failure. */
static struct search search_kept(struct cluster *cluster, unsigned at, const char *key)
{
    struct search search = {.disk = sim_disk_clone(sim_host_disk(cluster->members[at].host)),
                            .key = key};
    sim_disk_crash(search.disk, SIM_CRASH_LOSE, 0);
    assert_int_equal(disk_list(search.disk, SNAP_DIR, search_kept_file, &search, NULL), ERR_OK);
    sim_disk_free(&search.disk);
    return search;
}

static void delete_key(struct cluster *cluster, const char *key)
{
    struct tally tally = {0};
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = pb_binary(slice_str(key));
    cluster_submit(cluster, cluster->leader, REQUEST_DELETE_RANGE, &request.base, &tally);
    cluster_wait_ok(cluster, &tally);
}

static void delete_and_compact(struct cluster *cluster, const char *key)
{
    struct tally tally = {0};
    delete_key(cluster, key);
    write_keys(cluster, 10); /* The compaction then covers the revisions of every member. */
    cluster_compact(cluster, cluster->leader, &tally);
    cluster_wait_ok(cluster, &tally);
    cluster_run(cluster, 2 * NS_PER_SEC);
}

static void restart(struct cluster *cluster, unsigned at)
{
    sim_kill(cluster->members[at].host, SIM_DEATH_KILL);
    cluster_boot(cluster, at);
    cluster_run(cluster, 5 * NS_PER_SEC);
}

TEST(resync, an_outvoted_member_copies_its_data_once_and_keeps_voting)
{
    struct cluster c;
    cluster_open(&c, 1, 3, NULL);
    unsigned at = c.followers[0];
    make_inconsistent(&c, at);
    delete_and_compact(&c, "stray");
    restart(&c, at);
    sim_kill(c.members[c.followers[1]].host, SIM_DEATH_KILL);
    delete_and_compact(&c, "stray");
    assert_int_equal(cluster_server(&c, at)->machine->applied,
                     cluster_server(&c, c.leader)->machine->applied);
    assert_int_equal(kept_files(&c, at), 1);
    assert_int_equal(search_kept(&c, at, "stray").current, 1);
    assert_int_equal(kept_files(&c, c.leader), 0);
    cluster_close(&c);
}

TEST(resync, the_copy_precedes_what_the_majority_did_before_the_member_returned)
{
    static const char *const actions[] = {"fence", "report", "resync"};
    for (unsigned i = 0; i < 4 * ARRAY_LEN(actions); i++) {
        struct cluster c;
        bool is_restored = i % 2 == 0;
        open_with_early_starters(&c, is_restored, LONG_LOG);
        write_keys(&c, 10);
        if (i % 4 < 2) {
            delete_and_compact(&c, "precious");
        } else {
            delete_key(&c, "precious");
        }
        sim_member_flag(&c.members[0], "--on-inconsistency=%s", actions[i / 4]);
        cluster_boot(&c, 0);
        cluster_run(&c, 5 * NS_PER_SEC);
        delete_and_compact(&c, "precious");
        assert_int_equal(search_kept(&c, 0, "precious").current, 1);
        cluster_close(&c);
    }
}

TEST(resync, without_space_for_the_copy_an_outvoted_member_exits_before_it_loses_data)
{
    struct cluster c;
    open_with_early_starters(&c, true, LONG_LOG);
    struct disk *disk = sim_host_disk(c.members[0].host);
    write_keys(&c, 10);
    for (unsigned starts = 0; starts < 2; starts++) {
        sim_disk_fail(disk, SIM_OP_WRITE, "db.tmp", 1, UINT64_MAX, ERR_NOSPACE);
        cluster_boot(&c, 0);
        cluster_run(&c, 5 * NS_PER_SEC);
        assert_false(sim_is_up(c.members[0].host));
        assert_non_null(strstr(sim_host_fatal(c.members[0].host), "cannot keep a copy"));
        assert_int_equal(kept_files(&c, 0), 0);
        delete_and_compact(&c, "precious");
    }
    sim_disk_heal(disk);
    cluster_boot(&c, 0);
    cluster_run(&c, 5 * NS_PER_SEC);
    assert_int_equal(search_kept(&c, 0, "precious").historical, 1);
    cluster_close(&c);
}

TEST(resync, a_member_that_passed_a_compaction_without_space_copies_its_data_later)
{
    struct cluster c;
    open_with_early_starters(&c, true, LONG_LOG);
    struct disk *disk = sim_host_disk(c.members[0].host);
    write_keys(&c, 10);
    delete_and_compact(&c, "precious");
    sim_disk_fail(disk, SIM_OP_WRITE, "db.tmp", 1, UINT64_MAX, ERR_NOSPACE);
    cluster_boot(&c, 0);
    cluster_run(&c, 25 * NS_PER_SEC);
    delete_and_compact(&c, "precious");
    assert_true(sim_is_up(c.members[0].host));
    assert_false(serves_reads(&c, 0));
    assert_int_equal(kept_files(&c, 0), 0);
    sim_disk_heal(disk);
    cluster_run(&c, 15 * NS_PER_SEC);
    assert_int_equal(search_kept(&c, 0, "precious").current, 1);
    cluster_close(&c);
}

TEST(resync, a_forced_start_copies_the_data_before_it_replays_a_foreign_compaction)
{
    struct cluster c;
    open_with_early_starters(&c, true, LONG_LOG);
    delete_and_compact(&c, "precious");
    cluster_boot(&c, 0);
    for (unsigned steps = 0; kept_files(&c, 0) == 0; steps++) { /* until the copy has begun */
        assert_true(steps < 50000);
        cluster_run(&c, NS_PER_MS / 10);
    }
    for (unsigned i = 0; i < 3; i++) {
        sim_kill(c.members[i].host, SIM_DEATH_KILL);
    }
    sim_member_flag(&c.members[0], "--force-new-cluster");
    cluster_boot(&c, 0);
    cluster_run(&c, 5 * NS_PER_SEC);
    assert_true(serves_reads(&c, 0));
    assert_int_equal(search_kept(&c, 0, "precious").historical, 1);
    cluster_close(&c);
}

static void check_ordinary_restore(bool has_space)
{
    struct cluster c;
    open_with_early_starters(&c, true, LONG_LOG);
    struct disk *image = restore_take_image(c.members[0].host);
    sim_kill(c.members[1].host, SIM_DEATH_KILL);
    sim_kill(c.members[2].host, SIM_DEATH_KILL);
    for (unsigned i = 0; i < 3; i++) {
        restore_from_image(c.members[i].host, image, THREE_MEMBERS, "another", NULL);
    }
    sim_disk_free(&image);
    cluster_boot(&c, 1);
    cluster_boot(&c, 2);
    cluster_wait_leader(&c);
    delete_and_compact(&c, "precious");
    if (!has_space) {
        sim_disk_fail(sim_host_disk(c.members[0].host), SIM_OP_WRITE, "db.tmp", 1, UINT64_MAX,
                      ERR_NOSPACE);
    }
    cluster_boot(&c, 0);
    cluster_run(&c, 5 * NS_PER_SEC);
    for (unsigned i = 0; i < 3; i++) {
        assert_true(serves_reads(&c, i));
        assert_int_equal(kept_files(&c, i), 0);
    }
    cluster_close(&c);
}

TEST(resync, an_ordinary_restore_keeps_no_copy_and_needs_no_space_for_one)
{
    check_ordinary_restore(true);
    check_ordinary_restore(false);
}
