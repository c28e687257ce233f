/* The backup service with the default retention, on a volume that is too small for it. */
#include "programs/backup_service/service_fixture.h"

#include "backup/ledger.h"
#include "programs/backup_service/snapshots.h"

#include "unit.h"

FILE_TIER(TIER_FULL);

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)
#define HOUR_NS (3600 * NS_PER_SEC)
#define KEYS 12
#define VALUE_LEN 8000

static const struct backup_space *space_of(const struct rig *rig)
{
    return &rig->service->backup.status.space;
}

static uint64_t database_of(const struct rig *rig)
{
    return rig->service->backup.database_bytes;
}

/* The value compresses to half of its size. */
static void put_value(struct rig *rig, uint64_t number)
{
    uint8_t value[VALUE_LEN] = {0};
    for (size_t i = 0; i < VALUE_LEN / 2; i += 8) {
        put_le64(value + i, sim_rng_u64(&rig->rng));
    }
    rig_put(rig, arena_printf(&rig->arena, "value%u", (unsigned)number), slice_of(value, VALUE_LEN),
            0);
}

/* Fails unless a running service records the write, and stores a snapshot of it. */
static void pass_hour(struct rig *rig, uint64_t keys)
{
    put_value(rig, sim_rng_below(&rig->rng, keys));
    rig_run(rig, 50 * NS_PER_MS);
    rig_compact(rig);
    rig_skip(rig, HOUR_NS);
    if (rig->service != NULL) {
        const struct backup_status *status = &rig->service->backup.status;
        RIG_AWAIT(rig, status->snapshot.revision == rig->revision &&
                           status->covered.revision == rig->revision &&
                           !snapshots_is_busy(rig->service->snapshots));
    }
    rig_run(rig, 50 * NS_PER_MS);
}

static void pass_hours(struct rig *rig, int hours)
{
    for (int i = 0; i < hours; i++) {
        pass_hour(rig, KEYS);
    }
}

static void prepare(struct rig *rig, uint64_t seed)
{
    rig_init(rig, seed);
    rig->options.retention = (struct retention){
        .all_ms = DAY_MS, .hourly_ms = 7 * DAY_MS, .daily_ms = 90 * DAY_MS, .interval_ms = HOUR_MS};
    for (uint64_t i = 0; i < KEYS; i++) {
        put_value(rig, i);
    }
    pass_hours(rig, 2 * KEYS); /* The database reaches its steady size. */
}

static void restart(struct rig *rig)
{
    if (rig->service != NULL) {
        rig_stop(rig);
    }
    rig_start(rig);
    rig_run(rig, 2 * NS_PER_SEC);
}

static void begin(struct rig *rig, uint64_t seed, int hours)
{
    prepare(rig, seed);
    restart(rig);
    pass_hours(rig, hours);
}

static void fill_volume(struct rig *rig)
{
    rig_set_volume(rig, sim_disk_used(rig_disk(rig)));
    rig_run(rig, 10 * NS_PER_SEC);
}

/* Returns the number of revisions that the directory lists, and restores each of them if `restores` is set. */
static int64_t count_points(struct rig *rig, bool restores)
{
    struct backup_folder folder;
    struct backup_span span = {.last = -1};
    int64_t count = 0;
    assert_int_equal(backup_folder_open(rig_disk(rig), RIG_PATH, &folder, NULL), ERR_OK);
    assert_int_equal(folder.count, folder.all_count);
    while (backup_span_after(&folder, span.last, &span)) {
        count += span.last - span.first->last + 1;
        for (int64_t revision = span.first->last; restores && revision <= span.last; revision++) {
            rig_check_restore(rig, rig_disk(rig), revision);
        }
    }
    backup_folder_fini(&folder);
    return count;
}

static const char *path_of(struct rig *rig, bool is_snapshot, size_t number)
{
    struct backup_folder folder;
    const char *path = NULL;
    assert_int_equal(backup_folder_open(rig_disk(rig), RIG_PATH, &folder, NULL), ERR_OK);
    for (size_t i = 0; i < folder.all_count && path == NULL; i++) {
        if (folder.all[i].is_snapshot == is_snapshot && number-- == 0) {
            path = arena_printf(&rig->arena, RIG_PATH "/%s", folder.all[i].name);
        }
    }
    backup_folder_fini(&folder);
    assert_non_null(path);
    return path;
}

/* ---- without a budget ------------------------------------------------------------------------ */

TEST(backup_volume, an_upgrade_on_a_full_volume_keeps_every_point_and_records)
{
    struct rig rig;
    begin(&rig, 1, 30);
    int64_t points = count_points(&rig, false);
    rig.options.max_size = 5 * database_of(&rig);
    rig.options.is_max_size_initial = true;
    restart(&rig);
    fill_volume(&rig);
    assert_int_equal(count_points(&rig, true), points);
    assert_true(space_of(&rig)->full_in_ms < DAY_MS);
    pass_hours(&rig, 48);
    rig_fini(&rig);
}

enum flaw { FLAW_NONE, FLAW_USER, FLAW_BASE, FLAW_CHANGES, FLAW_MISSING, FLAW_COUNT };

static void flip_last_byte(struct rig *rig, const char *path)
{
    struct buf bytes = {0};
    assert_int_equal(disk_read_file(rig_disk(rig), path, 1 << 24, &bytes, NULL), ERR_OK);
    bytes.data[bytes.len - 1] ^= 1;
    assert_int_equal(disk_write_file(rig_disk(rig), path, buf_slice(&bytes), NULL), ERR_OK);
    buf_fini(&bytes);
}

TEST(backup_volume, a_snapshot_stays_unless_the_other_files_provably_reproduce_it)
{
    for (int flaw = 0; flaw < FLAW_COUNT; flaw++) {
        struct rig rig;
        begin(&rig, 2, 0);
        if (flaw == FLAW_USER) {
            rig_add_user(&rig, "alice");
        }
        pass_hours(&rig, 2);
        const char *middle = path_of(&rig, true, 1);
        if (flaw == FLAW_BASE || flaw == FLAW_CHANGES) {
            flip_last_byte(&rig, path_of(&rig, flaw == FLAW_BASE, 0));
        } else if (flaw == FLAW_MISSING) {
            assert_int_equal(disk_unlink(rig_disk(&rig), path_of(&rig, false, 0), NULL), ERR_OK);
        }
        fill_volume(&rig);
        assert_int_equal(disk_exists(rig_disk(&rig), middle), flaw != FLAW_NONE);
        rig_fini(&rig);
    }
}

TEST(backup_volume, the_forecast_names_the_size_and_the_day)
{
    struct rig rig;
    begin(&rig, 3, 2);
    uint64_t database = database_of(&rig);
    assert_in_range(space_of(&rig)->needed, 250 * database, 265 * database);
    assert_true(space_of(&rig)->full_in_ms == INT64_MAX);
    rig_set_volume(&rig, 89 * database);
    pass_hours(&rig, 1);
    int64_t predicted = space_of(&rig)->full_in_ms / HOUR_MS;
    int64_t hours = 0;
    assert_non_null(strstr(buf_cstr(&rig.log_text), "running out of space"));
    for (; strstr(buf_cstr(&rig.log_text), "no space") == NULL; hours++) {
        assert_true(space_of(&rig)->full_in_ms < 7 * DAY_MS);
        pass_hours(&rig, 1);
    }
    assert_in_range(predicted, hours * 8 / 10, hours * 12 / 10);
    rig_fini(&rig);
}

/* ---- with a budget --------------------------------------------------------------------------- */

static void pass_days(struct rig *rig, int days)
{
    for (int i = 0; i < days; i++) {
        rig_skip(rig, 23 * HOUR_NS);
        pass_hours(rig, 1);
    }
}

LONG_TEST(backup_volume, a_mistyped_budget_costs_old_daily_points_only_after_three_days_of_alerts)
{
    struct rig rig;
    begin(&rig, 4, 0);
    pass_days(&rig, 10);
    const char *oldest = path_of(&rig, true, 0);
    rig.options.max_size = 50;
    restart(&rig);
    assert_int_equal(rig.service->backup.points_announced, 3);
    pass_hours(&rig, 36);
    rig_stop(&rig);
    rig_skip(&rig, 100 * HOUR_NS);
    restart(&rig);
    pass_hours(&rig, 36);
    assert_true(disk_exists(rig_disk(&rig), oldest));
    pass_hours(&rig, 2);
    assert_false(disk_exists(rig_disk(&rig), oldest));
    assert_in_range(count_points(&rig, true), 11, 14);
    rig.options.max_size = 100 * database_of(&rig);
    restart(&rig);
    assert_int_equal(rig.service->backup.points_announced, 0);
    rig_fini(&rig);
}

TEST(backup_volume, a_volume_that_another_program_fills_pauses_the_recording_and_keeps_the_days)
{
    struct rig rig;
    struct file *other = NULL;
    begin(&rig, 9, 0);
    pass_days(&rig, 3);
    rig.options.max_size = 40 * database_of(&rig);
    rig_set_volume(&rig, rig.options.max_size);
    restart(&rig);
    assert_int_equal(disk_open(rig_disk(&rig), "/other", FILE_WRITE | FILE_CREATE, &other, NULL),
                     ERR_OK);
    for (uint64_t size = 0, i = 0; i < 4; i++) {
        size += rig.volume_bytes - sim_disk_used(rig_disk(&rig));
        assert_int_equal(file_preallocate(other, size, NULL), ERR_OK);
        rig_run(&rig, 10 * NS_PER_SEC);
    }
    put_value(&rig, 0);
    rig_run(&rig, 2 * NS_PER_SEC);
    int64_t covered_ms = rig.service->backup.status.covered.ms;
    rig_skip(&rig, HOUR_NS);
    rig_run(&rig, 2 * NS_PER_SEC);
    assert_int_equal(rig.service->backup.status.covered.ms, covered_ms); /* EtcdBackupOld fires. */
    assert_int_equal(count_points(&rig, true), 4);
    assert_int_equal(file_truncate(other, 0, NULL), ERR_OK);
    file_close(&other);
    pass_hours(&rig, 1);
    rig_check_restore(&rig, rig_disk(&rig), rig.revision);
    rig_fini(&rig);
}

TEST(backup_volume, an_upgrade_enforces_an_ignored_budget_only_after_three_days)
{
    struct rig rig;
    begin(&rig, 10, 3);
    rig.options.retention.all_ms = 0;
    struct backup_status status = rig.service->backup.status;
    struct buf text = {0};
    rig_stop(&rig);
    rig.options.max_size = status.space.max_size = 50;
    backup_status_write(&status, &text);
    assert_int_equal(
        disk_write_file(rig_disk(&rig), RIG_PATH "/" BACKUP_STATUS_NAME, buf_slice(&text), NULL),
        ERR_OK);
    buf_fini(&text);
    assert_int_equal(disk_unlink(rig_disk(&rig), RIG_PATH "/" LEDGER_NAME, NULL), ERR_OK);
    for (int i = 0; i < 2; i++) {
        restart(&rig);
        assert_int_equal(count_points(&rig, false), 4);
        assert_int_equal(space_of(&rig)->full_in_ms, 0);
    }
    if (test_is_long()) {
        pass_hours(&rig, 72);
        assert_int_equal(count_points(&rig, false), 76);
        pass_hours(&rig, 2);
        assert_int_equal(count_points(&rig, true), 5);
    }
    rig_fini(&rig);
}

TEST(backup_volume, only_a_full_volume_deletes_files_before_their_upload)
{
    struct rig rig;
    begin(&rig, 11, 2);
    rig.options.max_size = 50;
    rig.options.hook = "upload {}";
    rig.exit_status = 1;
    restart(&rig);
    assert_int_equal(count_points(&rig, false), 3);
    fill_volume(&rig);
    assert_int_equal(count_points(&rig, false), 2);
    assert_non_null(strstr(buf_cstr(&rig.log_text), "before their upload"));
    rig_fini(&rig);
}

TEST(backup_volume, uploaded_hourly_points_go_before_unsent_files)
{
    struct rig rig;
    begin(&rig, 14, 0);
    rig.options.hook = "upload {}";
    rig.options.retention.all_ms = 3600000;
    restart(&rig);
    pass_hours(&rig, 10);
    rig.options.max_size = sim_disk_used(rig_disk(&rig)) + 2 * database_of(&rig);
    rig_set_volume(&rig, rig.options.max_size);
    rig.exit_status = 1;
    restart(&rig);
    pass_days(&rig, 3); /* A daily point never goes as reproducible. */
    assert_non_null(strstr(buf_cstr(&rig.log_text), "deleted old restore points"));
    assert_null(strstr(buf_cstr(&rig.log_text), "before their upload"));
    rig_fini(&rig);
}

TEST(backup_volume, after_a_flood_that_outgrew_the_volume_the_recording_resumes)
{
    struct rig rig;
    begin(&rig, 12, 0);
    rig.options.max_size = 12 * database_of(&rig);
    rig_set_volume(&rig, rig.options.max_size);
    restart(&rig);
    rig_put(&rig, "a", slice_of(arena_zalloc(&rig.arena, 1 << 20), 1 << 20), 0);
    rig_put(&rig, "a", slice_of(arena_zalloc(&rig.arena, 1 << 20), 1 << 20), 0);
    rig_put(&rig, "a", SLICE_EMPTY, 0);
    for (uint64_t i = 0; i < 2 * rig.volume_bytes / VALUE_LEN; i++) {
        put_value(&rig, i % KEYS);
        rig_run(&rig, 50 * NS_PER_MS);
        /* The simulated disk frees a failed download only now. */
        assert_int_equal(disk_sync_dir(rig_disk(&rig), RIG_PATH, NULL), ERR_OK);
    }
    assert_non_null(rig.service->backup.troubles[TROUBLE_VOLUME]);
    assert_true(rig_covered(rig_disk(&rig)) < rig.revision);
    rig_compact(&rig);
    Etcdserverpb__DefragmentRequest request = ETCDSERVERPB__DEFRAGMENT_REQUEST__INIT;
    rig_call(&rig, RIG_CLUSTER, METHOD_DEFRAGMENT, &request);
    rig_restart_cluster(&rig);
    assert_int_equal(disk_sync_dir(rig_disk(&rig), RIG_PATH, NULL), ERR_OK);
    pass_hours(&rig, 2);
    rig_check_restore(&rig, rig_disk(&rig), rig.revision);
    rig_fini(&rig);
}

TEST(backup_volume, an_hourly_point_replaces_a_corrupt_daily_one)
{
    struct rig rig;
    begin(&rig, 13, 1);
    pass_days(&rig, 2);
    const char *hourly = path_of(&rig, true, 1);
    flip_last_byte(&rig, path_of(&rig, true, 0));
    rig.options.max_size = 50;
    restart(&rig);
    assert_string_equal(path_of(&rig, true, 0), hourly);
    rig_fini(&rig);
}

TEST(backup_volume, the_smallest_budget_keeps_the_last_state_of_an_ended_timeline)
{
    struct rig rig;
    begin(&rig, 5, 2);
    const char *hourly = path_of(&rig, true, 1);
    const char *last = path_of(&rig, true, 2);
    rig.options.max_size = database_of(&rig) * 11 / 10;
    rig_rebuild_cluster(&rig, "other");
    restart(&rig);
    pass_hours(&rig, 3);
    assert_false(disk_exists(rig_disk(&rig), hourly));
    assert_true(disk_exists(rig_disk(&rig), last));
    assert_int_equal(space_of(&rig)->full_in_ms, 0);
    rig_check_restore(&rig, rig_disk(&rig), rig.revision);
    rig_fini(&rig);
}

TEST(backup_volume, the_last_fallback_stays_if_the_last_state_is_corrupt)
{
    struct rig rig;
    begin(&rig, 6, 2);
    const char *fallback = path_of(&rig, true, 1);
    flip_last_byte(&rig, path_of(&rig, true, 2));
    rig.options.max_size = database_of(&rig) * 11 / 10;
    rig_stop(&rig);
    rig_rebuild_cluster(&rig, "other");
    restart(&rig);
    pass_hours(&rig, 2);
    assert_true(disk_exists(rig_disk(&rig), fallback));
    rig_fini(&rig);
}

TEST(backup_volume,
     more_changes_than_the_volume_holds_within_one_interval_do_not_stop_the_recording)
{
    struct rig rig;
    begin(&rig, 7, 1);
    rig.options.max_size = 10 * database_of(&rig);
    rig_set_volume(&rig, rig.options.max_size);
    restart(&rig);
    for (uint64_t i = 0; i < 3 * rig.volume_bytes / VALUE_LEN; i++) {
        put_value(&rig, i % KEYS);
        if (i % 4 == 0) {
            rig_run(&rig, 300 * NS_PER_MS);
            rig_compact(&rig);
        }
    }
    rig_catch_up(&rig);
    assert_int_equal(space_of(&rig)->full_in_ms, 0);
    assert_null(strstr(buf_cstr(&rig.log_text), "has a gap"));
    rig_check_restore(&rig, rig_disk(&rig), rig.revision);
    rig_fini(&rig);
}

/* An outage lasts up to three days. The cluster compacts meanwhile, so it leaves a gap. */
static int interrupt(struct rig *rig, uint64_t keys)
{
    int hours = (int)sim_rng_below(&rig->rng, sim_rng_below(&rig->rng, 2) == 0 ? 2 : 72);
    rig_stop(rig);
    for (int i = 0; i < hours; i++) {
        pass_hour(rig, keys);
    }
    restart(rig);
    return hours;
}

static void run_unattended(int days, bool compresses, bool is_budget_too_large)
{
    struct rig rig;
    prepare(&rig, (uint64_t)days + compresses);
    rig.options.compresses = compresses;
    rig.options.max_size = (uint64_t)1 << 40;
    rig.options.is_max_size_initial = true;
    restart(&rig);
    uint64_t initial = database_of(&rig);
    /* This is about 20 times the final database, which grows further in a long run. */
    rig_set_volume(&rig, (test_is_long() ? 50 : 30) * initial);
    rig.options.max_size = is_budget_too_large ? rig.options.max_size : rig.volume_bytes / 10 * 9;
    restart(&rig);
    for (int hour = 0; hour < 24 * days; hour++) {
        uint64_t keys = KEYS + (uint64_t)(2 * KEYS * hour / (24 * days));
        if (sim_rng_below(&rig.rng, 150) == 0) {
            hour += interrupt(&rig, keys);
        }
        buf_reset(&rig.log_text);
        pass_hour(&rig, keys);
        if (strstr(buf_cstr(&rig.log_text), "recording is paused") != NULL) {
            rig_fail(&rig, "the volume is full");
        }
        assert_true(sim_disk_used(rig_disk(&rig)) <= rig.options.max_size);
        count_points(&rig, hour % 500 == 499);
    }
    assert_true(database_of(&rig) > initial * 3 / 2);
    assert_true(sim_disk_used(rig_disk(&rig)) > 10 * initial);
    count_points(&rig, true);
    rig_fini(&rig);
}

TEST(backup_volume, with_outages_and_growth_the_backup_stays_current_and_every_point_restores)
{
    run_unattended(test_is_long() ? 400 : 10, false, true);
    run_unattended(test_is_long() ? 40 : 6, true, false);
}
