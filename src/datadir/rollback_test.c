#include "datadir/rollback.h"

#include "sim/env/sim.h"
#include "storage/wal/wal.h"
#include "unit.h"

static void collect(void *ctx, enum log_level, struct slice line)
{
    buf_append(ctx, line.data, line.len);
}

static int64_t no_time(void *)
{
    return 0;
}

static struct config *load_config(struct disk *disk, struct buf *log)
{
    static const char *const argv[] = {"etcd", "--data-dir=/data"};
    static const char *const environment[] = {NULL};
    struct config *config = NULL;
    int status = 0;
    const struct config_input input = {.argc = (int)ARRAY_LEN(argv),
                                       .argv = argv,
                                       .environ = environment,
                                       .disk = disk,
                                       .clock = no_time,
                                       .standard_out = {collect, log},
                                       .standard_error = {collect, log}};
    assert_int_equal(config_load(&input, &config, &status), CONFIG_RUN);
    return config;
}

TEST(rollback, no_flipped_bit_lifts_a_mark_or_changes_its_lost_entry)
{
    const struct rollback_mark mark = {SIDE_FILE_ROLLED_BACK, "evidence", 77};
    struct disk *disk = sim_disk_new();
    struct buf log = {0};
    struct config *config = load_config(disk, &log);
    struct errbuf why;
    raft_index lost = 0;
    assert_int_equal(disk_mkdir_all(disk, "/data/member", 0700, &why), ERR_OK);
    assert_int_equal(wal_create(disk, "/data/member/wal", SLICE("id"), 4096, &why), ERR_OK);
    assert_int_equal(rollback_mark(config, disk, &mark, true, &why), ERR_OK);
    assert_int_equal(rollback_check(config, disk, &lost, &why), ERR_OK);
    assert_int_equal(lost, 77);
    assert_int_equal(rollback_check(config, disk, NULL, &why), ERR_CORRUPT);
    assert_non_null(strstr(why.text, "delete member/rolled-back"));
    for (unsigned bit = 0; sim_disk_flip(disk, "/data/member/rolled-back", bit / 8, bit % 8);
         bit++) {
        lost = 0;
        assert_true(rollback_check(config, disk, &lost, &why) == ERR_CORRUPT || lost == 77);
        assert_true(sim_disk_flip(disk, "/data/member/rolled-back", bit / 8, bit % 8));
    }
    disk_remove_tree(disk, "/data/member/wal"); /* No WAL is not the same as one without entries. */
    assert_int_equal(rollback_check(config, disk, NULL, &why), ERR_OK);
    config_free(&config);
    buf_fini(&log);
    sim_disk_free(&disk);
}

TEST(rollback, a_diverged_member_is_told_what_forcing_a_new_cluster_discards)
{
    struct disk *disk = sim_disk_new();
    struct buf log = {0};
    struct config *config = load_config(disk, &log);
    struct errbuf why;
    assert_int_equal(disk_mkdir_all(disk, "/data/member", 0700, &why), ERR_OK);
    assert_int_equal(wal_create(disk, "/data/member/wal", SLICE("id"), 4096, &why), ERR_OK);
    const struct rollback_mark mark = {SIDE_FILE_DIVERGED, "evidence", 77};
    raft_index lost = 0;
    assert_int_equal(rollback_mark(config, disk, &mark, true, &why), ERR_OK);
    assert_int_equal(rollback_check(config, disk, &lost, &why), ERR_CORRUPT);
    assert_non_null(strstr(why.text, "delete member/diverged"));
    assert_non_null(strstr(why.text, "discard the cluster's data"));
    config->force_new_cluster = true;
    assert_int_equal(rollback_clear(config, disk, &why), ERR_OK);
    assert_non_null(strstr(buf_cstr(&log), "that only other members have"));
    config_free(&config);
    buf_fini(&log);
    sim_disk_free(&disk);
}
