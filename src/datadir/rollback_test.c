#include "datadir/rollback.h"

#include "env/sim/sim.h"
#include "unit.h"

static void discard(void *ctx, enum log_level level, struct slice line)
{
    UNUSED(ctx);
    UNUSED(level);
    UNUSED(line);
}

static int64_t no_time(void *ctx)
{
    UNUSED(ctx);
    return 0;
}

TEST(rollback, no_directory_is_set_aside_or_deleted_beyond_the_limit)
{
    static const char *const argv[] = {"etcd", "--data-dir=/data"};
    static const char *const environment[] = {NULL};
    struct disk *disk = sim_disk_new();
    struct env *env = sim_env_new(1, disk);
    struct config *config = NULL;
    struct errbuf why;
    int status = 0;
    const struct config_input input = {.argc = (int)ARRAY_LEN(argv),
                                       .argv = argv,
                                       .environ = environment,
                                       .disk = disk,
                                       .clock = no_time,
                                       .standard_out = {discard, NULL},
                                       .standard_error = {discard, NULL}};
    assert_int_equal(config_load(&input, &config, &status), CONFIG_RUN);
    for (unsigned kept = 0; kept <= ROLLBACK_KEPT_MAX; kept++) {
        bool is_full = kept == ROLLBACK_KEPT_MAX;
        assert_int_equal(disk_mkdir_all(disk, "/data/member", 0700, &why), ERR_OK);
        assert_int_equal(rollback_mark(config, disk, SIDE_FILE_ROLLED_BACK, "evidence", true, &why),
                         ERR_OK);
        assert_int_equal(rollback_set_aside(config, env, &why), is_full ? ERR_EXISTS : ERR_OK);
        assert_int_equal(disk_exists(disk, "/data/member/rolled-back"), is_full);
    }
    config_free(&config);
    sim_env_free(&env);
    sim_disk_free(&disk);
}
