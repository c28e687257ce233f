#include "restore_fixture.h"

#include "offline/restore.h"

#include "unit.h"

#include <stdio.h>

struct disk *restore_take_image(struct sim_host *host)
{
    struct disk *image = sim_disk_clone(sim_host_disk(host));
    struct file *file = NULL;
    sim_disk_crash(image, SIM_CRASH_LOSE, 0);
    /* Copying and hashing the unused end of the database would take half of a test's time. */
    assert_int_equal(disk_open(image, "/data/member/snap/db", FILE_READ | FILE_WRITE, &file, NULL),
                     ERR_OK);
    assert_int_equal(file_truncate(file, (uint64_t)512 << 10, NULL), ERR_OK);
    file_close(&file);
    return image;
}

static bool restore_main(struct sim_host *host, void *ctx)
{
    struct restore_options *options = ctx;
    struct errbuf why;
    options->env = sim_host_env(host);
    disk_remove_tree(options->env->disk, "/wal");
    disk_remove_tree(options->env->disk, "/old");
    if (disk_rename(options->env->disk, "/data", "/old", &why) != ERR_OK ||
        restore_run(options, &why) != ERR_OK) {
        fail_msg("%s", why.text);
    }
    return true;
}

void restore_from_image(struct sim_host *host, const struct disk *image, const char *cluster,
                        const char *token, const char *wal_dir)
{
    const struct log log = {0};
    char url[32];
    snprintf(url, sizeof(url), "http://10.0.0.%s:2380", sim_host_name(host) + 1);
    struct restore_options options = {
        .log = &log,
        .snapshot_path = "/old/member/snap/db",
        .data_dir = "/data",
        .wal_dir = wal_dir,
        .name = sim_host_name(host),
        .peer_urls = url,
        .initial_cluster = cluster,
        .initial_cluster_token = token,
        .skip_hash_check = true,
        .keeps_old_ids = true,
    };
    sim_host_restore(host, image);
    sim_boot(host, restore_main, &options);
    sim_kill(host, SIM_DEATH_KILL);
}
