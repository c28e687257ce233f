/* Single stories of member/terms. operator_test.c has the seeded ones. */
#include "cluster_fixture.h"

#include "base/digest.h"
#include "datadir/state_file.h"
#include "peer/term_history.h"

#include "unit.h"

#define TERMS_PATH "/data/member/terms"
/* The frame of state_file.h. */
#define HEAD_BYTES 16
#define CRC_BYTES 4
#define TAIL_BYTES (32 + CRC_BYTES)

static const char *const short_log[] = {"--snapshot-count=5", "--snapshot-catchup-entries=1",
                                        "--snapshot-catchup-bytes=1", NULL};

static void write_keys(struct cluster *cluster, unsigned count)
{
    struct tally writes = {0};
    for (unsigned i = 0; i < count; i++) {
        cluster_put(cluster, cluster->leader, "k", 8, 0, &writes);
        cluster_wait_ok(cluster, &writes);
    }
    cluster_run(cluster, 2 * NS_PER_SEC);
}

static void begin_next_term(struct cluster *cluster)
{
    sim_kill(cluster->members[cluster->leader].host, SIM_DEATH_KILL);
    cluster_boot(cluster, cluster->leader);
    cluster_run(cluster, 10 * NS_PER_SEC);
    cluster_wait_leader(cluster);
}

static void read_terms(struct cluster *cluster, unsigned at, struct buf *out)
{
    struct disk *disk = sim_disk_clone(sim_host_disk(cluster->members[at].host));
    assert_int_equal(disk_read_file(disk, TERMS_PATH, STATE_FILE_BYTES_MAX, out, NULL), ERR_OK);
    sim_disk_free(&disk);
}

static struct term_record newest_record(struct cluster *cluster, unsigned at)
{
    struct buf file = {0};
    struct term_history history;
    read_terms(cluster, at, &file);
    struct slice records = slice_of(file.data + HEAD_BYTES, file.len - HEAD_BYTES - TAIL_BYTES);
    assert_int_equal(term_history_decode(records, &history), ERR_OK);
    assert_true(history.count > 0);
    buf_fini(&file);
    return history.records[history.count - 1];
}

/* A gap in the committed ranges would hide another history that has used those entries. */
TEST(forks, a_member_that_catches_up_by_snapshot_learns_where_the_term_began)
{
    struct cluster c;
    cluster_open(&c, 1, 3, short_log);
    unsigned at = c.followers[0];
    unsigned other = c.followers[1];
    sim_kill(c.members[at].host, SIM_DEATH_KILL);
    begin_next_term(&c);
    write_keys(&c, 30);
    c.snapshots = 0;
    cluster_boot(&c, at);
    cluster_run(&c, 5 * NS_PER_SEC);
    assert_int_equal(c.snapshots, 1);
    assert_int_equal(newest_record(&c, at).id, newest_record(&c, other).id);
    assert_int_equal(newest_record(&c, at).first, newest_record(&c, other).first);
    cluster_close(&c);
}

/* As after a restore that has left the file behind, and some time with upstream etcd. */
TEST(forks, a_history_that_ends_before_the_log_begins_does_not_stop_the_member)
{
    struct cluster c;
    struct buf stale = {0};
    struct tally reads = {0};
    cluster_open(&c, 1, 3, NULL);
    write_keys(&c, 1);
    read_terms(&c, 0, &stale);
    stale.len -= TAIL_BYTES; /* Release 0.4 wrote no binding. */
    uint32_t crc = crc32c(0, stale.data, stale.len);
    put_le32(buf_extend(&stale, CRC_BYTES), crc);
    cluster_close(&c);

    cluster_open(&c, 2, 3, short_log);
    begin_next_term(&c);
    begin_next_term(&c);
    write_keys(&c, 30);
    sim_kill(c.members[0].host, SIM_DEATH_KILL);
    cluster_run(&c, 10 * NS_PER_SEC);
    struct disk *disk = sim_host_disk(c.members[0].host);
    assert_int_equal(disk_write_file(disk, TERMS_PATH, buf_slice(&stale), NULL), ERR_OK);
    cluster_boot(&c, 0);
    cluster_run(&c, 10 * NS_PER_SEC);
    assert_true(sim_is_up(c.members[0].host));
    cluster_get(&c, 0, "k", &reads);
    cluster_wait_ok(&c, &reads);
    cluster_close(&c);
    buf_fini(&stale);
}

TEST(forks, the_history_outlives_purges_but_a_file_from_before_them_does_not)
{
    struct cluster c;
    struct buf stale = {0};
    struct tally writes = {0};
    cluster_open(&c, 1, 3, (const char *const[]){"--snapshot-count=5", "--max-wals=1", NULL});
    write_keys(&c, 1);
    read_terms(&c, 1, &stale);
    uint64_t id = newest_record(&c, 0).id;
    for (unsigned i = 0; i < 30; i++) {
        cluster_put(&c, c.leader, "k", 10000, 0, &writes);
        cluster_wait_ok(&c, &writes);
    }
    cluster_run(&c, 31 * NS_PER_SEC);
    for (unsigned at = 0; at < 3; at++) {
        sim_kill(c.members[at].host, SIM_DEATH_POWER);
    }
    assert_int_equal(
        disk_write_file(sim_host_disk(c.members[1].host), TERMS_PATH, buf_slice(&stale), NULL),
        ERR_OK);
    for (unsigned at = 0; at < 2; at++) {
        cluster_boot(&c, at);
        cluster_run(&c, NS_PER_SEC);
        assert_int_equal(newest_record(&c, at).id, at == 0 ? id : 0);
        sim_kill(c.members[at].host, SIM_DEATH_KILL);
    }
    cluster_close(&c);
    buf_fini(&stale);
}
